//! Arithmetic on the numbers of a document: JSON.NUMINCRBY, JSON.NUMMULTBY and JSON.NUMPOWBY.

use super::change::change_all;
use super::{CHANGE_AND_SHOW, KEY, PATH, VALUE, disputed, needed, no_path, path};
use crate::Error;
use crate::execute::command_context::Cx;
use crate::spec::{Command, Handler};
use crate::text::number::parse_i64;
use smallvec::SmallVec;
use storage::value::json::{Change, View, Writer};

/// A reply in JSON. That of one number takes no allocation.
type Text = SmallVec<[u8; 32]>;

#[derive(Clone, Copy)]
enum Number {
    Int(i64),
    Float(f64),
}

impl Number {
    fn parse(text: &[u8]) -> Result<Number, Error> {
        if let Some(value) = parse_i64(text) {
            return Ok(Number::Int(value));
        }
        let value = Writer::parse(text).map_err(|error| Error::err(&error))?;
        Number::of(value.root().view()).ok_or(Error::text("bad input number"))
    }
    fn of(view: View<'_>) -> Option<Number> {
        match view {
            View::Int(value) => Some(Number::Int(value)),
            View::Uint(value) => Some(Number::Float(value as f64)),
            View::Float(value) => Some(Number::Float(value)),
            _ => None,
        }
    }
    fn float(self) -> f64 {
        match self {
            Number::Int(value) => value as f64,
            Number::Float(value) => value,
        }
    }
    fn written(self) -> Writer {
        let mut writer = Writer::for_number();
        match self {
            Number::Int(value) => writer.int(value),
            Number::Float(value) => writer.float(value),
        }
        writer
    }
    fn write_text(self, text: &mut Text) {
        match self {
            Number::Int(value) => text.extend_from_slice(itoa::Buffer::new().format(value).as_bytes()),
            Number::Float(_) => text.extend_from_slice(&self.written().root().to_text()),
        }
    }
}

/// On integers, where the result is one, and on others.
struct Operation {
    event: &'static str,
    int: fn(i64, i64) -> Option<i64>,
    float: fn(f64, f64) -> f64,
}

impl Operation {
    fn apply(&self, a: Number, b: Number) -> Result<Number, Error> {
        if let (Number::Int(a), Number::Int(b)) = (a, b) {
            return (self.int)(a, b).map(Number::Int).ok_or(Error::text("ERR numeric overflow"));
        }
        let result = (self.float)(a.float(), b.float());
        match result.is_finite() {
            true => Ok(Number::Float(result)),
            false => Err(Error::text("ERR result is not a number")),
        }
    }
}

const INCREMENT: Operation =
    Operation { event: "json.numincrby", int: i64::checked_add, float: |a, b| a + b };
const MULTIPLY: Operation = Operation { event: "json.nummultby", int: i64::checked_mul, float: |a, b| a * b };
const POWER: Operation =
    Operation { event: "json.numpowby", int: |a, b| a.checked_pow(u32::try_from(b).ok()?), float: f64::powf };

pub const JSON_NUMINCRBY: Command = Command {
    name: "json.numincrby",
    summary: "Adds to numbers of a document.",
    arity: 4,
    args: &[KEY, PATH, VALUE],
    run: Handler::Keys(|cx| disputed::write(cx, |cx| calculate(cx, &INCREMENT))),
    ..CHANGE_AND_SHOW
};
pub const JSON_NUMMULTBY: Command = Command {
    name: "json.nummultby",
    summary: "Multiplies numbers of a document.",
    run: Handler::Keys(|cx| disputed::write(cx, |cx| calculate(cx, &MULTIPLY))),
    ..JSON_NUMINCRBY
};
pub const JSON_NUMPOWBY: Command = Command {
    name: "json.numpowby",
    summary: "Raises numbers of a document to a power.",
    run: Handler::Keys(|cx| disputed::write(cx, |cx| calculate(cx, &POWER))),
    ..JSON_NUMINCRBY
};

fn calculate(cx: &mut Cx, operation: &Operation) -> Result<(), Error> {
    let path = path(cx, 2)?;
    let json = needed(cx)?;
    let operand = Number::parse(cx.args[3])?;
    let results = change_all(cx, json, &path, operation.event, |item| {
        let Some(number) = Number::of(item.view()) else { return Ok(None) };
        let result = operation.apply(number, operand)?;
        Ok(Some((Change::Replace(result.written().into_bytes()), result)))
    })?;
    if cx.out.is_resp3() {
        cx.out.array(results.len());
        for result in results {
            match result {
                None => cx.out.null(),
                Some(Number::Int(value)) => cx.out.int(value),
                Some(Number::Float(value)) => cx.out.double(value),
            }
        }
        return Ok(());
    }
    let mut text = Text::new();
    if path.is_legacy() {
        let missing = || no_path(&path.full_text(), " or does not contains a number");
        results.iter().flatten().next_back().ok_or_else(missing)?.write_text(&mut text);
    } else {
        write_list(&results, &mut text);
    }
    cx.out.bulk(&text);
    Ok(())
}

fn write_list(numbers: &[Option<Number>], text: &mut Text) {
    text.push(b'[');
    for (i, number) in numbers.iter().enumerate() {
        if i > 0 {
            text.push(b',');
        }
        match number {
            Some(number) => number.write_text(text),
            None => text.extend_from_slice(b"null"),
        }
    }
    text.push(b']');
}

pub static COMMANDS: &[Command] = &[JSON_NUMINCRBY, JSON_NUMMULTBY, JSON_NUMPOWBY];
