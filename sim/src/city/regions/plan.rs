//! What a run consists of.

use crate::city::{Durability, Everything};
use gossip::rng::Rng;

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    /// A third one joins by [`Fault::Join`].
    pub regions: Vec<Region>,
    /// One way between regions.
    pub lag_ms: u64,
    pub durability: Durability,
    /// The workload of everything runs in each region too. Then the clocks are right.
    pub everything: Option<Everything>,
    pub has_flash: bool,
    /// Each with the time before it, in ms.
    pub faults: Vec<(u64, Fault)>,
    pub is_told: bool,
    /// A rule that the nodes lack.
    pub mutation: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
pub struct Region {
    /// Of two nodes each. 0: it is a single server that syncs its log for each write.
    pub shards: usize,
    pub skew_ms: i64,
}

impl Region {
    pub fn nodes(&self) -> usize {
        (2 * self.shards).max(1)
    }
}

/// The numbers are those of regions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// It lasts until [`Fault::Repair`].
    Cut {
        from: usize,
        to: usize,
        is_one_way: bool,
    },
    Repair,
    Crash {
        region: usize,
        node: usize,
        down_ms: u64,
    },
    /// For a while a node reaches the other regions alone.
    Isolate {
        region: usize,
        node: usize,
        ms: u64,
    },
    MoveSlots(usize),
    HandOver(usize),
    Save(usize),
    /// The third region joins this one.
    Join(usize),
    /// The third region is gone for good, and this one is told to forget it.
    Lose(usize),
    /// A single server is started a second time, from a copy of its files, and is told FLUSHALL.
    #[doc(hidden)]
    Copy(usize),
    /// All nodes of a region end, and start from the files that they had so long ago. `None`: a single server has lost its data.
    #[doc(hidden)]
    Restore {
        region: usize,
        age_ms: Option<u64>,
    },
    /// For a while the clocks of a region are so far ahead.
    #[doc(hidden)]
    WrongClock {
        region: usize,
        ahead_ms: i64,
        restarts: bool,
    },
    /// For a while a region is over its `maxmemory`, and refuses its clients' writes or evicts all that it may.
    #[doc(hidden)]
    Full {
        region: usize,
        evicts: bool,
    },
    /// The lines of a region are cut until another has passed its `region-ledger-max`.
    #[doc(hidden)]
    Away(usize),
    /// The files of a region are kept.
    #[doc(hidden)]
    Backup(usize),
    /// All its nodes end, and start from these.
    #[doc(hidden)]
    RestoreBackup(usize),
    /// Waits until all regions have what was written so far. From then on no fault may lose it.
    #[doc(hidden)]
    Confirm,
    /// For some seconds a copy of a single server runs while that is cut off, and so speaks for its region.
    #[doc(hidden)]
    Successor(usize),
    /// A large set gets an expiry time in this region, or loses it again. Clients write neither.
    #[doc(hidden)]
    Expire(usize),
    #[doc(hidden)]
    Persist(usize),
}

impl Plan {
    /// A third of the seeds compress the links between regions.
    pub fn is_compressed(&self) -> bool {
        self.seed % 3 == 1
    }

    pub(super) fn has_large_keys(&self) -> bool {
        self.faults.iter().any(|(_, fault)| matches!(fault, Fault::Expire(_)))
    }

    /// Whether a region has no append-only file, so that each crash takes it back to its last snapshot.
    pub(super) fn has_snapshots_only(&self, region: usize) -> bool {
        let is_restored = self.faults.iter().any(|(_, fault)| *fault == Fault::Backup(region));
        is_restored && self.regions[region].shards == 0 && self.seed % 4 == 3
    }

    /// Whether some region comes back with less than it had.
    pub(super) fn has_losses(&self) -> bool {
        let loses = |fault| matches!(fault, Fault::Restore { .. } | Fault::Backup(_) | Fault::Successor(_));
        self.faults.iter().any(|(_, fault)| loses(*fault))
    }

    /// `has_everything`: `None` for half of the seeds.
    pub fn from_seed(seed: u64, has_everything: Option<bool>) -> Plan {
        let mut rng = Rng::new(seed ^ 0x4E61);
        let has_everything = has_everything.unwrap_or(seed.is_multiple_of(2));
        // Within `region-clock-max` of each other.
        let skews: &[i64] = if has_everything { &[0] } else { &[0, 0, 40, -3000, 25_000] };
        let mut pick = |count: usize| rng.below(count as u64) as usize;
        let regions: Vec<Region> = (0..[2, 3][pick(2)])
            .map(|_| Region { shards: [0, 2, 2, 3][pick(4)], skew_ms: skews[pick(skews.len())] })
            .collect();
        Plan {
            seed,
            lag_ms: [2, 20, 80][pick(3)],
            durability: if has_everything || pick(3) > 0 { Durability::InSync } else { Durability::Async },
            has_flash: has_everything && pick(2) == 0,
            everything: has_everything.then(|| Everything::draw(&mut rng, true)).map(|drawn| Everything {
                clients: drawn.clients[1..5].into(),
                save_delay_us: drawn.save_delay_us.min(1000),
                ..drawn
            }),
            faults: [
                faults(&mut rng, &regions),
                if has_everything { Vec::new() } else { mishaps(&mut rng, &regions) },
            ]
            .concat(),
            regions,
            is_told: false,
            mutation: None,
        }
    }
}

fn faults(rng: &mut Rng, regions: &[Region]) -> Vec<(u64, Fault)> {
    let (mut all, mut members) = (Vec::new(), 2);
    let (joins_at, is_lost) = (rng.below(4), rng.chance(400));
    for turn in 0..8 {
        let region = rng.below(members) as usize;
        if regions.len() == 3 && turn == joins_at {
            all.extend([(0, Fault::Repair), (rng.between(100, 1500), Fault::Join(region))]);
            members = 3;
        } else if members == 3 && turn == 6 && is_lost {
            all.push((rng.between(100, 1500), Fault::Lose(region % 2)));
            members = 2;
            continue;
        }
        let to = (region + 1 + rng.below(members - 1) as usize) % members as usize;
        let (node, down_ms) =
            (rng.below(regions[region].nodes() as u64) as usize, [10, 500, 3000][rng.below(3) as usize]);
        let (gap_ms, fault) = match rng.below(10) {
            0..3 => (100, Fault::Cut { from: region, to, is_one_way: rng.chance(300) }),
            // Some cuts outlast the deadline of a link, and the time before a detour.
            3 => ([100, 2000, 12_000][rng.below(3) as usize], Fault::Repair),
            4 | 5 if regions[region].shards > 0 => (100, Fault::MoveSlots(region)),
            6 if regions[region].shards > 0 => (100, Fault::HandOver(region)),
            7 => (100, Fault::Save(region)),
            _ => (100, Fault::Crash { region, node, down_ms }),
        };
        all.push((gap_ms + rng.below(1000), fault));
    }
    all.push((1000, Fault::Repair));
    all
}

/// What operators and machines do to a region as a whole. The workload of everything cannot follow these.
fn mishaps(rng: &mut Rng, regions: &[Region]) -> Vec<(u64, Fault)> {
    const YEAR_MS: i64 = 365 * 86_400_000;
    let (region, mut all) = (rng.below(2) as usize, Vec::new());
    let ahead_ms = [YEAR_MS, -YEAR_MS, 30_000][rng.below(3) as usize];
    // The links are back by then, and the regions have compared their clocks.
    all.push((15_000, Fault::WrongClock { region, ahead_ms, restarts: rng.chance(500) }));
    if let Some(single) = [region, 1 - region].into_iter().find(|region| regions[*region].shards == 0) {
        all.push((8000, Fault::Copy(single)));
    }
    all.extend(outage(rng, regions));
    // The links are back by then, and lost slots are mended.
    let (away, full) = (Fault::Away(rng.below(2) as usize), Fault::Full { region, evicts: rng.chance(700) });
    all.push((15_000, if rng.chance(500) { away } else { full }));
    all
}

/// One region goes back to older files or none, perhaps more than once, mostly while it is cut off. The others go on.
fn outage(rng: &mut Rng, regions: &[Region]) -> Vec<(u64, Fault)> {
    let region = rng.below(2) as usize;
    let (other, is_single, is_cut) = (1 - region, regions[region].shards == 0, rng.chance(750));
    let prolongs = is_cut && rng.chance(600);
    let mut all = vec![(8000, Fault::Confirm), (0, Fault::Backup(region)), (rng.below(4000), Fault::Confirm)];
    if prolongs {
        all.extend([(0, Fault::Expire(other)), (0, Fault::Confirm), (0, Fault::Save(region))]);
    }
    for to in (0..regions.len()).filter(|to| is_cut && *to != region) {
        all.push((0, Fault::Cut { from: region, to, is_one_way: false }));
    }
    if prolongs {
        all.push((0, Fault::Persist(other)));
    }
    let crash = |rng: &mut Rng, region| Fault::Crash {
        region,
        node: 0,
        down_ms: [10, 3000, 12_000][rng.below(3) as usize],
    };
    for _ in 0..rng.between(1, 3) {
        let fault = match rng.below(6) {
            0 if is_single => Fault::Restore { region, age_ms: None },
            1 if is_single && is_cut => Fault::Successor(region),
            2 => Fault::Restore { region, age_ms: Some(50) },
            3 => crash(rng, region),
            _ => Fault::RestoreBackup(region),
        };
        all.push((rng.below(4000), fault));
    }
    all.push((1000, if is_cut && rng.chance(300) { Fault::Away(region) } else { Fault::Repair }));
    // The resyncs break off. The other region must not lose what only it has.
    if rng.chance(400) {
        let side = if regions[other].shards == 0 && rng.chance(500) { other } else { region };
        all.push((rng.below(3000), crash(rng, side)));
    }
    all.push((1000, Fault::Confirm));
    all
}
