//! UNION, `CALL { }`, and the subqueries and patterns that stand in expressions.

use super::clauses::Columns;
use super::program::{Expr, Gather, Op, Place, Shortest, Step, Subquery, Union, Write};
use super::{Body, Checker, Ending, Scope};
use crate::Result;
use crate::error::refuse;
use crate::functions::Types;
use crate::syntax::tree::{self, Clause, Imports, Pattern};
use crate::value::Text;

impl<'t> Checker<'t, '_> {
    /// Begins a body of its own. The caller hands the result to [`Checker::leave`].
    pub(super) fn enter(&mut self, scope: Scope, imported: Scope) -> Box<Body<'t>> {
        let (first_place, depth) = (self.next_place(), self.body.depth + NESTING_STEPS);
        let inner = Body { scope, imported, first_place, first_depth: depth, depth, ..Body::default() };
        Box::new(std::mem::replace(&mut self.body, inner))
    }
    pub(super) fn leave(&mut self, outer: Body<'t>) -> Vec<Step> {
        std::mem::replace(&mut self.body, outer).steps
    }

    /// Also gives the names of the columns, if it returns any.
    pub(super) fn union(
        &mut self,
        written: &'t tree::Union,
        imports: &Imports,
        ending: Ending,
    ) -> Result<(Union, Option<Vec<Text>>)> {
        let mut union = Union { is_distinct: written.is_distinct, ..Union::default() };
        let (mut header, mut depth) = (Vec::new(), 0);
        for clauses in &written.branches {
            let (scope, imported) = self.imports(imports, clauses)?;
            let outer = self.enter(scope, imported);
            let (names, places): (Vec<Text>, Vec<Place>) = self.branch(clauses, ending)?.into_iter().unzip();
            if !union.branches.is_empty() && names != header {
                refuse!("All sub queries in a UNION must have the same column names.");
            }
            if written.branches.len() == 1 {
                self.read_all(&places)?;
                union.columns = places;
            } else {
                union.columns.resize_with(places.len(), || self.place(Text::default(), Types::ANY));
                let copies =
                    union.columns.iter().zip(places).map(|(&to, from)| (to, self.read(from))).collect();
                self.push(Step::Project(copies))?;
            }
            (header, depth) = (names, depth.max(self.body.depth));
            union.branches.push(self.leave(*outer));
        }
        self.body.depth = depth;
        Ok((union, Some(header).filter(|names| !names.is_empty())))
    }

    /// The scope and the imported variables of a branch.
    fn imports(&self, imports: &Imports, clauses: &[Clause]) -> Result<(Scope, Scope)> {
        Ok(match (imports, clauses.first()) {
            (Imports::ByWith, Some(Clause::With(_))) => (self.visible()?, Scope::new()),
            (Imports::ByWith, _) => Default::default(),
            (Imports::All, _) => (Scope::new(), self.visible()?),
            (Imports::Named(names), _) => {
                self.work.spend(50 * names.len())?;
                let named = names.iter().map(|name| Ok((name.clone(), self.defined(name)?)));
                (Scope::new(), named.collect::<Result<_>>()?)
            }
        })
    }

    pub(super) fn subquery(&mut self, imports: &Imports, written: &'t tree::Union) -> Result<Columns> {
        let before = self.live();
        let (query, header) = self.union(written, imports, Ending::Subquery)?;
        let columns: Columns = header.into_iter().flatten().zip(query.columns.iter().copied()).collect();
        for (name, place) in &columns {
            if self.bind(name, *place).is_err() {
                refuse!("Variable `{name}` already declared in outer scope");
            }
        }
        match query.writes() {
            true => self.push_write(before, Write::Subquery(query)),
            false => self.push(Step::Subquery(query))?,
        }
        Ok(columns)
    }

    pub(super) fn gathered_query(&mut self, gather: Gather, written: &'t tree::Union) -> Result<Expr> {
        self.gathered(gather, &|checker| {
            let (query, _) = checker.union(written, &Imports::All, Ending::Any)?;
            if query.writes() {
                refuse!("A subquery in an expression cannot change the graph");
            }
            if gather == Gather::List && query.columns.len() != 1 {
                refuse!("COLLECT must return exactly one column");
            }
            Ok(query)
        })
    }

    /// A pattern as a value: its shortest path or paths.
    pub(super) fn shortest_paths(&mut self, pattern: &'t Pattern) -> Result<Expr> {
        pattern
            .elements()
            .step_by(2)
            .flat_map(|node| &node.name)
            .try_for_each(|name| self.defined(name).map(drop))?;
        match pattern.shortest {
            Some(Shortest::One) => self.gathered_pattern(Gather::First, pattern, &[]),
            Some(Shortest::All) => self.gathered_pattern(Gather::List, pattern, &[]),
            None => refuse!("A pattern can only be a condition: use exists(pattern) or [p = pattern | p]"),
        }
    }

    /// `args` are the condition and the result of a comprehension. Without them the result is the path.
    pub(super) fn gathered_pattern(
        &mut self,
        gather: Gather,
        pattern: &'t Pattern,
        args: &'t [tree::Expr],
    ) -> Result<Expr> {
        for name in pattern.elements().flat_map(|element| &element.name) {
            if (args.is_empty() && pattern.shortest.is_none()) || self.body.ungrouped.contains_key(name) {
                self.defined(name)?;
            }
        }
        self.gathered(gather, &|checker| {
            let outer = checker.enter(checker.visible()?, Scope::new());
            let needs_path = args.is_empty() && matches!(gather, Gather::First | Gather::List);
            let (matching, _) = checker.matching(std::slice::from_ref(pattern), args.first(), needs_path)?;
            let mut columns: Vec<Place> = matching.paths.iter().map(|path| path.place).collect();
            checker.push(Step::Match(matching))?;
            if let Some(result) = args.get(1) {
                let (result, mut computed) = (checker.value(result)?, Vec::new());
                columns = vec![checker.column(result, &mut computed)];
                checker.project(computed)?;
            }
            checker.read_all(&columns)?;
            Ok(Union { branches: vec![checker.leave(*outer)], columns, is_distinct: false })
        })
    }

    fn gathered(&mut self, gather: Gather, check: &dyn Fn(&mut Self) -> Result<Union>) -> Result<Expr> {
        let (before, randoms, depth) = (self.live(), self.randoms, self.body.depth);
        let mut query = check(self)?;
        self.body.depth = depth;
        if gather == Gather::Exists && self.program.has_rewrites {
            query.branches.iter_mut().for_each(|steps| super::rewrite::skip_repeats(steps));
        }
        let mut reads = self.reads[before.reads..].to_vec();
        self.work.spend(20 * reads.len())?;
        reads.retain(|&place| place < before.places.end);
        reads.sort_unstable();
        reads.dedup();
        reads.shrink_to_fit();
        let types = match gather {
            Gather::Exists => Types::BOOL,
            Gather::Count => Types::INT,
            Gather::List => Types::LIST,
            Gather::First => Types::PATH,
        };
        let expr = Expr::leaf(Op::Subquery(Box::new(Subquery { gather, query, reads })), types);
        Ok(Expr { is_random: self.randoms > randoms, ..expr })
    }
}

/// A subquery takes as much stack as so many steps.
const NESTING_STEPS: usize = 4;
