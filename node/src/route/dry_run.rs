//! Before several nodes carry out a write, each is asked whether it would let the user do so. Nodes may have different users, and one
//! that refuses must not find the others done.

use crate::env::Env;
use crate::peer::scatter::{Failure, ask_nodes, with_retries};
use crate::shared::Shared;
use engine::acl::DEFAULT;
use engine::spec::flag;
use engine::{Args, Session, Spec};
use proto::Slot;
use proto::resp::{Value, encode_command};
use proto::view::NodeView;
use std::sync::Arc;

/// See the module's head.
pub struct DryRun {
    commands: Arc<Vec<u8>>,
    /// Whose owners are asked; `None`: all primaries.
    slots: Option<Vec<Slot>>,
}

impl DryRun {
    /// All nodes have the default user. While that has no limits here, writes do not pay for the question.
    pub fn is_needed(session: &Session, spec: &Spec) -> bool {
        spec.has(flag::WRITE) && session.user().is_some_and(|user| !session.is_free() || user.name != DEFAULT)
    }

    /// `None`: none is needed.
    pub fn of(session: &Session, spec: &Spec, args: Args, slots: Option<Vec<Slot>>) -> Option<DryRun> {
        let user = &session.user().filter(|_| DryRun::is_needed(session, spec))?.name;
        let mut words: Vec<&[u8]> = vec![b"ACL", b"DRYRUN", user];
        // As it is declared: this node may call it otherwise.
        words.extend(spec.full_name.split('|').map(str::as_bytes));
        // Values do not matter.
        let keys = spec.key_positions(args).unwrap_or_default();
        let word =
            |at: usize| if keys.is_empty() || keys.binary_search(&at).is_ok() { args[at] } else { b"" };
        words.extend((words.len() - 3..args.len()).map(word));
        let mut commands = Vec::new();
        encode_command(&words, &mut commands);
        // ACL DRYRUN does not say whether the user is switched off.
        encode_command(&[b"CLUSTER", &b"ROUTE"[..], user, b"3"], &mut commands);
        Some(DryRun { commands: Arc::new(commands), slots })
    }

    /// `Err`: the text for the client.
    pub async fn ask<E: Env>(&self, shared: &Arc<Shared<E>>) -> Result<(), String> {
        with_retries(shared, || self.ask_once(shared)).await
    }

    async fn ask_once<E: Env>(&self, shared: &Arc<Shared<E>>) -> Result<(), Failure> {
        let view = shared.view.load_full().ok_or_else(Failure::cluster_down)?;
        let is_asked = |node: &NodeView| {
            let owns = |slot: &Slot| view.owner(*slot).is_some_and(|owner| owner.id == node.id);
            node.id != view.myself
                && self.slots.as_ref().map_or(node.serves_slots(), |slots| slots.iter().any(owns))
        };
        ask_nodes(shared, &view, is_asked, &self.commands, verdict).await.map(drop)
    }
}

/// Reads a node's replies to ACL DRYRUN and CLUSTER ROUTE.
fn verdict(replies: Result<[Value; 2], Failure>) -> Result<(), Failure> {
    let refusal = match replies {
        Ok([_, Value::Error(text)]) => text,
        Ok([verdict, _]) if verdict.as_text() == Some("OK") => return Ok(()),
        Ok([verdict, _]) => {
            format!("NOPERM {}", String::from_utf8_lossy(verdict.as_bytes().unwrap_or_default()))
        }
        Err(Failure::Final(text)) if text.starts_with("ERR User ") => {
            text.replacen("ERR", "NOPERM At another node:", 1)
        }
        // `rename-command` has taken ACL or the command away there. The node still judges its own part.
        Err(Failure::Final(text))
            if text.starts_with("ERR unknown command") || text.starts_with("ERR Command ") =>
        {
            return Ok(());
        }
        Err(failure) => return Err(failure),
    };
    Err(Failure::Final(refusal))
}
