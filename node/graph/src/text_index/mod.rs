//! Full-text indexes. Words, languages and the query language are those of `search`. The postings are part of a version.
//!
//! The terms of a text are its words, `+` and the stem of each word that differs from it, and `<` and its sound if that is asked for.

mod query;

pub use query::search;

use crate::error::refuse;
use crate::value::Value;
use crate::work::{Held, Work};
use crate::{Error, Result};
use search::document::Stems;
use search::text::{Language, lower, sound};
use std::collections::BTreeMap;
use storage::value::property_graph::{
    Editor, Entity, Index, IndexKind, Indexed, Stored, TERM_BYTES_MAX, TextOptions, Version,
};

/// As in RediSearch.
const STOP_WORDS_MAX: usize = 1024;

/// Reads the options of a new index. All text indexes of a label have one language and the same stop words.
pub fn options<'v>(
    graph: &Version,
    on: Indexed,
    option: &dyn Fn(&str) -> Option<&'v Value>,
) -> Result<TextOptions> {
    let sibling =
        graph.indexes_of(on.entity, on.label).iter().find_map(Index::text).map(|index| &index.options);
    let language = match option("language") {
        Some(Value::Text(name)) => {
            Language::named(name.as_bytes()).ok_or_else(|| Error::new("Language is not supported"))?.name()
        }
        Some(_) => refuse!("Language must be string"),
        None => sibling.map_or(Language::default().name(), |sibling| &sibling.language),
    };
    let stop_word = |word: &Value| match word {
        Value::Text(word) => Ok(lower(word.as_bytes())),
        _ => refuse!("Stopword must be string"),
    };
    let stop_words = match option("stopwords") {
        Some(Value::List(words)) if words.len() <= STOP_WORDS_MAX => {
            words.iter().map(stop_word).collect::<Result<_>>()?
        }
        Some(Value::List(_)) => refuse!("An index can have {STOP_WORDS_MAX} stopwords at most"),
        Some(_) => refuse!("Stopwords must be array"),
        // FalkorDB has none by default.
        None => sibling.map(|sibling| sibling.stop_words.clone()).unwrap_or_default(),
    };
    if sibling.is_some_and(|sibling| sibling.language != language || sibling.stop_words != stop_words) {
        refuse!("Can not override index configuration");
    }
    let Some(weight) =
        option("weight").map_or(Some(1.0), Value::as_float).filter(|weight| weight.is_finite())
    else {
        refuse!("Weight must be numeric")
    };
    let Value::Bool(is_unstemmed) = option("nostem").unwrap_or(&Value::Bool(false)) else {
        refuse!("Nostem must be bool")
    };
    let is_phonetic = match option("phonetic") {
        Some(Value::Text(matcher)) => matcher != "no",
        Some(_) => refuse!("Phonetic must be string"),
        None => false,
    };
    Ok(TextOptions {
        language: language.to_owned(),
        stop_words,
        weight,
        is_stemmed: !is_unstemmed,
        is_phonetic,
    })
}

/// Gives a new index the postings of all that have its label.
pub fn fill(editor: &mut Editor<'_>, on: Indexed, work: &Work<'_>) -> Result<()> {
    let graph = editor.graph().clone();
    graph.ids(on.entity, Some(on.label)).try_for_each(|id| index(editor, on, id, true, work))
}

/// Changes the postings of all that was touched since the last flush. The caller flushes next.
pub fn update(editor: &mut Editor<'_>, work: &Work<'_>) -> Result<()> {
    for entity in Entity::ALL {
        let is_text = |on: &Indexed| on.entity == entity && on.kind == IndexKind::Text;
        let all: Vec<Indexed> =
            editor.graph().indexes().iter().map(|index| index.on).filter(is_text).collect();
        let ids = if all.is_empty() { Vec::new() } else { editor.unflushed(entity)?.to_vec() };
        for on in all {
            work.spend(10 * ids.len())?;
            for &id in &ids {
                if [editor.graph(), editor.flushed()]
                    .iter()
                    .any(|graph| graph.has(entity, Some(on.label), id))
                {
                    index(editor, on, id, false, work)?;
                }
            }
        }
    }
    Ok(())
}

fn index(editor: &mut Editor<'_>, on: Indexed, id: u32, is_new_index: bool, work: &Work<'_>) -> Result<()> {
    let old = text_of(editor.flushed(), on, id).filter(|_| !is_new_index).unwrap_or_default();
    let new = text_of(editor.graph(), on, id).unwrap_or_default();
    work.spend(100)?;
    if Stored::Text(old) == Stored::Text(new) {
        return Ok(());
    }
    let analyzer = Analyzer::of(
        &editor.graph().index(on).and_then(Index::text).expect("the caller has found it").options,
    );
    let mut held = work.held();
    let (old, new) = (analyzer.terms(old, work, &mut held)?, analyzer.terms(new, work, &mut held)?);
    for (terms, others, is_added) in [(&old, &new, false), (&new, &old, true)] {
        let changed = terms.iter().filter(|&(term, count)| others.get(term) != Some(count));
        let changed: Vec<_> = changed.map(|(term, &count)| (&term[..], count)).collect();
        editor.set_postings(on, id, &changed, is_added)?;
    }
    Ok(())
}

/// Only strings are indexed.
fn text_of(graph: &Version, on: Indexed, id: u32) -> Option<&[u8]> {
    if let Stored::Text(text) = graph.indexed_value(on, id)? { Some(text) } else { None }
}

/// How one index makes terms.
struct Analyzer<'a> {
    options: &'a TextOptions,
    language: Language,
}

impl Analyzer<'_> {
    fn of(options: &TextOptions) -> Analyzer<'_> {
        let language = Language::named(options.language.as_bytes()).unwrap_or_default();
        Analyzer { options, language }
    }

    /// Calls `each` with the words of a text but its stop words, in order.
    fn words(&self, text: &[u8], work: &Work<'_>, each: &mut dyn FnMut(Vec<u8>) -> Result<()>) -> Result<()> {
        work.spend(20 * text.len())?;
        let mut outcome = Ok(());
        self.language.split(text, &mut |word| {
            if outcome.is_ok() && !self.options.stop_words.contains(&word.text) {
                outcome = each(term(word.text));
            }
        });
        outcome
    }
    fn stem(&self, word: &[u8]) -> Option<Vec<u8>> {
        self.options.is_stemmed.then(|| Stems::of(self.language).stem(word).map(term))?
    }
    fn sound(&self, word: &[u8]) -> Option<Vec<u8>> {
        self.options.is_phonetic.then(|| sound(word))?
    }

    /// Each with its count.
    fn terms(&self, text: &[u8], work: &Work<'_>, held: &mut Held<'_>) -> Result<BTreeMap<Vec<u8>, u8>> {
        let mut terms = BTreeMap::<Vec<u8>, u8>::new();
        self.words(text, work, &mut |word| {
            for term in [self.stem(&word).as_deref().map(marked_stem), self.sound(&word), Some(word)]
                .into_iter()
                .flatten()
            {
                let (bytes, count) = (80 + term.len(), terms.entry(term).or_default());
                held.add(if *count == 0 { bytes } else { 0 })?;
                *count = count.saturating_add(1);
            }
            work.spend(400)
        })?;
        Ok(terms)
    }
}

/// What postings can hold of a word, with room for a mark.
fn term(mut word: Vec<u8>) -> Vec<u8> {
    word.retain(|&byte| byte != 0);
    word.truncate(TERM_BYTES_MAX - 1);
    word
}

fn marked_stem(stem: &[u8]) -> Vec<u8> {
    [b"+", stem].concat()
}
