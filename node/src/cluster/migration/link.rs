//! One attempt of a move, as bytes: BEGIN, ROOM, the snapshot, the writes behind it, CHECK; and the target's replies.

use super::import::BEGUN;
use super::writes::{each_command, moving_part, selected};
use crate::backup::marks;
use crate::cluster::decided::sharing;
use crate::env::Env;
use crate::peer::{self, Connection, LinkEnd, Target, older};
use crate::persist::slot_copy::{RESTORED_BYTES_PER_S, Restorer, SlotCopy};
use crate::persist::snapshot::{SnapshotRequest, SnapshotStart, snapshot};
use crate::shared::Shared;
use engine::execute::session::Checksum;
use gossip::topology::Move;
use migration::Tag;
use proto::resp::{Value, encode_command};
use proto::{FeatureLevel, Slot};
use replication::feed::{Feed, Keep, Mark, Reader, Wake};
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use storage::rdb::Format;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::Notify;

/// Longest silence of the target while something is unacknowledged.
const SILENCE: Duration = Duration::from_secs(5);
/// Bytes sent at a time, about.
const CHUNK_BYTES: usize = 64 * 1024;

/// What the sending task and its owner share.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) is_copied: Cell<bool>,
    pub(super) failure: RefCell<Option<String>>,
    /// Commands sent, and replies to them.
    pub(super) sent: Cell<u64>,
    pub(super) acked: Cell<u64>,
    /// Those of `sent` that have left the buffer. A slow snapshot takes long to fill it.
    flushed: Cell<u64>,
    /// Of the largest value. The last piece of a graph may build an index of all the others.
    restore_bytes_max: Cell<usize>,
    /// The last reply that was a number.
    last_number: Cell<i64>,
    /// What the target has answered to STAMP.
    pub(super) stamp: Cell<u64>,
    /// The feed is sent up to here.
    pub(super) position: Cell<u64>,
    pub(super) keys: Cell<u64>,
    pub(super) changed: Notify,
    /// The target has said that it knows CHECK.
    pub(super) can_check: Cell<bool>,
    /// The slots are paused, and the target has not been sent everything up to the pause yet.
    pub(super) pause: Cell<Option<PausedAt>>,
    /// Wakes the sending task: the feed has grown, or the slots are paused.
    pub(super) has_work: Arc<Notify>,
}

/// The slots when they were paused.
#[derive(Clone, Copy)]
pub(super) struct PausedAt {
    /// What was written to them is in the feed before this offset.
    pub(super) feed_end: u64,
    pub(super) keys: u64,
}

impl Progress {
    /// Items that have numbers; BEGIN is item 0.
    pub(super) fn items(&self) -> u64 {
        self.sent.get()
    }
    /// Items acknowledged. The target's replies wait for its in-sync set, so that these are safe (S4).
    pub(super) fn safe(&self) -> u64 {
        self.acked.get()
    }
    /// What each wait for the target may take beyond its usual time.
    fn time_to_restore(&self) -> Duration {
        Duration::from_secs((self.restore_bytes_max.get() / RESTORED_BYTES_PER_S) as u64)
    }
    pub(super) fn fail(&self, reason: impl Into<String>) {
        self.failure.borrow_mut().get_or_insert(reason.into());
        self.changed.notify_one();
    }
}

/// One attempt: BEGIN, snapshot, feed.
pub(super) struct Sender<E: Env> {
    pub(super) shared: Arc<Shared<E>>,
    pub(super) mv: Move,
    pub(super) tag: Tag,
    pub(super) progress: Rc<Progress>,
}

struct FeedWake(Arc<Notify>);
impl Wake for FeedWake {
    fn wake(&self) {
        self.0.notify_one();
    }
}

impl<E: Env> Sender<E> {
    pub(super) async fn run(self) -> Result<(), String> {
        let (target, level) = self.target().ok_or("the target's address is not known")?;
        let failed = |end| match end {
            LinkEnd::Refused(error) => refusal(&error),
            end => format!("connecting to {}:{}: {end}", target.host, target.port),
        };
        let mut connection = peer::open(&self.shared, &target, SILENCE).await.map_err(failed)?;
        self.send_libraries(&mut connection).await.map_err(failed)?;
        let (stream, _) = connection.into_parts();
        let (reader, writer) = tokio::io::split(stream);
        // The owner ends an attempt by aborting this task. A second task would keep the connection open.
        let replies = async {
            read_replies(reader, level, self.progress.clone()).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            never = replies => never,
            result = self.send(writer, level) => result,
        }
    }

    /// A shard gets the libraries with its first slots. Those that it has already must be the same.
    async fn send_libraries(&self, target: &mut Connection<E::Stream>) -> Result<(), LinkEnd> {
        let has_slots =
            self.shared.topology.load().as_ref().is_some_and(|topology| topology.has_slots(self.mv.to));
        if has_slots || sharing::is_on(&self.shared) {
            return Ok(());
        }
        for (name, library) in &self.shared.engine.scripts.libraries.set().libraries {
            target.command(&[b"FUNCTION", b"LOAD", &library.text]).await?;
            match target.any_reply().await? {
                Value::Error(error) if error == format!("ERR Library '{name}' already exists") => {
                    let differs = has_other_text(target, name, &library.text).await?;
                    if differs {
                        return Err(LinkEnd::Refused(format!(
                            "ERR It has another version of library {name}. {REMEDY}"
                        )));
                    }
                }
                // Other code would run on the keys.
                Value::Error(error)
                    if error.starts_with("ERR Function ") && error.ends_with(" already exists") =>
                {
                    return Err(LinkEnd::Refused(format!(
                        "{error} there, so it cannot load library {name}. {REMEDY}"
                    )));
                }
                // Another attempt would not help, and the slots can move without it.
                Value::Error(error) if error.starts_with("ERR ") || error.starts_with("NOPERM ") => {
                    let (id, reason) = (self.mv.id, refusal(&error));
                    self.shared
                        .control
                        .note(format!("Slot migration {id:016x} goes on without library {name}: {reason}"));
                }
                Value::Error(error) => return Err(LinkEnd::Refused(error)),
                _ => {}
            }
        }
        Ok(())
    }

    /// Where the target listens, and its feature level.
    fn target(&self) -> Option<(Target, Option<FeatureLevel>)> {
        let topology = self.shared.topology.load_full()?;
        let shard = topology.shard(self.mv.to)?;
        let member = topology.member(shard.primary.node)?;
        let port = |is_tls| member.address.port_for(is_tls);
        Some((
            Target::of_node(&self.shared.settings(), &member.address.ip, port)
                .with_proof(&self.shared, member.id),
            self.shared.lowest_level([member.id]),
        ))
    }

    async fn send(&self, writer: WriteHalf<E::Stream>, level: Option<FeatureLevel>) -> Result<(), String> {
        let mut out = Out {
            writer,
            progress: self.progress.clone(),
            buf: Vec::new(),
            db: 0,
            checksum: Checksum::default(),
        };
        let Tag { id, epoch_from, epoch_to, attempt } = self.tag;
        let [id, from, to, attempt] = [id, epoch_from.0, epoch_to.0, attempt.into()].map(|n| n.to_string());
        let words = ["CLUSTER", "SYNCSLOTS", "BEGIN", &id, &from, &to, &attempt];
        out.command(&words.map(str::as_bytes));
        out.flush().await?;
        self.acknowledged(&out).await?;
        self.progress.changed.notify_one();
        if !self.progress.can_check.get() {
            tracing::warn!(
                "Slot migration {:016x}: the target is an older version, and cannot check what it gets",
                self.mv.id
            );
        }
        if level >= Some(FeatureLevel::BEST_COPY) && self.reserve(&mut out, 0).await? {
            let bytes = super::room::measure(&self.shared, &self.mv.slots).await;
            self.reserve(&mut out, bytes).await?;
        }
        let reader = self.copy(&mut out).await?;
        if self.progress.can_check.get() {
            self.replicated(&mut out).await?;
        }
        self.progress.position.set(reader.position().0);
        self.progress.is_copied.set(true);
        self.progress.changed.notify_one();
        self.follow(&mut out, reader).await
    }

    /// S11. False: the target takes any amount, so the slots need not be measured.
    async fn reserve(&self, out: &mut Out<E>, bytes: u64) -> Result<bool, String> {
        let [id, bytes] = [self.mv.id, bytes].map(|number| number.to_string());
        out.command(&["CLUSTER", "SYNCSLOTS", "ROOM", &id, &bytes].map(str::as_bytes));
        out.flush().await?;
        self.acknowledged(out).await?;
        Ok(self.progress.last_number.get() == 1)
    }

    /// Waits until everything that was sent is acknowledged.
    async fn acknowledged(&self, out: &Out<E>) -> Result<(), String> {
        let deadline = tokio::time::sleep(SILENCE * 4 + self.progress.time_to_restore());
        tokio::pin!(deadline);
        loop {
            if let Some(reason) = self.progress.failure.borrow().clone() {
                return Err(reason);
            }
            if out.progress.acked.get() == out.progress.sent.get() {
                return Ok(());
            }
            tokio::select! {
                biased;
                () = &mut deadline => return Err("the target does not answer".into()),
                () = tokio::time::sleep(Duration::from_millis(1)) => {}
            }
        }
    }

    /// Waits until the target's replicas have the copy too (S4).
    async fn replicated(&self, out: &mut Out<E>) -> Result<(), String> {
        const PAUSE: Duration = Duration::from_millis(5);
        let (mut least, mut since) = (i64::MAX, self.shared.env.now().mono);
        loop {
            out.command(&["CLUSTER", "SYNCSLOTS", "BEHIND"].map(str::as_bytes));
            out.flush().await?;
            self.acknowledged(out).await?;
            let now = self.shared.env.now().mono;
            match self.progress.last_number.get() {
                0 => return Ok(()),
                behind if behind < least => (least, since) = (behind, now),
                _ if now.since(since) > SILENCE * 4 + self.progress.time_to_restore() => {
                    return Err("a replica of the target does not take the keys".into());
                }
                _ => {}
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn copy(&self, out: &mut Out<E>) -> Result<Reader, String> {
        let request = SnapshotRequest { slots: Some(self.mv.slots.clone()), ..SnapshotRequest::default() };
        let wake: Arc<dyn Wake> = Arc::new(FeedWake(self.progress.has_work.clone()));
        let mut copy =
            Copy { feed: self.shared.feed.clone(), wake: Some(wake), reader: None, out, last: None };
        let mut sink = SlotCopy::new(Format::default(), &mut copy).at_scale(self.shared.env.scale());
        snapshot(&self.shared, &request, &mut sink).await.map_err(|e| e.to_string())?;
        copy.reader.take().ok_or_else(|| "the snapshot did not begin".into())
    }

    /// Sends the units of the moving slots for as long as the attempt lasts.
    async fn follow(&self, out: &mut Out<E>, mut reader: Reader) -> Result<(), String> {
        const MARKS: usize = 1024;
        loop {
            let marks = self.shared.feed.marks(reader.position(), MARKS);
            for mark in &marks {
                self.unit(out, mark)?;
                if out.buf.len() >= CHUNK_BYTES {
                    out.flush().await?;
                }
            }
            self.end_pause(out, marks.last().map_or(reader.position(), |last| last.end).0);
            out.flush().await?;
            if let Some(last) = marks.last() {
                reader.advance(last.end);
                self.progress.position.set(last.end.0);
                self.progress.changed.notify_one();
            }
            if marks.len() < MARKS && !reader.wait() {
                self.progress.has_work.notified().await;
            }
        }
    }

    /// Once all writes from before a pause are sent, asks the target to compare what it has (S10). `position`: of the feed.
    fn end_pause(&self, out: &mut Out<E>, position: u64) {
        let Some(paused) = self.progress.pause.get().filter(|paused| position >= paused.feed_end) else {
            return;
        };
        if let Some(words) = marks::stamp_command(&self.shared, self.mv.to) {
            out.command(&words.each_ref().map(Vec::as_slice));
        }
        if self.progress.can_check.get() {
            let [id, keys, checksum] =
                [self.mv.id, paused.keys, out.checksum.0].map(|number| number.to_string());
            out.command(&["CLUSTER", "SYNCSLOTS", "CHECK", &id, &keys, &checksum].map(str::as_bytes));
        }
        self.progress.pause.set(None);
        self.progress.changed.notify_one();
    }

    fn unit(&self, out: &mut Out<E>, mark: &Mark) -> Result<(), String> {
        let mut bytes = Vec::new();
        let is_moving = |slot: Slot| self.mv.slots.iter().any(|r| r.contains(slot));
        if mark.slot.is_some_and(|slot| !is_moving(slot)) {
            return Ok(());
        }
        let len = (mark.end.0 - mark.start.0) as usize;
        self.shared.feed.read(mark.start, len, &mut bytes).map_err(|_| "the feed has lost a write")?;
        if mark.slot.is_some() {
            out.encoded(mark.db, &bytes);
        } else {
            let commands = moving_part(&self.shared.engine.table, mark.db, &bytes, &is_moving)?;
            commands.iter().for_each(|(db, command)| out.encoded(*db, command));
        }
        Ok(())
    }
}

const REMEDY: &str = "Remove that with FUNCTION DELETE at the target, and move the slots again";

/// Whether a node shows a library with another text than this.
async fn has_other_text<S: AsyncRead + AsyncWrite + Unpin>(
    node: &mut Connection<S>,
    name: &str,
    text: &[u8],
) -> Result<bool, LinkEnd> {
    node.command(&[b"FUNCTION", b"LIST", b"WITHCODE", b"LIBRARYNAME", name.as_bytes()]).await?;
    let listed = node.any_reply().await?;
    let fields = listed
        .as_list()
        .unwrap_or_default()
        .iter()
        .filter_map(Value::as_list)
        .flat_map(|fields| fields.as_chunks::<2>().0.iter());
    let mut texts = fields.filter(|field| field[0].as_text() == Some("library_code")).peekable();
    Ok(texts.peek().is_some() && texts.all(|field| field[1].as_bytes() != Some(text)))
}

/// Commands on their way.
struct Out<E: Env> {
    writer: WriteHalf<E::Stream>,
    progress: Rc<Progress>,
    buf: Vec<u8>,
    /// The database that the target has selected.
    db: u16,
    /// Of all commands from BEGIN on.
    checksum: Checksum,
}

impl<E: Env> Out<E> {
    fn select(&mut self, db: u16) {
        if self.db != db {
            self.command(&[b"SELECT", db.to_string().as_bytes()]);
            self.db = db;
        }
    }
    fn command(&mut self, args: &[&[u8]]) {
        encode_command(args, &mut self.buf);
        self.count(args);
    }
    /// Commands as they stand in the feed, the first of them for database `db`.
    fn encoded(&mut self, db: u16, bytes: &[u8]) {
        self.select(db);
        self.buf.extend_from_slice(bytes);
        each_command(bytes, |args, _| {
            self.db = selected(args).unwrap_or(self.db);
            self.count(args);
        });
    }
    fn count(&mut self, args: &[&[u8]]) {
        self.checksum.add(args);
        self.progress.sent.set(self.progress.sent.get() + 1);
    }
    async fn flush(&mut self) -> Result<(), String> {
        if self.buf.is_empty() {
            return Ok(());
        }
        self.progress.flushed.set(self.progress.sent.get());
        let write = tokio::time::timeout(
            SILENCE * 4 + self.progress.time_to_restore(),
            self.writer.write_all(&self.buf),
        )
        .await;
        self.buf.clear();
        if let Some(reason) = self.progress.failure.borrow().clone() {
            return Err(reason);
        }
        match write {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(format!("sending: {error}")),
            Err(_) => Err("the target does not read".into()),
        }
    }
}

/// What the snapshot's commands need beside the connection.
struct Copy<'a, E: Env> {
    feed: Arc<Feed>,
    wake: Option<Arc<dyn Wake>>,
    reader: Option<Reader>,
    out: &'a mut Out<E>,
    /// The key of the last command with its database, and the bytes of its commands so far.
    last: Option<(u16, Vec<u8>, usize)>,
}

impl<E: Env> Restorer for Copy<'_, E> {
    fn begin(&mut self, start: &SnapshotStart) {
        let wake = self.wake.take().expect("a snapshot begins once");
        let reader = self.feed.attach(start.offset, Keep::AllWithSlots, wake);
        self.reader = Some(reader.expect("the feed's end is held"));
    }

    fn restore(&mut self, db: u16, args: &[&[u8]]) {
        self.out.select(db);
        self.out.command(args);
        self.last.take_if(|(of, key, _)| *of != db || key != args[1]);
        self.out.progress.keys.update(|keys| keys + u64::from(self.last.is_none()));
        let (_, _, bytes) = self.last.get_or_insert_with(|| (db, args[1].to_vec(), 0));
        *bytes += args.iter().map(|arg| arg.len()).sum::<usize>();
        self.out.progress.restore_bytes_max.update(|max| max.max(*bytes));
    }

    fn ledger(&mut self, piece: &[u8]) {
        self.out.command(&[b"PING", piece]);
    }

    async fn send(&mut self, is_last: bool) -> io::Result<()> {
        match is_last || self.out.buf.len() >= CHUNK_BYTES {
            true => self.out.flush().await.map_err(io::Error::other),
            false => Ok(()),
        }
    }
}

/// Counts what the target acknowledges; its first error ends the attempt.
async fn read_replies<S: tokio::io::AsyncRead>(
    reader: ReadHalf<S>,
    level: Option<FeatureLevel>,
    progress: Rc<Progress>,
) {
    /// Silence is counted in such steps, since a command may leave at the end of one.
    const STEP: Duration = Duration::from_secs(1);
    let (mut replies, mut silent_for) = (Connection::new(reader, STEP), Duration::ZERO);
    loop {
        let value = match replies.any_reply().await {
            Ok(value) => value,
            Err(LinkEnd::TimedOut) if progress.flushed.get() == progress.acked.get() => continue,
            Err(LinkEnd::TimedOut) if silent_for + STEP < SILENCE + progress.time_to_restore() => {
                silent_for += STEP;
                continue;
            }
            Err(LinkEnd::TimedOut) => return progress.fail("the target is silent"),
            Err(LinkEnd::Closed) => return progress.fail("the target closed the connection"),
            Err(end) => return progress.fail(format!("reading: {end}")),
        };
        silent_for = Duration::ZERO;
        if let Some(error) = first_error(&value) {
            if older::lacks_graphs(level, error) {
                return progress.fail("the target has no graphs yet: upgrade all nodes");
            }
            return progress.fail(refusal(error));
        }
        if progress.acked.get() == 0 {
            progress.can_check.set(value.as_text() == Some(BEGUN));
        }
        progress.stamp.update(|stamp| marks::stamp_in(&value).unwrap_or(stamp));
        if let Value::Int(number) = value {
            progress.last_number.set(number);
        }
        progress.acked.set(progress.acked.get() + 1);
        progress.changed.notify_one();
    }
}

/// An error of the target, and what helps if it is about the login.
fn refusal(error: &str) -> String {
    let advice = match error.split(' ').next() {
        Some("NOAUTH" | "WRONGPASS") => {
            " (the source logs in at the target: set masterauth at all nodes, and masteruser unless it is the default user)"
        }
        Some("NOPERM") => " (the source logs in as its masteruser, who needs +@all ~* &* to move slots)",
        _ => "",
    };
    format!("the target answered: {error}{advice}")
}

/// An error of a command, or of one in a transaction.
fn first_error(value: &Value) -> Option<&str> {
    match value {
        Value::Error(error) => Some(error),
        Value::Array(values) => values.iter().find_map(first_error),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_target_may_be_silent_for_longer_with_a_large_value() {
        for (bytes, seconds) in [(1000, 5), (40 << 20, 45)] {
            let progress =
                Progress { flushed: 1.into(), restore_bytes_max: bytes.into(), ..Progress::default() };
            let ((link, _target), begun) = (tokio::io::duplex(64), tokio::time::Instant::now());
            read_replies(tokio::io::split(link).0, None, progress.into()).await;
            assert_eq!(begun.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_when_a_command_leaves_the_buffer() {
        let progress = Rc::new(Progress { sent: 1.into(), ..Progress::default() });
        let ((link, _target), begun) = (tokio::io::duplex(64), tokio::time::Instant::now());
        let mut replies = std::pin::pin!(read_replies(tokio::io::split(link).0, None, progress.clone()));
        assert!(tokio::time::timeout(Duration::from_millis(19_900), &mut replies).await.is_err());
        progress.flushed.set(1);
        replies.await;
        assert_eq!(begun.elapsed().as_secs(), 24);
    }
}
