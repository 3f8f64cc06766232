//! `cluster failover`: a replica becomes the primary of its shard.

use super::nodes::{Node, call, connect, describe, text};
use super::{Output, Result, wait};
use crate::client::{Address, Login};
use std::time::Duration;

pub fn run(address: &Address, force: bool, takeover: bool, login: &Login, out: &Output) -> Result<()> {
    let mut client = connect(address, login)?;
    let mut words = vec!["CLUSTER", "FAILOVER"];
    if force {
        words.push("FORCE");
    }
    if takeover {
        words.push("TAKEOVER");
    }
    let nodes = describe(&mut client)?;
    let own = nodes.iter().find(|n| n.is("myself"));
    let old = own.and_then(|own| nodes.iter().find(|n| Some(&n.id) == own.primary.as_ref()));
    let fields = [
        ("action", "make-primary".into()),
        ("node", address.into()),
        ("instead_of", old.map(|n| n.address.to_string()).into()),
        ("slots", old.map(Node::slots_text).into()),
        ("failover", words.get(2).map_or("planned".into(), |word| word.to_lowercase()).into()),
    ];
    out.step(&fields, "");
    out.begin()?;
    let mut role = text(&mut client, &["INFO", "replication"])?;
    let has_link = |role: &str| role.contains("master_link_status:up");
    // After a restore of most voters, a takeover leaves the shard to its most complete copy.
    let may_follow = takeover && !has_link(&role);
    call(&mut client, &words)?;
    // A forced one happens when the primary's lease is over.
    wait("the replica to become primary", Duration::from_secs(60), || {
        role = text(&mut client, &["INFO", "replication"])?;
        Ok(role.contains("role:master") || may_follow && has_link(&role))
    })?;
    let outcome = if has_link(&role) {
        "follows a primary with a copy that is at least as complete"
    } else {
        "is primary"
    };
    out.done(format!("{address} {outcome}."));
    Ok(())
}
