//! This node as a replica: connects, introduces itself, syncs, and watches over the stream; again and again. Another thread
//! carries the stream out ([`super::stream_thread`]).
//!
//! Invariant: every wait has a deadline, repl-timeout; a link that is silent for that long is closed.

use super::arrivals::Watched;
use super::peer_version::PeerVersion;
use super::state::{LEVEL_OPTION, LinkStage, Target, new_replid};
use super::stream_queue::{Order, Told};
use super::stream_thread::StreamThread;
use super::{failover, identity, inlet, load, side_link};
use crate::config::Durability;
use crate::env::Env;
use crate::peer::{self, Connection, LinkEnd};
use crate::shared::Shared;
use proto::view::NodeView;
use proto::{FeatureLevel, Offset, ReplId};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The first pause before another try, and the longest. Choice: Redis tries once a second; a link that was cut for a
/// moment is back sooner.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause when somebody has to do something first: each try makes the primary save and send everything. Choice.
const PAUSE_UNREADABLE: Duration = Duration::from_secs(10);
/// How often the link looks whether there is room again, or reads ahead of a busy stream thread.
const BUSY_LOOK: Duration = Duration::from_millis(10);
/// How often it looks whether that thread is busy. It is the period of the node's other background work.
const LOOK: Duration = Duration::from_millis(100);
/// Redis acknowledges once a second.
const ACK_EVERY: Duration = Duration::from_secs(1);

/// Follows whatever primary is the target, for as long as the node lives.
pub async fn run<E: Env>(shared: &Arc<Shared<E>>) {
    let mut pause = PAUSE_MIN;
    let mut thread = None;
    loop {
        let (number, target) = {
            let state = shared.replication.state();
            (shared.replication.link_number(), state.target.clone().filter(|_| state.is_following))
        };
        let Some(target) = target else {
            shared.replication.target_changed.notified().await;
            pause = PAUSE_MIN;
            continue;
        };
        let thread = thread.get_or_insert_with(|| StreamThread::start(shared));
        tokio::select! {
            biased;
            () = changed(shared, number) => continue,
            () = thread.settle() => {}
        }
        let (begun, begun_at) = (shared.env.now().mono, shared.feed.end());
        let end = tokio::select! {
            biased;
            () = changed(shared, number) => None,
            end = follow_once(shared, number, &target) => end.err(),
        };
        let was_up = shared.state.is_link_up.load(Ordering::Acquire);
        // A stream that ends each time at the same place is not asked for again and again at once.
        let is_new = shared.feed.end() != begun_at || shared.env.now().mono.since(begun) > PAUSE_MAX;
        set_down(shared, number);
        let Some(end) = end else {
            pause = PAUSE_MIN;
            continue;
        };
        let why = match end {
            LinkEnd::TimedOut => "no data nor PING received within repl-timeout".to_string(),
            _ => end.to_string(),
        };
        match was_up {
            true => tracing::warn!("Connection with master lost: {why}"),
            false => tracing::warn!("MASTER {}:{} <-> REPLICA sync: {why}", target.host, target.port),
        }
        pause = match end {
            LinkEnd::Unreadable(_) => PAUSE_UNREADABLE,
            _ if was_up && is_new => PAUSE_MIN,
            _ => (pause * 2).min(PAUSE_MAX),
        };
        let after_failure = shared.replication.failed_writes().pause_left(shared.env.now().mono);
        tokio::select! {
            biased;
            () = changed(shared, number) => pause = PAUSE_MIN,
            () = tokio::time::sleep(pause.max(after_failure)) => {}
        }
    }
}

/// Ends when the target is another than that of `number`.
async fn changed<E: Env>(shared: &Shared<E>, number: u64) {
    while shared.replication.link_number() == number {
        shared.replication.target_changed.notified().await;
    }
}

fn set_down<E: Env>(shared: &Shared<E>, number: u64) {
    let now = shared.env.now().mono;
    let mut state = shared.replication.state();
    if shared.replication.link_number() == number {
        shared.state.is_link_up.store(false, Ordering::Release);
        state.link.stage = LinkStage::Connect;
        state.link.down_since.get_or_insert(now);
    }
}

fn set_stage<E: Env>(shared: &Shared<E>, stage: LinkStage) {
    let mut state = shared.replication.state();
    state.link.stage = stage;
    state.link.last_io = Some(shared.env.now().mono);
}

/// One link from its begin to its end.
async fn follow_once<E: Env>(shared: &Arc<Shared<E>>, number: u64, target: &Target) -> Result<(), LinkEnd> {
    set_stage(shared, LinkStage::Connecting);
    tracing::info!("Connecting to MASTER {}:{}", target.host, target.port);
    let mut wire = connect(shared, target).await?;
    tracing::info!("MASTER <-> REPLICA sync started");
    set_stage(shared, LinkStage::Handshake);
    introduce(shared, target, &mut wire).await?;
    let token = announce_side_link(shared, &mut wire).await?;
    sync(shared, target, &mut wire).await?;
    let db = shared.state.stream_db.load(Ordering::Relaxed) as u16;
    shared.replication.stream.add(Order::Begin { link: number, db });
    {
        let mut state = shared.replication.state();
        state.link.stage = LinkStage::Connected;
        state.link.down_since = None;
        state.link.followed_at = state.link.last_io;
        state.has_synced = true;
        shared.state.is_link_up.store(true, Ordering::Release);
    }
    shared.replication.acknowledged.notify_one();
    shared.env.step_forward();
    tokio::select! {
        biased;
        end = stream_from(shared, number, wire) => end,
        never = side_link::run(shared, target, token) => match never {},
    }
}

fn server<E: Env>(shared: &Shared<E>, target: &Target) -> peer::Target {
    let from = shared.config().get("bind-source-addr").to_string();
    let server =
        peer::Target { from, ..peer::Target::of_primary(&shared.settings(), &target.host, target.port) };
    let Some(view) = shared.view.load_full() else { return server };
    // After a failover the link may begin before the view names the new primary.
    let is_there = |node: &NodeView| node.ip == server.host && node.client_port(server.is_tls) == server.port;
    let primary = view.nodes.iter().max_by_key(|node| (is_there(node), node.id == view.my_primary()));
    server.with_proof(shared, primary.map_or(view.myself, |node| node.id))
}

pub(super) async fn connect<E: Env>(
    shared: &Shared<E>,
    target: &Target,
) -> Result<Connection<E::Stream>, LinkEnd> {
    let timeout = Duration::from_secs(shared.settings().repl_timeout_s);
    peer::connect(shared, &server(shared, target), timeout).await
}

pub(super) async fn log_in<E: Env>(
    shared: &Shared<E>,
    target: &Target,
    wire: &mut Connection<E::Stream>,
) -> Result<(), LinkEnd> {
    wire.log_in(&server(shared, target).login).await.map_err(|end| match end {
        LinkEnd::Refused(text) => LinkEnd::Refused(format!("Unable to AUTH to MASTER: -{text}")),
        end => end,
    })
}

/// Announces a second connection if this node has a cold tier. Returns its token if the primary knows of such connections.
async fn announce_side_link<E: Env>(
    shared: &Shared<E>,
    wire: &mut Connection<E::Stream>,
) -> Result<Option<ReplId>, LinkEnd> {
    let Some(token) = shared.engine.keyspace.tier().map(|_| new_replid(&shared.env)) else { return Ok(None) };
    Ok(replconf(wire, &[b"REPLCONF", b"shoal-token", token.to_string().as_bytes()]).await?.then_some(token))
}

async fn introduce<E: Env>(
    shared: &Arc<Shared<E>>,
    target: &Target,
    wire: &mut Connection<E::Stream>,
) -> Result<(), LinkEnd> {
    let settings = shared.settings.load_full();
    wire.command(&[b"PING"]).await?;
    let answer = wire.line().await?;
    // As Redis: these errors say that a server is there that wants a password.
    const TOLERATED: [&str; 4] = ["+", "-NOAUTH", "-NOPERM", "-ERR operation not permitted"];
    if !TOLERATED.iter().any(|t| answer.starts_with(t)) {
        return Err(LinkEnd::Refused(answer));
    }
    log_in(shared, target, wire).await?;
    let own_port = match settings.is_replication_tls && settings.tls_port != 0 {
        true => settings.tls_port,
        false => settings.port,
    };
    let port = match (settings.replica_announce_port, settings.announce_port) {
        (0, 0) => own_port,
        (0, port) => port,
        (port, _) => port,
    };
    let ip = match settings.replica_announce_ip.is_empty() {
        true => settings.announce_ip.clone(),
        false => settings.replica_announce_ip.clone(),
    };
    let port = port.to_string();
    replconf(wire, &[b"REPLCONF", b"listening-port", port.as_bytes()]).await?;
    if !ip.is_empty() {
        replconf(wire, &[b"REPLCONF", b"ip-address", ip.as_bytes()]).await?;
    }
    // Primaries without a feature level know what a replica has by these words alone.
    replconf(
        wire,
        &[
            b"REPLCONF",
            b"capa",
            b"eof",
            b"capa",
            b"psync2",
            b"capa",
            b"shoal",
            b"capa",
            b"series",
            b"capa",
            b"graph",
        ],
    )
    .await?;
    let version = PeerVersion::VALKEY_9.to_string();
    replconf(wire, &[b"REPLCONF", b"version", version.as_bytes()]).await?;
    let level = exchange_levels(wire).await?;
    shared.replication.state().link.level = level;
    let mut databases = None;
    if level.is_some() && !shared.settings().is_cluster {
        wire.command(&[b"REPLCONF", super::state::DATABASES_OPTION.as_bytes(), b"?"]).await?;
        databases = wire.line().await?.strip_prefix(':').and_then(|number| number.parse().ok());
        if let Some(term) = shared.backup.last_term() {
            let (option, term) = (crate::backup::state::TERM_OPTION, format!("{:016x}", term.0));
            replconf(wire, &[b"REPLCONF", option.as_bytes(), term.as_bytes()]).await?;
        }
    }
    shared.replication.state().link.databases = databases;
    if let Some(node) = target.node {
        let words = [node.to_string(), target.generation.to_string(), target.tenure.to_string()];
        let [node, generation, tenure] = words.each_ref().map(|w| w.as_bytes());
        wire.command(&[b"REPLCONF", b"shoal-node", node, generation, tenure]).await?;
        identity::check(shared, target.tenure, level, wire).await?;
        let mut term_start = None;
        if level >= Some(FeatureLevel::BEST_COPY) {
            wire.command(&[b"REPLCONF", super::state::TERM_START_OPTION.as_bytes(), b"?"]).await?;
            term_start = wire.line().await?.strip_prefix(':').and_then(|number| number.parse().ok());
        }
        shared.replication.state().term_start = Offset(term_start.unwrap_or(0));
    }
    Ok(())
}

/// Tells the primary our feature level, and returns its own. Redis, Valkey and releases without levels answer with an error.
async fn exchange_levels<S>(wire: &mut Connection<S>) -> Result<Option<FeatureLevel>, LinkEnd>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    let own = FeatureLevel::CURRENT.to_string();
    wire.command(&[b"REPLCONF", LEVEL_OPTION.as_bytes(), own.as_bytes()]).await?;
    Ok(wire.line().await?.strip_prefix(':').and_then(FeatureLevel::parse))
}

/// What a primary does not understand of this it can do without. Returns whether it does.
async fn replconf<S>(wire: &mut Connection<S>, args: &[&[u8]]) -> Result<bool, LinkEnd>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    wire.command(args).await?;
    let answer = wire.line().await?;
    if answer.starts_with('-') {
        tracing::debug!(
            "(Non critical) Master does not understand {:?}: {answer}",
            String::from_utf8_lossy(args[1])
        );
    }
    Ok(!answer.starts_with('-'))
}

/// Asks for the stream; on return it follows in `wire`, and the data here is that of the feed's end.
async fn sync<E: Env>(
    shared: &Arc<Shared<E>>,
    target: &Target,
    wire: &mut Connection<E::Stream>,
) -> Result<(), LinkEnd> {
    let (has_history, is_stuck, replid) = {
        let state = shared.replication.state();
        let is_given_up = target.node.is_some() && state.may_discard == Some(target.generation);
        (state.has_history && !is_given_up, state.is_stuck, state.history.replid())
    };
    let end = shared.feed.end();
    if is_stuck && has_history && target.node.is_some() && end > Offset(0) {
        // D10, as below.
        refuse(shared, target);
        return Err(LinkEnd::Io(std::io::Error::other("this copy lacks a write, and is given up first")));
    }
    let has_history = has_history && !is_stuck;
    let is_hand_over = failover::is_in_progress(shared);
    let (replid, place) = match has_history {
        true => (replid.to_string(), (end.0 + 1).to_string()),
        false => ("?".into(), "-1".into()),
    };
    if has_history {
        tracing::info!("Trying a partial resynchronization (request {replid}:{place}).");
    }
    let request: [&[u8]; 4] = [b"PSYNC", replid.as_bytes(), place.as_bytes(), b"FAILOVER"];
    wire.command(&request[..if is_hand_over { 4 } else { 3 }]).await?;
    let answer = wire.line().await?;
    if is_hand_over {
        match answer.starts_with('+') {
            true => failover::finish(shared),
            false => failover::abort(shared, "Failover target rejected psync request"),
        }
    }
    let words: Vec<&str> = answer.split_whitespace().collect();
    match words[..] {
        ["+CONTINUE"] => {}
        ["+CONTINUE", replid] => {
            let replid = parse_replid(replid)?;
            rename(shared, replid, end);
        }
        ["+FULLRESYNC", ..] if has_history && target.node.is_some() && end > Offset(0) => {
            // D10: what others may count on is not thrown away before its generation has ended.
            refuse(shared, target);
            return Err(LinkEnd::Refused("a full sync, while this copy may be counted on".into()));
        }
        ["+FULLRESYNC", replid, offset] => {
            let offset: u64 =
                offset.parse().map_err(|_| LinkEnd::Protocol(format!("no offset: {offset:?}")))?;
            let replid = parse_replid(replid)?;
            tracing::info!("Full resync from master: {replid}:{offset}");
            set_stage(shared, LinkStage::Sync);
            load::receive(shared, wire, replid, Offset(offset)).await?;
            tracing::info!("MASTER <-> REPLICA sync: Finished with success");
            return Ok(());
        }
        ["-DIVERGED", ..] => {
            refuse(shared, target);
            return Err(LinkEnd::Refused(answer));
        }
        _ => return Err(LinkEnd::Refused(answer)),
    }
    tracing::info!("MASTER <-> REPLICA sync: Master accepted a Partial Resynchronization.");
    Ok(())
}

/// Tells the control loop that the copy of this generation cannot be continued.
fn refuse<E: Env>(shared: &Shared<E>, target: &Target) {
    shared.replication.state().is_refused = Some(target.generation);
    shared.replication.acknowledged.notify_one();
}

fn parse_replid(text: &str) -> Result<ReplId, LinkEnd> {
    ReplId::from_hex(text.as_bytes()).ok_or_else(|| LinkEnd::Protocol(format!("no replid: {text:?}")))
}

/// The primary's history has another name from here on.
fn rename<E: Env>(shared: &Shared<E>, replid: ReplId, end: Offset) {
    let mut state = shared.replication.state();
    if state.history.replid() != replid {
        state.history.shift(replid, end);
        tracing::info!("Master replication ID changed to {replid}");
        drop(state);
        shared.replication.next_turn();
    }
}

/// Keeps the stream going. It reads and acknowledges what the stream thread does not ([`inlet`]).
async fn stream_from<E: Env>(
    shared: &Arc<Shared<E>>,
    number: u64,
    wire: Connection<E::Stream>,
) -> Result<(), LinkEnd> {
    let (mut ack_due, mut is_asked) = (shared.env.now().mono, false);
    // The primary asked, and this much was not yet on our disk.
    let mut unsynced: Option<Offset> = None;
    let (arrivals, stream) = (&shared.replication.arrivals, &shared.replication.stream);
    arrivals.set_link(shared.env.arrivals_of(wire.stream()));
    let _watched = Watched(arrivals);
    let (socket, behind_psync) = wire.into_parts();
    inlet::hand_over(shared, number, behind_psync);
    stream.wake();
    let timeout = || Duration::from_secs(shared.settings().repl_timeout_s);
    let (mut own, open_inlet) = match shared.env.share(socket) {
        Ok(socket) => (None, Some(inlet::open(shared, number, socket))),
        Err(socket) => (Some(Connection::new(socket, timeout())), None),
    };
    let mut heard = shared.env.now().mono;
    loop {
        let now = shared.env.now().mono;
        let is_prompt = shared.settings().durability != Durability::Async;
        if std::mem::take(&mut is_asked) || now >= ack_due {
            let ack_every = if is_prompt { shared.settings().in_sync_lag() / 4 } else { ACK_EVERY };
            acknowledge(shared, number, own.as_mut()).await?;
            ack_due = shared.env.now().mono + ack_every;
        }
        let log_synced = Offset(shared.state.log_synced.load(Ordering::Acquire));
        unsynced = unsynced.filter(|end| shared.settings().appendonly && log_synced < *end);
        let is_busy = own.is_none() && stream.waiting_bytes() > 0;
        if is_busy {
            inlet::read_ahead(shared);
        }
        let is_full = inlet::is_full(shared);
        // What is not read while we hold back is not missed.
        heard = if is_full { now } else { heard.max(shared.replication.last_io().unwrap_or(heard)) };
        if now > heard + timeout() {
            return Err(LinkEnd::TimedOut);
        }
        let look = if is_full || is_busy { BUSY_LOOK } else { shared.env.until_next(LOOK) };
        tokio::select! {
            biased;
            Told { is_asked: asked, end } = stream.told() => {
                if let Some(end) = end {
                    return Err(end);
                }
                if asked {
                    unsynced = Some(shared.feed.end());
                }
                is_asked |= asked || is_prompt;
            }
            Some(read) = read(own.as_mut().filter(|_| !is_full)) => {
                inlet::hand_over(shared, number, read?);
                stream.wake();
            }
            () = tokio::time::sleep(look), if is_full || open_inlet.is_some() => {}
            () = shared.replication.log_synced.notified(), if is_prompt || unsynced.is_some() => is_asked = true,
            () = tokio::time::sleep(ack_due.since(now)) => {}
        }
    }
}

/// `own`: the connection, unless it is shared with the stream thread.
async fn read<S: tokio::io::AsyncRead + Unpin>(
    own: Option<&mut Connection<S>>,
) -> Option<Result<Vec<u8>, LinkEnd>> {
    let wire = own?;
    Some(wire.fill().await.map(|_| wire.take()))
}

async fn acknowledge<E: Env>(
    shared: &Shared<E>,
    number: u64,
    own: Option<&mut Connection<E::Stream>>,
) -> Result<(), LinkEnd> {
    let Some(wire) = own else {
        inlet::acknowledge(shared);
        return Ok(());
    };
    let mut command = Vec::new();
    inlet::write_acknowledgement(shared, number, &mut command);
    wire.send(&command).await
}
