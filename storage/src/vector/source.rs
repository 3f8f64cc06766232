//! From a code back to a vector that gives exactly this code. VADD takes vectors, and a copy of a set must get the same codes.
//!
//! Given the norm, each component may lie in an interval. The norm grows with each of them, so a search finds where it is right.

use super::distance::{Code, Quant, encode, length};

/// A vector of which [`encode`] makes this code. `None`: none was found, which is rare.
pub fn source(code: Code<'_>, quant: Quant, dim: u32) -> Option<Vec<f32>> {
    let about = code.vector(quant, dim);
    let signed = |sizes: Vec<f32>| sizes.iter().zip(&about).map(|(size, a)| size.copysign(*a)).collect();
    let fits = |vector: &Vec<f32>| encode(vector, quant) == code.as_bytes();
    if fits(&about) {
        return Some(about);
    }
    let intervals = intervals(code, quant, dim);
    let tries = (0..TRIES).map(|number| with_norm(&intervals, code.norm(), number * intervals.len() / TRIES));
    tries.map(signed).find(fits)
}

/// Components at which the search begins. Choice: the first nearly always does.
const TRIES: usize = 4;

/// For each component the least and the greatest size that it may have.
fn intervals(code: Code<'_>, quant: Quant, dim: u32) -> Vec<(f32, f32)> {
    let (norm, range, dims) = (code.norm(), code.range(), code.dims());
    let exactly = |scaled: f32| interval(|size| size / norm, scaled);
    match quant {
        Quant::F32 => {
            dims.as_chunks().0.iter().map(|bytes| exactly(f32::from_le_bytes(*bytes).abs())).collect()
        }
        Quant::Q8 => {
            let (largest, scale, mut known) = (exactly(range), 127.0 / range, [None; 129]);
            let steps = || dims.iter().map(|byte| (*byte as i8).unsigned_abs());
            let pivot = steps().position(|step| step == 127);
            let mut of_step = |step: u8| {
                let find = || interval(|size| (size / norm * scale).round(), step.into());
                let (least, greatest) = *known[usize::from(step)].get_or_insert_with(find);
                (least, greatest.min(largest.1))
            };
            steps()
                .enumerate()
                .map(|(at, step)| if Some(at) == pivot { largest } else { of_step(step) })
                .collect()
        }
        Quant::Bin => vec![(norm * 1e-10, norm); dim as usize],
    }
}

/// The sizes at which a function that never falls has this value.
fn interval(function: impl Fn(f32) -> f32, value: f32) -> (f32, f32) {
    let first = |is_reached: &dyn Fn(f32) -> bool| {
        first_of(0, f32::MAX.to_bits(), |bits| is_reached(function(f32::from_bits(bits))))
    };
    let (least, beyond) = (first(&|own| own >= value), first(&|own| own > value));
    (f32::from_bits(least), f32::from_bits(beyond.saturating_sub(1)))
}

/// Raises one component after the other, from `start` on, until the vector has this norm or just more.
fn with_norm(intervals: &[(f32, f32)], norm: f32, start: usize) -> Vec<f32> {
    let count = intervals.len();
    let raised = |raised: u32| -> Vec<f32> {
        let is_raised = |at: usize| (at + count - start) % count < raised as usize;
        intervals.iter().enumerate().map(|(at, own)| if is_raised(at) { own.1 } else { own.0 }).collect()
    };
    let whole = first_of(0, count as u32 - 1, |number| length(&raised(number + 1)) >= norm);
    let (mut sizes, at) = (raised(whole), (start + whole as usize) % count);
    let bits = first_of(intervals[at].0.to_bits(), intervals[at].1.to_bits(), |bits| {
        sizes[at] = f32::from_bits(bits);
        length(&sizes) >= norm
    });
    sizes[at] = f32::from_bits(bits);
    sizes
}

/// The first number from `low` to `high` from which on something holds; `high` if there is none.
fn first_of(mut low: u32, mut high: u32, mut holds: impl FnMut(u32) -> bool) -> u32 {
    while low < high {
        let middle = low + (high - low) / 2;
        (low, high) = if holds(middle) { (low, middle) } else { (middle + 1, high) };
    }
    low
}
