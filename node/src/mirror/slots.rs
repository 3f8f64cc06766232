//! Which slots are mirrored: a share of all, in a fixed shuffled order. So more percent only adds slots, and the keys of a share
//! are like those of the whole.

use proto::Slot;
use proto::SplitMix;

/// By slot, whether it is among so many percent of them.
pub fn chosen(percent: u8) -> Box<[bool]> {
    let mut order: Vec<Slot> = Slot::all().collect();
    order.sort_by_key(|slot| shuffled(slot.index() as u64));
    let count = (Slot::COUNT * percent.min(100) as usize).div_ceil(100);
    let mut is_chosen: Box<[bool]> = vec![false; Slot::COUNT].into();
    order[..count].iter().for_each(|slot| is_chosen[slot.index()] = true);
    is_chosen
}

/// The order must be the same on all nodes and in all versions.
fn shuffled(number: u64) -> u64 {
    SplitMix(number.wrapping_mul(SplitMix::STEP)).draw()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(is_chosen: &[bool]) -> usize {
        is_chosen.iter().filter(|is| **is).count()
    }

    #[test]
    fn more_percent_only_adds() {
        let mut before = chosen(0);
        assert_eq!(count(&before), 0);
        for percent in 1..=100 {
            let now = chosen(percent);
            assert!(before.iter().zip(&now).all(|(before, now)| *now || !before), "{percent}");
            assert!(count(&now) > count(&before));
            before = now;
        }
        assert_eq!(count(&before), Slot::COUNT);
    }

    #[test]
    fn a_share_is_spread_over_all_slots() {
        let chosen = chosen(10);
        for part in chosen.chunks(Slot::COUNT / 8) {
            assert!((150..260).contains(&count(part)), "{}", count(part));
        }
        // The same on all nodes and in all versions.
        let first: Vec<usize> = (0..Slot::COUNT).filter(|slot| chosen[*slot]).take(4).collect();
        assert_eq!(first, [2, 32, 33, 41]);
    }
}
