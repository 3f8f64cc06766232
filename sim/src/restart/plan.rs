//! What happens to the node in each of its lives: drawn from the seed, printed at its start.

use crate::city::Everything;
use gossip::rng::Rng;

/// What the node keeps on its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Files {
    /// Snapshots alone (`save 3600 1`).
    Snapshots,
    /// An append-only file with this `appendfsync`.
    Log(&'static str),
}

/// Work on the files that is in progress when the node ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Job {
    BackgroundSave,
    /// SAVE, whose answer says that the snapshot is whole.
    Save,
    RewriteLog,
    /// `appendonly` off and on again.
    LogAnew,
    /// Another `appendfsync`, and back.
    Fsync,
    /// Another server is started on the same folder, and told to rewrite the log.
    SecondServer,
}

/// How a life ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The process is killed; what the kernel has is kept.
    Kill,
    /// Power fails: unsynced bytes are lost.
    Power,
    /// SHUTDOWN with these words.
    ShutDown(&'static str),
}

#[derive(Clone, Debug)]
pub struct Life {
    /// Jobs, each so many ms after the one before has been asked for.
    pub jobs: Vec<(u64, Job)>,
    pub ends_after_ms: u64,
    pub end: End,
    /// Longest time of one piece of work on the disk, in ms.
    pub disk_ms_max: u64,
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub files: Files,
    /// `cold-base`, if the node has a cold tier, to which all values go that may.
    pub cold_base: Option<&'static str>,
    pub workers: usize,
    pub lives: Vec<Life>,
    /// Says what happens as it happens.
    pub is_told: bool,
    /// The workload of everything runs beside the client that writes numbers.
    pub everything: Option<Everything>,
}

impl Plan {
    /// A quarter of the seeds run the workload of everything.
    pub fn from_seed(seed: u64) -> Plan {
        if Rng::new(seed ^ 0xA11).chance(250) { Plan::everything(seed) } else { Plan::plain(seed) }
    }

    /// As [`Plan::plain`], with the workload of everything and lives that are long enough for it.
    pub fn everything(seed: u64) -> Plan {
        let (mut plan, mut rng) = (Plan::plain(seed), Rng::new(seed ^ 0xE7E2));
        for life in &mut plan.lives {
            // In a life without a new log, whose folder has no server for a moment.
            let is_logged =
                plan.files != Files::Snapshots && life.jobs.iter().all(|(_, job)| *job != Job::LogAnew);
            if is_logged && rng.chance(150) {
                life.jobs.push((0, Job::SecondServer));
            }
            match life.jobs.first_mut() {
                Some((gap_ms, _)) => *gap_ms += 500,
                None => life.ends_after_ms += 500,
            }
            life.ends_after_ms = life.ends_after_ms.min(1500);
        }
        let everything = Everything::draw(&mut rng, false);
        for life in &mut plan.lives {
            // A snapshot is written in as many more pieces as the thresholds are shrunk.
            life.disk_ms_max = life.disk_ms_max.min(everything.scale.of(2000).max(20) as u64);
        }
        Plan {
            everything: Some(Everything { save_delay_us: everything.save_delay_us.min(1000), ..everything }),
            ..plan
        }
    }

    /// A run whose client writes numbers.
    pub fn plain(seed: u64) -> Plan {
        let mut rng = Rng::new(seed ^ 0x0E5D);
        let mut below = |n: u64| rng.draw() % n;
        let files = match below(5) {
            0 | 1 => Files::Snapshots,
            2 => Files::Log("always"),
            3 => Files::Log("everysec"),
            _ => Files::Log("no"),
        };
        let lives = (0..2 + below(3))
            .map(|_| Life {
                jobs: (0..below(4)).map(|_| (below(60), job(files, below(8)))).collect(),
                // Sometimes long enough for what is done each second.
                ends_after_ms: [below(120), below(120), below(4000)][below(3) as usize],
                end: match below(8) {
                    0 | 1 => End::Kill,
                    2 => End::Power,
                    3 | 4 => End::ShutDown(""),
                    5 => End::ShutDown("NOW"),
                    6 => End::ShutDown("SAVE"),
                    _ => End::ShutDown("NOSAVE"),
                },
                disk_ms_max: [1, 5, 20, 20, 2000][below(5) as usize],
            })
            .collect();
        let workers = 1 + below(2) as usize;
        let cold_base = ["thin", "thin", "whole"].get(below(6) as usize).copied();
        Plan { seed, files, cold_base, workers, lives, is_told: false, everything: None }
    }
}

fn job(files: Files, draw: u64) -> Job {
    match (files, draw) {
        (Files::Snapshots, 0) => Job::Save,
        // Without a log that makes the base of a later one.
        (Files::Snapshots, 1) => Job::RewriteLog,
        (Files::Snapshots, _) | (_, 0 | 1) => Job::BackgroundSave,
        (_, 2..5) => Job::RewriteLog,
        (_, 5 | 6) => Job::LogAnew,
        _ => Job::Fsync,
    }
}
