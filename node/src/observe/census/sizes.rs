//! What the walk through all keys finds for INFO: the average time to live, and how many keys have which size.

use storage::{Entry, Kind};

/// The types that Redis counts, and what it calls their lines.
const KINDS: [(Kind, &str); 5] = [
    (Kind::Str, "strings_sizes"),
    (Kind::List, "lists_items"),
    (Kind::Set, "sets_items"),
    (Kind::ZSet, "zsets_items"),
    (Kind::Hash, "hashes_items"),
];

/// Of one database.
#[derive(Default)]
pub struct Sizes {
    expiring: u64,
    /// The sum of their times to live.
    ttl_ms: i128,
    /// For each of [`KINDS`]: keys by the number of bits in their size.
    keys: [Vec<u64>; KINDS.len()],
}

impl Sizes {
    pub(super) fn see(&mut self, entry: Entry<'_>, now_ms: i64) {
        if let Some(at) = entry.expire_ms() {
            self.expiring += 1;
            self.ttl_ms += i128::from(at - now_ms);
        }
        if let Some(kind) = KINDS.iter().position(|(kind, _)| *kind == entry.kind()) {
            self.count(kind, (u64::BITS - entry.value().elements().leading_zeros()) as usize, 1);
        }
    }

    pub(super) fn add(&mut self, other: &Sizes) {
        self.expiring += other.expiring;
        self.ttl_ms += other.ttl_ms;
        for (kind, by_bits) in other.keys.iter().enumerate() {
            by_bits.iter().enumerate().for_each(|(bits, keys)| self.count(kind, bits, *keys));
        }
    }

    fn count(&mut self, kind: usize, bits: usize, keys: u64) {
        let by_bits = &mut self.keys[kind];
        if by_bits.len() <= bits {
            by_bits.resize(bits + 1, 0);
        }
        by_bits[bits] += keys;
    }

    /// Of the keys that expire.
    pub fn average_ttl_ms(&self) -> i64 {
        (self.ttl_ms / i128::from(self.expiring.max(1))) as i64
    }

    /// For each type that has keys, a name and a text such as `2=5,4K=1`: five keys of size 2 or 3, and one from 4096 to 8191.
    pub fn lines(&self) -> impl Iterator<Item = (&'static str, String)> {
        let part = |(bits, keys): (usize, &u64)| match bits.checked_sub(1) {
            None => format!("0={keys}"),
            Some(power) => {
                format!("{}{}={keys}", 1 << (power % 10), ["", "K", "M", "G", "T", "P", "E"][power / 10])
            }
        };
        KINDS.iter().zip(&self.keys).filter(|(_, by_bits)| !by_bits.is_empty()).map(
            move |((_, name), by_bits)| {
                let parts: Vec<_> =
                    by_bits.iter().enumerate().filter(|(_, keys)| **keys > 0).map(part).collect();
                (*name, parts.join(","))
            },
        )
    }
}
