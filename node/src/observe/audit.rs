//! A line in the log for each flush, CONFIG SET and change of a user, with the client's user and address.

use super::redact::redacted;
use super::user_data;
use crate::client::registry::Client;
use engine::{Args, Spec};

/// Of one argument, and of all.
const WORD_BYTES_MAX: usize = 128;
const WORDS_MAX: usize = 32;

/// For a command with the flag LOGGED that was accepted. Of a change of users it shows the names, and no rule.
pub fn command(client: &Client, spec: &Spec, args: Args) {
    let names = spec.full_name.split('|').count();
    let words: Vec<&[u8]> = match spec.full_name.as_str() {
        // Without the name, the first rule stands in its place.
        "acl|setuser" if matches!(args[2], [b'>' | b'<' | b'#' | b'!', ..]) => vec![b"(redacted)"],
        "acl|setuser" => vec![args[2]],
        "acl|deluser" => args[2..].to_vec(),
        _ => redacted(spec, args).skip(names).collect(),
    };
    let mut line = spec.full_name.replace('|', " ").to_uppercase();
    for word in words.iter().take(WORDS_MAX) {
        line += &format!(" \"{}\"", user_data::shown(&escaped(word)));
    }
    if words.len() > WORDS_MAX {
        line += &format!(" and {} more", words.len() - WORDS_MAX);
    }
    // The new level may hide a notice.
    let sets_level = words.iter().any(|word| word.eq_ignore_ascii_case(b"loglevel"));
    if sets_level { tracing::warn!("{line} {}", by(client)) } else { tracing::info!("{line} {}", by(client)) }
}

/// `db`: `None` for all.
pub fn flush(client: &Client, db: Option<u16>) {
    let what = db.map_or("FLUSHALL".to_string(), |db| format!("FLUSHDB of database {db}"));
    tracing::info!("{what} {}", by(client));
}

fn by(client: &Client) -> String {
    let user = escaped(client.text().user.as_bytes());
    format!("by user '{}' at {} (client {})", user_data::shown(&user), client.peer_text(), client.id)
}

fn escaped(word: &[u8]) -> String {
    word[..word.len().min(WORD_BYTES_MAX)].escape_ascii().to_string()
}
