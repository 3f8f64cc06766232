//! Who owns which slots, as one primary knows it (B2).

use proto::{ShardId, Slot, SlotRange};
use std::fmt::Write;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotTable {
    /// Lineage and version of the topology.
    pub version: (u64, u64),
    pub owners: Vec<(SlotRange, ShardId)>,
    /// Slots of that primary whose keys move one by one, and where they go.
    pub leaving: Vec<(Slot, ShardId)>,
}

impl SlotTable {
    pub fn of_single_server() -> SlotTable {
        let owners = SlotRange::compact(Slot::all()).into_iter().map(|range| (range, crate::name::SINGLE));
        SlotTable { version: (0, 0), owners: owners.collect(), leaving: Vec::new() }
    }

    pub fn ranges_of(&self, shard: ShardId) -> impl Iterator<Item = SlotRange> {
        self.owners.iter().filter(move |(_, owner)| *owner == shard).map(|(range, _)| *range)
    }

    /// `LINEAGE VERSION FIRST-LAST=SHARD ... SLOT>SHARD ...`
    pub fn encode(&self) -> String {
        let mut text = format!("{} {}", self.version.0, self.version.1);
        self.owners
            .iter()
            .for_each(|(range, shard)| _ = write!(text, " {}-{}={shard}", range.first, range.last));
        self.leaving.iter().for_each(|(slot, shard)| _ = write!(text, " {slot}>{shard}"));
        text
    }

    pub fn parse(text: &[u8]) -> Option<SlotTable> {
        let slot = |word: &str| Slot::new(word.parse().ok()?);
        let shard = |word: &str| ShardId::from_hex(word.as_bytes());
        let mut words = str::from_utf8(text).ok()?.split(' ');
        let version = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let mut table = SlotTable { version, owners: Vec::new(), leaving: Vec::new() };
        for word in words {
            if let Some((leaving, to)) = word.split_once('>') {
                table.leaving.push((slot(leaving)?, shard(to)?));
                continue;
            }
            let (range, owner) = word.split_once('=')?;
            let (first, last) = range.split_once('-')?;
            table.owners.push((SlotRange::new(slot(first)?, slot(last)?)?, shard(owner)?));
        }
        table.owners.is_sorted_by(|a, b| a.0.last < b.0.first).then_some(table)
    }
}
