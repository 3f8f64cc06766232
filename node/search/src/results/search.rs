//! FT.SEARCH: the best documents, or those that come first by a property.

use crate::args::{Args, integer, unknown};
use crate::error::{Error, Result, shown};
use crate::index::Index;
use crate::matching::documents::{Documents, Read, Stored, Wanted};
use crate::matching::explanation;
use crate::matching::matches::Matches;
use crate::matching::options::Options;
use crate::matching::property::Source;
use crate::matching::query_work::QueryWork;
use crate::matching::ranking::{Order, Ranked, Ranking};
use crate::reply_style::Warnings;
use crate::results::format::Format;
use crate::results::highlight::{Highlight, Marks, Summary, Words};
use crate::schema::Schema;
use crate::settings::Defaults;
use crate::value::pairs::Pairs;
use crate::value::{Value, number_text};
use crate::watch::Stage;
use crate::work::AHEAD;
use proto::resp::Reply;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Search {
    text: Vec<u8>,
    options: Arc<Options>,
    has_content: bool,
    has_scores: bool,
    explains_scores: bool,
    has_payloads: bool,
    has_sort_keys: bool,
    /// Results that are left out, and how many come then.
    pub(crate) limit: (usize, usize),
    /// Paths or fields, and the names that they are answered with.
    returned: Option<Vec<(Vec<u8>, Vec<u8>)>>,
    pub(crate) sorted_by: Option<(Vec<u8>, bool)>,
    highlight: Highlight,
    format: Format,
}

pub struct Found {
    pub(crate) total: usize,
    /// Of vectors: how many of the nearest were asked for.
    pub(crate) nearest: Option<usize>,
    pub(crate) results: Vec<FoundDocument>,
    #[doc(hidden)]
    pub warnings: Warnings,
}

#[derive(Default)]
pub(crate) struct FoundDocument {
    pub key: SmallVec<[u8; 32]>,
    pub score: f64,
    /// Of a vector, 0 where none was asked for.
    pub distance: f32,
    pub explanation: Option<String>,
    pub payload: Option<Vec<u8>>,
    pub sort_key: Value,
    pub fields: SmallVec<[(Vec<u8>, Value); 1]>,
    /// Further fields.
    pub hash: Pairs,
}

impl FoundDocument {
    pub fn all_fields(&self) -> Cow<'_, [(Vec<u8>, Value)]> {
        match self.hash.len() {
            0 => Cow::Borrowed(&self.fields),
            _ => self.fields.iter().cloned().chain(self.hash.to_fields()).collect(),
        }
    }
    /// As a map, which in RESP2 is an array.
    fn reply_fields(&self, format: Format, out: &mut Reply) {
        out.map(self.fields.len() + self.hash.len());
        format.reply_fields(&self.fields, out);
        self.hash.reply(out);
    }
}

/// Reads LIMIT's two numbers.
pub fn read_limit(args: &mut Args<'_>) -> Result<(usize, usize)> {
    let taken = args.take(2).ok_or(Error::text("LIMIT requires two arguments"))?;
    let number = |at: usize| integer(taken[at]).and_then(|n| usize::try_from(n).ok());
    let (Some(offset), Some(count)) = (number(0), number(1)) else {
        return Err(Error::text("LIMIT needs two numeric arguments"));
    };
    Ok((offset, count))
}

impl Search {
    /// Reads the arguments behind the name of the index.
    pub fn parse(args: &[&[u8]], defaults: Defaults) -> Result<Search> {
        let mut args = Args::new(args);
        let text = args.next().ok_or(Error::text("No query string provided"))?.to_vec();
        let mut search = Search {
            text,
            options: Arc::new(Options::new(defaults)),
            has_content: true,
            has_scores: false,
            explains_scores: false,
            has_payloads: false,
            has_sort_keys: false,
            limit: (0, defaults.results_max.min(10)),
            returned: None,
            sorted_by: None,
            highlight: Highlight::default(),
            format: Format::default(),
        };
        while !args.is_empty() {
            let place = args.place();
            if !search.option(&mut args)? {
                return Err(unknown(args.peek().unwrap_or_default(), place));
            }
        }
        if search.explains_scores && !search.has_scores {
            return Err(Error::text("EXPLAINSCORE must be accompanied with WITHSCORES"));
        }
        Ok(search)
    }

    fn option(&mut self, args: &mut Args<'_>) -> Result<bool> {
        let options = Arc::make_mut(&mut self.options);
        if options.read(args)? || options.read_filter(args)? {
            return Ok(true);
        }
        if args.word("NOCONTENT") {
            self.has_content = false;
        } else if args.word("WITHSCORES") {
            self.has_scores = true;
        } else if args.word("EXPLAINSCORE") {
            self.explains_scores = true;
        } else if args.word("WITHPAYLOADS") {
            self.has_payloads = true;
        } else if args.word("WITHSORTKEYS") {
            self.has_sort_keys = true;
        } else if args.word("LIMIT") {
            self.limit = self.options.settings.limit_of_search(read_limit(args)?)?;
        } else if args.word("RETURN") {
            self.returned.get_or_insert_default().extend(read_returned(args)?);
        } else if args.word("SORTBY") {
            let name = args.next().ok_or(Error::text("Bad SORTBY arguments"))?;
            let name = name.strip_prefix(b"@").unwrap_or(name).to_vec();
            let is_descending = args.word("DESC");
            let _ = !is_descending && args.word("ASC");
            if self.sorted_by.replace((name, is_descending)).is_some() {
                return Err(Error::text("Multiple SORTBY steps are not allowed"));
            }
        } else if args.word("FORMAT") {
            self.format = Format::parse(args)?;
        } else if args.word("HIGHLIGHT") {
            self.highlight.marks = Some(Marks::parse(args)?);
        } else if args.word("SUMMARIZE") {
            self.highlight.summary = Some(Summary::parse(args)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// 0: none.
    pub fn timeout_ms(&self) -> u64 {
        self.options.timeout_ms
    }
    /// See [`Options::size_ahead`].
    pub fn size_ahead(&self, index: &Index) -> usize {
        Options::size_ahead(index, &self.text)
    }
    /// As [`Self::begin_with`], without limits and for vectors that the index has exactly.
    pub fn begin(&self, index: &Index, now_ms: i64) -> Result<Matches> {
        self.plan(index, now_ms, &QueryWork::default())
    }
    /// Finds the lists of the query.
    pub fn begin_with(&self, index: &Index, now_ms: i64, documents: &mut dyn Documents) -> Result<Matches> {
        self.plan(index, now_ms, &QueryWork::new(documents))
    }
    pub(crate) fn plan(&self, index: &Index, now_ms: i64, work: &QueryWork<'_>) -> Result<Matches> {
        self.options.run(index, index.current(), &self.text, now_ms, work)
    }

    pub fn run(&self, mut matches: Matches, documents: &mut dyn Documents) -> Result<Found> {
        self.find(&mut matches, &QueryWork::new(documents))
    }

    pub(crate) fn find(&self, matches: &mut Matches, work: &QueryWork<'_>) -> Result<Found> {
        if self.highlight.is_on() && !matches.generation.schema.has_highlighting {
            return Err(Error::text(
                "Cannot use highlight/summarize because NOOFSETS was specified at index level",
            ));
        }
        if self.has_fields() {
            self.highlight.check(&matches.generation.schema)?;
        }
        self.format.check(self.options.dialect, matches.generation.schema.is_json)?;
        let (offset, count) = self.limit_of(matches);
        let mut ranking = Ranking::new(self.order(matches)?, offset + count);
        ranking.has_scores |= self.has_scores;
        ranking.explains_scores = self.explains_scores;
        let (total, mut best) = ranking.run(matches, work)?;
        if offset > 0 {
            best.drain(..offset.min(best.len()));
            work.count(Stage::Pager, best.len());
        }
        let asked = best.len();
        let words = self.highlight.is_on().then(|| found_words(matches, &best, work)).transpose()?;
        let results =
            if count > 0 { Reader::new(self, matches, words).results(best, work)? } else { Vec::new() };
        // The others went, or were changed, since they were found.
        Ok(Found {
            total: total - (asked - results.len()),
            nearest: matches.nearest(),
            results,
            warnings: matches.warnings,
        })
    }

    fn order(&self, matches: &Matches) -> Result<Order> {
        Ok(match &self.sorted_by {
            None if matches.nearest().is_some() => Order::Distance,
            None => Order::Score,
            Some((name, is_descending)) => {
                let unknown = || Error::new(format!("Property `{}` not loaded nor in schema", shown(name)));
                Order::Property(Source::find(matches, name).ok_or_else(unknown)?, *is_descending)
            }
        })
    }

    /// Which results this node reads. One of several has those that may be among the first of all.
    fn limit_of(&self, matches: &Matches) -> (usize, usize) {
        let (offset, count) = self.limit;
        match matches.nearest().filter(|_| self.sorted_by.is_some()) {
            _ if !matches.is_part() => self.limit,
            _ if count == 0 => (0, 0),
            Some(nearest) => (0, nearest),
            None => (0, offset + count),
        }
    }

    pub fn explain(&self, index: &Index) -> Result<String> {
        self.options.explain(index, &self.text)
    }

    pub fn reply(&self, found: &Found, out: &mut Reply) {
        if out.is_resp3() {
            self.reply_map(found, out)
        } else if !self.format.is_refused(out) {
            self.reply_flat(found, out)
        }
    }

    fn reply_flat(&self, found: &Found, out: &mut Reply) {
        let has_fields = self.has_fields();
        let each = 1
            + (self.has_scores as usize)
            + self.has_payloads as usize
            + self.has_sort_keys as usize
            + has_fields as usize;
        out.array(1 + found.results.len() * each);
        out.int(found.total as i64);
        for result in &found.results {
            out.bulk(&result.key);
            if self.has_scores {
                self.reply_score(result, out);
            }
            if self.has_payloads {
                reply_payload(result, out);
            }
            if self.has_sort_keys {
                reply_sort_key(&result.sort_key, out);
            }
            if has_fields {
                result.reply_fields(self.format, out);
            }
        }
    }

    fn reply_map(&self, found: &Found, out: &mut Reply) {
        self.format.reply_head(found.total, found.results.len(), out);
        let has_fields = self.has_fields();
        for result in &found.results {
            let flags = [self.has_scores, self.has_payloads, self.has_sort_keys, has_fields];
            out.map(2 + flags.iter().filter(|flag| **flag).count());
            out.bulk(b"id");
            out.bulk(&result.key);
            if self.has_scores {
                out.bulk(b"score");
                self.reply_score(result, out);
            }
            if self.has_payloads {
                out.bulk(b"payload");
                reply_payload(result, out);
            }
            if self.has_sort_keys {
                out.bulk(b"sortkey");
                reply_sort_key(&result.sort_key, out);
            }
            if has_fields {
                out.bulk(b"extra_attributes");
                result.reply_fields(self.format, out);
            }
            out.bulk(b"values");
            out.array(0);
        }
        found.warnings.reply(out);
    }

    fn has_fields(&self) -> bool {
        self.has_content && self.returned.as_ref().is_none_or(|returned| !returned.is_empty())
    }

    fn reply_score(&self, result: &FoundDocument, out: &mut Reply) {
        if let Some(explanation) = &result.explanation {
            out.array(2);
            reply_double(result.score, out);
            explanation::reply(&explanation.lines().collect::<Vec<_>>(), out);
        } else {
            reply_double(result.score, out);
        }
    }
}

/// A score, in RESP2 with the fewest digits that say it.
pub fn reply_double(score: f64, out: &mut Reply) {
    match out.is_resp3() || score == score.trunc() {
        true => out.double(score),
        false => out.bulk(format!("{score:?}").as_bytes()),
    }
}

/// What stands before the results in RESP3.
pub fn reply_head(out: &mut Reply, total: usize, results: usize) {
    Format::String.reply_head(total, results, out);
}
pub fn reply_fields(fields: &[(Vec<u8>, Value)], out: &mut Reply) {
    Format::String.reply_fields(fields, out);
}
fn reply_payload(result: &FoundDocument, out: &mut Reply) {
    match &result.payload {
        Some(payload) => out.bulk(payload),
        None => out.null(),
    }
}
/// Numbers begin with `#`, text with `$`.
fn reply_sort_key(key: &Value, out: &mut Reply) {
    match key {
        Value::Null => out.null(),
        Value::Number(number) => out.bulk(format!("#{}", number_text(*number)).as_bytes()),
        text => out.bulk(&[b"$", &*text.as_text()].concat()),
    }
}

fn read_returned(args: &mut Args<'_>) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut taken = Args::new(args.counted("RETURN")?);
    let mut returned = Vec::new();
    while let Some(path) = taken.next() {
        let name = match taken.word("AS") {
            true => taken.next().ok_or(Error::text("RETURN path AS name - must be accompanied with NAME"))?,
            false => path,
        };
        returned.push((path.to_vec(), name.to_vec()));
    }
    Ok(returned)
}

/// For HIGHLIGHT and SUMMARIZE.
fn found_words(
    matches: &mut Matches,
    results: &[Ranked],
    work: &QueryWork<'_>,
) -> Result<BTreeMap<u32, Words>> {
    let (mut bytes, mut leaves) = (0, 0);
    matches.plan.matcher.each_leaf(None, &mut |_| leaves += 1);
    matches.revisit(results.iter().map(|result| result.hit.document), work, |matches, place| {
        let words = Words::of(matches, place);
        bytes += words.bytes();
        work.spend(5 * leaves + words.bytes())?;
        work.check_memory(bytes).map(|()| words)
    })
}

/// Reads what is answered of each result.
struct Reader<'a> {
    search: &'a Search,
    matches: &'a Matches,
    wanted: Wanted,
    /// Names of what is answered, with where it comes from: the index, or which of the wanted fields.
    fields: Vec<(Vec<u8>, Place)>,
    words: Option<BTreeMap<u32, Words>>,
}
enum Place {
    Known(Source),
    Read { number: usize, is_sortable: bool },
    SortKey,
}

impl Place {
    fn wanted(schema: &Schema, path: &[u8], wanted: &mut Wanted) -> Place {
        let field = schema.field(path);
        let raw = || Stored { path: path.to_vec(), is_number: false };
        wanted.fields.push(field.map_or_else(raw, Source::stored));
        Place::Read {
            number: wanted.fields.len() - 1,
            is_sortable: field.is_some_and(|field| field.is_sortable),
        }
    }
}

impl<'a> Reader<'a> {
    fn new(search: &'a Search, matches: &'a Matches, words: Option<BTreeMap<u32, Words>>) -> Reader<'a> {
        let schema = &matches.generation.schema;
        let mut wanted = Wanted { as_lists: search.options.dialect >= 3, ..Wanted::default() };
        let mut fields = Vec::new();
        match &search.returned {
            _ if !search.has_fields() => {}
            Some(returned) => {
                for (path, name) in returned {
                    // Clients make a map of them.
                    if fields.iter().any(|(known, _)| known == name) {
                        continue;
                    }
                    let place = match Source::find(matches, path) {
                        Some(known @ (Source::Key | Source::Score | Source::Distance(_))) => {
                            Place::Known(known)
                        }
                        _ => Place::wanted(schema, path, &mut wanted),
                    };
                    fields.push((name.clone(), place));
                }
            }
            None => {
                let distances =
                    matches.plan.distances.iter().enumerate().filter(|(_, name)| !name.is_empty());
                fields.extend(distances.map(|(n, name)| (name.clone(), Place::Known(Source::Distance(n)))));
                // What the results are sorted by comes too, unless it is among their fields by this name.
                let sorted_by = search.sorted_by.as_ref().and_then(|(name, _)| schema.field(name));
                if let Some(field) = sorted_by.filter(|field| schema.is_json || field.name != field.path) {
                    let place = match matches.reads_lists() {
                        true => Place::wanted(schema, &field.name, &mut wanted),
                        false => Place::SortKey,
                    };
                    fields.push((field.name.clone(), place));
                }
                wanted.has_all = true;
            }
        }
        Reader { search, matches, wanted, fields, words }
    }

    /// The results that are still there.
    fn results(&self, best: Vec<Ranked>, work: &QueryWork<'_>) -> Result<Vec<FoundDocument>> {
        let (mut results, mut bytes) = (Vec::with_capacity(best.len()), 0);
        let is_loaded = self.wanted.has_all || !self.wanted.fields.is_empty();
        let (stage, mut rest) = (if is_loaded { Stage::Loader } else { Stage::Sorter }, best.into_iter());
        let mut hashes = Vec::new();
        for at in 0..rest.len() {
            work.enter(stage);
            if at % AHEAD == 0 {
                hashes = self.read_ahead(rest.as_slice(), work)?;
            }
            let (ranked, hash) = (rest.next().expect("one for each"), hashes.get_mut(at % AHEAD));
            let Some(result) = self.read(ranked, hash.and_then(Option::take), work)? else { continue };
            bytes += result.key.len() + Value::bytes_of(&result.fields) + result.hash.bytes();
            work.check_memory(bytes)?;
            results.push(result);
        }
        if is_loaded {
            work.count(stage, results.len());
        }
        Ok(results)
    }

    /// Asks for the memory of the next [`AHEAD`] documents. Returns those that could be copied on the way.
    fn read_ahead(&self, next: &[Ranked], work: &QueryWork<'_>) -> Result<Vec<Option<Pairs>>> {
        const FIELDS_MAX: usize = 8;
        let (table, next) = (&self.matches.table, next.iter().map(|ranked| ranked.hit.document));
        if self.copies_hashes() {
            return work.read_hashes(table, next);
        }
        if self.wanted.has_all {
            work.prefetch_whole(table, next);
        } else {
            let paths = self.wanted.fields.iter().take(FIELDS_MAX).map(|field| &field.path[..]);
            work.prefetch(table, next, &paths.collect::<Vec<_>>());
        }
        Ok(Vec::new())
    }

    /// Whether results are whole hashes, as they stand.
    fn copies_hashes(&self) -> bool {
        let schema = &self.matches.generation.schema;
        self.wanted.has_all
            && self.words.is_none()
            && !schema.is_json
            && schema.hidden_fields().next().is_none()
    }

    /// A value that was read from a document, as the reply has it.
    fn shown(&self, value: Value, is_sortable: bool) -> Value {
        match (self.search.format, is_sortable && self.matches.reads_lists()) {
            (Format::Expand, true) => value.into_sortable(),
            (Format::Expand, false) => value.into_matches(),
            // Nodes of older releases know only text.
            (Format::String, true) => match value.into_sortable() {
                Value::Json(matches) => Value::Text(matches.text.clone()),
                single => single,
            },
            (Format::String, false) => value,
        }
    }

    /// `hash`: the document, if it was copied already. `None`: it is no result any more.
    fn read(
        &self,
        ranked: Ranked,
        mut hash: Option<Pairs>,
        work: &QueryWork<'_>,
    ) -> Result<Option<FoundDocument>> {
        let (Ranked { hit, value, explanation }, matches) = (ranked, self.matches);
        work.spend(100)?;
        if hash.is_none() && self.copies_hashes() {
            hash = work.read_hash(&matches.table, hit.document)?;
        }
        let read =
            if hash.is_some() { Some(Read::default()) } else { matches.read(&hit, &self.wanted, work)? };
        let (Some(read), (page, place)) = (read, matches.table.page(hit.document)) else { return Ok(None) };
        let mut result = FoundDocument {
            key: SmallVec::from_slice(page.columns.key(place)),
            score: hit.score,
            distance: hit.distance(),
            explanation: explanation.map(Into::into),
            payload: page.life.extra(place).and_then(|extra| extra.payload.as_deref()).map(<[u8]>::to_vec),
            sort_key: value,
            fields: SmallVec::new(),
            hash: hash.unwrap_or_default(),
        };
        for (name, place) in &self.fields {
            let value = match place {
                Place::Known(source) => source.value(&matches.table, &hit),
                Place::Read { number, is_sortable } => {
                    read.values.get(*number).cloned().flatten().map(|value| self.shown(value, *is_sortable))
                }
                Place::SortKey => Some(result.sort_key.clone()).filter(|key| !key.is_null()),
            };
            value.into_iter().for_each(|value| result.fields.push((name.clone(), value)));
        }
        if !read.all.is_empty() {
            result.fields.extend(read.all.into_iter().map(|(name, value)| (name, self.shown(value, false))));
        }
        if let Some(words) = &self.words {
            work.enter(Stage::Highlighter);
            self.search.highlight.apply(
                &words[&hit.document],
                &matches.generation.schema,
                &mut result.fields,
                work,
            )?;
            work.count(Stage::Highlighter, 1);
        }
        Ok(Some(result))
    }
}
