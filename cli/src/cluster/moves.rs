//! Atomic moves of slots: CLUSTER MIGRATESLOTS at the primary that gives, and waiting for the end.

use super::nodes::{Node, Nodes, call, ranges_text};
use super::{AdminError, Output, Result, fields::Map};
use crate::client::{Address, Client, Login, is_unknown_command};
use proto::resp::Value;
use proto::{Slot, SlotRange};
use std::time::{Duration, Instant};

const LIST: &[&str] = &["CLUSTER", "GETSLOTMIGRATIONS"];

/// Slots that go from one primary to another.
pub struct Move<'n> {
    pub from: &'n Node,
    pub to: &'n Node,
    pub slots: Vec<SlotRange>,
}

impl Move<'_> {
    pub fn count(&self) -> usize {
        self.slots.iter().map(|r| r.iter().count()).sum()
    }
}

/// Longest time without any progress.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK: Duration = Duration::from_millis(20);
/// Slots that change their owner at once. What is broken off begins again with the part that was not finished.
const PART_SLOTS: usize = 1024;

/// Says what will move.
pub fn announce(moves: &[Move], out: &Output) {
    for m in moves {
        let fields = [
            ("action", "move-slots".into()),
            ("node", (&m.from.address).into()),
            ("to", (&m.to.address).into()),
            ("count", m.count().into()),
            ("slots", ranges_text(&m.slots).into()),
        ];
        out.step(&fields, format!("{} -> {}: {}", m.from.address, m.to.address, ranges_text(&m.slots)));
    }
}

/// Moves the slots, one part after the other. Returns how many. `Err`: the parts before it have moved.
pub fn carry_out(nodes: &Nodes, moves: &[Move], out: &Output) -> Result<usize> {
    let total = moves.iter().map(Move::count).sum::<usize>();
    let bar = out.progress(total as u64, "moving slots");
    let mut moved = 0;
    for m in moves {
        let mut client = nodes.connect(m.from)?;
        let slots: Vec<Slot> = m.slots.iter().flat_map(|r| r.iter()).collect();
        for part in slots.chunks(PART_SLOTS) {
            move_slots(&mut client, &SlotRange::compact(part.iter().copied()), m.to).map_err(|error| {
                AdminError::Refused(format!(
                    "{} -> {}: {}\n{moved} of {total} slots have moved, and each slot has an owner. Run the same command again to continue",
                    m.from.address,
                    m.to.address,
                    error.reason()
                ))
            })?;
            moved += part.len();
            bar.inc(part.len() as u64);
        }
    }
    bar.finish_and_clear();
    Ok(moved)
}

fn move_slots(client: &mut Client, ranges: &[SlotRange], target: &Node) -> Result<()> {
    let mut words: Vec<String> = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"].map(String::from).to_vec();
    for range in ranges {
        words.push(range.first.to_string());
        words.push(range.last.to_string());
    }
    words.extend(["NODE".to_string(), target.id.clone()]);
    let known: Vec<String> = list(client)?.into_iter().map(|m| m.name).collect();
    call(client, &words)?;
    let (mut seen, mut since) = (None, Instant::now());
    loop {
        // The node lists the new one a moment after its answer.
        let newest = list(client)?.into_iter().rfind(|m| m.is_export && !known.contains(&m.name));
        if let Some(newest) = &newest {
            match newest.state.as_str() {
                "success" => return Ok(()),
                "canceled" | "failed" => {
                    let (state, why) = (&newest.state, &newest.message);
                    return Err(AdminError::Refused(format!("the move ended as {state}: {why}")));
                }
                _ => {}
            }
        }
        if newest != seen {
            (seen, since) = (newest, Instant::now());
        }
        if since.elapsed() > PATIENCE {
            return Err(AdminError::Timeout("the slots to move".into()));
        }
        std::thread::sleep(LOOK);
    }
}

/// One element of CLUSTER GETSLOTMIGRATIONS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Migration {
    pub name: String,
    pub is_export: bool,
    pub state: String,
    pub message: String,
    /// `0-5 7-7`, as the node writes them.
    pub slots: String,
    /// Id of the node that gets them.
    pub target: String,
    pub remaining_bytes: i64,
    updated_s: i64,
}

impl Migration {
    pub fn is_over(&self) -> bool {
        ["success", "canceled", "failed"].contains(&self.state.as_str())
    }
}

/// Moves that a node takes or took part in; the newest last.
pub fn list(client: &mut Client) -> Result<Vec<Migration>> {
    Ok(parse(&call(client, LIST)?))
}

/// As [`list`], and empty at Redis, which lacks the command.
pub(super) fn list_if_known(client: &mut Client) -> Result<Vec<Migration>> {
    match client.call(LIST)? {
        Value::Error(text) if is_unknown_command(&text) => Ok(Vec::new()),
        Value::Error(text) => Err(AdminError::Refused(format!("{}: {text}", client.address))),
        reply => Ok(parse(&reply)),
    }
}

fn parse(reply: &Value) -> Vec<Migration> {
    let migration = |value: &Value| {
        let map = Map::of(value);
        Migration {
            name: map.text("name"),
            is_export: map.text("operation") == "EXPORT",
            state: map.text("state"),
            message: map.text("message"),
            slots: map.text("slot_ranges"),
            target: map.text("target_node"),
            remaining_bytes: map.int("remaining_repl_size"),
            updated_s: map.int("last_update_time"),
        }
    };
    reply.as_list().unwrap_or_default().iter().map(migration).collect()
}

/// The nodes, once no slot is on its way. A command that was broken off may have left moves, and no slot can be part of two.
pub fn settled(address: &Address, login: &Login, out: &Output) -> Result<Nodes> {
    let nodes = Nodes::load(address, login)?;
    for primary in nodes.primaries().filter(|n| !n.is_failed() && !n.slots.is_empty()) {
        let mut client = nodes.connect(primary)?;
        let under_way = |client: &mut Client| -> Result<Vec<Migration>> {
            Ok(list(client)?.into_iter().filter(|m| m.is_export && !m.is_over()).collect())
        };
        let mut left = under_way(&mut client)?;
        if !left.is_empty() {
            out.notice(format!("Slots of {} are on their way already. Waiting for them.", primary.address));
        }
        let mut since = Instant::now();
        while !left.is_empty() {
            std::thread::sleep(LOOK);
            let now = under_way(&mut client)?;
            if now != left {
                (left, since) = (now, Instant::now());
            }
            if since.elapsed() > PATIENCE {
                return Err(AdminError::Timeout(format!("the slots that {} gives away", primary.address)));
            }
        }
    }
    Nodes::load(address, login)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_protocols_are_read() {
        let bulk = |text: &str| Value::Bulk(text.into());
        let pairs =
            [("name", "a"), ("operation", "EXPORT"), ("state", "success"), ("slot_ranges", "0-5 7-7")];
        let flat = pairs.iter().flat_map(|(k, v)| [bulk(k), bulk(v)]).collect();
        let map = pairs.iter().map(|(k, v)| (bulk(k), bulk(v))).collect();
        let read = parse(&Value::Array(vec![Value::Array(flat), Value::Map(map)]));
        assert_eq!(read[0], read[1]);
        assert!(read[0].is_export && read[0].is_over() && read[0].slots == "0-5 7-7");
    }
}
