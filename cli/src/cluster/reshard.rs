//! `cluster reshard`: slots from some primaries to another, in atomic moves.

use super::moves::{self, Move};
use super::nodes::Node;
use super::{AdminError, Output, Result};
use crate::client::{Address, Login};
use proto::{Slot, SlotRange};

pub struct Plan {
    pub from: String,
    pub to: String,
    pub slots: usize,
    pub yes: bool,
}

pub fn run(address: &Address, plan: &Plan, login: &Login, out: &Output) -> Result<()> {
    let nodes = moves::settled(address, login, out)?;
    let target = nodes.named(&plan.to)?.clone();
    if !target.is_primary() {
        return Err(AdminError::Usage(format!("{} is a replica; slots go to primaries", target.address)));
    }
    let sources: Vec<&Node> = match plan.from.as_str() {
        "all" => nodes.primaries().filter(|n| n.id != target.id && !n.slots.is_empty()).collect(),
        ids => ids.split(',').map(|id| nodes.named(id)).collect::<Result<_>>()?,
    };
    if sources.iter().any(|source| source.id == target.id) {
        return Err(AdminError::Usage(format!(
            "{} is both source and target: nothing would move",
            target.address
        )));
    }
    if let Some(dead) = sources.iter().copied().chain([&target]).find(|n| n.is_failed()) {
        return Err(AdminError::Refused(format!(
            "{} does not answer. If it is lost for good: shoal-cli cluster fix {address}",
            dead.address
        )));
    }
    let parts = share(&sources, plan.slots)?;
    let moves: Vec<Move> = parts.into_iter().map(|(from, slots)| Move { from, to: &target, slots }).collect();
    moves::announce(&moves, out);
    out.accept("Do you want to proceed with the proposed reshard plan?", plan.yes)?;
    let moved = moves::carry_out(&nodes, &moves, out)?;
    out.set("slots", moved);
    out.done(format!("{moved} slots moved to {}.", target.address));
    Ok(())
}

/// Slots of each source, in proportion to what it has.
fn share<'a>(sources: &[&'a Node], count: usize) -> Result<Vec<(&'a Node, Vec<SlotRange>)>> {
    let total: usize = sources.iter().map(|n| n.slot_count()).sum();
    if count == 0 || count > total {
        return Err(AdminError::Usage(format!(
            "{count} slots cannot be taken from primaries that own {total}"
        )));
    }
    let (mut left, mut left_total) = (count, total);
    let mut parts = Vec::new();
    for node in sources {
        let own = node.slot_count();
        let take = (left * own).div_ceil(left_total.max(1)).min(left).min(own);
        left_total -= own;
        left -= take;
        if take > 0 {
            let slots: Vec<Slot> = node.slots.iter().flat_map(|r| r.iter()).take(take).collect();
            parts.push((*node, SlotRange::compact(slots)));
        }
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::super::nodes::parse_line;
    use super::*;

    fn node(id: &str, slots: &str) -> Node {
        let asked = Address { host: "h".into(), port: 1 };
        parse_line(&format!("{id} h:1@2 master - 0 0 1 connected {slots}"), &asked).unwrap()
    }

    #[test]
    fn every_source_gives_its_share() {
        let (a, b) = (node("a", "0-99"), node("b", "100-399"));
        let parts = share(&[&a, &b], 100).unwrap();
        let counts: Vec<usize> =
            parts.iter().map(|(_, r)| r.iter().map(|r| r.iter().count()).sum()).collect();
        assert_eq!(counts, [25, 75]);
        assert_eq!(share(&[&a, &b], 400).unwrap().len(), 2);
        assert!(share(&[&a, &b], 401).is_err());
        assert!(share(&[&a], 0).is_err());
    }
}
