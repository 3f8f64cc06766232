//! Bloom filters, as RedisBloom 2.8 has them: BF.RESERVE, BF.ADD and what asks for items. The value is in
//! [`storage::value::sketch::bloom`].

use super::{NO_MEMORY, NOT_FOUND, changed, mexists, room};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use crate::text::number::{parse_f64, parse_i64};
use proto::resp::{Reply, percent_g};
use smallvec::SmallVec;
use storage::value::sketch::bloom::{Added, Filter, option};
use storage::{Bloom, BloomParams, Collection};

pub(super) const BASE: Command = Command { group: Group::Bloom, since: "1.0.0", ..Command::BASE };

/// How many times as large the next filter is where neither the command nor the configuration can say so.
const GROWTH_OF_FIXED: u32 = 2;

pub const BF_RESERVE: Command = Command {
    name: "bf.reserve",
    summary: "Creates an empty Bloom filter.",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[
        Arg::key("key", 0),
        Arg::double("error_rate"),
        Arg::integer("capacity"),
        Arg::integer("expansion").token("EXPANSION").optional(),
        Arg::word("nonscaling", "NONSCALING").optional(),
    ],
    run: Handler::Keys(reserve),
    ..BASE
};
fn reserve(cx: &mut Cx) -> Result<(), Error> {
    let (key, args) = (cx.args[1], cx.args);
    let params = reserve_options(cx)?;
    match cx.keys.peek(key).map(|entry| Bloom::of(entry.value()).is_some()) {
        None => {}
        Some(true) => return Err(Error::text("ERR item exists")),
        Some(false) => return Err(Error::WrongType),
    }
    let bloom = Bloom::with(&params, room(cx)()).ok_or(NO_MEMORY)?;
    cx.keys.store(key, bloom.into_value(), None);
    changed(cx, key, 1);
    if params.is_fixed {
        cx.replay(&[args[0], key, args[2], args[3], b"NONSCALING"]);
    } else if find_word(cx, "EXPANSION").is_none() {
        // A replica may have another default.
        let growth = params.growth.to_string();
        cx.replay(&[args[0], key, args[2], args[3], b"EXPANSION", growth.as_bytes()]);
    }
    cx.out.ok();
    Ok(())
}

fn reserve_options(cx: &Cx) -> Result<BloomParams, Error> {
    let args = cx.args;
    if args.len() > 7 {
        return Err(wrong_arity(cx));
    }
    let error_rate = parse_f64(args[2]).ok_or(Error::text("ERR bad error rate"))?;
    if error_rate <= 0.0 || error_rate >= 1.0 {
        return Err(Error::text("ERR (0 < error rate range < 1) "));
    }
    let capacity = parse_i64(args[3]).ok_or(Error::text("ERR bad capacity"))?;
    if capacity <= 0 {
        return Err(Error::text("ERR (capacity should be larger than 0)"));
    }
    let is_fixed = find_word(cx, "NONSCALING").is_some()
        || cx.settings.bloom.is_fixed && find_word(cx, "EXPANSION").is_none();
    let growth = match find_word(cx, "EXPANSION") {
        None if is_fixed => GROWTH_OF_FIXED,
        None => cx.settings.bloom.growth,
        Some(at) if at + 1 == args.len() => return Err(Error::text("ERR no expansion")),
        Some(_) if is_fixed => return Err(Error::text("Nonscaling filters cannot expand")),
        Some(at) => match parse_i64(args[at + 1]) {
            Some(..=0) => return Err(Error::text("ERR expansion should be greater or equal to 1")),
            growth => parse_growth(growth).ok_or(Error::text("ERR bad expansion"))?,
        },
    };
    Ok(BloomParams { capacity: capacity as u64, error_rate, growth, is_fixed })
}
/// Where an option of BF.RESERVE is. As there, words that are none are passed over.
fn find_word(cx: &Cx, word: &str) -> Option<usize> {
    (4..cx.args.len()).find(|i| cx.is_word(*i, word))
}
fn parse_growth(growth: Option<i64>) -> Option<u32> {
    growth.and_then(|growth| u32::try_from(growth).ok()).filter(|growth| *growth > 0)
}

/// What became of the items of one command.
type Results = SmallVec<[Added; 8]>;

/// Adds items up to one for which there is no room in a filter that does not grow.
fn add_all(bloom: &mut Bloom, items: &[&[u8]], room: &impl Fn() -> u64) -> Results {
    let mut results = Results::new();
    for item in items {
        results.push(bloom.add(item, room));
        if results.last() == Some(&Added::Full) {
            break;
        }
    }
    results
}

/// Adds items to the filter at a key, which is made with `params` where there is none. `None`: it is not made.
fn insert_items(cx: &mut Cx, items: &[&[u8]], params: Option<&BloomParams>) -> Result<Results, Error> {
    let key = cx.args[1];
    cx.keys.size_limit.check(items.len())?;
    let room = room(cx);
    let there = cx.keys.update(key, |bloom: &mut Bloom| add_all(bloom, items, &room))?;
    let (results, created) = match there {
        Some(results) => (results, None),
        None => {
            let params = params.ok_or(NOT_FOUND)?;
            let mut bloom = Bloom::with(params, room()).ok_or(NO_MEMORY)?;
            let results = add_all(&mut bloom, items, &room);
            cx.keys.store(key, bloom.into_value(), None);
            (results, Some(params))
        }
    };
    let new: SmallVec<[&[u8]; 8]> = items
        .iter()
        .zip(&results)
        .filter(|(_, result)| **result == Added::New)
        .map(|(item, _)| *item)
        .collect();
    if !new.is_empty() {
        cx.keys.note_added(key, &new);
        changed(cx, key, new.len());
        if created.is_some() || results.contains(&Added::TooLarge) {
            replay_insertion(cx, &new, created);
        }
    }
    Ok(results)
}

/// Replays what was added, and with what a filter was made: a replica may have other defaults, and room where there was none here.
fn replay_insertion(cx: &mut Cx, new: &[&[u8]], created: Option<&BloomParams>) {
    let mut args: Vec<&[u8]> = vec![b"BF.INSERT", cx.args[1]];
    let numbers;
    if let Some(params) = created {
        let BloomParams { capacity, error_rate, growth, is_fixed } = params;
        numbers = [capacity.to_string(), format!("{error_rate:e}"), growth.to_string()];
        for (word, number) in ["CAPACITY", "ERROR", "EXPANSION"].iter().zip(&numbers) {
            args.extend([word.as_bytes(), number.as_bytes()]);
        }
        if *is_fixed {
            args.push(b"NONSCALING");
        }
    }
    args.push(b"ITEMS");
    args.extend(new);
    cx.replay(&args);
}

fn reply_added(out: &mut Reply, result: Added) {
    match result {
        Added::New => out.bool(true),
        Added::Known => out.bool(false),
        Added::Full => out.error("ERR non scaling filter is full"),
        Added::TooLarge => out.error("ERR problem inserting into filter"),
    }
}
fn reply_all(out: &mut Reply, results: &Results) {
    out.array(results.len());
    results.iter().for_each(|result| reply_added(out, *result));
}

pub const BF_ADD: Command = Command {
    name: "bf.add",
    summary: "Adds an item to a Bloom filter. The filter is created if it does not exist.",
    complexity: "O(k) where k is the number of bits that an item sets",
    arity: 3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[Arg::key("key", 0), Arg::string("item")],
    run: Handler::Keys(add),
    ..BASE
};
fn add(cx: &mut Cx) -> Result<(), Error> {
    let results = insert_items(cx, &cx.args[2..], Some(&cx.settings.bloom))?;
    reply_added(cx.out, results[0]);
    Ok(())
}

pub const BF_MADD: Command = Command {
    name: "bf.madd",
    summary: "Adds items to a Bloom filter. The filter is created if it does not exist.",
    complexity: "O(k * n) where k is the number of bits that an item sets and n the number of items",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[Arg::key("key", 0), Arg::string("item").multiple()],
    run: Handler::Keys(madd),
    ..BASE
};
fn madd(cx: &mut Cx) -> Result<(), Error> {
    let results = insert_items(cx, &cx.args[2..], Some(&cx.settings.bloom))?;
    reply_all(cx.out, &results);
    Ok(())
}

pub const BF_INSERT: Command = Command {
    name: "bf.insert",
    summary: "Adds items to a Bloom filter, which is created as the options say if it does not exist.",
    complexity: "O(k * n) where k is the number of bits that an item sets and n the number of items",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[
        Arg::key("key", 0),
        Arg::integer("capacity").token("CAPACITY").optional(),
        Arg::double("error").token("ERROR").optional(),
        Arg::integer("expansion").token("EXPANSION").optional(),
        Arg::word("nocreate", "NOCREATE").optional(),
        Arg::word("nonscaling", "NONSCALING").optional(),
        Arg::string("item").token("ITEMS").multiple(),
    ],
    run: Handler::Keys(insert),
    ..BASE
};
fn insert(cx: &mut Cx) -> Result<(), Error> {
    let (params, first) = insert_options(cx)?;
    let results = insert_items(cx, &cx.args[first..], params.as_ref())?;
    reply_all(cx.out, &results);
    Ok(())
}

/// The options of BF.INSERT, and where its items begin. Without `params` no filter is created.
///
/// As there, an option is told by its first letters.
fn insert_options(cx: &Cx) -> Result<(Option<BloomParams>, usize), Error> {
    const BAD: Error = Error::text("Bad argument received");
    let mut params = cx.settings.bloom;
    let mut is_fixed_by_default = std::mem::take(&mut params.is_fixed);
    let (mut may_create, mut at) = (true, 2);
    loop {
        let word = cx.args.get(at).ok_or_else(|| wrong_arity(cx))?.to_ascii_lowercase();
        let operand = || cx.args.get(at + 1).copied().ok_or_else(|| wrong_arity(cx));
        match word[..] {
            [b'i', ..] if at + 1 == cx.args.len() => return Err(wrong_arity(cx)),
            [b'i', ..] => break,
            [b'e', b'r', ..] => {
                params.error_rate = parse_f64(operand()?).ok_or(Error::text("Bad error rate"))?
            }
            [b'e', ..] => {
                let growth = parse_i64(operand()?).ok_or(Error::text("Bad expansion"))?;
                params.growth = parse_growth(Some(growth)).unwrap_or(0);
                is_fixed_by_default = false;
            }
            [b'c', ..] => {
                let capacity = parse_i64(operand()?).ok_or(Error::text("Bad capacity"))?;
                params.capacity = capacity.max(0) as u64;
            }
            [b'n', _, b'c', ..] => may_create = false,
            [b'n', ..] => params.is_fixed = true,
            _ => return Err(Error::text("Unknown argument received")),
        }
        at += if word[0] == b'n' { 1 } else { 2 };
    }
    params.is_fixed |= is_fixed_by_default;
    let BloomParams { capacity, error_rate, growth, .. } = params;
    if capacity == 0 || growth == 0 || error_rate <= 0.0 || error_rate >= 1.0 {
        return Err(BAD);
    }
    Ok((may_create.then_some(params), at + 1))
}

pub const BF_EXISTS: Command = Command {
    name: "bf.exists",
    summary: "Tells whether an item was added to a Bloom filter, with a chance of a wrong yes.",
    complexity: "O(k) where k is the number of bits that an item sets",
    arity: 3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::string("item")],
    run: Handler::Keys(exists),
    ..BASE
};
fn exists(cx: &mut Cx) -> Result<(), Error> {
    // A key that holds something else has no items either.
    let bloom = cx.keys.read_as::<Bloom>(cx.args[1]).ok().flatten();
    cx.out.bool(bloom.is_some_and(|bloom| bloom.contains(cx.args[2])));
    Ok(())
}

pub const BF_MEXISTS: Command = Command {
    name: "bf.mexists",
    summary: "Tells of each item whether it was added to a Bloom filter, with a chance of a wrong yes.",
    complexity: "O(k * n) where k is the number of bits that an item sets and n the number of items",
    arity: -3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::string("item").multiple()],
    run: Handler::Keys(|cx| mexists(cx, Bloom::contains)),
    ..BASE
};

pub const BF_CARD: Command = Command {
    name: "bf.card",
    summary: "Returns how many different items were added to a Bloom filter.",
    since: "2.4.4",
    arity: 2,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(card),
    ..BASE
};
fn card(cx: &mut Cx) -> Result<(), Error> {
    let items = cx.keys.read_as::<Bloom>(cx.args[1])?.map_or(0, Bloom::items);
    cx.out.int(items as i64);
    Ok(())
}

pub const BF_INFO: Command = Command {
    name: "bf.info",
    summary: "Returns information about a Bloom filter.",
    arity: -2,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[
        Arg::key("key", 0),
        Arg::one_of(
            "single_value",
            &[
                Arg::word("capacity", "CAPACITY"),
                Arg::word("size", "SIZE"),
                Arg::word("filters", "FILTERS"),
                Arg::word("items", "ITEMS"),
                Arg::word("expansion", "EXPANSION"),
            ],
        )
        .optional(),
    ],
    run: Handler::Keys(info),
    ..BASE
};
fn info(cx: &mut Cx) -> Result<(), Error> {
    const WORDS: [&str; 5] = ["CAPACITY", "SIZE", "FILTERS", "ITEMS", "EXPANSION"];
    if cx.args.len() > 3 {
        return Err(wrong_arity(cx));
    }
    let bloom = cx.keys.read_as::<Bloom>(cx.args[1])?.ok_or(NOT_FOUND)?;
    let growth = (!bloom.is_fixed()).then_some(bloom.growth().into());
    let fields = [
        ("Capacity", Some(bloom.capacity())),
        ("Size", Some(size_in_redis(bloom))),
        ("Number of filters", Some(bloom.filters().len() as u64)),
        ("Number of items inserted", Some(bloom.items())),
        ("Expansion rate", growth),
    ];
    if cx.args.len() == 2 {
        cx.out.map(fields.len());
        fields.iter().for_each(|field| reply_field(cx.out, field, true));
        return Ok(());
    }
    let asked = WORDS.iter().position(|word| cx.is_word(2, word));
    let asked = asked.ok_or(Error::text("Invalid information value"))?;
    // The name only where it can be told from the value.
    let is_map = cx.out.is_resp3();
    if is_map {
        cx.out.map(1)
    } else {
        cx.out.array(1)
    }
    reply_field(cx.out, &fields[asked], is_map);
    Ok(())
}
fn reply_field(out: &mut Reply, (name, value): &(&str, Option<u64>), is_named: bool) {
    if is_named {
        out.simple(name);
    }
    match value {
        Some(value) => out.int(*value as i64),
        None => out.null(),
    }
}
/// What a filter takes in RedisBloom. MEMORY USAGE says what it takes here.
fn size_in_redis(bloom: &Bloom) -> u64 {
    const CHAIN: u64 = 32;
    const FILTER: u64 = 64;
    CHAIN + FILTER * bloom.filters().len() as u64 + bloom.byte_len()
}

pub const BF_DEBUG: Command = Command {
    name: "bf.debug",
    summary: "Returns how each filter of a Bloom filter was made.",
    arity: 2,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(debug),
    ..BASE
};
fn debug(cx: &mut Cx) -> Result<(), Error> {
    let bloom = cx.keys.read_as::<Bloom>(cx.args[1])?.ok_or(NOT_FOUND)?;
    cx.out.array(1 + bloom.filters().len());
    cx.out.bulk(format!("size:{}", bloom.items()).as_bytes());
    let hash_bits = if bloom.options() & option::HASH_64 != 0 { 64 } else { 32 };
    for Filter { capacity, error_rate, hashes, bits, items, bytes, .. } in bloom.filters() {
        let (len, error_rate) = (bytes.len(), percent_g(*error_rate, 6));
        let text = format!(
            "bytes:{len} bits:{bits} hashes:{hashes} hashwidth:{hash_bits} capacity:{capacity} size:{items} ratio:{error_rate}"
        );
        cx.out.bulk(text.as_bytes());
    }
    Ok(())
}

pub static COMMANDS: &[Command] =
    &[BF_RESERVE, BF_ADD, BF_MADD, BF_INSERT, BF_EXISTS, BF_MEXISTS, BF_CARD, BF_INFO, BF_DEBUG];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";

    #[test]
    fn items_are_added_once_and_found() {
        let mut r = Runner::default();
        assert_eq!(r.all(&["BF.ADD k a", "BF.ADD k a"]), ":0\r\n");
        assert_eq!(r.run("BF.MADD k a b b"), "*3\r\n:0\r\n:1\r\n:0\r\n");
        assert_eq!(r.run("BF.EXISTS k b"), ":1\r\n");
        assert_eq!(r.run("BF.MEXISTS k a x"), "*2\r\n:1\r\n:0\r\n");
        assert_eq!(r.run("BF.CARD k"), ":2\r\n");
        assert_eq!(r.run("TYPE k"), "+MBbloom--\r\n");
        assert_eq!(r.run("OBJECT ENCODING k"), "$3\r\nraw\r\n");
    }

    #[test]
    fn what_is_no_filter() {
        assert_eq!(run(&["BF.EXISTS k a"]), ":0\r\n");
        assert_eq!(run(&["BF.CARD k"]), ":0\r\n");
        assert_eq!(run(&["BF.INFO k"]), "-ERR not found\r\n");
        assert_eq!(run(&["SET k v", "BF.MEXISTS k a b"]), "*2\r\n:0\r\n:0\r\n");
        for line in ["BF.ADD k a", "BF.CARD k", "BF.INFO k", "BF.RESERVE k 0.1 10", "BF.INSERT k ITEMS a"] {
            assert_eq!(run(&["SET k v", line]), WRONG_TYPE, "{line}");
        }
        assert_eq!(run(&["BF.ADD k a", "GET k"]), WRONG_TYPE);
    }

    #[test]
    fn the_options_of_reserve() {
        for (options, reply) in [
            ("0.01 100", "+OK\r\n"),
            ("0.01 100 EXPANSION 4 whatever", "+OK\r\n"),
            ("0.01 100 NONSCALING", "+OK\r\n"),
            ("x 100", "-ERR bad error rate\r\n"),
            ("1 100", "-ERR (0 < error rate range < 1) \r\n"),
            ("0.01 x", "-ERR bad capacity\r\n"),
            ("0.01 0", "-ERR (capacity should be larger than 0)\r\n"),
            ("0.01 100 EXPANSION", "-ERR no expansion\r\n"),
            ("0.01 100 EXPANSION x", "-ERR bad expansion\r\n"),
            ("0.01 100 EXPANSION 0", "-ERR expansion should be greater or equal to 1\r\n"),
            ("0.01 100 NONSCALING EXPANSION 2", "-Nonscaling filters cannot expand\r\n"),
            ("0.01 1000000000000", "-ERR Insufficient memory to create filter\r\n"),
            ("0.01 100 a b c d", "-ERR wrong number of arguments for 'bf.reserve' command\r\n"),
        ] {
            assert_eq!(run(&[&format!("BF.RESERVE k {options}")]), reply, "{options}");
        }
        assert_eq!(run(&["BF.ADD k a", "BF.RESERVE k 0.01 100"]), "-ERR item exists\r\n");
    }

    #[test]
    fn the_options_of_insert() {
        let full = "-ERR non scaling filter is full\r\n";
        assert_eq!(
            run(&["BF.INSERT k NONSCALING CAPACITY 2 ITEMS a b c d"]),
            format!("*3\r\n:1\r\n:1\r\n{full}")
        );
        assert_eq!(run(&["BF.INSERT k NONSCALING CAPACITY 1 ITEMS a", "BF.ADD k b"]), full);
        for (options, reply) in [
            ("ERROR 0.1 EXPANSION 3 ITEMS a", "*1\r\n:1\r\n"),
            ("NOCREATE ITEMS a", "-ERR not found\r\n"),
            ("ERROR x ITEMS a", "-Bad error rate\r\n"),
            ("ERROR 1 ITEMS a", "-Bad argument received\r\n"),
            ("CAPACITY x ITEMS a", "-Bad capacity\r\n"),
            ("EXPANSION x ITEMS a", "-Bad expansion\r\n"),
            ("whatever ITEMS a", "-Unknown argument received\r\n"),
            ("CAPACITY 5", "-ERR wrong number of arguments for 'bf.insert' command\r\n"),
            ("NOCREATE ITEMS", "-ERR wrong number of arguments for 'bf.insert' command\r\n"),
        ] {
            assert_eq!(run(&[&format!("BF.INSERT k {options}")]), reply, "{options}");
        }
    }

    #[test]
    fn info_has_the_names_of_redis() {
        let mut r = Runner::default();
        r.run("BF.RESERVE k 0.01 100");
        let all = "+Capacity\r\n:100\r\n+Size\r\n:240\r\n+Number of filters\r\n:1\r\n+Number of items inserted\r\n:0\r\n";
        assert_eq!(r.run("BF.INFO k"), format!("*10\r\n{all}+Expansion rate\r\n:2\r\n"));
        assert_eq!(r.run("BF.INFO k size"), "*1\r\n:240\r\n");
        let filter = "bytes:144 bits:1152 hashes:8 hashwidth:64 capacity:100 size:0 ratio:0.005";
        assert_eq!(r.run("BF.DEBUG k"), format!("*2\r\n$6\r\nsize:0\r\n${}\r\n{filter}\r\n", filter.len()));
        assert_eq!(r.run("BF.INFO k x"), "-Invalid information value\r\n");
        r.run("BF.RESERVE fixed 0.01 100 NONSCALING");
        assert_eq!(r.run("BF.INFO fixed EXPANSION"), "*1\r\n$-1\r\n");
    }

    #[test]
    fn replicas_are_told_with_what_a_filter_was_made() {
        let mut r = Runner::default();
        r.settings.bloom.growth = 4;
        r.all(&[
            "BF.ADD a x",
            "BF.ADD a x",
            "BF.MADD a x y",
            "BF.RESERVE b 0.1 10",
            "BF.RESERVE c 0.1 10 NONSCALING",
        ]);
        r.run("BF.INSERT d NONSCALING CAPACITY 1 ITEMS x y z");
        assert_eq!(
            r.replayed(),
            [
                "BF.INSERT a CAPACITY 100 ERROR 1e-2 EXPANSION 4 ITEMS x",
                "BF.MADD a x y",
                "BF.RESERVE b 0.1 10 EXPANSION 4",
                "BF.RESERVE c 0.1 10 NONSCALING",
                "BF.INSERT d CAPACITY 1 ERROR 1e-2 EXPANSION 4 NONSCALING ITEMS x",
            ]
        );
    }

    #[test]
    fn a_filter_does_not_grow_beyond_maxmemory_and_replicas_follow() {
        let mut r = Runner::default();
        r.run("BF.RESERVE k 0.01 1 EXPANSION 30000");
        r.settings.maxmemory = r.engine.keyspace.used_bytes() + 1000;
        r.replayed();
        let full = "-ERR problem inserting into filter\r\n";
        assert_eq!(r.run("BF.MADD k a b a"), format!("*3\r\n:1\r\n{full}:0\r\n"));
        assert_eq!(r.replayed(), ["BF.INSERT k ITEMS a"]);
        assert_eq!(r.run("BF.RESERVE new 0.01 10000"), "-ERR Insufficient memory to create filter\r\n");
    }
}
