//! The k most frequent items, by the HeavyKeeper algorithm (Yang et al. 2019): counters in rows, each with the fingerprint of the
//! item that it counts. An item that meets another's counter lowers it by one with a chance that falls with the count.
//!
//! RedisBloom draws these chances from a generator of the process, so that its replicas differ. Here the generator is part of the
//! value: who carries out the same commands has the same value.

use super::murmur::hash32;
use crate::slab::class_size;
use crate::value::free_in_steps;
use crate::value::pages::Pages;

/// See the module's head.
#[derive(Clone)]
pub struct TopK(Box<Parts>);

#[derive(Clone)]
struct Parts {
    params: TopKParams,
    /// Fingerprint and count, row by row.
    cells: Pages,
    /// The items with the highest counts: a heap of `k` places whose lowest count comes first.
    heap: Vec<Place>,
    /// Memory of the items.
    item_bytes: usize,
    /// State of the generator.
    random: u64,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct TopKParams {
    pub k: u32,
    /// Counters in a row, and rows.
    pub width: u32,
    pub depth: u32,
    /// The chance that a counter of 1 is lowered; of n it is this to the power of n. Above 0, at most 1.
    pub decay: f64,
}

/// A place for an item.
#[derive(Clone, Default)]
pub struct Place {
    pub fingerprint: u32,
    pub count: u32,
    /// `None`: the place is free.
    pub item: Option<Box<[u8]>>,
}

impl Place {
    fn item_bytes(&self) -> usize {
        self.item.as_ref().filter(|item| !item.is_empty()).map_or(0, |item| class_size(item.len()))
    }
}

const CELL_BYTES: u64 = 8;
/// Longest list of a new value. Choice: each item is looked for in all of it, which takes a millisecond then.
const K_MAX: u32 = 1 << 20;
/// Seed of the fingerprints; rows have their numbers as seeds.
const FINGERPRINT: u32 = 1919;

impl TopKParams {
    /// All numbers are at least one.
    fn is_sound(&self) -> bool {
        self.k > 0 && self.width > 0 && self.depth > 0 && self.decay > 0.0 && self.decay <= 1.0
    }
    /// Bytes of the counters. `None`: more than there are numbers.
    fn cell_bytes(&self) -> Option<u64> {
        (u64::from(self.width) * u64::from(self.depth)).checked_mul(CELL_BYTES)
    }
}

impl TopK {
    /// `None`: it would take more than `bytes_max`, or have a list of more than a million places.
    pub fn with(params: &TopKParams, bytes_max: u64) -> Option<TopK> {
        assert!(params.is_sound());
        Some(params.k).filter(|k| *k <= K_MAX)?;
        let cells = params.cell_bytes()?;
        let heap = u64::from(params.k) * size_of::<Place>() as u64;
        cells.checked_add(heap).filter(|bytes| *bytes <= bytes_max)?;
        let heap = vec![Place::default(); params.k as usize];
        Some(TopK(Box::new(Parts {
            params: *params,
            cells: Pages::zeroed(cells),
            heap,
            item_bytes: 0,
            random: 0,
        })))
    }

    /// A value of parts that came from elsewhere. `None`: they do not fit together.
    pub fn from_parts(params: TopKParams, cells: Pages, heap: Vec<Place>, random: u64) -> Option<TopK> {
        let is_sound =
            params.is_sound() && params.cell_bytes() == Some(cells.len()) && heap.len() == params.k as usize;
        let item_bytes = heap.iter().map(Place::item_bytes).sum();
        is_sound.then_some(TopK(Box::new(Parts { params, cells, heap, item_bytes, random })))
    }

    pub fn params(&self) -> &TopKParams {
        &self.0.params
    }
    pub fn cells(&self) -> &Pages {
        &self.0.cells
    }
    pub fn heap(&self) -> &[Place] {
        &self.0.heap
    }
    pub fn random(&self) -> u64 {
        self.0.random
    }
    pub fn items(&self) -> u64 {
        self.0.heap.iter().filter(|place| place.item.is_some()).count() as u64
    }
    /// Memory behind the value itself.
    pub fn heap_bytes(&self) -> usize {
        size_of::<Parts>()
            + class_size(self.0.heap.capacity() * size_of::<Place>())
            + self.0.item_bytes
            + self.0.cells.heap_bytes()
    }

    fn cell(&self, item: &[u8], row: u32) -> u64 {
        let column = hash32(item, row) % self.0.params.width;
        (u64::from(row) * u64::from(self.0.params.width) + u64::from(column)) * CELL_BYTES
    }
    /// Fingerprint and count.
    fn read(&self, cell: u64) -> [u32; 2] {
        let cell = u64::from_le_bytes(self.0.cells.array(cell));
        [cell as u32, (cell >> 32) as u32]
    }

    /// True with this chance.
    fn happens(&mut self, chance: f64) -> bool {
        let mut random = proto::SplitMix(self.0.random);
        let drawn = (random.draw() >> 11) as f64 / (1u64 << 53) as f64;
        self.0.random = random.0;
        drawn < chance
    }

    /// The counter of a cell after so many of an item have come to it; `None`: it counts another.
    fn count_in(&mut self, cell: u64, fingerprint: u32, increment: u32) -> Option<u32> {
        let [owner, mut count] = self.read(cell);
        let own = match count {
            0 => Some(increment),
            _ if owner == fingerprint => Some(count.saturating_add(increment)),
            _ => {
                // Each of them may lower it. Who brings it to nothing takes it over for the rest.
                let decay = self.0.params.decay;
                let mut chance = power(decay, count);
                (1..=increment).rev().find(|_| {
                    if self.happens(chance) {
                        count -= 1;
                        chance = power(decay, count);
                    }
                    count == 0
                })
            }
        };
        let cell_after = own.map_or([owner, count], |count| [fingerprint, count]);
        let bytes = u64::from(cell_after[0]) | u64::from(cell_after[1]) << 32;
        self.0.cells.set_array(cell, bytes.to_le_bytes());
        own
    }

    /// Counts an item. Returns the one that it has pushed out of the list.
    pub fn add(&mut self, item: &[u8], increment: u32) -> Option<Box<[u8]>> {
        let fingerprint = hash32(item, FINGERPRINT);
        let counts = (0..self.0.params.depth).filter_map(|row| {
            let cell = self.cell(item, row);
            self.count_in(cell, fingerprint, increment)
        });
        let count = counts.max().unwrap_or(0);
        if count < self.0.heap[0].count {
            return None;
        }
        let (at, pushed_out) = match self.position(item, fingerprint) {
            Some(at) => (at, None),
            None => {
                let place = Place { fingerprint, count, item: Some(item.into()) };
                self.0.item_bytes += place.item_bytes();
                self.0.item_bytes -= self.0.heap[0].item_bytes();
                (0, std::mem::replace(&mut self.0.heap[0], place).item)
            }
        };
        self.0.heap[at].count = count;
        self.sift_down(at);
        pushed_out
    }

    fn position(&self, item: &[u8], fingerprint: u32) -> Option<usize> {
        self.0
            .heap
            .iter()
            .position(|place| place.fingerprint == fingerprint && place.item.as_deref() == Some(item))
    }
    /// Moves a place whose count has grown down to where none below has a lower one. As there it changes places with an equal one
    /// if that comes first: of equal items this decides which leaves the list.
    fn sift_down(&mut self, start: usize) {
        let mut at = start;
        loop {
            let children = (2 * at + 1..2 * at + 3).filter(|child| *child < self.0.heap.len());
            let Some(lowest) = children.min_by_key(|child| self.0.heap[*child].count) else { return };
            let (own, below) = (self.0.heap[at].count, self.0.heap[lowest].count);
            if below > own || below == own && at != start {
                return;
            }
            self.0.heap.swap(at, lowest);
            at = lowest;
        }
    }

    /// Whether an item is in the list.
    pub fn contains(&self, item: &[u8]) -> bool {
        self.position(item, hash32(item, FINGERPRINT)).is_some()
    }

    /// The count of an item, which may be much too low.
    pub fn count(&self, item: &[u8]) -> u32 {
        let fingerprint = hash32(item, FINGERPRINT);
        let lowest = if self.position(item, fingerprint).is_some() { self.0.heap[0].count } else { 0 };
        let cells = (0..self.0.params.depth).map(|row| self.read(self.cell(item, row)));
        let own = cells.filter(|[owner, count]| *owner == fingerprint && *count >= lowest);
        own.map(|[_, count]| count).max().unwrap_or(0)
    }

    /// The items with their counts, the most frequent first.
    pub fn list(&self) -> Vec<(&[u8], u32)> {
        let counted = self.0.heap.iter().filter(|place| place.count > 0);
        let mut list: Vec<_> =
            counted.filter_map(|place| Some((place.item.as_deref()?, place.count))).collect();
        list.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        list
    }
}

/// In the same steps on every machine, so that all copies of a value agree.
fn power(mut base: f64, mut exponent: u32) -> f64 {
    let mut result = 1.0;
    while exponent > 0 {
        result *= if exponent & 1 == 1 { base } else { 1.0 };
        base *= base;
        exponent >>= 1;
    }
    result
}

impl Drop for TopK {
    /// Some thousand items are a matter of milliseconds.
    fn drop(&mut self) {
        for place in self.0.heap.drain(..) {
            free_in_steps::freed(1);
            drop(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARAMS: TopKParams = TopKParams { k: 5, width: 50, depth: 5, decay: 0.9 };

    /// Items 0 to 99, of which number i comes 100 - i times.
    fn filled(width: u32) -> TopK {
        let mut top = TopK::with(&TopKParams { width, ..PARAMS }, u64::MAX).unwrap();
        for time in 0..100u32 {
            (0..100 - time).for_each(|i| _ = top.add(format!("item:{i}").as_bytes(), 1));
        }
        top
    }

    #[test]
    fn the_most_frequent_are_found_in_their_order() {
        let top = filled(1000);
        let items = [("item:0", 100), ("item:1", 99), ("item:2", 98), ("item:3", 97), ("item:4", 96)];
        assert_eq!(top.list(), items.map(|(item, count)| (item.as_bytes(), count)));
        assert!(top.contains(b"item:4") && !top.contains(b"item:5"));
        assert_eq!([top.count(b"item:0"), top.count(b"item:50"), top.count(b"other")], [100, 50, 0]);
    }

    #[test]
    fn the_same_commands_make_the_same_value() {
        let (a, b) = (filled(20), filled(20));
        assert!(a.list() == b.list() && a.random() == b.random() && a.cells().page(0) == b.cells().page(0));
    }

    #[test]
    fn who_leaves_the_list_is_returned() {
        let mut top = TopK::with(&TopKParams { k: 2, ..PARAMS }, u64::MAX).unwrap();
        assert_eq!(["a", "b"].map(|item| top.add(item.as_bytes(), 2)), [None, None]);
        assert_eq!(top.add(b"c", 1), None);
        assert_eq!(top.add(b"c", 5).as_deref(), Some(&b"a"[..]));
        assert_eq!(top.list(), [(&b"c"[..], 6), (&b"b"[..], 2)]);
    }

    #[test]
    fn parts_that_do_not_fit_are_refused() {
        let parts = |params: TopKParams, cells, places| {
            TopK::from_parts(params, Pages::zeroed(cells), vec![Place::default(); places], 0).is_some()
        };
        assert!(parts(PARAMS, 2000, 5));
        assert!(!parts(PARAMS, 1999, 5) && !parts(PARAMS, 2000, 4));
        for params in [
            TopKParams { width: 0, ..PARAMS },
            TopKParams { decay: f64::NAN, ..PARAMS },
            TopKParams { k: 0, ..PARAMS },
        ] {
            assert!(!parts(params, 2000, 5), "{params:?}");
        }
        assert!(TopK::with(&TopKParams { k: K_MAX + 1, ..PARAMS }, u64::MAX).is_none());
        assert!(TopK::with(&PARAMS, 2000).is_none());
    }
}
