//! Which documents a query finds, and their scores.

pub(crate) mod ahead;
pub(crate) mod documents;
pub(crate) mod explanation;
pub(crate) mod few;
pub(crate) mod figures;
pub(crate) mod hit;
pub(crate) mod matcher;
pub(crate) mod matches;
pub(crate) mod nearest;
pub mod options;
pub(crate) mod patterns;
pub(crate) mod plan;
pub(crate) mod property;
pub(crate) mod query_work;
pub(crate) mod ranking;
pub(crate) mod score;
