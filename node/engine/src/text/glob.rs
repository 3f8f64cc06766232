//! Patterns of KEYS, SCAN, PSUBSCRIBE and ACL: `*`, `?`, `[a-z]`, `[^a]` and `\` as Redis's `stringmatchlen` reads them.
//!
//! Invariant: time is at most the product of both lengths; there is no recursion.

use crate::Error;
use crate::keys::budget::Budget;

/// Stars with something behind them that a pattern may have. Redis, which recurses there, gives up at more: such a
/// pattern matches nothing.
const STARS_MAX: usize = 1000;

/// Whether `text` matches `pattern`, both taken as bytes.
pub fn matches(pattern: &[u8], text: &[u8], ignore_case: bool) -> bool {
    matches_while(pattern, text, ignore_case, |_| true)
}

/// As [`matches`], at the cost of a command's budget. False also when that has refused.
pub fn matches_within(pattern: &[u8], text: &[u8], ignore_case: bool, budget: &Budget) -> bool {
    match is_costly(pattern, text) {
        false => matches(pattern, text, ignore_case),
        true => matches_while(pattern, text, ignore_case, |read| budget.has_time(2 * read)),
    }
}

/// Whether [`matches_within`] counts this comparison.
#[inline]
pub fn is_costly(pattern: &[u8], text: &[u8]) -> bool {
    /// Up to this product of the lengths a comparison costs about as much as finding the text did.
    const SMALL: usize = 1 << 14;
    pattern.len().saturating_mul(text.len().max(1)) > SMALL
}

/// The items whose name one of the patterns matches, for a command that stays on its thread. `Err`: that is too much work.
pub fn select<T>(
    patterns: &[&[u8]],
    ignore_case: bool,
    items: impl IntoIterator<Item = T>,
    name: impl Fn(&T) -> &[u8],
) -> Result<Vec<T>, Error> {
    let budget = Budget::in_place();
    let is_chosen = |item: &T| {
        budget.allow_for(name(item).len());
        let goes_on = |read| budget.has_time(2 * read);
        budget.verdict().is_ok()
            && patterns.iter().any(|pattern| matches_while(pattern, name(item), ignore_case, goes_on))
    };
    let chosen = items.into_iter().filter(is_chosen).collect();
    budget.verdict().map(|()| chosen)
}

/// `goes_on` is told how many bytes of the pattern each step has read.
#[inline]
fn matches_while(pattern: &[u8], text: &[u8], ignore_case: bool, goes_on: impl Fn(usize) -> bool) -> bool {
    let (mut p, mut t, mut stars) = (0, 0, 0);
    // Where to go on after a mismatch: behind the last star, with one more byte under it.
    let mut star: Option<(usize, usize)> = None;
    loop {
        if p < pattern.len() && pattern[p] == b'*' {
            let run = pattern[p..].iter().take_while(|byte| **byte == b'*').count();
            p += run;
            if p == pattern.len() {
                return true;
            }
            stars += 1;
            if stars > STARS_MAX || !goes_on(run) {
                return false;
            }
            star = Some((p, t));
            continue;
        }
        let step = if t < text.len() { one(&pattern[p..], text[t], ignore_case) } else { None };
        if t == text.len() && p == pattern.len() {
            return true;
        }
        // A class that does not match may have been as long as the rest.
        let read = step.unwrap_or(if pattern.get(p) == Some(&b'[') { pattern.len() - p } else { 1 });
        match (step, star) {
            _ if !goes_on(read) => return false,
            (Some(used), _) => {
                p += used;
                t += 1;
            }
            (None, Some((after, from))) if from < text.len() => {
                let passed = passed_over(pattern[after], &text[from + 1..], ignore_case);
                if !goes_on(passed) {
                    return false;
                }
                (p, t) = (after, from + 1 + passed);
                star = Some((p, t));
            }
            _ => return false,
        }
    }
}

/// Bytes at the begin of `text` at which no element matches that begins with `first`.
#[inline]
fn passed_over(first: u8, text: &[u8], ignore_case: bool) -> usize {
    if ignore_case || matches!(first, b'?' | b'[' | b'\\') {
        return 0;
    }
    text.iter().position(|c| *c == first).unwrap_or(text.len())
}

/// Length of the pattern's first element if it matches `c`.
#[inline(always)] // a call for each byte costs more than the work
fn one(pattern: &[u8], c: u8, ignore_case: bool) -> Option<usize> {
    let fold = |b: u8| if ignore_case { b.to_ascii_lowercase() } else { b };
    match pattern {
        [] => None,
        [b'?', ..] => Some(1),
        [b'[', rest @ ..] => class(rest, c, fold).map(|used| used + 1),
        [b'\\', escaped, ..] => (fold(*escaped) == fold(c)).then_some(2),
        [literal, ..] => (fold(*literal) == fold(c)).then_some(1),
    }
}

/// Length of the class after its `[`, if it matches. A class that is not closed ends with the pattern.
#[inline(never)]
fn class(pattern: &[u8], c: u8, fold: impl Fn(u8) -> u8) -> Option<usize> {
    let is_negated = pattern.first() == Some(&b'^');
    let mut at = is_negated as usize;
    let mut is_match = false;
    let c = fold(c);
    loop {
        match &pattern[at.min(pattern.len())..] {
            [] => break,
            [b'\\', escaped, ..] => {
                is_match |= fold(*escaped) == c;
                at += 2;
            }
            [b']', ..] => {
                at += 1;
                break;
            }
            [low, b'-', high, ..] => {
                let (low, high) = (fold(*low).min(fold(*high)), fold(*low).max(fold(*high)));
                is_match |= (low..=high).contains(&c);
                at += 3;
            }
            [literal, ..] => {
                is_match |= fold(*literal) == c;
                at += 1;
            }
        }
    }
    (is_match != is_negated).then_some(at)
}

/// The slot of all that a pattern can match, if it is one: it is no pattern, or none before the end of its `{tag}`.
pub fn slot_of(pattern: &[u8]) -> Option<proto::Slot> {
    let mut open = None;
    for (at, c) in pattern.iter().enumerate() {
        match (c, open) {
            (b'*' | b'?' | b'[' | b'\\', _) => return None,
            (b'{', None) => open = Some(at),
            (b'}', Some(open)) if at > open + 1 => return proto::Slot::of_tag(&pattern[..=at]),
            _ => {}
        }
    }
    Some(proto::Slot::of_key(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn m(pattern: &str, text: &str) -> bool {
        matches(pattern.as_bytes(), text.as_bytes(), false)
    }

    #[test]
    fn elements() {
        assert!(m("*", ""));
        assert!(m("h?llo", "hello") && !m("h?llo", "hllo"));
        assert!(m("h*llo", "heeeello") && m("h*llo", "hllo"));
        assert!(m("h[ae]llo", "hallo") && !m("h[ae]llo", "hillo"));
        assert!(m("h[^e]llo", "hallo") && !m("h[^e]llo", "hello"));
        assert!(m("h[a-b]llo", "hbllo") && m("h[b-a]llo", "hbllo"));
        assert!(m("a\\*b", "a*b") && !m("a\\*b", "axb"));
        assert!(m("*a*b*", "xxaxxbxx") && !m("*a*b", "xxaxxbx"));
        assert!(!m("", "a") && m("", ""));
        assert!(matches(b"HeLLo*", b"hello world", true));
    }

    #[test]
    fn patterns_of_too_many_stars_match_nothing() {
        let text = "a".repeat(5000);
        assert!(m(&"*a".repeat(1000), &text) && !m(&"*a".repeat(1001), &text));
        assert!(m(&format!("{}*", "*a".repeat(1000)), &text));
    }

    #[test]
    fn many_stars_are_not_exponential() {
        assert!(!m(&"a*".repeat(200), &"a".repeat(199).replace('a', "b")));
        assert!(!m(&format!("{}b", "*a".repeat(100)), &"a".repeat(5000)));
    }

    proptest::proptest! {
        /// Without regard to case no byte is passed over.
        #[test]
        fn passing_over_bytes_changes_no_match(pattern in r"([ab*?]|\\a|\[ab?\]){0,7}", text in "[abc]{0,9}") {
            assert_eq!(m(&pattern, &text), matches(pattern.as_bytes(), text.as_bytes(), true));
        }
    }
}
