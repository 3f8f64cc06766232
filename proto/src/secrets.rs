//! Which arguments of a command are secret. The server keeps them out of its logs, and `shoal-cli` keeps their lines out of its history.
//!
//! Each rule gets the arguments, the command's name first, and the place of one of them.

pub type Rule = fn(&[&[u8]], usize) -> bool;

/// By a command's name and, if it has one, that of the subcommand.
pub fn rules() -> impl Iterator<Item = &'static (&'static str, Rule)> {
    RULES.iter().chain(LATER_RULES)
}

/// The rules of 0.3.0. Their number is part of a public type.
pub const RULES: [(&str, Rule); 15] = [
    ("auth", auth),
    ("hello", hello),
    ("migrate", migrate),
    ("config|set", config_set),
    ("acl|setuser", of_user),
    ("acl|getuser", of_user),
    ("acl|deluser", of_user),
    ("acl|dryrun", dry_run),
    ("command|getkeys", get_keys),
    ("command|getkeysandflags", get_keys),
    ("sentinel|set", sentinel_option),
    ("sentinel|config", sentinel_option),
    ("region|apply", region_batch),
    ("region|define", region_batch),
    ("region|load", region_batch),
];
const LATER_RULES: &[(&str, Rule)] = &[("cluster|config", cluster_config)];

/// Whether a command, as a user has typed it, has a secret.
pub fn is_in(args: &[&[u8]]) -> bool {
    let is_named = |name: &str| {
        name.split('|').enumerate().all(|(place, word)| args.get(place).is_some_and(|arg| is(arg, word)))
    };
    rules().any(|(name, rule)| is_named(name) && (0..args.len()).any(|index| rule(args, index)))
}

fn is(arg: &[u8], word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}

pub fn auth(_: &[&[u8]], index: usize) -> bool {
    index > 0
}

/// The two words behind AUTH.
pub fn hello(args: &[&[u8]], index: usize) -> bool {
    args[index.saturating_sub(2)..index].iter().any(|arg| is(arg, "AUTH"))
}

/// What follows AUTH and AUTH2, up to KEYS.
pub fn migrate(args: &[&[u8]], index: usize) -> bool {
    const OPTIONS_FROM: usize = 6;
    let mut at = OPTIONS_FROM;
    while at < args.len() && !is(args[at], "KEYS") {
        let secrets = usize::from(is(args[at], "AUTH")) + 2 * usize::from(is(args[at], "AUTH2"));
        if index > at && index <= at + secrets {
            return true;
        }
        at += 1 + secrets;
    }
    false
}

/// The value of a directive for a password, also if its name is mistyped or a word before it is missing.
pub fn config_set(args: &[&[u8]], index: usize) -> bool {
    const PARTS: [&str; 6] = ["pass", "auth", "secret", "masteruser", "primaryuser", "hash-seed"];
    let name = || String::from_utf8_lossy(args[index - 1]).to_ascii_lowercase();
    index > 2 && PARTS.iter().any(|part| name().contains(part))
}

/// CLUSTER CONFIG SET.
pub fn cluster_config(args: &[&[u8]], index: usize) -> bool {
    args.get(2).is_some_and(|action| is(action, "SET")) && index > 0 && config_set(&args[1..], index - 1)
}

/// As in Redis, the names of users too.
pub fn of_user(_: &[&[u8]], index: usize) -> bool {
    index > 1
}

pub fn dry_run(args: &[&[u8]], index: usize) -> bool {
    is_in_command(args, 3, index)
}

pub fn get_keys(args: &[&[u8]], index: usize) -> bool {
    is_in_command(args, 2, index)
}

/// For a command whose arguments from `first` on are another command.
pub fn is_in_command(args: &[&[u8]], first: usize, index: usize) -> bool {
    index > first && rules().any(|(name, _)| name.split('|').next().is_some_and(|name| is(args[first], name)))
}

/// The values of `auth-pass` and `sentinel-pass`.
pub fn sentinel_option(args: &[&[u8]], index: usize) -> bool {
    index > 2 && args[index - 1].to_ascii_lowercase().ends_with(b"-pass")
}

/// The id of a region, which its links show, and the data.
pub fn region_batch(_: &[&[u8]], index: usize) -> bool {
    index > 2
}
