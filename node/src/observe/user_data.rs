//! `hide-user-data-from-log`. Messages name a key as `key '...'`, with its quotes escaped. The name is taken out on the way to
//! the log, because the same message may also be a reply to a client.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

const REDACTED: &str = "*redacted*";

/// For the whole process, as the log is.
static IS_HIDDEN: AtomicBool = AtomicBool::new(false);

pub(super) fn hide(is_hidden: bool) {
    IS_HIDDEN.store(is_hidden, Ordering::Relaxed);
}

/// What the log shows of a text that a user has written, or that may quote one.
pub fn shown(text: &str) -> &str {
    if IS_HIDDEN.load(Ordering::Relaxed) { REDACTED } else { text }
}

/// What the log shows of a message that may name keys.
pub fn without_keys(mut message: &str) -> String {
    const BEFORE: &str = "key '";
    let mut kept = String::new();
    while let Some((head, rest)) = message.split_once(BEFORE) {
        let mut is_escaped = false;
        let end = rest.find(|c| {
            let is_end = c == '\'' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_end
        });
        let (key, rest) = rest.split_at(end.unwrap_or(rest.len()));
        kept.extend([head, BEFORE, shown(key)]);
        message = rest;
    }
    kept + message
}

/// Formats a message by [`without_keys`].
pub(super) struct WithoutKeys;

impl<'w> FormatFields<'w> for WithoutKeys {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'w>, fields: R) -> fmt::Result {
        let mut message = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut message), fields)?;
        out.write_str(&without_keys(&message))
    }
}
