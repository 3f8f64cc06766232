//! Which objects of a shard may be deleted.
//!
//! Invariant (B8): each moment from the horizon on that could be restored before can be restored afterwards.

use crate::Stamp;
use crate::catalogue::{Catalogue, merged};
use crate::name::{Home, Kind, Name};
use std::collections::BTreeSet;

/// The oldest moment that has to stay; 0: all. Age counts back from the newest one that can be restored, for the log may be far behind
/// the bases. Gaps do not count, so a step of the clock ages nothing (B10). Two bases always stay. `None`: there are fewer.
pub fn horizon(shard: &Catalogue, keep_ms: u64) -> Option<Stamp> {
    let mut bases = Vec::from_iter(shard.terms.iter().flat_map(|term| &term.bases).map(|base| base.stamp));
    bases.sort_unstable();
    let second_newest = *bases.iter().nth_back(1)?;
    let mut left_ms = keep_ms;
    for span in merged(shard.spans().collect()).iter().rev() {
        if span.to - span.from >= left_ms {
            return Some((span.to - left_ms).min(second_newest));
        }
        left_ms -= span.to - span.from;
    }
    Some(0)
}

/// Whether all of `other`, to which nobody writes any more, lies before the horizon of `own`. Stamps under different numbers do not compare.
pub fn has_passed(own: Home, horizon: Stamp, other: Home, objects: &Catalogue) -> bool {
    other.number < own.number && horizon > 0 || other.number == own.number && objects.newest_stamp() < horizon
}

/// In the order in which they are to be deleted.
pub fn obsolete(shard: &Catalogue, horizon: Stamp) -> Vec<Name> {
    let (mut needed, mut oldest) = (BTreeSet::new(), horizon);
    for (at, term) in shard.terms.iter().enumerate() {
        let is_last = at + 1 == shard.terms.len();
        if !is_last && term.all.iter().all(|name| name.stamp < horizon) {
            continue;
        }
        let chain = shard.chain(at);
        let base = chain.bases.iter().rfind(|base| base.stamp <= horizon).or(chain.bases.first());
        let (offset, stamp) = base.map_or((0, 0), |base| (base.offsets().0, base.stamp));
        let is_behind = |name: &&Name| name.offsets().1 > offset || name.stamp >= stamp;
        needed.extend(chain.logs.iter().chain(&chain.bases).filter(is_behind).copied());
        oldest = oldest.min(base.map_or(horizon, |base| base.stamp));
    }
    let mut terms = BTreeSet::from_iter(needed.iter().map(|name| name.term));
    // A term without objects may link two others.
    for at in 0..shard.terms.len() {
        if terms.contains(&shard.terms[at].term) {
            let begins = shard.chain(at).begins.into_iter().map(|name| name.term);
            let linking = Vec::from_iter(begins.skip_while(|term| !terms.contains(term)));
            terms.extend(linking);
        }
    }
    terms.extend(shard.names().filter(|name| name.stamp >= oldest).map(|name| name.term));
    let is_needed = |name: &Name| match name.kind {
        _ if name.stamp >= horizon => true,
        Kind::Log { .. } | Kind::BaseEnd { .. } => needed.contains(name),
        Kind::Piece { offset, .. } => needed.contains(&Name { kind: Kind::BaseEnd { offset }, ..*name }),
        Kind::Slots { .. } => name.stamp >= oldest,
        Kind::Ready | Kind::Begin(_) => terms.contains(&name.term),
    };
    in_order(shard.names().filter(|name| !is_needed(name)))
}

/// The order in which objects are deleted.
pub fn in_order<'a>(names: impl Iterator<Item = &'a Name>) -> Vec<Name> {
    let mut names = Vec::from_iter(names.copied());
    names.sort_unstable_by_key(|name| name.kind);
    names
}
