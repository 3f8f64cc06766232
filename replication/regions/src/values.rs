//! The keys of a slot as a ledger sees them.

use crate::{Amount, Bits};

/// The type of a value. The numbers are the caller's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// The value is one item with an empty name, such as a string.
    Whole(u8),
    /// Each field, member or entry is an item.
    Collection(u8),
}

/// The items that a value would have to give up for another (R19).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rivals {
    /// Each before those that are within it.
    Named(Vec<Vec<u8>>),
    All,
    /// The value is at a limit, so the new item is given up.
    NoRoom,
}

impl Rivals {
    pub const NONE: Rivals = Rivals::Named(Vec::new());
}

/// What has happened to a key in another region. Of several causes the one that stands last here counts.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Cause {
    Edited,
    /// It has got a whole value together with its expiry time.
    Replaced,
    Added,
    /// The time of an item has come, not that of the key.
    ItemExpired,
    /// That region has evicted it, and wants it again.
    Recalled,
    Deleted,
    Expired,
}

/// The keys of one slot, expired ones included. A key has one kind, and is there for as long as it has an item.
pub trait Values {
    fn kind(&self, key: &[u8]) -> Option<Kind>;
    /// The value of an item. The key is there.
    fn get(&self, key: &[u8], name: &[u8]) -> Option<Vec<u8>>;
    /// Shows `read` the value of a key of a kind [`Kind::Whole`], without a copy where that can be done. Nothing, if there is none.
    fn read_whole(&self, key: &[u8], kind: Kind, read: &mut dyn FnMut(&[u8])) {
        if self.kind(key) == Some(kind) {
            self.get(key, b"").iter().for_each(|value| read(value));
        }
    }
    /// The names of all items. The key is there.
    fn names(&self, key: &[u8]) -> Vec<Vec<u8>>;
    /// Unix time in ms. `None`: the key does not expire, or is not there.
    fn expiry(&self, key: &[u8]) -> Option<i64>;

    /// The next calls are about this key, whose bytes stay where they are until the batch is merged.
    fn begin_merge(&mut self, _key: &[u8]) {}
    /// The last call about the key of [`Values::begin_merge`].
    #[doc(hidden)]
    fn end_merge(&mut self, _key: &[u8], _cause: Cause) {}
    /// Another region has overwritten bits of a string that stays evicted here.
    #[doc(hidden)]
    fn note_bits_of_evicted(&mut self, _key: &[u8]) {}
    /// Another region has changed the expiry time of such a string.
    #[doc(hidden)]
    fn note_expiry_of_evicted(&mut self, _key: &[u8], _at_ms: Option<i64>) {}
    /// The key is of this kind, or is not there.
    fn set(&mut self, key: &[u8], kind: Kind, name: &[u8], value: &[u8]);
    /// Overwrites bits of a whole value, which is made or grows by zeros as need be (R22). `bytes`: see [`Bits::copy`].
    fn set_bits(&mut self, key: &[u8], kind: Kind, bits: Bits, bytes: &[u8]) {
        let mut value = self.kind(key).and_then(|_| self.get(key, b"")).unwrap_or_default();
        value.resize(value.len().max(bits.bytes().end), 0);
        bits.copy(bytes, &mut value[bits.bytes()]);
        self.set(key, kind, b"", &value);
    }
    /// Removes an item, if it is there. The key is there.
    fn remove(&mut self, key: &[u8], name: &[u8]);
    /// Removes a key that is there.
    fn delete(&mut self, key: &[u8]);
    /// The key is there.
    fn set_expiry(&mut self, key: &[u8], at_ms: Option<i64>);

    /// What a written value shows with increments on top of it. `None` counts as 0, and a value that is no number stays as it is.
    /// All regions must compute the same.
    fn sum(&self, kind: Kind, written: Option<&[u8]>, added: Amount) -> Vec<u8>;
    /// A value with all elements of two, such as two HyperLogLogs: `later` itself if it has them. `None`: they are not of that sort.
    fn union(&self, _kind: Kind, _later: &[u8], _earlier: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// A value without all that is not among some additions to it (R32). `None`: it is not of that sort.
    #[doc(hidden)]
    fn with_only(&self, _kind: Kind, _value: &[u8], _additions: &[&[u8]]) -> Option<Vec<u8>> {
        None
    }

    /// An item with no other bits than those that [`crate::Write::mark`] has set (R32). `None`: it is not of that sort.
    #[doc(hidden)]
    fn with_marks(&self, _kind: Kind, _value: &[u8], _marks: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// A value with the expiry time of another (R21). `None` counts as 0.
    fn with_time_of(&self, _kind: Kind, _value: Option<&[u8]>, timed: &[u8]) -> Vec<u8> {
        timed.to_vec()
    }

    /// The expiry time in the value of an item (R21).
    #[doc(hidden)]
    fn time_of(&self, _kind: Kind, _value: &[u8]) -> Option<i64> {
        None
    }

    /// Whether one region alone writes the keys of this kind. No other prolongs them, so what has expired need not be kept (R38).
    #[doc(hidden)]
    fn has_home(&self, _kind: Kind) -> bool {
        false
    }

    /// Whether [`Values::rivals`] is to be asked before an item of this kind is set.
    fn has_rivals(&self, _kind: Kind) -> bool {
        false
    }
    /// The other items that cannot stay if this one is set. The key is of this kind, or is not there.
    fn rivals(&self, _key: &[u8], _kind: Kind, _name: &[u8], _value: &[u8]) -> Rivals {
        Rivals::NONE
    }
    /// Sets and removes items of a kind with rivals at once, where that is quicker. The key is of this kind, or is not there.
    /// False: nothing has changed, since rivals would be left or the kind has no such way.
    fn show_all(&mut self, _key: &[u8], _kind: Kind, _items: &[(&[u8], Option<&[u8]>)]) -> bool {
        false
    }
    /// The items that the key has dropped by itself since the last call, and does not have again (R23).
    fn take_dropped(&mut self, _key: &[u8]) -> Vec<Vec<u8>> {
        Vec::new()
    }
    /// The name of an item that makes no key, and goes with the last of the others (R20). It is no rival.
    fn attached(&self, _kind: Kind) -> Option<&'static [u8]> {
        None
    }
}

/// The value of an item, if the key is of this kind.
pub(crate) fn value_of(values: &dyn Values, key: &[u8], kind: Kind, name: &[u8]) -> Option<Vec<u8>> {
    if values.kind(key) == Some(kind) { values.get(key, name) } else { None }
}
