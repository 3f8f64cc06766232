//! Changes of nodes and edges. Queries and effects both end in [`Editor::put`] and [`Editor::take`].

use super::super::adjacency::{Direction, Link};
use super::super::index::IndexKind;
use super::super::range_index::{Entries, entries_of};
use super::super::records::{Ends, Entity, Head};
use super::super::stored::{Reader, Stored};
use super::{Editor, Fault, Result, require};
use crate::value::varint::put_varint;
use crate::vector::graph::LEN_MAX;
use smallvec::SmallVec;

/// Properties by their keys. `None` removes one.
type Changes<'a> = [(u16, Option<Stored<'a>>)];
/// Places in the list of indexes, ascending.
type Places = SmallVec<[usize; 4]>;
type HeadBytes = SmallVec<[u8; 16]>;

/// Estimates: a change of a record, of the links of an edge, and of an entry of an index, in pages that need no copy.
const RECORD_NS: usize = 250;
const LINKS_NS: usize = 600;
pub(super) const ENTRY_NS: usize = 500;

fn edge_head(ends: Ends) -> [u8; 16] {
    (u128::from(ends.label) << 64 | u128::from(ends.to) << 32 | u128::from(ends.from)).to_le_bytes()
}

impl Editor<'_> {
    /// `labels` are ascending. It gets the lowest id that was free when the editor began, and that it has not given out.
    pub fn create_node(&mut self, labels: &[u16], properties: &Changes<'_>) -> Result<u32> {
        let (id, head) = (self.free_id(Entity::Node)?, self.node_head(labels));
        self.put(Entity::Node, id, &head, properties).map(|()| id)
    }
    pub fn create_edge(&mut self, ends: Ends, properties: &Changes<'_>) -> Result<u32> {
        let id = self.free_id(Entity::Edge)?;
        self.put(Entity::Edge, id, &edge_head(ends), properties).map(|()| id)
    }
    /// As [`Editor::create_node`], with an id that is free and was so when the editor began.
    #[doc(hidden)]
    pub fn create_node_at(&mut self, id: u32, labels: &[u16], properties: &Changes<'_>) -> Result<()> {
        self.check_free(Entity::Node, id)?;
        let head = self.node_head(labels);
        self.put(Entity::Node, id, &head, properties)
    }
    #[doc(hidden)]
    pub fn create_edge_at(&mut self, id: u32, ends: Ends, properties: &Changes<'_>) -> Result<()> {
        self.check_free(Entity::Edge, id)?;
        self.put(Entity::Edge, id, &edge_head(ends), properties)
    }
    pub fn set_properties(&mut self, entity: Entity, id: u32, changes: &Changes<'_>) -> Result<()> {
        self.put(entity, id, &self.head(entity, id)?, changes)
    }
    /// Replaces all labels of a node.
    pub fn set_labels(&mut self, node: u32, labels: &[u16]) -> Result<()> {
        self.head(Entity::Node, node)?;
        let head = self.node_head(labels);
        self.put(Entity::Node, node, &head, &[])
    }
    /// Removes an edge, or a node without edges. [`Editor::removed`] keeps its record.
    pub fn remove(&mut self, entity: Entity, id: u32) -> Result<()> {
        self.removed_bytes +=
            self.graph.table(entity).records.large_bytes_beyond(&self.first.table(entity).records, id);
        self.removed.add(entity, id, &self.graph.table(entity).records);
        self.take(entity, id)
    }

    fn head(&self, entity: Entity, id: u32) -> Result<HeadBytes> {
        let record = self.graph.record(entity, id).ok_or(Fault::Malformed("an entity is missing"))?;
        Ok(HeadBytes::from_slice(record.head.bytes))
    }
    fn node_head(&mut self, labels: &[u16]) -> HeadBytes {
        self.scratch.clear();
        put_varint(&mut self.scratch, labels.len() as u64);
        self.scratch.extend(labels.iter().flat_map(|label| label.to_le_bytes()));
        HeadBytes::from_slice(&self.scratch)
    }
    fn is_taken(&self, entity: Entity, id: u32) -> bool {
        self.graph.table(entity).ids.has(id) || self.removed.record(entity, id).is_some()
    }
    fn check_free(&mut self, entity: Entity, id: u32) -> Result<()> {
        self.has_chosen_ids = true;
        if self.is_taken(entity, id) { Err(Fault::refused(format!("The id {id} is in use"))) } else { Ok(()) }
    }
    fn free_id(&mut self, entity: Entity) -> Result<u32> {
        let first = self.first.table(entity);
        let has_gaps = first.ids.len() < first.id_end;
        let next = |from: u32| if has_gaps { first.ids.first_missing(from) } else { from.max(first.id_end) };
        let mut id = next(self.next_id[entity as usize]);
        while self.has_chosen_ids && self.is_taken(entity, id) {
            id = next(id + 1);
        }
        if id == u32::MAX {
            return Err(Fault::refused(format!(
                "A graph can have {id} nodes and as many relationships at most"
            )));
        }
        if self.removed.is_empty() {
            self.graph.tables[entity as usize].free_from = id;
        }
        self.next_id[entity as usize] = id + 1;
        Ok(id)
    }

    /// Makes or changes an entity, with all that follows from it but vector indexes.
    pub(super) fn put(&mut self, entity: Entity, id: u32, head: &[u8], changes: &Changes<'_>) -> Result<()> {
        let head = Head::read(entity, &mut Reader(head)).ok_or(Fault::Malformed("too many labels"))?;
        let is_named = changes.last().is_none_or(|last| self.graph.keys().has(last.0));
        require(is_named && changes.is_sorted_by(|a, b| a.0 < b.0), "a property has a wrong key")?;
        let old = self.graph.record(entity, id);
        let (is_new, is_head_kept) = (old.is_none(), old.is_some_and(|old| old.head.bytes == head.bytes));
        let mut toggled = SmallVec::<[u16; 8]>::new();
        if !is_head_kept {
            require(is_new || entity == Entity::Node, "an edge changes its ends or its type")?;
            self.check_head(entity, id, head)?;
            toggled.extend(head.labels().filter(|&label| is_new || !self.graph.has(entity, Some(label), id)));
            self.has_grown |= is_new || !toggled.is_empty();
            if let Some(old) = old {
                let kept: SmallVec<[u16; 8]> = head.labels().collect();
                toggled.extend(old.labels().filter(|label| kept.binary_search(label).is_err()));
            }
        }
        let mut places = self.indexes(
            entity,
            [old.filter(|_| !is_head_kept).map(|old| old.head), Some(head)],
            IndexKind::Range,
        );
        if is_new || is_head_kept {
            self.keep_changed(&mut places, changes);
        }
        let old_bytes = old.map_or(0, |old| old.bytes());
        let bytes = changes.iter().filter_map(|own| own.1).map(|value| 8 + value.bytes()).sum();
        self.has_grown |= bytes > 0;
        self.spend(RECORD_NS + old_bytes + 20 * (changes.len() + head.bytes.len()), bytes)?;

        let before = self.entries(&places, id)?;
        let table = &mut self.graph.tables[entity as usize];
        table.records.put(entity, id, head.bytes, changes, &mut self.scratch, &mut table.records_account);
        if is_new {
            self.enlist(entity, id, head.bytes, true)?;
        }
        toggled.into_iter().for_each(|label| self.toggle_member(entity, label, id));
        self.touch(entity, id);
        self.replace_entries(&places, id, &before)
    }
    fn check_head(&self, entity: Entity, id: u32, head: Head<'_>) -> Result<()> {
        require(id < u32::MAX, "an id is too large")?;
        let is_named = head.labels().all(|label| self.graph.labels(entity).has(label));
        require(is_named && head.labels().is_sorted_by(|a, b| a < b), "a wrong label or type")?;
        let exists = |node| self.graph.has(Entity::Node, None, node);
        let has_ends = || Ends::of(head.bytes).is_some_and(|ends| exists(ends.from) && exists(ends.to));
        require(entity == Entity::Node || has_ends(), "an end of an edge is missing")
    }

    /// Removes an entity, with all that follows from it but vector indexes.
    pub(super) fn take(&mut self, entity: Entity, id: u32) -> Result<()> {
        let head = self.head(entity, id)?;
        let head = Head::read(entity, &mut Reader(&head)).expect("it was read before");
        let is_alone = |direction| self.graph.degree(id, direction, None) == 0;
        require(
            entity == Entity::Edge || is_alone(Direction::Out) && is_alone(Direction::In),
            "a node is removed before its edges",
        )?;
        self.spend(RECORD_NS + 20 * head.bytes.len(), 0)?;
        let places = self.indexes(entity, [Some(head), None], IndexKind::Range);
        let before = self.entries(&places, id)?;
        let table = &mut self.graph.tables[entity as usize];
        table.records.remove(id, &mut table.records_account);
        self.enlist(entity, id, head.bytes, false)?;
        head.labels().for_each(|label| self.toggle_member(entity, label, id));
        self.touch(entity, id);
        self.replace_entries(&places, id, &before)
    }

    /// Adds an entity to the ids in use, and an edge to the lists of its ends; or takes it out.
    fn enlist(&mut self, entity: Entity, id: u32, head: &[u8], is_added: bool) -> Result<()> {
        let table = &mut self.graph.tables[entity as usize];
        table.ids.toggle(id, &mut table.ids_account);
        table.id_end = table.id_end.max(id + 1);
        table.free_from = table.free_from.min(id);
        let (Entity::Edge, Some(Ends { from, to, label })) = (entity, Ends::of(head)) else { return Ok(()) };
        self.graph.prefetch_links(to, Direction::In);
        for (lists, (node, other)) in self.graph.adjacency.iter_mut().zip([(from, to), (to, from)]) {
            let (link, account) = (Link { label, other, edge: id }, &mut self.graph.links_account);
            if is_added { lists.add(node, link, account) } else { lists.remove(node, link, account) }
        }
        self.spend(LINKS_NS, 0)
    }
    fn toggle_member(&mut self, entity: Entity, label: u16, id: u32) {
        let table = &mut self.graph.tables[entity as usize];
        table.members.change(label.into(), &mut table.ids_account, &mut |ids, account| {
            ids.get_or_insert_default().toggle(id, account);
            ids.take_if(|ids| ids.len() == 0);
        });
    }
    fn touch(&mut self, entity: Entity, id: u32) {
        let touched = &mut self.touched[entity as usize];
        if touched[self.flushed_len[entity as usize]..].last() != Some(&id) {
            touched.push(id);
        }
    }

    /// The indexes of a kind for any label that an entity had or has.
    fn indexes(&self, entity: Entity, [old, new]: [Option<Head<'_>>; 2], kind: IndexKind) -> Places {
        let (mut places, all) = (Places::new(), &self.graph.indexes);
        if all.kinds & 1 << kind as u8 == 0 {
            return places;
        }
        for head in [old, new].into_iter().flatten() {
            for label in head.labels() {
                for place in all.places(entity, label).filter(|&place| all.all()[place].on.kind == kind) {
                    places.push(place);
                }
            }
        }
        if places.len() > 1 {
            places.sort_unstable();
            places.dedup();
        }
        places
    }
    pub(super) fn vector_indexes(&self, entity: Entity, heads: [Option<Head<'_>>; 2]) -> Places {
        self.indexes(entity, heads, IndexKind::Vector)
    }
    pub(super) fn keep_changed(&self, places: &mut Places, changes: &Changes<'_>) {
        places.retain(|place| {
            changes.binary_search_by_key(&self.graph.indexes()[*place].on.key, |own| own.0).is_ok()
        });
    }

    /// What an entity should have in a range index.
    fn entries_in(&mut self, place: usize, id: u32) -> Result<Entries> {
        let on = self.graph.indexes()[place].on;
        let Some(record) = self.graph.record(on.entity, id) else { return Ok(Entries::new()) };
        let value = record.get(on.key).filter(|_| record.labels().any(|label| label == on.label));
        let entries = value.map_or_else(Entries::new, |value| entries_of(value, id));
        let ns = record.bytes() + ENTRY_NS * entries.len() + value.map_or(0, |value| value.bytes() / 8);
        self.spend(ns, 0).map(|()| entries)
    }
    fn entries(&mut self, places: &[usize], id: u32) -> Result<Vec<Entries>> {
        places.iter().map(|&place| self.entries_in(place, id)).collect()
    }
    pub(super) fn replace_entries(&mut self, places: &[usize], id: u32, before: &[Entries]) -> Result<()> {
        for (&place, old) in places.iter().zip(before) {
            let new = self.entries_in(place, id)?;
            for (own, others, is_added) in [(old, &new, false), (&new, old, true)] {
                for entry in own.iter().filter(|entry| others.binary_search(entry).is_err()) {
                    self.graph.indexes.set_entry(place, entry, is_added);
                }
            }
        }
        Ok(())
    }

    /// Makes a vector index agree with the record of an entity. If it does already, its links stay as they are.
    pub(super) fn index_vector(&mut self, place: usize, id: u32) -> Result<()> {
        let index = &self.graph.indexes()[place];
        let vectors = index.vector().expect("the caller knows its kind");
        let code =
            vectors.accepted(self.graph.indexed_value(index.on, id)).map(|vector| vectors.code(vector));
        let old = vectors.code_at(id);
        // What a loading index lacks may still come, and is looked for at its end.
        if old == code.as_deref() || vectors.is_loading && old.is_none() {
            return self.spend(200 + code.map_or(0, |code| 4 * code.len()), 0);
        }
        require(!vectors.is_loading, "a vector changes while its index is loaded")?;
        if old.is_none() && vectors.count() == LEN_MAX {
            return Err(Fault::refused(format!("An index can have {LEN_MAX} vectors at most")));
        }
        self.spend(vectors.change_ns(), 0)?;
        self.graph
            .indexes
            .change_vectors(place, |vectors, account| vectors.set(id, code.as_deref(), account));
        Ok(())
    }
}
