//! Directives that all nodes of a cluster must agree on: CONFIG SET at one node has the voters decide the value, and every
//! node takes it from the topology. A value that was decided counts for more than a node's configuration file.

use crate::config::{Config, DIRECTIVES, Directive};
use crate::env::Env;
use crate::shared::Shared;
use gossip::Topology;

/// Directives that say what becomes of keys. Each node has its own values, until a client of the router sets one.
pub(crate) fn is_about_data(name: &str) -> bool {
    const NAMES: &str = "appendfsync appendonly auto-aof-rewrite-min-size auto-aof-rewrite-percentage busy-reply-threshold \
        change-buffer hll-sparse-max-bytes lazyfree-lazy-expire lfu-decay-time lfu-log-factor maxmemory maxmemory-except maxmemory-policy \
        maxmemory-samples min-replicas-max-lag min-replicas-to-write notify-keyspace-events proto-max-bulk-len save \
        stop-writes-on-bgsave-error graph-query-memory graph-rows-max graph-timeout graph-timeout-max";
    const FAMILIES: [&str; 9] =
        ["array-", "bf-", "cf-", "hash-", "list-", "set-max-", "stream-", "ts-", "zset-"];
    NAMES.split(' ').any(|listed| listed == name) || FAMILIES.iter().any(|family| name.starts_with(family))
}

/// What was decided, with canonical values.
pub fn decided(topology: &Topology) -> impl Iterator<Item = (&'static str, &str)> {
    let may_be_decided = |directive: &&Directive| directive.is_cluster_wide || is_about_data(directive.name);
    let with_value = DIRECTIVES.iter().filter(|directive| topology.setting(directive.name).is_some());
    with_value
        .filter(may_be_decided)
        .filter_map(|directive| Some((directive.name, topology.setting(directive.name)?)))
}

/// Puts the decided values in force that are not.
pub fn take_up<E: Env>(shared: &Shared<E>, topology: &Topology) {
    let Some(next) = with_values(shared, decided(topology)) else { return };
    if next.get("appendonly") == "yes"
        && !shared.settings().appendonly
        && let Err(reason) = shared.persist.claims.lock_log(&*shared.env.disk(), &shared.settings())
    {
        tracing::error!("appendonly stays no here, although the cluster has decided yes: {reason}");
        let others = with_values(shared, decided(topology).filter(|(name, _)| *name != "appendonly"));
        return others.into_iter().for_each(|next| shared.replace_config(next));
    }
    shared.replace_config(next);
}

/// As [`take_up`], if `durability` is among those values.
pub(in crate::cluster) fn take_up_durability<E: Env>(shared: &Shared<E>, topology: &Topology) {
    if topology.setting("durability").is_some_and(|value| value != shared.config().get("durability")) {
        take_up(shared, topology);
    }
}

/// As [`take_up`], before the data are loaded. `appendonly` says from which file.
pub(in crate::cluster) fn take_up_before_loading<E: Env>(shared: &Shared<E>, topology: &Topology) {
    // A19: the node may vote and lead while it loads.
    let is_for_voters =
        |name: &str| name.starts_with("cluster-") || ["durability", "heal", "min-in-sync"].contains(&name);
    let is_needed =
        |name: &str| is_about_data(name) || is_for_voters(name) || name == crate::config::changes::DIRECTIVE;
    if let Some(next) = with_values(shared, decided(topology).filter(|(name, _)| is_needed(name))) {
        shared.publish_config(&next);
        *shared.config() = next;
    }
}

/// The node's configuration with these values. `None`: it has them.
fn with_values<'t, E: Env>(
    shared: &Shared<E>,
    values: impl Iterator<Item = (&'static str, &'t str)>,
) -> Option<Config> {
    let mut next = shared.config().clone();
    let mut is_changed = false;
    for (name, value) in values {
        let own = next.as_set(name);
        if own == value {
            continue;
        }
        match next.reset_and_set(name, &[value.to_string()]) {
            Ok(()) => {
                is_changed = true;
                tracing::info!(
                    "{name} is {value:?} here now, and no longer {own:?}: the cluster has decided so. CONFIG SET changes it at all nodes"
                );
            }
            // A later release may know values that this one does not.
            Err(reason) => tracing::warn!("{name} {value}, as the cluster has decided: {reason}"),
        }
    }
    is_changed.then_some(next)
}
