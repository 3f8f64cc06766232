//! `cluster call`: a command at every node, all at the same time.

use super::fleet::each;
use super::nodes::{Node, Nodes};
use super::{AdminError, Output, Result};
use crate::client::{Address, Login};
use crate::format::{Style, format};
use clap::ValueEnum;
use proto::resp::Value;
use serde_json::Value as Json;

/// Which nodes are asked.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum Only {
    #[value(alias = "masters")]
    Primaries,
    #[value(alias = "slaves")]
    Replicas,
}

/// The first word is the node if it is an address, and otherwise the command's name.
pub fn node_and_command(first: Option<String>, rest: Vec<String>) -> Result<(Option<Address>, Vec<String>)> {
    let node = first.as_deref().and_then(Address::parse);
    let command: Vec<String> = first.filter(|_| node.is_none()).into_iter().chain(rest).collect();
    if command.is_empty() {
        return Err(AdminError::Usage("The command for the nodes is missing".into()));
    }
    Ok((node, command))
}

pub fn run(
    address: &Address,
    only: Option<Only>,
    command: &[String],
    login: &Login,
    out: &Output,
) -> Result<()> {
    if let Some(word) = command.first().filter(|word| word.starts_with('-')) {
        return Err(AdminError::Usage(format!("{word} is no option of call, and no command")));
    }
    let nodes = Nodes::load(address, login)?;
    let is_asked = |node: &&Node| only.is_none_or(|only| node.is_primary() == (only == Only::Primaries));
    let asked: Vec<&Node> = nodes.all.iter().filter(is_asked).collect();
    if asked.is_empty() {
        return Err(AdminError::Refused("The cluster has no such node".into()));
    }
    for node in &asked {
        let fields = [
            ("action", "call".into()),
            ("node", (&node.address).into()),
            ("role", node.role().into()),
            ("command", command.join(" ").into()),
        ];
        out.step(&fields, "");
    }
    out.begin()?;
    let replies = each(&asked, |node| Ok(nodes.connect(node)?.call(command)?));
    let mut failed = Vec::new();
    for (node, reply) in asked.iter().zip(replies) {
        let (reply, text, error) = match reply {
            Ok(reply) => {
                let error = if let Value::Error(text) = &reply { Some(text.clone()) } else { None };
                (json(&reply), typed(&reply), error)
            }
            Err(error) => {
                let why = error.reason();
                (Json::Null, format!(" (no reply) {why}"), Some(why))
            }
        };
        if error.is_some() {
            failed.push(node.address.to_string());
        }
        let fields = [
            ("node", (&node.address).into()),
            ("id", node.id.as_str().into()),
            ("role", node.role().into()),
            ("reply", reply),
            ("error", error.into()),
        ];
        out.item("replies", &fields, format!("{}:{text}", node.address));
    }
    match failed.is_empty() {
        true => Ok(()),
        false => {
            let (count, all) = (failed.len(), asked.len());
            Err(AdminError::Refused(format!("{count} of {all} nodes failed: {}", failed.join(", "))))
        }
    }
}

/// As the interactive mode shows it. What takes several lines begins on the next one.
fn typed(reply: &Value) -> String {
    let text = String::from_utf8_lossy(&format(reply, Style::Typed)).trim_end().to_string();
    if text.contains('\n') { format!("\n{text}") } else { format!(" {text}") }
}

fn json(reply: &Value) -> Json {
    let text = format(reply, Style::Json);
    serde_json::from_slice(&text).unwrap_or_else(|_| String::from_utf8_lossy(&text).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_of_several_lines_begins_on_its_own() {
        assert_eq!(typed(&Value::Int(3)), " (integer) 3");
        assert_eq!(
            typed(&Value::Array(vec![Value::Int(1), Value::Int(2)])),
            "\n1) (integer) 1\n2) (integer) 2"
        );
    }

    #[test]
    fn replies_are_part_of_the_document() {
        let map = Value::Map(vec![(Value::Bulk(b"k\"".to_vec()), Value::Double(f64::INFINITY))]);
        assert_eq!(json(&map), serde_json::json!({"k\"": "inf"}));
        assert_eq!(json(&Value::Error("ERR \u{1}".into())), serde_json::json!("ERR \u{1}"));
    }
}
