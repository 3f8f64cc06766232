//! The indexes of one node, which it compares with its keys by itself.

use super::peer::{Peer, Result};
use super::{Finding, Job, Options};

pub(super) fn check(peer: &mut Peer, job: &mut Job, options: &Options) -> Result<()> {
    let node = peer.node;
    for name in peer.indexes()? {
        if job.indexes.contains(&name) {
            continue;
        }
        peer.each_row(&[b"INDEX", &name], |row| {
            let [key, how] = row else { return None };
            let finding = Finding::Index { name: name.clone(), how: how.as_text()?.into() };
            Some(job.add(node, (0, key.as_bytes()?.to_vec()), finding, options))
        })?;
        job.indexes.insert(name);
        job.failing_since = None;
    }
    Ok(())
}
