//! What an index with postings of its own needs to treat text as a search does. Property graphs have such indexes.

pub use crate::language::sound::sound;
pub use crate::language::words::{Word, lower};
pub use crate::language::{Language, STOP_WORDS};
