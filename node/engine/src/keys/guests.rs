//! Values that were read from the store. They serve commands where they are, and go when those have ended: that a key is looked at
//! once is no reason to have its value in memory. One that is looked at again sooner than values leave memory stays there.
//!
//! A command that meets a value which is neither in memory, nor here, nor in the page cache gives up, since its thread waits for no
//! disk: see [`crate::Outcome::Cold`]. Whoever runs it has the value read, and runs it again.
//!
//! Invariant: a guest counts only while the entry of its key names the place where it was read.

use super::page_cache::PageCache;
use crate::{Error, Settings};
use proto::Slot;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry::Occupied;
use storage::cold::Place;
use storage::{Entry, Fetched, Keyspace, Tier, Wanted};

/// See the module's head. Nearly always there are none.
#[derive(Default)]
pub struct Guests {
    /// By where they were read.
    here: BTreeMap<Place, Guest>,
    /// Those that the present command has looked at.
    used: Vec<Place>,
    wanted: Vec<Wanted>,
    page_cache: Option<Box<PageCache>>,
    /// Commands give up where they would have to wait for the disk.
    pub gives_up: bool,
    /// One has waited for it.
    pub has_waited: bool,
}

struct Guest {
    /// The database of its key.
    db: u16,
    /// `None`: it cannot be read.
    value: Option<Fetched>,
    /// Commands that wait for it, or clients for which it was read.
    holders: u32,
    /// See [`Wanted::clock`].
    clock: Option<u32>,
    is_used: bool,
}

impl Guests {
    /// The entry with its value. `Err(Cold)`: it has to be read first. `is_touched`: the access clock was set for this look.
    pub(super) fn fetched<'a>(
        &'a mut self,
        keyspace: &Keyspace,
        db: u16,
        entry: Entry<'a>,
        is_touched: bool,
    ) -> Result<Entry<'a>, Error> {
        let Some(cold) = entry.cold() else { return Ok(entry) };
        let tier = keyspace.tier().expect("the value is there");
        let is_here = self.here.contains_key(&cold.place);
        if !is_here {
            let value = self.read_now(keyspace, db, entry, is_touched.then(|| entry.clock()))?;
            self.here.insert(cold.place, Guest::new(db, Some(value), 0, None));
        }
        let guest = self.here.get_mut(&cold.place).expect("it is here by now");
        if !guest.is_used {
            guest.is_used = true;
            self.used.push(cold.place);
            if is_here {
                tier.note_read(false);
            }
        }
        if is_touched && let Some(clock) = guest.clock.take() {
            // This look was counted when the command gave up.
            entry.set_clock(clock);
        }
        guest.value.as_mut().map(|value| value.beside(entry)).ok_or(Error::Unreadable)
    }

    /// As [`Guests::fetched`], to be put into memory.
    pub(super) fn take(&mut self, keyspace: &Keyspace, db: u16, entry: Entry<'_>) -> Result<Fetched, Error> {
        let cold = entry.cold().expect("the caller has looked");
        let Some(guest) = self.here.remove(&cold.place) else {
            return self.read_now(keyspace, db, entry, None);
        };
        if !guest.is_used {
            keyspace.tier().expect("the value is there").note_read(false);
        }
        guest.value.ok_or(Error::Unreadable)
    }

    /// A value that is not here: from the page cache, or from the disk if the command cannot give up. `clock`: see [`Wanted::clock`].
    fn read_now(
        &mut self,
        keyspace: &Keyspace,
        db: u16,
        entry: Entry<'_>,
        clock: Option<u32>,
    ) -> Result<Fetched, Error> {
        let tier = keyspace.tier().expect("the value is there");
        let wanted = entry.wanted(db, clock).expect("the caller has looked");
        if let Some(value) = self.fetch_cached(tier, &wanted) {
            tier.note_read(false);
            return Ok(value);
        }
        if self.gives_up {
            self.wanted.push(wanted);
            return Err(Error::Cold);
        }
        tier.note_read(true);
        self.has_waited = true;
        read(keyspace, entry)
    }
    /// Reads a value if the kernel has it in memory.
    pub fn fetch_cached(&mut self, tier: &Tier, wanted: &Wanted) -> Option<Fetched> {
        self.page_cache.get_or_insert_default().fetch(tier, wanted)
    }

    /// Notes a value that has to be read, if it is neither in memory nor here. False: it need not be.
    pub(super) fn lacks(&mut self, entry: Entry<'_>, db: u16) -> bool {
        let is_lacking = entry.cold().is_some_and(|cold| !self.here.contains_key(&cold.place));
        if is_lacking {
            self.wanted.extend(entry.wanted(db, None));
        }
        is_lacking
    }
    /// Values that were wanted and are not here, some of them maybe twice, since this was last called.
    pub fn take_wanted(&mut self) -> Vec<Wanted> {
        std::mem::take(&mut self.wanted)
    }
    /// A command has given up.
    pub fn lacks_any(&self) -> bool {
        !self.wanted.is_empty()
    }
    pub(super) fn wanted_len(&self) -> usize {
        self.wanted.len()
    }

    /// Wants the values for which a command with `other` guests has given up. Those that are here go into memory, where that command finds
    /// them. False: none is left to be read.
    #[doc(hidden)]
    pub fn want_for(&mut self, other: &mut Guests, keyspace: &Keyspace) -> bool {
        let (here, lacking): (Vec<_>, _) =
            other.take_wanted().into_iter().partition(|wanted| self.here.contains_key(&wanted.place()));
        here.iter().for_each(|wanted| self.settle(keyspace, wanted.place()));
        self.wanted = lacking;
        self.lacks_any()
    }

    /// Takes in a value that was read for so many `holders`. `None`: it cannot be read.
    pub fn arrive(&mut self, wanted: &Wanted, value: Option<Fetched>, holders: u32) {
        if holders > 0 {
            self.here.insert(wanted.place(), Guest::new(wanted.db, value, holders, wanted.clock));
        }
    }
    /// A value that is here has one holder more. False: it is not here.
    pub fn hold(&mut self, place: Place) -> bool {
        self.here.get_mut(&place).map(|guest| guest.holders += 1).is_some()
    }
    /// A holder needs the value no more.
    pub fn release(&mut self, place: Place) {
        let Occupied(mut guest) = self.here.entry(place) else { return };
        guest.get_mut().holders -= 1;
        if guest.get().holders == 0 {
            guest.remove();
        }
    }
    /// Puts a value into memory that is here, so that who wants it need not ask again, whatever becomes of its place.
    pub fn settle(&mut self, keyspace: &Keyspace, place: Place) {
        let Some(guest) = self.here.get(&place) else { return };
        let Some(value) = &guest.value else { return };
        let (key, db) = (value.key().to_vec(), guest.db);
        let Some(mut guard) = keyspace.lock_soon(Slot::of_key(&key)) else { return };
        let mut db = guard.db_mut(db);
        if let Some(mut entry) = db.get_mut(&key, keyspace.hash(&key))
            && let Some(value) = self.here.remove(&place).and_then(|guest| guest.value)
        {
            entry.warm(value);
        }
    }

    /// The command has ended, and its locks are free. Values that are used again go into memory, if they may `return`.
    pub(super) fn leave(&mut self, keyspace: &Keyspace, settings: &Settings, now_ms: i64, may_return: bool) {
        for place in std::mem::take(&mut self.used) {
            let Occupied(mut place) = self.here.entry(place) else { continue };
            place.get_mut().is_used = false;
            let is_again = may_return && place.get().is_used_again(keyspace, settings, now_ms);
            if is_again || place.get().holders == 0 {
                let Guest { db, value, .. } = place.remove();
                value.filter(|_| is_again).into_iter().for_each(|value| put_back(keyspace, db, value));
            }
        }
    }
}

impl Guest {
    fn new(db: u16, value: Option<Fetched>, holders: u32, clock: Option<u32>) -> Guest {
        Guest { db, value, holders, clock, is_used: false }
    }

    /// Notes that the value was looked at. Says whether it belongs into memory.
    fn is_used_again(&self, keyspace: &Keyspace, settings: &Settings, now_ms: i64) -> bool {
        let Some(value) = &self.value else { return false };
        // Whoever has the slot may look as well: this look is then not counted.
        let Some(guard) = keyspace.try_lock(Slot::of_key(value.key())) else { return false };
        let entry = guard.db(self.db).get(value.key(), keyspace.hash(value.key()));
        let is_its = |entry: &Entry<'_>| entry.cold().is_some_and(|cold| cold.place == value.place());
        entry.filter(is_its).is_some_and(|entry| {
            let line = keyspace.tier().expect("the value is there").line();
            is_used(settings, line, entry.clock(), entry.note_look(now_ms), now_ms)
        })
    }
}

fn put_back(keyspace: &Keyspace, db: u16, value: Fetched) {
    let (key, hash) = (value.key().to_vec(), keyspace.hash(value.key()));
    let Some(mut guard) = keyspace.try_lock(Slot::of_key(&key)) else { return };
    let mut db = guard.db_mut(db);
    if db.get_mut(&key, hash).is_some_and(|mut entry| entry.warm(value)) {
        keyspace.tier().expect("the value is there").note_promoted();
    }
}

/// Whether a value belongs into memory that was looked at now and `ago_s` seconds ago. `line`: see [`storage::Tier::line`].
fn is_used(settings: &Settings, line: u32, clock: u32, ago_s: Option<u32>, now_ms: i64) -> bool {
    /// Seconds. If values leave sooner, memory is too small for those that are in use as well.
    const LINE_MIN: u32 = 2;
    match settings.maxmemory_policy.is_lfu() {
        true => 255 - settings.lfu.decayed(clock, now_ms).min(255) < line,
        // Half of it: then it is well among those that stay.
        false => line > LINE_MIN && ago_s.is_some_and(|ago_s| ago_s <= line / 2),
    }
}

/// The entry with its value. That of a store is kept in `fetched`.
pub fn in_memory<'a>(
    keyspace: &Keyspace,
    entry: Entry<'a>,
    fetched: &'a mut Option<Fetched>,
) -> Result<Entry<'a>, Error> {
    match entry.cold() {
        None => Ok(entry),
        Some(_) => {
            keyspace.tier().expect("the value is there").note_read(true);
            Ok(fetched.insert(read(keyspace, entry)?).beside(entry))
        }
    }
}

#[cold]
fn read(keyspace: &Keyspace, entry: Entry<'_>) -> Result<Fetched, Error> {
    keyspace.tier().expect("the value is there").fetch(entry).map_err(|_| Error::Unreadable)
}

#[cfg(test)]
mod tests {
    use crate::Outcome;
    use crate::settings::EvictionPolicy;
    use crate::testing::Runner;
    use storage::MemDisk;

    /// Where a value is after it was read twice, so many seconds apart.
    fn tier_after(r: &mut Runner, pause_s: i64) -> String {
        r.engine.keyspace.chill_all().unwrap();
        r.run("GET k");
        assert_eq!(r.run("OBJECT TIER k"), "$5\r\nflash\r\n", "once is no reason");
        r.now_ms += pause_s * 1000;
        r.run("GET k");
        r.run("OBJECT TIER k")
    }

    #[test]
    fn what_is_read_again_soon_comes_back() {
        let (memory, flash) = ("$6\r\nmemory\r\n", "$5\r\nflash\r\n");
        let mut r = Runner::with_store();
        r.run("SET k v");
        assert_eq!(tier_after(&mut r, 0), flash, "no value has left by itself");
        r.now_ms += 10_000_000;
        r.engine.keyspace.tier().unwrap().set_line(100);
        assert_eq!(tier_after(&mut r, 64), flash);
        r.now_ms += 10_000_000;
        assert_eq!(tier_after(&mut r, 40), memory);
        r.now_ms += 10_000_000;
        r.settings.maxmemory = 1;
        assert_eq!(tier_after(&mut r, 40), flash, "there is no room");
        assert_eq!(r.engine.keyspace.tier().unwrap().promoted(), 1);
    }

    #[test]
    fn who_needs_memory_waits_while_values_leave_it() {
        let mut r = Runner::with_store();
        r.run("SET k v");
        r.settings.maxmemory = 1;
        r.settings.maxmemory_policy = EvictionPolicy::AllKeysLru;
        r.status.is_room_coming = true;
        assert!(matches!(r.first_attempt(&[b"SET", b"other", b"v"]), Outcome::Busy(_)));
        assert!(matches!(r.first_attempt(&[b"EVAL", b"return 1", b"0"]), Outcome::Busy(_)));
        assert_eq!(r.all(&["GET k", "EXISTS k"]), ":1\r\n", "nothing is evicted");
        assert_eq!(r.run("DEL k"), ":1\r\n");
        r.status.is_room_coming = false;
        assert!(r.run("SET other v").starts_with("-OOM"));
    }

    #[test]
    fn scan_of_everything_promotes_nothing() {
        let mut r = Runner::with_store();
        (0..100).for_each(|i| _ = r.run(&format!("SET key:{i} v")));
        r.engine.keyspace.chill_all().unwrap();
        r.engine.keyspace.tier().unwrap().set_line(100);
        let scanned = r.run("SCAN 0 COUNT 100000");
        for key in scanned.lines().filter(|line| line.starts_with("key:")) {
            assert_eq!(r.all(&[&format!("TYPE {key}"), &format!("GET {key}")]), "$1\r\nv\r\n");
        }
        let tier = r.engine.keyspace.tier().unwrap();
        assert_eq!((tier.reads().0, tier.keys()), (100, 100));
    }

    #[test]
    fn hscan_goes_on_after_the_hash_was_cold() {
        let mut r = Runner::with_store();
        (0..2000).for_each(|i| _ = r.run(&format!("HSET h field{i} v")));
        // What comes back from flash has a smaller table.
        (600..2000).for_each(|i| _ = r.run(&format!("HDEL h field{i}")));
        let (mut cursor, mut fields) = ("0".to_string(), std::collections::BTreeSet::new());
        for round in 0.. {
            let reply = r.run(&format!("HSCAN h {cursor} COUNT 50"));
            fields.extend(reply.lines().filter(|line| line.starts_with("field")).map(String::from));
            cursor = reply.lines().nth(2).unwrap().into();
            if cursor == "0" {
                break;
            }
            match round % 2 {
                0 => assert_eq!(r.engine.keyspace.chill_all().unwrap().keys, 1),
                _ => assert_eq!(r.engine.keyspace.warm_all().unwrap(), 1),
            }
        }
        assert_eq!(fields.len(), 600);
        assert!(r.engine.keyspace.tier().unwrap().reads().0 > 1);
    }

    #[test]
    fn set_heals_a_bad_record() {
        let disk = MemDisk::new();
        let mut r = Runner::with_store_on(&disk);
        r.all(&["SET a old", "RPUSH b old"]);
        r.engine.keyspace.chill_all().unwrap();
        disk.set_faults(|faults| faults.flipped_reads = u32::MAX);
        for line in ["GET a", "MGET a c", "APPEND a x", "SET a new GET", "LPOP b", "RENAME b c"] {
            assert!(r.run(line).starts_with("-IOERR "), "{line}");
        }
        assert_eq!(r.run("EXISTS a b"), ":2\r\n");
        assert_eq!(r.all(&["SET a new", "GET a"]), "$3\r\nnew\r\n");
        assert_eq!(r.run("DEL b"), ":1\r\n");
        assert_eq!(r.engine.keyspace.tier().unwrap().store().usage().live, 0);
    }

    #[test]
    fn a_small_value_in_the_page_cache_is_not_waited_for() {
        let disk = MemDisk::new();
        let mut r = Runner::with_store_on(&disk);
        r.all(&["SET a v", "SET b v", &format!("SET large {}", "v".repeat(100_000))]);
        r.engine.keyspace.chill_all().unwrap();
        disk.set_cached_bytes(u64::MAX);
        assert_eq!((r.all(&["GET a", "APPEND b w", "GET b"]), r.trips), ("$2\r\nvw\r\n".into(), 0));
        assert_eq!((r.run("GETRANGE large 0 0"), r.trips), ("$1\r\nv\r\n".into(), 1));
        disk.set_faults(|faults| faults.flipped_reads = 1);
        assert_eq!((r.run("GET a"), r.trips), ("$1\r\nv\r\n".into(), 2), "the disk has it right");
        let tier = r.engine.keyspace.tier().unwrap();
        assert_eq!((tier.reads(), tier.blocking_reads()), ((4, 0), 0));
    }
}
