//! `region create`, `join`, `leave`, `detach`, `forget`, `pause` and `resume`. One primary gets the command, and its cluster decides it for all.
//! Each primary gets `yield`.

use super::primaries::Primaries;
use super::status::Status;
use crate::client::Address;
use crate::cluster::nodes::call;
use crate::cluster::output::Output;
use crate::cluster::{AdminError, Result, wait};
use proto::Slot;
use std::time::{Duration, Instant};

/// For the reply to a change. The server gives REGION LEAVE a minute.
const REPLY: Duration = Duration::from_secs(90);
/// Until all primaries have heard of a decision.
const SPREAD: Duration = Duration::from_secs(30);
/// Between two looks at a region that is being filled.
const LOOK: Duration = Duration::from_millis(100);
/// What REGION STATUS answers outside a region.
const NO_REGION: &str = "belongs to no region";

pub fn create(mut primaries: Primaries, name: &str, out: &Output) -> Result<()> {
    change(&primaries, &["REGION", "CREATE", name])?;
    wait("all primaries to belong to the region", SPREAD, || {
        Ok(primaries.reload().and_then(|()| Status::of_all(&primaries)).is_ok())
    })?;
    let address = &primaries.all[0].address;
    let place = if address.socket().is_some() { "its TCP port".into() } else { address.to_string() };
    done(name, format!("Region {name} exists. Others can join it at {place}."), out)
}

/// `patience`: how long it waits while no further slot is filled.
pub fn join(
    mut primaries: Primaries,
    name: &str,
    (other, replaces): (&Address, bool),
    patience: Duration,
    out: &Output,
) -> Result<()> {
    if !Status::of_all(&primaries).is_ok_and(|status| status.name == name && status.state == "filling") {
        let words = ["REGION", "JOIN", name, &other.host, &other.port.to_string(), "REPLACE"];
        change(&primaries, &words[..if replaces { 6 } else { 5 }])?;
    }
    out.notice(format!(
        "Region {name} has joined and is being filled. Each slot serves as soon as it is there."
    ));
    wait_until_filled(&mut primaries, patience, out)?;
    done(name, format!("Region {name} is filled."), out)
}

/// A primary may fail meanwhile, so errors end it only when the patience is over.
fn wait_until_filled(primaries: &mut Primaries, patience: Duration, out: &Output) -> Result<()> {
    let bar = out.progress(Slot::COUNT as u64, "slots filled");
    let (mut filled, mut since) = (0, Instant::now());
    loop {
        let trouble = match primaries.reload().and_then(|()| Status::of_all(primaries)) {
            Ok(status) if status.state == "online" && status.slots_filled >= Slot::COUNT as i64 => {
                bar.finish_and_clear();
                return Ok(());
            }
            // A primary is `joining` until it hears of the decision.
            Ok(status) if !["online", "filling", "joining", "mending"].contains(&status.state.as_str()) => {
                return Err(AdminError::Refused(format!("Region {} is {}", status.name, status.state)));
            }
            Ok(status) => {
                if status.slots_filled > filled {
                    (filled, since) = (status.slots_filled, Instant::now());
                    bar.set_position(filled as u64);
                }
                status.links.into_iter().map(|link| link.last_error).find(|error| !error.is_empty())
            }
            Err(error) => Some(error.reason()),
        };
        if since.elapsed() > patience {
            let trouble = trouble.map(|text| format!(" The last error: {text}")).unwrap_or_default();
            let text =
                format!("Only {filled} of {} slots are filled. Filling goes on.{trouble}", Slot::COUNT);
            return Err(AdminError::Refused(text));
        }
        std::thread::sleep(LOOK);
    }
}

/// `way`: LEAVE or DETACH.
pub fn leave(mut primaries: Primaries, way: &str, out: &Output) -> Result<()> {
    let name = Status::of_those_that_answer(&primaries)?.0.name;
    change(&primaries, &["REGION", way])?;
    let has_left =
        |reply: &Result<_>| matches!(reply, Err(AdminError::Refused(text)) if text.contains(NO_REGION));
    wait("all primaries to leave the region", SPREAD, || {
        Ok(primaries.reload().is_ok() && primaries.ask_each(&["REGION", "STATUS"]).iter().all(has_left))
    })?;
    let what = if way == "LEAVE" {
        format!("Region {name} has left")
    } else {
        format!("This copy no longer belongs to region {name}. The other regions were not contacted")
    };
    done(&name, format!("{what}. It keeps its data."), out)
}

pub fn forget(primaries: &Primaries, name: &str, out: &Output) -> Result<()> {
    change(primaries, &["REGION", "FORGET", name])?;
    done(name, format!("Region {name} is forgotten. It can only come back empty."), out)
}

pub fn pause(primaries: &Primaries, name: &str, out: &Output) -> Result<()> {
    change(primaries, &["REGION", "PAUSE", name])?;
    done(name, format!("This region sends nothing to {name}. Its ledger grows until it resumes."), out)
}

pub fn resume(primaries: &Primaries, name: &str, out: &Output) -> Result<()> {
    let is_own = Status::of_those_that_answer(primaries)?.0.name == name;
    change(primaries, &["REGION", "RESUME", name])?;
    if is_own {
        let text = format!(
            "This copy asks to be region {name}. It stays a copy if the other process still runs: see region status."
        );
        return done(name, text, out);
    }
    done(name, format!("This region sends to {name} again."), out)
}

pub fn yield_to(primaries: &Primaries, name: &str, out: &Output) -> Result<()> {
    let mut slots = 0;
    for reply in primaries.ask_each(&["REGION", "YIELD", name]) {
        slots += reply?.as_int().unwrap_or(0);
    }
    if slots == 0 {
        return Err(AdminError::Refused(format!(
            "No slot of this region waits for a choice between it and {name}"
        )));
    }
    out.set("slots", slots);
    done(name, format!("{slots} slots take the data of {name} where they cannot be merged."), out)
}

fn change(primaries: &Primaries, command: &[&str]) -> Result<()> {
    let mut client = primaries.any()?;
    client.set_timeout(Some(REPLY));
    call(&mut client, command).map(drop)
}

fn done(name: &str, text: String, out: &Output) -> Result<()> {
    out.set("name", name);
    out.done(text);
    Ok(())
}
