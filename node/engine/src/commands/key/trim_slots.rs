//! TRIMSLOTS: with it a primary of Redis 8.4 tells its replicas and its append-only file that slots have left.

use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Group, Handler, acl, flag};
use proto::Slot;
use std::collections::BTreeSet;

pub static COMMANDS: &[Command] = &[Command {
    name: "trimslots",
    summary: "Removes the keys of slots that have moved to another shard.",
    since: "8.4.0",
    group: Group::Server,
    complexity: "O(N) where N is the number of keys in these slots.",
    arity: -5,
    flags: flag::WRITE | flag::EXCLUSIVE | flag::WHOLE_DB | flag::NOSCRIPT,
    acl: acl::KEYSPACE | acl::DANGEROUS,
    args: &[Arg::block(
        "ranges",
        &[
            Arg::integer("numranges"),
            Arg::block("slots", &[Arg::integer("startslot"), Arg::integer("endslot")]).multiple(),
        ],
    )
    .token("RANGES")],
    run: Handler::Keys(trim_slots),
    ..Command::BASE
}];

fn trim_slots(cx: &mut Cx) -> Result<(), Error> {
    if cx.keys.is_replayed {
        slots(cx)?.into_iter().for_each(|slot| remove_keys(cx, slot));
    } else {
        // A node of Shoal removes such keys by itself. Those that it still has may be arriving.
        let view = cx.keys.cluster.ok_or(Error::text("ERR This instance has cluster support disabled"))?;
        for slot in slots(cx)? {
            if view.owner(slot).is_some_and(|owner| owner.id == view.myself) {
                return Err(Error::err(&format!("the slot {} is served by this node", slot.number())));
            }
            if !cx.keys.locks.guard(slot).db(cx.keys.db).is_empty() {
                return Err(Error::err(&format!(
                    "the slot {} still has keys here. If it is not moving, CLUSTER FLUSHSLOT removes them",
                    slot.number()
                )));
            }
        }
    }
    cx.out.ok();
    Ok(())
}

fn slots(cx: &Cx) -> Result<BTreeSet<Slot>, Error> {
    if !cx.is_word(1, "RANGES") || cx.int(2)?.checked_mul(2) != Some(cx.args.len() as i64 - 3) {
        return Err(Error::Syntax);
    }
    let slot = |at| {
        u16::try_from(cx.int(at)?)
            .ok()
            .and_then(Slot::new)
            .ok_or(Error::text("ERR Invalid or out of range slot"))
    };
    let mut slots = BTreeSet::new();
    for at in (3..cx.args.len()).step_by(2) {
        let range = slot(at)?.number()..=slot(at + 1)?.number();
        if range.is_empty() || !range.filter_map(Slot::new).all(|slot| slots.insert(slot)) {
            return Err(Error::text("ERR Ranges of slots must ascend and not overlap"));
        }
    }
    Ok(slots)
}

fn remove_keys(cx: &mut Cx, slot: Slot) {
    let (mut keys, mut cursor) = (Vec::new(), 0);
    loop {
        cursor = cx
            .keys
            .locks
            .guard(slot)
            .db(cx.keys.db)
            .scan(cursor, &mut |entry| keys.push(entry.key().to_vec()));
        if cursor == 0 {
            break;
        }
    }
    for key in keys {
        if cx.keys.delete(&key) {
            cx.replay(&[b"DEL".as_slice(), &key]);
        }
    }
}
