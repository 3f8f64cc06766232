//! Users as text, in the words of ACL SETUSER: applied to a new user they make the same one.

use super::User;
use super::command_rule::Subject;
use super::selector::{Selector, access};
use crate::spec::table::Table;
use std::iter::once;

impl User {
    /// The rules, without the user's name.
    pub fn describe(&self, table: &Table) -> Vec<u8> {
        let mut text = Vec::new();
        self.write_rules(table, &mut text);
        text
    }
    fn write_rules(&self, table: &Table, text: &mut Vec<u8>) {
        self.flags().iter().for_each(|flag| push_word(text, "", flag.as_bytes()));
        self.passwords.iter().for_each(|hash| push_word(text, "#", hash));
        self.root().write_rules(table, text);
        for selector in self.more_selectors() {
            push_word(text, "(", &quoted(&selector.describe(table)));
            text.push(b')');
        }
    }
    /// The lengths of the name, the passwords, and of each selector and its rules: what a description's size follows from.
    pub fn word_lens(&self) -> impl Iterator<Item = usize> {
        let passwords = self.passwords.iter().map(|hash| hash.len());
        once(self.name.len()).chain(passwords).chain(self.selectors.iter().flat_map(Selector::word_lens))
    }
    /// The rules that give a new user these rights, one for each argument of ACL SETUSER.
    pub fn rights(&self, table: &Table) -> Vec<Vec<u8>> {
        let root = self.root().describe(table);
        let words = root.split(|byte| *byte == b' ').filter(|word| !word.is_empty()).map(<[u8]>::to_vec);
        words
            .chain(self.more_selectors().iter().map(|s| [b"(", s.describe(table).as_slice(), b")"].concat()))
            .collect()
    }
    /// As [`User::describe`], as a line of a configuration.
    pub fn line(&self, table: &Table) -> Vec<u8> {
        const USUAL_BYTES: usize = 192;
        let mut text = Vec::with_capacity(USUAL_BYTES);
        push_word(&mut text, "user ", &self.name);
        self.write_rules(table, &mut text);
        text
    }
    /// Words that are no commands, keys or channels, in the order of ACL LIST.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_enabled { "on" } else { "off" }];
        if self.is_nopass {
            flags.push("nopass");
        }
        flags.push(if self.skips_sanitizing { "skip-sanitize-payload" } else { "sanitize-payload" });
        flags
    }
}

/// The words of a selector between parentheses, where quotes are read, and a parenthesis at a word's end is the selector's.
fn quoted(words: &[u8]) -> Vec<u8> {
    let quoted = |word: &[u8]| match word.iter().any(|c| matches!(c, b'"' | b'\'' | b')')) {
        false => word.to_vec(),
        true => {
            let escaped = word.iter().flat_map(|c| match c {
                b'"' | b'\\' => vec![b'\\', *c],
                b')' => b"\\x29".to_vec(),
                c => vec![*c],
            });
            [b"\"".to_vec(), escaped.collect(), b"\"".to_vec()].concat()
        }
    };
    words.split(|c| *c == b' ').map(quoted).collect::<Vec<_>>().join(&b' ')
}

impl Selector {
    fn describe(&self, table: &Table) -> Vec<u8> {
        let mut text = Vec::new();
        self.write_rules(table, &mut text);
        text
    }
    fn write_rules(&self, table: &Table, text: &mut Vec<u8>) {
        self.write_keys(text);
        if !self.has_all_channels {
            push_word(text, "", b"resetchannels");
        }
        self.write_channels(text);
        if let Some(rule) = self.databases.rule() {
            push_word(text, "", rule.as_bytes());
        }
        push_word(text, "", self.describe_commands(table).as_bytes());
    }
    fn word_lens(&self) -> impl Iterator<Item = usize> {
        let rules = self.rules.iter().map(|rule| match &rule.subject {
            Subject::FirstArg(_, first) => first.len(),
            Subject::Missing(name) => name.len(),
            Subject::Category(_) | Subject::Command(_) => 0,
        });
        let patterns = self.keys.iter().map(|key| &key.pattern).chain(&self.channels);
        once(self.databases.rule().map_or(0, |rule| rule.len())).chain(rules).chain(patterns.map(Vec::len))
    }

    /// Patterns of keys, with a space between.
    pub fn describe_keys(&self) -> Vec<u8> {
        let mut text = Vec::new();
        self.write_keys(&mut text);
        text
    }
    fn write_keys(&self, text: &mut Vec<u8>) {
        if self.has_all_keys {
            return push_word(text, "~", b"*");
        }
        let sign = |of| match of {
            access::READ => "%R~",
            access::WRITE => "%W~",
            _ => "~",
        };
        self.keys.iter().for_each(|key| push_word(text, sign(key.access), &key.pattern));
    }

    /// `None`: all are allowed.
    #[doc(hidden)]
    pub fn describe_databases(&self) -> Option<String> {
        self.databases.rule()
    }

    /// Patterns of channels, with a space between.
    pub fn describe_channels(&self) -> Vec<u8> {
        let mut text = Vec::new();
        self.write_channels(&mut text);
        text
    }
    fn write_channels(&self, text: &mut Vec<u8>) {
        match self.has_all_channels {
            true => push_word(text, "&", b"*"),
            false => self.channels.iter().for_each(|channel| push_word(text, "&", channel)),
        }
    }
}

/// Adds a word with its sign, behind a space unless it is the first.
fn push_word(text: &mut Vec<u8>, sign: &str, word: &[u8]) {
    if !text.is_empty() {
        text.push(b' ');
    }
    text.extend_from_slice(sign.as_bytes());
    text.extend_from_slice(word);
}
