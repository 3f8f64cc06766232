//! Waits until the other nodes have taken up what the voters have just decided, so that a client may ask any of them next.

use super::target::Target;
use super::{LinkEnd, open};
use crate::env::Env;
use crate::shared::Shared;
use futures_util::future::join_all;
use proto::ClusterView;
use proto::view::{Health, NodeView};
use std::time::Duration;

const LOOK: Duration = Duration::from_millis(2);
/// For a node without slots. A primary that serves has `router-hold`.
const PATIENCE: Duration = Duration::from_millis(500);

/// A node that does not answer is passed over: it takes the decision up when it hears of it.
pub(crate) async fn until_all_have_this_version<E: Env>(shared: &Shared<E>) {
    let Some(view) = shared.view.load_full() else { return };
    let hold = Duration::from_millis(shared.settings().router_hold_ms);
    let wait = async |node: &NodeView| {
        let patience = if node.serves_slots() { hold } else { PATIENCE };
        if tokio::time::timeout(patience, until_known(shared, &view, node, patience)).await.is_err() {
            tracing::warn!(node = %node.id, "A node has not confirmed version {} of the cluster", view.epoch);
        }
    };
    let others = view.nodes.iter().filter(|node| node.id != view.myself && node.health == Health::Online);
    join_all(others.map(wait)).await;
}

async fn until_known<E: Env>(
    shared: &Shared<E>,
    view: &ClusterView,
    node: &NodeView,
    silence: Duration,
) -> Result<(), LinkEnd> {
    let settings = shared.settings.load_full();
    let mut connection =
        open(shared, &Target::of_member(&settings, view, node).with_node_login(&settings), silence).await?;
    loop {
        connection.command(&[b"CLUSTER", b"INFO"]).await?;
        let info = connection.reply().await?;
        let version = info.as_text().and_then(|text| {
            text.lines().find_map(|line| line.strip_prefix("cluster_current_epoch:")?.parse().ok())
        });
        if version.is_none_or(|version: u64| version >= view.epoch.0) {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}
