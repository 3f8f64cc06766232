//! Connections to servers, opened when they are needed.

use crate::{Command, Workload, command};
use proto::resp::{ReplyEnd, Value, decode, encode_command};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{sleep, timeout};

/// A real or a simulated connection.
pub trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

pub type Connect = fn(SocketAddr) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>>>>;

/// Why there are no replies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Silence {
    /// There was no connection, so nothing has run.
    NotSent,
    /// The commands may have run, or may still run.
    Unanswered,
}

/// One connection to each address.
pub(crate) struct Links<'a> {
    workload: &'a Workload,
    streams: BTreeMap<SocketAddr, Box<dyn Stream>>,
    pub patience: Duration,
    /// The first command of each connection.
    pub greeting: Option<Command>,
}

impl<'a> Links<'a> {
    pub fn new(workload: &'a Workload) -> Links<'a> {
        Links { workload, streams: BTreeMap::new(), patience: workload.setup.patience, greeting: None }
    }

    /// Sends commands at once, and returns one reply for each.
    pub async fn pipeline(&mut self, to: SocketAddr, commands: &[Command]) -> Result<Vec<Value>, Silence> {
        let mut stream = match self.streams.remove(&to) {
            Some(stream) => stream,
            None => timeout(self.patience, self.connect(to)).await.ok().flatten().ok_or(Silence::NotSent)?,
        };
        let Ok(Ok(replies)) = timeout(self.patience, exchange(&mut stream, commands)).await else {
            return Err(Silence::Unanswered);
        };
        self.streams.insert(to, stream);
        Ok(replies)
    }

    async fn connect(&self, to: SocketAddr) -> Option<Box<dyn Stream>> {
        let mut stream = (self.workload.setup.connect)(to).await.ok()?;
        let replies = exchange(&mut stream, self.greeting.as_slice()).await.ok()?;
        (!replies.iter().any(Value::is_error)).then_some(stream)
    }

    /// The reply to one command, which may be an error.
    pub async fn call(&mut self, to: SocketAddr, command: Command) -> Option<Value> {
        self.pipeline(to, &[command]).await.ok()?.pop()
    }

    /// The reply to a line of words. `Err`: there is none, or it is an error.
    pub async fn ask(&mut self, to: SocketAddr, line: &str) -> Result<Value, String> {
        match self.call(to, command(line)).await {
            Some(Value::Error(error)) => Err(format!("{to}: {line}: {error}")),
            Some(reply) => Ok(reply),
            None => Err(format!("{to} does not answer {line}")),
        }
    }

    /// As [`Links::ask`], for a reply that is text.
    pub async fn text(&mut self, to: SocketAddr, line: &str) -> Result<String, String> {
        Ok(self.ask(to, line).await?.as_text().unwrap_or_default().to_string())
    }
}

async fn exchange(stream: &mut Box<dyn Stream>, commands: &[Command]) -> io::Result<Vec<Value>> {
    let mut request = Vec::new();
    commands.iter().for_each(|command| encode_command(command, &mut request));
    stream.write_all(&request).await?;
    let (mut input, mut at, mut end) = (Vec::new(), 0, ReplyEnd::default());
    let mut replies = Vec::with_capacity(commands.len());
    while replies.len() < commands.len() {
        if end.find(&input[at..]).expect("the server speaks RESP").is_some() {
            let (reply, len) = decode(&input[at..]).ok().flatten().expect("the reply is whole");
            replies.push(reply);
            at += len;
            continue;
        }
        input.reserve(16 << 10);
        if stream.read_buf(&mut input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(replies)
}

/// Tries until it succeeds, for a minute at most. `Err`: what the last attempt said.
pub(crate) async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T, String>) -> Result<T, String> {
    const TIME_MAX: Duration = Duration::from_secs(60);
    const PAUSE_MAX: Duration = Duration::from_secs(4);
    let (begun, mut pause) = (tokio::time::Instant::now(), Duration::from_millis(20));
    loop {
        match attempt().await {
            Err(_) if begun.elapsed() < TIME_MAX => sleep(pause).await,
            result => return result,
        }
        pause = (pause * 3 / 2).min(PAUSE_MAX);
    }
}

/// A field of INFO.
pub(crate) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}
