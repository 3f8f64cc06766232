//! What the client was promised, key by key. Each key takes ever larger numbers from one writer.

use super::plan::{End, Files, Life};
use std::collections::BTreeMap;

#[derive(Clone, Default, Debug)]
struct Key {
    sent: u64,
    /// Values whose writes were answered, and when, in ms.
    answered: Vec<(u64, u64)>,
    /// The last value that a snapshot has for certain.
    saved: u64,
}

impl Key {
    fn answered_before(&self, at_ms: u64) -> u64 {
        self.answered.iter().rev().find(|(at, _)| *at <= at_ms).map_or(0, |(_, value)| *value)
    }
}

/// What an end may cost of the writes that were answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    Nothing,
    /// What no snapshot has.
    Unsaved,
    /// What was answered after this time, in ms.
    After(u64),
}

/// See the module's head.
#[derive(Clone, Default, Debug)]
pub struct Promises {
    keys: BTreeMap<String, Key>,
    pub answered: u64,
    /// The log was switched off at this time, in ms, and the next one is not known to be whole.
    pub log_ended_ms: Option<u64>,
}

impl Promises {
    pub fn sent(&mut self, key: &str, value: u64) {
        self.keys.entry(key.into()).or_default().sent = value;
    }
    pub fn answered(&mut self, key: &str, value: u64, at_ms: u64) {
        self.keys.entry(key.into()).or_default().answered.push((at_ms, value));
        self.answered += 1;
    }
    /// What was answered by now, for [`Promises::saved`].
    pub fn mark(&self) -> BTreeMap<String, u64> {
        self.keys.iter().map(|(name, key)| (name.clone(), key.answered_before(u64::MAX))).collect()
    }
    /// A snapshot that began after `mark` is whole.
    pub fn saved(&mut self, mark: &BTreeMap<String, u64>) {
        for (name, value) in mark {
            self.keys.entry(name.clone()).or_default().saved = *value;
        }
    }
    pub fn names(&self) -> Vec<String> {
        self.keys.keys().cloned().collect()
    }

    /// What a life's end may cost that comes at `at_ms`.
    pub fn may_lose(&self, files: Files, life: &Life, at_ms: u64) -> Loss {
        // A second passes between two syncs, unless the one before takes longer, and each has its time.
        let second_ms = life.disk_ms_max.max(1000) + 2 * life.disk_ms_max + 10;
        match (files, life.end) {
            (Files::Snapshots, End::ShutDown(words)) if words != "NOSAVE" => Loss::Nothing,
            (Files::Snapshots, _) => Loss::Unsaved,
            (Files::Log("no"), End::Power) => Loss::After(0),
            // The old one was made durable at its end.
            (Files::Log(_), _) if let Some(ended_ms) = self.log_ended_ms => Loss::After(ended_ms),
            (Files::Log("everysec"), End::Power) => Loss::After(at_ms.saturating_sub(second_ms)),
            // What the process gave to the kernel outlives it.
            (Files::Log(_), _) => Loss::Nothing,
        }
    }

    /// Judges what is there after a start, and takes it as answered now. `Err`: a promise was broken.
    pub fn judge(&mut self, name: &str, shown: u64, may_lose: Loss, now_ms: u64) -> Result<(), String> {
        let key = self.keys.entry(name.into()).or_default();
        let was = key.answered_before(u64::MAX);
        let least = match may_lose {
            Loss::Nothing => was,
            Loss::Unsaved => key.saved,
            Loss::After(at_ms) => key.answered_before(at_ms),
        };
        (key.answered, key.saved) = (vec![(now_ms, shown)], key.saved.min(shown));
        if shown < least {
            return Err(format!("{name}: {was} was answered, at least {least} must be there, {shown} is"));
        }
        if shown > key.sent {
            return Err(format!("{name}: {shown} was never sent"));
        }
        Ok(())
    }
}
