//! What the clients write and read, and what counts as promised to them.

use super::client::{Answer, Client};
use super::plan::Durability;
use super::run::Stage;
use proto::resp::Value;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

/// Writes ever larger numbers to keys of its own. A write counts as promised when it is durable at its primary (the reply
/// waits for that) and at a replica (WAIT); in the in-sync classes as soon as it is answered.
pub(super) async fn write(me: usize, ips: Vec<IpAddr>, stage: Rc<Stage>, seed: u64, durability: Durability) {
    const KEYS: u64 = 8;
    let mut client = Client::new(ips);
    let mut serial = 0u64;
    let mut dice = seed ^ (me as u64 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    while !stage.is_over.get() {
        tokio::time::sleep(Duration::from_millis(5)).await;
        if !stage.is_formed.get() && serial == 0 {
            continue;
        }
        serial += 1;
        dice ^= dice << 13;
        dice ^= dice >> 7;
        dice ^= dice << 17;
        let key = format!("client-{me}:{}", dice % KEYS);
        let value = stage.text_of(serial);
        stage.oracle.borrow_mut().sent(&key, serial);
        stage.note(&format!("{key}={serial}?"));
        let (answer, node) = client.keyed(&key, &["SET", &key, &value], dice >> 8).await;
        match answer {
            Answer::Reply(Value::Simple(ok)) if ok == "OK" => {
                if is_promised(&mut client, node, &stage, durability).await {
                    stage.oracle.borrow_mut().acknowledged(&key, serial);
                    stage.note(&format!("{key}={serial} at {node}"));
                } else {
                    stage.oracle.borrow_mut().unknown += 1;
                }
            }
            Answer::Reply(Value::Error(_)) => stage.oracle.borrow_mut().refused(&key, serial),
            _ => stage.oracle.borrow_mut().unknown += 1,
        }
        if durability != Durability::Async && dice.is_multiple_of(5) {
            look(&mut client, &key, dice >> 8, &stage).await;
        }
    }
}

/// Reads what was just written: it shows no less than was acknowledged, and what it shows is a promise (D14).
async fn look(client: &mut Client, key: &str, pick: u64, stage: &Stage) {
    let (answer, _) = client.keyed(key, &["GET", key], pick).await;
    let Answer::Reply(value) = answer else { return };
    if value.is_error() {
        return;
    }
    let shown = value.as_text().and_then(|t| t.parse().ok()).unwrap_or(0);
    stage.note(&format!("{key} shows {shown}"));
    if let Err(broken) = stage.oracle.borrow_mut().shown(key, shown) {
        stage.fail(broken);
    }
}

/// Whether the write that `node` has just answered is a promise.
pub(super) async fn is_promised(
    client: &mut Client,
    node: IpAddr,
    stage: &Stage,
    durability: Durability,
) -> bool {
    durability != Durability::Async
        || stage.lone.get() == Some(node)
        || matches!(client.ask(node, &["WAIT", "1", "800"]).await, Answer::Reply(Value::Int(1..)))
}
