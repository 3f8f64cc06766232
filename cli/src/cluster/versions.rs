//! Which release each node runs, for `cluster check`.

use super::nodes::{field, text};
use crate::client::Client;
use std::collections::BTreeMap;
use std::fmt;

/// What a node says of itself in INFO. Releases without a feature level name no commit either.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Version {
    pub(super) version: String,
    pub(super) commit: Option<String>,
    /// 0: it has none.
    pub(super) level: i64,
}

impl Version {
    /// `None`: the node does not answer, refuses INFO, or is no Shoal.
    pub(super) fn ask(client: &mut Client) -> Option<Version> {
        Version::of_info(&text(client, &["INFO", "server"]).ok()?)
    }

    fn of_info(info: &str) -> Option<Version> {
        let word = |name| field(info, name).map(|value| value.escape_debug().to_string());
        let level = word("shoal_feature_level").and_then(|level| level.parse().ok()).unwrap_or(0);
        Some(Version { version: word("shoal_version")?, commit: word("shoal_commit"), level })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.commit {
            Some(commit) => {
                write!(f, "Shoal {} (commit {commit}, feature level {})", self.version, self.level)
            }
            None => write!(f, "Shoal {} (no feature level)", self.version),
        }
    }
}

/// A sentence that says which nodes run what. `None`: all run the same.
pub(super) fn difference(all: &[(String, Version)]) -> Option<String> {
    let mut groups: BTreeMap<&Version, Vec<&str>> = BTreeMap::new();
    all.iter().for_each(|(address, version)| groups.entry(version).or_default().push(address));
    let groups: Vec<String> =
        groups.iter().map(|(version, addresses)| format!("{version} at {}", addresses.join(", "))).collect();
    (groups.len() > 1).then(|| format!("The nodes run different releases: {}.", groups.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_named_when_their_releases_differ() {
        let [old, new] = ["", "shoal_commit:0123abcd\r\nshoal_feature_level:1\r\n"]
            .map(|more| Version::of_info(&format!("shoal_version:0.2.0\r\n{more}")).unwrap());
        let said = |versions: [&Version; 3]| {
            let addresses = ["a:1", "b:1", "c:1"].map(String::from);
            difference(&Vec::from_iter(addresses.into_iter().zip(versions.map(Version::clone))))
        };
        assert_eq!(said([&new, &new, &new]), None);
        assert_eq!(
            said([&new, &old, &new]).unwrap(),
            "The nodes run different releases: Shoal 0.2.0 (no feature level) at b:1; \
             Shoal 0.2.0 (commit 0123abcd, feature level 1) at a:1, c:1."
        );
    }
}
