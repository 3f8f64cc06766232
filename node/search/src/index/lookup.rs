//! A hash table from bytes to their number. The bytes are kept elsewhere, under that number.
//!
//! An entry stands at the place that its hash names, or in the next free one (linear probing). So a look-up reads one line of memory
//! nearly always, which [`Lookup::touch`] can ask for ahead.

use storage::is_same_key;

/// Each part grows by itself, so no insertion moves more than this share of the entries.
const PARTS: usize = 64;
/// Up to so many entries stand in one part. A choice: the tags of a field are in a few lines of memory then.
const FEW: usize = 384;

#[derive(Debug)]
pub struct Lookup {
    seed: u64,
    /// None, one, or [`PARTS`].
    parts: Vec<Part>,
    places: usize,
}

#[derive(Clone, Copy, Default)]
pub struct Hash(u32);

/// At least a quarter of its entries is free.
#[derive(Default, Debug)]
struct Part {
    entries: Box<[Entry]>,
    len: usize,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: u32,
    number: u32,
}

const FREE: u32 = u32::MAX;

impl Lookup {
    pub fn new(seed: u64) -> Lookup {
        Lookup { seed, parts: Vec::new(), places: 0 }
    }
    pub fn bytes(&self) -> usize {
        self.places * size_of::<Entry>() + size_of_val(&self.parts[..])
    }
    #[inline]
    pub fn hash(&self, text: &[u8]) -> Hash {
        Hash(xxhash_rust::xxh3::xxh3_64_with_seed(text, self.seed) as u32)
    }
    /// The low bits of a hash choose the part, and the high ones the place.
    #[inline]
    fn part_of(&self, hash: u32) -> usize {
        hash as usize & self.parts.len().wrapping_sub(1)
    }

    /// `text_of`: the bytes of a number.
    #[inline]
    pub fn find<'a>(&self, text: &[u8], text_of: impl Fn(u32) -> &'a [u8]) -> Option<u32> {
        self.find_by(self.hash(text), |number| is_same_key(text_of(number), text))
    }
    /// The first number with this hash that `is_it` accepts.
    #[inline]
    pub fn find_by(&self, hash: Hash, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let part = self.parts.get(self.part_of(hash.0))?;
        Some(part.entries[part.place_of(hash.0, is_it)?].number)
    }
    /// Reads the memory that the look-ups of some hashes will need, side by side.
    #[inline]
    pub fn touch(&self, hashes: &[Hash]) {
        let entry = |hash: &Hash| {
            let part = self.parts.get(self.part_of(hash.0))?;
            part.entries.get(part.home(hash.0))
        };
        std::hint::black_box(hashes.iter().filter_map(entry).fold(0, |all, entry| all ^ entry.number));
    }

    /// Adds bytes that are not there yet.
    pub fn insert(&mut self, text: &[u8], number: u32) {
        assert!(number != FREE);
        match &self.parts[..] {
            [] => self.parts.push(Part::default()),
            [only] if only.len == FEW => self.split(),
            _ => {}
        }
        self.add(Entry { hash: self.hash(text).0, number });
    }
    #[cold]
    fn split(&mut self) {
        let only = self.parts.remove(0);
        self.parts.resize_with(PARTS, Part::default);
        self.places = 0;
        only.entries.iter().filter(|entry| entry.number != FREE).for_each(|entry| self.add(*entry));
    }
    fn add(&mut self, entry: Entry) {
        let number = self.part_of(entry.hash);
        let part = &mut self.parts[number];
        if 4 * (part.len + 1) > 3 * part.entries.len() {
            self.places += part.grow();
        }
        part.put(entry);
        part.len += 1;
    }

    /// Removes bytes that are there.
    pub fn remove(&mut self, text: &[u8], number: u32) {
        let hash = self.hash(text);
        let part = self.part_of(hash.0);
        let part = &mut self.parts[part];
        part.free(part.place_of(hash.0, |of| of == number).expect("they are there"));
    }
}

impl Part {
    #[inline]
    fn home(&self, hash: u32) -> usize {
        ((u64::from(hash) * self.entries.len() as u64) >> 32) as usize
    }
    #[inline]
    fn behind(&self, place: usize) -> usize {
        if place + 1 < self.entries.len() { place + 1 } else { 0 }
    }

    #[inline]
    fn place_of(&self, hash: u32, is_it: impl Fn(u32) -> bool) -> Option<usize> {
        let mut place = self.home(hash);
        loop {
            let entry = self.entries.get(place).filter(|entry| entry.number != FREE)?;
            if entry.hash == hash && is_it(entry.number) {
                return Some(place);
            }
            place = self.behind(place);
        }
    }

    fn put(&mut self, entry: Entry) {
        let mut place = self.home(entry.hash);
        while self.entries[place].number != FREE {
            place = self.behind(place);
        }
        self.entries[place] = entry;
    }

    /// Those behind the place may have been pushed past it, so they are put in again.
    fn free(&mut self, mut place: usize) {
        self.entries[place].number = FREE;
        self.len -= 1;
        loop {
            place = self.behind(place);
            let entry = self.entries[place];
            if entry.number == FREE {
                return;
            }
            self.entries[place].number = FREE;
            self.put(entry);
        }
    }

    /// Grows by a half or a third, to sizes that the allocator has. Returns the places that it has added.
    #[cold]
    fn grow(&mut self) -> usize {
        let before = self.entries.len();
        let len = if before.is_power_of_two() { before / 2 * 3 } else { before.next_power_of_two().max(4) };
        let old = std::mem::replace(&mut self.entries, vec![Entry { hash: 0, number: FREE }; len].into());
        old.iter().filter(|entry| entry.number != FREE).for_each(|entry| self.put(*entry));
        len - before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_removed_hides_nothing_else() {
        let texts: Vec<String> = (0..3000).map(|n| n.to_string()).collect();
        let (mut lookup, text) = (Lookup::new(1), |number: u32| texts[number as usize].as_bytes());
        (0..3000).for_each(|number| lookup.insert(text(number), number));
        (0..3000).step_by(3).for_each(|number| lookup.remove(text(number), number));
        for number in 0..3000 {
            assert_eq!(lookup.find(text(number), text), Some(number).filter(|number| number % 3 != 0));
        }
    }
}
