//! How well a document matches: the scorers of RediSearch 2.10, with its numbers.

use crate::bits::{Bits, PAGE};
use crate::index::counts::Counts;
use crate::index::postings::Written;
use crate::index::table::{Page, Table};
use crate::matching::matcher::{Matcher, MatcherKind, Positions, Rarity};
use crate::matching::options::Options;
use crate::scorer::Scorer;

/// Parameters of BM25, as RediSearch has them.
const K1: f64 = 1.2f32 as f64;
const K1_STD: f64 = 1.2;
const B: f64 = 0.5;
const B_REDIS_8: f64 = 0.75;

/// What a scorer makes of the words of a document.
pub struct Formula {
    pub(super) scorer: Scorer,
    /// Mean length of all documents.
    pub(super) len_mean: f64,
    pub(super) b: f64,
    is_as_redis_8: bool,
    tanh_factor: f64,
    /// What BM25STD.NORM divides by.
    best: f64,
    /// PAYLOAD of the query.
    payload: Option<Vec<u8>>,
}

impl Formula {
    /// What a part of the query without parts of its own adds to the sum of a document. Only words and `*` have a rarity.
    #[inline(always)]
    pub fn of_leaf(
        &self,
        page: &Page,
        place: usize,
        frequency: f64,
        weight: f64,
        rarity: Option<Rarity>,
    ) -> f64 {
        match self.scorer {
            Scorer::TfIdf | Scorer::TfIdfDocNorm => weight * frequency * rarity.map_or(1.0, |r| r.tf_idf),
            Scorer::Bm25 => {
                rarity.filter(|_| weight > 0.0).map_or(weight, |r| r.tf_idf) * frequency
                    / (frequency + K1 * (1.0 - B + B * self.len_mean))
            }
            Scorer::Bm25Std | Scorer::Bm25StdNorm | Scorer::Bm25StdTanh => {
                let len = f64::from(count(&page.columns.lens, place)) / self.len_mean.max(f64::MIN_POSITIVE);
                let norm = frequency + K1_STD * (1.0 - self.b + self.b * len);
                weight * rarity.map_or(0.0, |r| r.bm25) * frequency * (K1_STD + 1.0) / norm
            }
            Scorer::DisMax => weight * frequency,
            Scorer::DocScore | Scorer::Hamming => 0.0,
        }
    }

    /// The score of a document with this sum, before it is divided by the distance of its words.
    #[inline(always)]
    pub fn of_sum(&self, page: &Page, place: usize, sum: f64) -> f64 {
        let (columns, own) = (&*page.columns, of_document(&page.columns.scores, place));
        match self.scorer {
            Scorer::TfIdf if self.is_as_redis_8 => {
                let of_words =
                    count(&columns.frequencies_max, place) - count(&columns.vectors_behind_text, place);
                own * sum / f64::from(of_words.max(1))
            }
            Scorer::TfIdf => own * sum / f64::from(count(&columns.frequencies_max, place).max(1)),
            Scorer::TfIdfDocNorm => own * sum / f64::from(count(&columns.lens, place).max(1)),
            Scorer::Bm25 => own * sum,
            Scorer::Bm25Std | Scorer::Bm25StdNorm => own * sum / self.best,
            Scorer::Bm25StdTanh => (own * sum / self.tanh_factor).tanh(),
            Scorer::DisMax => sum,
            Scorer::DocScore => own,
            Scorer::Hamming => {
                let payload = page.life.extra(place).and_then(|extra| extra.payload.as_deref());
                hamming(payload, self.payload.as_deref())
            }
        }
    }

    /// Whether of alternatives only the best one counts.
    pub fn takes_best(&self) -> bool {
        self.scorer == Scorer::DisMax
    }
    /// Whether scores are divided by how far apart the words stand.
    pub fn has_distance(&self) -> bool {
        matches!(self.scorer, Scorer::TfIdf | Scorer::TfIdfDocNorm | Scorer::Bm25)
    }

    /// Adds to the `sums` of some documents of a page what a part of the query says, times `factor`.
    fn add(&self, matcher: &Matcher, page: &Page, of: &Bits, factor: f64, sums: &mut [f64]) {
        let (bits, weight) = (*of & matcher.bits, matcher.weight);
        match &matcher.kind {
            _ if bits.is_empty() => {}
            MatcherKind::Not(_) => {}
            &MatcherKind::Word { ref reader, rarity, .. } => {
                reader.each_frequency(
                    &bits,
                    #[inline(always)]
                    |place, frequency| {
                        sums[place] +=
                            factor * self.of_leaf(page, place, frequency.into(), weight, Some(rarity));
                    },
                );
            }
            MatcherKind::Or(parts) if self.takes_best() => {
                let (mut best, mut own) = (vec![0.0; PAGE], vec![0.0f64; PAGE]);
                for part in parts {
                    self.add(part, page, &bits, 1.0, &mut own);
                    part.bits
                        .iter()
                        .for_each(|place| best[place] = std::mem::take(&mut own[place]).max(best[place]));
                }
                bits.iter().for_each(|place| sums[place] += factor * weight * best[place]);
            }
            MatcherKind::And { .. } | MatcherKind::Or(_) | MatcherKind::Maybe(_) => {
                matcher.parts().iter().for_each(|part| self.add(part, page, &bits, factor * weight, sums));
            }
            kind => {
                let (frequency, rarity) = kind.frequency_and_rarity();
                for place in bits.iter() {
                    sums[place] += factor * self.of_leaf(page, place, frequency, weight, rarity);
                }
            }
        }
    }
}

/// The scores of the matches of one page. They are computed word by word, without the positions of words. These can only lower a
/// score, and are read for the few documents that may be among the best.
pub struct Scores {
    pub formula: Formula,
    /// By place; empty until the first page.
    scores: Vec<f64>,
    page_max: f64,
    /// The query is the filter of KNN. RediSearch does not divide its score by the distance of its words.
    pub is_of_filter: bool,
}

impl Scores {
    pub fn new(options: &Options, table: &Table) -> Scores {
        let formula = Formula {
            scorer: options.scorer,
            len_mean: table.len_sum as f64 / table.living.max(1) as f64,
            b: if options.scores_as_redis_8 { B_REDIS_8 } else { B },
            is_as_redis_8: options.scores_as_redis_8,
            tanh_factor: options.settings.tanh_factor as f64,
            best: 1.0,
            payload: options.payload.clone(),
        };
        Scores { formula, scores: Vec::new(), page_max: 0.0, is_of_filter: false }
    }
    pub fn set_len_mean(&mut self, len_mean: f64) {
        self.formula.len_mean = len_mean;
    }
    pub fn set_best(&mut self, best: f64) {
        self.formula.best = best.max(f64::MIN_POSITIVE);
    }

    /// Scores the matches of a page. Returns their number.
    pub fn compute(&mut self, matcher: &Matcher, page: &Page, bits: &Bits) -> usize {
        self.scores.resize(PAGE, 0.0);
        let (scores, mut most, mut count) = (&mut self.scores[..PAGE], 0.0, 0);
        bits.iter().for_each(|place| scores[place] = 0.0);
        self.formula.add(matcher, page, bits, 1.0, scores);
        for place in bits.iter() {
            let score = self.formula.of_sum(page, place, scores[place]);
            (scores[place], most, count) = (score, if score > most { score } else { most }, count + 1);
        }
        self.page_max = most;
        count
    }

    /// No document has a higher score. `None`: that is not known.
    pub fn ceiling(&self, matcher: &Matcher, table: &Table) -> Option<f64> {
        ceiling(matcher).filter(|_| self.formula.scorer == Scorer::TfIdf && !table.has_scores)
    }
    /// No match of the page has a higher score.
    pub fn page_max(&self) -> f64 {
        self.page_max
    }
    /// A score below zero rises when it is divided.
    #[inline]
    pub fn at_most(&self, place: usize) -> f64 {
        self.scores[place].max(0.0)
    }
    pub fn exact(&self, matcher: &Matcher, place: usize) -> f64 {
        self.scores[place] / self.distance(matcher, place)
    }
    fn distance(&self, matcher: &Matcher, place: usize) -> f64 {
        if self.formula.has_distance() && !self.is_of_filter { distance(matcher, place) } else { 1.0 }
    }

    pub fn explain(&self, matcher: &Matcher, page: &Page, place: usize) -> String {
        super::explanation::explain(&self.formula, matcher, page, place, self.distance(matcher, place))
    }
}

#[inline]
pub(super) fn count(column: &Counts, place: usize) -> u32 {
    column.get(place) as u32
}
#[inline]
pub(super) fn of_document(scores: &[f32], place: usize) -> f64 {
    scores.get(place).map_or(1.0, |score| f64::from(*score))
}

/// Of TFIDF, which divides frequencies by the highest of the document. Without weights it adds whole numbers, so nothing is rounded up.
fn ceiling(matcher: &Matcher) -> Option<f64> {
    match &matcher.kind {
        _ if matcher.weight != 1.0 => None,
        MatcherKind::Empty | MatcherKind::Not(_) => Some(0.0),
        MatcherKind::Word { rarity, .. } => Some(rarity.tf_idf),
        MatcherKind::And { .. } | MatcherKind::Or(_) | MatcherKind::Maybe(_) => {
            matcher.parts().iter().map(ceiling).sum()
        }
        _ => Some(1.0),
    }
}

/// How far apart the words of neighbouring parts stand: RediSearch's `IndexResult_MinOffsetDelta`.
fn distance(matcher: &Matcher, place: usize) -> f64 {
    if let (MatcherKind::And { .. }, [a, b]) = (&matcher.kind, matcher.parts())
        && let (Some(a), Some(b)) = (a.position_bits_of_any(place), b.position_bits_of_any(place))
    {
        return closest_bits(a, b).max(1).into();
    }
    if let MatcherKind::Maybe(part) = &matcher.kind {
        return if part.bits.has(place) { distance(part, place) } else { 1.0 };
    }
    let parts = matcher.scored_parts().filter(|part| part.bits.has(place));
    spread(parts, |part, positions| part.add_all_positions(place, positions))
}

/// The same for the words of one document.
#[inline]
pub fn distance_of(words: &[Option<Written<'_>>]) -> f64 {
    if let [Some(a), Some(b)] = words
        && let (Some(a), Some(b)) = (a.position_bits(), b.position_bits())
    {
        return closest_bits(a, b).max(1).into();
    }
    spread(words.iter(), |word, positions| {
        word.iter().for_each(|word| word.each_position(|at| positions.push(at)))
    })
}

fn spread<T>(parts: impl Iterator<Item = T> + Clone, add_positions: impl Fn(T, &mut Positions)) -> f64 {
    let count = parts.clone().count();
    if count <= 1 {
        return 1.0;
    }
    let (mut before, mut squares) = (Positions::new(), 0u64);
    for part in parts {
        let mut own = Positions::new();
        add_positions(part, &mut own);
        if !own.is_empty() {
            squares =
                squares.saturating_add(if before.is_empty() { 0 } else { closest(&before, &own).pow(2) });
            before = own;
        }
    }
    if squares == 0 { (count - 1) as f64 } else { squares.isqrt() as f64 }
}

/// As [`closest`], for places as bits.
fn closest_bits(mut a: u64, b: u64) -> u32 {
    let mut least = u32::MAX;
    while a != 0 {
        let at = a.trailing_zeros();
        least = least.min((b >> at).trailing_zeros()).min((b << (63 - at)).leading_zeros());
        a &= a - 1;
    }
    least
}

fn closest(a: &[u32], b: &[u32]) -> u64 {
    let (mut i, mut j, mut least) = (0, 0, u64::MAX);
    while i < a.len() && j < b.len() && least > 1 {
        least = least.min(a[i].abs_diff(b[j]) as u64);
        if b[j] > a[i] { i += 1 } else { j += 1 }
    }
    least
}

/// The fewer bits of the payloads differ, the better.
fn hamming(a: Option<&[u8]>, b: Option<&[u8]>) -> f64 {
    let (Some(a), Some(b)) = (a, b) else { return 0.0 };
    if a.len() != b.len() {
        return 0.0;
    }
    let bits: u32 = a.iter().zip(b).map(|(a, b)| (a ^ b).count_ones()).sum();
    1.0 / (bits as f64 + 1.0)
}
