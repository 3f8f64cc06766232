//! Replies with named fields: maps of RESP3, and flat lists of RESP2.

use proto::resp::Value;

pub struct Map<'v>(Vec<(&'v Value, &'v Value)>);

impl<'v> Map<'v> {
    /// Without any field if the value is no map.
    pub fn of(value: &'v Value) -> Map<'v> {
        Map(match value {
            Value::Map(pairs) => pairs.iter().map(|(name, value)| (name, value)).collect(),
            other => {
                let list = other.as_list().unwrap_or_default();
                list.as_chunks::<2>().0.iter().map(|pair| (&pair[0], &pair[1])).collect()
            }
        })
    }
    pub fn get(&self, name: &str) -> Option<&'v Value> {
        self.0.iter().find(|(known, _)| known.as_text() == Some(name)).map(|(_, value)| *value)
    }
    /// Empty if there is no such field.
    pub fn text(&self, name: &str) -> String {
        let text = |value: &Value| String::from_utf8_lossy(value.as_bytes().unwrap_or_default()).into_owned();
        self.get(name).map(text).unwrap_or_default()
    }
    /// 0 if there is no such field.
    pub fn int(&self, name: &str) -> i64 {
        self.get(name).and_then(Value::as_int).unwrap_or(0)
    }
}
