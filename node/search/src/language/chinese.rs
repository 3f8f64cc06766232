//! Chinese has no spaces between its words, and a dictionary often divides a sentence at the wrong place. So each character of a
//! document is indexed as a word, and a word of a query is searched for as the phrase of its characters: it is found wherever it stands.
//!
//! Only queries are divided into words, with the dictionary of ICU. It is part of the binary, so the first query does not wait for it.

use crate::language::words::{self, Word};
use icu_segmenter::WordSegmenter;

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

/// The words that the dictionary finds in a text.
pub fn words_of(text: &[u8]) -> Vec<Vec<u8>> {
    let (segmenter, mut words) = (WordSegmenter::new_dictionary(Default::default()), Vec::new());
    split_by(text, |run| segmenter.segment_str(run).skip(1).collect(), &mut |word| words.push(word.text));
    words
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
