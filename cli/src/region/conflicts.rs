//! `region conflicts`: the latest conflicts that the primaries of a region have decided, in one list.

use super::primaries::Primaries;
use crate::cluster::fields::Map;
use crate::cluster::history::time;
use crate::cluster::output::{Output, key_fields};
use crate::cluster::{AdminError, Result};
use crate::format::escaped;
use proto::resp::Value;
use serde_json::Value as Json;
use std::cmp::Reverse;

pub fn run(primaries: &Primaries, count: u32, out: &Output) -> Result<()> {
    let (mut replies, mut failures) = (Vec::new(), Vec::<AdminError>::new());
    for reply in primaries.ask_each(&["REGION", "CONFLICTS", &count.to_string()]) {
        replies.extend(reply.map_err(|error| failures.push(error)));
    }
    let mut conflicts: Vec<Map> = replies.iter().filter_map(Value::as_list).flatten().map(Map::of).collect();
    conflicts.sort_by_key(|conflict| Reverse(conflict.int("time_ms")));
    conflicts.truncate(count as usize);
    out.table(
        "conflicts",
        &conflicts.iter().map(|conflict| row(conflict, out.is_json())).collect::<Vec<_>>(),
    );
    if conflicts.is_empty() && failures.is_empty() {
        out.say("The primaries of this region remember no conflict.");
    }
    failures.iter().skip(1).for_each(|error| out.warn(error.reason()));
    failures.into_iter().next().map_or(Ok(()), Err)
}

fn row(conflict: &Map, is_json: bool) -> Vec<(&'static str, Json)> {
    let bytes = |name| conflict.get(name).and_then(Value::as_bytes);
    let (time_ms, item) = (conflict.int("time_ms"), bytes("item").map(escaped));
    let [key, key_hex] = key_fields(bytes("key").unwrap_or_default());
    let mut row = match is_json {
        true => vec![("time_ms", time_ms.into()), key, key_hex, ("item", item.into())],
        false => vec![("time", time(time_ms).into()), key, ("item", item.unwrap_or("(type)".into()).into())],
    };
    row.extend(["winner", "loser"].map(|name| (name, conflict.text(name).into())));
    row
}
