//! The library `cjson`: values as JSON. Behaves as lua-cjson 2.1.0, which Redis carries.

use super::direct::{self, Results, Seen, Stack, Step, Stop};
use super::format::format_g;
use super::json_settings::{Invalid, OwnSettings, Settings};
use mlua::{Lua, Table, Value};
use smallvec::SmallVec;
use std::rc::Rc;

pub fn library(lua: &Lua, settings: Rc<OwnSettings>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    type Setter = fn(&mut Stack, &mut Results, &mut Settings) -> Result<(), Stop>;
    // With the most arguments that each takes.
    let functions: [(&'static str, usize, Setter); 8] = [
        ("encode_sparse_array", 3, |a, out, s| {
            set_flag(a, out, &mut s.converts_sparse)?;
            set_number(a, out, 1, &mut s.sparse_ratio, 0)?;
            set_number(a, out, 2, &mut s.sparse_safe, 0)
        }),
        ("encode_max_depth", 1, |a, out, s| set_number(a, out, 0, &mut s.encode_depth_max, 1)),
        ("decode_max_depth", 1, |a, out, s| set_number(a, out, 0, &mut s.decode_depth_max, 1)),
        ("encode_number_precision", 1, |a, out, s| {
            if !(1..=14).contains(&a.integer(0, Some(s.precision))?) {
                return a.bad_arg(0, "expected integer between 1 and 14");
            }
            set_number(a, out, 0, &mut s.precision, 1)
        }),
        ("encode_keep_buffer", 1, |a, out, s| set_flag(a, out, &mut s.keeps_buffer)),
        ("decode_array_with_array_mt", 1, |a, out, s| set_flag(a, out, &mut s.marks_arrays)),
        ("encode_invalid_numbers", 1, encode_invalid),
        ("decode_invalid_numbers", 1, |a, out, s| set_flag(a, out, &mut s.decode_invalid)),
    ];
    for (name, args_max, f) in functions {
        let settings = settings.clone();
        let run = move |stack: &mut Stack, results: &mut Results| {
            if stack.args() > args_max {
                return stack.bad_arg(args_max, "found too many arguments");
            }
            let mut changed = settings.get();
            f(stack, results, &mut changed).map(|()| settings.set(changed))
        };
        table.raw_set(name, direct::function(lua, name, run)?)?;
    }
    type Coder = fn(&mut Stack, &mut Results, &Settings) -> Result<(), Stop>;
    for (name, f) in [("encode", encode as Coder), ("decode", decode)] {
        let settings = settings.clone();
        let run = move |stack: &mut Stack, results: &mut Results| match stack.args() {
            1 => f(stack, results, &settings.get()),
            _ => stack.bad_arg(0, "expected 1 argument"),
        };
        table.raw_set(name, direct::function(lua, name, run)?)?;
    }
    let new = direct::function(lua, "new", |stack, results| {
        let lua = stack.lua();
        results.push_value(lua, library(lua, Rc::default())?)
    })?;
    table.raw_set("new", new)?;
    table.raw_set("null", Value::NULL)?;
    table.raw_set("_NAME", "cjson")?;
    table.raw_set("_VERSION", "2.1.0")?;
    Ok(table)
}

/// Sets a number unless its argument is nil, and answers with the setting.
fn set_number(
    args: &mut Stack,
    out: &mut Results,
    index: usize,
    setting: &mut i64,
    min: i64,
) -> Result<(), Stop> {
    const MAX: i64 = i32::MAX as i64;
    *setting = args.integer(index, Some(*setting))?;
    if !(min..=MAX).contains(setting) {
        return args.bad_arg(0, &format!("expected integer between {min} and {MAX}"));
    }
    out.push(Step::Number(*setting as f64))
}

fn word(args: &mut Stack, words: &[&str]) -> Result<usize, Stop> {
    let text = args.bytes(0)?;
    match words.iter().position(|w| w.as_bytes() == &*text) {
        Some(place) => Ok(place),
        None => args.bad_arg(0, &format!("invalid option '{}'", String::from_utf8_lossy(&text))),
    }
}

/// Sets a flag unless the first argument is nil, and answers with the setting.
fn set_flag(args: &mut Stack, out: &mut Results, setting: &mut bool) -> Result<(), Stop> {
    match args.arg(0)? {
        Seen::Nil => {}
        Seen::Boolean(value) => *setting = value,
        _ => *setting = word(args, &["off", "on"])? == 1,
    }
    out.push(Step::Boolean(*setting))
}

fn encode_invalid(args: &mut Stack, out: &mut Results, settings: &mut Settings) -> Result<(), Stop> {
    settings.encode_invalid = match args.arg(0)? {
        Seen::Nil => settings.encode_invalid,
        Seen::Boolean(true) => Invalid::Written,
        Seen::Boolean(false) => Invalid::Refused,
        _ => [Invalid::Refused, Invalid::Written, Invalid::Null][word(args, &["off", "on", "null"])?],
    };
    match settings.encode_invalid {
        Invalid::Null => out.push_string(b"null"),
        other => out.push(Step::Boolean(other == Invalid::Written)),
    }
}

// Encoding.

fn encode(stack: &mut Stack, results: &mut Results, settings: &Settings) -> Result<(), Stop> {
    let value = stack.arg(0)?;
    put(results, stack, value, settings)?;
    results.push(Step::String(results.bytes.len()))
}

fn refuse<T>(value: Seen, reason: &str) -> Result<T, Stop> {
    Stop::at(format!("Cannot serialise {}: {reason}", value.type_name()))
}

/// A table that is being written.
struct Open {
    table: direct::Table,
    /// `None`: it is an object.
    len: Option<i64>,
    written: i64,
}

/// Writes a value. Tables inside one another stand in a list, not on the thread's stack.
fn put(results: &mut Results, stack: &mut Stack, value: Seen, settings: &Settings) -> Result<(), Stop> {
    let mut open = SmallVec::<[Open; 8]>::new();
    open.extend(begin(results.text()?, stack, value, settings, 1)?);
    while let Some(Open { table, len, written }) = open.last_mut() {
        // A table may stand in another many times over.
        let out = results.text()?;
        *written += 1;
        let next = match *len {
            Some(len) if *written > len => None,
            Some(_) => Some((None, stack.element(*table, *written)?)),
            None => stack.next_pair(*table)?.map(|(key, value)| (Some(key), value)),
        };
        let Some((key, value)) = next else {
            out.push(if len.is_some() { b']' } else { b'}' });
            open.pop();
            continue;
        };
        if *written > 1 {
            out.push(b',');
        }
        if let Some(key) = key {
            put_key(out, key, settings)?;
        }
        if let Some(inner) = begin(out, stack, value, settings, open.len() as i64 + 1)? {
            open.push(inner);
        }
    }
    Ok(())
}

/// Writes a value that is no table, or the beginning of one.
fn begin(
    out: &mut Vec<u8>,
    stack: &mut Stack,
    value: Seen,
    settings: &Settings,
    depth: i64,
) -> Result<Option<Open>, Stop> {
    match value {
        Seen::String(bytes) => put_string(out, bytes),
        Seen::Number(number) => put_number(out, number, settings)?,
        Seen::Boolean(b) => out.extend_from_slice(if b { b"true" } else { b"false" }),
        Seen::Nil | Seen::Null => out.extend_from_slice(b"null"),
        Seen::Table(_) if depth > settings.encode_depth_max => {
            return Stop::at(format!("Cannot serialise, excessive nesting ({depth})"));
        }
        Seen::Table(table) => {
            let len = match stack.len_if_marked(table)? {
                Some(len) => Some(len),
                None => array_len(stack, table, settings)?.filter(|len| *len > 0),
            };
            out.push(if len.is_some() { b'[' } else { b'{' });
            return Ok(Some(Open { table, len, written: 0 }));
        }
        Seen::Other(_) => return refuse(value, "type not supported"),
    }
    Ok(None)
}

fn put_key(out: &mut Vec<u8>, key: Seen, settings: &Settings) -> Result<(), Stop> {
    match key {
        Seen::Number(number) => {
            out.push(b'"');
            put_number(out, number, settings)?;
            out.push(b'"');
        }
        Seen::String(bytes) => put_string(out, bytes),
        _ => return refuse(key, "table key must be a number or string"),
    }
    out.push(b':');
    Ok(())
}

/// Length of a table that is an array; `None`: an object.
fn array_len(stack: &mut Stack, table: direct::Table, settings: &Settings) -> Result<Option<i64>, Stop> {
    let (mut max, mut items) = (0i64, 0i64);
    while let Some((key, _)) = stack.next_pair(table)? {
        // As in Redis a larger number, such as a time in ms, is the key of an object.
        let Some(index) = key.index().filter(|index| *index <= i32::MAX.into()) else {
            return stack.rewind(table).map(|()| None);
        };
        (max, items) = (max.max(index), items + 1);
    }
    let is_sparse = settings.sparse_ratio > 0
        && max > items.saturating_mul(settings.sparse_ratio)
        && max > settings.sparse_safe;
    match (is_sparse, settings.converts_sparse) {
        (false, _) => Ok(Some(max)),
        (true, true) => Ok(None),
        (true, false) => Stop::at("Cannot serialise table: excessively sparse array"),
    }
}

fn put_number(out: &mut Vec<u8>, number: f64, settings: &Settings) -> Result<(), Stop> {
    if !number.is_finite() {
        match settings.encode_invalid {
            Invalid::Refused => return refuse(Seen::Number(number), "must not be NaN or Inf"),
            Invalid::Null => {
                out.extend_from_slice(b"null");
                return Ok(());
            }
            Invalid::Written if number.is_nan() => {
                out.extend_from_slice(b"nan");
                return Ok(());
            }
            Invalid::Written => {}
        }
    }
    out.extend_from_slice(format_g(number, settings.precision as usize).as_bytes());
    Ok(())
}

fn put_string(out: &mut Vec<u8>, bytes: &[u8]) {
    out.reserve(bytes.len() + 2);
    out.push(b'"');
    let is_escaped = |c: &u8| (*c < 32) | (*c == b'"') | (*c == b'\\') | (*c == b'/') | (*c == 127);
    let mut rest = bytes;
    loop {
        // Whole blocks first, which the compiler looks at with a few instructions.
        let is_plain = |block: &&[u8; 16]| !block.iter().fold(false, |is_any, c| is_any | is_escaped(c));
        let blocks = 16 * rest.as_chunks().0.iter().take_while(is_plain).count();
        let plain = rest[blocks..].iter().position(is_escaped).map_or(rest.len(), |more| blocks + more);
        out.extend_from_slice(&rest[..plain]);
        let [c, others @ ..] = &rest[plain..] else { break };
        rest = others;
        match c {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'/' => out.extend_from_slice(b"\\/"),
            8 => out.extend_from_slice(b"\\b"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            12 => out.extend_from_slice(b"\\f"),
            b'\r' => out.extend_from_slice(b"\\r"),
            _ => out.extend_from_slice(format!("\\u{c:04x}").as_bytes()),
        }
    }
    out.push(b'"');
}

// Decoding.

fn decode(stack: &mut Stack, results: &mut Results, settings: &Settings) -> Result<(), Stop> {
    let text = stack.bytes(0)?;
    if text.len() >= 2 && (text[0] == 0 || text[1] == 0) {
        return Stop::at("JSON parser does not support UTF-16 or UTF-32");
    }
    let mut reader = Reader { results, text: &text, at: 0, start: 0, settings };
    reader.value()?;
    match reader.token() {
        Token::End => Ok(()),
        token => reader.unexpected("the end", &token),
    }
}

enum Token {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    /// So many bytes were added to the results.
    String(usize),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Error(&'static str),
}

impl Token {
    fn name(&self) -> &'static str {
        match self {
            Token::ObjectBegin => "T_OBJ_BEGIN",
            Token::ObjectEnd => "T_OBJ_END",
            Token::ArrayBegin => "T_ARR_BEGIN",
            Token::ArrayEnd => "T_ARR_END",
            Token::String(_) => "T_STRING",
            Token::Number(_) => "T_NUMBER",
            Token::Boolean(_) => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::Colon => "T_COLON",
            Token::Comma => "T_COMMA",
            Token::End => "T_END",
            Token::Error(what) => what,
        }
    }
}

struct Reader<'a> {
    results: &'a mut Results,
    text: &'a [u8],
    at: usize,
    /// Where the last token began, or where it went wrong.
    start: usize,
    settings: &'a Settings,
}

impl Reader<'_> {
    /// The byte `ahead` of here; the text ends with a zero, as in C.
    fn peek(&self, ahead: usize) -> u8 {
        self.text.get(self.at + ahead).copied().unwrap_or(0)
    }
    fn error(&mut self, what: &'static str) -> Token {
        self.start = self.at;
        Token::Error(what)
    }
    fn unexpected<T>(&self, expected: &str, found: &Token) -> Result<T, Stop> {
        Stop::at(format!("Expected {expected} but found {} at character {}", found.name(), self.start + 1))
    }

    fn token(&mut self) -> Token {
        while matches!(self.peek(0), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        self.start = self.at;
        let single = match self.peek(0) {
            0 => return Token::End,
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b',' => Token::Comma,
            b':' => Token::Colon,
            b'"' => return self.string(),
            b'-' | b'0'..=b'9' if !self.settings.decode_invalid && self.is_invalid_number() => {
                return self.error("invalid number");
            }
            b'-' | b'0'..=b'9' => return self.number(),
            _ => return self.word(),
        };
        self.at += 1;
        single
    }

    fn word(&mut self) -> Token {
        let rest = &self.text[self.at..];
        for (word, token) in [
            (&b"true"[..], Token::Boolean(true)),
            (&b"false"[..], Token::Boolean(false)),
            (&b"null"[..], Token::Null),
        ] {
            if rest.starts_with(word) {
                self.at += word.len();
                return token;
            }
        }
        let may_be_number = matches!(rest[0], b'i' | b'I' | b'n' | b'N' | b'+');
        if self.settings.decode_invalid && may_be_number && self.is_invalid_number() {
            return self.number();
        }
        self.error("invalid token")
    }

    /// A number that C reads and JSON does not have.
    fn is_invalid_number(&self) -> bool {
        let mut rest = &self.text[self.at..];
        if rest[0] == b'+' {
            return true;
        }
        rest = rest.strip_prefix(b"-").unwrap_or(rest);
        let is = |word: &[u8]| rest.get(..3).is_some_and(|r| r.eq_ignore_ascii_case(word));
        match rest.first() {
            Some(b'0') => rest.get(1).is_some_and(|c| c | 0x20 == b'x' || c.is_ascii_digit()),
            Some(c) if *c <= b'9' => false,
            _ => is(b"inf") || is(b"nan"),
        }
    }

    fn number(&mut self) -> Token {
        match c_number(&self.text[self.at..]) {
            Some((number, len)) => {
                self.at += len;
                Token::Number(number)
            }
            None => self.error("invalid number"),
        }
    }

    fn string(&mut self) -> Token {
        self.at += 1;
        let start = self.results.bytes.len();
        loop {
            // What needs no attention goes at once.
            let rest = &self.text[self.at..];
            let plain = memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len());
            self.results.bytes.extend_from_slice(&rest[..plain]);
            self.at += plain;
            match self.peek(0) {
                b'"' => break,
                b'\\' => {}
                _ => return self.error("unexpected end of string"),
            }
            let plain = match self.peek(1) {
                c @ (b'"' | b'\\' | b'/') => c,
                b'b' => 8,
                b't' => b'\t',
                b'n' => b'\n',
                b'f' => 12,
                b'r' => b'\r',
                b'u' => match self.escape() {
                    Some((point, len)) => {
                        let mut buf = [0; 4];
                        self.results.bytes.extend_from_slice(point.encode_utf8(&mut buf).as_bytes());
                        self.at += len;
                        continue;
                    }
                    None => return self.error("invalid unicode escape code"),
                },
                _ => return self.error("invalid escape code"),
            };
            self.results.bytes.push(plain);
            self.at += 2;
        }
        self.at += 1;
        Token::String(self.results.bytes.len() - start)
    }

    /// The character of `\uXXXX` here, or of two of them, and their length.
    fn escape(&self) -> Option<(char, usize)> {
        let unit = |ahead: usize| -> Option<u32> {
            let digits = self.text.get(self.at + ahead..self.at + ahead + 4)?;
            digits.iter().try_fold(0, |n, c| Some(n << 4 | (*c as char).to_digit(16)?))
        };
        let first = unit(2)?;
        if first & 0xF800 != 0xD800 {
            return Some((char::from_u32(first)?, 6));
        }
        if first & 0x400 != 0 || self.peek(6) != b'\\' || self.peek(7) != b'u' {
            return None;
        }
        let second = unit(8).filter(|u| u & 0xFC00 == 0xDC00)?;
        let point = ((first & 0x3FF) << 10 | second & 0x3FF) + 0x1_0000;
        Some((char::from_u32(point)?, 12))
    }

    /// Reads the next value. Tables inside one another stand in a list, not on the thread's stack.
    fn value(&mut self) -> Result<(), Stop> {
        // For each table that is open: the step that puts its next value into it.
        let mut open = SmallVec::<[Step; 8]>::new();
        let mut token = self.token();
        loop {
            match token {
                Token::String(len) => self.results.push(Step::String(len))?,
                Token::Number(number) => self.results.push(Step::Number(number))?,
                Token::Boolean(value) => self.results.push(Step::Boolean(value))?,
                Token::Null => self.results.push(Step::Null)?,
                Token::ObjectBegin | Token::ArrayBegin => {
                    let is_object = matches!(token, Token::ObjectBegin);
                    self.descend(open.len() as i64 + 1)?;
                    if !is_object && self.settings.marks_arrays {
                        self.results.push(Step::MarkArray)?;
                    }
                    token = self.token();
                    match (is_object, &token) {
                        (true, Token::ObjectEnd) | (false, Token::ArrayEnd) => {}
                        (true, _) => {
                            self.key(token)?;
                            open.push(Step::SetPair);
                            token = self.token();
                            continue;
                        }
                        (false, _) => {
                            open.push(Step::SetElement(1));
                            continue;
                        }
                    }
                }
                token => return self.unexpected("value", &token),
            }
            // It belongs into the table that is open, and may end it, and so on.
            loop {
                let Some(last) = open.last_mut() else { return Ok(()) };
                self.results.push(*last)?;
                match (self.token(), last) {
                    (Token::Comma, Step::SetElement(index)) => *index += 1,
                    (Token::Comma, _) => {
                        let token = self.token();
                        self.key(token)?;
                    }
                    (Token::ObjectEnd, Step::SetPair) | (Token::ArrayEnd, Step::SetElement(_)) => {
                        open.pop();
                        continue;
                    }
                    (other, Step::SetPair) => return self.unexpected("comma or object end", &other),
                    (other, _) => return self.unexpected("comma or array end", &other),
                }
                break;
            }
            token = self.token();
        }
    }

    fn descend(&mut self, depth: i64) -> Result<(), Stop> {
        if depth > self.settings.decode_depth_max {
            let at = self.at;
            return Stop::at(format!("Found too many nested data structures ({depth}) at character {at}"));
        }
        self.results.push(Step::Table)
    }

    fn key(&mut self, token: Token) -> Result<(), Stop> {
        let Token::String(len) = token else { return self.unexpected("object key string", &token) };
        match self.token() {
            Token::Colon => self.results.push(Step::String(len)),
            other => self.unexpected("colon", &other),
        }
    }
}

/// What C's `strtod` reads at the start of a text, and how much of it.
fn c_number(text: &[u8]) -> Option<(f64, usize)> {
    let sign = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let rest = &text[sign..];
    let signed = |value: f64| if text[0] == b'-' { -value } else { value };
    let is = |word: &[u8]| rest.get(..word.len()).is_some_and(|r| r.eq_ignore_ascii_case(word));
    if is(b"infinity") {
        return Some((signed(f64::INFINITY), sign + 8));
    }
    if is(b"inf") {
        return Some((signed(f64::INFINITY), sign + 3));
    }
    if is(b"nan") {
        return Some((signed(f64::NAN), sign + 3));
    }
    let digits = |from: usize| rest[from.min(rest.len())..].iter().take_while(|c| c.is_ascii_digit()).count();
    if is(b"0x") {
        let hex = rest[2..].iter().take_while(|c| c.is_ascii_hexdigit()).count();
        if hex > 0 {
            let value = rest[2..2 + hex].iter().fold(0.0, |n, c| n * 16.0 + hex_digit(*c));
            return Some((signed(value), sign + 2 + hex));
        }
    }
    let whole = digits(0);
    let mut end = whole;
    if rest.get(end) == Some(&b'.') {
        let fraction = digits(end + 1);
        if whole + fraction == 0 {
            return None;
        }
        end += 1 + fraction;
    }
    if end == 0 {
        return None;
    }
    if matches!(rest.get(end), Some(b'e' | b'E')) {
        let mark = usize::from(matches!(rest.get(end + 1), Some(b'+' | b'-')));
        let exponent = digits(end + 1 + mark);
        if exponent > 0 {
            end += 1 + mark + exponent;
        }
    }
    let value: f64 = std::str::from_utf8(&rest[..end]).ok()?.parse().ok()?;
    Some((signed(value), sign + end))
}

fn hex_digit(c: u8) -> f64 {
    (c as char).to_digit(16).map_or(0.0, f64::from)
}
