//! The reply to a query, in FalkorDB's two forms. The compact one, which clients ask for, has a code for the type of each value and
//! numbers for names. The verbose one is for people.

mod compact;
mod text;
mod verbose;

pub use text::{Writer, float_text, path_item};

use crate::Result;
use crate::context::Context;
use crate::draft::Statistics;
use crate::value::{Text, Value};
use proto::resp::Reply;
use smallvec::SmallVec;
use storage::value::property_graph::{Entity, Record};

pub fn header(reply: &mut Reply, names: &[Text], is_compact: bool) {
    reply.array(names.len());
    for name in names {
        if is_compact {
            // The kind of the column. There is only one.
            reply.raw(b"*2\r\n:1\r\n");
        }
        reply.bulk(name.as_bytes());
    }
}

/// The caller holds the bytes of earlier cells. An `Err` leaves a part of this one.
pub fn cell(reply: &mut Reply, cx: &Context, value: &Value, is_compact: bool) -> Result<()> {
    let mut cell = Cell { start: reply.len(), reply, cx: *cx };
    if is_compact { cell.compact(value) } else { cell.verbose(value) }
}

pub fn statistics(reply: &mut Reply, statistics: &Statistics, is_cached: bool, elapsed_ns: u64) {
    reply.array(statistics.counts().count() + 2);
    let mut line = |parts: &[&str]| {
        let mut line = SmallVec::<[u8; 64]>::new();
        parts.iter().for_each(|part| line.extend_from_slice(part.as_bytes()));
        reply.bulk(&line);
    };
    let (mut whole, mut fraction) = (itoa::Buffer::new(), itoa::Buffer::new());
    for (name, count) in statistics.counts() {
        line(&[name, ": ", whole.format(count)]);
    }
    line(&["Cached execution: ", if is_cached { "1" } else { "0" }]);
    let six_digits = &fraction.format(MS_NS + elapsed_ns % MS_NS)[1..];
    line(&[
        "Query internal execution time: ",
        whole.format(elapsed_ns / MS_NS),
        ".",
        six_digits,
        " milliseconds",
    ]);
}

struct Cell<'r, 'g, 'w> {
    reply: &'r mut Reply,
    cx: Context<'g, 'w>,
    start: usize,
}

impl<'g> Cell<'_, 'g, '_> {
    /// Before about so many bytes are added.
    #[inline]
    fn prepare(&self, bytes: usize) -> Result<()> {
        self.cx.work.check_room(self.reply.len() - self.start + bytes)?;
        self.cx.work.spend(VALUE_NS + bytes / 4)
    }

    #[inline]
    fn bulk(&mut self, bytes: &[u8]) -> Result<()> {
        self.prepare(bytes.len()).map(|()| self.reply.bulk(bytes))
    }

    /// An entity that the query has deleted is returned as it was.
    fn record(&self, entity: Entity, id: u32) -> Result<Record<'g>> {
        self.cx.record(entity, id).or_else(|error| self.cx.deleted.record(entity, id).ok_or(error))
    }
}

const VALUE_NS: usize = 30;
const MS_NS: u64 = 1_000_000;
