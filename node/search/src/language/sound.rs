//! PHONETIC: how a word sounds. Its consonants are reduced to a few classes, after the idea of Metaphone (Philips 1990), with the
//! rules of English spelling.

/// As in RediSearch.
const LETTERS_MIN: usize = 3;

/// The code of a word in lower case. In the dictionary codes begin with `<`. `None`: it is too short, or has no sound.
pub fn sound(word: &[u8]) -> Option<Vec<u8>> {
    let mut letters: Vec<u8> = word.iter().copied().filter(u8::is_ascii_lowercase).collect();
    letters.dedup_by(|a, b| a == b && *a != b'c');
    let (mut code, mut at) = (b"<".to_vec(), 0);
    while at < letters.len() {
        let (sound, taken) = next(at.checked_sub(1).map(|before| letters[before]), &letters[at..]);
        code.extend_from_slice(sound.as_bytes());
        at += taken;
    }
    (word.len() >= LETTERS_MIN && code.len() > 1).then_some(code)
}

/// The sound that `rest` begins with, and how many letters spell it.
fn next(before: Option<u8>, rest: &[u8]) -> (&'static str, usize) {
    let is_vowel = |letter: u8| b"aeiouy".contains(&letter);
    match (before, rest) {
        (None, [b'g' | b'k' | b'p', b'n', ..] | [b'p', b's', ..] | [b'w', b'r', ..]) => ("", 1),
        (None, [b'a' | b'e' | b'i' | b'o' | b'u' | b'y' | b'w', ..]) => ("A", 1),
        (None, [b'x', ..]) => ("S", 1),
        (None, [b'g', ..]) => ("K", 1),
        (Some(b'm'), [b'b']) => ("", 1),
        (Some(before), [b'g', b'h', ..]) if is_vowel(before) => ("", 2),
        (_, [b'h', after, ..]) if before.is_none_or(is_vowel) && is_vowel(*after) => ("H", 1),
        (_, [b'c', b'h', b'l' | b'n' | b'r' | b't', ..] | [b'c', b'h', b'a', b'e', ..]) => ("K", 2),
        (_, [b's', b'c', b'h', b'o', ..]) => ("SK", 3),
        (_, [b's' | b't', b'c', b'h', ..] | [b't', b'i', b'o', b'n', ..]) => ("X", 3),
        (_, [b'c' | b's', b'h', ..] | [b't', b'i', b'a', ..]) => ("X", 2),
        (_, [b'c', b'c', b'e' | b'i', ..]) => ("KS", 2),
        (_, [b's', b'c', b'e' | b'i' | b'y', ..] | [b'c', b'e' | b'i' | b'y' | b'z', ..]) => ("S", 2),
        (_, [b'c', b'c' | b'k' | b'q', ..]) => ("K", 2),
        (_, [b'd', b'g', b'e' | b'i' | b'y', ..] | [b'g', b'e' | b'i' | b'y', ..]) => ("J", 2),
        (_, [b't', b'h', b'a' | b'o', b'm', ..] | [b'd', b't', ..]) => ("T", 2),
        (_, [b't', b'h', ..]) => ("0", 2),
        (_, [b'p', b'h', ..]) => ("F", 2),
        (_, [b'b' | b'p', ..]) => ("P", 1),
        (_, [b'c' | b'g' | b'k' | b'q', ..]) => ("K", 1),
        (_, [b'd' | b't', ..]) => ("T", 1),
        (_, [b'f' | b'v', ..]) => ("F", 1),
        (_, [b's' | b'z', ..]) => ("S", 1),
        (_, [b'j', ..]) => ("J", 1),
        (_, [b'l', ..]) => ("L", 1),
        (_, [b'm', ..]) => ("M", 1),
        (_, [b'n', ..]) => ("N", 1),
        (_, [b'r', ..]) => ("R", 1),
        (_, [b'x', ..]) => ("KS", 1),
        _ => ("", 1),
    }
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
        ];
        for (a, _) in pairs {
            for (of, b) in pairs {
                assert_eq!(sound(a.as_bytes()) == sound(b.as_bytes()), a == of, "{a} {b}");
            }
        }
        assert_eq!((sound(b"jo"), sound(b"1234")), (None, None));
    }
}
