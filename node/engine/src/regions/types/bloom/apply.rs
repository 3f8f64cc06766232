//! Writes and removes items of a Bloom filter.
//!
//! Replicas get bits by BF.LOADCHUNK. No command sets a count, so they add an element whose bits are then put right. When the chain gets
//! another filter or a full one counts more, they get the whole value.

use super::super::Change;
use super::layout::{Geometry, Part};
use super::{ChainSettings, USUAL, chain, has_count, is_zero, piece, settings_of, with_settings};
use storage::value::sketch::bloom::Filter;
use storage::{Bloom, Collection};

pub(super) fn set_settings(change: &mut Change<'_, '_>, key: &[u8], settings: ChainSettings) {
    let own = change.held::<Bloom>(key).filter(|own| settings_of(own) != settings);
    if let Some(new) = own.map(|own| with_settings(own, settings)) {
        change.replay_whole(key);
        put(change, key, new);
    }
}

/// `None` removes the item.
pub(super) fn set_count(change: &mut Change<'_, '_>, key: &[u8], geometry: Geometry, count: Option<u64>) {
    let (number, items) = (open(change, key, geometry), count.unwrap_or(0));
    if held(change, key).filters()[number].items != items {
        replay_count(change, key, number, items);
        edit_filters(change, key, geometry, |filters| filters[number].items = items);
    }
    change.extras.hidden.set(key, &geometry.name(Part::Count), count.is_none().then_some(b""));
    close(change, key, geometry, number);
}

/// Zeros remove the item.
pub(super) fn set_piece(change: &mut Change<'_, '_>, key: &[u8], geometry: Geometry, at: u64, bits: &[u8]) {
    let number = open(change, key, geometry);
    let bloom = held(change, key);
    if piece(&bloom.filters()[number], at) != bits {
        let at = start_of(bloom, number) + at;
        replay_bits(change, key, at, bits);
        change.update_model(
            key,
            || unreachable!("it is there"),
            |bloom: &mut Bloom| _ = bloom.load_chunk(at, bits),
        );
    }
    if is_zero(bits) {
        close(change, key, geometry, number);
    }
}

/// The number of a filter in the chain. It is made if there is none, without a counter.
fn open(change: &mut Change<'_, '_>, key: &[u8], geometry: Geometry) -> usize {
    let all: Vec<Geometry> = change.held::<Bloom>(key).into_iter().flat_map(Geometry::all).collect();
    all.binary_search(&geometry).unwrap_or_else(|number| {
        change.replay_whole(key);
        edit_filters(change, key, geometry, |filters| filters.insert(number, geometry.empty_filter()));
        change.extras.hidden.set(key, &geometry.name(Part::Count), Some(b""));
        number
    })
}

/// Removes a filter if it has no item left.
fn close(change: &mut Change<'_, '_>, key: &[u8], geometry: Geometry, number: usize) {
    let (name, entry) = (geometry.name(Part::Count), change.keys.stored(key));
    let filters = entry.and_then(|entry| Bloom::of(entry.value())).expect("it was opened").filters();
    let Filter { bytes, .. } = &filters[number];
    if has_count(&filters[number], key, &name, change.extras) || !bytes.pieces(0..bytes.len()).all(is_zero) {
        return;
    }
    if filters.len() == 1 {
        return change.delete(key);
    }
    change.replay_whole(key);
    edit_filters(change, key, geometry, |filters| _ = filters.remove(number));
    change.extras.hidden.set(key, &name, None);
}

/// `geometry`: of any of them.
fn edit_filters(
    change: &mut Change<'_, '_>,
    key: &[u8],
    geometry: Geometry,
    edit: impl FnOnce(&mut Vec<Filter>),
) {
    let own = change.held::<Bloom>(key);
    let (settings, mut filters) =
        own.map_or((USUAL, Vec::new()), |own| (settings_of(own), own.filters().into()));
    edit(&mut filters);
    let items = filters.iter().map(|filter| filter.items).sum();
    put(change, key, chain(items, settings, geometry.is_hash_64, filters).expect("the filters were checked"));
}

fn put(change: &mut Change<'_, '_>, key: &[u8], new: Bloom) {
    change.update_model(key, || new.clone(), |own: &mut Bloom| *own = new.clone());
}

fn held<'c>(change: &'c mut Change<'_, '_>, key: &[u8]) -> &'c Bloom {
    change.held(key).expect("it was opened")
}

/// The byte of the chain at which a filter begins.
fn start_of(bloom: &Bloom, number: usize) -> u64 {
    bloom.filters()[..number].iter().map(|filter| filter.bytes.len()).sum()
}

fn replay_bits(change: &mut Change<'_, '_>, key: &[u8], at: u64, bits: &[u8]) {
    // The cursor is that behind the piece, and begins at 1.
    let cursor = (1 + at + bits.len() as u64).to_string();
    change.replay_part(key, &[b"BF.LOADCHUNK", key, cursor.as_bytes(), bits]);
}

fn replay_count(change: &mut Change<'_, '_>, key: &[u8], number: usize, count: u64) {
    let Some(Counting { element, times, bytes }) = Counting::to(held(change, key), number, count) else {
        return change.replay_whole(key);
    };
    for _ in 0..times {
        // The element is new again.
        replay_bits(change, key, bytes[0].0, &[0]);
        change.replay_part(key, &[b"BF.ADD", key, element.as_bytes()]);
    }
    bytes.into_iter().for_each(|(at, byte)| replay_bits(change, key, at, &[byte]));
}

/// How BF.ADD raises the count of the last filter.
struct Counting {
    /// No other filter has it.
    element: String,
    times: u64,
    /// Those that hold its bits, each behind its place in the chain.
    bytes: Vec<(u64, u8)>,
}

impl Counting {
    /// `None`: it cannot be done, or the whole value is shorter.
    fn to(bloom: &Bloom, number: usize, count: u64) -> Option<Counting> {
        /// Of the two commands for each time, about.
        const COMMAND_BYTES: u64 = 100;
        const TRIES: u32 = 64;
        let filter = &bloom.filters()[number];
        let is_open = number + 1 == bloom.filters().len() && count <= filter.capacity && filter.hashes > 0;
        let times = count
            .checked_sub(filter.items)
            .filter(|times| is_open && *times <= bloom.byte_len() / COMMAND_BYTES)?;
        let is_new = |element: &String| !(0..number).any(|other| bloom.filter_has(other, element.as_bytes()));
        let (element, start) = ((0..TRIES).map(|own| own.to_string()).find(is_new)?, start_of(bloom, number));
        let bits = bloom.bits_in(number, element.as_bytes());
        let bytes = bits.map(|bit| (start + bit / 8, filter.bytes.array::<1>(bit / 8)[0])).collect();
        Some(Counting { element, times, bytes })
    }
}
