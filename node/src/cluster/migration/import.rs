//! The target's side: a connection that brings slots.

use crate::env::Env;
use crate::worker::host::HostCx;
use engine::execute::session::Face;
use engine::slot_state::piece;
use engine::{Error, HostOutcome};
use migration::Tag;
use proto::{Epoch, Offset};
use std::time::Duration;

/// After CHECK, clients that ask for the slots wait this long at most for the change of owner. Then they are sent to the source.
const DECISION: Duration = Duration::from_secs(2);

/// The reply to BEGIN of a target that knows CHECK and BEHIND. Older ones answer OK.
pub(super) const BEGUN: &str = "OK CHECK";

/// CLUSTER SYNCSLOTS BEGIN, ROOM, SIZE, BEHIND, CHECK, STAMP or RESTORE.
pub fn sync_slots<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    match cx.args.len() {
        7 if cx.is_word(2, "BEGIN") => begin(cx),
        5 if cx.is_word(2, "ROOM") && cx.session.importing.is_some() => room(cx),
        4 if cx.is_word(2, "SIZE") && !cx.is_nested() => size(cx),
        6 if cx.is_word(2, "CHECK") && cx.session.importing.is_some() => check(cx),
        3 if cx.is_word(2, "BEHIND") && cx.session.importing.is_some() => behind(cx),
        4 if cx.is_word(2, "STAMP") => {
            let answer = crate::backup::marks::answer_stamp(cx.shared(), number(cx, 3)?);
            cx.out.simple(&answer);
            Ok(HostOutcome::Done)
        }
        3 if cx.is_word(2, "RESTORE") => restore(cx),
        _ => Err(Error::Syntax),
    }
}

/// A PING that brings a piece of a slot's state with the slot. `None`: it is any other PING.
pub(crate) fn take_piece<E: Env>(cx: &mut HostCx<E>) -> Option<Result<HostOutcome, Error>> {
    let piece = piece::of_command(cx.args)
        .filter(|piece| cx.session.importing.is_some() && piece::slot_of(piece).is_some())?;
    let taken = engine::execute::admission::check_import(cx.session);
    let taken = taken.and_then(|()| cx.shared().engine.feed.slot_state().take_piece(piece, true));
    Some(taken.and_then(|()| cx.ok()).map(|_| HostOutcome::Replayed))
}

/// CLUSTER SYNCSLOTS RESTORE: what follows on this connection are the keys of `restore-from`.
fn restore<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    if !cx.shared().backup.is_restoring.load(std::sync::atomic::Ordering::SeqCst) {
        return Err(Error::text("ERR This node does not wait for restore-from"));
    }
    (cx.session.importing, cx.session.face) = (Some(std::sync::Arc::new(true.into())), Face::Cluster);
    cx.ok()
}

/// CLUSTER SYNCSLOTS SIZE slot: the memory that its keys take here.
fn size<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let slot = u16::try_from(number(cx, 3)?).ok().and_then(proto::Slot::new).ok_or(Error::Syntax)?;
    let (shared, reply) = (cx.shared().clone(), cx.pending_reply());
    crate::env::task::spawn_local(async move {
        let bytes = super::room::measure(&shared, &[proto::SlotRange { first: slot, last: slot }]).await;
        reply.answer(|out| out.int(bytes as i64));
    });
    Ok(HostOutcome::Later)
}

/// CLUSTER SYNCSLOTS ROOM id bytes: 1 if so much memory is kept for the slots, and 0 if this node takes any amount.
fn room<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    engine::execute::admission::check_import(cx.session)?;
    let has_limit = super::room::reserve(cx.shared(), number(cx, 3)?, number(cx, 4)?)?;
    cx.out.int(has_limit.into());
    Ok(HostOutcome::Done)
}

/// CLUSTER SYNCSLOTS BEHIND: by how many bytes the last of the online replicas is behind what this connection has brought. With
/// `async` no reply waits for them, and the source does not give up keys that would have one copy only (S4).
fn behind<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    engine::execute::admission::check_import(cx.session)?;
    let shared = cx.shared();
    let bytes = shared.replication.state().acks.bytes_behind(Offset(cx.session.written));
    if bytes > 0 {
        crate::replica::ask_for_acks(shared);
    }
    cx.out.int(bytes as i64);
    Ok(HostOutcome::Done)
}

fn number<E: Env>(cx: &HostCx<E>, place: usize) -> Result<u64, Error> {
    engine::text::number::parse_u64(cx.args[place]).ok_or(Error::NotInteger)
}

/// CLUSTER SYNCSLOTS CHECK id keys checksum: the source has paused the slots. They hold so many keys there, and the commands that it
/// has sent from BEGIN on have this checksum. The owner changes only if both are the same here (S10).
fn check<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let (id, keys, checksum) = (number(cx, 3)?, number(cx, 4)?, number(cx, 5)?);
    engine::execute::admission::check_import(cx.session)?;
    let shared = cx.shared().clone();
    let topology = shared.topology.load_full().ok_or(Error::CLUSTER_DOWN)?;
    let mv = topology.find_move(id).ok_or(Error::text("ERR No such slot migration"))?;
    let slots = mv.slots.iter().flat_map(|range| range.iter());
    let arrived: u64 = slots.map(|slot| shared.engine.keyspace.slot_len_of_all(slot)).sum();
    if arrived != keys {
        return Err(Error::err(&format!(
            "The slots have {keys} keys at the source and {arrived} at the target"
        )));
    }
    if cx.session.import_checksum.0 != checksum {
        return Err(Error::err("The target has received other commands than the source has sent"));
    }
    let until = cx.host.batch_state.now.mono + DECISION;
    shared.migrations.arriving().due.insert(id, (until, mv.slots.clone()));
    cx.ok()
}

/// CLUSTER SYNCSLOTS BEGIN id epoch-from epoch-to attempt: what follows on this connection are writes to the move's slots.
/// BEGIN removes what is left of them here (S5); being writes, removal and data are logged and replicated.
fn begin<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let (id, from, to) = (number(cx, 3)?, number(cx, 4)?, number(cx, 5)?);
    let attempt = u32::try_from(number(cx, 6)?).map_err(|_| Error::NotInteger)?;
    let tag = Tag { id, epoch_from: Epoch(from), epoch_to: Epoch(to), attempt };
    let shared = cx.shared().clone();
    let topology = shared.topology.load_full().ok_or(Error::CLUSTER_DOWN)?;
    let view = cx.host.batch_state.view.ok_or(Error::CLUSTER_DOWN)?;
    // The source may have heard of the move first.
    let mv = topology.find_move(id).ok_or(Error::text("TRYAGAIN No such slot migration here yet"))?;
    let epoch = |shard| topology.shard(shard).map(|s| s.epoch.0);
    // S6: both sides must mean the same terms.
    if epoch(mv.from) != Some(from) || epoch(mv.to) != Some(to) {
        return Err(Error::text("TRYAGAIN The slot migration belongs to other tenures"));
    }
    let is_target = topology.shard(mv.to).is_some_and(|s| s.primary.node == view.myself);
    if !is_target || !cx.host.batch_state.status.has_lease {
        return Err(Error::text("CLUSTERDOWN This node does not serve the target of the slot migration"));
    }
    let Some(connection) = shared.migrations.arriving().begin(tag) else {
        return Err(Error::text("TRYAGAIN A later attempt of the slot migration has begun"));
    };
    const KEYS_PER_STEP: usize = 1000;
    for slot in mv.slots.iter().flat_map(|r| r.iter()) {
        // Commands look at the fence under the slot's lock: what is not refused by now is deleted.
        drop(shared.engine.keyspace.lock_wait(slot));
        while engine::keys::slot_delete::delete_keys(&shared.engine, slot, KEYS_PER_STEP) > 0 {}
    }
    cx.session.importing = Some(connection);
    cx.session.face = Face::Cluster;
    cx.host.client.is_importing.store(true, std::sync::atomic::Ordering::Relaxed);
    // S5: the reply, which makes BEGIN safe, waits for these deletions like that of a write.
    cx.session.written = shared.feed.end().0;
    cx.out.simple(BEGUN);
    Ok(HostOutcome::Done)
}
