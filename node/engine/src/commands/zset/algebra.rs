//! Union, intersection and difference of sorted sets and sets.

use super::{BASE, reply_members};
use crate::Error;
use crate::commands::algebra::{
    Aggregate, Allowed, Source, intersect, sources, subtract, view, weighted, work,
};
use crate::commands::collection::at_least;
use crate::execute::command_context::Cx;
use crate::keys::Collection;
use crate::keys::size_limit::BUILT;
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::number::parse_f64;
use hashbrown::hash_table::{Entry, HashTable};
use smallvec::SmallVec;
use storage::ZSet;

/// A copy of a member. Most are short enough to need no allocation.
type Member = SmallVec<[u8; 22]>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Op {
    Union,
    Intersection,
    Difference,
}

/// What becomes of the result; decides which options there are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Use {
    Reply,
    Store,
    Count,
}

/// The arguments of this family.
struct Request<'a> {
    sources: Vec<Source<'a>>,
    aggregate: Aggregate,
    with_scores: bool,
    /// Of ZINTERCARD; 0: none.
    limit: usize,
}

impl<'a> Request<'a> {
    /// Parses from `numkeys` at argument `at` on, and looks at the sources.
    fn parse(cx: &mut Cx<'a, '_>, at: usize, op: Op, purpose: Use) -> Result<Request<'a>, Error> {
        let args = cx.args;
        let numkeys = cx.int(at)?;
        if numkeys < 1 {
            let name = String::from_utf8_lossy(args[0]).to_lowercase();
            return Err(Error::err(&format!("at least 1 input key is needed for '{name}' command")));
        }
        let first = at + 1;
        let end =
            usize::try_from(numkeys).ok().filter(|n| *n <= args.len() - first).ok_or(Error::Syntax)? + first;
        let sources = sources(cx.keys, &args[first..end], Allowed::Both)?;
        let mut request = Request { sources, aggregate: Aggregate::Sum, with_scores: false, limit: 0 };
        let mut i = end;
        while i < args.len() {
            i += request.option(cx, i, op, purpose)?;
        }
        let work = work(&request.sources, op == Op::Intersection).saturating_mul(BUILT);
        cx.keys.size_limit.check(if request.limit == 0 { work } else { work.min(request.limit) })?;
        Ok(request)
    }

    /// Takes the option at argument `i`; returns how many arguments it has.
    fn option(&mut self, cx: &Cx, i: usize, op: Op, purpose: Use) -> Result<usize, Error> {
        let left = cx.args.len() - i;
        let is_weighted = op != Op::Difference && purpose != Use::Count;
        if is_weighted && left > self.sources.len() && cx.is_word(i, "WEIGHTS") {
            for (source, text) in self.sources.iter_mut().zip(&cx.args[i + 1..]) {
                source.weight = parse_f64(text).ok_or(Error::text("ERR weight value is not a float"))?;
            }
            return Ok(1 + self.sources.len());
        }
        if is_weighted && left >= 2 && cx.is_word(i, "AGGREGATE") {
            let is_counted = cx.is_word(i + 1, "COUNT");
            self.sources.iter_mut().for_each(|source| source.is_counted = is_counted);
            self.aggregate = match () {
                () if is_counted => Aggregate::Sum,
                () if cx.is_word(i + 1, "SUM") => Aggregate::Sum,
                () if cx.is_word(i + 1, "MIN") => Aggregate::Min,
                () if cx.is_word(i + 1, "MAX") => Aggregate::Max,
                () => return Err(Error::Syntax),
            };
            return Ok(2);
        }
        if purpose == Use::Reply && cx.is_word(i, "WITHSCORES") {
            self.with_scores = true;
            return Ok(1);
        }
        if purpose == Use::Count && left >= 2 && cx.is_word(i, "LIMIT") {
            self.limit = at_least(cx, i + 1, 0, "ERR LIMIT can't be negative")?;
            return Ok(2);
        }
        Err(Error::Syntax)
    }

    /// The result by score, then by member.
    fn compute(&self, cx: &mut Cx, op: Op) -> Vec<(Member, f64)> {
        let mut result = Vec::new();
        let mut take = |member: Vec<u8>, score: f64| result.push((member.into(), score));
        match op {
            Op::Union => result = self.unite(cx),
            Op::Difference => subtract(cx.keys, &self.sources, &mut take),
            Op::Intersection => intersect(cx.keys, &self.sources, self.aggregate, &mut |member, score| {
                take(member, score);
                true
            }),
        }
        // The members of each source come in order, and this way of sorting merges such runs.
        result.sort_by(|a, b| (a.1, &*a.0).partial_cmp(&(b.1, &*b.0)).expect("a score is a number"));
        result
    }

    /// The members of all sources, in the order in which they are first met.
    fn unite(&self, cx: &mut Cx) -> Vec<(Member, f64)> {
        let keyspace = &cx.keys.engine.keyspace;
        let mut ordered = self.sources.clone();
        // Sums of floats depend on their order: this one is Redis's.
        ordered.sort_by_key(|s| s.len);
        let least = ordered.last().map_or(0, |largest| largest.len);
        let mut all: Vec<(Member, f64)> = Vec::with_capacity(least);
        let mut places = HashTable::<usize>::with_capacity(least);
        for source in ordered {
            let Some(members) = view(cx.keys, source.key) else { continue };
            members.for_each(&mut |member, score| {
                let score = weighted(source, score);
                let hash_of = |at: &usize| keyspace.hash(&all[*at].0);
                match places.entry(keyspace.hash(member), |at| *all[*at].0 == *member, hash_of) {
                    Entry::Occupied(at) => all[*at.get()].1 = self.aggregate.join(all[*at.get()].1, score),
                    Entry::Vacant(place) => {
                        place.insert(all.len());
                        all.push((Member::from_slice(member), score));
                    }
                }
            });
        }
        all
    }
}

const AGGREGATE: Arg = Arg::one_of(
    "aggregate",
    &[
        Arg::word("sum", "SUM"),
        Arg::word("min", "MIN"),
        Arg::word("max", "MAX"),
        Arg::word("count", "COUNT").since("8.8.0"),
    ],
)
.token("AGGREGATE")
.optional();
const HISTORY: &[(&str, &str)] = &[("8.8.0", "`AGGREGATE` may be `COUNT`.")];

pub const ZUNION: Command = Command {
    name: "zunion",
    summary: "Returns the members that any of several sorted sets has.",
    since: "6.2.0",
    complexity: "O(N+M*log(M)) for sets with N members together, and M in the result",
    arity: -3,
    flags: flag::READONLY | flag::MOVABLE_KEYS,
    keys: &[KeySpec::counted(1, key::RO | key::ACCESS)],
    args: &[
        Arg::integer("numkeys"),
        Arg::key("key", 0).multiple(),
        Arg::integer("weight").token("WEIGHTS").optional().multiple(),
        AGGREGATE,
        Arg::word("withscores", "WITHSCORES").optional(),
    ],
    history: HISTORY,
    run: Handler::Keys(|cx| reply(cx, Op::Union)),
    ..BASE
};

pub const ZINTER: Command = Command {
    name: "zinter",
    summary: "Returns the members that all of several sorted sets have.",
    since: "6.2.0",
    complexity: "O(N*K+M*log(M)) at most, for K sets of which the smallest has N members, and M in the result",
    arity: -3,
    flags: flag::READONLY | flag::MOVABLE_KEYS,
    keys: &[KeySpec::counted(1, key::RO | key::ACCESS)],
    args: &[
        Arg::integer("numkeys"),
        Arg::key("key", 0).multiple(),
        Arg::integer("weight").token("WEIGHTS").optional().multiple(),
        AGGREGATE,
        Arg::word("withscores", "WITHSCORES").optional(),
    ],
    history: HISTORY,
    run: Handler::Keys(|cx| reply(cx, Op::Intersection)),
    ..BASE
};

pub const ZDIFF: Command = Command {
    name: "zdiff",
    summary: "Returns the members of the first sorted set that no other has.",
    since: "6.2.0",
    complexity: "O(L+(N-K)*log(N)) at most, for L members together, N in the first set and K in the result",
    arity: -3,
    flags: flag::READONLY | flag::MOVABLE_KEYS,
    keys: &[KeySpec::counted(1, key::RO | key::ACCESS)],
    args: &[
        Arg::integer("numkeys"),
        Arg::key("key", 0).multiple(),
        Arg::word("withscores", "WITHSCORES").optional(),
    ],
    run: Handler::Keys(|cx| reply(cx, Op::Difference)),
    ..BASE
};
fn reply(cx: &mut Cx, op: Op) -> Result<(), Error> {
    let request = Request::parse(cx, 1, op, Use::Reply)?;
    let result = request.compute(cx, op);
    reply_members(cx.out, result.iter().map(|(m, s)| (&m[..], *s)), request.with_scores);
    Ok(())
}

pub const ZUNIONSTORE: Command = Command {
    name: "zunionstore",
    summary: "Stores the members that any of several sorted sets has in a key.",
    since: "2.0.0",
    complexity: "O(N+M*log(M)) for sets with N members together, and M in the result",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
    keys: &[KeySpec::one(1, key::OW | key::UPDATE), KeySpec::counted(2, key::RO | key::ACCESS)],
    args: &[
        Arg::key("destination", 0),
        Arg::integer("numkeys"),
        Arg::key("key", 1).multiple(),
        Arg::integer("weight").token("WEIGHTS").optional().multiple(),
        AGGREGATE,
    ],
    history: HISTORY,
    run: Handler::Keys(|cx| store(cx, Op::Union, "zunionstore")),
    ..BASE
};

pub const ZINTERSTORE: Command = Command {
    name: "zinterstore",
    summary: "Stores the members that all of several sorted sets have in a key.",
    since: "2.0.0",
    complexity: "O(N*K+M*log(M)) at most, for K sets of which the smallest has N members, and M in the result",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
    keys: &[KeySpec::one(1, key::OW | key::UPDATE), KeySpec::counted(2, key::RO | key::ACCESS)],
    args: &[
        Arg::key("destination", 0),
        Arg::integer("numkeys"),
        Arg::key("key", 1).multiple(),
        Arg::integer("weight").token("WEIGHTS").optional().multiple(),
        AGGREGATE,
    ],
    history: HISTORY,
    run: Handler::Keys(|cx| store(cx, Op::Intersection, "zinterstore")),
    ..BASE
};

pub const ZDIFFSTORE: Command = Command {
    name: "zdiffstore",
    summary: "Stores the members of the first sorted set that no other has in a key.",
    since: "6.2.0",
    complexity: "O(L+(N-K)*log(N)) at most, for L members together, N in the first set and K in the result",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
    keys: &[KeySpec::one(1, key::OW | key::UPDATE), KeySpec::counted(2, key::RO | key::ACCESS)],
    args: &[Arg::key("destination", 0), Arg::integer("numkeys"), Arg::key("key", 1).multiple()],
    run: Handler::Keys(|cx| store(cx, Op::Difference, "zdiffstore")),
    ..BASE
};
fn store(cx: &mut Cx, op: Op, event: &'static str) -> Result<(), Error> {
    let target = cx.args[1];
    let request = Request::parse(cx, 2, op, Use::Store)?;
    let result = request.compute(cx, op);
    let members = || result.iter().map(|(member, score)| (&member[..], *score));
    if result.is_empty() {
        cx.keys.delete(target);
    } else {
        let set = ZSet::of_sorted(members(), &cx.settings.thresholds).expect("a result has each member once");
        cx.keys.store(target, set.into_value(), None);
        cx.keys.changed(target, notify::ZSET, event);
    }
    // AGGREGATE COUNT
    if request.sources.iter().any(|source| source.is_counted) {
        super::replay_whole(cx, target, members());
    }
    cx.out.int(result.len() as i64);
    Ok(())
}

pub const ZINTERCARD: Command = Command {
    name: "zintercard",
    summary: "Returns the number of members that all of several sorted sets have.",
    since: "7.0.0",
    complexity: "O(N*K) at most, for K sets of which the smallest has N members",
    arity: -3,
    flags: flag::READONLY | flag::MOVABLE_KEYS,
    keys: &[KeySpec::counted(1, key::RO | key::ACCESS)],
    args: &[
        Arg::integer("numkeys"),
        Arg::key("key", 0).multiple(),
        Arg::integer("limit").token("LIMIT").optional(),
    ],
    run: Handler::Keys(zintercard),
    ..BASE
};
fn zintercard(cx: &mut Cx) -> Result<(), Error> {
    let request = Request::parse(cx, 1, Op::Intersection, Use::Count)?;
    let mut found = 0;
    intersect(cx.keys, &request.sources, request.aggregate, &mut |_, _| {
        found += 1;
        found != request.limit
    });
    cx.out.int(found as i64);
    Ok(())
}

pub static COMMANDS: &[Command] = &[ZUNION, ZINTER, ZDIFF, ZUNIONSTORE, ZINTERSTORE, ZDIFFSTORE, ZINTERCARD];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    /// A reply as words.
    fn with(line: &str) -> String {
        let reply = run(&["ZADD a 1 x 2 y 3 z", "ZADD b 10 y 20 z 30 w", "SADD s x y", line]);
        let words = reply.split("\r\n").filter(|w| !w.starts_with(['*', '$']) && !w.is_empty());
        words.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn replies() {
        assert_eq!(with("ZUNION 2 a b WITHSCORES"), "x 1 y 12 z 23 w 30");
        assert_eq!(with("ZUNION 2 a b WEIGHTS 2 1 AGGREGATE MAX WITHSCORES"), "x 2 y 10 z 20 w 30");
        assert_eq!(with("ZINTER 3 a b s WITHSCORES"), "y 13");
        assert_eq!(with("ZINTER 2 b a AGGREGATE MIN WITHSCORES"), "y 2 z 3");
        assert_eq!(with("ZUNION 3 a b s AGGREGATE COUNT WITHSCORES"), "w 1 x 2 z 2 y 3");
        assert_eq!(with("ZINTER 3 a b s WEIGHTS 2 3 4 AGGREGATE COUNT WITHSCORES"), "y 9");
        assert_eq!(with("ZDIFF 2 a s WITHSCORES"), "z 3");
        assert_eq!(with("ZINTERCARD 2 a b") + &with("ZINTERCARD 2 a b LIMIT 1"), ":2:1");
        assert_eq!(with("ZUNION 1 none"), "");
    }

    #[test]
    fn refusals() {
        assert_eq!(run(&["ZUNION 0 a"]), "-ERR at least 1 input key is needed for 'zunion' command\r\n");
        assert_eq!(run(&["ZUNION 1 a WEIGHTS x"]), "-ERR weight value is not a float\r\n");
        assert_eq!(run(&["ZUNIONSTORE t 1 a WITHSCORES"]), "-ERR syntax error\r\n");
        assert_eq!(run(&["ZDIFF 1 a WEIGHTS 1"]), "-ERR syntax error\r\n");
        assert_eq!(
            run(&["SET str x", "ZINTER 2 none str NONSENSE"]),
            "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
        );
    }

    #[test]
    fn stored() {
        let mut r = Runner::default();
        r.all(&["ZADD a inf x", "ZADD b -inf x 1 y"]);
        assert_eq!(r.all(&["ZUNIONSTORE t 2 a b", "ZSCORE t x"]), "$1\r\n0\r\n");
        assert_eq!(r.all(&["ZUNIONSTORE t 1 a WEIGHTS 0", "ZSCORE t x"]), "$1\r\n0\r\n");
        assert_eq!(r.all(&["ZDIFFSTORE t 2 a b", "EXISTS t"]), ":0\r\n");
        assert_eq!(r.all(&["ZINTERSTORE a 2 a b AGGREGATE MAX", "ZSCORE a x"]), "$3\r\ninf\r\n");
    }

    #[test]
    fn a_union_is_as_one_that_is_added_up_member_by_member() {
        let (mut r, mut rng) = (crate::testing::Runner::default(), crate::Rng::new(3));
        for _ in 0..600 {
            let (key, score, number) = (rng.below(3), rng.below(20), rng.below(300));
            let member = format!("{number}{}", "x".repeat(number as usize % 30));
            r.all(&[&format!("ZINCRBY z{key} {score} {member}"), &format!("ZINCRBY all {score} {member}")]);
        }
        assert_eq!(r.run("ZUNION 4 z0 z1 none z2 WITHSCORES"), r.run("ZRANGE all 0 -1 WITHSCORES"));
    }
}
