//! The places of backups, as the real process reaches them.

mod credentials;
mod directory;
mod s3;
mod transport;

use crate::config::bytes::to_path;
use backup::object::Keys;
use backup::store::{Address, Store};
use std::sync::Arc;

/// How a place is opened. The texts are those of the directives.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Access {
    pub place: String,
    pub key_file: String,
    pub credentials: String,
    pub ca_file: String,
}

impl Access {
    /// As [`Address::location`].
    pub(crate) fn location(&self) -> String {
        Address::parse(&self.place).map(|address| address.location()).unwrap_or_default()
    }
}

pub type Opened = (Arc<dyn Store>, Keys);

/// Reads files of this machine, and asks no other.
pub(super) fn open(access: &Access) -> Result<Opened, String> {
    let keys = match access.key_file.as_str() {
        "" => Keys::default(),
        path => {
            let file = std::fs::read(to_path(path)).map_err(|error| error.to_string());
            file.and_then(|file| Keys::parse(&file))
                .map_err(|why| format!("The key file {path} cannot be used: {why}"))?
        }
    };
    let store: Arc<dyn Store> = match Address::parse(&access.place)? {
        Address::Directory(path) => Arc::new(directory::Directory(to_path(&path))),
        Address::S3(bucket) => Arc::new(s3::S3::open(bucket, access)?),
    };
    Ok((store, keys))
}
