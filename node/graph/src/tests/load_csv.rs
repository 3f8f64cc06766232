//! LOAD CSV, from a folder with one file.

use super::Graph;
use crate::Folder;
use std::io::{self, Cursor, Read};
use std::sync::Arc;

struct OneFile(Vec<u8>);

impl Folder for OneFile {
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        if name == "a.csv" {
            Ok(Box::new(Cursor::new(self.0.clone())))
        } else {
            Err(io::ErrorKind::NotFound.into())
        }
    }
}

fn with(file: impl AsRef<[u8]>) -> Graph {
    Graph { folder: Some(Arc::new(OneFile(file.as_ref().to_vec()))), ..Graph::default() }
}

fn maps(file: impl AsRef<[u8]>) -> String {
    with(file).ask("LOAD CSV WITH HEADERS FROM 'file://a.csv' AS row RETURN row")
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn rows_are_lists_or_maps_and_empty_fields_are_null() {
    let file = "a,b,c\n1,,\"\"\n\" x \", y ,\"1,\"\"2\"\"\n3\"\n";
    let lists = with(file).ask("LOAD CSV FROM 'file:///a.csv' AS row RETURN row");
    assert_eq!(lists, "[a, b, c]; [1, NULL, NULL]; [ x , y, 1,\"2\"\n3]");
    assert_eq!(maps(file), "{a: 1}; {a:  x , b: y, c: 1,\"2\"\n3}");
    assert_eq!(maps(",a\n0,5\" disk"), "{: 0, a: 5\" disk}");
}

#[test]
fn a_file_is_read_however_it_was_saved() {
    let plain = "id,name\n1,Zoë 🙂\n2,Bo\n";
    let files = [
        plain.into(),
        plain.trim_end().into(),
        format!("\u{feff}{plain}").into(),
        plain.replace('\n', "\r\n").into(),
        plain.replace('\n', "\r").into(),
        plain.replace('\n', ",,\n").into(),
        format!("\n{}", plain.replace('\n', "\n,\n \n")).into(),
        format!("sep=;\r\n{}", plain.replace(',', ";")).into(),
        format!("\u{feff}\"sep=;\"\r\n{}", plain.replace(',', ";")).into(),
        "\"id\" , \"name\"\n 1,\t\"Zoë 🙂\" \n2 ,Bo ".into(),
        utf16(&format!("\u{feff}{plain}"), u16::to_le_bytes),
        utf16(&format!("\u{feff}{plain}"), u16::to_be_bytes),
        utf16(plain, u16::to_le_bytes),
    ];
    for file in files {
        assert_eq!(maps(&file), "{id: 1, name: Zoë 🙂}; {id: 2, name: Bo}", "{}", file.escape_ascii());
    }
}

#[test]
fn another_separator_is_named_by_the_query_or_by_the_error() {
    for (separator, written) in [(";", ";"), ("\t", "\\t"), ("|", "|")] {
        for file in ["a,b\n1,\n", "\"a\",\"b\"\n1,\n"].map(|file| file.replace(',', separator)) {
            let load = format!("LOAD CSV FROM 'file://a.csv' AS r FIELDTERMINATOR '{written}' RETURN r");
            assert_eq!(with(&file).ask(&load), "[a, b]; [1, NULL]");
            assert!(maps(&file).contains(&format!("Add FIELDTERMINATOR '{written}'")), "{}", maps(&file));
        }
    }
    assert_eq!(with("a;b").ask("LOAD CSV FROM 'file://a.csv' AS r FIELDTERMINATOR ',' RETURN r"), "[a;b]");
    let rows = "LOAD CSV FROM 'file://a.csv' AS r RETURN r";
    assert!(with("Tea;1,50\n").ask(rows).contains("Add FIELDTERMINATOR ';'"));
    assert_eq!(with("Tea;green,50\n").ask(rows), "[Tea;green, 50]");
    let wide = with("").ask("LOAD CSV FROM 'file://a.csv' AS r FIELDTERMINATOR ';;' RETURN r");
    assert!(wide.starts_with("CSV field terminator can only be one character wide"));
}

#[test]
fn a_bad_line_fails_the_query_with_its_number_and_leaves_nothing() {
    let lone_surrogate = [utf16("a,b\r\n1,2\r\n", u16::to_le_bytes), vec![0, 0xDC]].concat();
    let files: [(&[u8], u64, &str); 9] = [
        (b"a,b\r\n\r\n\"1\r\n\",2\r\n3\r\n", 5, "the number of fields is 1, but 2 in line 1"),
        (b"a,b\n1,2\n3,\"4\n5,6\n", 3, "a quote is never closed"),
        (b"a,b\n1,2\n\"x\\\"y\",2\n", 3, "text follows the quote"),
        (b"a,b\r1,2\r3,Zo\xEB\r", 3, "the text is not UTF-8"),
        (b"a,b\n1,\0", 2, "it has a NUL byte"),
        (b"a,a\n1,2", 1, "the header has the name 'a' twice"),
        (b"Report\na,b\n", 2, "the number of fields is 2, but 1 in line 1. If the file begins with a title"),
        (b"Report,\na,b\n", 2, "the header has no name for column 2"),
        (&lone_surrogate, 3, "the text is not valid UTF-16"),
    ];
    for (file, line, why) in files {
        let mut graph = with(file);
        let error =
            graph.ask("CREATE () WITH 1 AS x LOAD CSV WITH HEADERS FROM 'file://a.csv' AS r CREATE ()");
        assert!(error.starts_with(&format!("Error in line {line} of the CSV file: {why}")), "{error}");
        assert_eq!(graph.ask("MATCH (n) RETURN count(n)"), "0");
    }
}

#[test]
fn what_is_no_text_is_named() {
    assert!(maps(b"PK\x03\x04").ends_with("Save the sheet as CSV"));
    assert!(maps(b"\x1f\x8b\x08").ends_with("Unpack it"));
    assert_eq!(maps(""), "Failed reading CSV header row: the file is empty");
}

#[test]
fn only_files_of_the_folder_are_read() {
    let load = |uri: &str| format!("LOAD CSV FROM {uri} AS r RETURN r");
    assert!(Graph::default().ask(&load("'file://a.csv'")).starts_with("LOAD CSV is off"));
    assert!(with("1").ask(&load("'https://example.invalid/a.csv'")).starts_with("Unsupported URI"));
    assert!(with("1").ask(&load("'/a.csv'")).starts_with("Unsupported URI"));
    assert!(with("1").ask(&load("'file://x/../a.csv'")).ends_with("cannot contain '..'"));
    assert!(with("1").ask(&load("'file://b.csv'")).starts_with("Error opening CSV URI: file://b.csv"));
    assert_eq!(with("1").ask(&load("null")), "URI to CSV must be a string");
}

#[test]
fn a_file_counts_against_the_limits_of_its_query() {
    assert_eq!(maps("\n".repeat(20_000_000)), "Query timed out");
    assert_eq!(maps(",".repeat(8_000_000)), "Query's mem consumption exceeded capacity");
    let first = with("1\n".repeat(20_000_000)).ask("LOAD CSV FROM 'file://a.csv' AS r RETURN r LIMIT 1");
    assert_eq!(first, "[1]");
}
