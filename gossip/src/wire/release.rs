//! The sender's release in a packet: a section between the envelope and the archive, with the text of [`Release::to_text`].
//!
//! An envelope is read from the start of a body, and an archive from its end. So releases without feature levels pass over the section.

use super::envelope::Envelope;
use super::v2::SPEAKS_3;
use crate::record::{section, take_section};
use proto::Release;

const MARK: [u8; 12] = *b"\0SHOLREL 1\0\0";

/// Puts the section into the body of a packet, of either wire version. A body without an envelope stays as it is.
pub(super) fn insert(release: &Release, body: &mut Vec<u8>) {
    if let Some(at) = behind_envelope(body).map(|rest| body.len() - rest.len()) {
        body.splice(at..at, section(&MARK, release.to_text().as_bytes()));
    }
}

/// The release that the body of a packet names. `None`: its sender has no feature level.
#[doc(hidden)]
pub fn release_in(body: &[u8]) -> Option<Release> {
    let text = take_section(&MARK, behind_envelope(body)?).ok()?.0?;
    Release::from_text(str::from_utf8(text).ok()?)
}

fn behind_envelope(body: &[u8]) -> Option<&[u8]> {
    Envelope::skip(body.strip_prefix(&SPEAKS_3).unwrap_or(body))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::{cluster, node};
    use crate::wire::{self, Message, Packet, envelope};
    use proto::{Boot, Epoch, StoreId};

    fn packet() -> Packet {
        let topology = Box::new(cluster(&[&[1, 2]], &[1]));
        Packet {
            cluster: topology.cluster,
            lineage: 0,
            from: node(1),
            boot: Boot(3),
            store: StoreId(1),
            ver: Epoch(1),
            speaks: 3,
            message: Message::DecidedFull { topology },
            envelope: Some(envelope::tests::envelope()),
        }
    }

    fn read(frame: Option<Vec<u8>>) -> (Packet, Option<Release>) {
        let frame = frame.unwrap();
        let (header, body, _) = wire::decode_body(&frame, None).unwrap();
        (wire::decode(&header, body).unwrap(), release_in(body))
    }

    /// `decode` knows nothing of the section, as the releases without it.
    #[test]
    fn a_release_travels_in_both_versions_and_leaves_the_packet_as_it_is() {
        let release = Release::of_commit("0123abcd");
        for speaks in [2, 3] {
            let frame = wire::encode_with_release(&packet(), &release, speaks, None);
            assert_eq!(read(frame), (packet(), Some(release.clone())));
            assert_eq!(read(wire::encode_for(&packet(), speaks, None)), (packet(), None));
        }
    }

    #[test]
    fn the_layout_is_frozen() {
        let envelope = Envelope::encode(packet().envelope.as_ref());
        let mut body = [&envelope[..], b"archive"].concat();
        insert(&Release::from_text("1 0.2.0 0123abcd").unwrap(), &mut body);
        assert_eq!(&body[envelope.len()..], b"\0SHOLREL 1\0\0\x10\0\0\x001 0.2.0 0123abcdarchive");
        assert!((0..body.len() - b"archive".len()).all(|cut| release_in(&body[..cut]).is_none()));
    }
}
