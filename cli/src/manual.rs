//! The manual page, the reference and completions for shells, made from the declaration of the options.

use crate::backup;
use crate::cluster;
use crate::command_line::CommandLine;
use crate::graph;
use crate::region;
use clap::ValueEnum;
use clap_complete::Shell;
use clap_mangen::Man;

/// What `--print` takes. [`Printed`] is public, so it gets no new variant.
pub(crate) const PAGES: [&str; 5] = ["manual", "reference", "bash", "zsh", "fish"];

/// The text of one of [`PAGES`].
pub(crate) fn page(name: &str) -> Vec<u8> {
    match name {
        "reference" => reference().into_bytes(),
        _ => text(Printed::from_str(name, false).expect("it is the name of a page")),
    }
}

/// The manual page, or a shell to complete for.
#[derive(ValueEnum, Clone, Copy, Debug)]
pub enum Printed {
    Manual,
    Bash,
    Zsh,
    Fish,
}

/// The text of a page or of completions. The page is roff, as `man` reads it.
pub fn text(what: Printed) -> Vec<u8> {
    let mut text = Vec::new();
    let shell = match what {
        Printed::Manual => {
            let page = Man::new(CommandLine::declaration());
            page.render(&mut text).expect("memory takes what is written");
            for tool in
                [cluster::declaration(), region::declaration(), graph::declaration(), backup::declaration()]
            {
                add_section(tool.get_name(), &tool, &mut text);
                for command in tool.get_subcommands() {
                    add_section(&format!("{} {}", tool.get_name(), command.get_name()), command, &mut text);
                }
            }
            return text;
        }
        Printed::Bash => Shell::Bash,
        Printed::Zsh => Shell::Zsh,
        Printed::Fish => Shell::Fish,
    };
    let mut command = CommandLine::declaration()
        .subcommand(cluster::declaration().name("cluster"))
        .subcommand(region::declaration().name("region"))
        .subcommand(graph::declaration().name("graph"))
        .subcommand(backup::declaration().name("backup"));
    clap_complete::generate(shell, &mut command, "shoal-cli", &mut text);
    text
}

/// docs/cli-reference.md.
fn reference() -> String {
    let mut page = String::from(
        "# shoal-cli reference\n\n\
         All commands and options. [shoal-cli](cli.md) explains the client, and other pages the tools for [clusters](cluster.md#the-tool),\n\
         [regions](cli.md#regions), [graphs](graphs.md) and [backups](continuous-backup.md). `shoal-cli --print reference` prints this page.\n",
    );
    let client = CommandLine::declaration();
    add_table("## shoal-cli", &client, &[], &mut page);
    for tool in [cluster::declaration(), region::declaration(), graph::declaration(), backup::declaration()] {
        add_table(&format!("## {}", tool.get_name()), &tool, &[&client], &mut page);
        for command in tool.get_subcommands() {
            add_table(
                &format!("### {} {}", tool.get_name(), command.get_name()),
                command,
                &[&client],
                &mut page,
            );
        }
    }
    page
}

/// A command with its arguments and options, except those that one of the commands `above` has with the same text.
fn add_table(heading: &str, command: &clap::Command, above: &[&clap::Command], page: &mut String) {
    let text = |text: Option<&clap::builder::StyledStr>| {
        text.map(ToString::to_string)
            .unwrap_or_default()
            .replace('\n', " ")
            .replace('|', "\\|")
            .replace('<', "&lt;")
    };
    page.push_str(&format!("\n{heading}\n\n{}\n", text(command.get_about())));
    let is_own = |own: &&clap::Arg| {
        let mut others = above.iter().flat_map(|command| command.get_arguments());
        !own.is_hide_set()
            && !others.any(|other| (other.get_id(), other.get_help()) == (own.get_id(), own.get_help()))
    };
    for (at, argument) in command.get_arguments().filter(is_own).enumerate() {
        if at == 0 {
            page.push_str("\n| argument | meaning | default |\n|---|---|---|\n");
        }
        let default =
            Vec::from_iter(argument.get_default_values().iter().map(|value| value.to_string_lossy()));
        page.push_str(&format!(
            "| `{}` | {} | {} |\n",
            spelling(argument),
            text(argument.get_help()),
            default.join(" ")
        ));
    }
}

/// Such as `-p PORT` or `--by slots\|memory`.
fn spelling(argument: &clap::Arg) -> String {
    let names = argument.get_short().map(|short| format!("-{short}")).into_iter();
    let names = Vec::from_iter(names.chain(argument.get_long().map(|long| format!("--{long}")))).join(", ");
    let choices =
        Vec::from_iter(argument.get_possible_values().iter().map(|value| value.get_name().to_string()));
    let value = match argument.get_value_names() {
        _ if !argument.get_action().takes_values() => String::new(),
        _ if !choices.is_empty() => choices.join("\\|"),
        Some(names) => names.join(" ").replace('|', "\\|"),
        None => argument.get_id().as_str().to_uppercase(),
    };
    format!("{names} {value}").trim().to_string()
}

/// A command as a section of the same page.
fn add_section(name: &str, command: &clap::Command, page: &mut Vec<u8>) {
    let man = Man::new(command.clone().bin_name(name).disable_help_flag(true));
    let mut section = Vec::new();
    man.render_synopsis_section(&mut section).expect("memory takes what is written");
    man.render_description_section(&mut section).expect("memory takes what is written");
    man.render_options_section(&mut section).expect("memory takes what is written");
    let text = String::from_utf8(section).expect("the help is text");
    let text = text.replacen(".SH SYNOPSIS", &format!(".SH \"{}\"", name.to_uppercase()), 1);
    page.extend(text.replace(".SH DESCRIPTION", ".PP").replace(".SH OPTIONS", ".PP").into_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The commands, options and arguments at and below `command` that have no text.
    fn without_text(command: &clap::Command) -> Vec<String> {
        let is_blank =
            |text: Option<&clap::builder::StyledStr>| text.is_none_or(|t| t.to_string().is_empty());
        let name = command.get_name();
        let own = is_blank(command.get_about()).then(|| name.to_string());
        let arguments = command.get_arguments().filter(|argument| is_blank(argument.get_help()));
        let arguments = arguments.map(|argument| format!("{name}: {}", argument.get_id()));
        own.into_iter().chain(arguments).chain(command.get_subcommands().flat_map(without_text)).collect()
    }

    #[test]
    fn each_command_option_and_argument_has_its_text() {
        let all = [
            CommandLine::declaration(),
            cluster::declaration(),
            region::declaration(),
            graph::declaration(),
            backup::declaration(),
        ];
        assert_eq!(all.iter().flat_map(without_text).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn each_option_is_on_the_page_and_in_completions() {
        let command = CommandLine::declaration();
        let names: Vec<&str> = command.get_arguments().filter_map(|a| a.get_long()).collect();
        assert!(names.contains(&"cacert"));
        for what in PAGES {
            let text = String::from_utf8(page(what)).expect("text").replace("\\-", "-");
            assert!(names.iter().all(|name| text.contains(name)), "{what:?}: {text}");
            for name in cluster::names() {
                assert!(text.contains(&name), "{what:?} lacks cluster {name}");
            }
            assert!(text.contains("conflicts"), "{what:?} lacks the commands for regions");
            assert!(text.contains("use-empty-primaries"), "{what:?} lacks options of cluster commands");
        }
    }
}
