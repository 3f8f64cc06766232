//! Regular expressions as ARGREP reads them: POSIX's extended ones, and what the library TRE adds, which Redis uses.
//!
//! They are written anew in the syntax of the crate `regex`, which takes time in proportion to the text, whatever the
//! expression. Each byte is a character, and classes are written as the bytes that they hold. So no option of the crate
//! changes what is meant. The answers were compared with those of Redis 8.8.0.
//! References back to a group are refused, as they are there.

use crate::Error;
use crate::keys::Budget;
use crate::text::costly_regex::CostlyRegex;
use ::regex::bytes::{Regex, RegexBuilder};
use std::fmt::Write;

/// An expression. `Err`: what is wrong with it, in the words of Redis.
pub fn compile(text: &[u8], is_nocase: bool) -> Result<Regex, Error> {
    build(&translated(text, is_nocase)?)
}

/// The expression in the syntax of the crate.
pub(super) fn translated(text: &[u8], is_nocase: bool) -> Result<String, Error> {
    if text.is_empty() {
        return Err(Error::text("ERR regular expression is empty"));
    }
    let mut parser = Parser { text, at: 0, out: String::new(), groups: 0, reference_max: None, depth: 0 };
    let flags = Flags { is_nocase, has_lines: false };
    parser.alternatives(flags).map_err(invalid)?;
    match parser.reference_max {
        None => Ok(parser.out),
        Some(group) if group > parser.groups => Err(invalid("Invalid back reference")),
        Some(_) => Err(Error::text("ERR regular expression backreferences are not supported")),
    }
}

/// An expression that finds this text in upper and lower case.
pub fn of_text(text: &[u8]) -> Result<Regex, Error> {
    build(&in_both_cases(text))
}

/// As [`of_text`], in the syntax of the crate.
pub(super) fn in_both_cases(text: &[u8]) -> String {
    let mut out = String::new();
    text.iter().for_each(|byte| Set::of(*byte).with_both_cases(true).write(&mut out));
    out
}

/// Compiles what is in the syntax of the crate, at the cost of a budget.
pub(super) fn build_within(pattern: &str, budget: &Budget) -> Result<CostlyRegex, Error> {
    let regex = CostlyRegex::new(pattern, false, true, budget);
    budget.verdict()?;
    regex.ok_or_else(|| invalid("Out of memory"))
}

fn invalid(what: &str) -> Error {
    Error::err(&format!("invalid regular expression: {what}"))
}

fn build(pattern: &str) -> Result<Regex, Error> {
    // What is left to go wrong is that it becomes too large.
    RegexBuilder::new(pattern).unicode(false).build().map_err(|_| invalid("Out of memory"))
}

type Fault = &'static str;

/// Groups in groups: more are refused, as the stack is finite.
const DEPTH_MAX: usize = 200;
const REPEAT_MAX: u32 = 255;

/// What holds from a place in the expression on.
#[derive(Clone, Copy)]
struct Flags {
    is_nocase: bool,
    /// `^` and `$` are at lines too, and a line's end is no character.
    has_lines: bool,
}

/// Bytes, as bits.
#[derive(Clone, Copy, Default)]
struct Set([u128; 2]);

impl Set {
    fn of(byte: u8) -> Set {
        let mut set = Set::default();
        set.add(byte);
        set
    }
    fn of_all(is_in: impl Fn(u8) -> bool) -> Set {
        let mut set = Set::default();
        (0..=u8::MAX).filter(|byte| is_in(*byte)).for_each(|byte| set.add(byte));
        set
    }
    fn add(&mut self, byte: u8) {
        self.0[usize::from(byte >> 7)] |= 1 << (byte & 127);
    }
    fn has(&self, byte: u8) -> bool {
        self.0[usize::from(byte >> 7)] >> (byte & 127) & 1 == 1
    }
    fn or(self, other: Set) -> Set {
        Set([self.0[0] | other.0[0], self.0[1] | other.0[1]])
    }
    fn negated(self) -> Set {
        Set([!self.0[0], !self.0[1]])
    }
    fn with_both_cases(self, is_nocase: bool) -> Set {
        match is_nocase {
            true => Set::of_all(|b| self.has(b.to_ascii_lowercase()) || self.has(b.to_ascii_uppercase())),
            false => self,
        }
    }
    fn write(&self, out: &mut String) {
        // An empty class: what is not among all bytes.
        if self.0 == [0, 0] {
            return out.push_str(r"[^\x00-\xFF]");
        }
        out.push('[');
        let mut byte = 0u16;
        while byte < 256 {
            let end = (byte..256).find(|b| !self.has(*b as u8)).unwrap_or(256);
            if end > byte {
                write!(out, r"\x{byte:02X}-\x{:02X}", end - 1).expect("a String takes every write");
            }
            byte = end + 1;
        }
        out.push(']');
    }
}

/// The classes of POSIX, for bytes of ASCII.
fn class(name: &[u8]) -> Option<Set> {
    Some(match name {
        b"alnum" => Set::of_all(|b| b.is_ascii_alphanumeric()),
        b"alpha" => Set::of_all(|b| b.is_ascii_alphabetic()),
        b"blank" => Set::of_all(|b| b == b' ' || b == b'\t'),
        b"cntrl" => Set::of_all(|b| b.is_ascii_control()),
        b"digit" => Set::of_all(|b| b.is_ascii_digit()),
        b"graph" => Set::of_all(|b| b.is_ascii_graphic()),
        b"lower" => Set::of_all(|b| b.is_ascii_lowercase()),
        b"print" => Set::of_all(|b| b.is_ascii_graphic() || b == b' '),
        b"punct" => Set::of_all(|b| b.is_ascii_punctuation()),
        b"space" => Set::of_all(|b| matches!(b, b' ' | b'\t'..=b'\r')),
        b"upper" => Set::of_all(|b| b.is_ascii_uppercase()),
        b"xdigit" => Set::of_all(|b| b.is_ascii_hexdigit()),
        _ => return None,
    })
}

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    out: String,
    groups: u32,
    /// The highest number that a reference back names.
    reference_max: Option<u32>,
    depth: usize,
}

impl Parser<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// Up to the end of the group or of the text.
    fn alternatives(&mut self, flags: Flags) -> Result<(), Fault> {
        if self.depth == DEPTH_MAX {
            return Err("Out of memory");
        }
        self.depth += 1;
        loop {
            match self.peek() {
                None => break,
                Some(b')') if self.depth > 1 => break,
                Some(b'|') => {
                    self.at += 1;
                    self.out.push('|');
                }
                Some(byte) => {
                    let from = self.out.len();
                    self.atom(flags)?;
                    // What seems to repeat the begin of the text repeats nothing.
                    if byte == b'^' {
                        continue;
                    }
                    self.repetitions(from)?;
                }
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// What may be repeated; nothing, before a repetition that has nothing else to repeat.
    fn atom(&mut self, flags: Flags) -> Result<(), Fault> {
        let Some(byte) = self.peek() else { return Ok(()) };
        if matches!(byte, b'*' | b'+' | b'?' | b'{') {
            self.out.push_str("(?:)");
            return Ok(());
        }
        self.at += 1;
        match byte {
            b'(' => self.group(flags),
            b'[' => self.bracket(flags),
            b'\\' => self.escape(flags),
            b'^' => self.put(if flags.has_lines { "(?m:^)" } else { r"\A" }),
            b'$' => self.put(if flags.has_lines { "(?m:$)" } else { r"\z" }),
            b'.' => self.set(Set::of_all(|b| !(flags.has_lines && b == b'\n'))),
            byte => self.set(Set::of(byte).with_both_cases(flags.is_nocase)),
        }
    }
    fn put(&mut self, what: &str) -> Result<(), Fault> {
        self.out.push_str(what);
        Ok(())
    }
    fn set(&mut self, set: Set) -> Result<(), Fault> {
        set.write(&mut self.out);
        Ok(())
    }

    fn repetitions(&mut self, from: usize) -> Result<(), Fault> {
        loop {
            let count = match self.peek() {
                Some(b'*') => "*".into(),
                Some(b'+') => "+".into(),
                Some(b'?') => "?".into(),
                Some(b'{') => self.count()?,
                _ => return Ok(()),
            };
            self.at += 1;
            // Whether it takes as few as it can makes no difference to whether there is a match.
            if !self.take(b'?') && matches!(self.peek(), Some(b'*' | b'+')) {
                return Err("Invalid use of repetition operators");
            }
            self.out.insert_str(from, "(?:");
            self.out.push(')');
            self.out.push_str(&count);
        }
    }

    /// Bounds of a repetition; stays at the closing brace. What TRE reads there about approximate matches has no effect.
    fn count(&mut self) -> Result<String, Fault> {
        const BAD: Fault = "Invalid contents of {}";
        self.at += 1;
        let start = self.at;
        let low = self.number();
        let has_comma = self.take(b',');
        let high = if has_comma { self.number() } else { low };
        let rest = &self.text[self.at..];
        let is_known = |b: &&u8| matches!(b, b'+' | b'-' | b'~' | b'#' | b'<' | b'=' | b' ' | b'0'..=b'9');
        let others = rest.iter().take_while(is_known).count();
        match rest.get(others) {
            Some(b'}') if self.at + others > start && self.text[start] != b' ' => self.at += others,
            None if others == 0 => return Err("Missing '}'"),
            _ => return Err(BAD),
        }
        let min = low.unwrap_or(if has_comma { 0 } else { 1 });
        if min.max(high.unwrap_or(0)) > REPEAT_MAX {
            return Err("Maximum repetition in {} larger than 255");
        }
        match high {
            Some(max) if max < min => Err(BAD),
            Some(max) => Ok(format!("{{{min},{max}}}")),
            None if has_comma => Ok(format!("{{{min},}}")),
            None => Ok("{1}".into()),
        }
    }
    /// `None`: no digit is next.
    fn number(&mut self) -> Option<u32> {
        let start = self.at;
        let mut number = 0u32;
        while let Some(digit @ b'0'..=b'9') = self.peek() {
            number = number.saturating_mul(10).saturating_add(u32::from(digit - b'0'));
            self.at += 1;
        }
        (self.at > start).then_some(number)
    }

    fn group(&mut self, mut flags: Flags) -> Result<(), Fault> {
        let mut is_rest = false;
        if self.take(b'?') {
            is_rest = self.flags(&mut flags)?;
        } else {
            self.groups += 1;
        }
        self.out.push_str("(?:");
        self.alternatives(flags)?;
        self.out.push(')');
        // Flags alone are for the rest of the group around them, which ends both.
        if is_rest || self.take(b')') { Ok(()) } else { Err("Missing ')'") }
    }

    /// Reads what stands behind `(?`. Whether the rest of the group around it is meant.
    fn flags(&mut self, flags: &mut Flags) -> Result<bool, Fault> {
        const BAD: Fault = "Invalid regexp";
        let mut is_on = true;
        loop {
            let byte = self.peek().ok_or(BAD)?;
            self.at += 1;
            match byte {
                b'i' => flags.is_nocase = is_on,
                b'n' => flags.has_lines = is_on,
                b'r' | b'U' => {}
                b'-' => is_on = false,
                b':' => return Ok(false),
                b')' => return Ok(true),
                b'#' => {
                    let len = self.text[self.at..].iter().position(|b| *b == b')').ok_or(BAD)?;
                    self.at += len + 1;
                    return Ok(true);
                }
                _ => return Err(BAD),
            }
        }
    }

    fn escape(&mut self, flags: Flags) -> Result<(), Fault> {
        let byte = self.peek().ok_or("Trailing backslash")?;
        self.at += 1;
        let word = || Set::of_all(|b| b.is_ascii_alphanumeric() || b == b'_');
        let named = |name: &[u8]| class(name).expect("one of them");
        let literal = match byte {
            b'w' => return self.set(word()),
            b'W' => return self.set(word().negated()),
            b's' => return self.set(named(b"space")),
            b'S' => return self.set(named(b"space").negated()),
            b'd' => return self.set(named(b"digit")),
            b'D' => return self.set(named(b"digit").negated()),
            // Begin and end of the text always count as boundaries.
            b'b' => return self.put(r"(?:\A|\z|\b)"),
            b'B' => return self.put(r"\B"),
            b'<' => return self.put(r"\b{start}"),
            b'>' => return self.put(r"\b{end}"),
            b'Q' => return self.quoted(flags),
            b'0'..=b'9' => {
                self.reference_max = self.reference_max.max(Some(u32::from(byte - b'0')));
                return Ok(());
            }
            b'x' => match self.hexadecimal()? {
                Some(byte) => byte,
                None => return self.set(Set::default()),
            },
            b't' => b'\t',
            b'n' => b'\n',
            b'r' => b'\r',
            b'f' => 0x0C,
            b'a' => 0x07,
            b'e' => 0x1B,
            byte => byte,
        };
        self.set(Set::of(literal).with_both_cases(flags.is_nocase))
    }

    /// All up to `\E` stands for itself.
    fn quoted(&mut self, flags: Flags) -> Result<(), Fault> {
        let rest = &self.text[self.at..];
        let end = rest.windows(2).position(|two| two == br"\E");
        let quoted = &rest[..end.unwrap_or(rest.len())];
        quoted.iter().for_each(|b| Set::of(*b).with_both_cases(flags.is_nocase).write(&mut self.out));
        self.at += quoted.len() + if end.is_some() { 2 } else { 0 };
        // What follows does not repeat it.
        if matches!(self.peek(), Some(b'*' | b'+' | b'?' | b'{')) {
            let from = self.out.len();
            self.out.push_str("(?:)");
            self.repetitions(from)?;
        }
        Ok(())
    }

    /// Up to two digits, or any number of them in braces. `None`: more than a byte holds.
    fn hexadecimal(&mut self) -> Result<Option<u8>, Fault> {
        let is_braced = self.take(b'{');
        let most = if is_braced { usize::MAX } else { 2 };
        let rest = &self.text[self.at..];
        let len = rest.iter().take(most).take_while(|b| b.is_ascii_hexdigit()).count();
        let digits = std::str::from_utf8(&rest[..len]).expect("digits");
        self.at += len;
        if is_braced && !self.take(b'}') {
            return Err("Missing '}'");
        }
        Ok(if len == 0 {
            Some(0)
        } else {
            u8::from_str_radix(digits.trim_start_matches('0'), 16)
                .ok()
                .or_else(|| digits.bytes().all(|b| b == b'0').then_some(0))
        })
    }

    /// A list of bytes, ranges and classes. A backslash is one of them.
    fn bracket(&mut self, flags: Flags) -> Result<(), Fault> {
        const OPEN: Fault = "Missing ']'";
        const RANGE: Fault = "Invalid character range";
        let is_negated = self.take(b'^');
        let (start, mut set) = (self.at, Set::default());
        loop {
            let rest = &self.text[self.at..];
            let (byte, next) = (*rest.first().ok_or(OPEN)?, rest.get(1).copied());
            match (byte, next) {
                (b']', _) if self.at > start => break,
                (b'[', Some(b'.' | b'=')) => return Err("Unknown collating element"),
                (b'[', Some(b':')) => {
                    let len = rest[2..].iter().position(|b| *b == b':').unwrap_or(rest.len() - 2);
                    set = set.or(class(&rest[2..2 + len]).ok_or("Unknown character class name")?);
                    self.at = self.text.len().min(self.at + len + 4);
                }
                (_, Some(b'-')) if rest.get(2).is_some_and(|b| *b != b']') => {
                    if rest[2] < byte {
                        return Err(RANGE);
                    }
                    (byte..=rest[2]).for_each(|b| set.add(b));
                    self.at += 3;
                }
                // Two ranges cannot share an end.
                (b'-', Some(next)) if next != b']' && self.at > start => return Err(RANGE),
                _ => {
                    set.add(byte);
                    self.at += 1;
                }
            }
        }
        self.at += 1;
        let mut set = set.with_both_cases(flags.is_nocase);
        if is_negated {
            set = set.negated();
            if flags.has_lines {
                set = Set([set.0[0] & !(1 << b'\n'), set.0[1]]);
            }
        }
        self.set(set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether each expression is found in each text; answers of Redis 8.8.0.
    #[test]
    fn expressions_mean_what_they_mean_to_redis() {
        for (pattern, found, not_found) in [
            ("a.c", "a\nc", "ac"),
            ("^$", "", "a"),
            ("*a", "a", "b"),
            ("a{2}{3}", "aaaaaa", "aaaaa"),
            ("a{,2}b", "b", "a"),
            ("a{~1}", "a", "b"),
            (")", ")", "a"),
            ("[]a]", "]", "b"),
            ("[^]a]", "b", "]"),
            (r"[\d]", r"\", "7"),
            ("[a-z&&b]", "&", "A"),
            ("[[a]]", "[]", "a"),
            ("[[:digit:]x]$", "ax", "x "),
            (r"\bfoo\b", "a foo", "foobar"),
            (r"\b-", "-", "a --"),
            (r"foo\>", "a foo b", "foobar"),
            (r"\Q.*\E", "a.*", "ab"),
            (r"a\Q.\E?", "a.", "a"),
            (r"\x41\x{42}", "AB", "ab"),
            (r"\y\Z", "yZ", "y"),
            ("(?i)ABC", "abc", "ab"),
            ("a(?i)B|c", "aC", "c"),
            ("(a(?i)b)C", "aBC", "aBc"),
            ("(?n)^b", "a\nb", "ab"),
            ("(?#any)a", "a", "b"),
            ("a||b", "x", ""),
            ("^*b", "b", "ab"),
            ("a^b|c", "c", "a^b"),
        ] {
            let regex = compile(pattern.as_bytes(), false).unwrap();
            assert!(regex.is_match(found.as_bytes()), "{pattern} in {found:?}");
            assert!(pattern == "a||b" || !regex.is_match(not_found.as_bytes()), "{pattern} in {not_found:?}");
        }
        assert!(compile(b"[^a]", true).unwrap().is_match(b"b"));
        assert!(!compile(b"[^a]", true).unwrap().is_match(b"A"));
        assert!(compile(b"\xC3[\x80-\xFF]", false).unwrap().is_match("é".as_bytes()));
        assert!(of_text(b"A.\xFF").unwrap().is_match(b"xa.\xFF"));
    }

    #[test]
    fn what_is_wrong_is_said_as_redis_says_it() {
        for (pattern, fault) in [
            ("a**", "Invalid use of repetition operators"),
            ("a{2", "Missing '}'"),
            ("a{x}", "Invalid contents of {}"),
            ("a{x", "Invalid contents of {}"),
            ("a{}", "Invalid contents of {}"),
            ("a{2,1}", "Invalid contents of {}"),
            ("a{256}", "Maximum repetition in {} larger than 255"),
            ("[a", "Missing ']'"),
            ("[z-a]", "Invalid character range"),
            ("[a-b-c]", "Invalid character range"),
            ("[[:foo:]]", "Unknown character class name"),
            ("[[.a.]]", "Unknown collating element"),
            ("(a", "Missing ')'"),
            ("(?=a)", "Invalid regexp"),
            (r"a\", "Trailing backslash"),
            (r"(a)\2", "Invalid back reference"),
            ("(((a{255}){255}){255}){255}", "Out of memory"),
        ] {
            let error = compile(pattern.as_bytes(), false).unwrap_err().to_string();
            assert_eq!(error, format!("ERR invalid regular expression: {fault}"), "{pattern}");
        }
        let error = compile(br"(a)\1", false).unwrap_err().to_string();
        assert_eq!(error, "ERR regular expression backreferences are not supported");
        assert!(compile("(".repeat(2000).as_bytes(), false).is_err());
    }
}
