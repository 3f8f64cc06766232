//! A connection to the second system: commands go out in order, and each reply is given to what was sent for it.

use super::queue::{Batch, Note};
use crate::env::Env;
use crate::peer::{Connection, LinkEnd};
use proto::Mono;
use proto::resp::encode_command;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Notify, oneshot};

/// Longest silence while something is unanswered.
pub const SILENCE: Duration = Duration::from_secs(5);
/// Bytes that may wait for the socket.
const UNWRITTEN_MAX: usize = 1 << 20;

/// What a reply is for.
pub enum Awaited {
    Note(Rc<Batch>, usize),
    /// A key that was copied.
    Copied,
    /// A question of the mirror's own.
    Asked(oneshot::Sender<Vec<u8>>),
    /// What must succeed.
    Own,
    /// SELECT of this database.
    Selected(u16),
}

struct Waiting {
    /// Until the one that counts.
    replies: u32,
    sent: Mono,
    what: Awaited,
}

/// See the module's head.
#[derive(Default)]
pub struct Link {
    unwritten: RefCell<Vec<u8>>,
    /// Bytes that are with the socket's writer.
    writing: Cell<usize>,
    waiting: RefCell<VecDeque<Waiting>>,
    /// Selected after what was sent last.
    db: Cell<u16>,
    is_more: Notify,
    has_room: Notify,
}

impl Link {
    fn add(&self, now: Mono, replies: u32, what: Awaited) {
        self.waiting.borrow_mut().push_back(Waiting { replies, sent: now, what });
        self.is_more.notify_one();
    }
    fn select(&self, now: Mono, db: u16) {
        if self.db.replace(db) != db {
            let number = db.to_string();
            encode_command(&[b"SELECT", number.as_bytes()], &mut self.unwritten.borrow_mut());
            self.add(now, 1, Awaited::Selected(db));
        }
    }
    pub fn send_note(&self, now: Mono, batch: &Rc<Batch>, number: usize) {
        let note: &Note = &batch.notes[number];
        self.select(now, note.dbs[0]);
        self.unwritten.borrow_mut().extend_from_slice(batch.command(note));
        self.add(now, note.replies, Awaited::Note(batch.clone(), number));
        self.db.set(note.dbs[1]);
    }
    pub fn send_key(&self, now: Mono, db: u16, command: &[u8]) {
        self.select(now, db);
        self.unwritten.borrow_mut().extend_from_slice(command);
        self.add(now, 1, Awaited::Copied);
    }
    /// The reply to a command. `None`: the connection has ended.
    pub async fn ask(&self, now: Mono, db: u16, args: &[&[u8]]) -> Option<Vec<u8>> {
        let (sender, reply) = oneshot::channel();
        self.select(now, db);
        encode_command(args, &mut self.unwritten.borrow_mut());
        self.add(now, 1, Awaited::Asked(sender));
        reply.await.ok()
    }
    /// As [`Link::ask`], where the reply says nothing but that it is done.
    pub fn ask_nothing(&self, now: Mono, db: u16, args: &[&[u8]]) {
        self.select(now, db);
        encode_command(args, &mut self.unwritten.borrow_mut());
        self.add(now, 1, Awaited::Own);
    }
    /// When what is unanswered for longest was sent.
    pub fn oldest(&self) -> Option<Mono> {
        self.waiting.borrow().front().map(|first| first.sent)
    }
    /// Waits while the socket has much to write.
    pub async fn room(&self) {
        while self.unwritten.borrow().len() + self.writing.get() > UNWRITTEN_MAX {
            self.has_room.notified().await;
        }
    }

    /// Serves the connection. Ends with the reason why it can't go on. `judge` gets the replies to notes and copied keys, and how
    /// long they took.
    pub async fn run<E: Env>(
        &self,
        env: &E,
        stream: E::Stream,
        judge: impl Fn(Awaited, &[u8], Duration) -> Result<(), String>,
    ) -> String {
        let (reader, writer) = tokio::io::split(stream);
        tokio::select! {
            reason = self.write(writer) => reason,
            reason = self.read(env, reader, judge) => reason,
        }
    }

    async fn write<S: tokio::io::AsyncWrite>(&self, mut writer: WriteHalf<S>) -> String {
        loop {
            let bytes = std::mem::take(&mut *self.unwritten.borrow_mut());
            if bytes.is_empty() {
                self.is_more.notified().await;
                continue;
            }
            self.writing.set(bytes.len());
            if let Err(error) = writer.write_all(&bytes).await {
                return format!("sending: {error}");
            }
            self.writing.set(0);
            self.has_room.notify_one();
        }
    }

    async fn read<E: Env, S: AsyncRead>(
        &self,
        env: &E,
        reader: ReadHalf<S>,
        judge: impl Fn(Awaited, &[u8], Duration) -> Result<(), String>,
    ) -> String {
        let mut replies = Connection::new(reader, SILENCE).with_replies_up_to(usize::MAX);
        loop {
            let end = match replies.arrived_bytes() {
                Ok(Some(reply)) => match self.take(reply, env.now().mono, &judge) {
                    Ok(()) => continue,
                    Err(reason) => return reason,
                },
                Ok(None) => replies.fill().await.err(),
                Err(end) => Some(end),
            };
            match end {
                Some(LinkEnd::TimedOut) if !self.is_silent(env.now().mono) => {}
                Some(end) => return end.to_string(),
                None => {}
            }
        }
    }

    fn is_silent(&self, now: Mono) -> bool {
        self.oldest().is_some_and(|sent| now.since(sent) >= SILENCE)
    }

    fn take(
        &self,
        reply: &[u8],
        now: Mono,
        judge: &impl Fn(Awaited, &[u8], Duration) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut waiting = self.waiting.borrow_mut();
        let first = waiting.front_mut().ok_or("it sends a reply without a request")?;
        first.replies -= 1;
        if first.replies > 0 {
            return Ok(());
        }
        let Waiting { sent, what, .. } = waiting.pop_front().expect("just looked at");
        drop(waiting);
        match what {
            Awaited::Asked(sender) => drop(sender.send(reply.to_vec())),
            Awaited::Own if reply.first() == Some(&b'-') => {
                return Err(format!(
                    "it refuses what the mirror needs: {}",
                    String::from_utf8_lossy(reply).trim_end()
                ));
            }
            Awaited::Selected(db) if reply.first() == Some(&b'-') => {
                return Err(format!(
                    "it has no database {db}, which has keys here: delete or move them, or name another target"
                ));
            }
            Awaited::Own | Awaited::Selected(_) => {}
            what => judge(what, reply, now.since(sent))?,
        }
        Ok(())
    }
}
