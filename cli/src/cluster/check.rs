//! `cluster check` and `cluster info`. `check` presents the verdict of CLUSTER EXPLAIN, and adds what differs between the nodes.

use super::explain::{self, Finding};
use super::fleet::each;
use super::nodes::{Node, Nodes, call, connect_member, describe, text};
use super::versions::{self, Version};
use super::whole::{self, sentences, signature};
use super::{AdminError, Output, Result};
use crate::client::{Address, Login};
use proto::Slot;
use std::collections::BTreeSet;

pub fn info(address: &Address, login: &Login, out: &Output) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    let mut total = 0;
    for primary in nodes.primaries().filter(|n| !n.is_failed()) {
        let mut client = nodes.connect(primary)?;
        let keys = call(&mut client, &["DBSIZE"])?.as_int().unwrap_or(0);
        total += keys;
        let (slots, replicas) = (primary.slot_count(), nodes.replicas_of(&primary.id).count());
        let fields = [
            ("node", (&primary.address).into()),
            ("id", primary.id.as_str().into()),
            ("keys", keys.into()),
            ("slots", slots.into()),
            ("replicas", replicas.into()),
        ];
        let (address, id) = (&primary.address, short(&primary.id));
        let text = format!("{address} ({id}) -> {keys} keys | {slots} slots | {replicas} replicas");
        out.item("primaries", &fields, text);
    }
    out.set("keys", total);
    out.done(format!("{total} keys in {} primaries.", nodes.primaries().count()));
    Ok(())
}

pub fn short(id: &str) -> &str {
    &id[..id.len().min(8)]
}

pub fn check(address: &Address, is_strict: bool, login: &Login, out: &Output) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    let (all, mut known, mut answering) = (Vec::from_iter(&nodes.all), Vec::new(), Vec::new());
    let (mut problems, mut warnings, mut do_all_agree) = (Vec::new(), Vec::new(), true);
    for (node, told) in all.iter().zip(each(&all, |node| Told::ask(node, login))) {
        show(node, told.as_ref().ok().and_then(|told| told.version.as_ref()), out);
        let told = match told {
            Ok(told) => told,
            Err(_) if node.is_failed() => continue,
            Err(error) => {
                let list = if node.slots.is_empty() { &mut warnings } else { &mut problems };
                list.push(format!("{} ({}): {error}", node.address, short(&node.id)));
                continue;
            }
        };
        if told.slots != signature(&nodes.all) {
            do_all_agree = false;
            warnings.push(format!("{} describes the slots differently", node.address));
        }
        warnings.extend(setup_warnings(&told.info));
        known.extend(told.version.map(|version| (node.address.to_string(), version)));
        answering.push(*node);
    }
    let verdict = explain::verdict(address, &nodes, login);
    match &verdict {
        Ok(findings) => {
            // If an expired certificate keeps nodes from connecting, one that is stopped cannot rejoin.
            let is_locked_out = is_strict && findings.iter().any(|f| f.code == "client-port");
            let is_problem = |f: &&Finding| f.severity == "error" || is_locked_out && f.code == "certificate";
            problems.extend(findings.iter().filter(is_problem).map(Finding::advice));
            warnings.extend(
                findings.iter().filter(|f| f.severity == "warning" || f.is_unknown()).map(Finding::advice),
            );
        }
        Err(error) => warnings.push(format!("Refused commands were not checked: {}", error.reason())),
    }
    let is_covered = nodes.primaries().map(Node::slot_count).sum::<usize>() == Slot::COUNT;
    if is_strict || verdict.is_err() || !is_covered && problems.is_empty() {
        problems.extend(whole::lacks(&nodes));
    }
    warnings.extend(versions::difference(&known));
    warnings.extend(super::differences::find(&nodes, &answering));
    let mut said = BTreeSet::from_iter(&problems);
    for warning in warnings.iter().filter(|warning| said.insert(warning)) {
        out.warn(warning);
    }
    conclude(problems, do_all_agree, out)
}

fn conclude(problems: Vec<String>, do_all_agree: bool, out: &Output) -> Result<()> {
    out.set("problems", problems.clone());
    if problems.is_empty() {
        if do_all_agree {
            out.say("[OK] All nodes agree about slots configuration.");
        }
        out.done(format!("All {} slots covered.", Slot::COUNT));
        return Ok(());
    }
    problems.iter().for_each(|p| out.say(format!("[ERROR] {p}")));
    let noun = if problems.len() == 1 { "problem" } else { "problems" };
    Err(AdminError::Refused(format!("{} {noun} found", problems.len())))
}

/// What `check` compares between the nodes.
struct Told {
    version: Option<Version>,
    slots: Vec<String>,
    info: String,
}

impl Told {
    fn ask(node: &Node, login: &Login) -> Result<Told> {
        if node.is_failed() {
            return Err(AdminError::Refused("it has failed".into()));
        }
        let mut client = connect_member(node, login, explain::PATIENCE)?;
        let (slots, info) = (signature(&describe(&mut client)?), text(&mut client, &["CLUSTER", "INFO"])?);
        Ok(Told { version: Version::ask(&mut client), slots, info })
    }
}

/// What CLUSTER INFO says of a set-up that is not finished.
fn setup_warnings(info: &str) -> Vec<String> {
    let mut warnings = Vec::from_iter(sentences(info, "cluster_guest_"));
    if info.contains("cluster_bus_open:yes") {
        warnings.push(
            "Clients need a password, but whoever reaches the cluster bus can join the cluster. Set cluster-secret or \
             tls-cluster."
                .into(),
        );
    }
    if info.contains("cluster_shares_users_and_functions:pending") {
        warnings.push(
            "Users and functions are not shared yet. CONFIG SET cluster-share-users-and-functions yes turns that on, or says \
             what prevents it."
                .into(),
        );
    }
    warnings
}

fn show(node: &Node, version: Option<&Version>, out: &Output) {
    let kind = if node.is_primary() { "P" } else { "R" };
    let more = match &node.primary {
        Some(primary) => format!("replicates {primary}"),
        None => format!("slots: {} ({} slots)", node.slots_text(), node.slot_count()),
    };
    let fields = [
        ("node", (&node.address).into()),
        ("id", node.id.as_str().into()),
        ("role", node.role().into()),
        ("primary", node.primary.as_deref().into()),
        ("slots", node.slots_text().into()),
        ("is_failed", node.is_failed().into()),
        ("version", version.map(|known| known.version.as_str()).into()),
        ("commit", version.and_then(|known| known.commit.as_deref()).into()),
        ("feature_level", version.map(|known| known.level).into()),
    ];
    let version = version.map_or("version unknown".into(), Version::to_string);
    out.item("nodes", &fields, format!("{kind}: {} {}\n   {more}\n   {version}", node.id, node.address));
}
