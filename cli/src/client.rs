//! A connection to a node, and one to a cluster that follows redirects.

use crate::link::Link;
use crate::tls::{Stream, Tls};
use proto::resp::{Refusal, Value, decode, encode_command};
use std::fmt;
use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::time::Duration;

/// Where a node is reached. A Unix socket has its path as the host, with a slash in it, and port 0.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

impl Address {
    /// Parses `host:port`. IPv6 addresses may stand in brackets.
    pub fn parse(text: &str) -> Option<Address> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
        (!host.is_empty()).then_some(())?;
        Some(Address { host: host.to_string(), port: port.parse().ok()? })
    }

    pub(crate) fn of_socket(path: &str) -> Address {
        Address { host: if path.contains('/') { path.into() } else { format!("./{path}") }, port: 0 }
    }

    /// The path, if this is a Unix socket.
    pub(crate) fn socket(&self) -> Option<&str> {
        (self.port == 0 && self.host.contains('/')).then_some(&self.host)
    }

    /// Where this node has its TCP ports.
    pub(crate) fn tcp_host(&self) -> &str {
        if self.socket().is_some() { "127.0.0.1" } else { &self.host }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(path) = self.socket() {
            f.write_str(path)
        } else if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// How to introduce oneself.
#[derive(Clone, Default, Debug)]
pub struct Login {
    pub user: Option<String>,
    pub password: Option<String>,
    pub db: u32,
    pub is_resp3: bool,
    /// `None`: plain TCP.
    pub tls: Option<Tls>,
}

/// Whether an error reply passes by itself: with a restart, a sync, a failover or a slot move.
pub(crate) fn is_passing(error: &str) -> bool {
    Refusal::of(error.as_bytes()).is_some_and(|refusal| refusal != Refusal::NoLogin)
}

/// Whether an error reply says that the server lacks the command or subcommand. Redis 6 writes `Unknown subcommand`.
pub(crate) fn is_unknown_command(error: &str) -> bool {
    ["ERR unknown command", "ERR unknown subcommand", "ERR Unknown subcommand"]
        .iter()
        .any(|start| error.starts_with(start))
}

/// Why there is no reply.
#[derive(Debug)]
pub enum ClientError {
    Connect(Address, std::io::Error),
    /// The connection broke; whether the command was carried out is not known.
    Broken(Address, std::io::Error),
    /// The bytes are no reply.
    Protocol(Address, &'static str),
    /// The node refused the login.
    Refused(Address, String),
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClientError::Connect(to, e) => write!(f, "Could not connect to {to}: {e}"),
            ClientError::Broken(to, e) if is_late(e) => write!(f, "{to} does not answer"),
            ClientError::Broken(to, e) => write!(f, "The connection to {to} broke: {e}"),
            ClientError::Protocol(to, what) => write!(f, "{to} does not speak the Redis protocol: {what}"),
            ClientError::Refused(to, text) => write!(f, "{to}: {}", crate::format::harmless(text)),
        }
    }
}

/// Whether a limit of time was hit, and nothing else is wrong.
pub fn is_late(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut)
}

/// How long each part of a connection may take.
#[derive(Clone, Copy, Debug)]
struct Patience {
    /// Until the machine answers.
    connect: Duration,
    /// For each reply; `None`: as long as it takes.
    reply: Option<Duration>,
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// What `-t` says. It is global because every connection is made from an `Address` and a `Login`, which are public and get no
/// new field. Only the program sets it, so users of the library keep [`CONNECT_TIMEOUT`].
static CHOSEN_CONNECT_TIMEOUT: OnceLock<Duration> = OnceLock::new();

/// Sets the limit for all connections of this process. The first call counts.
pub(crate) fn choose_connect_timeout(time: Duration) {
    CHOSEN_CONNECT_TIMEOUT.get_or_init(|| time);
}

fn connect_timeout() -> Duration {
    CHOSEN_CONNECT_TIMEOUT.get().copied().unwrap_or(CONNECT_TIMEOUT)
}

/// One connection.
pub struct Client {
    pub address: Address,
    stream: Link,
    input: Vec<u8>,
    /// Bytes of `input` that were handed out already.
    taken: usize,
}

impl Client {
    pub fn connect(address: &Address, login: &Login) -> Result<Client, ClientError> {
        Client::begin(address, login, Patience { connect: connect_timeout(), reply: None })
    }

    /// With a limit on the wait for each reply, those to the login among them.
    pub fn connect_within(address: &Address, login: &Login, time: Duration) -> Result<Client, ClientError> {
        Client::begin(address, login, Patience { connect: time.min(connect_timeout()), reply: Some(time) })
    }

    fn begin(address: &Address, login: &Login, patience: Patience) -> Result<Client, ClientError> {
        let fail = |e| ClientError::Connect(address.clone(), e);
        let stream = match address.socket() {
            // Servers speak no TLS on a Unix socket.
            Some(path) => UnixStream::connect(path).map(Link::Unix),
            None => open_tcp(address, login.tls.as_ref(), patience.connect).map(Link::Tcp),
        };
        let stream = stream.map_err(fail)?;
        let _ = stream.set_read_timeout(patience.reply);
        // A node that hangs reads nothing either.
        let _ = stream.set_write_timeout(patience.reply);
        let mut client = Client { address: address.clone(), stream, input: Vec::new(), taken: 0 };
        client.log_in(login)?;
        Ok(client)
    }

    fn log_in(&mut self, login: &Login) -> Result<(), ClientError> {
        let mut steps: Vec<Vec<String>> = Vec::new();
        if let Some(password) = &login.password {
            let user = login.user.iter().cloned();
            steps.push(std::iter::once("AUTH".to_string()).chain(user).chain([password.clone()]).collect());
        }
        if login.is_resp3 {
            steps.push(vec!["HELLO".into(), "3".into()]);
        }
        if login.db != 0 {
            steps.push(vec!["SELECT".into(), login.db.to_string()]);
        }
        for step in steps {
            if let Value::Error(text) = self.call(&step)? {
                return Err(ClientError::Refused(self.address.clone(), text));
            }
        }
        Ok(())
    }

    /// Limits the wait for each reply; `None`: as long as it takes.
    pub fn set_timeout(&mut self, timeout: Option<Duration>) {
        let _ = self.stream.set_read_timeout(timeout);
    }

    /// Sends a command and waits for its reply. Out-of-band messages that come before it are passed over.
    pub fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Value, ClientError> {
        self.send(args)?;
        self.next_reply()
    }

    /// As [`Client::receive`], but out-of-band messages are passed over.
    pub(crate) fn next_reply(&mut self) -> Result<Value, ClientError> {
        loop {
            match self.receive()? {
                Value::Push(_) => {}
                value => return Ok(value),
            }
        }
    }

    /// As [`Client::call`], with another limit on the wait for this one reply.
    pub(crate) fn call_within(&mut self, args: &[&[u8]], time: Duration) -> Result<Value, ClientError> {
        let usual = self.stream.read_timeout().unwrap_or(None);
        self.set_timeout(Some(time));
        let reply = self.call(args);
        self.set_timeout(usual);
        reply
    }

    pub fn send<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<(), ClientError> {
        let mut request = Vec::new();
        encode_command(args, &mut request);
        self.send_encoded(&request)
    }

    /// Sends commands that are encoded already. Each has a reply of its own.
    pub fn send_encoded(&mut self, commands: &[u8]) -> Result<(), ClientError> {
        self.stream.write_all(commands).map_err(|e| ClientError::Broken(self.address.clone(), e))
    }

    /// The next reply or message.
    pub fn receive(&mut self) -> Result<Value, ClientError> {
        loop {
            match decode(&self.input[self.taken..]) {
                Ok(Some((value, used))) => {
                    self.taken += used;
                    return Ok(value);
                }
                Ok(None) => self.read_more()?,
                Err(error) => return Err(ClientError::Protocol(self.address.clone(), error.0)),
            }
        }
    }

    /// The next bytes, whatever they mean. There is at least one.
    pub fn receive_raw(&mut self) -> Result<Vec<u8>, ClientError> {
        if self.taken == self.input.len() {
            self.read_more()?;
        }
        let bytes = self.input.split_off(self.taken);
        self.input.clear();
        self.taken = 0;
        Ok(bytes)
    }

    pub(crate) fn link(&self) -> &Link {
        &self.stream
    }

    /// The bare connection. No reply may be on its way.
    pub(crate) fn into_link(self) -> Link {
        self.stream
    }

    fn read_more(&mut self) -> Result<(), ClientError> {
        let mut chunk = [0u8; 64 * 1024];
        self.input.drain(..std::mem::take(&mut self.taken));
        let broken = |e| ClientError::Broken(self.address.clone(), e);
        let read = loop {
            match self.stream.read(&mut chunk) {
                // This process was stopped, as by Ctrl-Z, and goes on.
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                result => break result.map_err(broken)?,
            }
        };
        if read == 0 {
            return Err(broken(std::io::ErrorKind::UnexpectedEof.into()));
        }
        self.input.extend_from_slice(&chunk[..read]);
        Ok(())
    }
}

/// Tries each address of the host for so long.
fn open_tcp(address: &Address, tls: Option<&Tls>, time: Duration) -> std::io::Result<Stream> {
    let mut targets = (address.host.as_str(), address.port).to_socket_addrs()?;
    let mut last = std::io::Error::from(std::io::ErrorKind::NotFound);
    let stream =
        targets.find_map(|to| TcpStream::connect_timeout(&to, time).map_err(|error| last = error).ok());
    let stream = stream.ok_or(last)?;
    let _ = stream.set_nodelay(true);
    match tls {
        Some(tls) => tls.begin(stream, &address.host),
        None => Ok(Stream::Plain(stream)),
    }
}

/// Where an error sends the client: the slot, the node, and whether ASKING comes first.
pub fn redirect(value: &Value, from: &Address) -> Option<(u16, Address, bool)> {
    let Value::Error(text) = value else { return None };
    let mut words = text.split(' ');
    let is_ask = match words.next()? {
        "MOVED" => false,
        "ASK" => true,
        _ => return None,
    };
    let slot = words.next()?.parse().ok()?;
    let (host, port) = words.next()?.rsplit_once(':')?;
    // An empty host means the node that was asked.
    let host = if host.is_empty() { from.tcp_host() } else { host };
    Some((slot, Address { host: host.to_string(), port: port.parse().ok()? }, is_ask))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        let a = Address::parse("127.0.0.1:7000").unwrap();
        assert_eq!((a.host.as_str(), a.port), ("127.0.0.1", 7000));
        assert_eq!(Address::parse("[::1]:7000").unwrap().to_string(), "[::1]:7000");
        assert_eq!(Address::parse("7000"), None);
        assert_eq!(Address::parse(":7000"), None);
        assert_eq!(Address::parse("h:70000"), None);
    }

    #[test]
    fn redirects() {
        let from = Address::parse("h:1").unwrap();
        let error = |t: &str| Value::Error(t.into());
        let to = Address::parse("10.0.0.1:7001").unwrap();
        assert_eq!(redirect(&error("MOVED 5 10.0.0.1:7001"), &from), Some((5, to.clone(), false)));
        assert_eq!(redirect(&error("ASK 5 10.0.0.1:7001"), &from), Some((5, to, true)));
        assert_eq!(redirect(&error("MOVED 5 :7002"), &from).unwrap().1.to_string(), "h:7002");
        assert_eq!(redirect(&error("ERR x"), &from), None);
    }
}
