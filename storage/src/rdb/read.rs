//! Reading RDB as it arrives: bytes are pushed in, events come out.
//!
//! One event is read from one slice; when it is not there whole, reading starts again at its begin once more bytes
//! came. For values above 64 KiB that happens only after the buffer grew by a quarter, so the work stays linear.

use super::compact_hash::{Templates, read_template};
use super::crc64::crc64;
use super::object::{Build, Input, Stop, read_value};
use super::section::{self, Section};
use super::{KEYS_AUX, RdbError, ThinValue, VALKEY_VERSIONS, VERSION_MAX, kind, op, skip, unread};
use crate::value::Value;
use crate::{Scale, Thresholds};
use std::io::Read;

/// How to read.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    pub thresholds: Thresholds,
    /// Whether to compare the checksum; a stored zero means that there is none.
    pub verify_checksum: bool,
    /// Passes over keys whose values cannot be held here, where it is known how: [`Event::Skipped`]. Else they are errors.
    pub skips_unknown: bool,
}

impl Default for LoadOptions {
    fn default() -> LoadOptions {
        LoadOptions { thresholds: Thresholds::default(), verify_checksum: true, skips_unknown: false }
    }
}

/// A key with all that the file says about it.
pub struct Record<V = Value> {
    pub db: u32,
    pub key: Vec<u8>,
    pub value: V,
    /// Milliseconds since 1970. The key may have expired since: the caller has a clock and decides.
    pub expire_ms: Option<i64>,
    /// LRU: seconds since the last access when the file was written.
    pub idle_s: Option<u64>,
    /// LFU: the logarithmic counter.
    pub frequency: Option<u8>,
}

/// A key of a thin base whose value is in `cold-dir`.
pub type ThinRecord = Record<ThinValue>;

/// A key that holds a string, whose bytes stand elsewhere: the key's, then the value's.
#[derive(Clone, Copy, Debug)]
pub struct StrRecord {
    pub db: u32,
    pub key_len: usize,
    pub value_len: usize,
    /// See [`Record`]; so below.
    pub expire_ms: Option<i64>,
    pub idle_s: Option<u64>,
    pub frequency: Option<u8>,
}

/// What [`Decoder::next_packed`] finds.
pub enum Packed {
    Str(StrRecord),
    Event(Event),
}

/// One thing an RDB file says.
pub enum Event {
    /// The file's version, and whether it is Valkey's numbering.
    Header {
        version: u16,
        is_valkey: bool,
    },
    /// Name and value of an auxiliary field (`repl-id`, `ctime`, ...).
    Aux(Vec<u8>, Vec<u8>),
    /// How many keys and expiries to expect in a database. A hint that may be wrong.
    Sizes {
        db: u32,
        keys: u64,
        expires: u64,
    },
    Key(Box<Record>),
    /// Only after [`Decoder::allow_thin`].
    Thin(Box<ThinRecord>),
    /// Only after [`Decoder::leave_graphs_undecoded`]. Field number `n` is the effects of a GRAPH.APPLY with the serial `n`.
    Graph(Box<Record<Vec<Vec<u8>>>>),
    /// A function library's code.
    Function(Vec<u8>),
    /// A collection without elements, which some old versions wrote; it is skipped.
    EmptyKey(Vec<u8>),
    /// A key that was passed over, and what it holds.
    Skipped {
        key: Vec<u8>,
        what: String,
    },
    /// Data of a module beside keys; it is skipped. Holds the module's name.
    ModuleAux(String),
    /// The indexes or the dictionaries of RediSearch.
    Search(super::ModuleData),
    /// The end mark, after the checksum was checked.
    End,
}

/// A push decoder.
pub struct Decoder {
    options: LoadOptions,
    buffer: Vec<u8>,
    /// Bytes of `buffer` that are decoded.
    at: usize,
    /// Decoded bytes that are no longer in `buffer`.
    before: u64,
    /// Undecoded bytes worth trying again with.
    need: usize,
    /// [`RETRY_STEP`], or less in a simulation.
    retry_step: usize,
    /// [`SECTION_BYTES`], or less in a simulation.
    section_bytes: usize,
    /// Checksum of all bytes before the place in `buffer` behind it.
    crc: u64,
    summed: usize,
    version: u16,
    is_valkey: bool,
    is_thin_allowed: bool,
    builds_graphs: bool,
    started: bool,
    ended: bool,
    /// Records of keys that were read.
    keys: u64,
    db: u32,
    expire_ms: Option<i64>,
    idle_s: Option<u64>,
    frequency: Option<u8>,
    /// Sections do not need them: a compact hash is in none.
    templates: Templates,
    /// No sections are looked for before this offset: the records up to there were too few.
    sections_from: u64,
}

/// Below this many buffered bytes a value is tried again at every push.
const RETRY_STEP: usize = 64 * 1024;
/// Longest string that [`Decoder::next_packed`] packs: with more, an allocation of its own costs little.
const PACKED_MAX: usize = 4096;
/// Bytes of a section. Choice: a hundred microseconds of work, several times what it takes to wake a thread.
const SECTION_BYTES: usize = 32 * 1024;
/// Bytes that are made sections at a time. A section is copied, so a longer value must not be in one.
const SECTIONS_BYTES_MAX: usize = 2 << 20;

impl Decoder {
    pub fn new(options: LoadOptions) -> Decoder {
        Decoder {
            options,
            buffer: Vec::new(),
            at: 0,
            before: 0,
            need: 0,
            retry_step: RETRY_STEP,
            section_bytes: SECTION_BYTES,
            crc: 0,
            summed: 0,
            version: 0,
            is_valkey: false,
            is_thin_allowed: false,
            builds_graphs: true,
            started: false,
            ended: false,
            keys: 0,
            db: 0,
            expire_ms: None,
            idle_s: None,
            frequency: None,
            templates: Templates::new(),
            sections_from: 0,
        }
    }

    /// The same decoder, which takes smaller values for large ones.
    pub fn at_scale(self, scale: Scale) -> Decoder {
        Decoder { retry_step: scale.of(RETRY_STEP), section_bytes: scale.of(SECTION_BYTES), ..self }
    }

    /// The caller can find the values that a thin base names. Without this such a file is an error.
    pub fn allow_thin(&mut self) {
        self.is_thin_allowed = true;
    }

    /// Property graphs come as [`Event::Graph`], for a caller that only passes them on.
    pub fn leave_graphs_undecoded(&mut self) {
        self.builds_graphs = false;
    }

    /// Hands in the next bytes of the file.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.at > 0 && (self.at == self.buffer.len() || self.at >= self.retry_step) {
            self.sum();
            self.buffer.drain(..self.at);
            self.before += self.at as u64;
            (self.at, self.summed) = (0, 0);
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Bytes of the file decoded so far.
    pub fn offset(&self) -> u64 {
        self.before + self.at as u64
    }
    /// Whether the end mark was read.
    pub fn is_ended(&self) -> bool {
        self.ended
    }
    /// Bytes that were pushed behind the end mark.
    pub fn rest(&self) -> &[u8] {
        assert!(self.ended, "there is no rest before the end");
        &self.buffer[self.at..]
    }

    /// Continues the checksum to the end of what is decoded. A long run takes less time than many short ones.
    fn sum(&mut self) {
        if self.options.verify_checksum {
            self.crc = crc64(self.crc, &self.buffer[self.summed..self.at]);
        }
        self.summed = self.at;
    }

    /// The next event; `None`: more bytes are needed, or [`Event::End`] has been.
    #[expect(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<Event>, RdbError> {
        if self.buffer.len() - self.at < self.need { Ok(None) } else { self.decode_event() }
    }
    /// As [`Decoder::next`], when no more bytes will come: what is not whole is an error.
    pub fn next_at_end(&mut self) -> Result<Option<Event>, RdbError> {
        let event = self.decode_event()?;
        if event.is_none() && !self.ended {
            return Err(RdbError::Truncated { offset: self.offset() });
        }
        Ok(event)
    }
    /// As [`Decoder::next`], but appends a short string and its key to `bytes`, without an allocation for each.
    pub fn next_packed(&mut self, bytes: &mut Vec<u8>) -> Result<Option<Packed>, RdbError> {
        if self.buffer.len() - self.at < self.need { Ok(None) } else { self.decode(Some(bytes)) }
    }

    /// Passes over the whole records of keys that come next, if they make at least two sections. The caller decodes these, in any
    /// order. Empty: nothing was passed over.
    pub fn next_sections(&mut self) -> Vec<Section<'_>> {
        let has_marks = self.expire_ms.is_some() || self.idle_s.is_some() || self.frequency.is_some();
        if !self.started || self.ended || self.need > 0 || has_marks || self.offset() < self.sections_from {
            return Vec::new();
        }
        let (start, end) = (self.at, self.buffer.len().min(self.at + SECTIONS_BYTES_MAX));
        let (ends, keys) = section::find(&self.buffer[start..end], self.section_bytes, self.is_valkey);
        let len = ends.last().copied().unwrap_or(0);
        if ends.len() < 2 {
            self.sections_from = self.offset() + len as u64 + 1;
            return Vec::new();
        }
        (self.at, self.keys) = (start + len, self.keys + keys);
        let mut from = start;
        let section = |end: usize| {
            let from = std::mem::replace(&mut from, start + end);
            Section { of: self, bytes: &self.buffer[from..start + end], offset: self.before + from as u64 }
        };
        ends.into_iter().map(section).collect()
    }

    pub(super) fn of_section(&self, bytes: &[u8], offset: u64) -> Decoder {
        Decoder {
            buffer: bytes.to_vec(),
            before: offset,
            version: self.version,
            is_valkey: self.is_valkey,
            builds_graphs: self.builds_graphs,
            started: true,
            db: self.db,
            ..Decoder::new(self.options.clone())
        }
    }

    fn decode_event(&mut self) -> Result<Option<Event>, RdbError> {
        Ok(self.decode(None)?.map(|packed| match packed {
            Packed::Event(event) => event,
            Packed::Str(_) => unreachable!("there is nowhere to pack it"),
        }))
    }

    fn decode(&mut self, mut bytes: Option<&mut Vec<u8>>) -> Result<Option<Packed>, RdbError> {
        while !self.ended {
            let buffer = std::mem::take(&mut self.buffer);
            let mut input = Input::new(&buffer[self.at..]);
            let outcome = self.step(&mut input, bytes.as_deref_mut());
            let used = input.at();
            self.buffer = buffer;
            let offset = self.offset();
            match outcome {
                Ok(Step::End(expected)) => {
                    self.end(expected)?;
                    self.at += used;
                    self.need = 0;
                    return Ok(Some(Packed::Event(Event::End)));
                }
                Ok(step) => {
                    self.at += used;
                    self.need = 0;
                    if let Step::Found(found) = step {
                        self.count(&found, offset)?;
                        return Ok(Some(found));
                    }
                }
                Err(Stop::More(least)) => {
                    let have = self.buffer.len() - self.at;
                    self.need = if have < self.retry_step { least } else { least.max(have + have / 4) };
                    return Ok(None);
                }
                Err(Stop::Corrupt(what)) => return Err(RdbError::Corrupt { offset, what }),
                Err(Stop::Unsupported(what)) => return Err(RdbError::Unsupported { offset, what }),
                Err(Stop::Version(version)) => return Err(RdbError::Version(version)),
            }
        }
        Ok(None)
    }

    /// Counts keys, and holds their number against the one that the writer has noted.
    #[inline]
    fn count(&mut self, found: &Packed, offset: u64) -> Result<(), RdbError> {
        match found {
            Packed::Str(_)
            | Packed::Event(
                Event::Key(_) | Event::Thin(_) | Event::Graph(_) | Event::EmptyKey(_) | Event::Skipped { .. },
            ) => {
                self.keys += 1;
            }
            Packed::Event(Event::Aux(name, keys))
                if name == KEYS_AUX && *keys != self.keys.to_string().as_bytes() =>
            {
                return Err(RdbError::Corrupt { offset, what: "another number of keys than were written" });
            }
            Packed::Event(_) => {}
        }
        Ok(())
    }

    /// Reads one mark or record. Changes nothing in `self` unless it succeeds.
    fn step(&mut self, input: &mut Input<'_>, bytes: Option<&mut Vec<u8>>) -> Result<Step, Stop> {
        if !self.started {
            return Ok(self.header(input)?.into());
        }
        let mark = input.u8()?;
        match mark {
            op::EXPIRE_MS => self.expire_ms = Some(input.i64_le()?),
            op::EXPIRE_S => self.expire_ms = Some(input.u32_le()? as i32 as i64 * 1000),
            op::IDLE => self.idle_s = Some(input.len()?),
            op::FREQ => self.frequency = Some(input.u8()?),
            op::SELECT_DB => {
                let db = input.len()?;
                self.db = u32::try_from(db).map_err(|_| Stop::Corrupt("a database number above 32 bits"))?;
            }
            op::RESIZE_DB => {
                let (keys, expires) = (input.len()?, input.len()?);
                return Ok(Event::Sizes { db: self.db, keys, expires }.into());
            }
            op::AUX => {
                return Ok(Event::Aux(input.string()?.into_owned(), input.string()?.into_owned()).into());
            }
            op::FUNCTION2 => return Ok(Event::Function(input.string()?.into_owned()).into()),
            op::FUNCTION_EARLY => {
                return Err(Stop::Unsupported("a function of a Redis 7.0 release candidate".into()));
            }
            op::MODULE_AUX => return Ok(super::ModuleData::read(input)?.into()),
            op::SLOT_INFO => {
                // Slot, its keys and expiries: hints for a cluster's tables.
                for _ in 0..3 {
                    input.len()?;
                }
            }
            op::TEMPLATE if !self.is_valkey => {
                let (number, fields) = read_template(input)?;
                self.templates.insert(number, fields);
            }
            op::UNREAD_MIN..=op::UNREAD_MAX => {
                return Err(Stop::Unsupported(unread::mark(mark, self.is_valkey)));
            }
            // Version 5 brought the checksum.
            op::EOF if self.version >= 5 => return Ok(Step::End(input.u64_le()?)),
            op::EOF => return Ok(Step::End(0)),
            kind::STRING if let Some(bytes) = bytes => return self.str_record(input, bytes),
            kind::THIN => return Ok(self.thin_record(input)?.into()),
            number => return Ok(self.record(number, input)?.into()),
        }
        Ok(Step::Mark)
    }

    fn header(&mut self, input: &mut Input<'_>) -> Result<Event, Stop> {
        let magic = input.take(9)?;
        if magic.starts_with(b"VCS") {
            return Err(Stop::Unsupported(unread::COMPRESSED_FILE.into()));
        }
        let (is_valkey, digits) = match magic {
            [b'R', b'E', b'D', b'I', b'S', digits @ ..] => (false, digits),
            [b'V', b'A', b'L', b'K', b'E', b'Y', digits @ ..] => (true, digits),
            _ => return Err(Stop::Corrupt("no RDB magic at the begin")),
        };
        if !digits.iter().all(u8::is_ascii_digit) {
            return Err(Stop::Corrupt("a version that is not a number"));
        }
        let version = digits.iter().fold(0u16, |v, d| v * 10 + (d - b'0') as u16);
        if !is_known_version(version, is_valkey) {
            return Err(Stop::Version(version));
        }
        (self.started, self.version, self.is_valkey) = (true, version, is_valkey);
        Ok(Event::Header { version, is_valkey })
    }

    fn record(&mut self, number: u8, input: &mut Input<'_>) -> Result<Event, Stop> {
        let key = input.string()?;
        let build = Build {
            thresholds: &self.options.thresholds,
            is_valkey: self.is_valkey,
            keeps_blocks: false,
            templates: &self.templates,
        };
        let start = input.at();
        // It was not whole before. A large value would be built and thrown away again and again.
        if self.need > 0 {
            if let Err(more @ Stop::More(_)) = skip::elements(input, number, self.is_valkey) {
                return Err(more);
            }
            input.go_back(start);
        }
        if number == kind::MODULE_2
            && !self.builds_graphs
            && let Some(fields) = super::property_graph::undecoded(input)?
        {
            return Ok(Event::Graph(self.marked(key.into_owned(), fields)));
        }
        let value = match read_value(input, number, &build) {
            Err(Stop::Unsupported(what)) => {
                let can_skip = skip::is_known(number, self.is_valkey);
                if !can_skip || !self.options.skips_unknown {
                    return Err(Stop::Unsupported(unread::at_key(&key, &what, can_skip)));
                }
                input.go_back(start);
                skip::value(input, number, self.is_valkey)?;
                (self.expire_ms, self.idle_s, self.frequency) = (None, None, None);
                return Ok(Event::Skipped { key: key.into_owned(), what });
            }
            value => value?,
        };
        let (expire_ms, idle_s, frequency) =
            (self.expire_ms.take(), self.idle_s.take(), self.frequency.take());
        let key = key.into_owned();
        Ok(match value {
            Some(value) => {
                Event::Key(Box::new(Record { db: self.db, key, value, expire_ms, idle_s, frequency }))
            }
            None => Event::EmptyKey(key),
        })
    }

    fn thin_record(&mut self, input: &mut Input<'_>) -> Result<Event, Stop> {
        if !self.is_thin_allowed {
            return Err(Stop::Unsupported(
                "a thin base of an append-only file, whose values are in cold-dir".into(),
            ));
        }
        let (key, value) = (input.string()?.into_owned(), ThinValue::read(input)?);
        Ok(Event::Thin(self.marked(key, value)))
    }

    /// A key with what the marks before it have said.
    fn marked<V>(&mut self, key: Vec<u8>, value: V) -> Box<Record<V>> {
        let (expire_ms, idle_s, frequency) =
            (self.expire_ms.take(), self.idle_s.take(), self.frequency.take());
        Box::new(Record { db: self.db, key, value, expire_ms, idle_s, frequency })
    }

    /// As [`Decoder::record`], of a string; a short one is appended to `bytes`.
    fn str_record(&mut self, input: &mut Input<'_>, bytes: &mut Vec<u8>) -> Result<Step, Stop> {
        let (start, from) = (bytes.len(), input.at());
        let read = input.string_to(bytes, PACKED_MAX).and_then(|key_len| {
            let value_len = if key_len.is_some() { input.string_to(bytes, PACKED_MAX)? } else { None };
            Ok(key_len.zip(value_len))
        });
        let Ok(Some((key_len, value_len))) = read else {
            bytes.truncate(start);
            read?;
            input.go_back(from);
            return Ok(self.record(kind::STRING, input)?.into());
        };
        let (expire_ms, idle_s, frequency) =
            (self.expire_ms.take(), self.idle_s.take(), self.frequency.take());
        let record = StrRecord { db: self.db, key_len, value_len, expire_ms, idle_s, frequency };
        Ok(Step::Found(Packed::Str(record)))
    }

    /// Compares the checksum in front of which the end mark stands, which is read and not yet counted as decoded.
    fn end(&mut self, expected: u64) -> Result<(), RdbError> {
        self.sum();
        let computed = crc64(self.crc, &[op::EOF]);
        if self.options.verify_checksum && expected != 0 && expected != computed {
            return Err(RdbError::Checksum { expected, computed });
        }
        self.ended = true;
        Ok(())
    }
}

/// What [`Decoder::step`] has read.
enum Step {
    /// Something that belongs to what follows.
    Mark,
    Found(Packed),
    /// The end mark, with the file's checksum; 0: it has none.
    End(u64),
}

impl From<Event> for Step {
    fn from(event: Event) -> Step {
        Step::Found(Packed::Event(event))
    }
}

pub(super) fn is_known_version(version: u16, is_valkey: bool) -> bool {
    if is_valkey { VALKEY_VERSIONS.contains(&version) } else { (1..=VERSION_MAX).contains(&version) }
}

/// Reads a file from `source` to its end mark, handing each event to `each`; `each` may stop it by an error. Returns
/// the decoder, for [`Decoder::rest`] and the like.
pub fn load<E: From<RdbError>>(
    source: &mut dyn Read,
    options: LoadOptions,
    each: &mut dyn FnMut(Event) -> Result<(), E>,
) -> Result<Decoder, E> {
    let mut decoder = Decoder::new(options);
    let mut chunk = vec![0; 256 * 1024];
    loop {
        let n = match source.read(&mut chunk) {
            Ok(n) => n,
            Err(e) if e.kind() == std::io::ErrorKind::Interrupted => continue,
            Err(e) => return Err(RdbError::Io(e).into()),
        };
        decoder.push(&chunk[..n]);
        while let Some(event) = if n == 0 { decoder.next_at_end()? } else { decoder.next()? } {
            each(event)?;
        }
        if decoder.is_ended() {
            return Ok(decoder);
        }
    }
}
