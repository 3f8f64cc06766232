//! Functions of expressions, as RediSearch has them.

use super::time;
use crate::error::{Error, Result, shown};
use crate::language::words::{lower, upper};
use crate::value::Value;
use crate::value::geo::Point;
use crate::work::Work;
use std::ops::RangeInclusive;

type Run = fn(&[Value], &Work<'_>) -> Result<Value>;

pub(super) struct Function {
    pub name: &'static str,
    pub args: RangeInclusive<usize>,
    pub run: Run,
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

const fn f(name: &'static str, args: RangeInclusive<usize>, run: Run) -> Function {
    Function { name, args, run }
}

pub(super) static FUNCTIONS: &[Function] = &[
    // These three need more than values: see `Evaluation::value`.
    f("case", 3..=3, |_, _| Ok(Value::Null)),
    f("exists", 1..=1, |_, _| Ok(Value::Null)),
    f("matched_terms", 0..=1, |_, _| Ok(Value::Null)),
    f("log", 1..=1, |args, _| math(args, f64::ln)),
    f("log2", 1..=1, |args, _| math(args, f64::log2)),
    f("exp", 1..=1, |args, _| math(args, f64::exp)),
    f("sqrt", 1..=1, |args, _| math(args, f64::sqrt)),
    f("abs", 1..=1, |args, _| math(args, f64::abs)),
    f("ceil", 1..=1, |args, _| math(args, f64::ceil)),
    f("floor", 1..=1, |args, _| math(args, f64::floor)),
    f("upper", 1..=1, |args, _| changed(args, upper)),
    f("lower", 1..=1, |args, _| changed(args, lower)),
    f("startswith", 2..=2, |args, _| Ok(Value::from(text(args, 0)?.starts_with(text(args, 1)?)))),
    f("contains", 2..=2, contains),
    f("strlen", 1..=1, |args, _| Ok(Value::Number(text(args, 0)?.len() as f64))),
    f("substr", 3..=3, substring),
    f("format", 1..=usize::MAX, format),
    f("split", 1..=3, split),
    f("to_number", 1..=1, to_number),
    f("to_str", 1..=1, |args, _| Ok(Value::text(args[0].as_text()))),
    f("timefmt", 1..=2, timefmt),
    f("parsetime", 2..=2, parsetime),
    f("day", 1..=1, |args, _| moment(args, |t| t - t.rem_euclid(time::DAY))),
    f("hour", 1..=1, |args, _| moment(args, |t| t - t.rem_euclid(3600))),
    f("minute", 1..=1, |args, _| moment(args, |t| t - t.rem_euclid(60))),
    f("month", 1..=1, |args, _| {
        moment(args, |t| {
            let date = time::Date::of(t);
            time::Date { day: 1, ..date }.seconds()
        })
    }),
    f("dayofweek", 1..=1, |args, _| moment(args, |t| time::Date::of(t).weekday())),
    f("dayofmonth", 1..=1, |args, _| moment(args, |t| time::Date::of(t).day)),
    f("dayofyear", 1..=1, |args, _| moment(args, |t| time::Date::of(t).day_of_year())),
    f("year", 1..=1, |args, _| moment(args, |t| time::Date::of(t).year)),
    f("monthofyear", 1..=1, |args, _| moment(args, |t| time::Date::of(t).month - 1)),
    f("geodistance", 2..=4, geodistance),
];

fn math(args: &[Value], f: fn(f64) -> f64) -> Result<Value> {
    Ok(Value::Number(args[0].number().map_or(f64::NAN, f)))
}

fn to_number(args: &[Value], _: &Work<'_>) -> Result<Value> {
    let wrong = || Error::new(format!("to_number: cannot convert string '{}'", shown(&args[0].as_text())));
    args[0].number().map(Value::Number).ok_or_else(wrong)
}

fn text(args: &[Value], at: usize) -> Result<&[u8]> {
    match &args[at] {
        Value::Text(text) => Ok(text),
        _ => Err(Error::new(format!("Argument {at} of the function is no string"))),
    }
}

/// Of what is no text there is none in upper case.
fn changed(args: &[Value], change: fn(&[u8]) -> Vec<u8>) -> Result<Value> {
    Ok(match &args[0] {
        Value::Text(text) => Value::text(change(text)),
        _ => Value::Null,
    })
}

/// How often; of nothing, once at each place.
fn contains(args: &[Value], work: &Work<'_>) -> Result<Value> {
    let (text, part) = (text(args, 0)?, text(args, 1)?);
    let (finder, mut from, mut count) = (memchr::memmem::Finder::new(part), 0, 0);
    // They may overlap.
    while let Some(at) = text.get(from..).and_then(|rest| finder.find(rest)) {
        work.spend(10 + part.len())?;
        (from, count) = (from + at + 1, count + 1);
    }
    Ok(Value::Number(count as f64))
}

/// Bytes from an offset on. A negative offset counts from the end, a negative count leaves out so many there.
fn substring(args: &[Value], _: &Work<'_>) -> Result<Value> {
    let text = text(args, 0)?;
    let number = |at: usize| {
        let error = Error::new(format!("Argument {at} of substr is no number"));
        args[at].number().map(|n| n as i64).ok_or(error)
    };
    let (offset, count, len) = (number(1)?, number(2)?, text.len() as i64);
    let start = if offset < 0 { len.saturating_add(offset) } else { offset };
    if !(0..len).contains(&start) {
        return Ok(Value::text(*b""));
    }
    let end = if count < 0 { len.saturating_add(count) } else { start.saturating_add(count) };
    let end = end.clamp(start, len);
    Ok(Value::text(&text[start as usize..end as usize]))
}

fn format(args: &[Value], _: &Work<'_>) -> Result<Value> {
    let (format, mut values, mut out) = (text(args, 0)?, args[1..].iter(), Vec::new());
    let mut bytes = format.iter();
    while let Some(&byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        match bytes.next() {
            Some(b'%') => out.push(b'%'),
            Some(b's') => {
                let value = values.next().ok_or(Error::text("Not enough arguments for format"))?;
                match value {
                    Value::Null => out.extend_from_slice(b"(null)"),
                    value => out.extend_from_slice(&value.as_text()),
                }
            }
            Some(_) => return Err(Error::text("Unknown format specifier passed")),
            None => return Err(Error::text("Bad format string!")),
        }
    }
    Ok(Value::text(out))
}

/// Parts between separators, without what is to be stripped at both ends.
fn split(args: &[Value], work: &Work<'_>) -> Result<Value> {
    let of = |at: usize, default: &'static [u8]| if at < args.len() { text(args, at) } else { Ok(default) };
    /// A value in the list, and the head of its text.
    const PART_BYTES: usize = 64;
    let [separators, stripped] = [of(1, b",")?, of(2, b" ")?].map(|bytes| {
        let mut has = [false; 256];
        bytes.iter().for_each(|byte| has[usize::from(*byte)] = true);
        has
    });
    let parts = text(args, 0)?.split(|byte| separators[usize::from(*byte)]);
    let count = parts.clone().filter(|part| !part.is_empty()).count();
    work.check_memory(count * PART_BYTES)?;
    work.spend(count * 40)?;
    let parts = parts.map(|part| {
        let is_kept = |byte: &u8| !stripped[usize::from(*byte)];
        let start = part.iter().position(is_kept).unwrap_or(part.len());
        let end = part.iter().rposition(is_kept).map_or(start, |last| last + 1);
        &part[start..end]
    });
    Ok(Value::list(parts.filter(|part| !part.is_empty()).map(Value::text).collect()))
}

/// A timeout cannot interrupt one call. Choice: 10 ms of work, and 64 times the longest result of RediSearch.
const TIME_FORMAT_BYTES_MAX: usize = 64 << 10;

fn timefmt(args: &[Value], work: &Work<'_>) -> Result<Value> {
    let format = if args.len() > 1 { text(args, 1)? } else { b"%FT%TZ" };
    if format.len() > TIME_FORMAT_BYTES_MAX {
        return Err(Error::text("The format of timefmt is longer than 64 KiB"));
    }
    // Two bytes of it stand for up to 24, which take about 300 ns.
    work.check_memory(format.len() * 12)?;
    work.spend(format.len() * 150)?;
    let Some(seconds) = args[0].number().filter(|seconds| seconds.abs() < time::SECONDS_MAX) else {
        return Ok(Value::Null);
    };
    Ok(Value::text(time::write(seconds as i64, format)))
}

fn parsetime(args: &[Value], _: &Work<'_>) -> Result<Value> {
    let seconds = time::read(text(args, 0)?, text(args, 1)?);
    Ok(seconds.map_or(Value::Null, |seconds| Value::Number(seconds as f64)))
}

fn moment(args: &[Value], f: fn(i64) -> i64) -> Result<Value> {
    let seconds = args[0].number().filter(|seconds| seconds.abs() < time::SECONDS_MAX);
    Ok(seconds.map_or(Value::Null, |seconds| Value::Number(f(seconds as i64) as f64)))
}

/// In metres, between two points that are text or two numbers each.
fn geodistance(args: &[Value], _: &Work<'_>) -> Result<Value> {
    let (mut points, mut at) = (Vec::new(), 0);
    while at < args.len() {
        let (longitude, latitude) = (args[at].number(), args.get(at + 1).and_then(Value::number));
        let (point, taken) = match (&args[at], longitude, latitude) {
            (Value::Text(text), None, _) => (Point::parse(text), 1),
            (_, Some(longitude), Some(latitude)) => (Point::anywhere(longitude, latitude), 2),
            _ => (None, 1),
        };
        let wrong = || Error::new(format!("Invalid geo string: {}", shown(&args[at].as_text())));
        points.push(point.ok_or_else(wrong)?);
        at += taken;
    }
    match points[..] {
        [a, b] => Ok(Value::Number((a.distance(b) * 100.0).round() / 100.0)),
        _ => Err(Error::text("Invalid number of arguments for geodistance")),
    }
}
