//! The way of rows through the steps of FT.AGGREGATE. Rows are made one at a time, and wait only where all of them are needed: to be
//! sorted, or in groups.

use crate::bits::Bits;
use crate::error::{Error, Result, shown};
use crate::expression::{Expression, Subject};
use crate::matching::options::{Documents, Hit, Matches, Stored, Wanted};
use crate::matching::property::Source;
use crate::matching::ranking::by_value;
use crate::results::aggregate::{Aggregate, Step};
use crate::results::groups::Groups;
use crate::results::reduce::Reducer;
use crate::results::search::{reply_fields, reply_head};
use crate::value::Value;
use crate::watch::Stage;
use crate::work::{Work, check_memory};
use proto::resp::Reply;
use std::collections::BTreeMap;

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
        if out.is_resp3() {
            reply_head(out, total, rows.len());
            for row in rows {
                out.map(2);
                out.bulk(b"extra_attributes");
                out.map(row.len());
                reply_fields(row, out);
                out.bulk(b"values");
                out.array(0);
            }
            out.bulk(b"warning");
            out.array(0);
            return;
        }
        out.array(1 + rows.len());
        out.int(total as i64);
        for row in rows {
            out.array(row.len() * 2);
            reply_fields(row, out);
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
    fn value(&self, name: usize) -> &Value {
        self.values.get(name).and_then(Option::as_ref).unwrap_or(&Value::Null)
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

/// Names that steps know, and where their values come from until there are groups.
#[derive(Default)]
struct Scope {
    names: Vec<Vec<u8>>,
    /// Their places there.
    numbers: BTreeMap<Vec<u8>, usize>,
    /// Of properties of documents.
    sources: Vec<(usize, Source)>,
    wanted: Wanted,
    /// Names of the wanted fields.
    loaded: Vec<usize>,
    has_groups: bool,
}

/// A step whose names are numbers.
pub(crate) enum Ready {
    Group { by: Vec<usize>, reducers: Vec<(Vec<usize>, Reducer)>, names: Vec<usize> },
    Sort { by: Vec<(usize, bool)>, most: Option<usize> },
    Apply { expression: Expression, names: Vec<usize>, name: usize },
    Filter { expression: Expression, names: Vec<usize> },
    Limit(usize, usize),
}

impl Scope {
    fn number(&mut self, name: &[u8]) -> usize {
        self.numbers.get(name).copied().unwrap_or_else(|| self.add(name))
    }
    /// Gives a name the next number. If it has one already, steps read the first.
    fn add(&mut self, name: &[u8]) -> usize {
        self.numbers.entry(name.to_vec()).or_insert(self.names.len());
        self.names.push(name.to_vec());
        self.names.len() - 1
    }

    fn load(&mut self, matches: &Matches, path: &[u8], name: &[u8]) {
        let number = self.number(name);
        let field = matches.generation.schema.field(path);
        // Whether the index has the value as it stands in the document.
        let is_as_stored = |source: &Source| match source {
            Source::Key | Source::Score | Source::Distance(_) => true,
            Source::Number(_) => !matches.generation.schema.is_json,
            Source::Labelled(_) => field.is_some_and(|field| !field.is_sortable),
            Source::Stored(_) => false,
        };
        match Source::find(matches, path).filter(is_as_stored) {
            Some(known) => self.sources.push((number, known)),
            None => {
                let raw = || Stored { path: path.to_vec(), is_number: false };
                self.wanted.fields.push(field.map_or_else(raw, Source::stored));
                self.loaded.push(number);
            }
        }
    }

    /// The number of a name that a step reads. `wrong`: the error for one that nothing knows.
    fn find(&mut self, matches: &Matches, name: &[u8], wrong: fn(&str) -> String) -> Result<usize> {
        if let Some(number) = self.numbers.get(name) {
            return Ok(*number);
        }
        let source = if self.has_groups { None } else { Source::find(matches, name) };
        match source {
            Some(Source::Stored(_)) => self.load(matches, name, name),
            Some(known) => {
                let number = self.number(name);
                self.sources.push((number, known));
            }
            None if self.wanted.has_all && !self.has_groups => self.load(matches, name, name),
            None => return Err(Error::new(wrong(&shown(name)))),
        }
        Ok(self.number(name))
    }

    fn expression(&mut self, matches: &Matches, expression: &Expression) -> Result<Vec<usize>> {
        let find = |name: &Vec<u8>| {
            self.find(matches, name, |name| format!("Property `{name}` not loaded nor in pipeline"))
        };
        expression.properties.iter().map(find).collect()
    }

    fn step(&mut self, matches: &Matches, step: &Step) -> Result<Option<Ready>> {
        Ok(Some(match step {
            Step::Load(fields) if !self.has_groups => {
                fields.iter().for_each(|(path, name)| self.load(matches, path, name));
                return Ok(None);
            }
            Step::LoadAll if !self.has_groups => {
                self.wanted.has_all = true;
                return Ok(None);
            }
            Step::Load(_) | Step::LoadAll => {
                return Err(Error::text("LOAD cannot be applied after projectors or reducers"));
            }
            Step::Group { by, reducers } => {
                let find_by =
                    |name: &Vec<u8>| self.find(matches, name, |name| format!("No such property `{name}`"));
                let from: Vec<usize> = by.iter().map(find_by).collect::<Result<_>>()?;
                let mut ready = Vec::new();
                for reducer in reducers {
                    let find = |name: &Vec<u8>| {
                        self.find(matches, name, |name| {
                            format!("Property `{name}` not present in document or pipeline")
                        })
                    };
                    let names = reducer.function.properties.iter().map(find).collect::<Result<_>>()?;
                    ready.push((names, reducer.clone()));
                }
                // Nothing else is known of a group.
                self.names.clear();
                self.numbers.clear();
                self.has_groups = true;
                for name in by {
                    self.number(name);
                }
                let names = reducers.iter().map(|reducer| self.number(&reducer.name)).collect();
                Ready::Group { by: from, reducers: ready, names }
            }
            Step::Sort { by, most } => {
                let mut names = Vec::new();
                for (name, is_descending) in by {
                    let wrong = |name: &str| format!("Property `{name}` not loaded nor in schema");
                    names.push((self.find(matches, name, wrong)?, *is_descending));
                }
                Ready::Sort { by: names, most: *most }
            }
            Step::Apply { expression, name } => {
                let names = self.expression(matches, expression)?;
                Ready::Apply { expression: expression.clone(), names, name: self.number(name) }
            }
            Step::Filter(expression) => {
                let names = self.expression(matches, expression)?;
                Ready::Filter { expression: expression.clone(), names }
            }
            Step::Limit(offset, count) => Ready::Limit(*offset, *count),
        }))
    }
}

/// The steps of a query, ready for rows.
pub(crate) struct Prepared {
    scope: Scope,
    pub steps: Vec<Ready>,
}

impl Prepared {
    pub fn names(&self) -> &[Vec<u8>] {
        &self.scope.names
    }
    pub fn rows(&self, items: Vec<Item>) -> Vec<Row> {
        items.into_iter().map(|item| shape(&self.scope, item)).collect()
    }

    /// What is known of a document when its row begins. `None`: it is gone.
    pub fn item(&self, matches: &Matches, hit: &Hit, work: &Work<'_>) -> Result<Option<Item>> {
        let Some(read) = matches.read(hit, &self.scope.wanted, work)? else { return Ok(None) };
        let mut item = Item { others: read.all, ..Item::default() };
        let known = self.scope.sources.iter().map(|(name, source)| (name, source.value(&matches.table, hit)));
        for (name, value) in known.chain(self.scope.loaded.iter().zip(read.values)) {
            value.into_iter().for_each(|value| item.set(*name, value));
        }
        Ok(Some(item))
    }

    /// The rows of all that match, one at a time, with their distances.
    fn items(
        &self,
        matches: &mut Matches,
        work: &Work<'_>,
    ) -> Result<impl Iterator<Item = Result<(f32, Item)>>> {
        matches.start(self.scope.sources.iter().any(|(_, source)| matches!(source, Source::Score)), work)?;
        let (needs_words, mut bits, mut from) = (self.steps.iter().any(Ready::needs_words), Bits::NONE, 0);
        let is_loaded = self.scope.wanted.has_all || !self.scope.loaded.is_empty();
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
                if needs_words {
                    item.words = matches.words_at(Some(place)).into_iter().map(Value::Text).collect();
                }
                return Ok(Some((hit.distance(), item)));
            }
        };
        Ok(std::iter::from_fn(move || next().transpose()))
    }

    /// The rows of a query with KNN, the nearest first.
    pub fn nearest(&self, matches: &mut Matches, work: &Work<'_>) -> Result<Vec<(f32, Item)>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for row in self.items(matches, work)? {
            bytes += rows.push_mut(row?).1.bytes();
            check_memory(bytes)?;
        }
        rows.sort_by(|a, b| a.0.total_cmp(&b.0));
        Ok(rows)
    }

    /// Lets all that match go through all steps.
    pub fn run(&self, matches: &mut Matches, work: &Work<'_>) -> Result<Rows> {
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
            && self.scope.loaded.is_empty()
            && let Some(groups) = Groups::of_columns(by, reducers, &self.scope.sources, matches, work)?
        {
            return Ok(Gathered::Groups(groups));
        }
        run.gather(&mut self.items(matches, work)?.map(|row| Ok(row?.1)), 0)
    }
}

impl Aggregate {
    pub fn run(&self, mut matches: Matches, documents: &mut dyn Documents) -> Result<Rows> {
        self.prepare(&matches, &[])?.run(&mut matches, &Work::new(documents))
    }

    /// `given`: names whose values the caller sets. They get the first numbers.
    pub(crate) fn prepare(&self, matches: &Matches, given: &[Vec<u8>]) -> Result<Prepared> {
        let mut scope = Scope::default();
        given.iter().for_each(|name| _ = scope.add(name));
        scope.wanted.as_lists = self.dialect() >= 3;
        for (number, name) in matches.plan.distances.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
            let place = scope.add(name);
            scope.sources.push((place, Source::Distance(number)));
        }
        if self.has_scores {
            let number = scope.number(b"__score");
            scope.sources.push((number, Source::Score));
        }
        let mut steps = Vec::new();
        for step in &self.steps {
            steps.extend(scope.step(matches, step)?);
        }
        Ok(Prepared { scope, steps })
    }
}

fn shape(Scope { names, numbers, .. }: &Scope, item: Item) -> Row {
    let mut row: Row = Vec::with_capacity(names.len() + item.others.len());
    for (name, value) in names.iter().zip(item.values) {
        row.extend(value.map(|value| (name.clone(), value)));
    }
    for (name, value) in item.others {
        if !numbers.contains_key(&name) {
            row.push((name, value));
        }
    }
    row
}

impl Ready {
    fn needs_words(&self) -> bool {
        matches!(self, Ready::Apply { expression, .. } | Ready::Filter { expression, .. } if expression.needs_words())
    }
}

pub(crate) struct Run<'a, 'w> {
    steps: &'a [Ready],
    work: &'a Work<'w>,
    /// What each row of the reply takes for the names of its values.
    name_bytes: usize,
    pub total: usize,
}

/// Rows that have come to a step which needs all of them, or to the end.
pub(crate) enum Gathered<'a> {
    Rows(Vec<Item>),
    Groups(Groups<'a>),
}

impl<'a, 'w> Run<'a, 'w> {
    pub fn new(prepared: &'a Prepared, work: &'a Work<'w>) -> Run<'a, 'w> {
        Run {
            steps: &prepared.steps,
            work,
            name_bytes: prepared.names().iter().map(Vec::len).sum(),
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
            [Ready::Sort { by, most }, ..] => (None, Some((by, most.unwrap_or(usize::MAX)))),
            _ => (None, None),
        };
        let (mut out, mut bytes, mut until_first, mut arrived) = (Vec::new(), 0, 0, 0);
        'items: for item in items {
            let mut item = item?;
            self.work.spend(ROW_NS * (1 + through.len()))?;
            until_first += usize::from(arrived == 0);
            let mut held = bytes;
            for ((number, step), passed) in (from..).zip(through).zip(&mut passed) {
                self.work.enter(Stage::Step(number));
                match pass(step, &mut item, passed, &mut held, self.work)? {
                    Passage::On => self.work.count(Stage::Step(number), 1),
                    Passage::Out => continue 'items,
                    Passage::End => break 'items,
                }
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
            check_memory(bytes)?;
        }
        self.enter(barrier);
        if let Some((by, most)) = order {
            keep_first(&mut out, by, most, self.work)?;
            self.work.count(Stage::Step(barrier), out.len());
            self.total = arrived;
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

enum Passage {
    On,
    Out,
    /// No further row passes.
    End,
}

/// `held`: bytes that the query has taken, with those that steps have added to this row.
fn pass(
    step: &Ready,
    item: &mut Item,
    passed: &mut usize,
    held: &mut usize,
    work: &Work<'_>,
) -> Result<Passage> {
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
            check_memory(*held)?;
            item.set(*name, value);
        }
        Ready::Filter { expression, names } => {
            if !evaluate(expression, names, item)?.is_true() {
                return Ok(Passage::Out);
            }
        }
        Ready::Limit(offset, count) => {
            *passed += 1;
            if *passed <= *offset {
                return Ok(Passage::Out);
            }
            if *passed > offset + count {
                return Ok(if *count == 0 { Passage::Out } else { Passage::End });
            }
        }
        Ready::Group { .. } | Ready::Sort { .. } => unreachable!("rows wait there"),
    }
    Ok(Passage::On)
}

/// Rows without a value come last, whatever the direction. Equal ones stay in their order.
fn keep_first(items: &mut Vec<Item>, by: &[(usize, bool)], most: usize, work: &Work<'_>) -> Result<()> {
    const COMPARISON_NS: usize = 5;
    work.spend(items.len() * items.len().max(2).ilog2() as usize * by.len() * COMPARISON_NS)?;
    items.sort_by(|a, b| {
        let mut orders =
            by.iter().map(|(name, is_descending)| by_value(a.value(*name), b.value(*name), *is_descending));
        orders.find(|order| order.is_ne()).unwrap_or(std::cmp::Ordering::Equal)
    });
    items.truncate(most);
    Ok(())
}
