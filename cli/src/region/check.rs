//! `region check`: goes through all slots, and compares each range between the primaries that have it in each region.
//!
//! A range is compared again if a node fails or its slots move meanwhile. A region that cannot be asked is given up, and the others are
//! still compared.
//!
//! Invariant: it says OK only when each slot was compared between all regions.

use super::compare::{self, Compared, compare};
use super::others::Others;
use super::primaries::Primaries;
use super::repair::{Outcome, repair};
use super::status::Status;
use crate::cluster::nodes::Node;
use crate::cluster::output::{Output, key_fields};
use crate::cluster::verify::digests::{Digest, Key, NO_KEY};
use crate::cluster::verify::peer::{Peer, Trouble};
use crate::cluster::{AdminError, Result, fleet};
use crate::format::quoted;
use proto::{Slot, SlotRange};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Slots that are compared together. Choice: a question for each fits the buffer of a socket.
const SLOTS_AT_ONCE: usize = 512;
/// Between two attempts at a range.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    /// Seconds to wait for a node that does not answer.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
    /// Keys to name. The rest is not compared then.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Give each key that differs the value that it has in this region. A key that it lacks is copied from the others.
    #[arg(long, value_name = "REGION")]
    repair: Option<String>,
}

struct Region {
    name: String,
    primaries: Primaries,
    /// All its links were online when the check began.
    is_linked: bool,
    /// Why one of them was stopped.
    stop: Option<String>,
}

struct Check<'a> {
    /// Those that are still compared.
    regions: Vec<Region>,
    given_up: usize,
    keys: u64,
    /// Those that were repaired count too.
    different: u64,
    repaired: u64,
    left_out: u64,
    patience: Duration,
    limit: u64,
    /// The region whose values a repair keeps.
    chosen: Option<&'a str>,
    out: &'a Output,
}

pub fn run(own: Primaries, options: &Options, out: &Output) -> Result<()> {
    let (patience, limit) = (Duration::from_secs(options.timeout.into()), options.limit.into());
    let mut check = Check {
        regions: Vec::new(),
        given_up: 0,
        keys: 0,
        different: 0,
        repaired: 0,
        left_out: 0,
        patience,
        limit,
        chosen: options.repair.as_deref(),
        out,
    };
    ["differences", "not_compared"].iter().for_each(|list| out.set(list, Vec::<String>::new()));
    check.find_regions(own, &options.others)?;
    let bar = out.progress(Slot::COUNT as u64, "slots compared");
    let mut next = Slot::new(0);
    while let Some(first) = next.filter(|_| check.different < limit) {
        let Some((range, owners, mut compared)) = check.compare_from(first) else { break };
        compared.different =
            compared.different.into_iter().take((limit - check.different) as usize).collect();
        let outcomes = check.repair(&owners, &compared.different);
        check.note(&compared, &outcomes);
        bar.set_position(range.last.number().into());
        next = Slot::new(range.last.number() + 1);
    }
    bar.finish_and_clear();
    check.conclude()
}

impl Check<'_> {
    fn find_regions(&mut self, own: Primaries, others: &Others) -> Result<()> {
        let status = Status::of_those_that_answer(&own)?.0;
        let others = others.load(&status, &own.login)?;
        if let Some(chosen) = self.chosen
            && chosen != status.name
            && !others.iter().any(|(name, _)| name == chosen)
        {
            return Err(AdminError::Refused(format!("--repair: {chosen} is no region of this data set")));
        }
        self.admit(&status.name, Ok(own));
        others.into_iter().for_each(|(name, primaries)| self.admit(&name, primaries));
        Ok(())
    }

    /// Takes a region into the comparison if it is the one that was meant, and has all its data.
    fn admit(&mut self, name: &str, primaries: Result<Primaries>) {
        match primaries.and_then(|primaries| Ok((Status::of_those_that_answer(&primaries)?.0, primaries))) {
            Err(error) => self.give_up(name, &error.reason()),
            Ok((status, _)) if status.name != name => {
                self.give_up(name, &format!("region {} answers at its address", status.name))
            }
            Ok((status, _)) if ["joining", "filling", "behind"].contains(&status.state.as_str()) => {
                self.give_up(name, &format!("it is {}", status.state))
            }
            Ok((status, primaries)) => {
                let is_linked = status.links.iter().all(|link| link.state == "online");
                let stop =
                    status.links.into_iter().find(|link| link.state == "stopped").map(|link| link.last_error);
                self.regions.push(Region { name: name.into(), primaries, is_linked, stop });
            }
        }
    }

    fn give_up(&mut self, name: &str, reason: &str) {
        self.given_up += 1;
        let fields = [("region", name.into()), ("reason", reason.into())];
        self.out.item("not_compared", &fields, format!("Region {name} was not compared in full: {reason}"));
    }

    /// Compares the next range of slots, and says which primaries have it. `None`: fewer than two regions are left.
    fn compare_from(&mut self, first: Slot) -> Option<(SlotRange, Vec<Node>, Compared)> {
        let mut failing_since = vec![None; self.regions.len()];
        while self.regions.len() > 1 {
            match self.attempt(first) {
                Ok(compared) => return Some(compared),
                Err((number, Trouble::Passing(_)))
                    if failing_since[number].get_or_insert_with(Instant::now).elapsed() < self.patience =>
                {
                    std::thread::sleep(PAUSE);
                    // If no node answers, the next attempt says so.
                    let _ = self.regions[number].primaries.reload();
                }
                Err((number, Trouble::Passing(reason) | Trouble::Lasting(reason))) => {
                    failing_since.remove(number);
                    let region = self.regions.remove(number);
                    self.give_up(&region.name, &reason);
                }
            }
        }
        None
    }

    fn attempt(&mut self, first: Slot) -> compare::Result<(SlotRange, Vec<Node>, Compared)> {
        let owner = |(number, region): (usize, &Region)| {
            let unserved = || (number, Trouble::Passing(format!("no primary has slot {first}")));
            region.primaries.owner(first).cloned().ok_or_else(unserved)
        };
        let owners: Vec<Node> = self.regions.iter().enumerate().map(owner).collect::<compare::Result<_>>()?;
        let range = shared_range(first, &owners);
        let compared = compare(&mut self.connect(&owners)?, range)?;
        // A node that has lost slots meanwhile has shown them as empty.
        let reloads = fleet::at_once(&mut self.regions, |region| region.primaries.reload());
        for (number, reload) in reloads.into_iter().enumerate() {
            reload.map_err(|error| (number, Trouble::Passing(error.reason())))?;
            let owner = |slot| self.regions[number].primaries.owner(slot).map(|node| &node.address);
            if range.iter().any(|slot| owner(slot) != Some(&owners[number].address)) {
                return Err((number, Trouble::Passing("its slots keep moving".into())));
            }
        }
        Ok((range, owners, compared))
    }

    fn connect<'n>(&self, owners: &'n [Node]) -> compare::Result<Vec<Peer<'n>>> {
        let (login, patience) = (&self.regions[0].primaries.login, self.patience);
        let peers = fleet::at_once(owners.iter().enumerate(), |(number, owner)| {
            Peer::connect(owner, login, patience).map_err(|trouble| (number, trouble))
        });
        let peers: Vec<Peer> = peers.into_iter().collect::<compare::Result<_>>()?;
        match peers.iter().position(|peer| peer.version != peers[0].version) {
            Some(number) => Err((number, Trouble::Lasting("its release has other digests".into()))),
            None => Ok(peers),
        }
    }

    /// Empty without `--repair`.
    fn repair(&self, owners: &[Node], different: &BTreeMap<Key, Vec<Digest>>) -> BTreeMap<Key, Outcome> {
        let Some(chosen) = self.chosen.filter(|_| !different.is_empty()) else { return BTreeMap::new() };
        let leave_all =
            |reason: &str| different.keys().map(|key| (key.clone(), Outcome::Left(reason.into()))).collect();
        // The repair would win against the writes that such a region has not sent yet.
        if self.given_up > 0 {
            return leave_all("a region cannot be compared");
        }
        // It would also win against what a resync is about to bring, or against the operator's choice in a link that has stopped.
        if !self.regions.iter().all(|region| region.is_linked) {
            return leave_all("a link is not online. See region status");
        }
        let chosen = self.regions.iter().position(|region| region.name == chosen).expect("none is given up");
        match self.connect(owners).and_then(|mut peers| repair(&mut peers, chosen, different, self.patience))
        {
            Ok(outcomes) => outcomes,
            Err((_, Trouble::Passing(reason) | Trouble::Lasting(reason))) => leave_all(&reason),
        }
    }

    fn note(&mut self, compared: &Compared, outcomes: &BTreeMap<Key, Outcome>) {
        self.keys += compared.keys;
        self.left_out += compared.left_out;
        for (key @ (_, name), digests) in &compared.different {
            self.different += 1;
            let names = self.regions.iter().map(|region| region.name.as_str());
            let (values, missing) = group(names.zip(digests.iter().copied()));
            let mut parts: Vec<String> =
                values.iter().map(|regions| format!("in {}", regions.join(", "))).collect();
            parts.iter_mut().skip(1).for_each(|part| part.insert_str(0, "different "));
            parts.extend((!missing.is_empty()).then(|| format!("missing in {}", missing.join(", "))));
            let slot = Slot::of_key(name).number();
            let mut fields =
                vec![("slot", slot.into()), ("values", values.into()), ("missing", missing.into())];
            fields.extend(key_fields(name));
            let mut line = format!("{} (slot {slot}) is {}", quoted(name), parts.join("; "));
            match outcomes.get(key) {
                Some(Outcome::Repaired(source)) => {
                    self.repaired += 1;
                    let source = self.regions[*source].name.as_str();
                    fields.push(("repaired_from", source.into()));
                    line += &format!(". Repaired with the value of {source}");
                }
                Some(Outcome::Left(reason)) => {
                    fields.push(("not_repaired", reason.as_str().into()));
                    line += &format!(". Not repaired: {reason}");
                }
                None => {}
            }
            self.out.item("differences", &fields, line);
        }
    }

    fn conclude(&self) -> Result<()> {
        let Check { given_up, keys, different, repaired, left_out, limit, out, .. } = *self;
        let names: Vec<&str> = self.regions.iter().map(|region| region.name.as_str()).collect();
        out.set("regions", names.as_slice());
        out.set("keys", keys);
        out.set("left_out", left_out);
        if different >= limit {
            out.warn(format!("The comparison has stopped at --limit {limit}. More keys may differ."));
        }
        if left_out > 0 && !self.regions.iter().all(|region| region.is_linked) {
            out.warn("A link is not online, so the regions may differ in the keys that are left out. See region status.");
        }
        let mut left_out = format!("Left out, since they are on their way: {left_out}");
        if self.chosen.is_some() {
            left_out.insert_str(0, &format!("Repaired: {repaired}. "));
        }
        // What is left out behind such a link never arrives by itself.
        let stop = self.regions.iter().find_map(|region| region.stop.as_ref());
        if different > repaired || different >= limit || given_up > 0 || stop.is_some() {
            let mut text = format!(
                "Keys that differ: {}. Regions not compared in full: {given_up}. {left_out}",
                different - repaired
            );
            text.extend(stop.map(|why| format!(". A link is stopped: {why}")));
            return Err(AdminError::Refused(text));
        }
        out.done(match names[..] {
            [name] => format!("Region {name} is the only one. There is nothing to compare."),
            _ => format!("No difference between {}. Keys: {keys}. {left_out}.", names.join(", ")),
        });
        Ok(())
    }
}

/// The slots from `first` on that all these nodes have, up to [`SLOTS_AT_ONCE`]. All have `first`.
fn shared_range(first: Slot, owners: &[Node]) -> SlotRange {
    let is_shared =
        |slot: &Slot| owners.iter().all(|node| node.slots.iter().any(|range| range.contains(*slot)));
    let last = Slot::all().skip(first.index()).take(SLOTS_AT_ONCE).take_while(is_shared).last();
    SlotRange { first, last: last.expect("all have the first slot") }
}

/// The regions that have the same value of a key, for each value; and those that lack the key.
fn group<'a>(digests: impl Iterator<Item = (&'a str, Digest)>) -> (Vec<Vec<&'a str>>, Vec<&'a str>) {
    let (mut values, mut missing) = (Vec::<(Digest, Vec<&str>)>::new(), Vec::new());
    for (name, digest) in digests {
        match values.iter_mut().find(|(known, _)| *known == digest) {
            Some((_, names)) => names.push(name),
            None if digest == NO_KEY => missing.push(name),
            None => values.push((digest, vec![name])),
        }
    }
    (values.into_iter().map(|(_, names)| names).collect(), missing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Address;
    use crate::cluster::nodes::parse_line;

    #[test]
    fn a_range_ends_where_any_region_has_another_primary() {
        let asked = Address::parse("h:1").unwrap();
        let node =
            |slots: &str| parse_line(&format!("id h:1@2 master - 0 0 1 connected {slots}"), &asked).unwrap();
        let range =
            |first, slots: [&str; 2]| shared_range(Slot::new(first).unwrap(), &slots.map(node)).to_string();
        assert_eq!(range(0, ["0-16383", "0-8191"]), "0-511");
        assert_eq!(range(5120, ["0-5460 5462", "0-8191"]), "5120-5460");
        assert_eq!(range(16383, ["0-16383", "16383"]), "16383");
    }

    #[test]
    fn regions_are_grouped_by_their_value() {
        let digests = [("eu", [1, 0]), ("us", NO_KEY), ("asia", [2, 0]), ("africa", [1, 0])];
        assert_eq!(group(digests.into_iter()), (vec![vec!["eu", "africa"], vec!["asia"]], vec!["us"]));
    }
}
