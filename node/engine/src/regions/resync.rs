//! What a link does with a slot before its first batch, and the merge of a resync (R35, R36).
//!
//! A resync goes as `REGION LOAD tag region-id sender RESYNC offset length part`, in as many parts as it needs. The reply to the last is an
//! [`Outcome`]. Without the last three words the command says that the slot cannot be merged.
//!
//! Invariant: a resync is merged in one unit, and the slot serves before and after it.

use super::fill::all_keys;
use super::receive::{
    BYTES_PER_ELEMENT, DAMAGED, admit_series, as_replayed, bring_values, check_clock, is_valid, keys_of,
    refused,
};
use super::record::conclude;
use super::send::{Hindrance, Progress};
use super::state::Cell;
use super::types::{Change, graph, kind_of};
use super::values::{Source, Target};
use super::{DB, Regions, piece};
use crate::execute::command_context::Cx;
use crate::execute::locks::Places;
use crate::execute::propagate::{Cause, propagate};
use crate::keys::Keys;
use crate::keys::size_limit::SizeLimit;
use crate::{Engine, Error, Unit};
use proto::resp::encode_command;
use proto::{Slot, WallMs};
use regions::{Positions, Refusal, Region, Resync, ResyncRefusal, SlotLedger, Step};
use std::cell::RefCell;
use std::sync::atomic::Ordering::Relaxed;
use storage::{Ownership, Scale, SlotGuard};

/// Choice: far below what a command may have.
const PART_BYTES: usize = 1 << 20;

/// How a slot stood to a region when that was asked for its positions. The answer holds for as long as this stays.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Mark {
    generation: u64,
    is_synced: bool,
}

/// What a link does next with a slot.
pub enum Next {
    Send(Progress),
    /// It sends this encoded resync, once the slot's state would survive a failover.
    Resync(Vec<u8>),
    /// It tells the other region that an operator must choose.
    Stop,
    /// It asks for the positions again.
    Ask,
    /// The same, when the slot's [`Mark`] has changed or the other region waits for a resync.
    Wait,
    /// The slot may not change now. It tries again with the same positions.
    Later,
}

/// What has become of a resync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Merged = 1,
    /// The receiver has changed since it named its positions.
    Outdated = 0,
    /// An operator must choose.
    Undecided = -1,
}

impl Cell {
    fn mark(&self, other: Region) -> Mark {
        let is_synced = self.ledger.as_ref().is_some_and(|own| own.ledger.is_synced_with(other));
        Mark { generation: self.generation, is_synced }
    }
}

#[doc(hidden)]
impl Regions {
    /// For the slot's primary.
    pub fn mark(&self, slot: Slot, other: Region) -> Mark {
        self.cell_to_use(slot).mark(other)
    }
    /// The receiver of a resync has answered [`Outcome::Undecided`].
    pub fn note_undecided(&self, slot: Slot, receiver: Region) {
        self.writers.set_stopped(slot, receiver, true);
    }
}

/// Acts on the positions that a region has named. The caller holds the global lock shared. `may_write`: the node's stream may grow.
pub fn next(
    engine: &Engine,
    regions: &Regions,
    guard: &SlotGuard<'_>,
    (to, mark, theirs): (Region, Mark, &Positions),
    may_write: bool,
) -> Result<Next, Hindrance> {
    let (slot, members) = (guard.slot(), regions.members());
    let mut cell = regions.cell_to_use(slot);
    if cell.mark(to) != mark {
        return Ok(Next::Ask);
    }
    let Some(own) = cell.ledger.as_ref().filter(|_| cell.has_writer) else { return Ok(Next::Wait) };
    Ok(match own.ledger.step(&members, to, theirs) {
        Step::Send => {
            regions.writers.set_stopped(slot, to, false);
            Next::Send(Progress::with_writers(theirs.clone(), cell.generation))
        }
        Step::Wait => Next::Wait,
        Step::BeginAgain => {
            regions.begin_writer(slot, &mut cell, None);
            Next::Ask
        }
        Step::Stop => {
            regions.writers.set_stopped(slot, to, true);
            Next::Stop
        }
        Step::Resync if !may_write || guard.state().ownership != Ownership::Serving => Next::Later,
        Step::Resync => Next::Resync(make(engine, regions, guard, cell.open().0, (to, theirs))?),
    })
}

fn make(
    engine: &Engine,
    regions: &Regions,
    guard: &SlotGuard<'_>,
    own: &mut SlotLedger,
    (to, theirs): (Region, &Positions),
) -> Result<Vec<u8>, Hindrance> {
    let (members, mut keys) = (regions.members(), Vec::new());
    if own.ledger.needs_full_resync(&members, theirs) {
        keys = all_keys(guard);
        for key in &keys {
            let entry = guard.db(DB).get(key, engine.keyspace.hash(key));
            if let Some(list) = entry.filter(|entry| entry.kind() == storage::Kind::List) {
                own.extras.lists.open(key, list.value().elements() as usize);
            }
        }
    }
    let source = Source::new(&engine.keyspace, guard, &own.extras, None);
    let resync = own.ledger.resync((&source, &keys), &members, to, theirs);
    let unreadable = source.unreadable.take();
    drop(source);
    publish(engine, regions, guard.slot(), own);
    if let Some(key) = unreadable {
        return Err(Hindrance::Unreadable(key));
    }
    let mut bytes = Vec::new();
    resync.encode(&mut bytes);
    Ok(bytes)
}

/// Tells the slot's other copies of a change of its ledger alone.
fn publish(engine: &Engine, regions: &Regions, slot: Slot, own: &mut SlotLedger) {
    let (mut unit, mut piece) = (Unit::default(), Vec::new());
    conclude(
        regions,
        &regions.members(),
        slot,
        own,
        &mut unit,
        engine.feed.is_attached().then_some(&mut piece),
    );
    if !unit.is_empty() {
        propagate(engine, Some(slot), &unit, Cause::Expiry);
    }
}

/// Before a new region is filled: see [`regions::RegionLedger::settle_older_keys`]. False: the slot may not change now.
pub fn settle_older_keys(engine: &Engine, regions: &Regions, guard: &SlotGuard<'_>) -> bool {
    if guard.state().ownership != Ownership::Serving {
        return false;
    }
    let mut cell = regions.cell_to_use(guard.slot());
    if cell.has_writer && !guard.db(DB).is_empty() {
        let own = cell.open().0;
        own.ledger.settle_older_keys(&regions.members(), || all_keys(guard));
        publish(engine, regions, guard.slot(), own);
    }
    true
}

/// Writes the commands of a link.
pub struct Encoder {
    pub receiver_id: [u8; 8],
    pub sender: Region,
    pub scale: Scale,
}

impl Encoder {
    /// Appends the commands that bring a resync. Returns their number.
    pub fn resync(&self, slot: Slot, resync: &[u8], out: &mut Vec<u8>) -> usize {
        let (part_bytes, length) = (self.scale.of(PART_BYTES).max(256), resync.len().to_string());
        for (number, part) in resync.chunks(part_bytes).enumerate() {
            self.command(slot, &[(number * part_bytes).to_string().as_bytes(), length.as_bytes(), part], out);
        }
        resync.len().div_ceil(part_bytes)
    }
    /// Appends the command for [`Next::Stop`].
    pub fn stop(&self, slot: Slot, out: &mut Vec<u8>) {
        self.command(slot, &[], out);
    }

    fn command(&self, slot: Slot, rest: &[&[u8]], out: &mut Vec<u8>) {
        let (tag, sender) = (slot.tag(), self.sender.number().to_string());
        let head = [b"REGION", &b"LOAD"[..], &tag, &self.receiver_id, sender.as_bytes(), b"RESYNC"];
        encode_command(&[&head, rest].concat(), out);
    }
}

/// Runs a command that [`Encoder`] has written.
pub(super) fn receive(cx: &mut Cx, regions: &Regions, slot: Slot) -> Result<(), Error> {
    let sender = u8::try_from(cx.int(4)?).ok().and_then(Region::new).ok_or(Error::Syntax)?;
    if !regions.members().others.contains(sender) || !regions.takes_batches() {
        return Err(refused(Refusal::Unknown));
    }
    let outcome = match cx.args[6..] {
        [] => Some(Outcome::Undecided),
        [_, _, part] => take_part(cx, regions, (slot, sender), part)?,
        _ => return Err(Error::Syntax),
    };
    if outcome == Some(Outcome::Undecided) {
        regions.writers.set_stopped(slot, sender, true);
    }
    cx.replay_nothing();
    match outcome {
        Some(outcome) => cx.out.int(outcome as i64),
        None => cx.out.ok(),
    }
    Ok(())
}

/// `None`: more parts follow.
fn take_part(
    cx: &mut Cx,
    regions: &Regions,
    (slot, sender): (Slot, Region),
    part: &[u8],
) -> Result<Option<Outcome>, Error> {
    let number = |index| usize::try_from(cx.int(index)?).map_err(|_| Error::NotInteger);
    let (offset, length) = (number(6)?, number(7)?);
    let mut bytes = regions.writers.take_parts(slot, sender);
    if bytes.len() < offset {
        return Err(refused(Refusal::Gap));
    }
    bytes.truncate(offset);
    bytes.extend_from_slice(part);
    let outcome = (bytes.len() >= length).then(|| take(cx, regions, (slot, sender), &bytes)).transpose();
    match &outcome {
        Ok(Some(_)) => {
            _ = regions.received_bytes[usize::from(sender.number())].fetch_add(length as u64, Relaxed)
        }
        // The command may run again, on another thread or when its values have come from flash.
        Ok(None) | Err(_) => regions.writers.keep_parts(slot, sender, bytes),
    }
    outcome
}

fn take(
    cx: &mut Cx,
    regions: &Regions,
    (slot, sender): (Slot, Region),
    bytes: &[u8],
) -> Result<Outcome, Error> {
    let records = regions.cell(slot).ledger.as_ref().map_or(0, |own| own.ledger.len());
    cx.keys.size_limit.check(bytes.len() / BYTES_PER_ELEMENT + records)?;
    let resync = Resync::decode(bytes).map_err(|_| DAMAGED)?;
    if resync.sender() != sender
        || !resync.sent().into_iter().all(|records| is_valid(records, slot, cx))
        || resync.lacked_keys().any(|key| Slot::of_key(key) != slot)
    {
        return Err(DAMAGED);
    }
    check_clock(regions, slot, (sender, resync.newest()), cx)?;
    for records in resync.sent() {
        admit_series(cx.keys, records)?;
        graph::admit_resync(cx.keys, records)?;
    }
    as_replayed(cx.keys, |keys| {
        let own = if resync.is_full() { own_keys(keys, slot)? } else { Vec::new() };
        let [records, _] = resync.sent();
        bring_values(keys, || own.iter().map(Vec::as_slice).chain(keys_of(records)))?;
        let limit = std::mem::replace(&mut keys.size_limit, SizeLimit::NONE);
        let of_command = keys.lend_places();
        keys.set_places(Places::default());
        let outcome = merge(keys, regions, slot, &resync, &own);
        keys.set_places(of_command);
        keys.size_limit = limit;
        Ok(outcome)
    })
}

/// All keys of the slot. `Err`: they are too much for a worker.
fn own_keys(keys: &mut Keys<'_>, slot: Slot) -> Result<Vec<Vec<u8>>, Error> {
    let limit = keys.size_limit;
    limit.check(keys.locks.guard(slot).db(DB).len() as usize)?;
    let (all, mut elements) = (all_keys(keys.locks.guard(slot)), 0);
    for key in &all {
        elements += keys.stored(key).map_or(0, |entry| entry.value().elements() as usize);
    }
    limit.check(elements).map(|()| all)
}

fn merge(
    keys: &mut Keys<'_>,
    regions: &Regions,
    slot: Slot,
    resync: &Resync,
    own_keys: &[Vec<u8>],
) -> Outcome {
    let (members, now, is_attached) =
        (regions.members(), WallMs(keys.now_ms), keys.engine.feed.is_attached());
    let mut cell = regions.cell_to_use(slot);
    let own = cell.open().0;
    let mut target = Target(RefCell::new(Change::new(keys, &mut own.extras)));
    let change = target.0.get_mut();
    change.is_resync = true;
    for key in own_keys.iter().map(Vec::as_slice).chain(keys_of(resync.sent()[0])) {
        change.open_list(key);
    }
    let taken = own.ledger.take_resync((&mut target, own_keys), &members, resync, now);
    target.0.get_mut().end_run();
    drop(target);
    let is_replaced = taken.is_ok() && resync.is_full();
    if own.ledger.has_put_off(resync.sender()) {
        regions.writers.note_mending(resync.sender());
    }
    conclude(
        regions,
        &members,
        slot,
        own,
        &mut keys.unit,
        (is_attached && !is_replaced).then_some(&mut Vec::new()),
    );
    if is_attached && is_replaced {
        piece::push_all(&mut keys.unit, slot, own);
    }
    // Also after a refusal, since keys may have expired before it.
    regions.mark_written(slot, members.others);
    let received = match taken {
        Ok(received) => received,
        Err(ResyncRefusal::Outdated) => return Outcome::Outdated,
        Err(ResyncRefusal::Undecided(_)) => return Outcome::Undecided,
    };
    if is_replaced {
        cell.generation += 1;
        regions.recalls.note_lacking();
    }
    let mut items = resync.sent().into_iter().flat_map(|records| records.items());
    cell.has_streams |= items.any(|item| item.kind == kind_of(storage::Kind::Stream));
    regions.writers.note_resync(slot, resync.sender(), is_replaced);
    regions.count(received, now);
    regions.note_memory(slot, &cell);
    Outcome::Merged
}
