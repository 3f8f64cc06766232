//! A change feed of the keys that are written all the time: whatever an end has cost, each write that is left has its entry, once.
//! Only an end that may lose writes gives a gap.

use super::plan::{End, Files, Job, Life, Plan};
use crate::city::client::{Answer, Client};
use std::collections::BTreeMap;
use std::net::IpAddr;
use workload::consumer::FeedEntry;

pub(super) const DIRECTIVES: [&str; 2] =
    ["--change-feeds", "stream feed match key:* match left match right values 32 maxlen 0"];

/// The workload of everything would swap and flush its stream.
pub(super) fn is_in(plan: &Plan) -> bool {
    plan.everything.is_none() && plan.seed.is_multiple_of(2)
}

fn may_lose_writes(files: Files, life: &Life) -> bool {
    match (files, life.end) {
        (Files::Snapshots, end) => !matches!(end, End::ShutDown("" | "SAVE")),
        (Files::Log(_), End::ShutDown(_)) => false,
        (Files::Log(fsync), End::Power) if fsync != "always" => true,
        (Files::Log(_), _) => life.jobs.iter().any(|(_, job)| *job == Job::LogAnew),
    }
}

/// Nobody has written for some time. Each of these keys has a slot of its own.
pub(super) async fn check(
    plan: &Plan,
    ip: IpAddr,
    client: &mut Client,
    keys: impl Iterator<Item = String>,
) -> Result<(), String> {
    let Answer::Reply(stream) = client.ask(ip, &["XRANGE", "feed", "-", "+"]).await else {
        return Err("feed: its stream cannot be read".into());
    };
    let mut last = BTreeMap::<String, (i64, String)>::new();
    let mut gaps_left = plan.lives.iter().filter(|life| may_lose_writes(plan.files, life)).count();
    for entry in FeedEntry::all_of(&stream) {
        if entry.number("slot") == Some(-1) && gaps_left > 0 {
            gaps_left -= 1;
            continue;
        }
        let (number, value) = last.entry(entry.text("key")).or_default();
        (*number, *value) = (*number + 1, entry.text("value"));
        if entry.number("n") != Some(*number) {
            return Err(format!("feed: entry {} is not number {number} of its key", entry.id));
        }
    }
    for key in keys {
        let (answer, told) =
            (client.ask(ip, &["GET", &key]).await, last.get(&key).map(|(_, value)| &**value));
        if !matches!(&answer, Answer::Reply(value) if value.as_text() == told) {
            return Err(format!("feed: {key} is {answer:?}, and its last entry has {told:?}"));
        }
    }
    Ok(())
}
