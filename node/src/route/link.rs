//! A connection to another node that carries the commands of clients which see one server. Most clients share one for each node; what
//! may take long, or leaves something behind at the node, goes over one that its client has alone.
//!
//! The owner runs what comes as it runs any client's commands. It marks the first command that it does not run, and ends the link: what
//! stands behind that has not run either, and is sent again in order.

use super::answer::{Kind, NO_ROOM};
use super::sent::Unanswered;
use super::{Answer, Unrun};
use crate::env::Env;
use crate::peer::{self, LinkEnd, Target, older};
use crate::shared::Shared;
use crate::worker::Worker;
use crate::worker::connection::Connection;
use crate::worker::wait::FAREWELL;
use engine::Session;
use engine::acl::DEFAULT;
use proto::resp::{DecodeError, Refusal, ReplyEnd, Value, encode_command};
use proto::{Mono, NodeId};
use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Bytes read at one wake.
const READ_BYTES: usize = 64 * 1024;
/// A longer reply goes to its client in the buffer that it was read into.
const LARGE_BYTES: usize = 1 << 20;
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
    /// The only client; 0, [`OPTIONAL`] and the like: there are many.
    pub client: u64,
}

impl Key {
    pub(super) fn is_shared(&self) -> bool {
        is_shared(self.client)
    }
    /// Whether they differ in the client alone.
    pub(super) fn is_like(&self, other: &Key) -> bool {
        (self.node, &self.user, &self.rules, self.is_resp3, self.db)
            == (other.node, &other.user, &other.rules, other.is_resp3, other.db)
    }
    /// Whether the client still has the user, the database and the protocol of this link.
    pub fn fits(&self, session: &Session) -> bool {
        let user = session.user().map_or(DEFAULT, |user| &user.name);
        (&self.user[..], self.db, self.is_resp3) == (user, session.db, session.is_resp3)
    }
}

/// In the place of a client: the link carries what the node need not answer, so it is given up early.
pub const OPTIONAL: u64 = u64::MAX;
/// The same for commands that wait for keys ([`super::waits`]), and for clients that cache what they read ([`super::tracking`]).
pub(super) const WAITS: u64 = OPTIONAL - 1;
pub(super) const CACHING: u64 = OPTIONAL - 2;
/// Added to a client: its second link to a node, for a transaction of the router's own making while it watches keys over the first.
pub const ASIDE: u64 = 1 << 62;

pub(super) fn is_shared(client: u64) -> bool {
    [0, OPTIONAL, WAITS, CACHING].contains(&client)
}

/// See the module's head.
pub struct Link<E: Env> {
    pub key: Key,
    /// Which runs it.
    pub(super) worker: RefCell<Weak<Worker<E>>>,
    stream: RefCell<Option<E::Stream>>,
    unanswered: RefCell<Unanswered<Answer<E>>>,
    /// Commands that are blocked at the node, by the ids that it has given them.
    pub(super) waits: RefCell<BTreeMap<i64, Unrun<E>>>,
    /// The replies so far to commands of which all count.
    kept: RefCell<Vec<u8>>,
    input: RefCell<Vec<u8>>,
    reply_end: Cell<ReplyEnd>,
    /// The node has refused a command: it runs none of those behind it.
    has_refused: Cell<bool>,
    /// Somebody ended it.
    end: RefCell<Option<End>>,
    task: RefCell<Option<Waker>>,
    /// When the last command was sent.
    pub used: Cell<Mono>,
    /// Since when it waits for an answer that may never come: the node has failed or has no slots.
    pub unserved_since: Cell<Option<Mono>>,
    /// The node watches keys for the client.
    pub is_watching: Cell<bool>,
    /// It carries the EXEC of a transaction over several shards, so it outlasts its client.
    pub is_committing: Cell<bool>,
    /// The node is of a release that marks no refusals.
    is_of_older_node: Cell<bool>,
    /// The node ends it after ASK too (F16).
    pub(super) is_ordered: Cell<bool>,
    /// The node knows whose it is, so that it can heed NOLOOP.
    pub(super) is_named: Cell<bool>,
    /// Its client has sent CLIENT NO-TOUCH ON.
    pub(super) is_no_touch: Cell<bool>,
    /// The node tells this router when a key changes that was read over this link.
    pub(super) is_tracked: Cell<bool>,
    /// Its client's transaction has ended, so another client may take it.
    pub(super) is_left: Cell<bool>,
    /// When bytes last came, or it had nothing to wait for.
    pub(super) active: Cell<Mono>,
    has_traffic: Cell<bool>,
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

impl<E: Env> Link<E> {
    pub fn new(key: Key, now: Mono) -> Rc<Link<E>> {
        Rc::new(Link {
            key,
            worker: RefCell::default(),
            stream: RefCell::new(None),
            unanswered: RefCell::default(),
            waits: RefCell::default(),
            kept: RefCell::default(),
            input: RefCell::default(),
            reply_end: Cell::default(),
            has_refused: Cell::new(false),
            end: RefCell::new(None),
            task: RefCell::new(None),
            used: Cell::new(now),
            unserved_since: Cell::new(None),
            is_watching: Cell::new(false),
            is_committing: Cell::new(false),
            is_of_older_node: Cell::new(false),
            is_ordered: Cell::new(false),
            is_named: Cell::new(false),
            is_no_touch: Cell::new(false),
            is_tracked: Cell::new(false),
            is_left: Cell::new(false),
            active: Cell::new(now),
            has_traffic: Cell::new(false),
        })
    }

    /// Adds a command, or a transaction with so many replies. It leaves with [`Link::flush`].
    pub fn send(&self, bytes: &[u8], replies: usize, answer: Answer<E>) {
        answer.count_resent(1);
        self.unanswered.borrow_mut().push(bytes, replies, answer);
    }
    /// The answer to what was added last is all its replies. If they have more bytes than this, it is only the last one.
    pub(super) fn keep_all_replies(&self, bytes_max: usize) {
        if let Some(sent) = self.unanswered.borrow_mut().last() {
            sent.kept_bytes_max = bytes_max;
        }
    }
    pub fn is_idle(&self) -> bool {
        !self.has_queue() && self.waits.borrow().is_empty()
    }
    /// Whether the last command under way is a client's own. A task that asks for a client ends its own waits and holds.
    pub(super) fn has_command_of_client(&self) -> bool {
        self.unanswered.borrow_mut().last().is_some_and(|sent| sent.answer.asker.is_none())
    }
    /// Whether a new command would wait for others.
    pub(super) fn has_queue(&self) -> bool {
        !self.unanswered.borrow().is_empty()
    }
    pub fn is_open(&self) -> bool {
        self.stream.borrow().is_some()
    }
    pub fn has_refused(&self) -> bool {
        self.has_refused.get()
    }
    pub fn is_of_older_node(&self) -> bool {
        self.is_of_older_node.get()
    }
    /// No command may be added any more.
    pub fn has_ended(&self) -> bool {
        self.has_refused.get() || self.end.borrow().is_some()
    }
    /// Notes whether anything has happened since the last look.
    pub(super) fn look_at_traffic(&self, now: Mono) {
        if self.has_traffic.take() || self.is_idle() {
            self.active.set(now);
        }
    }
    /// See [`Env::is_cut`].
    pub(super) fn is_cut(&self, env: &E, now: Mono, silence: Duration) -> bool {
        now.since(self.active.get()) >= silence
            && self.stream.borrow().as_ref().is_some_and(|stream| env.is_cut(stream, silence))
    }
    pub(super) fn waits_for_keys(&self) -> bool {
        let mut unanswered = self.unanswered.borrow_mut();
        self.key.client == WAITS
            || !self.key.is_shared()
                && unanswered
                    .front()
                    .is_some_and(|sent| sent.answer.connection.client.waits_away.load(Ordering::Relaxed))
    }
    /// It is one client's, and nothing of that client is left on it or at its node.
    pub(super) fn is_spare(&self) -> bool {
        let is_used = self.is_watching.get()
            || self.is_committing.get()
            || self.is_named.get()
            || self.is_tracked.get();
        !self.key.is_shared() && self.is_open() && self.is_idle() && !is_used && !self.has_ended()
    }
    /// Goes on over the connection of a spare link, which ends.
    pub(super) fn take_over(&self, spare: &Link<E>) {
        spare.close(End::Unrun);
        self.is_of_older_node.set(spare.is_of_older_node.get());
        self.stream.swap(&spare.stream);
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
        self.worker.replace(Rc::downgrade(&worker));
        let open = async {
            match self.stream.take() {
                Some(stream) => Ok(Ok((stream, !self.is_of_older_node.get()))),
                None => tokio::time::timeout(OPEN, open(&worker.shared, &self)).await,
            }
        };
        let end = tokio::select! {
            biased;
            end = poll_fn(|cx| self.poll_end(cx)) => end,
            opened = open => match opened {
                Ok(Ok((stream, is_marking))) => {
                    self.is_of_older_node.set(!is_marking);
                    *self.stream.borrow_mut() = Some(stream);
                    tokio::task::unconstrained(poll_fn(|cx| self.poll(cx, &worker))).await
                }
                Ok(Err(Refused::Denied(reply))) => End::Denied(reply),
                Ok(Err(Refused::Io(_))) | Err(_) => End::Unrun,
            },
        };
        *self.end.borrow_mut() = Some(end.clone());
        if let Some(stream) = self.stream.take()
            && matches!(end, End::Unknown)
        {
            // The kernel would go on sending a write that was given up, which could then overwrite a later one.
            worker.shared.env.drop_unsent(&stream);
        }
        worker.link_ended(&self, &end);
    }

    fn poll_end(&self, cx: &mut Context<'_>) -> Poll<End> {
        *self.task.borrow_mut() = Some(cx.waker().clone());
        self.end.borrow().clone().map_or(Poll::Pending, Poll::Ready)
    }

    fn poll(self: &Rc<Self>, cx: &mut Context<'_>, worker: &Rc<Worker<E>>) -> Poll<End> {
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
    fn read(self: &Rc<Self>, cx: &mut Context<'_>, worker: &Rc<Worker<E>>) -> Poll<End> {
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

    fn take_replies(self: &Rc<Self>, worker: &Rc<Worker<E>>) -> Result<(), DecodeError> {
        let mut input = self.input.take();
        self.has_traffic.set(true);
        let (mut at, mut reply_end, mut answered) = (0, self.reply_end.get(), Vec::new());
        while let Some(len) = reply_end.find(&input[at..])? {
            if at == 0 && len > LARGE_BYTES {
                let rest = input.split_off(len);
                input.shrink_to_fit();
                self.take_reply(worker, std::mem::replace(&mut input, rest).into(), &mut answered);
                continue;
            }
            self.take_reply(worker, input[at..at + len].into(), &mut answered);
            at += len;
        }
        self.reply_end.set(reply_end);
        input.drain(..at);
        // Not while a long reply arrives: each read would copy all of it.
        if at > 0 {
            input.shrink_to(READ_BYTES);
        }
        make_room(&mut input);
        *self.input.borrow_mut() = input;
        worker.resend_behind(&mut answered);
        worker.send_answers(answered);
        Ok(())
    }

    /// The error with which the node says that a command did not run. A node of an older release says so by the text alone.
    pub(super) fn refusal<'a>(&self, reply: &'a [u8]) -> Option<(Vec<u8>, &'a [u8])> {
        if self.is_of_older_node.get() {
            let is_refusal = Refusal::of_reply(reply).is_some_and(Refusal::is_of_cluster);
            return is_refusal.then(|| (reply.to_vec(), &[][..]));
        }
        let text = reply.strip_prefix(b"!")?.strip_suffix(b"\r\n")?;
        let mut lines = text.splitn(3, |byte| *byte == b'\n').skip(1);
        Some(([b"-", lines.next()?, b"\r\n"].concat(), lines.next().unwrap_or_default()))
    }

    fn take_reply(
        self: &Rc<Self>,
        worker: &Rc<Worker<E>>,
        mut reply: Cow<[u8]>,
        answered: &mut Vec<Rc<Connection<E>>>,
    ) {
        self.unserved_since.set(None);
        if self.key.client == WAITS && reply.starts_with(b">") {
            return worker.take_news_of_wait(self, &reply, answered);
        }
        if let Some((refusal, command)) = self.refusal(&reply) {
            return self.take_refusal(worker, &refusal, command);
        }
        let (lacks_room, error) = {
            let mut unanswered = self.unanswered.borrow_mut();
            let Some(sent) = unanswered.front() else { return };
            sent.seen += 1;
            if sent.kept_bytes_max > 0 {
                let mut kept = self.kept.borrow_mut();
                kept.extend_from_slice(&reply);
                if kept.len() > sent.kept_bytes_max {
                    (*kept, sent.kept_bytes_max) = (Vec::new(), 0);
                } else if sent.seen == sent.replies {
                    reply = std::mem::take(&mut *kept).into();
                }
            }
            if sent.seen < sent.replies {
                if reply.starts_with(b"-") && sent.error.is_none() {
                    sent.error = Some((*reply).into());
                }
                return;
            }
            (sent.answer.lacks_room(reply.len()), sent.error.take())
        };
        if lacks_room {
            return worker.hold_back(self.pop_unrun(NO_ROOM).expect("just seen"));
        }
        let answer = self.unanswered.borrow_mut().pop(|answer, _, _| answer).expect("just seen");
        answer.count_resent(-1);
        if answer.tries > 0 && answer.asker.is_none() {
            answer.connection.routed().retry_succeeded.set(worker.shared.env.now().mono);
        }
        if answer.is_watch
            && *reply == *b"+OK\r\n"
            && !answer.connection.is_closed()
            && !self.is_watching.replace(true)
        {
            answer.connection.routed().watching.borrow_mut().push(self.clone());
        }
        match error.filter(|_| reply.starts_with(b"-EXECABORT")) {
            // The client has heard QUEUED from the router, and not this error.
            Some(error) => {
                let reply = [b"-EXECABORT Transaction discarded because of: ", &error[1..]].concat();
                worker.answered(answer, reply, answered);
            }
            None => worker.answered(answer, reply, answered),
        }
    }

    /// `command`: what is to be sent in the place of the refused one, if anything.
    fn take_refusal(&self, worker: &Rc<Worker<E>>, refusal: &[u8], command: &[u8]) {
        let goes_on = match self.key.client {
            WAITS => !refusal[1..].starts_with(FAREWELL.as_bytes()),
            _ if self.is_ordered.get() => false,
            // These are about one key or one script, and say the same for all commands that use it.
            _ => refusal.starts_with(b"-ASK ") || refusal.starts_with(b"-NOSCRIPT "),
        };
        self.has_refused.set(self.has_refused.get() || !goes_on);
        let Some(mut unrun) = self.pop_unrun(refusal) else { return };
        if refusal.starts_with(b"-TRYAGAIN ") {
            unrun.answer.connection.routed().is_held_up.set(true);
        }
        if !command.is_empty() && unrun.replies == 1 && matches!(unrun.answer.kind, Kind::Wait(_)) {
            unrun.bytes = command.to_vec();
        }
        worker.note_wait(&mut unrun, self);
        worker.hold_back(unrun);
    }

    /// Takes the first command that is not answered.
    pub fn pop_unrun(&self, refusal: &[u8]) -> Option<Unrun<E>> {
        let mut unanswered = self.unanswered.borrow_mut();
        let first = unanswered.front()?;
        first.answer.count_resent(-1);
        let replies = first.replies;
        unanswered.pop(|answer, bytes, is_written| Unrun {
            answer,
            bytes: bytes.to_vec(),
            replies,
            refusal: refusal.to_vec(),
            is_written,
        })
    }
}

/// Lets the buffer of a large string grow eightfold, up to the string's length, since each growth may copy it.
fn make_room(input: &mut Vec<u8>) {
    if input.len() < LARGE_BYTES || input.capacity() - input.len() >= READ_BYTES || input[0] != b'$' {
        return;
    }
    let digits = input[1..].split(|byte| *byte == b'\r').next().unwrap_or_default();
    if let Some(len) = engine::text::number::parse_i64(digits) {
        input.reserve_exact((len as usize).min(8 * input.len()).saturating_sub(input.len()) + 2 * READ_BYTES);
    }
}

/// A node that has not answered by then is connected to again. Choice: far above the time in which it counts as failed.
pub(super) const GREETING_SILENCE: Duration = Duration::from_secs(60);

/// How the errors begin with which a server turns a connection away. Clients get them, since only an operator can help.
const TURNED_AWAY: [&str; 4] = ["NOAUTH", "NOPERM", "DENIED", "ERR max number of clients"];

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

/// What the link of a client with NOLOOP is called at the owner, before the ids of the router and of the client.
pub const NAME: &str = "router:";

/// Opens a link, which is its user's from then on. Says whether the node marks its refusals.
async fn open<E: Env>(shared: &Shared<E>, link: &Link<E>) -> Result<(E::Stream, bool), Refused> {
    let (key, is_named) = (&link.key, link.is_named.get());
    let words = |line: &str| -> Vec<Vec<u8>> { line.split(' ').map(Vec::from).collect() };
    let me = shared.view.load().as_ref().map(|view| view.myself).filter(|_| is_named);
    let protocol = if key.is_resp3 { b"3" } else { b"2" };
    let is_disabled = shared.users.get(&key.user).is_some_and(|user| !user.is_enabled)
        && shared
            .view
            .load()
            .as_ref()
            .is_some_and(|view| view.lowest_level([key.node]) >= Some(proto::FeatureLevel::ONE_SERVER));
    let disabled = Vec::from_iter(is_disabled.then(|| b"DISABLED".to_vec()));
    let open = async |rules: &[Vec<u8>]| {
        let route =
            [&words("CLUSTER ROUTE")[..], &[key.user.clone(), protocol.to_vec()], &disabled, rules].concat();
        let name =
            me.map(|me| Greeting::Wish(words(&format!("CLIENT SETNAME {NAME}{me}:{}", key.client & !ASIDE))));
        let no_touch = link.is_no_touch.get().then(|| Greeting::Wish(words("CLIENT NO-TOUCH ON")));
        let select = (key.db != 0).then(|| Greeting::Need(words(&format!("SELECT {}", key.db))));
        let order = if key.is_shared() { "CLUSTER HOP ORDERED SHARED" } else { "CLUSTER HOP ORDERED" };
        let order = link.is_ordered.get().then(|| Greeting::Need(words(order)));
        let share = (key.client == WAITS).then(|| Greeting::Need(words("CLUSTER HOP SHARE")));
        let mark = Greeting::Wish(words("CLUSTER HOP MARK"));
        let greeting: Vec<_> =
            [name, no_touch, Some(Greeting::Need(route)), select, order, share, Some(mark)]
                .into_iter()
                .flatten()
                .collect();
        // Nothing comes that was not asked for.
        let opened = greet(shared, key.node, &greeting).await?;
        shared.env.probe_when_silent(&opened.stream, Duration::from_millis(shared.settings().router_hold_ms));
        Ok((opened.stream, opened.has_last_wish))
    };
    match open(&key.rules).await {
        Err(Refused::Denied(reply)) if older::lacks_route_rules(shared.lowest_level([key.node]), &reply) => {
            tracing::warn!(node = %key.node, "An older node runs the scripts of this node's clients with its own ACL rules alone");
            open(&[]).await
        }
        // The node was downgraded, which its next message on the bus will show.
        Err(Refused::Denied(reply)) if reply == b"-ERR syntax error\r\n" => {
            Err(Refused::Io(io::ErrorKind::Unsupported.into()))
        }
        opened => opened,
    }
}

/// A command with one reply, which is sent when a connection opens.
pub enum Greeting {
    /// An error ends the connection.
    Need(Vec<Vec<u8>>),
    /// The node may refuse it, as one of an older release does.
    Wish(Vec<Vec<u8>>),
}

/// A connection whose greeting is answered.
pub struct Opened<S> {
    pub stream: S,
    /// What came behind the replies.
    pub input: Vec<u8>,
    pub has_last_wish: bool,
}

/// As [`greet`], with commands that must all succeed.
pub async fn connect<E: Env>(
    shared: &Shared<E>,
    id: NodeId,
    greeting: &[Vec<Vec<u8>>],
) -> Result<(E::Stream, Vec<u8>), Refused> {
    let greeting: Vec<Greeting> = greeting.iter().cloned().map(Greeting::Need).collect();
    greet(shared, id, &greeting).await.map(|opened| (opened.stream, opened.input))
}

/// A connection to a node, for questions of this node's own.
pub(crate) async fn call_up<E: Env>(shared: &Shared<E>, id: NodeId) -> Option<peer::Connection<E::Stream>> {
    let opened = tokio::time::timeout(OPEN, greet(shared, id, &[])).await.ok()?.ok()?;
    Some(peer::Connection::new(opened.stream, GREETING_SILENCE))
}

/// Where a node listens for clients.
pub(super) fn target_of<E: Env>(shared: &Shared<E>, id: NodeId) -> io::Result<Target> {
    let (view, settings) = (shared.view.load(), shared.settings());
    let node = view.as_ref().and_then(|view| view.node(&id)).ok_or(io::ErrorKind::NotFound)?;
    // A node that has met no other does not know its address.
    let host = if node.ip.is_empty() { peer::target::own_host(&settings) } else { &node.ip };
    Ok(Target::of_node(&settings, host, |is_tls| node.client_port(is_tls)).with_proof(shared, id))
}

/// Connects to a node, logs in as links of replication do, and greets it. Fails if another server has taken the node's address.
pub async fn greet<E: Env>(
    shared: &Shared<E>,
    id: NodeId,
    greeting: &[Greeting],
) -> Result<Opened<E::Stream>, Refused> {
    let target = target_of(shared, id)?;
    let login = peer::target::auth_command(&target.login);
    let mut commands = Vec::new();
    login.iter().for_each(|command| encode_command(command, &mut commands));
    encode_command(&[&b"CLUSTER"[..], b"MYID"], &mut commands);
    let greet = async {
        let mut connection = peer::connect(shared, &target, GREETING_SILENCE).await?;
        connection.send(&commands).await?;
        if login.is_some() {
            connection.reply().await?;
        }
        match connection.any_reply().await? {
            Value::Error(text) if TURNED_AWAY.iter().any(|start| text.starts_with(start)) => {
                return Err(LinkEnd::Refused(text));
            }
            shown if shown.as_text() == Some(&id.to_string()) => {}
            _ => return Err(LinkEnd::Io(io::Error::other("the server at its address has not shown its id"))),
        }
        shared.control.refused_logins.remove(id);
        // Only now, since a greeting may change data.
        commands.clear();
        for Greeting::Need(command) | Greeting::Wish(command) in greeting {
            encode_command(command, &mut commands);
        }
        connection.send(&commands).await?;
        let mut has_last_wish = false;
        for command in greeting {
            match command {
                Greeting::Need(_) => drop(connection.reply().await?),
                Greeting::Wish(_) => match connection.any_reply().await? {
                    Value::Error(text) if is_passing(&text) => return Err(LinkEnd::Refused(text)),
                    reply => has_last_wish = !reply.is_error(),
                },
            }
        }
        let (stream, input) = connection.into_parts();
        Ok(Opened { stream, input, has_last_wish })
    };
    greet.await.map_err(|end| match end {
        LinkEnd::Refused(text) if is_passing(&text) => Refused::Io(io::Error::other(text)),
        LinkEnd::Refused(text) => {
            if text.starts_with("NOAUTH") || text.starts_with("WRONGPASS") {
                shared.control.refused_logins.add(id, shared.env.now().mono);
            }
            tracing::warn!(node = %id, "a node refuses commands of clients of this one's router-port: {text}");
            Refused::Denied(format!("-{text}\r\n").into_bytes())
        }
        LinkEnd::Io(error) => Refused::Io(error),
        end => Refused::Io(io::Error::other(end.to_string())),
    })
}

/// Whether an error is that of a node which starts, ends or runs a slow script, and will know better later.
fn is_passing(error: &str) -> bool {
    Refusal::of(error.as_bytes()).is_some_and(|refusal| refusal.is_of_cluster() || refusal == Refusal::Held)
}
