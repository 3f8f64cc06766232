//! Makes the next version of a graph: by the calls of a query, whose effects it writes, or by effects. One editor does one of the two.
//!
//! A query's effects are the difference of each record that it has touched, so a value that is set twice is sent once. Vector
//! indexes are brought up to date in the order of these effects, which is the order in which a replica does it.
//!
//! After a [`Fault`] an editor must be dropped. The version that it began with is as it was.

mod apply;
mod entities;
mod schema;

use super::account::Account;
use super::change::{op, put_name, put_numbers, put_record};
use super::records::{Entity, Removed};
use super::version::{KEYS, Version};
use std::sync::Arc;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The [`Meter`] has ended the work.
    Stopped,
    /// The changes cannot be read, or do not fit the graph.
    Malformed(&'static str),
    /// The text for the client.
    Refused(Box<str>),
}

impl Fault {
    #[cold]
    pub(super) fn refused(text: impl Into<Box<str>>) -> Fault {
        Fault::Refused(text.into())
    }
}

type Result<T> = std::result::Result<T, Fault>;

fn require(fact: bool, otherwise: &'static str) -> Result<()> {
    if fact { Ok(()) } else { Err(Fault::Malformed(otherwise)) }
}

/// Is told before each step how many nanoseconds that will take, about, and how many bytes the editor holds then.
pub type Meter<'a> = Box<dyn FnMut(usize, usize) -> Result<()> + 'a>;

/// Bytes of an argument of GRAPH.APPLY. A change may continue in the next one.
const PIECE_BYTES: usize = 1 << 20;

pub struct Editor<'a> {
    graph: Version,
    first: Version,
    /// What the effects so far make of `first`, after a flush.
    flushed: Option<Box<Version>>,
    /// By entity: ids that were changed, how many of these are flushed, and where free ones are looked for.
    touched: [Vec<u32>; 2],
    flushed_len: [usize; 2],
    next_id: [u32; 2],
    /// The caller has named the id of a new entity.
    has_chosen_ids: bool,
    removed: Removed,
    /// Whole pieces of effects, and what follows them.
    pieces: Vec<Vec<u8>>,
    effects: Vec<u8>,
    scratch: Vec<u8>,
    has_grown: bool,
    meter: Meter<'a>,
    first_account: Account,
    /// Copied bytes whose time the meter was told.
    metered_bytes: usize,
    /// Of large values that only `removed` has.
    removed_bytes: usize,
}

pub struct Edited {
    pub version: Arc<Version>,
    /// Of the version before.
    pub serial: u64,
    /// The arguments of GRAPH.APPLY. None if a query has changed nothing, or if effects were applied.
    pub effects: Vec<Vec<u8>>,
    /// Something was added or set.
    pub has_grown: bool,
    /// What the version before has and this one does not.
    pub released_bytes: usize,
}

impl<'a> Editor<'a> {
    pub fn new(first: &Version, meter: Meter<'a>) -> Editor<'a> {
        Editor {
            graph: Version { serial: (first.serial + 1) & i64::MAX as u64, ..first.clone() },
            first: first.clone(),
            flushed: None,
            touched: Default::default(),
            flushed_len: [0; 2],
            next_id: first.tables.each_ref().map(|table| table.free_from),
            has_chosen_ids: false,
            removed: Removed::default(),
            pieces: Vec::new(),
            effects: Vec::with_capacity(64),
            scratch: Vec::with_capacity(256),
            has_grown: false,
            meter,
            first_account: first.account(),
            metered_bytes: 0,
            removed_bytes: 0,
        }
    }

    /// With all changes so far. Its vector indexes are those of the last flush.
    #[inline]
    pub fn graph(&self) -> &Version {
        &self.graph
    }
    /// The graph as it was at the last flush.
    pub fn flushed(&self) -> &Version {
        self.flushed.as_deref().unwrap_or(&self.first)
    }
    #[inline]
    pub fn removed(&self) -> &Removed {
        &self.removed
    }

    /// The number of a label or a type. A new name is added.
    pub fn label(&mut self, entity: Entity, name: &str) -> Result<u16> {
        self.name(entity as usize, name)
    }
    pub fn key(&mut self, name: &str) -> Result<u16> {
        self.name(KEYS, name)
    }
    fn name(&mut self, table: usize, name: &str) -> Result<u16> {
        if let Some(id) = self.graph.names[table].id(name) {
            return Ok(id);
        }
        self.make(&mut |out| put_name(out, table, name))?;
        Ok(self.graph.names[table].len() as u16 - 1)
    }

    /// Applies a change as a replica will, and adds it to the effects.
    fn make(&mut self, write: &mut dyn FnMut(&mut Vec<u8>)) -> Result<()> {
        let mut effects = std::mem::take(&mut self.effects);
        let start = effects.len();
        write(&mut effects);
        self.apply(&effects[start..])?;
        self.effects = effects;
        self.cut_effects();
        Ok(())
    }
    fn cut_effects(&mut self) {
        if self.effects.len() > PIECE_BYTES {
            self.pieces.extend(self.effects.chunks(PIECE_BYTES).map(<[u8]>::to_vec));
            self.effects = self.pieces.pop().expect("there are two at least");
        }
    }

    /// The ids that were changed since the last flush, ascending.
    pub fn unflushed(&mut self, entity: Entity) -> Result<&[u32]> {
        let (table, start) = (entity as usize, self.flushed_len[entity as usize]);
        if !self.touched[table][start..].is_sorted_by(|a, b| a < b) {
            self.spend(20 * (self.touched[table].len() - start), 0)?;
            let mut ids = self.touched[table].split_off(start);
            ids.sort_unstable();
            ids.dedup();
            self.touched[table].append(&mut ids);
        }
        Ok(&self.touched[table][start..])
    }

    /// Brings the effects and the vector indexes up to date.
    pub fn flush(&mut self) -> Result<()> {
        if self.flushed_len != self.touched.each_ref().map(Vec::len) {
            self.write_effects()?;
            self.flushed = Some(Box::new(self.graph.clone()));
        }
        Ok(())
    }
    fn write_effects(&mut self) -> Result<()> {
        // An edge goes before its ends, and comes after them.
        for (entity, exists) in
            [(Entity::Edge, Some(false)), (Entity::Node, None), (Entity::Edge, Some(true))]
        {
            for at in 0..self.unflushed(entity)?.len() {
                let id = self.touched[entity as usize][self.flushed_len[entity as usize] + at];
                if exists.is_none_or(|exists| exists == self.graph.has(entity, None, id)) {
                    self.write_effect(entity, id)?;
                }
            }
        }
        self.flushed_len = self.touched.each_ref().map(Vec::len);
        Ok(())
    }
    fn write_effect(&mut self, entity: Entity, id: u32) -> Result<()> {
        let (flushed, start) = (self.flushed.as_deref().unwrap_or(&self.first), self.effects.len());
        let (old, new) = (flushed.record(entity, id), self.graph.record(entity, id));
        match (old, new) {
            (_, Some(new)) => put_record(&mut self.effects, entity, id, old, new, &mut self.scratch),
            (Some(_), None) => put_numbers(&mut self.effects, op::REMOVE_NODE + entity as u8, &[id.into()]),
            (None, None) => {}
        }
        let mut stale = self.vector_indexes(entity, [old, new].map(|own| own.map(|own| own.head)));
        stale.retain(|&mut place| {
            let on = self.graph.indexes()[place].on;
            flushed.indexed_value(on, id) != self.graph.indexed_value(on, id)
        });
        self.spend(100 + (self.effects.len() - start) / 4, 0)?;
        self.cut_effects();
        stale.into_iter().try_for_each(|place| self.index_vector(place, id))
    }

    /// Checks the constraints on all that was touched.
    pub fn finish(mut self) -> Result<Edited> {
        self.check_constraints()?;
        self.write_effects()?;
        let released_bytes = self.copied_bytes(self.graph.account()).min(self.first_account.bytes);
        let (mut effects, serial) = (self.pieces, self.first.serial);
        effects.extend(Some(self.effects).filter(|last| !last.is_empty()));
        Ok(Edited {
            version: Arc::new(self.graph),
            serial,
            effects,
            has_grown: self.has_grown,
            released_bytes,
        })
    }

    fn copied_bytes(&self, now: Account) -> usize {
        now.released.wrapping_sub(self.first_account.released)
    }
    fn held_bytes(&self, now: Account) -> usize {
        let shared = self.first_account.bytes.saturating_sub(self.copied_bytes(now));
        let ids = size_of::<u32>() * (self.touched[0].len() + self.touched[1].len());
        let effects = PIECE_BYTES * self.pieces.len() + self.effects.len();
        now.bytes.saturating_sub(shared) + ids + effects + self.removed.heap_bytes() + self.removed_bytes
    }
    /// Before a step that takes so long and so many more bytes. The pages that the last one has copied are added.
    fn spend(&mut self, ns: usize, bytes: usize) -> Result<()> {
        let now = self.graph.account();
        let (copied, held) = (self.copied_bytes(now), self.held_bytes(now));
        let copy_ns = (copied - std::mem::replace(&mut self.metered_bytes, copied)) / 2;
        (self.meter)(ns + copy_ns + bytes / 4, held + bytes)
    }
}
