//! Times in UTC as dates, written and read as C's `strftime` and `strptime` do.

pub const DAY: i64 = 24 * 3600;
/// Beyond it years have more than six digits.
pub const SECONDS_MAX: f64 = 3e13;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// A day of the Gregorian calendar.
#[derive(Clone, Copy, Debug)]
pub struct Date {
    pub year: i64,
    /// From 1 on.
    pub month: i64,
    pub day: i64,
}

impl Date {
    /// Follows Howard Hinnant's `civil_from_days`.
    pub fn of(seconds: i64) -> Date {
        let days = seconds.div_euclid(DAY) + 719_468;
        let era = days.div_euclid(146_097);
        let of_era = days.rem_euclid(146_097);
        let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
        let of_year = of_era - (365 * year + year / 4 - year / 100);
        let month = (5 * of_year + 2) / 153;
        let day = of_year - (153 * month + 2) / 5 + 1;
        let month = if month < 10 { month + 3 } else { month - 9 };
        Date { year: year + era * 400 + (month <= 2) as i64, month, day }
    }
    /// When the day begins. Follows `days_from_civil`.
    pub fn seconds(self) -> i64 {
        let year = self.year - (self.month <= 2) as i64;
        let era = year.div_euclid(400);
        let of_era = year.rem_euclid(400);
        let month = (self.month + 9) % 12;
        let of_year = (153 * month + 2) / 5 + self.day - 1;
        (era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468) * DAY
    }
    /// From Sunday on, which is 0.
    pub fn weekday(self) -> i64 {
        (self.seconds() / DAY + 4).rem_euclid(7)
    }
    /// From 0 on.
    pub fn day_of_year(self) -> i64 {
        (self.seconds() - Date { month: 1, day: 1, ..self }.seconds()) / DAY
    }
    /// The Thursday of its week, which gives a week of ISO 8601 its year and its number.
    fn thursday(self) -> Date {
        Date::of(self.seconds() + (3 - (self.weekday() + 6) % 7) * DAY)
    }
    /// Week 1 begins on the first day of the year that is the weekday `first`.
    fn week(self, first: i64) -> i64 {
        (self.day_of_year() + 7 - (self.weekday() + 7 - first) % 7) / 7
    }
}

/// What is no conversion stays as it is.
pub fn write(seconds: i64, mut format: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    loop {
        let (text, rest) = match format {
            [] => return out,
            [b'%', flag @ (b'-' | b'_' | b'0' | b'^' | b'E' | b'O'), kind, rest @ ..] => {
                (convert(seconds, *kind).map(|text| with_flag(text, *flag)), rest)
            }
            [b'%', kind, rest @ ..] => (convert(seconds, *kind), rest),
            [_, rest @ ..] => (None, rest),
        };
        out.extend_from_slice(
            text.as_ref().map_or(&format[..format.len() - rest.len()], |text| text.as_bytes()),
        );
        format = rest;
    }
}

/// The flags of the GNU C library: no padding, spaces, zeros, and capitals.
fn with_flag(text: String, flag: u8) -> String {
    let width = text.len();
    match (flag, text.trim_start().parse::<u64>()) {
        (b'^', _) => text.to_uppercase(),
        (b'-', Ok(number)) => number.to_string(),
        (b'_', Ok(number)) => format!("{number:width$}"),
        (b'0', Ok(number)) => format!("{number:0width$}"),
        _ => text,
    }
}

/// The conversions that stand for several others.
fn compound(kind: u8) -> Option<&'static [u8]> {
    Some(match kind {
        b'F' => b"%Y-%m-%d",
        b'T' | b'X' => b"%H:%M:%S",
        b'D' | b'x' => b"%m/%d/%y",
        b'R' => b"%H:%M",
        b'r' => b"%I:%M:%S %p",
        b'c' => b"%a %b %e %H:%M:%S %Y",
        _ => return None,
    })
}

fn convert(seconds: i64, kind: u8) -> Option<String> {
    let (date, time) = (Date::of(seconds), seconds.rem_euclid(DAY));
    let (hour, minute, second) = (time / 3600, time / 60 % 60, time % 60);
    let noon_hour = (hour + 11) % 12 + 1;
    let (month, day) = (MONTHS[date.month as usize - 1], DAYS[date.weekday() as usize]);
    Some(match kind {
        b'Y' => date.year.to_string(),
        b'y' => format!("{:02}", date.year.rem_euclid(100)),
        b'C' => format!("{:02}", date.year.div_euclid(100)),
        b'm' => format!("{:02}", date.month),
        b'd' => format!("{:02}", date.day),
        b'e' => format!("{:2}", date.day),
        b'j' => format!("{:03}", date.day_of_year() + 1),
        b'H' => format!("{hour:02}"),
        b'I' => format!("{noon_hour:02}"),
        b'M' => format!("{minute:02}"),
        b'S' => format!("{second:02}"),
        b'p' => if hour < 12 { "AM" } else { "PM" }.into(),
        b'a' => day[..3].into(),
        b'A' => day.into(),
        b'b' | b'h' => month[..3].into(),
        b'B' => month.into(),
        b'w' => date.weekday().to_string(),
        b'u' => ((date.weekday() + 6) % 7 + 1).to_string(),
        b's' => seconds.to_string(),
        b'Z' => "GMT".into(),
        b'z' => "+0000".into(),
        b'n' => "\n".into(),
        b't' => "\t".into(),
        b'%' => "%".into(),
        b'k' => format!("{hour:2}"),
        b'l' => format!("{noon_hour:2}"),
        b'P' => if hour < 12 { "am" } else { "pm" }.into(),
        b'G' => date.thursday().year.to_string(),
        b'g' => format!("{:02}", date.thursday().year.rem_euclid(100)),
        b'V' => format!("{:02}", date.thursday().day_of_year() / 7 + 1),
        b'U' => format!("{:02}", date.week(0)),
        b'W' => format!("{:02}", date.week(1)),
        other => String::from_utf8(write(seconds, compound(other)?)).expect("ASCII"),
    })
}

/// `None`: the text is not of that form.
pub fn read(text: &[u8], format: &[u8]) -> Option<i64> {
    let mut parts = Parts { text, ..Parts::default() };
    parts.read(format)?;
    if let Some(seconds) = parts.seconds {
        return Some(seconds);
    }
    let date = Date { year: parts.year.unwrap_or(1900), month: parts.month, day: parts.day };
    let hour = match parts.is_afternoon {
        Some(is_afternoon) => parts.hour % 12 + 12 * is_afternoon as i64,
        None => parts.hour,
    };
    Some(date.seconds() + hour * 3600 + parts.minute * 60 + parts.second - parts.offset)
}

struct Parts<'a> {
    text: &'a [u8],
    year: Option<i64>,
    month: i64,
    day: i64,
    hour: i64,
    minute: i64,
    second: i64,
    /// Of the time zone, in seconds.
    offset: i64,
    is_afternoon: Option<bool>,
    seconds: Option<i64>,
}

impl Default for Parts<'_> {
    fn default() -> Self {
        Parts {
            text: b"",
            year: None,
            month: 1,
            day: 1,
            hour: 0,
            minute: 0,
            second: 0,
            offset: 0,
            is_afternoon: None,
            seconds: None,
        }
    }
}

impl Parts<'_> {
    fn read(&mut self, format: &[u8]) -> Option<()> {
        let mut bytes = format.iter();
        while let Some(&byte) = bytes.next() {
            match byte {
                b'%' => self.part(*bytes.next()?)?,
                _ if byte.is_ascii_whitespace() => self.text = self.text.trim_ascii_start(),
                _ => self.text = self.text.strip_prefix(&[byte])?,
            }
        }
        Some(())
    }

    fn part(&mut self, kind: u8) -> Option<()> {
        match kind {
            b'Y' => self.year = Some(self.number(4, 0..=9999)?),
            b'y' => {
                let year = self.number(2, 0..=99)?;
                self.year = Some(year + if year < 69 { 2000 } else { 1900 });
            }
            b'm' => self.month = self.number(2, 1..=12)?,
            b'd' | b'e' => self.day = self.number(2, 1..=31)?,
            b'H' | b'I' | b'k' | b'l' => self.hour = self.number(2, 0..=23)?,
            b'M' => self.minute = self.number(2, 0..=59)?,
            b'S' => self.second = self.number(2, 0..=60)?,
            b's' => self.seconds = Some(self.number(13, 0..=SECONDS_MAX as i64)?),
            b'b' | b'B' | b'h' => self.month = self.name(&MONTHS)? + 1,
            b'a' | b'A' => drop(self.name(&DAYS)?),
            b'p' => self.is_afternoon = Some(self.name(&["AM ", "PM "])? == 1),
            b'j' => (self.month, self.day) = (1, self.number(3, 1..=366)?),
            b'n' | b't' => self.text = self.text.trim_ascii_start(),
            b'z' => self.offset = self.zone()?,
            b'Z' => drop(self.name(&["UTC", "GMT"])?),
            b'%' => self.text = self.text.strip_prefix(b"%")?,
            other => self.read(compound(other)?)?,
        }
        Some(())
    }

    /// `Z`, `+02`, `+0200` or `+02:00`, in seconds.
    fn zone(&mut self) -> Option<i64> {
        let sign = match self.text.split_off_first()? {
            b'Z' => return Some(0),
            b'+' => 1,
            b'-' => -1,
            _ => return None,
        };
        let hours = self.number(2, 0..=24)?;
        self.text = self.text.strip_prefix(b":").unwrap_or(self.text);
        let minutes =
            if self.text.first().is_some_and(u8::is_ascii_digit) { self.number(2, 0..=59)? } else { 0 };
        Some(sign * (hours * 3600 + minutes * 60))
    }

    fn number(&mut self, digits_max: usize, bounds: std::ops::RangeInclusive<i64>) -> Option<i64> {
        let text = self.text.trim_ascii_start();
        let len = text.iter().take(digits_max).take_while(|byte| byte.is_ascii_digit()).count();
        let number = crate::args::integer(&text[..len]).filter(|number| bounds.contains(number))?;
        self.text = &text[len..];
        Some(number)
    }

    /// The place of a name, which may be cut to three letters.
    fn name(&mut self, names: &[&str]) -> Option<i64> {
        let is = |name: &str| {
            let start = self.text.get(..name.len())?;
            start.eq_ignore_ascii_case(name.as_bytes()).then_some(name.len())
        };
        let find = |(place, name): (usize, &&str)| {
            let short = name[..3].trim_end();
            Some((place as i64, is(name).or_else(|| is(short))?))
        };
        let (place, len) = names.iter().enumerate().find_map(find)?;
        self.text = &self.text[len..];
        Some(place)
    }
}
