//! A stable merge sort of our own, because the standard one cannot end at a timeout.

use crate::Result;

/// The numbers below `len` in their order. `is_before` spends the work.
pub(crate) fn sorted_places(
    len: usize,
    is_before: impl Fn(usize, usize) -> Result<bool>,
) -> Result<Vec<usize>> {
    let (mut order, mut merged): (Vec<_>, _) = ((0..len).collect(), Vec::with_capacity(len));
    for width in (0..).map(|level| 1 << level).take_while(|&width| width < len) {
        for pair in order.chunks(2 * width) {
            let (mut left, mut right) = pair.split_at(width.min(pair.len()));
            while let ([a, ..], [b, ..]) = (left, right) {
                let is_right = is_before(*b, *a)?;
                merged.extend(if is_right { &mut right } else { &mut left }.split_off_first());
            }
            merged.extend(left.iter().chain(right));
        }
        std::mem::swap(&mut order, &mut merged);
        merged.clear();
    }
    Ok(order)
}
