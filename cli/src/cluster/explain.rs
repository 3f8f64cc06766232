//! `cluster explain`: what is wrong with the cluster or one of its shards, what the loss of a node or a zone would do, and the
//! remedy. The nodes find it out (CLUSTER EXPLAIN); here it becomes sentences.

use super::fields::Map;
use super::fleet::each;
use super::history::time;
use super::nodes::{Node, Nodes, connect, connect_member};
use super::{AdminError, Output, Result};
use crate::client::{Address, Client, Login, is_unknown_command};
use proto::Slot;
use proto::resp::Value;
use std::time::Duration;

/// A node that needs longer for an answer counts as silent. Choice: the usual timeout of client libraries.
pub const PATIENCE: Duration = Duration::from_secs(5);

/// What is asked about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum About {
    Everything,
    /// A slot, or the id or address of a node of the shard.
    Shard(String),
    /// The id or address of a node.
    Loss(String),
    LossOfZone(String),
}

/// One element of the reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// `error`, `warning`, `notice` or `ok`.
    pub severity: String,
    /// What kind of finding it is, in a word that stays the same.
    pub code: String,
    pub subject: String,
    pub text: String,
    /// 0: not known.
    pub since_ms: i64,
    /// A command; empty: there is none.
    pub remedy: String,
}

pub fn run(address: &Address, about: &About, login: &Login, out: &Output) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    let findings = match about {
        About::Everything => verdict(address, &nodes, login)?,
        _ => ask(&mut connect(address, login)?, &words(about, &nodes)?)?,
    };
    show(&findings, out);
    match findings.iter().filter(|f| f.severity == "error").count() {
        0 => Ok(()),
        1 => Err(AdminError::Refused("1 error found".into())),
        errors => Err(AdminError::Refused(format!("{errors} errors found"))),
    }
}

/// All findings of the node at `address`. Primaries that it could not query are asked directly.
pub fn verdict(address: &Address, nodes: &Nodes, login: &Login) -> Result<Vec<Finding>> {
    let findings = ask(&mut connect(address, login)?, &[])?;
    let is_about = |finding: &Finding, node: &Node| finding.subject == node.address.to_string();
    let is_unknown = |node: &&Node| findings.iter().any(|f| f.is_unknown() && is_about(f, node));
    let unknown = Vec::from_iter(nodes.primaries().filter(|node| !node.slots.is_empty()).filter(is_unknown));
    let answers = each(&unknown, |node| ask(&mut connect_member(node, login, PATIENCE)?, &[]));
    let mut errors = Vec::new();
    for (node, answer) in unknown.into_iter().zip(answers) {
        match answer {
            Ok(own) => errors.extend(own.into_iter().filter(|f| f.severity == "error" && is_about(f, node))),
            Err(error) => errors.push(Finding {
                severity: "error".into(),
                code: "client-port".into(),
                subject: node.address.to_string(),
                text: format!(
                    "The primary {} does not serve this tool either: {}",
                    node.address,
                    error.reason()
                ),
                since_ms: 0,
                remedy: String::new(),
            }),
        }
    }
    Ok([errors, findings].concat())
}

/// The arguments of CLUSTER EXPLAIN. Nodes may be named by the beginning of their id, or by their address.
fn words(about: &About, nodes: &Nodes) -> Result<Vec<String>> {
    let words = |words: &[&str]| words.iter().map(|word| word.to_string()).collect();
    Ok(match about {
        About::Everything => Vec::new(),
        About::Shard(slot) if slot.parse().ok().and_then(Slot::new).is_some() => words(&["SHARD", slot]),
        About::Shard(node) => words(&["SHARD", &nodes.named(node)?.id]),
        About::Loss(node) => words(&["LOSS", &nodes.named(node)?.id]),
        About::LossOfZone(zone) => words(&["LOSS", "ZONE", zone]),
    })
}

pub fn ask(client: &mut Client, about: &[String]) -> Result<Vec<Finding>> {
    let words = ["CLUSTER", "EXPLAIN"].into_iter().chain(about.iter().map(String::as_str));
    match client.call(&words.collect::<Vec<_>>())? {
        Value::Error(text) if is_unknown_command(&text) => {
            Err(AdminError::Refused(format!("{} runs a version without CLUSTER EXPLAIN", client.address)))
        }
        Value::Error(text) => Err(AdminError::Refused(format!("{}: {text}", client.address))),
        reply => Ok(parse(&reply)),
    }
}

fn parse(reply: &Value) -> Vec<Finding> {
    let finding = |value: &Value| {
        let map = Map::of(value);
        Finding {
            severity: map.text("severity"),
            code: map.text("code"),
            subject: map.text("subject"),
            text: map.text("text"),
            since_ms: map.int("since"),
            remedy: map.text("remedy"),
        }
    };
    reply.as_list().unwrap_or_default().iter().map(finding).collect()
}

pub fn show(findings: &[Finding], out: &Output) {
    out.set("findings", Vec::<String>::new());
    for f in findings {
        let fields = [
            ("severity", f.severity.as_str().into()),
            ("code", f.code.as_str().into()),
            ("subject", f.subject.as_str().into()),
            ("text", f.text.as_str().into()),
            ("since_ms", f.since_ms.into()),
            ("remedy", f.remedy.as_str().into()),
        ];
        out.item("findings", &fields, f.sentence());
    }
    if findings.is_empty() {
        out.say("[OK] There is nothing to say.");
    }
}

impl Finding {
    /// It says that a node has not told what it refuses.
    pub fn is_unknown(&self) -> bool {
        ["client-port", "full-unknown"].contains(&self.code.as_str())
    }

    /// `[ERROR] Slots 0-99 are not served, since 24 Dec 2026 02:00:00.000.`, and the remedy on its own line.
    fn sentence(&self) -> String {
        format!("[{}] {}", self.severity.to_uppercase(), self.advice())
    }

    /// The same without the severity.
    pub fn advice(&self) -> String {
        let since = match self.since_ms {
            ..=0 => String::new(),
            ms => format!(" (since {})", time(ms)),
        };
        let remedy = match self.remedy.is_empty() {
            true => String::new(),
            false => format!("\n    {}", self.remedy),
        };
        format!("{}{since}{remedy}", self.text)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A reply as RESP2 has it.
    pub fn reply(findings: &[[&str; 5]]) -> Value {
        let bulk = |text: &str| Value::Bulk(text.into());
        let map = |[severity, code, subject, text, remedy]: &[&str; 5]| {
            let fields = [
                ("severity", bulk(severity)),
                ("code", bulk(code)),
                ("subject", bulk(subject)),
                ("text", bulk(text)),
                ("since", Value::Int(0)),
                ("remedy", bulk(remedy)),
            ];
            Value::Array(fields.into_iter().flat_map(|(name, value)| [bulk(name), value]).collect())
        };
        Value::Array(findings.iter().map(map).collect())
    }

    pub fn findings(lines: &[[&str; 5]]) -> Vec<Finding> {
        parse(&reply(lines))
    }

    #[test]
    fn a_finding_is_a_sentence_with_its_remedy_below() {
        let fix = "shoal-cli cluster fix 10.0.0.1:6379";
        let mut found = findings(&[
            ["error", "unserved", "0-99", "Slots 0-99 are not served.", fix],
            ["ok", "whole", "", "All slots are served.", ""],
        ]);
        assert_eq!(found[0].sentence(), format!("[ERROR] Slots 0-99 are not served.\n    {fix}"));
        assert_eq!(found[1].sentence(), "[OK] All slots are served.");
        found[1].since_ms = 1_700_000_000_000;
        assert!(
            found[1].sentence().contains("(since 14 Nov 2023")
                || found[1].sentence().contains("(since 15 Nov")
        );
    }

    #[test]
    fn maps_of_resp3_say_the_same() {
        let Value::Array(flat) = reply(&[["notice", "a", "b", "c", "d"]]) else { unreachable!() };
        let pairs =
            flat[0].as_list().expect("flat").as_chunks::<2>().0.iter().map(|c| (c[0].clone(), c[1].clone()));
        let map = Value::Array(vec![Value::Map(pairs.collect())]);
        assert_eq!(parse(&map), parse(&Value::Array(flat)));
    }

    #[test]
    fn nodes_are_named_by_address_or_id() {
        let at = Address { host: "h".into(), port: 1 };
        let line = "07c3aa 10.0.0.1:7000@17000 master - 0 0 1 connected 0-5";
        let nodes = Nodes::of(vec![super::super::nodes::parse_line(line, &at).expect("a node")]);
        let of = |about| words(&about, &nodes).map(|words| words.join(" ")).unwrap_or_else(|e| e.to_string());
        assert_eq!(of(About::Shard("5".into())), "SHARD 5");
        assert_eq!(of(About::Shard("10.0.0.1:7000".into())), "SHARD 07c3aa");
        assert_eq!(of(About::Loss("07".into())), "LOSS 07c3aa");
        assert_eq!(of(About::LossOfZone("eu/a".into())), "LOSS ZONE eu/a");
        assert!(of(About::Loss("08".into())).contains("no node"));
    }
}
