//! What a query in a cluster needs to know of the other nodes, so that all answer as one node would: how rare its words are, where
//! the words of a pattern end, and for BM25STD.NORM the best score.
//!
//! A node notes what the query looks up. If it comes to scoring and lacks figures of all nodes, it stops and tells its own. The
//! asking node adds them up and asks again. So a query without scores takes one round, unless a pattern means too many words.

use crate::bits::Bits;
use crate::error::{Error, Result};
use crate::index::Generation;
use crate::index::postings::{FieldSet, List, Reader};
use crate::index::shelf::Shelf;
use crate::index::slots::Slots;
use crate::index::table::Table;
use crate::scorer::Scorer;
use crate::work::Work;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// How a query ends that lacks figures of other nodes. No client sees it.
pub const LACKS_FIGURES: Error = Error::text("TRYAGAIN The scores need the counts of all nodes");

/// Where a list of documents is. With its word this names it at all nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Among {
    Words,
    /// By the field's place among those of tags.
    Tags(usize),
    /// By the field's number. It has no word.
    Missing(usize),
}

impl Among {
    #[inline]
    pub fn list<'a>(self, shelf: &'a Shelf, word: &[u8]) -> Option<&'a List> {
        match self {
            Among::Words => shelf.words.get(word),
            Among::Tags(place) => shelf.tags[place].get(word),
            Among::Missing(field) => Some(&shelf.missing[field]),
        }
    }
}

/// Of one node, or of all.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Figures {
    pub(crate) counts: Option<Counts>,
    /// For each pattern, in the order of the query. Of one node: its words. Of all: the last word that counts, if there are too many.
    pub(crate) patterns: Vec<Vec<Vec<u8>>>,
    pub(crate) best: Option<f64>,
}

#[derive(Clone, Default, PartialEq, Debug)]
pub(crate) struct Counts {
    pub documents: usize,
    pub len_sum: u64,
    pub lists: BTreeMap<(Among, Vec<u8>), usize>,
}

/// One node's side of one round.
pub struct Round {
    of_all: Figures,
    slots: Slots,
    own: RefCell<Figures>,
    looked_up: RefCell<BTreeSet<(Among, Vec<u8>)>>,
}

impl Round {
    pub fn new(of_all: Figures, slots: Slots) -> Round {
        Round { of_all, slots, own: RefCell::default(), looked_up: RefCell::default() }
    }
    /// What this node has to tell.
    pub fn own(&self) -> Figures {
        self.own.take()
    }

    /// Notes the first words of the next pattern, and keeps those that are among the first of all nodes.
    pub(crate) fn limit_words(&self, words: &mut Vec<Vec<u8>>) {
        let patterns = &mut self.own.borrow_mut().patterns;
        let known = self.of_all.patterns.get(patterns.len());
        if let Some(last) = known.and_then(|words| words.last()) {
            words.retain(|word| word <= last);
        }
        patterns.push(if known.is_some() { Vec::new() } else { words.clone() });
    }

    /// The words with this prefix that any node has counted for the query, in ascending order.
    pub(crate) fn counted_words(&self, among: Among, prefix: &[u8]) -> impl Iterator<Item = &[u8]> {
        let lists =
            self.of_all.counts.iter().flat_map(move |counts| counts.lists.range((among, prefix.to_vec())..));
        lists.map_while(move |((own, word), _)| {
            (*own == among && word.starts_with(prefix)).then_some(&word[..])
        })
    }

    /// Of all nodes. `None`: they are not known yet.
    pub(crate) fn documents(&self) -> Option<usize> {
        self.of_all.counts.as_ref().map(|counts| counts.documents)
    }
    /// The documents of all nodes, and those in a list. `None`: they are not known yet.
    pub(crate) fn look_up(&self, among: Among, word: &[u8]) -> Option<(usize, usize)> {
        let name = (among, word.to_vec());
        let Some(counts) = &self.of_all.counts else {
            self.looked_up.borrow_mut().insert(name);
            return None;
        };
        Some((counts.documents, counts.lists.get(&name).copied().unwrap_or(0)))
    }

    /// The mean length of the documents of all nodes, before the first is scored. `None`: the scores need no counts.
    pub(crate) fn len_mean(
        &self,
        scorer: Scorer,
        generation: &Generation,
        table: &Table,
        work: &Work<'_>,
    ) -> Result<Option<f64>> {
        if let Some(counts) = &self.of_all.counts {
            return Ok(Some(counts.len_sum as f64 / counts.documents.max(1) as f64));
        }
        let has_words = !self.looked_up.borrow().is_empty() || !self.own.borrow().patterns.is_empty();
        match scorer {
            Scorer::DisMax | Scorer::DocScore | Scorer::Hamming => return Ok(None),
            Scorer::TfIdf | Scorer::TfIdfDocNorm if !has_words => return Ok(None),
            _ => {}
        }
        let (mut lists, are_own) = (BTreeMap::new(), table.is_within(&self.slots));
        for (among, word) in self.looked_up.take() {
            let fields = (among == Among::Words).then_some(FieldSet::MAX);
            let reader = among.list(&generation.shelf(), &word).and_then(|list| Reader::new(list, fields));
            if let Some(reader) = reader {
                lists.insert(
                    (among, word),
                    if are_own { reader.len() } else { self.count_own(reader, table, work)? },
                );
            }
        }
        self.own.borrow_mut().counts =
            Some(Counts { documents: table.living, len_sum: table.len_sum, lists });
        Err(LACKS_FIGURES)
    }

    /// A list keeps the documents of slots that have left, which their new owner counts.
    fn count_own(&self, mut reader: Reader, table: &Table, work: &Work<'_>) -> Result<usize> {
        let (mut count, mut from) = (0, 0);
        while let Some(number) = reader.next_page().map(|number| number.max(from))
            && let Some(page) = table.pages.get(number)
        {
            let bits = reader.read(number, &!Bits::NONE);
            count += bits
                .iter()
                .filter_map(|place| page.columns.slots.get(place))
                .filter(|slot| self.slots.contains(**slot))
                .count();
            work.spend(reader.cost_ns() + 5 * bits.len())?;
            from = number + 1;
        }
        Ok(count)
    }

    /// The best score of all nodes, given that of this one.
    pub(crate) fn best(&self, own: f64) -> Result<f64> {
        self.own.borrow_mut().best = Some(own);
        self.of_all.best.map(|best| best.max(own)).ok_or(LACKS_FIGURES)
    }
}

impl Figures {
    /// Of the figures of all nodes, after the last round.
    #[doc(hidden)]
    pub fn warnings(&self) -> crate::reply_style::Warnings {
        crate::reply_style::Warnings { has_cut_pattern: self.patterns.iter().any(|last| !last.is_empty()) }
    }

    /// Adds what the nodes have told in a round to those of all. False: nothing is new that could change an answer.
    pub fn learn(&mut self, told: &[Figures], expansions_max: usize) -> bool {
        let (had_counts, had_best, known) = (self.counts.is_some(), self.best.is_some(), self.patterns.len());
        for own in told.iter().filter_map(|own| own.counts.as_ref()).filter(|_| !had_counts) {
            let all = self.counts.get_or_insert_default();
            all.documents += own.documents;
            all.len_sum += own.len_sum;
            own.lists.iter().for_each(|(name, count)| *all.lists.entry(name.clone()).or_default() += count);
        }
        self.best = self.best.or(told.iter().filter_map(|own| own.best).reduce(f64::max));
        for number in known..told.iter().map(|own| own.patterns.len()).max().unwrap_or(0) {
            let words: BTreeSet<_> =
                told.iter().filter_map(|own| own.patterns.get(number)).flatten().collect();
            let last = words.iter().take(expansions_max).next_back().filter(|_| words.len() > expansions_max);
            self.patterns.push(Vec::from_iter(last.map(|word| word.to_vec())));
        }
        (had_counts, had_best) != (self.counts.is_some(), self.best.is_some())
            || self.patterns[known..].iter().any(|last| !last.is_empty())
    }
}
