//! A consumer of a change feed of all keys. It builds a copy from the entries alone, which the checks compare with the keys.
//!
//! Strings, hashes and documents have to be equal. A key of another type has to have an entry if it has changed between two checks.

use crate::keys::is_of_workload;
use crate::model::{Dumped, State};
use crate::route::{Outcome, Route};
use crate::{Workload, command, short};
use proto::Slot;
use proto::resp::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::digest::Digest;
use storage::value::json::Json;
use storage::{Collection, Thresholds, ValueRef, rdb};

/// The value of `change-feeds`.
pub const FEED: &str = "stream feed values 2kb maxlen 0 parts 3";
const STREAMS: [&str; 3] = ["feed:0", "feed:1", "feed:2"];

/// An entry of a feed's stream.
#[derive(Clone, Debug)]
pub struct FeedEntry {
    pub id: String,
    fields: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl FeedEntry {
    /// Those of a reply to XRANGE.
    pub fn all_of(reply: &Value) -> Vec<FeedEntry> {
        let bytes = |value: &Value| value.as_bytes().unwrap_or_default().to_vec();
        let entry = |entry: &Value| {
            let [id, words] = entry.as_list()? else { return None };
            let fields = words.as_list()?.chunks(2).map(|pair| (bytes(&pair[0]), bytes(&pair[1]))).collect();
            Some(FeedEntry { id: id.as_text()?.into(), fields })
        };
        reply.as_list().unwrap_or_default().iter().map(|own| entry(own).expect("an entry")).collect()
    }

    /// Empty: it has no such field.
    pub fn text(&self, name: &str) -> String {
        self.fields
            .get(name.as_bytes())
            .map(|value| String::from_utf8_lossy(value).into())
            .unwrap_or_default()
    }

    pub fn number(&self, name: &str) -> Option<i64> {
        self.text(name).parse().ok()
    }

    /// Whether it shows this value, as far as it shows one.
    fn shows(&self, dumped: &Dumped) -> bool {
        let value = rdb::restore(&dumped.payload, &Thresholds::default()).expect("a sound payload");
        let (value, text) = (value.as_ref(), self.fields.get(&b"value"[..]));
        let fields =
            self.fields.iter().filter_map(|(name, value)| Some((name.strip_prefix(b".")?, &value[..])));
        self.text("type") == value.kind().name()
            && match value {
                _ if !self.text("omitted").is_empty() => true,
                ValueRef::Str(own) => text.is_some_and(|text| text == own),
                ValueRef::Hash(hash) => BTreeMap::from_iter(hash.iter()) == fields.collect(),
                _ => Json::of(value).is_some_and(|json| text == Some(&json.to_text())),
            }
    }
}

/// The gaps that the manual allows in a run.
#[derive(Clone, Copy, Default, Debug)]
pub struct AllowedGaps {
    /// Entries may be missing: replication is asynchronous, or the buffer is small.
    pub of_slots: bool,
    /// A primary may be unable to tell whether it lacks writes. Its gap excuses no loss by itself.
    pub of_streams: bool,
}

#[derive(Default)]
pub(crate) struct Consumer {
    allowed: AllowedGaps,
    /// By stream: gaps for all slots whose number no slot has skipped yet.
    stream_gaps: [i64; STREAMS.len()],
    slots: BTreeMap<Slot, SlotCopy>,
    /// A flush has deleted the streams, with entries that were not read.
    was_flushed: bool,
    /// Each key at the last check: its digest, and the id of its last entry.
    checked: BTreeMap<Vec<u8>, (Digest, String)>,
    /// Keys that the checks have compared with an entry.
    pub compared: u64,
}

#[derive(Default)]
struct SlotCopy {
    /// Of its last entry. `None`: any may follow.
    number: Option<i64>,
    /// Keys may be missing.
    has_lost: bool,
    /// Each with its last entry.
    keys: BTreeMap<Vec<u8>, FeedEntry>,
}

impl Consumer {
    pub fn new(allowed: AllowedGaps) -> Consumer {
        Consumer { allowed, ..Consumer::default() }
    }

    /// `is_async`: a failover may take entries out of a stream, and add them again.
    fn take(&mut self, entry: FeedEntry, part: usize, is_async: bool) -> Result<(), String> {
        if entry.number("slot") == Some(-1) {
            if is_async {
                for slot in Slot::all().skip(part).step_by(STREAMS.len()) {
                    self.slots.insert(slot, SlotCopy { has_lost: true, ..SlotCopy::default() });
                }
            } else if self.allowed.of_streams {
                self.stream_gaps[part] += 1;
            } else {
                return Err(format!("entry {} is a gap for all slots", entry.id));
            }
            return Ok(());
        }
        let slot =
            entry.number("slot").and_then(|slot| Slot::new(slot as u16)).ok_or("an entry has no slot")?;
        let new = || SlotCopy {
            number: (!self.was_flushed).then_some(0),
            has_lost: self.was_flushed,
            ..SlotCopy::default()
        };
        let (copy, event, number) =
            (self.slots.entry(slot).or_insert_with(new), entry.text("event"), entry.number("n"));
        if let Some((last, number)) = copy.number.zip(number).filter(|(last, number)| *number != last + 1) {
            let skipped = number - last - 1;
            if (1..=self.stream_gaps[part]).contains(&skipped) {
                self.stream_gaps[part] -= skipped;
            } else if is_async && number <= last {
                *copy = SlotCopy { has_lost: true, ..SlotCopy::default() };
            } else {
                return Err(format!("in slot {slot} entry {number} follows {last} without a gap"));
            }
        }
        copy.number = number;
        let key = entry.fields.get(&b"key"[..]).cloned().unwrap_or_default();
        match &*event {
            "gap" if !self.allowed.of_slots => {
                return Err(format!("slot {slot} has a gap of {}", entry.text("lost")));
            }
            "gap" | "flush" => (copy.keys, copy.has_lost) = (BTreeMap::new(), event == "gap"),
            "del" | "expired" | "evicted" => _ = copy.keys.remove(&key),
            _ if entry.text("type") == "none" => _ = copy.keys.remove(&key),
            _ => _ = copy.keys.insert(key, entry),
        }
        Ok(())
    }

    /// `all`: the keys of all primaries, which equal the model's.
    pub fn compare(
        &mut self,
        workload: &Workload,
        all: &BTreeMap<Vec<u8>, (State, Dumped)>,
    ) -> Result<(), String> {
        let is_judged = |key: &&Vec<u8>| is_of_workload(key, &workload.others);
        let mut checked = BTreeMap::new();
        for key in all.keys().chain(self.slots.values().flat_map(|copy| copy.keys.keys())).filter(is_judged) {
            let copy = self.slots.get(&Slot::of_key(key));
            let (entry, name) = (copy.and_then(|copy| copy.keys.get(key)), key.escape_ascii());
            match (all.get(key), entry) {
                (Some((state, dumped)), Some(entry)) if entry.shows(dumped) => {
                    if self
                        .checked
                        .get(key)
                        .is_some_and(|(digest, id)| *digest != state.digest && *id == entry.id)
                    {
                        return Err(format!("feed: {name} has changed without an entry"));
                    }
                    checked.insert(key.clone(), (state.digest, entry.id.clone()));
                }
                (_, None) if copy.map_or(self.was_flushed, |copy| copy.has_lost) => {}
                (found, entry) => {
                    let entry =
                        entry.map(|entry| ["event", "at", "type", "value"].map(|name| entry.text(name)));
                    let found = found.map(|(state, _)| state);
                    return Err(format!(
                        "feed: {name} is {found:?}, and its last entry {}",
                        short(format!("{entry:?}"))
                    ));
                }
            }
        }
        self.compared += checked.len() as u64;
        self.checked = checked;
        Ok(())
    }
}

/// Reads the streams for ever, and trims what it has read.
pub async fn run(workload: &Workload) {
    let consumer = workload.consumer.as_ref().expect("the workload has a feed");
    let mut route = Route::new(workload, false, workload.setup.seed);
    let (mut last_ids, mut flushes) = (STREAMS.map(|_| String::from("0-0")), 0);
    for part in (0..STREAMS.len()).cycle() {
        tokio::time::sleep(Duration::from_millis(30)).await;
        if workload.flushes.get() % 2 == 1 {
            continue;
        }
        if std::mem::replace(&mut flushes, workload.flushes.get()) != flushes {
            let mut consumer = consumer.borrow_mut();
            (consumer.slots, consumer.was_flushed) = (BTreeMap::new(), true);
        }
        let (stream, last_id) = (STREAMS[part], &last_ids[part]);
        let lines =
            [format!("XRANGE {stream} ({last_id} + COUNT 2000"), format!("XTRIM {stream} MINID {last_id}")];
        let mut entries = Vec::new();
        for line in lines {
            if let Outcome::Ran(_, replies) =
                route.send(Slot::of_key(stream.as_bytes()), &[command(&line)]).await
            {
                entries.extend(FeedEntry::all_of(&replies[0]));
            }
            if entries.is_empty() {
                break;
            }
        }
        for entry in entries.into_iter().take_while(|_| flushes == workload.flushes.get()) {
            last_ids[part].clone_from(&entry.id);
            let taken = consumer.borrow_mut().take(entry, part, workload.setup.needs_wait);
            taken.unwrap_or_else(|why| workload.fail(format!("feed: {why}")));
        }
    }
}
