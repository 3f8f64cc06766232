//! `region set`: CONFIG SET at all nodes of all regions.

use super::others::Others;
use super::primaries::Primaries;
use super::status::Status;
use crate::client::{Address, Client};
use crate::cluster::nodes::{call, connect, describe, field, text};
use crate::cluster::output::Output;
use crate::cluster::{AdminError, Result};

pub fn run(own: Primaries, others: &Others, directive: &str, value: &str, out: &Output) -> Result<()> {
    let status = Status::of_all(&own)?;
    if status.state == "copy" {
        return Err(AdminError::Refused(format!(
            "This is a copy of region {}. Nothing was set",
            status.name
        )));
    }
    let mut regions = others.load(&status, &own.login)?;
    regions.insert(0, (status.name, Ok(own)));
    let mut nodes = Vec::new();
    for (name, primaries) in regions {
        let clients = primaries.and_then(|primaries| connect_all(&name, &primaries));
        let unasked = |error: AdminError| {
            AdminError::Refused(format!(
                "Nothing was set, since region {name} cannot be asked: {}",
                error.reason()
            ))
        };
        nodes.extend(clients.map_err(unasked)?.into_iter().map(|client| (name.clone(), client)));
    }
    if directive.eq_ignore_ascii_case("region-home") {
        put_new_homes_first(&mut nodes, value);
    }
    let count = nodes.len();
    for (done, (_, client)) in nodes.iter_mut().enumerate() {
        call(client, &["CONFIG", "SET", directive, value]).map_err(|error| {
            AdminError::Refused(format!("{done} of {count} nodes have the new value: {}", error.reason()))
        })?;
    }
    out.set("nodes", count);
    out.done(format!("{count} nodes have the new value. Put it into their configuration files too."));
    Ok(())
}

/// A new home has writes wait until the former one has the value too. In the other order its own clients' writes would be refused there.
fn put_new_homes_first(nodes: &mut [(String, Client)], value: &str) {
    // Without the right to CONFIG GET all homes count as new.
    let reply = call(&mut nodes[0].1, &["CONFIG", "GET", "region-home"]).ok();
    let former = reply.as_ref().and_then(|reply| reply.as_list()?.get(1)?.as_text()).unwrap_or_default();
    let [former, next] = [former, value].map(|value| Vec::from_iter(value.split_whitespace()));
    let is_new = |pair: &&[&str; 2]| !former.as_chunks::<2>().0.iter().any(|known| known == *pair);
    let homes = Vec::from_iter(next.as_chunks::<2>().0.iter().filter(is_new).map(|pair| pair[1]));
    nodes.sort_by_key(|(region, _)| !homes.contains(&region.as_str()));
}

/// To all nodes of a cluster, or to a single server and its replicas.
fn connect_all(name: &str, primaries: &Primaries) -> Result<Vec<Client>> {
    let (found, mut first) = (Status::of_all(primaries)?.name, primaries.any()?);
    if found != name {
        return Err(AdminError::Refused(format!("region {found} answers at its address")));
    }
    let addresses: Vec<Address> = match primaries.all[0].id.is_empty() {
        true => replicas(&text(&mut first, &["INFO", "replication"])?).chain([first.address]).collect(),
        false => describe(&mut first)?.into_iter().map(|node| node.address).collect(),
    };
    addresses.iter().map(|address| connect(address, &primaries.login)).collect()
}

fn replicas(info: &str) -> impl Iterator<Item = Address> {
    (0..).map_while(|number| field(info, &format!("slave{number}"))).filter_map(|line| {
        let part = |name: &str| line.split(',').find_map(|part| part.strip_prefix(name));
        Some(Address { host: part("ip=")?.into(), port: part("port=")?.parse().ok()? })
    })
}
