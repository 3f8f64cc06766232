//! Reading an expression, by the precedence of its operators.

use super::functions::FUNCTIONS;
use super::{Expression, Operator, Term};
use crate::args::float;
use crate::error::{Error, Result, shown};
use crate::value::Value;
use std::collections::BTreeMap;

/// Parentheses, functions and signs within each other.
const DEPTH_MAX: usize = 64;
/// Values, properties and functions. Choice: a filter that a program has made of 100,000 numbers fits.
const TERMS_MAX: usize = 250_000;

pub(super) fn parse(text: &[u8]) -> Result<Expression> {
    let mut parser =
        Parser { text, at: 0, depth: 0, properties: Vec::new(), numbers: BTreeMap::new(), terms: 0 };
    let root = parser.binary(0)?;
    match parser.next_byte() {
        None => Ok(Expression { root, properties: parser.properties }),
        Some(_) => Err(parser.wrong()),
    }
}

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    depth: usize,
    properties: Vec<Vec<u8>>,
    /// Their places there.
    numbers: BTreeMap<Vec<u8>, usize>,
    terms: usize,
}

/// Operators with how strongly they bind. A longer one stands before those that begin it.
const OPERATORS: &[(&[u8], Operator, u8)] = &[
    (b"||", Operator::Or, 1),
    (b"&&", Operator::And, 2),
    (b"==", Operator::Equal, 3),
    (b"!=", Operator::Unequal, 3),
    (b"<=", Operator::LessOrEqual, 4),
    (b">=", Operator::GreaterOrEqual, 4),
    (b"<", Operator::Less, 4),
    (b">", Operator::Greater, 4),
    (b"+", Operator::Add, 5),
    (b"-", Operator::Subtract, 5),
    (b"*", Operator::Multiply, 6),
    (b"/", Operator::Divide, 6),
    (b"%", Operator::Remainder, 6),
    (b"^", Operator::Power, 8),
];
/// A sign binds more strongly than a product, and less so than a power.
const SIGN: u8 = 7;

fn is_name(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_') || *byte >= 0x80
}

impl Parser<'_> {
    fn next_byte(&mut self) -> Option<u8> {
        while self.text.get(self.at).is_some_and(u8::is_ascii_whitespace) {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }
    fn take(&mut self, word: &[u8]) -> bool {
        self.next_byte();
        let is_it = self.text[self.at..].starts_with(word);
        self.at += if is_it { word.len() } else { 0 };
        is_it
    }
    fn wrong(&mut self) -> Error {
        let rest = &self.text[self.at.min(self.text.len())..];
        let near = &rest[..rest.len().min(20)];
        Error::new(format!("Syntax error at offset {} near '{}'", self.at, shown(near)))
    }
    fn deeper<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == DEPTH_MAX {
            return Err(Error::text("Expression is nested too deeply"));
        }
        self.depth += 1;
        let result = read(self);
        self.depth -= 1;
        result
    }

    /// Operands and operators that bind at least as strongly as `weakest`.
    fn binary(&mut self, weakest: u8) -> Result<Term> {
        let (first, mut others) = (self.unary()?, Vec::new());
        loop {
            self.next_byte();
            let rest = &self.text[self.at..];
            let next = OPERATORS.iter().find(|(word, ..)| rest.starts_with(word));
            let Some((word, operator, strength)) = next.filter(|(.., strength)| *strength >= weakest) else {
                return Ok(if others.is_empty() { first } else { Term::Chain(Box::new(first), others) });
            };
            self.at += word.len();
            // `2^3^2` is 2^(3^2).
            let is_from_right = *operator == Operator::Power;
            let right = self.deeper(|parser| parser.binary(strength + !is_from_right as u8))?;
            others.push((*operator, right));
        }
    }

    fn unary(&mut self) -> Result<Term> {
        self.terms += 1;
        if self.terms > TERMS_MAX {
            return Err(Error::new(format!("Expression has more than {TERMS_MAX} terms")));
        }
        match self.next_byte() {
            Some(b'!') => {
                self.at += 1;
                self.deeper(|parser| Ok(Term::Not(Box::new(parser.binary(SIGN)?))))
            }
            Some(b'-') => {
                self.at += 1;
                self.deeper(|parser| Ok(Term::Minus(Box::new(parser.binary(SIGN)?))))
            }
            Some(b'+') => {
                self.at += 1;
                self.deeper(|parser| parser.binary(SIGN))
            }
            _ => self.single(),
        }
    }

    fn single(&mut self) -> Result<Term> {
        match self.next_byte() {
            Some(b'(') => {
                self.at += 1;
                let inner = self.deeper(|parser| parser.binary(0))?;
                if self.take(b")") { Ok(inner) } else { Err(self.wrong()) }
            }
            Some(b'@') => {
                self.at += 1;
                let name = self.name();
                if name.is_empty() { Err(self.wrong()) } else { Ok(Term::Property(self.property(name))) }
            }
            Some(quote @ (b'"' | b'\'')) => self.string(quote),
            Some(byte) if byte.is_ascii_digit() || byte == b'.' => self.number(),
            Some(byte) if is_name(&byte) => self.word(),
            _ => Err(self.wrong()),
        }
    }

    fn name(&mut self) -> Vec<u8> {
        let rest = &self.text[self.at..];
        let len = rest.iter().take_while(|byte| is_name(byte)).count();
        self.at += len;
        rest[..len].to_vec()
    }
    fn property(&mut self, name: Vec<u8>) -> usize {
        *self.numbers.entry(name).or_insert_with_key(|name| {
            self.properties.push(name.clone());
            self.properties.len() - 1
        })
    }

    fn string(&mut self, quote: u8) -> Result<Term> {
        let (start, mut text) = (self.at, Vec::new());
        self.at += 1;
        while let Some(&byte) = self.text.get(self.at) {
            self.at += 1;
            match byte {
                _ if byte == quote => return Ok(Term::Value(Value::text(text))),
                b'\\' if self.at < self.text.len() => {
                    text.push(self.text[self.at]);
                    self.at += 1;
                }
                _ => text.push(byte),
            }
        }
        self.at = start;
        Err(self.wrong())
    }

    fn number(&mut self) -> Result<Term> {
        let rest = &self.text[self.at..];
        let digits = |from: usize| rest[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let mut len = digits(0);
        if rest.get(len) == Some(&b'.') {
            len += 1 + digits(len + 1);
        }
        if matches!(rest.get(len), Some(b'e' | b'E')) {
            let sign = matches!(rest.get(len + 1), Some(b'+' | b'-')) as usize;
            let exponent = digits((len + 1 + sign).min(rest.len()));
            len += if exponent > 0 { 1 + sign + exponent } else { 0 };
        }
        let number = float(&rest[..len]).ok_or_else(|| self.wrong())?;
        self.at += len;
        Ok(Term::Value(Value::Number(number)))
    }

    /// A function, or a number that is written as a word.
    fn word(&mut self) -> Result<Term> {
        let name = self.name();
        if self.next_byte() != Some(b'(') {
            return match name.to_ascii_lowercase().as_slice() {
                b"inf" => Ok(Term::Value(Value::Number(f64::INFINITY))),
                b"nan" => Ok(Term::Value(Value::Number(f64::NAN))),
                b"null" => Ok(Term::Value(Value::Null)),
                _ => {
                    self.at -= name.len().min(self.at);
                    Err(self.wrong())
                }
            };
        }
        let function = FUNCTIONS.iter().find(|function| name.eq_ignore_ascii_case(function.name.as_bytes()));
        let function =
            function.ok_or_else(|| Error::new(format!("Unknown function name '{}'", shown(&name))))?;
        self.at += 1;
        let args = self.deeper(Self::arguments)?;
        if !function.args.contains(&args.len()) {
            return Err(Error::new(format!("Invalid number of arguments for {}", function.name)));
        }
        Ok(Term::Call(function, args))
    }

    fn arguments(&mut self) -> Result<Vec<Term>> {
        let mut args = Vec::new();
        while !self.take(b")") {
            if !args.is_empty() && !self.take(b",") {
                return Err(self.wrong());
            }
            args.push(self.binary(0)?);
        }
        Ok(args)
    }
}
