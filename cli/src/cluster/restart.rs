//! `cluster restart`: one node after the other ends and comes back. A primary hands its role to a replica first, and gets it
//! back afterwards, so clients only see redirects.
//!
//! Invariant: no node ends while another one is away, or while `cluster check` finds a problem.

use super::nodes::{Node, Nodes, check_id, connect, field, ranges_text, setting, text};
use super::whole;
use super::{AdminError, Output, Result, wait};
use crate::client::{Address, Client, ClientError, Login, is_late};
use jiff::Timestamp;
use proto::resp::Value;
use std::cell::RefCell;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub struct Plan {
    pub yes: bool,
    /// For each step: a node ends, comes back, has caught up.
    pub timeout: Duration,
    /// For `sh`, when a node has ended.
    pub start: Option<String>,
    /// Nodes that have started since are left out.
    pub since: Option<Timestamp>,
}

/// Nodes that have just changed something agree after a moment.
const SETTLED: Duration = Duration::from_secs(3);
/// After this time without a sign of a node the user is told that it may be for him to start it.
const QUIET: Duration = Duration::from_secs(5);
/// Between two attempts to end a node that cannot end yet, because it writes its first append-only file.
const REFUSED: Duration = Duration::from_millis(500);

struct Restart<'a> {
    login: &'a Login,
    plan: &'a Plan,
    out: &'a Output,
    /// As the user has named it.
    entry: &'a Address,
    /// As they were described last. A node may come back at another address.
    known: RefCell<Vec<Node>>,
    /// `--since` for whoever has to go on with this.
    since: Timestamp,
}

pub fn run(address: &Address, plan: &Plan, login: &Login, out: &Output) -> Result<()> {
    let since = plan.since.unwrap_or_else(Timestamp::now);
    let (mut nodes, mut problems) = (Nodes::load(address, login)?, Vec::new());
    let is_whole = wait("", SETTLED, || {
        nodes = Nodes::load(address, login)?;
        problems = whole::lacks(&nodes);
        Ok(problems.is_empty())
    });
    if is_whole.is_err() {
        problems.iter().for_each(|p| out.warn(p));
        return Err(AdminError::Refused("Nothing was restarted: the cluster must be healthy first".into()));
    }
    let mut turn: Vec<&Node> = Vec::new();
    for node in &nodes.all {
        if plan.since.is_none_or(|since| !has_started_since(node, since, login).unwrap_or(false)) {
            turn.push(node);
        }
    }
    turn.sort_by_key(|node| !node.slots.is_empty());
    announce(&nodes, &turn, plan, out)?;
    if turn.is_empty() {
        out.done("All nodes have started since then.");
        return Ok(());
    }
    out.accept("Restart these nodes, one after the other?", plan.yes)?;
    let restart = Restart { login, plan, out, entry: address, known: RefCell::new(nodes.all.clone()), since };
    for node in &turn {
        restart.node(&node.id).map_err(|error| restart.how_to_go_on(node, error))?;
    }
    out.done(format!("{} nodes have restarted. Each has the role that it had.", turn.len()));
    Ok(())
}

fn has_started_since(node: &Node, since: Timestamp, login: &Login) -> Result<bool> {
    let info = text(&mut connect(&node.address, login)?, &["INFO", "server"])?;
    let uptime_s: i64 = field(&info, "uptime_in_seconds").and_then(|s| s.parse().ok()).unwrap_or(i64::MAX);
    Ok(Timestamp::now().as_second().saturating_sub(uptime_s) >= since.as_second())
}

/// What will happen, and what clients would notice of it.
fn announce(nodes: &Nodes, turn: &[&Node], plan: &Plan, out: &Output) -> Result<()> {
    for node in turn {
        let replicas = nodes.replicas_of(&node.id).count();
        let primary = node.primary.as_deref().map(|id| nodes.find(id)).transpose()?;
        let text = match primary {
            _ if !node.slots.is_empty() => format!("Primary {}: slots {}", node.address, node.slots_text()),
            Some(primary) => format!("Replica {} of {}", node.address, primary.address),
            None => format!("Primary {} without slots", node.address),
        };
        let heir = nodes.replicas_of(&node.id).next().filter(|_| !node.slots.is_empty());
        let fields = [
            ("action", "restart".into()),
            ("node", (&node.address).into()),
            ("role", node.role().into()),
            ("slots", ranges_text(&node.slots).into()),
            ("served_by", heir.map(|heir| heir.address.to_string()).into()),
        ];
        out.step(&fields, text);
        if node.slots.is_empty() {
            continue;
        }
        if replicas == 0 {
            out.warn(format!("{} has no replica: nobody serves its slots while it restarts.", node.address));
        } else if replicas < copies_needed(nodes, node)? {
            out.warn(format!(
                "Clients of {} get NOREPLICAS for writes while one of its nodes restarts.",
                node.address
            ));
        }
    }
    if plan.start.is_none() && !turn.is_empty() {
        out.say(
            "Each node is stopped with SHUTDOWN. Its service manager must start it again (systemd does with Restart=always), or \
             the command of --start, or you.",
        );
    }
    Ok(())
}

/// Copies without which a primary refuses writes, itself included.
fn copies_needed(nodes: &Nodes, node: &Node) -> Result<usize> {
    let mut client = nodes.connect(node)?;
    let mut number = |name| -> Result<usize> { Ok(setting(&mut client, name)?.parse().unwrap_or(0)) };
    let (in_sync, replicas) = (number("min-in-sync")?, number("min-replicas-to-write")?);
    let is_async = setting(&mut client, "durability")? == "async";
    Ok((replicas + 1).max(if is_async { 1 } else { in_sync }))
}

impl Restart<'_> {
    /// The cluster as the first member that answers describes it.
    fn nodes(&self) -> Result<Nodes> {
        let known = self.known.borrow().clone();
        let is_member = |node: &Node| node.is("myself") && known.iter().any(|member| member.id == node.id);
        let mut last = AdminError::Timeout("a node that answers".into());
        for address in known.iter().map(|node| &node.address).chain([self.entry]) {
            match Nodes::load(address, self.login) {
                Ok(nodes) if nodes.all.iter().any(is_member) => {
                    let mut all = nodes.all.clone();
                    // It is asked first next time: an address that has gone takes long to fail.
                    all.sort_by_key(|node| !node.is("myself"));
                    self.known.replace(all);
                    return Ok(nodes);
                }
                Ok(_) => last = AdminError::Refused(format!("{address} is no node of this cluster any more")),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Connects to a node where the cluster lists it now.
    fn connect(&self, id: &str) -> Result<Client> {
        let mut client = connect(&self.nodes()?.find(id)?.address, self.login)?;
        check_id(&mut client, id)?;
        Ok(client)
    }

    /// Restarts a node, in the role that it has now.
    fn node(&self, id: &str) -> Result<()> {
        let nodes = self.nodes()?;
        let node = nodes.find(id)?;
        let begun = Instant::now();
        let heir = nodes.replicas_of(id).next().filter(|_| !node.slots.is_empty());
        if let Some(heir) = heir {
            self.promote(heir)?;
        }
        // Nobody else has the data of a primary without replicas, and it may have no files yet.
        let is_alone = heir.is_none() && !node.slots.is_empty();
        let run_id = self.end(node, if is_alone { &["SHUTDOWN", "SAVE"] } else { &["SHUTDOWN"] })?;
        self.known.borrow_mut().sort_by_key(|other| other.id == id);
        if let Some(command) = &self.plan.start {
            start(command, &node.address)?;
        }
        self.wait_for_return(node, &run_id)?;
        self.wait_until_whole()?;
        let meanwhile = match heir {
            Some(heir) => {
                self.promote(node)?;
                format!("; {} served meanwhile", heir.address)
            }
            None => String::new(),
        };
        let seconds = begun.elapsed().as_secs_f64();
        let address = self.address_of(node);
        let moved = if address == node.address { String::new() } else { format!(" at {address}") };
        let fields =
            [("node", (&node.address).into()), ("now_at", (&address).into()), ("seconds", seconds.into())];
        self.out.item(
            "restarted",
            &fields,
            format!("{} has restarted{moved} in {seconds:.1} s{meanwhile}", node.address),
        );
        Ok(())
    }

    /// A planned failover to this replica. It is repeated while the primary finds that the replica is not ready.
    fn promote(&self, replica: &Node) -> Result<()> {
        let mut refusal = String::new();
        self.wait(&mut refusal, |refusal| {
            let mut client = self.connect(&replica.id)?;
            if text(&mut client, &["INFO", "replication"])?.contains("role:master") {
                return Ok(true);
            }
            if backup_state(&mut client)? == "starting" && self.backup_state_of_primary(replica)? == "ok" {
                *refusal = format!("{} cannot go on with the backup yet", replica.address);
            } else if let Value::Error(text) = client.call(&["CLUSTER", "FAILOVER"])? {
                *refusal = format!("{} does not take over: {text}", replica.address);
            }
            Ok(false)
        })?;
        self.wait_until_whole()
    }

    fn backup_state_of_primary(&self, replica: &Node) -> Result<String> {
        let nodes = self.nodes()?;
        let is_primary = |node: &&Node| nodes.replicas_of(&node.id).any(|own| own.id == replica.id);
        match nodes.all.iter().find(is_primary) {
            Some(primary) => backup_state(&mut self.connect(&primary.id)?),
            None => Ok(String::new()),
        }
    }

    /// Ends a node, to the last of its process. Returns the run id that it had.
    fn end(&self, node: &Node, words: &[&str]) -> Result<String> {
        let deadline = Instant::now() + self.plan.timeout;
        let mut client = self.connect(&node.id)?;
        let run_id = run_id(&text(&mut client, &["INFO", "server"])?);
        // It may write all of its data first.
        client.set_timeout(Some(self.plan.timeout));
        loop {
            match client.call(words) {
                Err(ClientError::Broken(_, error)) if is_late(&error) => {
                    return Err(AdminError::Refused(format!("{} does not shut down", node.address)));
                }
                Err(ClientError::Broken(..)) => break,
                Err(error) => return Err(error.into()),
                Ok(Value::Error(text)) if text.starts_with("NOPERM") || Instant::now() > deadline => {
                    return Err(AdminError::Refused(format!("{} does not shut down: {text}", node.address)));
                }
                Ok(_) => std::thread::sleep(REFUSED),
            }
        }
        self.wait(&mut format!("{} does not shut down", node.address), |_| {
            Ok(match connect(&node.address, self.login) {
                Err(AdminError::Client(ClientError::Connect(..))) => true,
                Err(_) => false,
                Ok(mut client) => is_other(&mut client, &run_id),
            })
        })?;
        Ok(run_id)
    }

    fn wait_for_return(&self, node: &Node, run_id: &str) -> Result<()> {
        let since = Instant::now();
        let mut is_told = self.plan.start.is_some();
        let late = format!("{} has not come back within {} s", node.address, self.plan.timeout.as_secs());
        self.wait(&mut late.clone(), |reason| {
            if !is_told && since.elapsed() > QUIET {
                self.out.notice(format!(
                    "{} has stopped. Start it again if its service manager does not.",
                    node.address
                ));
                is_told = true;
            }
            let mut client = connect(&self.address_of(node), self.login)?;
            is_told = true;
            let persistence = text(&mut client, &["INFO", "persistence"])?;
            let is_loading = field(&persistence, "loading") != Some("0");
            *reason = if is_loading { format!("{late}: it still loads its data") } else { late.clone() };
            Ok(!is_loading && is_other(&mut client, run_id) && check_id(&mut client, &node.id).is_ok())
        })
    }

    /// Where the cluster lists a node now, or else where it was.
    fn address_of(&self, node: &Node) -> Address {
        let listed = self.nodes().and_then(|nodes| Ok(nodes.find(&node.id)?.address.clone()));
        listed.unwrap_or_else(|_| node.address.clone())
    }

    fn wait_until_whole(&self) -> Result<()> {
        self.wait(&mut String::new(), |reason| {
            let nodes = self.nodes()?;
            let mut problems = whole::lacks(&nodes);
            if !self.has_leader(&nodes)? {
                problems.push("the voters have not chosen a leader yet".into());
            }
            *reason = problems.join("; ");
            Ok(problems.is_empty())
        })
    }

    /// Whether all nodes know the same leader of the voters. Without one nobody decides who takes over, and clients of a primary
    /// that has stopped would wait.
    fn has_leader(&self, nodes: &Nodes) -> Result<bool> {
        let mut leaders = Vec::new();
        for node in nodes.all.iter().filter(|node| !node.is_failed()) {
            let info = text(&mut nodes.connect(node)?, &["CLUSTER", "INFO"])?;
            leaders.push(field(&info, "cluster_leader").unwrap_or_default().to_string());
        }
        leaders.dedup();
        Ok(matches!(&leaders[..], [leader] if leader != "-"))
    }

    /// As [`wait`]. While nodes come and go an error is no reason to give up. `reason` is what the user is told in the end.
    fn wait(&self, reason: &mut String, mut is_done: impl FnMut(&mut String) -> Result<bool>) -> Result<()> {
        let result = wait("", self.plan.timeout, || {
            is_done(reason).or_else(|error| {
                if reason.is_empty() {
                    *reason = error.to_string();
                }
                Ok(false)
            })
        });
        result.map_err(|_| AdminError::Refused(std::mem::take(reason)))
    }

    fn how_to_go_on(&self, node: &Node, error: AdminError) -> AdminError {
        let known = self.known.borrow();
        let other = &known.iter().find(|other| other.id != node.id).unwrap_or(node).address;
        let address = &known.iter().find(|now| now.id == node.id).unwrap_or(node).address;
        let role = match node.slots.is_empty() {
            true => String::new(),
            false => {
                format!("\nIt was a primary. To give it its role back: shoal-cli cluster failover {address}")
            }
        };
        AdminError::Refused(format!(
            "{}\nThe other nodes serve. When this one does too, repeat the command with the same options, as: shoal-cli cluster restart {other} --since \
             {:.0}{role}",
            error.reason(),
            self.since
        ))
    }
}

/// Empty for a release that has no continuous backup.
fn backup_state(client: &mut Client) -> Result<String> {
    Ok(field(&text(client, &["INFO", "backup"])?, "backup_state").unwrap_or_default().to_string())
}

fn run_id(info: &str) -> String {
    field(info, "run_id").unwrap_or_default().to_string()
}

/// Whether another process answers than the one with this run id.
fn is_other(client: &mut Client, old: &str) -> bool {
    text(client, &["INFO", "server"]).is_ok_and(|info| !info.is_empty() && run_id(&info) != old)
}

/// The user's own way to start a node, with HOST and PORT of the node in its environment.
fn start(command: &str, address: &Address) -> Result<()> {
    let status = Command::new("sh")
        .args(["-c", command])
        .env("HOST", &address.host)
        .env("PORT", address.port.to_string())
        .stdin(Stdio::null())
        .status();
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => {
            Err(AdminError::Refused(format!("The command that starts {address} has failed with {status}")))
        }
        Err(error) => Err(AdminError::Refused(format!("sh cannot be run: {error}"))),
    }
}
