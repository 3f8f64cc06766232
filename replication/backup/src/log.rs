//! Reads the stream of a log, and says at which stamp each command counts.
//!
//! Invariant: the commands of a transaction come together with one stamp, or not at all.

use crate::mark::Mark;
use crate::{Error, Result, Stamp};
use proto::resp::{Limits, Partial, Request, Span, parse_request};
use smallvec::SmallVec;

pub enum Entry<'a> {
    /// Any command but PING, with its bytes.
    Command {
        args: &'a [&'a [u8]],
        raw: &'a [u8],
    },
    Mark(Mark),
}

pub struct LogReader {
    /// From the beginning of the command or transaction that is not whole yet.
    buffer: Vec<u8>,
    /// Where its next command begins.
    at: usize,
    partial: Option<Box<Partial>>,
    stamp: Stamp,
    /// `Some`: a transaction is open, and counts at this stamp.
    open: Option<Stamp>,
}

/// What spans can say.
const UNIT_BYTES_MAX: usize = 3 << 30;

impl LogReader {
    /// For the stream behind a base with this stamp.
    pub fn new(stamp: Stamp) -> LogReader {
        LogReader { buffer: Vec::new(), at: 0, partial: None, stamp, open: None }
    }

    /// Whether all that was pushed has been handed on.
    pub fn is_between_writes(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Takes the next bytes, in pieces of any length.
    pub fn push(&mut self, bytes: &[u8], each: &mut dyn FnMut(Stamp, Entry<'_>)) -> Result<()> {
        self.buffer.extend_from_slice(bytes);
        let (buffer, mut begin, mut spans) = (&self.buffer[..], 0, Vec::new());
        while let Some(end) = parse(buffer, self.at, &mut spans, &mut self.partial)? {
            let args: SmallVec<[&[u8]; 8]> = spans.iter().map(|span| span.of(buffer)).collect();
            let is = |name: &[u8]| args.first().is_some_and(|first| first.eq_ignore_ascii_case(name));
            match (&mut self.open, Mark::of_command(&args)) {
                (Some(stamp), Some(Mark::Label(label))) => *stamp = label.min(*stamp),
                (Some(stamp), _) if is(b"EXEC") => {
                    each_command(&buffer[begin..end], &mut |entry| each(*stamp, entry))?;
                    self.open = None;
                }
                (Some(_), _) => {}
                (None, Some(Mark::Time(stamp))) => self.stamp = self.stamp.max(stamp),
                (None, Some(mark)) => each(self.stamp, Entry::Mark(mark)),
                (None, None) if is(b"MULTI") => self.open = Some(self.stamp),
                (None, None) if is(b"PING") || is(b"REPLCONF") || args.is_empty() => {}
                (None, None) => each(self.stamp, Entry::Command { args: &args, raw: &buffer[begin..end] }),
            }
            self.at = end;
            begin = if self.open.is_none() { end } else { begin };
        }
        self.buffer.drain(..begin);
        self.at -= begin;
        if self.buffer.len() > UNIT_BYTES_MAX { Err(no_stream()) } else { Ok(()) }
    }
}

fn each_command(transaction: &[u8], each: &mut dyn FnMut(Entry<'_>)) -> Result<()> {
    let (mut at, mut spans) = (0, Vec::new());
    while let Some(end) = parse(transaction, at, &mut spans, &mut None)? {
        let args: SmallVec<[&[u8]; 8]> = spans.iter().map(|span| span.of(transaction)).collect();
        if args.first().is_some_and(|name| !name.eq_ignore_ascii_case(b"PING")) {
            each(Entry::Command { args: &args, raw: &transaction[at..end] });
        }
        at = end;
    }
    Ok(())
}

/// The end of the command at `at`. `None`: it is not whole.
fn parse(
    bytes: &[u8],
    at: usize,
    spans: &mut Vec<Span>,
    partial: &mut Option<Box<Partial>>,
) -> Result<Option<usize>> {
    spans.clear();
    match parse_request(bytes, at, &Limits::authenticated(UNIT_BYTES_MAX), spans, partial) {
        Ok(Request::Incomplete) => Ok(None),
        Ok(Request::Command { end }) => Ok(Some(end)),
        Ok(Request::Inline { args, end }) if args.is_empty() => Ok(Some(end)),
        _ => Err(no_stream()),
    }
}

fn no_stream() -> Error {
    Error::Damaged("The log is no replication stream".into())
}
