//! `REPLCONF shoal-side`: the primary's answers on a replica's second connection. `replica/side_link.rs` has the protocol.

use crate::cold::in_use;
use crate::env::Env;
use crate::worker::host::HostCx;
use engine::{Error, HostOutcome};
use proto::ReplId;
use std::str::FromStr;
use std::sync::atomic::Ordering;
use storage::cold::Place;
use storage::{Loss, Walk};

/// Only a replica is answered: it has all keys and values anyway.
pub fn answer<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let token = ReplId::from_hex(cx.args[2]);
    if cx.is_nested() || !cx.shared().replication.has_side_link(|known| Some(known) == token) {
        return Err(Error::text("ERR No replica has this token"));
    }
    match cx.args.len() {
        5 if cx.is_word(3, "USED") => used(cx)?,
        4 if cx.is_word(3, "LOST") => lost(cx),
        9 if cx.is_word(3, "VALUE") => take_value(cx)?,
        _ => return Err(Error::Syntax),
    }
    Ok(HostOutcome::Done)
}

fn number<E: Env, T: FromStr>(cx: &HostCx<E>, at: usize) -> Result<T, Error> {
    cx.text(at).parse().map_err(|_| Error::NotInteger)
}

fn used<E: Env>(cx: &mut HostCx<E>) -> Result<(), Error> {
    let (shared, mut walk) = (cx.shared(), Walk::default());
    shared.replication.greet(cx.session.id, |greeting| walk = greeting.walk);
    let used = in_use::sample(shared, &mut walk, number(cx, 4)?);
    shared.replication.greet(cx.session.id, |greeting| greeting.walk = walk);
    cx.out.array(1 + 4 * used.len());
    cx.out.int((walk == Walk::default()).into());
    for one in used {
        cx.out.int(one.db.into());
        cx.out.bulk(&one.key);
        cx.out.int(one.idle_s.into());
        cx.out.int(one.frequency.map_or(-1, i64::from));
    }
    Ok(())
}

fn lost<E: Env>(cx: &mut HostCx<E>) {
    let shared = cx.shared().clone();
    // A replica in the middle of a chain appends to its stream after it has unlocked the slots: its offset proves nothing.
    let is_primary = !shared.state.is_replica.load(Ordering::Acquire);
    shared.cold.readers.copies.has_source.store(is_primary, Ordering::Relaxed);
    let losses = if is_primary { shared.engine.keyspace.losses() } else { Vec::new() };
    cx.out.array(2 + 4 * losses.len());
    // Empty: this server has no flash, so it loses nothing.
    let replid = shared.engine.keyspace.tier().map(|_| shared.replication.replid().to_string());
    cx.out.bulk(replid.unwrap_or_default().as_bytes());
    // After the look at the entries, so that the writes which made these values stand before it.
    cx.out.int(shared.feed.end().0 as i64);
    for Loss { db, key, place, swaps } in losses {
        cx.out.int(db.into());
        cx.out.bulk(&key);
        cx.out.bulk(place.to_bits().to_string().as_bytes());
        cx.out.bulk(swaps.to_string().as_bytes());
    }
}

fn take_value<E: Env>(cx: &mut HostCx<E>) -> Result<(), Error> {
    let (db, place, swaps) = (number(cx, 4)?, Place::from_bits(number(cx, 6)?), number(cx, 7)?);
    let (shared, loss) = (cx.shared(), Loss { db, key: cx.args[5].into(), place, swaps });
    let is_taken = shared.engine.keyspace.repair(&loss, cx.args[8]);
    if let Some(tier) = shared.engine.keyspace.tier() {
        shared.cold.readers.copies.release(tier);
    }
    cx.out.int(is_taken.into());
    Ok(())
}
