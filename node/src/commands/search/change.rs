//! What changes the indexes of a cluster: the voters decide it, see [`crate::cluster::decided::indexes`].

use super::Outcome;
use crate::cluster::decided::indexes::{changes, decide};
use crate::cluster::decided::sharing::state::Decided;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::versions::until_all_have_this_version;
use crate::route::dry_run::DryRun;
use crate::search::ask;
use crate::worker::host::HostCx;
use ::search::Catalogue;
use engine::commands::search::{BEHIND, check_deleting, check_fields, check_user, error};
use engine::{Error, HostOutcome};
use gossip::topology::TEXT_BYTES_MAX;
use proto::resp::Reply;

/// FT.CREATE and all that changes which indexes there are.
pub fn run<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    // Nodes that are asked check this for themselves; the voters do not.
    check_user(cx.session.may_read_any_key(cx.spec, cx.args))?;
    let shared = cx.shared().clone();
    let decided =
        || Decided::of(&shared, &*shared.topology.load_full().ok_or(Error::CLUSTER_DOWN)?).ok_or(BEHIND);
    // A new list may replace that of the topology at this moment.
    let decided = decided().or_else(|_| decided())?;
    // These commands have their names first.
    let before = decided.about(&cx.args[1..cx.args.len().min(3)]);
    let (now_ms, next) = (shared.env.now().wall.0, Catalogue::default());
    next.become_defined(&before, 0, now_ms);
    let has_documents = ::search::variants::deletes_documents(&cx.spec.full_name, cx.args);
    if let Some(user) = cx.session.user() {
        check_deleting(&next, user, cx.spec, cx.args, now_ms)?;
    }
    check_fields(&next, cx.args, now_ms)?;
    let Some(command) = next.usual_command(&cx.spec.full_name, cx.args, now_ms).map_err(error)? else {
        return cx.ok();
    };
    let count = next.carry_out(&command, 0, now_ms, false).map_err(error)?;
    if next.all().iter().any(|index| index.schema().temporary_s.is_some()) {
        return Err(Error::text("ERR A cluster has no TEMPORARY indexes"));
    }
    let created = next.find(cx.args[1], now_ms).filter(|_| command[0].eq_ignore_ascii_case(b"FT.CREATE"));
    if created.is_some() {
        shared.engine.search.check_room().map_err(error)?;
    }
    // It would never get a key that is written before its primary has the index.
    let awaited = created
        .filter(|index| index.schema().skips_initial_scan)
        .map(|index| ask::Question::new(ask::Question::user(cx), &[b"FT.INFO", &index.name]));
    let settings = changes(&before, &next.defined());
    let is_long = |text: &String| text.len() > TEXT_BYTES_MAX;
    if settings.iter().any(|(name, value)| is_long(name) || value.as_ref().is_some_and(is_long)) {
        return Err(Error::text(
            "ERR That is too long for a cluster: what defines an index or a dictionary takes up to 3 KB, compressed",
        ));
    }
    let answer = move |out: &mut Reply| match count {
        Some(count) => out.int(count as i64),
        None => out.ok(),
    };
    if settings.is_empty() {
        answer(cx.out);
        return Ok(HostOutcome::Done);
    }
    let documents =
        has_documents.then(|| (DryRun::of(cx.session, cx.spec, cx.args, None), ask::Question::of(cx)));
    let reply = cx.pending_reply();
    spawn_local(async move {
        // While there is the index it is known which documents these are.
        if let Some((dry_run, question)) = documents {
            let delete = async {
                if let Some(dry_run) = dry_run {
                    dry_run.ask(&shared).await?;
                }
                let partly = |error| format!("{error} (other shards may have deleted their documents)");
                ask::ask_all(&shared, &question).await.map_err(partly)
            };
            if let Err(text) = delete.await {
                return reply.answer(|out| out.error(&text));
            }
        }
        if let Err(text) = decide(&shared, settings).await {
            return reply.answer(|out| out.error(&text));
        }
        if let Err(text) = until_all_have_this_version(&shared).await {
            return reply.answer(|out| out.error(&text));
        }
        if let Some(question) = awaited
            && let Err(text) = ask::ask_all(&shared, &question).await
        {
            tracing::warn!("Some primaries may get a new index with SKIPINITIALSCAN late: {text:?}");
        }
        reply.answer(answer);
    });
    Ok(HostOutcome::Later)
}
