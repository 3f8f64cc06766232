//! The tool for continuous backups. `shoal-server` reads the place, since a replay needs all of the engine.

use crate::cluster::backup::manifest::{self, Listed, Manifest};
use crate::cluster::nodes::ranges_text;
use crate::cluster::output::Output;
use crate::cluster::rdb_server::server_program;
use crate::cluster::{AdminError, Mode, Result, name, parse};
use clap::{CommandFactory, Parser, Subcommand};
use jiff::Timestamp;
use proto::{Slot, SlotRange};
use serde_json::{Value as Json, json};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Reads the continuous backup that servers write with backup-to. It needs no running server.
#[derive(Parser)]
#[command(name = "shoal-cli backup")]
struct Args {
    /// Print one JSON document.
    #[arg(long, global = true)]
    json: bool,
    /// The file of backup-key-file, if the backup is encrypted.
    #[arg(long, global = true, value_name = "FILE")]
    key_file: Option<String>,
    /// For S3: environment, file:PATH or instance.
    #[arg(long, global = true, value_name = "SOURCE", default_value = "environment")]
    credentials: String,
    /// CA certificates to trust for S3, in addition to those of the system.
    #[arg(long, global = true, value_name = "FILE")]
    ca_file: Option<String>,
    #[command(subcommand)]
    command: Sub,
}

#[derive(Subcommand)]
enum Sub {
    /// Shows the moments that can be restored, and the last one before each FLUSHALL or FLUSHDB.
    List {
        #[command(flatten)]
        place: Place,
    },
    /// Writes the data of one moment as RDB files, which cluster restore takes.
    Fetch {
        #[command(flatten)]
        place: Place,
        /// An empty directory, or a new one.
        #[arg(value_name = "DIRECTORY")]
        folder: PathBuf,
        /// A time such as 2026-12-29T14:04:59.309Z, milliseconds since 1970, latest (the newest that all slots have), or end (each slot as
        /// far as it goes).
        #[arg(long, value_name = "MOMENT", default_value = "latest")]
        at: String,
        /// keep: keys expire when they would have. shift: each gets the time that it had left at the moment.
        #[arg(long, default_value = "keep", value_parser = ["keep", "shift"])]
        expiry: String,
        /// Slots that have a gap at the moment are taken from the last moment before it.
        #[arg(long)]
        allow_gaps: bool,
        #[command(flatten)]
        flash: Flash,
    },
    /// Reads every object. Replays each base up to the next one, and compares them.
    Verify {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        flash: Flash,
    },
    /// Prints the writes of a key with their moments.
    History {
        #[command(flatten)]
        place: Place,
        /// Its name, in any database.
        key: String,
    },
}

#[derive(clap::Args)]
struct Place {
    /// As in backup-to: s3://BUCKET/PREFIX?endpoint=URL&region=NAME, or file://DIRECTORY.
    place: String,
}

#[derive(clap::Args)]
struct Flash {
    /// For a shard that is larger than the memory: a directory for values that leave it.
    #[arg(long, value_name = "DIRECTORY", requires = "maxmemory")]
    cold_dir: Option<String>,
    /// With --cold-dir: the memory for a shard, such as 4gb.
    #[arg(long, value_name = "BYTES", requires = "cold_dir")]
    maxmemory: Option<String>,
}

pub(crate) fn declaration() -> clap::Command {
    Args::command()
}

pub(crate) fn run(words: &[String], mode: Mode) -> Result<()> {
    let Some(args) = parse::<Args>(words, mode)? else { return Ok(()) };
    let out = Output::new(Mode { is_json: mode.is_json || args.json, is_dry_run: false });
    let ask = |action: &str, Place { place }: &Place, mut request: Json| {
        let common = json!({"action": action, "place": place, "key_file": args.key_file, "credentials": args.credentials, "ca_file": args.ca_file});
        common.as_object().into_iter().flatten().for_each(|(name, value)| request[name] = value.clone());
        ask_server(&request, &out)
    };
    let with_flash = |flash: &Flash| json!({"cold_dir": flash.cold_dir, "maxmemory": flash.maxmemory});
    let result = match &args.command {
        Sub::List { place } => ask("list", place, json!({})).and_then(|found| list(&found, &out)),
        Sub::History { place, key } => {
            ask("history", place, json!({"key": key.as_bytes()})).and_then(|found| history(&found, &out))
        }
        Sub::Verify { place, flash } => {
            ask("verify", place, with_flash(flash)).map(|found| verified(&found, &out))
        }
        Sub::Fetch { place, folder, at, expiry, allow_gaps, flash } => {
            let mut request = with_flash(flash);
            (request["at"], request["expiry"], request["allows_gaps"]) =
                (json!(at), json!(expiry), json!(allow_gaps));
            request["folder"] = json!(folder.to_string_lossy());
            fetch(folder, at, || ask("fetch", place, request), &out)
        }
    };
    out.end(name(words), result)
}

fn ask_server(request: &Json, out: &Output) -> Result<Json> {
    let failed = |error: std::io::Error| AdminError::Refused(format!("shoal-server cannot be run: {error}"));
    let mut command = Command::new(server_program());
    let mut child = command
        .args(["--backup-tool", &request.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let (mut bar, mut last) = (None, Json::Null);
    for line in BufReader::new(child.stdout.take().expect("it is piped")).lines() {
        last = serde_json::from_str(&line.map_err(failed)?).unwrap_or_default();
        if let (Some(done), Some(total)) = (last["progress"][0].as_u64(), last["progress"][1].as_u64()) {
            let bar = bar.get_or_insert_with(|| out.progress(0, "MB replayed"));
            bar.set_length(total.div_ceil(1_000_000));
            bar.set_position(done / 1_000_000);
        }
    }
    bar.iter().for_each(indicatif::ProgressBar::finish_and_clear);
    let status = child.wait().map_err(failed)?;
    match (last["error"].as_str(), last.get("result")) {
        (Some(error), _) => Err(AdminError::Refused(error.into())),
        (_, Some(result)) if status.success() => Ok(result.clone()),
        _ => Err(AdminError::Refused(format!(
            "shoal-server has exited without a result ({status}). It needs the memory of one shard"
        ))),
    }
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn time(ms: &Json) -> String {
    ms.as_i64()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
        .map_or_else(|| ms.to_string(), |time| format!("{time:.3}"))
}

fn age(ms: &Json) -> String {
    match (Timestamp::now().as_millisecond() - ms.as_i64().unwrap_or(0)).max(0) / 1000 {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ ..7200 => format!("{} minutes ago", seconds / 60),
        seconds => format!("{} hours ago", seconds / 3600),
    }
}

fn list(found: &Json, out: &Output) -> Result<()> {
    ["windows", "flushes", "failovers", "new_owners", "shards", "bytes"]
        .into_iter()
        .for_each(|name| out.set(name, found[name].clone()));
    let (shards, size) = (&found["shards"], indicatif::DecimalBytes(found["bytes"].as_u64().unwrap_or(0)));
    let windows = items(&found["windows"]);
    for (at, window) in windows.iter().enumerate() {
        let line = format!("Can be restored: {} to {}", time(&window["from_ms"]), time(&window["to_ms"]));
        let shards = if shards == 1 { "1 shard".into() } else { format!("{shards} shards") };
        out.say(if at + 1 == windows.len() {
            format!("{line} ({}). {shards}, {size} in the newest bases", age(&window["to_ms"]))
        } else {
            line
        });
    }
    items(&found["flushes"]).iter().for_each(|flush| {
        out.say(format!("FLUSHALL or FLUSHDB: the last moment before it is {}", time(&flush["before_ms"])))
    });
    for owner in items(&found["new_owners"]) {
        out.say(format!(
            "From {} on, the backup has another owner, or a clock that was set back",
            time(&owner["from_ms"])
        ));
    }
    for failover in items(&found["failovers"]) {
        out.say(format!(
            "Failover at {}: if it has lost writes, moments just before it may have them",
            time(&failover["at_ms"])
        ));
    }
    found["damage"].as_str().map_or(Ok(()), |damage| Err(AdminError::Refused(damage.into())))
}

fn history(found: &Json, out: &Output) -> Result<()> {
    ["writes", "gaps"].into_iter().for_each(|name| out.set(name, found[name].clone()));
    for gap in items(&found["gaps"]) {
        out.warn(format!(
            "Writes may be missing: the backup has a gap from {} to {}.",
            time(&gap["from_ms"]),
            time(&gap["to_ms"])
        ));
    }
    if found["is_cut"] == true {
        out.warn(format!("Only the last {} writes are shown.", items(&found["writes"]).len()));
    }
    for write in items(&found["writes"]) {
        let quoted = |word: &str| {
            if word.is_empty() || word.contains([' ', '\\']) { format!("\"{word}\"") } else { word.into() }
        };
        let words = Vec::from_iter(items(&write["command"]).iter().filter_map(Json::as_str).map(quoted));
        out.say(format!("{} [{}] {}", time(&write["at_ms"]), write["db"], words.join(" ")));
    }
    if let Some(damage) = found["damage"].as_str() {
        return Err(AdminError::Refused(format!("Writes may be missing. {damage}")));
    }
    if items(&found["writes"]).is_empty() {
        out.say("The log has no write of this key. It may have been written before the oldest base.");
    }
    Ok(())
}

fn verified(found: &Json, out: &Output) {
    ["objects", "compared"].into_iter().for_each(|name| out.set(name, found[name].clone()));
    let comparison = match found["compared"].as_u64() {
        Some(0) => "There is no later base to compare the result with yet".into(),
        _ => format!("{} bases equal the replay up to them", found["compared"]),
    };
    out.done(format!("{} objects are intact, and the logs can be replayed. {comparison}.", found["objects"]));
}

/// The files get their names only when all are there, as with `cluster backup`.
fn fetch(folder: &Path, asked: &str, ask: impl FnOnce() -> Result<Json>, out: &Output) -> Result<()> {
    let fail = |error: std::io::Error| AdminError::Refused(format!("{}: {error}", folder.display()));
    let is_new = !folder.exists();
    if !is_new && !crate::cluster::backup::snapshots(folder).map_err(fail)?.is_empty() {
        return Err(AdminError::Refused(format!(
            "{} holds a backup already. Take an empty directory",
            folder.display()
        )));
    }
    fs::create_dir_all(folder).map_err(fail)?;
    crate::cluster::backup::unfinished(folder)
        .map_err(fail)?
        .iter()
        .try_for_each(fs::remove_file)
        .map_err(fail)?;
    let found = ask().inspect_err(|_| _ = is_new.then(|| fs::remove_dir(folder)))?;
    let (mut list, files) = (Manifest::default(), items(&found["files"]));
    let asked_ms = asked.parse().ok().or_else(|| Some(asked.parse::<Timestamp>().ok()?.as_millisecond()));
    for file in files {
        let part = file["name"].as_str().unwrap_or_default();
        let (path, name) = (folder.join(part), part.trim_end_matches(".part"));
        let slot = |number: &Json| Slot::new(number.as_u64()?.try_into().ok()?);
        let slots = Vec::from_iter(
            items(&file["slots"])
                .iter()
                .filter_map(|range| SlotRange::new(slot(&range[0])?, slot(&range[1])?)),
        );
        let (text, at) = (ranges_text(&slots), time(&file["at_ms"]));
        if file["at_ms"].as_i64() != asked_ms.or(found["at_ms"].as_i64()) {
            let why = if asked.eq_ignore_ascii_case("end") { "stops there" } else { "has a gap after that" };
            out.warn(format!("The slots {text} are as they were at {at}: their backup {why}."));
        }
        let fields = [
            ("file", name.into()),
            ("slots", text.as_str().into()),
            ("keys", file["keys"].clone()),
            ("at_ms", file["at_ms"].clone()),
        ];
        out.item("files", &fields, format!("{name}: slots {text}, {} keys", file["keys"]));
        let (bytes, sha256) =
            (fs::metadata(&path).map_err(fail)?.len(), manifest::checksum(&path).map_err(fail)?);
        list.files.push(Listed { name: name.into(), bytes, sha256, slots });
    }
    list.check_slots().map_err(AdminError::Refused)?;
    list.write(folder).map_err(fail)?;
    list.files
        .iter()
        .try_for_each(|file| fs::rename(folder.join(format!("{}.part", file.name)), folder.join(&file.name)))
        .map_err(fail)?;
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(fail)?;
    let [keys, expired] =
        ["keys", "expired"].map(|name| files.iter().filter_map(|file| file[name].as_u64()).sum::<u64>());
    [("at_ms", found["at_ms"].clone()), ("keys", keys.into()), ("expired", expired.into())]
        .into_iter()
        .for_each(|(name, value)| out.set(name, value));
    if !found["end_ms"].is_null() {
        let [latest, end] = ["at_ms", "end_ms"].map(|name| time(&found[name]));
        out.warn(format!(
            "All shards have a backup up to {latest}, and some up to {end}. Any writes in between are left out: --at end includes them."
        ));
    }
    let more = if expired > 0 {
        format!(" {expired} more have expired since: --expiry shift keeps them.")
    } else {
        String::new()
    };
    out.done(format!(
        "{keys} keys are in {}, as of {} ({}).{more}",
        folder.display(),
        time(&found["at_ms"]),
        age(&found["at_ms"])
    ));
    Ok(())
}
