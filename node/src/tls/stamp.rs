//! Tells whether certificates and keys were replaced on disk, without reading them.

use super::TlsSettings;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// The state of all files of TLS. Links are followed: Kubernetes replaces a secret by turning a link to another folder.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stamp(Vec<Option<FileState>>);

#[derive(Clone, PartialEq, Eq, Debug)]
struct FileState {
    inode: u64,
    bytes: u64,
    /// Seconds and nanoseconds of ctime, which `cp -p` cannot keep.
    changed: (i64, i64),
}

impl Stamp {
    pub fn of(settings: &TlsSettings) -> Stamp {
        let TlsSettings { certificate: own, client, ca_file, ca_dir, .. } = settings;
        let named = [&own.certificate, &own.key, &client.certificate, &client.key, ca_file];
        let in_folder = super::files::in_folder(ca_dir).unwrap_or_default();
        let state = |path: PathBuf| {
            let file = path.metadata().ok().filter(|file| file.is_file())?;
            Some(FileState {
                inode: file.ino(),
                bytes: file.size(),
                changed: (file.ctime(), file.ctime_nsec()),
            })
        };
        Stamp(named.into_iter().map(PathBuf::from).chain(in_folder).map(state).collect())
    }
}
