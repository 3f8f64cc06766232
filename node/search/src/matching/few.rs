//! The matches of a rare word or tag, or of some alternatives of these, document by document. Page by page nearly each match would
//! have a page of its own, and a page takes several times the work of a match.
//!
//! Invariant: it finds the same documents as [`Matcher::read`] does page by page, with exactly the same scores.

use crate::index::postings::{ShortList, Written};
use crate::index::table::{Page, Table};
use crate::matching::ahead;
use crate::matching::hit::Hit;
use crate::matching::matcher::{Matcher, MatcherKind, Rarity};
use crate::matching::score::{Formula, distance_of};
use smallvec::SmallVec;

/// Documents of all lists at most. A choice: about as many as one block of a word and one of its stem have.
const FEW: usize = 256;
/// Alternatives at most. A choice: each is looked at for each match.
const WORDS_MAX: usize = 8;
/// Estimated time for one match.
pub const MATCH_NS: usize = 30;

pub struct Few(Vec<Match>);

struct Match {
    document: u32,
    /// The sum of what its words add, until [`Few::find`] makes the score of it.
    score: f64,
    /// How far apart its words stand. The score is divided by it.
    distance: f64,
}

struct Word<'a> {
    list: ShortList<'a>,
    weight: f64,
    rarity: Rarity,
}

impl Few {
    /// `None`: it is another kind of query, or it has many matches. Without a formula all scores are 0.
    pub fn find(
        matcher: &Matcher,
        table: &Table,
        formula: Option<&Formula>,
        is_wanted: impl Fn(&Page, usize) -> bool,
    ) -> Option<Few> {
        let mut all = match &matcher.kind {
            _ if matcher.size > FEW => return None,
            MatcherKind::Or(parts) if parts.len() <= WORDS_MAX => of_any(matcher, table, formula)?,
            _ => of_one(matcher, table, formula)?,
        };
        ahead::touch_documents(table, all.iter().map(|one| one.document));
        all.retain(|one| {
            let (page, place) = table.page(one.document);
            is_wanted(page, place)
        });
        if let Some(formula) = formula {
            for one in &mut all {
                let (page, place) = table.page(one.document);
                one.score = formula.of_sum(page, place, one.score) / one.distance;
            }
        }
        Some(Few(all))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Keeps those with the highest scores, the best first. Of equal ones the first that was indexed is better.
    pub fn keep_best(&mut self, count: usize) {
        let mut best: Vec<Match> = Vec::with_capacity(count.min(self.0.len()) + 1);
        for one in self.0.drain(..) {
            let is_before = |other: &Match| other.score.total_cmp(&one.score).is_ge();
            if best.len() < count || !best.last().is_none_or(is_before) {
                best.insert(best.partition_point(is_before), one);
                best.truncate(count);
            }
        }
        self.0 = best;
    }

    pub fn hits(self) -> impl Iterator<Item = Hit> {
        self.0.into_iter().map(|Match { document, score, .. }| Hit {
            document,
            score,
            distances: SmallVec::new(),
        })
    }
}

impl<'a> Word<'a> {
    fn of(matcher: &'a Matcher) -> Option<Word<'a>> {
        let MatcherKind::Word { reader, rarity, .. } = &matcher.kind else { return None };
        Some(Word { list: reader.short_list()?, weight: matcher.weight, rarity: *rarity })
    }

    /// A list may have documents that are younger than the table.
    #[inline(always)]
    fn next(&mut self, table: &Table) -> Option<(u32, Option<Written<'a>>)> {
        self.list.next().filter(|(document, _)| *document < table.given)
    }

    #[inline(always)]
    fn score(&self, table: &Table, formula: &Formula, document: u32, posting: Option<Written<'_>>) -> f64 {
        let ((page, place), frequency) =
            (table.page(document), posting.map_or(1, |posting| posting.frequency));
        formula.of_leaf(page, place, frequency.into(), self.weight, Some(self.rarity))
    }
}

fn of_one(matcher: &Matcher, table: &Table, formula: Option<&Formula>) -> Option<Vec<Match>> {
    let (mut word, mut all) = (Word::of(matcher)?, Vec::with_capacity(matcher.size));
    while let Some((document, posting)) = word.next(table) {
        let score = formula.map_or(0.0, |formula| word.score(table, formula, document, posting));
        all.push(Match { document, score, distance: 1.0 });
    }
    Some(all)
}

fn of_any(any: &Matcher, table: &Table, formula: Option<&Formula>) -> Option<Vec<Match>> {
    let mut words: Vec<Word<'_>> = any.parts().iter().map(Word::of).collect::<Option<_>>()?;
    let mut heads: Vec<_> = words.iter_mut().map(|word| word.next(table)).collect();
    let (mut all, mut postings) = (Vec::with_capacity(any.size), Vec::with_capacity(words.len()));
    while let Some(document) = heads.iter().flatten().map(|(document, _)| *document).min() {
        let (mut sum, mut best) = (0.0, 0.0f64);
        postings.clear();
        for (word, head) in words.iter_mut().zip(&mut heads) {
            let Some((_, posting)) = head.filter(|(of, _)| *of == document) else { continue };
            let score = formula.map_or(0.0, |formula| word.score(table, formula, document, posting));
            (sum, best, *head) = (sum + any.weight * score, best.max(score), word.next(table));
            postings.push(posting);
        }
        let score = if formula.is_some_and(Formula::takes_best) { any.weight * best } else { sum };
        let distance = if formula.is_some_and(Formula::has_distance) { distance_of(&postings) } else { 1.0 };
        all.push(Match { document, score, distance });
    }
    Some(all)
}
