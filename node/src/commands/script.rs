//! SCRIPT DEBUG, which belongs to a connection. The other subcommands of SCRIPT and FUNCTION are the engine's, unless the
//! cluster shares what they change.

use super::sharing::change;
use crate::cluster::decided::sharing::state::Edit;
use crate::env::Env;
use crate::worker::host::{Functions, HostCx};
use crate::worker::lua_debugger::Mode;
use engine::{Error, HostOutcome};

/// What becomes of a command of the node.
type Outcome = Result<HostOutcome, Error>;

fn debug<E: Env>(cx: &mut HostCx<E>) -> Outcome {
    // In a transaction there is always some of its reply before.
    if !cx.out.is_empty() || cx.connection().output_bytes() > 0 {
        return Err(Error::text("ERR SCRIPT DEBUG must be called outside a pipeline"));
    }
    let modes = [("NO", None), ("YES", Some(Mode::OnCopies)), ("SYNC", Some(Mode::Sync))];
    let mode = modes.iter().find(|(word, _)| cx.is_word(2, word));
    let (_, mode) = mode.ok_or(Error::text("ERR Use SCRIPT DEBUG YES/SYNC/NO"))?;
    cx.connection().debug_mode.set(*mode);
    cx.ok()
}

pub fn functions<E: Env>() -> Functions<E> {
    &[
        ("script|debug", debug::<E>),
        ("script|load", |cx| change(cx, Edit::LoadScript)),
        ("script|flush", |cx| change(cx, Edit::FlushScripts)),
        ("function|load", |cx| change(cx, Edit::Libraries)),
        ("function|restore", |cx| change(cx, Edit::Libraries)),
        ("function|delete", |cx| change(cx, Edit::Libraries)),
        ("function|flush", |cx| change(cx, Edit::Libraries)),
    ]
}
