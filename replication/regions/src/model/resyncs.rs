//! The part of the world in which slots have writers: starts, resyncs, and an operator who chooses.

use super::world::{Copy, World, region};
use crate::{Batch, Positions, Resync, ResyncRefusal, SlotLedger, Step, WriterId};
use proto::SplitMix;
use std::collections::{BTreeMap, BTreeSet};

/// A set of the commands of a history, one in each bit.
pub type Commands = u64;

pub struct Resyncs {
    ids: SplitMix,
    /// By sender and receiver, with the commands that the receiver has afterwards.
    on_the_way: BTreeMap<(u8, u8), (Resync, Commands)>,
    /// The links that wait for an operator, each with the side that is to yield first.
    pub stopped: BTreeSet<(u8, u8)>,
    /// How often each link's resync was put off since one was taken. After some it rests, so that all links can come to rest.
    pub put_off: BTreeMap<(u8, u8), usize>,
    /// The commands of each region.
    pub made: BTreeMap<u8, Commands>,
    /// What regions have had when they sent a batch: for certain, and as the text of the key `a`.
    pub reported: BTreeSet<(u8, Commands, String)>,
    pub partial: usize,
    pub full: usize,
    /// What has happened since the last step of the history.
    pub events: String,
}

impl Resyncs {
    pub fn made_in(&self, at: u8) -> Commands {
        self.made.get(&at).copied().unwrap_or_default()
    }
}

impl World {
    /// From now on the slot has writers in all regions.
    pub fn use_writers(&mut self, seed: u64) {
        let (on_the_way, stopped, put_off, made, reported, partial, full, events) = Default::default();
        let ids = SplitMix(seed);
        self.resyncs =
            Some(Resyncs { ids, on_the_way, stopped, put_off, made, reported, partial, full, events });
        self.links.clear();
        for at in self.numbers() {
            self.begin_writer(at);
        }
    }

    pub fn resyncs(&mut self) -> &mut Resyncs {
        self.resyncs.as_mut().unwrap()
    }
    fn next_id(&mut self) -> WriterId {
        WriterId::new(self.resyncs().ids.below(u64::MAX))
    }

    pub fn begin_writer(&mut self, at: u8) {
        if self.resyncs.is_some() {
            let id = self.next_id();
            self.site(at).primary.slot.ledger.begin_writer(region(at), id);
            self.end_links_of(at);
        }
    }

    pub fn yield_to(&mut self, at: u8, other: u8) {
        let id = self.next_id();
        self.site(at).primary.slot.ledger.yield_to(region(at), region(other), id);
        self.end_links_of(at);
    }

    fn end_links_of(&mut self, at: u8) {
        self.site(at).last_set.clear();
        self.links.retain(|(from, to), _| *from != at && *to != at);
    }

    /// Takes the batches that are on their way from a region.
    pub fn take_in_flight(&mut self, at: u8) -> Vec<(u8, (Batch, Commands))> {
        let links = self.links.iter_mut().filter(|((from, _), _)| *from == at);
        links.flat_map(|((_, to), link)| link.on_the_way.drain(..).map(|batch| (*to, batch))).collect()
    }

    /// `None`: batches may be sent. Otherwise whether something has happened.
    pub fn prepare_link(&mut self, from: u8, to: u8) -> Option<bool> {
        let mut bytes = Vec::new();
        self.sites[&to].primary.slot.ledger.positions(region(from)).encode(&mut bytes);
        let (theirs, site) = (Positions::decode(&bytes).unwrap(), &self.sites[&from]);
        match site.primary.slot.ledger.step(&site.members, region(to), &theirs) {
            Step::Send => return None,
            Step::Wait => return Some(false),
            Step::Stop => {
                self.resyncs().stopped.insert((to, from));
                return Some(false);
            }
            Step::BeginAgain => {
                self.resyncs().events += &format!(" ({from} begins again for {to})");
                self.begin_writer(from);
            }
            Step::Resync if self.resyncs().stopped.contains(&(to, from)) => return Some(false),
            Step::Resync if self.resyncs().put_off.get(&(from, to)) >= Some(&8) => return Some(false),
            Step::Resync => self.send_resync(from, to, &theirs),
        }
        Some(true)
    }

    fn send_resync(&mut self, from: u8, to: u8, theirs: &Positions) {
        let (made_there, site) = (self.resyncs().made_in(to), self.site(from));
        let Copy { slot, maps, known, .. } = &mut site.primary;
        let keys = Vec::from_iter(maps.0.keys().cloned());
        let (resync, mut bytes) =
            (slot.ledger.resync((maps, &keys), &site.members, region(to), theirs), Vec::new());
        resync.encode(&mut bytes);
        // What a sender has kept through a full resync goes as changes of its own, in batches.
        let has_rebased =
            slot.ledger.progress.writers.as_ref().is_some_and(|own| !own.fully_synced.is_empty());
        let known = match resync.is_full() {
            true => *known,
            false if has_rebased => 0,
            false => *known & made_there,
        };
        site.last_set.clear();
        self.replicate(from);
        self.resyncs().on_the_way.insert((from, to), (Resync::decode(&bytes).unwrap(), known));
    }

    /// False: none was on its way.
    pub fn deliver_resync(&mut self, from: u8, to: u8) -> bool {
        let sent = self.resyncs.as_mut().and_then(|resyncs| resyncs.on_the_way.remove(&(from, to)));
        let Some((resync, known)) = sent else { return false };
        let (now, site) = (self.now(to), self.site(to));
        let Copy { slot, maps, .. } = &mut site.primary;
        let (keys, before) = (Vec::from_iter(maps.0.keys().cloned()), maps.clone());
        site.last_set.clear();
        let taken = slot.ledger.take_resync((maps, &keys), &site.members, &resync, now);
        let sort = if resync.is_full() { "full" } else { "partial" };
        let event = format!(" ({sort} {from} to {to}: {:?})", taken.as_ref().map(|_| maps.text("a")));
        match taken {
            Ok(_) if resync.is_full() => {
                site.pieces.extend(slot.pieces(&[]));
                SlotLedger::take_changes(slot, None);
                site.primary.known |= known;
                self.resyncs().full += 1;
                self.resyncs().put_off.clear();
                self.end_links_of(to);
            }
            Ok(_) => {
                site.primary.known |= known;
                self.resyncs().partial += 1;
            }
            Err(refusal) => {
                assert_eq!(*maps, before, "a resync that is refused changes nothing");
                match refusal {
                    ResyncRefusal::Undecided(_) => _ = self.resyncs().stopped.insert((to, from)),
                    ResyncRefusal::Outdated => *self.resyncs().put_off.entry((from, to)).or_default() += 1,
                }
                // A node tells each region which slots wait for its resync.
                let ledger = &self.sites[&to].primary.slot.ledger;
                self.links.retain(|(from, own), _| *own != to || ledger.is_synced_with(region(*from)));
            }
        }
        self.resyncs().events += &event;
        true
    }
}
