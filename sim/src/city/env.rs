//! A node's world inside turmoil.

use backup::store::Store;
use node::Env;
use node::env::ThreadMain;
use node::env::anchor::Anchor;
use node::env::store::{Access, Opened};
use proto::{Mono, Now, WallMs};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use storage::{Disk, MemDisk, Scale};
use turmoil::net::{TcpListener, TcpStream};

/// One host's. Clones share it; it survives the host's crashes, as a machine does.
#[derive(Clone)]
pub struct SimEnv {
    inner: Arc<Inner>,
}

struct Inner {
    disk: MemDisk,
    /// That of `cold-dir`, and the longest time of a read or a write there, in ms.
    flash: MemDisk,
    flash_ms_max: AtomicU64,
    entropy: Mutex<u64>,
    /// How much faster the monotonic clock runs than the simulation's, in millionths.
    drift_ppm: i64,
    /// What the wall clock shows besides, in ms.
    skew_ms: AtomicI64,
    /// The same for a jump that ends with the process. `None`: the process has not started.
    jump_ms: Mutex<Option<i64>>,
    anchor: Anchor,
    /// Code of [`Env::exit`] plus one; 0: it was not called.
    exited: AtomicI64,
    lives: AtomicU64,
    boots: AtomicU64,
    moves: AtomicU64,
    /// Longest time of one piece of work on the disk, in ms.
    disk_ms_max: AtomicU64,
    /// Longest time of one piece of long work, in ms; 0: none takes any.
    busy_ms_max: AtomicU64,
    /// A rule that the node lacks.
    mutation: OnceLock<&'static str>,
    /// Set for the workload of everything, which also meets the side threads of workers.
    scale: OnceLock<Scale>,
    /// Of a backup.
    store: OnceLock<Arc<dyn Store>>,
}

impl SimEnv {
    /// Takes a rule out.
    pub fn without(self, rule: Option<&'static str>) -> SimEnv {
        rule.into_iter().for_each(|rule| self.inner.mutation.set(rule).expect("once"));
        self
    }
    /// Sets the system's clock forward, or back.
    pub(crate) fn shift_clock(&self, ms: i64) {
        self.inner.skew_ms.fetch_add(ms, Ordering::Relaxed);
    }
    /// Sets the clock of a running process so far from the right time. The next process starts with the right one.
    pub(crate) fn jump_clock(&self, ms: i64) {
        if let Some(jump_ms) = &mut *proto::lock(&self.inner.jump_ms) {
            *jump_ms = ms;
        }
    }
    pub(crate) fn set_store(&self, store: Arc<dyn Store>) {
        self.inner.store.get_or_init(|| store);
    }
    /// Shrinks the node's thresholds, and lets its long commands leave their workers.
    pub fn at_scale(self, scale: Option<Scale>) -> SimEnv {
        scale.into_iter().for_each(|scale| self.inner.scale.set(scale).expect("once"));
        self
    }
    pub fn new(seed: u64, drift_ppm: i64, skew_ms: i64) -> SimEnv {
        SimEnv::on_disk(MemDisk::new(), seed, drift_ppm, skew_ms)
    }
    /// As [`SimEnv::new`], for a process whose data folder is this disk.
    pub fn on_disk(disk: MemDisk, seed: u64, drift_ppm: i64, skew_ms: i64) -> SimEnv {
        let inner = Inner {
            disk,
            flash: MemDisk::new(),
            flash_ms_max: AtomicU64::new(1),
            entropy: Mutex::new(seed | 1),
            drift_ppm,
            skew_ms: AtomicI64::new(skew_ms),
            jump_ms: Mutex::default(),
            anchor: Anchor::default(),
            exited: AtomicI64::new(0),
            lives: AtomicU64::new(0),
            boots: AtomicU64::new(0),
            moves: AtomicU64::new(0),
            disk_ms_max: AtomicU64::new(1),
            busy_ms_max: AtomicU64::new(0),
            mutation: OnceLock::new(),
            scale: OnceLock::new(),
            store: OnceLock::new(),
        };
        SimEnv { inner: Arc::new(inner) }
    }
    /// The machine starts again, and its disks have lost some of what was not synced.
    pub(crate) fn cut_power(&self, seed: u64, flash_seed: u64) {
        self.inner.disk.crash(seed);
        self.inner.flash.crash(flash_seed);
        self.inner.boots.fetch_add(1, Ordering::Relaxed);
    }
    pub fn mem_disk(&self) -> &MemDisk {
        &self.inner.disk
    }
    pub fn flash_disk(&self) -> &MemDisk {
        &self.inner.flash
    }
    /// From now on a read or a write of `cold-dir` takes 1 to `ms` milliseconds.
    pub fn set_flash_ms_max(&self, ms: u64) {
        self.inner.flash_ms_max.store(ms, Ordering::Relaxed);
    }
    /// The code that the node ended with since the last look.
    pub fn take_exit(&self) -> Option<i32> {
        match self.inner.exited.swap(0, Ordering::Relaxed) {
            0 => None,
            code => Some((code - 1) as i32),
        }
    }
    /// How many connections have gone from one worker to another.
    pub fn moves(&self) -> u64 {
        self.inner.moves.load(Ordering::Relaxed)
    }
    /// From now on work on the disk takes 1 to `ms` milliseconds.
    pub fn set_disk_ms_max(&self, ms: u64) {
        self.inner.disk_ms_max.store(ms, Ordering::Relaxed);
    }
    /// From now on some pieces of long work take up to `ms` milliseconds.
    pub fn set_busy_ms_max(&self, ms: u64) {
        self.inner.busy_ms_max.store(ms, Ordering::Relaxed);
    }
    /// A new life of the node begins.
    pub fn begin(&self) {
        self.inner.lives.fetch_add(1, Ordering::Relaxed);
        self.inner.exited.store(0, Ordering::Relaxed);
        *proto::lock(&self.inner.jump_ms) = None;
    }
}

impl Env for SimEnv {
    type Stream = TcpStream;
    type Socket = TcpStream;
    type Listener = TcpListener;

    async fn listen(&self, _host: &str, port: u16) -> io::Result<TcpListener> {
        TcpListener::bind(("0.0.0.0", port)).await
    }
    async fn accept(&self, on: &TcpListener) -> io::Result<(TcpStream, SocketAddr, SocketAddr)> {
        let (stream, peer) = on.accept().await?;
        let own = stream.local_addr()?;
        Ok((stream, peer, own))
    }
    fn adopt(&self, socket: TcpStream) -> io::Result<TcpStream> {
        Ok(socket)
    }
    fn release(&self, stream: TcpStream) -> io::Result<TcpStream> {
        self.inner.moves.fetch_add(1, Ordering::Relaxed);
        Ok(stream)
    }
    async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let ip: IpAddr = host.parse().map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
        TcpStream::connect((ip, port)).await
    }
    fn local_addr(&self, stream: &TcpStream) -> Option<SocketAddr> {
        stream.local_addr().ok()
    }

    fn now(&self) -> Now {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default().as_micros() as i64;
        let drifted = elapsed + elapsed / 1000 * self.inner.drift_ppm / 1000;
        let since_epoch = turmoil::since_epoch().unwrap_or_default().as_millis() as i64;
        // An origin of an hour, so that subtracting intervals never meets zero.
        let mono_us = 3_600_000_000 + drifted;
        let system = since_epoch
            + self.inner.skew_ms.load(Ordering::Relaxed)
            + proto::lock(&self.inner.jump_ms).unwrap_or(0);
        Now {
            mono: Mono(mono_us as u64),
            wall: WallMs(system + self.inner.anchor.correction_ms(system - mono_us / 1000)),
        }
    }
    fn has_started(&self) {
        *proto::lock(&self.inner.jump_ms) = Some(0);
    }
    fn anchor(&self) -> Option<&Anchor> {
        Some(&self.inner.anchor)
    }
    fn rand(&self) -> u64 {
        let mut state = self.inner.entropy.lock().expect("no panic while it is held");
        *state ^= *state >> 12;
        *state ^= *state << 25;
        *state ^= *state >> 27;
        state.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
    fn spawn_thread(&self, _name: &str, main: ThreadMain) {
        tokio::task::spawn_local(main());
    }
    fn moves_long_commands(&self) -> bool {
        self.inner.scale.get().is_some()
    }
    fn scale(&self) -> Scale {
        self.inner.scale.get().copied().unwrap_or_default()
    }
    async fn end_job(&self) {
        // One in eight lasts so long that a failover or a slot move may fall into it.
        let ms_max = if self.rand().is_multiple_of(8) { 400 } else { 10 };
        tokio::time::sleep(Duration::from_millis(self.rand() % ms_max)).await;
    }
    async fn end_piece(&self) {
        /// Of so many pieces one is long. Choice: a replica that is busy for a third of the time.
        const LONG_ONES: u64 = 64;
        match self.inner.busy_ms_max.load(Ordering::Relaxed) {
            0 => tokio::task::yield_now().await,
            _ if !self.rand().is_multiple_of(LONG_ONES) => tokio::task::yield_now().await,
            max => tokio::time::sleep(Duration::from_millis(1 + self.rand() % max)).await,
        }
    }
    /// Of two workers each has two fifths of a core and queues for one as long: they gather, find that it did not help, and
    /// after some time try again. For two seconds in five they take no time, so the load is low.
    fn busy_us(&self) -> u64 {
        const CYCLE_US: u64 = 5_000_000;
        const BUSY_US: u64 = 3_000_000;
        let now_us = self.now().mono.0;
        (now_us / CYCLE_US * BUSY_US + (now_us % CYCLE_US).min(BUSY_US)) / 5 * 2
    }
    fn waited_us(&self) -> u64 {
        self.busy_us()
    }
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.inner.disk.clone())
    }
    fn disk_of(&self, folder: &str) -> Arc<dyn Disk> {
        if folder == super::flash::FOLDER { Arc::new(self.inner.flash.clone()) } else { self.disk() }
    }
    fn open_store(&self, _access: &Access) -> Result<Opened, String> {
        Ok((self.inner.store.get().ok_or("this run has no store")?.clone(), Default::default()))
    }
    async fn store_delay(&self) {
        let ms_max = if self.rand().is_multiple_of(50) { 600 } else { 20 };
        tokio::time::sleep(Duration::from_millis(self.rand() % ms_max)).await;
    }
    async fn flash_delay(&self) {
        let ms = 1 + self.rand() % self.inner.flash_ms_max.load(Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        // A disk takes its time; others go on meanwhile. What it has begun it finishes, though nobody may wait any more.
        let ms = match self.inner.disk_ms_max.load(Ordering::Relaxed) {
            1 => 1,
            max => 1 + self.rand() % max,
        };
        let (done, answer) = tokio::sync::oneshot::channel();
        tokio::task::spawn_local(async move {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            let _ = done.send(work());
        });
        answer.await.expect("the disk's work ends with the node's runtime")
    }
    fn stall(&self, _time: Duration) {}
    fn ticks(&self) -> fn() -> u64 {
        || 0
    }
    /// The allocator is the process's and knows of other runs in it: a run that looked would not repeat.
    fn is_memory_sparse(&self) -> bool {
        false
    }
    fn allocator(&self) -> Option<(&'static str, node::env::allocator::Memory)> {
        None
    }
    fn boot_id(&self) -> Option<String> {
        Some(self.inner.boots.load(Ordering::Relaxed).to_string())
    }
    fn lacks_rule(&self, rule: &str) -> bool {
        self.inner.mutation.get() == Some(&rule)
    }
    fn exit(&self, code: i32) {
        self.inner.exited.store(code as i64 + 1, Ordering::Relaxed);
    }
}
