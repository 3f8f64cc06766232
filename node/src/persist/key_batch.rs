//! Keys of an RDB file on their way into a keyspace. Their places in memory are asked for together, before the first is put there.

use super::load::LoadError;
use crate::env::Env;
use crate::shared::Shared;
use arrayvec::ArrayVec;
use std::time::Duration;
use storage::rdb::{Event, Packed, RdbError, Record, Section, StrRecord, ThinRecord, ThinValue};
use storage::{Content, KeyAhead, Keyspace};

/// See the module's head.
#[derive(Default)]
pub(super) struct KeyBatch {
    ready: Vec<(Ready, KeyAhead)>,
    /// Short strings of `ready` with their keys, one behind the other.
    pub bytes: Vec<u8>,
}

/// Where keys go, and what holds for all of them.
pub(super) struct Target<'a, E: Env> {
    pub shared: &'a Shared<E>,
    pub keyspace: &'a Keyspace,
    /// Keys whose time has come are left out.
    pub skips_expired: bool,
    pub may_replace: bool,
    pub now_ms: i64,
    /// The head of the file names the store of this node.
    pub is_of_own_store: bool,
}

/// Keys that were put in, and those that were left out because their time had come.
#[derive(Clone, Copy, Default)]
pub(super) struct Inserted {
    pub keys: u64,
    pub expired: u64,
}

/// A key that is to be put into the keyspace.
enum Ready {
    Packed(StrRecord),
    Alone(Box<Record>),
    Thin(Box<ThinRecord>),
}

/// Where the value of a key is.
enum Source<'a> {
    File(Content<'a>),
    Flash(ThinValue),
}

/// Keys that are put in together: what a worker looks up at a time.
const TOGETHER: usize = 32;

impl KeyBatch {
    /// Adds a key. Returns what is none.
    pub fn add(&mut self, keyspace: &Keyspace, found: Packed) -> Option<Event> {
        let (ahead, ready) = match found {
            Packed::Str(record) => {
                let at = self.bytes.len() - record.value_len - record.key_len;
                (keyspace.key_ahead(&self.bytes[at..at + record.key_len]), Ready::Packed(record))
            }
            Packed::Event(Event::Key(record)) => (keyspace.key_ahead(&record.key), Ready::Alone(record)),
            Packed::Event(Event::Thin(record)) => (keyspace.key_ahead(&record.key), Ready::Thin(record)),
            Packed::Event(other) => return Some(other),
        };
        self.ready.push((ready, ahead));
        None
    }

    pub fn is_full(&self) -> bool {
        self.ready.len() == TOGETHER
    }

    /// Puts all its keys in, and counts them.
    pub fn insert<E: Env>(&mut self, target: &Target<'_, E>, count: &mut Inserted) -> Result<(), LoadError> {
        let keys: ArrayVec<KeyAhead, TOGETHER> = self.ready.iter().map(|(_, key)| *key).collect();
        let first_db = self.ready.first().map(|(ready, _)| match ready {
            Ready::Packed(record) => record.db,
            Ready::Alone(record) => record.db,
            Ready::Thin(record) => record.db,
        });
        if let Some(db) = first_db.and_then(|db| u16::try_from(db).ok())
            && db < target.keyspace.databases()
        {
            target.keyspace.prefetch(db, &keys);
        }
        let is_lfu = target.shared.settings().engine.maxmemory_policy.is_lfu();
        let is_delayed = target.shared.settings().load_delay_us > 0;
        let mut at = 0;
        for (ready, ahead) in self.ready.drain(..) {
            let is_kept = match ready {
                Ready::Packed(record) => {
                    let (key, rest) = self.bytes[at..].split_at(record.key_len);
                    at += record.key_len + record.value_len;
                    let StrRecord { db, expire_ms, idle_s, frequency, .. } = record;
                    let about = About { db, expire_ms, idle_s, frequency };
                    let source = Source::File(Content::Str(&rest[..record.value_len]));
                    target.insert(key, ahead, source, about, is_lfu)?
                }
                Ready::Alone(record) => {
                    let (about, source) = (About::of(&record), Source::File(Content::Owned(record.value)));
                    target.insert(&record.key, ahead, source, about, is_lfu)?
                }
                Ready::Thin(record) => target.insert(
                    &record.key,
                    ahead,
                    Source::Flash(record.value),
                    About::of(&record),
                    is_lfu,
                )?,
            };
            *(if is_kept { &mut count.keys } else { &mut count.expired }) += 1;
            if is_delayed {
                delay(target.shared);
            }
        }
        self.bytes.clear();
        Ok(())
    }
}

impl<E: Env> Target<'_, E> {
    /// Puts in the keys of a section. Returns also what it says about keys that are left out.
    pub fn insert_section(&self, section: &Section<'_>) -> Result<(Inserted, Vec<Event>), LoadError> {
        let (mut decoder, mut batch) = (section.decoder(), KeyBatch::default());
        let (mut count, mut others) = (Inserted::default(), Vec::new());
        while decoder.offset() < section.end() {
            let found = decoder.next_packed(&mut batch.bytes)?;
            let found = found.ok_or(RdbError::Truncated { offset: decoder.offset() })?;
            others.extend(batch.add(self.keyspace, found));
            if batch.is_full() {
                batch.insert(self, &mut count)?;
            }
        }
        batch.insert(self, &mut count)?;
        Ok((count, others))
    }

    /// False: its time has come, and it is left out.
    fn insert(
        &self,
        key: &[u8],
        KeyAhead { slot, hash }: KeyAhead,
        source: Source<'_>,
        about: About,
        is_lfu: bool,
    ) -> Result<bool, LoadError> {
        let Target { keyspace, now_ms, .. } = *self;
        let db = u16::try_from(about.db).ok().filter(|db| *db < keyspace.databases());
        let db = db.ok_or(LoadError::Database(about.db))?;
        if self.skips_expired && about.expire_ms.is_some_and(|at| at < now_ms) {
            return Ok(false);
        }
        let mut guard = keyspace.lock_wait(slot);
        let mut home = guard.db_mut(db);
        let lacking = |what: &str| LoadError::Thin(what.into());
        let entry = match source {
            Source::File(content) => home.load(key, hash, content, about.expire_ms, self.may_replace),
            Source::Flash(_) if keyspace.tier().is_none() => return Err(lacking("none is set")),
            Source::Flash(_) if !self.is_of_own_store => {
                return Err(lacking("the file thin-base there is missing or belongs to another base"));
            }
            Source::Flash(value) => home
                .load_thin(key, hash, value, about.expire_ms)
                .map_err(|error| lacking(&error.to_string()))?,
        };
        let entry = entry.ok_or_else(|| LoadError::Duplicate(key.to_vec()))?;
        match (about.idle_s, about.frequency) {
            (Some(idle_s), _) if !is_lfu => {
                let used_ms = now_ms.saturating_sub(idle_s.min(1 << 32) as i64 * 1000);
                entry.set_clock(engine::keys::lru::fresh(used_ms, false));
            }
            (_, Some(count)) if is_lfu => {
                entry.set_clock(engine::keys::lru::fresh(now_ms, true) & !0xFF | count as u32);
            }
            _ => {}
        }
        Ok(true)
    }
}

/// What a file says about a key besides its value. See [`Record`].
struct About {
    db: u32,
    expire_ms: Option<i64>,
    idle_s: Option<u64>,
    frequency: Option<u8>,
}

impl About {
    fn of<V>(record: &Record<V>) -> About {
        let Record { db, expire_ms, idle_s, frequency, .. } = *record;
        About { db, expire_ms, idle_s, frequency }
    }
}

/// `key-load-delay`, for tests of what happens meanwhile.
pub(super) fn delay<E: Env>(shared: &Shared<E>) {
    let delay_us = shared.settings().load_delay_us;
    if delay_us > 0 {
        shared.env.stall(Duration::from_micros(delay_us));
    }
}
