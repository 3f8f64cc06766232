//! Users and what they may do. Follows ACL of Redis 7.4: selectors, of which one must allow all of a command; each with
//! commands, patterns of keys to read and to write, patterns of channels, and databases.
//!
//! A [`User`] is immutable: a change makes a new one, and connections take it up with their next batch. The places of
//! keys and channels are those of the command's own declaration, with which it runs; nothing parses arguments twice.
//!
//! Invariant: a user whose rights are not known to be unlimited is checked for each command, also inside transactions and
//! scripts.

mod check;
mod command_rule;
mod databases;
mod describe;
mod rules;
mod selector;

pub(crate) use check::covers;
pub use check::{Context, Denied, Reason};
#[doc(hidden)]
pub use databases::selected_by;
pub use rules::{RuleError, Rules, has_spaces, hash_password, merge_selectors};
pub use selector::Selector;
use std::sync::Arc;

/// Name of the user that connections begin with.
pub const DEFAULT: &[u8] = b"default";

/// SHA-256 of a password, as hexadecimal digits in lower case.
pub type Hash = [u8; 64];

/// One user, as it is at some time.
#[derive(Clone, Debug)]
pub struct User {
    /// Tells a user from an earlier one of the same name.
    pub id: u64,
    pub name: Vec<u8>,
    pub is_enabled: bool,
    /// Any password will do.
    pub is_nopass: bool,
    /// Payloads of RESTORE are checked all the same.
    skips_sanitizing: bool,
    passwords: Vec<Hash>,
    /// The first is the root, which rules outside of parentheses change.
    selectors: Vec<Selector>,
    /// The same user as another node knows it. What that may not do, this one may not either.
    limits: Option<Arc<User>>,
}

impl User {
    /// May do anything: no check is needed.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors.iter().any(Selector::is_unrestricted) && self.limits.is_none()
    }
    /// Some selector does not allow all databases.
    #[doc(hidden)]
    pub fn has_database_rules(&self) -> bool {
        self.selectors.iter().any(|selector| selector.describe_databases().is_some())
    }
    /// This user, with no more rights than `limits` has.
    pub fn within(&self, limits: Arc<User>) -> Arc<User> {
        Arc::new(User { limits: Some(limits), ..self.clone() })
    }
    pub fn limits(&self) -> Option<&Arc<User>> {
        self.limits.as_ref()
    }
    /// New connections of this user need no AUTH.
    pub fn is_open(&self) -> bool {
        self.is_nopass && self.is_enabled
    }
    pub fn passwords(&self) -> &[Hash] {
        &self.passwords
    }
    pub fn root(&self) -> &Selector {
        &self.selectors[0]
    }
    /// Whether it may run any command that changes keys.
    #[doc(hidden)]
    pub fn may_write(&self, table: &crate::Table) -> bool {
        let allows = |id| self.selectors.iter().any(|selector| selector.allows(id));
        table.specs().iter().any(|spec| spec.is_write() && !spec.command.keys.is_empty() && allows(spec.id))
    }
    /// Selectors beside the root.
    pub fn more_selectors(&self) -> &[Selector] {
        &self.selectors[1..]
    }

    /// Whether this is the user's password. The time it takes tells nothing about where passwords differ.
    pub fn is_password(&self, password: &[u8]) -> bool {
        if self.is_nopass {
            return true;
        }
        let hash = hash_password(password);
        self.passwords
            .iter()
            .fold(false, |is, p| is | (p.iter().zip(&hash).fold(0, |diff, (a, b)| diff | (a ^ b)) == 0))
    }

    /// Patterns of channels of all selectors; `None`: all channels.
    pub fn channels(&self) -> Option<Vec<&[u8]>> {
        match self.selectors.iter().any(|s| s.has_all_channels()) {
            true => None,
            false => Some(self.selectors.iter().flat_map(Selector::channels).collect()),
        }
    }
    /// Whether some selector may read a key.
    #[doc(hidden)]
    pub fn may_read_key(&self, name: &[u8]) -> bool {
        self.selectors.iter().any(|s| s.allows_key(name, crate::spec::key::ACCESS))
    }
    /// Whether a subscription is still allowed: to a channel, or to a pattern, which must have been named as it is.
    pub fn may_subscribe(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors.iter().any(|s| s.allows_channel(name, is_pattern))
    }
}

#[cfg(test)]
mod tests;
