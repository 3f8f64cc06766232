//! Vector sets: names with a vector each, and the search for the nearest. Commands, replies and errors are those of Redis 8. There are no
//! notifications of changes, as there. The value is in [`storage::value::vector_set`], filters are in
//! [`crate::text::attribute_filter`].

pub mod add;
pub mod element;
mod filtered;
pub mod read;
pub mod similar;
#[cfg(test)]
mod tests;

use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Group, KeySpec, flag, key};
use crate::text::number::{parse_f64, parse_i64};
use std::borrow::Cow;
use storage::VectorSet;
use storage::vector::graph::DIM_MAX;

const BASE: Command = Command {
    group: Group::Vector,
    since: "8.0.0",
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    ..Command::BASE
};
const KEY: Arg = Arg::key("key", 0);
const ELEMENT: Arg = Arg::string("element");
const FORMAT: Arg = Arg::one_of("format", &[Arg::word("fp32", "FP32"), Arg::word("values", "VALUES")]);

const BAD_VECTOR: Error = Error::text("ERR invalid vector specification");

fn error(text: String) -> Error {
    Error::Text(Cow::Owned(text))
}

/// Reads a vector at an argument: `FP32 blob` or `VALUES n v...`. Returns the number of the argument behind it as well.
fn parse_vector(cx: &Cx, at: usize) -> Option<(Vec<f32>, usize)> {
    let operand = *cx.args.get(at + 1)?;
    let vector: Vec<f32> = if cx.is_word(at, "FP32") {
        let (numbers, []) = operand.as_chunks::<4>() else { return None };
        numbers.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect()
    } else if cx.is_word(at, "VALUES") {
        let count = usize::try_from(parse_i64(operand)?).ok()?;
        let numbers = cx.args.get(at + 2..)?.get(..count)?;
        numbers.iter().map(|text| parse_f64(text).map(|number| number as f32)).collect::<Option<_>>()?
    } else {
        return None;
    };
    let end = at + 2 + if cx.is_word(at, "VALUES") { vector.len() } else { 0 };
    (1..=DIM_MAX as usize).contains(&vector.len()).then_some((vector, end))
}

/// Makes a vector as short as those of the set, if it makes them shorter.
fn project(set: &VectorSet, vector: Vec<f32>) -> Result<Vec<f32>, Error> {
    let (dim, expected) = (vector.len(), set.projection().map(|projection| projection.input_dim()));
    match set.projection() {
        Some(projection) if projection.input_dim() as usize == dim => Ok(projection.apply(&vector)),
        None => Ok(vector),
        Some(_) => Err(error(format!(
            "ERR Input dimension mismatch for projection - got {dim} but projection expects {}",
            expected.unwrap_or(0)
        ))),
    }
}

fn wrong_dim(set: &VectorSet, dim: usize) -> Error {
    error(format!("ERR Vector dimension mismatch - got {dim} but set has {}", set.graph().dim()))
}

/// What it costs to look at so many vectors of a set, as [`crate::keys::SizeLimit`] counts.
fn cost(set: &VectorSet, vectors: usize) -> usize {
    // Measured with 8 bits for each of 128 and of 768 dimensions.
    const READ: usize = 300;
    const BYTES: usize = 640;
    let bytes = set.graph().quant().bytes(set.graph().dim());
    vectors.saturating_mul(bytes + READ) / BYTES
}
