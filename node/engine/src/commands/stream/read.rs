//! XREAD and XREADGROUP: reading on from a place, waiting for more where there is none.
//!
//! Who waits runs the same command again when a stream changed, with `$` and `+` replaced by the ids they meant when the
//! wait began. What XREADGROUP changes is replayed as claims and as the group's position, never as the command.
//!
//! With CLAIM a consumer first gets what others have had for long, and then new entries. Nothing changes when an entry has
//! been idle for long enough, so who waits for that runs the command again at the time when one will be.
//!
//! With regions XREAD takes SETTLED, and then ends before the first entry below which one may still arrive. An entry becomes settled
//! without a change of its key, so who waits for that runs the command again from time to time too.

use super::{
    BASE, Claim, group_changed, no_group, parse_id, replay_claim, replay_consumer, replay_position,
    reply_entry, reply_id, reply_id_and_fields,
};
use crate::Error;
use crate::commands::collection::{at_least, held};
use crate::execute::command_context::Cx;
use crate::keys::waiters::{Nothing, WaitRequest};
use crate::regions::{StreamNotes, settled_until};
use crate::spec::{Arg, Begin, Command, Find, Handler, KeySpec, flag, key};
use crate::text::number::parse_i64;
use proto::resp::Reply;
use std::collections::BTreeSet;
use storage::value::stream::{ConsumerId, Entry, Group, Log, Pending};
use storage::{Stream, StreamId};

/// Options before STREAMS and how many operands each has. The parsers below take exactly these.
const OPTIONS: &[(&str, usize)] = &[
    ("BLOCK", 1),
    ("CLAIM", 1),
    ("COUNT", 1),
    ("GROUP", 2),
    ("MAXCOUNT", 1),
    ("MAXSIZE", 1),
    ("NOACK", 0),
    ("SETTLED", 0),
];

const fn streams(start: i16) -> KeySpec {
    KeySpec {
        begin: Begin::AfterOptions { word: "STREAMS", start, options: OPTIONS },
        find: Find::Range { last: -1, step: 1, limit: 2 },
        flags: key::RO | key::ACCESS,
    }
}

const MAXCOUNT: Arg = Arg::integer("maxcount").token("MAXCOUNT").since("8.10.0").optional();
const MAXSIZE: Arg = Arg::integer("maxsize").token("MAXSIZE").since("8.10.0").optional();
const STREAMS: Arg =
    Arg::block("streams", &[Arg::key("key", 0).multiple(), Arg::string("id").multiple()]).token("STREAMS");

pub const XREAD: Command = Command {
    name: "xread",
    summary: "Returns the entries of streams with ids above the given ones, waiting until there are any.",
    complexity: "O(N) for N entries in the reply. Each client that waits adds to the cost of XADD",
    arity: -4,
    flags: flag::READONLY | flag::BLOCKING | flag::MOVABLE_KEYS | flag::PER_KEY,
    keys: &[streams(1)],
    args: &[
        Arg::integer("count").token("COUNT").optional(),
        MAXCOUNT,
        MAXSIZE,
        Arg::integer("milliseconds").token("BLOCK").optional(),
        STREAMS,
    ],
    history: &[("8.10.0", "Takes `MAXCOUNT` and `MAXSIZE`.")],
    run: Handler::Keys(xread),
    ..BASE
};

pub const XREADGROUP: Command = Command {
    name: "xreadgroup",
    summary: "Returns entries that a consumer group has not read yet, waiting until there are any, or what a consumer has not acknowledged.",
    complexity: "O(N) for N entries in the reply. Each client that waits adds to the cost of XADD",
    arity: -7,
    flags: flag::WRITE | flag::BLOCKING | flag::MOVABLE_KEYS | flag::ALL_OR_NOTHING,
    keys: &[streams(4)],
    args: &[
        Arg::block("group_consumer", &[Arg::string("group"), Arg::string("consumer")]).token("GROUP"),
        Arg::integer("count").token("COUNT").optional(),
        MAXCOUNT,
        MAXSIZE,
        Arg::integer("milliseconds").token("BLOCK").optional(),
        Arg::integer("min-idle-time").token("CLAIM").since("8.4.0").optional(),
        Arg::word("noack", "NOACK").optional(),
        STREAMS,
    ],
    history: &[("8.4.0", "Takes `CLAIM`."), ("8.10.0", "Takes `MAXCOUNT` and `MAXSIZE`.")],
    run: Handler::Keys(xreadgroup),
    ..BASE
};

/// Entries of one stream that a client gets which waited without COUNT, as in Redis.
const COUNT_AFTER_WAIT: usize = 1000;

/// Time after which a client that waits with SETTLED looks again, in ms. Choice: below the round trip between two regions.
const SETTLED_LOOK_MS: u64 = 50;

/// The arguments of both commands.
struct Request<'a> {
    /// `None`: do not wait.
    block_ms: Option<u64>,
    /// Where the time to wait stands.
    block_at: usize,
    /// 0: all.
    count: usize,
    has_count: bool,
    /// Entries and bytes of the whole reply.
    maxcount: Option<usize>,
    maxsize: Option<usize>,
    /// Entries that were delivered so long ago are taken over.
    claim_ms: Option<i64>,
    group: Option<(&'a [u8], &'a [u8])>,
    is_noack: bool,
    is_settled: bool,
    keys: &'a [&'a [u8]],
    ids: &'a [&'a [u8]],
}

impl<'a> Request<'a> {
    fn parse(cx: &Cx<'a, '_>, is_group_command: bool) -> Result<Request<'a>, Error> {
        let args = cx.args;
        let mut r = Request {
            block_ms: None,
            block_at: 0,
            count: 0,
            has_count: false,
            maxcount: None,
            maxsize: None,
            claim_ms: None,
            group: None,
            is_noack: false,
            is_settled: cx.keys.regions.is_some()
                && !is_group_command
                && cx.settings.is_region_stream_read_settled,
            keys: &[],
            ids: &[],
        };
        let mut i = 1;
        while i < args.len() {
            let more = args.len() - i - 1;
            if cx.is_word(i, "BLOCK") && more > 0 {
                r.block_ms = Some(parse_block(cx, i + 1)?);
                r.block_at = i + 1;
                i += 1;
            } else if cx.is_word(i, "COUNT") && more > 0 {
                r.count = cx.int(i + 1)?.max(0) as usize;
                r.has_count = r.count > 0;
                i += 1;
            } else if cx.is_word(i, "MAXCOUNT") && more > 0 {
                r.maxcount = Some(at_least(cx, i + 1, 1, "ERR MAXCOUNT must be a positive integer")?);
                i += 1;
            } else if cx.is_word(i, "MAXSIZE") && more > 0 {
                r.maxsize = Some(at_least(cx, i + 1, 1, "ERR MAXSIZE must be a positive integer")?);
                i += 1;
            } else if cx.is_word(i, "STREAMS") && more > 0 {
                if !more.is_multiple_of(2) {
                    return Err(unbalanced(is_group_command));
                }
                (r.keys, r.ids) = args[i + 1..].split_at(more / 2);
                break;
            } else if cx.is_word(i, "GROUP") && more > 1 {
                only_of_groups("GROUP", is_group_command)?;
                r.group = Some((args[i + 1], args[i + 2]));
                i += 2;
            } else if cx.is_word(i, "CLAIM") && more > 0 {
                only_of_groups("CLAIM", is_group_command)?;
                r.claim_ms = Some(parse_claim(cx, i + 1)?);
                i += 1;
            } else if cx.is_word(i, "NOACK") {
                only_of_groups("NOACK", is_group_command)?;
                r.is_noack = true;
            } else if cx.is_word(i, "SETTLED") && !is_group_command && cx.keys.regions.is_some() {
                r.is_settled = true;
            } else {
                return Err(Error::Syntax);
            }
            i += 1;
        }
        if r.keys.is_empty() {
            return Err(Error::Syntax);
        }
        if r.maxcount.is_some_and(|max| max < r.count) {
            return Err(Error::text("ERR MAXCOUNT must be greater than or equal to COUNT"));
        }
        Ok(r)
    }

    fn budget(&self, out: &Reply) -> Budget {
        Budget {
            entries: self.maxcount.unwrap_or(usize::MAX),
            bytes: self.maxsize.unwrap_or(usize::MAX),
            start: out.len(),
            is_begun: false,
        }
    }

    /// Entries of each stream.
    fn count(&self) -> usize {
        if self.count == 0 { usize::MAX } else { self.count }
    }

    /// Waits, or answers that there is nothing. `ids`: what the ids among the arguments mean from now on. `look_ms`: when
    /// to run the command again although nothing changed.
    fn wait(&self, cx: &mut Cx, ids: Option<Vec<Vec<u8>>>, look_ms: Option<u64>) {
        let Some(mut timeout_ms) = self.block_ms else { return cx.out.null_array() };
        let mut args: Vec<Vec<u8>> = cx.args.iter().map(|a| a.to_vec()).collect();
        let look_ms = look_ms.filter(|ms| timeout_ms == 0 || *ms < timeout_ms);
        if let Some(look_ms) = look_ms {
            // The time that is left then; 0 is for ever.
            let left_ms = if timeout_ms == 0 { 0 } else { timeout_ms - look_ms };
            args[self.block_at] = left_ms.to_string().into_bytes();
            timeout_ms = look_ms;
        }
        if let Some(ids) = ids {
            args.truncate(cx.args.len() - ids.len());
            args.extend(ids);
        }
        if !self.has_count {
            let count = self.maxcount.map_or(COUNT_AFTER_WAIT, |max| max.min(COUNT_AFTER_WAIT));
            args.splice(1..1, [b"COUNT".to_vec(), count.to_string().into_bytes()]);
        }
        let request = WaitRequest {
            keys: self.keys.iter().map(|k| k.to_vec()).collect(),
            timeout_ms,
            args: Some(args),
            ends_on_error: self.group.is_some(),
            runs_again: look_ms.is_some(),
        };
        cx.block_with(request, Nothing::Array);
    }
}

fn unbalanced(is_group_command: bool) -> Error {
    let (name, ids) = if is_group_command { ("xreadgroup", " or '>'") } else { ("xread", ", '+', or '$'") };
    Error::err(&format!(
        "Unbalanced '{name}' list of streams: for each stream key an ID{ids} must be specified."
    ))
}

fn only_of_groups(option: &str, is_group_command: bool) -> Result<(), Error> {
    if is_group_command {
        return Ok(());
    }
    Err(Error::err(&format!(
        "The {option} option is only supported by XREADGROUP. You called XREAD instead."
    )))
}

/// A time to wait in milliseconds; 0: for ever.
fn parse_block(cx: &Cx, at: usize) -> Result<u64, Error> {
    let ms = parse_i64(cx.args[at]).ok_or(Error::text("ERR timeout is not an integer or out of range"))?;
    if ms < 0 {
        return Err(Error::TimeoutNegative);
    }
    if ms > i64::MAX - cx.keys.now_ms {
        return Err(Error::TimeoutOutOfRange);
    }
    Ok(ms as u64)
}

/// The time for which an entry must have been idle, in milliseconds.
fn parse_claim(cx: &Cx, at: usize) -> Result<i64, Error> {
    match parse_i64(cx.args[at]) {
        None => Err(Error::text("ERR min-idle-time is not an integer or out of range")),
        Some(..0) => Err(Error::text("ERR min-idle-time must be a positive integer")),
        Some(ms) => Ok(ms),
    }
}

/// What the reply may still have, over all streams.
struct Budget {
    entries: usize,
    bytes: usize,
    /// Where the reply began.
    start: usize,
    is_begun: bool,
}

impl Budget {
    fn is_spent(&self) -> bool {
        self.entries == 0
    }

    /// Writes an entry. False: it is one too many and was taken back. The first one always fits, so that a reader gets on.
    fn write(&mut self, out: &mut Reply, entry: impl FnOnce(&mut Reply)) -> bool {
        if self.is_spent() {
            return false;
        }
        let before = out.len();
        entry(out);
        if self.is_begun && out.len() - self.start > self.bytes {
            out.truncate(before);
            self.entries = 0;
            return false;
        }
        self.is_begun = true;
        self.entries -= 1;
        true
    }
}

/// The reply's head and the streams in it: pairs in RESP2, a map in RESP3.
struct Answer {
    mark: usize,
    streams: usize,
    /// Where the last stream began.
    last: usize,
}

impl Answer {
    fn begin(out: &Reply) -> Answer {
        Answer { mark: out.mark(), streams: 0, last: 0 }
    }
    fn stream(&mut self, out: &mut Reply, key: &[u8]) {
        self.streams += 1;
        self.last = out.len();
        if !out.is_resp3() {
            out.array(2);
        }
        out.bulk(key);
    }
    /// Takes back the last stream, of which there is nothing to tell.
    fn forget_stream(&mut self, out: &mut Reply) {
        self.streams -= 1;
        out.truncate(self.last);
    }
    /// False: there is nothing to answer.
    fn end(self, out: &mut Reply) -> bool {
        match (self.streams, out.is_resp3()) {
            (0, _) => return false,
            (n, true) => out.map_at(self.mark, n),
            (n, false) => out.array_at(self.mark, n),
        }
        true
    }
}

fn xread(cx: &mut Cx) -> Result<(), Error> {
    let request = Request::parse(cx, false)?;
    let mut ids = Vec::with_capacity(request.ids.len());
    for (key, text) in request.keys.iter().zip(request.ids) {
        let log = cx.keys.read_as::<Stream>(key)?.map(|stream| &stream.log);
        ids.push(match *text {
            b"$" if request.is_settled => last_settled(cx, key)?,
            b"+" if request.is_settled => last_settled(cx, key)?.prev().unwrap_or_default(),
            b"$" => log.map_or(StreamId::MIN, |log| log.last_id),
            // Redis 7.4: the last entry there is.
            b"+" => log.map_or(StreamId::MIN, |log| log.top_id().and_then(StreamId::prev).unwrap_or(log.last_id)),
            b">" => {
                return Err(Error::text(
                    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
                ));
            }
            text => parse_id(text, 0)?,
        });
    }
    check_repeated_keys(cx, request.keys)?;
    let (mut answer, mut budget) = (Answer::begin(cx.out), request.budget(cx.out));
    let limit = cx.keys.size_limit;
    for (key, id) in request.keys.iter().zip(&ids) {
        if budget.is_spent() {
            break;
        }
        let until = if request.is_settled { settled_until(cx.keys, key, *id) } else { StreamId::MAX };
        let Some(stream) = held::<Stream>(cx.keys, key)? else { continue };
        let from = id.next().filter(|_| stream.log.top_id().is_some_and(|top| top > *id));
        let Some(from) = from else { continue };
        answer.stream(cx.out, key);
        let (mark, mut n) = (cx.out.mark(), 0);
        for entry in stream.log.range(from, until).take(request.count()) {
            if !budget.write(cx.out, |out| reply_entry(out, entry)) {
                break;
            }
            n += 1;
            limit.check(n)?;
        }
        match n {
            0 => answer.forget_stream(cx.out),
            n => cx.out.array_at(mark, n),
        }
    }
    if !answer.end(cx.out) {
        let look_ms = request.is_settled.then_some(SETTLED_LOOK_MS);
        request.wait(cx, Some(ids.iter().map(|id| id.text().to_vec()).collect()), look_ms);
    }
    Ok(())
}

/// The last entry that XREAD with SETTLED would give; `0-0` where there is none.
fn last_settled(cx: &mut Cx, key: &[u8]) -> Result<StreamId, Error> {
    let until = settled_until(cx.keys, key, StreamId::MIN);
    let last =
        held::<Stream>(cx.keys, key)?.and_then(|stream| stream.log.range_rev(StreamId::MIN, until).next());
    Ok(last.map_or(StreamId::MIN, |entry| entry.id))
}

/// A stream may stand in the reply as often as it is named.
fn check_repeated_keys(cx: &mut Cx, keys: &[&[u8]]) -> Result<(), Error> {
    if keys.len() < 3 {
        return Ok(());
    }
    let (mut seen, mut bytes) = (BTreeSet::new(), 0);
    for key in keys.iter().filter(|key| !seen.insert(**key)) {
        bytes += held::<Stream>(cx.keys, key)?.map_or(0, Stream::heap_bytes);
    }
    cx.keys.budget().expect_bytes(bytes)
}

/// What a consumer wants of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Want {
    /// What no consumer of the group has got yet.
    New,
    /// What it has got after this id and not acknowledged.
    History(StreamId),
}

fn parse_want(text: &[u8]) -> Result<Want, Error> {
    match text {
        b">" => Ok(Want::New),
        b"$" => Err(Error::text(
            "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.",
        )),
        b"+" => Err(Error::text(
            "ERR The + ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The + ID would just return an empty result set.",
        )),
        text => Ok(match parse_id(text, 0)? {
            StreamId::MAX => Want::New,
            id => Want::History(id),
        }),
    }
}

fn xreadgroup(cx: &mut Cx) -> Result<(), Error> {
    let request = Request::parse(cx, true)?;
    // Nothing is replayed as it came, waiting and errors included.
    cx.replay_nothing();
    let Some((group, consumer)) = request.group else {
        return Err(Error::text("ERR Missing GROUP option for XREADGROUP"));
    };
    let mut wants = Vec::with_capacity(request.ids.len());
    for (key, text) in request.keys.iter().zip(request.ids) {
        check_group(cx, key, group)?;
        wants.push(parse_want(text)?);
    }
    check_repeated_keys(cx, request.keys)?;
    if cx.keys.is_probe {
        cx.out.ok();
        return Ok(());
    }
    let (mut answer, mut budget) = (Answer::begin(cx.out), request.budget(cx.out));
    let mut look_ms = None;
    for (key, want) in request.keys.iter().zip(wants) {
        let notes = StreamNotes::of_group(cx.keys, key, group)?;
        if budget.is_spent() {
            note_attempt(cx, key, (group, consumer), notes)?;
            continue;
        }
        let Some(stream) = held::<Stream>(cx.keys, key)? else { continue };
        let last = stream.group(group).map_or(StreamId::MAX, |g| g.last_id);
        let has_new = stream.log.top_id().is_some_and(|top| top > last)
            || notes.as_ref().is_some_and(|notes| notes.late(group, &stream.log).next().is_some());
        if want == Want::New && !has_new {
            let due_ms =
                request.claim_ms.map(|min_idle_ms| idle_in(cx, key, group, min_idle_ms)).transpose()?;
            if due_ms != Some(0) {
                look_ms = due_ms.into_iter().chain(look_ms).min();
                note_attempt(cx, key, (group, consumer), notes)?;
                continue;
            }
        }
        answer.stream(cx.out, key);
        if !read_for(cx, key, (group, consumer), want, &request, &mut budget, notes)? {
            answer.forget_stream(cx.out);
        }
    }
    if !answer.end(cx.out) {
        request.wait(cx, None, look_ms);
    }
    Ok(())
}

/// Time in ms until an entry may be claimed; 0: there is one now. At most the time for which an entry must be idle, since
/// others may get entries meanwhile.
fn idle_in(cx: &mut Cx, key: &[u8], group: &[u8], min_idle_ms: i64) -> Result<u64, Error> {
    /// As often as Redis looks.
    const LOOK_MS: u64 = 100;
    let now_ms = cx.keys.now_ms;
    let first = cx.keys.update(key, |stream: &mut Stream| {
        stream.with_group(group, |log, group| {
            if group.released().any(|id| log.contains(id)) {
                return Some(i64::MIN);
            }
            group.deliveries().find(|(_, id)| log.contains(*id)).map(|(ms, _)| ms)
        })
    })?;
    // It was opened for a change, and none of its items has changed.
    cx.keys.note_written(key, None::<&[u8]>);
    let wait_ms = |ms: i64| (ms as u64).max(LOOK_MS);
    Ok(match first.flatten().flatten().map(|ms| ms.saturating_add(min_idle_ms).saturating_sub(now_ms)) {
        None => wait_ms(min_idle_ms),
        Some(..=0) => 0,
        Some(left_ms) => wait_ms(left_ms.min(min_idle_ms)),
    })
}

/// The group must be there. One that waited for it is told otherwise than one that comes.
fn check_group(cx: &mut Cx, key: &[u8], group: &[u8]) -> Result<(), Error> {
    match cx.keys.read_as::<Stream>(key)?.and_then(|stream| stream.group(group)) {
        Some(_) => Ok(()),
        None => Err(no_group(key, group, " in XREADGROUP with GROUP option")),
    }
}

/// A consumer that finds nothing to read is known and seen all the same.
fn note_attempt(
    cx: &mut Cx,
    key: &[u8],
    (name, consumer): (&[u8], &[u8]),
    notes: Option<StreamNotes>,
) -> Result<(), Error> {
    if cx.is_resumed {
        return Ok(());
    }
    let now_ms = cx.keys.now_ms;
    let is_created = cx.keys.update(key, |stream: &mut Stream| {
        stream.with_group(name, |_, group| super::see_consumer(group, consumer, now_ms).1)
    })? == Some(Some(true));
    // Other regions are told only of a new consumer.
    cx.keys.note_written(key, None::<&[u8]>);
    if is_created {
        if let Some(mut notes) = notes {
            notes.consumer(name, consumer);
            notes.end(cx.keys);
        }
        group_changed(cx.keys, key, "xgroup-createconsumer");
        replay_consumer(cx, key, name, consumer);
    }
    Ok(())
}

/// What reading for a group has done to it.
struct Effects {
    is_created: bool,
    /// Entries that now wait for the consumer's acknowledgement.
    delivered: Vec<Delivered>,
    /// New entries among those that were replied.
    new: usize,
    last_id: StreamId,
    entries_read: Option<i64>,
}

struct Delivered {
    id: StreamId,
    deliveries: u64,
    /// The group's last id at that time.
    last_id: StreamId,
}

/// Replies with what a consumer wants of a stream. False: with nothing, since there is no more room.
fn read_for(
    cx: &mut Cx,
    key: &[u8],
    (group, consumer): (&[u8], &[u8]),
    want: Want,
    request: &Request,
    budget: &mut Budget,
    mut notes: Option<StreamNotes>,
) -> Result<bool, Error> {
    let (out, now_ms) = (&mut *cx.out, cx.keys.now_ms);
    let (mut is_any, mut delivered, mut new) = (true, Vec::new(), 0);
    let (name, mut last_new) = (group, None);
    let is_on_copies = cx.keys.is_for_all_nodes && cx.keys.cluster.is_none();
    let effects = cx.keys.update(key, |stream: &mut Stream| {
        stream.with_group(name, |log, group| {
            let (owner, is_created) = super::see_consumer(group, consumer, now_ms);
            match want {
                Want::New => {
                    let mark = out.mark();
                    let mut reading =
                        Reading { out, log, group, owner, now_ms, budget, delivered: &mut delivered };
                    let claimed = request.claim_ms.map_or(0, |ms| reading.claim(ms, request.count()));
                    let count = request.count() - claimed;
                    (new, last_new) = match &notes {
                        None => reading.read_new(request, count, std::iter::empty()),
                        Some(notes) => reading.read_new(request, count, notes.late(name, log)),
                    };
                    is_any = claimed + new > 0;
                    out.array_at(mark, claimed + new);
                    if !delivered.is_empty() {
                        group.by_id_mut(owner).active_ms = now_ms;
                    }
                }
                Want::History(after) => {
                    let mut reading =
                        Reading { out, log, group, owner, now_ms, budget, delivered: &mut delivered };
                    is_any = reading.read_history(after, request.count(), is_on_copies);
                }
            }
            if let Some(notes) = &mut notes {
                if is_created {
                    notes.consumer(name, consumer);
                }
                notes.pending(name, delivered.iter().map(|delivered| delivered.id));
                last_new.into_iter().for_each(|id| notes.has_read(name, group, log, id));
            }
            let (last_id, entries_read) = (group.last_id, group.entries_read);
            Effects { is_created, delivered, new, last_id, entries_read }
        })
    })?;
    let effects = effects.flatten().expect("the group was there");
    notes.into_iter().for_each(|notes| notes.end(cx.keys));
    cx.keys.changed_quietly(key, 1);
    if effects.is_created {
        group_changed(cx.keys, key, "xgroup-createconsumer");
        if effects.delivered.is_empty() {
            replay_consumer(cx, key, group, consumer);
        }
    }
    for Delivered { id, deliveries, last_id } in effects.delivered {
        let consumer = consumer.to_vec();
        replay_claim(cx, key, group, &Claim { id, consumer, delivered_ms: now_ms, deliveries, last_id });
    }
    if effects.new > 0 {
        // Redis leaves it at the claims, whose LASTID does not carry the counter: a replica's lag is then wrong.
        replay_position(cx, key, group, effects.last_id, effects.entries_read);
    }
    Ok(is_any)
}

/// A consumer that gets entries to work on.
struct Reading<'r, 's> {
    out: &'r mut Reply,
    log: &'s Log,
    group: &'r mut Group,
    owner: ConsumerId,
    now_ms: i64,
    budget: &'r mut Budget,
    delivered: &'r mut Vec<Delivered>,
}

impl<'s> Reading<'_, 's> {
    /// Takes over at most `count` entries that have been idle for long enough; returns how many.
    fn claim(&mut self, min_idle_ms: i64, count: usize) -> usize {
        let until_ms = self.now_ms.saturating_sub(min_idle_ms);
        // Those that are no longer in the stream stay as they are, as in Redis.
        let idle = self.group.claimable(until_ms).filter(|id| self.log.contains(*id));
        let idle: Vec<StreamId> = idle.take(count.min(self.budget.entries)).collect();
        let mut claimed = 0;
        for id in idle {
            let before = *self.group.pending(id).expect("it is pending");
            let idle_ms = self.now_ms.saturating_sub(before.delivered_ms).max(0);
            if !self.reply(id, Some((idle_ms, before.deliveries))) {
                break;
            }
            self.assign(id, before.deliveries_after_next());
            claimed += 1;
        }
        claimed
    }

    /// Delivers at most `count` entries that the group has not got; returns how many, and the last one.
    /// `late`: those that have come from another region when the group had passed their place.
    fn read_new(
        &mut self,
        request: &Request,
        count: usize,
        late: impl Iterator<Item = Entry<'s>>,
    ) -> (usize, Option<StreamId>) {
        let (log, mut new, mut last) = (self.log, 0, None);
        let ahead = self.group.last_id.next().into_iter().flat_map(|from| log.range(from, StreamId::MAX));
        for entry in late.chain(ahead).take(count) {
            let id = entry.id;
            if !self.reply_entry(entry, request.claim_ms.map(|_| (0, 0))) {
                break;
            }
            if id <= self.group.last_id {
                self.group.entries_read = self.group.entries_read.map(|read| read.saturating_add(1));
            }
            self.group.advance(self.log, id);
            (new, last) = (new + 1, Some(id));
            if !request.is_noack {
                // It may have an owner already: SETID sets groups back.
                self.assign(id, 1);
            }
        }
        (new, last)
    }

    /// Shows a consumer what it has not acknowledged, as a further delivery. False: there is no more room.
    // Redis 7.0: neither time nor number of such deliveries is replayed. The owner of a router's copy needs them, though.
    fn read_history(&mut self, after: StreamId, count: usize, is_replayed: bool) -> bool {
        let from = after.next().expect("the greatest id means new entries");
        let ids = Vec::from_iter(
            self.group.by_id(self.owner).pending_from(from).take(count.min(self.budget.entries)),
        );
        let (mark, mut n) = (self.out.mark(), 0);
        for &id in &ids {
            let entry = self.log.get(id);
            let is_there = entry.is_some();
            let is_written = self.budget.write(self.out, |out| match entry {
                Some(entry) => reply_entry(out, entry),
                None => {
                    out.array(2);
                    reply_id(out, id);
                    out.null_array();
                }
            });
            if !is_written {
                break;
            }
            n += 1;
            if is_there && is_replayed {
                self.assign(id, self.group.pending(id).expect("it is pending").deliveries_after_next());
            } else if is_there {
                self.group.redeliver(id, self.now_ms);
            }
        }
        self.out.array_at(mark, n);
        n > 0 || ids.is_empty()
    }

    fn reply(&mut self, id: StreamId, delivery: Option<(i64, u64)>) -> bool {
        let entry = self.log.get(id).expect("it is in the stream");
        self.reply_entry(entry, delivery)
    }

    /// Replies with an entry; with CLAIM also with the time since its last delivery and the number of deliveries.
    fn reply_entry(&mut self, entry: Entry<'_>, delivery: Option<(i64, u64)>) -> bool {
        self.budget.write(self.out, |out| match delivery {
            None => reply_entry(out, entry),
            Some((idle_ms, deliveries)) => {
                out.array(4);
                reply_id_and_fields(out, entry);
                out.int(idle_ms);
                out.int(deliveries as i64);
            }
        })
    }

    fn assign(&mut self, id: StreamId, deliveries: u64) {
        let (owner, delivered_ms) = (Some(self.owner), self.now_ms);
        self.group.assign(id, Pending { owner, delivered_ms, deliveries });
        self.delivered.push(Delivered { id, deliveries, last_id: self.group.last_id });
    }
}

pub static COMMANDS: &[Command] = &[XREAD, XREADGROUP];

#[cfg(test)]
mod tests {
    use crate::testing::{Runner, run};
    use crate::{Outcome, Session};

    const X1: &str = "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n1-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n";
    const GROUP: &[&str] = &["XADD s 1 f v", "XGROUP CREATE s g 0"];

    fn letters(r: &Runner) -> Vec<(u64, String)> {
        std::mem::take(&mut *r.letters.0.lock().unwrap())
    }

    #[test]
    fn reading_on_from_an_id() {
        assert_eq!(run(&["XADD s 1 f v", "XREAD STREAMS s 0"]), X1);
        assert_eq!(run(&["XADD s 1 f v", "XADD s 2 f v", "XREAD COUNT 1 STREAMS s t 0 0"]), X1);
        assert_eq!(run(&["XADD s 1 f v", "XREAD STREAMS s 1"]), "*-1\r\n");
        assert_eq!(run(&["XADD s 1 f v", "XREAD STREAMS s $"]), "*-1\r\n");
        assert_eq!(run(&["XADD s 1 f v", "XREAD STREAMS s +"]), X1);
        let mut r = Runner::default();
        r.session.is_resp3 = true;
        r.run("XADD s 1 f v");
        assert_eq!(r.run("XREAD STREAMS s 0"), X1.replacen("*1\r\n*2\r\n", "%1\r\n", 1));
        assert_eq!(r.run("XREAD STREAMS s 1"), "_\r\n");
    }

    #[test]
    fn what_reading_refuses() {
        for (line, error) in [
            (
                "XREAD STREAMS a b 0",
                "Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified.",
            ),
            ("XREAD COUNT 1 STREAMS", "syntax error"),
            ("XREAD COUNT x STREAMS s 0", "value is not an integer or out of range"),
            ("XREAD BLOCK x STREAMS s 0", "timeout is not an integer or out of range"),
            ("XREAD BLOCK -1 STREAMS s 0", "timeout is negative"),
            (
                "XREAD NOACK STREAMS s 0",
                "The NOACK option is only supported by XREADGROUP. You called XREAD instead.",
            ),
            (
                "XREAD GROUP g c STREAMS s 0",
                "The GROUP option is only supported by XREADGROUP. You called XREAD instead.",
            ),
            ("XREADGROUP COUNT 1 BLOCK 1 STREAMS s >", "Missing GROUP option for XREADGROUP"),
        ] {
            assert_eq!(run(&[line]), format!("-ERR {error}\r\n"), "{line}");
        }
        assert_eq!(
            run(&["XREADGROUP GROUP g c STREAMS s >"]),
            "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n"
        );
    }

    #[test]
    fn keys_are_found_behind_operands_that_look_like_the_word() {
        let mut r = Runner::default();
        r.all(&["XADD {a}s 1 f v", "XGROUP CREATE {a}s streams 0"]);
        let reply = r.run("XREADGROUP COUNT 1 GROUP streams STREAMS STREAMS {a}s >");
        assert_eq!(reply, X1.replace("$1\r\ns", "$4\r\n{a}s"));
        assert_eq!(
            run(&["XREAD COUNT STREAMS STREAMS s 0"]),
            "-ERR value is not an integer or out of range\r\n"
        );
    }

    #[test]
    fn everybody_who_waits_is_served() {
        let mut r = Runner::default();
        let (mut a, mut b) = (Session::new(2), Session::new(3));
        assert_eq!(r.run_as(&mut a, "XREAD BLOCK 0 STREAMS s $"), "blocked");
        assert_eq!(r.run_as(&mut b, "XREAD BLOCK 0 STREAMS t s 0 0"), "blocked");
        r.run("XADD s 1 f v");
        assert_eq!(letters(&r), [(2, X1.to_string()), (3, X1.to_string())]);
        assert_eq!(r.replayed(), ["XADD s 1 f v"]);
    }

    #[test]
    fn the_place_now_stays_where_it_was_when_the_wait_began() {
        let mut r = Runner::default();
        r.run("XADD s 1 f v");
        let mut a = Session::new(2);
        assert_eq!(r.run_as(&mut a, "XREAD BLOCK 0 STREAMS s $"), "blocked");
        r.all(&["XDEL s 1", "MULTI", "XADD s 2 f v", "XADD s 3 f v", "XDEL s 2", "EXEC"]);
        assert_eq!(letters(&r), [(2, X1.replace("1-0", "3-0"))]);
    }

    #[test]
    fn waiting_for_another_type_goes_on() {
        let mut r = Runner::default();
        let mut a = Session::new(2);
        assert_eq!(r.run_as(&mut a, "XREAD BLOCK 0 STREAMS s $"), "blocked");
        r.all(&["LPUSH s x", "DEL s"]);
        assert_eq!(letters(&r), []);
        r.run("XADD s 1 f v");
        assert_eq!(letters(&r), [(2, X1.to_string())]);
    }

    #[test]
    fn a_transaction_does_not_wait() {
        let mut r = Runner::default();
        assert_eq!(r.all(&["MULTI", "XREAD BLOCK 0 STREAMS s $", "EXEC"]), "*1\r\n*-1\r\n");
    }

    #[test]
    fn a_group_reads_each_entry_once() {
        let mut r = Runner::default();
        r.all(GROUP);
        r.replayed();
        assert_eq!(r.run("XREADGROUP GROUP g c STREAMS s >"), X1);
        assert_eq!(r.run("XREADGROUP GROUP g d STREAMS s >"), "*-1\r\n");
        assert_eq!(
            r.replayed(),
            [
                "XCLAIM s g c 0 1-0 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 1-0; \
              XGROUP SETID s g 1-0 ENTRIESREAD 1",
                "XGROUP CREATECONSUMER s g d"
            ]
        );
        assert_eq!(r.run("XREADGROUP GROUP g c STREAMS s 0"), X1);
        assert_eq!(r.replayed(), [""; 0]);
        r.run("XDEL s 1");
        let gone = "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n1-0\r\n*-1\r\n";
        assert_eq!(r.run("XREADGROUP GROUP g c STREAMS s 0"), gone);
        assert_eq!(r.run("XREADGROUP GROUP g new STREAMS s 0"), "*1\r\n*2\r\n$1\r\ns\r\n*0\r\n");
        assert_eq!(r.replayed(), ["XDEL s 1", "XGROUP CREATECONSUMER s g new"]);
    }

    #[test]
    fn reading_without_acknowledgement_leaves_nothing_pending() {
        let mut r = Runner::default();
        r.all(GROUP);
        r.replayed();
        assert_eq!(r.run("XREADGROUP GROUP g c NOACK STREAMS s >"), X1);
        assert_eq!(r.replayed(), ["XGROUP CREATECONSUMER s g c; XGROUP SETID s g 1-0 ENTRIESREAD 1"]);
        assert_eq!(r.run("XPENDING s g"), "*4\r\n:0\r\n$-1\r\n$-1\r\n*-1\r\n");
    }

    /// Ids, times idle and numbers of deliveries in a reply with CLAIM.
    fn claimed(reply: &str) -> String {
        let entries = reply.split("*4\r\n").filter(|entry| entry.starts_with("$3\r\n")).map(|entry| {
            let words: Vec<&str> = entry.split("\r\n").collect();
            format!("{}{}{}", words[1], words[7], words[8])
        });
        entries.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_consumer_takes_over_what_others_had_for_long() {
        let mut r = Runner::default();
        for n in 1..=5 {
            r.run(&format!("XADD s {n} f v"));
        }
        r.run("XGROUP CREATE s g 0");
        r.run("XREADGROUP GROUP g a COUNT 3 STREAMS s >");
        r.run("XDEL s 2");
        r.now_ms += 10;
        r.run("XCLAIM s g a 0 1 JUSTID");
        r.now_ms += 10;
        r.replayed();
        let read = |r: &mut Runner, rest: &str| claimed(&r.run(&format!("XREADGROUP GROUP g b {rest}")));
        assert_eq!(read(&mut r, "CLAIM 20 COUNT 2 STREAMS s >"), "3-0:20:1 4-0:0:0");
        assert_eq!(
            r.replayed(),
            ["XCLAIM s g b 0 3-0 TIME 1700000000020 RETRYCOUNT 2 FORCE JUSTID LASTID 3-0; \
              XCLAIM s g b 0 4-0 TIME 1700000000020 RETRYCOUNT 1 FORCE JUSTID LASTID 4-0; \
              XGROUP SETID s g 4-0 ENTRIESREAD 4"]
        );
        r.run("XNACK s g FAIL IDS 1 4");
        assert_eq!(read(&mut r, "CLAIM 0 NOACK STREAMS s >"), "4-0:1700000000020:1 1-0:10:1 3-0:0:2 5-0:0:0");
        assert_eq!(r.run("XREADGROUP GROUP g b CLAIM 1 STREAMS s >"), "*-1\r\n");
        assert!(r.run("XPENDING s g").starts_with("*4\r\n:4\r\n"));
        for (line, error) in [
            (
                "XREAD CLAIM 1 STREAMS s 0",
                "The CLAIM option is only supported by XREADGROUP. You called XREAD instead.",
            ),
            ("XREADGROUP GROUP g b CLAIM x STREAMS s >", "min-idle-time is not an integer or out of range"),
            ("XREADGROUP GROUP g b CLAIM -1 STREAMS s >", "min-idle-time must be a positive integer"),
        ] {
            assert_eq!(r.run(line), format!("-ERR {error}\r\n"), "{line}");
        }
    }

    #[test]
    fn who_waits_for_idle_entries_looks_again_when_there_may_be_one() {
        let mut r = Runner::default();
        r.all(GROUP);
        r.run("XREADGROUP GROUP g a STREAMS s >");
        r.now_ms += 400;
        let waits = |r: &mut Runner, rest: &str| {
            let line = format!("XREADGROUP GROUP g b {rest}");
            let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let Outcome::Blocked(waiter) = r.answer(&args).0 else { panic!("it waits") };
            let left = String::from_utf8(waiter.args()[7].clone()).unwrap();
            (waiter.timeout_ms, waiter.runs_again, left)
        };
        assert_eq!(waits(&mut r, "BLOCK 0 CLAIM 1000 STREAMS s >"), (600, true, "0".into()));
        assert_eq!(waits(&mut r, "BLOCK 900 CLAIM 1000 STREAMS s >"), (600, true, "300".into()));
        assert_eq!(waits(&mut r, "BLOCK 500 CLAIM 1000 STREAMS s >"), (500, false, "500".into()));
        // Others may get entries while it waits.
        r.run("XACK s g 1");
        assert_eq!(waits(&mut r, "BLOCK 0 CLAIM 5000 STREAMS s >"), (5000, true, "0".into()));
        assert_eq!(waits(&mut r, "BLOCK 0 CLAIM 0 STREAMS s >"), (100, true, "0".into()));
    }

    #[test]
    fn replies_have_limits_over_all_streams() {
        let mut r = Runner::default();
        for key in ["a", "b", "c"] {
            (1..=3).for_each(|n| drop(r.run(&format!("XADD {key} {n} f v"))));
            r.run(&format!("XGROUP CREATE {key} g 0"));
        }
        let full = "XREAD STREAMS a b c 0 0 0";
        let ids = |reply: String| reply.matches("-0\r\n").count();
        assert_eq!(ids(r.run(full)), 9);
        let reply = r.run("XREAD COUNT 2 MAXCOUNT 3 STREAMS a b c 0 0 0");
        assert!(ids(reply.clone()) == 3 && !reply.contains("\r\nc\r\n"), "{reply}");
        assert_eq!(r.run("XREAD MAXSIZE 1 STREAMS a b c 0 0 0"), r.run("XREAD COUNT 1 STREAMS a 0"));
        assert_eq!(r.run("XREADGROUP GROUP g x MAXCOUNT 3 STREAMS a b c > > >"), r.run("XREAD STREAMS a 0"));
        assert_eq!(
            r.run("XREADGROUP GROUP g x MAXSIZE 1 STREAMS a b c 1 > >"),
            r.run("XREAD COUNT 1 STREAMS a 1")
        );
        assert!(r.run("XPENDING b g").starts_with("*4\r\n:0\r\n"));
        for (line, error) in [
            ("XREAD MAXCOUNT 0 STREAMS a 0", "MAXCOUNT must be a positive integer"),
            ("XREAD MAXSIZE -1 STREAMS a 0", "MAXSIZE must be a positive integer"),
            ("XREAD MAXCOUNT 1 COUNT 2 STREAMS a 0", "MAXCOUNT must be greater than or equal to COUNT"),
        ] {
            assert_eq!(r.run(line), format!("-ERR {error}\r\n"), "{line}");
        }
    }

    #[test]
    fn one_consumer_that_waits_gets_a_new_entry() {
        let mut r = Runner::default();
        r.all(&["XGROUP CREATE s g $ MKSTREAM"]);
        let (mut a, mut b) = (Session::new(2), Session::new(3));
        assert_eq!(r.run_as(&mut a, "XREADGROUP GROUP g a BLOCK 0 STREAMS s >"), "blocked");
        assert_eq!(r.run_as(&mut b, "XREADGROUP GROUP g b BLOCK 0 STREAMS s >"), "blocked");
        r.replayed();
        r.run("XADD s 1 f v");
        assert_eq!(letters(&r), [(2, X1.to_string())]);
        assert_eq!(
            r.replayed(),
            [
                "XADD s 1 f v",
                "XCLAIM s g a 0 1-0 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 1-0; \
              XGROUP SETID s g 1-0 ENTRIESREAD 1"
            ]
        );
        r.run("XGROUP DESTROY s g");
        let gone = "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n";
        assert_eq!(letters(&r), [(3, gone.to_string())]);
    }

    #[test]
    fn who_waits_for_a_group_learns_that_its_stream_is_gone() {
        for end in ["DEL s", "SET s x", "FLUSHALL", "FLUSHDB", "RENAME s t", "PEXPIREAT s 1"] {
            let mut r = Runner::default();
            r.all(&["XGROUP CREATE s g $ MKSTREAM"]);
            let mut a = Session::new(2);
            assert_eq!(r.run_as(&mut a, "XREADGROUP GROUP g a BLOCK 0 STREAMS s >"), "blocked");
            r.run(end);
            let gone = r.run("XREADGROUP GROUP g a STREAMS s >");
            assert!(gone.starts_with(if end == "SET s x" { "-WRONGTYPE" } else { "-NOGROUP" }), "{gone}");
            assert_eq!(letters(&r), [(2, gone)], "{end}");
        }
    }
}
