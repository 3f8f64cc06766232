//! Connections that are kept for a while after their last use, as Redis keeps those of MIGRATE: a connection with TLS costs more
//! than a few commands do.
//!
//! A connection belongs to the worker whose command opened it. Its task carries out what all workers send by it, one
//! request after the other, and ends when there was none for [`KEPT`], when something went wrong, or with the worker.

use super::connection::{Connection, LinkEnd};
use super::target::auth_command;
use crate::env::task::spawn_local;
use proto::resp::{Value, encode_command};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};

/// Redis's MIGRATE_SOCKET_CACHE_TTL.
const KEPT: Duration = Duration::from_secs(10);
/// Redis's MIGRATE_SOCKET_CACHE_ITEMS. Where there are more, one that was there goes.
const LINKS_MAX: usize = 64;

/// Whom a connection leads to, and as whom it has logged in: no client gets another's rights.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key {
    pub host: String,
    pub port: u16,
    /// What follows AUTH; empty: none.
    pub login: Vec<Vec<u8>>,
}

impl From<&super::target::Target> for Key {
    fn from(target: &super::target::Target) -> Key {
        Key { host: target.host.clone(), port: target.port, login: target.login.clone() }
    }
}

/// Commands for a target.
#[derive(Clone)]
pub struct Request {
    pub db: i64,
    pub commands: Arc<Vec<u8>>,
    /// Number of the commands.
    pub count: usize,
    /// Longest silence of the target.
    pub timeout: Duration,
}

/// What a target answered: less than all replies if there is an error.
#[derive(Default, Debug)]
pub struct Answer {
    pub replies: Vec<Value>,
    /// The text for a client of MIGRATE.
    pub error: Option<String>,
    /// The cause of that error.
    pub end: Option<LinkEnd>,
    /// The connection had ended before the first reply, as one may that was not used for a while.
    is_stale: bool,
}

impl Answer {
    fn failed(text: String, end: LinkEnd) -> Answer {
        Answer { error: Some(text), end: Some(end), ..Answer::default() }
    }
}

struct Job {
    request: Request,
    answer: oneshot::Sender<Answer>,
}

type Sender = mpsc::UnboundedSender<Job>;

/// The connections that are kept.
pub struct Links {
    all: Mutex<BTreeMap<Key, Sender>>,
    links_max: usize,
    reply_bytes_max: usize,
}

impl Default for Links {
    /// Replies may be as long as those to clients.
    fn default() -> Links {
        Links::new(LINKS_MAX, usize::MAX)
    }
}

impl Links {
    pub fn new(links_max: usize, reply_bytes_max: usize) -> Links {
        Links { all: Mutex::default(), links_max, reply_bytes_max }
    }
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Sender>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
    pub fn len(&self) -> usize {
        self.lock().len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
    fn get(&self, target: &Key) -> Option<Sender> {
        self.lock().get(target).cloned()
    }
    /// Keeps a new connection, unless another command has opened one meanwhile.
    fn keep(&self, target: &Key, link: &Sender) {
        let mut all = self.lock();
        if all.len() >= self.links_max && !all.contains_key(target) {
            all.pop_first();
        }
        all.entry(target.clone()).or_insert_with(|| link.clone());
    }
    fn forget(&self, target: &Key, link: &mpsc::WeakUnboundedSender<Job>) {
        let mut all = self.lock();
        let is_it = |kept: &Sender| link.upgrade().is_some_and(|link| link.same_channel(kept));
        if all.get(target).is_some_and(is_it) {
            all.remove(target);
        }
    }
}

/// Sets of connections that no question uses. Each question takes a set for itself, so that none waits for another.
#[derive(Default)]
pub struct Idle(Mutex<Vec<Arc<Links>>>);

impl Idle {
    const SETS_MAX: usize = 64;

    pub(crate) fn take(&self) -> Arc<Links> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).pop().unwrap_or_default()
    }
    pub(crate) fn put(&self, links: Arc<Links>) {
        let mut idle = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < Idle::SETS_MAX {
            idle.push(links);
        }
    }
}

/// Sends commands to a target, by a connection that is there or by a new one, which `connect` opens. One that turns out to
/// have ended is opened again, once.
pub async fn ask<S: AsyncRead + AsyncWrite + Unpin + 'static>(
    links: &Arc<Links>,
    target: &Key,
    request: Request,
    connect: impl Future<Output = io::Result<S>>,
) -> Answer {
    if let Some(link) = links.get(target) {
        match send(&link, &request).await {
            Some(answer) if !answer.is_stale => return answer,
            _ => {}
        }
    }
    let connected = tokio::time::timeout(request.timeout, connect).await;
    let stream = match connected.map_err(|_| LinkEnd::TimedOut).and_then(|stream| stream.map_err(LinkEnd::Io))
    {
        Ok(stream) => stream,
        Err(end) => return Answer::failed("IOERR error or timeout connecting to the client".into(), end),
    };
    let (link, inbox) = mpsc::unbounded_channel();
    links.keep(target, &link);
    let (links, of, weak) = (links.clone(), target.clone(), link.downgrade());
    spawn_local(async move {
        Link::new(stream, links.reply_bytes_max).serve(inbox, &of).await;
        links.forget(&of, &weak);
    });
    let ended =
        || Answer::failed("IOERR error or timeout writing to target instance".into(), LinkEnd::Closed);
    send(&link, &request).await.unwrap_or_else(ended)
}

/// `None`: the connection has ended meanwhile, and nothing was sent.
async fn send(link: &Sender, request: &Request) -> Option<Answer> {
    let (answer, answered) = oneshot::channel();
    link.send(Job { request: request.clone(), answer }).ok()?;
    answered.await.ok()
}

/// One connection.
struct Link<S> {
    connection: Connection<S>,
    /// The database that is selected there.
    db: i64,
    /// Nothing was sent by it yet.
    is_new: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Link<S> {
    fn new(stream: S, reply_bytes_max: usize) -> Link<S> {
        // Each request brings its own timeout.
        let connection = Connection::new(stream, KEPT).with_replies_up_to(reply_bytes_max);
        Link { connection, db: 0, is_new: true }
    }

    /// Carries out what comes until the link is not worth keeping.
    async fn serve(mut self, mut inbox: mpsc::UnboundedReceiver<Job>, target: &Key) {
        while let Ok(Some(job)) = tokio::time::timeout(KEPT, inbox.recv()).await {
            let answer = self.carry_out(&job.request, &target.login).await;
            let has_failed = answer.error.is_some();
            // The client that asked may be gone.
            let _ = job.answer.send(answer);
            if has_failed {
                return;
            }
        }
    }

    async fn carry_out(&mut self, request: &Request, login: &[Vec<u8>]) -> Answer {
        let was_new = std::mem::replace(&mut self.is_new, false);
        if was_new && super::target::has_proof(login) {
            // H9: another server at this address would refuse the login, and still run the commands behind it.
            self.connection.set_timeout(request.timeout);
            if let Err(end) = self.connection.log_in(login).await {
                let text = match &end {
                    LinkEnd::Refused(text) => format!("{REFUSED}{text}"),
                    _ => "IOERR error or timeout reading to target instance".into(),
                };
                return Answer::failed(text, end);
            }
        }
        let mut head = Vec::new();
        // Each time, as Redis does: the password may have changed.
        auth_command(login).inspect(|command| encode_command(command, &mut head));
        let selects = self.db != request.db;
        if selects {
            encode_command(&[b"SELECT".as_slice(), request.db.to_string().as_bytes()], &mut head);
        }
        let heads = !login.is_empty() as usize + selects as usize;
        let mut answer = Answer::default();
        let result = self.exchange(&head, request, heads + request.count, &mut answer.replies).await;
        if let Err((end, what)) = result {
            answer.is_stale =
                !was_new && answer.replies.is_empty() && matches!(end, LinkEnd::Closed | LinkEnd::Io(_));
            answer.error = Some(format!("IOERR error or timeout {what} to target instance"));
            answer.end = Some(end);
        }
        for reply in answer.replies.drain(..heads.min(answer.replies.len())) {
            if let (Some(text), Value::Error(refusal)) = (failure(&reply), reply) {
                return Answer::failed(text, LinkEnd::Refused(refusal));
            }
        }
        self.db = request.db;
        answer
    }

    /// Sends all and reads `count` replies. `Err`: what went wrong, and with what.
    async fn exchange(
        &mut self,
        head: &[u8],
        request: &Request,
        count: usize,
        replies: &mut Vec<Value>,
    ) -> Result<(), (LinkEnd, &'static str)> {
        self.connection.set_timeout(request.timeout);
        for bytes in [head, &request.commands] {
            self.connection.send(bytes).await.map_err(|end| (end, "writing"))?;
        }
        while replies.len() < count {
            replies.push(self.connection.any_reply().await.map_err(|end| (end, "reading"))?);
        }
        Ok(())
    }
}

const REFUSED: &str = "ERR Target instance replied with error: ";

/// What a client is told of an error reply.
pub fn failure(reply: &Value) -> Option<String> {
    match reply {
        Value::Error(text) => Some(format!("{REFUSED}{text}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    fn request(db: i64, commands: &[u8]) -> Request {
        let commands = Arc::new(commands.to_vec());
        Request { db, commands, count: 1, timeout: Duration::from_secs(60) }
    }

    fn link(stream: DuplexStream) -> Link<DuplexStream> {
        Link::new(stream, usize::MAX)
    }

    /// Lets the target answer what it is expected to get.
    async fn expect(target: &mut DuplexStream, wanted: &str, answer: &str) {
        let mut got = vec![0; wanted.len()];
        target.read_exact(&mut got).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&got), wanted);
        target.write_all(answer.as_bytes()).await.unwrap();
    }

    #[tokio::test]
    async fn a_link_logs_in_each_time_and_selects_where_it_has_to() {
        let (near, mut far) = duplex(4096);
        let mut link = link(near);
        let login = [b"secret".to_vec()];
        let (auth, select) = ("*2\r\n$4\r\nAUTH\r\n$6\r\nsecret\r\n", "*2\r\n$6\r\nSELECT\r\n$1\r\n9\r\n");
        for (db, wanted, answers) in [
            (9, format!("{auth}{select}X"), "+OK\r\n+OK\r\n+a\r\n"),
            (9, format!("{auth}X"), "+OK\r\n+a\r\n"),
        ] {
            let (request, target) = (request(db, b"X"), expect(&mut far, &wanted, answers));
            let (answer, ()) = tokio::join!(link.carry_out(&request, &login), target);
            assert_eq!(answer.replies, [Value::Simple("a".into())]);
            assert_eq!(answer.error, None);
        }
    }

    #[tokio::test]
    async fn a_refused_login_is_told_and_ends_the_link() {
        let (near, mut far) = duplex(4096);
        let (link, inbox) = (link(near), mpsc::unbounded_channel());
        let target = Key { host: "h".into(), port: 1, login: vec![b"x".to_vec()] };
        let wanted = "*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\nX";
        let request = request(0, b"X");
        let (answer, (), ()) = tokio::join!(
            send(&inbox.0, &request),
            link.serve(inbox.1, &target),
            expect(&mut far, wanted, "-WRONGPASS no\r\n-NOAUTH no\r\n"),
        );
        let error = answer.unwrap().error.unwrap();
        assert_eq!(error, "ERR Target instance replied with error: WRONGPASS no");
        assert!(send(&inbox.0, &request).await.is_none());
    }

    #[tokio::test]
    async fn only_one_that_was_used_before_is_stale() {
        for was_used in [false, true] {
            let (near, mut far) = duplex(4096);
            let mut link = link(near);
            if was_used {
                let (request, target) = (request(0, b"X"), expect(&mut far, "X", "+a\r\n"));
                tokio::join!(link.carry_out(&request, &[]), target);
            }
            drop(far);
            let answer = link.carry_out(&request(0, b"X"), &[]).await;
            assert_eq!(answer.is_stale, was_used);
            assert!(answer.error.is_some());
        }
    }

    #[test]
    fn there_are_only_so_many() {
        let links = Links::default();
        for port in 0..100 {
            let (link, _inbox) = mpsc::unbounded_channel();
            links.keep(&Key { host: "h".into(), port, login: Vec::new() }, &link);
        }
        assert_eq!(links.len(), LINKS_MAX);
    }
}
