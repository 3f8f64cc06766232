//! Puts keys into indexes that lack them: after FT.CREATE, at a start, and when an index is renewed. One walk over the keys serves all
//! indexes that have waited for it.

use super::SizeLimit;
use super::indexing::{DB, is_on_flash, put, with_entry};
use crate::execute::locks::Locks;
use crate::{Engine, Error, ExecContext};
use proto::Slot;
use search::index::{Generation, Index};
use storage::{Entry, Keyspace};

/// Keys and vectors of one step: some hundred microseconds.
pub(super) const KEYS_AT_ONCE: usize = 32;
const VECTORS_AT_ONCE: usize = 2;
/// What a key on flash costs, in keys that are in memory.
const ON_FLASH: usize = 16;

/// Goes on filling indexes and linking vectors, for some hundred microseconds. True: there is more to do. Called in the background,
/// under the global lock.
pub fn fill_some(context: &mut ExecContext) -> bool {
    context.engine.search.work_on_due(|index| go_on(context, index, KEYS_AT_ONCE, VECTORS_AT_ONCE))
}

/// A writer's share of a renewal while memory is short. So the renewal ends before an eighth of the documents is replaced, however
/// many clients write. No slot is locked.
pub(super) fn renew_some(context: &ExecContext) {
    const INDEXES_MAX: usize = 16;
    const DOCUMENTS: usize = 16;
    context.engine.search.work_on(INDEXES_MAX, |index| {
        index.hasten_renewal() && go_on(context, index, DOCUMENTS, DOCUMENTS / 2) == Some(true)
    });
}

/// Whether there was something to do. `None`: a value on flash is unreadable. It is tried again later, and searches fail until it is read
/// or its key is deleted.
fn go_on(context: &ExecContext, index: &Index, keys: usize, vectors: usize) -> Option<bool> {
    let Some(generation) = index.unfilled() else { return Some(index.link_some(vectors)) };
    let (engine, mut cost) = (context.engine, 0);
    let filler = Filler { engine, index, generation: &generation, now_ms: context.now.wall.0 };
    let (mut locks, begun) = (Locks::none(&engine.keyspace), index.is_renewed().then(|| engine.search.now()));
    while cost < keys && !generation.is_filled() {
        match filler.step(&mut locks, keys - cost) {
            Ok(count) => cost += count.max(1),
            Err(Error::Unreadable) => return None,
            Err(_) => break,
        }
    }
    begun.inspect(|begun| index.count_renewing(engine.search.now().since(*begun)));
    Some(true)
}

pub(super) struct Filler<'a> {
    pub engine: &'a Engine,
    pub index: &'a Index,
    pub generation: &'a Generation,
    pub now_ms: i64,
}

impl Filler<'_> {
    /// Puts in the keys of the next segment of a table, which are up to 62, or else `most` listed keys. Returns what that has cost,
    /// in keys that are in memory. `Err`: they are still to be done.
    pub fn step(&self, locks: &mut Locks<'_>, most: usize) -> Result<usize, Error> {
        if let Some(slot) = next_slot(&self.engine.keyspace, self.generation) {
            return self.walk_segment(locks, slot);
        }
        let cost = if self.engine.keyspace.tier().is_some() { ON_FLASH } else { 1 };
        let Some(next) = self.generation.next_keys(most.div_ceil(cost)) else { return Ok(0) };
        for key in &next.keys {
            with_entry(locks, &self.engine.keyspace, SizeLimit::NONE, key, |entry| {
                self.put(self.index, Slot::of_key(key), entry)
            })?;
        }
        let count = next.keys.len();
        self.generation.pass_keys(next);
        Ok(cost * count)
    }

    fn walk_segment(&self, locks: &mut Locks<'_>, slot: Slot) -> Result<usize, Error> {
        let (mut cost, mut on_flash) = (0, Vec::new());
        let next = locks.visit(slot, |guard| {
            guard.db(DB).scan(self.generation.place_in(slot), &mut |entry| {
                let (mut is_to_be_read, mut count) = (false, 0);
                self.each_walking(entry.key(), |index, generation| {
                    count += 1;
                    if is_on_flash(&generation.schema, &entry) {
                        is_to_be_read = true
                    } else {
                        self.put(index, slot, entry)
                    }
                });
                cost += count.max(1);
                on_flash.extend(is_to_be_read.then(|| entry.key().to_vec()));
            })
        })?;
        on_flash.iter().try_for_each(|key| self.read_and_put(locks, slot, key))?;
        if next == 0 {
            self.generation.set_filled(slot)
        } else {
            self.generation.stop_in(slot, next)
        }
        Ok(cost + ON_FLASH * on_flash.len())
    }

    /// An unreadable value holds up only the indexes that need it.
    fn read_and_put(&self, locks: &mut Locks<'_>, slot: Slot, key: &[u8]) -> Result<(), Error> {
        let put = |entry: Entry<'_>| self.each_walking(key, |index, _| self.put(index, slot, entry));
        match with_entry(locks, &self.engine.keyspace, SizeLimit::NONE, key, put) {
            Err(Error::Unreadable) => self.each_walking(key, |_, generation| {
                if !generation.schema.is_json {
                    generation.list_key(key)
                }
            }),
            result => _ = result?,
        }
        Ok(())
    }

    /// The indexes of this walk that cover a key.
    fn each_walking(&self, key: &[u8], mut each: impl FnMut(&Index, &Generation)) {
        for index in &self.engine.search.covering(key) {
            let generation = index.current();
            if generation.walks_with(self.generation) {
                each(index, &generation);
            }
        }
    }

    fn put(&self, index: &Index, slot: Slot, entry: Entry<'_>) {
        let mut update = index.begin_update();
        put(&self.engine.keyspace, &mut update, slot, entry.key(), Some(entry), self.now_ms);
        update.finish();
    }
}

/// The next slot with keys that a generation lacks.
fn next_slot(keyspace: &Keyspace, generation: &Generation) -> Option<Slot> {
    let from = generation.next_slot()?;
    let next = keyspace.next_occupied(DB, from);
    match next {
        None => generation.set_all_filled(),
        Some(next) if next > from => {
            generation.set_filled(Slot::new(next.number() - 1).expect("it is behind another"));
        }
        Some(_) => {}
    }
    next
}
