//! Chinese words of a query, which documents have as several words.

use super::parse::check_parts;
use super::{Node, NodeKind, Pattern};
use crate::error::Result;
use crate::language::chinese::{is_han, split, words_of};
use std::collections::BTreeSet;

/// Makes phrases of the Chinese words of a query, and of their synonyms.
pub fn split_query(root: &mut Node, stop_words: &BTreeSet<Vec<u8>>) -> Result<()> {
    QuerySplitter { stop_words, count: 0 }.node(root)
}

/// Whether a Chinese document has this word in another form: as several words, or with other letters.
fn is_divided(word: &[u8]) -> bool {
    if word.is_ascii() {
        return false;
    }
    let mut is_whole = false;
    split(word, &mut |part| is_whole |= part.text == word);
    !is_whole
}

struct QuerySplitter<'a> {
    stop_words: &'a BTreeSet<Vec<u8>>,
    /// Characters and other words so far.
    count: usize,
}

impl QuerySplitter<'_> {
    fn node(&mut self, node: &mut Node) -> Result<()> {
        let kind = match &mut node.kind {
            NodeKind::Word { word, expansions } => {
                // In the dictionary stems begin with `+`, and sounds with `<`.
                let synonyms = expansions.iter().filter(|form| !matches!(form.first(), Some(b'+' | b'<')));
                let forms = std::iter::once(&*word).chain(synonyms).filter(|form| is_divided(form));
                let mut all: Vec<Node> =
                    forms.map(|form| self.all_words(form).map(Node::new)).collect::<Result<_>>()?;
                if all.is_empty() {
                    return Ok(());
                }
                // Documents in other languages have the whole word.
                all.push(Node::new(node.kind.clone()));
                NodeKind::Or(all)
            }
            NodeKind::Pattern(Pattern::Prefix(word) | Pattern::Suffix(word) | Pattern::Infix(word))
                if is_han(word) =>
            {
                self.phrase(&[word])?
            }
            NodeKind::Phrase(words) if !words.iter().all(|word| word.is_ascii()) => self.phrase(words)?,
            NodeKind::And(nodes) | NodeKind::Or(nodes) => {
                return nodes.iter_mut().try_for_each(|node| self.node(node));
            }
            NodeKind::Not(node) | NodeKind::Maybe(node) => return self.node(node),
            _ => return Ok(()),
        };
        node.kind = kind;
        if let Some(fields) = node.fields.clone() {
            node.set_fields(&fields);
        }
        Ok(())
    }

    /// A document needs all words that the dictionary finds in a text.
    fn all_words(&mut self, text: &[u8]) -> Result<NodeKind> {
        let words = words_of(text);
        let words = words.iter().filter(|word| !self.stop_words.contains(*word));
        let all: Vec<Node> = words.map(|word| self.phrase(&[word]).map(Node::new)).collect::<Result<_>>()?;
        Ok(if all.is_empty() { NodeKind::Empty } else { NodeKind::And(all) })
    }

    fn phrase(&mut self, words: &[impl AsRef<[u8]>]) -> Result<NodeKind> {
        let mut parts = Vec::new();
        words.iter().for_each(|word| split(word.as_ref(), &mut |part| parts.push(part.text)));
        parts.retain(|part| !self.stop_words.contains(part));
        self.count += parts.len();
        check_parts(self.count)?;
        Ok(if parts.is_empty() { NodeKind::Empty } else { NodeKind::Phrase(parts) })
    }
}
