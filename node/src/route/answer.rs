//! Answers of other nodes, on their way to the client: each takes the place that its command has in the order of replies.

use super::ask::{error_reply, is_nil};
use super::catch_up::CaughtUp;
use super::join::{join, say_if_partial};
use super::leaving::Leaving;
use super::link::Link;
use super::pages::{Next, Page};
use super::pipeline::Pipeline;
use crate::client::inbox::{Past, SentWrites};
use crate::env::Env;
use crate::worker::Worker;
use crate::worker::connection::{Connection, Phase};
use engine::Session;
use engine::Spec;
use engine::execute::away::Join;
use proto::view::Role;
use proto::{ClusterView, Epoch, Mono, NodeId, Offset, ShardId, Slot};
use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use tokio::sync::{Notify, mpsc, oneshot};

/// Answers that one client may wait for: who sends more has to read first.
const MISSING_MAX: usize = 1024;
/// The same before it is known how large its answers are.
const MISSING_AT_FIRST: usize = 32;
/// Bytes of a client's commands that are under way, and of the answers that they are expected to have. Choice: enough to fill a link.
const WINDOW_BYTES: usize = 16 << 20;
/// Bytes of answers that are kept for a client which does not read them. Further reads are asked again when it does.
pub(super) const UNREAD_BYTES_MAX: usize = 2 * WINDOW_BYTES;
/// In the place of a node's refusal: there was no room for the answer.
pub(super) const NO_ROOM: &[u8] = b"no room";
/// In the place of the answer of a [`To::Optional`] that gives none.
const ABSENT: &[u8] = b"absent";
/// In the place of a primary's term: WAIT has confirmed the client's writes there, or the client has gone on writing after WAIT said 0. WAIT
/// still asks this primary, but its replacement does not make WAIT fail. Otherwise one failover would spoil a pooled connection for good.
const ANY_TERM: Epoch = Epoch(u64::MAX);

/// What a client has under way at other nodes.
pub struct Routed<E: Env> {
    /// Answers that are missing.
    missing: Cell<usize>,
    /// How many may be, by the size of the last ones.
    window: Cell<usize>,
    /// Bytes of the commands whose answers are missing.
    bytes: Cell<usize>,
    /// Number of the last command that may not run twice.
    last_write: Cell<u64>,
    /// [`engine::Session::written`] when it was last looked at.
    written_here: Cell<u64>,
    /// It has written over a link, maybe to this node, and [`engine::Session::written`] does not show that yet.
    has_sent_write: Cell<bool>,
    /// [`engine::Session::users_epoch`] of `links`.
    pub users_epoch: Cell<u64>,
    /// Number of the last answer that was waited for.
    last: Cell<u64>,
    /// What decided where the last command went.
    seen: Cell<Seen>,
    /// The client's next command waits until nothing is missing.
    is_waiting: Cell<bool>,
    /// Since nothing was missing, a part of a command has been sent over a link to this node itself.
    has_sent_here: Cell<bool>,
    /// Commands that were sent again and are on a link.
    pub(super) resent: Cell<usize>,
    /// When the last of those was answered. The commands behind it have not waited for an owner until then.
    pub(super) retry_succeeded: Cell<Mono>,
    pub(crate) pipeline: Pipeline,
    pub(crate) caught_up: CaughtUp,
    /// It is blocked, and no place is kept for its reply, so that its messages need not wait.
    pub(super) lacks_place: Cell<bool>,
    /// Where it is blocked beside other clients, with the ids of these waits.
    pub(super) shared_waits: RefCell<Vec<(Rc<Link<E>>, i64)>>,
    /// Since nothing was missing, an owner has told it to try again. Each refusal ends a link, so it tries over links of its own.
    pub(super) is_held_up: Cell<bool>,
    /// All commands whose answers are missing are PUBLISH.
    pub is_publishing: Cell<bool>,
    /// The links to the nodes that watch keys for it. One that has ended stays here until EXEC, which then answers nil.
    pub watching: RefCell<Vec<Rc<Link<E>>>>,
    /// CLIENT UNBLOCK has ended its wait: with an error, or as if its time were up.
    pub unblocked: Cell<Option<bool>>,
    /// See [`crate::shared::Shared::barrier`]. They are dropped when that wait has ended at the other nodes.
    pub(crate) barriers: RefCell<Vec<mpsc::Sender<()>>>,
    /// The command that waits for keys of other nodes.
    pub(super) blocked: RefCell<Option<(&'static Spec, Vec<Vec<u8>>)>>,
    /// Tells a task that waits for it of that, or of the client's end.
    pub wait_ends: Notify,
    /// It has sent more than commands about the node or its connection.
    pub has_used_keys: Cell<bool>,
    /// It came to `port` of a primary that is a replica by now, and must not read old values there.
    pub has_lost_primary: Cell<bool>,
    /// The client has sent WATCH, which protects only values that were read at the primary.
    pub(super) has_watched: Cell<bool>,
    /// It is disconnected as soon as its commands are answered.
    pub is_leaving: Cell<bool>,
    pub(crate) leaving: Cell<Leaving>,
    /// Links that it has used, while its user and protocol stay the same.
    pub links: RefCell<Vec<Rc<Link<E>>>>,
    /// Primaries that have its writes, with the beginning of their terms or with `ANY_TERM`.
    pub written: RefCell<Vec<(NodeId, Epoch)>>,
    /// The sum of [`digest_of_slots`] for those of them with a term, as it was when the client wrote there.
    written_slots: Cell<u64>,
    last_wait: Cell<LastWait>,
    /// Commands that are to be sent again, in their order, before any other.
    pub unrun: RefCell<Vec<Unrun<E>>>,
}

/// What became of a client's last WAIT or WAITAOF.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastWait {
    /// It has counted a replica, or the client has written since.
    None,
    UnderWay,
    Failed,
}

/// What decides where a command goes. A primary sends commands on its own slots round by a link while it has no lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Seen {
    /// Version of the cluster.
    pub epoch: Epoch,
    pub has_lease: bool,
}

/// A command that did not run.
pub struct Unrun<E: Env> {
    pub answer: Answer<E>,
    pub bytes: Vec<u8>,
    pub replies: usize,
    /// What the node said; empty: nothing.
    pub refusal: Vec<u8>,
    /// Some of it was written.
    pub is_written: bool,
}

/// Where a command belongs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum To {
    /// To the owner of the slot, whoever that is by then.
    Slot(Slot),
    /// To this node. If it refuses or has failed, a stand-in counts as its answer.
    Node(NodeId),
    /// Over one link and no other, such as that to the node which watches keys for the client.
    Watched,
    /// To the primary of the shard, whoever that is by then.
    Shard(ShardId),
    /// To a node that may be missing: nobody waits for it long, and its errors are left out of sums and lists.
    Optional(NodeId),
}

/// What was sent, as far as that matters later.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Command,
    /// MULTI, its commands and EXEC.
    Transaction,
    /// A command that may wait for keys. Its time counts from this moment.
    Wait(Mono),
}

/// What a task hears of its question.
pub enum Heard {
    Reply(Vec<u8>),
    /// It did not run. What the node said, if anything.
    Unrun(Vec<u8>),
    /// It may have run.
    Unknown,
}

pub type Asker = oneshot::Sender<Heard>;

/// Who waits for an answer.
pub struct Answer<E: Env> {
    pub connection: Rc<Connection<E>>,
    /// Its place among the client's answers.
    pub number: u64,
    /// It is one of several that become one.
    pub part: Option<(Rc<Parts>, usize)>,
    /// It is added to this, which may go on at another node.
    pub page: Option<Box<Page>>,
    pub to: To,
    /// The command may run twice.
    pub is_read: bool,
    /// It goes over the client's own link.
    pub is_own: bool,
    /// WATCH: the link that it goes over is the one for the transaction.
    pub is_watch: bool,
    pub kind: Kind,
    /// A task waits for it, in the place of the client.
    pub asker: Option<Asker>,
    /// Since when it waits for an owner.
    pub since: Mono,
    pub tries: u32,
    /// Of the command.
    pub bytes: usize,
}

impl<E: Env> Answer<E> {
    /// One of several answers that become this one.
    pub fn part(&self, to: To, parts: &Rc<Parts>, place: usize) -> Answer<E> {
        Answer { part: Some((parts.clone(), place)), ..self.like(to) }
    }
    /// For another command that is sent on behalf of the same one.
    pub(super) fn like(&self, to: To) -> Answer<E> {
        let is_read = self.is_read || matches!(to, To::Optional(_));
        Answer {
            connection: self.connection.clone(),
            part: None,
            page: None,
            asker: None,
            to,
            is_read,
            ..*self
        }
    }
    /// It is put on a link (1), or taken from it (-1).
    pub(super) fn count_resent(&self, change: isize) {
        if self.tries > 0 {
            self.connection.routed().resent.update(|count| count.wrapping_add_signed(change));
        }
    }
    /// What counts as the answer of a node that gives none. `None`: the command waits for one.
    pub(super) fn stand_in(&self) -> Option<&'static [u8]> {
        match self.to {
            To::Optional(_) => Some(ABSENT),
            To::Node(_) => self.part.as_ref().map(|(parts, _)| parts.stand_in),
            _ => None,
        }
    }
    pub(super) fn counts_subscribers(&self) -> bool {
        self.part.as_ref().is_some_and(|(parts, _)| parts.counts_subscribers())
    }
    /// Counts the command among those that its client has under way.
    pub(super) fn under_way(self, bytes: usize) -> Answer<E> {
        let routed = self.connection.routed();
        routed.bytes.update(|sum| sum + bytes);
        self.connection.client.routed_bytes.store(routed.bytes.get(), Ordering::Relaxed);
        if !self.is_read {
            routed.last_write.set(self.number);
        }
        Answer { bytes, ..self }
    }
    /// An answer of this length has come. True: it is dropped and asked for again later, because its client does not read. The link
    /// cannot wait for one of its clients. No read is repeated behind a write of its client, or behind a later read that is answered.
    pub(super) fn lacks_room(&self, len: usize) -> bool {
        let routed = self.connection.routed();
        if self.asker.is_some() {
            return false;
        }
        routed.note_answers(1, len);
        let is_earlier = |first: &Unrun<E>| first.refusal == NO_ROOM && first.answer.number < self.number;
        !self.is_own
            && self.stand_in().is_none()
            && self.number > routed.last_write.get()
            && (self.connection.is_behind() || routed.unrun.borrow().first().is_some_and(is_earlier))
    }
}

impl<E: Env> Connection<E> {
    pub(super) fn is_resp3(&self) -> bool {
        self.session.borrow().is_resp3
    }
    /// What EXEC answers when a watched key has changed, and a wait whose time is up.
    pub(super) fn nil(&self) -> &'static [u8] {
        if self.is_resp3() { b"_\r\n" } else { b"*-1\r\n" }
    }
    /// The error for a client that waits for keys of other nodes, and whose user has lost the permission for that.
    pub(crate) fn denial_of_wait(&self) -> Option<Vec<u8>> {
        let (blocked, session) = (self.routed().blocked.borrow(), self.session.borrow());
        let (spec, args) = blocked.as_ref()?;
        let denied = session.check(spec, &Vec::from_iter(args.iter().map(Vec::as_slice))).err()?;
        Some(error_reply(&denied.error(session.user()?, spec).to_string()))
    }
    /// It keeps all that is kept for a client, and it is the client that holds this up.
    pub(crate) fn is_behind(&self) -> bool {
        self.output_bytes() > UNREAD_BYTES_MAX && !self.awaits_first_answer()
    }
}

/// Answers that become one.
pub struct Parts {
    how: Join,
    /// Which keys of the command each is about.
    keys: Vec<Vec<usize>>,
    answers: RefCell<Vec<Vec<u8>>>,
    pick: u64,
    is_resp3: bool,
    is_write: bool,
    stand_in: &'static [u8],
    /// The whole is itself a part, which was split again after a move.
    parent: Option<(Rc<Parts>, usize)>,
}

impl Parts {
    /// The parts of a read. `pick`: random.
    pub fn new(how: Join, keys: Vec<Vec<usize>>, pick: u64, is_resp3: bool) -> Rc<Parts> {
        let answers = RefCell::new(vec![Vec::new(); keys.len()]);
        Rc::new(Parts {
            how,
            keys,
            answers,
            pick,
            is_resp3,
            is_write: false,
            stand_in: super::hold::DOWN,
            parent: None,
        })
    }
    /// The parts of this answer. `stand_in`: see [`To::Node`].
    pub fn of<E: Env>(
        of: &Answer<E>,
        how: Join,
        keys: Vec<Vec<usize>>,
        pick: u64,
        stand_in: &'static [u8],
    ) -> Rc<Parts> {
        let answers = RefCell::new(vec![Vec::new(); keys.len()]);
        let (is_resp3, parent) = (of.connection.is_resp3(), of.part.clone());
        Rc::new(Parts {
            how,
            keys,
            answers,
            pick,
            is_resp3,
            is_write: !of.is_read && how != Join::Min,
            stand_in,
            parent,
        })
    }
    /// Whether the error of a node that may be missing is the client's. A primary without slots need not have had a library that is deleted.
    fn fails_by(&self, error: &[u8]) -> bool {
        self.counts_subscribers()
            || self.how == Join::AllSucceeded && !error.starts_with(b"-ERR Library not found")
    }
    /// Whether the command is PUBSUB, which needs the answer of each node that may have clients.
    fn counts_subscribers(&self) -> bool {
        matches!(self.how, Join::SumByName | Join::Distinct | Join::DistinctCount)
    }
    /// The whole answer, when the last part has come.
    fn put(&self, place: usize, reply: Vec<u8>) -> Option<Vec<u8>> {
        let mut answers = self.answers.borrow_mut();
        answers[place] = reply;
        if answers.iter().any(Vec::is_empty) {
            return None;
        }
        answers.retain(|answer| answer != ABSENT);
        let mut whole = join(self.how, &answers, &self.keys, self.pick, self.is_resp3);
        if self.is_write {
            say_if_partial(&mut whole, &answers);
        }
        match &self.parent {
            Some((parent, place)) => parent.put(*place, whole),
            None => Some(whole),
        }
    }
}

impl<E: Env> Default for Routed<E> {
    fn default() -> Self {
        Routed {
            missing: Cell::new(0),
            window: Cell::new(MISSING_AT_FIRST),
            bytes: Cell::new(0),
            last_write: Cell::new(0),
            written_here: Cell::new(0),
            has_sent_write: Cell::new(false),
            written_slots: Cell::new(0),
            users_epoch: Cell::new(0),
            last: Cell::new(0),
            seen: Cell::default(),
            is_waiting: Cell::new(false),
            has_sent_here: Cell::new(false),
            resent: Cell::new(0),
            retry_succeeded: Cell::default(),
            pipeline: Pipeline::default(),
            caught_up: CaughtUp::default(),
            lacks_place: Cell::new(false),
            shared_waits: RefCell::default(),
            is_held_up: Cell::new(false),
            is_publishing: Cell::new(false),
            watching: RefCell::default(),
            unblocked: Cell::new(None),
            barriers: RefCell::default(),
            blocked: RefCell::default(),
            wait_ends: Notify::new(),
            has_used_keys: Cell::new(false),
            has_lost_primary: Cell::new(false),
            has_watched: Cell::new(false),
            is_leaving: Cell::new(false),
            leaving: Cell::default(),
            links: RefCell::default(),
            written: RefCell::default(),
            last_wait: Cell::new(LastWait::None),
            unrun: RefCell::default(),
        }
    }
}

impl<E: Env> Routed<E> {
    /// Whether a command has to wait for answers. `is_alone`: it must not run beside others of its client.
    pub fn must_wait(&self, is_alone: bool, seen: Seen) -> bool {
        let missing = self.missing.get();
        let is_full = missing >= self.window.get() || self.bytes.get() >= WINDOW_BYTES;
        missing > 0 && (is_alone || is_full || self.is_unsteady(seen))
    }
    /// How many commands it may have under way.
    pub(crate) fn window(&self) -> usize {
        self.window.get()
    }
    /// So many answers have come, with so many bytes in all.
    pub(super) fn note_answers(&self, count: usize, bytes: usize) {
        let fitting = WINDOW_BYTES * count / bytes.max(1);
        self.window.update(|window| (window + count).min(fitting).clamp(1, MISSING_MAX));
    }
    /// Whether commands are under way beside the `unrun` that wait.
    pub(super) fn has_others_than(&self, unrun: usize) -> bool {
        self.missing.get() > unrun
    }
    /// Whether another of the `unrun` commands that wait may be sent again.
    pub(super) fn has_room_beside(&self, unrun: usize) -> bool {
        self.missing.get().saturating_sub(unrun) < self.window.get()
    }
    /// Notes writes that have run at this node since the last look, on whichever thread. `written`: see [`engine::Session::written`].
    pub fn note_written_here(&self, view: &ClusterView, written: u64) {
        if self.written_here.replace(written) != written {
            self.note_term(view, view.myself);
        }
    }
    /// F15: lets a WAIT that runs here cover what the client has sent over links, as a transaction after WATCH always is.
    #[inline]
    pub(crate) fn cover_sent_writes(
        &self,
        view: &ClusterView,
        session: &RefCell<Session>,
        end: impl Fn() -> Offset,
    ) {
        if self.has_sent_write.get() && !self.is_awaiting() {
            let written = &mut session.borrow_mut().written;
            self.note_written_here(view, *written);
            *written = end().0.max(*written);
            self.written_here.set(*written);
            self.has_sent_write.set(false);
        }
    }
    /// F15: whether the only primary, which is this node, can answer WAIT. It cannot for a write that an earlier one has not confirmed.
    pub(crate) fn can_wait_here(&self, view: &ClusterView, written: u64) -> bool {
        self.note_written_here(view, written);
        let own = (view.myself, view.me().config_epoch);
        self.written.borrow().iter().all(|write| write.1 == ANY_TERM || *write == own)
    }
    /// F2: when something else decides, or while some are sent again, a command could overtake those before it.
    fn is_unsteady(&self, seen: Seen) -> bool {
        self.seen.get() != seen || !self.unrun.borrow().is_empty() || self.resent.get() > 0
    }
    /// A replica's `port` does not answer its reads: it takes this node for the primary, has watched keys, or is to read what it has written.
    pub fn reads_at_primary(&self) -> bool {
        self.has_lost_primary.get() || self.has_watched.get() || self.last_write.get() > 0
    }
    /// Some of its commands are not answered yet.
    pub fn is_awaiting(&self) -> bool {
        self.missing.get() > 0
    }
    /// F2: commands on this node's keys take the link to it, behind what may still be on it.
    pub fn goes_by_link(&self) -> bool {
        self.has_sent_here.get() && self.is_awaiting()
    }
    /// A command on keys has been put on a link to this node.
    pub(super) fn sent_here(&self) {
        self.has_sent_here.set(true);
    }
    /// The next command goes where this says.
    pub fn go_by(&self, seen: Seen) {
        self.seen.set(seen);
    }
    /// Another answer is waited for.
    pub fn expect(&self) -> u64 {
        self.has_sent_here.set(self.goes_by_link());
        self.is_held_up.update(|is| is && self.is_awaiting());
        self.missing.set(self.missing.get() + 1);
        self.last.set(self.last.get() + 1);
        self.last.get()
    }
    /// It sends a write to this primary.
    pub fn writes_at(&self, view: &ClusterView, node: NodeId) {
        self.has_sent_write.set(true);
        self.note_term(view, node);
    }
    fn note_term(&self, view: &ClusterView, node: NodeId) {
        if self.has_waited_in_vain() {
            self.forget_terms();
        }
        let mut written = self.written.borrow_mut();
        let known = written.iter().position(|(id, _)| *id == node);
        let term = || view.node(&node).map_or(Epoch::default(), |node| node.config_epoch);
        match known {
            Some(at) if written[at].1 == ANY_TERM => written[at].1 = term(),
            Some(_) => return,
            None => written.push((node, term())),
        }
        self.written_slots.update(|sum| sum.wrapping_add(digest_of_slots(view, node)));
    }
    /// F15: a write that no WAIT has confirmed may have left its primary with its slot or its key.
    fn follow_moves(&self, view: &ClusterView) {
        let unconfirmed = || -> Vec<NodeId> {
            self.written.borrow().iter().filter(|(_, term)| *term != ANY_TERM).map(|(id, _)| *id).collect()
        };
        let digest = |nodes: &[NodeId]| {
            nodes.iter().fold(0u64, |sum, node| sum.wrapping_add(digest_of_slots(view, *node)))
        };
        let sources = unconfirmed();
        if digest(&sources) != self.written_slots.get() {
            for primary in view.nodes.iter().filter(|node| node.serves_slots()) {
                self.note_term(view, primary.id);
            }
            self.written_slots.set(digest(&unconfirmed()));
        }
        for hint in view.hints.iter().filter(|hint| sources.contains(&hint.from)) {
            self.note_term(view, hint.to);
        }
    }
    /// Whether a primary was replaced before it had confirmed the client's writes.
    pub(crate) fn has_write_in_doubt(&self, view: &ClusterView) -> bool {
        let is_same = |(id, term): &(NodeId, Epoch)| {
            *term == ANY_TERM
                || view.node(id).is_some_and(|node| node.role == Role::Primary && node.config_epoch == *term)
        };
        !self.written.borrow().iter().all(is_same)
    }
    /// The primaries that a WAIT asks: all that have what the client wrote. `None`: one of them has been replaced since, and it is not known
    /// what its successor has.
    pub fn take_written(&self, view: &ClusterView) -> Option<Vec<NodeId>> {
        self.begin_wait();
        if self.has_write_in_doubt(view) {
            return None;
        }
        self.follow_moves(view);
        let mut written = self.written.borrow_mut();
        written
            .retain(|(id, term)| *term != ANY_TERM || view.node(id).is_some_and(|node| node.serves_slots()));
        Some(written.iter().map(|(id, _)| *id).collect())
    }
    /// The client has been told that a write is in doubt. Its next write begins anew.
    pub(crate) fn fail_wait(&self) {
        self.last_wait.set(LastWait::Failed);
    }
    pub(super) fn has_waited_in_vain(&self) -> bool {
        self.last_wait.get() == LastWait::Failed
    }
    /// A WAIT runs alone, so the next reply is its own.
    pub(crate) fn begin_wait(&self) {
        self.last_wait.set(LastWait::UnderWay);
    }
    /// Takes note of a reply if it is that of a WAIT, and says whether it is. The number of replicas comes last, also for WAITAOF.
    #[inline]
    pub(crate) fn end_wait(&self, reply: &[u8]) -> bool {
        if self.last_wait.get() != LastWait::UnderWay {
            return false;
        }
        if reply.starts_with(b"-") || reply.ends_with(b":0\r\n") {
            self.last_wait.set(LastWait::Failed);
        } else {
            self.forget_terms();
        }
        true
    }
    pub(super) fn forget_terms(&self) {
        self.last_wait.set(LastWait::None);
        self.written_slots.set(0);
        self.written.borrow_mut().iter_mut().for_each(|(_, term)| *term = ANY_TERM);
    }
    /// The next command runs when nothing is missing.
    pub fn wait(&self) {
        self.is_waiting.set(true);
    }
    pub fn is_idle(&self) -> bool {
        self.missing.get() == 0 && self.watching.borrow().is_empty() && !self.is_leaving.get()
    }
    pub fn past(&self) -> Past {
        Past {
            written: self.written.borrow().clone(),
            written_here: self.written_here.get(),
            has_used_keys: self.has_used_keys.get(),
            reads_at_primary: self.reads_at_primary(),
        }
    }
    pub(crate) fn sent_writes(&self) -> SentWrites {
        SentWrites { has_sent_write: self.has_sent_write.get(), written_slots: self.written_slots.get() }
    }
    pub(crate) fn set_sent_writes(&self, writes: SentWrites) {
        self.has_sent_write.set(writes.has_sent_write);
        self.written_slots.set(writes.written_slots);
    }
    pub fn go_on_from(&self, past: Past) {
        self.written.replace(past.written);
        self.written_here.set(past.written_here);
        self.has_used_keys.set(past.has_used_keys);
        self.has_lost_primary.set(past.reads_at_primary);
    }
}

/// Changes when the node gets or loses a slot.
fn digest_of_slots(view: &ClusterView, node: NodeId) -> u64 {
    let mut hasher = DefaultHasher::new();
    (node, view.node(&node).map(|node| &node.slots)).hash(&mut hasher);
    hasher.finish()
}

impl<E: Env> Worker<E> {
    /// An answer has come. Its client is added to those that [`Worker::send_answers`] is for.
    pub(crate) fn answered<'r>(
        self: &Rc<Self>,
        mut answer: Answer<E>,
        reply: impl Into<Cow<'r, [u8]>>,
        answered: &mut Vec<Rc<Connection<E>>>,
    ) {
        let mut reply = reply.into();
        if let Some(asker) = answer.asker.take() {
            return drop(asker.send(Heard::Reply(reply.into_owned())));
        }
        let is_left_out = matches!(answer.to, To::Optional(_))
            && reply.starts_with(b"-")
            && !answer.part.as_ref().is_some_and(|(parts, _)| parts.fails_by(&reply));
        if is_left_out {
            reply = ABSENT.into();
        }
        if let Some(mut page) = answer.page.take() {
            return match page.add(&reply) {
                Next::Whole(whole) => self.answered(answer, whole, answered),
                Next::Ask(slot, command) => {
                    (answer.to, answer.page) = (To::Slot(slot), Some(page));
                    self.ask_on(answer, &command);
                }
            };
        }
        if let Some((parts, place)) = &answer.part {
            let Some(whole) = parts.put(*place, reply.into_owned()) else { return };
            reply = whole.into();
        }
        let connection = answer.connection;
        if connection.is_closed() {
            return;
        }
        let routed = connection.routed();
        let is_of_wait = routed.end_wait(&reply);
        if routed.lacks_place.take() {
            connection.await_answer(answer.number, self.released());
            self.invalidate_blocked_read(&connection);
        }
        if is_of_wait || matches!(answer.kind, Kind::Wait(_)) {
            connection.client.waits_away.store(false, Ordering::Relaxed);
            let unblocked = routed.unblocked.take().filter(|_| is_of_wait || is_nil(&reply));
            if let Some(ended) = proto::lock(&connection.client.remote_wait_ended).take() {
                _ = ended.send(unblocked.is_some());
            }
            if connection.client.is_killed() || unblocked.is_some() && self.shared.state.commits.is_closed() {
                // The client's time is not up, so it gets only an element that was on its way.
                if unblocked.is_some() {
                    reply = Cow::Borrowed(b"");
                }
                connection.close(true);
            } else if unblocked == Some(true) {
                reply = connection.denial_of_wait().map_or(crate::worker::wait::UNBLOCKED.into(), Cow::from);
            }
            routed.blocked.take();
            routed.barriers.take();
        }
        self.stats().net_out.add(reply.len() as u64);
        connection.fill_with(answer.number, reply.into_owned());
        routed.missing.set(routed.missing.get() - 1);
        routed.bytes.update(|sum| sum - answer.bytes);
        connection.client.routed_bytes.store(routed.bytes.get(), Ordering::Relaxed);
        if !answered.last().is_some_and(|last| Rc::ptr_eq(last, &connection)) {
            answered.push(connection);
        }
    }

    /// Answers a command that no node was asked about.
    pub(super) fn answer_later(self: &Rc<Self>, answer: Answer<E>, reply: &[u8]) {
        let mut answered = Vec::new();
        self.answered(answer, reply, &mut answered);
        self.send_answers(answered);
    }

    /// Sends clients what has been answered, and lets those go on that waited for it.
    pub(crate) fn send_answers(&self, answered: Vec<Rc<Connection<E>>>) {
        for connection in answered {
            connection.uncork_if_due();
            connection.join_ready();
            if connection.flush(self.released()).is_err() {
                connection.close(false);
            }
            let routed = connection.routed();
            if routed.missing.get() == 0
                && routed.is_waiting.replace(false)
                && connection.phase() == Phase::Waiting
            {
                let was_blocked = connection.is_postponed.get();
                self.postpone(&connection, false);
                connection.set_phase(Phase::Ready);
                if was_blocked {
                    self.describe(&connection, 0, self.shared.env.now());
                }
                self.go_on(&connection);
            } else if connection.is_cut() || connection.phase() == Phase::Closing {
                connection.wake();
            }
            self.count_buffers(&connection);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Real;

    #[test]
    fn one_slot_never_goes_two_ways() {
        let (routed, seen) = (Routed::<Real>::default(), Seen { epoch: Epoch(1), has_lease: true });
        assert!(!routed.must_wait(true, seen));
        routed.go_by(seen);
        routed.expect();
        // Others may follow while the owners stay the same.
        assert!(!routed.must_wait(false, seen) && routed.must_wait(true, seen));
        assert!(routed.must_wait(false, Seen { epoch: Epoch(2), ..seen }));
        assert!(routed.must_wait(false, Seen { has_lease: false, ..seen }));
        (1..MISSING_MAX).for_each(|_| _ = routed.expect());
        assert!(routed.must_wait(false, seen));
    }
}
