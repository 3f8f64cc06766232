//! Users, libraries and scripts that all nodes share (`cluster-share-users-and-functions`).
//!
//! They do not fit the topology. So each kind is one *list*, and the voters decide a *version* that names three lists by their
//! digests. The node that is asked for a change makes the new list, and gives it to all nodes. Then it has the voters decide the
//! next version. If another change came first, it begins again from that one.
//!
//! Indexes that do not fit the settings travel as such a list too, whatever the directive says (`indexes.rs`).
//!
//! Invariant: a list is on the disks of a majority of the voters before a version names it.
//! Invariant: when a change is answered, each node has it or keeps clients from its data (`confirm.rs`).

mod calls;
mod change;
mod confirm;
mod edit;
mod fetch;
mod files;
mod indexes;
pub(super) mod install;
mod list;
pub mod state;
mod turn_on;
mod version;

pub(in crate::cluster) use calls::BUS_DATA;
pub use install::load_users;
pub use version::DIRECTIVE;

use crate::cluster::bus::Bus;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use files::Files;
use gossip::Topology;
use install::InForce;
use proto::{Mono, NodeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use version::{ListId, Version};

/// The first wait for an answer, and the pause between two looks at what is left to do.
const TICK: Duration = Duration::from_millis(100);

/// A node's side of it, on the control thread.
pub(in crate::cluster) struct Sharer<E: Env> {
    shared: Arc<Shared<E>>,
    bus: Rc<Bus<E>>,
    files: Files,
    me: Cell<NodeId>,
    has_data: Cell<bool>,
    adopted: watch::Sender<Arc<Topology>>,
    /// `None`: nothing is shared.
    decided: RefCell<Option<Version>>,
    in_force: RefCell<Option<InForce>>,
    /// The last version in force that was given to the disk.
    saved: RefCell<Option<Version>>,
    /// The lists in force, and those that were proposed for later versions.
    held: RefCell<BTreeMap<ListId, fetch::Held>>,
    /// What this node had by itself, while sharing is turned on.
    offered: RefCell<BTreeMap<ListId, Vec<u8>>>,
    calls: RefCell<calls::Calls>,
    confirmed_until: Cell<Mono>,
    /// The version that this node has confirmed to each other one, and until when that counts.
    confirmed: RefCell<BTreeMap<NodeId, (u64, Mono)>>,
    /// The number of a version that all nodes are known to have.
    everywhere: Cell<u64>,
    /// By kind: the number of the last list whose command this node has answered.
    answered: [Cell<u64>; 3],
    /// It gets its reply even if it deletes its own user.
    asking_client: Cell<Option<u64>>,
    /// Of the users as they were put in force.
    users_epoch: Cell<u64>,
    /// Held while this node proposes a version.
    turn: Mutex<()>,
    /// Held while files change.
    disk_turn: Mutex<()>,
}

/// Whether the voters have decided on users and functions for all nodes.
pub fn is_on<E: Env>(shared: &Shared<E>) -> bool {
    shared.topology.load().as_deref().and_then(Version::binding).is_some()
}

/// For CLUSTER INFO.
pub fn condition<E: Env>(shared: &Shared<E>) -> &'static str {
    match is_on(shared) {
        false if shared.settings().are_users_and_functions_shared => "pending",
        false => "no",
        true if shared.state.sharing.at(shared.env.now().mono).is_closed() => "behind",
        true => "yes",
    }
}

impl<E: Env> Sharer<E> {
    /// Its tasks end with the control thread.
    pub fn start(shared: &Arc<Shared<E>>, bus: &Rc<Bus<E>>, core: &gossip::Core) -> Rc<Sharer<E>> {
        let files = Files::of(shared);
        let sharer = Rc::new(Sharer {
            shared: shared.clone(),
            bus: bus.clone(),
            // An error has ended the start in `load_users`.
            saved: RefCell::new(files.version().unwrap_or_default()),
            files,
            me: Cell::new(core.id()),
            has_data: Cell::new(false),
            adopted: watch::Sender::new(core.topology().clone()),
            decided: RefCell::new(Version::binding(core.topology())),
            in_force: RefCell::default(),
            held: RefCell::default(),
            offered: RefCell::default(),
            calls: RefCell::default(),
            confirmed_until: Cell::new(Mono(0)),
            confirmed: RefCell::default(),
            everywhere: Cell::new(0),
            answered: Default::default(),
            asking_client: Cell::new(None),
            users_epoch: Cell::new(0),
            turn: Mutex::default(),
            disk_turn: Mutex::default(),
        });
        shared.state.sharing.current_until.store(sharer.now().0, Ordering::Release);
        sharer.assume_all_confirmed();
        spawn_local(sharer.clone().follow());
        spawn_local(sharer.clone().stay_confirmed());
        sharer
    }

    /// The node has loaded its data, with their libraries and indexes.
    pub fn take_up_data(self: &Rc<Self>) {
        self.has_data.set(true);
        spawn_local(self.clone().work());
        self.read_indexes();
        spawn_local(self.clone().follow_indexes());
        spawn_local(self.clone().make_lists());
        spawn_local(super::take_up_pending(self.shared.clone()));
    }

    /// Puts in force what a new topology says, or keeps clients away until its lists are fetched.
    pub fn take_up(&self, me: NodeId, topology: &Arc<Topology>) {
        self.me.set(me);
        let is_other_cluster = self.adopted.send_replace(topology.clone()).cluster != topology.cluster;
        self.decided.replace(Version::binding(topology));
        if (is_other_cluster || self.number() == 0) && self.in_force.take().is_some() {
            install::write_libraries(&self.shared, None);
            self.shared.engine.scripts.libraries.set_decided(None);
            self.held.borrow_mut().retain(|id, _| id.is_of_indexes);
            tracing::info!("This node keeps its users and functions, and shares them no more");
        }
        if is_other_cluster {
            // The numbers of two clusters say nothing about each other.
            self.confirmed_until.set(Mono(0));
            self.confirmed.take();
            self.answered.iter().chain([&self.everywhere]).for_each(|number| number.set(0));
            self.saved.borrow_mut().take_if(|_| self.number() > 0);
        }
        // A process that was paused may have the lists already, and has been away all the same.
        let was_away = topology.members.len() > 1 && self.now() >= self.confirmed_until.get();
        self.install(was_away);
        self.publish();
    }

    /// Tells the workers until when they may serve.
    fn publish(&self) {
        let (until, now) = (&self.shared.state.sharing.current_until, self.now());
        let is_current = self.current().is_some();
        if self.number() == 0 || is_current && self.topology().members.len() == 1 {
            until.store(u64::MAX, Ordering::Release);
        } else if is_current && now < self.confirmed_until.get() {
            until.store(self.confirmed_until.get().0, Ordering::Release);
        } else {
            until.fetch_min(now.0, Ordering::AcqRel);
        }
    }

    /// Keeps this node at the decided version. While nothing is shared it only wakes for a new topology.
    async fn follow(self: Rc<Self>) {
        let (mut changes, mut told) = (self.adopted.subscribe(), None);
        loop {
            let decided = self.decided.borrow().clone();
            let problem = match &decided {
                Some(version) => self.catch_up(version).await.err(),
                None if self.has_data.get() => self.stand_by().await.err(),
                None => None,
            };
            if let Some(problem) = problem.as_ref().filter(|_| problem != told) {
                tracing::warn!("{}", problem.trim_start_matches("ERR "));
            }
            let pause = if problem.is_some() && decided.is_none() { TICK * 10 } else { TICK };
            told = problem;
            match decided.is_some() || self.shared.settings().are_users_and_functions_shared {
                true => _ = tokio::time::timeout(pause, changes.changed()).await,
                false => _ = changes.changed().await,
            }
        }
    }

    async fn catch_up(self: &Rc<Self>, version: &Version) -> Result<(), String> {
        let (topology, mut are_written) = (self.topology(), true);
        let lacking = |reason| {
            format!("This node serves no keys until it has the cluster's users and functions: {reason}")
        };
        if topology.is_guest(self.me.get()) {
            return Err(lacking("a guest does not get them".into()));
        }
        let is_saved = self.saved.borrow().as_ref() == Some(version);
        if !is_saved || self.current().is_none() {
            let mut sources = self.members();
            sources.sort_by_key(|node| !topology.has_voter_node(*node));
            for id in &version.lists {
                match self.hold(id, &sources).await {
                    _ if self.decided.borrow().as_ref() != Some(version) => return Ok(()),
                    held => are_written &= held.map_err(lacking)?,
                }
            }
            self.install(true);
            self.publish();
        }
        self.keep_users();
        install::write_libraries(&self.shared, None);
        if !is_saved {
            let saved = version.clone();
            if are_written {
                self.write(move |files| files.set_version(&saved)).await;
            }
            self.saved.replace((topology.cluster == self.topology().cluster).then(|| version.clone()));
        }
        Ok(())
    }

    /// While nothing is shared.
    async fn stand_by(self: &Rc<Self>) -> Result<(), String> {
        if let Some(last) = self.saved.take() {
            let decided = Version::last(&self.topology());
            self.write(move |files| files.end(&last, decided.as_ref())).await;
        }
        let is_due = self.shared.settings().are_users_and_functions_shared && self.turns_on_by_itself();
        match self.turn.try_lock() {
            Ok(_turn) if is_due => self.turn_on(false).await,
            _ => Ok(()),
        }
    }

    /// False: it has failed, which the log says.
    async fn write(&self, change: impl FnOnce(&Files) -> std::io::Result<()> + Send + 'static) -> bool {
        let (_turn, files) = (self.disk_turn.lock().await, self.files.clone());
        let result = self.aside(move |_| change(&files)).await;
        let path = &self.files.path;
        result
            .inspect_err(|error| {
                tracing::error!("Can't write the cluster's users and functions to {path}: {error}")
            })
            .is_ok()
    }

    /// Runs what may take long on another thread.
    async fn aside<T: Send + 'static>(&self, work: impl FnOnce(&Shared<E>) -> T + Send + 'static) -> T {
        let shared = self.shared.clone();
        self.shared.env.blocking(move || work(&shared)).await
    }

    /// What is in force, if it is what was decided.
    fn current(&self) -> Option<InForce> {
        self.in_force.borrow().clone().filter(|own| Some(&own.version) == self.decided.borrow().as_ref())
    }
    /// Of the decided version; 0: nothing is shared.
    fn number(&self) -> u64 {
        self.decided.borrow().as_ref().map_or(0, |version| version.number)
    }
    fn topology(&self) -> Arc<Topology> {
        self.adopted.borrow().clone()
    }
    fn now(&self) -> Mono {
        self.shared.env.now().mono
    }
    fn node_timeout(&self) -> Duration {
        Duration::from_millis(self.shared.settings().node_timeout_ms)
    }
    /// For each step of a change. Choice: a node that is down is noticed, and the largest list is sent and compiled.
    fn patience(&self) -> Duration {
        (self.node_timeout() * 2).max(Duration::from_secs(20))
    }
}
