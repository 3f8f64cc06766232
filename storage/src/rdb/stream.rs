//! Streams in RDB: types 15 (Redis 5), 19 (7.0), 21 (7.2), 26 (8.6) and 27 (8.8).
//!
//! The last two are written only for streams that have what they add: producers that name their messages (26), and
//! pending entries without an owner (27). So all others can be read by older versions.
//!
//! ```text
//! count of blocks, each: base id (16 bytes), listpack
//! entries, last id [, first id, highest deleted id, entries added]   in brackets: from 19 on
//! count of groups, each: name, last id [, entries read]
//!     count of pending entries, each: id (16 bytes), time of delivery, deliveries
//!     count of consumers, each: name, time seen {, time active}      in braces: from 21 on
//!         count of pending entries, each: id
//!     from 27 on: count of pending entries without an owner, each: id, the one released first being the first
//! from 26 on: seconds for which names are known, names known of one producer at most,
//!     count of producers, each: name, count of messages, each: name, id of its entry
//!     names ever noted, messages that were not added because of them
//!
//! listpack: entries, deleted entries, count of names, names, 0,
//!     then per entry: flags, ms and seq above the base, [count, names and] values, number of items of the entry
//! ```

use super::listpack::{self, Item, Reader};
use super::object::{Build, Input, Stop};
use super::write::{Encoding, put_len, put_string};
use super::{Format, kind};
use crate::value::set::IntText;
use crate::value::stream::{BlockRef, Entry, Group, Part, Pending, Producers, Stream, StreamId};
use crate::value::thresholds::Thresholds;
use std::iter;

const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

/// The type number that a format's readers know. What only newer ones can say is not left out for them: a file that lacks
/// it would be wrong, and only readers of the new types meet such streams.
pub(super) fn stream_kind(stream: &Stream, format: &Format) -> u8 {
    if stream.groups().any(|(_, group)| group.released().len() > 0) {
        return kind::STREAM_5;
    }
    match format.version {
        _ if stream.producers.is_some() => kind::STREAM_4,
        ..10 => kind::STREAM,
        10 => kind::STREAM_2,
        11.. => kind::STREAM_3,
    }
}

pub(super) fn put_stream(out: &mut Vec<u8>, stream: &Stream, format: &Encoding<'_>) {
    put_len(out, stream.log.blocks_len() as u64);
    let mut packed = listpack::Writer::new();
    stream.log.block_refs().for_each(|block| put_block(out, block, &mut packed, format));
    put_state(out, stream, format);
}

/// What [`put_stream`] writes, in pieces and behind `head`. Takes references to the entries, and the state of the groups as it is.
pub(super) fn stream_pieces(
    head: Vec<u8>,
    stream: &Stream,
    format: Format,
) -> impl Iterator<Item = Vec<u8>> + use<> {
    /// Choice: as many as are written at a time.
    const PIECE_BYTES: usize = 64 << 10;
    let (mut begun, mut state) = (head, Vec::new());
    put_state(&mut state, stream, &(&format).into());
    let blocks = stream.log.share_blocks();
    put_len(&mut begun, blocks.len() as u64);
    let (mut blocks, mut packed) = (blocks.into_iter(), listpack::Writer::new());
    iter::from_fn(move || {
        let mut out = std::mem::take(&mut begun);
        while out.len() < PIECE_BYTES {
            let Some(block) = blocks.next() else {
                out.append(&mut state);
                break;
            };
            put_block(&mut out, block.as_ref(), &mut packed, &(&format).into());
        }
        (!out.is_empty()).then_some(out)
    })
}

/// `packed` is empty before and after.
fn put_block(out: &mut Vec<u8>, block: BlockRef<'_>, packed: &mut listpack::Writer, format: &Encoding<'_>) {
    put_string(out, &block.base().to_be_bytes(), format);
    pack(block, packed);
    packed.drain(|bytes| put_string(out, bytes, format));
}

/// Writes what stands behind the entries.
fn put_state(out: &mut Vec<u8>, stream: &Stream, format: &Encoding<'_>) {
    let (number, log) = (stream_kind(stream, format), &stream.log);
    put_len(out, log.len() as u64);
    put_id(out, log.last_id);
    if number != kind::STREAM {
        put_id(out, log.first_id());
        put_id(out, log.max_deleted_id);
        put_len(out, log.entries_added);
    }
    put_len(out, stream.groups_len() as u64);
    for (name, group) in stream.groups() {
        put_string(out, name, format);
        put_id(out, group.last_id);
        if number != kind::STREAM {
            put_len(out, group.entries_read.unwrap_or(-1) as u64);
        }
        put_group(out, group, number, format);
    }
    if number >= kind::STREAM_4 {
        put_producers(out, stream.producers.as_deref().unwrap_or(&Producers::default()), format);
    }
}

fn put_producers(out: &mut Vec<u8>, producers: &Producers, format: &Encoding<'_>) {
    put_len(out, producers.duration_s.into());
    put_len(out, producers.names_max as u64);
    put_len(out, producers.len() as u64);
    for (producer, messages) in producers.iter() {
        put_string(out, producer, format);
        put_len(out, messages.len() as u64);
        for (name, id) in messages {
            put_string(out, name, format);
            put_id(out, id);
        }
    }
    put_len(out, producers.added);
    put_len(out, producers.duplicates);
}

fn put_id(out: &mut Vec<u8>, id: StreamId) {
    put_len(out, id.ms);
    put_len(out, id.seq);
}

fn put_group(out: &mut Vec<u8>, group: &Group, number: u8, format: &Encoding<'_>) {
    put_len(out, group.pending_len() as u64);
    for (id, pending) in group.pending_from(StreamId::MIN) {
        out.extend_from_slice(&id.to_be_bytes());
        out.extend_from_slice(&pending.delivered_ms.to_le_bytes());
        put_len(out, pending.deliveries);
    }
    put_len(out, group.consumers_len() as u64);
    for consumer in group.consumers() {
        put_string(out, consumer.name(), format);
        out.extend_from_slice(&consumer.seen_ms.to_le_bytes());
        if number >= kind::STREAM_3 {
            out.extend_from_slice(&consumer.active_ms.to_le_bytes());
        }
        put_len(out, consumer.pending_len() as u64);
        for id in consumer.pending_from(StreamId::MIN) {
            out.extend_from_slice(&id.to_be_bytes());
        }
    }
    if number >= kind::STREAM_5 {
        put_len(out, group.released().len() as u64);
        group.released().for_each(|id| out.extend_from_slice(&id.to_be_bytes()));
    }
}

/// Writes the listpack of a block.
fn pack(block: BlockRef<'_>, to: &mut listpack::Writer) {
    let (base, first) = (block.base(), block.entries().next().expect("a block has an entry").fields);
    to.push_int(block.len() as i64);
    to.push_int(0);
    to.push_int(first.len() as i64);
    first.clone().for_each(|(name, _)| push_part(to, name));
    to.push_int(0);
    for Entry { id, fields } in block.entries() {
        let (count, is_same) = (fields.len() as i64, fields.has_names_of(&first));
        to.push_int(if is_same { SAME_FIELDS } else { 0 });
        to.push_int(id.ms.wrapping_sub(base.ms) as i64);
        to.push_int(id.seq.wrapping_sub(base.seq) as i64);
        if is_same {
            fields.values().for_each(|value| push_part(to, value));
        } else {
            to.push_int(count);
            fields.flat_map(<[Part; 2]>::from).for_each(|part| push_part(to, part));
        }
        to.push_int(if is_same { count + 3 } else { 2 * count + 4 });
    }
}

#[inline(always)] // most parts are a few bytes long
fn push_part(to: &mut listpack::Writer, part: Part<'_>) {
    match part {
        Part::Int(value) => to.push_int(value),
        Part::Bytes(bytes) => to.push(bytes),
    }
}

pub(super) fn read_stream(input: &mut Input<'_>, number: u8, build: &Build<'_>) -> Result<Stream, Stop> {
    let mut stream = Stream::new();
    for _ in 0..input.len()? {
        let base = input.string()?;
        let base = base[..].try_into().map_err(|_| Stop::Corrupt("a stream's id of another length"))?;
        if build.keeps_blocks {
            stream.log.begin_block();
        }
        read_block(&mut stream, StreamId::from_be_bytes(base), &input.string()?, build.thresholds)?;
    }
    let log = &mut stream.log;
    // Redis 7.0: a count that is not that of the entries is no reason to refuse a stream, unless there are none.
    if input.len()? > 0 && log.is_empty() {
        return Err(Stop::Corrupt("a stream that counts entries and has none"));
    }
    let last = read_id(input)?;
    if last < log.last_id {
        return Err(Stop::Corrupt("a stream's last id below its entries"));
    }
    log.last_id = last;
    if number != kind::STREAM {
        read_id(input)?; // the first entry's, which the entries tell themselves
        log.max_deleted_id = read_id(input)?;
        log.entries_added = input.len()?;
    }
    for _ in 0..input.len()? {
        let name = input.string()?;
        let last = read_id(input)?;
        let read = match number {
            kind::STREAM => stream.log.read_counter(last),
            _ => Some(input.len()? as i64).filter(|n| *n >= 0),
        };
        let mut group = Group::new(last, read);
        read_group(input, &mut group, number)?;
        if !stream.add_group(&name, group) {
            return Err(Stop::Corrupt("a consumer group that occurs twice"));
        }
    }
    if number >= kind::STREAM_4 {
        stream.producers = read_producers(input)?.map(Box::new);
    }
    Ok(stream)
}

/// `None`: no producer ever named a message, and nothing is configured. That is how Redis writes all streams.
fn read_producers(input: &mut Input<'_>) -> Result<Option<Producers>, Stop> {
    let duration_s = u32::try_from(input.len()?).ok().filter(|s| (1..=Producers::DURATION_MAX_S).contains(s));
    let names_max = usize::try_from(input.len()?).ok().filter(|n| (1..=Producers::NAMES_MAX).contains(n));
    let (Some(duration_s), Some(names_max)) = (duration_s, names_max) else {
        return Err(Stop::Corrupt("limits of a stream's producers out of range"));
    };
    let mut producers = Producers::default();
    let is_configured = producers.configure(duration_s, names_max);
    for _ in 0..input.len()? {
        let producer = input.string()?;
        for _ in 0..input.len()? {
            let name = input.string()?;
            // At the beginning of time, when nothing is forgotten.
            producers.note(&producer, &name, read_id(input)?, 0);
        }
    }
    (producers.added, producers.duplicates) = (input.len()?, input.len()?);
    Ok((is_configured || producers.added > 0).then_some(producers))
}

fn read_id(input: &mut Input<'_>) -> Result<StreamId, Stop> {
    Ok(StreamId::new(input.len()?, input.len()?))
}

fn read_raw_id(input: &mut Input<'_>) -> Result<StreamId, Stop> {
    Ok(StreamId::from_be_bytes(input.take(16)?.try_into().expect("sixteen bytes")))
}

fn read_group(input: &mut Input<'_>, group: &mut Group, number: u8) -> Result<(), Stop> {
    // Owners are named by the consumers behind; until then the entries are kept aside.
    let mut waiting = std::collections::BTreeMap::new();
    for _ in 0..input.len()? {
        let id = read_raw_id(input)?;
        let delivery = (input.i64_le()?, input.len()?);
        if waiting.insert(id, delivery).is_some() {
            return Err(Stop::Corrupt("a pending entry that occurs twice"));
        }
    }
    for _ in 0..input.len()? {
        let name = input.string()?;
        let seen_ms = input.i64_le()?;
        let owner =
            group.add_consumer(&name, seen_ms).ok_or(Stop::Corrupt("a consumer that occurs twice"))?;
        group.by_id_mut(owner).active_ms = match number {
            kind::STREAM_3.. => input.i64_le()?,
            _ => seen_ms,
        };
        for _ in 0..input.len()? {
            let id = read_raw_id(input)?;
            let (delivered_ms, deliveries) =
                waiting.remove(&id).ok_or(Stop::Corrupt("a pending entry that its group does not have"))?;
            group.assign(id, Pending { owner: Some(owner), delivered_ms, deliveries });
        }
    }
    if number >= kind::STREAM_5 {
        for _ in 0..input.len()? {
            let id = read_raw_id(input)?;
            let (delivered_ms, deliveries) =
                waiting.remove(&id).ok_or(Stop::Corrupt("a released entry that its group does not have"))?;
            group.assign(id, Pending { owner: None, delivered_ms, deliveries });
        }
    }
    if waiting.is_empty() { Ok(()) } else { Err(Stop::Corrupt("a pending entry without an owner")) }
}

const BROKEN: Stop = Stop::Corrupt("a broken block of a stream");

/// Items of a block's listpack, in turn.
struct Items<'a>(Reader<'a>);

/// An item as bytes, without an allocation.
enum Text<'a> {
    Int(IntText),
    Bytes(&'a [u8]),
}

impl AsRef<[u8]> for Text<'_> {
    fn as_ref(&self) -> &[u8] {
        match self {
            Text::Int(text) => text,
            Text::Bytes(bytes) => bytes,
        }
    }
}

impl<'a> Items<'a> {
    fn item(&mut self) -> Result<Item<'a>, Stop> {
        self.0.next().flatten().ok_or(BROKEN)
    }
    fn int(&mut self) -> Result<i64, Stop> {
        match self.item()? {
            Item::Int(value) => Ok(value),
            Item::Bytes(_) => Err(BROKEN),
        }
    }
    fn count(&mut self) -> Result<u64, Stop> {
        u64::try_from(self.int()?).map_err(|_| BROKEN)
    }
    fn text(&mut self) -> Result<Text<'a>, Stop> {
        self.item().map(text_of)
    }
}

fn read_block(stream: &mut Stream, base: StreamId, blob: &[u8], t: &Thresholds) -> Result<(), Stop> {
    let mut items = Items(Reader::new(blob).ok_or(BROKEN)?);
    let (live, deleted, fields) = (items.count()?, items.count()?, items.count()?);
    let mut names = Vec::new();
    for _ in 0..fields {
        names.push(items.item()?);
    }
    if items.int()? != 0 {
        return Err(BROKEN);
    }
    let before = stream.log.len() as u64;
    let mut pairs: Vec<Text<'_>> = Vec::new();
    for _ in 0..live.checked_add(deleted).ok_or(BROKEN)? {
        let flags = items.int()?;
        let ms = base.ms.wrapping_add(items.int()? as u64);
        let id = StreamId::new(ms, base.seq.wrapping_add(items.int()? as u64));
        let is_same = flags & SAME_FIELDS != 0;
        let count = if is_same { fields } else { items.count()? };
        pairs.clear();
        for n in 0..count {
            let name = if is_same { text_of(names[n as usize]) } else { items.text()? };
            pairs.push(name);
            pairs.push(items.text()?);
        }
        if items.count()? != if is_same { count + 3 } else { 2 * count + 4 } {
            return Err(BROKEN);
        }
        if flags & DELETED == 0 {
            if id <= stream.log.last_id {
                return Err(Stop::Corrupt("entries of a stream out of order"));
            }
            stream.log.append(id, &pairs, t);
        }
    }
    if items.0.next().is_some() || stream.log.len() as u64 - before != live {
        return Err(BROKEN);
    }
    Ok(())
}

fn text_of(item: Item<'_>) -> Text<'_> {
    match item {
        Item::Int(value) => Text::Int(IntText::new(value)),
        Item::Bytes(bytes) => Text::Bytes(bytes),
    }
}
