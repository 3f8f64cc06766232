//! `cold-base thin`: a base of the append-only file that names the values in `cold-dir` instead of holding them. Rewrites and restarts
//! then handle only what is in memory.
//!
//! T1: a base is put in force only when every file that it names is durable.
//! T2: files that the base in force names, or the one being written, are kept.
//! T3: a place never gives another value than the base meant: the base names its store, and a record has key, length and checksum.
//! T4: the log is rewritten when files that are kept for T2 alone take a fifth of the tier.
//! T5: a node that lacks what its base names gets its data from its primary, or does not start.

use super::aof_files::LogFiles;
use super::file_claim::Claim;
use crate::cold::state::Condition;
use crate::env::Env;
use crate::shared::Shared;
use std::io;
use std::sync::Arc;
use storage::cold::{Hold, Keeper, Kept, Named};
use storage::{Disk, Keyspace};

/// Name of the field in the head of a base that says which store it belongs to.
pub(super) const IDENTITY_AUX: &[u8] = b"shoal-cold";
/// T4: one part in so many; and in a folder that is nearly full, where the collector can empty only some per cent before it needs
/// their room.
const UNUSED_PARTS: (u64, u64) = (5, 40);

fn keeper(keyspace: &Keyspace) -> Option<&dyn Keeper> {
    keyspace.tier()?.store().keeper()
}

/// That of the node's store, if it can keep values.
pub(super) fn identity<E: Env>(shared: &Shared<E>) -> Option<u64> {
    keeper(&shared.engine.keyspace).map(|keeper| keeper.identity(shared.env.rand()))
}

/// What `cold-dir` keeps for the append-only file. `None`: that does not need the folder.
pub fn kept<E: Env>(shared: &Shared<E>) -> Option<Kept> {
    keeper(&shared.engine.keyspace)?.kept()
}

/// Whether a base may rely on `cold-dir`.
fn is_wanted<E: Env>(shared: &Shared<E>) -> bool {
    let settings = shared.settings();
    settings.cold.is_base_thin && settings.appendonly && !shared.cold.health.is_folder_lost()
}

/// A thin base while it is written.
pub(super) struct Draft {
    pub named: Named,
    _hold: Hold,
}

impl Draft {
    /// `None`: the next base is a whole one. So it is after a failure, which may have been a sync in `cold-dir`.
    pub fn begin<E: Env>(shared: &Shared<E>) -> Option<Draft> {
        let store = shared.engine.keyspace.tier()?.store();
        let is_sound = shared.cold.condition(shared.env.now().mono) != Condition::Failing
            && shared.persist.status().is_last_rewrite_ok;
        (is_wanted(shared) && is_sound && store.keeper().is_some())
            .then(|| Draft { named: Named::default(), _hold: store.hold() })
    }

    /// T1, T2. Waits for the disk.
    pub fn keep(self, keyspace: &Keyspace) -> io::Result<()> {
        let kept = keeper(keyspace).expect("there is a draft").keep(&self.named);
        kept.map_err(|error| io::Error::new(error.kind(), format!("cold-dir: {error}")))
    }
}

/// A base, thin or whole, that stands synced under its temporary name.
pub struct NewBase {
    pub(super) claim: Claim,
    /// Empty for a whole one.
    pub(super) named: Named,
    pub(super) keyspace: Arc<Keyspace>,
}

impl NewBase {
    /// As [`LogFiles::install_base`]. Then `cold-dir` lets go of what only earlier bases named. Waits for the disk.
    pub(super) fn install(self, files: &mut LogFiles, disk: &dyn Disk, first_kept: u64) -> io::Result<()> {
        files.install_base(disk, first_kept, !self.named.is_empty())?;
        if let Some(Err(error)) = keeper(&self.keyspace).map(|keeper| keeper.keep_only(&self.named)) {
            tracing::warn!("cold-dir keeps the files of the replaced base until the next rewrite: {error}");
        }
        drop(self.claim);
        Ok(())
    }
}

/// Why the log should be rewritten for the sake of `cold-dir`, if it should.
pub(super) fn reason_to_rewrite<E: Env>(shared: &Shared<E>) -> Option<&'static str> {
    let (kept, tier, settings) = (kept(shared)?, shared.engine.keyspace.tier()?, shared.settings());
    if !is_wanted(shared) {
        return Some("its base is to do without cold-dir");
    }
    // Who has switched automatic rewriting off does it at other times.
    if kept.unused == 0 || settings.aof_rewrite_percentage == 0 {
        return None;
    }
    let disk = tier.store().usage().disk;
    let is_nearly_full = shared.cold.limit(settings.cold.size).is_some_and(|limit| disk > limit / 10 * 9);
    let parts = if is_nearly_full { UNUSED_PARTS.1 } else { UNUSED_PARTS.0 };
    (kept.unused > disk / parts).then_some("its base keeps unused files in cold-dir")
}

/// At a start without an append-only file. `Err`: one has values in `cold-dir`, which a new one would have removed; `dir` may be wrong.
pub(super) fn check_unclaimed<E: Env>(shared: &Shared<E>) -> Result<(), String> {
    const KEPT: &str = "cold-dir holds the values of an append-only file with a thin base";
    match kept(shared) {
        Some(_) if shared.settings().appendonly => {
            return Err(format!(
                "{KEPT}, which is not in dir. Put it back, or empty cold-dir to start without it."
            ));
        }
        Some(_) => tracing::warn!("{KEPT}, which is switched off. They stay until BGREWRITEAOF replaces it"),
        None => {}
    }
    Ok(())
}
