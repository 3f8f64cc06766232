//! A hash table from bytes to their number. The bytes are kept elsewhere, under that number.

use hashbrown::HashTable;
use smallvec::SmallVec;

/// Each part grows by itself, so no insertion moves more than this share of the entries.
const PARTS: usize = 64;

#[derive(Debug)]
pub struct Lookup {
    seed: u64,
    /// Entries are a hash and a number. Without entries there are no parts.
    parts: Vec<HashTable<(u32, u32)>>,
    len: usize,
}

fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl Lookup {
    pub fn new(seed: u64) -> Lookup {
        Lookup { seed, parts: Vec::new(), len: 0 }
    }
    pub fn bytes(&self) -> usize {
        const ENTRY: usize = 14; // nine bytes, in a table that is two thirds full
        self.len * ENTRY + size_of_val(&self.parts[..])
    }
    #[inline]
    fn part_and_hash(&self, text: &[u8]) -> (usize, u32) {
        let hash = xxhash_rust::xxh3::xxh3_64_with_seed(text, self.seed);
        ((hash >> 32) as usize % PARTS, hash as u32)
    }

    /// `text_of`: the bytes of a number.
    #[inline]
    pub fn find<'a>(&self, text: &[u8], text_of: impl Fn(u32) -> &'a [u8]) -> Option<u32> {
        let (part, hash) = self.part_and_hash(text);
        let found =
            self.parts.get(part)?.find(spread(hash), |(of, number)| *of == hash && text_of(*number) == text);
        found.map(|(_, number)| *number)
    }
    /// The numbers that some texts have by their hashes alone. The reads of all overlap.
    pub fn guess(&self, texts: &[&[u8]]) -> SmallVec<[u32; 32]> {
        let hashes: SmallVec<[_; 32]> = texts.iter().map(|text| self.part_and_hash(text)).collect();
        let guess =
            |(part, hash): &(usize, u32)| Some(self.parts.get(*part)?.iter_hash(spread(*hash)).next()?.1);
        hashes.iter().filter_map(guess).collect()
    }
    /// Adds bytes that are not there yet.
    pub fn insert(&mut self, text: &[u8], number: u32) {
        let (part, hash) = self.part_and_hash(text);
        self.parts.resize_with(PARTS, HashTable::new);
        self.parts[part].insert_unique(spread(hash), (hash, number), |(hash, _)| spread(*hash));
        self.len += 1;
    }
    /// Removes bytes that are there.
    pub fn remove(&mut self, text: &[u8], number: u32) {
        let (part, hash) = self.part_and_hash(text);
        self.parts[part].find_entry(spread(hash), |(_, of)| *of == number).expect("they are there").remove();
        self.len -= 1;
    }
}
