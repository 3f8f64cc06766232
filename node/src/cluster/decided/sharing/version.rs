//! What the voters decide: a number, and the names of the three lists. It tells nothing about their contents.

use gossip::Topology;
use std::fmt;

pub const DIRECTIVE: &str = "cluster-share-users-and-functions";
/// Changes whose marks a version keeps. Choice: more than are decided while one request is repeated, and 1 KiB of the setting.
const MARKS_MAX: usize = 64;
const OF_INDEXES: &str = "indexes-";

/// Names a list, in messages and on the disk.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ListId {
    /// Such a list is of no [`Version`], and has numbers of its own.
    pub is_of_indexes: bool,
    /// Of the version that it was made for.
    pub number: u64,
    /// SHA-256 of its bytes, in hexadecimal digits.
    pub digest: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Version {
    pub number: u64,
    /// Users, libraries, scripts.
    pub lists: [ListId; 3],
    /// A random number for each of the last changes, the newest first. By it a node that got no answer finds its own.
    marks: Vec<u64>,
}

impl ListId {
    pub fn parse(text: &str) -> Option<ListId> {
        let of_indexes = text.strip_prefix(OF_INDEXES);
        let (number, digest) = of_indexes.unwrap_or(text).split_once('-')?;
        let is_digest = digest.len() == 64 && digest.bytes().all(|c| c.is_ascii_hexdigit());
        is_digest.then_some(ListId {
            is_of_indexes: of_indexes.is_some(),
            number: number.parse().ok()?,
            digest: digest.into(),
        })
    }
}

impl Version {
    /// The last one that was decided, also if the directive is off.
    pub fn last(topology: &Topology) -> Option<Version> {
        Version::parse(topology.setting(Topology::SHARED_SETTING)?)
    }

    /// The one that all nodes must have. `None`: each has its own users and functions.
    pub fn binding(topology: &Topology) -> Option<Version> {
        Version::last(topology).filter(|_| topology.setting(DIRECTIVE) == Some("yes"))
    }

    pub fn number_after(before: Option<&Version>) -> u64 {
        before.map_or(0, |before| before.number).saturating_add(1)
    }

    pub fn after(before: Option<&Version>, lists: [ListId; 3], mark: u64) -> Version {
        let earlier = before.into_iter().flat_map(|before| &before.marks).copied();
        let marks = std::iter::once(mark).chain(earlier).take(MARKS_MAX).collect();
        Version { number: Version::number_after(before), lists, marks }
    }

    /// Whether this is `proposed` or was made from it. `None`: that cannot be told.
    pub fn follows(&self, proposed: &Version) -> Option<bool> {
        let age = usize::try_from(self.number.checked_sub(proposed.number)?).ok()?;
        Some(self.marks.get(age)? == proposed.marks.first()?)
    }

    /// Whether this version or a later one may need a list.
    pub fn keeps(&self, id: &ListId) -> bool {
        id.is_of_indexes || id.number > self.number || self.lists.contains(id)
    }

    pub fn parse(text: &str) -> Option<Version> {
        let mut words = text.split(' ');
        let number = words.next()?.parse().ok()?;
        let mut list = || ListId::parse(words.next()?);
        let lists = [list()?, list()?, list()?];
        let marks = words.map(|word| u64::from_str_radix(word, 16).ok()).collect::<Option<_>>()?;
        Some(Version { number, lists, marks })
    }
}

impl fmt::Display for ListId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}-{}", if self.is_of_indexes { OF_INDEXES } else { "" }, self.number, self.digest)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [users, libraries, scripts] = &self.lists;
        write!(f, "{} {users} {libraries} {scripts}", self.number)?;
        self.marks.iter().try_for_each(|mark| write!(f, " {mark:x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(before: Option<&Version>, mark: u64) -> Version {
        Version::after(
            before,
            ["a", "b", "c"].map(|c| ListId { is_of_indexes: false, number: 1, digest: c.repeat(64) }),
            mark,
        )
    }

    #[test]
    fn a_node_finds_out_whether_its_change_was_decided() {
        let (won, lost) = (after(None, 1), after(None, 2));
        let later = after(Some(&won), 2);
        assert_eq!(
            [later.follows(&won), later.follows(&lost), won.follows(&later)],
            [Some(true), Some(false), None]
        );
        let much_later = (0..1000).fold(later, |last, _| after(Some(&last), u64::MAX));
        assert_eq!(much_later.follows(&won), None);
        assert!(much_later.to_string().len() < gossip::topology::TEXT_BYTES_MAX);
        assert_eq!(Version::parse(&much_later.to_string()), Some(much_later));
    }

    #[test]
    fn the_name_of_a_list_is_no_path() {
        assert_eq!(ListId::parse(&format!("1-../{}", "a".repeat(61))), None);
    }
}
