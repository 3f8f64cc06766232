//! The start of the control loop. A member whose data take long to load votes meanwhile (A19).

use super::{Driver, PERIOD_AT_REST, STEP, core_config, silence};
use crate::cluster::bus::{Bus, Inbound};
use crate::cluster::decided::sharing::Sharer;
use crate::cluster::messages::send::Sender;
use crate::cluster::passwords;
use crate::cluster::record_writer::RecordWriter;
use crate::cluster::recovery::{cluster_file, new_restore, read_record, recovered, restored_file, term_line};
use crate::cluster::roles::{self, Roles};
use crate::cluster::state::ControlInbox;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use gossip::{Core, Event, Record, Start};
use proto::{Epoch, Offset};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Runs the cluster side of a node whose data are loaded. `Err`: it could not start.
pub async fn run<E: Env>(shared: Arc<Shared<E>>, inbox: ControlInbox) -> Result<(), String> {
    run_while_loading(shared, inbox, watch::channel(true).1).await
}

/// As [`run`], before the data are loaded. It ends if the sender of `is_loaded` is dropped before that.
pub(crate) async fn run_while_loading<E: Env>(
    shared: Arc<Shared<E>>,
    inbox: ControlInbox,
    mut is_loaded: watch::Receiver<bool>,
) -> Result<(), String> {
    let settings = shared.settings.load_full();
    // Choice: no lease ends in this time, and a primary that is back by then keeps its role.
    let short_load = Duration::from_millis((settings.node_timeout_ms / 4).min(1000));
    if tokio::time::timeout(short_load, loading_ends(&mut is_loaded)).await == Ok(false) {
        return Ok(());
    }
    let (disk, file) = cluster_file(&shared.env, &settings.cluster_config_file);
    let lock_name = format!("{file}.lock");
    let lock_disk = disk.clone();
    let lock = shared.env.blocking(move || lock_disk.lock(&lock_name)).await;
    let lock = lock.map_err(|e| match e.kind() {
        io::ErrorKind::WouldBlock => format!(
            "Sorry, the cluster configuration file {file} is already used by a different node. Please make sure that different nodes use different cluster configuration files."
        ),
        _ => format!("Can't lock the cluster configuration file {}: {e}", settings.cluster_config_file),
    })?;
    let mut record = read_record(&shared, &disk, &file).await?;
    let is_needed = record.as_ref().is_some_and(|r| r.topology.members.len() > 1 && r.topology.is_formed());
    if !is_needed && !loading_ends(&mut is_loaded).await {
        return Ok(());
    }
    let settings = shared.settings.load_full();
    settings.check_durability()?;
    if settings.cluster_secret.is_empty() {
        tracing::debug!("cluster-secret is empty: packets of the bus are not authenticated");
    }
    let (bus, mut inbound) = Bus::new(shared.clone(), silence(&settings));
    for listener in roles::listen(&shared, settings.cluster_port).await? {
        spawn_local(bus.clone().accept(listener));
    }
    let mut writer = RecordWriter::new(shared.clone(), disk, file);
    let is_restored = take_up_restore(&shared, &mut writer, record.as_mut()).await?;
    let is_loading = !*is_loaded.borrow();
    let mut copy = None;
    if !is_loading {
        copy = recovered(&shared, &writer.disk, &writer.file, record.as_ref()).await?;
    }
    let (start, mut effects) = (Start { record, recovered: copy, seed: shared.env.rand() }, Vec::new());
    let (settings, users_epoch) = (shared.settings.load_full(), shared.users.epoch());
    let open = if is_loading { Core::loading } else { Core::new };
    let core =
        open(passwords::complete(&shared, core_config(&settings)), start, shared.env.now(), &mut effects);
    tracing::info!("Node {} of cluster {:?}", core.id(), core.cluster());
    let mut driver = Driver { settings, users_epoch, ..Driver::new(&shared, core, bus, writer) };
    if is_restored {
        driver.core.note_restored();
    }
    driver.look_at_settings(&mut effects);
    if is_loading {
        driver.carry_out(std::mem::take(&mut effects)).await?;
        if !driver.vote_while_loading(&mut inbound, &mut is_loaded).await? {
            return Ok(());
        }
        copy =
            recovered(&shared, &driver.writer.disk, &driver.writer.file, Some(driver.core.record())).await?;
        driver.core.finish_loading(copy, shared.env.now(), &mut effects);
    }
    driver.take_up_data(copy.unwrap_or_default());
    driver.carry_out(effects).await?;
    let result = driver.run(inbox, inbound).await;
    drop(lock);
    result
}

/// False: the node ends instead.
async fn loading_ends(is_loaded: &mut watch::Receiver<bool>) -> bool {
    is_loaded.wait_for(|is| *is).await.is_ok()
}

/// H10. Returns whether `cluster-restored` counts for this start.
async fn take_up_restore<E: Env>(
    shared: &Shared<E>,
    writer: &mut RecordWriter<E>,
    record: Option<&mut Record>,
) -> Result<bool, String> {
    let Some(label) = new_restore(shared, &writer.disk, &writer.file).await? else { return Ok(false) };
    if let Some(record) = record {
        tracing::warn!(
            "cluster-restored: this node's files may lack writes and votes. It counts as a new copy of its shard, and votes again \
             when the voters have agreed"
        );
        record.mark_restored(shared.env.rand());
        writer.save(record).await?;
    }
    writer.save_beside(restored_file(&writer.file), label).await?;
    Ok(true)
}

impl<E: Env> Driver<E> {
    fn new(shared: &Arc<Shared<E>>, core: Core, bus: Rc<Bus<E>>, writer: RecordWriter<E>) -> Driver<E> {
        Driver {
            shared: shared.clone(),
            sharer: Sharer::start(shared, &bus, &core),
            messages: Sender::start(shared, &bus, &core),
            roles: Roles::new(shared.clone(), core.id()),
            told: core.topology().clone(),
            core,
            bus,
            writer,
            sentinel_told: None,
            drains: Default::default(),
            next_token: 1,
            saved_epoch: Epoch(0),
            unsaved_term: None,
            followed: None,
            settings: shared.settings.load_full(),
            users_epoch: shared.users.epoch(),
            kept_copy: Default::default(),
            silent: Default::default(),
            vitals: Default::default(),
            slots_told: Default::default(),
            pending: Default::default(),
            slot_requests: Default::default(),
            published: Default::default(),
            resolver: Default::default(),
            readiness: Default::default(),
            strangers: Default::default(),
            speaks: Default::default(),
        }
    }

    /// Returns as [`loading_ends`].
    async fn vote_while_loading(
        &mut self,
        inbound: &mut mpsc::Receiver<Inbound>,
        is_loaded: &mut watch::Receiver<bool>,
    ) -> Result<bool, String> {
        loop {
            let pause =
                self.core.next_deadline().since(self.shared.env.now().mono).clamp(STEP, PERIOD_AT_REST);
            let mut effects = Vec::new();
            tokio::select! {
                biased;
                has_loaded = loading_ends(is_loaded) => return Ok(has_loaded),
                Some(received) = inbound.recv() => self.on_inbound(received, &mut effects),
                () = tokio::time::sleep(pause) => self.step(Event::Tick, &mut effects),
            }
            self.look_at_settings(&mut effects);
            if let Some(lookup) = self.resolver.look(&self.shared, &self.core) {
                self.step(Event::Lookup(lookup), &mut effects);
            }
            self.carry_out(effects).await?;
            self.writer.poll().await?;
        }
    }

    fn take_up_data(&mut self, (epoch, offset): (Epoch, Offset)) {
        self.shared.feed.turn_backlog_on();
        self.shared.observe.samples.count_by_slot();
        if epoch > Epoch(0) {
            self.shared.replication.state().snapshot_term = Some(term_line(&self.core, epoch, Offset(0)));
        }
        self.roles.recover(epoch, offset);
        self.saved_epoch = epoch;
        self.sharer.take_up_data();
    }
}
