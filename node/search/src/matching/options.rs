//! What FT.SEARCH and FT.AGGREGATE have in common: the query, how it is read, and what it is run on.

use crate::args::{Args, bad, float, integer};
use crate::error::{Error, Result};
use crate::index::document::{Document, Record, Stems};
use crate::index::{Generation, Index};
use crate::language::Language;
use crate::matching::figures::Round;
pub use crate::matching::matches::{Hit, Matches};
use crate::query::parse::parse;
use crate::query::{Bound, Node, NodeKind, Parameters, Query, expand, explain};
use crate::schema::{Field, Schema};
use crate::scorer::Scorer;
pub use crate::settings::Defaults;
use crate::value::Value;
pub use crate::value::pairs::Pairs;
use crate::watch::Stage;
pub use crate::work::RESULTS_MAX;
use crate::work::Work;
use std::collections::{BTreeMap, BTreeSet};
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

#[derive(Clone, Debug)]
pub struct Options {
    /// 0: none.
    pub timeout_ms: u64,
    pub(crate) expansions_max: usize,
    pub(crate) settings: Defaults,
    /// For FT.HYBRID: tags add nothing to scores, and lengths count more in BM25STD.
    pub(crate) scores_as_redis_8: bool,
    pub dialect: u8,
    pub(crate) parameters: Parameters,
    pub(crate) scorer: Scorer,
    is_verbatim: bool,
    keeps_stop_words: bool,
    pub(crate) slop: Option<u32>,
    pub(crate) in_order: bool,
    language: Option<Language>,
    pub(crate) payload: Option<Vec<u8>>,
    pub(crate) keys: Option<BTreeSet<Vec<u8>>>,
    fields: Option<Vec<Vec<u8>>>,
    /// FILTER and GEOFILTER.
    filters: Vec<Node>,
}

impl Options {
    pub fn new(defaults: Defaults) -> Options {
        Options {
            timeout_ms: defaults.timeout_ms,
            expansions_max: defaults.expansions_max,
            settings: defaults,
            scores_as_redis_8: false,
            dialect: defaults.dialect,
            parameters: BTreeMap::new(),
            scorer: defaults.scorer,
            is_verbatim: false,
            keeps_stop_words: false,
            slop: None,
            in_order: false,
            language: None,
            payload: None,
            keys: None,
            fields: None,
            filters: Vec::new(),
        }
    }

    /// Reads an option that both commands have. False: the next argument begins none.
    pub fn read(&mut self, args: &mut Args<'_>) -> Result<bool> {
        if args.word("DIALECT") {
            const WRONG: Error = Error::text("DIALECT requires a non negative integer >=1 and <= 4");
            let dialect = integer(args.next().unwrap_or_default()).filter(|d| (1..=4).contains(d));
            self.dialect = dialect.ok_or(WRONG)? as u8;
        } else if args.word("PARAMS") {
            let pairs = args.counted("PARAMS")?;
            if pairs.len() % 2 == 1 {
                return Err(Error::text("Parameters must be specified in PARAM VALUE pairs"));
            }
            for pair in pairs.chunks_exact(2) {
                if self.parameters.insert(pair[0].to_vec(), pair[1].to_vec()).is_some() {
                    let name = crate::error::shown(pair[0]);
                    return Err(Error::new(format!("Duplicate parameter `{name}`")));
                }
            }
        } else if args.word("VERBATIM") {
            self.is_verbatim = true;
        } else if args.word("NOSTOPWORDS") {
            self.keeps_stop_words = true;
        } else if args.word("INORDER") {
            self.in_order = true;
        } else if args.word("SLOP") {
            let wrong = || bad("SLOP", "Could not convert argument to expected type");
            let slop = integer(args.next().unwrap_or_default()).ok_or_else(wrong)?;
            self.slop = u32::try_from(slop).ok();
        } else if args.word("LANGUAGE") {
            let language = Language::named(args.next().unwrap_or_default());
            self.language = Some(language.ok_or(Error::text("No such language"))?);
        } else if args.word("SCORER") {
            let name = args.next().unwrap_or_default();
            let unknown = || Error::new(format!("No such scorer {}", crate::error::shown(name)));
            self.scorer = Scorer::named(name).ok_or_else(unknown)?;
        } else if args.word("PAYLOAD") {
            self.payload = args.next().map(<[u8]>::to_vec);
        } else if args.word("EXPANDER") {
            // There is one.
            args.next().ok_or_else(|| bad("EXPANDER", "Expected an argument, but none provided"))?;
        } else if args.word("WITHCOUNT") || args.word("WITHOUTCOUNT") {
            // All matches are counted in any case.
        } else if args.word("TIMEOUT") {
            let time = integer(args.next().unwrap_or_default()).filter(|time| *time >= 0);
            self.timeout_ms = time.ok_or(Error::text("TIMEOUT requires a non negative integer"))? as u64;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Reads an option that limits which documents FT.SEARCH looks at. False as in [`Options::read`].
    pub fn read_filter(&mut self, args: &mut Args<'_>) -> Result<bool> {
        if args.word("INKEYS") {
            self.keys = Some(args.counted("INKEYS")?.iter().map(|key| key.to_vec()).collect());
        } else if args.word("INFIELDS") {
            let fields = args.counted("INFIELDS")?;
            self.fields = (!fields.is_empty()).then(|| fields.iter().map(|field| field.to_vec()).collect());
        } else if args.word("FILTER") {
            let taken = args.take(3).ok_or(Error::text("FILTER requires 3 arguments"))?;
            let bound = |text: &[u8], which: &str| {
                let number = text.strip_prefix(b"(").unwrap_or(text);
                let wrong = || Error::new(format!("Bad {which} range: {}", crate::error::shown(text)));
                let is_inclusive = number.len() == text.len();
                Ok::<_, Error>(Bound { number: float(number).ok_or_else(wrong)?, is_inclusive })
            };
            let (low, high) = (bound(taken[1], "lower")?, bound(taken[2], "upper")?);
            self.filters.push(Node::new(NodeKind::Range { field: taken[0].to_vec(), low, high }));
        } else if args.word("GEOFILTER") {
            let taken = args.take(5).ok_or(Error::text("GEOFILTER requires 5 arguments"))?;
            let number = |at: usize, what: &str| {
                let wrong = || {
                    Error::new(format!(
                        "Bad arguments for <{what}>: Could not convert argument to expected type"
                    ))
                };
                float(taken[at]).ok_or_else(wrong)
            };
            let point = crate::value::geo::Point::anywhere(number(1, "lon")?, number(2, "lat")?);
            let point = point.ok_or(Error::text("Invalid GeoFilter lat/lon"))?;
            let metres = crate::value::geo::unit(taken[4]).ok_or(Error::text("Unknown distance unit"))?;
            let (radius, unit) = (number(3, "radius")? * metres, taken[4].to_vec());
            if radius <= 0.0 {
                return Err(Error::text("Invalid GeoFilter radius"));
            }
            self.filters.push(Node::new(NodeKind::Near { field: taken[0].to_vec(), point, radius, unit }));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Documents that may have to be looked at before it is known how many match, about: all for patterns and distances, else none.
    pub fn size_ahead(index: &Index, text: &[u8]) -> usize {
        let has = |part: &[u8]| text.windows(part.len()).any(|window| window.eq_ignore_ascii_case(part));
        let is_broad = has(b"*") || has(b"%") || has(b"w'") || has(b"VECTOR_RANGE");
        if is_broad { index.current().documents() } else { 0 }
    }

    pub(crate) fn language(&self, schema: &Schema) -> Language {
        self.language.unwrap_or(schema.language)
    }

    pub(crate) fn query(
        &self,
        index: &Index,
        schema: &Schema,
        text: &[u8],
        work: &Work<'_>,
    ) -> Result<Query> {
        const BYTE_NS: usize = 20;
        work.spend(text.len() * BYTE_NS)?;
        index.count_query(self.dialect);
        let none = BTreeSet::new();
        let stop_words = if self.keeps_stop_words { &none } else { &schema.stop_words };
        let options =
            crate::query::parse::Options { dialect: self.dialect, parameters: &self.parameters, stop_words };
        let mut query = parse(text, &options)?;
        let language = self.language(schema);
        if !self.is_verbatim {
            expand::expand_within(
                &mut query.root,
                schema,
                &Stems::of(language),
                &index.synonyms(),
                &mut 0,
                work,
            )?;
        }
        if language.is_chinese() {
            crate::query::chinese::split_query(&mut query.root, stop_words)?;
        }
        if let Some(fields) = &self.fields {
            crate::query::parse::check_copied(query.root.bytes_with_fields(fields))?;
            query.root.set_fields(fields);
        }
        if !self.filters.is_empty() {
            let root = std::mem::replace(&mut query.root, Node::new(NodeKind::Empty));
            let all = std::iter::once(root).chain(self.filters.iter().cloned()).collect();
            query.root = Node::new(NodeKind::And(all));
        }
        Ok(query)
    }

    pub fn explain(&self, index: &Index, text: &[u8]) -> Result<String> {
        let schema = index.schema();
        Ok(explain::explain(&self.query(index, &schema, text, &Work::default().limited())?, &schema))
    }

    /// What matches the query now, in a generation of the index.
    pub(crate) fn run(
        self: &Arc<Self>,
        index: &Index,
        generation: Arc<Generation>,
        text: &[u8],
        now_ms: i64,
        work: &Work<'_>,
    ) -> Result<Matches> {
        let (query, table) = (self.query(index, &generation.schema, text, work)?, generation.table());
        work.enter(Stage::Planning);
        Matches::new(generation, table, query, self.clone(), now_ms, work)
    }
}
