//! What is made of the documents that were found: replies, rows, groups, and the parts that nodes send each other.

pub mod aggregate;
pub mod format;
pub(crate) mod groups;
pub(crate) mod highlight;
pub mod hybrid;
pub mod parts;
pub mod profile;
pub(crate) mod reduce;
pub mod rows;
mod scope;
pub mod search;
