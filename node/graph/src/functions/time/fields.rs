//! The fields of a date and time, from a map or from ISO 8601. The parsers of `jiff` lack its short forms, such as `2015-W30`.

use super::components::{of_date, of_time};
use super::zone::shifted;
use super::{Kind, out_of_range, unknown_key};
use crate::Result;
use crate::error::refuse;
use crate::value::Value;
use crate::value::time::{DAY_NS, Moment};
use jiff::civil::{Date, ISOWeekDate, Time, Weekday};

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
pub(super) struct Fields {
    given: Vec<(&'static str, i64)>,
    kept_ns: i64,
}

impl Fields {
    /// An entry of a map.
    pub fn add(&mut self, key: &str, value: &Value, kind: Kind) -> Result<()> {
        let (of_date, of_time) = FIELDS.split_at(DATE_FIELDS);
        let mut known =
            of_date.iter().filter(|_| kind.has_date).chain(of_time.iter().filter(|_| kind.has_time));
        let name = known.find(|field| field.0.eq_ignore_ascii_case(key)).ok_or_else(unknown_key)?.0;
        let Value::Int(number) = *value else { refuse!("{name} must be an integer value") };
        self.given.push((name, number));
        Ok(())
    }
    /// A fraction that the fields name is added to this one.
    pub fn add_to_fraction(&mut self, ns: i32) {
        self.kept_ns = ns.into();
    }

    /// Also gives what follows the seconds: their fraction and the zone.
    pub fn of_text(text: &str, has_date: bool) -> Option<(Fields, &str)> {
        let mut fields = Fields::default();
        let (date, time) =
            if has_date { text.split_once(['T', ' ']).unwrap_or((text, "00")) } else { ("", text) };
        if has_date {
            fields.read_date(date)?;
        }
        let (time, rest) = time.split_at(time.find(['.', ',', 'Z', '+', '-', '[']).unwrap_or(time.len()));
        fields.read(time, ':', &[("hour", 2), ("minute", 2), ("second", 2)])?;
        Some((fields, rest))
    }

    /// Gives what follows it. Digits behind the ninth are dropped.
    pub fn read_fraction<'t>(&mut self, text: &'t str) -> &'t str {
        let Some(text) = text.strip_prefix(['.', ',']) else { return text };
        let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
        let nine = digits.bytes().chain(std::iter::repeat(b'0')).take(9);
        self.given.push(("nanosecond", nine.fold(0, |all, digit| 10 * all + i64::from(digit - b'0'))));
        rest
    }

    fn read_date(&mut self, text: &str) -> Option<()> {
        let year_end = match text.strip_prefix(['+', '-']) {
            Some(unsigned) => 1 + unsigned.find('-').unwrap_or(unsigned.len()),
            None => 4,
        };
        let (year, rest) = text.split_at_checked(year_end)?;
        self.given.push(("year", year.parse().ok()?));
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
            self.given.push((name, digits.parse().ok()?));
            if rest.is_empty() {
                return Some(());
            }
            text = rest.strip_prefix(separator).unwrap_or(rest);
        }
        None
    }

    pub fn get(&self, name: &str) -> Option<i64> {
        self.given.iter().find(|field| field.0 == name).map(|field| field.1)
    }

    /// The local moment that has these fields, and the others of `base`.
    pub fn on(&self, base: &Moment, kind: Kind) -> Result<Moment> {
        let (first, has_base) =
            if kind.has_date { ("year", base.date.is_some()) } else { ("hour", base.time.is_some()) };
        if !has_base && self.get(first).is_none() {
            refuse!("{first} must be specified");
        }
        for (at, (name, min, max, needed)) in FIELDS.into_iter().enumerate() {
            let Some(number) = self.get(name) else { continue };
            check_range(name, number, min, max)?;
            let has_base = if at < DATE_FIELDS { base.date.is_some() } else { base.time.is_some() };
            if let Some(needed) = needed.filter(|needed| !has_base && self.get(needed).is_none()) {
                refuse!("{name} cannot be specified without {needed}");
            }
        }
        let date = kind.has_date.then(|| self.date(base.date)).transpose()?;
        Ok(Moment { date, time: Some(self.time(base.time.unwrap_or(Time::midnight()))?), zone: None })
    }

    fn time(&self, base: Time) -> Result<Time> {
        let [hour, minute, second] = ["hour", "minute", "second"]
            .map(|name| self.get(name).or(of_time(base, name)).unwrap_or(0) as i8);
        let parts = [("millisecond", 1_000_000), ("microsecond", 1000), ("nanosecond", 1)];
        let given =
            parts.iter().filter_map(|(name, unit_ns)| Some(self.get(name)? * unit_ns)).reduce(|a, b| a + b);
        let ns = given.map_or(base.subsec_nanosecond().into(), |ns| ns + self.kept_ns);
        check_range("nanosecond", ns, 0, 999_999_999)?;
        Ok(jiff::civil::time(hour, minute, second, ns as i32))
    }

    /// A day of `base` that the month or the quarter does not have becomes its last day.
    fn date(&self, base: Option<Date>) -> Result<Date> {
        let of_base = |name: &str| of_date(base?, &name.to_ascii_lowercase());
        let get = |name: &str| self.get(name).or_else(|| of_base(name)).unwrap_or(1);
        let months = |first: i64, count: i64| -> (Date, i64) {
            let first_of = |month: i64| jiff::civil::date(get("year") as i16, month as i8, 1);
            (
                first_of(first),
                (first..first + count).map(|month| i64::from(first_of(month).days_in_month())).sum(),
            )
        };
        let forms = [["month", "day"], ["quarter", "dayOfQuarter"], ["week", "dayOfWeek"], ["ordinalDay"; 2]];
        let (name, (start, days)) = match forms.map(|names| names.iter().any(|name| self.get(name).is_some()))
        {
            [_, false, false, false] => ("day", months(get("month"), 1)),
            [false, true, false, false] => ("dayOfQuarter", months(3 * get("quarter") - 2, 3)),
            [false, false, true, false] => {
                let year = self.get("year").unwrap_or_else(|| get("weekYear")) as i16;
                let monday =
                    ISOWeekDate::new(year, get("week") as i8, Weekday::Monday).map_err(|_| out_of_range())?;
                (
                    "dayOfWeek",
                    (monday.date(), 7.min(Date::MAX.duration_since(monday.date()).as_hours() / 24 + 1)),
                )
            }
            [false, false, false, true] => ("ordinalDay", months(1, 12)),
            _ => refuse!("Only one of month, quarter, week and ordinalDay can be specified"),
        };
        let day = self.get(name).unwrap_or_else(|| get(name).min(days));
        check_range(name, day, 1, days)?;
        Ok(shifted(start.into(), i128::from(day - 1) * DAY_NS)?.date())
    }
}

fn check_range(name: &str, number: i64, min: i64, max: i64) -> Result<()> {
    if !(min..=max).contains(&number) {
        refuse!("Invalid value for {name} (valid values {min} - {max})");
    }
    Ok(())
}
