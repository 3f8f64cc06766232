//! Each element of an array is an item, whose name is its index in decimal digits. So is the index of the last insertion, which has an
//! empty name, and goes with the last element.

use super::{Change, Item, Rule};
use crate::Settings;
use crate::settings::notify;
use regions::{Extras, SentItem};
use storage::{Array, Collection, ValueRef};

pub(super) struct Arrays;

/// The name of [`Array::inserted`].
pub(in crate::regions) const INSERTED: &[u8] = b"";

pub(in crate::regions) fn text_of(index: u64) -> Vec<u8> {
    itoa::Buffer::new().format(index).into()
}

fn index_of(text: &[u8]) -> Option<u64> {
    let index = str::from_utf8(text).ok()?.parse().ok()?;
    (index <= Array::INDEX_MAX && itoa::Buffer::new().format(index).as_bytes() == text).then_some(index)
}

impl Rule for Arrays {
    fn attached(&self) -> Option<&'static [u8]> {
        Some(INSERTED)
    }
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        let array = Array::of(value)?;
        match item.name {
            INSERTED => array.inserted().map(text_of),
            name => Some(array.get(index_of(name)?)?.with(<[u8]>::to_vec)),
        }
    }
    fn names(&self, value: ValueRef<'_>, _key: &[u8], _extras: &Extras) -> Vec<Vec<u8>> {
        let Some(array) = Array::of(value) else { return Vec::new() };
        array
            .iter()
            .map(|(index, _)| text_of(index))
            .chain(array.inserted().map(|_| INSERTED.into()))
            .collect()
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        let index = if item.name == INSERTED { item.value } else { Some(item.name) };
        !item.is_counter && index.is_none_or(|text| index_of(text).is_some())
    }

    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8], value: &[u8]) {
        let Some(index) = index_of(name) else { return seek(change, key, index_of(value)) };
        let own = change.held::<Array>(key).and_then(|array| array.get(index));
        if !own.is_some_and(|own| own.with(|own| own == value)) {
            change.replay(&[b"ARSET", key, name, value]);
            change.update(key, (notify::ARRAY, "arset"), |array: &mut Array| _ = array.set(index, value));
        }
    }
    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8]) {
        let Some(index) = index_of(name) else { return seek(change, key, None) };
        if change.held::<Array>(key).is_some_and(|array| array.get(index).is_some()) {
            change.replay(&[b"ARDEL", key, name]);
            change.update(key, (notify::ARRAY, "ardel"), |array: &mut Array| _ = array.remove(index));
        }
    }
}

fn seek(change: &mut Change<'_, '_>, key: &[u8], inserted: Option<u64>) {
    if change.held::<Array>(key).is_some_and(|array| array.inserted() != inserted) {
        change.replay(&[b"ARSEEK", key, &text_of(inserted.map_or(0, |index| index + 1))]);
        change.update(key, (notify::ARRAY, "arseek"), |array: &mut Array| array.set_inserted(inserted));
    }
}
