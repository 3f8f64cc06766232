//! A document as the index takes it: words, tags, numbers, points and vectors.

use crate::args::float;
use crate::index::Generation;
use crate::index::text::Words;
use crate::language::Language;
use crate::language::words::{folded, lower};
use crate::schema::{Field, Kind};
use crate::value::geo::Point;
use crate::value::shape::Shape;
use crate::value::vectors::VectorKind;
use smallvec::SmallVec;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Time of expiry of what does not expire.
pub const NEVER: i64 = i64::MAX;

/// A key as it stands, with the fields that a schema names, in its order.
pub struct Document<'a> {
    pub key: &'a [u8],
    pub fields: Vec<Input<'a>>,
    pub language: Option<&'a [u8]>,
    pub score: Option<f64>,
    pub payload: Option<&'a [u8]>,
    pub expire_ms: i64,
}

/// What a field holds.
pub enum Input<'a> {
    Missing,
    /// In a hash.
    Bytes(&'a [u8]),
    /// In a document: all that the path leads to.
    Json(Vec<Json<'a>>),
}

pub enum Json<'a> {
    Null,
    Bool(bool),
    Number(f64),
    Text(&'a [u8]),
    Array(Vec<Json<'a>>),
    Object,
}

/// A value that does not fit its field: the document is no part of the index.
#[derive(Debug)]
pub struct Misfit;

/// A key, and the state in which the index has it.
#[derive(Default, Debug)]
pub struct Record {
    pub key: Box<[u8]>,
    pub digest: u64,
}

/// What few documents have.
#[derive(Default, Debug)]
pub struct Extra {
    pub payload: Option<Box<[u8]>>,
    /// Values of sortable fields that have no label, by the field's number in the schema.
    pub sortables: Vec<(usize, Arc<[u8]>)>,
    /// By the field's place among its kind.
    pub shapes: Vec<(usize, Shape)>,
}

impl Extra {
    /// 0: it is empty.
    pub fn bytes(&self) -> usize {
        let texts = self.payload.as_deref().into_iter().chain(self.sortables.iter().map(|(_, text)| &**text));
        let parts = texts.map(<[u8]>::len).chain(self.shapes.iter().map(|(_, shape)| shape.bytes()));
        parts.map(|bytes| size_of::<Extra>() + bytes).sum()
    }
}

/// A document ready to be put into the index. Fields are named by their place among their kind.
#[derive(Default)]
pub struct Entry {
    pub record: Record,
    pub expire_ms: i64,
    pub score: f32,
    pub words: Words,
    /// RediSearch 2.10 adds these to the highest frequency, by which TFIDF divides. Redis 8 does not.
    pub vectors_behind_text: u32,
    pub tags: Vec<(usize, Vec<u8>)>,
    pub numbers: Vec<(usize, SmallVec<[f64; 1]>)>,
    pub points: Vec<(usize, Point)>,
    /// Their codes. A field may have several.
    pub vectors: Vec<(usize, Vec<u8>)>,
    pub labelled: Vec<Labelled>,
    /// Fields without a value, by their number in the schema.
    pub missing: Vec<usize>,
    pub extra: Extra,
}

/// What a document is sorted and grouped by in a field that has [`crate::index::table::Labels`].
pub struct Labelled {
    /// Its number in the schema.
    pub field: usize,
    /// `None`: it is no text, and has to be read from the document.
    pub value: Option<Vec<u8>>,
    pub is_sortable: bool,
}

/// Letters from which on words are reduced to their stems.
const STEMMED_MIN: usize = 4;

/// Words of one query or document, with their stems.
pub struct Stems(Language);

impl Stems {
    pub fn of(language: Language) -> Stems {
        Stems(language)
    }
    /// The stem, where it is another word.
    pub fn stem(&self, word: &[u8]) -> Option<Vec<u8>> {
        let text = std::str::from_utf8(word).ok().filter(|text| text.len() >= STEMMED_MIN)?;
        let stem = self.0.stem(text);
        (stem != text).then(|| stem.into_owned().into_bytes())
    }
}

impl Document<'_> {
    /// Equal for two states of a key that are the same to the index.
    pub fn digest(&self, seed: u64) -> u64 {
        let of_fields = self.fields.iter().fold(seed, |digest, field| match field {
            Input::Missing => digest_bytes(digest, 0, &[]),
            Input::Bytes(bytes) => digest_bytes(digest, 1, bytes),
            Input::Json(values) => digest_json(digest, values),
        });
        let score = self.score.unwrap_or(f64::NAN).to_le_bytes();
        let others = [self.language.unwrap_or_default(), self.payload.unwrap_or_default(), &score];
        others.iter().fold(of_fields, |digest, bytes| digest_bytes(digest, 2, bytes))
    }
}

/// The digest so far is the seed of the next.
fn digest_bytes(digest: u64, kind: u64, bytes: &[u8]) -> u64 {
    xxh3_64_with_seed(bytes, xxh3_64_with_seed(&kind.to_le_bytes(), digest))
}
fn digest_json(digest: u64, values: &[Json<'_>]) -> u64 {
    values.iter().fold(digest_bytes(digest, 3, &values.len().to_le_bytes()), |digest, value| match value {
        Json::Null => digest_bytes(digest, 4, &[]),
        Json::Bool(value) => digest_bytes(digest, 5, &[*value as u8]),
        Json::Number(number) => digest_bytes(digest, 6, &number.to_le_bytes()),
        Json::Text(text) => digest_bytes(digest, 7, text),
        Json::Array(values) => digest_json(digest, values),
        Json::Object => digest_bytes(digest, 8, &[]),
    })
}

impl Input<'_> {
    /// The vector that it is to a field, if it is one. Of several it is the first.
    pub fn vector(&self, field: &Field) -> Option<Box<[f32]>> {
        let mut first = None;
        self.each_vector(field, &mut |vector| _ = first.get_or_insert(vector)).ok()?;
        let Kind::Vector(kind) = &field.kind else { return None };
        first.map(|vector| vector[..kind.dimensions].into())
    }
    /// The least that `distance` says of its vectors. `None`: it has none.
    pub fn nearest(&self, field: &Field, distance: &dyn Fn(&[f32]) -> f32) -> Option<f32> {
        let mut least = None;
        self.each_vector(field, &mut |vector| {
            least = Some(distance(&vector).min(least.unwrap_or(f32::INFINITY)))
        })
        .ok()?;
        least
    }

    /// A path that may lead to several values may lead to several vectors, or to one array of them.
    fn each_vector(&self, field: &Field, each: &mut impl FnMut(Box<[f32]>)) -> Result<(), Misfit> {
        let Kind::Vector(kind) = &field.kind else { return Err(Misfit) };
        let values = match self {
            Input::Missing => return Ok(()),
            Input::Bytes(blob) => return kind.of_blob(blob).map(each).ok_or(Misfit),
            Input::Json(values) => values.as_slice(),
        };
        let all = match values {
            [Json::Array(all)] if matches!(all[..], [Json::Array(_), ..]) && field.has_several() => all,
            [Json::Number(_), _, ..] => return vector_of(kind, values).map(each),
            values => values,
        };
        all.iter().try_for_each(|value| match value {
            Json::Null => Ok(()),
            Json::Array(numbers) => vector_of(kind, numbers).map(&mut *each),
            _ => Err(Misfit),
        })
    }
}

fn vector_of(kind: &VectorKind, values: &[Json<'_>]) -> Result<Box<[f32]>, Misfit> {
    let numbers = numbers_of(values)?;
    (numbers.len() == kind.dimensions).then(|| kind.of_doubles(numbers)).ok_or(Misfit)
}

/// Nulls are left out.
fn numbers_of(values: &[Json<'_>]) -> Result<Vec<f64>, Misfit> {
    let mut numbers = Vec::with_capacity(values.len());
    for value in values.iter().filter(|value| !matches!(value, Json::Null)) {
        let Json::Number(number) = value else { return Err(Misfit) };
        numbers.push(*number);
    }
    Ok(numbers)
}

impl Entry {
    /// Reads a document. `Err`: it is to be left out.
    pub fn of(generation: &Generation, document: &Document<'_>, digest: u64) -> Result<Entry, Misfit> {
        Entry::read(generation, document, digest, &mut 0)
    }
    /// As [`Entry::of`]. After an `Err`, `last` is the number of the field that does not fit.
    pub(crate) fn read(
        generation: &Generation,
        document: &Document<'_>,
        digest: u64,
        last: &mut usize,
    ) -> Result<Entry, Misfit> {
        let schema = &generation.schema;
        let mut entry = Entry {
            record: Record { key: document.key.into(), digest },
            expire_ms: document.expire_ms,
            score: document.score.unwrap_or(schema.score) as f32,
            extra: Extra { payload: document.payload.map(Into::into), ..Extra::default() },
            ..Entry::default()
        };
        let mut all_texts = SmallVec::<[_; 4]>::new();
        for (number, (field, input)) in schema.fields.iter().zip(&document.fields).enumerate() {
            // A null or an empty array is there, although it has nothing to find.
            entry
                .missing
                .extend((field.indexes_missing && matches!(input, Input::Missing)).then_some(number));
            *last = number;
            if matches!(field.kind, Kind::Vector(_)) {
                let (coding, before) = (generation.coding(field.place), entry.vectors.len());
                input.each_vector(field, &mut |vector| {
                    entry.vectors.push((field.place, coding.encode(&vector)))
                })?;
                entry.vectors_behind_text += u32::from(entry.vectors.len() > before);
                continue;
            }
            let texts = Texts::of(field, input)?;
            entry.add_labelled(number, field, input, &texts);
            match &field.kind {
                _ if matches!(texts, Texts::None) => {}
                Kind::Text { .. } | Kind::Tag { .. } if !field.is_indexed => {}
                Kind::Text { .. } => {
                    all_texts.extend(texts.all().iter().map(|text| (field, *text)));
                    entry.vectors_behind_text = 0;
                }
                Kind::Tag { .. } => entry.add_tags(field, &texts),
                Kind::Numeric => entry.numbers.push((field.place, texts.numbers().ok_or(Misfit)?)),
                Kind::Geo => {
                    for text in texts.all() {
                        entry.points.push((field.place, Point::parse(text).ok_or(Misfit)?));
                    }
                }
                Kind::Shape { is_flat } => {
                    let Texts::One(text) = texts else { return Err(Misfit) };
                    entry.extra.shapes.push((field.place, Shape::parse(text, *is_flat).ok_or(Misfit)?));
                }
                Kind::Vector(_) => unreachable!("they were added above"),
            }
        }
        entry.tags.sort_unstable();
        entry.tags.dedup();
        let language = document.language.and_then(Language::named).unwrap_or(schema.language);
        entry.words = Words::of(generation, language, &all_texts);
        entry.words.frequency_max = entry.words.frequency_max.saturating_add(entry.vectors_behind_text);
        Ok(entry)
    }

    /// A sortable field has its text without regard to case, unless the schema says otherwise. Other tags have it as it stands.
    fn add_labelled(&mut self, number: usize, field: &Field, input: &Input<'_>, texts: &Texts<'_>) {
        let value = match (input, texts.all().first()) {
            (_, Some(text)) if field.is_sortable && field.kind != Kind::Numeric => {
                Some(if field.is_unnormalised { text.to_vec() } else { folded(text) })
            }
            _ if field.is_sortable || !matches!(field.kind, Kind::Tag { .. }) => return,
            (Input::Missing, _) => return,
            (Input::Json(values), _) if !matches!(values.first(), Some(Json::Text(_))) => None,
            (_, text) => text.map(|text| text.to_vec()),
        };
        self.labelled.push(Labelled { field: number, value, is_sortable: field.is_sortable });
    }

    fn add_tags(&mut self, field: &Field, texts: &Texts<'_>) {
        let Kind::Tag { separator, is_case_sensitive } = field.kind else { unreachable!("it is of tags") };
        let tags = &mut self.tags;
        let mut add = |tag: &[u8]| {
            if !tag.is_empty() || field.indexes_empty {
                tags.push((field.place, if is_case_sensitive { tag.to_vec() } else { lower(tag) }));
            }
        };
        for text in texts.all() {
            match separator {
                Some(separator) => {
                    text.split(|byte| *byte == separator).for_each(|tag| add(tag.trim_ascii()))
                }
                None => add(text),
            }
        }
    }
}

/// The values of a field, as its kind takes them.
enum Texts<'a> {
    None,
    One(&'a [u8]),
    Many(Vec<&'a [u8]>),
    Numbers(Vec<f64>),
}

impl<'a> Texts<'a> {
    fn of(field: &Field, input: &'a Input<'a>) -> Result<Texts<'a>, Misfit> {
        match input {
            Input::Json(values) => Texts::of_json(field, values),
            Input::Bytes(bytes) => Ok(Texts::One(bytes)),
            Input::Missing => Ok(Texts::None),
        }
    }

    fn of_json(field: &Field, values: &'a [Json<'a>]) -> Result<Texts<'a>, Misfit> {
        let (values, is_array) = match values {
            [Json::Array(values)] => (values.as_slice(), true),
            values => (values, values.len() > 1),
        };
        let is_null = |value: &Json<'_>| matches!(value, Json::Null);
        match field.kind {
            Kind::Numeric => {
                let numbers = numbers_of(values)?;
                Ok(if numbers.is_empty() { Texts::None } else { Texts::Numbers(numbers) })
            }
            _ => {
                let mut texts = Vec::with_capacity(values.len());
                for value in values.iter().filter(|value| !is_null(value)) {
                    texts.push(match value {
                        Json::Text(text) => *text,
                        Json::Bool(value) if matches!(field.kind, Kind::Tag { .. }) && !is_array => {
                            if *value { &b"true"[..] } else { b"false" }
                        }
                        _ => return Err(Misfit),
                    });
                }
                Ok(match texts[..] {
                    [] => Texts::None,
                    [text] if !is_array => Texts::One(text),
                    _ => Texts::Many(texts),
                })
            }
        }
    }

    fn all(&self) -> &[&'a [u8]] {
        match self {
            Texts::None | Texts::Numbers(_) => &[],
            Texts::One(text) => std::slice::from_ref(text),
            Texts::Many(texts) => texts,
        }
    }

    fn numbers(self) -> Option<SmallVec<[f64; 1]>> {
        match self {
            Texts::One(text) => float(text).filter(|number| !number.is_nan()).map(|number| [number].into()),
            Texts::Numbers(numbers) => Some(numbers.into()),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::postings::Posting;
    use crate::schema::Schema;

    fn entry(schema: &str, fields: Vec<Input<'_>>) -> Result<(Arc<Generation>, Entry), Misfit> {
        let args: Vec<&[u8]> = schema.split(' ').map(str::as_bytes).collect();
        let generation = crate::Index::new(b"i", Schema::parse(&args).expect("right"), 1).current();
        let document =
            Document { key: b"k", fields, language: None, score: None, payload: None, expire_ms: NEVER };
        Entry::of(&generation, &document, 0).map(|entry| (generation, entry))
    }

    #[test]
    fn words_count_as_often_as_their_field_weighs_and_stems_once() {
        let fields = vec![Input::Bytes(b"Hello the World"), Input::Bytes(b"running dogs run")];
        let (generation, Entry { words, .. }) = entry("SCHEMA t TEXT b TEXT WEIGHT 2", fields).expect("fits");
        let word = |word: &str, frequency, fields, position| {
            let mut posting = Vec::new();
            Posting { frequency, fields, positions: &[position] }.write(&mut posting);
            (generation.shelf().words.number(word.as_bytes()).expect(word), posting)
        };
        assert_eq!(
            words.postings().map(|(word, posting)| (word, posting.to_vec())).collect::<Vec<_>>(),
            [
                word("hello", 1, 1, 1),
                word("world", 1, 1, 2),
                word("running", 2, 2, 3),
                word("+run", 1, 2, 3),
                word("dogs", 2, 2, 4),
                word("+dog", 1, 2, 4),
                word("run", 2, 2, 5),
            ]
        );
        assert_eq!((words.len, words.frequency_max), (8, 2));
    }

    #[test]
    fn values_of_json_fit_some_kinds_only() {
        let fits = |kind: &str, value: Json<'static>| {
            entry(&format!("ON JSON SCHEMA $.f AS f {kind}"), vec![Input::Json(vec![value])]).is_ok()
        };
        const VECTOR: &str = "VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
        let numbers = || Json::Array(vec![Json::Number(1.0), Json::Number(2.0)]);
        let texts = || Json::Array(vec![Json::Text(b"1,2"), Json::Null]);
        for (kind, expected) in [
            ("TEXT", [true, false, false, true, false, true]),
            ("TAG", [true, false, true, true, false, true]),
            ("NUMERIC", [false, true, false, false, true, true]),
            ("GEO", [true, false, false, true, false, true]),
            (VECTOR, [false, false, false, false, true, true]),
        ] {
            let values =
                [Json::Text(b"1,2"), Json::Number(1.0), Json::Bool(true), texts(), numbers(), Json::Null];
            assert_eq!(values.map(|value| fits(kind, value)), expected, "{kind}");
        }
    }
}
