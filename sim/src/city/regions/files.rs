//! The files of a node, as a backup takes them.

use std::io;
use storage::Disk;
use storage::disk::write_atomic;

const LOG_FOLDER: &str = "appendonlydir";

/// Each with its path.
#[derive(Clone)]
pub(super) struct Files(Vec<(String, Vec<u8>)>);

fn paths(disk: &dyn Disk) -> io::Result<Vec<String>> {
    let of_log = match disk.list(LOG_FOLDER) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        names => names?,
    };
    let of_log = of_log.into_iter().map(|name| format!("{LOG_FOLDER}/{name}"));
    Ok(disk.list("")?.into_iter().chain(of_log).collect())
}

impl Files {
    pub fn of(disk: &dyn Disk) -> io::Result<Files> {
        paths(disk)?
            .into_iter()
            .map(|path| disk.read(&path).map(|bytes| (path, bytes)))
            .collect::<Result<_, _>>()
            .map(Files)
    }

    pub fn without_data(mut self) -> Files {
        self.0.retain(|(path, _)| path.ends_with(".conf"));
        self
    }

    /// Puts them in the place of all that the disk has.
    pub fn restore(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.create_dir(LOG_FOLDER)?;
        paths(disk)?.iter().try_for_each(|path| disk.remove(path))?;
        self.0.iter().try_for_each(|(path, bytes)| write_atomic(disk, path, bytes))?;
        [LOG_FOLDER, ""].into_iter().try_for_each(|folder| disk.sync_dir(folder))
    }
}
