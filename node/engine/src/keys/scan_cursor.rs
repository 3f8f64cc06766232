//! The cursor of SCAN: a slot, and a place within it.

use crate::Error;
use crate::text::number::parse_u64;
use proto::Slot;

pub(crate) const SLOT_BITS: u32 = Slot::COUNT.trailing_zeros();
/// Of places within a slot: they are the upper bits of hashes, so a few of them differ, at their upper end.
const PLACE_BITS: u32 = 48;

/// A cursor among the arguments, as `strtoul` reads it: with zeros and signs, and nothing at all as zero.
pub(crate) fn parse_cursor(text: &[u8]) -> Result<u64, Error> {
    let digits = text.strip_prefix(b"-").or(text.strip_prefix(b"+")).unwrap_or(text);
    let first = digits.iter().position(|c| *c != b'0').unwrap_or(digits.len().saturating_sub(1));
    let number = if text.is_empty() { Some(0) } else { parse_u64(&digits[first..]) };
    let number = number.ok_or(Error::text("ERR invalid cursor"))?;
    Ok(if text.starts_with(b"-") { number.wrapping_neg() } else { number })
}

/// Turns a place into a small number, and back. Lua writes numbers with 14 digits, and scripts pass cursors through it.
pub(crate) fn reversed(place: u64) -> u64 {
    place.reverse_bits() >> (u64::BITS - PLACE_BITS)
}

pub(crate) fn to_cursor(slot: Slot, place: u64) -> u64 {
    reversed(place) << SLOT_BITS | u64::from(slot.number())
}

pub(crate) fn from_cursor(cursor: u64) -> (Option<Slot>, u64) {
    if cursor >> PLACE_BITS != 0 {
        // Of release 0.1.0 and before, which goes on here: the slot above the place.
        return (Slot::new((cursor >> PLACE_BITS) as u16), cursor & ((1 << PLACE_BITS) - 1));
    }
    let slot = cursor as u16 & (Slot::COUNT as u16 - 1);
    (Slot::new(slot), reversed(cursor >> SLOT_BITS))
}

/// The slot where a scan goes on, by its cursor.
pub fn slot_of_cursor(cursor: &[u8]) -> Option<Slot> {
    from_cursor(parse_cursor(cursor).ok()?).0
}
