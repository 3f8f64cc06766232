//! Which files of `node/src`, of the engine and of `search` may import which. Imports are followed through other files.

use crate::house::{root, shipped, sources};
use std::collections::{BTreeMap, BTreeSet};

/// From top to bottom, as in ARCHITECTURE.md. Folders of one row may use each other.
const FOLDERS: [&str; 23] = [
    "node restore apply_config load_config local_cluster old_names",
    "listen",
    "http",
    "commands",
    "health",
    "regions",
    "cluster",
    "backup changes",
    "sentinel",
    "upstream",
    "mirror",
    "verify",
    "search",
    "notify",
    "route worker",
    "replica",
    "persist",
    "observe",
    "memory cold acl",
    "peer",
    "shared writes",
    "client env tls config",
    "os",
];

/// Where a folder uses code above it. This list may only become shorter.
const UPWARDS: [(&str, &str); 8] = [
    ("cluster", "listen"),
    ("commands", "listen"),
    ("persist", "notify"),
    ("persist", "replica"),
    ("persist", "verify"),
    ("replica", "notify"),
    ("replica", "worker"),
    ("shared", "memory"),
];

/// The same for the engine. The fourth row is its core. A file may stand apart from its folder.
const ENGINE: [&str; 5] = [
    "testing keys::all_cold keys::touched",
    "commands",
    "regions",
    "execute keys script spec acl feeds slot_state",
    "settings text keys::budget keys::size_limit stats histogram error reusable",
];

/// The files of the engine that use a folder above them. This list may only become shorter.
const ENGINE_UPWARDS: [(&str, &str); 14] = [
    // The core calls regions at these points.
    ("execute", "regions"),
    ("execute::admission", "regions"),
    ("keys", "regions"),
    ("slot_state", "regions"),
    ("script::calls", "regions"),
    // Public types name these.
    ("execute::exec_context", "regions"),
    ("execute::propagate", "regions"),
    ("keys::effects", "commands"),
    // A merge changes a value as its commands do.
    ("regions::receive", "commands"),
    ("regions::types::graph", "commands"),
    ("regions::types::series", "commands"),
    ("regions::types::stream::notes", "commands"),
    ("regions::types::string", "commands"),
    ("regions::types::vector", "commands"),
];

/// The same for `search`, which has no exceptions.
const SEARCH: [&str; 12] = [
    "definitions",
    "files info spelling variants",
    "catalogue",
    "results text",
    "matching",
    "query prefixes",
    "index",
    "schema",
    "expression",
    "value settings",
    "work args",
    "language bits error reply_style scorer watch",
];

/// Modules, such as `peer::pool`, each with those that it names.
type Imports = BTreeMap<String, BTreeSet<String>>;

fn imports(folder: &str) -> Imports {
    let (folder, mut texts) = (root().join(folder), BTreeMap::new());
    sources(&folder, &mut |path, text| {
        let name = path.strip_prefix(&folder).expect("a file of the folder").with_extension("");
        let name = name.to_string_lossy().trim_end_matches("/mod").replace('/', "::");
        let is_test = name.split("::").any(|part| part.ends_with("test") || part.ends_with("tests"));
        if !["lib", "main"].contains(&&*name) && !is_test {
            texts.insert(name, code(text));
        }
    });
    let named = |(module, text): (&String, &String)| {
        let found = paths(text).into_iter().filter_map(|path| resolve(module, &path, &texts));
        (module.clone(), found.filter(|other| other != module).collect())
    };
    texts.iter().map(named).collect()
}

/// Without tests, comments, and the paragraphs that keep old paths.
fn code(text: &str) -> String {
    let is_old =
        |paragraph: &str| paragraph.starts_with("// Old paths") || paragraph.starts_with("// An old path");
    let lines = shipped(text).split("\n\n").filter(|paragraph| !is_old(paragraph)).flat_map(str::lines);
    lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join(" ")
}

/// All paths in a text, with `a::{b, c}` written out.
fn paths(text: &str) -> Vec<String> {
    let (mut found, mut prefixes) = (Vec::new(), vec![String::new()]);
    for piece in text.split_inclusive(|c: char| !c.is_alphanumeric() && !['_', ':'].contains(&c)) {
        let word = piece.trim_end_matches(|c: char| !c.is_alphanumeric() && !['_', ':'].contains(&c));
        let path = format!("{}{word}", prefixes.last().map_or("", String::as_str));
        if piece.ends_with('{') {
            prefixes.push(if word.ends_with("::") { path } else { String::new() });
            continue;
        }
        found.extend((!word.is_empty() && path.contains("::")).then_some(path));
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    found
}

/// The module in which a path of `module` ends, if that is one of this crate.
fn resolve(module: &str, path: &str, all: &BTreeMap<String, String>) -> Option<String> {
    let (mut at, mut has_moved): (Vec<&str>, _) = (module.split("::").collect(), false);
    for part in path.split("::") {
        match part {
            "crate" => at.clear(),
            "super" => _ = at.pop(),
            "self" => {}
            name if all.contains_key(&[&at[..], &[name]].concat().join("::")) => at.push(name),
            _ => break,
        }
        has_moved = true;
    }
    (has_moved && !at.is_empty()).then(|| at.join("::"))
}

/// The imports by which a module comes to `Shared`. `None`: it does not.
fn way_to_shared(from: &str, imports: &Imports) -> Option<String> {
    let (mut open, mut seen) = (vec![(from, from.to_string())], BTreeSet::from([from]));
    while let Some((module, way)) = open.pop() {
        if module == "shared" {
            return Some(way);
        }
        let next = imports.get(module).into_iter().flatten().filter(|next| seen.insert(next));
        open.extend(next.map(|next| (next.as_str(), format!("{way} -> {next}"))));
    }
    None
}

/// What several threads see is plain state. `Shared` imports it, and it does not import `Shared`: what acts on it does.
#[test]
fn plain_state_does_not_import_shared() {
    let imports = imports("node/src");
    assert!(way_to_shared("peer", &imports).is_some(), "imports are followed");
    let is_state = |module: &&String| module.ends_with("::state") || module.starts_with("client::");
    let fields = imports["shared"].iter().filter(|module| !module.starts_with("shared::"));
    let plain: Vec<&String> = imports.keys().filter(is_state).chain(fields).collect();
    assert!(plain.len() > 30, "{plain:?}");
    plain.iter().for_each(|module| assert_eq!(way_to_shared(module, &imports), None));
}

/// Plain state may be used from any folder.
#[test]
fn a_folder_uses_the_code_of_those_below_it() {
    fn folder(module: &str) -> &str {
        module.split("::").next().expect("a name")
    }
    let row = |name: &str| FOLDERS.iter().position(|row| row.split(' ').any(|known| known == name));
    let row =
        |module: &str| row(folder(module)).unwrap_or_else(|| panic!("{module} has no place in FOLDERS"));
    let imports = imports("node/src");
    let all = imports.iter().flat_map(|(from, named)| named.iter().map(move |to| (from, to)));
    let upwards = all.filter(|(from, to)| row(to) < row(from) && way_to_shared(to, &imports).is_some());
    let found: BTreeSet<_> = upwards.map(|(from, to)| (folder(from), folder(to))).collect();
    assert_eq!(found, BTreeSet::from(UPWARDS));
}

/// The files that use a row above their own, each with the folder there.
fn upwards(imports: &Imports, rows: &[&str]) -> BTreeSet<(String, String)> {
    let folder = |module: &str| module.split("::").next().expect("a name").to_string();
    let row_of = |name: &str| rows.iter().position(|row| row.split(' ').any(|known| known == name));
    let row = |module: &str| {
        row_of(module).or_else(|| row_of(&folder(module))).unwrap_or_else(|| panic!("{module} has no row"))
    };
    let all = imports.iter().flat_map(|(from, named)| named.iter().map(move |to| (from, to)));
    // `keys::touched` is built only for tests.
    let is_upwards = |(from, to): &(&String, &String)| row(to) < row(from) && *to != "keys::touched";
    all.filter(is_upwards).map(|(from, to)| (from.clone(), folder(to))).collect()
}

#[test]
fn the_core_of_the_engine_uses_no_commands_and_no_regions() {
    let expected = ENGINE_UPWARDS.map(|(from, to)| (from.to_string(), to.to_string()));
    assert_eq!(upwards(&imports("node/engine/src"), &ENGINE), BTreeSet::from(expected));
}

#[test]
fn a_folder_of_search_uses_only_those_below_it() {
    assert_eq!(upwards(&imports("node/search/src"), &SEARCH), BTreeSet::new());
}

/// The modules that one comes to by imports. The files of its own folder are parts of a module, so their use does not count.
fn reached<'a>(from: &'a str, imports: &'a Imports) -> BTreeSet<&'a str> {
    let (mut open, mut seen) = (vec![from], BTreeSet::new());
    while let Some(module) = open.pop() {
        let part = format!("{module}::");
        let named = imports[module].iter().map(String::as_str).filter(|next| !next.starts_with(&part));
        open.extend(named.filter(|next| seen.insert(*next)));
    }
    seen
}

#[test]
fn no_circle_of_imports_has_more_than_twelve_files() {
    for folder in ["node/engine/src", "node/search/src"] {
        let imports = imports(folder);
        let reach: BTreeMap<&str, _> =
            imports.keys().map(|from| (&**from, reached(from, &imports))).collect();
        let circle = |(from, all): (&&str, &BTreeSet<&str>)| {
            Vec::from_iter(all.iter().filter(|to| reach[**to].contains(from)).map(|to| to.to_string()))
        };
        let largest = reach.iter().map(circle).max_by_key(Vec::len).expect("it has files");
        assert!((2..=12).contains(&largest.len()), "{folder}: {largest:?}");
    }
}
