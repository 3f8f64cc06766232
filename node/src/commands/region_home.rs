//! REGION HOME: what a node of another region says on a connection that brings its clients' commands. See `regions/home.rs`.

use crate::env::Env;
use crate::regions::{hello, wait};
use crate::worker::host::HostCx;
use engine::execute::session::Face;
use engine::{Error, HostOutcome};
use regions::Region;

/// What the other region sends beside its client's commands. Scripts can call none of these.
const OWN_RIGHTS: [&[u8]; 6] = [b"+region|home", b"+multi", b"+exec", b"+watch", b"+eval", b"+eval_ro"];

/// `REGION HOME [MARK | ROUTE rule... | SYNC region | DRAIN region]`
pub(super) fn run<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    match cx.args.len() {
        2 => {}
        // Commands that did not run are then answered as for a router.
        3 if cx.is_word(2, "MARK") => cx.session.marks_refusals = true,
        4 if cx.is_word(2, "SYNC") => return sync(cx),
        4 if cx.is_word(2, "DRAIN") => return drain(cx),
        _ if cx.is_word(2, "ROUTE") => route(cx)?,
        _ => return Err(Error::Syntax),
    }
    cx.session.is_from_region = true;
    cx.ok()
}

/// From now on a cluster is one server to this connection, and its user has no more rights than the rules allow.
fn route<E: Env>(cx: &mut HostCx<E>) -> Result<(), Error> {
    if let Some(user) = cx.session.user().cloned().filter(|_| cx.args.len() > 3) {
        if user.limits().is_some() {
            return Err(Error::text("NOPERM This connection has its limits already"));
        }
        let rules = crate::acl::change::rules(cx.shared());
        let mut limits = rules.new_user(&user.name);
        rules
            .apply_all(&mut limits, &[&cx.args[3..], &OWN_RIGHTS].concat())
            .map_err(|text| Error::err(&text))?;
        cx.session.set_user(Some(user.within(limits.into())), true);
    }
    if cx.host.batch_state.settings.is_cluster {
        cx.connection().routed_as_home.get_or_init(Box::default);
        (cx.session.face, cx.session.has_router, cx.session.is_readonly) = (Face::OneServer, true, false);
    } else {
        cx.session.marks_refusals = true;
    }
    Ok(())
}

/// Answers when that region has all that this one has written by now. Another node of this region is told for which slots that holds.
fn sync<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let region = region(cx)?;
    let user = cx.session.user().map_or(engine::acl::DEFAULT, |user| &user.name).to_vec();
    let (is_hop, reply, shared) = (cx.session.face == Face::Hop, cx.pending_reply(), cx.shared().clone());
    cx.shared().regions.spawn(move || async move {
        if is_hop {
            let slots = wait::sync_here(&shared, region).await;
            reply.answer(|out| {
                out.array(2 * slots.len());
                hello::write_ranges(&slots, out);
            });
        } else {
            wait::sync(&shared, region, &user).await;
            reply.answer(|out| out.ok());
        }
    });
    Ok(HostOutcome::Later)
}

/// Answers 1 if that region has all that this node has written by its earlier values of `region-home`, and 0 if that is not known.
fn drain<E: Env>(cx: &mut HostCx<E>) -> Result<HostOutcome, Error> {
    let (region, reply, shared) = (region(cx)?, cx.pending_reply(), cx.shared().clone());
    cx.shared().regions.spawn(move || async move {
        let is_drained = crate::regions::takeover::drain(&shared, region).await;
        reply.answer(|out| out.int(is_drained.into()));
    });
    Ok(HostOutcome::Later)
}

fn region<E: Env>(cx: &HostCx<E>) -> Result<Region, Error> {
    u8::try_from(cx.int(3)?).ok().and_then(Region::new).ok_or(Error::NotInteger)
}
