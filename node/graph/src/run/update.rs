//! SET, REMOVE and DELETE. They pass over null. What they remove adds no name to the graph.

use super::expression::entity_or_null;
use super::{Reader, Row, Writer};
use crate::check::program::{Change, Name, Update};
use crate::value::Value;
use crate::work::Held;
use crate::{Error, Result};
use smallvec::SmallVec;
use storage::value::property_graph::Entity;

pub(super) type Entries = SmallVec<[(u16, Value); 4]>;

/// An item of SET or REMOVE, for one row.
struct Item<'q> {
    update: &'q Update,
    target: (Entity, u32),
    /// The place of the last map before it for the same entity.
    behind_map: Option<usize>,
    /// `None`: it is not computed yet, or has been set.
    value: Option<(Value, Held<'q>)>,
}

impl<'q> Reader<'_, 'q> {
    /// An entity in the place of a map stands for the properties that it has now.
    fn new_value(&self, update: &'q Update, row: &mut Row) -> Result<(Value, Held<'q>)> {
        let (value, mut held) = self.held_value(&update.value, row)?;
        match (&update.change, value.as_entity()) {
            (Change::Properties { .. }, Some((entity, id))) => {
                let map = self.cx.properties(entity, id)?;
                held.set(map.bytes()).map(|()| (map, held))
            }
            _ => Ok((value, held)),
        }
    }
}

impl<'q> Writer<'_, 'q> {
    /// The values of a row are computed before the first is set, so `SET n.a = n.b, n.b = n.a` swaps. As in FalkorDB, an item behind a
    /// map for the same entity is the exception: it sees that map, and the items for that entity before it.
    pub(super) fn update(&mut self, updates: &'q [Update], row: &mut Row) -> Result<()> {
        let mut items = self.items(updates, row)?;
        for at in 0..items.len() {
            let Some(map) = items[at].behind_map else { continue };
            let target = items[at].target;
            self.execution.work.spend(map)?;
            for item in items[..=map].iter_mut().filter(|item| item.target == target) {
                self.apply(item)?;
            }
            items[at].value = Some(self.reader().new_value(items[at].update, row)?);
        }
        items.iter_mut().try_for_each(|item| self.apply(item))
    }

    fn items(&self, updates: &'q [Update], row: &mut Row) -> Result<SmallVec<[Item<'q>; 2]>> {
        let (reader, mut items, mut maps) =
            (self.reader(), SmallVec::<[Item; 2]>::new(), SmallVec::<[usize; 2]>::new());
        for update in updates {
            reader.spend(50 + maps.len())?;
            let Some(target) = entity_or_null(&reader.value(&update.target, row)?)? else { continue };
            let behind_map = maps.iter().copied().rfind(|&at| items[at].target == target);
            let value = behind_map.is_none().then(|| reader.new_value(update, row)).transpose()?;
            if matches!(update.change, Change::Properties { .. }) {
                maps.push(items.len());
            }
            items.push(Item { update, target, behind_map, value });
        }
        Ok(items)
    }

    fn apply(&mut self, item: &mut Item<'q>) -> Result<()> {
        let Some((value, _held)) = item.value.take() else { return Ok(()) };
        self.change(item.target.0, item.target.1, &item.update.change, value)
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
