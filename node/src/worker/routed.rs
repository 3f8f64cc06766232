//! Commands of a client that sees the whole cluster as one server: those that run here, and those that go to other nodes
//! ([`crate::route`]).

use super::batch::{Batch, Group, Item};
use super::connection::{Connection, Phase};
use super::run::{Ahead, Inside};
use super::{Core, Worker};
use crate::client::pubsub::{Space, is_about_events};
use crate::client::registry::Door;
use crate::env::Env;
use crate::route::answer::{Seen, To};
use crate::route::everywhere::{REPLACED, drops_indexes, is_publish, of_all_nodes};
use crate::route::hold::{self, home, moves_by_keys};
use crate::route::ids;
use crate::route::on_copies::runs_on_copies;
use crate::route::pipeline::{Place, Stretch};
use crate::route::send::{
    end_remote_watch, is_of_one_owner, is_watch, must_run_alone, needs_primary, why_it_cannot_leave,
    writes_at_all_shards,
};
use crate::shared::batch_state::BatchState;
use engine::execute::away::{Join, Plan, is_for_all_nodes};
use engine::execute::session::ReplyMode;
use engine::execute::transaction;
use engine::regions::home::{WATCHED_ELSEWHERE, is_for_home};
use engine::script::run::flags_of;
use engine::spec::{FlowCommand, Handler, flag};
use engine::{Args, Error, Session, Spec};
use proto::{ClusterView, NodeId, Slot};
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// Where the next command of a client runs.
enum Way {
    /// Here.
    Here,
    /// Here, by itself: it changes what the client's other commands mean.
    Alone,
    /// As `Alone`; what it watched at another node is forgotten.
    Unwatch,
    /// Here, from where it goes to its home region.
    Home,
    Away(&'static Spec, Plan),
    /// At the node that has given out an id which it names.
    Named(&'static Spec, NodeId),
    /// A transaction that another node carries out; `None`: several do.
    Transaction(&'static Spec, Option<To>),
    Refused(Error),
    /// A transaction whose WAIT would confirm a write that may be lost.
    InDoubt,
}

impl Way {
    /// The command must not run beside others of its client.
    fn is_alone(&self, session: &Session) -> bool {
        match self {
            Way::Here | Way::Refused(_) | Way::InDoubt => false,
            Way::Alone | Way::Unwatch | Way::Home | Way::Named(..) | Way::Transaction(..) => true,
            Way::Away(spec, plan) => must_run_alone(session, spec, plan),
        }
    }
    fn is_publish(&self) -> bool {
        matches!(self, Way::Away(spec, Plan::Everywhere(_)) if is_publish(spec))
    }
    /// The one node that the command is sent to.
    fn node(&self, view: &ClusterView) -> Option<NodeId> {
        match self {
            Way::Away(_, Plan::At(slot)) => Some(view.owner(*slot)?.id),
            _ => None,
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
        let is_paused = self.shared.pause.holds_writes(batch_state.now.mono);
        let is_strict = self.is_strict();
        while at < end && self.has_current_user(connection) && connection.is_ready() {
            let routed = connection.routed();
            if routed.is_leaving.get() {
                let unrun_bytes = batch.items[at..end].iter().map(|item| item.raw.len as usize).sum();
                if !self.runs_before_leaving(connection, batch.items[at].spec, unrun_bytes) {
                    break;
                }
            }
            let way = self.way(batch, &batch.items[at], connection, batch_state, view);
            // While the client does not read, one answer at a time comes, which can be dropped and asked for again.
            // Messages follow each other, but not a write whose effect their receivers expect.
            let is_alone = way.is_alone(&connection.session.borrow())
                || is_paused
                || way.is_publish()
                    && (!routed.is_publishing.get() || connection.session.borrow().is_subscribed())
                || !view.hints.is_empty()
                    && matches!(way, Way::Away(spec, _) if moves_by_keys(view, spec, &batch.args(&batch.items[at])));
            let node = way.node(view);
            let changes_node =
                is_strict && !way.is_publish() && (node.is_none() || node != routed.pipeline.node.get());
            let must_wait = routed.must_wait(is_alone || changes_node, seen)
                || routed.is_awaiting() && (way.lacks_owner(view) || connection.is_behind());
            if must_wait && (is_alone || !self.shared.env.lacks_rule("F2")) {
                self.await_answers(connection, false);
                break;
            }
            if is_strict
                && (connection.session.borrow().takes_pushes()
                    || matches!(way, Way::Alone)
                    || way.is_publish())
                && self.must_catch_up(connection, view, batch.items[at].spec, end - at)
            {
                break;
            }
            let is_held = is_paused
                && self.is_held_by_pause(connection, &way, &batch.args(&batch.items[at]), batch_state);
            if is_held || connection.is_postponed.get() && matches!(way, Way::Away(..) | Way::Transaction(..))
            {
                self.postpone(connection, is_held);
            }
            let is_first_away =
                is_strict && matches!(way, Way::Away(..) | Way::Transaction(..)) && !routed.is_awaiting();
            if is_held
                || is_first_away && self.awaits_own_copies(connection, view)
                || matches!(way, Way::Away(spec, _) if spec.has(flag::BLOCKING) && self.shared.state.commits.is_closed())
                || matches!(way, Way::Alone)
                    && self.would_miss_events(connection, &batch.args(&batch.items[at]), view)
            {
                connection.set_phase(Phase::Parked);
                self.parked.borrow_mut().push(connection.clone());
                // It is read on, to see it leave.
                connection.wake();
                return self.put_off(connection, batch, at..end);
            }
            routed.go_by(seen);
            routed.is_publishing.set(way.is_publish());
            routed.has_used_keys.update(|has| has || !matches!(way, Way::Alone));
            routed.pipeline.node.set(node);
            let may_begin_stretch = is_strict
                && at + 1 < end
                && !is_paused
                && !routed.pipeline.is_in_steps()
                && (is_first_away || matches!(way, Way::Here) && !self.awaits_own_copies(connection, view));
            if may_begin_stretch {
                let stretch = self.stretch(batch, at..end, connection, batch_state, view);
                if let Some(spec) = stretch.spec.filter(|_| self.begin_stretch(connection, &stretch)) {
                    self.send_stretch(
                        connection,
                        spec,
                        batch.copy_raw(at..at + stretch.count, 0),
                        stretch.count,
                    );
                    routed.caught_up.admit(stretch.count);
                    at += stretch.count;
                    break;
                }
            }
            // Where the next command belongs may depend on what runs before it: a transaction grows.
            let way_at = |place: usize| self.way(batch, &batch.items[place], connection, batch_state, view);
            let count = match way {
                Way::Here => {
                    1 + (at + 1..end).take_while(|place| matches!(way_at(*place), Way::Here)).count()
                }
                Way::Home if !connection.session.borrow().in_multi() => {
                    1 + (at + 1..end).take_while(|place| matches!(way_at(*place), Way::Home)).count()
                }
                Way::Home => 1,
                Way::Alone | Way::Unwatch => 1,
                _ => 0,
            };
            let count = routed.caught_up.admit(count);
            routed.pipeline.advance(count.max(1));
            self.send_on_its_way(batch, &batch.items[at], connection, view, way);
            connection.session.borrow_mut().is_sent_on = false;
            if count == 0 {
                if connection.session.borrow().tracking().is_some() {
                    let pushes = self.take_pushes(connection.id, &connection.session.borrow());
                    self.push_to(connection, pushes.iter(), &mut Vec::new());
                }
                connection.client.saw(1, batch_state.now);
                at += 1;
                continue;
            }
            let part = Group { connection: connection.clone(), items: at..at + count };
            let has_run_all = self.run_here(core, inside, batch, &part, end, batch_state, view, ahead);
            if connection.uncork_if_due() {
                connection.wake();
            }
            if !has_run_all {
                return;
            }
            at += count;
        }
        // A command that has waited here may have gone to another node.
        connection.session.borrow_mut().leave_lock_queue();
        self.put_off(connection, batch, at..end);
        self.shared.clients.count_bytes(&connection.client);
        self.shared.evict_clients();
        if connection.phase() == Phase::InBatch {
            connection.set_phase(Phase::Ready);
        }
        // A blocked client is read on, to see it leave.
        if (connection.phase() != Phase::Waiting || connection.is_postponed.get()) && !connection.is_at_ease()
        {
            connection.wake();
        }
    }

    /// The short commands on keys with which these begin. None where one shard has all keys, or each command needs a look of its own.
    fn stretch(
        &self,
        batch: &Batch<E>,
        items: Range<usize>,
        connection: &Connection<E>,
        batch_state: &BatchState,
        view: &ClusterView,
    ) -> Stretch {
        let (mut stretch, session) = (Stretch::default(), connection.session.borrow());
        if view.has_all_slots(view.my_primary())
            || session.takes_pushes()
            || session.in_multi()
            || session.reply_mode != ReplyMode::On
            || session.is_readonly
            || session.is_no_touch
            || session.is_sent_on
            || batch_state.report_ticks == 0
            || connection.is_behind()
        {
            return stretch;
        }
        for item in batch.items[items].iter().take(connection.routed().window()) {
            let way = self.way(batch, item, connection, batch_state, view);
            let place = match (&way, way.node(view)) {
                (Way::Here, _) => Place::Here,
                (_, Some(node)) => Place::At(node),
                (Way::Away(_, Plan::Parts(..)), _) => Place::Split,
                _ => break,
            };
            if !item.spec.is_some_and(|spec| stretch.add(spec, item.raw.len as usize, place)) {
                break;
            }
        }
        stretch
    }

    /// Whether CLIENT PAUSE at this node holds a command for another one.
    fn is_held_by_pause(
        &self,
        connection: &Connection<E>,
        way: &Way,
        args: Args,
        batch_state: &BatchState,
    ) -> bool {
        let flags = match way {
            Way::Away(spec, _) => match spec.command.run {
                Handler::Script(script) => flags_of(&self.shared.engine, script, args, spec.command.flags),
                _ => spec.command.flags,
            },
            Way::Transaction(..) => {
                connection.session.borrow().multi.as_ref().map_or(0, |multi| multi.flags())
            }
            _ => return false,
        };
        let reads = if batch_state.status.is_paused_for_all { flag::READONLY | flag::SCRIPT } else { 0 };
        flags & (flag::WRITE | flag::MAY_REPLICATE | reads) != 0
    }

    /// F16: whether a crash could still undo the client's last command here. Another shard would keep its next one.
    fn awaits_own_copies(&self, connection: &Connection<E>, view: &ClusterView) -> bool {
        let must_wait = self.shared.state.is_gated.load(Ordering::Acquire)
            && connection.has_held_reply(self.released())
            && !view.has_all_slots(view.myself);
        self.router.awaits_release.update(|awaits| awaits || must_wait);
        must_wait
    }

    /// Whether a command subscribes to keyspace events which the router does not hear yet.
    fn would_miss_events(&self, connection: &Connection<E>, args: Args, view: &ClusterView) -> bool {
        let space = match self.shared.engine.table.resolve(args).map(|spec| &*spec.full_name) {
            Ok("subscribe") => Space::Channel,
            Ok("psubscribe") => Space::Pattern,
            _ => return false,
        };
        connection.client.hears_all_nodes()
            && view.nodes.len() > 1
            && connection.session.borrow().is_authenticated()
            && args[1..].iter().any(|name| is_about_events(space, name))
            && !self.shared.state.hearing.ask(self.shared.env.now().mono)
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
        if batch_state.status.has_lease {
            let connection = &part.connection;
            connection.routed().cover_sent_writes(view, &connection.session, || self.shared.feed.end());
        }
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
            Way::Here | Way::Home => {}
            // Links are for its user and its protocol, which may change.
            Way::Alone | Way::Unwatch => {
                connection.routed().links.borrow_mut().clear();
                if matches!(way, Way::Unwatch) {
                    end_remote_watch(connection);
                } else if item.spec.is_some_and(|spec| writes_at_all_shards(spec, &batch.args(item))) {
                    for primary in view.nodes.iter().filter(|node| node.serves_slots()) {
                        connection.routed().writes_at(view, primary.id);
                    }
                }
            }
            Way::Named(spec, node) => {
                self.send_to_named_node(connection, view, (spec, &batch.args(item), batch.raw(item)), node);
            }
            Way::Away(spec, plan) => {
                if spec.has(flag::DETACHES) {
                    self.drop_job(connection.id);
                }
                self.send_away(connection, view, (spec, &batch.args(item), batch.raw(item)), plan);
            }
            Way::Transaction(exec, to) => self.send_transaction(connection, view, exec, to),
            Way::Refused(error) => self.refuse_routed(connection, &error),
            Way::InDoubt => {
                connection.routed().fail_wait();
                let text = format!("EXECABORT Transaction discarded because of: {REPLACED}");
                self.refuse_routed(connection, &Error::Text(text.into()));
            }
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
        let has_lease = batch_state.status.has_lease && !session.is_sent_on;
        let is_served_here = |slot: Slot| has_lease && owner(slot) == Some(view.myself);
        let runs_here = |slot: Slot| is_served_here(slot) && !connection.routed().goes_by_link();
        // After READONLY, or with `replica-local-reads`. A scan whose pages came from different replicas would begin again and again.
        let is_read_here = |spec: &Spec, slot: Slot| {
            session.is_readonly
                && !has_lease
                && !session.is_sent_on
                && !connection.routed().reads_at_primary()
                && spec.has(flag::READONLY)
                && !matches!(&*spec.full_name, "hscan" | "sscan" | "zscan")
                && owner(slot) == Some(view.my_primary())
        };
        let (engine, settings) = (&self.shared.engine, &batch_state.settings.engine);
        let has_home_changed = || {
            session.multi.as_ref().is_some_and(|multi| !multi.is_aborted)
                && transaction::has_home_changed(&session, engine, settings)
        };
        if !settings.region_homes.is_empty()
            && !item.is_error
            && item.spec.is_none_or(|spec| !spec.has(flag::READONLY))
            && let args = batch.args(item)
            && let Ok(spec) = engine.table.resolve(&args)
            && is_for_home(engine, settings, &session, spec, &args)
            && !has_home_changed()
        {
            return match session.in_multi() && !connection.routed().watching.borrow().is_empty() {
                true => Way::Refused(WATCHED_ELSEWHERE),
                false => Way::Home,
            };
        }
        // Nearly all commands.
        if let (Some(spec), [key, ..]) = (item.spec, batch.keys(item))
            && spec.is_single_key
            && session.is_plain()
        {
            return match runs_here(key.slot) || is_read_here(spec, key.slot) {
                true => Way::Here,
                false => Way::Away(spec, Plan::At(key.slot)),
            };
        }
        let args = batch.args(item);
        let is_for_here =
            item.is_error || !session.is_authenticated() || session.is_subscribed() && !session.is_resp3;
        let Ok(spec) = self.shared.engine.table.resolve(&args) else { return Way::Alone };
        if spec.full_name == "reset" && !item.is_error {
            return Way::Unwatch;
        }
        // ASKING comes from a node that moves a key.
        if is_for_here || session.is_monitor || session.is_asking {
            return Way::Alone;
        }
        if session.in_multi() && !spec.has(flag::NOT_QUEUED) {
            // A subscription may have to wait until the router listens.
            return if spec.has(flag::PUBSUB) { Way::Alone } else { Way::Here };
        }
        if batch_state.status.sharing.decides(spec) {
            return Way::Alone;
        }
        // It is refused here, as any client's. So no part of it has run anywhere.
        if session.check(spec, &args).is_err() {
            let is_exec = matches!(spec.command.run, Handler::Flow(FlowCommand::Exec));
            return if is_exec { Way::Unwatch } else { Way::Alone };
        }
        if let Handler::Flow(command) = spec.command.run {
            match command {
                FlowCommand::Exec if has_home_changed() => return Way::Transaction(spec, None),
                FlowCommand::Exec => {
                    return way_of_transaction(spec, &session, connection, view, is_served_here);
                }
                FlowCommand::Watch if !session.in_multi() => {}
                FlowCommand::Discard if !session.in_multi() => return Way::Alone,
                FlowCommand::Discard | FlowCommand::Unwatch => return Way::Unwatch,
                _ => return Way::Alone,
            }
        }
        match ids::node_of(view, spec, &args) {
            Ok(None) => {}
            Ok(Some(node)) => return Way::Named(spec, node),
            Err(error) => return Way::Refused(error),
        }
        // What concerns all primaries runs here if there is no other.
        let is_only = || {
            let mut owners = view.nodes.iter().filter(|node| node.serves_slots());
            owners.next().is_none_or(|node| node.id == view.myself && has_lease) && owners.next().is_none()
        };
        let door = connection.client.door;
        match Plan::of(view, spec, &args) {
            // SCRIPT EXISTS: this router hands the scripts that it has to whichever node lacks them.
            Plan::Everywhere(Join::And) => Way::Alone,
            Plan::Everywhere(_) | Plan::Pages(_)
                if is_only()
                    && !(door == Door::Router && is_for_all_nodes(spec))
                    && !drops_indexes(&self.shared, connection, spec)
                    && (!spec.has(flag::WAITS)
                        || connection.routed().can_wait_here(view, session.written)) =>
            {
                Way::Alone
            }
            Plan::Here
                if session.is_sent_on
                    || needs_primary(spec)
                        && !is_served_here(home(view))
                        && !is_read_here(spec, home(view)) =>
            {
                Way::Away(spec, Plan::At(home(view)))
            }
            Plan::Here if is_publish(spec) && self.shared.state.hearing.has_routers() => {
                Way::Away(spec, Plan::Everywhere(Join::Sum))
            }
            Plan::Here => match of_all_nodes(view, door, spec, &args) {
                Ok(Some(how)) => Way::Away(spec, Plan::Everywhere(how)),
                Ok(None) => Way::Alone,
                Err(error) => Way::Refused(error),
            },
            Plan::CrossSlot if !runs_on_copies(spec) => Way::Refused(Error::CrossSlot),
            // Their messages reach the nodes of one shard alone.
            Plan::At(_) if spec.has(flag::PUBSUB) && view.has_all_slots(view.my_primary()) => Way::Alone,
            Plan::At(_) if spec.has(flag::PUBSUB) && !spec.has(flag::MAY_REPLICATE) => Way::Refused(
                Error::text("ERR The router has no shard channels: use SUBSCRIBE, which hears all nodes"),
            ),
            Plan::At(slot) if (runs_here(slot) || is_read_here(spec, slot)) && !is_watch(spec) => Way::Here,
            plan => Way::Away(spec, plan),
        }
    }

    fn refuse_routed(&self, connection: &Rc<Connection<E>>, error: &Error) {
        let mut session = connection.session.borrow_mut();
        if session.in_multi() {
            transaction::discard(&mut session, &self.shared.engine);
            end_remote_watch(connection);
        }
        let takes_reply = session.end_reply();
        drop(session);
        self.stats().count_error(error.code());
        if takes_reply {
            connection.send(format!("-{error}\r\n").as_bytes(), 0, self.released());
        }
    }
}

/// A transaction runs where its keys are, and where its client watches some.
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
    // F15. Beside a write of the transaction itself, WAIT confirms nothing in Redis either.
    if multi.flags() & (flag::WAITS | flag::WRITE) == flag::WAITS
        && connection.routed().has_write_in_doubt(view)
    {
        return Way::InDoubt;
    }
    let (slots, watching) = (multi.slots(), connection.routed().watching.borrow());
    let owner = |slot: &Slot| view.owner(*slot).map(|owner| owner.id);
    let first = slots.first().map(&owner);
    let keyless = || multi.queue.iter().filter(|(spec, _)| spec.command.keys.is_empty());
    let is_of_one = slots.iter().all(|slot| Some(owner(slot)) == first)
        && (keyless().next().is_none() || is_of_one_owner(view, &multi.queue));
    let uses_data = multi.flags() & (flag::SCRIPT | flag::WRITE | flag::WHOLE_DB | flag::WAITS) != 0
        && multi.flags() & flag::LATER == 0;
    let slot = slots.first().copied().or((uses_data || session.is_sent_on).then(|| home(view)));
    let refused = |reason| {
        Way::Refused(Error::Text(format!("EXECABORT Transaction discarded because of: {reason}").into()))
    };
    let is_of_all_nodes = |(spec, args): &&(&Spec, Vec<Vec<u8>>)| {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        !is_publish(spec) && of_all_nodes(view, Door::Router, spec, &args) != Ok(None)
    };
    if let Some((spec, _)) =
        keyless().find(is_of_all_nodes).filter(|_| connection.client.door == Door::Router)
    {
        return refused(format!("'{}' is for all nodes, so send it outside of MULTI", spec.full_name));
    }
    let to = match (&watching[..], slot) {
        _ if !is_of_one => None,
        ([link], _) if first.is_none_or(|owner| owner == Some(link.key.node)) => Some(To::Watched),
        ([_, ..], _) => None,
        ([], Some(slot)) if !is_served_here(slot) => Some(To::Slot(slot)),
        ([], _) => return Way::Alone,
    };
    why_it_cannot_leave(session, multi, connection).map_or(Way::Transaction(exec, to), refused)
}
