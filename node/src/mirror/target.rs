//! The second system: a server, or the primaries of a cluster.

use super::link::{Link, SILENCE};
use crate::config::MirrorSettings;
use crate::env::Env;
use crate::peer::{self, Connection, LinkEnd};
use crate::replica::peer_version::PeerVersion;
use crate::shared::Shared;
use proto::resp::Value;
use proto::{Mono, Slot};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use storage::rdb::Format;
use tokio::io::{AsyncRead, AsyncWrite};

/// Host and port.
pub type Address = (String, u16);
/// What INFO says.
type Info = BTreeMap<String, String>;

pub const ENDED: &str = "the connection has ended";

/// See the module's head.
pub struct Target {
    pub links: Vec<Rc<Link>>,
    /// By slot, which of the links. `None`: there is one for all.
    owners: Option<Box<[u16]>>,
    /// It takes no commands with keys of several slots.
    pub is_split: bool,
    /// Version of the payloads of RESTORE.
    pub payload_version: u16,
}

impl Target {
    pub fn link(&self, slot: Option<Slot>) -> &Rc<Link> {
        match (&self.owners, slot) {
            (Some(owners), Some(slot)) => &self.links[owners[slot.index()] as usize],
            _ => &self.links[0],
        }
    }
    /// Waits for an answer of each of its nodes.
    pub async fn answers(&self, now: Mono) -> Result<(), String> {
        for link in &self.links {
            link.ask(now, 0, &[b"PING"]).await.ok_or(ENDED)?;
        }
        Ok(())
    }
}

/// Connects, and makes sure that this is another system which takes writes. Returns the connections in the order of the links.
/// `nodes`: those of its cluster that were seen last, which are asked if the configured one does not answer.
pub async fn connect<E: Env>(
    shared: &Arc<Shared<E>>,
    settings: &MirrorSettings,
    nodes: &mut Vec<Address>,
) -> Result<(Target, Vec<E::Stream>), String> {
    let configured = settings.target.clone().expect("there is a target");
    let mut opened = open(shared, settings, &configured).await.map(|open| (configured.0.clone(), open));
    for node in nodes.iter() {
        if opened.is_err() {
            opened = open(shared, settings, node).await.map(|open| (node.0.clone(), open)).or(opened);
        }
    }
    let (host, (mut stream, info)) = opened?;
    let payload_version = payload(&info);
    // Valkey 8 and later have another name for it.
    if info.get("redis_mode").or(info.get("server_mode")).is_none_or(|mode| mode != "cluster") {
        check_role(&info)?;
        let is_split = is_cluster_behind(&mut stream).await?;
        return Ok((
            Target { links: vec![Rc::default()], owners: None, is_split, payload_version },
            vec![stream.into_parts().0],
        ));
    }
    let (primaries, owners) = owners(&ask(&mut stream, &[b"CLUSTER", b"SLOTS"]).await?, &host, nodes)?;
    let mut streams = Vec::new();
    for address in &primaries {
        let (stream, info) = open(shared, settings, address).await?;
        check_role(&info)?;
        streams.push(stream.into_parts().0);
    }
    let links = primaries.iter().map(|_| Rc::default()).collect();
    Ok((Target { links, owners: Some(owners), is_split: true, payload_version }, streams))
}

/// What CLUSTER SLOTS says, asked at `host`: the primaries, and by slot which of them. All `nodes` are noted.
fn owners(slots: &Value, host: &str, nodes: &mut Vec<Address>) -> Result<(Vec<Address>, Box<[u16]>), String> {
    const ODD: &str = "its reply to CLUSTER SLOTS cannot be read";
    let (mut primaries, mut owners) = (Vec::new(), vec![u16::MAX; Slot::COUNT].into_boxed_slice());
    nodes.clear();
    for range in slots.as_list().unwrap_or_default() {
        let Some([first, last, primary, replicas @ ..]) = range.as_list() else { return Err(ODD.into()) };
        let (Some(first), Some(last)) = (first.as_int(), last.as_int()) else { return Err(ODD.into()) };
        let primary = address(primary, host).ok_or(ODD)?;
        nodes.extend(replicas.iter().filter_map(|node| address(node, host)).chain([primary.clone()]));
        let number = primaries.iter().position(|known| *known == primary).unwrap_or_else(|| {
            primaries.push(primary);
            primaries.len() - 1
        });
        let range = usize::try_from(first).unwrap_or(usize::MAX)..=usize::try_from(last).unwrap_or(0);
        owners.get_mut(range).ok_or(ODD)?.fill(number as u16);
    }
    nodes.sort_unstable();
    nodes.dedup();
    match owners.contains(&u16::MAX) {
        true => Err("slots of its cluster have no owner: give them one, and the mirror goes on".into()),
        false => Ok((primaries, owners)),
    }
}

/// Of a node in CLUSTER SLOTS. One that does not know its own name is at the `host` that was asked.
fn address(node: &Value, host: &str) -> Option<Address> {
    let node = node.as_list()?;
    let name = node.first()?.as_text().filter(|name| !name.is_empty() && *name != "?");
    let port = u16::try_from(node.get(1)?.as_int()?).ok()?;
    Some((name.unwrap_or(host).to_string(), port))
}

/// Whether a cluster stands behind one address: a router, or a proxy. It refuses commands on keys of several shards.
async fn is_cluster_behind<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut Connection<S>,
) -> Result<bool, String> {
    // So many that they are of several shards, if there are some.
    let keys: Vec<String> = (0..100).map(|i| format!("shoal-mirror:{i}")).collect();
    let args: Vec<&[u8]> =
        [b"SINTER".as_slice()].into_iter().chain(keys.iter().map(|key| key.as_bytes())).collect();
    match ask(stream, &args).await {
        Err(error) if error.contains("CROSSSLOT") => Ok(true),
        // Of one that is lost the next question says so.
        _ => Ok(false),
    }
}

fn check_role(info: &Info) -> Result<(), String> {
    match info.get("role").is_some_and(|role| role == "slave") {
        true => Err("it is a replica, which takes no writes: name its primary".into()),
        false => Ok(()),
    }
}

/// A connection that is logged in, and what INFO says there.
async fn open<E: Env>(
    shared: &Arc<Shared<E>>,
    settings: &MirrorSettings,
    (host, port): &Address,
) -> Result<(Connection<E::Stream>, Info), String> {
    let target = peer::Target::new(host, *port, shared.settings().is_mirror_tls);
    let mut stream = logged_in(shared, &target.with_login(&settings.user, &settings.password)).await?;
    shared.env.drop_unsent(stream.stream());
    let text = ask(&mut stream, &[b"INFO"]).await?;
    let lines = text.as_text().unwrap_or_default().lines();
    let info: Info = lines
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| (name.into(), value.into()))
        .collect();
    if info.get("run_id") == Some(&shared.run_id) {
        return Err("it is this node".into());
    }
    if let Some(view) = shared.view.load_full() {
        // Older nodes say it here alone, and not at every port.
        let id = match info.get("shoal_node_id") {
            Some(id) => Some(id.clone()),
            None => ask(&mut stream, &[b"CLUSTER", b"MYID"])
                .await
                .ok()
                .and_then(|id| id.as_text().map(String::from)),
        };
        if view.nodes.iter().any(|node| Some(node.id.to_string()) == id) {
            return Err("it is a member of this cluster".into());
        }
    }
    Ok((stream, info))
}

/// `Err`: the reason, for MIRROR STATUS.
pub(crate) async fn logged_in<E: Env>(
    shared: &Shared<E>,
    target: &peer::Target,
) -> Result<Connection<E::Stream>, String> {
    peer::open(shared, target, SILENCE).await.map_err(|end| match end {
        LinkEnd::Refused(text) => format!("AUTH: {text}"),
        end => format!("connecting: {end}"),
    })
}

async fn ask<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut Connection<S>,
    args: &[&[u8]],
) -> Result<Value, String> {
    match stream.call(args).await.map_err(|end| end.to_string()) {
        Ok(Value::Error(text)) | Err(text) => Err(format!("{}: {text}", String::from_utf8_lossy(args[0]))),
        Ok(value) => Ok(value),
    }
}

/// A plain connection that is logged in. For programs that use this crate as a library; [`peer::open`] does more.
pub async fn login<E: Env>(
    shared: &Arc<Shared<E>>,
    host: &str,
    port: u16,
    user: &str,
    password: &str,
) -> Result<E::Stream, String> {
    let target = peer::Target::new(host, port, false).with_login(user, password);
    Ok(logged_in(shared, &target).await?.into_parts().0)
}

/// [`Connection::exchange`] on such a connection.
pub async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    bytes: &[u8],
    replies: usize,
) -> Result<Vec<Vec<u8>>, String> {
    Connection::new(stream, SILENCE).exchange(bytes, replies).await.map_err(|end| end.to_string())
}

/// Version of the payloads that a server reads, by what INFO says.
fn payload(info: &Info) -> u16 {
    let version = |name: &str| PeerVersion::parse(info.get(name)?);
    if info.contains_key("shoal_version") {
        return Format::default().version;
    }
    if let Some(valkey) = version("valkey_version") {
        return if valkey >= PeerVersion::VALKEY_9 { Format::VALKEY } else { 11 };
    }
    match version("redis_version").map(|version| version.0) {
        Some([0..=6, ..]) => 9,
        Some([7, 0..=1, _]) | None => 10,
        Some([7, 2..=3, _]) => 11,
        Some(_) => 12,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_are_of_a_version_that_the_target_reads() {
        for (text, version) in [
            ("redis_version:6.2.14", 9),
            ("redis_version:7.0.15", 10),
            ("redis_version:7.2.4", 11),
            ("redis_version:7.2.4 valkey_version:8.1.0", 11),
            ("redis_version:7.2.4 valkey_version:9.0.0", 80),
            ("redis_version:8.2.0", 12),
            ("redis_version:7.0.15 shoal_version:0.1.0", 10),
            ("", 10),
        ] {
            let pairs = text.split_whitespace().filter_map(|line| line.split_once(':'));
            let info = pairs.map(|(name, value)| (name.to_string(), value.to_string())).collect();
            assert_eq!(payload(&info), version, "{text}");
        }
    }
}
