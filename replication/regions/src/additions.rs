//! What a region has added to a value that is sent whole, such as a HyperLogLog or a piece of a Bloom filter (R32).
//!
//! The write of such a value wins against a removal that has not seen it, and would bring back all that was removed. So the region that
//! has added to it keeps what it has added. When such a removal comes, it writes a value that has nothing else.
//!
//! The write may reach the removing region first, and take the removal's place in its record. [`Item::expired`] of that record then tells of
//! the removal: it is the stamp up to which that has seen the writer's changes.
//!
//! Additions are records without a change, which no batch holds. The cut forgets them with their write.

use crate::address::Address;
use crate::item::{Item, Version};
use crate::receive::Merge;
use crate::{Kind, Region, RegionLedger, Stamp, Write};

/// No type has this number. The name of such an item is what was added.
pub(crate) const ADDITIONS: Kind = Kind::Collection(127);

impl Write<'_> {
    /// The last write of a whole value has only added this to it. [`crate::Values::with_only`] knows the form.
    #[doc(hidden)]
    pub fn note_addition(&mut self, key: &[u8], addition: &[u8]) {
        let version = Version::written(self.ledger.last_own_change()).removed(self.ledger.cut());
        self.ledger.change(Address::item(key, ADDITIONS, addition), |item| item.version = version);
    }

    /// Writes an item of a collection by setting some bits, as BF.ADD does. They are kept for as long as its other bits are settled.
    #[doc(hidden)]
    pub fn mark(&mut self, key: &[u8], kind: Kind, name: &[u8], bits: &[u8]) {
        let marks = match self.ledger.record(Address::item(key, kind, name)) {
            Some(own) => self.ledger.marks_of(key, name, &own),
            None => Some(vec![0; bits.len()]),
        };
        self.put(key, kind, name, b"");
        if let Some(marks) = marks {
            self.note_addition(key, name);
            let all = marks.iter().zip(bits).map(|(old, new)| old | new).collect();
            self.ledger.change(Address::item(key, ADDITIONS, name), |item| item.value = Some(all));
        }
    }
}

impl RegionLedger {
    /// `None`: the item's last write is not by [`Write::mark`].
    fn marks_of(&self, key: &[u8], name: &[u8], item: &Item) -> Option<Vec<u8>> {
        let marks = self.record(Address::item(key, ADDITIONS, name))?;
        marks.value.clone().filter(|_| Version::written(marks.version.stamp) == item.version)
    }
}

impl Item {
    /// How far a removal by a command has seen the changes of a region. `None`: it tells of no such removal.
    fn seen_by_removal(&self, of: Region, cut: Stamp) -> Option<Stamp> {
        match self.version.is_removed() {
            true => self.expired.is_none().then(|| self.changes.of(of).max(cut)),
            false => self.expired,
        }
    }
}

impl Merge<'_> {
    /// An item has outlasted a clear by a command. If this region has only marked it, it keeps nothing but these bits.
    pub(crate) fn keep_marks_alone(&mut self, address: Address<'_>, kind: Kind, item: &mut Item) {
        let Some((marks, value)) =
            self.write.ledger.marks_of(address.key, address.name, item).zip(item.value.as_ref())
        else {
            return;
        };
        if let Some(rest) = self.write.values.with_marks(kind, value, &marks).filter(|rest| rest != value) {
            // A removal that has seen the item may follow the clear, and is to win.
            item.write(
                Version { reviver: Some(self.write.me), ..item.version },
                Some(rest),
                self.write.stamp(),
            );
        }
    }

    /// If `other` is a write of a sketch that wins against this region's removal without having seen it: what that removal has seen.
    pub(crate) fn overtaken_removal(&self, kind: Kind, own: &Item, other: &Item) -> Option<Stamp> {
        let Write { ledger, values, me, .. } = &self.write;
        let seen = own.seen_by_removal(other.version.stamp.region(), ledger.cut())?;
        let is_unseen = own.changes.of(*me) > other.changes.of(*me).max(self.senders_cut);
        let value = other.value.as_deref().filter(|_| is_unseen && other.version > own.version)?;
        values.with_only(kind, value, &[]).map(|_| seen)
    }

    /// What is left of `own` if `removal` has not seen its last write, and that was an addition. `None`: that is not the case.
    pub(crate) fn unseen_additions(
        &self,
        key: &[u8],
        kind: Kind,
        own: &Item,
        removal: &Item,
    ) -> Option<Vec<u8>> {
        if !matches!(kind, Kind::Whole(_)) || removal.version > own.version {
            return None;
        }
        let seen = removal.seen_by_removal(self.write.me, self.senders_cut)?;
        let mut unseen = Vec::from_iter(self.write.ledger.items(key, ADDITIONS));
        unseen.retain(|(_, addition)| addition.version.stamp > seen);
        let is_addition = unseen.iter().any(|(_, addition)| addition.version.stamp == own.version.stamp);
        let value = own.value.as_deref().filter(|_| is_addition && self.has_missed(own, removal))?;
        self.write.values.with_only(
            kind,
            value,
            &Vec::from_iter(unseen.iter().map(|(address, _)| address.name)),
        )
    }
}
