//! Suggestions in RDB files, as RediSearch writes them: their number, then of each its text, score and payload. Texts end with a zero.

use super::module::{Field, Fields, Layout, ModelFields, tag};
use super::object::Stop;
use super::vectors::put_bytes;
use super::write::put_len;
use crate::value::suggestions::Suggestions;

impl Layout for Suggestions {
    const VERSION: u64 = 1;
    fn fields(&self) -> ModelFields {
        Box::new(suggestion_fields(self))
    }
    fn read(version: u64, fields: &mut Fields<'_, '_>) -> Result<Suggestions, Stop> {
        read_suggestions(version, fields)
    }
}

fn suggestion_fields(suggestions: &Suggestions) -> impl Iterator<Item = Field> + Send + use<> {
    let text = |text: &[u8], out: &mut Vec<u8>| put_bytes(out, &[text, b"\0"].concat());
    let leaves = suggestions.leaves().into_iter().map(move |leaf| {
        let mut out = Vec::new();
        for suggestion in leaf.iter() {
            text(&suggestion.text, &mut out);
            put_len(&mut out, tag::DOUBLE);
            out.extend_from_slice(&f64::from(suggestion.score).to_le_bytes());
            text(suggestion.payload.as_deref().unwrap_or_default(), &mut out);
        }
        Field::Written(out)
    });
    std::iter::once(Field::Unsigned(suggestions.items())).chain(leaves)
}

/// Later versions say as well how many documents have a text.
fn read_suggestions(version: u64, fields: &mut Fields<'_, '_>) -> Result<Suggestions, Stop> {
    let mut suggestions = Suggestions::default();
    for _ in 0..fields.unsigned()? {
        let text = fields.bytes()?;
        let score = fields.double()? as f32;
        let payload = if version > 0 { fields.bytes()? } else { Default::default() };
        if version > 1 {
            fields.unsigned()?;
        }
        // The module counts a zero at the end, and writes whatever stands there.
        let without_end = |text: &[u8]| text.split_last().map_or(Vec::new(), |(_, text)| text.to_vec());
        let payload = Some(without_end(&payload)).filter(|payload| !payload.is_empty());
        suggestions.add(&without_end(&text), score, false, payload.as_deref());
    }
    Ok(suggestions)
}

#[cfg(test)]
mod tests {
    use crate::rdb::{Format, dump, restore};
    use crate::value::suggestions::Suggestions;
    use crate::{Collection, Thresholds};

    /// What Redis 7.4.1 with RediSearch 2.10.5 answers to DUMP, with the texts in its order.
    const DUMP: &[u8] = b"\x07\x81\xb6\xb8\x9e\xb7\x2a\x5e\xd0\x01\x02\x03\x05\x03ab\x00\x04\x00\x00\x00\x00\x00\x00\x10\x40\x05\x02qz\x05\x04\xc3\x84b\x00\x04\x00\x00\x00\x00\x00\x00\x00\x40\x05\x01\x00\x05\x03AB\x00\x04\x00\x00\x00\x00\x00\x00\xf0\x3f\x05\x01\x00\x00\x0c\x00\xe6\x61\x42\x75\x5a\xc6\xcd\x01";

    #[test]
    fn suggestions_of_redis_are_read_and_come_back() {
        let value = restore(DUMP, &Thresholds::default()).expect("a payload");
        let suggestions = Suggestions::of(value.as_ref()).expect("suggestions");
        let texts: Vec<_> =
            suggestions.iter().map(|one| (&*one.text, one.score, one.payload.as_deref())).collect();
        let wanted = [(&b"AB"[..], 1.0, None), (b"ab", 4.0, Some(&b"q"[..])), ("Äb".as_bytes(), 2.0, None)];
        assert_eq!(texts, wanted);
        let own = dump(value.as_ref(), &Format { version: 12, ..Format::default() });
        assert_eq!(own.len(), DUMP.len());
        let again = restore(&own, &Thresholds::default()).expect("a payload");
        assert_eq!(Suggestions::of(again.as_ref()).expect("suggestions").items(), 3);
    }
}
