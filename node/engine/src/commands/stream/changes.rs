//! CHANGES APPLY: adds a batch of a change feed to its stream. It is a write like any other, and is replayed as XADD, XTRIM, XDEL and XACK,
//! with a piece for the positions (C4).
//!
//! It runs when memory is full too, because it keeps the stream within its own limits.

use super::add::{xadd, xtrim};
use super::delete::xdel;
use super::group::xack;
use crate::commands::collection::held;
use crate::execute::command_context::{Cx, Replay, Waiting};
use crate::execute::locks::Place;
use crate::feeds::budget::Limits;
use crate::feeds::trim::{self, Gaps, Reader};
use crate::feeds::{Catalogue, ChangeFeed, Feeds};
use crate::keys::SizeLimit;
use crate::slot_state::piece;
use crate::spec::{Arg, Command, Group, Handler, KeySpec, flag, key};
use crate::{Args, Error};
use changes::{Arrival, Batch, Entry, Piece, Position};
use proto::{ClusterView, Slot, lock};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeSet;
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
/// What an entry takes in its stream beside its key and its other fields. Choice: a little more than its numbers need.
const ENTRY_BYTES: usize = 40;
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
    let maxlen = catalogue.definitions.iter().find(|own| own.id == batch.feed).map(|own| own.maxlen);
    // Only the feed's definition allows trimming.
    if maxlen.is_none() && (1..cx.keys.engine.keyspace.used_bytes()).contains(&cx.settings.maxmemory) {
        return Err(Error::Oom);
    }
    cx.keys.set_only_place(Place::new(key, cx.keys.engine.keyspace.key_ahead(key)));
    open_stream(cx, key)?;
    // The stream of a removed feed may be covered by another.
    let own_feeds = cx.keys.feeds.take();
    let limit = std::mem::replace(&mut cx.keys.size_limit, SizeLimit::NONE);
    let (feed, part) = (&feeds.open(&batch.feed), batch.part);
    let result = Receiver { cx, key, feeds, catalogue: &catalogue, feed, part, value_bytes: usize::MAX }
        .receive(&batch, maxlen);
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

type Run = fn(&mut Cx) -> Result<(), Error>;

struct Receiver<'r, 'a, 'g> {
    cx: &'r mut Cx<'a, 'g>,
    key: &'a [u8],
    feeds: &'r Feeds,
    catalogue: &'r Catalogue,
    feed: &'r ChangeFeed,
    part: u16,
    /// What the stream may still grow by before values are omitted.
    value_bytes: usize,
}

impl Receiver<'_, '_, '_> {
    /// `maxlen`: `None` if the feed is not defined here.
    fn receive(&mut self, batch: &Batch<'_>, maxlen: Option<usize>) -> Result<(), Error> {
        let (feed, part, state) = (self.feed, self.part, self.feed.stream_state(self.part));
        if self.look(|stream| feed.lacks_gap(part, stream))? {
            self.add_stream_gap(&None)?;
            state.is_continued.store(true, Relaxed);
        }
        let is_abroad = crate::regions::is_abroad(self.cx.keys.engine, self.cx.settings, self.key);
        let Some(maxlen) = maxlen.filter(|_| !is_abroad) else { return self.add_batch(batch) };
        let other_bytes = (self.feeds.stream_bytes() as usize).saturating_sub(state.bytes.load(Relaxed));
        let limits = self.feeds.limits(other_bytes, maxlen);
        let new_bytes = batch.sections.iter().map(|section| section.groups.len()).sum();
        // Writes beside this command must not take the new entries for other keys.
        state.bytes.fetch_add(new_bytes, Relaxed);
        self.trim_acknowledged(&limits, new_bytes)?;
        // Without a reader it is not known that the values of old entries are needed more than those of new ones.
        if maxlen == 0 || self.look(|stream| stream.groups().next().is_some())? {
            self.value_bytes = limits.value_bytes().saturating_sub(self.stream_bytes()?);
        }
        let result = self.add_batch(batch).and_then(|()| self.trim_oldest(&limits, maxlen));
        state.bytes.store(self.stream_bytes()?, Relaxed);
        result
    }

    /// The default if there is no stream yet.
    fn look<R: Default>(&mut self, look: impl FnOnce(&Stream) -> R) -> Result<R, Error> {
        Ok(held::<Stream>(self.cx.keys, self.key)?.map(look).unwrap_or_default())
    }

    fn stream_bytes(&mut self) -> Result<usize, Error> {
        self.look(trim::bytes)
    }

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
                for (number, entry) in group.numbered() {
                    let is_of_slot = entry != Entry::STREAM_GAP;
                    self.add_entry(
                        is_of_slot.then_some(slot),
                        is_of_slot.then_some(number),
                        group.at_ms,
                        entry,
                    )?;
                }
                Ok(group.count)
            }
            Arrival::Gap(_) if self.feeds.lacks_rule("C6") => Ok(0),
            Arrival::Gap(lost) => {
                let (mut gap, mut fields) = (Entry::UNKNOWN_GAP, Vec::new());
                if let Some(lost) = lost {
                    changes::push_field(&mut fields, b"", b"lost", lost.to_string().as_bytes());
                    gap.fields = &fields;
                }
                self.add_entry(Some(slot), None, self.cx.keys.now_ms.max(0) as u64, gap).map(|()| 0)
            }
        }
    }

    /// Adds a gap for all slots, which concerns one group or all readers.
    fn add_stream_gap(&mut self, reader: &Reader) -> Result<(), Error> {
        let mut fields = Entry::STREAM_GAP.fields.to_vec();
        if let Some(group) = reader {
            changes::push_field(&mut fields, b"", b"group", group);
        }
        self.add_entry(
            None,
            None,
            self.cx.keys.now_ms.max(0) as u64,
            Entry { fields: &fields, ..Entry::STREAM_GAP },
        )
    }

    fn add_entry(
        &mut self,
        slot: Option<Slot>,
        number: Option<u64>,
        at_ms: u64,
        entry: Entry<'_>,
    ) -> Result<(), Error> {
        if entry.event == b"gap" {
            self.feed.tally.count_loss(&self.feed.tally.gaps, 1, self.cx.keys.now_ms);
        }
        let without_value =
            if entry.fields.len() > self.value_bytes { entry.fields_without_value() } else { None };
        let entry = Entry { fields: without_value.as_deref().unwrap_or(entry.fields), ..entry };
        let bytes = ENTRY_BYTES + entry.key.map_or(0, <[u8]>::len) + entry.fields.len();
        self.value_bytes = self.value_bytes.saturating_sub(bytes);
        let [mut db_text, mut slot_text, mut number_text, mut at_text] = [itoa::Buffer::new(); 4];
        let mut args = SmallVec::<[&[u8]; 32]>::from_slice(&[b"XADD", self.key, b"*", b"event", entry.event]);
        if let Some(key) = entry.key {
            args.extend_from_slice(&[b"key", key]);
        }
        args.extend_from_slice(&[b"db", db_text.format(self.feed.id.db).as_bytes()]);
        if let Some(slot) = slot {
            args.extend_from_slice(&[b"slot", slot_text.format(slot.number()).as_bytes()]);
        }
        if let Some(number) = number {
            args.extend_from_slice(&[b"n", number_text.format(number).as_bytes()]);
        }
        args.extend_from_slice(&[b"at", at_text.format(at_ms).as_bytes()]);
        args.extend(entry.words());
        self.run(xadd, &args)
    }

    /// Makes room for entries of so many bytes, as far as that costs no group anything.
    fn trim_acknowledged(&mut self, limits: &Limits, new_bytes: usize) -> Result<(), Error> {
        if self.stream_bytes()? + new_bytes <= trim::with_slack(limits.acknowledged_bytes) {
            return Ok(());
        }
        let bytes_max = limits.acknowledged_bytes.saturating_sub(new_bytes);
        loop {
            let ids = self.look(|stream| trim::acknowledged(stream, bytes_max))?;
            if ids.is_empty() {
                return Ok(());
            }
            self.remove(&ids)?;
        }
    }

    /// Trims the stream to its limits, and adds a gap for each reader that misses something and has none ahead (C7).
    fn trim_oldest(&mut self, limits: &Limits, maxlen: usize) -> Result<(), Error> {
        if !self.look(|stream| trim::is_over(stream, limits))? {
            return Ok(());
        }
        let state = self.feed.stream_state(self.part);
        let (mut gaps, mut behind) = (lock(&state.gaps).clone(), BTreeSet::new());
        let readers = self.look(|stream| trim::readers(stream, maxlen))?;
        while let ids @ [.., last] = &self.next_oldest(limits, &mut gaps)?[..] {
            for (reader, read) in &readers {
                if self.drop_pending(reader, *last)? || read < last {
                    behind.insert(reader);
                }
            }
            let read = readers.iter().map(|(_, read)| *read).min().unwrap_or(StreamId::MAX);
            let unread = ids.iter().filter(|id| **id > read).count();
            self.feed.tally.count_loss(&self.feed.tally.trimmed, unread as u64, self.cx.keys.now_ms);
            self.remove(ids)?;
        }
        for reader in behind {
            if !gaps.contains_key(reader) && !self.feeds.lacks_rule("C7") {
                self.add_stream_gap(reader)?;
                gaps.insert(reader.clone(), self.look(|stream| stream.log.last_id)?);
            }
        }
        *lock(&state.gaps) = gaps;
        Ok(())
    }

    /// A group that never sends XACK would otherwise fill the memory. Returns whether it had such entries, up to `last`.
    fn drop_pending(&mut self, reader: &Reader, last: StreamId) -> Result<bool, Error> {
        let Some(group) = reader else { return Ok(false) };
        let ids = self.look(|stream| trim::pending(stream, group, last))?;
        if !ids.is_empty() {
            self.run_with_ids(xack, &[b"XACK", self.key, group], &ids)?;
        }
        Ok(!ids.is_empty())
    }

    /// Forgets the gaps that are read or gone too.
    fn next_oldest(&mut self, limits: &Limits, gaps: &mut Gaps) -> Result<Vec<StreamId>, Error> {
        self.look(|stream| {
            gaps.retain(|reader, gap| trim::is_ahead(stream, reader, *gap));
            trim::oldest(stream, limits, gaps)
        })
    }

    /// `ids` ascend. Those that stand behind an entry that stays need XDEL.
    fn remove(&mut self, ids: &[StreamId]) -> Result<(), Error> {
        let (len, first) = self.look(|stream| {
            let all = stream.log.range(StreamId::MIN, StreamId::MAX);
            (stream.log.len(), all.zip(ids).take_while(|(entry, id)| entry.id == **id).count())
        })?;
        if first > 0 {
            self.run(xtrim, &[b"XTRIM", self.key, b"MAXLEN", (len - first).to_string().as_bytes()])?;
        }
        if first < ids.len() {
            self.run_with_ids(xdel, &[b"XDEL", self.key], &ids[first..])?;
        }
        Ok(())
    }

    fn run_with_ids(&mut self, command: Run, head: Args, ids: &[StreamId]) -> Result<(), Error> {
        let texts = Vec::from_iter(ids.iter().map(|id| id.text()));
        self.run(command, &Vec::from_iter(head.iter().copied().chain(texts.iter().map(|text| &text[..]))))
    }

    /// Runs a command on the stream, and replays it.
    fn run(&mut self, command: Run, args: Args) -> Result<(), Error> {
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
