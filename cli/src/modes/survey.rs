//! What `--bigkeys`, `--memkeys` and `--hotkeys` have in common: a walk over all keys that tells its progress and ends in a summary.

use super::scan::{Filter, Key, Scan};
use super::{ModeError, Result, print, refusal};
use crate::client::Client;
use crate::cluster::interrupt::Interrupt;
use proto::resp::{Value, encode_command};
use std::time::Duration;

pub(super) struct Survey {
    client: Client,
    scan: Scan,
    interrupt: Interrupt,
    pause: Duration,
    scans: u64,
    /// What DBSIZE said at the beginning.
    expected: u64,
    sampled: u64,
    /// How far it was before the latest SCAN.
    percent: f64,
}

/// As in redis-cli: the SCANs between two pauses, and the keys between two lines about the progress.
const SCANS_PER_PAUSE: u64 = 100;
const KEYS_PER_LINE: u64 = 1_000_000;
/// Commands that are sent before their replies are read. Choice: the replies fit into any socket's buffer.
const PIPELINE_MAX: usize = 500;

impl Survey {
    /// `goal` completes "Scanning all keys for".
    pub fn begin(mut client: Client, filter: &Filter, pause: Option<Duration>, goal: &str) -> Result<Survey> {
        let scan = Scan::new(filter)?;
        let reply = client.call(&["DBSIZE"])?;
        let expected = count(&reply).ok_or_else(|| refusal("DBSIZE", &reply))?;
        // A replica of a cluster needs it. Where it is refused and needed, the next command fails.
        client.call(&["READONLY"])?;
        let interrupt = Interrupt::watch()?;
        print(format!(
            "\n# Scanning all keys for {goal}.\n# To go easy on a busy server, add -i 0.1: it pauses for\n\
             # 0.1 seconds after each {SCANS_PER_PAUSE} SCAN commands.\n\n"
        ))?;
        let pause = pause.unwrap_or_default();
        Ok(Survey { client, scan, interrupt, pause, scans: 0, expected, sampled: 0, percent: 0.0 })
    }

    /// `None`: there are no more, or the user has pressed Ctrl-C.
    pub fn next_keys(&mut self) -> Result<Option<Vec<Key>>> {
        let is_pause = self.scans > 0 && self.scans.is_multiple_of(SCANS_PER_PAUSE);
        if self.scan.is_done() || self.interrupt.wait(if is_pause { self.pause } else { Duration::ZERO }) {
            return Ok(None);
        }
        self.scans += 1;
        self.percent = 100.0 * ratio(self.sampled, self.expected);
        self.scan.next(&mut self.client)
    }

    /// The reply to each command, in their order.
    pub fn ask(&mut self, commands: &[Vec<&[u8]>]) -> Result<Vec<Value>> {
        let mut replies = Vec::new();
        for part in commands.chunks(PIPELINE_MAX) {
            let mut request = Vec::new();
            part.iter().for_each(|command| encode_command(command, &mut request));
            self.client.send_encoded(&request)?;
            for _ in part {
                replies.push(self.client.next_reply()?);
            }
        }
        Ok(replies)
    }

    pub fn count_key(&mut self) -> Result<()> {
        self.sampled += 1;
        if self.sampled.is_multiple_of(KEYS_PER_LINE) {
            self.tell(&format!("Sampled {} keys so far", self.sampled))?;
        }
        Ok(())
    }

    /// Prints a line behind the progress.
    pub fn tell(&self, text: &str) -> Result<()> {
        print(format!("{}{text}\n", self.progress()))
    }

    pub fn sampled(&self) -> u64 {
        self.sampled
    }

    /// Prints the summary, of which `details` are the last lines. That of an interrupted walk says how far it came.
    pub fn end(self, details: &str) -> Result<()> {
        let progress = if self.scan.is_done() { String::new() } else { self.progress() };
        let sampled = self.sampled;
        print(format!(
            "\n-------- summary -------\n\n{progress}Sampled {sampled} keys in the keyspace!\n{details}"
        ))?;
        if self.scan.is_done() { Ok(()) } else { Err(ModeError::Interrupted) }
    }

    fn progress(&self) -> String {
        format!("[{:05.2}%] ", self.percent)
    }
}

/// A reply that is a number, and not negative.
pub(super) fn count(reply: &Value) -> Option<u64> {
    reply.as_int()?.try_into().ok()
}

/// 0 if `whole` is.
pub(super) fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}
