//! The other nodes, which are asked as a client asks them, with the login of the page's user: each judges by itself what that
//! user may see.
//!
//! A connection is kept for as long as a page asks.

use super::access::Login;
use crate::config::NodeSettings;
use crate::env::Env;
use crate::peer::pool::{self, Links, Request};
use crate::peer::{LinkEnd, Target};
use crate::shared::Shared;
use crate::shared::connect::connect;
use proto::resp::{Value, encode_command};
use std::sync::Arc;
use std::time::Duration;

/// A node that takes longer is left out.
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// Connections that are kept. Choice: a cluster of 100 nodes with a few users.
const KEPT_MAX: usize = 500;
/// An answer may not be longer. The largest are about a hundred KiB.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// `port` and `tls_port`: 0 if there is none. The login goes over TLS if nodes use it for the bus or for replication.
pub fn target(settings: &NodeSettings, host: &str, port: u16, tls_port: u16) -> Target {
    let wants_tls = settings.is_cluster_tls || settings.is_replication_tls;
    let is_tls = if wants_tls { tls_port != 0 } else { port == 0 };
    Target::new(host, if is_tls { tls_port } else { port }, is_tls)
}

/// Connections that wait for the next question.
pub struct Peers(Arc<Links>);

impl Default for Peers {
    fn default() -> Peers {
        Peers(Arc::new(Links::new(KEPT_MAX, REPLY_BYTES_MAX)))
    }
}

impl Peers {
    /// The reply to a command. `Err`: why there is none, for people.
    pub async fn ask<E: Env>(
        &self,
        shared: &Shared<E>,
        target: Target,
        login: Login,
        words: &[String],
    ) -> Result<Value, String> {
        let target =
            Target { login: login.map_or(Vec::new(), |(name, password)| vec![name, password]), ..target };
        let mut commands = Vec::new();
        encode_command(&["HELLO", "3"], &mut commands);
        encode_command(words, &mut commands);
        let request = Request { db: 0, commands: Arc::new(commands), count: 2, timeout: ANSWER_TIME };
        let (key, connect) =
            ((&target).into(), connect(shared, "", &target.host, target.port, target.is_tls));
        let answer = tokio::time::timeout(ANSWER_TIME, pool::ask(&self.0, &key, request, connect)).await;
        let answer =
            answer.map_or(Err(LinkEnd::TimedOut), |answer| answer.end.map_or(Ok(answer.replies), Err));
        match answer.map(<[Value; 2]>::try_from) {
            Ok(Ok([Value::Error(text), _] | [_, Value::Error(text)])) | Err(LinkEnd::Refused(text)) => {
                Err(text)
            }
            Ok(Ok([_, reply])) => Ok(reply),
            Ok(Err(_)) => unreachable!("an answer without an error has all replies"),
            Err(LinkEnd::TimedOut) => Err("It did not answer within a second.".into()),
            Err(end) => Err(format!("It does not answer: {end}.")),
        }
    }
}
