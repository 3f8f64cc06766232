//! Commands for a vector set as a whole: its numbers, its names in their order, and some by chance.

use super::{BASE, KEY};
use crate::Error;
use crate::commands::collection::{RandomCount, wrong_arity};
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler};
use crate::text::number::parse_i64;
use storage::VectorSet;
use storage::vector::Quant;

pub const VCARD: Command = Command {
    name: "vcard",
    summary: "Returns the number of elements of a vector set.",
    complexity: "O(1)",
    arity: 2,
    args: &[KEY],
    run: Handler::Keys(|cx| {
        let set = cx.keys.read_as::<VectorSet>(cx.args[1])?;
        cx.out.int(set.map_or(0, |set| set.len()).into());
        Ok(())
    }),
    ..BASE
};

pub const VDIM: Command = Command {
    name: "vdim",
    summary: "Returns the number of dimensions of the vectors in a vector set.",
    run: Handler::Keys(|cx| {
        let set = cx.keys.read_as::<VectorSet>(cx.args[1])?.ok_or(Error::text("ERR key does not exist"))?;
        cx.out.int(set.graph().dim().into());
        Ok(())
    }),
    ..VCARD
};

pub fn quant_name(quant: Quant) -> &'static str {
    match quant {
        Quant::F32 => "f32",
        Quant::Q8 => "int8",
        Quant::Bin => "bin",
    }
}

pub const VINFO: Command = Command {
    name: "vinfo",
    summary: "Returns how a vector set was made, and its numbers.",
    run: Handler::Keys(info),
    ..VCARD
};
fn info(cx: &mut Cx) -> Result<(), Error> {
    let Some(set) = cx.keys.read_as::<VectorSet>(cx.args[1])? else {
        cx.out.null_array();
        return Ok(());
    };
    let graph = set.graph();
    let numbers = [
        ("hnsw-m", graph.m().into()),
        ("vector-dim", graph.dim().into()),
        ("projection-input-dim", set.projection().map_or(0, |projection| projection.input_dim().into())),
        ("size", set.len().into()),
        ("max-level", graph.top().into()),
        ("attributes-count", set.with_attributes().into()),
        // Redis numbers the sets of a process.
        ("vset-uid", 0),
        ("hnsw-max-node-uid", graph.added() as i64),
    ];
    cx.out.fields(|f| {
        f.simple_field("quant-type").simple(quant_name(graph.quant()));
        numbers.into_iter().for_each(|(name, number)| f.simple_field(name).int(number));
    });
    Ok(())
}

pub const VRANDMEMBER: Command = Command {
    name: "vrandmember",
    summary: "Returns one or several elements of a vector set by chance.",
    complexity: "O(n) where n is the number of elements that are returned",
    arity: -2,
    args: &[KEY, Arg::integer("count").optional()],
    tips: &["nondeterministic_output"],
    run: Handler::Keys(randmember),
    ..BASE
};
fn randmember(cx: &mut Cx) -> Result<(), Error> {
    if cx.args.len() > 3 {
        return Err(wrong_arity(cx));
    }
    let key = cx.args[1];
    if cx.args.len() == 2 {
        match cx.keys.read_as::<VectorSet>(key)? {
            Some(set) => cx.out.bulk(set.name(cx.rng.below(set.items()) as u32)),
            None => cx.out.null(),
        }
        return Ok(());
    }
    let count = RandomCount::parse(cx).map_err(|_| Error::text("ERR COUNT value is not an integer"))?;
    let (count, budget) = (count.check(false)?, cx.keys.budget());
    // Whatever the key holds.
    let is_none = count == RandomCount::Distinct(0);
    let Some(set) = (if is_none { None } else { cx.keys.read_as::<VectorSet>(key)? }) else {
        cx.out.array(0);
        return Ok(());
    };
    let chosen =
        count.choose_within(set.len() as usize, cx.rng, &budget, |place| set.name(place as u32).len())?;
    cx.out.array(chosen.len());
    cx.out.bulks(chosen.into_iter().map(|place| set.name(place as u32)));
    Ok(())
}

pub const VRANGE: Command = Command {
    name: "vrange",
    summary: "Returns elements of a vector set in the order of their names.",
    since: "8.4.0",
    complexity: "O(log(n)+m) where n is the number of elements and m of those that are returned",
    arity: -4,
    args: &[KEY, Arg::string("start"), Arg::string("end"), Arg::integer("count").optional()],
    run: Handler::Keys(range),
    ..BASE
};

/// One end of a range of names.
enum Bound<'a> {
    First,
    Last,
    Included(&'a [u8]),
    Excluded(&'a [u8]),
}

impl Bound<'_> {
    fn parse(text: &[u8]) -> Option<Bound<'_>> {
        match text {
            b"-" => Some(Bound::First),
            b"+" => Some(Bound::Last),
            [b'[', name @ ..] if !name.is_empty() => Some(Bound::Included(name)),
            [b'(', name @ ..] if !name.is_empty() => Some(Bound::Excluded(name)),
            _ => None,
        }
    }
}

fn range(cx: &mut Cx) -> Result<(), Error> {
    if cx.args.len() > 5 {
        return Err(wrong_arity(cx));
    }
    let (key, limit) = (cx.args[1], cx.keys.size_limit);
    let count = match cx.args.get(4) {
        None => None,
        Some(text) => Some(parse_i64(text).ok_or(Error::text("ERR invalid COUNT value"))?),
    };
    // Below zero: all.
    let count = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX);
    let start = Bound::parse(cx.args[2]).ok_or(Error::text("ERR invalid start range format"))?;
    let end = Bound::parse(cx.args[3]).ok_or(Error::text("ERR invalid end range format"))?;
    if matches!(start, Bound::Last) || matches!(end, Bound::First) {
        return Err(Error::text("ERR '-' can only be used as first argument, '+' only as second"));
    }
    let Some(set) = cx.keys.read_as::<VectorSet>(key)? else {
        cx.out.array(0);
        return Ok(());
    };
    let (from, is_behind) = match start {
        Bound::Included(name) => (name, false),
        Bound::Excluded(name) => (name, true),
        Bound::First | Bound::Last => (&b""[..], false),
    };
    let places = set.from_name(from, is_behind);
    let is_before_end = |name: &&[u8]| match end {
        Bound::Included(end) => *name <= end,
        Bound::Excluded(end) => *name < end,
        Bound::First | Bound::Last => true,
    };
    let mut names = Vec::new();
    for name in places.map(|place| set.name(place)).take_while(is_before_end).take(count) {
        names.push(name);
        limit.check(names.len())?;
    }
    cx.out.array(names.len());
    cx.out.bulks(names.into_iter());
    Ok(())
}

pub static COMMANDS: &[Command] = &[VCARD, VDIM, VINFO, VRANDMEMBER, VRANGE];
