//! Clients that hear of a new primary hang up on the former one, and repeat what it has not answered. So after a planned failover each
//! node asks the former primary whether it has answered all, before it names the new one.

use super::state::SWITCH_MAX;
use crate::env::Env;
use crate::route::link::call_up;
use crate::shared::Shared;
use proto::NodeId;
use std::sync::Arc;
use std::time::Duration;

/// Between two questions.
const PAUSE: Duration = Duration::from_millis(5);
/// For a node that cannot say: it is of an older release, or its clients stay at its `router-port`. Choice: the commands that have waited
/// during the failover take some milliseconds.
const LAST_ANSWERS: Duration = Duration::from_millis(100);

/// Ends when `primary` knows its role, and `former` has answered its clients. `None`: it has failed.
pub(crate) async fn until_switched<E: Env>(shared: Arc<Shared<E>>, former: Option<NodeId>, primary: NodeId) {
    let ask = async {
        let mut connection = call_up(&shared, primary).await?;
        while connection.call(&[b"ROLE"]).await.ok()?.as_list()?.first()?.as_text()? != "master" {
            tokio::time::sleep(PAUSE).await;
        }
        let Some(former) = former else { return Some(()) };
        let mut connection = call_up(&shared, former).await?;
        while connection.call(&[b"CLUSTER", b"DRAINED"]).await.ok()?.as_int()? == 0 {
            tokio::time::sleep(PAUSE).await;
        }
        (shared.view.load().as_ref()?.node(&former)?.router_port == 0).then_some(())
    };
    if tokio::time::timeout(SWITCH_MAX, ask).await == Ok(None) {
        tokio::time::sleep(LAST_ANSWERS).await;
    }
}
