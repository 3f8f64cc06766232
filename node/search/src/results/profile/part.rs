//! The matchers of a query as RediSearch shows its iterators.

use super::{begin_list, begin_reply, reply_tally, reply_time};
use crate::error::shown;
use crate::matching::matcher::{Matcher, MatcherKind};
use crate::matching::matches::Matches;
use crate::value::number_text;
use crate::watch::Tally;
use proto::resp::Reply;

/// A part of a query.
#[derive(Default)]
pub struct Part {
    kind: &'static str,
    /// Of a union: what the query has in its place.
    origin: Option<String>,
    /// Of a list or a column: what is looked for, and how many documents it has.
    term: Option<(String, usize)>,
    /// The time includes that of its parts.
    tally: Tally,
    parts: Vec<Part>,
}

impl Part {
    /// The parts of a query, without times and counts: see [`super::Profile`] for these.
    pub fn of(matches: &Matches) -> Part {
        Part::with_tally(matches, Tally::default())
    }

    /// `tally`: of all matching, which includes the search for the nearest vectors.
    pub(super) fn with_tally(matches: &Matches, tally: Tally) -> Part {
        let matcher = &matches.plan.matcher;
        if matches.nearest().is_none() {
            return Part::of_matcher(matcher);
        }
        let filter = (!matches!(matcher.kind, MatcherKind::All)).then(|| Part::of_matcher(matcher));
        Part { kind: "VECTOR", tally, parts: filter.into_iter().collect(), ..Part::default() }
    }

    fn of_matcher(matcher: &Matcher) -> Part {
        let pair = |a: f64, between: &str, b: f64| Some(number_text(a) + between + &number_text(b));
        let (kind, term) = match &matcher.kind {
            MatcherKind::Empty => ("EMPTY", None),
            MatcherKind::All => ("WILDCARD", None),
            MatcherKind::Word { text, reader, .. } => {
                (if reader.is_tag() { "TAG" } else { "TEXT" }, Some(shown(text).into_owned()))
            }
            MatcherKind::Range { low, high, .. } => ("NUMERIC", pair(low.number, " - ", high.number)),
            MatcherKind::Near { point, .. } => ("GEO", pair(point.longitude, ",", point.latitude)),
            MatcherKind::Shape { .. } => ("GEOSHAPE", None),
            MatcherKind::Distances(..) => ("METRIC - VECTOR DISTANCE", None),
            MatcherKind::And { .. } => ("INTERSECT", None),
            MatcherKind::Or(_) => ("UNION", None),
            MatcherKind::Not(_) => ("NOT", None),
            MatcherKind::Maybe(_) => ("OPTIONAL", None),
        };
        let trace = matcher.trace.as_deref().cloned().unwrap_or_default();
        Part {
            kind,
            origin: (kind == UNION).then(|| trace.origin.unwrap_or(UNION.into())),
            term: term.map(|term| (term, matcher.size)),
            tally: trace.tally,
            parts: match &matcher.kind {
                MatcherKind::And { parts, order, .. } => {
                    order.iter().map(|part| Part::of_matcher(&parts[*part])).collect()
                }
                _ => matcher.parts().iter().map(Part::of_matcher).collect(),
            },
        }
    }

    /// Adds it to a reply that stands in `answer`.
    pub fn reply(&self, is_limited: bool, answer: &Reply, out: &mut Reply) {
        begin_reply(answer, 1, out);
        self.reply_line(is_limited, out);
    }
    pub(super) fn reply_line(&self, is_limited: bool, out: &mut Reply) {
        begin_list("Iterators profile", 1, out);
        self.write(is_limited, out);
    }

    pub(super) fn write_as_redis_8(&self, is_limited: bool, out: &mut Reply) {
        out.fields(|f| {
            f.simple_field("Type").simple(self.kind);
            if let Some(origin) = &self.origin {
                f.simple_field("Query type").simple(origin);
            }
            if let Some((term, _)) = &self.term {
                f.simple_field("Term").simple(term);
            }
            reply_time(self.tally.time, f.simple_field("Time"));
            f.simple_field("Number of reading operations").int(self.tally.count as i64);
            if let Some((_, size)) = self.term {
                f.simple_field("Estimated number of matches").int(size as i64);
            }
            if self.parts.is_empty() {
                return;
            }
            let out = f.simple_field(self.name_of_parts());
            if self.is_counted(is_limited) {
                return self.write_count(out);
            }
            if self.has_list() {
                out.array(self.parts.len());
            }
            for part in &self.parts {
                part.write_as_redis_8(is_limited, out);
            }
        });
    }

    fn has_list(&self) -> bool {
        matches!(self.kind, UNION | "INTERSECT")
    }
    fn name_of_parts(&self) -> &'static str {
        if self.has_list() { "Child iterators" } else { "Child iterator" }
    }
    /// LIMITED shows only the number of a pattern's words.
    fn is_counted(&self, is_limited: bool) -> bool {
        is_limited && self.origin.as_ref().is_some_and(|origin| origin != UNION)
    }
    fn write_count(&self, out: &mut Reply) {
        out.simple(&format!("The number of iterators in the union is {}", self.parts.len()));
    }

    fn write(&self, is_limited: bool, out: &mut Reply) {
        let has_parts = !self.parts.is_empty();
        let pairs = 3 + self.origin.iter().len() + 2 * self.term.iter().len() + usize::from(has_parts);
        let is_counted = self.is_counted(is_limited);
        // RESP2 has the parts one behind the other in the place of one value.
        match has_parts && !is_counted && !out.is_resp3() {
            true => out.array(2 * pairs + self.parts.len() - 1),
            false => out.map(pairs),
        }
        let term = self.term.as_ref().map(|(term, _)| term.as_str());
        for (name, text) in
            [("Type", Some(self.kind)), ("Query type", self.origin.as_deref()), ("Term", term)]
        {
            text.into_iter().for_each(|text| [name, text].into_iter().for_each(|text| out.simple(text)));
        }
        reply_tally(self.tally, out);
        if let Some((_, size)) = self.term {
            out.simple("Size");
            out.int(size as i64);
        }
        if has_parts {
            self.write_parts(is_limited, is_counted, out);
        }
    }

    fn write_parts(&self, is_limited: bool, is_counted: bool, out: &mut Reply) {
        out.simple(self.name_of_parts());
        if is_counted {
            return self.write_count(out);
        }
        if self.has_list() && out.is_resp3() {
            out.array(self.parts.len());
        }
        self.parts.iter().for_each(|part| part.write(is_limited, out));
    }
}

const UNION: &str = "UNION";
