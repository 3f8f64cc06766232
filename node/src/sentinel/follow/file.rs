//! `sentinel.conf` in the node's folder: the groups that it follows, in the lines of Redis's Sentinel. So a copy of such a file
//! can be used, too. Lines that say something else are passed over.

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

pub fn read(text: &str, now_ms: i64) -> Groups {
    let mut groups = Groups::default();
    for line in text.lines() {
        let Some(words) = split_inline(&to_bytes(line)) else { continue };
        let words: Vec<String> = words.iter().map(|word| from_bytes(word)).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        if words.first().is_some_and(|word| word.eq_ignore_ascii_case("sentinel")) {
            read_line(&words[1..], &mut groups, now_ms);
        }
    }
    groups
}

/// `None`: it says nothing that is known here.
fn read_line(words: &[&str], groups: &mut Groups, now_ms: i64) -> Option<()> {
    let place =
        |host: &str, port: &str| Some(Address::new(host, port.parse().ok().filter(|port| *port != 0)?));
    if let ["monitor", name, host, port, quorum] = words {
        let followed = Followed::new(place(host, port)?, quorum.parse().ok()?, now_ms);
        groups.insert((*name).into(), FollowedGroup::new(followed));
        return Some(());
    }
    let [what, name, rest @ ..] = words else { return None };
    let group = groups.get_mut(*name)?;
    match (*what, rest) {
        ("config-epoch", [epoch]) => group.known.epoch = epoch.parse().ok()?,
        ("known-replica" | "known-slave", [host, port]) => group.known.add_server(place(host, port)?, now_ms),
        ("known-sentinel", [host, port, id]) => group.known.add_other(id, place(host, port)?, now_ms),
        (option, [value]) => {
            let option = super::OPTIONS.iter().find(|known| **known == option)?;
            group.options.insert(option, (*value).into());
        }
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_can_be_read() {
        let text = "port 26379\nsentinel myid ab\nsentinel monitor shop 10.0.0.1 6379 2\nsentinel auth-pass shop \"a b\"\n\
            sentinel config-epoch shop 3\nsentinel leader-epoch shop 3\nsentinel known-replica shop 10.0.0.2 6380\n\
            sentinel known-sentinel shop 10.0.0.9 26379 cc\nsentinel current-epoch 3\nsentinel monitor bad 1 x 2\n";
        let groups = read(text, 0);
        let written = text_of(&groups);
        assert_eq!(
            written,
            "sentinel monitor shop 10.0.0.1 6379 2\nsentinel auth-pass shop \"a b\"\nsentinel config-epoch shop 3\n\
             sentinel known-replica shop 10.0.0.2 6380\nsentinel known-sentinel shop 10.0.0.9 26379 cc\n"
        );
        assert_eq!(text_of(&read(&written, 0)), written);
    }
}
