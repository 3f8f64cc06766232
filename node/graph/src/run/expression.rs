//! The value of an expression. Conditions have three values, and `None` is null.

use super::{Halt, Reader, Row, arithmetic, ended};
use crate::check::program::{Comparison, Expr, Gather, Name, Op, Operator, Subquery};
use crate::functions::{self, Function};
use crate::value::{Text, Value};
use crate::work::Held;
use crate::{Error, Result};
use smallvec::SmallVec;
use std::borrow::Cow;
use storage::value::property_graph::Entity;

impl<'q> Reader<'_, 'q> {
    pub(super) fn value(&self, expr: &'q Expr, row: &mut Row) -> Result<Value> {
        match (&expr.op, expr.property()) {
            (Op::Variable(place), _) => Ok(row[*place].clone()),
            (_, Some((owner, key))) => self.property(&row[owner], key),
            _ => self.computed(expr, row),
        }
    }

    /// Without a copy where it is given.
    #[inline]
    pub(super) fn borrowed(&self, expr: &'q Expr, row: &mut Row) -> Result<Cow<'_, Value>> {
        match self.given(expr) {
            Some(value) => Ok(Cow::Borrowed(value)),
            None => self.value(expr, row).map(Cow::Owned),
        }
    }
    /// A literal, a parameter, or a constant that has been computed.
    #[inline]
    pub(super) fn given(&self, expr: &'q Expr) -> Option<&Value> {
        match &expr.op {
            Op::Literal(value) => Some(value),
            Op::Parameter(number) => Some(&self.execution.parameters[*number]),
            Op::Constant(number) => self.execution.constants[*number].get().map(|(value, _)| value),
            _ => None,
        }
    }

    /// For a value that is kept while others are computed.
    #[inline]
    pub(super) fn held_value(&self, expr: &'q Expr, row: &mut Row) -> Result<(Value, Held<'q>)> {
        let value = self.value(expr, row)?;
        self.cx.work.hold(new_bytes(expr, &value)).map(|held| (value, held))
    }

    pub(super) fn values(&self, exprs: &'q [Expr], row: &mut Row) -> Result<SmallVec<[Value; 3]>> {
        let (mut values, mut held) = (SmallVec::with_capacity(exprs.len()), self.cx.work.held());
        self.spend(5 * exprs.len())?;
        for expr in exprs {
            let value = self.value(expr, row)?;
            held.add(new_bytes(expr, &value))?;
            values.push(value);
        }
        Ok(values)
    }

    #[inline(never)]
    fn computed(&self, expr: &'q Expr, row: &mut Row) -> Result<Value> {
        let args = &expr.args[..];
        self.spend(NODE_NS)?;
        match &expr.op {
            Op::Variable(place) => Ok(row[*place].clone()),
            Op::Literal(value) => Ok(value.clone()),
            Op::Parameter(number) => Ok(self.execution.parameters[*number].clone()),
            Op::Constant(number) => self.constant(*number, &args[0], row),
            Op::Property(key) => self.property(&self.value(&args[0], row)?, *key),
            Op::HasLabels(labels) => self.has_labels(&self.value(&args[0], row)?, labels),
            Op::Operator(Operator::Arithmetic(signs)) => self.arithmetic(signs, args, row),
            Op::Operator(operator) => self.operator(operator, expr, row),
            Op::Membership(number) => self.is_member(*number, &self.values(args, row)?).map(fact),
            Op::Function(function) => self.function(function, args, row),
            Op::Loop(kind, item) => self.looped(*kind, *item, args, row),
            Op::Reduce { total, item } => self.reduce(*total, *item, args, row),
            Op::Subquery(subquery) => self.gather(subquery, row),
        }
    }

    #[inline(never)]
    fn function(&self, function: &Function, args: &'q [Expr], row: &mut Row) -> Result<Value> {
        if let Some((distance, ns)) = self.distance_in_place(function, args, row) {
            return self.spend(ns).map(|()| Value::Float(distance));
        }
        match args {
            [only] => match only.variable() {
                // The pattern has put its length in the place of a path.
                Some(place)
                    if matches!(row[place], Value::Int(_))
                        && self.execution.program.variables[place].length_reads > 0 =>
                {
                    Ok(row[place].clone())
                }
                Some(place) => function.call(&self.cx, &row[place..=place]),
                None => function.call(&self.cx, &[self.value(only, row)?]),
            },
            [first, second] if let Some(second) = self.given(second) => {
                function.call(&self.cx, &[self.value(first, row)?, second.clone()])
            }
            _ => function.call(&self.cx, &self.values(args, row)?),
        }
    }

    fn constant(&self, number: usize, expr: &'q Expr, row: &mut Row) -> Result<Value> {
        let known = &self.execution.constants[number];
        if let Some((value, _)) = known.get() {
            return Ok(value.clone());
        }
        let value = self.value(expr, row)?;
        let held = self.cx.work.hold(value.bytes())?;
        Ok(known.get_or_init(|| (value, held)).0.clone())
    }

    #[inline(never)]
    fn has_labels(&self, owner: &Value, labels: &[(Name, Name)]) -> Result<Value> {
        self.spend(NODE_NS * labels.len())?;
        let Some((entity, id)) = entity_or_null(owner)? else { return Ok(Value::Null) };
        let mut labels = labels.iter().map(|&(node, edge)| if entity == Entity::Node { node } else { edge });
        Ok(Value::Bool(labels.all(|label| self.has_label(entity, label, id))))
    }

    #[inline]
    pub(super) fn has_label(&self, entity: Entity, label: Name, id: u32) -> bool {
        self.id(label).is_some_and(|label| self.cx.graph.has(entity, Some(label), id))
    }

    #[inline(never)]
    fn operator(&self, operator: &'q Operator, expr: &'q Expr, row: &mut Row) -> Result<Value> {
        let args = &expr.args[..];
        match operator {
            Operator::Or | Operator::And | Operator::Not | Operator::Compare(_) => {
                self.test(expr, row).map(fact)
            }
            Operator::Xor => {
                let next = |all: Option<bool>, arg| Ok(all.zip(self.test(arg, row)?).map(|(a, b)| a != b));
                args.iter().try_fold(Some(false), next).map(fact)
            }
            Operator::Case { has_subject } => self.value(self.case(*has_subject, args, row)?, row),
            Operator::Coalesce => {
                self.spend(args.len())?;
                let mut values = args.iter().map(|arg| self.value(arg, row));
                values.find(|value| !matches!(value, Ok(Value::Null))).unwrap_or(Ok(Value::Null))
            }
            _ => self.of_values(operator, self.values(args, row)?),
        }
    }

    /// The operators that need all their operands.
    #[inline(never)]
    fn of_values(&self, operator: &Operator, values: SmallVec<[Value; 3]>) -> Result<Value> {
        match (operator, &values[..]) {
            (Operator::List, _) => self.fitting(Value::list(values.into_vec())?),
            (Operator::Map(keys), _) => self.map(keys.iter().cloned().zip(values).collect()),
            (Operator::IsNull, [value]) => Ok(Value::Bool(value.is_null())),
            (Operator::Negate, [value]) => arithmetic::apply(b'*', value, &Value::Int(-1), self.cx.work),
            (Operator::Index, [list, index]) => self.index(list, index),
            (Operator::Slice, [list, from, to]) => self.sublist(list, from, to),
            (Operator::Chain(comparisons), _) => {
                let pairs = comparisons.iter().zip(values.windows(2));
                decide(false, &mut pairs.map(|(&how, pair)| self.compare(how, &pair[0], &pair[1]))).map(fact)
            }
            (Operator::Project { .. }, [Value::Null, ..]) => Ok(Value::Null),
            (Operator::Project { has_star, keys }, [owner, rest @ ..]) => {
                let mut entries = if *has_star { self.entries(owner)?.to_vec() } else { Vec::new() };
                entries.extend(keys.iter().cloned().zip(rest.iter().cloned()));
                self.map(entries)
            }
            (_, [Value::Text(text), Value::Text(part)]) => {
                self.test_text(operator, text, part).map(Value::Bool)
            }
            // A test of strings is null for all other values.
            _ => Ok(Value::Null),
        }
    }

    fn test_text(&self, operator: &Operator, text: &str, part: &str) -> Result<bool> {
        self.spend((text.len() + part.len()) / 4)?;
        match operator {
            Operator::StartsWith => Ok(text.starts_with(part)),
            Operator::EndsWith => Ok(text.ends_with(part)),
            Operator::Contains => Ok(text.contains(part)),
            _ => functions::matches_regex(&self.cx, text, part),
        }
    }

    fn map(&self, entries: Vec<(Text, Value)>) -> Result<Value> {
        self.spend(40 * entries.len())?;
        self.fitting(Value::map(entries)?)
    }
    fn fitting(&self, value: Value) -> Result<Value> {
        self.cx.work.check_room(value.bytes()).map(|()| value)
    }

    /// Of a map, a node or an edge.
    pub(super) fn entries(&self, owner: &Value) -> Result<crate::value::Map> {
        match (owner.as_map(), owner.as_entity()) {
            (Some(map), _) => Ok(map.clone()),
            (_, Some((entity, id))) => self.entries(&self.cx.properties(entity, id)?),
            _ => Err(Error::mismatch("Map, Node, or Edge", owner)),
        }
    }

    #[inline]
    pub(super) fn test(&self, expr: &'q Expr, row: &mut Row) -> Result<Option<bool>> {
        match self.compare_in_place(expr, row) {
            Some((fact, ns)) => self.spend(ns).map(|()| Some(fact)),
            None => self.test_values(expr, row),
        }
    }

    #[inline(never)]
    fn test_values(&self, expr: &'q Expr, row: &mut Row) -> Result<Option<bool>> {
        self.spend(NODE_NS)?;
        match (&expr.op, &expr.args[..]) {
            (Op::Operator(Operator::Compare(comparison)), [left, right]) => {
                if let Some((left, right)) = left.variable().zip(self.given(right)) {
                    return self.compare(*comparison, &row[left], right);
                }
                let (left, _held) = self.held_value(left, row)?;
                self.compare(*comparison, &left, &*self.borrowed(right, row)?)
            }
            (Op::Operator(Operator::And), args) => {
                decide(false, &mut args.iter().map(|arg| self.test(arg, row)))
            }
            (Op::Operator(Operator::Or), args) => {
                decide(true, &mut args.iter().map(|arg| self.test(arg, row)))
            }
            (Op::Operator(Operator::Not), [arg]) => Ok(self.test(arg, row)?.map(|fact| !fact)),
            _ => match self.value(expr, row)? {
                Value::Bool(fact) => Ok(Some(fact)),
                Value::Null => Ok(None),
                other => Err(Error::mismatch("Boolean", &other)),
            },
        }
    }

    #[inline]
    pub(super) fn compare(
        &self,
        comparison: Comparison,
        left: &Value,
        right: &Value,
    ) -> Result<Option<bool>> {
        self.spend(2 + left.bytes() / 4)?;
        Ok(match comparison {
            Comparison::Equal => left.equals(right),
            Comparison::Unequal => left.equals(right).map(|is_equal| !is_equal),
            _ => left.compare(right).map(|order| order.is_some_and(|order| comparison.holds_for(order))),
        })
    }

    /// The result that CASE chooses.
    pub(super) fn case(&self, has_subject: bool, args: &'q [Expr], row: &mut Row) -> Result<&'q Expr> {
        let subject = has_subject.then(|| self.held_value(&args[0], row)).transpose()?;
        for pair in args[usize::from(has_subject)..].as_chunks::<2>().0 {
            let is_chosen = match &subject {
                Some((subject, _)) => {
                    self.compare(Comparison::Equal, subject, &self.value(&pair[0], row)?)?
                }
                None => self.test(&pair[0], row)?,
            };
            if is_chosen == Some(true) {
                return Ok(&pair[1]);
            }
        }
        Ok(&args[args.len() - 1])
    }

    #[inline(never)]
    fn gather(&self, subquery: &'q Subquery, row: &mut Row) -> Result<Value> {
        let (mut count, mut items, mut held) = (0, Vec::new(), self.cx.work.held());
        ended(self.union(&subquery.query, row, &mut |row| {
            count += 1;
            if matches!(subquery.gather, Gather::List | Gather::First) {
                let item = &row[subquery.query.columns[0]];
                held.add(size_of::<Value>() + item.bytes())?;
                items.push(item.clone());
            }
            if matches!(subquery.gather, Gather::Exists | Gather::First) { Err(Halt::Enough) } else { Ok(()) }
        }))?;
        match subquery.gather {
            Gather::Exists => Ok(Value::Bool(count > 0)),
            Gather::Count => Ok(Value::Int(count)),
            Gather::List => Value::list(items),
            Gather::First => Ok(items.pop().unwrap_or_default()),
        }
    }
}

/// AND with `false` as the fact that decides, OR with `true`. It stops at that fact.
pub(super) fn decide(
    deciding: bool,
    facts: &mut dyn Iterator<Item = Result<Option<bool>>>,
) -> Result<Option<bool>> {
    let mut all = Some(!deciding);
    for fact in facts {
        match fact? {
            Some(fact) if fact == deciding => return Ok(Some(deciding)),
            Some(_) => {}
            None => all = None,
        }
    }
    Ok(all)
}

pub(super) fn fact(fact: Option<bool>) -> Value {
    fact.map_or(Value::Null, Value::Bool)
}

pub(super) fn entity_or_null(value: &Value) -> Result<Option<(Entity, u32)>> {
    match value.as_entity() {
        None if !value.is_null() => Err(Error::mismatch("Node, Edge, or Null", value)),
        entity => Ok(entity),
    }
}

/// Variables, parameters and constants are counted where they are kept.
#[inline]
fn new_bytes(expr: &Expr, value: &Value) -> usize {
    if matches!(expr.op, Op::Variable(_) | Op::Parameter(_) | Op::Constant(_)) { 0 } else { value.bytes() }
}

const NODE_NS: usize = 10;
