//! Which server answers at the primary's address. After a crash another one may have that address, and an empty one would empty the shard.
//!
//! Invariant: a replica of a cluster sends PSYNC only when [`check`] has passed on the same connection. So a stranger cannot make it give
//! up its copy either.

use crate::env::Env;
use crate::peer::{Connection, LinkEnd, older};
use crate::shared::Shared;
use gossip::topology::ClusterId;
use proto::{Epoch, FeatureLevel, NodeId};
use std::time::Duration;

/// `REPLCONF shoal-identity ?` is answered with [`own`].
pub const QUESTION: &str = "shoal-identity";

/// The ids of this node's cluster and of the node. `None`: it is in no cluster.
pub fn own<E: Env>(shared: &Shared<E>) -> Option<String> {
    Some(format!("{} {}", shared.topology.load().as_ref()?.cluster, shared.view.load().as_ref()?.myself))
}

/// Takes the answer to `REPLCONF shoal-node`, and asks the server for its ids. `Err`: it has not shown those of our primary.
pub(super) async fn check<E: Env>(
    shared: &Shared<E>,
    tenure: Epoch,
    level: Option<FeatureLevel>,
    wire: &mut Connection<E::Stream>,
) -> Result<(), LinkEnd> {
    let greeted = wire.line().await?;
    if greeted.starts_with("-NOAUTH") {
        return Err(LinkEnd::Io(std::io::Error::other(
            "the primary needs a password (NOAUTH). Set masterauth",
        )));
    }
    if greeted != "+OK" {
        return Err(stranger(&greeted));
    }
    wire.command(&[b"REPLCONF", QUESTION.as_bytes(), b"?"]).await?;
    let shown = wire.line().await?;
    let (cluster, primary) = expected(shared, tenure).await?;
    if older::lacks_identity(level, &shown) {
        return check_older(wire, primary).await;
    }
    if shown == format!("+{cluster} {primary}") { Ok(()) } else { Err(stranger(&shown)) }
}

/// The ids of our cluster and of the primary of our shard. The topology of a new term is published when it is on disk, a moment after
/// the link to its primary has begun.
async fn expected<E: Env>(shared: &Shared<E>, tenure: Epoch) -> Result<(ClusterId, NodeId), LinkEnd> {
    const LOOK: Duration = Duration::from_millis(1);
    const LOOKS_MAX: usize = 1000;
    let published = || {
        let topology = shared.topology.load_full()?;
        let shard = topology.shard_of(shared.view.load().as_ref()?.myself)?;
        (shard.epoch == tenure).then_some((topology.cluster, shard.primary.node))
    };
    for _ in 0..LOOKS_MAX {
        if let Some(ids) = published() {
            return Ok(ids);
        }
        tokio::time::sleep(LOOK).await;
    }
    Err(LinkEnd::Io(std::io::Error::other("the shard is in another epoch than this link")))
}

/// A primary of an older release can show only its node id.
async fn check_older<S>(wire: &mut Connection<S>, primary: NodeId) -> Result<(), LinkEnd>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    wire.command(&[b"CLUSTER", b"MYID"]).await?;
    let mut shown = wire.line().await?;
    if shown.starts_with("-NOPERM") || shown.starts_with("-ERR unknown command") {
        // `masteruser` may be allowed nothing but replication, and an upgrade must not end that. The server knows `shoal-node`, so it
        // refuses PSYNC unless it is a primary in the same epoch.
        tracing::warn!("The primary is of an older release and does not show its node id: {shown}");
        return Ok(());
    }
    if shown.starts_with('$') {
        shown = wire.line().await?;
    }
    if shown == primary.to_string() { Ok(()) } else { Err(stranger(&shown)) }
}

fn stranger(answer: &str) -> LinkEnd {
    let text = format!(
        "the server there has not shown that it is this node's primary, so the data here stay. It replied: {answer}"
    );
    LinkEnd::Io(std::io::Error::other(text))
}
