//! From what RediSearch has saved to the commands that make the same here.

use super::layout::*;
use crate::error::{Error, Result};
use proto::resp::encode_command;
use storage::rdb::{ModuleData, ModuleItem};

/// A text for [`crate::Catalogue::load`] for each index or dictionary.
pub fn definitions_of(data: &ModuleData) -> Result<Vec<Vec<u8>>> {
    let mut items = Items { rest: data.items.iter(), version: data.version };
    let all = match (data.name, items.number(), data.version) {
        _ if items.rest.len() == 0 => Some(Vec::new()),
        (ModuleData::INDEXES, _, version::OLDEST..=version::NEWEST) => items.list(Items::index),
        (ModuleData::DICTIONARIES, Some(AFTER_KEYS), 1) => items.list(Items::dictionary),
        _ => None,
    };
    let unknown = || {
        Error::new(format!("'{}' of RediSearch has an unknown layout, version {}", data.name, data.version))
    };
    all.filter(|_| items.rest.len() == 0).ok_or_else(unknown)
}

/// A part of a command.
#[derive(Default)]
struct Words(Vec<Vec<u8>>);

impl Words {
    /// Adds words that spaces separate.
    fn say(&mut self, words: &str) -> &mut Words {
        self.0.extend(words.split(' ').map(Vec::from));
        self
    }
    fn value(&mut self, value: &[u8]) -> &mut Words {
        self.0.push(value.to_vec());
        self
    }
    fn counted(&mut self, option: &str, values: &[&[u8]]) {
        self.say(&format!("{option} {}", values.len())).0.extend(values.iter().map(|value| value.to_vec()));
    }
    fn flags(&mut self, flags: u64, words: &[(u64, &str)]) {
        words.iter().filter(|(flag, _)| flags & flag == *flag).for_each(|(_, word)| _ = self.say(word));
    }
}

/// Its functions return `None` where an item is not what the layout says.
struct Items<'a> {
    rest: std::slice::Iter<'a, ModuleItem>,
    version: u64,
}

impl<'a> Items<'a> {
    fn number(&mut self) -> Option<u64> {
        if let ModuleItem::Number(number) = self.rest.next()? { Some(*number) } else { None }
    }
    fn double(&mut self) -> Option<f64> {
        if let ModuleItem::Double(number) = self.rest.next()? { Some(*number) } else { None }
    }
    fn bytes(&mut self) -> Option<&'a [u8]> {
        if let ModuleItem::Bytes(bytes) = self.rest.next()? { Some(bytes) } else { None }
    }
    fn text(&mut self) -> Option<&'a [u8]> {
        self.bytes()?.strip_suffix(b"\0")
    }
    fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number()?).map(|_| read(self)).collect()
    }
    /// Passes over an item that means nothing here.
    fn skip(&mut self, is_there: bool) -> Option<()> {
        if is_there { self.rest.next().map(drop) } else { Some(()) }
    }

    fn dictionary(&mut self) -> Option<Vec<u8>> {
        let (mut command, mut text) = (vec![&b"FT.DICTADD"[..], self.text()?], Vec::new());
        command.extend(self.list(|items| items.text().filter(|_| items.double().is_some()))?);
        encode_command(&command, &mut text);
        Some(text)
    }

    fn index(&mut self) -> Option<Vec<u8>> {
        let (name, flags, fields) = (self.text()?, self.number()?, self.list(Items::field)?);
        let (mut create, mut text) = (Words::default(), Vec::new());
        create
            .say("FT.CREATE")
            .value(name)
            .say("ON")
            .value(self.text()?)
            .counted("PREFIX", &self.list(Items::text)?);
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            self.list(Items::text)?.iter().for_each(|value| _ = create.say(option).value(value));
        }
        create.say(&format!("SCORE {} LANGUAGE {}", self.double()?, word_of(LANGUAGES, self.number()?)?));
        self.skip(self.version >= version::INDEX_ALL)?;
        if flags & index::STOP_WORDS != 0 {
            create.counted("STOPWORDS", &self.list(Items::bytes)?);
        }
        let synonyms = match flags & index::SYNONYMS {
            0 => Vec::new(),
            _ => self.list(|items| Some((items.text()?, items.list(Items::text)?)))?,
        };
        let temporary = format!("TEMPORARY {}", self.number()? / 1000);
        create.flags(flags, &[(index::TEMPORARY, &temporary), (index::WIDE, "MAXTEXTFIELDS")]);
        create.flags(
            !flags,
            &[
                (index::FREQUENCIES, "NOFREQS"),
                (index::FIELD_SETS, "NOFIELDS"),
                (index::OFFSETS, "NOOFFSETS"),
                (index::HIGHLIGHTING, "NOHL"),
            ],
        );
        create.say("SCHEMA").0.extend(fields.into_iter().flat_map(|field| field.0));
        encode_command(&create.0, &mut text);
        let mut groups = std::collections::BTreeMap::new();
        for (word, of) in synonyms {
            of.into_iter().for_each(|group| {
                groups.entry(group).or_insert(vec![&b"FT.SYNUPDATE"[..], name, group]).push(word)
            });
        }
        groups.values().for_each(|command| encode_command(command, &mut text));
        self.list(Items::text)?
            .iter()
            .for_each(|alias| encode_command(&[&b"FT.ALIASADD"[..], alias, name], &mut text));
        Some(text)
    }

    fn field(&mut self) -> Option<Words> {
        let (name, mut words) = (self.text()?, Words::default());
        if self.version >= version::PATHS && self.number()? != 0 {
            words.value(self.text()?).say("AS");
        }
        let (kind, flags, _sort_place) =
            (word_of(KINDS, self.number()?.trailing_zeros().into())?, self.number()?, self.number()?);
        words.value(name).say(kind);
        match kind {
            "TEXT" => {
                let (_place, weight) = (self.number()?, self.double()?);
                words
                    .say(&format!("WEIGHT {weight}"))
                    .flags(flags, &[(field::NO_STEM, "NOSTEM"), (field::PHONETIC, "PHONETIC dm:en")]);
            }
            "TAG" => {
                words.flags(self.number()?, &[(TAG_CASE_SENSITIVE, "CASESENSITIVE")]);
                if let separator @ [1..=255] = self.bytes()? {
                    words.say("SEPARATOR").value(separator);
                }
            }
            "VECTOR" => _ = words.say(&self.vector()?),
            "GEOSHAPE" => _ = words.say(word_of(COORDINATES, self.number()?)?),
            _ => {}
        }
        words.flags(
            flags,
            &[
                (field::SUFFIXES, "WITHSUFFIXTRIE"),
                (field::EMPTY, "INDEXEMPTY"),
                (field::MISSING, "INDEXMISSING"),
            ],
        );
        words.flags(
            flags,
            &[
                (field::SORTABLE, "SORTABLE"),
                (field::SORTABLE | field::UNNORMALISED, "UNF"),
                (field::NO_INDEX, "NOINDEX"),
            ],
        );
        Some(words)
    }

    /// SVS-VAMANA becomes HNSW with as many links.
    fn vector(&mut self) -> Option<String> {
        self.skip(self.version >= version::BLOB_SIZE)?;
        let mut kind = self.number()?;
        if kind == algorithm::TIERED {
            kind = self.number()?;
            self.skip(true)?;
        }
        let (element, dimensions, metric) =
            (word_of(ELEMENTS, self.number()?)?, self.number()?, word_of(METRICS, self.number()?)?);
        let (common, has_capacity) = (
            format!("TYPE {element} DIM {dimensions} DISTANCE_METRIC {metric}"),
            self.version < version::NO_CAPACITY,
        );
        self.skip(self.version >= version::MULTI)?;
        self.skip(has_capacity)?;
        let (links, to_link, effort) = match kind {
            algorithm::FLAT => return self.skip(has_capacity).map(|()| format!("FLAT 6 {common}")),
            algorithm::HNSW => (self.number()?, self.number()?, self.number()?),
            algorithm::VAMANA => {
                let [_compression, degree, to_link, _reduced, effort] = [(); 5].map(|()| self.number());
                (degree? / 2, to_link?, effort?)
            }
            _ => return None,
        };
        // EPSILON and RERANK.
        self.skip(!has_capacity)?;
        self.skip(kind == algorithm::HNSW && self.version >= version::RERANK)?;
        // COMPRESSION and TRAINING_THRESHOLD. Vectors keep their precision here.
        for _ in 0..2 {
            self.skip(kind == algorithm::HNSW && self.version >= version::COMPRESSION)?;
        }
        Some(format!("HNSW 12 {common} M {links} EF_CONSTRUCTION {to_link} EF_RUNTIME {effort}"))
    }
}
