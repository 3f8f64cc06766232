//! What may run, here and now: an ordered list of gates, as in Redis's `processCommand`. Each refusal changes nothing.

use super::closed::{self, WritesClosed};
use super::exec_context::Status;
use super::session::Face;
use super::sharing::{self, Sharing};
use crate::acl::Context;
use crate::keys::{Keys, evict};
use crate::spec::table::Spec;
use crate::spec::{Handler, flag};
use crate::{Args, Error, ExecContext, Session, Settings, regions};
use proto::view::{ClusterView, Role};
use proto::{NodeId, Slot};
use std::sync::atomic::Ordering;

/// Flags of commands that some gate may refuse now, whichever client sends them; one look per batch instead of a list of gates
/// per command.
pub fn watched(status: &Status, settings: &Settings) -> u64 {
    let is_stale = closed::is_stale(status, settings);
    let is_closed =
        status.is_loading || status.is_paused_for_all || status.is_changing_role || status.is_busy;
    if is_closed || is_stale || status.is_region_closed || status.sharing.is_closed() {
        return flag::ANY;
    }
    let is_write_watched = status.is_replica
        || status.is_log_failing
        || status.is_save_failing
        || status.is_paused
        || status.is_short_of_copies
        || !settings.region_homes.is_empty()
        || settings.min_replicas_to_write > 0;
    let writes = if is_write_watched { flag::WRITE | flag::MAY_REPLICATE } else { 0 };
    let beside = if status.is_async_loading { flag::NO_ASYNC_LOADING } else { 0 };
    writes | beside | if settings.maxmemory > 0 { flag::DENYOOM | flag::DETACHES } else { 0 }
}

/// Gates that need neither keys nor locks.
pub fn admit(context: &mut ExecContext, session: &Session, spec: &Spec, args: Args) -> Result<(), Error> {
    admit_as(context, session, spec, args, spec.command.flags)
}

/// As [`admit`], with other flags than the declared ones: a script may say what it will do.
pub fn admit_as(
    context: &mut ExecContext,
    session: &Session,
    spec: &Spec,
    args: Args,
    flags: u64,
) -> Result<(), Error> {
    if !session.is_authenticated() && !spec.has(flag::NO_AUTH) {
        return Err(Error::text("NOAUTH Authentication required."));
    }
    if session.is_primary_link {
        return Ok(());
    }
    if session.in_multi() && (spec.has(flag::NO_MULTI) || is_mixed(session, spec)) {
        return Err(Error::text("ERR Command not allowed inside a transaction"));
    }
    if let Err(denied) = session.check(spec, args)
        && !(session.face == Face::Hop && spec.has(flag::FOR_ROUTER))
    {
        let acl_context = if session.in_multi() { Context::Multi } else { Context::Toplevel };
        context.host.denied(&denied, acl_context, spec, args, session);
        return Err(denied.error(session.denied_user(), spec));
    }
    if context.status.sharing != Sharing::Off && !context.status.is_loading {
        sharing::admit(context, session, spec)?;
    }
    if is_for_primary(context, session, spec, flags)
        && let Some(address) = context.host.primary_address()
    {
        return Err(Error::Text(format!("REDIRECT {address}").into()));
    }
    // Redis: whatever is queued takes memory, be it a command that takes none.
    let is_queued = session.in_multi() && !spec.has(flag::NOT_QUEUED);
    if is_queued && session.is_routed() && context.cluster.is_some() && !context.status.has_lease {
        // It will run at another node, whose state counts.
        return Ok(());
    }
    if is_queued && !session.in_implicit_multi() || (flags | queued_flags(session, spec)) & flag::DENYOOM != 0
    {
        let room = evict::make_room(context);
        // Another region has accepted these changes, and they may be deletions.
        if !(session.is_region_link && spec.has(flag::ADMIN)) || context.status.is_room_coming {
            room?;
        }
    } else if flags & flag::DETACHES != 0 && flags & flag::WRITE != 0 {
        // Only its end shows whether it needs memory.
        let room = evict::make_room(context);
        context.local.effects.graphs.is_memory_full = room.is_err();
        if context.status.is_room_coming {
            room?;
        }
    }
    let is_write = (flags | queued_flags(session, spec)) & flag::WRITE != 0;
    if is_write && !context.status.sharing.decides(spec) {
        may_write(context, spec)?;
    }
    if session.is_subscribed() && !session.is_resp3 && !spec.has(flag::SUBSCRIBED) {
        let name = &spec.full_name;
        return Err(Error::err(&format!(
            "Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        )));
    }
    let status = &context.status;
    let is_stale = closed::is_stale(status, context.settings);
    let common = flags & common_flags(session, spec);
    if is_stale && common & flag::STALE == 0 {
        return Err(Error::text(
            "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
        ));
    }
    if status.is_loading && common & flag::LOADING == 0 {
        return Err(Error::text("LOADING Redis is loading the dataset in memory"));
    }
    if status.is_async_loading && (flags | queued_flags(session, spec)) & flag::NO_ASYNC_LOADING != 0 {
        return Err(Error::text("LOADING Redis is loading the dataset in memory"));
    }
    if status.is_busy && spec.command.flags & flag::ALLOW_BUSY == 0 {
        // It may have ended meanwhile.
        context.busy_script().map_or(Ok(()), Err)?;
    }
    if !status.is_region_closed {
        return Ok(());
    }
    admit_while_restoring(context, session, spec, args)?;
    regions::admit(context, session, spec, args)
}

/// Refuses what uses keys while `restore-from` fills the shard.
#[cold]
fn admit_while_restoring(
    context: &ExecContext,
    session: &Session,
    spec: &Spec,
    args: Args,
) -> Result<(), Error> {
    if !context.engine.feed.is_restoring()
        || !closed::awaits_restore(&context.status, context.cluster)
        // The restored stream would replace the entries of a change feed.
        || spec.has(flag::ADMIN) && spec.full_name != "changes|apply"
        || session.importing.is_some()
    {
        return Ok(());
    }
    let slots = spec.slots(args).unwrap_or_default();
    let defines_index = spec.has(flag::SCATTERED) && !spec.has(flag::READONLY);
    let uses_any =
        spec.command.flags & (flag::WHOLE_DB | flag::SCRIPT | flag::ANY_KEY) != 0 && !defines_index;
    // A client that is at the wrong node is told so.
    if (uses_any || !slots.is_empty()) && route(context, session, &slots, spec.command.flags).is_ok() {
        return Err(Error::text("LOADING Redis is loading the dataset in memory"));
    }
    Ok(())
}

/// Whether a client that takes redirects has to ask the primary: for writes, and for reads unless it said READONLY.
// Valkey 8. There a planned failover holds such clients up until the new primary leads, and so do we.
fn is_for_primary(context: &ExecContext, session: &Session, spec: &Spec, flags: u64) -> bool {
    let status = &context.status;
    if !session.takes_redirects() || !status.is_replica || status.is_paused || context.cluster.is_some() {
        return false;
    }
    let flags = flags | queued_flags(session, spec);
    flags & flag::WRITE != 0 || flags & flag::READONLY != 0 && !session.is_readonly
}

/// The leader of the cluster decides its changes, while other commands run here at once: no transaction has both.
fn is_mixed(session: &Session, spec: &Spec) -> bool {
    let queued =
        session.multi.as_ref().filter(|multi| !multi.queue.is_empty() && !spec.has(flag::NOT_QUEUED));
    queued.is_some_and(|multi| (multi.flags() ^ spec.command.flags) & flag::LATER != 0)
}

/// For EXEC, what the queued commands would do.
fn queued_flags(session: &Session, spec: &Spec) -> u64 {
    match &session.multi {
        Some(multi) if spec.has(flag::NOT_QUEUED) => multi.flags(),
        _ => 0,
    }
}

/// For EXEC, what all queued commands have.
fn common_flags(session: &Session, spec: &Spec) -> u64 {
    match &session.multi {
        Some(multi) if spec.has(flag::NOT_QUEUED) => multi.common_flags(),
        _ => u64::MAX,
    }
}

pub(crate) fn may_write(context: &ExecContext, spec: &Spec) -> Result<(), Error> {
    let status = &context.status;
    // While a role is handed over writes wait, until it is known whose they are.
    if status.is_replica && !status.is_paused {
        // In a cluster a key leads to its owner; what has no key would change this replica alone.
        let has_no_key = spec.has(flag::WHOLE_DB) || matches!(spec.command.run, Handler::Engine(_));
        // The voters decide a change of indexes, whichever node asks them.
        let has_no_key = has_no_key && !spec.has(flag::SCATTERED);
        let is_refused = context.settings.replica_read_only && (context.cluster.is_none() || has_no_key);
        return if is_refused { Err(Error::ReadOnlyReplica) } else { Ok(()) };
    }
    if let Some(closed) = WritesClosed::of(status, context.settings) {
        return Err(closed.error());
    }
    if status.is_region_closed { regions::admit_write(context, spec) } else { Ok(()) }
}

/// Where a command with keys may run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    Here,
    /// Here if all its keys are here; the slot is leaving key by key.
    HereOrAsk(NodeId),
    /// Here because the client was told to ask here; the slot is arriving key by key.
    Importing,
}

/// Decides by slot, for a command or a transaction with these flags. `slots`: of all keys, ascending; a command without keys
/// runs here.
pub fn route(context: &ExecContext, session: &Session, slots: &[Slot], flags: u64) -> Result<Route, Error> {
    // A router's client is at a replica only by a change of roles, and a script that says nothing of itself may write.
    let is_write = flags & flag::WRITE != 0
        || session.has_router && flags & (flag::SCRIPT | flag::READONLY) == flag::SCRIPT;
    // RESTORE-ASKING asks by itself.
    let is_asking = session.is_asking || flags & flag::ASKING != 0;
    let Some(view) = context.cluster else { return Ok(Route::Here) };
    if session.is_primary_link {
        return Ok(Route::Here);
    }
    if slots.is_empty() {
        return route_keyless(context, session, flags);
    }
    if session.importing.is_some() {
        // The move's target takes them; without a lease it may have been replaced.
        return match context.status.has_lease {
            true => Ok(Route::Here),
            false => Err(Error::CLUSTER_DOWN),
        };
    }
    let slot = slots[0];
    if slots.len() > 1 {
        check_several(view, session, slots)?;
    }
    let Some(owner) = view.owner(slot) else {
        return Err(Error::text("CLUSTERDOWN Hash slot not served"));
    };
    if closed::is_cluster_down(view, context.settings) {
        return match (context.settings.cluster_allow_reads_when_down, is_write) {
            (false, _) => Err(Error::CLUSTER_DOWN),
            (true, true) => {
                Err(Error::text("CLUSTERDOWN The cluster is down and only accepts read commands"))
            }
            (true, false) => route_by_owner(context, view, session, slot, owner.id, (is_write, is_asking)),
        };
    }
    route_by_owner(context, view, session, slot, owner.id, (is_write, is_asking))
}

/// What names no key runs here. For a router's client, what may use data runs only at a primary that serves.
fn route_keyless(context: &ExecContext, session: &Session, flags: u64) -> Result<Route, Error> {
    let needs_primary = match session.marks_refusals {
        true => flags & (flag::WRITE | flag::SCRIPT | flag::WHOLE_DB) != 0,
        false => {
            session.is_routed() && flags & (flag::WRITE | flag::SCRIPT) != 0 && !is_local_read(session, flags)
        }
    };
    match (needs_primary && !context.status.has_lease, context.status.is_replica) {
        (false, _) => Ok(Route::Here),
        (true, true) => Err(Error::text("TRYAGAIN This node is no primary any more")),
        (true, false) => Err(Error::CLUSTER_DOWN),
    }
}

fn is_local_read(session: &Session, flags: u64) -> bool {
    session.is_readonly && flags & flag::READONLY != 0 && flags & flag::WRITE == 0 && !session.in_multi()
}

/// As [`route`], for a transaction that holds its slots: it runs unless they are lost.
pub(super) fn route_held(context: &ExecContext, slots: &[Slot]) -> Result<Route, Error> {
    let has_keys = |view: &ClusterView, slot: Slot| {
        view.owner(slot).is_some_and(|owner| owner.id == view.myself)
            || view.hint(slot).is_some_and(|hint| hint.to == view.myself)
    };
    let owns_all = |view: &ClusterView| slots.iter().all(|slot| has_keys(view, *slot));
    match context.status.has_lease && context.cluster.is_some_and(owns_all) {
        true => Ok(Route::Here),
        false => Err(Error::CLUSTER_DOWN),
    }
}

/// Whether the client sees no cluster, and this node's shard has all keys.
pub(crate) fn is_one_server(context: &ExecContext, session: &Session) -> bool {
    context.cluster.is_none_or(|view| session.face != Face::Cluster && view.has_all_slots(view.my_primary()))
}

/// Keys of several slots are for clients that know none, and for slots that stay together.
fn check_several(view: &ClusterView, session: &Session, slots: &[Slot]) -> Result<(), Error> {
    let owner = |slot: &Slot| view.owner(*slot).map(|owner| owner.id);
    if session.face == Face::Cluster || !slots.iter().all(|slot| owner(slot) == owner(&slots[0])) {
        return Err(Error::CrossSlot);
    }
    match slots.iter().any(|slot| view.hint(*slot).is_some()) {
        true => Err(Error::TryAgain),
        false => Ok(()),
    }
}

/// Whether what a connection brings from another shard is still wanted. To be asked under the locks of the slots, so that
/// the thread that ends it knows after taking each lock once that nothing more comes.
pub fn check_import(session: &Session) -> Result<(), Error> {
    match &session.importing {
        Some(is_wanted) if !is_wanted.load(Ordering::Acquire) => {
            Err(Error::text("ERR The slot migration that this connection belongs to has ended"))
        }
        _ => Ok(()),
    }
}

fn route_by_owner(
    context: &ExecContext,
    view: &ClusterView,
    session: &Session,
    slot: Slot,
    owner: NodeId,
    (is_write, is_asking): (bool, bool),
) -> Result<Route, Error> {
    let hint = if view.hints.is_empty() { None } else { view.hint(slot) };
    if owner == view.myself {
        if !context.status.has_lease {
            return Err(Error::CLUSTER_DOWN);
        }
        return Ok(match hint {
            Some(hint) if hint.is_migrating => Route::HereOrAsk(hint.to),
            _ => Route::Here,
        });
    }
    if let Some(hint) = hint
        && hint.is_importing
        && hint.to == view.myself
        && is_asking
    {
        return if context.status.has_lease { Ok(Route::Importing) } else { Err(Error::CLUSTER_DOWN) };
    }
    if view.me().role == Role::Replica(owner) && session.is_readonly && !is_write {
        return Ok(Route::Here);
    }
    Err(redirect(view, context, session, "MOVED", slot, owner))
}

fn redirect(
    view: &ClusterView,
    context: &ExecContext,
    session: &Session,
    verb: &str,
    slot: Slot,
    to: NodeId,
) -> Error {
    match view.node(&to) {
        Some(node) => {
            let port = node.client_port(session.is_tls);
            let endpoint = node.endpoint(context.settings.preferred_endpoint);
            Error::Text(format!("{verb} {slot} {endpoint}:{port}").into())
        }
        None => Error::text("CLUSTERDOWN Hash slot not served"),
    }
}

/// For slots on the way: whether the keys are here. Their slots are locked.
pub fn check_presence(
    context: &ExecContext,
    session: &Session,
    route: Route,
    keys: &mut Keys<'_>,
    spec: &Spec,
    args: Args,
    slot: Slot,
) -> Result<(), Error> {
    if route == Route::Here {
        return Ok(());
    }
    check_patterns(spec, args)?;
    let places = spec.key_positions(args).unwrap_or_default();
    let names = Vec::from_iter(places.iter().map(|place| args[*place]));
    judge_presence(context, session, route, keys, slot, &names, spec.command.flags)
}

/// As [`check_presence`] for all commands of the session's transaction, before the first one runs.
pub(super) fn check_presence_of_queued(
    context: &ExecContext,
    session: &Session,
    route: Route,
    keys: &mut Keys<'_>,
    slot: Slot,
) -> Result<(), Error> {
    let mut names: Vec<&[u8]> = Vec::new();
    for (spec, args) in session.multi.iter().flat_map(|multi| &multi.queue) {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        check_patterns(spec, &args)?;
        names.extend(spec.key_positions(&args).unwrap_or_default().iter().map(|place| args[*place]));
    }
    names.sort_unstable();
    names.dedup();
    let flags = session.multi.as_ref().map_or(0, |multi| multi.flags());
    judge_presence(context, session, route, keys, slot, &names, flags)
}

/// For a slot that moves key by key. The keys that the patterns of SORT name may be at either node.
pub(crate) fn check_patterns(spec: &Spec, args: Args) -> Result<(), Error> {
    if spec.has(flag::ANY_KEY) && crate::script::reach::has_pattern(args) {
        Err(Error::TryAgain)
    } else {
        Ok(())
    }
}

/// For a slot that moves key by key. Valkey 9 refuses MOVE and COPY to another database in the same way.
pub(crate) fn check_database(context: &ExecContext, flags: u64) -> Result<(), Error> {
    match flags & flag::OTHER_DB != 0 && context.engine.keyspace.databases() > 1 {
        true => Err(Error::TryAgain),
        false => Ok(()),
    }
}

/// For a command or a transaction with these keys and flags.
fn judge_presence(
    context: &ExecContext,
    session: &Session,
    route: Route,
    keys: &mut Keys<'_>,
    slot: Slot,
    names: &[&[u8]],
    flags: u64,
) -> Result<(), Error> {
    check_database(context, flags)?;
    let (missing, named) = (names.iter().filter(|name| keys.peek(name).is_none()).count(), names.len());
    match route {
        Route::HereOrAsk(to) if missing > 0 => {
            // Some here and some there: neither side could run it.
            if missing < named {
                return Err(Error::TryAgain);
            }
            Err(redirect(context.cluster.expect("routed in a cluster"), context, session, "ASK", slot, to))
        }
        Route::Importing if missing > 0 && named > 1 => Err(Error::TryAgain),
        _ if names.iter().any(|name| keys.lacks_partner(name, flags)) => Err(Error::TryAgain),
        _ => Ok(()),
    }
}
