//! Waits until the other nodes have taken up what the voters have just decided, so that a client may ask any of them next.

use super::target::Target;
use super::{LinkEnd, open};
use crate::env::Env;
use crate::shared::Shared;
use futures_util::future::join_all;
use proto::view::{Health, NodeView};
use proto::{ClusterView, NodeId};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const LOOK: Duration = Duration::from_millis(2);
/// Before a node is asked again that could not be reached.
const PAUSE: Duration = Duration::from_millis(50);
/// For a node without slots. A primary that serves has `router-hold`.
const PATIENCE: Duration = Duration::from_millis(500);

/// `Err`: the error for the client, which names a primary that may still serve without the decision. Other nodes that do not answer
/// are passed over: they take the decision up before they serve.
pub(crate) async fn until_all_have_this_version<E: Env>(shared: &Shared<E>) -> Result<(), String> {
    let Some(view) = shared.view.load_full() else { return Ok(()) };
    let others = view.nodes.iter().filter(|node| node.id != view.myself && node.health != Health::Failed);
    join_all(others.map(|node| until_confirmed(shared, &view, node))).await.into_iter().collect()
}

async fn until_confirmed<E: Env>(
    shared: &Shared<E>,
    view: &ClusterView,
    node: &NodeView,
) -> Result<(), String> {
    if !node.serves_slots() {
        _ = timeout(PATIENCE, until_known(shared, view, node, PATIENCE)).await;
        return Ok(());
    }
    let hold = Duration::from_millis(shared.settings().router_hold_ms).max(PATIENCE);
    let mut cause = String::from("no answer");
    let insist = async {
        while let Err(end) = until_known(shared, view, node, hold).await {
            cause = end.to_string();
            sleep(PAUSE).await;
        }
    };
    let is_in_time = tokio::select! {
        biased;
        () = insist => true,
        () = until_it_serves_no_more(shared, node.id) => true,
        () = sleep(hold) => false,
    };
    if is_in_time {
        return Ok(());
    }
    tracing::warn!(node = %node.id, cause, "A primary has not confirmed version {} of the cluster", view.epoch);
    Err(format!(
        "ERR The cluster has decided the change, but the primary {} has not confirmed it, and may serve without it for now: {cause}",
        node.id
    ))
}

async fn until_it_serves_no_more<E: Env>(shared: &Shared<E>, id: NodeId) {
    let serves = |view: &ClusterView| {
        view.node(&id).is_some_and(|node| node.serves_slots() && node.health != Health::Failed)
    };
    while shared.view.load().as_deref().is_some_and(serves) {
        sleep(PAUSE).await;
    }
}

async fn until_known<E: Env>(
    shared: &Shared<E>,
    view: &ClusterView,
    node: &NodeView,
    silence: Duration,
) -> Result<(), LinkEnd> {
    let settings = shared.settings.load_full();
    let mut connection = open(
        shared,
        &Target::of_member(&settings, view, node).with_node_login(&settings).with_proof(shared, node.id),
        silence,
    )
    .await?;
    loop {
        connection.command(&[b"CLUSTER", b"INFO"]).await?;
        let info = connection.reply().await?;
        let version = info.as_text().and_then(|text| {
            text.lines().find_map(|line| line.strip_prefix("cluster_current_epoch:")?.parse().ok())
        });
        if version.is_none_or(|version: u64| version >= view.epoch.0) {
            return Ok(());
        }
        sleep(LOOK).await;
    }
}
