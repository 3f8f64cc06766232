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
    // No more than this: all are literals, and the last of them are written with what follows.
    let mut out = vec![0; input.len() + input.len() / LITERALS_MAX + 2 * LITERALS_MAX];
    // The lower bits of positions are enough: a match is near, and its bytes are compared.
    let mut table = [0u16; PLACES];
    let eight = |at: usize| input.get(at..)?.first_chunk().map(|eight| u64::from_le_bytes(*eight));
    let (mut at, mut literals, mut end) = (0, 0, 0);
    while let Some(here) = eight(at) {
        let hash = (((here as u32) << 8).wrapping_mul(0x9E37_79B1) >> (32 - PLACES.ilog2())) as usize;
        let back = (at as u16).wrapping_sub(std::mem::replace(&mut table[hash], at as u16)) as usize;
        let different = eight(at - back).map_or(1, |there| there ^ here);
        // A match has three bytes or more.
        if different & 0xFF_FFFF != 0 || !(1..=OFFSET_MAX).contains(&back) {
            at += 1;
            continue;
        }
        let len = match different {
            0 => common_len(&input[at - back..], &input[at..input.len().min(at + MATCH_MAX)]),
            _ => different.trailing_zeros() as usize / 8,
        };
        let run = at - literals;
        if let (..=8, Some(bytes), Some(to)) = (run, eight(literals), out[end..].first_chunk_mut::<12>()) {
            // Few literals are one word. Where there are none, the match takes their place.
            to[0] = (run as u8).wrapping_sub(1);
            to[1..9].copy_from_slice(&bytes.to_le_bytes());
            let used = run + usize::from(run > 0);
            end += used + put_match(&mut to[used..], back - 1, len);
        } else {
            end = put_literals(&mut out, end, &input[literals..], run);
            end += put_match(&mut out[end..], back - 1, len);
        }
        at += len;
        literals = at;
    }
    end = put_literals(&mut out, end, &input[literals..], input.len() - literals);
    out.truncate(end);
    (end <= limit).then_some(out)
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

/// Copies the first `len` of the bytes, at most [`LITERALS_MAX`], and maybe what follows them: a fixed length needs no call.
#[inline(always)]
fn put_short(to: &mut [u8], bytes: &[u8], len: usize) {
    match (to.first_chunk_mut::<LITERALS_MAX>(), bytes.first_chunk()) {
        (Some(to), Some(more)) => *to = *more,
        _ => to[..len].copy_from_slice(&bytes[..len]),
    }
}

/// Writes the first `len` of the bytes at `end`, and returns the new end.
#[inline(always)]
fn put_literals(out: &mut [u8], mut end: usize, mut bytes: &[u8], mut len: usize) -> usize {
    while len > 0 {
        let run = len.min(LITERALS_MAX);
        out[end] = run as u8 - 1;
        put_short(&mut out[end + 1..], bytes, run);
        (end, bytes, len) = (end + 1 + run, &bytes[run..], len - run);
    }
    end
}

/// Returns how many bytes it takes.
#[inline(always)]
fn put_match(to: &mut [u8], offset: usize, len: usize) -> usize {
    let (bytes, used) = match len - 2 {
        len @ ..7 => ([(len << 5 | offset >> 8) as u8, offset as u8, 0], 2),
        len => ([(7 << 5 | offset >> 8) as u8, (len - 7) as u8, offset as u8], 3),
    };
    to[..3].copy_from_slice(&bytes);
    used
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
    // Short copies write beyond their end.
    out.resize(start + len + LITERALS_MAX, 0);
    let is_whole = expand(input, &mut out[start..]) == Some(len);
    out.truncate(if is_whole { start + len } else { start });
    is_whole
}

/// Writes what `input` expands to, and returns its length. `None`: the input is broken, or `out` too short.
fn expand(mut input: &[u8], out: &mut [u8]) -> Option<usize> {
    let mut end = 0;
    while let Some(control) = input.split_off_first().map(|byte| *byte as usize) {
        if control < LITERALS_MAX {
            let len = control + 1;
            let rest = input.get(len..).filter(|_| len <= out.len() - end)?;
            put_short(&mut out[end..], input, len);
            (input, end) = (rest, end + len);
            continue;
        }
        let mut len = (control >> 5) + 2;
        if len == 9 {
            len += *input.split_off_first()? as usize;
        }
        let back = ((control & 31) << 8 | *input.split_off_first()? as usize) + 1;
        if back > end || len > out.len() - end {
            return None;
        }
        repeat(&mut out[end - back..], back, len);
        end += len;
    }
    Some(end)
}

/// Copies `len` bytes from the start of `bytes` to the position `back`. It may overwrite some bytes behind these.
#[inline(always)]
fn repeat(bytes: &mut [u8], back: usize, len: usize) {
    const WORD: usize = 8;
    if back >= WORD && len <= 2 * WORD && back + 2 * WORD <= bytes.len() {
        bytes.copy_within(..WORD, back);
        if len > WORD {
            bytes.copy_within(WORD..2 * WORD, back + WORD);
        }
    } else if back == 1 {
        let byte = bytes[0];
        bytes[1..=len].fill(byte);
    } else {
        // A copy that overlaps what it writes repeats itself: each step doubles what there is to copy from.
        let mut end = back;
        while end < back + len {
            let step = end.min(back + len - end);
            bytes.copy_within(..step, end);
            end += step;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn input_may_have_more_positions_than_the_table_tells_apart() {
        let text: Vec<u8> =
            (0..60_000u64).flat_map(|i| format!("m{},", i * i % 70_001).into_bytes()).collect();
        assert!(text.len() > 4 << 16 && decompress(&compress(&text).unwrap(), text.len()).unwrap() == text);
    }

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

    #[test]
    fn copies_of_every_length_from_every_distance() {
        for (back, len) in (1..=40usize).flat_map(|back| (3..=60).map(move |len| (back, len))) {
            let first: Vec<u8> = (0..back as u8).collect();
            let mut small = vec![0; 128];
            let mut end = put_literals(&mut small, 0, &first, back);
            end += put_match(&mut small[end..], back - 1, len);
            let expected: Vec<u8> = first.iter().copied().cycle().take(back + len).collect();
            assert_eq!(decompress(&small[..end], back + len), Some(expected), "{back} {len}");
            assert!(
                [back + len - 1, back + len + 1]
                    .iter()
                    .all(|wrong| decompress(&small[..end], *wrong).is_none())
            );
        }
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
