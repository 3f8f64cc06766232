//! A Bloom filter is a chain of filters, and has an element if one of them has it. So the chain holds the filters of all regions.
//!
//! Each filter has a counter for its elements, and an item for each piece of its bits that is not all zeros. Pieces are united. Names
//! say what the filter is made with (`layout.rs`), so any item can begin it. A filter whose counter is not there has a hidden item.

mod apply;
pub(in crate::regions) mod layout;

use super::numbers::{decimal_difference, decimal_sum};
use super::whole::{FORMAT, Whole};
use super::{Change, Item, Rule};
use crate::Settings;
use layout::{COUNT_MAX, Geometry, IRREGULAR, PIECE_BYTES, Part, SETTINGS, is_hash_64, is_regular};
use regions::{Amount, Extras, Rivals, SentItem};
use storage::rdb::{dump, restore};
use storage::value::sketch::bloom::{FILTERS_MAX, Filter, option};
use storage::{Bloom, Collection, ValueRef};

pub(super) struct BloomFilters;

/// The growth, and the options but for the kind of hash.
type ChainSettings = (u32, u32);
/// Where there is no item for them.
const USUAL: ChainSettings = (2, option::EXACT_SIZE);

/// The first byte of a piece's value, with which no other item begins.
const BITS: u8 = 0xFF;

fn settings_of(bloom: &Bloom) -> ChainSettings {
    (bloom.growth(), bloom.options() & !option::HASH_64)
}

fn parse_settings(value: &[u8]) -> Option<ChainSettings> {
    let (&[options], growth) = value.split_last_chunk()? else { return None };
    let settings = (u32::from_le_bytes(*growth), u32::from(options));
    (settings != USUAL && settings.1 & !(option::ALL & !option::HASH_64) == 0).then_some(settings)
}

/// `None`: a filter is not sound, or there are none or too many.
fn chain(
    items: u64,
    (growth, options): ChainSettings,
    is_hash_64: bool,
    filters: Vec<Filter>,
) -> Option<Bloom> {
    Bloom::from_parts(items, options | if is_hash_64 { option::HASH_64 } else { 0 }, growth, filters)
}

fn with_settings(bloom: &Bloom, settings: ChainSettings) -> Bloom {
    chain(bloom.items(), settings, is_hash_64(bloom), bloom.filters().into())
        .expect("it has the same filters")
}

fn parse_count(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|count| *count <= COUNT_MAX)
}

fn piece(filter: &Filter, at: u64) -> Vec<u8> {
    filter.bytes.pieces(at..filter.bytes.len().min(at + PIECE_BYTES)).collect::<Vec<_>>().concat()
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

fn has_count(filter: &Filter, key: &[u8], name: &[u8], extras: &Extras) -> bool {
    filter.items > 0 || extras.hidden.get(key, name).is_none()
}

fn is_irregular_chain(payload: &[u8], settings: &Settings) -> bool {
    let is_one = |bloom: &Bloom| !is_regular(bloom) && settings_of(bloom) == USUAL;
    restore(payload, &settings.thresholds).is_ok_and(|value| Bloom::of(value.as_ref()).is_some_and(is_one))
}

impl Rule for BloomFilters {
    fn has_named_items(&self) -> bool {
        false
    }
    fn attached(&self) -> Option<&'static [u8]> {
        Some(SETTINGS)
    }
    fn get(&self, value: ValueRef<'_>, item: &Item<'_>) -> Option<Vec<u8>> {
        let bloom = Bloom::of(value)?;
        if item.name == SETTINGS {
            let (growth, options) = Some(settings_of(bloom)).filter(|own| *own != USUAL)?;
            return Some([&[options as u8], &growth.to_le_bytes()[..]].concat());
        }
        if !is_regular(bloom) {
            return (item.name == IRREGULAR)
                .then(|| dump(with_settings(bloom, USUAL).into_value().as_ref(), &FORMAT));
        }
        let (geometry, part) = Geometry::parse(item.name)?;
        let filter = &bloom.filters()[geometry.find(bloom)?];
        match part {
            Part::Count => {
                has_count(filter, item.key, item.name, item.extras).then(|| filter.items.to_string().into())
            }
            Part::Piece(at) => Some(piece(filter, at))
                .filter(|bits| !is_zero(bits))
                .map(|bits| [&[BITS], &bits[..]].concat()),
        }
    }
    fn names(&self, value: ValueRef<'_>, key: &[u8], extras: &Extras) -> Vec<Vec<u8>> {
        let Some(bloom) = Bloom::of(value) else { return Vec::new() };
        let mut names = Vec::new();
        if is_regular(bloom) {
            for (geometry, filter) in Geometry::all(bloom).zip(bloom.filters()) {
                names.extend(
                    Some(geometry.name(Part::Count)).filter(|name| has_count(filter, key, name, extras)),
                );
                let all = (0..filter.bytes.len()).step_by(PIECE_BYTES as usize);
                names.extend(
                    all.filter(|at| !is_zero(&piece(filter, *at))).map(|at| geometry.name(Part::Piece(at))),
                );
            }
        } else {
            names.push(IRREGULAR.into());
        }
        names.extend((settings_of(bloom) != USUAL).then(|| SETTINGS.into()));
        names
    }
    fn is_valid(&self, item: &SentItem<'_>, settings: &Settings) -> bool {
        let is_plain = |is_value: &dyn Fn(&[u8]) -> bool| !item.is_counter && item.value.is_none_or(is_value);
        let is_sound =
            |(own, _): &(Geometry, Part)| chain(0, USUAL, own.is_hash_64, vec![own.empty_filter()]).is_some();
        match (item.name, Geometry::parse(item.name).filter(is_sound)) {
            (SETTINGS, _) => is_plain(&|value| parse_settings(value).is_some()),
            (IRREGULAR, _) => is_plain(&|value| is_irregular_chain(value, settings)),
            (_, Some((_, Part::Count))) => item.value.is_none_or(|text| parse_count(text).is_some()),
            (_, Some((own, Part::Piece(at)))) => is_plain(
                &|value| matches!(value, [BITS, bits @ ..] if bits.len() as u64 == own.piece_len(at) && !is_zero(bits)),
            ),
            (_, None) => false,
        }
    }

    fn has_rivals(&self) -> bool {
        true
    }
    fn rivals(&self, value: ValueRef<'_>, item: &Item<'_>, _new: &[u8]) -> Rivals {
        let Some(bloom) = Bloom::of(value) else { return Rivals::NONE };
        match (Geometry::parse(item.name), is_regular(bloom)) {
            (None, false) => Rivals::NONE,
            (Some((own, _)), true) if own.is_hash_64 == is_hash_64(bloom) => {
                let has_room = bloom.filters().len() < FILTERS_MAX || own.find(bloom).is_some();
                if has_room { Rivals::NONE } else { Rivals::NoRoom }
            }
            _ => Rivals::All,
        }
    }

    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8], value: &[u8]) {
        match Geometry::parse(name) {
            Some((own, Part::Count)) => {
                apply::set_count(change, key, own, Some(parse_count(value).unwrap_or(0)))
            }
            Some((own, Part::Piece(at))) => apply::set_piece(change, key, own, at, &value[1..]),
            None if name == SETTINGS => {
                apply::set_settings(change, key, parse_settings(value).unwrap_or(USUAL))
            }
            // The settings are shown again behind it.
            None => Whole(storage::Kind::Bloom).set(change, key, name, value),
        }
    }
    fn remove(&self, change: &mut Change<'_, '_>, key: &[u8], name: &[u8]) {
        let Some(bloom) = change.held::<Bloom>(key) else { return };
        let is_regular = is_regular(bloom);
        match Geometry::parse(name).filter(|(own, _)| is_regular && own.find(bloom).is_some()) {
            Some((own, Part::Count)) => apply::set_count(change, key, own, None),
            Some((own, Part::Piece(at))) => {
                apply::set_piece(change, key, own, at, &vec![0; own.piece_len(at) as usize])
            }
            None if name == SETTINGS => apply::set_settings(change, key, USUAL),
            None if name == IRREGULAR && !is_regular => change.delete(key),
            None => {}
        }
    }

    fn difference(&self, old: Option<&[u8]>, new: &[u8]) -> Option<Amount> {
        decimal_difference(old, new)
    }
    fn sum(&self, written: Option<&[u8]>, added: Amount) -> Option<Vec<u8>> {
        decimal_sum(written, added)
    }
    fn with_marks(&self, value: &[u8], marks: &[u8]) -> Option<Vec<u8>> {
        let [BITS, bits @ ..] = value else { return None };
        let kept = Vec::from_iter(bits.iter().zip(marks).map(|(bits, marks)| bits & marks));
        (kept.len() == bits.len() && !is_zero(&kept)).then(|| [&[BITS], &kept[..]].concat())
    }
    fn union(&self, later: &[u8], earlier: &[u8], _settings: &Settings) -> Option<Vec<u8>> {
        let is_piece = |value: &[u8]| value.first() == Some(&BITS);
        (is_piece(later) && is_piece(earlier))
            .then(|| later.iter().zip(earlier).map(|(a, b)| a | b).collect())
    }
}
