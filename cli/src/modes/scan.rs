//! `--scan`, and the walk over all keys that other modes use too.

use super::{ModeError, Result, print, refusal};
use crate::client::Client;
use crate::format::{Style, quoted};
use proto::resp::{Value, split_inline};
use std::time::Duration;

pub(super) type Key = Vec<u8>;

/// Which keys SCAN returns, and about how many at a time.
pub(crate) struct Filter {
    pub pattern: Option<Pattern>,
    pub count: u64,
}

pub(crate) enum Pattern {
    Plain(Vec<u8>),
    /// One word of an inline command.
    Quoted(Vec<u8>),
}

pub(super) fn run(mut client: Client, filter: &Filter, pause: Option<Duration>, style: Style) -> Result<()> {
    let mut scan = Scan::new(filter)?;
    while let Some(keys) = scan.next(&mut client)? {
        let line = |key: Key| if style == Style::Typed { quoted(&key).into_bytes() } else { key };
        print(keys.into_iter().flat_map(|key| line(key).into_iter().chain(*b"\n")).collect::<Vec<u8>>())?;
        if let Some(pause) = pause.filter(|_| !scan.is_done()) {
            std::thread::sleep(pause);
        }
    }
    Ok(())
}

/// One walk. As with SCAN itself, a key may come twice.
pub(super) struct Scan {
    /// `None`: the walk is over.
    cursor: Option<Vec<u8>>,
    options: Vec<Vec<u8>>,
}

impl Scan {
    pub fn new(filter: &Filter) -> Result<Scan> {
        let mut options = vec![b"COUNT".to_vec(), filter.count.to_string().into_bytes()];
        if let Some(pattern) = &filter.pattern {
            options.extend([b"MATCH".to_vec(), pattern.bytes()?]);
        }
        Ok(Scan { cursor: Some(b"0".to_vec()), options })
    }

    /// The keys of the next SCAN, which may be none.
    pub fn next(&mut self, client: &mut Client) -> Result<Option<Vec<Key>>> {
        let Some(cursor) = self.cursor.take() else { return Ok(None) };
        let reply = client.call(&[&[b"SCAN".to_vec(), cursor], self.options.as_slice()].concat())?;
        let (cursor, keys) = page(&reply).ok_or_else(|| refusal("SCAN", &reply))?;
        self.cursor = (cursor != b"0").then(|| cursor.to_vec());
        Ok(Some(keys))
    }

    pub fn is_done(&self) -> bool {
        self.cursor.is_none()
    }
}

/// The cursor and the keys of a reply.
fn page(reply: &Value) -> Option<(&[u8], Vec<Key>)> {
    let [cursor, keys] = reply.as_list()? else { return None };
    let keys = keys.as_list()?.iter().map(|key| key.as_bytes().map(<[u8]>::to_vec)).collect::<Option<_>>()?;
    Some((cursor.as_bytes()?, keys))
}

impl Pattern {
    fn bytes(&self) -> Result<Vec<u8>> {
        match self {
            Pattern::Plain(bytes) => Ok(bytes.clone()),
            Pattern::Quoted(text) => match split_inline(text).as_deref() {
                Some([word]) => Ok(word.clone()),
                _ => Err(ModeError::Failed("--quoted-pattern takes one string in quotes".into())),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_pattern_is_one_word() {
        let bytes = |text: &str| Pattern::Quoted(text.into()).bytes().ok();
        assert_eq!(bytes(r#""a\xff *""#), Some(b"a\xff *".to_vec()));
        assert_eq!([bytes("\"a"), bytes("a b"), bytes("")], [None, None, None]);
    }
}
