//! The workload of everything knows every row of the command table.

use std::path::Path;
use workload::commands::{ASIDE, IN_SCENARIOS, LEFT_OUT, is_drawn};

#[test]
fn every_command_is_in_the_workload_or_has_a_reason() {
    let table = node::commands::table();
    let aside = ASIDE.lines().map(|line| {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        table.resolve(&args).unwrap_or_else(|error| panic!("{line}: {error}")).full_name.as_str()
    });
    let left_out: Vec<&str> = LEFT_OUT.iter().flat_map(|(names, _)| names.iter().copied()).collect();
    let named: Vec<&str> =
        aside.chain(IN_SCENARIOS.iter().copied()).chain(left_out.iter().copied()).collect();
    for name in &named {
        assert!(table.specs().iter().any(|spec| spec.full_name == *name), "{name} is no command");
    }
    let is_missing = |spec: &&&engine::Spec| {
        let name = spec.full_name.as_str();
        let is_covered = name
            .split_once('|')
            .is_some_and(|(container, own)| own == "help" || left_out.contains(&container));
        !(is_drawn(spec) || spec.is_container() || is_covered || named.contains(&name))
    };
    let missing: Vec<&str> =
        table.specs().iter().filter(is_missing).map(|spec| spec.full_name.as_str()).collect();
    assert!(missing.is_empty(), "sim/workload/src/commands.rs says nothing of {missing:?}");
}

fn text_under(folder: &Path) -> String {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths
        .filter(|path| !path.ends_with("commands.rs"))
        .map(|path| if path.is_dir() { text_under(&path) } else { std::fs::read_to_string(path).unwrap() })
        .collect()
}

#[test]
fn a_scenario_sends_each_command_that_is_left_to_scenarios() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text: String =
        ["workload/src", "src/city", "src/restart"].map(|folder| text_under(&root.join(folder))).concat();
    let text = text.replace("\", \"", " ");
    for name in IN_SCENARIOS {
        assert!(text.contains(&name.to_uppercase().replace('|', " ")), "no scenario sends {name}");
    }
}
