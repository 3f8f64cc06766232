//! `--bigkeys` and `--memkeys`: the biggest key of each type, and the sums.

use super::scan::{Filter, Key};
use super::survey::{Survey, count, ratio};
use super::{ModeError, Result, refusal};
use crate::client::Client;
use crate::format::{harmless, quoted};
use proto::resp::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// What the size of a key is.
#[derive(Clone, Copy)]
pub(crate) enum Measure {
    Elements,
    /// `samples`: as MEMORY USAGE takes them.
    Memory {
        samples: Option<u64>,
    },
}

/// A type whose elements can be counted. Keys of other types have size 0 and the unit `?`, as in redis-cli.
struct Countable {
    name: &'static str,
    command: &'static str,
    unit: &'static str,
}

const COUNTABLE: [Countable; 6] = [
    Countable { name: "string", command: "STRLEN", unit: "bytes" },
    Countable { name: "list", command: "LLEN", unit: "items" },
    Countable { name: "set", command: "SCARD", unit: "members" },
    Countable { name: "hash", command: "HLEN", unit: "fields" },
    Countable { name: "zset", command: "ZCARD", unit: "members" },
    Countable { name: "stream", command: "XLEN", unit: "entries" },
];

/// The keys of one type.
#[derive(Default)]
struct Tally {
    keys: u64,
    size_sum: u64,
    size_max: u64,
    biggest: Option<Key>,
}

struct BigKeys {
    survey: Survey,
    measure: Measure,
    /// By the name of the type.
    tallies: BTreeMap<String, Tally>,
    name_bytes: u64,
    /// Keys whose size the server has refused to tell.
    refused: u64,
}

pub(super) fn run(client: Client, filter: &Filter, measure: Measure, pause: Option<Duration>) -> Result<()> {
    let survey = Survey::begin(client, filter, pause, "the biggest one and the average size of each type")?;
    let tallies = COUNTABLE.iter().map(|kind| (kind.name.into(), Tally::default())).collect();
    let mut big = BigKeys { survey, measure, tallies, name_bytes: 0, refused: 0 };
    while let Some(keys) = big.survey.next_keys()? {
        let typed = big.types(keys)?;
        let sizes = big.sizes(&typed)?;
        typed.into_iter().zip(sizes).try_for_each(|((key, kind), size)| big.add(key, &kind, size))?;
    }
    let summary = big.summary();
    big.survey.end(&summary)?;
    match big.refused {
        0 => Ok(()),
        keys => Err(ModeError::Failed(format!("The summary lacks the sizes of {keys} keys"))),
    }
}

impl BigKeys {
    /// Each key that still exists, with its type.
    fn types(&mut self, keys: Vec<Key>) -> Result<Vec<(Key, String)>> {
        let commands: Vec<Vec<&[u8]>> = keys.iter().map(|key| vec![b"TYPE", key.as_slice()]).collect();
        let replies = self.survey.ask(&commands)?;
        let mut typed = Vec::new();
        for (key, reply) in keys.into_iter().zip(replies) {
            match reply.as_text().ok_or_else(|| refusal("TYPE", &reply))? {
                "none" => {}
                kind => typed.push((key, harmless(kind).into_owned())),
            }
        }
        Ok(typed)
    }

    fn sizes(&mut self, typed: &[(Key, String)]) -> Result<Vec<u64>> {
        let commands: Vec<_> = typed.iter().map(|(key, kind)| self.measure.command(key, kind)).collect();
        let sent: Vec<Vec<&[u8]>> =
            commands.iter().flatten().map(|words| words.iter().map(Vec::as_slice).collect()).collect();
        let mut replies = self.survey.ask(&sent)?.into_iter();
        let sizes = typed.iter().zip(&commands).map(|((key, _), command)| {
            let reply = command.as_ref().and_then(|_| replies.next());
            reply.map_or(Ok(0), |reply| self.size(key, &reply))
        });
        sizes.collect()
    }

    fn size(&mut self, key: &[u8], reply: &Value) -> Result<u64> {
        match reply {
            // It was deleted since TYPE.
            Value::Null => Ok(0),
            Value::Error(text) => {
                eprintln!("Warning: the size of {} is not known: {}", quoted(key), harmless(text));
                // A key that was replaced meanwhile is no failure: SCAN may miss new keys too.
                self.refused += u64::from(!text.starts_with("WRONGTYPE"));
                Ok(0)
            }
            _ => count(reply).ok_or_else(|| refusal("The command for a size", reply)),
        }
    }

    fn add(&mut self, key: Key, kind: &str, size: u64) -> Result<()> {
        let tally = self.tallies.entry(kind.into()).or_default();
        tally.keys += 1;
        tally.size_sum = tally.size_sum.saturating_add(size);
        self.name_bytes += key.len() as u64;
        if size > tally.size_max {
            let unit = self.measure.unit(kind);
            self.survey
                .tell(&format!("Biggest {kind:<6} found so far {} with {size} {unit}", quoted(&key)))?;
            (tally.size_max, tally.biggest) = (size, Some(key));
        }
        self.survey.count_key()
    }

    fn summary(&self) -> String {
        let sampled = self.survey.sampled();
        let (mut biggest, mut sums) = (String::new(), String::new());
        for (kind, Tally { keys, size_sum, size_max, biggest: key }) in &self.tallies {
            let unit = self.measure.unit(kind);
            if let Some(key) = key {
                biggest += &format!("Biggest {kind:>6} found {} has {size_max} {unit}\n", quoted(key));
            }
            let (percent, average) = (100.0 * ratio(*keys, sampled), ratio(*size_sum, *keys));
            sums += &format!(
                "{keys} {kind}s with {size_sum} {unit} ({percent:05.2}% of keys, avg size {average:.2})\n"
            );
        }
        let (bytes, average) = (self.name_bytes, ratio(self.name_bytes, sampled));
        format!("Total key length in bytes is {bytes} (avg len {average:.2})\n\n{biggest}\n{sums}")
    }
}

impl Measure {
    /// `None`: this type has no such size.
    fn command(self, key: &[u8], kind: &str) -> Option<Vec<Vec<u8>>> {
        match self {
            Measure::Elements => countable(kind).map(|kind| vec![kind.command.into(), key.into()]),
            Measure::Memory { samples } => {
                let samples = samples.into_iter().flat_map(|n| ["SAMPLES".into(), n.to_string().into()]);
                Some(["MEMORY".into(), "USAGE".into(), key.into()].into_iter().chain(samples).collect())
            }
        }
    }

    fn unit(self, kind: &str) -> &'static str {
        match self {
            Measure::Elements => countable(kind).map_or("?", |kind| kind.unit),
            Measure::Memory { .. } => "bytes",
        }
    }
}

fn countable(name: &str) -> Option<&'static Countable> {
    COUNTABLE.iter().find(|kind| kind.name == name)
}
