//! Graphs: written in their home, and sent as changes.

use super::World;

/// Two regions with a graph of 2,000 nodes. Each takes itself for its home, as after a change of `region-home` that one has missed.
fn world() -> World {
    let mut world = World::new(2);
    (0..2).for_each(|at| world.runner(at).settings.region_homes = vec![(b"g*".to_vec(), format!("r{at}"))]);
    world.run(0, "GRAPH.QUERY g 'UNWIND range(1, 2000) AS i CREATE ({i: i, r: rand()})'");
    assert!(bytes_to_settle(&mut world) > 20_000);
    world
}

fn bytes_to_settle(world: &mut World) -> usize {
    world.settle("graphs");
    std::mem::take(&mut world.sent_bytes)
}

#[test]
fn small_changes_of_a_large_graph_send_little() {
    let mut world = world();
    for line in [
        "PEXPIRE g 100000",
        "GRAPH.QUERY g 'CREATE INDEX ON :P(r)'",
        "GRAPH.QUERY g 'MATCH (n {i: 7}) DELETE n'",
    ] {
        world.run(0, line);
        world.run(0, "GRAPH.QUERY g 'CREATE (:P {r: rand()})'");
        assert!((1..1000).contains(&bytes_to_settle(&mut world)), "{line}");
    }
    for line in ["GRAPH.QUERY g 'MATCH (n) SET n.r = rand()'", "GRAPH.COPY g g2", "RENAME g g3"] {
        world.run(0, line);
        assert!(bytes_to_settle(&mut world) > 20_000, "{line}");
    }
}

#[test]
fn a_graph_without_a_home_is_read_and_not_written() {
    let mut world = world();
    world.run(0, "GRAPH.COPY g other");
    assert!(world.run(0, "GRAPH.QUERY other CREATE()").starts_with("-ERR With regions a graph needs a home"));
    assert!(world.run(0, "GRAPH.QUERY other 'MATCH (n) RETURN count(n)'").contains(":2000\r"));
}

#[test]
fn of_two_homes_the_later_write_stays() {
    let mut world = world();
    world.run(1, "GRAPH.QUERY g1 CREATE()");
    world.run(0, "GRAPH.QUERY g1 CREATE(),()");
    world.flow(1, 0);
    world.settle("two homes");
    assert!(world.run(1, "GRAPH.RO_QUERY g1 'MATCH (n) RETURN count(n)'").contains(":2\r"));
}

#[test]
fn regions_and_replicas_agree_whatever_happens_to_the_key_between_changes() {
    const FILL: &str = "GRAPH.QUERY {g}a 'UNWIND range(1, 600) AS i CREATE ({id: randomUUID()})'";
    const OTHERS: [&str; 10] = [
        FILL,
        FILL,
        "DEL {g}a",
        "FLUSHALL",
        "RENAME {g}a {g}b",
        "RENAME {g}b {g}a",
        "PEXPIRE {g}a 3",
        "PERSIST {g}a",
        "SET {g}a 1 PX 9",
        "SADD {g}a 1",
    ];
    let (mut world, mut rng) = (World::new(3), crate::Rng::new(7));
    (0..3).for_each(|at| world.runner(at).settings.region_homes = vec![(b"*".to_vec(), format!("r{at}"))]);
    for round in 0..30 {
        ["FLUSHALL", FILL].into_iter().for_each(|line| _ = world.run(0, line));
        world.settle("filled");
        for _ in 0..20 {
            let at = rng.below(6).saturating_sub(3) as usize;
            match rng.below(5) {
                0 => _ = world.run(at, OTHERS[rng.below(10) as usize]),
                1 | 2 => _ = world.run(at, "GRAPH.QUERY {g}a 'CREATE ({r: rand()})'"),
                _ => _ = world.flow(at, (at + 1 + rng.below(2) as usize) % 3),
            }
        }
        world.settle(&format!("round {round}"));
    }
    assert!(world.ended > 0, "all changes have fitted");
}

#[test]
fn a_vector_index_is_built_in_the_home_alone_and_later_vectors_are_sent_as_changes() {
    let mut world = world();
    let add = |count| {
        format!("GRAPH.QUERY g 'UNWIND range(1, {count}) AS i CREATE (:P {{v: vecf32([rand(), i])}})'")
    };
    world.run(0, &add(3000));
    bytes_to_settle(&mut world);
    let index =
        "CREATE VECTOR INDEX FOR (p:P) ON (p.v) OPTIONS {dimension: 2, similarityFunction: 'euclidean'}";
    assert!(world.run(0, &format!("GRAPH.QUERY g \"{index}\"")).contains("Indices created: 1"));
    assert!(bytes_to_settle(&mut world) > 100_000);
    world.run(0, &add(100));
    assert!((1..10_000).contains(&bytes_to_settle(&mut world)));
    assert_eq!(world.ended, 1);
}
