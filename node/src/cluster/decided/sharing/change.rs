//! The way of a change, at the node that was asked for it.

use super::calls::{HOLD, word};
use super::edit::script_name;
use super::fetch::Held;
use super::list::{Kind, List, Prepared};
use super::state::{Asker, Edit, Job};
use super::version::Version;
use super::{Sharer, TICK};
use crate::cluster::decided::voters;
use crate::env::Env;
use gossip::{Refusal, Topology};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const NO_MAJORITY: &str = "NOQUORUM No majority of the voters answers; nothing was changed";

pub fn unchanged(reason: String) -> String {
    format!("ERR Nothing was changed: {reason}")
}

impl<E: Env> Sharer<E> {
    /// Carries out the commands of this node's clients, one after the other.
    pub(super) async fn work(self: Rc<Self>) {
        let state = &self.shared.state.sharing;
        loop {
            let Some(Job { edit, asker, then }) = state.jobs().pop_front() else {
                state.has_job.notified().await;
                continue;
            };
            let asker = Arc::new(asker);
            self.asking_client.set(Some(asker.client));
            then(self.carry_out(edit, &asker).await);
            self.asking_client.set(None);
            if let Some(user) = &asker.user {
                crate::acl::change::disconnect_if_gone(&self.shared, user);
            }
        }
    }

    async fn carry_out(self: &Rc<Self>, edit: Option<Edit>, asker: &Arc<Asker>) -> Result<Vec<u8>, String> {
        if self.topology().is_guest(self.me.get()) {
            return Err(crate::cluster::refused::text(&Refusal::Guest, self.shared.view.load().as_deref()));
        }
        let is_alone = self.topology().members.len() == 1 && self.topology().owners.is_empty();
        if is_alone && !self.shared.settings().cluster_seeds.trim().is_empty() {
            // The change would be lost when it joins.
            return Err(
                "TRYAGAIN Nothing was changed: this node has not joined the cluster of its seeds yet".into(),
            );
        }
        let _turn = self.turn.lock().await;
        self.turn_on(edit.is_none()).await?;
        let Some(edit) = edit.map(Arc::new) else {
            return self.await_all(self.number()).await.map(|()| Vec::new());
        };
        if let Some(reply) = self.known_script(&edit, asker) {
            return Ok(reply);
        }
        let deadline = self.now() + self.patience();
        while self.now() < deadline {
            if let Some((number, reply)) = self.attempt(&edit, asker).await? {
                self.await_all(number).await?;
                self.everywhere.set(number);
                return Ok(reply);
            }
            self.step_back().await;
        }
        Err("TRYAGAIN Nothing was changed: this node has not caught up with the changes of other nodes"
            .into())
    }

    /// Waits for a random time, so that two nodes do not get in each other's way again.
    pub(super) async fn step_back(&self) {
        tokio::time::sleep(Duration::from_millis(1 + self.shared.env.rand() % 20)).await;
    }

    /// Applications load their scripts at each start. No node is asked about those that all are known to have.
    fn known_script(&self, edit: &Edit, asker: &Asker) -> Option<Vec<u8>> {
        let scripts = self.current().filter(|_| matches!(edit, Edit::LoadScript))?.lists
            [Kind::Scripts as usize]
            .clone();
        let (name, mut out) = (script_name(asker), proto::resp::Reply::new(false));
        out.bulk(&name);
        let is_settled =
            scripts.id.number <= self.everywhere.get() && self.now() < self.confirmed_until.get();
        (is_settled && scripts.list.texts.contains_key(&name)).then(|| out.take())
    }

    /// The number of a version that has the change, and the reply. `None`: another change came first.
    async fn attempt(
        self: &Rc<Self>,
        edit: &Arc<Edit>,
        asker: &Arc<Asker>,
    ) -> Result<Option<(u64, Vec<u8>)>, String> {
        let base = self.current();
        let statuses = self.statuses(self.number()).await.map_err(unchanged)?;
        if !self.is_majority(|voter| statuses.contains_key(voter)) {
            return Err(NO_MAJORITY.into());
        }
        let is_latest = self.is_majority(|voter| statuses.get(voter).is_some_and(|status| status.is_latest));
        let Some(base) = base.filter(|_| is_latest) else { return Ok(None) };
        let place = edit.kind() as usize;
        let (before, number) = (base.lists[place].clone(), base.version.number);
        // Clients of clusters send these commands to every node, and expect the same reply from each.
        if edit.has_made(asker, &before.list)
            && self.answered[place].replace(before.id.number) != before.id.number
        {
            return Ok(Some((number, before.list.reply.clone())));
        }
        self.check_rights(asker)?;
        let (edit, asker, old, salt) = (edit.clone(), asker.clone(), before.clone(), self.salt());
        let list = self
            .aside(move |shared| edit.apply(shared, &asker, &old, salt).map_err(|e| e.to_string()))
            .await?;
        let reply = list.reply.clone();
        if (&list.texts, &list.last_flush) == (&before.list.texts, &before.list.last_flush) {
            return Ok(Some((number, reply)));
        }
        let decided = self.propose(Some(&base.version), vec![list]).await?;
        Ok(decided.inspect(|number| self.answered[place].set(*number)).map(|number| (number, reply)))
    }

    /// The command may have been admitted by rights that were outdated.
    fn check_rights(&self, asker: &Asker) -> Result<(), String> {
        let Some(before) = &asker.user else { return Ok(()) };
        let now = self.shared.users.get(&before.name).filter(|now| now.id == before.id);
        let is_logged_in = self.shared.clients.get(asker.client).is_some_and(|client| !client.is_killed());
        // A client that has left after sending its command still counts, unless its login was outdated.
        let now = now.filter(|now| is_logged_in || !crate::acl::change::has_lost_login(before, now));
        match now.is_some_and(|user| user.check(asker.spec, &asker.args()).is_ok()) {
            true => Ok(()),
            false => {
                Err(format!("NOPERM This user may no longer run the '{}' command", asker.spec.full_name))
            }
        }
    }

    /// A node of an earlier release could not read the first user with a rule about databases.
    fn check_database_rules(&self, list: &List) -> Result<(), String> {
        let has_rule = |text: &[u8]| {
            text.split(|byte| *byte == b' ').any(|word| word.starts_with(b"db=") || word == b"resetdbs")
        };
        let has_any =
            |list: &List| list.kind == Kind::Users && list.texts.values().any(|text| has_rule(text));
        let is_first = has_any(list)
            && !self.current().is_some_and(|now| has_any(&now.lists[Kind::Users as usize].list));
        let level = || self.shared.lowest_level(self.topology().members.iter().map(|member| member.id));
        if is_first && level() < Some(proto::FeatureLevel::DATABASE_RULES) {
            return Err(unchanged(
                "a node runs a release without the rules db= and resetdbs, or has not been heard yet".into(),
            ));
        }
        Ok(())
    }

    pub(super) fn salt(&self) -> Vec<u8> {
        [(); 2].map(|()| self.shared.env.rand().to_le_bytes()).concat()
    }

    /// Has the voters decide the version that follows `base` with these lists; without a `base` they are all three. Returns its
    /// number. `None`: another change came first.
    pub(super) async fn propose(
        self: &Rc<Self>,
        base: Option<&Version>,
        lists: Vec<List>,
    ) -> Result<Option<u64>, String> {
        let (number, cluster) = (Version::number_after(base), self.topology().cluster);
        let is_overtaken =
            || Version::last(&self.topology()).as_ref() != base || self.topology().cluster != cluster;
        let mut ids = [0, 1, 2].map(|place| base.map(|base| base.lists[place].clone()));
        for list in lists {
            self.check_database_rules(&list)?;
            let prepared = self
                .aside(move |shared| Prepared::new(shared, list.encode(number)))
                .await
                .map_err(unchanged)?;
            ids[prepared.list.kind as usize] = Some(prepared.id.clone());
            let spread = if is_overtaken() { Ok(()) } else { self.spread(prepared).await };
            if is_overtaken() {
                return Ok(None);
            }
            spread?;
        }
        let next =
            Version::after(base, ids.map(|id| id.expect("a new or an old list")), self.shared.env.rand());
        let Err(error) = self.decide(Topology::SHARED_SETTING, next.to_string()).await else {
            return Ok(Some(number));
        };
        // A request that was repeated is also refused if it was decided the first time.
        let deadline = self.now() + self.patience();
        while error == Refusal::Changed.to_string() && !is_overtaken() && self.now() < deadline {
            tokio::time::sleep(TICK / 10).await;
        }
        match Version::last(&self.topology()).and_then(|last| last.follows(&next)) {
            Some(is_ours) => Ok(is_ours.then_some(number)),
            None if is_overtaken() => {
                Err("ERR It is not known whether the change was decided: many others came meanwhile".into())
            }
            None => Err(error),
        }
    }

    /// Gives a list to all members that are not away. Once it is decided, it must outlive any minority of the voters.
    pub(super) async fn spread(self: &Rc<Self>, prepared: Arc<Prepared>) -> Result<(), String> {
        let id = prepared.id.clone();
        self.held.borrow_mut().insert(id.clone(), Held { prepared, is_written: false });
        let answers = self.call_all(&[word(HOLD), word(id)]).await.map_err(unchanged)?;
        match self
            .is_majority(|voter| answers.get(voter).is_some_and(|is_written| *is_written == [word(true)]))
        {
            true => Ok(()),
            false => {
                Err("NOQUORUM No majority of the voters has written the change to disk; nothing was changed"
                    .into())
            }
        }
    }

    pub(super) async fn decide(&self, name: &str, value: String) -> Result<(), String> {
        voters::decide(&self.shared, (name.into(), Some(value))).await
    }
}
