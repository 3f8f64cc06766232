//! Writers move random amounts between the nodes of a graph, and link each step to the one before. Some queries become jobs, some run in
//! transactions beside these, and some fail halfway.
//!
//! Invariant: each read sees the sum 0 and an unbroken chain, with all steps that were promised and none that was refused. At rest all
//! copies of a graph have one digest.

use super::client::{Answer, Client};
use super::plan::Durability;
use super::run::Stage;
use super::workload::is_promised;
use gossip::rng::Rng;
use proto::resp::Value;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;
use storage::digest::{Digest, NOTHING_EXPIRED};
use tokio::time::sleep;

/// Choice: most slot moves meet one.
const GRAPHS: usize = 8;
const STEP: &str = "MERGE (a:Account {n: $step % 3}) MERGE (b:Account {n: 3}) MERGE (last:Step:Last) \
    WITH a, b, last, toInteger(rand() * 100) AS amount SET a.amount = coalesce(a.amount, 0) - amount REMOVE last:Last \
    CREATE (last)-[:NEXT]->(:Step:Last {n: $step}) SET b.amount = coalesce(b.amount, 0) + amount / $divisor";
const READ: &str = "MATCH (a:Account) WITH sum(a.amount) AS total MATCH (s:Step) \
    RETURN coalesce(s.n, 0), indegree(s), outdegree(s), total";

/// What the writers were told of their steps.
#[derive(Default)]
pub(super) struct Chains {
    steps: i64,
    promised: [BTreeSet<i64>; GRAPHS],
    refused: BTreeSet<i64>,
}

fn key_of(graph: usize) -> String {
    format!("chain:{}", graph * 7919)
}

pub(super) async fn work(ips: Vec<IpAddr>, stage: &Stage, seed: u64, durability: Durability) {
    while !stage.is_formed.get() {
        sleep(Duration::from_millis(5)).await;
    }
    let client = async |salt: u64| {
        let (mut client, mut rng) = (Client::new(ips.clone()), Rng::new(seed ^ salt));
        while !stage.is_over.get() {
            // All use the same graph for a while.
            let graph = stage.chains.borrow().steps as usize / 6 % GRAPHS;
            if let Some(node) = read(&mut client, graph, &mut rng, stage).await {
                write(&mut client, node, graph, &mut rng, stage, durability).await;
            }
            sleep(Duration::from_millis(rng.below(100))).await;
        }
    };
    tokio::join!(client(0xC4A1), client(0x57E9));
}

/// Half of the texts are too long for a worker.
fn padded(parameters: &str, text: &str, rng: &mut Rng) -> String {
    format!("CYPHER pad='{}' {parameters} {text}", "x".repeat(if rng.chance(500) { 17 << 10 } else { 1 }))
}

async fn write(
    client: &mut Client,
    node: IpAddr,
    graph: usize,
    rng: &mut Rng,
    stage: &Stage,
    durability: Durability,
) {
    stage.chains.borrow_mut().steps += 1;
    let (step, divisor) = (stage.chains.borrow().steps, u8::from(rng.chance(850)));
    let query =
        ["GRAPH.QUERY", &key_of(graph), &padded(&format!("step={step} divisor={divisor}"), STEP, rng)];
    let commands: &[&[&str]] = if rng.chance(300) { &[&["MULTI"], &query, &["EXEC"]] } else { &[&query] };
    let Some(replies) = client.pipeline(node, commands).await else { return };
    let has_error = |reply: &Value| {
        reply.is_error() || reply.as_list().is_some_and(|all| all.iter().any(Value::is_error))
    };
    let is_refused = replies.iter().any(has_error);
    stage.note(&format!("step {step} of {} at {node}: {replies:?}", query[1]));
    if is_refused {
        stage.chains.borrow_mut().refused.insert(step);
    } else if is_promised(client, node, stage, durability).await {
        stage.chains.borrow_mut().promised[graph].insert(step);
        stage.coverage.borrow_mut().graph_steps += 1;
    }
}

/// Returns the node that has answered with something to judge.
async fn read(client: &mut Client, graph: usize, rng: &mut Rng, stage: &Stage) -> Option<IpAddr> {
    let (key, promised) = (key_of(graph), stage.chains.borrow().promised[graph].clone());
    let (answer, node) =
        client.keyed(&key, &["GRAPH.RO_QUERY", &key, &padded("", READ, rng)], rng.draw()).await;
    let rows = match &answer {
        Answer::Reply(Value::Array(parts)) => parts.get(1)?.as_list()?,
        Answer::Reply(Value::Error(text)) if text.ends_with("on empty key") => &[],
        _ => return None,
    };
    let verdict = judge(rows, &promised, &stage.chains.borrow().refused);
    verdict.unwrap_or_else(|broken| stage.fail(format!("{key} at {node}: {broken}")));
    Some(node)
}

fn judge(rows: &[Value], promised: &BTreeSet<i64>, refused: &BTreeSet<i64>) -> Result<(), String> {
    let (mut steps, mut ends) = (BTreeSet::new(), 0);
    for row in rows {
        let numbers = Vec::from_iter(row.as_list().unwrap_or_default().iter().filter_map(Value::as_int));
        match numbers[..] {
            [step, before, after @ (0 | 1), 0] if before == step.min(1) && steps.insert(step) => {
                ends += 1 - after
            }
            _ => return Err(format!("a step, its links and the sum are {numbers:?}")),
        }
    }
    match (promised.difference(&steps).next(), refused.intersection(&steps).next()) {
        (Some(step), _) => Err(format!("step {step} is lost")),
        (_, Some(step)) => Err(format!("step {step} was refused")),
        _ if ends != i64::from(!rows.is_empty()) => Err(format!("the chain has {ends} ends")),
        _ => Ok(()),
    }
}

/// At the end each graph has to be read, and its copies have to become equal.
pub(super) async fn judge_all(ips: &[IpAddr], stage: &Stage) {
    const ATTEMPTS: usize = 100;
    let (mut reader, mut comparer, mut rng) =
        (Client::new(ips.to_vec()), Client::new(ips.to_vec()), Rng::new(1));
    for graph in (0..GRAPHS).filter(|_| stage.chains.borrow().steps > 0) {
        let mut attempts = 1;
        while read(&mut reader, graph, &mut rng, stage).await.is_none()
            || !are_equal(&mut comparer, ips, graph).await
        {
            attempts += 1;
            if attempts > ATTEMPTS {
                return stage.fail(format!("{} cannot be read, or its copies differ", key_of(graph)));
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
}

async fn are_equal(client: &mut Client, ips: &[IpAddr], graph: usize) -> bool {
    let mut digests = Vec::new();
    for node in ips {
        match client.pipeline(*node, &[&["READONLY"], &["DUMP", &key_of(graph)]]).await.as_deref() {
            Some([_, Value::Bulk(payload)]) => {
                let value = storage::rdb::restore(payload, &Default::default()).expect("a sound payload");
                digests.push(Some(Digest::of_value(value.as_ref(), None, NOTHING_EXPIRED)));
            }
            Some([_, Value::Null]) => digests.push(None),
            _ => {}
        }
    }
    digests.dedup();
    digests.len() == 1
}
