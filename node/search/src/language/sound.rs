//! PHONETIC: how a word sounds, by the primary code of Double Metaphone (Philips 2000).

use rphonetic::{DoubleMetaphone, Encoder};

/// As in RediSearch.
const LETTERS_MIN: usize = 3;
/// The code has four sounds, so the rest of a long word does not count.
const LETTERS_MAX: usize = 64;

/// The code of a word in lower case. In the dictionary codes begin with `<`. `None`: it is too short, or has no sound.
pub fn sound(word: &[u8]) -> Option<Vec<u8>> {
    // The rules are for ASCII letters. Other bytes are silent.
    let letter = |byte: &u8| if byte.is_ascii_lowercase() { char::from(*byte) } else { '_' };
    let code =
        DoubleMetaphone::default().encode(&word.iter().take(LETTERS_MAX).map(letter).collect::<String>());
    (word.len() >= LETTERS_MIN && !code.is_empty()).then(|| [b"<", code.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_that_sound_alike_have_one_code() {
        let pairs = [
            ("jon", "john"),
            ("stephen", "steven"),
            ("knight", "nite"),
            ("catherine", "kathryn"),
            ("phelics", "felix"),
            ("christopher", "kristof"),
        ];
        for (a, _) in pairs {
            for (of, b) in pairs {
                assert_eq!(sound(a.as_bytes()) == sound(b.as_bytes()), a == of, "{a} {b}");
            }
        }
        assert_eq!((sound(b"jo"), sound(b"1234")), (None, None));
    }

    #[test]
    fn any_short_word_has_a_short_code_or_none() {
        const LETTERS: &[u8] = b"abcdefghijklmnopqrstuvwxyz\xc3";
        for len in 0..=4 {
            for number in 0..LETTERS.len().pow(len) {
                let word: Vec<u8> =
                    (0..len).map(|at| LETTERS[number / LETTERS.len().pow(at) % LETTERS.len()]).collect();
                assert!(sound(&word).is_none_or(|code| code.len() <= 5), "{word:?}");
            }
        }
    }
}
