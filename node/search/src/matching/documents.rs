//! What a query asks of its caller: the documents themselves, and whether it may go on.

use crate::index::document::{Document, Record};
use crate::matching::figures::Round;
use crate::schema::Field;
use crate::value::Value;
use crate::value::pairs::Pairs;
use std::rc::Rc;
use std::sync::Arc;

/// The documents themselves, which the index does not have.
pub trait Documents {
    /// Reads fields of a document as it stands. `None`: it is gone, or it has changed and `judge` says that it is no result any more.
    fn read(&mut self, record: &Arc<Record>, wanted: &Wanted, judge: Judge<'_>) -> Option<Read>;
    /// A hint: these fields of these keys are read next.
    fn prefetch(&mut self, _keys: &[&[u8]], _fields: &[&[u8]]) {}
    /// A quicker way to all fields of a hash that has not changed. `None`: ask [`Documents::read`].
    fn read_hash(&mut self, _key: &[u8], _record: &dyn Fn() -> Arc<Record>) -> Option<Pairs> {
        None
    }
    /// A hint: all of these documents is read next.
    fn prefetch_whole(&mut self, _keys: &[&[u8]]) {}
    /// [`Documents::read_hash`] for a few keys together. It may leave out any of them.
    fn read_hashes(&mut self, keys: &[&[u8]], _hashes: &mut [Option<Pairs>]) {
        self.prefetch_whole(keys);
    }
    /// The vector that a key holds now. Only fields that the index keeps with 8 bits a dimension are asked for.
    fn vector(&mut self, _key: &[u8], _field: &Field) -> Option<Box<[f32]>> {
        None
    }
    /// For each of a few keys: the least that `distance` says of the vectors that it holds.
    fn distances(
        &mut self,
        keys: &[&[u8]],
        field: &Field,
        distance: &dyn Fn(&[f32]) -> f32,
        least: &mut [Option<f32>],
    ) {
        for (key, least) in keys.iter().zip(least) {
            *least = self.vector(key, field).map(|vector| distance(&vector));
        }
    }
    /// `None`: these are all documents, or the asking node wants no figures.
    fn round(&self) -> Option<Rc<Round>> {
        None
    }
    /// What the query's memory counts against, beside its own limit.
    #[doc(hidden)]
    fn query_share(&self) -> Option<Arc<storage::meter::Share>> {
        None
    }
    /// Called after each [`crate::work::SLICE_NS`] of work. False: the query is to fail.
    fn go_on(&mut self) -> bool;
}
pub type Judge<'a> = &'a dyn Fn(&Document<'_>) -> bool;

/// What is to be read of documents.
#[derive(Clone, Default, Debug)]
pub struct Wanted {
    pub fields: Vec<Stored>,
    pub has_all: bool,
    /// Values of paths are lists of all that they lead to.
    pub as_lists: bool,
}

/// A field as it stands in documents.
#[derive(Clone, PartialEq, Debug)]
pub struct Stored {
    pub path: Vec<u8>,
    pub is_number: bool,
}

#[derive(Default, Debug)]
pub struct Read {
    /// In the order of [`Wanted::fields`].
    pub values: Vec<Option<Value>>,
    pub all: Vec<(Vec<u8>, Value)>,
}

impl Read {
    pub(crate) fn bytes(&self) -> usize {
        self.values.iter().flatten().map(Value::bytes).sum::<usize>() + Value::bytes_of(&self.all)
    }
}
