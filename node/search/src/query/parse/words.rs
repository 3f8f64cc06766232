//! The parts of a query that are about text: words, phrases and patterns.

use super::{Parser, Part, unescaped};
use crate::error::Result;
use crate::language::words::{is_separator, lower, split};
use crate::query::{NodeKind, Pattern};

impl<'a> Parser<'a> {
    pub(super) fn words(&mut self) -> Part {
        let has_later = self.has_later();
        let kind = match &self.text[self.at..] {
            [b'"', ..] => self.phrase()?,
            [b'%', ..] => Some(self.fuzzy()?),
            [b'*', rest @ ..] if !self.begins_term(rest) => {
                self.at += 1;
                if self.depth > 1 && !has_later {
                    return Err(self.wrong());
                }
                Some(NodeKind::All)
            }
            _ if has_later && self.take(b"''") => Some(word(Vec::new())),
            _ if has_later && self.take(b"w'") => {
                Some(NodeKind::Pattern(Pattern::Wildcard(lower(&self.wildcard()?))))
            }
            _ => match self.with_stars(|parser| parser.term().map(|term| lower(&term)))? {
                Pattern::Exact(text) => (!self.options.stop_words.contains(&text)).then(|| word(text)),
                pattern => Some(NodeKind::Pattern(pattern)),
            },
        };
        kind.map(|kind| self.node(kind)).transpose()
    }

    /// Whether a word comes next that is no prefix and no stop word.
    pub(super) fn is_at_plain_word(&mut self) -> bool {
        let before = (self.at, self.near);
        let is_plain = self.begins_term(&self.text[self.at..])
            && self.term().is_ok_and(|term| !self.options.stop_words.contains(&lower(&term)))
            && self.peek() != Some(b'*');
        (self.at, self.near) = before;
        is_plain
    }

    fn begins_term(&self, text: &[u8]) -> bool {
        match text.first() {
            Some(b'$' | b'"') => self.has_later(),
            Some(b'-') => negative_number(text).is_some(),
            next => next.is_some_and(|byte| !is_separator(*byte)),
        }
    }

    /// The negative number that comes next. Its minus is a sign, and does not mean NOT.
    pub(super) fn negative_number(&self) -> Option<&'a [u8]> {
        negative_number(&self.text[self.at..])
    }

    /// A word, a negative number, a parameter, or text in quotation marks.
    fn term(&mut self) -> Result<Vec<u8>> {
        if let Some(number) = self.negative_number() {
            self.near = (self.at, self.at + number.len());
            self.at += number.len();
            return Ok(number.to_vec());
        }
        match self.peek() {
            Some(b'$') if self.has_later() => self.parameter_text(),
            _ if self.has_later() && self.take(b"\"") => Ok(unescaped(&self.quoted(b'"')?)),
            _ => self.word(),
        }
    }

    /// What `read` reads, with the stars before and behind it.
    pub(super) fn with_stars(&mut self, read: fn(&mut Self) -> Result<Vec<u8>>) -> Result<Pattern> {
        let (is_suffix, text) = (self.take(b"*"), read(self)?);
        Ok(match (is_suffix, self.take(b"*")) {
            (true, true) => Pattern::Infix(text),
            (true, false) => Pattern::Suffix(text),
            (false, true) => Pattern::Prefix(text),
            (false, false) => Pattern::Exact(text),
        })
    }

    /// What stands behind `w'`.
    pub(super) fn wildcard(&mut self) -> Result<Vec<u8>> {
        let text = self.quoted(b'\'')?;
        match text.strip_prefix(b"$").filter(|name| self.options.parameters.contains_key(*name)) {
            Some(name) => Ok(self.look_up(name)?.value),
            None => Ok(text),
        }
    }

    /// `None`: it has only stop words.
    fn phrase(&mut self) -> Result<Option<NodeKind>> {
        self.at += 1;
        let (start, text, mut words) = (self.at, self.quoted(b'"')?, Vec::new());
        self.near = (start, self.at - 1);
        if self.has_later() && self.take(b"*") {
            return Ok(Some(NodeKind::Pattern(Pattern::Prefix(lower(&unescaped(&text))))));
        }
        // What is escaped stays escaped up to here.
        split(&text, &mut |word| words.push(word.text));
        self.nodes += words.len();
        if words.is_empty() {
            return Ok(Some(word(Vec::new())));
        }
        words.retain(|word| !self.options.stop_words.contains(word));
        Ok((!words.is_empty()).then_some(NodeKind::Phrase(words)))
    }

    fn fuzzy(&mut self) -> Result<NodeKind> {
        let distance = self.text[self.at..].iter().take(3).take_while(|byte| **byte == b'%').count();
        self.at += distance;
        let word = lower(&self.term()?);
        match self.take(&b"%%%"[..distance]) {
            true => Ok(NodeKind::Pattern(Pattern::Fuzzy(word, distance))),
            false => Err(self.wrong()),
        }
    }
}

fn word(word: Vec<u8>) -> NodeKind {
    NodeKind::Word { word, expansions: Vec::new() }
}

fn negative_number(text: &[u8]) -> Option<&[u8]> {
    let [b'-', b'0'..=b'9', ..] = text else { return None };
    let behind_digits =
        |from: usize| from + text[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let mut len = behind_digits(1);
    if let [b'.', b'0'..=b'9', ..] = text[len..] {
        len = behind_digits(len + 1);
    }
    text.get(len).is_none_or(|next| is_separator(*next)).then(|| &text[..len])
}
