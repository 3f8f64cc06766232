//! GRAPH.BULK, as FalkorDB's bulk loader sends it: the numbers of nodes, of edges, of blobs of nodes and of blobs of edges, then the
//! blobs. A blob is a label or a type, the names of its properties, and rows up to its end. Numbers in it are little-endian.

use crate::draft::{Commit, Draft};
use crate::error::refuse;
use crate::value::{DEPTH_MAX, Value};
use crate::work::{Held, Work};
use crate::{Error, Result};
use std::collections::BTreeSet;
use storage::value::property_graph::{Entity, Version};

/// `arguments` stand behind the key and BEGIN. Also returns how many nodes and edges were made.
pub fn insert<'a>(
    graph: &Version,
    arguments: &[&[u8]],
    work: &'a Work<'a>,
) -> Result<(Option<Commit>, u64, u64)> {
    let count = |at: usize, what: &str| {
        let number = arguments.get(at).and_then(|text| u64::try_from(storage::parse_int(text)?).ok());
        number.ok_or_else(|| Error::new(format!("Error parsing {what}.")))
    };
    let (nodes, edges) = (count(0, "node count")?, count(1, "relation count")?);
    let (node_blobs, edge_blobs) =
        (count(2, "number of node descriptor tokens")?, count(3, "number of relation descriptor tokens")?);
    if node_blobs + edge_blobs != arguments[4..].len() as u64 {
        return Err(malformed("the number of blobs is not the one that was announced"));
    }
    let mut draft = Draft::new(graph, work);
    for (bytes, at) in arguments[4..].iter().zip(0..) {
        let entity = if at < node_blobs { Entity::Node } else { Entity::Edge };
        Blob { bytes, work, row_bytes: work.held() }.insert(entity, &mut draft)?;
    }
    let (made, commit) = draft.finish()?;
    // Later edges name their ends by counting. A row without properties has no bytes, and would shift them unnoticed.
    if (made.nodes_created, made.edges_created) != (nodes, edges) {
        let found = format!("{} nodes and {} edges", made.nodes_created, made.edges_created);
        return Err(malformed(&format!("the blobs have {found}, but {nodes} and {edges} were announced")));
    }
    Ok((commit, nodes, edges))
}

struct Blob<'b, 'w> {
    bytes: &'b [u8],
    work: &'w Work<'w>,
    row_bytes: Held<'w>,
}

impl<'b> Blob<'b, '_> {
    fn insert(mut self, entity: Entity, draft: &mut Draft<'_>) -> Result<()> {
        let names = self.text()?.split(|letter| letter == ':' && entity == Entity::Node);
        let labels = names.map(|name| draft.label(entity, name)).collect::<Result<BTreeSet<u16>>>()?;
        let (labels, mut row, mut keys) = (Vec::from_iter(labels), Vec::new(), BTreeSet::new());
        for _ in 0..u32::from_le_bytes(self.take()?) {
            let key = draft.key(self.text()?)?;
            if !keys.insert(key) {
                return Err(malformed("a property is named twice"));
            }
            row.push((key, Value::Null));
        }
        while !self.bytes.is_empty() {
            let ends = match entity {
                Entity::Node if row.is_empty() => return Err(malformed("values without properties")),
                Entity::Node => None,
                Entity::Edge => Some((self.node()?, self.node()?)),
            };
            self.row_bytes.set(0)?;
            for (_, value) in &mut row {
                *value = self.value(0)?;
            }
            match ends {
                Some((from, to)) => draft.create_edge(from, to, labels[0], &row)?,
                None => draft.create_node(&labels, &row)?,
            };
        }
        Ok(())
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        self.work.spend(20)?;
        self.row_bytes.add(size_of::<Value>())?;
        Ok(match self.take()? {
            [0] => Value::Null,
            [1] => Value::Bool(self.take()? != [0]),
            [2] => Value::Float(f64::from_le_bytes(self.take()?)),
            [3] => Value::text(self.text()?),
            [4] => Value::Int(i64::from_le_bytes(self.take()?)),
            [5] if depth == DEPTH_MAX => refuse!("Lists can be nested {DEPTH_MAX} levels deep at most"),
            [5] => {
                let mut items = Vec::new();
                for _ in 0..u64::from_le_bytes(self.take()?) {
                    items.push(self.value(depth + 1)?);
                }
                Value::list(items)?
            }
            [other] => return Err(malformed(&format!("a value of the unknown type {other}"))),
        })
    }

    /// No node has the highest id.
    fn node(&mut self) -> Result<u32> {
        Ok(u64::from_le_bytes(self.take()?).try_into().unwrap_or(u32::MAX))
    }
    fn text(&mut self) -> Result<&'b str> {
        let len = memchr::memchr(0, self.bytes).ok_or_else(|| malformed("a string has no end"))?;
        self.work.spend(50 + len)?;
        self.row_bytes.add(len)?;
        let text = str::from_utf8(&self.bytes[..len]).map_err(|_| malformed("a string is not UTF-8"))?;
        self.bytes = &self.bytes[len + 1..];
        Ok(text)
    }
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) =
            self.bytes.split_first_chunk().ok_or_else(|| malformed("a blob ends too soon"))?;
        self.bytes = rest;
        Ok(*taken)
    }
}

#[cold]
fn malformed(what: &str) -> Error {
    Error::new(format!("Bulk insert format error: {what}"))
}

#[cfg(test)]
mod tests {
    use crate::draft::tests::change;
    use crate::tests::Graph;

    fn load(graph: &mut Graph, counts: &str, blobs: &[&[u8]]) -> String {
        let arguments: Vec<&[u8]> =
            counts.split(' ').map(str::as_bytes).chain(blobs.iter().copied()).collect();
        change(graph, |version, work| super::insert(version, &arguments, work).map(|made| made.0.unwrap()))
    }

    #[test]
    fn edges_find_the_nodes_of_an_earlier_command() {
        let (mut graph, [zero, one]) = (Graph::default(), [0, 1].map(u64::to_le_bytes));
        let nodes = [&b"A:B\0\x02\0\0\0x\0y\0\x03hi\0\0\x01\x01\x05"[..], &one, &[4], &one].concat();
        let edges = [&b"R\0\x01\0\0\0w\0"[..], &zero, &one, &[2], &1.5f64.to_le_bytes()].concat();
        assert_eq!(
            load(&mut graph, "0 1 0 1", &[&edges]),
            "Failed to create relationship; endpoint was not found."
        );
        assert_eq!(load(&mut graph, "2 0 1 0", &[&nodes]), "OK");
        assert_eq!(load(&mut graph, "0 1 0 1", &[&edges]), "OK");
        assert_eq!(
            graph.ask("MATCH (a:A)-[r:R]->(b:B) RETURN properties(a), r.w, b.x, b.y"),
            "{x: hi}, 1.5, true, [1]"
        );
    }

    #[test]
    fn wrong_blobs_are_refused() {
        let deep = b"\x05\x01\0\0\0\0\0\0\0".repeat(100_000);
        for (rows, error) in [
            (&b"\x05\xff\xff\xff\xff\xff\xff\xff\x7f\x01\x01"[..], "ends too soon"),
            (b"\x03\xff\0", "not UTF-8"),
            (b"\x09", "unknown type 9"),
            (b"\0\0", "2 nodes and 0 edges, but 1 and 0"),
            (&deep, "100 levels"),
        ] {
            let reply = load(&mut Graph::default(), "1 0 1 0", &[&[b"A\0\x01\0\0\0x\0", rows].concat()]);
            assert!(reply.contains(error), "{reply}");
        }
    }
}
