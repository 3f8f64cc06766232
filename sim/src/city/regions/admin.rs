//! The administrator of all regions: forms them, carries out the faults that are commands, and judges the end.

use super::plan::{Fault, Plan};
use super::run::{Order, World};
use super::tally::SESSION;
use crate::city::admin::{form, is_whole};
use crate::city::client::{Answer, Client, PORT};
use crate::city::run::Stage;
use proto::resp::Value;
use std::time::Duration;
use workload::operator::Operator;

const NAMES: [&str; 3] = ["eu", "us", "asia"];
/// Links have timed out by then, and the regions have followed each other.
const AWAY: Duration = Duration::from_secs(16);
const LOOK: Duration = Duration::from_millis(50);

struct Admin<'a> {
    plan: &'a Plan,
    world: &'a World,
    operators: Vec<Operator<'a>>,
}

/// Runs until the end has been judged.
pub(super) async fn administer(plan: &Plan, world: &World) {
    let mut admin = Admin {
        plan,
        world,
        operators: world.workloads.iter().map(|workload| Operator::new(workload)).collect(),
    };
    loop {
        tokio::time::sleep(LOOK).await;
        let Some(order) = world.order.get() else { continue };
        world.stage.note(&format!("{order:?}"));
        admin.carry_out(order).await.unwrap_or_else(|why| world.stage.fail(format!("{order:?}: {why}")));
        world.order.set(None);
    }
}

impl Admin<'_> {
    async fn carry_out(&mut self, order: Order) -> Result<(), String> {
        match order {
            Order::Begin => self.begin().await?,
            Order::Fault(Fault::Join(source)) => self.join(2, source).await?,
            Order::Fault(Fault::Lose(told)) => self.insist(told, "REGION FORGET asia", "no region").await?,
            Order::Fault(
                Fault::Crash { region, .. }
                | Fault::Isolate { region, .. }
                | Fault::WrongClock { region, .. }
                | Fault::Restore { region, .. }
                | Fault::RestoreBackup(region),
            ) => self.wait_until_whole(region).await,
            Order::Fault(Fault::Save(region)) if self.plan.has_snapshots_only(region) => {
                self.insist(region, "SAVE", "in progress").await?;
            }
            Order::Fault(Fault::Save(region)) => self.operators[region].save().await,
            Order::Fault(Fault::HandOver(region)) => {
                self.operators[region].hand_over_all().await?;
                self.wait_until_whole(region).await;
            }
            Order::Fault(Fault::MoveSlots(region)) => {
                let mv = self.operators[region].begin_move().await?;
                let has_moved = self.operators[region].end_move(&mv).await?;
                self.world.stage.coverage.borrow_mut().slot_moves += u64::from(has_moved);
            }
            Order::Fault(Fault::Copy(region)) => {
                let copy = (self.world.copy.get().expect("it runs"), PORT).into();
                self.operators[region].insist_unless(copy, "FLUSHALL", "is a copy").await?;
                tokio::time::sleep(Duration::from_secs(2)).await;
                self.operators[region].insist_unless(copy, "REGION LEAVE", "is a copy").await?;
            }
            Order::Fault(Fault::Away(region)) => {
                self.set_everywhere(1 - region, "region-ledger-max 1").await?;
                tokio::time::sleep(AWAY).await;
                self.set_everywhere(1 - region, "region-ledger-max 0").await?;
            }
            Order::Fault(Fault::Full { region, evicts }) => {
                let policy = if evicts { "allkeys-random" } else { "noeviction" };
                self.set_everywhere(region, &format!("maxmemory-policy {policy}")).await?;
                self.set_everywhere(region, "maxmemory 1").await?;
                // Keys are evicted once their changes have settled.
                self.world.tally.is_paused.set(true);
                tokio::time::sleep(Duration::from_secs(8)).await;
                self.world.tally.is_paused.set(false);
                tokio::time::sleep(Duration::from_secs(2)).await;
                self.set_everywhere(region, "maxmemory 0").await?;
                // Keys that nobody writes return within 70 s.
                self.world.tally.is_paused.set(true);
                tokio::time::sleep(Duration::from_secs(20)).await;
                self.operators[region].wait_for_info("regions", "region_evicted_only_here", "0").await?;
                self.world.tally.is_paused.set(false);
            }
            Order::Fault(Fault::Confirm) => self.confirm().await?,
            Order::Fault(Fault::Expire(region)) => {
                self.change_session(region, &["EXPIRE", SESSION, "10"]).await?
            }
            Order::Fault(Fault::Persist(region)) => {
                self.change_session(region, &["PERSIST", SESSION]).await?
            }
            Order::Fault(Fault::Cut { .. } | Fault::Repair | Fault::Backup(_) | Fault::Successor(_)) => {}
            Order::Judge => self.judge().await?,
        }
        Ok(())
    }

    async fn begin(&mut self) -> Result<(), String> {
        for (region, ips) in
            self.plan.regions.iter().zip(&self.world.ips).filter(|(region, _)| region.shards > 0)
        {
            form(&mut Client::new(ips.clone()), ips, region.shards).await;
        }
        for region in 0..self.plan.regions.len() {
            self.wait_until_whole(region).await;
        }
        if self.plan.everything.is_some() {
            self.operators[0].create_indexes().await?;
        }
        // It has data before it is a region.
        self.world.start_clients(0, self.plan);
        tokio::time::sleep(Duration::from_millis(500)).await;
        self.insist(0, "REGION CREATE eu", "belongs to").await?;
        self.join(1, 0).await?;
        if self.plan.has_large_keys() {
            self.world.tally.make_large(0, self.world.ips[0].clone()).await?;
            self.confirm().await?;
        }
        Ok(())
    }

    async fn confirm(&mut self) -> Result<(), String> {
        let (count, members) = (self.world.tally.count(), self.world.members.borrow().clone());
        let others = members.len() as i64 - 1;
        for region in members {
            for primary in self.operators[region].shards().await?.iter().map(|shard| shard.primary) {
                let line = format!("REGION WAIT {others} 1000");
                while self.operators[region].insist(primary, &line).await?.as_int() < Some(others) {}
            }
        }
        self.world.tally.confirm(count);
        self.world.has_two_pasts.set(false);
        Ok(())
    }

    async fn change_session(&self, region: usize, words: &[&str]) -> Result<(), String> {
        match Client::new(self.world.ips[region].clone()).keyed(SESSION, words, 0).await.0 {
            Answer::Reply(Value::Int(1)) => Ok(()),
            other => Err(format!("{words:?}: {other:?}")),
        }
    }

    async fn wait_until_whole(&self, region: usize) {
        let (ips, shards) = (&self.world.ips[region], self.plan.regions[region].shards);
        let mut client = Client::new(ips.clone());
        while shards > 0 && !is_whole(&mut client, ips, shards, &Stage::default()).await {
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Sends a line to a region until it has worked. An error with the words `done` says that an earlier attempt has.
    async fn insist(&mut self, region: usize, line: &str, done: &str) -> Result<(), String> {
        self.operators[region].insist_unless((self.world.ips[region][0], PORT).into(), line, done).await
    }

    async fn set_everywhere(&mut self, region: usize, setting: &str) -> Result<(), String> {
        for ip in &self.world.ips[region] {
            self.operators[region].insist((*ip, PORT).into(), &format!("CONFIG SET {setting}")).await?;
        }
        Ok(())
    }

    async fn join(&mut self, region: usize, source: usize) -> Result<(), String> {
        let line = format!("REGION JOIN {} {} {PORT}", NAMES[region], self.world.ips[source][0]);
        self.insist(region, &line, "belongs to region").await?;
        // The other clients are told to try again while slots are filled.
        self.world.members.borrow_mut().push(region);
        self.operators[region].wait_for_info("regions", "region_state", "online").await?;
        self.world.start_clients(region, self.plan);
        Ok(())
    }

    async fn judge(&mut self) -> Result<(), String> {
        let (world, members) = (self.world, self.world.members.borrow().clone());
        world.tally.is_paused.set(true);
        for region in &members {
            world.workloads[*region].drain().await;
        }
        while world.tally.busy.get() > 0 {
            tokio::time::sleep(LOOK).await;
        }
        let [first, others @ ..] = &mut self.operators[..members.len()] else {
            unreachable!("there are two regions")
        };
        for other in others {
            first.compare_with_region(other).await?;
        }
        for region in members {
            world.tally.judge(world.ips[region].clone()).await?;
            let operator = &mut self.operators[region];
            // Nothing is kept that all have, also at replicas.
            operator.wait_for_info("regions", "region_ledger_unsettled", "0").await?;
            operator.wait_for_info("regions", "region_state", "online").await?;
            // No crash or failover makes a region lose what it has sent (R6).
            if !self.plan.has_losses() {
                operator.wait_for_info("regions", "region_slots_refilled", "0").await?;
            }
            if self.plan.everything.is_some() {
                operator.check(None).await;
                world.workloads[region].pause();
            }
        }
        Ok(())
    }
}
