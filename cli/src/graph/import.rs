//! `graph import`: copies graphs by queries. FalkorDB's files hold the memory of its matrices, which Shoal cannot read.
//!
//! Invariant: a graph is built under another name of the same slot, and renamed when it is equal to the source. What a killed
//! import leaves there expires.

use super::schema::Constraints;
use super::side::{Graph, Side};
use super::{entities, schema};
use crate::client::{Address, Login};
use crate::cluster::copy::servers::Key;
use crate::cluster::copy::slots::Slots;
use crate::cluster::import::Access;
use crate::cluster::interrupt::Interrupt;
use crate::cluster::output::{Output, key_fields};
use crate::cluster::{AdminError, Result};
use crate::format::quoted;
use jiff::Timestamp;
use proto::Slot;
use proto::resp::Value;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(clap::Args)]
pub struct Options {
    /// Where the graphs come from: host:port or redis://user:password@host:port/db of a server or of any node of a cluster.
    source: String,
    /// The graphs to copy; otherwise all.
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Replace keys of the same name.
    #[arg(long)]
    replace: bool,
    /// The constraints to copy.
    #[arg(long, value_name = "WHICH", default_value = "all")]
    constraints: Constraints,
    /// Database of the source.
    #[arg(long, value_name = "N")]
    from_db: Option<u32>,
    #[command(flatten)]
    access: Access,
}

/// Seconds after its last batch at which an unfinished copy expires. Longer than a query may take.
const UNFINISHED_S: &[u8] = b"86400";

pub fn run(address: &Address, options: &Options, login: &Login, out: &Output) -> Result<()> {
    let from = options.access.source(&options.source, options.from_db)?;
    let (from, from_login) = from.ok_or_else(|| AdminError::Usage("The source is no host:port".into()))?;
    let mut source = Side::connect("the source", &from, &from_login)?;
    let mut target = Side::connect("the target", address, login)?;
    let is_source = |run_id| source.servers.primaries.iter().any(|primary| primary.run_id == run_id);
    if from_login.db == login.db && is_source(target.servers.primaries[0].run_id.clone()) {
        return Err(AdminError::Usage(format!(
            "{from} is the target too. Name the target with -h and -p before `graph`"
        )));
    }
    let keys = plan(&mut source, &mut target, options, out)?;
    out.begin()?;
    let import = Import { options, out, interrupt: Interrupt::watch()?, was_interrupted: Cell::new(false) };
    let (mut done, mut faults) = (0, Vec::new());
    for key in &keys {
        let unfinished = unfinished_name(key);
        let mut copy = target.graph(&unfinished);
        let error = match import.copy(&mut source.graph(key), &mut copy) {
            Ok(missing) => {
                done += 1;
                faults.extend(
                    (missing > 0)
                        .then(|| format!("{}: it is copied, but lacks {missing} indexes", quoted(key))),
                );
                continue;
            }
            Err(error) => error,
        };
        let removed = copy.call("UNLINK", &[]);
        if let Err(error) = &removed {
            out.warn(format!("{} may be left over: {}", quoted(&unfinished), error.reason()));
        }
        faults.push(format!("{}: {}", quoted(key), error.reason()));
        // Without a server, each later graph would fail too.
        let is_away =
            |reply: Result<Value>| reply.is_err_and(|error| !matches!(error, AdminError::Refused(_)));
        if import.is_interrupted() || is_away(removed) || is_away(source.graph(key).call("EXISTS", &[])) {
            break;
        }
    }
    if !faults.is_empty() {
        let (faults, all) = (faults.join("\n"), keys.len());
        return Err(AdminError::Refused(format!(
            "{faults}\n{done} of {all} graphs were copied. The source is unchanged."
        )));
    }
    out.done(format!("{} graphs copied. The source keeps its graphs.", keys.len()));
    Ok(())
}

/// The graphs to copy. Fails if one is missing, or its name is taken.
fn plan(source: &mut Side, target: &mut Side, options: &Options, out: &Output) -> Result<BTreeSet<Key>> {
    let named: BTreeSet<Key> = options.keys.iter().map(|key| key.clone().into_bytes()).collect();
    let keys = if named.is_empty() { source.names()? } else { named };
    for key in &keys {
        let name = quoted(key);
        if source.graph(key).call("TYPE", &[])?.as_text() != Some("graphdata") {
            return Err(AdminError::Refused(format!("Nothing was changed: the source has no graph {name}")));
        }
        if !options.replace && target.graph(key).call("EXISTS", &[])? != Value::Int(0) {
            return Err(AdminError::Refused(format!(
                "Nothing was changed: the target has a key {name}. To replace it: --replace"
            )));
        }
        out.step(
            &[&[("action", "copy-graph".into())], &key_fields(key)[..]].concat(),
            format!("Copy {name}"),
        );
    }
    Ok(keys)
}

/// It begins with the key where that is possible, so that a user's patterns of keys allow it.
fn unfinished_name(key: &[u8]) -> Key {
    let (slot, unique) = (Slot::of_key(key), Timestamp::now().as_nanosecond());
    let mark = format!(":importing-{unique}{{{}}}", slot.tag().escape_ascii());
    let name = [key, mark.as_bytes()].concat();
    if Slot::of_key(&name) == slot { name } else { mark.into_bytes() }
}

struct Import<'a> {
    options: &'a Options,
    out: &'a Output,
    interrupt: Interrupt,
    was_interrupted: Cell<bool>,
}

impl Import<'_> {
    /// Returns the number of indexes that the copy lacks.
    fn copy(&self, source: &mut Graph, copy: &mut Graph) -> Result<usize> {
        let (name, before) = (quoted(source.key), Counts::of(source)?);
        let Counts { nodes, edges, .. } = before;
        copy.side.servers.shaken = Slots::NONE;
        // It makes the key, also of an empty graph.
        copy.write("RETURN 1")?;
        self.go_on(copy)?;
        let bar = self.out.progress(nodes + edges, "copying");
        let copied = entities::copy(source, copy, &mut |copy, count| {
            self.go_on(copy).map(|()| bar.inc(count as u64))
        })?;
        bar.finish_and_clear();
        let warn = |text| self.out.warn(format!("{name}: {text}"));
        let (indexes, missing) = schema::copy_indexes(source, copy, &warn)?;
        let constraints = schema::copy_constraints(source, copy, self.options.constraints, &warn)?;
        if Counts::of(source)? != before {
            return Err(AdminError::Refused(
                "The source has changed meanwhile. Stop the writes to it".into(),
            ));
        }
        let counts = Counts::of(copy)?;
        if counts != before {
            return Err(AdminError::Refused(format!(
                "The counts differ for some label or type. The copy has {} of {nodes} nodes and {} of {edges} relationships",
                counts.nodes, counts.edges
            )));
        }
        let bar = self.out.progress(nodes + edges, "comparing");
        entities::compare(copy, &copied, &mut |copy, count| {
            self.go_on(copy).map(|()| bar.inc(count as u64))
        })?;
        bar.finish_and_clear();
        self.go_on(copy)?;
        self.rename(source, copy)?;
        let counts = [
            ("nodes", nodes),
            ("relationships", edges),
            ("indexes", indexes as u64),
            ("constraints", constraints as u64),
        ];
        let fields =
            [&key_fields(source.key)[..], &counts.map(|(what, count)| (what, count.into()))].concat();
        let text = counts.map(|(what, count)| format!("{count} {what}")).join(", ");
        self.out.item("graphs", &fields, format!("{name}: {text}"));
        Ok(missing)
    }

    fn is_interrupted(&self) -> bool {
        self.was_interrupted.update(|was| was || self.interrupt.wait(Duration::ZERO));
        self.was_interrupted.get()
    }

    /// Puts off the copy's expiry. Fails if the user wants an end, or if the target may have lost a part of the copy.
    fn go_on(&self, copy: &mut Graph) -> Result<()> {
        if self.is_interrupted() {
            return Err(AdminError::Refused("Interrupted".into()));
        }
        let is_gone = copy.call("EXPIRE", &[UNFINISHED_S])? != Value::Int(1);
        if is_gone || copy.side.servers.shaken.contains(Slot::of_key(copy.key)) {
            return Err(AdminError::Refused(
                "The target may have lost writes, by a failover or eviction".into(),
            ));
        }
        Ok(())
    }

    /// Gives the copy the expiry and the name of the source.
    fn rename(&self, source: &mut Graph, copy: &mut Graph) -> Result<()> {
        match source.call("PTTL", &[])? {
            Value::Int(rest_ms @ 0..) => copy.call("PEXPIRE", &[rest_ms.to_string().as_bytes()])?,
            Value::Int(-1) => copy.call("PERSIST", &[])?,
            _ => return Err(AdminError::Refused("The source no longer has it".into())),
        };
        match copy.call(if self.options.replace { "RENAME" } else { "RENAMENX" }, &[source.key])? {
            Value::Int(0) => {
                Err(AdminError::Refused("The target has got a key of this name meanwhile".into()))
            }
            _ => Ok(()),
        }
    }
}

#[derive(PartialEq)]
struct Counts {
    nodes: u64,
    edges: u64,
    /// For each label, and for each type, that is in use.
    by_name: [BTreeMap<String, i64>; 2],
}

impl Counts {
    fn of(graph: &mut Graph) -> Result<Counts> {
        const COLUMNS: &str = "nodeCount, relCount, labels, relTypes";
        let all = graph.read(&format!("CALL db.meta.stats() YIELD {COLUMNS} RETURN [{COLUMNS}]"))?;
        let [nodes, edges, labels, types] = all.tuple()?;
        let mut by_name = [BTreeMap::new(), BTreeMap::new()];
        for (counts, map) in by_name.iter_mut().zip([labels, types]) {
            for (name, count) in map.map()? {
                counts.insert(name.clone(), count.int()?);
            }
            counts.retain(|_, count| *count > 0);
        }
        Ok(Counts { nodes: nodes.int()? as u64, edges: edges.int()? as u64, by_name })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_copy_has_the_slot_of_its_key() {
        for key in ["", "plain", "{tenant}graph", "a{}b", "a{b", "a}b"].map(str::as_bytes) {
            assert_eq!(Slot::of_key(&unfinished_name(key)), Slot::of_key(key));
        }
        assert!(unfinished_name(b"app:graph").starts_with(b"app:graph"));
    }
}
