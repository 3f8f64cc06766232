//! Slots that are to stay in one shard, as the directive `cluster-slots-together` has them: `12,3300 7,99,15495`.

use crate::Slot;
use std::collections::BTreeSet;

pub const DIRECTIVE: &str = "cluster-slots-together";

pub type SlotGroup = BTreeSet<Slot>;

/// `None`: a word is no list of slots, or a slot is in two groups.
pub fn parse(text: &str) -> Option<Vec<SlotGroup>> {
    let mut seen = BTreeSet::new();
    let mut slot = |number: &str| Slot::new(number.parse().ok()?).filter(|slot| seen.insert(*slot));
    text.split_ascii_whitespace().map(|group| group.split(',').map(&mut slot).collect()).collect()
}

pub fn to_text(groups: &[SlotGroup]) -> String {
    let word = |group: &SlotGroup| Vec::from_iter(group.iter().map(Slot::to_string)).join(",");
    Vec::from_iter(groups.iter().map(word)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_lists_of_slots_of_which_none_is_in_two() {
        assert_eq!(parse(" 3300,12  7,99 ").map(|groups| to_text(&groups)).as_deref(), Some("12,3300 7,99"));
        assert_eq!(parse(""), Some(Vec::new()));
        assert!(["1,16384", "1,", "a", "1,2 2,3", "1-5"].iter().all(|text| parse(text).is_none()));
    }
}
