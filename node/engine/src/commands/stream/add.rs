//! XADD and XTRIM, which share the options of trimming.
//!
//! What is replayed has its id written out and trims exactly to what was left: blocks may be cut otherwise elsewhere. What
//! a trim did to references is replayed in the words of [`super::removal`].

use super::delete::{REFERENCES, parse_references};
use super::produce::{self, MESSAGE, Message};
use super::removal::Removal;
use super::{BASE, NewId, parse_id, parse_new_id, reply_id};
use crate::commands::collection::{held, wrong_arity};
use crate::execute::command_context::Cx;
use crate::regions::{Marks, StreamNotes};
use crate::settings::notify;
use crate::spec::{Arg, Command, Handler, KeySpec, flag, key};
use crate::{Args, Error};
use smallvec::SmallVec;
use storage::value::stream::{Log, References, Trim};
use storage::{Stream, StreamId, Thresholds};

const STRATEGY: Arg =
    Arg::one_of("strategy", &[Arg::word("maxlen", "MAXLEN"), Arg::word("minid", "MINID").since("6.2.0")]);
const OPERATOR: Arg =
    Arg::one_of("operator", &[Arg::word("equal", "="), Arg::word("approximately", "~")]).optional();
const THRESHOLD: Arg = Arg::string("threshold");
const LIMIT: Arg = Arg::integer("count").token("LIMIT").since("6.2.0").optional();

pub const XADD: Command = Command {
    name: "xadd",
    summary: "Adds an entry to a stream. The stream is created if it does not exist.",
    complexity: "O(1), and O(N) if N entries are trimmed",
    arity: -5,
    flags: flag::WRITE | flag::DENYOOM | flag::FAST,
    keys: &[KeySpec::one(1, key::RW | key::UPDATE)],
    args: &[
        Arg::key("key", 0),
        Arg::word("nomkstream", "NOMKSTREAM").since("6.2.0").optional(),
        REFERENCES.since("8.2.0"),
        MESSAGE,
        Arg::block("trim", &[STRATEGY, OPERATOR, THRESHOLD, LIMIT]).optional(),
        Arg::one_of("id_or_auto", &[Arg::word("auto_id", "*"), Arg::string("id")]),
        Arg::block("field_value", &[Arg::string("field"), Arg::string("value")]).multiple(),
    ],
    tips: &["nondeterministic_output"],
    history: &[
        ("6.2.0", "Takes `NOMKSTREAM`, `MINID` and `LIMIT`."),
        ("7.0.0", "An id may give its time alone, as `<ms>-*`."),
        ("8.2.0", "Takes `KEEPREF`, `DELREF` and `ACKED`."),
        ("8.6.0", "Takes `IDMP` and `IDMPAUTO`."),
    ],
    run: Handler::Keys(xadd),
    ..BASE
};

pub const XTRIM: Command = Command {
    name: "xtrim",
    summary: "Removes the oldest entries of a stream, down to a length or up to an id.",
    complexity: "O(N) for N entries that go",
    arity: -4,
    flags: flag::WRITE,
    keys: &[KeySpec::one(1, key::RW | key::DELETE)],
    args: &[
        Arg::key("key", 0),
        Arg::block("trim", &[STRATEGY, OPERATOR, THRESHOLD, LIMIT, REFERENCES.since("8.2.0")]),
    ],
    tips: &["nondeterministic_output"],
    history: &[("6.2.0", "Takes `MINID` and `LIMIT`."), ("8.2.0", "Takes `KEEPREF`, `DELREF` and `ACKED`.")],
    run: Handler::Keys(xtrim),
    ..BASE
};

/// Bytes of all fields and values of an entry, as in Redis.
const ENTRY_BYTES_MAX: usize = 1 << 30;

/// The options that XADD and XTRIM have in common.
#[derive(Default)]
struct Options<'a> {
    trim: Option<Trim>,
    references: Option<References>,
    is_approximate: bool,
    /// Entries to remove at most; 0 for no limit.
    limit: usize,
    /// Where the threshold stands and the word LIMIT.
    threshold_at: usize,
    limit_at: Option<usize>,
    no_mkstream: bool,
    /// How the producer names what it adds.
    message: Option<Message<'a>>,
    id: Option<NewId>,
    /// Where XADD's id stands; the number of arguments where there is none.
    id_at: usize,
}

impl<'a> Options<'a> {
    fn parse(cx: &Cx<'a, '_>, is_add: bool) -> Result<Options<'a>, Error> {
        let mut o = Options::default();
        let (mut i, mut limit) = (2, 0);
        while i < cx.args.len() {
            let more = cx.args.len() - 1 - i;
            if is_add && cx.args[i] == b"*" {
                o.id = Some(NewId::Next);
                break;
            } else if (cx.is_word(i, "MAXLEN") || cx.is_word(i, "MINID")) && more > 0 {
                i = o.parse_strategy(cx, i, more)?;
            } else if cx.is_word(i, "LIMIT") && more > 0 {
                limit = cx.int(i + 1)?;
                if limit < 0 {
                    return Err(Error::text("ERR The LIMIT argument must be >= 0."));
                }
                o.limit_at = Some(i);
                i += 1;
            } else if is_add && cx.is_word(i, "NOMKSTREAM") {
                o.no_mkstream = true;
            } else if o.references.is_none()
                && let Some(references) = parse_references(cx, i)
            {
                o.references = Some(references);
            } else if is_add && let Some((message, operands)) = Message::parse(cx, i)? {
                if o.message.replace(message).is_some() {
                    return Err(Error::text("ERR syntax error, IDMP/IDMPAUTO specified multiple times"));
                }
                i += operands;
            } else if is_add {
                o.id = Some(parse_new_id(cx.args[i])?);
                break;
            } else {
                return Err(Error::Syntax);
            }
            i += 1;
        }
        o.id_at = i;
        if o.message.is_some() && o.id.is_some_and(|id| id != NewId::Next) && !cx.keys.is_replayed {
            return Err(Error::text(
                "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
            ));
        }
        o.settle_limit(cx, is_add, limit)?;
        Ok(o)
    }

    fn parse_strategy(&mut self, cx: &Cx, at: usize, more: usize) -> Result<usize, Error> {
        if self.trim.is_some() {
            return Err(Error::text(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        self.is_approximate = more >= 2 && cx.args[at + 1] == b"~";
        let has_operator = more >= 2 && matches!(cx.args[at + 1], b"~" | b"=");
        self.threshold_at = at + 1 + has_operator as usize;
        self.trim = Some(if cx.is_word(at, "MAXLEN") {
            let len = cx.int(self.threshold_at)?;
            Trim::Len(usize::try_from(len).map_err(|_| Error::text("ERR The MAXLEN argument must be >= 0."))?)
        } else {
            Trim::From(parse_id(cx.args[self.threshold_at], 0)?)
        });
        Ok(self.threshold_at)
    }

    fn settle_limit(&mut self, cx: &Cx, is_add: bool, limit: i64) -> Result<(), Error> {
        if limit > 0 && self.trim.is_none() {
            return Err(Error::text(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            ));
        }
        if !is_add && self.trim.is_none() {
            return Err(Error::text("ERR syntax error, XTRIM must be called with a trimming strategy"));
        }
        // What comes from a primary was limited there.
        if cx.keys.is_replayed {
            return Ok(());
        }
        if self.limit_at.is_some() && !self.is_approximate {
            return Err(Error::text("ERR syntax error, LIMIT cannot be used without the special ~ option"));
        }
        self.limit = match (self.limit_at, self.is_approximate) {
            (Some(_), _) => limit as usize,
            (None, true) => default_limit(&cx.settings.thresholds),
            (None, false) => 0,
        };
        Ok(())
    }

    /// Trims as asked.
    fn trim(&self, stream: &mut Stream, mut notes: Option<&mut StreamNotes>) -> Trimmed {
        let Some(to) = self.trim else { return Trimmed::default() };
        let mut trim = |stream: &mut Stream| {
            stream.log.trim_telling(to, self.is_approximate, self.limit, &mut |ids| {
                notes.iter_mut().for_each(|notes| notes.entries(&mut *ids));
            })
        };
        match self.references.unwrap_or_default() {
            References::Keep => Trimmed { count: trim(stream), ..Trimmed::default() },
            References::Delete => {
                // What goes is the beginning of the stream.
                let ids = stream.log.range(StreamId::MIN, StreamId::MAX).map(|entry| entry.id);
                let is_awaited = |id| stream.groups().any(|(_, group)| group.pending(id).is_some());
                let awaited: Vec<(usize, StreamId)> = match is_any_awaited(stream) {
                    true => may_go(to, stream, ids).enumerate().filter(|(_, id)| is_awaited(*id)).collect(),
                    false => Vec::new(),
                };
                let (count, mut removal) = (trim(stream), Removal::default());
                let gone = awaited.iter().take_while(|(i, _)| *i < count);
                gone.for_each(|(_, id)| removal.acknowledge_everywhere(stream, *id));
                Trimmed { count, removal, has_new_tombstone: false }
            }
            References::Acknowledged => {
                // Behind that id every entry is still to be read by a group.
                let read = stream.groups().map(|(_, group)| group.last_id).min().unwrap_or(StreamId::MAX);
                let ids = stream.log.range(StreamId::MIN, read).map(|entry| entry.id);
                let marks = notes.as_ref().map_or(Marks::ALL, |notes| notes.read_by_all(stream));
                let is_unread = |id| !marks.covers(id);
                let free = ids.filter(|id| !stream.is_referenced(*id) && !is_unread(*id));
                let free: Vec<StreamId> = may_go(to, stream, free).collect();
                let count = stream.trim_acknowledged(to, self.is_approximate, self.limit, &is_unread);
                let mut removal = Removal::default();
                notes.iter_mut().for_each(|notes| notes.entries(free[..count].iter().copied()));
                let has_stayed = |last: &StreamId| !stream.log.is_empty() && stream.log.first_id() < *last;
                if free[..count].last().is_some_and(has_stayed) {
                    removal.note_deleted(free[..count].iter().copied());
                    leave_tombstone(&mut stream.log);
                }
                Trimmed { count, removal, has_new_tombstone: false }
            }
        }
    }

    /// What other regions are to be told of the command, if there are any.
    #[inline]
    fn notes(&self, cx: &mut Cx<'a, '_>) -> Result<Option<StreamNotes<'a>>, Error> {
        StreamNotes::of_removal(cx.keys, cx.args[1], self.references.unwrap_or_default())
    }

    /// Whether the options as they came would do something else elsewhere, or nothing in an older version.
    fn is_rewritten(&self) -> bool {
        self.is_approximate || self.message.is_some() || self.references.is_some()
    }

    /// Replays what was done. `id`: of the entry that was added.
    fn replay_exactly(&self, cx: &mut Cx, id: Option<StreamId>, trimmed: &Trimmed) -> Result<(), Error> {
        let (key, is_in_region) = (cx.args[1], cx.keys.regions.is_some());
        let Some(log) = held::<Stream>(cx.keys, key)?.map(|stream| &stream.log) else { return Ok(()) };
        let mut exact_trim = self.exact_trim(cx.args, log, trimmed);
        if is_in_region {
            // Redis ends a trim by MINID at a deleted entry with a greater id, and a late entry stands behind such ones there.
            exact_trim = exact_trim.map(|_| (&b"MAXLEN"[..], log.len().to_string().into_bytes()));
        }
        let (last, added, tombstone) =
            (log.last_id.text(), log.entries_added.to_string(), log.max_deleted_id);
        if id.is_some() || exact_trim.is_some() {
            self.replay(cx, exact_trim, id.map(StreamId::text).as_deref());
        }
        trimmed.removal.replay(cx);
        if trimmed.removal.has_deleted() || trimmed.has_new_tombstone {
            // Trimming leaves no tombstones, as XDEL does.
            let tombstone = tombstone.text();
            let head = [b"XSETID".as_slice(), key, &last, b"ENTRIESADDED", added.as_bytes()];
            cx.replay(&[&head[..], &[b"MAXDELETEDID", &tombstone]].concat());
        }
        Ok(())
    }

    /// Strategy and threshold of a trim that leaves what this one left, wherever it runs. `None`: no trim does.
    fn exact_trim(&self, args: Args, log: &Log, trimmed: &Trimmed) -> Option<(&'static [u8], Vec<u8>)> {
        let is_partial = self.references == Some(References::Acknowledged);
        Some(match self.trim? {
            _ if is_partial && (trimmed.count == 0 || trimmed.removal.has_deleted()) => return None,
            Trim::Len(_) if !self.is_approximate && !is_partial => {
                (b"MAXLEN", args[self.threshold_at].to_vec())
            }
            Trim::From(_) if !self.is_approximate && !is_partial => {
                (b"MINID", args[self.threshold_at].to_vec())
            }
            Trim::Len(_) => (b"MAXLEN", log.len().to_string().into_bytes()),
            Trim::From(_) if log.is_empty() => (b"MINID", StreamId::MAX.text().to_vec()),
            Trim::From(_) => (b"MINID", log.first_id().text().to_vec()),
        })
    }

    /// The command with an exact trim and with the id that was chosen.
    fn replay(&self, cx: &mut Cx, exact_trim: Option<(&'static [u8], Vec<u8>)>, id: Option<&[u8]>) {
        let mut args: SmallVec<[&[u8]; 16]> = SmallVec::from_slice(&cx.args[..2]);
        if self.no_mkstream {
            args.push(b"NOMKSTREAM");
        }
        if let Some((strategy, threshold)) = &exact_trim {
            args.extend([strategy, &b"="[..], threshold]);
        }
        if let Some(id) = id {
            args.push(id);
            args.extend_from_slice(&cx.args[self.id_at + 1..]);
        }
        cx.replay(&args);
    }
}

/// What a trim did.
#[derive(Default)]
struct Trimmed {
    /// Entries that went.
    count: usize,
    /// What is to be replayed beside a trim, or instead of one.
    removal: Removal,
    /// See [`leave_tombstone`].
    has_new_tombstone: bool,
}

/// For a stream whose replicas get XDEL for entries that do not count as deleted. XSETID cannot set the tombstone back to 0-0, so all
/// take the lowest id. False: it has one already.
fn leave_tombstone(log: &mut Log) -> bool {
    let has_none = log.max_deleted_id == StreamId::MIN;
    log.max_deleted_id = log.max_deleted_id.max(StreamId::new(0, 1));
    has_none
}

fn is_any_awaited(stream: &Stream) -> bool {
    stream.groups().any(|(_, group)| group.pending_len() > 0)
}

/// Those of these entries that a trim may remove at most, in order.
fn may_go(to: Trim, stream: &Stream, ids: impl Iterator<Item = StreamId>) -> impl Iterator<Item = StreamId> {
    let (count, end) = match to {
        Trim::Len(max) => (stream.log.len().saturating_sub(max), None),
        Trim::From(first) => (usize::MAX, Some(first)),
    };
    ids.take(count).take_while(move |id| end.is_none_or(|end| *id < end))
}

/// Entries that an approximate trim removes at most: a hundred blocks.
fn default_limit(thresholds: &Thresholds) -> usize {
    match thresholds.stream_node_max_entries {
        0 => 10_000,
        n => n.saturating_mul(100).min(1_000_000),
    }
}

pub(super) fn xadd(cx: &mut Cx) -> Result<(), Error> {
    let options = Options::parse(cx, true)?;
    let (key, pairs) = (cx.args[1], cx.args.get(options.id_at + 1..).unwrap_or(&[]));
    let Some(new_id) = options.id.filter(|_| !pairs.is_empty() && pairs.len().is_multiple_of(2)) else {
        return Err(wrong_arity(cx));
    };
    if new_id == NewId::Exact(StreamId::MIN) {
        return Err(Error::text("ERR The ID specified in XADD must be greater than 0-0"));
    }
    if cx.keys.regions.is_some() && matches!(new_id, NewId::Exact(_)) && !cx.settings.is_region_stream_id_free
    {
        return Err(Error::text("ERR With regions the server chooses the end of an id; use * or ms-*"));
    }
    if pairs.iter().map(|p| p.len()).sum::<usize>() > ENTRY_BYTES_MAX {
        return Err(Error::text("ERR Elements are too large to be stored"));
    }
    if options.no_mkstream && !cx.keys.exists(key) {
        cx.out.null();
        return Ok(());
    }
    let name = options.message.map(|message| message.name(pairs));
    let message = options.message.map(|message| message.producer).zip(name.as_deref());
    if let Some((producer, name)) = message
        && produce::is_sent_again(cx, producer, name, new_id)?
    {
        return Ok(());
    }
    let (now_ms, thresholds) = (cx.keys.now_ms.max(0) as u64, &cx.settings.thresholds);
    let new = cx.settings.stream_idmp;
    let mut notes = options.notes(cx)?;
    // A new stream takes any id but 0-0, so no error leaves an empty one behind.
    let (id, trimmed) = cx.keys.update_or_new(key, |stream: &mut Stream| {
        let id = choose_id(&stream.log, new_id, now_ms, notes.as_ref())?;
        stream.log.append(id, pairs, thresholds);
        if let Some((producer, name)) = message {
            produce::producers_of(stream, new).note(producer, name, id, now_ms as i64);
        }
        let Some(notes) = &mut notes else { return Ok((id, options.trim(stream, None))) };
        notes.added(id);
        // Replicas get XDEL for the entries behind one that comes late.
        let has_new_tombstone = notes.has_other_writers() && leave_tombstone(&mut stream.log);
        Ok((id, Trimmed { has_new_tombstone, ..options.trim(stream, Some(notes)) }))
    })??;
    let is_rewritten = options.is_rewritten() || notes.is_some();
    trimmed.removal.tell(cx.keys, notes);
    cx.keys.changed(key, notify::STREAM, "xadd");
    if trimmed.count > 0 {
        cx.keys.event(key, notify::STREAM, "xtrim");
    }
    let is_chosen_here = !matches!(new_id, NewId::Exact(_));
    if is_chosen_here || is_rewritten {
        options.replay_exactly(cx, Some(id), &trimmed)?;
    }
    if let Some((producer, name)) = message {
        cx.replay_apart(&[b"XIDMPRECORD", key, producer, name, &id.text()]);
    }
    reply_id(cx.out, id);
    Ok(())
}

fn choose_id(log: &Log, new_id: NewId, now_ms: u64, notes: Option<&StreamNotes>) -> Result<StreamId, Error> {
    const TOO_SMALL: Error =
        Error::text("ERR The ID specified in XADD is equal or smaller than the target stream top item");
    let last = log.last_id;
    if last == StreamId::MAX {
        return Err(Error::text(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ));
    }
    let id = match new_id {
        NewId::Exact(id) => Some(id),
        NewId::In(ms) if ms == last.ms => last.next().filter(|id| id.ms == ms),
        NewId::In(ms) => Some(StreamId::new(ms, 0)),
        NewId::Next => log.next_id(now_ms),
    };
    let id = match (notes, new_id) {
        (None, _) | (_, NewId::Exact(_)) => id,
        (Some(notes), NewId::In(ms)) => id.and_then(|id| notes.own_id_from(id)).filter(|id| id.ms == ms),
        (Some(notes), NewId::Next) => id.and_then(|id| notes.own_id_from(id)),
    };
    id.filter(|id| *id > last).ok_or(TOO_SMALL)
}

pub(super) fn xtrim(cx: &mut Cx) -> Result<(), Error> {
    let options = Options::parse(cx, false)?;
    let key = cx.args[1];
    let mut notes = options.notes(cx)?;
    let trimmed =
        cx.keys.update(key, |stream: &mut Stream| options.trim(stream, notes.as_mut()))?.unwrap_or_default();
    if trimmed.count > 0 {
        let is_rewritten = options.is_rewritten() || notes.is_some();
        trimmed.removal.tell(cx.keys, notes);
        crate::commands::collection::changed(cx.keys, key, notify::STREAM, "xtrim", trimmed.count);
        if is_rewritten {
            options.replay_exactly(cx, None, &trimmed)?;
        }
    }
    cx.out.int(trimmed.count as i64);
    Ok(())
}

pub static COMMANDS: &[Command] = &[XADD, XTRIM];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};

    #[test]
    fn ids_are_given_or_made() {
        let mut r = Runner::default();
        assert_eq!(r.run("XADD s * f v"), "$15\r\n1700000000000-0\r\n");
        assert_eq!(r.run("XADD s * f v"), "$15\r\n1700000000000-1\r\n");
        assert_eq!(r.run("XADD s 1700000000000-* f v"), "$15\r\n1700000000000-2\r\n");
        assert_eq!(r.run("XADD s 1800000000000 f v"), "$15\r\n1800000000000-0\r\n");
        r.now_ms -= 1000;
        assert_eq!(r.run("XADD s * f v"), "$15\r\n1800000000000-1\r\n");
        assert_eq!(
            r.replayed()[..3],
            ["XADD s 1700000000000-0 f v", "XADD s 1700000000000-1 f v", "XADD s 1700000000000-2 f v"]
        );
        assert_eq!(run(&["XADD s 0-* f v"]), "$3\r\n0-1\r\n");
    }

    #[test]
    fn what_xadd_refuses() {
        let small = "-ERR The ID specified in XADD is equal or smaller than the target stream top item\r\n";
        assert_eq!(run(&["XADD s 5-5 f v", "XADD s 5-5 f v"]), small);
        assert_eq!(run(&["XADD s 5-18446744073709551615 f v", "XADD s 5-* f v"]), small);
        assert_eq!(run(&["XADD s 5-5 f v", "XADD s 4-* f v"]), small);
        assert_eq!(run(&["XADD s 0-0 f v"]), "-ERR The ID specified in XADD must be greater than 0-0\r\n");
        assert_eq!(run(&["XADD s 0-0 f v", "EXISTS s"]), ":0\r\n");
        let last = "18446744073709551615-18446744073709551615";
        assert_eq!(
            run(&[&format!("XADD s {last} f v"), "XADD s * f v"]),
            "-ERR The stream has exhausted the last possible ID, unable to add more items\r\n"
        );
        assert_eq!(run(&["XADD s * f v g"]), "-ERR wrong number of arguments for 'xadd' command\r\n");
        assert_eq!(
            run(&["XADD s MAXLEN 5 LIMIT 3"]),
            "-ERR syntax error, LIMIT cannot be used without the special ~ option\r\n"
        );
        assert_eq!(
            run(&["SET s v", "XADD s * f v"]),
            "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
        );
        assert_eq!(run(&["XADD s NOMKSTREAM * f v"]), "$-1\r\n");
        assert_eq!(run(&["XADD s x f v"]), "-ERR Invalid stream ID specified as stream command argument\r\n");
    }

    #[test]
    fn options_of_trimming_exclude_each_other() {
        for (line, error) in [
            (
                "XTRIM s MAXLEN 5 MINID 5",
                "syntax error, MAXLEN and MINID options at the same time are not compatible",
            ),
            ("XTRIM s MAXLEN -1", "The MAXLEN argument must be >= 0."),
            ("XTRIM s MAXLEN ~ 5 LIMIT -1", "The LIMIT argument must be >= 0."),
            ("XTRIM s LIMIT 5", "syntax error, LIMIT cannot be used without specifying a trimming strategy"),
            ("XTRIM s LIMIT 0", "syntax error, XTRIM must be called with a trimming strategy"),
            ("XTRIM s MAXLEN = 5 LIMIT 5", "syntax error, LIMIT cannot be used without the special ~ option"),
            ("XTRIM s MAXLEN x", "value is not an integer or out of range"),
            ("XTRIM s UP 5", "syntax error"),
        ] {
            assert_eq!(run(&[line]), format!("-ERR {error}\r\n"), "{line}");
        }
    }

    #[test]
    fn approximate_trimming_is_replayed_exactly() {
        let mut r = Runner::default();
        r.settings.thresholds.stream_node_max_entries = 10;
        for n in 1..=35 {
            r.run(&format!("XADD s {n} f v"));
        }
        r.replayed();
        assert_eq!(r.run("XTRIM s MAXLEN ~ 12"), ":20\r\n");
        assert_eq!(r.run("XTRIM s MINID ~ 31 LIMIT 10"), ":10\r\n");
        assert_eq!(r.run("XADD s NOMKSTREAM MAXLEN ~ 1 LIMIT 100 36-* f v"), "$4\r\n36-0\r\n");
        assert_eq!(r.run("XTRIM s MAXLEN ~ 100"), ":0\r\n");
        assert_eq!(
            r.replayed(),
            ["XTRIM s MAXLEN = 15", "XTRIM s MINID = 31-0", "XADD s NOMKSTREAM MAXLEN = 6 36-0 f v"]
        );
        assert_eq!(r.run("XTRIM s MAXLEN 0"), ":6\r\n");
        assert_eq!(r.run("EXISTS s"), ":1\r\n");
    }

    #[test]
    fn trimming_respects_references() {
        let mut r = Runner::default();
        r.settings.thresholds.stream_node_max_entries = 5;
        for n in 1..=30 {
            r.run(&format!("XADD s {n} f v"));
        }
        r.run("XGROUP CREATE s g 0");
        assert_eq!(r.run("XTRIM s MAXLEN 0 ACKED"), ":0\r\n");
        r.run("XREADGROUP GROUP g c COUNT 20 STREAMS s >");
        r.run("XACK s g 1 2 3 4 5 6 8 9 10 11 12 13");
        r.replayed();
        assert_eq!(r.run("XTRIM s MINID 4 ACKED"), ":3\r\n");
        assert_eq!(r.run("XTRIM s ACKED MAXLEN ~ 10"), ":9\r\n");
        assert!(
            r.run("XINFO STREAM s").contains("max-deleted-entry-id\r\n$3\r\n0-1\r\n"),
            "as at its replicas"
        );
        assert_eq!(r.run("XRANGE s - 14"), run(&["XADD s 7 f v", "XADD s 14 f v", "XRANGE s - +"]));
        assert_eq!(r.run("XTRIM s MAXLEN ~ 10 DELREF"), ":8\r\n");
        assert_eq!(r.run("XPENDING s g"), "*4\r\n:0\r\n$-1\r\n$-1\r\n*-1\r\n");
        assert_eq!(r.run("XTRIM s KEEPREF MAXLEN 9"), ":1\r\n");
        assert_eq!(
            r.replayed(),
            [
                "XTRIM s MINID = 4-0",
                "XDEL s 4-0 5-0 6-0 8-0 9-0 10-0 11-0 12-0 13-0; \
                 XSETID s 30-0 ENTRIESADDED 30 MAXDELETEDID 0-1",
                "XTRIM s MAXLEN = 10; XACK s g 7-0 14-0 15-0 16-0 17-0 18-0 19-0 20-0",
                "XTRIM s MAXLEN = 9"
            ]
        );
        assert_eq!(r.run("XTRIM s MAXLEN 9 ACKED DELREF"), "-ERR syntax error\r\n");
    }

    #[test]
    fn both_events_are_told() {
        let mut r = Runner::default();
        r.settings.notify_keyspace_events = crate::settings::notify::parse("Et").unwrap();
        r.all(&["XADD s 1 f v", "XADD s MAXLEN 1 2 f v"]);
        assert_eq!(
            r.published(),
            ["__keyevent@0__:xadd s", "__keyevent@0__:xadd s", "__keyevent@0__:xtrim s"]
        );
    }
}
