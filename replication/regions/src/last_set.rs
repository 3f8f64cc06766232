//! A copy of a slot's last change, if that was a short SET.
//!
//! With evenly spread keys most batches hold one write. To find it again in the ledger and in the keyspace takes a dozen misses of the
//! processor's cache. The copy has all that its batch needs in one place.
//!
//! Invariant: its batch is the one that [`RegionLedger::write_batch`] would write. The caller clears it before the ledger changes again.

use crate::address::Address;
use crate::entry::{Expiry, State};
use crate::lineage::WriterId;
use crate::wire::{Head, Out};
use crate::{Cursor, Kind, Members, RegionLedger, RegionSet, Stamp, WrittenBatch};

/// Of the key and the value together. Choice: with what else a node keeps for a slot they fill six cache lines.
const BYTES_MAX: usize = 200;

/// See the module's head.
#[repr(C)] // the bytes that are not in use come last
pub struct LastSet {
    written: Option<Written>,
    bytes: [u8; BYTES_MAX],
}

/// The write, and the ledger right after it.
struct Written {
    members: Members,
    writer: WriterId,
    kind: Kind,
    key_len: u8,
    len: u8,
    stamp: Stamp,
    expiry: Expiry,
    /// No other change of this region is above it.
    previous: Stamp,
    place: u64,
    cut: Stamp,
    has_all: Stamp,
}

impl Default for LastSet {
    fn default() -> LastSet {
        LastSet { written: None, bytes: [0; BYTES_MAX] }
    }
}

impl LastSet {
    #[inline]
    pub fn clear(&mut self) {
        self.written = None;
    }
    /// How many bytes at its end are not in use. `None`: it is empty.
    #[inline]
    pub fn spare_bytes(&self) -> Option<usize> {
        self.written.as_ref().map(|written| BYTES_MAX - usize::from(written.len))
    }

    /// Copies the write of a [`RegionLedger::note_replaced`] just before, unless it is long or was merged with other records.
    /// `previous`: [`RegionLedger::last_own_change`] before that call.
    pub fn keep(
        &mut self,
        ledger: &RegionLedger,
        members: &Members,
        previous: Stamp,
        kind: Kind,
        key: &[u8],
        value: &[u8],
    ) {
        self.clear();
        if let Some(entry) = ledger.records.last()
            && let State::Replaced(stamp, expiry) = entry.state
            && let len @ ..=BYTES_MAX = key.len() + value.len()
            && ledger.lapsed().is_empty()
            && !ledger.is_pending()
        {
            debug_assert_eq!(entry.address.get(), Address::item(key, kind, b""));
            self.bytes[..key.len()].copy_from_slice(key);
            self.bytes[key.len()..len].copy_from_slice(value);
            self.written = Some(Written {
                members: *members,
                writer: ledger.progress.writer(),
                kind,
                key_len: key.len() as u8,
                len: len as u8,
                stamp,
                expiry,
                previous,
                place: entry.place,
                cut: ledger.cut(),
                has_all: ledger.progress.has_all(members),
            });
        }
    }

    /// As [`RegionLedger::write_batch`], for a connection that lacks this write and no other. False: nothing has changed.
    pub fn write_batch(
        &self,
        members: &Members,
        cursor: &mut Cursor,
        detours: RegionSet,
        into: &mut WrittenBatch,
    ) -> bool {
        let Some(written) = self.written.as_ref().filter(|written| written.members == *members) else {
            return false;
        };
        let (only_me, base) = (RegionSet::default().with(members.me), cursor.positions.of(members.me));
        let sends_own_alone = cursor.origins == only_me && only_me.contains_all(detours.union(members.lost));
        let is_told = cursor.confirmed.of(members.me) == written.writer;
        if !sends_own_alone
            || !is_told
            || cursor.parts > 0
            || base < written.previous
            || base >= written.stamp
        {
            return false;
        }
        let (key, value) = self.bytes[..written.len.into()].split_at(written.key_len.into());
        let (position, mut out) = (written.stamp.closed(), Out::new(into.begin_last()));
        out.head(&Head {
            from: members.me,
            writer: written.writer,
            cut: written.cut,
            parts_before: 0,
            link: 0,
            records: 2,
        });
        out.replaced(Address::item(key, written.kind, b""), written.stamp, value, written.expiry.at_ms());
        out.own_report(members.me, base, position, written.has_all);
        out.checksum(0);
        cursor.positions.set(members.me, position);
        (cursor.place, cursor.reported) = (written.place, (written.has_all, members.lost));
        true
    }
}
