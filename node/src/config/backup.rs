//! The directives of continuous backup and of `restore-from`.

use super::Config;
use crate::env::store::Access;
use backup::moment::Moment;
use backup::store::Address;
use std::time::Duration;

#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    /// Its place is empty if there is no backup.
    pub access: Access,
    pub interval: Duration,
    pub base_every_s: u64,
    pub keep_s: u64,
    pub buffer_bytes: u64,
    pub owner_name: String,
}

impl Settings {
    pub fn of(config: &Config) -> Settings {
        let number = |name| config.get(name).parse().expect("checked when it was set");
        Settings {
            access: access(config, "backup-to"),
            interval: Duration::from_millis(number("backup-interval-ms")),
            base_every_s: number("backup-base-every"),
            keep_s: number("backup-keep"),
            buffer_bytes: number("backup-buffer"),
            owner_name: config.get("backup-owner").into(),
        }
    }
}

/// To the place that this directive names.
pub fn access(config: &Config, directive: &str) -> Access {
    let [place, key_file, credentials, ca_file] =
        [directive, "backup-key-file", "backup-credentials", "backup-ca-file"]
            .map(|name| config.get(name).to_string());
    Access { place, key_file, credentials, ca_file }
}

/// Checks what the kind of a directive does not.
pub fn check(directive: &str, text: &str) -> Result<(), String> {
    match directive {
        "backup-to" | "restore-from" if !text.is_empty() => Address::parse(text).map(drop),
        "restore-at" => Moment::parse(text).map(drop),
        "backup-credentials" if !matches!(text, "environment" | "instance") && !text.starts_with("file:") => {
            Err("credentials come from environment, file:PATH or instance".into())
        }
        _ => Ok(()),
    }
}
