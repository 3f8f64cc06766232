//! Which files of `node/src` may import which. Imports are followed through other files.

use crate::house::{root, shipped, sources};
use std::collections::{BTreeMap, BTreeSet};

/// From top to bottom, as in ARCHITECTURE.md. Folders of one row may use each other.
const FOLDERS: [&str; 20] = [
    "node apply_config load_config local_cluster old_names",
    "listen",
    "http",
    "commands",
    "regions",
    "cluster",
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

/// The modules of the crate, such as `peer::pool`, each with those that it names.
fn imports() -> BTreeMap<String, BTreeSet<String>> {
    let (folder, mut texts) = (root().join("node/src"), BTreeMap::new());
    sources(&folder, &mut |path, text| {
        let name = path.strip_prefix(&folder).expect("a file of the folder").with_extension("");
        let name = name.to_string_lossy().trim_end_matches("/mod").replace('/', "::");
        if !["lib", "main"].contains(&&*name) && !name.ends_with("test") && !name.ends_with("tests") {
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
fn way_to_shared(from: &str, imports: &BTreeMap<String, BTreeSet<String>>) -> Option<String> {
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
    let imports = imports();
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
    let imports = imports();
    let all = imports.iter().flat_map(|(from, named)| named.iter().map(move |to| (from, to)));
    let upwards = all.filter(|(from, to)| row(to) < row(from) && way_to_shared(to, &imports).is_some());
    let found: BTreeSet<_> = upwards.map(|(from, to)| (folder(from), folder(to))).collect();
    assert_eq!(found, BTreeSet::from(UPWARDS));
}
