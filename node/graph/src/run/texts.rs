//! A condition as GRAPH.EXPLAIN shows it. Clients split such a line at `|` and count its runs of spaces, so the text has neither.

use crate::check::program::{Comparison, Expr, Gather, Loop, Op, Operator, Place, Program};
use crate::functions;
use crate::value::Value;

/// It is cut behind [`CHARS_MAX`].
pub fn text_of(expr: &Expr, program: &Program) -> String {
    let mut text = Text { program, out: String::new(), chars: 0 };
    text.expr(expr);
    if text.chars > CHARS_MAX { text.out + "..." } else { text.out }
}

struct Text<'p> {
    program: &'p Program,
    out: String,
    chars: usize,
}

impl Text<'_> {
    fn put(&mut self, text: &str) -> &mut Self {
        for char in text.chars().take((CHARS_MAX + 1).saturating_sub(self.chars)) {
            self.chars += 1;
            let char = if char == '|' || char.is_whitespace() || char.is_control() { ' ' } else { char };
            if self.chars <= CHARS_MAX && !(char == ' ' && self.out.ends_with(' ')) {
                self.out.push(char);
            }
        }
        self
    }
    fn variable(&mut self, place: Place) -> &mut Self {
        let name = &self.program.variables[place].name;
        self.put(if name.is_empty() { "_" } else { name })
    }
    fn name(&mut self, name: usize) -> &mut Self {
        self.put(&self.program.names[name].1)
    }

    fn expr(&mut self, expr: &Expr) -> &mut Self {
        let args = &expr.args[..];
        match &expr.op {
            _ if self.chars > CHARS_MAX => self,
            Op::Literal(Value::Text(text)) => self.put("'").put(text).put("'"),
            Op::Literal(Value::Null) => self.put("null"),
            Op::Literal(value) => self.put(functions::to_text(value).as_deref().unwrap_or("...")),
            Op::Parameter(number) => {
                let named =
                    self.program.parameters.iter().take(PARAMETERS_MAX).find(|(_, own)| *own == number);
                self.put("$").put(named.map_or("...", |(name, _)| name))
            }
            Op::Variable(place) => self.variable(*place),
            Op::Constant(_) => self.expr(&args[0]),
            Op::Property(key) => self.operand(&args[0]).put(".").name(*key),
            Op::HasLabels(labels) => {
                labels.iter().fold(self.operand(&args[0]), |text, &(label, _)| text.put(":").name(label))
            }
            Op::Operator(operator) => self.operator(operator, args),
            Op::Membership(_) => self.between(args, &|_| "IN"),
            Op::Function(function) => self.put(function.name).list("(", args, ")"),
            Op::Loop(kind, item) => {
                let (open, close) = match kind {
                    Loop::Comprehension => ("[", if args.len() > 2 { " ...]" } else { "]" }),
                    Loop::All => ("all(", ")"),
                    Loop::Any => ("any(", ")"),
                    Loop::None => ("none(", ")"),
                    Loop::Single => ("single(", ")"),
                };
                self.put(open)
                    .variable(*item)
                    .put(" IN ")
                    .expr(&args[0])
                    .put(" WHERE ")
                    .expr(&args[1])
                    .put(close)
            }
            Op::Reduce { .. } => self.put("reduce(...)"),
            Op::Subquery(subquery) => self.put(match subquery.gather {
                Gather::Exists => "EXISTS {...}",
                Gather::Count => "COUNT {...}",
                Gather::List => "COLLECT {...}",
                Gather::First => "shortestPath(...)",
            }),
        }
    }

    fn operator(&mut self, operator: &Operator, args: &[Expr]) -> &mut Self {
        match operator {
            Operator::Or => self.between(args, &|_| "OR"),
            Operator::Xor => self.between(args, &|_| "XOR"),
            Operator::And => self.between(args, &|_| "AND"),
            Operator::In => self.between(args, &|_| "IN"),
            Operator::StartsWith => self.between(args, &|_| "STARTS WITH"),
            Operator::EndsWith => self.between(args, &|_| "ENDS WITH"),
            Operator::Contains => self.between(args, &|_| "CONTAINS"),
            Operator::Matches => self.between(args, &|_| "=~"),
            Operator::Compare(comparison) => self.between(args, &|_| sign(*comparison)),
            Operator::Chain(comparisons) => self.between(args, &|at| sign(comparisons[at])),
            Operator::Arithmetic(signs) => {
                self.between(args, &|at| str::from_utf8(&signs[at..=at]).unwrap_or("?"))
            }
            Operator::Not if matches!(args[0].op, Op::Operator(Operator::IsNull)) => {
                self.operand(&args[0].args[0]).put(" IS NOT NULL")
            }
            Operator::Not => self.put("NOT ").operand(&args[0]),
            Operator::Negate => self.put("-").operand(&args[0]),
            Operator::IsNull => self.operand(&args[0]).put(" IS NULL"),
            Operator::Index => self.operand(&args[0]).list("[", &args[1..], "]"),
            Operator::Slice => {
                self.operand(&args[0]).put("[").expr(&args[1]).put("..").expr(&args[2]).put("]")
            }
            Operator::List => self.list("[", args, "]"),
            Operator::Coalesce => self.list("coalesce(", args, ")"),
            Operator::Map(keys) => {
                self.put("{");
                for (at, (key, value)) in keys.iter().zip(args).enumerate().take(CHARS_MAX) {
                    self.put(if at > 0 { ", " } else { "" }).put(key).put(": ").expr(value);
                }
                self.put("}")
            }
            Operator::Project { .. } => self.operand(&args[0]).put(" {...}"),
            Operator::Case { .. } => self.put("CASE ... END"),
        }
    }

    /// In brackets, if it has an operator of its own.
    fn operand(&mut self, expr: &Expr) -> &mut Self {
        use Operator::{Case, Coalesce, Index, List, Map, Negate, Slice};
        match &expr.op {
            Op::Constant(_) => self.operand(&expr.args[0]),
            Op::Operator(Case { .. } | Coalesce | Index | List | Map(_) | Negate | Slice) => self.expr(expr),
            Op::Operator(_) | Op::Membership(_) => self.put("(").expr(expr).put(")"),
            _ => self.expr(expr),
        }
    }

    fn between<'s>(&mut self, args: &[Expr], sign: &dyn Fn(usize) -> &'s str) -> &mut Self {
        let rest = args[1..].iter().enumerate().take(CHARS_MAX);
        rest.fold(self.operand(&args[0]), |text, (at, arg)| text.put(" ").put(sign(at)).put(" ").operand(arg))
    }

    fn list(&mut self, open: &str, args: &[Expr], close: &str) -> &mut Self {
        let args = args.iter().enumerate().take(CHARS_MAX);
        args.fold(self.put(open), |text, (at, arg)| text.put(if at > 0 { ", " } else { "" }).expr(arg))
            .put(close)
    }
}

fn sign(comparison: Comparison) -> &'static str {
    match comparison {
        Comparison::Equal => "=",
        Comparison::Unequal => "<>",
        Comparison::Less => "<",
        Comparison::AtMost => "<=",
        Comparison::Greater => ">",
        Comparison::AtLeast => ">=",
    }
}

/// Choice: two lines of a terminal.
const CHARS_MAX: usize = 200;
/// Among so many a parameter's name is looked for.
const PARAMETERS_MAX: usize = 200;
