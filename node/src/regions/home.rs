//! Sends a client's commands to the home region of their keys, and passes the replies on. See [`engine::regions::Errand`].
//!
//! A cluster serves such a connection as one of its router, so the keys may be of any shards there. The replies are passed on when this
//! region has all that the home had by then. So a client reads what it has written, and what the home has told it of.
//!
//! Invariant: a command is sent again, or to another address, only after a refusal that no script or query can have written.

use super::directory::{self, own_slots};
use super::state::{Errands, Sender};
use super::{SILENCE, hello};
use crate::client::inbox::ClientMessage;
use crate::env::Env;
use crate::env::task::spawn_local;
use crate::peer::{Connection, LinkEnd};
use crate::shared::Shared;
use engine::Session;
use engine::execute::away::wait_of;
use engine::regions::home::{HOMES_DIFFER, Purpose, Terms, present_home};
use engine::regions::{Errand, NO_REGION};
use engine::spec::flag;
use proto::resp::encode_command;
use proto::{FeatureLevel, Mono};
use regions::{Region, RegionSet};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// Between two looks whether the client and the home are still there.
const LOOK: Duration = Duration::from_millis(100);
/// While the home's slot has no primary that serves, a command is tried so often, with that time between.
const ATTEMPTS: u32 = 20;
/// Connections that are kept for the next commands, and for how long.
const IDLE_MAX: usize = 64;
const KEPT: Duration = Duration::from_secs(10);

/// Where a connection for clients' commands leads.
#[derive(PartialEq, Eq)]
struct Home {
    to: Region,
    address: String,
    is_resp3: bool,
    /// See [`Terms::rules`].
    rules: Vec<Vec<u8>>,
}

struct Line<E: Env> {
    home: Home,
    connection: Connection<E::Stream>,
    /// The home knows REGION HOME ROUTE and SYNC. One of an older release gets one command at a time.
    is_routed: bool,
}

/// The connections that no command uses.
struct Lines<E: Env> {
    /// Each since a time. The newest is the last.
    idle: RefCell<VecDeque<(Line<E>, Mono)>>,
    /// By client: the one over which it watches keys.
    watching: RefCell<BTreeMap<u64, Line<E>>>,
}

/// Why commands get no reply from their home.
enum Failure {
    /// Nothing was sent, and the line may come back. With the reason.
    Unreachable(String),
    /// That region does not take itself for the home, and has not run them.
    Disowned,
    /// They may have run.
    Lost(String),
    /// What else is to be said of the home.
    Down(String),
    /// The whole error.
    Refused(String),
}

/// One errand on its way.
struct Trip<'a, E: Env> {
    shared: &'a Arc<Shared<E>>,
    lines: &'a Lines<E>,
    errand: &'a mut Errand,
    terms: Terms,
    sender: &'a Sender,
    /// For the client, so far.
    replies: Vec<Vec<u8>>,
}

/// Runs the errands of all workers, on the control thread.
pub async fn serve<E: Env>(shared: Arc<Shared<E>>, mut errands: Errands<E::Socket>) {
    let lines = Rc::new(Lines::<E> { idle: RefCell::default(), watching: RefCell::default() });
    loop {
        let next = tokio::time::timeout(KEPT, errands.recv()).await;
        lines.drop_unused(&shared);
        let (mut errand, sender, reply) = match next {
            Ok(Some(next)) => next,
            Ok(None) => return,
            Err(_) => {
                shared.regions.data.terms().retain(|client, _| shared.clients.get(*client).is_some());
                continue;
            }
        };
        // They hold the limits of the client's user.
        let Some(terms) = shared.regions.data.terms().remove(&sender.client) else {
            shared.tell_id(sender.client, ClientMessage::Kill { is_soft: false });
            continue;
        };
        let (shared, lines) = (shared.clone(), lines.clone());
        spawn_local(async move {
            let mut trip = Trip {
                shared: &shared,
                lines: &lines,
                errand: &mut errand,
                terms,
                sender: &sender,
                replies: Vec::new(),
            };
            let result = trip.run_with_patience().await;
            let down =
                |why: String| format!("HOMEDOWN The home of this key, region {}, {why}", trip.errand.home);
            let error = match result {
                Ok(()) => String::new(),
                // An element may be lost. A client that is disconnected knows that, and waits again.
                Err(Failure::Lost(_)) if trip.wait().is_some() => {
                    return shared.tell_id(sender.client, ClientMessage::Kill { is_soft: false });
                }
                Err(Failure::Lost(why)) => {
                    down(format!("has not answered, and may have run the command: {why}"))
                }
                Err(Failure::Unreachable(why)) => down(format!("cannot be reached: {why}")),
                Err(Failure::Disowned) => {
                    down("has another region-home. Set the same value in all regions".into())
                }
                Err(Failure::Down(why)) => down(why),
                Err(Failure::Refused(error)) => error,
            };
            reply.answer(|out| {
                trip.replies.iter().for_each(|reply| out.raw(reply));
                (trip.replies.len()..trip.replies_due()).for_each(|_| out.error(&error));
            });
        });
    }
}

impl<E: Env> Lines<E> {
    fn drop_unused(&self, shared: &Shared<E>) {
        let (mut idle, now) = (self.idle.borrow_mut(), shared.env.now().mono);
        while idle.len() > IDLE_MAX || idle.front().is_some_and(|(_, since)| now.since(*since) > KEPT) {
            idle.pop_front();
        }
        self.watching.borrow_mut().retain(|client, _| shared.clients.get(*client).is_some());
    }

    fn take_idle(&self, home: &Home) -> Option<Line<E>> {
        let mut idle = self.idle.borrow_mut();
        loop {
            let last = idle.iter().rposition(|(line, _)| line.home == *home)?;
            let (line, _) = idle.remove(last)?;
            if let Some(connection) = if_open(line.connection) {
                return Some(Line { connection, ..line });
            }
        }
    }
}

/// For a connection on which nothing was asked. One that the other side has closed has something to read.
pub(super) fn if_open<S: AsyncRead + AsyncWrite + Unpin>(
    mut connection: Connection<S>,
) -> Option<Connection<S>> {
    futures_util::FutureExt::now_or_never(connection.fill()).is_none().then_some(connection)
}

impl<E: Env> Trip<'_, E> {
    fn is_transaction(&self) -> bool {
        matches!(self.terms.purpose, Purpose::Transaction { .. })
    }
    fn replies_due(&self) -> usize {
        if self.is_transaction() { 1 } else { self.errand.commands.len() }
    }

    /// If the command waits for keys: how long. Zero is for ever.
    fn wait(&self) -> Option<Duration> {
        let args = Vec::from_iter(self.errand.commands[0].iter().map(Vec::as_slice));
        let spec = self.shared.engine.table.resolve(&args).ok().filter(|_| self.errand.may_block)?;
        wait_of(spec, &args).map(|wait| Duration::from_millis(wait.ms))
    }
    fn nil(&self) -> &'static [u8] {
        if self.sender.is_resp3 { b"_\r\n" } else { b"*-1\r\n" }
    }

    /// While the home is out of reach or the regions differ in `region-home`, commands wait as those of the router do for a primary.
    /// One that waits for keys does so for its own time.
    async fn run_with_patience(&mut self) -> Result<(), Failure> {
        let (began, wait) = (self.shared.env.now().mono, self.wait());
        loop {
            let result = self.run().await;
            if !matches!(result, Err(Failure::Unreachable(_) | Failure::Disowned))
                || self.shared.clients.get(self.sender.client).is_none()
            {
                return result;
            }
            let passed = self.shared.env.now().mono.since(began);
            match wait {
                None if passed.as_millis() >= self.shared.settings().router_hold_ms.into() => return result,
                Some(time) if !time.is_zero() && passed >= time => {
                    self.replies.push(self.nil().to_vec());
                    return Ok(());
                }
                _ => tokio::time::sleep(LOOK).await,
            }
            if wait.is_some() {
                self.check_rights()?;
            }
            self.follow_home()?;
        }
    }

    /// Turns to the home that the keys have by now. `Err`: no other region is to run the commands any more.
    fn follow_home(&mut self) -> Result<(), Failure> {
        let settings = self.shared.settings();
        let is_other =
            |home: &&str| self.shared.regions.data.registry().is_none_or(|own| own.own().name != *home);
        match present_home(&self.shared.engine, &settings.engine, &self.errand.commands).filter(is_other) {
            Some(home) => self.errand.home = home.into(),
            // Its home is that of the watched keys.
            None if self.terms.purpose == (Purpose::Transaction { is_watched: true }) => {}
            // Workers that would exit on an error connect again.
            None if self.wait().is_some() => return Err(Failure::Lost("it has been replaced".into())),
            None => return Err(Failure::Down("has been replaced meanwhile. Send the command again".into())),
        }
        Ok(())
    }

    /// How many of the last `replies` say that the other region is not the home. Those that a script or a query can have written do not count.
    fn disowned(&self, commands: &[Vec<Vec<u8>>], replies: &[Vec<u8>]) -> usize {
        let says_so = |reply: &[u8]| {
            let starts = [&b"-ERR "[..], b"-EXECABORT Transaction discarded because of: ERR "];
            starts
                .iter()
                .filter_map(|start| reply.strip_prefix(*start))
                .any(|text| text.starts_with(HOMES_DIFFER.as_bytes()))
        };
        let is_disowned = |(command, reply): &(&Vec<Vec<u8>>, &Vec<u8>)| {
            says_so(reply) && !writes_own_errors(self.shared, std::slice::from_ref(*command))
        };
        commands.iter().zip(replies).rev().take_while(is_disowned).count()
    }

    async fn run(&mut self) -> Result<(), Failure> {
        let watching = || self.lines.watching.borrow_mut().remove(&self.sender.client);
        match self.terms.purpose {
            Purpose::Watch { is_first: false } | Purpose::Transaction { is_watched: true } => {
                let line =
                    watching().and_then(|line| Some(Line { connection: if_open(line.connection)?, ..line }));
                return self.run_watched(line).await;
            }
            Purpose::Watch { .. } | Purpose::Transaction { .. } => drop(watching()),
            Purpose::Commands => {}
        }
        let (mut moved_to, mut refusals) = (None, 0);
        while self.replies.len() < self.replies_due() {
            let (to, known) = locate(self.shared, self.errand).await?;
            if let Some(client) = self.shared.clients.get(self.sender.client) {
                client.homes.fetch_or(RegionSet::default().with(to).to_bits(), Ordering::Relaxed);
            }
            let (address, rules) = (moved_to.take().unwrap_or(known), self.terms.rules.clone());
            let line = self.connect(Home { to, address, is_resp3: self.sender.is_resp3, rules }).await?;
            let Some(refusal) = self.send_over(line).await? else { continue };
            refusals += 1;
            if refusals == ATTEMPTS {
                return Err(Failure::Down(format!("does not serve it: {refusal}")));
            }
            moved_to = moved(&refusal);
            if moved_to.is_none() {
                tokio::time::sleep(LOOK).await;
            }
        }
        Ok(())
    }

    /// Without the connection that has watched the keys nobody knows whether they have changed. EXEC answers as if they had.
    async fn run_watched(&mut self, line: Option<Line<E>>) -> Result<(), Failure> {
        let has_run = match line {
            Some(line) => self.send_over(line).await?.is_none(),
            None => false,
        };
        if !has_run {
            self.replies.push(if self.is_transaction() { self.nil() } else { b"+OK\r\n" }.to_vec());
        }
        Ok(())
    }

    /// Sends the commands that have no reply yet, or some of them. Returns the refusal of the first that has not run.
    async fn send_over(&mut self, mut line: Line<E>) -> Result<Option<String>, Failure> {
        let rest = &self.errand.commands[self.replies.len()..];
        let commands = if line.is_routed || self.is_transaction() { rest } else { &rest[..1] };
        let mut bytes = Vec::new();
        commands.iter().for_each(|command| encode_command(command, &mut bytes));
        if let Some(registry) = self.shared.regions.data.registry().filter(|_| line.is_routed) {
            encode_command(&["REGION", "HOME", "SYNC", &registry.me.number().to_string()], &mut bytes);
        }
        let (mut replies, count) = (Vec::new(), commands.len() + usize::from(line.is_routed));
        let exchanged = self.exchange(&mut line.connection, &bytes, count, &mut replies).await;
        let is_whole = exchanged.is_ok() && replies.last().is_some_and(|last| !last.starts_with(b"!"));
        replies.truncate(commands.len());
        if is_whole && let count @ 1.. = self.disowned(commands, &replies) {
            if !self.is_transaction() {
                self.replies.extend(replies.drain(..commands.len() - count));
            }
            // Dropping the connection also ends what it watches.
            return Err(Failure::Disowned);
        }
        // The home closes the connection after a marked reply. The client must get an ordinary error: its router would take this one
        // for a refusal.
        let is_marked = replies.last().is_some_and(|last| last.starts_with(b"!"));
        if let Some(last) = replies.last_mut().filter(|_| is_marked) {
            *last = unmarked(last);
        }
        let refusal = match is_marked {
            true => replies.last().and_then(|last| not_run(last)),
            false if line.is_routed || writes_own_errors(self.shared, commands) => None,
            // A transaction is refused at the first of its commands.
            false => replies.iter().find_map(|reply| not_run(reply)),
        };
        match (self.is_transaction(), &refusal) {
            (true, Some(_)) => {}
            (true, None) => self
                .replies
                .extend(replies.last().filter(|_| is_marked || replies.len() == commands.len()).cloned()),
            (false, _) => {
                self.replies.extend(replies.drain(..replies.len() - usize::from(refusal.is_some())))
            }
        }
        if is_whole && matches!(self.terms.purpose, Purpose::Watch { .. }) && refusal.is_none() {
            self.lines.watching.borrow_mut().insert(self.sender.client, line);
        } else if is_whole {
            self.lines.idle.borrow_mut().push_back((line, self.shared.env.now().mono));
        }
        // The commands have run, also if the wait for this region's copy has failed.
        if self.replies.len() == self.replies_due() { Ok(None) } else { exchanged.map(|()| refusal) }
    }

    async fn connect(&self, home: Home) -> Result<Line<E>, Failure> {
        if let Some(line) = self.lines.take_idle(&home) {
            return Ok(line);
        }
        let to = home.to;
        let line = open(self.shared, home).await.map_err(|why| {
            if own_slots(self.shared).is_empty() {
                // No link renews it.
                self.shared.regions.with_peer(to, |peer| peer.directory.clear());
            }
            Failure::Unreachable(why)
        })?;
        match line.is_routed || line.home.rules.is_empty() {
            true => Ok(line),
            false => Err(Failure::Refused("NOPERM The home runs an older release, where only a user without limits may use scripts, SORT or WATCH".into())),
        }
    }

    /// Adds so many replies, as they stand on the wire. None follows a marked refusal.
    async fn exchange(
        &self,
        connection: &mut Connection<E::Stream>,
        bytes: &[u8],
        count: usize,
        replies: &mut Vec<Vec<u8>>,
    ) -> Result<(), Failure> {
        let (shared, ended) = (self.shared, |end: LinkEnd| Failure::Lost(end.to_string()));
        connection.send(bytes).await.map_err(ended)?;
        let mut heard_at = shared.env.now().mono;
        while replies.len() < count && !replies.last().is_some_and(|last| last.starts_with(b"!")) {
            if let Some(reply) = connection.arrived_bytes().map_err(ended)? {
                replies.push(reply.to_vec());
                continue;
            }
            match tokio::time::timeout(LOOK, connection.fill()).await {
                Ok(read) => heard_at = read.map(|_| shared.env.now().mono).map_err(ended)?,
                // The connection ends, so that the home gives the next element to another.
                Err(_) if shared.clients.get(self.sender.client).is_none() => {
                    return Err(Failure::Lost("the client has gone".into()));
                }
                Err(_) if shared.env.is_cut(connection.stream(), SILENCE) => {
                    return Err(ended(LinkEnd::TimedOut));
                }
                Err(_) if self.errand.may_block && replies.is_empty() => {
                    self.check_rights()?;
                    locate(shared, self.errand)
                        .await
                        .map_err(|_| Failure::Lost("its link is down".into()))?;
                }
                Err(_) if shared.env.now().mono.since(heard_at) > SILENCE => {
                    return Err(ended(LinkEnd::TimedOut));
                }
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// For a command that waits in the home: whether its user may still run it.
    fn check_rights(&self) -> Result<(), Failure> {
        let args = Vec::from_iter(self.errand.commands[0].iter().map(Vec::as_slice));
        let user = self.shared.users.get(&self.terms.user);
        let Some((user, Ok(spec))) = user.map(|user| (user, self.shared.engine.table.resolve(&args))) else {
            return Err(Failure::Refused("NOPERM The user of this connection has been deleted".into()));
        };
        let mut session = Session::new(self.sender.client);
        session.set_user(Some(user.clone()), true);
        session.check(spec, &args).map_err(|denied| Failure::Refused(denied.error(&user, spec).to_string()))
    }
}

async fn open<E: Env>(shared: &Arc<Shared<E>>, home: Home) -> Result<Line<E>, String> {
    let (mut connection, greeting) = hello::open_greeted(shared, home.to, &home.address).await?;
    shared.env.probe_when_silent(connection.stream(), SILENCE);
    let is_routed = greeting.level >= Some(FeatureLevel::MENDING_REGIONS);
    let words = |line: &str| Vec::from_iter(line.split(' ').map(Vec::from));
    let mut commands = Vec::new();
    encode_command(&words(if home.is_resp3 { "HELLO 3" } else { "HELLO 2" }), &mut commands);
    encode_command(&words("REGION HOME"), &mut commands);
    let last = if is_routed {
        [words("REGION HOME ROUTE"), home.rules.clone()].concat()
    } else {
        words("REGION HOME MARK")
    };
    encode_command(&last, &mut commands);
    let replies = connection.exchange(&commands, 3).await.map_err(|end| end.to_string())?;
    // A node of an earlier release answers MARK with an error, and marks nothing.
    match replies.iter().take(if is_routed { 3 } else { 2 }).find(|reply| reply.starts_with(b"-")) {
        Some(error) => Err(String::from_utf8_lossy(error[1..].trim_ascii_end()).into()),
        None => Ok(Line { home, connection: connection.with_replies_up_to(usize::MAX), is_routed }),
    }
}

/// The text of an error by which a node of the home says that another has to run the command, or none can for now.
fn not_run(reply: &[u8]) -> Option<String> {
    let text = str::from_utf8(reply.strip_prefix(b"-")?).ok()?.trim_end();
    let codes = ["MOVED ", "CLUSTERDOWN ", "LOADING ", "READONLY "];
    codes.iter().any(|code| text.starts_with(code)).then(|| text.to_string())
}

/// A blob error's first line as an ordinary error.
fn unmarked(blob: &[u8]) -> Vec<u8> {
    let text = blob.split(|byte| *byte == b'\n').nth(1).unwrap_or_default();
    [b"-", text.trim_ascii_end(), b"\r\n"].concat()
}

/// Whether a client can choose the text of the reply's error, as in a script or a query. In a transaction such an error is inside the list of
/// replies. Other commands are also sent again after an ordinary error, since a home of an earlier release marks no refusal.
fn writes_own_errors<E: Env>(shared: &Shared<E>, commands: &[Vec<Vec<u8>>]) -> bool {
    let [command] = commands else { return false };
    let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    !shared.engine.table.resolve(&args).is_ok_and(|spec| !spec.has(flag::SCRIPT | flag::DETACHES))
}

fn moved(error: &str) -> Option<String> {
    let (host, port) = error.strip_prefix("MOVED ")?.split_once(' ')?.1.rsplit_once(':')?;
    Some(directory::address(host, port.parse().ok()?))
}

/// The home, and the address of the slot's primary there. `Err`: this node's links to it are down.
async fn locate<E: Env>(shared: &Arc<Shared<E>>, errand: &Errand) -> Result<(Region, String), Failure> {
    let registry = shared.regions.data.registry().ok_or_else(|| Failure::Refused(NO_REGION.to_string()))?;
    let to = registry
        .find(&errand.home)
        .ok_or(Failure::Down("is not one of the regions: see region-home".into()))?;
    if !registry.exchanges() {
        return Err(Failure::Down("takes nothing from this server. See REGION STATUS".into()));
    }
    if registry.paused.contains(to) {
        return Err(Failure::Unreachable("it is paused".into()));
    }
    let has_links = !own_slots(shared).is_empty();
    if shared.regions.with_peer(to, |peer| peer.directory.is_empty() && (!has_links || peer.error.is_empty()))
    {
        let directory = hello::discover(shared, to, &[]).await.map_err(Failure::Unreachable)?;
        shared.regions.with_peer(to, |peer| peer.directory = directory);
    }
    shared.regions.with_peer(to, |peer| {
        let is_up = |address: &String| peer.links.get(address).is_some_and(|link| link.is_up);
        let owner =
            peer.directory.iter().find(|(_, slots)| slots.iter().any(|range| range.contains(errand.slot)));
        let owner = owner
            .map(|(address, _)| address)
            .filter(|address| !has_links || peer.error.is_empty() || is_up(address));
        // Any other node finds the slot's new primary.
        let address = owner.or(peer.links.keys().find(|address| is_up(address)));
        address.map(|address| (to, address.clone())).ok_or_else(|| Failure::Unreachable(peer.error.clone()))
    })
}
