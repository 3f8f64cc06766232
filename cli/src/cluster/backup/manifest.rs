//! The list of a backup: its files, each with its size, checksum and slots. It is JSON, in a file that is no `.rdb`, so a
//! `restore` that knows of no list passes over it.

use crate::cluster::nodes::{parse_range, ranges_text};
use proto::{Slot, SlotRange};
use serde_json::{Value as Json, json};
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

pub const NAME: &str = "shoal-backup.json";
/// Rises when a reader of the present form would misread the list.
const VERSION: u64 = 1;

#[derive(Default, PartialEq, Eq, Debug)]
pub struct Manifest {
    pub files: Vec<Listed>,
}

#[derive(PartialEq, Eq, Debug)]
pub struct Listed {
    pub name: String,
    pub bytes: u64,
    pub sha256: String,
    /// The file may hold keys of other slots, which were on their way to its node or had just left. These do not count.
    pub slots: Vec<SlotRange>,
}

impl Manifest {
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        let mut file = File::create(folder.join(NAME))?;
        file.write_all(self.text().as_bytes())?;
        file.sync_all()?;
        File::open(folder)?.sync_all()
    }

    fn text(&self) -> String {
        let files = self.files.iter().map(|file| {
            json!({"name": file.name, "bytes": file.bytes, "sha256": file.sha256, "slots": ranges_text(&file.slots)})
        });
        format!("{:#}\n", json!({"version": VERSION, "files": files.collect::<Vec<_>>()}))
    }

    /// `None`: the folder has no list. `Err`: why it cannot be read.
    pub fn read(folder: &Path) -> Result<Option<Manifest>, String> {
        let path = folder.join(NAME);
        let manifest = match fs::read(&path) {
            Ok(bytes) => Manifest::parse(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => Err(error.to_string()),
        };
        manifest.map(Some).map_err(|why| format!("{} cannot be read: {why}", path.display()))
    }

    fn parse(bytes: &[u8]) -> Result<Manifest, String> {
        let list: Json = serde_json::from_str(&decoded(bytes)).map_err(|error| error.to_string())?;
        if list["version"].as_u64().is_some_and(|version| version > VERSION) {
            return Err("it needs a newer shoal-cli".into());
        }
        let listed = |file: &Json| {
            Some(Listed {
                name: file["name"].as_str()?.into(),
                bytes: file["bytes"].as_u64()?,
                sha256: file["sha256"].as_str()?.into(),
                slots: file["slots"].as_str()?.split(',').map(parse_range).collect::<Option<_>>()?,
            })
        };
        let files = list["files"].as_array().and_then(|files| files.iter().map(listed).collect());
        Ok(Manifest { files: files.ok_or("it is no list of files with name, bytes, sha256 and slots")? })
    }

    pub fn find(&self, file: &Path) -> Option<&Listed> {
        self.files.iter().find(|listed| file.file_name().is_some_and(|name| *name == *listed.name))
    }

    /// Checks that these files are the backup, all of it and unchanged.
    pub fn check(&self, files: &[PathBuf]) -> Result<(), String> {
        let is_there = |listed: &&Listed| files.iter().any(|file| self.find(file) == Some(listed));
        if let Some(listed) = self.files.iter().find(|listed| !is_there(listed)) {
            return Err(format!("{} is missing, with the slots {}", listed.name, ranges_text(&listed.slots)));
        }
        self.check_slots()?;
        files.iter().try_for_each(|file| match self.find(file) {
            Some(listed) => listed.check(file),
            None => Err(format!("{} is not in {NAME}, so it is no part of this backup", file.display())),
        })
    }

    pub fn check_slots(&self) -> Result<(), String> {
        let mut counts = vec![0; Slot::COUNT];
        let slots = self.files.iter().flat_map(|file| &file.slots).flat_map(|range| range.iter());
        slots.for_each(|slot| counts[slot.index()] += 1);
        match counts.iter().position(|count| *count != 1) {
            Some(slot) => Err(format!("{NAME} names {} files for slot {slot}", counts[slot])),
            None => Ok(()),
        }
    }
}

impl Listed {
    pub fn check(&self, file: &Path) -> Result<(), String> {
        let fail = |error: io::Error| format!("{} cannot be read: {error}", file.display());
        let bytes = fs::metadata(file).map_err(fail)?.len();
        if bytes != self.bytes {
            return Err(format!("{} has {bytes} bytes, and had {} when it was saved", self.name, self.bytes));
        }
        match checksum(file).map_err(fail)?.eq_ignore_ascii_case(&self.sha256) {
            true => Ok(()),
            false => Err(format!("{} has another checksum than when it was saved", self.name)),
        }
    }
}

/// As `sha256sum` prints it.
pub fn checksum(file: &Path) -> io::Result<String> {
    let mut hasher = digest_io::IoWrapper(Sha256::new());
    io::copy(&mut File::open(file)?, &mut hasher)?;
    Ok(base16ct::lower::encode_string(&hasher.0.finalize()))
}

/// An editor may have saved the list with a byte order mark, in UTF-8 or UTF-16.
fn decoded(bytes: &[u8]) -> String {
    let wide = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&rest.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    match bytes {
        [0xFF, 0xFE, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => wide(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => String::from_utf8_lossy(rest).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(slots: &[&str]) -> Manifest {
        let listed = |text: &&str| Listed {
            name: format!("{text}.rdb"),
            bytes: 5,
            sha256: "ab".into(),
            slots: text.split(',').filter_map(parse_range).collect(),
        };
        Manifest { files: slots.iter().map(listed).collect() }
    }

    #[test]
    fn the_list_is_read_as_editors_save_it() {
        let manifest = of(&["0-5,7", "6,8-16383"]);
        let saved = format!("\u{feff}{}", manifest.text().replace('\n', "\r\n"));
        let little: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [manifest.text().into_bytes(), saved.into_bytes(), little, big] {
            assert_eq!(Manifest::parse(&bytes).as_ref(), Ok(&manifest));
        }
    }

    #[test]
    fn rubbish_is_no_list() {
        for text in ["", "[]", r#"{"files": [{"name": "a.rdb"}]}"#, r#"{"version": 2, "files": []}"#] {
            assert!(Manifest::parse(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn each_slot_is_in_exactly_one_file() {
        assert_eq!(of(&["0-5", "6-16383"]).check_slots(), Ok(()));
        assert_eq!(
            of(&["0-5", "7-16383"]).check_slots(),
            Err("shoal-backup.json names 0 files for slot 6".into())
        );
        assert_eq!(
            of(&["0-5", "5-16383"]).check_slots(),
            Err("shoal-backup.json names 2 files for slot 5".into())
        );
    }
}
