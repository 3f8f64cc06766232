//! Which nodes run a command whose client sees the whole cluster as one server. It follows from what the command declares: its keys,
//! and the tips that clients of clusters go by (`request_policy`, `response_policy`).

use crate::keys::scan_cursor::slot_of_cursor;
use crate::spec::{Begin, Find, Group, KeySpec, flag, key};
use crate::{Args, Spec};
use proto::{ClusterView, Slot};
use std::borrow::Cow;

/// Where a command runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Plan {
    /// At any node, so here.
    Here,
    /// At the owner of this slot.
    At(Slot),
    /// In parts, each at one owner.
    Parts(Vec<Part>, Join),
    /// At all primaries.
    Everywhere(Join),
    /// At one owner after the other, until a page is full; this slot is next.
    Pages(Slot),
    /// Its keys belong to several nodes, and it cannot be split. It runs on copies.
    CrossSlot,
    /// In parts, each at one owner, which run all or not at all.
    Together(Vec<Part>),
    /// In parts of one slot, one after the other. If none finds anything, it may wait at all their owners.
    InTurn(Vec<Part>),
}

/// What one node gets of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    pub slot: Slot,
    /// Places of its arguments, the name first.
    pub args: Vec<usize>,
    /// Which of the command's keys they are.
    pub keys: Vec<usize>,
}

/// How the answers of several nodes become one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Join {
    Sum,
    Min,
    /// Of lists of 0 and 1: whether it is 1 everywhere.
    And,
    /// The first answer, or the first error.
    AllSucceeded,
    /// The first answer that is no error.
    OneSucceeded,
    /// One list of all.
    Lists,
    /// One list, in the order of the keys.
    ByKey,
    /// Any that is there.
    Any,
    /// One list or map of all that are not nil, or nil.
    Streams,
    /// One list, with each element once.
    Distinct,
    /// The length of that list.
    DistinctCount,
    /// Of lists of names and numbers: the sum for each name.
    SumByName,
}

impl Part {
    /// The part as a command.
    pub fn words<'a>(&self, spec: &Spec, args: &[&'a [u8]]) -> Vec<Cow<'a, [u8]>> {
        let mut words: Vec<Cow<[u8]>> = self.args.iter().map(|place| args[*place].into()).collect();
        if let [KeySpec { begin: Begin::Index(at), find: Find::Count { .. }, .. }] = spec.command.keys {
            words[*at as usize] = self.keys.len().to_string().into_bytes().into();
        }
        words
    }
}

fn tip<'a>(spec: &'a Spec, name: &str) -> Option<&'a str> {
    spec.command.tips.iter().find_map(|tip| tip.strip_prefix(name)?.strip_prefix(':'))
}

impl Plan {
    pub fn of(view: &ClusterView, spec: &Spec, args: Args) -> Plan {
        if is_of_all_keys(spec) && tip(spec, "request_policy") == Some("special") {
            // It goes through all keys, by a cursor that says which slot is next.
            return args.get(1).and_then(|cursor| slot_of_cursor(cursor)).map_or(Plan::Here, Plan::Pages);
        }
        if spec.command.keys.is_empty() {
            return everywhere(spec).map_or(Plan::Here, Plan::Everywhere);
        }
        // Channels of a shard are no keys, and live where their slot does.
        let is_channel = |k: &crate::spec::KeySpec| k.flags & key::NOT_KEY != 0;
        if spec.has(flag::PUBSUB) && spec.command.keys.iter().all(is_channel) {
            return args.get(1).map_or(Plan::Here, |channel| Plan::At(Slot::of_key(channel)));
        }
        // Where the arguments do not fit, any node says so.
        let slots = spec.slots(args).unwrap_or_default();
        let Some(first) = slots.first() else { return Plan::Here };
        let owner = |slot: &Slot| view.owner(*slot).map(|owner| owner.id);
        match slots.iter().all(|slot| owner(slot) == owner(first)) {
            true => Plan::At(*first),
            false => split(view, spec, args).unwrap_or(Plan::CrossSlot),
        }
    }
}

/// Data and scripts are everywhere; what concerns a server is asked of the one that the client has connected to.
fn everywhere(spec: &Spec) -> Option<Join> {
    let is_of_all = matches!(tip(spec, "request_policy"), Some("all_shards" | "all_nodes"));
    let is_data = spec.has(flag::WHOLE_DB) || matches!(spec.command.group, Group::Generic | Group::Scripting);
    if !is_of_all || !is_data {
        return None;
    }
    Some(match tip(spec, "response_policy") {
        Some("agg_sum") => Join::Sum,
        Some("agg_min") => Join::Min,
        Some("agg_logical_and") => Join::And,
        Some("all_succeeded") => Join::AllSucceeded,
        Some("one_succeeded") => Join::OneSucceeded,
        None if spec.command.tips.contains(&"nondeterministic_output_order") => Join::Lists,
        _ => Join::Any,
    })
}

/// Whether the command is about the keys of all shards.
pub fn is_of_all_keys(spec: &Spec) -> bool {
    spec.command.keys.is_empty() && spec.has(flag::WHOLE_DB) && tip(spec, "request_policy").is_some()
}

/// Whether all nodes need the command, and not only the primaries.
pub fn is_for_all_nodes(spec: &Spec) -> bool {
    tip(spec, "request_policy") == Some("all_nodes")
}

/// If the command only says the same of each key: what the answers of its parts mean.
fn per_key(spec: &Spec) -> Option<Join> {
    if spec.has(flag::PER_KEY) {
        return Some(match (spec.has(flag::READONLY), spec.has(flag::BLOCKING)) {
            (true, true) => Join::Streams,
            (true, false) => Join::ByKey,
            (false, _) => Join::AllSucceeded,
        });
    }
    let [KeySpec { begin: Begin::Index(1), find: Find::Range { last: -1, .. }, .. }] = spec.command.keys
    else {
        return None;
    };
    match (tip(spec, "request_policy"), tip(spec, "response_policy")) {
        (Some("multi_shard"), Some("agg_sum")) => Some(Join::Sum),
        (Some("multi_shard"), Some("all_succeeded")) => Some(Join::AllSucceeded),
        (Some("multi_shard"), None) => Some(Join::ByKey),
        _ => None,
    }
}

/// Whether the command can be split by slots.
pub fn has_parts(spec: &Spec) -> bool {
    per_key(spec).is_some()
}

/// The command for each slot alone, if it can be split so: the places of its arguments, the name first.
pub fn by_slot(spec: &Spec, args: Args) -> Option<Vec<(Slot, Vec<usize>)>> {
    per_key(spec)?;
    let parts = cut(spec, args, |parts, slot| parts.iter().position(|part| part.slot == slot));
    Some(parts.into_iter().map(|part| (part.slot, part.args)).collect())
}

/// The command for each key alone, if it can be split so.
pub fn by_key(spec: &Spec, args: Args) -> Option<Plan> {
    let join = per_key(spec).filter(|_| wait_of(spec, args).is_none() && !has_common_limit(spec, args))?;
    Some(Plan::Parts(each_key(spec, args), join))
}

/// One part for each key.
#[doc(hidden)]
pub fn each_key(spec: &Spec, args: Args) -> Vec<Part> {
    cut(spec, args, |_, _| None)
}

/// One part for each owner.
pub fn by_owner(view: &ClusterView, spec: &Spec, args: Args) -> Vec<Part> {
    let owner = |slot: Slot| view.owner(slot).map(|owner| owner.id);
    cut(spec, args, |parts, slot| parts.iter().position(|part| owner(part.slot) == owner(slot)))
}

/// One part for each row of keys of one slot, so that the parts keep the order of the keys.
pub fn in_order(spec: &Spec, args: Args) -> Vec<Part> {
    cut(spec, args, |parts, slot| parts.len().checked_sub(1).filter(|last| parts[*last].slot == slot))
}

/// For a command whose keys have several owners.
fn split(view: &ClusterView, spec: &Spec, args: Args) -> Option<Plan> {
    match per_key(spec) {
        Some(Join::Streams) if has_common_limit(spec, args) => None,
        Some(Join::Streams) if wait_of(spec, args).is_some() => Some(Plan::InTurn(in_order(spec, args))),
        Some(Join::Streams) => Some(Plan::Parts(in_order(spec, args), Join::Streams)),
        Some(join) => Some(Plan::Parts(by_owner(view, spec, args), join)),
        None if spec.has(flag::FIRST_KEY) => Some(Plan::InTurn(in_order(spec, args))),
        None if has_common_limit(spec, args) => None,
        None if spec.has(flag::ALL_OR_NOTHING) && spec.has(flag::BLOCKING) => {
            Some(Plan::Together(in_order(spec, args)))
        }
        None if spec.has(flag::ALL_OR_NOTHING) => Some(Plan::Together(by_owner(view, spec, args))),
        None => None,
    }
}

/// Splits a command that has keys. `part_of` says which of the parts so far gets a key of this slot; `None`: a new one.
fn cut(spec: &Spec, args: Args, part_of: impl Fn(&[Part], Slot) -> Option<usize>) -> Vec<Part> {
    let places = spec.key_positions(args).unwrap_or_default();
    let Some(&first) = places.first() else { return Vec::new() };
    let (step, has_ids) = match spec.command.keys[0].find {
        Find::Range { step, limit, .. } => (step.max(1) as usize, limit == 2),
        Find::Count { step, .. } => (step.max(1) as usize, false),
    };
    let end = first + places.len() * step;
    if end > args.len() {
        // The last key lacks its value. With one key in all places, one node says so and none does anything.
        let place = |at: usize| if places.binary_search(&at).is_ok() { first } else { at };
        let (slot, keys) = (Slot::of_key(args[first]), (0..places.len()).collect());
        return vec![Part { slot, args: (0..args.len()).map(place).collect(), keys }];
    }
    let mut parts: Vec<Part> = Vec::new();
    for (number, &place) in places.iter().enumerate() {
        let slot = Slot::of_key(args[place]);
        let at = part_of(&parts, slot).unwrap_or_else(|| {
            parts.push(Part { slot, args: (0..first).collect(), keys: Vec::new() });
            parts.len() - 1
        });
        parts[at].args.extend(place..place + step);
        parts[at].keys.push(number);
    }
    let ids = if has_ids { places.len() } else { 0 };
    for part in &mut parts {
        part.args.extend(part.keys.iter().take(ids).map(|number| end + number));
        part.args.extend(end + ids..args.len());
    }
    parts
}

/// Where the operand of an option stands that comes before the keys, as those of XREAD do.
fn option(spec: &Spec, args: Args, name: &str) -> Option<usize> {
    let [KeySpec { begin: Begin::AfterOptions { options, .. }, .. }] = spec.command.keys else { return None };
    let (mut at, mut found) = (1, None);
    let is =
        |at: usize, word: &str| args.get(at).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    while let Some((word, operands)) = options.iter().find(|(word, _)| is(at, word)) {
        found = found.filter(|_| *word != name).or((*word == name).then_some(at + 1));
        at += 1 + operands;
    }
    found.filter(|at| *at < args.len())
}

/// Whether a limit holds for the entries of all streams together.
fn has_common_limit(spec: &Spec, args: Args) -> bool {
    ["MAXCOUNT", "MAXSIZE"].iter().any(|name| option(spec, args, name).is_some())
}

/// For how long a command may wait for keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    /// Which argument says so.
    pub place: usize,
    /// Milliseconds in one of its units.
    pub unit_ms: u64,
    /// 0: for ever, or it is no time.
    pub ms: u64,
}

/// `None`: the command does not wait for keys.
pub fn wait_of(spec: &Spec, args: Args) -> Option<Wait> {
    let (place, unit_ms) = match spec.command.keys.first().filter(|_| spec.has(flag::BLOCKING))? {
        KeySpec { begin: Begin::AfterOptions { .. }, .. } => (option(spec, args, "BLOCK")?, 1),
        KeySpec { find: Find::Count { .. }, .. } => (1, 1000),
        _ if spec.command.group == Group::Series => {
            ((4..args.len()).find(|place| args[place - 1].eq_ignore_ascii_case(b"BLOCK"))?, 1)
        }
        _ => (place_of_timeout(spec).unwrap_or(args.len() - 1), 1000),
    };
    let ms =
        crate::text::number::parse_f64(args[place]).map_or(0, |time| (time * unit_ms as f64).ceil() as u64);
    Some(Wait { place, unit_ms, ms })
}

/// `None`: it follows any number of keys, and so comes last.
fn place_of_timeout(spec: &Spec) -> Option<usize> {
    let mut fixed = spec.command.args.iter().take_while(|arg| !arg.is_multiple);
    fixed.position(|arg| arg.name == "timeout").map(|at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Table, commands};
    use proto::view::NodeView;
    use proto::{Epoch, NodeId, SlotRange};

    /// Two primaries, which share the slots.
    fn view() -> ClusterView {
        let half = Slot::COUNT as u16 / 2;
        let slot = |number: u16| Slot::new(number).expect("a slot");
        let node = |number: u8, first: u16, last: u16| {
            let slots = SlotRange::new(slot(first), slot(last)).expect("a range");
            NodeView::primary(NodeId([number; 20]), vec![slots])
        };
        let nodes = vec![node(1, 0, half - 1), node(2, half, Slot::COUNT as u16 - 1)];
        ClusterView::new(Epoch(1), NodeId([1; 20]), nodes)
    }

    fn plan(line: &str) -> Plan {
        let table = Table::new(commands::all());
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        Plan::of(&view(), table.resolve(&args).expect("a command"), &args)
    }

    // Slots: a 15495, b 3300, c 7365, d 11298.
    #[test]
    fn keys_of_one_owner_stay_together_and_others_are_split_where_that_is_possible() {
        assert_eq!(plan("GET a"), Plan::At(Slot::of_key(b"a")));
        assert_eq!(plan("RENAME b c"), Plan::At(Slot::of_key(b"b").min(Slot::of_key(b"c"))));
        assert_eq!(plan("RENAME a b"), Plan::CrossSlot);
        let part = |key: &[u8], args: &[usize], keys: &[usize]| Part {
            slot: Slot::of_key(key),
            args: args.to_vec(),
            keys: keys.to_vec(),
        };
        let parts = vec![part(b"a", &[0, 1, 4], &[0, 3]), part(b"b", &[0, 2, 3], &[1, 2])];
        assert_eq!(plan("MGET a b c d"), Plan::Parts(parts, Join::ByKey));
        let parts = vec![part(b"a", &[0, 1, 2], &[0]), part(b"b", &[0, 3, 4, 5, 6], &[1, 2])];
        assert_eq!(plan("MSET a 1 b 2 c 3"), Plan::Parts(parts, Join::AllSucceeded));
    }

    /// The parts as commands.
    fn parts(line: &str) -> Vec<String> {
        let table = Table::new(commands::all());
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (Plan::Parts(parts, _) | Plan::Together(parts) | Plan::InTurn(parts)) = plan(line) else {
            return Vec::new();
        };
        let words = |part: &Part| part.words(table.resolve(&args).expect("a command"), &args).join(&b' ');
        parts.iter().map(|part| String::from_utf8(words(part)).expect("text")).collect()
    }

    #[test]
    fn each_part_has_the_options_and_what_belongs_to_its_keys() {
        assert_eq!(parts("JSON.MGET a b d $"), ["JSON.MGET a d $", "JSON.MGET b $"]);
        assert_eq!(parts("MSETNX a 1 b 2"), ["MSETNX a 1", "MSETNX b 2"]);
        assert_eq!(parts("BLPOP a {a}2 b a 5"), ["BLPOP a {a}2 5", "BLPOP b 5", "BLPOP a 5"]);
        assert_eq!(parts("BLMPOP 1 2 a b LEFT"), ["BLMPOP 1 1 a LEFT", "BLMPOP 1 1 b LEFT"]);
        assert_eq!(
            parts("XREAD COUNT 2 STREAMS a b 1 $"),
            ["XREAD COUNT 2 STREAMS a 1", "XREAD COUNT 2 STREAMS b $"]
        );
        assert_eq!(plan("XREAD MAXCOUNT 2 STREAMS a b 1 $"), Plan::CrossSlot);
        assert_eq!(parts("MSET a 1 b"), ["MSET a 1 a"], "no part of a wrong command runs");
    }

    #[test]
    fn the_time_to_wait_is_found() {
        let table = Table::new(commands::all());
        let wait = |line: &str| {
            let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            wait_of(table.resolve(&args).expect("a command"), &args).map(|wait| (wait.place, wait.ms))
        };
        assert_eq!(wait("BLPOP a b 1.5"), Some((3, 1500)));
        assert_eq!(wait("BLMOVEM a b LEFT RIGHT 2 COUNT 5 BULK"), Some((5, 2000)));
        assert_eq!(wait("BZMPOP 2 1 a MIN"), Some((1, 2000)));
        assert_eq!(wait("XREADGROUP GROUP BLOCK c BLOCK 20 STREAMS a >"), Some((5, 20)));
        assert_eq!((wait("XREAD STREAMS BLOCK 0"), wait("LPOP a")), (None, None));
    }

    #[test]
    fn what_concerns_all_keys_or_scripts_goes_everywhere() {
        assert_eq!(plan("DBSIZE"), Plan::Everywhere(Join::Sum));
        assert_eq!(plan("KEYS *"), Plan::Everywhere(Join::Lists));
        assert_eq!(plan("FLUSHALL"), Plan::Everywhere(Join::AllSucceeded));
        assert_eq!(plan("SCRIPT EXISTS x"), Plan::Everywhere(Join::And));
        assert_eq!(plan("SCRIPT KILL"), Plan::Everywhere(Join::OneSucceeded));
        assert_eq!(plan("RANDOMKEY"), Plan::Everywhere(Join::Any));
        assert_eq!(plan("SCAN 0 COUNT 5"), Plan::Pages(Slot::new(0).expect("a slot")));
        assert_eq!(plan("SCAN 28385"), Plan::Pages(Slot::new(28385 % 16384).expect("a slot")));
    }
}
