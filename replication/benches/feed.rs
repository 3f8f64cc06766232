//! Appending to the feed from 1 to 8 threads, with the backlog on and without readers: each unit by itself, and in batches through stages.

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use proto::resp::encode_command;
use proto::{Offset, Slot};
use replication::feed::Feed;
use std::sync::Barrier;
use std::time::{Duration, Instant};

fn unit() -> Vec<u8> {
    let mut out = Vec::new();
    encode_command(&[b"SET".as_slice(), b"key:000000123456", &[b'x'; 64]], &mut out);
    out
}

/// Time that `threads` take to append `each` units apiece.
fn run(feed: &Feed, unit: &[u8], threads: usize, each: u64, is_staged: bool) -> Duration {
    const BATCH: u64 = 100;
    let barrier = Barrier::new(threads + 1);
    std::thread::scope(|s| {
        for thread in 0..threads {
            let barrier = &barrier;
            s.spawn(move || {
                let (slot, ops) = (Slot::new(thread as u16), [(0u16, unit)]);
                barrier.wait();
                for count in 1..=each {
                    match is_staged {
                        true => _ = feed.stage(thread, slot, ops.as_slice()),
                        false => _ = feed.append(slot, ops.as_slice()),
                    }
                    if is_staged && count % BATCH == 0 {
                        feed.commit(thread);
                    }
                }
            });
        }
        barrier.wait();
        Instant::now()
    })
    .elapsed()
}

fn append(c: &mut Criterion) {
    let unit = unit();
    let mut group = c.benchmark_group("feed append");
    group.throughput(Throughput::Elements(1));
    for (threads, is_staged) in
        [1, 2, 4, 8].into_iter().flat_map(|threads| [(threads, false), (threads, true)])
    {
        let feed = Feed::new(Offset(0), 1 << 20).with_stages(threads);
        feed.turn_backlog_on();
        group.bench_function(format!("{threads} threads{}", if is_staged { ", staged" } else { "" }), |b| {
            b.iter_custom(|n| run(&feed, &unit, threads, n.div_ceil(threads as u64), is_staged))
        });
    }
    group.finish();
}

criterion_group! {
    name = benches;
    config = Criterion::default()
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .sample_size(20);
    targets = append
}
criterion_main!(benches);
