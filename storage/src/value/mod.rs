//! What a key holds: owned, borrowed and mutably borrowed forms, and the names Redis gives to kinds and encodings.

pub mod array;
pub(crate) mod collection_ptr;
pub mod cpu_prefetch;
pub(crate) mod free_in_steps;
pub mod hash;
pub mod intset;
pub mod json;
pub mod list;
pub mod model;
pub(crate) mod packed;
pub mod pages;
pub mod part;
pub mod property_graph;
pub(crate) mod saving;
pub mod series;
pub mod set;
pub mod sketch;
pub mod stream;
pub mod suggestions;
pub mod thresholds;
mod varint;
pub mod vector_set;
pub mod zset;

use crate::keyspace::entry::EMBED_LIMIT;
use crate::slab::class_size;
use crate::{Array, ColdValue, Hash, List, Set, Stream, ZSet};
use cpu_prefetch::ElementAhead;
use model::Model;
use proto::SharedBytes;
use saving::ElementSink;
use set::parse_int;
use std::sync::Arc;

/// The type of a value. Its number is in memory only: the entry's header has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Kind {
    Str = 0,
    List = 1,
    Set = 2,
    Hash = 3,
    ZSet = 4,
    Stream = 5,
    Array = 6,
    Bloom = 7,
    Cuckoo = 8,
    CountMin = 9,
    TopK = 10,
    TDigest = 11,
    Json = 12,
    VectorSet = 13,
    Suggestions = 14,
    Series = 15,
    PropertyGraph = 16,
}

macro_rules! kinds {
    ($($t:ident $name:literal),*) => {
        impl Kind {
            /// By their numbers.
            pub const ALL: [Kind; 7 + Kind::MODELS.len()] =
                [Kind::Str, Kind::List, Kind::Set, Kind::Hash, Kind::ZSet, Kind::Stream, Kind::Array, $(Kind::$t),*];

            /// Those of [`Model`]s.
            pub const MODELS: &[Kind] = &[$(Kind::$t),*];

            /// The name that TYPE prints.
            pub const fn name(self) -> &'static str {
                // Clients expect FalkorDB's name. In a file it would claim FalkorDB's layout.
                if matches!(self, Kind::PropertyGraph) { "graphdata" } else { self.name_in_files() }
            }
            /// Of a model: the name of its module's type.
            pub(crate) const fn name_in_files(self) -> &'static str {
                match self {
                    Kind::Str => "string",
                    Kind::List => "list",
                    Kind::Set => "set",
                    Kind::Hash => "hash",
                    Kind::ZSet => "zset",
                    Kind::Stream => "stream",
                    Kind::Array => "array",
                    $(Kind::$t => $name),*
                }
            }
        }
    };
}
model::models!(kinds);

/// A value that belongs to no table.
pub enum Value {
    Str(Box<[u8]>),
    /// A long string, which others may refer to.
    SharedStr(SharedBytes),
    List(List),
    Set(Set),
    Hash(Hash),
    ZSet(ZSet),
    Stream(Box<Stream>),
    Array(Box<Array>),
    Model(Box<Model>),
}

/// A value as a reader sees it.
#[derive(Clone, Copy)]
pub enum ValueRef<'a> {
    Str(&'a [u8]),
    List(&'a List),
    Set(&'a Set),
    Hash(&'a Hash),
    ZSet(&'a ZSet),
    Stream(&'a Stream),
    Array(&'a Array),
    Model(&'a Model),
    /// It is in a store, and here is what is known of it.
    Cold(ColdValue),
}

/// A value as a writer sees it. The bytes of a string may be changed but not its length: for that see
/// `EntryMut::resize_str` and `DbMut::set_str`.
pub enum ValueMut<'a> {
    Str(&'a mut [u8]),
    List(&'a mut List),
    Set(&'a mut Set),
    Hash(&'a mut Hash),
    ZSet(&'a mut ZSet),
    Stream(&'a mut Stream),
    Array(&'a mut Array),
    Model(&'a mut Model),
}

impl Value {
    /// A string value.
    pub fn str(bytes: &[u8]) -> Value {
        if bytes.len() < EMBED_LIMIT { Value::Str(bytes.into()) } else { Value::SharedStr(bytes.into()) }
    }

    pub fn kind(&self) -> Kind {
        self.as_ref().kind()
    }

    pub fn as_ref(&self) -> ValueRef<'_> {
        match self {
            Value::Str(v) => ValueRef::Str(v),
            Value::SharedStr(v) => ValueRef::Str(v),
            Value::List(v) => ValueRef::List(v),
            Value::Set(v) => ValueRef::Set(v),
            Value::Hash(v) => ValueRef::Hash(v),
            Value::ZSet(v) => ValueRef::ZSet(v),
            Value::Stream(v) => ValueRef::Stream(v),
            Value::Array(v) => ValueRef::Array(v),
            Value::Model(v) => ValueRef::Model(v),
        }
    }

    /// Whether it is a collection without elements, which no key may hold. A stream without entries may be held.
    pub fn is_empty_collection(&self) -> bool {
        match self {
            Value::Str(_) | Value::SharedStr(_) => false,
            Value::List(v) => v.is_empty(),
            Value::Set(v) => v.is_empty(),
            Value::Hash(v) => v.is_empty(),
            Value::ZSet(v) => v.is_empty(),
            Value::Stream(v) => v.is_empty(),
            Value::Array(v) => v.is_empty(),
            Value::Model(v) => v.is_empty(),
        }
    }
}

impl ValueRef<'_> {
    pub fn kind(&self) -> Kind {
        match self {
            ValueRef::Str(_) => Kind::Str,
            ValueRef::List(_) => Kind::List,
            ValueRef::Set(_) => Kind::Set,
            ValueRef::Hash(_) => Kind::Hash,
            ValueRef::ZSet(_) => Kind::ZSet,
            ValueRef::Stream(_) => Kind::Stream,
            ValueRef::Array(_) => Kind::Array,
            ValueRef::Model(v) => v.kind(),
            ValueRef::Cold(v) => v.kind(),
        }
    }

    /// Elements, fields or entries; bytes of a string.
    pub fn elements(&self) -> u64 {
        match self {
            ValueRef::Str(v) => v.len() as u64,
            ValueRef::List(v) => v.len() as u64,
            ValueRef::Set(v) => v.len() as u64,
            ValueRef::Hash(v) => v.len() as u64,
            ValueRef::ZSet(v) => v.len() as u64,
            ValueRef::Stream(v) => v.log.len() as u64,
            ValueRef::Array(v) => v.count(),
            ValueRef::Model(v) => v.items(),
            ValueRef::Cold(v) => v.elements.into(),
        }
    }

    /// Whether a snapshot has taken a part of it.
    pub(crate) fn is_saving(&self) -> bool {
        match self {
            ValueRef::List(v) => v.is_saving(),
            ValueRef::Set(v) => v.is_saving(),
            ValueRef::Hash(v) => v.is_saving(),
            ValueRef::ZSet(v) => v.is_saving(),
            ValueRef::Str(_) | ValueRef::Stream(_) | ValueRef::Array(_) | ValueRef::Model(_) => false,
            ValueRef::Cold(_) => false,
        }
    }

    /// Bytes outside the key's entry: what the collection holds; zero for strings.
    pub fn outside_bytes(&self) -> usize {
        match self {
            ValueRef::Str(_) | ValueRef::Cold(_) => 0,
            ValueRef::List(v) => v.outside_bytes(),
            ValueRef::Set(v) => v.outside_bytes(),
            ValueRef::Hash(v) => v.outside_bytes(),
            ValueRef::ZSet(v) => v.outside_bytes(),
            ValueRef::Stream(v) => v.outside_bytes(),
            ValueRef::Array(v) => v.outside_bytes(),
            ValueRef::Model(v) => v.outside_bytes(),
        }
    }
}

impl ValueMut<'_> {
    /// Lets a snapshot take its elements in pieces, as [`ValueMut::save_some`] hands them over. False: this one is taken whole.
    pub(crate) fn begin_saving(self, sink: Arc<dyn ElementSink>) -> bool {
        match self {
            ValueMut::List(v) => v.begin_saving(sink),
            ValueMut::Set(v) => v.begin_saving(sink),
            ValueMut::Hash(v) => v.begin_saving(sink),
            ValueMut::ZSet(v) => v.begin_saving(sink),
            ValueMut::Str(_) | ValueMut::Stream(_) | ValueMut::Array(_) | ValueMut::Model(_) => false,
        }
    }
    /// Hands over more elements, about `bytes` of them.
    pub(crate) fn save_some(self, bytes: usize) {
        match self {
            ValueMut::List(v) => v.save_some(bytes),
            ValueMut::Set(v) => v.save_some(bytes),
            ValueMut::Hash(v) => v.save_some(bytes),
            ValueMut::ZSet(v) => v.save_some(bytes),
            ValueMut::Str(_) | ValueMut::Stream(_) | ValueMut::Array(_) | ValueMut::Model(_) => {}
        }
    }
}

/// A type of collection that a key may hold.
pub trait Collection: Sized {
    const KIND: Kind;
    fn of(value: ValueRef<'_>) -> Option<&Self>;
    fn of_mut(value: ValueMut<'_>) -> Option<&mut Self>;
    /// An empty one, of a type that needs no settings.
    fn new() -> Self
    where
        Self: Default,
    {
        Self::default()
    }
    fn into_value(self) -> Value;
    /// Whether its key goes: it holds nothing that is worth keeping.
    fn is_empty(&self) -> bool;
    /// Bytes outside the key's entry.
    fn outside_bytes(&self) -> usize;
    /// The soonest time at which a part of it expires.
    #[inline]
    fn next_expiry(&self) -> Option<i64> {
        None
    }
}

macro_rules! collection {
    ($t:ident, $wrap:expr, { $($own:item)* }) => {
        impl Collection for $t {
            const KIND: Kind = Kind::$t;
            #[inline]
            fn of(value: ValueRef<'_>) -> Option<&Self> {
                if let ValueRef::$t(v) = value { Some(v) } else { None }
            }
            #[inline]
            fn of_mut(value: ValueMut<'_>) -> Option<&mut Self> {
                if let ValueMut::$t(v) = value { Some(v) } else { None }
            }
            fn into_value(self) -> Value {
                Value::$t($wrap(self))
            }
            $($own)*
        }
    };
    ($t:ident, { $($own:item)* }) => {
        collection!($t, |v| v, {
            #[inline]
            fn is_empty(&self) -> bool {
                self.len() == 0
            }
            #[inline]
            fn outside_bytes(&self) -> usize {
                self.heap_bytes()
            }
            $($own)*
        });
    };
}
collection!(List, {});
collection!(Set, {});
collection!(Hash, {
    #[inline]
    fn next_expiry(&self) -> Option<i64> {
        Hash::next_expiry(self)
    }
});
collection!(ZSet, {});
collection!(Stream, Box::new, {
    // Without entries it still has its last id and its groups.
    fn is_empty(&self) -> bool {
        false
    }
    fn outside_bytes(&self) -> usize {
        class_size(size_of::<Stream>()) + self.heap_bytes()
    }
});
collection!(Array, Box::new, {
    #[inline]
    fn is_empty(&self) -> bool {
        Array::is_empty(self)
    }
    #[inline]
    fn outside_bytes(&self) -> usize {
        class_size(size_of::<Array>()) + self.heap_bytes()
    }
});

/// The encoding OBJECT ENCODING reports for a string that was set whole.
// Redis 7.0: "int" for the canonical decimal form of an i64, "embstr" up to 44 bytes.
pub fn str_encoding(bytes: &[u8]) -> &'static str {
    if parse_int(bytes).is_some() {
        "int"
    } else if bytes.len() <= 44 {
        "embstr"
    } else {
        "raw"
    }
}

impl ElementAhead<'_> {
    /// Takes a step, by number, with elements of one collection. Returns for how many there is another: those that come
    /// first afterwards.
    #[inline]
    pub(crate) fn step(value: ValueRef<'_>, number: u32, elements: &mut [Self]) -> usize {
        match value {
            ValueRef::Set(set) => set.prefetch(number, elements),
            ValueRef::Hash(hash) => hash.prefetch(number, elements),
            ValueRef::ZSet(zset) => zset.prefetch(number, elements),
            // The box says which type it holds.
            ValueRef::Model(model) if number == 0 => {
                cpu_prefetch::prefetch(std::ptr::from_ref(model).cast());
                elements.len()
            }
            ValueRef::Model(Model::Json(json)) => {
                json.prefetch();
                0
            }
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_canonical() {
        for (text, value) in [
            ("0", Some(0)),
            ("-1", Some(-1)),
            ("9223372036854775807", Some(i64::MAX)),
            ("-9223372036854775808", Some(i64::MIN)),
            ("9223372036854775808", None),
            ("-9223372036854775809", None),
            ("-0", None),
            ("01", None),
            ("+1", None),
            ("", None),
            ("-", None),
            ("1 ", None),
            ("99999999999999999999", None),
        ] {
            assert_eq!(parse_int(text.as_bytes()), value, "{text:?}");
        }
    }

    #[test]
    fn encodings_of_whole_strings() {
        assert_eq!(str_encoding(b"12"), "int");
        assert_eq!(str_encoding(&[b'x'; 44]), "embstr");
        assert_eq!(str_encoding(&[b'x'; 45]), "raw");
    }
}
