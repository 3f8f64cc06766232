//! Blocked commands on a link that the clients of another node's router share (F18). Each stands in the queues of its keys like that of any
//! client, while the link goes on. The router's side is `route/waits.rs`.

use super::Worker;
use super::connection::Connection;
use crate::client::inbox::ClientMessage;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use crate::shared::held_replies::Ending;
use engine::execute::hop::refuse;
use engine::keys::waiters::{SlotWaiters, Waiter};
use engine::{Error, Session};
use proto::resp::Reply;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;

/// For a wait that ends as if its time were up.
pub(super) const TIME_UP: ClientMessage = ClientMessage::Unblock { is_error: false, count: None };

/// F20: time for a router to come for an element. Choice: some round trips between zones. Its client may have taken another, or left.
const TURN: Duration = Duration::from_millis(50);

const SEND_AGAIN: Error =
    Error::text("TRYAGAIN The keys of a blocked command are in use, or at another node");

/// A blocked command, and the link that it came by.
pub(super) struct SharedWait<E: Env> {
    link: Rc<Connection<E>>,
    waiter: Arc<Waiter>,
    timer: Option<JoinHandle<()>>,
}

impl<E: Env> Worker<E> {
    /// Keeps a command that has to wait, and answers with its id.
    #[cold]
    pub(super) fn begin_shared_wait(
        &self,
        link: &Rc<Connection<E>>,
        session: &mut Session,
        waiter: Arc<Waiter>,
        out: &mut Reply,
    ) {
        let (id, shared, timeout) =
            (waiter.session, self.shared.clone(), Duration::from_millis(waiter.timeout_ms));
        session.next_shared_wait = Some(id + 1);
        out.raw(format!(">1\r\n:{id}\r\n").as_bytes());
        shared.counters.blocked.fetch_add(1, Ordering::Relaxed);
        shared.clients.shared_waits.add(self.index, link.id, waiter.clone());
        let timer = (!timeout.is_zero()).then(|| {
            let sleep = tokio::time::sleep(timeout);
            self.keep_timer_before(sleep.deadline());
            spawn_local(async move {
                sleep.await;
                shared.claim_shared_wait(id, TIME_UP);
            })
        });
        self.shared_waits.borrow_mut().insert(id, SharedWait { link: link.clone(), waiter, timer });
    }

    /// Ends a wait as the note says, and tells its router.
    pub(super) fn heed_shared_wait(&self, id: u64, note: ClientMessage) {
        if matches!(note, ClientMessage::Retry) && self.shared.clients.shared_waits.claim(id).is_none() {
            return;
        }
        let Some(SharedWait { link, waiter, timer }) = self.shared_waits.borrow_mut().remove(&id) else {
            return;
        };
        self.shared.clients.shared_waits.remove(id);
        self.end_wait(&waiter);
        if let Some(timer) = timer {
            timer.abort();
        }
        if waiter.takes_turn && matches!(note, ClientMessage::Reply { .. }) {
            spawn_local(pass_turns(self.shared.clone(), waiter.clone()));
        }
        let (mut out, mut ending) =
            (Reply::encoded(format!(">2\r\n:{id}\r\n").into_bytes()), Ending::default());
        match note {
            _ if link.has_left.get() => return,
            ClientMessage::Reply { written, .. } if self.is_in_doubt(written) => return link.close(false),
            ClientMessage::Reply { bytes, written } => {
                if self.shared.observe.report_ticks() == 0 {
                    self.tell_served(&link, &waiter);
                }
                (ending.term, ending.written) = (self.released().term, written);
                out.raw(&bytes);
            }
            ClientMessage::Unblock { .. } => out.raw(&waiter.timeout_reply()),
            // The router sends it again, to whichever node has its keys by then.
            _ => {
                let args = Vec::from_iter(waiter.args().iter().map(Vec::as_slice));
                refuse(&link.session.borrow(), waiter.spec.command.flags, &args, &SEND_AGAIN, &mut out);
            }
        }
        self.reply_late(&link, &mut out, ending);
    }

    /// Hands some commands back to their routers.
    pub(super) fn refuse_shared_waits(&self, is_meant: impl Fn(&Rc<Connection<E>>, &Waiter) -> bool) {
        let waits = self.shared_waits.borrow();
        let ids = Vec::from_iter(
            waits.iter().filter(|(_, wait)| is_meant(&wait.link, &wait.waiter)).map(|(id, _)| *id),
        );
        drop(waits);
        for id in ids {
            self.heed_shared_wait(id, ClientMessage::Retry);
        }
    }

    pub(super) fn refuse_shared_waits_of(&self, link: &Connection<E>) {
        if link.session.borrow().next_shared_wait.is_some() {
            self.refuse_shared_waits(|other, _| other.id == link.id);
        }
    }
}

async fn pass_turns<E: Env>(shared: Arc<Shared<E>>, waiter: Arc<Waiter>) {
    tokio::time::sleep(TURN).await;
    for slot in waiter.slots() {
        let mut guard = shared.lock_in_turn(slot).await;
        if let Some(side) =
            guard.state_mut().side.as_mut().and_then(|side| side.downcast_mut::<SlotWaiters>())
        {
            side.pass_turns(&waiter);
        }
    }
}
