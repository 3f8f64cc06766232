//! What the history is made of: once a second everything that the charts show.
//!
//! Reads and writes are those of clients. What a replica applies is left out: else a cluster would count it twice.

use crate::client::registry::state;
use crate::env::Env;
use crate::memory::usage::{self, Overhead};
use crate::observe::history::{StreamEnds, Totals};
use crate::shared::Shared;
use engine::spec::flag;
use engine::stats::Stats;
use engine::{Spec, histogram};
use proto::view::{Health, Role};
use proto::{Mono, Now, Offset};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;

/// What one sample needs of those before it.
#[derive(Default)]
pub struct Sampler {
    ends: StreamEnds,
    /// Since when this replica has had no primary.
    unlinked_since: Option<Mono>,
    /// The question for the disk's space, until it is answered. A file server may be out of reach.
    asking: JoinSet<()>,
}

impl Sampler {
    /// Adds the present numbers to the history. Does nothing while `http-port` is 0.
    pub fn take<E: Env>(&mut self, shared: &Arc<Shared<E>>) {
        if shared.config().get("http-port") == "0" {
            return shared.http.set_disk_space(None);
        }
        let now = shared.env.now();
        let totals = totals(shared, self.lag_s(shared, now.mono));
        shared.http.history().add(now, totals);
        self.ask_for_space(shared);
    }

    /// For how long a replica of this node has lacked writes, or this replica has had no primary.
    fn lag_s<E: Env>(&mut self, shared: &Shared<E>, now: Mono) -> f32 {
        let lacks = |end: u64| shared.replication.state().acks.lagging(Offset(end)) > 0;
        let behind_s = self.ends.lag_s(shared.feed.end().0, lacks) as f32;
        self.unlinked_since = lacks_its_primary(shared, now).then(|| self.unlinked_since.unwrap_or(now));
        // It began at some time since the last sample.
        let unlinked_s = self.unlinked_since.map_or(0, |since| now.since(since).as_secs() + 1);
        behind_s.max(unlinked_s as f32)
    }

    fn ask_for_space<E: Env>(&mut self, shared: &Arc<Shared<E>>) {
        self.asking.try_join_next();
        if !self.asking.is_empty() {
            return;
        }
        let shared = shared.clone();
        self.asking.spawn_local(async move {
            let disk = shared.env.disk();
            shared.http.set_disk_space(shared.env.blocking(move || disk.space()).await);
        });
    }
}

/// The link to a primary that hangs stays up for a while. The cluster knows sooner.
fn lacks_its_primary<E: Env>(shared: &Shared<E>, now: Mono) -> bool {
    let status = shared.status(now);
    let has_failed = shared.view.load().as_ref().is_some_and(|view| {
        view.nodes
            .iter()
            .any(|node| view.me().role == Role::Replica(node.id) && node.health == Health::Failed)
    });
    status.is_replica && !status.is_link_up || has_failed
}

/// Time until the next sample: soon after a full second, so that the points of all nodes are of the same seconds.
pub fn pause(now: Now) -> Duration {
    const AFTER_MS: i64 = 10;
    Duration::from_millis((1000 + AFTER_MS - now.wall.0.rem_euclid(1000)) as u64)
}

fn totals<E: Env>(shared: &Shared<E>, lag_s: f32) -> Totals {
    let load = |n: &std::sync::atomic::AtomicU64| n.load(Ordering::Relaxed);
    let (_applied, clients) = shared.stats.split_last().expect("the control thread's are the last");
    let sum = |count: fn(&Stats) -> u64| clients.iter().map(|stats| count(stats)).sum::<u64>();
    let mut calls = [0; 3];
    let mut times = vec![0u32; histogram::BUCKETS];
    for spec in shared.engine.table.specs() {
        for stats in clients.iter().filter(|stats| stats.commands[spec.id].calls.get() > 0) {
            calls[kind(spec)] += stats.commands[spec.id].calls.get();
            if spec.has(flag::READONLY | flag::WRITE | flag::SCRIPT) {
                let pairs = times.iter_mut().zip(stats.times(spec.id));
                pairs.for_each(|(sum, count)| *sum = sum.wrapping_add(count));
            }
        }
    }
    let beside = Overhead::of(shared);
    let keyspace = &shared.engine.keyspace;
    let all = shared.clients.all();
    let mirrored = {
        let report = shared.mirror.report();
        [report.same, report.different]
    };
    let tier = keyspace.tier();
    let flash = tier.map(|tier| tier.store().usage()).unwrap_or_default();
    Totals {
        counters: [
            calls[0],
            calls[1],
            calls[2],
            sum(|s| s.hits.get()),
            sum(|s| s.misses.get()),
            sum(|s| s.expired.get()),
            sum(|s| s.evicted.get()),
            sum(|s| s.errors.get()),
            sum(|s| s.net_in.get()) + load(&shared.counters.net_in),
            sum(|s| s.net_out.get()) + load(&shared.counters.net_out),
            load(&shared.clients.accepted),
            shared.env.all_busy_us(),
            mirrored[0],
            mirrored[1],
            tier.map_or(0, |tier| tier.reads().0),
            load(&shared.cold.demoted),
            tier.map_or(0, |tier| tier.promoted()),
        ],
        gauges: [
            usage::used_bytes(shared, &beside) as f32,
            shared.settings().engine.maxmemory as f32,
            crate::commands::info::resident_bytes().unwrap_or(0) as f32,
            (0..keyspace.databases()).map(|db| keyspace.len(db)).sum::<u64>() as f32,
            all.iter().filter(|client| !client.has(state::REPLICA)).count() as f32,
            shared.counters.blocked.load(Ordering::Relaxed) as f32,
            lag_s,
            flash.live as f32,
            flash.disk as f32,
            shared.cold.readers.percentile_us(99.0) as f32,
            crate::regions::status::greatest_lag_ms(shared) as f32 / 1000.0,
        ],
        times,
        ticks_per_us: load(&shared.counters.ticks_per_us),
    }
}

/// Its place among reads, writes and others.
fn kind(spec: &Spec) -> usize {
    match () {
        _ if spec.has(flag::WRITE) => 1,
        _ if spec.has(flag::READONLY) => 0,
        _ => 2,
    }
}
