//! A search in a cluster: each primary answers for the documents of its slots, and the node that the client has asked joins the answers.

use crate::Error;
use crate::execute::command_context::Cx;
use proto::{ClusterView, Epoch};
use search::parts::Slots;

/// What this node answers for.
pub struct Part {
    pub slots: Slots,
    version: Epoch,
    mark: u64,
}

const NOT_ALONE: Error = Error::text(
    "ERR In a cluster a search asks all primaries, so it can't be part of a transaction or a script",
);

/// Refuses what only all nodes together can do.
pub fn check_alone(cx: &Cx) -> Result<(), Error> {
    let is_here = cx.keys.cluster.is_none() || cx.keys.is_hop || cx.keys.is_replayed;
    if is_here { Ok(()) } else { Err(NOT_ALONE) }
}

impl Part {
    /// `None`: this node has all documents.
    pub fn begin(cx: &Cx) -> Result<Option<Part>, Error> {
        if !cx.keys.is_hop && !cx.keys.is_in_one_slot() {
            return Ok(None);
        }
        check_alone(cx)?;
        let Some(view) = cx.keys.cluster else { return Ok(None) };
        let version = view.epoch;
        let mark = cx.keys.engine.search.leaving.mark(version).ok_or(Error::TryAgain)?;
        Ok(Some(Part { slots: slots(view), version, mark }))
    }

    /// Says only that this node has done its part.
    pub fn confirm(self, cx: &mut Cx) -> Result<(), Error> {
        let mut bytes = Vec::new();
        self.slots.write(&mut bytes);
        cx.out.bulk(&bytes);
        Ok(())
    }

    /// Answers with what `write` writes, unless a slot has left meanwhile: then another node may have answered for it as well.
    pub fn answer(self, cx: &mut Cx, write: impl FnOnce(&mut Vec<u8>)) -> Result<(), Error> {
        let mut bytes = Vec::new();
        self.slots.write(&mut bytes);
        write(&mut bytes);
        if cx.keys.engine.search.leaving.mark(self.version) != Some(self.mark) {
            return Err(Error::TryAgain);
        }
        cx.out.bulk(&bytes);
        Ok(())
    }
}

fn slots(view: &ClusterView) -> Slots {
    let mut slots = view.me().slots.clone();
    slots.sort_unstable();
    Slots(slots.into())
}
