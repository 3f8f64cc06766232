//! REGION APPLY: a batch from another region. It is a write like any other, so it is routed, waits, and is made durable like one.

use super::losses::Offer;
use super::record::conclude;
use super::types::{Change, graph, kind_of, rule_of_kind};
use super::values::Target;
use super::{DB, NO_REGION, Regions};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::execute::locks::Places;
use crate::keys::Keys;
use crate::keys::size_limit::SizeLimit;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use proto::{Slot, WallMs};
use regions::{Batch, Refusal, Region, RegionSet, SentRecords, SlotLedger, Stamp};
use std::cell::RefCell;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

/// How the refusal of a batch from the future begins.
pub const CLOCK_ERROR: &str = "TRYAGAIN The clock";

pub(super) const DAMAGED: Error = Error::text("ERR The batch is damaged, or is of a later release");
/// The default of `proto-max-bulk-len`. A lower one is for this region's clients alone.
const USUAL_BULK_BYTES: usize = 512 << 20;
/// Of a batch: a choice, for small records, which take longest.
pub(super) const BYTES_PER_ELEMENT: usize = 32;

/// What REGION APPLY and REGION LOAD share. Their key stands for its slot, all of which they may change.
pub(super) const BASE: Command = Command {
    group: Group::Server,
    since: "7.0.0",
    complexity: "O(N) where N is the number of items.",
    flags: flag::WRITE
        | flag::DENYOOM
        | flag::ADMIN
        | flag::NOSCRIPT
        | flag::NO_MULTI
        | flag::ANY_KEY
        | flag::IN_SEQUENCE,
    keys: &[KeySpec::one(2, key::RW | key::ACCESS | key::UPDATE | key::DELETE)],
    is_secret: Some(proto::secrets::region_batch),
    ..Command::BASE
};

pub const APPLY: Command = Command {
    name: "apply",
    summary: "An internal command: changes of one slot from another region.",
    arity: 5,
    args: &[Arg::key("slot-tag", 0), Arg::string("region-id"), Arg::string("batch")],
    run: Handler::Keys(apply),
    ..BASE
};

/// Writes REGION APPLY commands for one region. All that they have in common is encoded once.
pub struct ApplyEncoder([u8; 53]);

impl ApplyEncoder {
    const TAG: Range<usize> = 31..37;
    const REGION_ID: Range<usize> = 43..51;

    pub fn new(region_id: [u8; 8]) -> ApplyEncoder {
        let mut head = *b"*5\r\n$6\r\nREGION\r\n$5\r\nAPPLY\r\n$6\r\n......\r\n$8\r\n........\r\n";
        head[ApplyEncoder::REGION_ID].copy_from_slice(&region_id);
        ApplyEncoder(head)
    }

    /// `tag`: see [`Slot::tag`].
    pub fn encode(&self, tag: [u8; 6], batch: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.0);
        out[start..][ApplyEncoder::TAG].copy_from_slice(&tag);
        proto::resp::push_bulk(out, batch);
    }
}

/// Of a command that may be REGION APPLY: its slot, and the key that it changes first. For who asks the CPU for their memory.
pub fn apply_ahead(args: [&[u8]; 5]) -> Option<(Slot, Option<&[u8]>)> {
    let [b"REGION", b"APPLY", tag, _, batch] = args else { return None };
    Some((Slot::of_key(tag), Batch::first_key(batch)))
}

/// The regions of a node that a link's command is meant for, and the slot of that command.
pub(super) fn addressed<'g>(cx: &Cx<'_, 'g>) -> Result<(&'g Regions, Slot), Error> {
    let regions = cx.keys.regions.ok_or(NO_REGION)?;
    if cx.args[3] != regions.id().to_be_bytes() || cx.keys.db != DB {
        return Err(Error::text("ERR This node belongs to another region"));
    }
    if !cx.keys.may_read_any {
        return Err(Error::text("NOPERM The user of a region's links must have all keys"));
    }
    Ok((regions, Slot::of_key(cx.args[2])))
}

/// Runs `change` as a replica would: nothing expires, and nothing is noted for other regions.
pub(super) fn as_replayed<'g, T>(keys: &mut Keys<'g>, change: impl FnOnce(&mut Keys<'g>) -> T) -> T {
    let before = (keys.regions.take(), keys.is_replayed, keys.sees_expired, keys.may_expire);
    (keys.is_replayed, keys.sees_expired, keys.may_expire) = (true, true, false);
    let result = change(keys);
    (keys.regions, keys.is_replayed, keys.sees_expired, keys.may_expire) = before;
    result
}

fn apply(cx: &mut Cx) -> Result<(), Error> {
    let (regions, slot) = addressed(cx)?;
    if regions.is_unfilled(slot) {
        return Err(Error::text("TRYAGAIN This slot is still being filled"));
    }
    take_batch(cx, (regions, slot), cx.args[4], Way::Received)
}

/// How a batch has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Received,
    /// From a slot that has lost data (R28).
    HandedIn,
}

/// Merges a batch, and answers OK.
pub(super) fn take_batch(
    cx: &mut Cx,
    (regions, slot): (&Regions, Slot),
    bytes: &[u8],
    way: Way,
) -> Result<(), Error> {
    cx.keys.size_limit.check(bytes.len() / BYTES_PER_ELEMENT)?;
    let batch = Batch::decode(bytes).ok().filter(|batch| is_valid(batch.sent(), slot, cx)).ok_or(DAMAGED)?;
    check_clock(regions, slot, (batch.sender(), batch.newest()), cx)?;
    admit_series(cx.keys, batch.sent())?;
    let graphs = graph::arrivals(cx.keys, regions, slot, &batch)?;
    as_replayed(cx.keys, |keys| {
        check_ranges(keys, &batch)?;
        bring_values(keys, || batch.keys())?;
        let limit = std::mem::replace(&mut keys.size_limit, SizeLimit::NONE);
        let of_command = keys.lend_places();
        keys.take_places(Places::in_one_slot(&keys.engine.keyspace, slot, keys_of(batch.sent())));
        let merged = merge(keys, regions, slot, (&batch, way), graphs);
        // A place knows its key by its address, so none may outlive the batch.
        keys.set_places(of_command);
        keys.size_limit = limit;
        merged
    })?;
    regions.received_bytes[usize::from(batch.sender().number())].fetch_add(bytes.len() as u64, Relaxed);
    regions.received_records.fetch_add(batch.records() as u64, Relaxed);
    cx.replay_nothing();
    cx.out.ok();
    Ok(())
}

pub(super) fn admit_series(keys: &Keys<'_>, records: SentRecords<'_>) -> Result<(), Error> {
    let has_series = records.items().any(|item| item.kind == kind_of(storage::Kind::Series));
    if has_series { crate::commands::series::admit(keys) } else { Ok(()) }
}

/// The records of a key mostly follow each other. Then it comes once.
pub(super) fn keys_of(records: SentRecords<'_>) -> impl Iterator<Item = &[u8]> {
    let mut last = None;
    records.keys().filter(move |key| last.replace(*key) != Some(*key))
}

pub(super) fn is_valid(records: SentRecords<'_>, slot: Slot, cx: &Cx) -> bool {
    let is_string = |kind| kind == kind_of(storage::Kind::Str);
    keys_of(records).all(|key| Slot::of_key(key) == slot)
        && records.ranges().all(|(kind, bits)| {
            is_string(kind) && bits.bytes().end <= cx.settings.proto_max_bulk_len.max(USUAL_BULK_BYTES)
        })
        && records
            .items()
            .all(|item| rule_of_kind(item.kind).is_some_and(|rule| rule.is_valid(&item, cx.settings)))
}

/// Writes from the future would win against all that is written here until then, so they wait. A slot whose own stamps are there already
/// takes them.
pub(super) fn check_clock(
    regions: &Regions,
    slot: Slot,
    (sender, newest): (Region, Stamp),
    cx: &Cx,
) -> Result<(), Error> {
    let newest_ms = newest.time().0;
    let ahead_ms = (newest_ms - cx.keys.now_ms).max(0);
    regions.ahead_ms[usize::from(sender.number())].store(ahead_ms, Relaxed);
    let is_far = |of_ms: i64| (newest_ms - of_ms).max(0) as u64 > cx.settings.region_clock_max_ms;
    let slot_ms = || regions.cell(slot).ledger.as_ref().map_or(0, |own| own.ledger.clock_time().0);
    match is_far(cx.keys.now_ms) && is_far(slot_ms()) {
        true => Err(Error::Text(
            format!("{CLOCK_ERROR} of the sender is {} s ahead, more than region-clock-max", ahead_ms / 1000)
                .into(),
        )),
        false => Ok(()),
    }
}

/// A string that others still read is copied before a range of it changes. That may be too long for a worker.
fn check_ranges(keys: &mut Keys<'_>, batch: &Batch) -> Result<(), Error> {
    let limit = keys.size_limit;
    let mut keys_to_check = batch.ranges().next().into_iter().flat_map(|_| batch.keys());
    keys_to_check
        .try_for_each(|key| limit.check_bytes(keys.stored(key).map_or(0, |entry| entry.bytes_shared())))
}

/// Has the values of all keys in memory, so that the merge cannot fail.
pub(super) fn bring_values<'k, Names: Iterator<Item = &'k [u8]>>(
    keys: &mut Keys<'_>,
    names: impl Fn() -> Names,
) -> Result<(), Error> {
    if keys.engine.keyspace.tier().is_none() {
        return Ok(());
    }
    // All that are on flash are asked for at once.
    names().map(|key| keys.peek_value(key).map(drop)).fold(Ok(()), Result::and)?;
    let gives_up = keys.set_gives_up(false);
    let warmed = names().try_for_each(|key| keys.write(key).map(drop));
    keys.set_gives_up(gives_up);
    warmed
}

fn merge(
    keys: &mut Keys<'_>,
    regions: &Regions,
    slot: Slot,
    (batch, way): (&Batch, Way),
    graphs: graph::Arrivals,
) -> Result<(), Error> {
    let (members, now) = (regions.members(), WallMs(keys.now_ms));
    let mut cell = regions.cell_to_use(slot);
    cell.has_streams |= batch.items().any(|item| item.kind == kind_of(storage::Kind::Stream));
    let has_streams = cell.has_streams;
    let (own, tenure) = cell.open();
    let admitted = match way {
        _ if !members.others.contains(batch.sender()) || !regions.takes_batches() => Err(Refusal::Unknown),
        Way::Received => tenure.admit_in(members.me, &own.ledger, batch),
        Way::HandedIn => Ok(()),
    };
    let received = admitted.and_then(|()| {
        let SlotLedger { ledger, extras, .. } = own;
        let mut target = Target(RefCell::new(Change::new(keys, extras)));
        target.0.get_mut().graphs = graphs;
        keys_of(batch.sent()).for_each(|key| target.0.get_mut().open_list(key));
        let received = match way {
            Way::Received => ledger.receive(&mut target, &members, batch, now),
            Way::HandedIn => Ok(ledger.adopt(&mut target, members.me, batch, tenure, now)),
        };
        target.0.get_mut().end_run();
        received
    });
    if received == Err(Refusal::Behind) {
        let (position, lapsed) = (Stamp::default(), RegionSet::default());
        regions.losses.notice(slot, Offer { source: batch.sender(), position, is_partial: true, lapsed });
    }
    let received = received.map_err(refused)?;
    if way == Way::Received {
        tenure.follow(batch);
    }
    match received.has_written || way == Way::HandedIn {
        true => _ = regions.mark_written(slot, members.others),
        false if has_streams => regions.mark_received(slot, members.others),
        false => regions.mark_reportable(slot, members.others),
    }
    regions.count(received, now);
    let mut piece = Vec::new();
    conclude(
        regions,
        &members,
        slot,
        own,
        &mut keys.unit,
        keys.engine.feed.is_attached().then_some(&mut piece),
    );
    regions.note_memory(slot, &cell);
    Ok(())
}

pub(super) fn refused(refusal: Refusal) -> Error {
    Error::text(match refusal {
        Refusal::Unknown | Refusal::Lost => "ERR This region takes nothing from the sender",
        Refusal::Gap => "TRYAGAIN A batch before this one has not arrived",
        Refusal::Behind => {
            "TRYAGAIN This slot has lost changes that it had acknowledged, and is filled again"
        }
    })
}
