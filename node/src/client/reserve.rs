//! `priority-subnets` and `maxclients-reserved`: connections that are kept for operators when applications have taken all others.

use ipnet::IpNet;
use std::net::IpAddr;

/// As Valkey says it.
const INVALID: &str = "Invalid IP address or CIDR subnet in priority-subnets";

#[derive(Default)]
pub(crate) struct Reserve {
    subnets: Vec<IpNet>,
    connections: usize,
}

impl Reserve {
    /// `subnets`: addresses and ranges, with spaces or commas between them.
    pub fn new(subnets: &str, connections: usize) -> Result<Reserve, &'static str> {
        let parse = |word: &str| {
            word.parse().or_else(|_| word.parse::<IpAddr>().map(IpNet::from)).map_err(|_| INVALID)
        };
        let words = subnets.split([' ', ',']).filter(|word| !word.is_empty());
        Ok(Reserve { subnets: words.map(parse).collect::<Result<_, _>>()?, connections })
    }

    pub fn has_priority(&self, address: IpAddr) -> bool {
        self.subnets.iter().any(|subnet| subnet.contains(&address.to_canonical()))
    }

    /// How many connections clients without priority may have.
    pub fn left_of(&self, maxclients: usize) -> usize {
        if self.subnets.is_empty() { maxclients } else { maxclients.saturating_sub(self.connections) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_ranges_of_both_families_have_priority() {
        let reserve = Reserve::new("10.1.0.0/16, 192.0.2.7 fd00::/8", 3).unwrap();
        let addresses = ["10.1.9.9", "::ffff:10.1.0.1", "192.0.2.7", "fd12::1", "10.2.0.1", "192.0.2.8"];
        assert_eq!(
            addresses.map(|text| reserve.has_priority(text.parse().unwrap())),
            [true, true, true, true, false, false]
        );
        assert_eq!([10, 2].map(|max| reserve.left_of(max)), [7, 0]);
        assert_eq!(Reserve::new("", 3).unwrap().left_of(10), 10);
        assert!(["10.0.0.0/33", "host"].iter().all(|text| Reserve::new(text, 0).is_err()));
    }
}
