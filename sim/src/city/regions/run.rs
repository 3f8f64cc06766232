//! One run: the hosts, the clients, and the faults in their order.

use super::admin::administer;
use super::files::Files;
use super::plan::{Fault, Plan};
use super::tally::Tally;
use super::witness;
use crate::city::env::SimEnv;
use crate::city::run::{NODE_TIMEOUT_MS, ROUTER_PORT, Stage, host, name, single_server};
use crate::city::{Durability, Everything};
use gossip::rng::Rng;
use node::Env;
use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};
use turmoil::Sim;
use workload::{Node, Setup, Workload};

/// The administrator has carried an order out by then.
const ORDER_MS_MAX: u64 = 300_000;

/// What a run did.
#[derive(Clone, Debug)]
pub struct Report {
    /// Changes whenever anything that a client saw, or when it saw it, changes.
    pub trace: u64,
    pub acknowledged: u64,
    pub slot_moves: u64,
    /// Values that the checks have compared.
    pub compared: u64,
    pub sim_ms: u64,
    /// Broken promises; empty: all is well.
    pub failures: Vec<String>,
}

/// What the administrator is to do.
#[derive(Clone, Copy, Debug)]
pub(super) enum Order {
    Begin,
    Fault(Fault),
    Judge,
}

/// What clients, the administrator and the director share. All lists are by region.
pub(super) struct World {
    pub stage: Rc<Stage>,
    pub ips: Vec<Vec<IpAddr>>,
    pub workloads: Vec<Rc<Workload>>,
    pub tally: Tally,
    /// The regions in which clients write.
    pub members: RefCell<Vec<usize>>,
    pub order: Cell<Option<Order>>,
    /// Where a copy of a region runs.
    pub copy: Cell<Option<IpAddr>>,
    /// A process that clients reach has not heard that another has spoken for its region.
    pub has_two_pasts: Cell<bool>,
    /// Slots that the witness has found equal.
    pub witnessed: Cell<u64>,
}

impl World {
    pub fn start_clients(&self, region: usize, plan: &Plan) {
        let mut members = self.members.borrow_mut();
        if !members.contains(&region) {
            members.push(region);
        }
        if plan.everything.is_some() {
            self.workloads[region].resume();
        }
    }
}

/// Runs a plan to its end.
pub fn run(plan: &Plan) -> Report {
    let stage = Rc::new(Stage::default());
    stage.is_told.set(plan.is_told);
    let mut sim = turmoil::Builder::new()
        .rng_seed(plan.seed)
        .epoch(UNIX_EPOCH + Duration::from_secs(1_700_000_000))
        .simulation_duration(Duration::from_secs(2 * 3600))
        .tick_duration(Duration::from_millis(1))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(2))
        .tcp_capacity(65_536)
        .build();
    let (mut envs, mut hosts) = (Vec::new(), Vec::new());
    for (number, region) in plan.regions.iter().enumerate() {
        hosts.push(envs.len()..envs.len() + region.nodes());
        for i in envs.len()..envs.len() + region.nodes() {
            let env = SimEnv::new(plan.seed.wrapping_mul(31) + i as u64 * 977 + 7, 0, region.skew_ms);
            envs.push(
                env.without(plan.mutation)
                    .at_scale(plan.everything.as_ref().map(|everything| everything.scale)),
            );
            host(&mut sim, i, envs[i].clone(), directives(plan, number), stage.clone());
        }
    }
    let ips: Vec<Vec<IpAddr>> =
        hosts.iter().map(|own| own.clone().map(|i| sim.lookup(name(i))).collect()).collect();
    let workloads = (0..ips.len()).map(|region| workload(plan, region, &ips[region], &stage)).collect();
    let world = Rc::new(World {
        stage,
        ips,
        workloads,
        tally: Tally::default(),
        members: Default::default(),
        order: Cell::new(None),
        copy: Cell::new(None),
        has_two_pasts: Cell::new(false),
        witnessed: Cell::new(0),
    });
    world.tally.avoids_tags.set(plan.everything.is_some());
    add_clients(&mut sim, plan, &world);
    Director { sim: &mut sim, plan, world: &world, envs, hosts, backup: Vec::new(), copies: 0 }.direct();
    let counts = || world.workloads.iter().map(|workload| workload.counts());
    let found = world.workloads.iter().flat_map(|workload| workload.failures());
    Report {
        trace: world.stage.trace.get(),
        acknowledged: world.tally.acknowledged() + counts().map(|counts| counts.acknowledged).sum::<u64>(),
        slot_moves: world.stage.coverage.borrow().slot_moves,
        compared: counts().map(|counts| counts.compared).sum::<u64>() + world.witnessed.get(),
        sim_ms: sim.elapsed().as_millis() as u64,
        failures: found.chain(world.stage.failures.borrow().clone()).collect(),
    }
}

fn directives(plan: &Plan, region: usize) -> Vec<String> {
    let mut line = String::from("--appendonly yes --workers 1 --repl-timeout 10 --region-stream-ids any");
    line += &match plan.regions[region].shards {
        0 if plan.has_snapshots_only(region) => " --appendonly no".to_string(),
        0 => " --appendfsync always".to_string(),
        _ => format!(
            " --cluster-enabled yes --cluster-node-timeout {NODE_TIMEOUT_MS} --router-port {ROUTER_PORT} --durability {}",
            plan.durability.name()
        ),
    };
    if plan.is_compressed() {
        line += " --region-compression zstd";
    }
    if plan.has_flash {
        line += " --cold-dir flash --maxmemory 256mb --cold-from 1 --cold-value-min 16";
    }
    let words = single_server().into_iter().chain(line.split(' ').map(String::from));
    words.chain(plan.everything.iter().flat_map(Everything::directives)).collect()
}

/// Each region's clients have keys of their own. Without the workload of everything its operator alone is used.
fn workload(plan: &Plan, region: usize, ips: &[IpAddr], stage: &Rc<Stage>) -> Rc<Workload> {
    let everything = plan.everything.clone().unwrap_or_else(|| Everything::draw(&mut Rng::new(1), false));
    let (stage, is_cluster, seed_of) =
        (stage.clone(), plan.regions[region].shards > 0, |region| 3 * plan.seed + region as u64);
    let alone =
        everything.setup(seed_of(region), ips, move |what| stage.note(&format!("region {region}: {what}")));
    let routed =
        |node: &Node| Node { router: is_cluster.then(|| (node.address.ip(), ROUTER_PORT).into()), ..*node };
    let workload =
        Workload::new(Setup { nodes: alone.nodes.iter().map(routed).collect(), is_cluster, ..alone });
    Rc::new(workload.beside((0..plan.regions.len()).filter(|other| *other != region).map(seed_of).collect()))
}

fn add_clients(sim: &mut Sim<'_>, plan: &Plan, world: &Rc<World>) {
    for (region, own) in plan.regions.iter().enumerate() {
        let (tallied, seed) = (world.clone(), plan.seed);
        sim.client(format!("tally-{region}"), async move {
            let may_write = || tallied.members.borrow().contains(&region);
            tallied.tally.write(region, tallied.ips[region].clone(), seed, may_write).await;
            Ok(())
        });
        for (number, mut role) in
            plan.everything.iter().flat_map(|everything| everything.clients.clone()).enumerate()
        {
            role.is_routed &= own.shards > 0;
            let workload = world.workloads[region].clone();
            sim.client(format!("workload-{region}-{number}"), async move {
                workload::client::run(&workload, number, role).await;
                Ok(())
            });
        }
    }
    let (plan, world) = (plan.clone(), world.clone());
    let (watched, seed) = (world.clone(), plan.seed);
    sim.client("witness", async move {
        witness::watch(&watched, seed).await;
        Ok(())
    });
    sim.client("admin", async move {
        administer(&plan, &world).await;
        Ok(())
    });
}

struct Director<'a, 'b> {
    sim: &'a mut Sim<'b>,
    plan: &'a Plan,
    world: &'a World,
    envs: Vec<SimEnv>,
    /// By region.
    hosts: Vec<Range<usize>>,
    /// Of the last [`Fault::Backup`], by node.
    backup: Vec<Files>,
    /// Hosts that were added for copies of regions.
    copies: usize,
}

impl Director<'_, '_> {
    fn direct(&mut self) {
        for (a, b) in self.far_pairs() {
            self.sim.set_link_latency(name(a), name(b), Duration::from_millis(self.plan.lag_ms));
        }
        self.order(Order::Begin);
        for (gap_ms, fault) in &self.plan.faults {
            self.pass(*gap_ms, || false);
            self.strike(*fault);
            self.order(Order::Fault(*fault));
            if let Fault::Away(_) = fault {
                self.strike(Fault::Repair);
            }
            self.world.copy.take().into_iter().for_each(|copy| self.sim.crash(copy));
        }
        self.order(Order::Judge);
    }

    /// Hosts of different regions.
    fn far_pairs(&self) -> Vec<(usize, usize)> {
        let later = |own: &Range<usize>| own.end..self.envs.len();
        self.hosts
            .iter()
            .flat_map(|own| own.clone().flat_map(move |a| later(own).map(move |b| (a, b))))
            .collect()
    }

    fn strike(&mut self, fault: Fault) {
        match fault {
            Fault::Cut { from, to, is_one_way } => {
                for (a, b) in self.hosts[from]
                    .clone()
                    .flat_map(|a| self.hosts[to].clone().map(move |b| (name(a), name(b))))
                {
                    if is_one_way { self.sim.partition_oneway(a, b) } else { self.sim.partition(a, b) }
                }
            }
            Fault::Repair => {
                self.far_pairs().into_iter().for_each(|(a, b)| self.sim.repair(name(a), name(b)))
            }
            Fault::Crash { region, node, down_ms } => {
                let host = name(self.hosts[region].start + node);
                self.sim.crash(host.clone());
                self.pass(down_ms, || false);
                self.sim.bounce(host);
                self.doubt_if_async(region);
            }
            Fault::Isolate { region, node, ms } => {
                self.world.has_two_pasts.set(true);
                let host = self.hosts[region].start + node;
                let others = self.hosts[region].clone().filter(move |other| *other != host);
                others.clone().for_each(|other| self.sim.partition(name(host), name(other)));
                self.pass(ms, || false);
                others.for_each(|other| self.sim.repair(name(host), name(other)));
                self.doubt_if_async(region);
            }
            Fault::Lose(_) => {
                self.world.members.borrow_mut().retain(|region| *region != 2);
                self.world.workloads[2].pause();
                self.hosts[2].clone().for_each(|i| self.sim.crash(name(i)));
                self.pass(2000, || false);
                self.world.tally.doubt(2);
            }
            Fault::Copy(region) => self.start_copy(region),
            Fault::Successor(region) => {
                self.world.has_two_pasts.set(true);
                self.start_copy(region);
                self.pass(8000, || false);
            }
            Fault::Backup(region) => self.backup = self.files_of(region),
            Fault::RestoreBackup(region) => self.restore(region, &self.backup.clone()),
            Fault::Restore { region, age_ms: None } => {
                self.restore(
                    region,
                    &Vec::from_iter(self.files_of(region).into_iter().map(Files::without_data)),
                );
            }
            Fault::Restore { region, age_ms: Some(age_ms) } => {
                let files = self.files_of(region);
                self.pass(age_ms, || false);
                self.restore(region, &files);
            }
            Fault::WrongClock { region, ahead_ms, restarts } => {
                self.hosts[region].clone().for_each(|i| self.envs[i].shift_clock(ahead_ms));
                if restarts {
                    self.strike(Fault::Crash { region, node: 0, down_ms: 10 });
                }
                self.pass(5000, || false);
                self.hosts[region].clone().for_each(|i| self.envs[i].shift_clock(-ahead_ms));
            }
            Fault::Away(from) => {
                let others = (0..self.hosts.len()).filter(|to| *to != from);
                others.for_each(|to| self.strike(Fault::Cut { from, to, is_one_way: false }));
            }
            Fault::MoveSlots(_)
            | Fault::HandOver(_)
            | Fault::Save(_)
            | Fault::Join(_)
            | Fault::Full { .. }
            | Fault::Confirm
            | Fault::Expire(_)
            | Fault::Persist(_) => {}
        }
    }

    fn files_of(&self, region: usize) -> Vec<Files> {
        let files = |host: usize| Files::of(&*self.envs[host].disk()).expect("the disk has no faults");
        self.hosts[region].clone().map(files).collect()
    }

    fn start_copy(&mut self, region: usize) {
        let number = self.envs.len() + self.copies;
        self.copies += 1;
        let env = SimEnv::new(self.plan.seed + self.copies as u64, 0, self.plan.regions[region].skew_ms);
        self.files_of(region)[0].restore(&*env.disk()).expect("the disk has no faults");
        host(self.sim, number, env, directives(self.plan, region), self.world.stage.clone());
        self.world.copy.set(Some(self.sim.lookup(name(number))));
    }

    fn restore(&mut self, region: usize, files: &[Files]) {
        for (host, files) in self.hosts[region].clone().zip(files) {
            self.sim.crash(name(host));
            files.restore(&*self.envs[host].disk()).expect("the disk has no faults");
        }
        // Its client has its last replies by then.
        self.pass(100, || false);
        self.doubt_restored(region);
        for host in self.hosts[region].clone() {
            self.sim.bounce(name(host));
        }
    }

    fn doubt_restored(&self, region: usize) {
        self.world.tally.doubt(region);
        if self.plan.regions.iter().any(|other| other.skew_ms > self.plan.regions[region].skew_ms + 1000) {
            self.world.tally.doubt_order(region);
        }
    }

    fn doubt_if_async(&self, region: usize) {
        if self.plan.has_snapshots_only(region) {
            self.doubt_restored(region);
        } else if self.plan.durability == Durability::Async && self.plan.regions[region].shards > 0 {
            self.world.tally.doubt(region);
        }
    }

    fn order(&mut self, order: Order) {
        let world = self.world;
        world.order.set(Some(order));
        if !self.pass(ORDER_MS_MAX, || world.order.get().is_none()) && !self.has_failed() {
            world.stage.fail(format!("{order:?} does not end"));
        }
    }

    fn has_failed(&self) -> bool {
        !self.world.stage.failures.borrow().is_empty()
            || self.world.workloads.iter().any(|workload| workload.has_failed())
    }

    /// Lets time pass until `is_done`, which it returns, or the first failure.
    fn pass(&mut self, ms: u64, is_done: impl Fn() -> bool) -> bool {
        for _ in 0..ms {
            if is_done() || self.has_failed() {
                break;
            }
            if let Err(error) = self.sim.step() {
                self.world.stage.fail(error.to_string());
            }
            if let Some(code) = self.envs.iter().find_map(SimEnv::take_exit) {
                self.world.stage.fail(format!("a node has ended with {code}"));
            }
        }
        is_done()
    }
}
