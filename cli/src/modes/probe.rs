//! The connection of a mode that watches a server.

use super::{Result, refusal};
use crate::client::{Client, ClientError, is_passing};
use crate::connection::Target;
use crate::format::harmless;
use proto::resp::Value;
use std::time::{Duration, Instant};

pub(super) struct Probe<'a> {
    client: Client,
    target: &'a Target,
}

pub(super) struct Answer {
    pub reply: Value,
    pub round_trip: Duration,
}

/// Between two attempts. As in redis-cli.
const RETRY_EACH: Duration = Duration::from_secs(1);

impl<'a> Probe<'a> {
    pub fn new(client: Client, target: &'a Target) -> Probe<'a> {
        Probe { client, target }
    }

    /// An error reply is a failure.
    pub fn ask(&mut self, command: &str) -> Result<Answer> {
        accepted(command, self.call(command)?)
    }

    /// As [`Probe::ask`], but waits for a server that restarts, for as long as that takes.
    pub fn insist(&mut self, command: &str) -> Result<Answer> {
        loop {
            match self.call(command) {
                Ok(Answer { reply: Value::Error(text), .. }) if is_passing(&text) => {
                    eprintln!("{}", harmless(&text));
                    std::thread::sleep(RETRY_EACH);
                }
                Ok(answer) => return accepted(command, answer),
                Err(error) => self.reconnect(error)?,
            }
        }
    }

    fn call(&mut self, command: &str) -> std::result::Result<Answer, ClientError> {
        let start = Instant::now();
        let reply = self.client.call(&[command])?;
        Ok(Answer { reply, round_trip: start.elapsed() })
    }

    fn reconnect(&mut self, mut error: ClientError) -> Result<()> {
        while matches!(error, ClientError::Broken(..) | ClientError::Connect(..)) {
            eprintln!("{error}. Reconnecting...");
            std::thread::sleep(RETRY_EACH);
            match Client::connect(&self.target.server, &self.target.login) {
                Ok(client) => {
                    self.client = client;
                    return Ok(());
                }
                Err(next) => error = next,
            }
        }
        Err(error.into())
    }
}

fn accepted(command: &str, answer: Answer) -> Result<Answer> {
    if answer.reply.is_error() { Err(refusal(command, &answer.reply)) } else { Ok(answer) }
}
