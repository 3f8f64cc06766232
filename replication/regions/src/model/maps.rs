//! A keyspace of plain maps.

use super::commands::LIST;
use super::world::START_MS;
use crate::{Amount, Kind, Values};
use std::collections::{BTreeMap, BTreeSet};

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
        let expiry = entry.expiry_ms.map(|at| format!("until {}", at - START_MS));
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

/// A field with an expiry time of its own is `value@time`.
pub fn split_time(item: &[u8]) -> (&[u8], Option<i64>) {
    match item.iter().position(|byte| *byte == b'@') {
        Some(at) => (&item[..at], number(&item[at + 1..]).map(|time| START_MS + time as i64)),
        None => (item, None),
    }
}

pub fn with_time(value: &[u8], at_ms: Option<i64>) -> Vec<u8> {
    [value, at_ms.map(|at| format!("@{}", at - START_MS)).unwrap_or_default().as_bytes()].concat()
}

/// What stands for a HyperLogLog, or the bits of a Bloom filter: `#` and its elements, which are letters.
pub fn sketch(elements: &[u8]) -> Vec<u8> {
    BTreeSet::from_iter(elements.iter().copied().chain(*b"#")).into_iter().collect()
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
        let (written, time) = split_time(written.unwrap_or(b"0"));
        let sum = number(written).map(|base| (base + added.whole as f64 + added.float).to_string());
        with_time(sum.as_ref().map_or(written, String::as_bytes), time)
    }
    fn time_of(&self, _kind: Kind, value: &[u8]) -> Option<i64> {
        split_time(value).1
    }
    fn with_time_of(&self, _kind: Kind, value: Option<&[u8]>, timed: &[u8]) -> Vec<u8> {
        with_time(split_time(value.unwrap_or(b"0")).0, split_time(timed).1)
    }
    fn union(&self, _kind: Kind, later: &[u8], earlier: &[u8]) -> Option<Vec<u8>> {
        Some(sketch(&[later.strip_prefix(b"#")?, earlier.strip_prefix(b"#")?].concat()))
    }
}
