//! Each member of a set is an item with an empty value.

use super::{Change, Item, Rule};
use crate::Settings;
use crate::settings::notify;
use regions::{Extras, SentItem};
use storage::{Collection, Set, ValueRef};

pub(super) struct Sets;

impl Rule for Sets {
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        Set::of(value)?.contains(item.name).then(Vec::new)
    }
    fn names(&self, value: ValueRef<'_>, _key: &[u8], _extras: &Extras) -> Vec<Vec<u8>> {
        Set::of(value).into_iter().flat_map(Set::iter).map(|member| member.to_vec()).collect()
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        !item.is_counter && item.value.is_none_or(<[u8]>::is_empty)
    }
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], member: &[u8], _value: &[u8]) {
        if !change.held::<Set>(key).is_some_and(|set| set.contains(member)) {
            let thresholds = &change.keys.settings.thresholds;
            change.replay(&[b"SADD", key, member]);
            change.update(key, (notify::SET, "sadd"), |set: &mut Set| _ = set.insert(member, thresholds));
        }
    }
    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], member: &[u8]) {
        if change.held::<Set>(key).is_some_and(|set| set.contains(member)) {
            change.replay(&[b"SREM", key, member]);
            change.update(key, (notify::SET, "srem"), |set: &mut Set| _ = set.remove(member));
        }
    }
}
