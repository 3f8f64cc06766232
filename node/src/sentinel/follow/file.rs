//! `sentinel.conf` in the node's folder: the groups that it follows, in the lines of Redis's Sentinel. So a copy of such a file
//! can be used, too. Lines that are about Sentinel's own work are passed over, and a `sentinel` line that is not understood is an error.

use super::group::{Address, Followed};
use super::state::{FollowedGroup, Groups};
use crate::config::bytes::{from_bytes, to_bytes};
use crate::config::quoted;
use proto::resp::split_inline;
use std::fmt::Write;

pub fn text_of(groups: &Groups) -> String {
    let mut text = String::new();
    for (name, group) in groups {
        let (name, followed) = (quoted(name), &group.known);
        let mut line = |what: &str, rest: &str| {
            writeln!(text, "sentinel {what} {name} {rest}").expect("memory");
        };
        let place = |at: &Address| format!("{} {}", quoted(&at.host), at.port);
        line("monitor", &format!("{} {}", place(&followed.primary), followed.quorum));
        for (option, value) in &group.options {
            line(option, &quoted(value));
        }
        line("config-epoch", &followed.epoch.to_string());
        for at in followed.servers().filter(|at| **at != followed.primary) {
            line("known-replica", &place(at));
        }
        for (id, at) in followed.others() {
            line("known-sentinel", &format!("{} {}", place(at), quoted(id)));
        }
    }
    text
}

/// What Redis's Sentinel knows, and what has no effect here: for all groups, and for one.
const OF_ALL: [&str; 10] = [
    "myid",
    "current-epoch",
    "announce-ip",
    "announce-port",
    "announce-hostnames",
    "resolve-hostnames",
    "deny-scripts-reconfig",
    "sentinel-user",
    "sentinel-pass",
    "sentinel-auth-pass",
];
const OF_ONE: [&str; 7] = [
    "leader-epoch",
    "notification-script",
    "client-reconfig-script",
    "rename-command",
    "master-reboot-down-after-period",
    "primary-reboot-down-after-period",
    "known-sentinel",
];

/// `Err`: the number of a line, and what is wrong with it. The line itself may have a password.
pub fn read(text: &str, now_ms: i64) -> Result<Groups, String> {
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.starts_with('#')) {
        let words = split_inline(&to_bytes(line)).ok_or(format!("line {number}: Unbalanced quotes"))?;
        let mut words: Vec<String> = words.iter().map(|word| from_bytes(word)).collect();
        words.iter_mut().take(2).for_each(|word| word.make_ascii_lowercase());
        if words.len() > 1 && words[0] == "sentinel" {
            lines.push((number, words));
        }
    }
    // As in Redis, the options of a group may stand before its `monitor` line.
    lines.sort_by_key(|(_, words)| words[1] != "monitor");
    let mut groups = Groups::default();
    for (number, words) in lines {
        let words: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        read_line(&words, &mut groups, now_ms).map_err(|reason| format!("line {number}: {reason}"))?;
    }
    Ok(groups)
}

fn read_line(words: &[&str], groups: &mut Groups, now_ms: i64) -> Result<(), &'static str> {
    const UNKNOWN: &str = "Unrecognized sentinel configuration statement";
    let place = |host: &str, port: &str| {
        port.parse()
            .ok()
            .filter(|port| *port != 0)
            .map(|port| Address::new(host, port))
            .ok_or("Invalid port number")
    };
    let (what, name, rest) = match words {
        ["monitor", name, host, port, quorum] => {
            let quorum =
                quorum.parse().ok().filter(|quorum| *quorum > 0).ok_or("Quorum must be 1 or greater")?;
            groups.insert(
                (*name).into(),
                FollowedGroup::new(Followed::new(place(host, port)?, quorum, now_ms)),
            );
            return Ok(());
        }
        [what, ..] if OF_ALL.contains(what) => return Ok(()),
        [what, name, rest @ ..] if *what != "monitor" => (*what, *name, rest),
        _ => return Err(UNKNOWN),
    };
    let group = groups.get_mut(name).ok_or("No such master with specified name")?;
    match (what, rest, super::OPTIONS.iter().find(|known| **known == what)) {
        ("config-epoch", [epoch], _) => group.known.epoch = epoch.parse().map_err(|_| "Invalid epoch")?,
        ("known-replica" | "known-slave", [host, port], _) => {
            group.known.add_server(place(host, port)?, now_ms)
        }
        ("known-sentinel", [host, port, id], _) => group.known.add_other(id, place(host, port)?, now_ms),
        (_, [value], Some(option)) => _ = group.options.insert(option, (*value).into()),
        _ if OF_ONE.contains(&what) => {}
        _ => return Err(UNKNOWN),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_can_be_read() {
        let text = "port 26379\nsentinel myid ab\nsentinel monitor shop 10.0.0.1 6379 2\nsentinel auth-pass shop \"a b\"\n\
            sentinel config-epoch shop 3\nsentinel leader-epoch shop 3\nsentinel known-replica shop 10.0.0.2 6380\n\
            sentinel known-sentinel shop 10.0.0.9 26379 cc\nsentinel current-epoch 3\n";
        let groups = read(text, 0).unwrap();
        let written = text_of(&groups);
        assert_eq!(
            written,
            "sentinel monitor shop 10.0.0.1 6379 2\nsentinel auth-pass shop \"a b\"\nsentinel config-epoch shop 3\n\
             sentinel known-replica shop 10.0.0.2 6380\nsentinel known-sentinel shop 10.0.0.9 26379 cc\n"
        );
        assert_eq!(text_of(&read(&written, 0).unwrap()), written);
    }

    #[test]
    fn a_line_is_followed_or_refused() {
        let groups = |text: &str| read(text, 0).map(|groups| groups.len());
        assert_eq!(
            groups("# it's ours\r\nSentinel AUTH-PASS a b\r\n SENTINEL MONITOR a 10.0.0.1 6379 2\r\n"),
            Ok(1)
        );
        assert_eq!(
            groups("\nsentinel monitor a 10.0.0.1 6379 ${QUORUM}"),
            Err("line 2: Quorum must be 1 or greater".into())
        );
        assert_eq!(
            groups("sentinel auth-pass a b"),
            Err("line 1: No such master with specified name".into())
        );
        assert!(
            groups("sentinel monitor a 10.0.0.1 6379").is_err()
                && groups("sentinel monitr a 10.0.0.1 6379 2").is_err()
        );
    }
}
