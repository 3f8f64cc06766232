//! Makes regions of local clusters, and delays the links between them. A region is given as the ports of its nodes.

use super::launcher::{Launcher, text};
use super::plan::REGIONS;
use super::relay::Relay;
use proto::resp::Value;
use std::time::Duration;

/// By region: a relay before each of its nodes. There are none without a lag.
pub struct Delays(Vec<Vec<Relay>>);

impl Delays {
    pub fn start(regions: &[&[u16]], lag: Duration) -> std::io::Result<Delays> {
        let relays = |ports: &&[u16]| ports.iter().map(|port| Relay::start(*port, lag)).collect();
        regions.iter().filter(|_| !lag.is_zero()).map(relays).collect::<Result<_, _>>().map(Delays)
    }

    /// The options with which the node of this port reaches other regions through their relays.
    pub fn options(&self, port: u16) -> Vec<String> {
        let others = self.0.iter().filter(|region| region.iter().all(|relay| relay.target != port));
        let pair = |relay: &Relay| format!("127.0.0.1:{}=127.0.0.1:{}", relay.target, relay.port);
        let pairs: Vec<String> = others.flatten().map(pair).collect();
        if pairs.is_empty() { Vec::new() } else { vec!["--region-address-map".into(), pairs.join(" ")] }
    }
}

/// The first cluster creates a region, and the others join it. One that is a region from an earlier start stays as it is. A single
/// cluster becomes no region.
pub fn unite(launcher: &Launcher, regions: &[&[u16]]) -> Result<(), String> {
    let [first, _, ..] = regions else { return Ok(()) };
    let first_port = first[0].to_string();
    for (ports, name) in regions.iter().zip(REGIONS) {
        let command: &[&str] = match ports == first {
            true => &["REGION", "CREATE", name],
            false => &["REGION", "JOIN", name, "127.0.0.1", &first_port],
        };
        enter(launcher, ports, command)?;
        for port in *ports {
            launcher.poll(&format!("region {name} to be filled"), || {
                Ok(state(launcher, *port)?.is_some_and(|state| state != "filling"))
            })?;
        }
    }
    Ok(())
}

/// Gives a primary the command until its cluster is a region.
fn enter(launcher: &Launcher, ports: &[u16], command: &[&str]) -> Result<(), String> {
    let mut last = String::new();
    let entered = launcher.poll(&format!("`{}`", command.join(" ")), || {
        for port in ports {
            if state(launcher, *port)?.is_some() {
                return Ok(true);
            }
            if !text(&launcher.call(*port, &["INFO", "replication"])?).contains("role:master") {
                continue;
            }
            return match launcher.call(*port, command)? {
                // Waiting does not help against that.
                Value::Error(error) if error.contains("joins empty") => Err(format!("node {port}: {error}")),
                Value::Error(error) => {
                    last = format!(": {error}");
                    Ok(false)
                }
                _ => Ok(true),
            };
        }
        Ok(false)
    });
    entered.map_err(|error| error + &last)
}

/// `None`: the node belongs to no region.
fn state(launcher: &Launcher, port: u16) -> Result<Option<String>, String> {
    let status = launcher.call(port, &["REGION", "STATUS"])?;
    let mut fields = status.as_list().unwrap_or_default().as_chunks::<2>().0.iter();
    Ok(fields.find(|field| field[0].as_text() == Some("state")).map(|field| text(&field[1])))
}
