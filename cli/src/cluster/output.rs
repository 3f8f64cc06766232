//! What a command of the tool prints. A command says each thing once, with its fields and its sentence. Here it becomes a line, or
//! a part of the one document of `--json`, or with `--dry-run` a row of the table of what would be done.
//!
//! Invariant: with `--dry-run` no command comes past [`Output::begin`], and none changes anything before it.

use super::table::table;
use super::{AdminError, Result};
use crate::client::Address;
use crate::format::{escaped, harmless};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value as Json, json};
use std::cell::RefCell;
use std::fmt::Display;
use std::io::Write;

/// Names and values, in the order in which a table shows them.
pub type Fields<'a> = &'a [(&'static str, Json)];

/// How to print.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Mode {
    pub is_json: bool,
    pub is_dry_run: bool,
}

pub struct Output {
    mode: Mode,
    document: RefCell<Map<String, Json>>,
    /// What is about to be done, for `--dry-run`.
    steps: RefCell<Vec<Vec<(&'static str, Json)>>>,
    bar: RefCell<Option<ProgressBar>>,
}

impl Output {
    pub fn new(mode: Mode) -> Output {
        let document = Map::from_iter([("warnings".to_string(), json!([]))]);
        Output { mode, document: RefCell::new(document), steps: RefCell::default(), bar: RefCell::default() }
    }

    pub fn is_json(&self) -> bool {
        self.mode.is_json
    }

    /// A line for people alone.
    pub fn say(&self, text: impl Display) {
        if self.mode.is_json {
            return;
        }
        let text = format!("{}\n", harmless(&text.to_string()));
        // A reader that closes the pipe early has what it wanted.
        let print = || drop(std::io::stdout().write_all(text.as_bytes()));
        match &*self.bar.borrow() {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    /// What a person should know while the command runs.
    pub fn notice(&self, text: impl Display) {
        match self.mode.is_json {
            true => eprintln!("{}", harmless(&text.to_string())),
            false => self.say(text),
        }
    }

    /// A field of the document alone.
    pub fn set(&self, name: &str, value: impl Into<Json>) {
        self.document.borrow_mut().insert(name.into(), value.into());
    }

    /// An element of a list of the document, and its line.
    pub fn item(&self, list: &str, fields: Fields, text: impl Display) {
        self.push(list, object(fields));
        self.say(text);
    }

    /// A list of the document, and its table.
    pub fn table(&self, list: &str, rows: &[Vec<(&'static str, Json)>]) {
        self.set(list, rows.iter().map(|row| object(row)).collect::<Vec<_>>());
        if !rows.is_empty() {
            self.say(table(rows).trim_end());
        }
    }

    pub fn warn(&self, text: impl Display) {
        self.push("warnings", text.to_string().into());
        self.say(format!("[WARNING] {text}"));
    }

    /// A warning that is a part of what people read anyway.
    pub fn caution(&self, text: impl Display) {
        self.push("warnings", text.to_string().into());
        self.say(text);
    }

    /// The last word of a command that has done what it should.
    pub fn done(&self, text: impl Display) {
        self.set("message", text.to_string());
        self.say(format!("[OK] {text}"));
    }

    /// Something that will be done after [`Output::accept`] or [`Output::begin`]. The first field is `action`. With an empty text only
    /// `--dry-run` and `--json` show it.
    pub fn step(&self, fields: Fields, text: impl Display) {
        self.push("steps", object(fields));
        match self.mode.is_dry_run {
            true => self.steps.borrow_mut().push(fields.to_vec()),
            false => {
                let text = text.to_string();
                if !text.is_empty() {
                    self.say(text);
                }
            }
        }
    }

    /// Ends the description of what will be done. With `--dry-run` the command ends here.
    pub fn begin(&self) -> Result<()> {
        if !self.mode.is_dry_run {
            return Ok(());
        }
        self.say(table(&self.steps.take()).trim_end());
        self.done("Nothing was changed. This is what would be done.");
        Err(AdminError::Planned)
    }

    /// As [`Output::begin`], and asks on the terminal; `yes` answers by itself.
    pub fn accept(&self, question: &str, yes: bool) -> Result<()> {
        self.begin()?;
        if yes {
            return Ok(());
        }
        if self.mode.is_json {
            let text = "With --json there is no prompt: add --yes, or --dry-run to see what would be done";
            return Err(AdminError::Usage(text.into()));
        }
        self.say(format!("{question} (type 'yes' to accept): "));
        let mut line = String::new();
        let read = std::io::stdin().read_line(&mut line);
        match read.is_ok() && line.trim() == "yes" {
            true => Ok(()),
            false => Err(AdminError::Refused("Not accepted; nothing was changed".into())),
        }
    }

    /// A bar for what takes long: on the standard error, and only if that is a terminal.
    pub fn progress(&self, total: u64, what: &str) -> ProgressBar {
        let style = ProgressStyle::with_template("{msg} [{bar:40}] {pos}/{len} ({elapsed})")
            .expect("the template is sound")
            .progress_chars("=> ");
        let bar = ProgressBar::new(total).with_style(style).with_message(what.to_string());
        self.bar.replace(Some(bar.clone()));
        bar
    }

    /// As [`Output::progress`], where the end is not known.
    pub fn count(&self, what: &str) -> ProgressBar {
        self.endless("{pos} {msg} ({elapsed})", what)
    }

    /// As [`Output::count`], of bytes.
    pub fn bytes(&self, what: &str) -> ProgressBar {
        self.endless("{bytes} {msg} ({elapsed}, {bytes_per_sec})", what)
    }

    fn endless(&self, template: &str, what: &str) -> ProgressBar {
        let style = ProgressStyle::with_template(template).expect("the template is sound");
        let bar = ProgressBar::no_length().with_style(style).with_message(what.to_string());
        self.bar.replace(Some(bar.clone()));
        bar
    }

    /// Prints the document. `Err` holds what the user is told and the exit code; a dry run is no error.
    pub fn end(&self, command: &str, result: Result<()>) -> Result<()> {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
        let result = match result {
            Err(AdminError::Planned) => Ok(()),
            other => other,
        };
        if self.mode.is_json {
            self.set("command", command);
            self.set("dry_run", self.mode.is_dry_run);
            self.set("ok", result.is_ok());
            if let Err(error) = &result {
                self.set("error", error.reason());
            }
            let document = Json::Object(self.document.take());
            let _ = writeln!(std::io::stdout(), "{document:#}");
        }
        result
    }

    fn push(&self, list: &str, value: Json) {
        let mut document = self.document.borrow_mut();
        let list = document.entry(list).or_insert_with(|| json!([]));
        list.as_array_mut().expect("no list has the name of a field").push(value);
    }
}

impl From<&Address> for Json {
    fn from(address: &Address) -> Json {
        Json::String(address.to_string())
    }
}

/// The name of a key as escaped text, and its bytes.
pub fn key_fields(name: &[u8]) -> [(&'static str, Json); 2] {
    let hex: String = name.iter().map(|byte| format!("{byte:02x}")).collect();
    [("key", escaped(name).into()), ("key_hex", hex.into())]
}

fn object(fields: Fields) -> Json {
    Json::Object(fields.iter().map(|(name, value)| (name.to_string(), value.clone())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_ends_before_anything_is_changed() {
        let out = Output::new(Mode { is_json: true, is_dry_run: true });
        out.step(&[("action", "move-slots".into()), ("slots", "0-5".into())], "0-5 go");
        assert!(matches!(out.accept("Go on?", true), Err(AdminError::Planned)));
        assert_eq!(out.document.borrow()["steps"], json!([{"action": "move-slots", "slots": "0-5"}]));
        assert!(out.end("reshard", Err(AdminError::Planned)).is_ok());
    }

    #[test]
    fn nobody_is_asked_when_a_program_reads() {
        let out = Output::new(Mode { is_json: true, is_dry_run: false });
        assert!(
            matches!(out.accept("Go on?", false), Err(AdminError::Usage(text)) if text.contains("--yes"))
        );
        assert!(out.accept("Go on?", true).is_ok());
    }
}
