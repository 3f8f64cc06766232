//! How many states of a regular expression a search may have to follow at once.
//!
//! Mostly the crate `regex` needs one step for a byte. Where its cache of states does not help, it follows each place at which a match may have
//! begun: 10,000 for `(x{100}){100}y`. The size of the compiled form does not tell that from a large class such as `\w`.

use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use regex_automata::{Input, MatchKind};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, HirKind};

/// An estimate, for one state and one byte.
const STATE_NS: usize = 4;
/// Up to so many states a search stays within the cache.
const CACHED_MAX: usize = 256;

/// The time for each byte of a text if the expression is one that outgrows the cache, and else 0.
pub fn byte_ns(pattern: &str) -> usize {
    if pattern.len() <= CACHED_MAX && !pattern.contains('{') {
        return 0;
    }
    let parsed = ParserBuilder::new().utf8(false).build().parse(pattern);
    let states = parsed.map_or(0, |hir| longest_way(&hir));
    if states > CACHED_MAX { states.saturating_mul(STATE_NS) } else { 0 }
}

/// As [`byte_ns`], for one long text. A short expression such as `[0-7].{14}x` can outgrow the cache too, so this tries it with a cache
/// that gives up when it is full. That takes about as long as a quick search.
#[doc(hidden)]
pub fn byte_ns_in(pattern: &str, is_unicode: bool, text: &[u8]) -> usize {
    /// Choice: a search in less takes a fraction of a second at worst.
    const LONG_BYTES: usize = 256 << 10;
    /// Measured with `.` over Unicode: 500 ns a byte for 17 states.
    const UNCACHED_STATE_NS: usize = 32;
    if text.len() < LONG_BYTES {
        return 0;
    }
    let config = DFA::config()
        .match_kind(MatchKind::All)
        .unicode_word_boundary(true)
        .skip_cache_capacity_check(true)
        .cache_capacity(1 << 20)
        .minimum_cache_clear_count(Some(3));
    let built = DFA::builder()
        .configure(config)
        .syntax(syntax::Config::new().unicode(is_unicode).utf8(false))
        .thompson(thompson::Config::new().utf8(false))
        .build(pattern);
    if built.is_ok_and(|dfa| dfa.try_search_fwd(&mut dfa.create_cache(), &Input::new(text)).is_ok()) {
        return 0;
    }
    let parsed = ParserBuilder::new().utf8(false).build().parse(pattern);
    parsed.map_or(0, |hir| longest_way(&hir)).saturating_mul(UNCACHED_STATE_NS)
}

/// The states from the start to the end, with each loop once. The parser limits the depth of the tree.
fn longest_way(hir: &Hir) -> usize {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => 0,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Class(_) => 1,
        HirKind::Capture(capture) => longest_way(&capture.sub),
        HirKind::Repetition(repetition) => {
            let copies = repetition.max.unwrap_or(repetition.min).max(1);
            longest_way(&repetition.sub).saturating_mul(copies as usize)
        }
        HirKind::Concat(parts) => parts.iter().map(longest_way).fold(0, usize::saturating_add),
        HirKind::Alternation(parts) => parts.iter().map(longest_way).max().unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_shows_whether_the_cache_helps() {
        let next = |n: &u64| Some(n.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        let digits = std::iter::successors(Some(1), next).map(|n| b"0123456789abcdef"[(n >> 60) as usize]);
        let text = Vec::from_iter(digits.take(300_000));
        assert_eq!(byte_ns_in(r".*[0-7]\d+x", true, &text), 0);
        assert!(byte_ns_in(".*[0-7].{14}x", true, &text) > 500);
    }

    #[test]
    fn only_a_long_way_through_the_expression_costs() {
        let words = Vec::from_iter((0..1000).map(|number| format!("word{number}"))).join("|");
        assert_eq!([r"\w+@\w+", "[a-f0-9]{64}", &words, "{"].map(byte_ns), [0; 4]);
        assert_eq!(["(x{100}){100}y", "(x{0,100}){0,100}y"].map(byte_ns), [10_001 * STATE_NS; 2]);
    }
}
