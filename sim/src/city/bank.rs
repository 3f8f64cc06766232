//! A bank whose accounts are on all shards (F10). Tellers move money by transactions through the routers, while an auditor reads all
//! accounts in one transaction, and a reader looks at two counters one after the other. Without MULTI, a clerk writes a ledger
//! in pipelines and a pair of keys by MSET, which an inspector reads (F16, F17).
//!
//! Each round has new accounts. All is judged if every command was answered and no node was struck: planned failovers and slot moves are no
//! excuse. After a failure, with `durability in-sync`, each transfer has to be whole or absent (F12).

use super::client::{PATIENCE, read_replies};
use super::plan::Durability;
use super::run::{ROUTER_PORT, Stage};
use gossip::rng::Rng;
use proto::resp::{Value, encode_command};
use std::cell::Cell;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use turmoil::net::TcpStream;

const ACCOUNTS: u64 = 6;
/// Of each teller, and of the auditor, in one round.
const STEPS: usize = 4;
/// Reads of the accounts that may fail while the cluster is whole.
const AUDITS_MAX: usize = 5;
const PAUSE: Duration = Duration::from_millis(50);
const PAY: &str = "redis.call('set', KEYS[1], (redis.call('get', KEYS[1]) or 0) - ARGV[1]) return redis.call('incrby', KEYS[2], ARGV[1])";

pub(super) async fn work(ips: Vec<IpAddr>, stage: &Stage, seed: u64, durability: Durability) {
    let mut rng = Rng::new(seed ^ 0xBA2C);
    for number in 0.. {
        tokio::time::sleep(PAUSE).await;
        let strikes = stage.strikes.get();
        if stage.is_over.get() {
            return;
        }
        if strikes % 2 == 1 {
            continue;
        }
        let round = Round { number, ips: &ips, balances: Default::default(), fault: Cell::new(None) };
        let [a, b, c, d, e, f] = [(); 6].map(|()| Rng::new(rng.draw()));
        let done = tokio::join!(
            round.teller(a),
            round.teller(b),
            round.auditor(c),
            round.reader(d),
            round.clerk(e),
            round.inspector(f)
        );
        let is_answered = [done.0, done.1, done.2, done.3, done.4, done.5].iter().all(Option::is_some)
            && round.close(&mut rng).await.is_some();
        if is_answered && stage.strikes.get() == strikes {
            stage.note(&format!("bank-{number} is judged"));
            stage.coverage.borrow_mut().bank_rounds += 1;
            round.fault.take().into_iter().for_each(|fault| stage.fail(format!("bank-{number}: {fault}")));
        } else if durability != Durability::Async
            && let Err(fault) = round.audit_after_failure(stage, &mut rng).await
        {
            stage.fail(format!("bank-{number}, after a failure: {fault}"));
        }
    }
}

/// Its functions give `None` when a command has no answer, or an error.
struct Round<'a> {
    number: u64,
    ips: &'a [IpAddr],
    /// What the tellers were told.
    balances: [Cell<i64>; ACCOUNTS as usize],
    fault: Cell<Option<String>>,
}

impl Round<'_> {
    fn key(&self, name: impl std::fmt::Display) -> String {
        format!("bank-{}:{name}", self.number)
    }

    async fn connect(&self, rng: &mut Rng) -> Option<TcpStream> {
        let connect = TcpStream::connect((self.ips[rng.below(self.ips.len() as u64) as usize], ROUTER_PORT));
        tokio::time::timeout(PATIENCE, connect).await.ok()?.ok()
    }

    async fn teller(&self, mut rng: Rng) -> Option<()> {
        let stream = &mut self.connect(&mut rng).await?;
        for _ in 0..STEPS {
            let (from, amount) = (rng.below(ACCOUNTS), rng.between(1, 100) as i64);
            let to = (from + 1 + rng.below(ACCOUNTS - 1)) % ACCOUNTS;
            let (a, b) = (self.key(from), self.key(to));
            let mut lines = match rng.below(3) {
                0 => vec![format!("DECRBY {a} {amount}"), format!("INCRBY {b} {amount}")],
                1 => vec![format!("EVAL PAY 2 {a} {b} {amount}")],
                _ => {
                    let read = call(stream, &[format!("WATCH {a} {b}"), format!("MGET {a} {b}")]).await?;
                    let [has, gets] = numbers(&read)[..] else { return None };
                    vec![format!("MSET {a} {} {b} {}", has - amount, gets + amount)]
                }
            };
            lines.extend(["x", "y"].map(|name| format!("INCR {}", self.key(name))));
            if transaction(stream, lines).await? != Value::Null {
                self.balances[from as usize].update(|balance| balance - amount);
                self.balances[to as usize].update(|balance| balance + amount);
            }
        }
        Some(())
    }

    async fn accounts(&self, stream: &mut TcpStream) -> Option<Vec<i64>> {
        let lines = (0..ACCOUNTS).map(|account| format!("GET {}", self.key(account))).collect();
        Some(numbers(&transaction(stream, lines).await?))
    }

    async fn auditor(&self, mut rng: Rng) -> Option<()> {
        let stream = &mut self.connect(&mut rng).await?;
        for _ in 0..STEPS {
            let accounts = self.accounts(stream).await?;
            if accounts.iter().sum::<i64>() != 0 {
                self.fault.set(Some(format!("a transaction has read {accounts:?}, whose sum is not 0")));
            }
        }
        Some(())
    }

    /// Each transfer raises both counters, so neither is behind what the other has shown.
    async fn reader(&self, mut rng: Rng) -> Option<()> {
        let (stream, mut last) = (&mut self.connect(&mut rng).await?, 0);
        for name in ["x", "y"].into_iter().cycle().take(4 * STEPS) {
            let count = call(stream, &[format!("GET {}", self.key(name))]).await?.as_int().unwrap_or(0);
            if count < last {
                self.fault
                    .set(Some(format!("counter {name} is {count}, after the other one has shown {last}")));
            }
            last = count;
        }
        Some(())
    }

    /// Raises the lines of the ledger in their order. Long pipelines run at one moment, and short ones in steps.
    async fn clerk(&self, mut rng: Rng) -> Option<()> {
        let stream = &mut self.connect(&mut rng).await?;
        for step in 1..=STEPS {
            let lines = (0..ACCOUNTS).cycle().take(ACCOUNTS as usize * [1, 5][step % 2]);
            call(
                stream,
                &Vec::from_iter(lines.map(|line| format!("INCR {}", self.key(format!("line{line}"))))),
            )
            .await?;
            call(stream, &[format!("MSET {} {step} {} {step}", self.key("left"), self.key("right"))]).await?;
        }
        Some(())
    }

    async fn inspector(&self, mut rng: Rng) -> Option<()> {
        let stream = &mut self.connect(&mut rng).await?;
        let names = ["left".into(), "right".into()]
            .into_iter()
            .chain((0..ACCOUNTS).map(|line| format!("line{line}")));
        let read = [format!("MGET {}", Vec::from_iter(names.map(|name| self.key(name))).join(" "))];
        for _ in 0..3 * STEPS {
            let seen = numbers(&call(stream, &read).await?);
            let [left, right, lines @ ..] = &seen[..] else { return None };
            if left != right || !lines.iter().rev().is_sorted() || lines[0] - lines[lines.len() - 1] > 1 {
                self.fault.set(Some(format!(
                    "MGET has read the pair {left} and {right}, and the ledger {lines:?}"
                )));
            }
        }
        Some(())
    }

    async fn audit_after_failure(&self, stage: &Stage, rng: &mut Rng) -> Result<(), String> {
        let names =
            ["x".into(), "y".into()].into_iter().chain((0..ACCOUNTS).map(|account| account.to_string()));
        let lines = Vec::from_iter(names.map(|name| format!("GET {}", self.key(name))));
        let mut failed = 0;
        while failed < AUDITS_MAX {
            tokio::time::sleep(PAUSE).await;
            let strikes = stage.strikes.get();
            if strikes % 2 == 1 {
                continue;
            }
            let read = async { transaction(&mut self.connect(rng).await?, lines.clone()).await };
            match read.await.as_ref().map(numbers).as_deref() {
                Some([x, y, accounts @ ..]) if x != y || accounts.iter().sum::<i64>() != 0 => {
                    return Err(format!("the counters are {x} and {y}, and the accounts {accounts:?}"));
                }
                Some(_) => {
                    stage.coverage.borrow_mut().bank_failures += 1;
                    return Ok(());
                }
                None => failed += usize::from(stage.strikes.get() == strikes),
            }
        }
        Err("its accounts cannot be read".into())
    }

    async fn close(&self, rng: &mut Rng) -> Option<()> {
        let accounts = self.accounts(&mut self.connect(rng).await?).await?;
        let told = self.balances.each_ref().map(Cell::get);
        if accounts != told {
            self.fault
                .set(Some(format!("the accounts are {accounts:?}, and the tellers have made them {told:?}")));
        }
        Some(())
    }
}

/// A key that is not there counts as 0.
fn numbers(reply: &Value) -> Vec<i64> {
    reply.as_list().unwrap_or_default().iter().map(|value| value.as_int().unwrap_or(0)).collect()
}

pub(super) async fn transaction(stream: &mut TcpStream, lines: Vec<String>) -> Option<Value> {
    let reply = call(stream, &[vec!["MULTI".into()], lines, vec!["EXEC".into()]].concat()).await?;
    (!reply.as_list().unwrap_or_default().iter().any(Value::is_error)).then_some(reply)
}

/// The reply to the last line.
async fn call(stream: &mut TcpStream, lines: &[String]) -> Option<Value> {
    let (mut bytes, mut replies) = (Vec::new(), Vec::new());
    for line in lines {
        let words: Vec<&str> = line.split(' ').map(|word| if word == "PAY" { PAY } else { word }).collect();
        encode_command(&words, &mut bytes);
    }
    let talk = async {
        stream.write_all(&bytes).await?;
        read_replies(stream, lines.len(), &mut replies).await
    };
    tokio::time::timeout(PATIENCE * 2, talk).await.ok()?.ok()?;
    if replies.iter().any(Value::is_error) { None } else { replies.pop() }
}
