//! The arguments of commands for fields that expire. As in Redis 8.8, options may stand before FIELDS or behind its list.

use crate::Error;
use crate::commands::collection::wrong_arity;
use crate::commands::key::expiry::Unit;
use crate::execute::command_context::Cx;
use crate::text::number::parse_i64;
use storage::FIELD_EXPIRY_MAX;

const FIELDS_TWICE: Error = Error::text("ERR FIELDS keyword specified multiple times");
const NO_FIELDS: Error = Error::text("ERR missing FIELDS argument");

/// The fields behind `FIELDS numfields`, the first of which is argument `at`; they end the command.
pub(super) fn fields<'a>(cx: &Cx<'a, '_>, at: usize) -> Result<&'a [&'a [u8]], Error> {
    if !cx.is_word(at, "FIELDS") {
        return Err(Error::text("ERR Mandatory argument FIELDS is missing or not at the right position"));
    }
    let count = cx.args.get(at + 1).and_then(|n| parse_i64(n)).filter(|n| *n >= 1);
    let count = count.ok_or(Error::text("ERR Number of fields must be a positive integer"))?;
    let fields = cx.args.get(at + 2..).unwrap_or_default();
    if count as u64 != fields.len() as u64 {
        return Err(Error::text("ERR The `numfields` parameter must match the number of arguments"));
    }
    Ok(fields)
}

/// A time at argument `at`, in ms since 1970.
pub(super) fn time(cx: &Cx, at: usize, unit: Unit) -> Result<i64, Error> {
    let amount = cx.int(at)?;
    if amount < 0 {
        return Err(Error::text("ERR invalid expire time, must be >= 0"));
    }
    unit.absolute_ms(amount, cx.keys.now_ms).filter(|at| *at <= FIELD_EXPIRY_MAX).ok_or_else(|| {
        let name = String::from_utf8_lossy(cx.args[0]).to_lowercase();
        Error::err(&format!("invalid expire time in '{name}' command"))
    })
}

/// When a field may get a time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Any,
    Without,
    With,
    Later,
    Sooner,
}

impl Condition {
    fn parse(cx: &Cx, at: usize) -> Condition {
        match () {
            () if cx.is_word(at, "NX") => Condition::Without,
            () if cx.is_word(at, "XX") => Condition::With,
            () if cx.is_word(at, "GT") => Condition::Later,
            () if cx.is_word(at, "LT") => Condition::Sooner,
            () => Condition::Any,
        }
    }
    /// A field without a time counts as one that expires last of all.
    pub(super) fn allows(self, old: Option<i64>, new: i64) -> bool {
        match self {
            Condition::Any => true,
            Condition::Without => old.is_none(),
            Condition::With => old.is_some(),
            Condition::Later => old.is_some_and(|old| new > old),
            Condition::Sooner => old.is_none_or(|old| new < old),
        }
    }
}

/// What stands behind the time of HEXPIRE and its kin.
pub(super) fn condition_and_fields<'a>(cx: &Cx<'a, '_>) -> Result<(Condition, &'a [&'a [u8]]), Error> {
    let (mut condition, mut are_several, mut fields) = (Condition::Any, false, None);
    let mut at = 3;
    while at < cx.args.len() {
        match Condition::parse(cx, at) {
            Condition::Any if !cx.is_word(at, "FIELDS") => return Err(unknown(cx, at)),
            Condition::Any if fields.is_some() => return Err(FIELDS_TWICE),
            Condition::Any if at + 2 >= cx.args.len() => {
                return Err(Error::text("ERR FIELDS requires at least numfields and one field argument"));
            }
            Condition::Any => {
                let list = counted(cx, at + 1, 1, "ERR Parameter `numFields` should be greater than 0")?;
                fields = Some(list);
                at += 1 + list.len();
            }
            other => {
                are_several |= condition != Condition::Any && condition != other;
                condition = other;
            }
        }
        at += 1;
    }
    let fields = fields.ok_or(NO_FIELDS)?;
    if are_several {
        return Err(Error::text("ERR Multiple condition flags specified"));
    }
    Ok((condition, fields))
}

/// The arguments of HSETEX and HGETEX.
#[derive(Default)]
pub(super) struct Options<'a> {
    /// The key must be there (`true`), or not (`false`).
    pub key_must_exist: Option<bool>,
    /// All fields must be there (`true`), or none (`false`).
    pub must_exist: Option<bool>,
    pub at_ms: Option<i64>,
    /// KEEPTTL of HSETEX, or PERSIST of HGETEX.
    pub has_other_time: bool,
    /// The fields. Those of HSETEX are each followed by a value.
    pub listed: &'a [&'a [u8]],
}

impl<'a> Options<'a> {
    pub(super) fn parse(cx: &Cx<'a, '_>, is_set: bool) -> Result<Options<'a>, Error> {
        let other_time = if is_set { "KEEPTTL" } else { "PERSIST" };
        let only_one = |of: &str| Err(Error::err(&format!("Only one of {of} arguments can be specified")));
        let (mut options, mut at) = (Options::default(), 2);
        while at < cx.args.len() {
            let is = move |word| cx.is_word(at, word);
            let unit = Unit::ALL.into_iter().find(|unit| is(unit.option()));
            if (unit.is_some() || is(other_time)) && (options.at_ms.is_some() || options.has_other_time) {
                return only_one(&format!("EX, PX, EXAT, PXAT or {other_time}"));
            }
            match unit {
                Some(_) if at + 1 == cx.args.len() => return Err(Error::text("ERR missing expire time")),
                Some(unit) => {
                    at += 1;
                    options.at_ms = Some(time(cx, at, unit)?);
                }
                None if is("FIELDS") && !options.listed.is_empty() => return Err(FIELDS_TWICE),
                None if is("FIELDS") => {
                    options.listed =
                        counted(cx, at + 1, 1 + usize::from(is_set), "ERR invalid number of fields")?;
                    at += 1 + options.listed.len();
                }
                None if is(other_time) => options.has_other_time = true,
                None if is_set && (is("XX") || is("NX")) => {
                    if options.key_must_exist.replace(is("XX")).is_some() {
                        return only_one("NX or XX");
                    }
                }
                None if is_set && (is("FXX") || is("FNX")) => {
                    if options.must_exist.replace(is("FXX")).is_some() {
                        return only_one("FXX or FNX");
                    }
                }
                None => return Err(unknown(cx, at)),
            }
            at += 1;
        }
        if options.listed.is_empty() { Err(NO_FIELDS) } else { Ok(options) }
    }
}

/// The arguments behind the count at `at`, `each` for a field.
fn counted<'a>(
    cx: &Cx<'a, '_>,
    at: usize,
    each: usize,
    bad_count: &'static str,
) -> Result<&'a [&'a [u8]], Error> {
    let count = parse_i64(cx.args.get(at).ok_or_else(|| wrong_arity(cx))?);
    let count =
        count.filter(|count| (1..=i64::from(i32::MAX)).contains(count)).ok_or(Error::text(bad_count))?;
    cx.args[at + 1..].get(..count as usize * each).ok_or(Error::text("ERR wrong number of arguments"))
}

fn unknown(cx: &Cx, at: usize) -> Error {
    Error::err(&format!("unknown argument: {}", String::from_utf8_lossy(cx.args[at])))
}
