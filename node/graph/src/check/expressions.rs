//! Expressions: their variables, functions and types.

use super::program::{Expr, Gather, Loop, Op, Operator, Place, Total};
use super::{Checker, check_arity, expect, next};
use crate::Result;
use crate::error::refuse;
use crate::functions::aggregate::{self, Aggregate};
use crate::functions::{self, Types};
use crate::syntax::tree::{self, Form};
use crate::value::{Text, Value};
use std::mem::{swap, take};
use storage::value::property_graph::Entity;

pub(super) const ENTITY: Types = Types::NODE.or(Types::EDGE);

impl<'t> Checker<'t, '_> {
    pub(super) fn value(&mut self, written: &'t tree::Expr) -> Result<Expr> {
        self.typed(written, Types::ANY)
    }
    pub(super) fn condition(&mut self, written: &'t tree::Expr) -> Result<Expr> {
        self.typed(written, Types::BOOL)
    }
    pub(super) fn typed(&mut self, written: &'t tree::Expr, types: Types) -> Result<Expr> {
        self.operand(written, types).map(|expr| self.once(expr))
    }
    pub(super) fn values(&mut self, written: &'t [tree::Expr], types: Types) -> Result<Vec<Expr>> {
        written.iter().map(|expr| self.typed(expr, types)).collect()
    }

    fn operand(&mut self, written: &'t tree::Expr, types: Types) -> Result<Expr> {
        self.work.spend(10 * self.body.projected.len())?;
        let expr = match (self.body.projected.iter().find(|(expr, _)| *expr == written), &written.form) {
            (Some(&(_, place)), _) => self.read(place),
            (_, Form::Pattern(pattern)) if types == Types::BOOL => {
                self.gathered_pattern(Gather::Exists, pattern, &[])?
            }
            _ => self.expression(written)?,
        };
        expect(expr.types, types).map(|()| expr)
    }

    fn expression(&mut self, written: &'t tree::Expr) -> Result<Expr> {
        let args = &written.args[..];
        match &written.form {
            Form::Literal(literal) => Ok(Expr::literal(literal.0.clone())),
            Form::Parameter(name) => {
                let count = self.program.parameters.len();
                let number = *self.program.parameters.entry(name.clone()).or_insert(count);
                Ok(Expr::leaf(Op::Parameter(number), Types::ANY))
            }
            Form::Variable(name) => self.defined(name).map(|place| self.read(place)),
            Form::Property(key) => {
                let op = Op::Property(self.name(None, key));
                self.applied(
                    op,
                    args,
                    &|_| ENTITY.or(Types::MAP).or(Types::POINT).or(Types::TEMPORAL),
                    Types::ANY,
                )
            }
            Form::HasLabels(labels) => {
                let both =
                    self.labels(Entity::Node, labels).into_iter().zip(self.labels(Entity::Edge, labels));
                self.applied(Op::HasLabels(both.collect()), args, &|_| ENTITY, Types::BOOL)
            }
            Form::Operator(operator) => self.operator(operator, args),
            Form::Function { name, is_distinct } => self.function(name, *is_distinct, args),
            Form::CountAll => {
                self.total(aggregate::find("count").expect("count is an aggregate"), false, &[])
            }
            Form::Loop(kind, item) => self.looped(*kind, item, args),
            Form::Reduce { total, item } => self.reduce(total, item, args),
            Form::Pattern(pattern) => self.shortest_paths(pattern),
            Form::PatternComprehension(pattern) => self.gathered_pattern(Gather::List, pattern, args),
            Form::Subquery(gather, query) => self.gathered_query(*gather, query),
        }
    }

    fn applied(
        &mut self,
        op: Op,
        args: &'t [tree::Expr],
        takes: &dyn Fn(usize) -> Types,
        types: Types,
    ) -> Result<Expr> {
        let mut checked = Vec::with_capacity(args.len());
        for (at, arg) in args.iter().enumerate() {
            checked.push(self.operand(arg, takes(at))?);
        }
        Ok(self.node(op, checked, types))
    }

    pub(super) fn node(&mut self, op: Op, mut args: Vec<Expr>, types: Types) -> Expr {
        if let (Op::Property(_), Some(owner)) = (&op, args.first().and_then(Expr::variable)) {
            self.program.variables[owner].is_opened = true;
        }
        super::rewrite::count_length_read(&op, &args, &mut self.program);
        let draws = matches!(op, Op::Function(function) if function.is_random);
        self.randoms += usize::from(draws);
        let is_constant = !draws && args.iter().all(|arg| arg.is_constant);
        if !is_constant {
            args = args.into_iter().map(|arg| self.once(arg)).collect();
        }
        Expr { op, is_random: draws || args.iter().any(|arg| arg.is_random), args, types, is_constant }
    }

    /// What depends on parameters alone is computed once.
    fn once(&mut self, expr: Expr) -> Expr {
        if !expr.is_constant || matches!(expr.op, Op::Literal(_) | Op::Parameter(_) | Op::Constant(_)) {
            return expr;
        }
        let op = Op::Constant(next(&mut self.program.constants));
        Expr { op, types: expr.types, args: vec![expr], is_constant: true, is_random: false }
    }

    fn operator(&mut self, operator: &Operator, args: &'t [tree::Expr]) -> Result<Expr> {
        use Operator::*;
        let takes = |at: usize| match operator {
            Or | Xor | And | Not => Types::BOOL,
            Case { has_subject: false } if at.is_multiple_of(2) && at + 1 < args.len() => Types::BOOL,
            In if at == 1 => Types::LIST,
            Arithmetic(signs) if matches!(signs[at.saturating_sub(1)], b'%' | b'^') => Types::NUMBER,
            _ => Types::ANY,
        };
        let types = match operator {
            List | Slice => Types::LIST,
            Map(_) | Project { .. } => Types::MAP,
            Arithmetic(_) | Negate | Index | Case { .. } | Coalesce => Types::ANY,
            _ => Types::BOOL,
        };
        let op = match operator {
            In => Op::Membership(next(&mut self.program.memberships)),
            _ => Op::Operator(operator.clone()),
        };
        let mut expr = self.applied(op, args, &takes, types)?;
        let is_number = |arg: &Expr| [Types::INT, Types::FLOAT, Types::NUMBER].contains(&arg.types);
        if matches!(operator, Arithmetic(_)) && expr.args.iter().all(is_number) {
            expr.types = Types::NUMBER;
        }
        Ok(expr)
    }

    fn function(&mut self, name: &str, is_distinct: bool, args: &'t [tree::Expr]) -> Result<Expr> {
        let is = |known: &str| name.eq_ignore_ascii_case(known);
        if let Some(aggregate) = aggregate::find(name) {
            check_arity("function", name, args.len(), &aggregate.arguments)?;
            return self.total(aggregate, is_distinct, args);
        }
        if is_distinct {
            refuse!("DISTINCT is for aggregating functions, and '{name}' is none");
        }
        match args {
            [tree::Expr { form: Form::Pattern(pattern), .. }] if is("exists") || is("size") => {
                self.gathered_pattern(if is("size") { Gather::Count } else { Gather::Exists }, pattern, &[])
            }
            _ if is("exists") => {
                check_arity("function", name, args.len(), &(1..=1))?;
                let is_null = self.operator(&Operator::IsNull, args)?;
                Ok(self.node(Op::Operator(Operator::Not), vec![is_null], Types::BOOL))
            }
            _ if is("coalesce") => {
                check_arity("function", name, args.len(), &(1..=usize::MAX))?;
                self.operator(&Operator::Coalesce, args)
            }
            _ => {
                let Some(function) = functions::find(name) else { refuse!("Unknown function '{name}'") };
                check_arity("function", name, args.len(), &function.arguments)?;
                self.applied(Op::Function(function), args, &|at| function.takes(at), function.result)
            }
        }
    }

    /// An aggregate becomes a variable of the groups. Its arguments see the rows before the grouping.
    fn total(
        &mut self,
        aggregate: &'static Aggregate,
        is_distinct: bool,
        args: &'t [tree::Expr],
    ) -> Result<Expr> {
        let Some(mut totals) = self.body.totals.take() else {
            refuse!("Invalid use of aggregating function '{}'", aggregate.name)
        };
        let projected = take(&mut self.body.projected);
        swap(&mut self.body.scope, &mut self.body.ungrouped);
        let args = self.values(args, Types::ANY)?;
        swap(&mut self.body.scope, &mut self.body.ungrouped);
        let place = self.place(Text::default(), aggregate.result);
        let args = if args.is_empty() { vec![Expr::literal(Value::Bool(true))] } else { args };
        totals.push(Total { aggregate, args, is_distinct, place });
        (self.body.totals, self.body.projected) = (Some(totals), projected);
        Ok(self.read(place))
    }

    fn looped(&mut self, kind: Loop, name: &Text, args: &'t [tree::Expr]) -> Result<Expr> {
        let list = self.operand(&args[0], Types::LIST)?;
        let is_listed = matches!(list.op, Op::Operator(Operator::List));
        let items = list.args.iter().filter(|_| is_listed).map(|item| item.types).reduce(Types::or);
        let item = self.place(name.clone(), items.unwrap_or(Types::ANY));
        let mut checked = vec![list];
        for (arg, types) in args[1..].iter().zip([Types::BOOL, Types::ANY]) {
            checked.push(self.in_loop(&[(name, item)], arg, types)?);
        }
        let types = if kind == Loop::Comprehension { Types::LIST } else { Types::BOOL };
        Ok(self.node(Op::Loop(kind, item), checked, types))
    }

    fn reduce(&mut self, total: &Text, item: &Text, args: &'t [tree::Expr]) -> Result<Expr> {
        let (list, first) = (self.operand(&args[0], Types::LIST)?, self.operand(&args[1], Types::ANY)?);
        let own = [total, item].map(|name| (name, self.place(name.clone(), Types::ANY)));
        let next = self.in_loop(&own, &args[2], Types::ANY)?;
        Ok(self.node(Op::Reduce { total: own[0].1, item: own[1].1 }, vec![list, first, next], Types::ANY))
    }

    /// The variables of a loop hide others of their names.
    fn in_loop(&mut self, own: &[(&Text, Place)], written: &'t tree::Expr, types: Types) -> Result<Expr> {
        let body = &mut self.body;
        self.work.spend(50 * (body.scope.len() + body.projected.len()))?;
        let outer = (body.scope.clone(), body.projected.clone(), body.totals.take());
        for &(name, place) in own {
            body.scope.insert(name.clone(), place);
            body.projected
                .retain(|(expr, _)| !expr.has(&|form| matches!(form, Form::Variable(v) if v == name)));
        }
        let expr = self.operand(written, types);
        (self.body.scope, self.body.projected, self.body.totals) = outer;
        expr
    }
}
