//! How a node gets a list: from its memory, from its disk, or in pieces from a member.

use super::Sharer;
use super::calls::{NoAnswer, READ, word};
use super::list::{BYTES_MAX, Contents, Prepared};
use super::version::ListId;
use crate::env::Env;
use futures_util::future::select_ok;
use proto::NodeId;
use std::rc::Rc;
use std::sync::Arc;

/// Choice: the packets of votes and leases share the link, and wait for no more than one piece.
const PIECE_BYTES: usize = 128 * 1024;

/// A list in memory.
#[derive(Clone)]
pub struct Held {
    pub prepared: Arc<Prepared>,
    pub is_written: bool,
}

impl<E: Env> Sharer<E> {
    /// Gets a list and writes it. `Ok(false)`: the disk refuses, which must not keep a user from being deleted.
    pub(super) async fn hold(self: &Rc<Self>, id: &ListId, sources: &[NodeId]) -> Result<bool, String> {
        let prepared = match self.find(id).await {
            Some(held) if held.is_written => return Ok(true),
            Some(held) => held.prepared,
            None => self.fetch_from_any(id, sources).await?,
        };
        let list = prepared.clone();
        let is_written = self.write(move |files| files.write(&list.id, &list.bytes)).await;
        self.keep(Held { prepared, is_written });
        Ok(is_written)
    }

    pub(super) fn keep(&self, held: Held) {
        let id = held.prepared.id.clone();
        if let Contents::Indexes(all) = &held.prepared.contents {
            self.shared.state.sharing.indexes().lists.insert(id.to_string(), all.clone());
        }
        self.held.borrow_mut().insert(id, held);
    }

    /// A file that is damaged counts as missing.
    async fn find(&self, id: &ListId) -> Option<Held> {
        if let Some(held) = self.held.borrow().get(id) {
            return Some(held.clone());
        }
        let (files, wanted) = (self.files.clone(), id.clone());
        let read =
            self.aside(move |shared| Prepared::new(shared, (wanted.clone(), files.read(&wanted).ok()?)).ok());
        let held = Held { prepared: read.await?, is_written: true };
        self.keep(held.clone());
        Some(held)
    }

    async fn fetch_from_any(
        self: &Rc<Self>,
        id: &ListId,
        sources: &[NodeId],
    ) -> Result<Arc<Prepared>, String> {
        let quickest = self.quickest_with(id, sources).await;
        for source in quickest.iter().chain(sources) {
            if let Ok(bytes) = self.fetch(id, *source).await {
                let id = id.clone();
                return self.aside(move |shared| Prepared::new(shared, (id, bytes))).await;
            }
        }
        Err(format!("no node that answers has the list {id}"))
    }

    /// Asks some of the sources at once for the empty piece behind the list. A node that has just joined does not know yet which are down.
    async fn quickest_with(self: &Rc<Self>, id: &ListId, sources: &[NodeId]) -> Option<NodeId> {
        /// Choice: the voters come first, and a majority of them has the list.
        const ASKED_MAX: usize = 5;
        if sources.len() < 2 {
            return None;
        }
        let question = &[word(READ), word(id), word(BYTES_MAX)];
        let ask = |source: NodeId| Box::pin(async move { self.call(source, question).await.map(|_| source) });
        let (source, _) = select_ok(sources.iter().copied().take(ASKED_MAX).map(ask)).await.ok()?;
        Some(source)
    }

    pub(super) async fn fetch(self: &Rc<Self>, id: &ListId, source: NodeId) -> Result<Vec<u8>, NoAnswer> {
        let mut bytes = Vec::new();
        while bytes.len() <= BYTES_MAX {
            let piece = self.call(source, &[word(READ), word(id), word(bytes.len())]).await?.concat();
            if piece.is_empty() {
                return Ok(bytes);
            }
            bytes.extend(piece);
        }
        let place = self.topology().place_of(source);
        Err(NoAnswer::Failed(format!(
            "{place} has more than {} MiB of users, libraries or scripts",
            BYTES_MAX >> 20
        )))
    }

    pub(super) async fn piece(&self, id: &ListId, offset: usize) -> Result<Vec<u8>, String> {
        let cut = |bytes: &[u8]| {
            bytes[offset.min(bytes.len())..].chunks(PIECE_BYTES).next().unwrap_or_default().to_vec()
        };
        if let Some(bytes) = self.offered.borrow().get(id) {
            return Ok(cut(bytes));
        }
        self.find(id)
            .await
            .map(|held| cut(&held.prepared.bytes))
            .ok_or_else(|| format!("it has no list {id}"))
    }
}
