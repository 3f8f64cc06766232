//! The fields of a hash on their way into a reply, all in one allocation.

use crate::args::integer;
use crate::value::Value;
use proto::resp::Reply;

/// Names and values in turn, as the bulk strings of a reply.
#[derive(Default)]
pub struct Pairs {
    bulks: Reply,
    len: usize,
}

impl Pairs {
    pub fn with_capacity(bytes: usize) -> Pairs {
        let mut pairs = Pairs::default();
        pairs.bulks.reserve(bytes);
        pairs
    }
    #[inline]
    pub fn push(&mut self, name: &[u8], value: &[u8]) {
        self.bulks.bulk(name);
        self.bulks.bulk(value);
        self.len += 1;
    }
    /// The same for many, in less time.
    #[inline]
    pub fn extend<'a>(&mut self, pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) {
        self.bulks.bulks(pairs.inspect(|_| self.len += 1).flat_map(|(name, value)| [name, value]));
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }
    pub(crate) fn bytes(&self) -> usize {
        self.bulks.len()
    }
    pub(crate) fn reply(&self, out: &mut Reply) {
        out.raw(self.bulks.as_bytes());
    }
    pub(crate) fn to_fields(&self) -> impl Iterator<Item = (Vec<u8>, Value)> {
        let mut rest = self.bulks.as_bytes();
        std::iter::from_fn(move || Some((take(&mut rest)?.to_vec(), Value::text(take(&mut rest)?))))
    }
}

/// The next bulk string.
fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let line = rest.iter().position(|byte| *byte == b'\r')?;
    let (text, behind) = rest[line + 2..].split_at(integer(&rest[1..line])? as usize);
    *rest = &behind[2..];
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_come_back_whatever_their_bytes() {
        let (mut pairs, all) = (Pairs::default(), [(&b""[..], &b"$1\r\n"[..]), (b"\r", &[7; 300])]);
        pairs.push(all[0].0, all[0].1);
        pairs.extend(all[1..].iter().copied());
        assert_eq!(pairs.len(), 2);
        assert!(pairs.to_fields().eq(all.map(|(name, value)| (name.to_vec(), Value::text(value)))));
    }
}
