//! Transactions over several shards whose router or whose former primary is gone (X6, X7). The primary asks the other shards, and then runs
//! its part, drops it, or forgets its decision.

use crate::env::Env;
use crate::peer::Connection;
use crate::route::answer::To;
use crate::route::hold::target;
use crate::route::link::{Greeting, Opened, Refused, greet};
use crate::shared::Shared;
use engine::execute::decision::Record;
use futures_util::future::join_all;
use gossip::topology::{Primary, Topology};
use proto::decision::{Fate, Known};
use proto::resp::Value;
use proto::{NodeId, ShardId};
use std::sync::Arc;
use std::time::Duration;

/// Between two looks. A router that lives takes far less to end a transaction.
const LOOK: Duration = Duration::from_millis(100);
/// For one record. The next look tries again.
const PATIENCE: Duration = Duration::from_secs(2);

pub(crate) async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let mut before: Vec<Arc<[u8]>> = Vec::new();
    loop {
        tokio::time::sleep(shared.env.until_next(LOOK)).await;
        let left = shared.engine.keyspace.holds().records_not_open();
        if !left.is_empty() && shared.status(shared.env.now().mono).has_lease {
            let is_due = |bytes: &&Arc<[u8]>| {
                matches!(Record::read(bytes), Some(Record::Prepared { .. }))
                    || before.iter().any(|seen| Arc::ptr_eq(seen, bytes))
            };
            let records = left.iter().filter(is_due).filter_map(|bytes| Record::read(bytes));
            join_all(records.map(|record| tokio::time::timeout(PATIENCE, resolve(&shared, record)))).await;
        }
        before = left;
    }
}

/// `None`: not now.
async fn resolve<E: Env>(shared: &Shared<E>, record: Record<'_>) -> Option<()> {
    let myself = shared.view.load().as_ref()?.myself;
    let id = match record {
        Record::Prepared { id, decider, user } => {
            if outcome(shared, decider, id).await?.fate_of_part()? == Fate::Run {
                return finish(shared, myself, id, user).await;
            }
            tracing::info!("The part of a transaction over several shards is dropped: it was not committed");
            id
        }
        Record::Committed { id, shards } => {
            for shard in shards {
                outcome(shared, shard, id).await.filter(|known| !known.needs_decision())?;
            }
            id
        }
    };
    let mut link = open(shared, myself, None).await.ok()?;
    call(&mut link, &[b"CLUSTER", b"HOP", b"FORGET", id]).await.map(drop)
}

/// What the primary of a shard knows of a transaction.
async fn outcome<E: Env>(shared: &Shared<E>, shard: &[u8], id: &[u8]) -> Option<Known> {
    let view = shared.view.load_full()?;
    let (topology, member) = (
        shared.topology.load_full()?,
        view.nodes.iter().find(|node| node.shard.to_string().as_bytes() == shard),
    );
    let Some(member) = member.filter(|member| !is_given_up(&topology, member.shard)) else {
        tracing::warn!(
            "A transaction over several shards may be half done: one of its shards was removed or given up"
        );
        return Some(Known::Nothing);
    };
    let mut link = open(shared, target(&view, To::Shard(member.shard), b"")?, None).await.ok()?;
    call(&mut link, &[b"CLUSTER", b"HOP", b"OUTCOME", id]).await?.as_text().and_then(Known::of_word)
}

/// S9: an operator has given away all slots of a lost shard, which has ended its term.
fn is_given_up(topology: &Topology, shard: ShardId) -> bool {
    topology.shard(shard).is_some_and(|shard| shard.primary.boot == Primary::NOBODY)
        && !topology.has_slots(shard)
}

/// Runs a part with the rights of its user, if there still is one.
async fn finish<E: Env>(shared: &Shared<E>, myself: NodeId, id: &[u8], user: &[u8]) -> Option<()> {
    let mut link = match open(shared, myself, Some(user)).await {
        Err(Refused::Denied(_)) => open(shared, myself, None).await.ok()?,
        link => link.ok()?,
    };
    call(&mut link, &[b"CLUSTER", b"HOP", b"FINISH", id]).await?;
    tracing::info!("This node runs its part of a transaction over several shards, which its router has left");
    call(&mut link, &[b"EXEC"]).await.map(drop)
}

/// A link as routers have them. `user`: `None` for the one as whom nodes log in.
async fn open<E: Env>(
    shared: &Shared<E>,
    node: NodeId,
    user: Option<&[u8]>,
) -> Result<Connection<E::Stream>, Refused> {
    let own = crate::config::bytes::to_bytes(shared.config().get("masteruser"));
    let user = user.unwrap_or(if own.is_empty() { engine::acl::DEFAULT } else { &own });
    let route = Greeting::Need([b"CLUSTER", &b"ROUTE"[..], user, b"2"].map(Vec::from).into());
    let Opened { stream, .. } = greet(shared, node, &[route]).await?;
    Ok(Connection::new(stream, PATIENCE).with_replies_up_to(usize::MAX))
}

async fn call<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin>(
    link: &mut Connection<S>,
    words: &[&[u8]],
) -> Option<Value> {
    link.command(words).await.ok()?;
    link.reply().await.ok()
}
