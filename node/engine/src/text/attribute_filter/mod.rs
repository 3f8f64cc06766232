//! Filters over attributes, as VSIM takes them: `.year > 1980 and .genre in ["drama", "comedy"]`. The language is that of Redis 8.
//!
//! What a name stands for is looked up in the JSON text of the attributes, on its first level. An element that lacks one of the names, or
//! has an object there, does not match, whatever else the filter says.

mod attribute;
mod parse;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

/// See the module's head.
pub struct Filter {
    /// The operators stand behind what they work on.
    steps: Vec<Step>,
}

enum Step {
    Push(Value<'static>),
    Attribute(Vec<u8>),
    Not,
    Apply(Operator),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operator {
    Power,
    Times,
    Divide,
    Modulo,
    Plus,
    Minus,
    Greater,
    GreaterOrEqual,
    Less,
    LessOrEqual,
    Equal,
    NotEqual,
    In,
    And,
    Or,
}

#[derive(Clone, PartialEq, Debug)]
enum Value<'a> {
    Null,
    Number(f64),
    Text(Cow<'a, [u8]>),
    List(Vec<Value<'a>>),
}

impl Value<'_> {
    fn is_true(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(_) => true,
        }
    }
    /// Text that is no number is 0.
    fn number(&self) -> f64 {
        match self {
            Value::Number(number) => *number,
            Value::Text(text) => {
                std::str::from_utf8(text).ok().and_then(|text| text.trim_start().parse().ok()).unwrap_or(0.0)
            }
            Value::Null | Value::List(_) => 0.0,
        }
    }
    fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Value::Text(a), Value::Text(b)) => a == b,
            (Value::Null, other) | (other, Value::Null) => *other == Value::Null,
            (a, b) => a.number() == b.number(),
        }
    }
    fn is_in(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (value, Value::List(values)) => values.iter().any(|other| value.equals(other)),
            (Value::Text(part), Value::Text(whole)) => memchr::memmem::find(whole, part).is_some(),
            _ => false,
        }
    }
}

impl Operator {
    fn apply(self, a: &Value<'_>, b: &Value<'_>) -> f64 {
        let numbers = || (a.number(), b.number());
        let is_true = match self {
            Operator::Power => return a.number().powf(b.number()),
            Operator::Times => return a.number() * b.number(),
            Operator::Divide => return a.number() / b.number(),
            Operator::Modulo => return a.number() % b.number(),
            Operator::Plus => return a.number() + b.number(),
            Operator::Minus => return a.number() - b.number(),
            Operator::Greater => numbers().0 > numbers().1,
            Operator::GreaterOrEqual => numbers().0 >= numbers().1,
            Operator::Less => numbers().0 < numbers().1,
            Operator::LessOrEqual => numbers().0 <= numbers().1,
            Operator::Equal => a.equals(b),
            Operator::NotEqual => !a.equals(b),
            Operator::In => a.is_in(b),
            Operator::And => a.is_true() && b.is_true(),
            Operator::Or => a.is_true() || b.is_true(),
        };
        f64::from(u8::from(is_true))
    }
}

impl Filter {
    /// `Err`: the filter from where it is not understood.
    pub fn parse(text: &[u8]) -> Result<Filter, &[u8]> {
        parse::parse(text)
    }

    /// What [`Filter::accepts`] takes at most: ns in any case, ns for each byte of the attributes, and memory for each such byte.
    pub(crate) fn cost(&self) -> [usize; 3] {
        fn literal_ns(value: &Value<'_>) -> usize {
            match value {
                Value::List(values) => values.iter().map(literal_ns).sum::<usize>() + 10,
                Value::Text(text) => 10 + text.len() / 4,
                _ => 10,
            }
        }
        let (mut ns, mut names, mut depth, mut depth_max) = (0, 0, 0usize, 0);
        for step in &self.steps {
            ns += if let Step::Push(value) = step { literal_ns(value) } else { 10 };
            names += usize::from(matches!(step, Step::Attribute(_)));
            depth = match step {
                Step::Push(_) | Step::Attribute(_) => depth + 1,
                Step::Not => depth,
                Step::Apply(_) => depth.saturating_sub(1),
            };
            depth_max = depth_max.max(depth);
        }
        // Two bytes of a list make a value.
        [ns, 2 * names, depth_max.min(names) * size_of::<Value<'_>>() / 2]
    }

    /// Whether an element with these attributes, a JSON text, matches.
    pub fn accepts(&self, attributes: &[u8]) -> bool {
        self.evaluate(attributes).is_some_and(|value| value.is_true())
    }
    /// `None`: a name is not there.
    fn evaluate<'a>(&'a self, attributes: &'a [u8]) -> Option<Value<'a>> {
        let mut values: Vec<Value<'a>> = Vec::new();
        for step in &self.steps {
            let value = match step {
                Step::Push(value) => value.clone(),
                Step::Attribute(name) => attribute::find(attributes, name)?,
                Step::Not => Value::Number(f64::from(u8::from(!values.pop()?.is_true()))),
                Step::Apply(operator) => {
                    let b = values.pop()?;
                    Value::Number(operator.apply(&values.pop()?, &b))
                }
            };
            values.push(value);
        }
        values.pop()
    }
}
