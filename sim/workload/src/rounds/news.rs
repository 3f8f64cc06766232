//! A subscriber and caching clients listen at several routers, while a writer publishes numbers and sets keys of all shards.
//!
//! They hear all of it, once and in order, and nothing else (M1). Only a failure may disconnect them, and who stays connected has
//! missed nothing (M3, M4).

use super::session::Session;
use super::{End, PAUSE, Round, expect};
use crate::state::Trouble;
use proto::resp::Value;
use tokio::time::sleep;

/// Keys of a round.
const KEYS: usize = 12;
/// A router tells its caches to flush when it begins to listen to a node. Far more often is an echo.
const FLUSHES_MAX: usize = 50;

pub(super) async fn tell(round: &mut Round<'_>) -> Result<(), End> {
    let (name, keys) = (round.name.clone(), round.keys("", KEYS));
    let (mut writer, mut subscriber) = (round.session().await?, round.session().await?);
    let mut publisher = match round.rng.chance(500) {
        true => round.session().await?,
        false => Session::connect(round.workload, round.any_node().address).await?,
    };
    // These stay, so a slot move meets some.
    writer.call(&format!("MSET {} 1", round.names("news:old", KEYS).join(" 1 "))).await?;
    subscriber.subscribe(&format!("SUBSCRIBE {name}")).await?;
    // From its first message on, other nodes know that this one publishes.
    publisher.call(&format!("PUBLISH {name} 0")).await?;
    if listen(round, &mut subscriber, |heard| unheard(heard, 1)).await.is_err() && round.has_met_a_failure() {
        return Err(End::Early("the first message has not come".into()));
    }
    let mut caches = [cache(round, &keys).await?, cache(round, &keys).await?];
    subscriber.subscribe("PSUBSCRIBE __keyspace@0__:news:*").await?;

    let burst = if round.rng.chance(250) { round.workload.setup.burst } else { 1 };
    let (mut published, mut written) = (1, 0);
    for (at, key) in keys.iter().enumerate() {
        if writer.call(&format!("SET {key} 1")).await.is_err() {
            break;
        }
        written += 1;
        if publish(&mut publisher, &name, &mut published, if at == 1 { burst } else { 1 }).await.is_err() {
            break;
        }
    }

    let keys = &keys[..written];
    let heard = listen(round, &mut subscriber, |heard| {
        unheard(heard, published).or_else(|| lacks_event(heard, keys, "set"))
    })
    .await;
    check_order(&subscriber, keys)?;
    heard?;
    for cache in &mut caches {
        listen(round, cache, |heard| stale(heard, keys)).await?;
        let flushes = cache.pushed("invalidate").filter(|parts| parts[0] == Value::Null).count();
        expect(flushes <= FLUSHES_MAX, || format!("a cache is told to flush {flushes} times"))?;
    }
    Ok(())
}

/// Publishes the next numbers in one pipeline, and counts those that are acknowledged.
async fn publish(
    publisher: &mut Session,
    channel: &str,
    published: &mut usize,
    count: usize,
) -> Result<(), End> {
    let lines =
        Vec::from_iter((*published..*published + count).map(|number| format!("PUBLISH {channel} {number}")));
    publisher.send(&lines).await?;
    for _ in lines {
        if let Value::Error(error) = publisher.reply().await? {
            return Err(End::Early(error));
        }
        *published += 1;
    }
    Ok(())
}

/// A caching client that has read these keys.
pub(super) async fn cache(round: &mut Round<'_>, keys: &[String]) -> Result<Session, End> {
    let mut cache = round.session().await?;
    cache.call("CLIENT TRACKING ON").await?;
    // The flushes of a router that begins to listen would hide a missing invalidation.
    sleep(PAUSE * 3).await;
    cache.call("PING").await?;
    cache.pushes.clear();
    cache.call(&format!("MGET {}", keys.join(" "))).await?;
    Ok(cache)
}

/// Until the client lacks nothing, or is disconnected. The time of failures does not count.
pub(super) async fn listen(
    round: &Round<'_>,
    client: &mut Session,
    lacks: impl Fn(&Session) -> Option<String>,
) -> Result<(), End> {
    let workload = round.workload;
    let mut left = workload.setup.patience * 3;
    loop {
        if let Err(End::Early(why)) = client.call("PING").await {
            return Err(if round.has_met_a_failure() {
                End::Early(why)
            } else {
                End::Wrong(format!("a listener: {why}"))
            });
        }
        let Some(lack) = lacks(client) else { return Ok(()) };
        if ![Trouble::Cut, Trouble::Crash].into_iter().any(|trouble| workload.has_met(trouble, i64::MAX)) {
            left = left.checked_sub(PAUSE).ok_or(End::Wrong(lack))?;
        }
        sleep(PAUSE).await;
    }
}

fn unheard(subscriber: &Session, published: usize) -> Option<String> {
    let count = subscriber.pushed("message").count();
    (count < published).then(|| format!("{count} of {published} messages have come"))
}

pub(super) fn lacks_event(subscriber: &Session, keys: &[String], event: &str) -> Option<String> {
    let is_heard = |key: &str| subscriber.events().any(|heard| heard == (key, event));
    keys.iter().find(|key| !is_heard(key)).map(|key| format!("the event {event} of {key} has not come"))
}

fn check_order(subscriber: &Session, keys: &[String]) -> Result<(), End> {
    let numbers = subscriber.pushed("message").filter_map(|parts| parts[1].as_int());
    if let Some((place, number)) = (0..).zip(numbers).find(|(place, number)| place != number) {
        return Err(End::Wrong(format!("message {number} has come in the place of {place}")));
    }
    for (key, event) in subscriber.events() {
        let is_twice = || subscriber.events().filter(|heard| *heard == (key, event)).count() > 1;
        expect(["set", "del"].contains(&event), || {
            format!("no client has caused the event {event} of {key}")
        })?;
        expect(!keys.iter().any(|own| own == key) || !is_twice(), || {
            format!("the event of {key} has come twice")
        })?;
    }
    Ok(())
}

pub(super) fn stale(cache: &Session, changed: &[String]) -> Option<String> {
    let is_dropped = |key: &str| {
        let names_it = |keys: &[Value]| keys.iter().any(|named| named.as_text() == Some(key));
        cache
            .pushed("invalidate")
            .any(|parts| parts[0] == Value::Null || parts[0].as_list().is_some_and(names_it))
    };
    changed.iter().find(|key| !is_dropped(key)).map(|key| format!("a cache still has {key}"))
}
