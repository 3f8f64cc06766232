//! Expressions of APPLY and FILTER.

mod functions;
mod parse;
mod time;

use crate::error::{Error, Result, shown};
use crate::value::Value;
use crate::work::Work;
use functions::Function;

/// An expression, and the properties that it reads.
#[derive(Clone, Debug)]
pub struct Expression {
    root: Term,
    /// By their numbers in the expression.
    pub properties: Vec<Vec<u8>>,
}

#[derive(Clone, Debug)]
enum Term {
    Value(Value),
    Property(usize),
    Not(Box<Term>),
    Minus(Box<Term>),
    /// Operators that apply from left to right. It is a list, so that its length is not the depth of anything.
    Chain(Box<Term>, Vec<(Operator, Term)>),
    Call(&'static Function, Vec<Term>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// What an expression is evaluated for.
pub struct Subject<'a> {
    /// The property with this number; `None`: the document has none.
    pub property: &'a dyn Fn(usize) -> Option<Value>,
    /// Words of the query that the document has.
    pub matched: &'a dyn Fn() -> Vec<Value>,
}

impl Expression {
    pub fn parse(text: &[u8]) -> Result<Expression> {
        parse::parse(text)
    }
    /// What is done last, as FT.PROFILE of RediSearch names it.
    pub(crate) fn top(&self) -> String {
        const SIGNS: [&str; 14] =
            ["||", "&&", "==", "!=", "<", "<=", ">", ">=", "+", "-", "*", "/", "%", "^"];
        match &self.root {
            Term::Value(value) => format!("Literal {}", shown(&value.as_text())),
            Term::Property(number) => format!("Property {}", shown(&self.properties[*number])),
            Term::Not(_) => "Inverted".into(),
            Term::Minus(_) => "Operator -".into(),
            Term::Chain(_, others) => {
                let (operator, _) = others.last().expect("a chain has an operator");
                let kind =
                    if (*operator as usize) < Operator::Add as usize { "Predicate" } else { "Operator" };
                format!("{kind} {}", SIGNS[*operator as usize])
            }
            Term::Call(function, _) => format!("Function {}", function.name),
        }
    }
    /// Whether it asks for the words that were found.
    pub fn needs_words(&self) -> bool {
        fn asks(term: &Term) -> bool {
            match term {
                Term::Value(_) | Term::Property(_) => false,
                Term::Not(of) | Term::Minus(of) => asks(of),
                Term::Chain(first, others) => asks(first) || others.iter().any(|(_, term)| asks(term)),
                Term::Call(function, args) => function.name == "matched_terms" || args.iter().any(asks),
            }
        }
        asks(&self.root)
    }
    pub fn evaluate(&self, subject: &Subject<'_>) -> Result<Value> {
        self.evaluate_within(subject, 0, &Work::without_caller().limited())
    }
    /// `held`: bytes that the query has taken already.
    pub(crate) fn evaluate_within(
        &self,
        subject: &Subject<'_>,
        held: usize,
        work: &Work<'_>,
    ) -> Result<Value> {
        Evaluation { properties: &self.properties, subject, work }.value(&self.root, held)
    }
}

/// To evaluate a term.
const TERM_NS: usize = 10;

struct Evaluation<'a, 'w> {
    properties: &'a [Vec<u8>],
    subject: &'a Subject<'a>,
    work: &'a Work<'w>,
}

impl Evaluation<'_, '_> {
    /// `held`: bytes of the values that wait for this one.
    fn value(&self, term: &Term, held: usize) -> Result<Value> {
        let subject = self.subject;
        Ok(match term {
            Term::Value(value) => value.clone(),
            Term::Property(number) => (subject.property)(*number).ok_or_else(|| {
                let name = shown(&self.properties[*number]);
                Error::new(format!("{name}: has no value, consider using EXISTS if applicable"))
            })?,
            Term::Not(of) => Value::from(!self.value(of, held)?.is_true()),
            Term::Minus(of) => Value::Number(-number(&self.operand(of, held)?)?),
            Term::Chain(first, others) => {
                let apply =
                    |left, (operator, right): &(Operator, Term)| self.apply(*operator, left, right, held);
                others.iter().try_fold(self.operand(first, held)?, apply)?
            }
            Term::Call(function, args) if function.name == "exists" => {
                let is_there = match &args[0] {
                    Term::Property(number) => {
                        (subject.property)(*number).is_some_and(|value| !value.is_null())
                    }
                    other => !self.value(other, held)?.is_null(),
                };
                Value::from(is_there)
            }
            Term::Call(function, args) if function.name == "case" => {
                self.value(&args[if self.operand(&args[0], held)?.is_true() { 1 } else { 2 }], held)?
            }
            Term::Call(function, args) if function.name == "matched_terms" => {
                let most = args.first().map(|most| self.operand(most, held)).transpose()?;
                let mut words = (subject.matched)();
                words.truncate(
                    most.and_then(|most| most.number())
                        .filter(|n| *n >= 1.0)
                        .map_or(usize::MAX, |n| n as usize),
                );
                if words.is_empty() { Value::Null } else { Value::list(words) }
            }
            Term::Call(function, args) => self.call(function, args, held)?,
        })
    }

    /// A value, and the time to read it.
    fn operand(&self, term: &Term, held: usize) -> Result<Value> {
        let value = self.value(term, held)?;
        self.work.spend(TERM_NS + value.bytes() / 8)?;
        Ok(if let Value::Json(json) = &value { json.first.clone() } else { value })
    }

    fn call(&self, function: &Function, args: &[Term], held: usize) -> Result<Value> {
        let (mut values, mut bytes) = (Vec::with_capacity(args.len()), 0);
        for arg in args {
            bytes += values.push_mut(self.operand(arg, held + bytes)?).bytes();
            // The result may be as large again. Functions that make more of it ask for themselves.
            self.work.check_memory(held + 2 * bytes)?;
        }
        self.work.spend(bytes)?;
        (function.run)(&values, self.work)
    }

    fn apply(&self, operator: Operator, left: Value, right: &Term, held: usize) -> Result<Value> {
        match operator {
            Operator::Or if left.is_true() => return self.work.spend(1).map(|()| Value::from(true)),
            Operator::And if !left.is_true() => return self.work.spend(1).map(|()| Value::from(false)),
            _ => {}
        }
        let right = self.operand(right, held + left.bytes())?;
        Ok(match operator {
            Operator::Or | Operator::And => Value::from(right.is_true()),
            Operator::Add => Value::Number(number(&left)? + number(&right)?),
            Operator::Subtract => Value::Number(number(&left)? - number(&right)?),
            Operator::Multiply => Value::Number(number(&left)? * number(&right)?),
            Operator::Divide => Value::Number(divide(number(&left)?, number(&right)?)),
            Operator::Remainder => Value::Number(remainder(number(&left)?, number(&right)?)),
            Operator::Power => Value::Number(number(&left)?.powf(number(&right)?)),
            _ => Value::from(compare(operator, &left, &right)?),
        })
    }
}

fn number(value: &Value) -> Result<f64> {
    value.number().ok_or(Error::text("Could not convert value to a number"))
}

/// RediSearch: nothing can be divided by zero.
fn divide(left: f64, right: f64) -> f64 {
    if right == 0.0 { f64::NAN } else { left / right }
}
/// RediSearch: of integers.
fn remainder(left: f64, right: f64) -> f64 {
    // Adding 0 turns -0 into 0.
    left.trunc() % right.trunc() + 0.0
}

fn compare(operator: Operator, left: &Value, right: &Value) -> Result<bool> {
    use std::cmp::Ordering::{Equal, Greater, Less};
    let order = match (left, right) {
        (Value::Number(_), Value::Text(text)) | (Value::Text(text), Value::Number(_)) => {
            let of = |value: &Value| value.number();
            match (of(left), of(right)) {
                (Some(left), Some(right)) => left.partial_cmp(&right),
                _ if operator == Operator::Equal => return Ok(false),
                _ if operator == Operator::Unequal => return Ok(true),
                _ => return Err(Error::new(format!("Error converting string '{}' to number", shown(text)))),
            }
        }
        (Value::Number(left), Value::Number(right)) => left.partial_cmp(right),
        _ => Some(left.compare(right)),
    };
    Ok(match operator {
        Operator::Equal => order == Some(Equal),
        Operator::Unequal => order != Some(Equal),
        Operator::Less => order == Some(Less),
        Operator::LessOrEqual => matches!(order, Some(Less | Equal)),
        Operator::Greater => order == Some(Greater),
        Operator::GreaterOrEqual => matches!(order, Some(Greater | Equal)),
        _ => unreachable!("it compares"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluate(text: &str) -> String {
        let expression = match Expression::parse(text.as_bytes()) {
            Ok(expression) => expression,
            Err(error) => return error.to_string(),
        };
        let property = |number: usize| match &*expression.properties[number] {
            b"n" => Some(Value::Number(2.5)),
            b"t" => Some(Value::text(*b"Hello there")),
            _ => None,
        };
        match expression.evaluate(&Subject { property: &property, matched: &Vec::new }) {
            Ok(value) => String::from_utf8(value.as_text().into_owned()).unwrap(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn operators_bind_as_in_other_languages() {
        for (text, value) in [
            ("1+2*3", "7"),
            ("10-3-2", "5"),
            ("10 - -3", "13"),
            ("-2^2", "-4"),
            ("2^3^2", "512"),
            ("(1+2)*3", "9"),
            ("7%4", "3"),
            ("1/0", "nan"),
            ("!0 && 2>1", "1"),
            ("1==2 || @n==2.5", "1"),
            ("'b' > 'a'", "1"),
            ("'1.0' == 1", "1"),
            ("(+inf)-(-inf)", "inf"),
            ("'it\\'s'", "it's"),
        ] {
            assert_eq!(evaluate(text), value, "{text}");
        }
    }

    #[test]
    fn functions() {
        for (text, value) in [
            ("upper(@t)", "HELLO THERE"),
            ("substr(@t, -5, -1)", "ther"),
            ("substr(@t, -1000, 2)", ""),
            ("substr(@t, 100, 2)", ""),
            ("contains(@t, 'e')", "3"),
            ("contains('ab', '')", "3"),
            ("strlen(@t)", "11"),
            ("startswith(@t, 'Hell')", "1"),
            ("format('%s-%s%%', @t, @n)", "Hello there-2.5%"),
            ("split('a, b ,c')", "a,b,c"),
            ("exists(@x)", "0"),
            ("exists(@n)", "1"),
            ("floor(-0.5)", "-1"),
            ("ceil(-0.5)", "0"),
            ("sqrt(-1)", "nan"),
            ("log(0)", "-inf"),
            ("timefmt(1600000000)", "2020-09-13T12:26:40Z"),
            (
                "timefmt(1600000000,'%a %b %d %H:%M:%S %Y %j %y %m %e %p %I %Z %%')",
                "Sun Sep 13 12:26:40 2020 257 20 09 13 PM 12 GMT %",
            ),
            ("parsetime('2020-01-01','%Y-%m-%d')", "1577836800"),
            ("parsetime('2020-09-13T12:26:40Z','%FT%TZ')", "1600000000"),
            ("parsetime('x','%Y')", ""),
            ("month(1600000000)", "1598918400"),
            ("day(1600000000)", "1599955200"),
            ("hour(1600000000)", "1599998400"),
            ("minute(1600000000)", "1599999960"),
            ("dayofweek(1600000000)", "0"),
            ("dayofyear(1600000000)", "256"),
            ("monthofyear(1600000000)", "8"),
            ("geodistance('10.0,20.0','1,2')", "2228216.69"),
            ("geodistance(1,2,3,4)", "314371.93"),
        ] {
            assert_eq!(evaluate(text), value, "{text}");
        }
    }

    #[test]
    fn what_is_wrong_is_told() {
        for (text, error) in [
            ("foo(1)", "Unknown function name 'foo'"),
            ("@n +", "Syntax error at offset 4 near ''"),
            ("floor()", "Invalid number of arguments for floor"),
            ("@x + 1", "x: has no value, consider using EXISTS if applicable"),
            ("@t + 1", "Could not convert value to a number"),
            ("@t > 5", "Error converting string 'Hello there' to number"),
            ("format('%s %s', 5)", "Not enough arguments for format"),
        ] {
            assert_eq!(evaluate(text), error, "{text}");
        }
        let deep = "(".repeat(10_000);
        assert_eq!(evaluate(&deep), "Expression is nested too deeply");
    }
}
