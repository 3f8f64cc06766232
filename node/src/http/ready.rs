//! The text of `/ready` for a server that is ready.

use crate::env::Env;
use crate::health;
use crate::regions::status;
use crate::shared::Shared;

/// What a server that is ready has to add. Both sides of a cut between regions serve, so they stay ready.
pub fn remark<E: Env>(shared: &Shared<E>) -> String {
    let others = status::of(shared).map(|status| status.others).unwrap_or_default();
    let missing = others
        .iter()
        .map(|other| (&other.name, status::missing_ms(shared, other) / 1000))
        .filter(|(_, s)| *s > 0);
    let missing = missing.map(|(name, s)| format!(" Changes of region {name} have been missing for {s} s."));
    let refusal =
        health::refusal(shared).map(|f| format!(" It {}: {}.", health::predicate(f.refuses.name()), f.cause));
    missing.chain(refusal).collect()
}
