//! Unique and mandatory properties. The texts of violations are FalkorDB's.

use super::editor::Fault;
use super::range_index::{bounds_of, sortable};
use super::records::Entity;
use super::stored::Stored;
use super::version::Version;
use smallvec::SmallVec;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Constraint {
    pub entity: Entity,
    pub label: u16,
    /// Else mandatory. Each key of a unique one has a range index.
    pub is_unique: bool,
    /// Ascending: 1 to [`Constraint::KEYS_MAX`].
    pub keys: Box<[u16]>,
    /// The graph broke it when it was made. It is listed and not enforced.
    pub has_failed: bool,
}

impl Constraint {
    pub const KEYS_MAX: usize = 255;

    /// What tells it from others.
    pub(super) fn identity(&self) -> (Entity, u16, bool, &[u16]) {
        (self.entity, self.label, self.is_unique, &self.keys)
    }

    /// How an entity with its label breaks it, if it does. `spend` is given nanoseconds of work.
    pub(super) fn violation(
        &self,
        graph: &Version,
        id: u32,
        spend: &mut dyn FnMut(usize) -> Result<(), Fault>,
    ) -> Result<Option<String>, Fault> {
        let record = |id| graph.record(self.entity, id).expect("members and indexes agree with the records");
        let (label, is_node) = (graph.labels(self.entity).name(self.label), self.entity == Entity::Node);
        let (own, mut values) = (record(id), SmallVec::<[(u16, Stored<'_>); 2]>::new());
        spend(self.keys.len() * (30 + own.bytes()))?;
        for &key in &self.keys {
            let Some(value) = own.get(key) else {
                let what = if is_node { "node with label" } else { "edge with relationship-type" };
                let key = graph.keys().name(key);
                return Ok((!self.is_unique).then(|| {
                    format!("mandatory constraint violation: {what} {label} missing property {key}")
                }));
            };
            values.push((key, value));
        }
        if !self.is_unique {
            return Ok(None);
        }
        let compare_ns: usize = values.iter().map(|(_, value)| 200 + value.bytes() / 8).sum();
        let ranges = values.iter().map(|&(key, value)| {
            (graph.range_index(self.entity, self.label, key).expect("it cannot be dropped"), bounds_of(value))
        });
        let narrowest = ranges
            .min_by_key(|(index, bounds)| if values.len() == 1 { 0 } else { index.count_within(bounds) });
        let (index, bounds) = narrowest.expect("it has a key");
        for other in index.within(bounds) {
            let theirs = record(other);
            spend(compare_ns + theirs.bytes() * values.len())?;
            if other != id
                && values
                    .iter()
                    .all(|&(key, own)| theirs.get(key).is_some_and(|theirs| is_equal(own, theirs)))
            {
                let what = if is_node { " on node of type" } else { ", on edge of relationship-type" };
                return Ok(Some(format!("unique constraint violation{what} {label}")));
            }
        }
        Ok(None)
    }
}

fn is_equal(a: Stored<'_>, b: Stored<'_>) -> bool {
    if matches!(a, Stored::Int(_) | Stored::Float(_)) { sortable(a) == sortable(b) } else { a == b }
}
