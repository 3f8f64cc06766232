//! Resolves `cluster-seeds` and the host names of members, again and again while the core misses a node (H3, G1).
//!
//! Invariant: the control loop never waits for a name, nor does one name for another.

use crate::env::Env;
use crate::shared::Shared;
use gossip::{BusAddress, Core, Lookup};
use proto::Mono;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Between two rounds. Choice: a name service is not asked more often than its records change.
const PERIOD: Duration = Duration::from_millis(500);
/// Host names of members in one round, voters first. Who is found tells where the others are.
const NAMED_MAX: usize = 16;

#[derive(Default)]
pub struct Resolver {
    /// By host; empty if it does not resolve.
    found: BTreeMap<String, Vec<IpAddr>>,
    asked: BTreeSet<String>,
    answers: JoinSet<(String, Vec<IpAddr>)>,
    next_round: Mono,
}

impl Resolver {
    /// What the core should be told now, if anything.
    pub fn look<E: Env>(&mut self, shared: &Arc<Shared<E>>, core: &Core) -> Option<Lookup> {
        let now = shared.env.now().mono;
        let is_due = now >= self.next_round;
        if !self.take_answers() && !is_due {
            return None;
        }
        let settings = shared.settings();
        let own_ports = [settings.port, settings.tls_port];
        let words = settings.cluster_seeds.split_whitespace();
        let seeds: Vec<_> = words.map(|word| (word, parse(word, own_ports, settings.cluster_port))).collect();
        let named = named(core);
        if is_due {
            self.next_round = now + PERIOD;
            let hosts = seeds.iter().filter_map(|(_, seed)| *seed).chain(named.iter().copied());
            self.ask(shared, hosts.map(|(host, _)| host).filter(|_| core.is_searching()).collect());
        }
        let is_v6 = core.address().ip.parse::<Ipv6Addr>().is_ok();
        let addresses =
            |seed: Option<(&str, u16)>| seed.map(|seed| self.addresses(seed, is_v6)).unwrap_or_default();
        let unresolved = seeds.iter().filter(|(_, seed)| addresses(*seed).is_empty());
        Some(Lookup {
            seeds: seeds.iter().flat_map(|(_, seed)| addresses(*seed)).collect(),
            unresolved: unresolved.map(|(word, _)| word.to_string()).collect(),
            named: named.iter().flat_map(|name| addresses(Some(*name))).collect(),
            has_keys: !seeds.is_empty() && !shared.engine.keyspace.is_empty(),
        })
    }

    /// True: something has changed.
    fn take_answers(&mut self) -> bool {
        let mut has_changed = false;
        while let Some(Ok((host, ips))) = self.answers.try_join_next() {
            self.asked.remove(&host);
            has_changed |= self.found.get(&host) != Some(&ips);
            self.found.insert(host, ips);
        }
        has_changed
    }

    fn ask<E: Env>(&mut self, shared: &Arc<Shared<E>>, hosts: BTreeSet<&str>) {
        self.found.retain(|host, _| hosts.contains(host.as_str()));
        for host in hosts.into_iter().filter(|host| self.asked.insert(host.to_string())) {
            let (shared, host) = (shared.clone(), host.to_string());
            self.answers.spawn_local(async move {
                let ips = shared.env.resolve(&host).await;
                let ips = ips.inspect_err(|error| tracing::debug!(?host, %error, "a name does not resolve"));
                (host, ips.unwrap_or_default())
            });
        }
    }

    /// A name with addresses of both families names each node twice, and nodes may listen on only one.
    fn addresses(&self, (host, port): (&str, u16), is_v6: bool) -> Vec<BusAddress> {
        let ips = self.found.get(host).map_or(&[][..], Vec::as_slice);
        let has_ours = ips.iter().any(|ip| ip.is_ipv6() == is_v6);
        let ips = ips.iter().filter(|ip| !has_ours || ip.is_ipv6() == is_v6);
        ips.map(|ip| BusAddress { ip: ip.to_string(), port }).collect()
    }
}

/// Host names and bus ports of the members that are missed.
fn named(core: &Core) -> Vec<(&str, u16)> {
    let topology = core.topology();
    let missed = core.missed().filter_map(|node| topology.member(node));
    let mut missed: Vec<_> = missed.filter(|member| !member.address.hostname.is_empty()).collect();
    missed.sort_by_key(|member| !topology.has_voter_node(member.id));
    missed.into_iter().take(NAMED_MAX).map(|m| (m.address.hostname.as_str(), m.address.bus_port)).collect()
}

/// Host and bus port of `host`, `host:port` or `host:port@bus-port`. A node with our client port has our bus port.
fn parse(word: &str, own_ports: [u16; 2], own_bus_port: u16) -> Option<(&str, u16)> {
    let number = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0);
    let (rest, bus_port) = match word.split_once('@') {
        Some((rest, bus_port)) => (rest, Some(number(bus_port)?)),
        None => (word, None),
    };
    let is_bare = rest.ends_with(']') || rest.parse::<Ipv6Addr>().is_ok();
    let (host, port) = match rest.rsplit_once(':').filter(|_| !is_bare) {
        Some((host, port)) => (host, Some(number(port)?)),
        None => (rest, None),
    };
    let usual = port
        .filter(|port| !own_ports.contains(port))
        .map_or(Some(own_bus_port), |port| port.checked_add(10_000));
    let host = host.trim_start_matches('[').trim_end_matches(']');
    (!host.is_empty()).then_some((host, bus_port.or(usual)?))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_seed_names_a_bus_port() {
        let parse = |word| super::parse(word, [6379, 0], 7777);
        assert_eq!(parse("shoal"), Some(("shoal", 7777)));
        assert_eq!(parse("shoal:6379"), Some(("shoal", 7777)));
        assert_eq!(parse("10.0.0.1:7000"), Some(("10.0.0.1", 17000)));
        assert_eq!(parse("shoal:60000@9"), Some(("shoal", 9)));
        assert_eq!(parse("fd00::1"), Some(("fd00::1", 7777)));
        assert_eq!(parse("[fd00::1]:7000"), Some(("fd00::1", 17000)));
        for word in ["shoal:", "shoal:0", "shoal:60000", ":7000", "shoal@x"] {
            assert_eq!(parse(word), None, "{word}");
        }
    }
}
