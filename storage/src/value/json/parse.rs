//! Text to document. What [`scan`] does not take is read by serde_json, whose errors RedisJSON passes on.

use super::scan::scan;
use super::write::Mark;
use super::{Buffer, Json, Names, View, Writer};
use serde_core::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use std::fmt;
use std::sync::Arc;

impl Json {
    /// Reads a document. `Err`: what is wrong with the text, and where.
    pub fn parse(text: &[u8]) -> Result<Json, String> {
        Json::parse_among(text, None)
    }

    /// As [`Json::parse`], for a key of the keyspace that has these names.
    pub fn parse_among(text: &[u8], names: Option<&Arc<Names>>) -> Result<Json, String> {
        let writer = Writer::parse_among(text, names.map(|names| &**names))?;
        Ok(Json(Buffer::new(&[&writer.out], names.cloned())))
    }
}

impl Writer {
    /// As [`Json::parse`], of a value that becomes a part of a document.
    pub fn parse(text: &[u8]) -> Result<Writer, String> {
        Writer::parse_among(text, None)
    }

    fn parse_among(text: &[u8], names: Option<&Names>) -> Result<Writer, String> {
        let writer = scan(text, names).map_or_else(|| parse(text), Ok)?;
        if u32::try_from(writer.out.len()).is_err() {
            return Err("the document is larger than 4 GiB".into());
        }
        Ok(writer)
    }
}

pub(super) fn parse(text: &[u8]) -> Result<Writer, String> {
    let mut writer = Writer { out: Vec::with_capacity(text.len()) };
    let mut reader = serde_json::Deserializer::from_slice(text);
    let result = Value(&mut writer).deserialize(&mut reader).and_then(|()| reader.end());
    result.map(|()| writer).map_err(|error| error.to_string())
}

struct Value<'w>(&'w mut Writer);

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }
    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.0.null();
        Ok(())
    }
    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.0.bool(value);
        Ok(())
    }
    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.0.int(value);
        Ok(())
    }
    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.0.uint(value);
        Ok(())
    }
    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.0.float(value);
        Ok(())
    }
    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.0.string(value.as_bytes());
        Ok(())
    }
    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let (mark, mut count) = (self.0.begin(), 0);
        while elements.next_element_seed(Value(self.0))?.is_some() {
            count += 1;
        }
        self.0.end(mark, false, count);
        Ok(())
    }
    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let (mark, mut count) = (self.0.begin(), 0);
        while members.next_key_seed(Name(self.0))?.is_some() {
            members.next_value_seed(Value(self.0))?;
            count += 1;
        }
        self.0.end(mark, true, count);
        self.0.keep_last(mark);
        Ok(())
    }
}

struct Name<'w>(&'w mut Writer);

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_str(self)
    }
}
impl Visitor<'_> for Name<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }
    fn visit_str<E: Error>(self, name: &str) -> Result<(), E> {
        self.0.name(name.as_bytes());
        Ok(())
    }
}

impl Writer {
    /// Of members of the object at `mark` with the same name the last value takes the place of the first.
    pub(crate) fn keep_last(&mut self, mark: Mark) {
        let View::Object(members) = self.item_at(mark).view() else { return };
        let mut names: Vec<(&[u8], usize)> = members.enumerate().map(|(i, (name, _))| (name, i)).collect();
        // The names of most objects are few and differ in their first bytes.
        names.sort_unstable();
        if names.windows(2).all(|pair| pair[0].0 != pair[1].0) {
            return;
        }
        let mut last = vec![None; members.len()];
        for group in names.chunk_by(|a, b| a.0 == b.0) {
            last[group[0].1] = Some(group[group.len() - 1].1);
        }
        let all: Vec<_> = members.collect();
        let mut kept = Writer::default();
        let begin = kept.begin();
        for (i, value) in last.iter().enumerate().filter_map(|(i, value)| Some((i, (*value)?))) {
            kept.name(all[i].0);
            kept.item(all[value].1);
        }
        kept.end(begin, true, last.iter().flatten().count());
        self.replace(mark, &kept.out);
    }
}
