//! Several nodes must answer as one that has all documents.

use super::*;
use crate::index::Index;
use crate::index::document::{Document, Input, NEVER, Record};
use crate::matching::documents::{Documents, Judge, Read, Wanted};
use crate::results::aggregate::Aggregate;
use crate::results::rows::Rows;
use crate::results::search::{Found, Search};
use crate::schema::Schema;
use crate::settings::Defaults;
use crate::value::Value;
use proto::resp::Reply;
use std::sync::Arc;

const SCHEMA: &str = "SCHEMA t TEXT SORTABLE g TAG SORTABLE n NUMERIC SORTABLE v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
const DOCUMENTS: usize = 120;

fn words(text: &str) -> Vec<Vec<u8>> {
    text.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

/// Field `place` of a document.
fn field(number: usize, place: usize) -> Vec<u8> {
    match place {
        0 => format!("red w{}", number % 7).into_bytes(),
        1 => format!("g{}", number % 5).into_bytes(),
        2 => (number * 37 % DOCUMENTS).to_string().into_bytes(),
        _ => [number as f32, 0.5].iter().flat_map(|n| n.to_le_bytes()).collect(),
    }
}

fn index(documents: impl Iterator<Item = usize>) -> Arc<Index> {
    let words = words(SCHEMA);
    let schema = Schema::parse(&words.iter().map(Vec::as_slice).collect::<Vec<_>>()).unwrap();
    let index = Arc::new(Index::new(b"i", schema, 1));
    let mut update = index.begin_update();
    for number in documents {
        let key = format!("d{number}");
        let fields: Vec<Vec<u8>> = (0..4).map(|place| field(number, place)).collect();
        let document = Document {
            key: key.as_bytes(),
            fields: fields.iter().map(|field| Input::Bytes(field)).collect(),
            language: None,
            score: None,
            payload: None,
            expire_ms: NEVER,
        };
        update.put(Slot::of_key(key.as_bytes()), &document);
    }
    update.finish();
    index.current().set_all_filled();
    index
}

/// Documents as [`field`] makes them.
struct Made;

impl Documents for Made {
    fn read(&mut self, record: &Arc<Record>, wanted: &Wanted, _: Judge<'_>) -> Option<Read> {
        let number = std::str::from_utf8(&record.key[1..]).unwrap().parse().unwrap();
        let value = |path: &[u8]| {
            let place = [&b"t"[..], b"g", b"n", b"v"].iter().position(|name| *name == path)?;
            let text = Value::text(field(number, place));
            Some(text.number().filter(|_| place == 2).map_or(text, Value::Number))
        };
        Some(Read { values: wanted.fields.iter().map(|field| value(&field.path)).collect(), all: Vec::new() })
    }
    fn go_on(&mut self) -> bool {
        true
    }
}

/// Three nodes. The second still has what has moved to the third.
fn nodes() -> [(Arc<Index>, Slots); 3] {
    let ranges = [(0, 4999), (5000, 9999), (10000, 16383)];
    let owner = |number: &usize, first: u16, last: u16| {
        (first..=last).contains(&Slot::of_key(format!("d{number}").as_bytes()).number())
    };
    ranges.map(|(first, last)| {
        let slot = |number| Slot::new(number).unwrap();
        let held = if first == 5000 { 16383 } else { last };
        let documents = (0..DOCUMENTS).filter(move |number| owner(number, first, held));
        (index(documents), Slots(Arc::new([SlotRange::new(slot(first), slot(last)).unwrap()])))
    })
}

#[test]
fn slots_are_found_in_their_ranges() {
    let slot = |number| Slot::new(number).unwrap();
    let range = |first, last| SlotRange::new(slot(first), slot(last)).unwrap();
    let slots = Slots(Arc::new([range(3, 5), range(9, 9)]));
    let held: Vec<u16> = (0..12).filter(|number| slots.contains(slot(*number))).collect();
    assert_eq!(held, [3, 4, 5, 9]);
    let mut part = Vec::new();
    slots.write(&mut part);
    part.extend_from_slice(b"rest");
    assert_eq!(read(&part).unwrap(), (slots.0.to_vec(), &b"rest"[..]));
    part[0] += 1;
    assert!(read(&part).is_err());
}

fn searched(command: &str) -> (String, String) {
    let args = arguments(command);
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let search = Search::parse(&args, Defaults { dialect: 2, ..Defaults::default() }).unwrap();
    let alone = search.run(search.begin(&index(0..DOCUMENTS), 0).unwrap(), &mut Made).unwrap();
    let parts = nodes().map(|(index, slots)| {
        let mut matches = search.begin(&index, 0).unwrap();
        matches.set_slots(slots);
        let mut part = Vec::new();
        search.run(matches, &mut Made).unwrap().write(&mut part);
        Found::read(&part).unwrap()
    });
    let joined = search.join(parts.into());
    let show = |found: &Found| {
        let mut out = Reply::new(false);
        search.reply(found, &mut out);
        String::from_utf8_lossy(&out.take()).into_owned()
    };
    (show(&alone), show(&joined))
}

/// `$v` stands for a vector.
fn arguments(command: &str) -> Vec<Vec<u8>> {
    let mut args: Vec<Vec<u8>> = command.split('|').map(|word| word.as_bytes().to_vec()).collect();
    if command.contains("KNN") {
        args.extend(words("PARAMS 2 v"));
        args.push([40f32, 0.5].iter().flat_map(|n| n.to_le_bytes()).collect());
    }
    args
}

#[test]
fn several_nodes_search_as_one() {
    for command in [
        "*|SORTBY|n|LIMIT|0|7",
        "*|SORTBY|n|DESC|LIMIT|50|9|NOCONTENT",
        "@g:{g1}|SORTBY|t|RETURN|3|t|n|t|WITHSORTKEYS",
        "@n:[10 30]|SORTBY|n|LIMIT|0|0",
        "*=>[KNN 9 @v $v]|RETURN|1|n",
        "*=>[KNN 9 @v $v]|SORTBY|n|RETURN|1|n|LIMIT|2|5",
        "@g:{g1|g2}=>[KNN 4 @v $v AS d]|SORTBY|d",
    ] {
        let (alone, joined) = searched(&command.replace("g1|g2", "g1"));
        assert_eq!(alone, joined, "{command}");
    }
}

fn aggregated(command: &str) -> (Vec<String>, Vec<String>) {
    let args = arguments(command);
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let aggregate = Aggregate::parse(&args, Defaults { dialect: 2, ..Defaults::default() }).unwrap();
    let all = index(0..DOCUMENTS);
    let alone = aggregate.run(aggregate.begin(&all, 0).unwrap(), &mut Made).unwrap();
    let parts = nodes().map(|(index, slots)| {
        let (mut matches, mut part) = (aggregate.begin(&index, 0).unwrap(), Vec::new());
        matches.set_slots(slots);
        aggregate.write_part(matches, &mut Made, &mut part).unwrap();
        part
    });
    let parts: Vec<&[u8]> = parts.iter().map(Vec::as_slice).collect();
    let joined = aggregate.join(&aggregate.begin(&all, 0).unwrap(), &parts).unwrap();
    let show = |rows: &Rows| {
        let row = |row: &Vec<(Vec<u8>, Value)>| {
            let field = |(name, value): &(Vec<u8>, Value)| {
                format!("{}={}", String::from_utf8_lossy(name), String::from_utf8_lossy(&value.as_text()))
            };
            row.iter().map(field).collect::<Vec<_>>().join(" ")
        };
        std::iter::once(rows.total.to_string()).chain(rows.rows.iter().map(row)).collect::<Vec<_>>()
    };
    (show(&alone), show(&joined))
}

#[test]
fn several_nodes_aggregate_as_one() {
    const SORTED: &str = "SORTBY|2|@g|ASC";
    let reduced = "REDUCE|COUNT|0|AS|c|REDUCE|SUM|1|@n|AS|s|REDUCE|AVG|1|@n|AS|a|REDUCE|STDDEV|1|@n|AS|d|REDUCE|MIN|1|@n|AS|least|REDUCE|MAX|1|@n|AS|most|REDUCE|QUANTILE|2|@n|0.5|AS|q|REDUCE|COUNT_DISTINCT|1|@t|AS|w|REDUCE|FIRST_VALUE|4|@t|BY|@n|DESC|AS|f";
    for command in [
        format!("*|GROUPBY|1|@g|{reduced}|{SORTED}"),
        format!("*|APPLY|@n % 2|AS|odd|FILTER|@odd == 1|GROUPBY|1|@g|{reduced}|{SORTED}|LIMIT|1|2"),
        "*|SORTBY|2|@n|DESC|LIMIT|3|4|APPLY|@n * 2|AS|m".into(),
        "*|LOAD|1|@t|SORTBY|2|@n|ASC|MAX|6".into(),
        "@g:{g2}|GROUPBY|0|REDUCE|COUNT|0|AS|c".into(),
        "*=>[KNN 11 @v $v AS d]|GROUPBY|1|@g|REDUCE|COUNT|0|AS|c|SORTBY|2|@g|ASC".into(),
        "*=>[KNN 11 @v $v AS d]|SORTBY|2|@n|ASC|LIMIT|0|3".into(),
    ] {
        let (alone, joined) = aggregated(&command);
        assert!(alone.len() > 1, "{command}");
        assert_eq!(alone, joined, "{command}");
    }
}

#[test]
fn withcount_counts_the_rows_behind_the_page_too() {
    let all = aggregated("*|LOAD|1|@n").0.len() - 1;
    let odd = aggregated("*|LOAD|1|@n|FILTER|@n % 2 == 1").0.len() - 1;
    let groups = aggregated("*|GROUPBY|1|@g").0.len() - 1;
    for (steps, total, rows) in [
        ("LOAD|1|@n", all, all),
        ("LOAD|1|@n|LIMIT|2|3", all, 3),
        ("LIMIT|0|0", all, 0),
        ("LOAD|1|@n|FILTER|@n % 2 == 1|LIMIT|1|2", odd, 2),
        ("SORTBY|2|@n|ASC|LIMIT|1|4", all, 4),
        ("GROUPBY|1|@g|LIMIT|0|2", groups, 2),
        ("GROUPBY|1|@g|FILTER|@g == 'g1'", 1, 1),
    ] {
        let (alone, joined) = aggregated(&format!("*|WITHCOUNT|{steps}"));
        for reply in [alone, joined] {
            assert_eq!((reply[0].parse(), reply.len() - 1), (Ok(total), rows), "{steps}");
        }
    }
}
