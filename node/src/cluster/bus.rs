//! The bus: TCP links between nodes that carry frames. A link is opened when there is something to send and carries one
//! way; the receiver answers on it only with how many frames it has got, so that a link which swallows bytes is noticed
//! and replaced. Frames may be lost with a link; the protocols above expect that. With `tls-cluster` links are under TLS,
//! and both sides show certificates. Published messages have links of their own ([`super::messages`]).
//!
//! A node with certificates and without `tls-cluster` speaks both ways, so that the directive can change node by node.
//!
//! Invariant: a node with `tls-cluster` neither sends nor takes a frame without TLS.

use super::messages::receive::{self, Incoming, Senders};
use super::releases::Releases;
use crate::config::NodeSettings;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::shared::Shared;
use gossip::Packet;
use gossip::topology::ClusterId;
use gossip::wire::{self, FrameError, KIND_CONTROL, KIND_DATA};
use proto::Mono;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::mpsc;

/// Frames that wait for one link; more are dropped.
const QUEUE_FRAMES_MAX: usize = 4096;
/// Frames that wait for the control loop; then links are not read.
const INBOUND_MAX: usize = 8192;
/// Room for one read. Choice: some packets.
const READ_BYTES: usize = 2048;
/// A link that carried nothing for so long is closed.
pub(super) const IDLE: Duration = Duration::from_secs(60);

/// Links on which nothing valid has come yet; more are not accepted. Choice: far above what a cluster that starts needs
/// at one instant, far below what processes may open.
const STRANGERS_MAX: usize = 512;
/// Lines a second that the log has for links that were refused.
const REFUSED_LINE: Duration = Duration::from_secs(1);

/// What came in.
pub enum Inbound {
    Packet { from_ip: String, packet: Box<Packet> },
    Data { cluster: ClusterId, body: Vec<u8> },
}

/// See the module's head.
pub struct Bus<E: Env> {
    shared: Arc<Shared<E>>,
    /// Longest time that a frame may go without being acknowledged.
    silence: Cell<Duration>,
    links: RefCell<BTreeMap<(String, u16), mpsc::Sender<Rc<Vec<u8>>>>>,
    /// Addresses that have taken no frame without TLS. They are forgotten when TLS fails too.
    tls_peers: RefCell<BTreeSet<(String, u16)>>,
    inbound: mpsc::Sender<Inbound>,
    pub sent: Cell<u64>,
    pub received: Cell<u64>,
    pub(super) releases: RefCell<Releases>,
    pub(super) senders: Senders,
    strangers: Cell<usize>,
    refused: Cell<u64>,
    /// When the log was last told of a refused link.
    refused_line: Cell<Option<Mono>>,
}

/// Counts a link until something valid has come on it.
struct Stranger<'a>(&'a Cell<usize>);

impl<'a> Stranger<'a> {
    fn new(count: &'a Cell<usize>) -> Stranger<'a> {
        count.set(count.get() + 1);
        Stranger(count)
    }
}

impl Drop for Stranger<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl<E: Env> Bus<E> {
    pub fn new(shared: Arc<Shared<E>>, silence: Duration) -> (Rc<Bus<E>>, mpsc::Receiver<Inbound>) {
        let (inbound, receiver) = mpsc::channel(INBOUND_MAX);
        let bus = Bus {
            shared,
            silence: Cell::new(silence),
            links: RefCell::default(),
            tls_peers: RefCell::default(),
            inbound,
            sent: Cell::new(0),
            received: Cell::new(0),
            releases: RefCell::default(),
            senders: Senders::default(),
            strangers: Cell::new(0),
            refused: Cell::new(0),
            refused_line: Cell::new(None),
        };
        (Rc::new(bus), receiver)
    }

    /// For a node that reads wire versions up to `speaks`; `None`: that version has no words for it.
    pub fn encode(&self, packet: &Packet, speaks: u8) -> Option<Rc<Vec<u8>>> {
        let settings = self.shared.settings();
        wire::encode_with_release(packet, &self.shared.release, speaks, signing_secret(&settings))
            .map(Rc::new)
    }
    pub fn silence(&self) -> Duration {
        self.silence.get()
    }
    pub fn set_silence(&self, silence: Duration) {
        self.silence.set(silence);
    }
    /// A frame of the node's own kind.
    pub fn encode_data(&self, cluster: ClusterId, body: &[u8]) -> Rc<Vec<u8>> {
        Rc::new(wire::encode_body(KIND_DATA, cluster, body, signing_secret(&self.shared.settings())))
    }

    /// Queues a frame for an address; dropped when too many wait already.
    pub fn send(self: &Rc<Self>, ip: &str, port: u16, frame: Rc<Vec<u8>>) {
        if ip.is_empty() || port == 0 {
            return;
        }
        self.sent.set(self.sent.get() + 1);
        let key = (ip.to_string(), port);
        let mut links = self.links.borrow_mut();
        let is_open = links.get(&key).is_some_and(|l| !l.is_closed());
        if !is_open {
            let (queue, frames) = mpsc::channel(QUEUE_FRAMES_MAX);
            links.insert(key.clone(), queue);
            spawn_local(self.clone().run_link(key.clone(), frames));
        }
        let _ = links[&key].try_send(frame);
    }

    /// Addresses with an open link.
    pub fn addresses(&self) -> Vec<(String, u16)> {
        self.links.borrow().iter().filter(|(_, l)| !l.is_closed()).map(|(a, _)| a.clone()).collect()
    }

    /// Opens a connection to the bus port of a node.
    pub async fn connect(&self, ip: &str, port: u16) -> std::io::Result<E::Stream> {
        let is_tls =
            self.shared.settings().is_cluster_tls || self.tls_peers.borrow().contains(&(ip.into(), port));
        let connect = crate::shared::connect::connect(&self.shared, "", ip, port, is_tls);
        let stream = tokio::time::timeout(self.silence.get(), connect).await?;
        stream.inspect_err(|error| tracing::debug!(to = %ip, port, %error, "cluster bus: no link"))
    }

    /// Chooses between TLS and none for the next connection, when one was turned away or a handshake has failed.
    pub(super) fn note_refused(&self, address: &(String, u16), was_plain: bool) {
        if was_plain && self.shared.tls.load().is_some() {
            self.tls_peers.borrow_mut().insert(address.clone());
        } else {
            self.tls_peers.borrow_mut().remove(address);
        }
    }

    /// Whether a link has to end, because `tls-cluster` was turned on after it began.
    pub(super) fn forbids(&self, is_plain: bool) -> bool {
        is_plain && self.shared.settings().is_cluster_tls
    }

    async fn run_link(self: Rc<Self>, key: (String, u16), mut frames: mpsc::Receiver<Rc<Vec<u8>>>) {
        let Ok(stream) = self.connect(&key.0, key.1).await else {
            self.note_refused(&key, false);
            // What waits is stale by the time the peer is back. Closing the queue makes the next send try again.
            return frames.close();
        };
        let is_plain = !self.shared.env.is_secure(&stream);
        let (reader, writer) = tokio::io::split(stream);
        let acked = Cell::new(0);
        tokio::select! {
            biased;
            () = read_acks(reader, &acked) => {}
            () = self.write_frames(&mut frames, writer, &acked, is_plain) => {}
        }
        frames.close();
        if acked.get() == 0 {
            self.note_refused(&key, is_plain);
        }
    }

    async fn write_frames(
        &self,
        frames: &mut mpsc::Receiver<Rc<Vec<u8>>>,
        mut writer: WriteHalf<E::Stream>,
        acked: &Cell<u64>,
        is_plain: bool,
    ) {
        let mut sent = 0u64;
        let (mut seen, mut silent_since) = (0u64, self.shared.env.now().mono);
        let mut idle_since = self.shared.env.now().mono;
        loop {
            // A link at rest wakes nobody, unless `tls-cluster` could end it.
            let is_watched = sent > seen || is_plain && self.shared.tls.load().is_some();
            let period = if is_watched { self.silence.get() / 4 } else { IDLE };
            let next = tokio::time::timeout(period, frames.recv()).await;
            let now = self.shared.env.now().mono;
            if acked.get() != seen || sent == seen {
                (seen, silent_since) = (acked.get(), now);
            }
            if self.forbids(is_plain) || sent > seen && now.since(silent_since) > self.silence.get() {
                return;
            }
            match next {
                Ok(None) => return,
                Ok(Some(frame)) => {
                    idle_since = now;
                    let write = tokio::time::timeout(self.silence.get(), writer.write_all(&frame)).await;
                    if !matches!(write, Ok(Ok(()))) {
                        return;
                    }
                    sent += 1;
                }
                Err(_) if now.since(idle_since) >= IDLE => return,
                Err(_) => {}
            }
        }
    }

    /// Accepts links for as long as the node lives.
    pub async fn accept(self: Rc<Self>, listener: E::Listener) {
        loop {
            match self.shared.env.accept(&listener).await {
                Ok((socket, peer, _)) => {
                    let Ok(stream) = self.shared.env.adopt(socket) else { continue };
                    let ip = peer.ip().to_canonical().to_string();
                    if self.strangers.get() >= STRANGERS_MAX {
                        self.refuse(&ip, "too many idle links");
                        continue;
                    }
                    spawn_local(self.clone().read_link(stream, ip));
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    }

    /// The link with TLS if its peer begins with that.
    async fn secure(&self, stream: E::Stream) -> Option<E::Stream> {
        let env = &self.shared.env;
        let Some(tls) = self.shared.tls.load_full() else { return Some(stream) };
        let is_tls = tokio::time::timeout(self.silence.get(), env.begins_with_tls(&stream)).await.ok()?;
        if !is_tls.unwrap_or(self.shared.settings().is_cluster_tls) {
            return Some(stream);
        }
        env.adopt(env.secure_accepted(env.release(stream).ok()?, &tls.bus).ok()?).ok()
    }

    /// Tells the log of a link that was closed for what came on it, at most once a second.
    fn refuse(&self, from_ip: &str, reason: &str) {
        self.refused.set(self.refused.get() + 1);
        let now = self.shared.env.now().mono;
        if self.refused_line.get().is_none_or(|last| now.since(last) >= REFUSED_LINE) {
            self.refused_line.set(Some(now));
            let links = self.refused.take();
            tracing::warn!(from = %from_ip, reason, links, "cluster bus: link closed");
        }
    }

    fn note_release(&self, packet: &Packet, body: &[u8]) {
        if let Some(envelope) = &packet.envelope {
            self.releases.borrow_mut().note(packet.from, envelope.run, || wire::release_in(body));
            self.senders.note_process(&self.shared, packet.from, envelope.run);
        }
    }

    async fn read_link(self: Rc<Self>, stream: E::Stream, from_ip: String) {
        let mut stranger = Some(Stranger::new(&self.strangers));
        let Some(stream) = self.secure(stream).await else { return };
        let is_plain = !self.shared.env.is_secure(&stream);
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (mut buf, mut count) = (Vec::new(), 0u64);
        let mut messages: Option<Incoming> = None;
        loop {
            if !buf.is_empty() && self.forbids(is_plain) {
                return self.refuse(
                    &from_ip,
                    "it has no TLS, and tls-cluster is on here. A node with certificates tries TLS next",
                );
            }
            let (before, mut taken, mut answer) = (count, 0, Vec::new());
            loop {
                let frame = decode_frame(&self.shared.settings(), &buf[taken..]);
                let (header, body, used) = match frame {
                    Ok(frame) => frame,
                    Err(FrameError::Incomplete) => break,
                    Err(FrameError::Forged) => {
                        return self.refuse(
                            &from_ip,
                            "its packets fit neither cluster-secret nor cluster-secret-also",
                        );
                    }
                    Err(error) => {
                        return self.refuse(
                            &from_ip,
                            &format!("bytes that are no frame of the cluster bus: {error:?}"),
                        );
                    }
                };
                (count, taken, stranger) = (count + 1, taken + used, None);
                self.received.set(self.received.get() + 1);
                if let Some(messages) = &mut messages {
                    messages.hear(&self.shared, body, count, &mut answer).await;
                    continue;
                }
                let inbound = match header.kind {
                    KIND_CONTROL => match wire::decode(&header, body) {
                        Ok(packet) => {
                            self.note_release(&packet, body);
                            Inbound::Packet { from_ip: from_ip.clone(), packet: Box::new(packet) }
                        }
                        Err(error) => return self.refuse(&from_ip, &format!("a bad packet: {error:?}")),
                    },
                    _ if count == 1 && receive::is_hello(body) => {
                        messages = self.senders.greet(&self.shared, header.cluster, body).await;
                        if messages.is_none() {
                            return;
                        }
                        continue;
                    }
                    _ => Inbound::Data { cluster: header.cluster, body: body.to_vec() },
                };
                if self.inbound.send(inbound).await.is_err() {
                    return;
                }
            }
            buf.drain(..taken);
            if count != before {
                answer.extend_from_slice(&count.to_le_bytes());
                let ack = tokio::time::timeout(self.silence.get(), writer.write_all(&answer)).await;
                if !matches!(ack, Ok(Ok(()))) {
                    return;
                }
            }
            buf.reserve(if messages.is_some() { 8 * READ_BYTES } else { READ_BYTES });
            // A peer opens a link to send at once; later its end comes first: it closes idle links by itself.
            let patience = if stranger.is_some() { self.silence.get() } else { IDLE * 2 };
            match tokio::time::timeout(patience, reader.read_buf(&mut buf)).await {
                Ok(Ok(1..)) => {}
                _ => return,
            }
        }
    }
}

/// A node with `cluster-secret-also` alone signs with that and demands nothing. So it understands nodes with and without the secret.
fn signing_secret(settings: &NodeSettings) -> Option<&[u8]> {
    secret(&settings.cluster_secret).or(secret(&settings.cluster_secret_also))
}

/// As [`wire::decode_body`], with either secret.
fn decode_frame<'b>(
    settings: &NodeSettings,
    bytes: &'b [u8],
) -> Result<(wire::Header, &'b [u8], usize), FrameError> {
    match (wire::decode_body(bytes, secret(&settings.cluster_secret)), secret(&settings.cluster_secret_also))
    {
        (Err(FrameError::Forged), Some(also)) => wire::decode_body(bytes, Some(also)),
        (result, _) => result,
    }
}

fn secret(text: &str) -> Option<&[u8]> {
    (!text.is_empty()).then_some(text.as_bytes())
}

async fn read_acks<S: tokio::io::AsyncRead>(reader: ReadHalf<S>, acked: &Cell<u64>) {
    // A read that leaves room in its buffer shows that the socket is empty, which saves a system call.
    let mut reader = tokio::io::BufReader::with_capacity(64, reader);
    let mut ack = [0u8; 8];
    while reader.read_exact(&mut ack).await.is_ok() {
        acked.set(u64::from_le_bytes(ack));
    }
}
