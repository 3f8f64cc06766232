//! What an operator does to the data while clients write: both kinds of slot move, failovers, saves, rewrites and flushes.

use crate::keys::{TAGS, slot_of_tag};
use crate::link::{Links, eventually, field};
use crate::rounds::{self, Story};
use crate::state::{Parting, Trouble};
use crate::words::WAIT_MS;
use crate::{Workload, command};
use gossip::rng::Rng;
use proto::Slot;
use proto::resp::Value;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::sleep;

/// The indexes that the checks compare with a scan.
pub(crate) const INDEXES: [&str; 2] = [
    "FT.CREATE hashes PREFIX 1 hash: SCHEMA n NUMERIC tag TAG m0 TEXT v VECTOR HNSW 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2",
    "FT.CREATE documents ON JSON PREFIX 1 json: SCHEMA $.n AS n NUMERIC $.s AS tag TAG",
];

/// A primary and its replicas.
#[derive(Clone, Debug)]
pub struct Shard {
    pub id: String,
    pub primary: SocketAddr,
    pub replicas: Vec<SocketAddr>,
    pub slots: Vec<RangeInclusive<u16>>,
}

impl Shard {
    pub(crate) fn owns(&self, slot: Slot) -> bool {
        self.slots.iter().any(|range| range.contains(&slot.number()))
    }
}

/// A slot move that has begun.
#[derive(Clone, Debug)]
pub struct Move {
    pub source: Shard,
    pub target: Shard,
    slot: Slot,
}

/// Carries out one operation at a time. `Err`: it could not be done within a minute.
pub struct Operator<'a> {
    pub(crate) workload: &'a Workload,
    pub(crate) links: Links<'a>,
    pub(crate) may_drop_commands: bool,
    rng: Rng,
}

impl<'a> Operator<'a> {
    pub fn new(workload: &'a Workload) -> Operator<'a> {
        Operator {
            workload,
            links: Links::new(workload),
            may_drop_commands: false,
            rng: Rng::new(workload.setup.seed ^ 0x09E2),
        }
    }

    /// Sends a line until it is answered without an error.
    pub async fn insist(&mut self, to: SocketAddr, line: &str) -> Result<Value, String> {
        eventually(async || self.links.ask(to, line).await).await
    }

    /// As [`Operator::insist`]. An error with the words `done` says that an earlier attempt has worked.
    pub async fn insist_unless(&mut self, to: SocketAddr, line: &str, done: &str) -> Result<(), String> {
        eventually(async || match self.links.ask(to, line).await {
            Err(error) if !error.contains(done) => Err(error),
            _ => Ok(()),
        })
        .await
    }

    /// Waits until a field of INFO has this value at all nodes.
    pub async fn wait_for_info(&mut self, section: &str, name: &str, value: &str) -> Result<(), String> {
        for address in self.workload.setup.nodes.iter().map(|node| &node.address) {
            eventually(async || {
                let info = self.links.text(*address, &format!("INFO {section}")).await?;
                (field(&info, name) == Some(value))
                    .then_some(())
                    .ok_or(format!("{name} is not {value} at {address}: {info}"))
            })
            .await?;
        }
        Ok(())
    }

    /// The shards with slots, once all nodes name the same.
    pub async fn shards(&mut self) -> Result<Vec<Shard>, String> {
        let setup = &self.workload.setup;
        let addresses: Vec<SocketAddr> = setup.nodes.iter().map(|node| node.address).collect();
        if !setup.is_cluster {
            let (id, slots) = (String::new(), Vec::from_iter(std::iter::once(0..=u16::MAX)));
            return Ok(vec![Shard { id, primary: addresses[0], replicas: addresses[1..].to_vec(), slots }]);
        }
        eventually(async || {
            let mut seen: Vec<Vec<Shard>> = Vec::new();
            for address in &addresses {
                seen.push(shards_of(&self.links.text(*address, "CLUSTER NODES").await?));
            }
            let texts: Vec<String> = seen.iter().map(|shards| format!("{shards:?}")).collect();
            match texts.iter().find(|text| **text != texts[0]) {
                Some(other) => Err(format!("nodes see other shards: {} and {other}", texts[0])),
                None => Ok(seen.swap_remove(0)),
            }
        })
        .await
    }

    /// Makes the indexes, unless they are there.
    pub async fn create_indexes(&mut self) -> Result<(), String> {
        let to = self.shards().await?[0].primary;
        for line in INDEXES {
            self.insist_unless(to, line, "already exists").await?;
        }
        Ok(())
    }

    /// A slot with keys whose owner has other slots too, and another shard for it.
    async fn choose_move(&mut self) -> Result<Move, String> {
        let mut shards = self.shards().await?;
        let slot = slot_of_tag(self.workload.setup.seed, self.rng.below(TAGS));
        let owner = shards.iter().position(|shard| shard.owns(slot)).ok_or("a slot has no owner")?;
        let source = shards.remove(owner);
        let target = shards.swap_remove(self.rng.below(shards.len() as u64) as usize);
        Ok(Move { source, target, slot })
    }

    /// Begins to move a slot with keys, and some around it, by CLUSTER MIGRATESLOTS.
    pub async fn begin_move(&mut self) -> Result<Move, String> {
        let mv = self.choose_move().await?;
        self.workload.begin(Trouble::Move);
        let slot = mv.slot.number();
        let range = mv.source.slots.iter().find(|range| range.contains(&slot)).expect("it owns the slot");
        // Half the way to each end at most, so that the source keeps slots.
        let first = slot - self.rng.below(u64::from(slot - range.start()) / 2 + 1) as u16;
        let last = slot + self.rng.below(u64::from(range.end() - slot) / 2 + 1) as u16;
        let slot_of = |tag: &u64| slot_of_tag(self.workload.setup.seed, *tag);
        let stays = |slot: Slot| mv.source.owns(slot) && !(first..=last).contains(&slot.number());
        let tags =
            (0..TAGS).find(|tag| slot_of(tag) == mv.slot).zip((0..TAGS).find(|tag| stays(slot_of(tag))));
        self.workload.parting.set(tags.map(|(leaving, staying)| Parting { leaving, staying }));
        // Clients that wait for other keys end their step.
        sleep(Duration::from_millis(WAIT_MS / 5)).await;
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {}", mv.target.id);
        self.workload.note(&format!("{}: {line} at {}", mv.source.primary, mv.target.primary));
        // A refusal is an answer as well: the slots stay where they are.
        self.links.call(mv.source.primary, command(&line)).await;
        Ok(mv)
    }

    pub async fn cancel_move(&mut self, mv: &Move) {
        self.links.call(mv.source.primary, command("CLUSTER CANCELSLOTMIGRATIONS")).await;
    }

    /// Waits until no node takes part in a move. True: the slot has its new owner.
    pub async fn end_move(&mut self, mv: &Move) -> Result<bool, String> {
        const ENDED: [&str; 3] = ["success", "canceled", "failed"];
        // The source lists a move a moment after it has been decided.
        sleep(Duration::from_millis(200)).await;
        let begun = tokio::time::Instant::now();
        for node in &self.workload.setup.nodes {
            eventually(async || {
                // Its snapshot waits for rewrites of the log. With the plan's delay these take a minute for some thousand keys.
                if begun.elapsed() > Duration::from_secs(30) {
                    // A replica may have become the source.
                    for copy in mv.source.replicas.iter().chain([&mv.source.primary]) {
                        self.links.call(*copy, command("CONFIG SET rdb-key-save-delay 0")).await;
                    }
                }
                let moves = self.links.ask(node.address, "CLUSTER GETSLOTMIGRATIONS").await?;
                let is_primary =
                    self.links.text(node.address, "INFO replication").await?.contains("role:master");
                for fields in moves.as_list().unwrap_or_default().iter().filter_map(Value::as_list) {
                    let words: Vec<&str> =
                        fields.iter().map(|word| word.as_text().unwrap_or_default()).collect();
                    if is_primary && !ENDED.iter().any(|state| words.contains(state)) {
                        return Err(format!("a slot move does not end: {words:?}"));
                    }
                }
                Ok(())
            })
            .await?;
        }
        self.workload.parting.set(None);
        self.workload.end(Trouble::Move, self.workload.now_ms());
        let is_source =
            |address: &SocketAddr| *address == mv.source.primary || mv.source.replicas.contains(address);
        Ok(self.shards().await?.iter().any(|shard| shard.owns(mv.slot) && !is_source(&shard.primary)))
    }

    /// Moves a slot with keys as `redis-cli --cluster reshard` does. No node may fail meanwhile.
    pub async fn move_keys(&mut self) -> Result<(), String> {
        /// While keys move, it is not known yet by how much their expiry shifts.
        const UNKNOWN_DRIFT_MS: i64 = 60_000;
        let Move { source, target, slot } = self.choose_move().await?;
        let (workload, to) = (self.workload, target.primary);
        workload.note(&format!("slot {slot} moves key by key from {} to {to}", source.primary));
        self.insist(to, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id)).await?;
        self.insist(source.primary, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id)).await?;
        let (drift_ms, mut longest_ms) = (workload.drift_ms.replace(UNKNOWN_DRIFT_MS), 0);
        loop {
            let list = format!("CLUSTER GETKEYSINSLOT {slot} {}", self.rng.between(1, 8));
            let keys = self.insist(source.primary, &list).await?;
            let keys: Vec<&str> =
                keys.as_list().unwrap_or_default().iter().filter_map(Value::as_text).collect();
            if keys.is_empty() {
                break;
            }
            let begun_ms = workload.now_ms();
            // Two spaces stand for the empty key.
            let line = format!("MIGRATE {} {}  0 20000 REPLACE KEYS {}", to.ip(), to.port(), keys.join(" "));
            self.insist(source.primary, &line).await?;
            longest_ms = longest_ms.max(workload.now_ms() - begun_ms + 1);
        }
        workload.drift_ms.set(drift_ms + longest_ms);
        for node in [to, source.primary] {
            self.insist(node, &format!("CLUSTER SETSLOT {slot} NODE {}", target.id)).await?;
        }
        self.wait_for_replicas().await
    }

    /// Makes a replica of each shard its primary.
    pub async fn hand_over_all(&mut self) -> Result<(), String> {
        self.workload.begin(Trouble::Move);
        for replica in self.shards().await?.iter().filter_map(|shard| shard.replicas.first()) {
            eventually(async || {
                if self.links.text(*replica, "INFO replication").await?.contains("role:master") {
                    return Ok(());
                }
                self.links.ask(*replica, "CLUSTER FAILOVER").await?;
                Err(format!("{replica} does not become a primary"))
            })
            .await?;
        }
        self.workload.end(Trouble::Move, self.workload.now_ms());
        Ok(())
    }

    /// Leaves the primaries without room until they have evicted some keys. The nodes need [`rounds::DIRECTIVES`].
    pub async fn evict(&mut self) {
        rounds::tell(self.workload, Story::Eviction, self.rng.below(1 << 32)).await;
    }

    /// Begins a snapshot or a rewrite of the log at each node. A node that is busy with one may refuse.
    pub async fn save(&mut self) {
        for node in &self.workload.setup.nodes {
            let line = if self.rng.chance(600) { "BGREWRITEAOF" } else { "BGSAVE" };
            self.workload.note(&format!("{}: {line}", node.address));
            self.links.call(node.address, command(line)).await;
        }
    }

    /// Empties all primaries. `is_certain`: no slot moves and no node fails meanwhile, so nothing from before may be left.
    pub async fn flush(&mut self, is_certain: bool) -> Result<(), String> {
        let (workload, shards) = (self.workload, self.shards().await?);
        let line = ["FLUSHALL", "FLUSHALL ASYNC", "FLUSHDB"][self.rng.below(3) as usize];
        workload.note(line);
        workload.flushes.update(|count| count + 1);
        let mut is_done = is_certain;
        for shard in &shards {
            let Err(error) = self.links.ask(shard.primary, line).await else { continue };
            workload.note(&error);
            is_done = false;
            // It may still wait at the server, as writes do behind a slow snapshot. It has run when a later one has.
            self.insist(shard.primary, line).await?;
        }
        let result = self.wait_for_replicas().await;
        let mut model = workload.model.borrow_mut();
        model.set_time(workload.now_ms());
        if is_done {
            model.flush()
        } else {
            model.doubt_since(0)
        }
        workload.flushes.update(|count| count + 1);
        result
    }

    /// Waits until the replicas have what their primaries have now.
    pub(crate) async fn wait_for_replicas(&mut self) -> Result<(), String> {
        for shard in self.shards().await? {
            let offset =
                |info: &str| field(info, "master_repl_offset").and_then(|text| text.parse::<u64>().ok());
            let info = self.insist(shard.primary, "INFO replication").await?;
            let end = offset(info.as_text().unwrap_or_default());
            for replica in shard.replicas {
                eventually(async || match self.links.text(replica, "INFO replication").await? {
                    info if offset(&info) >= end && !info.contains("master_link_status:down") => Ok(()),
                    _ => Err(format!("{replica} does not reach its primary's offset")),
                })
                .await?;
            }
        }
        Ok(())
    }
}

/// Reads CLUSTER NODES.
fn shards_of(nodes: &str) -> Vec<Shard> {
    let mut lines: Vec<Vec<&str>> = nodes.lines().map(|line| line.split(' ').collect()).collect();
    lines.sort();
    let address = |words: &[&str]| words[1].split('@').next()?.parse::<SocketAddr>().ok();
    let range = |word: &&str| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    let shard = |words: &Vec<&str>| {
        let slots: Vec<_> = words.get(8..)?.iter().filter_map(range).collect();
        let replicas = lines.iter().filter(|other| other[3] == words[0]).filter_map(|other| address(other));
        (!slots.is_empty()).then_some(Shard {
            id: words[0].into(),
            primary: address(words)?,
            replicas: replicas.collect(),
            slots,
        })
    };
    lines.iter().filter_map(shard).collect()
}
