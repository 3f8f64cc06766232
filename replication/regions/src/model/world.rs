//! One slot in several regions, each with a second copy, and the links between them.

use super::commands::{Change, HASH, LIST, STRING, changes, gap};
use super::maps::{Maps, split_time};
use super::resyncs::{Commands, Resyncs};
use crate::{
    Batch, Cursor, Kind, LastSet, Members, Positions, Refusal, Region, RegionSet, SlotLedger, Stamp, Tenure,
    WrittenBatch,
};
use proto::WallMs;
use std::collections::{BTreeMap, VecDeque};

pub const START_MS: i64 = 1_800_000_000_000;

#[derive(Clone, Default)]
pub struct Copy {
    pub slot: SlotLedger,
    pub maps: Maps,
    /// The lines that have changed something here.
    pub lines: Vec<String>,
    /// The commands of all regions whose changes it has for certain.
    pub known: Commands,
}

pub struct Site {
    pub members: Members,
    pub primary: Copy,
    /// What a failover goes back to.
    pub replica: Copy,
    /// The pieces that the replica has yet to take.
    pub pieces: Vec<Vec<u8>>,
    tenure: Tenure,
    pub last_set: LastSet,
    /// How far its clock is ahead.
    pub skew_ms: i64,
}

pub struct Link {
    cursor: Cursor,
    /// Each with the commands that its receiver has afterwards.
    pub on_the_way: VecDeque<(Batch, Commands)>,
}

/// What has happened, so that a test knows that it has tried something.
#[derive(Default, Debug)]
pub struct Counts {
    pub records_sent: usize,
    pub sent_from_last_set: usize,
    pub forgotten: usize,
    pub conflicts: usize,
    pub type_conflicts: usize,
    pub revived: usize,
    pub evicted: usize,
    pub refills: usize,
}

pub struct World {
    pub sites: BTreeMap<u8, Site>,
    /// The connections that are open.
    pub links: BTreeMap<(u8, u8), Link>,
    connections: u64,
    pub now_ms: i64,
    pub counts: Counts,
    /// A region has lost data, and may notice that only with a later batch.
    pub has_loss: bool,
    /// No link leads from one of these regions to one of the others, or back.
    pub cut_off: RegionSet,
    /// `None`: the slot has no writers.
    pub resyncs: Option<Resyncs>,
}

pub fn region(number: u8) -> Region {
    Region::new(number).unwrap()
}

impl Site {
    pub fn new(members: Members, copy: Copy) -> Site {
        let tenure = Tenure::new(&copy.slot.ledger);
        Site {
            members,
            primary: copy.clone(),
            replica: copy,
            pieces: Vec::new(),
            tenure,
            last_set: LastSet::default(),
            skew_ms: 0,
        }
    }
    /// Whether the copy of the last SET makes the next batch. Then the ledger must make the same.
    fn check_last_set(&self, cursor: &Cursor, detours: RegionSet) -> bool {
        let [mut own, mut expected] = [(); 2].map(|()| (cursor.clone(), WrittenBatch::default()));
        let is_written = self.last_set.write_batch(&self.members, &mut own.0, detours, &mut own.1);
        if is_written {
            let Copy { slot, maps, .. } = &self.primary;
            slot.ledger.write_batch(
                maps,
                &self.members,
                &mut expected.0,
                detours,
                usize::MAX,
                &mut expected.1,
            );
        }
        assert_eq!((own.0, own.1.bytes()), (expected.0, expected.1.bytes()));
        is_written
    }
    /// Ends a unit.
    fn stage(&mut self) {
        let mut piece = Vec::new();
        // Every second piece is too large for its unit.
        let bytes_max = if self.pieces.len().is_multiple_of(2) { 0 } else { usize::MAX };
        self.pieces.extend(self.primary.slot.take_changes_within(&mut piece, bytes_max));
        self.pieces.push(piece);
    }
}

impl World {
    pub fn new(count: u8) -> World {
        let all: RegionSet = (0..count).map(region).collect();
        let members = |me| Members { me, others: all.without(me), lost: RegionSet::default() };
        let sites =
            (0..count).map(|number| (number, Site::new(members(region(number)), Copy::default()))).collect();
        World {
            sites,
            links: BTreeMap::new(),
            connections: 0,
            now_ms: 0,
            counts: Counts::default(),
            has_loss: false,
            cut_off: RegionSet::default(),
            resyncs: None,
        }
    }

    pub fn site(&mut self, number: u8) -> &mut Site {
        self.sites.get_mut(&number).unwrap()
    }
    pub fn numbers(&self) -> Vec<u8> {
        self.sites.keys().copied().collect()
    }
    pub fn pairs(&self) -> Vec<(u8, u8)> {
        let others = |from| self.sites.keys().filter(move |to| **to != from).map(move |to| (from, *to));
        self.sites.keys().flat_map(|from| others(*from)).collect()
    }
    pub fn now(&self, at: u8) -> WallMs {
        WallMs(START_MS + self.now_ms + self.sites[&at].skew_ms)
    }

    pub fn run(&mut self, at: u8, line: &str) {
        self.expire(at);
        let now = self.now(at);
        let Site { primary, members, last_set, .. } = self.site(at);
        let Copy { slot: SlotLedger { ledger, .. }, maps, lines, .. } = primary;
        let changes = changes(maps, line);
        lines.extend((!changes.is_empty()).then(|| line.to_string()));
        for (key, change) in changes {
            let places =
                Vec::from_iter(maps.0.get(&key).into_iter().flat_map(|entry| entry.items.keys().cloned()));
            last_set.clear();
            let previous = ledger.last_own_change();
            let mut write = ledger.write(maps, region(at), now);
            match change {
                Change::Put(kind, name, value) => write.put(&key, kind, &name, &value),
                Change::Replace(value, at_ms) => {
                    write.replace(&key, STRING, &value, at_ms);
                    last_set.keep(ledger, members, previous, STRING, &key, &value);
                }
                Change::SetBits(bits, bytes) => write.set_bits(&key, STRING, bits, &bytes),
                Change::Add(kind, name, amount) => _ = write.add(&key, kind, &name, amount),
                Change::Remove(kind, name) => write.remove(&key, kind, &name),
                Change::Retime(name, value) => write.retime(&key, HASH, &name, &value),
                Change::PutKeepingTime(name, value) => write.put_keeping_time(&key, HASH, &name, &value),
                Change::Insert(index, value) => _ = write.insert(&key, LIST, gap(&places, index), &value),
                Change::Delete => write.delete(&key),
                Change::Expiry(at_ms) => write.set_expiry(&key, at_ms),
            }
        }
    }

    pub fn expire(&mut self, at: u8) {
        let now = self.now(at);
        let Copy { slot: SlotLedger { ledger, .. }, maps, .. } = &mut self.site(at).primary;
        let due = maps.0.iter().filter(|(_, entry)| entry.expiry_ms.is_some_and(|at| at <= now.0));
        let mut due: Vec<Vec<u8>> = due.map(|(key, _)| key.clone()).collect();
        for key in &due {
            let mut write = ledger.write(maps, region(at), now);
            write.keep_unsent(key);
            write.expire(key);
        }
        for (key, entry) in maps.0.clone().into_iter().filter(|(_, entry)| entry.kind == HASH) {
            for (name, value) in entry.items {
                if split_time(&value).1.is_some_and(|at| at <= now.0) {
                    let mut write = ledger.write(maps, region(at), now);
                    write.keep_unsent_item(&key, HASH, &name);
                    write.expire_item(&key, HASH, &name);
                    due.push(key.clone());
                }
            }
        }
        if !due.is_empty() {
            self.site(at).last_set.clear();
        }
    }

    pub fn forget(&mut self, at: u8, records_max: usize) {
        let site = self.site(at);
        let before = site.primary.slot.ledger.len();
        site.last_set.clear();
        site.primary.slot.ledger.renew_cut(&site.members);
        site.stage();
        site.primary.slot.ledger.forget_passed(records_max);
        self.counts.forgotten += before.saturating_sub(self.sites[&at].primary.slot.ledger.len());
    }

    pub fn write_sums(&mut self, at: u8, count_max: usize) {
        let now = self.now(at);
        let site = self.site(at);
        site.last_set.clear();
        site.primary.slot.ledger.write_sums(region(at), now, count_max);
    }

    /// A region evicts a key for itself alone, if that has settled.
    pub fn evict(&mut self, at: u8, key: &str) {
        let Site { primary: Copy { slot, maps, .. }, last_set, .. } = self.site(at);
        if slot.ledger.is_settled(key.as_bytes())
            && let Some(entry) = maps.0.remove(key.as_bytes())
        {
            last_set.clear();
            slot.ledger.note_evicted(key.as_bytes(), entry.kind, entry.expiry_ms);
            self.counts.evicted += 1;
        }
    }
    /// Whether a write has to wait for a key, which is recalled if it is evicted.
    pub fn waits_for(&mut self, at: u8, key: &str) -> bool {
        self.recall_all(at);
        self.awaits(at, key)
    }
    /// The same for the keys of a line, unless it replaces them. Other keys stay evicted.
    pub fn fetches_for(&mut self, at: u8, line: &str) -> bool {
        let keys = match Vec::from_iter(line.split(' '))[..] {
            ["SET" | "DEL" | "FLUSHALL", ..] => vec![],
            ["RENAME", source, target] => vec![source, target],
            ref words => vec![words[1]],
        };
        let now = self.now(at);
        for key in &keys {
            let Site { primary: Copy { slot, maps, .. }, last_set, .. } = self.site(at);
            if slot.ledger.has_evicted(key.as_bytes()) {
                last_set.clear();
                slot.ledger.write(maps, region(at), now).recall(key.as_bytes());
            }
        }
        keys.iter().any(|key| self.awaits(at, key))
    }
    fn awaits(&self, at: u8, key: &str) -> bool {
        let kinds = (0..5).map(Kind::Collection).chain([Kind::Whole(0)]);
        self.sites[&at].primary.slot.ledger.awaits_recall(key.as_bytes(), kinds, region(at)).is_some()
    }
    pub fn recall_all(&mut self, at: u8) {
        let now = self.now(at);
        let Site { primary: Copy { slot, maps, .. }, last_set, .. } = self.site(at);
        last_set.clear();
        for key in Vec::from_iter(slot.ledger.evicted_keys().map(<[u8]>::to_vec)) {
            slot.ledger.write(maps, region(at), now).recall(&key);
        }
    }

    pub fn cut(&mut self, cut_off: RegionSet) {
        self.cut_off = cut_off;
        self.links.retain(|(from, to), _| cut_off.contains(region(*from)) == cut_off.contains(region(*to)));
    }
    /// A region stops waiting for those on the other side of the cut. `is_full`: also if no other region has begun with that.
    pub fn lapse(&mut self, at: u8, is_full: bool) {
        let cut_off = self.cut_off;
        let Site { primary, members, last_set, .. } = self.site(at);
        let is_away = |other: &Region| cut_off.contains(*other) != cut_off.contains(region(at));
        let (away, ledger) = (members.others.iter().filter(is_away).collect(), &mut primary.slot.ledger);
        if ledger.is_to_lapse(members, away, is_full) {
            last_set.clear();
            ledger.lapse(members, away);
        }
    }

    /// A region gives new stamps for those that are more than a minute ahead of its clock.
    pub fn restamp(&mut self, at: u8) {
        let now = self.now(at);
        let (limit, ledger) = (WallMs(now.0 + 60_000), &self.sites[&at].primary.slot.ledger);
        assert!(ledger.needs_new_stamps(limit));
        let mut copy = self.sites[&at].primary.clone();
        copy.slot.restamp(region(at), now, limit);
        self.restore(at, &copy);
    }

    /// A region starts from a file.
    pub fn restore(&mut self, at: u8, file: &Copy) {
        let mut slot = SlotLedger::default();
        file.slot.pieces(&[]).iter().for_each(|piece| slot.take_piece(piece).unwrap());
        let site = Site::new(self.sites[&at].members, Copy { slot, ..file.clone() });
        self.sites.insert(at, site);
        self.links.retain(|(from, to), _| *from != at && *to != at);
        self.begin_writer(at);
    }

    pub fn has_lost_report(&self, at: u8, other: u8) -> bool {
        let theirs = self.sites[&other].primary.slot.ledger.positions(region(at));
        let Site { primary, tenure, .. } = &self.sites[&at];
        tenure.has_lost_report(&primary.slot.ledger, region(at), region(other), &theirs)
    }

    /// A region asks all others for their positions. If it has lost something, it hands in its changes and is filled again.
    pub fn mend(&mut self, at: u8) -> bool {
        let (me, now, site) = (region(at), self.now(at), &self.sites[&at]);
        let others = self.sites.iter().filter(|(number, _)| **number != at);
        let positions =
            others.clone().map(|(number, other)| (*number, other.primary.slot.ledger.positions(me)));
        let ledger = &site.primary.slot.ledger;
        let lapses = positions
            .clone()
            .filter(|(other, told)| ledger.needs_refill(&site.members, region(*other), told));
        let lapsed = lapses.fold(RegionSet::default(), |all, (_, told)| all.union(told.lapsed(me)));
        let sources = positions.filter(|(other, _)| !lapsed.contains(region(*other)));
        let (source, positions) = sources.max_by_key(|(_, positions)| positions.of_region(me)).unwrap();
        let lacks = |(number, other): (&u8, &Site)| {
            self.has_lost_report(at, *number)
                || !ledger.lapsed().contains(region(*number))
                    && other.primary.slot.ledger.cut()
                        > ledger.positions(me).of_region(region(*number)).max(ledger.cut())
        };
        if lapsed.is_empty() && !site.tenure.has_lost(me, &positions) && !others.clone().any(lacks) {
            return false;
        }
        let maps = &site.primary.maps;
        let keys = Vec::from_iter(maps.0.keys().filter(|_| ledger.has_let_lapse(me)).cloned());
        let batches = ledger.hand_in(
            (maps, &keys),
            me,
            &site.tenure,
            positions.of_region(me),
            [1, 100, 10_000][self.now_ms as usize % 3],
        );
        self.counts.refills += 1;
        let (before, lines) = (site.tenure.clone(), site.primary.lines.clone());
        let Site { primary, tenure, last_set, .. } = self.site(source);
        last_set.clear();
        // Each may come twice.
        for batch in batches.iter().chain(&batches) {
            let mut bytes = Vec::new();
            batch.encode(&mut bytes);
            let batch = Batch::decode(&bytes).unwrap();
            primary.slot.ledger.adopt(&mut primary.maps, region(source), &batch, tenure, now);
        }
        self.links.retain(|(from, to), _| *from != at && *to != at);
        self.fill_again(at, source, lines, Some(&before));
        true
    }

    /// Makes a region's state survive a failover.
    pub fn replicate(&mut self, at: u8) {
        let site = self.site(at);
        site.stage();
        let mut slot = std::mem::take(&mut site.replica.slot);
        site.pieces.drain(..).for_each(|piece| slot.take_piece(&piece).unwrap());
        let Copy { maps, lines, known, .. } = &site.primary;
        site.replica = Copy { slot, maps: maps.clone(), lines: lines.clone(), known: *known };
    }
    pub fn fail_over(&mut self, at: u8) {
        let site = self.site(at);
        site.last_set.clear();
        (site.tenure, site.pieces) = (Tenure::new(&site.replica.slot.ledger), Vec::new());
        site.primary = site.replica.clone();
        self.links.retain(|(from, to), _| *from != at && *to != at);
        self.begin_writer(at);
    }
    pub fn disconnect(&mut self, from: u8, to: u8) {
        self.links.remove(&(from, to));
    }

    /// The next batch does not arrive, and those behind it do.
    pub fn drop_batch(&mut self, from: u8, to: u8) {
        self.links.get_mut(&(from, to)).unwrap().on_the_way.pop_front().unwrap();
    }

    /// Puts a batch on its way, and connects first if need be. False: there was no news.
    pub fn send(&mut self, from: u8, to: u8, detours: RegionSet, bytes_max: usize) -> bool {
        let (sender, receiver) = (&self.sites[&from], &self.sites[&to]);
        let is_cut = self.cut_off.contains(region(from)) != self.cut_off.contains(region(to));
        if is_cut || !sender.members.others.contains(region(to)) {
            return false;
        }
        if self.resyncs.is_some() && !self.links.contains_key(&(from, to)) {
            if let Some(has_acted) = self.prepare_link(from, to) {
                return has_acted;
            }
        } else if !self.links.contains_key(&(from, to)) {
            let (own, theirs) =
                (&sender.primary.slot.ledger, receiver.primary.slot.ledger.positions(region(from)));
            if own.needs_refill(&sender.members, region(to), &theirs) {
                return self.mend(from);
            } else if own.awaits_refill(region(to), &theirs) {
                return false;
            } else if self.has_loss && sender.tenure.has_lost(region(from), &theirs) {
                // Of two lapsed regions, the one that is filled first finds its former position at the other.
                return self.mend(from);
            }
        }
        let (sender, receiver) = (&self.sites[&from], &self.sites[&to]);
        let connect = || {
            let mut bytes = Vec::new();
            receiver.primary.slot.ledger.positions(region(from)).encode(&mut bytes);
            let positions = Positions::decode(&bytes).unwrap();
            let has_lost_report = sender.tenure.has_lost_report(
                &sender.primary.slot.ledger,
                region(from),
                region(to),
                &positions,
            );
            let has_lost =
                sender.tenure.has_lost(region(from), &positions) || has_lost_report && !self.has_loss;
            assert!(!has_lost || self.resyncs.is_some(), "a false alarm");
            self.connections += 1;
            Link { cursor: Cursor::new(positions, self.connections), on_the_way: VecDeque::new() }
        };
        let link = self.links.entry((from, to)).or_insert_with(connect);
        let Copy { slot: SlotLedger { ledger, .. }, maps, .. } = &sender.primary;
        let detours = detours.without(region(to));
        self.counts.sent_from_last_set += usize::from(sender.check_last_set(&link.cursor, detours));
        let Some(batch) = ledger.next_batch(maps, &sender.members, &mut link.cursor, detours, bytes_max)
        else {
            return false;
        };
        self.counts.records_sent += batch.records();
        let mut bytes = Vec::new();
        batch.encode(&mut bytes);
        let own = self.resyncs.as_ref().filter(|_| batch.is_last()).map_or(0, |all| all.made_in(from));
        link.on_the_way.push_back((Batch::decode(&bytes).unwrap(), sender.primary.known & own));
        if let Some(resyncs) = &mut self.resyncs {
            resyncs.reported.insert((from, sender.primary.known, sender.primary.maps.text("a")));
        }
        let Site { tenure, primary, .. } = self.site(from);
        tenure.claim(&primary.slot.ledger);
        self.replicate(from); // R6
        true
    }

    /// False: no batch was on its way. `is_repeated`: it stays on its way, and comes again.
    pub fn deliver(&mut self, from: u8, to: u8, is_repeated: bool) -> bool {
        if self.deliver_resync(from, to) {
            return true;
        }
        let Some(link) = self.links.get_mut(&(from, to)) else { return false };
        let batch = if is_repeated { link.on_the_way.front().cloned() } else { link.on_the_way.pop_front() };
        batch.is_some_and(|batch| self.take_batch(from, to, batch))
    }

    pub fn take_batch(&mut self, from: u8, to: u8, (batch, known): (Batch, Commands)) -> bool {
        let now = self.now(to);
        let Site { primary, tenure, .. } = &self.sites[&to];
        if self.has_loss && tenure.admit_in(region(to), &primary.slot.ledger, &batch) == Err(Refusal::Behind)
        {
            return self.mend(to);
        }
        let Site { primary, members, tenure, last_set, .. } = self.site(to);
        last_set.clear();
        let admitted = tenure.admit_in(region(to), &primary.slot.ledger, &batch);
        assert!(admitted != Err(Refusal::Behind) || !members.others.contains(region(from)), "a false alarm");
        match admitted.and_then(|()| primary.slot.ledger.receive(&mut primary.maps, members, &batch, now)) {
            Ok(received) => {
                tenure.follow(&batch);
                primary.known |= known;
                let of_types = received.conflicts.iter().filter(|conflict| conflict.name.is_none()).count();
                self.counts.type_conflicts += of_types;
                self.counts.conflicts += received.conflicts.len() - of_types;
                self.counts.revived += received.revived;
            }
            Err(_) => self.disconnect(from, to),
        }
        true
    }

    /// Sends and delivers all that one region has for another. False: there was nothing.
    pub fn flow(&mut self, from: u8, to: u8, detours: RegionSet) -> bool {
        let is_sent = self.send(from, to, detours, usize::MAX);
        std::iter::from_fn(|| self.deliver(from, to, false).then_some(())).count() > 0 || is_sent
    }

    /// Lets all links work until none has news. `forgets`: regions forget what they may.
    pub fn settle(&mut self, forgets: bool) {
        const ROUNDS_MAX: usize = 30;
        if let Some(resyncs) = &mut self.resyncs {
            resyncs.put_off.clear();
        }
        for _ in 0..ROUNDS_MAX {
            let flows = self
                .pairs()
                .into_iter()
                .filter(|(from, to)| self.flow(*from, *to, RegionSet::default()))
                .count();
            let before = self.last_changes();
            self.numbers().into_iter().filter(|_| forgets).for_each(|at| self.forget(at, usize::MAX));
            // A region that moves its cut may have something to send again (R24).
            if flows == 0 && self.last_changes() == before {
                return;
            }
        }
        panic!("the regions never stop sending");
    }

    fn last_changes(&self) -> Vec<Stamp> {
        self.sites.values().map(|site| site.primary.slot.ledger.last_own_change()).collect()
    }

    /// A new region gets the slot from `source`.
    pub fn fill(&mut self, new: u8, source: u8) {
        let Site { primary: Copy { slot, maps, .. }, members, last_set, .. } = self.site(source);
        if slot.ledger.has_writers() && !maps.0.is_empty() {
            last_set.clear();
            slot.ledger.settle_older_keys(members, || Vec::from_iter(maps.0.keys().cloned()));
        }
        self.replicate(source);
        let from = self.site(source);
        from.tenure.claim(&from.primary.slot.ledger);
        let mut slot = SlotLedger::default();
        let pieces = from.primary.slot.copy_for_new_region(region(source)).pieces(&[]);
        pieces.iter().for_each(|piece| slot.take_piece(piece).unwrap());
        let copy =
            Copy { slot, maps: from.primary.maps.clone(), lines: Vec::new(), known: from.primary.known };
        let others = from.members.others.with(region(source)).without(region(new));
        let members = Members { me: region(new), others, lost: from.members.lost };
        self.sites.insert(new, Site::new(members, copy));
        self.begin_writer(new);
    }

    /// A region is gone with what it had not sent, and with what was on its way.
    pub fn lose(&mut self, number: u8) -> Site {
        self.links.retain(|(from, to), _| *from != number && *to != number);
        self.sites.remove(&number).unwrap()
    }
    pub fn give_up(&mut self, at: u8, lost: u8) {
        let members = &mut self.site(at).members;
        (members.others, members.lost) =
            (members.others.without(region(lost)), members.lost.with(region(lost)));
    }

    /// A region learns that a number is given again.
    pub fn count_again(&mut self, at: u8, number: u8) {
        let members = &mut self.site(at).members;
        (members.others, members.lost) =
            (members.others.with(region(number)), members.lost.without(region(number)));
    }
    /// A region whose number or slot was used before gets the slot from `source`. `lines`, `before`: its own up to now.
    pub fn fill_again(&mut self, at: u8, source: u8, lines: Vec<String>, before: Option<&Tenure>) {
        let now = self.now(if self.sites.contains_key(&at) { at } else { source });
        self.fill(at, source);
        let site = self.site(at);
        site.primary.lines = lines;
        site.tenure = site.primary.slot.ledger.take_over(region(at), now, before);
        self.replicate(at);
    }

    /// What all regions hold. Panics if they differ.
    pub fn agreed(&self) -> &Maps {
        let mut all = self.sites.iter().map(|(number, site)| (number, &site.primary.maps));
        let (_, first) = all.next().unwrap();
        all.for_each(|(number, maps)| assert_eq!(first, maps, "region {number} differs"));
        first
    }
}
