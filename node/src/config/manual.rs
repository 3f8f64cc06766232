//! What packages and users read about the directives, made from their table: a sample configuration, the manual page of the
//! server, and completions for shells.

use super::{Change, DIRECTIVES, Directive, Kind};

/// How `shoal-server` may be called.
pub const USAGE: &str = "\
Usage: shoal-server [/path/to/shoal.conf] [--directive value ...] [-]
       shoal-server --check-config [/path/to/shoal.conf] [--directive value ...] [-]
       shoal-server --local-cluster NODES [--directive value ...]
       shoal-server --local-cluster NODES+NODES [--local-region-lag MS] [--directive value ...]
       shoal-server --print config|manual|commands|directives|metrics|bash|zsh|fish
       shoal-server --version | --help";

/// What `--print` shows under this name; `None`: there is no such thing.
pub fn printed(name: &str) -> Option<String> {
    match name {
        "config" => Some(sample()),
        "manual" => Some(page()),
        "directives" => Some(reference()),
        "bash" => Some(bash()),
        "zsh" => Some(zsh()),
        "fish" => Some(fish()),
        _ => None,
    }
}

/// Directives in order of name: those with an effect, or those that are only accepted, so that files of Redis load.
fn directives(have_effect: bool) -> Vec<&'static Directive> {
    let mut shown: Vec<&Directive> =
        DIRECTIVES.iter().filter(|d| !d.is_hidden && d.is_idle != have_effect).collect();
    shown.sort_by_key(|d| d.name);
    shown
}

/// What may be set, in words; empty where the default says it.
fn values(kind: &Kind) -> String {
    match kind {
        Kind::Bool => "yes or no".into(),
        Kind::Int(min, max) if *max >= i64::from(i32::MAX) => format!("{min} or more"),
        Kind::Int(min, max) => format!("{min} to {max}"),
        Kind::Memory(..) => "bytes; kb, mb and gb may follow".into(),
        Kind::MemoryOrPercent => "bytes, or a percentage of maxmemory".into(),
        Kind::MemoryOrShare => {
            "bytes (kb, mb and gb may follow), or a percentage of the container's or machine's memory".into()
        }
        Kind::Enum(names) => names.join(", "),
        Kind::Flags(names) => format!("some of {}", names.join(", ")),
        _ => String::new(),
    }
}

/// The default as it may stand after the name: a line for each class of clients, otherwise one.
fn defaults(directive: &Directive) -> Vec<String> {
    match directive.kind {
        Kind::OutputLimits => {
            let words: Vec<&str> = directive.default.split(' ').collect();
            words.chunks(4).map(|class| class.join(" ")).collect()
        }
        Kind::Title => vec![format!("\"{}\"", directive.default)],
        _ if directive.default.is_empty() => vec!["\"\"".into()],
        _ => vec![directive.default.into()],
    }
}

/// A configuration file in which each directive stands with its default, as a comment.
fn sample() -> String {
    let mut text = String::from(
        "# Configuration of shoal-server. Each directive stands here with its default.\n\
         # Remove the # to set it. CONFIG REWRITE keeps these comments.\n",
    );
    let lines = |d: &Directive| -> String {
        defaults(d).iter().map(|value| format!("# {} {value}\n", d.name)).collect()
    };
    for d in directives(true) {
        let values = values(&d.kind);
        let hint = if values.is_empty() { values } else { format!(" ({values})") };
        text.push_str(&format!("\n# {}{hint}\n{}", d.doc, lines(d)));
    }
    text.push_str("\n# Directives of Redis that are accepted and change nothing:\n");
    text.extend(directives(false).into_iter().map(lines));
    text
}

/// docs/directives.md.
fn reference() -> String {
    let mut text = String::from(
        "# Directives\n\n\
         All directives with their defaults. [Configuration](configuration.md) says how to set them. The column *changed* says how:\n\n\
         - **at start**: only in the file or on the command line.\n\
         - **CONFIG SET**: also while the node runs, for this node.\n\
         - **for the cluster**: CONFIG SET at one node changes it [at all nodes](cluster.md#settings-of-the-whole-cluster).\n\n\
         `shoal-server --print directives` prints this page.\n\n\
         | directive | default | values | changed | what it does |\n|---|---|---|---|---|\n",
    );
    let cell = |text: &str| text.replace('|', "\\|").replace('<', "&lt;");
    let name =
        |d: &Directive| d.alias.map_or(format!("`{}`", d.name), |alias| format!("`{}`, `{alias}`", d.name));
    for d in directives(true) {
        let changed = match d.change {
            _ if d.is_cluster_wide => "for the cluster",
            Change::Any => "CONFIG SET",
            Change::AtStart | Change::Repeatable => "at start",
        };
        let (default, values) = (defaults(d).join("`, `"), cell(&values(&d.kind)));
        text.push_str(&format!("| {} | `{default}` | {values} | {changed} | {} |\n", name(d), cell(d.doc)));
    }
    text.push_str(
        "\n## Without effect\n\nThese directives of Redis are accepted, so that its files load, and change nothing.\n\n\
         | directive | note |\n|---|---|\n",
    );
    text.extend(directives(false).into_iter().map(|d| format!("| {} | {} |\n", name(d), cell(d.doc))));
    text
}

/// Text as roff takes it.
fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    if text.starts_with(['.', '\'']) { format!("\\&{text}") } else { text }
}

/// The manual page, for section 1.
fn page() -> String {
    let mut text = format!(
        ".TH SHOAL\\-SERVER 1 \"\" \"Shoal {}\"\n\
         .SH NAME\nshoal\\-server \\- in\\-memory database that speaks the Redis protocol\n\
         .SH SYNOPSIS\n.nf\n{}\n.fi\n\
         .SH DESCRIPTION\n{}\n\
         .SH OPTIONS\n",
        env!("CARGO_PKG_VERSION"),
        escaped(USAGE),
        escaped(DESCRIPTION),
    );
    for (name, value, doc) in OPTIONS {
        text.push_str(&format!(".TP\n\\fB\\-\\-{}\\fR \\fI{value}\\fR\n{}\n", escaped(name), escaped(doc)));
    }
    text.push_str(".SH DIRECTIVES\n");
    for d in directives(true) {
        let (doc, values) = (escaped(d.doc), escaped(&values(&d.kind)));
        let hint = if values.is_empty() { values } else { format!(" Values: {values}.") };
        let default = escaped(&defaults(d).join(" ")).replace('"', "\\(dq");
        text.push_str(&format!(".TP\n\\fB{}\\fR {default}\n{doc}{hint}\n", escaped(d.name)));
    }
    text.push_str(".SH SEE ALSO\nshoal\\-cli(1)\n");
    text
}

/// The name of each option, what follows it, and its text.
const OPTIONS: [(&str, &str, &str); 6] = [
    (
        "check-config",
        "",
        "Check the configuration, its users and its certificates, and exit without starting.",
    ),
    (
        "local-cluster",
        "NODES",
        "Start a cluster on this machine, for a trial. 3+3 starts two regions. Ctrl-C stops it.",
    ),
    ("local-region-lag", "MS", "Delay what the regions on this machine send each other."),
    (
        "print",
        "WHAT",
        "Print a sample configuration, the manual page, a reference, or completions for a shell.",
    ),
    ("version", "", "Print the version."),
    ("help", "", "Print how to call the server."),
];

const DESCRIPTION: &str = "\
The server reads a configuration file, as redis-server does. Each directive is also an option, such as --port 6380, and
counts after the file. With - as the last argument it reads more lines from the standard input.";

/// What `--help` prints.
#[doc(hidden)]
pub fn help() -> String {
    let mut text = format!("{USAGE}\n\n{DESCRIPTION}\n\nOptions:\n");
    for (name, value, doc) in OPTIONS {
        text.push_str(&format!("  --{:22}{doc}\n", format!("{name} {value}")));
    }
    text + "\nshoal-server --print directives explains all directives."
}

/// Names and texts of all options.
fn options() -> impl Iterator<Item = (&'static str, &'static str)> {
    OPTIONS
        .into_iter()
        .map(|(name, _, doc)| (name, doc))
        .chain(directives(true).into_iter().map(|d| (d.name, d.doc)))
}

fn bash() -> String {
    let names: Vec<String> = options().map(|(name, _)| format!("--{name}")).collect();
    format!(
        "_shoal_server() {{\n\
         \x20   local word=${{COMP_WORDS[COMP_CWORD]}}\n\
         \x20   case $word in\n\
         \x20   -*) mapfile -t COMPREPLY < <(compgen -W '{}' -- \"$word\") ;;\n\
         \x20   *) mapfile -t COMPREPLY < <(compgen -f -- \"$word\") ;;\n\
         \x20   esac\n\
         }}\n\
         complete -o filenames -F _shoal_server shoal-server\n",
        names.join(" ")
    )
}

fn zsh() -> String {
    let quoted = |doc: &str| doc.replace('\'', "'\\''").replace(['[', ']'], "").replace(':', "\\:");
    let lines: Vec<String> =
        options().map(|(name, doc)| format!("    '*--{name}[{}]:value:_files'", quoted(doc))).collect();
    format!("#compdef shoal-server\n_arguments \\\n{} \\\n    '*:file:_files'\n", lines.join(" \\\n"))
}

fn fish() -> String {
    let quoted = |doc: &str| doc.replace('\\', "\\\\").replace('\'', "\\'");
    options()
        .map(|(name, doc)| format!("complete -c shoal-server -l {name} -r -d '{}'\n", quoted(doc)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load_config::load_args;

    #[test]
    fn the_sample_changes_nothing_and_every_line_of_it_may_be_set() {
        let load = |text: &str| {
            load_args(&["shoal.conf".into()], &|_| Ok(text.to_string()), &mut || Ok(String::new()))
                .expect(text)
        };
        let sample = sample();
        let is_default = |config: &crate::Config| DIRECTIVES.iter().all(|d| config.is_default(d));
        assert!(is_default(&load(&sample)));
        // Prose begins with a capital.
        let is_set = |line: &&str| line.starts_with(|c: char| c.is_ascii_lowercase());
        let set: Vec<&str> = sample.lines().filter_map(|l| l.strip_prefix("# ")).filter(is_set).collect();
        let shown = DIRECTIVES.iter().filter(|d| !d.is_hidden).count();
        assert!(set.len() >= shown, "{} lines for {shown} directives", set.len());
        assert!(is_default(&load(&set.join("\n"))), "{set:#?}");
    }

    #[test]
    fn each_directive_is_on_the_page_and_in_completions() {
        for name in ["manual", "bash", "zsh", "fish"] {
            let text = printed(name).unwrap().replace("\\-", "-");
            assert!(directives(true).iter().all(|d| text.contains(d.name)), "{name}");
        }
        assert_eq!(printed("nonsense"), None);
    }
}
