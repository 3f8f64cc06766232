//! CREATE, and what MERGE makes when it finds nothing.

use super::update::Entries;
use super::{Row, Writer};
use crate::check::program::{Creation, Properties};
use crate::error::refuse;
use crate::value::Value;
use crate::{Error, Result};
use smallvec::SmallVec;

impl<'q> Writer<'_, 'q> {
    pub(super) fn create(&mut self, creations: &'q [Creation], is_merge: bool, row: &mut Row) -> Result<()> {
        for creation in creations {
            match creation {
                Creation::Node { place, labels, properties } => {
                    let entries = self.new_entries(properties, is_merge.then_some("node"), row)?;
                    let labels: SmallVec<[u16; 8]> =
                        labels.iter().map(|&label| self.id(label)).collect::<Result<_>>()?;
                    row[*place] = Value::Node(self.draft.create_node(&labels, &entries)?);
                }
                Creation::Edge { place, from, to, label, properties } => {
                    let entries = self.new_entries(properties, is_merge.then_some("relationship"), row)?;
                    let (from, to, label) = (end(&row[*from])?, end(&row[*to])?, self.id(*label)?);
                    row[*place] = Value::Edge(self.draft.create_edge(from, to, label, &entries)?);
                }
                Creation::Path(path) => self.reader().bind_path(path, row)?,
            }
        }
        Ok(())
    }

    /// `merged` names what MERGE is about to make. It could never find a property that is null.
    fn new_entries(
        &mut self,
        properties: &'q Properties,
        merged: Option<&str>,
        row: &mut Row,
    ) -> Result<Entries> {
        let listed = match properties {
            Properties::Listed(listed) => listed,
            Properties::Parameter(map) => return self.entries(&self.reader().value(map, row)?),
        };
        let (mut entries, mut held) = (Entries::new(), self.execution.work.held());
        for (key, expr) in listed {
            let value = self.reader().value(expr, row)?;
            held.add(value.bytes())?;
            match (value, merged) {
                (Value::Null, Some(noun)) => refuse!("Cannot merge {noun} using null property value"),
                (Value::Null, None) => {}
                (value, _) => entries.push((self.id(*key)?, value)),
            }
        }
        Ok(entries)
    }
}

fn end(node: &Value) -> Result<u32> {
    match *node {
        Value::Node(id) => Ok(id),
        Value::Null => refuse!("Failed to create relationship; endpoint was not found."),
        _ => Err(Error::mismatch("Node", node)),
    }
}
