//! The verdict of this node's health: one list of findings. INFO, CLUSTER INFO, `/ready`, the metrics and OBSERVE present it.
//! CLUSTER EXPLAIN joins the lists of all nodes with what the voters know, and `shoal-cli` and the page present that.
//!
//! Invariant: a finding says that commands are refused only if admission refuses or holds them (`tests/tests/health.rs`).

mod readiness;
mod refusals;
mod risks;

pub(crate) use readiness::obstacle;
pub(crate) use refusals::{CUT_OFF, NODE_LOGIN, REGION_BEHIND};

use crate::env::Env;
use crate::shared::Shared;
use proto::ClusterView;
use std::borrow::Cow;

/// What a node refuses, the gravest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Refuses {
    /// All commands on keys.
    All,
    Writes,
    /// Commands on some keys, or of some clients.
    Some,
    /// The finding is a risk.
    None,
}

impl Refuses {
    pub fn name(self) -> &'static str {
        match self {
            Refuses::All => "all",
            Refuses::Writes => "writes",
            Refuses::Some => "some",
            Refuses::None => "none",
        }
    }
}

pub(crate) struct Finding {
    pub refuses: Refuses,
    /// As in CLUSTER EXPLAIN. It never changes its meaning.
    pub code: &'static str,
    /// A clause without a full stop.
    pub cause: Cow<'static, str>,
    /// A sentence, or empty.
    pub advice: &'static str,
}

impl Finding {
    fn new(refuses: Refuses, code: &'static str, cause: impl Into<Cow<'static, str>>) -> Finding {
        Finding { refuses, code, cause: cause.into(), advice: "" }
    }

    fn advise(self, advice: &'static str) -> Finding {
        Finding { advice, ..self }
    }
}

/// The gravest refusal, if there is one, and then the risks.
pub(crate) fn findings<E: Env>(shared: &Shared<E>) -> Vec<Finding> {
    refusal(shared).into_iter().chain(risks::find(shared)).collect()
}

pub(crate) fn refusal<E: Env>(shared: &Shared<E>) -> Option<Finding> {
    let status = shared.status(shared.env.now().mono);
    refusals::of_all(shared, &status)
        .or_else(|| refusals::of_writes(shared, &status))
        .or_else(|| refusals::of_some(shared, &status))
}

/// `cluster_state`. As in Redis, `fail` stands for CLUSTERDOWN and not for other refusals.
pub(crate) fn is_cluster_ok<E: Env>(shared: &Shared<E>, view: &ClusterView) -> bool {
    view.is_ok && !refusals::lacks_users(shared, &shared.status(shared.env.now().mono))
}

/// How a sentence about a node goes on, by [`Refuses::name`].
pub(crate) fn predicate(refuses: &str) -> &'static str {
    match refuses {
        "all" => "serves no keys",
        "writes" => "refuses writes",
        "some" => "refuses some commands",
        _ => "needs attention",
    }
}
