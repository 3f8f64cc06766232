//! What this node asks of a client before the relay hands its commands on: a login, its user's rights, and the limits of `port`. The
//! server that gets them judges again.

use crate::acl::log::{Entry, object_of};
use crate::acl::state::Renewed;
use crate::client::registry::{Client, Door};
use crate::env::Env;
use crate::shared::Shared;
use engine::Spec;
use engine::acl::{Context, DEFAULT, Reason, selected_by};
use engine::spec::flag;
use engine::{Args, Error, Session};
use proto::resp::Limits;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Makes a client count for `maxclients`, and stand in CLIENT LIST.
pub fn register<E: Env>(shared: &Shared<E>, peer: SocketAddr, own: SocketAddr) -> Arc<Client> {
    shared.upstream.counted.fetch_add(1, Ordering::Relaxed);
    shared.clients.add_at(Door::Router, 0, peer, own, shared.env.now().wall.0)
}

/// See the module's head.
pub struct Guard<E: Env> {
    shared: Arc<Shared<E>>,
    client: Arc<Client>,
    is_registered: bool,
    session: Session,
    is_in_multi: bool,
}

impl<E: Env> Guard<E> {
    /// For a client from [`register`].
    pub fn new(shared: Arc<Shared<E>>, client: Arc<Client>) -> Guard<E> {
        let mut session = Session::new(client.id);
        shared.users.begin(&mut session);
        Guard { shared, client, is_registered: true, session, is_in_multi: false }
    }

    /// While this node serves the client, it is listed by the connection that the relay has to `port`.
    pub fn set_registered(&mut self, is_registered: bool) {
        match (std::mem::replace(&mut self.is_registered, is_registered), is_registered) {
            (false, true) => self.client = register(&self.shared, self.client.peer, self.client.own),
            (true, false) => {
                self.shared.clients.remove(self.client.id);
                self.shared.upstream.counted.fetch_sub(1, Ordering::Relaxed);
            }
            _ => {}
        }
    }

    pub fn limits(&self) -> Limits {
        self.session.limits(self.shared.settings().engine.proto_max_bulk_len)
    }

    /// Counts the client's buffers. `Err`: its connection has to end.
    pub fn check(&mut self, query_bytes: usize, output_bytes: usize) -> io::Result<()> {
        let Guard { shared, client, session, .. } = self;
        client.query_bytes.store(query_bytes, Ordering::Relaxed);
        client.output_bytes.store(output_bytes, Ordering::Relaxed);
        shared.clients.count_bytes(client);
        shared.evict_clients();
        if query_bytes > shared.settings().query_bytes_max {
            return Err(io::Error::other("it has reached client-query-buffer-limit"));
        }
        let is_gone = session.users_epoch != shared.users.epoch()
            && matches!(shared.users.renew(session), Renewed::Gone);
        if is_gone || client.is_killed() { Err(io::Error::other("it was killed")) } else { Ok(()) }
    }

    /// `Err`: what the client is told in the place of an answer. Commands that this node does not know need a login only.
    pub fn admit(&mut self, args: Args) -> Result<(), Error> {
        let spec = self.shared.engine.table.resolve(args).ok();
        self.client.saw(1, self.shared.env.now());
        self.client.command.store(spec.map_or(0, |spec| spec.id + 1), Ordering::Relaxed);
        let login = match (spec.map_or("", |spec| &spec.full_name), args) {
            ("auth", [_, password]) => Some((DEFAULT, *password)),
            ("auth", [_, user, password]) => Some((*user, *password)),
            ("hello", _) => args
                .windows(3)
                .find(|words| words[0].eq_ignore_ascii_case(b"AUTH"))
                .map(|words| (words[1], words[2])),
            ("reset", _) => {
                self.shared.users.begin(&mut self.session);
                (self.session.db, self.is_in_multi) = (0, false);
                None
            }
            _ => None,
        };
        if let Some((user, password)) = login {
            return self.log_in(user, password);
        }
        if !self.session.is_authenticated() && !spec.is_some_and(|spec| spec.has(flag::NO_AUTH)) {
            return Err(Error::text("NOAUTH Authentication required."));
        }
        let (Some(spec), Some(user)) = (spec, self.session.user()) else { return Ok(()) };
        self.session.check(spec, args).map_err(|denied| {
            let entry = self.denial(denied.reason, object_of(&denied, spec, args), &user.name);
            self.shared.users.log.add_denied(&denied, entry, self.shared.settings().acl_log_max);
            denied.error(user, spec)
        })?;
        self.follow_database(spec, args)
    }

    /// Users' rights depend on the client's database. The guard sees no replies, so it must know that a SELECT takes effect.
    fn follow_database(&mut self, spec: &Spec, args: Args) -> Result<(), Error> {
        self.is_in_multi =
            spec.full_name == "multi" || self.is_in_multi && !["exec", "discard"].contains(&&*spec.full_name);
        let Some(db) = selected_by(spec, args) else { return Ok(()) };
        let is_sure = !self.is_in_multi && db < self.shared.engine.keyspace.databases();
        if is_sure {
            self.session.db = db;
        } else if self.session.user().is_some_and(|user| user.has_database_rules()) {
            return Err(Error::text("NOPERM No permissions to access database"));
        }
        Ok(())
    }

    fn denial(&self, reason: Reason, object: &[u8], user: &[u8]) -> Entry {
        let Guard { shared, client, .. } = self;
        let now_ms = shared.env.now().wall.0;
        let line = client.full_line(&shared.engine.table, now_ms, None);
        Entry::new(reason, Context::Toplevel, object, user, now_ms, line)
    }

    fn log_in(&mut self, name: &[u8], password: &[u8]) -> Result<(), Error> {
        match self.shared.users.authenticate(name, password) {
            Some(user) => {
                self.client.set_user(&user);
                self.session.set_user(Some(user), true);
            }
            // The other server may know the user. Here the client keeps the rights that it has.
            None if self.session.is_authenticated() => {}
            None => {
                self.shared
                    .users
                    .log
                    .add(self.denial(Reason::Auth, b"AUTH", name), self.shared.settings().acl_log_max);
                return Err(Error::text("WRONGPASS invalid username-password pair or user is disabled."));
            }
        }
        Ok(())
    }
}

impl<E: Env> Drop for Guard<E> {
    fn drop(&mut self) {
        self.set_registered(false);
    }
}
