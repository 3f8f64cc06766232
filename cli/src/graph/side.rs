//! The source or the target of an import, and one graph there.

use super::cells::{Cell, unexpected};
use crate::client::{Address, Login, is_passing};
use crate::cluster::copy::servers::{Key, Servers, Trouble, ask, demand};
use crate::cluster::{AdminError, Result};
use proto::resp::Value;
use std::collections::BTreeSet;
use std::time::Duration;

pub struct Side {
    pub servers: Servers,
    timeout_ms: u64,
}

/// For one query. Choice: enough to build a vector index of millions.
const TIMEOUT_MS: u64 = 6 * 3_600_000;

impl Side {
    pub fn connect(name: &'static str, address: &Address, login: &Login) -> Result<Side> {
        let mut servers = Servers::connect(name, address, &Login { is_resp3: false, ..login.clone() })?;
        let limit = servers.insist(|servers| {
            servers.with(&servers.owner(b"").clone(), |client| {
                ask(client, &["GRAPH.CONFIG", "GET", "TIMEOUT_MAX"])
            })
        })?;
        let timeout_ms = match limit.as_list() {
            Some(&[_, Value::Int(limit @ 1..)]) => TIMEOUT_MS.min(limit as u64),
            _ => TIMEOUT_MS,
        };
        Ok(Side { servers, timeout_ms })
    }

    /// Of the graphs at all primaries.
    pub fn names(&mut self) -> Result<BTreeSet<Key>> {
        self.servers.insist(|servers| {
            let mut names = BTreeSet::new();
            for address in servers.addresses() {
                let listed = servers.with(&address, |client| demand(client, &["GRAPH.LIST"]))?;
                for name in listed.as_list().ok_or_else(unexpected)? {
                    names.insert(name.as_bytes().ok_or_else(unexpected)?.to_vec());
                }
            }
            Ok(names)
        })
    }

    pub fn graph<'a>(&'a mut self, key: &'a [u8]) -> Graph<'a> {
        Graph { side: self, key }
    }
}

pub struct Graph<'a> {
    pub side: &'a mut Side,
    pub key: &'a [u8],
}

impl Graph<'_> {
    /// Sends the words of `command`, the key and `more`. Follows the key to other nodes. A broken connection is an error: a write may
    /// have been carried out, and must not be repeated.
    pub fn call(&mut self, command: &str, more: &[&[u8]]) -> Result<Value> {
        let words: Vec<_> =
            command.split(' ').map(str::as_bytes).chain([self.key]).chain(more.iter().copied()).collect();
        self.side.servers.insist(|servers| {
            let address = servers.owner(self.key).clone();
            let reply = servers.with(&address, |client| {
                let patience = Duration::from_millis(TIMEOUT_MS);
                client.call_within(&words, patience).map_err(|error| Trouble::Lasting(error.into()))
            })?;
            match reply {
                Value::Error(text) if is_passing(&text) => {
                    Err(Trouble::Passing(format!("{address}: {text}")))
                }
                Value::Error(text) => {
                    Err(AdminError::Refused(format!("{command} at {address}: {text}")).into())
                }
                reply => Ok(reply),
            }
        })
    }

    /// The one value that a query returns. Rows are collected into a list, because a server may cut rows off without a word.
    pub fn read(&mut self, text: &str) -> Result<Cell> {
        self.query("GRAPH.RO_QUERY", text)?.ok_or_else(unexpected)
    }

    pub fn write(&mut self, text: &str) -> Result<Option<Cell>> {
        self.query("GRAPH.QUERY", text)
    }

    fn query(&mut self, command: &str, text: &str) -> Result<Option<Cell>> {
        let timeout = self.side.timeout_ms.to_string();
        let reply = self.call(command, &[text, "--compact", "TIMEOUT", &timeout].map(str::as_bytes))?;
        let rows = match reply.as_list() {
            Some([.., Value::Error(text)]) => return Err(AdminError::Refused(format!("{command}: {text}"))),
            Some([_, Value::Array(rows), _]) => rows,
            _ => return Ok(None),
        };
        let cell = rows.first().and_then(|row| row.as_list()?.first()).ok_or_else(unexpected)?;
        let unknown = || AdminError::Refused("A string is not UTF-8, or a value has an unknown type".into());
        Cell::read(cell).map(Some).ok_or_else(unknown)
    }
}
