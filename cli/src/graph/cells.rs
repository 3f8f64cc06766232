//! Reads the values of a compact reply, and writes them as Cypher.

use crate::cluster::{AdminError, Result};
use jiff::SignedDuration;
use jiff::civil::date;
use proto::resp::Value;

#[derive(Clone)]
pub enum Cell {
    Int(i64),
    /// With the digits that the server sends.
    Float(f64),
    Text(String),
    List(Vec<Cell>),
    Map(Vec<(String, Cell)>),
    /// A value of another type, as the expression that makes it.
    Other(String),
}

impl Cell {
    /// `None`: it is no value that a property can have, nor a map of such.
    pub fn read(cell: &Value) -> Option<Cell> {
        let [Value::Int(code), value] = cell.as_list()? else { return None };
        let floats =
            || value.as_list()?.iter().map(|x| float(x).map(float_cypher)).collect::<Option<Vec<_>>>();
        let instant = |seconds: i64| format!("{EPOCH} + duration({{seconds: {seconds}}})");
        let entry = |pair: &[Value]| Some((pair[0].as_text()?.into(), Cell::read(pair.get(1)?)?));
        Some(match code {
            1 => Cell::Other("null".into()),
            2 => Cell::Text(value.as_text()?.into()),
            3 => Cell::Int(value.as_int()?),
            4 => Cell::Other(value.as_text()?.parse::<bool>().ok()?.to_string()),
            5 => Cell::Float(float(value)?),
            6 => Cell::List(value.as_list()?.iter().map(Cell::read).collect::<Option<_>>()?),
            10 => Cell::Map(value.as_list()?.chunks(2).map(entry).collect::<Option<_>>()?),
            11 => Cell::Other(format!("point({{latitude: {}}})", floats()?.join(", longitude: "))),
            12 => Cell::Other(format!("vecf32([{}])", floats()?.join(","))),
            13 => Cell::Other(instant(value.as_int()?)),
            14 => Cell::Other(format!("date({})", instant(value.as_int()?))),
            // FalkorDB sends a time of day on any date.
            15 => Cell::Other(format!("localtime({})", instant(value.as_int()?.rem_euclid(DAY_S)))),
            16 => Cell::Other(duration(parts_of_duration(value.as_int()?)?)),
            _ => return None,
        })
    }

    pub fn cypher(&self) -> String {
        match self {
            Cell::Int(number) => number.to_string(),
            Cell::Float(number) => float_cypher(*number),
            Cell::Text(text) => format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'")),
            Cell::List(items) => {
                format!("[{}]", items.iter().map(Cell::cypher).collect::<Vec<_>>().join(","))
            }
            Cell::Map(entries) => {
                let entries = entries.iter().map(|(key, value)| format!("{}:{}", name(key), value.cypher()));
                format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
            }
            Cell::Other(expression) => expression.clone(),
        }
    }

    /// The value that [`exact`] was applied to.
    pub fn of_exact(&self) -> Result<Cell> {
        Ok(match self {
            Cell::List(items) => Cell::List(items.iter().map(Cell::of_exact).collect::<Result<_>>()?),
            Cell::Map(_) if let Ok(whole) = self.field("whole") => {
                let half = i32::try_from(self.field("half")?.int()?).map_err(|_| unexpected())?;
                let scale = 2f64.powi(half.saturating_sub(28));
                Cell::Other(float_cypher(whole.int()? as f64 * scale * scale))
            }
            Cell::Map(_) if let Ok(parts) = self.field("parts")?.tuple() => {
                let [months, days, seconds, nanoseconds] = parts.each_ref().map(Cell::int);
                Cell::Other(duration([months?, days?, seconds?, nanoseconds?]))
            }
            Cell::Map(_) => {
                let text = self.field("text")?;
                let expression = match (self.field("type")?.text()?, text.text()?.contains('.')) {
                    ("ZonedDatetime", _) => "datetime(?)",
                    ("ZonedTime", _) => "time(?)",
                    ("Datetime", true) => "localdatetime(datetime(?))",
                    ("Time", true) => "localtime(time(?))",
                    _ => return Ok(self.field("value")?.clone()),
                };
                Cell::Other(expression.replace('?', &text.cypher()))
            }
            other => other.clone(),
        })
    }

    pub fn has_rounded_float(&self) -> bool {
        match self {
            Cell::Float(number) => number.is_finite() && *number != 0.0,
            Cell::List(items) => items.iter().any(Cell::has_rounded_float),
            _ => false,
        }
    }

    pub fn int(&self) -> Result<i64> {
        if let Cell::Int(number) = self { Ok(*number) } else { Err(unexpected()) }
    }
    pub fn text(&self) -> Result<&str> {
        if let Cell::Text(text) = self { Ok(text) } else { Err(unexpected()) }
    }
    pub fn list(&self) -> Result<&[Cell]> {
        if let Cell::List(items) = self { Ok(items) } else { Err(unexpected()) }
    }
    pub fn tuple<const N: usize>(&self) -> Result<&[Cell; N]> {
        self.list()?.try_into().map_err(|_| unexpected())
    }
    pub fn map(&self) -> Result<&[(String, Cell)]> {
        if let Cell::Map(entries) = self { Ok(entries) } else { Err(unexpected()) }
    }
    pub fn field(&self, key: &str) -> Result<&Cell> {
        self.map()?.iter().find(|entry| entry.0 == key).map(|entry| &entry.1).ok_or_else(unexpected)
    }
}

/// A label, type or key, whatever characters it has.
pub fn name(text: &str) -> String {
    format!("`{}`", text.replace('`', "``"))
}

pub fn unexpected() -> AdminError {
    AdminError::Refused("A query has an answer of an unexpected form".into())
}

/// An expression for `value` in which nothing is lost on the wire, down to `depth` levels of lists. Maps stand for what would be:
/// no property holds one.
///
/// FalkorDB sends 15 digits of a float, but computes with all. So it is asked for the float times a power of two that makes it a whole
/// number of about 56 bits. That power comes in two halves, because it may be more than a float holds.
/// Times have whole seconds and no zone on the wire, so they come with their text. A duration is only a number of seconds there,
/// so it comes with its parts from a server that keeps days and months apart.
pub fn exact(value: &str, depth: usize) -> String {
    // FalkorDB computes all branches of a CASE, so each branch is a list with a condition.
    let of_type = |types: &str| format!("t IN [{value}] WHERE typeOf(t) IN [{types}]");
    let half = "toInteger(log(abs(f)) / log(4.0))";
    let float = format!(
        "[f IN [{}] WHERE f <> 0.0 AND f - f = 0.0 \
         | {{half: {half}, whole: toInteger(f * 2.0 ^ (28 - {half}) * 2.0 ^ (28 - {half}))}}][0]",
        of_type("'Float'")
    );
    let times = of_type("'Datetime', 'Time', 'Duration', 'ZonedDatetime', 'ZonedTime'");
    let parts = "[d IN [t] WHERE typeOf(d) = 'Duration' AND toString(duration({days: 45})) = 'P45D' \
                 | [d.months, d.days, d.seconds, d.nanosecondsOfSecond]][0]";
    let time = format!("[{times} | {{type: typeOf(t), text: toString(t), parts: {parts}, value: t}}][0]");
    let list = match depth {
        0 => "null".into(),
        _ => format!("[{} | [x IN t | {}]][0]", of_type("'List'"), exact("x", depth - 1)),
    };
    format!("coalesce({float}, {time}, {list}, {value})")
}

fn float(value: &Value) -> Option<f64> {
    let text = value.as_text()?;
    let number: f64 = text.parse().ok()?;
    // With its 15 digits the greatest float reads as infinite.
    Some(if text.contains(char::is_numeric) { number.clamp(f64::MIN, f64::MAX) } else { number })
}

fn float_cypher(number: f64) -> String {
    if number.is_finite() { format!("{number:?}") } else { format!("toFloat('{number}')") }
}

/// A duration comes as the instant so long after 1970. FalkorDB takes its whole months since then for months.
fn parts_of_duration(seconds: i64) -> Option<[i64; 4]> {
    let start = date(1970, 1, 1);
    let month = start.checked_add(SignedDuration::from_secs(seconds.max(0))).ok()?.first_of_month();
    let months = 12 * i64::from(month.year() - 1970) + i64::from(month.month() - 1);
    let rest = seconds - month.duration_since(start).as_secs();
    Some([months, rest / DAY_S, rest % DAY_S, 0])
}

/// `duration` alone would turn 24 hours into a day.
fn duration([months, days, seconds, nanoseconds]: [i64; 4]) -> String {
    let time = format!("duration({{seconds: {seconds}, nanoseconds: {nanoseconds}}})");
    format!("duration({{months: {months}, days: {days}}}) + duration.inSeconds({EPOCH}, {EPOCH} + {time})")
}

const EPOCH: &str = "localdatetime('1970')";
const DAY_S: i64 = 86_400;
