//! `cluster del-node`: a node without slots leaves.

use super::nodes::{Nodes, call, check_id, shards_by_seeds};
use super::{AdminError, Output, Result};
use crate::client::{Address, Login};

/// A single word is the id. It must be no address: who forgets the id would remove the node that was only to be asked.
pub fn node_and_id(first: Option<String>, id: Option<String>) -> Result<(Option<Address>, String)> {
    match (first, id) {
        (Some(node), Some(id)) => Ok((Some(super::address(&node).map_err(AdminError::Usage)?), id)),
        (Some(id), None) if Address::parse(&id).is_none() => Ok((None, id)),
        _ => Err(AdminError::Usage("The id of the node to remove is missing".into())),
    }
}

pub fn run(address: &Address, id: &str, login: &Login, out: &Output) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    let gone = nodes.named(id)?.clone();
    if gone.slot_count() > 0 && gone.is_failed() {
        return Err(AdminError::Refused(format!(
            "{} does not answer and owns {} slots. If it is lost for good: shoal-cli cluster fix {address}",
            gone.address,
            gone.slot_count()
        )));
    }
    if gone.slot_count() > 0 {
        return Err(AdminError::Refused(format!(
            "{} owns {} slots; move them first: shoal-cli cluster reshard",
            gone.address,
            gone.slot_count()
        )));
    }
    let other = nodes.all.iter().find(|n| n.id != gone.id && !n.is_failed());
    let other = other.ok_or_else(|| AdminError::Refused("it is the last node".into()))?;
    let fields = [
        ("action", "remove".into()),
        ("node", (&gone.address).into()),
        ("id", gone.id.as_str().into()),
        ("role", gone.role().into()),
    ];
    out.step(&fields, "");
    out.begin()?;
    let mut client = nodes.connect(other)?;
    call(&mut client, &["CLUSTER", "FORGET", &gone.id])?;
    // The node itself starts over, if it is there to be told.
    let reset = nodes.connect(&gone).and_then(|mut client| {
        check_id(&mut client, &gone.id)?;
        let has_seeds = shards_by_seeds(&mut client, out)?.is_some();
        if has_seeds {
            // It would join again at once, and take slots back.
            call(&mut client, &["CONFIG", "SET", "cluster-seeds", ""])?;
        }
        call(&mut client, &["CLUSTER", "RESET", "SOFT"]).map(|_| has_seeds)
    });
    match reset {
        Ok(true) => out.done(format!(
            "{} has left and was reset. It stays out until it is started again with cluster-seeds.",
            gone.address
        )),
        Ok(false) => out.done(format!("{} has left and was reset.", gone.address)),
        Err(error) => {
            out.done(format!("{} has left; it could not be reset: {}", gone.address, error.reason()))
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_alone_removes_nobody() {
        assert!(node_and_id(Some("h:1".into()), None).is_err());
        assert_eq!(node_and_id(Some("ab".into()), None).unwrap(), (None, "ab".into()));
    }
}
