//! Commands of a client that sees the whole cluster as one server: those that run here, and those that go to other nodes
//! ([`crate::route`]).

use super::batch::{Batch, Group, Item};
use super::connection::{Connection, Phase};
use super::run::{Ahead, Inside};
use super::{Core, Worker};
use crate::env::Env;
use crate::route::answer::{Seen, To};
use crate::route::hold;
use crate::route::link::End;
use crate::route::send::{is_alone, is_watch, needs_dry_run, stays_here};
use crate::shared::batch_state::BatchState;
use engine::acl::DEFAULT;
use engine::execute::away::Plan;
use engine::execute::session::Multi;
use engine::execute::transaction;
use engine::spec::{FlowCommand, Handler, flag};
use engine::{Error, Session, Spec};
use proto::{ClusterView, NodeId, Slot};
use std::rc::Rc;

/// Where the next command of a client runs.
enum Way {
    /// Here.
    Here,
    /// Here, by itself: it changes what the client's other commands mean.
    Alone,
    /// As `Alone`; what it watched at another node is forgotten.
    Unwatch,
    Away(&'static Spec, Plan),
    /// A transaction that another node carries out.
    Transaction(&'static Spec, To),
    Refused(Error),
}

impl Way {
    /// The command must not run beside others of its client.
    fn is_alone(&self, session: &Session) -> bool {
        match self {
            Way::Here | Way::Refused(_) => false,
            Way::Alone | Way::Unwatch | Way::Transaction(..) => true,
            Way::Away(spec, plan) => is_alone(spec) || needs_dry_run(session, spec, plan),
        }
    }
    /// No node can take the command now. It would be sent to the next owner before what is still on its way to the former one.
    fn lacks_owner(&self, view: &ClusterView) -> bool {
        let is_lacking = |slot: Slot| hold::target(view, To::Slot(slot), b"").is_none();
        match self {
            Way::Away(_, Plan::At(slot)) => is_lacking(*slot),
            Way::Away(_, Plan::Parts(parts, _)) => parts.iter().any(|part| is_lacking(part.slot)),
            _ => false,
        }
    }
}

impl<E: Env> Worker<E> {
    /// Runs the commands of a client in their order, each where it belongs.
    pub(super) fn run_routed(
        self: &Rc<Self>,
        core: &mut Core,
        inside: &mut Inside,
        batch: &Batch<E>,
        group: &Group<E>,
        batch_state: &BatchState,
        view: &ClusterView,
        ahead: &mut Ahead,
    ) {
        let connection = &group.connection;
        let (mut at, end) = (group.items.start, group.items.end);
        let seen = Seen { epoch: view.epoch, has_lease: batch_state.status.has_lease };
        while at < end && self.has_current_user(connection) && connection.is_ready() {
            let way = self.way(batch, &batch.items[at], connection, batch_state, view);
            let routed = connection.routed();
            // While the client does not read, one answer at a time comes, which can be dropped and asked for again.
            let is_alone = way.is_alone(&connection.session.borrow());
            let must_wait = routed.must_wait(is_alone, seen)
                || routed.is_awaiting() && (way.lacks_owner(view) || connection.is_behind());
            if must_wait && (is_alone || !self.shared.env.lacks_rule("F2")) {
                self.await_answers(connection, false);
                break;
            }
            routed.go_by(seen);
            // Where the next command belongs may depend on what runs before it: a transaction grows.
            let count = match way {
                Way::Here => {
                    let way =
                        |place: usize| self.way(batch, &batch.items[place], connection, batch_state, view);
                    1 + (at + 1..end).take_while(|place| matches!(way(*place), Way::Here)).count()
                }
                Way::Alone | Way::Unwatch => 1,
                _ => 0,
            };
            self.send_on_its_way(batch, &batch.items[at], connection, view, way);
            if count == 0 {
                connection.client.saw(1, batch_state.now);
                at += 1;
                continue;
            }
            let part = Group { connection: connection.clone(), items: at..at + count };
            if !self.run_here(core, inside, batch, &part, end, batch_state, view, ahead) {
                return;
            }
            at += count;
        }
        self.put_off(connection, batch, at..end);
        self.shared.clients.count_bytes(&connection.client);
        self.shared.evict_clients();
        if connection.phase() == Phase::InBatch {
            connection.set_phase(Phase::Ready);
        }
        if connection.phase() != Phase::Waiting && !connection.is_at_ease() {
            connection.wake();
        }
    }

    /// Takes up changes of the client's user, by whose rights its commands are judged before they leave. False: the user is gone.
    fn has_current_user(&self, connection: &Rc<Connection<E>>) -> bool {
        let epoch = self.shared.users.epoch();
        if connection.routed().users_epoch.replace(epoch) != epoch {
            self.renew_user(connection);
            connection.routed().links.borrow_mut().clear();
        }
        !connection.is_closed()
    }

    /// Runs commands as those of any client, and keeps in mind whether they have written. False: not all have run.
    fn run_here(
        self: &Rc<Self>,
        core: &mut Core,
        inside: &mut Inside,
        batch: &Batch<E>,
        part: &Group<E>,
        end: usize,
        batch_state: &BatchState,
        view: &ClusterView,
        ahead: &mut Ahead,
    ) -> bool {
        let has_run_all = self.run_group(core, inside, batch, part, end, batch_state, ahead);
        part.connection.routed().note_written_here(view, part.connection.session.borrow().written);
        has_run_all
    }

    /// Sends what is for other nodes, and makes ready for what runs here.
    fn send_on_its_way(
        self: &Rc<Self>,
        batch: &Batch<E>,
        item: &Item,
        connection: &Rc<Connection<E>>,
        view: &ClusterView,
        way: Way,
    ) {
        match way {
            Way::Here => {}
            // Links are for its user and its protocol, which may change.
            Way::Alone => connection.routed().links.borrow_mut().clear(),
            Way::Unwatch => end_remote_watch(connection),
            Way::Away(spec, plan) => {
                self.send_away(connection, view, (spec, &batch.args(item), batch.raw(item)), plan);
            }
            Way::Transaction(exec, to) => self.send_transaction(connection, view, exec, to),
            Way::Refused(error) => self.refuse_routed(connection, &error),
        }
    }

    fn way(
        &self,
        batch: &Batch<E>,
        item: &Item,
        connection: &Connection<E>,
        batch_state: &BatchState,
        view: &ClusterView,
    ) -> Way {
        let session = connection.session.borrow();
        let owner = |slot: Slot| view.owner(slot).map(|owner| owner.id);
        let has_lease = batch_state.status.has_lease;
        let is_served_here = |slot: Slot| has_lease && owner(slot) == Some(view.myself);
        // A replica answers reads by itself at the port that shows it as one.
        let is_read_here = |spec: &Spec, slot: Slot| {
            session.is_readonly
                && !has_lease
                && spec.has(flag::READONLY)
                && owner(slot) == Some(view.my_primary())
        };
        // Nearly all commands.
        if let (Some(spec), [key, ..]) = (item.spec, batch.keys(item))
            && spec.is_single_key
            && session.is_plain()
        {
            return match is_served_here(key.slot) || is_read_here(spec, key.slot) {
                true => Way::Here,
                false => Way::Away(spec, Plan::At(key.slot)),
            };
        }
        let args = batch.args(item);
        let is_for_here =
            item.is_error || !session.is_authenticated() || session.is_subscribed() && !session.is_resp3;
        let Ok(spec) = self.shared.engine.table.resolve(&args) else { return Way::Alone };
        // ASKING comes from a node that moves a key.
        if is_for_here || session.is_monitor || session.is_asking {
            return Way::Alone;
        }
        if session.in_multi() && !spec.has(flag::NOT_QUEUED) {
            return Way::Here;
        }
        // It is refused here, as any client's. So no part of it has run anywhere.
        if session.check(spec, &args).is_err() {
            let is_exec = matches!(spec.command.run, Handler::Flow(FlowCommand::Exec));
            return if is_exec { Way::Unwatch } else { Way::Alone };
        }
        if let Handler::Flow(command) = spec.command.run {
            match command {
                FlowCommand::Exec => {
                    return way_of_transaction(spec, &session, connection, view, is_served_here);
                }
                FlowCommand::Watch if !session.in_multi() => {}
                FlowCommand::Discard | FlowCommand::Unwatch => return Way::Unwatch,
                _ => return Way::Alone,
            }
        }
        // What concerns all primaries runs here if there is no other.
        let is_only = || {
            let mut owners = view.nodes.iter().filter(|node| node.serves_slots());
            owners.next().is_none_or(|node| node.id == view.myself && has_lease) && owners.next().is_none()
        };
        match Plan::of(view, spec, &args) {
            Plan::Everywhere(_) | Plan::Pages(_) if is_only() => Way::Alone,
            Plan::Here => Way::Alone,
            Plan::CrossSlot => Way::Refused(Error::CrossSlot),
            // Their messages reach the nodes of one shard alone.
            Plan::At(_) if spec.has(flag::PUBSUB) && !spec.has(flag::MAY_REPLICATE) => Way::Refused(
                Error::text("ERR The router has no shard channels: use SUBSCRIBE, which hears all nodes"),
            ),
            Plan::At(slot) if (is_served_here(slot) || is_read_here(spec, slot)) && !is_watch(spec) => {
                Way::Here
            }
            plan => Way::Away(spec, plan),
        }
    }

    fn refuse_routed(&self, connection: &Rc<Connection<E>>, error: &Error) {
        let mut session = connection.session.borrow_mut();
        if session.in_multi() {
            transaction::discard(&mut session, &self.shared.engine);
            end_remote_watch(connection);
        }
        drop(session);
        self.stats().count_error(error.code());
        connection.send(format!("-{error}\r\n").as_bytes(), 0, self.released());
    }
}

/// Forgets the keys that a client watches at another node.
fn end_remote_watch<E: Env>(connection: &Connection<E>) {
    connection.routed().watching.take().iter().for_each(|link| link.close(End::Unrun));
}

/// A transaction runs where its keys are, or where its client watches some.
fn way_of_transaction<E: Env>(
    exec: &'static Spec,
    session: &Session,
    connection: &Connection<E>,
    view: &ClusterView,
    is_served_here: impl Fn(Slot) -> bool,
) -> Way {
    let Some(multi) = &session.multi else { return Way::Alone };
    if multi.is_aborted {
        return Way::Unwatch;
    }
    let (slots, watched) =
        (multi.slots(), connection.routed().watching.borrow().as_ref().map(|l| l.key.node));
    let owner = |slot: &Slot| view.owner(*slot).map(|owner| owner.id);
    let first = slots.first().and_then(&owner);
    // A node that has been replaced cannot say whether its keys have changed: EXEC answers nil then.
    let is_primary = |node: NodeId| view.node(&node).is_some_and(|node| node.serves_slots());
    let is_apart = first.is_some() && watched.is_some_and(|node| first != Some(node) && is_primary(node));
    if is_apart || slots.iter().any(|slot| owner(slot) != first) {
        return Way::Refused(Error::CrossSlot);
    }
    let to = match (watched, slots.first()) {
        (Some(_), _) => To::Watched,
        (None, Some(slot)) if !is_served_here(*slot) => To::Slot(*slot),
        (None, _) => return Way::Alone,
    };
    match why_it_cannot_leave(session, multi, connection) {
        Some(reason) => {
            Way::Refused(Error::Text(format!("EXECABORT Transaction discarded because of: {reason}").into()))
        }
        None => Way::Transaction(exec, to),
    }
}

/// Why a transaction may not be sent to another node.
fn why_it_cannot_leave<E: Env>(
    session: &Session,
    multi: &Multi,
    connection: &Connection<E>,
) -> Option<String> {
    if let Some(link) = &*connection.routed().watching.borrow() {
        let user = session.user().map_or(DEFAULT, |user| &user.name);
        if (&link.key.user[..], link.key.db, link.key.is_resp3) != (user, session.db, session.is_resp3) {
            return Some("the user, the database or the protocol has changed since WATCH".into());
        }
    }
    multi.queue.iter().find_map(|(spec, args)| {
        if stays_here(spec) {
            return Some(format!(
                "'{}' is about this connection or node, and the keys are another node's",
                spec.full_name
            ));
        }
        // Its rights may have changed since the command was queued.
        let user = session.user().filter(|_| !session.is_free())?;
        let denied = user.check(spec, &args.iter().map(Vec::as_slice).collect::<Vec<_>>()).err()?;
        Some(denied.error(user, spec).to_string())
    })
}
