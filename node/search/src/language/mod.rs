//! Languages of documents and queries: how text is split, which words say nothing, and what words are reduced to.

pub(crate) mod chinese;
pub(crate) mod sound;
pub(crate) mod words;

use crate::language::words::Word;
use pagefind_stem::Algorithm as LaterAlgorithm;
use rust_stemmers::{Algorithm, Stemmer};
use std::borrow::Cow;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Language(u8);

/// All stemmers are Snowball's.
#[derive(Clone, Copy)]
enum Rule {
    /// Snowball 3 has changed some of these, and would give other stems than RediSearch.
    Early(Algorithm),
    /// It came to Snowball after the release that `rust_stemmers` was made of.
    Later(fn() -> LaterAlgorithm),
    /// Words stand as they are.
    Unstemmed,
    /// Likewise, and there are no spaces between them: see [`crate::language::chinese`].
    Chinese,
}
use Rule::{Chinese, Early, Later, Unstemmed};

/// As RediSearch names them.
const LANGUAGES: &[(&str, Rule)] = &[
    ("english", Early(Algorithm::English)),
    ("arabic", Early(Algorithm::Arabic)),
    ("armenian", Later(|| LaterAlgorithm::Armenian)),
    ("basque", Later(|| LaterAlgorithm::Basque)),
    ("catalan", Later(|| LaterAlgorithm::Catalan)),
    ("chinese", Chinese),
    ("danish", Early(Algorithm::Danish)),
    ("dutch", Early(Algorithm::Dutch)),
    ("finnish", Early(Algorithm::Finnish)),
    ("french", Early(Algorithm::French)),
    ("german", Early(Algorithm::German)),
    ("greek", Early(Algorithm::Greek)),
    ("hindi", Later(|| LaterAlgorithm::Hindi)),
    ("hungarian", Early(Algorithm::Hungarian)),
    ("indonesian", Later(|| LaterAlgorithm::Indonesian)),
    ("irish", Later(|| LaterAlgorithm::Irish)),
    ("italian", Early(Algorithm::Italian)),
    ("lithuanian", Later(|| LaterAlgorithm::Lithuanian)),
    ("malay", Later(|| LaterAlgorithm::Indonesian)),
    ("nepali", Later(|| LaterAlgorithm::Nepali)),
    ("norwegian", Early(Algorithm::Norwegian)),
    ("portuguese", Early(Algorithm::Portuguese)),
    ("romanian", Early(Algorithm::Romanian)),
    ("russian", Early(Algorithm::Russian)),
    ("serbian", Later(|| LaterAlgorithm::Serbian)),
    ("spanish", Early(Algorithm::Spanish)),
    ("swedish", Early(Algorithm::Swedish)),
    ("tagalog", Unstemmed),
    ("tamil", Early(Algorithm::Tamil)),
    ("turkish", Early(Algorithm::Turkish)),
    ("yiddish", Later(|| LaterAlgorithm::Yiddish)),
];

impl Language {
    pub fn named(name: &[u8]) -> Option<Language> {
        let place = LANGUAGES.iter().position(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))?;
        Some(Language(place as u8))
    }
    pub fn name(self) -> &'static str {
        LANGUAGES[self.0 as usize].0
    }
    /// `None`: `rust_stemmers` has none for it. [`Language::stem`] knows all languages.
    pub fn stemmer(self) -> Option<Stemmer> {
        if let Early(algorithm) = LANGUAGES[self.0 as usize].1 {
            Some(Stemmer::create(algorithm))
        } else {
            None
        }
    }
    pub fn is_chinese(self) -> bool {
        matches!(LANGUAGES[self.0 as usize].1, Chinese)
    }

    /// Calls `each` for each word of a text, in order.
    pub fn split(self, text: &[u8], each: &mut dyn FnMut(Word)) {
        if self.is_chinese() {
            crate::language::chinese::split(text, each)
        } else {
            crate::language::words::split(text, each)
        }
    }

    pub fn stem(self, word: &str) -> Cow<'_, str> {
        match LANGUAGES[self.0 as usize].1 {
            Early(algorithm) => Stemmer::create(algorithm).stem(word),
            Later(algorithm) => pagefind_stem::Stemmer::create(algorithm()).stem(word),
            Unstemmed | Chinese => Cow::Borrowed(word),
        }
    }
}

/// Words that are left out where the index names no others.
pub const STOP_WORDS: [&str; 33] = [
    "a", "is", "the", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "it",
    "no", "not", "of", "on", "or", "such", "that", "their", "then", "there", "these", "they", "this", "to",
    "was", "will", "with",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stems_are_those_of_redisearch() {
        for (language, word, stem) in [
            ("english", "running", "run"),
            ("armenian", "աղոթարաններից", "աղոթար"),
            ("basque", "etxeetako", "etxe"),
            ("catalan", "cantaríem", "cant"),
            ("hindi", "लड़कियों", "लड़क"),
            ("indonesian", "memainkan", "pain"),
            ("irish", "bhfuinneoga", "fuinneoga"),
            ("lithuanian", "knygomis", "knyg"),
            ("nepali", "किताबहरू", "किताब"),
            ("serbian", "knjigama", "knjig"),
            ("yiddish", "געלערנט", "לערנ"),
        ] {
            assert_eq!(Language::named(language.as_bytes()).unwrap().stem(word), stem);
        }
    }

    /// Stemmers count bytes, and must not cut a letter in two.
    #[test]
    fn any_text_is_split_and_stemmed_in_any_language() {
        let letters: Vec<char> = "aeiknstmjíėčћаеиնաեकािंोहरूעגטןא数据ー。Ａ\\ ιςاىلுகள்".chars().collect();
        for seed in 0..3000u64 {
            let draw = |at: u64| xxhash_rust::xxh3::xxh3_64(&(seed << 8 | at).to_le_bytes()) as usize;
            let (from, few) = (draw(99), 2 + draw(98) % letters.len());
            let text: String =
                (0..1 + seed % 12).map(|at| letters[(from % 99 + draw(at) % few) % letters.len()]).collect();
            for language in (0..LANGUAGES.len() as u8).map(Language) {
                let mut end = 0;
                language.split(text.as_bytes(), &mut |word| {
                    assert!(end <= word.start && text.get(word.start..word.end).is_some(), "{text}");
                    end = word.end;
                    language.stem(std::str::from_utf8(&word.text).expect(&text));
                });
            }
        }
    }
}
