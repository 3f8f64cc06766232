//! What a router may refuse although one Redis server would do it. The manual prints this table.

use crate::Value;

/// A refusal changes nothing.
pub struct Refusal {
    pub what: &'static str,
    /// Parts of the errors.
    pub texts: &'static [&'static str],
    /// It holds with one shard, too.
    pub is_of_any_cluster: bool,
    pub remedy: &'static str,
}

const TAG: &str = "Give the keys one [tag](cluster.md#rules-for-keys)";
const OUTSIDE: &str = "Send it outside of MULTI";

const fn of_several(what: &'static str, texts: &'static [&'static str], remedy: &'static str) -> Refusal {
    Refusal { what, texts, is_of_any_cluster: false, remedy }
}
const fn of_any(what: &'static str, texts: &'static [&'static str], remedy: &'static str) -> Refusal {
    Refusal { what, texts, is_of_any_cluster: true, remedy }
}

pub const REFUSALS: &[Refusal] = &[
    of_several(
        "In a script with keys of several shards: an undeclared key of another slot, or a command about all keys. The same in a transaction \
         that [runs on copies](#keys-of-several-shards) of its keys. Nothing is written",
        &["CROSSSLOT A script with keys of several shards"],
        "Declare the keys",
    ),
    of_several(
        "A command that runs on copies, if its keys in one shard have more than 256 MiB and their slots cannot be moved together",
        &["too large to be copied"],
        TAG,
    ),
    of_several(
        "In a script with keys of one shard: an undeclared key of another slot, KEYS, SCAN, DBSIZE, RANDOMKEY and FLUSHALL. As after any \
         error in a script, its earlier writes stay",
        &["non local key", "do not hash to the same slot", "which is about all shards"],
        "Declare the keys",
    ),
    of_several(
        "SORT with BY or GET patterns of another slot",
        &["option of SORT denied"],
        "Use the key's tag in the pattern",
    ),
    of_several("SSUBSCRIBE", &["The router has no shard channels"], "SUBSCRIBE hears all nodes"),
    of_several(
        "SCAN or a search in a transaction",
        &["goes from shard to shard", "a search asks all primaries"],
        OUTSIDE,
    ),
    of_any(
        "AUTH, SELECT, HELLO, CLIENT, CONFIG, INFO, SUBSCRIBE and similar commands in a transaction on another node's keys",
        &["is about this connection or node"],
        OUTSIDE,
    ),
    of_any(
        "PUBSUB, BGSAVE, BGREWRITEAOF, LASTSAVE or CLIENT PAUSE in a transaction at `router-port`",
        &["is for all nodes"],
        OUTSIDE,
    ),
    of_any(
        "EXEC after the user, the database or the protocol has changed since WATCH",
        &["has changed since WATCH"],
        "Change them before WATCH",
    ),
    of_any(
        "SELECT of a database that the cluster has not",
        &["unless cluster-databases"],
        "Set `cluster-databases` at all nodes",
    ),
    of_several(
        "SYNC and PSYNC at `router-port`, which `redis-cli --rdb`, replicas and RedisShake's `sync_reader` send",
        &["keys of one shard only"],
        "Use [`shoal-cli cluster backup`](cluster.md#back-up-and-restore), or the `port` of each primary",
    ),
    of_any(
        "SWAPDB, REPLICAOF, FAILOVER",
        &["not allowed in cluster mode"],
        "`shoal-cli cluster` changes roles",
    ),
    of_any(
        "READONLY and CLUSTER at `router-port`",
        &["cluster support disabled"],
        "None is needed: clients take it for one server",
    ),
];

/// Whether a reply is one of these refusals.
pub fn is_refusal(reply: &Value, has_several_shards: bool) -> bool {
    let Value::Error(error) = reply else { return false };
    let holding = REFUSALS.iter().filter(|refusal| has_several_shards || refusal.is_of_any_cluster);
    holding.flat_map(|refusal| refusal.texts).any(|text| error.contains(text))
}

/// The table in Markdown.
pub fn table() -> String {
    let row = |refusal: &Refusal| {
        let texts: Vec<String> = refusal.texts.iter().map(|text| format!("`{text}`")).collect();
        let shards = if refusal.is_of_any_cluster { "any" } else { "several" };
        format!("| {} | {shards} | {} | {} |\n", refusal.what, texts.join(", "), refusal.remedy)
    };
    "| what is refused | shards | the error has | what to do |\n|---|---|---|---|\n".to_string()
        + &REFUSALS.iter().map(row).collect::<String>()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_prints_the_table() {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/router.md"))
            .expect("the page");
        assert!(page.contains(&super::table()), "docs/router.md needs this table:\n{}", super::table());
    }
}
