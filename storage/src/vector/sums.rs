//! The sums that distances are made of.
//!
//! Invariant: a sum has the same bits with every set of instructions. Integers are exact, and floats are added in lanes whose order
//! is fixed.

/// The product of two runs of floats.
#[inline(always)]
pub fn dot_f32(a: &[u8], b: &[u8]) -> f32 {
    in_lanes(floats(a), floats(b), f32::from_le_bytes, product)
}

/// The square of the Euclidean distance of two runs of floats.
#[inline(always)]
pub fn squares_f32(a: &[u8], b: &[u8]) -> f32 {
    in_lanes(floats(a), floats(b), f32::from_le_bytes, square)
}

#[inline(always)]
pub fn product(a: f32, b: f32) -> f32 {
    a * b
}
#[inline(always)]
pub fn square(a: f32, b: f32) -> f32 {
    (a - b) * (a - b)
}

/// The sum of the terms of two runs of numbers.
#[inline(always)]
pub fn in_lanes<T: Copy>(a: &[T], b: &[T], number: impl Fn(T) -> f32, term: impl Fn(f32, f32) -> f32) -> f32 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut sums = [0.0f32; LANES];
    for (a, b) in a.iter().zip(b) {
        for lane in 0..LANES {
            sums[lane] += term(number(a[lane]), number(b[lane]));
        }
    }
    // If the compiler sees how the lanes are added up, it does not keep them in whole registers above.
    let mut sums = std::hint::black_box(sums);
    for (lane, (a, b)) in a_rest.iter().zip(b_rest).enumerate() {
        sums[lane] += term(number(*a), number(*b));
    }
    total(sums)
}

#[inline(always)]
fn total(mut sums: [f32; LANES]) -> f32 {
    for half in [8, 4, 2, 1] {
        for lane in 0..half {
            sums[lane] += sums[lane + half];
        }
    }
    sums[0]
}

const LANES: usize = 16;

/// The sums of `a * b`, `a * a` and `b * b`, in one pass.
#[inline(always)]
pub fn three_products(a: &[f32], b: &[f32]) -> [f32; 3] {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let add = |sums: &mut [[f32; LANES]; 3], lane: usize, a: f32, b: f32| {
        sums[0][lane] += a * b;
        sums[1][lane] += a * a;
        sums[2][lane] += b * b;
    };
    let mut sums = [[0.0; LANES]; 3];
    for (a, b) in a.iter().zip(b) {
        for lane in 0..LANES {
            add(&mut sums, lane, a[lane], b[lane]);
        }
    }
    let mut sums = std::hint::black_box(sums);
    for (lane, (a, b)) in a_rest.iter().zip(b_rest).enumerate() {
        add(&mut sums, lane, *a, *b);
    }
    [total(sums[0]), total(sums[1]), total(sums[2])]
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

/// The same of one run with four others.
#[inline(always)]
pub fn dots_q8(a: &[u8], [b, c, d, e]: [&[u8]; 4]) -> [i32; 4] {
    [dot_q8(a, b), dot_q8(a, c), dot_q8(a, d), dot_q8(a, e)]
}

/// [`dot_q8`] with registers of full width, and of one run with four others: it is widened once for all, and their sums are gathered
/// together.
#[cfg(all(target_arch = "x86_64", not(miri)))]
pub mod x86 {
    use super::dot_q8;
    use std::arch::x86_64::*;

    #[inline]
    #[target_feature(enable = "avx2")]
    pub fn dot_q8_avx2(a: &[u8], b: &[u8]) -> i32 {
        let [sums] = lanes_avx2(a, [b]);
        let four = halves_added(sums);
        let two = _mm_add_epi32(four, _mm_unpackhi_epi64(four, four));
        _mm_cvtsi128_si32(two) + _mm_extract_epi32::<1>(two) + dot_of_rest::<16>(a, b)
    }

    #[inline]
    #[target_feature(enable = "avx2")]
    pub fn dots_q8_avx2(a: &[u8], others: [&[u8]; 4]) -> [i32; 4] {
        with_rests::<16>(totals(lanes_avx2(a, others)), a, others)
    }

    #[inline]
    #[target_feature(enable = "avx512bw")]
    pub fn dot_q8_avx512(a: &[u8], b: &[u8]) -> i32 {
        _mm512_reduce_add_epi32(lanes_avx512(a, [b])[0]) + dot_of_rest::<32>(a, b)
    }

    #[inline]
    #[target_feature(enable = "avx512bw")]
    pub fn dots_q8_avx512(a: &[u8], others: [&[u8]; 4]) -> [i32; 4] {
        let half =
            |sums| _mm256_add_epi32(_mm512_castsi512_si256(sums), _mm512_extracti64x4_epi64::<1>(sums));
        let [b, c, d, e] = lanes_avx512(a, others);
        with_rests::<32>(totals([half(b), half(c), half(d), half(e)]), a, others)
    }

    /// Of each product the parts that 16 bytes at a time give.
    #[inline]
    #[target_feature(enable = "avx2")]
    fn lanes_avx2<const N: usize>(a: &[u8], others: [&[u8]; N]) -> [__m256i; N] {
        // SAFETY: it reads the 16 bytes of the array.
        let widened =
            |bytes: &[u8; 16]| _mm256_cvtepi8_epi16(unsafe { _mm_loadu_si128(bytes.as_ptr().cast()) });
        let ((a, others), mut sums) = (in_chunks(a, others), [_mm256_setzero_si256(); N]);
        for (at, a) in a.iter().enumerate() {
            for (sum, b) in sums.iter_mut().zip(&others) {
                *sum = _mm256_add_epi32(*sum, _mm256_madd_epi16(widened(a), widened(&b[at])));
            }
        }
        sums
    }

    /// Likewise 32 bytes.
    #[inline]
    #[target_feature(enable = "avx512bw")]
    fn lanes_avx512<const N: usize>(a: &[u8], others: [&[u8]; N]) -> [__m512i; N] {
        // SAFETY: it reads the 32 bytes of the array.
        let widened =
            |bytes: &[u8; 32]| _mm512_cvtepi8_epi16(unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) });
        let ((a, others), mut sums) = (in_chunks(a, others), [_mm512_setzero_si512(); N]);
        for (at, a) in a.iter().enumerate() {
            for (sum, b) in sums.iter_mut().zip(&others) {
                *sum = _mm512_add_epi32(*sum, _mm512_madd_epi16(widened(a), widened(&b[at])));
            }
        }
        sums
    }

    /// The sum of the lanes of each.
    #[inline]
    #[target_feature(enable = "avx2")]
    fn totals([a, b, c, d]: [__m256i; 4]) -> [i32; 4] {
        let all = halves_added(_mm256_hadd_epi32(_mm256_hadd_epi32(a, b), _mm256_hadd_epi32(c, d)));
        [
            _mm_cvtsi128_si32(all),
            _mm_extract_epi32::<1>(all),
            _mm_extract_epi32::<2>(all),
            _mm_extract_epi32::<3>(all),
        ]
    }
    #[inline]
    #[target_feature(enable = "avx2")]
    fn halves_added(sums: __m256i) -> __m128i {
        _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256::<1>(sums))
    }

    type Chunks<'a, const BYTES: usize> = &'a [[u8; BYTES]];

    /// The whole chunks of a run, and as many of each other.
    #[inline(always)]
    fn in_chunks<'a, const BYTES: usize, const N: usize>(
        a: &'a [u8],
        others: [&'a [u8]; N],
    ) -> (Chunks<'a, BYTES>, [Chunks<'a, BYTES>; N]) {
        let (a, mut chunks) = (a.as_chunks().0, [&[][..]; N]);
        for (chunks, b) in chunks.iter_mut().zip(others) {
            *chunks = &b.as_chunks().0[..a.len()];
        }
        (a, chunks)
    }
    /// The product of what fills no chunk.
    #[inline(always)]
    fn dot_of_rest<const BYTES: usize>(a: &[u8], b: &[u8]) -> i32 {
        let whole = a.len() - a.len() % BYTES;
        dot_q8(&a[whole..], &b[whole..])
    }
    #[inline(always)]
    fn with_rests<const BYTES: usize>(mut sums: [i32; 4], a: &[u8], others: [&[u8]; 4]) -> [i32; 4] {
        if !a.len().is_multiple_of(BYTES) {
            sums.iter_mut().zip(others).for_each(|(sum, b)| *sum += dot_of_rest::<BYTES>(a, b));
        }
        sums
    }
}
