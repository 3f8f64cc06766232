//! Copies of some KiB and more. For these the C library uses `rep movsb`, which AMD's processors run up to fifty times slower when the
//! target lies a few bytes behind the source within a page. That is the usual case for a value behind its header, such as `$16000`.

/// Up to this length the C library copies with vector registers.
const PIECE_BYTES: usize = 2048;
const PAGE_BYTES: usize = 4096;
/// Distances within a page that are slow.
const SLOW: std::ops::Range<usize> = 1..64;

/// The pieces in which `bytes` are best copied to the address `to`.
#[inline]
pub fn pieces(to: *const u8, bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_slow = SLOW.contains(&(to.addr().wrapping_sub(bytes.as_ptr().addr()) % PAGE_BYTES));
    bytes.chunks(if is_slow { PIECE_BYTES } else { usize::MAX })
}

/// As [`Vec::extend_from_slice`].
#[inline]
pub fn extend(buf: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() <= PIECE_BYTES { buf.extend_from_slice(bytes) } else { extend_long(buf, bytes) }
}

#[inline(never)]
fn extend_long(buf: &mut Vec<u8>, bytes: &[u8]) {
    buf.reserve(bytes.len());
    pieces(buf.as_ptr_range().end, bytes).for_each(|piece| buf.extend_from_slice(piece));
}

/// As `to_vec`.
pub fn to_vec(bytes: &[u8]) -> Vec<u8> {
    let mut copy = Vec::with_capacity(bytes.len());
    extend(&mut copy, bytes);
    copy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_whole_at_each_distance() {
        let source: Vec<u8> = (0..3 * PAGE_BYTES).map(|i| (i % 251) as u8).collect();
        let mut counts = std::collections::BTreeSet::new();
        for start in 0..PAGE_BYTES {
            assert_eq!(to_vec(&source[start..]), source[start..]);
            counts.insert(pieces(source[start..].as_ptr(), &source).count());
        }
        assert_eq!(counts, [1, 6].into());
    }
}
