//! MEMORY, as far as it is about the server and not about a key.

use crate::cold::doctor::Facts;
use crate::env::Env;
use crate::memory::process::Process;
use crate::memory::usage::{self, Overhead};
use crate::worker::host::{Functions, HostCx};
use engine::{Error, HostOutcome};

type Outcome = Result<HostOutcome, Error>;

/// What is known of the process's memory, in bytes.
struct Figures {
    peak: u64,
    total: u64,
    resident: u64,
    beside: Overhead,
    /// Buffers of the replicas that are there.
    replicas: u64,
    keys: u64,
    dataset: u64,
    allocated: u64,
    active: u64,
    allocator_resident: u64,
}

fn figures<E: Env>(cx: &HostCx<E>) -> Figures {
    let shared = cx.shared();
    let keyspace = &shared.engine.keyspace;
    let beside = Overhead::of(shared);
    let total = usage::used_bytes(shared, &beside);
    let Process { resident_bytes, allocator, slab, .. } = shared.process.get(&shared.env);
    let allocator = allocator.map(|(_, memory)| memory);
    let allocated = allocator.map_or(total, |m| m.allocated + slab.object_bytes);
    let active = allocator.map_or(allocated, |m| m.active + slab.span_bytes);
    let allocator_resident = allocator.map_or(active, |m| m.resident + slab.span_bytes);
    Figures {
        peak: usage::renew_peak(shared, total),
        total,
        resident: resident_bytes.unwrap_or(allocator_resident),
        beside,
        replicas: usage::replica_buffer_bytes(shared, &beside),
        keys: (0..keyspace.databases()).map(|db| keyspace.len(db)).sum(),
        dataset: total - beside.total(),
        allocated,
        active,
        allocator_resident,
    }
}

fn ratio(a: u64, b: u64) -> f64 {
    a as f64 / b.max(1) as f64
}

fn stats<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let f = figures(cx);
    let keyspace = &cx.host.shared.engine.keyspace;
    let dbs: Vec<u16> = (0..keyspace.databases()).filter(|db| keyspace.len(*db) > 0).collect();
    cx.out.fields(|out| {
        for (name, value) in [
            ("peak.allocated", f.peak),
            ("total.allocated", f.total),
            ("startup.allocated", 0),
            ("replication.backlog", f.beside.backlog),
            ("clients.slaves", f.replicas),
            ("clients.normal", f.beside.clients),
            ("cluster.links", 0),
            ("aof.buffer", f.beside.log),
            ("lua.caches", f.beside.scripts),
            ("functions.caches", f.beside.functions),
        ] {
            out.int(name, value as i64);
        }
        // Keys, expiry times and slots are parts of the entries and their tables: nothing stands beside them.
        let tables =
            ["overhead.hashtable.main", "overhead.hashtable.expires", "overhead.hashtable.slot-to-keys"];
        for db in dbs {
            out.field(format!("db.{db}")).fields(|out| tables.iter().for_each(|name| out.int(name, 0)));
        }
        out.int("overhead.total", f.beside.total() as i64);
        out.int("keys.count", f.keys as i64);
        out.int("keys.bytes-per-key", f.dataset.checked_div(f.keys).unwrap_or(0) as i64);
        out.int("dataset.bytes", f.dataset as i64);
        if let Some(tier) = keyspace.tier() {
            out.int("cold.keys", tier.keys() as i64);
            out.int("cold.bytes", tier.store().usage().live as i64);
        }
        out.double("dataset.percentage", ratio(f.dataset, f.total) * 100.0);
        out.double("peak.percentage", ratio(f.total, f.peak) * 100.0);
        out.int("allocator.allocated", f.allocated as i64);
        out.int("allocator.active", f.active as i64);
        out.int("allocator.resident", f.allocator_resident as i64);
        for (as_ratio, as_bytes, more, less) in [
            ("allocator-fragmentation.ratio", "allocator-fragmentation.bytes", f.active, f.allocated),
            ("allocator-rss.ratio", "allocator-rss.bytes", f.allocator_resident, f.active),
            ("rss-overhead.ratio", "rss-overhead.bytes", f.resident, f.allocator_resident),
            ("fragmentation", "fragmentation.bytes", f.resident, f.total),
        ] {
            out.double(as_ratio, ratio(more, less));
            out.int(as_bytes, more as i64 - less as i64);
        }
    });
    Ok(HostOutcome::Done)
}

fn doctor<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    const SMALL: u64 = 5 << 20;
    const MUCH: u64 = 10 << 20;
    let f = figures(cx);
    let text = if f.total < SMALL && cx.shared().engine.keyspace.tier().is_none() {
        "This instance is empty or uses very little memory: there is nothing to examine.\n".to_string()
    } else {
        let mut found = String::new();
        if ratio(f.peak, f.total) > 1.5 {
            found += " * Peak memory: this instance once used more than 150 % of what it uses now.\n\n";
        }
        if ratio(f.resident, f.total) > 1.4 && f.resident.saturating_sub(f.total) > MUCH {
            found +=
                " * High total RSS: the process takes more than 1.4 times of what keys and values do.\n\n";
        }
        if ratio(f.active, f.allocated) > 1.1 && f.active.saturating_sub(f.allocated) > MUCH {
            found += " * High allocator fragmentation: pages are more than a tenth empty. Memory is defragmented in the background.\n\n";
        }
        if f.beside.clients / (cx.shared().clients.all().len() as u64).max(1) > 200 << 10 {
            found += " * Big client buffers: clients do not read their replies. See CLIENT LIST.\n\n";
        }
        if cx.shared().engine.scripts.cache.len() > 1000 {
            found += " * Many scripts: more than 1000 are cached; parametrize them instead.\n\n";
        }
        let facts = Facts::of(cx.shared());
        found.extend(facts.troubles().iter().map(|(_, text)| format!(" * {text}\n\n")));
        let issues = match found.is_empty() {
            true => "No memory issue was found.\n".to_string(),
            false => format!("These memory issues were found:\n\n{found}"),
        };
        let uptime_s = cx.shared().env.now().mono.since(cx.shared().started.mono).as_secs();
        match facts.remarks(uptime_s).join("\n\n * ") {
            remarks if remarks.is_empty() => issues,
            remarks => format!("{}\n\nMemory and flash:\n\n * {remarks}\n", issues.trim_end()),
        }
    };
    cx.out.verbatim("txt", text.as_bytes());
    Ok(HostOutcome::Done)
}

fn malloc_stats<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    let text = match cx.shared().env.allocator() {
        None => "Stats not supported for the current allocator\n".to_string(),
        Some((name, m)) => {
            let slab = storage::slab::usage();
            format!(
                "{name}\nallocated: {}\nactive: {}\nresident: {}\nslab spans: {}\nslab objects: {}\n",
                m.allocated, m.active, m.resident, slab.span_bytes, slab.object_bytes
            )
        }
    };
    cx.out.verbatim("txt", text.as_bytes());
    Ok(HostOutcome::Done)
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("memory|doctor", doctor::<E>),
        ("memory|help", |cx| cx.help()),
        ("memory|malloc-stats", malloc_stats::<E>),
        ("memory|purge", |cx| {
            cx.shared().env.purge_allocator();
            cx.shared().process.forget();
            cx.ok()
        }),
        ("memory|stats", stats::<E>),
    ]
}
