//! A write that keeps an item's own expiry time does not write that time (R42): HSETEX with KEEPTTL.
//!
//! It has the version of any write, and names the change that has set its time. A merge gives it a time that was set later.

use crate::address::Address;
use crate::item::{Context, Item};
use crate::remade::LONG_AGO;
use crate::{Amount, Kind, Stamp, Values, Write};

impl Write<'_> {
    /// As [`Write::put`], for a value that has the expiry time which the item had.
    #[doc(hidden)]
    pub fn put_keeping_time(&mut self, key: &[u8], kind: Kind, name: &[u8], value: &[u8]) {
        let address = Address::item(key, kind, name);
        let set_at = self.ledger.record(address).map(|own| own.time_set_at()).unwrap_or_default();
        let kept_time = set_at.max(self.ledger.cut()).max(LONG_AGO);
        self.put(key, kind, name, value);
        if self.ledger.has_writers() {
            self.ledger.change(address, |item| item.kept_time = kept_time);
        }
    }
}

/// The expiry time of one of two states.
pub(crate) struct LaterTime {
    set_at: Stamp,
    /// A value with that time.
    timed: Vec<u8>,
    /// It is that of the lower state, so other regions may not come to the result by themselves.
    is_of_lower: bool,
}

impl Item {
    /// The change that has set its own expiry time, or has left it without one.
    pub(crate) fn time_set_at(&self) -> Stamp {
        if self.is_removed_by_command() {
            return self.made_at();
        }
        if self.kept_time == Stamp::default() { self.version.stamp } else { self.kept_time }
    }

    /// The time that was set last in two states. `None`: the greater has written its time.
    #[inline]
    pub(crate) fn later_time(&self, other: &Item, context: Context<'_>) -> Option<LaterTime> {
        let is_greater = (self.version, self.kept_time) >= (other.version, other.kept_time);
        let (greater, lower) = if is_greater { (self, other) } else { (other, self) };
        if greater.kept_time == Stamp::default() {
            return None;
        }
        let (Context { kind, values, .. }, written) = (context, greater.version.stamp);
        // A removal leaves no time, and neither has a number that begins with nothing.
        let untimed = lower.is_removed_by_command().then(|| values.sum(kind, None, Amount::default()));
        let set_at = lower.time_set_at().min(written);
        // A time that had come before the write belongs to a former item.
        let is_ahead =
            |timed: &Vec<u8>| values.time_of(kind, timed).is_none_or(|at_ms| at_ms > written.time().0);
        match untimed
            .or_else(|| lower.value.clone())
            .filter(|timed| set_at > greater.kept_time && is_ahead(timed))
        {
            Some(timed) => Some(LaterTime { set_at, timed, is_of_lower: true }),
            None => Some(LaterTime {
                set_at: greater.kept_time,
                timed: greater.value.clone()?,
                is_of_lower: false,
            }),
        }
    }

    /// In a full resync: the time that a restored region has kept may be an old one. `settled`: the sender's value, which has no record.
    pub(crate) fn take_settled_time(&mut self, kind: Kind, settled: &[u8], cut: Stamp, values: &dyn Values) {
        let (Some(value), at_ms) = (&self.value, values.time_of(kind, settled)) else { return };
        if at_ms != values.time_of(kind, value)
            && at_ms.is_none_or(|at_ms| at_ms > self.version.stamp.time().0)
        {
            self.value = Some(values.with_time_of(kind, Some(value), settled));
            self.kept_time = self.kept_time.plus(1).max(cut);
        }
    }

    /// After the two states are merged. Returns whether the result is to be sent.
    pub(crate) fn take_time(&mut self, time: &LaterTime, context: Context<'_>) -> bool {
        if self.kept_time == Stamp::default() || !self.is_written {
            return false;
        }
        self.value = Some(context.values.with_time_of(context.kind, self.value.as_deref(), &time.timed));
        self.kept_time = time.set_at;
        time.is_of_lower
    }
}
