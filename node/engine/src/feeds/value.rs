//! A key's expiry time and value as the fields of an entry.

use changes::push_field;
use std::ops::Range;
use storage::value::json::Json;
use storage::{Collection, Entry, Kind, ValueRef};

/// Fields that were written into a buffer, for the feed that takes the largest values.
#[derive(Clone)]
pub(super) struct Copied {
    pub fields: Range<usize>,
    /// Where `type` begins. A feed without values takes what stands before it.
    pub type_at: usize,
    /// The type and the size of the value, if the fields hold it.
    pub value: Option<(Kind, usize)>,
}

/// Writes `expires`, `type`, and the value or why it is omitted. The work is bounded by `bytes_max`, whatever the value's size.
pub(super) fn copy(entry: Option<Entry<'_>>, bytes_max: usize, now_ms: i64, out: &mut Vec<u8>) -> Copied {
    let (copied, value) = (copy_expiry(entry, out), entry.map(|entry| entry.value()));
    if bytes_max == 0 {
        return copied;
    }
    push_field(out, b"", b"type", value.map_or("none", |value| value.kind().name()).as_bytes());
    let value = value.and_then(|value| match push_value(value, bytes_max, now_ms, out) {
        Ok(size) => Some((value.kind(), size)),
        Err(reason) => {
            push_field(out, b"", b"omitted", reason.as_bytes());
            None
        }
    });
    Copied { fields: copied.fields.start..out.len(), value, ..copied }
}

/// As [`copy`], where there is no memory for the value.
pub(super) fn copy_without_value(entry: Entry<'_>, out: &mut Vec<u8>) -> Copied {
    let copied = copy_expiry(Some(entry), out);
    out.extend(omitted(entry.kind(), "memory"));
    Copied { fields: copied.fields.start..out.len(), ..copied }
}

fn copy_expiry(entry: Option<Entry<'_>>, out: &mut Vec<u8>) -> Copied {
    let start = out.len();
    if let Some(at_ms) = entry.and_then(|entry| entry.expire_ms()) {
        push_field(out, b"", b"expires", itoa::Buffer::new().format(at_ms).as_bytes());
    }
    Copied { fields: start..out.len(), type_at: out.len(), value: None }
}

/// The fields of a value that an entry cannot have.
pub(super) fn omitted(kind: Kind, reason: &str) -> Vec<u8> {
    let mut out = Vec::new();
    push_field(&mut out, b"", b"type", kind.name().as_bytes());
    push_field(&mut out, b"", b"omitted", reason.as_bytes());
    out
}

/// Returns the value's size. `Err`: why nothing was written.
fn push_value(
    value: ValueRef<'_>,
    bytes_max: usize,
    now_ms: i64,
    out: &mut Vec<u8>,
) -> Result<usize, &'static str> {
    let fitting = |size: usize| if size <= bytes_max { Ok(size) } else { Err("size") };
    let mut push_text = |text: &[u8]| fitting(text.len()).inspect(|_| push_field(out, b"", b"value", text));
    match value {
        _ if ![Kind::Str, Kind::Hash, Json::KIND].contains(&value.kind()) => Err("type"),
        ValueRef::Cold(_) => Err("flash"),
        ValueRef::Str(text) => push_text(text),
        ValueRef::Hash(hash) => {
            fitting(hash.len())?;
            let live = hash.live(now_ms);
            let size =
                live.iter().try_fold(0, |size, (name, value)| fitting(size + name.len() + value.len()))?;
            live.iter().for_each(|(name, value)| push_field(out, b".", name, value));
            Ok(size)
        }
        _ => {
            let json = Json::of(value).ok_or("type")?;
            // No item takes four times as many bytes in memory as in the text.
            fitting(json.bytes() / 4)?;
            push_text(&json.to_text())
        }
    }
}
