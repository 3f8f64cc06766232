//! Guesses about peers without a feature level: what an error's text, silence or a `capa` says about their release.
//!
//! Each function takes the lowest level among the peers in question ([`FeatureLevel::lowest`]). Level 1 has all that is guessed here.
//! A new feature adds nothing to this file: it raises the level, and compares the lowest level with its own.
//!
//! Invariant: a peer with a level is never taken for an older one.

use proto::FeatureLevel;
use search::parts::FIGURES_MARK;

type Level = Option<FeatureLevel>;

/// A node that answers pings for so long, but no question about shared users, does not know the question.
const IGNORED_MS: i64 = 3000;

/// By the reply to CLUSTER HOP.
pub(crate) fn lacks_hop(level: Level, reply: &[u8]) -> bool {
    level.is_none() && reply.starts_with(b"-ERR unknown subcommand")
}

/// By the reply to CLUSTER ROUTE with the rules of a user.
pub(crate) fn lacks_route_rules(level: Level, reply: &[u8]) -> bool {
    level.is_none() && reply.starts_with(b"-ERR wrong number of arguments")
}

/// By the error for a command of time series, without its `-`.
pub(crate) fn lacks_series(level: Level, error: &[u8]) -> bool {
    level.is_none() && error.starts_with(b"ERR unknown command")
}

/// By an error of the target of a slot migration.
pub(crate) fn lacks_graphs(level: Level, error: &str) -> bool {
    level.is_none() && error.starts_with("ERR unknown command 'GRAPH.APPLY'")
}

/// By the error for a search in rounds. It also names the mark if the client's own `args` have it.
pub(crate) fn lacks_search_rounds(level: Level, error: &str, args: &[Vec<u8>]) -> bool {
    let has_mark = |arg: &Vec<u8>| memchr::memmem::find(arg, FIGURES_MARK.as_bytes()).is_some();
    level.is_none() && error.contains(FIGURES_MARK) && !args.iter().any(has_mark)
}

/// For a primary whose answer to REGION WAIT does not name its slots.
pub(crate) fn lacks_region_wait_by_slots(level: Level) -> bool {
    level.is_none()
}

/// By a primary's reply to `REPLCONF shoal-identity`.
pub(crate) fn lacks_identity(level: Level, reply: &str) -> bool {
    level.is_none() && reply.starts_with("-ERR Unrecognized REPLCONF option")
}

/// By how long a node has answered pings since it was asked about shared users and functions.
pub(crate) fn lacks_sharing(level: Level, ignored_ms: i64) -> bool {
    level.is_none() && ignored_ms > IGNORED_MS
}

/// For a replica that is a Shoal, by whether it has sent the `REPLCONF capa` of a data type.
pub(crate) fn lacks_data_type(level: Level, has_capa: bool) -> bool {
    level.is_none() && !has_capa
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guesses(level: Level) -> [bool; 9] {
        [
            lacks_hop(level, b"-ERR unknown subcommand 'HOP'. Try CLUSTER HELP.\r\n"),
            lacks_route_rules(level, b"-ERR wrong number of arguments for 'cluster|route' command\r\n"),
            lacks_series(level, b"ERR unknown command 'ts.mget'"),
            lacks_graphs(level, "ERR unknown command 'GRAPH.APPLY', with args beginning with: "),
            lacks_search_rounds(level, &format!("Unknown argument `{FIGURES_MARK}`"), &[]),
            lacks_region_wait_by_slots(level),
            lacks_identity(level, "-ERR Unrecognized REPLCONF option: shoal-identity"),
            lacks_sharing(level, IGNORED_MS + 1),
            lacks_data_type(level, false),
        ]
    }

    #[test]
    fn only_a_peer_without_a_level_is_taken_for_an_older_one() {
        assert_eq!(guesses(None), [true; 9]);
        assert_eq!(guesses(Some(FeatureLevel::CURRENT)), [false; 9]);
    }

    #[test]
    fn a_mark_that_the_client_has_sent_says_nothing_about_a_peer() {
        assert!(!lacks_search_rounds(None, FIGURES_MARK, &[FIGURES_MARK.into()]));
    }
}
