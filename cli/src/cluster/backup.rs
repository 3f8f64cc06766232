//! `cluster backup`: a snapshot of each shard into a folder, as a replica gets it: the node writes no file of its own.
//!
//! Invariant: each slot is in exactly one file of the list, and that file's node owned all of the slot when its snapshot began.

pub mod manifest;
pub mod snapshot;

use super::nodes::{Node, Nodes, describe, setting};
use super::whole::signature;
use super::{AdminError, Output, Result};
use crate::client::{Address, Client, Login};
use manifest::{Listed, Manifest};
use snapshot::Snapshot;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

pub fn run(folder: &Path, address: &Address, login: &Login, out: &Output) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    nodes.check_served()?;
    let fail = |error: std::io::Error| AdminError::Refused(format!("{}: {error}", folder.display()));
    if folder.exists() && !snapshots(folder).map_err(fail)?.is_empty() {
        return Err(AdminError::Refused(format!(
            "{} holds a backup already. Take an empty directory",
            folder.display()
        )));
    }
    for primary in nodes.primaries().filter(|n| !n.slots.is_empty()) {
        let mut client = nodes.connect(primary)?;
        check_owner(&mut client, primary)?;
        check_format(&mut client, out)?;
        let fields = [
            ("action", "save".into()),
            ("node", (&primary.address).into()),
            ("slots", primary.slots_text().into()),
            ("file", folder.join(file_name(primary)).display().to_string().into()),
        ];
        out.step(&fields, "");
    }
    out.begin()?;
    fs::create_dir_all(folder).map_err(fail)?;
    // Of a backup that was broken off; nodes may have had other names then.
    drop(Unfinished(unfinished(folder).map_err(fail)?));
    let mut files = Unfinished(Vec::new());
    let mut manifest = Manifest::default();
    let bar = out.bytes("saved");
    for primary in nodes.primaries().filter(|n| !n.slots.is_empty()) {
        let name = file_name(primary);
        let path = folder.join(format!("{name}.part"));
        let mut file = File::create(&path).map_err(fail)?;
        files.0.push(path.clone());
        let mut client = nodes.connect(primary)?;
        check_owner(&mut client, primary)?;
        let snapshot = Snapshot::ask(&primary.address, login)?;
        check_owner(&mut client, primary)?;
        let bytes = snapshot.save(&mut bar.wrap_write(&mut file), &fail)?;
        file.sync_all().map_err(fail)?;
        let sha256 = manifest::checksum(&path).map_err(fail)?;
        manifest.files.push(Listed { name: name.clone(), bytes, sha256, slots: primary.slots.clone() });
        let fields =
            [("file", name.as_str().into()), ("slots", primary.slots_text().into()), ("bytes", bytes.into())];
        let text = format!("{name}: slots {}, {:.1} MB", primary.slots_text(), bytes as f64 / 1e6);
        out.item("files", &fields, text);
    }
    // A slot that moves from a shard that is still to come to one that is done would be in no file.
    if signature(&Nodes::load(address, login)?.all) != signature(&nodes.all) {
        return Err(other_owners());
    }
    manifest.check_slots().map_err(|_| other_owners())?;
    bar.finish_and_clear();
    // Before the files have their names, so that they never stand there without it.
    manifest.write(folder).map_err(fail)?;
    // From here on they stay, whatever happens: `restore` refuses a folder in which only some have their names.
    let files = std::mem::take(&mut files.0);
    for file in &files {
        fs::rename(file, file.with_extension("")).map_err(fail)?;
    }
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(fail)?;
    out.done(format!("{} shards are in {}.", files.len(), folder.display()));
    Ok(())
}

/// Asks a primary itself whether it has the slots that it was said to have, each with all its keys.
fn check_owner(client: &mut Client, primary: &Node) -> Result<()> {
    let own = describe(client)?.into_iter().find(|node| node.is("myself"));
    let own = own.filter(|own| own.id == primary.id && own.is_primary() && own.slots == primary.slots);
    match own.ok_or_else(other_owners)?.open_slots.first() {
        Some(slot) => Err(AdminError::Refused(format!(
            "{} moves a slot key by key ({slot}), so no snapshot has all its keys. Make the backup when the migration has finished, or \
             after shoal-cli cluster fix",
            primary.address
        ))),
        None => Ok(()),
    }
}

/// Snapshots of version 9 have no functions. A user who may not ask for the version still gets a backup.
fn check_format(client: &mut Client, out: &Output) -> Result<()> {
    let is_old = setting(client, "rdb-version").is_ok_and(|version| version == "9");
    if is_old && client.call(&["FUNCTION", "LIST"])?.as_list().is_none_or(|list| !list.is_empty()) {
        out.warn(format!(
            "Left out: functions of {}. Its 'rdb-version' is 9, which has none.",
            client.address
        ));
    }
    Ok(())
}

fn other_owners() -> AdminError {
    AdminError::Refused("Slots have moved during the backup. Make the backup again".into())
}

fn file_name(primary: &Node) -> String {
    format!("{}-{}.rdb", primary.address.host, primary.address.port)
}

/// Files that go if the backup does not come to its end.
struct Unfinished(Vec<PathBuf>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        self.0.iter().for_each(|file| drop(fs::remove_file(file)));
    }
}

/// The snapshot files of a folder, in the order of their names.
pub fn snapshots(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    with_extension(folder, "rdb")
}

/// What a backup leaves that was broken off.
pub fn unfinished(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut found = with_extension(folder, "part")?;
    found.retain(|path| path.with_extension("").extension().is_some_and(|e| e == "rdb"));
    Ok(found)
}

fn with_extension(folder: &Path, extension: &str) -> std::io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|e| e == extension) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}
