//! Producers that name their messages, so that one which is sent twice is added once: what XADD's IDMP means, XCFGSET,
//! XIDMPRECORD. Follows Redis 8.6.
//!
//! A message that is not added again changes nothing but a counter, which is not replayed.

use super::{BASE, NewId, parse_id, reply_id};
use crate::Error;
use crate::commands::collection::held;
use crate::execute::command_context::Cx;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use std::borrow::Cow;
use storage::Stream;
use storage::value::stream::Producers;
use xxhash_rust::xxh3::xxh3_128;

/// How a producer names the entry that it adds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Message<'a> {
    pub producer: &'a [u8],
    /// `None`: the name follows from the fields.
    name: Option<&'a [u8]>,
}

const PRODUCER: Arg = Arg::string("pid");
pub(super) const MESSAGE: Arg = Arg::one_of(
    "idmp",
    &[PRODUCER.token("IDMPAUTO"), Arg::block("idmp", &[PRODUCER, Arg::string("iid")]).token("IDMP")],
)
.since("8.6.0")
.optional();

impl<'a> Message<'a> {
    /// The option at an argument and the number of its operands; `None`: another argument.
    pub(super) fn parse(cx: &Cx<'a, '_>, at: usize) -> Result<Option<(Message<'a>, usize)>, Error> {
        let more = cx.args.len() - 1 - at;
        let empty = |what| Err(Error::err(&format!("syntax error, {what} ID")));
        if cx.is_word(at, "IDMPAUTO") && more >= 1 {
            return match cx.args[at + 1] {
                b"" => empty("IDMPAUTO requires a non-empty producer"),
                producer => Ok(Some((Message { producer, name: None }, 1))),
            };
        }
        if !cx.is_word(at, "IDMP") || more < 2 {
            return Ok(None);
        }
        match (cx.args[at + 1], cx.args[at + 2]) {
            (b"", _) => empty("IDMP requires a non-empty producer"),
            (_, b"") => empty("IDMP requires a non-empty idempotent"),
            (producer, name) => Ok(Some((Message { producer, name: Some(name) }, 2))),
        }
    }

    /// The name of an entry with these fields and values, whose order does not matter.
    pub(super) fn name(&self, pairs: &[&'a [u8]]) -> Cow<'a, [u8]> {
        if let Some(name) = self.name {
            return name.into();
        }
        let of_pair = |pair: &[&[u8]; 2]| {
            let len = (pair[0].len() as u64).to_le_bytes();
            xxh3_128(&[&len, pair[0], pair[1]].concat())
        };
        let sum = pairs.as_chunks::<2>().0.iter().map(of_pair).fold(0, u128::wrapping_add);
        sum.to_be_bytes().to_vec().into()
    }
}

/// What a stream remembers of its producers. `new`: for how long and how many, if it begins now.
pub(super) fn producers_of(stream: &mut Stream, new: (u32, usize)) -> &mut Producers {
    stream.producers.get_or_insert_with(|| Box::new(Producers::new(new.0, new.1)))
}

/// Answers a message that is there already with the id of its entry. False: it is to be added.
// What comes from a primary has its id if it was added there. Redis's primaries also tell of messages that were not: they
// have none, and nothing may be added for them here.
pub(super) fn is_sent_again(cx: &mut Cx, producer: &[u8], name: &[u8], id: NewId) -> Result<bool, Error> {
    if id != NewId::Next {
        return Ok(false);
    }
    let (key, now_ms) = (cx.args[1], cx.keys.now_ms);
    let producers = held::<Stream>(cx.keys, key)?.and_then(|stream| stream.producers.as_ref());
    match producers.and_then(|producers| producers.find(producer, name, now_ms)) {
        Some(id) => reply_id(cx.out, id),
        None if cx.keys.is_replayed => cx.out.null(),
        None => return Ok(false),
    }
    cx.keys.update(key, |stream: &mut Stream| {
        stream.producers.iter_mut().for_each(|producers| producers.duplicates += 1);
    })?;
    Ok(true)
}

/// What a stream remembers of producers is no item, so other regions are told nothing.
fn stays_in_region(cx: &mut Cx, key: &[u8]) {
    cx.keys.note_written(key, None::<&[u8]>);
}

pub const XCFGSET: Command = Command {
    name: "xcfgset",
    summary: "Sets for how long and how many messages of each producer a stream remembers.",
    since: "8.6.0",
    arity: -2,
    flags: flag::WRITE | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[
        Arg::key("key", 0),
        Arg::integer("idmp-duration").token("IDMP-DURATION").optional(),
        Arg::integer("idmp-maxsize").token("IDMP-MAXSIZE").optional(),
    ],
    run: Handler::Keys(xcfgset),
    ..BASE
};
fn xcfgset(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    held::<Stream>(cx.keys, key)?.ok_or(Error::NoSuchKey)?;
    let (mut duration_s, mut names_max) = (None, None);
    for i in (2..cx.args.len()).step_by(2) {
        let (limit, max, what) = match () {
            () if i + 1 == cx.args.len() => return Err(Error::Syntax),
            () if cx.is_word(i, "IDMP-DURATION") => (
                &mut duration_s,
                Producers::DURATION_MAX_S as i64,
                "IDMP-DURATION must be between 1 and 86400 seconds",
            ),
            () if cx.is_word(i, "IDMP-MAXSIZE") => (
                &mut names_max,
                Producers::NAMES_MAX as i64,
                "IDMP-MAXSIZE must be between 1 and 10000 entries",
            ),
            () => return Err(Error::Syntax),
        };
        if limit.is_some() {
            let name = String::from_utf8_lossy(cx.args[i]).to_uppercase();
            return Err(Error::err(&format!("{name} specified multiple times")));
        }
        *limit = Some(Some(cx.int(i + 1)?).filter(|n| (1..=max).contains(n)).ok_or(Error::err(what))?);
    }
    if duration_s.or(names_max).is_none() {
        return Err(Error::text("ERR At least one parameter must be specified"));
    }
    let new = cx.settings.stream_idmp;
    let is_new = cx.keys.update(key, |stream: &mut Stream| {
        let producers = producers_of(stream, new);
        let duration_s = duration_s.map_or(producers.duration_s, |s| s as u32);
        producers.configure(duration_s, names_max.map_or(producers.names_max, |n| n as usize))
    })?;
    stays_in_region(cx, key);
    // Redis: no event, and no matter for WATCH.
    cx.keys.changed_quietly(key, u64::from(is_new == Some(true)));
    cx.out.ok();
    Ok(())
}

pub const XIDMPRECORD: Command = Command {
    name: "xidmprecord",
    summary: "Notes which entry a producer's message became. Append-only files of Redis contain it.",
    since: "8.6.2",
    arity: 5,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[Arg::key("key", 0), PRODUCER, Arg::string("iid"), Arg::string("stream-id")],
    run: Handler::Keys(xidmprecord),
    ..BASE
};
fn xidmprecord(cx: &mut Cx) -> Result<(), Error> {
    let (key, producer, name, now_ms) = (cx.args[1], cx.args[2], cx.args[3], cx.keys.now_ms);
    // What comes from a primary was checked there, and the entry may be trimmed already.
    let is_replayed = cx.keys.is_replayed;
    let id = parse_id(cx.args[4], 0)?;
    if producer.is_empty() {
        return Err(Error::text("ERR producer ID must be non-empty"));
    }
    if name.is_empty() {
        return Err(Error::text("ERR idempotent ID must be non-empty"));
    }
    let log = &held::<Stream>(cx.keys, key)?.ok_or(Error::NoSuchKey)?.log;
    if !is_replayed && !log.contains(id) {
        return Err(Error::text("ERR No such message in stream"));
    }
    let new = cx.settings.stream_idmp;
    let noted = cx.keys.update(key, |stream: &mut Stream| {
        let producers = producers_of(stream, new);
        let before = producers.find(producer, name, now_ms).filter(|_| !is_replayed);
        if before.is_none() {
            producers.note(producer, name, id, now_ms);
        }
        before
    })?;
    stays_in_region(cx, key);
    match noted.flatten() {
        None => cx.keys.changed_quietly(key, 1),
        Some(before) if before == id => {}
        Some(_) => {
            return Err(Error::text("ERR IID already exists for this producer with a different stream ID"));
        }
    }
    cx.out.ok();
    Ok(())
}

pub static COMMANDS: &[Command] = &[XCFGSET, XIDMPRECORD];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    #[test]
    fn a_message_that_is_sent_twice_is_added_once() {
        let mut r = Runner::default();
        assert_eq!(r.run("XADD s IDMP p 1 * f v"), "$15\r\n1700000000000-0\r\n");
        assert_eq!(r.run("XADD s IDMP p 1 MAXLEN 0 * g w"), "$15\r\n1700000000000-0\r\n");
        assert_eq!(r.run("XADD s IDMP q 1 * f v"), "$15\r\n1700000000000-1\r\n");
        assert_eq!(r.run("XADD s IDMPAUTO p * f v g w"), "$15\r\n1700000000000-2\r\n");
        assert_eq!(r.run("XADD s IDMPAUTO p * g w f v"), "$15\r\n1700000000000-2\r\n");
        assert_eq!(r.run("XADD s IDMPAUTO p * g wf v g"), "$15\r\n1700000000000-3\r\n");
        assert_eq!(
            r.replayed()[..4],
            [
                "XADD s 1700000000000-0 f v",
                "XIDMPRECORD s p 1 1700000000000-0",
                "XADD s 1700000000000-1 f v",
                "XIDMPRECORD s q 1 1700000000000-1"
            ]
        );
        let info = r.run("XINFO STREAM s");
        assert!(info.contains("\r\niids-added\r\n:4\r\n$15\r\niids-duplicates\r\n:2\r\n"), "{info}");
        r.now_ms += 100_000;
        assert_eq!(r.run("XADD s IDMP p 1 * f v"), "$15\r\n1700000100000-0\r\n");
    }

    #[test]
    fn a_replica_knows_the_same_messages() {
        let (mut primary, mut replica) = (Runner::default(), Runner::default());
        primary.all(&[
            "XADD s IDMP p 1 MAXLEN ~ 10 * f v",
            "XCFGSET s IDMP-MAXSIZE 5",
            "XADD s IDMP p 2 * f v",
        ]);
        for unit in primary.replayed() {
            unit.split("; ").for_each(|line| drop(replica.run(line)));
        }
        assert_eq!(replica.run("XADD s IDMP p 2 * f v"), "$15\r\n1700000000000-1\r\n");
        assert_eq!(replica.run("XLEN s"), ":2\r\n");
    }

    #[test]
    fn a_new_stream_remembers_as_configured() {
        let mut r = Runner::default();
        r.settings.stream_idmp = (7, 3);
        r.run("XADD s IDMP p 1 * f v");
        let info = r.run("XINFO STREAM s");
        assert!(info.contains("idmp-duration\r\n:7\r\n$12\r\nidmp-maxsize\r\n:3\r\n"), "{info}");
    }

    #[test]
    fn what_is_remembered_can_be_changed() {
        let mut r = Runner::default();
        r.run("XADD s IDMP p 1 * f v");
        assert_eq!(r.run("XCFGSET s IDMP-DURATION 100 IDMP-MAXSIZE 100"), "+OK\r\n");
        assert_eq!(r.run("XADD s IDMP p 1 * f v"), "$15\r\n1700000000000-0\r\n");
        r.replayed();
        assert_eq!(r.run("XCFGSET s IDMP-DURATION 7"), "+OK\r\n");
        assert_eq!(r.replayed(), ["XCFGSET s IDMP-DURATION 7"]);
        assert_eq!(r.run("XADD s IDMP p 1 * f v"), "$15\r\n1700000000000-1\r\n");
        for (line, error) in [
            ("XCFGSET none", "no such key"),
            ("XCFGSET s", "At least one parameter must be specified"),
            ("XCFGSET s UP 1", "syntax error"),
            ("XCFGSET s IDMP-MAXSIZE", "syntax error"),
            ("XCFGSET s IDMP-MAXSIZE 10001", "IDMP-MAXSIZE must be between 1 and 10000 entries"),
            ("XCFGSET s IDMP-DURATION 0", "IDMP-DURATION must be between 1 and 86400 seconds"),
            ("XCFGSET s IDMP-DURATION x", "value is not an integer or out of range"),
            ("XCFGSET s IDMP-MAXSIZE 5 IDMP-MAXSIZE 5", "IDMP-MAXSIZE specified multiple times"),
        ] {
            assert_eq!(r.run(line), format!("-ERR {error}\r\n"), "{line}");
        }
    }

    #[test]
    fn what_idmp_refuses() {
        let only_auto = "syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs";
        let twice = "syntax error, IDMP/IDMPAUTO specified multiple times";
        for (line, error) in [
            ("XADD s IDMP p 1 5-5 f v", only_auto),
            ("XADD s IDMPAUTO p 5-* f v", only_auto),
            ("XADD s IDMPAUTO p IDMP p 1 * f v", twice),
            ("XADD s IDMP p 1 IDMP p 1 * f v", twice),
            ("XADD s IDMP '' 1 * f v", "syntax error, IDMP requires a non-empty producer ID"),
            ("XADD s IDMP p '' * f v", "syntax error, IDMP requires a non-empty idempotent ID"),
            ("XADD s IDMPAUTO '' * f v", "syntax error, IDMPAUTO requires a non-empty producer ID"),
            ("XADD s IDMP p * f v", "Invalid stream ID specified as stream command argument"),
            ("XADD s IDMP p 1", "wrong number of arguments for 'xadd' command"),
        ] {
            assert_eq!(run(&[line]), format!("-ERR {error}\r\n"), "{line}");
        }
        assert_eq!(run(&["XADD s NOMKSTREAM IDMP p 1 * f v"]), "$-1\r\n");
    }

    #[test]
    fn messages_are_noted_for_entries_that_are_there() {
        let mut r = Runner::default();
        r.run("XADD s 1700000000000 f v");
        assert_eq!(r.run("XIDMPRECORD s p 1 1700000000000-0"), "+OK\r\n");
        assert_eq!(r.run("XADD s IDMP p 1 * f v"), "$15\r\n1700000000000-0\r\n");
        r.run("XADD s 1700000000001 f v");
        for (line, error) in [
            (
                "XIDMPRECORD s p 1 1700000000001",
                "IID already exists for this producer with a different stream ID",
            ),
            ("XIDMPRECORD s p 1 5", "No such message in stream"),
            ("XIDMPRECORD s '' 1 5", "producer ID must be non-empty"),
            ("XIDMPRECORD s p '' 5", "idempotent ID must be non-empty"),
            ("XIDMPRECORD none p 1 5", "no such key"),
        ] {
            assert_eq!(r.run(line), format!("-ERR {error}\r\n"), "{line}");
        }
    }
}
