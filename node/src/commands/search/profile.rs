//! FT.PROFILE in a cluster: the results are those of all shards, and the profile is that of one.

use super::{Outcome, answer, find, join_found, slices};
use crate::env::Env;
use crate::peer::scatter::{Failure, ask_nodes, in_protocol, with_retries};
use crate::search::ask::Question;
use crate::search::rounds::Query;
use crate::shared::Shared;
use crate::worker::host::HostCx;
use ::search::aggregate::Aggregate;
use ::search::parts::codec::BROKEN;
use ::search::profile;
use ::search::rows::Rows;
use ::search::search::Search;
use engine::commands::search::query::Profiled;
use engine::commands::search::{error, no_such_index};
use proto::resp::{Reply, Value};
use proto::view::NodeView;
use std::sync::Arc;

enum Parsed {
    Search(Search),
    Aggregate(Aggregate),
}

pub(super) fn run<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let (index, defaults) = (find(cx, || no_such_index(cx.args[1]))?, cx.shared().engine.search.defaults());
    let Profiled { is_search, args, .. } = Profiled::parse(cx.args)?;
    let (name, parsed) = match is_search {
        true => ("ft.search", Parsed::Search(Search::parse(args, defaults).map_err(error)?)),
        false => ("ft.aggregate", Parsed::Aggregate(Aggregate::parse(args, defaults).map_err(error)?)),
    };
    let timeout_ms = match &parsed {
        Parsed::Search(search) => search.timeout_ms(),
        Parsed::Aggregate(aggregate) => aggregate.timeout_ms(),
    };
    let words = [&[&b"ft.profile"[..]], &cx.args[1..]].concat();
    let commands = in_protocol(Question::user(cx), cx.out.is_resp3(), &words);
    let (shared, query) =
        (cx.shared().clone(), Query::named(cx, name, &[&cx.args[1..2], args].concat(), defaults));
    let asked = async move {
        let of_one = with_retries(&shared, || ask_one(&shared, &commands)).await?;
        Ok((of_one, query.ask_all(shared).await?))
    };
    answer(cx, asked, timeout_ms, move |(of_one, (parts, warnings)), out| {
        let (parts, mut results) = (slices(&parts), Reply::new(out.is_resp3()));
        match parsed {
            Parsed::Search(search) => search.reply(&join_found(&search, &parts, warnings)?, &mut results),
            Parsed::Aggregate(aggregate) => {
                let rows = aggregate.join(&aggregate.outline(&index)?, &parts)?;
                Rows::reply_with(aggregate.format, &rows.rows, rows.total, warnings, &mut results);
            }
        }
        profile::reply_with_results(&of_one, &results, out).ok_or(BROKEN)
    })
}

/// The reply of this node's primary, or of another if that has no slots.
async fn ask_one<E: Env>(shared: &Arc<Shared<E>>, commands: &Arc<Vec<u8>>) -> Result<Value, Failure> {
    let view = shared.view.load_full().ok_or_else(Failure::cluster_down)?;
    let own = view.node(&view.my_primary()).into_iter();
    let id = own.chain(&view.nodes).find(|node| node.serves_slots()).ok_or_else(Failure::cluster_down)?.id;
    let read = |replies: Result<[Value; 2], Failure>| match replies? {
        [_, Value::Error(text)] => Err(Failure::of(&text)),
        [_, reply] => Ok(reply),
    };
    let mut replies = ask_nodes(shared, &view, |node: &NodeView| node.id == id, commands, read).await?;
    replies.pop().ok_or_else(Failure::cluster_down)
}
