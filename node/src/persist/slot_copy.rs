//! A snapshot of slots as RESTORE commands, for a server that is to have their keys as well: the target of a slot migration, or
//! that of the mirror. Graphs and large filters go in pieces, because the other server does nothing else while it restores a value.

use super::snapshot::{SnapshotSink, SnapshotStart};
use bytes::Bytes;
use engine::commands::sketch::piece::load_commands;
use std::io;
use storage::rdb::{Decoder, Event, Format, LoadOptions, RdbError, Record, dump};
use storage::{Model, Scale, Value};

/// The target is silent while it restores a value, so it gets a second more for so many bytes. Choice: a tenth of what a busy machine
/// restores of a time series.
pub(crate) const RESTORED_BYTES_PER_S: usize = 1 << 20;

/// The least that `proto-max-bulk-len` can be.
const ARGUMENT_BYTES: usize = 1 << 20;

/// Where the commands go.
pub trait Restorer {
    /// As [`SnapshotSink::begin`].
    fn begin(&mut self, start: &SnapshotStart);
    /// The next key's command.
    fn restore(&mut self, db: u16, args: &[&[u8]]);
    /// A piece of a slot's state: its ledger for regions, or what it has of change feeds. They follow the keys.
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
        let mut decoder = Decoder::new(options);
        decoder.leave_graphs_undecoded();
        SlotCopy { decoder, payload, to, keys: 0 }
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
                Event::Graph(record) => {
                    self.load_graph(*record).await?;
                    self.keys += 1;
                    continue;
                }
                Event::Aux(name, piece) if engine::slot_state::piece::is_aux(&name) => {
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
        self.send_pieces(record, commands).await.map(|()| true)
    }

    /// Each field of a graph's record is a change, so the graph is not built here.
    async fn load_graph(&mut self, mut record: Record<Vec<Vec<u8>>>) -> io::Result<()> {
        let (fields, key) = (std::mem::take(&mut record.value), &record.key);
        let apply = |(serial, field): (usize, Vec<u8>)| {
            let head = [b"GRAPH.APPLY".to_vec(), key.clone(), serial.to_string().into()];
            head.into_iter().chain(field.chunks(ARGUMENT_BYTES).map(Vec::from)).collect()
        };
        let commands = std::iter::once(vec![b"DEL".to_vec(), key.clone()])
            .chain(fields.into_iter().enumerate().map(apply));
        self.send_pieces(&record, commands).await
    }

    async fn send_pieces<V>(
        &mut self,
        record: &Record<V>,
        commands: impl Iterator<Item = Vec<Vec<u8>>>,
    ) -> io::Result<()> {
        let at = record.expire_ms.map(|at| at.to_string().into_bytes());
        let expiry = at.map(|at| vec![b"PEXPIREAT".to_vec(), record.key.clone(), at]);
        for command in commands.chain(expiry) {
            let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
            self.to.restore(record.db as u16, &args);
            self.to.send(false).await?;
        }
        Ok(())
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
