//! VSIM: the elements whose vectors are nearest to one.

use super::filtered::nearest_matches;
use super::{BAD_VECTOR, BASE, KEY, cost, error, parse_vector, project, wrong_dim};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler};
use crate::text::attribute_filter::Filter;
use crate::text::number::{parse_f64, parse_i64};
use proto::resp::Reply;
use storage::VectorSet;
use storage::vector::{Found, Search, distance};

pub const VSIM: Command = Command {
    name: "vsim",
    summary: "Returns the elements whose vectors are nearest to one.",
    complexity: "O(log(n)) where n is the number of elements",
    arity: -4,
    args: &[
        KEY,
        Arg::one_of(
            "format",
            &[Arg::word("ele", "ELE"), Arg::word("fp32", "FP32"), Arg::word("values", "VALUES")],
        ),
        Arg::string("vector_or_element"),
        Arg::word("withscores", "WITHSCORES").optional(),
        Arg::word("withattribs", "WITHATTRIBS").optional(),
        Arg::integer("count").token("COUNT").optional(),
        Arg::double("max_distance").token("EPSILON").optional(),
        Arg::integer("search-exploration-factor").token("EF").optional(),
        Arg::string("expression").token("FILTER").optional(),
        Arg::integer("max-filtering-effort").token("FILTER-EF").optional(),
        Arg::word("truth", "TRUTH").optional(),
        Arg::word("nothread", "NOTHREAD").optional(),
    ],
    run: Handler::Keys(sim),
    ..BASE
};

/// Elements that are returned, near vectors that are kept on the way, and elements judged for each that is returned, where VSIM does not
/// say.
const COUNT: usize = 10;
const EFFORT: usize = 100;
const JUDGED: usize = 1000;

/// What VSIM says behind the vector.
struct Options {
    has_scores: bool,
    has_attributes: bool,
    count: usize,
    /// Half of a distance.
    epsilon: f64,
    effort: usize,
    filter: Option<Filter>,
    judged_max: usize,
    is_exact: bool,
}

fn options(cx: &Cx, mut at: usize) -> Result<Options, Error> {
    let mut options = Options {
        has_scores: false,
        has_attributes: false,
        count: COUNT,
        epsilon: 2.0,
        effort: EFFORT,
        filter: None,
        judged_max: 0,
        is_exact: false,
    };
    let number = |at: usize, max: i64| {
        parse_i64(cx.args[at]).filter(|number| (1..=max).contains(number)).map(|number| number as usize)
    };
    while at < cx.args.len() {
        let has_operand = at + 1 < cx.args.len();
        if cx.is_word(at, "WITHSCORES") {
            options.has_scores = true;
        } else if cx.is_word(at, "WITHATTRIBS") {
            options.has_attributes = true;
        } else if cx.is_word(at, "TRUTH") {
            options.is_exact = true;
        } else if cx.is_word(at, "NOTHREAD") {
            // What takes long runs where it makes no client wait.
        } else if !has_operand {
            return Err(Error::text("ERR syntax error in VSIM command"));
        } else {
            if cx.is_word(at, "COUNT") {
                options.count = number(at + 1, i64::MAX).ok_or(Error::text("ERR invalid COUNT"))?;
            } else if cx.is_word(at, "EPSILON") {
                let epsilon = parse_f64(cx.args[at + 1]).filter(|epsilon| *epsilon > 0.0);
                options.epsilon = epsilon.ok_or(Error::text("ERR invalid EPSILON"))?;
            } else if cx.is_word(at, "EF") {
                options.effort = number(at + 1, 1_000_000).ok_or(Error::text("ERR invalid EF"))?;
            } else if cx.is_word(at, "FILTER-EF") {
                options.judged_max = number(at + 1, i64::MAX).ok_or(Error::text("ERR invalid FILTER-EF"))?;
            } else if cx.is_word(at, "FILTER") {
                options.filter = Some(Filter::parse(cx.args[at + 1]).map_err(|rest| {
                    let rest = String::from_utf8_lossy(rest);
                    error(format!("ERR syntax error in FILTER expression near: {rest}"))
                })?);
            } else {
                return Err(Error::text("ERR syntax error in VSIM command"));
            }
            at += 1;
        }
        at += 1;
    }
    options.effort = options.effort.max(options.count);
    if options.judged_max == 0 {
        options.judged_max = options.count.saturating_mul(JUDGED);
    }
    Ok(options)
}

fn sim(cx: &mut Cx) -> Result<(), Error> {
    let (limit, budget) = (cx.keys.size_limit, cx.keys.budget());
    let given = parse_vector(cx, 2);
    let options = given.as_ref().map_or(Ok(4), |(_, end)| Ok(*end)).and_then(|at| options(cx, at));
    let (is_element, name) = (cx.is_word(2, "ELE"), cx.args[3]);
    let Some(set) = cx.keys.read_as::<VectorSet>(cx.args[1])? else {
        cx.out.array(0);
        return Ok(());
    };
    let vector = match given {
        _ if is_element => {
            let place = set.find(name).ok_or(Error::text("ERR element not found in set"))?;
            set.graph().code(place).vector(set.graph().quant(), set.graph().dim())
        }
        // Who has made a vector as short as those of the set may look for it.
        Some((vector, _)) if vector.len() == set.graph().dim() as usize => vector,
        Some((vector, _)) => project(set, vector)?,
        None => return Err(BAD_VECTOR),
    };
    if vector.len() != set.graph().dim() as usize {
        return Err(wrong_dim(set, vector.len()));
    }
    let options = options?;
    let search = Search {
        effort: options.effort.min(set.len() as usize),
        is_exact: options.is_exact,
        judged_max: options.judged_max,
    };
    limit.check(cost(set, set.graph().looked_at(&search, false)))?;
    let code = distance::encode(&vector, set.graph().quant());
    let found = match &options.filter {
        None => set.graph().nearest(&code, &search, None),
        Some(filter) => {
            let [ns, byte_ns, bytes_of_byte] = filter.cost();
            let accepts = |attributes: &[u8]| {
                budget.allow_for(attributes.len());
                let fits = budget.expect_bytes(attributes.len().saturating_mul(bytes_of_byte));
                fits.map_or_else(
                    |error| budget.refuse(error),
                    |()| budget.has_time(ns + attributes.len() * byte_ns) && filter.accepts(attributes),
                )
            };
            let mut accept = |place| set.attributes(place).is_some_and(accepts);
            let expect = |vectors| limit.check(cost(set, vectors));
            nearest_matches(set.graph(), &code, &search, options.count, &mut accept, &expect)?
        }
    };
    budget.verdict()?;
    let near_enough = |found: &&Found| f64::from(found.distance / 2.0) <= options.epsilon;
    let found: Vec<&Found> = found.iter().take(options.count).take_while(near_enough).collect();
    reply(cx.out, set, &found, &options);
    Ok(())
}

/// A map in RESP3 if there is more than names: of a name to what was asked for, which is a list if it is both.
fn reply(out: &mut Reply, set: &VectorSet, found: &[&Found], options: &Options) {
    let (has_scores, has_attributes) = (options.has_scores, options.has_attributes);
    let is_resp3 = out.is_resp3();
    match usize::from(has_scores) + usize::from(has_attributes) {
        0 => out.array(found.len()),
        _ if is_resp3 => out.map(found.len()),
        more => out.array(found.len() * (1 + more)),
    }
    for Found { node, distance } in found {
        out.bulk(set.name(*node));
        if is_resp3 && has_scores && has_attributes {
            out.array(2);
        }
        if has_scores {
            out.double(1.0 - f64::from(*distance) / 2.0);
        }
        if has_attributes {
            match set.attributes(*node) {
                Some(attributes) => out.bulk(attributes),
                None => out.null(),
            }
        }
    }
}

pub static COMMANDS: &[Command] = &[VSIM];
