//! The fields of a date and time, from a map or from ISO 8601. The parsers of `jiff` lack its short forms, such as `2015-W30`.

use super::{DAY_S, Types, out_of_range, seconds_of, unknown_key};
use crate::Result;
use crate::error::refuse;
use crate::value::{Map, Value};
use jiff::civil::{Date, ISOWeekDate, Weekday};

/// Each field with its least and greatest value, and the field that it needs. Those of a date come first.
const FIELDS: [(&str, i64, i64, Option<&str>); 14] = [
    ("year", -9999, 9999, None),
    ("month", 1, 12, None),
    ("day", 1, 31, Some("month")),
    ("week", 1, 53, None),
    ("dayOfWeek", 1, 7, Some("week")),
    ("quarter", 1, 4, None),
    ("dayOfQuarter", 1, 92, Some("quarter")),
    ("ordinalDay", 1, 366, None),
    ("hour", 0, 23, None),
    ("minute", 0, 59, Some("hour")),
    ("second", 0, 59, Some("minute")),
    ("millisecond", 0, 999, Some("second")),
    ("microsecond", 0, 999_999, Some("second")),
    ("nanosecond", 0, 999_999_999, Some("second")),
];
const DATE_FIELDS: usize = 8;

#[derive(Default)]
pub struct Fields(Vec<(&'static str, i64)>);

impl Fields {
    pub fn of_map(map: &Map, wanted: Types) -> Result<Fields> {
        let known = match wanted {
            Types::DATE => &FIELDS[..DATE_FIELDS],
            Types::TIME => &FIELDS[DATE_FIELDS..],
            _ => &FIELDS,
        };
        let mut fields = Fields::default();
        for (key, value) in map.iter() {
            let name =
                known.iter().find(|field| field.0.eq_ignore_ascii_case(key)).ok_or_else(unknown_key)?.0;
            let Value::Int(number) = *value else { refuse!("{name} must be an integer value") };
            fields.0.push((name, number));
        }
        Ok(fields)
    }

    pub fn of_text(text: &str, has_date: bool) -> Option<Fields> {
        let mut fields = Fields::default();
        let (date, time) =
            if has_date { text.split_once(['T', ' ']).unwrap_or((text, "00")) } else { ("", text) };
        if has_date {
            fields.read_date(date)?;
        }
        // Fractions of a second and the offset of a zone are passed over.
        let (time, rest) = time.split_at(time.find(['.', ',', 'Z', '+', '-']).unwrap_or(time.len()));
        fields.read(time, ':', &[("hour", 2), ("minute", 2), ("second", 2)])?;
        rest.chars().all(|c| c.is_ascii_digit() || ".,Z+-:".contains(c)).then_some(fields)
    }

    fn read_date(&mut self, text: &str) -> Option<()> {
        let year_end = match text.strip_prefix(['+', '-']) {
            Some(unsigned) => 1 + unsigned.find('-').unwrap_or(unsigned.len()),
            None => 4,
        };
        let (year, rest) = text.split_at_checked(year_end)?;
        self.0.push(("year", year.parse().ok()?));
        if rest.is_empty() {
            return Some(());
        }
        let rest = rest.strip_prefix('-').unwrap_or(rest);
        match rest.strip_prefix('W') {
            Some(week) => self.read(week, '-', &[("week", 2), ("dayOfWeek", 1)]),
            None if rest.len() == 3 && !rest.contains('-') => self.read(rest, '-', &[("ordinalDay", 3)]),
            None => self.read(rest, '-', &[("month", 2), ("day", 2)]),
        }
    }

    /// Reads one or more of these fields, each with at most so many digits.
    fn read(&mut self, mut text: &str, separator: char, widths: &[(&'static str, usize)]) -> Option<()> {
        for &(name, width) in widths {
            let (digits, rest) =
                text.split_at(text.bytes().take(width).take_while(u8::is_ascii_digit).count());
            self.0.push((name, digits.parse().ok()?));
            if rest.is_empty() {
                return Some(());
            }
            text = rest.strip_prefix(separator).unwrap_or(rest);
        }
        None
    }

    pub fn get(&self, name: &str) -> Option<i64> {
        self.0.iter().find(|field| field.0 == name).map(|field| field.1)
    }

    /// Since 1970, or without a date since midnight.
    pub fn seconds(&self, has_date: bool) -> Result<i64> {
        let first = if has_date { "year" } else { "hour" };
        let Some(first) = self.get(first) else { refuse!("{first} must be specified") };
        for (name, min, max, needed) in FIELDS {
            let Some(number) = self.get(name) else { continue };
            check_range(name, number, min, max)?;
            if let Some(needed) = needed.filter(|needed| self.get(needed).is_none()) {
                refuse!("{name} cannot be specified without {needed}");
            }
        }
        Ok(self.time_s() + if has_date { self.date_s(first as i16)? } else { 0 })
    }

    pub fn time_s(&self) -> i64 {
        ["hour", "minute", "second"].iter().fold(0, |all, name| 60 * all + self.get(name).unwrap_or(0))
    }

    fn date_s(&self, year: i16) -> Result<i64> {
        let first_of = |month: i64| jiff::civil::date(year, month as i8, 1);
        let months = |first: i64, count: i64| -> (Date, i64) {
            (
                first_of(first),
                (first..first + count).map(|month| i64::from(first_of(month).days_in_month())).sum(),
            )
        };
        let (name, (start, days)) = match ["month", "quarter", "week", "ordinalDay"]
            .map(|name| self.get(name))
        {
            [Some(month), None, None, None] => ("day", months(month, 1)),
            [None, Some(quarter), None, None] => ("dayOfQuarter", months(3 * quarter - 2, 3)),
            [None, None, Some(week), None] => {
                let monday =
                    ISOWeekDate::new(year, week as i8, Weekday::Monday).map_err(|_| out_of_range())?.date();
                ("dayOfWeek", (monday, 7.min(Date::MAX.duration_since(monday).as_secs() / DAY_S + 1)))
            }
            [None, None, None, _] => ("ordinalDay", months(1, 12)),
            _ => refuse!("Only one of month, quarter, week and ordinalDay can be specified"),
        };
        let day = self.get(name).unwrap_or(1);
        check_range(name, day, 1, days)?;
        Ok(seconds_of(start.into()) + (day - 1) * DAY_S)
    }
}

fn check_range(name: &str, number: i64, min: i64, max: i64) -> Result<()> {
    if !(min..=max).contains(&number) {
        refuse!("Invalid value for {name} (valid values {min} - {max})");
    }
    Ok(())
}
