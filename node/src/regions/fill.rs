//! Fills slots of a region that has joined, or that has lost them before it had writers: a snapshot of their keys, and then their ledgers of the same instant.
//!
//! Invariant: the snapshot begins only when every primary of the other regions counts the new one (R9 of the crate `regions`).

use super::hello;
use super::link::{Route, check_slots};
use crate::env::Env;
use crate::peer::Connection;
use crate::persist::slot_copy::{Restorer, SlotCopy};
use crate::persist::snapshot::{SnapshotRequest, SnapshotStart, snapshot};
use crate::replica::survive::{Copies, Instant, survive};
use crate::shared::Shared;
use engine::regions::{Ledgers, NO_REGION, piece, resync};
use proto::resp::encode_command;
use proto::{FeatureLevel, Slot, SlotRange};
use regions::SlotLedger;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::rdb::Format;
use tokio::sync::oneshot;

/// Bytes that are sent at a time, about, and the commands that may lack their reply.
const CHUNK_BYTES: usize = 64 * 1024;
const UNANSWERED_MAX: usize = 64 * 1024;
/// Slots that are prepared before the control thread's other tasks have their turn, and the pause if none can be.
const SLOTS_PER_TURN: usize = 256;
const RETRY: Duration = Duration::from_millis(10);
/// The newest version leaves nothing of a value out.
const VERSION: u16 = 12;

/// Has the control thread fill the slots of a route. It stops when the receiver is dropped. `is_new`: the region has just joined.
pub fn start<E: Env>(
    shared: &Arc<Shared<E>>,
    route: Route,
    receiver_id: [u8; 8],
    is_new: bool,
) -> oneshot::Receiver<Result<(), String>> {
    let ((mut sender, result), own) = (oneshot::channel(), shared.clone());
    shared.regions.spawn(move || async move {
        tokio::select! {
            biased;
            () = sender.closed() => {}
            result = fill(&own, &route, receiver_id, is_new) => drop(sender.send(result.map_err(|why| format!("filling: {why}")))),
        }
    });
    result
}

async fn fill<E: Env>(
    shared: &Arc<Shared<E>>,
    route: &Route,
    receiver_id: [u8; 8],
    is_new: bool,
) -> Result<(), String> {
    let registry = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    // All regions count one whose lost slots are filled.
    let unaware = if is_new { registry.members().others.without(route.to) } else { Default::default() };
    for other in unaware.iter() {
        let unaware = |why| format!("region {} must know of the new one first: {why}", registry.name(other));
        for (address, _) in hello::discover(shared, other, &[]).await.map_err(unaware)? {
            hello::open(shared, other, &address).await.map_err(unaware)?;
        }
    }
    if registry.has_writers() {
        settle_older_keys(shared, route).await?;
    }
    let wants_compression = shared.settings().regions.is_compressed;
    let (connection, level) =
        hello::open_for_data(shared, route.to, &route.address, wants_compression).await?;
    let number = (shared.env.rand() >> 1).to_string();
    let mut out = Out {
        shared,
        route,
        connection,
        receiver_id,
        number,
        bytes: Vec::new(),
        unanswered: 0,
        taken: None,
        names_evicted: level >= Some(FeatureLevel::BOUNDED_REGIONS),
        unopened: BTreeMap::new(),
    };
    let slots = Some(SlotRange::compact(route.slots.iter()));
    let request = SnapshotRequest { slots, version: Some(VERSION), ..SnapshotRequest::default() };
    let format = Format { version: VERSION, ..Format::default() };
    let mut copy = SlotCopy::new(format, &mut out).at_scale(shared.env.scale());
    let keys = snapshot(shared, &request, &mut copy).await.map_err(|error| error.to_string())?.keys;
    let (instant, ledgers) = out.taken.take().expect("the snapshot has begun")?;
    survive(shared, instant, Copies::Online).await?;
    for piece in piece::of_ledgers(ledgers, Some(registry.me)) {
        out.step(&piece::slot_of(&piece).expect("it is of a slot").tag(), &[b"PING", &piece]);
        out.flush(CHUNK_BYTES, UNANSWERED_MAX).await?;
    }
    out.flush(0, 0).await?;
    tracing::info!("Region {} has got {keys} keys in {} slots", registry.name(route.to), route.slots.len());
    Ok(())
}

async fn settle_older_keys<E: Env>(shared: &Shared<E>, route: &Route) -> Result<(), String> {
    let (engine, mut slots) = (&shared.engine, Vec::from_iter(route.slots.iter()));
    let mut gate = engine.keyspace.gate().register();
    while !slots.is_empty() {
        let (left, inside) = (slots.len(), gate.enter_soon());
        check_slots(shared, route)?;
        if inside.is_some() && !shared.state.holds_writes() {
            let is_settled = |guard| resync::settle_older_keys(engine, &shared.regions.data, &guard);
            let mut turn = slots.split_off(left.saturating_sub(SLOTS_PER_TURN));
            turn.retain(|slot| !engine.keyspace.lock(*slot).is_some_and(is_settled));
            slots.extend(turn);
        }
        drop(inside);
        match slots.len() < left {
            true => tokio::task::yield_now().await,
            false => tokio::time::sleep(RETRY).await,
        }
    }
    Ok(())
}

struct Out<'a, E: Env> {
    shared: &'a Shared<E>,
    route: &'a Route,
    connection: Connection<E::Stream>,
    receiver_id: [u8; 8],
    /// Of this connection.
    number: String,
    bytes: Vec<u8>,
    unanswered: usize,
    /// What there was at the snapshot's instant.
    taken: Option<Result<(Instant, Ledgers), String>>,
    /// The receiver keeps the keys that this node has evicted, if it is told them.
    names_evicted: bool,
    /// The same ledgers, until their slots have got their first step.
    unopened: BTreeMap<Slot, Arc<SlotLedger>>,
}

impl<E: Env> Out<'_, E> {
    /// `key`: any of the slot. The slot's first step follows a BEGIN.
    fn step(&mut self, key: &[u8], step: &[&[u8]]) {
        if let Some(own) = self.unopened.remove(&Slot::of_key(key)) {
            let evicted = own.ledger.evicted_keys().filter(|_| self.names_evicted);
            self.step(key, &Vec::from_iter([&b"BEGIN"[..]].into_iter().chain(evicted)));
        }
        let head = [b"REGION", &b"LOAD"[..], key, &self.receiver_id, self.number.as_bytes()];
        encode_command(&[&head, step].concat(), &mut self.bytes);
        self.unanswered += 1;
    }

    /// Sends what there is if it has so many bytes, and reads replies until so many are left.
    async fn flush(&mut self, bytes_min: usize, unanswered_max: usize) -> Result<(), String> {
        if self.bytes.len() < bytes_min {
            return Ok(());
        }
        let ended = |end| format!("{}: {end}", self.route.address);
        let sent = self.connection.send_counted(&self.bytes).await.map_err(ended)?;
        self.shared.regions.with_peer(self.route.to, |peer| peer.sent_bytes += sent as u64);
        self.bytes.clear();
        while self.unanswered > unanswered_max {
            self.connection.reply().await.map_err(ended)?;
            self.unanswered -= 1;
        }
        Ok(())
    }
}

impl<E: Env> Restorer for Out<'_, E> {
    fn begin(&mut self, start: &SnapshotStart) {
        let (regions, slots) = (&self.shared.regions.data, &self.route.slots);
        let instant = Instant { term: self.shared.released().term, end: start.offset };
        self.taken = Some(check_slots(self.shared, self.route).and_then(|()| {
            match slots.iter().any(|slot| regions.is_unfilled(slot) || regions.losses.stage(slot).is_some()) {
                true => Err("this region is being filled itself".into()),
                false => Ok((instant, regions.ledgers_for_new_region(slots.iter()))),
            }
        }));
        if let Some(Ok((_, ledgers))) = &self.taken {
            self.unopened = ledgers.iter().cloned().collect();
        }
    }

    fn restore(&mut self, db: u16, args: &[&[u8]]) {
        if db == 0 {
            self.step(args[1], args);
        }
    }

    async fn send(&mut self, _is_last: bool) -> io::Result<()> {
        if let Some(Err(why)) = &self.taken {
            return Err(io::Error::other(why.clone()));
        }
        self.flush(CHUNK_BYTES, UNANSWERED_MAX).await.map_err(io::Error::other)
    }
}
