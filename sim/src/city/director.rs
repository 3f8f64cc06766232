//! Lets the faults of a plan happen, one after the other: each begins when the cluster is whole again.

use super::env::SimEnv;
use super::everything::{Beside, Operation};
use super::flash::FlashFault;
use super::plan::{Fault, Plan};
use super::run::{NODE_TIMEOUT_MS, Stage, name};
use gossip::rng::Rng;
use std::rc::Rc;
use std::time::Duration;
use turmoil::Sim;
use workload::Workload;

/// Longest time that a healed cluster may take to serve everything.
const HEAL_MAX: Duration = Duration::from_secs(60);
/// Between the starts of two nodes after all were stopped, in ms. Choice: some are up before others see them.
const START_GAP_MS_MAX: u64 = 1500;

pub(super) struct Director<'a, 's> {
    pub sim: &'a mut Sim<'s>,
    pub plan: &'a Plan,
    pub envs: &'a [SimEnv],
    pub stage: Rc<Stage>,
    pub workload: Option<&'a Workload>,
    /// A node that may end by itself now, and whether it did.
    pub may_exit: Option<(usize, bool)>,
}

impl Director<'_, '_> {
    /// Steps the simulation until everything is judged.
    pub fn direct(&mut self) {
        self.stage.strikes.set(1);
        self.until(|stage| stage.is_formed.get(), "the cluster forms");
        self.stage.strikes.set(2);
        let plan = self.plan;
        self.workload.into_iter().for_each(Workload::resume);
        for (number, (gap_ms, fault)) in plan.faults.iter().enumerate() {
            self.strike_flash(number);
            self.wait(*gap_ms);
            self.stage.note(&format!("{fault:?}"));
            let is_planned = matches!(fault, Fault::MoveSlots { .. } | Fault::HandOver { .. });
            self.stage.strikes.update(|count| count + u64::from(!is_planned));
            let trouble = self.workload.zip(fault.trouble());
            trouble.iter().for_each(|(workload, trouble)| workload.begin(*trouble));
            self.stage.fault.set(Some((number, self.sim.elapsed())));
            self.strike(*fault);
            self.stage.fault.set(None);
            if matches!(fault, Fault::CutPrimary { .. } | Fault::Firewall { .. } | Fault::Retime { .. }) {
                self.workload.iter().for_each(|workload| workload.has_dead_links.set(true));
            }
            self.envs.iter().for_each(FlashFault::end);
            // A shard of two copies stands the next fault only when both are whole again.
            self.stage.is_formed.set(false);
            self.until(|stage| stage.is_formed.get(), "the cluster heals");
            let now_ms = self.sim.since_epoch().as_millis() as i64;
            trouble.iter().for_each(|(workload, trouble)| workload.end(*trouble, now_ms));
            self.stage.strikes.update(|count| count + u64::from(!is_planned));
        }
        self.wait(500);
        self.stage.is_over.set(true);
        self.until(|stage| stage.is_judged.get(), "the end is judged");
    }

    /// Begins what happens to `cold-dir` beside the fault with this number.
    fn strike_flash(&self, number: usize) {
        let Some((fault, hosts)) = self.plan.flash.as_ref().and_then(|flash| flash.faults[number]) else {
            return;
        };
        for (i, env) in self.envs.iter().enumerate().filter(|(i, _)| hosts >> i & 1 == 1) {
            self.stage.note(&format!("node-{i}: {fault:?}"));
            fault.begin(env);
        }
    }

    fn strike(&mut self, fault: Fault) {
        match fault {
            Fault::CrashPrimary { shard, down_ms } => {
                if let Some(i) = self.primary(shard) {
                    self.crash(&[i], down_ms);
                }
            }
            Fault::CrashAheadOfReplica { shard, down_ms } => {
                if let Some((primary, replica)) = self.primary(shard).zip(self.replica(shard)) {
                    self.sim.partition_oneway(name(primary), name(replica));
                    self.wait(100);
                    self.sim.crash(name(primary));
                    self.sim.repair_oneway(name(primary), name(replica));
                    self.crash(&[primary], down_ms);
                }
            }
            Fault::CrashReplica { shard, down_ms } => {
                if let Some(i) = self.replica(shard) {
                    self.crash(&[i], down_ms);
                }
            }
            Fault::CutPrimary { shard, for_ms } => {
                if let Some(i) = self.primary(shard) {
                    self.cut(i, for_ms);
                }
            }
            Fault::PowerFailure { down_ms } => self.fail_power(down_ms),
            Fault::MoveSlots { .. } | Fault::HandOver { .. } => self.order(fault),
            Fault::RestartAll { down_ms, order } => self.restart_all(down_ms, order),
            Fault::Maintain { shard, down_ms } => self.maintain(shard, down_ms),
            Fault::Retime { shard, ms } => {
                self.order(fault);
                if let Some(i) = self.primary(shard) {
                    self.cut(i, ms);
                }
                self.order(Fault::Retime { shard, ms: NODE_TIMEOUT_MS });
            }
            Fault::Firewall { from, to, for_ms } => {
                self.sim.partition_oneway(name(from), name(to));
                self.wait(for_ms);
                self.sim.repair_oneway(name(from), name(to));
            }
            Fault::FullDisk { node, for_ms } => {
                let disk = self.envs[node].mem_disk().clone();
                let used = disk.used();
                disk.set_faults(|faults| faults.capacity = Some(used));
                self.may_exit = Some((node, false));
                self.wait(for_ms);
                disk.set_faults(|faults| faults.capacity = None);
                // With appendfsync always it ends, as redis-server does, unless it had nothing to write.
                if self.may_exit.take() == Some((node, true)) {
                    self.crash(&[node], 0);
                }
            }
            Fault::Enlist { shard, down_ms } => self.enlist(shard, down_ms),
            Fault::Stranger { shard, for_ms } => {
                if let Some(i) = self.primary(shard) {
                    self.stage.stranger.set(Some(i));
                    self.crash(&[i], 0);
                    self.wait(for_ms);
                    self.stage.stranger.set(None);
                    self.crash(&[i], 0);
                }
            }
            Fault::Operate(Operation::Move { beside, .. }) => self.move_slots(fault, beside),
            Fault::Operate(_) => self.order(fault),
        }
    }

    fn move_slots(&mut self, order: Fault, beside: Beside) {
        self.order(order);
        if let (Beside::Crash { down_ms, .. }, Some(ip)) = (beside, self.stage.victim.take()) {
            let victim = (0..self.plan.nodes()).find(|i| self.sim.lookup(name(*i)) == ip);
            self.crash(victim.as_slice(), down_ms);
        }
        self.order(Fault::Operate(Operation::EndMove));
    }

    fn cut(&mut self, i: usize, for_ms: u64) {
        let others: Vec<usize> = (0..self.plan.nodes()).filter(|j| *j != i).collect();
        others.iter().for_each(|j| self.sim.partition(name(i), name(*j)));
        self.wait(for_ms);
        others.iter().for_each(|j| self.sim.repair(name(i), name(*j)));
    }

    /// Their processes end and start again; the machines keep what was written.
    fn crash(&mut self, nodes: &[usize], down_ms: u64) {
        nodes.iter().for_each(|i| self.sim.crash(name(*i)));
        self.wait(down_ms);
        nodes.iter().for_each(|i| self.sim.bounce(name(*i)));
    }

    fn fail_power(&mut self, down_ms: u64) {
        for i in 0..self.plan.nodes() {
            self.sim.crash(name(i));
            let seed = self.stage.trace.get() ^ i as u64;
            self.envs[i].cut_power(seed, seed);
        }
        self.wait(down_ms);
        (0..self.plan.nodes()).for_each(|i| self.sim.bounce(name(i)));
    }

    fn restart_all(&mut self, down_ms: u64, order: u64) {
        let mut rng = Rng::new(order);
        let mut nodes: Vec<usize> = (0..self.plan.nodes()).collect();
        nodes.iter().for_each(|i| self.sim.crash(name(*i)));
        self.wait(down_ms);
        rng.shuffle(&mut nodes);
        for i in nodes {
            self.sim.bounce(name(i));
            self.wait(rng.below(START_GAP_MS_MAX));
        }
    }

    fn maintain(&mut self, shard: usize, down_ms: u64) {
        let (Some(primary), Some(replica)) = (self.primary(shard), self.replica(shard)) else { return };
        self.sim.crash(name(replica));
        self.stage.lone.set(Some(self.sim.lookup(name(primary))));
        self.wait(down_ms);
        self.sim.crash(name(primary));
        self.stage.lone.set(None);
        self.sim.bounce(name(replica));
        // Time enough for a failover, if somebody thinks that one is due.
        self.wait(3 * NODE_TIMEOUT_MS);
        self.sim.bounce(name(primary));
    }

    fn enlist(&mut self, shard: usize, down_ms: u64) {
        let (Some(primary), Some(replica)) = (self.primary(shard), self.replica(shard)) else { return };
        self.sim.crash(name(replica));
        self.sim.crash(name(primary));
        self.order(Fault::Enlist { shard, down_ms });
        self.wait(down_ms);
        self.sim.bounce(name(primary));
        self.sim.bounce(name(replica));
        if self.stage.has_spare.get() {
            self.order(Fault::Enlist { shard, down_ms });
        }
    }

    /// An administrator carries it out.
    fn order(&mut self, fault: Fault) {
        self.stage.orders.borrow_mut().push(fault);
        self.until(|stage| stage.orders.borrow().is_empty(), "an order is carried out");
    }

    fn until(&mut self, is_done: fn(&Stage) -> bool, what: &str) {
        // The operator tries for as long by itself, and then says what is wrong.
        let deadline = self.sim.elapsed() + HEAL_MAX * if self.workload.is_some() { 4 } else { 1 };
        while !is_done(&self.stage) && !self.stage.is_judged.get() {
            if self.sim.elapsed() > deadline {
                self.stage.fail(format!("in vain: {what}"));
                self.stage.is_judged.set(true);
            }
            self.step();
        }
    }

    fn wait(&mut self, ms: u64) {
        let end = self.sim.elapsed() + Duration::from_millis(ms);
        while self.sim.elapsed() < end && !self.stage.is_judged.get() {
            self.step();
        }
    }

    fn step(&mut self) {
        if let Err(error) = self.sim.step() {
            self.stage.fail(format!("the simulation ended: {error}"));
            self.stage.is_judged.set(true);
        }
        if self
            .workload
            .is_some_and(|workload| workload.has_failed() || !self.stage.failures.borrow().is_empty())
        {
            self.stage.is_judged.set(true);
        }
        for (i, env) in self.envs.iter().enumerate() {
            let Some(code) = env.take_exit() else { continue };
            if self.may_exit.is_some_and(|(node, _)| node == i) {
                self.may_exit = Some((i, true));
                self.sim.crash(name(i));
            } else {
                self.stage.fail(format!("node-{i} ended by itself with {code}"));
                self.stage.is_judged.set(true);
            }
        }
    }

    fn primary(&self, shard: usize) -> Option<usize> {
        self.stage.primaries.borrow().get(shard).copied()
    }

    fn replica(&self, shard: usize) -> Option<usize> {
        let primary = self.primary(shard)?;
        self.plan.copies_of(primary).find(|i| *i != primary)
    }
}
