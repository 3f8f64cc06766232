//! `maxmemory-queries`: the memory that reads have together. It lies beside `maxmemory`, so no key is evicted for a read.
//!
//! Running queries and scripts claim their part themselves ([`storage::meter`]). What they leave behind is summed up here, at each cron run.

use crate::config::Config;
use crate::env::Env;
use crate::shared::Shared;

/// The least that is chosen automatically.
const BYTES_MIN: u64 = 32 << 20;

/// The limit that the configuration gives.
pub(crate) fn bytes_max(config: &Config) -> usize {
    let number = |name| config.get(name).parse::<u64>().expect("checked when it was set");
    let bytes = match number("maxmemory-queries") {
        0 => automatic(number("maxmemory"), config.memory_limit()),
        bytes => bytes,
    };
    bytes.try_into().unwrap_or(usize::MAX)
}

/// Half of `maxmemory`, or half of what that leaves of the process's limit if this is less. 0 stands for no limit.
fn automatic(maxmemory: u64, limit: u64) -> u64 {
    let spare = if limit == 0 { u64::MAX } else { limit.saturating_sub(maxmemory) };
    let bytes = if maxmemory == 0 { spare } else { spare.min(maxmemory) };
    (bytes / 2).max(BYTES_MIN)
}

pub(super) fn renew<E: Env>(shared: &Shared<E>) {
    let (scripts, share) = (&shared.engine.scripts, shared.engine.keyspace.query_share());
    scripts.follow_share(share);
    share.set_left_behind(
        replies_and_cursors(shared) + shared.graphs.left_behind_bytes() + scripts.idle_bytes(),
    );
}

pub(crate) fn replies_and_cursors<E: Env>(shared: &Shared<E>) -> usize {
    shared.clients.reply_bytes() + shared.engine.search.cursor_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_queries_fit_the_container_together() {
        const MB: u64 = 1 << 20;
        let shares = [(0, 1000), (200, 1000), (800, 1000), (1000, 1000), (10, 1000), (200, 0)];
        assert_eq!(
            shares.map(|(max, limit)| automatic(max * MB, limit * MB) / MB),
            [500, 100, 100, 32, 32, 100]
        );
    }
}
