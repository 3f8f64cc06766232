//! What operators ask of a region: to begin, to join, to leave, to forget another, to pause. Each `Err` is the text for the client.

use super::directory::{self, call, is_serving, open_own, own_addresses, own_slots};
use super::hello::{self, Greeting};
use super::older::upgrade;
pub use super::wait::wait;
use super::{caches, registry, room, speakers, status};
use crate::env::Env;
use crate::peer::Connection;
use crate::shared::Shared;
use engine::regions::{NO_KEY_BY_KEY, NO_REGION, ONE_DATABASE};
use futures_util::future::join_all;
use proto::resp::Value;
use proto::{FeatureLevel, Slot};
use regions::{Member, Phase, Region, RegionSet, Registry, WIRE_VERSION};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// How long a region that leaves waits until the others have its changes, in steps that a connection waits for.
const DRAIN_STEP: Duration = Duration::from_secs(5);
const DRAIN_STEPS: usize = 12;
/// The nodes of a cluster have taken up a decision after so many looks.
const LOOK: Duration = Duration::from_millis(20);
const LOOKS_MAX: usize = 250;
/// REGION FORGET waits so long for other regions. Choice: some round trips.
const TELLING_MAX: Duration = Duration::from_secs(2);

/// What a node tells the one that changes its region: REGION PREPARE.
pub struct Holdings {
    /// Empty: it belongs to no region.
    pub phase: String,
    /// Keys of its slots in database 0, and in the others.
    pub keys: u64,
    pub other_keys: u64,
}

impl Holdings {
    pub fn of<E: Env>(shared: &Shared<E>) -> Holdings {
        let phase = shared.regions.data.registry().map_or("", |registry| registry.phase.name()).into();
        let (keyspace, has_slots) = (&shared.engine.keyspace, !own_slots(shared).is_empty());
        let len = |db| if has_slots { keyspace.len(db) } else { 0 };
        Holdings { phase, keys: len(0), other_keys: (1..keyspace.databases()).map(len).sum() }
    }

    fn read(reply: &Value) -> Option<Holdings> {
        let [phase, keys, other_keys] = reply.as_list()? else { return None };
        Some(Holdings {
            phase: phase.as_text()?.into(),
            keys: keys.as_int()? as u64,
            other_keys: other_keys.as_int()? as u64,
        })
    }
}

/// The sum over all nodes of this cluster, once each is in this phase. A node of a release without regions makes it fail.
async fn holdings<E: Env>(shared: &Shared<E>, phase: &str, only_primaries: bool) -> Result<Holdings, String> {
    let failed = |why| format!("ERR All nodes of this cluster must be up and know regions: {why}");
    let mut sum = Holdings::of(shared);
    for (address, mut connection) in open_own(shared, only_primaries).await.map_err(failed)? {
        for looks in 1.. {
            let reply = call(&mut connection, &[b"REGION", b"PREPARE"])
                .await
                .map_err(|why| failed(format!("{address}: {why}")))?;
            match Holdings::read(&reply).filter(|own| own.phase == phase) {
                Some(own) => {
                    (sum.keys, sum.other_keys) = (sum.keys + own.keys, sum.other_keys + own.other_keys);
                    break;
                }
                None if looks == LOOKS_MAX => {
                    return Err(failed(format!("{address} has not heard of the change")));
                }
                None => tokio::time::sleep(LOOK).await,
            }
        }
    }
    Ok(sum)
}

/// Checks that this cluster or server can become a region, and returns its registry as one that is alone.
async fn alone<E: Env>(shared: &Shared<E>, name: &str) -> Result<(Registry, Holdings), String> {
    refuse_member(shared.regions.data.registry().as_deref())?;
    match shared.view.load().as_deref() {
        Some(view) if view.slots_assigned() < Slot::COUNT => {
            return Err("CLUSTERDOWN A region must serve all slots".into());
        }
        Some(view) if !view.hints.is_empty() => return Err(NO_KEY_BY_KEY.to_string()),
        None if !is_serving(shared) => return Err(engine::Error::ReadOnlyReplica.to_string()),
        _ => {}
    }
    let member = Member { id: shared.env.rand(), name: name.into(), addresses: Vec::new() };
    Ok((Registry::first(shared.env.rand(), member), holdings(shared, "", false).await?))
}

fn refuse_member(registry: Option<&Registry>) -> Result<(), String> {
    registry.map_or(Ok(()), |registry| Err(belongs_to(registry)))
}

pub fn belongs_to(registry: &Registry) -> String {
    let remedy = match registry.phase {
        Phase::Joining => ", which is joining. If that was interrupted, REGION LEAVE ends it",
        _ => "",
    };
    format!("ERR This node belongs to region {}{remedy}", registry.own().name)
}

async fn begin<E: Env>(shared: &Arc<Shared<E>>, first: &Registry) -> Result<(), String> {
    registry::replace(shared, |before| refuse_member(before.as_ref()).map(|()| Some(first.clone()))).await
}

/// REGION CREATE.
pub async fn create<E: Env>(shared: Arc<Shared<E>>, name: String) -> Result<(), String> {
    let (first, held) = alone(&shared, &name).await?;
    if held.other_keys > 0 {
        return Err(format!("{ONE_DATABASE}, and the others hold {} keys", held.other_keys));
    }
    begin(&shared, &first).await?;
    let confirmed = holdings(&shared, first.phase.name(), true).await;
    confirmed
        .map(drop)
        .map_err(|why| format!("{why}. The region is created, and that node follows when it can"))
}

/// REGION JOIN.
pub async fn join<E: Env>(shared: Arc<Shared<E>>, name: String, address: String) -> Result<(), String> {
    join_as(shared, name, address, false).await
}

/// `replaces`: it takes the place and the number of the region with its name, of which no node runs any more.
pub(crate) async fn join_as<E: Env>(
    shared: Arc<Shared<E>>,
    name: String,
    address: String,
    replaces: bool,
) -> Result<(), String> {
    let refuse_keys = |held: Holdings| match held.keys + held.other_keys {
        0 => Ok(()),
        keys => Err(format!("ERR This cluster holds {keys} keys; a region joins empty")),
    };
    let (first, held) = alone(&shared, &name).await?;
    refuse_keys(held)?;
    let first = Registry { phase: Phase::Joining, ..first };
    begin(&shared, &first).await?;
    let admitted = async {
        // No write comes between this count and the filling.
        refuse_keys(holdings(&shared, first.phase.name(), true).await?)?;
        ask_to_join(&shared, first.own(), &address, replaces)
            .await
            .map_err(|why| format!("ERR Could not join: {why}"))
    };
    match admitted.await {
        Ok(registry) => registry::replace(&shared, |_| Ok(Some(registry))).await,
        Err(why) => registry::replace(&shared, |_| Ok(None)).await.and(Err(why)),
    }
}

/// Gets a number from the region with the lowest one, so that no two regions get the same. Returns the registry to begin with.
async fn ask_to_join<E: Env>(
    shared: &Shared<E>,
    own: &Member,
    address: &str,
    replaces: bool,
) -> Result<Registry, String> {
    let Greeting { registry: source, directory } = admit_at(shared, address, &[], replaces).await?;
    room::check(shared, &directory).await?;
    let namesake = source.find(&own.name);
    match namesake {
        Some(number) if number == source.me || speakers::is_alive(shared, &source, number).await => {
            return Err(format!("There is a region {} already, and it runs", own.name));
        }
        Some(_) if !replaces => {
            return Err(format!(
                "There is a region {} already. If it is lost for good, join with REPLACE",
                own.name
            ));
        }
        _ => {}
    }
    let mut reached = vec![(source.me, address.to_string())];
    for other in source.members().others.iter().filter(|other| Some(*other) != namesake) {
        let mut failure = String::from("no address of it is known");
        for address in &source.regions[&other].addresses {
            match admit_at(shared, address, &[], replaces).await {
                Ok(greeting) if greeting.registry.me == other => {
                    reached.push((other, address.clone()));
                    break;
                }
                Ok(_) => failure = format!("{address} belongs to another region"),
                Err(why) => failure = why,
            }
        }
        if reached.iter().all(|(number, _)| *number != other) {
            return Err(format!("region {} must be up, or be forgotten: {failure}", source.name(other)));
        }
    }
    let words = [vec![format!("{:x}", own.id), own.name.clone()], own_addresses(shared)].concat();
    let (_, lowest) = reached.iter().min().expect("the source is there");
    let admitting =
        admit_at(shared, lowest, if namesake.is_some() { &[] } else { &words }, replaces).await?.registry;
    let me = admitting.find(&own.name).ok_or("the other region has not counted this one")?;
    let own = Member { id: admitting.regions[&me].id, ..own.clone() };
    let mut registry =
        Registry { me, phase: Phase::Filling(source.me), paused: Default::default(), ..admitting };
    registry.regions.insert(me, own);
    registry.learn(&source);
    for (number, address) in reached {
        let addresses =
            &mut registry.regions.get_mut(&number).ok_or("the regions do not know each other yet")?.addresses;
        addresses.retain(|known| *known != address);
        addresses.insert(0, address);
    }
    Ok(registry)
}

/// REGION ADMIT at a node. Without words it only greets.
async fn admit_at<E: Env>(
    shared: &Shared<E>,
    address: &str,
    words: &[String],
    replaces: bool,
) -> Result<Greeting, String> {
    let (mut connection, version) = (directory::open(shared, address).await?, WIRE_VERSION.to_string());
    let args = ["REGION", "ADMIT", &version].into_iter().chain(words.iter().map(String::as_str));
    let reply = call(&mut connection, &Vec::from_iter(args.map(str::as_bytes))).await;
    let reply = reply.map_err(|why| format!("{address}: {why}"))?;
    let greeting = Greeting::read(&reply, address)?;
    if hello::text_of(&reply).is_some_and(upgrade::has_writers) && !upgrade::is_ready(shared) {
        return Err(upgrade::TOO_OLD.into());
    }
    let is_older = words.is_empty() && hello::level_of(&reply) < Some(FeatureLevel::BOUNDED_REGIONS);
    match greeting.registry.phase {
        // An older release would go on refusing the number's next region.
        Phase::Online if greeting.registry.free_number().is_none() && is_older && !replaces => Err(format!(
            "{} regions have joined, and {address} runs a release that gives no number twice",
            Region::COUNT
        )),
        Phase::Online => Ok(greeting),
        phase => Err(format!("region {} is {}", greeting.registry.own().name, phase.name())),
    }
}

/// The other side of [`ask_to_join`].
pub fn admit(registry: &mut Registry, member: Member) -> Result<(), String> {
    if registry.find(&member.name).is_some() {
        return Err(format!("ERR There is a region {} already. REGION FORGET removes it", member.name));
    }
    match registry.free_number() {
        Some(number) => _ = registry.regions.insert(number, member),
        None if registry.give_again(member).is_some() => {}
        None => return Err(format!("ERR There are {} regions, which is the most", Region::COUNT)),
    }
    Ok(())
}

async fn set_phase<E: Env>(shared: &Arc<Shared<E>>, from: Phase, to: Phase) -> Result<(), String> {
    let change = |registry: &mut Registry| {
        registry.phase = if registry.phase == from { to } else { registry.phase };
        Ok(())
    };
    registry::change(shared, change).await
}

/// REGION LEAVE.
pub async fn leave<E: Env>(shared: Arc<Shared<E>>) -> Result<(), String> {
    let registry = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    let has_others = !registry.members().others.is_empty();
    match registry.phase {
        Phase::Filling(_) if has_others => {
            return Err(
                "ERR This region is still being filled. To cancel that, send REGION FORGET in another region"
                    .into(),
            );
        }
        Phase::Online | Phase::Leaving if has_others => {
            if registry.phase == Phase::Online {
                check_evicted_keys(&shared).await?;
            }
            set_phase(&shared, Phase::Online, Phase::Leaving).await?;
            // Again, now that another region which leaves at the same time can see this one's phase.
            let drained = async {
                check_evicted_keys(&shared).await?;
                drain(&shared).await
            };
            if let Err(why) = drained.await {
                set_phase(&shared, Phase::Leaving, Phase::Online).await?;
                return Err(format!("{why}. This region has not left"));
            }
            say_goodbye(&shared, &registry)
                .await
                .map_err(|why| format!("ERR No other region could be told, try again: {why}"))?;
        }
        Phase::Behind if has_others && !registry.is_copy() => {
            if let Err(why) = say_goodbye(&shared, &registry).await {
                tracing::warn!(
                    "No other region was told that this one leaves, so send REGION FORGET there: {why}"
                );
            }
        }
        _ => {}
    }
    end_membership(&shared).await
}

async fn end_membership<E: Env>(shared: &Arc<Shared<E>>) -> Result<(), String> {
    registry::replace(shared, |before| before.map(|_| None).ok_or_else(|| NO_REGION.to_string())).await
}

/// REGION DETACH: no other region is told.
pub(crate) async fn detach<E: Env>(shared: Arc<Shared<E>>) -> Result<(), String> {
    let own = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    let is_linked =
        |other| shared.regions.with_peer(other, |peer| peer.links.values().any(|link| link.is_up));
    if own.exchanges() && own.members().others.without_all(own.paused).iter().any(is_linked) {
        return Err("ERR This is no copy: it is linked to other regions. Use REGION LEAVE. To detach it all the same, first REGION PAUSE each of them".into());
    }
    match shared.settings().is_cluster {
        true => end_membership(&shared).await,
        false => registry::detach_alone(&shared).await,
    }
}

/// REGION FORGET. The regions that answer know of it before the reply, so that a new region can have that name at once.
pub(crate) async fn forget<E: Env>(shared: Arc<Shared<E>>, name: String) -> Result<(), String> {
    with_other(shared.clone(), name, |own, other| own.forgotten = own.forgotten.with(other)).await?;
    let Some(own) = shared.regions.data.registry().filter(|own| own.exchanges()) else { return Ok(()) };
    let others = own.members().others.without_all(own.paused);
    let told = join_all(others.iter().map(|other| hello::discover(&shared, other, &[])));
    // The links tell the rest when they can.
    let _ = tokio::time::timeout(TELLING_MAX, told).await;
    Ok(())
}

/// REGION RESUME. With its own name a copy asks again to speak for its region.
pub(crate) async fn resume<E: Env>(shared: Arc<Shared<E>>, name: String) -> Result<(), String> {
    if !shared.regions.data.registry().is_some_and(|own| own.is_copy() && own.own().name == name) {
        return with_other(shared, name, |own, other| own.paused = own.paused.without(other)).await;
    }
    shared.regions.forget_peers();
    registry::change(&shared, |own| {
        own.set_copy(false);
        Ok(())
    })
    .await
}

/// REGION YIELD, for the slots of this node. Returns how many have yielded.
pub(crate) fn yield_to<E: Env>(shared: &Shared<E>, name: &str) -> Result<usize, String> {
    let registry = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    let other = find_other(&registry, name)?;
    if !is_serving(shared) {
        return Err(engine::Error::ReadOnlyReplica.to_string());
    }
    let count = shared.regions.data.yield_to(other, &directory::each_slot(&own_slots(shared)).collect());
    if count > 0 {
        tracing::warn!(
            "By REGION YIELD, {count} slots take the data of region {name} where they cannot be merged"
        );
    }
    Ok(count)
}

/// Fails if each region that would stay has evicted keys for itself alone.
async fn check_evicted_keys<E: Env>(shared: &Arc<Shared<E>>) -> Result<(), String> {
    let registry = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
    let others = registry.members().others;
    let lacking =
        RegionSet::from_iter(others.iter().filter(|other| caches::evicted_keys_of(shared, *other) > 0));
    if lacking.is_empty() {
        return Ok(());
    }
    for other in others.without_all(lacking).iter() {
        for address in &registry.regions[&other].addresses {
            let greeting = hello::say(shared, &registry, other, address).await;
            if greeting.is_ok_and(|(_, greeting)| greeting.registry.phase == Phase::Online) {
                return Ok(());
            }
        }
    }
    Err("ERR The other regions have evicted keys that only this one has, or are leaving or unreachable. Give one of them as much room as this one, and wait until its evicted_only_here is 0. Or give these keys up with REGION FORGET there".into())
}

/// Waits until all other regions have what all primaries have written.
async fn drain<E: Env>(shared: &Arc<Shared<E>>) -> Result<(), String> {
    holdings(shared, Phase::Leaving.name(), true).await?;
    let mut primaries = open_own(shared, true).await.map_err(|why| format!("ERR {why}"))?;
    for _ in 0..DRAIN_STEPS {
        // Another region may leave meanwhile.
        let registry = shared.regions.data.registry().ok_or_else(|| NO_REGION.to_string())?;
        if registry.is_copy() {
            return Err("ERR This is a copy of the region. REGION DETACH makes it a plain server".into());
        }
        let wanted = registry.members().others.iter().count();
        let (count, step_ms) = (wanted.to_string(), DRAIN_STEP.as_millis().to_string());
        for other in registry.members().others.iter() {
            if let count @ 1.. = status::slots_stopped(shared, other) {
                return Err(format!("ERR {}", status::stop_text(&registry, other, count)));
            }
        }
        let now = shared.env.now().mono;
        let mut is_drained = own_slots(shared).is_empty()
            || wait(shared, now, wanted, Some(DRAIN_STEP), &|| false).await >= wanted;
        for (address, connection) in primaries.iter_mut().take_while(move |_| is_drained) {
            let failed = |why| format!("ERR {address}: {why}");
            await_forgetting(connection, address, registry.members().others).await.map_err(failed)?;
            let reply = call(connection, &[b"REGION", b"WAIT", count.as_bytes(), step_ms.as_bytes()]).await;
            is_drained &= reply.map_err(failed)?.as_int() >= Some(wanted as i64);
        }
        if is_drained {
            return Ok(());
        }
    }
    Err("ERR Another region lacks changes of this one. REGION STATUS says which, and REGION FORGET removes it".into())
}

/// Waits until a node of this cluster counts no region but these. Before that it does not pass on the changes of a forgotten one.
async fn await_forgetting<S: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<S>,
    address: &str,
    others: RegionSet,
) -> Result<(), String> {
    for _ in 0..LOOKS_MAX {
        let reply = call(connection, &[b"REGION", b"ADMIT", WIRE_VERSION.to_string().as_bytes()]).await?;
        if Greeting::read(&reply, address)?.registry.members().others.without_all(others).is_empty() {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
    Err("it has not heard that a region is forgotten".into())
}

/// Tells the other regions to forget this one. One is enough, since they tell each other.
async fn say_goodbye<E: Env>(shared: &Arc<Shared<E>>, registry: &Registry) -> Result<(), String> {
    let gone = Registry { forgotten: registry.forgotten.with(registry.me), ..registry.clone() };
    let mut told = Err(String::from("no address is known"));
    for other in registry.members().others.iter() {
        for address in &registry.regions[&other].addresses {
            let said = hello::say(shared, &gone, other, address).await.map(drop);
            let is_said = said.is_ok();
            told = told.or(said);
            if is_said {
                break;
            }
        }
    }
    told
}

/// Changes the registry for the other region of this name.
pub async fn with_other<E: Env>(
    shared: Arc<Shared<E>>,
    name: String,
    change: fn(&mut Registry, Region),
) -> Result<(), String> {
    registry::change(&shared, |registry| find_other(registry, &name).map(|other| change(registry, other)))
        .await
}

fn find_other(registry: &Registry, name: &str) -> Result<Region, String> {
    match registry.find(name) {
        Some(number) if number == registry.me => Err(format!("ERR {name} is this region")),
        Some(number) => Ok(number),
        None => Err(format!("ERR There is no region {name}")),
    }
}
