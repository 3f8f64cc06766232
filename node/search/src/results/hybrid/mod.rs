//! FT.HYBRID of Redis 8.4: a search by text and one by a vector see the same instant, and the best of both become one ranking. Its rows
//! then go through the steps of FT.AGGREGATE.
//!
//! Ranks are given when the [`Candidate`]s of all nodes are together, so a cluster fuses as one node does.

mod parse;

use crate::error::{Error, Result, shown};
use crate::index::Index;
use crate::matching::documents::Documents;
use crate::matching::matches::Matches;
use crate::matching::query_work::QueryWork;
use crate::matching::ranking::{Order, Ranked, Ranking};
use crate::query::{Nearest, Node, NodeKind, Query};
use crate::results::aggregate::Aggregate;
use crate::results::parts::Slots;
use crate::results::rows::{Item, Prepared, Rows, Run};
use crate::results::search::reply_fields;
use crate::schema::{Kind, Schema};
use crate::value::Value;
use crate::value::vectors::Metric;
use proto::resp::Reply;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct Hybrid {
    text: Vec<u8>,
    /// The query that limits the search by vector.
    filter: Vec<u8>,
    nearest: Nearest,
    /// RANGE, which takes the place of the count.
    radius: Option<f64>,
    fusion: Fusion,
    /// Results of each search that count.
    window: usize,
    /// Values that each row begins with.
    yielded: Vec<Yielded>,
    /// The steps, and the options of both queries.
    aggregate: Aggregate,
}

#[derive(Clone, Copy, Debug)]
enum Fusion {
    /// Reciprocal rank fusion (Cormack et al. 2009), with the constant that is added to ranks.
    Ranks(f64),
    /// The weights of the two scores.
    Linear([f64; 2]),
}

#[derive(Clone, Debug)]
struct Yielded {
    name: Vec<u8>,
    what: Yield,
    /// Steps may use it, but the reply leaves it out.
    is_hidden: bool,
}

#[derive(Clone, Copy, Debug)]
enum Yield {
    Key,
    /// Of the search by [`TEXT`] or by [`VECTOR`].
    Score(usize),
    Fused,
}

const TEXT: usize = 0;
const VECTOR: usize = 1;

/// A document that one of the searches has found.
pub struct Candidate {
    pub(crate) key: Vec<u8>,
    /// In each search; the higher, the better.
    pub(crate) scores: [Option<f64>; 2],
    pub(crate) item: Item,
}

impl Hybrid {
    /// 0: none.
    pub fn timeout_ms(&self) -> u64 {
        self.aggregate.timeout_ms()
    }

    /// Runs both searches. `slots`: those that this node answers for, in a cluster.
    pub fn find(
        &self,
        index: &Index,
        slots: Option<&Slots>,
        now_ms: i64,
        documents: &mut dyn Documents,
    ) -> Result<Vec<Candidate>> {
        let (generation, work) = (index.current(), QueryWork::new(documents));
        let (table, metric) = (generation.table(), self.metric(&generation.schema)?);
        let (mut found, mut bytes) = (BTreeMap::new(), 0);
        for (search, query) in self.queries(index, &generation.schema)?.into_iter().enumerate() {
            let options = self.aggregate.options.clone();
            let mut matches = Matches::new(generation.clone(), table.clone(), query, options, now_ms, &work)?;
            slots.into_iter().for_each(|slots| matches.set_slots(slots.clone()));
            let prepared = self.prepare(&matches)?;
            let order = if search == TEXT { Order::Score } else { Order::Distance };
            for Ranked { hit, .. } in Ranking::new(order, self.counted(search)).run(&mut matches, &work)?.1 {
                let candidate = match found.entry(hit.document) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(free) => {
                        let Some(item) = prepared.item(&matches, &hit, &work)? else { continue };
                        bytes += item.bytes();
                        work.check_memory(bytes)?;
                        free.insert(Candidate {
                            key: table.key(hit.document).to_vec(),
                            scores: [None; 2],
                            item,
                        })
                    }
                };
                candidate.scores[search] =
                    Some(if search == TEXT { hit.score } else { similarity(metric, hit.distance()) });
            }
        }
        Ok(found.into_values().collect())
    }

    /// Results of a search that count.
    fn counted(&self, search: usize) -> usize {
        if search == VECTOR && self.radius.is_none() {
            self.window.min(self.nearest.count)
        } else {
            self.window
        }
    }

    fn metric(&self, schema: &Schema) -> Result<Metric> {
        let name = shown(&self.nearest.field);
        match schema.field(&self.nearest.field).map(|field| &field.kind) {
            Some(Kind::Vector(kind)) => Ok(kind.metric),
            Some(_) => Err(Error::new(format!("Expected a VECTOR field `{name}`"))),
            None => Err(Error::new(format!("Unknown field `{name}`"))),
        }
    }

    fn queries(&self, index: &Index, schema: &Schema) -> Result<[Query; 2]> {
        let query = |text: &[u8], of: &str| {
            let query = self.aggregate.options.query(index, schema, text, &QueryWork::default().limited())?;
            match query.nearest.is_some() || has_vector(&query.root) {
                true => Err(Error::new(format!("Vector expressions are not allowed in FT.HYBRID {of}"))),
                false => Ok(query),
            }
        };
        let (by_text, mut by_vector) = (query(&self.text, "SEARCH")?, query(&self.filter, "VSIM FILTER")?);
        match (self.radius, self.nearest.clone()) {
            (None, nearest) => by_vector.nearest = Some(nearest),
            (Some(distance), Nearest { field, vector, .. }) => {
                let range = Node::new(NodeKind::WithinDistance { field, distance, vector });
                by_vector.root = Node::new(NodeKind::And(vec![range, by_vector.root]));
            }
        }
        Ok([by_text, by_vector])
    }

    fn prepare(&self, matches: &Matches) -> Result<Prepared> {
        let names: Vec<Vec<u8>> = self.yielded.iter().map(|yielded| yielded.name.clone()).collect();
        self.aggregate.prepare(matches, &names)
    }

    /// Ranks the candidates, and takes them through the steps. Equal ones keep their order.
    pub fn fuse(
        &self,
        index: &Index,
        mut candidates: Vec<Candidate>,
        documents: Option<&mut dyn Documents>,
    ) -> Result<Rows> {
        let mut ranked: Vec<(f64, Candidate)> =
            self.scores(&mut candidates).into_iter().zip(candidates).collect();
        ranked.retain(|(_, candidate)| candidate.scores != [None; 2]);
        ranked.sort_by(|a, b| b.0.total_cmp(&a.0));
        let items = ranked.into_iter().map(|(fused, Candidate { key, scores, mut item })| {
            for (name, yielded) in self.yielded.iter().enumerate() {
                match yielded.what {
                    Yield::Key => item.set(name, Value::text(&key[..])),
                    Yield::Fused => item.set(name, Value::Number(fused)),
                    Yield::Score(search) => {
                        scores[search].into_iter().for_each(|of| item.set(name, Value::Number(of)))
                    }
                }
            }
            item
        });
        let (prepared, work) = (
            self.prepare(&self.aggregate.outline(index)?)?,
            documents.map(QueryWork::new).unwrap_or_default(),
        );
        let (mut run, count) = (Run::new(&prepared, &work), items.len());
        let mut rows = prepared.rows(run.go(items.collect(), 0)?);
        for hidden in self.yielded.iter().filter(|yielded| yielded.is_hidden) {
            rows.iter_mut().for_each(|row| row.retain(|(name, _)| *name != hidden.name));
        }
        Ok(Rows { total: if run.barrier(0) < prepared.steps.len() { run.total } else { count }, rows })
    }

    /// The fused score of each candidate. It loses its score in a search where it is not among those that count.
    fn scores(&self, candidates: &mut [Candidate]) -> Vec<f64> {
        let mut fused = vec![0.0; candidates.len()];
        for search in [TEXT, VECTOR] {
            let scores = candidates
                .iter_mut()
                .enumerate()
                .filter_map(|(at, of)| Some((at, of.scores[search].take()?)));
            let mut scores: Vec<(usize, f64)> = scores.collect();
            scores.sort_by(|a, b| b.1.total_cmp(&a.1));
            for (rank, (at, score)) in (1..=self.counted(search)).zip(scores) {
                candidates[at].scores[search] = Some(score);
                fused[at] += match self.fusion {
                    Fusion::Ranks(constant) => 1.0 / (constant + rank as f64),
                    Fusion::Linear(weights) => weights[search] * score,
                };
            }
        }
        fused
    }

    pub fn reply(rows: &Rows, took: Duration, out: &mut Reply) {
        out.fields(|f| {
            f.int("total_results", rows.total as i64);
            f.list("results", &rows.rows, |out, row| {
                out.map(row.len());
                reply_fields(row, out);
            });
            f.field("warnings").array(0);
            f.double("execution_time", took.as_nanos() as f64 / 1e6);
        });
    }
}

/// From 0 for the farthest vectors to 1 for the same, where they have the length 1.
fn similarity(metric: Metric, distance: f32) -> f64 {
    match metric {
        Metric::L2 => 1.0 / (1.0 + f64::from(distance)),
        Metric::Cosine | Metric::InnerProduct => 1.0 - f64::from(distance) / 2.0,
    }
}

fn has_vector(node: &Node) -> bool {
    match &node.kind {
        NodeKind::And(nodes) | NodeKind::Or(nodes) => nodes.iter().any(has_vector),
        NodeKind::Not(node) | NodeKind::Maybe(node) => has_vector(node),
        kind => matches!(kind, NodeKind::WithinDistance { .. }),
    }
}
