//! Directives that all nodes of a cluster must agree on: CONFIG SET at one node has the voters decide the value, and every
//! node takes it from the topology. A value that was decided counts for more than a node's configuration file.

use crate::config::DIRECTIVES;
use crate::env::Env;
use crate::shared::Shared;
use gossip::Topology;

/// What was decided, with canonical values.
pub fn decided(topology: &Topology) -> impl Iterator<Item = (&'static str, &str)> {
    let is_wide = DIRECTIVES.iter().filter(|directive| directive.is_cluster_wide);
    is_wide.filter_map(|directive| Some((directive.name, topology.setting(directive.name)?)))
}

/// Puts the decided values in force that are not.
pub fn take_up<E: Env>(shared: &Shared<E>, topology: &Topology) {
    let mut next = shared.config().clone();
    let mut is_changed = false;
    for (name, value) in decided(topology) {
        let own = next.get(name).to_string();
        if own == value {
            continue;
        }
        match next.reset_and_set(name, &[value.to_string()]) {
            Ok(()) => {
                is_changed = true;
                tracing::info!(
                    "{name} is {value} here now, and no longer {own}: the cluster has decided so. CONFIG SET changes it at all nodes"
                );
            }
            // A later release may know values that this one does not.
            Err(reason) => tracing::warn!("{name} {value}, as the cluster has decided: {reason}"),
        }
    }
    if is_changed {
        shared.replace_config(next);
    }
}
