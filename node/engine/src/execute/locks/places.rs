//! Where the keys of a command are: their slots, their hashes, and which guard is theirs.

use crate::{Args, Spec};
use proto::Slot;
use smallvec::SmallVec;
use storage::{KeyAhead, Keyspace};

/// Keys whose memory is asked for at a time: half of what a first-level cache holds, since the next are asked for before these are
/// used up.
pub(super) const PREFETCHED: usize = 64;

/// Where a key is.
#[derive(Clone, Copy, Default)]
pub(crate) struct At {
    pub slot: Slot,
    /// Which of the guards of the command's keys is the slot's. Only a hint: locks are added and released.
    pub(super) guard: u32,
    /// [`Keyspace::hash`] of the key.
    pub hash: u64,
}

impl From<KeyAhead> for At {
    #[inline]
    fn from(key: KeyAhead) -> At {
        At { slot: key.slot, guard: 0, hash: key.hash }
    }
}

/// Where one of the command's keys is, so that this is worked out once.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    /// Where the key's bytes stand: which argument it is.
    key: (usize, usize),
    pub at: At,
}

impl Place {
    #[inline]
    pub(crate) fn new(key: &[u8], at: KeyAhead) -> Place {
        Place { key: (key.as_ptr().addr(), key.len()), at: at.into() }
    }
    #[inline]
    fn is_of(&self, key: &[u8]) -> bool {
        self.key == (key.as_ptr().addr(), key.len())
    }
}

/// Places of the keys of a command, in order. Commands use their keys mostly in order, and each several times.
#[derive(Default)]
pub(crate) struct Places {
    /// If there is only one.
    pub(super) only: Option<Place>,
    pub(super) more: Vec<Place>,
    /// The one of these that was used last.
    last: usize,
    /// The memory of those before this place was asked for.
    pub(super) asked: usize,
}

impl From<Place> for Places {
    #[inline]
    fn from(only: Place) -> Places {
        Places { only: Some(only), ..Places::default() }
    }
}

/// Slots of the keys, ascending and each once.
pub(crate) type Slots = SmallVec<[Slot; 16]>;

/// Up to so many slots are sorted. For more it is quicker to mark them in a table of all 16384.
const SORTED_MAX: usize = 2048;

/// These slots, ascending and each once.
pub(crate) fn ascending<A: smallvec::Array<Item = Slot>>(
    mut slots: impl Iterator<Item = Slot>,
) -> SmallVec<A> {
    let mut first = SmallVec::<A>::new();
    slots.by_ref().take(SORTED_MAX).for_each(|slot| first.push(slot));
    if first.len() < SORTED_MAX {
        if first.len() > 1 {
            first.sort_unstable();
            first.dedup();
        }
        return first;
    }
    let mut is_there = vec![false; Slot::COUNT];
    first.into_iter().chain(slots).for_each(|slot| is_there[slot.index()] = true);
    Slot::all().filter(|slot| is_there[slot.index()]).collect()
}

impl Places {
    /// As [`Places::fill`], into a new list.
    #[inline]
    pub(crate) fn of(keyspace: &Keyspace, spec: &Spec, args: Args, ahead: &[KeyAhead]) -> Places {
        if let (true, [_, key, ..]) = (spec.is_single_key, args) {
            return Place::new(key, ahead.first().copied().unwrap_or_else(|| keyspace.key_ahead(key))).into();
        }
        let mut places = Places::default();
        places.fill(keyspace, spec, args, ahead);
        places
    }
    /// The places of keys of the only slot that is locked, which are no arguments.
    pub(crate) fn in_one_slot<'k>(
        keyspace: &Keyspace,
        slot: Slot,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Places {
        let mut all = keys.map(|key| Place::new(key, KeyAhead { slot, hash: keyspace.hash(key) })).fuse();
        match (all.next(), all.next()) {
            (Some(first), Some(second)) => {
                Places { more: [first, second].into_iter().chain(all).collect(), ..Places::default() }
            }
            (only, _) => Places { only, ..Places::default() },
        }
    }
    /// Makes them the places of a command's keys. None when the arguments do not fit the key specs: the function says what is
    /// wrong with them before it touches any, as in Redis. `ahead`: what is known of the first of them.
    pub(crate) fn fill(&mut self, keyspace: &Keyspace, spec: &Spec, args: Args, ahead: &[KeyAhead]) {
        const USUAL: usize = 16; // keys for which there is room at once
        let Places { only, more, last, asked } = self;
        (*only, *last, *asked) = (None, 0, 0);
        more.clear();
        let mut ahead = ahead.iter();
        let mut push = |i: usize| {
            let at = ahead.next().copied().unwrap_or_else(|| keyspace.key_ahead(args[i]));
            debug_assert_eq!(at, keyspace.key_ahead(args[i]));
            let place = Place::new(args[i], at);
            if more.is_empty() {
                let Some(first) = only.take() else { return *only = Some(place) };
                more.reserve(args.len().min(USUAL));
                more.push(first);
            }
            more.push(place);
        };
        if let Some(all) = spec.all_keys_ahead(args.len()) {
            all.each(push);
        } else if spec.each_key_position(args, &mut push).is_none() {
            *only = None;
            more.clear();
        }
    }
    /// Makes them the place of a command's only key.
    #[inline]
    pub(crate) fn set_only(&mut self, place: Place) {
        self.only = Some(place);
        if !self.more.is_empty() {
            self.more.clear();
        }
    }

    pub(crate) fn hashes(&self) -> impl Iterator<Item = u64> {
        self.only.iter().chain(&self.more).map(|place| place.at.hash)
    }

    /// The slot of all keys, if there is only one.
    pub(crate) fn common_slot(&self) -> Option<Slot> {
        let first = self.only.as_ref().or(self.more.first())?;
        self.more.iter().all(|place| place.at.slot == first.at.slot).then_some(first.at.slot)
    }

    /// Tells each place which of the slots is its own: their number among all, ascending and each once, which are returned.
    #[inline]
    pub(crate) fn number(&mut self) -> Slots {
        match self.only {
            Some(only) => Slots::from_slice(&[only.at.slot]),
            None if self.more.is_empty() => Slots::new(),
            None => self.number_many(),
        }
    }
    fn number_many(&mut self) -> Slots {
        let places = &mut self.more;
        if places.len() > SORTED_MAX {
            // These have no hint: so many are nearly always reserved.
            return ascending(places.iter().map(|place| place.at.slot));
        }
        let mut order: SmallVec<[u64; 16]> = SmallVec::with_capacity(places.len());
        // The slot, then which place it is.
        let word = |(i, place): (usize, &Place)| (place.at.slot.number() as u64) << 32 | i as u64;
        order.extend(places.iter().enumerate().map(word));
        order.sort_unstable();
        let mut slots = Slots::with_capacity(order.len());
        let mut last = None;
        for word in &order {
            let at = &mut places[*word as u32 as usize].at;
            if last != Some(at.slot) {
                slots.push(at.slot);
                last = Some(at.slot);
            }
            at.guard = slots.len() as u32 - 1;
        }
        slots
    }

    pub(crate) fn len(&self) -> usize {
        self.only.is_some() as usize + self.more.len()
    }
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether there is more than one, so that reads of them can overlap.
    pub(crate) fn is_many(&self) -> bool {
        self.more.len() > 1
    }

    /// The batch has asked for the memory of the first ones, up to a number.
    pub(crate) fn set_asked(&mut self, number: usize) {
        self.asked = number.min(self.more.len());
    }

    /// Slot and hash of the command's only key, if it is this.
    #[inline]
    pub(crate) fn find_only(&self, key: &[u8]) -> Option<At> {
        match &self.only {
            Some(place) if place.is_of(key) => Some(place.at),
            _ => None,
        }
    }
    /// The same of one of several. Says as well whether the memory of the next ones is to be asked for.
    #[inline]
    pub(crate) fn find_among(&mut self, key: &[u8]) -> Option<(At, bool)> {
        // Some go through their keys twice: to look first.
        for number in [self.last, self.last + 1, 0] {
            if let Some(place) = self.more.get(number)
                && place.is_of(key)
            {
                self.last = number;
                let is_due = number + PREFETCHED / 2 >= self.asked && self.asked < self.more.len();
                return Some((place.at, is_due));
            }
        }
        None
    }
}
