//! Cuckoo filters: CF.RESERVE, CF.ADD and what asks for items. The value is in [`storage::value::sketch::cuckoo`].

use super::{NO_MEMORY, NOT_FOUND, changed, mexists, reply_numbers, room};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::keys::size_limit::SizeLimit;
use crate::settings::CuckooOptions;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use crate::text::number::parse_i64;
use smallvec::SmallVec;
use storage::meter::{NS_MAX, TOO_LONG};
use storage::value::sketch::cuckoo::Insertion;
use storage::{Collection, Cuckoo, CuckooParams};

pub(super) const BASE: Command = Command { group: Group::Cuckoo, since: "1.0.0", ..Command::BASE };

impl CuckooOptions {
    fn params(&self) -> Result<CuckooParams, Error> {
        match u64::try_from(self.capacity) {
            Ok(capacity) if capacity >= 2 * u64::from(self.bucket_len) => {
                Ok(CuckooParams::new(capacity, self.bucket_len, self.moves_max, self.growth))
            }
            _ => Err(Error::text("Capacity must be at least (BucketSize * 2)")),
        }
    }
    /// The command that makes the same filter at another server, whatever its defaults are.
    fn replay(&self, cx: &mut Cx, key: &[u8]) {
        let numbers = [self.capacity, self.bucket_len.into(), self.moves_max.into(), self.growth.into()];
        let [capacity, bucket_len, moves_max, growth] = numbers.map(|number| number.to_string().into_bytes());
        let words = [&b"BUCKETSIZE"[..], &bucket_len, b"MAXITERATIONS", &moves_max, b"EXPANSION", &growth];
        cx.replay(&[&[b"CF.RESERVE", key, &capacity], &words[..]].concat());
    }
}

pub const CF_RESERVE: Command = Command {
    name: "cf.reserve",
    summary: "Creates an empty cuckoo filter.",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[
        Arg::key("key", 0),
        Arg::integer("capacity"),
        Arg::integer("bucketsize").token("BUCKETSIZE").optional(),
        Arg::integer("maxiterations").token("MAXITERATIONS").optional(),
        Arg::integer("expansion").token("EXPANSION").optional(),
    ],
    run: Handler::Keys(reserve),
    ..BASE
};
fn reserve(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    let options = reserve_options(cx)?;
    let params = options.params()?;
    match cx.keys.peek(key).map(|entry| Cuckoo::of(entry.value()).is_some()) {
        None => {}
        Some(true) => return Err(Error::text("ERR item exists")),
        Some(false) => return Err(Error::WrongType),
    }
    let filter = Cuckoo::with(&params, room(cx)()).ok_or(NO_MEMORY)?;
    cx.keys.store(key, filter.into_value(), None);
    changed(cx, key, 1);
    options.replay(cx, key);
    cx.out.ok();
    Ok(())
}

fn reserve_options(cx: &Cx) -> Result<CuckooOptions, Error> {
    if cx.args.len().is_multiple_of(2) {
        return Err(wrong_arity(cx));
    }
    let mut options = cx.settings.cuckoo;
    options.capacity = parse_i64(cx.args[2]).ok_or(Error::text("Bad capacity"))?;
    // As there, words that are no options are passed over.
    let number = |word: &str, unread: Error, range: std::ops::RangeInclusive<i64>, outside: Error| {
        let Some(at) = (3..cx.args.len()).find(|i| cx.is_word(*i, word)) else { return Ok(None) };
        let number = cx.args.get(at + 1).and_then(|text| parse_i64(text)).ok_or(unread)?;
        if range.contains(&number) { Ok(Some(number as u16)) } else { Err(outside) }
    };
    let moves_max = number(
        "MAXITERATIONS",
        Error::text("Couldn't parse MAXITERATIONS"),
        1..=65_535,
        Error::text("MAXITERATIONS: value must be an integer between 1 and 65535, inclusive."),
    )?;
    let bucket_len = number(
        "BUCKETSIZE",
        Error::text("Couldn't parse BUCKETSIZE"),
        1..=255,
        Error::text("BUCKETSIZE: value must be an integer between 1 and 255, inclusive."),
    )?;
    let growth = number(
        "EXPANSION",
        Error::text("Couldn't parse EXPANSION"),
        0..=32_768,
        Error::text("EXPANSION: value must be an integer between 0 and 32768, inclusive."),
    )?;
    options.moves_max = moves_max.unwrap_or(options.moves_max);
    options.bucket_len = bucket_len.unwrap_or(options.bucket_len);
    options.growth = growth.unwrap_or(options.growth);
    Ok(options)
}

/// What became of the items of one command.
type Results = SmallVec<[Insertion; 8]>;

/// Adds items to the filter at a key, which is made with `options` where there is none. `None`: it is not made.
fn insert_items(
    cx: &mut Cx,
    items: &[&[u8]],
    is_once: bool,
    options: Option<&CuckooOptions>,
) -> Result<Results, Error> {
    let (key, room) = (cx.args[1], room(cx));
    let there = cx.keys.peek(key).and_then(|entry| Some(Cuckoo::of(entry.value())?.params().moves_max));
    let moves_max = there.unwrap_or(cx.settings.cuckoo.moves_max);
    const MOVES: usize = 64; // a choice: they take a microsecond
    cx.keys.size_limit.check(items.len().saturating_mul(1 + usize::from(moves_max) / MOVES))?;
    let is_new = cx.keys.peek(key).is_none();
    if is_new {
        let params = options.ok_or(NOT_FOUND)?.params()?;
        let filter = Cuckoo::with(&params, room()).ok_or(NO_MEMORY)?;
        cx.keys.store(key, filter.into_value(), None);
    }
    let tables_max = if cx.keys.is_replayed { usize::MAX } else { cx.settings.cuckoo_tables_max };
    // An item that is added again and again makes a table for each few times, and each item looks at all tables. That is not known
    // ahead, so the items that are left at the limit of work get an error each.
    const STEP_NS: usize = 20;
    let ns_max = if cx.keys.is_replayed { usize::MAX } else { NS_MAX + items.len() * 100 * STEP_NS };
    let results = cx.keys.update(key, |filter: &mut Cuckoo| {
        if filter.tables().len() >= tables_max {
            return Err(Error::text("Maximum expansions reached"));
        }
        let (mut results, mut spent_ns) = (Results::new(), 0);
        for item in items {
            if spent_ns > ns_max {
                break;
            }
            let result = if is_once { filter.insert_new(item, &room) } else { filter.insert(item, &room) };
            let moves = if matches!(result, Insertion::Full | Insertion::TooLarge) {
                usize::from(moves_max)
            } else {
                0
            };
            spent_ns += STEP_NS
                * (filter.tables().len() * usize::from(filter.params().bucket_len).div_ceil(2) + moves);
            results.push(result);
        }
        Ok(results)
    })?;
    let results = results.expect("it is there")?;
    let inserted = items.iter().zip(&results).filter(|(_, result)| **result == Insertion::Inserted);
    let inserted: SmallVec<[&[u8]; 8]> = inserted.map(|(item, _)| *item).collect();
    changed(cx, key, inserted.len() + usize::from(is_new));
    if let Some(options) = options.filter(|_| is_new) {
        options.replay(cx, key);
    }
    // A replica may have room where there was none here.
    if (is_new || results.contains(&Insertion::TooLarge) || results.len() < items.len())
        && !inserted.is_empty()
    {
        cx.replay(&[&[b"CF.INSERT", key, b"ITEMS"], &inserted[..]].concat());
    }
    Ok(results)
}

/// What CF.ADD and CF.ADDNX do.
fn add_one(cx: &mut Cx, is_once: bool) -> Result<(), Error> {
    let options = cx.settings.cuckoo;
    match insert_items(cx, &cx.args[2..], is_once, Some(&options))?[0] {
        Insertion::Inserted => cx.out.bool(true),
        Insertion::Exists => cx.out.bool(false),
        Insertion::Full => return Err(Error::text("Filter is full")),
        Insertion::TooLarge => return Err(NO_ROOM),
    }
    Ok(())
}
const NO_ROOM: Error = Error::text("ERR Insufficient memory");

pub const CF_ADD: Command = Command {
    name: "cf.add",
    summary: "Adds an item to a cuckoo filter. The filter is created if it does not exist.",
    complexity: "O(k + i) where k is the number of tables and i the number of items that may be moved",
    arity: 3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[Arg::key("key", 0), Arg::string("item")],
    run: Handler::Keys(|cx| add_one(cx, false)),
    ..BASE
};

pub const CF_ADDNX: Command = Command {
    name: "cf.addnx",
    summary: "Adds an item to a cuckoo filter unless it is there. The filter is created if it does not exist.",
    run: Handler::Keys(|cx| add_one(cx, true)),
    ..CF_ADD
};

/// What CF.INSERT and CF.INSERTNX do.
fn insert_many(cx: &mut Cx, is_once: bool) -> Result<(), Error> {
    let (options, first) = insert_options(cx)?;
    let results = insert_items(cx, &cx.args[first..], is_once, options.as_ref())?;
    let left = cx.args.len() - first - results.len();
    cx.out.array(results.len() + left);
    for result in results {
        match result {
            Insertion::TooLarge => cx.out.error("ERR Insufficient memory"),
            _ if is_once || !cx.out.is_resp3() => cx.out.int(match result {
                Insertion::Inserted => 1,
                Insertion::Exists => 0,
                _ => -1,
            }),
            _ => cx.out.bool(result == Insertion::Inserted),
        }
    }
    (0..left).for_each(|_| cx.out.error(TOO_LONG));
    Ok(())
}

/// The options of CF.INSERT, and where its items begin. Without options no filter is created.
///
/// As there, an option is told by its first letter.
fn insert_options(cx: &Cx) -> Result<(Option<CuckooOptions>, usize), Error> {
    let mut options = cx.settings.cuckoo;
    let (mut may_create, mut at) = (true, 2);
    loop {
        let word = cx.args.get(at).ok_or_else(|| wrong_arity(cx))?;
        at += 1;
        match word.first().map(u8::to_ascii_lowercase) {
            Some(b'i') if at == cx.args.len() => return Err(wrong_arity(cx)),
            Some(b'i') => return Ok((may_create.then_some(options), at)),
            Some(b'n') => may_create = false,
            Some(b'c') => {
                let capacity = cx.args.get(at).ok_or_else(|| wrong_arity(cx))?;
                options.capacity = parse_i64(capacity).ok_or(Error::text("Bad capacity"))?;
                options.params()?;
                at += 1;
            }
            _ => return Err(Error::text("Unknown argument received")),
        }
    }
}

pub const CF_INSERT: Command = Command {
    name: "cf.insert",
    summary: "Adds items to a cuckoo filter, which is created if it does not exist.",
    complexity: "O(n * (k + i)) where n is the number of items, k that of tables and i that of items that may be moved",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[
        Arg::key("key", 0),
        Arg::integer("capacity").token("CAPACITY").optional(),
        Arg::word("nocreate", "NOCREATE").optional(),
        Arg::string("item").token("ITEMS").multiple(),
    ],
    run: Handler::Keys(|cx| insert_many(cx, false)),
    ..BASE
};

pub const CF_INSERTNX: Command = Command {
    name: "cf.insertnx",
    summary: "Adds items to a cuckoo filter unless they are there. The filter is created if it does not exist.",
    run: Handler::Keys(|cx| insert_many(cx, true)),
    ..CF_INSERT
};

/// The filter at a key; a key that holds something else has no items either.
fn find<'k>(cx: &'k mut Cx) -> Option<&'k Cuckoo> {
    cx.keys.read_as::<Cuckoo>(cx.args[1]).ok().flatten()
}

pub const CF_EXISTS: Command = Command {
    name: "cf.exists",
    summary: "Tells whether an item was added to a cuckoo filter, with a chance of a wrong yes.",
    complexity: "O(k) where k is the number of tables",
    arity: 3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::string("item")],
    run: Handler::Keys(|cx| {
        let item = cx.args[2];
        let is_there = find(cx).is_some_and(|filter| filter.contains(item));
        cx.out.bool(is_there);
        Ok(())
    }),
    ..BASE
};

pub const CF_MEXISTS: Command = Command {
    name: "cf.mexists",
    summary: "Tells of each item whether it was added to a cuckoo filter, with a chance of a wrong yes.",
    complexity: "O(k * n) where k is the number of tables and n the number of items",
    arity: -3,
    args: &[Arg::key("key", 0), Arg::string("item").multiple()],
    run: Handler::Keys(|cx| mexists(cx, Cuckoo::contains)),
    ..CF_EXISTS
};

pub const CF_COUNT: Command = Command {
    name: "cf.count",
    summary: "Returns how often an item may have been added to a cuckoo filter.",
    run: Handler::Keys(|cx| {
        let item = cx.args[2];
        let count = find(cx).map_or(0, |filter| filter.count(item));
        cx.out.int(count as i64);
        Ok(())
    }),
    ..CF_EXISTS
};

pub const CF_DEL: Command = Command {
    name: "cf.del",
    summary: "Deletes an item once from a cuckoo filter.",
    complexity: "O(k) where k is the number of tables",
    arity: 3,
    flags: flag::WRITE | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::DELETE)],
    args: &[Arg::key("key", 0), Arg::string("item")],
    run: Handler::Keys(del),
    ..BASE
};
fn del(cx: &mut Cx) -> Result<(), Error> {
    let (key, item, limit) = (cx.args[1], cx.args[2], cx.keys.size_limit);
    let filter = find(cx).ok_or(Error::text("Not found"))?;
    if filter.has_many_deletes(1) {
        check_compaction(limit, filter)?;
    }
    let is_deleted = cx.keys.update(key, |filter: &mut Cuckoo| filter.delete(item))?;
    let is_deleted = is_deleted.expect("it was read");
    if is_deleted {
        changed(cx, key, 1);
    }
    cx.out.bool(is_deleted);
    Ok(())
}
/// Items are moved to older tables, which looks at all places.
fn check_compaction(limit: SizeLimit, filter: &Cuckoo) -> Result<(), Error> {
    const PLACES: u64 = 16; // a choice: they take some nanoseconds each
    limit.check((filter.byte_len() / PLACES) as usize)
}

pub const CF_COMPACT: Command = Command {
    name: "cf.compact",
    summary: "Moves the items of a cuckoo filter to its older tables, and frees the newest that are empty then.",
    complexity: "O(n) where n is the size of the filter",
    arity: 2,
    flags: flag::WRITE,
    args: &[Arg::key("key", 0)],
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    run: Handler::Keys(compact),
    ..BASE
};
fn compact(cx: &mut Cx) -> Result<(), Error> {
    let (key, limit) = (cx.args[1], cx.keys.size_limit);
    check_compaction(limit, find(cx).ok_or(Error::text("Cuckoo filter was not found"))?)?;
    cx.keys.update(key, |filter: &mut Cuckoo| filter.compact(true))?;
    changed(cx, key, 1);
    cx.out.ok();
    Ok(())
}

pub const CF_INFO: Command = Command {
    name: "cf.info",
    summary: "Returns information about a cuckoo filter.",
    arity: 2,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(info),
    ..BASE
};
fn info(cx: &mut Cx) -> Result<(), Error> {
    let filter = cx.keys.read_as::<Cuckoo>(cx.args[1])?.ok_or(NOT_FOUND)?;
    let params = filter.params();
    let fields = [
        ("Size", size_in_redis(filter)),
        ("Number of buckets", params.buckets),
        ("Number of filters", filter.tables().len() as u64),
        ("Number of items inserted", filter.items()),
        ("Number of items deleted", filter.deletes()),
        ("Bucket size", params.bucket_len.into()),
        ("Expansion rate", params.growth.into()),
        ("Max iterations", params.moves_max.into()),
    ];
    reply_numbers(cx.out, &fields);
    Ok(())
}
/// What a filter takes in RedisBloom. MEMORY USAGE says what it takes here.
fn size_in_redis(filter: &Cuckoo) -> u64 {
    const FILTER: u64 = 40;
    const TABLE: u64 = 16;
    FILTER + TABLE * filter.tables().len() as u64 + filter.byte_len()
}

pub const CF_DEBUG: Command = Command {
    name: "cf.debug",
    summary: "Returns how a cuckoo filter was made, in one line.",
    run: Handler::Keys(debug),
    ..CF_INFO
};
fn debug(cx: &mut Cx) -> Result<(), Error> {
    let filter = cx.keys.read_as::<Cuckoo>(cx.args[1])?.ok_or(NOT_FOUND)?;
    let CuckooParams { buckets, bucket_len, moves_max, growth } = filter.params();
    let (items, deletes, tables) = (filter.items(), filter.deletes(), filter.tables().len());
    let text = format!(
        "bktsize:{bucket_len} buckets:{buckets} items:{items} deletes:{deletes} filters:{tables} max_iterations:{moves_max} expansion:{growth}"
    );
    cx.out.bulk(text.as_bytes());
    Ok(())
}

pub static COMMANDS: &[Command] = &[
    CF_RESERVE,
    CF_ADD,
    CF_ADDNX,
    CF_INSERT,
    CF_INSERTNX,
    CF_EXISTS,
    CF_MEXISTS,
    CF_COUNT,
    CF_DEL,
    CF_COMPACT,
    CF_INFO,
    CF_DEBUG,
];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";

    #[test]
    fn items_are_added_counted_and_deleted() {
        let mut r = Runner::default();
        assert_eq!(r.run("CF.ADD k a"), ":1\r\n");
        assert_eq!(r.all(&["CF.ADD k a", "CF.ADDNX k a"]), ":0\r\n");
        assert_eq!(r.run("CF.INSERT k ITEMS a b"), "*2\r\n:1\r\n:1\r\n");
        assert_eq!(r.run("CF.INSERTNX k ITEMS a c"), "*2\r\n:0\r\n:1\r\n");
        assert_eq!(r.run("CF.COUNT k a"), ":3\r\n");
        assert_eq!(r.run("CF.MEXISTS k a x"), "*2\r\n:1\r\n:0\r\n");
        assert_eq!(r.all(&["CF.DEL k a", "CF.COUNT k a"]), ":2\r\n");
        assert_eq!(r.run("CF.DEL k x"), ":0\r\n");
        assert_eq!(r.run("TYPE k"), "+MBbloomCF\r\n");
    }

    #[test]
    fn what_is_no_filter() {
        assert_eq!(run(&["CF.EXISTS k a"]), ":0\r\n");
        assert_eq!(run(&["CF.COUNT k a"]), ":0\r\n");
        assert_eq!(run(&["CF.DEL k a"]), "-Not found\r\n");
        assert_eq!(run(&["CF.COMPACT k"]), "-Cuckoo filter was not found\r\n");
        assert_eq!(run(&["CF.INFO k"]), "-ERR not found\r\n");
        for line in ["CF.ADD k a", "CF.INFO k", "CF.RESERVE k 100", "CF.INSERT k ITEMS a"] {
            assert_eq!(run(&["BF.ADD k a", line]), WRONG_TYPE, "{line}");
        }
    }

    #[test]
    fn the_options_of_reserve() {
        for (options, reply) in [
            ("100", "+OK\r\n"),
            ("100 BUCKETSIZE 4 MAXITERATIONS 5 EXPANSION 3", "+OK\r\n"),
            ("x", "-Bad capacity\r\n"),
            ("3", "-Capacity must be at least (BucketSize * 2)\r\n"),
            ("-5", "-Capacity must be at least (BucketSize * 2)\r\n"),
            ("100 BUCKETSIZE x", "-Couldn't parse BUCKETSIZE\r\n"),
            ("100 BUCKETSIZE 256", "-BUCKETSIZE: value must be an integer between 1 and 255, inclusive.\r\n"),
            (
                "100 MAXITERATIONS 0",
                "-MAXITERATIONS: value must be an integer between 1 and 65535, inclusive.\r\n",
            ),
            ("100 EXPANSION -1", "-EXPANSION: value must be an integer between 0 and 32768, inclusive.\r\n"),
            ("100 EXPANSION", "-ERR wrong number of arguments for 'cf.reserve' command\r\n"),
            ("9000000000000000000", "-ERR Insufficient memory to create filter\r\n"),
        ] {
            assert_eq!(run(&[&format!("CF.RESERVE k {options}")]), reply, "{options}");
        }
        assert_eq!(run(&["CF.ADD k a", "CF.RESERVE k 100"]), "-ERR item exists\r\n");
    }

    #[test]
    fn the_options_of_insert() {
        for (options, reply) in [
            ("CAPACITY 10 ITEMS a", "*1\r\n:1\r\n"),
            ("NOCREATE ITEMS a", "-ERR not found\r\n"),
            ("CAPACITY x ITEMS a", "-Bad capacity\r\n"),
            ("CAPACITY 1 ITEMS a", "-Capacity must be at least (BucketSize * 2)\r\n"),
            ("whatever ITEMS a", "-Unknown argument received\r\n"),
            ("NOCREATE ITEMS", "-ERR wrong number of arguments for 'cf.insert' command\r\n"),
        ] {
            assert_eq!(run(&[&format!("CF.INSERT k {options}")]), reply, "{options}");
        }
    }

    #[test]
    fn a_filter_may_be_full() {
        let mut r = Runner::default();
        r.run("CF.RESERVE k 4 BUCKETSIZE 1 EXPANSION 0");
        r.all(&["CF.ADD k a"; 4]);
        assert_eq!(r.run("CF.ADD k a"), "-Filter is full\r\n");
        assert_eq!(r.run("CF.INSERT k ITEMS a"), "*1\r\n:-1\r\n");
        r.run("CF.RESERVE growing 2 BUCKETSIZE 1");
        r.settings.cuckoo_tables_max = 2;
        let last = r.all(&["CF.ADD growing a"; 10]);
        assert_eq!(last, "-Maximum expansions reached\r\n");
    }

    #[test]
    fn replicas_are_told_with_what_a_filter_was_made() {
        let mut r = Runner::default();
        r.settings.cuckoo.moves_max = 7;
        r.all(&["CF.ADD a x", "CF.ADD a x", "CF.ADDNX a x", "CF.RESERVE b 10 EXPANSION 3"]);
        assert_eq!(
            r.replayed(),
            [
                "CF.RESERVE a 1024 BUCKETSIZE 2 MAXITERATIONS 7 EXPANSION 1; CF.INSERT a ITEMS x",
                "CF.ADD a x",
                "CF.RESERVE b 10 BUCKETSIZE 2 MAXITERATIONS 7 EXPANSION 3",
            ]
        );
    }
}
