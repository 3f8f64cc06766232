//! Indexes with their synonyms, aliases and dictionaries: read from a source, and made in a cluster.
//!
//! A snapshot of Shoal begins with the commands that make all of them. Other servers are asked with FT.INFO, which shows less.

use super::servers::{Attempt, Servers, Trouble, ask, unexpected};
use super::{LeftOut, ft_info, shown};
use crate::client::{Address, Client};
use crate::cluster::Result;
use crate::cluster::backup::snapshot::Snapshot;
use proto::resp::{Value, decode};
use std::collections::{BTreeMap, BTreeSet};

/// Name of the fields of a snapshot that hold the commands.
const FIELD: &[u8] = b"shoal-search";

type Name = Vec<u8>;
pub type Command = Vec<Vec<u8>>;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Definitions {
    /// FT.CREATE of each, and then FT.ALTER and FT.SYNUPDATE.
    indexes: BTreeMap<Name, Vec<Command>>,
    /// The index of each.
    aliases: BTreeMap<Name, Name>,
    dictionaries: BTreeMap<Name, BTreeSet<Vec<u8>>>,
}

impl Definitions {
    pub fn read(from: &mut Servers, left_out: &mut LeftOut) -> Result<Definitions> {
        from.insist(|from| Definitions::try_read(from, left_out))
    }

    fn try_read(from: &mut Servers, left_out: &mut LeftOut) -> Attempt<Definitions> {
        let primary = from.primaries.iter().find(|primary| !primary.slots.is_empty());
        let primary = primary.expect("each slot has a primary");
        let address = primary.address.clone();
        if primary.is_shoal {
            let fields = Snapshot::ask(&address, &from.login).and_then(Snapshot::fields);
            match fields.map_err(Trouble::from) {
                Ok(fields) => {
                    let texts = fields.iter().filter(|(name, _)| name == FIELD).map(|(_, text)| text);
                    return Ok(Definitions::parse(texts).ok_or_else(|| unexpected(&address))?);
                }
                // This user may not ask for a snapshot.
                Err(Trouble::Lasting(_)) => {}
                Err(trouble) => return Err(trouble),
            }
        }
        let indexes = from.with(&address, |client| ft_info::indexes(client, left_out))?;
        Ok(Definitions { indexes, ..Definitions::default() })
    }

    fn parse<'a>(texts: impl Iterator<Item = &'a Vec<u8>>) -> Option<Definitions> {
        let mut all = Definitions::default();
        for text in texts {
            let mut text = text.as_slice();
            while !text.is_empty() {
                let (command, len) = decode(text).ok()??;
                text = &text[len..];
                all.add(ft_info::words(command.as_list()?)?)?;
            }
        }
        Some(all)
    }

    fn add(&mut self, mut command: Command) -> Option<()> {
        let name = command.get(1)?.clone();
        match command[0].to_ascii_uppercase().as_slice() {
            b"FT.ALIASADD" => drop(self.aliases.insert(name, command.get(2)?.clone())),
            b"FT.DICTADD" => self.dictionaries.entry(name).or_default().extend(command.drain(2..)),
            _ => {
                // The keys may come before the index. A server that loads a snapshot indexes all of them, too.
                let schema = command.iter().position(|word| word.eq_ignore_ascii_case(b"SCHEMA"));
                let skips =
                    (2..schema.unwrap_or(0)).find(|at| command[*at].eq_ignore_ascii_case(b"SKIPINITIALSCAN"));
                skips.map(|at| command.remove(at));
                self.indexes.entry(name).or_default().push(command);
            }
        }
        Some(())
    }

    /// Adds those of another file. Where two differ under one name, the one that is here stays.
    pub fn merge(&mut self, other: Definitions, file: &str, left_out: &mut LeftOut) {
        const WHY: &str = "Another file has another one of that name.";
        for (name, commands) in other.indexes {
            if *self.indexes.entry(name.clone()).or_insert_with(|| commands.clone()) != commands {
                left_out.add(format!("index {} of {file}", shown(&name)), WHY);
            }
        }
        for (alias, index) in other.aliases {
            if *self.aliases.entry(alias.clone()).or_insert_with(|| index.clone()) != index {
                left_out.add(format!("alias {} of {file}", shown(&alias)), WHY);
            }
        }
        for (name, words) in other.dictionaries {
            self.dictionaries.entry(name).or_default().extend(words);
        }
    }
}

/// Earlier releases took fields that FT.CREATE and FT.ALTER refuse now. The forms that append-only files have still take them.
fn define(client: &mut Client, command: &Command) -> Attempt<Value> {
    match ask(client, command)? {
        Value::Error(text)
            if text.starts_with("Invalid JSONPath") || text.contains("`NOINDEX` and `INDEXMISSING`") =>
        {
            let name =
                if command[0].eq_ignore_ascii_case(b"FT.ALTER") { "FT._ALTERIFNX" } else { "FT._CREATEIFNX" };
            ask(client, &[&[name.into()], &command[1..]].concat())
        }
        reply => Ok(reply),
    }
}

/// Makes definitions in a cluster, and changes them later as the source does.
pub struct Maker {
    /// What the cluster had under the same name is replaced.
    replaces: bool,
    made: Definitions,
}

impl Maker {
    pub fn new(replaces: bool) -> Maker {
        Maker { replaces, made: Definitions::default() }
    }

    /// On return all primaries have the indexes, but for those that the cluster refuses.
    pub fn make(&mut self, wanted: &Definitions, to: &mut Servers, left_out: &mut LeftOut) -> Result<()> {
        if *wanted == Definitions::default() && self.made == *wanted {
            return Ok(());
        }
        to.insist(|to| {
            let address = to.owner(b"").clone();
            let has_indexes = to.with(&address, listed)?.is_some_and(|names| !names.is_empty());
            to.with(&address, |client| self.remove_others(wanted, client))?;
            let there = match has_indexes {
                true => Definitions::try_read(to, &mut LeftOut::default())?,
                false => Definitions::default(),
            };
            to.with(&address, |client| {
                self.make_indexes(wanted, &there, client, left_out)?;
                self.make_names(wanted, &there, client, left_out)
            })
        })?;
        to.insist(|to| to.addresses().iter().try_for_each(|address| self.check_made(to, address)))
    }

    /// Removes what was made here, and is gone at the source since. An error says that it is gone here already.
    fn remove_others(&mut self, wanted: &Definitions, client: &mut Client) -> Attempt<()> {
        for alias in self.made.aliases.keys().filter(|alias| !wanted.aliases.contains_key(*alias)) {
            ask(client, &[&b"FT.ALIASDEL"[..], alias])?;
        }
        for name in self.made.indexes.keys().filter(|name| !wanted.indexes.contains_key(*name)) {
            ask(client, &[&b"FT.DROPINDEX"[..], name])?;
        }
        for (name, words) in &self.made.dictionaries {
            let stays =
                |word: &Vec<u8>| wanted.dictionaries.get(name).is_some_and(|words| words.contains(word));
            let gone: Vec<Vec<u8>> = words.iter().filter(|word| !stays(word)).cloned().collect();
            if !gone.is_empty() {
                ask(client, &[vec![b"FT.DICTDEL".to_vec(), name.clone()], gone].concat())?;
            }
        }
        self.made.aliases.retain(|alias, _| wanted.aliases.contains_key(alias));
        self.made.indexes.retain(|name, _| wanted.indexes.contains_key(name));
        self.made.dictionaries.clone_from(&wanted.dictionaries);
        Ok(())
    }

    fn make_indexes(
        &mut self,
        wanted: &Definitions,
        there: &Definitions,
        client: &mut Client,
        left_out: &mut LeftOut,
    ) -> Attempt<()> {
        for (name, commands) in &wanted.indexes {
            let what = format!("index {}", shown(name));
            let mut done = there.indexes.get(name).map_or(&[][..], Vec::as_slice);
            if done == commands {
                continue;
            }
            if !done.is_empty() && !self.replaces && !self.made.indexes.contains_key(name) {
                left_out.add(what, "The cluster has another index of that name, which stays.");
                continue;
            }
            if !commands.starts_with(done) {
                ask(client, &[&b"FT.DROPINDEX"[..], name])?;
                done = &[];
            }
            // Before the reply, which may be lost.
            self.made.indexes.insert(name.clone(), commands.clone());
            for (at, command) in commands.iter().enumerate().skip(done.len()) {
                let Value::Error(text) = define(client, command)? else { continue };
                let why = format!("The cluster refuses {}: {text}", shown(&command[0]));
                if at > 0 {
                    left_out.add(format!("a part of {what}"), why);
                    continue;
                }
                self.made.indexes.remove(name);
                left_out.add(what, why);
                break;
            }
        }
        Ok(())
    }

    /// Aliases and dictionaries. The cluster's own aliases have gone with an index that was replaced, and come back.
    fn make_names(
        &mut self,
        wanted: &Definitions,
        there: &Definitions,
        client: &mut Client,
        left_out: &mut LeftOut,
    ) -> Attempt<()> {
        let mut run = |what: String, command: Command, left_out: &mut LeftOut| -> Attempt<()> {
            if let Value::Error(text) = ask(client, &command)? {
                left_out.add(what, format!("The cluster refuses {}: {text}", shown(&command[0])));
            }
            Ok(())
        };
        for (alias, index) in &wanted.aliases {
            let what = format!("alias {}", shown(alias));
            let is_taken = there.aliases.get(alias).is_some_and(|other| other != index);
            if is_taken && !self.replaces && !self.made.aliases.contains_key(alias) {
                left_out.add(what, "The cluster has that alias for another index.");
                continue;
            }
            self.made.aliases.insert(alias.clone(), index.clone());
            run(what, vec![b"FT.ALIASUPDATE".to_vec(), alias.clone(), index.clone()], left_out)?;
        }
        for (alias, index) in &there.aliases {
            if self.replaces
                && self.made.indexes.contains_key(index)
                && !self.made.aliases.contains_key(alias)
            {
                let command = vec![b"FT.ALIASUPDATE".to_vec(), alias.clone(), index.clone()];
                run(format!("alias {}", shown(alias)), command, left_out)?;
            }
        }
        for (name, words) in &wanted.dictionaries {
            let command = [b"FT.DICTADD".to_vec(), name.clone()].into_iter().chain(words.iter().cloned());
            run(format!("dictionary {}", shown(name)), command.collect(), left_out)?;
        }
        Ok(())
    }

    /// Nodes learn of an index a moment after the one that was asked to make it.
    fn check_made(&self, to: &mut Servers, address: &Address) -> Attempt<()> {
        let Some(names) = to.with(address, listed)? else { return Ok(()) };
        match self.made.indexes.keys().find(|name| !names.contains(name)) {
            Some(name) => Err(Trouble::Passing(format!("{address} has no index {}", shown(name)))),
            None => Ok(()),
        }
    }
}

/// The names of all indexes. `None`: the server does not say.
fn listed(client: &mut Client) -> Attempt<Option<Vec<Name>>> {
    Ok(ask(client, &["FT._LIST"])?.as_list().and_then(ft_info::words))
}
