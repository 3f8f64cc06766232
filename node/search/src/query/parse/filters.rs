//! The parts of a query that are about tags, numbers, places, shapes and ranges of vectors.

use super::{Parser, check_parts, unescaped};
use crate::args::float;
use crate::error::{Error, Result};
use crate::query::{Bound, Node, NodeKind, Pattern};
use crate::value::geo::{Point, unit};
use crate::value::shape::Relation;

impl<'a> Parser<'a> {
    /// `@n >= 5` and its kin.
    pub(super) fn comparison(&mut self, field: &[u8]) -> Result<Option<Node>> {
        self.skip_spaces();
        let operators: [&[u8]; 6] = [b"==", b"!=", b">=", b"<=", b">", b"<"];
        let Some(operator) = operators.into_iter().find(|operator| self.take(operator)) else {
            return Ok(None);
        };
        let rest = &self.text[self.at..];
        let spaces = rest.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        let is_part = |byte: &&u8| !b"|)=".contains(byte) && !byte.is_ascii_whitespace();
        let len = rest[spaces..].iter().take_while(is_part).count();
        let text = &rest[spaces..spaces + len];
        self.near = (self.at + spaces, self.at + spaces + len);
        let number = self.number(text)?;
        self.at += spaces + len;
        let (all, exactly) = ((f64::NEG_INFINITY, f64::INFINITY), Bound::new(number));
        let without = Bound { number, is_inclusive: false };
        let (low, high) = match operator {
            b"==" | b"!=" => (exactly, exactly),
            b">=" => (exactly, Bound::new(all.1)),
            b"<=" => (Bound::new(all.0), exactly),
            b">" => (without, Bound::new(all.1)),
            _ => (Bound::new(all.0), without),
        };
        let node = self.node(NodeKind::Range { field: field.to_vec(), low, high })?;
        match operator {
            b"!=" => self.node(NodeKind::Not(Box::new(node))).map(Some),
            _ => Ok(Some(node)),
        }
    }

    fn number(&mut self, text: &[u8]) -> Result<f64> {
        let number = match text {
            [b'$', name @ ..] | [b'+', b'$', name @ ..] if self.has_later() => {
                float(&self.look_up(name)?.value)
            }
            [b'-', b'$', name @ ..] if self.has_later() => float(&self.look_up(name)?.value).map(|of| -of),
            _ => float(text),
        };
        number.filter(|number| !number.is_nan()).ok_or_else(|| self.wrong())
    }

    /// Tags between braces. Only `|`, `}`, `*`, quotation marks and `$` mean something there, unless they are escaped.
    pub(super) fn tags(&mut self) -> Result<Vec<Pattern>> {
        let mut tags = Vec::new();
        loop {
            self.skip_spaces();
            tags.push(self.tag()?);
            self.nodes += 1;
            check_parts(self.nodes)?;
            self.skip_spaces();
            match self.peek() {
                Some(b'|') => self.at += 1,
                Some(b'}') => {
                    self.at += 1;
                    return Ok(tags);
                }
                _ => return Err(self.wrong()),
            }
        }
    }

    fn tag(&mut self) -> Result<Pattern> {
        match self.has_later() && self.take(b"w'") {
            true => self.wildcard().map(Pattern::Wildcard),
            false => self.with_stars(Self::tag_text),
        }
    }

    fn tag_text(&mut self) -> Result<Vec<u8>> {
        if self.has_later() && self.take(b"\"") {
            return Ok(unescaped(&self.quoted(b'"')?));
        }
        if self.has_later() && self.take(b"''") {
            return Ok(Vec::new());
        }
        let (start, mut tag, mut is_after_space) = (self.at, Vec::new(), false);
        while let Some(byte) = self.peek().filter(|byte| !b"|}*".contains(byte)) {
            if byte.is_ascii_whitespace() {
                (self.at, is_after_space) = (self.at + 1, true);
                continue;
            }
            let begins_word = is_after_space || self.at == start;
            tag.extend(std::mem::take(&mut is_after_space).then_some(b' '));
            if byte == b'$' && begins_word && self.has_later() {
                tag.extend(self.parameter_text()?);
                continue;
            }
            self.at += 1;
            let escaped = self.peek().filter(|_| byte == b'\\');
            self.at += escaped.is_some() as usize;
            tag.push(escaped.unwrap_or(byte));
        }
        self.near = (start, self.at);
        if self.text[start..self.at].trim_ascii().is_empty() { Err(self.wrong()) } else { Ok(tag) }
    }

    /// `[1 (5]`, `[longitude latitude radius unit]` or `[VECTOR_RANGE distance $vector]`.
    pub(super) fn brackets(&mut self, field: Vec<u8>) -> Result<Node> {
        let words = self.words_to(b']')?;
        let kind = match words[..] {
            [kind, distance, name] if kind.eq_ignore_ascii_case(b"VECTOR_RANGE") && self.has_later() => {
                let distance = self.number(distance)?;
                if distance < 0.0 {
                    let text = "Error parsing vector similarity query: negative radius";
                    return Err(Error::new(format!("{text} ({distance}) given in a range query")));
                }
                NodeKind::WithinDistance { field, distance, vector: self.parameter_named(name)? }
            }
            [b"(", low, b"(", high] => {
                NodeKind::Range { field, low: self.open_bound(low)?, high: self.open_bound(high)? }
            }
            [longitude, latitude, radius, name] => {
                let point = Point::anywhere(self.number(longitude)?, self.number(latitude)?);
                let point = point.ok_or(Error::text("Invalid GeoFilter lat/lon"))?;
                let name = self.value(name)?;
                let metres = unit(&name).ok_or(Error::text("Invalid GeoFilter unit"))?;
                let radius = self.number(radius)?;
                if radius <= 0.0 {
                    return Err(Error::text("Invalid GeoFilter radius"));
                }
                NodeKind::Near { field, point, radius: radius * metres, unit: name }
            }
            [name, shape] if let Some(relation) = Relation::named(name).filter(|_| self.has_later()) => {
                NodeKind::Shape { field, relation, shape: self.parameter_named(shape)? }
            }
            [b"(", low, high] => {
                NodeKind::Range { field, low: self.open_bound(low)?, high: self.bound(high)? }
            }
            [low, b"(", high] => {
                NodeKind::Range { field, low: self.bound(low)?, high: self.open_bound(high)? }
            }
            [one] if !one.starts_with(b"(") => {
                let bound = self.bound(one)?;
                NodeKind::Range { field, low: bound, high: bound }
            }
            [low, high] => {
                let (low, high) = (self.bound(low)?, self.bound(high)?);
                NodeKind::Range { field, low, high }
            }
            _ => return Err(self.wrong()),
        };
        self.node(kind)
    }
    fn open_bound(&mut self, word: &'a [u8]) -> Result<Bound> {
        Ok(Bound { is_inclusive: false, ..self.bound(word)? })
    }
    fn bound(&mut self, word: &'a [u8]) -> Result<Bound> {
        let number = word.strip_prefix(b"(").unwrap_or(word);
        match self.number(number) {
            Ok(of) => Ok(Bound { number: of, is_inclusive: number.len() == word.len() }),
            Err(_) if !number.starts_with(b"$") => Err(self.wrong_word(number)),
            Err(error) => Err(error),
        }
    }
}
