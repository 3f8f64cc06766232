//! Keys of servers into a cluster, whatever its shards are: SCAN and DUMP there, RESTORE at the primary of each slot.

mod ft_info;
pub mod functions;
pub mod indexes;
pub mod ledger;
pub mod primary;
pub mod rules;
pub mod servers;
pub mod slots;

use super::nodes::Nodes;
use super::{AdminError, Output, Result};
use crate::client::{Address, Login};
use jiff::Timestamp;
use ledger::{Ledger, State};
use proto::resp::Value;
use servers::{Batch, Key, Replies, Servers, demand, unexpected};
use slots::Slots;
use std::collections::{BTreeMap, HashSet};

/// Bytes of names that are asked for at once. Sockets take their commands while the other side writes its replies.
const NAMES_BYTES_MAX: usize = 16 * 1024;
/// Keys that are asked for at once: few at first, and then as many as give `VALUES_BYTES` if they are like the last ones.
const BATCH_MIN: usize = 8;
const BATCH_MAX: usize = 500;
const VALUES_BYTES: usize = 4 << 20;

/// How a server is asked when a key expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// No key does.
    None,
    /// PEXPIRETIME, from Redis 7.0 on.
    Time,
    /// PTTL.
    Rest,
}

/// The servers that keys come from.
pub struct Source {
    pub servers: Servers,
    pub expiry: Expiry,
    /// The streams that have come. CLIENT TRACKING does not tell of changes to their consumer groups.
    pub streams: HashSet<Key>,
    /// The time series that have come, whose rules follow at the end.
    pub series: HashSet<Key>,
    batch: usize,
}

/// A key as its source has it.
struct Dump {
    payload: Vec<u8>,
    /// As [`Source::expiry`] says. `None`: never.
    time_ms: Option<i64>,
}

impl Dump {
    /// The first byte is the type, as in an RDB file. A type that is newer than this code may be a stream, too.
    fn may_be_stream(&self) -> bool {
        matches!(self.payload.first(), Some(15 | 19 | 21 | 26 | 27 | 29..))
    }

    fn has_expiring_fields(&self) -> bool {
        matches!(self.payload.first(), Some(22..=25))
    }
}

impl Source {
    pub fn new(servers: Servers, expiry: Expiry) -> Source {
        Source { servers, expiry, streams: HashSet::new(), series: HashSet::new(), batch: BATCH_MIN }
    }

    /// Reads the next batch of these keys. `None`: there is no such key. Keys without an answer go to `again`.
    fn read(
        &mut self,
        keys: &mut impl Iterator<Item = Key>,
        again: &mut Vec<Key>,
    ) -> Result<Vec<(Key, Option<Dump>)>> {
        let (mut batch, mut names_bytes) = (self.servers.batch(), 0);
        let second = match self.expiry {
            Expiry::None => None,
            Expiry::Time => Some("PEXPIRETIME"),
            Expiry::Rest => Some("PTTL"),
        };
        while batch.len() < self.batch && names_bytes < NAMES_BYTES_MAX {
            let Some(key) = keys.next() else { break };
            names_bytes += key.len();
            batch.add(&self.servers, "DUMP", key, &[], second);
        }
        self.servers.send(&batch)?;
        let mut dumps = Vec::with_capacity(batch.len());
        for (key, replies) in self.servers.receive(batch)? {
            match replies {
                Some(replies) => dumps.push((self.dump(&key, replies)?, key)),
                None => again.push(key),
            }
        }
        if !dumps.is_empty() {
            self.servers.progress();
            let bytes: usize = dumps.iter().flat_map(|(dump, _)| dump).map(|dump| dump.payload.len()).sum();
            self.batch = (dumps.len() * VALUES_BYTES / bytes.max(1)).clamp(1, BATCH_MAX.min(self.batch * 2));
        }
        Ok(dumps.into_iter().map(|(dump, key)| (key, dump)).collect())
    }

    fn dump(&mut self, key: &[u8], replies: Replies) -> Result<Option<Dump>> {
        let dump = match replies {
            (Value::Error(text), _) | (_, Some(Value::Error(text))) => {
                return Err(refusal(self.servers.owner(key), key, &text));
            }
            // -2: it was deleted or has expired between the two commands.
            (Value::Null, _) | (_, Some(Value::Int(-2))) => None,
            (Value::Bulk(payload), None | Some(Value::Int(-1))) => Some(Dump { payload, time_ms: None }),
            (Value::Bulk(payload), Some(Value::Int(ms @ 0..))) => Some(Dump { payload, time_ms: Some(ms) }),
            _ => return Err(unexpected(self.servers.owner(key))),
        };
        if dump.as_ref().is_some_and(|dump| dump.payload.starts_with(rules::PAYLOAD_START)) {
            self.series.insert(key.to_vec());
        }
        if dump.as_ref().is_some_and(Dump::may_be_stream) {
            self.streams.insert(key.to_vec());
        } else if !self.streams.is_empty() {
            self.streams.remove(key);
        }
        Ok(dump)
    }
}

/// What a copy does not bring, and why.
#[derive(Default)]
pub struct LeftOut(BTreeMap<String, String>);

impl LeftOut {
    pub fn add(&mut self, what: impl Into<String>, why: impl Into<String>) {
        self.0.insert(what.into(), why.into());
    }

    /// Warns of each. Returns the sentence for the last line, which is empty if nothing is left out.
    pub fn report(&self, out: &Output) -> String {
        self.0.iter().for_each(|(what, why)| out.warn(format!("Left out: {what}. {why}")));
        let all: Vec<&str> = self.0.keys().map(String::as_str).collect();
        out.set("left_out", all.clone());
        if all.is_empty() { String::new() } else { format!(" Left out: {}.", all.join("; ")) }
    }
}

/// The cluster that keys go to.
pub struct Cluster {
    pub servers: Servers,
    pub replaces: bool,
    /// For each database that keys went to.
    ledgers: BTreeMap<u32, Ledger>,
    /// It had no keys at the start, so its counts are those of the copy.
    was_empty: bool,
    /// Keys whose commands may have run although no reply has said so.
    unconfirmed: HashSet<Key>,
    /// Keys that were written, as often as they were.
    pub restored: u64,
    /// Keys that were there already and stay.
    pub kept: u64,
}

impl Cluster {
    pub fn connect(address: &Address, login: &Login, replaces: bool) -> Result<Cluster> {
        // Refuses a single server.
        Nodes::load(address, login)?;
        Cluster::connect_any(address, login, replaces)
    }

    /// As [`Cluster::connect`], also to a single server.
    pub fn connect_any(address: &Address, login: &Login, replaces: bool) -> Result<Cluster> {
        let servers = Servers::connect("the cluster", address, login)?;
        let was_empty = servers.primaries.iter().all(|primary| primary.databases.is_empty());
        let (ledgers, unconfirmed) = Default::default();
        Ok(Cluster { servers, replaces, ledgers, was_empty, unconfirmed, restored: 0, kept: 0 })
    }

    pub fn check_empty(&mut self) -> Result<()> {
        let found = self.servers.insist(|servers| {
            for (index, address) in servers.addresses().into_iter().enumerate() {
                let keys: u64 = servers.primaries[index].databases.values().map(|db| db.keys).sum();
                let functions = servers.with(&address, |client| demand(client, &["FUNCTION", "LIST"]))?;
                if keys > 0 || functions.as_list().is_some_and(|list| !list.is_empty()) {
                    let has = if keys > 0 { format!("{keys} keys") } else { "functions".into() };
                    return Ok(Some(format!("{address} has {has}")));
                }
            }
            Ok(None)
        })?;
        found.map_or(Ok(()), |found| {
            Err(AdminError::Refused(format!(
                "Nothing was changed: the cluster is not empty. {found}. With --replace the keys that come replace those of the \
                 same name, and the others stay"
            )))
        })
    }

    /// That of the database that keys go to.
    pub fn ledger(&mut self) -> &mut Ledger {
        self.ledgers.entry(self.servers.login.db).or_default()
    }

    /// Copies these keys, and deletes those that the source had and has no longer. Returns the keys that must be copied again
    /// after both sides were refreshed.
    pub fn copy(&mut self, from: &mut Source, keys: Vec<Key>) -> Result<Vec<Key>> {
        let (mut keys, mut again, mut sent) = (keys.into_iter(), Vec::new(), self.servers.batch());
        while keys.len() > 0 {
            // The cluster is busy with the last batch meanwhile.
            let dumps = from.read(&mut keys, &mut again)?;
            self.confirm(sent, &mut again)?;
            sent = self.servers.batch();
            for (key, dump) in dumps {
                match dump {
                    Some(dump) => self.put(&mut sent, key, &dump, from.expiry),
                    None if self.ledger().remove(&key) => sent.add(&self.servers, "DEL", key, &[], None),
                    None => {}
                }
            }
            self.servers.send(&sent)?;
        }
        self.confirm(sent, &mut again)?;
        Ok(again)
    }

    fn put(&mut self, batch: &mut Batch, key: Key, dump: &Dump, expiry: Expiry) {
        let start_ms = if expiry == Expiry::Rest { Timestamp::now().as_millisecond() } else { 0 };
        let state = if dump.has_expiring_fields() { State::Fading } else { State::Present };
        self.ledger().put(&key, state, dump.time_ms.map(|ms| ms.saturating_add(start_ms)));
        // 0 would be: never.
        let time_ms = dump.time_ms.map_or(0, |time| time.max(1)).to_string();
        let mut words: Vec<&[u8]> = vec![time_ms.as_bytes(), &dump.payload];
        if dump.time_ms.is_some() && expiry == Expiry::Time {
            words.push(b"ABSTTL");
        }
        if self.replaces {
            words.push(b"REPLACE");
        }
        batch.add(&self.servers, "RESTORE", key, &words, None);
    }

    fn confirm(&mut self, sent: Batch, again: &mut Vec<Key>) -> Result<()> {
        for (key, replies) in self.servers.receive(sent)? {
            let Some(replies) = replies else {
                self.unconfirmed.insert(key.clone());
                again.push(key);
                continue;
            };
            self.servers.progress();
            let is_repeated = !self.unconfirmed.is_empty() && self.unconfirmed.remove(&key);
            match &replies.0 {
                Value::Error(text) if text.starts_with("BUSYKEY") && is_repeated => self.restored += 1,
                Value::Error(text) if text.starts_with("BUSYKEY") => self.kept += 1,
                Value::Error(text) => return Err(refusal(self.servers.owner(&key), &key, text)),
                // The answer to DEL.
                Value::Int(_) => {}
                _ => self.restored += 1,
            }
        }
        Ok(())
    }

    /// How the cluster differs from what was copied into it, if it does. Counts decide where they can, and names otherwise.
    pub fn difference(&mut self) -> Result<Option<String>> {
        let (all, servers) = (Slots::ALL, &mut self.servers);
        let (mut missing, mut undeleted) = (0, HashSet::new());
        for (db, ledger) in &mut self.ledgers {
            servers.select(*db)?;
            servers.survey()?;
            if self.was_empty
                && servers.generation == 0
                && servers.evicted == 0
                && ledger.has_counts_of(servers)
            {
                continue;
            }
            ledger.forget_found();
            // A key that moves from one primary to another may evade one scan.
            for _ in 0..2 {
                servers.each_key(&all, |key| {
                    if ledger.find(&key) == Some(State::Gone) {
                        undeleted.insert(key);
                    }
                })?;
                if ledger.missing(&all, servers) == 0 {
                    break;
                }
            }
            missing += ledger.missing(&all, servers);
        }
        Ok(match (missing, servers.evicted, undeleted.iter().min()) {
            (0, _, None) => None,
            (0, _, Some(key)) => Some(format!(
                "The cluster has {} keys that were deleted at the source, such as {}",
                undeleted.len(),
                shown(key)
            )),
            (_, 0, _) => Some(format!("{missing} keys that were copied are missing in the cluster")),
            (_, evicted, _) => Some(format!(
                "{missing} keys that were copied are missing in the cluster. It has evicted {evicted} keys meanwhile: raise \
                 'maxmemory', or add shards"
            )),
        })
    }

    /// For a copy that has found no difference.
    pub fn warn_of_evictions(&self, out: &Output) {
        if self.servers.evicted > 0 {
            out.warn(format!("The cluster has evicted {} keys meanwhile.", self.servers.evicted));
        }
    }
}

pub fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

fn refusal(address: &Address, key: &[u8], text: &str) -> AdminError {
    AdminError::Refused(format!("{address} refuses {}: {text}", shown(key)))
}
