//! Threads that read values from the disk for commands which wait for them: whoever serves clients waits for none.

use crate::env::Env;
use crate::shared::Shared;
use std::sync::Arc;

/// Choice: disks are quickest with several reads at a time, and more than one for each core cost switches.
pub const THREADS: usize = 8;
/// A buffer that is larger is given back after a read.
const BUFFER_BYTES: usize = 1 << 20;

/// One of the threads, until the node ends.
pub async fn run<E: Env>(shared: Arc<Shared<E>>) {
    let (readers, keyspace) = (&shared.cold.readers, &shared.engine.keyspace);
    let tier = keyspace.tier().expect("there is a store");
    let mut buffer = Vec::new();
    // Clients wait for it.
    shared.env.step_forward();
    loop {
        let rung = readers.rung();
        if shared.cold.is_stopped() {
            return;
        }
        let Some(wanted) = readers.next() else {
            rung.await;
            continue;
        };
        let begun = shared.env.now().mono;
        shared.env.flash_delay().await;
        readers.read(tier, &wanted, &mut buffer);
        readers.note(begun, shared.env.now().mono);
        buffer.clear();
        buffer.shrink_to(BUFFER_BYTES);
    }
}
