//! What a node must remember over a restart: one small file, written whole, synced, renamed. Chapter 2.
//!
//! Invariant: nothing that rests on a record is said before the record is durable (A2).
//! Invariant: the release before reads what this one writes. Its archive (format 2) ends the file, which is where it is
//! looked for; what format 3 adds stands in front of it.

use crate::topology::{Ballot, ClusterId, Topology};
use crate::wire::{crc32c, v2};
use proto::{Boot, Epoch, Generation, NodeId, Offset, StoreId};
use rkyv::{Archive, Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    pub node: NodeId,
    pub store: StoreId,
    pub boot: Boot,
    pub topology: Arc<Topology>,
    pub promised: Ballot,
    /// A vote for the version after `topology`.
    pub accepted: Option<(Ballot, Arc<Topology>)>,
    pub generation: Generation,
    /// The first generation since which nothing was lost that `high_water` speaks of (D20).
    pub continues: Generation,
    /// The log reached this far when it was last acknowledged as durable (D7).
    pub high_water: (Epoch, Offset),
    /// How often this node has asked to join another cluster; never goes back.
    pub joins: u64,
    /// The closed cluster of several nodes that this one came from, until all of them have left it (A15).
    pub left: Option<Arc<Topology>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordError {
    /// Not a record, or cut short.
    Malformed,
    /// Of a format that this build does not know.
    Version(u8),
    Checksum,
    /// Sound bytes around a topology that breaks its rules.
    Topology(&'static str),
}

/// Format 2.
#[derive(Archive, Serialize, Deserialize)]
struct Body2 {
    node: NodeId,
    store: StoreId,
    boot: Boot,
    topology: v2::Topology,
    promised: Ballot,
    accepted: Option<(Ballot, v2::Topology)>,
    generation: Generation,
    high_water: (Epoch, Offset),
    joins: u64,
}

/// Format 3.
#[derive(Archive, Serialize, Deserialize)]
struct Body {
    node: NodeId,
    store: StoreId,
    boot: Boot,
    topology: Topology,
    promised: Ballot,
    accepted: Option<(Ballot, Topology)>,
    generation: Generation,
    continues: Generation,
    high_water: (Epoch, Offset),
    joins: u64,
}

const MAGIC: [u8; 7] = *b"SHOLREC";
/// The oldest format that reads the whole file.
const VERSION: u8 = 2; // 1 had no tls_port in Address
const HEAD_BYTES: usize = 12;
/// Begins the body when format 3 stands in it; the length of its archive follows (4).
const FORMAT_3: [u8; 12] = *b"\0SHOLREC 3\0\0";
/// Begins what follows the archive of format 3 if there is [`Record::left`]; the length of its archive follows (4).
const LEFT: [u8; 12] = *b"\0SHOLLEFT\0\0\0";

impl Record {
    pub fn cluster(&self) -> ClusterId {
        self.topology.cluster
    }

    /// magic (7), version (1), CRC32C of the body (4), body: mark of format 3 (12), length (4), archive of format 3,
    /// perhaps the same with what was left, archive of format 2.
    pub fn encode(&self) -> Vec<u8> {
        let left = self.left.as_ref().map(|left| {
            let archive = rkyv::to_bytes::<rkyv::rancor::Error>(&**left).expect("a topology can be archived");
            section(&LEFT, &archive)
        });
        let body = [section(&FORMAT_3, &self.archive()), left.unwrap_or_default(), self.archive_2()].concat();
        let mut out = Vec::with_capacity(HEAD_BYTES + body.len());
        out.extend_from_slice(&MAGIC);
        out.push(VERSION);
        out.extend_from_slice(&crc32c(&body).to_le_bytes());
        out.extend_from_slice(&body);
        out
    }

    fn archive(&self) -> Vec<u8> {
        let bytes = rkyv::to_bytes::<rkyv::rancor::Error>(&Body {
            node: self.node,
            store: self.store,
            boot: self.boot,
            topology: (*self.topology).clone(),
            promised: self.promised,
            accepted: self.accepted.as_ref().map(|(b, t)| (*b, (**t).clone())),
            generation: self.generation,
            continues: self.continues,
            high_water: self.high_water,
            joins: self.joins,
        });
        bytes.expect("a record can be archived").into_vec()
    }

    fn archive_2(&self) -> Vec<u8> {
        let bytes = rkyv::to_bytes::<rkyv::rancor::Error>(&Body2 {
            node: self.node,
            store: self.store,
            boot: self.boot,
            // What it has no words for is taken out of the cluster as soon as that release speaks.
            topology: v2::Topology::without_news(&self.topology),
            promised: self.promised,
            accepted: self.accepted.as_ref().map(|(b, t)| (*b, v2::Topology::without_news(t))),
            generation: self.generation,
            high_water: self.high_water,
            joins: self.joins,
        });
        bytes.expect("a record can be archived").into_vec()
    }

    /// Whether these bytes were written by a release that knows no more than format 2.
    pub fn is_of_earlier_release(bytes: &[u8]) -> bool {
        bytes.get(HEAD_BYTES..).is_some_and(|body| !body.starts_with(&FORMAT_3))
    }

    pub fn decode(bytes: &[u8]) -> Result<Record, RecordError> {
        let head = bytes.first_chunk::<HEAD_BYTES>().ok_or(RecordError::Malformed)?;
        if head[..7] != MAGIC {
            return Err(RecordError::Malformed);
        }
        if head[7] != VERSION {
            return Err(RecordError::Version(head[7]));
        }
        let body = &bytes[HEAD_BYTES..];
        if crc32c(body).to_le_bytes() != head[8..12] {
            return Err(RecordError::Checksum);
        }
        let (now, rest) = take_section(&FORMAT_3, body)?;
        let (left, _) = take_section(&LEFT, rest)?;
        let body = match now {
            Some(now) => rkyv::from_bytes::<Body, rkyv::rancor::Error>(now).ok(),
            None => rkyv::from_bytes::<Body2, rkyv::rancor::Error>(body).ok().map(Body::from),
        };
        let body = body.ok_or(RecordError::Malformed)?;
        let left = left.map(rkyv::from_bytes::<Topology, rkyv::rancor::Error>).transpose();
        let left = left.map_err(|_| RecordError::Malformed)?;
        body.topology.check().map_err(RecordError::Topology)?;
        if let Some((_, accepted)) = &body.accepted {
            accepted.check().map_err(RecordError::Topology)?;
        }
        Ok(Record {
            node: body.node,
            store: body.store,
            boot: body.boot,
            topology: Arc::new(body.topology),
            promised: body.promised,
            accepted: body.accepted.map(|(b, t)| (b, Arc::new(t))),
            generation: body.generation,
            continues: body.continues,
            high_water: body.high_water,
            joins: body.joins,
            left: left.map(Arc::new),
        })
    }
}

/// A mark, the length of an archive (4), and the archive.
pub(crate) fn section(mark: &[u8; 12], archive: &[u8]) -> Vec<u8> {
    let len = u32::try_from(archive.len()).expect("a topology is bounded");
    [&mark[..], &len.to_le_bytes(), archive].concat()
}

/// The archive of a section, if one begins here, and what follows it.
pub(crate) fn take_section<'a>(
    mark: &[u8; 12],
    bytes: &'a [u8],
) -> Result<(Option<&'a [u8]>, &'a [u8]), RecordError> {
    let Some(rest) = bytes.strip_prefix(mark) else { return Ok((None, bytes)) };
    let (len, rest) = rest.split_first_chunk::<4>().ok_or(RecordError::Malformed)?;
    let (archive, rest) =
        rest.split_at_checked(u32::from_le_bytes(*len) as usize).ok_or(RecordError::Malformed)?;
    Ok((Some(archive), rest))
}

impl From<Body2> for Body {
    fn from(old: Body2) -> Body {
        Body {
            node: old.node,
            store: old.store,
            boot: old.boot,
            topology: old.topology.into(),
            promised: old.promised,
            accepted: old.accepted.map(|(b, t)| (b, t.into())),
            generation: old.generation,
            continues: old.generation,
            high_water: old.high_water,
            joins: old.joins,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::{cluster, node};

    fn record() -> Record {
        let topology = Arc::new(cluster(&[&[1, 2], &[3, 4]], &[1, 3, 5]));
        let ballot = Ballot { round: 3, node: node(3) };
        Record {
            node: node(1),
            store: StoreId(1),
            boot: Boot(4),
            accepted: Some((ballot, topology.clone())),
            topology,
            promised: ballot,
            generation: Generation(2),
            continues: Generation(1),
            high_water: (Epoch(5), Offset(6)),
            joins: 1,
            left: None,
        }
    }

    #[test]
    fn record_round_trip() {
        assert_eq!(Record::decode(&record().encode()), Ok(record()));
        let joined = Record { left: Some(record().topology), ..record() };
        assert_eq!(Record::decode(&joined.encode()), Ok(joined));
    }

    /// Written by the release before format 3; the bytes are frozen.
    #[test]
    fn a_record_of_the_release_before_is_read() {
        let bytes = include_bytes!("../fixtures/record.v2");
        assert!(Record::is_of_earlier_release(bytes));
        assert_eq!(Record::decode(bytes), Ok(Record { continues: Generation(2), ..record() }));
        assert!(!Record::is_of_earlier_release(&record().encode()));
    }

    /// The release before looks for its archive at the end of the body, and finds the very bytes that it would write.
    #[test]
    fn the_release_before_reads_what_is_written_now() {
        let (now, before) = (record().encode(), include_bytes!("../fixtures/record.v2"));
        assert_eq!(now[..8], before[..8]);
        assert!(now.ends_with(&before[HEAD_BYTES..]));
    }

    #[test]
    fn no_damaged_record_is_believed() {
        let good = record().encode();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x10;
            assert!(Record::decode(&bad).is_err(), "byte {at}");
            assert!(Record::decode(&good[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn a_later_format_is_named() {
        let mut bytes = record().encode();
        bytes[7] = 9;
        assert_eq!(Record::decode(&bytes), Err(RecordError::Version(9)));
    }
}
