//! `cluster fix`: ends what a broken-off reshard left, and gives the slots of dead shards, and those without an owner, to
//! primaries that live.

use super::nodes::{Node, Nodes, call, describe, ranges_text as text, shards_by_seeds};
use super::{AdminError, Output, Result, wait};
use crate::client::{Address, Client, Login};
use proto::resp::Value;
use proto::{Slot, SlotRange};
use std::collections::BTreeMap;
use std::time::Duration;

/// The voters wait until the lease of a dead primary is over.
const PATIENCE: Duration = Duration::from_secs(90);
/// All nodes know a decision by then.
const SPREAD: Duration = Duration::from_secs(5);
/// Keys of one MIGRATE.
const KEYS_MAX: &str = "100";

pub fn run(address: &Address, yes: bool, login: &Login, out: &Output) -> Result<()> {
    let nodes = settled(address, login)?;
    let open = open_slots(&nodes)?;
    for (slot, (from, to)) in &open {
        let fields = [
            ("action", "end-move".into()),
            ("node", (&nodes.find(from)?.address).into()),
            ("slots", slot.to_string().into()),
            ("to", (&nodes.find(to)?.address).into()),
        ];
        out.step(&fields, "");
    }
    let (lost, is_waiting) = lost_slots(&nodes, out);
    let owned: Vec<Slot> = nodes.primaries().flat_map(|n| n.slots.iter().flat_map(|r| r.iter())).collect();
    let mut is_owned = vec![false; Slot::COUNT];
    owned.iter().for_each(|slot| is_owned[slot.index()] = true);
    let bare: Vec<Slot> = Slot::all().filter(|slot| !is_owned[slot.index()]).collect();
    if !bare.is_empty() {
        out.say(format!("Slots {} belong to no node.", text(&SlotRange::compact(bare.iter().copied()))));
    }
    let all = SlotRange::compact(bare.into_iter().chain(lost.iter().flat_map(|r| r.iter())));
    let parts = match all.is_empty() {
        true => Vec::new(),
        false => plan(&nodes, &lost, &all, out)?,
    };
    if !parts.is_empty() {
        out.accept("Give these slots away?", yes)?;
    } else if !open.is_empty() {
        out.begin()?;
    } else if !is_waiting {
        out.done("There is nothing to fix.");
    }
    for (slot, (from, to)) in &open {
        close(&nodes, &slot.to_string(), nodes.find(from)?, nodes.find(to)?, login, out)?;
    }
    if !parts.is_empty() {
        give(&nodes, &lost, &all, &parts, out)?;
    }
    match is_waiting {
        true => Err(AdminError::Refused("A shard still has a running copy; see above".into())),
        false => Ok(()),
    }
}

/// The nodes, once the cluster has noticed which of them are dead. A node that only this tool does not reach is none of them.
fn settled(address: &Address, login: &Login) -> Result<Nodes> {
    const NOTICED: Duration = Duration::from_secs(30);
    let mut nodes = Nodes::load(address, login)?;
    let mut unreached = String::new();
    let noticed = wait("the cluster to detect the failed nodes", NOTICED, || {
        nodes = Nodes::load(address, login)?;
        let lost = nodes.all.iter().filter(|n| !n.is_failed()).find(|n| nodes.connect(n).is_err());
        unreached = lost.map_or(String::new(), |n| n.address.to_string());
        // `fail?` is a suspicion of one node.
        Ok(lost.is_none() && !nodes.all.iter().any(|n| n.is("fail?")))
    });
    match noticed {
        Err(AdminError::Timeout(_)) if !unreached.is_empty() => Err(AdminError::Refused(format!(
            "{unreached} answers the other nodes, but not this command. Run it where all nodes can be reached"
        ))),
        other => other.map(|()| nodes),
    }
}

/// Slots of shards of which no node lives, and whether a dead primary has a replica that does.
fn lost_slots(nodes: &Nodes, out: &Output) -> (Vec<SlotRange>, bool) {
    let (mut lost, mut is_waiting) = (Vec::new(), false);
    for primary in nodes.primaries().filter(|n| n.is_failed() && !n.slots.is_empty()) {
        let slots = text(&primary.slots);
        if let Some(replica) = nodes.replicas_of(&primary.id).find(|r| !r.is_failed()) {
            let (old, new) = (&primary.address, &replica.address);
            out.caution(format!(
                "Slots {slots}: their primary {old} does not answer, but its replica {new} does. If it does not take over by \
                 itself, accept what it lacks: shoal-cli cluster failover {new} --takeover"
            ));
            is_waiting = true;
            continue;
        }
        let replicas: Vec<String> = nodes.replicas_of(&primary.id).map(|r| r.address.to_string()).collect();
        let with = match replicas.is_empty() {
            true => "It has no replica".to_string(),
            false => format!("Nor do its replicas ({})", replicas.join(", ")),
        };
        out.caution(format!("Slots {slots}: their primary {} does not answer. {with}.", primary.address));
        lost.extend(primary.slots.iter().copied());
    }
    (lost, is_waiting)
}

/// Primaries that live, and what each of them gets.
fn plan<'n>(
    nodes: &'n Nodes,
    lost: &[SlotRange],
    all: &[SlotRange],
    out: &Output,
) -> Result<Vec<(&'n Node, Vec<SlotRange>)>> {
    let mut living = takers(nodes, out)?;
    if living.is_empty() {
        // Spares are all that is left.
        living.extend(nodes.primaries().filter(|n| !n.is_failed()));
    }
    if living.is_empty() {
        return Err(AdminError::Refused("no primary answers".into()));
    }
    if !lost.is_empty() {
        out.caution(format!(
            "All keys in slots {} are lost with these nodes. If one of them can be started again, do that instead: a node \
             that comes back later deletes what it has in these slots. If you have a backup, restore a moment from before the failure \
             afterwards, with shoal-cli cluster restore --keep.",
            text(lost)
        ));
    }
    let parts = share(all, living.len());
    for (node, part) in living.iter().zip(&parts) {
        let fields =
            [("action", "give-slots".into()), ("node", (&node.address).into()), ("slots", text(part).into())];
        out.step(&fields, format!("{} gets slots {}", node.address, text(part)));
    }
    Ok(living.into_iter().zip(parts).collect())
}

/// Nodes that wait for a role become the shards that their `cluster-shards` lacks, and no further ones. The seeds add the replicas.
fn takers<'n>(nodes: &'n Nodes, out: &Output) -> Result<Vec<&'n Node>> {
    let (mut waiting, mut others, mut shards) = (Vec::new(), Vec::new(), 0);
    for node in nodes.primaries_for_slots(out)? {
        let wanted =
            if node.slots.is_empty() { shards_by_seeds(&mut nodes.connect(node)?, out)? } else { None };
        shards = shards.max(wanted.unwrap_or(0));
        (if wanted.is_some() { &mut waiting } else { &mut others }).push(node);
    }
    waiting.truncate(shards.saturating_sub(others.iter().filter(|node| !node.slots.is_empty()).count()));
    Ok(if waiting.is_empty() { others } else { waiting })
}

fn give(
    nodes: &Nodes,
    lost: &[SlotRange],
    all: &[SlotRange],
    parts: &[(&Node, Vec<SlotRange>)],
    out: &Output,
) -> Result<()> {
    let first = parts[0].0;
    // By id, since a node that has just joined does not know yet who is dead.
    let has_dead_owner = |shown: &[Node]| {
        let owners = shown.iter().filter(|node| node.slots.iter().any(|range| lost.contains(range)));
        owners.filter_map(|owner| nodes.find(&owner.id).ok()).any(Node::is_failed)
    };
    if !lost.is_empty() {
        let mut client = nodes.connect(first)?;
        let mut refusal = String::new();
        let given_up = wait("the leases of the failed nodes to expire", PATIENCE, || {
            let reply = client.call(&words("DELSLOTSRANGE", lost))?;
            if let Value::Error(text) = &reply {
                refusal.clone_from(text);
            }
            if refusal.starts_with("NOQUORUM") {
                return Err(AdminError::Refused(format!(
                    "Most voters do not answer either. If they are lost for good, go on without them, and then repeat this: \
                     shoal-cli cluster failover {} --takeover",
                    first.address
                )));
            }
            Ok(!reply.is_error() || !has_dead_owner(&describe(&mut client)?))
        });
        given_up.map_err(|error| match error {
            AdminError::Timeout(_) => AdminError::Refused(format!("{}: {refusal}", first.address)),
            error => error,
        })?;
    }
    let wait_for_owners = |node: &Node, patience| {
        let mut client = nodes.connect(node)?;
        wait(&format!("{} to know the new owners", node.address), patience, || {
            let shown = describe(&mut client)?;
            Ok(!has_dead_owner(&shown) && shown.iter().map(Node::slot_count).sum::<usize>() == Slot::COUNT)
        })
    };
    for (node, part) in parts.iter().filter(|(_, part)| !part.is_empty()) {
        if let Err(refusal) = call(&mut nodes.connect(node)?, &words("ADDSLOTSRANGE", part)) {
            // The seeds may have made a new shard for them first.
            wait_for_owners(node, SPREAD).map_err(|_| refusal)?;
        }
    }
    for (node, _) in parts {
        wait_for_owners(node, PATIENCE)?;
    }
    out.done(format!("Slots {} have a running primary.", text(all)));
    // A primary goes after its replicas.
    let (primaries, replicas): (Vec<&Node>, Vec<&Node>) =
        nodes.all.iter().filter(|n| n.is_failed() && !lost.is_empty()).partition(|n| n.is_primary());
    for dead in replicas.into_iter().chain(primaries) {
        let command = format!("shoal-cli cluster del-node {} {}", first.address, dead.id);
        let fields = [("node", (&dead.address).into()), ("remedy", command.as_str().into())];
        out.item("lost_nodes", &fields, format!("To remove {}: {command}", dead.address));
    }
    Ok(())
}

fn words(command: &str, ranges: &[SlotRange]) -> Vec<String> {
    let ends = ranges.iter().flat_map(|r| [r.first.to_string(), r.last.to_string()]);
    ["CLUSTER".to_string(), command.to_string()].into_iter().chain(ends).collect()
}

/// The slots in `count` parts of about the same size.
fn share(ranges: &[SlotRange], count: usize) -> Vec<Vec<SlotRange>> {
    let slots: Vec<Slot> = ranges.iter().flat_map(|r| r.iter()).collect();
    let bound = |i: usize| i * slots.len() / count;
    (0..count).map(|i| SlotRange::compact(slots[bound(i)..bound(i + 1)].iter().copied())).collect()
}

/// Slots on their way key by key: from which node to which.
fn open_slots(nodes: &Nodes) -> Result<BTreeMap<u16, (String, String)>> {
    // Each node shows its own.
    let mut open: BTreeMap<u16, (String, String)> = BTreeMap::new();
    for node in nodes.primaries().filter(|n| !n.is_failed()) {
        let shown = describe(&mut nodes.connect(node)?)?;
        for mark in shown.iter().flat_map(|n| &n.open_slots) {
            let mark = mark.trim_matches(['[', ']']);
            let (slot, from, to) = match (mark.split_once("->-"), mark.split_once("-<-")) {
                (Some((slot, to)), _) => (slot, node.id.as_str(), to),
                (_, Some((slot, from))) => (slot, from, node.id.as_str()),
                _ => continue,
            };
            if let Ok(slot) = slot.parse() {
                open.insert(slot, (from.to_string(), to.to_string()));
            }
        }
    }
    Ok(open)
}

/// Ends a move that went key by key: where keys have arrived, the rest follows; else the slot stays.
fn close(nodes: &Nodes, slot: &str, from: &Node, to: &Node, login: &Login, out: &Output) -> Result<()> {
    let ended = |owner: &Node, text: String| {
        out.item(
            "ended_moves",
            &[("slot", slot.into()), ("node", (&owner.address).into())],
            format!("[OK] {text}"),
        );
    };
    let is_begun = !from.is_failed()
        && !to.is_failed()
        && !databases_with_keys(&mut nodes.connect(to)?, slot)?.is_empty();
    if !is_begun {
        let living = if from.is_failed() { to } else { from };
        call(&mut nodes.connect(living)?, &["CLUSTER", "SETSLOT", slot, "STABLE"])?;
        ended(from, format!("Slot {slot} stays at {}.", from.address));
        return Ok(());
    }
    let mut source = nodes.connect(from)?;
    call(&mut source, &["CLUSTER", "SETSLOT", slot, "MIGRATING", &to.id])?;
    for db in databases_with_keys(&mut source, slot)? {
        migrate_keys(&mut source, (slot, &db), to, login)?;
    }
    for node in [to, from] {
        call(&mut nodes.connect(node)?, &["CLUSTER", "SETSLOT", slot, "NODE", &to.id])?;
    }
    ended(to, format!("Slot {slot} has moved from {} to {}.", from.address, to.address));
    Ok(())
}

/// The numbers of the databases in which a node has keys of a slot.
fn databases_with_keys(node: &mut Client, slot: &str) -> Result<Vec<String>> {
    let (info, mut found) = (super::nodes::text(node, &["INFO", "keyspace"])?, Vec::new());
    for (db, _) in info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':')) {
        call(node, &["SELECT", db])?;
        if call(node, &["CLUSTER", "COUNTKEYSINSLOT", slot])?.as_int() != Some(0) {
            found.push(db.to_string());
        }
    }
    Ok(found)
}

fn migrate_keys(source: &mut Client, (slot, db): (&str, &str), to: &Node, login: &Login) -> Result<()> {
    call(source, &["SELECT", db])?;
    loop {
        let keys = call(source, &["CLUSTER", "GETKEYSINSLOT", slot, KEYS_MAX])?;
        let keys: Vec<&[u8]> =
            keys.as_list().unwrap_or_default().iter().filter_map(Value::as_bytes).collect();
        if keys.is_empty() {
            return Ok(());
        }
        let port = to.address.port.to_string();
        let mut words: Vec<&[u8]> =
            vec![b"MIGRATE", to.address.host.as_bytes(), port.as_bytes(), b"", db.as_bytes()];
        // The source has served every key that it has: its value is the newer one.
        words.extend([&b"60000"[..], b"REPLACE"]);
        match (&login.user, &login.password) {
            (Some(user), Some(password)) => {
                words.extend([&b"AUTH2"[..], user.as_bytes(), password.as_bytes()]);
            }
            (None, Some(password)) => words.extend([&b"AUTH"[..], password.as_bytes()]),
            _ => {}
        }
        words.push(b"KEYS");
        words.extend(keys);
        call(source, &words)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_shared_evenly() {
        let range = |a, b| SlotRange::new(Slot::new(a).unwrap(), Slot::new(b).unwrap()).unwrap();
        let parts = share(&[range(0, 4), range(10, 14)], 3);
        assert_eq!(parts, [vec![range(0, 2)], vec![range(3, 4), range(10, 10)], vec![range(11, 14)]]);
        assert_eq!(share(&[range(7, 7)], 2), [vec![], vec![range(7, 7)]]);
    }
}
