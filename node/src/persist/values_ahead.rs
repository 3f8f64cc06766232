//! A stream's commands run one after another, while the clients that sent them had values read side by side. So the stream looks ahead
//! for values that are not in memory, and has them read side by side as well.

use super::Applier;
use crate::cold::reads::{HeldValues, bytes_of};
use crate::env::Env;
use engine::keys::cold_ahead;
use engine::keys::guests::Guests;
use engine::{Args, Engine};
use proto::resp::{Limits, Request, Span, parse_request};
use smallvec::SmallVec;
use std::borrow::Cow;
use storage::Wanted;
use storage::aof::Units;

/// Begun commands above this are not looked at again with each piece that comes.
const BEGUN_MAX: usize = 64 * 1024;

impl<E: Env> Applier<E> {
    /// Has the values read that the commands need which end in `bytes`, the next ones of the stream. They are there until
    /// [`Applier::let_go`].
    pub async fn fetch_ahead(&mut self, bytes: &[u8]) -> HeldValues {
        self.fetch_ahead_up_to(bytes, u64::MAX).await.0
    }

    /// As [`Applier::fetch_ahead`], but no further command is looked at once the values take `value_bytes_max`. Returns also how many of
    /// the bytes may be pushed now: at least one.
    pub async fn fetch_ahead_up_to(&mut self, bytes: &[u8], value_bytes_max: u64) -> (HeldValues, usize) {
        let is_any = self.shared.engine.keyspace.tier().is_some_and(|tier| tier.keys() > 0);
        let (begun, mut held) = (&self.buffer[self.parser.at..], HeldValues::default());
        if !is_any || begun.len() > BEGUN_MAX {
            return (held, bytes.len());
        }
        let input = if begun.is_empty() { Cow::Borrowed(bytes) } else { Cow::Owned([begun, bytes].concat()) };
        let (guests, mut wanted, mut value_bytes) = (&mut self.local.effects.guests, Vec::new(), 0);
        let is_queued = self.parser.is_in_transaction();
        let end = note_until(&self.shared.engine, guests, self.session.db, &input, is_queued, |guests| {
            let more = guests.take_wanted();
            value_bytes += bytes_of(&more);
            wanted.extend(more);
            value_bytes >= value_bytes_max
        });
        // Those of a transaction that has not ended.
        guests.take_wanted();
        self.shared.cold.readers.fetch_these(wanted, guests, &mut held).await;
        (held, end.saturating_sub(begun.len()).max(1))
    }

    /// As [`Applier::fetch_ahead`] for the append-only file, whose commands read their values themselves.
    pub(super) fn read_ahead(&self, units: &Units<'_>) {
        let (engine, mut guests) = (&self.shared.engine, Guests::default());
        let Some(tier) = engine.keyspace.tier().filter(|tier| tier.keys() > 0) else { return };
        units
            .iter()
            .filter(|unit| unit.len() == 1)
            .for_each(|unit| note_all(engine, &mut guests, self.session.db, unit.raw()));
        storage::cold::read_ahead(tier.store(), guests.take_wanted().iter().map(Wanted::place));
    }

    /// The commands have run for which these values were read.
    pub fn let_go(&mut self, held: HeldValues) {
        self.shared.cold.readers.release(&mut self.local.effects.guests, held);
    }
}

/// Whether the commands of a unit need a value that could not be read.
#[cold]
pub(super) fn needs_lost_value(engine: &Engine, db: u16, unit: &[u8]) -> bool {
    let mut guests = Guests::default();
    note_all(engine, &mut guests, db, unit);
    engine
        .keyspace
        .tier()
        .is_some_and(|tier| guests.take_wanted().iter().any(|value| tier.is_lost(value.place())))
}

fn note_all(engine: &Engine, guests: &mut Guests, db: u16, input: &[u8]) {
    note_until(engine, guests, db, input, false, |_| false);
}

/// Notes the values of one command after the other, until that `is_enough`. Returns how much of the input it has gone through.
/// It does not ask within a transaction: none of that would run, and its values would be read again and again. `is_queued`: the input
/// begins in one.
fn note_until(
    engine: &Engine,
    guests: &mut Guests,
    mut db: u16,
    input: &[u8],
    mut is_queued: bool,
    mut is_enough: impl FnMut(&mut Guests) -> bool,
) -> usize {
    let mut at = 0;
    let (limits, mut spans) = (Limits::authenticated(usize::MAX), Vec::<Span>::new());
    while let Ok(Request::Command { end }) = parse_request(input, at, &limits, &mut spans, &mut None) {
        let args: SmallVec<[&[u8]; 8]> = spans.drain(..).map(|span| span.of(input)).collect();
        let args: Args = &args;
        at = end;
        match engine.table.resolve_replayed(args) {
            Ok(spec) if spec.full_name == "select" => {
                db = super::replay::selected(args, engine.keyspace.databases()).unwrap_or(db);
            }
            Ok(spec) if spec.full_name == "multi" => is_queued = true,
            Ok(spec) if spec.full_name == "exec" => is_queued = false,
            Ok(spec) => cold_ahead::note_for(engine, guests, db, spec, args),
            Err(_) => {}
        }
        if !is_queued && is_enough(guests) {
            return at;
        }
    }
    input.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::testing::Runner;

    #[test]
    fn a_look_ahead_does_not_end_within_a_transaction() {
        let mut runner = Runner::with_store();
        runner.run("HSET h f v");
        runner.engine.keyspace.chill_all().unwrap();
        let end_of = |is_queued, lines: &[&str]| {
            let mut input = Vec::new();
            lines
                .iter()
                .for_each(|line| proto::resp::encode_command(&Vec::from_iter(line.split(' ')), &mut input));
            let end = note_until(&runner.engine, &mut Guests::default(), 0, &input, is_queued, |guests| {
                guests.lacks_any()
            });
            input[..end].iter().filter(|byte| **byte == b'*').count()
        };
        assert_eq!(end_of(false, &["HSET h a 1", "HSET h b 2"]), 1);
        assert_eq!(end_of(false, &["MULTI", "HSET h a 1", "HSET h b 2", "EXEC", "HSET h c 3"]), 4);
        assert_eq!(end_of(true, &["HSET h a 1", "HSET h b 2", "EXEC", "HSET h c 3"]), 3);
    }
}
