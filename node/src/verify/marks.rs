//! Digests of a key at one offset of the replication stream. The primary takes its digest and appends a mark while no command can change
//! the key. Each replica takes its own when it comes to the mark. So equal copies have equal digests, however often the key is written.
//!
//! A mark is `PING "shoal-digest TOKEN DATABASE TIME KEY"`, which changes nothing for any other reader of the stream. The primary's
//! time says what has expired, so the clocks of the nodes do not count.
//!
//! Invariant: the stream waits until the replica has the key to itself, and not for the digest of a large value or for the disk.

use super::reader::{ATTEMPTS, Reader};
use crate::env::Env;
use crate::shared::Shared;
use engine::Error;
use std::sync::Arc;
use storage::digest::Digest;

const PREFIX: &str = "shoal-digest ";
/// Digests that a replica takes at a time, each on a thread. Choice: a primary takes one at a time, and they seldom pile up.
const RUNNING_MAX: usize = 16;

struct Mark {
    token: u64,
    db: u16,
    now_ms: i64,
    key: Vec<u8>,
}

/// At a primary: takes the digest of a key, and has its replicas take theirs at the same offset. Returns their token as well.
pub fn put<E: Env>(shared: &Shared<E>, db: u16, key: &[u8]) -> Result<(u64, Digest), Error> {
    let (token, now_ms) = (shared.env.rand(), shared.env.now().wall.0);
    let mark = [format!("{PREFIX}{token} {db} {now_ms} ").as_bytes(), key].concat();
    let append = || {
        let status = shared.status(shared.env.now().mono);
        if status.is_replica {
            return Err(Error::ReadOnlyReplica);
        }
        // During a planned failover the feed's end stands still.
        if status.is_paused || status.is_changing_role || !status.has_lease {
            return Err(Error::text("TRYAGAIN This node takes no writes at the moment"));
        }
        crate::replica::append(shared, &[b"PING", &mark]);
        Ok(())
    };
    Ok((token, Reader::new(shared, ATTEMPTS).digest(db, key, now_ms, append)?))
}

/// Whether a command between two nodes is a mark.
pub fn is_mark(args: &[&[u8]]) -> bool {
    matches!(args, [b"PING", text] if text.starts_with(PREFIX.as_bytes()))
}

/// At a replica: takes the digest for a mark in the stream of `link`. All before the mark is carried out, and the caller is outside the
/// global lock.
pub fn take<E: Env>(shared: &Arc<Shared<E>>, link: u64, args: &[&[u8]]) {
    let Some(mark) = Mark::parse(args[1]) else { return };
    let (marks, token) = (&shared.replication.marks, mark.token);
    let running = marks.begin(token);
    if mark.db >= shared.engine.keyspace.databases() {
        return marks.end(token, Ok(Digest::NONE));
    }
    match Reader::new(shared, 1).is_quick(mark.db, &mark.key) {
        Err(error) => marks.end(token, Err(error)),
        Ok(is_quick) if is_quick || !shared.env.has_side_threads() => mark.take(shared, link, || {}),
        Ok(_) if running >= RUNNING_MAX => {
            marks.end(token, Err(Error::text("TRYAGAIN Too many digests are being taken")));
        }
        Ok(_) => {
            let (theirs, (go_on, may_go_on)) = (shared.clone(), std::sync::mpsc::channel::<()>());
            let main = async move { mark.take(&theirs, link, || drop(go_on)) };
            if let Err(refused) = shared.env.try_spawn_thread("digest", Box::new(move || Box::pin(main))) {
                return marks.end(token, Err(Error::Text(format!("TRYAGAIN {refused}").into())));
            }
            // Nothing is sent: it ends when the sender is dropped.
            _ = may_go_on.recv();
        }
    }
}

impl Mark {
    fn parse(text: &[u8]) -> Option<Mark> {
        fn number<T: std::str::FromStr>(word: Option<&[u8]>) -> Option<T> {
            std::str::from_utf8(word?).ok()?.parse().ok()
        }
        let mut words = text.strip_prefix(PREFIX.as_bytes())?.splitn(4, |byte| *byte == b' ');
        let (token, db, now_ms) = (number(words.next())?, number(words.next())?, number(words.next())?);
        Some(Mark { token, db, now_ms, key: words.next()?.to_vec() })
    }

    /// `has_key` is called as soon as the stream may go on.
    fn take<E: Env>(&self, shared: &Shared<E>, link: u64, has_key: impl FnOnce()) {
        let at_instant = || {
            has_key();
            match link == shared.replication.link_number() {
                true => Ok(()),
                false => Err(Error::text("TRYAGAIN The link to the primary has ended")),
            }
        };
        let digest = Reader::new(shared, 1).digest(self.db, &self.key, self.now_ms, at_instant);
        shared.replication.marks.end(self.token, digest);
    }
}
