//! Chinese has no spaces between its words. They are found with the dictionary of ICU, which is part of the binary and is not loaded.

use crate::error::{Error, Result};
use crate::query::parse::NODES_MAX;
use crate::query::{Node, NodeKind};
use crate::words::{self, Word};
use icu_segmenter::{WordSegmenter, WordSegmenterBorrowed};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Characters that are split at a time: the time for a run grows with its square. Sentences are shorter.
const RUN_MAX: usize = 256;

static SEGMENTER: LazyLock<WordSegmenterBorrowed<'static>> =
    LazyLock::new(|| WordSegmenter::new_dictionary(Default::default()));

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

/// Calls `each` for each word of a text, in order. Bytes that are no UTF-8 separate words.
pub fn split(text: &[u8], each: &mut dyn FnMut(Word)) {
    let mut at = 0;
    for chunk in text.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(script) = rest.chars().next().map(Script::of) {
            let is_behind = |(count, (_, letter))| {
                Script::of(letter) != script || script == Script::Han && count == RUN_MAX
            };
            let end = rest.char_indices().enumerate().find(|next| is_behind(*next));
            let (run, behind) = rest.split_at(end.map_or(rest.len(), |(_, (end, _))| end));
            split_run(run, script, &mut |word| {
                each(Word { start: at + word.start, end: at + word.end, ..word })
            });
            (at, rest) = (at + run.len(), behind);
        }
        at += chunk.invalid().len();
    }
}

fn split_run(run: &str, script: Script, each: &mut dyn FnMut(Word)) {
    match script {
        Script::Han => {
            let mut start = 0;
            for end in SEGMENTER.segment_str(run).skip(1) {
                each(Word { text: run.as_bytes()[start..end].to_vec(), start, end });
                start = end;
            }
        }
        Script::Spaced => {
            words::split(run.as_bytes(), &mut |word| each(Word { text: narrow(word.text), ..word }))
        }
        Script::Punctuation => {}
    }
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

/// Splits the words of a query as those of documents. A document needs all parts of a word, or the whole.
pub fn split_query(root: &mut Node, stop_words: &BTreeSet<Vec<u8>>) -> Result<()> {
    let mut count = 0;
    split_node(root, &mut |word| {
        let mut parts = Vec::new();
        split(word, &mut |part| parts.extend(Some(part.text).filter(|text| !stop_words.contains(text))));
        count += parts.len();
        parts
    });
    if count > NODES_MAX { Err(Error::new(format!("Query has more than {NODES_MAX} parts"))) } else { Ok(()) }
}

fn split_node(node: &mut Node, parts_of: &mut dyn FnMut(&[u8]) -> Vec<Vec<u8>>) {
    let of = |kind| Node { fields: node.fields.clone(), ..Node::new(kind) };
    let word_node = |word| of(NodeKind::Word { word, expansions: Vec::new() });
    match &mut node.kind {
        NodeKind::Word { word, .. } if !word.is_ascii() => {
            let parts = parts_of(word);
            if !parts.is_empty() && parts != [&word[..]] {
                let all = of(NodeKind::And(parts.into_iter().map(word_node).collect()));
                node.kind = NodeKind::Or(vec![word_node(std::mem::take(word)), all]);
            }
        }
        NodeKind::Phrase(words) if !words.iter().all(|word| word.is_ascii()) => {
            let parts: Vec<Vec<u8>> = words.iter().flat_map(|word| parts_of(word)).collect();
            node.kind = if parts.is_empty() { NodeKind::Empty } else { NodeKind::Phrase(parts) };
        }
        NodeKind::And(nodes) | NodeKind::Or(nodes) => {
            nodes.iter_mut().for_each(|node| split_node(node, parts_of))
        }
        NodeKind::Not(node) | NodeKind::Maybe(node) => split_node(node, parts_of),
        _ => {}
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
    fn words_are_found_without_spaces() {
        assert_eq!(words("我们今天去北京，Shoal支持同步。".as_bytes()), "我们 今天 去 北京 shoal 支持 同步");
        assert_eq!(words("ＡＢＣ１２３（Red\\-bike）".as_bytes()), "abc123 red-bike");
        assert_eq!(words(&["数据".as_bytes(), b"\xff", "同步".as_bytes()].concat()), "数据 同步");
        assert_eq!(words("北京".repeat(1000).as_bytes()), ["北京"; 1000].join(" "));
    }
}
