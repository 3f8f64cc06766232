//! The list of indexes, aliases and dictionaries. A node makes a new one when their settings are full: see
//! [`Topology::DEFINITIONS_SETTING`]. A cluster whose settings were never full has none, so earlier releases can be among its nodes.

use super::calls::{INDEXES, word};
use super::change::unchanged;
use super::fetch::Held;
use super::list::{Kind, List, Prepared, texts_of_indexes};
use super::state::Decided;
use super::version::ListId;
use super::{Sharer, TICK};
use crate::cluster::decided::indexes::take_up;
use crate::env::Env;
use engine::commands::search::BEHIND;
use gossip::topology::SEARCH_SHARE;
use gossip::{Refusal, Topology};
use std::rc::Rc;

fn list_of(topology: &Topology) -> Option<ListId> {
    ListId::parse(topology.list_of_definitions()?)
}

impl<E: Env> Sharer<E> {
    /// At the start, so that the indexes are there when the node serves. A list that is missing or damaged is fetched later.
    pub(super) fn read_indexes(&self) {
        if let Some(id) = list_of(&self.topology())
            && let Ok(bytes) = self.files.read(&id)
            && let Ok(prepared) = Prepared::new(&self.shared, (id, bytes))
        {
            self.keep(Held { prepared, is_written: true });
        }
    }

    /// Keeps the decided list on this node's disk, and no earlier one.
    pub(super) async fn follow_indexes(self: Rc<Self>) {
        let (mut changes, mut written, mut told) = (self.adopted.subscribe(), None, None);
        loop {
            let Some(id) = list_of(&self.topology()).filter(|id| Some(id) != written.as_ref()) else {
                let _ = changes.changed().await;
                continue;
            };
            let held = self.hold(&id, &self.members()).await;
            if self.shared.engine.search.is_behind() {
                take_up(&self.shared, &self.topology());
            }
            if held == Ok(true) {
                self.forget_lists_before(&id).await;
                written = Some(id);
                continue;
            }
            if let Err(reason) = &held
                && told.replace(id.clone()) != Some(id)
            {
                tracing::warn!("This node answers no searches until it has the cluster's indexes: {reason}");
            }
            let _ = tokio::time::timeout(TICK * if held.is_ok() { 100 } else { 5 }, changes.changed()).await;
        }
    }

    async fn forget_lists_before(&self, decided: &ListId) {
        let decided = decided.clone();
        let is_gone = move |id: &ListId| id.is_of_indexes && id.number <= decided.number && *id != decided;
        let of_files = is_gone.clone();
        self.write(move |files| files.remove_lists(of_files)).await;
        self.held.borrow_mut().retain(|id, _| !is_gone(id));
        self.shared
            .state
            .sharing
            .indexes()
            .lists
            .retain(|name, _| ListId::parse(name).is_some_and(|id| !is_gone(&id)));
    }

    /// Makes one list for all who wait.
    pub(super) async fn make_lists(self: Rc<Self>) {
        let state = &self.shared.state.sharing;
        loop {
            state.wants_list.notified().await;
            let result = self.make_list().await;
            state.indexes().waiting.drain(..).for_each(|waiting| _ = waiting.send(result.clone()));
        }
    }

    /// `Ok` also if another change came first: who waits tries again.
    async fn make_list(self: &Rc<Self>) -> Result<(), String> {
        let base = self.topology();
        if base.definitions().count() < Topology::DEFINITION_CHANGES_MAX {
            self.step_back().await;
            return Ok(());
        }
        let number = match list_of(&base) {
            Some(last) => last.number + 1,
            None => self.check_releases().await.map(|()| 1)?,
        };
        let is_overtaken =
            |now: &Topology| list_of(now) != list_of(&base) || now.definitions().ne(base.definitions());
        let spread = self.spread_list(&base, number).await;
        let deadline = self.now() + self.patience();
        while let now = self.topology()
            && !is_overtaken(&now)
        {
            match self
                .decide(Topology::DEFINITIONS_SETTING, format!("{} {}", now.ver.0, spread.clone()?))
                .await
            {
                Err(error) if error == Refusal::Changed.to_string() && self.now() < deadline => {
                    self.step_back().await
                }
                result => return result,
            }
        }
        Ok(())
    }

    async fn spread_list(self: &Rc<Self>, base: &Topology, number: u64) -> Result<ListId, String> {
        let decided = Decided::of(&self.shared, base).ok_or_else(|| BEHIND.to_string())?;
        let encode = move || List::of(Kind::Indexes, texts_of_indexes(decided.all())).encode(number);
        let prepared = self.aside(move |shared| Prepared::new(shared, encode())).await.map_err(unchanged)?;
        self.spread(prepared.clone()).await.map(|()| prepared.id.clone())
    }

    /// A node of an earlier release would lose the indexes that are in the list.
    async fn check_releases(self: &Rc<Self>) -> Result<(), String> {
        let reason = match self.call_all(&[word(INDEXES)]).await {
            Ok(answers) => match self.members().into_iter().find(|node| !answers.contains_key(node)) {
                Some(node) => format!("{} does not answer", self.topology().place_of(node)),
                None => return Ok(()),
            },
            Err(reason) => reason,
        };
        let most = SEARCH_SHARE.settings_max;
        Err(format!(
            "ERR All nodes must be up and upgraded for more than {most} indexes, aliases and dictionaries: {reason}"
        ))
    }
}
