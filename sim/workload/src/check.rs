//! The checks of a quiet moment: what was acknowledged is there, all copies are equal value by value, the indexes equal a scan, and
//! the counts are exact.

use crate::keys::is_of_workload;
use crate::link::{eventually, field};
use crate::model::{Dumped, Model, State};
use crate::operator::{INDEXES, Operator, Shard};
use crate::words::SOON_MS;
use crate::{Command, command, short};
use proto::Slot;
use proto::resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

/// All keys of a node, or of all primaries.
type Contents = BTreeMap<Vec<u8>, (State, Dumped)>;

/// The keys at a moment without writes, which were those of the model: each with its digest and the time at which it expires.
#[doc(hidden)]
pub struct Quiet {
    pub at_ms: i64,
    pub keys: BTreeMap<Vec<u8>, (storage::digest::Digest, Option<i64>)>,
}

/// Questions whose answers do not depend on the order in which documents came.
const QUESTIONS: [&str; 5] = [
    "FT.SEARCH hashes * NOCONTENT LIMIT 0 10000",
    "FT.SEARCH hashes @n:[20,70]|@tag:{t1} NOCONTENT LIMIT 0 10000 DIALECT 2",
    "FT.AGGREGATE hashes * GROUPBY 0 REDUCE COUNT 0 AS count",
    "FT.SEARCH documents * NOCONTENT LIMIT 0 10000",
    "FT.SEARCH documents @n:[20,70] NOCONTENT LIMIT 0 10000",
];

impl Operator<'_> {
    /// Pauses the clients, checks everything, and lets them go on. `mirror`: the address of a second system that the primaries fill.
    ///
    /// Replicas, expiry and the removal of slots that have left take their time. So a difference counts when it lasts for a minute.
    pub async fn check(&mut self, mirror: Option<SocketAddr>) {
        let workload = self.workload;
        workload.drain().await;
        workload.note("the check begins");
        // Whatever expires during the run has expired then.
        tokio::time::sleep(Duration::from_millis(SOON_MS + 200 + workload.drift_ms.get() as u64)).await;
        let checked = async {
            let all = eventually(async || self.compare_all().await).await?;
            let keys =
                all.iter().map(|(key, (state, _))| (key.clone(), (state.digest, state.expire_ms))).collect();
            workload.quiet.borrow_mut().push(Quiet { at_ms: workload.now_ms() - 1, keys });
            match mirror {
                Some(address) => self.compare_mirror(address, all).await,
                None => Ok(()),
            }
        };
        if let Err(difference) = checked.await {
            workload.fail(difference);
        }
        workload.resume();
    }

    /// For a node whose append-only file is damaged within an argument. That command may fail at each start.
    #[doc(hidden)]
    pub fn allow_dropped_commands(&mut self) {
        self.may_drop_commands = true;
    }

    /// Waits until another region holds what this one does, at all its nodes. No client writes.
    pub async fn compare_with_region(&mut self, other: &mut Operator<'_>) -> Result<(), String> {
        eventually(async || {
            let (own, others) = (self.all_contents().await?, other.all_contents().await?);
            compare_copies(&own, &others).map_err(|what| format!("in two regions {what}"))
        })
        .await
    }

    /// The keys of all primaries, whose replicas have the same.
    async fn all_contents(&mut self) -> Result<Contents, String> {
        let mut all = Contents::new();
        for shard in &self.shards().await? {
            let contents = self.contents(shard.primary).await?;
            self.compare_shard(shard, &contents).await?;
            all.extend(contents);
        }
        Ok(all)
    }

    async fn compare_all(&mut self) -> Result<Contents, String> {
        let (all, shards) = (self.all_contents().await?, self.shards().await?);
        self.compare_with_model(&all)?;
        if let Some(consumer) = &self.workload.consumer {
            consumer.borrow_mut().compare(self.workload, &all)?;
        }
        // In a cluster the primaries answer, whichever node is asked.
        let own_indexes = shards[0].replicas.iter().filter(|_| !self.workload.setup.is_cluster);
        for node in own_indexes.chain([&shards[0].primary]) {
            self.compare_indexes(*node, &all).await?;
        }
        Ok(all)
    }

    /// Reads all keys of a node, and holds its counts against them.
    async fn contents(&mut self, node: SocketAddr) -> Result<Contents, String> {
        const KEYS_AT_ONCE: usize = 16;
        // A server that is not part of a cluster refuses this, and needs none.
        self.links.call(node, command("READONLY")).await;
        let keys = self.links.ask(node, "KEYS *").await?;
        let keys: Vec<&[u8]> =
            keys.as_list().unwrap_or_default().iter().filter_map(Value::as_bytes).collect();
        let mut contents = Contents::new();
        for some in keys.chunks(KEYS_AT_ONCE) {
            let commands: Vec<Command> = some.iter().flat_map(|key| Dumped::commands(key)).collect();
            let replies =
                self.links.pipeline(node, &commands).await.map_err(|_| format!("{node} does not answer"))?;
            for (key, replies) in some.iter().zip(replies.chunks(2)) {
                let unreadable = |why: String| format!("{node} lists {}, but {why}", key.escape_ascii());
                let dumped = Dumped::of(replies).map_err(unreadable)?;
                let state = dumped.as_ref().and_then(|dumped| dumped.state(self.workload.now_ms()));
                contents.insert(
                    key.to_vec(),
                    state.zip(dumped).ok_or_else(|| unreadable("has no value".into()))?,
                );
            }
        }
        self.workload.counts.borrow_mut().compared += contents.len() as u64;
        self.compare_counts(node, &contents).await?;
        Ok(contents)
    }

    async fn compare_counts(&mut self, node: SocketAddr, contents: &Contents) -> Result<(), String> {
        let (keys, expiring) =
            (contents.len(), contents.values().filter(|(state, _)| state.expire_ms.is_some()).count());
        let (size, info) =
            (self.links.ask(node, "DBSIZE").await?, self.links.text(node, "INFO keyspace stats").await?);
        let counted = field(&info, "db0").unwrap_or("keys=0,expires=0,");
        if size != Value::Int(keys as i64)
            || !counted.starts_with(&format!("keys={keys},expires={expiring},"))
        {
            return Err(format!(
                "{node} has {keys} keys of which {expiring} expire, and counts {size:?} and {counted}"
            ));
        }
        match field(&info, "unexpected_error_replies") {
            Some(count) if count == "0" || self.may_drop_commands => Ok(()),
            count => Err(format!("{node} has dropped commands of its primary: {count:?}")),
        }
    }

    async fn compare_shard(&mut self, shard: &Shard, contents: &Contents) -> Result<(), String> {
        if let Some(key) = contents.keys().find(|key| !shard.owns(Slot::of_key(key))) {
            return Err(format!("{} has {}, whose slot is another's", shard.primary, key.escape_ascii()));
        }
        for replica in &shard.replicas {
            let copy = self.contents(*replica).await?;
            compare_copies(contents, &copy)
                .map_err(|what| format!("{} and its replica {replica}: {what}", shard.primary))?;
        }
        Ok(())
    }

    fn compare_with_model(&self, all: &Contents) -> Result<(), String> {
        let mut model = self.workload.model.borrow_mut();
        model.expire(self.workload.now_ms());
        let keys: BTreeSet<&Vec<u8>> = model
            .known()
            .chain(all.keys().filter(|key| is_of_workload(key, &self.workload.others)))
            .filter(|key| !model.is_in_doubt(key))
            .collect();
        for key in keys {
            match (model.state(key), all.get(key).map(|(state, _)| state)) {
                (None, None) => {}
                (Some(own), Some(shown)) if own.matches(shown, self.workload.drift_ms.get()) => {}
                (own, shown) => {
                    return Err(format!("{} is {shown:?}, and {own:?} was acknowledged", key.escape_ascii()));
                }
            }
        }
        Ok(())
    }

    /// Builds the indexes from the keys that are there, and asks both.
    async fn compare_indexes(&mut self, node: SocketAddr, all: &Contents) -> Result<(), String> {
        let mut scan = Model::default();
        scan.set_time(self.workload.now_ms());
        INDEXES.iter().for_each(|line| drop(scan.run(&command(line))));
        all.iter().for_each(|(key, (_, dumped))| scan.adopt(key, dumped));
        for question in QUESTIONS {
            let (shown, expected) = (self.links.ask(node, question).await?, scan.run(&command(question)));
            assert!(!expected.is_error(), "{question}: {expected:?}");
            let (shown, expected) = (leaves(&shown), leaves(&expected));
            if shown != expected {
                let [more, less] = [(&shown, &expected), (&expected, &shown)].map(|(these, others)| {
                    short(format!("{:?}", Vec::from_iter(these.iter().filter(|leaf| !others.contains(leaf)))))
                });
                return Err(format!("{node}: {question} finds {more} where a scan finds {less}"));
            }
        }
        Ok(())
    }

    /// Lets the primaries fill the second system again, and compares it with them.
    async fn compare_mirror(&mut self, second: SocketAddr, mut all: Contents) -> Result<(), String> {
        for shard in self.shards().await? {
            // No client writes now, and with the plan's delay the copy of some thousand keys would take minutes.
            self.insist(shard.primary, "CONFIG SET rdb-key-save-delay 0").await?;
            self.insist(shard.primary, "MIRROR RESET").await?;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        eventually(async || {
            for shard in self.shards().await? {
                let info = self.links.text(shard.primary, "INFO mirror").await?;
                if field(&info, "mirror_state") != Some("mirroring") {
                    return Err(format!("{} does not fill its mirror: {info}", shard.primary));
                }
            }
            let mirrored = self.contents(second).await?;
            if compare_copies(&all, &mirrored).is_err() {
                // A command without a reply may run late. What it changes or lets expire makes `all` out of date.
                all = self.compare_all().await?;
            }
            compare_copies(&all, &mirrored).map_err(|what| format!("the primaries and their mirror: {what}"))
        })
        .await
    }
}

fn compare_copies(original: &Contents, copy: &Contents) -> Result<(), String> {
    for key in original.keys().chain(copy.keys()) {
        let [original, copy] = [original, copy].map(|contents| contents.get(key).map(|(state, _)| state));
        if original != copy {
            return Err(format!("{} is {original:?} and {copy:?}", key.escape_ascii()));
        }
    }
    Ok(())
}

/// The numbers and texts of a reply, sorted.
fn leaves(reply: &Value) -> Vec<String> {
    let mut all = match reply.as_list() {
        Some(items) => items.iter().flat_map(leaves).collect(),
        None => vec![reply.as_text().map_or_else(|| format!("{reply:?}"), String::from)],
    };
    all.sort_unstable();
    all
}
