//! Hashes.

pub mod expiry;
mod options;

use super::collection::{RandomCount, changed, held, wrong_arity};
use super::key::scan;
use crate::Error;
use crate::execute::command_context::Cx;
use crate::keys::limits::Repeats;
use crate::keys::{Keys, take_due};
use crate::settings::notify;
use crate::spec::{Arg, Command, Deprecated, Group, Handler, KeySpec, flag, key};
use crate::text::long_double;
use crate::text::number::parse_i64;
use storage::{Hash, Kind, Live, ValueRef};

pub(super) const BASE: Command = Command { group: Group::Hash, ..Command::BASE };

pub const HSET: Command = Command {
    name: "hset",
    summary: "Sets one or more fields of a hash. The hash is created if it does not exist.",
    since: "2.0.0",
    complexity: "O(N) for N named fields",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    element: 2,
    args: &[
        Arg::key("key", 0),
        Arg::block("field_value", &[Arg::string("field"), Arg::string("value")]).multiple(),
    ],
    history: &[("4.0.0", "Takes several fields with their values.")],
    run: Handler::Keys(hset),
    ..BASE
};
fn hset(cx: &mut Cx) -> Result<(), Error> {
    let created = set_pairs(cx)?;
    cx.out.int(created as i64);
    Ok(())
}

pub const HMSET: Command = Command {
    name: "hmset",
    summary: "Sets one or more fields of a hash and answers OK.",
    since: "2.0.0",
    complexity: "O(N) for N named fields",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    element: 2,
    args: &[
        Arg::key("key", 0),
        Arg::block("field_value", &[Arg::string("field"), Arg::string("value")]).multiple(),
    ],
    deprecated: Some(Deprecated { since: "4.0.0", replaced_by: "`HSET` with multiple field-value pairs" }),
    run: Handler::Keys(hmset),
    ..BASE
};
fn hmset(cx: &mut Cx) -> Result<(), Error> {
    set_pairs(cx)?;
    cx.out.ok();
    Ok(())
}

/// Removes fields of the hash at a key whose time has come, all of `named` among them. `Err`: it is no hash.
pub(super) fn settle(keys: &mut Keys<'_>, key: &[u8], named: &[&[u8]]) -> Result<(), Error> {
    let at_ms = keys.fields_at();
    if held::<Hash>(keys, key)?.is_some_and(|hash| hash.next_expiry().is_some_and(|at| at <= at_ms)) {
        keys.expire_fields(key, named);
    }
    Ok(())
}

/// The hash at a key, without fields whose time has come.
fn read<'k>(keys: &'k mut Keys<'_>, key: &[u8]) -> Result<Option<Live<'k>>, Error> {
    let at_ms = keys.fields_at();
    Ok(keys.read_as::<Hash>(key)?.map(|hash| hash.live(at_ms)))
}

/// Says that fields have expired that were removed while others were set.
/// `were_all`: the hash had no others. Then the key's expiry time goes too, as on a replica, where HDEL removes the key.
fn gone(cx: &mut Cx, fields: &[Vec<u8>], were_all: bool) {
    if !fields.is_empty() {
        cx.keys.event(cx.args[1], notify::HASH, "hexpired");
        cx.keys.fields_expired(cx.args[1], fields);
        if were_all {
            cx.keys.set_expire(cx.args[1], None);
        }
    }
}

/// After a read that passed over fields whose time has come.
#[inline]
fn after_read(cx: &mut Cx, has_hidden: bool) -> Result<(), Error> {
    if has_hidden {
        cx.keys.expire_fields(cx.args[1], &[]);
    }
    Ok(())
}

/// Whether a read passed over fields.
#[inline]
fn has_hidden(hash: Option<Live>) -> bool {
    hash.is_some_and(|hash| hash.has_hidden())
}

/// Sets the fields of HSET and HMSET; returns how many are new.
fn set_pairs(cx: &mut Cx) -> Result<usize, Error> {
    let (key, pairs) = (cx.args[1], &cx.args[2..]);
    if !pairs.len().is_multiple_of(2) {
        return Err(wrong_arity(cx));
    }
    let (thresholds, at_ms, mut expired) = (&cx.settings.thresholds, cx.keys.fields_at(), Vec::new());
    let mut were_all = false;
    cx.keys.will_take_due(key, pairs.iter().step_by(2).copied());
    let created = cx.keys.update_or_new(key, |hash: &mut Hash| {
        if hash.next_expiry().is_some_and(|at| at <= at_ms) {
            let fields: Vec<&[u8]> = pairs.iter().step_by(2).copied().collect();
            expired = take_due(hash, at_ms, &fields);
            were_all = hash.is_empty();
        }
        pairs.as_chunks::<2>().0.iter().filter(|pair| hash.set(pair[0], pair[1], thresholds)).count()
    })?;
    gone(cx, &expired, were_all);
    cx.keys.note_written(key, pairs.iter().step_by(2));
    changed(cx.keys, key, notify::HASH, "hset", pairs.len() / 2);
    cx.keys.name_fields(pairs.iter().step_by(2));
    Ok(created)
}

pub const HSETNX: Command = Command {
    name: "hsetnx",
    summary: "Sets a field of a hash only if the field does not exist.",
    since: "2.0.0",
    complexity: "O(1)",
    arity: 4,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::INSERT)],
    element: 2,
    args: &[Arg::key("key", 0), Arg::string("field"), Arg::string("value")],
    run: Handler::Keys(hsetnx),
    ..BASE
};
fn hsetnx(cx: &mut Cx) -> Result<(), Error> {
    let (key, field, value) = (cx.args[1], cx.args[2], cx.args[3]);
    let (thresholds, at_ms, mut expired) = (&cx.settings.thresholds, cx.keys.fields_at(), Vec::new());
    let mut were_all = false;
    cx.keys.will_take_due(key, [field].into_iter());
    let is_set = cx.keys.update_or_new(key, |hash: &mut Hash| {
        expired = take_due(hash, at_ms, &[field]);
        were_all = hash.is_empty();
        !hash.contains(field) && hash.set(field, value, thresholds)
    })?;
    gone(cx, &expired, were_all);
    if is_set {
        cx.keys.note_written(key, [field]);
        cx.keys.changed(key, notify::HASH, "hset");
        cx.keys.name_fields([field]);
    }
    cx.out.int(is_set as i64);
    Ok(())
}

pub const HGET: Command = Command {
    name: "hget",
    summary: "Reads one field of a hash.",
    since: "2.0.0",
    complexity: "O(1)",
    arity: 3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    element: 2,
    args: &[Arg::key("key", 0), Arg::string("field")],
    run: Handler::Keys(hget),
    ..BASE
};
fn hget(cx: &mut Cx) -> Result<(), Error> {
    let hash = read(cx.keys, cx.args[1])?;
    match hash.and_then(|hash| hash.get(cx.args[2])) {
        Some(value) => cx.out.bulk(value),
        None => cx.out.null(),
    }
    let has_hidden = has_hidden(hash);
    after_read(cx, has_hidden)
}

pub const HMGET: Command = Command {
    name: "hmget",
    summary: "Returns the values of the given fields of a hash.",
    since: "2.0.0",
    complexity: "O(N) for N named fields",
    arity: -3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    element: 2,
    args: &[Arg::key("key", 0), Arg::string("field").multiple()],
    run: Handler::Keys(hmget),
    ..BASE
};
fn hmget(cx: &mut Cx) -> Result<(), Error> {
    let mut repeats = Repeats::new(cx.keys);
    let hash = read(cx.keys, cx.args[1])?;
    let fields = &cx.args[2..];
    cx.out.array(fields.len());
    for field in fields {
        match hash.and_then(|hash| hash.get(field)) {
            Some(value) => repeats.note(value).map(|()| cx.out.bulk(value))?,
            None => cx.out.null(),
        }
    }
    let has_hidden = has_hidden(hash);
    after_read(cx, has_hidden)
}

pub const HDEL: Command = Command {
    name: "hdel",
    summary: "Deletes one or more fields of a hash. The hash goes with its last field.",
    since: "2.0.0",
    complexity: "O(N) for N named fields",
    arity: -3,
    flags: flag::WRITE | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::DELETE)],
    element: 2,
    args: &[Arg::key("key", 0), Arg::string("field").multiple()],
    history: &[("2.4.0", "Takes several fields.")],
    run: Handler::Keys(hdel),
    ..BASE
};
fn hdel(cx: &mut Cx) -> Result<(), Error> {
    let (key, fields) = (cx.args[1], &cx.args[2..]);
    settle(cx.keys, key, fields)?;
    let is_any = held::<Hash>(cx.keys, key)?.is_some_and(|hash| fields.iter().any(|f| hash.contains(f)));
    if !is_any {
        cx.out.int(0);
        return Ok(());
    }
    cx.keys.will_change(key, fields)?;
    cx.keys.changed(key, notify::HASH, "hdel");
    let (is_told, mut told) = (cx.keys.are_fields_told(), Vec::<&[u8]>::new());
    let deleted = cx.keys.update(key, |hash: &mut Hash| {
        let removed = fields.iter().filter(|f| hash.remove(f));
        if !is_told {
            return removed.count();
        }
        told.extend(removed);
        told.len()
    })?;
    cx.keys.name_fields(told);
    let deleted = deleted.unwrap_or(0);
    cx.keys.effects.dirty += deleted as u64 - 1;
    cx.out.int(deleted as i64);
    Ok(())
}

pub const HLEN: Command = Command {
    name: "hlen",
    summary: "Says how many fields a hash has.",
    since: "2.0.0",
    complexity: "O(1)",
    arity: 2,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO)],
    args: &[Arg::key("key", 0)],
    run: Handler::Keys(hlen),
    ..BASE
};
fn hlen(cx: &mut Cx) -> Result<(), Error> {
    let at_ms = cx.keys.fields_at();
    let (len, has_hidden) = match cx.keys.look(cx.args[1]).map(|entry| entry.value()) {
        None => (0, false),
        Some(ValueRef::Hash(hash)) => {
            let hash = hash.live(at_ms);
            (hash.len(), hash.has_hidden())
        }
        // Fields of a hash that is not in memory do not expire.
        Some(ValueRef::Cold(value)) if value.kind() == Kind::Hash => (value.elements as usize, false),
        Some(_) => return Err(Error::WrongType),
    };
    cx.out.int(len as i64);
    after_read(cx, has_hidden)
}

pub const HSTRLEN: Command = Command {
    name: "hstrlen",
    summary: "Says how many bytes one field of a hash holds.",
    since: "3.2.0",
    complexity: "O(1)",
    arity: 3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO)],
    element: 2,
    args: &[Arg::key("key", 0), Arg::string("field")],
    run: Handler::Keys(hstrlen),
    ..BASE
};
fn hstrlen(cx: &mut Cx) -> Result<(), Error> {
    let hash = read(cx.keys, cx.args[1])?;
    let value = hash.and_then(|hash| hash.get(cx.args[2]));
    cx.out.int(value.map_or(0, |v| v.len()) as i64);
    let has_hidden = has_hidden(hash);
    after_read(cx, has_hidden)
}

pub const HEXISTS: Command = Command {
    name: "hexists",
    summary: "Says whether a hash has a field.",
    since: "2.0.0",
    complexity: "O(1)",
    arity: 3,
    flags: flag::READONLY | flag::FAST,
    keys: &[KeySpec::one(1, key::RO)],
    element: 2,
    args: &[Arg::key("key", 0), Arg::string("field")],
    run: Handler::Keys(hexists),
    ..BASE
};
fn hexists(cx: &mut Cx) -> Result<(), Error> {
    let hash = read(cx.keys, cx.args[1])?;
    cx.out.int(hash.is_some_and(|hash| hash.contains(cx.args[2])) as i64);
    let has_hidden = has_hidden(hash);
    after_read(cx, has_hidden)
}

pub const HINCRBY: Command = Command {
    name: "hincrby",
    summary: "Adds an integer to the value of a field of a hash; a missing field counts as 0.",
    since: "2.0.0",
    complexity: "O(1)",
    arity: 4,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::ACCESS | key::UPDATE)],
    element: 2,
    args: &[Arg::key("key", 0), Arg::string("field"), Arg::integer("increment")],
    run: Handler::Keys(hincrby),
    ..BASE
};
fn hincrby(cx: &mut Cx) -> Result<(), Error> {
    let (key, field, by) = (cx.args[1], cx.args[2], cx.int(3)?);
    settle(cx.keys, key, &[field])?;
    let old = match held::<Hash>(cx.keys, key)?.and_then(|hash| hash.get(field)) {
        Some(text) => parse_i64(text).ok_or(Error::text("ERR hash value is not an integer"))?,
        None => 0,
    };
    let new = old.checked_add(by).ok_or(Error::IncrementOverflow)?;
    set_field(cx, new.to_string().as_bytes())?;
    cx.keys.changed(key, notify::HASH, "hincrby");
    cx.keys.name_fields([field]);
    cx.out.int(new);
    Ok(())
}

pub const HINCRBYFLOAT: Command = Command {
    name: "hincrbyfloat",
    summary: "Adds a floating point number to the value of a field of a hash; a missing field counts as 0.",
    since: "2.6.0",
    complexity: "O(1)",
    arity: 4,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::ACCESS | key::UPDATE)],
    element: 2,
    args: &[Arg::key("key", 0), Arg::string("field"), Arg::double("increment")],
    run: Handler::Keys(hincrbyfloat),
    ..BASE
};
fn hincrbyfloat(cx: &mut Cx) -> Result<(), Error> {
    let (key, field) = (cx.args[1], cx.args[2]);
    if cx.float(3)?.is_infinite() {
        return Err(Error::text("ERR value is NaN or Infinity"));
    }
    settle(cx.keys, key, &[field])?;
    let hash = held::<Hash>(cx.keys, key)?;
    let old = hash.and_then(|hash| hash.get(field)).unwrap_or(b"0");
    if !long_double::is_number(old) {
        return Err(Error::text("ERR hash value is not a float"));
    }
    let new = long_double::add(old, cx.args[3]).ok_or(Error::IncrementNanOrInfinity)?;
    set_field(cx, new.as_bytes())?;
    cx.keys.changed(key, notify::HASH, "hincrbyfloat");
    cx.keys.name_fields([field]);
    // The sum is replayed, so that rounding elsewhere cannot differ.
    expiry::replay_set(cx, &[field, new.as_bytes()])?;
    cx.out.bulk(new.as_bytes());
    Ok(())
}

/// Sets the field in argument 2, which goes on expiring if it does.
fn set_field(cx: &mut Cx, value: &[u8]) -> Result<(), Error> {
    let (field, thresholds) = (cx.args[2], &cx.settings.thresholds);
    cx.keys.will_add(cx.args[1], field)?;
    cx.keys.update_or_new(cx.args[1], |hash: &mut Hash| hash.set_keeping_expiry(field, value, thresholds))?;
    Ok(())
}

pub const HGETALL: Command = Command {
    name: "hgetall",
    summary: "Returns all fields of a hash with their values.",
    since: "2.0.0",
    complexity: "O(N) for a hash of N fields",
    arity: 2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    tips: &["nondeterministic_output_order"],
    run: Handler::Keys(hgetall),
    ..BASE
};
fn hgetall(cx: &mut Cx) -> Result<(), Error> {
    let limit = cx.keys.size_limit;
    let hash = read(cx.keys, cx.args[1])?;
    let len = hash.map_or(0, |hash| hash.len());
    limit.check(len)?;
    cx.out.map(len);
    // `Reply::bulks` takes a tenth more instructions here: this iterator does not know its length.
    for (field, value) in hash.into_iter().flat_map(|hash| hash.iter()) {
        cx.out.bulk(field);
        cx.out.bulk(value);
    }
    let has_hidden = has_hidden(hash);
    after_read(cx, has_hidden)
}

pub const HKEYS: Command = Command {
    name: "hkeys",
    summary: "Lists the names of a hash's fields, without their values.",
    since: "2.0.0",
    complexity: "O(N) for a hash of N fields",
    arity: 2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    tips: &["nondeterministic_output_order"],
    run: Handler::Keys(hkeys),
    ..BASE
};
fn hkeys(cx: &mut Cx) -> Result<(), Error> {
    let limit = cx.keys.size_limit;
    let hash = read(cx.keys, cx.args[1])?;
    let len = hash.map_or(0, |hash| hash.len());
    limit.check(len)?;
    cx.out.array(len);
    hash.into_iter().flat_map(|hash| hash.iter()).for_each(|(field, _)| cx.out.bulk(field));
    let has_hidden = has_hidden(hash);
    after_read(cx, has_hidden)
}

pub const HVALS: Command = Command {
    name: "hvals",
    summary: "Lists the values of a hash's fields, without their names.",
    since: "2.0.0",
    complexity: "O(N) for a hash of N fields",
    arity: 2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    tips: &["nondeterministic_output_order"],
    run: Handler::Keys(hvals),
    ..BASE
};
fn hvals(cx: &mut Cx) -> Result<(), Error> {
    let limit = cx.keys.size_limit;
    let hash = read(cx.keys, cx.args[1])?;
    let len = hash.map_or(0, |hash| hash.len());
    limit.check(len)?;
    cx.out.array(len);
    hash.into_iter().flat_map(|hash| hash.iter()).for_each(|(_, value)| cx.out.bulk(value));
    let has_hidden = has_hidden(hash);
    after_read(cx, has_hidden)
}

pub const HRANDFIELD: Command = Command {
    name: "hrandfield",
    summary: "Returns one or more fields of a hash at random.",
    since: "6.2.0",
    complexity: "O(N) for N fields in the reply",
    arity: -2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[
        Arg::key("key", 0),
        Arg::block("options", &[Arg::integer("count"), Arg::word("withvalues", "WITHVALUES").optional()])
            .optional(),
    ],
    tips: &["nondeterministic_output"],
    run: Handler::Keys(hrandfield),
    ..BASE
};
fn hrandfield(cx: &mut Cx) -> Result<(), Error> {
    if cx.args.len() == 2 {
        let rand = cx.rng.next_u64();
        let hash = read(cx.keys, cx.args[1])?.filter(|hash| !hash.is_empty());
        match hash.and_then(|hash| hash.numbered().at((rand % hash.len() as u64) as usize)) {
            Some((field, _)) => cx.out.bulk(field),
            None => cx.out.null(),
        }
        let has_hidden = has_hidden(hash);
        return after_read(cx, has_hidden);
    }
    let count = RandomCount::parse(cx)?;
    let with_values = cx.args.len() == 4 && cx.is_word(3, "WITHVALUES");
    if cx.args.len() > 3 && !with_values {
        return Err(Error::Syntax);
    }
    let (count, budget) = (count.check(with_values)?, cx.keys.budget());
    let Some(hash) = read(cx.keys, cx.args[1])? else {
        cx.out.array(0);
        return Ok(());
    };
    let numbered = hash.numbered();
    let bytes = |i| {
        numbered.at(i).map_or(0, |(field, value)| field.len() + if with_values { value.len() } else { 0 })
    };
    let chosen = count.choose_within(hash.len(), cx.rng, &budget, bytes)?;
    let is_nested = with_values && cx.out.is_resp3();
    cx.out.array(if with_values && !is_nested { chosen.len() * 2 } else { chosen.len() });
    for (field, value) in chosen.into_iter().filter_map(|i| numbered.at(i)) {
        if is_nested {
            cx.out.array(2);
        }
        cx.out.bulk(field);
        if with_values {
            cx.out.bulk(value);
        }
    }
    let has_hidden = hash.has_hidden();
    after_read(cx, has_hidden)
}

pub const HSCAN: Command = Command {
    name: "hscan",
    summary: "Iterates over the fields of a hash and their values.",
    group: Group::Hash,
    args: &scan::args_with(Arg::word("novalues", "NOVALUES").since("7.4.0").optional()),
    run: Handler::Keys(hscan),
    ..scan::OF_COLLECTION
};
fn hscan(cx: &mut Cx) -> Result<(), Error> {
    let Some((cursor, filter)) = scan::begin_of_collection::<Hash>(cx, "NOVALUES")? else { return Ok(()) };
    let (mut found, budget, layout) = (Vec::new(), cx.keys.budget(), scan::Layout::of(cx));
    let at_ms = cx.keys.fields_at();
    let hash = held::<Hash>(cx.keys, cx.args[1])?.map(|hash| hash.live(at_ms));
    let next = hash.map_or(0, |hash| {
        hash.scan(cursor, filter.count, &mut |field, value| {
            if filter.is_match_within(field, &budget) {
                found.push((field, value));
            }
        })
    });
    budget.verdict()?;
    layout.page(cx.out, next, if filter.is_bare { found.len() } else { found.len() * 2 });
    for (field, value) in found {
        cx.out.bulk(field);
        if !filter.is_bare {
            cx.out.bulk(value);
        }
    }
    let has_hidden = has_hidden(hash);
    after_read(cx, has_hidden)
}

pub static COMMANDS: &[Command] = &[
    HSET,
    HMSET,
    HSETNX,
    HGET,
    HMGET,
    HDEL,
    HLEN,
    HSTRLEN,
    HEXISTS,
    HINCRBY,
    HINCRBYFLOAT,
    HGETALL,
    HKEYS,
    HVALS,
    HRANDFIELD,
    HSCAN,
];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    #[test]
    fn a_page_of_fields_alone() {
        let page = run(&["HSET h a 1 b 2", "HSCAN h 0 MATCH a NOVALUES"]);
        assert_eq!(page, "*2\r\n$1\r\n0\r\n*1\r\n$1\r\na\r\n");
        assert_eq!(run(&["HSET h a 1", "HSCAN h 0 NOSCORES"]), "-ERR syntax error\r\n");
    }

    #[test]
    fn fields_are_set_on_a_condition_on_the_key() {
        let mut r = Runner::default();
        assert_eq!(r.run("HSETEX h XX FIELDS 1 a 1"), ":0\r\n");
        assert_eq!(r.run("HSETEX h NX PX 1000 FIELDS 1 a 1"), ":1\r\n");
        assert_eq!(r.run("HSETEX h NX FIELDS 1 a 2"), ":0\r\n");
        assert_eq!(r.run("HSETEX h XX FNX FIELDS 1 a 2"), ":0\r\n");
        assert_eq!(r.run("HSETEX h XX FXX FIELDS 1 a 2"), ":1\r\n");
        assert!(r.run("HSETEX h XX NX FIELDS 1 a 2").starts_with("-ERR Only one of NX or XX"));
    }

    #[test]
    fn set_get_delete() {
        assert_eq!(run(&["HSET h a 1 b 2", "HSET h a 3 c 4"]), ":1\r\n");
        assert_eq!(run(&["HSET h a 1 b 2", "HMGET h a x b"]), "*3\r\n$1\r\n1\r\n$-1\r\n$1\r\n2\r\n");
        assert_eq!(run(&["HSET h a 1", "HGETALL h"]), "*2\r\n$1\r\na\r\n$1\r\n1\r\n");
        assert_eq!(run(&["HSET h a 1 b"]), "-ERR wrong number of arguments for 'hset' command\r\n");
        assert_eq!(run(&["HSET h a 1 b 2", "HDEL h a x b", "EXISTS h"]), ":0\r\n");
        assert_eq!(run(&["HSETNX h a 1", "HSETNX h a 2", "HGET h a"]), "$1\r\n1\r\n");
        assert_eq!(
            run(&["SET s 1", "HGET s a"]),
            "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
        );
    }

    #[test]
    fn increments() {
        assert_eq!(run(&["HINCRBY h a 5", "HINCRBY h a -7"]), ":-2\r\n");
        assert_eq!(run(&["HSET h a x", "HINCRBY h a 1"]), "-ERR hash value is not an integer\r\n");
        assert_eq!(
            run(&["HSET h a 9223372036854775807", "HINCRBY h a 1"]),
            "-ERR increment or decrement would overflow\r\n"
        );
        let mut r = Runner::default();
        assert_eq!(r.all(&["HSET h a 10.50", "HINCRBYFLOAT h a 0.1"]), "$4\r\n10.6\r\n");
        assert_eq!(r.replayed()[1], "HSET h a 10.6");
        assert_eq!(r.run("HINCRBYFLOAT h a inf"), "-ERR value is NaN or Infinity\r\n");
    }

    #[test]
    fn the_last_field_takes_the_hash_along() {
        let mut r = Runner::default();
        r.settings.notify_keyspace_events = crate::settings::notify::parse("AKEmn").unwrap();
        r.all(&["HSET h a 1 b 2", "HDEL h a b z"]);
        assert_eq!(r.replayed(), ["HSET h a 1 b 2", "HDEL h a b z"]);
        let events: Vec<String> = r.published().into_iter().filter(|e| e.contains("keyspace")).collect();
        assert_eq!(
            events,
            [
                "__keyspace@0__:h new",
                "__keyspace@0__:h hset",
                "__keyspace@0__:h hdel",
                "__keyspace@0__:h del"
            ]
        );
    }

    #[test]
    fn random_fields_and_scan() {
        assert_eq!(run(&["HSET h a 1", "HRANDFIELD h -3"]), "*3\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n");
        assert_eq!(run(&["HSET h a 1", "HRANDFIELD h 9 WITHVALUES"]), "*2\r\n$1\r\na\r\n$1\r\n1\r\n");
        assert_eq!(run(&["HRANDFIELD h 3 x"]), "-ERR syntax error\r\n");
        assert_eq!(run(&["HRANDFIELD h"]), "$-1\r\n");
        assert_eq!(
            run(&["HSET h a 1 b 2", "HSCAN h 0 MATCH b*"]),
            "*2\r\n$1\r\n0\r\n*2\r\n$1\r\nb\r\n$1\r\n2\r\n"
        );
        assert_eq!(run(&["HSCAN h 0 nonsense"]), "*2\r\n$1\r\n0\r\n*0\r\n");
    }
}
