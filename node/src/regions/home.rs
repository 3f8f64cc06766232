//! Sends a client's command to the home region of its keys, and passes the reply on. See [`engine::regions::Errand`].
//!
//! Invariant: a command is sent again only after a reply that says that it has not run.

use super::directory::{self, call};
use super::state::{Errands, Sender};
use super::{SILENCE, hello};
use crate::env::Env;
use crate::peer::{Connection, LinkEnd};
use crate::shared::Shared;
use engine::regions::{Errand, NO_REGION};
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
        idle.borrow_mut().push_back((home, connection, shared.env.now().mono));
        // A transaction is refused at the first of its commands.
        let Some(text) = replies.iter().find_map(|reply| not_run(reply)) else {
            return Ok(replies.pop().unwrap_or_default());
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
    // The errors of scripts name their line.
    let is_of_node =
        ["MOVED ", "CLUSTERDOWN ", "LOADING ", "READONLY "].iter().any(|code| text.starts_with(code));
    (is_of_node && !text.contains("script")).then(|| text.to_string())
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
    if home.is_resp3 {
        call(&mut connection, &[b"HELLO", b"3"]).await?;
    }
    Ok(connection)
}

/// The replies to the commands, as they stand on the wire.
async fn exchange<E: Env>(
    shared: &Shared<E>,
    connection: &mut Connection<E::Stream>,
    bytes: &[u8],
    errand: &Errand,
    sender: &Sender,
) -> Result<Vec<Vec<u8>>, String> {
    connection.send(bytes).await.map_err(|end| end.to_string())?;
    let (mut replies, mut heard_at) = (Vec::new(), shared.env.now().mono);
    while replies.len() < errand.commands.len() {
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
