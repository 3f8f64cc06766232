//! Commands that did not run wait here for their owner: a primary that is being replaced, or a slot that moves. Their client notices
//! only that it takes longer.

use super::answer::{NO_ROOM, To, Unrun};
use crate::env::Env;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use proto::resp::Refusal;
use proto::{ClusterView, NodeId};
use std::rc::Rc;
use std::time::Duration;

/// Between two looks at who owns the slots now.
const LOOK: Duration = Duration::from_millis(2);
/// A command is sent again after one look, then after twice as many each time, up to this many.
const LOOKS_MAX: u32 = 16;
/// Before a command on a key that has moved: the new owner takes it before the slot is its own.
const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

impl<E: Env> Worker<E> {
    /// Keeps a command that did not run, to send it again.
    pub(crate) fn hold_back(self: &Rc<Self>, mut unrun: Unrun<E>) {
        let connection = unrun.answer.connection.clone();
        if connection.is_closed() {
            return;
        }
        if unrun.bytes.starts_with(ASKING) {
            unrun.bytes.drain(..ASKING.len());
            unrun.replies -= 1;
        }
        unrun.answer.tries += 1;
        let routed = connection.routed();
        let mut waiting = routed.unrun.borrow_mut();
        let place = waiting.partition_point(|other| other.answer.number <= unrun.answer.number);
        waiting.insert(place, unrun);
        drop(waiting);
        let mut held = self.router.held.borrow_mut();
        if !held.iter().any(|c| Rc::ptr_eq(c, &connection)) {
            held.push(connection);
        }
        drop(held);
        if !self.router.is_retrying.replace(true) {
            tokio::task::spawn_local(self.clone().retry());
        }
    }

    async fn retry(self: Rc<Self>) {
        let mut looks = 0u32;
        while !self.router.held.borrow().is_empty() && !self.is_stopped() {
            looks = looks.wrapping_add(1);
            self.retry_held(looks);
            self.flush_links();
            tokio::time::sleep(LOOK).await;
        }
        self.router.is_retrying.set(false);
    }

    fn retry_held(self: &Rc<Self>, looks: u32) {
        let Some(view) = self.shared.view.load_full() else { return };
        let held = self.router.held.take();
        let mut answered = Vec::new();
        for connection in held.into_iter().filter(|c| !c.is_closed()) {
            self.send_again(&connection, &view, looks, &mut answered);
            if !connection.routed().unrun.borrow().is_empty() {
                self.router.held.borrow_mut().push(connection);
            }
        }
        self.send_answers(answered);
    }

    /// Sends the commands of a client again, up to the first that has to wait.
    fn send_again(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        looks: u32,
        answered: &mut Vec<Rc<Connection<E>>>,
    ) {
        let now = self.shared.env.now().mono;
        let hold = Duration::from_millis(self.shared.settings().router_hold_ms);
        loop {
            let mut waiting = connection.routed().unrun.borrow_mut();
            let Some(first) = waiting.first() else { return };
            let lacked_room = first.refusal == NO_ROOM;
            if lacked_room && (connection.is_behind() || !connection.routed().has_room_beside(waiting.len()))
            {
                return;
            }
            if lacked_room {
                // The time that its client took does not count.
                let first = &mut waiting[0];
                (first.answer.since, first.answer.tries, first.refusal) = (now, 0, Vec::new());
            }
            let first = &waiting[0];
            let is_over =
                now.since(first.answer.since) > hold || !view.can_fail_over && is_down(&first.refusal);
            let looks_between = 1u32 << first.answer.tries.saturating_sub(1).min(LOOKS_MAX.ilog2());
            let target =
                target(view, first.answer.to, &first.refusal).filter(|_| looks.is_multiple_of(looks_between));
            if !is_over && target.is_none() && first.answer.to != To::Watched {
                return;
            }
            let Unrun { answer, mut bytes, mut replies, refusal, .. } = waiting.remove(0);
            drop(waiting);
            match target {
                // What it watched is forgotten, as if it had changed (F9).
                _ if answer.to == To::Watched => {
                    let nothing: &[u8] =
                        if connection.session.borrow().is_resp3 { b"_\r\n" } else { b"*-1\r\n" };
                    self.answered(answer, nothing, answered);
                }
                Some(node) if !is_over => {
                    if refusal.starts_with(b"-ASK ") {
                        bytes.splice(0..0, ASKING.iter().copied());
                        replies += 1;
                    }
                    self.send_to(view, node, &bytes, replies, answer);
                }
                _ => self.answered(answer, &last_word(&refusal), answered),
            }
        }
    }
}

fn is_down(refusal: &[u8]) -> bool {
    refusal.starts_with(b"-CLUSTERDOWN")
}

/// What a client is told that has waited for as long as `router-hold`.
fn last_word(refusal: &[u8]) -> Vec<u8> {
    match Refusal::of_reply(refusal) == Some(Refusal::Redirect) || refusal.is_empty() {
        true => b"-CLUSTERDOWN The cluster is down\r\n".to_vec(),
        false => refusal.to_vec(),
    }
}

/// The node that has the command's keys now, as far as it is known and may answer.
pub(crate) fn target(view: &ClusterView, to: To, refusal: &[u8]) -> Option<NodeId> {
    let node = match to {
        To::Slot(slot) if refusal.starts_with(b"-ASK ") => view.node(&view.hint(slot)?.to)?,
        To::Slot(slot) => view.owner(slot)?,
        To::Node(node) => view.node(&node)?,
        To::Watched => return None,
    };
    (node.health != proto::view::Health::Failed).then_some(node.id)
}
