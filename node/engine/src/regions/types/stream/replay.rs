//! The commands with which a replica comes to what a batch has made of a stream. Redis 7.0 knows them, but for XNACK.
//!
//! Redis adds entries only at the end. So the entries behind a late one are deleted and added again, once for a batch. Redis makes an
//! entry pending only while it is there, so one that is not there is added for that moment. RESTORE does what would take longer, and
//! what these commands cannot do.

use super::value::{self, Counters, Delivery};
use crate::Unit;
use crate::keys::Keys;
use crate::regions::DB;
use std::collections::{BTreeMap, BTreeSet};
use storage::rdb::dump;
use storage::{Collection, Stream, StreamId};

/// The changes of one stream that are made, and not yet replayed.
#[derive(Default)]
pub(in crate::regions::types) struct Run {
    pub(super) key: Vec<u8>,
    /// The counters and the length that replicas have. `None`: the stream is new.
    before: Option<(Counters, usize)>,
    pub(super) added: BTreeSet<StreamId>,
    /// Entries that replicas have.
    removed: BTreeSet<StreamId>,
    /// Subcommands of XGROUP in their order, with what follows the key.
    pub(super) steps: Vec<(&'static [u8], Vec<Vec<u8>>)>,
    /// By group: the entries that have begun or ceased to be pending, or have another owner.
    pub(super) pending: BTreeMap<Vec<u8>, BTreeSet<StreamId>>,
    /// Groups that may have another position.
    pub(super) moved: BTreeSet<Vec<u8>>,
}

/// The lowest tombstone that XSETID sets. Redis sets no last id below the tombstone.
const LOWEST: StreamId = StreamId::new(0, 1);
/// RESTORE carries so many entries for the price of one that is deleted and added again. A choice.
const RESTORED_PER_MOVED: usize = 8;
/// Ids in one command. A choice.
const IDS_MAX: usize = 1024;

impl Run {
    pub(super) fn new(key: &[u8], stream: Option<&Stream>) -> Run {
        let before = stream.map(|stream| (Counters::of(&stream.log), stream.log.len()));
        Run { key: key.to_vec(), before, ..Run::default() }
    }

    pub(super) fn note_removed(&mut self, id: StreamId) {
        if !self.added.remove(&id) {
            self.removed.insert(id);
        }
    }

    pub(super) fn replay(&self, keys: &mut Keys<'_>) {
        let (mut unit, format) = (keys.unit.lend(), keys.engine.payload_format());
        let entry = keys.stored(&self.key).expect("a run has its stream");
        let stream = Stream::of(entry.value()).expect("a run has its stream");
        match Plan::new(self, stream) {
            Some(plan) => plan.replay(&mut unit),
            None => {
                let (at, payload) =
                    (entry.expire_ms().unwrap_or(0).to_string(), dump(entry.value(), &format));
                unit.push(DB, &[b"RESTORE", &self.key[..], at.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
            }
        }
        keys.unit = unit;
    }

    /// The entries that are pending anew, with their groups.
    fn deliveries<'a>(
        &'a self,
        stream: &'a Stream,
    ) -> impl Iterator<Item = (&'a [u8], StreamId, Delivery<'a>)> {
        self.pending.iter().flat_map(move |(name, ids)| {
            ids.iter().filter_map(move |id| Some((&name[..], *id, Delivery::of(stream.group(name)?, *id)?)))
        })
    }
}

/// How a run is replayed without RESTORE.
struct Plan<'a> {
    run: &'a Run,
    stream: &'a Stream,
    before: Counters,
    /// The length to which the stream is trimmed.
    trimmed_to: Option<usize>,
    deleted: Vec<StreamId>,
    /// Pending entries that neither the stream nor its replicas have.
    absent: BTreeSet<StreamId>,
    /// The entries from this id on are added.
    from: Option<StreamId>,
}

impl<'a> Plan<'a> {
    /// `None`: it takes RESTORE.
    fn new(run: &'a Run, stream: &'a Stream) -> Option<Plan<'a>> {
        let ((before, len), log) = (run.before?, &stream.log);
        let is_absent = |id: &StreamId| !log.contains(*id) && !run.removed.contains(id);
        let absent: BTreeSet<_> = run.deliveries(stream).map(|(_, id, _)| id).filter(is_absent).collect();
        let from = run.added.first().into_iter().chain(absent.first()).min().copied();
        let tail = from.into_iter().flat_map(|from| log.range(from, StreamId::MAX)).map(|entry| entry.id);
        let moved_max = log.len() / RESTORED_PER_MOVED;
        let moved: Vec<_> = tail.filter(|id| !run.added.contains(id)).take(moved_max + 1).collect();
        let is_trimmed = |id: &StreamId| log.is_empty() || *id < log.first_id();
        let (trimmed, mut deleted): (Vec<_>, Vec<_>) = run.removed.iter().copied().partition(is_trimmed);
        deleted.extend(&moved);
        let trimmed_to = (!trimmed.is_empty()).then(|| len - trimmed.len());
        let plan = Plan { run, stream, before, trimmed_to, deleted, absent, from };
        (moved.len() <= moved_max && plan.can_add() && plan.can_set_counters()).then_some(plan)
    }

    fn is_set_back(&self) -> bool {
        self.from.is_some_and(|from| from <= self.before.last_id)
    }
    /// Whether replicas get a tombstone on the way, or have one.
    fn has_tombstone(&self) -> bool {
        self.before.max_deleted_id != StreamId::MIN || !self.deleted.is_empty() || !self.absent.is_empty()
    }
    /// An entry of a payload may have no fields, and XADD makes no such one.
    fn can_add(&self) -> bool {
        let has_fields =
            |from| self.stream.log.range(from, StreamId::MAX).all(|entry| entry.fields.len() > 0);
        self.from.is_none_or(|from| from > LOWEST && has_fields(from))
    }
    /// Whether XSETID takes all that it will be given.
    fn can_set_counters(&self) -> bool {
        let after = Counters::of(&self.stream.log);
        let is_plain =
            |of: Counters| of.max_deleted_id <= of.last_id && i64::try_from(of.entries_added).is_ok();
        is_plain(self.before)
            && is_plain(after)
            && (after.max_deleted_id != StreamId::MIN || !self.has_tombstone())
    }

    fn replay(&self, unit: &mut Unit) {
        let (key, log) = (&self.run.key[..], &self.stream.log);
        for (verb, rest) in &self.run.steps {
            let head = [b"XGROUP", *verb, key].into_iter();
            unit.push(DB, &head.chain(rest.iter().map(Vec::as_slice)).collect::<Vec<_>>());
        }
        let is_going = |id| self.run.removed.contains(&id) && !log.contains(id);
        self.deliver(unit, is_going);
        if let Some(len) = self.trimmed_to {
            // Redis ends a trim by MINID at a deleted entry with a greater id, and a late entry stands behind such ones there.
            unit.push(DB, &[b"XTRIM", key, b"MAXLEN", len.to_string().as_bytes()]);
        }
        with_ids(unit, &[b"XDEL", key], self.deleted.iter().copied());
        self.from.into_iter().for_each(|from| self.add(unit, from));
        self.deliver(unit, |id| !is_going(id));
        with_ids(unit, &[b"XDEL", key], self.absent.iter().copied());
        self.set_counters(unit);
        self.end_groups(unit);
    }

    fn add(&self, unit: &mut Unit, from: StreamId) {
        let key = &self.run.key[..];
        if self.is_set_back() {
            self.lower_tombstone(unit, self.before.last_id);
            unit.push(DB, &[b"XSETID", key, &from.prev().expect("it is above the lowest id").text()]);
        }
        let stand_in = |unit: &mut Unit, id: &StreamId| unit.push(DB, &[b"XADD", key, &id.text(), b"", b""]);
        let mut absent = self.absent.iter().peekable();
        for entry in self.stream.log.range(from, StreamId::MAX) {
            std::iter::from_fn(|| absent.next_if(|id| **id < entry.id)).for_each(|id| stand_in(unit, id));
            let (id, value) = (entry.id.text(), value::of_entry(entry));
            unit.push(DB, &[&[b"XADD", key, &id][..], &value::pairs(&value).unwrap_or_default()].concat());
        }
        absent.for_each(|id| stand_in(unit, id));
    }

    /// So that a last id below `last_id` may be set.
    fn lower_tombstone(&self, unit: &mut Unit, last_id: StreamId) {
        if self.has_tombstone() {
            unit.push(DB, &[b"XSETID", &self.run.key[..], &last_id.text(), b"MAXDELETEDID", &LOWEST.text()]);
        }
    }

    fn set_counters(&self, unit: &mut Unit) {
        let (log, added) = (&self.stream.log, self.run.added.len() as u64);
        let (after, entries_added) = (Counters::of(log), self.before.entries_added + added);
        let last_id = self.run.added.last().copied().unwrap_or(self.before.last_id);
        let is_appended = self.deleted.is_empty() && self.absent.is_empty() && !self.is_set_back();
        if is_appended && after == (Counters { last_id, entries_added, ..self.before }) {
            return;
        }
        let greatest = self.absent.last().copied().unwrap_or_default().max(self.before.last_id);
        if greatest > after.last_id {
            self.lower_tombstone(unit, greatest);
        }
        let (last, added, tombstone) =
            (after.last_id.text(), after.entries_added.to_string(), after.max_deleted_id.text());
        let key = &self.run.key[..];
        unit.push(
            DB,
            &[b"XSETID", key, &last, b"ENTRIESADDED", added.as_bytes(), b"MAXDELETEDID", &tombstone],
        );
    }

    /// Makes some of the entries pending. Replicas have these at the moment.
    fn deliver(&self, unit: &mut Unit, is_due: impl Fn(StreamId) -> bool) {
        let key = &self.run.key[..];
        for (group, id, delivery) in self.run.deliveries(self.stream).filter(|(_, id, _)| is_due(*id)) {
            let (id, time, count) =
                (id.text(), delivery.delivered_ms.to_string(), delivery.deliveries.to_string());
            let head: &[&[u8]] = match delivery.owner {
                Some(owner) => {
                    &[b"XCLAIM", key, group, owner, b"0", &id, b"TIME", time.as_bytes(), b"JUSTID"]
                }
                None => &[b"XNACK", key, group, b"FAIL", b"IDS", b"1", &id],
            };
            unit.push(DB, &[head, &[b"RETRYCOUNT", count.as_bytes(), b"FORCE"]].concat());
        }
    }

    /// Acknowledgements and positions.
    fn end_groups(&self, unit: &mut Unit) {
        let key = &self.run.key[..];
        for (name, ids) in &self.run.pending {
            let Some(group) = self.stream.group(name) else { continue };
            with_ids(
                unit,
                &[b"XACK", key, name],
                ids.iter().copied().filter(|id| group.pending(*id).is_none()),
            );
        }
        for name in &self.run.moved {
            let Some(group) = self.stream.group(name) else { continue };
            let (last, read) = (group.last_id.text(), group.entries_read.unwrap_or(-1).max(-1).to_string());
            unit.push(DB, &[&b"XGROUP"[..], b"SETID", key, name, &last, b"ENTRIESREAD", read.as_bytes()]);
        }
    }
}

/// Commands that end in ids; none without any.
fn with_ids(unit: &mut Unit, head: &[&[u8]], ids: impl Iterator<Item = StreamId>) {
    for part in ids.map(StreamId::text).collect::<Vec<_>>().chunks(IDS_MAX) {
        unit.push(DB, &head.iter().copied().chain(part.iter().map(|id| &**id)).collect::<Vec<_>>());
    }
}
