//! Connections to other nodes, over TLS if it is configured.

use super::Shared;
use crate::env::Env;
use std::io;
use std::net::IpAddr;

/// Opens a connection to another node; over TLS if `is_tls`, which must be configured then. `own`: the address to come
/// from; empty: `bind-source-addr`.
pub async fn connect<E: Env>(
    shared: &Shared<E>,
    own: &str,
    host: &str,
    port: u16,
    is_tls: bool,
) -> io::Result<E::Stream> {
    let own = match own {
        "" => source_for(shared.config().get("bind-source-addr"), host).to_string(),
        own => own.to_string(),
    };
    let stream = shared.env.connect_from(&own, host, port).await?;
    if !is_tls {
        return Ok(stream);
    }
    let tls = shared.tls.load_full().ok_or_else(|| io::Error::other("TLS is not configured"))?;
    shared.env.secure_connected(stream, &tls.connector, host).await
}

/// The configured address, unless it is of another family than the host's. A node also reaches itself by loopback, where
/// `protected-mode` would refuse another source.
fn source_for<'a>(configured: &'a str, host: &str) -> &'a str {
    match (configured.parse::<IpAddr>(), host.parse::<IpAddr>()) {
        (Ok(own), Ok(to)) if own.is_ipv4() != to.is_ipv4() || to.is_loopback() && !own.is_loopback() => "",
        _ => configured,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_source_address_is_used_where_it_can_be() {
        let sources =
            ["10.0.0.2", "name", "127.0.0.1", "fd00::1"].map(|host| super::source_for("10.0.0.1", host));
        assert_eq!(sources, ["10.0.0.1", "10.0.0.1", "", ""]);
    }
}
