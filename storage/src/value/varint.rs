//! Numbers in seven bits a byte, the lowest first, for bytes that this crate has written itself.

/// Hands the bytes of a number to `put`.
#[inline(always)]
pub(super) fn write(mut value: u64, mut put: impl FnMut(u8)) {
    while value > 0x7F {
        put(value as u8 | 0x80);
        value >>= 7;
    }
    put(value as u8);
}

pub(super) fn put_varint(out: &mut Vec<u8>, value: u64) {
    write(value, |byte| out.push(byte));
}

/// Reads the number at `at`, which moves behind it.
#[inline(always)] // nearly all are one byte
pub(super) fn varint(bytes: &[u8], at: &mut usize) -> u64 {
    let (mut value, mut shift) = (0, 0);
    loop {
        let byte = bytes[*at];
        *at += 1;
        value |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return value;
        }
        shift += 7;
    }
}
