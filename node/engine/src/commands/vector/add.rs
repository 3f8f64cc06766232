//! VADD: adds an element, or gives one another vector.

use super::{BAD_VECTOR, BASE, ELEMENT, FORMAT, KEY, cost, error, parse_vector, project, wrong_dim};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::number::parse_i64;
use std::ops::RangeInclusive;
use storage::value::vector_set::Projection;
use storage::vector::graph::{LEN_MAX, M_DEFAULT, M_MAX, M_MIN};
use storage::vector::{Quant, distance};
use storage::{Collection, VectorSet};

pub const VADD: Command = Command {
    name: "vadd",
    summary: "Adds an element to a vector set, or changes its vector.",
    complexity: "O(log(n)) where n is the number of elements",
    arity: -5,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[
        KEY,
        Arg::integer("dim").token("REDUCE").optional(),
        FORMAT,
        Arg::string("vector"),
        ELEMENT,
        Arg::word("cas", "CAS").optional(),
        Arg::one_of(
            "quant_type",
            &[Arg::word("noquant", "NOQUANT"), Arg::word("bin", "BIN"), Arg::word("q8", "Q8")],
        )
        .optional(),
        Arg::integer("build-exploration-factor").token("EF").optional(),
        Arg::string("attributes").token("SETATTR").optional(),
        Arg::integer("numlinks").token("M").optional(),
    ],
    run: Handler::Keys(add),
    ..BASE
};

/// What VADD says beside the vector and its name.
struct Options<'a> {
    quant: Quant,
    effort: usize,
    m: u32,
    attributes: Option<&'a [u8]>,
}

/// How many near vectors are looked at for the links of a new one, where VADD does not say.
pub(crate) const EFFORT: usize = 200;

fn options<'a>(cx: &Cx<'a, '_>, mut at: usize) -> Result<Options<'a>, Error> {
    let mut options = Options { quant: Quant::Q8, effort: EFFORT, m: M_DEFAULT, attributes: None };
    let number = |at: usize, range: RangeInclusive<i64>| {
        parse_i64(cx.args[at]).filter(|number| range.contains(number)).map(|number| number as u32)
    };
    while at < cx.args.len() {
        let has_operand = at + 1 < cx.args.len();
        if cx.is_word(at, "CAS") {
            // Nobody waits for this command but those who need the same slot.
        } else if cx.is_word(at, "NOQUANT") {
            options.quant = Quant::F32;
        } else if cx.is_word(at, "BIN") {
            options.quant = Quant::Bin;
        } else if cx.is_word(at, "Q8") {
            options.quant = Quant::Q8;
        } else if cx.is_word(at, "EF") && has_operand {
            at += 1;
            options.effort = number(at, 1..=1_000_000).ok_or(Error::text("ERR invalid EF"))? as usize;
        } else if cx.is_word(at, "M") && has_operand {
            at += 1;
            options.m = number(at, M_MIN.into()..=M_MAX.into()).ok_or(Error::text("ERR invalid M"))?;
        } else if cx.is_word(at, "SETATTR") && has_operand {
            at += 1;
            options.attributes = Some(cx.args[at]);
        } else {
            return Err(Error::text("ERR invalid option after element"));
        }
        at += 1;
    }
    Ok(options)
}

fn add(cx: &mut Cx) -> Result<(), Error> {
    // REDUCE counts only with two more arguments behind it.
    let has_reduce = cx.is_word(2, "REDUCE") && cx.args.len() > 4;
    let (vector, name_at) = parse_vector(cx, if has_reduce { 4 } else { 2 }).ok_or(BAD_VECTOR)?;
    let reduced = match has_reduce {
        true => {
            let dim = parse_i64(cx.args[3]).filter(|dim| (1..=vector.len() as i64).contains(dim));
            Some(dim.ok_or(BAD_VECTOR)? as u32)
        }
        false => None,
    };
    let name = *cx.args.get(name_at).ok_or_else(|| wrong_arity(cx))?;
    let options = options(cx, name_at + 1)?;
    let (key, limit) = (cx.args[1], cx.keys.size_limit);
    let is_new = match cx.keys.read_as::<VectorSet>(key)? {
        Some(set) => {
            let vector = fit(set, vector, reduced, &options)?;
            limit.check(cost(set, set.graph().looked_at_by_add(options.effort)))?;
            let code = distance::encode(&vector, options.quant);
            let put = |set: &mut VectorSet| set.put(name, &code, options.attributes, options.effort);
            cx.keys.update(key, put)?.expect("it was read")
        }
        None => {
            let dim = vector.len() as u32;
            let projection = reduced.map(|dim_reduced| new_projection(dim, dim_reduced)).transpose()?;
            let mut set = VectorSet::new(options.quant, reduced.unwrap_or(dim), options.m, projection);
            let code = distance::encode(&project(&set, vector)?, options.quant);
            set.put(name, &code, options.attributes, options.effort);
            cx.keys.store(key, set.into_value(), None);
            true
        }
    };
    cx.keys.note_written(key, [name]);
    cx.keys.touched(key);
    cx.keys.effects.dirty += 1;
    cx.out.bool(is_new);
    Ok(())
}

fn new_projection(dim: u32, reduced: u32) -> Result<Projection, Error> {
    if u64::from(dim) * u64::from(reduced) > Projection::LEN_MAX {
        return Err(Error::text("ERR REDUCE would need a matrix of more than 256 MB"));
    }
    Ok(Projection::new(dim, reduced))
}

/// The vector as the set keeps it, if the set was made with the same options.
fn fit(
    set: &VectorSet,
    vector: Vec<f32>,
    reduced: Option<u32>,
    options: &Options<'_>,
) -> Result<Vec<f32>, Error> {
    let graph = set.graph();
    if graph.quant() != options.quant {
        return Err(Error::text("ERR asked quantization mismatch with existing vector set"));
    }
    if graph.m() != options.m {
        return Err(Error::text("ERR asked M value mismatch with existing vector set"));
    }
    let given = if set.projection().is_some() { reduced } else { Some(vector.len() as u32) };
    if given != Some(graph.dim()) {
        return Err(wrong_dim(set, vector.len()));
    }
    if reduced.is_some() && set.projection().is_none() {
        return Err(Error::text("ERR cannot add projection to existing set without projection"));
    }
    if graph.len() == LEN_MAX {
        return Err(error(format!("ERR a vector set has at most {LEN_MAX} elements")));
    }
    project(set, vector)
}

pub static COMMANDS: &[Command] = &[VADD];
