//! A connection to another node that carries the commands of clients which see one server. Most clients share one for each node; what
//! may take long, or leaves something behind at the node, goes over one that its client has alone.
//!
//! The owner runs what comes as it runs any client's commands. It ends the link with the first command that it does not run: what
//! stands behind that has not run either, and is sent again in order.

use super::answer::NO_ROOM;
use super::sent::Unanswered;
use super::{Answer, Unrun};
use crate::env::Env;
use crate::peer::{self, LinkEnd, Target};
use crate::shared::Shared;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use proto::resp::{DecodeError, Refusal, ReplyEnd, encode_command};
use proto::{Mono, NodeId};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Bytes read at one wake.
const READ_BYTES: usize = 64 * 1024;
/// Time for a connection and its greeting.
const OPEN: Duration = Duration::from_secs(1);

/// What clients must have in common to share a link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Key {
    pub node: NodeId,
    pub user: Vec<u8>,
    /// On a link of one client, the rights that its user has here if they are limited: the commands of a script are judged by these too.
    pub rules: Vec<Vec<u8>>,
    pub is_resp3: bool,
    pub db: u16,
    /// The only client; 0: there are many.
    pub client: u64,
}

/// See the module's head.
pub struct Link<E: Env> {
    pub key: Key,
    stream: RefCell<Option<E::Stream>>,
    unanswered: RefCell<Unanswered<Answer<E>>>,
    input: RefCell<Vec<u8>>,
    reply_end: Cell<ReplyEnd>,
    /// The node has refused a command: it runs none of those behind it.
    has_refused: Cell<bool>,
    /// Somebody ended it.
    end: RefCell<Option<End>>,
    task: RefCell<Option<Waker>>,
    /// When the last command was sent.
    pub used: Cell<Mono>,
    /// Since when the node is known to be no primary of slots any more.
    pub unserved_since: Cell<Option<Mono>>,
    /// The node watches keys for the client.
    pub is_watching: Cell<bool>,
}

/// What is known of the commands that are not answered when a link ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum End {
    /// None has run.
    Unrun,
    /// They may have run.
    Unknown,
    /// The node takes none from this user.
    Denied(Vec<u8>),
}

/// Whether an answer says that the command did not run, and may run later or elsewhere.
fn is_refusal(reply: &[u8]) -> bool {
    Refusal::of_reply(reply).is_some_and(Refusal::is_of_cluster)
}

impl<E: Env> Link<E> {
    pub fn new(key: Key, now: Mono) -> Rc<Link<E>> {
        Rc::new(Link {
            key,
            stream: RefCell::new(None),
            unanswered: RefCell::default(),
            input: RefCell::default(),
            reply_end: Cell::default(),
            has_refused: Cell::new(false),
            end: RefCell::new(None),
            task: RefCell::new(None),
            used: Cell::new(now),
            unserved_since: Cell::new(None),
            is_watching: Cell::new(false),
        })
    }

    /// Adds a command, or a transaction with so many replies. It leaves with [`Link::flush`].
    pub fn send(&self, bytes: &[u8], replies: usize, answer: Answer<E>) {
        self.unanswered.borrow_mut().push(bytes, replies, answer);
    }
    pub fn is_idle(&self) -> bool {
        self.unanswered.borrow().is_empty()
    }
    pub fn is_open(&self) -> bool {
        self.stream.borrow().is_some()
    }
    /// No command may be added any more.
    pub fn has_ended(&self) -> bool {
        self.has_refused.get() || self.end.borrow().is_some()
    }
    /// Ends it.
    pub fn close(&self, end: End) {
        self.end.borrow_mut().get_or_insert(end);
        self.wake();
    }
    fn wake(&self) {
        self.task.borrow().iter().for_each(Waker::wake_by_ref);
    }

    /// Writes what was added, as far as the socket takes it.
    pub fn flush(&self) {
        // One that is not open yet writes when it is.
        let Some(task) = self.task.borrow().clone() else { return };
        let cx = &mut Context::from_waker(&task);
        // The node may have gone since the last answer: what is not written yet can go to another.
        let is_news = |stream: &E::Stream| !E::is_drained(stream, &mut Context::from_waker(&task));
        let must_read =
            self.unanswered.borrow().is_quiet() && self.stream.borrow().as_ref().is_some_and(is_news);
        if must_read || self.write(cx).is_err() {
            self.wake();
        }
    }

    fn write(&self, cx: &mut Context<'_>) -> io::Result<()> {
        let mut stream = self.stream.borrow_mut();
        let Some(stream) = &mut *stream else { return Ok(()) };
        let mut unanswered = self.unanswered.borrow_mut();
        while !unanswered.unwritten().is_empty() {
            match E::poll_write(stream, cx, unanswered.unwritten()) {
                Poll::Pending => break,
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(written) => unanswered.wrote(written?),
            }
        }
        Ok(())
    }

    /// Carries commands until it ends.
    pub async fn run(self: Rc<Self>, worker: Rc<Worker<E>>) {
        let open = tokio::time::timeout(OPEN, open(&worker.shared, &self.key));
        let end = tokio::select! {
            biased;
            end = poll_fn(|cx| self.poll_end(cx)) => end,
            opened = open => match opened {
                Ok(Ok(stream)) => {
                    *self.stream.borrow_mut() = Some(stream);
                    tokio::task::unconstrained(poll_fn(|cx| self.poll(cx, &worker))).await
                }
                Ok(Err(Refused::Denied(reply))) => End::Denied(reply),
                Ok(Err(Refused::Io(_))) | Err(_) => End::Unrun,
            },
        };
        *self.end.borrow_mut() = Some(end.clone());
        *self.stream.borrow_mut() = None;
        worker.link_ended(&self, &end);
    }

    fn poll_end(&self, cx: &mut Context<'_>) -> Poll<End> {
        *self.task.borrow_mut() = Some(cx.waker().clone());
        self.end.borrow().clone().map_or(Poll::Pending, Poll::Ready)
    }

    fn poll(&self, cx: &mut Context<'_>, worker: &Rc<Worker<E>>) -> Poll<End> {
        if let Poll::Ready(end) = self.poll_end(cx) {
            return Poll::Ready(end);
        }
        if let Poll::Ready(end) = self.read(cx, worker) {
            return Poll::Ready(end);
        }
        match self.write(cx) {
            Ok(()) => Poll::Pending,
            Err(_) => Poll::Ready(self.lost()),
        }
    }

    /// Takes all answers that are there. `Ready`: the node is gone.
    fn read(&self, cx: &mut Context<'_>, worker: &Rc<Worker<E>>) -> Poll<End> {
        loop {
            let read = {
                let mut stream = self.stream.borrow_mut();
                let stream = stream.as_mut().expect("it is open");
                E::poll_read(stream, cx, &mut self.input.borrow_mut(), READ_BYTES)
            };
            match read {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(n)) if n > 0 && self.take_replies(worker).is_ok() => {
                    // F3: what stands behind a refusal is sent again with it, before anything newer.
                    if self.has_refused.get() {
                        return Poll::Ready(End::Unrun);
                    }
                }
                Poll::Ready(_) => return Poll::Ready(self.lost()),
            }
        }
    }

    fn lost(&self) -> End {
        match self.has_refused.get() {
            true => End::Unrun,
            false => End::Unknown,
        }
    }

    fn take_replies(&self, worker: &Rc<Worker<E>>) -> Result<(), DecodeError> {
        let mut input = self.input.take();
        let (mut at, mut reply_end, mut answered) = (0, self.reply_end.get(), Vec::new());
        while let Some(len) = reply_end.find(&input[at..])? {
            self.take_reply(worker, &input[at..at + len], &mut answered);
            at += len;
        }
        self.reply_end.set(reply_end);
        input.drain(..at);
        input.shrink_to(READ_BYTES);
        *self.input.borrow_mut() = input;
        worker.send_answers(answered);
        Ok(())
    }

    fn take_reply(&self, worker: &Rc<Worker<E>>, reply: &[u8], answered: &mut Vec<Rc<Connection<E>>>) {
        let is_refusal = is_refusal(reply);
        let lacks_room = {
            let mut unanswered = self.unanswered.borrow_mut();
            let Some(sent) = unanswered.front() else { return };
            sent.seen += 1;
            if sent.seen < sent.replies && !is_refusal {
                return;
            }
            !is_refusal && sent.answer.lacks_room(reply.len())
        };
        if lacks_room {
            return worker.hold_back(self.pop_unrun(NO_ROOM).expect("just seen"));
        }
        if !is_refusal {
            let answer = self.unanswered.borrow_mut().pop(|answer, _, _| answer);
            return worker.answered(answer.expect("just seen"), reply, answered);
        }
        // ASK is about one key, and says the same for all commands that use it.
        self.has_refused.set(self.has_refused.get() || !reply.starts_with(b"-ASK "));
        let unrun = self.pop_unrun(reply).expect("just seen");
        worker.hold_back(unrun);
    }

    /// Takes the first command that is not answered.
    pub fn pop_unrun(&self, refusal: &[u8]) -> Option<Unrun<E>> {
        let mut unanswered = self.unanswered.borrow_mut();
        let replies = unanswered.front()?.replies;
        unanswered.pop(|answer, bytes, is_written| Unrun {
            answer,
            bytes: bytes.to_vec(),
            replies,
            refusal: refusal.to_vec(),
            is_written,
        })
    }
}

/// A node that has not answered by then is connected to again. Choice: far above the time in which it counts as failed.
const GREETING_SILENCE: Duration = Duration::from_secs(60);

/// Why there is no link.
pub enum Refused {
    Io(io::Error),
    Denied(Vec<u8>),
}

impl From<io::Error> for Refused {
    fn from(error: io::Error) -> Refused {
        Refused::Io(error)
    }
}

/// Opens a link, which is its user's from then on.
async fn open<E: Env>(shared: &Shared<E>, key: &Key) -> Result<E::Stream, Refused> {
    let protocol = if key.is_resp3 { b"3" } else { b"2" };
    let open = async |rules: &[Vec<u8>]| {
        let route =
            [&[b"CLUSTER".to_vec(), b"ROUTE".to_vec(), key.user.clone(), protocol.to_vec()], rules].concat();
        // Nothing comes that was not asked for.
        let select = vec![b"SELECT".to_vec(), key.db.to_string().into_bytes()];
        let greeting = if key.db == 0 { vec![route] } else { vec![route, select] };
        connect(shared, key.node, &greeting).await.map(|(stream, _)| stream)
    };
    match open(&key.rules).await {
        // An older version takes no rules.
        Err(Refused::Denied(reply)) if reply.starts_with(b"-ERR wrong number of arguments") => {
            tracing::warn!(node = %key.node, "An older node runs the scripts of this node's clients with its own ACL rules alone");
            open(&[]).await
        }
        opened => opened,
    }
}

/// Connects to a node, logs in as links of replication do, and says this. Each command has one reply, which must be no error. Returns what came
/// behind them as well.
pub async fn connect<E: Env>(
    shared: &Shared<E>,
    id: NodeId,
    greeting: &[Vec<Vec<u8>>],
) -> Result<(E::Stream, Vec<u8>), Refused> {
    let target = {
        let view = shared.view.load();
        let node = view.as_ref().and_then(|view| view.node(&id));
        let node = node.ok_or(io::Error::from(io::ErrorKind::NotFound))?;
        Target::of_node(&shared.settings(), &node.ip, |is_tls| node.client_port(is_tls))
    };
    let login = peer::target::auth_command(&target.login);
    let mut commands = Vec::new();
    login.iter().for_each(|command| encode_command(command, &mut commands));
    greeting.iter().for_each(|command| encode_command(command, &mut commands));
    let greet = async {
        let mut connection = peer::connect(shared, &target, GREETING_SILENCE).await?;
        connection.send(&commands).await?;
        for _ in 0..login.iter().len() + greeting.len() {
            connection.reply().await?;
        }
        Ok(connection.into_parts())
    };
    greet.await.map_err(|end| match end {
        LinkEnd::Refused(text) => {
            tracing::warn!(node = %id, "a node refuses commands of clients of this one's router-port: {text}");
            Refused::Denied(format!("-{text}\r\n").into_bytes())
        }
        LinkEnd::Io(error) => Refused::Io(error),
        end => Refused::Io(io::Error::other(end.to_string())),
    })
}
