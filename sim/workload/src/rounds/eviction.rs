//! For a moment the primaries have no room. They evict cached keys, and listeners hear of each. The keys of the model are spared by
//! `maxmemory-except`, and its clients meet a full server. No node may fail meanwhile, and none has flash.

use super::news::{cache, lacks_event, listen, stale};
use super::{End, Round};
use crate::link::{Links, eventually};
use crate::operator::Operator;

pub(super) async fn tell(round: &mut Round<'_>) -> Result<(), End> {
    let mut operator = Operator::new(round.workload);
    let shards = operator.shards().await.map_err(End::Wrong)?;
    let (mut writer, mut subscriber, keys) =
        (round.session().await?, round.session().await?, round.keys("", 12));
    for key in &keys {
        writer.call(&format!("SET {key} 1 EX 100000")).await?;
    }
    subscriber.subscribe(&format!("PSUBSCRIBE __keyspace@0__:{}:*", round.name)).await?;
    let mut cache = cache(round, &keys).await?;

    let mut limit = async |directives: &str| {
        for shard in &shards {
            operator.insist(shard.primary, &format!("CONFIG SET {directives}")).await.map_err(End::Wrong)?;
        }
        Ok(())
    };
    limit("maxmemory-except *{* maxmemory-policy volatile-random maxmemory 1").await?;
    let (mut links, router) =
        (Links::new(round.workload), round.any_node().router.expect("rounds need routers"));
    let evicted =
        eventually(async || match links.ask(router, &format!("EXISTS {}", keys.join(" "))).await?.as_int() {
            Some(0) => Ok(()),
            count => Err(format!("{count:?} keys are not evicted")),
        })
        .await;
    limit("maxmemory 0").await?;
    evicted.map_err(End::Wrong)?;
    listen(round, &mut subscriber, |heard| lacks_event(heard, &keys, "evicted")).await?;
    listen(round, &mut cache, |heard| stale(heard, &keys)).await
}
