//! What holds the objects of a place, and how a place is written.

use std::io;

/// The calls block. A `put` is whole or absent, and later calls see it.
pub trait Store: Send + Sync + 'static {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()>;
    /// `NotFound`: there is no such object.
    fn get(&self, name: &str) -> io::Result<Vec<u8>>;
    /// Fails with `NotFound` if there is no such object. It need not read it.
    fn find(&self, name: &str) -> io::Result<()> {
        self.get(name).map(drop)
    }
    /// The names of all objects below a prefix that ends with a slash, in any order. `NotFound`: the directory of the place is not there.
    fn list(&self, prefix: &str) -> io::Result<Vec<String>>;
    /// An object that is not there counts as deleted.
    fn delete(&self, name: &str) -> io::Result<()>;
    /// How far the store's clock was ahead of this machine's at its last answer, in ms, if it has told.
    fn clock_ahead_ms(&self) -> Option<i64> {
        None
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Address {
    Directory(String),
    S3 { bucket: String, prefix: String, endpoint: Option<String>, region: Option<String> },
}

impl Address {
    /// `Err`: what is wrong. It does not repeat the text, which may have a password.
    pub fn parse(text: &str) -> Result<Address, String> {
        match text.split_once("://").map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest)) {
            Some((scheme, path)) if scheme == "file" && !path.is_empty() => Ok(Address::Directory(
                path.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(path).into(),
            )),
            Some((scheme, rest)) if scheme == "s3" => Address::of_s3(rest),
            _ => Err("a backup's place is s3://BUCKET/PREFIX or file://DIRECTORY".into()),
        }
    }

    fn of_s3(text: &str) -> Result<Address, String> {
        let (path, options) = text.split_once('?').unwrap_or((text, ""));
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty() || !bucket.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c)) {
            return Err("the name of a bucket has letters, digits, dots and dashes. Credentials come from backup-credentials".into());
        }
        let (mut endpoint, mut region) = (None, None);
        for option in options.split('&').filter(|option| !option.is_empty()) {
            match option.split_once('=') {
                Some(("endpoint", url)) if is_endpoint(url) => {
                    endpoint = Some(url.trim_end_matches('/').into())
                }
                Some(("endpoint", _)) => {
                    return Err("endpoint is http://HOST:PORT or https://HOST, without a password".into());
                }
                Some(("region", name)) if is_region(name) => region = Some(name.into()),
                _ => return Err("the options of an S3 place are endpoint=URL and region=NAME".into()),
            }
        }
        Ok(Address::S3 { bucket: bucket.into(), prefix: prefix.trim_matches('/').into(), endpoint, region })
    }
}

fn is_endpoint(url: &str) -> bool {
    let host = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    host.is_some_and(|host| {
        !host.is_empty() && host.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_:/[]".contains(&c))
    })
}

fn is_region(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_".contains(&c))
}
