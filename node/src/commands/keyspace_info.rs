//! The keyspace section of INFO at `router-port`: the sum of all shards. Tools that copy a server scan only the databases that it names.

use crate::client::registry::Door;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::scatter::{Failure, ask_nodes, on_behalf_of, with_retries};
use crate::worker::host::HostCx;
use engine::HostOutcome;
use proto::resp::Value;
use proto::view::NodeView;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

const HEADING: &str = "# Keyspace\r\n";
/// For the shards, if other sections were asked for too. Clients send INFO when they connect, and need those also while a shard is down.
const PATIENCE: Duration = Duration::from_millis(250);

/// Answers with the text of this node's INFO.
pub(super) fn answer<E: Env>(cx: &mut HostCx<E>, mut text: String) -> HostOutcome {
    let is_part = cx.host.batch_state.view.is_some_and(|view| !view.has_all_slots(view.my_primary()));
    let section = section_in(&text).filter(|_| is_part && cx.host.client.door == Door::Router);
    let Some(section) = section.filter(|_| !cx.is_nested()) else {
        cx.out.verbatim("txt", text.as_bytes());
        return HostOutcome::Done;
    };
    let user = cx.session.user().map_or(&b"default"[..], |user| &user.name);
    let (shared, reply, commands) =
        (cx.shared().clone(), cx.pending_reply(), on_behalf_of(user, &[b"INFO", b"keyspace"]));
    spawn_local(async move {
        let read = |replies: Result<[Value; 2], Failure>| match replies? {
            [_, Value::Error(error)] => Err(Failure::of(&error)),
            [_, info] => Ok(info.as_text().unwrap_or_default().to_string()),
        };
        let ask = with_retries(&shared, || async {
            let view = shared.view.load_full().ok_or_else(Failure::cluster_down)?;
            ask_nodes(&shared, &view, NodeView::serves_slots, &commands, read).await
        });
        let of_shards = match section.len() == text.len() {
            true => match ask.await {
                Ok(of_shards) => Some(of_shards),
                Err(error) => return reply.answer(|out| out.error(&error)),
            },
            false => tokio::time::timeout(PATIENCE, ask).await.ok().and_then(Result::ok),
        };
        match of_shards {
            Some(of_shards) => text.replace_range(section, &sum(&of_shards)),
            // With the empty line before or behind it.
            None if section.start == 0 => text.replace_range(..section.end + 2, ""),
            None => text.replace_range(section.start - 2..section.end, ""),
        }
        reply.answer(|out| out.verbatim("txt", text.as_bytes()));
    });
    HostOutcome::Later
}

fn section_in(text: &str) -> Option<Range<usize>> {
    let start = if text.starts_with(HEADING) { 0 } else { text.find(&format!("\n{HEADING}"))? + 1 };
    Some(start..text[start..].find("\r\n\r\n").map_or(text.len(), |len| start + len + 2))
}

#[derive(Default)]
struct Database {
    keys: u128,
    expires: u128,
    /// Of all keys with an expiry together.
    ttl_ms: u128,
    subexpiry: u128,
}

fn sum(sections: &[String]) -> String {
    let mut databases: BTreeMap<u16, Database> = BTreeMap::new();
    for line in sections.iter().flat_map(|section| section.lines()) {
        let Some((Ok(db), fields)) = line
            .strip_prefix("db")
            .and_then(|rest| rest.split_once(':'))
            .map(|(db, fields)| (db.parse(), fields))
        else {
            continue;
        };
        let field = |name: &str| -> u128 {
            let value = fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
            value.and_then(|value| value.parse::<u64>().ok()).unwrap_or(0).into()
        };
        let all = databases.entry(db).or_default();
        all.keys += field("keys");
        all.expires += field("expires");
        all.ttl_ms += field("expires") * field("avg_ttl");
        all.subexpiry += field("subexpiry");
    }
    let line = |(db, Database { keys, expires, ttl_ms, subexpiry })| {
        let ttl = ttl_ms / expires.max(1);
        format!("db{db}:keys={keys},expires={expires},avg_ttl={ttl},subexpiry={subexpiry}\r\n")
    };
    [HEADING.to_string()].into_iter().chain(databases.into_iter().map(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_are_summed_and_times_are_weighted() {
        let one = "# Keyspace\r\ndb10:keys=1,expires=0,avg_ttl=0,subexpiry=1\r\ndb2:keys=5,expires=1,avg_ttl=100,subexpiry=0\r\n";
        let other = "# Keyspace\r\ndb2:keys=4,expires=3,avg_ttl=500\r\n";
        assert_eq!(
            sum(&[one.into(), other.into()]),
            "# Keyspace\r\ndb2:keys=9,expires=4,avg_ttl=400,subexpiry=0\r\ndb10:keys=1,expires=0,avg_ttl=0,subexpiry=1\r\n"
        );
        let text = format!("# Cluster\r\n\r\n{other}\r\n# Modules\r\n");
        assert_eq!(section_in(&text).map(|section| &text[section]), Some(other));
    }
}
