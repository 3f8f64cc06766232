//! Each field of a hash is an item. Its value is the field's, and then a 0, or the expiry time in eight bytes and a 1.
//!
//! The two are decided each for itself (R21).

use super::numbers::{decimal_difference, decimal_sum};
use super::{Change, Item, Rule};
use crate::Settings;
use crate::settings::notify;
use regions::{Amount, Extras, SentItem};
use storage::{Collection, Hash, ValueRef};

pub(super) struct Hashes;

fn joined(value: &[u8], expiry_ms: Option<i64>) -> Vec<u8> {
    match expiry_ms {
        None => [value, &[0]].concat(),
        Some(at) => [value, &at.to_le_bytes(), &[1]].concat(),
    }
}

fn split(item: &[u8]) -> Option<(&[u8], Option<i64>)> {
    match item.split_last()? {
        (0, value) => Some((value, None)),
        (1, rest) => {
            let (value, at) = rest.split_last_chunk()?;
            Some((value, Some(i64::from_le_bytes(*at))))
                .filter(|(_, at)| at.is_some_and(|at| (1..1 << 48).contains(&at)))
        }
        _ => None,
    }
}

impl Rule for Hashes {
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        let hash = Hash::of(value)?;
        Some(joined(hash.get(item.name)?, hash.expiry(item.name)))
    }
    fn has(&self, value: ValueRef<'_>, item: &Item<'_>) -> bool {
        Hash::of(value).is_some_and(|hash| hash.contains(item.name))
    }
    fn names(&self, value: ValueRef<'_>, _key: &[u8], _extras: &Extras) -> Vec<Vec<u8>> {
        Hash::of(value).into_iter().flat_map(Hash::iter).map(|(field, _)| field.to_vec()).collect()
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        item.value.is_none_or(|value| split(value).is_some())
    }
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], field: &[u8], item: &[u8]) {
        let ((value, expiry_ms), thresholds) =
            (split(item).expect("it was checked"), &change.keys.settings.thresholds);
        if change
            .held::<Hash>(key)
            .is_some_and(|hash| hash.get(field) == Some(value) && hash.expiry(field) == expiry_ms)
        {
            return;
        }
        change.replay(&[b"HSET", key, field, value]);
        if let Some(at) = expiry_ms {
            change.replay(&[b"HPEXPIREAT", key, at.to_string().as_bytes(), b"FIELDS", b"1", field]);
        }
        change.update(key, (notify::HASH, "hset"), |hash: &mut Hash| {
            hash.set(field, value, thresholds);
            expiry_ms.into_iter().for_each(|at| _ = hash.set_expiry(field, Some(at), thresholds));
        });
    }
    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], field: &[u8]) {
        if change.held::<Hash>(key).is_some_and(|hash| hash.contains(field)) {
            change.replay(&[b"HDEL", key, field]);
            change.update(key, (notify::HASH, "hdel"), |hash: &mut Hash| _ = hash.remove(field));
        }
    }

    fn difference(&self, old: Option<&[u8]>, new: &[u8]) -> Option<Amount> {
        decimal_difference(old.and_then(split).map(|(value, _)| value), split(new)?.0)
    }
    fn time_of(&self, value: &[u8]) -> Option<i64> {
        split(value)?.1
    }
    fn with_time_of(&self, value: Option<&[u8]>, timed: &[u8]) -> Option<Vec<u8>> {
        Some(joined(value.and_then(split).map_or(b"0", |(value, _)| value), split(timed)?.1))
    }
    fn sum(&self, written: Option<&[u8]>, added: Amount) -> Option<Vec<u8>> {
        let (value, expiry_ms) = written.and_then(split).unzip();
        Some(joined(&decimal_sum(value, added)?, expiry_ms.flatten()))
    }
}
