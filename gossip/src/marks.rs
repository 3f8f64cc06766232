//! Rare branches bear a mark; a batch of simulated runs must have hit every one.

macro_rules! marks {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Mark { $($(#[$doc])* $name),* }
        impl Mark {
            pub const ALL: &'static [Mark] = &[$(Mark::$name),*];
        }
    };
}

marks! {
    /// A candidate was ignored because a leader was heard lately.
    A9Sticky,
    /// A leader heard no majority and stepped down.
    A9StepDown,
    /// A leader left its place to one who may reach a member that it does not.
    A13GaveWay,
    /// A new leader repeated a value that it found accepted.
    A3Repeat,
    /// Phase 1 again after a change of voters.
    A6NewBallot,
    /// A version was decided for the sake of a dangling vote alone.
    A10Noop,
    /// A vote was withheld because a promise still ran.
    W2Wait,
    /// A lease was refused because another configuration was accepted.
    W4Refuse,
    /// A grant of another configuration was not counted.
    W5OtherCfg,
    /// A promise was void because a higher boot was heard.
    W10Void,
    /// A release of another term was ignored.
    W11Late,
    /// A promise was not renewed because its holder did not hear of it.
    W16Unheard,
    /// A condemned primary's lease was not renewed.
    W9Condemned,
    /// A lease was refused to a process whose term is another's.
    NotPrimary,
    /// A failover found no member that may be promoted.
    NoCandidate,
    /// A shard was promoted outside its in-sync set.
    Lossy,
    /// A shard that had lost all its replicas was to get one from another.
    ReplicaMigration,
    /// A node that is ill was to rest.
    V3Rests,
    /// A replica was asked to take its primary's role.
    V3StandIn,
    /// A primary that refuses writes lost its role against its will.
    V4Replaced,
    /// A node that had rested came back.
    V8Returned,
    /// A spare was sent to a shard that lacks a copy.
    V9Spare,
    FullTopology,
    PlannedFailover,
    Failover,
    VotersChanged,
    /// A packet for another node was dropped.
    H2Misdelivered,
    /// A process at another address was accepted for a member.
    H4Moved,
    /// A twin has stopped taking part.
    H6Halted,
    /// A node has learned that its folder is an older one.
    H7Outdated,
    /// A node has left a cluster without slots.
    G2Left,
    /// A cluster was to form.
    G3Formed,
    /// A node was to take another's place, or to lose its own.
    G5Mended,
    /// A shard was to be added.
    G6Grown,
    /// A new shard was to get slots.
    G7Filled,
}

/// How often each mark was passed.
#[derive(Clone, Debug)]
pub struct Marks([u32; Mark::ALL.len()]);

impl Default for Marks {
    fn default() -> Self {
        Marks([0; Mark::ALL.len()])
    }
}

impl Marks {
    pub fn hit(&mut self, mark: Mark) {
        self.0[mark as usize] = self.0[mark as usize].saturating_add(1);
    }
    pub fn count(&self, mark: Mark) -> u32 {
        self.0[mark as usize]
    }
    pub fn add(&mut self, other: &Marks) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, n)| *sum = sum.saturating_add(n));
    }
}
