//! CLUSTER DIGEST at one node, and whether it is worth asking again when that fails.

use crate::client::{Client, ClientError, Login, is_passing};
use crate::cluster::nodes::{Node, field};
use proto::resp::{Value, encode_command};
use std::time::Duration;

/// Why a node was not compared.
pub enum Trouble {
    /// It may be over in a moment: a restart, a sync, a failover.
    Passing(String),
    Lasting(String),
}

pub type Result<T> = std::result::Result<T, Trouble>;

impl From<ClientError> for Trouble {
    fn from(error: ClientError) -> Trouble {
        match error {
            ClientError::Connect(..) | ClientError::Broken(..) => Trouble::Passing(error.to_string()),
            _ => Trouble::Lasting(error.to_string()),
        }
    }
}

/// A connection to a node that has shown its id, and has digests.
pub struct Peer<'n> {
    pub node: &'n Node,
    /// That of its digests.
    pub version: Value,
    client: Client,
}

/// How far a node is in the replication stream.
pub struct Position {
    pub replid: String,
    pub offset: u64,
    pub is_link_up: bool,
}

impl<'n> Peer<'n> {
    pub fn connect(node: &'n Node, login: &Login, patience: Duration) -> Result<Peer<'n>> {
        let client = Client::connect_within(&node.address, login, patience)?;
        let mut peer = Peer { node, version: Value::Null, client };
        // A single server has no id.
        if !node.id.is_empty() && peer.call(&[b"CLUSTER", b"MYID"])?.as_text() != Some(&node.id) {
            return Err(Trouble::Lasting(format!("another node answers at {}", node.address)));
        }
        peer.version = peer.digest(&[b"VERSION"])?;
        Ok(peer)
    }

    pub fn call(&mut self, args: &[&[u8]]) -> Result<Value> {
        match self.client.call(args)? {
            Value::Error(text) => Err(self.refused(&text)),
            value => Ok(value),
        }
    }

    /// Sends all commands before it reads their replies. They must be few enough for the buffers of a socket.
    pub fn call_all<const N: usize>(&mut self, commands: &[[&str; N]]) -> Result<Vec<Value>> {
        let mut request = Vec::new();
        commands.iter().for_each(|command| encode_command(command, &mut request));
        self.client.send_encoded(&request)?;
        let mut reply = || match self.client.receive()? {
            Value::Error(text) => Err(self.refused(&text)),
            value => Ok(value),
        };
        commands.iter().map(|_| reply()).collect()
    }

    /// CLUSTER DIGEST with these arguments.
    pub fn digest(&mut self, args: &[&[u8]]) -> Result<Value> {
        self.call(&command(args))
    }

    /// As [`Peer::digest`] for one key. The inner `Err`: why the key is to be asked for again.
    pub fn digest_of_key(&mut self, args: &[&[u8]]) -> Result<std::result::Result<Value, String>> {
        match self.client.call(&command(args))? {
            Value::Error(text) if text.starts_with("TRYAGAIN") => {
                Ok(Err(format!("{}: {text}", self.node.address)))
            }
            Value::Error(text) => Err(self.refused(&text)),
            value => Ok(Ok(value)),
        }
    }

    /// Calls `each` for all rows of a form of CLUSTER DIGEST that ends with a cursor.
    pub fn each_row(
        &mut self,
        args: &[&[u8]],
        mut each: impl FnMut(&[Value]) -> Option<Result<()>>,
    ) -> Result<()> {
        let mut cursor = b"0".to_vec();
        loop {
            let reply = self.digest(&[args, &[&cursor]].concat())?;
            let Some([Value::Bulk(next), Value::Array(rows)]) = reply.as_list() else {
                return Err(self.nonsense());
            };
            for row in rows {
                row.as_list().and_then(&mut each).ok_or_else(|| self.nonsense())??;
            }
            if next == b"0" {
                return Ok(());
            }
            cursor.clone_from(next);
        }
    }

    /// The names of its indexes, in order.
    pub fn indexes(&mut self) -> Result<Vec<Vec<u8>>> {
        let reply = self.digest(&[b"INDEXES"])?;
        let names = reply
            .as_list()
            .and_then(|names| names.iter().map(|name| Some(name.as_bytes()?.to_vec())).collect());
        let mut names: Vec<Vec<u8>> = names.ok_or_else(|| self.nonsense())?;
        names.sort();
        Ok(names)
    }

    pub fn position(&mut self) -> Result<Position> {
        let reply = self.call(&[b"INFO", b"replication"])?;
        let parse = |info| {
            Some(Position {
                replid: field(info, "master_replid")?.into(),
                offset: field(info, "master_repl_offset")?.parse().ok()?,
                is_link_up: field(info, "master_link_status") == Some("up"),
            })
        };
        reply.as_text().and_then(parse).ok_or_else(|| self.nonsense())
    }

    pub fn nonsense(&self) -> Trouble {
        Trouble::Lasting(format!("{} gave a reply of no known form", self.node.address))
    }

    fn refused(&self, error: &str) -> Trouble {
        let address = &self.node.address;
        match error {
            _ if is_passing(error) => Trouble::Passing(format!("{address}: {error}")),
            _ if error.starts_with("ERR unknown subcommand") => {
                Trouble::Lasting(format!("{address} is of a release without CLUSTER DIGEST"))
            }
            _ => Trouble::Lasting(format!("{address}: {error}")),
        }
    }
}

fn command<'a>(args: &[&'a [u8]]) -> Vec<&'a [u8]> {
    [&[&b"CLUSTER"[..], b"DIGEST"], args].concat()
}
