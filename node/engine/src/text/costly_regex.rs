//! Regular expressions of clients. A short one may compile to megabytes, so a command's budget pays for compiling and for matching.

use crate::keys::budget::Budget;
use graph::{case_folding, regex_states};
use regex::bytes::{Regex, RegexBuilder};

/// Sizes of compiled expressions, the last being the crate's limit. Each has the time to compile one, and to match a byte if the
/// crate's cache of states does not help, in ns. The size is known only afterwards, so they are tried in turn.
const CLASSES: [(usize, usize, usize); 3] =
    [(32 << 10, 30_000, 4), (1 << 20, 2_000_000, 50), (10 << 20, 50_000_000, 2000)];
/// To parse a byte of an expression.
const PARSE_NS: usize = 1000;
/// Memory of the parsed form, for each byte.
const PARSED_BYTES: usize = 256;

pub struct CostlyRegex {
    regex: Regex,
    is_unicode: bool,
    byte_ns: usize,
}

impl CostlyRegex {
    /// `None`: it is no expression, or too large, or the budget has refused it. `is_kept`: it lives until the command ends.
    pub fn new(pattern: &str, is_unicode: bool, is_kept: bool, budget: &Budget) -> Option<CostlyRegex> {
        let mut folding_ns = None;
        for (bytes, compile_ns, byte_ns) in CLASSES {
            let ns = compile_ns + pattern.len() * PARSE_NS;
            if let Err(error) =
                budget.expect_bytes(bytes + pattern.len() * PARSED_BYTES).and_then(|()| budget.spend(ns))
            {
                budget.refuse(error);
                return None;
            }
            let folding_ns =
                *folding_ns.get_or_insert_with(|| if is_unicode { case_folding::ns(pattern) } else { 0 });
            if !budget.has_time(folding_ns) || folding_ns > case_folding::NS_MAX {
                return None;
            }
            match RegexBuilder::new(pattern)
                .unicode(is_unicode)
                .size_limit(bytes)
                .dfa_size_limit(bytes.clamp(256 << 10, 2 << 20))
                .build()
            {
                Ok(regex) if !is_kept || budget.has_room(bytes) => {
                    return Some(CostlyRegex {
                        regex,
                        is_unicode,
                        byte_ns: byte_ns.max(regex_states::byte_ns(pattern)),
                    });
                }
                Err(regex::Error::CompiledTooBig(_)) => {}
                _ => return None,
            }
        }
        None
    }

    /// False also when the budget has refused.
    pub fn is_match(&self, text: &[u8], budget: &Budget) -> bool {
        let uncached_ns = || regex_states::byte_ns_in(self.regex.as_str(), self.is_unicode, text);
        budget.has_time(50 + text.len().saturating_mul(self.byte_ns))
            && budget.has_time(text.len().saturating_mul(uncached_ns()))
            && self.regex.is_match(text)
    }
}
