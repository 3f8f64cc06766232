//! SET, REMOVE and DELETE. They pass over null. What they remove adds no name to the graph.

use super::expression::entity_or_null;
use super::{Row, Writer};
use crate::check::program::{Change, Name, Update};
use crate::value::Value;
use crate::{Error, Result};
use smallvec::SmallVec;
use storage::value::property_graph::Entity;

pub(super) type Entries = SmallVec<[(u16, Value); 4]>;

impl<'q> Writer<'_, 'q> {
    /// All values of a row are computed before the first is set, so `SET n.a = n.b, n.b = n.a` swaps.
    pub(super) fn update(&mut self, updates: &'q [Update], row: &mut Row) -> Result<()> {
        let (reader, mut computed) = (self.reader(), SmallVec::<[_; 2]>::new());
        for Update { target, change, value } in updates {
            reader.spend(50)?;
            if let Some(target) = entity_or_null(&reader.value(target, row)?)? {
                computed.push((target, change, reader.held_value(value, row)?));
            }
        }
        computed
            .into_iter()
            .try_for_each(|((entity, id), change, (value, _held))| self.change(entity, id, change, value))
    }

    fn change(&mut self, entity: Entity, id: u32, change: &Change<Name>, value: Value) -> Result<()> {
        match *change {
            Change::Property(key) => match self.known_or_new(key, !value.is_null())? {
                Some(key) => self.draft.set_properties(entity, id, &[(key, value)], false),
                None => Ok(()),
            },
            Change::Properties { drops_others } => {
                let entries = self.entries(&value)?;
                self.draft.set_properties(entity, id, &entries, drops_others)
            }
            Change::Labels { .. } if entity == Entity::Edge => Err(Error::mismatch("Node", &Value::Edge(id))),
            Change::Labels { ref labels, is_set } => labels.iter().try_for_each(|&label| {
                self.known_or_new(label, is_set)?
                    .map_or(Ok(()), |label| self.draft.set_label(id, label, is_set))
            }),
        }
    }

    fn known_or_new(&mut self, name: Name, may_add: bool) -> Result<Option<u16>> {
        if may_add { self.id(name).map(Some) } else { Ok(self.reader().id(name)) }
    }

    /// Of a map, a node or an edge.
    pub(super) fn entries(&mut self, source: &Value) -> Result<Entries> {
        let mut entries = Entries::new();
        for (key, value) in self.reader().entries(source)?.iter() {
            self.execution.work.spend(50)?;
            let key =
                if value.is_null() { self.draft.graph().keys().id(key) } else { Some(self.draft.key(key)?) };
            entries.extend(key.map(|key| (key, value.clone())));
        }
        Ok(entries)
    }

    pub(super) fn delete(&mut self, target: &Value) -> Result<()> {
        self.execution.work.spend(20)?;
        match target {
            Value::Null => Ok(()),
            Value::Node(node) => self.draft.delete_node(*node),
            Value::Edge(edge) => self.draft.delete_edge(*edge),
            Value::Path(ids) => ids.iter().step_by(2).try_for_each(|&node| self.draft.delete_node(node)),
            Value::List(items) => items.iter().try_for_each(|item| self.delete(item)),
            _ => Err(Error::mismatch("Node, Edge, Path, or Null", target)),
        }
    }
}
