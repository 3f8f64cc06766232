//! The arguments of the commands that find series by their labels.

use super::filter::Filter;
use super::query::Query;
use super::words::{Words, is};
use crate::{Args, Error};
use storage::value::series::Aggregator;

pub(super) struct Question<'a> {
    pub filter: Filter<'a>,
    pub asked: Asked<'a>,
    pub shown: Shown<'a>,
}

pub(super) enum Asked<'a> {
    Keys,
    /// The values of this label, or the names of all.
    Labels(Option<&'a [u8]>),
    Last {
        has_latest: bool,
    },
    Range {
        query: Query,
        grouping: Option<Grouping<'a>>,
        has_empty_series: bool,
    },
}

/// Which labels the reply has.
pub(super) enum Shown<'a> {
    All,
    Selected(Args<'a>),
}

#[derive(Clone, Copy)]
pub(super) struct Grouping<'a> {
    pub label: &'a [u8],
    pub reducer: Aggregator,
}

/// As in Redis.
const SELECTED_MAX: usize = 50;
/// What ends SELECTED_LABELS.
const OPTIONS: [&str; 11] = [
    "FILTER",
    "WITHLABELS",
    "AGGREGATION",
    "ALIGN",
    "COUNT",
    "LATEST",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "GROUPBY",
    "REDUCE",
    "EXCLUDEEMPTY",
];

impl<'a> Question<'a> {
    /// `name`: of the command as it is declared.
    pub fn parse(name: &str, args: Args<'a>) -> Result<Question<'a>, Error> {
        let words = Words::of(args, 1);
        match name {
            "ts.queryindex" => Ok(Question {
                filter: Filter::parse(words.all)?,
                asked: Asked::Keys,
                shown: Shown::Selected(&[]),
            }),
            "ts.querylabels" => Question::of_labels(words),
            "ts.mget" => {
                let filter = words.behind("FILTER").ok_or_else(|| words.wrong_arity())?;
                let (shown, asked) = (Shown::parse(words)?, Asked::Last { has_latest: words.has("LATEST") });
                Ok(Question { filter: Filter::parse(filter)?, asked, shown })
            }
            _ => Question::of_range(words, name == "ts.mrevrange"),
        }
    }

    fn of_labels(words: Words<'a>) -> Result<Question<'a>, Error> {
        let (label, rest) = match words.all {
            [what, rest @ ..] if is(what, "LABELS") => (None, rest),
            [what, label, rest @ ..] if is(what, "VALUES") => (Some(*label), rest),
            [what] if is(what, "VALUES") => return Err(words.wrong_arity()),
            _ => return Err(refusal!("unknown subtype, must be one of LABELS|VALUES")),
        };
        let filter = match rest {
            [] => Filter::default(),
            [word, conditions @ ..] if is(word, "FILTER") => Filter::parse(conditions)?,
            _ => return Err(refusal!("unknown argument, expected FILTER")),
        };
        Ok(Question { filter, asked: Asked::Labels(label), shown: Shown::All })
    }

    fn of_range(words: Words<'a>, is_reverse: bool) -> Result<Question<'a>, Error> {
        let end = words.position("GROUPBY").unwrap_or(words.all.len());
        // The label of the groups and their reducer may be called as an option is.
        let options = Words { all: &words.all[..end.max(2)], ..words };
        let query = Query::parse(options, is_reverse, 1)?;
        let start = words.position("FILTER").ok_or(refusal!("missing FILTER argument"))? + 1;
        let shown = Shown::parse(options)?;
        let filter =
            match words.all.get(start..end).ok_or(refusal!("GROUPBY should always come after filter"))? {
                [] => return Err(refusal!("missing labels for filter argument")),
                conditions => Filter::parse(conditions)?,
            };
        let grouping = match words.all[end..] {
            [] => None,
            [_, label, word, name] if is(word, "REDUCE") => {
                let reduces =
                    |own: &Aggregator| !matches!(own, Aggregator::First | Aggregator::Last | Aggregator::Twa);
                Some(Grouping {
                    label,
                    reducer: Aggregator::named(name)
                        .filter(reduces)
                        .ok_or(refusal!("Invalid reducer type"))?,
                })
            }
            _ => return Err(words.wrong_arity()),
        };
        let has_empty_series = !options.has("EXCLUDEEMPTY");
        match grouping {
            Some(_) if query.aggregators(0).len() > 1 => {
                Err(refusal!("GROUPBY is not allowed when multiple aggregators are specified"))
            }
            Some(_) if !has_empty_series => Err(refusal!("EXCLUDEEMPTY is not allowed with GROUPBY")),
            _ => Ok(Question { filter, asked: Asked::Range { query, grouping, has_empty_series }, shown }),
        }
    }
}

impl<'a> Shown<'a> {
    fn parse(words: Words<'a>) -> Result<Shown<'a>, Error> {
        let rest = match (words.has("WITHLABELS"), words.behind("SELECTED_LABELS")) {
            (true, Some(_)) => return Err(refusal!("cannot accept WITHLABELS and SELECT_LABELS together")),
            (true, None) => return Ok(Shown::All),
            (false, None) => return Ok(Shown::Selected(&[])),
            (false, Some(rest)) => rest,
        };
        match rest.iter().take_while(|word| !OPTIONS.iter().any(|option| is(word, option))).count() {
            0 => Err(refusal!("SELECT_LABELS should have at least 1 parameter")),
            count @ ..=SELECTED_MAX => Ok(Shown::Selected(&rest[..count])),
            _ => Err(refusal!("reached max size for SELECT_LABELS")),
        }
    }
}
