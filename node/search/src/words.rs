//! Text as words. ASCII punctuation and spaces separate them, but `_`; a backslash makes what follows a part of the word.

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
        each(Word { text: word.to_vec(), start: range.start, end: range.end });
    }
}

/// Gives the words of a text without an allocation for each.
pub struct Splitter<'a> {
    text: &'a [u8],
    at: usize,
    word: Vec<u8>,
}

impl<'a> Splitter<'a> {
    pub fn new(text: &'a [u8]) -> Splitter<'a> {
        Splitter { text, at: 0, word: Vec::new() }
    }

    /// The next word in lower case, and where it stands.
    #[inline]
    pub fn next_word(&mut self) -> Option<(&[u8], std::ops::Range<usize>)> {
        let Splitter { text, at, word } = self;
        let start = *at + text[*at..].iter().position(|byte| !is_separator(*byte))?;
        let is_plain = |byte: &&u8| byte.is_ascii_lowercase() | byte.is_ascii_digit();
        *at = start + text[start..].iter().take(WORD_BYTES_MAX).take_while(is_plain).count();
        if text.get(*at).is_none_or(|byte| is_separator(*byte)) {
            return Some((&text[start..*at], start..*at));
        }
        text[start..*at].clone_into(word);
        while *at < text.len() && !is_separator(text[*at]) {
            // Of a backslash before an ordinary letter nothing is left either.
            *at += (text[*at] == b'\\' && *at + 1 < text.len()) as usize;
            word.push(text[*at].to_ascii_lowercase());
            *at += 1;
        }
        word.truncate(WORD_BYTES_MAX);
        if !word.is_ascii() {
            *word = lower(word);
        }
        Some((word, start..*at))
    }
}

/// In lower case; bytes that are no UTF-8 as ASCII.
pub fn lower(text: &[u8]) -> Vec<u8> {
    match std::str::from_utf8(text) {
        Ok(text) if !text.is_ascii() => text.to_lowercase().into_bytes(),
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
    fn punctuation_separates_words_unless_it_is_escaped() {
        assert_eq!(words("Hello, wor\\-ld! a_b don't"), ["hello", "wor-ld", "a_b", "don", "t"]);
        assert_eq!(words("GRÖSSE 中文 x\\"), ["grösse", "中文", "x\\"]);
        assert!(words(" .,;\t\0").is_empty());
    }
}
