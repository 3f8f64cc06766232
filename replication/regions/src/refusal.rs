//! Which regions refuse the expiry of a key, because it has a later time (R14, R26).
//!
//! The region that has set that time does. It may be restored or lost before it hears of the expiry, so others that have the key and the
//! time stand in for it.

use crate::address::Address;
use crate::evicted::{RECALL, removal_of};
use crate::expired::Unsent;
use crate::item::{Item, Version};
use crate::receive::{EARLY_MS, Merge};
use crate::{Kind, Stamp, Write};
use std::borrow::Cow;

impl Merge<'_> {
    pub(crate) fn has_prolonged(&self, key: &[u8], removal: &Item) -> bool {
        let Some(known) = removal.expired.filter(|_| removal.version.is_removed()) else { return false };
        known == RECALL || self.refuses_expiry(key, known)
    }

    /// Whether a key outlives its expiry in another region. `known`: the stamp of the time that it had there.
    pub(crate) fn refuses_expiry(&self, key: &[u8], known: Stamp) -> bool {
        let Write { ledger, me, now, .. } = &self.write;
        let expiry = ledger.record(Address::expiry(key)).unwrap_or_default();
        let (written, has_changed) = (expiry.version.stamp, expiry.changes.of(*me) > known);
        // A key that was made anew here has no time. A third region may have passed its items on before that news.
        let has_replaced_it = written >= known || known == known.closed();
        if expiry.version.is_removed() && has_changed && has_replaced_it && expiry.key_made_at() > known {
            return true;
        }
        if written > known {
            // The region of the later time may have lost it, or have made the key anew since.
            return written.region() == *me && self.is_time_ahead(key)
                || self.has_later_time(key, known) && self.has_kept(key);
        }
        // R26: both regions have the same time for the key, and it is far from due here.
        let is_same_time = written == known || known <= self.cut();
        is_same_time && self.expiry_ms.is_some_and(|at_ms| at_ms > now.0 + EARLY_MS)
    }

    /// Whether any region has replaced the time `known` of this very key by one that has not come.
    fn has_later_time(&self, key: &[u8], known: Stamp) -> bool {
        let Some(time) = self.write.ledger.record(Address::expiry(key)) else { return false };
        time.version.stamp > known
            && time.key_made_at() <= known
            && self.is_time_ahead(key)
            && self.write.ledger.has_writers()
    }

    /// The same for an item of a key that has come back here since its expiry. A counter must have come back itself, or it lacks its base.
    pub(crate) fn stands_in(&self, key: &[u8], (own, other): (&Item, &Item), known: Stamp) -> bool {
        // A resync brings a key back together with its removals.
        let is_here = self.write.values.kind(key).is_some() || self.write.ledger.is_pending();
        let is_plain = own.counter.is_none() && other.counter.is_none() && is_here;
        (is_plain || own.version.is_revived() || own.is_lifted()) && self.has_later_time(key, known)
    }

    /// Whether a key is here, and has lost nothing to an expiry.
    fn has_kept(&self, key: &[u8]) -> bool {
        let Write { ledger, values, me, .. } = &self.write;
        let Some(kind) = values.kind(key) else { return false };
        let removal = ledger.record(removal_of(key, kind)).filter(|removal| removal.is_removed_by_expiry());
        // The record of a clear stays when it is refused.
        removal
            .is_none_or(|removal| matches!(kind, Kind::Collection(_)) && removal.changes.get(*me).is_none())
    }

    fn is_time_ahead(&self, key: &[u8]) -> bool {
        self.write.ledger.recorded_expiry(key).flatten().is_none_or(|at_ms| at_ms > self.write.now.0)
    }

    /// Whether another region has made an item anew because its key had expired there, while this region has prolonged the key (R14).
    pub(crate) fn is_made_after_refused_expiry(&self, key: &[u8], kind: Kind, item: &Item) -> bool {
        // A key that was made anew has nothing more than this item.
        let time = self.write.ledger.record(Address::expiry(key)).unwrap_or_default().version;
        if time.is_removed() || self.has_had_former_key(key, item) {
            return false;
        }
        if let Kind::Collection(_) = kind {
            let clear = self.write.ledger.record(Address::clear(key, kind));
            // Behind an earlier clear only the item tells of the expiry.
            let is_refused =
                |unsent: &Unsent| unsent.key_time.is_some_and(|known| self.refuses_expiry(key, known));
            return clear
                .is_some_and(|clear| clear.is_removed_by_expiry() && self.has_prolonged(key, &clear))
                || item.unsent.as_deref().is_some_and(is_refused);
        }
        item.version.is_after_expiry() && self.has_set_time(key)
    }

    /// Whether the region of a key's later time has written an item afterwards. It has had all that has expired elsewhere.
    pub(crate) fn has_had_former_key(&self, key: &[u8], item: &Item) -> bool {
        let (time, written) =
            (self.write.ledger.record(Address::expiry(key)).unwrap_or_default().version, item.version.stamp);
        time.stamp.region() == written.region() && time.stamp < written && time != Version::default()
    }

    /// Whether an item here was made anew after an expiry that the region of `other` has refused.
    pub(crate) fn is_made_before_revival(&self, key: &[u8], kind: Kind, own: &Item, other: &Item) -> bool {
        let has_expired = || {
            let clear = self.write.ledger.record(Address::clear(key, kind));
            // Its region may have replaced that time, and have deleted the key.
            let time = self.write.ledger.record(Address::expiry(key)).unwrap_or_default().version;
            let is_deleted =
                |known| time.is_removed() && Some(time.stamp) > known && self.has_had_former_key(key, own);
            own.version.is_after_expiry()
                || clear.is_some_and(|clear| clear.is_removed_by_expiry() && !is_deleted(clear.expired))
        };
        other.version.is_revived() && self.has_missed(own, other) && has_expired()
    }

    /// Whether this region has given a key a time that has not come, or none.
    pub(crate) fn has_set_time(&self, key: &[u8]) -> bool {
        let is_own =
            |expiry: Cow<'_, Item>| expiry.is_written && expiry.version.stamp.region() == self.write.me;
        self.write.ledger.record(Address::expiry(key)).is_some_and(is_own) && self.is_time_ahead(key)
    }
}
