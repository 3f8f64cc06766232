//! Sends a client's command to the home region of its keys, and passes the reply on. See [`engine::regions::Errand`].
//!
//! Invariant: a command is sent again, or to another address, only after a refusal that no script or query can have written.

use super::directory::{self, call};
use super::state::{Errands, Sender};
use super::{SILENCE, hello};
use crate::env::Env;
use crate::peer::{Connection, LinkEnd};
use crate::shared::Shared;
use engine::regions::{Errand, NO_REGION};
use engine::spec::flag;
use proto::Mono;
use proto::resp::encode_command;
use regions::{Region, RegionSet};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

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
}

/// Connections that no command uses, each since a time. The newest is the last.
type Idle<E> = RefCell<VecDeque<(Home, Connection<<E as Env>::Stream>, Mono)>>;

/// Runs the errands of all workers, on the control thread.
pub async fn serve<E: Env>(shared: Arc<Shared<E>>, mut errands: Errands<E::Socket>) {
    let idle = Rc::<Idle<E>>::default();
    while let Some((errand, sender, reply)) = errands.recv().await {
        let (shared, idle) = (shared.clone(), idle.clone());
        tokio::task::spawn_local(async move {
            match run(&shared, &idle, &errand, &sender).await {
                Ok(bytes) => reply.answer(|out| out.raw(&bytes)),
                Err(why) => reply.answer(|out| {
                    out.error(&format!("HOMEDOWN The home of this key, region {}, {why}", errand.home))
                }),
            }
        });
    }
}

async fn run<E: Env>(
    shared: &Arc<Shared<E>>,
    idle: &Idle<E>,
    errand: &Errand,
    sender: &Sender,
) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    errand.commands.iter().for_each(|command| encode_command(command, &mut bytes));
    let (mut moved_to, mut refusal) = (None, String::new());
    for _ in 0..ATTEMPTS {
        let (to, known) = locate(shared, errand)?;
        if let Some(client) = shared.clients.get(sender.client) {
            client.homes.fetch_or(RegionSet::default().with(to).to_bits(), Ordering::Relaxed);
        }
        let home = Home { to, address: moved_to.take().unwrap_or(known), is_resp3: sender.is_resp3 };
        let mut connection =
            connect(shared, idle, &home).await.map_err(|why| format!("cannot be reached: {why}"))?;
        let replies = exchange(shared, &mut connection, &bytes, errand, sender).await;
        let mut replies =
            replies.map_err(|why| format!("has not answered, and may have run the command: {why}"))?;
        let mut last = replies.pop().unwrap_or_default();
        let is_marked = last.starts_with(b"!");
        if is_marked {
            // The home closes the connection. The client must get an ordinary error: its router would take this one for a refusal.
            last = unmarked(&last);
        } else {
            idle.borrow_mut().push_back((home, connection, shared.env.now().mono));
        }
        // A transaction is refused at the first of its commands.
        let refusal_text = replies.iter().chain([&last]).find_map(|reply| not_run(reply));
        let Some(text) = refusal_text.filter(|_| is_marked || !writes_own_errors(shared, errand)) else {
            return Ok(last);
        };
        moved_to = moved(&text);
        if moved_to.is_none() {
            tokio::time::sleep(LOOK).await;
        }
        refusal = text;
    }
    Err(format!("does not serve it: {refusal}"))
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
fn writes_own_errors<E: Env>(shared: &Shared<E>, errand: &Errand) -> bool {
    let [command] = &errand.commands[..] else { return false };
    let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    !shared.engine.table.resolve(&args).is_ok_and(|spec| !spec.has(flag::SCRIPT | flag::DETACHES))
}

fn moved(error: &str) -> Option<String> {
    let (host, port) = error.strip_prefix("MOVED ")?.split_once(' ')?.1.rsplit_once(':')?;
    Some(directory::address(host, port.parse().ok()?))
}

/// The home, and the address of the slot's primary there. `Err`: this node's link to it is down.
fn locate<E: Env>(shared: &Shared<E>, errand: &Errand) -> Result<(Region, String), String> {
    let registry = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    let to = registry.find(&errand.home).ok_or("is not one of the regions: see region-home")?;
    if registry.paused.contains(to) {
        return Err("cannot be reached: it is paused".into());
    }
    shared.regions.with_peer(to, |peer| {
        let primary =
            peer.directory.iter().find(|(_, slots)| slots.iter().any(|range| range.contains(errand.slot)));
        match primary.filter(|(address, _)| {
            peer.error.is_empty() || peer.links.get(address).is_some_and(|link| link.is_up)
        }) {
            Some((address, _)) => Ok((to, address.clone())),
            None if peer.error.is_empty() => Err("cannot be reached yet".into()),
            None => Err(format!("cannot be reached: {}", peer.error)),
        }
    })
}

async fn connect<E: Env>(
    shared: &Arc<Shared<E>>,
    idle: &Idle<E>,
    home: &Home,
) -> Result<Connection<E::Stream>, String> {
    let take = || {
        let (mut idle, now) = (idle.borrow_mut(), shared.env.now().mono);
        while idle.len() > IDLE_MAX || idle.front().is_some_and(|(_, _, since)| now.since(*since) > KEPT) {
            idle.pop_front();
        }
        let last = idle.iter().rposition(|(own, _, _)| own == home)?;
        idle.remove(last)
    };
    while let Some((_, mut connection, _)) = take() {
        // One that the other side has closed has something to read.
        if futures_util::FutureExt::now_or_never(connection.fill()).is_none() {
            return Ok(connection);
        }
    }
    let (mut connection, _) = hello::open(shared, home.to, &home.address).await?;
    call(&mut connection, &[b"REGION", b"HOME"]).await?;
    connection.command(&[b"REGION", b"HOME", b"MARK"]).await.map_err(|end| end.to_string())?;
    // A node of an earlier release answers with an error, and marks nothing.
    connection.any_reply().await.map_err(|end| end.to_string())?;
    if home.is_resp3 {
        call(&mut connection, &[b"HELLO", b"3"]).await?;
    }
    Ok(connection)
}

/// The replies to the commands, as they stand on the wire. None follows a marked refusal.
async fn exchange<E: Env>(
    shared: &Shared<E>,
    connection: &mut Connection<E::Stream>,
    bytes: &[u8],
    errand: &Errand,
    sender: &Sender,
) -> Result<Vec<Vec<u8>>, String> {
    connection.send(bytes).await.map_err(|end| end.to_string())?;
    let (mut replies, mut heard_at) = (Vec::new(), shared.env.now().mono);
    let is_marked = |reply: &Vec<u8>| reply.starts_with(b"!");
    while replies.len() < errand.commands.len() && !replies.last().is_some_and(is_marked) {
        if let Some(reply) = connection.arrived_bytes().map_err(|end| end.to_string())? {
            replies.push(reply.to_vec());
            continue;
        }
        match tokio::time::timeout(LOOK, connection.fill()).await {
            Ok(read) => heard_at = read.map(|_| shared.env.now().mono).map_err(|end| end.to_string())?,
            // The connection ends, so that the home gives the next element to another.
            Err(_) if shared.clients.get(sender.client).is_none() => return Err("the client has gone".into()),
            Err(_) if errand.may_block => drop(locate(shared, errand)?),
            Err(_) if shared.env.now().mono.since(heard_at) > SILENCE => {
                return Err(LinkEnd::TimedOut.to_string());
            }
            Err(_) => {}
        }
    }
    Ok(replies)
}
