//! Replies of two systems, compared.
//!
//! What is compared are the values of a reply in their order, not the lists around them: so a reply of RESP3 equals that of RESP2.
//! Of each reply a digest is kept, and its beginning for people.

use engine::Spec;
use engine::spec::flag;
use proto::resp::ReplyEnd;
use std::fmt::Write;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Bytes of a reply that are kept.
pub const BEGINNING_MAX: usize = 64;

/// What must agree in the replies to a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// All values, in their order.
    Equal,
    /// All values.
    AnyOrder,
    /// Times of expiry in units of so many ms, as far as the second system may be behind.
    Times(u16),
    /// Nothing: the replies of two servers differ anyway, or a copy of the data can't have the same. What such a command changes
    /// is sent in its place.
    None,
}

impl Rule {
    pub fn of(spec: &Spec) -> Rule {
        let has_tip = |tip: &str| spec.command.tips.contains(&tip);
        match spec.command.time_unit_ms {
            _ if spec.has(flag::BLOCKING | flag::ANY_KEY) => Rule::None,
            0 if has_tip("nondeterministic_output") => Rule::None,
            0 if has_tip("nondeterministic_output_order") => Rule::AnyOrder,
            0 => Rule::Equal,
            unit_ms => Rule::Times(unit_ms),
        }
    }
}

/// A value of a reply, without the lists around it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Leaf<'a> {
    Null,
    /// The first word of an error.
    Error(&'a [u8]),
    Int(&'a [u8]),
    Text(&'a [u8]),
    /// Of RESP3; RESP2 has a text.
    Double(&'a [u8]),
    EmptyList,
}

/// Calls `each` for the values of a reply. One that is cut off ends it.
fn leaves<'a>(reply: &'a [u8], each: &mut dyn FnMut(Leaf<'a>)) {
    let mut at = 0;
    while let Some(kind) = reply.get(at) {
        let rest = &reply[at + 1..];
        let len = memchr::memchr(b'\r', rest).unwrap_or(rest.len());
        let line = &rest[..len];
        at += len + 3;
        match kind {
            b'-' | b'!' => each(Leaf::Error(line.split(|c| *c == b' ').next().unwrap_or(line))),
            b':' => each(Leaf::Int(line)),
            b'#' => each(Leaf::Int(if line == b"t" { b"1" } else { b"0" })),
            b'+' | b'(' => each(Leaf::Text(line)),
            b',' => each(Leaf::Double(line)),
            b'_' => each(Leaf::Null),
            _ if line == b"-1" => each(Leaf::Null),
            b'$' | b'=' => {
                let len = std::str::from_utf8(line).ok().and_then(|len| len.parse().ok()).unwrap_or(0usize);
                let text = &reply[at.min(reply.len())..(at.saturating_add(len)).min(reply.len())];
                // "txt:" stands before the text itself.
                each(Leaf::Text(if *kind == b'=' { text.get(4..).unwrap_or_default() } else { text }));
                at = at.saturating_add(len + 2);
            }
            _ if line == b"0" => each(Leaf::EmptyList),
            _ => {}
        }
    }
}

/// A reply, as far as it is compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Digest {
    pub value: u64,
    /// It has numbers of RESP3, whose last digits may be others in RESP2. Texts that are such numbers are compared like them.
    pub has_doubles: bool,
}

impl Digest {
    /// `has_doubles`: the reply that it is compared with has some.
    pub fn of(reply: &[u8], rule: Rule, has_doubles: bool) -> Digest {
        let (mut value, mut has_found) = (0u64, false);
        leaves(reply, &mut |leaf| {
            has_found |= matches!(leaf, Leaf::Double(_));
            let one = |kind: u64, bytes: &[u8]| match rule {
                Rule::AnyOrder => value.wrapping_add(xxh3_64_with_seed(bytes, kind)),
                _ => xxh3_64_with_seed(bytes, value.wrapping_add(kind)),
            };
            value = match leaf {
                Leaf::Null => one(1, b""),
                Leaf::Error(code) => one(2, code),
                Leaf::Int(number) => one(3, number),
                Leaf::Text(text) | Leaf::Double(text) => {
                    match if has_doubles { rounded(text) } else { shortened(text) } {
                        Some(number) => one(4, number.as_bytes()),
                        None => one(4, text),
                    }
                }
                Leaf::EmptyList => one(5, b""),
            };
        });
        match has_found && !has_doubles {
            true => Digest::of(reply, rule, true),
            false => Digest { value, has_doubles },
        }
    }
}

/// A score as Redis 7.2 and Shoal write it, if the text is one as earlier releases do.
fn shortened(text: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(Some(text).filter(|text| text.len() < 25)?)
        .ok()
        .filter(|text| text.contains(['.', 'e']))?;
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite())?;
    (proto::resp::percent_g(number, 17) == text).then(|| proto::resp::format_double(number))
}

/// A number with as many digits as both protocols have.
fn rounded(text: &[u8]) -> Option<String> {
    let number: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    Some(format!("{number:.13e}"))
}

/// How two replies differ.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Difference {
    /// One is an error, or another one.
    Error,
    /// They are of different types.
    Type,
    Value,
}

impl Difference {
    pub fn name(self) -> &'static str {
        match self {
            Difference::Error => "error",
            Difference::Type => "type",
            Difference::Value => "value",
        }
    }
    /// What is different, by the beginnings of two replies that are not equal.
    pub fn between(ours: &[u8], theirs: &[u8]) -> Difference {
        let first = |reply| {
            let mut first = None;
            leaves(reply, &mut |leaf| first = first.or(Some(leaf)));
            first
        };
        match (first(ours), first(theirs)) {
            (Some(Leaf::Error(_)), _) | (_, Some(Leaf::Error(_))) => Difference::Error,
            (Some(a), Some(b)) if std::mem::discriminant(&a) != std::mem::discriminant(&b) => {
                Difference::Type
            }
            _ => Difference::Value,
        }
    }
}

/// Whether times of expiry agree, by the beginnings of the replies. `behind_ms`: the second system may be behind by so much.
pub fn times_agree(ours: &[u8], theirs: &[u8], unit_ms: u16, behind_ms: i64) -> bool {
    let times = |reply| {
        let mut times = Vec::new();
        leaves(reply, &mut |leaf| {
            if let Leaf::Int(number) = leaf {
                times.push(std::str::from_utf8(number).ok().and_then(|n| n.parse::<i64>().ok()));
            }
        });
        times
    };
    let allowed = behind_ms / i64::from(unit_ms) + 1;
    let agrees = |(a, b): (&Option<i64>, &Option<i64>)| match (a, b) {
        // Below zero: there is no such key, or it does not expire.
        (Some(a), Some(b)) if *a >= 0 && *b >= 0 => a.abs_diff(*b) <= allowed.unsigned_abs(),
        (a, b) => a == b,
    };
    let (ours, theirs) = (times(ours), times(theirs));
    ours.len() == theirs.len() && ours.iter().zip(&theirs).all(agrees)
}

/// The beginning of a reply, for people. `is_cut`: there was more.
pub fn shown(beginning: &[u8], is_cut: bool) -> String {
    let mut out = String::new();
    leaves(beginning, &mut |leaf| {
        if !out.is_empty() {
            out.push(' ');
        }
        let _ = match leaf {
            Leaf::Null => write!(out, "(nil)"),
            Leaf::Error(code) => write!(out, "(error) {}", code.escape_ascii()),
            Leaf::Int(number) => write!(out, "{}", number.escape_ascii()),
            Leaf::Text(text) | Leaf::Double(text) => write!(out, "\"{}\"", text.escape_ascii()),
            Leaf::EmptyList => write!(out, "(empty list)"),
        };
    });
    if is_cut {
        out.push_str(" ...");
    }
    out
}

/// The error that a reply is, or that one of its elements is: a command in a transaction has failed.
pub fn first_error(reply: &[u8]) -> Option<&[u8]> {
    let line = |error: &'_ [u8]| memchr::memchr(b'\r', error).unwrap_or(error.len());
    if reply.first() == Some(&b'-') {
        return Some(&reply[1..line(reply)]);
    }
    if reply.first() != Some(&b'*') {
        return None;
    }
    let mut at = memchr::memchr(b'\n', reply)? + 1;
    while at < reply.len() {
        if reply[at] == b'-' {
            return Some(&reply[at + 1..at + line(&reply[at..])]);
        }
        at += ReplyEnd::default().find(&reply[at..]).ok()??;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_equal(a: &str, b: &str, rule: Rule) -> bool {
        let ours = Digest::of(a.as_bytes(), rule, false);
        ours == Digest::of(b.as_bytes(), rule, ours.has_doubles)
    }

    #[test]
    fn replies_of_both_protocols_are_equal() {
        for (resp3, resp2) in [
            ("%1\r\n$1\r\na\r\n$1\r\n1\r\n", "*2\r\n$1\r\na\r\n$1\r\n1\r\n"),
            ("*1\r\n*2\r\n$1\r\na\r\n,1.5\r\n", "*2\r\n$1\r\na\r\n$3\r\n1.5\r\n"),
            ("_\r\n", "$-1\r\n"),
            ("_\r\n", "*-1\r\n"),
            ("=7\r\ntxt:abc\r\n", "$3\r\nabc\r\n"),
            (
                "*2\r\n,13.361389338970184\r\n$3\r\n1.5\r\n",
                "*2\r\n$20\r\n13.36138933897018433\r\n$3\r\n1.5\r\n",
            ),
            ("~0\r\n", "*0\r\n"),
            ("$3\r\n0.1\r\n", "$19\r\n0.10000000000000001\r\n"),
        ] {
            assert!(is_equal(resp3, resp2, Rule::Equal), "{resp3:?}");
        }
    }

    #[test]
    fn what_differs_is_seen() {
        for (a, b, difference) in [
            ("$1\r\na\r\n", "$1\r\nb\r\n", Difference::Value),
            ("*2\r\n$1\r\na\r\n$1\r\nb\r\n", "*2\r\n$1\r\nb\r\n$1\r\na\r\n", Difference::Value),
            ("$3\r\n1.5\r\n", "$4\r\n1.50\r\n", Difference::Value),
            (":1\r\n", "$1\r\n1\r\n", Difference::Type),
            ("*0\r\n", "$-1\r\n", Difference::Type),
            ("+OK\r\n", "-OOM no\r\n", Difference::Error),
            ("-WRONGTYPE a\r\n", "-ERR a\r\n", Difference::Error),
        ] {
            assert!(!is_equal(a, b, Rule::Equal), "{a:?} {b:?}");
            assert_eq!(Difference::between(a.as_bytes(), b.as_bytes()), difference);
        }
        assert!(is_equal("-ERR one text\r\n", "-ERR another\r\n", Rule::Equal));
        let (a, b) = ("*2\r\n$1\r\na\r\n$1\r\nb\r\n", "*2\r\n$1\r\nb\r\n$1\r\na\r\n");
        assert!(is_equal(a, b, Rule::AnyOrder));
        assert!(!is_equal(a, "*2\r\n$1\r\nb\r\n$1\r\nb\r\n", Rule::AnyOrder));
    }

    #[test]
    fn times_may_differ_by_what_the_second_is_behind() {
        for (a, b, behind_ms, agree) in [
            (":1000\r\n", ":1004\r\n", 5, true),
            (":1000\r\n", ":1010\r\n", 5, false),
            (":-1\r\n", ":-2\r\n", 5000, false),
            (":0\r\n", ":-2\r\n", 5000, false),
        ] {
            assert_eq!(times_agree(a.as_bytes(), b.as_bytes(), 1, behind_ms), agree, "{a:?} {b:?}");
        }
    }

    #[test]
    fn an_error_in_a_transaction_is_found() {
        assert_eq!(first_error(b"*2\r\n+OK\r\n-OOM no\r\n"), Some(b"OOM no".as_slice()));
        assert_eq!(first_error(b"*2\r\n$4\r\n-ERR\r\n:1\r\n"), None);
        assert_eq!(first_error(b"-ERR a\r\n"), Some(b"ERR a".as_slice()));
    }

    #[test]
    fn people_see_the_beginning() {
        assert_eq!(shown(b"*3\r\n$1\r\na\r\n:5\r\n$-1\r\n", false), "\"a\" 5 (nil)");
        let long = [b"$1000\r\n".as_slice(), &[b'x'; 100]].concat();
        assert_eq!(shown(&long[..BEGINNING_MAX], true), format!("\"{}\" ...", "x".repeat(57)));
    }
}
