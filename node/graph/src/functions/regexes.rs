//! Regular expressions. They never backtrack, so they have neither back references nor look-around.

use super::strings::joined;
use super::{Function, LIST, TEXT, function, gather};
use crate::context::Context;
use crate::error::refuse;
use crate::value::{Text, Value};
use crate::{Result, case_folding, regex_states};
use regex::{Regex, RegexBuilder};
use std::cell::RefCell;
use std::rc::Rc;

pub const ALL: &[Function] = &[
    function("string.matchRegEx", &[TEXT, TEXT], LIST, match_all),
    function("string.replaceRegEx", &[TEXT, TEXT, TEXT], TEXT, replace_all).taking(2..=3),
];

/// The last [`KEPT_MAX`] expressions that a query has compiled.
#[derive(Default)]
pub struct Compiled(RefCell<Vec<Rc<Pattern>>>);

struct Pattern {
    source: Text,
    is_whole: bool,
    regex: Regex,
    /// Of a search, for each byte of the text.
    byte_ns: usize,
}

/// The operator `=~`: whether the whole text matches.
pub fn matches_regex(cx: &Context, text: &str, pattern: &str) -> Result<bool> {
    Ok(prepare(cx, pattern, true, text)?.regex.is_match(text))
}

fn match_all(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let [Value::Text(text), Value::Text(source)] = arguments else { return Value::list(Vec::new()) };
    let pattern = prepare(cx, source, false, text)?;
    let mut matches = pattern.regex.captures_iter(text).map(|groups| {
        spend_on_match(cx, text)?;
        gather(cx, &mut groups.iter().map(|group| Ok(Value::text(group.map_or("", |group| group.as_str())))))
    });
    gather(cx, &mut matches)
}

fn replace_all(cx: &Context, arguments: &[Value]) -> Result<Value> {
    let (text, source, new) = match arguments {
        [Value::Text(text), Value::Text(source)] => (text, source, ""),
        [Value::Text(text), Value::Text(source), Value::Text(new)] => (text, source, new.as_str()),
        _ => return Ok(Value::Null),
    };
    let pattern = prepare(cx, source, false, text)?;
    joined(cx, &mut pattern.regex.split(text).map(|part| spend_on_match(cx, text).map(|()| part)), new)
}

/// The search for each single match may read to the end of the text.
fn spend_on_match(cx: &Context, text: &str) -> Result<()> {
    cx.work.spend(100 + text.len().min(crate::work::SLICE_NS))
}

/// Compiles the expression unless that is done, and spends the work of one search in `text`.
fn prepare(cx: &Context, source: &str, is_whole: bool, text: &str) -> Result<Rc<Pattern>> {
    let mut kept = cx.run.state.regexes.0.borrow_mut();
    let pattern = match kept.iter().find(|kept| kept.source == source && kept.is_whole == is_whole) {
        Some(pattern) => pattern.clone(),
        None => {
            kept.truncate(KEPT_MAX - 1);
            kept.insert(0, Rc::new(compile(cx, source, is_whole)?));
            kept[0].clone()
        }
    };
    let mut ns = text.len().saturating_mul(pattern.byte_ns);
    if ns <= SEARCH_NS_MAX {
        let byte_ns = regex_states::byte_ns_in(pattern.regex.as_str(), true, text.as_bytes());
        ns = ns.max(text.len().saturating_mul(byte_ns));
    }
    if ns > SEARCH_NS_MAX {
        refuse!("A string of {} bytes is too long for this regular expression", text.len());
    }
    cx.work.spend(50 + source.len() / 8 + ns).map(|()| pattern)
}

fn compile(cx: &Context, source: &str, is_whole: bool) -> Result<Pattern> {
    if source.len() > SOURCE_BYTES_MAX {
        refuse!("Invalid regex, err=it is longer than {SOURCE_BYTES_MAX} bytes");
    }
    let plain = if is_whole { &with_ascii_classes(source) } else { source };
    let folding_ns = case_folding::ns(plain).saturating_mul(1 + usize::from(is_whole));
    if folding_ns > case_folding::NS_MAX {
        refuse!("Invalid regex, err=it is too large");
    }
    for bytes in SIZES {
        cx.work.check_room(bytes)?;
        cx.work.spend(4 * bytes + 2000 * source.len() + folding_ns)?;
        let build =
            |source: &str| RegexBuilder::new(source).size_limit(bytes).dfa_size_limit(1 << 20).build();
        // By itself first, because `a)(b` would be valid inside brackets. The line break ends a comment, and is no part of the pattern.
        match build(plain)
            .and_then(|regex| if is_whole { build(&format!("\\A(?:{plain}(?x)\n)\\z")) } else { Ok(regex) })
        {
            Ok(regex) if regex.captures_len() > GROUPS_MAX + 1 => break,
            Ok(regex) => {
                let byte_ns = (bytes >> 10).max(regex_states::byte_ns(plain));
                return Ok(Pattern { source: source.into(), is_whole, regex, byte_ns });
            }
            Err(regex::Error::CompiledTooBig(_)) => {}
            Err(error) => {
                refuse!(
                    "Invalid regex, err={}",
                    error.to_string().rsplit("error: ").next().unwrap_or_default()
                )
            }
        }
    }
    refuse!("Invalid regex, err=it is too large")
}

/// Queries with `=~` were written for Java's expressions, where `\w` and `\d` are ASCII. With all of Unicode, `\w{1,100}` is too large.
fn with_ascii_classes(source: &str) -> String {
    const CLASSES: [(&str, &str); 4] =
        [(r"\w", "[[:word:]]"), (r"\W", "[[:^word:]]"), (r"\d", "[0-9]"), (r"\D", "[^0-9]")];
    let replaced =
        |part: &str| CLASSES.iter().fold(part.to_string(), |part, (short, long)| part.replace(short, long));
    source.split(r"\\").map(replaced).collect::<Vec<_>>().join(r"\\")
}

/// Limits of the compiled form, in bytes. Its size tells what a search costs but cannot be asked for, so they are tried in turn.
const SIZES: [usize; 3] = [16 << 10, 256 << 10, 4 << 20];
const SOURCE_BYTES_MAX: usize = 16 << 10;
/// A search keeps the places of all groups for each state.
const GROUPS_MAX: usize = 64;
const KEPT_MAX: usize = 8;
/// A timeout cannot interrupt one search.
const SEARCH_NS_MAX: usize = 1 << 28;
