//! What is known of a primary and its replicas that other Sentinels decide about. Replies and messages in, facts out.
//! Follows Redis 7.0's Sentinel: a failover is known by its higher configuration epoch in the messages of the others.

use crate::sentinel::picture::{Group, Instance, Watchers};
use proto::view::Health;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Servers and Sentinels of one group that are remembered. Choice: far more than any has. Others are passed over.
const INSTANCES_MAX: usize = 128;
/// How often a server is asked for INFO: as Redis, and while something is wrong.
const REFRESH_MS: i64 = 10_000;
const REFRESH_SOON_MS: i64 = 1_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn new(host: &str, port: u16) -> Address {
        Address { host: host.into(), port }
    }
}

/// A primary or a replica. Times are of the wall clock in ms.
#[derive(Clone, Debug)]
struct Server {
    run_id: String,
    /// Its last valid answer to PING; at first when it became known.
    heard_ms: i64,
    /// When it was last asked for INFO.
    asked_ms: i64,
    is_primary: bool,
    is_link_up: bool,
    offset: u64,
    priority: u32,
    is_announced: bool,
}

/// Another Sentinel.
#[derive(Clone, Debug)]
struct Other {
    at: Address,
    heard_ms: i64,
}

/// See the module's head.
#[derive(Clone, Debug)]
pub struct Followed {
    pub quorum: usize,
    pub primary: Address,
    /// The last failover that was heard of.
    pub epoch: u64,
    servers: BTreeMap<Address, Server>,
    /// By their ids.
    others: BTreeMap<String, Other>,
}

impl Followed {
    pub fn new(primary: Address, quorum: usize, now_ms: i64) -> Followed {
        let (servers, others) = Default::default();
        let mut followed = Followed { quorum, primary: primary.clone(), epoch: 0, servers, others };
        followed.add_server(primary, now_ms);
        followed
    }

    pub fn add_server(&mut self, at: Address, now_ms: i64) {
        if self.servers.len() < INSTANCES_MAX {
            self.servers.entry(at).or_insert(Server {
                run_id: String::new(),
                heard_ms: now_ms,
                asked_ms: 0,
                is_primary: false,
                is_link_up: false,
                offset: 0,
                priority: 100,
                is_announced: true,
            });
        }
    }

    pub fn add_other(&mut self, id: &str, at: Address, now_ms: i64) {
        // It has been started anew, with another id.
        self.others.retain(|known, other| known == id || other.at != at);
        if self.others.len() < INSTANCES_MAX || self.others.contains_key(id) {
            self.others.insert(id.into(), Other { at, heard_ms: now_ms });
        }
    }

    /// SENTINEL RESET: all but the primary's address is found out again.
    pub fn reset(&mut self, now_ms: i64) {
        let epoch = self.epoch;
        *self = Followed { epoch, ..Followed::new(self.primary.clone(), self.quorum, now_ms) };
    }

    pub fn servers(&self) -> impl Iterator<Item = &Address> {
        self.servers.keys()
    }
    pub fn others(&self) -> impl Iterator<Item = (&String, &Address)> {
        self.others.iter().map(|(id, other)| (id, &other.at))
    }

    /// A valid answer to PING.
    pub fn on_pong(&mut self, at: &Address, now_ms: i64) {
        if let Some(server) = self.servers.get_mut(at) {
            server.heard_ms = now_ms;
        }
    }

    /// Whether it is time to ask a server for INFO; then it counts as asked.
    pub fn is_info_due(&mut self, at: &Address, now_ms: i64) -> bool {
        let is_well = |server: &Server| now_ms - server.heard_ms < 2 * REFRESH_SOON_MS;
        let is_settled = self.servers.get(&self.primary).is_some_and(|p| is_well(p) && p.is_primary);
        let Some(server) = self.servers.get_mut(at) else { return false };
        let period = if is_settled { REFRESH_MS } else { REFRESH_SOON_MS };
        let is_due = now_ms - server.asked_ms >= period;
        if is_due {
            server.asked_ms = now_ms;
        }
        is_due
    }

    /// The reply of a server to INFO.
    pub fn on_info(&mut self, at: &Address, info: &str, now_ms: i64) {
        let field =
            |name: &str| info.lines().find_map(|line| line.trim_end().strip_prefix(name)?.strip_prefix(':'));
        let number = |name: &str| field(name).and_then(|text| text.parse::<u64>().ok());
        let Some(server) = self.servers.get_mut(at) else { return };
        server.run_id = field("run_id").unwrap_or_default().into();
        server.is_primary = field("role") == Some("master");
        server.is_link_up = server.is_primary || field("master_link_status") == Some("up");
        server.offset = number("slave_repl_offset").or(number("master_repl_offset")).unwrap_or(0);
        server.priority = number("slave_priority").map_or(100, |n| n as u32);
        server.is_announced = number("replica_announced") != Some(0);
        if server.is_primary && *at == self.primary {
            // `slave0:ip=127.0.0.1,port=6380,state=online,offset=14,lag=1`
            for line in info.lines().filter(|line| line.starts_with("slave")) {
                let (_, parts) = line.split_once(':').unwrap_or_default();
                let part = |name: &str| parts.split(',').find_map(|part| part.strip_prefix(name));
                if let (Some(host), Some(Ok(port))) = (part("ip="), part("port=").map(str::parse)) {
                    self.add_server(Address::new(host, port), now_ms);
                }
            }
        }
    }

    /// A message of another Sentinel:
    /// `ip,port,runid,current_epoch,name,primary_ip,primary_port,config_epoch`. True: the primary is another now.
    pub fn on_hello(&mut self, name: &str, text: &str, now_ms: i64) -> bool {
        let words: Vec<&str> = text.split(',').collect();
        let &[ip, port, id, _, of, primary_ip, primary_port, epoch] = words.as_slice() else {
            return false;
        };
        let (Ok(port), Ok(primary_port), Ok(epoch)) =
            (port.parse(), primary_port.parse(), epoch.parse::<u64>())
        else {
            return false;
        };
        if of != name {
            return false;
        }
        self.add_other(id, Address::new(ip, port), now_ms);
        let is_newer = epoch > self.epoch;
        self.epoch = self.epoch.max(epoch);
        is_newer && self.switch(Address::new(primary_ip, primary_port), now_ms)
    }

    /// The others have made this the primary. The former one stays known, as a replica.
    fn switch(&mut self, primary: Address, now_ms: i64) -> bool {
        let is_other = primary != self.primary;
        if is_other {
            if self.servers.len() >= INSTANCES_MAX && !self.servers.contains_key(&primary) {
                // The primary has its place in any case. The others are found out again.
                self.servers.clear();
            }
            self.add_server(primary.clone(), now_ms);
            self.primary = primary;
            self.servers.values_mut().for_each(|server| server.asked_ms = 0);
        }
        is_other
    }

    /// What clients are told. `down_after_ms`: a server that is silent for longer is down.
    pub fn group(&self, name: &str, down_after_ms: u64, now_ms: i64) -> Group {
        let health = |heard_ms: i64| {
            if now_ms - heard_ms > down_after_ms as i64 { Health::Suspected } else { Health::Online }
        };
        let instance = |at: &Address, server: &Server| Instance {
            id: server.run_id.clone(),
            ip: at.host.clone(),
            port: at.port,
            health: health(server.heard_ms),
            heard_ms: server.heard_ms,
            offset: server.offset,
            is_link_up: server.is_link_up,
            priority: server.priority,
        };
        let other = |(id, other): (&String, &Other)| Instance {
            id: id.clone(),
            ip: other.at.host.clone(),
            port: other.at.port,
            health: health(other.heard_ms),
            heard_ms: other.heard_ms,
            offset: 0,
            is_link_up: true,
            priority: 100,
        };
        let sentinels: Vec<Instance> = self.others.iter().map(other).collect();
        let usable = sentinels.iter().filter(|s| s.health == Health::Online).count();
        let is_replica = |(at, server): &(&Address, &Server)| **at != self.primary && server.is_announced;
        Group {
            name: name.into(),
            primary: instance(&self.primary, &self.servers[&self.primary]),
            replicas: self
                .servers
                .iter()
                .filter(is_replica)
                .map(|(at, server)| instance(at, server))
                .collect(),
            epoch: self.epoch,
            is_followed: true,
            watchers: Arc::new(Watchers {
                voters: [sentinels.len(), usable],
                can_fail_over: usable >= self.quorum && usable > sentinels.len() / 2,
                quorum: self.quorum,
                down_after_ms,
                sentinels,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRIMARY: &str = "# Server\r\nrun_id:aa\r\n# Replication\r\nrole:master\r\nconnected_slaves:1\r\n\
        slave0:ip=10.0.0.2,port=6380,state=online,offset=14,lag=1\r\nmaster_repl_offset:20\r\n";
    const REPLICA: &str = "run_id:bb\r\nrole:slave\r\nmaster_link_status:up\r\nslave_repl_offset:14\r\n\
        slave_priority:7\r\nreplica_announced:1\r\nmaster_repl_offset:14\r\n";

    fn followed() -> Followed {
        let (at, mut followed) =
            (Address::new("10.0.0.1", 6379), Followed::new(Address::new("10.0.0.1", 6379), 2, 0));
        followed.on_info(&at, PRIMARY, 0);
        followed.on_info(&Address::new("10.0.0.2", 6380), REPLICA, 0);
        followed
    }
    fn hello(epoch: u64, primary: &str) -> String {
        format!("10.0.0.9,26379,cc,{epoch},shop,{primary},{epoch}")
    }

    #[test]
    fn a_primary_names_its_replicas() {
        let group = followed().group("shop", 1000, 500);
        let [replica] = &group.replicas[..] else { panic!("{group:?}") };
        assert_eq!((&*replica.id, &*replica.ip, replica.port), ("bb", "10.0.0.2", 6380));
        assert_eq!((replica.offset, replica.priority, replica.is_link_up), (14, 7, true));
        assert_eq!((&*group.primary.id, group.primary.offset), ("aa", 20));
    }

    #[test]
    fn a_replica_may_have_an_address_of_ipv6() {
        let mut followed = followed();
        let at = followed.primary.clone();
        followed.on_info(&at, "role:master\r\nslave0:ip=fd00::2,port=6380,state=online\r\n", 0);
        assert!(followed.servers().any(|at| *at == Address::new("fd00::2", 6380)));
    }

    #[test]
    fn only_a_higher_epoch_moves_the_address() {
        let mut followed = followed();
        followed.on_hello("shop", &hello(0, "10.0.0.2,6380"), 1);
        followed.on_hello("other", &hello(9, "10.0.0.2,6380"), 1);
        followed.on_hello("shop", "10.0.0.9,26379,cc,1,shop,10.0.0.2", 1);
        assert_eq!((followed.epoch, followed.primary.port), (0, 6379));
        followed.on_hello("shop", &hello(3, "10.0.0.2,6380"), 1);
        followed.on_hello("shop", &hello(2, "10.0.0.1,6379"), 1);
        let group = followed.group("shop", 1000, 500);
        assert_eq!((group.epoch, group.primary.port, group.replicas[0].port), (3, 6380, 6379));
        assert_eq!(group.watchers.sentinels[0].id, "cc");
    }

    #[test]
    fn there_is_always_room_for_the_primary() {
        let mut followed = followed();
        (1..1000).for_each(|port| followed.add_server(Address::new("10.0.0.3", port), 0));
        assert_eq!(followed.servers().count(), INSTANCES_MAX);
        assert!(followed.on_hello("shop", &hello(1, "10.0.0.4,6379"), 0));
        assert_eq!(followed.group("shop", 1000, 0).primary.ip, "10.0.0.4");
    }

    #[test]
    fn who_is_silent_is_down_and_asked_more_often() {
        let mut followed = followed();
        let at = followed.primary.clone();
        followed.on_pong(&at, 5000);
        assert!(followed.is_info_due(&at, 10_000), "nobody has asked yet");
        followed.on_pong(&at, 10_500);
        assert!(!followed.is_info_due(&at, 11_500), "all is well");
        assert!(followed.is_info_due(&at, 13_000), "silent for two seconds");
        assert_eq!(followed.group("shop", 1000, 11_600).primary.health, Health::Suspected);
        assert_eq!(followed.group("shop", 1000, 11_400).primary.health, Health::Online);
    }

    #[test]
    fn a_sentinel_that_was_started_anew_is_known_once() {
        let mut followed = followed();
        followed.add_other("x", Address::new("10.0.0.9", 26379), 0);
        followed.add_other("y", Address::new("10.0.0.9", 26379), 0);
        assert_eq!(followed.others().map(|(id, _)| &**id).collect::<Vec<_>>(), ["y"]);
        followed.reset(0);
        assert_eq!((followed.others().count(), followed.servers().count()), (0, 1));
    }
}
