//! One event of one key. Its database, slot, number and time are those of its feed, section and group.

use crate::Damaged;
use crate::wire::{Reader, push_bytes, push_number};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entry<'a> {
    pub event: &'a [u8],
    /// `None`: it is about the whole slot.
    pub key: Option<&'a [u8]>,
    /// The other fields, as [`push_field`] writes them. A receiver need not know their names.
    pub fields: &'a [u8],
}

/// Writes a field whose name is `prefix` followed by `name`.
#[inline]
pub fn push_field(out: &mut Vec<u8>, prefix: &[u8], name: &[u8], value: &[u8]) {
    push_number(out, (prefix.len() + name.len()) as u64);
    out.extend_from_slice(prefix);
    out.extend_from_slice(name);
    push_bytes(out, value);
}

impl<'a> Entry<'a> {
    /// It is not known how many entries are missing.
    pub const UNKNOWN_GAP: Entry<'static> = Entry { event: b"gap", key: None, fields: b"\x04lost\x02-1" };
    /// The same of all slots of a stream. It travels in the outbox of one of them.
    pub const STREAM_GAP: Entry<'static> =
        Entry { fields: b"\x04slot\x02-1\x04lost\x02-1", ..Entry::UNKNOWN_GAP };

    pub fn write(&self, out: &mut Vec<u8>) {
        push_bytes(out, self.event);
        push_number(out, self.key.is_some().into());
        if let Some(key) = self.key {
            push_bytes(out, key);
        }
        push_bytes(out, self.fields);
    }

    pub(crate) fn read(from: &mut Reader<'a>) -> Result<Entry<'a>, Damaged> {
        let event = from.bytes()?;
        let key = match from.number::<u8>()? {
            0 => None,
            1 => Some(from.bytes()?),
            _ => return Err(Damaged),
        };
        Ok(Entry { event, key, fields: from.bytes()? })
    }

    pub(crate) fn check(&self) -> Result<(), Damaged> {
        Reader(self.fields).items(|from| from.bytes().and(from.bytes()).map(drop)).collect()
    }

    /// Its fields with `omitted memory` in place of the value. `None`: they would be no shorter.
    pub fn fields_without_value(&self) -> Option<Vec<u8>> {
        let (mut words, mut out) = (self.words(), Vec::new());
        while let Some((name, value)) = words.next().zip(words.next()) {
            if name != b"value" && !name.starts_with(b".") {
                push_field(&mut out, b"", name, value);
            }
        }
        push_field(&mut out, b"", b"omitted", b"memory");
        (out.len() < self.fields.len()).then_some(out)
    }

    /// As [`Entry::write`], with [`Entry::fields_without_value`].
    pub fn write_without_value(&self, out: &mut Vec<u8>) {
        Entry { fields: self.fields_without_value().as_deref().unwrap_or(self.fields), ..*self }.write(out);
    }

    /// Names and values of the other fields, in turn.
    pub fn words(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        Reader(self.fields).items(Reader::bytes).map_while(Result::ok)
    }
}
