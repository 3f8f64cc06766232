//! The compaction rules of time series. Redis leaves them out of DUMP, so they are read with TS.INFO and made again. Shoal's payloads
//! have them; then this only reports those that a cluster cannot have.

use super::servers::{Attempt, Key, Servers, ask, demand};
use super::{LeftOut, Source, shown};
use crate::client::Client;
use crate::cluster::Result;
use crate::cluster::fields::Map;
use proto::Slot;
use proto::resp::Value;

/// What the payload of a time series begins with: the type of modules, and the name TSDB-TYPE.
pub const PAYLOAD_START: &[u8] = b"\x07\x81\x4d\x20\xc1\xf9\x36\x0f";
/// Series that are asked at once.
const BATCH: usize = 100;

/// For the series that were copied from the selected database.
pub fn copy(from: &mut Source, to: &mut Servers, left_out: &mut LeftOut) -> Result<()> {
    let (mut keys, mut apart) = (Vec::from_iter(from.series.iter().cloned()), Vec::new());
    while !keys.is_empty() {
        for (key, info) in read(&mut from.servers, &mut keys)? {
            if let Value::Error(text) = &info
                && !text.contains("does not exist")
                && !text.contains("WRONGTYPE")
            {
                left_out.add("compaction rules", format!("TS.INFO is refused: {text}"));
            }
            for rule in Map::of(&info).get("rules").and_then(Value::as_list).unwrap_or_default() {
                let name = |destination: &[u8]| format!("from {} to {}", shown(&key), shown(destination));
                let words: Vec<Vec<u8>> = rule.as_list().unwrap_or_default().iter().map(word_of).collect();
                match &words[..] {
                    [destination, _, _, ..]
                        if !to.is_cluster || Slot::of_key(destination) == Slot::of_key(&key) =>
                    {
                        let make = |to: &mut Servers| {
                            to.with(&to.owner(&key).clone(), |client| make(client, &key, &words))
                        };
                        if let Some(refusal) = to.insist(make)? {
                            left_out.add(format!("the compaction rule {}", name(destination)), refusal);
                        }
                    }
                    [destination, _, _, ..] => apart.push(name(destination)),
                    _ => return Err(super::unexpected(from.servers.owner(&key))),
                }
            }
        }
    }
    if let Some(first) = apart.iter().min() {
        let what = format!("{} compaction rules, such as that {first}", apart.len());
        left_out
            .add(what, "In a cluster both keys of a rule need the same hash tag. Their samples were copied");
    }
    Ok(())
}

/// TS.INFO of some of these keys. Those without an answer stay.
fn read(servers: &mut Servers, keys: &mut Vec<Key>) -> Result<Vec<(Key, Value)>> {
    servers.refresh()?;
    let (mut batch, mut infos) = (servers.batch(), Vec::new());
    keys.drain(keys.len().saturating_sub(BATCH)..)
        .for_each(|key| batch.add(servers, "TS.INFO", key, &[], None));
    servers.send(&batch)?;
    for (key, replies) in servers.receive(batch)? {
        match replies {
            Some((info, _)) => infos.push((key, info)),
            None => keys.push(key),
        }
    }
    if !infos.is_empty() {
        servers.progress();
    }
    Ok(infos)
}

fn word_of(value: &Value) -> Vec<u8> {
    value.as_bytes().map_or_else(|| value.as_int().unwrap_or(0).to_string().into(), Vec::from)
}

/// `rule`: destination, duration, aggregator, and perhaps alignment. Returns why it was refused.
fn make(client: &mut Client, key: &[u8], rule: &[Vec<u8>]) -> Attempt<Option<String>> {
    let alignment = rule.get(3).map_or(&b"0"[..], Vec::as_slice);
    let words = [b"TS.CREATERULE", key, &rule[0], b"AGGREGATION", &rule[2], &rule[1], alignment];
    if let Value::Error(text) = ask(client, &words)? {
        return Ok(Some(text).filter(|text| !text.ends_with("already has a src rule")));
    }
    // This changes no sample, and has the rule compute its open bucket from those that are there.
    if let Some([time, _]) = demand(client, &[b"TS.GET", key])?.as_list() {
        demand(client, &[b"TS.ADD", key, &word_of(time), b"NaN", b"ON_DUPLICATE", b"FIRST"])?;
    }
    Ok(None)
}
