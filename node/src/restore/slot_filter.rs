//! Keeps the keys of other slots out of a replay, so that a new shard needs memory only for its own.
//!
//! Invariant: a write is left out only if no wanted key can depend on it. Otherwise the replay is repeated with all slots.

use engine::Table;
use proto::resp::encode_command;
use proto::{Slot, SlotRange};

pub(super) struct SlotFilter {
    is_wanted: Box<dyn Fn(Slot) -> bool>,
    table: Table,
    /// A wanted key may depend on one that was left out, so the replay is void.
    pub is_crossed: bool,
}

pub(super) fn membership(ranges: &[SlotRange]) -> impl Fn(Slot) -> bool + use<> {
    let mut is_in = vec![false; Slot::COUNT];
    for range in ranges {
        is_in[range.first.index()..=range.last.index()].fill(true);
    }
    move |slot| is_in[slot.index()]
}

impl SlotFilter {
    pub fn new(slots: &[SlotRange]) -> SlotFilter {
        SlotFilter {
            is_wanted: Box::new(membership(slots)),
            table: crate::commands::table(),
            is_crossed: false,
        }
    }

    pub fn wants(&self, slot: Slot) -> bool {
        (self.is_wanted)(slot)
    }

    /// Appends the part of a command that is about wanted keys. `raw` is the whole of it.
    pub fn push(&mut self, args: &[&[u8]], raw: &[u8], commands: &mut Vec<u8>) {
        let Ok(spec) = self.table.resolve_replayed(args) else { return commands.extend_from_slice(raw) };
        let keys = spec.keys_with_flags(args).unwrap_or_default();
        let wanted = keys.iter().filter(|(at, _)| self.wants(Slot::of_key(args[*at]))).count();
        let is_mixed = 0 < wanted && wanted < keys.len();
        match spec.full_name.as_str() {
            "del" | "unlink" => commands.extend_from_slice(raw),
            "mset" if is_mixed => {
                let pairs = args[1..].chunks(2).filter(|pair| self.wants(Slot::of_key(pair[0])));
                encode_command(&Vec::from_iter(args[..1].iter().chain(pairs.flatten()).copied()), commands);
            }
            // Its patterns read keys that it does not name.
            "sort" if wanted > 0 => self.is_crossed = true,
            _ if is_mixed => self.is_crossed = true,
            _ if wanted == keys.len() => commands.extend_from_slice(raw),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The slot of `a` is wanted. `None`: the replay is void.
    fn filtered(line: &str) -> Option<String> {
        let mut filter = SlotFilter::new(&SlotRange::compact([Slot::of_key(b"a")]));
        let (args, mut raw, mut kept) =
            (Vec::from_iter(line.split(' ').map(str::as_bytes)), Vec::new(), Vec::new());
        encode_command(&args, &mut raw);
        filter.push(&args, &raw, &mut kept);
        let words = proto::resp::arguments(&kept).unwrap_or_default();
        (!filter.is_crossed).then(|| String::from_utf8(words.join(&b' ')).unwrap())
    }

    #[test]
    fn only_writes_that_no_wanted_key_depends_on_are_left_out() {
        for line in ["SET a 1", "FLUSHALL", "SELECT 1", "DEL a b", "RENAME a {a}2"] {
            assert_eq!(filtered(line).as_deref(), Some(line));
        }
        assert_eq!(["SET b 1", "MSET b 1 a 2"].map(filtered), [Some(String::new()), Some("MSET a 2".into())]);
        for line in
            ["RENAME b a", "SMOVE a b m", "SORT {a}1 BY w* STORE a", "TS.CREATERULE b a AGGREGATION sum 1"]
        {
            assert_eq!(filtered(line), None, "{line}");
        }
    }
}
