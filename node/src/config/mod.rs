//! Configuration: a table of directives, each declared once, and the values that are in force.
//!
//! CONFIG GET, SET and REWRITE, the command line, configuration files and their errors derive from the table.

pub(crate) mod backup;
pub mod bytes;
pub(crate) mod changes;
mod directives;
mod file;
pub(crate) mod graph;
pub mod host;
mod lists;
mod look_alikes;
pub mod manual;
mod modules;
mod newer;
mod ranges;
pub mod search;
mod series;
mod settings;
pub mod title;
pub mod traps;
mod value;

pub(crate) use directives::BULK_BYTES_MAX;
pub use directives::DIRECTIVES;
pub(crate) use file::load_args_checked;
pub(crate) use file::quoted;
pub use file::{FileError, rewrite, user_line};
pub use settings::{DisklessLoad, Durability, Fsync, MirrorSettings, NodeSettings, OutputLimit};
pub use value::{Kind, parse_memory};

use engine::text::glob;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

// Old paths, for programs that use this crate as a library. Nothing in the workspace uses them.
pub use crate::load_config::load_args;

/// Declaration of a directive.
pub struct Directive {
    /// As in redis.conf; lower case.
    pub name: &'static str,
    pub alias: Option<&'static str>,
    pub kind: Kind,
    /// Canonical text.
    pub default: &'static str,
    pub change: Change,
    /// CONFIG GET shows it only to who asks for it by name.
    pub is_hidden: bool,
    /// CONFIG SET obeys `enable-protected-configs`: it says where files are written.
    pub is_protected: bool,
    /// CONFIG SET refuses it while data are loaded.
    pub is_for_loaded: bool,
    /// All nodes of a cluster share the value: CONFIG SET has the voters decide it.
    pub is_cluster_wide: bool,
    /// Nothing depends on it: `doc` says what is so instead.
    pub is_idle: bool,
    pub doc: &'static str,
}

/// When a directive may be set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    AtStart,
    /// As `AtStart`, and CONFIG SET may repeat what it is: those of Shoal alone, which Redis's tools do not know to leave
    /// out when they set what CONFIG GET gave them.
    Repeatable,
    Any,
}

/// The values in force, as canonical texts.
#[derive(Clone)]
pub struct Config {
    values: BTreeMap<&'static str, String>,
    /// Users as they stood in the file: name and rules.
    pub users: Vec<Vec<String>>,
    /// Commands that clients call otherwise: what they are declared as and the new name, which may be empty.
    pub renames: Vec<[String; 2]>,
    /// File that CONFIG REWRITE changes.
    pub path: Option<String>,
    /// `maxmemory`, if it was given in per cent. `values` has the bytes, since clients and tools expect a number.
    memory_percent: Option<u64>,
    /// Bytes of which that is a share.
    memory_limit: u64,
    /// Sentences for the log about what does not hold as it was written, by directive or module.
    notes: BTreeMap<String, String>,
    /// Directives that got their value from a module's line.
    set_by_modules: BTreeSet<&'static str>,
    /// The program that reads this configuration.
    pub(crate) release: proto::Release,
}

/// Why a directive was not set. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SetError {
    Unknown,
    Immutable,
    Invalid(String),
}

impl Default for Config {
    fn default() -> Config {
        Config {
            values: DIRECTIVES.iter().map(|d| (d.name, d.default.to_string())).collect(),
            users: Vec::new(),
            renames: Vec::new(),
            path: None,
            memory_percent: None,
            memory_limit: 0,
            notes: BTreeMap::new(),
            set_by_modules: BTreeSet::new(),
            release: proto::Release::default(),
        }
    }
}

impl Config {
    /// Says which program runs the node. Only the binary knows its commit, so that a new commit does not compile this library again.
    #[doc(hidden)]
    pub fn with_release(self, release: proto::Release) -> Config {
        Config { release, ..self }
    }

    pub fn directive(name: &str) -> Option<&'static Directive> {
        let lower = name.to_ascii_lowercase();
        DIRECTIVES.iter().find(|d| d.name == lower || d.alias == Some(lower.as_str()))
    }

    /// The canonical text of a directive. Panics for a name that is not declared: a programmer's error.
    pub fn get(&self, name: &str) -> &str {
        self.values.get(name).unwrap_or_else(|| panic!("{name} is not a directive"))
    }
    /// As [`Config::get`], but a share of the memory stays one: other nodes have other limits.
    pub(crate) fn as_set(&self, name: &str) -> String {
        match self.memory_percent.filter(|_| name == "maxmemory") {
            Some(percent) => format!("{percent}%"),
            None => self.get(name).to_string(),
        }
    }
    /// Why what was set differs from what is so: a sentence for each directive that has another value than its default, and no
    /// effect. Also for modules, and for numbers that were brought into range.
    pub fn without_effect(&self) -> impl Iterator<Item = String> {
        let is_set = |d: &&Directive| d.is_idle && !self.is_default(d);
        DIRECTIVES
            .iter()
            .filter(is_set)
            .map(|d| format!("{} has no effect here. {}", d.name, d.doc))
            .chain(self.notes.values().cloned())
    }
    pub fn is_default(&self, directive: &Directive) -> bool {
        self.written(directive.name) == directive.default
    }
    /// The text of a directive for a file, in which a share of the memory stays a share.
    fn written(&self, name: &str) -> Cow<'_, str> {
        match self.memory_percent {
            Some(percent) if name == "maxmemory" => format!("{percent}%").into(),
            _ => self.get(name).into(),
        }
    }
    /// Whether `maxmemory` was given in per cent.
    pub fn has_memory_share(&self) -> bool {
        self.memory_percent.is_some()
    }
    /// What [`Config::set_memory_limit`] was told last; 0: nothing.
    pub(crate) fn memory_limit(&self) -> u64 {
        self.memory_limit
    }
    /// Says how many bytes the process may use. True: `maxmemory` is a share of them, and has changed.
    pub fn set_memory_limit(&mut self, bytes: u64) -> bool {
        self.memory_limit = bytes;
        let Some(percent) = self.memory_percent else { return false };
        let share = (u128::from(bytes) * u128::from(percent) / 100).to_string();
        self.values.insert("maxmemory", share.clone()) != Some(share)
    }

    /// As [`Config::try_matching`], however long the patterns take.
    pub fn matching(&self, patterns: &[&[u8]]) -> BTreeMap<&'static str, &str> {
        let named =
            DIRECTIVES.iter().flat_map(|d| std::iter::once(d.name).chain(d.alias).map(move |name| (name, d)));
        let is_meant = |(name, directive): &(&str, &Directive)| match directive.is_hidden {
            true => patterns.iter().any(|pattern| pattern.eq_ignore_ascii_case(name.as_bytes())),
            false => patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes(), true)),
        };
        named.filter(is_meant).map(|(name, directive)| (name, self.get(directive.name))).collect()
    }
    /// Names and values that match one of the patterns, aliases under their own name, in order of name. `Err`: that is too much work.
    pub fn try_matching(&self, patterns: &[&[u8]]) -> Result<BTreeMap<&'static str, &str>, engine::Error> {
        let named =
            DIRECTIVES.iter().flat_map(|d| std::iter::once(d.name).chain(d.alias).map(move |name| (name, d)));
        if let [name] = patterns
            && !name.iter().any(|byte| b"*?[\\".contains(byte))
        {
            let name = String::from_utf8_lossy(name).to_ascii_lowercase();
            let by_alias = || {
                let directive = Config::directive(&name)?;
                Some((directive.alias?, self.get(directive.name)))
            };
            let found = self.values.get_key_value(&*name).map(|(name, value)| (*name, value.as_str()));
            return Ok(found.or_else(by_alias).into_iter().collect());
        }
        let (mut hidden, shown): (Vec<_>, Vec<_>) = named.partition(|(_, directive)| directive.is_hidden);
        let shown = glob::select(patterns, true, shown, |(name, _)| name.as_bytes())?;
        hidden
            .retain(|(name, _)| patterns.iter().any(|pattern| pattern.eq_ignore_ascii_case(name.as_bytes())));
        Ok(shown
            .into_iter()
            .chain(hidden)
            .map(|(name, directive)| (name, self.get(directive.name)))
            .collect())
    }

    /// Empties an accumulating directive, before it is set again.
    pub fn clear(&mut self, name: &'static str) {
        self.values.insert(name, String::new());
    }

    /// As CONFIG SET does with one pair; what accumulates begins again. `Err`: the whole text of the refusal.
    pub fn reset_and_set(&mut self, name: &str, words: &[String]) -> Result<(), String> {
        let failed = |reason: &str| {
            let shown = name.to_lowercase();
            Err(format!("ERR CONFIG SET failed (possibly related to argument '{shown}') - {reason}"))
        };
        if let Some(directive) = Config::directive(name)
            && matches!(directive.kind, Kind::Save | Kind::Homes)
        {
            self.clear(directive.name);
        }
        match self.set(name, words, false) {
            Ok(()) => Ok(()),
            Err(SetError::Immutable) => failed("can't set immutable config"),
            Err(SetError::Invalid(reason)) => failed(&reason),
            Err(SetError::Unknown) => {
                Err(format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'"))
            }
        }
    }

    /// Sets a directive from its words, as they stand in a file or in CONFIG SET.
    pub fn set(&mut self, name: &str, words: &[String], at_start: bool) -> Result<(), SetError> {
        let directive = Config::directive(name).ok_or(SetError::Unknown)?;
        if directive.change == Change::AtStart && !at_start {
            return Err(SetError::Immutable);
        }
        let old = self.get(directive.name);
        let exact = directive.kind.canonical(words, old);
        let is_exact = exact.is_ok();
        let mut text =
            exact.or_else(|why| ranges::nearest(directive, words).ok_or(SetError::Invalid(why)))?;
        if directive.name == "priority-subnets" {
            crate::client::reserve::Reserve::new(&text, 0).map_err(|why| SetError::Invalid(why.into()))?;
        }
        text = lists::next_value(directive.name, old, text, at_start).map_err(SetError::Invalid)?;
        backup::check(directive.name, &text).map_err(SetError::Invalid)?;
        if directive.change == Change::Repeatable && !at_start && text != old {
            return Err(SetError::Immutable);
        }
        if matches!(directive.kind, Kind::MemoryOrShare) {
            self.memory_percent = text.strip_suffix('%').and_then(|percent| percent.parse().ok());
        }
        self.notes.remove(directive.name);
        if !is_exact {
            let note = format!("{} is {text}, the nearest to {} that Shoal takes.", directive.name, words[0]);
            self.notes.insert(directive.name.into(), note);
        }
        self.notes
            .extend(lists::note_on_commas(directive.name, &text).map(|note| (directive.name.into(), note)));
        self.values.insert(directive.name, text);
        self.set_memory_limit(self.memory_limit);
        Ok(())
    }
}

pub use engine::script::REDIS_VERSION;

#[cfg(test)]
mod tests {
    use super::*;

    fn set(config: &mut Config, name: &str, words: &[&str]) -> Result<(), SetError> {
        config.set(name, &words.iter().map(|w| w.to_string()).collect::<Vec<_>>(), false)
    }

    #[test]
    fn names_are_unique_and_defaults_canonical() {
        let mut names = std::collections::BTreeSet::new();
        for d in DIRECTIVES {
            assert!(names.insert(d.name), "{} is declared twice", d.name);
            assert!(d.alias.is_none_or(|a| names.insert(a)), "alias of {} is taken", d.name);
            assert!(!d.doc.is_empty(), "{} has no doc", d.name);
            let words = match d.kind {
                Kind::Text | Kind::Title | Kind::Secret => vec![d.default.to_string()],
                _ => engine_words(d.default),
            };
            let fresh = if d.kind.is_accumulating() { "" } else { d.default };
            assert_eq!(d.kind.canonical(&words, fresh).as_deref(), Ok(d.default), "{}", d.name);
        }
    }

    fn engine_words(text: &str) -> Vec<String> {
        if text.is_empty() { vec![String::new()] } else { text.split(' ').map(String::from).collect() }
    }

    #[test]
    fn values_are_checked() {
        let mut config = Config::default();
        assert_eq!(set(&mut config, "maxmemory", &["10mb"]), Ok(()));
        assert_eq!(config.get("maxmemory"), "10485760");
        assert!(matches!(set(&mut config, "maxmemory", &["10xb"]), Err(SetError::Invalid(_))));
        assert!(matches!(set(&mut config, "appendfsync", &["maybe"]), Err(SetError::Invalid(_))));
        assert_eq!(set(&mut config, "nonsense", &["1"]), Err(SetError::Unknown));
        assert_eq!(set(&mut config, "databases", &["3"]), Err(SetError::Immutable));
        assert_eq!(set(&mut config, "workers", &["0"]), Ok(()));
        assert_eq!(set(&mut config, "workers", &["3"]), Err(SetError::Immutable));
        assert_eq!(set(&mut config, "slave-read-only", &["no"]), Ok(()));
        assert_eq!(config.get("replica-read-only"), "no");
    }

    #[test]
    fn a_share_of_the_memory_is_shown_as_bytes_and_written_as_a_share() {
        let mut config = Config::default();
        let file = |config: &Config| rewrite(config, "maxmemory 1\n", false, &[]);
        set(&mut config, "maxmemory", &["75%"]).unwrap();
        assert!(config.set_memory_limit(1000) && !config.set_memory_limit(1000));
        for bad in ["0%", "101%", "7.5%", "%", "-1%"] {
            assert!(set(&mut config, "maxmemory", &[bad]).is_err(), "{bad}");
        }
        assert_eq!((config.get("maxmemory"), &*file(&config)), ("750", "maxmemory 75%\n"));
        set(&mut config, "maxmemory", &["750"]).unwrap();
        assert!(!config.set_memory_limit(2000));
        assert_eq!(file(&config), "maxmemory 750\n");
    }

    #[test]
    fn settings_follow() {
        let mut config = Config::default();
        set(&mut config, "maxmemory-policy", &["allkeys-lru"]).unwrap();
        config.clear("save");
        set(&mut config, "save", &["60 100"]).unwrap();
        let settings = NodeSettings::from(&config);
        assert_eq!(settings.engine.maxmemory_policy, engine::settings::EvictionPolicy::AllKeysLru);
        assert_eq!(settings.save, [(60, 100)]);
    }
}
