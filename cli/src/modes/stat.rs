//! `--stat`: a line of figures from INFO, again and again.

use super::probe::Probe;
use super::{Result, print, refusal};
use crate::cluster::nodes::field;
use std::time::Duration;

const HEAD: &str = "------- data ------ --------------------- load -------------------- - child -\n\
                    keys       mem      clients blocked requests            connections          \n";
/// Both as in redis-cli.
const LINES_PER_HEAD: usize = 20;
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn run(mut probe: Probe, interval: Option<Duration>) -> Result<()> {
    let mut requests_before = None;
    loop {
        for place in 0..LINES_PER_HEAD {
            let reply = probe.insist("INFO")?.reply;
            let info = reply.as_text().ok_or_else(|| refusal("INFO", &reply))?;
            print(format!("{}{}\n", if place == 0 { HEAD } else { "" }, line(info, requests_before)))?;
            requests_before = number(info, "total_commands_processed");
            std::thread::sleep(interval.unwrap_or(INTERVAL));
        }
    }
}

/// A figure that the server does not tell is a dash.
fn line(info: &str, requests_before: Option<u64>) -> String {
    let figure = |name| number(info, name).map_or("-".into(), |n| n.to_string());
    let memory = number(info, "used_memory").map_or("-".into(), bytes_text);
    let requests = number(info, "total_commands_processed").map_or("-".into(), |now| {
        format!("{now} (+{})", requests_before.map_or(0, |before| now.saturating_sub(before)))
    });
    let (clients, blocked) = (figure("connected_clients"), figure("blocked_clients"));
    let (keys, connections) = (keys(info), figure("total_connections_received"));
    format!("{keys:<11}{memory:<8} {clients:<8}{blocked:<8}{requests:<19} {connections:<12}{}", work(info))
}

fn number(info: &str, name: &str) -> Option<u64> {
    field(info, name)?.parse().ok()
}

/// Of all databases, from lines such as `db0:keys=5,expires=0`.
fn keys(info: &str) -> u64 {
    let of_line =
        |line: &str| line.strip_prefix("db")?.split_once(":keys=")?.1.split(',').next()?.parse().ok();
    info.lines().filter_map(of_line).fold(0, u64::saturating_add)
}

fn bytes_text(bytes: u64) -> String {
    let unit =
        [(1u64 << 30, 'G'), (1 << 20, 'M'), (1 << 10, 'K')].into_iter().find(|(size, _)| bytes >= *size);
    unit.map_or(format!("{bytes}B"), |(size, letter)| format!("{:.2}{letter}", bytes as f64 / size as f64))
}

/// What the server does with its files.
fn work(info: &str) -> String {
    let all = [("rdb_bgsave_in_progress", "SAVE"), ("aof_rewrite_in_progress", "AOF"), ("loading", "LOAD")];
    let running = all.into_iter().filter(|(name, _)| number(info, name) == Some(1));
    running.map(|(_, word)| word).collect::<Vec<_>>().join("+")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_columns_of_redis_cli() {
        let info = "used_memory:1426063\r\nconnected_clients:1\r\nblocked_clients:0\r\ntotal_commands_processed:134\r\n\
                    total_connections_received:23\r\nrdb_bgsave_in_progress:1\r\naof_rewrite_in_progress:1\r\n\
                    db0:keys=4,expires=0\r\ndb7:keys=5,expires=1\r\n";
        assert_eq!(
            line(info, Some(133)),
            "9          1.36M    1       0       134 (+1)            23          SAVE+AOF"
        );
    }
}
