//! The way of rows through the steps of FT.AGGREGATE. Rows are made one at a time, and wait only where all of them are needed: to be
//! sorted, or in groups.

use crate::bits::Bits;
use crate::error::{Error, Result};
use crate::expression::{Expression, Subject};
use crate::matching::documents::Documents;
use crate::matching::hit::Hit;
use crate::matching::matches::Matches;
use crate::matching::property::Source;
use crate::matching::query_work::QueryWork;
use crate::reply_style::Warnings;
use crate::results::aggregate::Aggregate;
use crate::results::format::Format;
use crate::results::groups::Groups;
use crate::results::reduce::Reducer;
use crate::results::scope::Scope;
use crate::value::Value;
use crate::watch::Stage;
use proto::resp::Reply;
use std::cmp::Ordering;

/// To make a row, or to take it through a step.
const ROW_NS: usize = 100;

/// Names and values, as they are answered.
pub type Row = Vec<(Vec<u8>, Value)>;

#[derive(Default, Debug)]
pub struct Rows {
    /// RediSearch's first number: documents or groups that were looked at.
    pub total: usize,
    pub rows: Vec<Row>,
}

impl Rows {
    pub fn reply(rows: &[Row], total: usize, out: &mut Reply) {
        Rows::reply_as(Format::String, rows, total, out);
    }
    pub fn reply_as(format: Format, rows: &[Row], total: usize, out: &mut Reply) {
        Rows::reply_with(format, rows, total, Warnings::default(), out);
    }
    #[doc(hidden)]
    pub fn reply_with(format: Format, rows: &[Row], total: usize, warnings: Warnings, out: &mut Reply) {
        if format.is_refused(out) {
            return;
        }
        if out.is_resp3() {
            format.reply_head(total, rows.len(), out);
            for row in rows {
                out.map(2);
                out.bulk(b"extra_attributes");
                out.map(row.len());
                format.reply_fields(row, out);
                out.bulk(b"values");
                out.array(0);
            }
            return warnings.reply(out);
        }
        out.array(1 + rows.len());
        out.int(total as i64);
        for row in rows {
            out.array(row.len() * 2);
            format.reply_fields(row, out);
        }
    }
}

/// Values by the numbers of their names.
#[derive(Clone, Default, Debug)]
pub(crate) struct Item {
    pub values: Vec<Option<Value>>,
    /// What LOAD * has brought besides.
    pub others: Vec<(Vec<u8>, Value)>,
    /// The words of the query that its document has, if a step needs them.
    pub words: Vec<Value>,
}

impl Item {
    fn find(&self, name: usize) -> Option<&Value> {
        self.values.get(name)?.as_ref()
    }
    pub fn value(&self, name: usize) -> &Value {
        self.find(name).unwrap_or(&Value::Null)
    }
    pub fn get(&self, name: usize) -> Option<Value> {
        self.values.get(name).cloned().flatten()
    }
    pub fn set(&mut self, name: usize, value: Value) {
        if self.values.len() <= name {
            self.values.resize(name + 1, None);
        }
        self.values[name] = Some(value);
    }
    pub fn bytes(&self) -> usize {
        let values = self.values.iter().flatten().map(Value::bytes).sum::<usize>();
        let gaps = self.values.iter().filter(|value| value.is_none()).count() * size_of::<Value>();
        64 + values + gaps + Value::bytes_of(&self.others)
    }
}

/// A step whose names are numbers.
pub(crate) enum Ready {
    Group {
        by: Vec<usize>,
        reducers: Vec<(Vec<usize>, Reducer)>,
        names: Vec<usize>,
    },
    /// `misspelt`: the error if no row has the first name, which only LOAD * can have brought.
    Sort {
        by: Vec<(usize, bool)>,
        most: Option<usize>,
        misspelt: Option<Error>,
    },
    Apply {
        expression: Expression,
        names: Vec<usize>,
        name: usize,
    },
    Filter {
        expression: Expression,
        names: Vec<usize>,
    },
    Limit(usize, usize),
}

/// The steps of a query, ready for rows.
pub(crate) struct Prepared {
    scope: Scope,
    pub steps: Vec<Ready>,
    /// Some step asks for [`Item::words`], here or at the node that joins the parts.
    needs_words: bool,
    counts_all: bool,
}

impl Prepared {
    pub fn names(&self) -> &[Vec<u8>] {
        &self.scope.names
    }
    pub fn rows(&self, items: Vec<Item>) -> Vec<Row> {
        items.into_iter().map(|item| self.scope.row(item)).collect()
    }

    /// What is known of a document when its row begins. `None`: it is gone.
    pub fn item(&self, matches: &Matches, hit: &Hit, work: &QueryWork<'_>) -> Result<Option<Item>> {
        let Some(read) = matches.read(hit, &self.scope.wanted, work)? else { return Ok(None) };
        Ok(Some(self.scope.item(&matches.table, hit, read)))
    }

    /// The rows of all that match, one at a time, with their distances.
    fn items(
        &self,
        matches: &mut Matches,
        work: &QueryWork<'_>,
    ) -> Result<impl Iterator<Item = Result<(f32, Item)>>> {
        matches.start(self.scope.sources.iter().any(|(_, source)| matches!(source, Source::Score)), work)?;
        let (mut bits, mut from) = (Bits::NONE, 0);
        let is_loaded = self.scope.wanted.has_all || !self.scope.wanted.fields.is_empty();
        let stage = if is_loaded { Stage::EarlyLoader } else { Stage::Index };
        let mut next = move || loop {
            let Some(place) = bits.next(from) else {
                let Some(page) = matches.next_page(work)? else { return Ok(None) };
                (bits, from) = (page, 0);
                continue;
            };
            from = place + 1;
            work.enter(stage);
            let hit = matches.hit(place);
            if let Some(mut item) = self.item(matches, &hit, work)? {
                work.count(stage, usize::from(is_loaded));
                if self.needs_words {
                    item.words = matches.words_at(Some(place)).into_iter().map(Value::Text).collect();
                }
                return Ok(Some((hit.distance(), item)));
            }
        };
        Ok(std::iter::from_fn(move || next().transpose()))
    }

    /// The rows of a query with KNN, the nearest first.
    pub fn nearest(&self, matches: &mut Matches, work: &QueryWork<'_>) -> Result<Vec<(f32, Item)>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for row in self.items(matches, work)? {
            bytes += rows.push_mut(row?).1.bytes();
            work.check_memory(bytes)?;
        }
        rows.sort_by(|a, b| a.0.total_cmp(&b.0));
        Ok(rows)
    }

    /// Lets all that match go through all steps.
    pub fn run(&self, matches: &mut Matches, work: &QueryWork<'_>) -> Result<Rows> {
        work.watch(|watch| (0..self.steps.len()).for_each(|step| watch.count(Stage::Step(step), 0)));
        let mut run = Run::new(self, work);
        let gathered = self.gather(matches, &mut run)?;
        let items = run.go_on(gathered, run.barrier(0))?;
        Ok(Rows { total: run.total, rows: self.rows(items) })
    }

    /// Lets all that match come as far as the first barrier.
    pub fn gather<'a>(&self, matches: &mut Matches, run: &mut Run<'a, '_>) -> Result<Gathered<'a>> {
        let work = run.work;
        if matches.nearest().is_some() {
            return run.gather(&mut self.nearest(matches, work)?.into_iter().map(|(_, item)| Ok(item)), 0);
        }
        if let Some(Ready::Group { by, reducers, .. }) = run.steps.first()
            && self.scope.wanted.fields.is_empty()
            && let Some(groups) = Groups::of_columns(by, reducers, &self.scope.sources, matches, work)?
        {
            return Ok(Gathered::Groups(groups));
        }
        run.gather(&mut self.items(matches, work)?.map(|row| Ok(row?.1)), 0)
    }
}

impl Aggregate {
    pub fn run(&self, mut matches: Matches, documents: &mut dyn Documents) -> Result<Rows> {
        self.prepare(&matches, &[])?.run(&mut matches, &QueryWork::new(documents))
    }

    /// `given`: names whose values the caller sets. They get the first numbers.
    pub(crate) fn prepare(&self, matches: &Matches, given: &[Vec<u8>]) -> Result<Prepared> {
        self.format.check(self.dialect(), matches.generation.schema.is_json)?;
        let mut scope = Scope::new(matches, given, self.has_scores, self.format);
        scope.keeps_json_as_text = self.keeps_json_as_text;
        let mut steps = Vec::new();
        for step in &self.steps {
            steps.extend(scope.step(matches, step)?);
        }
        let needs_words = steps.iter().any(Ready::needs_words);
        Ok(Prepared { scope, needs_words, steps, counts_all: self.options.counts_all })
    }
}

impl Ready {
    fn needs_words(&self) -> bool {
        matches!(self, Ready::Apply { expression, .. } | Ready::Filter { expression, .. } if expression.needs_words())
    }
}

pub(crate) struct Run<'a, 'w> {
    steps: &'a [Ready],
    work: &'a QueryWork<'w>,
    /// What each row of the reply takes for the names of its values.
    name_bytes: usize,
    /// WITHCOUNT: `total` is the number of rows that come to the last SORTBY or LIMIT, or else to the end.
    counts_all: bool,
    pub total: usize,
}

/// Rows that have come to a step which needs all of them, or to the end.
pub(crate) enum Gathered<'a> {
    Rows(Vec<Item>),
    Groups(Groups<'a>),
}

impl<'a, 'w> Run<'a, 'w> {
    pub fn new(prepared: &'a Prepared, work: &'a QueryWork<'w>) -> Run<'a, 'w> {
        Run {
            steps: &prepared.steps,
            work,
            name_bytes: prepared.names().iter().map(Vec::len).sum(),
            counts_all: prepared.counts_all,
            total: 0,
        }
    }

    /// Lets rows go through the steps from number `from` on.
    pub fn go(&mut self, items: Vec<Item>, from: usize) -> Result<Vec<Item>> {
        let gathered = self.gather(&mut items.into_iter().map(Ok), from)?;
        self.go_on(gathered, self.barrier(from))
    }

    /// The next step that needs all rows; behind the last one if there is none.
    pub fn barrier(&self, from: usize) -> usize {
        let is_barrier = |step: &Ready| matches!(step, Ready::Group { .. } | Ready::Sort { .. });
        self.steps[from..].iter().position(is_barrier).map_or(self.steps.len(), |place| from + place)
    }

    /// Lets rows come as far as the next barrier. If that sorts them, they are sorted, and only those are kept that go on.
    fn gather(&mut self, items: &mut dyn Iterator<Item = Result<Item>>, from: usize) -> Result<Gathered<'a>> {
        let barrier = self.barrier(from);
        let through = &self.steps[from..barrier];
        let mut passed: Vec<usize> = vec![0; through.len()];
        let (mut groups, order) = match &self.steps[barrier..] {
            [Ready::Group { by, reducers, .. }, ..] => (Some(Groups::new(by, reducers)), None),
            [Ready::Sort { by, most, .. }, ..] => (None, Some((by, most.unwrap_or(usize::MAX)))),
            _ => (None, None),
        };
        let (mut out, mut bytes, mut until_first, mut arrived) = (Vec::new(), 0, 0, 0);
        let is_full = |(step, passed): (&Ready, &usize)| matches!(step, Ready::Limit(offset, count @ 1..) if passed.saturating_sub(*offset) >= *count);
        let is_behind_sort = matches!(self.steps[..from], [.., Ready::Sort { .. }]);
        let is_counted = self.counts_all && barrier == self.steps.len() && !is_behind_sort;
        // A row behind a LIMIT is not even made, so it cannot fail.
        'items: while (is_counted || !through.iter().zip(&passed).any(is_full))
            && let Some(item) = items.next()
        {
            let mut item = item?;
            self.work.spend(ROW_NS * (1 + through.len()))?;
            until_first += usize::from(arrived == 0);
            let mut held = bytes;
            for ((number, step), passed) in (from..).zip(through).zip(&mut passed) {
                self.work.enter(Stage::Step(number));
                if !passes(step, &mut item, passed, &mut held, self.work)? {
                    continue 'items;
                }
                self.work.count(Stage::Step(number), 1);
            }
            arrived += 1;
            self.enter(barrier);
            bytes += match &mut groups {
                Some(groups) => groups.add(&item, self.work)?,
                None => out.push_mut(item).bytes() + self.name_bytes,
            };
            if let Some((by, most)) = order.filter(|(_, most)| out.len() / 2 > *most) {
                keep_first(&mut out, by, most, self.work)?;
                bytes = out.iter().map(|item| item.bytes() + self.name_bytes).sum();
            }
            self.work.check_memory(bytes)?;
        }
        self.enter(barrier);
        if let Some((by, most)) = order {
            keep_first(&mut out, by, most, self.work)?;
            self.work.count(Stage::Step(barrier), out.len());
            self.total = arrived;
        } else if is_counted {
            let limit = through.iter().position(|step| matches!(step, Ready::Limit(..)));
            self.total = limit.map_or(arrived, |place| passed[place]);
        } else if from == 0 {
            self.total = until_first;
        }
        Ok(groups.map_or(Gathered::Rows(out), Gathered::Groups))
    }

    /// For a profile. The end of the steps is none.
    fn enter(&self, barrier: usize) {
        if barrier < self.steps.len() {
            self.work.enter(Stage::Step(barrier));
        }
    }

    /// Lets gathered rows go on behind their barrier.
    pub fn go_on(&mut self, mut gathered: Gathered<'a>, mut barrier: usize) -> Result<Vec<Item>> {
        loop {
            let items = match (self.steps.get(barrier), gathered) {
                (None, Gathered::Rows(rows)) => return Ok(rows),
                (Some(Ready::Sort { by, misspelt: Some(error), .. }), Gathered::Rows(rows))
                    if rows.first().is_some_and(|first| first.find(by[0].0).is_none()) =>
                {
                    return Err(error.clone());
                }
                (Some(_), Gathered::Rows(rows)) => rows,
                (Some(Ready::Group { names, .. }), Gathered::Groups(groups)) => {
                    self.total = groups.groups.len();
                    self.enter(barrier);
                    self.work.count(Stage::Step(barrier), self.total);
                    groups.finish(names)
                }
                _ => unreachable!("rows are gathered as their barrier needs them"),
            };
            gathered = self.gather(&mut items.into_iter().map(Ok), barrier + 1)?;
            barrier = self.barrier(barrier + 1);
        }
    }
}

/// `held`: bytes that the query has taken, with those that steps have added to this row.
fn passes(
    step: &Ready,
    item: &mut Item,
    passed: &mut usize,
    held: &mut usize,
    work: &QueryWork<'_>,
) -> Result<bool> {
    let before = *held;
    let evaluate = |expression: &Expression, names: &[usize], item: &Item| {
        let subject =
            Subject { property: &|number| item.get(names[number]), matched: &|| item.words.clone() };
        expression.evaluate_within(&subject, before, work)
    };
    match step {
        Ready::Apply { expression, names, name } => {
            let value = evaluate(expression, names, item)?;
            *held = (before + value.bytes()).saturating_sub(item.value(*name).bytes());
            work.check_memory(*held)?;
            item.set(*name, value);
            Ok(true)
        }
        Ready::Filter { expression, names } => Ok(evaluate(expression, names, item)?.is_true()),
        Ready::Limit(offset, count) => {
            *passed += 1;
            Ok(*passed > *offset && *passed - *offset <= *count)
        }
        Ready::Group { .. } | Ready::Sort { .. } => unreachable!("rows wait there"),
    }
}

/// Rows without a value come last, whatever the direction; null is the least value. Equal ones stay in their order.
fn keep_first(items: &mut Vec<Item>, by: &[(usize, bool)], most: usize, work: &QueryWork<'_>) -> Result<()> {
    const COMPARISON_NS: usize = 5;
    work.spend(items.len() * items.len().max(2).ilog2() as usize * by.len() * COMPARISON_NS)?;
    items.sort_by(|a, b| {
        let order = |&(name, is_descending): &(usize, bool)| match (a.find(name), b.find(name)) {
            (Some(a), Some(b)) if is_descending => b.compare(a),
            (Some(a), Some(b)) => a.compare(b),
            (a, b) => a.is_none().cmp(&b.is_none()),
        };
        by.iter().map(order).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    });
    items.truncate(most);
    Ok(())
}
