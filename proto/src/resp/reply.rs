//! Replies: one writer for RESP2 and RESP3, which a connection or a test reads back as bytes.
//!
//! A reply that meets its limit is *cut*: further bytes are dropped, so no command has to know. Whoever has set a limit asks before sending.

use super::Shortest;
use super::reply_limit::{ReplyLimit, ReplyRoom};
use crate::SharedBytes;
use std::borrow::Cow;
use std::sync::Arc;

/// Replies in the order of their commands, encoded for one connection.
#[derive(Default, Clone, Debug)]
pub struct Reply {
    buf: Vec<u8>,
    is_resp3: bool,
    /// Long strings may be referred to instead of copied.
    takes_references: bool,
    /// These, each with its place in `buf`.
    references: Vec<(usize, SharedBytes)>,
    /// Up to this length `buf` grows without asking `limit`.
    granted: usize,
    limit: ReplyLimit,
    /// The length at which it was cut.
    cut_at: Option<usize>,
}

/// The kind, 20 characters and the line break; and the line break behind a string.
const FRAMING_BYTES: usize = 25;

/// A string from which on a reply refers to it. Choice: to copy less takes about as long as the two more writes that this costs.
const REFERRED_BYTES: usize = 64 << 10;

/// A piece of replies: pieces are sent one after the other.
pub enum Piece {
    Own(Vec<u8>),
    Shared(SharedBytes),
}

impl Reply {
    pub fn new(is_resp3: bool) -> Reply {
        Reply { is_resp3, ..Reply::default() }
    }
    /// For who sends it in pieces ([`Reply::take_pieces`]): long strings are referred to instead of copied.
    pub fn with_references(is_resp3: bool) -> Reply {
        Reply { takes_references: true, ..Reply::new(is_resp3) }
    }
    /// As [`Reply::with_references`]. It is cut when `room` has no more for it.
    #[doc(hidden)]
    pub fn within(room: Arc<ReplyRoom>, is_resp3: bool) -> Reply {
        let mut reply = Reply::with_references(is_resp3);
        reply.limit.room = Some(room);
        reply
    }
    /// It is cut when it would grow beyond so many bytes, or 2 MiB if that is more. 0: no limit.
    #[doc(hidden)]
    #[inline]
    pub fn set_bytes_max(&mut self, bytes: usize) {
        self.limit.bytes_max = bytes;
    }
    /// Bytes are missing: it must not be sent.
    #[doc(hidden)]
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.cut_at.is_some()
    }
    /// Bytes of its buffer.
    #[doc(hidden)]
    #[inline]
    pub fn capacity(&self) -> usize {
        self.buf.capacity()
    }
    /// As [`Reply::clear`], and frees its memory.
    #[doc(hidden)]
    pub fn reset(&mut self) {
        self.clear();
        self.take_buffer();
    }
    pub fn is_resp3(&self) -> bool {
        self.is_resp3
    }
    pub fn set_resp3(&mut self, is_resp3: bool) {
        self.is_resp3 = is_resp3;
    }
    /// Bytes that were written here: without strings that are referred to.
    pub fn len(&self) -> usize {
        self.buf.len()
    }
    /// Bytes that are sent.
    pub fn total_len(&self) -> usize {
        self.buf.len() + self.references.iter().map(|(_, string)| string.len()).sum::<usize>()
    }
    /// A reply of bytes that are encoded already.
    #[doc(hidden)]
    pub fn encoded(buf: Vec<u8>) -> Reply {
        Reply { buf, ..Reply::default() }
    }
    /// As [`Reply::total_len`], of what was written from a length on.
    #[doc(hidden)]
    #[inline]
    pub fn total_len_since(&self, len: usize) -> usize {
        if !self.has_references() {
            return self.buf.len() - len;
        }
        let later = self.references.iter().rev().take_while(|(place, _)| *place > len);
        self.buf.len() - len + later.map(|(_, string)| string.len()).sum::<usize>()
    }
    /// Whether long strings are referred to.
    pub fn takes_references(&self) -> bool {
        self.takes_references
    }
    pub fn has_references(&self) -> bool {
        !self.references.is_empty()
    }
    pub fn is_empty(&self) -> bool {
        self.buf.is_empty()
    }
    /// What is sent, unless strings are referred to.
    pub fn as_bytes(&self) -> &[u8] {
        debug_assert!(!self.has_references());
        &self.buf
    }
    /// What is sent of what was written from a length on.
    pub fn since(&self, len: usize) -> Cow<'_, [u8]> {
        if !self.has_references() {
            return Cow::Borrowed(&self.buf[len..]);
        }
        let (mut all, mut at) = (Vec::new(), len);
        for (place, string) in self.references.iter().filter(|(place, _)| *place > len) {
            all.extend_from_slice(&self.buf[at..*place]);
            all.extend_from_slice(string);
            at = *place;
        }
        all.extend_from_slice(&self.buf[at..]);
        Cow::Owned(all)
    }
    pub fn clear(&mut self) {
        self.truncate(0);
    }
    /// Forgets what was written after the first `len` bytes.
    pub fn truncate(&mut self, len: usize) {
        self.buf.truncate(len);
        self.cut_at.take_if(|at| len <= *at);
        if self.has_references() {
            self.references.retain(|(place, _)| *place < len);
        }
    }
    /// Takes what was written from a length on.
    pub fn split_off(&mut self, len: usize) -> Vec<u8> {
        let (taken, was_cut) = (self.since(len).into_owned(), self.is_cut());
        self.truncate(len);
        if was_cut {
            self.cut();
        }
        taken
    }
    pub fn take(&mut self) -> Vec<u8> {
        if self.has_references() { self.split_off(0) } else { self.take_buffer() }
    }
    fn take_buffer(&mut self) -> Vec<u8> {
        self.granted = 0;
        self.limit.release();
        std::mem::take(&mut self.buf)
    }
    /// Takes what is sent, in order.
    pub fn take_pieces(&mut self) -> Vec<Piece> {
        let mut pieces = Vec::new();
        for (place, string) in std::mem::take(&mut self.references).into_iter().rev() {
            pieces.push(Piece::Own(self.buf.split_off(place)));
            pieces.push(Piece::Shared(string));
        }
        pieces.push(Piece::Own(self.take_buffer()));
        pieces.reverse();
        pieces
    }
    /// Appends bytes that are encoded already.
    pub fn raw(&mut self, bytes: &[u8]) {
        if self.has_room(bytes.len()) {
            self.buf.extend_from_slice(bytes);
        }
    }
    pub fn reserve(&mut self, bytes: usize) {
        let wanted = self.buf.len().saturating_add(bytes);
        if wanted > self.granted {
            self.grow(self.granted, wanted);
        }
    }

    /// False: it is cut. Constant replies such as OK do not ask, since a request has at least as many bytes.
    #[inline(always)]
    fn has_room(&mut self, bytes: usize) -> bool {
        self.buf.len() + bytes <= self.granted || self.grow_or_cut(bytes)
    }
    #[cold]
    #[inline(never)]
    fn grow_or_cut(&mut self, bytes: usize) -> bool {
        let needed = self.buf.len() + bytes;
        let has_grown = self.grow(needed, needed);
        if !has_grown {
            self.cut();
        }
        has_grown
    }
    /// Doubles the buffer, or makes it as long as `wanted`, as far as the limit allows. False: not even as `needed`.
    fn grow(&mut self, needed: usize, wanted: usize) -> bool {
        if self.is_cut() {
            return false;
        }
        let Some(granted) = self.limit.grant(needed, wanted.max(2 * self.granted)) else { return false };
        self.buf.reserve_exact(granted.saturating_sub(self.buf.len()));
        self.granted = granted;
        true
    }
    /// One byte follows the cut, so a length says whether it was taken before or after that.
    fn cut(&mut self) {
        if !self.is_cut() {
            (self.cut_at, self.granted) = (Some(self.buf.len()), 0);
            self.buf.reserve_exact(1);
            self.buf.push(0);
        }
    }

    pub fn ok(&mut self) {
        self.buf.extend_from_slice(b"+OK\r\n");
    }
    /// A status line. Line breaks in `text` become spaces: they would end the reply early.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text);
    }
    /// An error; `text` begins with its code, as `ERR unknown command`. Line breaks become spaces.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text);
    }
    fn line(&mut self, kind: u8, text: &str) {
        if !self.has_room(text.len() + FRAMING_BYTES) {
            return;
        }
        self.buf.push(kind);
        self.buf.extend(text.bytes().map(|c| if c == b'\r' || c == b'\n' { b' ' } else { c }));
        self.buf.extend_from_slice(b"\r\n");
    }
    #[inline]
    pub fn int(&mut self, value: i64) {
        self.header(b':', value);
    }
    #[inline]
    fn header(&mut self, kind: u8, value: i64) {
        if self.has_room(FRAMING_BYTES) {
            push_header(&mut self.buf, kind, value);
        }
    }
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        if self.has_room(bytes.len() + FRAMING_BYTES) {
            append_bulk(&mut self.buf, bytes);
        }
    }
    /// As [`Reply::bulk`], of a string that need not be copied.
    pub fn bulk_shared(&mut self, string: &SharedBytes) {
        if !self.takes_references || string.len() < REFERRED_BYTES {
            return self.bulk(string);
        }
        self.header(b'$', string.len() as i64);
        self.references.push((self.buf.len(), string.clone()));
        self.buf.extend_from_slice(b"\r\n");
    }
    /// As [`Reply::raw`], of a reply that need not be copied.
    pub fn raw_shared(&mut self, reply: &SharedBytes) {
        // A reference has bytes of the buffer on both sides, so that a length says whether it is before or behind.
        let is_referred = self.takes_references && reply.len() >= REFERRED_BYTES;
        match is_referred.then(|| reply.part(&reply[1..reply.len() - 1])).flatten() {
            Some(inner) => {
                self.buf.push(reply[0]);
                self.references.push((self.buf.len(), inner));
                self.buf.push(reply[reply.len() - 1]);
            }
            None => self.raw(reply),
        }
    }
    /// Bulk strings one after the other, for which room is made many at a time.
    pub fn bulks<'a>(&mut self, elements: impl Iterator<Item = &'a [u8]>) {
        /// Bytes of room: at least a frame, at most what is soon made; filling more is begun more slowly.
        const ROOM: (usize, usize) = (FRAME, 1024);
        /// Bytes that a short element takes, or a few more.
        const EACH: usize = 32;
        let room = (elements.size_hint().0.min(ROOM.1) * EACH).clamp(ROOM.0, ROOM.1);
        let end = elements.fold(self.buf.len(), |end, bytes| {
            let frame = self.buf.get_mut(end..).and_then(|rest| rest.first_chunk_mut());
            match frame {
                Some(frame) if bytes.len() <= FRAMED_MAX => end + write_framed(frame, bytes),
                _ => self.push_and_make_room(end, bytes, room),
            }
        });
        self.buf.truncate(end);
    }
    /// Writes a bulk string at `end`: into the room that is left, or as the new end of the buffer. Then room is made behind a short one.
    /// Returns where the room begins.
    #[inline(never)]
    fn push_and_make_room(&mut self, end: usize, bytes: &[u8], room: usize) -> usize {
        if let Some(to) = self.buf.get_mut(end..end + bytes.len() + 8).filter(|_| bytes.len() < 1000) {
            return end + write_bulk(to, bytes);
        }
        self.buf.truncate(end);
        self.bulk(bytes);
        let end = self.buf.len();
        if bytes.len() <= FRAMED_MAX {
            self.buf.resize((end + room).min(self.granted).max(end), 0);
        }
        end
    }
    /// An integer as a bulk string.
    pub fn bulk_int(&mut self, value: i64) {
        self.bulk(itoa::Buffer::new().format(value).as_bytes());
    }
    /// The missing value: `$-1` or `_`.
    pub fn null(&mut self) {
        self.buf.extend_from_slice(if self.is_resp3 { b"_\r\n" } else { b"$-1\r\n" });
    }
    /// The missing array: `*-1` or `_`.
    pub fn null_array(&mut self) {
        self.buf.extend_from_slice(if self.is_resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }
    pub fn array(&mut self, len: usize) {
        self.expect(len);
        self.header(b'*', len as i64);
    }
    /// `pairs` keys with their values follow; a flat array of twice the length in RESP2.
    pub fn map(&mut self, pairs: usize) {
        self.expect(pairs * 2);
        if self.is_resp3 { self.header(b'%', pairs as i64) } else { self.header(b'*', pairs as i64 * 2) }
    }
    pub fn set(&mut self, len: usize) {
        self.expect(len);
        self.header(if self.is_resp3 { b'~' } else { b'*' }, len as i64);
    }
    /// Makes room for very many short elements at once. A buffer that grows is copied each time, into pages that the kernel clears.
    #[inline]
    fn expect(&mut self, elements: usize) {
        const MANY: usize = 4096;
        const ELEMENT_BYTES: usize = 16;
        const BYTES_MAX: usize = 256 << 20;
        if elements > MANY {
            self.reserve(elements.saturating_mul(ELEMENT_BYTES).min(BYTES_MAX));
        }
    }
    /// An out-of-band message; an array in RESP2.
    pub fn push(&mut self, len: usize) {
        self.header(if self.is_resp3 { b'>' } else { b'*' }, len as i64);
    }
    pub fn bool(&mut self, value: bool) {
        match (self.is_resp3, value) {
            (true, true) => self.buf.extend_from_slice(b"#t\r\n"),
            (true, false) => self.buf.extend_from_slice(b"#f\r\n"),
            (false, value) => self.int(value as i64),
        }
    }
    /// A floating point number: `,` in RESP3, its text as a bulk string in RESP2.
    pub fn double(&mut self, value: f64) {
        match whole(value) {
            Some(whole) if self.is_resp3 => self.header(b',', whole),
            None if self.is_resp3 => self.line(b',', Shortest::of(value).as_str()),
            _ => self.bulk_double(value),
        }
    }
    /// The text of [`format_double`] as a bulk string.
    #[inline]
    pub fn bulk_double(&mut self, value: f64) {
        match whole(value) {
            Some(whole) => self.bulk_int(whole),
            None => self.bulk(Shortest::of(value).as_bytes()),
        }
    }
    /// A floating point number in decimal digits, at most 17 behind the point and no zeros at the end, as Redis writes
    /// coordinates.
    pub fn decimal(&mut self, value: f64) {
        let text = format!("{value:.17}");
        let text = match trim_zeros(&text) {
            "-0" => "0",
            text => text,
        };
        if self.is_resp3 { self.line(b',', text) } else { self.bulk(text.as_bytes()) }
    }
    /// Text for people; `format` is three letters (`txt`, `mkd`).
    pub fn verbatim(&mut self, format: &str, text: &[u8]) {
        assert_eq!(format.len(), 3);
        if !self.is_resp3 {
            return self.bulk(text);
        }
        if !self.has_room(text.len() + 4 + FRAMING_BYTES) {
            return;
        }
        self.header(b'=', text.len() as i64 + 4);
        self.buf.extend_from_slice(format.as_bytes());
        self.buf.push(b':');
        self.buf.extend_from_slice(text);
        self.buf.extend_from_slice(b"\r\n");
    }

    /// Marks a place for the header of an aggregate whose length is known only after its elements.
    /// Close it with [`Reply::array_at`], [`Reply::map_at`] or [`Reply::set_at`].
    pub fn mark(&self) -> usize {
        self.buf.len()
    }
    pub fn array_at(&mut self, mark: usize, len: usize) {
        self.insert_header(mark, b'*', len);
    }
    pub fn map_at(&mut self, mark: usize, pairs: usize) {
        if self.is_resp3 {
            self.insert_header(mark, b'%', pairs)
        } else {
            self.insert_header(mark, b'*', pairs * 2)
        }
    }
    pub fn set_at(&mut self, mark: usize, len: usize) {
        self.insert_header(mark, if self.is_resp3 { b'~' } else { b'*' }, len);
    }
    fn insert_header(&mut self, mark: usize, kind: u8, len: usize) {
        /// The kind, 19 digits and the line break.
        const HEADER_MAX: usize = 22;
        // Written at the end first, where there is room for it then.
        let end = self.buf.len();
        self.header(kind, len as i64);
        if self.is_cut() {
            return;
        }
        let (mut header, bytes) = ([0; HEADER_MAX], self.buf.len() - end);
        header[..bytes].copy_from_slice(&self.buf[end..]);
        self.buf.copy_within(mark..end, mark + bytes);
        self.buf[mark..][..bytes].copy_from_slice(&header[..bytes]);
        self.references.iter_mut().filter(|(place, _)| *place > mark).for_each(|(place, _)| *place += bytes);
    }
}

#[inline]
fn push_header(buf: &mut Vec<u8>, kind: u8, value: i64) {
    // One and two digits are nearly all lengths, and many integers.
    match usize::try_from(value).ok().and_then(|value| SHORT_HEADERS.get(value)) {
        Some(header) => {
            let (bytes, len) = short_header(*header, kind);
            let end = buf.len() + len;
            buf.extend_from_slice(&bytes);
            buf.truncate(end);
        }
        None => push_long_header(buf, kind, value),
    }
}

fn push_long_header(buf: &mut Vec<u8>, kind: u8, value: i64) {
    buf.push(kind);
    buf.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
    buf.extend_from_slice(b"\r\n");
}

/// Appends a bulk string.
#[inline]
pub fn push_bulk(buf: &mut Vec<u8>, bytes: &[u8]) {
    buf.reserve(bytes.len() + 24);
    append_bulk(buf, bytes);
}

#[inline]
fn append_bulk(buf: &mut Vec<u8>, bytes: &[u8]) {
    push_header(buf, b'$', bytes.len() as i64);
    crate::copy::extend(buf, bytes);
    buf.extend_from_slice(b"\r\n");
}

/// Lines of a number of one or two digits, each as one word whose lowest byte is for the kind and whose highest byte is
/// the number of bytes, with the kind.
const SHORT_HEADERS: [u64; 100] = {
    let mut headers = [0; 100];
    let mut n = 0;
    while n < 100 {
        let (tens, ones) = (b'0' + n as u8 / 10, b'0' + n as u8 % 10);
        headers[n] = u64::from_le_bytes(match n {
            ..10 => [0, ones, b'\r', b'\n', 0, 0, 0, 4],
            _ => [0, tens, ones, b'\r', b'\n', 0, 0, 5],
        });
        n += 1;
    }
    headers
};

/// A header of a kind, and how many of its bytes are to be written.
#[inline]
fn short_header(header: u64, kind: u8) -> ([u8; 8], usize) {
    // The length is less than eight, which saves those checks that follow from it.
    ((header | kind as u64).to_le_bytes(), (header >> 56) as usize % 8)
}

/// The longest string that a frame holds.
const FRAMED_MAX: usize = 32;
/// Bytes of a frame: header, string, line break.
const FRAME: usize = 8 + FRAMED_MAX + 8;

/// Writes a bulk string of less than 1000 bytes to the begin of `to`; returns how many bytes it takes, at most eight more.
#[inline]
fn write_bulk(to: &mut [u8], bytes: &[u8]) -> usize {
    let digit = |unit: usize| b'0' + (bytes.len() / unit % 10) as u8;
    let (header, at) = match SHORT_HEADERS.get(bytes.len()) {
        Some(header) => short_header(*header, b'$'),
        None => ([b'$', digit(100), digit(10), digit(1), b'\r', b'\n', 0, 0], 6),
    };
    let end = at + bytes.len();
    to[..8].copy_from_slice(&header);
    to[at..end].copy_from_slice(bytes);
    to[end..end + 2].copy_from_slice(b"\r\n");
    end + 2
}

/// Writes a bulk string of at most [`FRAMED_MAX`] bytes to the begin of `frame`; returns how many bytes it takes. What stands
/// behind them is of no value.
#[inline]
fn write_framed(frame: &mut [u8; FRAME], bytes: &[u8]) -> usize {
    assert!(bytes.len() <= FRAMED_MAX);
    /// The first and the last `N` bytes, which overlap or meet: no loop, and no call to copy them.
    #[inline]
    fn ends<const N: usize>(to: &mut [u8], from: &[u8]) {
        if let (Some(first), Some(last)) = (from.first_chunk::<N>(), from.last_chunk::<N>()) {
            to[..N].copy_from_slice(first);
            to[from.len() - N..from.len()].copy_from_slice(last);
        }
    }
    let (header, at) = short_header(SHORT_HEADERS[bytes.len()], b'$');
    frame[..8].copy_from_slice(&header);
    let to = &mut frame[at..];
    match bytes.len() {
        16.. => ends::<16>(to, bytes),
        8.. => ends::<8>(to, bytes),
        4.. => ends::<4>(to, bytes),
        2.. => ends::<2>(to, bytes),
        _ => ends::<1>(to, bytes),
    }
    to[bytes.len()..bytes.len() + 2].copy_from_slice(b"\r\n");
    at + bytes.len() + 2
}

/// The text of a double as Redis writes it: an integer without a point where it is exact, else as [`Shortest`].
pub fn format_double(value: f64) -> String {
    whole(value).map_or_else(|| Shortest::of(value).as_str().into(), |whole| whole.to_string())
}

/// The number as an integer, where that is how it is written.
#[inline]
fn whole(value: f64) -> Option<i64> {
    const EXACT: u64 = 1 << 52;
    let whole = value as i64;
    // By their bits: minus zero is no integer.
    ((whole as f64).to_bits() == value.to_bits() && whole.unsigned_abs() < EXACT).then_some(whole)
}

/// C's `%g` with so many digits.
pub fn percent_g(value: f64, count: i32) -> String {
    let scientific = format!("{value:.*e}", count as usize - 1);
    let (digits, exponent) = scientific.split_once('e').expect("Rust writes an exponent");
    let exponent: i32 = exponent.parse().expect("Rust writes a number");
    if !(-4..count).contains(&exponent) {
        let digits = trim_zeros(digits);
        return format!("{digits}e{}{:02}", if exponent < 0 { '-' } else { '+' }, exponent.abs());
    }
    trim_zeros(&format!("{value:.*}", (count - 1 - exponent) as usize)).to_string()
}

fn trim_zeros(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_strings_are_referred_to_where_that_is_wanted() {
        let long = SharedBytes::from(vec![b'x'; REFERRED_BYTES]);
        let mut replies = [Reply::new(false), Reply::with_references(false)];
        for out in &mut replies {
            out.ok();
            let mark = out.mark();
            out.bulk_shared(&long);
            out.int(7);
            out.array_at(mark, 2);
            out.bulk_shared(&long);
            let end = out.len();
            out.bulk_shared(&long);
            out.truncate(end);
        }
        let [copied, mut referred] = replies;
        assert_eq!((referred.total_len(), referred.len()), (copied.len(), copied.len() - 2 * long.len()));
        assert!(referred.since(0) == copied.since(0) && referred.since(5) == copied.since(5));
        assert!(referred.clone().take() == copied.as_bytes());
        let pieces = referred.take_pieces();
        let is_shared =
            |piece: &Piece| matches!(piece, Piece::Shared(string) if string.as_ptr() == long.as_ptr());
        assert_eq!(pieces.iter().map(is_shared).collect::<Vec<_>>(), [false, true, false, true, false]);
        let bytes = pieces.iter().flat_map(|piece| match piece {
            Piece::Own(bytes) => bytes,
            Piece::Shared(string) => &**string,
        });
        assert!(bytes.eq(copied.as_bytes()));
        assert!(referred.is_empty() && !referred.has_references());
    }

    #[test]
    fn a_header_that_comes_late_is_as_one_that_comes_first() {
        for len in [0, 1, 9, 10, 99, 100, 12_345] {
            let [mut first, mut late] = [Reply::new(false), Reply::new(false)];
            first.ok();
            first.array(len);
            late.ok();
            let mark = late.mark();
            [&mut first, &mut late].into_iter().for_each(|out| (0..len).for_each(|n| out.int(n as i64)));
            late.array_at(mark, len);
            assert_eq!(first.as_bytes(), late.as_bytes());
        }
    }

    #[test]
    fn numbers_as_c_writes_them() {
        for (value, text) in
            [(0.005, "0.005"), (0.0001220703125, "0.00012207"), (1.25e-5, "1.25e-05"), (1e6, "1e+06")]
        {
            assert_eq!(percent_g(value, 6), text);
        }
    }

    #[test]
    fn doubles_as_redis_7_writes_them() {
        for (value, text) in [
            (3.0, "3"),
            (-17.0, "-17"),
            (0.1, "0.1"),
            (3.5, "3.5"),
            (1e100, "1e+100"),
            (1.5e-7, "1.5e-7"),
            (1700000000.123, "1700000000.123"),
            (1700000000.1234567, "1.7000000001234567e+9"),
            (0.00012345, "1.2345e-4"),
            (1e17, "1e+17"),
            (4503599627370497.0, "4503599627370497"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
            (0.0, "0"),
            (-0.0, "-0"),
            (4503599627370495.0, "4503599627370495"),
            (-4503599627370496.0, "-4503599627370496"),
            (9.3e18, "9.3e+18"),
            (i64::MIN as f64, "-9223372036854776000"),
            (-1e300, "-1e+300"),
            (0.0001, "0.0001"),
        ] {
            assert_eq!(format_double(value), text);
        }
    }

    #[test]
    fn aggregates_differ_between_protocols() {
        let write = |is_resp3| {
            let mut r = Reply::new(is_resp3);
            r.map(1);
            r.set(2);
            r.null();
            r.bool(true);
            r.double(1.5);
            String::from_utf8(r.take()).unwrap()
        };
        assert_eq!(write(false), "*2\r\n*2\r\n$-1\r\n:1\r\n$3\r\n1.5\r\n");
        assert_eq!(write(true), "%1\r\n~2\r\n_\r\n#t\r\n,1.5\r\n");
    }

    #[test]
    fn decimals_have_no_exponent() {
        let mut r = Reply::new(false);
        r.decimal(13.361389338970184);
        r.decimal(-0.0);
        r.decimal(1e-9);
        r.set_resp3(true);
        r.decimal(180.0);
        assert_eq!(r.as_bytes(), b"$20\r\n13.36138933897018433\r\n$1\r\n0\r\n$11\r\n0.000000001\r\n,180\r\n");
    }

    #[test]
    fn an_error_is_one_line() {
        let mut r = Reply::new(false);
        r.error("ERR bad\r\n+OK");
        assert_eq!(r.as_bytes(), b"-ERR bad  +OK\r\n");
    }

    #[test]
    fn many_bulks_are_written_as_each_alone() {
        let whole: Vec<u8> = (0..200).collect();
        // All lengths around those of frames and headers, so that each follows each kind of other somewhere.
        let lens: Vec<usize> = (0..130).chain((0..110).rev()).chain((0..40).cycle().take(1000)).collect();
        let elements = || lens.iter().map(|len| &whole[200 - len..]);
        for is_resp3 in [false, true] {
            let (mut many, mut each) = (Reply::new(is_resp3), Reply::new(is_resp3));
            many.array(lens.len());
            each.array(lens.len());
            many.bulks(elements());
            elements().for_each(|bytes| each.bulk(bytes));
            many.ok();
            each.ok();
            assert!(many.as_bytes() == each.as_bytes());
        }
        let mut expected = b"*1240\r\n".to_vec();
        for bytes in elements() {
            expected.extend_from_slice(format!("${}\r\n", bytes.len()).as_bytes());
            expected.extend_from_slice(bytes);
            expected.extend_from_slice(b"\r\n");
        }
        let mut many = Reply::new(false);
        many.array(lens.len());
        many.bulks(elements());
        assert!(many.as_bytes() == expected);
    }

    #[test]
    fn a_long_bulk_goes_into_the_room_behind_a_short_one_or_beyond_it() {
        for len in [33, 99, 100, 305, 999, 1000, 1016, 1017] {
            let long = vec![b'x'; len];
            let elements = [&b"a"[..], &long].into_iter().chain([&b"b"[..]; 40]);
            let (mut many, mut each) = (Reply::new(false), Reply::new(false));
            many.bulks(elements.clone());
            elements.for_each(|bytes| each.bulk(bytes));
            assert!(many.as_bytes() == each.as_bytes(), "{len}");
        }
    }

    #[test]
    fn integers_of_all_lengths() {
        let mut r = Reply::new(false);
        [0, 9, 10, 99, 100, -1, -10, i64::MIN, i64::MAX].into_iter().for_each(|n| r.int(n));
        assert_eq!(
            r.as_bytes(),
            b":0\r\n:9\r\n:10\r\n:99\r\n:100\r\n:-1\r\n:-10\r\n:-9223372036854775808\r\n:9223372036854775807\r\n"
        );
    }

    #[test]
    fn a_header_can_follow_its_elements() {
        let mut r = Reply::new(false);
        let mark = r.mark();
        r.int(1);
        r.int(2);
        r.array_at(mark, 2);
        assert_eq!(r.as_bytes(), b"*2\r\n:1\r\n:2\r\n");
    }
}
