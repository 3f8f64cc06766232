//! A run on copies while an owner is below feature level 3, and lets nobody read under a hold. The router watches the keys instead. If one
//! of them has changed before the writes are committed, all of it begins again.

use super::answer::To;
use super::ask::{error_reply, is_nil};
use super::hold::target;
use super::holding::reply_of;
use super::join::elements;
use super::link::{End, Link};
use super::on_copies::{SMALL_BYTES_MAX, TOO_LARGE, declared, dumped, encoded};
use super::scratch::Job;
use super::transaction::{Across, Stop};
use crate::env::Env;
use crate::worker::Worker;
use engine::execute::on_copies::{Conditions, Dumped, Name, Verdict};
use proto::resp::{Value, decode};
use proto::{ClusterView, Slot};
use std::collections::BTreeSet;
use std::rc::Rc;

/// A script may meet new keys each time that it runs.
const RUNS_MAX: usize = 16;
const CHANGING: &[u8] =
    b"-TRYAGAIN The keys are of several shards, and have changed each time they were copied\r\n";

/// `links`: gets those that its transaction uses.
pub(super) async fn attempt<E: Env>(
    worker: &Rc<Worker<E>>,
    across: &Across<E>,
    view: &ClusterView,
    links: &mut Vec<Rc<Link<E>>>,
) -> Result<Vec<u8>, Stop> {
    let mut writing =
        Across::new(Vec::new(), false, across.watching.clone(), across.answer.like(To::Watched));
    let mut attempt = async || {
        let copies = fetch(worker, across, view, &declared(across), &mut writing.watching).await?;
        // A message goes to the shard of the first key, where something is watched.
        let first = encoded(&[b"PEXPIRETIME", &copies[0].1.key]);
        let mut job = Job::new(across, copies, None, Conditions::default());
        let mut runs = 0;
        let changes = loop {
            runs += 1;
            match worker.router.scratch.run(worker, job).await? {
                (Verdict::Ran(changes), _) => break changes,
                _ if runs == RUNS_MAX => return Err(Stop::Answer(error_reply(super::ask::OLDER_NODE))),
                (Verdict::Needs(names), back) => {
                    job = back;
                    job.copies.extend(fetch(worker, across, view, &names, &mut writing.watching).await?);
                }
            }
        };
        let writes = changes.writes.iter().map(|write| &write.command);
        writing.queue =
            [&first].into_iter().chain(writes).flat_map(|command| worker.commands_of(command)).collect();
        match Box::pin(worker.attempt(&writing, links)).await {
            Ok(replies) if elements(&replies).iter().any(|reply| reply.starts_with(b"-")) => Err(Stop::Lost),
            Ok(_) => Ok(changes.reply),
            Err(Stop::Answer(nil)) if is_nil(&nil) && across.watching.is_empty() => {
                Err(Stop::Again(CHANGING.to_vec()))
            }
            Err(stop) => Err(stop),
        }
    };
    let outcome = attempt().await;
    // Without a transaction nothing has ended the WATCH.
    for link in &writing.watching {
        link.is_watching.set(false);
        if outcome.is_err() {
            link.close(End::Unrun);
        }
    }
    outcome
}

/// Watches and reads keys. `watching`: gets the links over which that is done.
async fn fetch<E: Env>(
    worker: &Rc<Worker<E>>,
    across: &Across<E>,
    view: &ClusterView,
    names: &BTreeSet<Name>,
    watching: &mut Vec<Rc<Link<E>>>,
) -> Result<Vec<(u16, Dumped)>, Stop> {
    let connection = &across.answer.connection;
    let mut asked = Vec::new();
    for (db, key) in names {
        if *db != connection.session.borrow().db {
            return Err(Stop::Answer(error_reply(super::ask::OLDER_NODE)));
        }
        let node = target(view, To::Slot(Slot::of_key(key)), b"").ok_or(Stop::Again(Vec::new()))?;
        let known = watching.iter().position(|link| link.key.node == node).unwrap_or_else(|| {
            watching.push(worker.router.links.of(worker, connection, node, across.client()));
            watching.len() - 1
        });
        watching[known].is_watching.set(true);
        let ask = |verb: &[u8]| worker.ask_link(&across.answer, &watching[known], &encoded(&[verb, key]), 1);
        asked.push([ask(b"WATCH"), ask(b"DUMP"), ask(b"PEXPIRETIME")]);
    }
    worker.router.links.flush();
    let value = |heard| match reply_of(heard)? {
        reply if reply.starts_with(b"-") => Err(Stop::Answer(reply)),
        reply => Ok(decode(&reply).ok().flatten().map_or(Value::Null, |(value, _)| value)),
    };
    let (mut copies, mut bytes) = (Vec::new(), 0);
    for ((db, key), [watched, payload, expiry]) in names.iter().zip(asked) {
        value(watched.await)?;
        let copy = dumped(key, value(payload.await)?, value(expiry.await)?)?;
        bytes += copy.payload.as_ref().map_or(0, Vec::len);
        if bytes > SMALL_BYTES_MAX {
            return Err(Stop::Answer(error_reply(TOO_LARGE)));
        }
        copies.push((*db, copy));
    }
    Ok(copies)
}
