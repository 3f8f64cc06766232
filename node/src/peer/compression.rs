//! One direction of a connection as a stream of Zstandard (RFC 8878).
//!
//! Invariant: all that was written can be read without what follows it.
//! Invariant: a reader gets no more bytes at a time than it asks for, so the limits on a client's input hold as they do without compression.

use std::io;
use std::task::{Context, Poll, ready};
use zstd::stream::raw::{CParameter, DParameter, Decoder, Encoder, InBuffer, Operation, OutBuffer};

/// The fastest level that also codes single bytes by their frequency.
const LEVEL: i32 = 1;
/// Each side remembers 128 KiB. A stream that needs more is refused.
const WINDOW_LOG: u32 = 17;
/// Compressed bytes that are read at a time, and by which the room for written ones grows.
const PIECE_BYTES: usize = 16 * 1024;

pub struct Compressor {
    encoder: Encoder<'static>,
    output: Vec<u8>,
}

impl Compressor {
    pub fn new() -> io::Result<Compressor> {
        let mut encoder = Encoder::new(LEVEL)?;
        encoder.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
        Ok(Compressor { encoder, output: Vec::new() })
    }

    /// What is to be sent for these bytes.
    pub fn compress(&mut self, bytes: &[u8]) -> io::Result<&[u8]> {
        let mut input = InBuffer::around(bytes);
        self.output.clear();
        loop {
            self.output.reserve(PIECE_BYTES);
            let len = self.output.len();
            let mut output = OutBuffer::around_pos(&mut self.output, len);
            if input.pos() < bytes.len() {
                self.encoder.run(&mut input, &mut output)?;
            } else if self.encoder.flush(&mut output)? == 0 {
                return Ok(&self.output);
            }
        }
    }
}

pub struct Decompressor {
    decoder: Decoder<'static>,
    input: Vec<u8>,
    used: usize,
    /// The last call has filled all its room, so the decoder may hold more.
    was_full: bool,
}

impl Decompressor {
    pub fn new() -> io::Result<Decompressor> {
        let mut decoder = Decoder::new()?;
        decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG))?;
        Ok(Decompressor { decoder, input: Vec::new(), used: 0, was_full: false })
    }

    /// As [`crate::Env::poll_read`]. `read` does the same with the compressed bytes. A damaged stream is `InvalidData`.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut Vec<u8>,
        max: usize,
        read: impl FnOnce(&mut Context<'_>, &mut Vec<u8>, usize) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if self.used == self.input.len() && !self.was_full {
            self.input.clear();
            self.used = 0;
            if ready!(read(cx, &mut self.input, PIECE_BYTES))? == 0 {
                return Poll::Ready(Ok(0));
            }
        }
        let start = buf.len();
        buf.resize(start + max, 0);
        let status = self.decoder.run_on_buffers(&self.input[self.used..], &mut buf[start..]);
        buf.truncate(start + status.as_ref().map_or(0, |status| status.bytes_written));
        let status = status.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        (self.used, self.was_full) = (self.used + status.bytes_read, status.bytes_written == max);
        if status.bytes_written == 0 {
            // A stream may go on for ever without yielding a byte, so others have their turn first.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(Ok(status.bytes_written))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    /// All that can be read of `sent`, which arrives in packets of so many bytes.
    fn read(reader: &mut Decompressor, sent: &[u8], packet: usize, max: usize) -> io::Result<Vec<u8>> {
        let (mut packets, mut all, mut is_drained) = (sent.chunks(packet), Vec::new(), false);
        while !is_drained {
            let before = all.len();
            let read =
                reader.poll_read(&mut Context::from_waker(Waker::noop()), &mut all, max, |_, into, _| {
                    let packet = packets.next().inspect(|packet| into.extend_from_slice(packet));
                    is_drained = packet.is_none();
                    packet.map_or(Poll::Pending, |packet| Poll::Ready(Ok(packet.len())))
                })?;
            let added = all.len() - before;
            assert!(added <= max && read == if added == 0 { Poll::Pending } else { Poll::Ready(added) });
        }
        Ok(all)
    }

    fn noise(len: usize) -> Vec<u8> {
        (0..len).map(|at| xxhash_rust::xxh3::xxh3_64(&at.to_le_bytes()) as u8).collect()
    }

    #[test]
    fn each_write_can_be_read_before_the_next_however_it_is_cut() {
        for (packet, max) in [(1, 1000), (1500, 1), (1500, 4096), (PIECE_BYTES, 256 * 1024)] {
            let (mut writer, mut reader) = (Compressor::new().unwrap(), Decompressor::new().unwrap());
            let exact = std::iter::repeat_n(noise(4096), 40);
            for bytes in [noise(1), vec![0; 1 << 20], noise(300_000), Vec::new()].into_iter().chain(exact) {
                let sent = writer.compress(&bytes).unwrap();
                assert!(read(&mut reader, sent, packet, max).unwrap() == bytes, "{packet} {max}");
            }
        }
    }

    #[test]
    fn a_write_refers_to_earlier_ones() {
        let mut writer = Compressor::new().unwrap();
        let [first, second] = [(); 2].map(|()| writer.compress(&noise(1000)).unwrap().len());
        assert!(first > 1000 && second < 50, "{first} {second}");
    }

    #[test]
    fn plain_text_and_large_windows_are_refused() {
        let mut greedy = Compressor::new().unwrap();
        greedy.encoder.set_parameter(CParameter::WindowLog(WINDOW_LOG + 1)).unwrap();
        for sent in [b"*1\r\n$4\r\nPING\r\n", greedy.compress(b"PING\r\n").unwrap()] {
            let error = read(&mut Decompressor::new().unwrap(), sent, 100, 100).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        }
    }
}
