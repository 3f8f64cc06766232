//! REGION HELLO: the first command of each connection between regions. Both sides learn what the other knows of the regions, and make
//! sure that they belong together.

use super::directory::{self, call, completed, own_addresses, own_directory};
use super::older::upgrade;
use super::registry;
use super::state::Directory;
use super::state::speakers::Process;
use crate::config::host::host_and_port;
use crate::env::Env;
use crate::peer::Connection;
use crate::shared::Shared;
use engine::regions::NO_REGION;
use proto::resp::{Refusal, Reply, Value};
use proto::{FeatureLevel, Slot, SlotRange};
use regions::{Member, Phase, Region, Registry, WIRE_VERSION};
use std::sync::Arc;

/// The answer of a region that has got its number a moment ago, and does not know it yet.
pub const JOINING: &str = "TRYAGAIN This region is joining";

/// Begins the line that a node adds to the registry that it tells. Releases without feature levels pass over lines that they do not know.
const LEVEL_LINE: &str = "feature-level ";

/// What a node says of its region.
pub struct Greeting {
    pub registry: Registry,
    pub directory: Directory,
}

/// What a node of a region has said of its primaries and of itself.
pub(super) struct Welcome {
    pub directory: Directory,
    pub level: Option<FeatureLevel>,
}

/// The registry as other regions are told it: with this region's addresses as they are now, and this node's process and feature level.
pub fn told<E: Env>(shared: &Shared<E>, registry: &Registry) -> String {
    let mut told = registry.clone();
    told.regions.insert(registry.me, Member { addresses: own_addresses(shared), ..registry.own().clone() });
    let lines = Process::own(shared).line() + &upgrade::lines(shared, registry);
    format!("{}{lines}{LEVEL_LINE}{}\n", told.to_text(), FeatureLevel::CURRENT)
}

/// What the node has told that has written a [`Greeting`].
pub(super) fn text_of(reply: &Value) -> Option<&str> {
    reply.as_list()?.first()?.as_text()
}

/// Of the node that has written a [`Greeting`].
pub(super) fn level_of(reply: &Value) -> Option<FeatureLevel> {
    level_in(text_of(reply)?)
}

fn level_in(told: &str) -> Option<FeatureLevel> {
    FeatureLevel::parse(line_in(told, LEVEL_LINE)?)
}

/// Whether the node that has told this text cannot read what this region sends.
pub(crate) fn is_too_old(own: &Registry, told: &str) -> bool {
    own.has_writers() && level_in(told) < Some(FeatureLevel::REGION_WRITERS)
}

/// The rest of the line that begins so.
pub(super) fn line_in<'a>(told: &'a str, start: &str) -> Option<&'a str> {
    told.lines().find_map(|line| line.strip_prefix(start))
}

/// Reads a registry that a node at `host` has told.
pub fn heard(text: &[u8], host: &str) -> Option<Registry> {
    let mut registry = Registry::from_text(str::from_utf8(text).ok()?)?;
    registry.regions.values_mut().for_each(|member| member.addresses = completed(&member.addresses, host));
    Some(registry)
}

/// Writes a [`Greeting`].
pub fn greet<E: Env>(shared: &Shared<E>, out: &mut Reply) {
    greet_with(shared, "", out);
}

/// The same with further lines behind the registry.
pub(crate) fn greet_with<E: Env>(shared: &Shared<E>, lines: &str, out: &mut Reply) {
    let Some(registry) = shared.regions.data.registry() else { return out.error(&NO_REGION.to_string()) };
    let directory = own_directory(shared);
    out.array(1 + directory.len());
    out.bulk((told(shared, &registry) + lines).as_bytes());
    for (address, ranges) in directory {
        out.array(1 + 2 * ranges.len());
        out.bulk(address.as_bytes());
        write_ranges(&ranges, out);
    }
}

/// Two numbers for each range.
pub(crate) fn write_ranges(ranges: &[SlotRange], out: &mut Reply) {
    ranges.iter().flat_map(|range| [range.first, range.last]).for_each(|slot| out.int(slot.number().into()));
}

pub(super) fn read_ranges(bounds: &[Value]) -> Option<Vec<SlotRange>> {
    let slot = |value: &Value| Slot::new(value.as_int()?.try_into().ok()?);
    bounds.as_chunks::<2>().0.iter().map(|pair| SlotRange::new(slot(&pair[0])?, slot(&pair[1])?)).collect()
}

impl Greeting {
    /// Of the node at an address.
    pub fn read(reply: &Value, address: &str) -> Result<Greeting, String> {
        let primary = |value: &Value| {
            let (own, bounds) = value.as_list()?.split_first()?;
            // A single server names no address, and the only node of a cluster no host.
            let own = Some(own.as_text()?)
                .filter(|own| !own.is_empty() && !own.starts_with(':'))
                .unwrap_or(address);
            Some((own.to_string(), read_ranges(bounds)?))
        };
        let read = || {
            let (text, primaries) = reply.as_list()?.split_first()?;
            let registry = heard(text.as_bytes()?, &host_and_port(address)?.0)?;
            Some(Greeting { registry, directory: primaries.iter().map(primary).collect::<Option<_>>()? })
        };
        read().ok_or_else(|| format!("{address} does not answer as a node of a region"))
    }
}

/// What this region learns of another's registry. `Err`: that is a stranger's.
pub fn learn(own: &mut Registry, other: &Registry) -> Result<(), String> {
    // Each knows best which region has its own number now.
    let agrees = |one: &Registry, another: &Registry| {
        another.regions.get(&one.me).is_none_or(|known| known.id == one.own().id || one.own().follows(known))
    };
    let known = own.regions.get(&other.me).filter(|_| own.set_id == other.set_id);
    if known.is_some_and(|known| known.follows(other.own())) {
        return Err(super::speakers::IS_COPY.into());
    }
    let is_forgotten =
        own.forgotten.contains(other.me) && !known.is_some_and(|known| other.own().follows(known));
    if own.set_id != other.set_id || own.me == other.me || !agrees(own, other) || !agrees(other, own) {
        return Err(format!(
            "ERR Regions {} and {} do not belong to the same data set",
            own.own().name,
            other.own().name
        ));
    }
    if other.forgotten.contains(other.me) {
        // It leaves.
        own.forgotten = own.forgotten.with(other.me);
    } else if own.exchanges() && other.exchanges() && !is_forgotten {
        own.learn(other);
    }
    Ok(())
}

/// Connects to a node of a region, and says `own` there.
pub async fn say<E: Env>(
    shared: &Arc<Shared<E>>,
    own: &Registry,
    to: Region,
    address: &str,
) -> Result<(Connection<E::Stream>, Greeting), String> {
    say_for_level(shared, own, to, address).await.map(|(connection, greeting, _)| (connection, greeting))
}

/// As [`say`], with the node's feature level.
async fn say_for_level<E: Env>(
    shared: &Arc<Shared<E>>,
    own: &Registry,
    to: Region,
    address: &str,
) -> Result<(Connection<E::Stream>, Greeting, Option<FeatureLevel>), String> {
    let mut connection = directory::open(shared, address).await?;
    let (version, text) = (WIRE_VERSION.to_string(), told(shared, own));
    let reply = call(&mut connection, &[b"REGION", b"HELLO", version.as_bytes(), text.as_bytes()]).await;
    let reply = reply.map_err(|why| format!("{address}: {why}"))?;
    let greeting = Greeting::read(&reply, address)?;
    if greeting.registry.me != to {
        return Err(format!("{address} belongs to region {}", greeting.registry.own().name));
    }
    let (level, told) = (level_of(&reply), text_of(&reply).unwrap_or_default());
    shared.regions.note_level(to, address, level);
    if is_too_old(own, told) {
        return Err(format!("{address}: {}", upgrade::TOO_OLD));
    }
    if greeting.registry.set_id == own.set_id {
        upgrade::note(shared, to, told);
    }
    Ok((connection, greeting, level))
}

/// As [`say`] of the present registry, which learns from the answer. `Err`: also if that region takes no batches.
pub async fn open<E: Env>(
    shared: &Arc<Shared<E>>,
    to: Region,
    address: &str,
) -> Result<(Connection<E::Stream>, Directory), String> {
    open_greeted(shared, to, address).await.map(|(connection, greeting)| (connection, greeting.directory))
}

/// As [`open`], with all that the node has said.
pub(super) async fn open_greeted<E: Env>(
    shared: &Arc<Shared<E>>,
    to: Region,
    address: &str,
) -> Result<(Connection<E::Stream>, Welcome), String> {
    let own = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    let (connection, Greeting { mut registry, directory }, level) =
        say_for_level(shared, &own, to, address).await?;
    // Its addresses are those that it names when it calls: only then is it seen where a single server is.
    registry.regions.entry(to).and_modify(|member| member.addresses.clear());
    // A node without links, such as a replica, may ask too. It cannot change the registry.
    match directory::own_slots(shared).is_empty() {
        true => learn(&mut Registry::clone(&own), &registry)?,
        false => registry::change(shared, |own| learn(own, &registry)).await?,
    }
    match registry.phase {
        _ if registry.is_copy() => Err(format!("{address} is a copy of it")),
        Phase::Behind => {
            Err("it lacks changes that the other regions count on: REGION FORGET removes it".into())
        }
        _ if registry.forgotten.contains(own.me) => Err("it has forgotten this region".into()),
        _ => Ok((connection, Welcome { directory, level })),
    }
}

/// As [`open`], for a connection that brings data. With `wants_compression` it is compressed, unless the other side refuses that.
/// Also returns the node's feature level.
pub(super) async fn open_for_data<E: Env>(
    shared: &Arc<Shared<E>>,
    to: Region,
    address: &str,
    wants_compression: bool,
) -> Result<(Connection<E::Stream>, Option<FeatureLevel>), String> {
    let ((mut connection, greeting), mut refusal) = (open_greeted(shared, to, address).await?, None);
    let ended = |end| format!("{address}: {end}");
    if wants_compression {
        match connection.call(&[b"REGION", b"COMPRESS", b"ZSTD"]).await.map_err(ended)? {
            // LOADING, BUSY and the like end, so the next connection asks again.
            Value::Error(text) if Refusal::of(text.as_bytes()).is_some() => {
                return Err(format!("{address}: {text}"));
            }
            Value::Error(text) => refusal = Some(text),
            _ => connection.compress().map_err(ended)?,
        }
    }
    let was_refused = shared
        .regions
        .with_peer(to, |peer| std::mem::replace(&mut peer.refuses_compression, refusal.is_some()));
    if let Some(why) = refusal.filter(|_| !was_refused) {
        tracing::warn!("The link to {address} of another region is not compressed: {why}");
    }
    Ok((connection, greeting.level))
}

/// The primaries of a region, as the first of its nodes names them that knows some. `first`: addresses to try before the known ones.
pub async fn discover<E: Env>(
    shared: &Arc<Shared<E>>,
    to: Region,
    first: &[String],
) -> Result<Directory, String> {
    let registry = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    let known = registry.regions.get(&to).into_iter().flat_map(|member| &member.addresses);
    let mut failure = String::from("no address of it is known");
    for address in first.iter().chain(known.filter(|address| !first.contains(address))) {
        failure = match open(shared, to, address).await {
            Err(why) if why.ends_with(super::speakers::IS_COPY) => return Err(why),
            Ok((_, directory)) if directory.iter().any(|(_, slots)| !slots.is_empty()) => {
                return Ok(directory);
            }
            Ok(_) => format!("{address} knows no primary"),
            Err(why) => why,
        };
    }
    Err(failure)
}
