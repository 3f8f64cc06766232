//! Removals of collections that a lost region has sent only in part (R24).
//!
//! A clear removes the items without a record, and the other items follow one by one. Regions forget records at different times. So a
//! clear whose items never follow removes more in one region than in another.

use crate::address::{Address, OwnedAddress, Part};
use crate::item::Version;
use crate::{Kind, Members, Region, RegionLedger, Stamp};
use proto::WallMs;

impl RegionLedger {
    /// Acts when the cut passes the position of a lost region. By then the slot has all that any region has of it, and forgets that next.
    #[inline(never)]
    pub(crate) fn repeat_what_lost_clears_spared(&mut self, members: &Members, cut_before: Stamp) {
        for lost in members.lost.iter() {
            let position = self.progress.positions().of(lost);
            if (cut_before..self.cut()).contains(&position) {
                for (key, kind) in self.clears_behind(lost, position) {
                    self.repeat_items(&key, kind, members.me);
                }
            }
        }
    }

    /// The collections that a region has cleared after this stamp.
    fn clears_behind(&self, region: Region, position: Stamp) -> Vec<(Vec<u8>, Kind)> {
        let mut clears = Vec::new();
        for entry in self.records.after(0) {
            if let Address { key, part: Part::Clear(kind), .. } = entry.address.get()
                && entry.state.item().changes.of(region) > position
            {
                clears.push((key.to_vec(), kind));
            }
        }
        clears
    }

    /// Sends the live items and the expiry time of a collection to all regions again. The items keep their versions.
    fn repeat_items(&mut self, key: &[u8], kind: Kind, me: Region) {
        let live = self.live_items(key, kind);
        let live = Vec::from_iter(live.map(|(address, _)| OwnedAddress::new(address)));
        if live.is_empty() {
            return;
        }
        let (stamp, cut) = (self.progress.next_stamp(me, WallMs(0)), self.cut());
        for address in &live {
            self.change(address.get(), |item| item.changes.set(me, stamp));
        }
        if self.record(Address::expiry(key)).is_some() {
            self.change(Address::expiry(key), |expiry| {
                if expiry.version.is_removed() {
                    return expiry.changes.set(me, stamp);
                }
                let is_only_kept = expiry.version == Version::default();
                let version = if is_only_kept { Version::written(cut) } else { expiry.version };
                let at_ms = expiry.value.take();
                expiry.write(version, at_ms, stamp);
            });
        }
    }
}
