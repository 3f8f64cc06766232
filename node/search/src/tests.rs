//! Queries over several pages of documents, beside what a plain look at each document finds.

use crate::index::document::{Document, Input, Json, NEVER, Record};
use crate::matching::documents::{Documents, Judge, Read, Wanted};
use crate::results::aggregate::Aggregate;
use crate::results::search::{Found, Search};
use crate::schema::{Field, Kind};
use crate::settings::Defaults;
use crate::value::Value;
use crate::{Catalogue, Index};
use proto::Slot;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An index with its documents. An empty field is a missing one.
pub struct Store {
    pub catalogue: Catalogue,
    index: Arc<Index>,
    documents: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
}

impl Store {
    fn new(fields: &str) -> Store {
        let (catalogue, command) = (Catalogue::default(), format!("i SCHEMA {fields}"));
        let index = catalogue
            .create(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>(), 1, 0, false)
            .unwrap();
        Store { catalogue, index, documents: BTreeMap::new() }
    }
    pub fn of_vectors(algorithm: &str, metric: &str, vectors: &[Vec<u8>]) -> Store {
        let (options, dimensions) = (
            if algorithm == "HNSW" { "8 EF_CONSTRUCTION 40" } else { "6" },
            vectors.iter().map(Vec::len).min().unwrap() / 4,
        );
        let mut store = Store::new(&format!(
            "n NUMERIC v VECTOR {algorithm} {options} TYPE FLOAT32 DIM {dimensions} DISTANCE_METRIC {metric}"
        ));
        vectors
            .iter()
            .enumerate()
            .for_each(|(n, vector)| store.put(n, vec![(n % 100).to_string().into(), vector.clone()]));
        store
    }

    fn put(&mut self, number: usize, values: Vec<Vec<u8>>) {
        let (key, mut update) = (key(number), self.index.begin_update());
        let fields =
            values.iter().zip(&update.schema().fields).map(|(value, field)| input(value, field)).collect();
        update.put(
            Slot::of_key(&key),
            &Document { key: &key, fields, language: None, score: None, payload: None, expire_ms: NEVER },
        );
        update.finish();
        self.documents.insert(key, values);
    }
    /// Returns the steps that it has taken.
    pub fn link(&mut self, most: usize) -> usize {
        (0..most).take_while(|_| self.index.link_some(1)).count()
    }

    fn search(&mut self, query: &str, options: &str, blob: &[u8]) -> Found {
        self.search_beside(query, options, blob, |_| ())
    }
    /// `change` runs when the query has begun.
    fn search_beside(
        &mut self,
        query: &str,
        options: &str,
        blob: &[u8],
        change: impl FnOnce(&mut Store),
    ) -> Found {
        let options = format!("{options} NOCONTENT DIALECT 2 PARAMS 2 b");
        let args: Vec<&[u8]> =
            [query].into_iter().chain(options.split_whitespace()).map(str::as_bytes).chain([blob]).collect();
        let search = Search::parse(&args, Defaults::default()).unwrap();
        let matches = search.begin_with(&self.index.clone(), 0, self).unwrap();
        change(self);
        search.run(matches, self).unwrap()
    }
    /// The share of the results of another index that this one has, with the same distances.
    pub fn recall(&mut self, exact: &mut Store, query: &str, blobs: &[Vec<u8>]) -> f64 {
        let (mut same, mut all) = (0, 0);
        for blob in blobs {
            let [found, wanted] =
                [&mut *self, exact].map(|store| store.search(query, "LIMIT 0 9999", blob).results);
            assert!(found.len() <= wanted.len());
            same += wanted
                .iter()
                .filter(|a| found.iter().any(|b| a.distance == b.distance && a.key == b.key))
                .count();
            all += wanted.len();
        }
        same as f64 / all as f64
    }

    fn field(&self, key: &[u8], path: &[u8]) -> Option<&[u8]> {
        let place = self.index.schema().fields.iter().position(|field| field.path == path)?;
        Some(&self.documents[key][place][..]).filter(|value| !value.is_empty())
    }
}

impl Documents for Store {
    fn read(&mut self, record: &Arc<Record>, wanted: &Wanted, _: Judge<'_>) -> Option<Read> {
        let values = wanted.fields.iter().map(|field| self.field(&record.key, &field.path).map(Value::text));
        Some(Read { values: values.collect(), all: Vec::new() })
    }
    fn distances(
        &mut self,
        keys: &[&[u8]],
        field: &Field,
        distance: &dyn Fn(&[f32]) -> f32,
        least: &mut [Option<f32>],
    ) {
        for (key, least) in keys.iter().zip(least) {
            *least =
                self.field(key, &field.path).and_then(|value| input(value, field).nearest(field, distance));
        }
    }
    fn go_on(&mut self) -> bool {
        true
    }
}

/// Several vectors, one behind the other, become arrays of JSON.
fn input<'a>(value: &'a [u8], field: &Field) -> Input<'a> {
    let number = |bytes: &[u8; 4]| Json::Number(f32::from_le_bytes(*bytes).into());
    match &field.kind {
        _ if value.is_empty() => Input::Missing,
        Kind::Vector(kind) if value.len() > kind.blob_bytes() => Input::Json(
            value
                .chunks(kind.blob_bytes())
                .map(|one| Json::Array(one.as_chunks().0.iter().map(number).collect()))
                .collect(),
        ),
        _ => Input::Bytes(value),
    }
}

fn key(number: usize) -> Vec<u8> {
    format!("d{number:05}").into_bytes()
}
fn keys(found: &Found) -> Vec<Vec<u8>> {
    found.results.iter().map(|result| result.key.to_vec()).collect()
}
fn draw(seed: usize, of: usize, bound: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64(format!("{seed} {of}").as_bytes()) % bound
}

/// Vectors that differ in eight ways, however long they are.
pub fn vectors(count: usize, dimensions: usize) -> Vec<Vec<u8>> {
    let number = |n, at: usize| (draw(n, at % 8, 2000) as f32 / 1000.0 - 1.0) * (1.0 + at as f32 / 50.0);
    (0..count).map(|n| (0..dimensions).flat_map(|at| number(n, at).to_le_bytes()).collect()).collect()
}

struct Plain {
    words: Vec<u64>,
    tag: u64,
    number: Option<u64>,
}

impl Plain {
    fn of(seed: usize) -> Plain {
        let words = (0..1 + draw(seed, 0, 12) as usize)
            .map(|at| draw(seed, 10 + at, 1 << draw(seed, 30 + at, 9)))
            .collect();
        Plain {
            words,
            tag: draw(seed, 1, 7),
            number: Some(draw(seed, 2, 500)).filter(|number| *number < 450),
        }
    }
    fn fields(&self) -> Vec<Vec<u8>> {
        let text: Vec<String> = self.words.iter().map(|word| format!("w{word}")).collect();
        let number = self.number.map(|number| number.to_string()).unwrap_or_default();
        vec![text.join(" ").into(), format!("G{}", self.tag).into(), number.into()]
    }
    fn has(&self, word: u64) -> bool {
        self.words.contains(&word)
    }
}

/// Some documents have changed.
fn texts() -> (Store, BTreeMap<usize, Plain>) {
    let (mut store, mut all) = (Store::new("t TEXT g TAG n NUMERIC INDEXMISSING"), BTreeMap::new());
    for seed in 0..4500 {
        let number = draw(seed, 3, 6000) as usize;
        store.put(number, Plain::of(seed).fields());
        all.insert(number, Plain::of(seed));
    }
    (store, all)
}

const QUERIES: [(&str, fn(&Plain) -> bool); 13] = [
    ("*", |_| true),
    ("w0", |of| of.has(0)),
    ("w100 w0", |of| of.has(100) && of.has(0)),
    ("w1 (w2|w70) ~w3", |of| of.has(1) && (of.has(2) || of.has(70))),
    ("-w0 -@g:{g1|g2}", |of| !of.has(0) && !matches!(of.tag, 1 | 2)),
    ("\"w1 w0\" | w90", |of| of.words.windows(2).any(|two| two == [1, 0]) || of.has(90)),
    ("w12*", |of| of.words.iter().any(|word| matches!(word, 12 | 120..130))),
    ("@n:[(100 200]", |of| matches!(of.number, Some(101..=200))),
    ("@n:[0 0] | @n>=449 | @n:[9 1]", |of| matches!(of.number, Some(0 | 449))),
    ("@g:{g3} @n<300", |of| of.tag == 3 && matches!(of.number, Some(..300))),
    ("w60 @n>100", |of| of.has(60) && of.number > Some(100)),
    ("@g:{g3} @n:[(100 140]", |of| of.tag == 3 && matches!(of.number, Some(101..=140))),
    ("ismissing(@n)", |of| of.number.is_none()),
];

#[test]
fn matches_are_counted_and_sorted() {
    let (mut store, all) = texts();
    for (query, is_match) in QUERIES {
        for (direction, sign, count) in
            [("ASC", 1, 3), ("DESC", -1, 2), ("ASC", 1, 7), ("DESC", -1, 30), ("DESC", -1, 9999)]
        {
            let mut wanted: Vec<_> = all.iter().filter(|(_, of)| is_match(of)).collect();
            wanted.sort_by_key(|(_, of)| of.number.map_or(i64::MAX, |number| sign * number as i64));
            let found = store.search(query, &format!("SORTBY n {direction} LIMIT 0 {count}"), b"");
            assert!(found.total == wanted.len() && found.total > 0, "{query}: {}", found.total);
            assert!(
                keys(&found).into_iter().eq(wanted.iter().take(count).map(|(n, _)| key(**n))),
                "{query} {count}"
            );
        }
    }
}

#[test]
fn the_best_few_are_the_first_of_all() {
    let (mut store, _) = texts();
    for (query, _) in QUERIES {
        for scorer in ["TFIDF", "BM25STD.NORM", "DISMAX"] {
            let [few, all] =
                [3, 9999].map(|count| store.search(query, &format!("SCORER {scorer} LIMIT 0 {count}"), b""));
            assert_eq!(keys(&few), keys(&all)[..3], "{query} {scorer}");
        }
    }
}

#[test]
fn rare_words_are_found_and_scored_as_page_by_page() {
    const WORDS: [&str; 8] = ["run", "runs", "running", "bike", "bikes", "bell", "bells", "red"];
    let mut store = Store::new("t TEXT u TEXT WEIGHT 3 g TAG n NUMERIC");
    for seed in 0..3000 {
        let word = |at| WORDS.get(draw(seed, at, 900) as usize).copied().unwrap_or("x");
        let repeated = |at| format!("{} {}{}", word(at), "y ".repeat(seed % 4), word(at + seed % 2));
        let text = match seed % 150 {
            0 => format!("{} runs x x run x bell x running red bikes", "x ".repeat(seed % 90)),
            _ => repeated(0),
        };
        let (tag, number) = (format!("g{}", draw(seed, 5, 70)), draw(seed, 6, 50).to_string());
        store.put(
            draw(seed, 7, 5000) as usize,
            vec![text.into(), repeated(2).into(), tag.into(), number.into()],
        );
    }
    let queries = [
        "red",
        "runs",
        "@u:bell",
        "run*",
        "bel*=>{$weight: 0.3}",
        "bells=>{$weight: 2}",
        "red=>{$weight: -0}",
        "bel*=>{$weight: -0}",
        "@g:{g1}",
        "@g:{g1|g2}",
    ];
    let scorers =
        ["TFIDF", "TFIDF.DOCNORM", "BM25", "BM25STD", "BM25STD.NORM", "BM25STD.TANH", "DISMAX", "DOCSCORE"];
    for query in queries {
        let args = [query.as_bytes(), b"DIALECT", b"2"];
        let matches = Search::parse(&args, Defaults::default()).unwrap().begin(&store.index, 0).unwrap();
        assert!(matches.few().is_some_and(|few| few.len() > 0), "{query}");
        for (scorer, limit) in
            scorers.iter().flat_map(|s| ["LIMIT 0 999", "LIMIT 2 3", "SORTBY n", "LIMIT 0 0"].map(|l| (s, l)))
        {
            // With EXPLAINSCORE the query is matched page by page.
            let [few, pages] = ["", "EXPLAINSCORE"].map(|way| {
                let found = store.search(query, &format!("SCORER {scorer} {limit} WITHSCORES {way}"), b"");
                (
                    found.total,
                    keys(&found),
                    found.results.iter().map(|of| of.score.to_bits()).collect::<Vec<_>>(),
                )
            });
            assert_eq!(few, pages, "{query} {scorer} {limit}");
        }
    }
}

#[test]
fn a_late_document_is_the_best_if_its_score_or_a_weight_says_so() {
    let mut store = Store::new("t TEXT");
    (0..1500).for_each(|n| store.put(n, vec![if n == 1400 { "red bike" } else { "red" }.into()]));
    assert_eq!(keys(&store.search("red | bike=>{$weight: 0.01}", "LIMIT 0 1", b"")), [key(1400)]);
    let (key, mut update) = (key(1500), store.index.begin_update());
    let (fields, score) = (vec![Input::Bytes(b"red")], Some(2.0));
    update.put(
        Slot::of_key(&key),
        &Document { key: &key, fields, language: None, score, payload: None, expire_ms: NEVER },
    );
    update.finish();
    assert_eq!(keys(&store.search("red", "LIMIT 0 1", b"")), [key]);
}

#[test]
fn the_first_of_a_page_is_no_bar_once_it_has_changed() {
    let mut store = Store::new("n NUMERIC");
    (0..3100).for_each(|n| store.put(n, vec![n.to_string().into()]));
    [0, 1024, 3071].into_iter().chain(3072..3100).for_each(|n| store.put(n, vec![b"1500.5".to_vec()]));
    (1..1024).for_each(|n| store.put(n, vec![Vec::new()]));
    for (order, first) in
        [("ASC LIMIT 0 1", &[1025][..]), ("DESC LIMIT 0 1", &[3070]), ("DESC LIMIT 0 2", &[3070, 3069])]
    {
        let found = store.search("*", &format!("SORTBY n {order}"), b"");
        assert!(keys(&found).into_iter().eq(first.iter().map(|n| key(*n))), "{order}");
    }
}

#[test]
fn each_hit_is_handed_out_and_the_nearest_comes_first() {
    let all = [3f32, 1.0, 2.0, 9.0].map(|number| number.to_le_bytes().to_vec());
    let mut store = Store::of_vectors("FLAT", "L2", &all);
    for (query, size_ahead, documents) in [("@n>0", 0, [1, 2, 3]), ("*=>[KNN 3 @v $b]", 4, [1, 2, 0])] {
        let args = [query.as_bytes(), b"DIALECT", b"2", b"PARAMS", b"2", b"b", &[0; 4]];
        let (search, mut found) = (Search::parse(&args, Defaults::default()).unwrap(), Vec::new());
        let mut matches = search.begin(&store.index, 0).unwrap();
        matches.each(&mut store, false, &mut |hit, _| found.push(hit.document)).unwrap();
        assert_eq!((search.size_ahead(&store.index), &found[..]), (size_ahead, &documents[..]));
    }
}

#[test]
fn words_are_as_close_late_in_a_text_as_early() {
    let mut store = Store::new("t TEXT");
    for n in 0..70 {
        let before: String = (0..n).map(|word| format!("w{word} ")).collect();
        store.put(n, vec![format!("{before} red x y z bike bell x red").into()]);
    }
    for (query, total, score) in
        [("red bike", 70, 0.5), ("\"bike bell\"", 70, 1.0), ("\"bell bike\"", 0, 0.0)]
    {
        let scores: Vec<f64> =
            store.search(query, "LIMIT 0 99", b"").results.iter().map(|of| of.score).collect();
        assert_eq!(scores, vec![score; total], "{query}");
    }
}

#[test]
fn a_query_sees_the_instant_at_which_it_began() {
    let (mut store, _) = texts();
    let (query, options) = ("w0 @n<300", "SORTBY g LIMIT 0 9999");
    let before = keys(&store.search(query, options, b""));
    let change = |store: &mut Store| (0..2000).for_each(|n| store.put(n, Plain::of(n).fields()));
    assert!(keys(&store.search_beside(query, options, b"", change)) == before);
    assert!(keys(&store.search(query, options, b"")) != before);
}

#[test]
fn groups_of_columns_are_those_of_documents() {
    let (mut store, _) = texts();
    let groups = |store: &mut Store| {
        let args =
            "w0 GROUPBY 1 @g REDUCE COUNT 0 REDUCE AVG 1 @n REDUCE TOLIST 1 @n".split(' ').map(str::as_bytes);
        let aggregate = Aggregate::parse(&args.collect::<Vec<_>>(), Defaults::default()).unwrap();
        aggregate.run(aggregate.begin(&store.index, 0).unwrap(), store).unwrap().rows
    };
    store.put(9000, vec![b"w0".to_vec(), Vec::new(), Vec::new()]);
    let of_columns = groups(&mut store);
    // Too long for a label: from now on the documents are read.
    store.put(9001, vec![b"w0".to_vec(), vec![b'x'; 200], Vec::new()]);
    let of_documents = groups(&mut store);
    assert_eq!((&of_documents[..8], &of_documents[8][0].1), (&of_columns[..], &Value::text([b'x'; 200])));
}

#[test]
fn a_graph_finds_what_comparing_all_finds() {
    let all = vectors(2630, 40);
    for (metric, radius) in [("L2", 12.0), ("COSINE", 0.2), ("IP", 0.0)] {
        let [mut linked, mut exact] =
            ["HNSW", "FLAT"].map(|algorithm| Store::of_vectors(algorithm, metric, &all[..2500]));
        // Some are not linked yet, and some have changed.
        assert_eq!(linked.link(2400), 2400);
        for store in [&mut linked, &mut exact] {
            (0..100).for_each(|n| store.put(n, vec![b"1".to_vec(), all[2500 + n].clone()]));
        }
        let mut recall = |query: &str, blobs: usize| linked.recall(&mut exact, query, &all[2630 - blobs..]);
        let [low, high] = [1, 60].map(|effort| recall(&format!("*=>[KNN 1 @v $b EF_RUNTIME {effort}]"), 30));
        assert!(low < 0.95 && high > 0.95, "{metric}: {low} {high}");
        assert!(recall("@n<60=>[KNN 10 @v $b]=>{$EF_RUNTIME: 30}", 10) > 0.95, "{metric}");
        assert_eq!(recall("@n:[7 9]=>[KNN 10 @v $b]", 10), 1.0, "{metric}");
        assert!(recall(&format!("@v:[VECTOR_RANGE {radius} $b]"), 3) > 0.98, "{metric}");
        let query = "*=>[KNN 10 @v $b]";
        let meanwhile = linked.search_beside(query, "", &all[2550], |store| _ = store.link(usize::MAX));
        assert_eq!(keys(&meanwhile), keys(&exact.search(query, "", &all[2550])), "{metric}");
    }
}

#[test]
fn vectors_that_differ_by_less_than_8_bits_show_are_told_apart() {
    let far = |blob: &Vec<u8>| {
        blob.as_chunks().0.iter().flat_map(|x| (f32::from_le_bytes(*x) + 1000.0).to_le_bytes()).collect()
    };
    let all: Vec<Vec<u8>> = vectors(2003, 40).iter().map(far).collect();
    let [mut linked, mut exact] =
        ["HNSW", "FLAT"].map(|algorithm| Store::of_vectors(algorithm, "L2", &all[3..]));
    linked.link(1000);
    assert_eq!(linked.recall(&mut exact, "*=>[KNN 10 @v $b EF_RUNTIME 20]", &all[..3]), 1.0);
}

#[test]
fn a_graph_finds_each_document_with_several_vectors_once() {
    let (all, query) = (vectors(3010, 40), "*=>[KNN 10 @v $b EF_RUNTIME 20]");
    // One has more vectors than fit a chunk, and is the nearest to most. Others have the same vector many times.
    let mut documents = vec![all[..1500].concat(), all[1500].clone()];
    documents.extend(all[1501..3000].chunks(3).map(|three| three.concat()));
    documents.extend(all[3000..3002].iter().map(|one| one.repeat(60)));
    let [mut linked, mut exact] =
        ["HNSW", "FLAT"].map(|algorithm| Store::of_vectors(algorithm, "L2", &documents));
    // Each step links one vector, and may stop within a document.
    for (most, steps) in [(700, 700), (1201, 1201), (usize::MAX, 3120 - 1901)] {
        assert_eq!(linked.link(most), steps);
        assert!(linked.recall(&mut exact, query, &all[3000..]) > 0.95, "{most}");
        assert!(linked.recall(&mut exact, "@v:[VECTOR_RANGE 12 $b]", &all[3008..]) > 0.95, "{most}");
        let mut found = keys(&linked.search(query, "", &all[3000]));
        found.sort();
        found.dedup();
        assert_eq!(found.len(), 10);
    }
}

#[test]
fn a_range_of_float64_vectors_is_compared_with_64_bits() {
    let count = |algorithm: &str, dimensions: usize, stored: f64, radius: f64| {
        let blob = |first: f64| [&first.to_le_bytes()[..], &vec![0; 8 * (dimensions - 1)]].concat();
        let mut store =
            Store::new(&format!("v VECTOR {algorithm} 6 TYPE FLOAT64 DIM {dimensions} DISTANCE_METRIC L2"));
        store.put(0, vec![blob(stored)]);
        store.search(&format!("@v:[VECTOR_RANGE {radius} $b]"), "", &blob(0.0)).results.len()
    };
    for (algorithm, dimensions) in [("FLAT", 1), ("HNSW", 40)] {
        // With 32 bits 0.09 is rounded up, and 0.01 down.
        assert_eq!(count(algorithm, dimensions, 0.3, 0.090000001), 1, "{algorithm}");
        assert_eq!(count(algorithm, dimensions, 0.1, 0.0099999999), 0, "{algorithm}");
        for stored in (0..20).map(|tenths| f64::from(tenths) / 10.0) {
            assert_eq!(count(algorithm, dimensions, stored, stored * stored), 1, "{algorithm} {stored}");
        }
    }
}

#[test]
fn limit_0_0_before_sortby_with_max_gives_no_rows() {
    let mut store = Store::new("t TEXT");
    store.put(0, vec![b"word".to_vec()]);
    let mut count = |line: &str| {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let aggregate = Aggregate::parse(&args, Defaults::default()).unwrap();
        aggregate.run(aggregate.begin(&store.index, 0).unwrap(), &mut store).unwrap().rows.len()
    };
    assert_eq!(count("* SORTBY 2 @t DESC MAX 1"), 1);
    assert_eq!(count("* LIMIT 0 0 SORTBY 2 @t DESC MAX 1"), 0);
}
