//! Lists. An entry is an item whose name is its *place*, and a list is in the order of these names.
//!
//! A place has one step, and one more for each insertion between two others. A step names a *run*, which is what one region has put in a
//! row, and the entry's position in it. Both are stamps with a sign. The position also has its writer's tag, since two processes of one
//! region may give the same stamp.
//!
//! Invariant: no place is given twice, since each ends in the stamp of its write (R15). So a change of an entry that was popped meanwhile
//! never meets a newer entry.

use crate::{Kind, RegionLedger, Stamp, Write};

/// Where a new entry goes, by the places of its neighbours.
#[derive(Clone, Copy, Debug)]
pub enum Gap<'a> {
    /// Before the first entry, if there is one.
    Front(Option<&'a [u8]>),
    /// Behind the last entry, if there is one.
    Back(Option<&'a [u8]>),
    Between(&'a [u8], &'a [u8]),
}

/// A byte with a tag and a sign, and a stamp.
const NUMBER_BYTES: usize = 9;
pub(crate) const STEP_BYTES: usize = 2 * NUMBER_BYTES;

impl Write<'_> {
    /// Adds an entry to a list: LPUSH, RPUSH, LINSERT. LSET is [`Write::put`] with the entry's place, and a pop is [`Write::remove`].
    /// Returns its place.
    pub fn insert(&mut self, key: &[u8], kind: Kind, gap: Gap<'_>, value: &[u8]) -> Vec<u8> {
        let place = place(gap, self.stamp(), self.ledger.progress.writer().tag(), self.ledger.runs_end());
        self.put(key, kind, &place, value);
        place
    }
}

impl RegionLedger {
    /// Runs that end up to here do not go on. A pending writer may lack entries that its region has put behind an earlier writer's run.
    #[inline]
    fn runs_end(&self) -> Stamp {
        if self.is_pending() { self.cut().max(self.writer_start()) } else { self.cut() }
    }
}

/// Whether a name from elsewhere has the form of a place.
pub fn is_place(name: &[u8]) -> bool {
    !name.is_empty() && name.len().is_multiple_of(STEP_BYTES)
}

/// The place of an entry of a list that is older than its region: in a run that no write has begun.
pub(crate) fn first_place(index: usize) -> [u8; STEP_BYTES] {
    let mut place = [0; STEP_BYTES];
    place[..NUMBER_BYTES].copy_from_slice(&number(Stamp::default(), true));
    place[NUMBER_BYTES..].copy_from_slice(&number(Stamp::from_bits(index as u64), true));
    place
}

/// `stamp` is above those of all places in the list.
fn place(gap: Gap<'_>, stamp: Stamp, tag: u8, cut: Stamp) -> Vec<u8> {
    let (run_low, run_high) = (number(stamp, false), number(stamp, true));
    let (low, high) = (with_tag(run_low, tag), with_tag(run_high, tag));
    let is_own =
        |step: &[u8]| stamp_of(step).region() == stamp.region() && tag_of(&step[NUMBER_BYTES..]) == tag;
    // The writer's own run goes on until all regions have it.
    let goes_on = |step: &[u8]| is_own(step) && stamp_of(&step[NUMBER_BYTES..]) > cut;
    match gap {
        Gap::Front(Some(first)) if goes_on(first) => [&first[..NUMBER_BYTES], &low].concat(),
        Gap::Front(_) => [run_low, low].concat(),
        Gap::Back(Some(last)) if goes_on(last) => [&last[..NUMBER_BYTES], &high].concat(),
        Gap::Back(_) => [run_high, high].concat(),
        Gap::Between(before, after) => {
            // So that insertions behind one another do not make ever longer places.
            let in_run = [&before[..before.len() - NUMBER_BYTES], &high].concat();
            match is_own(&before[before.len() - STEP_BYTES..]) && *in_run < *after {
                true => in_run,
                false => [before, &run_low, &high].concat(),
            }
        }
    }
}

/// The place with other stamps in it.
pub(crate) fn with_stamps(place: &[u8], renew: &mut dyn FnMut(Stamp) -> Stamp) -> Vec<u8> {
    place
        .as_chunks::<NUMBER_BYTES>()
        .0
        .iter()
        .flat_map(|bytes| with_tag(number(renew(stamp_of(bytes)), is_positive(bytes)), tag_of(bytes)))
        .collect()
}

/// Bytes that are in the order of the signed numbers.
fn number(stamp: Stamp, is_positive: bool) -> [u8; NUMBER_BYTES] {
    let mut bytes = [u8::from(is_positive); NUMBER_BYTES];
    bytes[1..].copy_from_slice(&if is_positive { stamp.to_bits() } else { !stamp.to_bits() }.to_be_bytes());
    bytes
}

/// All positions of a run have one tag, so it leaves their order as it is.
fn with_tag(mut number: [u8; NUMBER_BYTES], tag: u8) -> [u8; NUMBER_BYTES] {
    number[0] |= tag << 1;
    number
}

fn tag_of(number: &[u8]) -> u8 {
    number[0] >> 1
}

fn is_positive(number: &[u8]) -> bool {
    number[0] & 1 == 1
}

/// Of the number with which the bytes begin.
fn stamp_of(bytes: &[u8]) -> Stamp {
    let bits = u64::from_be_bytes(bytes[1..NUMBER_BYTES].try_into().expect("eight bytes"));
    Stamp::from_bits(if is_positive(bytes) { bits } else { !bits })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Region;
    use proto::WallMs;

    #[test]
    fn insertions_in_a_row_keep_their_places_short() {
        let mut clock = Stamp::default();
        let mut next = |gap: Gap| {
            clock = clock.next(Region::new(1).unwrap(), WallMs(0));
            place(gap, clock, 0, Stamp::default())
        };
        let first = next(Gap::Back(None));
        let last = next(Gap::Back(Some(&first)));
        let (mut before, mut after) = (first.clone(), last.clone());
        for _ in 0..100 {
            let new = next(Gap::Between(&before, &last));
            assert!(before < new && new < last && new.len() == 2 * STEP_BYTES);
            after = after.min(new.clone());
            before = new;
        }
        for _ in 0..100 {
            let new = next(Gap::Between(&first, &after));
            assert!(first < new && new < after && new.len() == 2 * STEP_BYTES);
            after = new;
        }
    }
}
