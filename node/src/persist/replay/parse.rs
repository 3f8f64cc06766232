//! Turns the bytes of a stream into plans: into one on one thread, or in parts on several.
//!
//! Where a part begins is a guess, since a value may look like a command. A part counts only if the one before it has ended exactly
//! there, outside of a transaction. So the units are the same either way.

use super::plan::Plan;
use super::{Applier, ApplyError, UNIT_BYTES_MAX};
use crate::env::Env;
use engine::Engine;
use engine::execute::decision;
use engine::slot_state::piece;
use proto::resp::{Limits, Partial, Request, Span, parse_request};
use std::ops::Range;

/// Bytes of a part at least. Choice: they take longer than it takes to wake a thread.
const PART_BYTES_MIN: usize = 32 * 1024;
/// Bytes of a unit that is not whole, above which it is not parsed again from its beginning.
const PENDING_BYTES_MAX: usize = 16 * 1024;
/// A plan begins with room for units of this size, in so many bytes of a stream at most.
const USUAL_UNIT_BYTES: usize = 64;
const PLANNED_BYTES_MAX: usize = 512 * 1024;

/// How far a buffer is parsed.
#[derive(Default)]
pub(in crate::persist) struct Parser {
    /// Where the next unit begins, and the next command.
    begin: usize,
    pub at: usize,
    partial: Option<Box<Partial>>,
    /// Commands since an open MULTI.
    open: Option<Vec<Vec<Span>>>,
    /// Why units were passed over, and whether they were transactions.
    pub unknown: Vec<(String, bool)>,
}

impl<E: Env> Applier<E> {
    /// The units of `buffer` that are whole. Its last `new` bytes have just come. With an error the plans have the units before it.
    pub(super) fn plan<'a>(
        &mut self,
        buffer: &'a [u8],
        new: usize,
    ) -> (Vec<Plan<'a>>, Result<(), ApplyError>) {
        let scale = self.shared.env.scale();
        let may_split = self.has_lanes() && buffer.len() - new <= PENDING_BYTES_MAX;
        let count =
            if may_split { (new / scale.of(PART_BYTES_MIN)).min(self.shared.inboxes.len()) } else { 1 };
        let (division, mut plans) = (self.division(), Vec::new());
        let Applier { shared, pool, parser, .. } = self;
        let plan_up_to = |parser: &mut Parser, end: usize| {
            let mut plan = Plan::with_capacity((end - parser.at).min(PLANNED_BYTES_MAX) / USUAL_UNIT_BYTES);
            plan.stream = buffer;
            let parsed = parser.parse(&shared.engine, &buffer[..end], &mut plan);
            (plan, parsed)
        };
        if count > 1 {
            let parse_part = |_, part: &Range<usize>| {
                let mut parser = Parser { begin: part.start, at: part.start, ..Parser::default() };
                let (mut plan, parsed) = plan_up_to(&mut parser, part.end);
                division.divide(&mut plan);
                (part.start, parser, plan, parsed)
            };
            for (start, mut next, plan, parsed) in pool.map(shared, &guess_parts(buffer, count), parse_part) {
                if parser.begin != start {
                    break;
                }
                next.unknown.splice(..0, parser.unknown.drain(..));
                *parser = next;
                plans.push(plan);
                if parsed.is_err() {
                    return (plans, parsed);
                }
            }
        }
        let (rest, parsed) = plan_up_to(parser, buffer.len());
        plans.extend((!rest.units.is_empty()).then_some(rest));
        (plans, parsed)
    }
}

/// Up to `count` parts that follow one another. Each begins with what looks like a command.
fn guess_parts(buffer: &[u8], count: usize) -> Vec<Range<usize>> {
    let len = buffer.len() / count;
    let start_in = |from: usize| Some(from + memchr::memmem::find(&buffer[from..from + len], b"\r\n*")? + 2);
    let starts = (1..count).filter_map(|number| start_in(number * len));
    let bounds: Vec<usize> = [0].into_iter().chain(starts).chain([buffer.len()]).collect();
    bounds.windows(2).map(|pair| pair[0]..pair[1]).collect()
}

impl Parser {
    /// Whether the next command belongs to a transaction.
    pub fn is_in_transaction(&self) -> bool {
        self.open.is_some()
    }

    /// Adds the units that are whole to the plan.
    fn parse<'a>(
        &mut self,
        engine: &Engine,
        buffer: &'a [u8],
        plan: &mut Plan<'a>,
    ) -> Result<(), ApplyError> {
        let (limits, mut spans) = (Limits::authenticated(UNIT_BYTES_MAX), Vec::new());
        loop {
            spans.clear();
            let request = parse_request(buffer, self.at, &limits, &mut spans, &mut self.partial);
            self.at = match request.map_err(|e| ApplyError::Protocol(e.0))? {
                Request::Incomplete => return Ok(()),
                Request::Command { end } => end,
                // An empty line is a sign of life.
                Request::Inline { args, end } if args.is_empty() => end,
                Request::Inline { .. } => return Err(ApplyError::Protocol("expected '*'".into())),
            };
            let (raw, of) = (&buffer[self.begin..self.at], |span: &Span| span.of(buffer));
            let name: &[u8] = spans.first().map_or(b"", of);
            let pushed = match &mut self.open {
                Some(open) if name.eq_ignore_ascii_case(b"EXEC") => {
                    plan.push_transaction(engine, open.iter().map(|spans| spans.iter().map(of)), raw)
                }
                Some(open) => {
                    open.push(spans.clone());
                    continue;
                }
                None if name.eq_ignore_ascii_case(b"MULTI") => {
                    self.open = Some(Vec::new());
                    continue;
                }
                None if is_link_command(name) && !is_piece(&spans, buffer) => {
                    plan.push_passed(spans.iter().map(of), raw);
                    Ok(())
                }
                None => plan.push(engine, spans.iter().map(of), raw),
            };
            let transaction = self.open.take();
            match pushed {
                // A stream goes on behind commands of a later release, as in Redis.
                Err(ApplyError::Unknown(why)) => {
                    self.unknown.push((why, transaction.is_some()));
                    let commands = transaction.iter().flatten().map(|spans| spans.iter().map(of));
                    plan.push_dropped(engine, commands, raw)?;
                }
                pushed => pushed?,
            }
            self.begin = self.at;
        }
    }

    /// Removes the bytes of whole units from the buffer.
    pub fn forget_units(&mut self, buffer: &mut Vec<u8>) {
        let done = std::mem::take(&mut self.begin);
        if done > 0 {
            buffer.drain(..done);
            self.at -= done;
            self.open.iter_mut().flatten().flatten().for_each(|span| span.start -= done as u32);
        }
    }
}

/// Commands that two nodes exchange and that are no part of the data.
fn is_link_command(name: &[u8]) -> bool {
    name.is_empty() || name.eq_ignore_ascii_case(b"PING") || name.eq_ignore_ascii_case(b"REPLCONF")
}

/// Whether a PING carries a piece of a slot's state or the record of a transaction, which are part of the data.
fn is_piece(spans: &[Span], buffer: &[u8]) -> bool {
    let carries = |args: &[&[u8]]| piece::of_command(args).is_some() || decision::of_command(args).is_some();
    matches!(spans, [name, argument] if carries(&[name.of(buffer), argument.of(buffer)]))
}
