//! Keeps a cluster equal to a source that is written to, while both fail over and move slots.
//!
//! Each primary of the source names the keys that change ([`Changes`]). Where these messages may have a gap, or the cluster may have
//! lost writes, the slots are copied again as a whole, and keys that do not come again are deleted.
//!
//! Invariant: a slot is scanned only after its primary has begun to name changes.

use crate::client::Address;
use crate::cluster::changes::Changes;
use crate::cluster::copy::ledger::State;
use crate::cluster::copy::primary::Primary;
use crate::cluster::copy::servers::{Key, Trouble, Walk};
use crate::cluster::copy::slots::Slots;
use crate::cluster::copy::{Cluster, Expiry, Source, shown};
use crate::cluster::{AdminError, Output, Result};
use std::collections::{BTreeMap, HashSet};

/// Changed keys that are copied before a scan goes on.
const CHANGED_MAX: usize = 100_000;
/// Keys that are copied between two looks at both sides.
const STEP_MAX: usize = 5_000;

/// What a primary of the source tells.
struct Watch {
    run_id: String,
    /// `None`: it does not say what changes.
    changes: Option<Changes>,
}

pub struct Follower<'a> {
    pub source: Source,
    pub cluster: Cluster,
    out: &'a Output,
    /// Without changes the import fails.
    needs_changes: bool,
    /// All primaries so far have said what changes.
    pub is_complete: bool,
    watches: BTreeMap<Address, Watch>,
    /// Keys to copy.
    pending: HashSet<Key>,
    walk: Walk,
    /// Slots to scan when the walk is over.
    unscanned: Slots,
    /// The ledger may have keys that have not come again.
    has_doubts: bool,
}

impl<'a> Follower<'a> {
    pub fn new(source: Source, cluster: Cluster, needs_changes: bool, out: &'a Output) -> Follower<'a> {
        Follower {
            source,
            cluster,
            out,
            needs_changes,
            is_complete: true,
            watches: BTreeMap::new(),
            pending: HashSet::new(),
            walk: Walk::default(),
            unscanned: Slots::ALL,
            has_doubts: false,
        }
    }

    /// Does a part of what is known to be due. Returns how many keys it has copied; `None`: nothing is due.
    pub fn step(&mut self) -> Result<Option<u64>> {
        if !self.refresh()? {
            return Ok(Some(0));
        }
        let mut keys: Vec<Key> = self.pending.extract_if(|_| true).take(STEP_MAX).collect();
        if keys.is_empty() {
            if !self.walk.is_over() {
                keys = self.scan()?;
            } else if !self.unscanned.is_empty() {
                let slots = std::mem::take(&mut self.unscanned);
                self.cluster.ledger().doubt(&slots);
                (self.walk, self.has_doubts) = (self.source.servers.walk(&slots), true);
            } else if self.has_doubts {
                self.sweep()?;
            } else {
                return Ok(None);
            }
        }
        let count = keys.len();
        let again = self.cluster.copy(&mut self.source, keys)?;
        let copied = count - again.len();
        self.pending.extend(again);
        // A set that was large once is slow to go through.
        self.pending.shrink_to(STEP_MAX);
        Ok(Some(copied as u64))
    }

    /// Copies all that was written before the call. Returns how many keys that were.
    pub fn catch_up(&mut self) -> Result<u64> {
        self.take_changes()?;
        let mut count = 0;
        while let Some(more) = self.step()? {
            count += more;
        }
        Ok(count)
    }

    /// As [`Follower::catch_up`], with what no message tells of: changes of primaries up to now, and consumer groups.
    pub fn catch_up_fully(&mut self) -> Result<()> {
        self.source.servers.survey()?;
        self.cluster.servers.survey()?;
        self.catch_up()?;
        self.pending.extend(self.source.streams.iter().cloned());
        while self.step()?.is_some() {}
        Ok(())
    }

    /// Keys that are known to have changed since they were copied.
    pub fn changed(&self) -> usize {
        self.pending.len()
    }

    /// Heeds what surveys have found. Returns whether all primaries of the source are watched.
    fn refresh(&mut self) -> Result<bool> {
        self.source.servers.refresh()?;
        self.cluster.servers.refresh()?;
        self.check_source()?;
        let moved = std::mem::take(&mut self.source.servers.moved);
        self.copy_again(moved);
        let shaken = std::mem::take(&mut self.cluster.servers.shaken);
        if !shaken.is_empty() {
            let text = format!("The cluster has changed a primary. {} slots are copied again.", shaken.len());
            self.out.notice(text);
        }
        self.copy_again(shaken);
        self.watch_all()
    }

    fn check_source(&self) -> Result<()> {
        let servers = &self.source.servers;
        if let Some(address) = &servers.restarted {
            return Err(AdminError::Refused(format!(
                "{address} has restarted or was replaced, and may have lost keys. What had come before is in the cluster still"
            )));
        }
        let has_expiring = |primary: &&Primary| primary.database(servers.login.db).expiring > 0;
        match servers.primaries.iter().find(has_expiring).filter(|_| self.source.expiry == Expiry::None) {
            Some(primary) => Err(AdminError::Refused(super::hidden_expiry(&primary.address))),
            None => Ok(()),
        }
    }

    fn copy_again(&mut self, slots: Slots) {
        if !slots.is_empty() {
            self.walk.leave_out(&slots);
            self.unscanned |= &slots;
        }
    }

    fn watch_all(&mut self) -> Result<bool> {
        let primaries = &self.source.servers.primaries;
        self.watches.retain(|address, watch| {
            primaries.iter().any(|primary| primary.address == *address && primary.run_id == watch.run_id)
        });
        let new = primaries.iter().filter(|primary| !self.watches.contains_key(&primary.address));
        let new: Vec<_> = new.map(|p| (p.address.clone(), p.run_id.clone(), p.held())).collect();
        for (address, run_id, slots) in new {
            let changes = match Changes::follow(&address, &self.source.servers.login) {
                Ok(changes) => Some(changes),
                Err(Trouble::Lasting(error)) => self.do_without(&address, &error.reason()).map(|()| None)?,
                Err(trouble) => return self.source.servers.bear::<()>(Err(trouble)).map(|_| false),
            };
            self.watches.insert(address, Watch { run_id, changes });
            self.copy_again(slots);
        }
        Ok(true)
    }

    fn do_without(&mut self, address: &Address, why: &str) -> Result<()> {
        self.is_complete = false;
        self.out.warn(format!(
            "{address} does not say which keys change ({why}). What is written to it from now on is not copied: stop its writes."
        ));
        match self.needs_changes {
            true => Err(AdminError::Refused("--follow needs a source that says which keys change".into())),
            false => Ok(()),
        }
    }

    /// The next keys of the walk. Changes become pending when there are many.
    fn scan(&mut self) -> Result<Vec<Key>> {
        let keys = self.source.servers.scan(&mut self.walk);
        let keys = self.source.servers.bear(keys)?;
        if self.watches.values().flat_map(|watch| &watch.changes).any(|c| c.count() > CHANGED_MAX) {
            self.take_changes()?;
        }
        Ok(keys.unwrap_or_default())
    }

    /// Finds the names of the keys that have not come again. The source is asked for each once more before it is deleted.
    fn sweep(&mut self) -> Result<()> {
        let mut ledger = std::mem::take(self.cluster.ledger());
        let swept = self.cluster.servers.each_key(&ledger.doubtful_slots(), |key| {
            if ledger.state(&key) == Some(State::Doubtful) {
                self.pending.insert(key);
            }
        });
        ledger.end_doubts();
        (*self.cluster.ledger(), self.has_doubts) = (ledger, false);
        swept
    }

    /// Makes the keys pending that have changed.
    fn take_changes(&mut self) -> Result<()> {
        for address in self.watches.keys().cloned().collect::<Vec<_>>() {
            if self.take_changes_of(&address)? {
                self.check_flush(&address)?;
            }
        }
        Ok(())
    }

    /// Returns whether the primary has emptied a database. A watch that has broken is begun again by the next step.
    fn take_changes_of(&mut self, address: &Address) -> Result<bool> {
        let Some(Watch { changes: Some(changes), .. }) = self.watches.get(address) else { return Ok(false) };
        let taken = changes.take().map_err(|error| Trouble::Passing(error.reason()));
        let Some(taken) = self.source.servers.bear(taken)? else {
            self.out.notice(format!("The connection to {address} is lost. Its keys are copied again."));
            self.watches.remove(address);
            return Ok(false);
        };
        self.source.servers.progress();
        self.pending.extend(taken.keys);
        Ok(taken.is_flushed)
    }

    /// The message of a flush names no database. It was another one if ours has a key that was not written since.
    fn check_flush(&mut self, address: &Address) -> Result<()> {
        'again: loop {
            self.source.servers.survey()?;
            let servers = &self.source.servers;
            let Some(primary) = servers.primaries.iter().find(|primary| primary.address == *address) else {
                return Ok(());
            };
            // A replica empties its databases for a full sync.
            if primary.follows.is_some() {
                self.copy_again(Slots::ALL);
                return Ok(());
            }
            let slots = &primary.slots - &servers.moved;
            let mut walk = servers.walk(&slots);
            while !walk.is_over() {
                let keys = self.source.servers.scan(&mut walk);
                let Some(keys) = self.source.servers.bear(keys)? else { continue 'again };
                if self.take_changes_of(address)? {
                    continue 'again;
                }
                if !self.watches.contains_key(address) || keys.iter().any(|key| !self.pending.contains(key)) {
                    return Ok(());
                }
            }
            self.cluster.ledger().forget_found();
            if self.missing_at_source(&slots) == 0 {
                return Ok(());
            }
            return Err(AdminError::Refused(format!(
                "All keys of {address} were deleted at once (FLUSHALL or FLUSHDB). What had come before is in the cluster still"
            )));
        }
    }

    /// Keys of the ledger that were neither found at the source nor named as changed.
    fn missing_at_source(&mut self, slots: &Slots) -> u64 {
        let ledger = self.cluster.ledger();
        self.pending.iter().for_each(|key| _ = ledger.find(key));
        ledger.missing(slots, &self.source.servers)
    }

    /// How source and cluster differ after [`Follower::catch_up_fully`], if they do. Keys that have changed since do not count.
    pub fn difference(&mut self) -> Result<Option<String>> {
        let at_source = self.difference_at_source()?;
        Ok(self.cluster.difference()?.or(at_source))
    }

    fn difference_at_source(&mut self) -> Result<Option<String>> {
        self.source.servers.survey()?;
        self.check_source()?;
        if self.cluster.ledger().has_counts_of(&self.source.servers) {
            return self.take_changes().map(|()| None);
        }
        let (all, ledger, mut new) = (Slots::ALL, self.cluster.ledger(), HashSet::new());
        ledger.forget_found();
        self.source.servers.each_key(&all, |key| {
            if matches!(ledger.find(&key), None | Some(State::Gone)) {
                new.insert(key);
            }
        })?;
        self.take_changes()?;
        new.retain(|key| !self.pending.contains(key));
        Ok(match (new.iter().min(), self.missing_at_source(&all)) {
            (Some(key), _) => {
                Some(format!("{} keys of the source were not copied, such as {}", new.len(), shown(key)))
            }
            (None, 0) => None,
            (None, gone) => Some(format!("{gone} keys that were copied are no longer at the source")),
        })
    }

    /// Whether the cluster may have lost writes that are not copied again yet.
    pub fn is_shaken(&self) -> bool {
        !self.cluster.servers.shaken.is_empty()
    }

    /// Whether the source may have changed without naming the keys, since the last step.
    pub fn has_gap(&self) -> bool {
        let servers = &self.source.servers;
        !servers.moved.is_empty()
            || !self.unscanned.is_empty()
            || servers.primaries.iter().any(|primary| !self.watches.contains_key(&primary.address))
    }
}
