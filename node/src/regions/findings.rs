//! What CLUSTER EXPLAIN says of regions. Each primary has links of its own, so all are asked.

use super::status::{self, LAG_MS_MAX};
use crate::env::Env;
use crate::peer::primaries::{ask_other_primaries, field};
use crate::shared::Shared;
use gossip::explain::{Finding, Severity};
use proto::resp::Value;
use std::sync::Arc;
use std::time::Duration;

/// For the answer of another primary. Choice: the command is asked when something is wrong, and must not hang.
const PATIENCE: Duration = Duration::from_secs(2);

fn finding(severity: Severity, code: &str, region: &str, text: String, remedy: &str) -> Finding {
    Finding {
        severity,
        code: code.into(),
        subject: format!("region {region}"),
        text,
        since_ms: 0,
        remedy: remedy.into(),
    }
}

/// The state of this region, and the regions that lag behind this node.
pub fn findings<E: Env>(shared: &Shared<E>) -> Vec<Finding> {
    let Some(status) = status::of(shared) else { return Vec::new() };
    let own = match status.state {
        "behind" => Some((
            Severity::Error,
            "lacks changes that the other regions count on, and takes no writes",
            "REGION LEAVE",
        )),
        "copy" => Some((
            Severity::Error,
            "runs elsewhere. This is a copy of it, and takes no writes",
            "REGION DETACH",
        )),
        "mending" => {
            Some((Severity::Warning, "has lost data in some slots, which another region brings back", ""))
        }
        "joining" | "leaving" => {
            Some((Severity::Error, "takes no writes until it has joined or left", "REGION LEAVE"))
        }
        "filling" => Some((Severity::Notice, "has slots that wait for the keys of another region", "")),
        _ => None,
    };
    let own = own.map(|(severity, text, remedy)| {
        let text = format!("Region {} {text}.", status.name);
        finding(severity, &format!("region-{}", status.state), &status.name, text, remedy)
    });
    let links = status.others.iter().map(|other| Link {
        to: &other.name,
        state: other.state,
        lag_ms: other.lag_ms,
        missing_ms: status::missing_ms(shared, other),
        slots_different: status::slots_different(shared, other),
        last_error: &other.last_error,
    });
    let clock = clock_finding("this node", &status.name, super::clock::error_ms(shared));
    own.into_iter()
        .chain(clock)
        .chain(links.flat_map(|link| link.findings("this node", &status.name)))
        .collect()
}

fn clock_finding(node: &str, region: &str, error_ms: i64) -> Option<Finding> {
    let text = format!(
        "The system's clock of {node} differs by {:+} s from the time of the regions, which it uses instead.",
        error_ms / 1000
    );
    (error_ms != 0).then(|| finding(Severity::Warning, "region-clock", region, text, ""))
}

/// The same with the regions that lag behind other primaries, which are asked with the rights of `user`.
pub async fn of_all_primaries<E: Env>(shared: &Arc<Shared<E>>, user: &[u8]) -> Vec<Finding> {
    let mut all = findings(shared);
    let Some(registry) = shared.regions.data.registry() else { return all };
    let region = &registry.own().name;
    for (address, answer) in ask_other_primaries(shared, user, &[b"REGION", b"STATUS"], PATIENCE).await {
        match answer {
            Ok(status) => {
                let links = field(&status, "regions").and_then(Value::as_list).unwrap_or_default();
                all.extend(
                    links.iter().filter_map(Link::read).flat_map(|link| link.findings(&address, region)),
                );
                all.extend(clock_finding(
                    &address,
                    region,
                    field(&status, "clock_error_ms").and_then(Value::as_int).unwrap_or(0),
                ));
            }
            Err(why) => {
                let text =
                    format!("It is not known whether other regions have the changes of {address}: {why}.");
                all.push(finding(Severity::Notice, "region-unknown", region, text, ""));
            }
        }
    }
    all
}

/// A primary's links to one region.
struct Link<'a> {
    to: &'a str,
    state: &'a str,
    lag_ms: u64,
    missing_ms: u64,
    slots_different: u64,
    last_error: &'a str,
}

impl Link<'_> {
    /// From REGION STATUS.
    fn read(map: &Value) -> Option<Link<'_>> {
        let text = |name| field(map, name)?.as_text();
        let lag_ms = field(map, "lag_ms")?.as_int()?.try_into().ok()?;
        let missing_ms = field(map, "missing_ms").and_then(Value::as_int).unwrap_or(0) as u64;
        Some(Link {
            to: text("name")?,
            state: text("state")?,
            lag_ms,
            missing_ms,
            slots_different: field(map, "slots_different").and_then(Value::as_int).unwrap_or(0) as u64,
            last_error: text("last_error")?,
        })
    }

    /// `node`: the primary, of the region `from`.
    fn findings(&self, node: &str, from: &str) -> Vec<Finding> {
        let missing = (self.missing_ms > LAG_MS_MAX).then(|| {
            let text = format!(
                "Changes of region {} have not reached {node} for {} s. Its reads may be that old.",
                self.to,
                self.missing_ms / 1000
            );
            finding(Severity::Warning, "region-missing", self.to, text, "")
        });
        let different = (self.slots_different > 0).then(|| {
            let text = format!(
                "Slots of {node} whose data differ from region {}: {}. shoal-cli region check names the keys, and can repair them.",
                self.to, self.slots_different
            );
            finding(Severity::Warning, "region-differs", self.to, text, "")
        });
        self.lag_finding(node, from).into_iter().chain(missing).chain(different).collect()
    }

    fn lag_finding(&self, node: &str, from: &str) -> Option<Finding> {
        let Link { to, state, lag_ms, last_error, .. } = *self;
        if state == "stopped" {
            let text = format!("The link of {node} to region {to} has stopped: {last_error}.");
            return Some(finding(Severity::Error, "region-stopped", to, text, ""));
        }
        let is_stopped = matches!(state, "paused" | "clock");
        (is_stopped || state != "filling" && lag_ms > LAG_MS_MAX).then(|| {
            let why = if last_error.is_empty() { state } else { last_error };
            let text = format!(
                "Region {to} lacks what {node} has changed in the last {} s: {why}. That is lost if region {from} is.",
                lag_ms / 1000
            );
            let remedy = if state == "paused" { format!("REGION RESUME {to}") } else { String::new() };
            finding(Severity::Warning, "region-lags", to, text, &remedy)
        })
    }
}
