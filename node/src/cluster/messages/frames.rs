//! The bodies of the frames on a link for messages. Numbers are little endian.
//!
//! ```text
//! hello     4   sender (20)   its run (8)   number of the next frame (8)   ms since the last message that was dropped (8)
//! piece     5   1: a message begins with it, 2: one ends with it, 4: counted      messages, or a part of one
//! message   0: PUBLISH, 2: SPUBLISH   length (4)   channel   length (4)   text
//! quiet   255   in the place of a piece's messages: the sender has published nothing else
//! ```
//! A node below feature level 3 ignores the first two, and gets each message as a frame.
//!
//! The receiver answers with the number of frames that it has got (8). From level 9 on, a report for each message of a counted piece
//! that had subscribers comes before that: 2^63 + the number of the frame (8), subscribers (4), place of the message in the piece (4).

use crate::client::pubsub::Space;
use proto::NodeId;

const HELLO: u8 = 4;
const PIECE: u8 = 5;
const BEGINS: u8 = 1;
const ENDS: u8 = 2;
const COUNTED: u8 = 4;
const NONE_DROPPED: u64 = u64::MAX;

/// The first frame of a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::cluster) struct Hello {
    pub from: NodeId,
    /// Frames are numbered anew when this changes.
    pub run: u64,
    pub next: u64,
    /// Messages were dropped, of which the last was published so long ago.
    pub dropped_ms_ago: Option<u64>,
}

impl Hello {
    pub fn encode(&self) -> Vec<u8> {
        let numbers = [self.run, self.next, self.dropped_ms_ago.unwrap_or(NONE_DROPPED)];
        [&[HELLO][..], &self.from.0, numbers.map(u64::to_le_bytes).as_flattened()].concat()
    }

    pub fn decode(body: &[u8]) -> Option<Hello> {
        let (from, rest) = body.strip_prefix(&[HELLO])?.split_first_chunk()?;
        let [run, next, dropped] = rest.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        Some(Hello {
            from: NodeId(*from),
            run,
            next,
            dropped_ms_ago: (dropped != NONE_DROPPED).then_some(dropped),
        })
    }
}

/// Whole messages, or a part of a long one.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Piece<'a> {
    pub begins: bool,
    pub ends: bool,
    /// The sender wants a [`Report`] of its messages.
    pub is_counted: bool,
    pub bytes: &'a [u8],
}

impl Piece<'_> {
    pub fn encode(&self) -> Vec<u8> {
        let flags = (u8::from(self.begins) * BEGINS)
            | (u8::from(self.ends) * ENDS)
            | (u8::from(self.is_counted) * COUNTED);
        [&[PIECE, flags], self.bytes].concat()
    }

    /// A frame that is one message counts as a piece too.
    pub fn decode(body: &[u8]) -> Piece<'_> {
        match body {
            [PIECE, flags, bytes @ ..] => Piece {
                begins: flags & BEGINS != 0,
                ends: flags & ENDS != 0,
                is_counted: flags & COUNTED != 0,
                bytes,
            },
            bytes => Piece { begins: true, ends: true, is_counted: false, bytes },
        }
    }
}

/// How many subscribers of a node have got a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Report {
    /// Of the frames on the connection, where the hello is 1.
    pub frame: u64,
    pub place: u32,
    pub subscribers: u32,
}

impl Report {
    const MARK: u64 = 1 << 63;

    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(Report::MARK | self.frame).to_le_bytes());
        out.extend_from_slice(&self.subscribers.to_le_bytes());
        out.extend_from_slice(&self.place.to_le_bytes());
    }

    /// False: the number is an acknowledgement.
    pub fn begins_with(number: u64) -> bool {
        number & Report::MARK != 0
    }

    pub fn decode(first: u64, second: u64) -> Report {
        Report { frame: first & !Report::MARK, place: (second >> 32) as u32, subscribers: second as u32 }
    }
}

pub(super) struct Message<'a> {
    pub space: Space,
    pub channel: &'a [u8],
    pub text: &'a [u8],
    pub encoded: &'a [u8],
}

/// The messages in these bytes, up to the first that is damaged.
pub(super) fn messages(mut bytes: &[u8]) -> impl Iterator<Item = Message<'_>> {
    fn part(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let (len, rest) = bytes.split_first_chunk()?;
        rest.split_at_checked(u32::from_le_bytes(*len) as usize)
    }
    std::iter::from_fn(move || {
        let (kind, rest) = bytes.split_first()?;
        let space = [Space::Channel, Space::Sharded].into_iter().find(|space| *space as u8 == *kind)?;
        let (channel, rest) = part(rest)?;
        let (text, rest) = part(rest)?;
        let encoded = &bytes[..bytes.len() - rest.len()];
        bytes = rest;
        Some(Message { space, channel, text, encoded })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_have_the_bytes_of_the_format() {
        let hello = Hello { from: NodeId([7; 20]), run: 1, next: 2, dropped_ms_ago: None };
        let bytes =
            [&[4][..], &[7; 20], &[1, 0, 0, 0, 0, 0, 0, 0], &[2, 0, 0, 0, 0, 0, 0, 0], &[255; 8]].concat();
        assert_eq!((hello.encode(), Hello::decode(&bytes)), (bytes.clone(), Some(hello)));
        assert!((0..bytes.len()).all(|len| Hello::decode(&bytes[..len]).is_none()));
        let piece = Piece { begins: false, ends: true, is_counted: false, bytes: b"x" };
        assert_eq!((piece.encode(), Piece::decode(b"\x05\x02x")), (b"\x05\x02x".to_vec(), piece));
        let piece = Piece { begins: false, ends: true, is_counted: true, bytes: b"x" };
        assert_eq!((piece.encode(), Piece::decode(b"\x05\x06x")), (b"\x05\x06x".to_vec(), piece));
        let (report, mut bytes) = (Report { frame: 2, place: 3, subscribers: 4 }, Vec::new());
        report.encode(&mut bytes);
        assert_eq!(bytes, [2, 0, 0, 0, 0, 0, 0, 128, 4, 0, 0, 0, 3, 0, 0, 0]);
        assert_eq!(Report::decode(1 << 63 | 2, 3 << 32 | 4), report);
    }

    #[test]
    fn messages_end_where_the_bytes_are_damaged() {
        let bytes = b"\x00\x01\0\0\0c\x02\0\0\0hi\x02\0\0\0\0\0\0\0\0\x00\xff\xff\xff\xffc";
        let found = Vec::from_iter(messages(bytes).map(|m| (m.space, m.channel, m.text, m.encoded.len())));
        assert_eq!(found, [(Space::Channel, &b"c"[..], &b"hi"[..], 12), (Space::Sharded, b"", b"", 9)]);
    }
}
