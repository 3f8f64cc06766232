//! Zones: fixed offsets, and those of the IANA database. That is the one in the program, so all nodes of a release agree.

use super::out_of_range;
use crate::error::refuse;
use crate::value::Text;
use crate::value::time::{EPOCH, Moment, SECOND_NS, Zone};
use crate::work::Work;
use crate::{Error, Result};
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, Timestamp};

/// Which offset a zone has at which time.
pub(super) enum Rules {
    Fixed(Offset),
    Named(TimeZone, Text),
}

impl Rules {
    pub const UTC: Rules = Rules::Fixed(Offset::UTC);

    /// Of `Z`, `+01:00` or `Europe/Oslo`.
    pub fn of_text(text: &str, work: &Work) -> Result<Rules> {
        if let Some(offset) = offset(text) {
            return Ok(Rules::Fixed(offset));
        }
        work.spend(LOOKUP_NS)?;
        match TimeZoneDatabase::bundled().get(text) {
            Ok(rules) if let Some(name) = rules.iana_name().map(Text::new) => Ok(Rules::Named(rules, name)),
            _ => refuse!(
                "Unknown time zone '{text:.100}': write an offset such as +01:00, or a name such as Europe/Oslo"
            ),
        }
    }
    pub fn of(zone: &Zone, work: &Work) -> Result<Rules> {
        zone.name.as_ref().map_or(Ok(Rules::Fixed(zone.offset)), |name| Rules::of_text(name, work))
    }

    /// A time that the clocks skip moves on by the gap. One that they show twice has the `preferred` offset, or else the earlier.
    pub fn at_local(&self, local: DateTime, preferred: Option<Offset>) -> Result<Moment> {
        let offset = match self {
            Rules::Fixed(offset) => *offset,
            Rules::Named(rules, _) => match rules.to_ambiguous_timestamp(local).offset() {
                AmbiguousOffset::Unambiguous { offset } => offset,
                AmbiguousOffset::Fold { after, .. } if preferred == Some(after) => after,
                AmbiguousOffset::Fold { before, .. } => before,
                AmbiguousOffset::Gap { before, .. } => return self.at_utc(self.with(local, before).utc_ns()),
            },
        };
        Ok(self.with(local, offset))
    }

    /// `ns` since 1970.
    pub fn at_utc(&self, ns: i128) -> Result<Moment> {
        let offset = match self {
            Rules::Fixed(offset) => *offset,
            Rules::Named(rules, _) => {
                let (min, max) = (Timestamp::MIN.as_second(), Timestamp::MAX.as_second());
                let second = ns.div_euclid(SECOND_NS).clamp(min.into(), max.into()) as i64;
                rules.to_offset(Timestamp::from_second(second).map_err(|_| out_of_range())?)
            }
        };
        Ok(self.with(shifted(EPOCH, ns + i128::from(offset.seconds()) * SECOND_NS)?, offset))
    }

    fn with(&self, local: DateTime, offset: Offset) -> Moment {
        let name = if let Rules::Named(_, name) = self { Some(name.clone()) } else { None };
        Moment { date: Some(local.date()), time: Some(local.time()), zone: Some(Zone { offset, name }) }
    }
}

pub(super) fn shifted(at: DateTime, ns: i128) -> Result<DateTime> {
    let by = SignedDuration::try_from_nanos_i128(ns);
    by.and_then(|by| at.checked_add(by).ok()).ok_or_else(out_of_range)
}

/// What follows a time in a text: an offset, a name in brackets, or both. Both must agree at that time.
pub(super) fn at_written(local: DateTime, written: &str, work: &Work) -> Result<Moment> {
    let (fixed, name) = match written.strip_suffix(']').and_then(|rest| rest.split_once('[')) {
        Some((fixed, name)) => (fixed, Some(name)),
        None => (written, None),
    };
    let invalid = || Error::new(format!("Invalid offset '{fixed:.100}' of a time zone"));
    let fixed = (!fixed.is_empty()).then(|| offset(fixed).ok_or_else(invalid)).transpose()?;
    let Some(name) = name else { return Rules::Fixed(fixed.unwrap_or(Offset::UTC)).at_local(local, None) };
    let rules = Rules::of_text(name, work)?;
    // In RFC 9557 a Z says that the time is in UTC, and leaves the offset open.
    if written.starts_with('Z') {
        return rules.at_utc(Rules::UTC.with(local, Offset::UTC).utc_ns());
    }
    let moment = rules.at_local(local, fixed)?;
    match fixed {
        Some(fixed) if moment != rules.with(local, fixed) => {
            refuse!("The time zone {name} does not have the offset {} at {local}", offset_text(fixed))
        }
        _ => Ok(moment),
    }
}

/// `Z`, `+01`, `+0100` or `+01:00:30`, up to 18 hours.
fn offset(text: &str) -> Option<Offset> {
    if text == "Z" {
        return Some(Offset::UTC);
    }
    let (mut rest, mut seconds) = (text.strip_prefix(['+', '-'])?, 0);
    for unit_s in [3600, 60, 1] {
        let (digits, behind) = rest.split_at_checked(2)?;
        let count: i32 = digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())??;
        seconds += (count < 60).then_some(count * unit_s)?;
        if behind.is_empty() {
            let signed = if text.starts_with('-') { -seconds } else { seconds };
            return Offset::from_seconds(signed).ok().filter(|_| seconds <= 18 * 3600);
        }
        rest = behind.strip_prefix(':').unwrap_or(behind);
    }
    None
}

pub(super) fn offset_text(offset: Offset) -> String {
    let (sign, size) = (if offset.seconds() < 0 { '-' } else { '+' }, offset.seconds().abs());
    match (size / 3600, size / 60 % 60, size % 60) {
        (0, 0, 0) => "Z".into(),
        (hours, minutes, 0) => format!("{sign}{hours:02}:{minutes:02}"),
        (hours, minutes, seconds) => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
    }
}

pub(super) fn iso_text(zone: &Zone) -> String {
    offset_text(zone.offset) + &zone.name.as_ref().map(|name| format!("[{name}]")).unwrap_or_default()
}

const LOOKUP_NS: usize = 1000;
