//! The rules `db=`, `alldbs` and `resetdbs`, as in Valkey 9.1. Unlike there, MOVE and COPY also need the database that they read.

use super::check::Denied;
use super::rules::RuleError;
use crate::Args;
use crate::spec::table::Spec;
use crate::spec::{Group, acl, flag};
use crate::text::number::parse_i64;
use std::collections::BTreeSet;

/// The databases that a selector allows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum Databases {
    #[default]
    All,
    Listed(BTreeSet<u32>),
}

impl Databases {
    /// `None`: the rule is about something else.
    pub fn of_rule(rule: &[u8]) -> Option<Result<Databases, RuleError>> {
        let rule = rule.to_ascii_lowercase();
        let number =
            |text: &[u8]| parse_i64(text).and_then(|id| u32::try_from(id).ok()).ok_or(RuleError::Syntax);
        match &rule[..] {
            b"alldbs" => Some(Ok(Databases::All)),
            b"resetdbs" => Some(Ok(Databases::Listed(BTreeSet::new()))),
            rule => {
                let ids = rule.strip_prefix(b"db=")?.split(|byte| *byte == b',');
                Some(ids.map(number).collect::<Result<_, _>>().map(Databases::Listed))
            }
        }
    }

    /// The rule that makes these. `None` for all databases, so that Redis and earlier releases can read such a user.
    pub fn rule(&self) -> Option<String> {
        match self {
            Databases::All => None,
            Databases::Listed(ids) if ids.is_empty() => Some("resetdbs".into()),
            Databases::Listed(ids) => {
                Some(format!("db={}", ids.iter().map(u32::to_string).collect::<Vec<_>>().join(",")))
            }
        }
    }

    pub fn has(&self, db: u16) -> bool {
        match self {
            Databases::All => true,
            Databases::Listed(ids) => ids.contains(&db.into()),
        }
    }

    /// `selected`: the client's database. `None`: there is no client, and only databases among the arguments count.
    pub fn check(&self, selected: Option<u16>, spec: &Spec, args: Args) -> Result<(), Denied> {
        let Databases::Listed(ids) = self else { return Ok(()) };
        let has = |id: i64| u32::try_from(id).is_ok_and(|id| ids.contains(&id));
        // What is no number gets the command's own error.
        let is_denied =
            |place: &usize| args.get(*place).and_then(|arg| parse_i64(arg)).is_some_and(|id| !has(id));
        let (named, uses_selected) = match spec.full_name.as_str() {
            "select" => (vec![1], false),
            "swapdb" => (vec![1, 2], false),
            "move" => (vec![2], true),
            "copy" => {
                ((4..args.len()).filter(|place| args[place - 1].eq_ignore_ascii_case(b"DB")).collect(), true)
            }
            name if OF_ALL_DATABASES.contains(&name) => return Err(Denied::of_database(0)),
            // Indexes show the keys of database 0, whichever is selected.
            _ if spec.command.group == Group::Search && !has(0) => return Err(Denied::of_database(0)),
            _ => (Vec::new(), uses_keys(spec)),
        };
        if uses_selected && selected.is_some_and(|db| !has(db.into())) {
            return Err(Denied::of_database(0));
        }
        named.into_iter().find(is_denied).map_or(Ok(()), |place| Err(Denied::of_database(place)))
    }
}

const OF_ALL_DATABASES: [&str; 8] = [
    "flushall",
    "sync",
    "psync",
    "trimslots",
    "cluster|flushslot",
    "cluster|migrateslots",
    "cluster|cancelslotmigrations",
    "cluster|migration",
];

fn uses_keys(spec: &Spec) -> bool {
    let has_keys = !spec.command.keys.is_empty() && !spec.has(flag::PUBSUB);
    let lists_keys = ["cluster|getkeysinslot", "cluster|countkeysinslot"].contains(&spec.full_name.as_str());
    has_keys || lists_keys || spec.acl & (acl::KEYSPACE | acl::READ | acl::WRITE) != 0
}

/// The database that a SELECT asks for.
pub fn selected_by(spec: &Spec, args: &[impl AsRef<[u8]>]) -> Option<u16> {
    let id = args.get(1).filter(|_| spec.full_name == "select")?;
    parse_i64(id.as_ref())?.try_into().ok()
}
