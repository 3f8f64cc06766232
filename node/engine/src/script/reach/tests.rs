//! What is proved of scripts, and that no run goes further.

use super::Reach::{AnyKey, Declared, Everything};
use super::{Plan, Reach};
use crate::testing::Runner;
use crate::{Rng, Table};

fn dump(text: &str) -> Vec<u8> {
    mlua::Lua::new().load(text).into_function().unwrap_or_else(|error| panic!("{error}: {text}")).dump(true)
}

fn reach_with(table: &Table, text: &str, argv: &[&[u8]]) -> Reach {
    Plan::of_script(&dump(text), table).bounds(table, &[b"k1", b"k2"], argv).reach
}

fn assert_all(reach: Reach, scripts: &[&str]) {
    let table = Table::new(crate::commands::all());
    scripts
        .iter()
        .for_each(|script| assert_eq!(reach_with(&table, script, &[b"set", b"v"]), reach, "{script}"));
}

#[test]
fn ordinary_styles_are_proved() {
    assert_all(
        Declared,
        &[
            "redis.call('set', KEYS[1], ARGV[1]) return server.pcall('expire', KEYS[1], tonumber(ARGV[2]) * 2)",
            "local key = KEYS[1] local rcall = redis.call rcall('incr', key) rcall('publish', 'c', key .. 'x')",
            "for i = 1, #KEYS do redis.call('set', KEYS[i], ARGV[i]) end",
            "for _, key in ipairs(KEYS) do redis.call('incr', key) end",
            "redis.call('del', unpack(KEYS)) redis.call('rpush', KEYS[1], unpack(ARGV))",
            "local a, b = unpack(KEYS) redis.call('rename', a, b)",
            "local function add(key, ...) return redis.call('sadd', key, ...) end add(KEYS[1], 1) add(KEYS[2], 2, 3)",
            "local key = KEYS[1] local function f(n) if n > 0 then f(n - 1) end redis.call('incr', key) end f(2)",
            "redis.call(ARGV[2] == 'l' and 'lpush' or 'rpush', KEYS[1], 1)",
            "local ok, error = pcall(redis.call, 'incr', KEYS[1])",
            "local some = {} for i = 2, table.getn(KEYS) do table.insert(some, KEYS[i]) end redis.call('del', unpack(some))",
            "redis.call('mset', KEYS[1], 'a', KEYS[2], 'b')",
            "redis.call('zunionstore', KEYS[1], 2, KEYS[1], KEYS[2], 'weights', 1, 2)",
            "redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))",
            "table.sort({}, function(a, b) return a < b end) redis.call('xgroup', 'create', KEYS[1], 'g', '$')",
        ],
    );
}

#[test]
fn other_keys_are_noticed() {
    assert_all(
        AnyKey,
        &[
            "redis.call('set', 'k', 1)",
            "redis.call('set', ARGV[1], 1)",
            "redis.call('set', KEYS[1] .. ':x', 1)",
            "redis.call('set', tostring(KEYS[9]), 1)",
            "redis.call('set', KEYS[9] or 'k', 1)",
            "redis.call('mset', KEYS[1], 'a', 'k', 'b')",
            "redis.call('del', KEYS[1], unpack(ARGV))",
            "redis.call('zunionstore', KEYS[1], 2, KEYS[1], 'k')",
            "redis.call('sort', KEYS[1], 'store', 'k')",
            "redis.call(unpack(ARGV))",
            "KEYS[1] = 'k' redis.call('incr', KEYS[1])",
            "rawset(KEYS, 1, 'k') redis.call('incr', KEYS[1])",
            "local key = KEYS[1] for i = 1, 2 do redis.call('incr', key) key = 'k' end",
            "local key = KEYS[1]; ('x'):gsub('.', function() key = 'k' end) redis.call('incr', key)",
            "local function f(...) arg[1][1] = 'k' end f(KEYS) redis.call('incr', KEYS[1])",
            "local _ = setmetatable({}, {__add = function(_, t) t[1] = 'k' end}) + KEYS redis.call('incr', KEYS[1])",
        ],
    );
}

#[test]
fn what_may_be_any_command_is_noticed() {
    assert_all(
        Everything,
        &[
            "redis.call('dbsize')",
            "redis.call('ft.search', 'i', '*')",
            "redis.call('FLUSH' .. 'ALL')",
            "redis.call(KEYS[1])",
            "redis.call('sort', KEYS[1], 'by', 'w*')",
            "redis.call('sort', KEYS[1], 'by', KEYS[1] .. ARGV[1])",
            "ARGV[1] = 'flushall' redis.call(ARGV[1])",
            "table.remove(ARGV, 1) redis.call(ARGV[1])",
            "_G.redis.call('flushall')",
            "loadstring('redis.call(\"flushall\")')()",
            "redis['c' .. 'all']('flushall')",
            "for _, f in pairs(redis) do pcall(f, 'flushall') end",
            "coroutine.wrap(redis.call)('flushall')",
            "pcall(pcall, redis.call, 'flushall')",
        ],
    );
}

#[test]
fn commands_from_arguments_are_judged_for_each_call() {
    let table = Table::new(crate::commands::all());
    let reach = |argv: &[&[u8]]| reach_with(&table, "redis.call(ARGV[1], KEYS[1], ARGV[2], ARGV[3])", argv);
    assert_eq!(reach(&[b"hset", b"keys", b"*"]), Declared);
    assert_eq!(reach(&[b"smove", b"to", b"m"]), AnyKey);
    assert_eq!(reach(&[b"sort", b"by", b"w*"]), Everything);
    assert_eq!(reach(&[b"scan"]), Everything);
}

#[test]
fn each_function_of_a_library_is_judged_by_itself() {
    let table = Table::new(crate::commands::all());
    let reaches = |text: &str| {
        let plans = Plan::of_library(&dump(text), ["a", "b"].into_iter(), &table);
        ["a", "b"].map(|name| plans[name].bounds(&table, &[], &[]).reach)
    };
    let apart = "local function count(key) return redis.call('incr', key) end
        redis.register_function{function_name = 'a', callback = function(keys) return count(keys[1]) end, flags = {}}
        redis.register_function('b', function(keys, args) redis.call('del', args[1]) end)";
    assert_eq!(reaches(apart), [Declared, AnyKey]);
    // A key of one call is not declared in the next.
    for (keep, take) in [
        ("last = keys[1]", "last"),
        ("kept.key = keys[1]", "kept.key"),
        ("last = keys", "last[1]"),
        ("last = function() return keys[1] end", "last()"),
    ] {
        let library = format!(
            "local last, kept = nil, {{}} redis.register_function('a', function(keys) {keep} end)
            redis.register_function('b', function() redis.call('incr', {take}) end)"
        );
        assert_eq!(reaches(&library)[1], AnyKey, "{keep}");
    }
    let kept_closure = "local last redis.register_function('b', function() last() end)
        redis.register_function('a', function(keys) last = function() redis.call('incr', keys[1]) end end)";
    assert_eq!(reaches(kept_closure)[1], AnyKey);
}

#[test]
fn long_lists_and_endless_arguments_have_an_end() {
    let long = format!("local t = {{{}}} redis.call('incr', KEYS[1])", "1,".repeat(30_000));
    assert_all(
        Declared,
        &[&long, "local function f(...) return f(1, ...) end redis.call('incr', KEYS[1]) f()"],
    );
}

/// Forms of each sort of phrase. A letter behind `$` stands for a phrase: a statement, a key, a table, a name of a command, a
/// function of a key, what calls a command, a condition. The first three of each have none, but for statements.
const FORMS: &[(char, &[&str])] = &[
    (
        'S',
        &[
            "$R($N, $K)",
            "$R($N, $K)",
            "a = $K",
            "$F($K)",
            "$F($K)",
            "$R('incr', $K)",
            "b = $K",
            "t = $T",
            "n = $N",
            "f = $F",
            "r = $R",
            "a, b = b, a",
            "a, b = unpack($T)",
            "(t)[1] = $K",
            "($T)[$I] = $K",
            "table.insert($T, 1, $K)",
            "a = table.remove($T, 1)",
            "rawset($T, 1, $K)",
            "$S; $S",
            "if $C then $S else $S end",
            "for i = 1, 2 do $S; $S end",
            "for _, a in ipairs({$K, $K}) do $S; if $C then break end end",
            "for _, k in pairs({unpack($T)}) do b = k; $S end",
            "do local a = $K; f = $F; $S end",
            "do local i = 0 repeat local b = $K; $S; i = i + 1 until i > 1 end",
            "pcall(function() $S; error($T) end)",
            "pcall($R, $N, $K)",
            "('x'):gsub('.', function() $S end)",
            "coroutine.wrap(function(t) $S end)($T)",
            "(function(...) local a, t = ...; $S end)($K, $T)",
            "$R('mset', $K, 1, $K, 1)",
            "do local o = {f = function(self, a) $S end}; o:f($K) end",
            "do local _ = setmetatable({}, {__index = function(_, t) $S end})[$T] end",
            "do local function g(a, i) $S; if i then g($K) end end g($K, 1) end",
        ],
    ),
    (
        'K',
        &[
            "a",
            "b",
            "KEYS[1]",
            "KEYS[2]",
            "a",
            "b",
            "($T)[$I]",
            "($C and $K or $K)",
            "'other'",
            "(nil or $K)",
            "(function(...) return ... end)($K)",
            "(select(2, pcall(function() return $K end)))",
            "(select(2, next($T)))",
        ],
    ),
    (
        'T',
        &[
            "t",
            "KEYS",
            "t",
            "{$K, $K}",
            "{unpack($T)}",
            "({$T})[1]",
            "ARGV",
            "($C and $T or $T)",
            "assert($T)",
        ],
    ),
    (
        'N',
        &[
            "n",
            "'incr'",
            "ARGV[1]",
            "n",
            "'incr'",
            "'incr'",
            "ARGV[$I]",
            "($C and $N or $N)",
            "(unpack(ARGV))",
        ],
    ),
    ('F', &["f", "f", "type", "(function(a) $S end)", "(function(k) b = k; $S end)", "({$F})[1]"]),
    (
        'R',
        &[
            "r",
            "redis.pcall",
            "r",
            "r",
            "server.pcall",
            "(function(...) return redis.pcall(...) end)",
            "({$R})[1]",
        ],
    ),
    ('C', &["ARGV[1]", "ARGV[9]", "a == b", "not $C", "($C and $C)"]),
    ('I', &["1", "2", "#KEYS"]),
];

fn write(form: &str, depth: u32, rng: &mut Rng, text: &mut String) {
    let mut parts = form.split('$');
    text.push_str(parts.next().unwrap());
    for part in parts {
        let forms = FORMS.iter().find(|(sort, _)| part.starts_with(*sort)).unwrap().1;
        let count = if depth < 3 { forms.len() } else { 3 };
        write(forms[rng.below(count as u64) as usize], depth + 1, rng, text);
        text.push_str(&part[1..]);
    }
}

#[test]
fn no_random_script_goes_further_than_its_plan() {
    const BEGIN: &str = "local a, b, t, n, r = KEYS[1], KEYS[2], {KEYS[1]}, 'incr', redis.pcall \
        local calls = 0 local f = function(k) r(n, k) end redis.call('set', KEYS[1], 1) do $S end do $S end do $S end $R(n, a) $R(n, t[1])";
    let seeds = std::env::var("SHOAL_TEST_SEEDS").map_or(1500, |seeds| seeds.parse().unwrap());
    let (mut r, mut seen) = (Runner::hot(), [[0; 3]; 3]);
    for seed in 0..seeds {
        let mut script = String::new();
        write(BEGIN, 0, &mut Rng::new(seed), &mut script);
        // Functions that call each other end soon.
        let script =
            script.replace("(function(a) ", "(function(a) $").replace("(function(k) ", "(function(k) $");
        let script = script.replace('$', "calls = calls + 1 if calls > 9 then return end ");
        let argv: &[&[u8]] = &[b"incr", if seed % 2 == 0 { b"decr" } else { b"flushdb" }];
        // FLUSHDB takes the second key for its option.
        let keys: &[&[u8]] = &[b"k1", b"sync"];
        let planned =
            Plan::of_script(&dump(&script), &r.engine.table).bounds(&r.engine.table, keys, argv).reach;
        r.run_args(&[&[b"EVAL", script.as_bytes(), b"2"], keys, argv].concat());
        let reach_of = |command: &str| match command.split(' ').collect::<Vec<_>>()[..] {
            ["flushdb", ..] => Everything,
            ref words if words[1..].iter().all(|word| matches!(*word, "k1" | "sync" | "1")) => Declared,
            _ => AnyKey,
        };
        let reached = r.replayed().concat().split("; ").map(reach_of).max().unwrap();
        assert!(reached <= planned, "seed {seed}: {reached:?}, but {planned:?} was proved of {script}");
        seen[planned as usize][reached as usize] += 1;
    }
    assert!((0..3).all(|reach| seen[reach][reach] > seeds / 1000), "each kind is drawn: {seen:?}");
}
