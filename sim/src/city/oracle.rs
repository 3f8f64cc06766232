//! What clients were promised. Each key has one writer, which writes ever larger numbers; an outcome that is not known is
//! never assumed either way.

use std::collections::{BTreeMap, BTreeSet};

/// The promises made so far.
#[derive(Clone, Default, Debug)]
pub struct Oracle {
    keys: BTreeMap<String, Promise>,
    pub acknowledged: u64,
    pub unknown: u64,
    pub refused: u64,
}

#[derive(Clone, Default, Debug)]
struct Promise {
    /// The last value that was acknowledged as replicated or durable.
    acknowledged: u64,
    /// Values whose outcome is not known. Each may have been carried out at any time, even after what was sent later.
    in_doubt: BTreeSet<u64>,
}

impl Oracle {
    pub fn sent(&mut self, key: &str, value: u64) {
        self.keys.entry(key.to_string()).or_default().in_doubt.insert(value);
    }
    pub fn acknowledged(&mut self, key: &str, value: u64) {
        let promise = self.keys.entry(key.to_string()).or_default();
        promise.acknowledged = promise.acknowledged.max(value);
        promise.in_doubt.remove(&value);
        self.acknowledged += 1;
    }
    /// The value was refused: it must never be seen.
    pub fn refused(&mut self, key: &str, value: u64) {
        self.keys.entry(key.to_string()).or_default().in_doubt.remove(&value);
        self.refused += 1;
    }
    /// A read in a class that holds reads, begun when nothing was in progress for its key: it shows what was acknowledged,
    /// or sent and of unknown outcome, and what it shows stays.
    pub fn shown(&mut self, key: &str, value: u64) -> Result<(), String> {
        let promise = self.keys.entry(key.to_string()).or_default();
        if value != promise.acknowledged && !promise.in_doubt.remove(&value) {
            return Err(format!(
                "{key}: a read shows {value}, {} was acknowledged before",
                promise.acknowledged
            ));
        }
        promise.acknowledged = value;
        Ok(())
    }
    /// Judges a read that began when `before` was promised, and beside which writes went on.
    pub fn judge_since(&self, before: &Oracle, key: &str, value: Option<u64>) -> Result<(), String> {
        let acknowledged = |oracle: &Oracle| oracle.keys.get(key).map_or(0, |promise| promise.acknowledged);
        if (acknowledged(before)..=acknowledged(self)).contains(&value.unwrap_or(0)) {
            return Ok(());
        }
        self.judge(key, value)
    }
    pub fn keys(&self) -> Vec<String> {
        self.keys.keys().cloned().collect()
    }

    /// Judges what a read has shown while no write of its key was answered. `Err`: a promise was broken.
    pub fn judge(&self, key: &str, value: Option<u64>) -> Result<(), String> {
        let Some(promise) = self.keys.get(key) else {
            return value.map_or(Ok(()), |_| Err(format!("{key} was never written")));
        };
        let shown = value.unwrap_or(0);
        if shown == promise.acknowledged || promise.in_doubt.contains(&shown) {
            return Ok(());
        }
        match shown < promise.acknowledged {
            true => Err(format!("{key}: {} was acknowledged, {shown} is there", promise.acknowledged)),
            false => Err(format!("{key}: {shown} was refused or never sent, and is there")),
        }
    }
}
