//! D27: a node whose copy goes further than that of its new primary saves it to a file before the full sync.

use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use gossip::Core;
use proto::Generation;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Choice: each attempt may fill the disk.
const RETRY: Duration = Duration::from_secs(10);

/// The task that saves a generation. It ends when the file is durable.
#[derive(Default)]
pub(super) struct KeptCopy(Option<(Generation, JoinHandle<()>)>);

impl KeptCopy {
    /// Whether a full sync may replace this node's data now.
    pub fn may_discard<E: Env>(&mut self, shared: &Arc<Shared<E>>, core: &Core) -> bool {
        let (promoted, own) = (core.topology().passed_over_at(core.id()), shared.feed.end());
        if promoted.is_none_or(|promoted| own <= promoted) {
            return true;
        }
        if let Some((_, outdated)) = self.0.take_if(|(generation, _)| *generation != core.generation()) {
            outdated.abort();
        }
        let (_, task) = self.0.get_or_insert_with(|| {
            let (file, address) = (format!("kept-{own}.rdb"), core.topology().place_of(core.id()));
            (core.generation(), spawn_local(save(shared.clone(), file, address)))
        });
        task.is_finished()
    }
}

async fn save<E: Env>(shared: Arc<Shared<E>>, file: String, address: String) {
    let cause =
        format!("{address} has writes that its new primary lacks, and clients may have had replies to them");
    loop {
        match crate::persist::save(&shared, &file, |_| ()).await {
            Ok(done) => {
                return shared.control.note(format!(
                    "{cause}. It has saved its {} keys to {file}, and syncs now. shoal-cli cluster restore {file} {address} --keep adds \
                     the keys that are missing. Delete the file afterwards",
                    done.keys
                ));
            }
            Err(error) => tracing::error!(
                "{cause}. It does not sync until it has saved them to {file}, which fails: {error}. Make room on the disk, or restart \
                 this node without its data files"
            ),
        }
        tokio::time::sleep(RETRY).await;
    }
}
