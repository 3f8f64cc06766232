//! What indexes cost: many of them, and under `maxmemory`.

use crate::settings::EvictionPolicy;
use crate::testing::Runner;

#[test]
fn new_indexes_share_one_walk_and_a_later_one_misses_nothing() {
    let mut r = Runner::hot();
    (0..1000).for_each(|n| drop(r.run(&format!("HSET {}:{n} n 1", n % 50))));
    (1..50).for_each(|n| drop(r.run(&format!("FT.CREATE i{n} PREFIX 1 {n}: SCHEMA n NUMERIC"))));
    (0..15).for_each(|_| assert!(r.fill_indexes()));
    r.run("FT.CREATE late SCHEMA n NUMERIC");
    let steps = (0..).take_while(|_| r.fill_indexes()).count();
    assert!(steps < 60, "two walks have 32 steps each, not {steps}");
    for index in r.engine.search.all().iter() {
        assert_eq!(index.current().documents(), if index.name == b"late" { 1000 } else { 20 });
    }
}

#[test]
fn an_indexed_cache_keeps_a_steady_number_of_keys() {
    // An empty keyspace takes 1.2 MB.
    const LIMIT: u64 = 1_700_000;
    let vector = |algorithm| format!("VECTOR {algorithm} 6 TYPE UINT8 DIM 64 DISTANCE_METRIC L2");
    for kind in ["TEXT", "TAG", "NUMERIC", &vector("FLAT"), &vector("HNSW")] {
        let (mut r, mut sizes) = (Runner::hot(), Vec::new());
        (r.settings.maxmemory, r.settings.maxmemory_policy) = (LIMIT, EvictionPolicy::AllKeysRandom);
        r.run(&format!("FT.CREATE i SCHEMA f {kind}"));
        while r.fill_indexes() {}
        for n in 0..6000 {
            assert_eq!(r.run(&format!("HSET k{n} f {n:064}")), ":1\r\n", "{kind}");
            let used = r.engine.keyspace.used_bytes() + r.engine.search.bytes() as u64;
            assert!(used < LIMIT * 13 / 10, "{kind}: {used} bytes");
            sizes.extend(Some(r.engine.keyspace.len(0)).filter(|len| *len <= n));
        }
        let (least, most) = (*sizes.iter().min().unwrap(), *sizes.iter().max().unwrap());
        assert!(least > 300 && 10 * least > 8 * most, "{kind}: {least} to {most}");
        assert_eq!(r.engine.search.all()[0].current().documents() as u64, r.engine.keyspace.len(0));
        r.run("FT.DROPINDEX i");
        assert_eq!(r.engine.search.room(), Default::default());
    }
}
