//! The option FORMAT of JSON.GET and JSON.ARRPOP: values in the types of RESP3 instead of JSON text.

use crate::Error;
use proto::resp::Reply;
use storage::value::json::{Item, View};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Text,
    /// EXPAND1: arrays and objects stay text.
    Scalars,
    /// EXPAND.
    All,
}

impl Format {
    /// `text`: what the command calls [`Format::Text`].
    pub fn parse(word: &[u8], text: &str, out: &Reply) -> Result<Format, Error> {
        let words = [(text, Format::Text), ("EXPAND1", Format::Scalars), ("EXPAND", Format::All)];
        let found = words.into_iter().find(|(known, _)| word.eq_ignore_ascii_case(known.as_bytes()));
        let (_, format) = found.ok_or(Error::text("ERR wrong reply format"))?;
        if !out.is_resp3() {
            return Err(Error::text("ERR FORMAT argument is not supported on RESP2"));
        }
        Ok(format)
    }

    pub fn write(self, item: Item<'_>, out: &mut Reply) {
        match (self, item.view()) {
            (Format::Text, _) | (Format::Scalars, View::Array(_) | View::Object(_)) => {
                out.bulk(&item.to_text())
            }
            (_, View::Null) => out.null(),
            (_, View::Bool(value)) => out.bool(value),
            (_, View::Int(value)) => out.int(value),
            (_, View::Uint(value)) => out.double(value as f64),
            (_, View::Float(value)) => out.double(value),
            (_, View::String(value)) => out.bulk(value),
            (_, View::Array(members)) => {
                out.array(members.len());
                members.items().for_each(|item| self.write(item, out));
            }
            (_, View::Object(members)) => {
                out.map(members.len());
                for (name, item) in members {
                    out.bulk(name);
                    self.write(item, out);
                }
            }
        }
    }
}
