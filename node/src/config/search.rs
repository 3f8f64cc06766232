//! The `search-*` directives under the names that FT.CONFIG and the arguments of `loadmodule` have for them.

use super::{Config, DIRECTIVES, Directive, Kind};
use ::search::settings::Defaults;

const PREFIX: &str = "search-";

/// Names that are not that of the directive in capitals, with `_` for `-`.
const IRREGULAR: [(&str, &str); 14] = [
    ("EXTLOAD", "ext-load"),
    ("FORKGC_SLEEP_BEFORE_EXIT", "fork-gc-sleep-before-exit"),
    ("FRISOINI", "friso-ini"),
    ("GCSCANSIZE", "gc-scan-size"),
    ("MAXAGGREGATERESULTS", "max-aggregate-results"),
    ("MAXDOCTABLESIZE", "max-doctablesize"),
    ("MAXEXPANSIONS", "max-prefix-expansions"),
    ("MAXPREFIXEXPANSIONS", "max-prefix-expansions"),
    ("MAXSEARCHRESULTS", "max-search-results"),
    ("MINPREFIX", "min-prefix"),
    ("MINSTEMLEN", "min-stem-len"),
    ("NOGC", "no-gc"),
    ("SEARCH_IO_THREADS", "io-threads"),
    ("SEARCH_THREADS", "threads"),
];

/// Each name of FT.CONFIG with its directive.
pub fn named() -> impl Iterator<Item = (String, &'static Directive)> {
    let all =
        DIRECTIVES.iter().filter_map(|directive| Some((directive.name.strip_prefix(PREFIX)?, directive)));
    // It is Shoal's own.
    all.filter(|(short, _)| *short != "replies").flat_map(|(short, directive)| {
        let mut names: Vec<String> =
            IRREGULAR.iter().filter(|(_, of)| *of == short).map(|(name, _)| name.to_string()).collect();
        if names.is_empty() {
            names.push(short.to_ascii_uppercase().replace('-', "_"));
        }
        names.into_iter().map(move |name| (name, directive))
    })
}

/// The directive for a name of FT.CONFIG, in any case.
pub fn directive_of(name: &str) -> Option<&'static Directive> {
    named().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, directive)| directive)
}

/// A value of FT.CONFIG as its directive takes it.
pub fn value_for(directive: &Directive, value: &str) -> String {
    match (directive.kind, value.to_ascii_lowercase().as_str()) {
        (Kind::Bool, "true" | "1") => "yes".into(),
        (Kind::Bool, "false" | "0") => "no".into(),
        _ => value.into(),
    }
}

/// The directives that act, for the indexes.
pub fn defaults(config: &Config) -> Defaults {
    let mut defaults = Defaults::default();
    for (name, directive) in named().filter(|(_, directive)| !directive.is_idle) {
        defaults
            .set(name.as_bytes(), config.get(directive.name).as_bytes())
            .expect("the directive takes no other values");
    }
    defaults
}

// For the table of directives.

pub(super) const COUNT: Kind = Kind::Int(0, i64::MAX);
pub(super) const SCORERS: &[&str] = &[
    "TFIDF",
    "TFIDF.DOCNORM",
    "BM25",
    "BM25STD",
    "BM25STD.NORM",
    "BM25STD.TANH",
    "DISMAX",
    "DOCSCORE",
    "HAMMING",
];
pub(super) const CLEANING: &str = "An index frees the memory of deleted documents automatically.";
pub(super) const THREADS: &str = "Queries run on the workers, and long ones on their second threads.";
pub(super) const FILLING: &str =
    "Indexes are filled in short steps between commands, until they are complete.";
pub(super) const LAYOUT: &str = "Indexes need no tuning.";
pub(super) const NODES: &str =
    "A query asks the owners of all slots, and waits for them as router-hold says.";
pub(super) const IN_MEMORY: &str = "Indexes are in memory.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_indexes_have_the_same_defaults_and_take_every_value() {
        assert_eq!(defaults(&Config::default()).all(), Defaults::default().all());
        for (name, directive) in named().filter(|(_, directive)| !directive.is_idle) {
            let values = match directive.kind {
                Kind::Int(least, most) => vec![least.to_string(), most.to_string()],
                _ => SCORERS.iter().map(|scorer| scorer.to_string()).collect(),
            };
            for value in values {
                assert_eq!(
                    Defaults::default().set(name.as_bytes(), value.as_bytes()),
                    Ok(()),
                    "{name} {value}"
                );
            }
        }
    }
}
