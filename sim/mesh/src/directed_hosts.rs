//! Nodes at other addresses, twins and older folders, in the weather of many seeds. Each story fails with its rule taken out.

use super::plan::{Mutant, Plan, Profile};
use super::world::World;
use gossip::explain::Question;
use gossip::{Command, Event, FailoverMode, Mutation};

const SEEDS: u64 = 30;
const ALL: [usize; 6] = [0, 1, 2, 3, 4, 5];

/// Three shards of two nodes, with one seed. The node timeout is 300 ms.
fn six(seed: u64, mutation: Option<Mutation>) -> World {
    let weather = Plan::from_seed(Profile::D, seed);
    let plan = Plan {
        seed,
        mutant: mutation.map_or(Mutant::None, Mutant::Quorum),
        seeds: 1,
        has_fixed_voters: false,
        restart_us: (1000, 5000),
        delay_us: weather.delay_us,
        dup_per_mille: weather.dup_per_mille,
        fsync_us: weather.fsync_us,
        ..Plan::quiet(&[&[0, 1], &[2, 3], &[4, 5]], 6, &[0, 1, 2, 3, 4])
    };
    let mut world = World::new(&plan, false);
    world.pass(1500 + seed);
    world
}

fn holds_by(rules: &[Mutation], story: impl Fn(&mut World) -> bool) {
    let fails = |seed: &u64, mutation| {
        let mut world = six(*seed, mutation);
        !story(&mut world) || world.violation.is_some()
    };
    assert_eq!((0..SEEDS).find(|seed| fails(seed, None)), None, "this seed fails");
    for rule in rules {
        let seed = (0..SEEDS)
            .find(|seed| fails(seed, Some(*rule)))
            .unwrap_or_else(|| panic!("{rule:?} was not caught"));
        println!("{rule:?} caught by seed {seed}");
    }
}

impl World {
    fn start_twin(&mut self, of: usize) -> usize {
        let twin = self.add_node();
        (self.nodes[twin].id, self.nodes[twin].disk) = (self.nodes[of].id, self.nodes[of].disk.clone());
        self.start(twin);
        twin
    }
    fn finds(&self, at: usize, code: &str) -> bool {
        self.core(at)
            .explain(self.nodes[at].clock(self.now), &Question::All)
            .iter()
            .any(|found| found.code == code)
    }
    fn is_ready(&self, i: usize) -> bool {
        self.core(i).unready(self.nodes[i].clock(self.now).mono).is_none()
    }
}

#[test]
fn h1_h3_all_nodes_move_and_find_each_other_through_one_seed() {
    holds_by(&[Mutation::H1, Mutation::H3], |w| {
        // The seed does not vote, so the voters must be told of each other.
        w.swap(0, &[1, 2, 3, 4, 5]);
        w.pass(2000);
        w.relocate(&ALL, false);
        w.pass(2000);
        w.healed().is_ok()
    });
}

#[test]
fn h2_a_node_does_not_answer_for_the_one_that_had_its_address() {
    holds_by(&[Mutation::H2], |w| {
        w.crash(5);
        w.crash(3);
        w.nodes[3].config.address.ip = std::mem::take(&mut w.nodes[5].config.address.ip);
        w.start(3);
        w.pass(2000);
        w.core(0).membership().failed_since(w.nodes[5].id).is_some()
    });
}

#[test]
fn h4_h6_twins_of_one_node_or_of_all_change_nothing() {
    for copied in [&ALL[..1], &ALL] {
        holds_by(&[Mutation::H4, Mutation::H6], |w| {
            let before = w.ver(0);
            let twins: Vec<usize> = copied.iter().map(|i| w.start_twin(*i)).collect();
            w.pass(2000);
            let are_named =
                w.finds(2, "twin") && twins.iter().all(|twin| w.finds(*twin, "twin") && !w.is_ready(*twin));
            are_named && w.ver(0) == before && [0, 2, 4].iter().all(|i| w.leased(*i))
        });
    }
}

#[test]
fn h5_a_twin_of_a_primary_that_is_about_to_end_waits_for_its_lease() {
    holds_by(&[Mutation::H5], |w| {
        w.lead(2);
        w.pass(500);
        w.feed(0, Event::Ending);
        w.pass(20);
        w.start_twin(0);
        w.cut_off(&[0], 2000);
        w.pass(1500);
        w.leased(1) || w.leased(6)
    });
}

#[test]
fn h7_a_node_with_an_older_folder_is_a_new_copy_and_takes_over() {
    holds_by(&[Mutation::H7], |w| {
        let snapshot = w.nodes[1].disk.clone().expect("it has started");
        for _ in 0..1 + w.plan.seed % 3 {
            w.crash_for(1, 1000);
            w.pass(300);
        }
        let is_new = (0..2).all(|_| {
            let before = w.core(1).generation();
            w.crash(1);
            (w.nodes[1].disk, w.nodes[1].disk_order) = (Some(snapshot.clone()), Default::default());
            if w.plan.seed.is_multiple_of(2) {
                w.give_new_address(1);
            }
            w.start(1);
            w.pass(2500);
            w.core(1).store() != snapshot.store && w.core(1).generation() > before
        });
        w.stand_in_for_data();
        w.crash(0);
        w.pass(1500);
        is_new && w.leased(1) && w.finds(1, "older-folder")
    });
}

#[test]
fn h7_most_voters_with_older_folders_go_on_after_a_takeover() {
    let mut w = six(0, None);
    let snapshots = [1, 2, 3].map(|i| (i, w.nodes[i].disk.clone()));
    for (i, _) in &snapshots {
        w.crash_for(*i, 1000);
        w.pass(500);
    }
    snapshots.iter().for_each(|(i, _)| w.crash(*i));
    for (i, snapshot) in snapshots {
        (w.nodes[i].disk, w.nodes[i].disk_order) = (snapshot, Default::default());
        w.start(i);
        w.pass(1000);
    }
    assert!(w.finds(0, "no-majority"));
    w.command(0, Command::Failover(FailoverMode::Takeover));
    w.pass(3000);
    assert_eq!(w.healed(), Ok(()));
}

#[test]
fn h8_a_rollout_that_waits_for_each_node_needs_no_seed() {
    holds_by(&[Mutation::H8], |w| {
        w.plan.seeds = 0;
        ALL.into_iter().all(|i| {
            w.feed(i, Event::Ending);
            w.crash(i);
            w.give_new_address(i);
            w.start(i);
            w.pass_until("it is ready", |w| w.is_ready(i));
            let knows = |at: &usize| {
                w.core(*at).topology().member(w.nodes[i].id).unwrap().address == w.nodes[i].config.address
            };
            ALL.iter().all(knows)
        })
    });
}
