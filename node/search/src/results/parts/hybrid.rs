//! Parts of FT.HYBRID: the best of each node in both searches, with their scores and rows.

use super::rows::{put_item, read_item};
use crate::error::Result;
use crate::results::hybrid::Candidate;
use crate::value::codec::{Reader, put_bytes, put_float, put_len, put_option};
use crate::work::check_memory;

impl Candidate {
    /// Writes those of this node as a part.
    pub fn write(all: &[Candidate], out: &mut Vec<u8>) {
        put_len(all.len(), out);
        for candidate in all {
            put_bytes(&candidate.key, out);
            candidate.scores.iter().for_each(|score| put_option(*score, out, put_float));
            put_item(&candidate.item, out);
        }
    }

    /// Those of all nodes, in the order of their keys.
    pub fn join(parts: &[&[u8]]) -> Result<Vec<Candidate>> {
        check_memory(parts.iter().map(|part| part.len()).sum())?;
        let mut all = Vec::new();
        for part in parts {
            all.extend(Reader::new(part).list(|reader| {
                let key = reader.bytes()?.to_vec();
                let scores = [reader.option(Reader::float)?, reader.option(Reader::float)?];
                Ok(Candidate { key, scores, item: read_item(reader)? })
            })?);
        }
        all.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(all)
    }
}
