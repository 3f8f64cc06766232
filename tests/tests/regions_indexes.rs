//! Indexes in regions: their definitions reach all regions, and they find what was written elsewhere.

use tests::regions::{self, settle};
use tests::{Cluster, Server, eventually_or};

fn wait_for(server: &Server, line: &str, part: &str) {
    eventually_or(&format!("{line} has '{part}'"), || server.run(line).contains(part), || server.run(line));
}

fn indexes_are_shared(eu: &Server, us: &Server) {
    eu.client().ok("FT.CREATE before PREFIX 1 doc: SCHEMA title TEXT");
    eu.client().ok("HSET doc:1 title herring");
    regions::unite(&[eu, us]);
    wait_for(us, "FT.SEARCH before herring NOCONTENT", "doc:1");

    us.client().ok("FT.CREATE after PREFIX 1 doc: SCHEMA size NUMERIC");
    us.client().ok("HSET doc:2 title cod size 70");
    wait_for(eu, "FT.SEARCH after @size>50 NOCONTENT DIALECT 2", "doc:2");
    wait_for(eu, "FT.SEARCH before cod NOCONTENT", "doc:2");

    eu.client().ok("FT.ALTER after SCHEMA ADD title TEXT");
    eu.client().ok("FT.ALIASADD fish after");
    wait_for(us, "FT.SEARCH fish herring NOCONTENT", "doc:1");
    us.client().ok("FT.DROPINDEX before");
    eventually_or("the index is gone", || !eu.run("FT._LIST").contains("before"), || eu.run("FT._LIST"));
    eu.client().ok("DEL doc:1");
    settle(&[eu], 1);
    assert!(!us.run("FT.SEARCH fish herring NOCONTENT").contains("doc:1"));
}

#[test]
fn single_servers_share_their_indexes() {
    let [eu, us] = [(); 2].map(|()| Server::shoal(&["--save", ""]));
    indexes_are_shared(&eu, &us);
}

#[test]
fn clusters_share_their_indexes() {
    let [eu, us] = [(); 2].map(|()| Cluster::new().start());
    indexes_are_shared(&eu[0].server, &us[0].server);
}

#[test]
fn a_field_that_is_lost_against_another_region_is_a_conflict() {
    let [eu, us] = regions::start(&[]);
    eu.client().ok("FT.CREATE fish SCHEMA title TEXT");
    wait_for(&us, "FT._LIST", "fish");
    us.client().ok("FT.ALTER fish SCHEMA ADD size NUMERIC");
    wait_for(&eu, "FT.INFO fish", "size");
    assert_eq!([&eu, &us].map(|region| regions::status(region, "conflicts")), ["0", "0"]);

    // The change of `eu` may arrive before `us` has noted its own.
    us.client().ok("REGION PAUSE eu");
    us.client().ok("FT.ALTER fish SCHEMA ADD river TAG");
    eu.client().ok("FT.ALTER fish SCHEMA ADD ocean TAG");
    us.client().ok("REGION RESUME eu");
    let conflicts = || [&eu, &us].map(|region| region.run("REGION CONFLICTS")).concat();
    eventually_or("it is counted", || conflicts().contains("fish"), conflicts);
}
