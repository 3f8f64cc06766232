//! Short stories at the routers of a cluster, beside the clients of the model: what no reply to one command shows. Each round has keys
//! of its own. A round that meets an error ends without a verdict.

mod databases;
mod eviction;
mod news;
mod promises;
mod rights;
mod session;

use crate::Workload;
use crate::keys::{TAGS, slot_of_tag};
use crate::state::Trouble;
use gossip::rng::Rng;
use proto::Slot;
use session::Session;
use std::time::Duration;
use tokio::time::sleep;

/// What the nodes need for the rounds, beside [`crate::client::DIRECTIVES`].
pub const DIRECTIVES: &str =
    "--notify-keyspace-events K$ge --cluster-databases 2 --user guest on >secret ~guest:* +@all";

const PAUSE: Duration = Duration::from_millis(100);
/// Nodes may notice a failure so long after it has healed: a router asks a silent node after 1 s, and waits as long.
const AFTERMATH_MS: i64 = 3000;

/// What a round is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Story {
    /// Messages, keyspace events and invalidations.
    News,
    /// WAIT, and the time that a read may take.
    Copies,
    /// RENAME from shard to shard.
    Renames,
    Databases,
    Rights,
    /// The operator tells it.
    Eviction,
}

impl Story {
    /// Those that [`run`] tells.
    pub const ALL: [Story; 5] = [Story::News, Story::Copies, Story::Renames, Story::Databases, Story::Rights];
}

/// Tells a story again and again.
pub async fn run(workload: &Workload, story: Story) {
    for number in 0..u64::MAX {
        sleep(if matches!(story, Story::Databases | Story::Rights) { PAUSE * 5 } else { PAUSE }).await;
        if workload.is_paused.get() || workload.has_failed() {
            continue;
        }
        workload.busy.update(|busy| busy + 1);
        tell(workload, story, number).await;
        workload.busy.update(|busy| busy - 1);
    }
}

pub(crate) async fn tell(workload: &Workload, story: Story, number: u64) {
    let mut round = Round {
        workload,
        name: format!("{story:?}:{number}").to_lowercase(),
        rng: Rng::new(workload.setup.seed ^ (number << 8 | story as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15)),
        begun_ms: workload.now_ms(),
        flushes: workload.flushes.get(),
        named: Vec::new(),
    };
    workload.note(&round.name);
    let told = match story {
        Story::News => news::tell(&mut round).await,
        Story::Copies => promises::copies(&mut round).await,
        Story::Renames => promises::renames(&mut round).await,
        Story::Databases => databases::tell(&mut round).await,
        Story::Rights => rights::tell(&mut round).await,
        Story::Eviction => eviction::tell(&mut round).await,
    };
    match told {
        Ok(()) => *workload.told.borrow_mut().entry(story).or_default() += 1,
        Err(End::Early(why)) => workload.note(&format!("{} ends early: {why}", round.name)),
        Err(End::Wrong(what)) => workload.fail(format!("{}: {what}", round.name)),
    }
    // Thousands of small keys would keep a delayed snapshot silent for longer than `repl-timeout`.
    _ = round.delete_keys().await;
}

/// Why a round has not come to a good end.
enum End {
    /// It says nothing.
    Early(String),
    Wrong(String),
}

fn expect(is_right: bool, what: impl FnOnce() -> String) -> Result<(), End> {
    if is_right { Ok(()) } else { Err(End::Wrong(what())) }
}

struct Round<'a> {
    workload: &'a Workload,
    name: String,
    rng: Rng,
    begun_ms: i64,
    flushes: u64,
    /// Its own keys.
    named: Vec<String>,
}

impl<'a> Round<'a> {
    fn any_node(&mut self) -> crate::Node {
        let nodes = &self.workload.setup.nodes;
        nodes[self.rng.below(nodes.len() as u64) as usize]
    }

    /// A client of any router.
    async fn session(&mut self) -> Result<Session, End> {
        let router = self.any_node().router.expect("rounds need routers");
        self.workload.note(&format!("{} at {router}", self.name));
        Session::connect(self.workload, router).await
    }

    /// Keys of its own, whose names begin so.
    fn keys(&mut self, start: &str, count: usize) -> Vec<String> {
        let keys = self.names(&format!("{start}{}", self.name), count);
        self.named.extend_from_slice(&keys);
        keys
    }

    async fn delete_keys(&mut self) -> Result<(), End> {
        if self.named.is_empty() {
            return Ok(());
        }
        let (mut client, delete) = (self.session().await?, format!("DEL {}", self.named.join(" ")));
        for line in [&delete, "SELECT 1", &delete] {
            client.ask(line).await?;
        }
        Ok(())
    }

    /// Keys that begin so, in slots that are not moved key by key.
    fn names(&self, start: &str, count: usize) -> Vec<String> {
        let is_spared = |key: &String| {
            (0..TAGS).all(|tag| slot_of_tag(self.workload.setup.seed, tag) != Slot::of_key(key.as_bytes()))
        };
        (0..).map(|serial| format!("{start}:{serial}")).filter(is_spared).take(count).collect()
    }

    /// Whether one of these has happened during the round, or just before it.
    fn has_met(&self, troubles: &[Trouble]) -> bool {
        troubles.iter().any(|trouble| self.workload.has_met(*trouble, self.begun_ms - AFTERMATH_MS))
    }

    fn has_met_a_failure(&self) -> bool {
        self.has_met(&[Trouble::Cut, Trouble::Crash])
    }

    fn has_met_a_flush(&self) -> bool {
        self.flushes % 2 == 1 || self.flushes != self.workload.flushes.get()
    }

    /// Ends the round if its writes may be gone by right.
    fn writes_must_stay(&self) -> Result<(), End> {
        if self.has_met_a_flush() || self.workload.setup.needs_wait && self.has_met_a_failure() {
            return Err(End::Early("its writes may be gone".into()));
        }
        Ok(())
    }
}
