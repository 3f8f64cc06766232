//! Users as text, in the words of ACL SETUSER: applied to a new user they make the same one.

use super::User;
use super::selector::{Selector, access};
use crate::spec::table::Table;

impl User {
    /// The rules, without the user's name.
    pub fn describe(&self, table: &Table) -> Vec<u8> {
        let mut words: Vec<Vec<u8>> = self.flags().iter().map(|f| f.as_bytes().to_vec()).collect();
        words.extend(self.passwords.iter().map(|p| [b"#", p.as_slice()].concat()));
        words.push(self.root().describe(table));
        words.extend(
            self.more_selectors()
                .iter()
                .map(|s| [b"(", quoted(&s.describe(table)).as_slice(), b")"].concat()),
        );
        words.join(&b' ')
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
        [b"user", self.name.as_slice(), &self.describe(table)].join(&b' ')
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
        let mut words: Vec<Vec<u8>> = Vec::new();
        let keys = self.describe_keys();
        if !keys.is_empty() {
            words.push(keys);
        }
        if !self.has_all_channels {
            words.push(b"resetchannels".to_vec());
        }
        let channels = self.describe_channels();
        if !channels.is_empty() {
            words.push(channels);
        }
        words.push(self.describe_commands(table).into_bytes());
        words.join(&b' ')
    }

    /// Patterns of keys, with a space between.
    pub fn describe_keys(&self) -> Vec<u8> {
        if self.has_all_keys {
            return b"~*".to_vec();
        }
        let sign = |of| match of {
            access::READ => &b"%R~"[..],
            access::WRITE => b"%W~",
            _ => b"~",
        };
        let words: Vec<Vec<u8>> = self.keys.iter().map(|k| [sign(k.access), &k.pattern].concat()).collect();
        words.join(&b' ')
    }

    /// Patterns of channels, with a space between.
    pub fn describe_channels(&self) -> Vec<u8> {
        if self.has_all_channels {
            return b"&*".to_vec();
        }
        let words: Vec<Vec<u8>> = self.channels.iter().map(|c| [b"&", c.as_slice()].concat()).collect();
        words.join(&b' ')
    }
}
