//! Errors that say that a command has not run, by their code. Each caller chooses after which of them it tries again.

/// Why a server has not run a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// MOVED or ASK: another node has the key.
    Redirect,
    /// The node loads its data, has lost its primary or its cluster, or moves the slot.
    TryLater,
    /// The node is a replica.
    ReadOnly,
    /// A script holds the node, or too few replicas would have the write.
    Held,
    /// The connection has not logged in.
    NoLogin,
}

impl Refusal {
    /// `text`: an error without its `-`. `None`: it is the command's own error.
    pub fn of(text: &[u8]) -> Option<Refusal> {
        match text.split(|byte| matches!(byte, b' ' | b'\r')).next()? {
            b"MOVED" | b"ASK" => Some(Refusal::Redirect),
            b"TRYAGAIN" | b"CLUSTERDOWN" | b"LOADING" | b"MASTERDOWN" => Some(Refusal::TryLater),
            b"READONLY" => Some(Refusal::ReadOnly),
            b"BUSY" | b"NOREPLICAS" => Some(Refusal::Held),
            b"NOAUTH" => Some(Refusal::NoLogin),
            _ => None,
        }
    }

    /// As [`Refusal::of`], for any reply as it stands on the wire.
    #[inline]
    pub fn of_reply(reply: &[u8]) -> Option<Refusal> {
        Refusal::of(reply.strip_prefix(b"-")?)
    }

    /// Whether the cluster is changing, so that the owner of the slot will run the command.
    pub fn is_of_cluster(self) -> bool {
        matches!(self, Refusal::Redirect | Refusal::TryLater)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_code_counts() {
        assert_eq!(Refusal::of_reply(b"-MOVED 5 host:7000\r\n"), Some(Refusal::Redirect));
        assert_eq!(Refusal::of_reply(b"-LOADING\r\n"), Some(Refusal::TryLater));
        for reply in ["-BUSYKEY exists\r\n", "-ERR MOVED 5\r\n", "+MOVED 5\r\n", "-\r\n", ""] {
            assert_eq!(Refusal::of_reply(reply.as_bytes()), None, "{reply}");
        }
    }
}
