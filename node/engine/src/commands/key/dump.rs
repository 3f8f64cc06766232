//! Values as bytes: DUMP and RESTORE.

use crate::Error;
use crate::execute::command_context::Cx;
use crate::settings::notify;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, acl, flag, key};
use storage::rdb::{Format, RdbError, dump, restore};

pub const DUMP: Command = Command {
    name: "dump",
    summary: "Encodes a key's value as a payload that RESTORE takes.",
    since: "2.6.0",
    group: Group::Generic,
    complexity: "O(N) for a value of size N",
    arity: 2,
    flags: flag::READONLY,
    keys: &[KeySpec::one(1, key::RO | key::ACCESS)],
    args: &[Arg::key("key", 0)],
    tips: &["nondeterministic_output"],
    run: Handler::Keys(dump_key),
    ..Command::BASE
};
fn dump_key(cx: &mut Cx) -> Result<(), Error> {
    let format = cx.keys.engine.payload_format();
    let limit = cx.keys.size_limit;
    let Some(entry) = cx.keys.read(cx.args[1])? else {
        cx.out.null();
        return Ok(());
    };
    limit.check_value(entry.value())?;
    match entry.share() {
        Some(value) => cx.reply_unlocked(move |out| out.bulk_shared(&dump(value.as_ref(), &format).into())),
        None => {
            let payload = dump(entry.value(), &format);
            cx.out.bulk_shared(&payload.into());
        }
    }
    Ok(())
}

pub const RESTORE: Command = Command {
    name: "restore",
    summary: "Decodes a payload of DUMP, and stores it under a key.",
    since: "2.6.0",
    group: Group::Generic,
    complexity: "O(1) to create the key and O(N) to build the value, where N is its size.",
    arity: -4,
    flags: flag::WRITE | flag::DENYOOM,
    acl: acl::KEYSPACE | acl::DANGEROUS,
    keys: &[KeySpec::one(1, key::OW | key::UPDATE)],
    args: &[
        Arg::key("key", 0),
        Arg::integer("ttl"),
        Arg::string("serialized-value"),
        Arg::word("replace", "REPLACE").since("3.0.0").optional(),
        Arg::word("absttl", "ABSTTL").since("5.0.0").optional(),
        Arg::integer("seconds").token("IDLETIME").since("5.0.0").optional(),
        Arg::integer("frequency").token("FREQ").since("5.0.0").optional(),
    ],
    history: &[
        ("3.0.0", "Takes `REPLACE`."),
        ("5.0.0", "Takes `ABSTTL`."),
        ("5.0.0", "Takes `IDLETIME` and `FREQ`."),
    ],
    run: Handler::Keys(restore_key),
    ..Command::BASE
};
/// What a key is restored to in a cluster whose slot is on its way, as the tools send it.
pub const RESTORE_ASKING: Command = Command {
    name: "restore-asking",
    summary: "An internal command by which MIGRATE restores a key in a slot that is being imported.",
    since: "3.0.0",
    group: Group::Server,
    flags: flag::WRITE | flag::DENYOOM | flag::ASKING,
    ..RESTORE
};

#[derive(Default)]
struct Options {
    is_replace: bool,
    is_absolute: bool,
    idle_s: Option<i64>,
    frequency: Option<i64>,
}

impl Options {
    fn parse(cx: &Cx) -> Result<Options, Error> {
        let mut o = Options::default();
        let mut i = 4;
        while i < cx.args.len() {
            let has_next = i + 1 < cx.args.len();
            if cx.is_word(i, "REPLACE") {
                o.is_replace = true;
            } else if cx.is_word(i, "ABSTTL") {
                o.is_absolute = true;
            } else if cx.is_word(i, "IDLETIME") && has_next && o.frequency.is_none() {
                let idle = cx.int(i + 1)?;
                if idle < 0 {
                    return Err(Error::text("ERR Invalid IDLETIME value, must be >= 0"));
                }
                o.idle_s = Some(idle);
                i += 1;
            } else if cx.is_word(i, "FREQ") && has_next && o.idle_s.is_none() {
                let frequency = cx.int(i + 1)?;
                if !(0..=255).contains(&frequency) {
                    return Err(Error::text("ERR Invalid FREQ value, must be >= 0 and <= 255"));
                }
                o.frequency = Some(frequency);
                i += 1;
            } else {
                return Err(Error::Syntax);
            }
            i += 1;
        }
        Ok(o)
    }
}

/// Of a payload: a choice, for small elements, which take longest.
const BYTES_PER_ELEMENT: usize = 16;

fn restore_key(cx: &mut Cx) -> Result<(), Error> {
    let key = cx.args[1];
    let options = Options::parse(cx)?;
    if !options.is_replace && cx.keys.exists(key) {
        return Err(Error::text("BUSYKEY Target key name already exists."));
    }
    let ttl = cx.int(2)?;
    if ttl < 0 {
        return Err(Error::text("ERR Invalid TTL value, must be >= 0"));
    }
    cx.keys.size_limit.check(cx.args[3].len() / BYTES_PER_ELEMENT)?;
    let value = restore(cx.args[3], &cx.settings.thresholds).map_err(|error| match error {
        RdbError::Corrupt { .. } => Error::text("ERR Bad data format"),
        RdbError::Unsupported { what, .. } => Error::err(&format!("Bad data format: {what}")),
        _ => Error::text("ERR DUMP payload version or checksum are wrong"),
    })?;
    let now_ms = cx.keys.now_ms;
    let expire = match (ttl, options.is_absolute) {
        (0, _) => None,
        (at, true) => Some(at),
        (ms, false) => {
            Some(ms.checked_add(now_ms).ok_or(Error::text("ERR Invalid TTL value, must be >= 0"))?)
        }
    };
    let (old, new) = (cx.keys.peek(key).map(|old| old.kind()), value.as_ref().kind());
    if new == storage::Kind::Series {
        crate::commands::series::admit(cx.keys)?;
    } else if new == storage::Kind::PropertyGraph {
        crate::commands::graph::swap::admit(cx.keys)?;
    }
    if options.is_replace {
        cx.keys.delete_quietly(key);
    }
    if expire.is_some_and(|at| at <= now_ms) && cx.keys.may_expire {
        // Its time is over before it began. What it replaces is gone, and that is what replicas are told.
        cx.keys.changed(key, notify::GENERIC, "del");
        cx.replay(&[b"DEL".as_slice(), key]);
        cx.out.ok();
        return Ok(());
    }
    cx.keys.store(key, value, expire);
    if let Some(idle_s) = options.idle_s {
        cx.keys.set_clock(key, crate::keys::lru::touched(0, now_ms - idle_s.saturating_mul(1000), false));
    }
    if let Some(frequency) = options.frequency {
        cx.keys.set_clock(key, crate::keys::lru::fresh(now_ms, true) & !0xFF | frequency as u32);
    }
    cx.keys.changed(key, notify::GENERIC, "restore");
    cx.keys.overwritten(key, old, new);
    replay_restored(cx, expire.filter(|_| !options.is_absolute));
    cx.out.ok();
    Ok(())
}

/// Replays with the time at which the key expires, and with a payload that Redis 7.0 reads.
fn replay_restored(cx: &mut Cx, expire: Option<i64>) {
    let payload = readable(cx);
    if expire.is_none() && payload.is_none() {
        return;
    }
    let at = expire.unwrap_or_default().to_string();
    let mut args = cx.args.to_vec();
    if let Some(payload) = &payload {
        args[3] = payload;
    }
    if expire.is_some() {
        args[2] = at.as_bytes();
        args.push(b"ABSTTL");
    }
    cx.replay(&args);
}

/// The payload of the restored key again, if the one that came is newer than Redis 7.0 and the value has a form there.
fn readable(cx: &mut Cx) -> Option<Vec<u8>> {
    /// The newest type of Redis 7.0, of streams.
    const TYPE_MAX: u8 = 19;
    let format = Format::default();
    let (_, footer) = cx.args[3].split_last_chunk::<10>()?;
    if u16::from_le_bytes([footer[0], footer[1]]) <= format.version {
        return None;
    }
    let payload = dump(cx.keys.peek_value(cx.args[1]).ok()??.value(), &format);
    (payload[0] <= TYPE_MAX).then_some(payload)
}

pub static COMMANDS: &[Command] = &[DUMP, RESTORE, RESTORE_ASKING];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};
    use storage::rdb::{Format, put_footer};

    #[test]
    fn a_value_comes_back_from_its_bytes() {
        let mut r = Runner::default();
        r.all(&["RPUSH l a b c", "SET s 12345 PX 5000"]);
        for (key, look) in [("l", "LRANGE copy 0 -1"), ("s", "GET copy")] {
            let payload = r.dump(key);
            assert_eq!(r.run_args(&[b"RESTORE", b"copy", b"0", &payload, b"REPLACE"]), "+OK\r\n");
            assert_eq!(r.run(look), r.run(&look.replace("copy", key)));
        }
        assert!(r.replayed().last().unwrap().starts_with("RESTORE copy 0 "));
    }

    #[test]
    fn the_payload_has_the_configured_version() {
        let mut r = Runner::default();
        r.run("SET k v");
        for version in [9u16, 80] {
            *r.engine.rdb_version.get_mut() = version;
            let payload = r.dump("k");
            assert_eq!(payload[payload.len() - 10..][..2], version.to_le_bytes());
            let libraries = r.bytes_of(&[b"FUNCTION", b"DUMP"]);
            assert_eq!(libraries[..2], version.to_le_bytes());
        }
    }

    #[test]
    fn what_is_replayed_is_read_by_redis_7_0() {
        let mut r = Runner::default();
        r.run("SET k v");
        let payload = r.dump("k");
        let mut newer = payload[..payload.len() - 10].to_vec();
        put_footer(&mut newer, &Format { version: 12, ..Format::default() });
        r.replayed();
        for (given, ttl) in [(&payload, b"0"), (&newer, b"0"), (&newer, b"5")] {
            assert_eq!(r.run_args(&[b"RESTORE", b"k", ttl, given, b"REPLACE"]), "+OK\r\n");
        }
        let text = String::from_utf8_lossy(&payload).into_owned();
        assert_eq!(
            r.replayed(),
            [
                format!("RESTORE k 0 {text} REPLACE"),
                format!("RESTORE k 0 {text} REPLACE"),
                format!("RESTORE k 1700000000005 {text} REPLACE ABSTTL")
            ]
        );
    }

    #[test]
    fn what_is_no_payload_is_refused() {
        let wrong = "-ERR DUMP payload version or checksum are wrong\r\n";
        assert_eq!(run(&["RESTORE k 0 abc"]), wrong);
        assert_eq!(run(&["SET k v", "RESTORE k 0 abc"]), "-BUSYKEY Target key name already exists.\r\n");
        assert_eq!(run(&["RESTORE k -1 abc"]), "-ERR Invalid TTL value, must be >= 0\r\n");
        let mut r = Runner::default();
        r.run("SET k v");
        let mut payload = r.dump("k");
        payload[1] ^= 1;
        let reply = r.run_args(&[b"RESTORE", b"new", b"0", &payload]);
        assert_eq!(reply, wrong);
        let mut bitmap = vec![33];
        put_footer(&mut bitmap, &Format { version: 17, ..Format::default() });
        let reply = r.run_args(&[b"RESTORE", b"new", b"0", &bitmap]);
        assert_eq!(reply, "-ERR Bad data format: a roaring bitmap (type 33), which is not supported\r\n");
    }
}
