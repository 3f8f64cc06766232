//! Implicit transactions: a router runs the parts of MSET, or a long pipeline, under one hold (F16). Their client has sent no MULTI.
//!
//! Invariant: each command needs the permissions and the memory, and has the effects, that it would have outside of a transaction.

use super::admission;
use super::session::{Face, Multi};
use crate::keys::Keys;
use crate::spec::{FlowCommand, Handler, flag};
use crate::{Args, Error, ExecContext, Session, Spec};

const AWAITED: Error = Error::text("ERR A blocked client is to be served between these commands");

/// `CLUSTER HOP BEGIN`, in the place of MULTI. The router knows which keys MIGRATE has brought here.
pub(super) fn begin(session: &mut Session) {
    let mut multi = Box::<Multi>::default();
    multi.is_implicit = true;
    (session.multi, session.is_asking) = (Some(multi), true);
}

/// For a command that may get BUSY. Those behind a refused BEGIN must not run one by one, and those behind a refused RELEASE must.
pub fn prepare_for_busy(session: &mut Session, spec: &Spec, args: Args) {
    if session.face != Face::Hop || !matches!(spec.command.run, Handler::Flow(FlowCommand::Hop)) {
        return;
    }
    match args[2] {
        b"BEGIN" => session.multi.get_or_insert_default().is_aborted = true,
        b"RELEASE" => session.multi = None,
        _ => {}
    }
}

/// Checks each queued command by itself, under the locks of all. So some may have keys of a slot that moves key by key.
pub(super) fn check(context: &ExecContext, session: &Session, keys: &mut Keys<'_>) -> Result<(), Error> {
    let has_hints = context.cluster.is_some_and(|view| !view.hints.is_empty());
    for (spec, args) in session.multi.iter().flat_map(|multi| &multi.queue) {
        if spec.is_single_key && spec.is_write() && keys.is_awaited(&args[1]) {
            return Err(AWAITED);
        }
        if has_hints {
            let args = Vec::from_iter(args.iter().map(Vec::as_slice));
            let slots = spec.slots(&args).unwrap_or_default();
            let route = admission::route(context, session, &slots, spec.command.flags)?;
            let slot = slots.first().copied().unwrap_or_default();
            admission::check_presence(context, session, route, keys, spec, &args, slot)?;
        }
    }
    Ok(())
}

/// If the transaction is one pop: the number of its first key that exists.
pub(super) fn first_key(multi: &Multi, keys: &mut Keys<'_>) -> Option<usize> {
    let (spec, args) = multi.queue.first().filter(|(spec, _)| spec.has(flag::FIRST_KEY))?;
    let args = Vec::from_iter(args.iter().map(Vec::as_slice));
    spec.key_positions(&args)?.iter().position(|place| keys.peek(args[*place]).is_some())
}
