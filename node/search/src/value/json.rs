//! From dialect 3 on, a path into a JSON document gives all its matches. Replies show them all, and steps compute with the first.

use crate::value::Value;
use proto::resp::Reply;
use std::sync::Arc;
use storage::value::json::{Item, View, Writer};

#[derive(Debug, PartialEq)]
pub struct PathMatches {
    /// A JSON array.
    pub(crate) text: Arc<[u8]>,
    /// The first match; of an array, its first element.
    pub(crate) first: Value,
    /// There is one match, and it is no array.
    is_single: bool,
}

impl Value {
    /// A JSON value as steps compute with it. Arrays, objects and integers beyond 53 bits are their text.
    pub fn of_json(item: Item<'_>) -> Value {
        match item.view() {
            View::Null => Value::Null,
            View::Bool(value) => Value::from(value),
            View::Int(number) if number.unsigned_abs() < 1 << 53 => Value::Number(number as f64),
            View::Float(number) => Value::Number(number),
            View::String(text) => Value::text(text),
            _ => Value::text(item.to_text()),
        }
    }

    /// Reads the text of a JSON array as the matches of a path. Any other value stays as it is.
    pub(crate) fn into_matches(self) -> Value {
        let Value::Text(text) = &self else { return self };
        let Ok(json) = Writer::parse(text) else { return self };
        let View::Array(matches) = json.root().view() else { return self };
        let mut matches = matches.items();
        let first = matches.next();
        let (first, is_single) = match first.map(Item::view) {
            Some(View::Array(elements)) => (elements.items().next(), false),
            _ => (first, matches.next().is_none()),
        };
        let first = first.map_or(Value::Null, Value::of_json);
        Value::Json(Arc::new(PathMatches { text: text.clone(), first, is_single }))
    }

    /// What steps compute with.
    #[inline]
    pub(crate) fn plain(&self) -> &Value {
        if let Value::Json(matches) = self { &matches.first } else { self }
    }

    /// As [`Value::into_matches`] for a sortable field, whose single value RediSearch shows without an array around it.
    pub(crate) fn into_sortable(self) -> Value {
        match self.into_matches() {
            Value::Json(matches) if matches.is_single => matches.first.clone(),
            other => other,
        }
    }

    /// For FORMAT EXPAND: numbers and JSON in the types of RESP3.
    pub(crate) fn reply_expanded(&self, out: &mut Reply) {
        match self {
            Value::Number(number) if *number == (*number as i64) as f64 => out.int(*number as i64),
            Value::Number(number) => out.double(*number),
            Value::List(values) => {
                out.array(values.len());
                values.iter().for_each(|value| value.reply_expanded(out));
            }
            Value::Json(matches) => {
                reply_item(Writer::parse(&matches.text).expect("it was read before").root(), out)
            }
            Value::Null | Value::Text(_) => self.reply(out),
        }
    }
}

fn reply_item(item: Item<'_>, out: &mut Reply) {
    match item.view() {
        View::Int(number) => out.int(number),
        View::Array(elements) => {
            out.array(elements.len());
            elements.items().for_each(|element| reply_item(element, out));
        }
        View::Object(members) => {
            out.map(members.len());
            for (name, member) in members {
                out.bulk(name);
                reply_item(member, out);
            }
        }
        _ => Value::of_json(item).reply_expanded(out),
    }
}
