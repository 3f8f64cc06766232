//! Text as Redis reads and writes it: glob patterns, filters, paths into documents, integers, and numbers with a point.

pub mod attribute_filter;
pub(crate) mod costly_regex;
pub mod glob;
pub mod json_path;
pub mod long_double;
pub mod number;
