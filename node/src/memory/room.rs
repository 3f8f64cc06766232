//! What `maxmemory` leaves of the memory that the process may use. A slow replica gives way before that is gone.

use super::{Overhead, usage};
use crate::env::Env;
use crate::shared::Shared;

/// A replica may always be so far behind. Choice: what a healthy one has on its way under full load.
const BEHIND_BYTES_MIN: u64 = 8 << 20;

/// Whether the writes that a replica has not taken yet are more than the memory that is still free.
///
/// The free half is for what `used_memory` does not show, and for the writes until the next look.
pub(crate) fn is_exceeded_by_replica<E: Env>(shared: &Shared<E>, behind_bytes: u64) -> bool {
    let maxmemory = shared.settings().engine.maxmemory;
    if behind_bytes <= BEHIND_BYTES_MIN || maxmemory == 0 {
        return false;
    }
    let limit = shared.process.get(&shared.env).limit_bytes;
    maxmemory < limit && usage::used_bytes(shared, &Overhead::of(shared)) + behind_bytes > limit
}
