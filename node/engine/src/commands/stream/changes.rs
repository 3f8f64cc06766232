//! CHANGES APPLY: adds a batch of a change feed to its stream. It is a write like any other, and is replayed as XADD and XTRIM, with a
//! piece for the positions (C4).

use super::add::{xadd, xtrim};
use crate::commands::collection::held;
use crate::execute::command_context::{Cx, Replay, Waiting};
use crate::execute::locks::Place;
use crate::feeds::{Catalogue, ChangeFeed, Feeds};
use crate::keys::SizeLimit;
use crate::slot_state::piece;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use crate::{Args, Error};
use changes::{Arrival, Batch, Entry, Piece, Position};
use proto::{ClusterView, Slot};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;
use storage::{Stream, StreamId};

pub const APPLY: Command = Command {
    name: "apply",
    summary: "An internal command: entries of a change feed for its stream.",
    group: Group::Server,
    since: "7.0.0",
    complexity: "O(N) where N is the number of entries.",
    arity: -4,
    flags: flag::WRITE
        | flag::DENYOOM
        | flag::ADMIN
        | flag::NOSCRIPT
        | flag::NO_MULTI
        | flag::SKIP_MONITOR
        | flag::SKIP_SLOWLOG,
    keys: &[KeySpec::one(2, key::RW | key::UPDATE)],
    args: &[Arg::key("stream", 0), Arg::string("batch").multiple()],
    run: Handler::Keys(apply),
    ..Command::BASE
};

const DAMAGED: Error = Error::text("ERR The batch is damaged, or is of a later release");
pub const NEEDS_HOME: &str =
    "With regions the stream of a feed needs a home: add a pattern for its key to region-home";

/// Of a batch: a choice, for entries without values, which take longest.
const BYTES_PER_ELEMENT: usize = 8;
/// Feeds whose positions a node keeps although they are not defined. Each takes up to 0.6 MB.
const REMOVED_FEEDS_MAX: usize = 256;

/// The reply: this node, and the version at which it became the primary.
pub fn receiver(view: Option<&ClusterView>) -> String {
    view.map_or_else(|| "OK".into(), |view| format!("{} {}", view.myself, view.me().config_epoch))
}

/// A long batch comes in several arguments.
fn apply(cx: &mut Cx) -> Result<(), Error> {
    let (key, parts) = (cx.args[2], &cx.args[3..]);
    let feeds =
        cx.keys.engine.feed.slot_state().feeds.ok_or(Error::text("ERR This engine has no change feeds"))?;
    cx.keys.size_limit.check(parts.iter().map(|part| part.len()).sum::<usize>() / BYTES_PER_ELEMENT)?;
    let bytes = if let [whole] = parts { Cow::Borrowed(*whole) } else { Cow::Owned(parts.concat()) };
    let batch = Batch::read(&bytes).map_err(|_| DAMAGED)?;
    if batch.feed.db != cx.keys.db || batch.feed.stream(batch.part) != key {
        return Err(Error::text("ERR The batch is for another stream"));
    }
    let catalogue = feeds.catalogue();
    if catalogue.removed().len() >= REMOVED_FEEDS_MAX && catalogue.find(&batch.feed).is_none() {
        return Err(Error::text("TRYAGAIN Too many feeds were removed a short time ago"));
    }
    cx.keys.set_only_place(Place::new(key, cx.keys.engine.keyspace.key_ahead(key)));
    open_stream(cx, key)?;
    // The stream of a removed feed may be covered by another.
    let own_feeds = cx.keys.feeds.take();
    let limit = std::mem::replace(&mut cx.keys.size_limit, SizeLimit::NONE);
    let mut receiver_of_batch =
        Receiver { cx, key, feeds, catalogue: &catalogue, feed: &feeds.open(&batch.feed) };
    let result = receiver_of_batch.add_batch(&batch).and_then(|()| receiver_of_batch.trim());
    (cx.keys.feeds, cx.keys.size_limit) = (own_feeds, limit);
    cx.replay_nothing();
    cx.out.simple(&receiver(cx.keys.cluster));
    result
}

/// Has the stream in memory, and refuses what would let an XADD fail.
fn open_stream(cx: &mut Cx, key: &[u8]) -> Result<(), Error> {
    if cx.keys.regions.is_some() && crate::regions::home_of(cx.settings, key).is_none() {
        return Err(Error::err(NEEDS_HOME));
    }
    if held::<Stream>(cx.keys, key)?.is_some_and(|stream| stream.log.last_id.ms == u64::MAX) {
        return Err(Error::text(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ));
    }
    Ok(())
}

struct Receiver<'r, 'a, 'g> {
    cx: &'r mut Cx<'a, 'g>,
    key: &'a [u8],
    feeds: &'r Feeds,
    catalogue: &'r Catalogue,
    feed: &'r ChangeFeed,
}

impl Receiver<'_, '_, '_> {
    fn add_batch(&mut self, batch: &Batch<'_>) -> Result<(), Error> {
        let (mut moved, mut result, mut added) = (Vec::new(), Ok(()), 0);
        for section in &batch.sections {
            let before = match self.feeds.lacks_rule("C4") {
                true => Position { number: section.delivered, ..Position::default() },
                false => self.feed.position(section.slot),
            };
            let mut position = before;
            position.advance(section, self.catalogue.version, |arrival| {
                if result.is_ok() {
                    result = self.add(section.slot, arrival).map(|count| added += count);
                }
            });
            if position != before && result.is_ok() {
                self.feed.set_position(section.slot, position);
                moved.push((section.slot, position));
            }
        }
        self.feed.tally.added.fetch_add(added, Relaxed);
        if !moved.is_empty() {
            let positions = self.feed.piece(Some(Slot::of_key(self.key)), &Piece::Positions(moved));
            piece::push(&mut self.cx.keys.unit, batch.feed.db, &positions);
        }
        result
    }

    /// Returns the number of entries, without gaps.
    fn add(&mut self, slot: Slot, arrival: Arrival<'_>) -> Result<u64, Error> {
        match arrival {
            Arrival::Group(group) => {
                group
                    .numbered()
                    .try_for_each(|(number, entry)| self.add_entry(slot, Some(number), group.at_ms, entry))?;
                Ok(group.count)
            }
            Arrival::Gap(_) if self.feeds.lacks_rule("C6") => Ok(0),
            Arrival::Gap(lost) => {
                let (mut gap, mut fields) = (Entry::UNKNOWN_GAP, Vec::new());
                if let Some(lost) = lost {
                    changes::push_field(&mut fields, b"", b"lost", lost.to_string().as_bytes());
                    gap.fields = &fields;
                }
                self.add_entry(slot, None, self.cx.keys.now_ms.max(0) as u64, gap).map(|()| 0)
            }
        }
    }

    fn add_entry(
        &mut self,
        slot: Slot,
        number: Option<u64>,
        at_ms: u64,
        entry: Entry<'_>,
    ) -> Result<(), Error> {
        if entry.event == b"gap" {
            self.feed.tally.count_loss(&self.feed.tally.gaps, 1, self.cx.keys.now_ms);
        }
        let [mut db_text, mut slot_text, mut number_text, mut at_text] = [itoa::Buffer::new(); 4];
        let mut args = SmallVec::<[&[u8]; 32]>::from_slice(&[b"XADD", self.key, b"*", b"event", entry.event]);
        if let Some(key) = entry.key {
            args.extend_from_slice(&[b"key", key]);
        }
        args.extend_from_slice(&[b"db", db_text.format(self.feed.id.db).as_bytes()]);
        args.extend_from_slice(&[b"slot", slot_text.format(slot.number()).as_bytes()]);
        if let Some(number) = number {
            args.extend_from_slice(&[b"n", number_text.format(number).as_bytes()]);
        }
        args.extend_from_slice(&[b"at", at_text.format(at_ms).as_bytes()]);
        args.extend(entry.words());
        self.run(xadd, &args)
    }

    fn trim(&mut self) -> Result<(), Error> {
        let definition = self.catalogue.definitions.iter().find(|own| own.id == self.feed.id);
        let Some(maxlen @ 1..) = definition.map(|own| own.maxlen) else { return Ok(()) };
        let bytes_max = self.stream_bytes_max();
        let Some(stream) = held::<Stream>(self.cx.keys, self.key)? else { return Ok(()) };
        let len = stream.log.len();
        let kept = maxlen.min(bytes_max / (stream.log.heap_bytes() / len.max(1)).max(1)).max(1);
        // Not each batch pays for a trim.
        if len <= kept + kept / 64 {
            return Ok(());
        }
        if let Some(read) = stream.groups().map(|(_, group)| group.last_id).min() {
            let unread = len - kept - stream.log.range(StreamId::MIN, read).take(len - kept).count();
            self.feed.tally.count_loss(&self.feed.tally.trimmed, unread as u64, self.cx.keys.now_ms);
        }
        self.run(xtrim, &[b"XTRIM", self.key, b"MAXLEN", kept.to_string().as_bytes()])
    }

    /// Streams of feeds are not evicted, so they could take the room of all other keys. When memory is short, those of a node share
    /// half of `maxmemory`.
    fn stream_bytes_max(&self) -> usize {
        let (limit, view) = (self.cx.settings.maxmemory, self.cx.keys.cluster);
        if limit == 0 || self.cx.keys.engine.keyspace.used_bytes() < limit / 2 {
            return usize::MAX;
        }
        let is_here =
            |slot| view.is_none_or(|view| view.owner(slot).is_some_and(|owner| owner.id == view.myself));
        let streams = self.catalogue.defined().iter().flat_map(|feed| &feed.streams);
        (limit / 2) as usize / streams.filter(|(_, slot)| is_here(*slot)).count().max(1)
    }

    /// Runs a command on the stream, and replays it.
    fn run(&mut self, command: fn(&mut Cx) -> Result<(), Error>, args: Args) -> Result<(), Error> {
        let Cx { keys, out, rng, .. } = &mut *self.cx;
        let start = out.len();
        let mut inner = Cx::new(args, keys, out, rng, Waiting::Refused);
        command(&mut inner)?;
        if inner.replay == Replay::AsIs {
            inner.replay(args);
        }
        out.truncate(start);
        // The clients that wait are served once.
        keys.effects.ready.dedup();
        keys.locks.give_way();
        Ok(())
    }
}
