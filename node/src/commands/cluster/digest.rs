//! CLUSTER DIGEST: what `shoal-cli cluster verify` compares. docs/verify.md has its forms and replies.

use super::{Outcome, slot_arg, view};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use crate::verify::marks;
use crate::verify::reader::{ATTEMPTS, Cursor, Reader};
use crate::verify::state::Key;
use crate::worker::host::HostCx;
use engine::spec::Arg;
use engine::{Error, HostOutcome};
use proto::resp::Reply;
use proto::{Slot, SlotRange};
use std::collections::BTreeMap;
use storage::digest::{Digest, VERSION};

/// Names in one reply, about. Choice: some tens of KB.
const KEYS_MAX: usize = 512;

const RANGE: &[Arg] = &[Arg::integer("start-slot"), Arg::integer("end-slot"), Arg::string("cursor")];

pub const ARGS: &[Arg] = &[Arg::one_of(
    "subcommand",
    &[
        Arg::word("version", "VERSION"),
        Arg::block("slots", RANGE).token("SLOTS"),
        Arg::block("keys", RANGE).token("KEYS"),
        Arg::block("watch", &[Arg::integer("start-slot"), Arg::integer("end-slot")]).token("WATCH"),
        Arg::word("written", "WRITTEN"),
        Arg::block("mark", &[Arg::integer("database"), Arg::string("key")]).token("MARK"),
        Arg::string("token").token("MARKED"),
        Arg::word("indexes", "INDEXES"),
        Arg::block("index", &[Arg::string("name"), Arg::string("cursor")]).token("INDEX"),
    ],
)];

pub fn run<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    // `shoal-cli region check` compares single servers too.
    if !cx.shared().regions.data.is_on() || cx.host.batch_state.settings.is_cluster {
        view(cx)?;
    }
    match (cx.text(2).to_ascii_lowercase().as_str(), &cx.args[3..]) {
        ("version", []) => cx.out.int(VERSION.into()),
        ("slots", [_, _, cursor]) => {
            let (slots, cursor) = (range_arg(cx)?, parse_cursor(cursor)?);
            return later(cx, move |shared, out| of_slots(shared, slots, cursor, out));
        }
        ("keys", [_, _, cursor]) => {
            let (slots, cursor) = (range_arg(cx)?, parse_cursor(cursor)?);
            return later(cx, move |shared, out| of_keys(shared, slots, cursor, out));
        }
        ("watch", [_, _]) => {
            cx.shared().replication.written.watch(cx.session.id, range_arg(cx)?);
            cx.out.ok();
        }
        ("written", []) => {
            let keys = cx.shared().replication.written.take(cx.session.id, KEYS_MAX)?;
            write_keys(cx.out, &keys);
        }
        ("mark", [_, key]) => {
            let db =
                u16::try_from(cx.int(3)?).ok().filter(|db| *db < cx.shared().engine.keyspace.databases());
            let (db, key) = (db.ok_or(Error::text("ERR DB index is out of range"))?, key.to_vec());
            return later(cx, move |shared, out| mark(shared, db, &key, out));
        }
        ("marked", [_]) => {
            match cx.shared().replication.marks.find(cx.text(3).parse().or(Err(Error::NotInteger))?) {
                None => cx.out.null(),
                Some(None) => cx.out.simple("PENDING"),
                Some(Some(digest)) => write_digest(cx.out, digest?),
            }
        }
        ("indexes", []) => {
            let all = cx.shared().engine.search.all();
            cx.out.array(all.len());
            all.iter().for_each(|index| cx.out.bulk(&index.name));
        }
        ("index", [name, cursor]) => {
            let (name, cursor) = (name.to_vec(), parse_cursor(cursor)?);
            return later(cx, move |shared, out| of_index(shared, &name, cursor, out));
        }
        _ => return Err(cx.unknown_form()),
    }
    Ok(HostOutcome::Done)
}

/// Answers with what `work` writes on a thread that may block. Not on the worker's side thread, where scripts would wait behind it.
pub(in crate::commands) fn later<E: Env>(
    cx: &HostCx<E>,
    work: impl FnOnce(&Shared<E>, &mut Reply) -> Result<(), Error> + Send + 'static,
) -> Outcome {
    let (shared, reply, is_resp3) = (cx.shared().clone(), cx.pending_reply(), cx.session.is_resp3);
    let env = shared.env.clone();
    let work = move || {
        let mut out = Reply::new(is_resp3);
        work(&shared, &mut out).map(|()| out.take())
    };
    spawn_local(async move {
        match env.blocking(work).await {
            Ok(bytes) => reply.answer(|out| out.raw(&bytes)),
            Err(error) => reply.answer(|out| out.error(&error.to_string())),
        }
    });
    Ok(HostOutcome::Later)
}

fn of_slots<E: Env>(
    shared: &Shared<E>,
    slots: SlotRange,
    cursor: Cursor,
    out: &mut Reply,
) -> Result<(), Error> {
    let mut sums = BTreeMap::<Slot, (i64, Digest)>::new();
    let next =
        Reader::new(shared, ATTEMPTS).digests(slots, cursor, usize::MAX, &mut |slot, db, key, digest| {
            let (count, sum) = sums.entry(slot).or_default();
            *count += 1;
            *sum ^= digest.at_key(db, key);
        })?;
    write_page(out, next, sums.len());
    for (slot, (count, sum)) in sums {
        out.array(3);
        out.int(slot.number().into());
        out.int(count);
        write_digest(out, sum);
    }
    Ok(())
}

fn of_keys<E: Env>(
    shared: &Shared<E>,
    slots: SlotRange,
    cursor: Cursor,
    out: &mut Reply,
) -> Result<(), Error> {
    let mut keys = Vec::new();
    let mut add = |_, db, key: &[u8], digest| keys.push((db, key.to_vec(), digest));
    let next = Reader::new(shared, ATTEMPTS).digests(slots, cursor, KEYS_MAX, &mut add)?;
    write_page(out, next, keys.len());
    for (db, key, digest) in keys {
        out.array(3);
        out.int(i64::from(db));
        out.bulk(&key);
        write_digest(out, digest);
    }
    Ok(())
}

fn mark<E: Env>(shared: &Shared<E>, db: u16, key: &[u8], out: &mut Reply) -> Result<(), Error> {
    let (token, digest) = marks::put(shared, db, key)?;
    out.array(2);
    out.bulk(token.to_string().as_bytes());
    write_digest(out, digest);
    Ok(())
}

fn of_index<E: Env>(shared: &Shared<E>, name: &[u8], cursor: Cursor, out: &mut Reply) -> Result<(), Error> {
    let (next, mismatches) = Reader::new(shared, ATTEMPTS).check_index(name, cursor)?;
    write_page(out, next, mismatches.len());
    for (key, mismatch) in mismatches {
        out.array(2);
        out.bulk(&key);
        out.bulk(mismatch.name().as_bytes());
    }
    Ok(())
}

fn write_keys(out: &mut Reply, keys: &[Key]) {
    out.array(keys.len());
    for (db, key) in keys {
        out.array(2);
        out.int(i64::from(*db));
        out.bulk(key);
    }
}

fn write_digest(out: &mut Reply, digest: Digest) {
    out.bulk(digest.to_string().as_bytes());
}

/// The head of a reply as that of SCAN: the next cursor, and an array of `len` elements.
fn write_page(out: &mut Reply, next: Option<Cursor>, len: usize) {
    let cursor = next.map_or("0".into(), |Cursor { db, slot, segment }| format!("{db}-{slot}-{segment}"));
    out.array(2);
    out.bulk(cursor.as_bytes());
    out.array(len);
}

fn parse_cursor(text: &[u8]) -> Result<Cursor, Error> {
    let parse = || match std::str::from_utf8(text).ok()?.split('-').collect::<Vec<_>>()[..] {
        ["0"] => Some(Cursor::default()),
        [db, slot, segment] => {
            Some(Cursor { db: db.parse().ok()?, slot: slot.parse().ok()?, segment: segment.parse().ok()? })
        }
        _ => None,
    };
    parse().ok_or(Error::text("ERR invalid cursor"))
}

fn range_arg<E: Env>(cx: &HostCx<E>) -> Result<SlotRange, Error> {
    SlotRange::new(slot_arg(cx, 3)?, slot_arg(cx, 4)?)
        .ok_or(Error::text("ERR The start slot is greater than the end slot"))
}
