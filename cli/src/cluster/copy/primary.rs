//! What a primary says of itself in INFO and CLUSTER NODES.

use super::servers::{Attempt, Trouble, demand, unexpected};
use super::slots::Slots;
use crate::client::{Address, Client};
use crate::cluster::nodes::{describe, field};
use jiff::Timestamp;
use proto::Slot;
use std::collections::BTreeMap;

/// The keys of one database, as INFO counts them: with those that have expired and are not deleted yet.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Database {
    pub keys: u64,
    /// Keys that expire.
    pub expiring: u64,
}

pub struct Primary {
    pub address: Address,
    /// Empty for a single server.
    id: String,
    pub run_id: String,
    /// The history of its writes, and the one that this goes on from.
    replids: [String; 2],
    /// The primary of a single server that is a replica.
    pub follows: Option<Address>,
    pub is_shoal: bool,
    pub slots: Slots,
    /// Slots that come to it key by key.
    pub arriving: Slots,
    pub databases: BTreeMap<u32, Database>,
    pub evicted: u64,
    /// Calls of SWAPDB, which no message of CLIENT TRACKING tells of.
    swaps: Option<String>,
    /// Its clock when it was asked.
    pub now_ms: i64,
}

impl Primary {
    pub fn alone(client: &mut Client) -> Attempt<Primary> {
        let mut primary = Primary { slots: Slots::ALL, ..Primary::ask(client)? };
        let stats = demand(client, &["INFO", "commandstats"])?;
        let swaps = field(stats.as_text().unwrap_or_default(), "cmdstat_swapdb");
        primary.swaps = swaps.and_then(|line| line.split(',').next()).map(String::from);
        Ok(primary)
    }

    /// `None`: it is no primary any more, or another node has its address.
    pub fn of_cluster(client: &mut Client, id: &str) -> Attempt<Option<Primary>> {
        let primary = Primary::ask(client)?;
        let own = describe(client)?.into_iter().find(|node| node.is("myself"));
        let own = own.ok_or_else(|| unexpected(&client.address))?;
        let arriving = own
            .open_slots
            .iter()
            .filter_map(|text| Slot::new(text.strip_prefix('[')?.split_once("-<-")?.0.parse().ok()?));
        let (slots, arriving) = (Slots::of(&own.slots), arriving.collect());
        Ok((own.is_primary() && own.id == id).then_some(Primary { id: own.id, slots, arriving, ..primary }))
    }

    fn ask(client: &mut Client) -> Attempt<Primary> {
        let info = demand(client, &["INFO"])?;
        let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default());
        if field(&info, "loading") == Some("1") {
            return Err(Trouble::Passing(format!("{} is loading its data", client.address)));
        }
        Ok(Primary::parse(&client.address, &info))
    }

    fn parse(address: &Address, info: &str) -> Primary {
        let text = |name: &str| field(info, name).unwrap_or_default().to_string();
        let follows =
            text("master_port").parse().ok().map(|port| Address { host: text("master_host"), port });
        let now_us = text("server_time_usec").parse().unwrap_or_else(|_| Timestamp::now().as_microsecond());
        Primary {
            address: address.clone(),
            id: String::new(),
            run_id: text("run_id"),
            replids: [text("master_replid"), text("master_replid2")],
            follows,
            is_shoal: field(info, "shoal_version").is_some(),
            slots: Slots::NONE,
            arriving: Slots::NONE,
            databases: info.lines().filter_map(database).collect(),
            evicted: text("evicted_keys").parse().unwrap_or(0),
            swaps: None,
            now_ms: now_us / 1000,
        }
    }

    /// The slots of which it may have keys that count.
    pub fn held(&self) -> Slots {
        &self.slots | &self.arriving
    }

    pub fn database(&self, db: u32) -> Database {
        self.databases.get(&db).copied().unwrap_or_default()
    }

    /// Whether `now` is the same process, and its keys have changed only by commands that name them.
    pub fn is_same(&self, now: &Primary) -> bool {
        // A primary takes another replid when it makes or frees its backlog. Only a promotion leaves a second one.
        let was_promoted = self.replids[0] != now.replids[0] && now.replids[1].bytes().any(|b| b != b'0');
        (&self.address, &self.run_id, &self.swaps) == (&now.address, &now.run_id, &now.swaps) && !was_promoted
    }

    /// Whether it is a new process in the place of `before` that does not go on from its writes.
    pub fn has_forgotten(&self, before: &Primary) -> bool {
        self.id == before.id
            && self.run_id != before.run_id
            && !(&self.slots & &before.slots).is_empty()
            && !self.replids.contains(&before.replids[0])
    }
}

/// Reads a line such as `db0:keys=5,expires=1,avg_ttl=0`.
fn database(line: &str) -> Option<(u32, Database)> {
    let (number, counts) = line.trim().strip_prefix("db")?.split_once(':')?;
    let count = |what: &str| counts.split(',').find_map(|part| part.strip_prefix(what)?.parse().ok());
    Some((number.parse().ok()?, Database { keys: count("keys=")?, expiring: count("expires=")? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(info: &str) -> Primary {
        Primary { slots: Slots::ALL, ..Primary::parse(&Address { host: "h".into(), port: 1 }, info) }
    }

    #[test]
    fn databases_are_counted_apart() {
        let primary =
            parse("# Keyspace\r\ndb0:keys=5,expires=1,avg_ttl=0\r\ndb3:keys=7,expires=0,avg_ttl=0\r\n");
        assert_eq!(primary.database(0), Database { keys: 5, expiring: 1 });
        assert_eq!(primary.database(3), Database { keys: 7, expiring: 0 });
        assert_eq!((primary.database(1), primary.databases.len()), (Database::default(), 2));
    }

    #[test]
    fn a_new_backlog_is_no_new_history() {
        let before = parse("run_id:a\r\nmaster_replid:x\r\nmaster_replid2:000\r\n");
        assert!(before.is_same(&parse("run_id:a\r\nmaster_replid:y\r\nmaster_replid2:000\r\n")));
        assert!(!before.is_same(&parse("run_id:a\r\nmaster_replid:y\r\nmaster_replid2:z\r\n")));
    }

    #[test]
    fn a_promoted_replica_goes_on_from_its_primary_and_a_new_process_does_not() {
        let before = parse("run_id:a\r\nmaster_replid:x\r\nmaster_replid2:0\r\n");
        assert!(!parse("run_id:b\r\nmaster_replid:y\r\nmaster_replid2:x\r\n").has_forgotten(&before));
        assert!(parse("run_id:b\r\nmaster_replid:y\r\nmaster_replid2:0\r\n").has_forgotten(&before));
    }
}
