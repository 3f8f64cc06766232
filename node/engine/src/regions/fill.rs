//! REGION LOAD: the keys of a slot and its ledger, for a region that has joined.
//!
//! Invariant: a slot is filled by one connection, from BEGIN on. It serves once the last piece of its ledger has come.

use super::receive::{BASE, addressed, as_replayed};
use super::{DB, piece};
use crate::Error;
use crate::execute::command_context::{Cx, Replay, Waiting};
use crate::keys::Keys;
use crate::spec::{Arg, Command, Handler, flag};
use proto::Slot;

pub const LOAD: Command = Command {
    name: "load",
    summary: "An internal command: what a slot holds in another region, for a region that has joined.",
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

/// The step is BEGIN, a PING with a piece, or a command that makes a key.
fn load(cx: &mut Cx) -> Result<(), Error> {
    let (regions, slot) = addressed(cx)?;
    let (connection, step) = (cx.int(4)? as u64, &cx.args[5..]);
    let is_begin = matches!(step, [word] if word.eq_ignore_ascii_case(b"BEGIN"));
    if !regions.is_unfilled(slot) || !is_begin && regions.cell(slot).filler != connection {
        return Err(Error::text("TRYAGAIN Another connection fills this slot, or has filled it"));
    }
    if is_begin {
        as_replayed(cx.keys, |keys| delete_all(keys, slot));
        let mut cell = regions.cell(slot);
        piece::reset(&mut cell, slot, &mut cx.keys.unit);
        cell.filler = connection;
    } else if let Some(piece) = piece::of_command(step).filter(|piece| piece::slot_of(piece) == Some(slot)) {
        regions.cell_to_use(slot).take_piece(piece)?;
        regions.mark_received(slot, regions.members().others);
        piece::push(&mut cx.keys.unit, piece);
    } else {
        return make_key(cx, slot);
    }
    cx.replay_nothing();
    cx.out.ok();
    Ok(())
}

/// What an earlier connection has brought.
fn delete_all(keys: &mut Keys<'_>, slot: Slot) {
    let (mut all, mut cursor) = (Vec::new(), 0);
    loop {
        cursor = keys.locks.guard(slot).db(DB).scan(cursor, &mut |entry| all.push(entry.key().to_vec()));
        if cursor == 0 {
            break;
        }
    }
    for key in all {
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
