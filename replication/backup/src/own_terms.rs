//! What a node knows of the terms that it has written (B9). It keeps this in a file, and compares it with the store when it begins a term.
//!
//! ```text
//! TERM STAMP_MAX ended|- PLACE         one line for each term, the oldest first; - while the term may go on
//! replica PLACE                        the node has followed a primary since, which writes there
//! ```
//!
//! Invariant: the file has a term before the store has any object of it, and `stamp_max` before the store has a log up to it.

use crate::Stamp;
use crate::name::Term;
use std::fmt::Write;

/// Choice: more than the places that a node goes back and forth between.
const TERMS_MAX: usize = 16;
const REPLICA: &str = "replica ";

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct OwnTerms {
    terms: Vec<OwnTerm>,
    /// The place of the primary that the node has followed since its last term.
    pub followed: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnTerm {
    pub term: Term,
    /// It has sent no log with a higher stamp. 0: it has sent none.
    pub stamp_max: Stamp,
    /// The node was shut down after its last upload.
    pub has_ended: bool,
    /// As `Address::location` gives it.
    pub location: String,
}

/// Who has written the newest term of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writer {
    /// This node, which was then shut down.
    Ended,
    /// This node, which has crashed. Or these files are a copy, and the original has not sent much since.
    Interrupted,
    /// Another process.
    Other,
    /// The node has no such file, as after an upgrade.
    Unknown,
}

impl OwnTerms {
    /// `log_stamp` is that of the term's last log.
    pub fn writer_of(&self, term: Term, log_stamp: Stamp) -> Writer {
        match self.find(term) {
            _ if self.followed.is_some() => Writer::Other,
            Some(own) if log_stamp > own.stamp_max => Writer::Other,
            Some(own) if own.has_ended => Writer::Ended,
            Some(_) => Writer::Interrupted,
            None if self.terms.is_empty() => Writer::Unknown,
            None => Writer::Other,
        }
    }

    pub fn find(&self, term: Term) -> Option<&OwnTerm> {
        self.terms.iter().find(|own| own.term == term)
    }
    /// Whether the node has had the term `first` before `second`. `None`: it does not know both.
    pub fn is_before(&self, first: Term, second: Term) -> Option<bool> {
        let place = |term| self.terms.iter().position(|own| own.term == term);
        Some(place(first)? < place(second)?)
    }
    pub fn last(&self) -> Option<&OwnTerm> {
        self.terms.last()
    }
    pub fn last_mut(&mut self) -> Option<&mut OwnTerm> {
        self.terms.last_mut()
    }
    /// Whether this node or its primary has sent a log there.
    pub fn has_used(&self, location: &str) -> bool {
        self.followed.as_deref() == Some(location)
            || self.terms.iter().any(|own| own.location == location && own.stamp_max > 0)
    }

    /// The newest term of which the store has a log.
    pub fn last_logged(&self) -> Option<Term> {
        self.terms.iter().rfind(|own| own.stamp_max > 0).map(|own| own.term)
    }

    /// Another's term counts as the node's own from now on, up to the stamp.
    pub fn succeed(&mut self, term: Term, location: String, stamp_max: Stamp) {
        match self.terms.iter_mut().find(|own| own.term == term) {
            Some(own) if self.followed.is_none() && own.has_ended => {}
            Some(own) => own.stamp_max = stamp_max,
            None => self.terms.push(OwnTerm { term, stamp_max, has_ended: false, location }),
        }
        self.followed = None;
    }

    /// `predecessor` is the store's newest term, with a bound of its stamps. The store may never get the term that begins.
    pub fn begin(&mut self, term: Term, location: String, predecessor: Option<(Term, Stamp)>) {
        if let Some((term, stamp_max)) = predecessor {
            self.succeed(term, location.clone(), stamp_max);
        }
        while self.terms.len() >= TERMS_MAX {
            self.terms.remove(usize::from(predecessor.is_some_and(|(term, _)| term == self.terms[0].term)));
        }
        self.terms.push(OwnTerm { term, stamp_max: 0, has_ended: false, location });
        self.followed = None;
    }

    pub fn encode(&self) -> String {
        let mut text = String::new();
        for OwnTerm { term, stamp_max, has_ended, location } in &self.terms {
            let end = if *has_ended { "ended" } else { "-" };
            _ = writeln!(text, "{:016x} {stamp_max} {end} {location}", term.0);
        }
        if let Some(location) = &self.followed {
            _ = writeln!(text, "{REPLICA}{location}");
        }
        text
    }

    pub fn parse(text: &str) -> Option<OwnTerms> {
        let mut all = OwnTerms::default();
        for line in text.lines() {
            if let Some(location) = line.strip_prefix(REPLICA) {
                all.followed = Some(location.into());
                continue;
            }
            let [term, stamp_max, end, location] = Vec::from_iter(line.splitn(4, ' '))[..] else {
                return None;
            };
            all.terms.push(OwnTerm {
                term: Term(u64::from_str_radix(term, 16).ok()?),
                stamp_max: stamp_max.parse().ok()?,
                has_ended: end != "-",
                location: location.into(),
            });
        }
        Some(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "0000000000000001 500 ended file:///a\n0000000000000002 900 - file:///b\n";

    #[test]
    fn the_file_and_the_store_show_who_has_written_last() {
        let mut own = OwnTerms::parse(FILE).unwrap();
        let found =
            [(1, 500), (2, 900), (1, 501), (2, 901), (3, 0)].map(|(term, at)| own.writer_of(Term(term), at));
        assert_eq!(found, [Writer::Ended, Writer::Interrupted, Writer::Other, Writer::Other, Writer::Other]);
        assert_eq!(own.encode(), FILE);
        own.followed = Some("file:///b".into());
        assert_eq!(OwnTerms::parse(&own.encode()).unwrap().writer_of(Term(2), 900), Writer::Other);
        assert_eq!(OwnTerms::default().writer_of(Term(2), 900), Writer::Unknown);
    }

    #[test]
    fn terms_that_never_reach_the_store_do_not_displace_its_newest() {
        let mut own = OwnTerms::parse(FILE).unwrap();
        for term in 3..100 {
            own.begin(Term(term), "file:///b".into(), Some((Term(2), 900)));
        }
        assert_eq!((own.terms.len(), own.writer_of(Term(2), 900)), (TERMS_MAX, Writer::Interrupted));
    }
}
