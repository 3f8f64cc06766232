//! Values of types that Redis has by modules: the type's id, then fields that say themselves what they are, up to an end mark.
//!
//! Here is the frame. What the fields of a type mean is told beside its reader, in [`super::sketch`].

use super::object::{Input, Stop, module_name, skip_module_items};
use super::write::{Access, Encoding, Format, put_head, put_len, put_string};
use crate::Model;
use crate::value::ValueRef;
use crate::value::json::Json;
use crate::value::pages::{PAGE_BYTES, Pages};
use std::borrow::Cow;

/// A field of a model. Its bytes are shared with the model.
pub enum Field {
    Unsigned(u64),
    Double(f64),
    Bytes(Pages),
    /// Its text. It is made when it is written, and not while the document is locked.
    Json(Json),
    /// One or several fields as they stand in a file.
    Written(Vec<u8>),
}

/// What stands before a field.
pub(super) mod tag {
    pub const END: u64 = 0;
    pub const SIGNED: u64 = 1;
    pub const UNSIGNED: u64 = 2;
    pub const DOUBLE: u64 = 4;
    pub const STRING: u64 = 5;
}

/// Bits of a type's id that are the version of its layout; the name is above them.
pub(super) const VERSION_BITS: u32 = 10;

/// A type of a module as it stands in files. `models!` needs it of each type.
pub(crate) trait Layout: Sized {
    /// The version that is written.
    const VERSION: u64;
    /// The newest version that is read.
    const NEWEST_VERSION: u64 = Self::VERSION;
    /// The version that is written for this value.
    fn version(&self) -> u64 {
        Self::VERSION
    }
    /// In the order of the layout. They stay the same while the value changes.
    fn fields(&self) -> ModelFields;
    /// As [`Layout::fields`] wrote them, or an older version of the module.
    fn read(version: u64, fields: &mut Fields<'_, '_>) -> Result<Self, Stop>;
}

/// Of a model with many parts they are made one by one.
pub type ModelFields = Box<dyn Iterator<Item = Field> + Send>;

macro_rules! layouts {
    ($($t:ident $name:literal),*) => {
        /// The fields of a model in the order of its layout. They stay the same while the model changes.
        pub fn fields(model: &Model) -> ModelFields {
            match model {
                $(Model::$t(value) => Layout::fields(value)),*
            }
        }

        fn id_of(model: &Model) -> u64 {
            match model {
                $(Model::$t(value) => id_named($name, Layout::version(value))),*
            }
        }

        /// `None`: no type has this name. `Some(None)`: its layout is newer than those that are read.
        fn reader_of(name: &str, version: u64) -> Option<Option<Reader>> {
            match name {
                $($name => {
                    let read: Reader = |version, fields| Layout::read(version, fields).map(Model::$t);
                    Some((version <= crate::value::model::$t::NEWEST_VERSION).then_some(read))
                })*
                _ => None,
            }
        }
    };
}
crate::value::model::models!(layouts);

type Reader = fn(u64, &mut Fields<'_, '_>) -> Result<Model, Stop>;

/// Six bits for each character of the name, as [`module_name`] reads them.
pub(super) fn id_named(name: &str, version: u64) -> u64 {
    let bits = |c: u8| match c {
        b'A'..=b'Z' => c - b'A',
        b'a'..=b'z' => c - b'a' + 26,
        b'0'..=b'9' => c - b'0' + 52,
        b'-' => 62,
        _ => 63,
    };
    let name = name.bytes().fold(0, |id, c| id << 6 | u64::from(bits(c)));
    name << VERSION_BITS | version
}

/// Whether a payload of DUMP begins as those of this model do.
pub fn is_payload_of(model: crate::Kind, payload: &[u8]) -> bool {
    let Some(rest) = payload.strip_prefix(&[super::kind::MODULE_2]) else { return false };
    Input::new(rest).len().is_ok_and(|id| module_name(id) == model.name_in_files())
}

fn put_field(out: &mut Vec<u8>, field: &Field, format: &Encoding<'_>) {
    match field {
        Field::Written(bytes) => out.extend_from_slice(bytes),
        Field::Json(json) => {
            put_len(out, tag::STRING);
            put_string(out, &json.to_text(), format);
        }
        Field::Unsigned(value) => {
            put_len(out, tag::UNSIGNED);
            put_len(out, *value);
        }
        Field::Double(value) => {
            put_len(out, tag::DOUBLE);
            out.extend_from_slice(&value.to_le_bytes());
        }
        Field::Bytes(pages) => {
            put_len(out, tag::STRING);
            if pages.count() == 1 {
                return put_string(out, pages.page(0), format);
            }
            put_len(out, pages.len());
            out.reserve(pages.len() as usize);
            (0..pages.count()).for_each(|page| out.extend_from_slice(pages.page(page)));
        }
    }
}

pub(super) fn put_model(out: &mut Vec<u8>, model: &Model, format: &Encoding<'_>) {
    put_len(out, id_of(model));
    fields(model).for_each(|field| put_field(out, &field, format));
    put_len(out, tag::END);
}

/// Reads a value behind its type byte. Of a module that is not known, nothing but the id is read.
pub(super) fn read_model(input: &mut Input<'_>) -> Result<Model, Stop> {
    let id = input.len()?;
    let (name, version) = (module_name(id), id & ((1 << VERSION_BITS) - 1));
    let Some(reader) = reader_of(&name, version) else {
        let unknown = || format!("a value of module '{name}', which is not supported");
        return Err(Stop::Unsupported(super::property_graph::foreign(&name).unwrap_or_else(unknown)));
    };
    let Some(read) = reader else {
        let what = format!("a value of module '{name}' in its layout {version}, which is not supported");
        return Err(Stop::Unsupported(what));
    };
    let mut fields = Fields(input);
    let model = read(version, &mut fields)?;
    fields.expect(tag::END)?;
    Ok(model)
}

/// Reads the fields of a model.
pub(super) struct Fields<'a, 'b>(pub &'b mut Input<'a>);

impl<'a> Fields<'a, '_> {
    fn expect(&mut self, tag: u64) -> Result<(), Stop> {
        if self.0.len()? == tag { Ok(()) } else { Err(Stop::Corrupt("another field than the module writes")) }
    }
    pub fn unsigned(&mut self) -> Result<u64, Stop> {
        match self.0.len()? {
            tag::UNSIGNED | tag::SIGNED => self.0.len(),
            _ => Err(Stop::Corrupt("no number where the module writes one")),
        }
    }
    pub fn double(&mut self) -> Result<f64, Stop> {
        self.expect(tag::DOUBLE)?;
        Ok(f64::from_bits(self.0.u64_le()?))
    }
    pub fn bytes(&mut self) -> Result<Cow<'a, [u8]>, Stop> {
        self.expect(tag::STRING)?;
        self.0.string()
    }
    /// Whether the end mark is next.
    pub fn is_at_end(&mut self) -> Result<bool, Stop> {
        let (at, tag) = (self.at(), self.0.len()?);
        self.go_back(at);
        Ok(tag == tag::END)
    }
    /// Asks for more bytes until the end mark is there.
    pub fn wait_for_all(&mut self) -> Result<(), Stop> {
        let at = self.at();
        skip_module_items(self.0, Input::skip_string)?;
        self.go_back(at);
        Ok(())
    }
    /// Where the next field begins.
    pub fn at(&self) -> usize {
        self.0.at()
    }
    /// Reads from an earlier field again.
    pub fn go_back(&mut self, at: usize) {
        self.0.go_back(at);
    }
}

/// The record of a large model, whose bytes are made piece by piece while the model changes. Its strings are not compressed:
/// a filter that is in use has as many ones as zeros.
pub(crate) struct ModelRecord {
    head: Vec<u8>,
    format: Format,
    fields: ModelFields,
    /// Of the field that is being written, and the next page of it.
    pages: Option<(Pages, usize)>,
    is_over: bool,
}

impl ModelRecord {
    pub fn begin(
        format: &Format,
        key: &[u8],
        model: &Model,
        expire_ms: Option<i64>,
        access: Access,
    ) -> ModelRecord {
        let format = Format { compress: false, ..*format };
        let mut head = Vec::new();
        put_head(&mut head, &(&format).into(), key, ValueRef::Model(model), expire_ms, access);
        put_len(&mut head, id_of(model));
        ModelRecord { head, format, fields: fields(model), pages: None, is_over: false }
    }
}

/// Its bytes: those of a page at a time, and little more.
impl Iterator for ModelRecord {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        if self.is_over {
            return None;
        }
        let mut out = std::mem::take(&mut self.head);
        while !self.is_over && out.len() < PAGE_BYTES {
            if let Some((pages, next)) = &mut self.pages {
                out.extend_from_slice(pages.page(*next));
                pages.clear_page(*next);
                *next += 1;
                if *next == pages.count() {
                    self.pages = None;
                }
                continue;
            }
            match self.fields.next() {
                Some(Field::Bytes(pages)) if pages.count() > 1 => {
                    put_len(&mut out, tag::STRING);
                    put_len(&mut out, pages.len());
                    self.pages = Some((pages, 0));
                }
                Some(field) => put_field(&mut out, &field, &(&self.format).into()),
                None => {
                    put_len(&mut out, tag::END);
                    self.is_over = true;
                }
            }
        }
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Kind;
    use crate::value::model::*;

    #[test]
    fn ids_are_those_that_redis_writes() {
        for (kind, version, id) in [
            (Kind::Bloom, Bloom::VERSION, 0x3016_e5a2_89be_f804),
            (Kind::Cuckoo, Cuckoo::VERSION, 0x3016_e5a2_8982_1404),
            (Kind::CountMin, CountMin::VERSION, 0x08c4_a4f9_360f_1000),
            (Kind::TopK, TopK::VERSION, 0x4e8a_4af9_360f_1000),
            (Kind::TDigest, TDigest::VERSION, 0x4c32_12f9_360f_1000),
            (Kind::Json, Json::VERSION, 0x45e2_5238_df91_2c03),
            (Kind::VectorSet, VectorSet::VERSION, 0xbde7_2da2_bb1e_b400),
            (Kind::Suggestions, Suggestions::VERSION, 0xb6b8_9eb7_2a5e_d001),
            (Kind::Series, Series::VERSION, 0x4d20_c1f9_360f_1007),
        ] {
            assert_eq!(id_named(kind.name(), version), id, "{kind:?}");
            assert_eq!(module_name(id), kind.name());
        }
    }
}
