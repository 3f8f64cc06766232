//! A single server with the manual's directives restarts from old files, while a second one with the same directives is a restore drill, a
//! copy of its directory or its detached replica.
//!
//! Invariant: production loses no write that its backup or a snapshot has, or that precedes a shutdown, and only production writes the backup.

use super::judge;
use super::store::{Faultless, SimStore};
use crate::city::client::{Answer, Client};
use crate::city::env::SimEnv;
use crate::city::run::{host, name, single_server};
use backup::moment::Moment;
use gossip::rng::Rng;
use node::restore::Place;
use proto::resp::Value;
use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use storage::Disk;
use storage::disk::write_atomic;

const PRODUCTION: usize = 0;
const OTHER: usize = 1;
const EVENTS: usize = 8;
const LOOK: Duration = Duration::from_millis(250);
/// Longest wait for a server or its backup. Waits after failures reach 20 s, and a node looks at its place once a minute.
const LOOKS_MAX: u64 = 800;
/// The second server runs for up to so many looks. Choice: longer than any timer of the backup.
const STAY_LOOKS_MAX: u64 = 400;

#[derive(Clone, Copy, Debug)]
enum Event {
    Save,
    Restart(Stop),
    /// Production's clock is set back for good, by so many ms.
    StepBack(i64),
    /// A second server runs, while production runs too or is stopped.
    Beside(Second, Option<Stop>),
}

#[derive(Clone, Copy, Debug)]
enum Stop {
    Crash,
    Shutdown,
}

#[derive(Clone, Copy, Debug)]
enum Second {
    Drill,
    Copy,
    DetachedReplica,
}

/// Only the loop that steps the simulation can do these.
enum Order {
    Start(usize),
    Kill(usize),
}

/// Runs the events that a seed draws. `Err`: the first broken promise.
pub fn run_drills(seed: u64, mutation: Option<&'static str>) -> Result<(), String> {
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .epoch(UNIX_EPOCH + Duration::from_secs(1_700_000_000))
        .simulation_duration(Duration::from_secs(7200))
        .tick_duration(Duration::from_millis(5))
        .max_message_latency(Duration::from_millis(10))
        .build();
    let (mut rng, store) = (Rng::new(seed ^ 0xD211), Arc::new(SimStore::new(Some(seed))));
    let envs = [0, 1, 2].map(|host| SimEnv::new(seed * 8 + 2 * host, 0, 0).without(mutation));
    let mut directives = single_server();
    let words =
        "--workers 1 --backup-to file://simulated --restore-from file://simulated --backup-interval-ms 1000";
    directives.extend(words.split(' ').map(String::from));
    if rng.chance(700) {
        directives.extend(["--save", "3600 1"].map(String::from));
    }
    envs[2].set_store(Arc::new(Faultless(store.clone())));
    for i in [PRODUCTION, OTHER] {
        envs[i].set_store(store.clone());
        host(&mut sim, i, envs[i].clone(), directives.clone(), Rc::default());
    }
    sim.crash(name(OTHER));
    let (ips, orders) =
        ([PRODUCTION, OTHER].map(|i| sim.lookup(name(i))), Rc::<RefCell<Vec<Order>>>::default());
    let operator = Operator {
        client: Client::new(ips.into()),
        ips,
        envs,
        store,
        orders: orders.clone(),
        rng,
        count: 0,
        saved: 0,
        shift_ms: 0,
    };
    sim.client("operator", async move { Ok(operator.work().await?) });
    while !sim.step().map_err(|error| format!("drills: {error}"))? {
        for order in orders.take() {
            match order {
                Order::Start(i) => sim.bounce(name(i)),
                Order::Kill(i) => sim.crash(name(i)),
            }
        }
    }
    Ok(())
}

struct Operator {
    client: Client,
    ips: [IpAddr; 2],
    /// Those of the two servers, and the operator's own.
    envs: [SimEnv; 3],
    store: Arc<SimStore>,
    orders: Rc<RefCell<Vec<Order>>>,
    rng: Rng,
    /// Production's counter, and what it must at least be after the next start.
    count: i64,
    saved: i64,
    /// How far production's clock is ahead.
    shift_ms: i64,
}

impl Operator {
    async fn work(mut self) -> Result<(), String> {
        self.read_count(PRODUCTION).await?;
        self.check_backup().await?;
        let mut events = Vec::new();
        for _ in 0..EVENTS {
            let event = self.draw();
            events.push(event);
            self.play(event).await.map_err(|why| format!("{why}, in the last of {events:?}"))?;
        }
        self.check_backup().await
    }

    fn draw(&mut self) -> Event {
        let stop = if self.rng.chance(500) { Stop::Crash } else { Stop::Shutdown };
        let second = [Second::Drill, Second::Copy, Second::DetachedReplica][self.rng.below(3) as usize];
        match self.rng.below(6) {
            0 => Event::Save,
            5 => Event::StepBack([3000, 50_000][self.rng.below(2) as usize]),
            1 | 2 => Event::Restart(stop),
            _ => Event::Beside(second, self.rng.chance(600).then_some(stop)),
        }
    }

    async fn play(&mut self, event: Event) -> Result<(), String> {
        // Some restarts follow each other before the backup has begun again.
        if matches!(event, Event::Beside(..) | Event::StepBack(_)) || self.rng.chance(600) {
            self.check_backup().await?;
        }
        self.write().await?;
        match event {
            Event::Save => self.save().await,
            Event::Restart(stop) => {
                if self.rng.chance(400) {
                    self.save().await?;
                }
                self.stop(stop).await?;
                // The next process may find its clock corrected.
                let shift_ms = [0, 0, 20_000][self.rng.below(3) as usize];
                self.envs[PRODUCTION].shift_clock(shift_ms - std::mem::replace(&mut self.shift_ms, shift_ms));
                self.start().await
            }
            Event::StepBack(ms) => self.step_back(ms).await,
            Event::Beside(second, stop) => self.run_second(second, stop).await,
        }
    }

    /// Once the step has lasted, a restore of the present has all writes.
    async fn step_back(&mut self, ms: i64) -> Result<(), String> {
        self.envs[PRODUCTION].shift_clock(-ms);
        self.shift_ms -= ms;
        tokio::time::sleep(Duration::from_secs(35)).await;
        self.check_backup().await?;
        self.write().await?;
        let time = self.ask(PRODUCTION, &["TIME"]).await?;
        let seconds: Option<u64> = time.as_list().and_then(|time| time[0].as_text()?.parse().ok());
        let (count, moment) = (self.count, (seconds.ok_or("TIME has no seconds")? + 2) * 1000);
        if self.restore(Some(moment)).await.is_ok_and(|(restored, _)| restored != count) {
            return Err("a restore of a moment that is not uploaded yet has old data".into());
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
        self.check_backup().await?;
        match self.restore(Some(moment)).await? {
            (restored, _) if restored == count => Ok(()),
            (restored, _) => Err(format!("a restore after a step back has {restored}, not {count}")),
        }
    }

    async fn save(&mut self) -> Result<(), String> {
        self.until_reply(PRODUCTION, &["SAVE"], |reply| !reply.is_error()).await?;
        self.saved = self.count;
        Ok(())
    }

    async fn run_second(&mut self, second: Second, stop: Option<Stop>) -> Result<(), String> {
        self.prepare(second).await?;
        if let Some(stop) = stop {
            self.stop(stop).await?;
        }
        if !matches!(second, Second::DetachedReplica) {
            self.order(Order::Start(OTHER)).await;
        }
        self.until_reply(OTHER, &["SET", "other", "1"], |reply| !reply.is_error()).await?;
        for _ in 0..self.rng.below(STAY_LOOKS_MAX) {
            tokio::time::sleep(LOOK).await;
            if has_state(&self.ask(OTHER, &["INFO", "backup"]).await?, "ok") {
                return Err("the second server writes the backup".into());
            }
        }
        if stop.is_some() {
            self.start().await?;
        }
        self.check_backup().await?;
        self.order(Order::Kill(OTHER)).await;
        Ok(())
    }

    async fn prepare(&mut self, second: Second) -> Result<(), String> {
        let [from, to] = [PRODUCTION, OTHER].map(|i| self.envs[i].mem_disk().clone());
        for path in to.list("").expect("the disk has no faults") {
            to.remove(&path).expect("it is there");
        }
        match second {
            Second::Drill => Ok(()),
            Second::Copy => {
                for path in from.list("").expect("the disk has no faults") {
                    write_atomic(&to, &path, &from.read(&path).expect("it is there")).expect("there is room");
                }
                // A copy is known by what the original has uploaded since.
                tokio::time::sleep(Duration::from_secs(2)).await;
                self.check_backup().await
            }
            Second::DetachedReplica => self.detach_replica().await,
        }
    }

    /// The store has no faults meanwhile: a primary that cannot upload looks like one that has failed.
    async fn detach_replica(&mut self) -> Result<(), String> {
        self.store.heal();
        self.order(Order::Start(OTHER)).await;
        self.read_count(OTHER).await?;
        let (ip, port) = (self.ips[PRODUCTION].to_string(), crate::city::client::PORT.to_string());
        self.ask(OTHER, &["REPLICAOF", &ip, &port]).await?;
        self.until_reply(OTHER, &["INFO", "backup"], |info| has_state(info, "ok")).await?;
        self.check_backup().await?;
        self.ask(OTHER, &["REPLICAOF", "NO", "ONE"]).await?;
        self.until_reply(OTHER, &["INFO", "backup"], |info| has_state(info, "foreign")).await?;
        self.store.fail_again(self.rng.draw());
        Ok(())
    }

    async fn stop(&mut self, stop: Stop) -> Result<(), String> {
        if matches!(stop, Stop::Shutdown) {
            // A store that stays away for `shutdown-timeout` gets no last writes.
            self.store.heal();
            self.client.ask(self.ips[PRODUCTION], &["SHUTDOWN"]).await;
            let mut looks = 0..LOOKS_MAX;
            while self.envs[PRODUCTION].take_exit() != Some(0) {
                looks.next().ok_or("production does not shut down")?;
                tokio::time::sleep(LOOK).await;
            }
            self.store.fail_again(self.rng.draw());
            self.saved = self.count;
        }
        self.order(Order::Kill(PRODUCTION)).await;
        Ok(())
    }

    async fn start(&mut self) -> Result<(), String> {
        self.order(Order::Start(PRODUCTION)).await;
        let count = self.read_count(PRODUCTION).await?;
        if !(self.saved..=self.count).contains(&count) {
            return Err(format!("production has started with {count}, not {} to {}", self.saved, self.count));
        }
        self.count = count;
        Ok(())
    }

    async fn write(&mut self) -> Result<(), String> {
        self.count += 1;
        match self.ask(PRODUCTION, &["INCR", "count"]).await? {
            Value::Int(count) if count == self.count => Ok(()),
            reply => Err(format!("INCR has given {reply:?}, not {}", self.count)),
        }
    }

    /// Writes, and waits until `latest` has exactly production's data.
    async fn check_backup(&mut self) -> Result<(), String> {
        self.write().await?;
        self.until_reply(PRODUCTION, &["INFO", "backup"], |info| has_state(info, "ok")).await?;
        let mut latest = Err(String::new());
        for _ in 0..LOOKS_MAX {
            latest = self.restore(None).await;
            match latest {
                Ok((_, true)) => return Err("the second server writes the backup".into()),
                Ok((count, false)) if count == self.count => {
                    self.saved = count;
                    return Ok(());
                }
                _ => tokio::time::sleep(LOOK).await,
            }
        }
        Err(format!("the backup has {latest:?}, not {}", self.count))
    }

    /// The counter, and whether the second server's key is there. `None`: the latest moment.
    async fn restore(&self, moment: Option<u64>) -> Result<(i64, bool), String> {
        let text = |error: backup::Error| error.to_string();
        let place = Place::open(&self.envs[2], &Default::default(), false).await.map_err(text)?;
        let backup = place.survey().await.map_err(text)?;
        let latest = backup.plan(Moment::Latest, false).map_err(text)?.moment;
        let keys = judge::restore(&place, &backup, moment.unwrap_or(latest)).await?;
        Ok((judge::number(&keys, "count").unwrap_or(0), keys.contains_key(&b"other"[..])))
    }

    /// Waits until the server has loaded its data.
    async fn read_count(&mut self, host: usize) -> Result<i64, String> {
        let reply = self.until_reply(host, &["GET", "count"], |reply| !reply.is_error()).await?;
        Ok(reply.as_text().and_then(|text| text.parse().ok()).unwrap_or(0))
    }

    async fn until_reply(
        &mut self,
        host: usize,
        words: &[&str],
        is_awaited: fn(&Value) -> bool,
    ) -> Result<Value, String> {
        let mut last = Answer::Unknown;
        for _ in 0..LOOKS_MAX {
            match self.client.ask(self.ips[host], words).await {
                Answer::Reply(reply) if is_awaited(&reply) => return Ok(reply),
                answer => last = answer,
            }
            tokio::time::sleep(LOOK).await;
        }
        let last = match &last {
            Answer::Reply(reply) => reply.as_text().map_or_else(|| format!("{reply:?}"), String::from),
            Answer::Unknown => "nothing".into(),
        };
        Err(format!("{} answers {words:?} with {last}", name(host)))
    }

    async fn ask(&mut self, host: usize, words: &[&str]) -> Result<Value, String> {
        match self.client.ask(self.ips[host], words).await {
            Answer::Reply(reply) if !reply.is_error() => Ok(reply),
            answer => Err(format!("{} answers {words:?} with {answer:?}", name(host))),
        }
    }

    async fn order(&mut self, order: Order) {
        self.orders.borrow_mut().push(order);
        self.client = Client::new(self.ips.into());
        tokio::time::sleep(LOOK).await;
    }
}

fn has_state(info: &Value, state: &str) -> bool {
    info.as_text().is_some_and(|text| text.contains(&format!("backup_state:{state}")))
}
