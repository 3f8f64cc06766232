//! Commands that did not run wait here for their owner: a primary that is being replaced, or a slot that moves. Their client notices
//! only that it takes longer.

use super::answer::{Heard, Kind, NO_ROOM, To, Unrun};
use super::link::Link;
use super::links::LAST_ANSWERS;
use super::shares::{Queue, script_for};
use super::transaction::Across;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use engine::execute::away::{Plan, by_key, each_key, wait_of};
use engine::{Args, Spec};
use proto::resp::{Refusal, decode, encode_command};
use proto::view::{Health, Role};
use proto::{ClusterView, Mono, NodeId, Slot};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// Between two looks at who owns the slots now.
pub(super) const LOOK: Duration = Duration::from_millis(2);
/// A command is sent again after one look, then after twice as many each time, up to this many.
const LOOKS_MAX: u32 = 16;
/// Before a command on a key that has moved: the new owner takes it before the slot is its own.
const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";
/// A node that may be missing is left out after so many tries.
const OPTIONAL_TRIES: u32 = 2;

pub(super) const DOWN: &[u8] = b"-CLUSTERDOWN The cluster is down\r\n";
const UNCOUNTED: &[u8] = b"-TRYAGAIN A node does not answer, so its subscribers are not known\r\n";
const BEHIND: &[u8] =
    b"-TRYAGAIN The command has waited behind an earlier one of this client, which had to try again\r\n";

/// The clients with commands that are to be sent again.
pub(super) struct Retries<E: Env> {
    clients: RefCell<Vec<Rc<Connection<E>>>>,
    /// A task sends them.
    is_running: Cell<bool>,
}

impl<E: Env> Default for Retries<E> {
    fn default() -> Self {
        Retries { clients: RefCell::default(), is_running: Cell::new(false) }
    }
}

impl<E: Env> Retries<E> {
    fn add(&self, connection: Rc<Connection<E>>) {
        let mut clients = self.clients.borrow_mut();
        if !clients.iter().any(|other| Rc::ptr_eq(other, &connection)) {
            clients.push(connection);
        }
    }
}

impl<E: Env> Worker<E> {
    /// The time that a command has spent at an owner does not count as waiting for one.
    pub(super) fn note_wait(&self, unrun: &mut Unrun<E>, link: &Link<E>) {
        /// An owner that refuses does so at once.
        const SERVED: Duration = Duration::from_millis(200);
        let (now, answer) = (self.shared.env.now().mono, &mut unrun.answer);
        let has_blocked =
            matches!(answer.kind, Kind::Wait(_)) && unrun.is_written && now.since(link.used.get()) > SERVED;
        if has_blocked || answer.tries == 0 && (!unrun.refusal.is_empty() || link.has_refused()) {
            (answer.since, answer.tries) = (now, 0);
        }
        let was_silent = now.since(link.active.get()) >= LAST_ANSWERS;
        if was_silent && answer.counts_subscribers() {
            // Unlike a refused connection, silence does not show that a node has no clients.
            answer.tries = 0;
        }
    }

    /// Keeps a command that did not run, to send it again.
    pub(crate) fn hold_back(self: &Rc<Self>, mut unrun: Unrun<E>) {
        if let Some(asker) = unrun.answer.asker.take_if(|_| unrun.answer.to == To::Watched) {
            return drop(asker.send(Heard::Unrun(unrun.refusal)));
        }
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
        // It may go elsewhere, or in parts.
        routed.pipeline.node.set(None);
        let mut waiting = routed.unrun.borrow_mut();
        let place = waiting.partition_point(|other| other.answer.number <= unrun.answer.number);
        waiting.insert(place, unrun);
        drop(waiting);
        self.router.retries.add(connection);
        if !self.router.retries.is_running.replace(true) {
            spawn_local(self.clone().retry());
        }
    }

    async fn retry(self: Rc<Self>) {
        let mut looks = 0u32;
        while !self.router.retries.clients.borrow().is_empty() && !self.is_stopped() {
            looks = looks.wrapping_add(1);
            self.retry_held(looks);
            self.router.links.flush();
            tokio::time::sleep(LOOK).await;
        }
        self.router.retries.is_running.set(false);
    }

    fn retry_held(self: &Rc<Self>, looks: u32) {
        let Some(view) = self.shared.view.load_full() else { return };
        let held = self.router.retries.clients.take();
        let mut answered = Vec::new();
        for connection in held.into_iter().filter(|c| !c.is_closed()) {
            self.send_again(&connection, &view, looks, &mut answered);
            if !connection.routed().unrun.borrow().is_empty() {
                self.router.retries.clients.borrow_mut().push(connection);
            }
        }
        self.send_answers(answered);
    }

    /// Sends the commands again that have only waited for the answers which these clients have just got.
    pub(super) fn resend_behind(self: &Rc<Self>, answered: &mut Vec<Rc<Connection<E>>>) {
        if !self.router.retries.is_running.get() || !self.is_strict() {
            return;
        }
        let Some(view) = self.shared.view.load_full() else { return };
        for connection in answered.clone() {
            self.send_again(&connection, &view, 0, answered);
        }
        self.flush_links_soon();
    }

    /// Whether a command goes whole over a shared link to the owner of its slot, so that others may go there with it.
    fn can_be_pipelined(&self, view: &ClusterView, unrun: &Unrun<E>) -> bool {
        /// A longer command goes alone, rather than being parsed at each look.
        const BYTES_MAX: usize = 16 << 10;
        let is_whole = |(spec, args): &(&Spec, Vec<Vec<u8>>)| {
            let args = Vec::from_iter(args.iter().map(Vec::as_slice));
            matches!(Plan::of(view, spec, &args), Plan::At(_)) && !moves_by_keys(view, spec, &args)
        };
        !unrun.answer.connection.routed().is_held_up.get()
            && unrun.bytes.len() <= BYTES_MAX
            && self.commands_of(&unrun.bytes).iter().all(is_whole)
    }

    /// Sends the commands of a client again, up to the first that has to wait.
    ///
    /// F2: they go by one view, when those that were sent again before have come back. One of these may be at a former owner.
    /// F16: they go to one node at a time.
    fn send_again(
        self: &Rc<Self>,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        looks: u32,
        answered: &mut Vec<Rc<Connection<E>>>,
    ) {
        let now = self.shared.env.now().mono;
        let hold = Duration::from_millis(self.shared.settings().router_hold_ms);
        let (has_resent, mut is_owner_asked) = (connection.routed().resent.get() > 0, false);
        // The node that has all commands which are under way, if more may follow them.
        let mut open_node = None;
        loop {
            let mut waiting = connection.routed().unrun.borrow_mut();
            let Some(first) = waiting.first_mut() else { return };
            // Tasks keep their own order, and may have a command that waits for keys.
            if has_resent && first.answer.asker.is_none() {
                return;
            }
            if self.is_strict() && first.answer.asker.is_none() && first.answer.part.is_none() {
                let node = target(view, first.answer.to, b"").filter(|_| self.can_be_pipelined(view, first));
                if connection.routed().has_others_than(waiting.len()) && (node.is_none() || node != open_node)
                {
                    return;
                }
                open_node = node;
            }
            let first = &mut waiting[0];
            first.answer.since = first.answer.since.max(connection.routed().retry_succeeded.get());
            if is_owner_asked && first.refusal.starts_with(b"-ASK ") {
                // The owner may send an earlier command after its key too, which this one must not overtake.
                first.refusal.clear();
            }
            is_owner_asked |= !first.refusal.starts_with(b"-ASK ");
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
            let (to, tries) = (first.answer.to, first.answer.tries);
            if to == To::Node(view.myself) && self.shared.state.commits.is_closed() {
                // This node is about to end, which closes the connection. Nothing is wrong with the cluster.
                return;
            }
            let target = target(view, to, &first.refusal);
            // A node that has handed over ends the links of all routers, also of its own. It takes a new one until it ends.
            let is_farewell = to == To::Node(view.myself) && first.refusal.starts_with(b"-TRYAGAIN ");
            let is_late = now.since(first.answer.since) > hold;
            let lacks_subscribers = is_late && target.is_some() && first.answer.counts_subscribers();
            let is_over = is_late
                || !view.can_fail_over && is_down(&first.refusal)
                || matches!(to, To::Optional(_)) && tries >= OPTIONAL_TRIES
                || first.answer.stand_in().is_some()
                    && !is_farewell
                    && (target.is_none() || !first.refusal.is_empty());
            let is_unblocked = connection.routed().unblocked.get().is_some();
            let looks_between = 1u32 << tries.saturating_sub(1).min(LOOKS_MAX.ilog2());
            let target = target.filter(|_| looks.is_multiple_of(looks_between));
            if !is_over && !is_unblocked && target.is_none() && to != To::Watched {
                return;
            }
            let unrun = waiting.remove(0);
            drop(waiting);
            match target {
                // What it watched is forgotten, as if it had changed (F9).
                _ if to == To::Watched || is_unblocked => {
                    let reply = unrun.answer.stand_in().unwrap_or(connection.nil());
                    self.answered(unrun.answer, reply, answered)
                }
                Some(node) if !is_over => self.send_anew(view, node, unrun, answered),
                _ if lacks_subscribers => self.answered(unrun.answer, UNCOUNTED, answered),
                _ => {
                    let is_behind = unrun.refusal.is_empty() && connection.routed().is_held_up.get();
                    let refusal = if is_behind { BEHIND } else { &unrun.refusal };
                    let reply = unrun.answer.stand_in().map_or_else(|| last_word(refusal), <[u8]>::to_vec);
                    self.answered(unrun.answer, &reply, answered);
                }
            }
        }
    }

    /// Sends a command again: to `node`, or in parts if its keys have several owners by now.
    fn send_anew(
        self: &Rc<Self>,
        view: &ClusterView,
        node: NodeId,
        unrun: Unrun<E>,
        answered: &mut Vec<Rc<Connection<E>>>,
    ) {
        let Unrun { mut answer, mut bytes, mut replies, refusal, .. } = unrun;
        // F13: all of them, so that they keep their order.
        answer.is_own |= answer.connection.routed().is_held_up.get();
        let is_of_keys = matches!(answer.to, To::Slot(_)) && answer.asker.is_none() && answer.page.is_none();
        let mut queue = if is_of_keys { self.commands_of(&bytes) } else { Vec::new() };
        if answer.kind == Kind::Transaction {
            if !super::send::is_of_one_owner(view, &queue) {
                let across = Across::new(queue, false, Vec::new(), answer);
                return drop(spawn_local(self.clone().run_across(across)));
            }
        } else if let Some((spec, mut args)) = queue.pop() {
            if let Kind::Wait(begun) = &mut answer.kind {
                shorten_wait(spec, &mut args, begun, self.shared.env.now().mono);
                bytes.clear();
                encode_command(&args, &mut bytes);
            }
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            if let Some(plan) = new_plan(view, spec, &args, &refusal) {
                return self.send_by_plan(view, (spec, &args, &bytes), &plan, answer);
            }
            if refusal.starts_with(b"-NOSCRIPT ") {
                let script = script_for(&self.shared.engine, spec, &args).filter(|_| replies == 1);
                let Some(script) = script else { return self.answered(answer, &refusal, answered) };
                bytes.splice(0..0, script);
                replies += 1;
            }
        }
        if refusal.starts_with(b"-ASK ") {
            bytes.splice(0..0, ASKING.iter().copied());
            replies += 1;
        }
        self.send_to(view, node, &bytes, replies, answer);
    }

    /// The client's commands among these, without those that the router has added.
    pub(super) fn commands_of(&self, mut bytes: &[u8]) -> Queue {
        let mut queue = Queue::new();
        while let Ok(Some((value, len))) = decode(bytes) {
            bytes = &bytes[len..];
            let words: Vec<&[u8]> =
                value.as_list().into_iter().flatten().filter_map(|word| word.as_bytes()).collect();
            let spec = self.shared.engine.table.resolve(&words).ok();
            let is_own =
                |spec: &&Spec| super::send::is_watch(spec) || !spec.has(engine::spec::flag::NOT_QUEUED);
            queue.extend(
                spec.filter(is_own).map(|spec| (spec, words.iter().map(|word| word.to_vec()).collect())),
            );
        }
        queue
    }
}

/// Whether one of a command's slots moves key by key.
pub(crate) fn moves_by_keys(view: &ClusterView, spec: &Spec, args: Args) -> bool {
    !view.hints.is_empty()
        && spec.slots(args).unwrap_or_default().iter().any(|slot| view.hint(*slot).is_some())
}

/// `None`: the command still goes to one node, whole.
fn new_plan(view: &ClusterView, spec: &Spec, args: Args, refusal: &[u8]) -> Option<Plan> {
    match Plan::of(view, spec, args) {
        // Some of its keys may be at the new owner already.
        Plan::At(_) if refusal.starts_with(b"-TRYAGAIN ") && moves_by_keys(view, spec, args) => {
            if spec.has(engine::spec::flag::FIRST_KEY) {
                return Some(Plan::InTurn(each_key(spec, args)));
            }
            by_key(spec, args).filter(|plan| matches!(plan, Plan::Parts(parts, _) if parts.len() > 1))
        }
        Plan::Here | Plan::At(_) | Plan::Everywhere(_) | Plan::Pages(_) => None,
        plan => Some(plan),
    }
}

/// Takes the time since `begun` off that for which a command waits.
pub(crate) fn shorten_wait(spec: &Spec, args: &mut [Vec<u8>], begun: &mut Mono, now: Mono) {
    let wait = wait_of(spec, &args.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let Some(wait) = wait.filter(|wait| wait.ms > 0) else { return };
    let passed_ms = now.since(*begun).as_millis() as u64;
    *begun = *begun + Duration::from_millis(passed_ms);
    let left = wait.ms.saturating_sub(passed_ms).max(1) as f64 / wait.unit_ms as f64;
    args[wait.place] = left.to_string().into_bytes();
}

/// A slot of the shard that runs what names no key: this node's, if that has slots.
pub(crate) fn home(view: &ClusterView) -> Slot {
    view.node(&view.my_primary())
        .and_then(|node| node.slots.first())
        .map_or(Slot::default(), |range| range.first)
}

fn is_down(refusal: &[u8]) -> bool {
    refusal.starts_with(b"-CLUSTERDOWN")
}

/// What a client is told that has waited for as long as `router-hold`.
pub(super) fn last_word(refusal: &[u8]) -> Vec<u8> {
    if refusal.starts_with(b"-ASK ") {
        return b"-TRYAGAIN The slot of a key is being moved\r\n".to_vec();
    }
    match Refusal::of_reply(refusal) == Some(Refusal::TryLater) {
        true => refusal.to_vec(),
        false => DOWN.to_vec(),
    }
}

/// The node that has the command's keys now, as far as it is known and may answer.
pub(crate) fn target(view: &ClusterView, to: To, refusal: &[u8]) -> Option<NodeId> {
    let node = match to {
        To::Slot(slot) => match view.hint(slot).filter(|_| refusal.starts_with(b"-ASK ")) {
            Some(hint) => view.node(&hint.to)?,
            // After ASK as well: the move may have ended.
            None => view.owner(slot)?,
        },
        To::Node(node) | To::Optional(node) => view.node(&node)?,
        To::Shard(shard) => {
            view.nodes.iter().find(|node| node.shard == shard && node.role == Role::Primary)?
        }
        To::Watched => return None,
    };
    (node.health != Health::Failed).then_some(node.id)
}
