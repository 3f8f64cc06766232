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
use proto::{Now, Offset};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Adds the present numbers to the history. Does nothing while `http-port` is 0.
pub fn take<E: Env>(shared: &Shared<E>, ends: &mut StreamEnds) {
    if shared.config().get("http-port") == "0" {
        return;
    }
    let now = shared.env.now();
    let totals = totals(shared, ends);
    shared.http.history().add(now, totals);
}

/// Time until the next sample: soon after a full second, so that the points of all nodes are of the same seconds.
pub fn pause(now: Now) -> Duration {
    const AFTER_MS: i64 = 10;
    Duration::from_millis((1000 + AFTER_MS - now.wall.0.rem_euclid(1000)) as u64)
}

fn totals<E: Env>(shared: &Shared<E>, ends: &mut StreamEnds) -> Totals {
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
    let lacks = |end: u64| shared.replication.state().acks.lagging(Offset(end)) > 0;
    let mirrored = {
        let report = shared.mirror.report();
        [report.same, report.different]
    };
    let lag_s = ends.lag_s(shared.feed.end().0, lacks);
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
            lag_s as f32,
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
