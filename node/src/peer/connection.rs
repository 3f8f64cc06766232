//! A connection to another server: commands go out, and replies, lines or bytes come back, each with a deadline.

use super::compression::Compressor;
use super::target::auth_command;
use proto::resp::{ReplyEnd, Value, decode, encode_command};
use std::fmt;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Why a connection to another server has ended.
#[derive(Debug)]
pub enum LinkEnd {
    Closed,
    TimedOut,
    Io(io::Error),
    /// The server said no, in these words.
    Refused(String),
    /// A primary's snapshot holds something that cannot be held here.
    Unreadable(String),
    /// What came makes no sense.
    Protocol(String),
}

impl fmt::Display for LinkEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkEnd::Closed => f.write_str("the server has closed the connection"),
            LinkEnd::TimedOut => f.write_str("the server does not answer"),
            LinkEnd::Io(error) => error.fmt(f),
            LinkEnd::Refused(text) => write!(f, "the server replied: {text}"),
            LinkEnd::Unreadable(text) => write!(f, "its snapshot cannot be loaded: {text}"),
            LinkEnd::Protocol(text) => write!(f, "protocol error: {text}"),
        }
    }
}

/// A stream, or its reading half, with what was read of it and not yet used. After an error other than a refusal it is of no more use.
pub struct Connection<S> {
    stream: S,
    buf: Vec<u8>,
    /// Bytes at the start of `buf` that were given out as replies.
    used: usize,
    end: ReplyEnd,
    /// Longest silence.
    timeout: Duration,
    reply_bytes_max: usize,
    compressor: Option<Box<Compressor>>,
}

/// Longest line of a handshake.
const LINE_BYTES_MAX: usize = 16 * 1024;
/// Unless the caller says otherwise. Room for a key of the greatest length.
pub const REPLY_BYTES_MAX: usize = 1 << 30;
const READ_BYTES: usize = 64 * 1024;

impl<S> Connection<S> {
    pub fn new(stream: S, timeout: Duration) -> Connection<S> {
        let (buf, end) = (Vec::new(), ReplyEnd::default());
        Connection { stream, buf, used: 0, end, timeout, reply_bytes_max: REPLY_BYTES_MAX, compressor: None }
    }
    /// A longer reply ends the connection.
    pub fn with_replies_up_to(self, reply_bytes_max: usize) -> Connection<S> {
        Connection { reply_bytes_max, ..self }
    }
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }
    /// Compresses all that is sent from now on. The server must have agreed.
    pub fn compress(&mut self) -> Result<(), LinkEnd> {
        self.compressor = Some(Box::new(Compressor::new().map_err(LinkEnd::Io)?));
        Ok(())
    }

    pub fn is_compressed(&self) -> bool {
        self.compressor.is_some()
    }
    pub fn stream(&self) -> &S {
        &self.stream
    }
    /// The stream, and what was read of it and not used.
    pub fn into_parts(mut self) -> (S, Vec<u8>) {
        let rest = self.take();
        (self.stream, rest)
    }

    /// What was read and not used.
    pub fn take(&mut self) -> Vec<u8> {
        self.forget_used();
        self.end = ReplyEnd::default();
        std::mem::take(&mut self.buf)
    }
    /// Gives back what was taken too much, before anything else is read.
    pub fn give_back(&mut self, bytes: &[u8]) {
        assert!(self.buf.is_empty(), "bytes are given back in order");
        self.buf.extend_from_slice(bytes);
    }
    fn forget_used(&mut self) {
        self.buf.drain(..std::mem::take(&mut self.used));
    }

    /// The next reply as it stands on the wire, if it has come whole.
    pub fn arrived_bytes(&mut self) -> Result<Option<&[u8]>, LinkEnd> {
        let rest = &self.buf[self.used..];
        let len = self.end.find(rest).map_err(|error| LinkEnd::Protocol(error.0.into()))?;
        if len.unwrap_or(rest.len()) > self.reply_bytes_max {
            return Err(LinkEnd::Protocol(format!("a reply of more than {} bytes", self.reply_bytes_max)));
        }
        self.used += len.unwrap_or(0);
        Ok(len.map(|len| &rest[..len]))
    }
    /// Takes the next replies that have arrived and are `+OK`, up to so many. Returns their number.
    pub fn skip_oks(&mut self, count_max: usize) -> usize {
        const OK: &[u8; 5] = b"+OK\r\n";
        let (replies, _) = self.buf[self.used..].as_chunks();
        let count = replies.iter().take(count_max).take_while(|reply| *reply == OK).count();
        if count > 0 {
            (self.used, self.end) = (self.used + count * OK.len(), Default::default());
        }
        count
    }
    /// As [`Connection::arrived_bytes`], decoded.
    pub fn arrived(&mut self) -> Result<Option<Value>, LinkEnd> {
        let Some(bytes) = self.arrived_bytes()? else { return Ok(None) };
        match decode(bytes).map_err(|error| LinkEnd::Protocol(error.0.into()))? {
            Some((value, _)) => Ok(Some(value)),
            None => Err(LinkEnd::Protocol("a reply that is cut off".into())),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Sends all of `bytes`.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<(), LinkEnd> {
        self.send_counted(bytes).await.map(drop)
    }
    /// The same. Returns how many bytes that was after compression.
    pub async fn send_counted(&mut self, bytes: &[u8]) -> Result<usize, LinkEnd> {
        let mut sent = 0;
        // The deadline is for silence, so a long request may take longer.
        for mut chunk in bytes.chunks(READ_BYTES) {
            if let Some(compressor) = &mut self.compressor {
                if sent > 0 {
                    // What compresses well never fills the socket, and would keep other tasks waiting.
                    tokio::task::yield_now().await;
                }
                chunk = compressor.compress(chunk).map_err(LinkEnd::Io)?;
            }
            let written = tokio::time::timeout(self.timeout, self.stream.write_all(chunk)).await;
            written.map_err(|_| LinkEnd::TimedOut)?.map_err(LinkEnd::Io)?;
            sent += chunk.len();
        }
        Ok(sent)
    }
    /// Sends a command.
    pub async fn command(&mut self, args: &[&[u8]]) -> Result<(), LinkEnd> {
        let mut bytes = Vec::new();
        encode_command(args, &mut bytes);
        self.send(&bytes).await
    }
    /// Sends a command, and returns its reply, which may be an error.
    pub async fn call(&mut self, args: &[&[u8]]) -> Result<Value, LinkEnd> {
        self.command(args).await?;
        self.any_reply().await
    }
    /// Sends commands, and returns so many replies as they stand on the wire.
    pub async fn exchange(&mut self, commands: &[u8], count: usize) -> Result<Vec<Vec<u8>>, LinkEnd> {
        self.send(commands).await?;
        let mut replies = Vec::new();
        while replies.len() < count {
            match self.arrived_bytes()? {
                Some(reply) => replies.push(reply.to_vec()),
                None => _ = self.fill().await?,
            }
        }
        Ok(replies)
    }
    /// Sends AUTH with these words, if there are any.
    pub async fn log_in(&mut self, login: &[Vec<u8>]) -> Result<(), LinkEnd> {
        let Some(command) = auth_command(login) else { return Ok(()) };
        self.command(&command).await?;
        self.reply().await.map(drop)
    }
}

impl<S: AsyncRead + Unpin> Connection<S> {
    /// Reads more; returns how much. Nothing is lost when this is dropped before its end, or when it times out.
    pub async fn fill(&mut self) -> Result<usize, LinkEnd> {
        self.forget_used();
        self.buf.reserve(READ_BYTES);
        match tokio::time::timeout(self.timeout, self.stream.read_buf(&mut self.buf)).await {
            Err(_) => Err(LinkEnd::TimedOut),
            Ok(Err(error)) => Err(LinkEnd::Io(error)),
            Ok(Ok(0)) => Err(LinkEnd::Closed),
            Ok(Ok(n)) => Ok(n),
        }
    }

    /// The next reply, which may be an error.
    pub async fn any_reply(&mut self) -> Result<Value, LinkEnd> {
        loop {
            if let Some(value) = self.arrived()? {
                return Ok(value);
            }
            self.fill().await?;
        }
    }
    /// The next reply, unless it is an error.
    pub async fn reply(&mut self) -> Result<Value, LinkEnd> {
        match self.any_reply().await? {
            Value::Error(text) => Err(LinkEnd::Refused(text)),
            value => Ok(value),
        }
    }

    /// The next line that is not empty: a primary sends empty ones while it prepares.
    pub async fn line(&mut self) -> Result<String, LinkEnd> {
        self.forget_used();
        loop {
            let skip = self.buf.iter().take_while(|b| **b == b'\n' || **b == b'\r').count();
            self.buf.drain(..skip);
            if let Some(end) = self.buf.iter().position(|b| *b == b'\n') {
                let line = String::from_utf8_lossy(&self.buf[..end]).trim_end().to_string();
                self.buf.drain(..=end);
                return Ok(line);
            }
            if self.buf.len() > LINE_BYTES_MAX {
                return Err(LinkEnd::Protocol("a line without end".into()));
            }
            self.fill().await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn wire(bytes: &[u8]) -> Connection<tokio::io::DuplexStream> {
        let (mut ours, theirs) = tokio::io::duplex(1 << 20);
        ours.write_all(bytes).await.unwrap();
        drop(ours);
        Connection::new(theirs, Duration::from_secs(5))
    }

    #[tokio::test]
    async fn empty_lines_are_skipped_and_the_rest_is_kept() {
        let mut wire = wire(b"\n\n+PONG\r\n$EOF").await;
        assert_eq!(wire.line().await.unwrap(), "+PONG");
        assert_eq!(wire.take(), b"$EOF");
        assert!(matches!(wire.fill().await, Err(LinkEnd::Closed)));
    }

    #[tokio::test]
    async fn replies_lines_and_bytes_follow_each_other() {
        let mut wire = wire(b":1\r\n-NO\r\n+OK\r\nrest").await;
        assert_eq!(wire.any_reply().await.unwrap(), Value::Int(1));
        assert!(matches!(wire.reply().await, Err(LinkEnd::Refused(text)) if text == "NO"));
        assert_eq!(wire.line().await.unwrap(), "+OK");
        assert_eq!(wire.into_parts().1, b"rest");
    }

    #[tokio::test]
    async fn the_limit_is_for_each_reply() {
        let mut wire = wire(b"+OK\r\n+OK\r\n$100\r\nab").await.with_replies_up_to(5);
        assert!(wire.reply().await.is_ok() && wire.reply().await.is_ok());
        assert!(matches!(wire.reply().await, Err(LinkEnd::Protocol(_))));
    }

    #[tokio::test]
    async fn a_line_without_end_is_refused() {
        let mut wire = wire(&[b'x'; 100_000]).await;
        assert!(matches!(wire.line().await, Err(LinkEnd::Protocol(_))));
    }
}
