//! Chinese has no spaces between its words, and a dictionary often divides a sentence at the wrong place. So each character of a
//! document is indexed as a word, and a word of a query is searched for as the phrase of its characters: it is found wherever it stands.
//!
//! Only queries are divided into words, with the dictionary of ICU. It is part of the binary, so the first query does not wait for it.

use crate::error::Result;
use crate::language::words::{self, Word};
use crate::query::parse::check_parts;
use crate::query::{Node, NodeKind, Pattern};
use icu_segmenter::WordSegmenter;
use std::collections::BTreeSet;

/// Characters that the dictionary divides at a time: the time for that grows with their square. Sentences are shorter.
const RUN_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Script {
    Han,
    /// Words that are split as in other languages.
    Spaced,
    Punctuation,
}

impl Script {
    fn of(letter: char) -> Script {
        match letter {
            '\u{3400}'..='\u{4dbf}'
            | '\u{4e00}'..='\u{9fff}'
            | '\u{f900}'..='\u{faff}'
            | '\u{20000}'..='\u{3ffff}' => Script::Han,
            _ if letter.is_ascii() || letter.is_alphanumeric() => Script::Spaced,
            _ => Script::Punctuation,
        }
    }
}

/// Whether it is all of Chinese characters.
pub fn is_han(word: &[u8]) -> bool {
    std::str::from_utf8(word)
        .is_ok_and(|text| !text.is_empty() && text.chars().all(|letter| Script::of(letter) == Script::Han))
}

/// Calls `each` for each Chinese character and each other word of a text, in order. Bytes that are no UTF-8 separate words.
pub fn split(text: &[u8], each: &mut dyn FnMut(Word)) {
    split_by(text, |run| run.char_indices().map(|(at, letter)| at + letter.len_utf8()).collect(), each);
}

/// `ends`: those of the words in a run of Chinese characters.
fn split_by(text: &[u8], ends: impl Fn(&str) -> Vec<usize>, each: &mut dyn FnMut(Word)) {
    let mut at = 0;
    for chunk in text.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some((script, run)) = first_run(rest) {
            let mut found = |text, start, end| each(Word { text, start: at + start, end: at + end });
            match script {
                Script::Han => {
                    let mut start = 0;
                    for end in ends(run) {
                        found(run.as_bytes()[start..end].to_vec(), start, end);
                        start = end;
                    }
                }
                Script::Spaced => {
                    words::split(run.as_bytes(), &mut |word| found(narrow(word.text), word.start, word.end))
                }
                Script::Punctuation => {}
            }
            (at, rest) = (at + run.len(), &rest[run.len()..]);
        }
        at += chunk.invalid().len();
    }
}

/// The letters of one script that a text begins with.
fn first_run(text: &str) -> Option<(Script, &str)> {
    let script = Script::of(text.chars().next()?);
    let most = if script == Script::Han { RUN_MAX } else { usize::MAX };
    let letters = text.chars().take(most).take_while(|letter| Script::of(*letter) == script);
    Some((script, &text[..letters.map(char::len_utf8).sum()]))
}

/// Chinese keyboards also write Latin letters and digits in a wide form.
fn narrow(word: Vec<u8>) -> Vec<u8> {
    const SHIFT: u32 = 'ａ' as u32 - 'a' as u32;
    let narrow = |letter: char| match letter {
        '０'..='ｚ' => char::from((letter as u32 - SHIFT) as u8),
        _ => letter,
    };
    match std::str::from_utf8(&word) {
        Ok(text) if !text.is_ascii() => text.chars().map(narrow).collect::<String>().into_bytes(),
        _ => word,
    }
}

/// Makes phrases of the Chinese words of a query, and of their synonyms.
pub fn split_query(root: &mut Node, stop_words: &BTreeSet<Vec<u8>>) -> Result<()> {
    QuerySplitter { stop_words, count: 0 }.node(root)
}

/// Whether a Chinese document has this word in another form: as several words, or with other letters.
fn is_divided(word: &[u8]) -> bool {
    if word.is_ascii() {
        return false;
    }
    let mut is_whole = false;
    split(word, &mut |part| is_whole |= part.text == word);
    !is_whole
}

struct QuerySplitter<'a> {
    stop_words: &'a BTreeSet<Vec<u8>>,
    /// Characters and other words so far.
    count: usize,
}

impl QuerySplitter<'_> {
    fn node(&mut self, node: &mut Node) -> Result<()> {
        let kind = match &mut node.kind {
            NodeKind::Word { word, expansions } => {
                // In the dictionary stems begin with `+`, and sounds with `<`.
                let synonyms = expansions.iter().filter(|form| !matches!(form.first(), Some(b'+' | b'<')));
                let forms = std::iter::once(&*word).chain(synonyms).filter(|form| is_divided(form));
                let mut all: Vec<Node> =
                    forms.map(|form| self.all_words(form).map(Node::new)).collect::<Result<_>>()?;
                if all.is_empty() {
                    return Ok(());
                }
                // Documents in other languages have the whole word.
                all.push(Node::new(node.kind.clone()));
                NodeKind::Or(all)
            }
            NodeKind::Pattern(Pattern::Prefix(word) | Pattern::Suffix(word) | Pattern::Infix(word))
                if is_han(word) =>
            {
                self.phrase(&[word])?
            }
            NodeKind::Phrase(words) if !words.iter().all(|word| word.is_ascii()) => self.phrase(words)?,
            NodeKind::And(nodes) | NodeKind::Or(nodes) => {
                return nodes.iter_mut().try_for_each(|node| self.node(node));
            }
            NodeKind::Not(node) | NodeKind::Maybe(node) => return self.node(node),
            _ => return Ok(()),
        };
        node.kind = kind;
        if let Some(fields) = node.fields.clone() {
            node.set_fields(&fields);
        }
        Ok(())
    }

    /// A document needs all words that the dictionary finds in a text.
    fn all_words(&mut self, text: &[u8]) -> Result<NodeKind> {
        let (segmenter, mut words) = (WordSegmenter::new_dictionary(Default::default()), Vec::new());
        split_by(text, |run| segmenter.segment_str(run).skip(1).collect(), &mut |word| words.push(word.text));
        let words = words.iter().filter(|word| !self.stop_words.contains(*word));
        let all: Vec<Node> = words.map(|word| self.phrase(&[word]).map(Node::new)).collect::<Result<_>>()?;
        Ok(if all.is_empty() { NodeKind::Empty } else { NodeKind::And(all) })
    }

    fn phrase(&mut self, words: &[impl AsRef<[u8]>]) -> Result<NodeKind> {
        let mut parts = Vec::new();
        words.iter().for_each(|word| split(word.as_ref(), &mut |part| parts.push(part.text)));
        parts.retain(|part| !self.stop_words.contains(part));
        self.count += parts.len();
        check_parts(self.count)?;
        Ok(if parts.is_empty() { NodeKind::Empty } else { NodeKind::Phrase(parts) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &[u8]) -> String {
        let mut words = Vec::new();
        split(text, &mut |word| words.push(String::from_utf8(word.text).unwrap()));
        words.join(" ")
    }

    #[test]
    fn characters_are_words_and_other_text_is_split_as_usual() {
        assert_eq!(words("去北京，Shoal支持。".as_bytes()), "去 北 京 shoal 支 持");
        assert_eq!(words("ＡＢＣ１２３（Red\\-bike）".as_bytes()), "abc123 red-bike");
        assert_eq!(words(&["数x".as_bytes(), b"\xff", "y同".as_bytes()].concat()), "数 x y 同");
        assert_eq!(words("北".repeat(1000).as_bytes()), ["北"; 1000].join(" "));
    }
}
