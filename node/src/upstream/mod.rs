//! `router-upstream`: while this node is a replica, clients of its `router-port` are served by another server, such as the Redis that
//! it is to replace.
//!
//! Each client has a connection of its own there, so everything works that works there. What it reads is asked here as well, and
//! compared (`compare.rs`). When this node becomes the primary, it takes the clients over (`conversation.rs`): the former primary
//! refuses their writes from then on, and what it has refused runs here. The way back is the same.
//!
//! Invariant: a client's commands run in their order, each once.

mod compare;
mod conversation;
mod guard;
mod relay;
pub mod state;
mod subscriptions;

use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use compare::Compare;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;

/// How often it is looked whether this node has become the primary.
const LOOK: Duration = Duration::from_millis(1);

/// Whether this node serves the clients by itself: as the primary, and during FAILOVER until the other server has taken over.
fn is_primary<E: Env>(shared: &Shared<E>) -> bool {
    !shared.state.is_replica.load(Ordering::Acquire)
        || shared.state.is_paused.load(Ordering::Acquire) && crate::replica::failover::is_any(shared)
}

/// Serves a client of `router-port`.
pub fn take<E: Env>(shared: &Arc<Shared<E>>, socket: E::Socket, peer: SocketAddr, own: SocketAddr) {
    if let Some(inbox) = shared.upstream.inbox() {
        let shared_ = shared.clone();
        shared.env.spawn_thread("upstream", Box::new(move || Box::pin(run(shared_, inbox))));
    }
    shared.upstream.take(socket, guard::register(shared, peer, own));
}

async fn run<E: Env>(shared: Arc<Shared<E>>, mut inbox: state::UpstreamInbox<E::Socket>) {
    let (role, roles) = watch::channel(is_primary(&shared));
    let (compare, subscribers) = (Rc::new(Compare::start(&shared)), Rc::default());
    loop {
        tokio::select! {
            biased;
            client = inbox.recv() => {
                let Some((socket, client)) = client else { return };
                let (peer, guard) = (client.peer, guard::Guard::new(shared.clone(), client));
                role.send_if_modified(|was| std::mem::replace(was, is_primary(&shared)) != *was);
                let (shared, compare, roles) = (shared.clone(), compare.clone(), roles.clone());
                let subscribers = Rc::clone(&subscribers);
                spawn_local(async move {
                    let Ok(client) = shared.env.adopt(socket) else { return };
                    if let Err(error) = relay::serve(&shared, client, guard, roles, (&compare, subscribers)).await {
                        tracing::debug!(%peer, "a client of router-upstream has left: {error}");
                    }
                });
            }
            // With the last client, nobody needs to know.
            () = tokio::time::sleep(LOOK), if role.receiver_count() > 1 => {
                let now = is_primary(&shared);
                if role.send_if_modified(|was| std::mem::replace(was, now) != now) {
                    let who = if now { "this node" } else { "router-upstream" };
                    tracing::info!("Clients of router-port are served by {who} now");
                }
            }
        }
    }
}
