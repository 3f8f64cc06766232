//! FT.SPELLCHECK: words of a query that no document has, and what may have been meant.

use crate::args::{Args, integer};
use crate::catalogue::Catalogue;
use crate::error::{Error, Result, shown};
use crate::index::{Generation, Index, postings};
use crate::language::words::lower;
use crate::matching::documents::Documents;
use crate::matching::options::Options as QueryOptions;
use crate::matching::patterns::{distance_within, expand};
use crate::matching::query_work::QueryWork;
use crate::query::Pattern;
use crate::schema::FieldSet;
use crate::value::codec::{Reader, put_bytes, put_float, put_len};
use proto::resp::Reply;
use std::collections::{BTreeMap, BTreeSet};

struct Options {
    distance: usize,
    /// For reading the query.
    query: QueryOptions,
    included: BTreeSet<Vec<u8>>,
    excluded: BTreeSet<Vec<u8>>,
}

impl Options {
    fn parse(catalogue: &Catalogue, args: &mut Args<'_>, work: &QueryWork<'_>) -> Result<Options> {
        let mut options = Options {
            distance: 1,
            query: QueryOptions::new(catalogue.defaults()),
            included: BTreeSet::new(),
            excluded: BTreeSet::new(),
        };
        while !args.is_empty() {
            if args.word("DISTANCE") {
                const WRONG: Error =
                    Error::text("bad distance given, distance must be a natural number between 1 to 4");
                let distance = integer(args.next().unwrap_or_default()).filter(|d| (1..=4).contains(d));
                options.distance = distance.ok_or(WRONG)? as usize;
            } else if args.word("TERMS") {
                let is_included = args.word("INCLUDE");
                if !is_included && !args.word("EXCLUDE") {
                    return Err(Error::text("bad format, exclude/include operation was not given"));
                }
                let name =
                    args.next().ok_or(Error::text("TERM arg is given but no TERM params comes after"))?;
                let words = catalogue.dictionary(name);
                let words =
                    words.ok_or_else(|| Error::new(format!("Dict does not exist: {}", shown(name))))?;
                work.spend(words.iter().map(|word| 200 + word.len()).sum())?;
                if is_included {
                    options.included.extend(words)
                } else {
                    options.excluded.extend(words.iter().map(|word| lower(word)))
                }
            } else if !options.query.read(args)? {
                let place = args.place();
                return Err(crate::args::unknown(args.peek().unwrap_or_default(), place));
            }
        }
        Ok(options)
    }
}

/// Words that no document has, each with what may have been meant: the part of the documents that have it, and the word.
pub struct Checked {
    documents: usize,
    words: Vec<(Vec<u8>, Vec<(f64, Vec<u8>)>)>,
    /// Scores of close words that are only in other fields than the query names. They count if another node suggests the word.
    in_other_fields: Scores,
}

type Scores = BTreeMap<Vec<u8>, f64>;

impl Checked {
    pub fn of(catalogue: &Catalogue, index: &Index, args: &[&[u8]]) -> Result<Checked> {
        Checked::find(catalogue, index, args, &QueryWork::default().limited())
    }
    /// As [`Checked::of`], for as long as `documents` lets it go on.
    pub fn of_with(
        catalogue: &Catalogue,
        index: &Index,
        args: &[&[u8]],
        documents: &mut dyn Documents,
    ) -> Result<Checked> {
        Checked::find(catalogue, index, args, &QueryWork::new(documents).limited())
    }
    fn find(catalogue: &Catalogue, index: &Index, args: &[&[u8]], work: &QueryWork<'_>) -> Result<Checked> {
        let mut args = Args::new(args);
        let text = args.next().ok_or(Error::text("No query string provided"))?;
        let options = Options::parse(catalogue, &mut args, work)?;
        let (schema, mut words, mut seen) = (index.schema(), Vec::new(), BTreeSet::new());
        options.query.query(index, &schema, text, work)?.root.each_word(&mut |word, fields| {
            if !word.is_empty() && seen.insert(word.to_vec()) {
                words.push((word.to_vec(), schema.text_fields(fields)));
            }
        });
        let (mut answers, mut in_other_fields, mut bytes) = (Vec::new(), Scores::new(), 0);
        for (word, fields) in words {
            let is_known = is_in_fields(&index.current(), &word, FieldSet::MAX, work)?;
            if !is_known && !options.excluded.contains(&word) {
                let suggestions = suggestions(index, &word, fields, &options, &mut in_other_fields, work)?;
                bytes += suggestions.iter().map(|(_, word)| 64 + word.len()).sum::<usize>();
                work.check_memory(bytes + 64 * in_other_fields.len())?;
                answers.push((word, suggestions));
            }
        }
        Ok(Checked { documents: index.current().documents(), words: answers, in_other_fields })
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        put_len(self.documents, out);
        put_len(self.words.len(), out);
        for (word, suggestions) in &self.words {
            put_bytes(word, out);
            put_len(suggestions.len(), out);
            for (score, suggestion) in suggestions {
                put_float(*score, out);
                put_bytes(suggestion, out);
            }
        }
        // Earlier releases neither write nor read these.
        for (word, score) in &self.in_other_fields {
            put_bytes(word, out);
            put_float(*score, out);
        }
    }

    /// What several nodes say together: a word is known if one of them knows it.
    pub fn join(parts: &[&[u8]]) -> Result<Checked> {
        let mut all: Vec<Checked> = Vec::new();
        for part in parts {
            let mut reader = Reader::new(part);
            let documents = reader.number()? as usize;
            let words = reader.list(|reader| {
                let word = reader.bytes()?.to_vec();
                Ok((word, reader.list(|reader| Ok((reader.float()?, reader.bytes()?.to_vec())))?))
            })?;
            let mut in_other_fields = Scores::new();
            while !reader.rest().is_empty() {
                in_other_fields.insert(reader.bytes()?.to_vec(), reader.float()?);
            }
            all.push(Checked { documents, words, in_other_fields });
        }
        let documents = all.iter().map(|part| part.documents).sum::<usize>();
        let unknown = all
            .first()
            .map_or(Vec::new(), |first| first.words.iter().map(|(word, _)| word.clone()).collect());
        let mut words = Vec::new();
        for word in unknown {
            let of = |part: &Checked| {
                let (_, list) = part.words.iter().find(|(other, _)| *other == word)?;
                Some(Scores::from_iter(list.iter().map(|(score, word)| (word.clone(), *score))))
            };
            let Some(lists) = all.iter().map(of).collect::<Option<Vec<_>>>() else { continue };
            let mut scores: Scores =
                lists.iter().flat_map(Scores::keys).map(|word| (word.clone(), 0.0)).collect();
            for (suggestion, score) in &mut scores {
                // A word of a dictionary alone has no score.
                if lists.iter().any(|list| list.get(suggestion) > Some(&0.0)) {
                    let count = |(part, list): (&Checked, &Scores)| {
                        let own = part.in_other_fields.get(suggestion).or(list.get(suggestion));
                        own.map_or(0.0, |own| (own * part.documents as f64).round())
                    };
                    *score = all.iter().zip(&lists).map(count).sum::<f64>() / documents.max(1) as f64;
                }
            }
            words.push((word, by_score(scores)));
        }
        Ok(Checked { documents, words, in_other_fields: Scores::new() })
    }

    pub fn reply(&self, out: &mut Reply) {
        if out.is_resp3() {
            out.map(1);
            out.bulk(b"results");
            out.map(self.words.len());
            for (word, suggestions) in &self.words {
                out.bulk(word);
                out.array(suggestions.len());
                for (score, suggestion) in suggestions {
                    out.map(1);
                    out.bulk(suggestion);
                    out.double(*score);
                }
            }
            return;
        }
        out.array(self.words.len());
        for (word, suggestions) in &self.words {
            out.array(3);
            out.bulk(b"TERM");
            out.bulk(word);
            out.array(suggestions.len());
            for (score, suggestion) in suggestions {
                out.array(2);
                out.double(*score);
                out.bulk(suggestion);
            }
        }
    }
}

fn by_score(scores: Scores) -> Vec<(f64, Vec<u8>)> {
    let mut scores: Vec<(f64, Vec<u8>)> = scores.into_iter().map(|(word, score)| (score, word)).collect();
    scores.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
    scores
}

fn count(index: &Index, word: &[u8]) -> usize {
    index.current().shelf().words.get(word).map_or(0, |list| list.len())
}

/// Whether a document has the word in one of these fields.
fn is_in_fields(
    generation: &Generation,
    word: &[u8],
    fields: FieldSet,
    work: &QueryWork<'_>,
) -> Result<bool> {
    let (table, mut from) = (generation.table(), 0);
    let reader =
        generation.shelf().words.get(word).and_then(|list| postings::Reader::new(list, Some(fields)));
    let Some(mut reader) = reader else { return Ok(false) };
    while let Some(number) = reader.next_page().map(|next| next.max(from))
        && let Some(page) = table.pages.get(number)
    {
        if !reader.read(number, &page.life.living).is_empty() {
            return Ok(true);
        }
        work.spend(reader.cost_ns())?;
        from = number + 1;
    }
    Ok(false)
}

/// The best first: what most documents have.
fn suggestions(
    index: &Index,
    word: &[u8],
    fields: FieldSet,
    options: &Options,
    in_other_fields: &mut Scores,
    work: &QueryWork<'_>,
) -> Result<Vec<(f64, Vec<u8>)>> {
    let generation = index.current();
    let pattern = Pattern::Fuzzy(word.to_vec(), options.distance);
    let found = expand(&generation, None, &pattern, usize::MAX, work)?;
    work.spend(500 * found.len() + options.included.len() * (150 + word.len()))?;
    let documents = generation.documents();
    let mut scores = Scores::new();
    for word in found {
        let score = count(index, &word) as f64 / documents.max(1) as f64;
        match is_in_fields(&generation, &word, fields, work)? {
            true => scores.insert(word, score),
            false => in_other_fields.insert(word, score),
        };
    }
    let is_close = |other: &&Vec<u8>| distance_within(word, &lower(other), options.distance).is_some();
    for other in options.included.iter().filter(is_close) {
        scores.entry(other.clone()).or_insert(0.0);
    }
    scores.retain(|word, _| !options.excluded.contains(word));
    Ok(by_score(scores))
}
