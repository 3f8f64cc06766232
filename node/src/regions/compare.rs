//! Compares this primary's slots with another region in the background, in rounds that are `region-check-interval` apart.
//!
//! Two regions are never read at one instant, so a write can make equal slots look different.
//!
//! Invariant: a slot counts as different only after the same difference in [`LOOKS`] looks, and until a look finds it equal.

use super::digests::{Skipped, SlotDigests};
use super::directory::{call, each_slot, own_slots};
use super::hello;
use super::state::comparisons::Comparison;
use crate::env::Env;
use crate::peer::Connection;
use crate::shared::Shared;
use engine::regions::SlotSet;
use proto::{Slot, SlotRange, lock};
use regions::Region;
use std::sync::Arc;
use std::time::Duration;
use storage::digest::VERSION;

/// Choice: with two, a key that is written during both looks in the same way would count as different.
const LOOKS: usize = 3;
/// Slots in one request. Choice: a round takes 256 round trips, if the slots are small.
const SLOTS_AT_ONCE: usize = 64;
/// After each request the task rests so many times as long as it has read, and at most for this part of `region-check-interval`.
/// Choice: 1 to 2 % of a core by default, and a short interval makes the rounds faster too.
const REST_FACTOR: u32 = 100;
/// Between two looks at `region-check-interval`, which can change.
const POLL: Duration = Duration::from_millis(500);
/// Failed requests in a row after which a node is left alone until the next round.
const FAILURES_MAX: usize = 3;

/// The comparison with one primary of the other region.
struct Round<'a, E: Env> {
    shared: &'a Arc<Shared<E>>,
    to: Region,
    address: String,
    /// `None`: there is none yet, or the last request has failed.
    connection: Option<Connection<E::Stream>>,
}

/// Runs until it is dropped.
pub async fn run<E: Env>(shared: Arc<Shared<E>>, to: Region) {
    let mut last_failure = None;
    loop {
        let since = shared.env.now().mono;
        while interval(&shared).is_none_or(|interval| shared.env.now().mono.since(since) < interval) {
            tokio::time::sleep(POLL).await;
        }
        let before = slots_different(&shared, to);
        let failure = compare_all(&shared, to).await.err();
        let Some(registry) = shared.regions.data.registry() else { return };
        let name = registry.name(to);
        match &failure {
            None => with_comparison(&shared, to, |known| known.completed_at = Some(shared.env.now().mono)),
            Some(why) if failure != last_failure => {
                tracing::info!("Not all slots were compared with region {name}: {}", why.escape_debug());
            }
            Some(_) => {}
        }
        last_failure = failure;
        match slots_different(&shared, to) {
            after if after == before => {}
            0 => tracing::info!("No slot differs from region {name} any more"),
            after => tracing::warn!(
                "Slots whose data differ from region {name}: {after}. shoal-cli region check names the keys, and can repair them"
            ),
        }
    }
}

/// Slots of this node whose data were found to differ from a region.
pub(super) fn slots_different<E: Env>(shared: &Shared<E>, region: Region) -> usize {
    let own = own_slots(shared);
    let is_own = |slot: &&Slot| own.iter().any(|range| range.contains(**slot));
    with_comparison(shared, region, |known| known.different.iter().filter(is_own).count())
}

/// The time since a round has compared all slots with a region. -1: none has.
pub(super) fn last_compared_ms<E: Env>(shared: &Shared<E>, region: Region) -> i64 {
    let completed_at = with_comparison(shared, region, |known| known.completed_at);
    completed_at.map_or(-1, |at| shared.env.now().mono.since(at).as_millis() as i64)
}

fn with_comparison<E: Env, T>(shared: &Shared<E>, region: Region, f: impl FnOnce(&mut Comparison) -> T) -> T {
    f(lock(&shared.regions.comparisons).entry(region).or_default())
}

/// `None`: regions are not compared.
fn interval<E: Env>(shared: &Shared<E>) -> Option<Duration> {
    let seconds = shared.config().get("region-check-interval").parse().expect("checked when it was set");
    (seconds > 0).then(|| Duration::from_secs(seconds))
}

/// `Err`: why some slots were not compared.
async fn compare_all<E: Env>(shared: &Arc<Shared<E>>, to: Region) -> Result<(), String> {
    let mut left: SlotSet = each_slot(&own_slots(shared)).collect();
    let mut result = Ok(());
    for (address, ranges) in shared.regions.with_peer(to, |peer| peer.directory.clone()) {
        let slots: Vec<Slot> = each_slot(&ranges).filter(|slot| left.contains(*slot)).collect();
        for slot in &slots {
            left.remove(*slot);
        }
        let mut round = Round { shared, to, address, connection: None };
        result = result.and(round.compare(&slots).await);
    }
    if !left.is_empty() {
        return Err(format!("{} slots have no primary there", left.len()));
    }
    result
}

/// The first slots that follow each other, up to [`SLOTS_AT_ONCE`].
fn first_range(slots: &[Slot]) -> Option<SlotRange> {
    let first = *slots.first()?;
    let pairs = slots.iter().zip(first.index()..).take(SLOTS_AT_ONCE);
    let (last, _) = pairs.take_while(|(slot, index)| slot.index() == *index).last()?;
    SlotRange::new(first, *last)
}

impl<E: Env> Round<'_, E> {
    async fn compare(&mut self, mut slots: &[Slot]) -> Result<(), String> {
        let mut result = Ok(());
        let mut failures = 0;
        while let Some(range) = first_range(slots) {
            if interval(self.shared).is_none() {
                return Err("region-check-interval was set to 0".into());
            }
            match self.compare_range(range).await {
                Ok(count) => (slots, failures) = (&slots[count..], 0),
                Err(why) => {
                    result = Err(why);
                    (slots, failures) = (&slots[range.iter().count()..], failures + 1);
                }
            }
            if failures == FAILURES_MAX {
                break;
            }
        }
        result
    }

    /// Compares the first slots of a range, and returns how many.
    async fn compare_range(&mut self, range: SlotRange) -> Result<usize, String> {
        let mut differences = self.look(range).await?;
        for (slot, difference) in range.iter().zip(&differences) {
            if *difference == 0 {
                with_comparison(self.shared, self.to, |known| known.different.remove(&slot));
            }
        }
        for _ in 1..LOOKS {
            if differences.iter().all(|difference| *difference == 0) {
                return Ok(differences.len());
            }
            let again = self.look(range).await?;
            differences.truncate(again.len());
            for (difference, again) in differences.iter_mut().zip(again) {
                if *difference != again {
                    *difference = 0;
                }
            }
        }
        for (slot, difference) in range.iter().zip(&differences) {
            if *difference != 0 {
                with_comparison(self.shared, self.to, |known| known.different.insert(slot));
            }
        }
        Ok(differences.len())
    }

    /// See [`SlotDigests::differences`].
    async fn look(&mut self, range: SlotRange) -> Result<Vec<u128>, String> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => hello::open(self.shared, self.to, &self.address).await?.0,
        };
        let shared = self.shared.clone();
        let list_unsettled = move || {
            let mut skipped = Skipped::default();
            for slot in range.iter() {
                skipped.add_unsettled(&shared, slot);
            }
            skipped.to_bytes()
        };
        let skipped = self.shared.env.blocking(list_unsettled).await;
        let (version, first, last) = (VERSION.to_string(), range.first.to_string(), range.last.to_string());
        let request =
            [b"REGION", &b"DIGEST"[..], version.as_bytes(), first.as_bytes(), last.as_bytes(), &skipped];
        let reply =
            call(&mut connection, &request).await.map_err(|why| format!("{}: {why}", self.address))?;
        let other = SlotDigests::read(&reply).ok_or("a reply to REGION DIGEST has no known form")?;
        self.connection = Some(connection);

        let (shared, began) = (self.shared.clone(), self.shared.env.now().mono);
        let differences = self.shared.env.blocking(move || other.differences(&shared, range)).await;
        let rest_max = interval(self.shared).unwrap_or_default() / REST_FACTOR;
        tokio::time::sleep(rest_max.min(REST_FACTOR * self.shared.env.now().mono.since(began))).await;
        differences.map_err(|error| format!("this node could not read the same slots: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_only_slots_that_follow_each_other() {
        let range = |numbers: &[u16]| {
            let slots = Vec::from_iter(numbers.iter().map(|number| Slot::new(*number).unwrap()));
            first_range(&slots).map(|range| range.to_string())
        };
        assert_eq!(range(&[]), None);
        assert_eq!(range(&[5, 6, 8, 9]).unwrap(), "5-6");
        assert_eq!(range(&Vec::from_iter(100..300)).unwrap(), "100-163");
        assert_eq!(range(&[16383]).unwrap(), "16383");
    }
}
