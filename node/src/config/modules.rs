//! `loadmodule` lines. No file is loaded. The name of the file says which module is meant, and its arguments become directives.

use super::{Config, DIRECTIVES, Directive, SetError, search};

/// Modules that are built in: the names of their files, and what their directives begin with.
const BUILT_IN: &[(&[&str], &[&str])] = &[
    (&["redisearch", "search", "valkeysearch", "moduleoss"], &["search"]),
    (&["rejson", "redisjson", "json", "valkeyjson"], &[]),
    (&["redisbloom", "rebloom", "valkeybloom"], &["bf", "cf"]),
    (&["redistimeseries"], &["ts"]),
    (&["falkordb", "redisgraph"], &["graph"]),
    (&["rediscompat", "vset", "valkeylua"], &[]),
];

/// Modules that the images of Redis Stack and Valkey load whether they are used or not, and what is missing without them.
const LEFT_OUT: &[(&str, &str)] = &[
    ("redisgears", "TFUNCTION and TFCALL are unknown commands, and no triggers run"),
    ("valkeyldap", "Users log in with the passwords of their ACL rules only"),
];

/// What the clients of Valkey's search module expect.
const AS_VALKEY: [(&str, &str); 2] = [("search-replies", "valkey"), ("search-default-dialect", "2")];

/// Arguments whose directive has another name.
const RENAMED: &[(&str, &str)] = &[
    ("chunktype", "encoding"),
    ("bloomcapacity", "initialsize"),
    ("bloomexpansion", "expansionfactor"),
    ("bloomfprate", "errorrate"),
];

/// Arguments without a value.
const SWITCHES: &[&str] = &[
    "nogc",
    "nomempools",
    "safemode",
    "concurrentwritemode",
    "forkgccleannumericemptynodes",
    "usecoordinator",
];

/// Takes the words behind `loadmodule`.
pub(super) fn load(config: &mut Config, words: &[String]) -> Result<(), String> {
    let (path, arguments) = words.split_first().ok_or("wrong number of arguments")?;
    let file = path.rsplit('/').next().unwrap_or(path);
    // Such as `librejson.so`, `rejson-2.8.so` and `rejson.Linux-x86_64.so`.
    let stem = letters(file.split('.').next().unwrap_or(file));
    let module = stem.strip_prefix("lib").unwrap_or(&stem);
    if let Some((_, missing)) = LEFT_OUT.iter().find(|(name, _)| *name == module) {
        config.notes.insert(file.into(), format!("The module {file} is not loaded. {missing}."));
        return Ok(());
    }
    let (_, prefixes) = BUILT_IN.iter().find(|(names, _)| names.contains(&module)).ok_or(
        "Shoal loads no modules. Search, JSON, Bloom filters, time series, graphs and vector sets are built in, and this is none of them",
    )?;
    config.notes.insert(file.into(), format!("The module {file} is not loaded. Shoal needs no file for it."));
    if ["search", "valkeysearch"].contains(&module) {
        for (name, value) in AS_VALKEY {
            config.set_by_modules.insert(name);
            config.set(name, &[value.into()], true).expect("the directive takes it");
        }
    }
    let mut arguments = arguments.iter().map(String::as_str).peekable();
    while let Some(name) = arguments.next() {
        let value = match SWITCHES.contains(&letters(name).as_str()) {
            true => arguments.next_if(|word| is_yes_or_no(word)).unwrap_or("yes"),
            false => arguments.next().ok_or_else(|| format!("The argument {name} has no value"))?,
        };
        set(config, prefixes, name, value)?;
    }
    Ok(())
}

/// Takes a directive such as `bf.bloom-capacity`, as the modules of Valkey have them. `None`: it is of no such module.
pub(super) fn set_dotted(config: &mut Config, name: &str, words: &[String]) -> Option<Result<(), String>> {
    let (module, setting) = name.split_once('.')?;
    let is_known = ["bf", "json", "search", "redisgears_2"].contains(&module);
    is_known.then(|| set(config, &[module], setting, &words.join(" ")))
}

fn set(config: &mut Config, prefixes: &[&str], name: &str, value: &str) -> Result<(), String> {
    let Some(directive) = directive_of(prefixes, name) else {
        // Without the value, which may be a password.
        let note = format!("The module setting {name} has no effect here. Shoal has no such setting.");
        config.notes.insert(name.into(), note);
        return Ok(());
    };
    let value = search::value_for(directive, value);
    config.set_by_modules.insert(directive.name);
    config.set(directive.name, &[value], true).map_err(|error| match error {
        SetError::Invalid(reason) => format!("{name}: {reason}"),
        SetError::Unknown | SetError::Immutable => unreachable!("a declared directive can be set at start"),
    })
}

/// `ERROR_RATE` is `bf-error-rate`, and `CF_MAX_EXPANSIONS` is `cf-max-expansions`.
fn directive_of(prefixes: &[&str], argument: &str) -> Option<&'static Directive> {
    if prefixes == ["search"] {
        return search::directive_of(argument);
    }
    if prefixes == ["graph"] {
        return super::graph::directive_of(argument);
    }
    let name = letters(argument);
    let name = RENAMED.iter().find(|(old, _)| *old == name).map_or(name.as_str(), |(_, new)| new);
    prefixes.iter().find_map(|prefix| {
        DIRECTIVES.iter().find(|directive| {
            let rest = directive.name.strip_prefix(prefix);
            rest.is_some_and(|rest| letters(rest) == name || letters(directive.name) == name)
        })
    })
}

fn letters(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphabetic).map(|letter| letter.to_ascii_lowercase()).collect()
}

fn is_yes_or_no(word: &str) -> bool {
    ["yes", "true", "1", "no", "false", "0"].iter().any(|known| known.eq_ignore_ascii_case(word))
}
