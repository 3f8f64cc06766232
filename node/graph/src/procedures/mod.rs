//! What CALL can name, with FalkorDB's arguments and columns. Each file has a table of its own.

mod algorithms;
mod catalogue;
mod full_text;
mod import;
mod nearest;
#[cfg(test)]
mod tests;

use crate::Result;
use crate::context::Context;
use crate::draft::Draft;
use crate::functions::Types;
use crate::value::Value;
use std::ops::RangeInclusive;
use storage::value::property_graph::Entity;

pub struct Procedure {
    pub name: &'static str,
    pub arguments: RangeInclusive<usize>,
    pub columns: &'static [(&'static str, Types)],
    pub body: Body,
}

/// The caller has checked the number of arguments.
#[derive(Clone, Copy)]
pub enum Body {
    Read(Read),
    Write(fn(&mut Draft, &[Value]) -> Result<()>),
}

type Read = fn(&Context, &[Value], Rows) -> Result<()>;
/// Takes a row. `false`: no more are wanted.
type Rows<'a> = &'a mut dyn FnMut(&[Value]) -> Result<bool>;

/// The name may be in any case.
pub fn find(name: &str) -> Option<&'static Procedure> {
    all().find(|procedure| procedure.name.eq_ignore_ascii_case(name))
}

fn all() -> impl Iterator<Item = &'static Procedure> {
    [catalogue::ALL, full_text::ALL, nearest::ALL, algorithms::ALL, import::ALL].into_iter().flatten()
}

const fn reading(
    name: &'static str,
    arguments: usize,
    columns: &'static [(&'static str, Types)],
    body: Read,
) -> Procedure {
    Procedure { name, arguments: arguments..=arguments, columns, body: Body::Read(body) }
}

/// Hands over rows as long as they are wanted.
fn give<const N: usize>(
    cx: &Context,
    rows: Rows,
    all: &mut dyn Iterator<Item = Result<[Value; N]>>,
) -> Result<()> {
    for row in all {
        let row = row?;
        cx.work.prepare(row.iter().map(|value| size_of::<Value>() + value.bytes()).sum())?;
        if !rows(&row)? {
            break;
        }
    }
    Ok(())
}

const SCORED_NODE: &[(&str, Types)] = &[("node", Types::NODE), ("score", Types::FLOAT)];
const SCORED_EDGE: &[(&str, Types)] = &[("relationship", Types::EDGE), ("score", Types::FLOAT)];

fn scored(entity: Entity, id: u32, score: f64) -> [Value; 2] {
    [if entity == Entity::Node { Value::Node(id) } else { Value::Edge(id) }, Value::Float(score)]
}
