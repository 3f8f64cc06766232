//! The reply of FT.INFO.

use crate::catalogue::Catalogue;
use crate::error::Result;
use crate::index::Index;
use crate::results::parts::codec::{Reader, put_bytes, put_float, put_len};
use crate::schema::{Field, Kind, Schema};
use proto::resp::{Fields, Reply};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

/// What an index holds: of one node, or of all.
#[derive(Default)]
pub struct Sums {
    living: u64,
    given: u64,
    words: u64,
    postings: u64,
    list_bytes: u64,
    record_bytes: u64,
    bytes: u64,
    failures: u64,
    last_key: Vec<u8>,
    /// The part of the keys that was looked at.
    progress: f64,
}

impl Sums {
    pub fn of(index: &Index) -> Sums {
        let generation = index.current();
        let last_key = index.failures.last_key.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let (bytes, shelf) = (index.bytes() as u64, generation.shelf());
        Sums {
            living: shelf.table.living as u64,
            given: shelf.table.given.into(),
            words: (shelf.words.len() - generation.schema.stop_words.len()) as u64,
            postings: shelf.postings,
            list_bytes: shelf.list_bytes() as u64,
            record_bytes: shelf.record_bytes() as u64,
            bytes,
            failures: index.failures.count.load(Ordering::Relaxed),
            last_key,
            progress: if generation.is_filled() { 1.0 } else { generation.progress() },
        }
    }

    fn numbers(&mut self) -> [&mut u64; 8] {
        let Sums { living, given, words, postings, list_bytes, record_bytes, bytes, failures, .. } = self;
        [living, given, words, postings, list_bytes, record_bytes, bytes, failures]
    }
    pub fn write(mut self, out: &mut Vec<u8>) {
        self.numbers().iter().for_each(|number| put_len(**number as usize, out));
        put_bytes(&self.last_key, out);
        put_float(self.progress, out);
    }
    /// Those of several nodes. All are as far as the slowest.
    pub fn join(parts: &[&[u8]]) -> Result<Sums> {
        let mut sums = Sums { progress: 1.0, ..Sums::default() };
        for part in parts {
            let mut reader = Reader::new(part);
            for number in sums.numbers() {
                *number += reader.number()?;
            }
            let last_key = reader.bytes()?;
            if !last_key.is_empty() {
                sums.last_key = last_key.to_vec();
            }
            sums.progress = sums.progress.min(reader.float()?);
        }
        Ok(sums)
    }
}

pub fn reply(catalogue: &Catalogue, index: &Index, sums: &Sums, out: &mut Reply) {
    let schema = &index.schema();
    let (failures, is_filled) = (sums.failures, sums.progress >= 1.0);
    out.fields(|f| {
        f.text("index_name", &index.name);
        f.list("index_options", &schema.options, |out, option| out.bulk(option.as_bytes()));
        f.field("index_definition").fields(|f| definition(schema, f));
        f.list("attributes", &schema.fields, |out, field| attribute(field, out));
        let mega = |bytes: u64| bytes as f64 / (1 << 20) as f64;
        let each = |a: u64, b: u64| if b == 0 { 0.0 } else { a as f64 / b as f64 };
        f.int("num_docs", sums.living as i64);
        f.int("max_doc_id", sums.given as i64);
        f.int("num_terms", sums.words as i64);
        f.int("num_records", sums.postings as i64);
        f.double("inverted_sz_mb", mega(sums.list_bytes));
        f.double("vector_index_sz_mb", 0.0);
        f.int("total_inverted_index_blocks", sums.words as i64);
        f.double("offset_vectors_sz_mb", 0.0);
        f.double("doc_table_size_mb", mega(sums.record_bytes));
        f.double("sortable_values_size_mb", 0.0);
        f.double("key_table_size_mb", 0.0);
        f.double("tag_overhead_sz_mb", 0.0);
        f.double("text_overhead_sz_mb", 0.0);
        f.double("total_index_memory_sz_mb", mega(sums.bytes));
        f.double("geoshapes_sz_mb", 0.0);
        f.double("records_per_doc_avg", each(sums.postings, sums.living));
        f.double("bytes_per_record_avg", each(sums.list_bytes, sums.postings));
        f.double("offsets_per_term_avg", 0.0);
        f.double("offset_bits_per_record_avg", 0.0);
        f.int("hash_indexing_failures", failures as i64);
        f.double("total_indexing_time", 0.0);
        f.int("indexing", !is_filled as i64);
        f.double("percent_indexed", sums.progress);
        f.int("number_of_uses", 1);
        f.int("cleaning", 0);
        let (own, all) = catalogue.open_cursors(&index.name);
        f.field("cursor_stats").fields(|f| {
            f.int("global_idle", all as i64);
            f.int("global_total", all as i64);
            f.int("index_capacity", catalogue.defaults().cursors_max as i64);
            f.int("index_total", own as i64);
        });
        if schema.has_own_stop_words {
            f.list("stopwords_list", schema.stop_words.iter(), |out, word| out.bulk(word));
        }
        f.field("Index Errors").fields(|f| {
            f.int("indexing failures", failures as i64);
            f.text(
                "last indexing error",
                if failures > 0 { "A value does not fit its field" } else { "N/A" },
            );
            f.text("last indexing error key", if failures > 0 { &sums.last_key[..] } else { b"N/A" });
        });
    });
}

fn definition(schema: &Schema, f: &mut Fields) {
    let optional: [(&str, Option<&Vec<u8>>); 4] = [
        ("filter", schema.filter.as_ref().map(|(text, _)| text)),
        ("language_field", schema.language_field.as_ref()),
        ("score_field", schema.score_field.as_ref()),
        ("payload_field", schema.payload_field.as_ref()),
    ];
    f.text("key_type", if schema.is_json { "JSON" } else { "HASH" });
    f.list("prefixes", &schema.prefixes, |out, prefix| out.bulk(prefix));
    for (name, value) in optional {
        value.inspect(|value| f.text(name, value));
    }
    if schema.language != Default::default() {
        f.text("default_language", schema.language.name());
    }
    f.double("default_score", schema.score);
}

/// A field: pairs, then words that stand alone, which RESP3 has in a list of their own.
fn attribute(field: &Field, out: &mut Reply) {
    let mut pairs: Vec<(&str, Content)> = vec![
        ("identifier", Content::Text(field.path.clone())),
        ("attribute", Content::Text(field.name.clone())),
        ("type", Content::Text(field.kind.name().into())),
    ];
    let mut flags: Vec<&str> = Vec::new();
    match &field.kind {
        Kind::Text { weight, is_stemmed } => {
            pairs.push(("WEIGHT", Content::Float(*weight)));
            flags.extend((!is_stemmed).then_some("NOSTEM"));
        }
        Kind::Tag { separator, is_case_sensitive } => {
            pairs.push(("SEPARATOR", Content::Text(separator.iter().copied().collect())));
            flags.extend(is_case_sensitive.then_some("CASESENSITIVE"));
        }
        Kind::Numeric | Kind::Geo => {}
        Kind::Shape { is_flat } => {
            pairs.push(("coord_system", Content::Text(if *is_flat { "FLAT" } else { "SPHERICAL" }.into())))
        }
        Kind::Vector(kind) => {
            pairs.push(("algorithm", Content::Text(kind.algorithm.into())));
            pairs.push(("data_type", Content::Text(kind.element.name().into())));
            pairs.push(("dim", Content::Int(kind.dimensions as i64)));
            pairs.push(("distance_metric", Content::Text(kind.metric.name().into())));
            let of_graph = [("M", kind.links()), ("ef_construction", kind.effort_to_link())]
                .into_iter()
                .filter(|_| kind.has_graph());
            let asked = kind.other("ef_runtime").map(|effort| ("ef_runtime", effort));
            pairs.extend(of_graph.chain(asked).map(|(name, number)| (name, Content::Int(number as i64))));
        }
    }
    flags.extend(field.is_sortable.then_some("SORTABLE"));
    flags.extend(field.is_unnormalised.then_some("UNF"));
    flags.extend((!field.is_indexed).then_some("NOINDEX"));
    flags.extend(field.has_suffixes.then_some("WITHSUFFIXTRIE"));
    flags.extend(field.indexes_empty.then_some("INDEXEMPTY"));
    flags.extend(field.indexes_missing.then_some("INDEXMISSING"));
    if out.is_resp3() {
        out.map(pairs.len() + 1);
    } else {
        out.array(pairs.len() * 2 + flags.len());
    }
    for (name, content) in pairs {
        out.bulk(name.as_bytes());
        match content {
            Content::Text(text) => out.bulk(&text),
            Content::Int(number) => out.int(number),
            Content::Float(number) => out.double(number),
        }
    }
    if out.is_resp3() {
        out.bulk(b"flags");
        out.array(flags.len());
    }
    flags.iter().for_each(|flag| out.bulk(flag.as_bytes()));
}

enum Content {
    Text(Vec<u8>),
    Int(i64),
    Float(f64),
}
