//! Which words of a dictionary a pattern means. It is gone through in pieces, so that nobody waits for long for its lock.

use crate::error::Result;
use crate::index::Generation;
use crate::index::postings::List;
use crate::matching::figures::Among;
use crate::matching::query_work::QueryWork;
use crate::query::Pattern;
use crate::work::SLICE_NS;
use smallvec::SmallVec;

/// The first `most` words that a pattern means, or tags of the field at place `tags`. What comes into a dictionary meanwhile belongs to
/// later documents.
pub fn expand(
    generation: &Generation,
    tags: Option<usize>,
    pattern: &Pattern,
    most: usize,
    work: &QueryWork<'_>,
) -> Result<Vec<Vec<u8>>> {
    let prefix = fixed_start(pattern);
    let cost_ns = match pattern {
        Pattern::Wildcard(text) => 30 + text.len(),
        Pattern::Fuzzy(word, _) => 150 + word.len(),
        _ => 30,
    };
    let word_ns = |word: &[u8]| match pattern {
        Pattern::Prefix(_) | Pattern::Exact(_) | Pattern::Suffix(_) => cost_ns,
        Pattern::Wildcard(text) => cost_ns + word.len().saturating_mul(text.len()) / 4,
        Pattern::Infix(_) | Pattern::Fuzzy(..) => cost_ns + word.len(),
    };
    let is_word = |word: &[u8]| tags.is_some() || !is_stem_or_sound(word);
    let (mut found, mut next, unlimited) = (Vec::new(), Some(prefix.to_vec()), QueryWork::default());
    while let Some(from) = next.take().filter(|_| found.len() < most) {
        let (mut spent_ns, mut long) = (0, None);
        {
            let shelf = generation.shelf();
            let lists = tags.map_or(&shelf.words, |place| &shelf.tags[place]).lists_from(&from);
            for word in lists.map(List::word).take_while(|word| word.starts_with(prefix)) {
                if spent_ns >= SLICE_NS || long.is_some() {
                    next = Some(word.to_vec());
                    break;
                }
                if word_ns(word) > SLICE_NS {
                    long = Some(word.to_vec());
                    continue;
                }
                spent_ns += word_ns(word);
                if is_word(word) && matches_within(pattern, word, &unlimited)? {
                    found.push(word.to_vec());
                }
            }
        }
        work.spend(spent_ns)?;
        // One comparison may take long, so it is made without the lock.
        if let Some(word) = long {
            work.spend(cost_ns + word.len())?;
            if is_word(&word) && matches_within(pattern, &word, work)? {
                found.push(word);
            }
        }
    }
    // Words that only other nodes have find nothing here. But they give the query the same parts at all nodes, on which scores depend.
    if let Some(round) = work.round() {
        for word in round.counted_words(tags.map_or(Among::Words, Among::Tags), prefix) {
            work.spend(cost_ns + word.len())?;
            if is_word(word) && matches_within(pattern, word, work)? {
                found.push(word.to_vec());
            }
        }
        found.sort();
        found.dedup();
    }
    found.truncate(most);
    work.round().iter().for_each(|round| round.limit_words(&mut found));
    Ok(found)
}

/// What all words of a pattern begin with.
pub fn fixed_start(pattern: &Pattern) -> &[u8] {
    match pattern {
        Pattern::Prefix(word) | Pattern::Exact(word) => word,
        Pattern::Wildcard(text) => text.split(|byte| b"?*\\".contains(byte)).next().unwrap_or_default(),
        Pattern::Fuzzy(..) | Pattern::Suffix(_) | Pattern::Infix(_) => &[],
    }
}

/// Whether a pattern means this entry of a dictionary of words. The caller counts the work.
pub fn matches(pattern: &Pattern, word: &[u8]) -> bool {
    !is_stem_or_sound(word) && matches_within(pattern, word, &QueryWork::default()) == Ok(true)
}

fn is_stem_or_sound(word: &[u8]) -> bool {
    matches!(word, [b'+' | b'<', ..])
}

fn matches_within(pattern: &Pattern, word: &[u8], work: &QueryWork<'_>) -> Result<bool> {
    Ok(match pattern {
        Pattern::Exact(of) => word == of.as_slice(),
        Pattern::Prefix(start) => word.starts_with(start),
        Pattern::Suffix(end) => word.ends_with(end),
        Pattern::Infix(part) => memchr::memmem::find(word, part).is_some(),
        Pattern::Wildcard(pattern) => is_wildcard(pattern, word, work)?,
        Pattern::Fuzzy(of, distance) => distance_within(of, word, *distance).is_some(),
    })
}

/// `?` is one byte, `*` any number. Goes back to the last `*` only, so the time is at most the product of the lengths.
fn is_wildcard(pattern: &[u8], word: &[u8], work: &QueryWork<'_>) -> Result<bool> {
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
                let Some((star, from)) = back else { return Ok(false) };
                work.spend(2 * (p - star))?;
                back = Some((star, from + 1));
                (p, w) = (star + 1, from + 1);
            }
        }
    }
    Ok(pattern[p..].iter().all(|byte| *byte == b'*'))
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
    let mut row: SmallVec<[usize; 32]> = (0..=b.len()).collect();
    for (i, from) in a.iter().enumerate() {
        // Beginnings whose lengths differ by more are further apart anyway.
        let (first, end) = (i.saturating_sub(most), b.len().min(i + most + 1));
        let mut diagonal = std::mem::replace(&mut row[first], if first == 0 { i + 1 } else { most + 1 });
        let mut least = row[first];
        for (j, to) in (first..end).zip(&b[first..]) {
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
            assert_eq!(
                matches_within(&pattern, word.as_bytes(), &QueryWork::default()),
                Ok(is_match),
                "{pattern:?} {word}"
            );
        }
    }
}
