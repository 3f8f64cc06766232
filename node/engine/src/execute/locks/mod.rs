//! The slots that a command holds: nearly always one, so that one costs no list.

mod places;
mod take;

use crate::Error;
use places::PREFETCHED;
pub(crate) use places::{At, Place, Places, ascending};
use proto::Slot;
use smallvec::SmallVec;
use storage::{Entry, GateClosed, Keyspace, LookAhead, Reservation, SlotGuard, TokenHeld};

/// Locked slots, all taken before the first effect: ascending, where one waits for them; under the exclusive global lock they
/// are taken as they are met, since no other command runs.
pub struct Locks<'g> {
    keyspace: &'g Keyspace,
    first: Option<SlotGuard<'g>>,
    /// The others.
    more: Vec<SlotGuard<'g>>,
    /// Whether those are known to ascend.
    is_ascending: bool,
    /// Which of these was used last.
    last: usize,
    exclusive: Option<&'g GateClosed<'g>>,
    /// What a long command has in the place of `first` and `more`.
    reservation: Option<Box<Reservation<'g>>>,
}

impl<'g> Locks<'g> {
    /// Locks `slots`, which ascend. `Err`: this slot is held by another for longer than one spins; nothing is locked.
    #[inline(always)] // returned through memory it costs a stall
    pub fn take(keyspace: &'g Keyspace, slots: &[Slot]) -> Result<Locks<'g>, Slot> {
        Locks::take_staging(keyspace, slots, 0)
    }

    /// As [`Locks::take`], for a command whose writes go behind those of the stage with the mark `own`: that is not committed for it.
    #[inline(always)]
    fn take_staging(keyspace: &'g Keyspace, slots: &[Slot], own: u16) -> Result<Locks<'g>, Slot> {
        let [first, more @ ..] = slots else {
            return Ok(Locks::none(keyspace));
        };
        let Some(guard) = keyspace.lock_staging(*first, own) else { return Err(*first) };
        let more = if more.is_empty() { Vec::new() } else { Locks::take_more(keyspace, more, own)? };
        Ok(Locks { first: Some(guard), more, ..Locks::none(keyspace) })
    }

    /// Locks the slots of keys, when none is held, without waiting for any: so their order does not matter. False: one of
    /// them is not free, or there is something special about it; nothing is locked. `own`: see [`Locks::take_staging`].
    pub(crate) fn try_take(&mut self, places: &mut Places, own: u16) -> bool {
        debug_assert!(self.is_empty());
        self.is_ascending = false;
        self.more.reserve(places.more.len());
        let is_taken =
            places.only.iter_mut().chain(&mut places.more).all(|place| self.try_take_one(&mut place.at, own));
        if !is_taken {
            self.release();
        }
        is_taken
    }
    #[inline]
    fn try_take_one(&mut self, at: &mut At, own: u16) -> bool {
        if let Some(guard) = self.keyspace.try_lock_staging(at.slot, own) {
            let is_plain = guard.state().is_plain();
            at.guard = self.len() as u32;
            match self.first {
                None => self.first = Some(guard),
                Some(_) => self.more.push(guard),
            }
            return is_plain;
        }
        // Another holds it, or it is held here, for a key before.
        let number = self.number(at.slot);
        at.guard = number.unwrap_or_default() as u32;
        number.is_some()
    }
    /// Which of all the guards is this slot's.
    fn number(&self, slot: Slot) -> Option<usize> {
        match &self.first {
            Some(first) if first.slot() == slot => Some(0),
            _ => place_among(&self.more, self.is_ascending, slot).map(|place| place + 1),
        }
    }

    fn take_more(keyspace: &'g Keyspace, slots: &[Slot], own: u16) -> Result<Vec<SlotGuard<'g>>, Slot> {
        let mut guards = Vec::with_capacity(slots.len());
        for slot in slots {
            guards.push(keyspace.lock_staging(*slot, own).ok_or(*slot)?);
        }
        Ok(guards)
    }

    /// Under the exclusive global lock: every slot may be used.
    pub fn exclusive(keyspace: &'g Keyspace, closed: &'g GateClosed<'g>) -> Locks<'g> {
        Locks { exclusive: Some(closed), ..Locks::none(keyspace) }
    }

    #[cold]
    #[allow(unsafe_code)]
    fn take_beside(
        keyspace: &'g Keyspace,
        slots: &[Slot],
        hashes: &mut dyn Iterator<Item = u64>,
    ) -> Result<Locks<'g>, Slot> {
        // SAFETY: a command without UNNAMED_KEYS uses the keys that it names, as `keys::touched` checks for each. The keys of a client
        // that it serves pass `try_extend`, which refuses reserved slots.
        let guards = unsafe { keyspace.lock_beside(slots, hashes) }?;
        Ok(Locks::of_guards(keyspace, guards))
    }

    /// `guards` ascend.
    fn of_guards(keyspace: &'g Keyspace, guards: Vec<SlotGuard<'g>>) -> Locks<'g> {
        let mut guards = guards.into_iter();
        Locks { first: guards.next(), more: guards.collect(), ..Locks::none(keyspace) }
    }

    /// Between two steps of a long command: others may use the slot that it used last.
    pub(crate) fn give_way(&mut self) {
        self.reservation.iter_mut().for_each(|reservation| reservation.unlock());
    }

    /// A long command has its slots to itself from now on.
    pub(crate) fn end_reservation(&mut self) {
        if let Some(reservation) = self.reservation.take() {
            *self = Locks::of_guards(self.keyspace, reservation.into_guards());
        }
    }

    /// Also locks `slots` if none of them has to be waited for. Order does not matter for a lock that is not waited for.
    pub fn try_extend(&mut self, slots: &[Slot]) -> bool {
        self.end_reservation();
        if slots.iter().filter_map(|slot| self.nth(self.number(*slot)?)).any(SlotGuard::is_reserved) {
            return false;
        }
        for slot in slots.iter().filter(|slot| !self.holds(**slot)).collect::<SmallVec<[_; 4]>>() {
            let Some(guard) = self.keyspace.try_lock(*slot) else { return false };
            self.add(guard);
        }
        true
    }

    /// Also locks a slot that is not among them, and waits about a millisecond for it. For the script that holds the token.
    pub(crate) fn extend_soon(&mut self, slot: Slot, _token: &TokenHeld<'_>) -> bool {
        self.keyspace.lock_soon(slot).map(|guard| self.add(guard)).is_some()
    }

    fn add(&mut self, guard: SlotGuard<'g>) {
        if self.first.is_none() {
            self.first = Some(guard);
        } else {
            let place = match self.is_ascending {
                true => self.more.partition_point(|g| g.slot() < guard.slot()),
                false => self.more.len(),
            };
            self.more.insert(place, guard);
        }
    }

    /// Whether this slot is locked by now.
    pub fn holds(&self, slot: Slot) -> bool {
        self.number(slot).is_some()
    }

    /// Number of slots that are held at present.
    pub fn len(&self) -> usize {
        self.first.is_some() as usize + self.more.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Slots that are held at present.
    pub fn slots(&self) -> SmallVec<[Slot; 4]> {
        match &self.reservation {
            Some(reservation) => reservation.slots().into(),
            None => self.first.iter().chain(&self.more).map(|g| g.slot()).collect(),
        }
    }

    /// Whether each slot that the command has used is locked now.
    #[inline]
    pub(crate) fn holds_all_used(&self) -> bool {
        self.exclusive.is_none() && self.reservation.is_none()
    }
    /// Leaves a stage's mark on all locked slots.
    #[inline]
    pub(crate) fn mark_staged(&mut self, mark: u16) {
        self.first.iter_mut().chain(&mut self.more).for_each(|guard| guard.state_mut().staged = mark);
    }

    /// Proof that the global lock is exclusive, if it is.
    pub fn closed(&self) -> Option<&'g GateClosed<'g>> {
        self.exclusive
    }

    /// No locks.
    #[inline]
    pub(crate) fn none(keyspace: &'g Keyspace) -> Locks<'g> {
        Locks {
            keyspace,
            first: None,
            more: Vec::new(),
            is_ascending: true,
            last: 0,
            exclusive: None,
            reservation: None,
        }
    }
    /// Takes the lock that a command of one key needs, when none is held.
    #[inline]
    pub(crate) fn set_only(&mut self, guard: SlotGuard<'g>) {
        self.first = Some(guard);
    }

    /// Unlocks all.
    #[inline(always)] // for nearly all there is one
    pub fn release(&mut self) {
        // With a reservation there is no first.
        if self.first.take().is_none() || !self.more.is_empty() {
            self.release_more();
        }
    }
    #[inline(never)]
    fn release_more(&mut self) {
        self.more.clear();
        self.reservation = None;
    }

    /// The guard of a slot. Panics when the slot is not among the locked: the key specs of the command are wrong.
    #[inline]
    pub fn guard(&mut self, slot: Slot) -> &mut SlotGuard<'g> {
        if !matches!(&self.first, Some(first) if first.slot() == slot) {
            return self.other_guard(slot);
        }
        self.first.as_mut().expect("looked at just now")
    }

    pub(crate) fn has_reservation(&self) -> bool {
        self.reservation.is_some()
    }

    /// As [`Locks::guard`], of the slot of a key of which is known which guard is its own.
    #[inline]
    pub(crate) fn guard_at(&mut self, at: At) -> &mut SlotGuard<'g> {
        match self.is_hinted(at) {
            true => self.nth_mut(at.guard as usize).expect("looked at just now"),
            false => self.guard(at.slot),
        }
    }
    /// The entry of a key, for reading. `touch` may set its clock.
    #[inline(always)]
    pub(crate) fn read(
        &mut self,
        at: At,
        db: u16,
        key: &[u8],
        touch: impl FnOnce(Entry<'_>),
    ) -> Option<Entry<'_>> {
        if !self.is_hinted(at) && self.reservation.is_some() {
            return self.read_reserved(at, db, key, touch);
        }
        self.guard_at(at).db(db).get(key, at.hash).inspect(|entry| touch(*entry))
    }
    #[cold]
    fn read_reserved(
        &mut self,
        at: At,
        db: u16,
        key: &[u8],
        touch: impl FnOnce(Entry<'_>),
    ) -> Option<Entry<'_>> {
        self.reservation.as_mut()?.read(at.slot, db, key, at.hash, touch)
    }
    /// Whether the guard that a place names is its slot's.
    #[inline]
    fn is_hinted(&self, at: At) -> bool {
        self.nth(at.guard as usize).is_some_and(|guard| guard.slot() == at.slot)
    }
    /// A guard by its number among all.
    #[inline]
    fn nth(&self, number: usize) -> Option<&SlotGuard<'g>> {
        if number == 0 { self.first.as_ref() } else { self.more.get(number - 1) }
    }
    #[inline]
    fn nth_mut(&mut self, number: usize) -> Option<&mut SlotGuard<'g>> {
        if number == 0 { self.first.as_mut() } else { self.more.get_mut(number - 1) }
    }

    /// Asks for the memory of the next keys, in stages, so that their reads overlap. Leaves out what is not locked. The first call is
    /// for those at the begin, others follow when [`Places::find_among`] says so.
    pub(crate) fn prefetch(&self, db: u16, places: &mut Places) {
        let end = places.more.len().min(places.asked + PREFETCHED);
        let ahead = &places.more[places.asked..end];
        places.asked = end;
        for places in ahead.chunks(AHEAD) {
            let places = places.iter().map(|place| place.at);
            let Some(reservation) = &self.reservation else {
                look_ahead(db, places.filter_map(|at| Some((self.held(at)?, at.hash))));
                continue;
            };
            let locked: SmallVec<[_; AHEAD]> =
                places.filter_map(|at| Some((reservation.try_lock(at.slot)?, at.hash))).collect();
            look_ahead(db, locked.iter().map(|(guard, hash)| (guard, *hash)));
        }
    }

    /// The guard of a key's slot, if it is locked by now.
    #[inline]
    fn held(&self, at: At) -> Option<&SlotGuard<'g>> {
        if self.is_hinted(at) { self.nth(at.guard as usize) } else { self.nth(self.number(at.slot)?) }
    }

    #[cold]
    fn other_guard(&mut self, slot: Slot) -> &mut SlotGuard<'g> {
        if let Some(ref mut reservation) = self.reservation {
            return reservation.guard(slot);
        }
        // A command looks several times at a key before it comes to the next.
        if self.more.get(self.last).is_some_and(|g| g.slot() == slot) {
            return &mut self.more[self.last];
        }
        if let Some(place) = place_among(&self.more, self.is_ascending, slot) {
            self.last = place;
            return &mut self.more[place];
        }
        assert!(self.exclusive.is_some(), "slot {slot} is not locked: a key outside the declared key specs");
        // A long exclusive command must not hold all slots that it passed.
        self.first = None;
        self.more.clear();
        self.first.insert(self.keyspace.lock_wait(slot))
    }

    /// Runs `f` on any slot, for commands that go through the keyspace. They hold no other lock: with others they
    /// run under the exclusive global lock.
    /// `Err(NeedsGate)`: the slot is held for long, by a script.
    pub fn visit<R>(&mut self, slot: Slot, f: impl FnOnce(&mut SlotGuard<'g>) -> R) -> Result<R, Error> {
        if self.exclusive.is_some() || self.holds(slot) {
            return Ok(f(self.guard(slot)));
        }
        assert!(self.first.is_none(), "waiting for a slot while another is held");
        Ok(f(&mut self.keyspace.lock_soon(slot).ok_or(Error::NeedsGate)?))
    }
}

/// Which of these guards is this slot's.
fn place_among(guards: &[SlotGuard<'_>], is_ascending: bool, slot: Slot) -> Option<usize> {
    const FEW: usize = 16; // among which to look at each is quicker
    if guards.len() <= FEW || !is_ascending {
        return guards.iter().position(|g| g.slot() == slot);
    }
    guards.binary_search_by_key(&slot, |g| g.slot()).ok()
}

/// Keys that go from stage to stage together: a choice, about as many as a core reads lines at a time.
const AHEAD: usize = 16;

/// Asks for the memory of keys, by the guards of their slots and their hashes.
#[inline]
fn look_ahead<'a>(db: u16, keys: impl Iterator<Item = (&'a SlotGuard<'a>, u64)>) {
    let mut begun: SmallVec<[LookAhead<'_>; AHEAD]> =
        keys.filter_map(|(guard, hash)| guard.db(db).look_ahead(hash)).collect();
    LookAhead::go_on(&mut begun);
}

#[cfg(test)]
mod tests {
    use super::places::Slots;
    use super::*;
    use crate::Args;
    use crate::spec::Handler;
    use storage::Ownership;

    const MANY: &crate::spec::Command =
        &crate::spec::Command { name: "many", ..crate::commands::string::MGET };

    fn places(keyspace: &Keyspace, args: Args) -> (Places, Slots) {
        let spec = crate::Table::new([MANY]).by_name(b"many").expect("just declared");
        assert!(matches!(spec.command.run, Handler::Keys(_)) && spec.is_plain_of_many);
        let mut places = Places::of(keyspace, spec, args, &[keyspace.key_ahead(args[1])]);
        let slots = places.number();
        (places, slots)
    }

    #[test]
    fn each_key_knows_the_guard_of_its_slot() {
        let keyspace = Keyspace::new(2, [1, 2]);
        let text: Vec<String> = (0..40).map(|i| format!("{{{}}}{i}", i % 17)).collect();
        let mut args: Vec<&[u8]> = vec![b"many"];
        args.extend(text.iter().map(|key| key.as_bytes()));
        let twice = [b"{3}twice".to_vec(), b"{3}twice".to_vec()];
        args.extend([twice[0].as_slice(), &twice[1], b""]);
        let (mut places, slots) = places(&keyspace, &args);
        assert!(slots.is_sorted_by(|a, b| a < b) && slots.len() == 18);
        let mut locks = Locks::take(&keyspace, &slots).expect("free");
        // Through them twice, as MSETNX goes.
        for key in args[1..].iter().chain(&args[1..]) {
            let (at, _) = places.find_among(key).expect("an argument");
            assert_eq!((at.slot, at.hash), (Slot::of_key(key), keyspace.hash(key)));
            assert_eq!(slots[at.guard as usize], at.slot);
            assert_eq!(locks.guard_at(at).slot(), at.slot);
            assert_eq!(locks.held(at).map(SlotGuard::slot), Some(at.slot));
        }
        assert!(places.find_among(b"other").is_none());
    }

    #[test]
    fn a_hint_that_is_wrong_misleads_nobody() {
        let keyspace = Keyspace::new(2, [1, 2]);
        let args: [&[u8]; 4] = [b"many", b"a", b"b", b"c"];
        let (mut found, slots) = places(&keyspace, &args);
        // Another slot is locked before theirs, so that all stand one further behind.
        let first = Slot::default();
        assert!(!slots.contains(&first));
        let mut locks = Locks::take(&keyspace, &[first]).expect("free");
        locks.prefetch(0, &mut found);
        assert!(locks.try_extend(&slots));
        locks.prefetch(1, &mut found);
        for key in &args[1..] {
            let (at, _) = found.find_among(key).expect("an argument");
            assert_eq!(locks.guard_at(at).slot(), Slot::of_key(key));
        }
        drop(locks);
        let closed = keyspace.gate().try_close().expect("nobody is inside");
        let mut locks = Locks::exclusive(&keyspace, &closed);
        locks.prefetch(0, &mut found);
        for key in &args[1..] {
            let (at, _) = found.find_among(key).expect("an argument");
            assert_eq!(locks.guard_at(at).slot(), at.slot);
            assert_eq!(locks.len(), 1);
        }
    }

    #[test]
    fn who_cannot_have_all_slots_has_none() {
        let keyspace = Keyspace::new(1, [1, 2]);
        let args: [&[u8]; 5] = [b"many", b"c", b"a", b"b", b"a"];
        let (mut places, slots) = places(&keyspace, &args);
        let mut locks = Locks::none(&keyspace);
        for slot in &slots {
            let mut held = keyspace.lock(*slot).expect("free");
            assert!(!locks.try_take(&mut places, 0) && locks.is_empty());
            held.state_mut().ownership = Ownership::Paused;
            drop(held);
            assert!(!locks.try_take(&mut places, 0) && locks.is_empty());
            keyspace.lock(*slot).expect("free").state_mut().ownership = Ownership::Serving;
        }
        assert!(locks.try_take(&mut places, 0));
        assert_eq!(locks.len(), slots.len());
        locks.release();
        assert!(Locks::take(&keyspace, &slots).is_ok());
    }

    #[test]
    fn keys_know_their_guards_in_whatever_order_they_were_locked() {
        let keyspace = Keyspace::new(2, [1, 2]);
        let text: Vec<String> = (0..60).map(|i| format!("{{{}}}{i}", i % 23)).collect();
        let mut args: Vec<&[u8]> = vec![b"many"];
        args.extend(text.iter().map(|key| key.as_bytes()));
        let (mut places, slots) = places(&keyspace, &args);
        assert_eq!(places.common_slot(), None);
        let mut locks = Locks::none(&keyspace);
        assert!(locks.try_take(&mut places, 0));
        // One more behind them, wherever it belongs.
        let other = Slot::default();
        assert!(!slots.contains(&other) && !locks.holds(other) && locks.try_extend(&[other]));
        locks.prefetch(0, &mut places);
        for key in &args[1..] {
            let (at, _) = places.find_among(key).expect("an argument");
            assert_eq!(locks.number(at.slot), Some(at.guard as usize));
            assert_eq!(locks.guard_at(at).slot(), Slot::of_key(key));
            assert_eq!(locks.guard(at.slot).slot(), at.slot);
        }
        assert_eq!((locks.len(), locks.guard(other).slot()), (slots.len() + 1, other));
    }

    #[test]
    fn a_common_slot_is_that_of_all_keys() {
        let keyspace = Keyspace::new(1, [1, 2]);
        let slot_of = |args: Args| places(&keyspace, args).0.common_slot();
        assert_eq!(slot_of(&[b"many", b"{a}1", b"a", b"{a}2"]), Some(Slot::of_key(b"a")));
        assert_eq!(slot_of(&[b"many", b"a", b"{a}2", b"b"]), None);
    }

    #[test]
    fn memory_is_asked_for_under_locks_whatever_is_there() {
        let keyspace = Keyspace::new(2, [1, 2]);
        let text: Vec<String> = (0..300).map(|i| format!("{{{}}}{i}", i % 7)).collect();
        let mut args: Vec<&[u8]> = vec![b"many"];
        args.extend(text.iter().map(|key| key.as_bytes()));
        let (mut found, slots) = places(&keyspace, &args);
        let mut locks = Locks::take(&keyspace, &slots).expect("free");
        for key in args[1..].iter().step_by(2) {
            let mut db = locks.guard(Slot::of_key(key)).db_mut(0);
            db.set_str(key, keyspace.hash(key), b"v", storage::Expiry::None);
        }
        locks.prefetch(0, &mut found);
        locks.prefetch(1, &mut found);
        for (i, key) in args[1..].iter().enumerate() {
            let is_there = locks.guard(Slot::of_key(key)).db(0).get(key, keyspace.hash(key)).is_some();
            assert_eq!(is_there, i % 2 == 0);
        }
    }

    #[test]
    fn one_key_of_a_command_for_many_needs_no_list() {
        let keyspace = Keyspace::new(2, [1, 2]);
        let args: &[&[u8]] = &[b"many", b"key"];
        let (mut places, slots) = places(&keyspace, args);
        let slot = Slot::of_key(b"key");
        assert_eq!((&slots[..], places.common_slot(), places.more.capacity()), (&[slot][..], Some(slot), 0));
        assert_eq!(places.find_only(args[1]).map(|at| at.hash), Some(keyspace.hash(b"key")));
        let mut locks = Locks::none(&keyspace);
        assert!(locks.try_take(&mut places, 0) && locks.holds(slot));
    }
}
