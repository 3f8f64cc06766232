//! Scripts whose declared keys are of several shards, alone or in a transaction, and RENAME from one shard to another.
//!
//! The router watches the keys, fetches copies of them, and runs the script on these. It then sends what the script has written as a
//! transaction over the shards. If one of the keys has changed meanwhile, all of it begins again.
//!
//! Invariant: nothing of a run is seen unless its transaction has run.

use super::answer::{Heard, To};
use super::ask::{error_reply, is_nil};
use super::hold::target;
use super::join::elements;
use super::link::{End, Link};
use super::shares::Queue;
use super::transaction::{Across, Stop};
use crate::env::Env;
use crate::peer::older;
use crate::shared::batch_state::BatchState;
use crate::worker::Worker;
use crate::worker::host::NodeHost;
use engine::commands::series;
use engine::execute::on_copies::{self, Dumped, Run};
use engine::script::Scripts;
use engine::spec::{Handler, ScriptCommand};
use engine::{Error, Local, Session, Spec};
use proto::resp::{Value, decode, encode_command};
use proto::{ClusterView, Slot};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Bytes of all copies of one run, as DUMP gives them. Choice: some ten milliseconds of copying.
const COPIES_BYTES_MAX: usize = 16 << 20;
const TOO_LARGE: &str =
    "CROSSSLOT The keys are of several shards, and too large to be copied: give them one tag";
const TOO_SLOW: &str = "ERR A script with keys of several shards has run for longer than busy-reply-threshold, and has changed nothing";
const CHANGING: &[u8] =
    b"-TRYAGAIN The keys are of several shards, and have changed each time they were copied\r\n";

pub fn is_eval(spec: &Spec) -> bool {
    matches!(spec.command.run, Handler::Script(ScriptCommand::Eval { .. }))
}

/// Whether a command outside of MULTI runs although its keys are of several shards and it cannot be split.
pub fn runs_on_copies(spec: &Spec) -> bool {
    is_eval(spec) || matches!(&*spec.full_name, "rename" | "renamenx" | "graph.copy")
}

/// RENAME or RENAMENX of two keys that differ.
fn rename(spec: &Spec, args: &[Vec<u8>], copies: &[Dumped]) -> Run {
    let [source, target] = source_and_target(args, copies);
    let (keeps_target, mut writes) = (&*spec.full_name == "renamenx", Vec::new());
    let reply: &[u8] = match &source.payload {
        None => b"-ERR no such key\r\n",
        Some(_) if keeps_target && target.payload.is_some() => b":0\r\n",
        Some(payload) => {
            let at = source.expire_ms.max(0).to_string();
            encode_command(&[b"UNLINK", &source.key[..]], &mut writes);
            encode_command(
                &[b"RESTORE", &target.key[..], at.as_bytes(), payload, b"ABSTTL", b"REPLACE"],
                &mut writes,
            );
            if keeps_target { b":1\r\n" } else { b"+OK\r\n" }
        }
    };
    Run { reply: reply.to_vec(), writes }
}

fn source_and_target<'a>(args: &[Vec<u8>], copies: &'a [Dumped]) -> [&'a Dumped; 2] {
    [1, 2].map(|at| copies.iter().find(|copy| copy.key == args[at]).expect("it was fetched"))
}

/// GRAPH.COPY.
fn copy_graph(args: &[Vec<u8>], copies: &[Dumped]) -> Run {
    let ([source, target], mut writes) = (source_and_target(args, copies), Vec::new());
    let error = match (&source.payload, &target.payload) {
        (_, Some(_)) => engine::commands::graph::EXISTS,
        (None, _) => engine::commands::graph::NO_KEY,
        (Some(payload), _) if storage::rdb::is_payload_of(storage::Kind::PropertyGraph, payload) => {
            encode_command(&[b"RESTORE", &target.key[..], b"0", payload], &mut writes);
            return Run { reply: b"$2\r\nOK\r\n".to_vec(), writes };
        }
        _ => engine::Error::WrongType,
    };
    Run { reply: error_reply(&error.to_string()), writes }
}

fn is_series(copy: &Dumped) -> bool {
    copy.payload.as_ref().is_some_and(|payload| storage::rdb::is_payload_of(storage::Kind::Series, payload))
}

/// Whether a reply to TS.INFO names a source or a destination.
fn has_rule(info: &[u8]) -> bool {
    elements(info).as_chunks().0.iter().any(|[name, value]| match *name {
        b"+sourceKey\r\n" => !is_nil(value),
        b"+rules\r\n" => !elements(value).is_empty(),
        _ => false,
    })
}

impl<E: Env> Worker<E> {
    /// `links`: gets those that its transaction uses.
    pub(super) async fn attempt_on_copies(
        self: &Rc<Self>,
        across: &Across<E>,
        view: &ClusterView,
        links: &mut Vec<Rc<Link<E>>>,
    ) -> Result<Vec<u8>, Stop> {
        let answer = across.answer.like(To::Watched);
        let mut writing =
            Across { queue: Queue::new(), is_command: false, watching: across.watching.clone(), answer };
        let mut attempt = async || {
            let copies = self.fetch_copies(across, view, &mut writing.watching).await?;
            // A message goes to the shard of the first key, where something is watched.
            let mut commands = Vec::new();
            encode_command(&[b"PEXPIRETIME", &copies[0].key[..]], &mut commands);
            let Run { reply, writes } = match &across.queue[..] {
                [(spec, args)] if spec.full_name == "graph.copy" => copy_graph(args, &copies),
                [(spec, args)] if !is_eval(spec) => {
                    let run = rename(spec, args, &copies);
                    if !run.writes.is_empty()
                        && copies.iter().any(|copy| copy.key == args[1] && is_series(copy))
                    {
                        self.check_series_rename(across, &args[1], &args[2]).await?;
                    }
                    run
                }
                _ => self.run_script(across, copies).await?,
            };
            writing.queue = self.commands_of(&[commands, writes].concat());
            match Box::pin(self.attempt(&writing, links)).await {
                Ok(replies) if elements(&replies).iter().any(|reply| reply.starts_with(b"-")) => {
                    Err(Stop::Lost)
                }
                Ok(_) => Ok(reply),
                Err(Stop::Answer(nil)) if is_nil(&nil) && across.watching.is_empty() => {
                    Err(Stop::Again(CHANGING.to_vec()))
                }
                Err(stop) => Err(stop),
            }
        };
        let outcome = attempt().await;
        for link in &writing.watching {
            link.is_watching.set(false);
            if outcome.is_err() {
                link.close(End::Unrun);
            }
        }
        outcome
    }

    /// Refuses a RENAME that would lose the rules of a series, or all of it at a shard that takes none yet. The payload does not tell
    /// which rules still hold.
    async fn check_series_rename(
        self: &Rc<Self>,
        across: &Across<E>,
        from: &[u8],
        to: &[u8],
    ) -> Result<(), Stop> {
        for key in [from, to] {
            let mut command = Vec::new();
            encode_command(&[b"TS.INFO", key], &mut command);
            let Heard::Reply(info) = self.ask_owner(&across.answer, Slot::of_key(key), &command).await else {
                return Err(Stop::Again(Vec::new()));
            };
            let is = |error: Error| info == error_reply(&error.to_string());
            let level = self.shared.level_of_owner(Slot::of_key(key));
            let refusal = match info.starts_with(b"-") {
                true if older::lacks_series(level, &info[1..]) => series::OLDER_PRIMARY,
                true if !is(series::NO_KEY) && !is(series::WRONG_TYPE) => return Err(Stop::Answer(info)),
                false if key == from && has_rule(&info) => series::KEEPS_SLOT,
                _ => continue,
            };
            return Err(Stop::Answer(error_reply(&refusal.to_string())));
        }
        Ok(())
    }

    /// Watches and reads the keys of all commands. `watching`: gets the links over which that is done.
    async fn fetch_copies(
        self: &Rc<Self>,
        across: &Across<E>,
        view: &ClusterView,
        watching: &mut Vec<Rc<Link<E>>>,
    ) -> Result<Vec<Dumped>, Stop> {
        let mut keys = BTreeSet::new();
        for (spec, args) in &across.queue {
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            keys.extend(spec.key_positions(&args).unwrap_or_default().iter().map(|place| args[*place]));
        }
        let mut asked = Vec::new();
        for key in &keys {
            let node = target(view, To::Slot(Slot::of_key(key)), b"").ok_or(Stop::Again(Vec::new()))?;
            let known = watching.iter().position(|link| link.key.node == node).unwrap_or_else(|| {
                watching.push(self.link_of(&across.answer.connection, node, across.client()));
                watching.len() - 1
            });
            watching[known].is_watching.set(true);
            asked.push([&b"WATCH"[..], b"DUMP", b"PEXPIRETIME"].map(|name| {
                let mut command = Vec::new();
                encode_command(&[name, key], &mut command);
                self.ask_link(&across.answer, &watching[known], &command, 1)
            }));
        }
        self.flush_links();
        let value = |heard| match heard {
            Heard::Reply(reply) if reply.starts_with(b"-") => Err(Stop::Answer(reply)),
            Heard::Reply(reply) => Ok(decode(&reply).ok().flatten().map_or(Value::Null, |(value, _)| value)),
            Heard::Unrun(refusal) => Err(Stop::Again(refusal)),
            Heard::Unknown => Err(Stop::Again(Vec::new())),
        };
        let (mut copies, mut bytes) = (Vec::new(), 0);
        for (key, [watched, dumped, expires]) in keys.iter().zip(asked) {
            value(watched.await)?;
            let payload = value(dumped.await)?.as_bytes().map(<[u8]>::to_vec);
            bytes += payload.as_ref().map_or(0, Vec::len);
            if bytes > COPIES_BYTES_MAX {
                return Err(Stop::Answer(error_reply(TOO_LARGE)));
            }
            copies.push(Dumped {
                key: key.to_vec(),
                payload,
                expire_ms: value(expires.await)?.as_int().unwrap_or(-1),
            });
        }
        Ok(copies)
    }

    /// Runs the commands on another thread.
    async fn run_script(&self, across: &Across<E>, copies: Vec<Dumped>) -> Result<Run, Stop> {
        let (shared, functions, connection) =
            (self.shared.clone(), self.functions.clone(), &across.answer.connection);
        let (client, scripts) = (connection.client.clone(), Arc::<Scripts>::default());
        let mut session = Session::new(connection.id);
        {
            let own = connection.session.borrow();
            (session.db, session.is_resp3, session.users_epoch) = (own.db, own.is_resp3, own.users_epoch);
            session.set_user(own.user().cloned(), true);
        }
        let mut commands = across.queue.clone();
        if !across.is_command {
            let flow =
                |name: &[u8]| (shared.engine.table.declared(name).expect("declared"), vec![name.to_vec()]);
            commands.insert(0, flow(b"multi"));
            commands.push(flow(b"exec"));
        }
        let own_scripts = scripts.clone();
        let work = move || {
            BatchState::with(&shared, |batch_state| {
                let mut host = NodeHost::new(&functions, &shared, &client, batch_state);
                let mut local = Local::new(shared.env.rand(), shared.inbox_of(&client).clone());
                // The copies have counters of their own, so these are only read.
                let mut context =
                    batch_state.exec_context(&shared, &shared.stats[0], &mut local, &mut host, None);
                let seed = [shared.env.rand(), shared.env.rand()];
                on_copies::run(&mut context, &mut session, (&copies, &commands), own_scripts, seed)
            })
        };
        let mut work = std::pin::pin!(self.shared.env.blocking(work));
        let patience = Duration::from_millis(self.shared.settings().engine.busy_reply_threshold_ms)
            .max(Duration::from_secs(1));
        if let Ok(run) = tokio::time::timeout(patience, &mut work).await {
            return run.map_err(|error| Stop::Answer(error_reply(&error.to_string())));
        }
        // A transaction may have more scripts than the one that runs now.
        while tokio::time::timeout(super::hold::LOOK, &mut work).await.is_err() {
            scripts.control.stop(self.shared.env.now().mono, 0);
        }
        Err(Stop::Answer(error_reply(TOO_SLOW)))
    }
}
