//! The mirror: a second system gets the commands of a share of the slots, and its replies are compared with those of this node.
//!
//! Workers note commands in a queue (`queue.rs`), and a thread of the mirror's own sends them. A slot begins with a copy: a snapshot
//! of its keys, and the commands behind it. What the second system can't take at the speed of this one is given up, slot by
//! slot, and copied anew later.
//!
//! Invariant: no client waits for the second system.

pub(crate) mod changes;
mod copy;
mod fill;
pub mod judge;
mod link;
mod owners;
mod queue;
pub mod reply;
pub mod report;
mod slots;
pub mod state;
pub mod target;

pub use report::{Counts, Found};

use crate::config::MirrorSettings;
use crate::env::Env;
use crate::shared::Shared;
use queue::Part;
use state::Phase;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::task::Poll;
use std::time::Duration;
use target::{Address, Target};

/// Between two attempts to connect.
const RETRY: Duration = Duration::from_secs(1);
/// Between two looks at the queue: workers wake this thread no more often than that.
const GATHER: Duration = Duration::from_millis(1);

/// Waits for a target, and then starts the mirror's thread. On the control thread, which makes the copies for it.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let mut changed = shared.mirror.changed.subscribe();
    if shared.settings().mirror.target.is_some() && shared.view.load().is_some() {
        // Nobody has noted whose these slots were a moment ago.
        shared.mirror.take_over();
    }
    while shared.settings().mirror.target.is_none() {
        if changed.changed().await.is_err() || *changed.borrow() {
            return;
        }
    }
    let inbox = shared.mirror.inbox.lock().unwrap_or_else(PoisonError::into_inner).take();
    let thread = shared.clone();
    shared.env.spawn_thread("mirror", Box::new(move || Box::pin(follow(thread))));
    tokio::select! {
        () = copy::serve(shared, inbox.expect("a node has one mirror")) => {}
        _ = changed.wait_for(|has_ended| *has_ended) => {}
    }
}

/// Keeps a connection to the target for as long as there is one.
async fn follow<E: Env>(shared: Arc<Shared<E>>) {
    shared.env.step_back();
    let mirror = &shared.mirror;
    let mut changed = mirror.changed.subscribe();
    let mut nodes = Vec::new();
    loop {
        let settings = shared.settings().mirror.clone();
        if *changed.borrow_and_update() {
            return;
        }
        if settings.target.is_none() || settings.percent == 0 {
            mirror.set_phase(Phase::Off, &settings);
            let _ = changed.changed().await;
            continue;
        }
        mirror.set_phase(Phase::Connecting, &settings);
        let other = async {
            while changed.changed().await.is_ok() && !*changed.borrow() && is_same(&shared, &settings) {}
        };
        let reason = tokio::select! {
            reason = connected(&shared, &settings, &mut nodes) => Some(reason),
            () = other => None,
        };
        mirror.queue.clear();
        fill::unmark_all(&shared).await;
        if let Some(reason) = reason {
            if mirror.error() != reason {
                tracing::warn!("Mirror: {reason}");
            }
            mirror.set_error(&reason);
            mirror.set_phase(Phase::Connecting, &settings);
            let _ = tokio::time::timeout(RETRY, changed.changed()).await;
        }
    }
}

/// Whether the connection can stay as it is.
fn is_same<E: Env>(shared: &Shared<E>, before: &MirrorSettings) -> bool {
    let now = &shared.settings().mirror;
    (&now.target, &now.user, &now.password) == (&before.target, &before.user, &before.password)
        && now.percent > 0
}

/// Mirrors until the connection ends; says why.
async fn connected<E: Env>(
    shared: &Arc<Shared<E>>,
    settings: &MirrorSettings,
    nodes: &mut Vec<Address>,
) -> String {
    let (target, streams) = match target::connect(shared, settings, nodes).await {
        Ok(connected) => connected,
        Err(reason) => return reason,
    };
    shared.mirror.is_split.store(target.is_split, Ordering::Relaxed);
    shared.mirror.set_error("");
    tracing::info!("Mirror: connected");
    let run = |(link, stream): (&'_ Rc<link::Link>, E::Stream)| {
        let link = link.clone();
        async move {
            let judge = |what, reply: &[u8], took| judge::judge(shared, what, reply, took);
            link.run(&shared.env, stream, judge).await
        }
    };
    let mut links: Vec<_> = target.links.iter().zip(streams).map(|link| Box::pin(run(link))).collect();
    let first_end = poll_fn(|cx| {
        let mut ends = links.iter_mut().map(|link| link.as_mut().poll(cx));
        ends.find(Poll::is_ready).unwrap_or(Poll::Pending)
    });
    tokio::select! {
        reason = first_end => reason,
        reason = fill::Fill::new(shared, &target).run() => reason,
        reason = owners::watch(shared, &target) => reason,
        () = send(shared, &target) => unreachable!("it has no end"),
    }
}

async fn send<E: Env>(shared: &Arc<Shared<E>>, target: &Target) {
    let now = || shared.env.now().mono;
    loop {
        let queue = &shared.mirror.queue;
        for part in queue.next().await {
            match part {
                Part::Notes(batch) => {
                    let batch = Rc::new(batch);
                    for (number, note) in batch.notes.iter().enumerate() {
                        if !queue.is_current(note) {
                            continue;
                        }
                        let link = target.link(note.slot());
                        link.send_note(now(), &batch, number);
                        link.room().await;
                    }
                }
                Part::Copy(number, mut copy) => {
                    while let Some(keys) = copy.keys.recv().await {
                        for key in keys.iter().filter(|key| queue.copy_of(key.slot) == number) {
                            let link = target.link(Some(key.slot));
                            link.send_key(now(), key.db, &key.command);
                            link.room().await;
                        }
                    }
                    // Who has asked may have ended.
                    let _ = copy.sent.send(());
                }
            }
        }
        tokio::time::sleep(GATHER).await;
    }
}

/// Copies everything anew, and forgets what the comparison has shown.
pub fn reset<E: Env>(shared: &Shared<E>) {
    *shared.mirror.report() = report::Report::default();
    shared.mirror.is_reset.store(true, Ordering::Relaxed);
    shared.mirror.queue.give_up_all();
}
