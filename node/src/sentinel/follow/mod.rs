//! SENTINEL MONITOR: clients are told of a primary and its replicas that other Sentinels decide about.
//!
//! This node asks these servers for PING and INFO and hears what the Sentinels say there. When they have made another server
//! the primary, its address moves. What is known of a group is in `group.rs`, and kept in `sentinel.conf` (`file.rs`).
//!
//! Invariant: nothing is changed at these servers, and no vote is given: only AUTH, PING, INFO and SUBSCRIBE are sent.

mod file;
pub mod group;
pub(super) mod state;

pub use state::{FollowState, FollowedGroup, Groups, OPTIONS};

use super::Group;
use crate::config::bytes::to_bytes;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::{self, Connection, LinkEnd, Target};
use crate::shared::Shared;
use group::{Address, Followed};
use proto::resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Groups that a node follows. Choice: each costs two connections for each of its servers.
const GROUPS_MAX: usize = 64;
/// How often servers are asked, and connected again.
const PERIOD: Duration = Duration::from_secs(1);
/// Sentinels speak every two seconds. A connection that is silent for longer is made anew.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Longest reply that is read.
const REPLY_BYTES_MAX: usize = 1024 * 1024;

impl FollowState {
    /// The text of the file, and what it should say.
    fn texts(&self) -> (MutexGuard<'_, String>, String) {
        let saved = self.saved.lock().unwrap_or_else(PoisonError::into_inner);
        let text = file::text_of(&self.groups());
        (saved, text)
    }
    fn is_saved(&self) -> bool {
        let (saved, text) = self.texts();
        *saved == text
    }
}

#[derive(PartialEq, Eq, Debug)]
pub enum Refusal {
    Duplicate,
    TooMany,
}

/// SENTINEL MONITOR.
pub fn begin<E: Env>(shared: &Shared<E>, name: &str, primary: Address, quorum: usize) -> Result<(), Refusal> {
    let now_ms = shared.env.now().wall.0;
    {
        let mut groups = shared.sentinel.follow.groups();
        if groups.contains_key(name) {
            return Err(Refusal::Duplicate);
        }
        if groups.len() >= GROUPS_MAX {
            return Err(Refusal::TooMany);
        }
        groups.insert(name.into(), FollowedGroup::new(Followed::new(primary, quorum, now_ms)));
    }
    adopt(shared);
    Ok(())
}

/// SENTINEL REMOVE. False: no such group is followed.
pub fn end<E: Env>(shared: &Shared<E>, name: &str) -> bool {
    let is_ended = shared.sentinel.follow.groups().remove(name).is_some();
    adopt(shared);
    is_ended
}

/// SENTINEL SET.
pub fn set<E: Env>(shared: &Shared<E>, name: &str, options: Vec<(&str, String)>) {
    if let Some(group) = shared.sentinel.follow.groups().get_mut(name) {
        options.into_iter().for_each(|(option, value)| group.set(option, value));
    }
    adopt(shared);
}

/// SENTINEL RESET.
pub fn reset<E: Env>(shared: &Shared<E>, name: &str) {
    let now_ms = shared.env.now().wall.0;
    if let Some(group) = shared.sentinel.follow.groups().get_mut(name) {
        group.known.reset(now_ms);
    }
    adopt(shared);
}

/// Makes a change of the groups last, and known to those who work on them.
fn adopt<E: Env>(shared: &Shared<E>) {
    save(shared);
    shared.sentinel.follow.changed.notify_one();
    super::tell_of_followed(shared);
}

/// The groups as clients are told of them.
pub fn describe<E: Env>(shared: &Shared<E>) -> Vec<Group> {
    let now_ms = shared.env.now().wall.0;
    let groups = shared.sentinel.follow.groups();
    groups.iter().map(|(name, group)| group.known.group(name, group.down_after_ms(), now_ms)).collect()
}

const FILE: &str = "sentinel.conf";

/// Writes the file if it would say something new.
fn save<E: Env>(shared: &Shared<E>) {
    let (mut saved, text) = shared.sentinel.follow.texts();
    if *saved == text {
        return;
    }
    match storage::disk::write_private(&*shared.env.disk(), FILE, &to_bytes(&text)) {
        Ok(()) => *saved = text,
        Err(error) => {
            tracing::warn!("{FILE} cannot be written: {error}. After a restart, old Sentinels are followed")
        }
    }
}

/// Reads the file. `Err`: it is there and cannot be read.
pub fn load<E: Env>(shared: &Shared<E>) -> Result<(), String> {
    let disk = shared.env.disk();
    let fail = |error: std::io::Error| format!("{FILE} cannot be read: {error}");
    if disk.exists(FILE).map_err(fail)? {
        let text =
            crate::config::bytes::from_bytes(&proto::file_text::plain(&disk.read(FILE).map_err(fail)?));
        *shared.sentinel.follow.groups() =
            file::read(&text, shared.env.now().wall.0).map_err(|reason| format!("{FILE}, {reason}"))?;
    }
    Ok(())
}

/// Whom a connection leads to, for which group, and as whom it logs in.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Link {
    group: String,
    at: Address,
    login: Vec<Vec<u8>>,
    down_after_ms: u64,
}

/// Ends with its owner.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Keeps a link to each server of each group, for as long as the node lives.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let mut links: BTreeMap<Link, Task> = BTreeMap::new();
    loop {
        let wanted = wanted(&shared);
        links.retain(|link, _| wanted.contains(link));
        for link in wanted {
            links.entry(link.clone()).or_insert_with(|| Task(spawn_local(attend(shared.clone(), link))));
        }
        let _ =
            tokio::time::timeout(shared.env.until_next(PERIOD), shared.sentinel.follow.changed.notified())
                .await;
        // What was heard meanwhile.
        if !shared.sentinel.follow.is_saved() {
            let on_disk = shared.clone();
            shared.env.blocking(move || save(&on_disk)).await;
        }
    }
}

fn wanted<E: Env>(shared: &Shared<E>) -> BTreeSet<Link> {
    if shared.settings().sentinel_port == 0 {
        return BTreeSet::new();
    }
    let groups = shared.sentinel.follow.groups();
    let links_of = |(name, group): (&String, &FollowedGroup)| {
        let (login, down_after_ms) = (group.login(), group.down_after_ms());
        let link =
            |at: &Address| Link { group: name.clone(), at: at.clone(), login: login.clone(), down_after_ms };
        group.known.servers().map(link).collect::<Vec<_>>()
    };
    groups.iter().flat_map(links_of).collect()
}

/// Two connections to a server, as a Sentinel has them: who has subscribed cannot ask.
async fn attend<E: Env>(shared: Arc<Shared<E>>, link: Link) {
    let again = async |is_asking: bool| loop {
        let end = if is_asking { ask(&shared, &link).await } else { listen(&shared, &link).await };
        if let Err(end) = end {
            tracing::debug!("{} {}:{}: {end}", link.group, link.at.host, link.at.port);
        }
        tokio::time::sleep(PERIOD).await;
    };
    tokio::join!(again(true), again(false));
}

async fn open<E: Env>(
    shared: &Shared<E>,
    link: &Link,
    silence: Duration,
) -> Result<Connection<E::Stream>, LinkEnd> {
    let from = shared.config().get("bind-source-addr").to_string();
    let server = Target::of_primary(&shared.settings(), &link.at.host, link.at.port);
    let target = Target { from, login: link.login.clone(), ..server };
    Ok(peer::open(shared, &target, silence).await?.with_replies_up_to(REPLY_BYTES_MAX))
}

/// Changes what is known of the link's group, if it is still followed.
fn learn<E: Env, T>(
    shared: &Shared<E>,
    link: &Link,
    with: impl FnOnce(&mut Followed, i64) -> T,
) -> Option<T> {
    let now_ms = shared.env.now().wall.0;
    let mut groups = shared.sentinel.follow.groups();
    groups.get_mut(&link.group).map(|group| with(&mut group.known, now_ms))
}

async fn ask<E: Env>(shared: &Shared<E>, link: &Link) -> Result<(), LinkEnd> {
    // As Redis: a connection on which half of that time has passed in vain is made anew.
    let silence =
        Duration::from_millis(link.down_after_ms / 2).clamp(Duration::from_millis(100), SILENCE_MAX);
    let mut wire = open(shared, link, silence).await?;
    loop {
        match wire.call(&[b"PING"]).await? {
            // As Redis: it lives.
            Value::Error(text) if !["LOADING", "MASTERDOWN"].iter().any(|word| text.starts_with(word)) => {
                return Err(LinkEnd::Refused(text));
            }
            _ => learn(shared, link, |known, now_ms| known.on_pong(&link.at, now_ms)),
        };
        if learn(shared, link, |known, now_ms| known.is_info_due(&link.at, now_ms)) == Some(true) {
            let info = wire.call(&[b"INFO"]).await?;
            let text = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
            learn(shared, link, |known, now_ms| known.on_info(&link.at, &text, now_ms));
        }
        tokio::time::sleep(PERIOD).await;
    }
}

async fn listen<E: Env>(shared: &Shared<E>, link: &Link) -> Result<(), LinkEnd> {
    let mut wire = open(shared, link, SILENCE_MAX).await?;
    wire.command(&[b"SUBSCRIBE", b"__sentinel__:hello"]).await?;
    loop {
        match wire.reply().await? {
            Value::Array(words) if words.first().and_then(Value::as_bytes) == Some(b"message") => {
                let text =
                    String::from_utf8_lossy(words.last().and_then(Value::as_bytes).unwrap_or_default())
                        .into_owned();
                learn(shared, link, |known, now_ms| {
                    if known.on_hello(&link.group, &text, now_ms) {
                        let Address { host, port } = &known.primary;
                        tracing::info!("{}: its Sentinels have made {host}:{port} the primary", link.group);
                    }
                });
            }
            _ => {}
        }
    }
}
