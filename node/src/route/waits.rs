//! Blocked clients share one link to each node (F18). The node answers a command that has to wait with a push of its id, and later with
//! a push of the id and the reply. Its side is `worker/shared_waits.rs`.

use super::answer::{Answer, Heard, Kind, To, Unrun};
use super::ask::hop;
use super::join::elements;
use super::link::{Link, OPTIONAL};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use engine::spec::Group;
use engine::text::number::parse_i64;
use proto::{ClusterView, FeatureLevel, NodeId};
use std::rc::Rc;
use std::time::Duration;

/// Before a node is asked again to end a wait. It refuses while a script has all its keys.
const PAUSE: Duration = Duration::from_millis(10);

impl<E: Env> Worker<E> {
    pub(super) fn can_share_wait(&self, view: &ClusterView, answer: &Answer<E>, node: NodeId) -> bool {
        // These run once more when their time is up.
        let runs_again = answer.connection.routed().blocked.borrow().as_ref().is_none_or(|(spec, args)| {
            spec.command.group == Group::Series || args.iter().any(|arg| arg.eq_ignore_ascii_case(b"CLAIM"))
        });
        !runs_again
            && !answer.connection.routed().is_held_up.get()
            && !self.has_own_links(&answer.connection)
            && !self.shared.pause.holds_writes(self.shared.env.now().mono)
            && view.lowest_level([node]) >= Some(FeatureLevel::ONE_SERVER)
    }

    pub(super) fn take_news_of_wait(
        self: &Rc<Self>,
        link: &Rc<Link<E>>,
        push: &[u8],
        answered: &mut Vec<Rc<Connection<E>>>,
    ) {
        let parts = elements(push);
        let Some(id) = parts.first().and_then(|id| parse_i64(id[1..].trim_ascii_end())) else { return };
        let Some(reply) = parts.get(1) else { return self.note_blocked(link, id) };
        let Some(mut unrun) = link.waits.borrow_mut().remove(&id) else { return };
        self.forget_wait(link, &mut unrun);
        let Some((refusal, command)) = link.refusal(reply) else {
            return self.answered(unrun.answer, *reply, answered);
        };
        if !command.is_empty() && matches!(unrun.answer.kind, Kind::Wait(_)) {
            unrun.bytes = command.to_vec();
        }
        self.hold_back(Unrun { refusal, ..unrun });
    }

    /// The first command on the link waits at its node, with this id.
    fn note_blocked(self: &Rc<Self>, link: &Rc<Link<E>>, id: i64) {
        let Some(unrun) = link.pop_unrun(b"") else { return };
        let connection = unrun.answer.connection.clone();
        let is_over = connection.is_closed()
            || connection.routed().unblocked.get().is_some()
            || unrun.answer.asker.as_ref().is_some_and(|asker| asker.is_closed());
        link.waits.borrow_mut().insert(id, unrun);
        if is_over {
            spawn_local(self.clone().end_shared_wait(connection, link.clone(), id));
        } else {
            connection.routed().shared_waits.borrow_mut().push((link.clone(), id));
        }
    }

    /// A command was taken from the waits of a link. Its time there does not count as waiting for an owner.
    pub(super) fn forget_wait(&self, link: &Rc<Link<E>>, unrun: &mut Unrun<E>) {
        let is_left = |(other, id): &(Rc<Link<E>>, i64)| {
            !Rc::ptr_eq(other, link) || link.waits.borrow().contains_key(id)
        };
        unrun.answer.connection.routed().shared_waits.borrow_mut().retain(is_left);
        (unrun.answer.since, unrun.answer.tries) = (self.shared.env.now().mono, 0);
    }

    /// Ends a client's waits as if their time were up. A reply that is on its way still comes.
    pub(super) fn end_shared_waits(&self, connection: &Rc<Connection<E>>) {
        for (link, id) in connection.routed().shared_waits.take() {
            if let Some(worker) = link.worker.borrow().upgrade() {
                spawn_local(worker.end_shared_wait(connection.clone(), link.clone(), id));
            }
        }
    }

    async fn end_shared_wait(self: Rc<Self>, connection: Rc<Connection<E>>, link: Rc<Link<E>>, id: i64) {
        let (answer, end) =
            (self.new_answer(&connection, 0, To::Watched), hop(&[b"END", id.to_string().as_bytes()]));
        while link.waits.borrow().contains_key(&id) {
            // A command on the link may be waiting for a pause or a lock. Meanwhile a client that is gone must not take an element.
            if link.has_queue() {
                let other = self.router.links.of(&self, &connection, link.key.node, OPTIONAL);
                drop(self.ask_link(&answer, &other, &end, 1));
            }
            let heard = self.ask_link(&answer, &link, &end, 1);
            self.flush_links_soon();
            if matches!(heard.await, Heard::Reply(reply) if reply == b"+OK\r\n") {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
