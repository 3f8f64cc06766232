//! Rules about commands, kept in the order in which they came, so that ACL LIST shows users as they were made.

use super::selector::Selector;
use crate::spec::acl;
use crate::spec::table::{Spec, Table};

/// `+get`, `-@write`: a rule that still has an effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CommandRule {
    pub is_allowed: bool,
    pub subject: Subject,
}

/// What a rule is about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Subject {
    Category(u64),
    /// By id of its spec.
    Command(usize),
    /// A command with this first argument, in lower case.
    FirstArg(usize, Vec<u8>),
    /// A command of a newer Redis, or a subcommand of one, in lower case. The rule has no effect here.
    Missing(String),
}

/// Commands of Redis 8.10 and 8.12 that Shoal lacks.
const MISSING: &str = "backup bitconvert bitrangeintarray bitroarop bless bzmove himport saddex sexpire sexpireat spersist spexpire \
    spexpireat spttl sttl zmove zmovemember";

impl Subject {
    /// `None`: the name is not that of a missing command.
    pub fn missing(name: &[u8]) -> Option<Subject> {
        let name = String::from_utf8(name.to_ascii_lowercase()).ok()?;
        let (command, sub) = name.split_once('|').unwrap_or((&name, ""));
        let is_known =
            MISSING.split(' ').any(|known| known == command) && sub.bytes().all(|c| c.is_ascii_lowercase());
        is_known.then_some(Subject::Missing(name))
    }
}

impl CommandRule {
    fn describe(&self, table: &Table) -> String {
        let sign = if self.is_allowed { '+' } else { '-' };
        let name = |id: &usize| &table.specs()[*id].full_name;
        match &self.subject {
            Subject::Category(category) => format!("{sign}@{}", acl::name(*category)),
            Subject::Command(id) => format!("{sign}{}", name(id)),
            Subject::FirstArg(id, first) => format!("{sign}{}|{}", name(id), String::from_utf8_lossy(first)),
            Subject::Missing(name) => format!("{sign}{name}"),
        }
    }

    /// Whether a later rule about a command makes this one void.
    fn is_replaced_by(&self, spec: &Spec) -> bool {
        match &self.subject {
            Subject::Category(_) | Subject::Missing(_) => false,
            Subject::Command(id) => *id == spec.id || spec.subcommands.iter().any(|sub| sub.id == *id),
            Subject::FirstArg(id, _) => *id == spec.id,
        }
    }
}

impl Selector {
    /// Notes a rule that has been carried out. Earlier ones that it makes void go.
    pub(super) fn note_command(&mut self, spec: &Spec, is_allowed: bool) {
        self.rules.retain(|rule| !rule.is_replaced_by(spec));
        self.rules.push(CommandRule { is_allowed, subject: Subject::Command(spec.id) });
    }
    /// As [`Selector::note_command`], for what only the same rule makes void.
    pub(super) fn note(&mut self, subject: Subject, is_allowed: bool) {
        self.rules.retain(|rule| rule.subject != subject);
        self.rules.push(CommandRule { is_allowed, subject });
    }

    /// Rules that allow exactly the commands that this one does.
    pub fn describe_commands(&self, table: &Table) -> String {
        let first = if self.has_future { "+@all" } else { "-@all" };
        self.rules.iter().fold(first.to_string(), |text, rule| text + " " + &rule.describe(table))
    }
}
