//! The entities that a query has made or changed, for the tables of its joins.

use crate::Result;
use crate::work::{Held, Work};
use std::cell::Cell;
use storage::value::property_graph::Entity;

pub(crate) struct Changed<'a> {
    /// Until somebody asks, nothing is noted.
    is_watched: Cell<bool>,
    entities: Vec<(Entity, u32)>,
    held: Held<'a>,
}

impl<'a> Changed<'a> {
    pub(super) fn new(work: &'a Work<'a>) -> Changed<'a> {
        Changed { is_watched: false.into(), entities: Vec::new(), held: work.held() }
    }
    /// Gives the id.
    #[inline]
    pub(super) fn note(&mut self, entity: Entity, id: u32) -> Result<u32> {
        if self.is_watched.get() {
            self.held.add(2 * size_of::<(Entity, u32)>())?;
            self.entities.push((entity, id));
        }
        Ok(id)
    }

    /// The number of changes so far. All later ones are noted.
    pub fn watch(&self) -> usize {
        self.is_watched.set(true);
        self.entities.len()
    }
    pub fn since(&self, count: usize) -> &[(Entity, u32)] {
        &self.entities[count..]
    }
}
