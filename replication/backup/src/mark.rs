//! Marks in the replication stream. Each is the argument of a PING, which changes nothing for Redis or an earlier release.

use crate::Stamp;
use crate::name::{Home, Owner, OwnerId, Term};
use crate::slots::SlotTable;
use proto::ShardId;
use proto::resp::{arguments, encode_command};

/// It ends with the version of the format.
const PREFIX: &[u8] = b"shoal-backup 1 ";

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Mark {
    /// B1: the stamp of the writes that follow.
    Time(Stamp),
    /// B4: the transaction that it stands in counts at this stamp.
    Label(Stamp),
    /// FLUSHALL or FLUSHDB follows, and all writes before it have lower stamps.
    Flush(Stamp),
    Slots(Stamp, SlotTable),
    /// A cluster's indexes, aliases or dictionaries have changed. The node knows what the words mean.
    Indexes(Vec<Vec<u8>>),
    Saved(Saved),
}

/// B6: how far the store has the stream. A replica keeps the rest, and goes on from here if it is promoted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Saved {
    pub owner: Owner,
    pub shard: ShardId,
    pub term: Term,
    pub offset: u64,
    pub stamp: Stamp,
    /// The newest one that this log goes on from.
    pub base: Base,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Base {
    pub stamp: Stamp,
    pub offset: u64,
    pub bytes: u64,
}

impl Saved {
    pub fn home(&self) -> Home {
        Home { number: self.owner.number, shard: self.shard }
    }

    fn parse(text: &[u8]) -> Option<Saved> {
        let mut words = str::from_utf8(text).ok()?.split(' ');
        let (id, shard) =
            (OwnerId::from_hex(words.next()?.as_bytes())?, ShardId::from_hex(words.next()?.as_bytes())?);
        let mut number = || words.next()?.parse::<u64>().ok();
        let owner = Owner { number: number()?.try_into().ok()?, id };
        let (term, offset, stamp) = (Term(number()?), number()?, number()?);
        Some(Saved {
            owner,
            shard,
            term,
            offset,
            stamp,
            base: Base { stamp: number()?, offset: number()?, bytes: number()? },
        })
    }
}

impl Mark {
    /// The argument of its PING.
    pub fn argument(&self) -> Vec<u8> {
        let mut bytes = PREFIX.to_vec();
        let text = match self {
            Mark::Time(stamp) => format!("time {stamp}"),
            Mark::Label(stamp) => format!("label {stamp}"),
            Mark::Flush(stamp) => format!("flush {stamp}"),
            Mark::Slots(stamp, table) => format!("slots {stamp} {}", table.encode()),
            Mark::Indexes(_) => "indexes ".into(),
            Mark::Saved(Saved { owner, shard, term, offset, stamp, base }) => format!(
                "saved {} {shard} {} {} {offset} {stamp} {} {} {}",
                owner.id, owner.number, term.0, base.stamp, base.offset, base.bytes
            ),
        };
        bytes.extend_from_slice(text.as_bytes());
        if let Mark::Indexes(words) = self {
            encode_command(words, &mut bytes);
        }
        bytes
    }

    /// As it stands in the stream.
    pub fn command(&self) -> Vec<u8> {
        let mut command = Vec::new();
        encode_command(&[b"PING", &self.argument()[..]], &mut command);
        command
    }

    /// `None`: the command is no mark.
    pub fn of_command(args: &[&[u8]]) -> Option<Mark> {
        let [b"PING", argument] = args else { return None };
        let (kind, rest) = first_word(argument.strip_prefix(PREFIX)?)?;
        let stamp = |word: &[u8]| str::from_utf8(word).ok()?.parse().ok().filter(|stamp| *stamp < 1 << 48);
        Some(match kind {
            b"time" => Mark::Time(stamp(rest)?),
            b"label" => Mark::Label(stamp(rest)?),
            b"flush" => Mark::Flush(stamp(rest)?),
            b"slots" => first_word(rest)
                .and_then(|(at, table)| Some(Mark::Slots(stamp(at)?, SlotTable::parse(table)?)))?,
            b"indexes" => Mark::Indexes(arguments(rest)?.into_iter().map(Vec::from).collect()),
            b"saved" => Mark::Saved(Saved::parse(rest)?),
            _ => return None,
        })
    }
}

fn first_word(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = text.iter().position(|byte| *byte == b' ')?;
    Some((&text[..at], &text[at + 1..]))
}
