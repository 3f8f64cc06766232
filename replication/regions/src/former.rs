//! Whether a region refuses the expiries of a counter (R41), and what stays expired because it belongs to a former key (R39).
//!
//! A region does not know the keys of the others. So it keeps what it shows, and the others do the same with its decision.

use crate::commanded::{Commanded, Times};
use crate::item::{Item, Version};
use crate::receive::Merge;
use crate::totals::{Total, Totals};
use crate::{Kind, Stamp};

/// What stays expired of a counter although its expiries are refused.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Former {
    /// A write below this version does.
    pub version: Version,
    pub totals: Totals,
    /// The change that has decided so. The later one counts.
    pub stamp: Stamp,
}

impl Former {
    pub fn is_empty(&self) -> bool {
        self.version == Version::default() && self.totals == Totals::default()
    }
}

impl Item {
    /// Before a new time hides that its key's expiry has removed a counter, and what it has taken.
    pub(crate) fn note_former(&mut self) {
        if !self.is_removed_by_expiry() || self.has_run_out() {
            return;
        }
        let (version, totals) = (self.version, self.taken_totals());
        if let Some(kept) = self.counter.as_mut().and_then(|counter| counter.commanded.as_mut())
            && !kept.expiries.are_refused()
        {
            kept.expiries.former = Former { version, totals, stamp: kept.expiries.last };
        }
    }

    /// The increments that writes and removals have taken.
    fn taken_totals(&self) -> Totals {
        let mut all = Totals::default();
        let Some(counter) = &self.counter else { return all };
        for (region, total) in counter.totals.iter() {
            if let Some(taken) = counter.taken(region, total) {
                all.set(region, taken);
            }
        }
        all
    }
}

impl Merge<'_> {
    /// `None`: this region does not refuse the expiries, or they take nothing from its key.
    pub(crate) fn former_if_refused(
        &self,
        (key, kind): (&[u8], Kind),
        own: &Item,
        other: &Item,
        commanded: &Commanded,
    ) -> Option<Former> {
        let (expiries, has_key) = (&commanded.expiries, self.write.values.kind(key) == Some(kind));
        let times @ Times { known, .. } = expiries.of_key?;
        let (is_back, is_back_there) = (self.is_back(kind, own), self.is_back(kind, other));
        // An expiry below a revival takes nothing from that (R40), whichever time it has known.
        let is_below = expiries.are_refused() && is_back && own.version > expiries.former.version;
        if !has_key && !other.is_live() || !is_below && !self.refuses_expiry(key, known) {
            return None;
        }
        if self.has_only_one_key((key, kind), if own.is_live() { own } else { other }, &commanded.item, times)
        {
            return Some(Former { stamp: expiries.former.stamp, ..Former::default() });
        }
        // The region that has revived it has decided already.
        if expiries.are_refused() || is_back_there && other.version > own.version && !is_back {
            return self.without_living((key, kind), own, commanded, &expiries.former);
        }
        let (mut gone, theirs) = (self.gone_in(kind, own), self.gone_in(kind, other));
        if has_key && self.unsent_of(other).is_some_and(|unsent| self.wants(key, kind, own, (other, unsent)))
        {
            return Some(gone);
        }
        gone.version = gone.version.max(theirs.version.min(Version::written(self.key_made_at(key))));
        gone.totals.join(&theirs.totals);
        self.without_living((key, kind), own, commanded, &gone).or((is_back || is_back_there).then_some(gone))
    }

    /// What a state does not show, whether commands or expiries have taken that.
    pub(crate) fn gone_in(&self, kind: Kind, state: &Item) -> Former {
        let mut gone = state.commanded().map(|kept| kept.expiries.former.clone()).unwrap_or_default();
        if state.is_removed_by_expiry() {
            gone.version = state.version;
        }
        if state.counter.is_some() && !self.is_back(kind, state) {
            gone.totals = state.taken_totals();
        }
        gone
    }

    /// Whether a state has in its value what its expiries have taken. A new time hides the version of a revival.
    fn is_back(&self, kind: Kind, state: &Item) -> bool {
        let Some((timed, kept)) =
            state.value.as_ref().zip(state.commanded()).filter(|_| state.version.is_retimed())
        else {
            return state.version.is_revived();
        };
        // Otherwise it has the written value, or none because increments have made it anew.
        let is_like = |value| self.write.values.with_time_of(kind, value, timed) == *timed;
        !is_like(None) && !is_like(kept.item.value.as_deref())
    }

    /// Whether the key here is the one of all these expiries. `shown`: the state here, or else the one that arrives.
    /// `item`: what commands have made of both.
    fn has_only_one_key(
        &self,
        (key, kind): (&[u8], Kind),
        shown: &Item,
        item: &Item,
        Times { known, due }: Times,
    ) -> bool {
        // An expiry that has kept nothing does not say when it was due, and may be a late one.
        if self.key_made_at(key) > known && self.has_cleared_by_expiry(key, kind) {
            return false;
        }
        // A write after the expiry time replaces the increments that have expired.
        let is_write = item.is_written && !item.is_sum() && !item.version.is_revived();
        if self.key_made_at(key) > due || is_write && item.version_of_value().stamp > due {
            return false;
        }
        // A cut hides when a key was made, and so may a resync. None passes a later time before the expiry has come to its region.
        let is_known = self.cut() <= due && !self.write.ledger.is_pending();
        is_known || self.is_back(kind, shown) && self.gone_in(kind, shown).is_empty()
    }

    /// `former` without what this region shows of its present key. `None`: it has nothing of that.
    fn without_living(
        &self,
        (key, kind): (&[u8], Kind),
        own: &Item,
        commanded: &Commanded,
        former: &Former,
    ) -> Option<Former> {
        let (gone, mut rest, written) =
            (self.gone_in(kind, own), former.clone(), commanded.item.version_of_value());
        let made_at = if self.is_back(kind, own) { Stamp::default() } else { self.key_made_at(key) };
        let is_shown = own.is_written && written >= gone.version;
        let since = if is_shown { made_at } else { self.key_made_at(key).max(self.write.ledger.cut()) };
        if commanded.item.is_written && written.stamp >= since {
            rest.version = rest.version.min(written);
        }
        for (region, total) in own.counter.iter().flat_map(|counter| counter.totals.iter()) {
            let floor = gone.totals.like(region, total);
            let is_above = |total: &Total| floor.is_none_or(|floor| floor.last < total.last);
            let taken = former.totals.like(region, total).filter(is_above);
            if is_above(&total) && taken.is_some_and(|taken| taken.last >= made_at) {
                rest.totals.retain(|own, other| (own, other.writer) != (region, total.writer));
                if let Some(floor) = floor {
                    rest.totals.set(region, floor);
                }
            }
        }
        (rest != *former).then_some(rest)
    }
}
