//! CRC-64 of RDB files and DUMP payloads: polynomial 0xad93d23594c935a9 (Jones), reflected, initial value 0.
//!
//! Long runs are folded with carry-less multiplication, as Gopal et al. describe (Intel, 2009): sixteen bytes are replaced
//! by what they are worth further on, and added to those that stand there.

const POLY: u64 = 0x95AC_9329_AC4B_C9B5; // 0xad93d23594c935a9 with its bits reversed

/// Continues a checksum over more bytes; begin with 0.
pub fn crc64(crc: u64, bytes: &[u8]) -> u64 {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    if bytes.len() >= folding::LEAST && std::arch::is_x86_feature_detected!("pclmulqdq") {
        // SAFETY: the CPU has the instruction.
        return unsafe { folding::crc64(crc, bytes) };
    }
    by_table(crc, bytes)
}

/// Eight bytes a step.
fn by_table(mut crc: u64, bytes: &[u8]) -> u64 {
    let (chunks, rest) = bytes.as_chunks();
    for chunk in chunks {
        crc ^= u64::from_le_bytes(*chunk);
        crc = (0..8).fold(0, |acc, i| acc ^ TABLES[7 - i][(crc >> (8 * i)) as u8 as usize]);
    }
    for &b in rest {
        crc = TABLES[0][(crc as u8 ^ b) as usize] ^ (crc >> 8);
    }
    crc
}

#[cfg(all(target_arch = "x86_64", not(miri)))]
mod folding {
    use super::{POLY, by_table};
    use std::arch::x86_64::{
        __m128i, _mm_clmulepi64_si128, _mm_cvtsi128_si64, _mm_set_epi64x, _mm_unpackhi_epi64, _mm_xor_si128,
    };

    /// Blocks of sixteen bytes that are folded side by side.
    const LANES: usize = 4;
    /// Shorter runs are left to the tables.
    pub const LEAST: usize = 2 * LANES * 16;

    /// What the halves of a block are multiplied by to stand so many bits further on.
    const fn distance(bits: u32) -> (i64, i64) {
        // The product of two reflected numbers stands one bit too far by itself.
        (power(bits + 64 - 1) as i64, power(bits - 1) as i64)
    }

    /// x to the power of `n`, modulo the polynomial, reflected.
    const fn power(n: u32) -> u64 {
        let (mut value, mut i) = (1 << 63, 0);
        while i < n {
            value = if value & 1 != 0 { (value >> 1) ^ POLY } else { value >> 1 };
            i += 1;
        }
        value
    }

    #[inline]
    #[target_feature(enable = "pclmulqdq")]
    fn fold(block: __m128i, by: (i64, i64), onto: __m128i) -> __m128i {
        let by = _mm_set_epi64x(by.1, by.0);
        let first = _mm_clmulepi64_si128::<0x00>(block, by);
        let second = _mm_clmulepi64_si128::<0x11>(block, by);
        _mm_xor_si128(_mm_xor_si128(first, second), onto)
    }

    #[inline]
    #[target_feature(enable = "pclmulqdq")]
    fn block(bytes: &[u8], crc: u64) -> __m128i {
        let half = |at| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        _mm_set_epi64x(half(8) as i64, (half(0) ^ crc) as i64)
    }

    /// As [`super::crc64`], of at least [`LEAST`] bytes.
    #[target_feature(enable = "pclmulqdq")]
    pub fn crc64(crc: u64, bytes: &[u8]) -> u64 {
        const ALL: (i64, i64) = distance(128 * LANES as u32);
        const ONE: (i64, i64) = distance(128);
        let (first, rest) = bytes.split_at(16 * LANES);
        let mut lanes =
            [block(first, crc), block(&first[16..], 0), block(&first[32..], 0), block(&first[48..], 0)];
        let (groups, rest) = rest.as_chunks::<{ 16 * LANES }>();
        for group in groups {
            for (i, lane) in lanes.iter_mut().enumerate() {
                *lane = fold(*lane, ALL, block(&group[16 * i..], 0));
            }
        }
        let [mut sum, others @ ..] = lanes;
        for lane in others {
            sum = fold(sum, ONE, lane);
        }
        let halves = [_mm_cvtsi128_si64(sum), _mm_cvtsi128_si64(_mm_unpackhi_epi64(sum, sum))];
        let crc = halves.iter().fold(0, |crc, half| by_table(crc, &half.to_le_bytes()));
        by_table(crc, rest)
    }
}

static TABLES: [[u64; 256]; 8] = tables();

const fn tables() -> [[u64; 256]; 8] {
    let mut tables = [[0u64; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte as u64;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 1 != 0 { (crc >> 1) ^ POLY } else { crc >> 1 };
            bit += 1;
        }
        tables[0][byte] = crc;
        byte += 1;
    }
    let mut table = 1;
    while table < 8 {
        let mut byte = 0;
        while byte < 256 {
            let crc = tables[table - 1][byte];
            tables[table][byte] = tables[0][(crc & 255) as usize] ^ (crc >> 8);
            byte += 1;
        }
        table += 1;
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_value_and_pieces() {
        // The check value Redis's own test prints.
        assert_eq!(crc64(0, b"123456789"), 0xE9C6_D914_C4B8_D9CA);
        let bytes: Vec<u8> = (0..300u32).map(|i| (i * 7) as u8).collect();
        for cut in [0, 1, 7, 8, 9, 150, 300] {
            assert_eq!(crc64(crc64(0, &bytes[..cut]), &bytes[cut..]), crc64(0, &bytes));
        }
    }

    #[test]
    fn long_runs_have_the_checksum_of_the_tables() {
        let bytes: Vec<u8> = (0..2000u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        for len in (100..600).chain([1999, 2000]) {
            for crc in [0, 1, u64::MAX, 0x1234_5678_9ABC_DEF0] {
                assert_eq!(crc64(crc, &bytes[..len]), by_table(crc, &bytes[..len]), "{len} bytes");
            }
        }
    }
}
