//! Time, randomness, network, threads and disk reach the node through this trait alone; the real node and the simulation
//! implement it.
//!
//! Invariant: nothing else in the node names a socket type, a clock, a random source or a file system.

pub mod allocator;
#[doc(hidden)]
pub mod anchor;
mod job_places;
pub(crate) mod job_threads;
pub mod open_files;
pub(crate) mod pool;
pub mod process_title;
pub mod rewritten;
#[doc(hidden)]
pub mod shared_stream;
mod silence;
pub mod socket;
#[doc(hidden)]
pub mod store;
mod supervisor;
pub(crate) mod task;
pub mod threads;

use crate::config::bytes::to_path;
use crate::os;
use crate::tls::{Acceptor, Connector, Stamp, Tls, TlsSettings};
use bytes::BufMut;
use proto::{Mono, Now, WallMs};
use shared_stream::{SharedStream, SharedTcp, SharedTls};
use socket::{Listener, Socket, Stream};
use std::ffi::{OsStr, OsString};
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use storage::{Disk, RealDisk};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, Interest};

/// A thread's work, made on the thread itself, so that it need not be `Send`.
pub type ThreadMain = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// Whether something has arrived on a connection that its owner has not read.
pub type HasArrived = Box<dyn Fn() -> bool + Send + Sync>;

/// The world around a node.
pub trait Env: Clone + Send + Sync + 'static {
    /// A connection, bound to the thread that uses it.
    type Stream: AsyncRead + AsyncWrite + Unpin + 'static;
    /// A connection on its way to the thread that will use it.
    type Socket: Send + 'static;
    type Listener: 'static;

    fn listen(&self, host: &str, port: u16) -> impl Future<Output = io::Result<Self::Listener>>;
    /// The next connection: it, the peer's address and our own.
    fn accept(
        &self,
        on: &Self::Listener,
    ) -> impl Future<Output = io::Result<(Self::Socket, SocketAddr, SocketAddr)>>;
    /// Has the kernel look whether the other side of a silent connection is still there, after so many seconds.
    fn keep_alive(&self, _socket: &Self::Socket, _seconds: u32) {}
    /// When this connection is closed, what the peer has not taken by then is dropped.
    fn drop_unsent(&self, _stream: &Self::Stream) {}
    /// Has the kernel probe this connection while it is silent, so that [`Env::is_cut`] knows the answer after `silence`.
    #[doc(hidden)]
    fn probe_when_silent(&self, _stream: &Self::Stream, _silence: Duration) {}
    /// Whether the peer's kernel has acknowledged nothing for so long, although it was asked again. A slow program does not cause that.
    #[doc(hidden)]
    fn is_cut(&self, _stream: &Self::Stream, _silence: Duration) -> bool {
        false
    }
    /// Listens at a path of this machine; see [`socket::listen_at`].
    fn listen_unix(&self, _path: &str, _mode: u32) -> io::Result<Self::Listener> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// As [`Env::listen_unix`], with a socket that belongs to this group. Empty: to that of the process.
    fn listen_unix_for(&self, path: &str, mode: u32, group: &str) -> io::Result<Self::Listener> {
        if group.is_empty() { self.listen_unix(path, mode) } else { Err(io::ErrorKind::Unsupported.into()) }
    }
    /// Binds a connection to this thread.
    fn adopt(&self, socket: Self::Socket) -> io::Result<Self::Stream>;
    /// Frees a connection from this thread. None of TLS, which has state of its own.
    fn release(&self, stream: Self::Stream) -> io::Result<Self::Socket>;
    fn connect(&self, host: &str, port: u16) -> impl Future<Output = io::Result<Self::Stream>>;
    /// All addresses of a host. Without a name service only an address has one.
    fn resolve(&self, host: &str) -> impl Future<Output = io::Result<Vec<std::net::IpAddr>>> {
        std::future::ready(host.parse().map(|ip| vec![ip]).map_err(|_| io::ErrorKind::NotFound.into()))
    }
    /// As [`Env::connect`], from an address of ours; empty: from any.
    fn connect_from(
        &self,
        _own: &str,
        host: &str,
        port: u16,
    ) -> impl Future<Output = io::Result<Self::Stream>> {
        self.connect(host, port)
    }
    fn local_addr(&self, stream: &Self::Stream) -> Option<SocketAddr>;
    /// Reads once, at most `max` bytes, to the end of `buf`. 0: the peer is gone.
    fn poll_read(
        stream: &mut Self::Stream,
        cx: &mut Context<'_>,
        buf: &mut Vec<u8>,
        max: usize,
    ) -> Poll<io::Result<usize>> {
        buf.reserve(max);
        tokio_util::io::poll_read_buf(Pin::new(stream), cx, &mut buf.limit(max))
    }
    /// Whether it is known without reading that [`Env::poll_read`] would have to wait; then `cx` is woken as it would be.
    fn is_drained(_stream: &Self::Stream, _cx: &mut Context<'_>) -> bool {
        false
    }
    /// Writes once; who has to wait comes again with the same bytes.
    fn poll_write(stream: &mut Self::Stream, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(stream).poll_write(cx, bytes)
    }
    /// As [`Env::poll_write`], of pieces that follow each other. The first is not empty.
    fn poll_write_pieces(
        stream: &mut Self::Stream,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Self::poll_write(stream, cx, &pieces[0])
    }
    /// Writes to a connection from any thread, beside its owner, and never blocks. `None`: this kind does not allow that.
    fn second_sender(&self, _stream: &Self::Stream) -> Option<Box<dyn io::Write + Send>> {
        None
    }
    /// Tells from any thread whether something has arrived on a connection that its owner has not read. `None`: not for this kind.
    fn arrivals_of(&self, _stream: &Self::Stream) -> Option<HasArrived> {
        None
    }
    /// Takes a connection out of this thread's event loop, so that threads can use it in turn. `Err`: this kind does not allow that.
    #[doc(hidden)]
    fn share(&self, stream: Self::Stream) -> Result<Box<dyn SharedStream>, Self::Stream> {
        Err(stream)
    }
    /// Reads certificates and keys. `Err`: the line for the log.
    fn load_tls(&self, _settings: &TlsSettings) -> Result<Tls, String> {
        Err("TLS is not supported here".into())
    }
    /// The state of the files that [`Env::load_tls`] would read.
    fn tls_stamp(&self, _settings: &TlsSettings) -> Stamp {
        Stamp::default()
    }
    /// Finishes the TLS handshake, if there is one. True: the peer has shown a trusted certificate.
    fn is_peer_certified(&self, _stream: &mut Self::Stream) -> impl Future<Output = io::Result<bool>> {
        std::future::ready(Ok(false))
    }
    /// That certificate, after [`Env::is_peer_certified`].
    fn peer_certificate<'s>(&self, _stream: &'s Self::Stream) -> Option<&'s [u8]> {
        None
    }
    /// What the peer of an accepted connection sends first is a TLS handshake.
    fn secure_accepted(&self, _socket: Self::Socket, _with: &Acceptor) -> io::Result<Self::Socket> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Waits for the first byte of an accepted connection, without taking it. True: it begins a TLS handshake. `None`: not known.
    #[doc(hidden)]
    fn begins_with_tls(&self, _stream: &Self::Stream) -> impl Future<Output = Option<bool>> {
        std::future::ready(None)
    }
    /// Puts TLS on a connection of ours; on return the handshake is over.
    fn secure_connected(
        &self,
        _stream: Self::Stream,
        _with: &Connector,
        _host: &str,
    ) -> impl Future<Output = io::Result<Self::Stream>> {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }
    /// Whether a connection speaks TLS.
    fn is_secure(&self, _stream: &Self::Stream) -> bool {
        false
    }

    fn now(&self) -> Now;
    /// What corrects the wall clock of [`Env::now`]. `None`: that is always the system's.
    #[doc(hidden)]
    fn anchor(&self) -> Option<&anchor::Anchor> {
        None
    }
    /// How long a task sleeps that works once in each `period`. Tasks whose periods are multiples of each other may so wake together.
    fn until_next(&self, period: Duration) -> Duration {
        period
    }
    /// The only source of entropy.
    fn rand(&self) -> u64;
    /// Runs `main` on a thread of its own; in simulation as a task of this one. While the system refuses the thread, a task of the
    /// caller's thread asks again.
    fn spawn_thread(&self, name: &str, main: ThreadMain);
    /// As [`Env::spawn_thread`], for a caller that cannot wait.
    fn try_spawn_thread(&self, name: &str, main: ThreadMain) -> Result<(), threads::Refused> {
        self.spawn_thread(name, main);
        Ok(())
    }
    /// As [`Env::try_spawn_thread`], for a `main` that uses no sockets.
    fn try_spawn_plain_thread(&self, name: &str, main: ThreadMain) -> Result<(), threads::Refused> {
        self.try_spawn_thread(name, main)
    }
    /// How many of so many clients have room beside what else the node opens. The limit of open files is raised for them.
    fn fit_clients(&self, clients: u64, _needs: open_files::Needs) -> u64 {
        clients
    }
    /// A thread has done a piece of long work. In simulation the others have their turn, and the work takes its time.
    fn end_piece(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
    /// A query of a graph has run on another thread. In simulation it takes its time now, before its result is used.
    fn end_job(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
    /// Whether long commands may run on threads of their own: not where all that a node does has one order.
    fn has_side_threads(&self) -> bool {
        false
    }
    /// Whether workers hand long commands to [`Env::spawn_thread`]. They never wait for those, so a simulation may say yes.
    fn moves_long_commands(&self) -> bool {
        self.has_side_threads()
    }
    /// How far the thresholds between small and large values are shrunk. Only a simulation shrinks them.
    fn scale(&self) -> storage::Scale {
        storage::Scale::FULL
    }
    /// This thread serves clients: when it wakes it wants the processor soon, and seldom for long.
    fn step_forward(&self) {}
    /// Lets threads that serve clients go before this one, which works in the background.
    fn step_back(&self) {}
    /// Time that this thread has had the processor, in us.
    fn busy_us(&self) -> u64 {
        self.now().mono.0
    }
    /// Time for which this thread has queued for a processor, in us; 0 where that is not known.
    fn waited_us(&self) -> u64 {
        0
    }
    /// Time that the machine's host has kept a processor of it from running, on average over all of them, in us; 0 where
    /// that is not known.
    fn taken_us(&self) -> u64 {
        0
    }
    /// How often this thread's event loop has waited for events, and how long it was busy in between, in us.
    fn event_loop_counts(&self) -> (u64, u64) {
        (0, 0)
    }
    /// Time that all threads of the process have had processors, in us.
    fn all_busy_us(&self) -> u64 {
        self.now().mono.0
    }
    fn disk(&self) -> Arc<dyn Disk>;
    /// The disk of a folder that does not belong to the data folder.
    fn disk_of(&self, _folder: &str) -> Arc<dyn Disk> {
        self.disk()
    }
    /// The place of a backup. It may block, and asks no other machine.
    #[doc(hidden)]
    fn open_store(&self, _access: &store::Access) -> Result<store::Opened, String> {
        Err("Backups are not supported here".into())
    }
    /// Comes before each call of such a store. In simulation this is the time that it takes.
    #[doc(hidden)]
    fn store_delay(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
    /// Comes before a read or a write of `cold-dir`. In simulation this is the time that the disk takes.
    fn flash_delay(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
    /// Whether a [`storage::disk::Ring`] can be made.
    fn has_io_uring(&self) -> bool {
        false
    }
    /// Runs what may block (the disk) where it holds up no client.
    fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T>;
    /// Holds up this thread: a worker's rest, DEBUG SLEEP.
    fn stall(&self, time: Duration);
    /// A counter for measuring commands; constant in simulation.
    fn ticks(&self) -> fn() -> u64;
    /// Whether so much of the allocator's memory is free here and there that compacting it pays.
    fn is_memory_sparse(&self) -> bool;
    /// Bytes of memory that the process's container or service may use, if that is limited.
    fn memory_limit(&self) -> Option<u64> {
        None
    }
    /// A text that is another one after each start of the machine, if the system has one.
    #[doc(hidden)]
    fn boot_id(&self) -> Option<String> {
        None
    }
    /// Which allocator this is, and what it counts; `None` where it is not the process's own.
    fn allocator(&self) -> Option<(&'static str, allocator::Memory)>;
    /// Makes the allocator give back what it keeps for later.
    fn purge_allocator(&self) {}
    /// From now on the allocator does so by itself whenever so many bytes were freed. `usize::MAX`: it takes its time.
    #[doc(hidden)]
    fn limit_freed_memory(&self, _bytes: usize) {}
    /// The node has started: tells the service manager.
    fn has_started(&self) {}
    /// Gives the process a title, which `make` makes of the name it was started by; `None`: none.
    fn set_title(&self, _make: &dyn Fn(&str) -> Option<String>) {}
    /// Simulation takes a rule of `docs/protocol.md` out, to see that this is noticed.
    #[inline]
    fn lacks_rule(&self, _rule: &str) -> bool {
        false
    }
    /// Ends the process, or in simulation the node.
    fn exit(&self, code: i32);
}

/// The machine that the process runs on.
#[derive(Clone)]
pub struct Real {
    disk: Arc<dyn Disk>,
    /// Removed when the process ends in order; empty: none.
    pid_file: Arc<str>,
    /// A Unix socket, which goes with the process as well.
    unix_path: Arc<OnceLock<String>>,
    allocator: Option<&'static str>,
    /// Connections that may wait to be accepted.
    backlog: i32,
    wall: Arc<WallClock>,
    title: Option<Arc<Title>>,
    /// Where the service manager listens.
    supervisor: Option<Arc<OsStr>>,
}

/// Where the process's title stands.
struct Title {
    /// By which the process was started.
    program: String,
    place: Mutex<process_title::Place>,
}

/// How far the wall clock is ahead of the monotonic one. Looked at every ten milliseconds: a clock is read for each batch of
/// commands, and a second one would cost a lone command one part in a hundred.
#[derive(Default)]
struct WallClock {
    ahead_us: AtomicI64,
    /// When it was looked at, on the monotonic clock; 0: never.
    looked_us: AtomicI64,
    anchor: anchor::Anchor,
}

impl WallClock {
    /// `wall_us`: reads the wall clock.
    fn ahead_us(&self, mono_us: i64, wall_us: impl FnOnce() -> i64) -> i64 {
        const VALID_US: i64 = 10_000;
        let looked = self.looked_us.load(Ordering::Acquire);
        if looked != 0 && (0..VALID_US).contains(&(mono_us - looked)) {
            return self.ahead_us.load(Ordering::Relaxed);
        }
        let system = wall_us() - mono_us;
        let ahead = system + 1000 * self.anchor.correction_ms(system / 1000);
        self.ahead_us.store(ahead, Ordering::Relaxed);
        self.looked_us.store(mono_us.max(1), Ordering::Release);
        ahead
    }
}

impl Real {
    /// `disk`: the data directory.
    pub fn new(disk: Arc<dyn Disk>) -> Real {
        Real {
            disk,
            pid_file: "".into(),
            unix_path: Arc::default(),
            allocator: None,
            backlog: 511,
            wall: Arc::default(),
            title: None,
            supervisor: None,
        }
    }
    /// As well with a file that holds the process's id and goes with it.
    pub fn with_pid_file(self, path: &str) -> Real {
        Real { pid_file: path.into(), ..self }
    }
    /// As well with [`allocator::Jemalloc`] as the process's allocator.
    pub fn with_jemalloc(self) -> Real {
        Real { allocator: Some("jemalloc-5.3.1"), ..self }
    }
    /// As well with another number of connections that may wait to be accepted.
    pub fn with_backlog(self, backlog: i32) -> Real {
        Real { backlog, ..self }
    }
    /// As well with a title that may be set. `program`: by which the process was started.
    pub fn with_title(self, program: String, place: Option<process_title::Place>) -> Real {
        let title = place.map(|place| Arc::new(Title { program, place: Mutex::new(place) }));
        Real { title, ..self }
    }
    /// As well with a service manager that is told when the node is ready and when it ends. `socket`: `NOTIFY_SOCKET`.
    pub fn with_supervisor(self, socket: Option<OsString>) -> Real {
        Real { supervisor: socket.map(Arc::from), ..self }
    }
    fn tell_supervisor(&self, state: &str) {
        if let Some(socket) = &self.supervisor
            && let Err(error) = supervisor::tell(socket, state)
        {
            tracing::warn!("The service manager cannot be notified: {error}");
        }
    }
    fn remove_pid_file(&self) {
        if !self.pid_file.is_empty() {
            tracing::info!("Removing the pid file.");
            // It may have been removed by hand.
            let _ = std::fs::remove_file(&*self.pid_file);
        }
    }
}

impl Env for Real {
    type Stream = Stream;
    type Socket = Socket;
    type Listener = Listener;

    async fn listen(&self, host: &str, port: u16) -> io::Result<Self::Listener> {
        let addr: SocketAddr =
            threads::resolve(host, port).await?.into_iter().next().ok_or(io::ErrorKind::NotFound)?;
        let socket = socket2::Socket::new(socket2::Domain::for_address(addr), socket2::Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        if addr.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        socket.set_nonblocking(true)?;
        socket.bind(&addr.into())?;
        socket::set_inherited(&socket)?;
        socket.listen(self.backlog)?;
        // SAFETY: a listener owns its descriptor, and nothing replaces it.
        Ok(Listener::BareTcp(unsafe { AsyncFd::register_with_interest(socket.into(), Interest::READABLE) }?))
    }

    async fn accept(&self, on: &Self::Listener) -> io::Result<(Self::Socket, SocketAddr, SocketAddr)> {
        on.accept().await
    }

    fn keep_alive(&self, socket: &Self::Socket, seconds: u32) {
        socket.keep_alive(seconds);
    }

    fn drop_unsent(&self, stream: &Self::Stream) {
        stream.drop_unsent();
    }

    fn probe_when_silent(&self, stream: &Self::Stream, silence: Duration) {
        stream.tcp().iter().for_each(|socket| silence::probe(socket, silence));
    }

    fn is_cut(&self, stream: &Self::Stream, silence: Duration) -> bool {
        stream.tcp().is_some_and(|socket| os::is_cut(&socket, silence))
    }

    fn listen_unix(&self, path: &str, mode: u32) -> io::Result<Self::Listener> {
        self.listen_unix_for(path, mode, "")
    }

    fn listen_unix_for(&self, path: &str, mode: u32, group: &str) -> io::Result<Self::Listener> {
        let listener = socket::listen_for(path, mode, group)?;
        let _ = self.unix_path.set(path.into());
        Ok(listener)
    }

    fn adopt(&self, socket: Self::Socket) -> io::Result<Self::Stream> {
        socket.adopt()
    }

    fn release(&self, stream: Self::Stream) -> io::Result<Self::Socket> {
        stream.release()
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Self::Stream> {
        let stream = tokio::net::TcpStream::connect(&threads::resolve(host, port).await?[..]).await?;
        stream.set_nodelay(true)?;
        Ok(Stream::Tcp(stream))
    }

    async fn resolve(&self, host: &str) -> io::Result<Vec<std::net::IpAddr>> {
        Ok(threads::resolve(host, 0).await?.iter().map(SocketAddr::ip).collect())
    }

    async fn connect_from(&self, own: &str, host: &str, port: u16) -> io::Result<Self::Stream> {
        let Ok(own) = own.parse::<std::net::IpAddr>() else { return self.connect(host, port).await };
        let is_same_kind = |addr: &SocketAddr| addr.is_ipv4() == own.is_ipv4();
        let addr = threads::resolve(host, port).await?.into_iter().find(is_same_kind);
        let addr = addr.ok_or(io::ErrorKind::AddrNotAvailable)?;
        let socket = match addr.is_ipv4() {
            true => tokio::net::TcpSocket::new_v4()?,
            false => tokio::net::TcpSocket::new_v6()?,
        };
        socket.bind(SocketAddr::new(own, 0))?;
        let stream = socket.connect(addr).await?;
        stream.set_nodelay(true)?;
        Ok(Stream::Tcp(stream))
    }

    fn local_addr(&self, stream: &Self::Stream) -> Option<SocketAddr> {
        match stream {
            Stream::Tcp(stream) => stream.local_addr().ok(),
            Stream::Unix(_) => None,
            Stream::Tls(stream) => stream.tcp().local_addr().ok(),
        }
    }

    #[inline]
    fn poll_read(
        stream: &mut Stream,
        cx: &mut Context<'_>,
        buf: &mut Vec<u8>,
        max: usize,
    ) -> Poll<io::Result<usize>> {
        stream.poll_read_some(cx, buf, max)
    }

    #[inline]
    fn is_drained(stream: &Stream, cx: &mut Context<'_>) -> bool {
        stream.is_drained(cx)
    }

    #[inline]
    fn poll_write(stream: &mut Stream, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        stream.poll_write_some(cx, bytes)
    }

    fn poll_write_pieces(
        stream: &mut Stream,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        stream.poll_write_pieces(cx, pieces)
    }

    fn second_sender(&self, stream: &Stream) -> Option<Box<dyn io::Write + Send>> {
        match stream {
            Stream::Tcp(stream) => Some(Box::new(second_name(stream).ok()?)),
            _ => None,
        }
    }

    fn arrivals_of(&self, stream: &Stream) -> Option<HasArrived> {
        match stream {
            Stream::Tcp(stream) => {
                let socket = second_name(stream).ok()?;
                Some(Box::new(move || matches!(socket.peek(&mut [0]), Ok(1))))
            }
            _ => None,
        }
    }

    fn share(&self, stream: Stream) -> Result<Box<dyn SharedStream>, Stream> {
        match stream {
            Stream::Tcp(ref tcp) if let Ok(socket) = second_name(tcp) => Ok(Box::new(SharedTcp::new(socket))),
            Stream::Tls(tls) if let Ok(socket) = second_name(tls.tcp()) => {
                Ok(Box::new(SharedTls::new(socket, tls.into_connection())))
            }
            stream => Err(stream),
        }
    }

    fn load_tls(&self, settings: &TlsSettings) -> Result<Tls, String> {
        Tls::load(settings)
    }

    fn tls_stamp(&self, settings: &TlsSettings) -> Stamp {
        Stamp::of(settings)
    }

    fn peer_certificate<'s>(&self, stream: &'s Stream) -> Option<&'s [u8]> {
        match stream {
            Stream::Tls(stream) => stream.peer_certificate(),
            _ => None,
        }
    }

    async fn is_peer_certified(&self, stream: &mut Stream) -> io::Result<bool> {
        match stream {
            Stream::Tls(stream) => stream.is_peer_certified().await,
            _ => Ok(false),
        }
    }

    fn secure_accepted(&self, socket: Socket, with: &Acceptor) -> io::Result<Socket> {
        socket.secure(with)
    }

    async fn begins_with_tls(&self, stream: &Stream) -> Option<bool> {
        /// RFC 8446, 5.1: the type of a record.
        const HANDSHAKE: u8 = 22;
        let (Stream::Tcp(stream), mut first) = (stream, [0]) else { return None };
        stream.peek(&mut first).await.ok()?;
        Some(first == [HANDSHAKE])
    }

    async fn secure_connected(&self, stream: Stream, with: &Connector, host: &str) -> io::Result<Stream> {
        stream.secure(with, host).await
    }

    fn is_secure(&self, stream: &Stream) -> bool {
        matches!(stream, Stream::Tls(_))
    }

    fn now(&self) -> Now {
        let clock = |id| {
            let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
            // SAFETY: the pointer is to a live timespec; both clocks exist on every system that we support.
            let result = unsafe { libc::clock_gettime(id, &mut time) };
            assert_eq!(result, 0, "the clock cannot be read");
            // 32 bits wide on some machines.
            #[allow(clippy::unnecessary_cast)]
            let pair = (time.tv_sec as i64, time.tv_nsec as i64);
            pair
        };
        let micros = |(s, ns): (i64, i64)| s * 1_000_000 + ns / 1000;
        let mono = micros(clock(os::LEASE_CLOCK));
        let ahead = self.wall.ahead_us(mono, || micros(clock(libc::CLOCK_REALTIME)));
        Now { mono: Mono(mono as u64), wall: WallMs((mono + ahead) / 1000) }
    }

    fn anchor(&self) -> Option<&anchor::Anchor> {
        Some(&self.wall.anchor)
    }

    fn until_next(&self, period: Duration) -> Duration {
        until_multiple(self.now().mono, period)
    }

    fn rand(&self) -> u64 {
        let mut bytes = [0u8; 8];
        assert!(os::fill_random(&mut bytes), "the kernel has no random numbers");
        u64::from_ne_bytes(bytes)
    }

    fn spawn_thread(&self, name: &str, main: ThreadMain) {
        threads::spawn(name, main);
    }

    fn try_spawn_thread(&self, name: &str, main: ThreadMain) -> Result<(), threads::Refused> {
        threads::try_spawn(name, main)
    }

    fn try_spawn_plain_thread(&self, name: &str, main: ThreadMain) -> Result<(), threads::Refused> {
        threads::try_spawn_plain(name, main)
    }

    fn fit_clients(&self, clients: u64, needs: open_files::Needs) -> u64 {
        open_files::make_room_beside(clients, needs).unwrap_or(0)
    }

    fn has_side_threads(&self) -> bool {
        true
    }

    fn step_forward(&self) {
        os::step_forward();
    }

    fn step_back(&self) {
        os::step_back();
    }

    fn busy_us(&self) -> u64 {
        processor_us(libc::CLOCK_THREAD_CPUTIME_ID)
    }

    fn waited_us(&self) -> u64 {
        os::waited_us()
    }

    fn taken_us(&self) -> u64 {
        os::taken_us()
    }

    fn event_loop_counts(&self) -> (u64, u64) {
        let metrics = tokio::runtime::Handle::current().metrics();
        (metrics.worker_park_count(0), metrics.worker_total_busy_duration(0).as_micros() as u64)
    }

    fn all_busy_us(&self) -> u64 {
        processor_us(libc::CLOCK_PROCESS_CPUTIME_ID)
    }

    fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn disk_of(&self, folder: &str) -> Arc<dyn Disk> {
        Arc::new(RealDisk::new(to_path(folder)))
    }

    fn has_io_uring(&self) -> bool {
        os::has_io_uring()
    }

    fn open_store(&self, access: &store::Access) -> Result<store::Opened, String> {
        store::open(access)
    }

    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        threads::blocking(work).await
    }

    fn stall(&self, time: Duration) {
        std::thread::sleep(time);
    }

    fn ticks(&self) -> fn() -> u64 {
        cycles
    }

    fn is_memory_sparse(&self) -> bool {
        storage::slab::usage().is_sparse()
    }

    fn memory_limit(&self) -> Option<u64> {
        os::memory_limit()
    }

    fn boot_id(&self) -> Option<String> {
        os::boot_id()
    }

    fn allocator(&self) -> Option<(&'static str, allocator::Memory)> {
        let name = self.allocator?;
        Some((name, allocator::memory()?))
    }

    fn purge_allocator(&self) {
        if self.allocator.is_some() {
            allocator::purge();
        }
    }

    fn limit_freed_memory(&self, bytes: usize) {
        allocator::limit_freed(bytes);
    }

    fn has_started(&self) {
        self.tell_supervisor(supervisor::READY);
    }

    fn set_title(&self, make: &dyn Fn(&str) -> Option<String>) {
        if let Some(Title { program, place }) = self.title.as_deref()
            && let Some(title) = make(program)
        {
            place.lock().unwrap_or_else(PoisonError::into_inner).write(&title);
        }
    }

    fn exit(&self, code: i32) {
        self.tell_supervisor(supervisor::STOPPING);
        if code == 0 {
            self.remove_pid_file();
            if let Some(path) = self.unix_path.get() {
                tracing::info!("Removing the unix socket file.");
                let _ = std::fs::remove_file(path);
            }
            tracing::warn!("Redis is now ready to exit, bye bye...");
        }
        std::process::exit(code)
    }
}

/// Goes on in a process of its own, in the same folder. It has no terminal, and its standard streams lead nowhere.
///
/// # Safety
/// No other thread runs.
#[doc(hidden)]
pub unsafe fn into_background() -> io::Result<()> {
    // SAFETY: by contract.
    unsafe { os::into_background() }
}

/// Time until the clock shows a multiple of `period`: at least half a period. An idle node spends most of its time on waking up.
fn until_multiple(now: Mono, period: Duration) -> Duration {
    let period_us = (period.as_micros() as u64).max(1);
    Duration::from_micros((now.0 + period_us / 2).next_multiple_of(period_us) - now.0)
}

/// Another name of the same socket, which stays non-blocking.
fn second_name(stream: &tokio::net::TcpStream) -> io::Result<std::net::TcpStream> {
    stream.as_fd().try_clone_to_owned().map(std::net::TcpStream::from)
}

/// Processor time of this thread or of the process.
fn processor_us(clock: libc::clockid_t) -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live timespec, and every thread and process has its clock.
    unsafe { libc::clock_gettime(clock, &mut time) };
    time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1000
}

/// The cycle counter: 9 ns a look against 20 for the clock.
#[cfg(target_arch = "x86_64")]
fn cycles() -> u64 {
    // SAFETY: every x86-64 processor has the instruction.
    unsafe { std::arch::x86_64::_rdtsc() }
}

#[cfg(not(target_arch = "x86_64"))]
fn cycles() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live timespec.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut time) };
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_wake_at_multiples_of_their_period_and_never_twice_in_a_row() {
        let wakes_at = |now_ms| {
            now_ms + until_multiple(Mono::from_ms(now_ms), Duration::from_millis(100)).as_millis() as u64
        };
        assert_eq!([1000, 1003, 1050, 1099].map(wakes_at), [1100, 1100, 1100, 1200]);
    }
}
