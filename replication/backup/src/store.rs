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
    /// Why the last request has failed, if it has. Its call may still be repeating it.
    fn trouble(&self) -> Option<String> {
        None
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Address {
    Directory(String),
    S3(Bucket),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Bucket {
    pub name: String,
    pub prefix: String,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// Each of [`OPTIONS`] that is given, with its value.
    pub options: Vec<(&'static str, String)>,
}

const FLAG: &[&str] = &["true", "false"];
/// Further options of an S3 place, by the names of `object_store`, with their values. One without values takes an id or an ARN.
const OPTIONS: [(&str, &[&str]); 8] = [
    ("checksum_algorithm", &["sha256", "none"]),
    ("request_payer", FLAG),
    ("server_side_encryption", &["AES256", "aws:kms", "aws:kms:dsse"]),
    ("sse_bucket_key_enabled", FLAG),
    ("sse_kms_key_id", &[]),
    ("unsigned_payload", FLAG),
    ("use_dualstack_endpoint", FLAG),
    ("virtual_hosted_style_request", FLAG),
];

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

    /// One line, which is the same for all ways to reach the place. The endpoint is not in it, since a store may have several.
    pub fn location(&self) -> String {
        let text = match self {
            Address::Directory(path) => format!("file://{path}"),
            Address::S3(bucket) => format!("s3://{}/{}", bucket.name, bucket.prefix),
        };
        text.escape_default().to_string().replace(' ', "%20")
    }

    /// Whether both name the same objects.
    pub fn is_same_place(&self, other: &Address) -> bool {
        let is_same_store = match (self, other) {
            (Address::S3(own), Address::S3(other)) => own.endpoint == other.endpoint,
            _ => true,
        };
        is_same_store && self.location() == other.location()
    }

    fn of_s3(text: &str) -> Result<Address, String> {
        let (path, options) = text.split_once('?').unwrap_or((text, ""));
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty() || !bucket.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c)) {
            return Err("the name of a bucket has letters, digits, dots and dashes. Credentials come from backup-credentials".into());
        }
        let (mut endpoint, mut region, mut others) = (None, None, Vec::new());
        for option in options.split('&').filter(|option| !option.is_empty()) {
            match option.split_once('=') {
                Some(("endpoint", url)) if is_endpoint(url) => {
                    endpoint = Some(url.trim_end_matches('/').into())
                }
                Some(("endpoint", _)) => {
                    return Err("endpoint is http://HOST:PORT or https://HOST, without a password".into());
                }
                Some(("region", name)) if is_region(name) => region = Some(name.into()),
                pair => others.push(other_option(pair.unwrap_or_default())?),
            }
        }
        let (name, prefix) = (bucket.into(), prefix.trim_matches('/').into());
        Ok(Address::S3(Bucket { name, prefix, endpoint, region, options: others }))
    }
}

fn other_option((name, value): (&str, &str)) -> Result<(&'static str, String), String> {
    let Some((name, values)) = OPTIONS.iter().find(|(known, _)| *known == name) else {
        let others = OPTIONS.map(|(name, _)| name).join(", ");
        return Err(format!("the options of an S3 place are endpoint=URL, region=NAME, {others}"));
    };
    if values.is_empty() {
        let is_id =
            !value.is_empty() && value.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_:/".contains(&c));
        return if is_id {
            Ok((name, value.into()))
        } else {
            Err(format!("{name} is the id or the ARN of a key"))
        };
    }
    match values.iter().find(|known| known.eq_ignore_ascii_case(value)) {
        Some(known) => Ok((name, known.to_string())),
        None => Err(format!("{name} is {}", values.join(" or "))),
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
