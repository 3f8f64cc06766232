//! Changes of indexes and constraints.

use super::super::account::allocated;
use super::super::change::{op, put_constraint, put_index, put_indexed, put_postings};
use super::super::constraint::Constraint;
use super::super::ids::IdsFrom;
use super::super::index::{IndexKind, IndexOptions, Indexed, places_of};
use super::super::range_index::Entries;
use super::super::records::Entity;
use super::super::text_index::{self, Posting};
use super::{Editor, Fault, Result, require};

/// Of indexes, and of constraints. Choice: a write that changes an index copies the list of all.
const LIST_MAX: usize = 10_000;

impl Editor<'_> {
    /// A range or vector index is filled. A text index begins empty.
    pub fn create_index(&mut self, on: Indexed, options: &IndexOptions) -> Result<()> {
        self.flush()?;
        self.make(&mut |out| put_index(out, op::ADD_INDEX, on, options))
    }
    pub fn drop_index(&mut self, on: Indexed) -> Result<()> {
        self.make(&mut |out| put_indexed(out, op::DROP_INDEX, on))
    }
    /// Adds or removes postings of an entity: terms without NUL, each with its count.
    pub fn set_postings(
        &mut self,
        on: Indexed,
        id: u32,
        terms: &[(&[u8], u8)],
        is_added: bool,
    ) -> Result<()> {
        if terms.is_empty() {
            return Ok(());
        }
        let mut entries = terms.iter().map(|&(term, count)| text_index::entry(term, Posting { id, count }));
        let op = if is_added { op::ADD_POSTINGS } else { op::REMOVE_POSTINGS };
        self.make(&mut |out| put_postings(out, op, on, &mut entries))
    }
    /// If the graph breaks it, it is kept as one that has failed. It replaces such a one.
    pub fn create_constraint(&mut self, mut constraint: Constraint) -> Result<()> {
        self.flush()?;
        self.admit(&constraint)?;
        constraint.has_failed = self.first_violation(&constraint)?.is_some();
        put_constraint(&mut self.effects, op::ADD_CONSTRAINT, &constraint);
        self.cut_effects();
        self.list_constraint(constraint);
        Ok(())
    }
    pub fn drop_constraint(&mut self, constraint: &Constraint) -> Result<()> {
        self.make(&mut |out| put_constraint(out, op::DROP_CONSTRAINT, constraint))
    }

    pub(super) fn add_index(&mut self, on: Indexed, options: IndexOptions, is_loading: bool) -> Result<()> {
        self.check_new(on.entity, on.label, &[on.key], self.graph.indexes().len(), "indexes")?;
        let place = self.graph.indexes.search(on).err().ok_or(Fault::Malformed("an index is there twice"))?;
        self.graph.indexes.add(place, on, options, is_loading);
        if is_loading || on.kind == IndexKind::Text {
            return Ok(());
        }
        let members = self.graph.members(on.entity, Some(on.label)).cloned();
        for id in IdsFrom::new(members.as_ref(), 0) {
            if on.kind == IndexKind::Vector {
                self.index_vector(place, id)?;
            } else {
                self.replace_entries(&[place], id, &[Entries::new()])?;
            }
        }
        Ok(())
    }
    pub(super) fn remove_index(&mut self, on: Indexed, place: usize) -> Result<()> {
        let needs_it = |own: &Constraint| {
            own.is_unique && (own.entity, own.label) == (on.entity, on.label) && own.keys.contains(&on.key)
        };
        if on.kind == IndexKind::Range && self.graph.constraints().iter().any(needs_it) {
            return Err(Fault::refused("Index supports constraint"));
        }
        self.spend(30 * (self.graph.indexes().len() + self.graph.constraints().len()), 0)?;
        self.graph.indexes.remove(place);
        Ok(())
    }
    /// Before one more is added to a list of `len` indexes or constraints.
    fn check_new(
        &mut self,
        entity: Entity,
        label: u16,
        keys: &[u16],
        len: usize,
        plural: &str,
    ) -> Result<()> {
        let is_named =
            self.graph.labels(entity).has(label) && keys.iter().all(|&key| self.graph.keys().has(key));
        require(is_named, "a label or a key has no name")?;
        if len >= LIST_MAX {
            return Err(Fault::refused(format!("A graph can have {LIST_MAX} {plural} at most")));
        }
        self.has_grown = true;
        self.spend(500 + 40 * len, 0)
    }

    pub(super) fn add_constraint(&mut self, constraint: Constraint) -> Result<()> {
        self.admit(&constraint)?;
        if !constraint.has_failed
            && let Some(violation) = self.first_violation(&constraint)?
        {
            return Err(Fault::refused(violation));
        }
        self.list_constraint(constraint);
        Ok(())
    }
    pub(super) fn remove_constraint(&mut self, constraint: &Constraint) -> Result<()> {
        let missing = |_| Fault::refused("Unable to drop constraint, no such constraint.");
        let place = self.search_constraint(constraint).map_err(missing)?;
        self.spend(40 * self.graph.constraints().len(), 0)?;
        self.graph.schema_account.bytes -= allocated(size_of_val(&*constraint.keys));
        self.graph.schema_account.splice(&mut self.graph.constraints, place, 1, None);
        Ok(())
    }
    fn search_constraint(&self, constraint: &Constraint) -> std::result::Result<usize, usize> {
        self.graph.constraints().binary_search_by_key(&constraint.identity(), Constraint::identity)
    }
    /// Makes way for a constraint, if the graph can have it.
    fn admit(&mut self, new: &Constraint) -> Result<()> {
        let has_keys = (1..=Constraint::KEYS_MAX).contains(&new.keys.len());
        require(has_keys && new.keys.is_sorted_by(|a, b| a < b), "a constraint has wrong keys")?;
        match self.search_constraint(new) {
            Ok(place) if self.graph.constraints()[place].has_failed => self.remove_constraint(new)?,
            Ok(_) => return Err(Fault::refused("Constraint already exists")),
            Err(_) => {}
        }
        if new.is_unique
            && new.keys.iter().any(|&key| self.graph.range_index(new.entity, new.label, key).is_none())
        {
            return Err(Fault::refused("missing supporting exact-match index"));
        }
        self.check_new(new.entity, new.label, &new.keys, self.graph.constraints().len(), "constraints")
    }
    fn list_constraint(&mut self, constraint: Constraint) {
        let place = self.search_constraint(&constraint).expect_err("it was admitted");
        self.graph.schema_account.bytes += allocated(size_of_val(&*constraint.keys));
        self.graph.schema_account.splice(&mut self.graph.constraints, place, 0, Some(constraint));
    }

    fn first_violation(&mut self, constraint: &Constraint) -> Result<Option<String>> {
        let held = self.held_bytes(self.graph.account());
        let mut spend = |ns| (self.meter)(ns, held);
        let mut ids = self.graph.ids(constraint.entity, Some(constraint.label));
        ids.find_map(|id| constraint.violation(&self.graph, id, &mut spend).transpose()).transpose()
    }

    pub(super) fn check_constraints(&mut self) -> Result<()> {
        if self.graph.constraints.is_none() {
            return Ok(());
        }
        let held = self.held_bytes(self.graph.account());
        for entity in Entity::ALL {
            self.unflushed(entity)?;
            let (graph, all) = (&self.graph, self.graph.constraints());
            let mut spend = |ns| (self.meter)(ns, held);
            for &id in &self.touched[entity as usize] {
                spend(30)?;
                let labels = graph.record(entity, id).into_iter().flat_map(|record| record.labels());
                let own = labels
                    .flat_map(|label| &all[places_of(all, (entity, label), |own| (own.entity, own.label))]);
                for constraint in own.filter(|own| !own.has_failed) {
                    if let Some(violation) = constraint.violation(graph, id, &mut spend)? {
                        return Err(Fault::refused(violation));
                    }
                }
            }
        }
        Ok(())
    }
}
