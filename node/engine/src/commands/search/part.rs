//! A search in a cluster: each primary answers for the documents of its slots, and the node that the client has asked joins the answers.

use super::documents::KeyDocuments;
use super::error;
use crate::execute::command_context::Cx;
use crate::{Args, Error};
use proto::{ClusterView, Epoch, Slot};
use search::Index;
use search::parts::{FIGURES_MARK, Figures, LACKS_FIGURES, Round, Slots};
use search::settings::Defaults;
use std::rc::Rc;
use std::sync::Arc;

/// What this node answers for.
pub struct Part {
    pub slots: Slots,
    version: Epoch,
    mark: u64,
    round: Option<Rc<Round>>,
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
    /// `None`: this node has all documents. TRYAGAIN: one of its slots moves key by key, so that no node has all keys of that slot.
    pub fn begin(cx: &Cx) -> Result<Option<Part>, Error> {
        let part = Part::begin_sums(cx)?;
        if cx.keys.cluster.is_some_and(gives_keys_away) {
            return Err(Error::TryAgain);
        }
        Ok(part)
    }

    /// As [`Part::begin`], for sums over the whole index. These count a document at any node that has it.
    pub(super) fn begin_sums(cx: &Cx) -> Result<Option<Part>, Error> {
        if !cx.keys.is_hop && !cx.keys.is_in_one_slot() {
            return Ok(None);
        }
        check_alone(cx)?;
        let Some(view) = cx.keys.cluster else { return Ok(None) };
        let version = view.epoch;
        let mark = cx.keys.engine.search.leaving.mark(version).ok_or(Error::TryAgain)?;
        Ok(Some(Part { slots: slots(view), version, mark, round: None }))
    }

    /// As [`Part::begin`], for a query. `parse` gets its arguments, and the settings of the node that the client has asked.
    pub(super) fn begin_query<Q>(
        cx: &Cx,
        parse: impl FnOnce(Args, Defaults) -> search::Result<Q>,
    ) -> Result<(Option<Part>, Q), Error> {
        let mut part = Part::begin(cx)?;
        let query = match (&mut part, &cx.args[2..]) {
            (Some(part), [args @ .., mark, question]) if *mark == FIGURES_MARK.as_bytes() => {
                let (settings, of_all) = Figures::of_question(question).map_err(error)?;
                part.round = Some(Rc::new(Round::new(of_all, part.slots.clone())));
                parse(args, settings)
            }
            (_, args) => parse(args, cx.keys.engine.search.defaults()),
        };
        Ok((part, query.map_err(error)?))
    }

    /// Whether the node that asks this query, or one that answers it, runs a release without rounds.
    pub(super) fn has_older_nodes(&self) -> bool {
        self.round.is_none()
    }

    /// Answers with what `query` writes, and with this node's figures if they were asked for.
    pub(super) fn answer_query(
        mut self,
        cx: &mut Cx,
        index: &Arc<Index>,
        timeout_ms: u64,
        query: impl FnOnce(&mut KeyDocuments, &Slots, &mut Vec<u8>) -> search::Result<()>,
    ) -> Result<(), Error> {
        let (mut documents, mut written, round) =
            (KeyDocuments::new(cx.keys, index.clone()), Vec::new(), self.round.take());
        let has_all =
            self.slots.0.iter().map(|range| range.last.index() + 1 - range.first.index()).sum::<usize>()
                == Slot::COUNT;
        documents.round = round.clone().filter(|_| !has_all);
        let is_whole =
            documents.run(timeout_ms, |documents| match query(documents, &self.slots, &mut written) {
                Err(error) if error == LACKS_FIGURES => Ok(false),
                result => result.map(|()| true),
            })?;
        self.answer(cx, |out| match round {
            Some(round) => round.own().answer(is_whole.then_some(&written), out),
            None => out.extend_from_slice(&written),
        })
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

fn gives_keys_away(view: &ClusterView) -> bool {
    view.hints.iter().any(|hint| hint.is_migrating && hint.from == view.my_primary())
}

fn slots(view: &ClusterView) -> Slots {
    let mut slots = view.me().slots.clone();
    slots.sort_unstable();
    Slots(slots.into())
}
