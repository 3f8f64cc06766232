//! Property graphs. A [`Version`] is a whole graph at one instant. An [`Editor`] makes the next one, which shares all pages that it
//! has not changed. That is isolation, rollback, snapshot and COPY.
//!
//! From the bottom: `tree` finds pages by number, and `runs`, `ids` and `ordered` are the containers. `records`, `adjacency`, `names`
//! and the indexes are the parts of a version. `change` has the one format of effects and files.
//!
//! Invariant: only an [`Editor`] changes a version. Whatever bytes it is given, each edge has its ends, each number has its name,
//! range and vector indexes agree with the records, and constraints hold. Postings alone may be wrong: words are not known here.

#![forbid(unsafe_code)]

mod account;
mod adjacency;
mod change;
mod constraint;
mod editor;
mod fields;
mod ids;
mod index;
mod leaf;
mod names;
mod ordered;
mod range_index;
mod records;
mod runs;
mod span;
mod stored;
#[cfg(test)]
mod tests;
mod text_index;
mod tree;
mod vector_index;
mod version;

pub use adjacency::{Direction, Link, Links};
pub use constraint::Constraint;
pub use editor::{Edited, Editor, Fault, Meter};
pub use fields::GraphFields;
pub use index::{Index, IndexKind, IndexOptions, Indexed};
pub use names::Names;
#[doc(hidden)]
pub use range_index::InOrder;
pub use range_index::{Lookup, Probe, RangeIndex};
pub use records::{Ends, Entity, Record, Removed};
#[doc(hidden)]
pub use span::Span;
#[doc(hidden)]
pub use stored::FineTime;
pub use stored::{DEPTH_MAX, ListWriter, Stored, StoredList, unpack_vector};
pub use text_index::{Posting, TERM_BYTES_MAX, TextIndex, TextOptions};
pub use vector_index::{VectorIndex, VectorOptions};
pub use version::{Memory, Version};

use account::allocated;
use std::any::Any;
use std::sync::{Arc, OnceLock};

/// The value of a key. A clone shares the version and has no attachment.
#[derive(Default)]
pub struct PropertyGraph(Box<Parts>);

#[derive(Default)]
struct Parts {
    version: Arc<Version>,
    attachment: OnceLock<Arc<dyn Any + Send + Sync>>,
}

impl PropertyGraph {
    pub fn new(version: Arc<Version>) -> PropertyGraph {
        PropertyGraph(Box::new(Parts { version, attachment: OnceLock::new() }))
    }
    #[inline]
    pub fn version(&self) -> &Arc<Version> {
        &self.0.version
    }
    /// Returns the version before.
    pub fn replace(&mut self, version: Arc<Version>) -> Arc<Version> {
        std::mem::replace(&mut self.0.version, version)
    }
    /// What the commands keep with this graph. It is not saved.
    #[inline]
    pub fn attachment(&self) -> &OnceLock<Arc<dyn Any + Send + Sync>> {
        &self.0.attachment
    }
    /// Nodes and edges.
    pub fn items(&self) -> u64 {
        Entity::ALL.iter().map(|&entity| self.version().count(entity, None)).sum()
    }
    pub fn heap_bytes(&self) -> usize {
        allocated(size_of::<Parts>()) + self.version().heap_bytes()
    }
}

impl Clone for PropertyGraph {
    fn clone(&self) -> PropertyGraph {
        PropertyGraph::new(self.version().clone())
    }
}
