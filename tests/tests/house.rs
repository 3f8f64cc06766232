//! The house's rules that no compiler checks: who may import whom, which folders there are, what no file may say.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests is in the workspace").to_path_buf()
}

const CRATES: [(&str, &str); 20] = [
    ("proto", "proto"),
    ("storage", "storage"),
    ("engine", "node/engine"),
    ("search", "node/search"),
    ("graph", "node/graph"),
    ("trust", "node/trust"),
    ("features", "node/features"),
    ("gossip", "gossip"),
    ("replication", "replication"),
    ("backup", "replication/backup"),
    ("changes", "replication/changes"),
    ("migration", "replication/migration"),
    ("regions", "replication/regions"),
    ("node", "node"),
    ("cli", "cli"),
    ("sim", "sim"),
    ("mesh", "sim/mesh"),
    ("workload", "sim/workload"),
    ("tests", "tests"),
    ("fuzz", "tests/fuzz"),
];

/// What stands under `[dependencies]`.
fn dependencies(folder: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(root().join(folder).join("Cargo.toml")).expect("a manifest");
    let mut names = BTreeSet::new();
    let mut is_in = false;
    for line in text.lines() {
        if line.starts_with('[') {
            is_in = line == "[dependencies]";
        } else if is_in && let Some(name) = line.split(['.', ' ', '=']).next().filter(|n| !n.is_empty()) {
            names.insert(name.to_string());
        }
    }
    names
}

#[test]
fn crates_import_only_what_they_may() {
    let allowed: BTreeMap<&str, &[&str]> = BTreeMap::from([
        ("proto", &[][..]),
        ("storage", &["proto"]),
        ("engine", &["proto", "storage", "search", "graph", "regions", "changes"]),
        ("graph", &["proto", "storage", "search"]),
        ("search", &["proto", "storage"]),
        ("trust", &[]),
        ("features", &[]),
        ("gossip", &["proto"]),
        ("replication", &["proto"]),
        ("migration", &["proto"]),
        ("regions", &["proto"]),
        ("backup", &["proto"]),
        ("changes", &["proto"]),
        (
            "node",
            &[
                "proto",
                "storage",
                "engine",
                "search",
                "gossip",
                "replication",
                "migration",
                "regions",
                "backup",
                "changes",
                "trust",
                "features",
            ],
        ),
        ("cli", &["proto", "trust", "features"]),
        (
            "sim",
            &[
                "proto",
                "storage",
                "engine",
                "gossip",
                "replication",
                "migration",
                "backup",
                "mesh",
                "node",
                "workload",
            ],
        ),
        ("mesh", &["proto", "gossip", "replication", "migration"]),
        ("workload", &["proto", "storage", "engine", "gossip"]),
        ("tests", &["proto"]),
        (
            "fuzz",
            &["proto", "storage", "engine", "graph", "gossip", "regions", "backup", "changes", "workload"],
        ),
    ]);
    let own: BTreeSet<&str> = CRATES.iter().map(|(name, _)| *name).collect();
    for (name, folder) in CRATES {
        for dependency in dependencies(folder).iter().filter(|d| own.contains(d.as_str())) {
            assert!(allowed[name].contains(&dependency.as_str()), "{name} imports {dependency}");
        }
    }
}

#[test]
fn only_the_outermost_crates_have_an_event_loop() {
    for (name, folder) in CRATES {
        let may = ["node", "cli", "features", "sim", "workload", "tests"].contains(&name);
        let has = dependencies(folder).iter().any(|d| d.starts_with("tokio") || d == "turmoil");
        assert!(may || !has, "{name} depends on an event loop");
    }
}

#[test]
fn there_are_no_other_folders() {
    let expected =
        ["cli", "docs", "gossip", "node", "packaging", "proto", "replication", "sim", "storage", "tests"];
    let mut found: Vec<String> = std::fs::read_dir(root())
        .expect("the root")
        .filter_map(|e| e.ok())
        .filter(|e| e.path().is_dir())
        .map(|e| e.file_name().to_string_lossy().into_owned())
        .filter(|n| !n.starts_with('.') && n != "target")
        .collect();
    found.sort();
    assert_eq!(found, expected);
}

pub fn sources(dir: &Path, each: &mut dyn FnMut(&Path, &str)) {
    for entry in std::fs::read_dir(dir).expect("a folder").filter_map(|e| e.ok()) {
        let path = entry.path();
        if path.is_dir() {
            sources(&path, each);
        } else if path.extension().is_some_and(|e| e == "rs") {
            each(&path, &std::fs::read_to_string(&path).expect("text"));
        }
    }
}

/// Lines before the tests of a file: what ships. A mark on a single line or on another file's module ends nothing.
pub fn shipped(text: &str) -> &str {
    let is_module = |at: &usize| {
        text[*at..].lines().nth(1).is_some_and(|next| next.contains("mod ") && next.ends_with('{'))
    };
    let module = text.match_indices("#[cfg(test)]").map(|(at, _)| at).find(is_module);
    let others = ["#![cfg(test)]", "#[cfg(all(test"].into_iter().filter_map(|mark| text.find(mark));
    &text[..others.chain(module).min().unwrap_or(text.len())]
}

#[test]
fn the_cores_read_no_clock_and_start_no_thread() {
    let banned = [
        "std::time::Instant",
        "SystemTime",
        "Instant::now",
        "thread::spawn",
        "HashMap",
        "HashSet",
        "std::net",
        "std::fs",
        "tokio",
    ];
    for folder in [
        "proto/src",
        "node/engine/src",
        "node/search/src",
        "node/graph/src",
        "gossip/src",
        "replication/src",
        "replication/migration/src",
        "replication/regions/src",
        "replication/backup/src",
        "replication/changes/src",
    ] {
        sources(&root().join(folder), &mut |path, text| {
            for word in banned {
                assert!(!shipped(text).contains(word), "{} names {word}", path.display());
            }
        });
    }
}

/// Comments and names of tests cite the rules of the cluster protocol by number.
#[test]
fn every_cited_rule_is_in_the_manual() {
    let manual = std::fs::read_to_string(root().join("docs/protocol.md")).expect("the protocol");
    let is_rule = |word: &&str| {
        word.len() <= 3
            && word.starts_with(['A', 'B', 'C', 'W', 'D', 'R', 'S', 'T'])
            && word[1..].parse::<u8>().is_ok_and(|number| number > 0)
    };
    let mut cited = BTreeSet::new();
    for folder in ["gossip/src", "replication", "node/src"] {
        sources(&root().join(folder), &mut |_, text| {
            let words = text.split(|c: char| !c.is_ascii_alphanumeric());
            cited.extend(words.filter(is_rule).map(str::to_string));
        });
    }
    assert!(cited.len() > 40, "{cited:?}");
    for rule in cited {
        assert!(manual.contains(&format!("\n| {rule} | ")), "docs/protocol.md lacks {rule}");
    }
}

/// The texts between "](" and ")" that are no address of another machine, without blocks of code.
fn links(markdown: &str) -> Vec<&str> {
    let prose = markdown.split("```").step_by(2);
    let targets = prose.flat_map(|text| text.split("](").skip(1).filter_map(|rest| rest.split(')').next()));
    targets.filter(|target| !target.contains("://")).collect()
}

/// What a heading is called in a link, as GitHub makes it.
fn anchors(markdown: &str) -> BTreeSet<String> {
    let headings =
        markdown.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_matches(['#', ' ']));
    let is_kept = |c: &char| c.is_alphanumeric() || ['-', '_', ' '].contains(c);
    headings.map(|h| h.to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-")).collect()
}

#[test]
fn every_link_of_the_manual_leads_somewhere() {
    let pages = |folder: &str| std::fs::read_dir(root().join(folder)).expect("a folder");
    let mut followed = 0;
    for page in
        pages("").chain(pages("docs")).chain(pages("tests/versus")).filter_map(|e| e.ok()).map(|e| e.path())
    {
        if page.extension().is_none_or(|e| e != "md") {
            continue;
        }
        let text = std::fs::read_to_string(&page).expect("text");
        for link in links(&text) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            assert!(target.exists(), "{}: {link} does not exist", page.display());
            let is_there = || anchors(&std::fs::read_to_string(&target).expect("text")).contains(anchor);
            assert!(anchor.is_empty() || is_there(), "{}: {link} is no heading", page.display());
            followed += 1;
        }
    }
    assert!(followed > 30, "{followed} links");
}

/// The tests of a file that `main.rs` does not name are never compiled.
#[test]
fn every_file_of_tests_is_run() {
    let folder = root().join("tests/tests");
    let listed = std::fs::read_to_string(folder.join("main.rs")).expect("the list");
    let mut found = 0;
    sources(&folder, &mut |path, _| {
        let name = path.file_stem().expect("a name").to_string_lossy();
        let is_listed = listed.lines().any(|line| line == format!("mod {name};"));
        assert!(is_listed || name == "main", "add `mod {name};` to tests/tests/main.rs");
        found += 1;
    });
    assert!(found > 30, "{found} files");
}

#[test]
fn nothing_is_left_to_do() {
    for (_, folder) in CRATES {
        sources(&root().join(folder), &mut |path, text| {
            if path.ends_with("tests/tests/house.rs") {
                return;
            }
            for word in ["todo!(", "unimplemented!(", "FIXME", "XXX:"] {
                assert!(!text.contains(word), "{} has {word}", path.display());
            }
        });
    }
}

#[test]
fn every_directive_is_read_or_says_why_it_need_not_be() {
    let table = std::fs::read_to_string(root().join("node/src/config/directives.rs")).expect("the table");
    let mut code = String::new();
    sources(&root().join("node/src"), &mut |path, text| {
        if !path.ends_with("directives.rs") {
            code.push_str(shipped(text));
        }
    });
    let mut checked = 0;
    for declared in table.split(" d(").skip(1) {
        let name = declared.split('"').nth(1).expect("a name");
        assert!(code.contains(&format!("\"{name}\"")), "nothing reads {name}: declare it as idle");
        checked += 1;
    }
    assert!(checked > 100, "{checked} directives were found");
}

#[test]
fn the_references_are_what_the_server_prints() {
    for page in ["commands", "directives", "metrics"] {
        let printed =
            std::process::Command::new(tests::server::shoal_binary()).args(["--print", page]).output();
        let is_same = std::fs::read(root().join(format!("docs/{page}.md"))).ok()
            == Some(printed.expect("it runs").stdout);
        assert!(is_same, "run: cargo run -p node -- --print {page} > docs/{page}.md");
    }
}

#[test]
fn the_reference_of_the_client_is_what_it_prints() {
    let printed =
        std::process::Command::new(tests::server::shoal_cli_binary()).args(["--print", "reference"]).output();
    let is_same =
        std::fs::read(root().join("docs/cli-reference.md")).ok() == Some(printed.expect("it runs").stdout);
    assert!(is_same, "run: cargo run -p cli -- --print reference > docs/cli-reference.md");
}
