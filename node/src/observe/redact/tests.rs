use super::redacted;
use crate::config::DIRECTIVES;
use engine::spec::{Arg, ArgKind};

const MARK: &str = "hunter2";

fn shows_mark(words: &[String]) -> bool {
    let args: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let table = crate::commands::table();
    let spec = table.declared(words[..2].join("|").as_bytes()).or(table.declared(args[0])).unwrap();
    redacted(spec, &args).any(|word| word.ends_with(MARK.as_bytes()))
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(String::from).collect()
}

/// All ways to write these arguments with every optional one. Passwords are the mark.
fn spellings(args: &[Arg]) -> Vec<Vec<String>> {
    args.iter().fold(vec![Vec::new()], |lines, arg| {
        let own = match arg.kind {
            ArgKind::OneOf => arg.children.iter().flat_map(|one| spellings(&[*one])).collect(),
            ArgKind::Block => spellings(arg.children),
            ArgKind::PureToken => vec![Vec::new()],
            _ => vec![vec![if arg.name.contains("pass") { MARK } else { "1" }.to_string()]],
        };
        let token = Vec::from_iter(arg.token.map(String::from));
        let joined = lines.iter().flat_map(|line| own.iter().map(|own| [&line[..], &token, own].concat()));
        joined.take(64).collect()
    })
}

#[test]
fn no_declared_password_is_shown() {
    let mut with_password = std::collections::BTreeSet::new();
    for spec in crate::commands::table().specs() {
        for rest in spellings(spec.command.args).into_iter().filter(|rest| rest.contains(&MARK.into())) {
            with_password.insert(spec.full_name.as_str());
            for outer in [vec![], words("acl dryrun u"), words("command getkeys")] {
                let line = [outer, words(&spec.full_name.replace('|', " ")), rest.clone()].concat();
                assert!(!shows_mark(&line), "{line:?}");
            }
        }
    }
    assert!(
        ["auth", "hello", "migrate"].iter().all(|name| with_password.contains(name)),
        "{with_password:?}"
    );
}

#[test]
fn no_password_of_a_directive_or_an_option_is_shown() {
    let is_password =
        |name: &&str| ["pass", "auth", "secret", "password"].iter().any(|end| name.ends_with(end));
    let names: Vec<&str> = DIRECTIVES.iter().map(|directive| directive.name).filter(is_password).collect();
    assert!(names.contains(&"mirror-auth"), "{names:?}");
    let set = names.iter().chain(&["requirepas"]).map(|name| format!("config set port 1 {name} "));
    let others = [
        "cluster config set region-password ",
        "sentinel set m quorum 2 AUTH-PASS ",
        "sentinel config set sentinel-pass ",
        "acl setuser u >",
    ];
    for line in set.chain(others.map(String::from)) {
        assert!(!shows_mark(&words(&(line.clone() + MARK))), "{line}");
    }
    assert!(shows_mark(&words("config set dbfilename hunter2")));
}

#[test]
fn the_server_and_the_tool_have_one_list() {
    let table = crate::commands::table();
    let declared = table.specs().iter().filter(|spec| spec.command.is_secret.is_some());
    let names = std::collections::BTreeSet::from_iter(declared.map(|spec| spec.full_name.as_str()));
    assert_eq!(names, proto::secrets::rules().map(|(name, _)| *name).collect());
    for directive in DIRECTIVES.iter().filter(|directive| directive.kind.is_secret()) {
        for name in [directive.name].into_iter().chain(directive.alias) {
            assert!(proto::secrets::is_in(&[b"config", b"set", name.as_bytes(), b"x"]), "{name}");
        }
    }
}
