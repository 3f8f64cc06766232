//! A snapshot of slots as RESTORE commands, for a server that is to have their keys as well: the target of a slot migration, or
//! that of the mirror. Large filters go in pieces, because the other server does nothing else while it restores a value.

use super::snapshot::{SnapshotSink, SnapshotStart};
use bytes::Bytes;
use engine::commands::sketch::piece::load_commands;
use std::io;
use storage::rdb::{Decoder, Event, Format, LoadOptions, RdbError, Record, dump};
use storage::{Model, Scale, Value};

/// Where the commands go.
pub trait Restorer {
    /// As [`SnapshotSink::begin`].
    fn begin(&mut self, start: &SnapshotStart);
    /// The next key's command.
    fn restore(&mut self, db: u16, args: &[&[u8]]);
    /// A piece of a slot's ledger, if the node is in a region. They follow the keys.
    fn ledger(&mut self, _piece: &[u8]) {}
    /// Sends what there is if it is enough, or if it `is_last` for now. An error ends the snapshot.
    fn send(&mut self, is_last: bool) -> impl Future<Output = io::Result<()>>;
}

/// See the module's head.
pub struct SlotCopy<'a, R> {
    decoder: Decoder,
    /// What the other server reads.
    payload: Format,
    to: &'a mut R,
    /// Keys that were handed to `to`.
    keys: u64,
}

impl<'a, R: Restorer> SlotCopy<'a, R> {
    pub fn new(payload: Format, to: &'a mut R) -> SlotCopy<'a, R> {
        let options = LoadOptions { verify_checksum: false, ..LoadOptions::default() };
        SlotCopy { decoder: Decoder::new(options), payload, to, keys: 0 }
    }

    /// The same copy, which takes smaller values for large ones.
    pub fn at_scale(self, scale: Scale) -> SlotCopy<'a, R> {
        SlotCopy { decoder: self.decoder.at_scale(scale), ..self }
    }

    /// Sends the keys that `next` finds in the bytes that have come.
    async fn decode(&mut self, next: fn(&mut Decoder) -> Result<Option<Event>, RdbError>) -> io::Result<()> {
        let broken = |error| io::Error::other(format!("own snapshot: {error}"));
        while let Some(event) = next(&mut self.decoder).map_err(broken)? {
            let record = match event {
                Event::Key(record) => record,
                Event::Aux(name, piece) if name == engine::regions::piece::AUX => {
                    self.to.ledger(&piece);
                    self.to.send(false).await?;
                    continue;
                }
                _ => continue,
            };
            match &record.value {
                Value::Model(model) if self.load(&record, model).await? => {}
                _ => self.restore(&record).await?,
            }
            self.keys += 1;
        }
        self.to.send(true).await
    }

    async fn restore(&mut self, record: &Record) -> io::Result<()> {
        let payload = dump(record.value.as_ref(), &self.payload);
        let at = record.expire_ms.unwrap_or(0).to_string();
        let args = [b"RESTORE", &record.key[..], at.as_bytes(), &payload, b"REPLACE", b"ABSTTL"];
        self.to.restore(record.db as u16, &args);
        self.to.send(false).await
    }
    /// Sends a value in pieces. False: it is not large, or there are no commands for it.
    async fn load(&mut self, record: &Record, model: &Model) -> io::Result<bool> {
        let Some(commands) = load_commands(&record.key, model) else { return Ok(false) };
        let at = record.expire_ms.map(|at| at.to_string().into_bytes());
        let expiry = at.map(|at| vec![b"PEXPIREAT".to_vec(), record.key.clone(), at]);
        for command in commands.chain(expiry) {
            let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
            self.to.restore(record.db as u16, &args);
            self.to.send(false).await?;
        }
        Ok(true)
    }
}

impl<R: Restorer> SnapshotSink for SlotCopy<'_, R> {
    fn begin(&mut self, start: &SnapshotStart) {
        self.to.begin(start);
    }

    async fn write(&mut self, bytes: Bytes) -> io::Result<()> {
        self.decoder.push(&bytes);
        self.decode(Decoder::next).await
    }

    /// The decoder may still hold a large value and the keys behind it: it tries such a value again only after many more bytes.
    async fn end(&mut self, keys: u64) -> io::Result<()> {
        self.decode(Decoder::next_at_end).await?;
        match self.keys {
            sent if sent == keys => Ok(()),
            sent => Err(io::Error::other(format!("{sent} of the snapshot's {keys} keys were sent"))),
        }
    }
}
