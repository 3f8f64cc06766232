//! Reading a query. `operators` joins its parts, which are `words`, `filters` on other fields, and `attributes`. Dialect 1 binds its
//! operators in another order than the later ones, and has no parameters, vectors, wildcards and comparisons.

mod attributes;
mod filters;
mod operators;
mod words;

use super::{Node, NodeKind, Parameter, Parameters, Query};
use crate::error::{Error, Result, shown};
use crate::language::words::is_separator;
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

pub fn parse(text: &[u8], options: &Options<'_>) -> Result<Query> {
    read(text, options, false)
}

/// As [`parse`], but `()` is no error and matches nothing. Frameworks send it to graphs when no word of a question is left.
pub fn parse_with_empty_groups(text: &[u8], options: &Options<'_>) -> Result<Query> {
    read(text, options, true)
}

fn read(text: &[u8], options: &Options<'_>, has_empty_groups: bool) -> Result<Query> {
    if text.len() > BYTES_MAX {
        return Err(Error::new(format!("Query is longer than {BYTES_MAX} bytes")));
    }
    let mut parser =
        Parser { text, at: 0, near: (0, 0), depth: 0, nodes: 0, copied: 0, options, has_empty_groups };
    parser.skip();
    let root = if parser.is_at_end() { None } else { parser.whole()? };
    let nearest = if parser.arrow(b'[') { Some(parser.nearest()?) } else { None };
    parser.skip();
    // Stop words find nothing by themselves, and as the filter of KNN they leave nothing out.
    let root =
        root.unwrap_or_else(|| Node::new(if nearest.is_some() { NodeKind::All } else { NodeKind::Empty }));
    match parser.is_at_end() {
        true => Ok(Query { root, nearest }),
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
    has_empty_groups: bool,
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

    fn parameter(&mut self) -> Result<Parameter> {
        self.skip_spaces();
        if !self.take(b"$") {
            return Err(self.wrong());
        }
        let name = self.word()?;
        self.look_up(&name)
    }

    /// A parameter in the place of a word or a tag. Punctuation needs no backslash there, but may have one.
    fn parameter_text(&mut self) -> Result<Vec<u8>> {
        let (mut bytes, mut text) = (self.parameter()?.value.into_iter().peekable(), Vec::new());
        while let Some(byte) = bytes.next() {
            let is_escaped =
                |next: &u8| byte == b'\\' && (next.is_ascii_punctuation() || next.is_ascii_whitespace());
            text.push(bytes.next_if(is_escaped).unwrap_or(byte));
        }
        Ok(text)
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

    fn parameter_named(&mut self, word: &[u8]) -> Result<Parameter> {
        let Some(name) = word.strip_prefix(b"$") else { return Err(self.wrong_word(word)) };
        self.look_up(name)
    }
    fn look_up(&mut self, name: &[u8]) -> Result<Parameter> {
        match self.options.parameters.get(name) {
            Some(value) => {
                self.copy(value.len()).map(|()| Parameter { name: name.to_vec(), value: value.clone() })
            }
            None => Err(Error::new(format!("No such parameter `{}`", shown(name)))),
        }
    }

    /// A word, or the parameter that it names.
    fn value(&mut self, word: &[u8]) -> Result<Vec<u8>> {
        Ok(if word.starts_with(b"$") { self.parameter_named(word)?.value } else { word.to_vec() })
    }
}

fn unescaped(text: &[u8]) -> Vec<u8> {
    let (mut out, mut bytes) = (Vec::with_capacity(text.len()), text.iter());
    while let Some(byte) = bytes.next() {
        out.push(if *byte == b'\\' { *bytes.next().unwrap_or(byte) } else { *byte });
    }
    out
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
            ("-a1|b1", "NOT{ UNION { a1 b1 } }"),
            ("-a1 (b1) -c1", "INTERSECT { NOT{ INTERSECT { a1 b1 } } NOT{ c1 } }"),
            ("~10 -a1", "OPTIONAL{ INTERSECT { 10 NOT{ a1 } } }"),
            ("@t:10|11", "@t:UNION { @t:10 @t:11 }"),
            ("@t:10 bb*", "INTERSECT { @t:10 PREFIX{bb*} }"),
            ("10|11 @g:{x}", "INTERSECT { UNION { 10 11 } TAG:@g { x } }"),
            ("10 11|12 13", "UNION { INTERSECT { 10 11 } INTERSECT { 12 13 } }"),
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
