//! Asks the voters to change settings.

use super::Kind;
use crate::cluster::refused;
use crate::env::Env;
use crate::shared::Shared;
use gossip::{Command, Outcome as Decided, Refusal, Request};
use std::sync::{Arc, Mutex, PoisonError};

/// What is still to be decided of several settings.
struct Pending {
    open: usize,
    refused: Option<String>,
}

/// Has the voters decide these settings; `None`: there is to be none of that name. `then` runs on the control thread when this node has
/// taken them up. `Err`: the text for who has asked.
pub fn ask_voters<E: Env>(
    shared: &Arc<Shared<E>>,
    settings: Vec<(String, Option<String>)>,
    then: impl FnOnce(Result<(), String>) + Send + 'static,
) {
    assert!(!settings.is_empty(), "something is to be decided");
    let pending = Arc::new(Mutex::new(Pending { open: settings.len(), refused: None }));
    let last = Arc::new(Mutex::new(Some(then)));
    for (name, value) in settings {
        let (pending, last, asking) = (pending.clone(), last.clone(), shared.clone());
        let kind = Kind::of(&name);
        let answer = Box::new(move |result: Result<Decided, Refusal>| {
            let mut pending = pending.lock().unwrap_or_else(PoisonError::into_inner);
            pending.open -= 1;
            let text = |refusal| match refusal {
                Refusal::TooMany => kind.too_many(),
                refusal => refused::text(&refusal, asking.view.load().as_deref()),
            };
            pending.refused = pending.refused.take().or(result.err().map(text));
            if pending.open > 0 {
                return;
            }
            let then =
                last.lock().unwrap_or_else(PoisonError::into_inner).take().expect("one answer is the last");
            let result = pending.refused.take().map_or(Ok(()), Err);
            match kind {
                Kind::Directive => then(result),
                Kind::Search => asking.state.pending_indexes.when_in_force(|| then(result)),
                Kind::Region => asking.state.pending_regions.when_in_force(|| then(result)),
            }
        });
        shared.control.ask(Command::Decide(Request::Setting { name, value }), answer);
    }
}

pub(super) const SHUTTING_DOWN: &str = "ERR The server is shutting down";

/// [`ask_voters`] for one setting.
pub(crate) async fn decide<E: Env>(
    shared: &Arc<Shared<E>>,
    setting: (String, Option<String>),
) -> Result<(), String> {
    let (sender, answer) = tokio::sync::oneshot::channel();
    ask_voters(shared, vec![setting], move |result| _ = sender.send(result));
    answer.await.unwrap_or_else(|_| Err(SHUTTING_DOWN.into()))
}
