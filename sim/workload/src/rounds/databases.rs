//! Keys of a second database are there for all routers, in that database alone, and INFO counts them.

use super::{End, Round, expect};
use crate::link::field;
use crate::state::Trouble;
use proto::resp::Value;

pub(super) async fn tell(round: &mut Round<'_>) -> Result<(), End> {
    let (mut writer, mut reader, keys) = (round.session().await?, round.session().await?, round.keys("", 5));
    let ([first, renamed, moved, copied, copy], all) =
        (<&[String; 5]>::try_from(&keys[..]).expect("five keys"), keys.join(" "));
    writer.call(&format!("MSET {moved} moved {copied} copied")).await?;
    writer.call(&format!("MOVE {moved} 1")).await?;
    writer.call(&format!("COPY {copied} {copy} DB 1")).await?;
    writer.call("SELECT 1").await?;
    writer.call(&format!("SET {first} renamed")).await?;
    writer.call(&format!("RENAME {first} {renamed}")).await?;

    let mut found = Vec::new();
    for db in 0..2 {
        reader.call(&format!("SELECT {db}")).await?;
        let values = reader.call(&format!("MGET {all}")).await?;
        let words = values.as_list().unwrap_or_default().iter().map(|value| value.as_text().unwrap_or("-"));
        found.push(Vec::from_iter(words).join(" "));
    }
    let info = reader.call("INFO keyspace").await?;
    round.writes_must_stay()?;
    expect(found == ["- - - copied -", "- renamed moved - copied"], || {
        format!("the databases have {found:?}")
    })?;
    let counted = field(info.as_text().unwrap_or_default(), "db1");
    let count = counted.and_then(|text| text.strip_prefix("keys=")?.split(',').next()?.parse::<u64>().ok());
    expect(count >= Some(3) || round.has_met(&[Trouble::Move]), || {
        format!("INFO counts {counted:?} of 3 keys or more")
    })?;
    let deleted = reader.call(&format!("DEL {all}")).await?;
    round.writes_must_stay()?;
    expect(deleted == Value::Int(3), || format!("DEL of 3 keys answers {deleted:?}"))
}
