//! The parts of a range index in which the entities for a condition stand.
//!
//! Invariant: the spans of a condition hold each entity for which it is true, and each for which it is an error.

use super::range_index::{
    Entry, TEXT_BYTES_MAX, bounds_of, class, grid_place, interleaved, item_entry, sortable, text_start,
    with_id,
};
use super::stored::Stored;

/// The entries from `low` on that are below `high`.
#[doc(hidden)]
#[non_exhaustive]
pub struct Span {
    pub(super) low: Entry,
    pub(super) high: Entry,
}

impl Span {
    /// All entities that have the property.
    pub fn all() -> Span {
        Span::classes(class::LIST, class::ITEM)
    }
    #[inline]
    pub fn equal(value: Stored<'_>) -> Span {
        let (low, high) = bounds_of(value);
        Span { low, high }
    }
    /// Inclusive, and within the class of types of its bounds. These are numbers, strings, booleans or times.
    /// No value lies between two of different classes.
    pub fn between(low: Option<Stored<'_>>, high: Option<Stored<'_>>) -> Span {
        let bound = |value: Stored<'_>| match value {
            Stored::Text(text) if text.len() > TEXT_BYTES_MAX => text_start(text),
            _ => sortable(value),
        };
        let (low, high) = (low.map(bound), high.map(bound));
        let Some(class) = low.as_ref().or(high.as_ref()).map(|bound| bound[0]) else { return Span::all() };
        let whole = Span::classes(class, class + 1);
        match high {
            Some(high) if high[0] != class => Span::classes(class, class),
            _ => Span {
                low: low.unwrap_or(whole.low),
                high: high.map_or(whole.high, |high| with_id(high, u32::MAX)),
            },
        }
    }
    pub fn prefix(text: &str) -> Span {
        let low = text_start(text.as_bytes());
        Span { high: with_id(low.clone(), u32::MAX), low }
    }

    /// The lists with this item, but for those of [`Span::without_items`].
    pub fn item(value: Stored<'_>) -> Span {
        let low = item_entry(value);
        Span { high: with_id(low.clone(), u32::MAX), low }
    }
    /// Lists that are too long to have entries for their items, and all other values.
    pub fn without_items() -> Span {
        Span::classes(class::LONG_LIST, class::ITEM)
    }

    /// The points up to an angle from this one, and all other values. All three are in degrees.
    pub fn near(latitude: f64, longitude: f64, angle: f64) -> Vec<Span> {
        // Far above the errors of rounding, and about a metre.
        let angle = angle.max(0.0) * 1.000_001 + 1e-5;
        let latitudes = [latitude - angle, latitude + angle];
        let width = match latitude.abs() + angle < 89.9 {
            true => (angle.to_radians().sin() / latitude.to_radians().cos()).asin().to_degrees(),
            false => 360.0,
        };
        let mut spans =
            vec![Span::classes(class::LIST, class::POINT), Span::classes(class::POINT + 1, class::ITEM)];
        // A circle may cross the date line.
        for middle in [longitude, longitude - 360.0, longitude + 360.0] {
            if middle - width <= 180.0 && middle + width >= -180.0 && (middle == longitude || width < 360.0) {
                cover(latitudes, [middle - width, middle + width], &mut spans);
            }
        }
        spans
    }

    fn classes(first: u8, end: u8) -> Span {
        Span { low: [first].into_iter().collect(), high: [end].into_iter().collect() }
    }
}

/// Adds the smallest squares of the grid of which three by three hold the box.
fn cover(latitudes: [f64; 2], longitudes: [f64; 2], spans: &mut Vec<Span>) {
    let [low, high] = [0, 1].map(|end| grid_place(latitudes[end], longitudes[end]));
    let fits = |shift: &u32| (0..2).all(|axis| (high[axis] >> shift) - (low[axis] >> shift) < 3);
    let shift = (0..31).find(fits).unwrap_or(31);
    for row in low[0] >> shift..=high[0] >> shift {
        for column in low[1] >> shift..=high[1] >> shift {
            let corner = |rest: u32| interleaved([row, column].map(|square| square << shift | rest));
            spans.push(Span { low: corner(0), high: with_id(corner((1 << shift) - 1), u32::MAX) });
        }
    }
}
