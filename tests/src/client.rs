//! A client that does one thing after the other.

use crate::{DEADLINE, LONG_DEADLINE};
use proto::resp::{ReplyEnd, decode, encode_command};
use std::io::{self, Read, Write};
use std::net::TcpStream;

pub use proto::resp::Value;

/// A connection to a server.
pub struct Client {
    stream: TcpStream,
    input: Vec<u8>,
}

impl Client {
    pub fn connect(port: u16) -> io::Result<Client> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        Ok(Client { stream, input: Vec::new() })
    }

    /// Waits for each reply until [`LONG_DEADLINE`].
    pub fn patient(self) -> Client {
        self.stream.set_read_timeout(Some(LONG_DEADLINE)).expect("it is not zero");
        self
    }

    /// Whether a reply has begun to arrive, or the connection has ended. Does not wait.
    pub fn has_reply(&self) -> bool {
        self.stream.set_nonblocking(true).expect("it is open");
        let is_quiet =
            self.stream.peek(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        self.stream.set_nonblocking(false).expect("it is open");
        !is_quiet || !self.input.is_empty()
    }

    /// Sends a command without waiting for its reply.
    pub fn send<A: AsRef<[u8]>>(&mut self, args: &[A]) -> io::Result<()> {
        let mut out = Vec::new();
        encode_command(args, &mut out);
        self.stream.write_all(&out)
    }

    /// Sends bytes as they are.
    pub fn send_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// The next reply.
    pub fn receive(&mut self) -> io::Result<Value> {
        // Decoding after each read would take minutes for a reply of 100 MB.
        let mut end = ReplyEnd::default();
        while end.find(&self.input).map_err(|e| io::Error::other(e.0))?.is_none() {
            self.read_more()?;
        }
        let decoded = decode(&self.input).map_err(|e| io::Error::other(e.0))?;
        let (value, used) = decoded.expect("the reply has ended");
        self.input.drain(..used);
        Ok(value)
    }

    fn read_more(&mut self) -> io::Result<()> {
        let mut chunk = [0; 16 * 1024];
        let n = self.stream.read(&mut chunk)?;
        self.input.extend_from_slice(&chunk[..n]);
        if n == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// The next reply as text, with the elements of lists separated by spaces. An error is its text.
    pub fn receive_text(&mut self) -> String {
        flat(&self.receive().expect("an answer in time"))
    }

    /// A snapshot whose length is said before; nothing ends its last line.
    pub fn receive_file(&mut self) -> Vec<u8> {
        loop {
            let start = self.input.iter().take_while(|b| **b == b'\n').count();
            if let Some(end) = self.input[start..].iter().position(|b| *b == b'\n') {
                let line = String::from_utf8_lossy(&self.input[start..start + end]).trim().to_string();
                let len: usize = line.strip_prefix('$').and_then(|n| n.parse().ok()).expect("a length");
                let from = start + end + 1;
                if self.input.len() >= from + len {
                    let file = self.input[from..from + len].to_vec();
                    self.input.drain(..from + len);
                    return file;
                }
            }
            self.read_more().expect("a snapshot in time");
        }
    }

    /// As [`Client::call`], with the reply as [`Client::receive_text`] gives it.
    pub fn run(&mut self, line: &str) -> String {
        flat(&self.call(line))
    }

    pub fn try_call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> io::Result<Value> {
        self.send(args)?;
        self.receive()
    }

    /// A command as one line of words. Panics when the connection ends.
    pub fn call(&mut self, line: &str) -> Value {
        let words: Vec<&str> = line.split(' ').collect();
        self.try_call(&words).unwrap_or_else(|e| panic!("{line}: {e}"))
    }

    /// As [`Client::call`]; panics when the answer is an error.
    pub fn ok(&mut self, line: &str) -> Value {
        let value = self.call(line);
        assert!(!value.is_error(), "{line}: {value:?}");
        value
    }

    pub fn text(&mut self, line: &str) -> String {
        let value = self.ok(line);
        value.as_text().unwrap_or_else(|| panic!("{line}: {value:?}")).to_string()
    }

    /// A line of INFO.
    pub fn info(&mut self, name: &str) -> String {
        let all = self.text("INFO everything");
        let line = all.lines().find_map(|l| l.strip_prefix(name)?.strip_prefix(':'));
        line.unwrap_or_else(|| panic!("INFO has no {name}")).to_string()
    }
}

/// A reply as text, as [`Client::receive_text`] gives it.
pub fn flat(value: &Value) -> String {
    match value {
        Value::Error(text) => text.clone(),
        Value::Array(items) | Value::Push(items) => items.iter().map(flat).collect::<Vec<_>>().join(" "),
        value => match (value.as_bytes(), value.as_int()) {
            (Some(bytes), _) => String::from_utf8_lossy(bytes).into_owned(),
            (None, Some(n)) => n.to_string(),
            _ => "(nil)".into(),
        },
    }
}
