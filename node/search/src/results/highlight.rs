//! HIGHLIGHT puts marks around the words that were found, SUMMARIZE leaves only what stands around them.

use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::index::document::Stems;
use crate::language::Language;
use crate::language::chinese::is_han;
use crate::language::sound::sound;
use crate::language::words::{is_separator, lower};
use crate::matching::matcher::MatcherKind;
use crate::matching::matches::Matches;
use crate::schema::{Field, Kind, Schema};
use crate::value::Value;
use crate::work::Work;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

#[derive(Clone, Default, Debug)]
pub struct Highlight {
    pub marks: Option<Marks>,
    pub summary: Option<Summary>,
}

#[derive(Clone, Debug)]
pub struct Marks {
    fields: Vec<Vec<u8>>,
    open: Vec<u8>,
    close: Vec<u8>,
}

#[derive(Clone, Debug)]
pub struct Summary {
    fields: Vec<Vec<u8>>,
    /// Parts of the text, and the words of each.
    parts: usize,
    words: usize,
    separator: Vec<u8>,
}

/// Words that were found stand in one part if they are as close as this. Stop words do not count.
const TOGETHER: usize = 8;
/// As in RediSearch, LEN counts words of this length.
const WORD_BYTES: usize = 6;

/// What it takes to split off one word of a text, and to look it up.
const SPLIT_WORD_BYTES: usize = 128;
const SPLIT_WORD_NS: usize = 100;

/// The query's limits, of which the fields before have taken some.
struct Room<'a, 'w> {
    work: &'a Work<'w>,
    taken_bytes: usize,
}

impl Room<'_, '_> {
    fn check(&self, bytes: usize, ns: usize) -> Result<()> {
        self.work.check_memory(self.taken_bytes + bytes)?;
        self.work.spend(ns)
    }
    /// Twice the bytes count, since the value is a copy of `out`.
    fn append(&self, out: &mut Vec<u8>, part: &[u8]) -> Result<()> {
        self.check(2 * (out.len() + part.len()), part.len() / 4)?;
        out.extend_from_slice(part);
        Ok(())
    }
}

/// Where a word of a text begins and ends, and whether the query finds it.
type Span = (usize, usize, bool);

/// Words that a query finds.
pub struct Words {
    words: BTreeSet<Vec<u8>>,
    /// Chinese characters are found only as these phrases. The longest comes first.
    phrases: Vec<Vec<Vec<u8>>>,
    language: Language,
}

impl Words {
    /// Those by which the query has found a document of [`Matches::page`].
    pub fn of(matches: &Matches, place: usize) -> Words {
        let (mut words, mut phrases) = (BTreeSet::new(), Vec::new());
        matches.plan.matcher.each_leaf(Some(place), &mut |leaf| match &leaf.kind {
            MatcherKind::Word { reader, text, .. } if !reader.is_tag() => _ = words.insert(text.to_vec()),
            _ => {}
        });
        let language = matches.language();
        if language.is_chinese() {
            words.retain(|word| !is_han(word));
            matches.query.root.each_phrase(&mut |phrase| phrases.push(phrase.to_vec()));
            phrases.sort_by_key(|phrase| Reverse(phrase.len()));
        }
        Words { words, phrases, language }
    }

    pub fn bytes(&self) -> usize {
        self.words
            .iter()
            .chain(self.phrases.iter().flatten())
            .map(|word| size_of_val(word) + word.len())
            .sum()
    }

    fn in_text(&self, field: &Field, text: &[u8], room: &Room) -> Result<Vec<Span>> {
        let (mut words, mut all, mut fits) = (Vec::new(), Vec::new(), Ok(()));
        self.language.split(text, &mut |word| {
            if fits.is_ok() {
                fits = room.check(words.len() * SPLIT_WORD_BYTES, SPLIT_WORD_NS);
                words.push(word);
            }
        });
        fits?;
        let mut rest = &words[..];
        while let Some(first) = rest.first() {
            let is_here =
                |phrase: &&Vec<Vec<u8>>| rest.iter().map(|word| &word.text).take(phrase.len()).eq(*phrase);
            let (len, is_found) = self
                .phrases
                .iter()
                .find(is_here)
                .map_or_else(|| (1, self.has(field, &first.text)), |phrase| (phrase.len(), true));
            all.push((first.start, rest[len - 1].end, is_found));
            rest = &rest[len..];
        }
        Ok(all)
    }
    fn has(&self, field: &Field, word: &[u8]) -> bool {
        let has_stem = || {
            let stem = Stems::of(self.language).stem(word);
            stem.is_some_and(|stem| self.words.contains(&[b"+", stem.as_slice()].concat()))
        };
        self.words.contains(word)
            || matches!(field.kind, Kind::Text { is_stemmed: true, .. }) && has_stem()
            || field.is_phonetic && sound(word).is_some_and(|code| self.words.contains(&code))
    }
}

fn read_fields(args: &mut Args<'_>) -> Result<Vec<Vec<u8>>> {
    match args.word("FIELDS") {
        true => Ok(args.counted("FIELDS")?.iter().map(|field| field.to_vec()).collect()),
        false => Ok(Vec::new()),
    }
}

impl Marks {
    pub fn parse(args: &mut Args<'_>) -> Result<Marks> {
        let fields = read_fields(args)?;
        let (mut open, mut close) = (b"<b>".to_vec(), b"</b>".to_vec());
        if args.word("TAGS") {
            let tags = args.take(2).ok_or(Error::text("Bad arguments for HIGHLIGHT"))?;
            (open, close) = (tags[0].to_vec(), tags[1].to_vec());
        }
        Ok(Marks { fields, open, close })
    }
}

impl Summary {
    pub fn parse(args: &mut Args<'_>) -> Result<Summary> {
        let mut summary =
            Summary { fields: read_fields(args)?, parts: 3, words: 20, separator: b"... ".to_vec() };
        loop {
            if args.word("FRAGS") {
                summary.parts = args.count("FRAGS")?.max(1);
            } else if args.word("LEN") {
                summary.words = args.count("LEN")?.max(1);
            } else if args.word("SEPARATOR") {
                summary.separator = args.next().ok_or(Error::text("Bad arguments for SUMMARIZE"))?.to_vec();
            } else {
                return Ok(summary);
            }
        }
    }

    /// The best parts of a text, each with the words around it. Without any, its beginning.
    fn apply(
        &self,
        words: &Words,
        schema: &Schema,
        field: &Field,
        text: &[u8],
        room: &Room,
    ) -> Result<Vec<u8>> {
        let all = words.in_text(field, text, room)?;
        let end_up_to = |limit| all[..all.partition_point(|word| word.1 <= limit)].last().map(|word| word.1);
        let parts = self.best_parts(schema, text, &all);
        if parts.is_empty() {
            let limit = self.words.saturating_mul(self.parts).saturating_add(1).saturating_mul(WORD_BYTES);
            let end = end_up_to(limit - 1).or(all.first().map(|word| word.1)).filter(|_| text.len() > limit);
            return Ok(text[..end.unwrap_or(text.len())].to_vec());
        }
        let (mut out, mut done) = (Vec::new(), 0);
        for (at, (found, others)) in parts.iter().enumerate() {
            let around = (self.words.saturating_sub(*others) / 2).saturating_mul(WORD_BYTES);
            let from = (found.start + 1).saturating_sub(around).clamp(done, found.start);
            let next = parts.get(at + 1).map_or(text.len() - 1, |(next, _)| next.start);
            let end = match end_up_to(found.end.saturating_add(around).min(next)) {
                Some(end) if end > found.end => end,
                _ if self.words <= *others => found.end,
                // As in RediSearch, what ends with a word that was found keeps the space behind it.
                _ => found.end + usize::from(text.get(found.end).is_some_and(|byte| is_separator(*byte))),
            };
            room.append(&mut out, &text[all[all.partition_point(|word| word.0 < from)].0..end])?;
            room.append(&mut out, &self.separator)?;
            done = found.end;
        }
        Ok(out)
    }

    /// The stretches with the most different words that were found, in the order of the text. Each has the number of its other words.
    fn best_parts(&self, schema: &Schema, text: &[u8], all: &[Span]) -> Vec<(Range<usize>, usize)> {
        let word = |(start, end, _): &Span| lower(&text[*start..*end]);
        let counted = all.iter().filter(|span| span.2 || !schema.stop_words.contains(&word(span)));
        let found: Vec<(usize, &Span)> = counted.enumerate().filter(|(_, span)| span.2).collect();
        let mut groups: Vec<_> = found.chunk_by(|a, b| b.0 - a.0 <= TOGETHER).collect();
        groups.sort_by_cached_key(|group| {
            Reverse(BTreeSet::from_iter(group.iter().map(|(_, span)| word(span))).len())
        });
        groups.truncate(self.parts);
        groups.sort_by_key(|group| group[0].0);
        let part = |group: &[(usize, &Span)]| {
            let ((first, &(start, ..)), (last, &(_, end, _))) = (group[0], group[group.len() - 1]);
            (start..end, last + 1 - first - group.len())
        };
        groups.into_iter().map(part).collect()
    }
}

impl Highlight {
    pub fn is_on(&self) -> bool {
        self.marks.is_some() || self.summary.is_some()
    }

    /// FIELDS has to name fields of the index.
    pub fn check(&self, schema: &Schema) -> Result<()> {
        let marked = self.marks.iter().flat_map(|marks| &marks.fields);
        let mut names = marked.chain(self.summary.iter().flat_map(|summary| &summary.fields));
        match names.find(|name| schema.field(name).is_none()) {
            Some(name) => Err(Error::new(format!("No such property `{}`", shown(name)))),
            None => Ok(()),
        }
    }

    /// Changes the values of text fields.
    pub(crate) fn apply(
        &self,
        words: &Words,
        schema: &Schema,
        fields: &mut [(Vec<u8>, Value)],
        work: &Work<'_>,
    ) -> Result<()> {
        let mut room = Room { work, taken_bytes: 0 };
        for (name, value) in fields {
            let field = schema.field(name).filter(|field| matches!(field.kind, Kind::Text { .. }));
            let (Some(field), Value::Text(text)) = (field, &value) else { continue };
            let is_meant = |of: &[Vec<u8>]| of.is_empty() || of.contains(name);
            let mut changed = text.to_vec();
            if let Some(summary) = self.summary.as_ref().filter(|summary| is_meant(&summary.fields)) {
                changed = summary.apply(words, schema, field, &changed, &room)?;
            }
            if let Some(marks) =
                self.marks.as_ref().filter(|marks| field.is_indexed && is_meant(&marks.fields))
            {
                changed = marks.apply(words, field, &changed, &room)?;
            }
            room.taken_bytes += changed.len();
            *value = Value::text(changed);
        }
        Ok(())
    }
}

impl Marks {
    fn apply(&self, words: &Words, field: &Field, text: &[u8], room: &Room) -> Result<Vec<u8>> {
        let (mut out, mut last) = (Vec::new(), 0);
        for (start, end, _) in
            words.in_text(field, text, room)?.into_iter().filter(|(.., is_found)| *is_found)
        {
            for part in [&text[last..start], &self.open, &text[start..end], &self.close] {
                room.append(&mut out, part)?;
            }
            last = end;
        }
        out.extend_from_slice(&text[last..]);
        Ok(out)
    }
}
