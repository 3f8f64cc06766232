//! The lists on the disk, beside the cluster's file: `nodes.conf.shared-ID` for each, and `nodes.conf.shared` with the version in force.

use super::version::{ListId, Version};
use crate::cluster::recovery::cluster_file;
use crate::env::Env;
use crate::shared::Shared;
use std::io;
use std::sync::Arc;
use storage::disk::{Disk, parent, write_private};

#[derive(Clone)]
pub struct Files {
    disk: Arc<dyn Disk>,
    /// Of the file with the version.
    pub path: String,
}

impl Files {
    pub fn of<E: Env>(shared: &Shared<E>) -> Files {
        let (disk, file) = cluster_file(&shared.env, &shared.settings().cluster_config_file);
        Files { disk, path: format!("{file}.shared") }
    }

    pub fn read(&self, id: &ListId) -> io::Result<Vec<u8>> {
        self.disk.read(&format!("{}-{id}", self.path))
    }

    pub fn write(&self, id: &ListId, bytes: &[u8]) -> io::Result<()> {
        write_private(&*self.disk, &format!("{}-{id}", self.path), bytes)
    }

    /// The version that was in force last.
    pub fn version(&self) -> io::Result<Option<Version>> {
        if !self.disk.exists(&self.path)? {
            return Ok(None);
        }
        let version = Version::parse(&String::from_utf8_lossy(&self.disk.read(&self.path)?));
        version.map(Some).ok_or_else(|| io::Error::other("it is damaged"))
    }

    /// Notes the version in force, and removes the lists that it has replaced.
    pub fn set_version(&self, version: &Version) -> io::Result<()> {
        write_private(&*self.disk, &self.path, version.to_string().as_bytes())?;
        self.remove_lists(|id| !version.keeps(id))
    }

    /// Removes the files of a version that is in force no more. The lists of `decided` stay: after a crash this node may have
    /// forgotten that sharing was turned on, and be one of the few that have them.
    pub fn end(&self, last: &Version, decided: Option<&Version>) -> io::Result<()> {
        self.disk.remove(&self.path)?;
        self.disk.sync_dir(parent(&self.path))?;
        self.remove_lists(|id| {
            !id.is_of_indexes && id.number <= last.number && decided.is_none_or(|decided| !decided.keeps(id))
        })
    }

    pub fn remove_lists(&self, is_gone: impl Fn(&ListId) -> bool) -> io::Result<()> {
        let prefix = format!("{}-", self.path.rsplit('/').next().unwrap_or_default());
        let names = self.disk.list(parent(&self.path))?;
        let ends = names.iter().filter_map(|name| name.strip_prefix(&prefix));
        ends.filter(|end| ListId::parse(end.trim_end_matches(".tmp")).is_some_and(|id| is_gone(&id)))
            .try_for_each(|end| self.disk.remove(&format!("{}-{end}", self.path)))
    }
}
