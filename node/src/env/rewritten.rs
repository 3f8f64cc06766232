//! Files that are written again as a whole: the configuration and the users. Both may hold passwords.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use storage::disk::sync_folder;

/// Mode of a file that was not there, and of one with passwords that everybody could read.
const PRIVATE: u32 = 0o600;

/// Puts `bytes` in a file's place, with the owner and the mode that it had: whole or not at all. `mark` tells the temporary
/// file beside it from those of others.
pub fn rewrite(path: &Path, bytes: &[u8], mark: &str) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".tmp-{mark}"));
    let temporary = Path::new(&name);
    let written =
        write(path, temporary, bytes).and_then(|()| std::fs::rename(temporary, path)).and_then(|()| {
            let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
            sync_folder(folder.unwrap_or(Path::new(".")))
        });
    if written.is_err() {
        let _ = std::fs::remove_file(temporary);
    }
    written
}

fn write(path: &Path, temporary: &Path, bytes: &[u8]) -> io::Result<()> {
    let old = std::fs::metadata(path).ok();
    let mut file: File =
        OpenOptions::new().write(true).create(true).truncate(true).mode(PRIVATE).open(temporary)?;
    if let Some(old) = old {
        // Only the superuser may give files away, and a service manager may end others that try.
        let new = file.metadata()?;
        if (new.uid(), new.gid()) != (old.uid(), old.gid()) {
            let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
        }
        let is_exposed = old.mode() & 0o004 != 0 && has_password(bytes);
        file.set_permissions(Permissions::from_mode(if is_exposed { PRIVATE } else { old.mode() & 0o7777 }))?;
    }
    file.write_all(bytes)?;
    file.sync_all()
}

/// Whether a line sets a secret directive, or gives a user a password or the hash of one.
fn has_password(bytes: &[u8]) -> bool {
    String::from_utf8_lossy(bytes).lines().any(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["user", _, ref rules @ ..] => {
            rules.iter().any(|rule| rule.trim_start_matches('"').starts_with(['>', '#']))
        }
        [name, value, ..] => {
            value != "\"\""
                && crate::Config::directive(name).is_some_and(|directive| directive.kind.is_secret())
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_its_mode() {
        let dir = std::env::temp_dir().join(format!("shoal-rewritten-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let path = dir.join("users");
        rewrite(&path, b"a", "1").unwrap();
        for mode in [0o600, 0o640] {
            std::fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            rewrite(&path, b"secret", "1").unwrap();
            assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, mode);
        }
        assert_eq!(std::fs::read(&path).unwrap(), b"secret");
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 1);
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
