//! Finds the other regions from one of them.

use super::primaries::Primaries;
use super::status::Status;
use crate::client::{Address, Login};
use crate::cluster::{AdminError, Result, address};

#[derive(clap::Args)]
pub struct Others {
    /// Where this machine reaches a node of another region, if not at the address that the regions use. Can be given several times.
    #[arg(long, value_name = "NAME=HOST:PORT", value_parser = named_address)]
    region: Vec<(String, Address)>,
}

fn named_address(text: &str) -> std::result::Result<(String, Address), String> {
    let (name, node) = text.split_once('=').ok_or_else(|| format!("{text} is no name=host:port"))?;
    Ok((name.into(), address(node)?))
}

impl Others {
    /// The name and the primaries of each region that this status knows.
    pub fn load(&self, status: &Status, login: &Login) -> Result<Vec<(String, Result<Primaries>)>> {
        if let Some((name, _)) =
            self.region.iter().find(|(name, _)| status.links.iter().all(|l| l.name != *name))
        {
            return Err(AdminError::Usage(format!("No other region has the name {name}")));
        }
        let all = status.links.iter().map(|link| {
            let given = self.region.iter().find(|(name, _)| *name == link.name).map(|(_, node)| node.clone());
            let node = given.map_or_else(|| address(&link.address).map_err(AdminError::Refused), Ok);
            (link.name.clone(), node.and_then(|node| Primaries::load(&node, login)))
        });
        Ok(all.collect())
    }
}
