//! One side of a copy: a single server, or the primaries of a cluster, through failovers and slot moves.
//!
//! Invariant: only a survey connects. So no command reaches a process that has restarted before the restart is known.

use super::primary::Primary;
use super::slots::Slots;
use crate::client::{Address, Client, ClientError, Login, is_passing, redirect};
use crate::cluster::nodes::{self, Nodes, connect, field, text};
use crate::cluster::{AdminError, Result};
use proto::Slot;
use proto::resp::{Value, encode_command};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Longest time without progress, while slots are on their way or a primary is being replaced.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);
/// Age of a survey at which [`Servers::refresh`] makes another one.
const FRESH: Duration = Duration::from_secs(1);
const SCAN_COUNT: &str = "1000";

pub type Key = Vec<u8>;

/// Why an attempt has failed.
pub enum Trouble {
    /// Another attempt may succeed after a survey.
    Passing(String),
    Lasting(AdminError),
}

pub type Attempt<T> = std::result::Result<T, Trouble>;

impl From<AdminError> for Trouble {
    fn from(error: AdminError) -> Trouble {
        match &error {
            AdminError::Client(ClientError::Connect(..) | ClientError::Broken(..)) => {
                Trouble::Passing(error.reason())
            }
            AdminError::Client(ClientError::Refused(_, text)) if is_passing(text) => {
                Trouble::Passing(error.reason())
            }
            _ => Trouble::Lasting(error),
        }
    }
}

impl From<ClientError> for Trouble {
    fn from(error: ClientError) -> Trouble {
        AdminError::from(error).into()
    }
}

/// A command's reply, which may be an error that does not pass.
pub fn ask<A: AsRef<[u8]>>(client: &mut Client, args: &[A]) -> Attempt<Value> {
    match client.call(args)? {
        Value::Error(text) if is_passing(&text) => {
            Err(Trouble::Passing(format!("{}: {text}", client.address)))
        }
        value => Ok(value),
    }
}

/// As [`ask`], and any error reply is a trouble.
pub fn demand<A: AsRef<[u8]>>(client: &mut Client, args: &[A]) -> Attempt<Value> {
    match ask(client, args)? {
        Value::Error(text) => {
            let name = String::from_utf8_lossy(args[0].as_ref());
            Err(AdminError::Refused(format!("{name} at {}: {text}", client.address)).into())
        }
        value => Ok(value),
    }
}

pub fn unexpected(from: &Address) -> AdminError {
    AdminError::Refused(format!("{from} gives an unexpected answer"))
}

/// Commands about keys, each for the primary of its key. No survey may come between the first command and the last reply.
pub struct Batch {
    /// The commands for each primary.
    bytes: Vec<Vec<u8>>,
    requests: Vec<Request>,
}

struct Request {
    key: Key,
    owner: usize,
    /// Where its commands begin and end in the bytes of its primary. One command leaves the second one empty.
    bounds: [usize; 3],
}

impl Request {
    /// `reply` is given the position of each command.
    fn replies(&self, mut reply: impl FnMut(Range<usize>) -> Attempt<Value>) -> Attempt<Replies> {
        let [start, middle, end] = self.bounds;
        Ok((reply(start..middle)?, (middle < end).then(|| reply(middle..end)).transpose()?))
    }
}

/// The reply to the first command about a key, and that to the second one.
pub type Replies = (Value, Option<Value>);

impl Batch {
    pub fn len(&self) -> usize {
        self.requests.len()
    }

    /// Adds a command that has the key as its first argument, and `more` behind it. `second` is a command with the key alone.
    pub fn add(&mut self, servers: &Servers, name: &str, key: Key, more: &[&[u8]], second: Option<&str>) {
        let owner = servers.owners[Slot::of_key(&key).index()];
        let bytes = &mut self.bytes[owner];
        let start = bytes.len();
        encode_command(&[&[name.as_bytes(), &key], more].concat(), bytes);
        let middle = bytes.len();
        if let Some(second) = second {
            encode_command(&[second.as_bytes(), &key], bytes);
        }
        let end = bytes.len();
        self.requests.push(Request { key, owner, bounds: [start, middle, end] });
    }
}

/// The keys of some slots, primary by primary. Some may come twice.
#[derive(Default)]
pub struct Walk(Vec<(Address, Slots, Vec<u8>)>);

impl Walk {
    pub fn is_over(&self) -> bool {
        self.0.is_empty()
    }

    pub fn leave_out(&mut self, slots: &Slots) {
        self.0.retain_mut(|(_, own, _)| {
            *own = &*own - slots;
            !own.is_empty()
        });
    }
}

pub struct Servers {
    /// "the source" or "the cluster".
    pub name: &'static str,
    pub login: Login,
    /// Scans give only the keys that match.
    pub pattern: Option<String>,
    pub is_cluster: bool,
    /// The nodes that are known. Surveys ask the first.
    known: Vec<Address>,
    clients: BTreeMap<Address, Client>,
    pub primaries: Vec<Primary>,
    /// For each slot the index of its primary.
    owners: Vec<usize>,
    surveyed: Instant,
    /// What has gone wrong since the last survey.
    trouble: Option<String>,
    /// Since when nothing has succeeded.
    stuck: Option<Instant>,
    /// Counts the surveys that found a change.
    pub generation: u64,
    /// Slots that have come to another process or history. The caller empties it.
    pub moved: Slots,
    /// Those of them that may have lost writes on the way. The caller empties it.
    pub shaken: Slots,
    /// A primary that has started again, without the history that it had.
    pub restarted: Option<Address>,
    /// Keys that were evicted since the first survey.
    pub evicted: u64,
}

impl Servers {
    /// Fails at once if nothing answers at the address, or if some slots have no primary.
    pub fn connect(name: &'static str, address: &Address, login: &Login) -> Result<Servers> {
        let info = text(&mut connect(address, login)?, &["INFO", "cluster"])?;
        let is_cluster = field(&info, "cluster_enabled") == Some("1");
        if is_cluster {
            let refuse = |error: AdminError| AdminError::Refused(format!("{address}: {}", error.reason()));
            Nodes::load(address, login)?.check_served().map_err(refuse)?;
        }
        let mut servers = Servers {
            name,
            login: login.clone(),
            pattern: None,
            is_cluster,
            known: vec![address.clone()],
            clients: BTreeMap::new(),
            primaries: Vec::new(),
            owners: vec![0; Slot::COUNT],
            surveyed: Instant::now(),
            trouble: None,
            stuck: None,
            generation: 0,
            moved: Slots::NONE,
            shaken: Slots::NONE,
            restarted: None,
            evicted: 0,
        };
        servers.survey()?;
        servers.progress();
        (servers.generation, servers.moved) = (0, Slots::NONE);
        Ok(servers)
    }

    pub fn addresses(&self) -> Vec<Address> {
        self.primaries.iter().map(|primary| primary.address.clone()).collect()
    }

    pub fn owner(&self, key: &[u8]) -> &Address {
        &self.primaries[self.owners[Slot::of_key(key).index()]].address
    }

    /// Commands go to this database from now on.
    pub fn select(&mut self, db: u32) -> Result<()> {
        if self.login.db == db {
            return Ok(());
        }
        self.login.db = db;
        self.clients.clear();
        self.survey()
    }

    /// Surveys if something has gone wrong, or if the last survey is old.
    pub fn refresh(&mut self) -> Result<()> {
        if self.trouble.is_some() || self.surveyed.elapsed() > FRESH { self.survey() } else { Ok(()) }
    }

    /// Learns who has which slots. Waits until each slot has exactly one primary.
    pub fn survey(&mut self) -> Result<()> {
        if self.trouble.is_none() {
            self.progress();
        }
        loop {
            if let Some(why) = self.trouble.take() {
                if self.stuck.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
                    return Err(AdminError::Timeout(format!("{} to serve all keys: {why}", self.name)));
                }
                std::thread::sleep(PAUSE);
                // The node that was asked may be gone, or out of date.
                self.known.rotate_left(1);
            }
            let found = if self.is_cluster { self.find_primaries() } else { self.find_single() };
            let adopted = found.and_then(|primaries| self.adopt(primaries));
            if self.bear(adopted)?.is_some() {
                self.surveyed = Instant::now();
                return Ok(());
            }
        }
    }

    /// Something has succeeded: the wait for the next success begins again.
    pub fn progress(&mut self) {
        self.stuck = None;
    }

    /// `None`: the trouble may pass, and the next [`Servers::refresh`] surveys.
    pub fn bear<T>(&mut self, attempt: Attempt<T>) -> Result<Option<T>> {
        match attempt {
            Ok(value) => Ok(Some(value)),
            Err(Trouble::Passing(why)) => {
                self.trouble = Some(why);
                Ok(None)
            }
            Err(Trouble::Lasting(error)) => Err(error),
        }
    }

    /// Repeats the work until it succeeds.
    pub fn insist<T>(&mut self, mut work: impl FnMut(&mut Servers) -> Attempt<T>) -> Result<T> {
        loop {
            self.refresh()?;
            let attempt = work(self);
            if let Some(value) = self.bear(attempt)? {
                self.progress();
                return Ok(value);
            }
        }
    }

    /// Uses the connection to a primary. It is closed if the work fails, since replies may be under way.
    pub fn with<T>(&mut self, address: &Address, work: impl FnOnce(&mut Client) -> Attempt<T>) -> Attempt<T> {
        let Some(client) = self.clients.get_mut(address) else {
            let why = self.trouble.clone().unwrap_or_else(|| format!("There is no connection to {address}"));
            return Err(Trouble::Passing(why));
        };
        work(client).inspect_err(|_| drop(self.clients.remove(address)))
    }

    /// As [`Servers::with`], and connects first if need be.
    fn reach<T>(&mut self, address: &Address, work: impl FnOnce(&mut Client) -> Attempt<T>) -> Attempt<T> {
        if !self.clients.contains_key(address) {
            self.clients.insert(address.clone(), connect(address, &self.login)?);
        }
        self.with(address, work)
    }

    /// A server that was a primary and has become a replica leads to its successor.
    fn find_single(&mut self) -> Attempt<Vec<Primary>> {
        let address = self.known[0].clone();
        let found = self.reach(&address, Primary::alone)?;
        let was_primary = self.primaries.first().is_some_and(|before| before.follows.is_none());
        match &found.follows {
            Some(successor) if was_primary => {
                self.known[0] = successor.clone();
                Err(Trouble::Passing(format!("{address} has become a replica of {successor}")))
            }
            _ => Ok(vec![found]),
        }
    }

    /// One node names the primaries, and each of them says which slots it has.
    fn find_primaries(&mut self) -> Attempt<Vec<Primary>> {
        let asked = self.known[0].clone();
        let describe = |client: &mut Client| {
            // It tells a node that is busy from one that refuses.
            ask(client, &["PING"])?;
            Ok(nodes::describe(client)?)
        };
        let mut all = self.reach(&asked, describe).map_err(|trouble| self.excuse(&asked, trouble))?;
        all.retain(|node| !node.is("handshake") && !node.is("noaddr") && !node.is("fail"));
        // A node that has left the cluster knows only itself.
        let is_stranger = !all.iter().any(|node| node.is_primary() && !node.slots.is_empty());
        if !is_stranger {
            self.known.retain(|known| all.iter().any(|node| node.address == *known));
            let new: Vec<_> = all.iter().filter(|node| !self.known.contains(&node.address)).collect();
            self.known.extend(new.into_iter().map(|node| node.address.clone()));
        }
        let mut primaries = Vec::new();
        for node in all.iter().filter(|node| node.is_primary() && !node.is_failed()) {
            match self.reach(&node.address, |client| Primary::of_cluster(client, &node.id)) {
                Ok(primary) => primaries.extend(primary),
                // If it has slots after all, they are missed below.
                Err(Trouble::Passing(_)) if node.slots.is_empty() => {}
                Err(trouble) => return Err(trouble),
            }
        }
        Ok(primaries)
    }

    /// A replica need not let this user in: only primaries must.
    fn excuse(&self, address: &Address, trouble: Trouble) -> Trouble {
        let is_needed = self.primaries.is_empty() || self.primaries.iter().any(|p| p.address == *address);
        match trouble {
            Trouble::Lasting(error) if !is_needed => Trouble::Passing(error.reason()),
            trouble => trouble,
        }
    }

    fn adopt(&mut self, mut primaries: Vec<Primary>) -> Attempt<()> {
        primaries.sort_by(|a, b| a.address.cmp(&b.address));
        let mut owned = Slots::NONE;
        for primary in &primaries {
            let shared = &owned & &primary.slots;
            if !shared.is_empty() {
                return Err(Trouble::Passing(format!("{} slots have two primaries", shared.len())));
            }
            owned |= &primary.slots;
        }
        if owned != Slots::ALL {
            return Err(Trouble::Passing(format!("{} slots have no primary", Slot::COUNT - owned.len())));
        }
        if !primaries.iter().map(|p| &p.slots).eq(self.primaries.iter().map(|p| &p.slots)) {
            for (index, primary) in primaries.iter().enumerate() {
                primary.slots.iter().for_each(|slot| self.owners[slot.index()] = index);
            }
        }
        self.note_changes(&primaries);
        let is_used = |address: &Address| primaries.iter().any(|primary| primary.address == *address);
        self.clients.retain(|address, _| is_used(address) || *address == self.known[0]);
        self.primaries = primaries;
        Ok(())
    }

    fn note_changes(&mut self, primaries: &[Primary]) {
        let mut moved = Slots::NONE;
        for now in primaries {
            match self.primaries.iter().find(|before| before.is_same(now)) {
                Some(before) => {
                    moved |= &(&now.slots - &before.slots);
                    moved |= &(&now.arriving ^ &before.arriving);
                }
                None => moved |= &now.held(),
            }
            if let Some(before) = self.primaries.iter().find(|before| before.run_id == now.run_id) {
                // CONFIG RESETSTAT begins the count again.
                self.evicted += now.evicted.checked_sub(before.evicted).unwrap_or(now.evicted);
            }
            if self.primaries.iter().any(|before| now.has_forgotten(before)) {
                self.restarted = Some(now.address.clone());
            }
        }
        let gone = self.primaries.iter().filter(|before| !primaries.iter().any(|now| before.is_same(now)));
        let gone: Vec<&Primary> = gone.collect();
        gone.iter().for_each(|before| moved |= &before.held());
        if !gone.is_empty() {
            // Any slot that has moved may have passed through the primary that is gone.
            self.shaken |= &moved;
        }
        self.generation += u64::from(!moved.is_empty());
        self.moved |= &moved;
    }

    pub fn walk(&self, slots: &Slots) -> Walk {
        let parts = self
            .primaries
            .iter()
            .rev()
            .map(|primary| (primary.address.clone(), &primary.held() & slots, b"0".to_vec()));
        Walk(parts.filter(|(_, own, _)| !own.is_empty()).collect())
    }

    /// The next keys of a walk, which may be none. After a survey that found slots moved, the walk must leave these out.
    pub fn scan(&mut self, walk: &mut Walk) -> Attempt<Vec<Key>> {
        let Some((address, slots, cursor)) = walk.0.last_mut() else { return Ok(Vec::new()) };
        let (pattern, mut words) =
            (self.pattern.clone(), vec![&b"SCAN"[..], cursor, b"COUNT", SCAN_COUNT.as_bytes()]);
        words.extend(pattern.iter().flat_map(|pattern| [b"MATCH", pattern.as_bytes()]));
        let reply = self.with(address, |client| demand(client, &words))?;
        let Value::Array(mut parts) = reply else { return Err(unexpected(address).into()) };
        let (Some(Value::Array(keys)), Some(Value::Bulk(next))) = (parts.pop(), parts.pop()) else {
            return Err(unexpected(address).into());
        };
        let keys = keys.into_iter().filter_map(|key| match key {
            Value::Bulk(key) if slots.contains(Slot::of_key(&key)) => Some(key),
            _ => None,
        });
        let keys = keys.collect();
        *cursor = next;
        if cursor == b"0" {
            walk.0.pop();
        }
        self.progress();
        Ok(keys)
    }

    /// Visits all keys of these slots, and again those of slots that move meanwhile.
    pub fn each_key(&mut self, slots: &Slots, mut visit: impl FnMut(Key)) -> Result<()> {
        let (mut left, mut moved) = (slots.clone(), std::mem::take(&mut self.moved));
        while !left.is_empty() {
            let mut walk = self.walk(&left);
            while !walk.is_over() {
                let keys = self.scan(&mut walk);
                self.bear(keys)?.into_iter().flatten().for_each(&mut visit);
                self.refresh()?;
                walk.leave_out(&self.moved);
            }
            self.survey()?;
            left = &self.moved & slots;
            moved |= &std::mem::take(&mut self.moved);
        }
        self.moved = moved;
        Ok(())
    }

    pub fn batch(&self) -> Batch {
        Batch { bytes: vec![Vec::new(); self.primaries.len()], requests: Vec::new() }
    }

    pub fn send(&mut self, batch: &Batch) -> Result<()> {
        for (address, bytes) in self.addresses().iter().zip(&batch.bytes).filter(|(_, b)| !b.is_empty()) {
            let attempt = self.with(address, |client| Ok(client.send_encoded(bytes)?));
            self.bear(attempt)?;
        }
        Ok(())
    }

    /// The replies for each key. `None`: ask again after a survey; the commands may have run.
    pub fn receive(&mut self, batch: Batch) -> Result<Vec<(Key, Option<Replies>)>> {
        let (addresses, mut all) = (self.addresses(), Vec::with_capacity(batch.len()));
        for request in &batch.requests {
            let read = |client: &mut Client| request.replies(|_| Ok(client.receive()?));
            let replies = self.with(&addresses[request.owner], read);
            all.push(self.bear(replies)?);
        }
        let mut answered = Vec::with_capacity(all.len());
        for (request, mut replies) in batch.requests.into_iter().zip(all) {
            if let Some(first) = replies.take() {
                let (from, bytes) = (&addresses[request.owner], &batch.bytes[request.owner]);
                let settled = self.settle(from, &request, bytes, first);
                replies = self.bear(settled)?;
            }
            answered.push((request.key, replies));
        }
        Ok(answered)
    }

    /// Follows ASK: the key's slot is moving key by key.
    fn settle(
        &mut self,
        from: &Address,
        request: &Request,
        bytes: &[u8],
        mut replies: Replies,
    ) -> Attempt<Replies> {
        if let Some((_, taker, true)) = redirect(&replies.0, from) {
            replies = self.with(&taker, |client| {
                request.replies(|command| {
                    demand(client, &["ASKING"])?;
                    client.send_encoded(&bytes[command])?;
                    Ok(client.receive()?)
                })
            })?;
        }
        match &replies {
            (Value::Error(text), _) | (_, Some(Value::Error(text))) if is_passing(text) => {
                Err(Trouble::Passing(format!("{from}: {text}")))
            }
            _ => Ok(replies),
        }
    }
}
