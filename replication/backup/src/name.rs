//! The names of objects. Numbers are hex of fixed width, so names sort by time, and a list shows a missing part of the log.
//!
//! ```text
//! v1/owner/NUMBER-ID
//! v1/probe
//! v1/NUMBER/SHARD/term/STAMP-TERM[-PARENT-OFFSET]
//! v1/NUMBER/SHARD/ready/STAMP-TERM
//! v1/NUMBER/SHARD/slots/STAMP-TERM-OFFSET
//! v1/NUMBER/SHARD/base/STAMP-TERM-OFFSET/PIECE and /end
//! v1/NUMBER/SHARD/log/STAMP-TERM-FROM-TO[-f]
//! ```

use crate::Stamp;
use proto::ShardId;
use std::fmt;

pub const ROOT: &str = "v1/";
pub const OWNERS: &str = "v1/owner/";
/// An empty object that replicas write, to see that they could go on with the backup.
pub const PROBE: &str = "v1/probe";
/// The shard of a single server.
pub const SINGLE: ShardId = ShardId([0; 20]);

/// A cluster or a single server that writes to a place, or has. The one with the highest number may write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Owner {
    pub number: u32,
    pub id: OwnerId,
}

/// The id of a cluster, or that in the file `backup-id`.
pub type OwnerId = proto::NodeId;

/// The directory of one shard of one owner.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Home {
    pub number: u32,
    pub shard: ShardId,
}

/// Random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Term(pub u64);

/// Where a term goes on from the log of another. An object of that log ends there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Fork {
    pub parent: Term,
    pub offset: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name {
    pub home: Home,
    pub stamp: Stamp,
    pub term: Term,
    pub kind: Kind,
}

/// In the order in which they are deleted, so that what is left in between misleads no reader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// All pieces of this base are there.
    BaseEnd {
        offset: u64,
    },
    Piece {
        offset: u64,
        number: u32,
    },
    /// These bytes of the stream. No later object has a write at or below its stamp (B5).
    Log {
        from: u64,
        to: u64,
        has_flush: bool,
    },
    Slots {
        offset: u64,
    },
    /// A term without a parent has had a moment that can be restored.
    Ready,
    Begin(Option<Fork>),
}

impl Owner {
    pub fn parse(name: &str) -> Option<Owner> {
        let (number, id) = name.strip_prefix(OWNERS)?.split_once('-')?;
        let owner =
            Owner { number: u32::from_str_radix(number, 16).ok()?, id: OwnerId::from_hex(id.as_bytes())? };
        (owner.to_string() == name).then_some(owner)
    }
}

impl Name {
    /// `None`: no release up to this one gives an object that name.
    pub fn parse(text: &str) -> Option<Name> {
        let parts: Vec<&str> = text.strip_prefix(ROOT)?.split('/').collect();
        let [number, shard, folder, file, ref rest @ ..] = parts[..] else { return None };
        let home = Home {
            number: u32::from_str_radix(number, 16).ok()?,
            shard: ShardId::from_hex(shard.as_bytes())?,
        };
        let (file, has_flush) = file.strip_suffix("-f").map_or((file, false), |file| (file, true));
        let numbers: Vec<u64> =
            file.split('-').map(|word| u64::from_str_radix(word, 16).ok()).collect::<Option<_>>()?;
        let [stamp, term, ref more @ ..] = numbers[..] else { return None };
        let kind = match (folder, more, rest) {
            ("term", [], []) => Kind::Begin(None),
            ("term", &[parent, offset], []) => Kind::Begin(Some(Fork { parent: Term(parent), offset })),
            ("ready", [], []) => Kind::Ready,
            ("slots", &[offset], []) => Kind::Slots { offset },
            ("base", &[offset], ["end"]) => Kind::BaseEnd { offset },
            ("base", &[offset], [piece]) => {
                Kind::Piece { offset, number: u32::from_str_radix(piece, 16).ok()? }
            }
            ("log", &[from, to], []) if from <= to => Kind::Log { from, to, has_flush },
            _ => return None,
        };
        let name = Name { home, stamp, term: Term(term), kind };
        (stamp < 1 << 48 && name.to_string() == text).then_some(name)
    }

    /// A log without bytes, whose name says all: no write up to its stamp is missing.
    pub fn is_heartbeat(&self) -> bool {
        matches!(self.kind, Kind::Log { from, to, has_flush: false } if from == to)
    }

    /// The part of the stream that a log has, or the place in it of a base or of the owners of slots.
    pub fn offsets(&self) -> (u64, u64) {
        match self.kind {
            Kind::Log { from, to, .. } => (from, to),
            Kind::BaseEnd { offset } | Kind::Piece { offset, .. } | Kind::Slots { offset } => {
                (offset, offset)
            }
            Kind::Begin(_) | Kind::Ready => (0, 0),
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{OWNERS}{:08x}-{}", self.number, self.id)
    }
}

impl fmt::Display for Home {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ROOT}{:08x}/{}/", self.number, self.shard)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (home, own) = (self.home, format!("{:012x}-{:016x}", self.stamp, self.term.0));
        match self.kind {
            Kind::Begin(None) => write!(f, "{home}term/{own}"),
            Kind::Begin(Some(fork)) => {
                write!(f, "{home}term/{own}-{:016x}-{:016x}", fork.parent.0, fork.offset)
            }
            Kind::Ready => write!(f, "{home}ready/{own}"),
            Kind::Slots { offset } => write!(f, "{home}slots/{own}-{offset:016x}"),
            Kind::Piece { offset, number } => write!(f, "{home}base/{own}-{offset:016x}/{number:08x}"),
            Kind::BaseEnd { offset } => write!(f, "{home}base/{own}-{offset:016x}/end"),
            Kind::Log { from, to, has_flush } => {
                write!(f, "{home}log/{own}-{from:016x}-{to:016x}{}", if has_flush { "-f" } else { "" })
            }
        }
    }
}
