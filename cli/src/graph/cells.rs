//! Reads the values of a compact reply, and writes them as Cypher.

use crate::cluster::{AdminError, Result};
use jiff::SignedDuration;
use jiff::civil::date;
use proto::resp::Value;

pub enum Cell {
    Int(i64),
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
        let floats = || value.as_list()?.iter().map(float).collect::<Option<Vec<_>>>();
        let instant = || Some(format!("localdatetime('1970') + duration({{seconds: {}}})", value.as_int()?));
        let entry = |pair: &[Value]| Some((pair[0].as_text()?.into(), Cell::read(pair.get(1)?)?));
        Some(match code {
            1 => Cell::Other("null".into()),
            2 => Cell::Text(value.as_text()?.into()),
            3 => Cell::Int(value.as_int()?),
            4 => Cell::Other(value.as_text()?.parse::<bool>().ok()?.to_string()),
            5 => Cell::Other(float(value)?),
            6 => Cell::List(value.as_list()?.iter().map(Cell::read).collect::<Option<_>>()?),
            10 => Cell::Map(value.as_list()?.chunks(2).map(entry).collect::<Option<_>>()?),
            11 => Cell::Other(format!("point({{latitude: {}}})", floats()?.join(", longitude: "))),
            12 => Cell::Other(format!("vecf32([{}])", floats()?.join(","))),
            13 => Cell::Other(instant()?),
            14 => Cell::Other(format!("date({})", instant()?)),
            15 => Cell::Other(format!("localtime({})", instant()?)),
            16 => Cell::Other(duration(value.as_int()?)?),
            _ => return None,
        })
    }

    pub fn cypher(&self) -> String {
        match self {
            Cell::Int(number) => number.to_string(),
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

fn float(value: &Value) -> Option<String> {
    let text = value.as_text()?;
    let number: f64 = text.parse().ok()?;
    Some(match text.contains(char::is_numeric) {
        // With its 15 digits the greatest float reads as infinite.
        true => format!("{:?}", number.clamp(f64::MIN, f64::MAX)),
        false => format!("toFloat('{number}')"),
    })
}

/// A duration comes as the instant so long after 1970. FalkorDB takes its whole months since then for months.
fn duration(seconds: i64) -> Option<String> {
    let start = date(1970, 1, 1);
    let month = start.checked_add(SignedDuration::from_secs(seconds.max(0))).ok()?.first_of_month();
    let months = 12 * i64::from(month.year() - 1970) + i64::from(month.month() - 1);
    Some(format!(
        "duration({{months: {months}, seconds: {}}})",
        seconds - month.duration_since(start).as_secs()
    ))
}
