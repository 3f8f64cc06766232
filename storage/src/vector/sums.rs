//! The sums that distances are made of.
//!
//! Invariant: a sum has the same bits with every set of instructions. Integers are exact, and floats are added in lanes whose order
//! is fixed.

/// The product of two runs of floats.
#[inline(always)]
pub fn dot_f32(a: &[u8], b: &[u8]) -> f32 {
    in_lanes(a, b, |a, b| a * b)
}

/// The square of the Euclidean distance of two runs of floats.
#[inline(always)]
pub fn squares_f32(a: &[u8], b: &[u8]) -> f32 {
    in_lanes(a, b, |a, b| (a - b) * (a - b))
}

#[inline(always)]
fn in_lanes(a: &[u8], b: &[u8], term: impl Fn(f32, f32) -> f32) -> f32 {
    const LANES: usize = 16;
    let ((a, a_rest), (b, b_rest)) = (floats(a).as_chunks::<LANES>(), floats(b).as_chunks::<LANES>());
    let mut sums = [0.0f32; LANES];
    for (a, b) in a.iter().zip(b) {
        for lane in 0..LANES {
            sums[lane] += term(f32::from_le_bytes(a[lane]), f32::from_le_bytes(b[lane]));
        }
    }
    for (lane, (a, b)) in a_rest.iter().zip(b_rest).enumerate() {
        sums[lane] += term(f32::from_le_bytes(*a), f32::from_le_bytes(*b));
    }
    for half in [8, 4, 2, 1] {
        for lane in 0..half {
            sums[lane] += sums[lane + half];
        }
    }
    sums[0]
}

#[inline(always)]
pub fn floats(bytes: &[u8]) -> &[[u8; 4]] {
    bytes.as_chunks().0
}

/// Number of bits that differ.
#[inline(always)]
pub fn opposite(a: &[u8], b: &[u8]) -> u32 {
    let words = a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0);
    words.map(|(a, b)| (u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b)).count_ones()).sum()
}

/// The product of two runs of signed bytes.
#[inline(always)]
pub fn dot_q8(a: &[u8], b: &[u8]) -> i32 {
    a.iter().zip(b).map(|(a, b)| i32::from(*a as i8) * i32::from(*b as i8)).sum()
}

/// [`dot_q8`] with registers of full width.
#[cfg(all(target_arch = "x86_64", not(miri)))]
pub mod x86 {
    use std::arch::x86_64::*;

    #[inline]
    #[target_feature(enable = "avx2")]
    pub fn dot_q8_avx2(a: &[u8], b: &[u8]) -> i32 {
        // SAFETY: it reads the 16 bytes of the array.
        let widened =
            |bytes: &[u8; 16]| _mm256_cvtepi8_epi16(unsafe { _mm_loadu_si128(bytes.as_ptr().cast()) });
        let ((a, a_rest), (b, b_rest)) = (a.as_chunks(), b[..a.len()].as_chunks());
        let mut sums = _mm256_setzero_si256();
        for (a, b) in a.iter().zip(b) {
            sums = _mm256_add_epi32(sums, _mm256_madd_epi16(widened(a), widened(b)));
        }
        let four = _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256::<1>(sums));
        let two = _mm_add_epi32(four, _mm_unpackhi_epi64(four, four));
        _mm_cvtsi128_si32(two) + _mm_extract_epi32::<1>(two) + super::dot_q8(a_rest, b_rest)
    }

    #[inline]
    #[target_feature(enable = "avx512bw")]
    pub fn dot_q8_avx512(a: &[u8], b: &[u8]) -> i32 {
        // SAFETY: it reads the 32 bytes of the array.
        let widened =
            |bytes: &[u8; 32]| _mm512_cvtepi8_epi16(unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) });
        let ((a, a_rest), (b, b_rest)) = (a.as_chunks(), b[..a.len()].as_chunks());
        let mut sums = _mm512_setzero_si512();
        for (a, b) in a.iter().zip(b) {
            sums = _mm512_add_epi32(sums, _mm512_madd_epi16(widened(a), widened(b)));
        }
        _mm512_reduce_add_epi32(sums) + super::dot_q8(a_rest, b_rest)
    }
}
