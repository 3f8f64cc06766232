//! The store of a city's backup. It fails, loses replies, gets uploads after their sender has given up, and is away or full for seconds.
//! It remembers what was deleted, so that each moment of a run can be judged.

use backup::name::OWNERS;
use backup::store::Store;
use gossip::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex};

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
    /// Uploads that are on their way, each with its time of arrival, name and bytes.
    late: Vec<(u64, String, Vec<u8>)>,
}

impl Inner {
    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        let bytes = self.objects.get(name).filter(|_| !self.deleted.contains(name));
        bytes.cloned().ok_or(io::ErrorKind::NotFound.into())
    }

    fn list(&self, prefix: &str) -> Vec<String> {
        let is_listed = |name: &&String| name.starts_with(prefix) && !self.deleted.contains(*name);
        self.objects.keys().rev().filter(is_listed).cloned().collect()
    }

    fn put(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if self.is_full {
            return Err(io::Error::other("the store is full"));
        }
        self.deleted.remove(name);
        let before = self.objects.insert(name.into(), bytes.into());
        // Each primary of a cluster may claim the place.
        if before.is_some_and(|before| before != bytes) && !name.starts_with(OWNERS) {
            self.changed.push(name.into());
        }
        Ok(())
    }
}

/// In thousandths of the calls.
const FAILING: u64 = 30;
const GOING_AWAY: u64 = 2;
const LOST: u64 = 15;
const AWAY_MS_MAX: u64 = 4000;
const LATE_MS_MAX: u64 = 4000;

fn now_ms() -> u64 {
    turmoil::sim_elapsed().unwrap_or_default().as_millis() as u64
}

impl SimStore {
    /// Without a seed it never fails.
    pub fn new(seed: Option<u64>) -> SimStore {
        let (objects, deleted, changed, late) = Default::default();
        SimStore(Mutex::new(Inner {
            objects,
            deleted,
            rng: seed.map(Rng::new),
            away_until_ms: 0,
            is_full: false,
            changed,
            late,
        }))
    }

    pub fn heal(&self) {
        let mut inner = proto::lock(&self.0);
        (inner.rng, inner.away_until_ms, inner.is_full) = (None, 0, false);
        inner.late.clear();
    }
    /// Ends [`SimStore::heal`].
    pub fn fail_again(&self, seed: u64) {
        proto::lock(&self.0).rng = Some(Rng::new(seed));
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
        let (mut inner, now_ms) = (proto::lock(&self.0), now_ms());
        for (_, name, bytes) in Vec::from_iter(inner.late.extract_if(.., |late| late.0 <= now_ms)) {
            // Nobody waits for the answer.
            _ = inner.put(&name, &bytes);
        }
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
            let late_ms = inner.rng.as_mut().and_then(|rng| rng.chance(LOST).then(|| rng.below(LATE_MS_MAX)));
            let Some(late_ms) = late_ms else { return inner.put(name, bytes) };
            inner.late.push((now_ms() + late_ms, name.into(), bytes.into()));
            Err(io::Error::other("the request has timed out"))
        })
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        self.call(|inner| inner.get(name))
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        self.call(|inner| Ok(inner.list(prefix)))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.call(|inner| Ok(_ = inner.deleted.insert(name.into())))
    }
}

/// The same store for a judge, who only reads.
pub(super) struct Faultless(pub Arc<SimStore>);

impl Store for Faultless {
    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        proto::lock(&self.0.0).get(name)
    }
    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        Ok(proto::lock(&self.0.0).list(prefix))
    }
    fn put(&self, _: &str, _: &[u8]) -> io::Result<()> {
        unreachable!("a judge writes nothing")
    }
    fn delete(&self, _: &str) -> io::Result<()> {
        unreachable!("a judge deletes nothing")
    }
}
