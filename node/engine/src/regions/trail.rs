//! The last changes of a large graph, so that a link which has sent the graph once need not send it again.
//!
//! A *mark* names the contents of a graph: a hash of the payload that was sent first and of all changes since. Trails are in memory only.
//! Without one, or where the receiver has other contents, the whole graph is sent.

use proto::resp::{Limits, Request, encode_command, parse_request};
use std::collections::VecDeque;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The changes that are kept take at most this part of the graph's memory.
const SHARE: usize = 8;
/// Links that are remembered: two for each region that there can be.
const LINKS_MAX: usize = 32;

pub(crate) struct Trail {
    pub(super) mark: u64,
    /// Each is a RESP array: the mark before it, and its effects.
    steps: VecDeque<u8>,
    /// Bytes of steps that are forgotten.
    start: usize,
    /// Each link, and up to which byte it has sent the steps. The one that is furthest behind is the first.
    sent: VecDeque<(u64, usize)>,
}

impl Trail {
    pub(super) fn new(mark: u64) -> Trail {
        Trail { mark, steps: VecDeque::new(), start: 0, sent: VecDeque::new() }
    }

    /// The graph has changed, and takes so many bytes now.
    pub fn push(&mut self, effects: &[&[u8]], graph_bytes: usize) {
        let end = self.end() + effects.iter().map(|bytes| bytes.len()).sum::<usize>();
        self.sent.retain(|(_, at)| end - at <= graph_bytes / SHARE);
        self.forget_sent();
        if !self.sent.is_empty() {
            let mut step = Vec::new();
            encode_command(&[&[&self.mark.to_le_bytes()[..]], effects].concat(), &mut step);
            self.steps.extend(&step);
        }
        self.mark = mark_after(self.mark, effects);
    }

    /// The steps that a link has not sent yet. `None`: it has to send the whole graph. Afterwards it counts as having sent everything.
    pub(super) fn take(&mut self, link: u64) -> Option<Vec<u8>> {
        let known =
            self.sent.iter().position(|(own, _)| *own == link).and_then(|place| self.sent.remove(place));
        let steps = known.map(|(_, at)| self.steps.range(at - self.start..).copied().collect());
        if self.sent.len() == LINKS_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((link, self.end()));
        self.forget_sent();
        steps
    }

    fn end(&self) -> usize {
        self.start + self.steps.len()
    }

    fn forget_sent(&mut self) {
        let start = self.sent.front().map_or(self.end(), |(_, at)| *at);
        self.steps.drain(..start - std::mem::replace(&mut self.start, start));
        self.steps.shrink_to(4 * self.steps.len());
    }
}

fn mark_after(mark: u64, effects: &[&[u8]]) -> u64 {
    effects.iter().fold(mark, |mark, bytes| xxh3_64_with_seed(bytes, mark))
}

/// The effects of those steps that lead from one mark to another. `None`: they do not.
pub(super) fn between(mut from: u64, to: u64, steps: &[u8]) -> Option<Vec<Vec<&[u8]>>> {
    let (mut at, mut found, limits) = (0, Vec::new(), Limits::authenticated(usize::MAX));
    while from != to {
        let mut spans = Vec::new();
        let Ok(Request::Command { end }) = parse_request(steps, at, &limits, &mut spans, &mut None) else {
            return None;
        };
        // The first may have come by way of another region.
        if spans.first()?.of(steps) == from.to_le_bytes() {
            let effects = Vec::from_iter(spans[1..].iter().map(|span| span.of(steps)));
            from = mark_after(from, &effects);
            found.push(effects);
        }
        at = end;
    }
    Some(found)
}
