//! Union, intersection and difference of sets.

use super::BASE;
use crate::Error;
use crate::commands::algebra::{
    Aggregate, Allowed, Source, intersect, set, sources, subtract, subtract_until, work,
};
use crate::commands::collection::{at_least, numkeys};
use crate::commands::sketch::hll;
use crate::execute::command_context::Cx;
use crate::keys::Collection;
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use storage::Set;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Op {
    Union,
    Intersection,
    Difference,
}

pub const SINTER: Command = Command {
    name: "sinter",
    summary: "Returns the members that all of several sets have.",
    since: "1.0.0",
    complexity: "O(N*M) at most, for M sets of which the smallest has N members",
    arity: -2,
    flags: flag::READONLY,
    keys: &[KeySpec::range(1, -1, 1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0).multiple()],
    tips: &["nondeterministic_output_order"],
    run: Handler::Keys(|cx| reply(cx, Op::Intersection)),
    ..BASE
};

pub const SUNION: Command = Command {
    name: "sunion",
    summary: "Returns the members that any of several sets has.",
    since: "1.0.0",
    complexity: "O(N) for sets with N members together",
    arity: -2,
    flags: flag::READONLY,
    keys: &[KeySpec::range(1, -1, 1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0).multiple()],
    tips: &["nondeterministic_output_order"],
    run: Handler::Keys(|cx| reply(cx, Op::Union)),
    ..BASE
};

pub const SDIFF: Command = Command {
    name: "sdiff",
    summary: "Returns the members of the first set that no other has.",
    since: "1.0.0",
    complexity: "O(N) for sets with N members together",
    arity: -2,
    flags: flag::READONLY,
    keys: &[KeySpec::range(1, -1, 1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0).multiple()],
    tips: &["nondeterministic_output_order"],
    run: Handler::Keys(|cx| reply(cx, Op::Difference)),
    ..BASE
};
fn reply(cx: &mut Cx, op: Op) -> Result<(), Error> {
    let names = &cx.args[1..];
    if op == Op::Union {
        let result = compute(cx, op, names)?;
        cx.out.set(result.len());
        result.iter().for_each(|m| cx.out.bulk(&m));
        return Ok(());
    }
    let sources = checked_sources(cx, op, names)?;
    let mark = cx.out.mark();
    let mut count = 0;
    let out = &mut *cx.out;
    let mut each = |member: Vec<u8>| {
        out.bulk(&member);
        count += 1;
    };
    match op {
        Op::Difference => subtract(cx.keys, &sources, &mut |m, _| each(m)),
        _ => intersect(cx.keys, &sources, Aggregate::Max, &mut |m, _| {
            each(m);
            true
        }),
    }
    cx.out.set_at(mark, count);
    Ok(())
}

pub const SINTERSTORE: Command = Command {
    name: "sinterstore",
    summary: "Stores the members that all of several sets have in a key.",
    since: "1.0.0",
    complexity: "O(N*M) at most, for M sets of which the smallest has N members",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::OW | key::UPDATE), KeySpec::range(2, -1, 1, key::RO | key::ACCESS)],
    args: &[Arg::key("destination", 0), Arg::key("key", 1).multiple()],
    run: Handler::Keys(|cx| store(cx, Op::Intersection, "sinterstore")),
    ..BASE
};

pub const SUNIONSTORE: Command = Command {
    name: "sunionstore",
    summary: "Stores the members that any of several sets has in a key.",
    since: "1.0.0",
    complexity: "O(N) for sets with N members together",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::OW | key::UPDATE), KeySpec::range(2, -1, 1, key::RO | key::ACCESS)],
    args: &[Arg::key("destination", 0), Arg::key("key", 1).multiple()],
    run: Handler::Keys(|cx| store(cx, Op::Union, "sunionstore")),
    ..BASE
};

pub const SDIFFSTORE: Command = Command {
    name: "sdiffstore",
    summary: "Stores the members of the first set that no other has in a key.",
    since: "1.0.0",
    complexity: "O(N) for sets with N members together",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::OW | key::UPDATE), KeySpec::range(2, -1, 1, key::RO | key::ACCESS)],
    args: &[Arg::key("destination", 0), Arg::key("key", 1).multiple()],
    run: Handler::Keys(|cx| store(cx, Op::Difference, "sdiffstore")),
    ..BASE
};
fn store(cx: &mut Cx, op: Op, event: &'static str) -> Result<(), Error> {
    let target = cx.args[1];
    let result = compute(cx, op, &cx.args[2..])?;
    let len = result.len();
    if len == 0 {
        cx.keys.delete(target);
    } else {
        cx.keys.store(target, result.into_value(), None);
        cx.keys.changed(target, notify::SET, event);
    }
    cx.out.int(len as i64);
    Ok(())
}

/// The sets of which the result is made. `Err` as well if that takes long.
fn checked_sources<'a>(cx: &mut Cx, op: Op, names: &[&'a [u8]]) -> Result<Vec<Source<'a>>, Error> {
    let sources = sources(cx.keys, names, Allowed::Sets)?;
    cx.keys.size_limit.check(work(&sources, op == Op::Intersection))?;
    Ok(sources)
}

fn compute(cx: &mut Cx, op: Op, names: &[&[u8]]) -> Result<Set, Error> {
    let sources = checked_sources(cx, op, names)?;
    let thresholds = &cx.settings.thresholds;
    let mut result = Set::new();
    match op {
        Op::Union => {
            // The largest is copied as it is, unless the result may have another encoding.
            let largest = sources.iter().enumerate().max_by_key(|(_, source)| source.len);
            let copied = largest.filter(|(_, source)| source.len > thresholds.set_max_intset_entries);
            let copied = copied.and_then(|(i, source)| {
                result = set(cx.keys, source.key).filter(|set| set.as_intset().is_none())?.clone();
                Some(i)
            });
            for (_, source) in sources.iter().enumerate().filter(|(i, _)| Some(*i) != copied) {
                let members = set(cx.keys, source.key).into_iter().flat_map(|set| set.iter());
                members.for_each(|m| _ = result.insert(&m, thresholds));
            }
        }
        Op::Intersection => intersect(cx.keys, &sources, Aggregate::Max, &mut |m, _| {
            result.insert(&m, thresholds);
            true
        }),
        Op::Difference => subtract(cx.keys, &sources, &mut |m, _| _ = result.insert(&m, thresholds)),
    }
    Ok(result)
}

pub const SINTERCARD: Command = Command {
    name: "sintercard",
    summary: "Returns the number of members that all of several sets have.",
    since: "7.0.0",
    complexity: "O(N*M) at most, for M sets of which the smallest has N members",
    arity: -3,
    flags: flag::READONLY | flag::MOVABLE_KEYS,
    keys: &[KeySpec::counted(1, key::RO | key::ACCESS)],
    args: &[
        Arg::integer("numkeys"),
        Arg::key("key", 0).multiple(),
        Arg::integer("limit").token("LIMIT").optional(),
    ],
    run: Handler::Keys(sintercard),
    ..BASE
};
fn sintercard(cx: &mut Cx) -> Result<(), Error> {
    let request = CountRequest::parse(cx, Op::Intersection)?;
    let mut found = 0;
    intersect(cx.keys, &request.sources, Aggregate::Max, &mut |_, _| {
        found += 1;
        found != request.limit
    });
    cx.out.int(found as i64);
    Ok(())
}

/// The arguments of commands that count.
struct CountRequest<'a> {
    sources: Vec<Source<'a>>,
    /// Where counting ends; 0: nowhere.
    limit: usize,
    is_approximate: bool,
}

impl<'a> CountRequest<'a> {
    fn parse(cx: &mut Cx<'a, '_>, op: Op) -> Result<CountRequest<'a>, Error> {
        let count = numkeys(cx, 1)?;
        if count > cx.args.len() - 2 {
            return Err(Error::text("ERR Number of keys can't be greater than number of args"));
        }
        let (mut limit, mut is_approximate) = (0, false);
        let mut i = 2 + count;
        while i < cx.args.len() {
            if cx.is_word(i, "LIMIT") && i + 1 < cx.args.len() {
                limit = at_least(cx, i + 1, 0, "ERR LIMIT can't be negative")?;
                i += 2;
            } else if op == Op::Union && cx.is_word(i, "APPROX") {
                is_approximate = true;
                i += 1;
            } else {
                return Err(Error::Syntax);
            }
        }
        let sources = sources(cx.keys, &cx.args[2..2 + count], Allowed::Sets)?;
        let work = work(&sources, op == Op::Intersection);
        cx.keys.size_limit.check(if limit == 0 { work } else { work.min(limit) })?;
        Ok(CountRequest { sources, limit, is_approximate })
    }
}

pub const SDIFFCARD: Command = Command {
    name: "sdiffcard",
    summary: "Counts the members of the first set that no other has.",
    since: "8.10.0",
    complexity: "O(N) for sets with N members together",
    run: Handler::Keys(sdiffcard),
    ..SINTERCARD
};
fn sdiffcard(cx: &mut Cx) -> Result<(), Error> {
    let request = CountRequest::parse(cx, Op::Difference)?;
    let mut found = 0;
    subtract_until(cx.keys, &request.sources, &mut |_, _| {
        found += 1;
        found != request.limit
    });
    cx.out.int(found as i64);
    Ok(())
}

pub const SUNIONCARD: Command = Command {
    name: "sunioncard",
    summary: "Returns the number of members that any of several sets has.",
    since: "8.10.0",
    complexity: "O(N) for sets with N members together",
    args: &[
        Arg::integer("numkeys"),
        Arg::key("key", 0).multiple(),
        Arg::word("approx", "APPROX").optional(),
        Arg::integer("limit").token("LIMIT").optional(),
    ],
    run: Handler::Keys(sunioncard),
    ..SINTERCARD
};
fn sunioncard(cx: &mut Cx) -> Result<(), Error> {
    /// So many sets are compared with each other, which takes no memory. With more that would take too long.
    const COMPARED_MAX: usize = 16;
    let mut request = CountRequest::parse(cx, Op::Union)?;
    let limit = if request.limit == 0 { usize::MAX } else { request.limit };
    let count = if request.is_approximate {
        estimate(cx, &request.sources)
    } else if request.sources.len() > COMPARED_MAX {
        let (mut union, thresholds) = (Set::new(), &cx.settings.thresholds);
        for source in &request.sources {
            for member in set(cx.keys, source.key).into_iter().flat_map(|set| set.iter()) {
                if union.len() == limit {
                    break;
                }
                union.insert(&member, thresholds);
            }
        }
        union.len()
    } else {
        // The members of each set that none before it has; those of the first, which has most, need no look at others.
        request.sources.sort_by_key(|source| std::cmp::Reverse(source.len));
        let mut found = request.sources[0].len;
        for at in 1..request.sources.len() {
            request.sources[..=at].rotate_right(1);
            if found < limit {
                subtract_until(cx.keys, &request.sources[..=at], &mut |_, _| {
                    found += 1;
                    found < limit
                });
            }
        }
        found
    };
    cx.out.int(count.min(limit) as i64);
    Ok(())
}

/// The size of a union as a HyperLogLog tells it: with a standard error of 0.81 percent, in 16 KiB whatever the sizes.
fn estimate(cx: &mut Cx, sources: &[Source<'_>]) -> usize {
    let mut registers = [0; hll::REGISTERS];
    for source in sources {
        for member in set(cx.keys, source.key).into_iter().flat_map(|set| set.iter()) {
            let (index, count) = hll::place(&member);
            let register = &mut registers[hll::position(index)];
            *register = count.max(*register);
        }
    }
    hll::count_registers(&registers) as usize
}

pub static COMMANDS: &[Command] =
    &[SINTER, SUNION, SDIFF, SINTERSTORE, SUNIONSTORE, SDIFFSTORE, SINTERCARD, SDIFFCARD, SUNIONCARD];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    const SETS: [&str; 3] = ["SADD a 1 2 3 4", "SADD b 2 3 4 5", "SADD c 3 x"];

    fn with(line: &str) -> String {
        run(&[SETS[0], SETS[1], SETS[2], line])
    }

    #[test]
    fn replies() {
        assert_eq!(with("SINTER a b c"), "*1\r\n$1\r\n3\r\n");
        assert_eq!(with("SINTER a b none"), "*0\r\n");
        assert_eq!(with("SDIFF a b"), "*1\r\n$1\r\n1\r\n");
        assert_eq!(with("SUNION a b"), "*5\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n$1\r\n4\r\n$1\r\n5\r\n");
        assert_eq!(with("SINTERCARD 2 a b") + &with("SINTERCARD 2 a b LIMIT 2"), ":3\r\n:2\r\n");
        assert_eq!(with("SINTERCARD 9 a"), "-ERR Number of keys can't be greater than number of args\r\n");
        assert_eq!(
            run(&["SET s x", "SINTER none s"]),
            "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
        );
    }

    #[test]
    fn members_are_counted() {
        let count = |line: &str| with(line).trim_start_matches(':').trim_end().to_string();
        assert_eq!(count("SDIFFCARD 2 a b") + &count("SDIFFCARD 3 c a b"), "11");
        assert_eq!(count("SDIFFCARD 2 a none") + &count("SDIFFCARD 2 a none LIMIT 3"), "43");
        assert_eq!(count("SUNIONCARD 3 a b c") + &count("SUNIONCARD 4 a b a none"), "65");
        assert_eq!(count("SUNIONCARD 2 a b LIMIT 3") + &count("SUNIONCARD 2 none c LIMIT 1"), "31");
        assert_eq!(count("SUNIONCARD 3 a b c APPROX") + &count("SUNIONCARD 3 a b c LIMIT 2 APPROX"), "62");
        assert_eq!(count("SDIFFCARD 2 a b APPROX"), "-ERR syntax error");
        assert_eq!(count("SUNIONCARD 0 a"), "-ERR numkeys should be greater than 0");
        assert_eq!(count("SUNIONCARD 1 a LIMIT -1"), "-ERR LIMIT can't be negative");
    }

    #[test]
    fn results_replace_their_target() {
        let mut r = Runner::default();
        r.all(&SETS);
        assert_eq!(r.all(&["EXPIRE a 100", "SUNIONSTORE a a c", "TTL a"]), ":-1\r\n");
        assert_eq!(r.run("SCARD a"), ":5\r\n");
        assert_eq!(r.all(&["SINTERSTORE a b none", "EXISTS a"]), ":0\r\n");
        assert_eq!(r.all(&["SET str x", "SDIFFSTORE str b c", "SCARD str"]), ":3\r\n");
    }

    #[test]
    fn large_sets_go_in_chunks() {
        let mut r = Runner::default();
        for i in 0..5000 {
            r.run(&format!("SADD big m{i}"));
            if i % 7 == 0 {
                r.run(&format!("SADD some m{i} other{i}"));
            }
        }
        assert_eq!(r.run("SINTERCARD 2 big some"), ":715\r\n");
        assert_eq!(r.run("SDIFFCARD 2 big some") + &r.run("SUNIONCARD 2 big some"), ":4285\r\n:5715\r\n");
        assert_eq!(r.run("SDIFFSTORE d big some"), ":4285\r\n");
        assert_eq!(r.run("SUNIONSTORE d big some"), ":5715\r\n");
    }
}
