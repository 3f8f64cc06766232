//! Which words of a dictionary a pattern means. It is gone through in pieces, so that nobody waits for long for its lock.

use crate::error::Result;
use crate::index::Generation;
use crate::postings::List;
use crate::query::Pattern;
use crate::work::Work;

/// Words that are looked at under one lock.
const AT_ONCE: usize = 256;

/// The first `most` words that a pattern means, or tags of the field at place `tags`. What comes into a dictionary meanwhile belongs to
/// later documents.
pub fn expand(
    generation: &Generation,
    tags: Option<usize>,
    pattern: &Pattern,
    most: usize,
    work: &Work<'_>,
) -> Result<Vec<Vec<u8>>> {
    let (prefix, cost_ns) = match pattern {
        Pattern::Prefix(word) | Pattern::Exact(word) => (&word[..], 30),
        Pattern::Wildcard(text) => {
            (text.split(|byte| b"?*\\".contains(byte)).next().unwrap_or_default(), 30 + text.len())
        }
        Pattern::Fuzzy(word, _) => (&[][..], 150 + word.len()),
        Pattern::Suffix(_) | Pattern::Infix(_) => (&[][..], 30),
    };
    // Stems and sounds are no words.
    let is_meant =
        |word: &&[u8]| (tags.is_some() || !matches!(word, [b'+' | b'<', ..])) && matches(pattern, word);
    let (mut found, mut next) = (Vec::new(), Some(prefix.to_vec()));
    while let Some(from) = next.filter(|_| found.len() < most) {
        next = {
            let shelf = generation.shelf();
            let lists = tags.map_or(&shelf.words, |place| &shelf.tags[place]).lists_from(&from);
            let mut words = lists.map(List::word).take_while(|word| word.starts_with(prefix));
            found.extend(words.by_ref().take(AT_ONCE).filter(is_meant).map(<[u8]>::to_vec));
            words.next().map(<[u8]>::to_vec)
        };
        work.spend(AT_ONCE * cost_ns)?;
    }
    found.truncate(most);
    Ok(found)
}

pub fn matches(pattern: &Pattern, word: &[u8]) -> bool {
    match pattern {
        Pattern::Exact(of) => word == of.as_slice(),
        Pattern::Prefix(start) => word.starts_with(start),
        Pattern::Suffix(end) => word.ends_with(end),
        Pattern::Infix(part) => {
            part.is_empty() || word.windows(part.len()).any(|window| window == part.as_slice())
        }
        Pattern::Wildcard(pattern) => is_wildcard(pattern, word),
        Pattern::Fuzzy(of, distance) => distance_within(of, word, *distance).is_some(),
    }
}

/// `?` is one byte, `*` any number. Goes back to the last `*` only, so the time is at most the product of the lengths.
fn is_wildcard(pattern: &[u8], word: &[u8]) -> bool {
    let (mut p, mut w, mut back) = (0, 0, None);
    while w < word.len() {
        let escaped = pattern.get(p) == Some(&b'\\') && p + 1 < pattern.len();
        match pattern.get(p + escaped as usize) {
            Some(b'*') if !escaped => {
                back = Some((p, w));
                p += 1;
            }
            Some(byte) if *byte == word[w] || *byte == b'?' && !escaped => {
                p += 1 + escaped as usize;
                w += 1;
            }
            _ => {
                let Some((star, from)) = back else { return false };
                back = Some((star, from + 1));
                (p, w) = (star + 1, from + 1);
            }
        }
    }
    pattern[p..].iter().all(|byte| *byte == b'*')
}

/// How many letters have to be added, left out or changed to make one word of the other. `None`: more than `most`.
pub fn distance_within(a: &[u8], b: &[u8], most: usize) -> Option<usize> {
    if a.is_ascii() && b.is_ascii() {
        return edits(a, b, most);
    }
    let [a, b]: [Vec<char>; 2] = [a, b].map(|word| String::from_utf8_lossy(word).chars().collect());
    edits(&a, &b, most)
}

fn edits<T: PartialEq>(a: &[T], b: &[T], most: usize) -> Option<usize> {
    if a.len().abs_diff(b.len()) > most {
        return None;
    }
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.iter().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        let mut least = row[0];
        for (j, to) in b.iter().enumerate() {
            let changed = diagonal + (from != to) as usize;
            diagonal = row[j + 1];
            row[j + 1] = changed.min(diagonal + 1).min(row[j] + 1);
            least = least.min(row[j + 1]);
        }
        if least > most {
            return None;
        }
    }
    Some(row[b.len()]).filter(|distance| *distance <= most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_words() {
        for (pattern, word, is_match) in [
            (Pattern::Wildcard(b"h?l*o".to_vec()), "hello", true),
            (Pattern::Wildcard(b"h?l*o".to_vec()), "hellos", false),
            (Pattern::Wildcard(b"*a*b*".to_vec()), "xxaxxb", true),
            (Pattern::Wildcard(b"a\\*".to_vec()), "a*", true),
            (Pattern::Wildcard(b"a\\*".to_vec()), "ab", false),
            (Pattern::Infix(b"ell".to_vec()), "hello", true),
            (Pattern::Suffix(b"llo".to_vec()), "hello", true),
            (Pattern::Fuzzy(b"pech".to_vec(), 1), "peach", true),
            (Pattern::Fuzzy(b"pch".to_vec(), 1), "peach", false),
            (Pattern::Fuzzy("größe".into(), 1), "grösse", false),
            (Pattern::Fuzzy("größe".into(), 1), "große", true),
        ] {
            assert_eq!(matches(&pattern, word.as_bytes()), is_match, "{pattern:?} {word}");
        }
    }
}
