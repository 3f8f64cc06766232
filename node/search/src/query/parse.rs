//! Reading a query. One parser for all dialects, with two differences: in dialect 1 a field, `-` and `~` hold for all words that follow, in
//! later ones for the next word; and only later ones have parameters, vectors, wildcards and comparisons.

use super::{Attributes, Bound, Nearest, Node, NodeKind, Parameter, Parameters, Pattern, Query};
use crate::args::{float, integer};
use crate::error::{Error, Result, shown};
use crate::language::words::{is_separator, lower};
use crate::value::geo::{Point, unit};
use crate::value::shape::Relation;
use std::collections::BTreeSet;

pub struct Options<'a> {
    pub dialect: u8,
    pub parameters: &'a Parameters,
    /// Words that are left out.
    pub stop_words: &'a BTreeSet<Vec<u8>>,
}

/// Choice: a filter that a program has made of 30,000 identifiers fits.
const BYTES_MAX: usize = 4 << 20;
const NODES_MAX: usize = 65_536;
/// Copies of parameters, of names of fields and of synonyms in a query that was read.
const COPIED_BYTES_MAX: usize = 64 << 20;
const DEPTH_MAX: usize = 64;
/// Vectors that one query may ask for.
const NEAREST_MAX: i64 = 1_000_000;

pub fn parse(text: &[u8], options: &Options<'_>) -> Result<Query> {
    if text.len() > BYTES_MAX {
        return Err(Error::new(format!("Query is longer than {BYTES_MAX} bytes")));
    }
    let mut parser = Parser { text, at: 0, near: (0, 0), depth: 0, nodes: 0, copied: 0, options };
    parser.skip();
    let root = if parser.is_at_end() { None } else { parser.or()? };
    let nearest = if parser.arrow(b'[') { Some(parser.nearest()?) } else { None };
    parser.skip();
    match parser.is_at_end() {
        true => Ok(Query { root: root.unwrap_or_else(|| Node::new(NodeKind::Empty)), nearest }),
        false => Err(parser.wrong()),
    }
}

pub(crate) fn check_parts(count: usize) -> Result<()> {
    if count > NODES_MAX { Err(Error::new(format!("Query has more than {NODES_MAX} parts"))) } else { Ok(()) }
}

pub(crate) fn check_copied(bytes: usize) -> Result<()> {
    const TOO_LARGE: Error =
        Error::text("Query is larger than 64 MiB with its parameters, fields and synonyms");
    if bytes > COPIED_BYTES_MAX { Err(TOO_LARGE) } else { Ok(()) }
}

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    /// The last word that was read: errors name it.
    near: (usize, usize),
    depth: usize,
    nodes: usize,
    copied: usize,
    options: &'a Options<'a>,
}

/// Punctuation that means something. The rest separates words.
const SPECIAL: &[u8] = b"\"()|-~*%@:{}[]$;";

/// A part of a query; `None`: it was of stop words only.
type Part = Result<Option<Node>>;

impl<'a> Parser<'a> {
    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }
    fn is_at_end(&self) -> bool {
        self.at >= self.text.len()
    }
    fn take(&mut self, word: &[u8]) -> bool {
        let is_it = self.text[self.at..].starts_with(word);
        self.at += if is_it { word.len() } else { 0 };
        is_it
    }
    /// As [`Parser::take`], past spaces.
    fn next_is(&mut self, word: &[u8]) -> bool {
        self.skip_spaces();
        self.take(word)
    }
    fn skip_spaces(&mut self) {
        while self.peek().is_some_and(|byte| byte.is_ascii_whitespace()) {
            self.at += 1;
        }
    }
    /// Goes past what separates words and means nothing.
    fn skip(&mut self) {
        let is_skipped = |byte: u8| is_separator(byte) && !SPECIAL.contains(&byte);
        let is_stop = |rest: &[u8]| rest.starts_with(b"=>") || rest.starts_with(b"''");
        while self.peek().is_some_and(is_skipped) && !is_stop(&self.text[self.at..]) {
            self.at += 1;
        }
    }
    /// Reads `=>` and a bracket, if they come next.
    fn arrow(&mut self, bracket: u8) -> bool {
        let start = self.at;
        let is_it = self.next_is(b"=>") && self.next_is(&[bracket]);
        self.at = if is_it { self.at } else { start };
        is_it
    }
    fn has_later(&self) -> bool {
        self.options.dialect >= 2
    }

    fn wrong(&self) -> Error {
        let (start, end) = self.near;
        let offset = if self.is_at_end() { start } else { self.at };
        Error::new(format!("Syntax error at offset {offset} near {}", shown(&self.text[start..end])))
    }
    fn node(&mut self, kind: NodeKind) -> Result<Node> {
        self.nodes += 1;
        check_parts(self.nodes).map(|()| Node::new(kind))
    }

    /// Comes before so many bytes are copied into the query.
    fn copy(&mut self, bytes: usize) -> Result<()> {
        self.copied = self.copied.saturating_add(bytes);
        check_copied(self.copied)
    }

    fn or(&mut self) -> Part {
        let mut left = self.and()?;
        while self.take(b"|") {
            let right = self.and()?;
            left = self.join(left, right, NodeKind::Or)?;
        }
        Ok(left)
    }

    fn and(&mut self) -> Part {
        let (mut left, mut count) = (None, 0);
        loop {
            self.skip();
            let is_over = matches!(self.peek(), None | Some(b')' | b'|'));
            if is_over || self.text[self.at..].starts_with(b"=>") {
                break;
            }
            let right = self.item()?;
            left = self.join(left, right, NodeKind::And)?;
            count += 1;
        }
        if count == 0 { Err(self.wrong()) } else { Ok(left) }
    }

    /// Adds a part to those before, which stay one node as long as nothing is said of them as a whole.
    fn join(&mut self, left: Option<Node>, right: Option<Node>, make: fn(Vec<Node>) -> NodeKind) -> Part {
        let (mut left, right) = match (left, right) {
            (Some(left), Some(right)) => (left, right),
            (left, right) => return Ok(left.or(right)),
        };
        let is_same = std::mem::discriminant(&left.kind) == std::mem::discriminant(&make(Vec::new()));
        if is_same
            && left.is_plain()
            && let NodeKind::And(nodes) | NodeKind::Or(nodes) = &mut left.kind
        {
            nodes.push(right);
            return Ok(Some(left));
        }
        self.node(make(vec![left, right])).map(Some)
    }

    fn item(&mut self) -> Part {
        if self.depth == DEPTH_MAX {
            return Err(Error::text("Query is nested too deeply"));
        }
        self.depth += 1;
        let mut part = self.bare_item()?;
        self.depth -= 1;
        if self.arrow(b'{') {
            let attributes = self.attributes(Attributes::default())?;
            if let Some(node) = &mut part {
                node.attributes = attributes;
            }
        }
        Ok(part)
    }

    fn bare_item(&mut self) -> Part {
        let has_later = self.has_later();
        match self.peek() {
            Some(b'(') => {
                self.at += 1;
                let inner = self.or()?;
                if self.take(b")") { Ok(inner) } else { Err(self.wrong()) }
            }
            Some(b'"') => self.phrase(),
            Some(b'\'') if has_later && self.take(b"''") => {
                self.node(NodeKind::Word { word: Vec::new(), expansions: Vec::new() }).map(Some)
            }
            Some(sign @ (b'-' | b'~')) => {
                self.at += 1;
                let Some(node) = self.operand(true)? else { return Ok(None) };
                let node = Box::new(node);
                self.node(if sign == b'-' { NodeKind::Not(node) } else { NodeKind::Maybe(node) }).map(Some)
            }
            Some(b'@') => self.field(),
            Some(b'%') => self.fuzzy(),
            Some(b'$') if has_later => {
                let word = self.parameter()?.value;
                self.word_node(&word)
            }
            Some(b'*') => {
                self.at += 1;
                if self.peek().is_none_or(is_separator) {
                    if self.depth > 1 && !has_later {
                        return Err(self.wrong());
                    }
                    return self.node(NodeKind::All).map(Some);
                }
                let word = lower(&self.word()?);
                let pattern = if self.take(b"*") { Pattern::Infix(word) } else { Pattern::Suffix(word) };
                self.node(NodeKind::Pattern(pattern)).map(Some)
            }
            _ if has_later && self.take(b"w'") => {
                let pattern = lower(&self.quoted(b'\'')?);
                self.node(NodeKind::Pattern(Pattern::Wildcard(pattern))).map(Some)
            }
            _ if has_later && self.take(b"ismissing(") => {
                if !self.next_is(b"@") {
                    return Err(self.wrong());
                }
                let field = self.word()?;
                if !self.next_is(b")") {
                    return Err(self.wrong());
                }
                self.node(NodeKind::Missing { field }).map(Some)
            }
            _ => {
                let word = self.word()?;
                if !self.take(b"*") {
                    return self.word_node(&word);
                }
                // Of a single letter there are too many.
                let is_long = word.len() > 1;
                let kind =
                    if is_long { NodeKind::Pattern(Pattern::Prefix(lower(&word))) } else { NodeKind::Empty };
                self.node(kind).map(Some)
            }
        }
    }

    fn word_node(&mut self, word: &[u8]) -> Part {
        let word = lower(word);
        if self.options.stop_words.contains(&word) {
            return Ok(None);
        }
        self.node(NodeKind::Word { word, expansions: Vec::new() }).map(Some)
    }

    /// A word as it stands, without the backslashes that make punctuation part of it.
    fn word(&mut self) -> Result<Vec<u8>> {
        let (start, mut word) = (self.at, Vec::new());
        while let Some(byte) = self.peek().filter(|byte| !is_separator(*byte)) {
            self.at += 1;
            match self.peek() {
                Some(next) if byte == b'\\' => {
                    word.push(next);
                    self.at += 1;
                }
                _ => word.push(byte),
            }
        }
        if word.is_empty() {
            return Err(self.wrong());
        }
        self.near = (start, self.at);
        Ok(word)
    }

    /// What `-`, `~` and a field are said of. `has_fields`: words of fields belong to those that follow.
    fn operand(&mut self, has_fields: bool) -> Part {
        self.skip();
        let mut node = self.item()?;
        let is_word = matches!(&node, Some(Node { kind: NodeKind::Word { .. }, .. }) | None);
        while is_word && !self.has_later() {
            self.skip();
            let next = self.peek().unwrap_or(b')');
            if is_separator(next) && !(has_fields && next == b'@') {
                break;
            }
            let next = self.item()?;
            node = self.join(node, next, NodeKind::And)?;
        }
        Ok(node)
    }

    fn phrase(&mut self) -> Part {
        let start = self.at;
        self.at += 1;
        let text = self.quoted(b'"')?;
        self.near = (start + 1, self.at - 1);
        let mut words = Vec::new();
        // What is escaped stays escaped up to here.
        crate::language::words::split(&text, &mut |word| words.push(word.text));
        self.nodes += words.len();
        let is_empty = words.is_empty();
        words.retain(|word| !self.options.stop_words.contains(word));
        match words.len() {
            0 if is_empty => self.node(NodeKind::Word { word: Vec::new(), expansions: Vec::new() }).map(Some),
            0 => Ok(None),
            _ => self.node(NodeKind::Phrase(words)).map(Some),
        }
    }

    /// Up to a quotation mark; a backslash and what it stands before are kept.
    fn quoted(&mut self, mark: u8) -> Result<Vec<u8>> {
        let mut text = Vec::new();
        while let Some(byte) = self.peek() {
            self.at += 1;
            if byte == mark {
                return Ok(text);
            }
            text.push(byte);
            if let Some(next) = self.peek().filter(|_| byte == b'\\') {
                text.push(next);
                self.at += 1;
            }
        }
        Err(self.wrong())
    }

    fn fuzzy(&mut self) -> Part {
        let marks = self.text[self.at..].iter().take_while(|byte| **byte == b'%').count();
        let distance = marks.min(3);
        self.at += distance;
        let word = lower(&self.word()?);
        match self.take(&b"%%%"[..distance]) {
            true => self.node(NodeKind::Pattern(Pattern::Fuzzy(word, distance))).map(Some),
            false => Err(self.wrong()),
        }
    }

    fn parameter(&mut self) -> Result<Parameter> {
        self.skip_spaces();
        if !self.take(b"$") {
            return Err(self.wrong());
        }
        let name = self.word()?;
        match self.options.parameters.get(&name) {
            Some(value) => self.copy(value.len()).map(|()| Parameter { name, value: value.clone() }),
            None => Err(Error::new(format!("No such parameter `{}`", shown(&name)))),
        }
    }

    /// `@name` or `@a|b`, and what is said of it.
    fn field(&mut self) -> Part {
        self.at += 1;
        let mut names = vec![self.word()?];
        while self.take(b"|") {
            names.push(self.word()?);
        }
        if self.has_later()
            && names.len() == 1
            && let Some(node) = self.comparison(&names[0])?
        {
            return Ok(Some(node));
        }
        if !self.next_is(b":") {
            return Err(self.wrong());
        }
        self.skip_spaces();
        let field = names[0].clone();
        match self.peek() {
            Some(b'{') => {
                self.at += 1;
                let tags = self.tags()?;
                self.node(NodeKind::Tags { field, tags }).map(Some)
            }
            Some(b'[') => {
                self.at += 1;
                self.brackets(field).map(Some)
            }
            _ => {
                let mut node = self.operand(false)?;
                if self.has_later() && node.as_ref().is_some_and(|node| !node.is_text()) {
                    return Err(self.wrong());
                }
                self.copy(node.as_ref().map_or(0, |node| node.bytes_with_fields(&names)))?;
                node.iter_mut().for_each(|node| node.set_fields(&names));
                Ok(node)
            }
        }
    }

    /// `@n >= 5` and its kin.
    fn comparison(&mut self, field: &[u8]) -> Result<Option<Node>> {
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
        let text = match text.strip_prefix(b"$") {
            Some(name) if self.has_later() => {
                let value = self.options.parameters.get(name);
                value.ok_or_else(|| Error::new(format!("No such parameter `{}`", shown(name))))?
            }
            _ => text,
        };
        self.copy(text.len())?;
        float(text).filter(|number| !number.is_nan()).ok_or_else(|| self.wrong())
    }

    /// Tags between braces. Only `|`, `}`, `*`, quotation marks and `$` mean something there, unless they are escaped.
    fn tags(&mut self) -> Result<Vec<Pattern>> {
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
        if self.has_later() {
            if self.take(b"w'") {
                return self.quoted(b'\'').map(Pattern::Wildcard);
            }
            if self.take(b"\"") {
                let text = self.quoted(b'"')?;
                return Ok(Pattern::Exact(unescaped(&text)));
            }
            if self.peek() == Some(b'$') {
                let value = self.parameter()?.value;
                return Ok(if self.take(b"*") { Pattern::Prefix(value) } else { Pattern::Exact(value) });
            }
        }
        let is_suffix = self.take(b"*");
        let (start, mut tag, mut is_after_space) = (self.at, Vec::new(), false);
        while let Some(byte) = self.peek().filter(|byte| !b"|}*".contains(byte)) {
            self.at += 1;
            if byte.is_ascii_whitespace() {
                is_after_space = true;
                continue;
            }
            if std::mem::take(&mut is_after_space) {
                tag.push(b' ');
            }
            let escaped = self.peek().filter(|_| byte == b'\\');
            self.at += escaped.is_some() as usize;
            tag.push(escaped.unwrap_or(byte));
        }
        self.near = (start, self.at);
        if tag.is_empty() {
            return Err(self.wrong());
        }
        let is_prefix = self.take(b"*");
        Ok(match (is_prefix, is_suffix) {
            (true, true) => Pattern::Infix(tag),
            (true, false) => Pattern::Prefix(tag),
            (false, true) => Pattern::Suffix(tag),
            (false, false) => Pattern::Exact(tag),
        })
    }

    /// Words up to the end of brackets.
    fn words_to(&mut self, end: u8) -> Result<Vec<&'a [u8]>> {
        let text = self.text;
        let start = self.at;
        let len = text[start..].iter().position(|byte| *byte == end).ok_or_else(|| self.wrong())?;
        self.at += len + 1;
        let is_between = |byte: &u8| byte.is_ascii_whitespace() || *byte == b',';
        Ok(text[start..start + len].split(is_between).filter(|word| !word.is_empty()).collect())
    }
    fn wrong_word(&mut self, word: &[u8]) -> Error {
        let start = word.as_ptr().addr() - self.text.as_ptr().addr();
        self.near = (start, start + word.len());
        self.at = start;
        self.wrong()
    }

    /// `[1 (5]`, `[longitude latitude radius unit]` or `[VECTOR_RANGE distance $vector]`.
    fn brackets(&mut self, field: Vec<u8>) -> Result<Node> {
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
            [longitude, latitude, radius, name] => {
                let point = Point::new(self.number(longitude)?, self.number(latitude)?);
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
            [one] => {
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
    fn bound(&mut self, word: &'a [u8]) -> Result<Bound> {
        let number = word.strip_prefix(b"(").unwrap_or(word);
        match self.number(number) {
            Ok(of) => Ok(Bound { number: of, is_inclusive: number.len() == word.len() }),
            Err(_) if !number.starts_with(b"$") => Err(self.wrong_word(number)),
            Err(error) => Err(error),
        }
    }
    fn parameter_named(&mut self, word: &[u8]) -> Result<Parameter> {
        let Some(name) = word.strip_prefix(b"$") else { return Err(self.wrong_word(word)) };
        match self.options.parameters.get(name) {
            Some(value) => {
                self.copy(value.len()).map(|()| Parameter { name: name.to_vec(), value: value.clone() })
            }
            None => Err(Error::new(format!("No such parameter `{}`", shown(name)))),
        }
    }

    /// What stands behind `=>[`: `KNN 10 @field $vector AS name]`.
    fn nearest(&mut self) -> Result<Nearest> {
        if !self.has_later() {
            return Err(self.wrong());
        }
        let words = self.words_to(b']')?;
        let [kind, count, field, vector, options @ ..] = &words[..] else { return Err(self.wrong()) };
        let Some(field) = field.strip_prefix(b"@").filter(|_| kind.eq_ignore_ascii_case(b"KNN")) else {
            return Err(self.wrong_word(kind));
        };
        let count = integer(&self.value(count)?).filter(|count| (0..=NEAREST_MAX).contains(count));
        let count = count.ok_or(Error::text("Error parsing vector similarity query: invalid K"))? as usize;
        let vector = self.parameter_named(vector)?;
        let mut attributes = Attributes::default();
        for option in options.chunks(2) {
            let [name, value] = option else { return Err(self.wrong_word(option[0])) };
            let name = if name.eq_ignore_ascii_case(b"AS") { b"yield_distance_as" } else { *name };
            attributes.set(name, &self.value(value)?)?;
        }
        if self.arrow(b'{') {
            attributes = self.attributes(attributes)?;
        }
        let Attributes { distance_as, effort, compares_all, .. } = attributes;
        let distance_as = distance_as.unwrap_or_else(|| [b"__", field, b"_score"].concat());
        Ok(Nearest { count, field: field.to_vec(), vector, distance_as, effort, compares_all })
    }

    /// A word, or the parameter that it names.
    fn value(&mut self, word: &[u8]) -> Result<Vec<u8>> {
        Ok(if word.starts_with(b"$") { self.parameter_named(word)?.value } else { word.to_vec() })
    }

    /// Adds `$weight: 2; $slop: 1}` to attributes.
    fn attributes(&mut self, mut attributes: Attributes) -> Result<Attributes> {
        while !self.next_is(b"}") {
            if !self.take(b"$") {
                return Err(self.wrong());
            }
            let name = self.word()?;
            if !self.next_is(b":") {
                return Err(self.wrong());
            }
            self.skip_spaces();
            let rest = &self.text[self.at..];
            let len = rest.iter().position(|byte| b";}".contains(byte)).ok_or_else(|| self.wrong())?;
            let text = rest[..len].trim_ascii();
            self.at += len;
            self.take(b";");
            attributes.set(&name, &self.value(text)?)?;
        }
        Ok(attributes)
    }
}

fn unescaped(text: &[u8]) -> Vec<u8> {
    let (mut out, mut bytes) = (Vec::with_capacity(text.len()), text.iter());
    while let Some(byte) = bytes.next() {
        out.push(if *byte == b'\\' { *bytes.next().unwrap_or(byte) } else { *byte });
    }
    out
}

impl Attributes {
    fn set(&mut self, name: &[u8], value: &[u8]) -> Result<()> {
        let name = name.to_ascii_lowercase();
        let wrong = || Error::new(format!("Invalid value ({}) for `{}`", shown(value), shown(&name)));
        let flag = || match value.to_ascii_lowercase().as_slice() {
            b"true" | b"1" => Ok(true),
            b"false" | b"0" => Ok(false),
            _ => Err(wrong()),
        };
        match name.as_slice() {
            b"weight" => {
                // `-0` passes the check, and would make scores of `-0`.
                self.weight = Some(float(value).filter(|weight| *weight >= 0.0).ok_or_else(wrong)?.abs());
            }
            b"slop" => {
                let slop = integer(value).filter(|slop| *slop >= -1).ok_or_else(wrong)?;
                self.slop = u32::try_from(slop).ok();
            }
            b"inorder" => self.in_order = Some(flag()?),
            b"phonetic" => self.is_phonetic = Some(flag()?),
            b"yield_distance_as" => self.distance_as = Some(value.to_vec()),
            b"ef_runtime" | b"search_window_size" => {
                self.effort =
                    Some(integer(value).filter(|effort| *effort > 0).ok_or_else(wrong)?.min(NEAREST_MAX)
                        as usize);
            }
            b"hybrid_policy" => self.compares_all = value.eq_ignore_ascii_case(b"ADHOC_BF"),
            // They tune ways of searching that are not used here.
            b"epsilon"
            | b"batch_size"
            | b"shard_k_ratio"
            | b"use_search_history"
            | b"search_buffer_capacity" => {}
            _ => return Err(Error::new(format!("Invalid attribute {}", shown(&name)))),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::document::Stems;
    use crate::query::expand::expand;
    use crate::query::explain::explain;
    use crate::schema::Schema;

    fn explained(text: &str, dialect: u8) -> String {
        let args = "SCHEMA t TEXT b TEXT g TAG n NUMERIC loc GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
        let args: Vec<&[u8]> = args.split(' ').map(str::as_bytes).collect();
        let schema = Schema::parse(&args).expect("right");
        let parameters = Parameters::from([(b"q".to_vec(), b"value".to_vec())]);
        let options = Options { dialect, parameters: &parameters, stop_words: &schema.stop_words };
        match parse(text.as_bytes(), &options) {
            Ok(mut query) => {
                expand(&mut query.root, &schema, &Stems::of(schema.language), &Default::default());
                let text = explain(&query, &schema).replace("(expanded)", "");
                text.split_whitespace().collect::<Vec<_>>().join(" ")
            }
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn trees_are_those_of_redisearch() {
        for (text, tree) in [
            ("hello 10", "INTERSECT { UNION { hello +hello } 10 }"),
            ("running", "UNION { running +run run }"),
            ("a1 b1 | c1", "UNION { INTERSECT { UNION { a1 +a1 } UNION { b1 +b1 } } UNION { c1 +c1 } }"),
            ("10 (11 12)", "INTERSECT { 10 INTERSECT { 11 12 } }"),
            ("(10 11) 12", "INTERSECT { 10 11 12 }"),
            ("(10|11)|12", "UNION { 10 11 12 }"),
            ("10 | (11|12)", "UNION { 10 UNION { 11 12 } }"),
            ("@t:10 11", "INTERSECT { @t:10 11 }"),
            ("@t|b:10", "@t|b:10"),
            ("@nosuch:10", "@NULL:10"),
            ("-a1 10", "INTERSECT { NOT{ a1 } 10 }"),
            ("10-a1", "INTERSECT { 10 NOT{ a1 } }"),
            ("-@t:a1", "NOT{ @t:a1 }"),
            ("~(10 11)", "OPTIONAL{ INTERSECT { 10 11 } }"),
            ("the 10", "10"),
            ("the", "<empty>"),
            ("", "<empty>"),
            ("*", "<WILDCARD>"),
            ("*foo bar*", "INTERSECT { SUFFIX{*foo} PREFIX{bar*} }"),
            ("*foo*", "INFIX{*foo*}"),
            ("%%foo%%", "FUZZY{foo}"),
            ("w'he*'", "WILDCARD{he*}"),
            ("\"Running foxes\"", "EXACT { running foxes }"),
            ("@n:[1 (5]", "NUMERIC {1.000000 <= @n < 5.000000}"),
            ("@n:[-inf,+inf]", "NUMERIC {-inf <= @n <= inf}"),
            ("@n>=5", "NUMERIC {5.000000 <= @n <= inf}"),
            ("@n != 5 10", "INTERSECT { NOT{ NUMERIC {5.000000 <= @n <= 5.000000} } 10 }"),
            ("@g:{ foo bar | ba\\}z* | *x }", "TAG:@g { foo bar PREFIX{ba}z*} SUFFIX{*x} }"),
            ("@loc:[1 2 3 km]", "GEO loc:{1.000000,2.000000 --> 3.000000 km}"),
            ("$q", "UNION { value +valu valu }"),
            ("(10 11)=>{$slop:2;$inorder:true}", "INTERSECT { 10 11 } => { $slop: 2; $inorder: true; }"),
            (
                "10 => [KNN 2 @v $q AS d]",
                "VECTOR { 10 } => {K=2 nearest vectors to `$q` in vector index associated with field @v, yields distance as `d`}",
            ),
        ] {
            assert_eq!(explained(text, 2), tree, "{text}");
        }
    }

    #[test]
    fn in_the_first_dialect_signs_and_fields_hold_for_all_words_that_follow() {
        for (text, tree) in [
            ("-a1 b1", "NOT{ INTERSECT { a1 b1 } }"),
            ("@t:10 11 (12 13) 14", "INTERSECT { @t:INTERSECT { @t:10 @t:11 } INTERSECT { 12 13 } 14 }"),
            ("-a1 @t:b1 c1", "NOT{ INTERSECT { a1 @t:INTERSECT { @t:b1 @t:c1 } } }"),
            ("@t:10 @b:11", "INTERSECT { @t:10 @b:11 }"),
        ] {
            assert_eq!(explained(text, 1), tree, "{text}");
        }
    }

    #[test]
    fn what_is_wrong_is_told() {
        for (text, error) in [
            ("(hello", "Syntax error at offset 1 near hello"),
            ("hello)", "Syntax error at offset 5 near hello"),
            ("@n:[a b]", "Syntax error at offset 4 near a"),
            ("$z", "No such parameter `z`"),
            ("@loc:[1 2 3 xx]", "Invalid GeoFilter unit"),
            ("a1=>{$foo:1}", "Invalid attribute foo"),
            ("a1=>{$weight:-1}", "Invalid value (-1) for `weight`"),
            ("a1||b1", "Syntax error at offset 3 near a1"),
            ("foo:bar", "Syntax error at offset 3 near foo"),
        ] {
            assert_eq!(explained(text, 2), error, "{text}");
        }
        assert_eq!(explained(&"(".repeat(1000), 2), "Query is nested too deeply");
        assert_eq!(explained(&"-".repeat(10_000), 2), "Query is nested too deeply");
        assert!(explained(&"a1 | ".repeat(70_000), 2).starts_with("Query has more than 65536 parts"));
    }
}
