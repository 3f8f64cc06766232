//! The first of all matches, by score or by a property. Once enough are known, the last of them is a bar that most others fail at
//! before a [`Hit`] is made of them.

use crate::bits::{Bits, locate};
use crate::error::Result;
use crate::index::table::Table;
use crate::matching::documents::{Stored, Wanted};
use crate::matching::few::{Few, MATCH_NS};
use crate::matching::hit::Hit;
use crate::matching::matches::Matches;
use crate::matching::property::Source;
use crate::matching::query_work::QueryWork;
use crate::value::Value;
use crate::watch::Stage;
use std::cmp::Ordering;

/// What results are ordered by.
pub enum Order {
    /// Equal ones stand by their distances, and then as they were indexed. In a part they stand by their keys, as they do when
    /// parts are joined: else pages would repeat some and lack others.
    Score,
    /// Equal ones stand in the same way.
    Distance,
    /// With whether the highest comes first. Equal ones stand by their keys.
    Property(Source, bool),
}

pub struct Ranked {
    pub hit: Hit,
    /// Of the property.
    pub value: Value,
    pub explanation: Option<Box<str>>,
}

impl Ranked {
    fn bytes(&self) -> usize {
        self.value.bytes() + self.explanation.as_deref().map_or(0, str::len)
    }
}

pub struct Ranking {
    by: Order,
    wanted: usize,
    pub has_scores: bool,
    pub explains_scores: bool,
    /// With a bar the first `wanted` are the best of an earlier time, and the bar is the last of them.
    best: Vec<Ranked>,
    has_bar: bool,
    /// The highest score that there can be, and how many have it. No later match comes before these.
    ceiling: Option<f64>,
    at_ceiling: usize,
    /// Of a field of numbers: a bar that is known before the first page.
    number_bar: Option<f64>,
    bytes: usize,
}

impl Ranking {
    pub fn new(by: Order, wanted: usize) -> Ranking {
        let has_scores = matches!(by, Order::Score | Order::Property(Source::Score, _));
        let best = Vec::with_capacity((2 * wanted).min(64));
        Ranking {
            by,
            wanted,
            has_scores,
            explains_scores: false,
            best,
            has_bar: false,
            ceiling: None,
            at_ceiling: 0,
            number_bar: None,
            bytes: 0,
        }
    }

    /// The number of all matches, and the first in their order.
    pub fn run(mut self, matches: &mut Matches, work: &QueryWork<'_>) -> Result<(usize, Vec<Ranked>)> {
        matches.start((self.has_scores || self.explains_scores) && self.wanted > 0, work)?;
        self.ceiling = matches
            .scores
            .ceiling(&matches.plan.matcher, &matches.table)
            .filter(|_| self.is_by_score(matches) && !matches.is_part());
        if let (Order::Property(Source::Number(field), is_descending), 1..) = (&self.by, self.wanted) {
            self.number_bar = matches.bar_of_all(*field, *is_descending, self.wanted);
        }
        let stage = if self.wanted > 0 { Stage::Sorter } else { Stage::Counter };
        // Explanations and profiles tell what the matchers have found.
        let needs_pages = self.explains_scores || work.now().is_some();
        let total = if !needs_pages && let Some(hits) = matches.nearest_hits() {
            self.add_hits(matches, hits, work)?
        } else if !needs_pages && let Some(few) = matches.few() {
            self.add_few(matches, few, work)?
        } else {
            self.add_pages(matches, stage, work)?
        };
        work.enter(stage);
        self.best.sort_unstable_by(|a, b| self.by.compare(matches, a, b));
        self.best.truncate(self.wanted);
        work.count(stage, if self.wanted > 0 { self.best.len() } else { 1 });
        Ok((total, self.best))
    }

    /// These three return the number of matches.
    fn add_hits(
        &mut self,
        matches: &Matches,
        mut hits: impl Iterator<Item = Hit>,
        work: &QueryWork<'_>,
    ) -> Result<usize> {
        if self.wanted == 0 {
            return Ok(hits.count());
        }
        hits.try_fold(0, |total, hit| self.add(matches, hit, work).map(|()| total + 1))
    }
    fn add_few(&mut self, matches: &Matches, mut few: Few, work: &QueryWork<'_>) -> Result<usize> {
        let total = few.len();
        work.spend(total * MATCH_NS)?;
        if self.is_by_score(matches) && !matches.is_part() {
            few.keep_best(self.wanted);
        }
        self.add_hits(matches, few.hits(), work).map(|_| total)
    }
    fn add_pages(&mut self, matches: &mut Matches, stage: Stage, work: &QueryWork<'_>) -> Result<usize> {
        let mut total = 0;
        while let Some(bits) = matches.next_page(work)? {
            work.enter(stage);
            total += bits.len();
            if !self.is_complete() {
                self.add_page(matches, bits, work)?;
            }
            if self.is_complete() {
                matches.stop_scoring();
            }
        }
        Ok(total)
    }

    fn is_by_score(&self, matches: &Matches) -> bool {
        matches!(self.by, Order::Score) && matches.plan.distances.is_empty()
    }
    fn is_complete(&self) -> bool {
        self.at_ceiling >= self.wanted
    }
    fn bar(&self) -> Option<&Ranked> {
        self.has_bar.then(|| &self.best[self.wanted - 1])
    }

    fn add_page(&mut self, matches: &Matches, mut bits: Bits, work: &QueryWork<'_>) -> Result<()> {
        let is_by_score = self.is_by_score(matches);
        // What a match has to exceed.
        let score_min = |ranking: &Ranking| {
            let score = ranking.bar().filter(|_| is_by_score)?.hit.score;
            Some(if matches.is_part() { score.next_down() } else { score })
        };
        if score_min(self).is_some_and(|least| matches.scores.page_max() <= least) {
            return Ok(());
        }
        if let Order::Property(Source::Number(field), is_descending) = self.by
            && let Some(numbers) = matches.page().columns.numbers.get(field)
        {
            let bars = self.bar().and_then(|bar| bar.value.number()).into_iter().chain(self.number_bar);
            let bar = bars.reduce(if is_descending { f64::max } else { f64::min });
            bits = numbers.foremost(&bits, self.wanted, is_descending, bar);
        }
        if let Some(bar) = self.bar().filter(|_| is_by_score && matches.is_part()) {
            let (key, columns) = (matches.table.key(bar.hit.document), &matches.page().columns);
            work.spend(5 * bits.len())?;
            bits = bits.filter(|place| matches.score_max(place) != bar.hit.score || columns.key(place) < key);
        }
        let mut least = score_min(self);
        for place in bits.iter() {
            if least.is_none_or(|least| matches.score_max(place) > least && matches.score(place) > least) {
                self.add(matches, matches.hit(place), work)?;
                least = score_min(self);
                if self.is_complete() {
                    break;
                }
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn add(&mut self, matches: &Matches, hit: Hit, work: &QueryWork<'_>) -> Result<()> {
        work.spend(50)?;
        let (place, table) = (locate(hit.document).1, &matches.table);
        let value = match &self.by {
            Order::Score | Order::Distance => None,
            Order::Property(Source::Stored(stored), _) => load(table, hit.document, stored, work)?,
            Order::Property(source, _) => source.value(table, &hit),
        };
        let mut ranked = Ranked { hit, value: value.unwrap_or_default(), explanation: None };
        if self.bar().is_some_and(|bar| self.by.compare(matches, &ranked, bar).is_gt()) {
            return Ok(());
        }
        if self.explains_scores {
            let text = matches.scores.explain(&matches.plan.matcher, matches.page(), place);
            work.spend(4 * text.len())?;
            ranked.explanation = Some(text.into());
        }
        self.at_ceiling += usize::from(Some(ranked.hit.score) == self.ceiling);
        self.bytes += ranked.bytes();
        self.best.push(ranked);
        if self.best.len() == 2 * self.wanted {
            self.best.select_nth_unstable_by(self.wanted - 1, |a, b| self.by.compare(matches, a, b));
            self.bytes -= self.best.drain(self.wanted..).map(|ranked| ranked.bytes()).sum::<usize>();
            self.has_bar = true;
        }
        work.check_memory(self.bytes)
    }
}

/// What a document is sorted by, where the index lacks it.
fn load(table: &Table, document: u32, field: &Stored, work: &QueryWork<'_>) -> Result<Option<Value>> {
    work.enter(Stage::EarlyLoader);
    let wanted = Wanted { fields: vec![field.clone()], ..Wanted::default() };
    let read = work.read(&table.record(document), &wanted, &|_| true)?;
    work.count(Stage::EarlyLoader, 1);
    work.enter(Stage::Sorter);
    Ok(read.and_then(|mut read| read.values.pop()?))
}

impl Order {
    #[inline]
    fn compare(&self, matches: &Matches, a: &Ranked, b: &Ranked) -> Ordering {
        let by_key = || matches.table.key(a.hit.document).cmp(matches.table.key(b.hit.document));
        let of_equal = || if matches.is_part() { by_key() } else { a.hit.document.cmp(&b.hit.document) };
        let by_distance = || a.hit.distance().total_cmp(&b.hit.distance()).then_with(of_equal);
        match self {
            Order::Score => b.hit.score.total_cmp(&a.hit.score).then_with(by_distance),
            Order::Distance => by_distance(),
            Order::Property(_, is_descending) => {
                by_value(&a.value, &b.value, *is_descending).then_with(by_key)
            }
        }
    }
}

/// What has no value comes last, whatever the direction.
pub fn by_value(a: &Value, b: &Value, is_descending: bool) -> Ordering {
    match (a.is_null(), b.is_null()) {
        (false, false) if is_descending => b.compare(a),
        (false, false) => a.compare(b),
        (a, b) => a.cmp(&b),
    }
}
