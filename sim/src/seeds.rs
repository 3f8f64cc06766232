//! What a simulation's binary is told: which seeds to run, and how much to say.

use std::ops::Range;

#[derive(Clone, Copy, Debug)]
pub struct Seeds {
    pub first: u64,
    pub count: u64,
    /// Prints the trace alone, for comparing two processes.
    pub is_trace: bool,
    /// Prints what happens as it happens, the nodes' logs included.
    pub is_told: bool,
    /// The rule that is taken out.
    pub mutation: Option<&'static str>,
    /// Whether the workload of everything runs; `None`: each seed decides.
    pub has_everything: Option<bool>,
    /// The city has several regions.
    pub has_regions: bool,
    /// The city has a change feed.
    pub has_feed: bool,
}

/// Rules that can be taken out of whole nodes.
const MUTATIONS: [&str; 29] = [
    "B1", "B2", "B3", "B4", "B5", "B6", "B7", "B8", "B9", "B10", "B12", "C1", "C2", "C3", "C4", "C5", "C6",
    "C7", "F2", "F3", "F4", "F10", "F12", "F16", "F17", "M3", "Q1", "Q2", "R6",
];

impl Seeds {
    /// Reads the command line of `binary`, and begins to log if that is asked for. Ends the process if the line is wrong.
    pub fn from_args(binary: &str) -> Seeds {
        let mut seeds = Seeds {
            first: 1,
            count: 1,
            is_trace: false,
            is_told: false,
            mutation: None,
            has_everything: None,
            has_regions: false,
            has_feed: false,
        };
        let mut words = std::env::args().skip(1);
        while let Some(word) = words.next() {
            let number = match word.as_str() {
                "--seeds" => Some(&mut seeds.count),
                "--seed" => Some(&mut seeds.first),
                _ => None,
            };
            match (number, word.as_str()) {
                (Some(number), _) => match words.next().and_then(|text| text.parse().ok()) {
                    Some(parsed) => *number = parsed,
                    None => refuse(binary),
                },
                (None, "--trace") => seeds.is_trace = true,
                (None, "--tell") => seeds.is_told = true,
                (None, "--feed") => seeds.has_feed = true,
                (None, "--regions") => seeds.has_regions = true,
                (None, "--everything") => seeds.has_everything = Some(true),
                (None, "--plain") => seeds.has_everything = Some(false),
                (None, "--mutation") => {
                    let name = words.next().unwrap_or_default();
                    let found = MUTATIONS.into_iter().find(|rule| *rule == name);
                    seeds.mutation = Some(found.unwrap_or_else(|| refuse(binary)));
                }
                _ => refuse(binary),
            }
        }
        if seeds.is_told {
            node::observe::log_format::start("notice", "").expect("the standard output is there");
        }
        seeds
    }
    pub fn all(&self) -> Range<u64> {
        self.first..self.first + self.count
    }
}

fn refuse(binary: &str) -> ! {
    eprintln!(
        "usage: {binary} [--seeds N] [--seed S] [--everything | --plain] [--regions | --feed] [--mutation RULE] [--trace] [--tell]"
    );
    std::process::exit(2);
}
