//! The folder of a store: nobody else's, and empty at the start but for what a thin base needs.

use super::log::{LIST, List, number_in_name};
use crate::disk::Disk;
use std::io;

#[doc(hidden)]
pub const LOCK: &str = "lock";
/// The folder of a second store, in which a backup is replayed.
#[doc(hidden)]
pub const RESTORE_FOLDER: &str = "restore";

/// Takes a folder for a store and removes what one left there earlier, but for the files in the list that is returned. The lock keeps
/// other processes out. `WouldBlock`: another process has it. `AlreadyExists`: there are other files.
pub fn claim(disk: &dyn Disk) -> io::Result<(Box<dyn Send + Sync>, Option<List>)> {
    let lock = disk.lock(LOCK)?;
    let mut names: Vec<String> = disk
        .list("")?
        .into_iter()
        .filter(|name| ![LOCK, LIST, RESTORE_FOLDER].contains(&name.as_str()))
        .collect();
    let is_ours = |name: &str| number_in_name(name).is_some() || name.strip_suffix(".tmp") == Some(LIST);
    if let Some(name) = names.iter().find(|name| !is_ours(name)) {
        let text = format!("{name} is not a file of the cold tier, which needs a directory of its own");
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
    }
    let list = List::read(disk)?;
    if let Some(list) = &list {
        names.retain(|name| number_in_name(name).is_none_or(|number| !list.has(number)));
    }
    names.iter().try_for_each(|name| disk.remove(name))?;
    Ok((lock, list))
}
