//! A client's commands take effect in their order, whichever nodes run them (F16). So a command waits for the answers of other nodes,
//! and a pipeline goes in *steps* from node to node. That needs no holds, and many clients share each round trip.
//!
//! Where that would cost more, a *stretch* of short commands on keys runs at one moment instead ([`super::spanning`]).

use super::group_commit::BYTES_MAX;
use super::send::OWN_LINK;
use crate::env::Env;
use crate::worker::Worker;
use crate::worker::connection::{Connection, Phase};
use engine::Spec;
use engine::spec::flag;
use proto::NodeId;
use std::cell::Cell;
use std::rc::Rc;

/// Round trips of steps that cost as much as a read at one moment, and as a transaction. Choice: about the exchanges that these take
/// with three shards.
const READ_TRIPS: usize = 5;
const WRITE_TRIPS: usize = 14;
/// Replies to steps are sent together, up to this size. That saves system calls.
const GATHERED_BYTES_MAX: usize = 64 << 10;
/// The number of a place among a client's answers, behind which those replies wait.
const CORK: u64 = u64::MAX;

/// Short commands on keys that follow each other.
#[derive(Default)]
pub(crate) struct Stretch {
    pub count: usize,
    /// Its last write, or else its first command.
    pub spec: Option<&'static Spec>,
    bytes: usize,
    /// That it would take in steps.
    trips: usize,
    split_writes: usize,
    /// Its commands cannot all leave at once.
    has_steps: bool,
    last: Option<Place>,
}

/// Where a command of a stretch runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Here,
    At(NodeId),
    Split,
}

impl Stretch {
    /// False: the stretch ends before this command.
    pub fn add(&mut self, spec: &'static Spec, bytes: usize, place: Place) -> bool {
        const SPECIAL: u64 =
            OWN_LINK | flag::DETACHES | flag::LINKED | flag::OTHER_DB | flag::NO_MULTI | flag::ADMIN;
        let is_short = (spec.is_plain || spec.is_plain_of_many) && !spec.has(SPECIAL);
        if !is_short || self.bytes + bytes > BYTES_MAX {
            return false;
        }
        let is_write = !spec.has(flag::READONLY);
        match place {
            Place::Split if is_write => self.split_writes += 1,
            Place::Split => self.trips += READ_TRIPS,
            Place::At(_) if self.last != Some(place) => self.trips += 1,
            Place::At(_) | Place::Here => {}
        }
        self.has_steps |= self.last.is_some_and(|last| last != place || last == Place::Split);
        if is_write || self.spec.is_none() {
            self.spec = Some(spec);
        }
        (self.count, self.bytes, self.last) = (self.count + 1, self.bytes + bytes, Some(place));
        true
    }

    /// `clients`: those of this worker whose pipelines would share the round trips of steps.
    fn is_cheaper_at_once(&self, clients: usize) -> bool {
        let is_read = self.spec.is_some_and(|spec| spec.has(flag::READONLY));
        let trips_max = if is_read { READ_TRIPS } else { WRITE_TRIPS * clients };
        self.split_writes > 0 || self.trips > trips_max
    }
}

/// How far a client's pipeline has come.
#[derive(Default)]
pub(crate) struct Pipeline {
    /// The node that has all commands whose answers are missing, if others may follow them there.
    pub node: Cell<Option<NodeId>>,
    /// The next so many commands go in steps.
    steps_left: Cell<usize>,
    /// Commands that are parsed for the next stretch; 0: as many as for any client.
    ahead: Cell<usize>,
    /// Commands that are parsed for a step. Those behind the step are parsed again.
    step_commands: Cell<usize>,
    is_corked: Cell<bool>,
    /// A round of background work has seen it wait while it is corked.
    is_slow: Cell<bool>,
    /// Counts it among the pipelines of its worker that span nodes.
    counted: Cell<Option<Rc<()>>>,
}

impl Pipeline {
    pub fn is_in_steps(&self) -> bool {
        self.steps_left.get() > 0
    }
    pub(super) fn begin_steps(&self, count: usize) {
        self.steps_left.set(count);
    }
    /// So many commands have run, or were sent.
    pub fn advance(&self, count: usize) {
        if !self.is_in_steps() {
            self.ahead.update(|ahead| ahead / 2);
        }
        self.steps_left.update(|left| left.saturating_sub(count));
    }
    /// How many of the commands that were put off are worth parsing. `usual`: for any client.
    pub fn commands_to_parse(&self, usual: usize) -> usize {
        match (self.is_in_steps(), self.is_corked.get()) {
            (true, true) => self.step_commands.get(),
            (true, false) => usual,
            (false, _) => usual.max(self.ahead.get()),
        }
    }
}

impl<E: Env> Worker<E> {
    /// Chooses how a stretch runs. True: at one moment, for which the caller sends it.
    pub(crate) fn begin_stretch(&self, connection: &Connection<E>, stretch: &Stretch) -> bool {
        let pipeline = &connection.routed().pipeline;
        if stretch.has_steps {
            pipeline.counted.set(Some(self.router.pipelines.clone()));
            pipeline.ahead.set(4 * stretch.count);
            pipeline.step_commands.set(2 + stretch.count / stretch.trips.max(1));
            if stretch.is_cheaper_at_once(Rc::strong_count(&self.router.pipelines) - 1) {
                return true;
            }
            if !pipeline.is_corked.replace(true) {
                connection.await_answer(CORK, self.released());
            }
        }
        pipeline.begin_steps(stretch.count);
        false
    }
}

impl<E: Env> Connection<E> {
    /// As [`Connection::uncork`], behind the last step or when the replies are many.
    pub(crate) fn uncork_if_due(&self) -> bool {
        let pipeline = &self.routed().pipeline;
        if !pipeline.is_in_steps() {
            pipeline.counted.take();
        }
        (!pipeline.is_in_steps() || self.output_bytes() > GATHERED_BYTES_MAX) && self.uncork()
    }

    /// For each round of background work: replies do not wait long for a later step. True: the caller wakes the connection.
    pub(crate) fn uncork_if_slow(&self) -> bool {
        let Some(pipeline) =
            self.routing().map(|routed| &routed.pipeline).filter(|pipeline| pipeline.is_corked.get())
        else {
            return false;
        };
        let was_slow = !self.is_ready() && pipeline.is_slow.replace(true);
        if was_slow || self.phase() == Phase::Closing {
            self.uncork();
        }
        true
    }

    /// Lets the replies to its steps leave with the next flush. False: none have waited.
    pub(crate) fn uncork(&self) -> bool {
        let was_corked = self.routing().is_some_and(|routed| routed.pipeline.is_corked.take());
        if was_corked {
            self.routed().pipeline.is_slow.set(false);
            self.fill_with(CORK, Vec::new());
            self.join_ready();
        }
        was_corked
    }
}
