//! Keys under lock: lookups with expiry, changes with what follows from them (watchers, waiters, notifications,
//! the count of changes).

#[cfg(test)]
mod all_cold;
pub mod blocking;
pub mod budget;
pub mod cold_ahead;
mod databases;
pub mod effects;
mod events;
pub mod evict;
pub mod expire;
mod feeding;
pub mod guests;
pub mod index_check;
mod index_filling;
pub mod indexing;
pub(crate) mod limits;
pub mod lru;
mod messages;
pub(crate) mod notes;
#[doc(hidden)]
pub mod origin;
mod page_cache;
pub mod partners;
pub mod replace;
pub(crate) mod scan_cursor;
pub mod size_limit;
pub mod slot_delete;
pub mod survey;
#[cfg(test)]
pub(crate) mod touched;
pub mod waiters;
pub mod watched;

use crate::error::Error;
use crate::{Engine, Reusable};
use waiters::SlotWaiters;
use watched::Presence;

use crate::execute::exec_context::{ChangedKey, ExecContext, Host, YieldPoint};
use crate::execute::locks::{At, Locks, Place, Places};
use crate::execute::propagate::Unit;
use crate::feeds::Feeds;
use crate::regions::Regions;
use crate::regions::abroad::is_abroad;
pub(crate) use crate::regions::takeover::home_changes;
use crate::settings::{Settings, notify};
use crate::stats::Stats;
pub use budget::Budget;
pub use effects::Effects;
use events::Event;
pub(crate) use events::EventCount;
pub use events::publish_event;
use notes::Opening;
use proto::resp::Reply;
use proto::{ClusterView, SharedBytes, Slot};
pub use size_limit::SizeLimit;
pub use storage::Collection;
use storage::{
    Db, DbMut, Entry, EntryMut, Expiry, Hash, Keyspace, Kind, Ownership, SlotGuard, Value, ValueRef,
};

/// Flag of a slot: it is being copied to another shard, one slot at a time.
pub const SLOT_COPIED: u8 = 1;
/// Flag of a slot: a second system gets its commands as well.
pub const SLOT_MIRRORED: u8 = 2;
/// Flag of a slot: it is paused while MIGRATE sends some of its keys.
pub const SLOT_SENDS_KEYS: u8 = 4;
/// Flag of a slot: a transaction over several shards may hold it. [`storage::Holds`] knows.
pub const SLOT_HELD: u8 = 8;
/// Flag of a slot: who has paused it waits for the transaction that holds it.
pub const SLOT_AWAITS_HOLD: u8 = 16;

/// Whether this node may remove keys of a locked slot by itself, by expiry or eviction. While a slot arrives only its source removes
/// keys, which may have got more time there. While it is paused its keys are counted, or on their way.
pub(crate) fn may_remove_from(cluster: Option<&ClusterView>, guard: &SlotGuard<'_>) -> bool {
    let is_of_another = |view: &ClusterView| {
        view.owner(guard.slot()).is_some_and(|owner| owner.id != view.myself)
            && view.hint(guard.slot()).is_none_or(|hint| hint.to != view.myself)
    };
    guard.state().ownership != Ownership::Paused && !cluster.is_some_and(is_of_another)
}

/// Whether a key has its home in another region.
pub(crate) fn has_home_abroad(context: &ExecContext, key: &[u8]) -> bool {
    is_abroad(context.engine, context.settings, key)
}

#[inline]
fn regions_of(engine: &Engine) -> Option<&Regions> {
    engine.feed.regions().filter(|regions| regions.is_on())
}

/// Who puts something into the state of a slot for each write.
struct Listeners<'g> {
    regions: Option<&'g Regions>,
    feeds: Option<&'g Feeds>,
    /// Of the events that the feeds want.
    classes: u32,
}

impl<'g> Listeners<'g> {
    /// A replayed write brings its state along. What clients write at a replica has no entries.
    #[inline(always)]
    fn of(engine: &'g Engine, is_replayed: bool, is_replica: bool) -> Listeners<'g> {
        let state = engine.feed.slot_state();
        let regions = state.regions.filter(|regions| regions.is_on() && !is_replayed);
        let is_fed =
            |feeds: &&Feeds| feeds.is_on() && !is_replica && (!is_replayed || feeds.lacks_rule("C2"));
        let feeds = state.feeds.filter(is_fed);
        Listeners { regions, feeds, classes: feeds.map_or(0, Feeds::classes) }
    }
}

/// The keyspace as one command sees it.
pub struct Keys<'g> {
    pub locks: Locks<'g>,
    places: Places,
    pub engine: &'g Engine,
    pub settings: &'g Settings,
    pub db: u16,
    pub now_ms: i64,
    /// What an entry that is used now has for a clock, but under an LFU policy, where it depends on what it had.
    clock: Option<u32>,
    /// False on a replica and while a stream is applied: expired keys are hidden or kept, never removed.
    pub may_expire: bool,
    /// True while a stream is applied: an expired key is still there, its primary will delete it.
    pub sees_expired: bool,
    /// The command comes from a primary, which has carried it out.
    pub is_replayed: bool,
    /// Reads leave the access clock alone.
    pub is_no_touch: bool,
    /// Clients want to be told of keys that change.
    is_tracked: bool,
    /// Somebody wants to know which keys change: those clients, an index, or a change feed that has met one of its keys.
    pub(crate) is_noted: bool,
    /// The classes of events that subscribers or change feeds want.
    event_classes: u32,
    /// Regions or such a feed need to know when a command ends.
    pub(crate) has_notes: bool,
    /// `None`: there is no change feed, or another node has made the entries of what runs here (C2).
    pub(crate) feeds: Option<&'g Feeds>,
    /// Where changes are noted for other regions. `None`: the node is in no region, or another node has noted what runs here.
    pub(crate) regions: Option<&'g Regions>,
    /// The user may read keys that the command's arguments do not name.
    pub may_read_any: bool,
    /// The node is part of a cluster: what a command uses is in one slot.
    pub cluster: Option<&'g ClusterView>,
    /// The client sees the whole cluster as one server.
    pub is_for_all_nodes: bool,
    /// Another node asks, for one of its clients.
    pub is_hop: bool,
    /// See [`crate::spec::flag::ALL_OR_NOTHING`].
    pub is_probe: bool,
    /// The user of a search command may delete every key.
    may_delete_any: bool,
    pub yield_point: Option<&'g YieldPoint<'g>>,
    /// How much the command may look at here.
    pub size_limit: SizeLimit,
    /// A reply may be written when the locks are released.
    pub(crate) may_reply_unlocked: bool,
    /// What writes it then.
    pub(crate) unlocked_reply: Option<Box<dyn FnOnce(&mut Reply)>>,
    /// See [`ExecContext::input`].
    pub(crate) input: Option<&'g SharedBytes>,
    pub effects: Reusable<Effects>,
    pub unit: Reusable<Unit>,
    pub stats: &'g Stats,
}

/// An entry that was looked up, and what it takes to read its value.
struct Found<'k> {
    entry: Entry<'k>,
    effects: &'k mut Effects,
    keyspace: &'k Keyspace,
    db: u16,
    /// This look has set the access clock.
    is_touched: bool,
    /// Where this look was counted as a hit, if it was.
    counted: Option<&'k Stats>,
}

impl<'k> Found<'k> {
    /// The entry with its value.
    #[inline]
    fn with_value(self) -> Result<Entry<'k>, Error> {
        if self.entry.cold().is_none() { Ok(self.entry) } else { self.fetch() }
    }
    #[cold]
    fn fetch(self) -> Result<Entry<'k>, Error> {
        self.effects.has_rest = true;
        let found = self.effects.guests.fetched(self.keyspace, self.db, self.entry, self.is_touched);
        if let (Err(Error::Cold), Some(stats)) = (&found, self.counted) {
            // It will be counted when the command runs again.
            stats.hits.take_back();
        }
        found
    }
    /// What `of` finds in a value that is not in memory as one of this type. `Err`: it is of another type.
    #[inline(never)] // hits in memory are quicker without it
    fn other<T>(self, kind: Kind, of: impl FnOnce(ValueRef<'k>) -> Option<T>) -> Result<Option<T>, Error> {
        if self.entry.kind() != kind {
            return Err(Error::WrongType);
        }
        of(self.with_value()?.value()).map(Some).ok_or(Error::WrongType)
    }
}

/// Runs `f` on the collection of an entry; says as well whether it is empty afterwards. `Err`: it is of another type.
#[inline(always)] // as what it calls
fn change<C: Collection, R>(
    entry: &mut EntryMut<'_>,
    f: impl FnOnce(&mut C) -> R,
) -> Result<(R, bool), Error> {
    entry.change(|c: &mut C| (f(c), c.is_empty())).ok_or(Error::WrongType)
}

/// Counts a key that is not there.
fn miss(stats: &Stats, effects: &mut Effects, settings: &Settings, db: u16, key: &[u8]) {
    stats.misses.add(1);
    if settings.notify_keyspace_events & notify::KEY_MISS != 0 {
        effects.events.push(Event { name: "keymiss", db, key: key.to_vec(), fields: Vec::new() });
    }
}

/// Bytes; about 10 microseconds of freeing.
pub(crate) const FREED_HERE_MAX: usize = 64 * 1024;

/// Whether others would wait while a value is freed.
pub fn is_freed_later(value: &Value) -> bool {
    value.as_ref().outside_bytes() > FREED_HERE_MAX
}

#[doc(hidden)]
pub fn copy_of(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Str(v) => Value::str(v),
        ValueRef::List(v) => Value::List(v.clone()),
        ValueRef::Set(v) => Value::Set(v.clone()),
        ValueRef::Hash(v) => Value::Hash(v.clone()),
        ValueRef::ZSet(v) => Value::ZSet(v.clone()),
        ValueRef::Stream(v) => Value::Stream(Box::new(v.clone())),
        ValueRef::Array(v) => Value::Array(Box::new(v.clone())),
        ValueRef::Model(v) => Value::Model(Box::new(v.clone())),
        ValueRef::Cold(_) => panic!("who copies a value reads it first"),
    }
}

/// Fields of one hash that expire at once: some hundred microseconds of work.
pub const FIELDS_MAX: usize = 512;

/// Removes fields whose time has come: at most [`FIELDS_MAX`] of them, and all of `named`.
pub fn take_due(hash: &mut Hash, now_ms: i64, named: &[&[u8]]) -> Vec<Vec<u8>> {
    if hash.next_expiry().is_none_or(|at| at > now_ms) {
        return Vec::new();
    }
    let mut gone = hash.take_due(now_ms, FIELDS_MAX);
    for field in named {
        if hash.expiry(field).is_some_and(|at| at <= now_ms) && hash.remove(field) {
            gone.push(field.to_vec());
        }
    }
    gone
}

impl<'g> Keys<'g> {
    /// Borrows the worker's unit and list of effects; [`Keys::give_back`] returns them.
    #[inline]
    pub fn new(context: &mut ExecContext<'g>, locks: Locks<'g>, db: u16) -> Keys<'g> {
        Keys::of(context, locks, db, false)
    }

    /// As [`Keys::new`], also for commands that another node has carried out.
    #[inline(always)]
    pub(crate) fn of(
        context: &mut ExecContext<'g>,
        locks: Locks<'g>,
        db: u16,
        is_replayed: bool,
    ) -> Keys<'g> {
        let listeners = Listeners::of(context.engine, is_replayed, context.status.is_replica);
        Keys {
            locks,
            places: Places::default(),
            engine: context.engine,
            settings: context.settings,
            db,
            now_ms: context.now.wall.0,
            clock: lru::plain_clock(context.settings, context.now.wall.0),
            // While writes wait nothing is removed by itself either.
            may_expire: !context.status.is_replica
                && !context.status.is_paused
                && !context.settings.is_importing
                && !is_replayed,
            sees_expired: false,
            is_replayed,
            is_no_touch: false,
            is_tracked: context.is_tracked,
            is_noted: context.is_tracked || context.engine.search.is_on(),
            event_classes: context.settings.notify_keyspace_events | listeners.classes,
            has_notes: listeners.regions.is_some(),
            feeds: listeners.feeds,
            regions: listeners.regions,
            may_read_any: true,
            cluster: context.cluster,
            is_for_all_nodes: false,
            is_hop: false,
            is_probe: false,
            may_delete_any: true,
            yield_point: context.yield_point,
            size_limit: SizeLimit::at_scale(context.may_move, context.engine.keyspace.scale()),
            may_reply_unlocked: false,
            unlocked_reply: None,
            input: context.input,
            effects: context.local.effects.lend(),
            unit: context.local.unit.lend(),
            stats: context.stats,
        }
    }

    /// Looks whether keys that change are to be noted.
    #[inline]
    pub(crate) fn look_again(&mut self) {
        // Only a fast path looks again, and at a replica that takes no writes of clients.
        let listeners = Listeners::of(self.engine, self.is_replayed, false);
        self.is_noted = self.is_tracked || self.engine.search.is_on();
        self.event_classes = self.settings.notify_keyspace_events | listeners.classes;
        (self.has_notes, self.regions, self.feeds) =
            (listeners.regions.is_some(), listeners.regions, listeners.feeds);
    }

    /// Whether the slot waits for the keys of other regions. Until then none of its keys expires or is evicted.
    fn is_unfilled(engine: &Engine, slot: Slot) -> bool {
        regions_of(engine).is_some_and(|regions| regions.is_unfilled(slot))
    }

    /// Whether background work leaves the keys of a locked slot alone: it is unfilled, or a router holds it.
    pub(crate) fn must_stay(engine: &Engine, guard: &SlotGuard<'_>) -> bool {
        guard.state().flags & SLOT_HELD != 0 && engine.keyspace.holds().has(guard.slot())
            || Keys::is_unfilled(engine, guard.slot())
    }

    /// Ends a command: unlocks; what was removed and what is to be told goes to the host. Others may follow.
    #[inline(always)] // each command passes here: not called, it costs a GET one part in a hundred less
    pub fn release(&mut self, context: &mut ExecContext<'g>) {
        if self.is_noted {
            self.index_changes();
            self.tell_changes(context.host);
        }
        self.release_unnoted(context);
    }
    /// As [`Keys::release`], where nobody wants to know which keys change.
    #[inline(always)]
    pub(crate) fn release_unnoted(&mut self, context: &mut ExecContext<'g>) {
        if self.effects.has_more() {
            self.carry_out(context);
        } else {
            self.locks.release();
        }
        self.unit.clear();
        self.effects.dirty = 0;
    }
    /// Does early what [`Keys::release`] does before it unlocks.
    pub(crate) fn tell_listeners(&mut self, host: &mut dyn Host) {
        if self.is_noted {
            self.index_changes();
            self.tell_changes(host);
        }
        self.publish_messages(host);
    }
    /// A transaction may have made its client the first that tracks keys.
    pub(crate) fn begin_tracking(&mut self) {
        (self.is_tracked, self.is_noted) = (true, true);
    }
    #[cold]
    fn carry_out(&mut self, context: &mut ExecContext<'g>) {
        self.publish_messages(context.host);
        self.locks.release();
        self.effects.carry_out(context.host);
        if std::mem::take(&mut self.effects.has_rest) {
            let may_return = !self.is_no_touch && !evict::is_over(context);
            self.effects.guests.leave(&self.engine.keyspace, self.settings, self.now_ms, may_return);
        }
        if std::mem::take(&mut self.effects.is_emptied) {
            context.host.emptied(self.locks.closed().expect("who empties everything has closed the gate"));
        }
    }

    /// As [`Keys::release`], and hands back what was borrowed.
    #[inline]
    pub fn give_back(&mut self, context: &mut ExecContext<'g>) {
        self.release(context);
        context.local.unit = self.unit.lend();
        context.local.effects = self.effects.lend();
    }

    /// Tells clients of what changed while no other command can read it: a client that reads it later is remembered again.
    #[cold]
    pub(crate) fn tell_changes(&mut self, host: &mut dyn Host) {
        let effects = &mut *self.effects;
        if !effects.changed.is_empty() {
            host.invalidate(&effects.changed);
            effects.changed.clear();
        }
        if std::mem::take(&mut effects.is_flushed) {
            host.invalidate_all();
        }
    }

    /// The command comes from a primary or a file, and cannot be refused. That of a slot move can: it comes with a view of the cluster.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_replayed && self.cluster.is_none()
    }

    /// For a read with the flag DETACHES that needs its keys no more. False: they stay locked.
    pub(crate) fn unlock_early(&mut self) -> bool {
        // A client that tracks a key is remembered under its lock.
        let may_unlock = self.may_reply_unlocked && !self.is_tracked && self.unit.is_empty();
        if may_unlock {
            self.locks.release();
        }
        may_unlock
    }

    /// Whether commands give up that meet a value which is not in memory. Returns what held before.
    pub(crate) fn set_gives_up(&mut self, gives_up: bool) -> bool {
        std::mem::replace(&mut self.effects.guests.gives_up, gives_up)
    }

    /// Whether a read may keep what it has worked out beside the value: not on a replica, whose values are those of its
    /// primary, and not in a region, where that would be a write.
    pub fn may_cache(&self) -> bool {
        (self.may_expire || self.sees_expired) && self.regions.is_none()
    }

    /// Takes the places of the command that runs next.
    #[inline]
    pub(crate) fn set_places(&mut self, places: Places) {
        self.places = places;
    }
    /// As [`Keys::set_places`], the place of the only key of a command.
    #[inline]
    pub(crate) fn set_only_place(&mut self, place: Place) {
        self.places.set_only(place);
    }
    /// The places of the command before, to be filled again.
    #[inline]
    pub(crate) fn lend_places(&mut self) -> Places {
        std::mem::take(&mut self.places)
    }
    /// As [`Keys::set_places`], whose slots are locked: asks for the memory of several keys at a time.
    #[inline]
    pub(crate) fn take_places(&mut self, mut places: Places) {
        if places.is_many() {
            self.locks.prefetch(self.db, &mut places);
        }
        self.set_places(places);
    }

    /// Locks the slot of a key that is not among the command's arguments, which no command may use before. `Err`: another holds
    /// it, or so many are locked that taking the exclusive global lock is cheaper; the command, which must not have changed
    /// anything yet, hands the error on and runs again under the exclusive global lock. For commands with
    /// [`crate::spec::flag::ANY_KEY`].
    pub fn reach(&mut self, key: &[u8]) -> Result<(), Error> {
        #[cfg(test)]
        touched::allow(key);
        const SLOTS_MAX: usize = 256; // a choice: inserting among more of them begins to cost
        const SPINS_MAX: usize = 200; // a choice: some microseconds
        let slot = [Slot::of_key(key)];
        if self.locks.closed().is_some() || self.locks.holds(slot[0]) {
            return Ok(());
        }
        let may_more = self.locks.len() < SLOTS_MAX;
        let is_locked = may_more
            && (0..SPINS_MAX).any(|_| {
                let is_locked = self.locks.try_extend(&slot);
                if !is_locked {
                    std::hint::spin_loop();
                }
                is_locked
            });
        if is_locked { Ok(()) } else { Err(Error::NeedsGate) }
    }

    /// What the command uses has to be in one slot: others may be another node's.
    pub fn is_in_one_slot(&self) -> bool {
        self.cluster.is_some_and(|view| !(self.is_for_all_nodes && view.has_all_slots(view.my_primary())))
    }

    /// Where a key is.
    #[inline(always)] // nearly all it does is two comparisons
    pub(crate) fn place(&mut self, key: &[u8]) -> At {
        #[cfg(test)]
        touched::note(key);
        match self.places.find_only(key) {
            Some(at) => at,
            None => self.place_among(key),
        }
    }
    /// Where a key is that is not the command's only one.
    #[inline(never)] // inlined it takes registers from all who ask for places
    fn place_among(&mut self, key: &[u8]) -> At {
        let Some((at, is_due)) = self.places.find_among(key) else {
            return self.engine.keyspace.key_ahead(key).into();
        };
        if is_due {
            self.locks.prefetch(self.db, &mut self.places);
        }
        at
    }

    #[inline(always)]
    fn db(&mut self, key: &[u8]) -> (Db<'_>, u64) {
        let at = self.place(key);
        (self.locks.guard_at(at).db(self.db), at.hash)
    }
    #[inline(always)]
    fn db_mut(&mut self, key: &[u8], opening: Opening) -> (DbMut<'_>, u64) {
        self.note_opening(key, opening);
        let at = self.place(key);
        (self.locks.guard_at(at).db_mut(self.db), at.hash)
    }

    /// Whether the key may be one that has expired; false for every key of a slot in which none has.
    #[inline(always)]
    fn may_be_due(&mut self, at: At) -> bool {
        let db = self.locks.guard_at(at).db(self.db);
        db.expires_len() != 0 && !self.sees_expired && db.next_expiry() <= self.now_ms
    }

    /// Whether the key is there and has not expired. An expired one is removed where this node may.
    pub fn exists(&mut self, key: &[u8]) -> bool {
        let now_ms = self.now_ms;
        let at = self.place(key);
        let expire = match self.locks.read(at, self.db, key, |_| {}) {
            None => return false,
            Some(entry) => entry.expire_ms(),
        };
        if self.sees_expired || expire.is_none_or(|at| at > now_ms) {
            return true;
        }
        let may_expire = self.may_expire && !is_abroad(self.engine, self.settings, key);
        if may_expire && may_remove_from(self.cluster, self.locks.guard_at(at)) {
            self.expire(key);
        }
        false
    }

    /// What is at a key, without removing it if its time has come.
    pub fn presence(&mut self, key: &[u8]) -> Presence {
        let now_ms = self.now_ms;
        let (db, hash) = self.db(key);
        match db.get(key, hash).map(|e| e.expire_ms()) {
            None => Presence::Absent,
            Some(Some(at)) if at <= now_ms => Presence::Expired,
            Some(_) => Presence::Live,
        }
    }

    /// Removes a key whose time has come, as a write of its own.
    pub fn expire(&mut self, key: &[u8]) {
        self.will_expire(key);
        self.unlink(key, Opening::Expired);
        let verb: &[u8] = if self.settings.lazyfree_lazy_expire { b"UNLINK" } else { b"DEL" };
        self.unit.push_expired(self.db, &[verb, key]);
        self.stats.expired.add(1);
        // It is no change of the command that met the key, which may yet fail or give up.
        self.tell_watchers(key);
        self.event(key, notify::EXPIRED, "expired");
        if let Some(change) = self.effects.changed.last_mut() {
            change.is_own = false;
        }
    }

    /// The time as of which fields of hashes are looked at: those that have expired by then are hidden. While a stream is
    /// applied, none are.
    #[inline]
    pub fn fields_at(&self) -> i64 {
        if self.sees_expired { i64::MIN } else { self.now_ms }
    }

    /// Removes fields of the hash at a key whose time has come, as a write of its own: a number of them, and all of `named`.
    /// Nothing on a replica. Returns how many.
    pub fn expire_fields(&mut self, key: &[u8], named: &[&[u8]]) -> usize {
        let now_ms = self.now_ms;
        let is_due = self.may_expire
            && match self.peek(key).map(|entry| entry.value()) {
                Some(ValueRef::Hash(hash)) => hash.next_expiry().is_some_and(|at| at <= now_ms),
                _ => false,
            };
        if !is_due {
            return 0;
        }
        self.event(key, notify::HASH, "hexpired");
        self.will_take_due(key, named.iter().copied());
        let gone = self.update(key, |hash: &mut Hash| take_due(hash, now_ms, named));
        let gone = gone.expect("it is a hash").expect("it is there");
        self.fields_expired(key, &gone);
        gone.len()
    }

    /// Says that fields of the hash at a key have expired and are gone; the event has been told.
    pub fn fields_expired(&mut self, key: &[u8], fields: &[Vec<u8>]) {
        self.stats.expired_fields.add(fields.len() as u64);
        self.name_fields(fields);
        self.note_run_out(key, fields);
        self.tell_watchers(key);
        if let Some(change) = self.effects.changed.last_mut() {
            change.is_own = false;
        }
        let mut args: Vec<&[u8]> = vec![b"HDEL", key];
        args.extend(fields.iter().map(Vec::as_slice));
        self.unit.push_expired(self.db, &args);
    }

    /// The entry of a key for reading, which counts as a hit or a miss.
    #[inline]
    pub fn read(&mut self, key: &[u8]) -> Result<Option<Entry<'_>>, Error> {
        let in_memory = |entry: Entry<'_>| entry.cold().is_none();
        self.find(key, |entry| in_memory(entry).then_some(entry), |found| found.fetch().map(Some))
    }
    /// As [`Keys::read`], for those who do not ask for the value: that may be in the store ([`ValueRef::Cold`]).
    pub fn look(&mut self, key: &[u8]) -> Option<Entry<'_>> {
        self.find(key, Some, |found| Ok(Some(found.entry))).expect("nothing is read")
    }
    /// Elements of the value at a key, or bytes of a string; 0: there is none. `Err` when it is of another type.
    pub fn count(&mut self, key: &[u8], kind: Kind) -> Result<u64, Error> {
        match self.look(key) {
            None => Ok(0),
            Some(entry) if entry.kind() == kind => Ok(entry.value().elements()),
            Some(_) => Err(Error::WrongType),
        }
    }

    /// Looks a key up, which counts as a hit or a miss. `of`: what is asked for, if the entry has it; else it is for `other`, who gets
    /// what it takes to read the value.
    #[inline(always)] // its closures are as small as what they find
    fn find<'k, T>(
        &'k mut self,
        key: &[u8],
        of: impl FnOnce(Entry<'k>) -> Option<T>,
        other: impl FnOnce(Found<'k>) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let at = self.place(key);
        if self.may_be_due(at) {
            return self.find_due(key, at, of, other);
        }
        self.find_at(key, at, true, of, other)
    }
    /// As [`Keys::find`], a key that may have expired. Apart, so that the others look for their slot once.
    #[cold]
    fn find_due<'k, T>(
        &'k mut self,
        key: &[u8],
        at: At,
        of: impl FnOnce(Entry<'k>) -> Option<T>,
        other: impl FnOnce(Found<'k>) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        if !self.exists(key) {
            miss(self.stats, &mut self.effects, self.settings, self.db, key);
            return Ok(None);
        }
        self.find_at(key, at, true, of, other)
    }
    #[inline(always)]
    fn find_at<'k, T>(
        &'k mut self,
        key: &[u8],
        at: At,
        is_counted: bool,
        of: impl FnOnce(Entry<'k>) -> Option<T>,
        other: impl FnOnce(Found<'k>) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let Keys { locks, stats, effects, engine, settings, db, now_ms, clock, is_no_touch, .. } = self;
        let touch = |entry: Entry<'_>| {
            if !*is_no_touch {
                entry.set_clock(
                    clock.unwrap_or_else(|| lru::after_use(settings, entry.clock(), *now_ms, false)),
                );
            }
        };
        let Some(entry) = locks.read(at, *db, key, touch) else {
            if is_counted {
                miss(stats, effects, settings, *db, key);
            }
            return Ok(None);
        };
        if is_counted {
            stats.hits.add(1);
        }
        match of(entry) {
            Some(found) => Ok(Some(found)),
            None => {
                let counted = is_counted.then_some(*stats);
                other(Found {
                    entry,
                    effects,
                    keyspace: &engine.keyspace,
                    db: *db,
                    is_touched: true,
                    counted,
                })
            }
        }
    }

    /// The entry of a key for writing, with its value in memory; its access clock is set. Does not count as a hit or a miss, as in
    /// Redis.
    pub fn write(&mut self, key: &[u8]) -> Result<Option<EntryMut<'_>>, Error> {
        self.write_inlined(key)
    }
    /// For a loop over keys that changes little in each. The entry is then not returned through memory.
    #[inline(always)]
    pub(crate) fn write_inlined(&mut self, key: &[u8]) -> Result<Option<EntryMut<'_>>, Error> {
        let at = self.place(key);
        if self.may_be_due(at) && !self.exists(key) {
            return Ok(None);
        }
        self.note_opening(key, Opening::Value);
        let Keys { locks, settings, db, now_ms, clock, is_no_touch, effects, engine, .. } = self;
        let Some(mut entry) = locks.guard_at(at).db_mut(*db).into_entry(key, at.hash) else {
            return Ok(None);
        };
        if entry.read().cold().is_some() {
            let fetched = effects.guests.take(&engine.keyspace, *db, entry.read())?;
            entry.warm(fetched);
        }
        if !*is_no_touch {
            let old = entry.read();
            old.set_clock(clock.unwrap_or_else(|| lru::after_use(settings, old.clock(), *now_ms, true)));
        }
        Ok(Some(entry))
    }

    /// As [`Keys::look`] without statistics and access clock: TTL, TYPE, OBJECT, EXISTS.
    pub fn peek(&mut self, key: &[u8]) -> Option<Entry<'_>> {
        let at = self.place(key);
        if self.may_be_due(at) && !self.exists(key) {
            return None;
        }
        self.locks.read(at, self.db, key, |_| {})
    }
    /// The entry of a key, whether it has expired or not.
    pub(crate) fn stored(&mut self, key: &[u8]) -> Option<Entry<'_>> {
        let at = self.place(key);
        self.stored_at(key, at)
    }
    /// The same, for who knows its place.
    #[inline]
    pub(crate) fn stored_at(&mut self, key: &[u8], at: At) -> Option<Entry<'_>> {
        self.locks.read(at, self.db, key, |_| {})
    }
    /// As [`Keys::peek`], with the value. What the command has read before is there.
    pub fn peek_value(&mut self, key: &[u8]) -> Result<Option<Entry<'_>>, Error> {
        let at = self.place(key);
        if self.may_be_due(at) && !self.exists(key) {
            return Ok(None);
        }
        let Keys { locks, effects, engine, db, .. } = self;
        let entry = locks.read(at, *db, key, |_| {});
        entry
            .map(|entry| {
                Found {
                    entry,
                    effects,
                    keyspace: &engine.keyspace,
                    db: *db,
                    is_touched: false,
                    counted: None,
                }
                .with_value()
            })
            .transpose()
    }

    /// The string at a key. `Err` when it holds another type.
    #[inline]
    pub fn read_str(&mut self, key: &[u8]) -> Result<Option<&[u8]>, Error> {
        let of = |value| if let ValueRef::Str(bytes) = value { Some(bytes) } else { None };
        self.find(key, |entry| of(entry.value()), |found| found.other(Kind::Str, of))
    }

    /// As [`Keys::read_str`], for a command that changes the string. Does not count as a hit or a miss, as in Redis.
    pub(crate) fn read_str_to_change(&mut self, key: &[u8]) -> Result<Option<&[u8]>, Error> {
        let at = self.place(key);
        if self.may_be_due(at) && !self.exists(key) {
            return Ok(None);
        }
        let of = |value| if let ValueRef::Str(bytes) = value { Some(bytes) } else { None };
        self.find_at(key, at, false, |entry| of(entry.value()), |found| found.other(Kind::Str, of))
    }

    /// The collection at a key. `Err` when it holds another type.
    pub fn read_as<C: Collection + 'static>(&mut self, key: &[u8]) -> Result<Option<&C>, Error> {
        self.find(key, |entry| C::of(entry.value()), |found| found.other(C::KIND, C::of))
    }

    /// Runs `f` on the collection at a key; `None` when there is none. Removes the key if the collection is empty
    /// afterwards. `Err` when the key holds another type.
    pub fn update<C: Collection, R>(
        &mut self,
        key: &[u8],
        f: impl FnOnce(&mut C) -> R,
    ) -> Result<Option<R>, Error> {
        if C::KIND == Kind::Hash {
            // It may lose its last fields.
            self.note_last_value(key);
        }
        let Some(mut entry) = self.write(key)? else { return Ok(None) };
        let (result, is_empty) = change(&mut entry, f)?;
        drop(entry);
        if is_empty {
            self.drop_all(key);
        }
        Ok(Some(result))
    }

    /// As [`Keys::update`], on a new collection where there is none. A collection that stays empty is not kept.
    pub fn update_or_new<C: Collection + Default, R>(
        &mut self,
        key: &[u8],
        f: impl FnOnce(&mut C) -> R,
    ) -> Result<R, Error> {
        let Some(mut entry) = self.write(key)? else { return Ok(self.make(key, f)) };
        let (result, is_empty) = change(&mut entry, f)?;
        drop(entry);
        if is_empty {
            self.drop_all(key);
        }
        Ok(result)
    }

    fn make<C: Collection + Default, R>(&mut self, key: &[u8], f: impl FnOnce(&mut C) -> R) -> R {
        let mut collection = C::default();
        let result = f(&mut collection);
        if !collection.is_empty() {
            self.store(key, collection.into_value(), None);
        }
        result
    }

    /// Removes the collection at a key, of which nothing is to be left. The caller has said [`Keys::changed`].
    pub fn drop_all(&mut self, key: &[u8]) {
        self.unlink(key, Opening::Value);
        self.event(key, notify::GENERIC, "del");
    }

    /// Puts a string at a key, whatever was there. The caller says [`Keys::changed`].
    pub fn store_str(&mut self, key: &[u8], value: &[u8], expiry: Expiry) {
        self.note_stored(key, || Kind::Str);
        self.put_str(key, value, expiry);
    }
    /// As [`Keys::store_str`], a string that was made from the one before. Subscribers are not told that it was overwritten.
    pub(crate) fn renew_str(&mut self, key: &[u8], value: &[u8], expiry: Expiry) {
        self.note_if_new(key);
        self.put_str(key, value, expiry);
    }
    #[inline(always)] // it is nearly all of SET
    fn put_str(&mut self, key: &[u8], value: &[u8], expiry: Expiry) {
        let shared = self.shared(value);
        let (mut db, hash) =
            self.db_mut(key, if matches!(expiry, Expiry::Keep) { Opening::Value } else { Opening::Both });
        let old = match shared {
            None => db.set_str(key, hash, value, expiry),
            Some(string) => db.set_shared_str(key, hash, string, expiry),
        };
        if let Some(old) = old {
            self.discard(old);
        }
    }

    /// Refers to a part of the command that is nearly all of it; `None`: it is to be copied.
    #[inline]
    pub(crate) fn shared(&self, part: &[u8]) -> Option<SharedBytes> {
        self.input.and_then(|input| input.part(part))
    }

    /// Sets the access clock of a key that is there.
    pub fn set_clock(&mut self, key: &[u8], clock: u32) {
        let (db, hash) = self.db(key);
        if let Some(entry) = db.get(key, hash) {
            entry.set_clock(clock);
        }
    }

    /// Appends to the string at a key, which is there. The caller says [`Keys::changed`].
    pub fn append_str(&mut self, key: &[u8], tail: &[u8]) -> Result<(), Error> {
        let limit = self.size_limit;
        if let Some(mut entry) = self.write(key)? {
            limit.check_bytes(entry.read().bytes_shared())?;
            entry.append(tail);
        }
        Ok(())
    }

    /// Writes `patch` at `offset` into the string at a key, which is made and filled with zeros as needed.
    /// The caller says [`Keys::changed`].
    pub fn overwrite_str(&mut self, key: &[u8], offset: usize, patch: &[u8]) -> Result<(), Error> {
        let end = offset + patch.len();
        self.update_str(key, end, |bytes| bytes[offset..end].copy_from_slice(patch))?;
        Ok(())
    }

    /// Runs `f` on the string at a key, made and filled up with zeros to `len_min` bytes as needed; gives what `f` gives and
    /// whether the string has grown. `Err` when the key holds another type, or much would be copied here: nothing has changed. The
    /// caller says [`Keys::changed`].
    pub fn update_str<R>(
        &mut self,
        key: &[u8],
        len_min: usize,
        f: impl FnOnce(&mut [u8]) -> R,
    ) -> Result<(R, bool), Error> {
        let limit = self.size_limit;
        if let Some(mut entry) = self.write(key)? {
            let ValueRef::Str(old) = entry.read().value() else { return Err(Error::WrongType) };
            let len = old.len();
            limit.check_bytes(entry.read().bytes_shared())?;
            return Ok((f(entry.resize_str(len.max(len_min))), len < len_min));
        }
        self.note_if_new(key);
        let (mut db, hash) = self.db_mut(key, Opening::Value);
        db.set_str(key, hash, b"", Expiry::None);
        let mut entry = db.get_mut(key, hash).expect("just made");
        Ok((f(entry.resize_str(len_min)), true))
    }

    /// Puts a value at a key, whatever was there. The caller says [`Keys::changed`].
    pub fn store(&mut self, key: &[u8], value: Value, expire_ms: Option<i64>) {
        self.note_stored(key, || value.as_ref().kind());
        self.renew(key, value, expire_ms);
    }
    /// As [`Keys::store`], a value that was made from the one before.
    #[inline]
    pub(crate) fn renew(&mut self, key: &[u8], value: Value, expire_ms: Option<i64>) {
        let (mut db, hash) = self.db_mut(key, Opening::Both);
        if let Some(old) = db.insert(key, hash, value, expire_ms) {
            self.discard(old);
        }
    }

    /// Tells subscribers of a key that is about to get a value of this type, whatever it had.
    #[inline]
    fn note_stored(&mut self, key: &[u8], kind: impl FnOnce() -> Kind) {
        const CLASSES: u32 = notify::NEW | notify::OVERWRITTEN | notify::TYPE_CHANGED | notify::EXPIRED;
        if self.event_classes & CLASSES != 0
            && (self.settings.notify_keyspace_events & CLASSES != 0
                || self.feeds.is_some_and(|feeds| feeds.may_cover(key)))
        {
            self.tell_stored(key, kind());
        }
    }
    #[inline(never)]
    fn tell_stored(&mut self, key: &[u8], kind: Kind) {
        let at = self.place(key);
        // It needs no DEL, which could come behind what the command has replayed already.
        let is_expired = self.may_be_due(at) && self.presence(key) == Presence::Expired;
        if is_expired {
            self.note_last_value(key);
            self.stats.expired.add(1);
            self.event(key, notify::EXPIRED, "expired");
        }
        if self.event_classes & (notify::NEW | notify::OVERWRITTEN | notify::TYPE_CHANGED) != 0 {
            match self.stored_at(key, at).filter(|_| !is_expired).map(|old| old.kind()) {
                None => self.event(key, notify::NEW, "new"),
                old => self.overwritten(key, old, kind),
            }
        }
    }
    /// Tells subscribers that a value has taken the place of another, if there was one.
    pub(crate) fn overwritten(&mut self, key: &[u8], old: Option<Kind>, new: Kind) {
        let Some(old) = old else { return };
        self.event(key, notify::OVERWRITTEN, "overwritten");
        if old != new {
            self.event(key, notify::TYPE_CHANGED, "type_changed");
        }
    }

    /// Tells subscribers of a key that is about to be made.
    #[inline]
    fn note_if_new(&mut self, key: &[u8]) {
        if self.event_classes & notify::NEW != 0 {
            self.tell_if_new(key);
        }
    }
    #[inline(never)]
    fn tell_if_new(&mut self, key: &[u8]) {
        let (db, hash) = self.db(key);
        if db.get(key, hash).is_none() {
            self.event(key, notify::NEW, "new");
        }
    }

    /// Removes a key, and says nothing about it: the caller says [`Keys::changed`].
    pub fn take(&mut self, key: &[u8]) -> Result<Option<Value>, Error> {
        if self.write(key)?.is_none() {
            return Ok(None);
        }
        let (mut db, hash) = self.db_mut(key, Opening::Value);
        Ok(db.remove(key, hash))
    }

    /// Removes a key and says so with a `del` event. False: it was not there.
    pub fn delete(&mut self, key: &[u8]) -> bool {
        let is_there = self.delete_quietly(key);
        if is_there {
            self.changed(key, notify::GENERIC, "del");
        }
        is_there
    }

    /// Removes a key and frees its value. The caller says [`Keys::changed`].
    pub fn delete_quietly(&mut self, key: &[u8]) -> bool {
        if !self.exists(key) {
            self.note_missing(key);
            return false;
        }
        self.unlink(key, Opening::Value);
        true
    }

    #[inline]
    fn unlink(&mut self, key: &[u8], opening: Opening) {
        self.note_last_value(key);
        let (mut db, hash) = self.db_mut(key, opening);
        if let Some(value) = db.unlink(key, hash) {
            self.discard(value);
        }
    }

    /// Frees a value: here if it is small, elsewhere if it is not.
    fn discard(&mut self, value: Value) {
        if is_freed_later(&value) {
            self.effects.garbage.push(Box::new(value));
        }
    }

    /// Sets or removes (`None`) the expiry time of a key. False: no such key.
    pub fn set_expire(&mut self, key: &[u8], at_ms: Option<i64>) -> bool {
        let (mut db, hash) = self.db_mut(key, Opening::Expiry);
        db.set_expire(key, hash, at_ms)
    }

    /// Says that a key changed: watchers see it, clients that wait for it are served, subscribers are told, and the
    /// command is replayed elsewhere.
    #[inline]
    pub fn changed(&mut self, key: &[u8], class: u32, event: &'static str) {
        #[cfg(test)]
        touched::note_change(key);
        self.effects.dirty += 1;
        self.tell_watchers(key);
        self.event(key, class, event);
    }

    /// As [`Keys::changed`] without counting a further change or telling an event.
    #[inline]
    pub fn touched(&mut self, key: &[u8]) {
        self.tell_watchers(key);
        self.note_for_feeds(key, None);
    }

    /// Counts changes of a key that only change feeds are told of, such as those of a stream's groups.
    pub(crate) fn changed_quietly(&mut self, key: &[u8], count: u64) {
        self.effects.dirty += count;
        if count > 0 {
            let at = self.place(key);
            self.locks.guard_at(at).state_mut().count_write();
            self.note_for_feeds(key, None);
        }
    }

    /// Tells of a change those who need no event for it: indexes, and clients that cache, watch or wait.
    #[inline]
    fn tell_watchers(&mut self, key: &[u8]) {
        let at = self.place(key);
        if self.is_noted {
            self.note_change(key);
        }
        let state = self.locks.guard_at(at).state_mut();
        state.count_write();
        if state.side.is_some() {
            self.tell_side(at, key);
        }
    }

    /// Lets those who wait for a key look again, where nothing changed for anybody else.
    pub fn serve_waiters(&mut self, key: &[u8]) {
        if self.is_awaited(key) {
            self.effects.ready.push((self.db, key.to_vec()));
        }
    }

    /// Whether a client is blocked on a key.
    pub(crate) fn is_awaited(&mut self, key: &[u8]) -> bool {
        let (slot, db) = (Slot::of_key(key), self.db);
        self.locks.guard(slot).state().side.is_some() && self.side(slot).has_waiters(db, key)
    }

    #[cold]
    fn note_change(&mut self, key: &[u8]) {
        self.note_indexed(key);
        if self.is_tracked {
            self.effects.changed.push(ChangedKey { key: key.to_vec(), is_own: true });
        }
    }

    /// Tells those who watch a key that changed and those who wait for it.
    #[inline(never)]
    fn tell_side(&mut self, at: At, key: &[u8]) {
        let db = self.db;
        let state = self.locks.guard_at(at).state_mut();
        if let Some(side) = state.side.as_mut().and_then(|s| s.downcast_mut::<SlotWaiters>()) {
            let is_watched = side.is_watched(db, key);
            if side.has_waiters(db, key) {
                self.effects.ready.push((db, key.to_vec()));
            }
            if is_watched {
                self.mark(at.slot, key);
            }
        }
    }

    #[cold]
    fn mark(&mut self, slot: Slot, key: &[u8]) {
        let (db, now) = (self.db, self.presence(key));
        // Whatever was there: it changed.
        self.side(slot).mark_watchers(db, key, Presence::Live, now);
    }

    /// Tells subscribers of keyspace notifications and change feeds, if they want this class.
    #[inline]
    pub fn event(&mut self, key: &[u8], class: u32, name: &'static str) {
        if self.event_classes & class != 0 {
            self.note_event(key, class, name);
        }
    }

    /// What lives beside the slot of `key`: watchers and waiters; made on demand.
    pub fn side(&mut self, slot: Slot) -> &mut SlotWaiters {
        let state = self.locks.guard(slot).state_mut();
        let side = state.side.get_or_insert_with(|| {
            self.engine.keyspace.set_has_side(slot, true);
            Box::new(SlotWaiters::default())
        });
        side.downcast_mut::<SlotWaiters>().expect("only the engine uses the side of a slot")
    }
}
