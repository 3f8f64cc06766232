//! Values for people. Nodes and edges are arrays of named fields. A list, a map or a path is one string.

use super::{Cell, Writer, float_text, path_item};
use crate::Result;
use crate::functions::to_text;
use crate::value::Value;
use storage::value::property_graph::{Entity, Record};

impl Cell<'_, '_, '_> {
    pub(super) fn verbose(&mut self, value: &Value) -> Result<()> {
        match value {
            Value::Null => self.prepare(0).map(|()| self.reply.null()),
            Value::Int(number) => self.prepare(0).map(|()| self.reply.int(*number)),
            Value::Float(number) => self.bulk(float_text(*number).as_bytes()),
            Value::Text(text) => self.bulk(text.as_bytes()),
            Value::Node(id) => self.verbose_node(*id),
            Value::Edge(id) => self.verbose_edge(*id),
            Value::Point { latitude, longitude } => {
                self.bulk(format!("point({{latitude:{latitude:.6}, longitude:{longitude:.6}}})").as_bytes())
            }
            _ => {
                let mut out = Writer::new(self.cx.work);
                describe(&mut out, value)?;
                self.bulk(out.text().as_bytes())
            }
        }
    }

    fn verbose_node(&mut self, id: u32) -> Result<()> {
        let (record, names) = (self.record(Entity::Node, id)?, self.cx.graph.labels(Entity::Node));
        self.reply.array(3);
        self.field("id")?.reply.int(id.into());
        self.field("labels")?.reply.array(record.labels().count());
        record.labels().try_for_each(|label| self.bulk(names.name(label).as_bytes()))?;
        self.verbose_properties(record)
    }

    fn verbose_edge(&mut self, id: u32) -> Result<()> {
        let (ends, names) = (self.cx.ends(id)?, self.cx.graph.labels(Entity::Edge));
        self.reply.array(5);
        self.field("id")?.reply.int(id.into());
        self.field("type")?.bulk(names.name(ends.label).as_bytes())?;
        self.field("src_node")?.reply.int(ends.from.into());
        self.field("dest_node")?.reply.int(ends.to.into());
        self.verbose_properties(self.record(Entity::Edge, id)?)
    }

    fn verbose_properties(&mut self, record: Record) -> Result<()> {
        let keys = self.cx.graph.keys();
        self.field("properties")?.reply.array(record.properties().count());
        record.properties().try_for_each(|(key, stored)| {
            let value = self.cx.value_of(stored)?;
            self.field(keys.name(key))?.verbose(&value)
        })
    }

    /// Begins a pair of a name and a value.
    fn field(&mut self, name: &str) -> Result<&mut Self> {
        self.reply.array(2);
        self.bulk(name.as_bytes()).map(|()| self)
    }
}

fn describe(out: &mut Writer, value: &Value) -> Result<()> {
    match value {
        Value::Null => out.push("NULL"),
        Value::Float(number) if number.is_finite() => out.push(&format!("{number:.6}")),
        Value::Node(id) => out.push(&format!("({id})")),
        Value::Edge(id) => out.push(&format!("[{id}]")),
        Value::List(list) => out.items("[]", list.len(), &|out, at| describe(out, &list[at])),
        Value::Path(ids) => out.items("[]", ids.len(), &|out, at| describe(out, &path_item(ids, at))),
        Value::Vector(vector) => {
            out.items("<>", vector.len(), &|out, at| describe(out, &Value::Float(vector[at].into())))
        }
        _ if let Some(map) = value.as_map() => out.items("{}", map.len(), &|out, at| {
            out.push(&map[at].0)?;
            out.push(": ")?;
            describe(out, &map[at].1)
        }),
        _ => out.push(&to_text(value).unwrap_or_default()),
    }
}
