//! The limits of a query. It counts what it does, in estimated nanoseconds, and asks after each slice whether it may go on. So the
//! caller can end it at its timeout, or move it to another thread, and nothing here reads a clock. Only a profiled query is given one.
//!
//! Invariant: a query that may not go on fails. It never answers with a part of its results.

use crate::error::{Error, Result};
use crate::index::document::Record;
use crate::index::table::Table;
use crate::matching::documents::{Documents, Judge, Read, Wanted};
use crate::matching::figures::Round;
use crate::schema::Field;
use crate::value::pairs::Pairs;
use crate::watch::{Stage, Watch};
use proto::Mono;
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use storage::meter::{self, Meter, NoRoom};

pub const TIMED_OUT: Error = Error::text("Timeout limit was reached");
pub const TOO_LONG: &str = meter::TOO_LONG;
/// Results that one command may ask for.
pub const RESULTS_MAX: usize = 1_000_000;
/// Work between two calls of [`Documents::go_on`].
pub const SLICE_NS: usize = meter::SLICE_NS;
/// Documents whose memory is asked for at a time.
pub const AHEAD: usize = 16;
/// To find a key and read a small document.
const READ_NS: usize = 500;

/// Memory that a query may build: its lists, and results, rows and groups that wait at the same time.
pub const BYTES_MAX: usize = meter::BYTES_MAX;
/// Work of a command that has no timeout.
pub const NS_MAX: usize = meter::NS_MAX;

const TOO_LARGE: Error = Error::text("SEARCH_OOM Query needs more than 256 MiB: use LIMIT, or a filter");

/// The limit of one query, for code that has no meter.
pub fn check_memory(bytes: usize) -> Result<()> {
    if bytes > BYTES_MAX { Err(TOO_LARGE) } else { Ok(()) }
}

pub(crate) struct Work<'a> {
    documents: Option<RefCell<&'a mut dyn Documents>>,
    meter: Meter,
    /// It has no timeout, and [`NS_MAX`] instead.
    is_limited: bool,
    watch: Option<RefCell<Watch<'a>>>,
    /// See [`Documents::round`].
    pub round: Option<Rc<Round>>,
}

/// Without documents, and without a limit of time.
impl Default for Work<'_> {
    fn default() -> Self {
        let meter = Meter::new(BYTES_MAX, None);
        Work { documents: None, meter, is_limited: false, watch: None, round: None }
    }
}

impl<'a> Work<'a> {
    pub fn new(documents: &'a mut dyn Documents) -> Work<'a> {
        let (round, meter) = (documents.round(), Meter::new(BYTES_MAX, documents.query_share()));
        Work { documents: Some(RefCell::new(documents)), meter, is_limited: false, watch: None, round }
    }
    pub fn watched(documents: &'a mut dyn Documents, watch: Watch<'a>) -> Work<'a> {
        Work { watch: Some(RefCell::new(watch)), ..Work::new(documents) }
    }
    /// For what no TIMEOUT ends. It has the limit of any command.
    pub fn limited(self) -> Work<'a> {
        Work { is_limited: true, ..self }
    }
    pub fn into_watch(self) -> Option<Watch<'a>> {
        self.watch.map(RefCell::into_inner)
    }

    /// Does nothing unless the query is profiled.
    #[inline]
    pub fn watch(&self, note: impl FnOnce(&mut Watch<'a>)) {
        if let Some(watch) = &self.watch {
            note(&mut watch.borrow_mut());
        }
    }
    #[inline]
    pub fn enter(&self, stage: Stage) {
        self.watch(|watch| watch.enter(stage));
    }
    #[inline]
    pub fn count(&self, stage: Stage, results: usize) {
        self.watch(|watch| watch.count(stage, results));
    }
    /// `None`: the query is not profiled.
    #[inline]
    pub fn now(&self) -> Option<Mono> {
        self.watch.as_ref().map(|watch| watch.borrow().now())
    }

    /// The caller holds no lock of the index.
    #[inline]
    pub fn spend(&self, ns: usize) -> Result<()> {
        if self.meter.spend(ns) { Ok(()) } else { self.ask() }
    }
    #[cold]
    fn ask(&self) -> Result<()> {
        let spent = self.meter.next_slice();
        if self.is_limited && spent.end > NS_MAX {
            return Err(Error::text(TOO_LONG));
        }
        let slices = spent.end / SLICE_NS - spent.start / SLICE_NS;
        let go_on =
            |documents: &RefCell<&mut dyn Documents>| (0..slices).all(|_| documents.borrow_mut().go_on());
        if self.documents.as_ref().is_none_or(go_on) { Ok(()) } else { Err(TIMED_OUT) }
    }

    /// Fails unless one stage of the query may have so many bytes.
    #[inline]
    pub fn check_memory(&self, bytes: usize) -> Result<()> {
        self.meter.check_room(bytes).map_err(|why| match why {
            NoRoom::Query => TOO_LARGE,
            NoRoom::Share => Error::text(meter::SHARE_IS_FULL),
        })
    }

    /// See [`Documents::prefetch`]. It takes the first [`AHEAD`] documents.
    pub fn prefetch(&self, table: &Table, next: impl Iterator<Item = u32>, fields: &[&[u8]]) {
        if let Some(documents) = self.documents.as_ref().filter(|_| !fields.is_empty()) {
            documents.borrow_mut().prefetch(&keys_ahead(table, next), fields);
        }
    }
    /// The same for [`Documents::prefetch_whole`].
    pub fn prefetch_whole(&self, table: &Table, next: impl Iterator<Item = u32>) {
        if let Some(documents) = &self.documents {
            documents.borrow_mut().prefetch_whole(&keys_ahead(table, next));
        }
    }
    /// See [`Documents::read_hash`].
    pub fn read_hash(&self, table: &Table, document: u32) -> Result<Option<Pairs>> {
        let Some(documents) = &self.documents else { return Ok(None) };
        let pairs = documents.borrow_mut().read_hash(table.key(document), &|| table.record(document));
        self.spend(pairs.as_ref().map_or(0, copy_ns))?;
        Ok(pairs)
    }
    /// See [`Documents::read_hashes`]. It takes the first [`AHEAD`] documents.
    pub fn read_hashes(&self, table: &Table, next: impl Iterator<Item = u32>) -> Result<Vec<Option<Pairs>>> {
        let keys = keys_ahead(table, next);
        let mut hashes: Vec<Option<Pairs>> = keys.iter().map(|_| None).collect();
        if let Some(documents) = &self.documents {
            documents.borrow_mut().read_hashes(&keys, &mut hashes);
        }
        self.spend(hashes.iter().flatten().map(copy_ns).sum()).map(|()| hashes)
    }
    /// See [`Documents::read`].
    pub fn read(&self, record: &Arc<Record>, wanted: &Wanted, judge: Judge<'_>) -> Result<Option<Read>> {
        let read =
            self.documents.as_ref().and_then(|documents| documents.borrow_mut().read(record, wanted, judge));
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
        if let Some(documents) = &self.documents {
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
