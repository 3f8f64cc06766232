//! The [`Work`] of a query that has [`Documents`]. Each read of a document counts as work.

use crate::error::Result;
use crate::index::document::Record;
use crate::index::table::Table;
use crate::matching::documents::{Documents, Judge, Read, Wanted};
use crate::matching::figures::Round;
use crate::reply_style::Warnings;
use crate::schema::Field;
use crate::value::pairs::Pairs;
use crate::work::{AHEAD, Caller, Work};
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

/// To find a key and read a small document.
const READ_NS: usize = 500;

pub(crate) type QueryWork<'a> = Work<'a, QueryCaller<'a>>;

#[derive(Default)]
pub(crate) struct QueryCaller<'a> {
    documents: Option<RefCell<&'a mut dyn Documents>>,
    round: Option<Rc<Round>>,
    warnings: Cell<Warnings>,
}

impl Caller for QueryCaller<'_> {
    fn go_on(&self) -> bool {
        self.documents.as_ref().is_none_or(|documents| documents.borrow_mut().go_on())
    }
}

/// Without documents, and without a limit of time.
impl Default for QueryWork<'_> {
    fn default() -> Self {
        Work::of(QueryCaller::default(), None)
    }
}

impl<'a> QueryWork<'a> {
    pub fn new(documents: &'a mut dyn Documents) -> QueryWork<'a> {
        let (round, share) = (documents.round(), documents.query_share());
        Work::of(
            QueryCaller { documents: Some(RefCell::new(documents)), round, warnings: Cell::default() },
            share,
        )
    }
    pub fn warnings(&self) -> &Cell<Warnings> {
        &self.caller.warnings
    }
    /// See [`Documents::round`].
    #[inline]
    pub fn round(&self) -> Option<&Round> {
        self.caller.round.as_deref()
    }

    /// See [`Documents::prefetch`]. It takes the first [`AHEAD`] documents.
    pub fn prefetch(&self, table: &Table, next: impl Iterator<Item = u32>, fields: &[&[u8]]) {
        if let Some(documents) = self.caller.documents.as_ref().filter(|_| !fields.is_empty()) {
            documents.borrow_mut().prefetch(&keys_ahead(table, next), fields);
        }
    }
    /// The same for [`Documents::prefetch_whole`].
    pub fn prefetch_whole(&self, table: &Table, next: impl Iterator<Item = u32>) {
        if let Some(documents) = &self.caller.documents {
            documents.borrow_mut().prefetch_whole(&keys_ahead(table, next));
        }
    }
    /// See [`Documents::read_hash`].
    pub fn read_hash(&self, table: &Table, document: u32) -> Result<Option<Pairs>> {
        let Some(documents) = &self.caller.documents else { return Ok(None) };
        let pairs = documents.borrow_mut().read_hash(table.key(document), &|| table.record(document));
        self.spend(pairs.as_ref().map_or(0, copy_ns))?;
        Ok(pairs)
    }
    /// See [`Documents::read_hashes`]. It takes the first [`AHEAD`] documents.
    pub fn read_hashes(&self, table: &Table, next: impl Iterator<Item = u32>) -> Result<Vec<Option<Pairs>>> {
        let keys = keys_ahead(table, next);
        let mut hashes: Vec<Option<Pairs>> = keys.iter().map(|_| None).collect();
        if let Some(documents) = &self.caller.documents {
            documents.borrow_mut().read_hashes(&keys, &mut hashes);
        }
        self.spend(hashes.iter().flatten().map(copy_ns).sum()).map(|()| hashes)
    }
    /// See [`Documents::read`].
    pub fn read(&self, record: &Arc<Record>, wanted: &Wanted, judge: Judge<'_>) -> Result<Option<Read>> {
        let read = self
            .caller
            .documents
            .as_ref()
            .and_then(|documents| documents.borrow_mut().read(record, wanted, judge));
        let bytes = read.as_ref().map_or(0, Read::bytes);
        self.check_memory(bytes)?;
        self.spend(READ_NS + bytes / 4)?;
        Ok(read)
    }
    /// See [`Documents::distances`]. It takes the first [`AHEAD`] documents.
    pub fn distances(
        &self,
        table: &Table,
        next: impl Iterator<Item = u32>,
        field: &Field,
        distance: impl Fn(&[f32]) -> f32,
    ) -> Result<[Option<f32>; AHEAD]> {
        let (keys, mut least) = (keys_ahead(table, next), [None; AHEAD]);
        let cost_ns = Cell::new(READ_NS * keys.len());
        let distance = |vector: &[f32]| {
            cost_ns.set(cost_ns.get() + 2 * vector.len());
            distance(vector)
        };
        if let Some(documents) = &self.caller.documents {
            documents.borrow_mut().distances(&keys, field, &distance, &mut least[..keys.len()]);
        }
        self.spend(cost_ns.get()).map(|()| least)
    }
}

fn copy_ns(hash: &Pairs) -> usize {
    READ_NS + hash.bytes() / 4
}

/// The keys of the first [`AHEAD`] documents, which are read side by side.
fn keys_ahead(table: &Table, next: impl Iterator<Item = u32>) -> SmallVec<[&[u8]; AHEAD]> {
    let mut keys = SmallVec::<[&[u8]; AHEAD]>::new();
    next.take(AHEAD).for_each(|document| keys.push(table.key(document)));
    std::hint::black_box(keys.iter().fold(0, |all, key| all ^ key.first().unwrap_or(&0)));
    keys
}
