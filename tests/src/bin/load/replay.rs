//! Replays the recorded traffic of a program, several times at once. Each copy has a database of its own, and keeps the recorded order.
//!
//! A recording (`tests/versus/recording.py`) is a file of RESP arrays. Each is one step, for the connection with the number N:
//! `open N`, `send N BYTES`, `await N REPLIES` or `close N`.

use crate::fill::reply_len;
use crate::link::{Link, Poll};
use proto::resp::{Limits, Request, encode_command, parse_request};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

enum Step<'a> {
    Open,
    Send(&'a [u8]),
    Await(usize),
    Close,
}

struct Connection {
    link: Link,
    input: Vec<u8>,
    /// Replies that have come, and that no step has awaited yet. It begins at -1, for SELECT.
    replies: isize,
}

/// One run of the recording.
struct Copy {
    db: usize,
    next_step: usize,
    connections: BTreeMap<usize, Connection>,
}

/// Prints how many replies were errors.
pub fn replay(port: u16, copies: usize, recording: &[u8]) -> io::Result<()> {
    let steps = parse(recording).ok_or_else(|| io::Error::other("the recording is damaged"))?;
    let poll = Poll::new(std::iter::empty())?;
    let mut all =
        Vec::from_iter((0..copies).map(|db| Copy { db, next_step: 0, connections: BTreeMap::new() }));
    all.iter_mut().try_for_each(|copy| copy.go_on(&steps, port, &poll, copies))?;
    let (mut errors, mut chunk) = (0, vec![0; 64 * 1024]);
    while all.iter().any(|copy| copy.next_step < steps.len()) {
        let ready = poll.ready_within(PATIENCE)?;
        if ready.is_empty() {
            return Err(io::Error::other("a reply of the recording has not come"));
        }
        for id in ready {
            let copy = &mut all[id % copies];
            if let Some(connection) = copy.connections.get_mut(&(id / copies)) {
                errors += connection.receive(&mut chunk)?;
                copy.go_on(&steps, port, &poll, copies)?;
            }
        }
    }
    println!("{{\"errors\": {errors}}}");
    Ok(())
}

/// Each step, with the number of its connection.
fn parse(recording: &[u8]) -> Option<Vec<(usize, Step<'_>)>> {
    let number = |word: &[u8]| std::str::from_utf8(word).ok()?.parse().ok();
    let (mut steps, mut at, limits) = (Vec::new(), 0, Limits::authenticated(usize::MAX));
    while at < recording.len() {
        let mut spans = Vec::new();
        let Request::Command { end } = parse_request(recording, at, &limits, &mut spans, &mut None).ok()?
        else {
            return None;
        };
        let words = Vec::from_iter(spans.iter().map(|span| span.of(recording)));
        let step = match words[..] {
            [b"open", _] => Step::Open,
            [b"send", _, bytes] => Step::Send(bytes),
            [b"await", _, replies] => Step::Await(number(replies)?),
            [b"close", _] => Step::Close,
            _ => return None,
        };
        steps.push((number(words[1])?, step));
        at = end;
    }
    Some(steps)
}

impl Copy {
    /// Takes steps until one has to wait for replies.
    fn go_on(&mut self, steps: &[(usize, Step)], port: u16, poll: &Poll, copies: usize) -> io::Result<()> {
        while let Some((number, step)) = steps.get(self.next_step) {
            match (step, self.connections.get_mut(number)) {
                (Step::Open, None) => {
                    let mut link = Link::connect(port)?;
                    poll.add(&link, number * copies + self.db)?;
                    encode_command(&["SELECT".to_string(), self.db.to_string()], &mut link.out);
                    self.connections.insert(*number, Connection { link, input: Vec::new(), replies: -1 });
                }
                (Step::Send(bytes), Some(Connection { link, .. })) => {
                    link.out.extend_from_slice(bytes);
                    while !link.out.is_empty() {
                        link.write()?;
                    }
                }
                (Step::Await(count), Some(connection)) => {
                    if connection.replies < *count as isize {
                        return Ok(());
                    }
                    connection.replies -= *count as isize;
                }
                (Step::Close, Some(_)) => _ = self.connections.remove(number),
                _ => return Err(io::Error::other("the recording uses a connection that is not open")),
            }
            self.next_step += 1;
        }
        Ok(())
    }
}

impl Connection {
    /// Takes the replies that have come. Returns how many of them are errors.
    fn receive(&mut self, chunk: &mut [u8]) -> io::Result<u64> {
        let Some(received) = self.link.read(chunk)? else { return Ok(0) };
        self.input.extend_from_slice(received.bytes);
        let (mut at, mut errors) = (0, 0);
        while let Some(len) = reply_len(&self.input[at..]) {
            errors += u64::from(self.input[at] == b'-');
            self.replies += 1;
            at += len;
        }
        self.input.drain(..at);
        Ok(errors)
    }
}
