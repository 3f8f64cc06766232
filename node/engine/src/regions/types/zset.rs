//! Each member of a sorted set is an item. Its value is the score: eight bytes, the lowest first.

use super::numbers::{score_difference, score_sum};
use super::{Change, Item, Rule};
use crate::Settings;
use crate::settings::notify;
use proto::resp::format_double;
use regions::{Amount, Extras, SentItem};
use storage::{Collection, ValueRef, ZSet};

pub(super) struct SortedSets;

fn score_of(value: &[u8]) -> Option<f64> {
    Some(f64::from_le_bytes(value.try_into().ok()?)).filter(|score| !score.is_nan())
}

/// A sorted set does not tell -0 from 0.
fn value_of(score: f64) -> Vec<u8> {
    (score + 0.0).to_le_bytes().into()
}

impl Rule for SortedSets {
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        ZSet::of(value)?.score(item.name).map(value_of)
    }
    fn names(&self, value: ValueRef<'_>, _key: &[u8], _extras: &Extras) -> Vec<Vec<u8>> {
        ZSet::of(value).into_iter().flat_map(ZSet::iter).map(|(member, _)| member.to_vec()).collect()
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        item.value.is_none_or(|value| score_of(value).is_some())
    }
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], member: &[u8], value: &[u8]) {
        let (score, thresholds) =
            (score_of(value).expect("it was checked"), &change.keys.settings.thresholds);
        if change.held::<ZSet>(key).and_then(|set| set.score(member)) != Some(score) {
            change.replay(&[b"ZADD", key, format_double(score).as_bytes(), member]);
            change.update(key, (notify::ZSET, "zadd"), |set: &mut ZSet| {
                _ = set.insert(member, score, thresholds)
            });
        }
    }
    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], member: &[u8]) {
        if change.held::<ZSet>(key).is_some_and(|set| set.score(member).is_some()) {
            change.replay(&[b"ZREM", key, member]);
            change.update(key, (notify::ZSET, "zrem"), |set: &mut ZSet| _ = set.remove(member));
        }
    }

    fn difference(&self, old: Option<&[u8]>, new: &[u8]) -> Option<Amount> {
        score_difference(old.map_or(Some(0.0), score_of)?, score_of(new)?)
    }
    fn sum(&self, written: Option<&[u8]>, added: Amount) -> Option<Vec<u8>> {
        Some(value_of(score_sum(written.map_or(Some(0.0), score_of)?, added)))
    }
}
