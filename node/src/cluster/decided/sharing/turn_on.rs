//! The first version: all that the nodes have, put together. If two have different things under one name, neither is chosen.

use super::Sharer;
use super::calls::{NoAnswer, OWN, word};
use super::list::{Kind, List, Words, names_unlike};
use super::version::{DIRECTIVE, ListId, Version};
use crate::env::Env;
use proto::{NodeId, Slot};
use std::collections::BTreeMap;
use std::rc::Rc;

impl<E: Env> Sharer<E> {
    /// Whether it is for this node to act on the directive in its file. A cluster that lacks slots may still join another one.
    pub(super) fn turns_on_by_itself(&self) -> bool {
        self.topology().voters.first().is_some_and(|voter| voter.node == self.me.get())
            && self.shared.view.load().as_ref().is_some_and(|view| view.slots_assigned() == Slot::COUNT)
    }

    /// Does nothing if it is on. `is_asked`: by CONFIG SET; otherwise all nodes must have the directive.
    pub(super) async fn turn_on(self: &Rc<Self>, is_asked: bool) -> Result<(), String> {
        let deadline = self.now() + self.patience();
        while self.number() == 0 {
            let base = Version::last(&self.topology());
            let lists = self.gather(is_asked).await;
            if self.number() > 0 {
                break;
            }
            let lists =
                lists.map_err(|reason| format!("ERR Users and functions are not shared yet: {reason}"))?;
            let is_wanted = || is_asked || self.shared.settings().are_users_and_functions_shared;
            if self.propose(base.as_ref(), lists).await?.is_some() && is_wanted() {
                return self.decide(DIRECTIVE, "yes".into()).await;
            }
            if self.now() > deadline {
                return Err(format!("TRYAGAIN Other nodes are changing {DIRECTIVE}"));
            }
            self.step_back().await;
        }
        Ok(())
    }

    async fn gather(self: &Rc<Self>, is_asked: bool) -> Result<Vec<List>, String> {
        let place = |node: NodeId| self.topology().place_of(node);
        let away = |node| format!("{} does not answer. Start it, or remove it from the cluster", place(node));
        let statuses = self.statuses(0).await?;
        if let Some((node, _)) = statuses.iter().find(|(_, status)| !status.has_directive && !is_asked) {
            return Err(format!("{} has {DIRECTIVE} no. CONFIG SET changes it at all nodes", place(*node)));
        }
        let answers = self.call_all(&[word(OWN)]).await?;
        let mut sources = BTreeMap::new();
        for node in self.members() {
            let ids = answers.get(&node).ok_or_else(|| away(node))?;
            sources.extend(
                ids.iter().filter_map(|id| Some((ListId::parse(&String::from_utf8_lossy(id))?, node))),
            );
        }
        let mut lists = self.aside(|shared| Kind::ALL.map(|kind| List::of_node(shared, kind))).await;
        for (id, node) in sources {
            let bytes = self.fetch(&id, node).await.map_err(|error| match error {
                NoAnswer::Away => away(node),
                NoAnswer::Failed(reason) => reason,
            })?;
            let theirs = self.aside(move |_| List::decode(&id, &bytes)).await?;
            let all = &mut lists[theirs.kind as usize].texts;
            theirs
                .texts
                .iter()
                .for_each(|(name, text)| _ = all.entry(name.clone()).or_insert_with(|| text.clone()));
            if let Some(names) = names_unlike(&theirs.texts, all) {
                return Err(format!(
                    "these {} differ between {} and other nodes: {names}. Make them equal while {DIRECTIVE} is off",
                    theirs.kind.name(),
                    place(node)
                ));
            }
        }
        Ok(lists.map(|list| List { salt: self.salt(), ..list }).into())
    }

    /// Keeps what this node has for another one to fetch.
    pub(super) async fn offer_own(&self) -> Words {
        let own = self.aside(|shared| Kind::ALL.map(|kind| List::of_node(shared, kind).encode(0))).await;
        self.offered.replace(own.into());
        self.offered.borrow().keys().map(word).collect()
    }
}
