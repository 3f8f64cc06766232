//! The reply of FT.INFO, and the section `search` of INFO.

use crate::args::Args;
use crate::catalogue::Catalogue;
use crate::error::{Error, Result};
use crate::index::Index;
use crate::index::statistics::{MISFIT, Misfits, Renewals};
use crate::matching::options::Options;
use crate::schema::{Field, Kind, Schema};
use crate::value::codec::{Reader, put_bytes, put_float, put_len};
use proto::lock;
use proto::resp::{Fields, Reply};
use std::collections::BTreeMap;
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
    /// The same at the node that is the farthest.
    progress_max: f64,
    /// By dialect.
    queries: [u64; 4],
    renewals: Renewals,
    /// By field.
    misfits: BTreeMap<usize, Misfits>,
}

impl Sums {
    pub fn of(index: &Index) -> Sums {
        let generation = index.current();
        let last_key = index.failures.last_key.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let (statistics, renewals) = (&index.statistics, *lock(&index.statistics.renewals));
        let (bytes, shelf) = (index.bytes() as u64, generation.shelf());
        let progress = if generation.is_filled() { 1.0 } else { generation.progress() };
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
            progress,
            progress_max: progress,
            queries: statistics.queries.each_ref().map(|count| count.load(Ordering::Relaxed)),
            renewals,
            misfits: lock(&statistics.misfits).clone(),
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
        let Renewals { count, freed_bytes, total_us, last_us } = self.renewals;
        self.queries
            .iter()
            .chain(&[count, freed_bytes, total_us, last_us])
            .for_each(|number| put_len(*number as usize, out));
        put_len(self.misfits.len(), out);
        for (field, Misfits { count, last_key, last_error }) in &self.misfits {
            [*field, *count as usize].into_iter().for_each(|number| put_len(number, out));
            [last_key, last_error].into_iter().for_each(|text| put_bytes(text, out));
        }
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
            let progress = reader.float()?;
            (sums.progress, sums.progress_max) =
                (sums.progress.min(progress), sums.progress_max.max(progress));
            // The part of an earlier release ends here.
            if !reader.rest().is_empty() {
                sums.add_statistics(&mut reader)?;
            }
        }
        Ok(sums)
    }
    fn add_statistics(&mut self, reader: &mut Reader<'_>) -> Result<()> {
        // Each query is one of all nodes.
        for count in &mut self.queries {
            *count = reader.number()?.max(*count);
        }
        let Renewals { count, freed_bytes, total_us, last_us } = &mut self.renewals;
        for number in [count, freed_bytes, total_us] {
            *number += reader.number()?;
        }
        *last_us = reader.number()?.max(*last_us);
        for _ in 0..reader.count()? {
            let misfits = self.misfits.entry(reader.number()? as usize).or_default();
            misfits.count += reader.number()?;
            (misfits.last_key, misfits.last_error) = (reader.bytes()?.to_vec(), reader.bytes()?.to_vec());
        }
        Ok(())
    }
}

/// The fields of `INFO search` with the names of RediSearch: sums over the indexes of this node.
#[doc(hidden)]
pub fn totals(catalogue: &Catalogue) -> Vec<(&'static str, u64)> {
    let all = catalogue.all();
    let sum = |of: &dyn Fn(&Index) -> u64| all.iter().map(|index| of(index)).sum();
    let bytes = || all.iter().map(|index| index.bytes() as u64);
    let queries = |dialect: usize| sum(&|index| index.statistics.queries[dialect].load(Ordering::Relaxed));
    let dialects = ["search_dialect_1", "search_dialect_2", "search_dialect_3", "search_dialect_4"];
    let mut fields = vec![
        ("search_number_of_indexes", all.len() as u64),
        ("search_number_of_active_indexes_indexing", sum(&|index| (!index.current().is_filled()).into())),
        ("search_total_num_docs_in_indexes", sum(&|index| index.current().documents() as u64)),
        ("search_used_memory_indexes", bytes().sum()),
        ("search_smallest_memory_index", bytes().min().unwrap_or(0)),
        ("search_largest_memory_index", bytes().max().unwrap_or(0)),
        ("search_global_total_user", catalogue.open_cursors(b"").1 as u64),
        ("search_total_queries_processed", (0..dialects.len()).map(queries).sum()),
        ("search_errors_indexing_failures", sum(&|index| index.failures.count.load(Ordering::Relaxed))),
    ];
    // Whether a query has used it.
    fields.extend(dialects.into_iter().enumerate().map(|(dialect, name)| (name, queries(dialect).min(1))));
    fields
}

/// The words that Valkey's FT.INFO takes.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// No word: all that is known, of all primaries.
    All,
    Local,
    Primary,
    Cluster,
}

impl Scope {
    /// Reads the arguments behind the name of the index.
    pub fn parse(args: &[&[u8]]) -> Result<Scope> {
        const WORDS: [(&str, Scope); 3] =
            [("LOCAL", Scope::Local), ("PRIMARY", Scope::Primary), ("CLUSTER", Scope::Cluster)];
        let (mut args, mut scope) = (Args::new(args), Scope::All);
        while !args.is_empty() {
            if let Some((_, named)) = WORDS.iter().find(|(word, _)| args.word(word)) {
                scope = *named;
            } else if !Options::reads_shard_option(&mut args) {
                return Err(Error::text("ERR wrong number of arguments for 'ft.info' command"));
            }
        }
        Ok(scope)
    }
}

#[doc(hidden)]
pub fn reply_about(scope: Scope, catalogue: &Catalogue, index: &Index, sums: &Sums, out: &mut Reply) {
    let is_filled = sums.progress >= 1.0;
    catalogue.reply_style().write(out, |out| match scope {
        Scope::All | Scope::Local => reply(catalogue, index, sums, out),
        Scope::Primary => out.fields(|f| {
            f.text("mode", "primary");
            f.text("index_name", &index.name);
            f.text("num_docs", sums.living.to_string());
            f.text("num_records", sums.postings.to_string());
            f.text("hash_indexing_failures", sums.failures.to_string());
        }),
        Scope::Cluster => out.fields(|f| {
            f.text("mode", "cluster");
            f.text("index_name", &index.name);
            f.text("backfill_in_progress", if is_filled { "0" } else { "1" });
            f.text("backfill_complete_percent_max", format!("{:.6}", sums.progress_max));
            f.text("backfill_complete_percent_min", format!("{:.6}", sums.progress));
            f.text("state", if is_filled { "ready" } else { "backfill_in_progress" });
        }),
    });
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
        f.int("number_of_uses", 1 + sums.queries.iter().sum::<u64>() as i64);
        f.int("cleaning", 0);
        f.field("gc_stats").fields(|f| renewals(&sums.renewals, f));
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
        statistics(schema, sums, f);
    });
}

fn renewals(renewals: &Renewals, f: &mut Fields) {
    let (count, total_ms) = (renewals.count as f64, (renewals.total_us / 1000) as f64);
    f.double("bytes_collected", renewals.freed_bytes as f64);
    f.double("total_ms_run", total_ms);
    f.double("total_cycles", count);
    f.double("average_cycle_time_ms", total_ms / count.max(1.0));
    f.double("last_run_time_ms", (renewals.last_us / 1000) as f64);
    // A renewal leaves nothing out.
    f.double("gc_numeric_trees_missed", 0.0);
    f.double("gc_blocks_denied", 0.0);
}

fn statistics(schema: &Schema, sums: &Sums, f: &mut Fields) {
    f.field("dialect_stats").fields(|f| {
        for (name, count) in
            ["dialect_1", "dialect_2", "dialect_3", "dialect_4"].into_iter().zip(sums.queries)
        {
            f.int(name, i64::from(count > 0));
        }
    });
    let last = sums.misfits.values().find(|misfits| misfits.last_key == sums.last_key);
    let last_error = last.map_or(MISFIT.into(), |misfits| misfits.last_error.clone());
    errors(&Misfits { count: sums.failures, last_key: sums.last_key.clone(), last_error }, f);
    f.list("field statistics", schema.fields.iter().enumerate(), |out, (number, field)| {
        out.fields(|f| {
            f.text("identifier", &field.path);
            f.text("attribute", &field.name);
            errors(sums.misfits.get(&number).unwrap_or(&Misfits::default()), f);
        });
    });
}

fn errors(Misfits { count, last_key, last_error }: &Misfits, f: &mut Fields) {
    f.field("Index Errors").fields(|f| {
        f.int("indexing failures", *count as i64);
        f.text("last indexing error", if *count > 0 { &last_error[..] } else { b"N/A" });
        f.text("last indexing error key", if *count > 0 { &last_key[..] } else { b"N/A" });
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
