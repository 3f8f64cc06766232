//! Users, libraries and directives that are not the same at all nodes, for `cluster check`. Only their names are shown.

use super::nodes::{Node, Nodes, call, setting};
use super::{AdminError, Result};
use crate::client::Client;
use proto::resp::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Sentences for each kind; the rest is counted.
const SENTENCES_MAX: usize = 20;

/// What one node has, by name.
type Texts = BTreeMap<Vec<u8>, Vec<u8>>;

/// A sentence for each difference. Nodes that cannot be reached are a problem that `check` names by itself.
pub fn find(nodes: &Nodes, answering: &[&Node]) -> Vec<String> {
    let living = || answering.iter().copied();
    // A shard gets the libraries with its first slots.
    let has_slots = |node: &&Node| {
        nodes.find(node.primary.as_ref().unwrap_or(&node.id)).is_ok_and(|primary| !primary.slots.is_empty())
    };
    [
        of_kind(nodes, living(), "User", users),
        of_kind(nodes, living().filter(has_slots), "Library", libraries),
        of_kind(nodes, living().filter(has_slots), "Directive", directives),
    ]
    .concat()
}

fn of_kind<'n>(
    nodes: &Nodes,
    asked: impl Iterator<Item = &'n Node>,
    kind: &str,
    read: fn(&mut Client) -> Result<Texts>,
) -> Vec<String> {
    let (mut all, mut refusals) = (Vec::new(), Vec::new());
    for mut client in asked.filter_map(|node| nodes.connect(node).ok()) {
        match read(&mut client) {
            Ok(texts) => all.push((client.address.to_string(), texts)),
            Err(error) => refusals.push(error.reason()),
        }
    }
    let mut sentences = compare(kind, &all);
    sentences
        .extend(refusals.first().map(|first| format!("{} nodes were not compared. {first}", refusals.len())));
    sentences
}

fn compare(kind: &str, all: &[(String, Texts)]) -> Vec<String> {
    let mut sentences = Vec::new();
    for name in all.iter().flat_map(|(_, texts)| texts.keys()).collect::<BTreeSet<_>>() {
        let mut groups: BTreeMap<Option<&Vec<u8>>, Vec<&str>> = BTreeMap::new();
        all.iter().for_each(|(node, texts)| groups.entry(texts.get(name)).or_default().push(node));
        let name = name.escape_ascii();
        sentences.extend(
            groups.remove(&None).map(|nodes| format!("{kind} {name} is missing at {}.", nodes.join(", "))),
        );
        if groups.len() > 1 {
            let groups: Vec<String> = groups.values().map(|nodes| nodes.join(", ")).collect();
            sentences
                .push(format!("{kind} {name} differs: one version at {}.", groups.join("; another at ")));
        }
    }
    if sentences.len() > SENTENCES_MAX {
        let more = sentences.split_off(SENTENCES_MAX).len();
        sentences.push(format!("There are {more} more differences of this kind."));
    }
    sentences
}

fn users(client: &mut Client) -> Result<Texts> {
    let mut users = listed(client, &["ACL", "LIST"], |line| {
        let line = line.as_bytes()?;
        Some((line.split(|c| *c == b' ').nth(1)?, line))
    })?;
    users.values_mut().for_each(|line| *line = without_default_flag(line));
    Ok(users)
}

/// The first release does not list `sanitize-payload`, which all users have unless a rule says otherwise.
fn without_default_flag(line: &[u8]) -> Vec<u8> {
    let rules = line.split(|c| *c == b' ').skip(2).filter(|word| *word != b"sanitize-payload");
    rules.collect::<Vec<_>>().join(&b' ')
}

/// A failover to a node with another value would silently change what clients can rely on.
fn directives(client: &mut Client) -> Result<Texts> {
    Ok(Texts::from([("durability".into(), setting(client, "durability")?.into())]))
}

fn libraries(client: &mut Client) -> Result<Texts> {
    listed(client, &["FUNCTION", "LIST", "WITHCODE"], |library| {
        let field = |name| super::fields::Map::of(library).get(name)?.as_bytes();
        field("library_name").zip(field("library_code"))
    })
}

fn listed(client: &mut Client, words: &[&str], read: fn(&Value) -> Option<(&[u8], &[u8])>) -> Result<Texts> {
    let reply = call(client, words)?;
    let entry = |value| read(value).map(|(name, text)| (name.to_vec(), text.to_vec()));
    let texts = reply.as_list().and_then(|list| list.iter().map(entry).collect());
    texts.ok_or_else(|| {
        AdminError::Refused(format!("{} at {}: the reply cannot be read", words.join(" "), client.address))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_the_same_in_the_words_of_each_release() {
        let rules = |line: &str| without_default_flag(line.as_bytes());
        assert_eq!(rules("user u on nopass ~* +@all"), rules("user u on nopass sanitize-payload ~* +@all"));
        assert_ne!(
            rules("user u on nopass ~* +@all"),
            rules("user u on nopass skip-sanitize-payload ~* +@all")
        );
    }
}
