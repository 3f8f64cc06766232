//! docs/commands.md, made from the command table.

use engine::Spec;
use engine::spec::table::syntax;
use engine::spec::{Group, acl};
use std::fmt::Write as _;

/// What Shoal's own commands answer. The manual of Redis has the others.
const REPLIES: [(&str, &str); 14] = [
    ("backup|takeover", "`Takeover started`. `backup_state` in INFO shows the result."),
    ("cluster|drain", "OK, when the voters have decided it."),
    (
        "cluster|explain",
        "A list of findings, each a map of `severity`, `code`, `subject`, `text`, `remedy` and `since` (Unix time in ms).",
    ),
    ("cluster|history", "A list of pairs: the Unix time in ms, and a line of text."),
    (
        "mirror|diffs",
        "A list of maps of `time_ms`, `db`, `command`, `key`, `kind`, and both replies as `here` and `target`.",
    ),
    ("mirror|reset", "OK."),
    (
        "mirror|status",
        "A map of `state`, `target`, `last_error`, `percent`, `slots`, `queue_bytes`, `slots_dropped`, the counts `same`, `different`, `unsure` and `refused`, `last_refusal`, and `commands` with counts and times for each command.",
    ),
    (
        "observe|cluster",
        "A map of `mode`, `version`, `me`, `is_ok` and `nodes`. In a cluster also `can_fail_over`, `can_lose_a_zone`, `slots_without_owner`, `unserved`, `moves` and `history`.",
    ),
    (
        "observe|commands",
        "A map from each command that has run to its `calls`, `usec`, `p99_usec` and `failed`.",
    ),
    (
        "observe|history",
        "A map of `step` and `from` (in seconds), `series`: a list of numbers for each metric, and `state`: the node's files, disk and region, and what it refuses.",
    ),
    (
        "observe|keys",
        "A map of `samples`, the lists `hot`, `slots`, `prefixes`, `big`, `by_idle` and `by_frequency`, `age_s` and `walk_percent`.",
    ),
    (
        "observe|moves",
        "A list of maps of `id`, `is_export`, `state`, `message`, `keys`, `remaining_bytes` and `created_ms`.",
    ),
    (
        "observe|slow",
        "A list of maps of `kind`, `at` (Unix time in seconds), `usec` or `bytes`, `args`, `client` and `name`.",
    ),
    ("observe|unused", "A list of names of commands."),
];

const HEAD: &str = "\
# Commands

All commands by group. `[...]` is optional, and `<a|b>` is one of several. The last column has the categories for [ACL rules](security.md).
Replies are those of Redis and its modules, but for the [differences](differences.md). Shoal's own commands have theirs here.
SENTINEL is known only at the [port for Sentinel's clients](sentinel.md).

`shoal-server --print commands` prints this page.
";

/// The page, as Markdown.
pub fn page() -> String {
    let table = engine::Table::new(super::declared());
    let mut text = String::from(HEAD);
    for group in Group::ALL {
        // COMMAND has subcommands, and answers without one too.
        let is_shown =
            |spec: &&Spec| spec.command.group == *group && (spec.subcommands.is_empty() || spec.is_arity(1));
        let mut specs: Vec<&Spec> = table.specs().iter().copied().filter(is_shown).collect();
        specs.sort_by_key(|spec| &spec.full_name);
        _ = write!(text, "\n## {}\n\n| command | what it does | categories |\n|---|---|---|\n", group.name());
        text.extend(specs.into_iter().map(row));
    }
    text
}

fn row(spec: &Spec) -> String {
    let name = spec.full_name.replace('|', " ").to_uppercase();
    let words: Vec<String> = std::iter::once(name).chain(spec.command.args.iter().map(syntax)).collect();
    let mut summary = spec.command.summary.to_string();
    if let Some(deprecated) = spec.command.deprecated {
        _ = write!(summary, " Replaced by {}.", deprecated.replaced_by);
    }
    if let Some((_, reply)) = REPLIES.iter().find(|(name, _)| *name == spec.full_name) {
        _ = write!(summary, " **Reply:** {reply}");
    }
    let categories: Vec<&str> =
        acl::NAMES.iter().filter(|(bit, _)| spec.acl & bit != 0).map(|(_, name)| *name).collect();
    let [words, summary] = [words.join(" "), summary].map(|cell| cell.replace('|', "\\|"));
    format!("| `{words}` | {summary} | {} |\n", categories.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reply_belongs_to_a_command_and_own_commands_have_one() {
        let page = page();
        assert_eq!(page.matches("**Reply:**").count(), REPLIES.len());
        let own = page.lines().filter(|row| row.starts_with("| `OBSERVE") || row.starts_with("| `MIRROR"));
        own.for_each(|row| assert!(row.contains("**Reply:**") || row.contains(" HELP`"), "{row}"));
    }
}
