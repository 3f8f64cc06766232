//! The functions of Cypher. Each file has a table of its own.
//!
//! [`Function::call`] checks the types of the arguments. So where the pattern of a body does not fit them, one is null.

pub mod aggregate;
mod conversions;
mod entities;
mod json;
mod lists;
mod numbers;
mod regexes;
mod space;
mod strings;
#[cfg(test)]
mod tests;
pub mod time;
pub mod types;

pub use conversions::to_text;
pub use regexes::matches_regex;
pub use space::EARTH_RADIUS_M;
pub use types::Types;

use crate::Result;
use crate::context::Context;
use crate::value::Value;
use std::cell::Cell;
use std::ops::RangeInclusive;
use xxhash_rust::xxh3::xxh3_128_with_seed;

pub struct Function {
    pub name: &'static str,
    pub arguments: RangeInclusive<usize>,
    /// The last one holds for all further arguments too.
    pub parameters: &'static [Types],
    pub result: Types,
    /// Two calls in one query can give different results for the same arguments.
    pub is_random: bool,
    /// What it gives for two vectors of the same length, if it is their distance.
    pub distance: Option<Distance>,
    body: Body,
}

pub type Distance = fn(&[f32], &[f32]) -> f32;

type Body = fn(&Context, &[Value]) -> Result<Value>;

/// The name may be in any case.
pub fn find(name: &str) -> Option<&'static Function> {
    all().find(|function| function.name.eq_ignore_ascii_case(name))
}

pub fn all() -> impl Iterator<Item = &'static Function> {
    static TABLES: [&[Function]; 8] = [
        entities::ALL,
        lists::ALL,
        space::ALL,
        strings::ALL,
        conversions::ALL,
        numbers::ALL,
        regexes::ALL,
        time::ALL,
    ];
    TABLES.iter().copied().flatten()
}

const fn function(name: &'static str, parameters: &'static [Types], result: Types, body: Body) -> Function {
    let arguments = parameters.len()..=parameters.len();
    Function { name, arguments, parameters, result, is_random: false, distance: None, body }
}

impl Function {
    const fn taking(self, arguments: RangeInclusive<usize>) -> Function {
        Function { arguments, ..self }
    }
    const fn measuring(self, distance: Distance) -> Function {
        Function { distance: Some(distance), ..self }
    }
    const fn random(self) -> Function {
        Function { is_random: true, ..self }
    }

    #[inline]
    pub fn takes(&self, place: usize) -> Types {
        self.parameters.get(place).or(self.parameters.last()).copied().unwrap_or(Types::ANY)
    }

    /// The caller has checked the number of arguments.
    pub fn call(&self, cx: &Context, arguments: &[Value]) -> Result<Value> {
        let mut ns = CALL_NS;
        for (place, argument) in arguments.iter().enumerate() {
            self.takes(place).check(argument)?;
            // Nearly all functions read their strings from end to end. Many look at one item of a list only.
            if let Value::Text(text) = argument {
                ns += text.len();
            }
        }
        cx.work.spend(ns)?;
        (self.body)(cx, arguments)
    }
}

/// What functions keep during one query.
pub struct State {
    now_ms: i64,
    seed: u64,
    draws: Cell<u64>,
    regexes: regexes::Compiled,
}

impl State {
    pub fn new(now_ms: i64, seed: u64) -> State {
        State { now_ms, seed, draws: Cell::new(0), regexes: regexes::Compiled::default() }
    }

    /// The time is part of it because 64 bits of a seed are too few for UUIDs.
    fn draw(&self) -> u128 {
        let draws = self.draws.replace(self.draws.get() + 1);
        xxh3_128_with_seed([self.now_ms.to_le_bytes(), draws.to_le_bytes()].as_flattened(), self.seed)
    }
}

/// `value.name` for what is neither a map nor an entity.
pub fn component(value: &Value, name: &str) -> Result<Value> {
    match *value {
        Value::Point { latitude, .. } if name == "latitude" => Ok(Value::Float(latitude.into())),
        Value::Point { longitude, .. } if name == "longitude" => Ok(Value::Float(longitude.into())),
        Value::Point { .. } | Value::Null => Ok(Value::Null),
        _ if Types::TEMPORAL.meets(Types::of(value)) => time::component(value, name),
        _ => Err(MAP.or(NODE).or(EDGE).or(Types::TEMPORAL).or(Types::POINT).mismatch(value)),
    }
}

/// A list of items whose number or size is not known in advance.
fn gather(cx: &Context, items: &mut dyn Iterator<Item = Result<Value>>) -> Result<Value> {
    let (mut list, mut held) = (Vec::new(), cx.work.held());
    for item in items {
        let item = item?;
        held.add(size_of::<Value>() + item.bytes())?;
        cx.work.spend(CALL_NS + item.bytes() / 4)?;
        list.push(item);
    }
    Value::list(list)
}

fn text_of(value: &Value) -> Result<&str> {
    if let Value::Text(text) = value { Ok(text) } else { Err(Types::TEXT.mismatch(value)) }
}

const CALL_NS: usize = 20;

// For the tables: a type, or null.
const ANY: Types = Types::ANY;
const BOOL: Types = Types::BOOL.or(Types::NULL);
const EDGE: Types = Types::EDGE.or(Types::NULL);
const FLOAT: Types = Types::FLOAT.or(Types::NULL);
const INT: Types = Types::INT.or(Types::NULL);
const LIST: Types = Types::LIST.or(Types::NULL);
const MAP: Types = Types::MAP.or(Types::NULL);
const NODE: Types = Types::NODE.or(Types::NULL);
const NUMBER: Types = Types::NUMBER.or(Types::NULL);
const TEXT: Types = Types::TEXT.or(Types::NULL);
