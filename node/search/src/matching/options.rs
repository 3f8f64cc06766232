//! What FT.SEARCH and FT.AGGREGATE have in common: their options, and how the query is read.

use crate::args::{Args, bad, float, integer};
use crate::error::{Error, Result};
use crate::index::Index;
use crate::index::document::Stems;
use crate::language::Language;
use crate::query::expand::{Expander, expand_within};
use crate::query::parse::parse;
use crate::query::{Bound, Node, NodeKind, Parameters, Query, explain};
use crate::schema::Schema;
use crate::scorer::Scorer;
use crate::settings;
use crate::work::Work;
use std::collections::{BTreeMap, BTreeSet};

// Old paths, for programs that use this crate as a library.
pub use crate::matching::documents::{Documents, Judge, Read, Stored, Wanted};
pub use crate::matching::hit::Hit;
pub use crate::matching::matches::Matches;
pub use crate::settings::Defaults;
pub use crate::value::pairs::Pairs;
pub use crate::work::RESULTS_MAX;

#[derive(Clone, Debug)]
pub struct Options {
    /// 0: none.
    pub timeout_ms: u64,
    pub(crate) expansions_max: usize,
    pub(crate) settings: settings::Defaults,
    /// For FT.HYBRID: tags add nothing to scores, and lengths count more in BM25STD.
    pub(crate) scores_as_redis_8: bool,
    pub dialect: u8,
    pub(crate) parameters: Parameters,
    pub(crate) scorer: Scorer,
    /// WITHCOUNT: an aggregation counts the rows behind its LIMIT too.
    pub(crate) counts_all: bool,
    is_verbatim: bool,
    expander: Expander,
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
    pub fn new(defaults: settings::Defaults) -> Options {
        Options {
            timeout_ms: defaults.timeout_ms,
            expansions_max: defaults.expansions_max,
            settings: defaults,
            scores_as_redis_8: false,
            dialect: defaults.dialect,
            parameters: BTreeMap::new(),
            scorer: defaults.scorer,
            counts_all: false,
            is_verbatim: false,
            expander: Expander::All,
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
            for pair in pairs.as_chunks::<2>().0 {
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
            let name =
                args.next().ok_or_else(|| bad("EXPANDER", "Expected an argument, but none provided"))?;
            self.set_expander(name);
        } else if args.word("WITHCOUNT") {
            self.counts_all = true;
        } else if args.word("WITHOUTCOUNT") {
            self.counts_all = false;
        } else if args.word("BM25STD_TANH_FACTOR") {
            const WRONG: Error = Error::text("BM25STD_TANH_FACTOR must be between 1 and 10000 inclusive");
            let factor = integer(args.next().unwrap_or_default()).filter(|n| (1..=10_000).contains(n));
            self.settings.tanh_factor = factor.ok_or(WRONG)? as usize;
        } else if Options::reads_shard_option(args) {
        } else if args.word("TIMEOUT") {
            let time = integer(args.next().unwrap_or_default()).filter(|time| *time >= 0);
            self.timeout_ms = time.ok_or(Error::text("TIMEOUT requires a non negative integer"))? as u64;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Valkey's words for what may be missing from an answer. Nothing ever is, which satisfies each of them.
    pub(crate) fn reads_shard_option(args: &mut Args<'_>) -> bool {
        ["ALLSHARDS", "SOMESHARDS", "CONSISTENT", "INCONSISTENT"].iter().any(|word| args.word(word))
    }

    /// As in RediSearch, a name that it does not have expands nothing.
    fn set_expander(&mut self, name: &[u8]) {
        match name {
            b"DEFAULT" => self.expander = Expander::All,
            b"SBSTEM" => self.expander = Expander::Stems,
            b"SYNONYM" => self.expander = Expander::Synonyms,
            b"PHONETIC" => self.expander = Expander::Sounds,
            _ => self.is_verbatim = true,
        }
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
            let (stems, synonyms) = (Stems::of(language), index.synonyms());
            expand_within(&mut query.root, schema, &stems, &synonyms, self.expander, &mut 0, work)?;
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
            // The `*` before KNN adds nothing to a score.
            let is_placeholder = matches!(root.kind, NodeKind::All) && query.nearest.is_some();
            let all =
                (!is_placeholder).then_some(root).into_iter().chain(self.filters.iter().cloned()).collect();
            query.root = Node::new(NodeKind::And(all));
        }
        Ok(query)
    }

    pub fn explain(&self, index: &Index, text: &[u8]) -> Result<String> {
        let schema = index.schema();
        Ok(explain::explain(&self.query(index, &schema, text, &Work::without_caller().limited())?, &schema))
    }
}
