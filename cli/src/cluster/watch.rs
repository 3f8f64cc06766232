//! `cluster watch`: the nodes and the slots on their way, drawn again each second.

use super::fleet::each;
use super::moves::{self, Migration};
use super::nodes::{Node, connect_member, connect_within, describe, field, text};
use super::refusal::Refusal;
use super::table::{one_line, table};
use super::{AdminError, Output, Result, interrupt::Interrupt};
use crate::client::{Address, Client, Login};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_secs(1);
/// Longest wait for each answer. A node that needs more is shown as silent.
const PATIENCE: Duration = Duration::from_millis(900);
/// How long the picture says that a node has come back.
const NEWS: Duration = Duration::from_secs(60);
/// Another screen, which leaves what was there; the cursor is hidden.
const BEGIN: &str = "\x1b[?1049h\x1b[?25l";
const END: &str = "\x1b[?25h\x1b[?1049l";

pub fn run(address: &Address, once: bool, login: &Login, out: &Output) -> Result<()> {
    let mut watch = Watch { addresses: vec![address.clone()], lives: BTreeMap::new(), login };
    if once || out.is_json() {
        let picture = watch.look()?;
        out.set("nodes", objects(&picture.nodes));
        out.set("moves", objects(&picture.moves));
        out.set("refusals", picture.refusals.clone());
        out.say(picture.text(usize::MAX).trim_end());
        return Ok(());
    }
    // A first look that fails is an error; later ones are part of the picture.
    let mut picture = watch.look()?;
    let is_terminal = std::io::stdout().is_terminal();
    let interrupt = Interrupt::watch_and_restore(if is_terminal { END } else { "" })?;
    if is_terminal {
        let _ = write!(std::io::stdout(), "{BEGIN}");
    }
    let mut result = Ok(());
    loop {
        let begun = Instant::now();
        let (lines, columns) = console::Term::stdout().size();
        let text = if is_terminal {
            frame(&picture.text(lines.into()), columns.into())
        } else {
            format!("{}\n", picture.text(usize::MAX))
        };
        let mut stdout = std::io::stdout().lock();
        // A reader that is gone has what it wanted.
        if stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()).is_err() {
            break;
        }
        drop(stdout);
        if interrupt.wait(PERIOD.saturating_sub(begun.elapsed())) {
            break;
        }
        picture = match watch.look() {
            Ok(picture) => picture,
            Err(error @ (AdminError::Client(_) | AdminError::Timeout(_))) => Picture::of(&error),
            Err(error) => {
                result = Err(error);
                break;
            }
        };
    }
    if is_terminal {
        let _ = write!(std::io::stdout(), "{END}");
    }
    result
}

/// Over the last picture, without a moment in which the screen is empty.
fn frame(text: &str, columns: usize) -> String {
    let cut = |line: &str| line.chars().take(columns).collect::<String>();
    let lines: String = text.lines().map(|line| format!("{}\x1b[K\r\n", cut(line))).collect();
    format!("\x1b[H{}\x1b[J", lines.trim_end_matches("\r\n"))
}

type Row = Vec<(&'static str, Json)>;

fn objects(rows: &[Row]) -> Vec<Json> {
    let object = |row: &Row| row.iter().map(|(name, value)| (name.to_string(), value.clone())).collect();
    rows.iter().map(object).map(Json::Object).collect()
}

/// What is shown at one time.
#[derive(Default)]
struct Picture {
    head: String,
    nodes: Vec<Row>,
    moves: Vec<Row>,
    /// A sentence for each node that refuses commands.
    refusals: Vec<String>,
}

impl Picture {
    fn of(error: &AdminError) -> Picture {
        Picture { head: format!("No node answers. {error}"), ..Picture::default() }
    }

    /// So many lines at most.
    fn text(&self, lines: usize) -> String {
        let shown = |row: &Row| row.iter().map(|(name, value)| readable(name, value)).collect();
        let rows = |rows: &[Row]| table(&rows.iter().map(shown).collect::<Vec<Row>>());
        let mut text = format!("{}\n", one_line(&self.head));
        if !self.nodes.is_empty() {
            text += &format!("\n{}", rows(&self.nodes));
        }
        if !self.moves.is_empty() {
            text += &format!("\n{}", rows(&self.moves));
        }
        if !self.refusals.is_empty() {
            text += "\n";
            text.extend(self.refusals.iter().map(|sentence| format!("{}\n", one_line(sentence))));
        }
        if text.lines().count() <= lines {
            return text;
        }
        let kept: Vec<&str> = text.lines().take(lines.saturating_sub(1)).collect();
        format!("{}\n... (the window is too small)", kept.join("\n"))
    }
}

/// Bytes and ids as people read them; the rest as it is.
fn readable(name: &'static str, value: &Json) -> (&'static str, Json) {
    let Some((short, bytes)) = name.strip_suffix("_bytes").zip(value.as_f64()) else {
        let id = value.as_str().filter(|_| name == "id").map(|id| id.chars().take(8).collect::<String>());
        return (name.trim_end_matches("_bytes"), id.map_or_else(|| value.clone(), Json::from));
    };
    let text = match bytes {
        ..1e3 => format!("{bytes:.0} B"),
        ..1e6 => format!("{:.0} KB", bytes / 1e3),
        ..1e9 => format!("{:.1} MB", bytes / 1e6),
        _ => format!("{:.2} GB", bytes / 1e9),
    };
    (short, text.into())
}

struct Watch<'a> {
    login: &'a Login,
    /// Of all nodes that were ever seen: the first one that answers describes the cluster.
    addresses: Vec<Address>,
    /// By id.
    lives: BTreeMap<String, Life>,
}

/// What became of a node while this runs.
struct Life {
    run_id: String,
    is_silent: bool,
    /// When it fell silent, or came back.
    since: Option<Instant>,
}

/// What a node says of itself.
struct Sample {
    info: String,
    moves: Vec<Migration>,
    refusal: Option<Refusal>,
}

impl Sample {
    fn take(node: &Node, login: &Login) -> Result<Sample> {
        let mut client = connect_member(node, login, PATIENCE)?;
        let info = text(&mut client, &["INFO"])?;
        let moves = if node.is_primary() { moves::list_if_known(&mut client)? } else { Vec::new() };
        let has_keys = !node.is_primary() || !node.slots.is_empty();
        let refusal = if has_keys { Refusal::ask(&mut client) } else { None };
        Ok(Sample { info, moves, refusal })
    }
    fn serves_keys(&self) -> bool {
        !matches!(self.refusal, Some(Refusal::All(_)))
    }
    fn number(&self, name: &str) -> Option<i64> {
        field(&self.info, name)?.parse().ok()
    }
}

impl Watch<'_> {
    fn look(&mut self) -> Result<Picture> {
        let nodes = self.nodes()?;
        for node in &nodes {
            if !self.addresses.contains(&node.address) {
                self.addresses.push(node.address.clone());
            }
        }
        let all: Vec<&Node> = nodes.iter().collect();
        let samples: Vec<Option<Sample>> =
            each(&all, |node| Sample::take(node, self.login)).into_iter().map(|sample| sample.ok()).collect();
        Ok(self.picture(&nodes, &samples))
    }

    fn nodes(&mut self) -> Result<Vec<Node>> {
        let mut last = AdminError::Timeout("a node that answers".into());
        for i in 0..self.addresses.len() {
            let asked = |address| -> Result<Vec<Node>> {
                let mut client: Client = connect_within(address, self.login, PATIENCE)?;
                describe(&mut client)
            };
            match asked(&self.addresses[i]) {
                Ok(nodes) => {
                    // The next look begins with it.
                    self.addresses.swap(0, i);
                    return Ok(nodes);
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    fn picture(&mut self, nodes: &[Node], samples: &[Option<Sample>]) -> Picture {
        let known = |id: &str| nodes.iter().position(|n| n.id == id);
        let name = |id: &str| known(id).map_or(id.to_string(), |i| nodes[i].address.to_string());
        // Replicas stand below their primary.
        let mut order: Vec<usize> = (0..nodes.len()).collect();
        let group = |node: &Node| {
            node.primary.as_deref().and_then(known).map_or(name(&node.id), |i| name(&nodes[i].id))
        };
        order.sort_by_key(|i| (group(&nodes[*i]), !nodes[*i].is_primary(), name(&nodes[*i].id)));
        let mut rows = Vec::new();
        for i in order {
            let (node, sample) = (&nodes[i], samples[i].as_ref());
            let number = |name| Json::from(sample.and_then(|sample| sample.number(name)));
            let keys =
                sample.and_then(|s| field(&s.info, "db0")?.split(['=', ',']).nth(1)?.parse::<i64>().ok());
            let primary = node.primary.as_deref().and_then(known).and_then(|i| samples[i].as_ref());
            let lag = primary
                .and_then(|p| p.number("master_repl_offset"))
                .zip(sample.and_then(|s| s.number("slave_repl_offset")));
            let zone = sample.and_then(|s| field(&s.info, "availability_zone")).unwrap_or_default();
            rows.push(vec![
                ("node", (&node.address).into()),
                ("id", node.id.as_str().into()),
                ("role", node.role().into()),
                ("zone", zone.into()),
                ("slots", Json::from(node.is_primary().then(|| node.slot_count()))),
                ("keys", Json::from(sample.map(|_| keys.unwrap_or(0)))),
                ("memory_bytes", number("used_memory")),
                ("ops_per_second", number("instantaneous_ops_per_sec")),
                ("lag_bytes", Json::from(lag.map(|(primary, own)| (primary - own).max(0)))),
                ("state", self.state(node, sample).into()),
            ]);
        }
        let under_way = samples.iter().zip(nodes).filter_map(|(sample, node)| Some((sample.as_ref()?, node)));
        let under_way = under_way.flat_map(|(sample, node)| sample.moves.iter().map(move |m| (m, node)));
        let moves = under_way.filter(|(m, _)| m.is_export && !m.is_over()).map(|(m, node)| {
            vec![
                ("moving_slots", m.slots.as_str().into()),
                ("from", (&node.address).into()),
                ("to", name(&m.target).into()),
                ("state", m.state.as_str().into()),
                ("remaining_bytes", m.remaining_bytes.into()),
            ]
        });
        let silent = samples.iter().filter(|s| s.is_none()).count();
        let serving = nodes
            .iter()
            .zip(samples)
            .filter(|(node, sample)| !node.is_failed() && sample.as_ref().is_some_and(Sample::serves_keys));
        let served: usize = serving.map(|(node, _)| node.slot_count()).sum();
        let silent = if silent > 0 { format!(", {silent} silent") } else { String::new() };
        let refuses_writes = |sample: &Sample| matches!(sample.refusal, Some(Refusal::Writes(_)));
        let read_only =
            nodes.iter().zip(samples).filter(|(_, sample)| sample.as_ref().is_some_and(refuses_writes));
        let read_only: usize = read_only.map(|(node, _)| node.slot_count()).sum();
        let read_only =
            if read_only > 0 { format!(", {read_only} of them only for reads") } else { String::new() };
        let head = format!(
            "{} nodes{silent}, {served} of {} slots served{read_only}",
            nodes.len(),
            proto::Slot::COUNT
        );
        let refusals = nodes.iter().zip(samples).filter_map(|(node, sample)| {
            Some(format!("{} {}.", node.address, sample.as_ref()?.refusal.as_ref()?))
        });
        Picture { head, nodes: rows, moves: moves.collect(), refusals: refusals.collect() }
    }

    /// What has become of a node since the last look.
    fn state(&mut self, node: &Node, sample: Option<&Sample>) -> String {
        let run_id = sample.and_then(|s| field(&s.info, "run_id")).unwrap_or_default();
        let is_silent = sample.is_none();
        let life = self.lives.entry(node.id.clone()).or_insert_with(|| Life {
            run_id: run_id.to_string(),
            is_silent,
            since: None,
        });
        let is_other = !is_silent && !life.run_id.is_empty() && life.run_id != run_id;
        if life.is_silent != is_silent || is_other {
            (life.is_silent, life.since) = (is_silent, Some(Instant::now()));
        }
        if !is_silent {
            life.run_id = run_id.to_string();
        }
        let verdict = if node.is("fail") { ", failed" } else { "" };
        let since = life.since.map(|since| since.elapsed());
        match (is_silent, since) {
            (true, None) => format!("silent{verdict}"),
            (true, Some(time)) => format!("silent for {} s{verdict}", time.as_secs()),
            (false, Some(time)) if time < NEWS => format!("back for {} s{verdict}", time.as_secs()),
            (false, _) if sample.is_some_and(|s| field(&s.info, "loading") == Some("1")) => "loading".into(),
            (false, _) if sample.is_some_and(|s| field(&s.info, "master_link_status") == Some("down")) => {
                "no link to its primary".into()
            }
            (false, _) => format!("up{verdict}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::nodes::parse_line;
    use super::*;

    fn node(line: &str) -> Node {
        parse_line(line, &Address { host: "h".into(), port: 1 }).expect("a node")
    }

    fn sample(run_id: &str, more: &str) -> Option<Sample> {
        Some(Sample { info: format!("run_id:{run_id}\r\n{more}"), moves: Vec::new(), refusal: None })
    }

    #[test]
    fn nodes_that_die_and_come_back_are_shown_so() {
        let login = Login::default();
        let mut watch = Watch { login: &login, addresses: Vec::new(), lives: BTreeMap::new() };
        let nodes = [
            node("aa 10.0.0.2:7000@17000 master - 0 0 1 connected 0-16383"),
            node("bb 10.0.0.1:7000@17000 slave aa 0 0 1 connected"),
        ];
        let primary = "master_repl_offset:5000\r\nused_memory:2500000\r\ndb0:keys=7,expires=0\r\navailability_zone:eu/\x1b[2Ja";
        let samples = [sample("1", primary), sample("2", "slave_repl_offset:3000\r\n")];
        let text = watch.picture(&nodes, &samples).text(99);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "2 nodes, 16384 of 16384 slots served");
        assert!(
            lines[3].contains("primary") && lines[3].contains("2.5 MB") && lines[3].ends_with(" up"),
            "{text}"
        );
        assert!(
            lines[4].contains("replica") && lines[4].contains("2 KB"),
            "replicas stand below their primary: {text}"
        );
        assert!(!text.contains('\x1b') && text.contains("eu/?[2Ja"), "{text}");

        let [first, _] = samples;
        let text = watch.picture(&nodes, &[first, None]).text(99);
        assert!(text.starts_with("2 nodes, 1 silent") && text.contains("silent for 0 s"), "{text}");
        let back = [sample("1", ""), sample("3", "")];
        assert!(watch.picture(&nodes, &back).text(99).contains("back for 0 s"));
        // It has restarted between two looks.
        let back = [sample("4", ""), sample("3", "")];
        assert_eq!(watch.picture(&nodes, &back).text(99).matches("back for").count(), 2);
    }

    #[test]
    fn a_picture_fits_the_window() {
        let row = |i: i32| vec![("node", i.into())];
        let picture =
            Picture { head: "many".into(), nodes: (0..50).map(row).collect(), ..Picture::default() };
        assert_eq!(picture.text(10).lines().count(), 10);
        assert_eq!(frame("abc\nb", 2), "\x1b[Hab\x1b[K\r\nb\x1b[K\x1b[J");
    }
}
