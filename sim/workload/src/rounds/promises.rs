//! What the router promises of writes and of time: WAIT (F15), the limit of a wait (F14), and transactions that are whole (F12).

use super::session::SILENCE;
use super::{End, PAUSE, Round, expect};
use crate::command;
use crate::link::{Links, eventually};
use crate::route::{code_of, error_of};
use crate::state::Trouble;
use proto::resp::Value;
use tokio::time::sleep;

/// When WAIT says 1, also after it has said 0, two nodes have each write. A read is answered in time although two nodes have lost each other.
pub(super) async fn copies(round: &mut Round<'_>) -> Result<(), End> {
    let (mut client, keys) = (round.session().await?, round.keys("", 3));
    let read = client.ask(&format!("MGET {}", keys.join(" "))).await;
    let is_silent = matches!(&read, Err(End::Early(why)) if why == SILENCE);
    let has_excuse = round.has_met(&[Trouble::Crash]) || round.workload.has_dead_links.get();
    expect(!is_silent || !round.has_met(&[Trouble::Cut]) || has_excuse, || {
        "a read waits far beyond router-hold".into()
    })?;
    read?;
    for key in &keys {
        client.call(&format!("SET {key} 1")).await?;
    }
    let mut waits = 0;
    while client.call("WAIT 1 100").await? == Value::Int(0) {
        waits += 1;
        if waits == 3 {
            return Err(End::Early("WAIT says 0".into()));
        }
    }
    let mut links = Links::new(round.workload);
    for key in &keys {
        let mut holders = Vec::new();
        for node in &round.workload.setup.nodes {
            let replies =
                links.pipeline(node.address, &[command("READONLY"), command(&format!("GET {key}"))]).await;
            // A node that does not say may have it.
            let lacks_it = replies.is_ok_and(|replies| {
                replies[1] == Value::Null || error_of(&replies[1]).map(code_of) == Some("MOVED")
            });
            holders.extend((!lacks_it).then_some(node.address));
        }
        if round.has_met(&[Trouble::Crash, Trouble::Move]) || round.has_met_a_flush() {
            return Err(End::Early("copies may have changed".into()));
        }
        expect(holders.len() >= 2, || {
            format!("WAIT says 1 after {waits} times 0, and only {holders:?} have {key}")
        })?;
    }
    Ok(())
}

/// A value that goes from name to name has one of them, wherever a failure meets it.
pub(super) async fn renames(round: &mut Round<'_>) -> Result<(), End> {
    let (mut client, keys) = (round.session().await?, round.keys("", 8));
    client.call(&format!("SET {} 1", keys[0])).await?;
    for pair in keys.windows(2) {
        if client.call(&format!("RENAME {} {}", pair[0], pair[1])).await.is_err() {
            break;
        }
        sleep(PAUSE / 20).await;
    }
    let keys = keys.join(" ");
    let counted =
        eventually(async || count(round, &keys).await.map_err(|_| "the keys cannot be read".into())).await;
    round.writes_must_stay()?;
    let names = counted.map_err(End::Early)?;
    expect(names == 1, || format!("the value has {names} names"))
}

/// How many of these keys there are at one moment.
async fn count(round: &mut Round<'_>, keys: &str) -> Result<i64, End> {
    let mut reader = round.session().await?;
    reader.call("MULTI").await?;
    reader.call(&format!("EXISTS {keys}")).await?;
    let count = reader.call("EXEC").await?.as_list().and_then(|replies| replies[0].as_int());
    count.ok_or(End::Early("EXISTS has failed".into()))
}
