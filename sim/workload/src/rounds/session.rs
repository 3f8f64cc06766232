//! A connection in RESP3 that keeps what is pushed to it. Unlike [`crate::link::Links`] it never connects again.

use super::End;
use crate::link::Stream;
use crate::{Workload, command};
use proto::resp::{Value, decode, encode_command};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// Why a call has no reply although its connection has not ended.
pub(super) const SILENCE: &str = "no answer";

pub(super) struct Session {
    stream: Box<dyn Stream>,
    /// Four times that of the other clients, which is far above `router-hold`.
    patience: Duration,
    input: Vec<u8>,
    /// Bytes of it that are decoded.
    taken: usize,
    pub pushes: Vec<Vec<Value>>,
}

fn early(why: impl ToString) -> End {
    End::Early(why.to_string())
}

impl Session {
    pub async fn connect(workload: &Workload, to: SocketAddr) -> Result<Session, End> {
        let setup = &workload.setup;
        let stream = timeout(setup.patience, (setup.connect)(to)).await.map_err(early)?.map_err(early)?;
        let mut session =
            Session { stream, patience: setup.patience * 4, input: Vec::new(), taken: 0, pushes: Vec::new() };
        session.call("HELLO 3").await?;
        Ok(session)
    }

    /// Sends lines of words.
    pub async fn send(&mut self, lines: &[String]) -> Result<(), End> {
        let mut bytes = Vec::new();
        lines.iter().for_each(|line| encode_command(&command(line), &mut bytes));
        timeout(self.patience, self.stream.write_all(&bytes)).await.map_err(early)?.map_err(early)
    }

    /// The next reply, which may be an error.
    pub async fn reply(&mut self) -> Result<Value, End> {
        loop {
            let Some((value, len)) = decode(&self.input[self.taken..]).map_err(|error| early(error.0))?
            else {
                self.input.drain(..std::mem::take(&mut self.taken));
                self.input.reserve(16 << 10);
                let read = timeout(self.patience, self.stream.read_buf(&mut self.input)).await;
                if read.map_err(|_| early(SILENCE))?.map_err(early)? == 0 {
                    return Err(early("it is disconnected"));
                }
                continue;
            };
            self.taken += len;
            match value {
                Value::Push(parts) => self.pushes.push(parts),
                reply => return Ok(reply),
            }
        }
    }

    /// The reply, which may be an error.
    pub async fn ask(&mut self, line: &str) -> Result<Value, End> {
        self.send(&[line.into()]).await?;
        self.reply().await
    }

    /// An error ends the round.
    pub async fn call(&mut self, line: &str) -> Result<Value, End> {
        match self.ask(line).await? {
            Value::Error(error) => Err(early(format!("{line}: {error}"))),
            reply => Ok(reply),
        }
    }

    /// SUBSCRIBE or PSUBSCRIBE, up to its confirmation.
    pub async fn subscribe(&mut self, line: &str) -> Result<(), End> {
        self.send(&[line.into()]).await?;
        self.call("PING").await.map(drop)
    }

    /// What follows the kind, in each push of this kind.
    pub fn pushed(&self, kind: &str) -> impl Iterator<Item = &[Value]> {
        self.pushes.iter().filter(move |parts| parts[0].as_text() == Some(kind)).map(|parts| &parts[1..])
    }

    /// The keyspace events that a subscriber to a pattern has heard: keys, and what has happened to them.
    pub fn events(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pushed("pmessage").filter_map(|parts| {
            Some((parts[1].as_text()?.strip_prefix("__keyspace@0__:")?, parts[2].as_text()?))
        })
    }
}
