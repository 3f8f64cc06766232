//! A directory as the place of a backup. Several machines may have mounted it.

use backup::store::Store;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

pub struct Directory(pub PathBuf);

impl Store for Directory {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        /// All primaries of a cluster may write the owner's object at once.
        static WRITES: AtomicU64 = AtomicU64::new(0);
        let path = self.0.join(name);
        let parent = path.parent().expect("a name has a directory");
        // A place begins with its owner. Other objects would be of no use without those that have gone with it.
        if backup::name::Owner::parse(name).is_none() {
            fs::metadata(&self.0)?;
        }
        make(parent)?;
        let temporary = path.with_extension(format!(
            "{}-{}.tmp",
            std::process::id(),
            WRITES.fetch_add(1, Ordering::Relaxed)
        ));
        let write = || {
            let mut file =
                File::options().write(true).create(true).truncate(true).mode(0o640).open(&temporary)?;
            file.write_all(bytes)?;
            file.sync_data()?;
            fs::rename(&temporary, &path)?;
            File::open(parent)?.sync_all()
        };
        write().inspect_err(|_| _ = fs::remove_file(&temporary))
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.0.join(name))
    }

    fn find(&self, name: &str) -> io::Result<()> {
        fs::metadata(self.0.join(name)).map(drop)
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        fs::read_dir(&self.0)?;
        let (mut names, mut open) = (Vec::new(), vec![prefix.to_string()]);
        while let Some(prefix) = open.pop() {
            let entries = match fs::read_dir(self.0.join(&prefix)) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for entry in entries {
                let entry = entry?;
                let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
                if entry.file_type()?.is_dir() { open.push(name + "/") } else { names.push(name) }
            }
        }
        Ok(names)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let path = self.0.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        // Each base has a directory. This fails while that has other files.
        _ = path.parent().filter(|_| name.contains("/base/")).map(fs::remove_dir);
        Ok(())
    }
}

/// Makes a directory and those above it, so that they outlast a power failure.
fn make(directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    make(parent)?;
    fs::create_dir_all(directory)?;
    File::open(parent)?.sync_all()
}
