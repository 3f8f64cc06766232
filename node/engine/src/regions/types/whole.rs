//! A type without a finer rule: its value is one item, in the form that DUMP gives it.

use super::super::DB;
use super::{Change, Item, Rule};
use crate::Settings;
use crate::settings::notify;
use regions::SentItem;
use storage::rdb::{Format, dump, restore};
use storage::{Kind, ValueRef};

pub(super) struct Whole(pub Kind);

/// The newest version leaves nothing of a value out.
pub(super) const FORMAT: Format = Format { version: 12, compress: false, checksum: true };

impl Rule for Whole {
    fn is_collection(&self) -> bool {
        false
    }
    fn has_named_items(&self) -> bool {
        false
    }
    fn get(&self, value: ValueRef<'_>, _item: &Item<'_>) -> Option<Vec<u8>> {
        Some(dump(value, &FORMAT))
    }
    fn is_valid(&self, item: &SentItem<'_>, settings: &Settings) -> bool {
        let is_value =
            |payload| restore(payload, &settings.thresholds).is_ok_and(|value| value.kind() == self.0);
        !item.is_counter && item.value.is_none_or(is_value)
    }
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], _name: &[u8], payload: &[u8]) {
        let value = restore(payload, &change.keys.settings.thresholds).expect("it was checked, or made here");
        let expiry_ms = change.keys.stored(key).and_then(|entry| entry.expire_ms());
        change.replay_whole(key);
        change.keys.store(key, value, expiry_ms);
        change.keys.changed(key, notify::GENERIC, "restore");
    }
}

impl Change<'_, '_> {
    /// For a change that no command stands for: replicas get the value as it is after the last of the changes that follow each other.
    pub(super) fn replay_whole(&mut self, key: &[u8]) {
        if self.replays_parts(key) {
            self.end_run();
            self.stale = Some(key.to_vec());
        }
    }
    /// False: nobody reads commands for this key, or its whole value will follow.
    pub(super) fn replays_parts(&self, key: &[u8]) -> bool {
        self.keys.engine.feed.is_attached() && self.stale.as_deref() != Some(key)
    }
    /// As [`Change::replay`], unless the whole value will follow.
    pub(super) fn replay_part(&mut self, key: &[u8], args: &[&[u8]]) {
        if self.replays_parts(key) {
            self.replay(args);
        }
    }

    pub(super) fn replay_stale(&mut self) {
        let Some(key) = self.stale.take() else { return };
        let format = self.keys.engine.payload_format();
        let entry = self.keys.stored(&key).expect("a removal is replayed, which ends the wait");
        let (at, payload) = (entry.expire_ms().unwrap_or(0).to_string(), dump(entry.value(), &format));
        self.keys.unit.push(DB, &[b"RESTORE", &key[..], at.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
    }
}
