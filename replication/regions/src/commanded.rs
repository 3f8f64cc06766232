//! A refused expiry changes nothing in a counter (R41).
//!
//! An expiry stands behind the increments that it takes, and a revival puts them into its value. So both hide concurrent commands, and
//! lose increments to them. Until the cut has passed that, a counter also keeps the state that commands alone have given it. Once a region
//! has refused the expiry, each merge makes the counter show that state.
//!
//! Where that state cannot be told, the counter merges by R14 and R38 to R40 alone.

use crate::address::Address;
use crate::evicted::RECALL;
use crate::former::Former;
use crate::item::{Context, Item, Version};
use crate::receive::Merge;
use crate::region::ByRegion;
use crate::timed::value_ms;
use crate::{Kind, Stamp, Write};
use proto::WallMs;
use std::borrow::Cow;

/// No number is as long. A batch has no room for two of the longest strings.
const VALUE_BYTES_MAX: usize = 8 << 10;

/// A counter without its expiries, and without their revivals. Only slots with writers keep it.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Commanded {
    /// It has its written value.
    pub item: Item,
    pub expiries: Expiries,
}

/// An expiry that is about to happen in this region.
#[derive(Clone, Copy)]
pub(crate) enum Expiry {
    /// `known`: its [`Item::expired`].
    OfKey { known: Stamp, due: WallMs },
    /// By the item's own time.
    OfItem,
}

/// The expiries of a counter that the cut has not passed. The default: there are none.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Expiries {
    /// The last one in each region.
    pub made: ByRegion<Stamp>,
    /// The last one of each region that is refused.
    pub refused: ByRegion<Stamp>,
    /// Of those by the time of its key that are not refused.
    pub of_key: Option<Times>,
    /// The same of those by its own time (`run_out.rs`).
    pub of_item: Option<Times>,
    /// The first expiry.
    pub first: Stamp,
    /// The last change that an expiry or its refusal has caused.
    pub last: Stamp,
    pub former: Former,
}

/// The times by which a counter has expired.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Times {
    /// The last change that has set one of them. See [`Item::expired`].
    pub known: Stamp,
    /// The earliest of them. What is made later is another key or item (R39).
    pub due: Stamp,
}

impl Times {
    fn new(known: Stamp, due: Stamp) -> Option<Times> {
        Some(Times { known, due: due.max(known) })
    }
    fn join(one: Option<Times>, other: Option<Times>) -> Option<Times> {
        let Some((one, other)) = one.zip(other) else { return one.or(other) };
        Some(Times { known: one.known.max(other.known), due: one.due.min(other.due) })
    }
}

impl Expiries {
    fn one(stamp: Stamp, of_key: Option<Times>, of_item: Option<Times>) -> Expiries {
        let mut one = Expiries { of_key, of_item, first: stamp, last: stamp, ..Expiries::default() };
        one.made.set(stamp.region(), stamp);
        one
    }

    /// Those that a state has met. `clear`: of its collection. `cut`: of the region that has the state.
    fn of(state: &Item, kind: Kind, clear: Option<&Item>, cut: Stamp) -> Expiries {
        if let Some(kept) = state.commanded_above(cut) {
            return kept.expiries.clone();
        }
        let Some(known) = state.expired.filter(|_| state.is_removed_by_expiry()) else {
            return Expiries::default();
        };
        let has_run_out = matches!(kind, Kind::Collection(_)) && state.has_run_out();
        let made_at =
            clear.filter(|clear| state.version <= clear.version && !has_run_out).unwrap_or(state).made_at();
        if made_at <= cut {
            return Expiries::default();
        }
        let unsent = state.unsent.as_ref().filter(|unsent| unsent.is_news(cut));
        let due = unsent.map_or(made_at, |unsent| unsent.at);
        if has_run_out {
            return Expiries::one(made_at, None, Times::new(state.time_set_at(), due));
        }
        Expiries::one(made_at, Times::new(known, due), None)
    }

    fn is_empty(&self) -> bool {
        self.last == Stamp::default()
    }
    pub fn are_refused(&self) -> bool {
        self.are_among(&self.refused)
    }
    fn are_among(&self, refused: &ByRegion<Stamp>) -> bool {
        self.made.iter().all(|(region, stamp)| stamp <= refused.of(region))
    }

    fn join(mut self, other: Expiries) -> Expiries {
        if self.is_empty() || other.is_empty() {
            return if self.is_empty() { other } else { self };
        }
        self.refused.join(&other.refused);
        let former =
            if other.former.stamp > self.former.stamp { &other.former } else { &self.former }.clone();
        // The time of a former key is kept for a region that has prolonged it.
        let is_done =
            |all: &Expiries| all.are_among(&self.refused) && all.former.is_empty() && former.is_empty();
        let (of_key, of_item) = match (is_done(&self), is_done(&other)) {
            (true, _) => (other.of_key, other.of_item),
            (false, true) => (self.of_key, self.of_item),
            (false, false) => {
                (Times::join(self.of_key, other.of_key), Times::join(self.of_item, other.of_item))
            }
        };
        self.made.join(&other.made);
        let (first, last) = (self.first.min(other.first), self.last.max(other.last));
        Expiries { of_key, of_item, first, last, former, ..self }
    }
}

impl Item {
    pub(crate) fn commanded(&self) -> Option<&Commanded> {
        self.counter.as_ref()?.commanded.as_deref()
    }
    pub(crate) fn commanded_above(&self, cut: Stamp) -> Option<&Commanded> {
        self.commanded().filter(|kept| kept.expiries.last > cut)
    }
    pub(crate) fn set_commanded(&mut self, commanded: Option<Commanded>) {
        if let Some(counter) = &mut self.counter {
            counter.commanded = commanded.map(Box::new);
        }
    }

    /// This state without its `expiries`. `None`: that cannot be told, or it is no number.
    fn without(&self, kind: Kind, expiries: &Expiries, cut: Stamp) -> Option<Item> {
        if let Some(kept) = self.commanded_above(cut) {
            let mut item = kept.item.clone();
            item.join_totals(self);
            return Some(item);
        }
        let unsent = self.unsent.as_deref().filter(|unsent| unsent.is_news(cut));
        let is_no_number = self.seen_ranges.is_some()
            || self.is_written && self.version.is_removed()
            || self.value.as_ref().is_some_and(|value| value.len() > VALUE_BYTES_MAX);
        let has_taken = self.last_seen() != Stamp::default();
        let hides_expiry = if self.version == Version::default() {
            // A full resync takes the version from the expiry of a restored region.
            has_taken || unsent.is_some_and(|unsent| !unsent.item.is_only_increments())
        } else if self.version.is_retimed() && self.born > cut && has_taken && self.last_seen() < self.born {
            // Increments have made it anew after an expiry, and a full resync has dropped what that had kept.
            true
        } else {
            // A write after an expiry has seen what that has taken.
            let written = self.value_stamp().unwrap_or_default();
            unsent.is_some_and(|unsent| match self.version.is_retimed() {
                true if self.value_written_at().is_some() => self.last_seen() > written,
                true => unsent.last.max(self.last_seen()) > written,
                false => !self.version.is_revived() && self.last_seen() > written,
            })
        };
        if is_no_number || hides_expiry || self.expired == Some(RECALL) || self.is_lifted() {
            return None;
        }
        // A write that was merged with an expiry seems to have seen what that has taken.
        let is_write = self.is_written && self.version.turns == 0;
        if let Some(unsent) = unsent.filter(|unsent| is_write && unsent.item.version == self.version) {
            let mut item = unsent.item.clone();
            item.join_totals(self);
            return Some(item);
        }
        if !expiries.is_empty() {
            // It has expired before it was a counter. If all regions had its value, one that refuses the expiry still has that.
            if has_taken || self.has_run_out() && expiries.of_item.is_none() {
                return None;
            }
            let mut item = Item::default();
            if let Some(unsent) = unsent {
                let earlier = Expiries::of(&unsent.item, kind, None, cut);
                let is_alike = earlier.is_empty() || earlier.of_key.is_some() == expiries.of_key.is_some();
                item = unsent.item.without(kind, &earlier, cut).filter(|_| is_alike)?;
            }
            item.join_totals(self);
            return Some(item);
        }
        let mut item = Item { unsent: None, ..self.clone() };
        item.set_commanded(None);
        if item.version.is_revived() && !item.version.is_retimed() && !has_taken {
            // It has the value of the write below it. The removal of an item without a record has the stamp of a cut.
            let stamp = Some(item.version.stamp).filter(|stamp| *stamp != stamp.closed());
            item.version = Version::written(stamp.unwrap_or_default());
        }
        Some(item)
    }

    /// Merges two states without expiries. `None`: they are no numbers.
    fn joined_with(mut self, other: &Item, context: Context<'_>) -> Option<Item> {
        let both = self.value.as_ref().zip(other.value.as_ref());
        if both.is_some_and(|(own, other)| context.values.union(context.kind, own, other).is_some()) {
            return None;
        }
        // A state may lack the value that all regions had. Of two values all regions choose alike.
        let is_same = (self.version, self.kept_time) == (other.version, other.kept_time);
        if is_same && self.version.turns == 0 && self.value < other.value {
            (self.value, self.is_written) = (other.value.clone(), other.is_written);
        }
        let other = &*other.above_if_it_removes(&self);
        self = self.above_if_it_removes(other).into_owned();
        let base = self.base_beside(other).or_else(|| other.base_beside(&self)).cloned();
        self.join(other, context);
        if let Some((base, timed)) = base.zip(self.value.as_deref()) {
            self.value = Some(context.values.with_time_of(context.kind, base.value.as_deref(), timed));
            self.born = base.born;
        }
        Some(self)
    }

    /// The removal of a new time stands above `other` with the same time. That has the version of a value which has expired before the time.
    fn above_if_it_removes(&self, other: &Item) -> Cow<'_, Item> {
        let has_seen = |write: Stamp| write <= self.changes.of(write.region());
        let is_removed = self.is_removed_by_command()
            && other.version.is_retimed()
            && !other.is_retimed_sum()
            && other.version.stamp == self.version.stamp
            && other.value_written_at().is_some_and(has_seen);
        match is_removed && other.version > self.version {
            true => Cow::Owned(Item { version: other.version.removed(Stamp::default()), ..self.clone() }),
            false => Cow::Borrowed(self),
        }
    }

    /// `other`, if that has the value that all regions had, and this state is a greater one that has got a time without it.
    fn base_beside<'i>(&self, other: &'i Item) -> Option<&'i Item> {
        let lacks_value = self.version.is_retimed() && self.born > other.born && self.version > other.version;
        let is_settled = |item: &Item| item.is_written && value_ms(item.version).is_none();
        (lacks_value && self.last_seen() == Stamp::default() && is_settled(self) && is_settled(other))
            .then_some(other)
    }

    /// A clear has seen the increments up to its cut. It names none of an item that had expired in its region.
    fn without_cleared(mut self) -> Item {
        let cut =
            Some(self.version.stamp).filter(|stamp| *stamp == stamp.closed() && self.is_removed_by_command());
        if let Some(counter) = &mut self.counter {
            counter.seen.join(&counter.totals.before(cut));
        }
        self
    }

    /// Only its increments, if one of `expiries` has removed it. A cut has passed that expiry, so it would count as a command.
    fn unless_among(self, expiries: &Expiries) -> Item {
        if expiries.is_empty() || !self.is_removed_by_expiry() || self.made_at() < expiries.first {
            return self;
        }
        let mut item = Item::default();
        item.join_totals(&self);
        item
    }

    /// Whether its value may have increments in it that `other` keeps on top of what commands have written.
    fn has_forgotten_revival(&self, other: &Item, cut: Stamp) -> bool {
        let mut totals = other.counter.iter().flat_map(|counter| counter.totals.iter());
        other.commanded().map_or(other.unsent.is_some(), |kept| kept.expiries.first <= cut)
            && totals.any(|(region, total)| total.first <= cut && !self.has_total(region, total))
    }
}

impl Write<'_> {
    /// Before a counter gets a new time, or expires. Returns the bytes that it keeps.
    pub(crate) fn keep_commanded(
        &mut self,
        address: Address<'_>,
        kind: Kind,
        expiry: Option<Expiry>,
    ) -> usize {
        if !self.ledger.has_writers() || self.ledger.record(address).is_none_or(|own| own.counter.is_none()) {
            return 0;
        }
        let (state, cut) = (self.ledger.state(address, self.values), self.ledger.cut());
        let mut expiries = Expiries::of(&state, kind, self.ledger.clear(address.key, kind).as_deref(), cut);
        let item = state.without(kind, &expiries, cut);
        match expiry {
            Some(Expiry::OfKey { known, due }) => {
                let times = Times::new(known, Stamp::at(due, self.me));
                expiries = expiries.join(Expiries::one(self.stamp(), times, None));
            }
            Some(Expiry::OfItem) => {
                let due_ms = state.value.as_ref().and_then(|value| self.values.time_of(kind, value));
                let due = Stamp::at(due_ms.map_or(self.now, WallMs), self.me);
                let times = Times::new(state.time_set_at().max(cut), due);
                expiries = expiries.join(Expiries::one(self.stamp(), None, times));
            }
            None => {}
        }
        let commanded = item.filter(|_| !expiries.is_empty()).map(|item| Commanded { item, expiries });
        let bytes = commanded.as_ref().map_or(0, |kept| size_of::<Commanded>() + kept.item.outside_bytes());
        if commanded.is_some() || state.commanded().is_some() {
            self.ledger.change(address, |own| own.set_commanded(commanded));
        }
        bytes
    }
}

impl Merge<'_> {
    /// What commands have made of two states of a counter. `None`: neither has met an expiry, or that cannot be told.
    #[inline]
    pub(crate) fn commanded_of_both(
        &self,
        address: Address<'_>,
        kind: Kind,
        own: &Item,
        other: &Item,
    ) -> Option<Commanded> {
        let may_have_expired = |item: &Item| item.commanded().is_some() || item.is_removed_by_expiry();
        if own.counter.is_none() && other.counter.is_none()
            || !may_have_expired(own) && !may_have_expired(other)
            || own.has_forgotten_revival(other, self.write.ledger.cut())
            || other.has_forgotten_revival(own, self.senders_cut)
        {
            return None;
        }
        let theirs = Expiries::of(
            other,
            kind,
            self.write.ledger.clear(address.key, kind).as_deref(),
            self.senders_cut,
        );
        self.join_commanded((address, kind), own, (other, theirs))
    }

    /// The same for a counter and a clear that arrives. The record of a clear stays when it is refused, so no cut tells that it holds.
    pub(crate) fn commanded_with_clear(
        &self,
        address: Address<'_>,
        kind: Kind,
        own: &Item,
        clear: &Item,
    ) -> Option<Commanded> {
        let counter = own.counter.as_ref()?;
        if clear.expired.is_none() {
            // Its region may have forgotten a revival, and has removed the increments in that.
            let mut removal = clear.clone();
            let seen = &mut removal.counter.get_or_insert_default().seen;
            seen.join(&counter.seen);
            seen.retain(|_, total| total.last <= clear.version.stamp);
            return self.join_commanded((address, kind), own, (&removal, Expiries::default()));
        }
        if clear.version <= own.version {
            return self.join_commanded((address, kind), own, (&Item::default(), Expiries::default()));
        }
        self.join_commanded((address, kind), own, (clear, Expiries::of(clear, kind, None, Stamp::default())))
    }

    fn join_commanded(
        &self,
        (address, kind): (Address<'_>, Kind),
        own: &Item,
        (other, theirs): (&Item, Expiries),
    ) -> Option<Commanded> {
        let Write { ledger, values, .. } = &self.write;
        let expiries = Expiries::of(own, kind, ledger.clear(address.key, kind).as_deref(), ledger.cut());
        if expiries.is_empty() && theirs.is_empty()
            || !ledger.has_writers()
            || ledger.has_ranges(address.key, kind)
            || values.attached(kind) == Some(address.name)
        {
            return None;
        }
        // The sender has settled these expiries, and no region has refused them.
        let is_accepted = theirs.is_empty() && expiries.last <= self.senders_cut && !expiries.are_refused();
        if is_accepted && other.is_written && (!other.version.is_revived() || other.is_retimed_sum()) {
            return None;
        }
        let mut sent = other.without(kind, &theirs, self.senders_cut)?.unless_among(&expiries);
        // A value without a stamp may be the old one of a restored region.
        if sent.version == Version::default() && other.commanded().is_none() {
            (sent.value, sent.is_written) = (None, false);
        }
        let item = own
            .without(kind, &expiries, ledger.cut())?
            .unless_among(&theirs)
            .joined_with(&sent, self.context(kind))?;
        Some(Commanded { item: item.without_cleared(), expiries: expiries.join(theirs) })
    }

    /// Merges two states of an item. `merge`: how that is done unless it is a counter whose expiry is refused.
    #[inline]
    pub(crate) fn merge_commanded(
        &mut self,
        (key, kind): (&[u8], Kind),
        (mut own, other): (Item, &Item),
        commanded: Option<Commanded>,
        merge: impl FnOnce(&mut Self, Item) -> Item,
    ) -> Item {
        let Some(mut commanded) = commanded else {
            let mut merged = merge(self, own);
            merged.set_commanded(None);
            return merged;
        };
        if commanded.expiries.of_key.is_none() {
            let merged = merge(self, own.clone());
            return self.undo_run_outs(kind, [&own, other], merged, commanded);
        }
        let is_refused = commanded.expiries.are_refused();
        let mut former = self.former_if_refused((key, kind), &own, other, &commanded);
        if !is_refused && former.is_some() && !self.outlives_run_outs(kind, &[&own, other], &commanded) {
            // The key lives on, and the item may not.
            return self.merge_commanded((key, kind), (own, other), None, merge);
        }
        if !is_refused && former.is_none() {
            let mut merged = merge(self, own.clone());
            let is_new = merged.version > own.version.max(other.version);
            if !is_new || !merged.version.is_revived() {
                if is_new {
                    commanded.expiries.last = commanded.expiries.last.max(merged.changes.greatest());
                }
                merged.set_commanded(Some(commanded));
                return merged;
            }
            // This region has refused a part of the expiries.
            former = Some(self.gone_in(kind, &own));
        }
        if let Some(former) = former.filter(|former| !is_refused || *former != commanded.expiries.former) {
            let (expiries, stamp) = (&mut commanded.expiries, self.write.stamp());
            expiries.refused.join(&expiries.made);
            // What `Item::note_former` has left is no decision yet.
            if former != expiries.former || !is_refused && !former.is_empty() {
                expiries.former = Former { stamp, ..former };
            }
            expiries.last = stamp;
            own.changes.set(self.write.me, stamp);
        }
        self.show_commanded(kind, &mut own, other, commanded);
        own
    }

    /// Merges two states of a counter whose expiries are refused.
    pub(crate) fn show_commanded(
        &mut self,
        kind: Kind,
        own: &mut Item,
        other: &Item,
        mut commanded: Commanded,
    ) {
        let has_two_values = own.version == other.version && own.value != other.value;
        own.merge(other);
        own.unsent = None;
        let (mut item, former) = (commanded.item.clone(), &commanded.expiries.former);
        if item.version_of_value() < former.version {
            let timed =
                item.value.take().filter(|_| item.version.is_retimed() && item.version > former.version);
            item.value = timed.map(|timed| self.write.values.with_time_of(kind, None, &timed));
        }
        item.join_totals(own);
        item.counter.get_or_insert_default().seen.join(&former.totals);
        let value = item.value_with_seen_by(own, self.context(kind));
        if has_two_values || own.value != value || own.floors().is_some() || own.version < item.version {
            commanded.expiries.last = self.write.stamp();
            own.changes.set(self.write.me, commanded.expiries.last);
            let revived =
                own.version.max(item.version).removed(self.write.ledger.cut()).revived(self.write.me);
            own.version = if value.is_some() { revived } else { revived.removed(Stamp::default()) };
            self.received.revived += usize::from(value.is_some());
            // No command has removed what belongs to a former key.
            let Expiries { of_key, former, .. } = &commanded.expiries;
            own.expired = of_key.filter(|_| value.is_none() && !former.is_empty()).map(|times| times.known);
            (own.is_written, own.value, own.origin) = (value.is_some(), value, Stamp::default());
            own.kept_time = item.kept_time;
            own.kept_value = item.value_written_at().filter(|_| own.version.is_retimed()).unwrap_or_default();
            own.drop_floors();
        }
        own.set_commanded(Some(commanded));
    }
}
