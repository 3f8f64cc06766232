//! What CLUSTER EXPLAIN finds by asking the nodes for their state: commands that are refused, the age of the backup, change feeds that lag
//! or lose entries, settings that differ, and connections that fail.

use crate::commands::observe_state;
use crate::env::Env;
use crate::health::{self, CUT_OFF, NODE_LOGIN, REGION_BEHIND};
use crate::peer::primaries::{ask_others, field};
use crate::shared::Shared;
use gossip::explain::{Finding, Severity};
use proto::ClusterView;
use proto::resp::{Reply, Value, decode};
use proto::view::{Health, NodeView, Role};
use std::sync::Arc;
use std::time::Duration;

/// The code of the finding that says how old the backup is.
const BACKUP: &str = "backup";
const PATIENCE: Duration = Duration::from_millis(500);
/// The history from a moment in the far future on is empty. Its state is the present one.
const STATE: &[&[u8]] = &[b"OBSERVE", b"HISTORY", b"60", b"99999999999"];

pub(super) async fn of_nodes<E: Env>(shared: &Arc<Shared<E>>, user: &[u8]) -> Vec<Finding> {
    let Some(view) = shared.view.load_full() else { return Vec::new() };
    let has_keys = |node: &NodeView| node.serves_slots() || node.role != Role::Primary;
    let has_clients = |node: &NodeView| has_keys(node) || node.router_port != 0;
    let own = own_state(shared);
    let mut told = Vec::from_iter(own.map(|state| (view.me().clone(), state)));
    let mut findings = Vec::from_iter(open_slots(&view));
    for (node, answer) in ask_others(shared, has_clients, user, STATE, PATIENCE).await {
        match answer {
            Ok(all) => told.extend(field(&all, "state").map(|state| (node, state.clone()))),
            Err(error) => findings.extend(untold(view.me(), &node, &error)),
        }
    }
    let (mut states, mut replicas) = (Vec::new(), Vec::new());
    for (node, state) in told {
        findings.extend(broken_link(&view, &node, &state));
        findings.extend(verdict(&node, &state));
        if !has_keys(&node) {
            continue;
        }
        let of_its_role = if node.serves_slots() { &mut states } else { &mut replicas };
        of_its_role.push((node.client_address(), state));
    }
    findings.extend(backup(&states, view.nodes.iter().filter(|node| node.serves_slots()).count()));
    for (address, state) in &states {
        let feeds = field(state, "feeds").and_then(Value::as_list).unwrap_or_default();
        findings.extend(feeds.iter().flat_map(|feed| of_feed(address, feed)));
    }
    findings.extend(different_feeds(&states));
    states.extend(replicas);
    findings.extend(different_durability(&states));
    findings
}

/// The findings of the voters and the others in one list, the gravest first.
pub(super) fn merged(mut of_voters: Vec<Finding>, mut others: Vec<Finding>) -> Vec<Finding> {
    // The voters name the cause. But their leader cannot judge leases while versions follow each other quickly, as in a reshard.
    if of_voters.iter().any(|finding| finding.severity == Severity::Error) {
        others.retain(|finding| finding.code != CUT_OFF);
    }
    // The voters say that all is well by what they know themselves.
    if others.iter().any(|finding| finding.severity != Severity::Ok) {
        of_voters.retain(|finding| finding.severity != Severity::Ok);
    }
    of_voters.extend(others);
    of_voters.sort_by_key(|finding| finding.severity);
    of_voters
}

/// `None`: the node is silent on the bus too, which other findings say.
fn untold(me: &NodeView, node: &NodeView, error: &str) -> Option<Finding> {
    let address = node.client_address();
    if error.starts_with("NOPERM") || error.starts_with("ERR") {
        return Some(unknown(&address, node.serves_slots(), error));
    }
    if node.health != Health::Online {
        return None;
    }
    let cause = error.strip_prefix("CLUSTERDOWN ").unwrap_or(error).trim_end_matches('.');
    if let Some(why) = [("LOADING", "data are being loaded"), ("BUSY", "a script runs for too long")]
        .into_iter()
        .find_map(|(code, why)| cause.contains(code).then_some(why))
    {
        let severity = if node.serves_slots() { Severity::Error } else { Severity::Warning };
        return Some(finding(severity, "refuses-all", &address, format!("{address} serves no keys: {why}.")));
    }
    let is_login_refused = cause.contains("WRONGPASS") || cause.contains("NOAUTH");
    let advice = if is_login_refused {
        "Nodes log in to each other with masteruser, and masterauth or cluster-secret"
    } else {
        "If this lasts, check that node's load, firewall and announced address, and with TLS set tls-replication yes"
    };
    let text =
        format!("{} cannot query {address} at its client port ({cause}). {advice}.", me.client_address());
    // The router has the same login.
    let is_error = is_login_refused && me.router_port != 0 && node.serves_slots();
    Some(finding(if is_error { Severity::Error } else { Severity::Warning }, "client-port", &address, text))
}

/// For a node that refuses to tell its state.
fn unknown(address: &str, is_primary: bool, error: &str) -> Finding {
    let (code, text) = if is_primary {
        ("full-unknown", format!("{address} was not checked for refused writes: {error}."))
    } else {
        ("durability-unknown", format!("It is not known which durability {address} has: {error}."))
    };
    finding(Severity::Notice, code, address, text)
}

/// Other findings name a primary that is down.
fn broken_link(view: &ClusterView, node: &NodeView, state: &Value) -> Option<Finding> {
    let Role::Replica(primary) = node.role else { return None };
    let primary = view.node(&primary).filter(|primary| primary.health == Health::Online)?;
    if !matches!(field(state, "is_link_up"), Some(Value::Bool(false))) {
        return None;
    }
    let (address, primary) = (node.client_address(), primary.client_address());
    let text =
        format!("{address} has no link to its primary {primary}, or is still syncing. Its log says more.");
    Some(finding(Severity::Warning, "replica-link", &address, text))
}

fn own_state<E: Env>(shared: &Shared<E>) -> Option<Value> {
    let mut own = Reply::new(true);
    observe_state::write(shared, &mut own);
    decode(own.as_bytes()).ok().flatten().map(|(state, _)| state)
}

/// A node's own findings. What a replica refuses, its primary still serves.
fn verdict(node: &NodeView, state: &Value) -> Vec<Finding> {
    let own = match (field(state, "findings").and_then(Value::as_list), text(state, "refuses")) {
        (Some(all), _) => {
            all.iter().map(|one| ["refuses", "code", "cause", "advice"].map(|name| text(one, name))).collect()
        }
        // Nodes of 0.3.0 tell only what they refuse.
        (None, "") => Vec::new(),
        (None, "writes") => vec![["writes", "refuses-writes", text(state, "refuses_because"), ""]],
        (None, _) => vec![["all", "refuses-all", text(state, "refuses_because"), ""]],
    };
    let (address, mut findings) = (node.client_address(), Vec::new());
    for [refuses, code, cause, advice] in own.into_iter().filter(|[_, code, ..]| *code != REGION_BEHIND) {
        // All nodes of a cluster that is down say so.
        if code == CUT_OFF && !node.serves_slots() {
            continue;
        }
        let is_error = refuses != "none" && node.serves_slots() || code == NODE_LOGIN;
        let text = format!("{address} {}: {cause}. {advice}", health::predicate(refuses));
        let severity = if is_error { Severity::Error } else { Severity::Warning };
        findings.push(finding(severity, code, &address, text.trim_end().into()));
    }
    findings
}

fn open_slots(view: &ClusterView) -> Option<Finding> {
    let (first, count) = (view.hints.first()?.slot, view.hints.len());
    let text = format!(
        "Slots are MIGRATING or IMPORTING: {count}, such as {first}. If no tool is moving them, finish that."
    );
    let remedy = format!("shoal-cli cluster fix {}", view.me().client_address());
    Some(Finding { remedy, ..finding(Severity::Warning, "slots-migrating", "cluster", text) })
}

/// Earlier releases do not tell theirs.
fn different_durability(states: &[(String, Value)]) -> Option<Finding> {
    let all = states.iter().map(|(address, state)| (address, text(state, "durability")));
    let mut known = all.filter(|(_, value)| !value.is_empty());
    let (first, own) = known.next()?;
    let (other, value) = known.find(|(_, value)| *value != own)?;
    let text = format!(
        "{first} has durability {own}, and {other} has {value}. The value of a key's primary applies, and CLUSTER CONFIG SET durability sets it at all nodes."
    );
    Some(finding(Severity::Warning, "durability-differs", "cluster", text))
}

/// Feeds that stand only in files need not be the same at all nodes.
fn different_feeds(states: &[(String, Value)]) -> Option<Finding> {
    let (first, own) = states.first()?;
    let (other, _) =
        states.iter().find(|(_, state)| text(state, "feeds_digest") != text(own, "feeds_digest"))?;
    let text = format!(
        "{first} and {other} have different change-feeds, so some writes have no entries. CONFIG SET change-feeds sets it at all nodes."
    );
    Some(finding(Severity::Warning, "feeds-differ", "cluster", text))
}

fn of_feed(address: &str, feed: &Value) -> Vec<Finding> {
    const LAG_MS_MAX: i64 = 5000;
    /// As long as the alert lasts.
    const LOSS_SHOWN_MS: i64 = 30 * 60 * 1000;
    let number = |name| field(feed, name).and_then(Value::as_int);
    let [lag_ms, lost, gaps, trimmed] =
        ["lag_ms", "lost", "gaps", "trimmed"].map(|name| number(name).unwrap_or(0));
    let (name, mut findings) =
        (format!("The change feed '{}'", text(feed, "stream").escape_debug()), Vec::new());
    let is_failing = text(feed, "state") == "failing";
    if is_failing || lag_ms > LAG_MS_MAX {
        let cause = if is_failing {
            format!(" Its stream cannot be written: {}", text(feed, "last_error"))
        } else {
            String::new()
        };
        let text = format!("{name} is {:.1} s behind at {address}.{cause}", lag_ms as f64 / 1000.0);
        findings.push(finding(Severity::Warning, "feed-lag", address, text));
    }
    if let Some(age_ms) = number("loss_age_ms").filter(|age_ms| *age_ms < LOSS_SHOWN_MS) {
        let kinds = [
            (lost, "entries dropped for lack of change-buffer"),
            (gaps, "gaps in the stream"),
            (trimmed, "entries trimmed before a group had read them"),
        ];
        let kinds = Vec::from_iter(
            kinds.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{what}: {count}")),
        );
        let text = format!(
            "{name} has lost entries at {address}, last {} s ago ({}).",
            age_ms / 1000,
            kinds.join("; ")
        );
        findings.push(finding(Severity::Warning, "feed-loss", address, text));
    }
    findings
}

/// `count`: of the primaries, also those that have not answered.
fn backup(states: &[(String, Value)], count: usize) -> Vec<Finding> {
    let mut findings = Vec::new();
    let is_on = states.iter().any(|(_, state)| !matches!(text(state, "backup"), "off" | ""));
    for (address, state) in states {
        let (word, error) = (text(state, "backup"), text(state, "backup_error"));
        let (severity, text) = match word {
            "failing" => (Severity::Warning, format!("The backup of {address} fails. {error}.")),
            "foreign" => (Severity::Warning, format!("{address} writes no backup. {error}.")),
            "off" | "" if is_on => (
                Severity::Warning,
                format!("{address} has no backup-to, so no moment of the cluster can be restored."),
            ),
            "ok" => continue,
            _ if error.starts_with("restore-from") => (Severity::Warning, format!("{address}: {error}.")),
            "starting" => (Severity::Notice, format!("The backup of {address} is starting.")),
            _ => continue,
        };
        findings.push(finding(severity, "backup-state", address, text));
    }
    let ages: Option<Vec<i64>> =
        states.iter().map(|(_, state)| field(state, "backup_age_ms")?.as_int()).collect();
    // With a warning, the shards may have no moment in common.
    let ages = ages.filter(|ages| ages.len() == count && findings.is_empty());
    if let Some(age_ms) = ages.and_then(|ages| ages.into_iter().max()) {
        let text = format!("The newest moment that can be restored is {:.1} s old.", age_ms as f64 / 1000.0);
        findings.push(finding(Severity::Ok, BACKUP, "cluster", text));
    }
    findings
}

fn text<'a>(state: &'a Value, name: &str) -> &'a str {
    field(state, name).and_then(Value::as_text).unwrap_or_default()
}

fn finding(severity: Severity, code: &str, subject: &str, text: String) -> Finding {
    Finding { severity, code: code.into(), text, subject: subject.into(), since_ms: 0, remedy: String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_that_is_cut_off_is_named_unless_the_voters_know_more() {
        let codes = |severity, code| {
            let of_voters = vec![finding(severity, code, "cluster", String::new())];
            let all = merged(of_voters, vec![finding(Severity::Error, CUT_OFF, "a:1", String::new())]);
            Vec::from_iter(all.into_iter().map(|finding| finding.code))
        };
        assert_eq!(codes(Severity::Ok, "ok"), ["cut-off"]);
        assert_eq!(codes(Severity::Warning, "link-down"), ["cut-off", "link-down"]);
        assert_eq!(codes(Severity::Error, "promise-runs"), ["promise-runs"]);
    }
}
