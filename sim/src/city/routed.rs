//! Clients that know no cluster: they write through the routers of the nodes, many commands at a time.
//!
//! Each write also asks for the value before it. So it shows at once if a write ran twice, or after one that was sent behind it.

use super::client::{PATIENCE, read_replies};
use super::plan::Durability;
use super::run::{ROUTER_PORT, Stage};
use gossip::rng::Rng;
use proto::resp::{Value, encode_command};
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use turmoil::net::TcpStream;

/// Keys of a client, most of them of different shards.
const KEYS: u64 = 4;
/// Writes that are sent together. Choice: their last ones leave when the first ones are answered.
const TOGETHER: u64 = 20;
/// Longest pause between two of them, in ms.
const GAP_MS_MAX: u64 = 3;
/// After so many rounds, on average, a client goes to another router.
const ROUNDS_AT_A_ROUTER: u64 = 10;

/// A larger number for a key.
struct Write {
    key: String,
    value: u64,
}

/// As [`super::workload::write`], through any router. One that does not answer is left for another.
pub(super) async fn write(me: usize, ips: Vec<IpAddr>, stage: Rc<Stage>, seed: u64, durability: Durability) {
    let (mut serial, mut link) = (0u64, None);
    let mut rng = Rng::new(seed ^ (me as u64 + 101).wrapping_mul(0x9E37_79B9_7F4A_7C15));
    while !stage.is_over.get() {
        tokio::time::sleep(Duration::from_millis(7)).await;
        if !stage.is_formed.get() && serial == 0 {
            continue;
        }
        let mut next = |value| Write { key: format!("routed-{me}:{}", rng.below(KEYS)), value };
        let writes: Vec<Write> = (serial + 1..=serial + TOGETHER).map(&mut next).collect();
        serial += TOGETHER;
        writes.iter().for_each(|write| stage.oracle.borrow_mut().sent(&write.key, write.value));
        stage.note(&format!("routed-{me}={}?", writes[0].value));
        if rng.below(ROUNDS_AT_A_ROUTER) == 0 {
            link = None;
        }
        let (node, gap) = (ips[rng.below(ips.len() as u64) as usize], rng.below(GAP_MS_MAX + 1));
        if link.is_none() {
            stage.note(&format!("routed-{me} goes to {node}"));
        }
        let mut answers = Vec::new();
        let talk = exchange(&mut link, node, commands(&stage, &writes, durability), gap, &mut answers);
        if !matches!(tokio::time::timeout(PATIENCE, talk).await, Ok(Ok(()))) {
            link = None;
        }
        stage.note(&format!("routed-{me}={} {answers:?}", writes[0].value));
        judge(&stage, &writes, &answers, durability);
    }
}

/// The writes, in the weakest class with a WAIT behind them.
fn commands(stage: &Stage, writes: &[Write], durability: Durability) -> Vec<Vec<u8>> {
    let encoded = |words: &[&str]| {
        let mut bytes = Vec::new();
        encode_command(words, &mut bytes);
        bytes
    };
    let sets = writes.iter().map(|write| encoded(&["SET", &write.key, &stage.text_of(write.value), "GET"]));
    let wait = (durability == Durability::Async).then(|| encoded(&["WAIT", "1", "800"]));
    sets.chain(wait).collect()
}

/// Sends commands with pauses of `gap_ms`, so that some are on their way when an owner changes. Takes what is answered.
async fn exchange(
    link: &mut Option<TcpStream>,
    node: IpAddr,
    commands: Vec<Vec<u8>>,
    gap_ms: u64,
    answers: &mut Vec<Value>,
) -> io::Result<()> {
    let stream = match link {
        Some(stream) => stream,
        None => link.insert(TcpStream::connect((node, ROUTER_PORT)).await?),
    };
    for command in &commands {
        stream.write_all(command).await?;
        tokio::time::sleep(Duration::from_millis(gap_ms)).await;
    }
    read_replies(stream, commands.len(), answers).await
}

fn judge(stage: &Stage, writes: &[Write], answers: &[Value], durability: Durability) {
    let mut oracle = stage.oracle.borrow_mut();
    let is_promised = match durability {
        Durability::Async => matches!(answers.get(writes.len()), Some(Value::Int(n)) if *n >= 1),
        _ => true,
    };
    for (Write { key, value }, answer) in writes.iter().zip(answers) {
        let before = answer.as_int().unwrap_or(0) as u64;
        match answer {
            Value::Error(_) => oracle.refused(key, *value),
            // F2, F3 and F4: each runs once, and in its turn.
            _ if before >= *value => {
                stage.fail(format!("{key}: {value} was written when {before} was there"))
            }
            _ if is_promised => oracle.acknowledged(key, *value),
            _ => oracle.unknown += 1,
        }
    }
    oracle.unknown += writes.len().saturating_sub(answers.len()) as u64;
}
