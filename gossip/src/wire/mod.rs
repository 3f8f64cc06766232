//! What travels between nodes: a fixed header, then an archive of the version that the header names.
//!
//! Invariant: bytes that were not made by a holder of the cluster's secret never reach a core.

pub mod envelope;
mod frame;
mod release;
pub mod v2;
pub mod v3;

pub use ::crc32c::crc32c;
pub use frame::{
    FRAME_BODY_BYTES_MAX, FrameError, HEADER_BYTES, Header, KIND_CONTROL, KIND_DATA, decode, decode_body,
    encode, encode_body, encode_for, encode_with_release,
};
pub use release::release_in;
pub use v3::{Message, Packet};

#[cfg(test)]
mod tests {
    /// Castagnoli's polynomial: frames and files of every release have it.
    #[test]
    fn the_checksum_is_the_one_of_the_formats() {
        assert_eq!(super::crc32c(b"123456789"), 0xE306_9283);
    }
}
