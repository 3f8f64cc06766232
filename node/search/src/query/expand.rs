//! What is searched for as well: the stems of words, their sounds and their synonyms.

use super::parse::check_copied;
use super::{Node, NodeKind};
use crate::error::{Error, Result};
use crate::index::Synonyms;
use crate::index::document::Stems;
use crate::schema::{Kind, Schema};
use crate::work::Work;

/// Which other forms EXPANDER asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expander {
    All,
    Stems,
    Synonyms,
    /// As in RediSearch, it disregards the attribute `$phonetic`.
    Sounds,
}

/// Adds other forms to the words of a query, but not to those that are to be missing or may be so.
pub fn expand(node: &mut Node, schema: &Schema, stems: &Stems, synonyms: &Synonyms) {
    // What passes the limits keeps the words that it has by then.
    _ = expand_within(node, schema, stems, synonyms, Expander::All, &mut 0, &Work::without_caller());
}

/// `bytes`: of the synonyms that were added so far.
pub(crate) fn expand_within(
    node: &mut Node,
    schema: &Schema,
    stems: &Stems,
    synonyms: &Synonyms,
    expander: Expander,
    bytes: &mut usize,
    work: &Work<'_>,
) -> Result<()> {
    match &mut node.kind {
        NodeKind::Word { word, expansions } if !word.is_empty() && !is_number(word) => {
            if matches!(expander, Expander::All | Expander::Synonyms)
                && let Some(groups) = synonyms.get(word)
            {
                work.spend(20 * synonyms.len())?;
                let others = synonyms.iter().filter(|(other, of)| *other != word && !of.is_disjoint(groups));
                expansions.extend(others.map(|(other, _)| other.clone()));
                *bytes += expansions.iter().map(|word| size_of_val(word) + word.len()).sum::<usize>();
                check_copied(*bytes)?;
            }
            work.spend(
                schema.fields.len() * (1 + node.fields.as_ref().map_or(0, Vec::len)) + 4 * word.len(),
            )?;
            let has_sounds = has_sounds(schema, node.fields.as_deref());
            let is_phonetic = match expander {
                Expander::All => node.attributes.is_phonetic,
                Expander::Sounds => None,
                Expander::Stems | Expander::Synonyms => Some(false),
            };
            if !has_sounds && is_phonetic == Some(true) {
                return Err(Error::text("field does not support phonetics"));
            }
            if has_sounds && is_phonetic != Some(false) {
                expansions.extend(crate::language::sound::sound(word));
            }
            if matches!(expander, Expander::All | Expander::Stems)
                && is_stemmed(schema, node.fields.as_deref())
            {
                let stem = stems.stem(word);
                expansions.push([b"+", stem.as_deref().unwrap_or(word)].concat());
                expansions.extend(stem);
            }
        }
        NodeKind::And(nodes) | NodeKind::Or(nodes) => {
            for part in nodes {
                part.attributes.is_phonetic =
                    part.attributes.is_phonetic.or(node.attributes.is_phonetic.filter(|is| !is));
                expand_within(part, schema, stems, synonyms, expander, bytes, work)?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn has_sounds(schema: &Schema, fields: Option<&[Vec<u8>]>) -> bool {
    schema
        .fields
        .iter()
        .any(|field| field.is_phonetic && fields.is_none_or(|names| names.contains(&field.name)))
}

fn is_number(word: &[u8]) -> bool {
    word.strip_prefix(b"-").unwrap_or(word).iter().all(u8::is_ascii_digit)
}

/// Whether the words of some of the fields have stems in the index.
fn is_stemmed(schema: &Schema, fields: Option<&[Vec<u8>]>) -> bool {
    let is_meant = |name: &Vec<u8>| fields.is_none_or(|fields| fields.contains(name));
    let mut texts = schema.fields.iter().filter(|field| is_meant(&field.name)).filter_map(|f| match f.kind {
        Kind::Text { is_stemmed, .. } => Some(is_stemmed),
        _ => None,
    });
    // Of fields that are no text the form does not matter.
    texts.clone().next().is_none() || texts.any(|is_stemmed| is_stemmed)
}
