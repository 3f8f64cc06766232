//! Each entry of a list is an item, whose name is its place.
//!
//! Redis has no command that inserts or removes by index. So neighbours that come or go one after the other are replayed together: by
//! pops and pushes near an end, and elsewhere by way of a marker that LSET puts there.

use super::super::DB;
use super::{Change, Item, Rule};
use crate::Settings;
use crate::settings::notify;
use regions::{Extras, SentItem, is_place};
use storage::{Collection, List, ValueRef};

pub(super) struct Lists;

/// Entries that have come or gone at one spot of a list.
pub(super) struct Run {
    key: Vec<u8>,
    is_new: bool,
    start: usize,
    count: usize,
}

impl Rule for Lists {
    fn has_named_items(&self) -> bool {
        false
    }
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        List::of(value)?.get(item.extras.lists.index(item.key, item.name).ok()?).map(<[u8]>::to_vec)
    }
    fn names(&self, _value: ValueRef<'_>, key: &[u8], extras: &Extras) -> Vec<Vec<u8>> {
        (0..extras.lists.len(key))
            .filter_map(|index| extras.lists.at(key, index))
            .map(<[u8]>::to_vec)
            .collect()
    }
    fn is_valid(&self, item: &SentItem<'_>, _settings: &Settings) -> bool {
        !item.is_counter && is_place(item.name)
    }

    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], place: &[u8], value: &[u8]) {
        let thresholds = &change.keys.settings.thresholds;
        match change.extras.lists.index(key, place) {
            Ok(index) if change.held::<List>(key).and_then(|list| list.get(index)) == Some(value) => {}
            Ok(index) => {
                change.replay(&[b"LSET", key, index.to_string().as_bytes(), value]);
                change.update(key, (notify::LIST, "lset"), |list: &mut List| {
                    _ = list.set(index, value, thresholds)
                });
            }
            Err(index) => {
                let len = change.extras.lists.len(key);
                let event = if index == len {
                    "rpush"
                } else if index == 0 {
                    "lpush"
                } else {
                    "linsert"
                };
                change.extend_run(key, true, index);
                change.extras.lists.insert(key, place);
                change.update(key, (notify::LIST, event), |list: &mut List| match index {
                    _ if index == len => list.push_back(value, thresholds),
                    0 => list.push_front(value, thresholds),
                    _ => list.insert(index, value, thresholds),
                });
            }
        }
    }

    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], place: &[u8]) {
        let Ok(index) = change.extras.lists.index(key, place) else { return };
        let is_last = index + 1 == change.extras.lists.len(key);
        let event = if index == 0 {
            "lpop"
        } else if is_last {
            "rpop"
        } else {
            "lrem"
        };
        change.extend_run(key, false, index);
        change.extras.lists.remove(key, index, 1);
        change.update(key, (notify::LIST, event), |list: &mut List| list.remove_range(index, 1));
    }
}

impl Change<'_, '_> {
    /// Gives the entries of a list their places, if the key holds one that has none yet.
    pub fn open_list(&mut self, key: &[u8]) {
        if let Some(len) = self.held::<List>(key).map(List::len) {
            self.extras.lists.open(key, len);
        }
    }

    /// Before an entry comes or goes at an index.
    fn extend_run(&mut self, key: &[u8], is_new: bool, index: usize) {
        match self.run.as_mut().filter(|run| run.key == key && run.is_new == is_new) {
            Some(run) if is_new && (run.start..=run.start + run.count).contains(&index) => run.count += 1,
            Some(run) if !is_new && (index == run.start || index + 1 == run.start) => {
                (run.start, run.count) = (index, run.count + 1);
            }
            _ => {
                self.end_run();
                self.run = Some(Run { key: key.to_vec(), is_new, start: index, count: 1 });
            }
        }
    }

    /// Replays what has been made and not yet replayed.
    pub fn end_run(&mut self) {
        self.end_stream_run();
        self.replay_stale();
        let Some(run) = self.run.take().filter(|_| self.keys.engine.feed.is_attached()) else { return };
        // No client knows the keyed hash, so no entry is equal to the marker.
        let marker = format!("shoal-region-{:016x}", self.keys.engine.keyspace.hash(b"marker"));
        let mut unit = self.keys.unit.lend();
        let empty = List::new();
        let list = self.held::<List>(&run.key).unwrap_or(&empty);
        let mut replay = |verb: &[u8], rest: &[&[u8]]| unit.push(DB, &[&[verb, &run.key], rest].concat());
        if run.is_new {
            run.replay_new(list, marker.as_bytes(), &mut replay)
        } else {
            run.replay_gone(list, marker.as_bytes(), &mut replay)
        }
        self.keys.unit = unit;
    }
}

type Replay<'a> = dyn FnMut(&[u8], &[&[u8]]) + 'a;

fn text(number: usize) -> Vec<u8> {
    number.to_string().into_bytes()
}

impl Run {
    fn replay_new(&self, list: &List, marker: &[u8], replay: &mut Replay<'_>) {
        /// A replica passes so many entries in the time in which it gets one. A choice.
        const PASSED: usize = 64;
        let (start, end) = (self.start, self.start + self.count);
        let (before, behind) = (start, list.len() - end);
        if before.min(behind) * PASSED > self.count * before {
            replay(b"LSET", &[&text(start), marker]);
            list.range(start, end).for_each(|value| replay(b"LINSERT", &[b"BEFORE", marker, value]));
            return replay(b"LSET", &[&text(end), list.get(end).expect("there is one behind")]);
        }
        let (pop, push, moved, values): (&[u8], &[u8], _, Vec<_>) = match behind <= before {
            true => (b"RPOP", b"RPUSH", behind, list.range(start, list.len()).collect()),
            false => (b"LPOP", b"LPUSH", before, list.range(0, end).rev().collect()),
        };
        if moved > 0 {
            replay(pop, &[&text(moved)]);
        }
        replay(push, &values);
    }

    fn replay_gone(&self, list: &List, marker: &[u8], replay: &mut Replay<'_>) {
        let count = text(self.count);
        match self.start {
            0 => replay(b"LPOP", &[&count]),
            start if start == list.len() => replay(b"RPOP", &[&count]),
            start => {
                (start..start + self.count).for_each(|index| replay(b"LSET", &[&text(index), marker]));
                let sign: &[u8] = if start > list.len() / 2 { b"-" } else { b"" };
                replay(b"LREM", &[&[sign, &count].concat(), marker]);
            }
        }
    }
}
