//! Consumer groups: how far a group has read, and what its consumers got but have not acknowledged.
//!
//! Invariant: a pending entry is either in the list of the consumer that owns it, or in that of the released ones; all
//! lists together are the group's.

use super::id::StreamId;
use super::log::Log;
use super::released::Released;
use std::collections::{BTreeMap, BTreeSet};

/// A consumer group.
#[derive(Clone)]
pub struct Group {
    /// The last entry that was delivered.
    pub last_id: StreamId,
    /// Entries of the stream up to `last_id`, counted from its beginning; `None`: not known.
    pub entries_read: Option<i64>,
    pending: BTreeMap<StreamId, Pending>,
    /// Entries that consumers own, by the time of their last delivery. Made when it is first asked for.
    by_delivery: Option<BTreeSet<(i64, StreamId)>>,
    released: Released,
    numbers: BTreeMap<Box<[u8]>, ConsumerId>,
    consumers: Vec<Option<Consumer>>,
    free: Vec<ConsumerId>,
    name_bytes: usize,
}

/// A consumer's number in its group; used again after the consumer is gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConsumerId(u32);

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pending {
    /// `None`: its consumer gave it back (XNACK), and nobody has claimed it since.
    pub owner: Option<ConsumerId>,
    /// Last delivery, in ms since 1970; 0 for an entry without an owner.
    pub delivered_ms: i64,
    /// Times it was delivered.
    pub deliveries: u64,
}

/// Where the count of deliveries stops, as in Redis. An entry that nobody should try again has so many.
pub const DELIVERIES_MAX: u64 = i64::MAX as u64;

impl Pending {
    /// The count when the entry is delivered once more.
    pub fn deliveries_after_next(&self) -> u64 {
        self.deliveries.saturating_add(1).min(DELIVERIES_MAX)
    }
}

/// Who reads for a group.
#[derive(Clone)]
pub struct Consumer {
    name: Box<[u8]>,
    /// Last attempt to read or to claim, in ms since 1970.
    pub seen_ms: i64,
    /// Last time something was got, in ms since 1970; -1: never. As Redis 7.2 keeps it.
    pub active_ms: i64,
    pending: BTreeSet<StreamId>,
}

impl Consumer {
    pub fn name(&self) -> &[u8] {
        &self.name
    }
    /// Number of entries that wait for this consumer's acknowledgement.
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }
    /// Ids from `from` on that wait for this consumer's acknowledgement.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = StreamId> {
        self.pending.range(from..).copied()
    }
}

/// Bytes per pending entry in both lists: measured for ids that ascend.
const PENDING_BYTES: usize = 125;
/// Bytes per entry in the order of delivery: estimated, for nodes of 11 places of which 6 or 7 are filled.
const BY_DELIVERY_BYTES: usize = 43;
/// Bytes per consumer and per group beside their names.
const CONSUMER_BYTES: usize = 160;
const GROUP_BYTES: usize = 320;

impl Group {
    pub fn new(last_id: StreamId, entries_read: Option<i64>) -> Group {
        Group {
            last_id,
            entries_read,
            pending: BTreeMap::new(),
            by_delivery: None,
            released: Released::default(),
            numbers: BTreeMap::new(),
            consumers: Vec::new(),
            free: Vec::new(),
            name_bytes: 0,
        }
    }

    /// Bytes allocated, estimated from counts.
    pub fn heap_bytes(&self) -> usize {
        GROUP_BYTES
            + self.pending.len() * PENDING_BYTES
            + self.by_delivery.as_ref().map_or(0, |order| order.len() * BY_DELIVERY_BYTES)
            + self.released.heap_bytes()
            + self.numbers.len() * CONSUMER_BYTES
            + self.name_bytes
    }

    /// Says that an entry was delivered: the group has read up to it, if it had not before.
    // The counter goes on while nothing ahead was deleted or trimmed, else it is found again where that can be.
    pub fn advance(&mut self, log: &Log, id: StreamId) {
        if id <= self.last_id {
            return;
        }
        self.entries_read = match self.entries_read {
            Some(n) if self.last_id >= log.first_id() && !log.has_tombstones_from(self.last_id) => {
                Some(n.wrapping_add(1))
            }
            _ => log.read_counter(id),
        };
        self.last_id = id;
    }

    /// Entries that are yet to be delivered; `None`: not known.
    pub fn lag(&self, log: &Log) -> Option<i64> {
        let added = log.entries_added as i64;
        let read = match self.entries_read {
            _ if added == 0 || log.is_empty() => return Some(0),
            // What was trimmed before the group came to it will never be delivered.
            _ if self.last_id.max(log.max_deleted_id) < log.first_id() => return Some(log.len() as i64),
            Some(n) if !log.has_tombstones_from(self.last_id) => Some(n),
            _ => log.read_counter(self.last_id),
        };
        read.map(|n| added.wrapping_sub(n))
    }

    /// Number of consumers.
    pub fn consumers_len(&self) -> usize {
        self.numbers.len()
    }
    /// Consumers in order of their names.
    pub fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.numbers.values().map(|id| self.by_id(*id))
    }
    pub fn find(&self, name: &[u8]) -> Option<ConsumerId> {
        self.numbers.get(name).copied()
    }
    /// Panics unless the consumer is there.
    pub fn by_id(&self, id: ConsumerId) -> &Consumer {
        self.consumers[id.0 as usize].as_ref().expect("the consumer is there")
    }
    /// Panics unless the consumer is there.
    pub fn by_id_mut(&mut self, id: ConsumerId) -> &mut Consumer {
        self.consumers[id.0 as usize].as_mut().expect("the consumer is there")
    }

    /// A new consumer; `None` where the name is taken.
    pub fn add_consumer(&mut self, name: &[u8], now_ms: i64) -> Option<ConsumerId> {
        if self.numbers.contains_key(name) {
            return None;
        }
        let consumer =
            Consumer { name: name.into(), seen_ms: now_ms, active_ms: -1, pending: BTreeSet::new() };
        let id = self.free.pop().unwrap_or_else(|| {
            self.consumers.push(None);
            ConsumerId(u32::try_from(self.consumers.len() - 1).expect("fewer than 2^32 consumers"))
        });
        self.consumers[id.0 as usize] = Some(consumer);
        self.numbers.insert(name.into(), id);
        self.name_bytes += 2 * super::malloc_size(name.len());
        Some(id)
    }

    /// Removes a consumer and forgets what waits for its acknowledgement; returns how many entries that were.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let id = self.numbers.remove(name)?;
        let consumer = self.consumers[id.0 as usize].take().expect("a name has its consumer");
        self.free.push(id);
        self.name_bytes -= 2 * super::malloc_size(name.len());
        for entry in &consumer.pending {
            let pending = self.pending.remove(entry).expect("a consumer's entry is its group's");
            if let Some(order) = &mut self.by_delivery {
                order.remove(&(pending.delivered_ms, *entry));
            }
        }
        Some(consumer.pending.len())
    }

    /// Number of entries that wait for an acknowledgement.
    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }
    pub fn pending(&self, id: StreamId) -> Option<&Pending> {
        self.pending.get(&id)
    }
    /// For its time and its count of deliveries. The owner must stay.
    pub fn pending_mut(&mut self, id: StreamId) -> Option<&mut Pending> {
        self.pending.get_mut(&id)
    }
    /// The name of the consumer that owns an entry; empty for an entry without an owner.
    pub fn owner_name(&self, pending: &Pending) -> &[u8] {
        pending.owner.map_or(&[], |owner| self.by_id(owner).name())
    }
    pub fn first_pending(&self) -> Option<StreamId> {
        self.pending.keys().next().copied()
    }
    pub fn last_pending(&self) -> Option<StreamId> {
        self.pending.keys().next_back().copied()
    }
    /// Entries from `from` on that wait for an acknowledgement.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = (StreamId, &Pending)> {
        self.pending.range(from..).map(|(id, pending)| (*id, pending))
    }

    /// Makes an entry wait for the acknowledgement of `pending.owner`, whichever consumer had it before. Without an owner
    /// it is the last of the released ones, also if it was one before.
    pub fn assign(&mut self, id: StreamId, pending: Pending) {
        if let Some(before) = self.pending.insert(id, pending) {
            self.unlist(id, &before);
        }
        match pending.owner {
            None => self.released.push(id),
            Some(owner) => {
                self.by_id_mut(owner).pending.insert(id);
                if let Some(order) = &mut self.by_delivery {
                    order.insert((pending.delivered_ms, id));
                }
            }
        }
    }

    /// Notes that the consumer that owns an entry got it once more.
    pub fn redeliver(&mut self, id: StreamId, now_ms: i64) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        pending.deliveries = pending.deliveries_after_next();
        let before = std::mem::replace(&mut pending.delivered_ms, now_ms);
        if let Some(order) = &mut self.by_delivery
            && order.remove(&(before, id))
        {
            order.insert((now_ms, id));
        }
    }

    /// Ends the wait for an acknowledgement. False: none was awaited.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending.remove(&id) else { return false };
        self.unlist(id, &pending);
        true
    }

    fn unlist(&mut self, id: StreamId, pending: &Pending) {
        let Some(owner) = pending.owner else { return self.released.remove(id) };
        self.by_id_mut(owner).pending.remove(&id);
        if let Some(order) = &mut self.by_delivery {
            order.remove(&(pending.delivered_ms, id));
        }
    }

    /// Entries without an owner, the one released first being the first.
    pub fn released(&self) -> impl ExactSizeIterator<Item = StreamId> {
        self.released.iter()
    }

    /// Entries that another consumer may take over: those without an owner, then those that were last delivered at
    /// `until_ms` or before, the longest ago first.
    // Redis 8.4 has entries of one millisecond in the order in which they were delivered; here they go by their ids.
    pub fn claimable(&mut self, until_ms: i64) -> impl Iterator<Item = StreamId> {
        self.order_by_delivery();
        let idle = self.deliveries_in_order().take_while(move |(ms, _)| *ms <= until_ms).map(|(_, id)| id);
        self.released.iter().chain(idle)
    }

    /// Entries that consumers own with the time of their last delivery, the longest ago first.
    pub fn deliveries(&mut self) -> impl Iterator<Item = (i64, StreamId)> {
        self.order_by_delivery();
        self.deliveries_in_order()
    }

    fn deliveries_in_order(&self) -> impl Iterator<Item = (i64, StreamId)> {
        self.by_delivery.iter().flat_map(|order| order.iter().copied())
    }

    fn order_by_delivery(&mut self) {
        let pending = &self.pending;
        self.by_delivery.get_or_insert_with(|| {
            let owned = pending.iter().filter(|(_, pending)| pending.owner.is_some());
            owned.map(|(id, pending)| (pending.delivered_ms, *id)).collect()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(ms: u64) -> StreamId {
        StreamId::new(ms, 0)
    }
    fn pending(owner: ConsumerId) -> Pending {
        Pending { owner: Some(owner), delivered_ms: 1, deliveries: 1 }
    }

    #[test]
    fn an_entry_has_one_owner() {
        let mut group = Group::new(StreamId::MIN, None);
        let a = group.add_consumer(b"a", 0).unwrap();
        let b = group.add_consumer(b"b", 0).unwrap();
        assert_eq!(group.add_consumer(b"a", 0), None);
        group.assign(id(1), pending(a));
        group.assign(id(1), pending(b));
        group.assign(id(2), pending(b));
        assert_eq!((group.by_id(a).pending_len(), group.by_id(b).pending_len()), (0, 2));
        assert_eq!(group.pending_len(), 2);
        assert!(group.acknowledge(id(1)) && !group.acknowledge(id(1)));
        assert_eq!(group.remove_consumer(b"b"), Some(1));
        assert_eq!((group.pending_len(), group.consumers_len()), (0, 1));
    }

    #[test]
    fn bytes_come_back_with_what_is_removed() {
        let mut group = Group::new(StreamId::MIN, None);
        let empty = group.heap_bytes();
        for round in 0..3 {
            let name = format!("consumer {round}");
            let consumer = group.add_consumer(name.as_bytes(), 0).unwrap();
            (1..50).for_each(|n| group.assign(id(n), pending(consumer)));
            assert!(group.heap_bytes() > empty + 49 * 40);
            assert_eq!(group.remove_consumer(name.as_bytes()), Some(49));
            assert_eq!(group.heap_bytes(), empty);
        }
        assert_eq!(group.consumers.len(), 1);
    }

    #[test]
    fn what_may_be_claimed_is_in_order() {
        let mut group = Group::new(StreamId::MIN, None);
        let [a, b] = [b"a", b"b"].map(|name| group.add_consumer(name, 0));
        let at = |owner, delivered_ms| Pending { owner, delivered_ms, deliveries: 1 };
        for (n, ms) in [(1, 30), (2, 10), (3, 20), (4, 40), (5, 5)] {
            group.assign(id(n), at(a, ms));
        }
        let claimable = |group: &mut Group, ms| group.claimable(ms).map(|id| id.ms).collect::<Vec<_>>();
        assert_eq!(claimable(&mut group, 30), [5, 2, 3, 1]);
        // The order is kept by everything that changes it.
        group.redeliver(id(2), 25);
        group.assign(id(4), at(None, 0));
        group.assign(id(1), at(None, 0));
        group.acknowledge(id(5));
        assert_eq!(claimable(&mut group, 30), [4, 1, 3, 2]);
        assert_eq!(claimable(&mut group, 0), [4, 1]);
        group.assign(id(4), at(None, 0));
        group.assign(id(1), at(b, 1));
        assert_eq!(claimable(&mut group, 20), [4, 1, 3]);
        group.remove_consumer(b"a");
        assert_eq!(claimable(&mut group, i64::MAX), [4, 1]);
        assert_eq!(group.deliveries().collect::<Vec<_>>(), [(1, id(1))]);
        assert_eq!((group.pending_len(), group.released().len()), (2, 1));
    }
}
