//! A search command for all primaries.

use crate::env::Env;
use crate::peer::scatter::{Failure, ask_primaries, on_behalf_of, with_retries};
use crate::shared::Shared;
use crate::worker::host::HostCx;
use proto::SlotRange;
use proto::resp::Value;
use std::sync::Arc;

// An old path, for programs that use this crate as a library. Nothing in the workspace uses it.
pub use crate::peer::pool::Idle;

/// A client's command, for nodes that run it for their own slots, with the rights of the client's user.
pub struct Question {
    /// With the greeting that says whose it is.
    commands: Arc<Vec<u8>>,
}

impl Question {
    pub fn of<E: Env>(cx: &HostCx<E>) -> Question {
        // As it is declared: this node may call it otherwise.
        let words: Vec<&[u8]> =
            std::iter::once(cx.spec.full_name.as_bytes()).chain(cx.args[1..].iter().copied()).collect();
        Question::new(Question::user(cx), &words)
    }
    pub(crate) fn new(user: &[u8], words: &[&[u8]]) -> Question {
        Question { commands: on_behalf_of(user, words) }
    }
    pub(crate) fn user<'a, E: Env>(cx: &'a HostCx<E>) -> &'a [u8] {
        cx.session.user().map_or(b"default", |user| &user.name)
    }
}

/// What the primaries answer, each for its slots. `Err`: the text for the client.
pub async fn ask_all<E: Env>(shared: &Arc<Shared<E>>, question: &Question) -> Result<Vec<Vec<u8>>, String> {
    with_retries(shared, || ask_primaries(shared, &question.commands, read_part)).await
}

/// The slots that a node has answered for, and its answer.
fn read_part(reply: &Value) -> Result<(Vec<SlotRange>, Vec<u8>), Failure> {
    search::parts::read(reply.as_bytes().unwrap_or_default())
        .map(|(slots, part)| (slots, part.to_vec()))
        .map_err(|error| Failure::Final(error.into_text().into_owned()))
}
