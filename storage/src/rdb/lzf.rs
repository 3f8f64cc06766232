//! LZF (Marc Lehmann's LibLZF format), as RDB compresses strings.
//!
//! ```text
//! 000LLLLL <L+1 bytes>               L+1 literal bytes
//! LLLooooo oooooooo                  copy L+2 bytes from o+1 bytes back, L = 1..=6
//! 111ooooo LLLLLLLL oooooooo         copy L+9 bytes from o+1 bytes back
//! ```

const LITERALS_MAX: usize = 32;
const OFFSET_MAX: usize = 1 << 13;
const MATCH_MAX: usize = 264;

/// Compresses, or returns `None` when that would not save at least four bytes. Input below 4 GiB.
pub fn compress(input: &[u8]) -> Option<Vec<u8>> {
    // The table of positions is cleared for each string, so short ones get a small one.
    match input.len() {
        0..=8 => None,
        9..=256 => compress_with::<256>(input),
        257..=4096 => compress_with::<2048>(input),
        _ if input.len() < u32::MAX as usize => compress_with::<8192>(input),
        _ => None,
    }
}

fn compress_with<const PLACES: usize>(input: &[u8]) -> Option<Vec<u8>> {
    let limit = input.len() - 4;
    let mut out = Vec::with_capacity(input.len() + LITERALS_MAX);
    let mut table = [0u32; PLACES];
    let three = |at: usize| input.get(at..at + 3).map(|b| u32::from_le_bytes([b[0], b[1], b[2], 0]));
    let (mut at, mut literals) = (0, 0);
    while let Some(here) = three(at) {
        let hash = (here.wrapping_mul(0x9E37_79B1) >> (32 - PLACES.ilog2())) as usize;
        let from = std::mem::replace(&mut table[hash], at as u32) as usize;
        if !(1..=OFFSET_MAX).contains(&(at - from)) || three(from) != Some(here) {
            at += 1;
            continue;
        }
        let len = common_len(&input[from..], &input[at..input.len().min(at + MATCH_MAX)]);
        put_literals(&mut out, &input[literals..], at - literals);
        put_match(&mut out, at - from - 1, len);
        if out.len() > limit {
            return None;
        }
        at += len;
        literals = at;
    }
    put_literals(&mut out, &input[literals..], input.len() - literals);
    (out.len() <= limit).then_some(out)
}

/// Bytes with which both begin.
#[inline(always)] // as the next three: most matches are a few bytes long
fn common_len(a: &[u8], b: &[u8]) -> usize {
    let mut len = 0;
    for (a, b) in a.as_chunks().0.iter().zip(b.as_chunks().0) {
        match u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b) {
            0 => len += 8,
            different => return len + different.trailing_zeros() as usize / 8,
        }
    }
    len + a[len..].iter().zip(&b[len..]).take_while(|(a, b)| a == b).count()
}

/// Appends the first `len` of the bytes, at most [`LITERALS_MAX`]. A copy of a fixed length needs no call.
#[inline(always)]
fn put_short(out: &mut Vec<u8>, bytes: &[u8], len: usize) {
    let Some(more) = bytes.first_chunk::<LITERALS_MAX>() else { return out.extend_from_slice(&bytes[..len]) };
    out.extend_from_slice(more);
    out.truncate(out.len() - LITERALS_MAX + len);
}

/// The first `len` of the bytes.
#[inline(always)]
fn put_literals(out: &mut Vec<u8>, mut bytes: &[u8], mut len: usize) {
    while len > 0 {
        let run = len.min(LITERALS_MAX);
        out.push(run as u8 - 1);
        put_short(out, bytes, run);
        (bytes, len) = (&bytes[run..], len - run);
    }
}

#[inline(always)]
fn put_match(out: &mut Vec<u8>, offset: usize, len: usize) {
    match len - 2 {
        len @ ..7 => out.extend_from_slice(&[(len << 5 | offset >> 8) as u8, offset as u8]),
        len => out.extend_from_slice(&[(7 << 5 | offset >> 8) as u8, (len - 7) as u8, offset as u8]),
    }
}

/// Decompresses to exactly `len` bytes; `None` for anything else. Never reserves more than the input can expand to.
pub fn decompress(input: &[u8], len: usize) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    decompress_to(&mut out, input, len).then_some(out)
}

/// As [`decompress`], appending to `out`. False: `out` is as it was.
pub fn decompress_to(out: &mut Vec<u8>, input: &[u8], len: usize) -> bool {
    // The longest copy makes 264 bytes of three.
    if len > input.len().saturating_mul(MATCH_MAX / 3) {
        return false;
    }
    let start = out.len();
    out.reserve(len + LITERALS_MAX);
    let is_whole = expand(input, out, start, start + len).is_some();
    if !is_whole {
        out.truncate(start);
    }
    is_whole
}

/// Appends what `input` expands to, from `start` to `end`. `None`: it is something else.
fn expand(input: &[u8], out: &mut Vec<u8>, start: usize, end: usize) -> Option<()> {
    let mut at = 0;
    while at < input.len() {
        let control = input[at] as usize;
        at += 1;
        if control < LITERALS_MAX {
            let run = input.get(at..at + control + 1)?;
            if run.len() > end - out.len() {
                return None;
            }
            put_short(out, &input[at..], run.len());
            at += run.len();
        } else {
            let mut count = (control >> 5) + 2;
            if count == 9 {
                count += *input.get(at)? as usize;
                at += 1;
            }
            let back = ((control & 31) << 8 | *input.get(at)? as usize) + 1;
            at += 1;
            if back > out.len() - start || count > end - out.len() {
                return None;
            }
            let from = out.len() - back;
            if count <= LITERALS_MAX
                && let Some(&more) = out[from..].first_chunk::<LITERALS_MAX>()
            {
                put_short(out, &more, count);
                continue;
            }
            if back == 1 {
                out.resize(out.len() + count, out[from]);
                continue;
            }
            // A copy that overlaps what it writes repeats itself: each step doubles what there is to copy from.
            while count > 0 {
                let step = count.min(out.len() - from);
                out.extend_from_within(from..from + step);
                count -= step;
            }
        }
    }
    (out.len() == end).then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn repetition_shrinks_and_noise_is_refused() {
        let text = b"abcabcabcabcabcabcabcabcabcabc".repeat(100);
        let small = compress(&text).unwrap();
        assert!(small.len() < 60);
        assert_eq!(decompress(&small, text.len()).unwrap(), text);
        let noise: Vec<u8> = (0..100u32).map(|i| (i.wrapping_mul(2654435761) >> 24) as u8).collect();
        assert_eq!(compress(&noise), None);
        assert_eq!(decompress(&small, usize::MAX), None);
    }

    proptest! {
        #[test]
        fn round_trip(words in prop::collection::vec(prop::sample::select(vec![&b"a"[..], b"bcd", b"\0\0\0\0", b"xyzzy!", b"0123456789"]), 0..400)) {
            let text = words.concat();
            if let Some(small) = compress(&text) {
                prop_assert_eq!(decompress(&small, text.len()).unwrap(), text);
            }
        }
        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200), len in 0..2000usize) {
            if let Some(out) = decompress(&bytes, len) {
                prop_assert_eq!(out.len(), len);
            }
        }
    }
}
