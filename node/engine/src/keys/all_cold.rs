//! Every command of the table, on values in memory and on values in the store: nobody may notice where they are.

use super::touched::{Words, filled, tokens};
use crate::settings::notify;
use crate::spec::Handler;
use crate::spec::table::Spec;
use crate::testing::Runner;
use crate::{Outcome, Rng};
use storage::MemDisk;

/// What a command answers, tells and hands on.
fn seen(
    runner: &mut Runner,
    spec: &Spec,
    args: &[&[u8]],
) -> (bool, String, Vec<String>, Vec<String>, (u64, u64)) {
    let (outcome, reply) = runner.answer(args);
    let mut reply = String::from_utf8_lossy(&reply).into_owned();
    if spec.command.tips.iter().any(|tip| tip.starts_with("nondeterministic_output")) {
        let mut lines: Vec<&str> = reply.lines().collect();
        lines.sort_unstable();
        reply = lines.join(" ");
    }
    (matches!(outcome, Outcome::Done), reply, runner.replayed(), runner.published(), runner.looked_up())
}

#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn every_command_finds_cold_values() {
    let mut was_cold = 0;
    for_each_line(
        |_| 150,
        |hot, cold, _, spec, args| {
            let expected = seen(hot, spec, args);
            assert_eq!(seen(cold, spec, args), expected, "{}", args.join(&b' ').escape_ascii());
            was_cold += cold.engine.keyspace.tier().expect("it has one").reads().0;
            expected.0
        },
    );
    assert!(was_cold > 1000, "commands found nothing in the store");
}

/// A command answers as it would with a sound disk, or it answers IOERR and has done nothing.
#[test]
#[ignore = "slow: .ci/run slow-tests"]
fn no_command_passes_over_a_value_that_cannot_be_read() {
    let (mut rng, mut failed, mut wrong) = (Rng::new(1), 0, std::collections::BTreeMap::new());
    // With several keys more can go wrong.
    let lines = |spec: &Spec| if spec.is_single_key || spec.command.keys.is_empty() { 15 } else { 100 };
    for_each_line(lines, |hot, cold, disk, spec, args| {
        for key in args.iter().filter(|_| rng.below(3) == 0) {
            cold.engine.keyspace.warm(0, key).expect("the disk is sound");
        }
        disk.set_faults(|faults| faults.failing_reads = u32::MAX);
        let got = seen(cold, spec, args);
        disk.set_faults(|faults| faults.failing_reads = 0);
        let has_failed = got.1.starts_with("-IOERR");
        failed += usize::from(has_failed);
        let is_right = if has_failed {
            got.2.is_empty() && got.3.is_empty() && args.iter().all(|key| value(hot, key) == value(cold, key))
        } else {
            let expected = seen(hot, spec, args);
            (&got.1, &got.2, &got.3) == (&expected.1, &expected.2, &expected.3)
        };
        if !is_right {
            wrong.insert(spec.full_name.clone(), format!("{}: {got:?}", args.join(&b' ').escape_ascii()));
        }
        // One that has failed may have drawn random numbers.
        got.0 && is_right && !(has_failed && spec.command.tips.contains(&"nondeterministic_output"))
    });
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(failed > 100, "commands met no bad value");
}

fn value(runner: &mut Runner, key: &[u8]) -> Vec<u8> {
    runner.answer(&[b"DUMP", key]).1
}

/// Calls `each` with so many random `lines` of every command, and with two engines that have the same keys: one in memory, one on the
/// disk. It says whether they are good for another line.
fn for_each_line(
    lines: fn(&Spec) -> usize,
    mut each: impl FnMut(&mut Runner, &mut Runner, &MemDisk, &Spec, &[&[u8]]) -> bool,
) {
    const SEED: u64 = 11;
    let table = Runner::hot().engine.table;
    for spec in table.specs().iter().filter(|spec| matches!(spec.command.run, Handler::Keys(_))) {
        // Their replies say how much memory there is, or where values are.
        if ["memory|usage", "object|tier"].contains(&spec.full_name.as_str()) {
            continue;
        }
        let mut options = Vec::new();
        tokens(spec.command.args, &mut options);
        let mut words = Words { rng: Rng::new(SEED + spec.id as u64), options };
        let both = |words: &mut Words| {
            let (seed, disk) = (words.rng.next_u64(), MemDisk::new());
            let runners = [Runner::hot(), Runner::with_store_on(&disk)].map(|mut runner| {
                runner.settings.notify_keyspace_events = notify::ALL | notify::KEYEVENT;
                let mut runner = filled(runner, &words.options, &mut Rng::new(seed));
                _ = (runner.replayed(), runner.published());
                runner
            });
            (runners, disk)
        };
        let ([mut hot, mut cold], mut disk) = both(&mut words);
        for _ in 0..lines(spec) {
            let line = words.command(spec);
            let args: Vec<&[u8]> = line.iter().map(|word| word.as_bytes()).collect();
            if !spec.is_arity(args.len()) {
                continue;
            }
            cold.engine.keyspace.chill_all().expect("the disk has room");
            if !each(&mut hot, &mut cold, &disk, spec, &args) || words.one_in(20) {
                ([hot, cold], disk) = both(&mut words);
            }
        }
    }
}
