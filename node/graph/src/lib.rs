//! Cypher over property graphs. The replies are those of FalkorDB, and the language is that of the openCypher TCK.

#![forbid(unsafe_code)]

mod error;
pub mod value;
pub mod work;

pub use error::{Error, Result};
