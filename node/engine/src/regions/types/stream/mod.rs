//! Each entry, group, consumer and pending entry of a stream is an item. So is what each region has counted and has delivered.
//!
//! `name.rs` has the names of the items, and `value.rs` and `position.rs` their values. Commands say what they change in `notes.rs`.
//! `merge.rs` makes the changes of a batch, and `replay.rs` turns them into commands of Redis.
//!
//! | item | where it is |
//! |---|---|
//! | entry | in the stream |
//! | consumer, pending entry | in their group; hidden while there is no such group |
//! | tally: the stream's counters as one region has left them | hidden; the stream shows what all tallies come to |
//! | group: the position that CREATE or SETID gave it | hidden; the stream has a group for each |
//! | cursor: the position to which one region has read for a group | hidden; the group shows the farthest |
//!
//! Invariant: what the digest covers of a stream follows from its live items alone, whatever their order was.
//! Invariant: the entries that one region adds arrive in the order of their ids. So one id says how far a group has read of them.
//! Invariant: a stream without [`TOPS`] is older than the region and has not changed since. Its tally and its groups are implied.

mod merge;
mod name;
mod notes;
mod position;
mod replay;
mod settled;
mod value;

pub(crate) use notes::StreamNotes;
pub(crate) use position::Marks;
pub(super) use replay::Run;
pub(crate) use settled::settled_until;

use super::{Change, Item, Rule};
use crate::Settings;
use name::{Name, OLDER, TOPS};
use position::Position;
use regions::{Extras, HiddenItems, Region, SentItem};
use storage::value::stream::Group;
use storage::{Collection, Stream, StreamId, ValueRef};
use value::{Delivery, Tally};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) struct Streams;

impl Rule for Streams {
    fn has_named_items(&self) -> bool {
        false
    }
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        let (stream, hidden, name) = (Stream::of(value)?, &item.extras.hidden, Name::parse(item.name)?);
        if let Some(value) = hidden.get(item.key, item.name) {
            return Some(value.to_vec());
        }
        let is_older = || hidden.get(item.key, TOPS).is_none();
        match name {
            Name::Entry(id) => stream.log.get(id).map(value::of_entry),
            Name::Pending(group, id) => Some(Delivery::of(stream.group(group)?, id)?.to_bytes()),
            Name::Consumer(group, consumer) => {
                stream.group(group)?.find(consumer)?;
                hidden.get(item.key, &name.implied()).is_none().then(Vec::new)
            }
            Name::Tally(OLDER) if is_older() => Some(Tally::whole(&stream.log).to_bytes()),
            Name::Group(group) if is_older() => Some(Position::whole(stream.group(group)?, 0).to_bytes()),
            Name::Tally(_) | Name::Group(_) | Name::Cursor(..) => None,
        }
    }
    fn has(&self, value: ValueRef<'_>, item: &Item<'_>) -> bool {
        match Name::parse(item.name) {
            Some(Name::Entry(id)) => Stream::of(value).is_some_and(|stream| stream.log.contains(id)),
            _ => self.get(value, item).is_some(),
        }
    }
    fn names(&self, value: ValueRef<'_>, key: &[u8], extras: &Extras) -> Vec<Vec<u8>> {
        let Some(stream) = Stream::of(value) else { return Vec::new() };
        let entries = stream.log.range(StreamId::MIN, StreamId::MAX).map(|entry| Name::Entry(entry.id));
        let mut names: Vec<Vec<u8>> = entries.map(Name::to_bytes).collect();
        match extras.hidden.get(key, TOPS) {
            Some(_) => names.extend(hidden_names(&extras.hidden, key).map(<[u8]>::to_vec)),
            None => names.extend(implied(stream).map(|(name, _)| name).filter(|name| name != TOPS)),
        }
        let members = stream.groups().flat_map(|(name, group)| members(name, group));
        names.extend(
            members.filter(|name| extras.hidden.get(key, &name.implied()).is_none()).map(Name::to_bytes),
        );
        names
    }

    fn hide(&self, value: ValueRef<'_>, key: &[u8], me: Region, extras: &mut Extras) {
        let Some(stream) = Stream::of(value) else { return };
        let epoch = xxh3_64_with_seed(&Tally::whole(&stream.log).to_bytes(), me.number().into());
        hidden_of(stream, me.number(), epoch)
            .for_each(|(name, value)| extras.hidden.set(key, &name, Some(&value)));
    }

    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        let Some(name) = Name::parse(item.name).filter(|_| !item.is_counter) else { return false };
        item.value.is_none_or(|value| match name {
            Name::Entry(id) => id != StreamId::MIN && value::pairs(value).is_some(),
            Name::Tally(_) => Tally::parse(value).is_some(),
            Name::Pending(..) => Delivery::parse(value).is_some(),
            Name::Consumer(..) => value.is_empty(),
            Name::Cursor(..) | Name::Group(_) => Position::parse(value).is_some(),
        })
    }
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8], value: &[u8]) {
        merge::change_item(change, key, Name::parse(name).expect("it was checked"), Some(value));
    }
    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8]) {
        merge::change_item(change, key, Name::parse(name).expect("it was checked"), None);
        let is_empty = change.held::<Stream>(key).is_some_and(|stream| stream.log.is_empty());
        if is_empty && hidden_names(&change.extras.hidden, key).next().is_none() {
            change.delete(key);
        }
    }
}

/// The names of the hidden items of a key.
fn hidden_names<'a>(hidden: &'a HiddenItems, key: &[u8]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    hidden.with_prefix(key, b"").map(|(name, _)| name).filter(|name| Name::parse(name).is_some())
}

/// The consumers and the pending entries of a group.
fn members<'a>(name: &'a [u8], group: &'a Group) -> impl Iterator<Item = Name<'a>> {
    let consumers = group.consumers().map(move |consumer| Name::Consumer(name, consumer.name()));
    consumers.chain(group.pending_from(StreamId::MIN).map(move |(id, _)| Name::Pending(name, id)))
}

/// What is hidden of a stream that is older than the region, from its first change on. All regions come to the same.
fn implied(stream: &Stream) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    hidden_of(stream, OLDER, 0)
}

/// What is hidden of a stream that is taken as a whole.
fn hidden_of(stream: &Stream, writer: u8, epoch: u64) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    let position =
        move |(name, group)| (Name::Group(name).to_bytes(), Position::whole(group, epoch).to_bytes());
    let tally = (Name::Tally(writer).to_bytes(), Tally::whole(&stream.log).to_bytes());
    stream.groups().map(position).chain([tally, (TOPS.to_vec(), Marks::at(stream.log.last_id).to_bytes())])
}
