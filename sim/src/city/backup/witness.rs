//! Two clients that note what a restore has to show: when each write was sent and promised, and which transfers were whole.

use crate::city::bank::transaction;
use crate::city::client::{Answer, Client, PATIENCE};
use crate::city::plan::Durability;
use crate::city::run::{ROUTER_PORT, Stage};
use crate::city::workload::is_promised;
use gossip::rng::Rng;
use proto::resp::Value;
use std::cell::RefCell;
use std::net::IpAddr;
use std::time::Duration;
use turmoil::net::TcpStream;

const SETS: u64 = 24;
pub(super) const ACCOUNTS: u64 = 6;
const TRANSFERS: usize = 12;
/// A round counts only if no node is struck for so long after it: a replica may lack its last writes.
const SETTLING: Duration = Duration::from_millis(200);

/// One member of a set. Times are those of the true clock.
pub(super) struct Write {
    pub key: String,
    pub sent_ms: u64,
    /// When it was answered, if it is promised.
    pub promised_ms: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Notes {
    /// The number of each is its member.
    pub(super) writes: RefCell<Vec<Write>>,
    /// Rounds of transfers in which no node has failed.
    pub(super) whole_rounds: RefCell<Vec<u64>>,
}

pub(super) fn now_ms() -> u64 {
    turmoil::since_epoch().unwrap_or_default().as_millis() as u64
}

pub(super) fn account(round: u64, number: u64) -> String {
    format!("round-{round}:{number}")
}

pub(super) async fn write(ips: Vec<IpAddr>, stage: &Stage, notes: &Notes, seed: u64, durability: Durability) {
    let (mut client, mut rng) = (Client::new(ips), Rng::new(seed ^ 0xB1));
    while !stage.is_over.get() {
        tokio::time::sleep(Duration::from_millis(3)).await;
        let (key, member) = (format!("witness-{}", rng.below(SETS)), notes.writes.borrow().len());
        if !stage.is_formed.get() && member == 0 {
            continue;
        }
        notes.writes.borrow_mut().push(Write { key: key.clone(), sent_ms: now_ms(), promised_ms: None });
        let (answer, node) = client.keyed(&key, &["SADD", &key, &member.to_string()], rng.draw()).await;
        let answered_ms = now_ms();
        if matches!(answer, Answer::Reply(Value::Int(_)))
            && is_promised(&mut client, node, stage, durability).await
        {
            notes.writes.borrow_mut()[member].promised_ms = Some(answered_ms);
        }
    }
}

pub(super) async fn transfer(ips: Vec<IpAddr>, stage: &Stage, notes: &Notes, seed: u64) {
    let mut rng = Rng::new(seed ^ 0xB4);
    for round in (0..).take_while(|_| !stage.is_over.get()) {
        let strikes = stage.strikes.get();
        let is_answered = strikes.is_multiple_of(2) && transfer_round(&ips, round, &mut rng).await.is_some();
        tokio::time::sleep(SETTLING).await;
        if is_answered && stage.strikes.get() == strikes {
            notes.whole_rounds.borrow_mut().push(round);
        }
    }
}

async fn transfer_round(ips: &[IpAddr], round: u64, rng: &mut Rng) -> Option<()> {
    let connect = TcpStream::connect((ips[rng.below(ips.len() as u64) as usize], ROUTER_PORT));
    let stream = &mut tokio::time::timeout(PATIENCE, connect).await.ok()?.ok()?;
    for _ in 0..TRANSFERS {
        let ([from, to], amount) =
            ([(); 2].map(|()| account(round, rng.below(ACCOUNTS))), rng.between(1, 1000));
        let lines = match rng.chance(700) || from == to {
            true => vec![format!("DECRBY {from} {amount}"), format!("INCRBY {to} {amount}")],
            false => vec![format!("EVAL PAY 2 {from} {to} {amount}")],
        };
        transaction(stream, lines).await?;
    }
    Some(())
}
