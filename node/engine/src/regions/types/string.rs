//! A string is one item. Increments add up, overwritten ranges stand on top of it, and HyperLogLogs are united.

use super::numbers::{decimal_difference, decimal_sum};
use super::{Change, Item, Rule};
use crate::Settings;
use crate::commands::sketch::hll;
use crate::settings::notify;
use regions::{Amount, Bits, SentItem};
use std::collections::BTreeMap;
use storage::{Expiry, ValueRef};

pub(super) struct Strings;

impl Rule for Strings {
    fn is_collection(&self) -> bool {
        false
    }
    fn get(&self, value: ValueRef<'_>, _item: &Item<'_>) -> Option<Vec<u8>> {
        if let ValueRef::Str(bytes) = value { Some(bytes.to_vec()) } else { None }
    }
    fn is_valid(&self, _item: &SentItem<'_>, _settings: &Settings) -> bool {
        true
    }
    fn set(&self, change: &mut Change<'_, '_>, key: &[u8], _name: &[u8], value: &[u8]) {
        if !change
            .keys
            .stored(key)
            .is_some_and(|entry| matches!(entry.value(), ValueRef::Str(own) if own == value))
        {
            change.replay(&[b"SET", key, value, b"KEEPTTL"]);
            change.keys.store_str(key, value, Expiry::Keep);
            change.keys.changed(key, notify::STRING, "set");
        }
    }

    fn difference(&self, old: Option<&[u8]>, new: &[u8]) -> Option<Amount> {
        decimal_difference(old, new)
    }
    fn sum(&self, written: Option<&[u8]>, added: Amount) -> Option<Vec<u8>> {
        decimal_sum(written, added)
    }

    fn union(&self, later: &[u8], earlier: &[u8], settings: &Settings) -> Option<Vec<u8>> {
        let (own, other, mut union) = (registers(later)?, registers(earlier)?, later.to_vec());
        for (index, count) in other.iter().enumerate().filter(|(index, count)| **count > own[*index]) {
            hll::raise(&mut union, index, *count, settings.hll_sparse_max_bytes).ok()?;
            hll::invalidate(&mut union);
        }
        Some(union)
    }

    fn with_only(&self, value: &[u8], additions: &[&[u8]], settings: &Settings) -> Option<Vec<u8>> {
        let (own, mut rest) = (registers(value)?, hll::empty());
        for [high, low, count] in additions.iter().flat_map(|addition| addition.as_chunks().0) {
            let index = usize::from(u16::from_be_bytes([*high, *low]));
            // The key may have been deleted here since.
            if own.get(index).is_some_and(|own| own >= count) {
                hll::raise(&mut rest, index, *count, settings.hll_sparse_max_bytes).ok()?;
            }
        }
        hll::invalidate(&mut rest);
        Some(rest)
    }
}

pub(in crate::regions) fn is_hyperloglog(string: &[u8]) -> bool {
    hll::is_hll(string)
}

/// `None`: the string is no HyperLogLog.
fn registers(sketch: &[u8]) -> Option<Box<[u8; hll::REGISTERS]>> {
    let mut registers = Box::new([0; hll::REGISTERS]);
    (hll::is_hll(sketch) && hll::merge_into(&mut registers, sketch).is_ok()).then_some(registers)
}

/// What some elements make of an empty HyperLogLog: for each register two bytes of its index, and its count.
pub(in crate::regions) fn registers_of(elements: &[&[u8]]) -> Vec<u8> {
    let mut counts = BTreeMap::new();
    for (index, count) in elements.iter().map(|element| hll::place(element)) {
        counts.entry(index as u16).and_modify(|own: &mut u8| *own = count.max(*own)).or_insert(count);
    }
    counts.into_iter().flat_map(|(index, count)| index.to_be_bytes().into_iter().chain([count])).collect()
}

impl Change<'_, '_> {
    /// See [`regions::Values::set_bits`]. The key is a string, or is not there.
    pub fn set_bits(&mut self, key: &[u8], bits: Bits, bytes: &[u8]) {
        let string = match self.keys.stored(key).map(|entry| entry.value()) {
            Some(ValueRef::Str(string)) => string,
            _ => &[],
        };
        let (start, end) = (bits.bytes().start, bits.bytes().end);
        let old = &string[start.min(string.len())..end.min(string.len())];
        let mut new = old.to_vec();
        new.resize(end - start, 0);
        bits.copy(bytes, &mut new);
        if new != old {
            self.replay(&[b"SETRANGE", key, itoa::Buffer::new().format(start).as_bytes(), &new]);
            self.keys.overwrite_str(key, start, &new).expect("it is a string, and in memory");
            self.keys.changed(key, notify::STRING, "setrange");
        }
    }
}
