//! A client with many keys that it seldom uses, so that their values are on flash. It reads and changes them in pipelines.
//!
//! An error is always allowed. A missing or an old value is not, nor a reply out of its turn.

use super::client::{Answer, Client};
use super::plan::Durability;
use super::run::Stage;
use super::workload::is_promised;
use gossip::rng::Rng;
use proto::resp::Value;
use std::net::IpAddr;
use std::time::Duration;

const SLOTS: u64 = 8;
const KEYS_PER_SLOT: u64 = 5;

pub(super) async fn work(ips: Vec<IpAddr>, stage: &Stage, seed: u64, durability: Durability) {
    let (mut client, mut rng, mut serial) = (Client::new(ips), Rng::new(seed ^ 0xA2C4), 0);
    while !stage.is_over.get() {
        tokio::time::sleep(Duration::from_millis(5)).await;
        if !stage.is_formed.get() && serial == 0 {
            continue;
        }
        serial += 1;
        let slot = rng.below(SLOTS);
        let [key, other] = [(); 2].map(|()| format!("{{archive-{slot}}}:{}", rng.below(KEYS_PER_SLOT)));
        // This also finds the owner.
        let (Answer::Reply(Value::Array(shown)), node) =
            client.keyed(&key, &["MGET", &key, &other], rng.draw()).await
        else {
            continue;
        };
        [&key, &other].into_iter().zip(&shown).for_each(|(key, shown)| judge(stage, key, shown));
        if !stage.is_over.get() && change(&mut client, node, stage, &key, serial).await {
            match is_promised(&mut client, node, stage, durability).await {
                true => stage.oracle.borrow_mut().acknowledged(&key, serial),
                false => stage.oracle.borrow_mut().unknown += 1,
            }
        }
    }
}

/// Writes a number between two reads. True: the write was answered without an error.
async fn change(client: &mut Client, node: IpAddr, stage: &Stage, key: &str, serial: u64) -> bool {
    let (text, read) = (stage.text_of(serial), ["GET", key]);
    // SETRANGE needs the old value, on replicas too. SET needs none, and could overtake the read.
    let write: &[&str] =
        if serial.is_multiple_of(3) { &["SET", key, &text] } else { &["SETRANGE", key, "0", &text] };
    stage.oracle.borrow_mut().sent(key, serial);
    let replies = client.pipeline(node, &[&read, write, &read]).await;
    let Some([before, written, after]) = replies.as_deref() else {
        stage.oracle.borrow_mut().unknown += 1;
        return false;
    };
    stage.note(&format!("{key}={serial} at {node}: {:?} {written:?} {:?}", before.as_int(), after.as_int()));
    let is_read = |reply: &Value| !matches!(reply, Value::Int(_) | Value::Simple(_));
    if !is_read(before) || !is_read(after) || before.as_text() == Some(&text) {
        stage.fail(format!("{key}: the write of {serial} ran out of its turn"));
    }
    if written.is_error() {
        stage.oracle.borrow_mut().refused(key, serial);
    }
    [before, after].into_iter().for_each(|shown| judge(stage, key, shown));
    !written.is_error()
}

fn judge(stage: &Stage, key: &str, shown: &Value) {
    if !shown.is_error()
        && let Err(broken) = stage.oracle.borrow().judge(key, shown.as_int().map(|number| number as u64))
    {
        stage.fail(broken);
    }
}
