//! What a node of a region refuses.

use super::Regions;
use crate::execute::admission::route;
use crate::spec::{FlowCommand, Handler, flag};
use crate::{Args, Error, ExecContext, Session, Settings, Spec};
use regions::Phase;
use std::sync::atomic::Ordering::Relaxed;

const LEDGER_FULL: Error = Error::text(
    "OOM command not allowed when the changes kept for an unreachable region exceed 'region-ledger-max'. Bring that region back, raise region-ledger-max, or remove the region with REGION FORGET.",
);

pub const NO_REGION: Error = Error::text("ERR This node belongs to no region");
pub const ONE_DATABASE: Error = Error::text("ERR With regions there is one database");
/// A slot's ledger does not follow single keys.
pub const NO_KEY_BY_KEY: Error =
    Error::text("ERR With regions keys leave a node only with their slot: use CLUSTER MIGRATESLOTS");

/// Refuses a command that may use a slot which is not filled yet.
#[cold]
pub(crate) fn admit(context: &ExecContext, session: &Session, spec: &Spec, args: Args) -> Result<(), Error> {
    let has_unfilled = |regions: &&Regions| regions.is_filling() || regions.losses.has_closed();
    let Some(regions) = context.engine.feed.regions().filter(has_unfilled) else {
        return Ok(());
    };
    if spec.has(flag::ADMIN) || session.importing.is_some() {
        return Ok(());
    }
    let (flags, slots) = match session.multi.as_ref().filter(|_| spec.has(flag::NOT_QUEUED)) {
        Some(multi) if matches!(spec.command.run, Handler::Flow(FlowCommand::Exec)) => {
            (multi.flags(), multi.slots().to_vec())
        }
        _ => (spec.command.flags, spec.slots(args).unwrap_or_default().to_vec()),
    };
    // While lost slots are filled again the others serve. The commands of a script come here one by one.
    let of_any = if regions.is_filling() { flag::SCRIPT | flag::ANY_KEY } else { 0 };
    let uses_any = flags & (flag::WHOLE_DB | of_any) != 0;
    let is_unfilled = uses_any || slots.iter().any(|slot| regions.is_unfilled(*slot));
    // A client that is at the wrong node is told so.
    if !is_unfilled || route(context, session, &slots, flags).is_err() {
        return Ok(());
    }
    let registry = regions.registry().ok_or(NO_REGION)?;
    let Some(source) = registry.source().map(|source| registry.name(source)) else {
        return Err(Error::text(
            "TRYAGAIN A slot has lost data, and is being filled again from another region",
        ));
    };
    Err(Error::Text(format!("TRYAGAIN This slot is still being filled from region {source}").into()))
}

/// Refuses a write that no other region would get, or that cannot be kept for one.
#[cold]
pub(crate) fn admit_write(context: &ExecContext, spec: &Spec) -> Result<(), Error> {
    // An append-only file goes through all states that the region has had. Clients get LOADING meanwhile.
    let is_exempt = spec.has(flag::ADMIN) || context.status.is_loading;
    let Some(regions) = context.engine.feed.regions().filter(|_| !is_exempt) else { return Ok(()) };
    if regions.takes_writes() {
        return if regions.is_ledger_full.load(Relaxed) { Err(LEDGER_FULL) } else { Ok(()) };
    }
    let Some(registry) = regions.registry() else { return Ok(()) };
    let name = &registry.own().name;
    Err(Error::Text(match registry.phase {
        _ if registry.is_copy() => format!("ERR This is a copy of region {name}, and takes no writes. If the other process is gone or is a replica now, REGION RESUME {name} takes its place. REGION DETACH leaves the regions for good, and keeps the data"),
        Phase::Behind => format!("ERR Region {name} lacks changes that the other regions count on, and takes no writes. See REGION STATUS"),
        phase => format!("TRYAGAIN Region {name} is {}", phase.name()),
    }.into()))
}

/// Refuses a change of a graph that a write in another region could undo, or that no link could carry.
#[cold]
pub(crate) fn admit_graph(
    settings: &Settings,
    key: &[u8],
    commit: &graph::draft::Commit,
) -> Result<(), Error> {
    if super::abroad::home_of(settings, key).is_none() {
        return Err(Error::text(
            "ERR With regions a graph needs a home: add a pattern for its key to region-home",
        ));
    }
    if commit.version.heap_bytes() > settings.proto_max_bulk_len / 2 {
        return Err(Error::text("ERR With regions a graph may take at most half of proto-max-bulk-len"));
    }
    Ok(())
}
