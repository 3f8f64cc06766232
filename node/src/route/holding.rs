//! The slots of a transaction, held at all their owners (F10). They are tried all at once. From the first shard that is busy on, they are
//! taken one after the other. All routers keep one order, so rivals take turns, and no two wait for each other.
//!
//! Invariant: EXEC goes to all shards in one pass, or to none, and only while each hold has half of its time left.

use super::answer::Heard;
use super::ask::{OLDER_NODE, error_reply, hop, is_nil};
use super::link::{End, Link};
use super::transaction::{Across, Stop};
use crate::env::Env;
use crate::peer::older;
use crate::worker::Worker;
use engine::execute::hop::HOLD_MAX;
use futures_util::future::join_all;
use proto::{ClusterView, FeatureLevel, Mono};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

pub(super) const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
const HELD: &[u8] = b"+HELD\r\n";
/// EXEC is sent only if all holds were taken or renewed within this time. The rest of [`HOLD_MAX`] is for its way.
const FRESH: Duration = Duration::from_millis(HOLD_MAX.as_millis() as u64 / 2);
const RENEWAL: Duration = Duration::from_millis(HOLD_MAX.as_millis() as u64 / 4);
const HELD_BY_OTHERS: &[u8] =
    b"-TRYAGAIN The slots of the transaction could not be held at all shards in time\r\n";

/// What one shard is sent.
pub(super) struct Offer {
    /// The commands that queue its part, and the number of their replies.
    pub queue: (Vec<u8>, usize),
    /// Commands that follow the hold at once. Each has one reply.
    pub then: Vec<Vec<u8>>,
}

/// See the module's head.
pub(super) struct Holding<'a, E: Env> {
    worker: &'a Worker<E>,
    across: &'a Across<E>,
    /// In the order of the shards.
    pub links: &'a [Rc<Link<E>>],
    /// All owners know CLUSTER HOP KEEP.
    can_renew: bool,
    /// No hold is older than this.
    confirmed: Cell<Mono>,
    renewed: Cell<Mono>,
}

impl<'a, E: Env> Holding<'a, E> {
    pub fn new(worker: &'a Worker<E>, across: &'a Across<E>, links: &'a [Rc<Link<E>>]) -> Holding<'a, E> {
        let level = worker.shared.lowest_level(links.iter().map(|link| link.key.node));
        let now = Cell::new(worker.shared.env.now().mono);
        Holding {
            worker,
            across,
            links,
            can_renew: level >= Some(FeatureLevel::WHOLE_CLUSTER),
            confirmed: now.clone(),
            renewed: now,
        }
    }

    /// Holds the slots of all offers. Returns the replies to what follows each hold.
    pub async fn take(&self, offers: &[Offer]) -> Result<Vec<Vec<Vec<u8>>>, Stop> {
        let ask = |at: usize, bytes: &[u8], replies: usize| {
            let verdict = self.ask(at, bytes, replies);
            (verdict, Vec::from_iter(offers[at].then.iter().map(|command| self.ask(at, command, 1))))
        };
        let try_hold = self.across.hold_command(b"TRY");
        let try_at = |(at, Offer { queue: (bytes, replies), .. }): (usize, &Offer)| {
            ask(at, &[&bytes[..], &try_hold].concat(), replies + 1)
        };
        let (verdicts, mut following): (Vec<_>, Vec<_>) = offers.iter().enumerate().map(try_at).unzip();
        let heard = self.during(join_all(verdicts)).await;
        let are_held = heard.into_iter().enumerate().map(|(at, heard)| self.verdict(at, heard));
        let are_held = are_held.collect::<Result<Vec<bool>, Stop>>()?;
        let first_busy = are_held.iter().position(|is_held| !is_held).unwrap_or(offers.len());
        for (at, Offer { queue: (bytes, replies), .. }) in offers.iter().enumerate().skip(first_busy) {
            if are_held[at] {
                drop(self.ask(at, &[&hop(&[b"RELEASE"]), &bytes[..]].concat(), replies + 1));
            }
        }
        for (at, following) in following.iter_mut().enumerate().skip(first_busy) {
            let (verdict, then) = ask(at, &self.across.hold_command(b"HOLD"), 1);
            *following = then;
            let Ok(heard) = tokio::time::timeout(self.time_to_wait(), self.during(verdict)).await else {
                self.links[at].close(End::Unrun);
                return Err(Stop::Again(HELD_BY_OTHERS.to_vec()));
            };
            self.verdict(at, heard)?;
        }
        let heard = self.during(join_all(following.into_iter().map(join_all))).await;
        heard.into_iter().map(|heard| heard.into_iter().map(reply_of).collect()).collect()
    }

    /// Sends each shard one command, or none, and returns the replies.
    pub async fn ask_each(&self, commands: &[Option<Vec<u8>>]) -> Result<Vec<Vec<u8>>, Stop> {
        let asked =
            commands.iter().enumerate().filter_map(|(at, command)| Some(self.ask(at, command.as_ref()?, 1)));
        let asked = join_all(asked);
        self.during(asked).await.into_iter().map(reply_of).collect()
    }

    /// Sends what was asked, and waits for something. Meanwhile the holds are renewed.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        self.worker.flush_links();
        let mut work = std::pin::pin!(work);
        while self.can_renew {
            let left = RENEWAL.saturating_sub(self.now().since(self.renewed.get()));
            if let Ok(done) = tokio::time::timeout(left, &mut work).await {
                return done;
            }
            self.renewed.set(self.now());
            (0..self.links.len()).for_each(|at| drop(self.ask(at, &hop(&[b"KEEP"]), 1)));
            self.worker.flush_links();
        }
        work.await
    }

    /// Makes sure that no hold has ended, nor will at once.
    pub async fn confirm(&self) -> Result<(), Stop> {
        while self.now().since(self.confirmed.get()) >= FRESH {
            let asked = self.now();
            let keep = vec![Some(hop(&[b"KEEP"])); self.links.len()];
            if !self.can_renew || self.ask_each(&keep).await?.iter().any(|reply| reply != HELD) {
                return Err(Stop::Again(HELD_BY_OTHERS.to_vec()));
            }
            self.confirmed.set(asked);
        }
        match self.across.answer.connection.is_closed() || self.links.iter().any(|link| link.has_ended()) {
            true => Err(Stop::Again(Vec::new())),
            false => Ok(()),
        }
    }

    /// Sends EXEC to all, and returns their replies. `before`: for each shard, a command that goes with it. `writes`: which of them write.
    pub async fn commit(
        &self,
        view: &ClusterView,
        before: &[Vec<u8>],
        writes: impl Fn(usize) -> bool,
    ) -> Result<Vec<Vec<u8>>, Stop> {
        self.confirm().await?;
        let _commit = self.worker.shared.state.commits.begin().ok_or(Stop::Again(Vec::new()))?;
        let ask = |(at, link): (usize, &Rc<Link<E>>)| {
            link.is_committing.set(true);
            if writes(at) {
                self.across.answer.connection.routed().writes_at(view, link.key.node);
            }
            match before.get(at) {
                Some(command) => self.ask(at, &[command, EXEC].concat(), 2),
                None => self.ask(at, EXEC, 1),
            }
        };
        let asked = join_all(self.links.iter().enumerate().map(ask));
        self.worker.flush_links();
        let heard = asked.await;
        let has_written = |(at, heard): (usize, &Heard)| writes(at) && !matches!(heard, Heard::Unrun(_));
        let may_repeat = !heard.iter().enumerate().any(has_written);
        let reply = |heard| match heard {
            Heard::Reply(reply) => Ok(reply),
            _ if may_repeat => Err(Stop::Again(Vec::new())),
            _ => Err(Stop::Lost),
        };
        heard.into_iter().map(reply).collect()
    }

    /// Frees the slots, without waiting for the owners.
    pub fn release(&self) {
        self.links.iter().for_each(|link| self.worker.release(&self.across.answer, link));
        self.worker.flush_links();
    }

    /// The command leaves with the next [`Holding::during`].
    pub fn ask(&self, at: usize, bytes: &[u8], replies: usize) -> impl Future<Output = Heard> + use<E> {
        self.worker.ask_link(&self.across.answer, &self.links[at], bytes, replies)
    }

    /// Whether a shard holds its slots.
    fn verdict(&self, at: usize, heard: Heard) -> Result<bool, Stop> {
        const ABORTED: &[u8] = b"-EXECABORT Transaction discarded because of: ";
        let reply = reply_of(heard)?;
        Err(Stop::Answer(match (&reply[..], reply.strip_prefix(ABORTED)) {
            (HELD, _) => return Ok(true),
            (b"+BUSY\r\n", _) => return Ok(false),
            (_, Some(reason)) if self.across.is_command => [b"-", reason].concat(),
            _ if older::lacks_hop(self.worker.shared.lowest_level([self.links[at].key.node]), &reply) => {
                error_reply(OLDER_NODE)
            }
            _ if is_nil(&reply) => self.across.answer.connection.nil().to_vec(),
            _ => reply,
        }))
    }

    /// For the turn at a busy shard.
    fn time_to_wait(&self) -> Duration {
        match self.can_renew {
            true => self.across.time_left(self.worker).max(RENEWAL),
            false => FRESH.saturating_sub(self.now().since(self.confirmed.get())),
        }
    }

    fn now(&self) -> Mono {
        self.worker.shared.env.now().mono
    }
}

/// For a question that changes nothing.
pub(super) fn reply_of(heard: Heard) -> Result<Vec<u8>, Stop> {
    match heard {
        Heard::Reply(reply) => Ok(reply),
        Heard::Unrun(refusal) => Err(Stop::Again(refusal)),
        Heard::Unknown => Err(Stop::Again(Vec::new())),
    }
}
