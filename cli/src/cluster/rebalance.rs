//! `cluster rebalance`: slots move until each primary has its share of the slots, of the memory or of the load.

use super::fields::Map;
use super::moves::{self, Move};
use super::nodes::{Node, Nodes, call, field, setting, text};
use super::{AdminError, Output, Result};
use crate::client::{Address, Client, Login};
use clap::ValueEnum;
use proto::resp::Value;
use proto::slot_groups::{self, SlotGroup};
use proto::{Slot, SlotRange};
use std::collections::BTreeMap;
use std::time::Duration;

/// What is made even.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum By {
    /// Number of slots.
    Slots,
    /// Bytes of the keys.
    Memory,
    /// Time that commands take.
    Load,
}

pub struct Plan {
    pub by: By,
    /// The beginning of a node's id, and how much it gets in proportion to the others, which have 1.
    pub weights: Vec<(String, f64)>,
    pub uses_empty: bool,
    /// In percent of a primary's share.
    pub threshold: f64,
    /// How long the load is measured.
    pub measured: Duration,
    pub yes: bool,
}

/// `ID=W`.
pub fn weight(text: &str) -> std::result::Result<(String, f64), String> {
    let (id, weight) = text.split_once('=').ok_or("write it as ID=WEIGHT, such as 07c37df=1.5")?;
    let number = weight.parse().ok().filter(|w: &f64| w.is_finite() && *w >= 0.0);
    let number = number.ok_or_else(|| format!("'{weight}' is no weight: it is 0 or more"))?;
    match id.is_empty() {
        true => Err("put the id of a primary before the =".into()),
        false => Ok((id.to_string(), number)),
    }
}

/// A number of percent.
pub fn threshold(text: &str) -> std::result::Result<f64, String> {
    let number = text.trim_end_matches('%').parse().ok().filter(|n: &f64| (0.0..=100.0).contains(n));
    number.ok_or_else(|| "it is a number from 0 to 100".to_string())
}

pub fn run(address: &Address, plan: &Plan, login: &Login, out: &Output) -> Result<()> {
    let nodes = moves::settled(address, login, out)?;
    nodes.check_served()?;
    let primaries: Vec<&Node> = nodes.primaries().filter(|n| !n.is_failed()).collect();
    let takers = if plan.uses_empty { nodes.primaries_for_slots(out)? } else { Vec::new() };
    let weights = weights(&nodes, &primaries, &takers, plan)?;
    let mut owned = measure(&nodes, &primaries, plan, out)?;
    let groups = match setting(&mut nodes.connect(primaries[0])?, slot_groups::DIRECTIVE) {
        Err(AdminError::Refused(reason)) => {
            out.warn(format!("Slots that routers have moved together may be separated. {reason}"));
            Vec::new()
        }
        text => slot_groups::parse(&text?).unwrap_or_default(),
    };
    let followers: Vec<Followers> = owned.iter_mut().map(|owned| join_groups(owned, &groups)).collect();
    let shares = shares(&owned, &weights);
    for (i, node) in primaries.iter().enumerate() {
        let (has, share) = (sum(&owned[i]), shares[i]);
        let fields = [
            ("node", (&node.address).into()),
            ("id", node.id.as_str().into()),
            ("weight", weights[i].into()),
            ("slots", node.slot_count().into()),
            ("has", has.into()),
            ("share", share.into()),
        ];
        let (has, share) = (plan.by.amount(has), plan.by.amount(share));
        out.item("primaries", &fields, format!("{} has {has}; its share is {share}", node.address));
    }
    let exchange = match is_even(&owned, &weights, &shares, plan.threshold) {
        true => Vec::new(),
        false => exchange(&owned, &weights, &shares, plan.tolerance()),
    };
    if exchange.is_empty() {
        out.done(format!("Nothing to move: all primaries are within {} % of their share.", plan.threshold));
        return Ok(());
    }
    let moves: Vec<Move> = exchange
        .into_iter()
        .map(|(from, to, slots)| Move {
            from: primaries[from],
            to: primaries[to],
            slots: with_followers(&slots, &followers[from]),
        })
        .collect();
    moves::announce(&moves, out);
    out.accept("Move these slots?", plan.yes)?;
    let moved = moves::carry_out(&nodes, &moves, out)?;
    out.set("slots", moved);
    out.done(format!("{moved} slots moved."));
    Ok(())
}

impl Plan {
    /// What is not worth a further slot, as a part of a share. The number of slots can be exact.
    fn tolerance(&self) -> f64 {
        if self.by == By::Slots { 0.0 } else { self.threshold / 200.0 }
    }
}

impl By {
    fn amount(self, value: f64) -> String {
        match self {
            By::Slots => format!("{value:.0} slots"),
            By::Memory => format!("{:.1} MB", value / 1e6),
            By::Load => format!("{:.1} % of a core", value * 100.0),
        }
    }
}

/// As redis-cli: a primary without slots gets none, unless it is among `takers` or is given a weight.
fn weights(nodes: &Nodes, primaries: &[&Node], takers: &[&Node], plan: &Plan) -> Result<Vec<f64>> {
    let mut weights: Vec<f64> =
        primaries.iter().map(|n| if n.slots.is_empty() && !takers.contains(n) { 0.0 } else { 1.0 }).collect();
    for (id, weight) in &plan.weights {
        let node = nodes.find(id)?;
        let Some(i) = primaries.iter().position(|n| n.id == node.id) else {
            let why = if node.is_primary() { "does not answer" } else { "is a replica" };
            return Err(AdminError::Usage(format!("{} has no weight: it {why}", node.address)));
        };
        weights[i] = *weight;
    }
    match weights.iter().any(|w| *w > 0.0) {
        true => Ok(weights),
        false => Err(AdminError::Usage("Some primary must have a weight above 0, to keep the slots".into())),
    }
}

/// Cores. With less than this the load of the tool itself would decide.
const LOAD_MIN: f64 = 0.01;

/// A slot with so many times the mean of its node goes before the others: then fewer have to.
const LARGE: f64 = 8.0;

/// The slots of a primary, each with what it holds or takes.
type Owned = Vec<(Slot, f64)>;

/// Slots that go wherever another one goes.
type Followers = BTreeMap<Slot, Vec<Slot>>;

/// Makes one slot stand for all that a primary has of a group.
fn join_groups(owned: &mut Owned, groups: &[SlotGroup]) -> Followers {
    let mut followers = Followers::new();
    for group in groups {
        let members: Owned = owned.extract_if(.., |(slot, _)| group.contains(slot)).collect();
        if let Some(((first, _), others)) = members.split_first() {
            owned.insert(owned.partition_point(|(slot, _)| slot < first), (*first, sum(&members)));
            followers.insert(*first, others.iter().map(|(slot, _)| *slot).collect());
        }
    }
    followers
}

fn with_followers(ranges: &[SlotRange], followers: &Followers) -> Vec<SlotRange> {
    let slots = || ranges.iter().flat_map(|range| range.iter());
    let mut all: Vec<Slot> =
        slots().chain(slots().filter_map(|slot| followers.get(&slot)).flatten().copied()).collect();
    all.sort();
    SlotRange::compact(all)
}

fn sum(owned: &Owned) -> f64 {
    owned.iter().fold(0.0, |sum, (_, value)| sum + value)
}

fn measure(nodes: &Nodes, primaries: &[&Node], plan: &Plan, out: &Output) -> Result<Vec<Owned>> {
    let mut clients: Vec<Client> = primaries.iter().map(|n| nodes.connect(n)).collect::<Result<_>>()?;
    let mut owned = Vec::new();
    match plan.by {
        By::Slots => {
            for node in primaries {
                owned.push(node.slots.iter().flat_map(|r| r.iter()).map(|slot| (slot, 1.0)).collect());
            }
            return Ok(owned);
        }
        By::Memory => owned = memory(&mut clients, out)?,
        By::Load => {
            let before: Vec<Counted> = clients.iter_mut().map(Counted::of).collect::<Result<_>>()?;
            out.notice(format!("Measuring the load for {} s.", plan.measured.as_secs_f64()));
            std::thread::sleep(plan.measured);
            for (client, before) in clients.iter_mut().zip(before) {
                owned.push(load(client, before, plan.measured, out)?);
            }
            let total: f64 = owned.iter().map(sum).sum();
            if total < LOAD_MIN {
                return Err(AdminError::Refused(format!(
                    "The load is too low to compare: all primaries together have a load of {}. Use --by memory or --by slots",
                    plan.by.amount(total)
                )));
            }
        }
    }
    // An empty slot counts for something, so that such slots are spread as well.
    let least = owned.iter().map(sum).sum::<f64>().max(1e-6) / Slot::COUNT as f64 / 100.0;
    owned.iter_mut().flatten().for_each(|(_, value)| *value += least);
    Ok(owned)
}

/// Slots of a node with one of the numbers of CLUSTER SLOT-STATS; `None`: the node does not count that.
fn stats(reply: &Value, name: &str) -> Option<Owned> {
    let slots = reply.as_list().unwrap_or_default().iter().filter_map(Value::as_list);
    slots
        .map(|slot| {
            let number = slot.first()?.as_int().and_then(|n| u16::try_from(n).ok()).and_then(Slot::new)?;
            let value = Map::of(slot.get(1)?).get(name)?.as_int()?;
            Some((number, value.max(0) as f64))
        })
        .collect()
}

const ALL_SLOTS: [&str; 5] = ["CLUSTER", "SLOT-STATS", "SLOTSRANGE", "0", "16383"];

/// Bytes by slot. If one node does not count them, the keys of each are taken to be of the same size: bytes that are counted in
/// different ways cannot be compared.
fn memory(clients: &mut [Client], out: &Output) -> Result<Vec<Owned>> {
    let mut counted = Vec::new();
    for client in clients.iter_mut() {
        match stats(&call(client, &ALL_SLOTS)?, "memory-bytes") {
            Some(owned) => counted.push(owned),
            None => {
                out.warn(format!(
                    "{} does not count memory by slot, or has not finished its first scan of keys. The keys of a node are taken to be equally large.",
                    client.address
                ));
                return clients.iter_mut().map(memory_as_whole).collect();
            }
        }
    }
    Ok(counted)
}

fn memory_as_whole(client: &mut Client) -> Result<Owned> {
    let info = text(client, &["INFO", "memory"])?;
    let bytes = field(&info, "used_memory_dataset").and_then(|b| b.parse().ok()).unwrap_or(0.0);
    spread(client, bytes)
}

/// Something that a node has as a whole, as if each of its keys had as much of it.
fn spread(client: &mut Client, whole: f64) -> Result<Owned> {
    let unreadable = || AdminError::Refused("A primary does not count the keys of its slots".into());
    let mut owned = stats(&call(client, &ALL_SLOTS)?, "key-count").ok_or_else(unreadable)?;
    let each = whole / sum(&owned).max(1.0);
    owned.iter_mut().for_each(|(_, value)| *value *= each);
    Ok(owned)
}

/// Seconds of a core that commands have taken since some time.
enum Counted {
    BySlot(Owned),
    AsWhole(f64),
}

impl Counted {
    fn of(client: &mut Client) -> Result<Counted> {
        if let Some(mut owned) =
            stats(&call(client, &ALL_SLOTS)?, "cpu-usec").filter(|owned| !owned.is_empty())
        {
            owned.iter_mut().for_each(|(_, value)| *value /= 1e6);
            return Ok(Counted::BySlot(owned));
        }
        Ok(Counted::AsWhole(commands_s(&text(client, &["INFO", "commandstats"])?)))
    }
}

/// The sum of lines such as `cmdstat_get:calls=3,usec=12,usec_per_call=4.00`.
fn commands_s(info: &str) -> f64 {
    let usec = |line: &str| line.split("usec=").nth(1)?.split(',').next()?.parse::<f64>().ok();
    info.lines().filter(|line| line.starts_with("cmdstat_")).filter_map(usec).sum::<f64>() / 1e6
}

/// Cores that the slots of a node have kept busy since `before`. If the node does not count that by slot, its load is taken to be
/// spread over its keys.
fn load(client: &mut Client, before: Counted, time: Duration, out: &Output) -> Result<Owned> {
    const SWITCH: &str = "cluster-slot-stats-enabled";
    let whole = match (before, Counted::of(client)?) {
        (Counted::BySlot(before), Counted::BySlot(after)) => return Ok(rates(&before, after, time)),
        (Counted::AsWhole(before), Counted::AsWhole(after)) if after >= before => after - before,
        // It was switched on or began again meanwhile.
        _ => 0.0,
    };
    let remedy = match setting(client, SWITCH)?.as_str() {
        "" => String::new(),
        _ => format!(" CONFIG SET {SWITCH} yes makes it count."),
    };
    let address = &client.address;
    out.warn(format!(
        "{address} does not count load by slot. It is taken to be spread over its keys.{remedy}"
    ));
    spread(client, whole / time.as_secs_f64())
}

/// What came to each slot between two looks. Counters that began again count from there.
fn rates(before: &Owned, after: Owned, time: Duration) -> Owned {
    let mut old = vec![0.0; Slot::COUNT];
    before.iter().for_each(|(slot, value)| old[slot.index()] = *value);
    let grown =
        |slot: Slot, value: f64| value - if value >= old[slot.index()] { old[slot.index()] } else { 0.0 };
    let seconds = time.as_secs_f64().max(1e-3);
    after.into_iter().map(|(slot, value)| (slot, grown(slot, value) / seconds)).collect()
}

/// What each primary should have.
fn shares(owned: &[Owned], weights: &[f64]) -> Vec<f64> {
    let (total, all): (f64, f64) = (owned.iter().map(sum).sum(), weights.iter().sum());
    weights.iter().map(|weight| total * weight / all).collect()
}

fn is_even(owned: &[Owned], weights: &[f64], shares: &[f64], threshold: f64) -> bool {
    (0..owned.len()).all(|i| match weights[i] > 0.0 {
        true => (sum(&owned[i]) - shares[i]).abs() <= shares[i] * threshold / 100.0,
        false => owned[i].is_empty(),
    })
}

/// Who gives which slots to whom. Whoever has most too much gives to whoever lacks most, large slots first: so there are fewer
/// pairs than primaries, and few slots move.
fn exchange(
    owned: &[Owned],
    weights: &[f64],
    shares: &[f64],
    tolerance: f64,
) -> Vec<(usize, usize, Vec<SlotRange>)> {
    let mut left: Vec<Owned> = owned.to_vec();
    for slots in &mut left {
        let large = sum(slots) / slots.len().max(1) as f64 * LARGE;
        let rank = |value: f64| if value > large { value } else { 0.0 };
        // The others go from the last on, so that each node keeps few ranges.
        slots.reverse();
        slots.sort_by(|a, b| rank(b.1).total_cmp(&rank(a.1)));
    }
    let mut excess: Vec<f64> = owned.iter().zip(shares).map(|(owned, share)| sum(owned) - share).collect();
    let mut given: Vec<(usize, usize, Vec<Slot>)> = Vec::new();
    let mut is_done = vec![false; owned.len()];
    // Each round ends one of them.
    for _ in 0..owned.len() {
        let open = (0..owned.len()).filter(|i| !is_done[*i]);
        let Some(from) = open.clone().max_by(|a, b| excess[*a].total_cmp(&excess[*b])) else { break };
        let Some(to) = open.min_by(|a, b| excess[*a].total_cmp(&excess[*b])) else { break };
        if excess[from] <= 0.0 || excess[to] >= 0.0 {
            break;
        }
        let wanted = excess[from].min(-excess[to]);
        is_done[if excess[from] <= -excess[to] { from } else { to }] = true;
        let tolerance = if weights[from] > 0.0 { tolerance * shares[to] } else { 0.0 };
        let slots = take(&mut left[from], wanted, tolerance);
        let moved: f64 = slots.iter().map(|(_, value)| value).sum();
        excess[from] -= moved;
        excess[to] += moved;
        given.push((from, to, slots.into_iter().map(|(slot, _)| slot).collect()));
    }
    // Who has no weight keeps nothing.
    for from in (0..owned.len()).filter(|i| weights[*i] == 0.0) {
        let mut taker = None;
        for (slot, value) in std::mem::take(&mut left[from]) {
            let takers = (0..owned.len()).filter(|i| weights[*i] > 0.0);
            let neediest = takers.min_by(|a, b| excess[*a].total_cmp(&excess[*b]));
            // One gets all that it lacks before the next one does.
            let to =
                taker.filter(|to: &usize| excess[*to] < 0.0).or(neediest).expect("some weight is above 0");
            taker = Some(to);
            excess[to] += value;
            match given.iter_mut().find(|(f, t, _)| (*f, *t) == (from, to)) {
                Some((.., slots)) => slots.push(slot),
                None => given.push((from, to, vec![slot])),
            }
        }
    }
    given.retain(|(.., slots)| !slots.is_empty());
    given.sort_by_key(|(from, to, _)| (*from, *to));
    let ranges = |mut slots: Vec<Slot>| {
        slots.sort();
        SlotRange::compact(slots)
    };
    given.into_iter().map(|(from, to, slots)| (from, to, ranges(slots))).collect()
}

/// Takes slots that come to about `wanted`, of which they may lack `tolerance`.
fn take(slots: &mut Owned, wanted: f64, tolerance: f64) -> Owned {
    let (mut taken, mut kept, mut rest) = (Owned::new(), Owned::new(), wanted);
    for (slot, value) in slots.drain(..) {
        match value <= rest && rest > tolerance {
            true => {
                rest -= value;
                taken.push((slot, value));
            }
            false => kept.push((slot, value)),
        }
    }
    // One more, if that brings both nearer to their shares.
    if rest > tolerance
        && let Some(i) = kept.iter().rposition(|(_, value)| *value >= rest && *value < 2.0 * rest)
    {
        taken.push(kept.remove(i));
    }
    *slots = kept;
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A primary with slots from `first` on, each with its value.
    fn owns(first: u16, values: &[f64]) -> Owned {
        (first..).map(|n| Slot::new(n).unwrap()).zip(values.iter().copied()).collect()
    }

    fn exchanged(owned: &[Owned], weights: &[f64], threshold: f64) -> Vec<(usize, usize, String)> {
        let shares = shares(owned, weights);
        if is_even(owned, weights, &shares, threshold) {
            return Vec::new();
        }
        let exchange = exchange(owned, weights, &shares, 0.0);
        exchange.into_iter().map(|(f, t, s)| (f, t, super::super::nodes::ranges_text(&s))).collect()
    }

    fn counts(owned: &[Owned], moves: &[(usize, usize, Vec<SlotRange>)]) -> Vec<usize> {
        let mut counts: Vec<usize> = owned.iter().map(Vec::len).collect();
        for (from, to, slots) in moves {
            let count: usize = slots.iter().map(|r| r.iter().count()).sum();
            counts[*from] -= count;
            counts[*to] += count;
        }
        counts
    }

    #[test]
    fn a_new_primary_gets_its_share_in_one_range_of_each() {
        let owned = [owns(0, &[1.0; 60]), owns(100, &[1.0; 60]), owns(200, &[])];
        let moves = exchanged(&owned, &[1.0; 3], 2.0);
        assert_eq!(moves, [(0, 2, "40-59".into()), (1, 2, "140-159".into())]);
        assert!(exchanged(&owned, &[1.0, 1.0, 0.0], 2.0).is_empty(), "without a weight it stays empty");
    }

    #[test]
    fn no_move_within_the_threshold() {
        let owned = [owns(0, &[1.0; 102]), owns(200, &[1.0; 98])];
        assert!(exchanged(&owned, &[1.0; 2], 2.0).is_empty());
        assert_eq!(exchanged(&owned, &[1.0; 2], 1.0), [(0, 1, "100-101".into())]);
    }

    #[test]
    fn a_primary_without_weight_keeps_nothing() {
        let owned = [owns(0, &[1.0; 5461]), owns(5461, &[1.0; 5462]), owns(10923, &[1.0; 5461])];
        let weights = [0.0, 1.0, 1.0];
        let moves = exchange(&owned, &weights, &shares(&owned, &weights), 0.0);
        assert_eq!(counts(&owned, &moves), [0, 8192, 8192]);
        assert_eq!(moves.len(), 2);
        // Also if it has almost nothing.
        assert_eq!(exchanged(&[owns(0, &[0.001]), owns(1, &[9.0; 9])], &[0.0, 1.0], 50.0).len(), 1);
    }

    #[test]
    fn weights_are_proportions() {
        let owned = [owns(0, &[1.0; 8192]), owns(8192, &[1.0; 8192])];
        let weights = [3.0, 1.0];
        let moves = exchange(&owned, &weights, &shares(&owned, &weights), 0.0);
        assert_eq!(counts(&owned, &moves), [12288, 4096]);
    }

    #[test]
    fn few_large_slots_move_instead_of_many_small_ones() {
        let mut values = vec![1.0; 100];
        values[7] = 50.0;
        let owned = [owns(0, &values), owns(200, &[1.0; 49])];
        assert_eq!(exchanged(&owned, &[1.0; 2], 2.0), [(0, 1, "7".into())]);
        // One that is larger than what is too much stays.
        let owned = [owns(0, &[100.0, 1.0]), owns(200, &[1.0, 1.0])];
        assert_eq!(exchanged(&owned, &[1.0; 2], 2.0), [(0, 1, "1".into())]);
    }

    #[test]
    fn slots_of_about_the_same_size_stay_side_by_side() {
        let uneven = |i: u16| 1.0 + f64::from(i * 7 % 5) / 10.0;
        let owned = [owns(0, &(0..4000).map(uneven).collect::<Vec<_>>()), owns(4000, &[1.2; 2000])];
        for weights in [[1.0, 1.0], [0.0, 1.0]] {
            let moves = exchange(&owned, &weights, &shares(&owned, &weights), 0.01);
            assert!(moves.len() == 1 && moves[0].2.len() == 1, "{moves:?}");
        }
    }

    #[test]
    fn many_primaries_take_fewer_moves_than_there_are() {
        let owned: Vec<Owned> = (0..10).map(|i| owns(i * 100, &vec![1.0; i as usize * 10])).collect();
        let weights = [1.0; 10];
        let moves = exchange(&owned, &weights, &shares(&owned, &weights), 0.0);
        assert_eq!(counts(&owned, &moves), [45; 10]);
        assert!(moves.len() < 10, "{}", moves.len());
    }

    #[test]
    fn weights_are_read_strictly() {
        assert_eq!(weight("07c3=1.5"), Ok(("07c3".into(), 1.5)));
        for text in ["07c3", "=1", "a=", "a=-1", "a=inf", "a=x"] {
            assert!(weight(text).is_err(), "{text}");
        }
    }

    #[test]
    fn numbers_of_slots_are_read_from_either_protocol() {
        let bulk = |text: &str| Value::Bulk(text.into());
        let pairs = vec![(bulk("key-count"), Value::Int(3)), (bulk("cpu-usec"), Value::Int(2_000_000))];
        let flat = pairs.iter().flat_map(|(k, v)| [k.clone(), v.clone()]).collect();
        for fields in [Value::Map(pairs), Value::Array(flat)] {
            let reply = Value::Array(vec![Value::Array(vec![Value::Int(7), fields])]);
            assert_eq!(stats(&reply, "cpu-usec"), Some(vec![(Slot::new(7).unwrap(), 2e6)]));
            assert_eq!(stats(&reply, "memory-bytes"), None);
        }
    }

    #[test]
    fn the_time_of_all_commands_is_summed_up() {
        let info = "# Commandstats\r\ncmdstat_get:calls=3,usec=1500000,usec_per_call=4.00,rejected_calls=0\r\n\
                    cmdstat_config|get:calls=1,usec=500000,usec_per_call=4.00\r\nusec=7\r\n";
        assert_eq!(commands_s(info), 2.0);
    }

    #[test]
    fn load_is_what_came_meanwhile() {
        let (before, after) = (owns(0, &[10.0, 5.0]), owns(0, &[14.0, 1.0, 2.0]));
        assert_eq!(rates(&before, after, Duration::from_secs(2)), owns(0, &[2.0, 0.5, 1.0]));
    }
}
