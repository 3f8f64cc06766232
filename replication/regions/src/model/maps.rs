//! A keyspace of plain maps.

use super::commands::LIST;
use crate::{Amount, Kind, Values};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    pub kind: Kind,
    pub items: BTreeMap<Vec<u8>, Vec<u8>>,
    pub expiry_ms: Option<i64>,
}

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Maps(pub BTreeMap<Vec<u8>, Entry>);

impl Maps {
    /// A key as text, such as `a=1 b=2 until 50`. `-`: it is not there.
    pub fn text(&self, key: &str) -> String {
        let Some(entry) = self.0.get(key.as_bytes()) else { return "-".into() };
        let items = entry.items.iter().map(|(name, value)| {
            match (name.is_empty() || entry.kind == LIST, value.is_empty()) {
                (true, _) => value.escape_ascii().to_string(),
                (_, true) => name.escape_ascii().to_string(),
                _ => format!("{}={}", name.escape_ascii(), value.escape_ascii()),
            }
        });
        let expiry = entry.expiry_ms.map(|at| format!("until {}", at - super::world::START_MS));
        items.chain(expiry).collect::<Vec<_>>().join(" ")
    }

    /// The same keys, where lists have no places.
    pub fn without_places(&self) -> Maps {
        let mut maps = self.clone();
        for entry in maps.0.values_mut().filter(|entry| entry.kind == LIST) {
            entry.items = numbered(entry.items.values().cloned().collect());
        }
        maps
    }

    fn entry(&mut self, key: &[u8]) -> &mut Entry {
        self.0.get_mut(key).expect("the key is there")
    }
}

/// The entries of a list at a server that has no places.
pub fn numbered(values: Vec<Vec<u8>>) -> BTreeMap<Vec<u8>, Vec<u8>> {
    (0u32..).map(|index| index.to_be_bytes().into()).zip(values).collect()
}

pub fn number(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

impl Values for Maps {
    fn kind(&self, key: &[u8]) -> Option<Kind> {
        self.0.get(key).map(|entry| entry.kind)
    }
    fn get(&self, key: &[u8], name: &[u8]) -> Option<Vec<u8>> {
        self.0[key].items.get(name).cloned()
    }
    fn names(&self, key: &[u8]) -> Vec<Vec<u8>> {
        self.0[key].items.keys().cloned().collect()
    }
    fn expiry(&self, key: &[u8]) -> Option<i64> {
        self.0.get(key)?.expiry_ms
    }
    fn set(&mut self, key: &[u8], kind: Kind, name: &[u8], value: &[u8]) {
        let entry =
            self.0.entry(key.into()).or_insert(Entry { kind, items: BTreeMap::new(), expiry_ms: None });
        assert_eq!(entry.kind, kind);
        entry.items.insert(name.into(), value.into());
    }
    fn remove(&mut self, key: &[u8], name: &[u8]) {
        self.entry(key).items.remove(name);
        if self.entry(key).items.is_empty() {
            self.delete(key);
        }
    }
    fn delete(&mut self, key: &[u8]) {
        self.0.remove(key).expect("the key is there");
    }
    fn set_expiry(&mut self, key: &[u8], at_ms: Option<i64>) {
        self.entry(key).expiry_ms = at_ms;
    }
    fn sum(&self, _kind: Kind, written: Option<&[u8]>, added: Amount) -> Vec<u8> {
        let written = written.unwrap_or(b"0");
        number(written)
            .map_or(written.into(), |base| (base + added.whole as f64 + added.float).to_string().into())
    }
}
