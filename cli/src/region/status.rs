//! `region status`: what all primaries of a region say, as one picture. It has their worst state, their greatest lag, and sums.

use super::primaries::Primaries;
use crate::cluster::fields::Map;
use crate::cluster::output::Output;
use crate::cluster::{AdminError, Result};
use proto::Slot;
use proto::resp::Value;
use serde_json::Value as Json;

/// States of a region and of a link, from good to bad. One that is not listed is the worst.
const STATES: [&str; 9] =
    ["online", "leaving", "filling", "mending", "paused", "clock", "unreachable", "stopped", "behind"];
/// In the place of a time: never.
const NEVER: i64 = -1;

/// REGION STATUS of one primary, or of several.
#[derive(Default, PartialEq, Debug)]
pub struct Status {
    pub name: String,
    number: i64,
    pub state: String,
    slots: i64,
    pub slots_filled: i64,
    ledger_items: i64,
    ledger_unsettled: i64,
    ledger_bytes: i64,
    conflicts: i64,
    type_conflicts: i64,
    revived: i64,
    clock_ahead_ms: i64,
    clock_error_ms: i64,
    pub links: Vec<Link>,
}

/// What a region knows of another.
#[derive(Default, PartialEq, Debug)]
pub struct Link {
    pub name: String,
    number: i64,
    pub address: String,
    pub state: String,
    lag_ms: i64,
    missing_ms: i64,
    rtt_ms: i64,
    sent_bytes: i64,
    received_bytes: i64,
    last_seen_ms: i64,
    pub last_error: String,
}

pub fn run(primaries: &Primaries, out: &Output) -> Result<()> {
    let (status, failures) = Status::of_those_that_answer(primaries)?;
    status.show(out);
    failures.iter().for_each(|error| out.warn(error.reason()));
    match failures.len() {
        0 => Ok(()),
        count => Err(AdminError::Refused(format!("Primaries that are missing from these figures: {count}"))),
    }
}

impl Status {
    /// `Err`: a primary has not answered.
    pub fn of_all(primaries: &Primaries) -> Result<Status> {
        let (status, failures) = Status::of_those_that_answer(primaries)?;
        failures.into_iter().next().map_or(Ok(status), Err)
    }

    /// Also returns why the others have not. `Err`: none has, or what seemed a single server is one shard of several.
    pub fn of_those_that_answer(primaries: &Primaries) -> Result<(Status, Vec<AdminError>)> {
        let mut failures = Vec::new();
        let replies = primaries.ask_each(&["REGION", "STATUS"]).into_iter();
        let answers = replies.filter_map(|reply| reply.map_err(|error| failures.push(error)).ok());
        match answers.map(|reply| Status::parse(&reply)).reduce(Status::join) {
            Some(status)
                if primaries.all[0].id.is_empty() && (1..Slot::COUNT as i64).contains(&status.slots) =>
            {
                Err(AdminError::Refused(format!(
                    "{} is one shard of a cluster, and has not listed the others. The user needs +cluster|nodes",
                    primaries.all[0].address
                )))
            }
            Some(status) => Ok((status, failures)),
            None => Err(failures.swap_remove(0)),
        }
    }

    fn parse(reply: &Value) -> Status {
        let map = Map::of(reply);
        let links = map.get("regions").and_then(Value::as_list).unwrap_or_default();
        Status {
            name: map.text("name"),
            number: map.int("number"),
            state: map.text("state"),
            slots: map.int("slots"),
            slots_filled: map.int("slots_filled"),
            ledger_items: map.int("ledger_items"),
            ledger_unsettled: map.int("ledger_unsettled"),
            ledger_bytes: map.int("ledger_bytes"),
            conflicts: map.int("conflicts"),
            type_conflicts: map.int("type_conflicts"),
            revived: map.int("revived"),
            clock_ahead_ms: map.int("clock_ahead_ms"),
            clock_error_ms: map.int("clock_error_ms"),
            links: links.iter().map(Link::parse).collect(),
        }
    }

    fn join(mut self, other: Status) -> Status {
        if badness(&other.state) > badness(&self.state) {
            self.state = other.state;
        }
        self.slots += other.slots;
        self.slots_filled += other.slots_filled;
        self.ledger_items += other.ledger_items;
        self.ledger_unsettled += other.ledger_unsettled;
        self.ledger_bytes += other.ledger_bytes;
        self.conflicts += other.conflicts;
        self.type_conflicts += other.type_conflicts;
        self.revived += other.revived;
        self.clock_ahead_ms = self.clock_ahead_ms.max(other.clock_ahead_ms);
        self.clock_error_ms =
            std::cmp::max_by_key(self.clock_error_ms, other.clock_error_ms, |ms| ms.unsigned_abs());
        for link in other.links {
            match self.links.iter_mut().find(|known| known.name == link.name) {
                Some(known) => known.join(link),
                None => self.links.push(link),
            }
        }
        self
    }

    fn show(&self, out: &Output) {
        let Status { name, state, slots, slots_filled, conflicts, type_conflicts, revived, .. } = self;
        let Status { number, ledger_items, ledger_unsettled, ledger_bytes, clock_ahead_ms, .. } = self;
        out.set("name", name.as_str());
        out.set("state", state.as_str());
        let figures = [
            ("number", number),
            ("slots", slots),
            ("slots_filled", slots_filled),
            ("ledger_items", ledger_items),
            ("ledger_unsettled", ledger_unsettled),
            ("ledger_bytes", ledger_bytes),
            ("conflicts", conflicts),
            ("type_conflicts", type_conflicts),
            ("revived", revived),
            ("clock_ahead_ms", clock_ahead_ms),
            ("clock_error_ms", &self.clock_error_ms),
        ];
        figures.into_iter().for_each(|(name, figure)| out.set(name, *figure));
        out.say(format!("Region {name} is {state}. {slots_filled} of {slots} slots are filled."));
        out.say(format!("Ledger: {ledger_items} items, {ledger_unsettled} unsettled, {ledger_bytes} bytes."));
        out.say(format!("Conflicts: {conflicts}. Conflicts of types: {type_conflicts}. Revived: {revived}."));
        out.say(format!("Clock ahead: {clock_ahead_ms} ms."));
        out.say(if self.links.is_empty() { "There is no other region." } else { "" });
        out.table("regions", &self.links.iter().map(|link| link.row(out.is_json())).collect::<Vec<_>>());
        if self.clock_error_ms != 0 {
            out.warn(format!(
                "The system's clock of a primary differs by {:+} s from the time of the regions.",
                self.clock_error_ms / 1000
            ));
        }
        match state.as_str() {
            "behind" => out.warn("This region lacks changes that the others count on. Let it leave, empty it, and join again."),
            "copy" => out.warn("This is a copy of the region, which has run elsewhere. If the other process is gone or is a replica now, `region resume` with the region's name takes its place. `region detach` leaves the regions for good, and keeps the data."),
            "joining" => out.warn("This region takes no writes yet. If the join was interrupted, run `region leave`, and join again."),
            "leaving" => out.warn("This region takes no writes. If the leave was interrupted, run `region leave` again."),
            _ => {}
        }
    }
}

impl Link {
    fn parse(reply: &Value) -> Link {
        let map = Map::of(reply);
        Link {
            name: map.text("name"),
            number: map.int("number"),
            address: map.text("address"),
            state: map.text("state"),
            lag_ms: map.int("lag_ms"),
            missing_ms: map.int("missing_ms"),
            rtt_ms: map.int("rtt_ms"),
            sent_bytes: map.int("sent_bytes"),
            received_bytes: map.int("received_bytes"),
            last_seen_ms: map.int("last_seen_ms"),
            last_error: map.text("last_error"),
        }
    }

    /// The error is that of the primary with the worst state, if it has one.
    fn join(&mut self, mut other: Link) {
        if badness(&other.state) > badness(&self.state) {
            std::mem::swap(self, &mut other);
        }
        if self.last_error.is_empty() {
            self.last_error = other.last_error;
        }
        self.lag_ms = self.lag_ms.max(other.lag_ms);
        self.missing_ms = self.missing_ms.max(other.missing_ms);
        self.rtt_ms = self.rtt_ms.max(other.rtt_ms);
        self.sent_bytes += other.sent_bytes;
        self.received_bytes += other.received_bytes;
        let seen = [self.last_seen_ms, other.last_seen_ms];
        self.last_seen_ms = if seen.contains(&NEVER) { NEVER } else { seen[0].max(seen[1]) };
    }

    fn row(&self, is_json: bool) -> Vec<(&'static str, Json)> {
        let is_word = self.last_seen_ms == NEVER && !is_json;
        vec![
            ("name", self.name.as_str().into()),
            ("number", self.number.into()),
            ("address", self.address.as_str().into()),
            ("state", self.state.as_str().into()),
            ("lag_ms", self.lag_ms.into()),
            ("missing_ms", self.missing_ms.into()),
            ("rtt_ms", self.rtt_ms.into()),
            ("sent_bytes", self.sent_bytes.into()),
            ("received_bytes", self.received_bytes.into()),
            ("last_seen_ms", if is_word { "never".into() } else { self.last_seen_ms.into() }),
            ("last_error", self.last_error.as_str().into()),
        ]
    }
}

fn badness(state: &str) -> usize {
    STATES.iter().position(|known| *known == state).unwrap_or(STATES.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: &str, slots: i64, link: Link) -> Status {
        Status { state: state.into(), slots, links: vec![link], ..Status::default() }
    }

    fn link(state: &str, lag_ms: i64, sent_bytes: i64, last_seen_ms: i64, error: &str) -> Link {
        Link {
            state: state.into(),
            lag_ms,
            sent_bytes,
            last_seen_ms,
            last_error: error.into(),
            ..Link::default()
        }
    }

    #[test]
    fn primaries_are_joined_by_the_worst_state_the_greatest_lag_and_sums() {
        let good = || status("online", 10, link("online", 80, 5, 3, "long ago"));
        let bad = || status("filling", 6, link("unreachable", 7, 2, NEVER, "refused"));
        let both = status("filling", 16, link("unreachable", 80, 7, NEVER, "refused"));
        assert_eq!(good().join(bad()), both);
        assert_eq!(bad().join(good()), both);
    }
}
