//! The slots of a transaction, held at all their owners (F10). They are tried all at once. From the first shard that is busy on, they are
//! taken one after the other. All routers keep one order, so rivals take turns, and no two wait for each other.
//!
//! The first shard that writes decides, after the others have prepared (F12, [`engine::execute::decision`]).
//!
//! Invariant: without a decision EXEC goes to all shards in one pass, or to none, and only while each hold has half of its time left.

use super::answer::Heard;
use super::ask::{OLDER_NODE, error_reply, hop, is_nil};
use super::link::{End, Link};
use super::transaction::{Across, Stop};
use crate::env::Env;
use crate::peer::older;
use crate::worker::Worker;
use engine::execute::hop::HOLD_MAX;
use engine::text::number::parse_u64;
use futures_util::future::join_all;
use proto::{ClusterView, FeatureLevel, Mono};
use replication::stamps::between_ticks;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

pub(super) const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
const HELD: &[u8] = b"+HELD\r\n";
/// EXEC is sent only if all holds were taken or renewed within this time. The rest of [`HOLD_MAX`] is for its way.
const FRESH: Duration = Duration::from_millis(HOLD_MAX.as_millis() as u64 / 2);
const RENEWAL: Duration = Duration::from_millis(HOLD_MAX.as_millis() as u64 / 4);
/// A shard may take so long for its part without a word, whatever `router-hold` is. Choice: twice the default of `busy-reply-threshold`.
const SILENCE_MIN: Duration = Duration::from_secs(10);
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
    /// Of the transaction, if its decision is to outlive a node.
    id: Option<Vec<u8>>,
    /// B4: the highest stamp of the shards, if a backup needs one for all parts.
    stamp: Option<Cell<u64>>,
    /// No hold is older than this.
    confirmed: Cell<Mono>,
    renewed: Cell<Mono>,
}

impl<'a, E: Env> Holding<'a, E> {
    pub fn new(worker: &'a Worker<E>, across: &'a Across<E>, links: &'a [Rc<Link<E>>]) -> Holding<'a, E> {
        let now = Cell::new(worker.shared.env.now().mono);
        let (shared, view) = (&worker.shared, worker.shared.view.load());
        let owners = || links.iter().map(|link| link.key.node);
        let all_have = |level| view.as_ref().is_some_and(|view| !view.is_any_below(level, owners()));
        // Replicas have to keep the records too.
        let keeps_records = |view: &ClusterView| {
            !view.is_any_below(FeatureLevel::WHOLE_CLUSTER, view.nodes.iter().map(|node| node.id))
        };
        let is_decided = !across.answer.is_read
            && links.len() > 1
            && !shared.env.lacks_rule("F12")
            && view.as_deref().is_some_and(keeps_records);
        let is_stamped = shared.feed.has_clock()
            && !across.answer.is_read
            && links.len() > 1
            && all_have(FeatureLevel::BACKUP)
            && !shared.env.lacks_rule("B4");
        Holding {
            stamp: is_stamped.then(Cell::default),
            id: is_decided
                .then(|| format!("{:016x}{:016x}", shared.env.rand(), shared.env.rand()).into_bytes()),
            worker,
            across,
            links,
            can_renew: all_have(FeatureLevel::WHOLE_CLUSTER),
            confirmed: now.clone(),
            renewed: now,
        }
    }

    /// Holds the slots of all offers. Returns the replies to what follows each hold.
    pub async fn take(&self, offers: &[Offer]) -> Result<Vec<Vec<Vec<u8>>>, Stop> {
        let ask = |at: usize, bytes: &[u8], replies: usize| {
            let verdict = self.ask(at, bytes, replies);
            // If this fails, so do PREPARE and DECIDE.
            self.id.iter().for_each(|id| drop(self.ask(at, &hop(&[b"OPEN", id]), 1)));
            let stamp = self.stamp.as_ref().map(|_| hop(&[b"STAMP"]));
            (
                verdict,
                Vec::from_iter(stamp.iter().chain(&offers[at].then).map(|command| self.ask(at, command, 1))),
            )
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
        let replies = heard.into_iter().map(|heard| heard.into_iter().map(reply_of).collect());
        let mut replies: Vec<Vec<Vec<u8>>> = replies.collect::<Result<_, _>>()?;
        if let Some(highest) = &self.stamp {
            let stamp = |reply: Vec<u8>| parse_u64(reply.strip_prefix(b":")?.trim_ascii_end());
            highest.set(replies.iter_mut().filter_map(|own| stamp(own.remove(0))).max().unwrap_or(0));
        }
        Ok(replies)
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
        self.worker.router.links.flush();
        let mut work = std::pin::pin!(work);
        if !self.can_renew {
            return work.await;
        }
        loop {
            let left = RENEWAL.saturating_sub(self.now().since(self.renewed.get()));
            if let Ok(done) = tokio::time::timeout(left, &mut work).await {
                return done;
            }
            self.renewed.set(self.now());
            self.give_up_silent_links();
            (0..self.links.len()).for_each(|at| drop(self.ask(at, &hop(&[b"KEEP"]), 1)));
            self.worker.router.links.flush();
        }
    }

    /// A proxy between two nodes may swallow what it has acknowledged. The other shards must not hold their slots for ever then.
    fn give_up_silent_links(&self) {
        let patience =
            Duration::from_millis(3 * self.worker.shared.settings().router_hold_ms).max(SILENCE_MIN);
        for link in self.links.iter().filter(|link| self.now().since(link.active.get()) > patience) {
            link.close(End::Unknown);
        }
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

    /// As [`Holding::ask_each`], for commands that may be refused.
    pub async fn ask_for_consent(&self, commands: &[Option<Vec<u8>>]) -> Result<(), Stop> {
        let refusal = self.ask_each(commands).await?.into_iter().find(|reply| reply.starts_with(b"-"));
        refusal.map_or(Ok(()), |refusal| Err(Stop::Answer(refusal)))
    }

    /// Has all shards run their parts, and returns their replies to EXEC. `before`: for each shard a command that goes first, or none for
    /// any. `writes`: whether each of them does.
    pub async fn commit(
        &self,
        view: &ClusterView,
        before: &[Vec<u8>],
        writes: &[bool],
    ) -> Result<Vec<Vec<u8>>, Stop> {
        let mut commands: Vec<Vec<Vec<u8>>> =
            (0..self.links.len()).map(|at| Vec::from_iter(before.get(at).cloned())).collect();
        if let Some(stamp @ 1..) = self.stamp.as_ref().map(Cell::get) {
            // If it is a flush, the writes before it have lower stamps.
            let label = hop(&[b"LABEL", between_ticks(stamp).to_string().as_bytes()]);
            commands.iter_mut().for_each(|own| own.push(label.clone()));
        }
        let writers = Vec::from_iter((0..self.links.len()).filter(|at| writes[*at]));
        let shard = |at: &usize| {
            view.node(&self.links[*at].key.node).map(|node| node.shard.to_string()).unwrap_or_default()
        };
        let (decider, prepared) = match (&self.id, &writers[..]) {
            (Some(_), [decider, others @ ..]) if !others.is_empty() => (Some(*decider), others),
            _ => (None, &[][..]),
        };
        if let Some(decider) = decider {
            let prepare = hop(&[b"PREPARE", shard(&decider).as_bytes()]);
            let asked =
                prepared.iter().map(|at| self.ask_all(*at, std::mem::take(&mut commands[*at]), &prepare));
            let asked = join_all(asked);
            for heard in self.during(asked).await {
                let reply = reply_of(heard)?;
                if reply.starts_with(b"-") {
                    return Err(Stop::Again(reply));
                }
            }
            let shards = Vec::from_iter(prepared.iter().map(shard));
            let words = [&b"DECIDE"[..]].into_iter().chain(shards.iter().map(String::as_bytes));
            commands[decider].push(hop(&Vec::from_iter(words)));
        }
        self.confirm().await?;
        let _commit = self.worker.shared.state.commits.begin().ok_or(Stop::Again(Vec::new()))?;
        self.links.iter().for_each(|link| link.is_committing.set(true));
        for at in writers.iter().filter(|_| !self.across.is_of_group) {
            self.across.answer.connection.routed().writes_at(view, self.links[*at].key.node);
        }
        let mut replies = vec![Vec::new(); self.links.len()];
        let first = Vec::from_iter((0..self.links.len()).filter(|at| !prepared.contains(at)));
        let asked =
            join_all(first.iter().map(|at| self.ask_all(*at, std::mem::take(&mut commands[*at]), EXEC)));
        let heard = self.during(asked).await;
        let has_written = |(at, heard): (&usize, &Heard)| writes[*at] && !matches!(heard, Heard::Unrun(_));
        let may_repeat = !first.iter().zip(&heard).any(has_written);
        for (at, heard) in first.iter().zip(heard) {
            replies[*at] = match heard {
                Heard::Reply(reply) if decider != Some(*at) || reply.starts_with(b"*") => reply,
                _ if may_repeat => return Err(Stop::Again(Vec::new())),
                _ => return Err(Stop::Lost),
            };
        }
        // Those that do not get this find out by themselves.
        let asked = join_all(prepared.iter().map(|at| self.ask(*at, EXEC, 1)));
        for (at, heard) in prepared.iter().zip(self.during(asked).await) {
            replies[*at] = reply_of(heard).ok().filter(|reply| reply.starts_with(b"*")).ok_or(Stop::Lost)?;
        }
        if let Some((decider, id)) = decider.zip(self.id.as_ref()) {
            drop(self.ask(decider, &hop(&[b"FORGET", id]), 1));
        }
        Ok(replies)
    }

    /// The answer is that to the last command.
    fn ask_all(&self, at: usize, first: Vec<Vec<u8>>, last: &[u8]) -> impl Future<Output = Heard> + use<E> {
        self.ask(at, &[&first.concat(), last].concat(), first.len() + 1)
    }

    /// Frees the slots, without waiting for the owners.
    pub fn release(&self) {
        self.links.iter().for_each(|link| self.worker.release(&self.across.answer, link));
        self.worker.router.links.flush();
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
