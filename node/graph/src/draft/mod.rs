//! All writes of a query. A draft gives them Cypher's meaning, counts them and keeps the postings of texts. Storage's [`Editor`] makes
//! the next version and the effects.
//!
//! Invariant: a draft that is dropped leaves nothing. After an error it must be dropped.

mod changes;
mod schema;
mod statistics;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use changes::Changed;
pub use schema::{ConstraintStatement, IndexStatement, constrain};
pub use statistics::Statistics;
pub use storage::value::property_graph::{Edited as Commit, IndexKind, Removed as Deleted};

use crate::error::refuse;
use crate::value::Value;
use crate::work::Work;
use crate::{Error, Result, text_index};
use smallvec::SmallVec;
use storage::value::property_graph::{Direction, Editor, Ends, Entity, Fault, ListWriter, Stored, Version};

pub struct Draft<'a> {
    editor: Editor<'a>,
    work: &'a Work<'a>,
    statistics: Statistics,
    pub(crate) changed: Changed<'a>,
}

/// Properties by their keys. `None` removes one.
type Changes<'a> = SmallVec<[(u16, Option<Stored<'a>>); 4]>;
type Rooms = SmallVec<[ListWriter; 4]>;
type Labels = SmallVec<[u16; 8]>;

/// GRAPH.APPLY: the version that `effects` make of the one with this serial.
pub fn apply<'a>(graph: &Version, serial: u64, effects: &[&[u8]], work: &'a Work<'a>) -> Result<Commit> {
    if serial != graph.serial() {
        refuse!("ERR the effects are for serial {serial}, but the graph has serial {}", graph.serial());
    }
    let mut editor = editor(graph, work);
    if let [changes] = effects {
        editor.apply(changes)?;
    } else {
        let bytes = effects.iter().map(|piece| piece.len()).sum();
        let _held = work.prepare(bytes).and_then(|()| work.hold(bytes))?;
        editor.apply(&effects.concat())?;
    }
    Ok(editor.finish()?)
}

fn editor<'a>(graph: &Version, work: &'a Work<'a>) -> Editor<'a> {
    let mut held = work.held();
    let meter = move |ns, bytes| {
        held.set(bytes).and_then(|()| work.spend(ns)).map_err(|error| match error {
            Error::Stopped => Fault::Stopped,
            Error::Refused(text) => Fault::Refused(text),
        })
    };
    Editor::new(graph, Box::new(meter))
}

impl From<Fault> for Error {
    #[cold]
    fn from(fault: Fault) -> Error {
        match fault {
            Fault::Stopped => Error::Stopped,
            Fault::Malformed(what) => Error::new(format!("ERR invalid effects: {what}")),
            Fault::Refused(text) => Error::Refused(text),
        }
    }
}

impl<'a> Draft<'a> {
    pub fn new(graph: &Version, work: &'a Work<'a>) -> Draft<'a> {
        Draft {
            editor: editor(graph, work),
            work,
            statistics: Statistics::default(),
            changed: Changed::new(work),
        }
    }
    /// With all changes so far. Text and vector indexes are those of the last [`Draft::flush`].
    #[inline]
    pub fn graph(&self) -> &Version {
        self.editor.graph()
    }
    #[inline]
    pub fn deleted(&self) -> &Deleted {
        self.editor.removed()
    }

    /// The number of a label or a type. A new name is added.
    pub fn label(&mut self, entity: Entity, name: &str) -> Result<u16> {
        Ok(self.editor.label(entity, name)?)
    }
    pub fn key(&mut self, name: &str) -> Result<u16> {
        Ok(self.editor.key(name)?)
    }

    /// Labels may repeat, and keys do not. Nulls are left out.
    pub fn create_node(&mut self, labels: &[u16], properties: &[(u16, Value)]) -> Result<u32> {
        self.create_node_with_id(None, labels, properties)
    }
    /// `None`: the lowest free id.
    pub(crate) fn create_node_with_id(
        &mut self,
        id: Option<u32>,
        labels: &[u16],
        properties: &[(u16, Value)],
    ) -> Result<u32> {
        let (mut labels, mut rooms) = (Labels::from_slice(labels), Rooms::new());
        labels.sort_unstable();
        labels.dedup();
        let changes = self.changes(properties, &mut rooms)?;
        self.statistics.nodes_created += 1;
        self.statistics.labels_added += labels.len() as u64;
        self.count_set(&changes);
        let id = match id {
            Some(id) => self.editor.create_node_at(id, &labels, &changes).map(|()| id),
            None => self.editor.create_node(&labels, &changes),
        }?;
        self.changed.note(Entity::Node, id)
    }

    pub fn create_edge(
        &mut self,
        from: u32,
        to: u32,
        label: u16,
        properties: &[(u16, Value)],
    ) -> Result<u32> {
        self.create_edge_with_id(None, Ends { from, to, label }, properties)
    }
    pub(crate) fn create_edge_with_id(
        &mut self,
        id: Option<u32>,
        ends: Ends,
        properties: &[(u16, Value)],
    ) -> Result<u32> {
        if [ends.from, ends.to].iter().any(|end| !self.graph().has(Entity::Node, None, *end)) {
            refuse!("Failed to create relationship; endpoint was not found.");
        }
        let mut rooms = Rooms::new();
        let changes = self.changes(properties, &mut rooms)?;
        self.statistics.edges_created += 1;
        self.count_set(&changes);
        let id = match id {
            Some(id) => self.editor.create_edge_at(id, ends, &changes).map(|()| id),
            None => self.editor.create_edge(ends, &changes),
        }?;
        self.changed.note(Entity::Edge, id)
    }

    /// Null removes a property. Nothing happens to a deleted entity.
    pub fn set_properties(
        &mut self,
        entity: Entity,
        id: u32,
        properties: &[(u16, Value)],
        drops_others: bool,
    ) -> Result<()> {
        let mut rooms = Rooms::new();
        let wanted = self.changes(properties, &mut rooms)?;
        let Some(record) = self.editor.graph().record(entity, id) else { return Ok(()) };
        self.work.spend(50 + record.bytes())?;
        let (mut old, mut changes, mut replaced) = (record.properties().peekable(), Changes::new(), 0);
        for &(key, value) in &wanted {
            while let Some((other, _)) = old.next_if(|own| own.0 < key) {
                if drops_others {
                    changes.push((other, None));
                }
            }
            let before = old.next_if(|own| own.0 == key).map(|own| own.1);
            if before != value {
                replaced += usize::from(before.is_some());
                changes.push((key, value));
            }
        }
        if drops_others {
            changes.extend(old.map(|(other, _)| (other, None)));
            // FalkorDB counts all old values as removed and all new ones as set, also equal ones.
            replaced = record.properties().count();
        } else {
            drop(old);
        }
        self.statistics.properties_removed += replaced as u64;
        self.changed.note(entity, id)?;
        self.count_set(if drops_others { &wanted } else { &changes });
        if changes.is_empty() { Ok(()) } else { Ok(self.editor.set_properties(entity, id, &changes)?) }
    }

    fn changes<'v>(&self, properties: &'v [(u16, Value)], rooms: &'v mut Rooms) -> Result<Changes<'v>> {
        self.work.prepare(properties.iter().map(|(_, value)| 64 + value.bytes()).sum())?;
        if properties.iter().any(|(_, value)| value.has_fine_time()) && !self.work.takes_fine_times() {
            return Err(Error::new(
                "A replica cannot store times with zones or fractions yet: upgrade all nodes",
            ));
        }
        rooms.resize_with(properties.len(), ListWriter::default);
        let mut changes = Changes::with_capacity(properties.len());
        for ((key, value), room) in properties.iter().zip(rooms) {
            changes.push((*key, if value.is_null() { None } else { Some(value.to_stored(room)?) }));
        }
        changes.sort_unstable_by_key(|change| change.0);
        Ok(changes)
    }
    fn count_set(&mut self, changes: &Changes<'_>) {
        self.statistics.properties_set += changes.iter().filter(|change| change.1.is_some()).count() as u64;
    }

    pub fn set_label(&mut self, node: u32, label: u16, is_set: bool) -> Result<()> {
        let Some(record) = self.graph().record(Entity::Node, node) else { return Ok(()) };
        let mut labels: Labels = record.labels().collect();
        match (labels.binary_search(&label), is_set) {
            (Err(at), true) => {
                labels.insert(at, label);
                self.statistics.labels_added += 1;
            }
            (Ok(at), false) => {
                labels.remove(at);
                self.statistics.labels_removed += 1;
            }
            _ => return self.work.spend(30 + labels.len()),
        }
        self.changed.note(Entity::Node, node)?;
        Ok(self.editor.set_labels(node, &labels)?)
    }

    /// Twice is no error.
    pub fn delete_edge(&mut self, edge: u32) -> Result<()> {
        if self.graph().has(Entity::Edge, None, edge) {
            self.statistics.edges_deleted += 1;
            self.editor.remove(Entity::Edge, edge)?;
        }
        Ok(())
    }

    /// Its edges go too, with DETACH or without. The TCK wants an error without, but LangChain relies on FalkorDB's way.
    pub fn delete_node(&mut self, node: u32) -> Result<()> {
        for (side, back) in [(Direction::Out, Direction::In), (Direction::In, Direction::Out)] {
            for link in self.graph().links(node, side, None).take(32) {
                self.graph().prefetch_record(Entity::Edge, link.edge);
                self.graph().prefetch_links(link.other, back);
            }
        }
        while let Some(edge) = self.any_edge(node) {
            self.delete_edge(edge)?;
        }
        if self.graph().has(Entity::Node, None, node) {
            self.statistics.nodes_deleted += 1;
            self.editor.remove(Entity::Node, node)?;
        }
        Ok(())
    }
    fn any_edge(&self, node: u32) -> Option<u32> {
        let first = |direction| self.graph().links(node, direction, None).next();
        first(Direction::Out).or_else(|| first(Direction::In)).map(|link| link.edge)
    }

    /// Brings text and vector indexes up to date.
    pub fn flush(&mut self) -> Result<()> {
        text_index::update(&mut self.editor, self.work)?;
        Ok(self.editor.flush()?)
    }

    /// Checks the constraints. `None`: nothing has changed.
    pub fn finish(mut self) -> Result<(Statistics, Option<Commit>)> {
        text_index::update(&mut self.editor, self.work)?;
        Ok((self.statistics, Some(self.editor.finish()?).filter(|commit| !commit.effects.is_empty())))
    }
}
