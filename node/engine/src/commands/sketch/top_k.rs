//! The most frequent items: TOPK.RESERVE, TOPK.ADD and what reads the list. The value is in [`storage::value::sketch::top_k`].

use super::{changed, room, total_ns};
use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use crate::text::number::{parse_f64, parse_i64};
use proto::resp::Reply;
use storage::{Collection, TopK, TopKParams};

const BASE: Command = Command { group: Group::TopK, since: "2.0.0", ..Command::BASE };

const NO_KEY: Error = Error::text("TopK: key does not exist");
/// Where the command does not say more than the length of the list.
const DEFAULTS: TopKParams = TopKParams { k: 0, width: 8, depth: 7, decay: 0.9 };

pub const TOPK_RESERVE: Command = Command {
    name: "topk.reserve",
    summary: "Creates an empty list of the most frequent items.",
    complexity: "O(k) where k is the length of the list",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    args: &[
        Arg::key("key", 0),
        Arg::integer("topk"),
        Arg::block("params", &[Arg::integer("width"), Arg::integer("depth"), Arg::double("decay")])
            .optional(),
    ],
    run: Handler::Keys(reserve),
    ..BASE
};
fn reserve(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    if !matches!(cx.args.len(), 3 | 6) {
        return Err(wrong_arity(cx));
    }
    if cx.keys.peek(key).is_some() {
        return Err(Error::text("TopK: key already exists"));
    }
    let top = TopK::with(&reserve_options(cx)?, room(cx)());
    let top = top.ok_or(Error::text("ERR Insufficient memory to create topk data structure"))?;
    cx.keys.store(key, top.into_value(), None);
    changed(cx, key, 1);
    cx.out.ok();
    Ok(())
}
fn reserve_options(cx: &Cx) -> Result<TopKParams, Error> {
    let number = |at: usize| {
        parse_i64(cx.args[at]).and_then(|number| u32::try_from(number).ok()).filter(|number| *number > 0)
    };
    let k = number(2).ok_or(Error::text("TopK: invalid k"))?;
    if cx.args.len() == 3 {
        return Ok(TopKParams { k, ..DEFAULTS });
    }
    let width = number(3).ok_or(Error::text("TopK: invalid width"))?;
    let depth = number(4).ok_or(Error::text("TopK: invalid depth"))?;
    let decay = parse_f64(cx.args[5]).filter(|decay| *decay > 0.0 && *decay <= 1.0);
    let decay = decay.ok_or(Error::text("TopK: invalid decay value. must be '<= 1' & '> 0'"))?;
    Ok(TopKParams { k, width, depth, decay })
}

/// Each item is looked for in the list, and each increment may lower a counter in each row.
fn item_ns(top: &TopK, item: &[u8], increment: u32) -> usize {
    let TopKParams { k, depth, .. } = *top.params();
    100 + 2 * k as usize + (depth as usize).saturating_mul(12 + item.len() / 4 + 2 * increment as usize)
}

/// Counts items, and replies with those that leave the list for them.
fn count(cx: &mut Cx, items: &[(&[u8], u32)], refused: Option<Error>) -> Result<(), Error> {
    let (key, budget) = (cx.args[1], cx.keys.budget());
    let top = cx.keys.read_as::<TopK>(key)?.ok_or(NO_KEY)?;
    budget.expect(total_ns(items.iter().map(|(item, increment)| item_ns(top, item, *increment))))?;
    let add =
        |top: &mut TopK| items.iter().map(|(item, increment)| top.add(item, *increment)).collect::<Vec<_>>();
    let pushed_out = cx.keys.update(key, add)?.expect("it was read");
    changed(cx, key, items.len());
    cx.out.array(items.len() + usize::from(refused.is_some()));
    for item in pushed_out {
        match item {
            Some(item) => cx.out.bulk(&item),
            None => cx.out.null(),
        }
    }
    if let Some(error) = refused {
        cx.out.error(&error.to_string());
    }
    Ok(())
}

pub const TOPK_ADD: Command = Command {
    name: "topk.add",
    summary: "Counts items. Returns those that have left the list of the most frequent for them.",
    complexity: "O(n * k) where n is the number of items and k the length of the list",
    arity: -3,
    flags: flag::WRITE | flag::DENYOOM,
    keys: &[KeySpec::one(1, key::RW | key::ACCESS | key::UPDATE)],
    args: &[Arg::key("key", 0), Arg::string("items").multiple()],
    run: Handler::Keys(add),
    ..BASE
};
fn add(cx: &mut Cx) -> Result<(), Error> {
    let items: Vec<(&[u8], u32)> = cx.args[2..].iter().map(|item| (*item, 1)).collect();
    count(cx, &items, None)
}

pub const TOPK_INCRBY: Command = Command {
    name: "topk.incrby",
    summary: "Adds to the counts of items. Returns those that have left the list of the most frequent for them.",
    complexity: "O(n * (k + i)) where n is the number of items, k the length of the list and i the increment",
    arity: -4,
    args: &[
        Arg::key("key", 0),
        Arg::block("items", &[Arg::string("item"), Arg::integer("increment")]).multiple(),
    ],
    run: Handler::Keys(incrby),
    ..TOPK_ADD
};
fn incrby(cx: &mut Cx) -> Result<(), Error> {
    const INCREMENTS: std::ops::RangeInclusive<i64> = 0..=100_000;
    // The spaces are theirs.
    const BAD_INCREMENT: Error = Error::text(
        "TopK: increment must be an integer greater or equal to 0                            and smaller or equal to 100,000",
    );
    let (pairs, rest) = cx.args[2..].as_chunks::<2>();
    if !rest.is_empty() {
        return Err(wrong_arity(cx));
    }
    let read = pairs.iter().map_while(|[item, text]| {
        let increment = parse_i64(text).filter(|increment| INCREMENTS.contains(increment))?;
        Some((*item, increment as u32))
    });
    // Those before the first bad increment count.
    let items: Vec<(&[u8], u32)> = read.collect();
    let refused = (items.len() < pairs.len()).then_some(BAD_INCREMENT);
    count(cx, &items, refused)
}

pub const TOPK_QUERY: Command = Command {
    name: "topk.query",
    summary: "Tells of each item whether it is in the list of the most frequent.",
    complexity: "O(n * k) where n is the number of items and k the length of the list",
    arity: -3,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::string("item").multiple()],
    run: Handler::Keys(query),
    ..BASE
};
fn query(cx: &mut Cx) -> Result<(), Error> {
    answer_each(cx, |top, item, out| out.bool(top.contains(item)))
}
fn answer_each(cx: &mut Cx, answer: fn(&TopK, &[u8], &mut Reply)) -> Result<(), Error> {
    let (items, budget) = (&cx.args[2..], cx.keys.budget());
    let top = cx.keys.read_as::<TopK>(cx.args[1])?.ok_or(NO_KEY)?;
    budget.expect(total_ns(items.iter().map(|item| item_ns(top, item, 1))))?;
    cx.out.array(items.len());
    items.iter().try_for_each(|item| budget.spend(item_ns(top, item, 1)).map(|()| answer(top, item, cx.out)))
}

pub const TOPK_COUNT: Command = Command {
    name: "topk.count",
    summary: "Returns the counts of items, which may be much too low.",
    run: Handler::Keys(counts),
    ..TOPK_QUERY
};
fn counts(cx: &mut Cx) -> Result<(), Error> {
    answer_each(cx, |top, item, out| out.int(top.count(item).into()))
}

pub const TOPK_LIST: Command = Command {
    name: "topk.list",
    summary: "Returns the most frequent items, the first first.",
    complexity: "O(k * log(k)) where k is the length of the list",
    arity: -2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0), Arg::word("withcount", "WITHCOUNT").optional()],
    run: Handler::Keys(list),
    ..BASE
};
fn list(cx: &mut Cx) -> Result<(), Error> {
    let has_counts = match cx.args.len() {
        2 => false,
        3 if cx.is_word(2, "WITHCOUNT") => true,
        3 => return Err(Error::text("WITHCOUNT keyword expected")),
        _ => return Err(wrong_arity(cx)),
    };
    let limit = cx.keys.size_limit;
    let top = cx.keys.read_as::<TopK>(cx.args[1])?.ok_or(NO_KEY)?;
    limit.check(top.heap().len())?;
    let list = top.list();
    cx.out.array(list.len() * if has_counts { 2 } else { 1 });
    for (item, count) in list {
        cx.out.bulk(item);
        if has_counts {
            cx.out.int(count.into());
        }
    }
    Ok(())
}

pub const TOPK_INFO: Command = Command {
    name: "topk.info",
    summary: "Returns how a list of the most frequent items was made.",
    arity: 2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(info),
    ..BASE
};
fn info(cx: &mut Cx) -> Result<(), Error> {
    let TopKParams { k, width, depth, decay } = *cx.keys.read_as::<TopK>(cx.args[1])?.ok_or(NO_KEY)?.params();
    cx.out.fields(|f| {
        for (name, number) in [("k", k), ("width", width), ("depth", depth)] {
            f.simple_field(name).int(number.into());
        }
        f.simple_field("decay").double(decay);
    });
    Ok(())
}

pub static COMMANDS: &[Command] =
    &[TOPK_RESERVE, TOPK_ADD, TOPK_INCRBY, TOPK_QUERY, TOPK_COUNT, TOPK_LIST, TOPK_INFO];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    const NO_KEY: &str = "-TopK: key does not exist\r\n";

    #[test]
    fn the_most_frequent_items_are_listed() {
        let mut r = Runner::default();
        assert_eq!(r.run("TOPK.RESERVE k 2 50 4 0.9"), "+OK\r\n");
        assert_eq!(r.run("TOPK.ADD k a a b"), "*3\r\n$-1\r\n$-1\r\n$-1\r\n");
        assert_eq!(r.run("TOPK.INCRBY k c 5"), "*1\r\n$1\r\nb\r\n");
        assert_eq!(r.run("TOPK.LIST k WITHCOUNT"), "*4\r\n$1\r\nc\r\n:5\r\n$1\r\na\r\n:2\r\n");
        assert_eq!(r.run("TOPK.LIST k"), "*2\r\n$1\r\nc\r\n$1\r\na\r\n");
        assert_eq!(r.run("TOPK.QUERY k a b"), "*2\r\n:1\r\n:0\r\n");
        assert_eq!(r.run("TOPK.COUNT k a b x"), "*3\r\n:2\r\n:1\r\n:0\r\n");
        let info = "*8\r\n+k\r\n:2\r\n+width\r\n:50\r\n+depth\r\n:4\r\n+decay\r\n$3\r\n0.9\r\n";
        assert_eq!(r.run("TOPK.INFO k"), info);
        assert_eq!(r.run("TYPE k"), "+TopK-TYPE\r\n");
    }

    #[test]
    fn what_is_refused() {
        for (line, reply) in [
            ("TOPK.RESERVE k 5", "-TopK: key already exists\r\n"),
            ("TOPK.RESERVE new 0", "-TopK: invalid k\r\n"),
            ("TOPK.RESERVE new 5 x 7 0.9", "-TopK: invalid width\r\n"),
            ("TOPK.RESERVE new 5 8 0 0.9", "-TopK: invalid depth\r\n"),
            ("TOPK.RESERVE new 5 8 7 1.1", "-TopK: invalid decay value. must be '<= 1' & '> 0'\r\n"),
            ("TOPK.RESERVE new 5 8", "-ERR wrong number of arguments for 'topk.reserve' command\r\n"),
            ("TOPK.RESERVE new 4000000000", "-ERR Insufficient memory to create topk data structure\r\n"),
            ("TOPK.LIST k x", "-WITHCOUNT keyword expected\r\n"),
            ("TOPK.ADD new a", NO_KEY),
            ("TOPK.QUERY new a", NO_KEY),
            ("TOPK.INFO new", NO_KEY),
        ] {
            assert_eq!(run(&["TOPK.RESERVE k 5", line]), reply, "{line}");
        }
        let reply = run(&["TOPK.RESERVE k 5", "TOPK.INCRBY k a 1 b 100001 c 1"]);
        assert!(reply.starts_with("*2\r\n$-1\r\n-TopK: increment must be"), "{reply}");
        assert_eq!(run(&["SET k v", "TOPK.LIST k"]).split(' ').next(), Some("-WRONGTYPE"));
    }
}
