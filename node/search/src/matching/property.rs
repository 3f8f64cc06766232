//! Properties of results: what the index knows of a document by itself, and what has to be read.

use crate::index::table::Table;
use crate::matching::documents::Stored;
use crate::matching::hit::Hit;
use crate::matching::matches::Matches;
use crate::schema::{Field, Kind};
use crate::value::Value;

/// Where a property comes from.
#[derive(Clone, Debug)]
pub enum Source {
    Key,
    Score,
    Distance(usize),
    /// A field of numbers, by its place among them.
    Number(usize),
    /// A field with [`crate::index::table::Labels`], by its number in the schema.
    Labelled(usize),
    /// The document.
    Stored(Stored),
}

impl Source {
    /// `None`: the index knows no such property.
    pub fn find(matches: &Matches, name: &[u8]) -> Option<Source> {
        let schema = &matches.generation.schema;
        if let Some(number) = matches.plan.distances.iter().position(|distance| distance == name) {
            return Some(Source::Distance(number));
        }
        match name {
            b"__key" => return Some(Source::Key),
            b"__score" => return Some(Source::Score),
            _ => {}
        }
        let number = schema.fields.iter().position(|field| field.name == name)?;
        let field = &schema.fields[number];
        Some(match field.kind {
            Kind::Numeric => Source::Number(field.place),
            _ if field.is_sortable => Source::Labelled(number),
            Kind::Tag { .. } if !matches.table.labels[number].is_partial && !matches.reads_lists() => {
                Source::Labelled(number)
            }
            _ => Source::Stored(Source::stored(field)),
        })
    }
    pub fn stored(field: &Field) -> Stored {
        Stored { path: field.path.clone(), is_number: matches!(field.kind, Kind::Numeric) }
    }

    /// The value, as far as the index has it.
    pub fn value(&self, table: &Table, hit: &Hit) -> Option<Value> {
        match self {
            Source::Key => Some(Value::text(table.key(hit.document))),
            Source::Score => Some(Value::Number(hit.score)),
            Source::Distance(number) => {
                hit.distances.get(*number).filter(|d| !d.is_nan()).map(|d| Value::Number(*d as f64))
            }
            Source::Number(field) => {
                let (page, place) = table.page(hit.document);
                page.columns.numbers.get(*field)?.get(place).map(Value::Number)
            }
            Source::Labelled(field) => table.labelled(*field, hit.document),
            Source::Stored(_) => None,
        }
    }
}
