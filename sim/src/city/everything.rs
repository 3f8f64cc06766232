//! Runs with the workload of everything: their plans, which draw features together, and the operator's part in them.

use super::client::PORT;
use super::flash::Flash;
use super::plan::{Durability, Fault, Plan};
use super::run::{ROUTER_PORT, Stage};
use gossip::rng::Rng;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use storage::Scale;
use workload::client::Role;
use workload::operator::{Move, Operator};
use workload::rounds::{self, Story};
use workload::{Node, Setup, Stream, Workload};

/// The clients of such a run, and the sizes that it works with.
#[derive(Clone, Debug)]
pub struct Everything {
    pub clients: Vec<Role>,
    pub scale: Scale,
    /// The largest threshold that values are drawn around, in bytes.
    pub bytes_max: usize,
    /// Collections leave their packed form early.
    pub has_small_listpacks: bool,
    /// `rdb-key-save-delay` in microseconds: clients write and keys expire while a copy is made.
    pub save_delay_us: u64,
    /// `repl-backlog-size`. With a small one, replicas that come back need a snapshot.
    pub backlog_bytes: u64,
    /// The primaries mirror all slots to a single server.
    pub has_mirror: bool,
    /// What rounds at the routers are about.
    pub stories: Vec<Story>,
}

/// What the operator does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// CLUSTER MIGRATESLOTS. So many ms later something else happens.
    Move {
        after_ms: u64,
        beside: Beside,
    },
    /// Waits for the end of a move that a fault has met.
    EndMove,
    MoveKeys,
    HandOverAll,
    Save,
    Flush,
    Evict,
    Check,
}

/// What happens during a slot move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Beside {
    Nothing,
    Save,
    Cancel,
    Flush,
    HandOver,
    /// The primary of the source or of the target dies, and starts again.
    Crash {
        is_source: bool,
        down_ms: u64,
    },
}

impl Everything {
    pub(crate) fn draw(rng: &mut Rng, has_router: bool) -> Everything {
        let halvings = [0, 4, 6, 8, 10][rng.below(5) as usize];
        let role = |rng: &mut Rng, is_waiting| Role { is_routed: has_router && rng.chance(600), is_waiting };
        Everything {
            clients: [false, false, false, true, true, true].map(|is_waiting| role(rng, is_waiting)).into(),
            scale: Scale::halved(halvings),
            bytes_max: ((256 << 10) >> halvings).max(8 << 10),
            has_small_listpacks: rng.chance(500),
            save_delay_us: [0, 1000, 20_000][rng.below(3) as usize],
            backlog_bytes: [16 << 10, 4 << 20][rng.below(2) as usize],
            has_mirror: has_router && rng.chance(200),
            stories: Vec::new(),
        }
    }

    pub(crate) fn directives(&self) -> Vec<String> {
        let Everything { save_delay_us, backlog_bytes, .. } = self;
        let users = workload::client::DIRECTIVES;
        let mut words =
            format!("--rdb-key-save-delay {save_delay_us} --repl-backlog-size {backlog_bytes} {users}");
        if !self.stories.is_empty() {
            words = format!("{words} {}", rounds::DIRECTIVES);
        }
        if self.has_small_listpacks {
            words += " --hash-max-listpack-entries 8 --zset-max-listpack-entries 8 --set-max-intset-entries 8 \
                --list-max-listpack-size 4 --stream-node-max-entries 4";
        }
        words.split(' ').map(String::from).collect()
    }

    /// The workload for simulated servers at these addresses, as for a single server.
    pub(crate) fn setup(&self, seed: u64, ips: &[IpAddr], note: impl Fn(&str) + 'static) -> Setup {
        Setup {
            seed,
            nodes: ips.iter().map(|ip| Node { address: (*ip, PORT).into(), router: None }).collect(),
            is_cluster: false,
            needs_wait: false,
            moves_keys: false,
            scale: self.scale,
            bytes_max: self.bytes_max,
            patience: super::client::PATIENCE,
            pause: Duration::from_millis(1),
            burst: 200,
            connect: |to| {
                Box::pin(async move {
                    Ok(Box::new(turmoil::net::TcpStream::connect(to).await?) as Box<dyn Stream>)
                })
            },
            now_ms: || turmoil::since_epoch().unwrap_or_default().as_millis() as i64,
            note: Box::new(note),
        }
    }

    /// Adds the clients to a simulation.
    pub(crate) fn start_clients(&self, sim: &mut turmoil::Sim<'_>, workload: &std::rc::Rc<Workload>) {
        for (number, role) in self.clients.iter().copied().enumerate() {
            let workload = workload.clone();
            sim.client(format!("workload-{number}"), async move {
                workload::client::run(&workload, number, role).await;
                Ok(())
            });
        }
        for story in self.stories.iter().copied() {
            let workload = workload.clone();
            sim.client(format!("{story:?}"), async move {
                rounds::run(&workload, story).await;
                Ok(())
            });
        }
        let workload = workload.clone();
        sim.client("aside", async move {
            workload::client::run_aside(&workload).await;
            Ok(())
        });
    }
}

impl Plan {
    /// The faults of [`Plan::plain`] with operations between them, and the workload of everything in the place of its clients.
    pub fn everything(seed: u64) -> Plan {
        let (plain, mut rng) = (Plan::plain(seed), Rng::new(seed ^ 0xE7E2));
        let everything = Everything { stories: Story::ALL.into(), ..Everything::draw(&mut rng, true) };
        let mut faults = Vec::new();
        for (gap_ms, fault) in plain.faults.iter().copied() {
            faults.push((rng.between(500, 2000), operation(&mut rng, &plain)));
            match fault {
                // The operator moves slots that have keys. The checks expect shards of two nodes.
                Fault::MoveSlots { .. } | Fault::Enlist { .. } => {}
                fault => faults.push((gap_ms, fault)),
            }
        }
        let nodes = plain.shards as u64 * 2;
        let from = rng.below(nodes);
        let (from, to) = (from as usize, ((from + rng.between(1, nodes - 1)) % nodes) as usize);
        faults.extend(
            rng.chance(500).then(|| (500, Fault::Firewall { from, to, for_ms: rng.between(1000, 8000) })),
        );
        faults.extend(plain.flash.is_none().then_some((500, Fault::Operate(Operation::Evict))));
        // The second check sees the indexes of the replicas, and the third what is in the files.
        let restart = Fault::RestartAll { down_ms: 100, order: seed };
        let check = Fault::Operate(Operation::Check);
        faults.extend(
            [check, Fault::Operate(Operation::HandOverAll), check, restart, check].map(|fault| (100, fault)),
        );
        Plan {
            clients: 0,
            routed: 0,
            has_searches: false,
            latency_ms_max: plain.latency_ms_max.div_ceil(4),
            drift_ppm: plain.drift_ppm[..plain.shards * 2].to_vec(),
            flash: Flash::roomy(seed, faults.len()),
            faults,
            everything: Some(everything),
            ..plain
        }
    }

    pub(super) fn workload(&self, ips: &[IpAddr], stage: std::rc::Rc<Stage>) -> Option<Workload> {
        let alone = self.everything.as_ref()?.setup(self.seed, ips, move |what| stage.note(what));
        let routed = |node: &Node| Node { router: Some((node.address.ip(), ROUTER_PORT).into()), ..*node };
        let workload = Workload::new(Setup {
            nodes: alone.nodes.iter().map(routed).collect(),
            is_cluster: true,
            needs_wait: self.durability == Durability::Async,
            moves_keys: self.faults.iter().any(|(_, fault)| *fault == Fault::Operate(Operation::MoveKeys)),
            ..alone
        });
        Some(if self.feed.is_some() { workload.with_feed(self.allowed_gaps()) } else { workload })
    }
}

fn operation(rng: &mut Rng, plan: &Plan) -> Fault {
    let beside = match rng.below(12) {
        0 => Beside::Save,
        1 => Beside::Cancel,
        2 => Beside::Flush,
        3 => Beside::HandOver,
        4 | 5 => Beside::Crash { is_source: rng.chance(500), down_ms: rng.between(50, 3000) },
        _ => Beside::Nothing,
    };
    Fault::Operate(match rng.below(16) {
        0 | 1 => Operation::MoveKeys,
        2 | 3 => Operation::Save,
        4 => Operation::Flush,
        5 => {
            return Fault::Stranger {
                shard: rng.below(plan.shards as u64) as usize,
                for_ms: rng.between(500, 3000),
            };
        }
        _ => Operation::Move { after_ms: 1 << rng.below(11), beside },
    })
}

/// The operator of a city, with the move that is in progress.
pub(super) struct Staff<'a> {
    operator: Operator<'a>,
    mirror: Option<SocketAddr>,
    moving: Option<Move>,
}

impl<'a> Staff<'a> {
    pub fn new(workload: &'a Workload, mirror: Option<IpAddr>) -> Staff<'a> {
        Staff { operator: Operator::new(workload), mirror: mirror.map(|ip| (ip, PORT).into()), moving: None }
    }

    /// Makes the indexes and starts the mirror, before clients write.
    pub async fn prepare(&mut self) -> Result<(), String> {
        self.operator.create_indexes().await?;
        if let Some(mirror) = self.mirror {
            let node = self.operator.shards().await?[0].primary;
            self.operator
                .insist(node, &format!("CONFIG SET mirror-target {mirror} mirror-percent 100"))
                .await?;
        }
        Ok(())
    }

    pub async fn carry_out(&mut self, operation: Operation, stage: &Stage) -> Result<(), String> {
        match operation {
            Operation::Move { after_ms, beside } => return self.move_slots(after_ms, beside, stage).await,
            Operation::EndMove => {
                let mv = self.moving.take().expect("a move has begun");
                stage.coverage.borrow_mut().slot_moves += u64::from(self.operator.end_move(&mv).await?);
            }
            Operation::MoveKeys => self.operator.move_keys().await?,
            Operation::HandOverAll => self.operator.hand_over_all().await?,
            Operation::Save => self.operator.save().await,
            Operation::Flush => self.operator.flush(true).await?,
            Operation::Evict => self.operator.evict().await,
            Operation::Check => self.operator.check(self.mirror).await,
        }
        Ok(())
    }

    async fn move_slots(&mut self, after_ms: u64, beside: Beside, stage: &Stage) -> Result<(), String> {
        let mv = self.moving.insert(self.operator.begin_move().await?);
        tokio::time::sleep(Duration::from_millis(after_ms)).await;
        match beside {
            Beside::Nothing => {}
            Beside::Save => self.operator.save().await,
            Beside::Cancel => self.operator.cancel_move(mv).await,
            Beside::Flush => self.operator.flush(false).await?,
            Beside::HandOver => self.operator.hand_over_all().await?,
            Beside::Crash { is_source, .. } => {
                stage.victim.set(Some(if is_source { &mv.source } else { &mv.target }.primary.ip()));
            }
        }
        Ok(())
    }
}
