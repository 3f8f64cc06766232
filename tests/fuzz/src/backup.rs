//! What the place of a backup holds: any object, list of names or log gives an error or a plan, and no panic.

use backup::catalogue::Catalogue;
use backup::log::LogReader;
use backup::moment::Moment;
use backup::name::{Fork, Home, Kind, Name, Term};
use backup::object::{BaseEnd, Keys, read_log};
use backup::plan::Backup;
use backup::retention;
use backup::slots::SlotTable;
use proto::{ShardId, Slot, SlotRange};

/// Each plan walks all slots.
const NAMES_MAX: usize = 24;

pub fn run(input: &[u8]) {
    match input.split_first() {
        Some((b'n', numbers)) => list(numbers),
        Some((b'l', stream)) => log(stream),
        Some((_, bytes)) => object(bytes),
        None => {}
    }
}

fn object(bytes: &[u8]) {
    let name = name(&[0, 0, 0, 3, 0, 4]);
    for keys in [Keys::default(), Keys::parse(&[b'7'; 64]).expect("it is a key")] {
        _ = keys.open("name", bytes.to_vec());
        assert_eq!(keys.open("name", keys.seal("name", bytes, [0; 16])).as_deref(), Ok(bytes));
    }
    _ = (read_log(&name, bytes), BaseEnd::parse(&name, bytes), Keys::parse(bytes), Name::parse(&String::from_utf8_lossy(bytes)));
    if let Some(table) = SlotTable::parse(bytes) {
        assert_eq!(SlotTable::parse(table.encode().as_bytes()), Some(table));
    }
}

fn log(stream: &[u8]) {
    let stamps = |piece_bytes: usize| {
        let (mut reader, mut stamps) = (LogReader::new(0), Vec::new());
        let result = stream.chunks(piece_bytes).try_for_each(|piece| reader.push(piece, &mut |stamp, _| stamps.push(stamp)));
        result.ok().map(|()| stamps)
    };
    if let (Some(whole), Some(pieces)) = (stamps(usize::MAX), stamps(3)) {
        assert_eq!(whole, pieces);
    }
}

fn shard(number: u8) -> ShardId {
    ShardId([number % 2 + 1; 20])
}

fn name(&[home, term, stamp, kind, first, second]: &[u8; 6]) -> Name {
    let (offset, other) = (u64::from(first % 8), u64::from(second % 8));
    let kind = match kind % 8 {
        0 => Kind::Begin(None),
        1 => Kind::Begin(Some(Fork { parent: Term(other), offset })),
        2 => Kind::BaseEnd { offset },
        3..=5 => Kind::Log { from: offset, to: offset + other, has_flush: false },
        6 => Kind::Slots { offset },
        _ => Kind::Ready,
    };
    Name { home: Home { number: 1, shard: shard(home) }, term: Term(u64::from(term % 4)), stamp: stamp.into(), kind }
}

/// Each moment of a window has a plan, with each slot once.
fn list(numbers: &[u8]) {
    let numbers = &numbers.as_chunks().0[..NAMES_MAX.min(numbers.len() / 6)];
    let table = |[.., version, owner]: &[u8; 6]| {
        let owners = SlotRange::compact(Slot::all()).into_iter().map(|range| (range, shard(*owner))).collect();
        let leaving = Slot::all().take(usize::from(owner & 2)).map(|slot| (slot, shard(owner ^ 1))).collect();
        SlotTable { version: (0, u64::from(*version)), owners, leaving }
    };
    let tables = numbers.iter().map(|own| (name(own), table(own))).filter(|(name, _)| matches!(name.kind, Kind::Slots { .. }));
    let backup = Backup { shards: Catalogue::of_all(numbers.iter().map(name)), tables: tables.collect(), ..Backup::default() };
    for window in backup.windows() {
        let plan = backup.plan(Moment::At(window.to), false).expect("it is in a window");
        assert_eq!(plan.parts.iter().flat_map(|part| &part.slots).flat_map(|range| range.iter()).count(), Slot::COUNT);
    }
    _ = [Moment::Latest, Moment::End, Moment::At(100)].map(|moment| backup.plan(moment, moment != Moment::Latest));
    for shard in backup.shards.values() {
        _ = (shard.check_all(), shard.stretches(), retention::obsolete(shard, 100));
    }
}
