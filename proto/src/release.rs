//! What a node is, and what it can do: its version, its commit and its feature level.
//!
//! Invariant: a level can do all that the levels below it can. A peer that sends none is older than level 1, or is no Shoal.

use std::fmt;
use std::num::NonZeroU16;

/// What a node can do, as one number. A release raises it when other nodes must know of a new ability before they use it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FeatureLevel(NonZeroU16);

impl FeatureLevel {
    /// The level of this release. `docs/upgrades.md` lists what each level can do.
    pub const CURRENT: FeatureLevel = FeatureLevel::REGION_WRITERS;
    /// Users may have the rules `db=` and `resetdbs`.
    pub const DATABASE_RULES: FeatureLevel = FeatureLevel(NonZeroU16::new(2).unwrap());
    /// Published messages come in numbered pieces, and a router may read keys under a hold.
    #[doc(hidden)]
    pub const WHOLE_CLUSTER: FeatureLevel = FeatureLevel(NonZeroU16::new(3).unwrap());
    /// Regions fill each other's lost slots, compare their clocks, and write the sums of counters.
    #[doc(hidden)]
    pub const MENDING_REGIONS: FeatureLevel = FeatureLevel(NonZeroU16::new(4).unwrap());
    /// Regions drop what they keep for one that is away for too long, evict for themselves alone, and give numbers again.
    #[doc(hidden)]
    pub const BOUNDED_REGIONS: FeatureLevel = FeatureLevel(NonZeroU16::new(5).unwrap());
    /// Properties of graphs may be times with a zone or a fraction of a second.
    #[doc(hidden)]
    pub const FINE_TIMES: FeatureLevel = FeatureLevel(NonZeroU16::new(6).unwrap());
    /// Shards agree on the stamps of a continuous backup.
    #[doc(hidden)]
    pub const BACKUP: FeatureLevel = FeatureLevel::FINE_TIMES;
    /// Slots carry the outboxes of change feeds, and primaries take their entries.
    #[doc(hidden)]
    pub const CHANGE_FEEDS: FeatureLevel = FeatureLevel(NonZeroU16::new(7).unwrap());
    /// A failover compares stale copies too, `durability` changes while nodes run, and nodes log in by `cluster-secret`.
    #[doc(hidden)]
    pub const BEST_COPY: FeatureLevel = FeatureLevel(NonZeroU16::new(8).unwrap());
    /// A router reads and writes several shards atomically, its blocked clients share a link, and it hears only of keys that it has read.
    #[doc(hidden)]
    pub const ONE_SERVER: FeatureLevel = FeatureLevel(NonZeroU16::new(9).unwrap());
    /// Each start of a primary is a new writer for its region, and regions merge what one of them has lost.
    #[doc(hidden)]
    pub const REGION_WRITERS: FeatureLevel = FeatureLevel(NonZeroU16::new(10).unwrap());

    /// Reads a decimal number from 1 on.
    pub fn parse(text: &str) -> Option<FeatureLevel> {
        text.parse().ok().map(FeatureLevel)
    }

    /// The lowest level among these peers and this node. `None`: one of the peers has no level.
    pub fn lowest(peers: impl IntoIterator<Item = Option<FeatureLevel>>) -> Option<FeatureLevel> {
        peers.into_iter().try_fold(FeatureLevel::CURRENT, |lowest, level| Some(lowest.min(level?)))
    }

    /// The number that replies show: 0 stands for no level.
    pub fn number(level: Option<FeatureLevel>) -> u16 {
        level.map_or(0, |level| level.0.get())
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The program that a node runs. Version and commit are for people: only the level decides anything.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Release {
    level: FeatureLevel,
    version: String,
    commit: String,
}

impl Release {
    /// This release, built from `commit`. The commit is unknown if that is empty, or could not stand in a line of INFO.
    pub fn of_commit(commit: &str) -> Release {
        let commit = if is_word(commit) { commit } else { UNKNOWN };
        Release {
            level: FeatureLevel::CURRENT,
            version: env!("CARGO_PKG_VERSION").into(),
            commit: commit.into(),
        }
    }

    /// Reads what [`Release::to_text`] writes. Later releases may add words.
    pub fn from_text(text: &str) -> Option<Release> {
        let mut words = text.split(' ');
        let level = FeatureLevel::parse(words.next()?)?;
        // A name that cannot be shown does not cost a node its level.
        let mut name = || words.next().filter(|word| is_word(word)).unwrap_or(UNKNOWN).to_string();
        Some(Release { level, version: name(), commit: name() })
    }

    /// Level, version and commit, with spaces between them.
    pub fn to_text(&self) -> String {
        format!("{} {} {}", self.level, self.version, self.commit)
    }

    pub fn level(&self) -> FeatureLevel {
        self.level
    }
    pub fn version(&self) -> &str {
        &self.version
    }
    /// `unknown` if the build did not know it.
    pub fn commit(&self) -> &str {
        &self.commit
    }
    /// The commit as Redis shows its own: eight hex digits, which are zeros if it is not known.
    pub fn redis_git_sha1(&self) -> &str {
        self.commit.get(..8).filter(|sha| sha.bytes().all(|c| c.is_ascii_hexdigit())).unwrap_or("00000000")
    }
}

impl Default for Release {
    fn default() -> Release {
        Release::of_commit(UNKNOWN)
    }
}

fn is_word(text: &str) -> bool {
    (1..=WORD_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|c| c.is_ascii_alphanumeric() || b".-+_".contains(&c))
}

const UNKNOWN: &str = "unknown";
/// The hex digits of a SHA-256, the longest name that git gives a commit.
const WORD_BYTES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_is_a_number_from_one_on() {
        assert_eq!(FeatureLevel::parse("2"), Some(FeatureLevel::DATABASE_RULES));
        assert_eq!(["0", "", "-1", "65536", "one"].map(FeatureLevel::parse), [None; 5]);
    }

    #[test]
    fn the_lowest_level_is_at_most_that_of_this_node() {
        let (own, later) = (Some(FeatureLevel::CURRENT), FeatureLevel::parse("900"));
        assert_eq!(FeatureLevel::lowest([]), own);
        assert_eq!(FeatureLevel::lowest([later]), own);
        assert_eq!(FeatureLevel::lowest([later, None, own]), None);
    }

    #[test]
    fn a_later_release_may_say_more() {
        let later = Release::from_text("7 1.2.0-rc.1 0123abcd more words").unwrap();
        assert_eq!(later.to_text(), "7 1.2.0-rc.1 0123abcd");
    }

    #[test]
    fn a_name_that_would_break_a_line_is_unknown() {
        assert_eq!(Release::from_text("2 a\r\nb").unwrap().to_text(), "2 unknown unknown");
        for commit in ["", "a b", "a\n", &"a".repeat(65)] {
            assert_eq!(Release::of_commit(commit).commit(), "unknown", "{commit:?}");
        }
    }

    #[test]
    fn tools_of_redis_get_eight_hex_digits() {
        for (commit, sha) in [("0123abcdef", "0123abcd"), ("unknown", "00000000"), ("nightly-12", "00000000")]
        {
            assert_eq!(Release::of_commit(commit).redis_git_sha1(), sha);
        }
    }
}
