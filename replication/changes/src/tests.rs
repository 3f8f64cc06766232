use super::*;
use proto::Slot;

const ALL: Room = Room { bytes: usize::MAX, entries: u64::MAX };

fn slot() -> Slot {
    Slot::new(7).unwrap()
}

fn feed() -> FeedId {
    FeedId { db: 0, name: b"s".to_vec(), parts: 1 }
}

fn epoch(epoch: u64) -> Version {
    Version { cluster: 9, lineage: 0, epoch }
}

/// One write for each word, with an entry for each of its letters. Those of a word in capitals are lost.
fn write(outbox: &mut Outbox, own: Version, words: &str) {
    for word in words.split(' ') {
        let (mut entries, mut groups) = (Vec::new(), Vec::new());
        word.bytes()
            .for_each(|key| Entry { event: b"set", key: Some(&[key]), fields: b"" }.write(&mut entries));
        let group = outbox.next_group(own, 5, word.len() as u64, &entries);
        if word != word.to_uppercase() {
            group.write(&mut groups);
        }
        outbox.add(&Section {
            slot: slot(),
            delivered: outbox.delivered(),
            last: group.last(),
            groups: &groups,
        });
    }
}

fn batch(outbox: &Outbox, mut room: Room) -> Vec<u8> {
    let mut bytes = Batch::head(&feed(), 0);
    outbox.first_section(slot(), &mut room).write(&mut bytes);
    bytes
}

fn receive(position: &mut Position, batch: &[u8]) -> String {
    let mut seen = Vec::new();
    position.advance(&Batch::read(batch).unwrap().sections[0], epoch(1), |arrival| match arrival {
        Arrival::Gap(lost) => seen.push(format!("gap({})", lost.map_or(-1, |lost| lost as i64))),
        Arrival::Group(group) => seen
            .extend(group.numbered().map(|(n, entry)| format!("{}{n}", entry.key.unwrap().escape_ascii()))),
    });
    seen.join(" ")
}

#[test]
fn an_entry_that_is_sent_again_arrives_once() {
    let (mut outbox, mut position) = Default::default();
    write(&mut outbox, epoch(1), "a bc");
    let late = batch(&outbox, ALL);
    assert_eq!(receive(&mut position, &late), "a1 b2 c3");
    write(&mut outbox, epoch(2), "d");
    assert_eq!(receive(&mut position, &batch(&outbox, ALL)), "d4");
    assert_eq!(receive(&mut position, &late), "");
}

#[test]
fn a_batch_ends_between_two_writes() {
    let (mut outbox, mut position) = Default::default();
    write(&mut outbox, epoch(1), "a bcd e");
    assert_eq!(receive(&mut position, &batch(&outbox, Room { entries: 2, ..ALL })), "a1 b2 c3 d4");
    outbox.remove_up_to(4);
    assert_eq!(receive(&mut position, &batch(&outbox, Room { bytes: 1, ..ALL })), "e5");
    outbox.remove_up_to(5);
    assert_eq!((outbox.is_waiting(), outbox.bytes()), (false, 0));
}

#[test]
fn dropped_entries_are_counted_once_also_at_the_end() {
    let (mut outbox, mut position) = Default::default();
    write(&mut outbox, epoch(1), "A b CD e F");
    assert_eq!(receive(&mut position, &batch(&outbox, ALL)), "gap(1) b2 gap(2) e5 gap(1)");
    write(&mut outbox, epoch(1), "GH i");
    assert_eq!(receive(&mut position, &batch(&outbox, ALL)), "gap(2) i9");
}

#[test]
fn numbers_that_a_successor_gives_again_follow_a_gap() {
    for (later, expected) in [("x", "gap(-1) x2"), ("XY z", "gap(-1) z4"), ("XY", "gap(-1)")] {
        let (mut outbox, mut position) = Default::default();
        write(&mut outbox, epoch(1), "a");
        let mut successor = outbox.clone();
        write(&mut outbox, epoch(1), "b c");
        receive(&mut position, &batch(&outbox, ALL));
        write(&mut successor, Version { lineage: 1, ..epoch(0) }, later);
        assert_eq!(receive(&mut position, &batch(&successor, ALL)), expected);
        write(&mut outbox, epoch(1), "d e");
        assert_eq!(receive(&mut position, &batch(&outbox, ALL)), "", "the former primary counts no more");
    }
}

#[test]
fn a_receiver_that_has_lost_entries_says_how_many() {
    let mut outbox = Outbox::default();
    write(&mut outbox, epoch(1), "a b c");
    outbox.remove_up_to(2);
    assert_eq!(receive(&mut Position::default(), &batch(&outbox, ALL)), "gap(2) c3");
}

#[test]
fn versions_never_go_back_but_for_the_files_of_another_cluster() {
    let (mut outbox, mut position) = Default::default();
    write(&mut outbox, Version { cluster: 1, ..epoch(900) }, "a");
    write(&mut outbox, epoch(5), "b");
    write(&mut outbox, epoch(4), "c");
    assert_eq!(receive(&mut position, &batch(&outbox, ALL)), "a1 b2 c3");
    assert_eq!(position.version, epoch(5));
}

#[test]
fn sections_make_an_equal_outbox() {
    let mut outbox = Outbox::default();
    write(&mut outbox, epoch(1), "a b C de f G");
    for delivered in [0, 1, 3, 6, 7] {
        outbox.remove_up_to(delivered);
        let mut copy = Outbox::default();
        outbox.all_sections(slot(), 1).for_each(|section| copy.add(&section));
        assert_eq!(batch(&copy, ALL), batch(&outbox, ALL));
    }
}

#[test]
fn format_1_stays_as_it_is() {
    const SECTION: &[u8] = b"\x07\0\x09\0\x01\x01\x0f\x09\0\x01\x01\x01\x05\x08\x03set\x01\x01a\0";
    let mut outbox = Outbox::default();
    write(&mut outbox, epoch(1), "a");
    assert_eq!(batch(&outbox, ALL), [b"\x01\0\x01s\x01\0", SECTION].concat());
    let section = outbox.first_section(slot(), &mut { ALL });
    for (piece, body) in [
        (Piece::Added(section), &[b"\x01", SECTION].concat()[..]),
        (Piece::Delivered(vec![(slot(), 300)]), b"\x02\x07\xac\x02"),
        (Piece::Positions(vec![(slot(), section.last)]), b"\x03\x07\x09\0\x01\x01"),
        (Piece::NoOutboxes, b"\x04"),
        (Piece::Forgotten, b"\x05"),
    ] {
        let mut bytes = Vec::new();
        piece.write(&feed(), &mut bytes);
        assert_eq!(bytes, [b"\0\x01s\x01", body].concat());
        assert_eq!(Piece::read(&bytes), Ok((feed(), piece)));
        assert_eq!(Piece::read(&bytes[..bytes.len() - 1]), Err(Damaged));
    }
}

#[test]
fn a_value_is_omitted_only_if_that_saves_memory() {
    let without_value = |words: &str| {
        let (words, mut fields) = (Vec::from_iter(words.split(' ').map(str::as_bytes)), Vec::new());
        words.chunks(2).for_each(|pair| push_field(&mut fields, b"", pair[0], pair[1]));
        let fields = Entry { event: b"set", key: None, fields: &fields }.fields_without_value()?;
        let words = Entry { event: b"set", key: None, fields: &fields }.words().map(String::from_utf8_lossy);
        Some(Vec::from_iter(words).join(" "))
    };
    assert_eq!(
        without_value("expires 5 type string value 1234567890").unwrap(),
        "expires 5 type string omitted memory"
    );
    assert_eq!(without_value("type hash .a 123456 .b 123456").unwrap(), "type hash omitted memory");
    assert_eq!(without_value("type string value 1"), None);
    assert_eq!(without_value("type list omitted type"), None);
}
