//! The directive `change-feeds`.

use super::bytes::{from_bytes, to_bytes};
use super::{Config, parse_memory};
use changes::FeedId;
use engine::feeds::{Definition, FEEDS_MAX, Pattern};
use engine::settings::notify;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

pub(crate) const DIRECTIVE: &str = "change-feeds";

/// What the voters of a cluster take for one setting.
const TEXT_BYTES_MAX: usize = 4096;
/// Each write copies up to so much while its slot is locked. Choice: some milliseconds.
const VALUE_BYTES_MAX: u64 = 16 << 20;
const OPTIONS: [&str; 6] = ["match", "db", "events", "values", "maxlen", "parts"];

pub(crate) fn definitions(config: &Config) -> Vec<Definition> {
    parse(config.get(DIRECTIVE)).expect("checked when it was set")
}

/// `Err`: what is wrong with a value of the directive.
pub(super) fn check(text: &str) -> Result<(), String> {
    parse(text).map(drop)
}

/// `Err`: a feed is for a database that the node does not have.
pub(crate) fn check_databases(config: &Config, databases: u16) -> Result<(), String> {
    match definitions(config).iter().find(|feed| feed.id.db >= databases) {
        Some(feed) => {
            Err(format!("'db {}' is out of range: the last database is {}", feed.id.db, databases - 1))
        }
        None => Ok(()),
    }
}

fn parse(text: &str) -> Result<Vec<Definition>, String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("the feeds may have at most {TEXT_BYTES_MAX} bytes together"));
    }
    let (mut all, mut words) = (Vec::new(), text.split_whitespace());
    while let Some(word) = words.next() {
        let (option, shown) = (word.to_ascii_lowercase(), word.escape_debug());
        if option != "stream" && !OPTIONS.contains(&&*option) {
            return Err(format!("unknown word '{shown}': a feed has stream, {}", OPTIONS.join(", ")));
        }
        let value = words.next().ok_or_else(|| format!("'{shown}' needs a value"))?;
        match all.last_mut() {
            _ if option == "stream" => all.push(Definition::new(&to_bytes(value))),
            Some(feed) => set(feed, &option, value)
                .map_err(|why| format!("'{shown} {}' {why}", value.escape_debug()))?,
            None => return Err(format!("a feed begins with 'stream KEY', not with '{shown}'")),
        }
    }
    check_streams(&all).map(|()| all)
}

fn set(feed: &mut Definition, option: &str, value: &str) -> Result<(), String> {
    let number = |range: RangeInclusive<u64>| {
        let number = value.parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| format!("needs a number from {} to {}", range.start(), range.end()))
    };
    match option {
        "match" => feed.patterns.push(Pattern::new(&to_bytes(value))),
        "db" => feed.id.db = number(0..=u16::MAX.into())? as u16,
        "events" => feed.classes = classes(value)?,
        "maxlen" => feed.maxlen = number(0..=i64::MAX as u64)? as usize,
        "parts" => feed.id.parts = number(1..=FeedId::PARTS_MAX.into())? as u16,
        _ => {
            let bytes = parse_memory(value).filter(|bytes| *bytes <= VALUE_BYTES_MAX);
            feed.value_bytes_max = bytes.ok_or("needs a size of at most 16mb")? as usize;
        }
    }
    Ok(())
}

/// The letters of channels are passed over, so that the value of `notify-keyspace-events` can be copied.
fn classes(letters: &str) -> Result<u32, &'static str> {
    let set = notify::parse(letters).ok_or("has an unknown letter: use 'Ag$lshzxetdanoc'")?;
    match set & !(notify::KEYSPACE | notify::KEYEVENT | notify::SUBKEYS) {
        0 => Err("names no class of events: use 'Ag$lshzxetdanoc'"),
        set if set & notify::KEY_MISS != 0 => Err("has 'm', and a miss is no change"),
        set => Ok(set),
    }
}

fn check_streams(all: &[Definition]) -> Result<(), String> {
    let shown = |key: &[u8]| from_bytes(key).escape_debug().to_string();
    if let Some(feed) = all.get(FEEDS_MAX) {
        return Err(format!(
            "'stream {}' is one too many: there are at most {FEEDS_MAX} feeds",
            shown(&feed.id.name)
        ));
    }
    let mut seen = BTreeSet::new();
    for Definition { id, .. } in all {
        let keys = (0..id.parts).map(|part| id.stream(part)).chain([id.name.clone()]);
        if let Some(key) =
            BTreeSet::from_iter(keys).into_iter().find(|key| !seen.insert((id.db, key.clone())))
        {
            return Err(format!("two feeds have the stream '{}'", shown(&key)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stream_begins_a_feed() {
        let all =
            parse("STREAM a match x:* match y events Ex values 4kb maxlen 0 parts 3 db 2  stream match")
                .unwrap();
        let first = Definition {
            id: FeedId { db: 2, name: b"a".to_vec(), parts: 3 },
            patterns: vec![Pattern::new(b"x:*"), Pattern::new(b"y")],
            classes: notify::EXPIRED,
            value_bytes_max: 4096,
            maxlen: 0,
        };
        assert_eq!(all, [first, Definition::new(b"match")]);
    }

    #[test]
    fn a_refusal_names_the_wrong_word() {
        let too_many = String::from_iter((0..17).map(|number| format!("stream s{number} ")));
        for (text, word) in [
            ("match x", "'match'"),
            ("stream", "'stream'"),
            ("stream a mach x", "'mach'"),
            ("stream a events Am", "'events Am'"),
            ("stream a events KE", "'events KE'"),
            ("stream a events q", "'events q'"),
            ("stream a values 17mb", "'values 17mb'"),
            ("stream a maxlen -1", "'maxlen -1'"),
            ("stream a parts 0", "'parts 0'"),
            ("stream a stream a parts 2", "'a'"),
            ("stream a parts 2 stream a:1", "'a:1'"),
            (&too_many, "'stream s16'"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(word), "{text}: {error}");
        }
    }
}
