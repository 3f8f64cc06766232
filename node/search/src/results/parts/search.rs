//! Parts of FT.SEARCH: the first results of each node, and what they are ordered by.

use crate::error::Result;
use crate::matching::ranking::by_value;
use crate::results::search::{Found, FoundDocument, Search};
use crate::value::codec::{Reader, put_bytes, put_fields, put_float, put_len, put_option, put_value};
use crate::value::pairs::Pairs;
use std::cmp::Ordering;

impl Found {
    /// Writes it as a part.
    pub fn write(&self, out: &mut Vec<u8>) {
        put_len(self.total, out);
        put_option(self.nearest, out, put_len);
        put_len(self.results.len(), out);
        for result in &self.results {
            put_bytes(&result.key, out);
            put_float(result.score, out);
            put_float(result.distance.into(), out);
            put_option(result.explanation.as_deref(), out, |text, out| put_bytes(text.as_bytes(), out));
            put_option(result.payload.as_deref(), out, put_bytes);
            put_value(&result.sort_key, out);
            put_fields(&result.all_fields(), out);
        }
    }

    pub fn read(part: &[u8]) -> Result<Found> {
        let mut reader = Reader::new(part);
        let total = reader.number()? as usize;
        let nearest = reader.option(Reader::number)?.map(|count| count as usize);
        let results = reader.list(|reader| {
            Ok(FoundDocument {
                key: reader.bytes()?.into(),
                score: reader.float()?,
                distance: reader.float()? as f32,
                explanation: reader
                    .option(Reader::bytes)?
                    .map(|text| String::from_utf8_lossy(text).into_owned()),
                payload: reader.option(Reader::bytes)?.map(<[u8]>::to_vec),
                sort_key: reader.value()?,
                fields: reader.fields()?.into(),
                hash: Pairs::default(),
            })
        })?;
        Ok(Found { total, nearest, results, warnings: Default::default() })
    }
}

impl Search {
    /// One answer of those that several nodes have given.
    pub fn join(&self, parts: Vec<Found>) -> Found {
        let nearest = parts.iter().find_map(|part| part.nearest);
        let total = parts.iter().map(|part| part.total).sum::<usize>();
        let mut results: Vec<FoundDocument> = parts.into_iter().flat_map(|part| part.results).collect();
        if let Some(count) = nearest {
            // Each node has sent its nearest: results are the nearest of all.
            results.sort_by(|a, b| a.distance.total_cmp(&b.distance).then_with(|| a.key.cmp(&b.key)));
            results.truncate(count);
        }
        if nearest.is_none() || self.sorted_by.is_some() {
            results.sort_by(|a, b| self.compare(a, b));
        }
        let (offset, count) = self.limit;
        let results = results.into_iter().skip(offset).take(count).collect();
        Found {
            total: nearest.map_or(total, |most| total.min(most)),
            nearest,
            results,
            warnings: Default::default(),
        }
    }

    /// The order within one node, but that equal results stand by their keys.
    fn compare(&self, a: &FoundDocument, b: &FoundDocument) -> Ordering {
        let order = match &self.sorted_by {
            None => b.score.total_cmp(&a.score).then(a.distance.total_cmp(&b.distance)),
            Some((_, is_descending)) => by_value(&a.sort_key, &b.sort_key, *is_descending),
        };
        order.then_with(|| a.key.cmp(&b.key))
    }
}
