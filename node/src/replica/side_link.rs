//! A second connection from a replica with a cold tier to its primary, for what has no place in the stream: the stream is the same
//! for all replicas, Redis's among them, and for the append-only file.
//!
//! | the replica sends `REPLCONF` | the primary answers |
//! |---|---|
//! | `shoal-token TOKEN`, on its main link | OK; any other server an error, and there is no second connection |
//! | `shoal-side TOKEN USED seconds` | whether that was the last key, and the next keys in use: database, key, idle time, counter or -1 |
//! | `shoal-side TOKEN LOST` | replid, offset, and the values that it cannot read: database, key, place, swaps |
//! | `shoal-side TOKEN VALUE database key place swaps value` | 1 if it took the value |
//!
//! Invariant: a replica sends a value only after it has carried out the stream up to that offset. The primary takes it only if the
//! key has not changed since ([`storage::Keyspace::repair`]). So it is never stale.

use super::link::{connect, log_in};
use super::state::Target;
use crate::cold::in_use::{self, Used};
use crate::env::Env;
use crate::peer::{Connection, LinkEnd};
use crate::shared::Shared;
use proto::resp::Value;
use proto::{Mono, ReplId, Slot};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use storage::Tier;

/// Between questions for lost values, for which clients of the primary wait.
const LOST_EVERY: Duration = Duration::from_millis(200);
/// The same if the primary has no flash.
const WITHOUT_FLASH_EVERY: Duration = Duration::from_secs(2);
/// Between questions for keys in use. Choice: up to 100,000 keys a second, for about 1 % of one worker of the primary.
const STEP: Duration = Duration::from_millis(10);
/// Between two passes over all keys, and before a connection is tried again.
const REST: Duration = Duration::from_secs(2);

/// Keeps the connection up for as long as the main link lasts.
pub(super) async fn run<E: Env>(
    shared: &Arc<Shared<E>>,
    target: &Target,
    token: Option<ReplId>,
) -> Infallible {
    let Some(token) = token else { std::future::pending().await };
    loop {
        let Err(end) = talk(shared, target, token).await;
        tracing::debug!("The second connection to the primary was closed: {end}");
        tokio::time::sleep(REST).await;
    }
}

async fn talk<E: Env>(
    shared: &Arc<Shared<E>>,
    target: &Target,
    token: ReplId,
) -> Result<Infallible, LinkEnd> {
    let mut wire = connect(shared, target).await?;
    log_in(shared, target, &mut wire).await?;
    let mut link = SideLink { shared, wire, token: token.to_string(), lost_every: LOST_EVERY };
    let (mut lost_due, mut used_due) = (Mono(0), Mono(0));
    // When this pass over the keys began, and the one before.
    let (mut began, mut before) = (None::<Mono>, None::<Mono>);
    loop {
        let now = shared.env.now().mono;
        if now >= lost_due && !link.send_lost().await? {
            lost_due = now + link.lost_every;
        }
        let is_sampling =
            now >= used_due && shared.engine.keyspace.tier().is_some_and(|tier| tier.keys() > 0);
        if is_sampling {
            began.get_or_insert(now);
            let within_s = before.map_or(u32::MAX, |before| now.since(before).as_secs() as u32 + 1);
            if link.take_used(within_s).await? {
                (before, used_due) = (began.take(), now + REST);
            }
        }
        tokio::time::sleep(if is_sampling { STEP } else { lost_due.since(now).max(STEP) }).await;
    }
}

struct SideLink<'a, E: Env> {
    shared: &'a Arc<Shared<E>>,
    wire: Connection<E::Stream>,
    token: String,
    lost_every: Duration,
}

impl<E: Env> SideLink<'_, E> {
    async fn ask(&mut self, words: &[&[u8]]) -> Result<Value, LinkEnd> {
        let head: [&[u8]; 3] = [b"REPLCONF", b"shoal-side", self.token.as_bytes()];
        self.wire.command(&[&head, words].concat()).await?;
        self.wire.reply().await
    }

    /// Returns whether the pass is over.
    async fn take_used(&mut self, within_s: u32) -> Result<bool, LinkEnd> {
        let reply = self.ask(&[b"USED", within_s.to_string().as_bytes()]).await?;
        let Some([Value::Int(is_last), keys @ ..]) = reply.as_list() else { return Err(nonsense()) };
        let parse = |[db, key, idle_s, frequency]: &[Value; 4]| {
            Some(Used {
                db: number(db)?,
                key: key.as_bytes()?.to_vec(),
                idle_s: number(idle_s)?,
                frequency: number(frequency),
            })
        };
        let used: Option<Vec<Used>> = keys.as_chunks().0.iter().map(parse).collect();
        in_use::adopt(self.shared, &used.ok_or_else(nonsense)?).await;
        Ok(*is_last == 1)
    }

    /// Returns whether the primary has taken any value.
    async fn send_lost(&mut self) -> Result<bool, LinkEnd> {
        // Its own clients may have changed what it has.
        if !self.shared.settings().engine.replica_read_only {
            return Ok(false);
        }
        let reply = self.ask(&[b"LOST"]).await?;
        let Some([replid, offset, losses @ ..]) = reply.as_list() else { return Err(nonsense()) };
        if replid.as_bytes().is_some_and(<[u8]>::is_empty) {
            self.lost_every = WITHOUT_FLASH_EVERY;
        }
        let (replid, offset) =
            (replid.as_bytes().and_then(ReplId::from_hex), number(offset).ok_or_else(nonsense)?);
        if losses.is_empty() || replid != Some(self.shared.replication.replid()) {
            return Ok(false);
        }
        // A stream that does not get there ends the main link, and this one with it.
        while self.shared.feed.end().0 < offset {
            tokio::time::sleep(STEP).await;
        }
        let mut is_any = false;
        for [db, key, place, swaps] in losses.as_chunks().0 {
            let [key, place, swaps] = [key, place, swaps].map(|word| word.as_bytes().unwrap_or_default());
            let db: u16 = number(db).ok_or_else(nonsense)?;
            let (shared, own_key) = (self.shared.clone(), key.to_vec());
            if let Some(value) = self.shared.env.blocking(move || copy_of(&shared, db, &own_key)).await {
                is_any |= self.ask(&[b"VALUE", db.to_string().as_bytes(), key, place, swaps, &value]).await?
                    == Value::Int(1);
            }
        }
        Ok(is_any)
    }
}

/// The value of a key as a store has it. Waits for the disk.
fn copy_of<E: Env>(shared: &Shared<E>, db: u16, key: &[u8]) -> Option<Vec<u8>> {
    let keyspace = Some(&shared.engine.keyspace).filter(|keyspace| db < keyspace.databases())?;
    let guard = keyspace.lock_soon(Slot::of_key(key))?;
    let (entry, mut bytes) = (guard.db(db).get(key, keyspace.hash(key))?, Vec::new());
    let Some(wanted) = entry.wanted(db, None) else {
        return Tier::write_value(entry, &mut bytes).then_some(bytes);
    };
    drop(guard);
    keyspace.tier()?.copy(&wanted)
}

fn number<T: TryFrom<i64>>(value: &Value) -> Option<T> {
    value.as_int()?.try_into().ok()
}

fn nonsense() -> LinkEnd {
    LinkEnd::Protocol("a reply of no known form".into())
}
