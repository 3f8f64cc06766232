//! One question for the other primaries or replicas, each of which may fail by itself. CLUSTER EXPLAIN asks so for
//! what the cluster bus does not carry.

use super::scatter::{Failure, ask_nodes, on_behalf_of};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use proto::resp::Value;
use proto::view::{Health, NodeView};
use proto::{ClusterView, NodeId};
use std::sync::Arc;
use std::time::Duration;

/// The address and the reply of each that has not failed. They are asked with the rights of `user`.
pub(crate) async fn ask_other_primaries<E: Env>(
    shared: &Arc<Shared<E>>,
    user: &[u8],
    words: &[&[u8]],
    patience: Duration,
) -> Vec<(String, Result<Value, String>)> {
    let answers = ask_others(shared, NodeView::serves_slots, user, words, patience).await;
    answers.into_iter().map(|(node, answer)| (node.client_address(), answer)).collect()
}

/// As [`ask_other_primaries`], for the chosen nodes.
pub(crate) async fn ask_others<E: Env>(
    shared: &Arc<Shared<E>>,
    is_chosen: impl Fn(&NodeView) -> bool,
    user: &[u8],
    words: &[&[u8]],
    patience: Duration,
) -> Vec<(NodeView, Result<Value, String>)> {
    let Some(view) = shared.view.load_full() else { return Vec::new() };
    let commands = on_behalf_of(user, words);
    let is_asked =
        |node: &&NodeView| node.id != view.myself && is_chosen(node) && node.health != Health::Failed;
    let asked = view.nodes.iter().filter(is_asked).map(|node| {
        let answer = ask(shared.clone(), view.clone(), node.id, commands.clone(), patience);
        (node.clone(), spawn_local(answer))
    });
    let mut answers = Vec::new();
    for (node, answer) in Vec::from_iter(asked) {
        answers.push((node, answer.await.unwrap_or_else(|error| Err(error.to_string()))));
    }
    answers
}

async fn ask<E: Env>(
    shared: Arc<Shared<E>>,
    view: Arc<ClusterView>,
    id: NodeId,
    commands: Arc<Vec<u8>>,
    patience: Duration,
) -> Result<Value, String> {
    let asked = ask_nodes(&shared, &view, |node| node.id == id, &commands, |replies| replies);
    match tokio::time::timeout(patience, asked).await.map(|asked| asked.map(|mut all| all.pop())) {
        Ok(Ok(Some([_, Value::Error(why)])) | Err(Failure::ForNow(why) | Failure::Final(why))) => Err(why),
        Ok(Ok(Some([_, status]))) => Ok(status),
        Ok(Ok(None)) | Err(_) => Err("it does not answer".into()),
    }
}

/// A value of a map, which in RESP2 is a list of names and values.
pub(crate) fn field<'v>(map: &'v Value, name: &str) -> Option<&'v Value> {
    let is_wanted = |own: &Value| own.as_text() == Some(name);
    match map {
        Value::Map(pairs) => pairs.iter().find(|(own, _)| is_wanted(own)).map(|(_, value)| value),
        Value::Array(list) => {
            list.as_chunks::<2>().0.iter().find(|pair| is_wanted(&pair[0])).map(|pair| &pair[1])
        }
        _ => None,
    }
}
