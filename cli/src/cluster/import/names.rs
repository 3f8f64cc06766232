//! The names in the certificates of a source cluster that lists its nodes by IP address.

use crate::client::{Address, Login};
use crate::cluster::Result;
use crate::cluster::nodes::{connect, parse_line};
use std::net::SocketAddr;

/// A login that asks each node which fails TLS under its address for the name that it announces, or for that of `from`.
pub fn with_node_names(from: &Address, mut login: Login) -> Result<Login> {
    if login.tls.is_none() {
        return Ok(login);
    }
    // A server that is no cluster answers with an error, and so lists nothing.
    let listed = connect(from, &login)?.call(&["CLUSTER", "NODES"])?;
    for line in listed.as_text().unwrap_or_default().lines() {
        let Some(node) = parse_line(line, from).filter(|node| !node.is_failed()) else { continue };
        let Ok(ip) = node.address.host.parse() else { continue };
        let announced = line.split(' ').nth(1).and_then(|address| address.split(',').nth(1));
        let names = [&node.address.host[..], announced.unwrap_or_default(), &from.host];
        let named = |name| {
            let tls =
                login.tls.clone().map(|tls| tls.with_name_at(SocketAddr::new(ip, node.address.port), name));
            Login { tls, ..login.clone() }
        };
        let works =
            |login: &Login| connect(&node.address, login).is_ok_and(|mut node| node.call(&["PING"]).is_ok());
        login = names.into_iter().filter(|name| !name.is_empty()).map(named).find(works).unwrap_or(login);
    }
    Ok(login)
}
