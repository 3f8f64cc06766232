//! Whether this node can reach another one whose link is silent. A command may take long. But if only these two nodes have lost each other,
//! the cluster says nothing of it, and no answer will come.

use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer;
use crate::shared::Shared;
use proto::{Mono, NodeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// See the module's head.
#[derive(Default)]
pub(super) struct Probes(RefCell<BTreeMap<NodeId, Probe>>);

#[derive(Clone, Copy)]
enum Probe {
    UnderWay,
    Answered(Mono),
    /// When it was sent.
    Failed(Mono),
}

impl Probes {
    /// For a link that has been silent since then: whether the node has not answered on a new connection either. It is asked after half of
    /// `hold`, and has the other half to answer.
    pub fn is_lost<E: Env>(
        self: &Rc<Self>,
        shared: &Arc<Shared<E>>,
        node: NodeId,
        since: Mono,
        hold: Duration,
    ) -> bool {
        let (now, half) = (shared.env.now().mono, (hold / 2).max(Duration::from_millis(500)));
        let since = match self.0.borrow().get(&node) {
            Some(Probe::UnderWay) => return false,
            Some(Probe::Failed(sent)) if *sent > since => return true,
            Some(Probe::Answered(at)) => since.max(*at),
            _ => since,
        };
        if now.since(since) >= half {
            self.0.borrow_mut().insert(node, Probe::UnderWay);
            let (probes, shared) = (self.clone(), shared.clone());
            spawn_local(async move {
                // Any answer counts, also a refusal. A node that takes no new connections may still be running commands.
                let is_there = tokio::time::timeout(half, ask(&shared, node)).await.is_ok();
                let probe =
                    if is_there { Probe::Answered(shared.env.now().mono) } else { Probe::Failed(now) };
                probes.0.borrow_mut().insert(node, probe);
            });
        }
        false
    }
}

/// Without a login, which CLIENT PAUSE would hold up.
async fn ask<E: Env>(shared: &Shared<E>, node: NodeId) -> Result<(), peer::LinkEnd> {
    let target = super::link::target_of(shared, node).map_err(peer::LinkEnd::Io)?;
    let mut connection = peer::connect(shared, &target, super::link::GREETING_SILENCE).await?;
    connection.command(&[b"CLUSTER", b"SUBSCRIBERS", b"COUNT", b""]).await?;
    connection.any_reply().await.map(drop)
}
