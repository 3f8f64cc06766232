//! The indexes of a cluster. The voters decide which there are, and each node takes them from the topology: so all have the same, also
//! one that comes later.

use crate::env::Env;
use crate::shared::Shared;
use ::search::definitions::{Defined, Definitions, index_of_alias};
use base64ct::{Base64UrlUnpadded, Encoding};
use gossip::Topology;
use storage::rdb::lzf;

/// What names of settings begin with.
const INDEX: &str = "search-index:";
const ALIAS: &str = "search-alias:";
const WORDS: &str = "search-words:";

/// The settings that lead from one state to another; `None`: there is to be none of that name.
pub fn changes(before: &Definitions, after: &Definitions) -> Vec<(String, Option<String>)> {
    // An alias goes before its index.
    let gone =
        before.keys().rev().filter(|defined| !after.contains_key(defined)).map(|gone| (name(gone), None));
    let changed = after.iter().filter(|(defined, text)| before.get(defined) != Some(text));
    gone.chain(changed.map(|(defined, text)| (name(defined), Some(value(text))))).collect()
}

/// Whether a setting can hold a definition.
pub fn fits(defined: &Defined, text: &[u8]) -> bool {
    name(defined).len().max(value(text).len()) <= gossip::topology::TEXT_BYTES_MAX
}

fn name(defined: &Defined) -> String {
    let (kind, name) = match defined {
        Defined::Index(name) => (INDEX, name),
        Defined::Alias(name) => (ALIAS, name),
        Defined::Dictionary(name) => (WORDS, name),
    };
    kind.to_string() + &Base64UrlUnpadded::encode_string(name)
}
fn defined(name: &str) -> Option<Defined> {
    let of = |kind| Base64UrlUnpadded::decode_vec(name.strip_prefix(kind)?).ok();
    of(INDEX)
        .map(Defined::Index)
        .or_else(|| of(ALIAS).map(Defined::Alias))
        .or_else(|| of(WORDS).map(Defined::Dictionary))
}

/// The length of the text, and the text itself, compressed if that makes it shorter.
fn value(text: &[u8]) -> String {
    let compressed = lzf::compress(text);
    let bytes = compressed.as_deref().unwrap_or(text);
    format!("{} {}", text.len(), Base64UrlUnpadded::encode_string(bytes))
}
fn text(value: &str) -> Option<Vec<u8>> {
    /// More than a setting can hold.
    const LEN_MAX: usize = 1 << 20;
    let (len, bytes) = value.split_once(' ')?;
    let (len, bytes) = (len.parse::<usize>().ok()?, Base64UrlUnpadded::decode_vec(bytes).ok()?);
    match len {
        _ if len == bytes.len() => Some(bytes),
        ..=LEN_MAX => lzf::decompress(&bytes, len),
        _ => None,
    }
}

pub fn decided(topology: &Topology) -> Definitions {
    let settings = topology.settings.iter();
    settings.filter_map(|(name, value)| Some((defined(name)?, text(value)?))).collect()
}

/// The part of [`decided`] that a command with these names can read or change: what has one of them, the index of
/// such an alias, and the aliases of these indexes.
pub fn decided_about(topology: &Topology, names: &[&[u8]]) -> Definitions {
    let read = |defined: Defined| Some((text(topology.setting(&name(&defined))?)?, defined));
    let mut found = Definitions::new();
    for name in names {
        let target = read(Defined::Alias(name.to_vec())).and_then(|(text, _)| index_of_alias(&text));
        let kinds = [Defined::Index, Defined::Alias, Defined::Dictionary].map(|kind| kind(name.to_vec()));
        found.extend(
            kinds
                .into_iter()
                .chain(target.map(Defined::Index))
                .filter_map(read)
                .map(|(text, defined)| (defined, text)),
        );
    }
    // They go with their index.
    let aliases = topology.settings.iter().filter(|(name, _)| name.starts_with(ALIAS));
    let aliases = aliases.filter_map(|(name, value)| Some((defined(name)?, text(value)?)));
    let aliases: Vec<_> = aliases.filter(|(_, text)| has_index(&found, text)).collect();
    found.extend(aliases);
    found
}

fn has_index(definitions: &Definitions, alias_text: &[u8]) -> bool {
    index_of_alias(alias_text).is_some_and(|index| definitions.contains_key(&Defined::Index(index)))
}

/// Has the indexes that were decided.
pub fn take_up<E: Env>(shared: &Shared<E>, topology: &Topology) {
    let (mut wanted, catalogue) = (decided(topology), &shared.engine.search);
    // Each setting is decided by itself, so an alias may outlive its index.
    let is_orphan = |(defined, text): &(&Defined, &Vec<u8>)| {
        matches!(defined, Defined::Alias(_)) && !has_index(&wanted, text)
    };
    let orphans: Vec<Defined> = wanted.iter().filter(is_orphan).map(|(alias, _)| alias.clone()).collect();
    orphans.iter().for_each(|alias| _ = wanted.remove(alias));
    if wanted == catalogue.defined() {
        return;
    }
    let (seed, now_ms) = (shared.engine.keyspace.hash(b"search"), shared.env.now().wall.0);
    let closed = shared.close_gate();
    let (gone, errors) = catalogue.become_defined(&wanted, seed, now_ms);
    drop(closed);
    errors.iter().for_each(|error| tracing::error!("An index of the cluster is missing here: {error}"));
    shared.dispose(vec![Box::new(gone)]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definitions_come_back_from_settings() {
        let long = "FT.CREATE field field field TEXT ".repeat(40).into_bytes();
        for (kind, content) in [
            (Defined::Index(b"a b\r\n\xff".to_vec()), &b"*1\r\n$1\r\nx\r\n"[..]),
            (Defined::Alias(Vec::new()), b""),
            (Defined::Dictionary(b"d".to_vec()), &long),
        ] {
            let (name, value) = (name(&kind), value(content));
            assert!(!name.chars().chain(value.chars()).any(char::is_control));
            assert_eq!((defined(&name), text(&value).as_deref()), (Some(kind), Some(content)));
        }
        assert!(value(&long).len() < long.len() / 4);
        assert_eq!((defined("maxmemory"), text("5"), text("9999999999 AAAA")), (None, None, None));
    }
}
