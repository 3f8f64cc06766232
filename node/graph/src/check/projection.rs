//! WITH and RETURN: columns, grouping, DISTINCT, ORDER BY, SKIP and LIMIT.

use super::clauses::Columns;
use super::program::{Expr, Place, Slice, Step};
use super::{Checker, Scope, rewrite};
use crate::Result;
use crate::error::refuse;
use crate::functions::aggregate;
use crate::syntax::tree::{self, Form, Projection};
use crate::value::Text;
use std::collections::BTreeSet;
use std::mem::{replace, take};

/// Columns that are still to be computed.
type Computed = Vec<(Place, Expr)>;

impl<'t> Checker<'t, '_> {
    pub(super) fn projection(&mut self, written: &'t Projection) -> Result<Columns> {
        let mut columns = Columns::new();
        if written.has_star {
            let mut all = self.visible()?;
            written.items.iter().for_each(|(name, _)| _ = all.remove(name));
            columns.extend(all.into_iter().filter(|(name, _)| self.body.scope.contains_key(name)));
        }
        let is_grouped = written.items.iter().any(|(_, expr)| has_aggregate(expr));
        let mut computed = Computed::new();
        let places = match is_grouped {
            true => self.grouped_items(written, &columns, &mut computed)?,
            false => self.items(written, false, &mut computed)?,
        };
        columns.extend(written.items.iter().map(|(name, _)| name.clone()).zip(places.iter().copied()));
        // GRAPH.EXPLAIN shows the names of columns, if they take no memory.
        for (name, place) in columns.iter().filter(|(name, _)| !name.is_heap_allocated()) {
            if self.program.variables[*place].name.is_empty() {
                self.program.variables[*place].name = name.clone();
            }
        }
        let scope: Scope = columns.iter().cloned().collect();
        if scope.len() < columns.len() {
            refuse!("Error: Multiple result columns with the same name are not supported.");
        }
        if written.is_distinct && !is_grouped {
            self.project(take(&mut computed))?;
            self.distinct(columns.iter().map(|&(_, place)| place).collect())?;
        }
        if !written.order.is_empty() || written.condition.is_some() {
            self.show_columns(written, &places, &scope, is_grouped || written.is_distinct);
        }
        self.order_and_slice(written, computed)?;
        if let Some(condition) = &written.condition {
            let condition = self.condition(condition)?;
            match self.body.steps.last_mut() {
                Some(Step::Match(matching))
                    if self.program.has_rewrites
                        && matching.edges.iter().all(|edge| edge.shortest.is_none()) =>
                {
                    matching.require(condition)
                }
                _ => self.push(Step::Filter(condition))?,
            }
        }
        (self.body.scope, self.body.projected) = (scope, Vec::new());
        Ok(columns)
    }

    /// The places of the items with an aggregate, or of those without.
    fn items(
        &mut self,
        written: &'t Projection,
        with_aggregate: bool,
        computed: &mut Computed,
    ) -> Result<Vec<Place>> {
        let items = written.items.iter().filter(|(_, expr)| has_aggregate(expr) == with_aggregate);
        items.map(|(_, expr)| self.value(expr).map(|expr| self.column(expr, computed))).collect()
    }

    /// A variable keeps its place.
    pub(super) fn column(&mut self, expr: Expr, computed: &mut Computed) -> Place {
        expr.variable().unwrap_or_else(|| {
            let place = self.place(Text::default(), expr.types);
            computed.push((place, expr));
            place
        })
    }

    pub(super) fn project(&mut self, computed: Computed) -> Result<()> {
        if computed.is_empty() { Ok(()) } else { self.push(Step::Project(computed)) }
    }

    fn grouped_items(
        &mut self,
        written: &'t Projection,
        starred: &Columns,
        computed: &mut Computed,
    ) -> Result<Vec<Place>> {
        let plain = self.items(written, false, computed)?;
        self.project(take(computed))?;
        let keys: Vec<Place> = starred.iter().map(|&(_, place)| place).chain(plain.iter().copied()).collect();
        self.read_all(&keys)?;

        // Beside an aggregate only keys can be named.
        self.body.ungrouped = replace(&mut self.body.scope, starred.iter().cloned().collect());
        for ((_, expr), &place) in written.items.iter().filter(|(_, expr)| !has_aggregate(expr)).zip(&plain) {
            match &expr.form {
                Form::Variable(name) => _ = self.body.scope.insert(name.clone(), place),
                _ => self.body.projected.push((expr, place)),
            }
        }
        self.body.totals = Some(Vec::new());
        let aggregated = self.items(written, true, computed)?;
        let totals = self.body.totals.take().unwrap_or_default();
        (self.body.scope, self.body.projected) = (take(&mut self.body.ungrouped), Vec::new());
        if self.program.has_rewrites && keys.is_empty() {
            self.rewrite_for_extremes(&totals);
        }
        self.push(Step::Aggregate { keys, totals })?;
        if self.program.has_rewrites {
            rewrite::aggregate(&mut self.body.steps);
        }
        let mut places = [plain.into_iter(), aggregated.into_iter()];
        Ok(written
            .items
            .iter()
            .filter_map(|(_, expr)| places[usize::from(has_aggregate(expr))].next())
            .collect())
    }

    fn distinct(&mut self, places: Vec<Place>) -> Result<()> {
        if self.program.has_rewrites {
            rewrite::skip_repeats(&mut self.body.steps);
        }
        self.read_all(&places)?;
        self.push(Step::Distinct(places))
    }

    /// ORDER BY and WHERE see the columns, by their names and by their expressions. They also see the variables from before, unless
    /// rows were merged.
    fn show_columns(&mut self, written: &'t Projection, places: &[Place], columns: &Scope, is_merged: bool) {
        let is_hidden = |form: &Form| match form {
            Form::Variable(name) => columns.get(name).is_some_and(|&place| Some(place) != self.lookup(name)),
            _ => false,
        };
        let items = written.items.iter().map(|(_, expr)| expr).zip(places.iter().copied());
        self.body.projected =
            items.filter(|(expr, _)| has_aggregate(expr) || !expr.has(&is_hidden)).collect();
        if is_merged {
            self.body.scope.clear();
        }
        self.body.scope.extend(columns.clone());
    }

    fn order_and_slice(&mut self, written: &'t Projection, computed: Computed) -> Result<()> {
        let (first_read, mut keys, mut computed_keys) = (self.reads.len(), Vec::new(), Computed::new());
        for (expr, is_descending) in &written.order {
            let expr = self.value(expr)?;
            keys.push((self.column(expr, &mut computed_keys), *is_descending));
        }
        // A variable from outside is the same in all rows.
        keys.retain(|&(place, _)| place >= self.body.first_place);
        // Under LIMIT, columns that the order does not need are computed for the rows that remain.
        let may_wait = self.program.has_rewrites && written.limit.is_some() && !keys.is_empty();
        let needed: BTreeSet<Place> = self.reads[first_read..].iter().copied().collect();
        let (late, mut early): (Computed, Computed) =
            computed.into_iter().partition(|(place, _)| may_wait && !needed.contains(place));
        early.append(&mut computed_keys);
        self.project(early)?;

        let slice = Box::new(Slice { skip: self.bound(&written.skip)?, limit: self.bound(&written.limit)? });
        self.rewrite_for_limit(&keys, &slice);
        if !keys.is_empty() {
            self.push(Step::Sort { keys, live: self.live(), slice })?;
        } else if slice.skip.is_some() || slice.limit.is_some() {
            self.push(Step::Slice(slice))?;
        }
        late.iter().try_for_each(|(_, expr)| self.read_all(&expr.places()))?;
        self.project(late)
    }

    /// SKIP and LIMIT see no variable.
    fn bound(&mut self, written: &'t Option<tree::Expr>) -> Result<Option<Expr>> {
        let Some(written) = written else { return Ok(None) };
        let outer = self.enter(Scope::new(), Scope::new());
        let bound = self.value(written);
        self.leave(*outer);
        bound.map(Some)
    }
}

fn has_aggregate(expr: &tree::Expr) -> bool {
    expr.has(&|form| match form {
        Form::Function { name, .. } => aggregate::find(name).is_some(),
        _ => matches!(form, Form::CountAll),
    })
}
