//! What must be replayed elsewhere: on replicas, in the AOF, at the target of a slot migration.

use super::locks::Locks;
use crate::Engine;
use crate::regions::Regions;
use crate::slot_state::SlotState;
use proto::resp::encode_command;
use proto::{SharedBytes, Slot};

/// One write unit: a command, or several that must be replayed together.
#[derive(Default, Debug)]
pub struct Unit {
    buf: Vec<u8>,
    ops: Vec<Op>,
    /// A long command, which is not in `buf`.
    shared: Option<SharedBytes>,
    apart: Vec<Unit>,
    /// It goes ahead of the unit in whose `apart` it stands.
    is_ahead: bool,
    is_mirrored: bool,
    /// So many of the commands need not be split any more.
    split: usize,
}

#[derive(Clone, Copy, Debug)]
struct Op {
    db: u16,
    /// It removes what had expired before the command.
    is_expired: bool,
    is_shared: bool,
    end: usize,
}

impl Unit {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }
    pub fn len(&self) -> usize {
        self.ops.len()
    }
    #[inline]
    pub(crate) fn copied_bytes(&self) -> usize {
        self.buf.len()
    }
    #[inline]
    pub fn clear(&mut self) {
        self.is_mirrored = false;
        if !self.ops.is_empty() || !self.apart.is_empty() {
            self.empty();
        }
    }
    fn empty(&mut self) {
        /// Room that is kept for the next commands.
        const BYTES_KEPT: usize = 1 << 20;
        self.buf.clear();
        self.buf.shrink_to(BYTES_KEPT);
        self.ops.clear();
        self.shared = None;
        self.apart.clear();
        self.split = 0;
    }
    /// Adds a command that follows this unit as one of its own. An older replica that does not know it then has the rest all
    /// the same: one unknown command makes it refuse a whole transaction.
    pub fn push_apart<A: AsRef<[u8]>>(&mut self, db: u16, args: &[A]) {
        let mut unit = Unit::default();
        unit.push(db, args);
        self.apart.push(unit);
    }
    /// Adds a command that goes ahead of this unit as one of its own.
    pub(crate) fn push_ahead(&mut self, db: u16, args: &[&[u8]]) {
        let mut unit = Unit { is_ahead: true, ..Unit::default() };
        unit.push(db, args);
        self.apart.push(unit);
    }
    /// What follows this unit, or goes ahead of it.
    #[inline]
    pub fn apart(&self) -> &[Unit] {
        &self.apart
    }
    /// Adds a command as arguments.
    pub fn push<A: AsRef<[u8]>>(&mut self, db: u16, args: &[A]) {
        encode_command(args, &mut self.buf);
        self.add(db, false);
    }
    #[inline]
    fn add(&mut self, db: u16, is_expired: bool) {
        self.ops.push(Op { db, is_expired, is_shared: false, end: self.buf.len() });
    }
    /// Adds the removal of what had expired before the command came.
    pub fn push_expired<A: AsRef<[u8]>>(&mut self, db: u16, args: &[A]) {
        encode_command(args, &mut self.buf);
        self.add(db, true);
    }
    /// Adds a command as it stood on the wire.
    pub fn push_raw(&mut self, db: u16, bytes: &[u8]) {
        self.buf.extend_from_slice(bytes);
        self.add(db, false);
    }
    /// As [`Unit::push_raw`], of a long command, which is not copied.
    pub fn push_shared(&mut self, db: u16, command: SharedBytes) {
        if self.shared.is_some() {
            return self.push_raw(db, &command);
        }
        self.shared = Some(command);
        self.ops.push(Op { db, is_expired: false, is_shared: true, end: self.buf.len() });
    }
    /// The only command of the unit with its database, if that is not to be copied.
    #[inline]
    pub fn only_shared(&self) -> Option<(u16, &SharedBytes)> {
        let command = self.shared.as_ref()?;
        if let [op] = &*self.ops { Some((op.db, command)) } else { None }
    }
    /// The commands in order: database and encoded form.
    pub fn ops(&self) -> impl Iterator<Item = (u16, &[u8])> {
        self.each().map(|(op, bytes)| (op.db, bytes))
    }
    /// Those of them that remove what had expired before.
    pub fn expired(&self) -> impl Iterator<Item = (u16, &[u8])> {
        self.each().filter(|(op, _)| op.is_expired).map(|(op, bytes)| (op.db, bytes))
    }
    fn each(&self) -> impl Iterator<Item = (&Op, &[u8])> {
        self.ops.iter().scan(0, |start, op| {
            let bytes = &self.buf[*start..op.end];
            *start = op.end;
            Some((op, self.shared.as_deref().filter(|_| op.is_shared).unwrap_or(bytes)))
        })
    }

    /// Takes out the commands that came since [`Unit::mark_split`] and the last removal of what had expired.
    pub(crate) fn take_unsplit(&mut self) -> Vec<(u16, Vec<u8>)> {
        let first =
            self.split + self.ops[self.split..].iter().rposition(|op| op.is_expired).map_or(0, |at| at + 1);
        let start = first.checked_sub(1).map_or(0, |last| self.ops[last].end);
        let (mut from, mut taken) = (start, Vec::new());
        for op in self.ops.drain(first..) {
            let shared = self.shared.take_if(|_| op.is_shared);
            taken.push((op.db, shared.as_deref().unwrap_or(&self.buf[from..op.end]).to_vec()));
            from = op.end;
        }
        self.buf.truncate(start);
        taken
    }
    pub(crate) fn mark_split(&mut self) {
        self.split = self.ops.len();
    }

    /// The mirror has the command itself, and needs none of this.
    pub(crate) fn set_mirrored(&mut self) {
        self.is_mirrored = true;
        self.apart.iter_mut().for_each(Unit::set_mirrored);
    }
    /// Whether the mirror needs none of this.
    #[inline]
    pub fn is_mirrored(&self) -> bool {
        self.is_mirrored
    }
}

/// Where write units go: the node's one feed.
pub trait Feed: Send + Sync {
    /// Whether there is a reader. If not, units need not be encoded.
    fn is_attached(&self) -> bool;
    /// Appends a unit and returns the feed's end. Called with the unit's slots locked, so that the order of units
    /// that touch one key is the order in which they were carried out. `slot`: where its keys live, if in one.
    fn append(&self, slot: Option<Slot>, unit: &Unit) -> u64;
    /// What the engine calls: [`Feed::append`], for a feed that also wants to know the cause.
    #[inline]
    fn append_caused(&self, slot: Option<Slot>, unit: &Unit, _cause: Cause) -> u64 {
        self.append(slot, unit)
    }
    /// Puts a command's unit into a worker's stage, and returns the mark for its slots. `None`: it is to be appended.
    fn stage(&self, _stage: usize, _slot: Option<Slot>, _unit: &Unit) -> Option<u16> {
        None
    }
    /// Whether it needs commands that can be split by slots, since the keys are of several shards.
    #[doc(hidden)]
    fn takes_single_slots(&self) -> bool {
        false
    }
    /// Appends what waits in a stage.
    fn commit(&self, _stage: usize) {}
    /// Where writes are noted for other regions. `None`: this engine cannot be in one.
    fn regions(&self) -> Option<&Regions> {
        None
    }
    /// What slots carry beside their keys.
    #[doc(hidden)]
    fn slot_state(&self) -> SlotState<'_> {
        SlotState { regions: self.regions(), feeds: None }
    }
    /// B4, B5: the stamp of a continuous backup, at which a write may still come while the second value lives. `None`: there is no backup.
    #[doc(hidden)]
    fn pin_stamp(&self) -> Option<(u64, Box<dyn Send + Sync>)> {
        None
    }
    /// B4: raises the stamp. Returns the argument of a PING by which a unit counts at that stamp.
    #[doc(hidden)]
    fn label(&self, _stamp: u64) -> Option<Vec<u8>> {
        None
    }
    /// Whether the slots of this node wait for `restore-from`.
    #[doc(hidden)]
    fn is_restoring(&self) -> bool {
        false
    }
}

/// From here on [`crate::Session::written`] is no offset: the unit waits in a stage, and the worker puts the offset in when it commits that.
pub const STAGED: u64 = 1 << 63;

/// A worker's stage, while it runs a batch: its writes wait there, and go into the feed together.
#[derive(Clone, Default)]
pub struct Staging {
    /// `None`: each write is appended at once.
    stage: Option<usize>,
    /// Of the last unit; 0: there has been none.
    pub(crate) mark: u16,
    units: u64,
}

impl Staging {
    /// The caller commits the stage before a reply leaves.
    pub fn new(stage: usize) -> Staging {
        Staging { stage: Some(stage), ..Staging::default() }
    }
    /// Something has been put into the stage.
    #[inline]
    pub fn is_used(&self) -> bool {
        self.mark != 0
    }
    /// As [`propagate`] for a command, through the stage where that can be. Returns the feed's end, or a number above [`STAGED`].
    #[inline]
    pub(crate) fn propagate(
        &mut self,
        engine: &Engine,
        slot: Option<Slot>,
        unit: &Unit,
        locks: &mut Locks<'_>,
    ) -> u64 {
        let stage = self.stage.filter(|_| unit.apart().is_empty() && locks.holds_all_used());
        let Some(mark) = stage.and_then(|stage| engine.feed.stage(stage, slot, unit)) else {
            return self.propagate_now(engine, slot, unit);
        };
        locks.mark_staged(mark);
        (self.mark, self.units) = (mark, self.units + 1);
        STAGED + self.units
    }
    /// As [`propagate`] for a command, behind what waits in the stage.
    pub(crate) fn propagate_now(&self, engine: &Engine, slot: Option<Slot>, unit: &Unit) -> u64 {
        self.commit(engine);
        propagate(engine, slot, unit, Cause::Command)
    }
    pub(crate) fn commit(&self, engine: &Engine) {
        self.stage.filter(|_| self.is_used()).into_iter().for_each(|stage| engine.feed.commit(stage));
    }
}

/// Why keys have changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// A command. Its unit also removes the expired keys that it has met: see [`Unit::expired`].
    Command,
    Expiry,
    Eviction,
    /// The keys are another node's now, or their whole slot is emptied.
    Departure,
}

/// The one exit of the engine for writes. Hands over a unit and those around it, while their slots are locked, and returns the
/// feed's end.
#[inline]
pub(crate) fn propagate(engine: &Engine, slot: Option<Slot>, unit: &Unit, cause: Cause) -> u64 {
    if unit.apart.is_empty() {
        return engine.feed.append_caused(slot, unit, cause);
    }
    let (ahead, behind): (Vec<&Unit>, _) = unit.apart.iter().partition(|unit| unit.is_ahead);
    let mut end = 0;
    for unit in ahead.into_iter().chain([unit]).chain(behind) {
        end = engine.feed.append_caused(slot, unit, cause);
    }
    end
}
