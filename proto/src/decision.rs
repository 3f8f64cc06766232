//! What shards tell each other of a transaction over several shards, and what follows from it. The rules are X1 to X7 of
//! `docs/protocol.md`.

/// What the primary of a shard knows of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Known {
    /// A connection works on it.
    Open,
    Prepared,
    Committed,
    Nothing,
}

/// What becomes of a prepared part whose router is gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Fate {
    Run,
    Drop,
}

impl Known {
    /// The reply to CLUSTER HOP OUTCOME.
    pub fn word(self) -> &'static str {
        match self {
            Known::Open => "OPEN",
            Known::Prepared => "PREPARED",
            Known::Committed => "COMMITTED",
            Known::Nothing => "NONE",
        }
    }

    pub fn of_word(word: &str) -> Option<Known> {
        [Known::Open, Known::Prepared, Known::Committed, Known::Nothing]
            .into_iter()
            .find(|known| known.word() == word)
    }

    /// X6, by what the deciding shard knows. `None`: ask again later.
    pub fn fate_of_part(self) -> Option<Fate> {
        match self {
            Known::Committed => Some(Fate::Run),
            Known::Nothing => Some(Fate::Drop),
            Known::Open | Known::Prepared => None,
        }
    }

    /// X7: whether the shard that knows this may still ask for the decision.
    pub fn needs_decision(self) -> bool {
        self != Known::Nothing
    }
}
