//! Count-min sketches: CMS.INITBYDIM, CMS.INCRBY and what reads counts. The value is in [`storage::value::sketch::count_min`].

use super::{changed, reply_numbers, room, total_ns};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use crate::text::number::{parse_f64, parse_i64};
use smallvec::SmallVec;
use storage::{Collection, CountMin};

const BASE: Command = Command { group: Group::CountMin, since: "2.0.0", ..Command::BASE };

const NO_KEY: Error = Error::text("CMS: key does not exist");

/// Makes a sketch of this width and depth.
fn create(cx: &mut Cx, dimensions: impl FnOnce(&Cx) -> Result<(u64, u64), Error>) -> Result<(), Error> {
    let key = cx.args[1];
    if cx.keys.peek(key).is_some() {
        return Err(Error::text("CMS: key already exists"));
    }
    let (width, depth) = dimensions(cx)?;
    let sketch = CountMin::with(width, depth, room(cx)());
    let sketch = sketch.ok_or(Error::text("CMS: Insufficient memory to create the key"))?;
    cx.keys.store(key, sketch.into_value(), None);
    changed(cx, key, 1);
    cx.out.ok();
    Ok(())
}

pub const CMS_INITBYDIM: Command = Command {
    name: "cms.initbydim",
    summary: "Creates a count-min sketch of a width and a depth.",
    arity: 4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[Arg::key("key", 0), Arg::integer("width"), Arg::integer("depth")],
    run: Handler::Keys(|cx| create(cx, dimensions)),
    ..BASE
};
fn dimensions(cx: &Cx) -> Result<(u64, u64), Error> {
    let number = |at: usize| parse_i64(cx.args[at]).filter(|number| *number > 0).map(|number| number as u64);
    let width = number(2).ok_or(Error::text("CMS: invalid width"))?;
    Ok((width, number(3).ok_or(Error::text("CMS: invalid depth"))?))
}

pub const CMS_INITBYPROB: Command = Command {
    name: "cms.initbyprob",
    summary: "Creates a count-min sketch for an error, as a part of all counts, and the chance of a larger one.",
    args: &[Arg::key("key", 0), Arg::double("error"), Arg::double("probability")],
    run: Handler::Keys(|cx| create(cx, dimensions_by_error)),
    ..CMS_INITBYDIM
};
fn dimensions_by_error(cx: &Cx) -> Result<(u64, u64), Error> {
    let part = |at: usize| parse_f64(cx.args[at]).filter(|part| *part > 0.0 && *part < 1.0);
    let error = part(2).ok_or(Error::text("CMS: invalid overestimation value"))?;
    let probability = part(3).ok_or(Error::text("CMS: invalid prob value"))?;
    Ok(CountMin::dimensions(error, probability))
}

/// An item is hashed for each row, and has a counter there.
fn item_ns(item: &[u8], sketch: &CountMin) -> usize {
    100 + (sketch.depth() as usize).saturating_mul(12 + item.len() / 4)
}

pub const CMS_INCRBY: Command = Command {
    name: "cms.incrby",
    summary: "Adds to the counts of items in a count-min sketch.",
    complexity: "O(n) where n is the number of items",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::ACCESS | key::UPDATE)],
    args: &[
        Arg::key("key", 0),
        Arg::block("items", &[Arg::string("item"), Arg::integer("increment")]).multiple(),
    ],
    run: Handler::Keys(incrby),
    ..BASE
};
fn incrby(cx: &mut Cx) -> Result<(), Error> {
    let (key, (pairs, rest)) = (cx.args[1], cx.args[2..].as_chunks::<2>());
    if !rest.is_empty() {
        return Err(wrong_arity(cx));
    }
    let budget = cx.keys.budget();
    let sketch = cx.keys.read_as::<CountMin>(key)?.ok_or(NO_KEY)?;
    budget.expect(total_ns(pairs.iter().map(|[item, _]| item_ns(item, sketch))))?;
    let increments = pairs.iter().map(|[_, text]| match parse_i64(text) {
        None => Err(Error::text("CMS: Cannot parse number")),
        Some(..0) => Err(Error::text("CMS: Number cannot be negative")),
        Some(increment) => Ok(increment as u64),
    });
    let increments = increments.collect::<Result<SmallVec<[u64; 8]>, _>>()?;
    let add = |sketch: &mut CountMin| {
        let counts = pairs.iter().zip(increments).map(|([item, _], increment)| sketch.add(item, increment));
        counts.collect::<SmallVec<[u32; 8]>>()
    };
    let counts = cx.keys.update(key, add)?.expect("it was read");
    changed(cx, key, pairs.len());
    cx.out.array(counts.len());
    for count in counts {
        match count {
            u32::MAX => cx.out.error("CMS: INCRBY overflow"),
            count => cx.out.int(count.into()),
        }
    }
    Ok(())
}

pub const CMS_QUERY: Command = Command {
    name: "cms.query",
    summary: "Returns the counts of items in a count-min sketch.",
    complexity: "O(n) where n is the number of items",
    arity: -3,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::string("item").multiple()],
    run: Handler::Keys(query),
    ..BASE
};
fn query(cx: &mut Cx) -> Result<(), Error> {
    let (items, budget) = (&cx.args[2..], cx.keys.budget());
    let sketch = cx.keys.read_as::<CountMin>(cx.args[1])?.ok_or(NO_KEY)?;
    budget.expect(total_ns(items.iter().map(|item| item_ns(item, sketch))))?;
    cx.out.array(items.len());
    items.iter().try_for_each(|item| {
        budget.spend(item_ns(item, sketch)).map(|()| cx.out.int(sketch.count(item).into()))
    })
}

pub const CMS_MERGE: Command = Command {
    name: "cms.merge",
    summary: "Replaces a count-min sketch by the sum of others of the same size.",
    complexity: "O(n) where n is the size of the sketches together",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE), KeySpec::counted(2, key::RO | key::ACCESS)],
    args: &[
        Arg::key("destination", 0),
        Arg::integer("numkeys"),
        Arg::key("source", 1).multiple(),
        Arg::integer("weight").token("WEIGHTS").optional().multiple(),
    ],
    run: Handler::Keys(merge),
    ..BASE
};
fn merge(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    let (sources, rest) = merge_sources(cx)?;
    let target = cx.keys.read_as::<CountMin>(key)?.ok_or(NO_KEY)?;
    let size = [target.width(), target.depth()];
    let weights = match rest {
        [] => rest,
        [word, weights @ ..] if word.eq_ignore_ascii_case(b"WEIGHTS") && weights.len() == sources.len() => {
            weights
        }
        _ if rest.iter().any(|word| word.eq_ignore_ascii_case(b"WEIGHTS")) => {
            return Err(Error::text("CMS: wrong number of keys/weights"));
        }
        _ => return Err(WRONG_KEYS),
    };
    let (counters, budget) = ((size[0] * size[1]) as usize, cx.keys.budget());
    budget.allow_for(counters * size_of::<u32>());
    budget.expect(counters.saturating_mul(4 * sources.len()))?;
    cx.keys.size_limit.check(counters * sources.len())?;
    let mut all = Vec::with_capacity(sources.len());
    for (i, source) in sources.iter().enumerate() {
        let weight = weights.get(i).map_or(Some(1), |text| parse_i64(text));
        let weight = weight.ok_or(Error::text("CMS: invalid weight value"))?;
        // Its counters are references, so this copies none.
        let source = cx.keys.read_as::<CountMin>(source)?.ok_or(NO_KEY)?.clone();
        if [source.width(), source.depth()] != size {
            return Err(Error::text("CMS: width/depth is not equal"));
        }
        all.push((source, weight));
    }
    let is_merged = cx.keys.update(key, |target: &mut CountMin| target.set_sum(&all))?;
    if is_merged != Some(true) {
        return Err(Error::text("CMS: MERGE overflow"));
    }
    changed(cx, key, 1);
    cx.out.ok();
    Ok(())
}
const WRONG_KEYS: Error = Error::text("CMS: wrong number of keys");
/// The keys that are merged, and what follows them.
fn merge_sources<'a>(cx: &Cx<'a, '_>) -> Result<(&'a [&'a [u8]], &'a [&'a [u8]]), Error> {
    let count = parse_i64(cx.args[2]).ok_or(Error::text("CMS: invalid numkeys"))?;
    let count = usize::try_from(count).ok().filter(|count| *count > 0);
    let count = count.ok_or(Error::text("CMS: Number of keys must be positive"))?;
    cx.args[3..].split_at_checked(count).ok_or(WRONG_KEYS)
}

pub const CMS_INFO: Command = Command {
    name: "cms.info",
    summary: "Returns information about a count-min sketch.",
    arity: 2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(info),
    ..BASE
};
fn info(cx: &mut Cx) -> Result<(), Error> {
    let sketch = cx.keys.read_as::<CountMin>(cx.args[1])?.ok_or(NO_KEY)?;
    let fields = [("width", sketch.width()), ("depth", sketch.depth()), ("count", sketch.total())];
    reply_numbers(cx.out, &fields);
    Ok(())
}

pub static COMMANDS: &[Command] =
    &[CMS_INITBYDIM, CMS_INITBYPROB, CMS_INCRBY, CMS_QUERY, CMS_MERGE, CMS_INFO];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    const NO_KEY: &str = "-CMS: key does not exist\r\n";

    #[test]
    fn items_are_counted() {
        let mut r = Runner::default();
        assert_eq!(r.run("CMS.INITBYPROB k 0.001 0.01"), "+OK\r\n");
        assert_eq!(r.run("CMS.INFO k"), "*6\r\n+width\r\n:2000\r\n+depth\r\n:7\r\n+count\r\n:0\r\n");
        assert_eq!(r.run("CMS.INCRBY k a 5 b 2 a 1"), "*3\r\n:5\r\n:2\r\n:6\r\n");
        assert_eq!(r.run("CMS.QUERY k a x"), "*2\r\n:6\r\n:0\r\n");
        assert_eq!(r.run("CMS.INCRBY k a 5000000000"), "*1\r\n-CMS: INCRBY overflow\r\n");
        assert_eq!(r.run("TYPE k"), "+CMSk-TYPE\r\n");
    }

    #[test]
    fn what_is_refused() {
        for (line, reply) in [
            ("CMS.INITBYDIM new 0 5", "-CMS: invalid width\r\n"),
            ("CMS.INITBYDIM new 5 x", "-CMS: invalid depth\r\n"),
            ("CMS.INITBYDIM k 5 5", "-CMS: key already exists\r\n"),
            ("CMS.INITBYDIM new 9000000000 9000000000", "-CMS: Insufficient memory to create the key\r\n"),
            ("CMS.INITBYPROB new 1 0.1", "-CMS: invalid overestimation value\r\n"),
            ("CMS.INITBYPROB new 0.1 0", "-CMS: invalid prob value\r\n"),
            ("CMS.INCRBY k a x", "-CMS: Cannot parse number\r\n"),
            ("CMS.INCRBY k a -1", "-CMS: Number cannot be negative\r\n"),
            ("CMS.INCRBY k a 1 b", "-ERR wrong number of arguments for 'cms.incrby' command\r\n"),
            ("CMS.INCRBY new a 1", NO_KEY),
            ("CMS.QUERY new a", NO_KEY),
            ("CMS.INFO new", NO_KEY),
        ] {
            assert_eq!(run(&["CMS.INITBYDIM k 10 2", line]), reply, "{line}");
        }
    }

    #[test]
    fn sketches_are_merged() {
        let mut r = Runner::default();
        for key in ["{k}a", "{k}b", "{k}sum"] {
            r.run(&format!("CMS.INITBYDIM {key} 1000 5"));
        }
        r.all(&["CMS.INCRBY {k}a x 10 y 4", "CMS.INCRBY {k}b x 3", "CMS.INITBYDIM {k}small 10 5"]);
        assert_eq!(r.all(&["CMS.MERGE {k}sum 2 {k}a {k}b", "CMS.QUERY {k}sum x y"]), "*2\r\n:13\r\n:4\r\n");
        let again = "CMS.MERGE {k}sum 2 {k}a {k}sum WEIGHTS 2 1";
        assert_eq!(r.all(&[again, "CMS.QUERY {k}sum x y"]), "*2\r\n:33\r\n:12\r\n");
        for (line, reply) in [
            ("CMS.MERGE {k}sum 2 {k}a", "-CMS: wrong number of keys\r\n"),
            ("CMS.MERGE {k}sum 1 {k}a WEIGHTS", "-CMS: wrong number of keys/weights\r\n"),
            ("CMS.MERGE {k}sum 1 {k}a WEIGHTS x", "-CMS: invalid weight value\r\n"),
            ("CMS.MERGE {k}sum 1 {k}a WEIGHTS -1", "-CMS: MERGE overflow\r\n"),
            ("CMS.MERGE {k}sum 1 {k}small", "-CMS: width/depth is not equal\r\n"),
            ("CMS.MERGE {k}sum 1 {k}none", NO_KEY),
            ("CMS.MERGE {k}none 1 {k}a", NO_KEY),
        ] {
            assert_eq!(r.run(line), reply, "{line}");
        }
    }
}
