//! The vectors that a search has seen.

/// Up to so many vectors each has a bit: to clear 256 KiB takes less time than a table costs a search.
const BITS_MAX: u32 = 1 << 21;

pub(super) enum Seen {
    Bits(Vec<u64>),
    Table(hashbrown::HashTable<u32>),
}

impl Seen {
    /// For a graph of `len` vectors.
    pub fn new(len: u32) -> Seen {
        match len {
            ..=BITS_MAX => Seen::Bits(vec![0; len.div_ceil(64) as usize]),
            _ => Seen::Table(hashbrown::HashTable::with_capacity(1024)),
        }
    }

    /// Notes vectors, and returns those that are new. `room` is large enough for all.
    #[inline(never)] // by itself its loop keeps all in registers
    pub fn news<'a>(&mut self, nodes: impl Iterator<Item = u32>, room: &'a mut [u32]) -> &'a [u32] {
        let mut count = 0;
        // Without a branch, which the CPU could not predict.
        let mut note = |node: u32, is_new: bool| {
            room[count] = node;
            count += usize::from(is_new);
        };
        match self {
            Seen::Bits(words) => {
                let words = &mut words[..];
                for node in nodes {
                    let (word, bit) = (&mut words[node as usize / 64], 1 << (node % 64));
                    note(node, *word & bit == 0);
                    *word |= bit;
                }
            }
            Seen::Table(table) => nodes.for_each(|node| {
                let hash = |node: &u32| u64::from(*node).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                let before = table.len();
                table.entry(hash(&node), |seen| *seen == node, hash).or_insert(node);
                note(node, table.len() > before);
            }),
        }
        &room[..count]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vector_is_new_once() {
        for mut seen in [Seen::new(100), Seen::new(BITS_MAX + 1)] {
            assert_eq!(seen.news([0, 99, 0].into_iter(), &mut [0; 3]), [0, 99]);
            assert_eq!(seen.news([99, 64].into_iter(), &mut [0; 2]), [64]);
        }
    }
}
