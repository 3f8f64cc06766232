//! The lightest paths that visit no node twice, within limits of cost and length. They come by weight, then cost, then length.
//!
//! One path is found by Dijkstra's search. Under a limit a node keeps each way to it that no other way beats in all that counts.
//! Further paths are found by Yen's method (1971) in Lawler's form: each leaves an earlier one at some node, by another edge.

use super::{Labels, Rows, STEP_NS};
use crate::Result;
use crate::context::Context;
use crate::error::refuse;
use crate::functions::Types;
use crate::value::Value;
use crate::work::Held;
use hashbrown::HashTable;
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use storage::value::property_graph::{Direction, Entity, Link, Stored};

/// `algo.SPpaths`.
pub fn to_target(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    let (source, target) = match (option(&arguments[0], "sourceNode")?, option(&arguments[0], "targetNode")?)
    {
        (Some(&Value::Node(source)), Some(&Value::Node(target))) => (source, target),
        (Some(_), Some(_)) => refuse!("sourceNode and targetNode must be of type Node"),
        _ => refuse!("sourceNode and targetNode are required"),
    };
    let mut search = Search::new(cx, &arguments[0])?;
    if source == target {
        return Ok(());
    }
    // A path with the place of the node where it leaves an earlier one, and the edges that it must not take there.
    let (mut candidates, mut held) = (BinaryHeap::new(), cx.work.held());
    let first = search.lightest(&[source], Totals::default(), &BTreeSet::new(), target)?;
    candidates.extend(first.map(|(totals, path)| Reverse((totals, path, 0, BTreeSet::new()))));
    while let Some(Reverse((totals, path, fork, mut taken))) = candidates.pop() {
        if !search.report(rows, totals, &path)? {
            break;
        }
        let mut so_far = Totals::default();
        for at in (0..path.len() - 1).step_by(2) {
            if at >= fork {
                taken.insert(path[at + 1]);
                let taken = std::mem::take(&mut taken);
                if let Some((totals, other)) = search.lightest(&path[..=at], so_far, &taken, target)? {
                    held.add(WAY_BYTES + size_of_val(&other[..]))?;
                    candidates.push(Reverse((totals, other, at, taken)));
                }
            }
            so_far = search.add(so_far, path[at + 1])?;
        }
    }
    Ok(())
}

/// `algo.SSpaths`. A path is never lighter than its beginning, so the next one extends one that was reported.
pub fn to_anywhere(cx: &Context, arguments: &[Value], rows: Rows) -> Result<()> {
    let source = match option(&arguments[0], "sourceNode")? {
        Some(&Value::Node(source)) => source,
        Some(_) => refuse!("sourceNode must be of type Node"),
        None => refuse!("sourceNode is required"),
    };
    let mut search = Search::new(cx, &arguments[0])?;
    let mut ways = Ways::new(cx, source, Totals::default());
    while let Some((totals, way, node)) = ways.pop() {
        let path = ways.path(&[source], way);
        cx.work.spend(STEP_NS * path.len())?;
        if way > 0 && !search.report(rows, totals, &path)? {
            break;
        }
        let visited: BTreeSet<u32> = path.into_iter().step_by(2).collect();
        search.extend(node, totals, &mut |link, totals| {
            if visited.contains(&link.other) { Ok(()) } else { ways.push(way, link, totals) }
        })?;
    }
    Ok(())
}

fn option<'a>(options: &'a Value, name: &str) -> Result<Option<&'a Value>> {
    let Some(map) = options.as_map() else { return Err(Types::MAP.mismatch(options)) };
    Ok(map.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value))
}

/// Weight and cost are the bits of floats. They are not negative, so the bits have their order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Totals {
    weight: u64,
    cost: u64,
    length: i64,
}

struct Search<'g, 'w> {
    cx: Context<'g, 'w>,
    types: Labels,
    directions: &'static [Direction],
    weight_key: Option<u16>,
    cost_key: Option<u16>,
    weight_max: u64,
    cost_max: Option<f64>,
    length_max: Option<i64>,
    /// Paths that are still wanted. `None`: all that are as light as the first.
    wanted: Option<i64>,
}

impl<'g, 'w> Search<'g, 'w> {
    fn new(cx: &Context<'g, 'w>, options: &Value) -> Result<Search<'g, 'w>> {
        cx.work.spend(options.bytes())?;
        let integer = |name| match option(options, name)? {
            Some(&Value::Int(number)) => Ok(Some(number)),
            Some(_) => refuse!("{name} must be integer"),
            None => Ok(None),
        };
        let key = |name| match option(options, name)? {
            Some(Value::Text(key)) => Ok(cx.graph.keys().id(key)),
            Some(_) => refuse!("{name} must be string"),
            None => Ok(None),
        };
        let directions: &[Direction] = match option(options, "relDirection")? {
            None => &[Direction::Out],
            Some(Value::Text(way)) if way.eq_ignore_ascii_case("outgoing") => &[Direction::Out],
            Some(Value::Text(way)) if way.eq_ignore_ascii_case("incoming") => &[Direction::In],
            Some(Value::Text(way)) if way.eq_ignore_ascii_case("both") => &[Direction::Out, Direction::In],
            Some(_) => refuse!("relDirection values must be 'incoming', 'outgoing' or 'both'"),
        };
        let types = match option(options, "relTypes")? {
            Some(names) => Labels::listed(cx, Entity::Edge, names, "relTypes must be array of strings")?,
            None => Labels::all(),
        };
        let cost_max = match option(options, "maxCost")?.map(Value::as_float) {
            Some(None) => refuse!("maxCost must be numeric"),
            given => given.flatten(),
        };
        let wanted = match integer("pathCount")?.unwrap_or(1) {
            ..0 => refuse!("pathCount must be a non-negative integer"),
            0 => None,
            count => Some(count),
        };
        let (weight_key, cost_key, length_max) = (key("weightProp")?, key("costProp")?, integer("maxLen")?);
        Ok(Search {
            cx: *cx,
            types,
            directions,
            weight_key,
            cost_key,
            weight_max: u64::MAX,
            cost_max,
            length_max,
            wanted,
        })
    }

    /// Returns whether more paths are wanted.
    fn report(&mut self, rows: Rows, totals: Totals, path: &[u32]) -> Result<bool> {
        match &mut self.wanted {
            Some(count) => *count -= 1,
            None if totals.weight > self.weight_max => return Ok(false),
            None => self.weight_max = totals.weight,
        }
        let [weight, cost] = [totals.weight, totals.cost].map(|bits| Value::Float(f64::from_bits(bits)));
        Ok(rows(&[Value::Path(path.into()), weight, cost])? && self.wanted != Some(0))
    }

    /// The best path to `target` that begins with `root`, and goes on by none of the edges that are `taken`.
    fn lightest(
        &self,
        root: &[u32],
        so_far: Totals,
        taken: &BTreeSet<u32>,
        target: u32,
    ) -> Result<Option<(Totals, Vec<u32>)>> {
        self.cx.work.spend(STEP_NS * root.len())?;
        let mut ways = Ways::new(&self.cx, root[root.len() - 1], so_far);
        let mut best = Best { seed: self.cx.run.seed, table: HashTable::new() };
        // Nothing beats these, so no way returns to the root.
        root.iter().step_by(2).for_each(|&node| best.of(node).push(Totals::default()));
        let mut arrived = None;
        while let Some((totals, way, node)) = ways.pop() {
            if node == target {
                return Ok(Some((totals, ways.path(root, way))));
            }
            if way > 0 && !best.of(node).contains(&totals) {
                continue;
            }
            self.extend(node, totals, &mut |link, totals| {
                if arrived.is_some_and(|arrived| totals >= arrived)
                    || (way == 0 && taken.contains(&link.edge))
                {
                    return Ok(());
                }
                let known = best.of(link.other);
                self.cx.work.spend(STEP_NS + 4 * known.len())?;
                if known.iter().any(|known| self.beats(known, &totals)) {
                    return Ok(());
                }
                known.retain(|known| !self.beats(&totals, known));
                known.push(totals);
                if link.other == target {
                    arrived = Some(totals);
                }
                ways.push(way, link, totals)
            })?;
        }
        Ok(None)
    }

    /// Whether `a` is at least as good as `b`, however the two go on.
    fn beats(&self, a: &Totals, b: &Totals) -> bool {
        a <= b
            && (self.cost_max.is_none() || a.cost <= b.cost)
            && (self.length_max.is_none() || a.length <= b.length)
    }

    /// Visits each step from `node` that stays within the limits.
    fn extend(
        &self,
        node: u32,
        so_far: Totals,
        visit: &mut dyn FnMut(Link, Totals) -> Result<()>,
    ) -> Result<()> {
        if self.length_max.is_some_and(|max| so_far.length >= max) {
            return Ok(());
        }
        self.types.follow(&self.cx, node, self.directions, &mut |link| {
            let totals = self.add(so_far, link.edge)?;
            let is_affordable = self.cost_max.is_none_or(|max| f64::from_bits(totals.cost) <= max);
            if is_affordable && totals.weight <= self.weight_max { visit(link, totals) } else { Ok(()) }
        })
    }

    /// An edge without a number for its weight or cost counts as 1.
    fn add(&self, so_far: Totals, edge: u32) -> Result<Totals> {
        self.cx.work.spend(STEP_NS)?;
        let sum = |bits: u64, key: Option<u16>| {
            let amount = match key.and_then(|key| self.cx.graph.record(Entity::Edge, edge)?.get(key)) {
                Some(Stored::Int(amount)) => amount as f64,
                Some(Stored::Float(amount)) => amount,
                _ => 1.0,
            };
            if amount < 0.0 || amount.is_nan() {
                refuse!("Weights and costs must not be negative, but relationship {edge} has {amount}");
            }
            Ok((f64::from_bits(bits) + amount).to_bits())
        };
        let (weight, cost) = (sum(so_far.weight, self.weight_key)?, sum(so_far.cost, self.cost_key)?);
        Ok(Totals { weight, cost, length: so_far.length + 1 })
    }
}

/// For each node, the totals of the ways to it that nothing beats.
struct Best {
    seed: u64,
    table: HashTable<(u32, SmallVec<[Totals; 1]>)>,
}

impl Best {
    fn of(&mut self, node: u32) -> &mut SmallVec<[Totals; 1]> {
        let hash = |node| Value::Node(node).hash(self.seed);
        let entry = self.table.entry(hash(node), |entry| entry.0 == node, |entry| hash(entry.0));
        &mut entry.or_insert((node, SmallVec::new())).into_mut().1
    }
}

/// A tree of ways from one node. Way 0 is that node alone.
struct Ways<'w> {
    /// The way that each extends, and its last edge and node.
    steps: Vec<(usize, u32, u32)>,
    open: BinaryHeap<Reverse<(Totals, usize)>>,
    held: Held<'w>,
}

impl<'w> Ways<'w> {
    fn new(cx: &Context<'_, 'w>, start: u32, so_far: Totals) -> Ways<'w> {
        Ways { steps: vec![(0, 0, start)], open: [Reverse((so_far, 0))].into(), held: cx.work.held() }
    }

    fn push(&mut self, before: usize, link: Link, totals: Totals) -> Result<()> {
        self.held.add(WAY_BYTES)?;
        self.open.push(Reverse((totals, self.steps.len())));
        self.steps.push((before, link.edge, link.other));
        Ok(())
    }

    /// The best open way, and the node where it ends.
    fn pop(&mut self) -> Option<(Totals, usize, u32)> {
        self.open.pop().map(|Reverse((totals, way))| (totals, way, self.steps[way].2))
    }

    fn path(&self, root: &[u32], mut way: usize) -> Vec<u32> {
        let mut path = root.to_vec();
        while way > 0 {
            let (before, edge, node) = self.steps[way];
            path.extend([node, edge]);
            way = before;
        }
        path[root.len()..].reverse();
        path
    }
}

/// Its step, its place in the heap, and its totals at its node.
const WAY_BYTES: usize = 128;
