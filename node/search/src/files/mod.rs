//! What RDB files have of indexes. Their definitions stand in AUX fields as commands ([`crate::definitions`]), and the links of their
//! [`graphs`] in further ones. Redis skips both. The definitions of RediSearch are [`read`] too, and on request one can [`write`] them.

pub(crate) mod graphs;
mod layout;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub use graphs::{MARK as GRAPH_MARK, Pieces};
pub use read::definitions_of;

use crate::catalogue::Catalogue;
use storage::rdb::ModuleData;

/// Name of the AUX fields that hold [`Pieces`].
pub const GRAPH_AUX: &[u8] = b"shoal-graph";

/// The indexes at one instant.
#[derive(Default)]
pub struct Saved {
    pub definitions: Vec<Vec<u8>>,
    pub for_redisearch: Vec<ModuleData>,
    pub graphs: Pieces,
}

impl Catalogue {
    /// `is_for_redisearch`: also in its form. A server without that module refuses such a file.
    pub fn saved(&self, is_for_redisearch: bool) -> Saved {
        let for_redisearch = if is_for_redisearch { write::all(&self.names()) } else { Vec::new() };
        Saved { definitions: self.definitions(), for_redisearch, graphs: Pieces::of(&self.all()) }
    }
}
