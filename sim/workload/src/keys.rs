//! The names of a client's keys: `shape:{tag}:client:serial`. All clients share the tags, and so the slots.

use crate::model::Model;
use crate::shapes::Shape;
use gossip::rng::Rng;
use proto::Slot;
use std::collections::BTreeMap;

/// Tags of a run. Choice: each shard has some, and each slot has keys of several clients.
pub(crate) const TAGS: u64 = 6;
/// Keys of one shape and tag that a client uses at a time.
const IN_USE: u64 = 2;

fn tag_text(seed: u64, tag: u64) -> String {
    format!("{{{}}}", seed % 1000 * TAGS + tag)
}

pub(crate) fn slot_of_tag(seed: u64, tag: u64) -> Slot {
    Slot::of_key(tag_text(seed, tag).as_bytes())
}

/// A run may have other clients, whose keys have no tag, and workloads with the seeds `others` in other regions.
pub(crate) fn is_of_workload(key: &[u8], others: &[u64]) -> bool {
    let text = String::from_utf8_lossy(key);
    text.contains('{') && !others.iter().any(|seed| (0..TAGS).any(|tag| text.contains(&tag_text(*seed, tag))))
}

/// The keys that a client uses now.
pub(crate) struct Keys {
    seed: u64,
    client: usize,
    serial: u64,
    /// By tag, shape and number.
    in_use: BTreeMap<(u64, &'static str, u64), String>,
}

impl Keys {
    pub fn new(seed: u64, client: usize) -> Keys {
        Keys { seed, client, serial: 0, in_use: BTreeMap::new() }
    }

    /// A name that was never used.
    pub fn unused(&mut self, tag: u64, shape: &Shape) -> String {
        self.serial += 1;
        format!("{}:{}:{}:{}", shape.name, tag_text(self.seed, tag), self.client, self.serial)
    }

    /// A key in use. Now and then a new one takes its place, and the old one stays as it is: such values reach flash, and are
    /// still checked.
    pub fn any(&mut self, tag: u64, shape: &'static Shape, model: &Model, rng: &mut Rng) -> String {
        let place = (tag, shape.name, rng.below(IN_USE));
        match self.in_use.get(&place) {
            Some(key) if !model.is_in_doubt(key.as_bytes()) && !rng.chance(40) => key.clone(),
            _ => {
                let key = self.unused(tag, shape);
                self.in_use.insert(place, key.clone());
                key
            }
        }
    }

    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.in_use.values()
    }
}
