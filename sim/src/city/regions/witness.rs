//! No value changes without a record (R37). So at any instant two regions have the same keys, but for those with a record in either.
//!
//! The witness stands outside the partitions, and compares one slot at a time by REGION DIGEST.

use super::run::World;
use super::tally::watched_keys;
use crate::city::client::Client;
use gossip::rng::Rng;
use proto::Slot;
use std::net::IpAddr;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(250);

/// A slot of one region.
struct Look {
    digest: Vec<u8>,
    /// The keys that the digest leaves out: those that were named, and those with a record there.
    skipped: Vec<u8>,
}

/// Runs for ever.
pub(super) async fn watch(world: &World, seed: u64) {
    let (mut client, mut rng) = (Client::new(world.ips.concat()), Rng::new(seed ^ 0x3717));
    for key in watched_keys().iter().cycle() {
        tokio::time::sleep(PAUSE).await;
        let members = world.members.borrow().clone();
        if members.len() < 2 || world.has_two_pasts.get() {
            continue;
        }
        let at = rng.below(members.len() as u64) as usize;
        let (first, second) = (members[at], members[(at + 1) % members.len()]);
        match is_equal(&mut client, [&world.ips[first], &world.ips[second]], key).await {
            Some(true) => world.witnessed.update(|count| count + 1),
            Some(false) if !world.has_two_pasts.get() => world.stage.fail(format!(
                "in the slot of {key}, regions {first} and {second} differ in a key without a record"
            )),
            _ => {}
        }
    }
}

/// `None`: a region does not have the slot whole now, or another key was written meanwhile.
async fn is_equal(client: &mut Client, [first, second]: [&[IpAddr]; 2], key: &str) -> Option<bool> {
    let slot = Slot::of_key(key.as_bytes());
    let before = look(client, first, slot, &[]).await?;
    let other = look(client, second, slot, &before.skipped).await?;
    let own = look(client, first, slot, &other.skipped).await?;
    (own.skipped == other.skipped).then_some(own.digest == other.digest)
}

async fn look(client: &mut Client, nodes: &[IpAddr], slot: Slot, skipped: &[u8]) -> Option<Look> {
    let (version, slot) = (storage::digest::VERSION.to_string(), slot.to_string());
    let words = [b"REGION", &b"DIGEST"[..], version.as_bytes(), slot.as_bytes(), slot.as_bytes(), skipped];
    for node in nodes {
        // A node that is down takes so long that the looks would not be of one instant.
        let replies = client.pipeline_bytes(*node, &[&words]).await?;
        if let Some([digest, skipped]) = replies[0].as_list() {
            return Some(Look { digest: digest.as_bytes()?.to_vec(), skipped: skipped.as_bytes()?.to_vec() });
        }
    }
    None
}
