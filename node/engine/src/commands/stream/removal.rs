//! What became of entries and of the references to them, as it is replayed.
//!
//! Redis 7.0 has neither XDELEX and XACKDEL nor trims that look at references. Its replicas get XACK and XDEL instead.

use crate::execute::command_context::Cx;
use crate::keys::Keys;
use crate::regions::StreamNotes;
use std::collections::BTreeMap;
use storage::{Stream, StreamId};

/// Changes of one stream, noted as they are made.
#[derive(Default)]
pub(super) struct Removal {
    deleted: Vec<StreamId>,
    /// By the name of their group.
    acknowledged: BTreeMap<Vec<u8>, Vec<StreamId>>,
}

impl Removal {
    /// Deletes an entry. Whether it was there.
    pub fn delete(&mut self, stream: &mut Stream, id: StreamId) -> bool {
        let was_there = stream.log.delete(id);
        self.deleted.extend(was_there.then_some(id));
        was_there
    }

    /// Acknowledges an entry for a group. Whether the group waited for that.
    pub fn acknowledge(&mut self, stream: &mut Stream, name: &[u8], id: StreamId) -> bool {
        let was_awaited = stream.with_group(name, |_, group| group.acknowledge(id)) == Some(true);
        if was_awaited {
            self.acknowledged.entry(name.to_vec()).or_default().push(id);
        }
        was_awaited
    }

    pub fn acknowledge_everywhere(&mut self, stream: &mut Stream, id: StreamId) {
        let waits = |(name, group): (&[u8], &storage::value::stream::Group)| {
            group.pending(id).is_some().then(|| name.to_vec())
        };
        let names: Vec<Vec<u8>> = stream.groups().filter_map(waits).collect();
        for name in names {
            self.acknowledge(stream, &name, id);
        }
    }

    /// Entries that something else deleted.
    pub fn note_deleted(&mut self, ids: impl IntoIterator<Item = StreamId>) {
        self.deleted.extend(ids);
    }

    pub fn has_acknowledged(&self) -> bool {
        !self.acknowledged.is_empty()
    }

    pub fn has_deleted(&self) -> bool {
        !self.deleted.is_empty()
    }

    /// Ends the notes of a command with these changes.
    #[inline]
    pub fn tell(&self, keys: &mut Keys<'_>, notes: Option<StreamNotes>) {
        let Some(mut notes) = notes else { return };
        self.acknowledged.iter().for_each(|(group, ids)| notes.pending(group, ids.iter().copied()));
        notes.entries(self.deleted.iter().copied());
        notes.end(keys);
    }

    pub fn replay(&self, cx: &mut Cx) {
        const REPLAYED_AT_ONCE: usize = 1024;
        let key = cx.args[1];
        let mut each = |head: &[&[u8]], ids: &[StreamId]| {
            for part in ids.chunks(REPLAYED_AT_ONCE) {
                let ids: Vec<_> = part.iter().map(|id| id.text()).collect();
                let ids: Vec<&[u8]> = ids.iter().map(|id| &**id).collect();
                cx.replay(&[head, &ids].concat());
            }
        };
        self.acknowledged.iter().for_each(|(group, ids)| each(&[b"XACK", key, group], ids));
        each(&[b"XDEL", key], &self.deleted);
    }
}
