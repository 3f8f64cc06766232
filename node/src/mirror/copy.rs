//! Copies of slots for the mirror: snapshots, which the control thread makes.

use super::queue::{CopiedKey, Copy};
use super::state::CopyRequest;
use crate::env::Env;
use crate::persist::slot_copy::{Restorer, SlotCopy};
use crate::persist::snapshot::{SnapshotRequest, SnapshotStart, snapshot};
use crate::shared::{Shared, throttle};
use proto::resp::encode_command;
use proto::{Slot, SlotRange};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::rdb::Format;
use tokio::sync::mpsc;

/// Bytes of keys that are handed over at a time, about, and how many such parts may wait.
const CHUNK_BYTES: usize = 64 * 1024;
const CHUNKS_MAX: usize = 64;

/// Copies the slots that are asked for, one request after the other.
pub async fn serve<E: Env>(shared: Arc<Shared<E>>, mut inbox: mpsc::UnboundedReceiver<CopyRequest>) {
    while let Some(CopyRequest { slots, payload_version, done, sent }) = inbox.recv().await {
        let format = Format { version: payload_version, ..Format::default() };
        let request =
            SnapshotRequest { slots: Some(SlotRange::compact(slots.iter().copied())), ..Default::default() };
        let (sender, keys) = mpsc::channel(CHUNKS_MAX);
        let copy = Some(Copy { keys, sent });
        let mut keys = Keys { shared: &shared, slots, copy, sender, chunk: Vec::new(), bytes: 0 };
        let mut sink = SlotCopy::new(format, &mut keys).at_scale(shared.env.scale());
        let result = snapshot(&shared, &request, &mut sink).await;
        // Who has asked may have ended.
        let _ = done.send(result.map(|copy| copy.keys).map_err(|error| error.to_string()));
    }
}

/// Hands keys to the mirror's thread.
struct Keys<'a, E: Env> {
    shared: &'a Shared<E>,
    slots: Vec<Slot>,
    copy: Option<Copy>,
    sender: mpsc::Sender<Vec<CopiedKey>>,
    chunk: Vec<CopiedKey>,
    bytes: usize,
}

impl<E: Env> Restorer for Keys<'_, E> {
    fn begin(&mut self, _start: &SnapshotStart) {
        let copy = self.copy.take().expect("a snapshot begins once");
        self.shared.mirror.queue.begin(self.slots.iter().copied(), copy);
    }

    fn restore(&mut self, db: u16, args: &[&[u8]]) {
        let mut command = Vec::new();
        encode_command(args, &mut command);
        self.bytes += command.len();
        self.chunk.push(CopiedKey { slot: Slot::of_key(args[1]), db, command });
    }

    async fn send(&mut self, is_last: bool) -> io::Result<()> {
        if self.chunk.is_empty() || !is_last && self.bytes < CHUNK_BYTES {
            return Ok(());
        }
        self.bytes = 0;
        let chunk = std::mem::take(&mut self.chunk);
        let ended = |_| io::Error::other("the mirror has ended");
        loop {
            const LOOK: Duration = Duration::from_millis(1);
            match tokio::time::timeout(LOOK, self.sender.reserve()).await {
                Ok(room) => {
                    room.map_err(ended)?.send(chunk);
                    return Ok(());
                }
                // Writes wait for the snapshot, and so for the second system: rather none of it.
                Err(_) if self.shared.state.throttle.load(Ordering::Relaxed) & throttle::SNAPSHOT != 0 => {
                    return Err(io::Error::other(
                        "the second system takes keys more slowly than they change",
                    ));
                }
                Err(_) => {}
            }
        }
    }
}
