//! Regions that start from older files or none, with values of all types.

use super::histories::{history, seeds, world_for};
use super::manual::VALUES;
use super::{Node, Progress, World, region};
use crate::regions::SlotSet;
use crate::regions::resync::{self, Encoder, Next};
use proto::Slot;

impl World {
    /// Lets two regions resync a slot, so that the first can send batches. Returns whether one has acted.
    pub(super) fn connect(&mut self, from: usize, to: usize, slot: Slot) -> bool {
        if !self.regions(from).has_writers() {
            let positions = self.regions(to).positions(slot, region(from)).unwrap();
            self.links.entry((from, to, slot)).or_insert_with(|| Progress::new(positions));
            return false;
        }
        if !self.regions(to).awaiting_resync(region(from), &[slot].into_iter().collect()).is_empty() {
            self.links.remove(&(from, to, slot));
        }
        let mut has_acted = false;
        while !self.links.contains_key(&(from, to, slot))
            && self.step(from, to, slot) | self.step(to, from, slot)
        {
            has_acted = true;
        }
        has_acted
    }

    fn step(&mut self, from: usize, to: usize, slot: Slot) -> bool {
        let mark = self.regions(from).mark(slot, region(to));
        let theirs = self.regions(to).positions(slot, region(from)).unwrap();
        let engine = &self.sites[from].primary.runner.engine;
        let guard = engine.keyspace.lock_wait(slot);
        let next =
            resync::next(engine, self.regions(from), &guard, (region(to), mark, &theirs), true).unwrap();
        let (scale, mut commands) = (engine.keyspace.scale(), Vec::new());
        drop(guard);
        let encoder = Encoder { receiver_id: (to as u64).to_be_bytes(), sender: region(from), scale };
        match next {
            Next::Send(progress) => _ = self.links.entry((from, to, slot)).or_insert(progress),
            Next::Resync(bytes) => _ = encoder.resync(slot, &bytes, &mut commands),
            Next::Stop => encoder.stop(slot, &mut commands),
            Next::Ask => return true,
            Next::Wait | Next::Later => {}
        }
        self.sites[from].replicate();
        let (mut rest, mut reply) = (&commands[..], String::new());
        while let Some((command, end)) = proto::resp::decode(rest).unwrap() {
            let args = Vec::from_iter(command.as_list().unwrap().iter().map(|arg| arg.as_bytes().unwrap()));
            (reply, rest) = (self.runner(to).run_args(&args), &rest[end..]);
            assert!(!reply.starts_with('-'), "{reply}");
        }
        reply == ":1\r\n"
    }

    /// The length of a region's log now.
    pub(super) fn save(&mut self, at: usize) -> usize {
        self.sites[at].replicate();
        self.sites[at].log.len()
    }

    /// Both nodes of a region start from the first commands of its log.
    pub(super) fn restore(&mut self, at: usize, length: usize) {
        let count = self.sites.len();
        self.sites[at].primary.stream.regions.take_written(
            region((at + 1) % count),
            &SlotSet::all(),
            &mut self.used,
        );
        let site = &mut self.sites[at];
        site.log.truncate(length);
        for node in [&mut site.primary, &mut site.replica] {
            let mut next = Node::new(at, count);
            next.runner.now_ms = node.runner.now_ms;
            next.replay(&site.log);
            next.stream.commands.lock().unwrap().clear();
            *node = next;
        }
        self.links.retain(|(from, to, _), _| *from != at && *to != at);
        self.ended += 1;
    }

    fn stopped(&self, at: usize, other: usize) -> usize {
        self.regions(at).stopped_slots(region(other), &SlotSet::all()).len()
    }
}

#[test]
fn a_region_that_starts_empty_gets_values_of_all_types_back() {
    for value in VALUES {
        let mut world = World::new(2);
        world.run(0, value.make);
        world.run(0, "PEXPIRE k 100000");
        world.settle("");
        let before = world.sites[0].primary.digests();
        world.restore(0, 0);
        world.settle(value.make);
        assert_eq!((world.sites[0].primary.digests(), world.regions(0).full_resyncs()), (before, 1));
    }
}

#[test]
fn so_it_does_with_values_that_are_older_than_the_regions() {
    for value in VALUES {
        let (mut world, slot) = (World::new(2), Slot::of_key(b"k"));
        for site in &mut world.sites {
            site.primary.stream.regions.set_registry(None);
            site.primary.runner.run(value.make);
        }
        world.set_writers(true);
        let (before, Node { runner, stream }) = (world.sites[1].primary.digests(), &world.sites[1].primary);
        assert!(resync::settle_older_keys(
            &runner.engine,
            &stream.regions,
            &runner.engine.keyspace.lock_wait(slot)
        ));
        world.restore(0, 0);
        world.settle(value.make);
        assert_eq!(world.sites[0].primary.digests(), before, "{}", value.make);
    }
}

#[test]
fn what_a_restored_region_has_made_meanwhile_stays() {
    for value in VALUES {
        let mut world = World::new(2);
        world.run(1, "SET {k}lost 1");
        world.settle("");
        world.restore(0, 0);
        world.run(0, value.make);
        let made = world.sites[0].primary.digests();
        world.settle(value.make);
        let all = world.sites[1].primary.digests();
        assert_eq!((all.len(), all.get("k")), (2, made.get("k")), "{}", value.make);
    }
}

#[test]
fn a_graph_comes_back_and_one_that_was_made_meanwhile_stays() {
    let mut world = World::new(2);
    let homes = vec![(b"*".to_vec(), "r0".to_string())];
    world.runner(0).settings.region_homes.clone_from(&homes);
    world.run(0, "GRAPH.QUERY {g}lost 'UNWIND range(1, 2000) AS i CREATE ({i: i})'");
    world.settle("");
    world.restore(0, 0);
    world.runner(0).settings.region_homes = homes;
    world.run(0, "GRAPH.QUERY {g}new 'CREATE ({i: 1})'");
    world.settle("");
    world.run(0, "GRAPH.QUERY {g}lost 'CREATE ({i: 0})'");
    world.settle("");
    assert!(world.run(1, "GRAPH.RO_QUERY {g}lost 'MATCH (n) RETURN count(n)'").contains(":2001"));
    assert_eq!(world.run(1, "DBSIZE"), ":2\r\n");
}

#[test]
fn regions_that_have_settled_different_pasts_keep_both_until_one_yields() {
    for (yields, stays) in [(0, 1), (1, 0)] {
        let mut world = World::new(2);
        world.run(0, "SADD k old");
        world.settle("");
        let files = [0, 1].map(|at| world.save(at));
        world.run(0, "SADD k first");
        world.settle("");
        let first_past = world.sites[0].log.clone();
        world.restore(0, files[0]);
        world.restore(1, files[1]);
        world.run(1, "SADD k second");
        world.settle("");
        world.sites[0].log = first_past;
        world.restore(0, usize::MAX);

        (0..3).for_each(|_| _ = world.flow(0, 1) | world.flow(1, 0));
        assert_eq!([world.stopped(0, 1), world.stopped(1, 0)], [1, 1]);
        let members = [0, 1].map(|at| world.run(at, "SORT k ALPHA"));
        assert!(members[0].contains("first") && members[1].contains("second"), "{members:?}");
        assert_eq!(world.regions(yields).yield_to(region(stays), &SlotSet::all()), 1);
        world.settle("");
        assert_eq!(world.run(yields, "SORT k ALPHA"), members[stays]);
        assert_eq!([world.stopped(0, 1), world.stopped(1, 0)], [0, 0]);
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_and_their_replicas_agree_after_restores() {
    let mut full_resyncs = 0;
    for seed in seeds() {
        let mut world = world_for(seed);
        history(&mut world, seed, true);
        assert_eq!(world.unsettled(), 0, "REGIONS_SEED={seed}");
        full_resyncs += world.regions(0).full_resyncs();
    }
    assert!(full_resyncs >= seeds().count() as u64 / 10);
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_agree_before_and_after_they_get_writers() {
    for seed in seeds() {
        let mut world = world_for(seed);
        world.set_writers(false);
        history(&mut world, seed, false);
        world.run(0, "INCRBY {a}count 1");
        world.run(1, "INCRBY {a}count 10");
        world.flow(0, 2);
        world.set_writers(true);
        world.links.clear();
        world.run(0, "INCRBY {a}count 100");
        world.settle(&format!("REGIONS_SEED={seed}"));
        assert_eq!(world.run(2, "GET {a}count"), "$3\r\n111\r\n");
        assert_eq!([0, 1, 2].map(|at| world.regions(at).full_resyncs()), [0; 3]);
    }
}

#[test]
fn a_restored_region_that_empties_a_range_spares_what_lies_outside() {
    for (first, later, removal, question) in [
        ("ZADD k 1 old", "ZADD k 1000 new", "ZREMRANGEBYSCORE k 0 10", "ZCARD k"),
        ("ARSET k 1 old", "ARSET k 1000 new", "ARDELRANGE k 0 10", "ARCOUNT k"),
    ] {
        let mut world = World::new(2);
        world.run(0, first);
        world.settle("");
        let file = world.save(0);
        world.run(1, later);
        world.settle("");
        world.restore(0, file);
        assert_eq!(world.run(0, removal), ":1\r\n");
        world.settle(removal);
        assert_eq!(world.run(1, question), ":1\r\n", "{removal}");
    }
}

#[test]
fn a_restored_region_pushes_behind_what_it_has_lost() {
    let mut world = World::new(2);
    world.run(0, "RPUSH l a");
    let file = world.save(0);
    world.settle("");
    world.run(0, "RPUSH l b");
    world.settle("");
    world.restore(0, file);
    world.run(0, "RPUSH l c");
    world.settle("");
    assert_eq!(world.run(1, "LINDEX l -1"), "$1\r\nc\r\n");
}

#[test]
fn a_new_time_in_a_restored_region_keeps_the_value_that_it_has_lost() {
    for is_settled in [false, true] {
        for (later, own, value) in [
            ("HSET k f 7", "PING", "7"),
            ("HINCRBY k f 2", "HINCRBY k f 4", "7"),
            ("HSET k f 2", "HSET k f 7", "7"),
        ] {
            let mut world = World::new(2);
            world.run(0, "HSET k f 1");
            if is_settled {
                world.settle("");
            }
            let file = world.save(0);
            world.settle("");
            world.run(1, later);
            world.settle("");
            world.restore(0, file);
            world.run(0, own);
            world.run(0, "HEXPIRE k 900 FIELDS 1 f");
            world.settle(later);
            assert_eq!(world.run(1, "HGET k f"), format!("$1\r\n{value}\r\n"), "{later}, {is_settled}");
            assert_eq!(world.run(1, "HTTL k FIELDS 1 f"), "*1\r\n:900\r\n");
        }
    }
}

#[test]
fn a_region_that_writes_before_its_resync_gives_no_id_of_a_stream_twice() {
    let mut world = World::new(2);
    world.run(0, "XADD x 5-* f a");
    let file = world.save(0);
    world.run(0, "XADD x 5-* f b");
    world.settle("");
    world.restore(0, file);
    world.regions(0).note_unsure();
    world.run(0, "XADD x 5-* f c");
    world.settle("");
    assert_eq!([world.run(1, "XLEN x"), world.run(0, "XADD x 6-* f d")], [":3\r\n", "$3\r\n6-0\r\n"]);
}

#[test]
fn a_new_retention_in_a_restored_region_keeps_the_samples_that_it_has_lost() {
    let mut world = World::new(2);
    world.run(0, "TS.ADD k 1 1");
    world.settle("");
    let file = world.save(0);
    world.run(1, "TS.ADD k 2 1");
    world.settle("");
    world.restore(0, file);
    world.run(0, "TS.ALTER k RETENTION 1000");
    world.settle("");
    assert!(world.run(1, "TS.RANGE k - +").starts_with("*2\r\n"));
}
