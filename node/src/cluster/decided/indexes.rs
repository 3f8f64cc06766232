//! The indexes of a cluster. The voters decide which there are, and each node takes them from the topology: so all have the same, also
//! one that comes later. When the settings are full, they go into a list (`sharing/indexes.rs`).

use super::sharing::state::Decided;
use super::{Kind, voters};
use crate::env::Env;
use crate::shared::Shared;
use ::search::definitions::{Defined, Definitions, index_of_alias};
use base64ct::{Base64UrlUnpadded, Encoding};
use gossip::Topology;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::lock_queue::Ticket;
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

pub(super) fn name(defined: &Defined) -> String {
    let (kind, name) = match defined {
        Defined::Index(name) => (INDEX, name),
        Defined::Alias(name) => (ALIAS, name),
        Defined::Dictionary(name) => (WORDS, name),
    };
    kind.to_string() + &Base64UrlUnpadded::encode_string(name)
}
pub(super) fn defined(name: &str) -> Option<Defined> {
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

/// What the settings say. These are all definitions unless the cluster has a list.
pub fn decided(topology: &Topology) -> Definitions {
    Decided::beside(Arc::default(), topology).all()
}

/// The part of [`decided`] that a command with these names can read or change.
pub fn decided_about(topology: &Topology, names: &[&[u8]]) -> Definitions {
    Decided::beside(Arc::default(), topology).about(names)
}

impl Decided {
    /// `None`: this node has yet to fetch the list.
    pub fn of<E: Env>(shared: &Shared<E>, topology: &Topology) -> Option<Decided> {
        let list = match topology.list_of_definitions() {
            Some(name) => shared.state.sharing.indexes().lists.get(name)?.clone(),
            None => Arc::default(),
        };
        Some(Decided::beside(list, topology))
    }
    fn beside(list: Arc<Definitions>, topology: &Topology) -> Decided {
        Decided { cluster: topology.cluster, list, settings: topology.definitions().cloned().collect() }
    }

    fn get(&self, defined: &Defined) -> Option<Vec<u8>> {
        self.settings.get(&name(defined)).map_or_else(|| self.list.get(defined).cloned(), |value| text(value))
    }

    pub fn all(&self) -> Definitions {
        let mut all = Definitions::clone(&self.list);
        for (defined, value) in self.settings.iter().filter_map(|(name, value)| Some((defined(name)?, value)))
        {
            match text(value) {
                Some(text) => all.insert(defined, text),
                None => all.remove(&defined),
            };
        }
        all
    }

    /// What a command with these names can read or change: what has one of them, the index of such an alias, and the aliases of these
    /// indexes.
    pub fn about(&self, names: &[&[u8]]) -> Definitions {
        let mut found = BTreeSet::new();
        for name in names {
            let target = self.get(&Defined::Alias(name.to_vec())).and_then(|text| index_of_alias(&text));
            found.extend(
                [Defined::Index, Defined::Alias, Defined::Dictionary].map(|kind| kind(name.to_vec())),
            );
            found.extend(target.map(Defined::Index));
        }
        found.retain(|defined| self.get(defined).is_some());
        texts(&self.with_aliases(found), |defined| self.get(defined))
    }

    /// Adds the aliases of the indexes among them.
    fn with_aliases(&self, mut some: BTreeSet<Defined>) -> BTreeSet<Defined> {
        let is_among =
            |text: &[u8]| index_of_alias(text).is_some_and(|index| some.contains(&Defined::Index(index)));
        // The name of the index is the last word, so few texts have to be parsed.
        let may_be_among = |text: &[u8]| {
            let text = text.strip_suffix(b"\r\n").unwrap_or(text);
            some.iter().any(|defined| matches!(defined, Defined::Index(name) if text.ends_with(name)))
        };
        let listed = self.list.range(Defined::Alias(Vec::new())..Defined::Dictionary(Vec::new()));
        let listed = listed.filter(|(_, text)| may_be_among(text)).map(|(alias, _)| alias.clone());
        let set =
            self.settings.keys().filter(|name| name.starts_with(ALIAS)).filter_map(|name| defined(name));
        let aliases = Vec::from_iter(
            listed.chain(set).filter(|alias| self.get(alias).is_some_and(|text| is_among(&text))),
        );
        some.extend(aliases);
        some
    }

    /// What may differ from an earlier state. `None`: anything.
    fn changed_since(&self, before: &Decided) -> Option<BTreeSet<Defined>> {
        fn unlike(
            a: &BTreeMap<String, String>,
            b: &BTreeMap<String, String>,
        ) -> impl Iterator<Item = Defined> {
            a.iter().filter(|(name, value)| b.get(*name) != Some(value)).filter_map(|(name, _)| defined(name))
        }
        let changed =
            unlike(&self.settings, &before.settings).chain(unlike(&before.settings, &self.settings));
        (self.list == before.list).then(|| self.with_aliases(changed.collect()))
    }

    /// Each setting is decided by itself, so an alias may outlive its index.
    fn is_orphan(&self, defined: &Defined, text: &[u8]) -> bool {
        matches!(defined, Defined::Alias(_))
            && index_of_alias(text).is_none_or(|index| self.get(&Defined::Index(index)).is_none())
    }
}

fn texts(of: &BTreeSet<Defined>, text: impl Fn(&Defined) -> Option<Vec<u8>>) -> Definitions {
    of.iter().filter_map(|defined| Some((defined.clone(), text(defined)?))).collect()
}

/// Has the voters decide [`changes`], one after the other. `Err`: the text for who has asked.
pub(crate) async fn decide<E: Env>(
    shared: &Arc<Shared<E>>,
    settings: Vec<(String, Option<String>)>,
) -> Result<(), String> {
    /// Others may fill the settings again before this one is decided.
    const LISTS_MAX: usize = 100;
    for setting in settings {
        let mut result = voters::decide(shared, setting.clone()).await;
        for _ in 0..LISTS_MAX {
            if result != Err(Kind::Search.too_many()) {
                break;
            }
            shared
                .state
                .sharing
                .ask_for_list()
                .await
                .unwrap_or_else(|_| Err(voters::SHUTTING_DOWN.into()))?;
            result = voters::decide(shared, setting.clone()).await;
        }
        result?;
    }
    Ok(())
}

/// Has the indexes that were decided, unless their list is still to be fetched.
pub fn take_up<E: Env>(shared: &Shared<E>, topology: &Topology) {
    take_up_with(shared, topology, None);
}

pub(super) fn take_up_with<'s, E: Env>(
    shared: &'s Shared<E>,
    topology: &Topology,
    closed: Option<storage::GateClosed<'s>>,
) {
    let (state, catalogue) = (&shared.state.sharing, &shared.engine.search);
    if closed.is_some() {
        catalogue.set_changing(false);
    }
    let Some(decided) = Decided::of(shared, topology) else { return catalogue.set_behind(true) };
    let last = state.indexes().in_force.take();
    // A replayed command may have changed the indexes since.
    let unchanged = last.as_ref().filter(|(_, changes)| *changes == catalogue.changes());
    let (before, mut wanted) = match unchanged.and_then(|(last, _)| decided.changed_since(last)) {
        Some(changed) => {
            (texts(&changed, |of| catalogue.definition(of)), texts(&changed, |of| decided.get(of)))
        }
        None => (catalogue.defined(), decided.all()),
    };
    wanted.retain(|defined, text| !decided.is_orphan(defined, text));
    if wanted != before {
        let (seed, now_ms) = (shared.engine.keyspace.hash(b"search"), shared.env.now().wall.0);
        let close = || shared.state.pending_indexes.close_gate(&shared.engine.keyspace, Ticket::default());
        let Some(closed) = closed.or_else(close) else {
            state.indexes().in_force = last;
            return catalogue.set_changing(true);
        };
        let has_joined = last.as_ref().is_some_and(|(last, _)| last.cluster != decided.cluster);
        if has_joined && brings_slots(shared, topology) {
            propose(shared, before.iter().filter(|(defined, _)| !wanted.contains_key(defined)));
        }
        let (gone, errors) =
            catalogue.redefine(&before, &wanted, seed, now_ms, last.is_none() || catalogue.is_behind());
        crate::backup::marks::mark_changed_indexes(shared, &before, &wanted);
        drop(closed);
        errors.iter().for_each(|error| tracing::error!("An index of the cluster is missing here: {error}"));
        for index in gone.iter().filter(|_| has_joined) {
            tracing::warn!(
                "The index {} is dropped: this node has the indexes of its new cluster",
                index.name.escape_ascii()
            );
        }
        shared.dispose(vec![Box::new(gone)]);
    }
    catalogue.set_behind(false);
    state.indexes().in_force = Some((decided, catalogue.changes()));
}

fn brings_slots<E: Env>(shared: &Shared<E>, topology: &Topology) -> bool {
    let shard = shared.view.load().as_ref().and_then(|view| topology.shard_of(view.myself));
    shard.is_some_and(|shard| topology.has_slots(shard.id))
}

/// Asks the voters of a cluster that this node has joined to take over its definitions, since it has keys that they are about.
fn propose<'d, E: Env>(shared: &Shared<E>, definitions: impl Iterator<Item = (&'d Defined, &'d Vec<u8>)>) {
    for (defined, text) in definitions {
        let (Defined::Index(shown) | Defined::Alias(shown) | Defined::Dictionary(shown)) = defined;
        let shown = shown.escape_ascii().to_string();
        let answer = move |result: Result<_, gossip::Refusal>| match result {
            Ok(_) => {
                tracing::info!("The new cluster has taken over the definition of {shown} from this node")
            }
            Err(refusal) => {
                tracing::error!("The new cluster has not taken over the definition of {shown}: {refusal}")
            }
        };
        let request = gossip::Request::Setting { name: name(defined), value: Some(value(text)) };
        shared.control.ask(gossip::Command::Decide(request), Box::new(answer));
    }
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
