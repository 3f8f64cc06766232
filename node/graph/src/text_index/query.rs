//! Finds and scores what a full-text query matches. Each part of it gives hits by their ids, which are merged.
//! A score is the sum of count × weight × rarity over the words that were found. Phrases are checked in the texts of their candidates.

use super::{Analyzer, marked_stem, term, text_of};
use crate::error::refuse;
use crate::work::{Held, Work};
use crate::{Error, Result};
use search::query::parse::{Options, parse_with_empty_groups};
use search::query::{Node, NodeKind, Pattern};
use search::text::{fixed_start, matches, rarity, split_query};
use storage::value::property_graph::{Entity, Indexed, Posting, TextIndex, Version};

#[derive(Clone, Copy)]
pub struct Hit {
    pub id: u32,
    pub score: f64,
}

pub struct Hits<'w> {
    pub all: Vec<Hit>,
    held: Held<'w>,
}

/// The best first. A label without a text index has none.
pub fn search<'w>(
    graph: &Version,
    entity: Entity,
    label: u16,
    text: &str,
    work: &'w Work<'w>,
) -> Result<Hits<'w>> {
    let indexes = graph.indexes_of(entity, label).iter().filter_map(|index| Some((index.on, index.text()?)));
    let fields =
        indexes.map(|(on, index)| Field { on, index, analyzer: Analyzer::of(&index.options) }).collect();
    let search = Search { graph, entity, label, fields, work };
    let Some(Field { analyzer, .. }) = search.fields.first() else { return Ok(search.nothing()) };
    work.spend(1000 + 100 * (text.len() + search.fields.len()))?;
    let _tree = work.hold(64 * text.len())?;
    let refused = |error: search::Error| Error::new(format!("RediSearch: {error}"));
    let options =
        Options { dialect: 1, parameters: &Default::default(), stop_words: &analyzer.options.stop_words };
    let mut root = parse_with_empty_groups(text.as_bytes(), &options).map_err(refused)?.root;
    if analyzer.language.is_chinese() {
        split_query(&mut root, options.stop_words).map_err(refused)?;
    }
    let mut hits = search.node(&root, None)?;
    work.spend(SORT_NS * hits.all.len())?;
    hits.all.retain(|hit| graph.has(entity, Some(label), hit.id));
    hits.all.sort_by(|a, b| b.score.total_cmp(&a.score));
    Ok(hits)
}

struct Search<'g, 'w> {
    graph: &'g Version,
    entity: Entity,
    label: u16,
    fields: Vec<Field<'g>>,
    work: &'w Work<'w>,
}

struct Field<'g> {
    on: Indexed,
    index: &'g TextIndex,
    analyzer: Analyzer<'g>,
}

/// The ids that the caller cares about, if not all. A part may give others too, and they mean nothing.
type Within<'a> = Option<&'a [Hit]>;

const POSTING_NS: usize = 10;
const SEEK_NS: usize = 300;
const SORT_NS: usize = 30;

impl<'w> Search<'_, 'w> {
    fn nothing(&self) -> Hits<'w> {
        Hits { all: Vec::new(), held: self.work.held() }
    }

    fn node(&self, node: &Node, within: Within) -> Result<Hits<'w>> {
        if node.attributes.slop.is_some() || node.attributes.in_order == Some(true) {
            refuse!("Full-text queries of a graph support neither $slop nor $inorder");
        }
        self.work.spend(20 * self.fields.len() * node.fields.as_ref().map_or(1, Vec::len))?;
        let mut fields = self.fields.iter().filter(|field| {
            let name = self.graph.keys().name(field.on.key).as_bytes();
            node.fields.as_ref().is_none_or(|names| names.iter().any(|own| own == name))
        });
        let mut hits = self.nothing();
        match &node.kind {
            NodeKind::Word { word, .. } => {
                let by_sound = node.attributes.is_phonetic != Some(false);
                fields.try_for_each(|field| hits.append(self.word(field, word, by_sound, within)?))?;
            }
            NodeKind::Phrase(words) => {
                fields.try_for_each(|field| hits.append(self.phrase(field, words, within)?))?
            }
            NodeKind::Pattern(pattern) => {
                fields.try_for_each(|field| self.pattern(field, pattern, within, &mut hits))?
            }
            NodeKind::Or(nodes) => nodes.iter().try_for_each(|node| hits.append(self.node(node, within)?))?,
            NodeKind::And(nodes) => {
                // What reads texts, or matches nearly all, comes when few candidates are left.
                let mut nodes: Vec<&Node> = nodes.iter().collect();
                nodes.sort_by_key(|node| match node.kind {
                    NodeKind::All | NodeKind::Not(_) | NodeKind::Maybe(_) => 2,
                    NodeKind::Phrase(_) => 1,
                    _ => 0,
                });
                hits = self.intersection(nodes.len(), within, &|at, within| self.node(nodes[at], within))?;
            }
            NodeKind::All => hits = self.everything(within, 1.0)?,
            NodeKind::Not(unwanted) => {
                hits = self.everything(within, 0.0)?;
                hits.join(&self.node(unwanted, within)?, false);
            }
            NodeKind::Maybe(wanted) => {
                hits = self.everything(within, 0.0)?;
                hits.append(self.node(wanted, within)?)?;
            }
            // The index has no tags, numbers or places.
            _ => {}
        }
        hits.merge(self.work, |a, b| a + b)?;
        hits.all.iter_mut().for_each(|hit| hit.score *= node.weight());
        Ok(hits)
    }

    fn intersection(
        &self,
        parts: usize,
        within: Within,
        part: &dyn Fn(usize, Within) -> Result<Hits<'w>>,
    ) -> Result<Hits<'w>> {
        let mut hits = if parts == 0 { self.nothing() } else { part(0, within)? };
        for at in 1..parts {
            hits.join(&part(at, Some(&hits.all))?, true);
        }
        Ok(hits)
    }

    /// All that have an indexed text.
    fn everything(&self, within: Within, score: f64) -> Result<Hits<'w>> {
        let mut hits = self.nothing();
        let mut add = |id| {
            self.work.spend(50 * self.fields.len())?;
            if self.fields.iter().any(|field| text_of(self.graph, field.on, id).is_some()) {
                hits.reserve(1)?;
                hits.all.push(Hit { id, score });
            }
            Result::Ok(())
        };
        match within {
            Some(within) => within.iter().try_for_each(|hit| add(hit.id))?,
            None => self.graph.ids(self.entity, Some(self.label)).try_for_each(add)?,
        }
        Ok(hits)
    }

    /// The word itself counts twice as much as another form of it.
    fn word(&self, field: &Field, word: &[u8], by_sound: bool, within: Within) -> Result<Hits<'w>> {
        let (word, mut hits) = (term(word.to_vec()), self.nothing());
        if word.iter().any(|&byte| search::text::is_separator(byte)) {
            return self.phrase(field, &[word], within);
        }
        let stem = field.analyzer.stem(&word);
        let marked = field.index.options.is_stemmed.then(|| marked_stem(stem.as_ref().unwrap_or(&word)));
        let mut with_word = self.postings(field, &word, 1.0, within, &mut hits)?;
        for form in [marked, stem, field.analyzer.sound(&word).filter(|_| by_sound)].iter().flatten() {
            with_word = with_word.max(self.postings(field, form, 0.5, within, &mut hits)?);
        }
        hits.merge(self.work, f64::max)?;
        self.weigh(field, with_word, &mut hits.all);
        Ok(hits)
    }

    /// A word with escaped punctuation, as in `"g\-1"`, finds `g\-1` and also `g-1`, which is two words.
    fn phrase(&self, field: &Field, words: &[Vec<u8>], within: Within) -> Result<Hits<'w>> {
        let (whole, mut split): (Vec<_>, _) = (words.iter().cloned().map(term).collect(), Vec::new());
        field.analyzer.words(&words.join(&b' '), self.work, &mut |word| {
            split.push(word);
            Ok(())
        })?;
        let mut hits = self.sequence(field, &split, within)?;
        if whole != split {
            hits.append(self.sequence(field, &whole, within)?)?;
        }
        Ok(hits)
    }
    fn sequence(&self, field: &Field, words: &[Vec<u8>], within: Within) -> Result<Hits<'w>> {
        let mut hits =
            self.intersection(words.len(), within, &|at, within| self.exact(field, &words[at], within))?;
        if words.len() > 1 {
            let wanted = [&[0][..], &words.join(&0), &[0]].concat();
            let finder = memchr::memmem::Finder::new(&wanted);
            let is_wanted =
                |hit: &Hit| within.is_none_or(|all| all.binary_search_by_key(&hit.id, |own| own.id).is_ok());
            for hit in std::mem::take(&mut hits.all).into_iter().filter(is_wanted) {
                let mut own = vec![0];
                field.analyzer.words(
                    text_of(self.graph, field.on, hit.id).unwrap_or_default(),
                    self.work,
                    &mut |word| {
                        own.extend(word.into_iter().chain([0]));
                        self.work.check_room(own.len())
                    },
                )?;
                hits.all.extend(finder.find(&own).map(|_| hit));
            }
        }
        Ok(hits)
    }

    fn pattern(&self, field: &Field, pattern: &Pattern, within: Within, hits: &mut Hits<'w>) -> Result<()> {
        let (Pattern::Exact(text)
        | Pattern::Prefix(text)
        | Pattern::Suffix(text)
        | Pattern::Infix(text)
        | Pattern::Wildcard(text)
        | Pattern::Fuzzy(text, _)) = pattern;
        for word in field.index.terms(&term(fixed_start(pattern).to_vec())) {
            self.work.spend(SEEK_NS + 4 * (word.len() + text.len()))?;
            if matches(pattern, &word) {
                hits.append(self.exact(field, &word, within)?)?;
            }
        }
        Ok(())
    }

    fn exact(&self, field: &Field, word: &[u8], within: Within) -> Result<Hits<'w>> {
        let mut hits = self.nothing();
        let with_word = self.postings(field, word, 1.0, within, &mut hits)?;
        self.weigh(field, with_word, &mut hits.all);
        Ok(hits)
    }
    /// Appends hits whose scores are a share of their counts. Returns how many have the term.
    fn postings(
        &self,
        field: &Field,
        term: &[u8],
        share: f64,
        within: Within,
        hits: &mut Hits<'w>,
    ) -> Result<usize> {
        let (len, postings) = field.index.postings(term);
        let few = within.filter(|within| within.len() * SEEK_NS < len * POSTING_NS);
        self.work.spend(2 * SEEK_NS + few.map_or(len * POSTING_NS, |few| few.len() * SEEK_NS))?;
        hits.reserve(few.map_or(len, <[Hit]>::len))?;
        let hit = |posting: Posting| Hit { id: posting.id, score: share * f64::from(posting.count) };
        match few {
            Some(few) => {
                hits.all.extend(few.iter().filter_map(|own| field.index.posting(term, own.id)).map(hit))
            }
            None => hits.all.extend(postings.map(hit)),
        }
        Ok(len)
    }
    fn weigh(&self, field: &Field, with_word: usize, hits: &mut [Hit]) {
        let all = self.graph.count(self.entity, Some(self.label));
        let factor = field.index.options.weight * rarity(all as f64, with_word as f64);
        hits.iter_mut().for_each(|hit| hit.score *= factor);
    }
}

impl Hits<'_> {
    fn reserve(&mut self, more: usize) -> Result<()> {
        self.held.set(size_of::<Hit>() * (self.all.len() + more)).map(|()| self.all.reserve(more))
    }
    fn append(&mut self, other: Self) -> Result<()> {
        if self.all.is_empty() {
            *self = other;
            return Ok(());
        }
        self.reserve(other.all.len()).map(|()| self.all.extend_from_slice(&other.all))
    }
    /// Makes one list by ids of those that were appended. The sort finds their runs.
    fn merge(&mut self, work: &Work, both: fn(f64, f64) -> f64) -> Result<()> {
        work.spend(SORT_NS * self.all.len())?;
        self.all.sort_by_key(|hit| hit.id);
        self.all.dedup_by(|next, kept| {
            if next.id == kept.id {
                kept.score = both(kept.score, next.score);
            }
            next.id == kept.id
        });
        Ok(())
    }
    /// Keeps those that `other` has too, with both scores; or else those that it lacks.
    fn join(&mut self, other: &Hits, keeps_common: bool) {
        let mut others = other.all.iter().peekable();
        self.all.retain_mut(|hit| {
            while others.next_if(|other| other.id < hit.id).is_some() {}
            let same = others.next_if(|other| other.id == hit.id);
            hit.score += same.map_or(0.0, |same| same.score);
            same.is_some() == keeps_common
        });
    }
}
