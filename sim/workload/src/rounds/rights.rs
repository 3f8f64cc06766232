//! A user who may use some keys changes nothing with a command that names others too, whichever shards have them (F7).

use super::{End, Round, expect};
use crate::route::error_of;
use proto::resp::Value;

pub(super) async fn tell(round: &mut Round<'_>) -> Result<(), End> {
    let (mut guest, mut owner) = (round.session().await?, round.session().await?);
    let (own, secret) = (round.keys("guest:", 2), &round.keys("", 1)[0]);
    let (first, second) = (&own[0], &own[1]);
    guest.call("AUTH guest secret").await?;
    guest.call(&format!("SET {first} 1")).await?;
    let refused = [
        format!("MSET {second} 2 {secret} 2"),
        format!("RENAME {first} {secret}"),
        format!("DEL {first} {secret}"),
        format!("SUNIONSTORE {second} {secret}"),
        format!("EVAL return(redis.call('SET',ARGV[1],2)) 2 {first} {second} {secret}"),
    ];
    for line in refused {
        let reply = guest.ask(&line).await?;
        expect(error_of(&reply).is_some(), || format!("{line} answers {reply:?}"))?;
    }
    guest.call(&format!("COPY {first} {second}")).await?;
    let values = owner.call(&format!("MGET {first} {second} {secret}")).await?;
    round.writes_must_stay()?;
    let one = || Value::Bulk(b"1".into());
    expect(values == Value::Array(vec![one(), one(), Value::Null]), || format!("the keys are {values:?}"))
}
