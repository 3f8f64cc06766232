//! `cluster import`: the keys, functions and indexes of a running Redis, Valkey or Shoal, or of a cluster of them, into a cluster.
//!
//! The source names the keys that change while others are copied, and these are copied again ([`Follower`]). So the cluster has what
//! the source had at one moment near the end, and that moment is printed.

mod follower;
mod names;

use super::copy::functions::Functions;
use super::copy::indexes::{Definitions, Maker};
use super::copy::servers::Servers;
use super::copy::{Cluster, Expiry, LeftOut, Source, rules};
use super::history::time;
use super::interrupt::Interrupt;
use super::nodes::{Node, Nodes, field, text};
use super::{AdminError, Output, Result, restore};
use crate::client::is_passing;
use crate::client::{Address, Login};
use crate::tls::{Tls, TlsOptions};
use crate::uri::Uri;
use follower::Follower;
use jiff::Timestamp;
use proto::resp::Value;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

#[derive(clap::Args, Debug)]
pub struct Options {
    /// Where the keys come from: host:port or redis://user:password@host:port/db of a server or of any node of a cluster, or a file
    /// or directory as for restore.
    #[arg(long, value_name = "SOURCE")]
    from: String,
    /// Also into a cluster that is not empty. The keys and indexes that come replace those of the same name, and the others stay.
    #[arg(long)]
    replace: bool,
    /// Go on copying what changes, until Ctrl-C: to stop the writes and switch the clients over meanwhile.
    #[arg(long)]
    follow: bool,
    /// The source keeps its keys in any case; for users of redis-cli.
    #[arg(long)]
    copy: bool,
    /// Database of the source. Without this the source must have keys in database 0 only.
    #[arg(long, value_name = "N")]
    from_db: Option<u32>,
    #[command(flatten)]
    access: Access,
}

// How to log in at a source.
#[derive(clap::Args, Debug)]
pub struct Access {
    /// User at the source.
    #[arg(long, value_name = "USER")]
    from_user: Option<String>,
    /// Password at the source. Better: the environment variable REDISCLI_FROM_AUTH.
    #[arg(long, value_name = "PASSWORD")]
    from_pass: Option<String>,
    /// Ask for that password on the terminal.
    #[arg(long, conflicts_with = "from_pass")]
    from_askpass: bool,
    /// Speak TLS with the source.
    #[arg(long)]
    from_tls: bool,
    /// File with the CA certificates to trust at the source; otherwise those of the system.
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// Name that the source's nodes are asked for, and that their certificates must have.
    #[arg(long, value_name = "NAME")]
    from_sni: Option<String>,
    /// Do not check the source's certificate.
    #[arg(long)]
    from_insecure: bool,
    /// Certificate to show to the source.
    #[arg(long, value_name = "FILE", requires = "from_key")]
    from_cert: Option<PathBuf>,
    /// Key of that certificate.
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

/// A round that is as short as this leaves about as many new changes as the next would.
const SHORT: Duration = Duration::from_secs(1);
/// Rounds at the end. If the source is written to faster than the cluster takes it, more would not help.
const ROUNDS_MAX: usize = 100;
/// How often the end is begun again, because primaries or slots have changed during it.
const ENDS_MAX: usize = 10;
/// Between two looks for changes with `--follow`.
const PAUSE: Duration = Duration::from_millis(100);

pub fn run(address: &Address, import: &Options, login: &Login, out: &Output) -> Result<()> {
    let path = Path::new(&import.from);
    if path.exists() {
        if import.follow {
            return Err(AdminError::Usage(format!(
                "--follow is for a running server, and {} is none",
                import.from
            )));
        }
        return restore::run(
            path,
            address,
            &restore::Choice { replace: import.replace, keep: false, pattern: None },
            login,
            out,
        );
    }
    let Some((from, from_login)) = import.access.source(&import.from, import.from_db)? else {
        let from = &import.from;
        return Err(AdminError::Usage(format!(
            "{from} is no host:port, and there is no such file or directory"
        )));
    };
    let source = source(&from, &from_login, import)?;
    refuse_itself(address, login, &source.servers)?;
    let mut cluster = Cluster::connect(address, login, import.replace)?;
    if !import.replace {
        cluster.check_empty()?;
    }
    let mut total = 0;
    for primary in source.servers.primaries.iter().filter(|primary| !primary.slots.is_empty()) {
        let keys = primary.database(from_login.db).keys;
        let fields = [
            ("action", "copy-keys".into()),
            ("node", (&primary.address).into()),
            ("keys", keys.into()),
            ("to", address.into()),
        ];
        out.step(&fields, format!("{}: {keys} keys", primary.address));
        total += keys;
    }
    out.begin()?;
    let begun = Instant::now();
    // Clients write to the source meanwhile, not to the cluster: what comes is the newer value, and may come twice.
    cluster.replaces = true;
    let mut follower = Follower::new(source, cluster, import.follow, out);
    let (until, left_out) = copy(&mut follower, total, import, out).map_err(|error| {
        AdminError::Refused(format!(
            "{}\nThe source is unchanged. {} keys were written to the cluster. To begin again: --replace",
            error.reason(),
            follower.cluster.restored
        ))
    })?;
    let (seconds, keys) = (begun.elapsed().as_secs_f64(), follower.cluster.ledger().count());
    out.set("keys", keys);
    out.set("copied_until_ms", until.as_millisecond());
    let until = time(until.as_millisecond());
    follower.cluster.warn_of_evictions(out);
    let left_out = left_out.report(out);
    let what = if left_out.is_empty() { "what" } else { "the keys that" };
    match follower.is_complete {
        true => out.say(format!(
            "The cluster has {what} {from} had at {until}. Later writes to {from} are not copied."
        )),
        false => out.warn(format!("What was written to {from} after {until} may be missing.")),
    }
    if follower.changed() > 0 {
        out.warn(format!(
            "{} keys have changed at {from} since then. To copy them as well, stop its writes and run this again with \
             --replace, or use --follow.",
            follower.changed()
        ));
    }
    out.done(format!("{keys} keys copied in {seconds:.1} s. The source keeps its keys.{left_out}"));
    Ok(())
}

impl Access {
    /// Where the source is, and how to log in there. `None`: `from` names no server.
    pub fn source(&self, from: &str, db: Option<u32>) -> Result<Option<(Address, Login)>> {
        let uri = match from.contains("://") {
            true => Uri::parse(from)
                .map_err(|why| AdminError::Usage(format!("The URI of the source is not right: {why}")))?,
            false => Uri { address: Address::parse(from), ..Uri::default() },
        };
        let Some(address) = uri.address else { return Ok(None) };
        let asked = self.from_askpass.then(|| rpassword::prompt_password("Password at the source: "));
        let asked = asked.transpose();
        let asked = asked.map_err(|e| AdminError::Usage(format!("The password cannot be read: {e}")))?;
        let password = asked.or(uri.password).or_else(|| self.from_pass.clone());
        let password = password.or_else(|| std::env::var("REDISCLI_FROM_AUTH").ok());
        let options = || TlsOptions {
            ca_file: self.from_cacert.clone(),
            certificate: self.from_cert.clone(),
            key: self.from_key.clone(),
            name: self.from_sni.clone(),
            is_insecure: self.from_insecure,
            ..TlsOptions::default()
        };
        let tls = (self.from_tls || uri.is_tls).then(|| Tls::new(&options())).transpose();
        let tls = tls.map_err(AdminError::Usage)?;
        let user = uri.user.or_else(|| self.from_user.clone());
        let db = db.or(uri.db).unwrap_or(0);
        let login = names::with_node_names(&address, Login { user, password, db, is_resp3: false, tls })?;
        Ok(Some((address, login)))
    }
}

/// The server itself, or all primaries of its cluster.
fn source(from: &Address, login: &Login, import: &Options) -> Result<Source> {
    let mut servers = Servers::connect("the source", from, login)?;
    for primary in servers.primaries.iter().filter(|_| import.from_db.is_none() && login.db == 0) {
        let others: Vec<_> =
            primary.databases.keys().filter(|db| **db != 0).map(|db| format!("db{db}")).collect();
        if !others.is_empty() {
            return Err(AdminError::Refused(format!(
                "Nothing was changed: import copies only one database, and {} has keys in others ({}). To copy one of them \
                 and leave the others out: --from-db N",
                primary.address,
                others.join(", ")
            )));
        }
    }
    let expiry = expiry(&mut servers)?;
    let expiring = servers.primaries.iter().find(|primary| primary.database(login.db).expiring > 0);
    if let Some(primary) = expiring.filter(|_| expiry == Expiry::None) {
        return Err(AdminError::Refused(format!("Nothing was changed: {}", hidden_expiry(&primary.address))));
    }
    Ok(Source::new(servers, expiry))
}

/// Servers before Redis 7.0 do not know PEXPIRETIME, and a user may be denied both commands.
fn expiry(servers: &mut Servers) -> Result<Expiry> {
    servers.insist(|servers| {
        for (command, expiry) in [("PEXPIRETIME", Expiry::Time), ("PTTL", Expiry::Rest)] {
            let address = servers.owner(b"").clone();
            match servers.with(&address, |client| Ok(client.call(&[command, ""])?))? {
                // NOPERM with "to access" is about this key, and the command is allowed.
                Value::Error(text) if !is_passing(&text) && !text.contains("to access") => {}
                _ => return Ok(expiry),
            }
        }
        Ok(Expiry::None)
    })
}

fn hidden_expiry(address: &Address) -> String {
    format!("{address} has keys that expire, and does not say when. Allow the user PEXPIRETIME or PTTL")
}

fn refuse_itself(address: &Address, login: &Login, source: &Servers) -> Result<()> {
    let nodes = Nodes::load(address, login)?;
    for node in nodes.all.iter().filter(|n: &&Node| !n.is_failed()) {
        let info = text(&mut nodes.connect(node)?, &["INFO", "server"])?;
        if let Some(own) = source.primaries.iter().find(|p| field(&info, "run_id") == Some(&p.run_id)) {
            return Err(AdminError::Usage(format!(
                "{} belongs to the cluster that takes the keys",
                own.address
            )));
        }
    }
    Ok(())
}

/// Returns the time before which the cluster has all that was written, and what it has not.
fn copy(follower: &mut Follower, total: u64, import: &Options, out: &Output) -> Result<(Timestamp, LeftOut)> {
    let (interrupt, begun) = (Interrupt::watch()?, Timestamp::now());
    let mut maker = Maker::new(import.replace);
    // So that the indexes are filled while the keys come. What is left out is said at the end.
    copy_definitions(follower, &mut maker, &mut LeftOut::default())?;
    let bar = out.progress(total, "copying keys");
    while let Some(count) = follower.step()? {
        bar.inc(count);
        if interrupt.wait(Duration::ZERO) {
            return Err(AdminError::Refused("Interrupted before all keys were copied".into()));
        }
    }
    bar.finish_and_clear();
    for _ in 0..ROUNDS_MAX {
        let begun = Instant::now();
        if follower.catch_up()? == 0 || begun.elapsed() < SHORT {
            break;
        }
    }
    if import.follow {
        follow(follower, &interrupt, out)?;
    }
    let (until, left_out) = end(follower, &mut maker)?;
    Ok((if follower.is_complete { until } else { begun }, left_out))
}

fn copy_definitions(follower: &mut Follower, maker: &mut Maker, left_out: &mut LeftOut) -> Result<()> {
    let definitions = Definitions::read(&mut follower.source.servers, left_out)?;
    maker.make(&definitions, &mut follower.cluster.servers, left_out)
}

/// Copies what changes until the user ends it.
fn follow(follower: &mut Follower, interrupt: &Interrupt, out: &Output) -> Result<()> {
    out.notice("All keys are copied. What changes at the source follows at once.");
    out.notice("To switch over: stop the writes to the source, press Ctrl-C here, and let the clients use the cluster.");
    let bar = out.count("keys followed");
    while !interrupt.wait(PAUSE) {
        bar.inc(follower.catch_up()?);
    }
    bar.finish_and_clear();
    Ok(())
}

/// Copies the last changes and what no message tells of, and compares both sides.
fn end(follower: &mut Follower, maker: &mut Maker) -> Result<(Timestamp, LeftOut)> {
    for _ in 0..ENDS_MAX {
        let (until, mut left_out, mut functions) =
            (Timestamp::now(), LeftOut::default(), Functions::default());
        follower.catch_up_fully()?;
        functions.read(&mut follower.source.servers, &mut left_out)?;
        functions.write(&mut follower.cluster.servers)?;
        copy_definitions(follower, maker, &mut left_out)?;
        match follower.difference()? {
            _ if follower.is_shaken() => {}
            None => {
                rules::copy(&mut follower.source, &mut follower.cluster.servers, &mut left_out)?;
                return Ok((until, left_out));
            }
            Some(_) if follower.has_gap() => {}
            Some(difference) => return Err(AdminError::Refused(difference)),
        }
    }
    Err(AdminError::Refused(
        "Primaries or slots keep changing, so source and cluster cannot be compared".into(),
    ))
}
