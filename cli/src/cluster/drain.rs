//! `cluster drain`: a node or a zone gives its roles away before it is switched off. The cluster does that by itself (CLUSTER
//! DRAIN); the tool shows what its loss would do, sets the mark, and looks on.

use super::explain::{self, Finding};
use super::interrupt::Interrupt;
use super::nodes::{Nodes, call, connect};
use super::placement::Place;
use super::{AdminError, Output, Result};
use crate::client::{Address, Login};
use std::time::{Duration, Instant};

/// What is to be emptied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    Zone(String),
    /// The beginning of a node's id, or its address.
    Node(String),
}

const PAUSE: Duration = Duration::from_millis(500);
/// The node that is asked may hear of the mark a moment later.
const HEARD: Duration = Duration::from_secs(10);

pub fn run(address: &Address, subject: &Subject, stops: bool, login: &Login, out: &Output) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    let mut client = connect(address, login)?;
    // The words for the server, the option for people, and how findings may name the subject.
    let (words, option, names) = match subject {
        Subject::Zone(zone) => (["ZONE", zone], format!("--zone {zone}"), members(&nodes, zone)),
        Subject::Node(node) => {
            let node = nodes.named(node)?;
            (["NODE", &node.id], format!("--id {}", node.id), vec![node.id.clone(), node.address.to_string()])
        }
    };
    let command = |last: &'static str| -> Vec<&str> {
        let all = ["CLUSTER", "DRAIN", words[0], words[1], last];
        all.into_iter().filter(|word| !word.is_empty()).collect()
    };
    if !stops {
        let loss = match subject {
            Subject::Zone(zone) => vec!["LOSS".to_string(), "ZONE".into(), zone.clone()],
            Subject::Node(_) => vec!["LOSS".to_string(), words[1].into()],
        };
        out.say("If it were lost now:");
        explain::show(&explain::ask(&mut client, &loss)?, out);
    }
    let action = if stops { "stop-draining" } else { "drain" };
    out.step(&[("action", action.into()), ("node", names.last().map(String::as_str).into())], "");
    out.begin()?;
    if stops {
        call(&mut client, &command("STOP"))?;
        out.done("Draining is stopped. Roles that have moved stay where they are.");
        return Ok(());
    }
    let interrupt = Interrupt::watch()?;
    call(&mut client, &command(""))?;
    let how_to_stop = format!("shoal-cli cluster drain {address} {option} --stop");
    let (mut said, begun) = (String::new(), Instant::now());
    loop {
        match judge(&explain::ask(&mut client, &[])?, &names) {
            State::Draining(text) if text != said => {
                out.notice(&text);
                said = text;
            }
            State::Draining(_) => {}
            State::Unknown if said.is_empty() && begun.elapsed() < HEARD => {}
            State::Blocked(text) => {
                return Err(AdminError::Refused(format!("{text}\nTo stop it: {how_to_stop}")));
            }
            State::Drained(text) => {
                out.done(text);
                return Ok(());
            }
            State::Unknown => {
                out.done("It is not being drained any more.");
                return Ok(());
            }
        }
        if interrupt.wait(PAUSE) {
            return Err(AdminError::Refused(format!(
                "Draining continues in the background. To stop it: {how_to_stop}"
            )));
        }
    }
}

/// A zone's name, and the ids and addresses of its nodes.
fn members(nodes: &Nodes, zone: &str) -> Vec<String> {
    let mut names = Vec::new();
    for node in nodes.all.iter().filter(|n| !n.is_failed()) {
        let place = nodes.connect(node).and_then(|mut client| Place::of(&mut client));
        if place.is_ok_and(|place| place.zone == zone) {
            names.extend([node.id.clone(), node.address.to_string()]);
        }
    }
    names.push(zone.to_string());
    names
}

/// How far the draining has come.
#[derive(PartialEq, Eq, Debug)]
enum State {
    Draining(String),
    Drained(String),
    Blocked(String),
    /// No finding tells of it.
    Unknown,
}

/// Findings about other subjects do not count. While anything is on its way, what is blocked may still change.
fn judge(findings: &[Finding], names: &[String]) -> State {
    // Such as `zone eu/a`.
    let is_ours = |f: &&Finding| names.iter().any(|name| f.subject.split(' ').next_back() == Some(name));
    let texts = |code: &str| {
        let ours = findings.iter().filter(is_ours).filter(|f| f.code == code);
        Some(ours.map(Finding::advice).collect::<Vec<_>>().join("\n")).filter(|text| !text.is_empty())
    };
    texts("draining")
        .map(State::Draining)
        .or_else(|| texts("drain-blocked").map(State::Blocked))
        .or_else(|| texts("drained").map(State::Drained))
        .unwrap_or(State::Unknown)
}

#[cfg(test)]
mod tests {
    use super::super::explain::tests::findings;
    use super::*;

    #[test]
    fn it_ends_when_nothing_is_on_its_way() {
        let names = ["07c3".to_string(), "10.0.0.1:7000".into(), "eu/a".into()];
        let judge = |lines: &[[&str; 5]]| judge(&findings(lines), &names);
        let draining = ["notice", "draining", "eu/a", "Zone eu/a still has 2 primaries.", ""];
        let other = ["notice", "draining", "eu/b", "Zone eu/b still has a voter.", ""];
        let blocked = ["error", "drain-blocked", "node 07c3", "No other node has a copy.", ""];
        let drained = ["ok", "drained", "zone eu/a", "Zone eu/a holds nothing any more.", ""];
        assert_eq!(judge(&[other, draining, blocked]), State::Draining(draining[3].into()));
        assert_eq!(judge(&[other, drained, blocked]), State::Blocked(blocked[3].into()));
        assert_eq!(judge(&[other, drained]), State::Drained(drained[3].into()));
        assert_eq!(judge(&[other]), State::Unknown);
    }
}
