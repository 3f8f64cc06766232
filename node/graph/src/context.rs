//! What expressions, functions and procedures may look at while a query runs.

use crate::csv_file::Folder;
use crate::draft::Deleted;
use crate::functions::State;
use crate::value::Value;
use crate::work::Work;
use crate::{Error, Result};
use std::sync::Arc;
use storage::value::property_graph::{Ends, Entity, Record, Version};

/// What lasts for one run of a query.
pub(crate) struct Run {
    pub state: State,
    /// For hash tables.
    pub seed: u64,
    /// In compact replies.
    pub has_times_as_text: bool,
    /// For LOAD CSV. `None`: it is off.
    pub folder: Option<Arc<dyn Folder>>,
}

/// The graph as it is between two writing clauses.
#[derive(Clone, Copy)]
pub(crate) struct Context<'g, 'w> {
    pub graph: &'g Version,
    pub deleted: &'g Deleted,
    pub work: &'w Work<'w>,
    pub run: &'g Run,
}

impl<'g> Context<'g, '_> {
    /// Fails if the query has deleted the entity.
    #[inline(always)]
    pub fn record(&self, entity: Entity, id: u32) -> Result<Record<'g>> {
        self.graph.record(entity, id).ok_or_else(|| deleted(entity, id))
    }
    /// Also of an edge that the query has deleted.
    #[inline]
    pub fn ends(&self, edge: u32) -> Result<Ends> {
        self.graph.ends(edge).or_else(|| self.deleted.ends(edge)).ok_or_else(|| deleted(Entity::Edge, edge))
    }
    /// All properties of an entity, as a map.
    pub fn properties(&self, entity: Entity, id: u32) -> Result<Value> {
        let (mut entries, mut held) = (Vec::new(), self.work.held());
        for (key, stored) in self.record(entity, id)?.properties() {
            let value = self.value_of(stored)?;
            self.work.spend(30)?;
            held.add(value.bytes())?;
            entries.push((self.graph.keys().name(key).into(), value));
        }
        Value::map(entries)
    }
}

#[cold]
fn deleted(entity: Entity, id: u32) -> Error {
    let noun = if entity == Entity::Node { "Node" } else { "Relationship" };
    Error::new(format!("{noun} with id {id} has been deleted by this query"))
}
