//! Copies nodes, then relationships, with their ids, and compares the copy with what was read. Both are read by ranges of node ids,
//! which the source finds without a scan.

use super::cells::{Cell, exact, name};
use super::side::Graph;
use crate::cluster::{AdminError, Result};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Hears of each batch, with its number of entities. An error ends the work.
pub type Progress<'a> = &'a mut dyn FnMut(&mut Graph, usize) -> Result<()>;

/// Nodes or relationships.
struct Kind {
    plural: &'static str,
    /// From the nodes `n` to one row for each entity `e`.
    clauses: &'static str,
    /// What the procedure `db.import.*` takes before the properties.
    head: &'static str,
}

const KINDS: [Kind; 2] = [
    Kind { plural: "nodes", clauses: "WITH n, n AS e", head: "id(n), labels(n)" },
    Kind {
        plural: "relationships",
        clauses: "WITH n MATCH (n)-[e]->(m) WITH n, e, m",
        head: "id(e), id(n), id(m), type(e)",
    },
];

/// The nodes of a range, as each side finds them quickest.
const AT_SOURCE: &str = "MATCH (n) WHERE id(n) >= $start AND id(n) < $stop";
const AT_TARGET: &str = "UNWIND range($start, $stop - 1) AS i MATCH (n) WHERE id(n) = i";

/// By the first id of each range that has entities: the sum of their hashes.
type Digests = BTreeMap<i64, u64>;

/// What was read from the source.
pub struct Copied {
    id_end: i64,
    digests: [Digests; 2],
}

pub fn copy(source: &mut Graph, target: &mut Graph, progress: Progress) -> Result<Copied> {
    let id_end = source.read("MATCH (n) WITH max(id(n)) AS last RETURN coalesce(last, -1) + 1")?.int()?;
    let mut copied = Copied { id_end, digests: Default::default() };
    for (kind, digests) in KINDS.iter().zip(&mut copied.digests) {
        *digests = read(source, AT_SOURCE, kind, id_end, &mut |_, rows| {
            target.write(&format!("CALL db.import.{}([{}])", kind.plural, rows.join(",")))?;
            progress(target, rows.len())
        })?;
    }
    Ok(copied)
}

/// Reads the copy as the source was read. Fails if an id, a label, an end or a value differs.
pub fn compare(target: &mut Graph, copied: &Copied, progress: Progress) -> Result<()> {
    for (kind, wanted) in KINDS.iter().zip(&copied.digests) {
        let found =
            read(target, AT_TARGET, kind, copied.id_end, &mut |target, rows| progress(target, rows.len()))?;
        if let Some(start) =
            wanted.keys().chain(found.keys()).find(|start| wanted.get(start) != found.get(start))
        {
            return Err(AdminError::Refused(format!(
                "The copy differs from the source in its {}, at the node ids from {start} to {}",
                kind.plural,
                start + RANGE_IDS - 1
            )));
        }
    }
    Ok(())
}

/// Gives `take` all entities in batches, each as a list in Cypher.
fn read(
    graph: &mut Graph,
    nodes: &str,
    kind: &Kind,
    id_end: i64,
    take: &mut dyn FnMut(&mut Graph, &[String]) -> Result<()>,
) -> Result<Digests> {
    let (mut size, mut depth, mut digests) = (16, 1, Digests::new());
    for start in (0..id_end).step_by(RANGE_IDS as usize) {
        let (stop, mut done, mut has_more) = (start + RANGE_IDS, 0, true);
        while has_more {
            let Kind { clauses, head, .. } = kind;
            let rows = graph.read(&format!(
                "CYPHER start={start} stop={stop} done={done} size={size} {nodes} {clauses} SKIP $done LIMIT $size \
                 WITH [{head}] AS head, properties(e) AS p RETURN collect([head, [k IN keys(p) | [k, {}]]])",
                exact("p[k]", depth)
            ))?;
            let rows = rows.list()?.iter().map(Row::of).collect::<Result<Vec<_>>>()?;
            if rows.iter().any(|row| row.is_rounded) {
                depth = deeper(depth)?;
                continue;
            }
            (done, has_more) = (done + rows.len(), rows.len() == size);
            if !rows.is_empty() {
                let sum = digests.entry(start).or_default();
                *sum = rows.iter().fold(*sum, |sum, row| sum.wrapping_add(row.hash));
                let texts: Vec<String> = rows.into_iter().map(|row| row.cypher).collect();
                take(graph, &texts)?;
                size = (texts.len() * BATCH_BYTES / texts.iter().map(String::len).sum::<usize>())
                    .clamp(1, 2 * size);
            }
        }
    }
    Ok(digests)
}

fn deeper(depth: usize) -> Result<usize> {
    if depth == DEPTH_MAX {
        return Err(AdminError::Refused(format!(
            "A float lies more than {DEPTH_MAX} lists deep, and cannot be read with all its digits"
        )));
    }
    Ok(depth + 1)
}

struct Row {
    cypher: String,
    /// It does not depend on the order of labels or properties.
    hash: u64,
    /// It has a float in a deeper list than the query has looked into.
    is_rounded: bool,
}

impl Row {
    fn of(row: &Cell) -> Result<Row> {
        let [head, pairs] = row.tuple()?;
        let entry = |pair: &Cell| {
            let [key, value] = pair.tuple()?;
            Ok((key.text()?.to_string(), value.of_exact()?))
        };
        let entries = pairs.list()?.iter().map(entry).collect::<Result<Vec<_>>>()?;
        let is_rounded = entries.iter().any(|(_, value)| value.has_rounded_float());
        let mut parts: Vec<String> =
            entries.iter().map(|(key, value)| format!("{}:{}", name(key), value.cypher())).collect();
        let cells: Vec<String> = head.list()?.iter().map(Cell::cypher).collect();
        let cypher = format!("[{},{{{}}}]", cells.join(","), parts.join(","));
        match head.list()? {
            [id, Cell::List(labels)] => parts.extend(labels.iter().chain([id]).map(Cell::cypher)),
            _ => parts.push(head.cypher()),
        }
        parts.sort_unstable();
        let mut hasher = DefaultHasher::new();
        parts.hash(&mut hasher);
        Ok(Row { cypher, hash: hasher.finish(), is_rounded })
    }
}

/// Each batch skips the earlier rows of its range, so a range should have few batches.
const RANGE_IDS: i64 = 1000;
/// Choice: the round trips no longer count, and a reply is still read in a few pieces.
const BATCH_BYTES: usize = 256 << 10;
/// Choice: more levels of lists than a reply may have.
const DEPTH_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i64, labels: [&str; 2], properties: [(&str, i64); 2]) -> Row {
        let text = |text: &str| Cell::Text(text.into());
        let head = Cell::List(vec![Cell::Int(id), Cell::List(labels.map(text).into())]);
        let pairs = properties.map(|(key, value)| Cell::List(vec![text(key), Cell::Int(value)]));
        Row::of(&Cell::List(vec![head, Cell::List(pairs.into())])).unwrap()
    }

    #[test]
    fn a_hash_tells_all_but_the_order_of_labels_and_properties() {
        let row = node(7, ["A", "B"], [("x", 1), ("y", 2)]);
        assert_eq!(row.cypher, "[7,['A','B'],{`x`:1,`y`:2}]");
        assert_eq!(row.hash, node(7, ["B", "A"], [("y", 2), ("x", 1)]).hash);
        assert_ne!(row.hash, node(8, ["A", "B"], [("x", 1), ("y", 2)]).hash);
        assert_ne!(row.hash, node(7, ["A", "C"], [("x", 1), ("y", 2)]).hash);
        assert_ne!(row.hash, node(7, ["A", "B"], [("x", 2), ("y", 1)]).hash);
    }
}
