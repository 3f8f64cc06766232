//! The names that the steps of FT.AGGREGATE know. Each gets a number, which is the place of its value in a row.

use crate::error::{Error, Result, shown};
use crate::expression::Expression;
use crate::index::table::Table;
use crate::matching::documents::{Read, Stored, Wanted};
use crate::matching::hit::Hit;
use crate::matching::matches::Matches;
use crate::matching::property::Source;
use crate::results::aggregate::Step;
use crate::results::format::Format;
use crate::results::reduce::Reducer;
use crate::results::rows::{Item, Ready, Row};
use std::collections::{BTreeMap, BTreeSet};

/// Until there are groups it also says where values come from.
#[derive(Default)]
pub(super) struct Scope {
    pub names: Vec<Vec<u8>>,
    /// Their places there.
    numbers: BTreeMap<Vec<u8>, usize>,
    /// Values that the index has.
    pub sources: Vec<(usize, Source)>,
    /// Values that are read from the documents.
    pub wanted: Wanted,
    /// For each wanted field: its number, and whether it is sortable.
    loaded: Vec<(usize, bool)>,
    /// Numbers that a step reads.
    used: BTreeSet<usize>,
    /// Numbers that hold the lower case of a sortable text, and those of them that a later LOAD has replaced.
    folded: BTreeSet<usize>,
    replaced: BTreeSet<usize>,
    format: Format,
    has_groups: bool,
    pub keeps_json_as_text: bool,
}

impl Scope {
    /// `given`: names whose values the caller sets. They get the first numbers.
    pub fn new(matches: &Matches, given: &[Vec<u8>], has_scores: bool, format: Format) -> Scope {
        let mut scope = Scope { format, ..Scope::default() };
        given.iter().for_each(|name| _ = scope.add(name));
        scope.wanted.as_lists = matches.reads_lists();
        for (number, name) in matches.plan.distances.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
            let place = scope.add(name);
            scope.sources.push((place, Source::Distance(number)));
        }
        if has_scores {
            let number = scope.number(b"__score");
            scope.sources.push((number, Source::Score));
        }
        scope
    }

    /// `None`: the step only says what is read from the documents.
    pub fn step(&mut self, matches: &Matches, step: &Step) -> Result<Option<Ready>> {
        Ok(Some(match step {
            Step::Load(_) | Step::LoadAll if self.has_groups => {
                return Err(Error::text("LOAD cannot be applied after projectors or reducers"));
            }
            Step::Load(fields) => {
                fields.iter().for_each(|(path, name)| self.load(matches, path, name));
                return Ok(None);
            }
            Step::LoadAll => {
                self.load_all(matches);
                return Ok(None);
            }
            Step::Group { by, reducers } => self.group(matches, by, reducers)?,
            Step::Sort { by, most } => self.sort(matches, by, *most)?,
            Step::Apply { expression, name } => {
                let (names, name) = (self.expression(matches, expression)?, self.number(name));
                self.folded.remove(&name);
                Ready::Apply { expression: expression.clone(), names, name }
            }
            Step::Filter(expression) => {
                Ready::Filter { expression: expression.clone(), names: self.expression(matches, expression)? }
            }
            Step::Limit(offset, count) => Ready::Limit(*offset, *count),
        }))
    }

    /// The values with which the row of a document begins.
    pub fn item(&self, table: &Table, hit: &Hit, read: Read) -> Item {
        let mut item = Item { others: read.all, ..Item::default() };
        let is_expanded = self.format == Format::Expand;
        if is_expanded {
            item.others.iter_mut().for_each(|(_, value)| *value = std::mem::take(value).into_matches());
        }
        for (name, source) in &self.sources {
            source.value(table, hit).into_iter().for_each(|value| item.set(*name, value));
        }
        for (&(name, is_sortable), value) in self.loaded.iter().zip(read.values) {
            match (value, self.wanted.as_lists && !self.keeps_json_as_text) {
                (Some(value), true) if is_sortable => item.set(name, value.into_sortable()),
                (Some(value), true) if is_expanded || self.used.contains(&name) => {
                    item.set(name, value.into_matches())
                }
                (Some(value), _) => item.set(name, value),
                (None, _) => {}
            }
        }
        item
    }

    /// A row that has passed all steps, as it is answered.
    pub fn row(&self, item: Item) -> Row {
        let mut row: Row = Vec::with_capacity(self.names.len() + item.others.len());
        for (number, (name, value)) in self.names.iter().zip(item.values).enumerate() {
            row.extend(value.filter(|_| !self.replaced.contains(&number)).map(|value| (name.clone(), value)));
        }
        row.extend(item.others.into_iter().filter(|(name, _)| !self.numbers.contains_key(name)));
        row
    }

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
        // Earlier steps keep the value of the index.
        if let Some(number) = self.numbers.get(name).and_then(|number| self.folded.take(number)) {
            self.replaced.insert(number);
            self.numbers.remove(name);
        }
        let (number, schema) = (self.number(name), &matches.generation.schema);
        let field = schema.field(path);
        let is_sortable = field.is_some_and(|field| field.is_sortable);
        // Whether the index has the value as it stands in the document.
        let is_as_stored = |source: &Source| match source {
            Source::Key | Source::Score | Source::Distance(_) => true,
            Source::Number(_) => !schema.is_json,
            Source::Labelled(_) => !is_sortable,
            Source::Stored(_) => false,
        };
        match Source::find(matches, path).filter(is_as_stored) {
            Some(known) => self.sources.push((number, known)),
            None => {
                let raw = || Stored { path: path.to_vec(), is_number: false };
                self.wanted.fields.push(field.map_or_else(raw, Source::stored));
                self.loaded.push((number, is_sortable));
            }
        }
    }

    fn load_all(&mut self, matches: &Matches) {
        self.wanted.has_all = true;
        for field in matches.generation.schema.fields.iter().filter(|field| field.name == field.path) {
            if self.numbers.get(&field.name).is_some_and(|number| self.folded.contains(number)) {
                self.load(matches, &field.name, &field.name);
            }
        }
    }

    /// The number of a name that a step reads. `is_shown`: the reply may have its value. `None`: nothing knows it.
    fn find(&mut self, matches: &Matches, name: &[u8], is_shown: bool) -> Option<usize> {
        if self.has_groups {
            return self.numbers.get(name).copied();
        }
        if !self.numbers.contains_key(name) {
            let field = matches.generation.schema.field(name);
            let is_folded = field.is_some_and(|of| of.is_sortable && !of.is_unnormalised);
            let needs_document = field.is_some_and(|field| match self.wanted.as_lists {
                true => is_shown && (!field.is_sortable || field.has_several()),
                false => is_folded && self.wanted.has_all && field.name == field.path,
            });
            match Source::find(matches, name) {
                None if !self.wanted.has_all => return None,
                Some(known) if !needs_document && !matches!(known, Source::Stored(_)) => {
                    let number = self.add(name);
                    self.sources.push((number, known));
                    self.folded.extend(is_folded.then_some(number));
                }
                _ => self.load(matches, name, name),
            }
        }
        self.used.insert(self.numbers[name]);
        Some(self.numbers[name])
    }

    fn expression(&mut self, matches: &Matches, expression: &Expression) -> Result<Vec<usize>> {
        let find = |name: &Vec<u8>| {
            self.find(matches, name, true).ok_or_else(|| wrong(name, "not loaded nor in pipeline"))
        };
        expression.properties.iter().map(find).collect()
    }

    fn sort(&mut self, matches: &Matches, by: &[(Vec<u8>, bool)], most: Option<usize>) -> Result<Ready> {
        let unknown = |name: &Vec<u8>| wrong(name, "not loaded nor in schema");
        let is_unknown =
            |name: &&Vec<u8>| !self.numbers.contains_key(*name) && Source::find(matches, name).is_none();
        let misspelt = by.first().map(|(name, _)| name).filter(is_unknown).map(unknown);
        let mut numbers = Vec::new();
        for (name, is_descending) in by {
            numbers.push((self.find(matches, name, true).ok_or_else(|| unknown(name))?, *is_descending));
        }
        Ok(Ready::Sort { by: numbers, most, misspelt })
    }

    fn group(&mut self, matches: &Matches, by: &[Vec<u8>], reducers: &[Reducer]) -> Result<Ready> {
        let unknown = |name: &[u8]| Error::new(format!("No such property `{}`", shown(name)));
        let from = by.iter().map(|name| self.find(matches, name, true).ok_or_else(|| unknown(name)));
        let from: Vec<usize> = from.collect::<Result<_>>()?;
        // A name has one value in a row, so one reducer that shows values decides for all.
        let is_shown = reducers.iter().any(|reducer| reducer.function.keeps_values());
        let mut ready = Vec::new();
        for reducer in reducers {
            let find = |name: &Vec<u8>| {
                self.find(matches, name, is_shown)
                    .ok_or_else(|| wrong(name, "not present in document or pipeline"))
            };
            ready.push((
                reducer.function.properties.iter().map(find).collect::<Result<_>>()?,
                reducer.clone(),
            ));
        }
        // Nothing else is known of a group.
        (self.names, self.numbers, self.replaced) = Default::default();
        self.has_groups = true;
        for name in by.iter().chain(reducers.iter().map(|reducer| &reducer.name)) {
            if self.numbers.contains_key(name) {
                return Err(wrong(name, "specified more than once"));
            }
            self.add(name);
        }
        Ok(Ready::Group { by: from, reducers: ready, names: (by.len()..self.names.len()).collect() })
    }
}

fn wrong(name: &[u8], why: &str) -> Error {
    Error::new(format!("Property `{}` {why}", shown(name)))
}
