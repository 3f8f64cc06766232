//! `--hotkeys`: the keys with the highest counters of OBJECT FREQ.

use super::scan::{Filter, Key};
use super::survey::{Survey, count};
use super::{Result, refusal};
use crate::client::Client;
use crate::format::quoted;
use proto::resp::Value;
use std::time::Duration;

/// As in redis-cli.
const KEYS_MAX: usize = 16;

pub(super) fn run(client: Client, filter: &Filter, pause: Option<Duration>) -> Result<()> {
    let mut survey = Survey::begin(client, filter, pause, "those that are used most")?;
    let mut hottest = Hottest::default();
    while let Some(keys) = survey.next_keys()? {
        let commands: Vec<Vec<&[u8]>> =
            keys.iter().map(|key| vec!["OBJECT".as_bytes(), b"FREQ", key.as_slice()]).collect();
        for (key, reply) in keys.iter().zip(survey.ask(&commands)?) {
            let counter = match reply {
                // It was deleted since SCAN.
                Value::Null => 0,
                _ => count(&reply).ok_or_else(|| refusal("OBJECT FREQ", &reply))?,
            };
            survey.count_key()?;
            if hottest.offer(key, counter) {
                survey.tell(&format!("Hot key {} found so far with counter {counter}", quoted(key)))?;
            }
        }
    }
    let line = |(key, counter): &(Key, u64)| {
        format!("hot key found with counter: {counter}\tkeyname: {}\n", quoted(key))
    };
    survey.end(&hottest.0.iter().map(line).collect::<String>())
}

/// Keys with their counters, the highest first. Of equal ones the earlier key stands first.
#[derive(Default)]
struct Hottest(Vec<(Key, u64)>);

impl Hottest {
    /// Whether the key is among them now.
    fn offer(&mut self, key: &[u8], counter: u64) -> bool {
        let place = self.0.partition_point(|(_, other)| *other >= counter);
        let is_hot = counter > 0 && place < KEYS_MAX;
        if is_hot {
            self.0.insert(place, (key.into(), counter));
            self.0.truncate(KEYS_MAX);
        }
        is_hot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_higher_counter_takes_a_place_in_a_full_list() {
        let mut hottest = Hottest::default();
        assert!(!hottest.offer(b"unused", 0));
        assert!((0..16).all(|key| hottest.offer(&[key], 5)));
        assert!(!hottest.offer(b"equal", 5) && hottest.offer(b"hot", 6));
        assert_eq!(
            (hottest.0.first(), hottest.0.last()),
            (Some(&(b"hot".to_vec(), 6)), Some(&(vec![14], 5)))
        );
    }
}
