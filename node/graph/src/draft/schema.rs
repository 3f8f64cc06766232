//! CREATE INDEX, DROP INDEX and GRAPH.CONSTRAINT.

use super::{Commit, Draft};
use crate::error::refuse;
use crate::value::{Text, Value};
use crate::work::Work;
use crate::{Error, Result, text_index};
use storage::value::property_graph::{
    Constraint, Entity, IndexKind, IndexOptions, Indexed, VectorOptions, Version,
};

/// Each key gets an index of its own.
#[derive(Clone, Debug)]
pub struct IndexStatement {
    pub kind: IndexKind,
    pub entity: Entity,
    pub label: Text,
    pub keys: Vec<Text>,
    /// IF EXISTS, or IF NOT EXISTS.
    pub is_optional: bool,
}

#[derive(Clone, Debug)]
pub struct ConstraintStatement {
    /// Else mandatory.
    pub is_unique: bool,
    pub entity: Entity,
    pub label: Text,
    pub keys: Vec<Text>,
}

/// Creates or drops a constraint. One that the graph breaks is no error: it is listed as failed.
pub fn constrain<'a>(
    graph: &Version,
    is_create: bool,
    statement: &ConstraintStatement,
    work: &'a Work<'a>,
) -> Result<Commit> {
    let &ConstraintStatement { is_unique, entity, ref label, ref keys } = statement;
    if !(1..=Constraint::KEYS_MAX).contains(&keys.len()) {
        refuse!("Number of properties must be an integer between 1 and {}", Constraint::KEYS_MAX);
    }
    let mut editor = super::editor(graph, work);
    let label = editor.label(entity, label)?;
    let mut keys = keys.iter().map(|key| Ok(editor.key(key)?)).collect::<Result<Box<[u16]>>>()?;
    keys.sort_unstable();
    if !keys.is_sorted_by(|a, b| a < b) {
        refuse!("Properties cannot contain duplicates");
    }
    let constraint = Constraint { entity, label, is_unique, keys, has_failed: false };
    if is_create {
        editor.create_constraint(constraint)?
    } else {
        editor.drop_constraint(&constraint)?
    }
    Ok(editor.finish()?)
}

impl Draft<'_> {
    /// `options`: a map, or null.
    pub fn create_index(&mut self, statement: &IndexStatement, options: &Value) -> Result<()> {
        let &IndexStatement { kind, entity, .. } = statement;
        self.flush()?;
        let label = self.label(entity, &statement.label)?;
        for name in &statement.keys {
            self.work.prepare(400 + 8 * options.bytes())?;
            let on = Indexed { entity, label, key: self.key(name)?, kind };
            match self.graph().index(on) {
                Some(_) if statement.is_optional => continue,
                Some(_) => refuse!("Attribute '{name}' is already indexed"),
                None => {}
            }
            let map = match options {
                _ if let Some(map) = options.as_map() => Some(map),
                Value::Null => None,
                other => return Err(Error::mismatch("Map", other)),
            };
            let option = |name: &str| map?.value(name).filter(|value| !value.is_null());
            let options = match kind {
                IndexKind::Range => IndexOptions::Range,
                IndexKind::Text => IndexOptions::Text(text_index::options(self.graph(), on, &option)?.into()),
                IndexKind::Vector => IndexOptions::Vector(
                    vector_options(&option)
                        .ok_or_else(|| Error::new("Invalid vector index configuration"))?,
                ),
            };
            self.editor.create_index(on, &options)?;
            if kind == IndexKind::Text {
                text_index::fill(&mut self.editor, on, self.work)?;
            }
            self.statistics.indexes_created += 1;
        }
        Ok(())
    }

    /// That of nodes, or else that of edges whose type has this name.
    pub fn drop_index_of_any(&mut self, statement: &IndexStatement) -> Result<()> {
        match statement.keys.iter().any(|key| self.indexed(statement, key).is_some()) {
            true => self.drop_index(statement),
            false => self.drop_index(&IndexStatement { entity: Entity::Edge, ..statement.clone() }),
        }
    }

    fn indexed(
        &self,
        &IndexStatement { kind, entity, ref label, .. }: &IndexStatement,
        key: &str,
    ) -> Option<Indexed> {
        let (label, key) = (self.graph().labels(entity).id(label)?, self.graph().keys().id(key)?);
        self.graph().index(Indexed { entity, label, key, kind }).map(|index| index.on)
    }

    pub fn drop_index(&mut self, statement: &IndexStatement) -> Result<()> {
        let label = &statement.label;
        for name in &statement.keys {
            match self.indexed(statement, name) {
                Some(on) => self.editor.drop_index(on)?,
                None if statement.is_optional => continue,
                None => refuse!("ERR Unable to drop index on :{label}({name}): no such index."),
            }
            self.statistics.indexes_deleted += 1;
        }
        Ok(())
    }
}

/// The defaults are FalkorDB's.
fn vector_options<'v>(option: &dyn Fn(&str) -> Option<&'v Value>) -> Option<VectorOptions> {
    let number = |name, default| match option(name) {
        Some(&Value::Int(number)) => u32::try_from(number).ok(),
        Some(_) => None,
        None => default,
    };
    let Value::Text(function) = option("similarityFunction")? else { return None };
    let options = VectorOptions {
        dimension: number("dimension", None)?,
        is_cosine: function.eq_ignore_ascii_case("cosine"),
        m: number("M", Some(16))?,
        ef_construction: number("efConstruction", Some(200))?,
        ef_runtime: number("efRuntime", Some(10))?,
    };
    (options.is_valid() && (options.is_cosine || function.eq_ignore_ascii_case("euclidean")))
        .then_some(options)
}
