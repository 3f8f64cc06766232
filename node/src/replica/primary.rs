//! The primary's side of a replica's link: +CONTINUE, or +FULLRESYNC with a snapshot, then the feed.
//!
//! The link lives in the task of the connection that sent PSYNC. That moves to the first worker if it can.
//! Invariant: nothing of a history reaches a replica after that history got another name: the turn is looked at after
//! the bytes were taken from the feed and before they are sent.

use super::outlets::Outlet;
use super::peer_version::Readable;
use super::state::SyncRequest;
use super::state::{Greeting, Replica, Stage, new_replid};
use super::sync_queue::{Job, Payload, Piece, Waker};
use super::temporary_file::TemporaryFile;
use super::wait;
use crate::env::Env;
use crate::peer::older;
use crate::persist::TEMPORARY_FOR_REPLICA;
use crate::shared::Shared;
use crate::worker::connection::Connection;
use proto::resp::{Limits, Request, parse_request};
use proto::{Mono, Offset, ReplId};
use replication::feed::{Keep, Reader};
use std::cell::Cell;
use std::fmt;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Notify;

/// Why a link ended.
enum End {
    Killed,
    Closed,
    TimedOut,
    OverLimit(u64),
    NoRoom(u64),
    HistoryChanged,
    BytesGone,
    RdbSent,
    SnapshotFailed,
    /// It follows another term than the one in which we lead.
    OtherTenure,
    /// It has to be thrown away first, by decision.
    Diverged,
    LacksSeries,
    LacksGraphs,
    LacksWriters,
    Io(std::io::Error),
    Nonsense(String),
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            End::Killed => f.write_str("killed"),
            End::Closed => f.write_str("closed by the replica"),
            End::TimedOut => f.write_str("silent for too long"),
            End::OverLimit(bytes) => write!(f, "{bytes} bytes behind, above the limit"),
            End::NoRoom(bytes) => {
                write!(f, "{bytes} bytes behind, and this process has no memory for more. Lower maxmemory")
            }
            End::HistoryChanged => f.write_str("the replication history changed"),
            End::BytesGone => f.write_str("the backlog no longer has what it needs"),
            End::OtherTenure => {
                f.write_str("it has another view of who is primary, as just after a failover")
            }
            End::Diverged => f.write_str("its data have diverged, and are discarded first"),
            End::LacksSeries => f.write_str("its release has no time series"),
            End::LacksGraphs => f.write_str("its release has no graphs"),
            End::LacksWriters => f.write_str("its release cannot read the ledgers of this region"),
            End::SnapshotFailed => f.write_str("the snapshot failed"),
            End::RdbSent => f.write_str("the RDB transfer is complete"),
            End::Io(error) => error.fmt(f),
            End::Nonsense(what) => write!(f, "it sent {what}"),
        }
    }
}

struct Link<'a, E: Env> {
    shared: &'a Arc<Shared<E>>,
    connection: &'a Rc<Connection<E>>,
    greeting: Greeting,
    request: SyncRequest,
    name: String,
    turn: u64,
    wake: Arc<Waker>,
    last_heard: Cell<Mono>,
    last_sent: Cell<Mono>,
    is_online: Cell<bool>,
    first_ack: Notify,
    /// Where its reader of the feed stands.
    position: Cell<Option<u64>>,
    /// Bytes of its snapshot that wait to be sent.
    unsent: Arc<AtomicU64>,
    soft_since: Cell<Option<Mono>>,
}

/// Looks at limits and silence.
const LOOK: Duration = Duration::from_millis(100);
/// The same while the replica has been sent all.
const LOOK_AT_REST: Duration = Duration::from_secs(1);
/// A replica sends short commands only.
const INPUT_BYTES_MAX: usize = 64 * 1024;
/// Bytes taken from the feed at a time.
const SEND_BYTES: usize = 256 * 1024;

/// Serves a replica until its link ends. The connection's replies so far have been sent.
pub async fn serve<E: Env>(shared: &Arc<Shared<E>>, connection: &Rc<Connection<E>>, request: SyncRequest) {
    let now = shared.env.now().mono;
    let id = connection.id;
    let (greeting, ip, turn) = {
        let mut state = shared.replication.state();
        let greeting = state.greetings.get(&id).cloned().unwrap_or_default();
        let ip =
            greeting.ip.clone().unwrap_or_else(|| connection.client.peer.ip().to_canonical().to_string());
        let replica = Replica { greeting: greeting.clone(), ip: ip.clone(), stage: Stage::Waiting };
        if !shared.feed.is_backlog_on() {
            // Redis: without a backlog the offset stood still, so no earlier replica may go on from it.
            state.history.replace(new_replid(&shared.env));
            shared.feed.turn_backlog_on();
        }
        state.replicas.insert(id, replica);
        state.acks.add(id, now);
        (greeting, ip, shared.replication.turn())
    };
    let link = Link {
        name: format!("{ip}:{}", greeting.port),
        shared,
        connection,
        greeting,
        request,
        turn,
        wake: Arc::default(),
        last_heard: Cell::new(now),
        last_sent: Cell::new(now),
        is_online: Cell::new(false),
        first_ack: Notify::new(),
        position: Cell::new(None),
        unsent: Arc::default(),
        soft_since: Cell::new(None),
    };
    tracing::info!("Replica {} asks for synchronization", link.name);
    let end = tokio::select! {
        biased;
        end = link.listen() => end,
        Err(end) = link.send() => end,
    };
    match end {
        End::RdbSent => {
            tracing::info!("Close the connection with replica {} as RDB transfer is complete", link.name)
        }
        End::TimedOut => {
            tracing::warn!("Disconnecting timedout replica (streaming sync): {}", link.name)
        }
        end => tracing::warn!("Connection with replica {} lost: {end}", link.name),
    }
}

/// A link that workers send on; taken back also when the link ends.
struct Lent<'l, 'a, E: Env>(&'l Link<'a, E>);

impl<E: Env> Lent<'_, '_, E> {
    fn take(&self) -> Option<Outlet> {
        self.0.shared.replication.outlets.take(self.0.connection.id)
    }
}

impl<E: Env> Drop for Lent<'_, '_, E> {
    fn drop(&mut self) {
        self.take();
    }
}

impl<E: Env> Link<'_, E> {
    fn now(&self) -> Mono {
        self.shared.env.now().mono
    }
    fn set_stage(&self, stage: Stage) {
        let mut state = self.shared.replication.state();
        if let Some(replica) = state.replicas.get_mut(&self.connection.id) {
            replica.stage = stage;
        }
        let mut finished = Vec::new();
        if stage == Stage::Online {
            finished = state.acks.set_online(self.connection.id, self.now());
            self.is_online.set(true);
        }
        super::count_good(self.shared, &state.acks, self.now());
        drop(state);
        wait::answer(self.shared, finished);
        self.shared.replication.acknowledged.notify_one();
    }

    // What the replica says.

    /// Reads acknowledgements until the link has to end.
    async fn listen(&self) -> End {
        // It runs on through acknowledgements: a replica that sends many may fall behind all the same.
        let mut look = std::pin::pin!(tokio::time::sleep(LOOK));
        let mut is_at_rest = false;
        loop {
            let read = poll_fn(|cx| match self.connection.is_closed() {
                true => Poll::Ready(Err(End::Killed)),
                false => self.connection.poll_input(cx).map_err(End::Io),
            });
            let end = tokio::select! {
                biased;
                read = read => match read {
                    Ok(0) => Some(End::Closed),
                    Ok(_) => {
                        self.last_heard.set(self.now());
                        self.hear().err()
                    }
                    Err(end) => Some(end),
                },
                () = self.shared.replication.stream_moved.notified(), if is_at_rest => {
                    is_at_rest = false;
                    look.set(tokio::time::sleep(self.shared.env.until_next(LOOK)));
                    self.check().err()
                }
                () = &mut look => {
                    let end = self.check().err();
                    is_at_rest = self.is_online.get() && self.connection.client.output_bytes.load(Ordering::Relaxed) == 0;
                    let period = if is_at_rest { LOOK_AT_REST } else { LOOK };
                    look.set(tokio::time::sleep(self.shared.env.until_next(period)));
                    end
                }
            };
            if let Some(end) = end {
                return end;
            }
        }
    }

    fn hear(&self) -> Result<(), End> {
        let mut input = self.connection.input.borrow_mut();
        let limits = Limits::authenticated(INPUT_BYTES_MAX);
        let (mut at, mut spans) = (0, Vec::new());
        loop {
            spans.clear();
            let request = parse_request(&input, at, &limits, &mut spans, &mut None)
                .map_err(|error| End::Nonsense(error.0))?;
            at = match request {
                Request::Incomplete => break,
                // An empty line says that the replica lives, while it loads for instance.
                Request::Inline { end, .. } => end,
                Request::Command { end } => {
                    let word = |i: usize| spans.get(i).map_or(&b""[..], |s: &proto::resp::Span| s.of(&input));
                    if word(0).eq_ignore_ascii_case(b"replconf") && word(1).eq_ignore_ascii_case(b"ack") {
                        self.acknowledge(word(2), word(3), word(4));
                    }
                    end
                }
            };
        }
        input.drain(..at);
        if input.len() > INPUT_BYTES_MAX {
            return Err(End::Nonsense("more than any acknowledgement takes".into()));
        }
        Ok(())
    }

    fn acknowledge(&self, offset: &[u8], word: &[u8], synced: &[u8]) {
        let number = |text: &[u8]| engine::text::number::parse_i64(text).and_then(|n| u64::try_from(n).ok());
        let Some(offset) = number(offset) else { return };
        // No replica has what does not exist yet.
        let offset = Offset(offset).min(self.shared.feed.end());
        if word.eq_ignore_ascii_case(b"fack")
            && let Some(synced) = number(synced)
        {
            let synced = Offset(synced).min(offset);
            self.shared.replication.state().acks.set_synced(self.connection.id, synced);
        }
        let finished =
            self.shared.replication.state().acks.acknowledge(self.connection.id, offset, self.now());
        wait::answer(self.shared, finished);
        super::confirm::confirm(self.shared, Some(self.connection.id));
        if self.shared.state.is_paused.load(Ordering::Relaxed) {
            self.shared.replication.round_due.notify_one();
        }
        self.first_ack.notify_one();
        self.connection.client.last_active_ms.store(self.shared.env.now().wall.0, Ordering::Relaxed);
    }

    fn check(&self) -> Result<(), End> {
        let now = self.now();
        let settings = self.shared.settings();
        // While it loads a snapshot, taking bytes is a sign of life as well.
        let alive = match self.is_online.get() {
            true => self.last_heard.get(),
            false => self.last_heard.get().max(self.last_sent.get()),
        };
        if self.request.is_psync && now.since(alive) > Duration::from_secs(settings.repl_timeout_s) {
            return Err(End::TimedOut);
        }
        if self.shared.replication.turn() != self.turn {
            return Err(End::HistoryChanged);
        }
        let lent = self.shared.replication.outlets.position(self.connection.id);
        let lag = lent.or(self.position.get()).map_or(0, |p| self.shared.feed.end().0.saturating_sub(p));
        let bytes = lag + self.unsent.load(Ordering::Relaxed);
        self.connection.client.output_bytes.store(bytes as usize, Ordering::Relaxed);
        let over_limit = |end| {
            self.shared.counters.tallies.add(crate::shared::tallies::Tally::OutputLimitClosed, 1);
            Err(end)
        };
        let limit = settings.output_limits[1];
        // Redis: a limit below the backlog's size would close links that cost nothing.
        let backlog = settings.backlog_bytes as u64;
        if limit.hard_bytes > 0 && bytes > limit.hard_bytes.max(backlog) {
            return over_limit(End::OverLimit(bytes));
        }
        if bytes > backlog && crate::memory::room::is_exceeded_by_replica(self.shared, bytes) {
            return over_limit(End::NoRoom(bytes));
        }
        if limit.soft_bytes == 0 || bytes <= limit.soft_bytes.max(backlog) {
            self.soft_since.set(None);
            return Ok(());
        }
        let since = self.soft_since.get().unwrap_or(now);
        self.soft_since.set(Some(since));
        match now.since(since) > Duration::from_secs(limit.soft_s) {
            true => over_limit(End::OverLimit(bytes)),
            false => Ok(()),
        }
    }

    // What the replica gets.

    async fn send(&self) -> Result<std::convert::Infallible, End> {
        if self.greeting.tenure.is_some_and(|tenure| tenure != self.shared.replication.tenure()) {
            // D12, D15: a primary that was restarted is nothing until that is decided, least of all a source of syncs.
            self.write(b"-NOMASTERLINK Can't SYNC in another tenure than the replica's\r\n").await?;
            return Err(End::OtherTenure);
        }
        let is_shoal = self.greeting.is_shoal || self.greeting.node.is_some();
        let level = self.shared.replication.state().levels.get(&self.connection.id).copied();
        let lacks = |has_capa| is_shoal && older::lacks_data_type(level, has_capa);
        let bar = lacks(self.greeting.has_series).then(|| self.shared.engine.keyspace.bar_series());
        if let Some(None) = bar {
            self.write(b"-NOMASTERLINK This server has had time series: upgrade the replica\r\n").await?;
            return Err(End::LacksSeries);
        }
        let graph_bar = lacks(self.greeting.has_graphs).then(|| self.shared.engine.keyspace.bar_graphs());
        if let Some(None) = graph_bar {
            self.write(b"-NOMASTERLINK This server has had graphs: upgrade the replica\r\n").await?;
            return Err(End::LacksGraphs);
        }
        if self.shared.regions.data.has_writers()
            && level.is_some_and(|own| own < proto::FeatureLevel::REGION_WRITERS)
        {
            self.write(b"-NOMASTERLINK This region has reached feature level 10: upgrade this replica\r\n")
                .await?;
            return Err(End::LacksWriters);
        }
        let lacks_fine_times = is_shoal && level < Some(proto::FeatureLevel::FINE_TIMES);
        let _time_bar = lacks_fine_times.then(|| self.shared.graphs.bar_fine_times());
        let reader = match self.try_continue() {
            Some((reader, replid)) => {
                let text = match self.greeting.can_psync2 {
                    true => format!("+CONTINUE {replid}\r\n"),
                    false => "+CONTINUE\r\n".to_string(),
                };
                self.write(text.as_bytes()).await?;
                reader
            }
            None if self.is_copy_counted() => {
                self.write(b"-DIVERGED a full sync is needed, and follows when this replica is outside the in-sync set\r\n").await?;
                return Err(End::Diverged);
            }
            None => self.full_sync().await?,
        };
        self.stream(reader).await
    }

    /// A reader from where the replica is, if that is in our history and still held.
    fn try_continue(&self) -> Option<(Reader, ReplId)> {
        let mut state = self.shared.replication.state();
        let Some((replid, offset)) = self.request.has else {
            // Redis 7.0: a replica that asks for "?" wants a full sync; that is no failure.
            state.info.partial_err += self.request.is_named as u64;
            return None;
        };
        let reader = match state.history.covers(replid, offset) && state.has_history {
            true => self.shared.feed.attach(offset, Keep::All, self.wake.clone()).ok(),
            false => None,
        };
        let Some(reader) = reader else {
            state.info.partial_err += 1;
            tracing::info!(
                "Partial resynchronization not accepted: replica {} asked for {replid} from {}, we are {} at {}",
                self.name,
                offset.0 + 1,
                state.history.replid(),
                self.shared.feed.end()
            );
            return None;
        };
        state.info.partial_ok += 1;
        tracing::info!(
            "Partial resynchronization request from {} accepted. Sending {} bytes of backlog starting from offset {}.",
            self.name,
            self.shared.feed.end().0 - offset.0,
            offset.0 + 1
        );
        let replid = state.history.replid();
        // Until it says more, it has what it asked to go on from.
        state.acks.acknowledge(self.connection.id, offset, self.now());
        Some((reader, replid))
    }

    /// D10: a member that has a copy and cannot go on with ours says so, and gives it up in order. The control loop is told.
    fn is_copy_counted(&self) -> bool {
        let (Some((node, generation)), Some(tenure)) = (self.greeting.node, self.greeting.tenure) else {
            return false;
        };
        if self.request.has.is_none_or(|(_, offset)| offset == Offset(0)) {
            return false;
        }
        self.shared.replication.state().diverged.insert(node, (tenure, generation));
        self.shared.replication.acknowledged.notify_one();
        true
    }

    async fn full_sync(&self) -> Result<Reader, End> {
        tracing::info!("Full resync requested by replica {}", self.name);
        let has_cold_values = self.shared.engine.keyspace.tier().is_some_and(|tier| tier.keys() > 0);
        if has_cold_values && self.request.is_psync && self.greeting.token.is_none() {
            tracing::warn!(
                "Replica {} announces no cold-dir: it may need memory for all data, those on flash here included",
                self.name
            );
        }
        let (mut payload, reader, replid) = self.begin().await?;
        self.shared.replication.state().info.full_syncs += 1;
        self.position.set(Some(reader.position().0));
        if self.request.is_psync {
            self.write(format!("+FULLRESYNC {replid} {}\r\n", reader.position()).as_bytes()).await?;
        }
        self.set_stage(Stage::Snapshot);
        match self.greeting.can_eof {
            true => self.send_with_mark(&mut payload).await?,
            false => self.send_with_length(&mut payload).await?,
        }
        drop(payload);
        if self.greeting.is_rdb_only {
            return Err(End::RdbSent);
        }
        tracing::info!("Synchronization with replica {} succeeded", self.name);
        if self.greeting.can_eof && self.request.is_psync {
            // A stock replica finds the mark only while it is the last thing that came.
            self.first_ack.notified().await;
        }
        Ok(reader)
    }

    /// Waits for the snapshot; says meanwhile that we live.
    async fn begin(&self) -> Result<(Payload, Reader, ReplId), End> {
        const NEWLINE_EVERY: Duration = Duration::from_secs(1);
        let Greeting { version, is_shoal, .. } = self.greeting;
        let readable = Readable::of(version, is_shoal, self.shared.settings().rdb_version as u16);
        let (job, mut payload) = Job::new(readable, self.wake.clone(), self.unsent.clone());
        // Without the control thread the node is going down.
        self.shared.replication.syncs.send(job).map_err(|_| End::Killed)?;
        loop {
            tokio::select! {
                biased;
                piece = payload.next() => return match piece {
                    Some(Piece::Begin { reader, replid }) => Ok((payload, reader, replid)),
                    _ => Err(End::SnapshotFailed),
                },
                () = tokio::time::sleep(NEWLINE_EVERY) => {
                    if self.request.is_psync {
                        self.write(b"\n").await?;
                    }
                }
            }
        }
    }

    /// The next bytes of the snapshot; `None` behind its end.
    async fn piece(&self, payload: &mut Payload) -> Result<Option<bytes::Bytes>, End> {
        match payload.next().await {
            Some(Piece::Bytes(bytes)) => Ok(Some(bytes)),
            Some(Piece::End) => Ok(None),
            Some(Piece::Begin { .. }) | None => Err(End::SnapshotFailed),
        }
    }

    async fn send_with_mark(&self, payload: &mut Payload) -> Result<(), End> {
        let mark = new_replid(&self.shared.env).to_string();
        self.write(format!("$EOF:{mark}\r\n").as_bytes()).await?;
        if self.greeting.is_without_data {
            let mut out = Vec::new();
            let mut writer = storage::rdb::RdbWriter::new(storage::rdb::Format::default());
            writer.header(&[], &mut out);
            for library in self.shared.engine.scripts.libraries.set().libraries.values() {
                writer.function(&library.text, &mut out);
            }
            writer.finish(&mut out);
            self.write(&out).await?;
            return self.write(mark.as_bytes()).await;
        }
        while let Some(piece) = self.piece(payload).await? {
            self.write(&piece).await?;
            payload.sent(piece.len());
        }
        self.write(mark.as_bytes()).await
    }

    /// For those that want the length first: through a file.
    async fn send_with_length(&self, payload: &mut Payload) -> Result<(), End> {
        let env = &self.shared.env;
        let path = format!("{TEMPORARY_FOR_REPLICA}{}.rdb", self.connection.id);
        // Until the file is removed.
        let claim = self.shared.persist.claims.claim(&path).await;
        let file = TemporaryFile::new(env, claim.path().into());
        let (disk, path) = (env.disk(), file.path.clone());
        let mut writer = env.blocking(move || disk.create(&path)).await.map_err(End::Io)?;
        while let Some(piece) = self.piece(payload).await? {
            let len = piece.len();
            let (back, result) = env
                .blocking(move || {
                    let result = writer.write(&piece);
                    (writer, result)
                })
                .await;
            writer = back;
            result.map_err(End::Io)?;
            payload.sent(len);
            if self.request.is_psync {
                self.write(b"\n").await?;
            }
        }
        let len = writer.len();
        drop(writer);
        self.write(format!("${len}\r\n").as_bytes()).await?;
        let mut at = 0;
        while at < len {
            let (disk, path) = (env.disk(), file.path.clone());
            let want = (len - at).min(SEND_BYTES as u64) as usize;
            let piece = env
                .blocking(move || {
                    let mut piece = vec![0; want];
                    disk.read_at(&path, at, &mut piece).map(|n| {
                        piece.truncate(n);
                        piece
                    })
                })
                .await
                .map_err(End::Io)?;
            if piece.is_empty() {
                return Err(End::Io(std::io::ErrorKind::UnexpectedEof.into()));
            }
            self.write(&piece).await?;
            at += piece.len() as u64;
        }
        Ok(())
    }

    async fn stream(&self, mut reader: Reader) -> Result<std::convert::Infallible, End> {
        self.position.set(Some(reader.position().0));
        self.set_stage(Stage::Online);
        let mut sender = self.shared.env.second_sender(&self.connection.stream.borrow());
        loop {
            let pieces = reader.pieces(SEND_BYTES).map_err(|_| End::BytesGone)?;
            if self.shared.replication.turn() != self.turn {
                return Err(End::HistoryChanged);
            }
            if pieces.is_empty() {
                reader = self.rest(reader, &mut sender).await;
                continue;
            }
            for piece in pieces {
                self.write(&piece).await?;
                reader.advance(reader.position().plus(piece.len() as u64));
                self.position.set(Some(reader.position().0));
            }
        }
    }

    /// Waits until this task has something to send. Meanwhile the workers send, where the socket lets them.
    async fn rest(&self, reader: Reader, sender: &mut Option<Box<dyn std::io::Write + Send>>) -> Reader {
        let Some(socket) = sender.take() else {
            if !reader.wait() {
                self.wake.notified().await;
            }
            return reader;
        };
        let (client, wake) = (self.connection.client.clone(), self.wake.clone());
        let outlet = Outlet { client, reader, socket, turn: self.turn, wake, is_over: false };
        self.shared.replication.lend(self.connection.id, outlet, &self.shared.counters.net_out);
        let lent = Lent(self);
        self.wake.notified().await;
        let Outlet { reader, socket, .. } = lent.take().expect("nobody else takes it back");
        *sender = Some(socket);
        reader
    }

    async fn write(&self, bytes: &[u8]) -> Result<(), End> {
        let mut sent = 0;
        poll_fn(|cx| {
            while sent < bytes.len() {
                match self.connection.poll_output(cx, &bytes[sent..]) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(Ok(0)) => return Poll::Ready(Err(End::Closed)),
                    Poll::Ready(Ok(n)) => {
                        sent += n;
                        self.last_sent.set(self.now());
                    }
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(End::Io(error))),
                }
            }
            Poll::Ready(Ok(()))
        })
        .await?;
        let net_out = &self.shared.counters.net_out;
        net_out.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(())
    }
}
