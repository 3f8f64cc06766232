//! Reads changes and carries them out. Their bytes are never trusted: clients may send GRAPH.APPLY and RESTORE.

use super::super::change::op;
use super::super::index::{IndexKind, Indexed};
use super::super::leaf::KeyBytes;
use super::super::records::Entity;
use super::super::stored::{Reader, Stored};
use super::entities::ENTRY_NS;
use super::{Editor, Fault, Result, require};

const UNREADABLE: Fault = Fault::Malformed("a change of a graph cannot be read");

impl Editor<'_> {
    /// Applies whole changes.
    pub fn apply(&mut self, changes: &[u8]) -> Result<()> {
        self.apply_all(changes, false)
    }
    /// The same for a field of a file. No limit of time holds there, so it may only have the changes that files are made of.
    pub(crate) fn load(&mut self, field: &[u8]) -> Result<()> {
        self.apply_all(field, true)?;
        // Each constraint has looked at all records.
        (self.touched, self.flushed_len) = Default::default();
        Ok(())
    }

    fn apply_all(&mut self, changes: &[u8], is_file: bool) -> Result<()> {
        self.spend(changes.len(), 0)?;
        let (mut reader, mut properties) = (Reader(changes), Vec::new());
        while let Some(op) = reader.byte() {
            require(
                !is_file || self.fits_file(op, reader) != Some(false),
                "a change of a graph is out of order",
            )?;
            match op {
                op::NAME => self.apply_name(&mut reader)?,
                op::PUT_NODE..=op::REMOVE_EDGE => self.apply_to_entity(op, &mut reader, &mut properties)?,
                op::ADD_INDEX..=op::END_VECTORS => self.apply_to_index(op, &mut reader)?,
                op::ADD_CONSTRAINT => self.add_constraint(reader.constraint().ok_or(UNREADABLE)?)?,
                op::DROP_CONSTRAINT => self.remove_constraint(&reader.constraint().ok_or(UNREADABLE)?)?,
                op::SERIAL => self.graph.serial = reader.number().ok_or(UNREADABLE)?,
                _ => return Err(UNREADABLE),
            }
        }
        Ok(())
    }
    fn fits_file(&self, op: u8, mut reader: Reader<'_>) -> Option<bool> {
        Some(match op {
            op::PUT_NODE | op::PUT_EDGE => {
                self.graph.constraints.is_none()
                    && reader.number::<u32>()? >= self.graph.id_end(entity_of(op))
            }
            op::ADD_INDEX => {
                reader.indexed()?.kind == IndexKind::Text || self.graph.id_end(Entity::Node) == 0
            }
            op::ADD_CONSTRAINT => {
                let new = reader.constraint()?;
                self.graph.constraints().last().is_none_or(|last| last.identity() < new.identity())
            }
            op::REMOVE_NODE
            | op::REMOVE_EDGE
            | op::DROP_INDEX
            | op::REMOVE_POSTINGS
            | op::DROP_CONSTRAINT => false,
            _ => true,
        })
    }

    fn apply_name(&mut self, reader: &mut Reader<'_>) -> Result<()> {
        let (table, name): (usize, _) = reader.number().zip(reader.text()).ok_or(UNREADABLE)?;
        let plural = ["labels", "relationship types", "property keys"].get(table).ok_or(UNREADABLE)?;
        self.spend(300 + self.graph.names[table].len() / 16, name.len())?;
        self.has_grown = true;
        self.graph.names[table].add(name, plural, &mut self.graph.schema_account).map(drop)
    }

    fn apply_to_entity<'b>(
        &mut self,
        op: u8,
        reader: &mut Reader<'b>,
        properties: &mut Vec<(u16, Option<Stored<'b>>)>,
    ) -> Result<()> {
        let entity = entity_of(op);
        let read = match op {
            op::PUT_NODE | op::PUT_EDGE => {
                reader.record(entity, properties).map(|(id, head)| (id, Some(head)))
            }
            _ => reader.number().map(|id| (id, None)),
        };
        let (id, new) = read.ok_or(UNREADABLE)?;
        let old = self.graph.record(entity, id).map(|old| old.head);
        let mut stale = self.vector_indexes(entity, [old, new]);
        if old.map(|old| old.bytes) == new.map(|new| new.bytes) {
            self.keep_changed(&mut stale, properties);
        }
        match new {
            Some(head) => self.put(entity, id, head.bytes, properties)?,
            None => self.take(entity, id)?,
        }
        self.flushed_len[entity as usize] = self.touched[entity as usize].len();
        stale.into_iter().try_for_each(|place| self.index_vector(place, id))
    }

    fn apply_to_index(&mut self, op: u8, reader: &mut Reader<'_>) -> Result<()> {
        let on = reader.indexed().ok_or(UNREADABLE)?;
        let place = self.graph.indexes.search(on).map_err(|_| Fault::Malformed("an index is missing"));
        self.has_grown |= !matches!(op, op::DROP_INDEX | op::REMOVE_POSTINGS);
        match (op, on.kind) {
            (op::ADD_INDEX, _) | (op::BEGIN_VECTORS, IndexKind::Vector) => {
                self.add_index(on, reader.index_options(on.kind).ok_or(UNREADABLE)?, op == op::BEGIN_VECTORS)
            }
            (op::DROP_INDEX, _) => self.remove_index(on, place?),
            (op::ADD_POSTINGS | op::REMOVE_POSTINGS, IndexKind::Text) => {
                let (place, mut entry) = (place?, KeyBytes::new());
                let mut entries = Reader(reader.counted().ok_or(UNREADABLE)?);
                while !entries.0.is_empty() {
                    entries.posting(&mut entry).ok_or(UNREADABLE)?;
                    self.spend(ENTRY_NS, 0)?;
                    self.graph.indexes.set_entry(place, &entry, op == op::ADD_POSTINGS);
                }
                Ok(())
            }
            (op::VECTOR_ROW | op::END_VECTORS, IndexKind::Vector) => {
                self.load_vectors(op, on, place?, reader)
            }
            _ => Err(UNREADABLE),
        }
    }

    fn load_vectors(&mut self, op: u8, on: Indexed, place: usize, reader: &mut Reader<'_>) -> Result<()> {
        const UNFIT: &str = "a vector index does not fit its vectors";
        let members = self.graph.count(on.entity, Some(on.label)) as usize;
        let options = self.graph.indexes()[place].vector().expect("its kind says so").options;
        let row_ns = (1000 + 4 * options.dimension + 4 * options.m * options.m) as usize;
        self.spend(if op == op::END_VECTORS { members * row_ns } else { row_ns }, 0)?;
        let vectors = self.graph.indexes()[place]
            .vector()
            .filter(|own| own.is_loading)
            .ok_or(Fault::Malformed(UNFIT))?;
        let vector = |id| vectors.accepted(self.graph.indexed_value(on, id));
        if op == op::VECTOR_ROW {
            let id = reader.number().ok_or(UNREADABLE)?;
            let code = vectors.code(vector(id).ok_or(Fault::Malformed(UNFIT))?);
            let loaded = self
                .graph
                .indexes
                .change_vectors(place, |own, account| own.load_row(id, &code, reader, account));
            return require(loaded.is_some(), UNFIT);
        }
        let added = reader.number().ok_or(UNREADABLE)?;
        require(
            self.graph.ids(on.entity, Some(on.label)).filter_map(vector).count() == vectors.count() as usize,
            UNFIT,
        )?;
        self.graph.indexes.change_vectors(place, |own, _| {
            own.is_loading = false;
            require(own.graph.end_loading(added), UNFIT)
        })
    }
}

fn entity_of(op: u8) -> Entity {
    if matches!(op, op::PUT_NODE | op::REMOVE_NODE) { Entity::Node } else { Entity::Edge }
}
