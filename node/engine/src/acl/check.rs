//! Whether a user may run a command with these arguments.

use super::User;
use super::databases::Databases;
use super::selector::Selector;
use crate::spec::channel;
use crate::spec::table::{KeyPlaces, Spec};
use crate::spec::{Group, flag, key};
use crate::{Args, Error};

/// Why a command is denied. A reason that comes later says more, and is told.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reason {
    Command,
    Key,
    /// AUTH did not succeed.
    Auth,
    Channel,
    /// A TLS certificate names no user.
    Certificate,
}

impl Reason {
    pub const fn name(self) -> &'static str {
        match self {
            Reason::Command => "command",
            Reason::Key => "key",
            Reason::Auth => "auth",
            Reason::Certificate => "tls-cert",
            Reason::Channel => "channel",
        }
    }
}

/// Where a command was denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Context {
    Toplevel,
    Multi,
    Script,
}

impl Context {
    pub const fn name(self) -> &'static str {
        match self {
            Context::Toplevel => "toplevel",
            Context::Multi => "multi",
            Context::Script => "lua",
        }
    }
}

/// A command is not for this user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Denied {
    pub reason: Reason,
    /// The argument that the user may not use.
    pub place: usize,
}

/// [`Reason`] is closed to new variants. So a denied database is a denied command, and this is added to its place.
const OF_DATABASE: usize = 1 << (usize::BITS - 1);

impl Denied {
    /// `place`: of the argument that names the database, or 0.
    pub(super) fn of_database(place: usize) -> Denied {
        Denied { reason: Reason::Command, place: OF_DATABASE + place }
    }
    /// If a database was denied: the argument that names it, or 0.
    #[doc(hidden)]
    pub fn database_place(&self) -> Option<usize> {
        self.place.checked_sub(OF_DATABASE)
    }
    /// Of the denials of several selectors the highest is told.
    fn rank(&self) -> (bool, Reason, usize) {
        (self.database_place().is_none(), self.reason, self.place)
    }

    /// What a client is told whose command came by itself.
    pub fn error(&self, user: &User, spec: &Spec) -> Error {
        Error::Text(format!("NOPERM {}", self.reason_for(user, spec)).into())
    }
    /// What stands in the reply of EXEC.
    pub fn error_in_exec(&self) -> Error {
        let reason = match self.reason {
            _ if self.database_place().is_some() => "no permission to access the database",
            Reason::Command | Reason::Auth | Reason::Certificate => {
                "no permission to execute the command or subcommand"
            }
            Reason::Key => "no permission to touch the specified keys",
            Reason::Channel => "no permission to access one of the channels used as arguments",
        };
        Error::Text(
            format!("NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed for the following reason: {reason}")
                .into(),
        )
    }
    /// What a script gets.
    pub fn error_in_script(&self, user: &User, spec: &Spec) -> Error {
        Error::err(&format!("ACL failure in script: {}", self.reason_for(user, spec)))
    }
    /// What ACL DRYRUN answers.
    pub fn explain(&self, user: &User, spec: &Spec, args: Args) -> Vec<u8> {
        if let Some(place) = self.database_place() {
            return [b"User ", user.name.as_slice(), b" has no permissions to access database ", args[place]]
                .concat();
        }
        let what = match self.reason {
            Reason::Key => "key",
            Reason::Channel => "channel",
            Reason::Command | Reason::Auth | Reason::Certificate => {
                return self.reason_for(user, spec).into_bytes();
            }
        };
        let name = args.get(self.place).copied().unwrap_or_default();
        [b"User ", user.name.as_slice(), b" has no permissions to access the '", name, b"' ", what.as_bytes()]
            .concat()
    }

    /// Names no keys and channels: they would stand in logs.
    pub fn reason_for(&self, user: &User, spec: &Spec) -> String {
        match self.reason {
            _ if self.database_place().is_some() => "No permissions to access database".into(),
            Reason::Key => "No permissions to access a key".into(),
            Reason::Channel => "No permissions to access a channel".into(),
            Reason::Command | Reason::Auth | Reason::Certificate => {
                let name = String::from_utf8_lossy(&user.name);
                format!("User {name} has no permissions to run the '{}' command", spec.full_name)
            }
        }
    }
}

impl User {
    /// Whether one selector allows all of it, in some database. `args` are as many as the command wants.
    pub fn check(&self, spec: &Spec, args: Args) -> Result<(), Denied> {
        self.check_in(None, spec, args)
    }
    /// As [`User::check`], for a client that has selected `db`.
    #[doc(hidden)]
    pub fn check_in(&self, db: Option<u16>, spec: &Spec, args: Args) -> Result<(), Denied> {
        if let Some(limits) = &self.limits {
            limits.check_in(db, spec, args)?;
        }
        let (mut places, mut worst) = (None, None::<Denied>);
        for selector in &self.selectors {
            let Err(denied) = selector.check(db, spec, args, &mut places) else { return Ok(()) };
            worst = worst.filter(|worst| worst.rank() >= denied.rank()).or(Some(denied));
        }
        Err(worst.expect("a user has a selector"))
    }

    /// Whether a selector that allows the command allows every key to be used in this way (flags of a key spec), also
    /// those that the arguments do not name. Selectors with a rule about databases do not count.
    pub fn may_use_any_key(&self, spec: &Spec, args: Args, flags: u16) -> bool {
        self.may_use_any_key_in(None, spec, args, flags)
    }
    /// As [`User::may_use_any_key`], with the selectors that allow `db`.
    pub(crate) fn may_use_any_key_in(&self, db: Option<u16>, spec: &Spec, args: Args, flags: u16) -> bool {
        self.selectors_for(db, spec, args).any(|selector| selector.allows_any_key(flags))
            && self.limits.as_ref().is_none_or(|limits| limits.may_use_any_key_in(db, spec, args, flags))
    }
    /// Whether a selector that allows the command allows that for all keys which begin with a prefix, in the database of indexes.
    pub fn may_use_all_with(&self, spec: &Spec, args: Args, flags: u16, prefix: &[u8]) -> bool {
        self.may_use_any_key_in(Some(0), spec, args, flags)
            || covers(&self.key_patterns(0, spec, args, flags), prefix)
    }
    /// The patterns of keys that those selectors have. With limits: those that both users have.
    pub(crate) fn key_patterns(&self, db: u16, spec: &Spec, args: Args, flags: u16) -> Vec<Vec<u8>> {
        let selectors: Vec<_> = self.selectors_for(Some(db), spec, args).collect();
        let own = selectors.iter().flat_map(|s| s.key_patterns(flags)).map(<[u8]>::to_vec);
        let Some(limits) =
            self.limits.as_ref().filter(|limits| !limits.may_use_any_key_in(Some(db), spec, args, flags))
        else {
            return own.collect();
        };
        let allowed = limits.key_patterns(db, spec, args, flags);
        match selectors.iter().any(|s| s.allows_any_key(flags)) {
            true => allowed,
            false => own.filter(|pattern| allowed.contains(pattern)).collect(),
        }
    }

    /// Those that allow the command and this database, also if the command needs none. `None`: in every database.
    fn selectors_for(&self, db: Option<u16>, spec: &Spec, args: Args) -> impl Iterator<Item = &Selector> {
        let mut places = None;
        self.selectors.iter().filter(move |selector| {
            db.map_or(selector.databases == Databases::All, |db| selector.databases.has(db))
                && selector.check(db, spec, args, &mut places).is_ok()
        })
    }
}

/// Whether one of the patterns matches all keys that begin with a prefix.
pub(crate) fn covers(patterns: &[Vec<u8>], prefix: &[u8]) -> bool {
    // In a class or behind a backslash a star stands for itself.
    let is_open =
        |pattern: &[u8]| pattern.ends_with(b"*") && !pattern.ends_with(b"\\*") && !pattern.contains(&b'[');
    patterns.iter().any(|pattern| is_open(pattern) && crate::text::glob::matches(pattern, prefix, false))
}

impl Selector {
    fn check(
        &self,
        db: Option<u16>,
        spec: &Spec,
        args: Args,
        places: &mut Option<KeyPlaces>,
    ) -> Result<(), Denied> {
        self.databases.check(db, spec, args)?;
        if !self.allows_command(spec, args) {
            return Err(Denied { reason: Reason::Command, place: 0 });
        }
        if !self.has_all_keys && !spec.command.keys.is_empty() {
            // Arguments that fit no key spec name no key: the command says what is wrong with them.
            let places = places.get_or_insert_with(|| spec.keys_with_flags(args).unwrap_or_default());
            let is_reset = spec.has(flag::MAY_RESET)
                && args.len() > 2
                && args[args.len() - 1].eq_ignore_ascii_case(b"RESET");
            for (place, flags) in places {
                if !self.allows_key(args[*place], if is_reset { *flags | key::UPDATE } else { *flags }) {
                    return Err(Denied { reason: Reason::Key, place: *place });
                }
            }
        }
        // Indexes and dictionaries have no keys of their own. They are not for users who may only read.
        let changes_indexes = spec.command.group == Group::Search && spec.has(flag::WRITE);
        if changes_indexes && !self.has_all_keys && self.key_patterns(key::UPDATE).next().is_none() {
            return Err(Denied { reason: Reason::Command, place: 0 });
        }
        let channels = spec.command.channels;
        if !self.has_all_channels && channels.flags & (channel::PUBLISH | channel::SUBSCRIBE) != 0 {
            for place in channels.places(args.len()) {
                if !self.allows_channel(args[place], channels.flags & channel::PATTERN != 0) {
                    return Err(Denied { reason: Reason::Channel, place });
                }
            }
        }
        Ok(())
    }
}
