//! The moments that all slots have, and from which shard each slot is restored.
//!
//! A shard's own word counts: of those that say they own a slot, the one with the highest version. Where none does, the slot has
//! just left its owner, and the newest table says where it went. Both have agreed on their stamps before (B3).

use crate::catalogue::{Catalogue, Replay, Span, merged};
use crate::moment::{self, Moment};
use crate::name::{Home, Kind, Name};
use crate::slots::SlotTable;
use crate::{Error, Result, Stamp, retention};
use proto::{ShardId, Slot, SlotRange};
use std::collections::{BTreeMap, BTreeSet};

/// B10: a moment so soon after the last window may be on its way. An earlier owner's number has it only by a clock that was ahead.
const UPLOAD_MS_MAX: u64 = 60_000;

/// All that a place has, but the contents of bases and logs.
#[derive(Default)]
pub struct Backup {
    pub shards: BTreeMap<Home, Catalogue>,
    /// The contents of all objects of the kind `Slots`.
    pub tables: BTreeMap<Name, SlotTable>,
    /// Those that cannot be read, and why. Each takes away the moments up to its shard's next table.
    pub damaged_tables: BTreeMap<Name, Error>,
}

/// Each slot is in one part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// Of the owner.
    pub number: u32,
    /// No part is newer.
    pub moment: Stamp,
    pub parts: Vec<Part>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    pub replay: Replay,
    pub slots: Vec<SlotRange>,
    /// Of these slots some keys had gone to another shard. They count unless this one has them too.
    pub strays: Vec<(Replay, Vec<SlotRange>)>,
}

/// For one slot at one moment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Sources {
    /// `None`: it has no owner, and so no keys.
    owner: Option<ShardId>,
    /// Where its keys go one by one.
    target: Option<ShardId>,
}

impl Sources {
    fn shards(self) -> impl Iterator<Item = ShardId> {
        self.owner.into_iter().chain(self.target)
    }
}

impl Backup {
    pub fn slot_objects(shards: &BTreeMap<Home, Catalogue>) -> Vec<Name> {
        let all = shards.values().flat_map(Catalogue::names);
        all.filter(|name| matches!(name.kind, Kind::Slots { .. })).copied().collect()
    }

    /// Those of damaged tables too.
    pub fn table_names(&self) -> impl Iterator<Item = &Name> {
        self.tables.keys().chain(self.damaged_tables.keys())
    }

    /// The tables that may say something new. Most repeat the one before, since each base has one.
    pub fn table_changes(&self) -> impl Iterator<Item = &Name> {
        let mut before = None;
        let changes = self.tables.iter().filter(move |(name, table)| {
            let repeats = before.replace((name.home, *table)) == Some((name.home, *table));
            !repeats || self.damaged_tables.keys().any(|damaged| damaged.home == name.home)
        });
        changes.map(|(name, _)| name).chain(self.damaged_tables.keys())
    }

    /// The first damage that the names and the tables show.
    pub fn check_all(&self) -> Result<()> {
        if let Some(why) = self.damaged_tables.values().next() {
            return Err(why.clone());
        }
        let mut staying = self.shards.iter().filter(|(home, shard)| !self.is_being_deleted(**home, shard));
        staying.try_for_each(|(_, shard)| shard.check_all())
    }

    /// A shard that has left is deleted whole once another's horizon has passed it. Its bases go first, and its log may stay for long.
    fn is_being_deleted(&self, home: Home, shard: &Catalogue) -> bool {
        let has_passed_it = |(other, objects): (&Home, &Catalogue)| {
            retention::horizon(objects, 0)
                .is_some_and(|horizon| retention::has_passed(*other, horizon, home, shard))
        };
        let needs_it = |number: &u32| self.shards_at(*number, Stamp::MAX).any(|own| std::ptr::eq(own, shard));
        shard.terms.iter().all(|term| term.bases.is_empty())
            && self.shards.iter().any(has_passed_it)
            && !self.numbers().last().is_some_and(needs_it)
    }

    /// The oldest first. They do not overlap.
    pub fn windows(&self) -> Vec<Span> {
        merged(self.numbers().into_iter().flat_map(|number| self.windows_of(number)).collect())
    }

    /// The first moment of each owner that the place has had.
    pub fn owners_since(&self) -> Vec<Stamp> {
        self.numbers().into_iter().filter_map(|number| Some(self.windows_of(number).first()?.from)).collect()
    }

    /// `allows_gaps`: slots that have not the moment are taken from the last one before it.
    pub fn plan(&self, moment: Moment, allows_gaps: bool) -> Result<Plan> {
        let mut begun = None;
        for number in self.numbers().into_iter().rev() {
            let windows = self.windows_of(number);
            if let Moment::At(at) = moment {
                if windows.iter().any(|window| window.contains(at)) {
                    return self.plan_at(number, at);
                }
                self.check_tables(number, at)?;
                begun = begun.or(self.sources(number, at).map(|_| number));
                if windows.last().is_some_and(|last| (last.to..last.to + UPLOAD_MS_MAX).contains(&at)) {
                    break;
                }
                continue;
            }
            for last in self
                .shards_at(number, Stamp::MAX)
                .filter_map(|shard| shard.spans().max_by_key(|span| span.to))
            {
                self.check_tables(number, last.to)?;
            }
            if !allows_gaps {
                self.shards_at(number, Stamp::MAX).try_for_each(Catalogue::check_end)?;
            }
            match windows.last() {
                Some(last) if moment == Moment::Latest => return self.plan_at(number, last.to),
                Some(_) => return self.plan_at(number, Stamp::MAX),
                None => {}
            }
            // One shard may have failed for so long that the others have deleted all moments that it has.
            if let Some(Ok(plan)) = (moment == Moment::End).then(|| self.plan_at(number, Stamp::MAX)) {
                return Ok(plan);
            }
        }
        match (moment, begun) {
            (Moment::At(at), Some(number)) if allows_gaps => self.plan_at(number, at),
            (Moment::At(at), _) => {
                let damage =
                    begun.and_then(|number| self.shards_at(number, at).find_map(|shard| shard.damage_at(at)));
                Err(damage.unwrap_or_else(|| self.outside(at)))
            }
            _ => Err(self.why_no_window()),
        }
    }

    /// Whether a shard has owned a slot by its own word, or has been getting its keys one by one.
    pub fn serves(&self, home: Home, slot: Slot, moment: Stamp) -> bool {
        let tables =
            || self.tables.iter().filter(|(name, _)| name.home.number == home.number && name.stamp <= moment);
        let latest = |shard| tables().rfind(|(name, _)| name.home.shard == shard).map(|(_, table)| table);
        let owner =
            latest(home.shard).and_then(|table| table.owners.iter().find(|(range, _)| range.contains(slot)));
        owner.is_some_and(|(_, owner)| {
            *owner == home.shard
                || latest(*owner).is_some_and(|table| table.leaving.contains(&(slot, home.shard)))
        })
    }

    /// A place is empty only if no shard has ever had a moment.
    pub fn why_no_window(&self) -> Error {
        if let Some(why) = self.damaged_tables.values().next() {
            return why.clone();
        }
        let has = |shard: &Catalogue, is_it: fn(&Kind) -> bool| shard.names().any(|name| is_it(&name.kind));
        let mut why = Error::Empty;
        for (home, shard) in self.shards.iter().filter(|(_, shard)| has(shard, |kind| *kind == Kind::Ready)) {
            if !has(shard, |kind| matches!(kind, Kind::Log { .. })) {
                return Error::Damaged(format!("The objects in {home}log/ are missing"));
            }
            if !has(shard, |kind| matches!(kind, Kind::Slots { .. })) {
                return Error::Damaged(format!("The objects in {home}slots/ are missing"));
            }
            let needed = self.sources(home.number, Stamp::MAX).into_iter().flat_map(|all| shards_of(&all));
            let absent =
                needed.map(|shard| Home { shard, ..*home }).find(|other| !self.shards.contains_key(other));
            why = Error::Damaged(match absent {
                Some(absent) => format!("No moment has all shards. The objects in {absent} are missing"),
                None => format!(
                    "No moment has all shards. {home} has a backup, but that of another is unfinished, or stopped long ago. --at end takes each shard as far as it goes"
                ),
            });
        }
        why
    }

    fn outside(&self, at: Stamp) -> Error {
        let mut windows = self.windows();
        if windows.iter().any(|window| window.contains(at)) {
            windows = self.numbers().last().map(|number| self.windows_of(*number)).unwrap_or_default();
        }
        let (before, after) = windows.split_at(windows.partition_point(|window| window.to < at));
        let nearest: Vec<String> = before
            .last()
            .map(|window| window.to)
            .into_iter()
            .chain(after.first().map(|window| window.from))
            .map(moment::text)
            .collect();
        if nearest.is_empty() {
            return self.why_no_window();
        }
        let (at, nearest) = (moment::text(at), nearest.join(" and "));
        Error::Outside(format!(
            "{at} is outside of the windows that can be restored. Nearest to it: {nearest}"
        ))
    }

    fn numbers(&self) -> BTreeSet<u32> {
        self.shards.keys().map(|home| home.number).collect()
    }
    fn has(&self, number: u32, shard: ShardId, moment: Stamp) -> bool {
        self.shards.get(&Home { number, shard }).is_some_and(|shard| shard.has(moment))
    }

    /// Fails if a shard has that moment, and what it said then of its slots cannot be read.
    fn check_tables(&self, number: u32, moment: Stamp) -> Result<()> {
        for (damaged, why) in &self.damaged_tables {
            let is_later =
                |name: &Name| name.home == damaged.home && name.stamp > damaged.stamp && name.stamp <= moment;
            if damaged.home.number == number
                && damaged.stamp <= moment
                && self.has(number, damaged.home.shard, moment)
                && !self.tables.keys().any(is_later)
            {
                return Err(why.clone());
            }
        }
        Ok(())
    }

    /// Those that a moment needs, as far as they have objects. Without any table these are all.
    fn shards_at(&self, number: u32, moment: Stamp) -> impl Iterator<Item = &Catalogue> {
        let needed = self.sources(number, moment).map(|sources| shards_of(&sources));
        let is_needed = move |home: &Home| {
            home.number == number && needed.as_ref().is_none_or(|all| all.contains(&home.shard))
        };
        self.shards.iter().filter(move |(home, _)| is_needed(home)).map(|(_, shard)| shard)
    }

    fn windows_of(&self, number: u32) -> Vec<Span> {
        let spans =
            self.shards.iter().filter(|(home, _)| home.number == number).flat_map(|(_, shard)| shard.spans());
        let changes = self.table_changes().filter(|name| name.home.number == number).map(|name| name.stamp);
        let borders: BTreeSet<Stamp> =
            spans.flat_map(|span| [span.from, span.to + 1]).chain(changes).collect();
        let is_whole = |span: &Span| {
            let sources = self.sources(number, span.from);
            self.check_tables(number, span.from).is_ok()
                && sources.is_some_and(|sources| {
                    shards_of(&sources).into_iter().all(|shard| self.has(number, shard, span.from))
                })
        };
        let stretches =
            borders.iter().zip(borders.iter().skip(1)).map(|(from, next)| Span { from: *from, to: next - 1 });
        merged(stretches.filter(is_whole).collect())
    }

    /// For each slot. `None`: no shard has said anything yet.
    fn sources(&self, number: u32, moment: Stamp) -> Option<Vec<Sources>> {
        let mut latest = BTreeMap::<ShardId, &SlotTable>::new();
        for (name, table) in
            self.tables.iter().filter(|(name, _)| name.home.number == number && name.stamp <= moment)
        {
            let known = latest.entry(name.home.shard).or_insert(table);
            *known = if table.version >= known.version { table } else { known };
        }
        let mut tables = Vec::from_iter(latest);
        tables.sort_by_key(|(_, table)| table.version);
        let mut sources = vec![Sources::default(); Slot::COUNT];
        for (range, owner) in &tables.last()?.1.owners {
            sources[range.first.index()..=range.last.index()]
                .fill(Sources { owner: Some(*owner), target: None });
        }
        for (shard, table) in tables {
            // The last word of a shard that is gone does not count against a newer table.
            if self.has(number, shard, moment) {
                for range in table.ranges_of(shard) {
                    sources[range.first.index()..=range.last.index()]
                        .fill(Sources { owner: Some(shard), target: None });
                }
            }
            for (slot, target) in &table.leaving {
                let own = &mut sources[slot.index()];
                own.target = if own.owner == Some(shard) { Some(*target) } else { own.target };
            }
        }
        Some(sources)
    }

    fn plan_at(&self, number: u32, moment: Stamp) -> Result<Plan> {
        let mut found = BTreeMap::<(Stamp, Sources), Vec<Slot>>::new();
        let mut open = BTreeMap::from([(moment, Vec::from_iter(Slot::all()))]);
        while let Some((at, slots)) = open.pop_last() {
            self.check_tables(number, at)?;
            let sources = self.sources(number, at).ok_or_else(|| self.outside(moment))?;
            let mut groups = BTreeMap::<Sources, Vec<Slot>>::new();
            slots.into_iter().for_each(|slot| groups.entry(sources[slot.index()]).or_default().push(slot));
            for (sources, slots) in groups {
                match sources.shards().find(|shard| !self.has(number, *shard, at)) {
                    None => found.entry((at, sources)).or_default().extend(slots),
                    Some(shard) => {
                        let earlier = self
                            .moment_before(Home { number, shard }, at)
                            .ok_or_else(|| self.outside(moment))?;
                        open.entry(earlier).or_default().extend(slots);
                    }
                }
            }
        }
        let parts = self.parts(number, found);
        let moment = parts.iter().map(|part| part.replay.until).max().ok_or(Error::Empty)?;
        Ok(Plan { number, moment, parts })
    }

    /// The last one that a shard has. If it has none, the last at which its slots may have been another's.
    fn moment_before(&self, home: Home, at: Stamp) -> Option<Stamp> {
        let ends = self.shards.get(&home).into_iter().flat_map(Catalogue::spans).map(|span| span.to);
        let changes = self.tables.keys().filter(|name| name.home.number == home.number && name.stamp <= at);
        ends.filter(|end| *end < at).max().or_else(|| changes.map(|name| name.stamp).max()?.checked_sub(1))
    }

    fn parts(&self, number: u32, found: BTreeMap<(Stamp, Sources), Vec<Slot>>) -> Vec<Part> {
        let replay = |shard, at| self.shards[&Home { number, shard }].replay(at).expect("it has that moment");
        let (mut parts, mut unowned) = (BTreeMap::<(ShardId, Stamp), (Vec<Slot>, Vec<_>)>::new(), Vec::new());
        for ((at, sources), slots) in found {
            let Some(owner) = sources.owner else {
                unowned.extend(slots);
                continue;
            };
            let (own, strays) = parts.entry((owner, at)).or_default();
            strays.extend(sources.target.map(|target| (replay(target, at), ranges(slots.clone()))));
            own.extend(slots);
        }
        parts.values_mut().take(1).for_each(|(own, _)| own.append(&mut unowned));
        let part =
            |((shard, at), (slots, strays))| Part { replay: replay(shard, at), slots: ranges(slots), strays };
        let mut parts = Vec::from_iter(parts.into_iter().map(part));
        parts.sort_by_key(|part| part.slots[0].first);
        parts
    }
}

fn ranges(mut slots: Vec<Slot>) -> Vec<SlotRange> {
    slots.sort_unstable();
    SlotRange::compact(slots)
}

fn shards_of(sources: &[Sources]) -> BTreeSet<ShardId> {
    sources.chunk_by(|a, b| a == b).flat_map(|same| same[0].shards()).collect()
}
