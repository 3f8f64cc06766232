//! What RediSearch answered to some ten thousand queries, compared with what we answer. The records are no part of the repository: name their
//! folder in `SHOAL_SEARCH_RECORDS`. It has `data.jsonl` (data sets as commands) and `answers.jsonl`, as they are or packed with gzip.
//!
//! Replies are compared as a user would: rows without SORTBY in any order, numbers as numbers, documents as values.

use proto::Slot;
use proto::resp::{Reply, Value as Resp, decode};
use search::aggregate::Aggregate;
use search::document::{Document, Input, Json, NEVER, Record};
use search::options::{Documents, Judge, Read, Wanted};
use search::rows::Rows;
use search::search::Search;
use search::value::Value;
use search::{Catalogue, Index};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

type Stored = BTreeMap<Vec<u8>, Content>;

enum Content {
    Hash(Vec<(Vec<u8>, Vec<u8>)>),
    Json(serde_json::Value),
}

/// Queries whose recorded answer is not what we want to give, each with the reason.
const DIFFERENCES: &[(&str, fn(&[String]) -> bool)] = &[
    ("a query timed out while it was recorded", |cmd| cmd[2] == "((lemon | peach) (bright | banana))"),
    // `$` is the sign of text. RediSearch forgets the type of a number once it has read the whole hash.
    ("sort keys of numbers begin with `#`", |cmd| {
        cmd.contains(&"WITHSORTKEYS".into()) && !cmd.contains(&"RETURN".into()) && cmd[1] == "hash_idx1"
    }),
];

#[test]
#[ignore = "needs recorded answers in SHOAL_SEARCH_RECORDS; `.ci/long recorded` makes them"]
fn recorded_queries_agree() {
    let folder = std::env::var_os("SHOAL_SEARCH_RECORDS").expect("SHOAL_SEARCH_RECORDS names a folder");
    let folder = Path::new(&folder);
    let sets: BTreeMap<u64, (Stored, Arc<Index>)> =
        lines(folder, "data").iter().map(|set| (set["data"].as_u64().unwrap(), load(set))).collect();
    let (mut agreed, mut explained, mut differing) = (0, BTreeMap::new(), Vec::new());
    for answer in lines(folder, "answers") {
        let command: Vec<Vec<u8>> = answer["cmd"].as_array().unwrap().iter().map(bytes).collect();
        let (stored, index) = &sets[&answer["data"].as_u64().unwrap()];
        let (ours, theirs) = (run(stored, index, &command), expected(&answer, &command));
        if ours == theirs {
            agreed += 1;
            continue;
        }
        let words: Vec<String> =
            command.iter().map(|arg| String::from_utf8_lossy(arg).into_owned()).collect();
        match DIFFERENCES.iter().find(|(_, is)| is(&words)) {
            Some((reason, _)) => *explained.entry(reason).or_insert(0) += 1,
            None => differing
                .push(format!("{} {words:?}\n  ours   {ours:.600}\n  theirs {theirs:.600}", answer["data"])),
        }
    }
    println!("{agreed} agree, {explained:?}, {} differ", differing.len());
    differing.iter().take(40).for_each(|line| println!("{line}"));
    assert!(agreed > 0 && differing.is_empty());
}

fn lines(folder: &Path, name: &str) -> Vec<serde_json::Value> {
    let plain = folder.join(format!("{name}.jsonl"));
    let text = std::fs::read(&plain).unwrap_or_else(|_| {
        let packed = plain.with_extension("jsonl.gz");
        Command::new("gzip").arg("-dc").arg(packed).output().expect("gzip unpacks the records").stdout
    });
    let mut text = String::from_utf8(text).expect("text");
    // Python writes numbers that JSON does not have.
    for (number, word) in [(",NaN", ",\"nan\""), (",Infinity", ",\"inf\""), (",-Infinity", ",\"-inf\"")] {
        text = text.replace(number, word);
    }
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// An argument: text, a number, or bytes in hexadecimal digits.
fn bytes(value: &serde_json::Value) -> Vec<u8> {
    match value {
        serde_json::Value::String(text) => text.clone().into_bytes(),
        serde_json::Value::Object(object) => {
            let digits = object["hex"].as_str().expect("digits");
            let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("digits");
            (0..digits.len()).step_by(2).map(byte).collect()
        }
        other => other.to_string().into_bytes(),
    }
}

fn load(set: &serde_json::Value) -> (Stored, Arc<Index>) {
    let commands = set["load"].as_array().expect("commands");
    let create: Vec<&[u8]> =
        commands[0][0].as_str().expect("a line").split_whitespace().map(str::as_bytes).collect();
    let index = Catalogue::default().create(&create[1..], 7, 0, false).expect("a schema");
    let mut stored = Stored::new();
    for command in &commands[1..] {
        let args: Vec<Vec<u8>> = command.as_array().expect("arguments").iter().map(bytes).collect();
        let content = match args[0].as_slice() {
            b"JSON.SET" => Content::Json(serde_json::from_slice(&args[3]).expect("JSON")),
            _ => Content::Hash(args[2..].chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect()),
        };
        let mut update = index.begin_update();
        let fields = update.schema().fields.iter().map(|field| input(&content, &field.path)).collect();
        let document =
            Document { key: &args[1], fields, language: None, score: None, payload: None, expire_ms: NEVER };
        update.put(Slot::of_key(&args[1]), &document);
        update.finish();
        stored.insert(args[1].clone(), content);
    }
    (stored, index)
}

fn input<'a>(content: &'a Content, path: &[u8]) -> Input<'a> {
    match content {
        Content::Hash(fields) => {
            let field = fields.iter().find(|(name, _)| name == path);
            field.map_or(Input::Missing, |(_, value)| Input::Bytes(value))
        }
        Content::Json(document) => match at(document, path) {
            Some(value) => Input::Json(vec![json(value)]),
            None => Input::Missing,
        },
    }
}
fn at<'a>(document: &'a serde_json::Value, path: &[u8]) -> Option<&'a serde_json::Value> {
    document.get(std::str::from_utf8(path.strip_prefix(b"$.")?).ok()?)
}
fn json(value: &serde_json::Value) -> Json<'_> {
    match value {
        serde_json::Value::Null => Json::Null,
        serde_json::Value::Bool(value) => Json::Bool(*value),
        serde_json::Value::Number(number) => Json::Number(number.as_f64().expect("a number")),
        serde_json::Value::String(text) => Json::Text(text.as_bytes()),
        serde_json::Value::Array(values) => Json::Array(values.iter().map(json).collect()),
        serde_json::Value::Object(_) => Json::Object,
    }
}

struct Memory<'a>(&'a Stored);

impl Documents for Memory<'_> {
    fn read(&mut self, record: &Arc<Record>, wanted: &Wanted, _: Judge<'_>) -> Option<Read> {
        let content = &self.0[&*record.key];
        let mut read = Read::default();
        for field in &wanted.fields {
            read.values.push(match content {
                Content::Hash(fields) => {
                    fields.iter().find(|(name, _)| *name == field.path).map(|(_, text)| {
                        let value = Value::text(text.as_slice());
                        if field.is_number { Value::Number(value.number().unwrap()) } else { value }
                    })
                }
                Content::Json(document) => at(document, &field.path).map(|value| match value {
                    serde_json::Value::Number(number) => Value::Number(number.as_f64().unwrap()),
                    serde_json::Value::String(text) => Value::text(text.as_bytes()),
                    other => Value::text(other.to_string().into_bytes()),
                }),
            });
        }
        if wanted.has_all {
            read.all = match content {
                Content::Hash(fields) => {
                    fields.iter().map(|(name, text)| (name.clone(), Value::text(text.as_slice()))).collect()
                }
                Content::Json(document) => {
                    vec![(b"$".to_vec(), Value::text(document.to_string().into_bytes()))]
                }
            };
        }
        Some(read)
    }
    fn go_on(&mut self) -> bool {
        true
    }
}

fn run(stored: &Stored, index: &Index, command: &[Vec<u8>]) -> String {
    let args: Vec<&[u8]> = command[2..].iter().map(Vec::as_slice).collect();
    let (mut out, mut documents) = (Reply::new(false), Memory(stored));
    let result = match command[0].to_ascii_uppercase().as_slice() {
        b"FT.SEARCH" => Search::parse(&args, Default::default()).and_then(|search| {
            let found = search.run(search.begin(index, 0)?, &mut documents)?;
            search.reply(&found, &mut out);
            Ok(())
        }),
        _ => Aggregate::parse(&args, Default::default()).and_then(|aggregate| {
            let rows = aggregate.run(aggregate.begin(index, 0)?, &mut documents)?;
            Rows::reply(&rows.rows, rows.total, &mut out);
            Ok(())
        }),
    };
    if let Err(error) = result {
        return format!("error {error}").split(' ').next().unwrap().into();
    }
    let (reply, _) = decode(out.as_bytes()).expect("RESP").expect("whole");
    canonical(&tree(&reply), command)
}

/// A reply, wherever it comes from.
enum Tree {
    Leaf(Vec<u8>),
    List(Vec<Tree>),
}

fn tree(value: &Resp) -> Tree {
    match value.as_list() {
        Some(list) => Tree::List(list.iter().map(tree).collect()),
        None => Tree::Leaf(
            value
                .as_int()
                .map(|n| n.to_string().into_bytes())
                .or(value.as_bytes().map(<[u8]>::to_vec))
                .unwrap_or_default(),
        ),
    }
}
fn recorded_tree(value: &serde_json::Value) -> Tree {
    match value {
        serde_json::Value::Array(list) => Tree::List(list.iter().map(recorded_tree).collect()),
        serde_json::Value::Null => Tree::Leaf(Vec::new()),
        other => Tree::Leaf(bytes(other)),
    }
}

fn expected(answer: &serde_json::Value, command: &[Vec<u8>]) -> String {
    match answer.get("reply") {
        Some(reply) => canonical(&recorded_tree(reply), command),
        None => "error".into(),
    }
}

fn leaf(text: &[u8]) -> String {
    let shown = String::from_utf8_lossy(text).into_owned();
    if let Ok(number) = shown.trim_start_matches('-').parse::<f64>()
        && number.is_nan()
    {
        return "nan".into();
    }
    if let Ok(number) = shown.parse::<f64>() {
        return format!("{:.9e}", number + 0.0);
    }
    match serde_json::from_str::<serde_json::Value>(&shown) {
        Ok(value) if value.is_object() => value.to_string(),
        _ => shown,
    }
}
fn node(tree: &Tree) -> String {
    match tree {
        Tree::Leaf(text) => leaf(text),
        Tree::List(list) => {
            let mut parts: Vec<String> = list.iter().map(node).collect();
            parts.sort();
            parts.join(",")
        }
    }
}
/// Names with their values, in the order of the names.
fn fields(tree: &Tree) -> String {
    let Tree::List(list) = tree else { return node(tree) };
    let mut pairs: Vec<String> =
        list.chunks(2).map(|pair| pair.iter().map(node).collect::<Vec<_>>().join("=")).collect();
    pairs.sort();
    format!("({})", pairs.join(" "))
}

fn canonical(reply: &Tree, command: &[Vec<u8>]) -> String {
    let Tree::List(list) = reply else { return node(reply) };
    let has = |word: &str| command.iter().any(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    let is_search = has("FT.SEARCH");
    let width = if is_search { 2 + has("WITHSORTKEYS") as usize } else { 1 };
    let row = |row: &[Tree]| row.iter().map(fields).collect::<Vec<_>>().join(" ");
    let mut rows: Vec<String> = list[1..].chunks(width).map(row).collect();
    if !has("SORTBY") {
        rows.sort();
    }
    // The first number of FT.AGGREGATE is no total.
    let total = if is_search { node(&list[0]) } else { String::new() };
    format!("{total} {}", rows.join("\n"))
}
