//! Opens connections to other servers.

use super::connection::{Connection, LinkEnd};
use super::target::Target;
use crate::env::Env;
use crate::shared::Shared;
use std::time::Duration;

/// A connection that has not logged in yet. `silence`: the longest wait, for the connection and for each read and write.
pub async fn connect<E: Env>(
    shared: &Shared<E>,
    target: &Target,
    silence: Duration,
) -> Result<Connection<E::Stream>, LinkEnd> {
    let stream =
        crate::shared::connect::connect(shared, &target.from, &target.host, target.port, target.is_tls);
    let stream = tokio::time::timeout(silence, stream).await.map_err(|_| LinkEnd::TimedOut)?;
    Ok(Connection::new(stream.map_err(LinkEnd::Io)?, silence))
}

/// As [`connect`], logged in. `Err(Refused)`: the server's answer to AUTH.
pub async fn open<E: Env>(
    shared: &Shared<E>,
    target: &Target,
    silence: Duration,
) -> Result<Connection<E::Stream>, LinkEnd> {
    let mut connection = connect(shared, target, silence).await?;
    connection.log_in(&target.login).await?;
    Ok(connection)
}
