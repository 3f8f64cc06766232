//! Answers the planner's questions about the graph. A move is tried on a sample of rows: its results are counted, and only some are
//! made. These are spaced evenly, so the same graph gives the same plan.

use super::seeks::Lookup;
use super::{Reader, Row, ended, tried};
use crate::Result;
use crate::check::program::{Expr, Matching, Name, Op, Place};
use crate::plan::moves::{Hop, Method, Move, Scan, Seek};
use crate::plan::{self, Sample, Trial};
use crate::value::Value;
use smallvec::SmallVec;
use std::cell::RefCell;
use std::f64::consts::GOLDEN_RATIO;
use std::ops::Range;
use std::rc::Rc;
use storage::value::property_graph::{Entity, RangeIndex};

pub struct Facts<'a, 'g, 'q> {
    reader: &'a Reader<'g, 'q>,
    matching: &'q Matching,
    /// Trials write to the places that it has not bound yet.
    row: RefCell<&'a mut Row>,
    /// What seeks have found for it.
    counts: RefCell<SmallVec<[(Seek<'q>, Option<f64>); 2]>>,
}

/// A result of a move.
#[derive(Clone, Copy)]
struct Draw {
    /// The number of its row in the sample.
    row: usize,
    /// The entity of a scan, or the edge of a hop with its ends.
    id: u32,
    from: u32,
    to: u32,
    /// For how many results it stands, of one row that comes in.
    weight: f64,
}

/// What the checks behind a move make of its draws.
struct Checked {
    passing: Vec<Draw>,
    /// A guess at the share that passes the conditions which are not tried.
    untried_share: f64,
    /// For one draw.
    check_ns: f64,
}

/// What a scan finds for a row.
enum Pool<'g> {
    /// Some of so many.
    Members(Vec<u32>, u64),
    /// Ranks in an index, or ids.
    Ranges(Vec<(Option<&'g RangeIndex>, Range<u64>)>),
}

impl<'q> plan::Facts<'q> for Facts<'_, '_, 'q> {
    fn count(&self, entity: Entity, label: Option<Name>) -> u64 {
        self.reader.count(entity, label)
    }
    fn has_index(&self, entity: Entity, label: Name, key: Name) -> bool {
        self.reader.range_index(entity, (label, key)).is_some()
    }
    fn has_table(&self, scan: &Scan) -> bool {
        self.reader.has_join_entries(self.matching, scan)
    }
    fn repeats(&self, entity: Entity, index: (Name, Name)) -> Result<u64> {
        self.spend(600 * LOOKUPS)?;
        Ok(self.reader.range_index(entity, index).map_or(0, |index| index.repeats(LOOKUPS as u64)))
    }

    fn found(&self, entity: Entity, seek: &Seek<'q>, sample: Option<&Sample>) -> Result<Option<f64>> {
        let count = |row: &mut Row| {
            let sought = self.reader.sought(entity, seek, row)?;
            sought.map(|sought| self.reader.count_found(&sought).map(|count| count as f64)).transpose()
        };
        if sample.is_some() {
            return self.mean(sample, LOOKUPS, count);
        }
        if let Some((_, count)) = self.counts.borrow().iter().find(|(known, _)| is_same(known, seek)) {
            return Ok(*count);
        }
        let count = self.mean(None, 1, count)?;
        self.counts.borrow_mut().push((seek.clone(), count));
        Ok(count)
    }

    fn degree(&self, hop: &Hop<'q>, sample: Option<&Sample>) -> Result<Option<f64>> {
        self.mean(sample, DRAWS, |row| match row[hop.from] {
            Value::Node(node) => Ok(Some(self.reader.degree(hop, node, hop.direction)? as f64)),
            _ => Ok(None),
        })
    }

    fn sample(&self) -> Sample {
        Sample { rows: vec![(self.row.borrow()[self.matching.places.clone()].to_vec(), 1.0)], is_whole: true }
    }

    /// If few results pass the checks, it draws more.
    fn trial(&self, moves: &[Move<'q>], sample: &Sample, draws_max: usize) -> Result<Option<Trial>> {
        // A draw of a scan costs little, and all later figures depend on it.
        let draws_min = if matches!(moves[0], Move::Scan(_)) { 4 * DRAWS } else { 0 };
        let (mut count, draws_max) = (DRAWS, draws_max.clamp(draws_min, DRAWS_MAX));
        loop {
            let (draws, found, is_whole) = match &moves[0] {
                Move::Scan(scan) => self.scanned(scan, sample, count)?,
                Move::Hop(hop) if hop.edge.length.is_none() => self.crossed(hop, sample, count)?,
                Move::Hop(hop) if hop.walks() => self.walked(hop, sample, count)?,
                _ => return Ok(None),
            };
            if matches!(&moves[0], Move::Hop(hop) if hop.walks() && hop.is_into) {
                return Ok(Some(Trial { found, share: 1.0, check_ns: 0.0, sample: Some(sample.clone()) }));
            }
            if draws.is_empty() {
                return Ok(None);
            }
            let Checked { passing, untried_share, check_ns } = self.passing(moves, sample, &draws)?;
            if passing.len() < PASSING_MIN && !is_whole && draws_max >= 2 * count {
                count = draws_max;
                continue;
            }
            let unseen = 0.2 / draws.len() as f64;
            if passing.is_empty() && matches!(moves[0], Move::Scan(_)) && !is_whole {
                // The scan looks for something: between one entity and those that a draw stands for. They may be any.
                let share = (unseen / found.max(1.0)).sqrt().min(unseen) * untried_share;
                return Ok(Some(Trial { found, share, check_ns, sample: None }));
            }
            // Where none passes, the others stand in for the few that may.
            let (share, kept) = match passing.is_empty() {
                true => (unseen, &draws),
                false if is_whole => (weight_of(&passing) / weight_of(&draws), &passing),
                // One that passes is most often luck.
                false => {
                    (weight_of(&passing) / weight_of(&draws) * (1.0 - 0.6 / passing.len() as f64), &passing)
                }
            };
            let is_whole = is_whole && sample.is_whole && kept.len() <= DRAWS;
            let rows = self.rows_of(&moves[0], sample, kept)?;
            return Ok(Some(Trial {
                found,
                share: share * untried_share,
                check_ns,
                sample: Some(Sample { rows, is_whole }),
            }));
        }
    }

    fn spend(&self, ns: usize) -> Result<()> {
        self.reader.spend(ns)
    }
    fn spent_ns(&self) -> usize {
        self.reader.cx.work.spent_ns()
    }
}

/// Some results of a move, the number of all, and whether none is left out.
type Drawn = (Vec<Draw>, f64, bool);

impl<'a, 'g, 'q> Facts<'a, 'g, 'q> {
    pub fn new(reader: &'a Reader<'g, 'q>, matching: &'q Matching, row: &'a mut Row) -> Self {
        Facts { reader, matching, row: RefCell::new(row), counts: RefCell::default() }
    }

    fn load(&self, values: &[Value], row: &mut Row) -> Result<()> {
        row[self.matching.places.clone()].clone_from_slice(values);
        self.reader.spend(5 * values.len())
    }

    /// Over at most so many rows. `None` if one gives that.
    fn mean(
        &self,
        sample: Option<&Sample>,
        rows_max: usize,
        measure: impl Fn(&mut Row) -> Result<Option<f64>>,
    ) -> Result<Option<f64>> {
        let row = &mut **self.row.borrow_mut();
        let Some(sample) = sample else { return measure(row) };
        let mut mean = 0.0;
        for (at, _, weight) in spaced(sample.rows.iter().map(|(_, weight)| (*weight, 1)), rows_max).0 {
            self.load(&sample.rows[at].0, row)?;
            let Some(figure) = measure(row)? else { return Ok(None) };
            mean += weight * figure;
        }
        Ok(Some(mean))
    }

    fn scanned(&self, scan: &Scan<'q>, sample: &Sample, count: usize) -> Result<Drawn> {
        let mut operands = scan.seeks.iter().flatten().flat_map(|test| test.wanted.operands()).flatten();
        let differs =
            operands.any(|operand| operand.reads(&mut |place| self.matching.places.contains(&place)));
        let all = sample.rows.iter().map(|(_, weight)| (*weight, 1));
        let (rows, has_all_rows) = spaced(all, if differs { LOOKUPS } else { DRAWS });
        let (mut pools, mut members) = (Vec::<Rc<Pool>>::new(), None);
        for &(at, ..) in &rows {
            let pool = match pools.last().filter(|_| !differs) {
                Some(pool) => Some(pool.clone()),
                None => self.sought_pool(scan, &sample.rows[at].0)?.map(Rc::new),
            };
            if pool.is_none() && members.is_none() {
                members = Some(Rc::new(self.member_pool(scan)?));
            }
            pools.extend(pool.or_else(|| members.clone()));
        }
        let (picks, is_whole) = spaced(rows.iter().zip(&pools).map(|(row, pool)| (row.2, pool.len())), count);
        self.reader.spend(40 * picks.len())?;
        let draw = |&(at, nth, weight): &(usize, u64, f64)| {
            Some(Draw { row: rows[at].0, id: pools[at].nth(nth)?, from: 0, to: 0, weight })
        };
        let draws: Vec<Draw> = picks.iter().filter_map(draw).collect();
        let found = weight_of(&draws);
        Ok((draws, found, is_whole && has_all_rows))
    }

    fn sought_pool(&self, scan: &Scan<'q>, values: &[Value]) -> Result<Option<Pool<'g>>> {
        let (row, mut ranges) = (&mut **self.row.borrow_mut(), Vec::new());
        self.load(values, row)?;
        let Some(sought) = self.reader.best_seek(scan, row)? else { return Ok(None) };
        let mut held = self.reader.cx.work.held();
        ended(self.reader.lookups(&sought, &mut |lookup| {
            ranges.push((
                if let Lookup::Index(index, _) = lookup { Some(index) } else { None },
                lookup.ranks(),
            ));
            Ok(held.add(2 * size_of_val(&ranges[0]))?)
        }))?;
        Ok(Some(Pool::Ranges(ranges)))
    }

    /// All members if they are few, else short runs of them from all over the ids.
    fn member_pool(&self, scan: &Scan) -> Result<Pool<'g>> {
        let (graph, count, mut ids) = (self.reader.cx.graph, self.reader.count_members(scan), Vec::new());
        let (runs, run_len) = if count <= POOL_MAX { (1, POOL_MAX) } else { (64, POOL_MAX / 128) };
        ended(self.reader.each_label(scan.labels, |label| {
            let start = graph.ids(scan.entity, label).next().unwrap_or(0);
            let (width, mut next) = (u64::from(graph.id_end(scan.entity) - start), start);
            for run in 0..runs {
                let first = next.max(start + (width * run / runs) as u32);
                ids.extend(
                    graph
                        .ids_from(scan.entity, label, first)
                        .take(run_len as usize)
                        .inspect(|id| next = id + 1),
                );
            }
            Ok(self.reader.spend(30 * runs as usize + count.min(runs * run_len) as usize)?)
        }))?;
        Ok(Pool::Members(ids, count))
    }

    fn crossed(&self, hop: &Hop<'q>, sample: &Sample, count: usize) -> Result<Drawn> {
        let starts = self.starts(hop, sample);
        if hop.walks() {
            return self.stepped(hop, &starts, count);
        }
        let (row, mut draws) = (&mut **self.row.borrow_mut(), Vec::new());
        for (at, (values, weight)) in sample.rows.iter().enumerate() {
            self.load(values, row)?;
            let mut add = |row: &mut Row| {
                let [id, from, to] =
                    [hop.edge.place, hop.from, hop.to].map(|place| super::matching::bound_id(&row[place]));
                draws.push(Draw { row: at, id, from, to, weight: *weight });
                if draws.len() < DRAWS_MAX { Ok(()) } else { Err(super::Halt::Enough) }
            };
            let is = |place: Place, entity| row[place].as_entity().is_some_and(|(found, _)| found == entity);
            let has_end = !hop.is_into || hop.from == hop.to || is(hop.to, Entity::Node);
            let has_start = is(hop.from, Entity::Node);
            match hop.method {
                Method::Ends { is_from_bound }
                    if is(hop.edge.place, Entity::Edge) && has_end && (has_start || !is_from_bound) =>
                {
                    ended(self.reader.ends(hop, is_from_bound, row, &mut add))?
                }
                Method::Expand if has_start && has_end => ended(self.reader.expand(hop, row, &mut add))?,
                _ => {}
            }
        }
        let found = weight_of(&draws);
        Ok((draws, found, true))
    }

    /// Paths without an edge.
    fn starts(&self, hop: &Hop, sample: &Sample) -> Vec<Draw> {
        let row = self.row.borrow();
        let start = |(at, (values, weight)): (usize, &(Vec<Value>, f64))| {
            let own = hop.from.checked_sub(self.matching.places.start).map(|place| &values[place]);
            let &Value::Node(node) = own.unwrap_or(&row[hop.from]) else { return None };
            Some(Draw { row: at, id: u32::MAX, from: node, to: node, weight: *weight })
        };
        sample.rows.iter().enumerate().filter_map(start).collect()
    }

    /// Makes paths one edge longer.
    fn stepped(&self, hop: &Hop, paths: &[Draw], count: usize) -> Result<Drawn> {
        let degree = |path: &Draw| Ok((path.weight, self.reader.degree(hop, path.to, hop.direction)?));
        let (picks, is_whole) =
            spaced(paths.iter().map(degree).collect::<Result<Vec<_>>>()?.into_iter(), count);
        let mut draws = Vec::new();
        for (at, nth, weight) in picks {
            let link = self.reader.nth_link(hop, paths[at].to, nth)?.filter(|link| link.edge != paths[at].id);
            draws.extend(link.map(|link| Draw { id: link.edge, to: link.other, weight, ..paths[at] }));
        }
        let found = weight_of(&draws);
        Ok((draws, found, is_whole))
    }

    /// Knuth's estimate of the size of a tree of paths, with many paths at once.
    fn walked(&self, hop: &Hop, sample: &Sample, count: usize) -> Result<Drawn> {
        let (length, mut paths) = (hop.length(), self.starts(hop, sample));
        let (depth_max, mut ends) = (length.max.min(DEPTH_MAX), Vec::new());
        let (mut found, mut growth, mut is_whole) = (0.0, 1.0, true);
        ends.extend(paths.iter().filter(|_| length.min == 0));
        for depth in 1..=depth_max {
            let (longer, weight, has_all) = self.stepped(hop, &paths, DRAWS.max(count / depth_max))?;
            (growth, found, is_whole) =
                (weight / weight_of(&paths).max(1e-9), found + weight, is_whole && has_all);
            paths = longer;
            ends.extend(paths.iter().filter(|_| depth >= length.min.min(depth_max)));
        }
        // Paths that have come so far are taken to go on as they did.
        let further = (length.max - depth_max).min(2 * DEPTH_MAX);
        found += weight_of(&paths) * further as f64 * growth.min(10.0).powi(further as i32);
        let (picks, has_all) = spaced(ends.iter().map(|end: &Draw| (end.weight, 1)), count);
        let draws = picks.into_iter().map(|(at, _, weight)| Draw { weight, ..ends[at] }).collect();
        Ok((draws, found, is_whole && has_all))
    }

    fn bind(&self, next: &Move, sample: &Sample, draw: &Draw, row: &mut Row) -> Result<()> {
        self.load(&sample.rows[draw.row].0, row)?;
        match next {
            Move::Scan(scan) => row[scan.place].set_entity(scan.entity, draw.id),
            Move::Hop(hop) => {
                if hop.edge.length.is_none() {
                    row[hop.edge.place].set_entity(Entity::Edge, draw.id);
                }
                row[hop.from].set_entity(Entity::Node, draw.from);
                row[hop.to].set_entity(Entity::Node, draw.to);
            }
            _ => unreachable!("only scans and hops are tried"),
        }
        Ok(())
    }

    fn passing(&self, moves: &[Move<'q>], sample: &Sample, draws: &[Draw]) -> Result<Checked> {
        let checks = moves[1..].iter().filter(|next| !matches!(next, Move::Path(..)));
        let (checks, untried): (Vec<_>, Vec<_>) =
            checks.partition(|next| !matches!(next, Move::Filter(condition) if !self.can_try(condition)));
        let (row, mut passing, mut spent_ns) = (&mut **self.row.borrow_mut(), Vec::new(), 0);
        for draw in draws {
            self.bind(&moves[0], sample, draw, row)?;
            if let Move::Scan(scan) = &moves[0]
                && let Some(record) =
                    self.reader.cx.graph.record(scan.entity, draw.id).filter(|_| scan.seeks.is_empty())
                && self
                    .reader
                    .spend(30)
                    .and_then(|()| self.reader.rejections(scan, &moves[1..], true, row))?
                    .iter()
                    .any(|own| own.rejects(record))
            {
                continue;
            }
            let before_ns = self.reader.cx.work.spent_ns();
            let mut results = checks.iter().map(|check| tried(self.reader.check(check, row)));
            if results.find(|result| !matches!(result, Ok(None | Some(true)))).transpose()?.is_none() {
                passing.push(*draw);
            }
            spent_ns += self.reader.cx.work.spent_ns() - before_ns;
        }
        let (untried_share, check_ns) =
            (0.5f64.powi(untried.len().min(8) as i32), spent_ns as f64 / draws.len() as f64);
        Ok(Checked { passing, untried_share, check_ns })
    }

    /// A sample has no paths, and a subquery may cost anything.
    fn can_try(&self, condition: &Expr) -> bool {
        fn has_subquery(expr: &Expr) -> bool {
            matches!(expr.op, Op::Subquery(_)) || (!expr.is_constant && expr.args.iter().any(has_subquery))
        }
        let is_path = &mut |place| {
            self.matching.paths.iter().any(|path| path.place == place)
                || self.matching.edges.iter().any(|edge| edge.place == place && edge.length.is_some())
        };
        !has_subquery(condition) && !condition.reads(is_path)
    }

    fn rows_of(&self, next: &Move, sample: &Sample, draws: &[Draw]) -> Result<Vec<(Vec<Value>, f64)>> {
        let (row, all) = (&mut **self.row.borrow_mut(), weight_of(draws));
        let picks = spaced(draws.iter().map(|draw| (draw.weight / all, 1)), DRAWS).0;
        let rows = picks.into_iter().map(|(at, _, weight)| {
            self.bind(next, sample, &draws[at], row)?;
            Ok((row[self.matching.places.clone()].to_vec(), weight))
        });
        rows.collect()
    }
}

impl Pool<'_> {
    fn len(&self) -> u64 {
        match self {
            Pool::Members(_, count) => *count,
            Pool::Ranges(ranges) => ranges.iter().map(|(_, ranks)| ranks.end - ranks.start).sum(),
        }
    }
    fn nth(&self, mut nth: u64) -> Option<u32> {
        let ranges = match self {
            Pool::Members(ids, count) => return ids.get((nth * ids.len() as u64 / count) as usize).copied(),
            Pool::Ranges(ranges) => ranges,
        };
        for (index, ranks) in ranges {
            match nth.checked_sub(ranks.end - ranks.start) {
                Some(rest) => nth = rest,
                None => {
                    return Some(
                        index.map_or((ranks.start + nth) as u32, |index| index.id_at(ranks.start + nth)),
                    );
                }
            }
        }
        None
    }
}

/// Picks about `count` items of some groups. A group is the weight of each of its items, and their number. A pick is the number
/// of its group, its number in that, and the weight for which it stands. `true`: all items were picked.
fn spaced(groups: impl Iterator<Item = (f64, u64)> + Clone, count: usize) -> (Vec<(usize, u64, f64)>, bool) {
    if groups.clone().map(|(_, len)| len).sum::<u64>() <= count as u64 {
        let all =
            groups.enumerate().flat_map(|(at, (weight, len))| (0..len).map(move |nth| (at, nth, weight)));
        return (all.collect(), true);
    }
    let step = groups.clone().map(|(weight, len)| weight * len as f64).sum::<f64>() / count as f64;
    // Each step has its pick at another place, so that data with a period do not deceive.
    let mut places =
        (0..count).map(|at| (at as f64 + ((at + 1) as f64 * GOLDEN_RATIO).fract()) * step).peekable();
    let (mut picks, mut start) = (Vec::with_capacity(count), 0.0);
    for (at, (weight, len)) in groups.enumerate().filter(|(_, (_, len))| *len > 0) {
        let end = start + weight * len as f64;
        while let Some(place) = places.next_if(|place| *place < end) {
            picks.push((at, (((place - start) / weight) as u64).min(len - 1), step));
        }
        start = end;
    }
    (picks, false)
}

fn weight_of(draws: &[Draw]) -> f64 {
    draws.iter().map(|draw| draw.weight).sum()
}

fn is_same(a: &Seek, b: &Seek) -> bool {
    let address = |operand: Option<&Expr>| operand.map(std::ptr::from_ref);
    let identity = |test: &plan::moves::Test| {
        (test.index, test.wanted.operands().map(address), test.via.map(|via| (via.edge.place, via.from)))
    };
    a.iter().map(identity).eq(b.iter().map(identity))
}

/// Choice: the rows of a sample. A trial then costs a few microseconds.
const DRAWS: usize = 24;
const DRAWS_MAX: usize = 384;
const PASSING_MIN: usize = 4;
/// Of these rows, so many look into an index.
const LOOKUPS: usize = 6;
const POOL_MAX: u64 = 2048;
/// Edges of a path that is tried.
const DEPTH_MAX: usize = 8;
