//! Names, numbers and strings in a text. The lexer and the reader of parameters share this.

use crate::value::{Text, Value};
use crate::{Error, Result};

#[derive(Clone, Copy)]
pub struct Scanner<'t> {
    pub text: &'t str,
    pub at: usize,
}

impl<'t> Scanner<'t> {
    pub fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }
    /// 0 at the end.
    #[inline]
    pub fn byte(&self, ahead: usize) -> u8 {
        self.text.as_bytes().get(self.at + ahead).copied().unwrap_or(0)
    }
    #[inline]
    pub fn take(&mut self, byte: u8) -> bool {
        let is_there = self.byte(0) == byte;
        self.at += usize::from(is_there);
        is_there
    }
    #[inline]
    fn take_while(&mut self, is_such: impl Fn(char) -> bool) -> &'t str {
        let rest = self.rest();
        let taken = &rest[..rest.find(|c| !is_such(c)).unwrap_or(rest.len())];
        self.at += taken.len();
        taken
    }

    /// White space, comments, and the byte order mark of a file.
    #[inline]
    pub fn skip_blanks(&mut self) -> Result<()> {
        while !self.byte(0).is_ascii_graphic() || self.byte(0) == b'/' {
            self.take_while(|c| c.is_whitespace() || c == '\u{feff}');
            match (self.byte(0), self.byte(1)) {
                (b'/', b'/') => _ = self.take_while(|c| c != '\n' && c != '\r'),
                (b'/', b'*') => {
                    self.at +=
                        4 + self.rest()[2..].find("*/").ok_or_else(|| self.expected("a closing */"))?;
                }
                _ => break,
            }
        }
        Ok(())
    }

    /// Empty if there is none.
    pub fn word(&mut self) -> &'t str {
        self.take_while(|c| unicode_ident::is_xid_continue(c) || c == '$')
    }

    /// A word, or any text between backticks.
    pub fn name(&mut self) -> Result<Option<Text>> {
        let start = *self;
        if self.byte(0) != b'`' {
            return Ok(Some(self.word()).filter(|word| !word.is_empty()).map(Text::new));
        }
        let mut pieces = 0;
        while self.take(b'`') {
            let len = self.rest().bytes().position(|byte| byte == b'`');
            self.at += 1 + len.ok_or_else(|| start.expected("a closing `"))?;
            pieces += 1;
        }
        let name = &self.text[start.at + 1..self.at - 1];
        Ok(Some(if pieces == 1 { name.into() } else { name.replace("``", "`").into() }))
    }

    /// From its opening quote.
    pub fn string(&mut self) -> Result<Text> {
        let (start, quote, mut unescaped) = (*self, self.byte(0), String::new());
        self.at += 1;
        loop {
            let rest = self.rest();
            let len = memchr::memchr2(quote, b'\\', rest.as_bytes());
            let piece = &rest[..len.ok_or_else(|| start.expected("a closing quote"))?];
            self.at += piece.len();
            if self.take(quote) {
                return Ok(if unescaped.is_empty() { piece.into() } else { (unescaped + piece).into() });
            }
            unescaped.push_str(piece);
            unescaped.push(self.escape()?);
        }
    }

    /// A backslash before any other character stays: queries for full text and regular expressions need it.
    fn escape(&mut self) -> Result<char> {
        let (meant, len) = match self.byte(1) {
            b'n' => ('\n', 2),
            b't' => ('\t', 2),
            b'r' => ('\r', 2),
            b'b' => ('\u{8}', 2),
            b'f' => ('\u{c}', 2),
            byte @ (b'\\' | b'\'' | b'"') => (byte.into(), 2),
            b'u' => {
                let unit = |at: usize| {
                    let digits = self.rest().get(at..at + 6)?.strip_prefix("\\u")?;
                    u16::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))
                };
                let Some(Ok(meant)) = char::decode_utf16([0, 6].into_iter().map_while(unit)).next() else {
                    return Err(self.expected("a character as \\u and four hexadecimal digits"));
                };
                (meant, 6 * meant.len_utf16())
            }
            _ => ('\\', 1),
        };
        self.at += len;
        Ok(meant)
    }

    pub fn is_at_number(&self) -> bool {
        self.byte(usize::from(self.byte(0) == b'.')).is_ascii_digit()
    }

    fn skip_digits(&mut self) {
        while self.byte(0).is_ascii_digit() {
            self.at += 1;
        }
    }

    /// Passes a number without its sign, and says whether it is a float.
    pub fn skip_number(&mut self) -> bool {
        self.skip_digits();
        let whole_end = self.at;
        if self.is_at_number() {
            self.at += 1;
            self.skip_digits();
        }
        let exponent = 1 + usize::from(matches!(self.byte(1), b'+' | b'-'));
        if matches!(self.byte(0), b'e' | b'E') && self.byte(exponent).is_ascii_digit() {
            self.at += exponent;
        }
        let is_float = self.at > whole_end;
        if self.byte(0).is_ascii_alphanumeric() {
            self.word();
        }
        is_float
    }

    pub fn number(&mut self, is_negative: bool) -> Result<Value> {
        let start = *self;
        let is_float = self.skip_number();
        let digits = &self.text[start.at..self.at];
        if is_float {
            let number = digits.parse().ok().filter(|number: &f64| number.is_finite());
            let number = number.ok_or_else(|| start.expected("a float of 64 bits"))?;
            return Ok(Value::Float(if is_negative { -number } else { number }));
        }
        let size = match digits.as_bytes() {
            [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
            [b'0', b'o', ..] => u64::from_str_radix(&digits[2..], 8),
            [b'0', _, ..] => u64::from_str_radix(digits, 8),
            _ => digits.parse(),
        };
        let signed = |size| if is_negative { 0i64.checked_sub_unsigned(size) } else { size.try_into().ok() };
        size.ok().and_then(signed).map(Value::Int).ok_or_else(|| start.expected("an integer of 64 bits"))
    }

    /// A syntax error at this place, in FalkorDB's form.
    #[cold]
    pub fn expected(&self, what: &str) -> Error {
        let (text, at) = (self.text, self.at);
        let line = 1 + text[..at].matches('\n').count();
        let line_start = text[..at].rfind('\n').map_or(0, |end| end + 1);
        let column = 1 + text[line_start..at].chars().count();
        let from = text.floor_char_boundary(at.saturating_sub(CONTEXT_BYTES)).max(line_start);
        let to = text.floor_char_boundary(at + CONTEXT_BYTES);
        let context = text[from..to].lines().next().unwrap_or_default();
        let found = match (self.rest().chars().next(), Scanner { text: &text[..to], at }.word()) {
            (None, _) => "at end of input".to_string(),
            (Some(first), "") => format!("'{first}'"),
            (_, word) => format!("'{word}'"),
        };
        Error::new(format!(
            "errMsg: Invalid input {found}: expected {what} line: {line}, column: {column}, offset: {at} \
             errCtx: {context} errCtxOffset: {}",
            at - from
        ))
    }
}

/// Of the text on each side of an error.
const CONTEXT_BYTES: usize = 40;
