//! A part of a graph in flat arrays, for algorithms that go over all of it.

use super::{Labels, Rows, STEP_NS};
use crate::Result;
use crate::context::Context;
use crate::value::Value;
use crate::work::{Held, Work};
use storage::value::property_graph::{Direction, Entity};

/// A node is known by its place in `ids`. Parallel edges count once, as in FalkorDB.
pub struct Subgraph<'w> {
    /// Ascending.
    pub ids: Vec<u32>,
    /// Where the neighbours of each node begin, and where the last ones end.
    starts: Vec<usize>,
    neighbours: Vec<u32>,
    work: &'w Work<'w>,
    _held: Held<'w>,
}

/// For a node: what is kept here, and two numbers of the algorithm.
const NODE_BYTES: usize = 32;
const LEFT_OUT: u32 = u32::MAX;

impl<'w> Subgraph<'w> {
    pub fn new(
        cx: &Context<'_, 'w>,
        labels: &Labels,
        types: &Labels,
        directions: &[Direction],
    ) -> Result<Subgraph<'w>> {
        let (mut held, mut ids) = (cx.work.held(), Vec::new());
        for id in labels.0.iter().flat_map(|&label| cx.graph.ids(Entity::Node, label)) {
            cx.work.spend(STEP_NS)?;
            held.add(NODE_BYTES)?;
            ids.push(id);
        }
        // The ids of each label ascend, so this only merges them.
        ids.sort();
        ids.dedup();
        let places = places_by_id(&ids, &mut held)?;
        let place_of = |id: u32| match places.get(id as usize) {
            Some(&place) => (place != LEFT_OUT).then_some(place),
            None => ids.binary_search(&id).ok().map(|place| place as u32),
        };
        let (mut starts, mut neighbours, mut own) = (vec![0], Vec::new(), Vec::new());
        for &id in &ids {
            types.follow(cx, id, directions, &mut |link| match place_of(link.other) {
                None => Ok(()),
                Some(place) => held.add(size_of::<u32>()).map(|()| own.push(place)),
            })?;
            own.sort_unstable();
            own.dedup();
            neighbours.append(&mut own);
            starts.push(neighbours.len());
        }
        Ok(Subgraph { ids, starts, neighbours, work: cx.work, _held: held })
    }

    pub fn edges(&self) -> usize {
        self.neighbours.len()
    }

    /// Spends the work of looking at each.
    pub fn neighbours(&self, node: usize) -> Result<&[u32]> {
        let neighbours = &self.neighbours[self.starts[node]..self.starts[node + 1]];
        self.work.spend(5 * (1 + neighbours.len())).map(|()| neighbours)
    }

    /// A row for each node, with its results.
    pub fn report<const N: usize>(&self, rows: Rows, results: &dyn Fn(usize) -> [Value; N]) -> Result<()> {
        let mut row = Vec::new();
        for (node, &id) in self.ids.iter().enumerate() {
            self.work.spend(STEP_NS)?;
            row.clear();
            row.push(Value::Node(id));
            row.extend(results(node));
            if !rows(&row)? {
                break;
            }
        }
        Ok(())
    }
}

/// For the low ids. The table is at most as large as the rest of the subgraph, however high the ids are.
fn places_by_id(ids: &[u32], held: &mut Held) -> Result<Vec<u32>> {
    let len = ids.last().map_or(0, |&id| id as usize + 1).min(ids.len() * NODE_BYTES / size_of::<u32>());
    held.add(size_of::<u32>() * len)?;
    let mut places = vec![LEFT_OUT; len];
    for (place, &id) in ids.iter().enumerate().take_while(|(_, id)| (**id as usize) < len) {
        places[id as usize] = place as u32;
    }
    Ok(places)
}
