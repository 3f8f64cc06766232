//! REGION LOAD: the keys of a slot and its ledger, for a region that has joined, or has lost that slot before it had writers.
//!
//! Invariant: a slot is filled by one connection, from BEGIN on. It serves once the last piece of its ledger has come.

use super::losses::{Before, Stage};
use super::receive::{BASE, Way, addressed, as_replayed, take_batch};
use super::record::conclude;
use super::{DB, Regions, piece, resync};
use crate::Error;
use crate::execute::command_context::{Cx, Replay, Waiting};
use crate::keys::Keys;
use crate::spec::{Arg, Command, Handler, flag};
use proto::{Slot, WallMs};
use regions::Extras;
use std::collections::BTreeSet;
use storage::SlotGuard;

pub const LOAD: Command = Command {
    name: "load",
    summary: "An internal command: what a slot holds in another region, for a region that lacks it.",
    arity: -6,
    args: &[
        Arg::key("slot-tag", 0),
        Arg::string("region-id"),
        Arg::integer("connection"),
        Arg::string("step").multiple(),
    ],
    run: Handler::Keys(load),
    ..BASE
};

/// The step is BEGIN with the keys that the sender has evicted, a PING with a piece, or a command that makes a key. For RESYNC see `resync.rs`,
/// and for ADOPT [`adopt`].
fn load(cx: &mut Cx) -> Result<(), Error> {
    let (regions, slot) = addressed(cx)?;
    let (connection, step) = (cx.int(4)? as u64, &cx.args[5..]);
    match step {
        [b"RESYNC", ..] => return resync::receive(cx, regions, slot),
        [b"ADOPT", batch @ ..] => return adopt(cx, regions, slot, batch.first().copied()),
        _ => {}
    }
    let is_begin = step[0].eq_ignore_ascii_case(b"BEGIN");
    let is_wanted =
        regions.is_unfilled(slot) && regions.losses.stage(slot).is_none_or(|stage| stage == Stage::HandedIn);
    if !is_wanted || !is_begin && regions.cell(slot).filler != connection {
        return Err(Error::text("TRYAGAIN Another connection fills this slot, or has filled it"));
    }
    let events = cx.keys.event_count();
    let piece = piece::of_command(step).filter(|piece| piece::slot_of(piece) == Some(slot));
    if is_begin {
        cx.keys.note_gap(slot);
        as_replayed(cx.keys, |keys| delete_all(keys, slot, &step[1..]));
        let mut cell = regions.cell(slot);
        let mut extras = Extras::default();
        if let Some(own) = &cell.ledger {
            step[1..].iter().for_each(|key| extras.copy_key(key, &own.extras));
        }
        regions.losses.keep(slot, Before { tenure: cell.tenure.clone(), extras });
        piece::reset(&mut cell, slot, &mut cx.keys.unit);
        cell.filler = connection;
    } else if let Some(piece) = piece {
        take_piece(cx.keys, regions, slot, piece)?;
    } else {
        make_key(cx, slot)?;
    }
    // Nothing has happened to these keys, and clients that wait for one are served when the slot is whole.
    cx.keys.rename_events(events, |_| None);
    if piece.is_none() {
        cx.keys.effects.ready.clear();
    }
    if is_begin || piece.is_some() {
        cx.replay_nothing();
        cx.out.ok();
    }
    Ok(())
}

/// Takes changes of a slot that has lost data in the sender's region, which this one is then to fill. Without a batch it is only asked whether
/// it can. The reply is 0 if it cannot.
fn adopt(cx: &mut Cx, regions: &Regions, slot: Slot, batch: Option<&[u8]>) -> Result<(), Error> {
    let is_whole = regions.losses.stage(slot).is_none() && !regions.is_unfilled(slot);
    match batch {
        _ if !is_whole => cx.out.int(0),
        Some(batch) => return take_batch(cx, (regions, slot), batch, Way::HandedIn),
        None => cx.out.ok(),
    }
    cx.replay_nothing();
    Ok(())
}

fn take_piece(keys: &mut Keys<'_>, regions: &Regions, slot: Slot, piece: &[u8]) -> Result<(), Error> {
    let (members, mut cell) = (regions.members(), regions.cell_to_fill(slot));
    cell.take_piece(piece)?;
    regions.recalls.note_lacking();
    piece::push(&mut keys.unit, piece);
    if !cell.is_filled() {
        return Ok(());
    }
    let mut kept = Vec::from_iter(cell.open().0.ledger.evicted_keys().map(<[u8]>::to_vec));
    // Who holds a ledger never waits for a slot.
    drop(cell);
    kept.retain(|key| keys.stored(key).is_some());
    let (mut cell, before) = (regions.cell(slot), regions.losses.end(slot).and_then(|loss| loss.before));
    regions.begin_writer_if_due(slot, &mut cell);
    let (before, (own, tenure)) = (before.unwrap_or_default(), cell.open());
    for key in &kept {
        own.ledger.note_kept(key);
        own.extras.copy_key(key, &before.extras);
    }
    *tenure = own.ledger.take_over(members.me, WallMs(keys.now_ms), before.tenure.as_ref());
    conclude(regions, &members, slot, own, &mut keys.unit, Some(&mut Vec::new()));
    regions.mark_written(slot, members.others);
    drop(cell);
    if keys.locks.guard(slot).state().side.is_some() {
        all_keys(keys.locks.guard(slot)).iter().for_each(|key| keys.serve_waiters(key));
    }
    Ok(())
}

pub(super) fn all_keys(guard: &SlotGuard<'_>) -> Vec<Vec<u8>> {
    let (mut all, mut cursor) = (Vec::new(), 0);
    loop {
        cursor = guard.db(DB).scan(cursor, &mut |entry| all.push(entry.key().to_vec()));
        if cursor == 0 {
            return all;
        }
    }
}

/// What the slot had, or an earlier connection has brought. `kept`: keys that the sender cannot bring.
fn delete_all(keys: &mut Keys<'_>, slot: Slot, kept: &[&[u8]]) {
    let kept = BTreeSet::from_iter(kept.iter().copied());
    for key in all_keys(keys.locks.guard(slot)).into_iter().filter(|key| !kept.contains(&key[..])) {
        keys.delete(&key);
        keys.unit.push(DB, &[b"DEL", &key[..]]);
    }
}

fn make_key(cx: &mut Cx, slot: Slot) -> Result<(), Error> {
    let step = &cx.args[5..];
    let spec = cx.keys.engine.table.resolve_replayed(step)?;
    let fits =
        spec.names_its_keys() && spec.has(flag::WRITE) && spec.slots(step).is_some_and(|own| *own == [slot]);
    let (Handler::Keys(run), true) = (spec.command.run, fits) else { return Err(Error::Syntax) };
    let replay = as_replayed(cx.keys, |keys| {
        let mut inner = Cx::new(step, keys, cx.out, cx.rng, Waiting::Refused);
        run(&mut inner).map(|()| inner.replay)
    })?;
    match replay {
        Replay::AsIs => cx.replay(step),
        Replay::Rewritten => cx.replay_nothing(),
    }
    Ok(())
}
