//! The cold tier of a run: half of the runs have one, and so little memory that values leave it as soon as they can.
//!
//! Its faults come on top of the plan's: each lasts from the pause before one of those until that has ended. So a failover, a slot
//! migration or a restart meets a bad disk, and a run takes no longer for it.

use super::env::SimEnv;
use gossip::rng::Rng;
use storage::disk::Faults;

/// `cold-dir`, which is a disk of its own.
pub(crate) const FOLDER: &str = "flash";

/// See the module's head.
#[derive(Clone, Debug)]
pub struct Flash {
    /// Bytes at the end of each file that are in the page cache.
    pub cached_bytes: u64,
    /// `cold-size`. Files are a small part of it, so that they are collected within a run.
    pub size: u64,
    /// `maxmemory`.
    pub memory: u64,
    /// `repl-backlog-size`. With a small one, replicas that come back need a snapshot.
    pub backlog_bytes: u64,
    /// For each fault of the plan: what happens beside it, and a bit for each host to which it happens.
    pub faults: Vec<Option<(FlashFault, u8)>>,
}

/// What is wrong with the disk of `cold-dir`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FlashFault {
    /// It has no room. `is_sudden`: only writes find that out.
    ColdFull { is_sudden: bool },
    /// Each read and write takes up to so many ms.
    ColdSlow { ms_max: u64 },
    /// So many reads fail, then as many give a flipped bit, or the bytes of another place.
    ColdBad { reads: u32, is_misplaced: bool },
}

impl Flash {
    /// Of dice of its own, so that the rest of a seed's plan is the same with and without it.
    pub(super) fn from_seed(seed: u64, faults: usize) -> Option<Flash> {
        let mut rng = Rng::new(seed ^ 0xF1F1);
        (rng.below(2) == 0).then(|| Flash {
            cached_bytes: [0, 0, 1024][rng.below(3) as usize],
            size: rng.between(128, 512) << 10,
            memory: 3 << 20,
            backlog_bytes: [16 << 10, 1 << 20][rng.below(2) as usize],
            faults: (0..faults).map(|_| Some((FlashFault::draw(&mut rng)?, rng.draw() as u8))).collect(),
        })
    }

    /// As [`Flash::from_seed`], with room for large values. The disk may get full, but reads neither fail nor take long: the checks
    /// read every value.
    pub(super) fn roomy(seed: u64, faults: usize) -> Option<Flash> {
        let mut flash = Flash::from_seed(seed, faults)?;
        flash
            .faults
            .iter_mut()
            .for_each(|fault| _ = fault.take_if(|(fault, _)| !matches!(fault, FlashFault::ColdFull { .. })));
        Some(Flash { size: 64 << 20, memory: 64 << 20, ..flash })
    }

    pub(super) fn directives(&self) -> Vec<String> {
        let Flash { size, memory, backlog_bytes, .. } = self;
        // A node that cannot read what its thin base names does not start.
        let is_bad =
            self.faults.iter().flatten().any(|(fault, _)| matches!(fault, FlashFault::ColdBad { .. }));
        let base = if is_bad { "whole" } else { "thin" };
        let words = format!(
            "--cold-dir {FOLDER} --cold-size {size} --maxmemory {memory} --cold-from 1 --cold-value-min 16 \
             --repl-backlog-size {backlog_bytes} --auto-aof-rewrite-min-size 128kb --cold-base {base}"
        );
        words.split(' ').map(String::from).collect()
    }
}

impl FlashFault {
    fn draw(rng: &mut Rng) -> Option<FlashFault> {
        match rng.below(4) {
            0 => Some(FlashFault::ColdFull { is_sudden: rng.chance(500) }),
            1 => Some(FlashFault::ColdSlow { ms_max: 10 << rng.below(7) }),
            2 => Some(FlashFault::ColdBad { reads: 1 << rng.below(8), is_misplaced: rng.chance(500) }),
            _ => None,
        }
    }

    pub(super) fn begin(self, env: &SimEnv) {
        let (used, mut faults) = (env.flash_disk().used(), Faults::default());
        match self {
            FlashFault::ColdFull { is_sudden: true } => faults.failing_writes = u32::MAX,
            FlashFault::ColdFull { is_sudden: false } => faults.capacity = Some(used),
            FlashFault::ColdSlow { ms_max } => env.set_flash_ms_max(ms_max),
            FlashFault::ColdBad { reads, is_misplaced: true } => {
                (faults.failing_reads, faults.misplaced_reads) = (reads, reads)
            }
            FlashFault::ColdBad { reads, is_misplaced: false } => {
                (faults.failing_reads, faults.flipped_reads) = (reads, reads)
            }
        }
        env.flash_disk().set_faults(|all| *all = faults);
    }

    pub(super) fn end(env: &SimEnv) {
        env.set_flash_ms_max(1);
        env.flash_disk().set_faults(|all| *all = Faults::default());
    }
}
