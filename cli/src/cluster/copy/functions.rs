//! Function libraries of a source into a cluster, where every primary has all of them.

use super::LeftOut;
use super::servers::{Servers, ask, demand, unexpected};
use crate::cluster::Result;
use proto::resp::Value;

/// What FUNCTION DUMP gives, of each server that has libraries.
#[derive(Default)]
pub struct Functions(Vec<Vec<u8>>);

impl Functions {
    /// Adds those of all primaries: the nodes of a Redis Cluster need not have the same.
    pub fn read(&mut self, from: &mut Servers, left_out: &mut LeftOut) -> Result<()> {
        from.insist(|from| {
            for address in from.addresses() {
                let dump = from.with(&address, |client| match ask(client, &["FUNCTION", "LIST"])? {
                    list if list.as_list().is_some_and(|list| !list.is_empty()) => {
                        ask(client, &["FUNCTION", "DUMP"])
                    }
                    Value::Error(text) => Ok(Value::Error(text)),
                    _ => Ok(Value::Null),
                })?;
                match dump {
                    Value::Bulk(dump) if !self.0.contains(&dump) => self.0.push(dump),
                    Value::Bulk(_) | Value::Null => {}
                    // Older than Redis 7.
                    Value::Error(text) if text.contains("unknown command") => {}
                    Value::Error(text) => left_out.add("functions", format!("{address} says: {text}")),
                    _ => return Err(unexpected(&address).into()),
                }
            }
            Ok(())
        })
    }

    pub fn write(&self, to: &mut Servers) -> Result<()> {
        to.insist(|to| {
            for address in to.addresses() {
                for dump in &self.0 {
                    let words = [&b"FUNCTION"[..], b"RESTORE", dump, b"REPLACE"];
                    to.with(&address, |client| demand(client, &words))?;
                }
            }
            Ok(())
        })
    }

    /// As [`Functions::write`], where libraries that are there stay as they are.
    pub fn add(&self, to: &mut Servers, left_out: &mut LeftOut) -> Result<()> {
        to.insist(|to| {
            for (address, dump) in
                to.addresses().iter().flat_map(|address| self.0.iter().map(move |dump| (address, dump)))
            {
                if let Value::Error(text) =
                    to.with(address, |client| ask(client, &[&b"FUNCTION"[..], b"RESTORE", dump, b"APPEND"]))?
                {
                    left_out.add("functions", format!("The existing ones are kept: {text}"));
                }
            }
            Ok(())
        })
    }
}
