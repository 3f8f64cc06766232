//! Text as words. ASCII punctuation and spaces separate them, but `_`; a backslash makes what follows a part of the word.

use std::borrow::Cow;
use std::ops::Range;

/// A word, and where it stands in the text.
pub struct Word {
    /// In lower case.
    pub text: Vec<u8>,
    pub start: usize,
    pub end: usize,
}

/// Bytes of a word that count: what is longer is no word of a language.
const WORD_BYTES_MAX: usize = 512;

#[inline]
pub fn is_separator(byte: u8) -> bool {
    const SEPARATORS: [bool; 256] = {
        let (mut all, mut byte) = ([false; 256], 0u8);
        while byte < 0x80 {
            all[byte as usize] = !byte.is_ascii_alphanumeric() && byte != b'_' && byte != b'\\';
            byte += 1;
        }
        all
    };
    SEPARATORS[usize::from(byte)]
}

/// Calls `each` for each word of a text, in order.
pub fn split(text: &[u8], each: &mut dyn FnMut(Word)) {
    let mut splitter = Splitter::new(text);
    while let Some((word, range)) = splitter.next_word() {
        each(Word { text: word.into_owned(), start: range.start, end: range.end });
    }
}

/// Gives the words of a text. Those in lower case take no allocation.
pub struct Splitter<'a> {
    text: &'a [u8],
    at: usize,
}

impl<'a> Splitter<'a> {
    pub fn new(text: &'a [u8]) -> Splitter<'a> {
        Splitter { text, at: 0 }
    }

    /// The next word in lower case, and where it stands.
    #[inline]
    pub fn next_word(&mut self) -> Option<(Cow<'a, [u8]>, Range<usize>)> {
        let text = self.text;
        let start = self.at + text[self.at..].iter().position(|byte| !is_separator(*byte))?;
        self.at = start + plain_len(&text[start..]);
        if self.at - start <= WORD_BYTES_MAX && text.get(self.at).is_none_or(|byte| is_separator(*byte)) {
            return Some((Cow::Borrowed(&text[start..self.at]), start..self.at));
        }
        Some((Cow::Owned(self.changed_word(start)), start..self.at))
    }

    fn changed_word(&mut self, start: usize) -> Vec<u8> {
        let Splitter { text, at } = self;
        let mut word = Vec::with_capacity(16);
        word.extend_from_slice(&text[start..*at]);
        while *at < text.len() && !is_separator(text[*at]) {
            // Of a backslash before an ordinary letter nothing is left either.
            *at += (text[*at] == b'\\' && *at + 1 < text.len()) as usize;
            word.push(text[*at].to_ascii_lowercase());
            *at += 1;
        }
        word.truncate(WORD_BYTES_MAX);
        if word.is_ascii() { word } else { lower(&word) }
    }
}

/// How many small letters and digits a text begins with. It looks at 16 at a time, so the length of a word costs no branch.
#[inline]
fn plain_len(text: &[u8]) -> usize {
    const ONES: u128 = u128::MAX / 255;
    let mut len = 0;
    while let Some(bytes) = text[len..].first_chunk() {
        let bytes = u128::from_le_bytes(*bytes);
        // The high bit of each byte says whether its other bits are at least `least`.
        let from = |least: u8| (bytes & (ONES * 0x7f)) + ONES * u128::from(0x80 - least);
        let plain = (from(b'a') & !from(b'z' + 1) | from(b'0') & !from(b'9' + 1)) & !bytes;
        let count = (!plain & (ONES * 0x80)).trailing_zeros() as usize / 8;
        len += count;
        if count < 16 {
            return len;
        }
    }
    len + text[len..].iter().take_while(|byte| byte.is_ascii_lowercase() | byte.is_ascii_digit()).count()
}

/// In lower case; bytes that are no UTF-8 as ASCII.
pub fn lower(text: &[u8]) -> Vec<u8> {
    match std::str::from_utf8(text) {
        Ok(text) if !text.is_ascii() => text.to_lowercase().into_bytes(),
        _ => text.to_ascii_lowercase(),
    }
}
/// In lower case, and with the letters that Unicode's case folding spells otherwise. Texts are sorted by this form.
pub fn folded(text: &[u8]) -> Vec<u8> {
    match std::str::from_utf8(text) {
        Ok(text) if !text.is_ascii() => text.to_lowercase().replace('ß', "ss").replace('ς', "σ").into_bytes(),
        _ => text.to_ascii_lowercase(),
    }
}
pub fn upper(text: &[u8]) -> Vec<u8> {
    match std::str::from_utf8(text) {
        Ok(text) if !text.is_ascii() => text.to_uppercase().into_bytes(),
        _ => text.to_ascii_uppercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        let mut words = Vec::new();
        split(text.as_bytes(), &mut |word| words.push(String::from_utf8(word.text).unwrap()));
        words
    }

    #[test]
    fn each_byte_ends_the_plain_part_of_a_word_or_not_wherever_it_stands() {
        for (byte, at) in (0..=255u8).flat_map(|byte| [0, 7, 15, 16, 35].map(|at| (byte, at))) {
            let mut text = [b'z'; 40];
            text[at] = byte;
            let is_plain = byte.is_ascii_lowercase() || byte.is_ascii_digit();
            assert_eq!(plain_len(&text), if is_plain { 40 } else { at }, "{byte}");
        }
        assert_eq!(words(&"a".repeat(600)), ["a".repeat(WORD_BYTES_MAX)]);
    }

    #[test]
    fn punctuation_separates_words_unless_it_is_escaped() {
        assert_eq!(words("Hello, wor\\-ld! a_b don't"), ["hello", "wor-ld", "a_b", "don", "t"]);
        assert_eq!(words("GRÖSSE 中文 x\\"), ["grösse", "中文", "x\\"]);
        assert!(words(" .,;\t\0").is_empty());
    }
}
