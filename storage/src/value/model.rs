//! Values of types that Redis has by modules. In an entry they are one kind: a box that says itself which type it holds. What
//! all of them need, from TYPE to the accounts, is asked of [`Model`]; their form in files is a `Layout` of `rdb/module.rs`.
//!
//! A type keeps its bulk in counted references ([`super::pages`]), so that a copy of the value is cheap: a snapshot takes one, and
//! is written while clients change the original.

pub(crate) use super::json::Json;
pub(crate) use super::property_graph::PropertyGraph;
pub(crate) use super::series::Series;
pub(crate) use super::sketch::{Bloom, CountMin, Cuckoo, TDigest, TopK};
pub(crate) use super::suggestions::Suggestions;
pub(crate) use super::vector_set::VectorSet;
use super::{Collection, Kind, Value, ValueMut, ValueRef};
use crate::slab::class_size;

/// The one list of these types, each with its name in files. It is handed to a macro that makes something of each.
macro_rules! models {
    ($each:ident) => {
        $each! {
            Bloom "MBbloom--",
            Cuckoo "MBbloomCF",
            CountMin "CMSk-TYPE",
            TopK "TopK-TYPE",
            TDigest "TDIS-TYPE",
            Json "ReJSON-RL",
            VectorSet "vectorset",
            Suggestions "trietype0",
            Series "TSDB-TYPE",
            PropertyGraph "shoalgrph"
        }
    };
}
pub(crate) use models;

macro_rules! values {
    ($($t:ident $name:literal),*) => {
        /// A value of one of these types.
        #[derive(Clone)]
        pub enum Model {
            $($t($t)),*
        }

        impl Model {
            pub fn kind(&self) -> Kind {
                match self {
                    $(Model::$t(_) => Kind::$t),*
                }
            }
            /// Items that it knows of.
            pub fn items(&self) -> u64 {
                match self {
                    $(Model::$t(v) => v.items()),*
                }
            }
            /// Whether its key goes.
            pub fn is_empty(&self) -> bool {
                match self {
                    $(Model::$t(v) => Collection::is_empty(v)),*
                }
            }
            /// Bytes outside the key's entry.
            pub fn outside_bytes(&self) -> usize {
                match self {
                    $(Model::$t(v) => v.outside_bytes()),*
                }
            }
        }

        $(impl Collection for $t {
            const KIND: Kind = Kind::$t;
            fn of(value: ValueRef<'_>) -> Option<&Self> {
                match value {
                    ValueRef::Model(Model::$t(v)) => Some(v),
                    _ => None,
                }
            }
            fn of_mut(value: ValueMut<'_>) -> Option<&mut Self> {
                match value {
                    ValueMut::Model(Model::$t(v)) => Some(v),
                    _ => None,
                }
            }
            fn into_value(self) -> Value {
                Value::Model(Box::new(Model::$t(self)))
            }
            // Without items the others still have their settings.
            fn is_empty(&self) -> bool {
                matches!(Kind::$t, Kind::VectorSet) && self.items() == 0
            }
            #[inline]
            fn outside_bytes(&self) -> usize {
                class_size(size_of::<Model>()) + self.heap_bytes()
            }
        })*
    };
}
models!(values);

// Each type is one pointer: every small document pays for the largest.
const _: () = assert!(size_of::<Model>() == 2 * size_of::<usize>());
