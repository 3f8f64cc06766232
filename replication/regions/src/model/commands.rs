//! A few of Redis's commands, for a region and for a plain server.

use super::maps::{Maps, number, numbered, sketch, split_time, with_time};
use super::world::START_MS;
use crate::{Amount, Bits, Gap, Kind, Values};

pub const STRING: Kind = Kind::Whole(0);
const SET: Kind = Kind::Collection(1);
pub const HASH: Kind = Kind::Collection(2);
const ZSET: Kind = Kind::Collection(3);
pub const LIST: Kind = Kind::Collection(4);

/// One change of a key.
#[derive(Clone, Debug)]
pub enum Change {
    Put(Kind, Vec<u8>, Vec<u8>),
    /// A string together with its expiry time.
    Replace(Vec<u8>, Option<i64>),
    SetBits(Bits, Vec<u8>),
    Add(Kind, Vec<u8>, Amount),
    Remove(Kind, Vec<u8>),
    /// A field with another expiry time.
    Retime(Vec<u8>, Vec<u8>),
    /// A field with another value, and the expiry time that it had.
    PutKeepingTime(Vec<u8>, Vec<u8>),
    /// An entry of a list, at this index. `usize::MAX`: at the front.
    Insert(usize, Vec<u8>),
    Delete,
    Expiry(Option<i64>),
}

/// What a line changes, key by key. Nothing where Redis refuses it, or finds nothing to do. Times count from the model's start.
pub fn changes(maps: &Maps, line: &str) -> Vec<(Vec<u8>, Change)> {
    let words: Vec<&str> = line.split(' ').collect();
    let key = words.get(1).map_or(&[][..], |key| key.as_bytes());
    let of_key = |changes: Vec<Change>| changes.into_iter().map(|change| (key.to_vec(), change)).collect();
    let own = maps.kind(key);
    match words[..] {
        ["FLUSHALL"] => maps.0.keys().map(|key| (key.clone(), Change::Delete)).collect(),
        ["SET", _, value, ref time @ ..] => {
            let at_ms = time.last().map(|at| START_MS + at.parse::<i64>().unwrap());
            let delete = own.filter(|own| *own != STRING).map(|_| Change::Delete);
            of_key(delete.into_iter().chain([Change::Replace(value.into(), at_ms)]).collect())
        }
        ["SETRANGE" | "SETBIT", ..] if own.is_some_and(|own| own != STRING) => vec![],
        ["SETRANGE", _, offset, text] => {
            let start = 8 * offset.parse::<u64>().unwrap();
            of_key(vec![Change::SetBits(
                Bits::new(start..start + 8 * text.len() as u64).unwrap(),
                text.into(),
            )])
        }
        ["SETBIT", _, offset, bit] => {
            let start = offset.parse().unwrap();
            of_key(vec![Change::SetBits(
                Bits::new(start..start + 1).unwrap(),
                vec![if bit == "1" { 0xff } else { 0 }],
            )])
        }
        ["PFADD" | "BF.ADD", _, element] => {
            let (kind, name) = if words[0] == "PFADD" { (STRING, &b""[..]) } else { (HASH, &b"bits"[..]) };
            let old = own.and_then(|_| maps.get(key, name)).unwrap_or_default();
            of_key(vec![Change::Put(kind, name.into(), sketch(&[&old, element.as_bytes()].concat()))])
        }
        ["HEXPIREAT" | "HPERSIST", _, field, ref time @ ..] => {
            let at_ms = time.last().map(|at| START_MS + at.parse::<i64>().unwrap());
            let old = own.filter(|own| *own == HASH).and_then(|_| maps.get(key, field.as_bytes()));
            let new =
                old.filter(|old| split_time(old).1 != at_ms).map(|old| with_time(split_time(&old).0, at_ms));
            of_key(new.map(|new| Change::Retime(field.into(), new)).into_iter().collect())
        }
        ["HSETEX", ..] if own.is_some_and(|own| own != HASH) => vec![],
        ["HSETEX", _, "KEEPTTL", field, value] => {
            let at_ms = own.and_then(|_| split_time(&maps.get(key, field.as_bytes())?).1);
            of_key(vec![Change::PutKeepingTime(field.into(), with_time(value.as_bytes(), at_ms))])
        }
        ["DEL" | "EXPIREAT" | "PERSIST" | "RENAME", ..] if own.is_none() => vec![],
        ["DEL", _] => of_key(vec![Change::Delete]),
        ["EXPIREAT", _, at] => of_key(vec![Change::Expiry(Some(START_MS + at.parse::<i64>().unwrap()))]),
        ["PERSIST", _] => of_key(maps.expiry(key).map(|_| Change::Expiry(None)).into_iter().collect()),
        ["RENAME", _, target] => {
            let entry = &maps.0[key];
            let puts = entry.items.iter().enumerate().map(|(index, (name, value))| match entry.kind {
                LIST => Change::Insert(index, value.clone()),
                kind => Change::Put(kind, name.clone(), value.clone()),
            });
            let made = [Change::Delete].into_iter().chain(puts).chain([Change::Expiry(entry.expiry_ms)]);
            [(key.to_vec(), Change::Delete)]
                .into_iter()
                .chain(made.map(|change| (target.into(), change)))
                .collect()
        }
        ["LPUSH" | "RPUSH" | "LPOP" | "RPOP" | "LINSERT" | "LSET" | "LTRIM", ..] => match own {
            None => of_key(changes_of_list(&[], &words)),
            Some(LIST) => of_key(changes_of_list(&maps.names(key), &words)),
            Some(_) => vec![],
        },
        _ => of_key(change_of_item(maps, &words).into_iter().collect()),
    }
}

/// LINSERT goes behind the entry with an index, and LTRIM keeps so many entries.
fn changes_of_list(places: &[Vec<u8>], words: &[&str]) -> Vec<Change> {
    let index = || words[2].parse::<usize>().unwrap();
    let remove = |place: &Vec<u8>| Change::Remove(LIST, place.clone());
    match *words {
        ["LPUSH", _, value] => vec![Change::Insert(usize::MAX, value.into())],
        ["RPUSH", _, value] => vec![Change::Insert(places.len(), value.into())],
        ["LPOP", _] => places.first().map(remove).into_iter().collect(),
        ["RPOP", _] => places.last().map(remove).into_iter().collect(),
        ["LTRIM", ..] => places.iter().skip(index()).map(remove).collect(),
        _ if index() >= places.len() => vec![],
        ["LINSERT", _, _, value] => vec![Change::Insert(index() + 1, value.into())],
        _ => vec![Change::Put(LIST, places[index()].clone(), words[3].into())],
    }
}

/// Where [`Change::Insert`] puts its entry.
pub fn gap(places: &[Vec<u8>], index: usize) -> Gap<'_> {
    match index {
        usize::MAX => Gap::Front(places.first().map(Vec::as_slice)),
        _ if index == places.len() => Gap::Back(places.last().map(Vec::as_slice)),
        _ => Gap::Between(&places[index - 1], &places[index]),
    }
}

fn change_of_item(maps: &Maps, words: &[&str]) -> Option<Change> {
    let amount = |text: &str| match text.parse() {
        Ok(whole) => Amount { whole, float: 0.0 },
        Err(_) => Amount { whole: 0, float: text.parse().unwrap() },
    };
    let change = match *words {
        ["INCRBY", _, by] => Change::Add(STRING, vec![], amount(by)),
        ["SADD", _, member] => Change::Put(SET, member.into(), vec![]),
        ["SREM", _, member] => Change::Remove(SET, member.into()),
        ["HSET", _, field, value] => Change::Put(HASH, field.into(), value.into()),
        ["HDEL", _, field] => Change::Remove(HASH, field.into()),
        ["HINCRBY", _, field, by] => Change::Add(HASH, field.into(), amount(by)),
        ["ZADD", _, score, member] => Change::Put(ZSET, member.into(), score.into()),
        ["ZREM", _, member] => Change::Remove(ZSET, member.into()),
        ["ZINCRBY", _, by, member] => Change::Add(ZSET, member.into(), amount(by)),
        _ => panic!("{words:?} is no command of the model"),
    };
    let (Change::Put(kind, name, _) | Change::Add(kind, name, _) | Change::Remove(kind, name)) = &change
    else {
        unreachable!()
    };
    let entry = maps.0.get(words[1].as_bytes());
    let old = entry.and_then(|entry| entry.items.get(name));
    let does_something = match &change {
        Change::Put(kind, _, value) => *kind == HASH || old != Some(value),
        Change::Add(..) => old.is_none_or(|old| number(split_time(old).0).is_some()),
        _ => old.is_some(),
    };
    (does_something && entry.is_none_or(|entry| entry.kind == *kind)).then_some(change)
}

/// Runs a line at a server that knows nothing of regions.
pub fn run_plain(maps: &mut Maps, line: &str) {
    for (key, change) in changes(maps, line) {
        match change {
            Change::Put(kind, name, value) => maps.set(&key, kind, &name, &value),
            Change::Replace(value, at_ms) => {
                maps.set(&key, STRING, b"", &value);
                maps.set_expiry(&key, at_ms);
            }
            Change::SetBits(bits, bytes) => maps.set_bits(&key, STRING, bits, &bytes),
            Change::Add(kind, name, amount) => {
                let old = maps.kind(&key).and_then(|_| maps.get(&key, &name));
                maps.set(&key, kind, &name, &maps.sum(kind, old.as_deref(), amount));
            }
            Change::Insert(index, value) => {
                let mut values = Vec::from_iter(
                    maps.0.get(&key).into_iter().flat_map(|entry| entry.items.values().cloned()),
                );
                values.insert(if index == usize::MAX { 0 } else { index }, value);
                maps.set(&key, LIST, b"", b"");
                maps.0.get_mut(&key).unwrap().items = numbered(values);
            }
            Change::Remove(_, name) => maps.remove(&key, &name),
            Change::Retime(name, value) | Change::PutKeepingTime(name, value) => {
                maps.set(&key, HASH, &name, &value)
            }
            Change::Delete => _ = maps.0.remove(&key),
            Change::Expiry(at_ms) => maps.set_expiry(&key, at_ms),
        }
    }
}
