//! Copies nodes, then relationships. Both are read by ranges of node ids, which the source finds without a scan.

use super::cells::{Cell, name, unexpected};
use super::side::Graph;
use crate::cluster::{AdminError, Result};
use std::collections::{BTreeMap, HashMap};

/// Hears of each batch, with its number of entities. An error ends the copy.
pub type Progress<'a> = &'a mut dyn FnMut(&mut Graph, usize) -> Result<()>;

pub fn copy(source: &mut Graph, target: &mut Graph, progress: Progress) -> Result<()> {
    let id_end = source.read("MATCH (n) WITH max(id(n)) AS last RETURN coalesce(last, -1) + 1")?.int()?;
    let mut new_ids = HashMap::new();
    read(source, id_end, "WITH n", "id(n), labels(n), properties(n)", &mut |rows| {
        let bytes = write_nodes(target, rows, &mut new_ids)?;
        progress(target, rows.len()).map(|()| bytes)
    })?;
    let edges = "WITH n MATCH (n)-[e]->(m) WITH n, e, m";
    read(source, id_end, edges, "id(n), id(m), type(e), properties(e)", &mut |rows| {
        let bytes = write_edges(target, rows, &new_ids)?;
        progress(target, rows.len()).map(|()| bytes)
    })
}

/// Gives `write` the rows of all nodes `n`, in batches. It returns their bytes, which set the size of the next batch.
fn read(
    source: &mut Graph,
    id_end: i64,
    clauses: &str,
    row: &str,
    write: &mut dyn FnMut(&[Cell]) -> Result<usize>,
) -> Result<()> {
    let text = format!(
        "MATCH (n) WHERE id(n) >= $start AND id(n) < $stop {clauses} SKIP $done LIMIT $size RETURN collect([{row}])"
    );
    let mut size = 16;
    for start in (0..id_end).step_by(RANGE_IDS as usize) {
        let (stop, mut done, mut has_more) = (start + RANGE_IDS, 0, true);
        while has_more {
            let rows =
                source.read(&format!("CYPHER start={start} stop={stop} done={done} size={size} {text}"))?;
            let rows = rows.list()?;
            (done, has_more) = (done + rows.len(), rows.len() == size);
            if !rows.is_empty() {
                size = (rows.len() * BATCH_BYTES / write(rows)?).clamp(1, 2 * size);
            }
        }
    }
    Ok(())
}

fn write_nodes(target: &mut Graph, rows: &[Cell], new_ids: &mut HashMap<i64, i64>) -> Result<usize> {
    let mut by_labels = BTreeMap::<String, (Vec<i64>, Vec<String>)>::new();
    for row in rows {
        let [id, labels, properties] = row.tuple()?;
        let labels = labels.list()?.iter().map(|label| Ok(format!(":{}", name(label.text()?))));
        let (ids, maps) = by_labels.entry(labels.collect::<Result<_>>()?).or_default();
        ids.push(id.int()?);
        maps.push(properties.cypher());
    }
    let mut bytes = 0;
    for (labels, (ids, maps)) in by_labels {
        let text =
            format!("UNWIND [{}] AS p CREATE (n{labels}) SET n = p RETURN collect(id(n))", maps.join(","));
        let made = target.write(&text)?.ok_or_else(unexpected)?;
        for (old, new) in ids.into_iter().zip(made.list()?) {
            new_ids.insert(old, new.int()?);
        }
        bytes += text.len();
    }
    Ok(bytes)
}

fn write_edges(target: &mut Graph, rows: &[Cell], new_ids: &HashMap<i64, i64>) -> Result<usize> {
    let changed =
        || AdminError::Refused("The source has got new nodes meanwhile. Stop the writes to it".into());
    let new_id = |old: &Cell| new_ids.get(&old.int()?).ok_or_else(changed);
    let mut by_type = BTreeMap::<&str, Vec<String>>::new();
    for row in rows {
        let [from, to, kind, properties] = row.tuple()?;
        let edge = format!("[{},{},{}]", new_id(from)?, new_id(to)?, properties.cypher());
        by_type.entry(kind.text()?).or_default().push(edge);
    }
    let mut bytes = 0;
    for (kind, edges) in by_type {
        let ends = "MATCH (a) WHERE id(a) = r[0] MATCH (b) WHERE id(b) = r[1]";
        let text = format!(
            "UNWIND [{}] AS r {ends} CREATE (a)-[e:{}]->(b) SET e = r[2]",
            edges.join(","),
            name(kind)
        );
        target.write(&text)?;
        bytes += text.len();
    }
    Ok(bytes)
}

/// Each batch skips the earlier rows of its range, so a range should have few batches.
const RANGE_IDS: i64 = 1000;
/// Choice: the round trips no longer count, and a reply is still read in a few pieces.
const BATCH_BYTES: usize = 256 << 10;
