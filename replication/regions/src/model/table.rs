//! What happens when two regions write at once, row by row.

use super::world::{World, region};
use crate::{Cursor, Refusal, RegionSet};
use proto::WallMs;

/// What was written before, what one region writes, what another writes later without having seen it, and what `k` is then.
/// `WAIT` lets 100 ms pass.
const ROWS: &[(&str, &str, &str, &str)] = &[
    ("", "SET k a", "SET k b", "b"),
    ("SET k 10", "INCRBY k 7", "INCRBY k 3", "20"),
    ("", "INCRBY k 1.5", "INCRBY k -0.25", "1.25"),
    ("INCRBY k 1", "SET k 100", "INCRBY k 5", "105"),
    ("INCRBY k 1", "INCRBY k 5", "SET k 100", "105"),
    ("", "SET k text", "INCRBY k 5", "text"),
    ("SET k a", "DEL k", "SET k b", "b"),
    ("SET k a", "SET k b", "DEL k", "b"),
    ("SET k a", "DEL k", "SET other b", "-"),
    ("SET k 10", "DEL k", "INCRBY k 5", "5"),
    ("INCRBY k 10", "INCRBY k 5", "DEL k", "5"),
    ("SET k abcd", "SETRANGE k 0 P", "SETRANGE k 2 Q", "PbQd"),
    ("SET k ab", "SETRANGE k 3 P", "SETRANGE k 2 Q", "abQP"),
    ("SET k abcd", "SETRANGE k 1 PP", "SETRANGE k 2 QQ", "aPQQ"),
    ("", "SETBIT k 1 1", "SETBIT k 7 1", "A"),
    ("SET k abcd", "SET k wxyz", "SETRANGE k 1 P", "wPyz"),
    ("SET k abcd", "SETRANGE k 1 P", "SET k wxyz", "wPyz"),
    ("SET k abcd; SETRANGE k 1 P", "SET k wxyz", "SET other b", "wxyz"),
    ("SET k abcd; SETRANGE k 1 P", "SETRANGE k 0 Q", "DEL k", "Q"),
    ("SET k abcd", "DEL k; SETRANGE k 0 P", "SETRANGE k 1 Q", "PQ"),
    ("SET k abcd", "SETRANGE k 1 P; SET k wxyz", "DEL k", "wxyz"),
    ("SET k a; SETRANGE k 1 b; EXPIREAT k 50", "PERSIST k", "WAIT", "ab"),
    ("SET k ab; EXPIREAT k 50", "SET k cd; SETRANGE k 1 XY; SET k ef", "WAIT", "ef"),
    ("SET k ab; EXPIREAT k 50", "PERSIST k; SETRANGE k 1 XY", "WAIT", "aXY"),
    ("", "SADD k m", "SETRANGE k 0 v", "v"),
    ("", "SETRANGE k 0 v", "SADD k m", "m"),
    ("SET k a", "EXPIREAT k 9000", "EXPIREAT k 5000", "a until 5000"),
    ("SET k a; EXPIREAT k 9000", "EXPIREAT k 5000", "PERSIST k", "a"),
    ("SET k a; EXPIREAT k 50", "EXPIREAT k 5000", "WAIT", "a until 5000"),
    ("SET k a PXAT 50", "EXPIREAT k 5000", "WAIT", "a until 5000"),
    ("SET k a; EXPIREAT k 50", "SET k b", "WAIT", "b"),
    ("INCRBY k 4; EXPIREAT k 50", "PERSIST k", "WAIT", "4"),
    ("INCRBY k 4; EXPIREAT k 50", "PERSIST k", "WAIT; INCRBY k 1", "5"),
    ("HSET k f 1; HINCRBY k g 2; EXPIREAT k 50", "PERSIST k", "WAIT", "f=1 g=2"),
    ("SET k ab; EXPIREAT k 50", "PERSIST k", "WAIT; SETRANGE k 1 X", "aX"),
    ("SET k abc; EXPIREAT k 50", "PERSIST k; SETRANGE k 0 P", "WAIT; SETRANGE k 1 X", "PXc"),
    ("SET k ab; EXPIREAT k 50", "WAIT; SETRANGE k 1 X", "WAIT", "\\x00X"),
    ("SET k ab; EXPIREAT k 50", "WAIT; SETRANGE k 1 X; SETRANGE k 0 Y", "WAIT", "YX"),
    ("PFADD k a; EXPIREAT k 50", "PERSIST k", "WAIT; PFADD k b; PFADD k c", "#abc"),
    ("PFADD k a; EXPIREAT k 50", "SET other b", "WAIT; PFADD k b", "#b"),
    ("PFADD k a; EXPIREAT k 5000", "PERSIST k", "DEL k; PFADD k b", "#b"),
    ("BF.ADD k a; EXPIREAT k 50", "PERSIST k", "WAIT; BF.ADD k b; BF.ADD k c", "bits=#abc"),
    ("BF.ADD k a; EXPIREAT k 50", "SET other b", "WAIT; BF.ADD k b", "bits=#b"),
    ("HSET k f 100; HEXPIREAT k f 50", "HPERSIST k f", "WAIT; HINCRBY k f 3", "f=103"),
    ("HSET k f 100; HEXPIREAT k f 50", "HINCRBY k f 20; HEXPIREAT k f 5000", "WAIT", "f=120@5000"),
    ("HSET k f 100; HEXPIREAT k f 50", "HINCRBY k f 3; WAIT", "SET other b", "-"),
    ("HSET k f 1; EXPIREAT k 50", "SET other b", "WAIT; HSET k g 2", "g=2"),
    ("HSET k f 1; EXPIREAT k 5000", "DEL k", "HSET k g 2", "g=2 until 5000"),
    ("SADD k a; EXPIREAT k 5000", "SADD k b", "SREM k a", "b until 5000"),
    ("", "HSET k f 1; EXPIREAT k 5000", "HSET k g 2", "f=1 g=2 until 5000"),
    ("", "INCRBY k 1; EXPIREAT k 5000", "INCRBY k 1", "2 until 5000"),
    ("HSET k f 1; EXPIREAT k 5000", "DEL k; HSET k g 2", "SET other b", "g=2"),
    ("", "SADD k m", "SET k v", "v"),
    ("", "SET k v", "SADD k m; SADD k n", "m n"),
    ("SADD k a", "SET k v", "SET other b", "v"),
    ("SADD k a; SADD other b", "RENAME other k", "SADD k c", "b c"),
    ("SADD k a", "SADD k b", "FLUSHALL", "b"),
    ("SADD k m", "SREM k m; SADD k m", "SREM k m", "m"),
    ("SADD k m", "SREM k m", "SADD k m", "-"),
    ("", "HSET k f a", "HSET k f b", "f=b"),
    ("", "HSET k f a", "HSET k g b", "f=a g=b"),
    ("HSET k f a", "HSET k f b", "HDEL k f", "f=b"),
    ("HSET k f 10; HSET k g 1", "DEL k", "HINCRBY k f 2", "f=2"),
    ("HSET k f 10", "DEL k; HINCRBY k f 2", "SET other b", "f=2"),
    ("", "ZADD k 1 m", "ZADD k 2 m", "m=2"),
    ("ZADD k 1 m", "ZADD k 10 m", "ZINCRBY k 2 m", "m=12"),
    ("ZADD k 1 m", "ZREM k m", "ZINCRBY k 2 m", "m=2"),
    ("RPUSH k x", "RPUSH k a; RPUSH k b", "RPUSH k c; RPUSH k d", "x a b c d"),
    ("RPUSH k x", "LPUSH k a; LPUSH k b", "LPUSH k c; LPUSH k d", "d c b a x"),
    ("RPUSH k x", "RPUSH k a", "LPUSH k b", "b x a"),
    ("RPUSH k a; RPUSH k b", "LPOP k", "LPOP k", "b"),
    ("RPUSH k a; RPUSH k b", "LPUSH k x", "LSET k 1 c", "x a c"),
    ("RPUSH k a; RPUSH k b", "LPOP k", "LINSERT k 0 c", "c b"),
    ("RPUSH k a; RPUSH k b", "LPUSH k x; RPUSH k y", "LTRIM k 1", "x a y"),
    ("RPUSH k a; RPUSH k b", "RPOP k; RPUSH k c", "LSET k 1 d", "a d c"),
    ("RPUSH k a", "RPUSH k b", "DEL k", "b"),
];

pub fn run_lines(world: &mut World, at: u8, lines: &str) {
    for line in lines.split("; ").filter(|line| !line.is_empty()) {
        world.now_ms += if line == "WAIT" { 100 } else { 1 };
        if line == "WAIT" { world.expire(at) } else { world.run(at, line) }
    }
}

#[test]
fn a_new_time_does_not_bring_back_a_value_that_was_replaced_within_its_millisecond() {
    let mut world = World::new(2);
    world.use_writers(1);
    world.settle(true);
    world.run(0, "HSET k f first");
    world.flow(0, 1, RegionSet::default());
    world.run(0, "HSET k f second");
    run_lines(&mut world, 1, "HEXPIREAT k f 900");
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "f=second@900");
}

#[test]
fn every_row_holds_in_both_orders_with_and_without_records_and_writers() {
    for (before, first, second, expected) in ROWS {
        for variant in 0..8 {
            let (one, other, forgets) = (variant & 1, !variant & 1, variant & 2 != 0);
            let mut world = World::new(3);
            if variant & 4 != 0 {
                world.use_writers(1);
            }
            run_lines(&mut world, 2, before);
            world.settle(forgets);
            run_lines(&mut world, one, first);
            run_lines(&mut world, other, second);
            world.settle(true);
            let row = format!("{before} | {first} in {one} | {second} in {other}, variant {variant}");
            assert_eq!(world.agreed().text("k"), *expected, "{row}");
        }
    }
}

#[test]
fn a_write_behind_one_from_a_clock_that_is_ahead_wins() {
    let mut world = World::new(2);
    world.site(0).skew_ms = 600_000;
    world.run(0, "SET k first");
    world.send(0, 1, RegionSet::default(), usize::MAX);
    world.deliver(0, 1, false);
    world.run(1, "SET k second");
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "second");
}

#[test]
fn a_field_that_a_removal_has_not_seen_keeps_its_record_as_long_as_the_removal() {
    let mut world = World::new(2);
    world.run(0, "HSET k old 1");
    world.settle(true);
    run_lines(&mut world, 0, "DEL k");
    run_lines(&mut world, 1, "HSET k f 10");
    world.flow(1, 0, RegionSet::default());
    run_lines(&mut world, 1, "SET other 1");
    world.flow(0, 1, RegionSet::default());
    world.forget(1, usize::MAX);
    run_lines(&mut world, 1, "HINCRBY k f 1");
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "f=11");
}

#[test]
fn what_a_region_has_pushed_in_a_row_stays_in_a_row() {
    for (push, expected) in [("RPUSH", "a b c x y z"), ("LPUSH", "z y x c b a")] {
        let mut world = World::new(2);
        for (at, value) in [(0, "a"), (1, "x"), (0, "b"), (1, "y"), (0, "c"), (1, "z")] {
            run_lines(&mut world, at, &format!("{push} k {value}"));
        }
        world.settle(true);
        assert_eq!(world.agreed().text("k"), expected);
    }
}

#[test]
fn only_writes_that_have_not_seen_each_other_are_conflicts() {
    let mut world = World::new(2);
    for (at, forgets) in [(0, false), (1, false), (0, true), (1, true), (0, false)] {
        world.run(at, &format!("SET k {at}"));
        world.run(at, if forgets { "SADD other m" } else { "SET other v" });
        world.run(at, "DEL other");
        world.settle(forgets);
    }
    assert_eq!((world.counts.conflicts, world.counts.type_conflicts), (0, 0));
    world.run(0, "SET k a");
    world.run(1, "SET k b");
    world.settle(true);
    assert_eq!(world.counts.conflicts, 1);
}

#[test]
fn a_key_that_was_written_often_is_sent_once_and_leaves_no_record() {
    let mut world = World::new(2);
    (0..1000).for_each(|n| world.run(0, &format!("SET k {n}")));
    world.settle(true);
    // The value and its expiry time.
    assert_eq!((world.counts.records_sent, world.agreed().text("k")), (2, "999".into()));
    assert!(world.sites.values().all(|site| site.primary.slot.ledger.is_empty()));
}

#[test]
fn a_change_or_the_removal_of_a_large_collection_is_one_record() {
    let mut world = World::new(2);
    (0..1000).for_each(|n| world.run(0, &format!("SADD k {n}")));
    for line in ["SADD k new", "DEL k"] {
        world.settle(true);
        let before = world.counts.records_sent;
        world.run(1, line);
        world.settle(true);
        assert_eq!(world.counts.records_sent - before, 1, "{line}");
    }
    assert_eq!(world.agreed().text("k"), "-");
}

#[test]
fn batches_keep_to_their_size() {
    let mut world = World::new(2);
    (0..1000).for_each(|n| world.run(0, &format!("HSET k {n} {}", "v".repeat(100))));
    let (site, mut cursor) = (&world.sites[&0], Cursor::new(Default::default(), 1));
    let next = || {
        site.primary.slot.ledger.next_batch(
            &site.primary.maps,
            &site.members,
            &mut cursor,
            RegionSet::default(),
            1000,
        )
    };
    let batches: Vec<_> = std::iter::from_fn(next).collect();
    assert!(batches.iter().all(|batch| batch.records() <= 10));
    assert_eq!(batches.iter().map(|batch| batch.records()).sum::<usize>(), 1001);
    assert_eq!(batches.iter().position(|batch| batch.is_last()), Some(batches.len() - 1));
}

#[test]
fn changes_go_round_a_link_that_is_cut() {
    let mut world = World::new(3);
    world.run(0, "SET k a");
    world.flow(0, 1, RegionSet::default());
    world.flow(1, 2, RegionSet::default());
    assert_eq!(world.sites[&2].primary.maps.text("k"), "-");
    world.flow(1, 2, RegionSet::default().with(region(0)));
    assert_eq!(world.agreed().text("k"), "a");
}

#[test]
fn nothing_is_forgotten_while_a_region_is_away_and_not_given_up() {
    let mut world = World::new(3);
    world.run(2, "SET told 1");
    world.flow(2, 0, RegionSet::default());
    world.lose(2);
    world.run(1, "SET k a");
    world.settle(true);
    assert_eq!(world.counts.forgotten, 0);
    (0..2).for_each(|at| world.give_up(at, 2));
    world.settle(true);
    assert_eq!(world.agreed().text("told"), "1");
    assert!(world.sites.values().all(|site| site.primary.slot.ledger.is_empty()));
}

#[test]
fn batches_of_strangers_and_of_lost_regions_are_refused() {
    let mut world = World::new(2);
    world.run(1, "SET k a");
    let (sender, mut cursor) = (world.lose(1), Cursor::new(Default::default(), 1));
    let (ledger, maps) = (&sender.primary.slot.ledger, &sender.primary.maps);
    let batch = ledger.next_batch(maps, &sender.members, &mut cursor, RegionSet::default(), 1000).unwrap();
    world.site(0).members.others = RegionSet::default();
    for refusal in [Refusal::Unknown, Refusal::Lost] {
        let site = world.site(0);
        let copy = &mut site.primary;
        assert_eq!(copy.slot.ledger.receive(&mut copy.maps, &site.members, &batch, WallMs(0)), Err(refusal));
        assert!(copy.slot.ledger.is_empty() && copy.maps.0.is_empty());
        world.give_up(0, 1);
    }
}

/// Lets some links work, each once and in this order.
fn flow_all(world: &mut World, links: &[(u8, u8)]) {
    links.iter().for_each(|(from, to)| _ = world.flow(*from, *to, RegionSet::default()));
}

#[test]
fn a_prolonged_key_lives_although_the_region_where_it_expires_still_remembers_an_earlier_del() {
    let mut world = World::new(2);
    run_lines(&mut world, 0, "SADD k old; DEL k; SADD k m; EXPIREAT k 50");
    flow_all(&mut world, &[(0, 1), (1, 0)]);
    world.forget(0, usize::MAX);
    run_lines(&mut world, 0, "PERSIST k");
    run_lines(&mut world, 1, "WAIT");
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "m");
}

#[test]
fn a_key_that_is_made_anew_outlives_its_former_time_in_a_region_that_hears_only_of_its_items() {
    for (old, new, expected) in [
        ("HSET k f old", "HSET k f new", "f=new"),
        ("SADD k m", "SADD k m", "m"),
        ("INCRBY k 5", "INCRBY k 1", "1"),
    ] {
        let mut world = World::new(3);
        run_lines(&mut world, 1, &format!("{old}; EXPIREAT k 50"));
        world.settle(false);
        run_lines(&mut world, 1, "WAIT");
        (0..3).for_each(|at| world.expire(at));
        run_lines(&mut world, 1, new);
        // Region 2 has removed the old item itself, so it sends its record, with the new value in it.
        flow_all(&mut world, &[(1, 2), (2, 0)]);
        world.expire(0);
        world.settle(true);
        assert_eq!(world.agreed().text("k"), expected, "{new}");
    }
}

#[test]
fn a_restored_region_does_not_count_its_lost_increment_again_when_another_sends_it_back() {
    let mut world = World::new(3);
    run_lines(&mut world, 0, "INCRBY k 1");
    world.settle(true);
    let file = world.sites[&0].primary.clone();
    run_lines(&mut world, 0, "INCRBY k 10");
    // Region 2 sends nothing, so the report of region 1 does not show the loss. Only its record does.
    flow_all(&mut world, &[(0, 1)]);
    run_lines(&mut world, 1, "INCRBY k 100");
    world.restore(0, &file);
    world.has_loss = true;
    flow_all(&mut world, &[(1, 0)]);
    world.mend(0);
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "111");
}

#[test]
fn regions_agree_on_a_del_of_which_a_lost_region_has_sent_only_the_start() {
    let mut world = World::new(3);
    run_lines(&mut world, 2, "SADD k a; SADD k b; EXPIREAT k 5000");
    flow_all(&mut world, &[(2, 0), (2, 1), (0, 1), (1, 0), (0, 2), (1, 2), (2, 0), (2, 1), (0, 1), (1, 0)]);
    world.forget(1, usize::MAX);
    assert!(world.sites[&1].primary.slot.ledger.is_empty());
    run_lines(&mut world, 2, "DEL k");
    world.send(2, 1, RegionSet::default(), 1);
    world.deliver(2, 1, false);
    assert_eq!(world.sites[&1].primary.maps.text("k"), "-");
    world.lose(2);
    world.give_up(0, 2);
    world.give_up(1, 2);
    flow_all(&mut world, &[(1, 0)]);
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "a b until 5000");
}

#[test]
fn a_del_that_is_passed_on_for_a_lost_region_spares_what_that_region_had_not_seen() {
    let mut world = World::new(3);
    run_lines(&mut world, 2, "SADD k old");
    world.settle(true);
    run_lines(&mut world, 0, "SADD k unseen");
    flow_all(&mut world, &[(0, 1)]);
    run_lines(&mut world, 1, "SET other a");
    run_lines(&mut world, 2, "SET other b");
    flow_all(&mut world, &[(2, 0), (2, 1), (1, 0)]);
    run_lines(&mut world, 2, "DEL k");
    flow_all(&mut world, &[(2, 1)]);
    world.lose(2);
    world.give_up(0, 2);
    world.forget(0, usize::MAX);
    world.give_up(1, 2);
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "unseen");
}

#[test]
fn a_key_outlives_its_expiry_in_a_region_whose_clock_is_far_ahead() {
    for (lines, forgets) in [("SET k v", true), ("SET k v", false), ("SADD k v", true), ("SADD k v", false)] {
        let mut world = World::new(2);
        run_lines(&mut world, 0, &format!("{lines}; EXPIREAT k 20000"));
        world.settle(forgets);
        world.site(1).skew_ms = 30_000;
        world.expire(1);
        world.settle(true);
        assert_eq!(world.agreed().text("k"), "v until 20000");
    }
}

#[test]
fn the_sum_of_a_counter_loses_against_each_write_that_has_not_seen_it() {
    for (before, line, expected) in [
        ("INCRBY k 4", "DEL k", "-"),
        ("SET k 1; DEL k; INCRBY k 4", "DEL k", "-"),
        ("INCRBY k 4", "SET k 9", "9"),
        ("INCRBY k 4", "INCRBY k 1", "5"),
        ("ZINCRBY k 4 m", "DEL k", "-"),
    ] {
        let mut world = World::new(2);
        run_lines(&mut world, 1, before);
        world.settle(false);
        world.forget(0, usize::MAX);
        assert!(world.sites[&0].primary.slot.ledger.has_settled_counters());
        run_lines(&mut world, 1, line);
        world.now_ms += 100;
        world.write_sums(0, usize::MAX);
        world.settle(true);
        assert_eq!(world.agreed().text("k"), expected, "{before} | {line}");
    }
}

#[test]
fn regions_that_have_both_changed_many_items_come_to_their_last_batch() {
    let mut world = World::new(2);
    (0..100).for_each(|n| world.run((n % 2) as u8, &format!("ZINCRBY k 1 {}", n / 2)));
    let mut turn = |(from, to)| {
        world.send(from, to, RegionSet::default(), 100);
        world.deliver(from, to, false)
    };
    assert!(
        (0..500).any(|_| [(0, 1), (1, 0)].map(&mut turn) == [false; 2]),
        "they send each other the same for ever"
    );
    assert!(world.agreed().text("k").split(' ').all(|member| member.ends_with("=2")));
}

#[test]
fn an_evicted_key_comes_back_whole_when_it_changes_and_goes_everywhere_when_it_is_deleted() {
    for (before, there, here, expected) in [
        ("HSET k f 1; EXPIREAT k 5000", "HSET k g 2", "", "f=1 g=2 until 5000"),
        ("HSET k f 1", "", "HSET k g 2", "f=1 g=2"),
        ("HSET k f 1", "", "HSET k g 2; DEL k", "-"),
        ("SET k 100; EXPIREAT k 5000", "INCRBY k 1", "", "101 until 5000"),
        ("SET k 100", "", "INCRBY k 1", "101"),
        ("SET k abc", "", "SETRANGE k 1 X", "aXc"),
        ("RPUSH k a", "EXPIREAT k 5000", "", "a until 5000"),
        ("RPUSH k a", "DEL k; RPUSH k b", "", "b"),
        ("RPUSH k a", "", "SET k v", "v"),
    ] {
        let mut world = World::new(3);
        run_lines(&mut world, 0, before);
        world.settle(true);
        world.evict(1, "k");
        world.settle(true);
        assert_eq!([0, 1].map(|at| world.sites[&at].primary.maps.text("k") == "-"), [false, true]);
        run_lines(&mut world, 0, there);
        run_lines(&mut world, 1, here);
        world.settle(true);
        assert_eq!(world.agreed().text("k"), expected, "{before} | {there} | {here}");
    }
}

#[test]
fn an_evicted_string_has_the_ranges_and_the_expiry_time_of_others_when_it_is_recalled() {
    for forgets in [false, true] {
        let mut world = World::new(3);
        run_lines(&mut world, 0, "SET k abc PXAT 9000");
        world.settle(true);
        world.evict(1, "k");
        run_lines(&mut world, 0, "SETRANGE k 1 X; EXPIREAT k 5000");
        world.settle(forgets);
        assert_eq!(world.sites[&1].primary.maps.text("k"), "-");
        world.recall_all(1);
        world.settle(true);
        assert_eq!(world.agreed().text("k"), "aXc until 5000");
    }
}

#[test]
fn a_recall_that_nobody_answers_leaves_no_ranges_in_any_region() {
    let mut world = World::new(3);
    world.use_writers(0);
    run_lines(&mut world, 0, "SET k abc");
    world.settle(true);
    world.evict(1, "k");
    world.evict(2, "k");
    run_lines(&mut world, 0, "SETRANGE k 1 X");
    world.settle(false);
    world.lose(0);
    world.give_up(1, 0);
    world.give_up(2, 0);
    world.recall_all(1);
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "-");
}

#[test]
fn a_recall_takes_no_range_from_a_concurrent_removal() {
    for (from, to) in World::new(3).pairs() {
        let mut world = World::new(3);
        world.use_writers(0);
        run_lines(&mut world, 0, "SET k abc");
        world.settle(true);
        world.evict(1, "k");
        run_lines(&mut world, 0, "SETRANGE k 0 X");
        world.flow(0, 1, RegionSet::default());
        run_lines(&mut world, 2, "DEL k");
        world.recall_all(1);
        world.flow(from, to, RegionSet::default());
        world.settle(true);
        assert_eq!(world.agreed().text("k"), "X", "{from} to {to}");
    }
}

#[test]
fn a_recall_keeps_a_string_that_ranges_have_made_anew() {
    let mut world = World::new(2);
    run_lines(&mut world, 0, "SET k abc");
    world.settle(true);
    world.evict(1, "k");
    run_lines(&mut world, 0, "SET k def; DEL k; SETRANGE k 0 X");
    world.now_ms += 10;
    world.recall_all(1);
    world.settle(true);
    assert_eq!(world.agreed().text("k"), "X");
}

#[test]
fn what_a_region_that_has_lapsed_has_done_alone_is_kept() {
    for (before, there, expected) in [
        ("SET k a PXAT 9000", "SET k b PXAT 5000", "b until 5000"),
        ("SET k a PXAT 9000", "SET k b", "b"),
        ("HSET k f 1; EXPIREAT k 9000", "DEL k; HSET k g 2", "g=2"),
        ("SET k 100", "DEL k; INCRBY k 1", "1"),
        ("HSET k f 100; HSET k g 1", "HDEL k f; HINCRBY k f 1", "f=1 g=1"),
        // It expires in the other region meanwhile.
        ("SET k a PXAT 50", "PERSIST k", "a"),
        ("HSET k f 1; EXPIREAT k 50", "HSET k g 2; EXPIREAT k 5000", "f=1 g=2 until 5000"),
        ("SET k 10 PXAT 50", "INCRBY k 4; EXPIREAT k 5000", "14 until 5000"),
        ("RPUSH k a; EXPIREAT k 50", "RPUSH k b; EXPIREAT k 5000", "a b until 5000"),
    ] {
        let mut world = World::new(2);
        run_lines(&mut world, 0, before);
        world.settle(true);
        world.cut(RegionSet::default().with(region(1)));
        run_lines(&mut world, 1, there);
        run_lines(&mut world, 0, "WAIT; SET other 1");
        world.lapse(0, true);
        world.settle(true);
        world.cut(RegionSet::default());
        world.settle(true);
        assert_eq!((&*world.agreed().text("k"), world.counts.refills), (expected, 1), "{before} | {there}");
    }
}

#[test]
fn a_missing_first_part_is_noticed_after_as_many_parts_have_come_before() {
    let mut world = World::new(2);
    for (lines, is_dropped) in [("SET a 1; SET b 1", false), ("SET c 1; SET d 1", true)] {
        run_lines(&mut world, 0, lines);
        while world.send(0, 1, RegionSet::default(), 1) {}
        if is_dropped {
            world.drop_batch(0, 1);
        }
        while world.deliver(0, 1, false) {}
    }
    world.settle(true);
    assert_eq!(world.agreed().text("c"), "1");
}

#[test]
fn a_key_that_is_prolonged_elsewhere_comes_back_without_what_was_removed_from_it() {
    for (before, removal, expected) in [
        ("HSET k f 1; HSET k g 2", "HDEL k f", "g=2"),
        ("SADD k a; SADD k b", "SREM k a", "b"),
        ("RPUSH k a; RPUSH k b", "LPOP k", "b"),
    ] {
        let mut world = World::new(2);
        run_lines(&mut world, 0, &format!("{before}; EXPIREAT k 50"));
        world.settle(true);
        run_lines(&mut world, 0, "PERSIST k");
        run_lines(&mut world, 1, &format!("{removal}; WAIT; SET other 1"));
        world.settle(true);
        assert_eq!(world.agreed().text("k"), expected, "{removal}");
    }
}

#[test]
fn a_field_that_is_prolonged_keeps_its_increments_although_it_has_expired_elsewhere() {
    for variant in 0..8 {
        let (one, other) = (variant & 1, !variant & 1);
        let mut world = World::new(2);
        world.use_writers(1);
        run_lines(&mut world, one, "HSET k f 100; HEXPIREAT k f 50");
        world.settle(variant & 2 != 0);
        run_lines(&mut world, other, "HINCRBY k f 3");
        run_lines(&mut world, one, "HINCRBY k f 20; HEXPIREAT k f 5000");
        run_lines(&mut world, other, "WAIT");
        if variant & 4 != 0 {
            // The batches cross.
            world.send(one, other, RegionSet::default(), usize::MAX);
            world.send(other, one, RegionSet::default(), usize::MAX);
        }
        world.settle(true);
        assert_eq!(world.agreed().text("k"), "f=123@5000", "variant {variant}");
    }
}
