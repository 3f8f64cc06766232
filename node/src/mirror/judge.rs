//! What a reply of the second system means.

use super::link::Awaited;
use super::queue::{Batch, Expected, Note};
use super::reply::{BEGINNING_MAX, Difference, Digest, Rule, first_error, shown, times_agree};
use super::report::{Found, Verdict};
use crate::env::Env;
use crate::shared::Shared;
use engine::Spec;
use proto::WallMs;
use proto::resp::Refusal;
use proto::resp::{Limits, Span, parse_request};
use std::time::Duration;

/// Clocks and timers of two systems may differ by so much, in ms.
const CLOCK_MS: i64 = 1000;

/// `Err`: the connection is of no more use.
pub fn judge<E: Env>(shared: &Shared<E>, what: Awaited, reply: &[u8], took: Duration) -> Result<(), String> {
    let text = |error: &[u8]| String::from_utf8_lossy(error).into_owned();
    let error = first_error(reply);
    // What stands behind such an answer would be lost as well.
    if let Some(error) =
        error.filter(|error| Refusal::of(error).is_some_and(|refusal| refusal != Refusal::Held))
    {
        return Err(text(error));
    }
    let (batch, number) = match what {
        Awaited::Note(batch, number) => (batch, number),
        Awaited::Copied => match error {
            Some(error) => return Err(format!("copying: {}", text(error))),
            None => return Ok(()),
        },
        Awaited::Asked(_) | Awaited::Own | Awaited::Selected(_) => return Ok(()),
    };
    let note = &batch.notes[number];
    let Some(expected) = &note.expected else {
        error.into_iter().for_each(|error| shared.mirror.report().refuse(error));
        return Ok(());
    };
    let now = shared.env.now().wall;
    let verdict = compare(&batch, note, expected, reply, now);
    shared.mirror.report().add(expected.spec, took.as_micros() as u64, verdict);
    Ok(())
}

fn compare(batch: &Batch, note: &Note, expected: &Expected, theirs: &[u8], now: WallMs) -> Verdict {
    let ours = batch.beginning(note);
    let beginning = &theirs[..theirs.len().min(BEGINNING_MAX)];
    let is_same = match expected.rule {
        Rule::Times(unit_ms) => times_agree(ours, beginning, unit_ms, now.0 - expected.at_ms + CLOCK_MS),
        rule => Digest::of(theirs, rule, expected.digest.has_doubles) == expected.digest,
    };
    if is_same {
        return Verdict::Same;
    }
    if expected.next_expiry_ms <= now.0.saturating_add(CLOCK_MS) {
        return Verdict::Unsure;
    }
    let mut one =
        found(expected.spec, batch.command(note), note.dbs[0], WallMs(expected.at_ms), ours, theirs);
    one.ours = shown(ours, expected.is_cut);
    Verdict::Different(one)
}

/// Two replies to a command that differ.
pub fn found(spec: &'static Spec, command: &[u8], db: u16, at: WallMs, ours: &[u8], theirs: &[u8]) -> Found {
    let mut spans: Vec<Span> = Vec::new();
    let _ = parse_request(command, 0, &Limits::authenticated(usize::MAX), &mut spans, &mut None);
    let args: Vec<&[u8]> = spans.iter().map(|span| span.of(command)).collect();
    let place = spec.key_positions(&args).and_then(|places| places.first().copied());
    let beginning =
        |reply: &[u8]| shown(&reply[..reply.len().min(BEGINNING_MAX)], reply.len() > BEGINNING_MAX);
    Found {
        at,
        command: spec.full_name.clone(),
        db,
        key: place.map(|place| args[place].to_vec()).unwrap_or_default(),
        kind: Difference::between(ours, theirs),
        ours: beginning(ours),
        theirs: beginning(theirs),
    }
}
