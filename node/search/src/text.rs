//! What an index with postings of its own needs to treat text as a search does. Property graphs have such indexes.

pub use crate::language::Language;
pub use crate::language::sound::sound;
pub use crate::language::words::{Word, is_separator, lower};
pub use crate::matching::matcher::rarity;
pub use crate::matching::patterns::{fixed_start, matches};
pub use crate::query::chinese::split_query;
