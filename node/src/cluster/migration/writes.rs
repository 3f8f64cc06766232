//! Which of the writes in the replication stream go to the target of a slot migration.

use crate::mirror::changes::{Change, change_of};
use engine::slot_state::piece;
use engine::{Table, Unit};
use proto::Slot;
use proto::resp::{Limits, Request, Span, parse_request};

/// Calls `each` with the arguments and the bytes of each command.
pub(super) fn each_command(bytes: &[u8], mut each: impl FnMut(&[&[u8]], &[u8])) {
    let (mut at, mut spans, limits) = (0, Vec::<Span>::new(), Limits::authenticated(usize::MAX));
    while let Ok(Request::Command { end }) = parse_request(bytes, at, &limits, &mut spans, &mut None) {
        let args: smallvec::SmallVec<[&[u8]; 8]> = spans.drain(..).map(|span| span.of(bytes)).collect();
        each(&args, &bytes[at..end]);
        at = end;
    }
    assert_eq!(at, bytes.len(), "the stream has whole commands");
}

/// The database that a command selects, if it is SELECT.
pub(super) fn selected(args: &[&[u8]]) -> Option<u16> {
    match args {
        [name, number] if name.eq_ignore_ascii_case(b"select") => {
            std::str::from_utf8(number).ok()?.parse().ok()
        }
        _ => None,
    }
}

/// Of a unit that has several slots or none: the commands for the moving slots, each with its database. The target serves nobody
/// yet, so they need not stay one transaction. `Err`: why the target cannot follow.
pub(super) fn moving_part(
    table: &Table,
    mut db: u16,
    bytes: &[u8],
    is_moving: &dyn Fn(Slot) -> bool,
) -> Result<Vec<(u16, Vec<u8>)>, &'static str> {
    let (mut unit, mut pieces) = (Unit::default(), Vec::new());
    each_command(bytes, |args, bytes| {
        match (selected(args), piece::of_command(args).and_then(piece::slot_of)) {
            (Some(number), _) => db = number,
            (None, Some(slot)) => pieces.extend(is_moving(slot).then(|| (db, bytes.to_vec()))),
            (None, None) => unit.push_raw(db, bytes),
        }
    });
    match change_of(table, &unit, false, is_moving) {
        Change::Parts { parts, lost } if lost.is_empty() => {
            Ok(parts.into_iter().map(|(_, db, command)| (db, command)).chain(pieces).collect())
        }
        Change::Everything => Err("the source was flushed"),
        Change::Parts { .. } | Change::Whole(_) => {
            Err("a command has changed keys of a moving slot and of another together")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::resp::encode_command;

    /// What the target gets of these lines while the slot of `a` moves.
    fn part(lines: &[&str]) -> Result<Vec<String>, &'static str> {
        let mut bytes = Vec::new();
        lines.iter().for_each(|line| encode_command(&Vec::from_iter(line.split(' ')), &mut bytes));
        let parts = moving_part(&crate::commands::table(), 0, &bytes, &|slot| slot == Slot::of_key(b"a"))?;
        let mut lines = Vec::new();
        for (db, command) in parts {
            each_command(&command, |args, _| {
                lines.push(format!("{db}: {}", args.join(&b' ').escape_ascii()))
            });
        }
        Ok(lines)
    }

    #[test]
    fn of_a_unit_of_several_slots_the_target_gets_its_part_or_the_attempt_fails() {
        assert_eq!(
            part(&["MULTI", "DEL b", "DEL a", "SELECT 2", "MSET a 1 b 2", "EXEC"]).unwrap(),
            ["0: DEL a", "2: MSET a 1"]
        );
        assert_eq!(part(&["PING"]), Ok(vec![]));
        assert_eq!(part(&["RENAME b c"]), Ok(vec![]));
        assert!(part(&["RENAME a b"]).is_err());
        assert_eq!(part(&["MULTI", "SET b 1", "FLUSHALL", "EXEC"]), Err("the source was flushed"));
    }
}
