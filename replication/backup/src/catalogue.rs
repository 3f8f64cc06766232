//! What the names of one shard's objects say: its terms, and the moments for which it has a base and all of the log.

use crate::name::{Fork, Home, Kind, Name, Term};
use crate::{Error, Result, Stamp, moment};
use std::collections::{BTreeMap, BTreeSet};

/// The objects of one [`Home`].
#[derive(Default)]
pub struct Catalogue {
    /// In the order in which they began.
    pub(crate) terms: Vec<TermObjects>,
}

pub(crate) struct TermObjects {
    pub term: Term,
    /// That of its oldest object if the first one is missing.
    pub begin_stamp: Stamp,
    pub begin: Option<Name>,
    pub is_ready: bool,
    /// In the order of the stream.
    pub logs: Vec<Name>,
    /// Their ends.
    pub bases: Vec<Name>,
    pub all: Vec<Name>,
    pub spans: Vec<Span>,
}

/// Moments that can be restored, both included.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span {
    pub from: Stamp,
    pub to: Stamp,
}

/// The stream of a term, with what it has from its parents.
#[derive(Default)]
pub(crate) struct Chain {
    pub begins: Vec<Name>,
    pub bases: Vec<Name>,
    pub logs: Vec<Name>,
    /// The places in `logs` before which an object is missing, in ascending order.
    holes: Vec<usize>,
}

/// What a restore of one shard reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replay {
    /// Its end.
    pub base: Name,
    /// Without a hole. The first may begin before the base.
    pub logs: Vec<Name>,
    /// Writes with higher stamps are left out.
    pub until: Stamp,
}

impl Catalogue {
    /// One for each home among these names.
    pub fn of_all(names: impl IntoIterator<Item = Name>) -> BTreeMap<Home, Catalogue> {
        let mut homes = BTreeMap::<Home, Vec<Name>>::new();
        names.into_iter().for_each(|name| homes.entry(name.home).or_default().push(name));
        homes.into_iter().map(|(home, names)| (home, Catalogue::of(names))).collect()
    }

    pub fn of(mut names: Vec<Name>) -> Catalogue {
        names.sort_unstable_by_key(|name| (name.term, name.offsets(), name.stamp, name.kind));
        names.dedup();
        let mut terms: Vec<_> = names.chunk_by(|a, b| a.term == b.term).map(TermObjects::of).collect();
        terms.sort_by_key(|term| (term.begin_stamp, term.term));
        let mut catalogue = Catalogue { terms };
        for at in 0..catalogue.terms.len() {
            // From the beginning of the next term on, what this one says is out of date.
            let last =
                catalogue.terms.get(at + 1).map_or(Stamp::MAX, |next| next.begin_stamp.saturating_sub(1));
            let spans = catalogue
                .chain(at)
                .spans()
                .map(|span| Span { to: span.to.min(last), ..span })
                .collect::<Vec<_>>();
            catalogue.terms[at].spans =
                merged(spans.into_iter().filter(|span| span.from <= span.to).collect());
        }
        catalogue
    }

    pub fn names(&self) -> impl Iterator<Item = &Name> {
        self.terms.iter().flat_map(|term| &term.all)
    }
    /// Of any object; 0 without one.
    pub fn newest_stamp(&self) -> Stamp {
        self.names().map(|name| name.stamp).max().unwrap_or(0)
    }
    /// They may overlap.
    pub fn spans(&self) -> impl Iterator<Item = Span> {
        self.terms.iter().flat_map(|term| term.spans.iter().copied())
    }
    pub fn has(&self, moment: Stamp) -> bool {
        self.spans().any(|span| span.contains(moment))
    }
    pub fn last_term(&self) -> Option<Term> {
        self.terms.last().map(|term| term.term)
    }
    /// The newest log of a term.
    pub fn last_log(&self, term: Term) -> Option<Name> {
        self.terms.iter().find(|own| own.term == term)?.logs.last().copied()
    }
    /// The newest log of the newest term that can be restored, and a stamp from which on that term has been written.
    pub fn newest_restorable(&self) -> Option<(Name, Stamp)> {
        let term = &self.terms[self.newest_restorable_term()?];
        Some((*term.logs.last()?, term.bases.first().map_or(term.begin_stamp, |base| base.stamp)))
    }
    fn newest_restorable_term(&self) -> Option<usize> {
        self.terms.iter().rposition(|term| !term.spans.is_empty() && !term.logs.is_empty())
    }
    /// Whether a restore gives a later state than the stream of a term had at an offset. A term without objects is older than all.
    pub fn is_beyond(&self, term: Term, offset: u64) -> bool {
        let Some(newest) = self.newest_restorable_term() else { return false };
        let chain = self.chain(newest);
        match self.terms[newest].term == term || chain.begins.iter().any(|begin| begin.term == term) {
            true => chain.logs.last().is_some_and(|log| offset < log.offsets().1),
            false => self.is_beyond_term(term),
        }
    }
    /// Whether a restore gives the state of a later term than this one.
    pub fn is_beyond_term(&self, term: Term) -> bool {
        self.newest_restorable_term()
            .is_some_and(|newest| self.terms[newest..].iter().all(|later| later.term != term))
    }
    /// One for each term, the oldest first.
    fn chains(&self) -> impl Iterator<Item = Chain> {
        (0..self.terms.len()).map(|at| self.chain(at))
    }

    /// The replay from each base to the next one, or to the end of its log. Writes that a failover has lost are in none.
    pub fn stretches(&self) -> Vec<(Replay, Option<Name>)> {
        let is_parent = |at: usize| {
            self.terms.iter().filter_map(TermObjects::fork).any(|fork| fork.parent == self.terms[at].term)
        };
        let (mut stretches, mut known) = (Vec::new(), BTreeSet::new());
        for chain in (0..self.terms.len()).filter(|at| !is_parent(*at)).map(|at| self.chain(at)) {
            for (at, base) in chain.bases.iter().enumerate() {
                let logs = chain.logs_behind(base);
                let reach = |next: &Name| {
                    Some((logs.iter().position(|log| log.offsets().1 >= next.offsets().0)? + 1, Some(*next)))
                };
                let (count, next) = chain.bases.get(at + 1).and_then(reach).unwrap_or((logs.len(), None));
                if known.insert((*base, logs[..count].last().copied())) {
                    stretches.push((
                        Replay { base: *base, logs: logs[..count].to_vec(), until: Stamp::MAX },
                        next,
                    ));
                }
            }
        }
        stretches.sort_by_key(|(replay, _)| replay.base.stamp);
        stretches
    }

    /// When terms began whose parents had sent more than they went on from.
    pub fn lost_branches(&self) -> impl Iterator<Item = Stamp> {
        let has_more = |fork: Fork| {
            let parent = self.terms.iter().find(|term| term.term == fork.parent);
            parent.and_then(|parent| parent.logs.last()).is_some_and(|log| log.offsets().1 > fork.offset)
        };
        self.terms.iter().filter(move |term| term.fork().is_some_and(has_more)).map(|term| term.begin_stamp)
    }

    pub(crate) fn chain(&self, mut at: usize) -> Chain {
        let (mut parts, mut end) = (vec![], u64::MAX);
        loop {
            let term = &self.terms[at];
            parts.push((term, end));
            let Some(fork) = term.fork() else { break };
            // Only among earlier ones, so that there is no circle.
            let Some(parent) = self.terms[..at].iter().position(|term| term.term == fork.parent) else {
                break;
            };
            (at, end) = (parent, end.min(fork.offset));
        }
        let mut chain = Chain::default();
        for (term, end) in parts.into_iter().rev() {
            // A parent's empty objects at the fork say nothing of the stream that its successor has.
            let is_within = |log: &&Name| log.offsets().1 <= end && log.offsets().0 < end;
            chain.begins.extend(term.begin);
            chain.bases.extend(term.bases.iter().filter(|base| base.offsets().0 <= end));
            chain.logs.extend(term.logs.iter().filter(is_within));
        }
        let follows_hole = |at: &usize| chain.logs[at - 1].offsets().1 != chain.logs[*at].offsets().0;
        chain.holes = (1..chain.logs.len()).filter(follows_hole).collect();
        chain
    }

    /// `None`: it has not that moment. Before a failover the former primary's log counts, as its clients saw it.
    pub fn replay(&self, moment: Stamp) -> Option<Replay> {
        self.replay_without(moment, &[])
    }

    /// As [`Catalogue::replay`], from the newest base that is not one of these.
    pub fn replay_without(&self, moment: Stamp, damaged_bases: &[Name]) -> Option<Replay> {
        let at = self.terms.iter().position(|term| term.spans.iter().any(|span| span.contains(moment)))?;
        let chain = self.chain(at);
        let of_base = |base: &Name| {
            let logs = chain.logs_behind(base);
            let count = logs.iter().position(|log| log.stamp >= moment)? + 1;
            Some(Replay { base: *base, logs: logs[..count].to_vec(), until: moment })
        };
        chain
            .bases
            .iter()
            .rev()
            .filter(|base| base.stamp <= moment && !damaged_bases.contains(base))
            .find_map(of_base)
    }

    /// Fails if an object is missing that the log's last moment needs.
    pub fn check_end(&self) -> Result<()> {
        let has_counted = |term: &TermObjects| {
            !term.logs.is_empty()
                && (term.is_ready || term.begin.is_none() || term.fork().is_some() || !term.spans.is_empty())
        };
        let Some(at) = self.terms.iter().rposition(has_counted) else { return Ok(()) };
        let last = self.terms[at].logs.last().expect("it has counted");
        match self.chain(at).spans().any(|span| span.to >= last.stamp) {
            true => Ok(()),
            false => Err(self.damage(at, last.stamp)),
        }
    }

    /// What is missing for a moment that the log has reached. `None`: the shard has a gap there.
    pub fn damage_at(&self, moment: Stamp) -> Option<Error> {
        let at = self.terms.iter().rposition(|term| term.begin_stamp <= moment)?;
        let (term, chain) = (&self.terms[at], self.chain(at));
        let has_base = chain.bases.iter().any(|base| base.stamp <= moment);
        (has_base && term.logs.last()?.stamp >= moment && !self.has(moment)).then(|| self.damage(at, moment))
    }

    fn damage(&self, at: usize, moment: Stamp) -> Error {
        let (term, chain) = (&self.terms[at], self.chain(at));
        let (home, when) = (term.all[0].home, moment::text(moment));
        let Some(base) = chain.bases.iter().rfind(|base| base.stamp <= moment) else {
            let what = if term.begin.is_none() { "term/" } else { "base/" };
            return Error::Damaged(format!("An object in {home}{what} is missing, which {when} needs"));
        };
        let end = chain.logs_behind(base).last().unwrap_or(base).offsets().1;
        Error::Damaged(format!(
            "The object in {home}log/ that begins at offset {end:016x} is missing, which {when} needs"
        ))
    }

    /// Fails if a log has a hole, at whatever moment. Writes that a failover has lost may have one: retention deletes them before the base
    /// that the successor needs.
    pub fn check_all(&self) -> Result<()> {
        for (at, chain) in self.chains().enumerate() {
            let terms = BTreeSet::from_iter(chain.logs.iter().map(|log| log.term));
            let forks = self.terms[at + 1..].iter().filter_map(TermObjects::fork);
            let lost_from = forks.filter(|fork| terms.contains(&fork.parent)).map(|fork| fork.offset).min();
            for base in &chain.bases {
                let reached = chain.logs_behind(base).last().unwrap_or(base).offsets().1;
                if let Some(later) =
                    chain.logs.get(chain.logs.partition_point(|log| log.offsets().0 <= reached))
                    && lost_from.is_none_or(|offset| reached < offset)
                {
                    let hole = format!("offsets {reached:016x} to {:016x}", later.offsets().0);
                    return Err(Error::Damaged(format!(
                        "The objects in {}log/ for the {hole} are missing",
                        base.home
                    )));
                }
            }
            if self.terms[at].begin.is_none() && chain.bases.is_empty() {
                return Err(self.damage(at, self.terms[at].begin_stamp));
            }
        }
        self.check_end()
    }
}

impl TermObjects {
    fn of(names: &[Name]) -> TermObjects {
        let those = |is_meant: fn(&Kind) -> bool| {
            Vec::from_iter(names.iter().copied().filter(|name| is_meant(&name.kind)))
        };
        let begin = those(|kind| matches!(kind, Kind::Begin(_))).pop();
        TermObjects {
            term: names[0].term,
            begin_stamp: begin
                .map(|name| name.stamp)
                .or(names.iter().map(|name| name.stamp).min())
                .unwrap_or(0),
            begin,
            is_ready: names.iter().any(|name| name.kind == Kind::Ready),
            logs: those(|kind| matches!(kind, Kind::Log { .. })),
            bases: those(|kind| matches!(kind, Kind::BaseEnd { .. })),
            all: names.to_vec(),
            spans: Vec::new(),
        }
    }

    fn fork(&self) -> Option<Fork> {
        let Kind::Begin(fork) = self.begin?.kind else { return None };
        fork
    }
}

impl Chain {
    /// The objects that follow a base without a hole.
    pub fn logs_behind(&self, base: &Name) -> &[Name] {
        let offset = base.offsets().0;
        let is_before =
            |log: &Name| log.offsets().1 < offset || log.offsets().1 == offset && log.stamp < base.stamp;
        let first = self.logs.partition_point(is_before);
        if self.logs.get(first).is_none_or(|first| first.offsets().0 > offset) {
            return &[];
        }
        let hole = self.holes.get(self.holes.partition_point(|hole| *hole <= first));
        &self.logs[first..hole.copied().unwrap_or(self.logs.len())]
    }

    fn spans(&self) -> impl Iterator<Item = Span> {
        let of_base = |base: &Name| Some(Span { from: base.stamp, to: self.logs_behind(base).last()?.stamp });
        self.bases.iter().filter_map(of_base).filter(|span| span.from <= span.to)
    }
}

impl Span {
    pub fn contains(self, moment: Stamp) -> bool {
        (self.from..=self.to).contains(&moment)
    }
}

/// In ascending order, and without overlap.
pub(crate) fn merged(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_unstable_by_key(|span| span.from);
    spans.dedup_by(|next, last| {
        let is_joined = next.from <= last.to + 1;
        last.to = if is_joined { last.to.max(next.to) } else { last.to };
        is_joined
    });
    spans
}
