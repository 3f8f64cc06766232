//! The file system.

use super::{Disk, DiskFile, ReadAt, check_path, poisoned};
use crate::os;
use rustix::fs::{Mode, OFlags};
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Files below one folder.
pub struct RealDisk {
    root: PathBuf,
}

impl RealDisk {
    /// A disk below `root`, which exists.
    pub fn new(root: impl Into<PathBuf>) -> RealDisk {
        RealDisk { root: root.into() }
    }
    fn path(&self, path: &str) -> io::Result<PathBuf> {
        check_path(path)?;
        Ok(self.root.join(path))
    }
}

impl Disk for RealDisk {
    fn open_append(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new().create(true).append(true).open(self.path(path)?)?;
        let len = file.metadata()?.len();
        Ok(Box::new(RealFile { file, len, poisoned: Arc::default() }))
    }
    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let path = self.path(path)?;
        // Append mode, so that writes go to the end after a truncate too.
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        file.set_len(0)?;
        Ok(Box::new(RealFile { file, len: 0, poisoned: Arc::default() }))
    }
    fn create_private(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
        const MODE: u32 = 0o600;
        // One that is there has a mode already.
        let file = OpenOptions::new().create(true).append(true).mode(MODE).open(self.path(path)?)?;
        file.set_permissions(std::fs::Permissions::from_mode(MODE))?;
        self.create(path)
    }
    fn open_read(&self, path: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(File::open(self.path(path)?)?))
    }
    fn open_within(&self, path: &str) -> io::Result<Box<dyn Read + Send>> {
        let root = self.root.canonicalize()?;
        let whole = self.path(path)?.canonicalize()?;
        let Ok(within) = whole.strip_prefix(&root) else {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "a link leads out of the directory"));
        };
        // Part by part, so that a link which is made meanwhile is not followed. To open a pipe would wait for a writer.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        let mut file = File::open(&root)?;
        for part in within {
            file = rustix::fs::openat(&file, part, flags, Mode::empty())?.into();
        }
        if !file.metadata()?.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a plain file"));
        }
        Ok(Box::new(file))
    }
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        std::fs::read(self.path(path)?)
    }
    fn read_at(&self, path: &str, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        read_at(&File::open(self.path(path)?)?, offset, into)
    }
    fn open_at(&self, path: &str) -> io::Result<Box<dyn ReadAt>> {
        let file = File::open(self.path(path)?)?;
        // Reading ahead would read many times what is wanted.
        os::expect_random_reads(&file);
        Ok(Box::new(RealReader(file)))
    }
    fn space(&self) -> Option<(u64, u64)> {
        let stat = rustix::fs::statvfs(&self.root).ok()?;
        // As df counts: blocks that are reserved for others are neither free nor used.
        let blocks = stat.f_blocks.saturating_sub(stat.f_bfree) + stat.f_bavail;
        Some((stat.f_bavail * stat.f_frsize, blocks * stat.f_frsize))
    }
    fn truncate(&self, path: &str, len: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(self.path(path)?)?;
        file.set_len(len)?;
        file.sync_all()
    }
    fn len(&self, path: &str) -> io::Result<u64> {
        Ok(std::fs::metadata(self.path(path)?)?.len())
    }
    fn exists(&self, path: &str) -> io::Result<bool> {
        self.path(path)?.try_exists()
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path(from)?, self.path(to)?)
    }
    fn remove(&self, path: &str) -> io::Result<()> {
        std::fs::remove_file(self.path(path)?)
    }
    fn sync_dir(&self, path: &str) -> io::Result<()> {
        sync_folder(&self.path(path)?)
    }
    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(self.path(path)?)? {
            let entry = entry?;
            if !entry.file_type()?.is_dir()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }
    fn create_dir(&self, path: &str) -> io::Result<()> {
        std::fs::create_dir_all(self.path(path)?)
    }
    fn lock(&self, path: &str) -> io::Result<Box<dyn Send + Sync>> {
        let file = match path {
            "" => File::open(&self.root)?,
            _ => OpenOptions::new().create(true).truncate(false).write(true).open(self.path(path)?)?,
        };
        file.try_lock().map_err(io::Error::from)?;
        Ok(Box::new(file))
    }
}

/// Makes the names in a folder durable, where the file system can do that. Some, such as folders that a virtual machine shares
/// with its host, refuse it: as in Redis, that is no failure.
pub fn sync_folder(path: &Path) -> io::Result<()> {
    match File::open(path)?.sync_all() {
        Err(e) if matches!(e.raw_os_error(), Some(libc::EINVAL | libc::EBADF)) => Ok(()),
        done => done,
    }
}

fn read_at(file: &File, offset: u64, into: &mut [u8]) -> io::Result<usize> {
    let mut done = 0;
    while done < into.len() {
        match file.read_at(&mut into[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(n) => done += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(done)
}

struct RealReader(File);

impl ReadAt for RealReader {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        read_at(&self.0, offset, into)
    }
    fn read_again(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        os::drop_cached(&self.0, offset, into.len() as u64)?;
        read_at(&self.0, offset, into)
    }
    fn read_cached(&self, offset: u64, into: &mut [u8]) -> bool {
        os::read_cached(&self.0, offset, into)
    }
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }
}

struct RealFile {
    file: File,
    len: u64,
    /// A sync failed, through whichever handle.
    poisoned: Arc<AtomicBool>,
}

impl DiskFile for RealFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.poisoned.load(Ordering::Acquire) {
            return Err(poisoned());
        }
        let mut rest = bytes;
        while !rest.is_empty() {
            match self.file.write(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => {
                    self.len += n as u64;
                    rest = &rest[n..];
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
    fn sync(&mut self) -> io::Result<()> {
        if self.poisoned.load(Ordering::Acquire) {
            return Err(poisoned());
        }
        self.file.sync_data().inspect_err(|_| self.poisoned.store(true, Ordering::Release))
    }
    fn truncate(&mut self, len: u64) -> io::Result<()> {
        if self.poisoned.load(Ordering::Acquire) {
            return Err(poisoned());
        }
        self.file.set_len(len)?;
        self.len = len;
        Ok(())
    }
    fn begin_writeback(&mut self) {
        os::begin_writeback(&self.file);
    }
    fn another(&self) -> io::Result<Box<dyn DiskFile>> {
        let file = self.file.try_clone()?;
        Ok(Box::new(RealFile { file, len: self.len, poisoned: self.poisoned.clone() }))
    }
    fn len(&self) -> u64 {
        self.len
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::write_atomic;

    #[test]
    fn a_name_of_a_client_opens_only_plain_files_below_the_root() {
        let outer = std::env::temp_dir().join(format!("shoal-within-{}", std::process::id()));
        let root = outer.join("root");
        std::fs::create_dir_all(root.join("part")).unwrap();
        std::fs::write(root.join("part/own"), "own").unwrap();
        std::fs::write(outer.join("other"), "other").unwrap();
        for (name, target) in [("in", "part/own"), ("out", "../other"), ("up", "..")] {
            std::os::unix::fs::symlink(target, root.join(name)).unwrap();
        }
        let pipe = std::ffi::CString::new(root.join("pipe").to_str().unwrap()).unwrap();
        // SAFETY: the name ends with a zero.
        assert_eq!(unsafe { libc::mkfifo(pipe.as_ptr(), 0o600) }, 0);
        let read = |path: &str| RealDisk::new(&root).open_within(path).and_then(io::read_to_string).ok();
        assert_eq!([read("part/own"), read("in")], [Some("own".into()), Some("own".into())]);
        for path in ["out", "up/other", "../other", outer.join("other").to_str().unwrap(), "pipe", "part", ""]
        {
            assert_eq!(read(path), None, "{path}");
        }
        std::fs::remove_dir_all(&outer).unwrap();
    }

    #[test]
    fn files_on_the_real_disk() {
        let root = std::env::temp_dir().join(format!("shoal-disk-{}", std::process::id()));
        std::fs::create_dir_all(&root).unwrap();
        let disk = RealDisk::new(&root);
        disk.create_dir("a/b").unwrap();
        let mut file = disk.create("a/b/f").unwrap();
        file.write(b"hello world").unwrap();
        file.truncate(5).unwrap();
        file.write(b"!").unwrap();
        file.sync().unwrap();
        assert_eq!((file.len(), disk.read("a/b/f").unwrap()), (6, b"hello!".to_vec()));
        assert_eq!(disk.open_append("a/b/f").unwrap().len(), 6);
        let mut part = [0; 10];
        assert_eq!((disk.read_at("a/b/f", 3, &mut part).unwrap(), &part[..3]), (3, &b"lo!"[..]));
        write_atomic(&disk, "a/b/g", b"1").unwrap();
        write_atomic(&disk, "a/b/g", b"2").unwrap();
        assert_eq!(
            (disk.list("a/b").unwrap(), disk.read("a/b/g").unwrap()),
            (vec!["f".into(), "g".into()], b"2".into())
        );
        assert_eq!(disk.list("a").unwrap(), Vec::<String>::new());
        disk.truncate("a/b/f", 2).unwrap();
        assert_eq!(disk.len("a/b/f").unwrap(), 2);
        disk.remove("a/b/f").unwrap();
        assert!(!disk.exists("a/b/f").unwrap());
        let lock = disk.lock("lock").unwrap();
        assert!(disk.lock("lock").is_err());
        drop(lock);
        assert!(disk.lock("lock").is_ok());
        assert!(disk.read("../x").is_err() && disk.read("/etc/passwd").is_err());
        std::fs::remove_dir_all(&root).unwrap();
    }
}
