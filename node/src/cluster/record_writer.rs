//! Writes the cluster configuration file: at once if a message depends on it, and otherwise in the background.
//!
//! Invariant: one write runs at a time, so an older record never replaces a newer one.

use super::record_files::RecordFiles;
use super::recovery::lock;
use super::state_files;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use gossip::Record;
use proto::Mono;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use storage::Disk;
use tokio::task::JoinHandle;

/// A record that nothing depends on waits so long for a newer one. Choice: a cluster that forms decides many versions in this time.
const SOON: Duration = Duration::from_millis(200);
/// How often a write is tried again while the disk is full.
const ROOM_LOOK: Duration = Duration::from_millis(100);

/// An `Err` of its methods is a line for the log. The node must then stop, since its promises would not survive a restart.
pub(super) struct RecordWriter<E: Env> {
    shared: Arc<Shared<E>>,
    pub disk: Arc<dyn Disk>,
    pub file: String,
    files: Arc<Mutex<RecordFiles>>,
    /// A record that is to be saved soon, and since when.
    unsaved: Option<(Mono, Box<Record>)>,
    background: Option<JoinHandle<Result<(), String>>>,
}

impl<E: Env> RecordWriter<E> {
    pub fn new(shared: Arc<Shared<E>>, disk: Arc<dyn Disk>, file: String) -> RecordWriter<E> {
        let files = Arc::new(Mutex::new(RecordFiles::new(&file)));
        RecordWriter { shared, disk, file, files, unsaved: None, background: None }
    }

    /// Returns when the record is durable.
    pub async fn save(&mut self, record: &Record) -> Result<(), String> {
        self.unsaved = None;
        self.await_background().await?;
        self.shared.control.is_file_late.store(true, Ordering::Relaxed);
        self.write_record(record).await
    }

    pub fn save_soon(&mut self, record: Box<Record>) {
        let since = self.unsaved.take().map_or(self.shared.env.now().mono, |(since, _)| since);
        self.unsaved = Some((since, record));
    }

    /// Starts the background write that is due. It waits for the disk only during a shutdown.
    pub async fn poll(&mut self) -> Result<(), String> {
        let is_ending = self.shared.state.is_shutting_down.load(Ordering::Relaxed);
        while is_ending || self.background.as_ref().is_none_or(JoinHandle::is_finished) {
            self.await_background().await?;
            let now = self.shared.env.now().mono;
            let is_late = self.unsaved.is_some() || lock(&self.files).is_late(now, true);
            self.shared.control.is_file_late.store(is_late, Ordering::Relaxed);
            if let Some((_, record)) = self.unsaved.take_if(|(since, _)| is_ending || now >= *since + SOON) {
                self.background = Some(spawn_local(self.write_record(&record)));
            } else if lock(&self.files).is_late(now, is_ending) {
                let files = self.files.clone();
                let write = self.write(self.file.clone(), move |disk| lock(&files).catch_up(disk));
                self.background = Some(spawn_local(write));
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Replaces a small file beside the record, and returns when it is durable.
    pub async fn save_beside(&mut self, path: String, text: String) -> Result<(), String> {
        self.await_background().await?;
        let reserve = format!("{}.reserve", self.file);
        self.write(path.clone(), move |disk| state_files::write(disk, &reserve, &path, text.as_bytes())).await
    }

    async fn await_background(&mut self) -> Result<(), String> {
        match self.background.take() {
            Some(task) => task.await.map_err(|error| error.to_string())?,
            None => Ok(()),
        }
    }

    fn write_record(&self, record: &Record) -> impl Future<Output = Result<(), String>> + use<E> {
        let (files, record, now) = (self.files.clone(), record.encode(), self.shared.env.now().mono);
        self.write(self.file.clone(), move |disk| lock(&files).write(disk, now, record.clone()))
    }

    /// Waits while the disk is full.
    fn write<W>(&self, file: String, write: W) -> impl Future<Output = Result<(), String>> + use<E, W>
    where
        W: Fn(&dyn Disk) -> io::Result<()> + Send + Sync + 'static,
    {
        let (shared, disk, write, mut is_told) =
            (self.shared.clone(), self.disk.clone(), Arc::new(write), false);
        async move {
            loop {
                let (disk, write) = (disk.clone(), write.clone());
                match shared.env.blocking(move || write(&*disk)).await {
                    Ok(()) => return Ok(()),
                    Err(e) if state_files::is_full(&e) => {
                        if !std::mem::replace(&mut is_told, true) {
                            tracing::error!(
                                "Can't write {file}: {e}. This node takes part in the cluster again when the disk has room"
                            );
                        }
                        tokio::time::sleep(ROOM_LOOK).await;
                    }
                    Err(e) => return Err(format!("Can't write the cluster configuration file {file}: {e}")),
                }
            }
        }
    }
}
