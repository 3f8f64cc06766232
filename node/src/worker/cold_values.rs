//! Commands that need values which are not in memory. Their connections wait until the worker's ring ([`super::cold_ring`]) or
//! reader threads ([`crate::cold::reads`]) have brought these, and the others of the worker go on.
//!
//! What waits behind such a command in its connection's input is looked through as well, so that a pipeline waits once and not for
//! each of its commands.

use super::Worker;
use super::batch::{Batch, Group};
use super::cold_ring::ColdRing;
use super::connection::{Connection, Phase};
use crate::client::inbox::WorkerMessage;
use crate::cold::reads::{Arrived, HeldValues, Readers, bytes_of};
use crate::env::Env;
use crate::shared::batch_state::BatchState;
use engine::keys::guests::Guests;
use engine::keys::{cold_ahead, evict};
use engine::spec::Handler;
use engine::{ExecContext, Session};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use storage::Wanted;
use storage::cold::Place;

/// Commands of one connection for which values are asked for at a time, and the values.
pub(super) const AHEAD_MAX: usize = 64;
/// Bytes of values for commands that are not at their turn.
const AHEAD_BYTES_MAX: u64 = 1 << 20;
/// Whose command was given up so often has its values put into memory. Should that not do, it reads them where it runs.
pub(super) const GIVEN_UP_MAX: u32 = 3;

/// What the connections of a worker wait for.
#[derive(Default)]
pub(super) struct Trips {
    by_client: BTreeMap<u64, Trip>,
    /// Number of the next trip.
    next: u64,
    /// Values on their way here, and the clients that wait for each.
    awaited: BTreeMap<Place, Vec<u64>>,
    ring: ColdRing,
}

/// Values that were asked for at a time, for one connection.
#[derive(Default)]
struct Trip {
    number: u64,
    values: HeldValues,
    /// How many of them are on their way.
    missing: usize,
    /// How often the first command was given up.
    given_up: u32,
}

impl Trips {
    /// Ends a client's trip, and leaves in it the values that have come. Its command may run again before the others have: the
    /// connection is also woken for locks.
    fn take(&mut self, client: u64, readers: &Readers) -> Option<Trip> {
        let mut trip = self.by_client.remove(&client)?;
        if trip.missing > 0 {
            readers.waiting.fetch_sub(1, Ordering::Relaxed);
            trip.values.places.retain(|place| {
                let clients = self.awaited.get_mut(place);
                clients.is_none_or(|clients| clients.extract_if(.., |id| *id == client).count() == 0)
            });
        }
        Some(trip)
    }
}

impl<E: Env> Worker<E> {
    /// Has the values read that the first command of a group lacks, and those that the others will lack. `is_first`: the connection has
    /// run no other since it waited last. False: the command was given up too often.
    #[cold]
    pub(super) fn fetch_values(
        self: &Rc<Self>,
        context: &mut ExecContext,
        batch: &Batch<E>,
        group: &Group<E>,
        session: &Session,
        is_first: bool,
    ) -> bool {
        let (connection, guests) = (&group.connection, &mut context.local.effects.guests);
        let mut wanted = guests.take_wanted();
        remove_duplicates(&mut wanted);
        let trips = &mut *self.trips.borrow_mut();
        let readers = &self.shared.cold.readers;
        let before = trips.take(connection.id, readers).unwrap_or_default();
        let given_up = if is_first { before.given_up + 1 } else { 1 };
        let mut trip = Trip { number: trips.next, given_up, ..Trip::default() };
        trips.next += 1;
        if !connection.has_values.replace(false) {
            self.postpone(connection, false);
        }
        connection.is_postponed.set(false);
        if trip.given_up > GIVEN_UP_MAX {
            readers.release(guests, before.values);
            return false;
        }
        connection.set_phase(Phase::Parked);
        connection.is_postponed.set(true);
        connection.has_values.set(true);
        // The clients that fill the room may be waiting for these slots.
        let holds_slots = session.multi.as_ref().is_some_and(|multi| multi.hold.is_some());
        if !holds_slots && !readers.has_room(bytes_of(&wanted), context.settings.maxmemory) {
            // So that others are not kept from going on.
            readers.release(guests, before.values);
            trip.given_up -= 1;
            trips.by_client.insert(connection.id, trip);
            self.parked.borrow_mut().push(connection.clone());
            return true;
        }
        look_ahead(context, batch, group, session.db, &mut wanted);
        remove_duplicates(&mut wanted);
        let guests = &mut context.local.effects.guests;
        trip.values.bytes = bytes_of(&wanted);
        for one in wanted {
            let place = one.place();
            trip.values.places.push(place);
            if guests.hold(place) {
                continue;
            }
            trip.missing += 1;
            if !trips.awaited.contains_key(&place) {
                self.read_value(&mut trips.ring, guests, one);
            }
            trips.awaited.entry(place).or_default().push(connection.id);
        }
        readers.release(guests, before.values);
        readers.held_bytes.fetch_add(trip.values.bytes, Ordering::Relaxed);
        readers.waiting.fetch_add(1, Ordering::Relaxed);
        assert!(trip.missing > 0, "a command gives up for values that are there");
        trips.by_client.insert(connection.id, trip);
        true
    }

    /// Has a value read in the cheapest way there is. It comes to [`Worker::take_value`], after this batch.
    fn read_value(self: &Rc<Self>, ring: &mut ColdRing, guests: &mut Guests, wanted: Wanted) {
        let Err(wanted) = ring.read(self, wanted) else { return };
        let tier = self.shared.engine.keyspace.tier().expect("the value is there");
        match guests.fetch_cached(tier, &wanted) {
            None => self.shared.cold.readers.ask(wanted, self.inbox.clone()),
            value => self.inbox.post(WorkerMessage::Value(Box::new(Arrived { wanted, value }))),
        }
    }

    /// See [`evict::make_room_on_flash`].
    pub(super) fn evict_from_flash(&self, bytes: u64) -> bool {
        BatchState::with(&self.shared, |batch_state| {
            let mut gate = self.gate.borrow_mut();
            // Whoever has the global lock lets go of it soon: that is no reason to call the tier full.
            let Some(_inside) = gate.enter_soon() else { return true };
            batch_state.is_outdated(&self.shared.state)
                || !batch_state.settings.engine.is_importing
                    && self
                        .with_exec_context(batch_state, |context| evict::make_room_on_flash(context, bytes))
        })
    }

    /// A value has come. Who has all that it waits for goes on.
    pub(super) fn take_value(&self, arrived: Arrived) {
        let Arrived { wanted, value } = arrived;
        let Trips { by_client, awaited, .. } = &mut *self.trips.borrow_mut();
        let clients = awaited.remove(&wanted.place()).unwrap_or_default();
        let core = &mut *self.core.borrow_mut();
        let guests = &mut core.local.effects.guests;
        guests.arrive(&wanted, value, clients.len() as u32);
        for client in clients {
            let trip = by_client.get_mut(&client).expect("a trip that ends awaits nothing");
            trip.missing -= 1;
            if trip.missing > 0 {
                continue;
            }
            self.shared.cold.readers.waiting.fetch_sub(1, Ordering::Relaxed);
            if trip.given_up >= GIVEN_UP_MAX {
                let keyspace = &self.shared.engine.keyspace;
                trip.values.places.iter().for_each(|place| guests.settle(keyspace, *place));
            }
            if let Some(connection) = self.connection(client)
                && connection.phase() == Phase::Parked
            {
                connection.unpark();
            }
        }
    }

    /// The commands have run for which a client's values were read, or it has left.
    pub(super) fn end_trip(&self, client: u64, number: u64) {
        let (mut trips, readers) = (self.trips.borrow_mut(), &self.shared.cold.readers);
        if trips.by_client.get(&client).is_some_and(|trip| trip.number == number)
            && let Some(trip) = trips.take(client, readers)
        {
            readers.release(&mut self.core.borrow_mut().local.effects.guests, trip.values);
        }
    }

    /// The connection needs the values no more that were read for it. They go when no command runs.
    #[cold]
    pub(super) fn let_values_go(&self, connection: &Connection<E>) {
        connection.has_values.set(false);
        if let Some(trip) = self.trips.borrow().by_client.get(&connection.id) {
            self.inbox.post(WorkerMessage::ValuesUsed(connection.id, trip.number));
        }
    }
}

fn remove_duplicates(wanted: &mut Vec<Wanted>) {
    wanted.sort_by_key(|one| one.place());
    wanted.dedup_by_key(|one| one.place());
}

/// Adds the values that the commands behind the first of a group will lack.
fn look_ahead<E: Env>(
    context: &mut ExecContext,
    batch: &Batch<E>,
    group: &Group<E>,
    db: u16,
    wanted: &mut Vec<Wanted>,
) {
    let (guests, mut bytes) = (&mut context.local.effects.guests, 0);
    for item in batch.items[group.items.clone()].iter().take(AHEAD_MAX).skip(1) {
        let Some(spec) = item.spec.filter(|spec| matches!(spec.command.run, Handler::Keys(_))) else {
            // What follows may be for another database.
            break;
        };
        let args = batch.args(item);
        if let ([at], Some(key), true) = (batch.keys(item), args.get(1), spec.is_single_key)
            && cold_ahead::is_in_memory(context.engine, db, key, *at)
        {
            continue;
        }
        cold_ahead::note_for(context.engine, guests, db, spec, &args);
        let ahead = guests.take_wanted();
        bytes += bytes_of(&ahead);
        if bytes > AHEAD_BYTES_MAX {
            break;
        }
        wanted.extend(ahead);
        if wanted.len() >= AHEAD_MAX {
            break;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trip_that_ends_early_neither_awaits_nor_releases_the_values_on_their_way() {
        let [arrived, shared, own] = [1, 2, 3].map(Place::from_bits);
        let (mut trips, readers) = (Trips::default(), Readers::default());
        let values = HeldValues { places: vec![arrived, shared, own], bytes: 0 };
        trips.by_client.insert(7, Trip { values, missing: 2, ..Trip::default() });
        trips.awaited.extend([(shared, vec![7, 8]), (own, vec![7])]);
        readers.waiting.store(2, Ordering::Relaxed);

        assert_eq!(trips.take(7, &readers).unwrap().values.places, [arrived]);
        assert_eq!(trips.awaited, BTreeMap::from([(shared, vec![8]), (own, vec![])]));
        assert_eq!(readers.waiting.load(Ordering::Relaxed), 1);
    }
}
