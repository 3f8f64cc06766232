//! The task of the append-only log: it writes what no worker has written, syncs, changes files, and ends the log.
//!
//! With `appendfsync always` it writes what has come in one go, syncs it at once and then lets the replies of all those
//! writes leave: group commit ([`super::aof_sync`]). Else workers write (see [`super::aof_tail`]), and this task does so only while they may not. A
//! rewrite tells it the offset at which the next increment begins.
//!
//! Invariant: a file of which a sync failed is not written to again; the log ends, and begins again with a new base.
//! Invariant: `log_synced` never runs ahead of what is durable, nor `log_taken` of what the kernel has.

use super::aof_files::LogFiles;
use super::aof_sync::{sync_writes, tell_synced};
use super::aof_tail::{LogTail, Trouble};
use super::thin_base::NewBase;
use crate::config::Fsync;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::{Shared, throttle};
use proto::Mono;
use replication::feed::Reader;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::disk::DiskFile;
use tokio::sync::{mpsc, oneshot};

/// Bytes that may wait for the disk before writes wait.
const BEHIND_BYTES_MAX: u64 = 64 << 20;
/// How often is looked while the disk is busy.
const LOOK: Duration = Duration::from_millis(10);
/// `appendfsync everysec`, and how often a failed write is tried again.
const SECOND: Duration = Duration::from_secs(1);

/// Longest rest. Choice: it is woken before.
const LONG: Duration = Duration::from_secs(3600);

/// What the log is told to do, once it has written everything up to the offset that goes with it.
pub enum Order {
    /// A new increment begins; `stream_db`: the database that is selected there in a relayed stream.
    Switch { at: u64, stream_db: Option<u16>, done: oneshot::Sender<io::Result<()>> },
    /// The temporary base, to which `claim` is, is complete: it holds everything before the present increment.
    InstallBase { base: NewBase, done: oneshot::Sender<io::Result<()>> },
    /// Everything up to `at` is written and synced before the answer.
    Sync { at: u64, done: oneshot::Sender<io::Result<()>> },
    /// As `Sync`; then the log ends.
    Stop { at: u64, done: oneshot::Sender<io::Result<()>> },
    /// The configuration has changed.
    Look,
}

/// The way to a log that runs.
pub struct LogHandle {
    orders: mpsc::UnboundedSender<Order>,
    /// There is a base: what the files hold is complete.
    pub is_complete: Rc<Cell<bool>>,
}

/// How a log ended.
#[derive(Debug)]
pub enum LogEnd {
    Stopped,
    /// A sync failed, or the file cannot be written to any more.
    Failed(io::Error),
}

impl LogHandle {
    /// A log that has ended gives no answers.
    pub fn order(&self, order: Order) {
        let _ = self.orders.send(order);
    }
    /// Sends an order that is answered; a log that has ended answers with an error.
    pub async fn ask<T>(&self, make: impl FnOnce(oneshot::Sender<io::Result<T>>) -> Order) -> io::Result<T> {
        let (done, answer) = oneshot::channel();
        self.order(make(done));
        answer.await.unwrap_or_else(|_| Err(io::Error::other("the log has ended")))
    }
}

/// With what a log begins.
pub enum Begin {
    /// Goes on with the last increment of a complete set.
    Continue(Box<dyn DiskFile>),
    /// A new increment, which counts once its base is installed.
    Fresh { stream_db: Option<u16> },
}

/// A log that runs.
struct Log<E: Env> {
    shared: Arc<Shared<E>>,
    files: LogFiles,
    is_complete: Rc<Cell<bool>>,
    orders: mpsc::UnboundedReceiver<Order>,
    waiting: VecDeque<Order>,
    /// Bytes of the files that are not written to any more.
    other_bytes: u64,
    /// Durable up to here.
    synced: u64,
    /// When the last sync began.
    synced_at: Mono,
    /// A sync in progress, while the file is written: up to where it makes the feed durable, and how it went.
    syncing: Option<oneshot::Receiver<(u64, io::Result<()>)>>,
    /// A write failed at that time and will be tried again.
    failed_at: Option<Mono>,
}

/// Starts a log whose reader stands where the file's next byte belongs.
pub fn start<E: Env>(
    shared: &Arc<Shared<E>>,
    files: LogFiles,
    reader: Reader,
    begin: Begin,
    ended: impl FnOnce(LogEnd) + 'static,
) -> LogHandle {
    let (orders, inbox) = mpsc::unbounded_channel();
    let is_complete = Rc::new(Cell::new(matches!(begin, Begin::Continue(_))));
    let position = reader.position().0;
    shared.state.log_taken.store(position, Ordering::SeqCst);
    let log = Log {
        shared: shared.clone(),
        files,
        is_complete: is_complete.clone(),
        orders: inbox,
        waiting: VecDeque::new(),
        other_bytes: 0,
        synced: position,
        synced_at: shared.env.now().mono,
        syncing: None,
        failed_at: None,
    };
    if is_complete.get() {
        log.open_gate();
        shared.persist.note_log_complete();
    }
    spawn_local(async move { ended(log.run(begin, reader).await) });
    LogHandle { orders, is_complete }
}

impl<E: Env> Log<E> {
    async fn run(mut self, begin: Begin, reader: Reader) -> LogEnd {
        let end = match self.serve(begin, reader).await {
            Ok(()) => LogEnd::Stopped,
            Err(error) => LogEnd::Failed(error),
        };
        self.shared.persist.tail.close();
        self.shared.state.set_throttle(throttle::LOG, false);
        self.shared.state.log_synced.store(0, Ordering::Release);
        self.shared.persist.status().is_log_complete = false;
        // Nothing holds replies any more but what is left of the log's promise.
        self.shared.hold_for_log(false);
        crate::replica::log_was_synced(&self.shared);
        end
    }

    /// `Err`: what is written to the file may be lost, whatever it reads back.
    async fn serve(&mut self, begin: Begin, reader: Reader) -> io::Result<()> {
        let env = self.shared.env.clone();
        let clock = Box::new(move || env.now().wall.0 / 1000);
        match begin {
            Begin::Continue(file) => {
                let (disk, files) = (self.shared.env.disk(), self.files.clone());
                let len = file.len();
                self.shared.persist.tail.begin(file, reader, clock);
                let total = self.blocking(move || files.total_bytes(&*disk)).await;
                self.other_bytes = total.saturating_sub(len);
                self.shared.persist.status().log_base_bytes = total;
                if self.policy() != Fsync::No {
                    // What a process left behind that was killed may not be durable yet.
                    self.begin_sync();
                }
            }
            Begin::Fresh { stream_db } => {
                let file = self.new_increment(stream_db, false).await?;
                self.shared.persist.tail.begin(file, reader, clock);
            }
        }
        loop {
            while let Ok(order) = self.orders.try_recv() {
                self.waiting.push_back(order);
            }
            if let Some(trouble) = self.shared.persist.tail.take_failure() {
                self.has_failed(trouble).await?;
            }
            if let Some(syncing) = &mut self.syncing
                && let Ok((at, result)) = syncing.try_recv()
            {
                self.has_synced(at, result).await?;
            }
            if self.carry_out().await? {
                return Ok(());
            }
            self.look();
            let is_idle = !self.write().await?;
            self.sync_if_due().await?;
            self.shared.persist.tail.set_direct(self.may_workers_write());
            if is_idle && self.waiting.is_empty() {
                self.wait().await?;
            }
        }
    }

    /// Workers write where no client has to wait for more than the kernel: a sync in progress may hold writes up.
    fn may_workers_write(&self) -> bool {
        self.is_complete.get()
            && self.policy() != Fsync::Always
            && self.syncing.is_none()
            && self.failed_at.is_none()
    }

    /// Runs what blocks, looking after the queue meanwhile.
    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let mut work = std::pin::pin!(self.shared.env.blocking(work));
        loop {
            tokio::select! {
                biased;
                result = &mut work => return result,
                () = tokio::time::sleep(LOOK) => self.look(),
            }
        }
    }

    /// Lets writes wait while the disk is behind.
    fn look(&self) {
        let behind = self.shared.feed.end().0.saturating_sub(self.taken());
        self.shared.state.set_throttle(throttle::LOG, behind > BEHIND_BYTES_MAX);
    }
    /// Up to where the file has the feed.
    fn taken(&self) -> u64 {
        self.shared.state.log_taken.load(Ordering::SeqCst)
    }

    /// Waits for bytes, for an order, or until something is due.
    async fn wait(&mut self) -> io::Result<()> {
        // Before the look: a write that this does not see rings.
        self.shared.persist.tail.await_write(self.policy() == Fsync::EverySecond);
        let (due, taken) = (self.due_in(), self.taken());
        if due.is_some() {
            self.shared.persist.tail.await_write(false);
        }
        let Log { shared, orders, waiting, syncing, .. } = self;
        tokio::select! {
            biased;
            (at, result) = end_of(syncing) => self.has_synced(at, result).await?,
            order = orders.recv() => match order {
                Some(order) => waiting.push_back(order),
                // The log has no owner any more.
                None => waiting.push_back(Order::Stop { at: taken, done: oneshot::channel().0 }),
            },
            () = shared.persist.tail.bell.notified() => {}
            () = tokio::time::sleep(due.unwrap_or(LONG)) => {}
        }
        Ok(())
    }

    /// Time until something is to be done that is not asked for.
    fn due_in(&self) -> Option<Duration> {
        let now = self.shared.env.now().mono;
        let until = |at: Mono| SECOND.saturating_sub(now.since(at)).max(Duration::from_millis(1));
        let is_dirty = self.synced < self.taken() && self.policy() != Fsync::No;
        match self.failed_at {
            Some(at) => Some(until(at)),
            None if is_dirty && self.syncing.is_none() => Some(until(self.synced_at)),
            None => None,
        }
    }

    fn policy(&self) -> Fsync {
        self.shared.settings().appendfsync
    }

    /// Writes what has come, up to the next order's offset. Returns whether there was anything to write.
    pub(super) async fn write(&mut self) -> io::Result<bool> {
        let now = self.shared.env.now().mono;
        let before = self.taken();
        if self.shared.feed.end().0 == before || self.failed_at.is_some_and(|at| now.since(at) < SECOND) {
            return Ok(false);
        }
        let is_always = self.policy() == Fsync::Always;
        let is_awaited = is_always && self.is_complete.get() && self.failed_at.is_none();
        let shared = self.shared.clone();
        let write =
            move || if is_awaited { sync_writes(&shared) } else { shared.persist.tail.write(is_always) };
        match self.blocking(write).await {
            Ok(taken) => {
                let taken = taken.expect("a log that runs has a file");
                if self.failed_at.take().is_some() {
                    tracing::warn!("AOF write error looks solved. The server can write again.");
                    self.set_failing(false);
                    self.shared.hold_for_log(self.is_complete.get());
                }
                if is_always {
                    (self.synced, self.synced_at) = (taken, self.shared.env.now().mono);
                }
                self.shared.log_took(taken);
                self.tell_size();
                if is_always && self.is_complete.get() {
                    self.open_gate();
                }
                Ok(taken > before)
            }
            Err(trouble) => {
                self.has_failed(trouble).await?;
                Ok(false)
            }
        }
    }

    fn tell_base(&self, total: u64) {
        let mut status = self.shared.persist.status();
        (status.log_bytes, status.log_base_bytes) = (total, total);
    }
    fn tell_size(&self) {
        if let Some((_, len)) = self.shared.persist.tail.position() {
            self.shared.persist.status().log_bytes = self.other_bytes + len;
        }
    }

    /// A write was not made. `Err`: none will be.
    async fn has_failed(&mut self, trouble: Trouble) -> io::Result<()> {
        match trouble {
            Trouble::Again(error) => {
                tracing::warn!("Error writing to the AOF file: {error}");
                self.give_up_if_always("write", &error).await;
                self.failed_at = Some(self.shared.env.now().mono);
                self.set_failing(true);
                // As by Redis: writes are refused from now on, and those that were carried out are answered.
                self.shared.hold_for_log(false);
                Ok(())
            }
            Trouble::Lost(error) => {
                self.give_up_if_always("fsync", &error).await;
                Err(error)
            }
        }
    }

    /// A node that promised durability and cannot keep it ends, as Redis does.
    async fn give_up_if_always(&self, what: &str, error: &io::Error) {
        if self.policy() == Fsync::Always {
            tracing::error!(
                "Can't recover from AOF {what} error when the AOF fsync policy is 'always': {error}. Exiting..."
            );
            self.shared.env.exit(1);
            // A simulated node ends a moment later. No reply may leave meanwhile.
            std::future::pending().await
        }
    }

    fn set_failing(&self, is_failing: bool) {
        self.shared.state.is_log_failing.store(is_failing, Ordering::Relaxed);
        self.shared.persist.status().is_log_ok = !is_failing;
    }

    /// Says how far the log is durable, and lets the replies go that waited for it.
    fn open_gate(&self) {
        tell_synced(&self.shared, self.synced, self.failed_at.is_none());
        if self.policy() == Fsync::Always {
            crate::replica::confirm::confirm(&self.shared, None);
        }
    }

    async fn sync_if_due(&mut self) -> io::Result<()> {
        if self.syncing.is_some() || self.synced == self.taken() {
            return Ok(());
        }
        let now = self.shared.env.now().mono;
        match self.policy() {
            Fsync::Always => self.sync().await,
            Fsync::EverySecond if now.since(self.synced_at) >= SECOND => {
                self.begin_sync();
                Ok(())
            }
            Fsync::EverySecond | Fsync::No => Ok(()),
        }
    }

    /// Syncs what is written by now, while others go on writing.
    fn begin_sync(&mut self) {
        self.shared.persist.tail.set_direct(false);
        let (done, answer) = oneshot::channel();
        let shared = self.shared.clone();
        spawn_local(async move {
            let shared_ = shared.clone();
            let began = shared.env.now().mono;
            let result = shared.env.blocking(move || shared_.persist.tail.sync()).await;
            let took_us = shared.env.now().mono.since(began).as_micros() as u64;
            shared.persist.note_sync(took_us);
            let _ = done.send(result);
        });
        self.syncing = Some(answer);
        self.synced_at = self.shared.env.now().mono;
    }

    async fn has_synced(&mut self, at: u64, result: io::Result<()>) -> io::Result<()> {
        self.syncing = None;
        if let Err(error) = result {
            self.give_up_if_always("fsync", &error).await;
            return Err(error);
        }
        self.synced = at;
        self.tell_size();
        if self.is_complete.get() {
            self.open_gate();
        }
        Ok(())
    }

    /// Returns when all that is written by now is durable. What comes meanwhile is written as well.
    pub(super) async fn sync(&mut self) -> io::Result<()> {
        let until = self.taken();
        while self.synced < until {
            if self.syncing.is_none() {
                self.begin_sync();
            }
            let Log { shared, syncing, .. } = self;
            tokio::select! {
                biased;
                (at, result) = end_of(syncing) => self.has_synced(at, result).await?,
                () = shared.persist.tail.bell.notified() => drop(self.write().await?),
            }
        }
        Ok(())
    }

    /// Carries out the orders whose time has come. Returns whether the log ends.
    async fn carry_out(&mut self) -> io::Result<bool> {
        while let Some(order) = self.waiting.front() {
            let is_behind = order_at(order).is_some_and(|at| self.taken() < at);
            // While writing fails, no client is left waiting for the disk to come back.
            if is_behind && self.failed_at.is_none() {
                return Ok(false);
            }
            let order = self.waiting.pop_front().expect("just seen");
            let failing = || io::Error::other("the append only file cannot be written");
            match order {
                Order::Look => {
                    if self.is_complete.get() {
                        self.open_gate();
                    }
                }
                Order::Sync { done, .. } if is_behind => drop(done.send(Err(failing()))),
                Order::Sync { done, .. } => {
                    self.sync().await?;
                    let _ = done.send(Ok(()));
                }
                Order::Stop { done, .. } => {
                    let result = if is_behind { Err(failing()) } else { self.sync().await };
                    let _ = done.send(result);
                    return Ok(true);
                }
                Order::Switch { done, .. } if is_behind => {
                    self.shared.persist.tail.end_at(u64::MAX);
                    let _ = done.send(Err(failing()));
                }
                Order::Switch { stream_db, done, .. } => {
                    self.sync().await?;
                    let result = self.switch(stream_db).await;
                    let _ = done.send(result);
                }
                Order::InstallBase { base, done } => {
                    let result = self.install(base).await;
                    let _ = done.send(result);
                }
            }
        }
        Ok(false)
    }

    /// Goes on in a new increment. `Err`: the old one goes on.
    pub(super) async fn switch(&mut self, stream_db: Option<u16>) -> io::Result<()> {
        let file = self.new_increment(stream_db, true).await;
        let tail = &self.shared.persist.tail;
        match file {
            Ok(file) => {
                self.other_bytes += tail.switch(file).map_or(0, |old| old.len());
                Ok(())
            }
            Err(error) => {
                tail.end_at(u64::MAX);
                Err(error)
            }
        }
    }

    async fn new_increment(
        &mut self,
        stream_db: Option<u16>,
        is_saved: bool,
    ) -> io::Result<Box<dyn DiskFile>> {
        let (disk, mut files) = (self.shared.env.disk(), self.files.clone());
        let work = move || -> io::Result<_> {
            let file = files.create_increment_in(&*disk, stream_db)?;
            if is_saved {
                files.save(&*disk)?;
            }
            Ok((file, files))
        };
        let (file, files) = self.blocking(work).await?;
        self.files = files;
        Ok(file)
    }

    async fn install(&mut self, base: NewBase) -> io::Result<()> {
        // The increment must be whole before the set says that it is.
        self.sync().await?;
        self.shared.persist.tail.set_direct(self.may_workers_write());
        let (disk, mut files) = (self.shared.env.disk(), self.files.clone());
        let work = move || -> io::Result<_> {
            let current = files.manifest.increments.last().expect("a log that runs has an increment").seq;
            base.install(&mut files, &*disk, current)?;
            let total = files.total_bytes(&*disk);
            Ok((files, total))
        };
        let (files, total) = self.blocking(work).await?;
        self.files = files;
        self.other_bytes =
            total.saturating_sub(self.shared.persist.tail.position().map_or(0, |(_, len)| len));
        self.tell_base(total);
        self.is_complete.set(true);
        self.set_failing(false);
        self.open_gate();
        // Replies that did not wait for the file left in batches that are over now: it gets what they say.
        self.shared.engine.keyspace.gate().settle();
        // What comes later is written in its turn. On a slow disk there is always more.
        let until = self.shared.feed.end().0;
        while self.taken() < until && self.write().await? {}
        self.shared.persist.note_log_complete();
        Ok(())
    }
}

/// The end of a sync, if one is in progress; else never.
async fn end_of(syncing: &mut Option<oneshot::Receiver<(u64, io::Result<()>)>>) -> (u64, io::Result<()>) {
    match syncing {
        Some(syncing) => syncing.await.expect("the disk's work ends with an answer"),
        None => std::future::pending().await,
    }
}

fn order_at(order: &Order) -> Option<u64> {
    match order {
        Order::Switch { at, .. } | Order::Sync { at, .. } | Order::Stop { at, .. } => Some(*at),
        Order::InstallBase { .. } | Order::Look => None,
    }
}

impl LogTail {
    /// A worker has replies whose writes stand before `until` in the feed: has them written, now or soon.
    pub fn commit<E: Env>(&self, shared: &Shared<E>, until: u64) {
        if shared.state.log_taken.load(Ordering::Acquire) >= until {
            return;
        }
        match self.write_directly() {
            Some(Ok(taken)) if taken >= until => {
                shared.log_took(taken);
                if !self.is_write_awaited.load(Ordering::SeqCst) {
                    return;
                }
            }
            Some(Ok(taken)) => shared.log_took(taken),
            Some(Err(trouble)) => {
                self.set_direct(false);
                *self.failure() = Some(trouble);
            }
            None => {}
        }
        self.ring();
    }
}
