//! The entries of one feed and slot that their stream has not confirmed.

use crate::wire::Reader;
use crate::{Group, Position, Section, Version};
use proto::Slot;
use std::sync::Arc;

/// A copy shares the entries, so a snapshot takes it at once.
#[derive(Clone, Default, Debug)]
pub struct Outbox {
    delivered: u64,
    /// Of the last number that was given.
    last: Position,
    groups: Option<Arc<Vec<u8>>>,
    /// The groups before this byte are delivered.
    start: usize,
}

/// What a batch or a piece may still take. Its last group may pass that.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub bytes: usize,
    pub entries: u64,
}

impl Room {
    pub fn is_used_up(&self) -> bool {
        self.bytes == 0 || self.entries == 0
    }
}

impl Outbox {
    /// Whether it has given a number.
    pub fn is_used(&self) -> bool {
        self.last.number > 0
    }

    /// Whether it has entries to send, or a loss to tell.
    pub fn is_waiting(&self) -> bool {
        self.delivered < self.last.number
    }

    pub fn delivered(&self) -> u64 {
        self.delivered
    }

    pub fn bytes(&self) -> usize {
        self.waiting().len()
    }

    /// When its first entry was made.
    pub fn oldest_ms(&self) -> Option<u64> {
        Group::read(&mut Reader(self.waiting())).ok().map(|group| group.at_ms)
    }

    fn waiting(&self) -> &[u8] {
        self.groups.as_ref().map_or(&[], |groups| &groups[self.start..])
    }

    /// The group that follows its last. A slot's former owner may have known a later version than this node's `own`.
    pub fn next_group<'a>(&self, own: Version, at_ms: u64, count: u64, entries: &'a [u8]) -> Group<'a> {
        let version = if self.last.version.rank(own) > own.rank(own) { self.last.version } else { own };
        Group { version, first: self.last.number + 1, count, at_ms, entries }
    }

    /// Appends a section. If that gives numbers again, it replaces all.
    pub fn add(&mut self, section: &Section<'_>) {
        let first = section.each_group().next().map_or(section.last.number, |group| group.first);
        if first <= self.last.number {
            *self = Outbox::default();
        }
        if !section.groups.is_empty() {
            let groups = Arc::make_mut(self.groups.get_or_insert_default());
            if groups.capacity() - groups.len() < section.groups.len() {
                // Doubling would take up to twice the memory that is counted.
                groups.reserve_exact(section.groups.len() + groups.len() / 4);
            }
            groups.extend_from_slice(section.groups);
        }
        self.last = section.last;
        self.remove_up_to(section.delivered);
    }

    /// The stream has the entries up to this number.
    pub fn remove_up_to(&mut self, number: u64) {
        if number <= self.delivered {
            return;
        }
        self.delivered = number.min(self.last.number);
        while self.is_waiting() {
            let mut rest = Reader(self.waiting());
            let Some(group) = Group::read(&mut rest).ok().filter(|group| group.first <= number) else {
                break;
            };
            let (last, len) = (group.last().number, self.bytes() - rest.0.len());
            (self.delivered, self.start) = (self.delivered.max(last), self.start + len);
        }
        if !self.is_waiting() || self.bytes() == 0 {
            (self.groups, self.start) = (None, 0);
        } else if self.start > self.bytes() / 2 {
            (self.groups, self.start) = (Some(Arc::new(self.waiting().to_vec())), 0);
        }
    }

    /// Its first groups, as far as there is room, and at least one.
    pub fn first_section(&self, slot: Slot, room: &mut Room) -> Section<'_> {
        self.section(slot, self.waiting(), room)
    }

    /// Sections of about this size that make an equal outbox.
    pub fn all_sections(&self, slot: Slot, bytes: usize) -> impl Iterator<Item = Section<'_>> {
        let mut rest = Some(self.waiting());
        std::iter::from_fn(move || {
            let section = self.section(slot, rest?, &mut Room { bytes, entries: u64::MAX });
            rest = Some(&rest?[section.groups.len()..]).filter(|rest| !rest.is_empty());
            Some(section)
        })
    }

    fn section<'a>(&self, slot: Slot, groups: &'a [u8], room: &mut Room) -> Section<'a> {
        let (mut rest, mut last) = (Reader(groups), self.last);
        if groups.is_empty() {
            // The stream gets a gap.
            room.entries = room.entries.saturating_sub(1);
        }
        while let Ok(group) = Group::read(&mut rest) {
            room.bytes = room.bytes.saturating_sub(group.entries.len());
            room.entries = room.entries.saturating_sub(group.count);
            if room.is_used_up() && !rest.0.is_empty() {
                last = group.last();
                break;
            }
        }
        Section { slot, delivered: self.delivered, last, groups: &groups[..groups.len() - rest.0.len()] }
    }
}
