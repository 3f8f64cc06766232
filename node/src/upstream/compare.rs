//! Reads of the other server's clients, asked here as well.
//!
//! This node is a replica, and so a moment behind. A reply that differs counts only if the other server says the same before and after
//! a pause in which this node had time to follow.

use super::conversation::Sent;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::mirror::judge::found;
use crate::mirror::reply::{Digest, Rule};
use crate::mirror::report::Verdict;
use crate::mirror::target::logged_in;
use crate::peer::{Connection, LinkEnd};
use crate::shared::Shared;
use engine::Spec;
use engine::spec::flag;
use proto::resp::encode_command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// Reads that may wait to be compared. What comes beyond is not compared.
const WAITING_MAX: usize = 10_000;
/// Reads that are asked at a time.
const TOGETHER_MAX: usize = 100;
/// Time for this node to follow, and how often a reply that differs is looked at again.
const FOLLOW: Duration = Duration::from_millis(50);
const LOOKS: usize = 5;
/// The longest time for which this node waits until it has all of the other server's writes. Redis calls a replica online while that
/// still loads, and may send the next writes a second late.
const FOLLOW_MAX: Duration = Duration::from_secs(3);
/// Before a connection that has failed is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// A read and what the other server has answered.
struct Read {
    spec: &'static Spec,
    db: u16,
    bytes: Vec<u8>,
    rule: Rule,
    theirs: Digest,
}

/// See the module's head.
pub struct Compare(mpsc::Sender<Read>);

impl Compare {
    pub fn start<E: Env>(shared: &Arc<Shared<E>>) -> Compare {
        let (reads, inbox) = mpsc::channel(WAITING_MAX);
        spawn_local(run(shared.clone(), inbox));
        Compare(reads)
    }

    pub fn add(&self, sent: Sent, reply: &[u8]) {
        let Some(spec) = sent.spec.filter(|spec| spec.has(flag::READONLY) && !sent.is_in_multi) else {
            return;
        };
        let rule = Rule::of(spec);
        if matches!(rule, Rule::Equal | Rule::AnyOrder) && !spec.command.keys.is_empty() {
            let theirs = Digest::of(reply, rule, false);
            // Where there is no room, the comparison is behind.
            let _ = self.0.try_send(Read { spec, db: sent.db, bytes: sent.bytes, rule, theirs });
        }
    }
}

async fn run<E: Env>(shared: Arc<Shared<E>>, mut inbox: mpsc::Receiver<Read>) {
    loop {
        if let Err(reason) = connected(&shared, &mut inbox).await {
            shared.mirror.set_error(&format!("comparing with router-upstream: {reason}"));
        } else {
            return;
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Compares until there are no more clients. `Err`: a connection has ended.
async fn connected<E: Env>(shared: &Arc<Shared<E>>, inbox: &mut mpsc::Receiver<Read>) -> Result<(), String> {
    let settings = shared.settings.load_full();
    let target = |is_here| {
        let server = super::relay::server(&settings, is_here).ok_or("there is none")?;
        Ok::<_, &str>(server.with_login(&settings.masteruser, &settings.masterauth))
    };
    let (here, there) = (logged_in(shared, &target(true)?).await?, logged_in(shared, &target(false)?).await?);
    compare(shared, inbox, here, there).await.map_err(|end| end.to_string())
}

async fn compare<E: Env>(
    shared: &Arc<Shared<E>>,
    inbox: &mut mpsc::Receiver<Read>,
    mut here: Connection<E::Stream>,
    mut there: Connection<E::Stream>,
) -> Result<(), LinkEnd> {
    let mut reads = Vec::new();
    loop {
        if inbox.recv_many(&mut reads, TOGETHER_MAX).await == 0 {
            return Ok(());
        }
        if super::is_primary(shared) {
            // The other server follows this one now.
            reads.clear();
            continue;
        }
        let mut bytes = Vec::new();
        reads.iter().for_each(|read| select(read, &mut bytes));
        let began = shared.env.now().mono;
        let replies = here.exchange(&bytes, 2 * reads.len()).await?;
        let took_us = shared.env.now().mono.since(began).as_micros() as u64 / reads.len() as u64;
        for (read, replies) in reads.drain(..).zip(replies.chunks(2)) {
            let verdict = match Digest::of(&replies[1], read.rule, read.theirs.has_doubles) == read.theirs {
                true => Verdict::Same,
                false => look_again::<E>(shared, &read, &mut here, &mut there).await?,
            };
            shared.mirror.report().add(read.spec, took_us, verdict);
        }
    }
}

fn select(read: &Read, out: &mut Vec<u8>) {
    encode_command(&[b"SELECT".as_slice(), read.db.to_string().as_bytes()], out);
    out.extend_from_slice(&read.bytes);
}

async fn look_again<E: Env>(
    shared: &Shared<E>,
    read: &Read,
    here: &mut Connection<E::Stream>,
    there: &mut Connection<E::Stream>,
) -> Result<Verdict, LinkEnd> {
    let mut bytes = Vec::new();
    select(read, &mut bytes);
    let digest = |reply: &[u8]| Digest::of(reply, read.rule, read.theirs.has_doubles).value;
    for _ in 0..LOOKS {
        let before = there.exchange(&bytes, 2).await?;
        follow(shared, there).await?;
        let ours = here.exchange(&bytes, 2).await?;
        let after = there.exchange(&bytes, 2).await?;
        if digest(&ours[1]) == digest(&after[1]) {
            return Ok(Verdict::Same);
        }
        if digest(&before[1]) == digest(&after[1]) {
            let now = shared.env.now().wall;
            return Ok(Verdict::Different(found(read.spec, &read.bytes, read.db, now, &ours[1], &after[1])));
        }
    }
    Ok(Verdict::Unsure)
}

/// Waits until this node has its data, and what the other server has written so far if it tells how much that is.
async fn follow<E: Env>(shared: &Shared<E>, there: &mut Connection<E::Stream>) -> Result<(), LinkEnd> {
    let info = there.exchange(b"*2\r\n$4\r\nINFO\r\n$11\r\nreplication\r\n", 1).await?;
    let info = String::from_utf8_lossy(&info[0]);
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name));
    let offset = field("master_repl_offset:").and_then(|offset| offset.parse().ok()).unwrap_or(0);
    let is_behind = || {
        let replid = shared.replication.state().history.replid().to_string();
        !shared.state.is_link_up.load(Ordering::Acquire)
            || field("master_replid:") == Some(&replid) && shared.feed.end().0 < offset
    };
    for _ in 0..FOLLOW_MAX.as_millis() / FOLLOW.as_millis() {
        tokio::time::sleep(FOLLOW).await;
        if !is_behind() {
            break;
        }
    }
    Ok(())
}
