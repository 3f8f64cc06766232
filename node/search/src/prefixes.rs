//! Which indexes cover a key. The time grows with the logarithm of the number of indexes.

use crate::index::Index;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

pub type Covering = SmallVec<[Arc<Index>; 2]>;

/// Invariant: of two prefixes under which one index stands, neither begins with the other. So a key finds it once.
#[derive(Default)]
pub struct Prefixes(BTreeMap<Vec<u8>, Vec<Arc<Index>>>);

impl Prefixes {
    pub fn add(&mut self, index: &Arc<Index>) {
        let mut prefixes = index.schema().prefixes.clone();
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
        prefixes.into_iter().for_each(|prefix| self.0.entry(prefix).or_default().push(index.clone()));
    }

    pub fn remove(&mut self, index: &Arc<Index>) {
        for prefix in &index.schema().prefixes {
            let Some(indexes) = self.0.get_mut(prefix) else { continue };
            indexes.retain(|other| !Arc::ptr_eq(other, index));
            if indexes.is_empty() {
                self.0.remove(prefix);
            }
        }
    }

    /// Each prefix of a key is also a prefix of all that stands between the two.
    pub fn covering(&self, mut key: &[u8]) -> Covering {
        let mut found = Covering::new();
        while let Some((prefix, indexes)) = self.0.range::<[u8], _>((Unbounded, Included(key))).next_back() {
            let common = prefix.iter().zip(key).take_while(|(a, b)| a == b).count();
            key = &key[..common];
            if common == prefix.len() {
                found.extend(indexes.iter().cloned());
                let Some((_, shorter)) = key.split_last() else { break };
                key = shorter;
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use crate::Catalogue;

    #[test]
    fn a_key_finds_each_index_that_covers_it_once() {
        let (catalogue, words) = (Catalogue::default(), ["", "a", "aa", "aab", "ab", "abb", "b", "bab"]);
        for (a, b) in words.iter().flat_map(|a| words.map(|b| (*a, b))) {
            let name = format!("{a},{b}");
            catalogue
                .create(&[&name, "PREFIX", "2", a, b, "SCHEMA", "t", "TEXT"].map(str::as_bytes), 1, 0, false)
                .unwrap();
        }
        for gone in catalogue.all().iter() {
            catalogue.remove(&gone.name);
            for key in words.into_iter().chain(["aaa", "abc", "ba", "c"]).map(str::as_bytes) {
                let (mut found, all) = (catalogue.covering(key), catalogue.all());
                found.sort_by_key(|index| index.name.clone());
                let wanted = all.iter().filter(|index| index.schema().covers(key));
                assert!(found.iter().map(|index| &index.name).eq(wanted.map(|index| &index.name)));
            }
        }
    }
}
