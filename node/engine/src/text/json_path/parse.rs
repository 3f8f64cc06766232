//! Text to steps.

use super::filter::{Comparison, Filter, Term};
use super::{Selector, Step};
use smallvec::SmallVec;
use storage::value::json::{Json, Writer};

/// Filters within each other.
const DEPTH_MAX: usize = 64;

/// The function as a method, behind a path in a filter.
const LENGTH: &str = ".length()";

/// A text and how far it was read. Spaces between words mean nothing.
struct Reader<'t> {
    text: &'t [u8],
    at: usize,
    depth: usize,
    /// RedisJSON 2.8 refuses the path, or reads it otherwise.
    is_newer: bool,
}

type Result<T> = std::result::Result<T, String>;

/// Reads a path that begins with `$`.
pub fn steps(text: &[u8]) -> Result<Vec<Step>> {
    let mut reader = Reader::new(text);
    let steps = reader.steps()?;
    match reader.peek() {
        None => Ok(steps),
        Some(_) => Err(reader.error("EOI, '..'")),
    }
}

/// Whether a path has an escape, or a filter with `!`, `in`, a function, or a literal that is more than a plain number or word.
pub fn has_newer_syntax(text: &[u8]) -> bool {
    let mut reader = Reader::new(text);
    reader.steps().is_ok() && reader.is_newer
}

/// Whether it may stand in a name without quotes.
#[inline]
pub fn is_literal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'-' | b'_' | b'`' | b'~' | b'+' | b'#' | b'%' | b'$' | b'^' | b'/' | b':')
}

impl<'t> Reader<'t> {
    fn new(text: &'t [u8]) -> Reader<'t> {
        Reader { text, at: 1, depth: 0, is_newer: false }
    }

    /// In the words of RedisJSON.
    fn error(&self, expected: &str) -> String {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (before, after) = self.text.split_at(self.at);
        let mark = if after.is_empty() { " <<<<----" } else { " ---->>>> " };
        let place = text(before) + mark + &text(after);
        format!(
            "Error occurred on position {}, \"{place}\", expected one of the following: {expected}.",
            self.at
        )
    }

    fn peek(&mut self) -> Option<u8> {
        while self.text.get(self.at) == Some(&b' ') {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }
    /// Reads these letters, if they are next.
    fn takes(&mut self, letters: &str) -> bool {
        self.peek();
        let is_next = self.text[self.at..].starts_with(letters.as_bytes());
        self.at += if is_next { letters.len() } else { 0 };
        is_next
    }
    fn takes_newer(&mut self, letters: &str) -> bool {
        let is_next = self.takes(letters);
        self.is_newer |= is_next;
        is_next
    }
    fn expect(&mut self, letters: &str, expected: &str) -> Result<()> {
        if self.takes(letters) { Ok(()) } else { Err(self.error(expected)) }
    }
    fn while_next(&mut self, is_part: impl Fn(u8) -> bool) -> &'t [u8] {
        let rest = &self.text[self.at..];
        let len = rest.iter().position(|byte| !is_part(*byte)).unwrap_or(rest.len());
        self.at += len;
        &rest[..len]
    }

    fn steps(&mut self) -> Result<Vec<Step>> {
        let mut steps = Vec::new();
        loop {
            let step = match self.peek() {
                Some(b'.') if self.text[self.at..].starts_with(LENGTH.as_bytes()) => return Ok(steps),
                Some(b'.') if self.takes("..") => Step::Within(self.selector()?),
                Some(b'.') => {
                    self.takes(".");
                    Step::To(self.selector()?)
                }
                Some(b'[') => Step::To(self.selector()?),
                _ => return Ok(steps),
            };
            steps.push(step);
        }
    }

    fn selector(&mut self) -> Result<Selector> {
        const EXPECTED: &str = "<string>, '*'";
        match self.peek() {
            Some(b'[') => {
                self.takes("[");
                let selector = self.bracket()?;
                self.expect("]", "']'")?;
                Ok(selector)
            }
            Some(b'*') => {
                self.takes("*");
                Ok(Selector::All)
            }
            Some(byte) if is_literal(byte) => {
                Ok(Selector::Names([SmallVec::from_slice(self.while_next(is_literal))].into()))
            }
            _ => Err(self.error(EXPECTED)),
        }
    }

    fn bracket(&mut self) -> Result<Selector> {
        match self.peek() {
            Some(b'*') => {
                self.takes("*");
                Ok(Selector::All)
            }
            Some(b'?') => {
                self.takes("?");
                Ok(Selector::Filter(self.filter()?))
            }
            Some(b'"' | b'\'') => {
                let mut names = SmallVec::from([self.string()?.into()]);
                while self.takes(",") {
                    names.push(self.string()?.into());
                }
                Ok(Selector::Names(names))
            }
            _ => self.places(),
        }
    }

    fn places(&mut self) -> Result<Selector> {
        const EXPECTED: &str = "'<string>[,<string>,...]', '<number>', ['start:end:steps'], '*'";
        let first = self.place()?;
        if self.takes(":") {
            let to = self.place()?;
            let by = if self.takes(":") { self.place()? } else { None };
            return match by.map_or(Ok(1), usize::try_from) {
                Ok(by @ 1..) => Ok(Selector::Range { from: first, to, by }),
                _ => Err(self.error("pos_number")),
            };
        }
        let mut places = vec![first.ok_or_else(|| self.error(EXPECTED))?];
        while self.takes(",") {
            places.push(self.place()?.ok_or_else(|| self.error("'<number>'"))?);
        }
        Ok(Selector::Places(places))
    }
    /// `None`: no number is next.
    fn place(&mut self) -> Result<Option<i64>> {
        self.peek();
        let start = self.at;
        let text = self.while_next(|byte| byte == b'-' || byte.is_ascii_digit());
        if text.is_empty() {
            return Ok(None);
        }
        match crate::text::number::parse_i64(text) {
            Some(place) => Ok(Some(place)),
            None => {
                self.at = start;
                Err(self.error("'<number>'"))
            }
        }
    }

    fn string(&mut self) -> Result<Vec<u8>> {
        let quote =
            self.peek().filter(|byte| matches!(byte, b'"' | b'\'')).ok_or_else(|| self.error("string"))?;
        let (start, mut text) = (self.at, Vec::new());
        self.at += 1;
        loop {
            text.extend_from_slice(self.while_next(|byte| byte != quote && byte != b'\\'));
            match self.text[self.at..] {
                [byte, ..] if byte == quote => {
                    self.at += 1;
                    return Ok(text);
                }
                [b'\\', escaped, ..] if escaped == quote || escaped == b'\\' => {
                    self.is_newer = true;
                    text.push(escaped);
                    self.at += 2;
                }
                _ => {
                    self.at = start;
                    return Err(self.error("string"));
                }
            }
        }
    }

    /// `&&` binds more tightly than `||`.
    fn filter(&mut self) -> Result<Filter> {
        let mut any = vec![self.all()?];
        while self.takes("||") {
            any.push(self.all()?);
        }
        Ok(if any.len() == 1 { any.remove(0) } else { Filter::Any(any) })
    }
    fn all(&mut self) -> Result<Filter> {
        let mut all = vec![self.single()?];
        while self.takes("&&") {
            all.push(self.single()?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { Filter::All(all) })
    }

    fn single(&mut self) -> Result<Filter> {
        if self.takes_newer("!") {
            return Ok(Filter::Not(Box::new(self.nested(Reader::single)?)));
        }
        if self.takes("(") {
            let filter = self.nested(Reader::filter)?;
            self.expect(")", "ge, gt, le, lt, eq, ne, re, and, or, '..'")?;
            return Ok(filter);
        }
        for (name, comparison) in [("match(", Comparison::MatchesWhole), ("search(", Comparison::Matches)] {
            if self.takes_newer(name) {
                let text = self.term()?;
                self.expect(",", "','")?;
                let pattern = self.term()?;
                return self.expect(")", "')'").map(|()| Filter::Compare(comparison, text, pattern));
            }
        }
        let left = self.term()?;
        if self.takes_newer("nin") {
            return Ok(Filter::Not(Box::new(Filter::Compare(Comparison::In, left, self.term()?))));
        }
        const WORDS: [(&str, Comparison); 8] = [
            (">=", Comparison::AtLeast),
            (">", Comparison::Above),
            ("<=", Comparison::AtMost),
            ("<", Comparison::Below),
            ("==", Comparison::Equal),
            ("!=", Comparison::Different),
            ("=~", Comparison::Matches),
            ("in", Comparison::In),
        ];
        match WORDS.into_iter().find(|(word, _)| self.takes(word)) {
            None => Ok(Filter::Exists(left)),
            Some((_, comparison)) => {
                self.is_newer |= comparison == Comparison::In;
                Ok(Filter::Compare(comparison, left, self.term()?))
            }
        }
    }
    fn nested<T>(&mut self, read: fn(&mut Self) -> Result<T>) -> Result<T> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self.error("a filter that is less deep"));
        }
        let result = read(self);
        self.depth -= 1;
        result
    }

    fn term(&mut self) -> Result<Term> {
        for (name, function) in [("length(", Term::Length as fn(_) -> _), ("count(", Term::Count)] {
            if self.takes_newer(name) {
                let of = self.nested(Reader::term)?;
                return self.expect(")", "')'").map(|()| function(Box::new(of)));
            }
        }
        match self.peek() {
            Some(from @ (b'@' | b'$')) => {
                self.at += 1;
                let steps = self.nested(Reader::steps)?;
                let term = if from == b'@' { Term::Here(steps) } else { Term::Root(steps) };
                Ok(if self.takes_newer(LENGTH) { Term::Length(Box::new(term)) } else { term })
            }
            Some(b'"' | b'\'') => Ok(Term::text(&self.string()?)),
            _ => {
                let (start, mut text) = (self.at, Vec::new());
                let value = self.literal(&mut text).ok().and_then(|()| Json::parse(&text).ok());
                let is_number = text.first().is_some_and(|byte| !byte.is_ascii_alphabetic());
                self.is_newer |= is_number && text.iter().any(|byte| b"[{eE".contains(byte));
                value.map(Term::value).ok_or_else(|| {
                    self.at = start;
                    self.error("single_filter")
                })
            }
        }
    }

    /// Appends a number, a word, an array or an object as JSON. Its strings may have single quotes.
    fn literal(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let mut depth = 0usize;
        loop {
            match self.peek() {
                Some(b'"' | b'\'') => {
                    let mut writer = Writer::default();
                    writer.string(&self.string()?);
                    out.extend(Json::from_bytes(writer.as_bytes()).to_text());
                }
                Some(sign @ (b'[' | b'{' | b']' | b'}' | b',' | b':'))
                    if depth > 0 || b"[{".contains(&sign) =>
                {
                    depth = depth + usize::from(b"[{".contains(&sign)) - usize::from(b"]}".contains(&sign));
                    out.push(sign);
                    self.at += 1;
                }
                _ => match self.while_next(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) {
                    [] => return Err(self.error("single_filter")),
                    word => out.extend([word, b" "].concat()),
                },
            }
            if depth == 0 {
                return Ok(());
            }
        }
    }
}
