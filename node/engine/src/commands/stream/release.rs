//! XNACK: a consumer gives back what it got, so that another one can take it at once. Follows Redis 8.8.
//!
//! What is replayed sets the counters of deliveries: replicas do not count those of a consumer's own history.

use super::{BASE, no_group, parse_id};
use crate::Error;
use crate::commands::collection::held;
use crate::execute::command_context::Cx;
use crate::regions::StreamNotes;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::text::number::parse_i64;
use storage::value::stream::{DELIVERIES_MAX, Group, Log, Pending};
use storage::{Stream, StreamId};

pub const XNACK: Command = Command {
    name: "xnack",
    summary: "Takes pending entries from their consumers without acknowledging them, so that others can claim them at once.",
    since: "8.8.0",
    complexity: "O(N) for N named ids",
    arity: -7,
    flags: flag::WRITE | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[
        Arg::key("key", 0),
        Arg::string("group"),
        Arg::one_of(
            "mode",
            &[Arg::word("silent", "SILENT"), Arg::word("fail", "FAIL"), Arg::word("fatal", "FATAL")],
        ),
        Arg::block("ids", &[Arg::integer("numids"), Arg::string("id").multiple()]).token("IDS"),
        Arg::integer("count").token("RETRYCOUNT").optional(),
        Arg::word("force", "FORCE").optional(),
    ],
    run: Handler::Keys(xnack),
    ..BASE
};

/// What becomes of the number of deliveries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    /// The last one does not count.
    Silent,
    /// It counts.
    Fail,
    /// Nobody should try again.
    Fatal,
}

struct Options {
    mode: Mode,
    ids: Vec<StreamId>,
    /// In place of what the mode makes of it.
    deliveries: Option<u64>,
    /// Entries that are not pending become so.
    is_force: bool,
}

impl Options {
    fn parse(cx: &Cx) -> Result<Options, Error> {
        let mode = match () {
            () if cx.is_word(3, "SILENT") => Mode::Silent,
            () if cx.is_word(3, "FAIL") => Mode::Fail,
            () if cx.is_word(3, "FATAL") => Mode::Fatal,
            () => return Err(Error::text("ERR mode must be SILENT, FAIL, or FATAL")),
        };
        let mut o = Options { mode, ids: Vec::new(), deliveries: None, is_force: false };
        let (mut i, mut ids) = (4, &[][..]);
        while i < cx.args.len() {
            let has_more = i + 1 < cx.args.len();
            if cx.is_word(i, "IDS") && has_more {
                ids = counted_ids(cx, i + 1)?;
                i += 1 + ids.len();
            } else if cx.is_word(i, "RETRYCOUNT") && has_more {
                let count = u64::try_from(cx.int(i + 1)?);
                o.deliveries =
                    Some(count.map_err(|_| Error::text("ERR Invalid RETRYCOUNT value, must be >= 0"))?);
                i += 1;
            } else if cx.is_word(i, "FORCE") {
                o.is_force = true;
            } else {
                let option = String::from_utf8_lossy(cx.args[i]);
                return Err(Error::err(&format!("Unrecognized XNACK option '{option}'")));
            }
            i += 1;
        }
        o.ids = ids.iter().map(|text| parse_id(text, 0)).collect::<Result<_, _>>()?;
        if o.ids.is_empty() {
            return Err(Error::text("ERR syntax error, expected IDS keyword"));
        }
        Ok(o)
    }

    /// The number of deliveries that an entry has from now on; `None`: it is not released.
    fn deliveries(&self, log: &Log, group: &Group, id: StreamId) -> Option<u64> {
        let before = match group.pending(id) {
            Some(pending) => pending.deliveries,
            None if self.is_force && log.contains(id) => 0,
            None => return None,
        };
        Some(self.deliveries.unwrap_or(match self.mode {
            Mode::Silent => before.saturating_sub(1),
            Mode::Fail => before,
            Mode::Fatal => DELIVERIES_MAX,
        }))
    }
}

/// A count and so many ids.
fn counted_ids<'a>(cx: &Cx<'a, '_>, at: usize) -> Result<&'a [&'a [u8]], Error> {
    let count = parse_i64(cx.args[at]).filter(|n| (1..=i32::MAX.into()).contains(n));
    let count = count.ok_or(Error::text("ERR numids must be a positive integer"))? as usize;
    let ids = cx.args.get(at + 1..at + 1 + count);
    ids.ok_or(Error::text("ERR number of IDs doesn't match numids"))
}

fn xnack(cx: &mut Cx) -> Result<(), Error> {
    let (key, name) = (cx.args[1], cx.args[2]);
    let stream = held::<Stream>(cx.keys, key)?;
    stream.and_then(|s| s.group(name)).ok_or_else(|| no_group(key, name, ""))?;
    let options = Options::parse(cx)?;
    let notes = StreamNotes::of_entries(cx.keys, key)?;
    let released = cx.keys.update(key, |stream: &mut Stream| {
        stream.with_group(name, |log, group| {
            let mut release = |id: &StreamId| {
                let deliveries = options.deliveries(log, group, *id)?;
                group.assign(*id, Pending { owner: None, delivered_ms: 0, deliveries });
                Some((*id, deliveries))
            };
            options.ids.iter().filter_map(&mut release).collect::<Vec<_>>()
        })
    })?;
    let released = released.flatten().expect("the group is there");
    cx.out.int(released.len() as i64);
    if released.is_empty() {
        return Ok(());
    }
    if let Some(mut notes) = notes {
        notes.pending(name, released.iter().map(|(id, _)| *id));
        notes.end(cx.keys);
    }
    // Redis: no event, and no matter for WATCH.
    cx.keys.changed_quietly(key, released.len() as u64);
    cx.keys.serve_waiters(key);
    // Those with equal counters together, in the order in which they were released.
    for same in released.chunk_by(|a, b| a.1 == b.1) {
        replay(cx, key, name, same);
    }
    Ok(())
}

fn replay(cx: &mut Cx, key: &[u8], group: &[u8], released: &[(StreamId, u64)]) {
    let (count, deliveries) = (released.len().to_string(), released[0].1.to_string());
    let mut args: Vec<&[u8]> = vec![b"XNACK", key, group, b"FAIL", b"IDS", count.as_bytes()];
    let ids: Vec<_> = released.iter().map(|(id, _)| id.text()).collect();
    args.extend(ids.iter().map(|id| &**id));
    args.extend([b"RETRYCOUNT", deliveries.as_bytes(), b"FORCE"]);
    cx.replay(&args);
}

pub static COMMANDS: &[Command] = &[XNACK];

#[cfg(test)]
mod tests {
    use crate::Session;
    use crate::testing::{Runner, run};

    fn pending() -> Runner {
        let mut r = Runner::default();
        r.all(&["XADD s 1 f v", "XADD s 2 f v", "XADD s 3 f v", "XADD s 4 f v", "XGROUP CREATE s g 0"]);
        r.run("XREADGROUP GROUP g a COUNT 3 STREAMS s >");
        r.replayed();
        r
    }

    #[test]
    fn released_entries_have_no_owner_and_a_new_counter() {
        let mut r = pending();
        assert_eq!(r.run("XNACK s g FAIL IDS 2 1 9"), ":1\r\n");
        assert_eq!(r.run("XNACK s g SILENT IDS 1 2"), ":1\r\n");
        assert_eq!(r.run("XNACK s g FATAL IDS 1 3"), ":1\r\n");
        let line = |id: u32, count: i64| format!("*4\r\n$3\r\n{id}-0\r\n$0\r\n\r\n:-1\r\n:{count}\r\n");
        let lines = format!("*3\r\n{}{}{}", line(1, 1), line(2, 0), line(3, i64::MAX));
        assert_eq!(r.run("XPENDING s g - + 10"), lines);
        assert_eq!(r.run("XPENDING s g"), "*4\r\n:3\r\n$3\r\n1-0\r\n$3\r\n3-0\r\n*0\r\n");
        assert_eq!(r.run("XPENDING s g - + 10 a"), "*0\r\n");
        assert_eq!(r.run("XNACK s g FAIL IDS 1 4"), ":0\r\n");
        assert_eq!(r.run("XNACK s g FAIL IDS 2 4 9 FORCE RETRYCOUNT 7"), ":1\r\n");
        // They are nobody's, so they do not go with their consumer, and anybody can claim them.
        assert_eq!(r.run("XGROUP DELCONSUMER s g a"), ":0\r\n");
        assert_eq!(r.run("XCLAIM s g b 1000000 4 JUSTID"), "*1\r\n$3\r\n4-0\r\n");
        assert_eq!(r.run("XACK s g 1 2 3 4"), ":4\r\n");
    }

    #[test]
    fn what_is_replayed_sets_the_counters() {
        let (mut primary, mut replica) = (pending(), pending());
        primary.run("XREADGROUP GROUP g a STREAMS s 1");
        primary.run("XNACK s g FAIL IDS 4 3 1 2 4 FORCE");
        let replayed = primary.replayed();
        assert_eq!(
            replayed,
            ["XNACK s g FAIL IDS 1 3-0 RETRYCOUNT 2 FORCE; XNACK s g FAIL IDS 1 1-0 RETRYCOUNT 1 FORCE; \
              XNACK s g FAIL IDS 1 2-0 RETRYCOUNT 2 FORCE; XNACK s g FAIL IDS 1 4-0 RETRYCOUNT 0 FORCE"]
        );
        replayed[0].split("; ").for_each(|line| drop(replica.run(line)));
        for look in ["XPENDING s g - + 9", "XREADGROUP GROUP g b CLAIM 0 STREAMS s >"] {
            assert_eq!(primary.run(look), replica.run(look), "{look}");
        }
    }

    #[test]
    fn who_waits_for_idle_entries_gets_what_is_released() {
        let mut r = pending();
        r.run("XREADGROUP GROUP g a STREAMS s >");
        let mut other = Session::new(2);
        assert_eq!(r.run_as(&mut other, "XREADGROUP GROUP g b BLOCK 0 CLAIM 9999 STREAMS s >"), "blocked");
        r.run("XNACK s g FAIL IDS 1 2");
        let letters = r.letters.0.lock().unwrap().clone();
        assert_eq!(letters.len(), 1);
        assert!(letters[0].1.starts_with("*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*4\r\n$3\r\n2-0\r\n"), "{letters:?}");
    }

    #[test]
    fn what_xnack_refuses() {
        let mut r = pending();
        for (line, error) in [
            ("XNACK s x FAIL IDS 1 1", "NOGROUP No such key 's' or consumer group 'x'"),
            ("XNACK s g UP IDS 1 1", "ERR mode must be SILENT, FAIL, or FATAL"),
            ("XNACK s g FAIL IDS 2 1", "ERR number of IDs doesn't match numids"),
            ("XNACK s g FAIL IDS 0 1", "ERR numids must be a positive integer"),
            ("XNACK s g FAIL IDS 1 x", "ERR Invalid stream ID specified as stream command argument"),
            ("XNACK s g FAIL IDS 1 1 2", "ERR Unrecognized XNACK option '2'"),
            ("XNACK s g FAIL IDS 1 1 RETRYCOUNT", "ERR Unrecognized XNACK option 'RETRYCOUNT'"),
            ("XNACK s g FAIL IDS 1 1 RETRYCOUNT -1", "ERR Invalid RETRYCOUNT value, must be >= 0"),
            ("XNACK s g FAIL FORCE FORCE FORCE", "ERR syntax error, expected IDS keyword"),
        ] {
            assert_eq!(r.run(line), format!("-{error}\r\n"), "{line}");
        }
        assert!(run(&["SET s x", "XNACK s g UP IDS 1 1"]).starts_with("-WRONGTYPE "));
        assert_eq!(r.replayed(), [""; 0]);
    }
}
