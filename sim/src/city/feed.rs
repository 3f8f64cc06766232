//! A city with a change feed. Counters give the entries 1, 2, 3 and so on, each once, whatever happens to their shards and to those of
//! the streams. The workload of everything has a consumer of its own.

use super::client::{Answer, Client};
use super::everything::{Beside, Operation};
use super::plan::{Durability, Fault, Plan};
use super::run::Stage;
use gossip::rng::Rng;
use proto::Slot;
use proto::resp::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use turmoil::Sim;
use workload::consumer::{AllowedGaps, FeedEntry};
use workload::{Trouble, Workload};

/// Each has a slot of its own.
const COUNTERS: u64 = 12;
const WRITERS: u64 = 3;
/// So that each shard has some, and some move.
const PARTS: u16 = 8;
/// With a slow group. It reads about half of the entries.
const MAXLEN: usize = 12;
/// A gap follows a loss within one length of the stream. A new owner of the stream may trim it, and add another.
const GAP_DISTANCE_MAX: usize = 3 * MAXLEN;

#[derive(Clone, Copy, Debug)]
pub struct Feed {
    /// Entries are dropped while their stream is away.
    pub has_small_buffer: bool,
    /// Each primary that fails has had its replica until just before. Then `durability async` loses no entries either.
    pub has_successors: bool,
    /// The streams are trimmed before their group has read all.
    pub has_slow_group: bool,
}

impl Plan {
    /// The same with a change feed, which lets no slot move key by key.
    pub fn with_feed(mut self) -> Plan {
        for (_, fault) in &mut self.faults {
            *fault = match *fault {
                Fault::Operate(Operation::MoveKeys) => {
                    Fault::Operate(Operation::Move { after_ms: 1, beside: Beside::Nothing })
                }
                Fault::CrashPrimary { shard, down_ms } if self.everything.is_none() => {
                    Fault::CrashAheadOfReplica { shard, down_ms }
                }
                other => other,
            };
        }
        let mut rng = Rng::new(self.seed ^ 0xFEED);
        // With `async` a failover may take back a trim of which the group has seen the effect.
        let may_be_slow = self.everything.is_none() && self.durability != Durability::Async;
        let feed = Feed {
            has_small_buffer: rng.chance(250),
            has_successors: false,
            has_slow_group: may_be_slow && rng.chance(400),
        };
        Plan { feed: Some(feed), clients: self.clients.min(1), routed: 0, has_searches: false, ..self }
    }

    /// Each start of a simulated process is a boot of its machine, so without `appendfsync always` a crash counts as a power failure.
    pub(super) fn allowed_gaps(&self) -> AllowedGaps {
        let is_async = self.durability == Durability::Async;
        let has = |trouble| self.faults.iter().any(|(_, fault)| fault.trouble() == Some(trouble));
        AllowedGaps {
            of_slots: self.feed.is_some_and(|feed| feed.has_small_buffer || is_async && !feed.has_successors),
            of_streams: match self.durability {
                Durability::Async => has(Trouble::Crash) || has(Trouble::Cut),
                Durability::InSync => has(Trouble::Crash),
                Durability::InSyncFsync => false,
            },
        }
    }

    pub(super) fn feed_directives(&self) -> Vec<String> {
        let Some(feed) = self.feed else { return Vec::new() };
        let maxlen = if feed.has_slow_group { MAXLEN } else { 0 };
        let (definition, small) = match self.everything {
            Some(_) => (workload::consumer::FEED.into(), "64kb"),
            None => (format!("stream counts match counter:* values 32 maxlen {maxlen} parts {PARTS}"), "1kb"),
        };
        let buffer = if feed.has_small_buffer { small } else { "64mb" };
        ["--change-feeds", &definition, "--change-buffer", buffer].map(String::from).into()
    }
}

pub(super) fn start_clients(
    sim: &mut Sim<'_>,
    plan: &Plan,
    ips: &[IpAddr],
    stage: &Rc<Stage>,
    workload: Option<Rc<Workload>>,
) {
    if let Some(workload) = workload {
        return sim.client("consumer", async move {
            workload::consumer::run(&workload).await;
            Ok(())
        });
    }
    stage.allowed_gaps.set(Some(plan.allowed_gaps()));
    if plan.feed.is_some_and(|feed| feed.has_slow_group) {
        stage.are_counts_trimmed.set(true);
        let (ips, stage, seed) = (ips.to_vec(), stage.clone(), plan.seed);
        sim.client("slow-group", async move {
            read_slowly(ips, &stage, seed).await.unwrap_or_else(|why| stage.fail(format!("feed: {why}")));
            Ok(())
        });
    }
    for writer in 0..WRITERS {
        let (ips, stage, seed) = (ips.to_vec(), stage.clone(), plan.seed * WRITERS + writer);
        sim.client(format!("counter-{writer}"), async move {
            count(ips, &stage, seed).await;
            Ok(())
        });
    }
}

async fn count(ips: Vec<IpAddr>, stage: &Stage, seed: u64) {
    let (mut client, mut rng) = (Client::new(ips), Rng::new(seed));
    while !stage.is_formed.get() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let mut counter = rng.below(COUNTERS);
    while !stage.is_over.get() {
        // One writer seldom takes another counter, so that it goes on while the shard of the stream is away.
        if !seed.is_multiple_of(WRITERS) || rng.chance(10) {
            counter = rng.below(COUNTERS);
        }
        tokio::time::sleep(Duration::from_millis(3)).await;
        let key = format!("counter:{counter}");
        let (answer, _) = client.keyed(&key, &["INCR", &key], rng.draw()).await;
        stage.note(&format!("{key}: {answer:?}"));
    }
}

/// What the slow group has got from one stream.
#[derive(Default)]
struct Reading {
    /// The last number of each slot since the last gap.
    numbers: BTreeMap<Option<i64>, i64>,
    /// Entries since the first loss that has had no gap yet.
    untold: Option<usize>,
}

impl Reading {
    fn take(&mut self, entry: &FeedEntry) -> Result<(), String> {
        let slot = entry.number("slot");
        match entry.number("n") {
            None if slot == Some(-1) => *self = Reading::default(),
            None => _ = self.numbers.remove(&slot),
            Some(number) => {
                let is_jump = self.numbers.insert(slot, number).is_some_and(|last| number != last + 1);
                self.untold = self.untold.map(|count| count + 1).or(is_jump.then_some(0));
            }
        }
        match self.untold > Some(GAP_DISTANCE_MAX) {
            true => Err(format!("the slow group has lost entries long before {}, and has no gap", entry.id)),
            false => Ok(()),
        }
    }
}

async fn read_slowly(ips: Vec<IpAddr>, stage: &Stage, seed: u64) -> Result<(), String> {
    let (mut client, mut rng) = (Client::new(ips), Rng::new(seed));
    let mut readings = BTreeMap::<u16, Reading>::new();
    while !stage.is_formed.get() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for part in (0..PARTS).cycle().take_while(|_| !stage.is_over.get()) {
        tokio::time::sleep(Duration::from_millis(15)).await;
        let (key, count) = (format!("counts:{part}"), (1 + rng.below(MAXLEN as u64)).to_string());
        let read = ["XREADGROUP", "GROUP", "slow", "me", "COUNT", &count, "NOACK", "STREAMS", &key, ">"];
        match client.keyed(&key, &read, rng.draw()).await.0 {
            Answer::Reply(reply) if !reply.is_error() => {
                let entries = reply.as_list().and_then(|streams| streams.first()?.as_list()?.get(1));
                for entry in entries.map(FeedEntry::all_of).unwrap_or_default() {
                    readings.entry(part).or_default().take(&entry)?;
                }
            }
            // There is no group yet, or a reply with entries is lost.
            _ => {
                readings.remove(&part);
                client.keyed(&key, &["XGROUP", "CREATE", &key, "slow", "0", "MKSTREAM"], rng.draw()).await;
            }
        }
    }
    Ok(())
}

/// After the run. A last write of each counter brings the gap for what was lost before it.
pub(super) async fn judge_all(client: &mut Client, stage: &Stage) {
    let Some(allowed) = stage.allowed_gaps.get() else { return };
    for key in (0..COUNTERS).map(|number| format!("counter:{number}")) {
        let mut verdict = Err(String::new());
        let mut is_written = false;
        for attempt in 0..60 {
            is_written = is_written || ask(client, &["INCR", &key], attempt).await.is_ok();
            tokio::time::sleep(Duration::from_millis(100 + attempt * 20)).await;
            verdict = judge(client, &key, allowed, stage.are_counts_trimmed.get(), attempt).await;
            if matches!(verdict, Ok(Some(_))) || verdict.as_ref().is_err_and(|why| why.starts_with("entry")) {
                break;
            }
        }
        match verdict {
            Ok(Some(entries)) => stage.coverage.borrow_mut().feed_entries += entries,
            Ok(None) => return stage.fail(format!("feed: the last write of {key} has no entry")),
            Err(why) => return stage.fail(format!("feed: {key}: {why}")),
        }
    }
}

async fn ask(client: &mut Client, words: &[&str], pick: u64) -> Result<Value, String> {
    match client.keyed(words[1], words, pick).await.0 {
        Answer::Reply(value) if !value.is_error() => Ok(value),
        other => Err(format!("{words:?}: {other:?}")),
    }
}

/// Returns the number of a counter's entries. `None`: some are still to come.
async fn judge(
    client: &mut Client,
    key: &str,
    allowed: AllowedGaps,
    is_trimmed: bool,
    pick: u64,
) -> Result<Option<u64>, String> {
    let slot = Slot::of_key(key.as_bytes()).number();
    let value = ask(client, &["GET", key], pick).await?.as_text().and_then(|text| text.parse().ok());
    let stream = ask(client, &["XRANGE", &format!("counts:{}", slot % PARTS), "-", "+"], pick).await?;
    let mut counter = Counter { last: (!is_trimmed).then_some((0, 0)), ..Counter::default() };
    if is_trimmed && allowed.of_streams {
        // The gaps for all slots may be among the trimmed entries.
        counter.ahead_max = i64::MAX;
    }
    for entry in FeedEntry::all_of(&stream).iter().filter(|entry| entry.text("group").is_empty()) {
        match entry.number("slot") {
            Some(-1) if allowed.of_streams => counter.stream_gaps += 1,
            Some(-1) => return Err(format!("entry {} is a gap for all slots", entry.id)),
            own if own == Some(slot.into()) => counter.take(entry, allowed)?,
            _ => {}
        }
    }
    let is_complete = counter.last.is_none_or(|(_, last)| Some(last) == value);
    Ok((counter.entries > 0 && is_complete).then_some(counter.entries))
}

/// What a stream has shown of one counter.
#[derive(Default)]
struct Counter {
    /// The number and the value of its last entry. `None`: a gap of unknown size came last, or the first entries are trimmed.
    last: Option<(i64, i64)>,
    /// Gaps for all slots since that entry. Each may have taken a number of the counter's slot.
    stream_gaps: i64,
    /// How far all such gaps can have put the numbers ahead of the values.
    ahead_max: i64,
    entries: u64,
}

impl Counter {
    fn take(&mut self, entry: &FeedEntry, allowed: AllowedGaps) -> Result<(), String> {
        let (id, last) = (&entry.id, self.last);
        self.entries += 1;
        if let Some(lost) = entry.number("lost") {
            self.last = last.filter(|_| lost >= 0).map(|(number, value)| (number + lost, value + lost));
            return if allowed.of_slots { Ok(()) } else { Err(format!("entry {id} is a gap of {lost}")) };
        }
        self.last = entry.number("n").zip(entry.number("value"));
        let skipped = 0..=std::mem::take(&mut self.stream_gaps);
        self.ahead_max = self.ahead_max.saturating_add(*skipped.end());
        let follows = |(number, value): (i64, i64)| match last {
            Some(last) => value == last.1 + 1 && skipped.contains(&(number - last.0 - 1)),
            None => (0..=self.ahead_max).contains(&(number - value)),
        };
        if self.last.is_some_and(follows) {
            return Ok(());
        }
        Err(format!("entry {id} has the number and the value {:?}, behind {last:?}", self.last))
    }
}
