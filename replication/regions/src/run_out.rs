//! R41 for the expiry of a counter by its own time, as of a hash field.
//!
//! The time is in the record. So any region refuses such an expiry that has a state in which a command has replaced the time.
//! A write after the expiry time replaces the increments that have expired before it, unless a region has shown them on top of it.

use crate::commanded::{Commanded, Expiries, Times};
use crate::former::Former;
use crate::item::Item;
use crate::receive::Merge;
use crate::totals::Totals;
use crate::{Kind, Stamp};
use proto::WallMs;

impl Merge<'_> {
    /// Gives `merged` what commands have made of two `states`, if their expiries are refused.
    #[cold]
    pub(crate) fn undo_run_outs(
        &mut self,
        kind: Kind,
        states: [&Item; 2],
        mut merged: Item,
        mut commanded: Commanded,
    ) -> Item {
        if let Some(totals) = self.expired_if_refused(kind, states, &merged, &commanded) {
            let expiries = &mut commanded.expiries;
            expiries.refused.join(&expiries.made);
            if totals != expiries.former.totals {
                let stamp = self.write.stamp();
                (expiries.former, expiries.last) = (Former { totals, stamp, ..Former::default() }, stamp);
                merged.changes.set(self.write.me, stamp);
            }
        }
        if !commanded.expiries.are_refused() {
            merged.set_commanded(Some(commanded));
            return merged;
        }
        let (before, born) = (merged.clone(), commanded.item.born);
        self.show_commanded(kind, &mut merged, &before, commanded);
        if merged.version != before.version {
            merged.born = born;
        }
        merged
    }

    /// Whether one of these states was there before a counter has first run out, and lives on. Also true if it has not run out.
    pub(crate) fn outlives_run_outs(&self, kind: Kind, states: &[&Item], commanded: &Commanded) -> bool {
        let Commanded { item, expiries } = commanded;
        let Some(Times { due, .. }) = expiries.of_item else { return true };
        let is_same_item =
            |state: &Item| state.begun_at() < due.time() && self.has_later_own_time(kind, state, expiries);
        // A time that was set after the first expiry may be that of an item which was made anew.
        let is_in_time =
            (item.version.is_removed() || item.time_set_at().time() < due.time()) && is_same_item(item);
        // A cut hides when an item was made, and so may a resync.
        let is_known = self.cut() <= due && !self.write.ledger.is_pending();
        is_known
            && self.lives_beyond(kind, item, self.write.now)
            && states.iter().any(|state| state.is_live() && (is_in_time || is_same_item(state)))
    }

    /// The increments that stay expired. `None`: this region does not refuse the expiries.
    fn expired_if_refused(
        &self,
        kind: Kind,
        states: [&Item; 2],
        merged: &Item,
        commanded: &Commanded,
    ) -> Option<Totals> {
        let Commanded { item, expiries } = commanded;
        let due = expiries.of_item?.due.time();
        if self.outlives_run_outs(kind, &[states[0], states[1], merged], commanded) {
            return Some(Totals::default());
        }
        let is_undone = expiries.are_refused() || self.shows_commanded(kind, merged, commanded);
        let is_later_write = |written: &Stamp| written.time() >= due && item.is_written && !item.is_sum();
        let written = item
            .value_stamp()
            .filter(is_later_write)
            .filter(|_| self.lives_beyond(kind, item, self.write.now));
        let has_not_expired = |state: &&Item| {
            state.commanded().map_or(state.is_written, |kept| kept.expiries.are_refused())
                && written.is_some_and(|written| state.born <= written)
                && self.has_later_own_time(kind, state, expiries)
        };
        let living = states.into_iter().filter(has_not_expired);
        let mut expired = expiries.former.totals.clone();
        if !is_undone {
            let has_write = |state: &Item| state.is_written && state.value_stamp() == written;
            living.clone().find(|state| has_write(state) || has_write(merged))?;
            expired = merged.counter.as_ref()?.seen.before(written);
        }
        for state in living {
            state.spare_what_it_shows(&mut expired);
        }
        Some(expired)
    }

    /// Whether a state already has what a refusal would give it: `prolonged.rs` has undone the expiries.
    fn shows_commanded(&self, kind: Kind, state: &Item, commanded: &Commanded) -> bool {
        let mut item = commanded.item.clone();
        item.join_totals(state);
        item.counter.get_or_insert_default().seen.join(&commanded.expiries.former.totals);
        state.is_written
            && commanded.expiries.of_item.is_some_and(|times| state.born < times.due)
            && self.has_later_own_time(kind, state, &commanded.expiries)
            && item.value_with_seen_by(state, self.context(kind)) == state.value
    }

    /// Whether a command has replaced the time of these expiries in a state, by one that has not come.
    fn has_later_own_time(&self, kind: Kind, state: &Item, expiries: &Expiries) -> bool {
        let set_at = state.time_set_at();
        // A clear that follows the expiry in its region has not met the item.
        let is_behind = state.is_removed_by_command()
            && expiries.made.get(set_at.region()).is_some_and(|expiry| expiry < set_at);
        !state.is_removed_by_expiry()
            && !is_behind
            && expiries.of_item.is_some_and(|times| set_at > times.known)
            && self.lives_beyond(kind, state, self.write.now.max(expiries.made.greatest().time()))
    }

    /// A sum has the time of the write below it. So an expiry by that time stands behind the sum too.
    #[inline]
    pub(crate) fn run_out_with_sum(&mut self, kind: Kind, own: &mut Item, other: &Item) {
        if own.has_run_out()
            && own.version.is_removed()
            && own.version < other.version
            && other.is_sum()
            && self.write.ledger.has_writers()
            && !self.lives_beyond(kind, other, self.write.now)
        {
            own.version = other.version.removed(Stamp::default());
            own.repeat(self.write.stamp());
        }
    }

    /// Whether a state has no time of its own, or a later one.
    pub(crate) fn lives_beyond(&self, kind: Kind, state: &Item, time: WallMs) -> bool {
        let own_ms = state.value.as_ref().and_then(|value| self.write.values.time_of(kind, value));
        own_ms.is_none_or(|at_ms| at_ms > time.0)
    }
}

impl Item {
    /// When its value was written, be that removed since, or increments have made it.
    fn begun_at(&self) -> WallMs {
        let removed = self.version.is_removed().then_some(self.version.stamp);
        removed.or(self.value_stamp()).unwrap_or_default().max(self.born).time()
    }

    /// Takes the writers out of `expired` of which this state shows an increment. It has no expiry that is not refused.
    fn spare_what_it_shows(&self, expired: &mut Totals) {
        let Some(counter) = &self.counter else { return };
        let mut gone = counter.seen.clone();
        if let Some(kept) = self.commanded() {
            gone = kept.item.counter.as_ref().map(|counter| counter.seen.clone()).unwrap_or_default();
            gone.join(&kept.expiries.former.totals);
        }
        for (region, total) in counter.totals.iter() {
            let floor = gone.like(region, total);
            let is_above = |last| floor.is_none_or(|floor| floor.last < last);
            if is_above(total.last) && expired.like(region, total).is_some_and(|taken| is_above(taken.last)) {
                expired.retain(|own, other| (own, other.writer) != (region, total.writer));
                if let Some(floor) = floor {
                    expired.set(region, floor);
                }
            }
        }
    }
}
