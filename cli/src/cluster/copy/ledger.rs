//! The keys of one database that a copy has seen at its source: a hash of each name, and when the key expires. Both sides are
//! compared with it at the end, and no key is deleted in the cluster that is not in it.

use super::servers::Servers;
use super::slots::Slots;
use proto::Slot;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

/// A key that expires within so many seconds may be missing: a server's clock goes on while it is asked.
const MARGIN_S: i64 = 2;
const NEVER: u32 = u32::MAX;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    Present,
    /// A hash whose fields expire. It goes with the last of them.
    Fading,
    /// Its slot is being copied again, and it has not come yet.
    Doubtful,
    /// Deleted. It is remembered because a failover in the cluster may bring it back.
    Gone,
}

#[derive(Clone, Copy)]
struct Entry {
    expires_s: u32,
    state: State,
    /// The comparison that runs has found it.
    is_found: bool,
}

impl Entry {
    fn is_there(&self) -> bool {
        matches!(self.state, State::Present | State::Fading)
    }

    fn must_be_there(&self, now_ms: i64) -> bool {
        self.state == State::Present && i64::from(self.expires_s) > now_ms / 1000 + MARGIN_S
    }
}

pub struct Ledger {
    /// One table for each slot. So two names share a hash of 64 bits only by a chance that can be neglected.
    slots: Vec<HashMap<u64, Entry>>,
    hasher: RandomState,
}

impl Default for Ledger {
    fn default() -> Ledger {
        Ledger { slots: vec![HashMap::new(); Slot::COUNT], hasher: RandomState::new() }
    }
}

impl Ledger {
    fn entry(&mut self, key: &[u8]) -> Option<&mut Entry> {
        self.slots[Slot::of_key(key).index()].get_mut(&self.hasher.hash_one(key))
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.slots.iter().flat_map(HashMap::values)
    }

    pub fn put(&mut self, key: &[u8], state: State, expires_ms: Option<i64>) {
        let expires_s = expires_ms.map_or(NEVER, |ms| (ms / 1000).clamp(0, i64::from(NEVER) - 1) as u32);
        let entry = Entry { expires_s, state, is_found: false };
        self.slots[Slot::of_key(key).index()].insert(self.hasher.hash_one(key), entry);
    }

    /// Notes that the source does not have the key. Returns whether it was ever seen there.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        self.entry(key).map(|entry| entry.state = State::Gone).is_some()
    }

    pub fn state(&mut self, key: &[u8]) -> Option<State> {
        self.entry(key).map(|entry| entry.state)
    }

    /// Keys that were at the source when they were last asked for.
    pub fn count(&self) -> u64 {
        self.entries().filter(|entry| entry.is_there()).count() as u64
    }

    /// These slots are copied again.
    pub fn doubt(&mut self, slots: &Slots) {
        for slot in slots.iter() {
            self.slots[slot.index()].values_mut().for_each(|entry| entry.state = State::Doubtful);
        }
    }

    /// The slots with keys that have not come again.
    pub fn doubtful_slots(&self) -> Slots {
        let is_doubtful = |entry: &Entry| entry.state == State::Doubtful;
        Slot::all().filter(|slot| self.slots[slot.index()].values().any(is_doubtful)).collect()
    }

    /// The keys that have not come again are gone.
    pub fn end_doubts(&mut self) {
        let entries = self.slots.iter_mut().flat_map(HashMap::values_mut);
        entries.filter(|entry| entry.state == State::Doubtful).for_each(|entry| entry.state = State::Gone);
    }

    /// Whether the counts of the last survey are those of the ledger. Keys whose time is over may be counted or not.
    pub fn has_counts_of(&self, servers: &Servers) -> bool {
        let databases = || servers.primaries.iter().map(|primary| primary.database(servers.login.db));
        let keys: u64 = databases().map(|db| db.keys).sum();
        let expiring: u64 = databases().map(|db| db.expiring).sum();
        let (now_ms, mut lasting, mut least, mut most) = (now_ms(servers), 0, 0, 0);
        for entry in self.entries().filter(|entry| entry.is_there()) {
            let expires = entry.expires_s != NEVER;
            lasting += u64::from(!expires);
            least += u64::from(expires && entry.must_be_there(now_ms));
            most += u64::from(expires);
        }
        keys == lasting + expiring && (least..=most).contains(&expiring)
    }

    /// Begins a comparison by names.
    pub fn forget_found(&mut self) {
        self.slots.iter_mut().flat_map(HashMap::values_mut).for_each(|entry| entry.is_found = false);
    }

    /// Notes that the comparison has found the key.
    pub fn find(&mut self, key: &[u8]) -> Option<State> {
        let entry = self.entry(key)?;
        entry.is_found = true;
        Some(entry.state)
    }

    /// How many keys of these slots the comparison has not found, although they have not expired by the last survey.
    pub fn missing(&self, slots: &Slots, servers: &Servers) -> u64 {
        let now_ms = now_ms(servers);
        let entries = slots.iter().flat_map(|slot| self.slots[slot.index()].values());
        entries.filter(|entry| !entry.is_found && entry.must_be_there(now_ms)).count() as u64
    }
}

fn now_ms(servers: &Servers) -> i64 {
    servers.primaries.iter().map(|primary| primary.now_ms).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_does_not_come_again_is_gone_and_remembered() {
        let mut ledger = Ledger::default();
        ledger.put(b"stays", State::Present, None);
        ledger.put(b"goes", State::Present, Some(5000));
        ledger.doubt(&Slots::ALL);
        ledger.put(b"stays", State::Present, None);
        assert_eq!(ledger.doubtful_slots(), Slots::from_iter([Slot::of_key(b"goes")]));
        ledger.end_doubts();
        assert_eq!((ledger.count(), ledger.state(b"goes")), (1, Some(State::Gone)));
        assert!(ledger.remove(b"goes") && !ledger.remove(b"never seen"));
    }
}
