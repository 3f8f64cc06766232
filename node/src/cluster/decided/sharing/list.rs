//! All users, all libraries, all scripts or all indexes of a cluster, as they travel and lie on the disk.
//!
//! A list is a RESP array: its format, a salt, the last flush, the cause and the reply of its last change, then names and texts.
//! The text of a user is its line of ACL LIST, which has only hashes of passwords.

use super::version::ListId;
use crate::acl::change::{read_user, rules};
use crate::cluster::decided::indexes;
use crate::env::Env;
use crate::shared::Shared;
use engine::acl::{DEFAULT, User};
use engine::script::cache::{Script, parse_sha};
use engine::script::library::LibrarySet;
use proto::resp::{Value, decode, encode_command};
use search::definitions::Definitions;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Of one list. Choice: each change sends and writes its list whole.
pub const BYTES_MAX: usize = 64 << 20;

pub type Words = Vec<Vec<u8>>;
/// By name.
pub type Texts = BTreeMap<Vec<u8>, Vec<u8>>;

/// Its number is the place of the list in a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Users = 0,
    Libraries = 1,
    Scripts = 2,
    /// With aliases and dictionaries. It is in no version.
    Indexes = 3,
}

#[derive(Clone, PartialEq, Eq)]
pub struct List {
    pub kind: Kind,
    /// Random, so that the digest in the topology confirms no guess of a password.
    pub salt: Vec<u8>,
    /// Changes with each SCRIPT FLUSH.
    pub last_flush: Vec<u8>,
    /// Digest of the salt and of the command that made this list.
    pub cause: Vec<u8>,
    /// What that command was answered.
    pub reply: Vec<u8>,
    pub texts: Texts,
}

/// A list that a node can put in force without further work.
pub struct Prepared {
    pub id: ListId,
    pub bytes: Vec<u8>,
    pub list: List,
    pub contents: Contents,
}

pub enum Contents {
    Users(Vec<User>),
    Libraries(Arc<LibrarySet>),
    Scripts(Vec<Arc<Script>>),
    Indexes(Arc<Definitions>),
}

impl Kind {
    /// Those of a version.
    pub const ALL: [Kind; 3] = [Kind::Users, Kind::Libraries, Kind::Scripts];

    pub fn name(self) -> &'static str {
        ["users", "libraries", "scripts", "indexes"][self as usize]
    }
    fn format(self) -> Vec<u8> {
        format!("shoal {} 1", self.name()).into_bytes()
    }
}

impl List {
    /// What this node has at present. Nodes that have the same make the same bytes of it.
    pub fn of_node<E: Env>(shared: &Shared<E>, kind: Kind) -> List {
        let scripts = &shared.engine.scripts;
        let texts = match kind {
            Kind::Users => {
                texts_of_users(&shared.engine.table, shared.users.all().iter().map(|user| &**user))
            }
            Kind::Libraries => texts_of_libraries(&scripts.libraries.set()),
            Kind::Scripts => {
                scripts.cache.kept().iter().map(|s| (s.name.as_bytes().to_vec(), s.body.clone())).collect()
            }
            Kind::Indexes => texts_of_indexes(shared.engine.search.defined()),
        };
        List::of(kind, texts)
    }
    pub fn of(kind: Kind, texts: Texts) -> List {
        List { kind, salt: Vec::new(), last_flush: Vec::new(), cause: Vec::new(), reply: Vec::new(), texts }
    }

    /// Its name and bytes, for the version with this number.
    pub fn encode(&self, number: u64) -> (ListId, Vec<u8>) {
        let format = self.kind.format();
        let head = [&format, &self.salt, &self.last_flush, &self.cause, &self.reply];
        let texts = self.texts.iter().flat_map(|(name, text)| [name, text]);
        let bytes = join(&head.into_iter().chain(texts).collect::<Vec<_>>());
        (ListId { is_of_indexes: self.kind == Kind::Indexes, number, digest: digest(&bytes) }, bytes)
    }

    pub fn decode(id: &ListId, bytes: &[u8]) -> Result<List, String> {
        if digest(bytes) != id.digest {
            return Err(format!("the list {id} is damaged"));
        }
        let read = || {
            let mut words = split(bytes)?.into_iter();
            let format = words.next()?;
            let kind = Kind::ALL.into_iter().chain([Kind::Indexes]).find(|kind| kind.format() == format)?;
            let (salt, last_flush, cause, reply) =
                (words.next()?, words.next()?, words.next()?, words.next()?);
            let texts = std::iter::from_fn(|| words.next().zip(words.next())).collect();
            Some(List { kind, salt, last_flush, cause, reply, texts })
        };
        read().ok_or_else(|| format!("the list {id} has the format of another release"))
    }

    fn users<E: Env>(&self, shared: &Shared<E>) -> Result<Vec<User>, String> {
        let (rules, read) = (rules(shared), &shared.state.sharing.read_users);
        let (mut before, mut by_line) = (std::mem::take(&mut *proto::lock(read)), BTreeMap::new());
        let mut users = Vec::with_capacity(self.texts.len());
        for (name, line) in &self.texts {
            let user = before.remove(line).map_or_else(|| read_user(&rules, line), Ok);
            let user = user.map_err(|error| format!("user {}: {error}", name.escape_ascii()))?;
            users.push(user.clone());
            by_line.insert(line.clone(), user);
        }
        *proto::lock(read) = by_line;
        Ok(users)
    }

    /// Reads the rules of users, and compiles libraries.
    fn contents<E: Env>(&self, shared: &Shared<E>) -> Result<Contents, String> {
        let engine = &shared.engine;
        let plain = |error: engine::Error| error.to_string().trim_start_matches("ERR ").to_string();
        Ok(match self.kind {
            Kind::Users if !self.texts.contains_key(DEFAULT) => {
                return Err("the default user is missing".into());
            }
            Kind::Users => Contents::Users(self.users(shared)?),
            Kind::Indexes => {
                let all = self.texts.iter().map(|(name, text)| {
                    Some((indexes::defined(std::str::from_utf8(name).ok()?)?, text.clone()))
                });
                Contents::Indexes(Arc::new(
                    all.collect::<Option<_>>().ok_or("a definition is of another release")?,
                ))
            }
            Kind::Libraries => {
                let texts = self.texts.values().map(Vec::as_slice);
                Contents::Libraries(Arc::new(engine.scripts.libraries.set().with_only(texts).map_err(plain)?))
            }
            Kind::Scripts => {
                let scripts = self.texts.iter().map(|(name, text)| {
                    let known = parse_sha(name).and_then(|sha| engine.scripts.cache.get(&sha));
                    known.map_or_else(|| engine::script::run::new_script(engine, text), Ok)
                });
                Contents::Scripts(scripts.collect::<Result<_, _>>().map_err(plain)?)
            }
        })
    }
}

impl Prepared {
    /// May take long: the control thread does not call it while it serves.
    pub fn new<E: Env>(shared: &Shared<E>, (id, bytes): (ListId, Vec<u8>)) -> Result<Arc<Prepared>, String> {
        let list = List::decode(&id, &bytes)?;
        if bytes.len() > BYTES_MAX {
            return Err(format!(
                "The {} of a cluster may take {} MiB together",
                list.kind.name(),
                BYTES_MAX >> 20
            ));
        }
        Ok(Arc::new(Prepared { id, bytes, contents: list.contents(shared)?, list }))
    }
}

pub fn texts_of_users<'u>(table: &engine::Table, users: impl Iterator<Item = &'u User>) -> Texts {
    users.map(|user| (user.name.clone(), user.line(table))).collect()
}

pub fn texts_of_indexes(all: Definitions) -> Texts {
    all.into_iter().map(|(defined, text)| (indexes::name(&defined).into_bytes(), text)).collect()
}

pub fn texts_of_libraries(set: &LibrarySet) -> Texts {
    set.libraries.iter().map(|(name, library)| (name.as_bytes().to_vec(), library.text.clone())).collect()
}

/// The names of those of `texts` that `other` lacks or has otherwise, for a message. `None`: there are none.
pub fn names_unlike(texts: &Texts, other: &Texts) -> Option<String> {
    const SHOWN_MAX: usize = 10;
    let mut unlike = texts.iter().filter(|(name, text)| other.get(*name) != Some(text));
    let mut names: Vec<_> =
        unlike.by_ref().take(SHOWN_MAX).map(|(name, _)| name.escape_ascii().to_string()).collect();
    names.extend(unlike.next().map(|_| "and more".to_string()));
    (!names.is_empty()).then(|| names.join(", "))
}

pub fn digest(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(&Sha256::digest(bytes))
}

pub fn join<A: AsRef<[u8]>>(words: &[A]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_command(words, &mut bytes);
    bytes
}

pub fn split(bytes: &[u8]) -> Option<Words> {
    let (Value::Array(values), _) = decode(bytes).ok()?? else { return None };
    values.into_iter().map(|value| if let Value::Bulk(word) = value { Some(word) } else { None }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_stays_and_damage_is_noticed() {
        let bytes = join(&["shoal libraries 1", "salt", "", "cause", "+OK\r\n", "name", "text"]);
        let id = ListId { is_of_indexes: false, number: 3, digest: digest(&bytes) };
        let list = List::decode(&id, &bytes).unwrap();
        assert_eq!((list.kind, &list.texts[&b"name"[..]][..]), (Kind::Libraries, &b"text"[..]));
        assert!(List::decode(&id, &bytes[1..]).is_err());
        assert_eq!(list.encode(3), (id, bytes));
    }
}
