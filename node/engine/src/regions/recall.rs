//! A write to a key that was evicted only here waits until other regions have sent the key back (R31 of the crate `regions`).
//!
//! Invariant: a command that depends on a key's old value or expiry time does not run while the key is evicted, or is on its way back.

use super::record::{conclude, recall};
use super::types::kind_of;
use super::{DB, Regions};
use crate::execute::transaction::watched_keys;
use crate::keys::Keys;
use crate::spec::{Handler, flag, key};
use crate::{Args, Error, Outcome, Session, Spec};
use proto::{Slot, WallMs, lock};
use regions::{Kind, Region, RegionLedger};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::sync::{Mutex, MutexGuard};

/// What a node knows of keys that it has to fetch from other regions.
#[doc(hidden)]
#[derive(Default)]
pub struct Recalls {
    /// Some region can answer.
    pub has_link: AtomicBool,
    /// All regions are known to run a release that answers a recall. An older one would delete the key.
    pub is_understood: AtomicBool,
    /// [`NONE`], [`SOME`] or [`SEARCHING`]: whether keys are evicted or on their way back.
    lacking: AtomicU8,
    /// Keys that commands have waited for lately. They are not evicted. Slots share the locks.
    awaited: [Mutex<BTreeMap<Box<[u8]>, Awaited>>; 32],
}

#[derive(Clone, Copy)]
struct Awaited {
    since_ms: i64,
    /// Calls of [`Regions::tidy_recalls`] since a command has last asked for it.
    idle_rounds: u8,
}

/// Why a command cannot run yet. It has changed no key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Absence {
    /// The key is on its way, and the command may wait.
    Coming,
    Overdue,
    OlderRelease,
    NoLink,
}

impl Absence {
    /// For a command that can run again later.
    pub fn wait_or_refuse(self) -> Result<Outcome, Error> {
        if self == Absence::Coming { Ok(Outcome::again_later()) } else { Err(self.error()) }
    }

    pub fn error(self) -> Error {
        Error::text(match self {
            Absence::Coming | Absence::Overdue => {
                "TRYAGAIN A key was evicted in this region, and is still being fetched from another"
            }
            Absence::OlderRelease => {
                "TRYAGAIN A key was evicted in this region, and cannot be fetched while a region's release is older or unknown"
            }
            Absence::NoLink => "TRYAGAIN A key was evicted in this region, and no other region is reachable",
        })
    }
}

impl Keys<'_> {
    /// False: no command has to wait for a key. The answer holds for the slots that are locked.
    #[inline(always)]
    pub(crate) fn may_lack_keys(&self) -> bool {
        self.regions.is_some_and(|regions| regions.recalls.may_lack_keys())
    }

    /// Recalls the evicted keys that a command or script needs in order to write. Their slots are locked. `None`: it can run.
    #[cold]
    #[inline(never)]
    pub(crate) fn recall_for(&mut self, spec: &Spec, args: Args, is_in_script: bool) -> Option<Absence> {
        // A script may have computed the new value from an undeclared key that it has read as missing.
        let may_depend = is_in_script && !matches!(&*spec.full_name, "del" | "unlink");
        let keys = keys_of_write(spec, args).filter(|(_, is_replaced)| !is_replaced || may_depend);
        keys.filter_map(|(key, _)| self.recall(key)).max()
    }

    /// The same for all commands of the session's transaction.
    #[cold]
    pub(crate) fn recall_for_queue(&mut self, session: &Session) -> Option<Absence> {
        let multi = session.multi.as_ref()?;
        if multi.is_lending() {
            // A router reads these keys to run a command on copies of them.
            return multi.keys().filter_map(|key| self.recall(key)).max();
        }
        // The client may have read a watched key as missing. Its return makes EXEC fail, and the next attempt finds it.
        let watched = watched_keys(session).filter(|_| multi.flags() & (flag::WRITE | flag::SCRIPT) != 0);
        let (mut replaced, mut absence) = (BTreeSet::new(), watched.filter_map(|key| self.recall(key)).max());
        for (spec, args) in &multi.queue {
            let args = Vec::from_iter(args.iter().map(Vec::as_slice));
            let mut keys = Vec::from_iter(keys_of_write(spec, &args));
            // A destination may be a source too.
            keys.sort_by_key(|(_, is_replaced)| *is_replaced);
            for (key, is_replaced) in keys {
                if is_replaced {
                    replaced.insert(key);
                } else if !replaced.contains(key) {
                    absence = absence.max(self.recall(key));
                }
            }
        }
        absence
    }

    /// `None`: the key is here as a whole, or no region has it.
    pub(crate) fn recall(&mut self, key: &[u8]) -> Option<Absence> {
        let (regions, slot) = (self.regions.filter(|_| self.db == DB)?, Slot::of_key(key));
        let (members, kind) = (regions.members(), self.stored(key).map(|entry| kind_of(entry.kind())));
        let is_coming = |ledger: &RegionLedger| match kind {
            Some(kind) => ledger.awaits_recall(key, [kind], members.me).is_some(),
            None => awaited_kind(ledger, key, members.me).is_some(),
        };
        // A long command locks the slot again for this. Who holds a ledger never waits for a slot.
        self.locks.guard(slot);
        let is_writable = regions.takes_writes() && !regions.is_unfilled(slot);
        let mut cell = regions.cell(slot);
        let ledger = &cell.ledger.as_ref()?.ledger;
        let is_evicted = kind.is_none() && ledger.has_evicted(key);
        if !is_evicted && !is_coming(ledger) {
            return None;
        }
        if !is_writable || !regions.recalls.has_link.load(Relaxed) {
            return Some(Absence::NoLink);
        }
        if is_evicted {
            if !regions.recalls.is_understood.load(Relaxed) {
                return Some(Absence::OlderRelease);
            }
            let (own, mut piece) = (cell.open().0, Vec::new());
            recall(own, key, members.me, WallMs(self.now_ms));
            regions.mark_written(slot, members.others);
            let piece = self.engine.feed.is_attached().then_some(&mut piece);
            conclude(regions, &members, slot, own, &mut self.unit, piece);
            // Without other regions it has ended at once.
            let has_ended = !is_coming(&own.ledger);
            regions.note_memory(slot, &cell);
            if has_ended {
                return None;
            }
        }
        Some(regions.recalls.wait(slot, key, self.now_ms))
    }
}

/// The keys of a command that may write, and whether it replaces each without a look at it.
fn keys_of_write<'a>(spec: &Spec, args: &[&'a [u8]]) -> impl Iterator<Item = (&'a [u8], bool)> {
    let may_write = match spec.command.run {
        Handler::Script(command) => !command.is_ro(),
        _ => spec.is_write() && !spec.has(flag::ADMIN),
    };
    let keys = may_write.then(|| spec.keys_with_flags(args)).flatten().unwrap_or_default();
    keys.into_iter().map(move |(at, flags)| (args[at], is_replaced(spec, args, flags)))
}

/// The key flag OW alone does not tell: SETNX and SET with KEEPTTL have it too.
fn is_replaced(spec: &Spec, args: Args, flags: u16) -> bool {
    let is_any =
        |arg: &[u8], words: &[&str]| words.iter().any(|word| arg.eq_ignore_ascii_case(word.as_bytes()));
    match &*spec.full_name {
        "del" | "unlink" | "setex" | "psetex" | "mset" => true,
        "set" => match args[3..] {
            [] => true,
            [unit, _] => is_any(unit, &["EX", "PX", "EXAT", "PXAT"]),
            _ => false,
        },
        "restore" => args[4..].iter().any(|arg| is_any(arg, &["REPLACE"])),
        "bitop" | "sort" | "georadius" | "georadiusbymember" => flags & key::OW != 0,
        name => name.ends_with("store") && flags & key::OW != 0,
    }
}

/// The type of a key that is on its way back, whatever the keyspace has under its name.
pub(super) fn awaited_kind(ledger: &RegionLedger, key: &[u8], me: Region) -> Option<Kind> {
    ledger.awaits_recall(key, storage::Kind::ALL.iter().map(|kind| kind_of(*kind)), me)
}

impl Recalls {
    #[inline(always)]
    pub(super) fn may_lack_keys(&self) -> bool {
        self.lacking.load(Relaxed) != NONE
    }
    /// To be called after a ledger has got an evicted key, or may have, and before its slot is used again.
    pub(super) fn note_lacking(&self) {
        if self.lacking.load(SeqCst) != SOME {
            self.lacking.store(SOME, SeqCst);
        }
    }

    pub(super) fn is_awaited(&self, slot: Slot, key: &[u8]) -> bool {
        self.awaited_in(slot).contains_key(key)
    }
    /// The time counts per key, so the commands of a pipeline do not each wait for all of it.
    fn wait(&self, slot: Slot, key: &[u8], now_ms: i64) -> Absence {
        let mut all = self.awaited_in(slot);
        let awaited = all.entry(key.into()).or_insert(Awaited { since_ms: now_ms, idle_rounds: 0 });
        awaited.idle_rounds = 0;
        if now_ms.abs_diff(awaited.since_ms) < WAIT_MS_MAX { Absence::Coming } else { Absence::Overdue }
    }
    fn awaited_in(&self, slot: Slot) -> MutexGuard<'_, BTreeMap<Box<[u8]>, Awaited>> {
        lock(&self.awaited[slot.index() % self.awaited.len()])
    }
}

impl Regions {
    /// Lets keys be evicted that nobody waits for any more, and ends the checks of writes once no key is lacking. For one thread, once a
    /// second.
    #[doc(hidden)]
    pub fn tidy_recalls(&self) {
        let Recalls { awaited, lacking, .. } = &self.recalls;
        for all in awaited {
            lock(all).retain(|_, awaited| {
                awaited.idle_rounds += 1;
                awaited.idle_rounds < IDLE_ROUNDS_MAX
            });
        }
        if !self.is_on() || lacking.compare_exchange(SOME, SEARCHING, SeqCst, SeqCst).is_err() {
            return;
        }
        let has_evicted = self.slots_where(|own| own.ledger.evicted_keys().len() > 0).next().is_some();
        let is_lacking = has_evicted || self.slots_where(|own| own.ledger.has_recalls()).next().is_some();
        _ = lacking.compare_exchange(SEARCHING, if is_lacking { SOME } else { NONE }, SeqCst, SeqCst);
    }
}

const NONE: u8 = 0;
const SOME: u8 = 1;
/// As [`SOME`]. It becomes [`NONE`] if the search finds no key, and none is evicted meanwhile.
const SEARCHING: u8 = 2;
/// Commands wait so long for a key. Choice: above the time that all regions need to confirm a change, and below the usual timeouts of clients.
const WAIT_MS_MAX: u64 = 3000;
/// Choice: a key stays for two seconds at least, in which a refused client can try again.
const IDLE_ROUNDS_MAX: u8 = 3;
