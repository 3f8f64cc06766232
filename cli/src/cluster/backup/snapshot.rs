//! A snapshot of a running node, as a replica gets it.

use crate::client::{Address, Client, Login};
use crate::cluster::nodes::connect;
use crate::cluster::{AdminError, Result};
use std::io::Write;
use std::time::Duration;

/// While a node prepares its snapshot it sends an empty line each second.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const MARK_LEN: usize = 40;
/// Of `REDIS0010`, with which an RDB file begins.
const MAGIC_LEN: usize = 9;
/// The byte before an auxiliary field.
const AUX: u8 = 250;
/// Three bytes of LZF stand for 264 at most.
const LZF_RATIO_MAX: usize = 88;

/// The answer to SYNC or PSYNC while it comes.
pub struct Snapshot {
    client: Client,
    /// Bytes that have come and are not used yet.
    rest: Vec<u8>,
    /// What ends it, unless its length came first.
    mark: Option<Vec<u8>>,
    len: u64,
}

impl Snapshot {
    /// Returns when the node has begun the snapshot.
    pub fn ask(address: &Address, login: &Login) -> Result<Snapshot> {
        let mut client = connect(address, login)?;
        Snapshot::prepare(&mut client)?;
        client.send(&["PSYNC", "?", "-1"])?;
        Snapshot::receive(client)
    }

    /// Tells the node that only a snapshot is wanted.
    pub fn prepare(client: &mut Client) -> Result<()> {
        client.set_timeout(Some(SILENCE_MAX));
        // Old nodes refuse what they do not know; then the length comes first, and the stream of writes at the end.
        client.call(&["REPLCONF", "capa", "eof"])?;
        client.call(&["REPLCONF", "rdb-only", "1"])?;
        Ok(())
    }

    /// Returns when the node has begun the snapshot that was asked for on this connection.
    pub fn receive(client: Client) -> Result<Snapshot> {
        let address = client.address.clone();
        let mut snapshot = Snapshot { client, rest: Vec::new(), mark: None, len: u64::MAX };
        loop {
            let line = snapshot.line()?;
            if let Some(mark) = line.strip_prefix("$EOF:").filter(|mark| mark.len() == MARK_LEN) {
                return Ok(Snapshot { mark: Some(mark.into()), ..snapshot });
            }
            if let Some(len) = line.strip_prefix('$').and_then(|len| len.parse().ok()) {
                return Ok(Snapshot { len, ..snapshot });
            }
            if !line.is_empty() && !line.starts_with("+FULLRESYNC") {
                return Err(AdminError::Refused(format!("{address} sends no snapshot: {line}")));
            }
        }
    }

    /// `None`: a mark ends it.
    pub fn announced_len(&self) -> Option<u64> {
        self.mark.is_none().then_some(self.len)
    }

    fn line(&mut self) -> Result<String> {
        loop {
            if let Some(end) = self.rest.iter().position(|b| *b == b'\n') {
                let line: Vec<u8> = self.rest.drain(..=end).collect();
                return Ok(String::from_utf8_lossy(&line).trim().to_string());
            }
            self.rest.extend(self.client.receive_raw()?);
        }
    }

    /// Writes the snapshot to a file. Returns its length.
    pub fn save(
        mut self,
        file: &mut impl Write,
        fail: &impl Fn(std::io::Error) -> AdminError,
    ) -> Result<u64> {
        let (mark, len) = (self.mark.take(), self.len);
        let mut written = 0;
        loop {
            let is_marked = mark.as_ref().is_some_and(|mark| self.rest.ends_with(mark));
            // What may be a part of the mark waits for the rest of it.
            let ready = match mark {
                Some(_) => self.rest.len().saturating_sub(MARK_LEN),
                None => self.rest.len().min((len - written) as usize),
            };
            file.write_all(&self.rest[..ready]).map_err(fail)?;
            self.rest.drain(..ready);
            written += ready as u64;
            if is_marked || written == len {
                return Ok(written);
            }
            self.rest.extend(self.client.receive_raw()?);
        }
    }

    /// The names and values of the auxiliary fields that the snapshot begins with. The rest is not read.
    pub fn fields(mut self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.take(MAGIC_LEN)?;
        let mut fields = Vec::new();
        while self.take(1)? == [AUX] {
            fields.push((self.string()?, self.string()?));
        }
        Ok(fields)
    }

    fn take(&mut self, len: usize) -> Result<Vec<u8>> {
        while self.rest.len() < len {
            self.rest.extend(self.client.receive_raw()?);
        }
        Ok(self.rest.drain(..len).collect())
    }

    /// A string of an RDB file. One that is stored as a number comes as the bytes of that number.
    fn string(&mut self) -> Result<Vec<u8>> {
        match self.take(1)?[0] {
            first @ 0xC0..=0xC2 => self.take(1 << (first - 0xC0)),
            0xC3 => {
                let (stored, len) = (self.length()?, self.length()?);
                let bytes = self.take(stored)?;
                let bytes = (len <= stored * LZF_RATIO_MAX).then(|| lzf::decompress(&bytes, len).ok());
                bytes.flatten().ok_or_else(|| self.unreadable())
            }
            first => self.length_from(first).and_then(|len| self.take(len)),
        }
    }

    fn length(&mut self) -> Result<usize> {
        let first = self.take(1)?[0];
        self.length_from(first)
    }

    fn length_from(&mut self, first: u8) -> Result<usize> {
        let (high, more) = match first {
            ..0x40 => (first, 0),
            0x40..0x80 => (first & 0x3F, 1),
            0x80 => (0, 4),
            _ => return Err(self.unreadable()),
        };
        Ok(self.take(more)?.iter().fold(high.into(), |len, byte| len << 8 | usize::from(*byte)))
    }

    fn unreadable(&self) -> AdminError {
        AdminError::Refused(format!("{} sends a snapshot that cannot be read", self.client.address))
    }
}
