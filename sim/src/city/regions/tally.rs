//! Clients of all regions write the same few keys. What they add must be there exactly once; what else they do must end the same
//! everywhere.

use crate::city::client::{Answer, Client};
use gossip::rng::Rng;
use proto::resp::Value;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Keys of each sort.
const KEYS: u64 = 4;
/// A client slows down after so many: each sync of the simulated disk copies the whole file.
const FAST_WRITES: i64 = 12_000;
/// Keys that are written so seldom that their records are forgotten in between, in each of [`KEYS`] slots.
const RARE_KEYS: u64 = 100;
/// A set that no client writes. An operator prolongs it.
pub const SESSION: &str = "session";
/// The commands that make collections of a real size before the first fault, with the numbers of their elements.
const LARGE: [(&str, &str, i64); 3] =
    [("SADD", SESSION, 20_000), ("SADD", "set:0", 3000), ("RPUSH", "list:0", 3000)];
// K is a key that all fight over, M one of few names, and U a word that is used once.
const FIGHTS: &[&str] = &[
    "SET K U",
    "SET K 5 PX 700",
    "INCRBYFLOAT K 0.25",
    "DEL K",
    "PEXPIRE K 300",
    "PERSIST K",
    "HSET K M U",
    "HDEL K M",
    "SADD K M",
    "SPOP K",
    "ZINCRBY K 0.1 M",
    "ZPOPMIN K",
    "LPUSH K M",
    "LINSERT K AFTER M U",
    "RPOP K",
    "PFADD K U",
    "SETRANGE K 2 U",
    "SETBIT K 70 1",
];

/// One addition to a key.
struct Addition {
    region: usize,
    key: String,
    /// The amount, or the element.
    number: i64,
    is_acknowledged: bool,
}

/// One key of each slot that the witness compares.
pub fn watched_keys() -> Vec<String> {
    (0..KEYS).map(|number| format!("set:{number}")).chain([SESSION.into()]).collect()
}

/// All additions of a run, in the order in which each client has made them.
#[derive(Default)]
pub struct Tally {
    additions: RefCell<Vec<Addition>>,
    /// So many of the first additions were made before all regions confirmed what they had.
    confirmed: Cell<usize>,
    /// Regions that have lost data while their clocks were off, each with the number of additions until then.
    restarts: RefCell<Vec<(usize, usize)>>,
    /// The workload of everything takes each key with a hash tag for its own.
    pub avoids_tags: Cell<bool>,
    pub is_paused: Cell<bool>,
    pub busy: Cell<usize>,
}

impl Tally {
    pub fn acknowledged(&self) -> u64 {
        self.additions.borrow().iter().filter(|addition| addition.is_acknowledged).count() as u64
    }
    pub fn count(&self) -> usize {
        self.additions.borrow().len()
    }
    /// All regions have those of the first `count` additions that are acknowledged.
    pub fn confirm(&self, count: usize) {
        self.confirmed.set(count);
    }
    /// A region may have lost what it has acknowledged so far, unless the others have it.
    pub fn doubt(&self, region: usize) {
        for addition in &mut self.additions.borrow_mut()[self.confirmed.get()..] {
            addition.is_acknowledged &= addition.region != region;
        }
    }

    /// The next pushes of a region may be earlier, by its own clock, than those that it has lost.
    pub fn doubt_order(&self, region: usize) {
        self.restarts.borrow_mut().push((region, self.count()));
    }

    /// Makes the large collections in a region. Their elements are negative, and those of clients are not.
    pub async fn make_large(&self, region: usize, ips: Vec<IpAddr>) -> Result<(), String> {
        let mut client = Client::new(ips);
        for (command, key, count) in LARGE {
            let elements = Vec::from_iter((-count..0).map(|number| number.to_string()));
            let words = Vec::from_iter([command, key].into_iter().chain(elements.iter().map(String::as_str)));
            let (answer, _) = client.keyed(key, &words, 0).await;
            if !matches!(answer, Answer::Reply(Value::Int(_))) {
                return Err(format!("{command} {key}: {answer:?}"));
            }
            let added = |number| Addition { region, key: key.into(), number, is_acknowledged: true };
            self.additions.borrow_mut().extend((-count..0).map(added));
        }
        Ok(())
    }

    /// Writes in one region for ever, while `may_write` says so.
    pub async fn write(&self, region: usize, ips: Vec<IpAddr>, seed: u64, may_write: impl Fn() -> bool) {
        let (mut client, mut rng) = (Client::new(ips), Rng::new(seed ^ (region as u64 + 1) << 32));
        for serial in 0..i64::MAX {
            let pause_ms_max = if serial < FAST_WRITES { 20 } else { 2000 };
            tokio::time::sleep(Duration::from_millis(rng.between(1, pause_ms_max))).await;
            if self.is_paused.get() || !may_write() {
                continue;
            }
            let (number, unique) = (rng.below(KEYS), 3 * serial + region as i64);
            let (line, added) = match rng.below(8) {
                0 => (format!("INCRBY sum:{number} {}", serial + 1), Some(serial + 1)),
                1 => (format!("HINCRBY fields:{number} f {}", serial + 1), Some(serial + 1)),
                2 => (format!("SADD set:{number} {unique}"), Some(unique)),
                3 => (format!("RPUSH list:{number} {unique}"), Some(unique)),
                4 if !self.avoids_tags.get() => {
                    let key = format!("{{set:{number}}}rare:{}", rng.below(RARE_KEYS));
                    (fight(&mut rng, &key, unique), None)
                }
                _ => (fight(&mut rng, &format!("fight:{number}"), unique), None),
            };
            let words: Vec<&str> = line.split(' ').collect();
            self.busy.set(self.busy.get() + 1);
            let (answer, _) = client.keyed(words[1], &words, rng.below(64)).await;
            self.busy.set(self.busy.get() - 1);
            if let Some(number) = added.filter(|_| !matches!(answer, Answer::Reply(Value::Error(_)))) {
                let (key, is_acknowledged) = (words[1].to_string(), answer != Answer::Unknown);
                self.additions.borrow_mut().push(Addition { region, key, number, is_acknowledged });
            }
        }
    }

    /// Holds what one region has against the additions.
    pub async fn judge(&self, ips: Vec<IpAddr>) -> Result<(), String> {
        let mut client = Client::new(ips);
        let questions = ["GET sum:N", "HGET fields:N f", "SMEMBERS set:N", "LRANGE list:N 0 -1"];
        let lines =
            (0..KEYS).flat_map(|number| questions.map(|line| line.replace(":N", &format!(":{number}"))));
        for line in lines.chain([format!("SMEMBERS {SESSION}")]) {
            let words: Vec<&str> = line.split(' ').collect();
            let number = |value: &Value| value.as_text().and_then(|text| text.parse::<i64>().ok());
            match client.keyed(words[1], &words, 0).await.0 {
                Answer::Reply(Value::Array(all)) => {
                    self.judge_elements(words[1], all.iter().filter_map(number).collect())?
                }
                Answer::Reply(value) if !value.is_error() => {
                    self.judge_sum(words[1], number(&value).unwrap_or(0))?
                }
                other => return Err(format!("{line}: {other:?}")),
            }
        }
        Ok(())
    }

    fn judge_sum(&self, key: &str, sum: i64) -> Result<(), String> {
        let all = self.additions.borrow();
        let own = || all.iter().filter(|addition| addition.key == key);
        let least: i64 =
            own().filter(|addition| addition.is_acknowledged).map(|addition| addition.number).sum();
        let most: i64 = own().map(|addition| addition.number).sum();
        (least..=most)
            .contains(&sum)
            .then_some(())
            .ok_or(format!("{key} is {sum}, and not {least} to {most}"))
    }

    fn judge_elements(&self, key: &str, elements: Vec<i64>) -> Result<(), String> {
        let (all, mut last) = (self.additions.borrow(), [None; 3]);
        let mut indexes: BTreeMap<i64, usize> = elements.iter().copied().zip(0..).collect();
        if indexes.len() < elements.len() {
            return Err(format!("{key} has an element twice"));
        }
        for (number, addition) in all.iter().enumerate() {
            for (region, _) in self.restarts.borrow().iter().filter(|(_, count)| *count == number) {
                last[*region] = None;
            }
            if addition.key != key {
                continue;
            }
            let index = indexes.remove(&addition.number);
            if addition.is_acknowledged && index.is_none() {
                return Err(format!(
                    "{key} lacks {}, which region {} has acknowledged",
                    addition.number, addition.region
                ));
            }
            if addition.is_acknowledged
                && key.starts_with("list")
                && std::mem::replace(&mut last[addition.region], index) > index
            {
                return Err(format!(
                    "{key} has {} before what its client had pushed earlier",
                    addition.number
                ));
            }
        }
        indexes
            .keys()
            .next()
            .map_or(Ok(()), |stranger| Err(format!("{key} has {stranger}, which nobody has added")))
    }
}

fn fight(rng: &mut Rng, key: &str, unique: i64) -> String {
    let words = FIGHTS[rng.below(FIGHTS.len() as u64) as usize].split(' ').map(|word| match word {
        "K" => key.into(),
        "M" => format!("m{}", rng.below(3)),
        "U" => format!("u{unique}"),
        word => word.into(),
    });
    words.collect::<Vec<_>>().join(" ")
}
