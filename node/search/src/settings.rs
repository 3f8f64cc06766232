//! The settings that act on searches, by the names of FT.CONFIG. A server gives them the values of its `search-*` directives.

use crate::error::{Error, Result, shown};
use crate::scorer::Scorer;
use crate::work::RESULTS_MAX;

/// A number of results that stands for any, as in Redis 8.
pub const UNLIMITED: usize = 1 << 31;

/// What the node has for options that a command leaves out, and its limits.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Defaults {
    pub dialect: u8,
    pub scorer: Scorer,
    /// 0: none.
    pub timeout_ms: u64,
    /// Words or tags that a pattern may mean. More are left out, as in RediSearch.
    pub expansions_max: usize,
    /// A pattern with fewer letters finds nothing.
    pub prefix_min: usize,
    /// Words of fewer bytes are indexed without their stems.
    pub stemmed_min: usize,
    /// Of FT.SEARCH, with those that LIMIT skips.
    pub results_max: usize,
    /// Of FT.AGGREGATE.
    pub rows_max: usize,
    /// Of one index.
    pub cursors_max: usize,
    pub cursor_idle_ms: u64,
    /// What BM25STD.TANH divides by.
    pub tanh_factor: usize,
}

/// Those of RediSearch 2.10, but for the timeout.
impl Default for Defaults {
    fn default() -> Defaults {
        Defaults {
            dialect: 1,
            scorer: Scorer::default(),
            timeout_ms: 0,
            expansions_max: 200,
            prefix_min: 2,
            stemmed_min: 4,
            results_max: RESULTS_MAX,
            rows_max: UNLIMITED,
            cursors_max: 128,
            cursor_idle_ms: 300_000,
            tanh_factor: 4,
        }
    }
}

pub const UNKNOWN_SETTING: Error = Error::text("Invalid option");
pub const WRONG_TYPE: Error = Error::text("Could not convert argument to expected type");
pub const OUT_OF_BOUNDS: Error = Error::text("Value is outside acceptable bounds");

impl Defaults {
    /// Names and values, as [`Defaults::set`] takes them.
    pub fn all(&self) -> Vec<(&'static str, String)> {
        let limit = |most: usize| if most >= UNLIMITED { "unlimited".into() } else { most.to_string() };
        vec![
            ("BM25STD_TANH_FACTOR", self.tanh_factor.to_string()),
            ("CURSOR_MAX_IDLE", self.cursor_idle_ms.to_string()),
            ("DEFAULT_DIALECT", self.dialect.to_string()),
            ("DEFAULT_SCORER", self.scorer.name().into()),
            ("INDEX_CURSOR_LIMIT", self.cursors_max.to_string()),
            ("MAXAGGREGATERESULTS", limit(self.rows_max)),
            ("MAXEXPANSIONS", self.expansions_max.to_string()),
            ("MAXPREFIXEXPANSIONS", self.expansions_max.to_string()),
            ("MAXSEARCHRESULTS", limit(self.results_max)),
            ("MINPREFIX", self.prefix_min.to_string()),
            ("MINSTEMLEN", self.stemmed_min.to_string()),
            ("ON_TIMEOUT", "fail".into()),
            ("TIMEOUT", self.timeout_ms.to_string()),
        ]
    }

    /// `Err`: nothing was changed.
    pub fn set(&mut self, name: &[u8], value: &[u8]) -> Result<()> {
        let number = || crate::args::integer(value).ok_or(WRONG_TYPE);
        let from = |least| usize::try_from(number()?).ok().filter(|n| *n >= least).ok_or(OUT_OF_BOUNDS);
        let limit = || match value {
            b"unlimited" => Ok(UNLIMITED),
            _ => number().map(|most| usize::try_from(most).map_or(UNLIMITED, |most| most.min(UNLIMITED))),
        };
        match name.to_ascii_uppercase().as_slice() {
            b"BM25STD_TANH_FACTOR" => self.tanh_factor = from(1)?,
            b"CURSOR_MAX_IDLE" => self.cursor_idle_ms = from(1)? as u64,
            b"DEFAULT_DIALECT" if from(1)? > 4 => {
                return Err(Error::text("Default dialect version cannot be higher than 4"));
            }
            b"DEFAULT_DIALECT" => self.dialect = from(1)? as u8,
            b"DEFAULT_SCORER" => {
                let unknown = || Error::new(format!("No such scorer {}", shown(value)));
                self.scorer = Scorer::named(value).ok_or_else(unknown)?;
            }
            b"INDEX_CURSOR_LIMIT" => self.cursors_max = from(0)?,
            b"MAXAGGREGATERESULTS" => self.rows_max = limit()?,
            b"MAXEXPANSIONS" | b"MAXPREFIXEXPANSIONS" => self.expansions_max = from(1)?,
            b"MAXSEARCHRESULTS" => self.results_max = limit()?,
            b"MINPREFIX" => self.prefix_min = from(1)?,
            b"MINSTEMLEN" if from(0)? < 2 => {
                return Err(Error::text("Minimum stem length cannot be lower than 2"));
            }
            b"MINSTEMLEN" => self.stemmed_min = from(2)?,
            b"ON_TIMEOUT" if value.eq_ignore_ascii_case(b"FAIL") => {}
            b"ON_TIMEOUT" => {
                return Err(Error::text("ON_TIMEOUT is always FAIL: no query returns a part of its results"));
            }
            b"TIMEOUT" => self.timeout_ms = from(0)? as u64,
            _ => return Err(UNKNOWN_SETTING),
        }
        Ok(())
    }

    /// LIMIT of FT.SEARCH, without what lies behind the last result that is allowed.
    pub(crate) fn limit_of_search(&self, limit: (usize, usize)) -> Result<(usize, usize)> {
        let (offset, count) = self.checked_limit(limit, self.results_max)?;
        Ok((offset, count.min(self.results_max - offset)))
    }
    /// LIMIT of FT.AGGREGATE.
    pub(crate) fn limit_of_rows(&self, limit: (usize, usize)) -> Result<(usize, usize)> {
        self.checked_limit(limit, self.rows_max)
    }
    fn checked_limit(&self, (offset, count): (usize, usize), count_max: usize) -> Result<(usize, usize)> {
        if count > count_max {
            return Err(Error::new(format!("LIMIT exceeds maximum of {count_max}")));
        }
        if offset > self.results_max {
            return Err(Error::new(format!("OFFSET exceeds maximum of {}", self.results_max)));
        }
        Ok((offset, count))
    }
}
