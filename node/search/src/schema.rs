//! What an index is about: which keys, which of their fields, and how each is read.

use crate::args::{Args, bad, float, integer};
use crate::error::{Error, Result, shown};
use crate::expression::Expression;
use crate::language::words::lower;
use crate::language::{Language, STOP_WORDS};
use crate::value::vectors::VectorKind;
use std::collections::BTreeSet;

/// Set of text fields, by their numbers.
pub type FieldSet = u128;

/// As in RediSearch.
const FIELDS_MAX: usize = 1024;
const TEXT_FIELDS_MAX: usize = FieldSet::BITS as usize;

#[derive(Clone, Debug)]
pub struct Schema {
    pub is_json: bool,
    /// Keys that begin with one of these are in the index.
    pub prefixes: Vec<Vec<u8>>,
    /// Text of the filter, and what it says.
    pub filter: Option<(Vec<u8>, Expression)>,
    pub language: Language,
    pub language_field: Option<Vec<u8>>,
    pub score: f64,
    pub score_field: Option<Vec<u8>>,
    pub payload_field: Option<Vec<u8>>,
    pub stop_words: BTreeSet<Vec<u8>>,
    pub has_own_stop_words: bool,
    pub has_offsets: bool,
    pub has_frequencies: bool,
    pub has_highlighting: bool,
    pub has_field_sets: bool,
    /// Keys that are there already are left out until they change.
    pub skips_initial_scan: bool,
    /// Seconds without use after which the index is gone.
    pub temporary_s: Option<u64>,
    /// Names of options, as INFO lists them.
    pub options: Vec<&'static str>,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug)]
pub struct Field {
    /// Name in a hash, or path in a document.
    pub path: Vec<u8>,
    /// Name in queries.
    pub name: Vec<u8>,
    pub kind: Kind,
    /// Place among the fields of its kind.
    pub place: usize,
    pub is_sortable: bool,
    /// Its value is not normalised to be sorted by.
    pub is_unnormalised: bool,
    pub is_indexed: bool,
    pub indexes_empty: bool,
    pub indexes_missing: bool,
    pub has_suffixes: bool,
    /// Its words are also found by their sound.
    pub is_phonetic: bool,
}

#[derive(Clone, PartialEq, Debug)]
pub enum Kind {
    Text {
        weight: f64,
        is_stemmed: bool,
    },
    /// Without a separator it is not split.
    Tag {
        separator: Option<u8>,
        is_case_sensitive: bool,
    },
    Numeric,
    Geo,
    /// In the plane, or on the earth.
    Shape {
        is_flat: bool,
    },
    Vector(Box<VectorKind>),
}

impl Kind {
    pub fn name(&self) -> &'static str {
        match self {
            Kind::Text { .. } => "TEXT",
            Kind::Tag { .. } => "TAG",
            Kind::Numeric => "NUMERIC",
            Kind::Geo => "GEO",
            Kind::Shape { .. } => "GEOSHAPE",
            Kind::Vector(_) => "VECTOR",
        }
    }
    fn is_same(&self, other: &Kind) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

const ARITY: Error = Error::text("ERR wrong number of arguments for 'FT.CREATE' command");

impl Schema {
    /// Reads the arguments of FT.CREATE behind the name of the index.
    pub fn parse(args: &[&[u8]]) -> Result<Schema> {
        let mut args = Args::new(args);
        let mut schema = Schema::default();
        while !args.word("SCHEMA") {
            if args.is_empty() {
                return Err(Error::text("No schema found"));
            }
            schema.option(&mut args)?;
        }
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Vec::new());
        }
        if args.len() < 2 {
            return Err(ARITY);
        }
        schema.add_fields(&mut args)?;
        Ok(schema)
    }

    fn option(&mut self, args: &mut Args<'_>) -> Result<()> {
        fn name<'a>(args: &mut Args<'a>, of: &str) -> Result<Vec<u8>> {
            let name = args.next().ok_or_else(|| bad(of, "Expected an argument, but none provided"))?;
            Ok(name.to_vec())
        }
        if args.word("ON") {
            let kind = args.next().unwrap_or_default();
            self.is_json = match kind.to_ascii_uppercase().as_slice() {
                b"HASH" => false,
                b"JSON" => true,
                _ => return Err(Error::new(format!("Invalid rule type: {}", shown(kind)))),
            };
        } else if args.word("PREFIX") {
            self.prefixes = args.counted("PREFIX")?.iter().map(|prefix| prefix.to_vec()).collect();
        } else if args.word("FILTER") {
            let text = name(args, "FILTER")?;
            let filter = Expression::parse(&text)?;
            self.filter = Some((text, filter));
        } else if args.word("LANGUAGE") {
            let language = Language::named(args.next().unwrap_or_default());
            self.language = language.ok_or(Error::text("Invalid language"))?;
        } else if args.word("LANGUAGE_FIELD") {
            self.language_field = Some(name(args, "LANGUAGE_FIELD")?);
        } else if args.word("SCORE") {
            let score = float(args.next().unwrap_or_default()).filter(|score| (0.0..=1.0).contains(score));
            self.score = score.ok_or(Error::text("Invalid score"))?;
        } else if args.word("SCORE_FIELD") {
            self.score_field = Some(name(args, "SCORE_FIELD")?);
        } else if args.word("PAYLOAD_FIELD") {
            self.payload_field = Some(name(args, "PAYLOAD_FIELD")?);
        } else if args.word("STOPWORDS") {
            self.stop_words = args.counted("STOPWORDS")?.iter().map(|word| lower(word)).collect();
            self.has_own_stop_words = true;
        } else if args.word("NOSTOPWORDS") {
            (self.stop_words, self.has_own_stop_words) = (BTreeSet::new(), true);
        } else if args.word("WITHOFFSETS") {
            // Valkey's word for the default.
        } else if args.word("MINSTEMSIZE") {
            if !args.word("4") {
                return Err(Error::text("MINSTEMSIZE must be 4. For all indexes, set search-min-stem-len"));
            }
        } else if args.word("PUNCTUATION") {
            return Err(Error::text("PUNCTUATION is not supported: words end where they do in RediSearch"));
        } else if args.word("INDEXALL") {
            // Any index lists all its documents.
            if !args.word("ENABLE") && !args.word("DISABLE") {
                return Err(Error::text("Invalid argument for `INDEXALL`, use ENABLE/DISABLE"));
            }
        } else if args.word("TEMPORARY") {
            let seconds = integer(args.next().unwrap_or_default()).and_then(|s| u64::try_from(s).ok());
            let wrong = || bad("TEMPORARY", "Could not convert argument to expected type");
            self.temporary_s = Some(seconds.ok_or_else(wrong)?);
        } else if args.word("SKIPINITIALSCAN") {
            self.skips_initial_scan = true;
        } else if args.word("MAXTEXTFIELDS") {
            // Any index has room for all of them.
            self.options.push("MAXTEXTFIELDS");
        } else if args.word("NOOFFSETS") {
            (self.has_offsets, self.has_highlighting) = (false, false);
            self.options.push("NOOFFSETS");
        } else if args.word("NOHL") {
            self.has_highlighting = false;
            self.options.push("NOHL");
        } else if args.word("NOFIELDS") {
            self.has_field_sets = false;
            self.options.push("NOFIELDS");
        } else if args.word("NOFREQS") {
            self.has_frequencies = false;
            self.options.push("NOFREQS");
        } else {
            let arg = args.peek().unwrap_or_default();
            return Err(Error::new(format!("Unknown argument `{}`", shown(arg))));
        }
        Ok(())
    }

    /// Reads fields to the last argument. `Err`: some may have been added.
    pub fn add_fields(&mut self, args: &mut Args<'_>) -> Result<()> {
        while !args.is_empty() {
            let field = Field::parse(args, self.is_json)?;
            if self.fields.iter().any(|known| known.name == field.name) {
                let name = shown(&field.name);
                return Err(Error::new(format!("Duplicate field in schema - {name}")));
            }
            let place = self.fields.iter().filter(|known| known.kind.is_same(&field.kind)).count();
            if self.fields.len() == FIELDS_MAX {
                return Err(Error::new(format!("Schema is limited to {FIELDS_MAX} fields")));
            }
            if matches!(field.kind, Kind::Text { .. }) && place == TEXT_FIELDS_MAX {
                return Err(Error::new(format!("Schema is limited to {TEXT_FIELDS_MAX} TEXT fields")));
            }
            self.fields.push(Field { place, ..field });
        }
        Ok(())
    }

    /// A field by its name in queries. Names of attributes are as written.
    pub fn field(&self, name: &[u8]) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name)
    }
    /// Fields of a hash that say how it is indexed. A result has them only if it asks for them by name.
    pub fn hidden_fields(&self) -> impl Iterator<Item = &Vec<u8>> {
        [&self.language_field, &self.score_field, &self.payload_field].into_iter().flatten()
    }
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }
    pub fn count(&self, is: impl Fn(&Kind) -> bool) -> usize {
        self.fields.iter().filter(|field| is(&field.kind)).count()
    }
    /// The text fields with these names; all without names.
    pub fn text_fields(&self, names: Option<&[Vec<u8>]>) -> FieldSet {
        let Some(names) = names else { return FieldSet::MAX };
        let is_text = |field: &&Field| matches!(field.kind, Kind::Text { .. });
        let fields = names.iter().filter_map(|name| self.field(name)).filter(is_text);
        fields.fold(0, |set, field| set | 1 << field.place)
    }
}

impl Default for Schema {
    fn default() -> Schema {
        Schema {
            is_json: false,
            prefixes: Vec::new(),
            filter: None,
            language: Language::default(),
            language_field: None,
            score: 1.0,
            score_field: None,
            payload_field: None,
            stop_words: STOP_WORDS.iter().map(|word| word.as_bytes().to_vec()).collect(),
            has_own_stop_words: false,
            has_offsets: true,
            has_frequencies: true,
            has_highlighting: true,
            has_field_sets: true,
            skips_initial_scan: false,
            temporary_s: None,
            options: Vec::new(),
            fields: Vec::new(),
        }
    }
}

impl Field {
    /// Whether its path in a document may lead to several values.
    pub(crate) fn has_several(&self) -> bool {
        let (mut quote, mut is_in_brackets, mut before) = (None, false, 0);
        self.path.iter().any(|&byte| {
            let is_escaped = before == b'\\';
            let is_several = match (quote, byte) {
                (Some(mark), _) => {
                    quote = quote.filter(|_| byte != mark || is_escaped);
                    false
                }
                (None, b'"' | b'\'') if is_in_brackets => quote.replace(byte).is_some(),
                (None, b'[' | b']') => {
                    is_in_brackets = byte == b'[';
                    false
                }
                (None, b'*' | b'?' | b',' | b':') if is_in_brackets => true,
                (None, b'*' | b'.') => before == b'.',
                _ => false,
            };
            before = if is_escaped { 0 } else { byte };
            is_several
        })
    }

    fn parse(args: &mut Args<'_>, is_json: bool) -> Result<Field> {
        let path = args.next().expect("the caller has looked").to_vec();
        let name = if args.word("AS") { args.next().unwrap_or_default().to_vec() } else { path.clone() };
        let no_type = |name: &[u8]| Error::new(format!("Field `{}` does not have a type", shown(name)));
        let kind = args.next().ok_or_else(|| no_type(&name))?;
        let mut field = Field {
            path,
            name,
            kind: Kind::Numeric,
            place: 0,
            is_sortable: false,
            is_unnormalised: false,
            is_indexed: true,
            indexes_empty: false,
            indexes_missing: false,
            has_suffixes: false,
            is_phonetic: false,
        };
        match kind.to_ascii_uppercase().as_slice() {
            b"TEXT" => field.text(args)?,
            b"TAG" => field.tag(args, is_json)?,
            b"NUMERIC" => {}
            b"GEO" => field.kind = Kind::Geo,
            b"GEOSHAPE" => field.kind = Kind::Shape { is_flat: !args.word("SPHERICAL") && args.word("FLAT") },
            b"VECTOR" => field.kind = Kind::Vector(Box::new(VectorKind::parse(args)?)),
            _ => {
                let name = shown(&field.name);
                return Err(Error::new(format!("Invalid field type for field `{name}`")));
            }
        }
        while field.flag(args) {}
        let keeps_case = is_json || matches!(field.kind, Kind::Tag { is_case_sensitive: true, .. });
        field.is_unnormalised |= field.is_sortable && keeps_case;
        Ok(field)
    }

    fn flag(&mut self, args: &mut Args<'_>) -> bool {
        let is_vector = matches!(self.kind, Kind::Vector(_));
        if !is_vector && args.word("SORTABLE") {
            self.is_sortable = true;
            self.is_unnormalised = args.word("UNF") || matches!(self.kind, Kind::Numeric);
        } else if !is_vector && args.word("NOINDEX") {
            self.is_indexed = false;
        } else if args.word("INDEXMISSING") {
            self.indexes_missing = true;
        } else if matches!(self.kind, Kind::Text { .. } | Kind::Tag { .. }) && args.word("INDEXEMPTY") {
            self.indexes_empty = true;
        } else {
            return false;
        }
        true
    }

    fn text(&mut self, args: &mut Args<'_>) -> Result<()> {
        let (mut weight, mut is_stemmed) = (1.0, true);
        loop {
            if args.word("WEIGHT") {
                let wrong = || bad("weight", "Could not convert argument to expected type");
                weight = float(args.next().unwrap_or_default()).filter(|w| *w >= 0.0).ok_or_else(wrong)?;
            } else if args.word("NOSTEM") {
                is_stemmed = false;
            } else if args.word("PHONETIC") {
                // One algorithm serves all four languages, as in RediSearch.
                self.is_phonetic =
                    ["dm:en", "dm:fr", "dm:pt", "dm:es"].iter().any(|matcher| args.word(matcher));
                if !self.is_phonetic {
                    return Err(bad("PHONETIC", "the matcher is dm:en, dm:fr, dm:pt or dm:es"));
                }
            } else if args.word("WITHSUFFIXTRIE") {
                self.has_suffixes = true;
            } else if args.word("NOSUFFIXTRIE") {
                self.has_suffixes = false;
            } else {
                self.kind = Kind::Text { weight, is_stemmed };
                if !self.flag(args) {
                    return Ok(());
                }
            }
        }
    }

    fn tag(&mut self, args: &mut Args<'_>, is_json: bool) -> Result<()> {
        let (mut separator, mut is_case_sensitive) = ((!is_json).then_some(b','), false);
        loop {
            if args.word("SEPARATOR") {
                let text = args.next().unwrap_or_default();
                let &[byte] = text else {
                    let text = shown(text);
                    return Err(Error::new(format!(
                        "Tag separator must be a single character. Got `{text}`"
                    )));
                };
                separator = Some(byte);
            } else if args.word("CASESENSITIVE") {
                is_case_sensitive = true;
            } else if args.word("WITHSUFFIXTRIE") {
                self.has_suffixes = true;
            } else {
                self.kind = Kind::Tag { separator, is_case_sensitive };
                if !self.flag(args) {
                    return Ok(());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Schema> {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        Schema::parse(&args)
    }

    #[test]
    fn errors_are_those_of_redisearch() {
        for (line, error) in [
            ("SCHEMA a TEXT a TAG", "Duplicate field in schema - a"),
            ("SCHEMA a FOO", "Invalid field type for field `a`"),
            ("SCHEMA a TEXT FOO", "Field `FOO` does not have a type"),
            ("SCHEMA a", "ERR wrong number of arguments for 'FT.CREATE' command"),
            ("FOO SCHEMA a TEXT", "Unknown argument `FOO`"),
            ("PREFIX 2 a SCHEMA a TEXT", "Unknown argument `a`"),
            ("ON FOO SCHEMA a TEXT", "Invalid rule type: FOO"),
            ("SCORE 2 SCHEMA a TEXT", "Invalid score"),
            (
                "SCHEMA a TEXT WEIGHT x",
                "Bad arguments for weight: Could not convert argument to expected type",
            ),
            ("SCHEMA a TAG SEPARATOR xx", "Tag separator must be a single character. Got `xx`"),
            (
                "SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 SORTABLE",
                "Field `SORTABLE` does not have a type",
            ),
        ] {
            assert_eq!(parse(line).map(drop), Err(Error::new(error.into())), "{line}");
        }
    }

    #[test]
    fn some_paths_lead_to_several_values() {
        let has_several =
            |path| parse(&format!("ON JSON SCHEMA {path} TAG")).unwrap().fields[0].has_several();
        for path in ["$.a[*]", "$.*.v", "$..v", "$.a[0,1]", "$.a[1:]", "$.a[?(@.n>1)].v", r#"$["a\\"][*]"#] {
            assert!(has_several(path), "{path}");
        }
        for path in ["$.a.b", "$.a[0]", "$.a:b", r#"$["a,*..\"?"]"#, "$['a:b']"] {
            assert!(!has_several(path), "{path}");
        }
    }

    #[test]
    fn fields_have_names_and_places_among_their_kind() {
        let schema = parse(
            "ON JSON PREFIX 1 k: SCHEMA $.a AS a TEXT WEIGHT 2 SORTABLE $.b AS b TAG $.c AS c TEXT NOSTEM",
        );
        let schema = schema.expect("right");
        assert_eq!(schema.field(b"c").expect("there").place, 1);
        assert_eq!(schema.text_fields(Some(&[b"c".to_vec(), b"b".to_vec()])), 2);
        assert!(schema.covers(b"k:1") && !schema.covers(b"j:1"));
    }
}
