//! Whether a region that joins has room for the data.

use super::directory::{self, call, each_slot, own_directory};
use super::hello::{line_in, text_of};
use super::state::Directory;
use crate::env::Env;
use crate::memory::usage::Human;
use crate::shared::Shared;
use proto::Slot;
use regions::WIRE_VERSION;

const BYTES_LINE: &str = "data-bytes ";

/// The line in which a node tells the memory of its keys and values.
pub(crate) fn line<E: Env>(shared: &Shared<E>) -> String {
    format!("{BYTES_LINE}{}\n", shared.engine.keyspace.used_bytes())
}

/// `source`: the primaries of the region that is to fill this one. Those of an older release tell nothing, and count as empty.
pub(super) async fn check<E: Env>(shared: &Shared<E>, source: &Directory) -> Result<(), String> {
    let maxmemory = shared.settings().engine.maxmemory;
    // With flash, values may leave memory.
    if maxmemory == 0 || shared.engine.keyspace.tier().is_some() {
        return Ok(());
    }
    let mut bytes: u64 = 0;
    for (address, _) in source {
        let mut connection = directory::open(shared, address).await?;
        let reply =
            call(&mut connection, &[b"REGION", b"ADMIT", WIRE_VERSION.to_string().as_bytes()]).await?;
        bytes = bytes.saturating_add(
            text_of(&reply).and_then(|told| line_in(told, BYTES_LINE)?.parse().ok()).unwrap_or(0),
        );
    }
    let most_slots =
        own_directory(shared).iter().map(|(_, ranges)| each_slot(ranges).count()).max().unwrap_or(0);
    let needed = (u128::from(bytes) * most_slots as u128 / Slot::COUNT as u128) as u64;
    match needed <= maxmemory {
        true => Ok(()),
        false => Err(format!(
            "a primary here would hold about {} of data, and its maxmemory is {}",
            Human(needed),
            Human(maxmemory)
        )),
    }
}
