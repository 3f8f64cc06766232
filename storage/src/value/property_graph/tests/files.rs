use super::super::change::op;
use super::super::stored::{put_counted, tag};
use super::*;
use crate::rdb::{Decoder, Event, LoadOptions, put_footer};

/// What DUMP gave for [`sample`] when the format was made. It must always be read.
const FIXTURE: &[u8] = include_bytes!("../../../../fixtures/property-graph-0.dump");

/// Each type of value, each kind of index, a constraint, and a gap in the ids.
fn sample() -> Arc<Version> {
    let (mut list, mut long_list, vector) =
        (ListWriter::default(), ListWriter::default(), [1.5, -2.0].into());
    let values = [
        Stored::Bool(true),
        Stored::Int(-129),
        Stored::Int(1 << 20),
        Stored::Int(i64::MIN),
        Stored::Float(0.1),
        Stored::Text("größe".as_bytes()),
        Stored::Point { latitude: 48.1, longitude: 11.5 },
        Stored::DateTime(1_700_000_000),
        Stored::Date(86_400),
        Stored::Time(60),
        Stored::Duration { months: -1, seconds: 2 },
        Stored::Vector(&vector),
        Stored::Text(&[b'x'; 160]),
    ];
    list.push(Stored::Bool(false));
    values.into_iter().chain([list.list()]).for_each(|value| long_list.push(value));
    let text = TextOptions {
        language: "german".into(),
        stop_words: [b"und".to_vec()].into(),
        weight: 2.0,
        is_stemmed: true,
        is_phonetic: false,
    };
    let done = edited(&named(3), |editor| {
        editor.create_index(on(0, IndexKind::Range), &IndexOptions::Range)?;
        editor.create_index(on(1, IndexKind::Vector), &VECTORS)?;
        editor.create_index(on(2, IndexKind::Text), &IndexOptions::Text(text.into()))?;
        for number in 0..5u8 {
            let vector = [number.into(), 1.0].into();
            editor.create_node(
                &[0, 2],
                &[(0, Some(Stored::Int(number.into()))), (1, Some(Stored::Vector(&vector)))],
            )?;
        }
        editor.set_postings(on(2, IndexKind::Text), 4, &[(b"haus", 1), (b"hause", 2)], true)?;
        editor.create_edge(Ends { from: 0, to: 4, label: 1 }, &[(0, Some(long_list.list()))])?;
        editor.remove(Node, 2)?;
        editor.create_constraint(Constraint {
            entity: Node,
            label: 0,
            is_unique: true,
            keys: [0].into(),
            has_failed: false,
        })
    });
    let graph = done.unwrap().version;
    let Some(Stored::List(read)) = graph.record(Edge, 0).unwrap().get(0) else { panic!() };
    assert!(read.iter().eq(values.into_iter().chain([list.list()])));
    graph
}

#[test]
fn the_first_format_is_read_and_has_its_digest() {
    let graph = restored(FIXTURE);
    check(&graph);
    assert_eq!(digest(&graph), digest(&sample()));
    assert_eq!(digest(&graph).to_string(), "fda80acd0f3f601c2ce23bd082d33ad700000000");
    assert!(crate::rdb::is_payload_of(crate::Kind::PropertyGraph, FIXTURE));
}

#[test]
fn a_graph_of_falkordb_is_refused_with_advice() {
    // The type byte, the id of `graphdata`, and the end mark.
    let mut payload = vec![7, 0x81, 0x82, 0xB6, 0xA9, 0x85, 0xD6, 0xAD, 0x68, 0x10, 0];
    put_footer(&mut payload, &Format::default());
    let error = restore(&payload, &Thresholds::default()).err().unwrap().to_string();
    assert!(error.contains("'shoal-cli graph import'"), "{error}");
}

#[test]
fn a_file_that_arrives_in_pieces_gives_the_graph_or_its_fields() {
    let done = edited(&edits::people(3000, 100), |editor| {
        let mut draws = Draws(5);
        editor.create_index(on(4, IndexKind::Vector), &VECTORS)?;
        (0..3000).try_for_each(|id| {
            editor.set_properties(Node, id, &[(4, Some(Stored::Vector(&draws.vector(2).into())))])
        })
    });
    let payload = dumped(&done.unwrap().version);
    let file = [b"REDIS0010\x07\x01g", &payload[1..payload.len() - 10], &[0xFF], &[0; 8]].concat();
    let value = |is_undecoded: bool| {
        let (mut decoder, mut events) = (Decoder::new(LoadOptions::default()), Vec::new());
        if is_undecoded {
            decoder.leave_graphs_undecoded();
        }
        for piece in file.chunks(999) {
            decoder.push(piece);
            events.extend(decoder.next().unwrap());
        }
        events.extend(std::iter::from_fn(|| decoder.next_at_end().unwrap()));
        events.remove(1)
    };
    let (Event::Key(built), Event::Graph(fields)) = (value(false), value(true)) else { panic!() };
    assert!(dump(built.value.as_ref(), &Format::default()) == payload);
    let (mut target, mut was_loading) = (Arc::<Version>::default(), false);
    for (field, serial) in fields.value.iter().zip(0..) {
        assert_eq!(target.serial(), serial);
        // The target of a slot move may be saved after any field.
        target = restored(&dumped(&applied(&target, field).unwrap()));
        was_loading |= target.indexes().iter().filter_map(Index::vector).any(|index| index.is_loading);
    }
    assert!(was_loading && dumped(&target) == payload);
}

#[test]
fn forged_effects_are_refused() {
    const UNREADABLE: &str = "a change of a graph cannot be read";
    let graph = sample();
    for (effects, why) in [
        (&[op::PUT_NODE, 0xFF, 0xFF, 0xFF, 0xFF, 0x0F, 1, 0][..], "an id is too large"),
        (&[op::PUT_NODE, 9, 3, 1, 3, 0], "a wrong label or type"),
        (&[op::PUT_NODE, 9, 5, 2, 1, 0, 1, 0], "a wrong label or type"),
        (&[op::PUT_NODE, 9, 3, 0, 3, tag::TRUE], "a property has a wrong key"),
        (&[op::PUT_NODE, 9, 4, 0, 0, tag::TEXT + 1, 0xFF], UNREADABLE),
        (&[op::PUT_NODE, 9, 8, 0, 0, tag::VECTOR, 0xFC, 0xFF, 0xFF, 0xFF, 0x7F], UNREADABLE),
        (&[op::PUT_EDGE, 9, 10, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0], "an end of an edge is missing"),
        (&[op::PUT_EDGE, 0, 10, 0, 0, 0, 0, 1, 0, 0, 0, 1, 0], "an edge changes its ends or its type"),
        (&[op::REMOVE_NODE, 4], "a node is removed before its edges"),
        (&[op::REMOVE_EDGE, 1], "an entity is missing"),
        (&[op::NAME, 0, 1, b'0'], "a name is there twice"),
        (&[op::ADD_POSTINGS, 0, 0, 2, 1, 3, 0, 1, b'a'], UNREADABLE),
        (&[op::END_VECTORS, 0, 0, 1, 2, 9], "a vector index does not fit its vectors"),
    ] {
        assert_eq!(applied(&graph, effects).err(), Some(Fault::Malformed(why)), "{effects:?}");
    }
    let twin = applied(&graph, &[op::PUT_NODE, 9, 6, 1, 0, 0, 0, tag::INT_8, 4]).err();
    assert_eq!(twin, Some(Fault::refused("unique constraint violation on node of type 0")));
    for levels in [DEPTH_MAX, DEPTH_MAX + 1] {
        let list = (0..levels).fold(Vec::new(), |items, _| Stored::List(StoredList(&items)).to_bytes());
        let mut effects = vec![op::PUT_NODE, 9];
        put_counted(&mut effects, &[&[0, 0], &list[..]].concat());
        assert_eq!(applied(&graph, &effects).is_ok(), levels == DEPTH_MAX);
    }
    let far = applied(&graph, &[op::PUT_NODE, 0xFE, 0xFF, 0xFF, 0xFF, 0x0F, 1, 0]).unwrap();
    assert!(far.has(Node, None, u32::MAX - 1) && far.heap_bytes() < graph.heap_bytes() + 10_000);
}

#[test]
fn with_any_byte_changed_a_graph_is_refused_or_holds_together() {
    let whole = GraphFields::new(sample()).next().unwrap();
    for (at, flipped) in (0..whole.len()).flat_map(|at| [1, 2, 4, 0x80].map(|flipped| (at, flipped))) {
        let mut effects = whole.clone();
        effects[at] ^= flipped;
        if let Ok(graph) = applied(&Version::default(), &effects) {
            check(&graph);
            assert_eq!(digest(&restored(&dumped(&graph))), digest(&graph), "{at} {flipped}");
            applied(&graph, &[op::REMOVE_NODE, 1]).iter().for_each(|graph| check(graph));
        }
    }
}
