//! A new time (R21) or a revival (R14) writes a value again, and replaces no increments (R40).
//!
//! A merge joins the increments that both states have seen. So the value of such a write takes in those that only the other state has seen.
//! Its version stays, and the region that has done so sends it again. Of two states with one version, that which has seen more counts.

use crate::Stamp;
use crate::forgotten::Forgotten;
use crate::item::{Context, Item, Version};
use crate::timed::{retimed, value_ms};
use crate::totals::Totals;
use std::cmp::Ordering;

/// What a merge has made of two states.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Joined {
    /// One of the two.
    Known,
    /// A state that other regions may not come to by themselves.
    New,
}

/// The increments of a lower removal that come back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Spared {
    All,
    /// Those that the greater state has on top.
    Shown,
}

impl Item {
    /// Merges two states that no region shows, so that none has to send the result.
    pub(crate) fn join(&mut self, other: &Item, context: Context<'_>) {
        let time = self.later_time(other, context);
        if self.join_rewritten(other, Spared::All, context).is_none() {
            self.merge(other);
        }
        if let Some(time) = time {
            self.take_time(&time, context);
        }
    }

    /// Merges two states of which the greater is a new time or a revival. `None`: a plain merge does, and nothing has changed.
    pub(crate) fn join_rewritten(
        &mut self,
        other: &Item,
        spared: Spared,
        context: Context<'_>,
    ) -> Option<Joined> {
        let (winner, loser) = if self.version >= other.version { (&*self, other) } else { (other, &*self) };
        let joined = if winner.version.is_retimed() {
            winner.with_later_value(loser, context)?
        } else if winner.version.is_revived() && !winner.version.is_removed() {
            winner.with_spared_increments(loser, spared, context)?
        } else {
            return None;
        };
        let is_like = |one: &Item, other: &Item| {
            (one.version, &one.value) == (joined.version, &joined.value)
                && !one.would_lose_to(other, context.forgotten)
        };
        if is_like(winner, loser) {
            return None;
        }
        let is_known = is_like(loser, winner);
        self.merge(other);
        (self.version, self.born, self.is_written) = (joined.version, joined.born, joined.value.is_some());
        (self.value, self.kept_value) = (joined.value, joined.kept_value);
        Some(if is_known { Joined::Known } else { Joined::New })
    }

    /// The version and value that a new time has beside a lower state. The later value stays.
    fn with_later_value(&self, lower: &Item, context: Context<'_>) -> Option<Item> {
        let (timed, later) = (self.value.as_deref()?, retimed(self.version.stamp, value_ms(lower.version)));
        let (mut version, mut born, mut kept_value) = (self.version, self.born, self.kept_value);
        let by_version = later.turns.cmp(&version.turns);
        let order = lower.value_written_at().zip(self.value_written_at()).map(|(lower, own)| lower.cmp(&own));
        let order = order.filter(|order| order.is_ne()).unwrap_or(by_version);
        let value = match order {
            _ if lower.is_removed_by_command() => self.value_with_seen_by(lower, context),
            // `prolonged.rs` has undone an expiry of this very item.
            _ if lower.version.is_removed() || !lower.is_written => self.value.clone(),
            // A sum is no later value. A removal of this state is to stay above the result.
            Ordering::Greater if lower.is_sum() => self.same_value(lower, context),
            Ordering::Greater if self.is_made_after(lower) => self.same_value(lower, context),
            Ordering::Greater
                if order != by_version || self.has_missed_value(lower, context.forgotten.cut) =>
            {
                version = if by_version.is_gt() {
                    later
                } else {
                    Version { turns: version.turns.saturating_add(2), ..later }
                };
                (born, kept_value) = (lower.born, lower.value_written_at().unwrap_or_default());
                lower.value_beside(self, lower.value_stamp(), context)
            }
            Ordering::Less => self.value_beside(lower, self.value_stamp(), context),
            _ => self.same_value(lower, context),
        };
        let value = Some(context.values.with_time_of(context.kind, value.as_deref(), timed));
        Some(Item { version, value, born, kept_value, ..Item::default() })
    }

    /// Whether it has not seen the write of another state's value. Other changes of that may only send it again.
    fn has_missed_value(&self, other: &Item, cut: Stamp) -> bool {
        match other.value_written_at() {
            Some(write) => write > self.changes.of(write.region()).max(cut),
            None => self.has_missed(other, cut),
        }
    }

    /// Whether increments have made it anew in a region that has had this write, and has let it expire.
    fn is_made_after(&self, write: &Item) -> bool {
        let written = write.version.stamp;
        write.version.turns == 0 && self.born > written && written <= self.changes.of(written.region())
    }

    /// The same for a revival.
    fn with_spared_increments(&self, lower: &Item, spared: Spared, context: Context<'_>) -> Option<Item> {
        if lower.counter.is_none() || lower.is_removed_by_command() {
            return None;
        }
        let value = match lower.version.is_removed() {
            true if spared == Spared::Shown => self.value_with_seen_by(lower, context),
            false if lower.version == self.version || self.is_unsure_of(lower, context.forgotten.cut) => {
                self.same_value(lower, context)
            }
            _ => self.value_beside(lower, None, context),
        };
        Some(Item {
            version: self.version,
            value,
            born: self.born,
            kept_value: self.kept_value,
            ..Item::default()
        })
    }

    /// Of two states of one written value. All regions choose alike.
    fn same_value(&self, lower: &Item, context: Context<'_>) -> Option<Vec<u8>> {
        let expiries = [self, lower].into_iter().filter_map(|item| Some(item.unsent.as_ref()?.at.time()));
        let made_anew = expiries.filter(|at| *at <= self.born.time()).max().map(Stamp::before_all_at);
        let own = || self.value_beside(lower, made_anew, context);
        let other = || lower.value_beside(self, made_anew, context);
        let (forgotten, cut) = (context.forgotten, context.forgotten.cut);
        match (self.would_lose_to(lower, forgotten), lower.would_lose_to(self, forgotten)) {
            (true, false) => other(),
            (false, true) => own(),
            _ if self.is_unsure_of(lower, cut) => other(),
            _ if lower.is_unsure_of(self, cut) || lower.version != self.version => own(),
            _ => own().max(other()),
        }
    }

    /// Its written value with the increments that it has on top, and that `other` has seen.
    pub(crate) fn value_with_seen_by(&self, other: &Item, context: Context<'_>) -> Option<Vec<u8>> {
        self.as_seen_by(other).shown(context.kind, context.values)
    }

    /// The same with those that it lacks. Increments from before `since` belong to a value that is replaced.
    pub(crate) fn value_beside(
        &self,
        other: &Item,
        since: Option<Stamp>,
        context: Context<'_>,
    ) -> Option<Vec<u8>> {
        let mut all = self.clone();
        all.join_totals_behind(other, context.forgotten);
        if let Some((own, theirs)) = all.counter.as_mut().zip(other.counter.as_ref()) {
            own.seen.join(&theirs.seen.before(since));
            own.seen.join(&self.forgotten_in_part(other, context.forgotten.cut));
        }
        all.value_with_seen_by(other, context)
    }

    /// Whether `other` has seen increments that this state has on top, or lacks.
    pub(crate) fn would_lose_to(&self, other: &Item, forgotten: Forgotten<'_>) -> bool {
        let mut all = Item { counter: self.counter.clone(), ..Item::default() };
        all.join_totals_behind(other, forgotten);
        all.as_seen_by(other).added().is_some()
    }

    /// The totals that `other` has seen beyond the cut, and of which this state may have forgotten a part. That part is not known.
    fn forgotten_in_part(&self, other: &Item, cut: Stamp) -> Totals {
        let mut all = Totals::default();
        for (region, total) in other.counter.iter().flat_map(|counter| counter.seen.iter()) {
            let own = self.counter.as_ref().and_then(|own| own.totals.like(region, total));
            if own.is_none_or(|own| own.first < total.first) && (total.first..total.last).contains(&cut) {
                all.set(region, total);
            }
        }
        all
    }
    fn is_unsure_of(&self, other: &Item, cut: Stamp) -> bool {
        self.forgotten_in_part(other, cut) != Totals::default()
    }
}
