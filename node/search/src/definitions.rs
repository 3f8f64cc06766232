//! Which indexes there are, as text: for files, for replicas, and for a cluster, whose nodes all have the same.

use crate::args::Args;
use crate::catalogue::{Catalogue, NO_INDEX, Names};
use crate::error::{Error, Result, shown};
use crate::index::Index;
use proto::resp::{Value as Resp, decode, encode_command};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What is defined by itself. An index comes before its other names.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Defined {
    Index(Vec<u8>),
    Alias(Vec<u8>),
    Dictionary(Vec<u8>),
}

/// Each with the commands that make it, as clients send them.
pub type Definitions = BTreeMap<Defined, Vec<u8>>;

/// The name of the index in the definition of an alias.
pub fn index_of_alias(text: &[u8]) -> Option<Vec<u8>> {
    Some(decode(text).ok()??.0.as_list()?.get(2)?.as_bytes()?.to_vec())
}

impl Names {
    fn definition(&self, defined: &Defined) -> Option<Vec<u8>> {
        let mut text = Vec::new();
        match defined {
            Defined::Index(name) => self
                .indexes
                .get(name)?
                .definition()
                .iter()
                .for_each(|command| encode_command(command, &mut text)),
            Defined::Alias(alias) => {
                encode_command(&[&b"FT.ALIASADD"[..], alias, self.aliases.get(alias)?], &mut text)
            }
            Defined::Dictionary(name) => {
                let words = self.dictionaries.get(name)?.iter().map(Vec::as_slice);
                encode_command(
                    &Vec::from_iter([&b"FT.DICTADD"[..], name].into_iter().chain(words)),
                    &mut text,
                );
            }
        }
        Some(text)
    }
}

impl Catalogue {
    pub fn defined(&self) -> Definitions {
        let names = self.names();
        let all = (names.indexes.keys().cloned().map(Defined::Index))
            .chain(names.aliases.keys().cloned().map(Defined::Alias))
            .chain(names.dictionaries.keys().cloned().map(Defined::Dictionary));
        all.filter_map(|defined| names.definition(&defined).map(|text| (defined, text))).collect()
    }
    /// One of [`Catalogue::defined`].
    pub fn definition(&self, defined: &Defined) -> Option<Vec<u8>> {
        self.names().definition(defined)
    }

    /// The commands that make all of this again; one text for each index, so that none is long.
    pub fn definitions(&self) -> Vec<Vec<u8>> {
        let mut all = self.defined();
        for (alias, of) in self.aliases() {
            let text = all.remove(&Defined::Alias(alias)).unwrap_or_default();
            all.entry(Defined::Index(of)).or_default().extend_from_slice(&text);
        }
        all.into_values().collect()
    }

    /// Makes again what [`Catalogue::definitions`] has given, or takes one of the [`crate::files::Pieces`] that follow.
    /// Documents are put in later.
    pub fn load(&self, text: &[u8], seed: u64, now_ms: i64) -> Result<()> {
        if let Some(piece) = text.strip_prefix(crate::files::graphs::MARK) {
            // Vectors whose links cannot be read are linked anew.
            return self.load_graph(piece).or(Ok(()));
        }
        self.replay(text, seed, now_ms, true)
    }

    /// `is_loaded`: the keys come from a file, which does not say which of them SKIPINITIALSCAN has left out. So all are indexed.
    fn replay(&self, mut text: &[u8], seed: u64, now_ms: i64, is_loaded: bool) -> Result<()> {
        const BROKEN: Error = Error::text("the definition of an index is no command");
        while !text.is_empty() {
            let (command, len) = decode(text).ok().flatten().ok_or(BROKEN)?;
            text = &text[len..];
            let words: Option<Vec<&[u8]>> =
                command.as_list().map(|list| list.iter().filter_map(Resp::as_bytes).collect());
            let words = words.filter(|words| !words.is_empty()).ok_or(BROKEN)?;
            self.carry_out(&words, seed, now_ms, true)?;
            if is_loaded
                && words[0].eq_ignore_ascii_case(b"FT.CREATE")
                && let Some(index) = self.find(words[1], now_ms)
                && index.schema().skips_initial_scan
            {
                index.reset(None);
            }
        }
        Ok(())
    }

    /// Carries out a command that changes which indexes there are, without their documents. Returns the number that it answers with,
    /// if it does.
    pub fn carry_out(
        &self,
        command: &[&[u8]],
        seed: u64,
        now_ms: i64,
        is_replayed: bool,
    ) -> Result<Option<usize>> {
        let name = command[0].to_ascii_uppercase();
        match (name.as_slice(), &command[1..]) {
            (b"FT.CREATE", args) => self.create(args, seed, now_ms, is_replayed).map(drop)?,
            (b"FT.ALTER", args) => self.alter(args, now_ms).map(drop)?,
            (b"FT.DROPINDEX", [name, ..]) => self
                .remove(name)
                .map(drop)
                .ok_or_else(|| Error::index_not_found(name, "Unknown Index name"))?,
            (b"FT.ALIASADD", [alias, name]) => self.add_alias(alias, name, is_replayed)?,
            (b"FT.ALIASUPDATE", [alias, name]) => self.add_alias(alias, name, true)?,
            (b"FT.ALIASDEL", [alias]) => self.remove_alias(alias)?,
            (b"FT.DICTADD", [name, words @ ..]) => return Ok(Some(self.add_words(name, words))),
            (b"FT.DICTDEL", [name, words @ ..]) => return Ok(Some(self.remove_words(name, words))),
            (b"FT.SYNUPDATE", [name, group, words @ ..]) => {
                let index = self.find(name, now_ms).ok_or_else(|| Error::index_not_found(name, NO_INDEX))?;
                let mut words = Args::new(words);
                words.word("SKIPINITIALSCAN");
                self.add_synonyms(&index, group, &words.collect::<Vec<_>>());
            }
            (name, _) => return Err(Error::new(format!("'{}' makes no index", shown(name)))),
        }
        Ok(None)
    }

    /// Becomes what is wanted: only what differs is made anew. Returns indexes that are gone, which take time to be freed, and what
    /// could not be made.
    pub fn become_defined(
        &self,
        wanted: &Definitions,
        seed: u64,
        now_ms: i64,
    ) -> (Vec<Arc<Index>>, Vec<Error>) {
        self.redefine(&self.defined(), wanted, seed, now_ms, false)
    }

    /// As [`Catalogue::become_defined`], for some definitions: `before` are those of them that it has. An index comes with its aliases.
    /// `is_loaded`: the keys come from a file, so new indexes take all of them.
    pub fn redefine(
        &self,
        before: &Definitions,
        wanted: &Definitions,
        seed: u64,
        now_ms: i64,
        is_loaded: bool,
    ) -> (Vec<Arc<Index>>, Vec<Error>) {
        let (mut gone, mut errors) = (Vec::new(), Vec::new());
        for (defined, text) in before {
            let next = wanted.get(defined);
            // What was added to an index since needs no new one.
            if next.is_some_and(|next| next.starts_with(text) && !matches!(defined, Defined::Dictionary(_))) {
                continue;
            }
            match defined {
                Defined::Index(name) => gone.extend(self.remove(name)),
                // It goes with its index.
                Defined::Alias(alias) => _ = self.remove_alias(alias),
                Defined::Dictionary(name) => self.forget_words(name),
            }
        }
        for (defined, text) in wanted {
            let known =
                self.definition(defined).filter(|left| text.starts_with(left)).map_or(0, |left| left.len());
            errors.extend(self.replay(&text[known..], seed, now_ms, is_loaded).err());
        }
        self.load_early_graphs();
        (gone, errors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(catalogue: &Catalogue, command: &str) -> Result<Option<usize>> {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        catalogue.carry_out(&words, 1, 0, false)
    }

    #[test]
    fn another_node_becomes_the_same_and_keeps_the_documents_of_what_did_not_change() {
        let (one, other) = (Catalogue::default(), Catalogue::default());
        let agree = |one: &Catalogue, other: &Catalogue| {
            let (_, errors) = other.become_defined(&one.defined(), 1, 0);
            assert!(errors.is_empty(), "{errors:?}");
            assert_eq!(other.defined(), one.defined());
        };
        for command in [
            "FT.CREATE a SCHEMA t TEXT",
            "FT.CREATE b SCHEMA n NUMERIC",
            "FT.ALIASADD c a",
            "FT.DICTADD words x y",
            "FT.SYNUPDATE a group x y",
        ] {
            run(&one, command).unwrap();
            agree(&one, &other);
        }
        let (a, b) = (other.find(b"a", 0).unwrap(), other.find(b"b", 0).unwrap());
        for command in [
            "FT.ALTER a SCHEMA ADD n NUMERIC",
            "FT.DICTDEL words x",
            "FT.ALIASUPDATE c b",
            "FT.DROPINDEX a",
            "FT.CREATE a SCHEMA t TAG",
        ] {
            run(&one, command).unwrap();
            agree(&one, &other);
        }
        assert!(!Arc::ptr_eq(&a, &other.find(b"a", 0).unwrap()), "it was made anew");
        assert!(Arc::ptr_eq(&b, &other.find(b"b", 0).unwrap()));
        assert_eq!(run(&one, "FT.DICTADD words y z"), Ok(Some(1)));
        assert_eq!(run(&one, "FT.CREATE a SCHEMA t TEXT"), Err(Error::text("Index already exists")));
    }
}
