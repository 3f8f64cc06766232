//! What the node keeps of the commands that ran: those that were slow or large, spikes of latency, and whoever looks on
//! (MONITOR).
//!
//! Commands are judged by the clock that is read at the end of each one anyway: the engine tells only those that took as
//! long as one number, which is the smaller of all limits, and 0 while a client monitors. What is told is cold.

pub(crate) mod audit;
pub mod census;
pub mod history;
pub mod hot_keys;
pub mod latency;
pub mod log_format;
pub(crate) mod metric_names;
pub mod metrics;
pub mod monitor;
pub mod one_line;
pub mod redact;
pub mod samples;
pub mod slow_log;
pub mod state;
pub mod tracking;
pub mod usage_table;
pub mod user_data;

pub use monitor::{begin_monitoring, end_monitoring, show};
pub use state::{LARGE_REPLY, LARGE_REQUEST, Observe, SLOW};

use crate::client::registry::Client;
use crate::env::Env;
use crate::shared::Shared;
use crate::shared::tallies::Tally;
use engine::spec::flag;
use engine::{Args, Ran, Spec};
use slow_log::Entry;
use std::sync::atomic::Ordering;

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use slow_log as logs;

impl<E: Env> Shared<E> {
    /// Makes the limits of what is told about commands follow what holds now.
    pub fn renew_observe(&self) {
        let per_us = self.counters.ticks_per_us.load(Ordering::Relaxed);
        self.observe.renew(&self.settings(), per_us);
    }
}

/// A command ran that took long, or a client monitors.
pub fn ran<E: Env>(shared: &Shared<E>, client: &Client, ran: &Ran) {
    note_time(shared, client, ran);
    if !ran.spec.has(flag::SKIP_MONITOR | flag::ADMIN) {
        show(shared, client, ran);
    }
}

/// Tells SLOWLOG and LATENCY of a command, if it was slow.
pub(crate) fn note_time<E: Env>(shared: &Shared<E>, client: &Client, ran: &Ran) {
    let settings = shared.settings();
    let us = ran.ticks / shared.counters.ticks_per_us.load(Ordering::Relaxed).max(1);
    if !ran.is_waiting {
        let is_slow = u64::try_from(settings.log_limits[SLOW]).is_ok_and(|limit| us >= limit);
        if is_slow && !ran.spec.has(flag::SKIP_SLOWLOG) {
            log(shared, client, SLOW, ran.spec, ran.args, us);
        }
        let ms = us / 1000;
        if settings.latency_threshold_ms > 0 && ms >= settings.latency_threshold_ms {
            let event = if ran.spec.has(flag::FAST) { "fast-command" } else { "command" };
            shared.observe.events.add(event, shared.env.now().wall.0 / 1000, ms);
        }
    }
}

/// A command that waited was served, while all commands are told: its own time is not known.
pub fn was_served<E: Env>(shared: &Shared<E>, client: &Client, spec: &Spec, args: Args) {
    if shared.settings().log_limits[SLOW] == 0 && !spec.has(flag::SKIP_SLOWLOG) {
        log(shared, client, SLOW, spec, args, 0);
    }
}

/// Tells COMMANDLOG the bytes of a request and its reply, and HOTKEYS if the command is sampled.
#[cold]
pub(crate) fn note_sizes<E: Env>(
    shared: &Shared<E>,
    client: &Client,
    args: Args,
    bytes: (usize, usize),
    sample: &mut samples::Sample,
    now: proto::Mono,
) {
    if sample.is_on() {
        shared.observe.samples.add(sample, bytes, now);
    }
    if let Ok(spec) = shared.engine.table.find(args) {
        was_large(shared, client, spec, args, bytes.0, bytes.1);
    }
}

/// A command whose request or reply is as long as [`Observe::large_bytes`].
pub fn was_large<E: Env>(
    shared: &Shared<E>,
    client: &Client,
    spec: &Spec,
    args: Args,
    request: usize,
    reply: usize,
) {
    if spec.has(flag::SKIP_SLOWLOG) {
        return;
    }
    let settings = shared.settings();
    for (kind, bytes) in [(LARGE_REQUEST, request), (LARGE_REPLY, reply)] {
        if usize::try_from(settings.log_limits[kind]).is_ok_and(|limit| bytes >= limit) {
            log(shared, client, kind, spec, args, bytes as u64);
        }
    }
}

fn log<E: Env>(shared: &Shared<E>, client: &Client, kind: usize, spec: &Spec, args: Args, value: u64) {
    if kind == SLOW {
        let tallies = &shared.counters.tallies;
        tallies.add(Tally::SlowCommands, 1);
        tallies.add(Tally::SlowUs, value);
        tallies.raise(Tally::SlowUsMax, value);
    }
    let entry = Entry {
        id: 0,
        at_s: shared.env.now().wall.0 / 1000,
        value,
        args: slow_log::trimmed_to(spec, args, shared.settings().log_entry_max),
        peer: client.peer.to_string(),
        name: client.text().name.clone(),
    };
    shared.observe.logs[kind].push(entry, shared.settings().log_lens[kind]);
}
