//! `--pipe`: sends the standard input as it is, and counts the replies. The input is not parsed, so an ECHO behind it marks the end.
//!
//! One thread sends and another reads, so a server that waits until its replies are read stops nothing. Memory holds one chunk of
//! the input and one reply.

use super::duplex::Duplex;
use super::{ModeError, Result, print};
use crate::client::{Address, Client, ClientError, is_late};
use crate::format::harmless;
use proto::resp::{ReplyEnd, Value, decode, encode_command, push_bulk};
use std::hash::{BuildHasher, RandomState};
use std::io::{ErrorKind, Read, Write};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// Choice: the size of a pipe's buffer.
const CHUNK_LEN: usize = 64 * 1024;
/// How often a silent connection lets the reader look at the sender and the clock.
const LOOK_EACH: Duration = Duration::from_millis(100);

/// `patience`: for a reply after all is sent; `None`: no limit.
pub(super) fn run(client: Client, patience: Option<Duration>) -> Result<()> {
    let server = client.address.clone();
    let duplex = Duplex::of(client.into_link(), LOOK_EACH);
    let Duplex { reader, writer } = duplex.map_err(|error| ClientError::Broken(server.clone(), error))?;
    // Its keys are random, so the input does not hold this text.
    let mark = format!("end-{:016x}", RandomState::new().hash_one(0));
    let mut replies = Replies::new(&mark);
    let (report, sent) = channel();
    let to = server.clone();
    // After a failure it may wait for input without an end, so it ends with the process.
    std::thread::spawn(move || report.send(send_input(writer, &mark, &to)));
    if receive(reader, &mut replies, &sent, patience, &server)? {
        print("Last reply received from server.\n")?;
    } else {
        eprintln!("No replies for {} seconds: exiting.", patience.unwrap_or_default().as_secs());
        replies.errors += 1;
    }
    print(format!("errors: {}, replies: {}\n", replies.errors, replies.count))?;
    if replies.errors == 0 { Ok(()) } else { Err(ModeError::Reported) }
}

fn send_input(mut writer: impl Write, mark: &str, server: &Address) -> Result<()> {
    let mut send = |bytes: &[u8]| writer.write_all(bytes).map_err(|e| ClientError::Broken(server.clone(), e));
    let mut chunk = vec![0; CHUNK_LEN];
    loop {
        match std::io::stdin().read(&mut chunk) {
            Ok(0) => break,
            Ok(len) => send(&chunk[..len])?,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => {
                return Err(ModeError::Failed(format!("The standard input cannot be read: {error}")));
            }
        }
    }
    print("All data transferred. Waiting for the last reply...\n")?;
    // The last inline command may lack the end of its line.
    let mut end = b"\r\n".to_vec();
    encode_command(&["ECHO", mark], &mut end);
    Ok(send(&end)?)
}

/// Whether the last reply has come in time.
fn receive(
    mut reader: impl Read,
    replies: &mut Replies,
    sent: &Receiver<Result<()>>,
    patience: Option<Duration>,
    server: &Address,
) -> Result<bool> {
    let mut chunk = vec![0; CHUNK_LEN];
    // `None` until all is sent.
    let mut silent_since: Option<Instant> = None;
    while !replies.has_last {
        match reader.read(&mut chunk) {
            Ok(0) => return Err(ClientError::Broken(server.clone(), ErrorKind::UnexpectedEof.into()).into()),
            Ok(len) => {
                replies.add(&chunk[..len]).map_err(|what| ClientError::Protocol(server.clone(), what))?;
                silent_since = silent_since.map(|_| Instant::now());
            }
            Err(error) if is_late(&error) || error.kind() == ErrorKind::Interrupted => {
                if let Ok(result) = sent.try_recv() {
                    result?;
                    silent_since = Some(Instant::now());
                }
                if silent_since.zip(patience).is_some_and(|(since, patience)| since.elapsed() >= patience) {
                    return Ok(false);
                }
            }
            Err(error) => return Err(ClientError::Broken(server.clone(), error).into()),
        }
    }
    Ok(true)
}

/// Counts replies as their bytes come, and prints those that are errors.
struct Replies {
    /// The reply to the ECHO, encoded.
    last: Vec<u8>,
    /// The beginning of a reply.
    rest: Vec<u8>,
    end: ReplyEnd,
    count: u64,
    errors: u64,
    has_last: bool,
}

impl Replies {
    fn new(mark: &str) -> Replies {
        let mut last = Vec::new();
        push_bulk(&mut last, mark.as_bytes());
        Replies { last, rest: Vec::new(), end: ReplyEnd::default(), count: 0, errors: 0, has_last: false }
    }

    /// `Err`: why the bytes are no replies.
    fn add(&mut self, bytes: &[u8]) -> std::result::Result<(), &'static str> {
        self.rest.extend_from_slice(bytes);
        let mut used = 0;
        while let Some(len) = self.end.find(&self.rest[used..]).map_err(|error| error.0)? {
            let reply = &self.rest[used..used + len];
            used += len;
            match reply[0] {
                // A pushed message answers no command.
                b'>' => {}
                b'-' | b'!' => {
                    if let Some((Value::Error(text), _)) = decode(reply).map_err(|error| error.0)? {
                        eprintln!("{}", harmless(&text));
                    }
                    self.errors += 1;
                    self.count += 1;
                }
                _ if reply == self.last => self.has_last = true,
                _ => self.count += 1,
            }
        }
        self.rest.drain(..used);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_counted_however_they_are_cut() {
        let bytes = b"+OK\r\n*2\r\n-ERR inside\r\n$3\r\nend\r\n>1\r\n:1\r\n-ERR no\r\n$3\r\nend\r\n";
        for len in 1..=bytes.len() {
            let mut replies = Replies::new("end");
            bytes.chunks(len).for_each(|chunk| replies.add(chunk).unwrap());
            assert_eq!((replies.count, replies.errors, replies.has_last), (3, 1, true));
        }
    }
}
