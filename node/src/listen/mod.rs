//! Where clients connect: listeners on the configured addresses, in plain TCP and over TLS, which CONFIG SET may change,
//! and the acceptor.

mod renewal;
pub mod state;

use crate::client::inbox::WorkerMessage;
use crate::client::registry::Door;
use crate::config::{Config, NodeSettings};
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use crate::tls::{Tls, TlsSettings};
use state::{Relisten, Request};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Refusals over TLS that are in progress; who comes beyond is closed without a word.
const REFUSALS_MAX: usize = 64;
/// Time for a refusal.
const REFUSAL: std::time::Duration = std::time::Duration::from_secs(2);

/// What is spoken on a port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Plain,
    Tls,
    Http,
    Router,
    Sentinel,
}

impl Kind {
    const ALL: [Kind; 5] = [Kind::Plain, Kind::Tls, Kind::Http, Kind::Router, Kind::Sentinel];

    fn directive(self) -> &'static str {
        match self {
            Kind::Plain => "port",
            Kind::Tls => "tls-port",
            Kind::Http => "http-port",
            Kind::Router => "router-port",
            Kind::Sentinel => "sentinel-port",
        }
    }
    /// What its clients see.
    fn door(self, is_port_plain: bool) -> Door {
        match self {
            Kind::Plain | Kind::Tls if is_port_plain => Door::Plain,
            Kind::Plain | Kind::Tls | Kind::Http => Door::Node,
            Kind::Router => Door::Router,
            Kind::Sentinel => Door::Sentinel,
        }
    }
    fn is_tls(self, settings: &NodeSettings) -> bool {
        match self {
            Kind::Plain => false,
            Kind::Tls => true,
            Kind::Http => settings.is_http_tls,
            Kind::Router => settings.is_router_tls,
            Kind::Sentinel => settings.is_sentinel_tls,
        }
    }
    /// The directive with the addresses.
    fn bind_directive(self) -> &'static str {
        match self {
            Kind::Http => "http-bind",
            _ => "bind",
        }
    }
    fn bind(self, config: &Config) -> Vec<String> {
        config.get(self.bind_directive()).split_whitespace().map(String::from).collect()
    }
    fn port(self, config: &Config) -> u16 {
        config.get(self.directive()).parse().expect("checked when it was set")
    }
}

/// `Err`: two listeners have the same address and port, so one could not be opened. `bus_port`: 0 for none.
pub(crate) fn check_ports(config: &Config, bus_port: u16) -> Result<(), String> {
    let ports = Kind::ALL.map(|kind| (kind.directive(), kind.port(config), kind.bind(config)));
    let bus = ("cluster-port", bus_port, Kind::Plain.bind(config));
    let mut taken: Vec<(&str, u16, String)> = Vec::new();
    for (directive, port, bind) in ports.into_iter().chain([bus]).filter(|(_, port, _)| *port != 0) {
        for address in bind.iter().map(|address| address.trim_start_matches('-')) {
            let covers = |wide: &str, other: &str| wide == other || wide == "*" && !other.contains(':');
            let overlaps = |other: &str| covers(other, address) || covers(address, other);
            if let Some((other, ..)) = taken.iter().find(|(_, own, at)| *own == port && overlaps(at)) {
                return Err(format!("{directive} cannot listen at {address}:{port}, where {other} does"));
            }
            taken.push((directive, port, address.into()));
        }
    }
    Ok(())
}

/// Whether a change says where to listen, or what to speak there: it is carried out by who listens.
pub fn is_concerned(pairs: &[(&'static str, Vec<String>)], old: &Config, next: &Config) -> bool {
    let is_moved = |k: Kind| k.port(old) != k.port(next) || k.bind(old) != k.bind(next);
    Kind::ALL.into_iter().any(is_moved) || is_tls_new(pairs, next)
}

/// Whether a change makes TLS again. Files may have other contents under the same name.
fn is_tls_new(pairs: &[(&'static str, Vec<String>)], next: &Config) -> bool {
    TlsSettings::is_wanted(next)
        && pairs.iter().any(|(name, _)| name.starts_with("tls-") && *name != "tls-port")
}

/// The listeners, and who accepts from them.
pub struct Listening<E: Env> {
    shared: Arc<Shared<E>>,
    inbox: mpsc::UnboundedReceiver<Request<E::Socket>>,
    /// By [`Kind`].
    acceptors: [Vec<JoinHandle<()>>; Kind::ALL.len()],
}

impl<E: Env> Listening<E> {
    /// Listens as the configuration says. `Err`: the node must not start. Once for each node.
    pub async fn start(shared: &Arc<Shared<E>>) -> Result<Listening<E>, String> {
        let inbox = shared.listening.inbox.lock().unwrap_or_else(PoisonError::into_inner).take();
        let inbox = inbox.expect("a node listens once");
        let mut listening = Listening { shared: shared.clone(), inbox, acceptors: Default::default() };
        let config = shared.config().clone();
        if TlsSettings::is_wanted(&config) {
            let tls = load(&shared.env, &config).await.map_err(|why| {
                tracing::warn!("{why}");
                format!("Failed to configure TLS: {why}")
            })?;
            shared.tls.store(Some(tls));
        }
        for kind in Kind::ALL {
            let listeners = listen_at(shared, &kind.bind(&config), kind.port(&config)).await?;
            listening.accept_from(kind, listeners);
        }
        let is_asked_for = |kind: &Kind| kind.port(&config) != 0 && !kind.bind(&config).is_empty();
        if let Some(listener) = listen_unix(shared)? {
            // Not among those that CONFIG SET may end.
            spawn_local(accept(shared.clone(), listener, Kind::Plain));
        } else if listening.acceptors.iter().all(Vec::is_empty) && Kind::ALL.iter().any(is_asked_for) {
            return Err("Configured to not listen anywhere, exiting.".into());
        }
        Ok(listening)
    }

    /// Serves requests until the node ends.
    pub async fn run(mut self) {
        let mut renewal = renewal::Renewal::default();
        loop {
            let request = tokio::select! {
                biased;
                request = self.inbox.recv() => request,
                // In this task, so that it never undoes a CONFIG SET.
                () = renewal::due(&self.shared) => {
                    renewal.look(&self.shared).await;
                    continue;
                }
            };
            let Some(request) = request else { return };
            match request {
                Request::Relisten(Relisten { pending_reply, pairs }) => match self.change(&pairs).await {
                    Ok(()) => pending_reply.answer(|out| out.ok()),
                    Err(error) => pending_reply.answer(|out| out.error(&error)),
                },
                Request::Close(done) => {
                    for kind in Kind::ALL {
                        self.stop(kind).await;
                    }
                    let _ = done.send(());
                }
            }
        }
    }

    /// All of it, or nothing and why.
    async fn change(&mut self, pairs: &[(&'static str, Vec<String>)]) -> Result<(), String> {
        let old = self.shared.config().clone();
        let next = self.next(pairs)?;
        let tls = self.tls(pairs, &next).await?;
        let rebound: Vec<Kind> = Kind::ALL.into_iter().filter(|k| k.bind(&old) != k.bind(&next)).collect();
        match rebound.is_empty() {
            true => self.change_ports(&old, &next).await?,
            false => self.change_all(rebound, &old, &next).await?,
        }
        // What others have set meanwhile stays.
        let next = self.next(pairs)?;
        if tls.is_some() {
            self.shared.tls.store(tls);
        }
        self.shared.replace_config(next);
        Ok(())
    }

    /// TLS as the next configuration has it, if it is made again.
    async fn tls(
        &self,
        pairs: &[(&'static str, Vec<String>)],
        next: &Config,
    ) -> Result<Option<Arc<Tls>>, String> {
        let is_first = TlsSettings::is_wanted(next) && self.shared.tls.load().is_none();
        if !is_first && !is_tls_new(pairs, next) {
            return Ok(None);
        }
        let is_tls = |name: &&str| name.starts_with("tls-");
        let name = pairs.iter().map(|(name, _)| *name).find(is_tls).expect("it is made anew for one of them");
        load(&self.shared.env, next).await.map(Some).map_err(|why| {
            tracing::warn!("{why}");
            failed(name, "Unable to update TLS configuration. Check server logs.")
        })
    }

    /// Ports are given up first, and others kept until the new ones are ours.
    async fn change_ports(&mut self, old: &Config, next: &Config) -> Result<(), String> {
        let changed = Kind::ALL.into_iter().filter(|k| k.port(old) != k.port(next));
        let (left, moved): (Vec<Kind>, Vec<Kind>) = changed.partition(|k| k.port(next) == 0);
        for kind in &left {
            self.stop(*kind).await;
        }
        let mut fresh = Vec::new();
        for kind in &moved {
            match listen_at(&self.shared, &kind.bind(next), kind.port(next)).await {
                Ok(listeners) => fresh.push((*kind, listeners)),
                Err(_) => {
                    drop(fresh);
                    for kind in left {
                        let listeners = listen_at(&self.shared, &kind.bind(old), kind.port(old)).await;
                        self.accept_from(kind, listeners.unwrap_or_default());
                    }
                    let name = kind.directive();
                    return Err(failed(name, "Unable to listen on this port. Check server logs."));
                }
            }
        }
        for kind in moved {
            self.stop(kind).await;
        }
        // Nothing waits from here on: no client is accepted before the new settings of TLS hold.
        for (kind, listeners) in fresh {
            self.accept_from(kind, listeners);
        }
        Ok(())
    }

    /// Addresses may overlap: none is free before the old ones are. `kinds`: those with other addresses; those with another
    /// port alone change with them.
    async fn change_all(&mut self, mut kinds: Vec<Kind>, old: &Config, next: &Config) -> Result<(), String> {
        let name = kinds[0].bind_directive();
        kinds.extend(Kind::ALL.into_iter().filter(|k| k.port(old) != k.port(next)));
        kinds.sort();
        kinds.dedup();
        for kind in &kinds {
            self.stop(*kind).await;
        }
        let mut fresh = Vec::new();
        for kind in &kinds {
            match listen_at(&self.shared, &kind.bind(next), kind.port(next)).await {
                Ok(listeners) => fresh.push((*kind, listeners)),
                Err(_) => {
                    drop(fresh);
                    for kind in kinds {
                        let listeners = listen_at(&self.shared, &kind.bind(old), kind.port(old)).await;
                        self.accept_from(kind, listeners.unwrap_or_default());
                    }
                    return Err(failed(name, "Failed to bind to specified addresses."));
                }
            }
        }
        for (kind, listeners) in fresh {
            self.accept_from(kind, listeners);
        }
        Ok(())
    }

    fn next(&self, pairs: &[(&'static str, Vec<String>)]) -> Result<Config, String> {
        let mut next = self.shared.config().clone();
        for (name, words) in pairs {
            next.reset_and_set(name, words)?;
        }
        Ok(next)
    }

    fn accept_from(&mut self, kind: Kind, listeners: Vec<E::Listener>) {
        if kind == Kind::Http && !listeners.is_empty() {
            crate::http::start(&self.shared);
        }
        let spawn = |listener| spawn_local(accept(self.shared.clone(), listener, kind));
        self.acceptors[kind as usize].extend(listeners.into_iter().map(spawn));
    }

    async fn stop(&mut self, kind: Kind) {
        for acceptor in self.acceptors[kind as usize].drain(..) {
            acceptor.abort();
            // The listener is closed when the task has ended.
            let _ = acceptor.await;
        }
    }
}

fn failed(name: &str, why: &str) -> String {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
}

fn listen_unix<E: Env>(shared: &Shared<E>) -> Result<Option<E::Listener>, String> {
    let config = shared.config();
    let path = config.get("unixsocket");
    if path.is_empty() {
        return Ok(None);
    }
    let mode = u32::from_str_radix(config.get("unixsocketperm"), 8).expect("checked when it was set");
    match shared.env.listen_unix_for(path, mode, config.get("unixsocketgroup")) {
        Ok(listener) => {
            let _ = shared.clients.unix_path.set(path.into());
            Ok(Some(listener))
        }
        Err(error) => {
            tracing::warn!("Failed opening Unix socket: bind: {error}");
            Err(format!("Failed opening Unix socket {path}: {error}"))
        }
    }
}

/// Listens on a port of every configured address.
pub async fn listen_on<E: Env>(shared: &Shared<E>, port: u16) -> Result<Vec<E::Listener>, String> {
    let bind = shared.settings().bind.clone();
    listen_at(shared, &bind, port).await
}

async fn listen_at<E: Env>(
    shared: &Shared<E>,
    bind: &[String],
    port: u16,
) -> Result<Vec<E::Listener>, String> {
    let mut listeners = Vec::new();
    if port == 0 {
        return Ok(listeners);
    }
    for address in bind {
        let (is_optional, address) = match address.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, address.as_str()),
        };
        let host = match address {
            "*" => "0.0.0.0",
            "::*" => "::",
            other => other,
        };
        match shared.env.listen(host, port).await {
            Ok(listener) => listeners.push(listener),
            Err(error) if is_excused(&error, is_optional) => {
                tracing::debug!(%error, "not listening on {address}")
            }
            Err(error) => {
                tracing::warn!("Failed listening on port {} (tcp), aborting: {error}", port);
                return Err(format!("Could not create server TCP listening socket {host}:{port}: {error}"));
            }
        }
    }
    Ok(listeners)
}

/// Whether the node goes on without an address. As in Redis, a dash excuses only one that the machine lacks, and a protocol
/// that the kernel lacks needs no dash.
fn is_excused(error: &std::io::Error, is_optional: bool) -> bool {
    use libc::{EADDRNOTAVAIL, EAFNOSUPPORT, ENOPROTOOPT, EPFNOSUPPORT, EPROTONOSUPPORT, ESOCKTNOSUPPORT};
    match error.raw_os_error() {
        Some(EAFNOSUPPORT | EPFNOSUPPORT | EPROTONOSUPPORT | ESOCKTNOSUPPORT | ENOPROTOOPT) => true,
        // A name that does not resolve has no number.
        Some(EADDRNOTAVAIL) | None => is_optional,
        Some(_) => false,
    }
}

/// Hands each new connection to the worker with the fewest, of those that serve.
async fn accept<E: Env>(shared: Arc<Shared<E>>, listener: E::Listener, kind: Kind) {
    const LOG_EVERY: std::time::Duration = std::time::Duration::from_secs(10);
    let (refusals, mut logged_at) = (Arc::new(AtomicUsize::new(0)), None);
    loop {
        match shared.env.accept(&listener).await {
            Ok((socket, peer, _)) if kind == Kind::Http => {
                if let Some(socket) = secured(&shared, socket, kind) {
                    shared.http.take(socket, peer);
                }
            }
            Ok((socket, peer, own)) => {
                shared.clients.accepted.fetch_add(1, Ordering::Relaxed);
                shared.env.keep_alive(&socket, shared.settings().keepalive_s);
                let Some(socket) = secured(&shared, socket, kind) else { continue };
                if let Err(text) = admit(&shared, peer) {
                    shared.clients.rejected.fetch_add(1, Ordering::Relaxed);
                    match kind.is_tls(&shared.settings()) {
                        true => refuse_later(&shared, socket, text, &refusals),
                        false => refuse(&shared, socket, text).await,
                    }
                    continue;
                }
                if kind == Kind::Router && shared.settings().upstream.is_some() {
                    crate::upstream::take(&shared, socket, peer, own);
                    continue;
                }
                let index = shared.worker_for_new_client(kind.is_tls(&shared.settings()));
                shared.load[index].fetch_add(1, Ordering::Relaxed);
                let door = kind.door(shared.settings().is_port_plain);
                shared.inboxes[index].post(WorkerMessage::Socket(socket, peer, own, door));
            }
            Err(error) => {
                // Out of file descriptors, or a client that left at once: go on, but not in a tight loop.
                let now = shared.env.now().mono;
                if logged_at.is_none_or(|at| now.since(at) >= LOG_EVERY) {
                    logged_at = Some(now);
                    tracing::warn!(%error, "Accepting client connection");
                }
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        }
    }
}

/// The connection as it is spoken on this port, with what is configured now.
fn secured<E: Env>(shared: &Shared<E>, socket: E::Socket, kind: Kind) -> Option<E::Socket> {
    if !kind.is_tls(&shared.settings()) {
        return Some(socket);
    }
    let tls = shared.tls.load();
    let tls = tls.as_ref().expect("nobody listens before it is configured");
    shared.env.secure_accepted(socket, if kind == Kind::Http { &tls.http } else { &tls.clients }).ok()
}

/// Over TLS nothing can be said before the handshake, which this task does not wait for.
fn refuse_later<E: Env>(
    shared: &Arc<Shared<E>>,
    socket: E::Socket,
    text: &'static str,
    refusals: &Arc<AtomicUsize>,
) {
    if refusals.load(Ordering::Relaxed) >= REFUSALS_MAX {
        return;
    }
    refusals.fetch_add(1, Ordering::Relaxed);
    let (shared, refusals) = (shared.clone(), refusals.clone());
    spawn_local(async move {
        let _ = tokio::time::timeout(REFUSAL, refuse(&shared, socket, text)).await;
        refusals.fetch_sub(1, Ordering::Relaxed);
    });
}

impl<E: Env> Shared<E> {
    /// Protected mode: clients of other machines are refused while the default user needs no password.
    pub fn is_protected_from(&self, peer: std::net::SocketAddr) -> bool {
        self.settings().is_protected
            && !peer.ip().to_canonical().is_loopback()
            && self.users.default_user().is_nopass
    }
}

fn admit<E: Env>(shared: &Shared<E>, peer: std::net::SocketAddr) -> Result<(), &'static str> {
    let settings = shared.settings();
    if !shared.clients.has_room_for(peer, shared.connection_count(), settings.maxclients) {
        return Err("-ERR max number of clients reached\r\n");
    }
    if shared.is_protected_from(peer) {
        return Err(
            "-DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user. In this mode connections are only accepted from the loopback interface. If you want to connect from external computers to Redis you may adopt one of the following solutions: 1) Just disable protected mode sending the command 'CONFIG SET protected-mode no' from the loopback interface by connecting to Redis from the same host the server is running, however MAKE SURE Redis is not publicly accessible from internet if you do so. Use CONFIG REWRITE to make this change permanent. 2) Alternatively you can just disable the protected mode by editing the Redis configuration file, and setting the protected mode option to 'no', and then restarting the server. 3) If you started the server manually just for testing, restart it with the '--protected-mode no' option. 4) Set up an authentication password for the default user. NOTE: You only need to do one of the above things in order for the server to start accepting connections from the outside.\r\n",
        );
    }
    Ok(())
}

async fn refuse<E: Env>(shared: &Shared<E>, socket: E::Socket, text: &str) {
    use tokio::io::AsyncWriteExt;
    if let Ok(mut stream) = shared.env.adopt(socket) {
        let _ = stream.write_all(text.as_bytes()).await;
    }
}

/// Reads the configured files where that holds up no client. `Err`: the line for the log.
pub async fn load<E: Env>(env: &E, config: &Config) -> Result<Arc<Tls>, String> {
    let (settings, env_) = (TlsSettings::from(config), env.clone());
    let tls = env.blocking(move || env_.load_tls(&settings)).await?;
    tls.warn_of_expired(env.now().wall);
    Ok(Arc::new(tls))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_protocol_needs_no_dash() {
        let errors = [libc::EAFNOSUPPORT, libc::EADDRNOTAVAIL].map(std::io::Error::from_raw_os_error);
        assert_eq!(errors.map(|error| is_excused(&error, false)), [true, false]);
    }
}
