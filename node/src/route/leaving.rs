//! Disconnects the clients of Sentinel from a primary that has become a replica, so that they ask for the new one.
//!
//! A client repeats all of a pipeline that is cut. So its commands wait until it has stopped sending, which it does when it needs their
//! replies. Then they run, and the connection ends.

use crate::env::Env;
use crate::env::task::spawn_local;
use crate::worker::Worker;
use crate::worker::connection::{Connection, Phase};
use engine::Spec;
use engine::spec::flag;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::AsyncWrite;

/// A client that sends nothing for so long has sent its whole pipeline. Choice: a thread that has lost its core is back by then.
const QUIET: Duration = Duration::from_millis(50);
/// For a client that never stops sending. Choice: it has its replies before `+switch-master`, which waits for a second.
const QUIET_TRIES: usize = 10;
/// Time for a client to read its last replies. Choice: above the timeouts of client libraries.
const LINGER: Duration = Duration::from_secs(30);

/// How far the disconnection of a client has come.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Leaving {
    /// It may be in the middle of a pipeline.
    #[default]
    Listening,
    /// The same, and its next command waits.
    Holding,
    /// The commands in so many of its bytes run.
    After(u64),
}

impl<E: Env> Worker<E> {
    /// This node is a replica now. Without Sentinels its clients stay, and read from the new primary. So does a tool that changes roles.
    pub(crate) fn lose_primary(self: &Rc<Self>, connection: &Rc<Connection<E>>) {
        let Some(view) = self.shared.view.load_full().filter(|_| connection.is_routed()) else {
            return connection.client.is_leaving.store(false, Ordering::Relaxed);
        };
        let routed = connection.routed();
        routed.has_lost_primary.set(true);
        let is_application = routed.has_used_keys.get() || connection.session.borrow().is_subscribed();
        let is_leaving =
            is_application && !connection.client.is_listener() && self.shared.has_sentinels(&view);
        connection.client.is_leaving.store(is_leaving, Ordering::Relaxed);
        if is_leaving && !routed.is_leaving.replace(true) {
            spawn_local(self.clone().leave_when_quiet(connection.clone()));
        }
    }

    async fn leave_when_quiet(self: Rc<Self>, connection: Rc<Connection<E>>) {
        for _ in 0..QUIET_TRIES {
            let before = connection.client.bytes_in();
            tokio::time::sleep(QUIET).await;
            connection.read_arrived(&self);
            if connection.client.bytes_in() == before {
                break;
            }
        }
        let was = connection.routed().leaving.replace(Leaving::After(connection.client.bytes_in()));
        match connection.phase() {
            Phase::Waiting if was == Leaving::Holding => {
                connection.set_phase(Phase::Ready);
                self.go_on(&connection);
            }
            Phase::Ready if !connection.has_deferred.get() => connection.close(true),
            _ => {}
        }
    }

    /// Closing a socket that has unread input resets it, which drops the replies that the client has not got yet. So the client closes first.
    pub(crate) fn linger(&self, connection: &Rc<Connection<E>>) {
        let connection = connection.clone();
        let drain = async move {
            _ = poll_fn(|cx| Pin::new(&mut *connection.stream.borrow_mut()).poll_shutdown(cx)).await;
            while let Ok(1..) = poll_fn(|cx| connection.poll_input(cx)).await {
                connection.input.borrow_mut().clear();
                tokio::task::yield_now().await;
            }
        };
        spawn_local(tokio::time::timeout(LINGER, drain));
    }

    /// Whether the next command of a leaving client runs now. `unrun_bytes`: of its commands in the batch.
    #[cold]
    pub(crate) fn runs_before_leaving(
        &self,
        connection: &Rc<Connection<E>>,
        spec: Option<&Spec>,
        unrun_bytes: usize,
    ) -> bool {
        let routed = connection.routed();
        let Leaving::After(end) = routed.leaving.get() else {
            routed.leaving.set(Leaving::Holding);
            connection.set_phase(Phase::Waiting);
            return false;
        };
        let start =
            connection.client.bytes_in().saturating_sub((connection.input_bytes() + unrun_bytes) as u64);
        let may_block =
            !connection.session.borrow().in_multi() && spec.is_some_and(|spec| spec.has(flag::BLOCKING));
        if start < end && !may_block {
            return true;
        }
        if routed.is_awaiting() {
            self.await_answers(connection, false);
        } else {
            connection.close(true);
        }
        false
    }
}
