//! The moment that a restore is asked for.

use crate::Stamp;
use jiff::Timestamp;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Moment {
    At(Stamp),
    /// The newest one that all slots have.
    Latest,
    /// Each slot as far as it goes.
    End,
}

impl Moment {
    pub fn parse(text: &str) -> Result<Moment, String> {
        let at = |time: Timestamp| u64::try_from(time.as_millisecond()).ok();
        match text.to_ascii_lowercase().as_str() {
            "latest" => Ok(Moment::Latest),
            "end" => Ok(Moment::End),
            _ => (text.parse().ok().or_else(|| at(text.parse().ok()?)).map(Moment::At)).ok_or_else(|| {
                "a moment is a time with its zone, such as 2026-12-29T14:04:59.309Z, or milliseconds since 1970, or latest, or end".into()
            }),
        }
    }
}

/// As RFC 3339, with milliseconds.
pub fn text(stamp: Stamp) -> String {
    let time = i64::try_from(stamp).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{stamp} ms since 1970"), |time| format!("{time:.3}"))
}
