//! Identities and counters of the cluster. Each is its own type, so that two of them are never mixed up.
//!
//! Three identities are kept apart: a term belongs to (`NodeId`, `Boot`), membership of an in-sync set to
//! (`NodeId`, `Generation`), a vote to (`NodeId`, `StoreId`).

use rkyv::{Archive, Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;

/// Name of a node: 20 random bytes, shown as 40 hex digits, as in Redis Cluster.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct NodeId(pub [u8; 20]);

/// Name of a shard. Never changes, whichever nodes serve the shard.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct ShardId(pub [u8; 20]);

/// Name of a replication history: 20 bytes, 40 hex digits on the wire.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct ReplId(pub [u8; 20]);

macro_rules! hex_id {
    ($t:ty) => {
        impl $t {
            /// Parses 40 hex digits of either case; `None` for anything else.
            pub fn from_hex(text: &[u8]) -> Option<Self> {
                parse_hex(text).map(Self)
            }
        }
        impl Ord for $t {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                as_numbers(&self.0).cmp(&as_numbers(&other.0))
            }
        }
        impl PartialOrd for $t {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }
        impl fmt::Display for $t {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|b| write!(f, "{b:02x}"))
            }
        }
        impl fmt::Debug for $t {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0[..4].iter().try_for_each(|b| write!(f, "{b:02x}"))
            }
        }
    };
}
hex_id!(NodeId);
hex_id!(ShardId);
hex_id!(ReplId);

/// In the order of the bytes. The derived order calls `memcmp`, which takes longer than the rest of a look into a small map.
#[inline]
fn as_numbers(id: &[u8; 20]) -> (u128, u32) {
    let (high, low) = id.split_at(16);
    (
        u128::from_be_bytes(high.try_into().expect("16 bytes")),
        u32::from_be_bytes(low.try_into().expect("4 bytes")),
    )
}

fn parse_hex(text: &[u8]) -> Option<[u8; 20]> {
    if text.len() != 40 {
        return None;
    }
    let mut out = [0u8; 20];
    for (byte, pair) in out.iter_mut().zip(text.as_chunks::<2>().0) {
        let digit = |c: u8| (c as char).to_digit(16);
        *byte = (digit(pair[0])? * 16 + digit(pair[1])?) as u8;
    }
    Some(out)
}

macro_rules! counter {
    ($(#[$doc:meta])* $t:ident) => {
        $(#[$doc])*
        #[derive(
            Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug,
        )]
        pub struct $t(pub u64);

        impl fmt::Display for $t {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}
counter! {
    /// A version of the topology. Redis calls the newest one `currentEpoch` and a shard's own `configEpoch`.
    Epoch
}
counter! {
    /// A position in a replication stream, in bytes from its beginning.
    Offset
}
counter! {
    /// How often a store was opened. Raised and made durable before a node says anything.
    Boot
}
counter! {
    /// Names one life of a data set on a node. Ends whenever acknowledged bytes may have been lost.
    Generation
}
counter! {
    /// Random name of a durable store. A node whose store was lost comes back with another.
    StoreId
}

impl Offset {
    pub fn plus(self, bytes: u64) -> Offset {
        Offset(self.0 + bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_round_trip() {
        let text = "00ff10203040506070809a0b0c0d0e0f11121314";
        let id = NodeId::from_hex(text.as_bytes()).unwrap();
        assert_eq!(id.to_string(), text);
        assert_eq!(NodeId::from_hex(text.to_uppercase().as_bytes()), Some(id));
    }

    #[test]
    fn the_order_is_that_of_the_bytes() {
        for place in 0..20 {
            let mut greater = [7; 20];
            greater[place] = 8;
            greater[place + 1..].fill(0);
            assert!(NodeId(greater) > NodeId([7; 20]), "{place}");
        }
    }

    #[test]
    fn hex_refuses_what_is_not_forty_digits() {
        assert_eq!(NodeId::from_hex(b"00"), None);
        assert_eq!(NodeId::from_hex(&[b'g'; 40]), None);
        assert_eq!(NodeId::from_hex(&[b'+'; 40]), None);
    }
}
