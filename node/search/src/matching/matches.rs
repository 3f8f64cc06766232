//! What matches a query at one instant, page by page, in the order in which the documents were indexed.

use crate::bits::{Bits, PAGE, locate};
use crate::error::Result;
use crate::index::document::Document;
use crate::index::slots::Slots;
use crate::index::table::{Page, Table};
use crate::index::{Generation, Index};
use crate::language::Language;
use crate::matching::ahead;
use crate::matching::documents::{Documents, Read, Wanted};
use crate::matching::few::Few;
use crate::matching::hit::Hit;
use crate::matching::matcher::{Matcher, MatcherKind};
use crate::matching::nearest::{Distances, Measure};
use crate::matching::options::Options;
use crate::matching::plan::{Plan, Planner};
use crate::matching::query_work::QueryWork;
use crate::matching::score::Scores;
use crate::query::Query;
use crate::scorer::Scorer;
use crate::watch::{Stage, Watch};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub struct Matches {
    pub generation: Arc<Generation>,
    pub(crate) table: Arc<Table>,
    pub plan: Plan,
    #[doc(hidden)]
    pub warnings: crate::reply_style::Warnings,
    pub(crate) scores: Scores,
    pub(crate) query: Query,
    options: Arc<Options>,
    now_ms: i64,
    is_part: bool,
    /// The slots that this node answers for, if the index has documents of others.
    slots: Option<Slots>,
    /// What KNN has found.
    nearest: Option<Distances>,
    has_scores: bool,
    /// The page behind the one that was returned last.
    next: usize,
    /// See [`ahead::touch`].
    touched: usize,
}

impl Options {
    /// What matches the query now, in a generation of the index.
    pub(crate) fn run(
        self: &Arc<Self>,
        index: &Index,
        generation: Arc<Generation>,
        text: &[u8],
        now_ms: i64,
        work: &QueryWork<'_>,
    ) -> Result<Matches> {
        let (query, table) = (self.query(index, &generation.schema, text, work)?, generation.table());
        work.enter(Stage::Planning);
        Matches::new(generation, table, query, self.clone(), now_ms, work)
    }
}

impl Matches {
    pub(crate) fn new(
        generation: Arc<Generation>,
        table: Arc<Table>,
        query: Query,
        options: Arc<Options>,
        now_ms: i64,
        work: &QueryWork<'_>,
    ) -> Result<Matches> {
        let mut plan = Planner::plan(&generation, &table, &query, &options, work)?;
        plan.distances.extend(query.nearest.iter().map(|nearest| nearest.distance_as.clone()));
        plan.check_distances(&generation.schema)?;
        let mut scores = Scores::new(&options, &table);
        scores.is_of_filter = query.nearest.is_some();
        let (slots, nearest) = (None, None);
        Ok(Matches {
            generation,
            table,
            plan,
            warnings: work.warnings().get(),
            scores,
            query,
            options,
            now_ms,
            is_part: false,
            slots,
            nearest,
            has_scores: false,
            next: 0,
            touched: 0,
        })
    }

    /// This node answers for these slots alone.
    pub fn set_slots(&mut self, slots: Slots) {
        self.is_part = true;
        self.slots = Some(slots).filter(|slots| !self.table.is_within(slots));
    }
    pub fn is_part(&self) -> bool {
        self.is_part
    }
    /// How many of the nearest vectors are asked for. `None`: it is no such query.
    pub fn nearest(&self) -> Option<usize> {
        self.query.nearest.as_ref().map(|nearest| nearest.count)
    }
    /// Whether values of documents are lists of all that their paths lead to.
    pub(crate) fn reads_lists(&self) -> bool {
        self.generation.schema.is_json && self.options.dialect >= 3
    }
    /// That of the query.
    pub(crate) fn language(&self) -> Language {
        self.options.language(&self.generation.schema)
    }
    /// Documents that match at most.
    pub fn size(&self) -> usize {
        self.plan.matcher.size.min(self.nearest().unwrap_or(usize::MAX))
    }

    /// Calls `each` for all that match, with the matcher of the query. Those of KNN come from the nearest on, others as they were indexed.
    pub fn each(
        &mut self,
        documents: &mut dyn Documents,
        has_scores: bool,
        each: &mut dyn FnMut(Hit, &Matcher),
    ) -> Result<()> {
        let (work, mut nearest) = (QueryWork::new(documents), Vec::new());
        self.start(has_scores, &work)?;
        while let Some(bits) = self.next_page(&work)? {
            let hits = bits.iter().map(|place| self.hit(place));
            match self.nearest {
                Some(_) => nearest.extend(hits),
                None => hits.for_each(|hit| each(hit, &self.plan.matcher)),
            }
        }
        nearest.sort_by(|a, b| a.distance().total_cmp(&b.distance()));
        nearest.into_iter().for_each(|hit| each(hit, &self.plan.matcher));
        Ok(())
    }

    /// Does what has to precede the first page. `has_scores`: hits are to have scores.
    pub(crate) fn start(&mut self, has_scores: bool, work: &QueryWork<'_>) -> Result<()> {
        work.enter(Stage::Index);
        let is_all = matches!(self.plan.matcher.kind, MatcherKind::All);
        let needs_words = !matches!(self.options.scorer, Scorer::DocScore | Scorer::Hamming);
        let has_scores = has_scores && !(is_all && needs_words && self.query.nearest.is_some());
        if let Some(round) = work.round().filter(|_| has_scores)
            && let Some(mean) = round.len_mean(self.options.scorer, &self.generation, &self.table, work)?
        {
            self.scores.set_len_mean(mean);
        }
        if self.query.nearest.is_some() {
            self.nearest = Some(self.find_nearest(is_all, work)?);
        }
        self.has_scores = has_scores;
        if self.has_scores && self.options.scorer == Scorer::Bm25StdNorm {
            let mut best = 0.0;
            while let Some(bits) = self.next_page(work)? {
                best = bits.iter().map(|place| self.score_max(place)).fold(best, f64::max);
            }
            self.scores.set_best(work.round().map_or(Ok(best), |round| round.best(best))?);
            self.rewind(work);
        }
        self.count(&Bits::NONE, work);
        Ok(())
    }

    fn find_nearest(&mut self, is_all: bool, work: &QueryWork<'_>) -> Result<Distances> {
        let mut filter = None;
        if !is_all || self.options.keys.is_some() {
            let pages = filter.insert(vec![Bits::NONE; self.table.pages.len()]);
            while let Some(bits) = self.next_page(work)? {
                pages[self.next - 1] = bits;
            }
            self.rewind(work);
        }
        let nearest = self.query.nearest.as_ref().expect("the caller has looked");
        let Some(measure) = Measure::new(&self.generation, &self.table, &nearest.field, &nearest.vector)?
        else {
            return Ok(Distances::default());
        };
        let is_wanted = |document| {
            let (page, place) = self.table.page(document);
            match &filter {
                Some(pages) => pages[document as usize / PAGE].has(place),
                None => page.life.living.has(place) && self.is_asked_for(page, place),
            }
        };
        measure.nearest(nearest, filter.as_deref(), &is_wanted, work)
    }

    /// All matches, if KNN has found them and nothing else is to be known of them. Then no page has to be read.
    pub(crate) fn nearest_hits(&self) -> Option<impl Iterator<Item = Hit> + use<>> {
        let nearest = self.nearest.as_ref().filter(|_| !self.has_scores && self.plan.distances.len() == 1)?;
        Some(nearest.ascending().map(|(document, distance)| Hit {
            document,
            score: 0.0,
            distances: [distance].into(),
        }))
    }

    /// All matches, if they are those of rare words.
    pub(crate) fn few(&self) -> Option<Few> {
        let is_wanted = |page: &Page, place| {
            page.life.living.has(place) && (self.asks_for_all(page) || self.is_asked_for(page, place))
        };
        let formula = self.has_scores.then_some(&self.scores.formula);
        self.nearest.is_none().then(|| Few::find(&self.plan.matcher, &self.table, formula, is_wanted))?
    }

    /// Matches some results again, for what is only worth knowing of results. `look` gets the place of each in [`Matches::page`].
    pub(crate) fn revisit<T>(
        &mut self,
        documents: impl Iterator<Item = u32>,
        work: &QueryWork<'_>,
        mut look: impl FnMut(&Matches, usize) -> Result<T>,
    ) -> Result<BTreeMap<u32, T>> {
        let (mut documents, mut seen): (Vec<u32>, _) = (documents.collect(), BTreeMap::new());
        documents.sort_unstable();
        self.plan.matcher.rewind();
        for of_page in documents.chunk_by(|a, b| locate(*a).0 == locate(*b).0) {
            let (number, wanted) =
                (locate(of_page[0]).0, of_page.iter().map(|document| locate(*document).1).collect());
            self.plan.matcher.read(number, &self.table.pages[number], &wanted, work)?;
            self.next = number + 1;
            for document in of_page {
                seen.insert(*document, look(self, locate(*document).1)?);
            }
        }
        Ok(seen)
    }

    fn rewind(&mut self, work: &QueryWork<'_>) {
        work.watch(Watch::forget_counts);
        self.next = 0;
        self.plan.matcher.rewind();
    }

    /// The matches of the next page that has some.
    pub(crate) fn next_page(&mut self, work: &QueryWork<'_>) -> Result<Option<Bits>> {
        work.enter(Stage::Index);
        loop {
            let from = self.nearest.as_ref().map_or(Some(self.next), |nearest| nearest.next_page(self.next));
            let Some(number) = from.and_then(|from| self.plan.matcher.next_page(from)) else {
                return Ok(None);
            };
            let Some(page) = self.table.pages.get(number) else { return Ok(None) };
            self.next = number + 1;
            if number >= self.touched && self.nearest.is_none() {
                self.touched = ahead::touch(&self.plan.matcher, &self.table, number);
            }
            let wanted = self.nearest.as_ref().map_or(page.life.living, |nearest| nearest.bits(number));
            let mut bits = self.plan.matcher.read(number, page, &wanted, work)?;
            if !self.asks_for_all(page) {
                work.spend(5 * bits.len())?;
                bits = bits.filter(|place| self.is_asked_for(page, place));
            }
            if !bits.is_empty() {
                self.count(&bits, work);
                if self.has_scores {
                    work.enter(Stage::Scorer);
                    work.spend(3 * self.scores.compute(&self.plan.matcher, page, &bits))?;
                }
                return Ok(Some(bits));
            }
        }
    }

    /// Counts matches in the stages of a profile that all of them pass.
    #[inline]
    fn count(&self, bits: &Bits, work: &QueryWork<'_>) {
        work.watch(|watch| {
            let distances =
                self.plan.distances.iter().any(|name| !name.is_empty()).then_some(Stage::Distances);
            let stages = [Some(Stage::Index), distances, self.has_scores.then_some(Stage::Scorer)];
            stages.into_iter().flatten().for_each(|stage| watch.count(stage, bits.len()));
        });
    }

    /// Whether [`Matches::is_asked_for`] is known to hold for all documents of a page.
    #[inline]
    fn asks_for_all(&self, page: &Page) -> bool {
        page.life.soonest_ms.is_none_or(|soonest_ms| soonest_ms > self.now_ms)
            && self.slots.is_none()
            && self.options.keys.is_none()
    }
    #[inline]
    fn is_asked_for(&self, page: &Page, place: usize) -> bool {
        page.life.expire_ms(place) > self.now_ms
            && self.slots.as_ref().is_none_or(|slots| slots.contains(page.columns.slots[place]))
            && self.options.keys.as_ref().is_none_or(|keys| keys.contains(page.columns.key(place)))
    }

    /// For `*`: a number that `count` matches have or come before, by a look at the first of each page. `count` is at least 1.
    pub(crate) fn bar_of_all(&self, field: usize, is_descending: bool, count: usize) -> Option<f64> {
        if !matches!(self.plan.matcher.kind, MatcherKind::All) || self.nearest.is_some() {
            return None;
        }
        let front = |page: &Page| {
            let (place, number) = page.columns.numbers.get(field)?.front(is_descending)?;
            (page.life.living.has(place) && self.is_asked_for(page, place)).then_some(number)
        };
        let mut fronts: Vec<f64> = self.table.pages.iter().filter_map(front).collect();
        let behind = fronts.len().checked_sub(count)?;
        let rank = if is_descending { behind } else { count - 1 };
        Some(*fronts.select_nth_unstable_by(rank, f64::total_cmp).1)
    }

    /// The pages that follow are only counted.
    pub(crate) fn stop_scoring(&mut self) {
        self.has_scores = false;
    }

    /// The page that was returned last. The following functions take places in it.
    #[inline]
    pub(crate) fn page(&self) -> &Page {
        &self.table.pages[self.next - 1]
    }
    /// The score of a match is not higher. This takes much less time than [`Matches::score`].
    #[inline]
    pub(crate) fn score_max(&self, place: usize) -> f64 {
        if self.has_scores { self.scores.at_most(place) } else { 0.0 }
    }
    pub(crate) fn score(&self, place: usize) -> f64 {
        if self.has_scores { self.scores.exact(&self.plan.matcher, place) } else { 0.0 }
    }
    pub(crate) fn hit(&self, place: usize) -> Hit {
        let (document, matcher) = (((self.next - 1) * PAGE + place) as u32, &self.plan.matcher);
        let mut distances = SmallVec::new();
        if !self.plan.distances.is_empty() {
            distances.resize(self.plan.distances.len(), f32::NAN);
            matcher.each_leaf(Some(place), &mut |leaf| {
                if let MatcherKind::Distances(all, number) = &leaf.kind {
                    distances[*number] = all.of(document);
                }
            });
            if let Some(nearest) = &self.nearest {
                distances[self.plan.distances.len() - 1] = nearest.of(document);
            }
        }
        Hit { document, score: self.score(place), distances }
    }

    /// Reads a document as it stands. `None`: it is gone, or matches no more.
    pub(crate) fn read(&self, hit: &Hit, wanted: &Wanted, work: &QueryWork<'_>) -> Result<Option<Read>> {
        if wanted.fields.is_empty() && !wanted.has_all {
            return Ok(Some(Read::default()));
        }
        let mut read =
            work.read(&self.table.record(hit.document), wanted, &|document| self.judge(document))?;
        for hidden in self.generation.schema.hidden_fields() {
            read.iter_mut().for_each(|read| read.all.retain(|(name, _)| name != hidden));
        }
        Ok(read)
    }

    /// Whether a document that has changed since still matches.
    pub fn judge(&self, document: &Document<'_>) -> bool {
        let Some(generation) = Index::of_one(&self.generation.schema, document) else { return false };
        let (table, work) = (generation.table(), QueryWork::default());
        let alone =
            Matches::new(generation, table, self.query.clone(), self.options.clone(), i64::MIN, &work);
        alone.and_then(|mut alone| alone.next_page(&work)).is_ok_and(|page| page.is_some())
    }

    /// All words that the query may find, for highlighting.
    pub fn words(&self) -> BTreeSet<Vec<u8>> {
        self.words_at(None).iter().map(|word| word.to_vec()).collect()
    }
    /// The words of the query that a match has.
    pub(crate) fn words_at(&self, place: Option<usize>) -> Vec<Arc<[u8]>> {
        let mut words = Vec::new();
        self.plan.matcher.each_leaf(place, &mut |leaf: &Matcher| {
            // The list of `ismissing` has neither a text nor a weight.
            if let MatcherKind::Word { text, .. } = &leaf.kind
                && (!text.is_empty() || place.is_some() && leaf.weight > 0.0)
            {
                words.push(text.clone());
            }
        });
        words
    }
}
