//! Hands the CSV reader one record at a time, within the limits of the query. That reader takes any bytes: a quote that is never closed
//! would swallow the rest of the file. So quotes are checked here. Blanks around fields are dropped, as in FalkorDB.

use super::bad_line;
use crate::work::{Held, Work};
use crate::{Error, Result};
use std::io::{self, BufRead, BufReader, Cursor, Read};

pub(super) struct Records<'w> {
    text: BufReader<Box<dyn Read>>,
    separator: u8,
    /// Neither the query nor the file names the separator.
    is_default: bool,
    /// What the reader has not taken yet of the last record.
    record: Cursor<Vec<u8>>,
    /// Where that begins, and where the next byte is.
    first_line: u64,
    line: u64,
    last_byte: u8,
    /// A common separator that the last record has outside of quotes.
    other: Option<u8>,
    error: Option<Error>,
    held: Held<'w>,
    work: &'w Work<'w>,
}

#[derive(Clone, Copy, PartialEq)]
enum Within {
    Start,
    Plain,
    Quotes,
    /// Behind a quote that ends its field, unless another one follows.
    Quote,
    /// Blanks behind a field in quotes.
    End,
}

impl<'w> Records<'w> {
    pub fn new(mut text: Box<dyn Read>, named: Option<u8>, work: &'w Work<'w>) -> Result<Records<'w>> {
        let mut head = Vec::new();
        text.by_ref().take(8).read_to_end(&mut head).map_err(|error| bad_line(1, &error.to_string()))?;
        // Excel's way to name the separator.
        let (own, hint_bytes) = match head[..] {
            [b's', b'e', b'p', b'=', own, b'\r' | b'\n', ..] => (Some(own), 5),
            [b'"', b's', b'e', b'p', b'=', own, b'"', b'\r' | b'\n'] => (Some(own), 7),
            _ => (None, 0),
        };
        let own = own.filter(|&own| own.is_ascii() && own != b'"');
        head.drain(..if own.is_some() { hint_bytes } else { 0 });
        Ok(Records {
            text: BufReader::with_capacity(BUFFER_BYTES, Box::new(Cursor::new(head).chain(text))),
            separator: named.or(own).unwrap_or(b','),
            is_default: named.or(own).is_none(),
            record: Cursor::default(),
            first_line: 1,
            line: 1,
            last_byte: 0,
            other: None,
            error: None,
            held: work.hold(BUFFER_BYTES)?,
            work,
        })
    }

    pub fn separator(&self) -> u8 {
        self.separator
    }
    pub fn first_line(&self) -> u64 {
        self.first_line
    }
    /// Why a read has failed.
    pub fn take_error(&mut self) -> Option<Error> {
        self.error.take()
    }
    /// What to say if the last record seems to have another separator than the default.
    pub fn other_separator(&self) -> Option<String> {
        self.other.and_then(|other| self.advice(other))
    }
    fn advice(&self, byte: u8) -> Option<String> {
        let other = (self.is_default && OTHER_SEPARATORS.contains(&byte)).then(|| byte.escape_ascii())?;
        Some(format!(
            "'{other}' seems to separate the fields. Add FIELDTERMINATOR '{other}', or ',' if it does not"
        ))
    }

    /// Leaves `record` empty at the end of the file.
    fn read_record(&mut self, record: &mut Vec<u8>) -> Result<()> {
        let (mut within, mut kept) = (Within::Start, 0);
        (self.first_line, self.other) = (self.line, None);
        while let Some(byte) = self.next_byte(record.len())? {
            let is_blank = matches!(byte, b' ' | b'\t') && byte != self.separator;
            within = match (within, byte) {
                (_, 0) => return Err(bad_line(self.line, "it has a NUL byte. Save the file as UTF-8 text")),
                (Within::Quotes, b'"') => Within::Quote,
                (Within::Quotes, _) | (Within::Start | Within::Quote, b'"') => Within::Quotes,
                (_, b'\r' | b'\n') if record.is_empty() => {
                    self.first_line = self.line;
                    continue;
                }
                (_, b'\r' | b'\n') => break,
                _ if byte == self.separator => {
                    record.truncate(kept);
                    Within::Start
                }
                (Within::Start, _) if is_blank => continue,
                (Within::Quote | Within::End, _) if is_blank => Within::End,
                (Within::Quote | Within::End, _) => return Err(self.behind_quote(byte)),
                (Within::Start | Within::Plain, _) => Within::Plain,
            };
            record.push(byte);
            if within == Within::Quotes || !is_blank {
                kept = record.len();
            }
            if within != Within::Quotes && OTHER_SEPARATORS.contains(&byte) {
                self.other.get_or_insert(byte);
            }
        }
        if within == Within::Quotes {
            return Err(bad_line(self.first_line, "a quote is never closed"));
        }
        record.truncate(kept);
        record.extend((kept > 0).then_some(b'\n'));
        Ok(())
    }

    fn behind_quote(&self, byte: u8) -> Error {
        let why = self.advice(byte).or_else(|| self.other_separator()).unwrap_or_else(|| {
            "text follows the quote that ends a field. Write a quote within quotes twice".into()
        });
        bad_line(self.first_line, &why)
    }

    #[inline]
    fn next_byte(&mut self, record_bytes: usize) -> Result<Option<u8>> {
        if self.text.buffer().is_empty() {
            let bytes = self.text.fill_buf().map_err(|error| bad_line(self.line, &error.to_string()))?.len();
            self.work.spend(BYTE_NS * bytes)?;
            self.held.set(BUFFER_BYTES + RECORD_FACTOR * record_bytes)?;
        }
        let Some(&byte) = self.text.buffer().first() else { return Ok(None) };
        self.text.consume(1);
        self.line += u64::from(byte == b'\r' || byte == b'\n' && self.last_byte != b'\r');
        self.last_byte = byte;
        Ok(Some(byte))
    }
}

impl Read for Records<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.record.fill_buf()?.is_empty() {
            let mut record = std::mem::take(&mut self.record).into_inner();
            record.clear();
            if let Err(error) = self.read_record(&mut record) {
                self.error = Some(error);
                return Err(io::ErrorKind::Other.into());
            }
            self.record = Cursor::new(record);
        }
        self.record.read(into)
    }
}

const OTHER_SEPARATORS: &[u8] = b";\t|";
const BUFFER_BYTES: usize = 32 << 10;
const BYTE_NS: usize = 8;
/// A record is here and in the reader, which also has eight bytes for each field.
const RECORD_FACTOR: usize = 10;
