//! One client writes documents, and others search for all of them at any node. In some runs the documents are time series, which
//! are found by a label.
//!
//! Invariant: a search fails, or it finds each document that was acknowledged before it began: once, and no older than it was then.

use super::client::{Answer, Client};
use super::oracle::Oracle;
use super::plan::Durability;
use super::run::Stage;
use super::workload::is_promised;
use gossip::rng::Rng;
use proto::resp::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Choice: each third of a shard's slots has one or two.
const DOCUMENTS: u64 = 16;
const CREATE: [&str; 8] = ["FT.CREATE", "docs", "PREFIX", "1", "doc:", "SCHEMA", "n", "NUMERIC"];
const SEARCH: [&str; 9] = ["FT.SEARCH", "docs", "@n:[1 +inf]", "RETURN", "1", "n", "LIMIT", "0", "100"];
const LAST_SAMPLES: [&str; 7] = ["TS.MREVRANGE", "-", "+", "COUNT", "1", "FILTER", "of=docs"];
const PAUSE: Duration = Duration::from_millis(80);
/// Clients that search without a pause while slots move. Source and target disagree about them for a few milliseconds only.
const CROWD: usize = 12;

pub(super) async fn work(ips: Vec<IpAddr>, stage: &Rc<Stage>, seed: u64, durability: Durability) {
    while !stage.is_formed.get() {
        sleep(Duration::from_millis(5)).await;
    }
    let mut searchers = JoinSet::new();
    searchers.spawn_local(search_often(ips.clone(), stage.clone(), Rng::new(seed ^ 0xF12D)));
    for node in ips.iter().cycle().take(CROWD) {
        searchers.spawn_local(search_while_slots_move(*node, stage.clone()));
    }
    write(&ips, stage, Rng::new(seed ^ 0xD0C5), durability).await;
}

async fn write(ips: &[IpAddr], stage: &Stage, mut rng: Rng, durability: Durability) {
    let mut client = Client::new(ips.to_vec());
    while !stage.has_series && !create(&mut client, ips[rng.below(ips.len() as u64) as usize]).await {
        sleep(Duration::from_millis(50)).await;
    }
    for serial in (1..).take_while(|_| !stage.is_over.get()) {
        let key = format!("doc:{}", serial % DOCUMENTS * 7919);
        stage.documents.borrow_mut().sent(&key, serial);
        let (number, text) = (serial.to_string(), stage.text_of(serial));
        let words = match stage.has_series {
            true => vec!["TS.ADD", &key, &number, "1", "ON_DUPLICATE", "LAST", "LABELS", "of", "docs"],
            false => vec!["HSET", &key, "n", &number, "text", &text],
        };
        let (answer, node) = client.keyed(&key, &words, rng.draw()).await;
        stage.note(&format!("{key}={serial} at {node}: {answer:?}"));
        match answer {
            Answer::Reply(Value::Error(_)) => stage.documents.borrow_mut().refused(&key, serial),
            Answer::Reply(_) if is_promised(&mut client, node, stage, durability).await => {
                stage.documents.borrow_mut().acknowledged(&key, serial);
            }
            _ => {}
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// True: the index is there.
async fn create(client: &mut Client, node: IpAddr) -> bool {
    match client.ask(node, &CREATE).await {
        Answer::Reply(Value::Error(text)) => text.contains("already exists"),
        answer => answer != Answer::Unknown,
    }
}

async fn search_often(ips: Vec<IpAddr>, stage: Rc<Stage>, mut rng: Rng) {
    let mut client = Client::new(ips.clone());
    loop {
        search(&mut client, ips[rng.below(ips.len() as u64) as usize], &stage).await;
        sleep(PAUSE).await;
    }
}

/// Slots are about to move. In a run with documents the crowd gets time to connect, which takes longer than a migration.
pub(super) async fn call_crowd(stage: &Stage) {
    if stage.documents.borrow().acknowledged > 0 {
        stage.migration_begins.notify_waiters();
        sleep(PAUSE).await;
    }
}

async fn search_while_slots_move(node: IpAddr, stage: Rc<Stage>) {
    /// A migration that takes longer is stuck, and not worth the cost.
    const SEARCHES_MAX: usize = 20;
    loop {
        stage.migration_begins.notified().await;
        let mut client = Client::new(vec![node]);
        for _ in (0..SEARCHES_MAX).take_while(|_| !stage.orders.borrow().is_empty()) {
            search(&mut client, node, &stage).await;
        }
    }
}

/// At the end each node has to answer.
pub(super) async fn judge_all(client: &mut Client, ips: &[IpAddr], stage: &Stage) {
    const ATTEMPTS: usize = 20;
    for node in ips.iter().filter(|_| stage.documents.borrow().acknowledged > 0) {
        let mut attempts = 1;
        while !search(client, *node, stage).await {
            attempts += 1;
            if attempts > ATTEMPTS {
                return stage.fail(format!("{node} answers no search"));
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// False: there was no result to judge.
async fn search(client: &mut Client, node: IpAddr, stage: &Stage) -> bool {
    let before = stage.documents.borrow().clone();
    let answer = client.ask(node, if stage.has_series { &LAST_SAMPLES } else { &SEARCH }).await;
    let Answer::Reply(Value::Array(result)) = answer else {
        stage.note(&format!("search at {node}: {answer:?}"));
        return false;
    };
    let result = if stage.has_series { as_documents(&result) } else { result };
    stage.note(&format!("search at {node} finds {}", result.len() / 2));
    stage.coverage.borrow_mut().searches += 1;
    if let Err(broken) = judge(&result, &before, &stage.documents.borrow()) {
        stage.fail(format!("search at {node}: {broken}"));
    }
    true
}

/// Series with their last samples, as FT.SEARCH would show them.
fn as_documents(all: &[Value]) -> Vec<Value> {
    let document = |series: &Value| {
        let [key, _labels, samples] = series.as_list()? else { return None };
        let time = samples.as_list()?.first()?.as_list()?.first()?;
        Some([key.clone(), Value::Array(vec![Value::Null, time.clone()])])
    };
    std::iter::once(Value::Int(all.len() as i64)).chain(all.iter().filter_map(document).flatten()).collect()
}

fn judge(result: &[Value], before: &Oracle, now: &Oracle) -> Result<(), String> {
    let (total, documents) = result.split_first().ok_or("the result is empty")?;
    let mut found = BTreeMap::new();
    for [key, fields] in documents.as_chunks().0 {
        let key = key.as_text().unwrap_or_default();
        let number = fields.as_list().and_then(|fields| fields.get(1)?.as_int());
        if found.insert(key, number.ok_or_else(|| format!("{key} has no fields"))? as u64).is_some() {
            return Err(format!("{key} is found twice"));
        }
    }
    if total.as_int() != Some(found.len() as i64) {
        return Err(format!("{} documents are counted as {total:?}", found.len()));
    }
    now.keys().iter().try_for_each(|key| now.judge_since(before, key, found.get(key.as_str()).copied()))
}
