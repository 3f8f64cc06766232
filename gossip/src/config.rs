//! What the operator decides, and the times that follow from it (chapter 7 of the protocol).

use crate::care::Heal;
use crate::topology::{Address, Topology};
use crate::wire::envelope::Shape;
use proto::{NodeId, StoreId};
use std::sync::Arc;
use std::time::Duration;

/// Where acknowledged bytes live; decides whether a restart ends the data generation (D7).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DataClass {
    Memory,
    Fsync,
}

#[derive(Clone, Debug)]
pub struct Config {
    /// Name of a node that has no record yet; drawn from the seed when absent.
    pub id: Option<NodeId>,
    /// Store of a node that has no record yet; drawn from the seed when absent.
    pub store: Option<StoreId>,
    pub address: Address,
    /// `cluster-node-timeout`. Default 15 s.
    pub node_timeout: Duration,
    /// Lease in percent of the wait. Default 60; above 96 a drift of 2 % makes two primaries (W13).
    pub lease_percent: u32,
    pub data_class: DataClass,
    pub no_failover: bool,
    /// Longest time for which a copy may have gone without its primary and still be promoted (D19). `None`: any.
    pub validity: Option<Duration>,
    /// Replicas that a shard keeps before it lends one to a shard that has lost all of its own. `None`: it lends none.
    pub migration_barrier: Option<usize>,
    /// Has no effect. A shard whose whole in-sync set is gone always promotes its best copy once all members have answered.
    pub promote_best_of_all: bool,
    /// What is done about nodes that are ill.
    pub heal: Heal,
    /// Primaries are spread over the zones again after failovers (P4).
    pub has_role_balance: bool,
    /// A replica that would stand in its primary's zone is refused where there is another one (P3).
    pub is_placement_strict: bool,
    /// Voters may be in several regions although one has enough nodes (P6).
    pub is_across_regions: bool,
    /// Holds no data until a shard lacks a copy (V9).
    pub is_spare: bool,
    /// Who joins by its own MEET decides nothing until a member agrees (A14).
    pub has_guests: bool,
    /// What tells a node of the cluster from a stranger (A14): hashes of passwords.
    pub passwords: Vec<Vec<u8>>,
    /// What a node with `cluster-seeds` asks for (G3); `None`: it has no seeds.
    pub shape: Option<Shape>,
    /// First topology of a node that has no record; a chain of its own when absent.
    pub initial: Option<Arc<Topology>>,
    /// Puts a known bug back. For the simulator's tests of itself; never set in a node.
    pub mutation: Option<Mutation>,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            id: None,
            store: None,
            address: Address::default(),
            node_timeout: Duration::from_secs(15),
            lease_percent: 60,
            data_class: DataClass::Memory,
            no_failover: false,
            validity: None,
            migration_barrier: None,
            promote_best_of_all: false,
            heal: Heal::default(),
            has_role_balance: false,
            is_placement_strict: false,
            is_across_regions: false,
            is_spare: false,
            has_guests: false,
            passwords: Vec::new(),
            shape: None,
            initial: None,
            mutation: None,
        }
    }
}

/// How this node keeps its data. A leader takes it to hold for all.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct DataPolicy {
    /// It writes neither snapshots nor an append-only file (G8).
    pub is_cache: bool,
    /// `min-in-sync`
    pub min_in_sync: usize,
}

/// A rule taken out, named by its number. Test only: the simulator asserts that it notices each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutation {
    /// Accepts and promises below the promised ballot.
    A1,
    /// Votes are not made durable.
    A2,
    /// A new leader forgets what its promises told it.
    A3,
    /// One vote short of a majority decides.
    A4,
    /// A lease runs from the receipt of the grant.
    W1Receipt,
    /// A primary serves without a lease.
    W1NoLease,
    /// A voter replaces a primary that it has promised a lease.
    W2,
    /// No grace period after a restart or a change of voters.
    W3,
    /// A voter goes on granting after it accepted the grantee's replacement.
    W4,
    /// A grant counts whatever configuration it was given under.
    W5,
    /// A release is honoured whatever term it names.
    W11,
    /// A primary counts its lease by its own time-out, whatever was promised.
    W14,
    /// Voters promise for longer than others know.
    W15,
    /// Promises are renewed for who does not hear of them.
    W16,
    /// Any member may be promoted in a strict shard.
    D6,
    /// The leader shrinks the in-sync set to those that answered.
    D8,
    /// A member may be promoted before it has finished a sync.
    D18,
    /// A copy stands however old it is.
    D19,
    /// A failover does not wait for silent members.
    D20,
    /// A replica may leave though its primary does not answer.
    D21,
    /// A node takes over a shard although it was restarted since it had everything.
    D22,
    /// A move is committed although its two shards have other primaries by now.
    S3,
    /// Slots are taken from a lost shard while its term goes on.
    S9,
    /// A primary that cannot hand over its role loses it although it takes writes.
    V4,
    /// Care acts again and again, whatever goes on.
    V5,
    /// A role is given to a copy that is ill itself.
    V6,
    /// Care acts however many nodes are ill.
    V7,
    /// Packets go only to the address that was decided.
    H1,
    /// A packet counts for whoever gets it.
    H2,
    /// Nobody passes on where it has heard a member.
    H3,
    /// A process at another address is accepted at once.
    H4,
    /// A process at another address ends the lease of the one before.
    H5,
    /// A twin goes on trying.
    H6,
    /// A node with an older folder goes on as it is.
    H7,
    /// A node is ready as soon as it runs.
    H8,
    /// Empty nodes pass over a cluster at their seeds.
    G1,
    /// A cluster forms although a seed has not answered.
    G3,
    /// No new node takes the place of a lost one.
    G5,
    /// No shard is added.
    G6,
}

impl Mutation {
    pub const ALL: &'static [Mutation] = &[
        Mutation::A1,
        Mutation::A2,
        Mutation::A3,
        Mutation::A4,
        Mutation::W1Receipt,
        Mutation::W1NoLease,
        Mutation::W2,
        Mutation::W3,
        Mutation::W4,
        Mutation::W5,
        Mutation::W11,
        Mutation::W14,
        Mutation::W15,
        Mutation::W16,
        Mutation::D6,
        Mutation::D8,
        Mutation::D18,
        Mutation::D19,
        Mutation::D20,
        Mutation::D21,
        Mutation::D22,
        Mutation::S3,
        Mutation::V4,
        Mutation::V5,
        Mutation::V6,
        Mutation::V7,
        Mutation::H1,
        Mutation::H2,
        Mutation::H3,
        Mutation::H4,
        Mutation::H5,
        Mutation::H6,
        Mutation::H7,
        Mutation::H8,
        Mutation::G1,
        Mutation::G3,
        Mutation::G5,
        Mutation::G6,
    ];
}

/// All derived from node-timeout T.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// How long a voter's promise runs, from receipt: E = T.
    pub wait: Duration,
    /// How long a grant serves a primary, from sending: L < E.
    pub lease: Duration,
    pub lease_period: Duration,
    pub leader_period: Duration,
    /// Least silence of the leader before a voter stands; at most twice this.
    pub election: Duration,
    pub probe_period: Duration,
    pub probe_timeout: Duration,
    pub suspicion: Duration,
    /// Longest wait for positions before a failover is decided on those that came.
    pub position_window: Duration,
    pub upkeep_period: Duration,
    /// Silence after which a voter is replaced.
    pub voter_dead: Duration,
    /// Time without any replica after which a shard gets one from another.
    pub orphaned: Duration,
    pub request_retry: Duration,
    pub request_deadline: Duration,
    /// Least time between two copies of the topology to one node.
    pub resend: Duration,
    /// How often a node that is ill says so.
    pub vitals_period: Duration,
    /// V5: between two acts of care.
    pub care_pause: Duration,
    /// V5: after a failover, or a change of the leader.
    pub care_settle: Duration,
    /// V8: how long a node that rested must be well before it comes back, the first time.
    pub trial: Duration,
    /// After so long a spare takes the place of a copy (V9), and zones are balanced (P4).
    pub long_well: Duration,
}

impl Times {
    /// Panics when the lease is not shorter than the wait at the drift the protocol allows.
    pub fn of(config: &Config) -> Times {
        let t = config.node_timeout;
        let (ms, is_short) = (Duration::from_millis, t <= Duration::from_secs(1));
        let wait = t;
        let lease = t * config.lease_percent / 100;
        // W13: L(1+rho) < E(1-rho) for the drift of 2 % that the protocol was checked with.
        assert!(lease * 102 < wait * 98, "lease {lease:?} too long for a wait of {wait:?}");
        Times {
            wait,
            lease,
            lease_period: (t / 10).clamp(ms(50), ms(1000)).min(lease / 3),
            leader_period: if is_short { t / 10 } else { ms(200) },
            election: if is_short { t * 4 / 10 } else { ms(1000) },
            probe_period: (t / 10).clamp(ms(50), ms(1000)),
            probe_timeout: (t / 20).clamp(ms(20), ms(300)),
            suspicion: t / 3,
            position_window: if is_short { t / 10 } else { ms(200) },
            upkeep_period: ms(1000).min(t),
            voter_dead: Duration::from_secs(60).max(t * 2),
            // Redis: 5 s.
            orphaned: (t / 3).min(Duration::from_secs(5)),
            request_retry: if is_short { t / 5 } else { ms(400) },
            request_deadline: (t * 2).max(ms(5000)),
            resend: ms(20),
            // With the default time-out: 5 s, 30 s, 1 min, 1 min, 10 min. A cluster that decides faster heals faster.
            vitals_period: (t / 3).min(ms(5000)),
            care_pause: t * 2,
            care_settle: t * 4,
            trial: t * 4,
            long_well: t * 40,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(ms: u64) -> Times {
        Times::of(&Config { node_timeout: Duration::from_millis(ms), ..Config::default() })
    }

    #[test]
    fn times_as_the_table_has_them() {
        let (long, short) = (times(15_000), times(1_000));
        assert_eq!(long.lease, Duration::from_secs(9));
        assert_eq!(short.lease, Duration::from_millis(600));
        assert_eq!(long.lease_period, Duration::from_secs(1));
        assert_eq!(short.lease_period, Duration::from_millis(100));
        assert_eq!(long.leader_period, Duration::from_millis(200));
        assert_eq!(short.leader_period, Duration::from_millis(100));
    }

    #[test]
    #[should_panic(expected = "too long")]
    fn w13_a_lease_as_long_as_the_wait_is_refused() {
        Times::of(&Config { lease_percent: 97, ..Config::default() });
    }
}
