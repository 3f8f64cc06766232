pub use super::convert::to_bytes;
