//! Commands for one element of a vector set: its vector, attributes and links, and its end.

use super::read::quant_name;
use super::{BASE, ELEMENT, KEY, cost};
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::keys::Keys;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::{Args, Error};
use storage::VectorSet;
use storage::vector::Quant;

/// The element that the command names, and its set.
fn element<'k>(keys: &'k mut Keys<'_>, args: Args<'_>) -> Result<Option<(&'k VectorSet, u32)>, Error> {
    let set = keys.read_as::<VectorSet>(args[1])?;
    Ok(set.and_then(|set| Some((set, set.find(args[2])?))))
}

pub const VREM: Command = Command {
    name: "vrem",
    summary: "Takes one element out of a vector set, with its vector.",
    complexity: "O(log(n)) where n is the number of elements",
    arity: 3,
    flags: flag::WRITE,
    keys: &[KeySpec::one(1, key::RW | key::DELETE)],
    args: &[KEY, ELEMENT],
    run: Handler::Keys(rem),
    ..BASE
};
fn rem(cx: &mut Cx) -> Result<(), Error> {
    let (key, name) = (cx.args[1], cx.args[2]);
    let last = match cx.keys.read_as::<VectorSet>(key)? {
        Some(set) if set.find(name).is_some() => set.len() == 1,
        _ => {
            cx.out.bool(false);
            return Ok(());
        }
    };
    if last {
        // Without the event that others have.
        cx.keys.delete_quietly(key);
    } else {
        cx.keys.update(key, |set: &mut VectorSet| set.remove(name))?;
    }
    cx.keys.note_written(key, [name]);
    cx.keys.touched(key);
    cx.keys.effects.dirty += 1;
    cx.out.bool(true);
    Ok(())
}

pub const VISMEMBER: Command = Command {
    name: "vismember",
    summary: "Tells whether a vector set has an element.",
    complexity: "O(log(n)) where n is the number of elements",
    arity: 3,
    args: &[KEY, ELEMENT],
    run: Handler::Keys(|cx| {
        let is_there = element(cx.keys, cx.args)?.is_some();
        cx.out.bool(is_there);
        Ok(())
    }),
    ..BASE
};

pub const VGETATTR: Command = Command {
    name: "vgetattr",
    summary: "Returns the attributes of an element.",
    complexity: "O(log(n)) where n is the number of elements",
    arity: 3,
    args: &[KEY, ELEMENT],
    run: Handler::Keys(|cx| {
        match element(cx.keys, cx.args)?.and_then(|(set, place)| set.attributes(place)) {
            Some(attributes) => cx.out.bulk(attributes),
            None => cx.out.null(),
        }
        Ok(())
    }),
    ..BASE
};

pub const VSETATTR: Command = Command {
    name: "vsetattr",
    summary: "Sets the attributes of an element, or removes them if they are empty.",
    complexity: "O(log(n)) where n is the number of elements",
    arity: 4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[KEY, ELEMENT, Arg::string("json")],
    run: Handler::Keys(setattr),
    ..BASE
};
fn setattr(cx: &mut Cx) -> Result<(), Error> {
    let (key, attributes) = (cx.args[1], cx.args[3]);
    let place = element(cx.keys, cx.args)?.map(|(_, place)| place);
    if let Some(place) = place {
        cx.keys.update(key, |set: &mut VectorSet| set.set_attributes(place, attributes))?;
        cx.keys.note_written(key, [cx.args[2]]);
        cx.keys.touched(key);
        cx.keys.effects.dirty += 1;
    }
    cx.out.bool(place.is_some());
    Ok(())
}

pub const VEMB: Command = Command {
    name: "vemb",
    summary: "Returns the vector of an element, about as it was given.",
    complexity: "O(d) where d is the number of dimensions",
    arity: -3,
    args: &[KEY, ELEMENT, Arg::word("raw", "RAW").optional()],
    run: Handler::Keys(emb),
    ..BASE
};
fn emb(cx: &mut Cx) -> Result<(), Error> {
    if (3..cx.args.len()).any(|at| !cx.is_word(at, "RAW")) {
        return Err(Error::text("ERR invalid option"));
    }
    let is_raw = cx.args.len() > 3;
    let Some((set, place)) = element(cx.keys, cx.args)? else {
        cx.out.null();
        return Ok(());
    };
    let (code, quant) = (set.graph().code(place), set.graph().quant());
    if !is_raw {
        let vector = code.vector(quant, set.graph().dim());
        cx.out.array(vector.len());
        vector.into_iter().for_each(|number| cx.out.double(number.into()));
        return Ok(());
    }
    cx.out.array(if quant == Quant::Q8 { 4 } else { 3 });
    cx.out.simple(quant_name(quant));
    cx.out.bulk(code.dims());
    cx.out.double(code.norm().into());
    if quant == Quant::Q8 {
        cx.out.double(code.range().into());
    }
    Ok(())
}

pub const VLINKS: Command = Command {
    name: "vlinks",
    summary: "Returns the elements that one is linked with, for each level of the graph.",
    complexity: "O(1)",
    arity: -3,
    args: &[KEY, ELEMENT, Arg::word("withscores", "WITHSCORES").optional()],
    run: Handler::Keys(links),
    ..BASE
};
fn links(cx: &mut Cx) -> Result<(), Error> {
    let limit = cx.keys.size_limit;
    let has_scores = cx.args.len() == 4 && cx.is_word(3, "WITHSCORES");
    if cx.args.len() > 3 && !has_scores {
        return Err(wrong_arity(cx));
    }
    let Some((set, place)) = element(cx.keys, cx.args)? else {
        cx.out.null();
        return Ok(());
    };
    let graph = set.graph();
    let levels = (0..=graph.level(place)).rev();
    let degree = |level| graph.links(place, level).count();
    limit.check(cost(set, levels.clone().map(degree).sum()))?;
    cx.out.array(levels.len());
    for level in levels {
        if has_scores {
            cx.out.map(degree(level))
        } else {
            cx.out.array(degree(level))
        }
        for link in graph.links(place, level) {
            cx.out.bulk(set.name(link));
            if has_scores {
                cx.out.double((1.0 - graph.distance(place, link) / 2.0).into());
            }
        }
    }
    Ok(())
}

pub static COMMANDS: &[Command] = &[VREM, VISMEMBER, VGETATTR, VSETATTR, VEMB, VLINKS];
