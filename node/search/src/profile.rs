//! FT.PROFILE: what a query looked at, part by part, with the documents of each.

use crate::error::shown;
use crate::matcher::{Matcher, MatcherKind};
use crate::options::Matches;
use proto::resp::Reply;

/// A part of a query.
pub struct Part {
    kind: &'static str,
    term: Option<String>,
    size: usize,
    parts: Vec<Part>,
}

/// Alternatives that are shown one by one.
const SHOWN_MAX: usize = 50;

impl Part {
    pub fn of(matches: &Matches) -> Part {
        let part = Part::of_matcher(&matches.plan.matcher);
        match matches.nearest().is_some() {
            true => Part { kind: "VECTOR", term: None, size: part.size, parts: vec![part] },
            false => part,
        }
    }

    fn of_matcher(matcher: &Matcher) -> Part {
        let (kind, term) = match &matcher.kind {
            MatcherKind::Empty => ("EMPTY", None),
            MatcherKind::All => ("WILDCARD", None),
            MatcherKind::Word { text, .. } => ("TEXT", Some(shown(text).into_owned())),
            MatcherKind::Range { .. } => ("NUMERIC", None),
            MatcherKind::Near { .. } => ("GEO", None),
            MatcherKind::Shape { .. } => ("GEOSHAPE", None),
            MatcherKind::Distances(..) => ("VECTOR", None),
            MatcherKind::And { .. } => ("INTERSECT", None),
            MatcherKind::Or(_) => ("UNION", None),
            MatcherKind::Not(_) => ("NOT", None),
            MatcherKind::Maybe(_) => ("OPTIONAL", None),
        };
        let parts = matcher.parts().iter().take(SHOWN_MAX).map(Part::of_matcher).collect();
        Part { kind, term, size: matcher.size, parts }
    }

    fn write(&self, is_limited: bool, out: &mut Reply) {
        let has_parts = !self.parts.is_empty();
        out.map(2 + self.term.is_some() as usize + has_parts as usize);
        out.bulk(b"Type");
        out.bulk(self.kind.as_bytes());
        if let Some(term) = &self.term {
            out.bulk(b"Term");
            out.bulk(term.as_bytes());
        }
        out.bulk(b"Size");
        out.int(self.size as i64);
        if has_parts {
            out.bulk(b"Child iterators");
            if is_limited && self.kind == "UNION" {
                out.bulk(format!("The number of iterators in the union is {}", self.parts.len()).as_bytes());
            } else {
                out.array(self.parts.len());
                self.parts.iter().for_each(|part| part.write(is_limited, out));
            }
        }
    }

    /// Adds it to a reply that stands in `answer`.
    pub fn reply(&self, is_limited: bool, answer: &Reply, out: &mut Reply) {
        /// What the replies of FT.SEARCH and FT.AGGREGATE begin with in RESP3.
        const HEAD: &[u8] = b"%5\r\n";
        match answer.as_bytes().strip_prefix(HEAD) {
            Some(pairs) => {
                out.map(6);
                out.raw(pairs);
                out.bulk(b"profile");
                out.map(1);
            }
            None => {
                out.array(2);
                out.raw(answer.as_bytes());
                out.array(1);
                out.array(2);
            }
        }
        out.bulk(b"Iterators profile");
        self.write(is_limited, out);
    }
}
