//! Threads of the real process. The system may refuse one, or the descriptors of its event loop, at any time: that never ends the process.

use super::ThreadMain;
use crate::env::task::spawn_local;
use std::cell::Cell;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::mpsc;
use std::time::Duration;
use tokio::runtime::{Builder, LocalOptions};

/// Between two requests for a thread that was refused.
const AGAIN: Duration = Duration::from_secs(1);
const FOREVER: Duration = Duration::from_secs(1 << 30);
/// The deepest query of a graph takes 2 MiB, and more without optimisation. Only what is used takes memory.
const STACK_BYTES: usize = 8 << 20;

/// There is no thread. With what it was to run.
pub struct Refused {
    name: String,
    error: io::Error,
    pub main: ThreadMain,
}

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "The system refuses the thread '{}': {}", self.name, self.error)
    }
}

/// Returns when the thread has its event loop.
pub(super) fn try_spawn(name: &str, main: ThreadMain) -> Result<(), Refused> {
    try_spawn_on(event_loop, name, main)
}

/// As [`try_spawn`], without sockets, and so without descriptors.
pub(super) fn try_spawn_plain(name: &str, main: ThreadMain) -> Result<(), Refused> {
    let timers_only = || {
        let mut builder = Builder::new_current_thread();
        builder.enable_time().thread_keep_alive(FOREVER);
        builder
    };
    try_spawn_on(timers_only, name, main)
}

fn try_spawn_on(event_loop: fn() -> Builder, name: &str, main: ThreadMain) -> Result<(), Refused> {
    let ((tell, told), (give, given)) = (mpsc::channel(), mpsc::channel::<ThreadMain>());
    let thread = move || match event_loop().build_local(LocalOptions::default()) {
        Ok(runtime) => {
            _ = tell.send(Ok(()));
            given.recv().into_iter().for_each(|main| runtime.block_on(async move { main().await }));
        }
        Err(error) => _ = tell.send(Err(error)),
    };
    let spawned = std::thread::Builder::new().name(name.to_string()).stack_size(STACK_BYTES).spawn(thread);
    match spawned.and_then(|_| told.recv().map_err(io::Error::other)?) {
        Ok(()) => {
            _ = give.send(main);
            Ok(())
        }
        Err(error) => Err(Refused { name: name.into(), error, main }),
    }
}

/// As [`try_spawn`], again and again.
pub(super) fn spawn(name: &str, main: ThreadMain) {
    let Err(mut refused) = try_spawn(name, main) else { return };
    tracing::warn!("{refused}. It is asked for again every second");
    spawn_local(async move {
        loop {
            tokio::time::sleep(AGAIN).await;
            match try_spawn(&refused.name, refused.main) {
                Ok(()) => return tracing::info!("The thread '{}' runs now", refused.name),
                Err(again) => refused = again,
            }
        }
    });
}

/// An event loop for one thread. Its threads for calls that block stay: see [`has_blocking_thread`].
pub fn event_loop() -> Builder {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().thread_keep_alive(FOREVER);
    builder
}

/// Makes the first thread for calls that block, of the event loop that runs. Tokio panics if it has none and gets none.
pub fn has_blocking_thread() -> bool {
    thread_local!(static HAS_ONE: Cell<bool> = const { Cell::new(false) });
    if !HAS_ONE.get() && std::thread::Builder::new().spawn(|| ()).is_ok_and(|probe| probe.join().is_ok()) {
        tokio::task::spawn_blocking(|| ());
        HAS_ONE.set(true);
    }
    HAS_ONE.get()
}

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match has_blocking_thread() {
        true => super::task::run_blocking(work).await,
        false => work(),
    }
}

/// The addresses of a host.
pub(super) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let host = host.to_string();
    blocking(move || Ok((host, port).to_socket_addrs()?.collect())).await
}
