//! The store of a city's backup. It fails, loses replies, and is away or full for seconds. It remembers what was deleted, so that each moment of
//! a run can be judged.

use backup::name::OWNERS;
use backup::store::Store;
use gossip::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Mutex;

pub(crate) struct SimStore(Mutex<Inner>);

struct Inner {
    objects: BTreeMap<String, Vec<u8>>,
    deleted: BTreeSet<String>,
    /// `None`: nothing fails.
    rng: Option<Rng>,
    away_until_ms: u64,
    /// It refuses uploads, and answers all else.
    is_full: bool,
    changed: Vec<String>,
}

/// In thousandths of the calls.
const FAILING: u64 = 30;
const GOING_AWAY: u64 = 2;
const AWAY_MS_MAX: u64 = 4000;

impl SimStore {
    /// Without a seed it never fails.
    pub fn new(seed: Option<u64>) -> SimStore {
        let (objects, deleted, changed) = Default::default();
        SimStore(Mutex::new(Inner {
            objects,
            deleted,
            rng: seed.map(Rng::new),
            away_until_ms: 0,
            is_full: false,
            changed,
        }))
    }

    pub fn heal(&self) {
        let mut inner = proto::lock(&self.0);
        (inner.rng, inner.away_until_ms, inner.is_full) = (None, 0, false);
    }
    /// A store that is healed does not get full.
    pub fn set_full(&self, is_full: bool) {
        let mut inner = proto::lock(&self.0);
        inner.is_full = is_full && inner.rng.is_some();
    }
    /// Brings back all that was deleted.
    pub fn undelete(&self) {
        proto::lock(&self.0).deleted.clear();
    }
    /// Objects that were written twice, with different bytes.
    pub fn changed(&self) -> Vec<String> {
        proto::lock(&self.0).changed.clone()
    }
    pub fn deleted_count(&self) -> usize {
        proto::lock(&self.0).deleted.len()
    }

    fn call<T>(&self, call: impl FnOnce(&mut Inner) -> io::Result<T>) -> io::Result<T> {
        let (mut inner, now_ms) =
            (proto::lock(&self.0), turmoil::sim_elapsed().unwrap_or_default().as_millis() as u64);
        let Some(rng) = &mut inner.rng else { return call(&mut inner) };
        let (fails, loses_reply, away_ms) = (
            rng.chance(FAILING),
            rng.chance(FAILING),
            rng.chance(GOING_AWAY).then(|| rng.below(AWAY_MS_MAX)),
        );
        if fails || now_ms < inner.away_until_ms {
            return Err(io::Error::other("the store is away"));
        }
        inner.away_until_ms = now_ms + away_ms.unwrap_or(0);
        let result = call(&mut inner);
        if loses_reply { Err(io::Error::other("the reply is lost")) } else { result }
    }
}

impl Store for SimStore {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.call(|inner| {
            if inner.is_full {
                return Err(io::Error::other("the store is full"));
            }
            inner.deleted.remove(name);
            let before = inner.objects.insert(name.into(), bytes.into());
            // Each primary of a cluster may claim the place.
            if before.is_some_and(|before| before != bytes) && !name.starts_with(OWNERS) {
                inner.changed.push(name.into());
            }
            Ok(())
        })
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.call(|inner| {
            inner
                .objects
                .get(name)
                .filter(|_| !inner.deleted.contains(name))
                .cloned()
                .ok_or(io::ErrorKind::NotFound.into())
        })
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let is_listed =
            |name: &&String, inner: &Inner| name.starts_with(prefix) && !inner.deleted.contains(*name);
        self.call(|inner| {
            Ok(inner.objects.keys().rev().filter(|name| is_listed(name, inner)).cloned().collect())
        })
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.call(|inner| Ok(_ = inner.deleted.insert(name.into())))
    }
}
