//! Commands whose change the voters decide while `cluster-share-users-and-functions` is on.

use crate::client::inbox::PendingReply;
use crate::cluster::decided::sharing::state::{Asker, Edit, Job};
use crate::env::Env;
use crate::worker::host::HostCx;
use engine::execute::sharing::{IN_TRANSACTION, Sharing};
use engine::{Error, HostOutcome};
use std::sync::atomic::Ordering;

pub fn is_on<E: Env>(cx: &HostCx<E>) -> bool {
    let state = cx.host.batch_state;
    state.status.sharing != Sharing::Off
        || state.view.is_none() && cx.shared().state.sharing.was_on.load(Ordering::Relaxed)
}

/// Answers when the change holds at all nodes.
pub fn change<E: Env>(cx: &mut HostCx<E>, edit: Edit) -> Result<HostOutcome, Error> {
    ask(cx, Some(edit), |reply, bytes| reply.answer(|out| out.raw(&bytes)))
}

/// `edit`: `None` turns sharing on. `then` answers the client on the control thread, unless there is an error.
pub fn ask<E: Env>(
    cx: &mut HostCx<E>,
    edit: Option<Edit>,
    then: impl FnOnce(PendingReply<E::Socket>, Vec<u8>) + Send + 'static,
) -> Result<HostOutcome, Error> {
    if cx.host.connection.is_none() {
        // The command had left for a side thread, where no reply can come later.
        return Err(Error::text(
            "TRYAGAIN Nothing was changed: the cluster has just begun to share users and functions",
        ));
    }
    if cx.is_nested() && cx.host.part.is_none() {
        return Err(IN_TRANSACTION);
    }
    if cx.host.batch_state.view.is_none() {
        return Err(Error::text("LOADING Redis is loading the dataset in memory"));
    }
    let args = cx.args.iter().map(|arg| arg.to_vec()).collect();
    let asker = Asker { client: cx.host.client.id, user: cx.session.user().cloned(), spec: cx.spec, args };
    let reply = cx.pending_reply();
    let then = Box::new(move |result: Result<Vec<u8>, String>| match result {
        Ok(bytes) => then(reply, bytes),
        Err(text) => reply.answer(|out| out.error(&text)),
    });
    cx.shared().state.sharing.ask(Job { edit, asker, then });
    Ok(HostOutcome::Later)
}
