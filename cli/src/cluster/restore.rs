//! `cluster restore`: keys, functions and indexes of snapshot files into a cluster. A server of its own reads each file
//! ([`RdbServer`]), and the keys go from there to the primaries of their slots.
//!
//! Invariant: nothing is written before the files have been checked against their list, and all have been read once.

use super::backup::manifest::{self, Manifest};
use super::backup::{snapshots, unfinished};
use super::copy::functions::Functions;
use super::copy::indexes::{Definitions, Maker};
use super::copy::servers::Servers;
use super::copy::slots::Slots;
use super::copy::{Cluster, Expiry, LeftOut, Source, rules};
use super::nodes::{connect, ranges_text};
use super::rdb_server::{Process, RdbServer};
use super::{AdminError, Output, Result};
use crate::client::{Address, ClientError, Login};
use indicatif::ProgressBar;
use proto::Slot;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// How often slots are restored again because the cluster has changed a primary.
const REPEATS_MAX: usize = 10;

/// Which keys are restored.
pub struct Choice {
    pub replace: bool,
    pub keep: bool,
    pub pattern: Option<String>,
}

pub fn run(folder: &Path, address: &Address, choice: &Choice, login: &Login, out: &Output) -> Result<()> {
    let files = files(folder, out)?;
    let mut cluster = Cluster::connect_any(address, login, choice.replace)?;
    if !choice.replace && !choice.keep {
        let advice = |error: AdminError| {
            AdminError::Refused(format!("{}. With --keep only missing keys are restored", error.reason()))
        };
        cluster.check_empty().map_err(|error| if error.code() == 1 { advice(error) } else { error })?;
    }
    let (mut total, mut rest) = (0, Rest::default());
    // The last one is read already when its turn comes.
    let mut ready = None;
    for file in &files {
        drop(ready.take());
        let mut loaded = Loaded::open(&file.path, choice)?;
        let name = file.name();
        check_database(address, login, &name, loaded.databases.last().copied().unwrap_or(0))?;
        if choice.pattern.is_none() {
            rest.read(&mut loaded, &name)?;
        }
        let fields = [
            ("action", "restore".into()),
            ("file", name.as_str().into()),
            ("keys", loaded.keys.into()),
            ("to", address.into()),
        ];
        out.step(&fields, format!("{name}: {} keys", loaded.keys));
        total += loaded.keys;
        ready = Some(loaded);
    }
    out.begin()?;
    let begun = Instant::now();
    let bar = out.progress(total, "restoring keys");
    restore(&files, ready, &mut rest, &mut cluster, choice, &bar, out).map_err(|error| {
        AdminError::Refused(format!(
            "{}\n{} keys were written to the cluster. To begin again: {}",
            error.reason(),
            cluster.restored,
            if choice.keep { "the same command" } else { "--replace" }
        ))
    })?;
    bar.finish_and_clear();
    let seconds = begun.elapsed().as_secs_f64();
    let rate = cluster.restored as f64 / seconds;
    out.set("keys", cluster.restored);
    cluster.warn_of_evictions(out);
    let left_out = rest.left_out.report(out);
    out.done(format!("{} keys restored in {seconds:.1} s, {rate:.0} a second.{left_out}", cluster.restored));
    Ok(())
}

/// A snapshot, and the slots whose keys are taken from it.
struct File {
    path: PathBuf,
    slots: Slots,
}

impl File {
    fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }
}

/// The files to restore, checked against their list if they have one.
fn files(folder: &Path, out: &Output) -> Result<Vec<File>> {
    let unchanged = |why: String| AdminError::Refused(format!("Nothing was changed: {why}"));
    let file = |path: PathBuf, manifest: Option<&Manifest>| {
        let listed = manifest.and_then(|manifest| manifest.find(&path));
        File { slots: listed.map_or(Slots::ALL, |listed| Slots::of(&listed.slots)), path }
    };
    if folder.is_file() {
        let manifest = Manifest::read(folder.parent().unwrap_or(folder)).map_err(unchanged)?;
        let listed = manifest.as_ref().and_then(|manifest| manifest.find(folder));
        out.set("checked", listed.is_some());
        if let Some(listed) = listed {
            listed.check(folder).map_err(unchanged)?;
        }
        if let Some(listed) = listed.filter(|listed| Slots::of(&listed.slots).len() < Slot::COUNT) {
            out.warn(format!("This file is a part of a backup: the slots {}.", ranges_text(&listed.slots)));
        }
        return Ok(vec![file(folder.to_path_buf(), manifest.as_ref())]);
    }
    let paths = snapshots(folder).map_err(|e| AdminError::Refused(format!("{}: {e}", folder.display())))?;
    // Other shards may be complete, and would be restored alone.
    if let Some(part) = unfinished(folder).unwrap_or_default().first() {
        return Err(unchanged(format!(
            "{} belongs to a backup that was not finished. Make the backup again, into an empty directory",
            part.display()
        )));
    }
    let manifest = Manifest::read(folder).map_err(unchanged)?;
    out.set("checked", manifest.is_some());
    match &manifest {
        Some(manifest) => manifest.check(&paths).map_err(|why| {
            unchanged(format!("{why}. To restore the files as they are, remove {}", manifest::NAME))
        })?,
        None if paths.is_empty() => {
            return Err(AdminError::Usage(format!(
                "{} has no file whose name ends in .rdb",
                folder.display()
            )));
        }
        None => out.warn(format!(
            "{} has no {}, so it was not checked that all files are there.",
            folder.display(),
            manifest::NAME
        )),
    }
    Ok(paths.into_iter().map(|path| file(path, manifest.as_ref())).collect())
}

fn check_database(address: &Address, login: &Login, name: &str, db: u32) -> Result<()> {
    match connect(address, &Login { db, ..login.clone() }) {
        Err(AdminError::Client(ClientError::Refused(..))) => Err(AdminError::Refused(format!(
            "Nothing was changed: {name} has keys in database {db}, which the cluster does not have. Raise 'cluster-databases'"
        ))),
        other => other.map(drop),
    }
}

/// What the files have beside their keys.
#[derive(Default)]
struct Rest {
    functions: Functions,
    definitions: Definitions,
    left_out: LeftOut,
}

impl Rest {
    fn read(&mut self, loaded: &mut Loaded, name: &str) -> Result<()> {
        self.functions.read(&mut loaded.source.servers, &mut self.left_out)?;
        let definitions = Definitions::read(&mut loaded.source.servers, &mut self.left_out)?;
        self.definitions.merge(definitions, name, &mut self.left_out);
        let omissions = loaded.process.omissions();
        if !omissions.is_empty() {
            self.left_out.add(format!("a part of {name}"), omissions.join(". "));
        }
        Ok(())
    }
}

fn restore(
    files: &[File],
    mut ready: Option<Loaded>,
    rest: &mut Rest,
    cluster: &mut Cluster,
    choice: &Choice,
    bar: &ProgressBar,
    out: &Output,
) -> Result<()> {
    if choice.keep {
        std::mem::take(&mut rest.functions).add(&mut cluster.servers, &mut rest.left_out)?;
    }
    rest.functions.write(&mut cluster.servers)?;
    Maker::new(cluster.replaces).make(&rest.definitions, &mut cluster.servers, &mut rest.left_out)?;
    for file in files.iter().rev() {
        let (name, before) = (file.name(), (cluster.restored, cluster.kept));
        let mut loaded = ready.take().map_or_else(|| Loaded::open(&file.path, choice), Ok)?;
        let copied = loaded.copy(&file.slots, cluster, bar, &mut rest.left_out);
        copied.map_err(|error| AdminError::Refused(format!("{name}: {}", error.reason())))?;
        let (restored, kept) = (cluster.restored - before.0, cluster.kept - before.1);
        let there = match kept {
            0 => String::new(),
            kept => format!("; {kept} were in the cluster already and stay as they are"),
        };
        let fields = [("file", name.as_str().into()), ("keys", restored.into()), ("kept", kept.into())];
        out.item("restored", &fields, format!("{name}: {restored} keys restored{there}"));
    }
    let restored = cluster.restored;
    for _ in 0..REPEATS_MAX {
        rest.functions.write(&mut cluster.servers)?;
        let difference = cluster.difference()?;
        cluster.servers.survey()?;
        let shaken = std::mem::take(&mut cluster.servers.shaken);
        if shaken.is_empty() {
            cluster.restored = restored;
            return difference.map_or(Ok(()), |text| Err(AdminError::Refused(text)));
        }
        out.notice(format!("The cluster has changed a primary. {} slots are restored again.", shaken.len()));
        for file in files.iter().rev() {
            let slots = &file.slots & &shaken;
            if !slots.is_empty() {
                Loaded::open(&file.path, choice)?.copy(
                    &slots,
                    cluster,
                    &ProgressBar::hidden(),
                    &mut LeftOut::default(),
                )?;
            }
        }
    }
    Err(AdminError::Refused("The cluster keeps changing its primaries".into()))
}

/// A file in the memory of its server.
struct Loaded {
    source: Source,
    /// In ascending order.
    databases: Vec<u32>,
    keys: u64,
    /// Ends the server when it is dropped.
    process: Process,
}

impl Loaded {
    fn open(file: &Path, choice: &Choice) -> Result<Loaded> {
        let refuse = |why: String| AdminError::Refused(format!("{} cannot be read: {why}", file.display()));
        let RdbServer { address, login, process } = RdbServer::start(file).map_err(refuse)?;
        let mut servers = Servers::connect("the server that reads the file", &address, &login)?;
        servers.pattern.clone_from(&choice.pattern);
        let all = servers.primaries[0].databases.clone();
        let expiry = if all.values().any(|db| db.expiring > 0) { Expiry::Time } else { Expiry::None };
        Ok(Loaded {
            source: Source::new(servers, expiry),
            databases: all.keys().copied().collect(),
            keys: all.values().map(|db| db.keys).sum(),
            process,
        })
    }

    fn copy(
        &mut self,
        slots: &Slots,
        cluster: &mut Cluster,
        bar: &ProgressBar,
        left_out: &mut LeftOut,
    ) -> Result<()> {
        for db in self.databases.clone() {
            cluster.servers.select(db)?;
            self.source.servers.select(db)?;
            let (mut walk, mut scanned) = (self.source.servers.walk(&Slots::ALL), 0);
            while !walk.is_over() {
                let mut keys = self.source.servers.insist(|servers| servers.scan(&mut walk))?;
                scanned += keys.len() as u64;
                bar.inc(keys.len() as u64);
                keys.retain(|key| slots.contains(Slot::of_key(key)));
                while !keys.is_empty() {
                    cluster.servers.refresh()?;
                    self.source.servers.refresh()?;
                    keys = cluster.copy(&mut self.source, keys)?;
                }
            }
            rules::copy(&mut self.source, &mut cluster.servers, left_out)?;
            self.source.series.clear();
            self.source.servers.survey()?;
            let counts = self.source.servers.primaries[0].database(db);
            if scanned + counts.expiring < counts.keys && self.source.servers.pattern.is_none() {
                return Err(AdminError::Refused(format!("{scanned} of {} keys were read", counts.keys)));
            }
        }
        cluster.servers.select(0)
    }
}
