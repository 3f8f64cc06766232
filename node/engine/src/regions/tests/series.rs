//! Time series in regions.

use super::histories::{pick, seeds, world_for};
use super::{Node, World};
use crate::Rng;

// K is a key, and N a number.
const WRITES: &[&str] = &[
    "TS.ADD K N N DUPLICATE_POLICY SUM LABELS n N",
    "TS.ADD K N N",
    "TS.ADD K N NaN",
    "TS.MADD a N 0.1 b N 1e308 a N N",
    "TS.INCRBY K 1 TIMESTAMP N",
    "TS.DEL K N N",
    "TS.DEL K N +",
    "TS.ALTER K IGNORE 2 5 LABELS m N",
    "TS.CREATE K",
    "DEL K",
    "RENAME K K",
];
const RULES: &[&str] =
    &["TS.CREATERULE a b AGGREGATION avg 4", "TS.CREATERULE K K AGGREGATION twa 3", "TS.DELETERULE K K"];
const RETENTIONS: &[&str] = &[
    "TS.ALTER K RETENTION N",
    "TS.ALTER K RETENTION 3",
    "TS.ALTER K RETENTION 0",
    "TS.ADD K N 1 RETENTION 5 LABELS r N",
    "TS.ADD K N N RETENTION 6 ON_DUPLICATE MAX",
    "TS.MADD K N N K N N K N N",
    "TS.DEL K N +",
];
const OF_KEYS: &[&str] = &["PEXPIRE K N", "PERSIST K", "COPY K K REPLACE", "SET K N"];

/// Commands in the first regions, while links work now and then. One writer must end with what a server alone has.
fn agree(commands: &[&str], writers: u64) {
    for seed in seeds().step_by(3) {
        let (mut world, mut steps) = (world_for(seed), format!("REGIONS_SEED={seed}"));
        let mut alone = (writers == 1).then(|| Node::new(0, 1));
        let rng = &mut Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) << 1);
        for _ in 0..10 + rng.below(50) {
            let (pattern, at, from) =
                (*pick(rng, commands), rng.below(writers) as usize, rng.below(3) as usize);
            let word = |word: &str| match word {
                "K" => pick(rng, &["a", "a", "a", "b", "b", "c"]).to_string(),
                "N" => rng.below(20).to_string(),
                word => word.into(),
            };
            let line = Vec::from_iter(pattern.split(' ').map(word)).join(" ");
            let (to, batches) = ((from + 1 + rng.below(2) as usize) % 3, rng.below(9) as usize);
            world.run(at, &line);
            alone.iter_mut().for_each(|alone| _ = alone.runner.run(&line));
            world.flow_up_to(from, to, batches);
            steps += &format!("\n{line} in {at}; {batches} from {from} to {to}");
            match rng.below(30) {
                0 | 1 => {
                    steps += "; settled";
                    world.settle(&steps);
                }
                2 => {
                    steps += &format!("; failover in {to}");
                    world.fail_over(to);
                }
                _ => {}
            }
        }
        world.settle(&steps);
        assert_eq!(world.unsettled(), 0, "{steps}");
        alone.inspect(|alone| assert_eq!(world.sites[0].primary.digests(), alone.digests(), "{steps}"));
    }
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_that_write_one_series_agree() {
    agree(&[WRITES, RULES, RETENTIONS, OF_KEYS].concat(), 3);
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_that_change_retentions_and_delete_the_newest_samples_agree() {
    agree(&[RETENTIONS, &RULES[..1]].concat(), 3);
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_that_empty_a_series_which_another_has_deleted_agree() {
    let emptying =
        ["DEL K", "TS.DEL K - +", "TS.ALTER K LABELS", "TS.ALTER K RETENTION 0", "TS.DELETERULE a b"];
    agree(&[&emptying, &["TS.ADD K N N", "TS.MADD a N N b N N", RULES[0], RETENTIONS[1]][..]].concat(), 3);
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn regions_that_follow_one_writer_take_no_sample_from_it() {
    agree(&[WRITES, RULES, RETENTIONS, RETENTIONS].concat(), 1);
}

#[test]
fn a_series_that_outlives_its_deletion_gets_the_labels_of_its_next_sample() {
    let (mut world, add) = (World::new(2), |time| format!("TS.ADD a {time} 1 RETENTION 5 LABELS x 1"));
    world.run(0, &add(1));
    world.settle("created");
    world.run(0, &add(2));
    world.run(1, "DEL a");
    world.settle("deleted");
    world.run(0, &add(9));
    world.settle("added");
    assert_eq!(world.run(1, "TS.QUERYINDEX x=1"), "*1\r\n$1\r\na\r\n");
    assert_eq!(world.run(1, "TS.RANGE a - +"), "*1\r\n*2\r\n:9\r\n+1\r\n");
}

#[test]
fn a_series_that_outlives_its_deletion_goes_with_its_last_sample() {
    let mut world = World::new(2);
    world.run(0, "TS.CREATE a");
    world.settle("created");
    world.run(0, "TS.ADD a 1 1");
    world.run(1, "DEL a");
    world.settle("deleted");
    assert_eq!([world.run(1, "TS.DEL a - +"), world.run(1, "EXISTS a")], [":1\r\n", ":0\r\n"]);
    world.settle("emptied");
}

#[test]
fn a_sample_that_the_retention_passes_costs_the_receivers_replicas_no_whole_series() {
    let mut world = World::new(2);
    for line in ["TS.ADD a 1 1 RETENTION 5", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 10"] {
        world.run(0, line);
    }
    world.settle("created");
    (0..2).for_each(|_| _ = world.run(0, "TS.INCRBY a 1 TIMESTAMP 9"));
    world.flow(0, 1);
    let stream = world.sites[1].primary.stream.commands.lock().unwrap().concat().escape_ascii().to_string();
    assert!(stream.contains("TS.ADD") && !stream.contains("RESTORE"), "{stream}");
}

#[test]
fn samples_merge_by_their_time_and_count_in_the_open_bucket() {
    let mut world = World::new(2);
    for line in ["TS.CREATE a LABELS x 1", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 10"] {
        world.run(0, line);
    }
    world.settle("created");
    world.run(0, "TS.MADD a 1 1 a 3 100");
    world.wait(5);
    world.run(1, "TS.MADD a 2 2 a 3 4");
    world.settle("added");
    world.run(1, "TS.ADD a 10 0");
    world.settle("closed");
    assert_eq!(world.run(0, "TS.GET b"), "*2\r\n:0\r\n+7\r\n");
    assert_eq!(world.run(1, "TS.QUERYINDEX x=1"), "*1\r\n$1\r\na\r\n");
}
