//! The values of a query. A node or an edge is its id. A copy of any value is cheap.
//!
//! Invariant: a list or map knows its depth and its size, in which a shared part counts each time it occurs. So whoever walks a value
//! can spend the work first, and no walk overflows the stack.

mod compare;
mod sort;
mod stored;
pub(crate) mod time;

use crate::error::refuse;
use crate::{Result, work};
pub use smol_str::SmolStr as Text;
pub(crate) use sort::sorted_places;
use std::ops::Deref;
use std::sync::Arc;
use storage::value::property_graph::Entity;

/// Levels of brackets in a text, and of lists and maps in a value.
pub const DEPTH_MAX: usize = 100;
/// Choice: more than any server has.
const BYTES_MAX: usize = 1 << 44;

#[derive(Clone, Debug, Default)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(Text),
    List(List),
    /// In the order in which it was written. No key is there twice. It can also be a time with a fraction or a zone.
    Map(Map),
    Node(u32),
    Edge(u32),
    /// The ids of a node, then of an edge and a node for each step.
    Path(Arc<[u32]>),
    Vector(Arc<[f32]>),
    Point {
        latitude: f32,
        longitude: f32,
    },
    /// Seconds since 1970.
    DateTime(i64),
    /// Seconds since 1970, at midnight.
    Date(i64),
    /// Seconds since midnight.
    Time(i64),
    Duration {
        months: i32,
        seconds: i64,
    },
}

pub type List = Arc<Items<Value>>;
pub type Map = Arc<Items<(Text, Value)>>;

#[derive(Debug)]
pub struct Items<T> {
    items: Vec<T>,
    bytes: usize,
    depth: usize,
    /// Of a large map: the places of its entries, by their keys.
    by_key: Box<[usize]>,
    /// With this it is no map, but a fine time.
    time: Option<Box<time::Temporal>>,
}

impl<T> Deref for Items<T> {
    type Target = [T];
    fn deref(&self) -> &[T] {
        &self.items
    }
}

impl<T> Items<T> {
    fn new(
        items: Vec<T>,
        by_key: Box<[usize]>,
        measure: impl Fn(&T) -> (usize, usize),
    ) -> Result<Arc<Items<T>>> {
        let (mut bytes, mut depth) = (size_of::<Items<T>>() + 16 + size_of::<T>() * items.len(), 0);
        for (item_bytes, item_depth) in items.iter().map(measure) {
            (bytes, depth) = (bytes.saturating_add(item_bytes), depth.max(item_depth));
        }
        check_size(bytes, depth + 1)?;
        Ok(Arc::new(Items { items, bytes, depth: depth + 1, by_key, time: None }))
    }
}

fn check_size(bytes: usize, depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        refuse!("Lists and maps can be nested {DEPTH_MAX} levels deep at most");
    }
    if bytes > BYTES_MAX { Err(work::too_large()) } else { Ok(()) }
}

impl Items<(Text, Value)> {
    pub fn value(&self, key: &str) -> Option<&Value> {
        if self.by_key.is_empty() {
            return self.iter().find(|(name, _)| name == key).map(|(_, value)| value);
        }
        let found = self.by_key.binary_search_by(|&at| self[at].0.as_str().cmp(key));
        found.ok().map(|at| &self[self.by_key[at]].1)
    }
    /// The entries by their keys.
    fn sorted(&self) -> Vec<&(Text, Value)> {
        let mut entries: Vec<_> = self.iter().collect();
        entries.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        entries
    }
}

impl Value {
    pub fn text(text: impl AsRef<str>) -> Value {
        Value::Text(Text::new(text))
    }
    #[inline]
    pub fn entity(entity: Entity, id: u32) -> Value {
        if entity == Entity::Node { Value::Node(id) } else { Value::Edge(id) }
    }
    /// Most often the value before is an entity of the same kind, so only the id is written.
    #[inline(always)]
    pub fn set_entity(&mut self, entity: Entity, id: u32) {
        match (&mut *self, entity) {
            (Value::Node(own), Entity::Node) | (Value::Edge(own), Entity::Edge) => *own = id,
            _ => *self = Value::entity(entity, id),
        }
    }
    pub fn list(items: Vec<Value>) -> Result<Value> {
        Items::new(items, Box::default(), |item| (item.bytes(), item.depth())).map(Value::List)
    }
    /// The list is copied only if another value shares it.
    pub(crate) fn appended(mut list: List, more: &[Value], work: &work::Work) -> Result<List> {
        let Some(own) = Arc::get_mut(&mut list) else {
            work.prepare(
                list.bytes + more.iter().map(|item| size_of::<Value>() + item.bytes()).sum::<usize>(),
            )?;
            return Items::new([&list[..], more].concat(), Box::default(), |item| {
                (item.bytes(), item.depth())
            });
        };
        for item in more {
            work.prepare(size_of::<Value>() + item.bytes())?;
            own.bytes += size_of::<Value>() + item.bytes();
            own.depth = own.depth.max(item.depth() + 1);
            check_size(own.bytes, own.depth)?;
            own.items.push(item.clone());
        }
        work.check_room(own.bytes).map(|()| list)
    }
    /// A key that is there twice keeps its first place and its last value.
    pub fn map(mut entries: Vec<(Text, Value)>) -> Result<Value> {
        let is_repeated = |at: usize| entries[..at].iter().any(|(key, _)| *key == entries[at].0);
        let mut by_key = Box::default();
        if entries.len() > 32 || (1..entries.len()).any(is_repeated) {
            let mut places = std::collections::BTreeMap::new();
            for (key, value) in std::mem::take(&mut entries) {
                let place = *places.entry(key.clone()).or_insert(entries.len());
                match entries.get_mut(place) {
                    Some(entry) => entry.1 = value,
                    None => entries.push((key, value)),
                }
            }
            by_key = places.into_values().collect();
        }
        Items::new(entries, by_key, |(key, value)| (key.len() + value.bytes(), value.depth())).map(Value::Map)
    }

    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }
    #[inline]
    pub fn as_entity(&self) -> Option<(Entity, u32)> {
        match *self {
            Value::Node(id) => Some((Entity::Node, id)),
            Value::Edge(id) => Some((Entity::Edge, id)),
            _ => None,
        }
    }
    /// Of an integer or a float.
    #[inline]
    pub fn as_float(&self) -> Option<f64> {
        match *self {
            Value::Int(number) => Some(number as f64),
            Value::Float(number) => Some(number),
            _ => None,
        }
    }

    /// Outside the value itself.
    #[inline]
    pub fn bytes(&self) -> usize {
        match self {
            Value::Text(text) if text.is_heap_allocated() => 16 + text.len(),
            Value::List(list) => list.bytes,
            Value::Map(map) => map.bytes,
            Value::Path(ids) => 16 + 4 * ids.len(),
            Value::Vector(vector) => 16 + 4 * vector.len(),
            _ => 0,
        }
    }
    /// Whether both are the same allocation.
    pub fn shares(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Text(a), Value::Text(b)) => std::ptr::eq(a.as_str(), b.as_str()),
            (Value::List(a), Value::List(b)) => Arc::ptr_eq(a, b),
            (Value::Map(a), Value::Map(b)) => Arc::ptr_eq(a, b),
            (Value::Path(a), Value::Path(b)) => Arc::ptr_eq(a, b),
            (Value::Vector(a), Value::Vector(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }
    #[inline]
    fn depth(&self) -> usize {
        match self {
            Value::List(list) => list.depth,
            Value::Map(map) => map.depth,
            _ => 0,
        }
    }

    /// As in errors and in `typeOf`.
    pub fn type_name(&self) -> &'static str {
        match self {
            Value::Null => "Null",
            Value::Bool(_) => "Boolean",
            Value::Int(_) => "Integer",
            Value::Float(_) => "Float",
            Value::Text(_) => "String",
            Value::List(_) => "List",
            Value::Map(map) => map.time.as_ref().map_or("Map", |time| time.type_name()),
            Value::Node(_) => "Node",
            Value::Edge(_) => "Edge",
            Value::Path(_) => "Path",
            Value::Vector(_) => "Vectorf32",
            Value::Point { .. } => "Point",
            Value::DateTime(_) => "Datetime",
            Value::Date(_) => "Date",
            Value::Time(_) => "Time",
            Value::Duration { .. } => "Duration",
        }
    }
}

const _: () = assert!(size_of::<Value>() == 24);
