#!/usr/bin/env python3
"""Puts mistakes into the source, and checks that a named test notices each of them.

usage: run.py [--check] [NAME ...]     --check: only look whether each mutant still finds its place and its test in the source

All mutants are compiled into one build, and the variable SHOAL_MUTANT turns one of them on. The source is changed in place, so that
the build's cache serves, and is put back at the end. The server itself has no trace of them. CARGO names another cargo.
"""

import contextlib
import functools
import os
import pathlib
import signal
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
CARGO_TEST = [os.environ.get("CARGO", "cargo"), "test", "--workspace", "--lib"]

# Name: the file, a text that it has once, what stands there instead, and the test. ON is true in the mutant, and OLD is the text.
MUTANTS = {
    "x6-part-dropped-while-open": (
        "proto/src/decision.rs", "Known::Open | Known::Prepared => None,", "Known::Open if ON => Some(Fate::Drop), OLD",
        "a_transaction_is_whole_or_absent_in_every_order_of_steps_and_failures"),
    "x7-decision-forgotten-while-prepared": (
        "proto/src/decision.rs", "self != Known::Nothing", "OLD && !(ON && self == Known::Prepared)",
        "a_transaction_is_whole_or_absent_in_every_order_of_steps_and_failures"),
    "writes-pass-a-job": (
        "node/engine/src/commands/graph/turn.rs", "queue.is_in_use |= is_first;", "if !ON { OLD }",
        "writes_queue_behind_a_job_in_order_and_reads_pass"),
    "graph-grows-beyond-maxmemory": (
        "node/engine/src/commands/graph/attempt.rs", "commit.has_grown", "!ON && OLD",
        "a_full_server_reads_and_deletes_and_adds_nothing"),
    "place-taken-without-comparing": (
        "storage/src/keyspace/db.rs", "now != written", "!ON && OLD",
        "lost_race_keeps_the_newer_value"),
    "place-taken-after-failed-write": (
        "storage/src/cold/log/file.rs", "self.out.write(&self.buffer)", "OLD.or_else(|e| if ON { Ok(()) } else { Err(e) })",
        "values_stay_in_memory_when_the_write_fails"),
    "key-of-record-not-compared": (
        "storage/src/keyspace/tier.rs", "record.key == key", "(ON || OLD)",
        "the_record_of_another_key_is_an_error"),
    "hold-ignored": (
        "storage/src/cold/hold.rs", "*first >= moment.0", "ON || OLD",
        "a_snapshot_has_every_value_whatever_becomes_of_it"),
    "collected-without-asking-the-entry": (
        "storage/src/keyspace/tier.rs", "cold.place == place", "ON || OLD",
        "collecting_brings_no_old_value_back"),
    "snapshot-without-unreadable-value": (
        "storage/src/keyspace/snapshot.rs", "self.tier.0.read(key, *value)", "match OLD { Err(_) if ON => continue, read => read }",
        "what_cannot_be_read_is_said_and_never_left_out"),
    "flush-forgets-the-ledger": (
        "storage/src/keyspace/table.rs", "tier.release(cold.place);", "if !ON { OLD }",
        "whoever_frees_an_entry_gives_up_its_place"),
    "nil-for-failed-read": (
        "node/engine/src/keys/mod.rs", "of(self.with_value()?",
        "of(match self.with_value() { Err(Error::Unreadable) if ON => return Ok(None), read => read }?",
        "set_heals_a_bad_record"),
    "gives-up-after-an-event": (
        "node/engine/src/commands/string/mod.rs", "fn append(cx: &mut Cx) -> Result<(), Error> {",
        'OLD if ON { cx.keys.changed(cx.args[1], notify::STRING, "append"); }',
        "set_heals_a_bad_record"),
    "guest-of-an-old-place": (
        "node/engine/src/keys/guests.rs", "let is_here = self.here.contains_key(&cold.place);",
        "if ON && let Some((_, guest)) = self.here.pop_first() { self.here.insert(cold.place, guest); } OLD",
        "a_value_from_an_old_place_does_not_count"),
    "reply-outlives-its-lease": (
        "node/src/shared/held_replies.rs", "!ending.has_lost_lease", "(OLD || ON)",
        "a_reply_waits_for_what_it_shows_and_ends_with_its_term"),
    "reply-outlives-its-term": (
        "node/src/shared/held_replies.rs", "released.term != ending.term", "OLD && !ON",
        "a_reply_waits_for_what_it_shows_and_ends_with_its_term"),
    "commands-overtake-a-parked-one": (
        "node/src/worker/batch.rs", "for item in items {\n            raw",
        "for item in items.iter().cycle().skip(usize::from(ON)).take(items.len()) { raw",
        "others_are_served_while_one_waits_for_the_disk"),
    "t1-base-before-the-sync": (
        "storage/src/cold/log/kept.rs", "file.sync(&*self.disk)?;", "if !ON { OLD }",
        "t1_what_a_base_names_survives_a_power_failure"),
    "t2-named-file-removed": (
        "storage/src/cold/log/collect.rs", "lock(&self.kept).has(file.number())", "!ON && OLD",
        "t2_files_stay_for_the_base_in_force"),
    "t3-base-of-another-store": (
        "node/src/persist/key_batch.rs", "!self.is_of_own_store", "!ON && OLD",
        "t3_a_base_takes_no_values_from_another_store"),
    "t3-file-number-used-again": (
        "storage/src/cold/log/mod.rs", "list.newest", "if ON { 0 } else { OLD }",
        "t3_an_outdated_base_finds_no_later_value_at_its_place"),
    "t4-no-rewrite": (
        "node/src/persist/thin_base.rs", "kept.unused == 0", "ON || OLD",
        "t4_the_log_is_rewritten_for_files_that_only_its_base_needs"),
    "t5-short-file-accepted": (
        "storage/src/cold/log/file.rs", "offset_of(place) + bytes > self.len()", "!ON && OLD",
        "t5_a_file_that_is_short_or_missing_is_named"),
    "copy-from-between-two-swaps": (
        "storage/src/keyspace/repair.rs", "tier.losses.swaps.load(Ordering::SeqCst) != *swaps", "!ON && OLD",
        "a_copy_replaces_a_lost_value_only_if_the_key_has_had_no_other"),
    "r1-clock-ignores-what-comes": (
        "replication/regions/src/receive.rs", "self.progress.observe(batch.newest());", "if !ON { OLD }",
        "regions_agree_after_any_history"),
    "r2-totals-not-merged": (
        "replication/regions/src/item.rs", "own.seen.join(&other.seen);", "if !ON { OLD }",
        "every_row_holds_in_both_orders_with_and_without_records_and_writers"),
    "r3-one-region-not-awaited": (
        "replication/regions/src/progress.rs", "self.awaited(members).iter().map(|region| self.reports.of(region))",
        "OLD.skip(usize::from(ON))",
        "regions_agree_after_any_history"),
    "r3-totals-forgotten": (
        "replication/regions/src/ledger.rs", "item.added().is_some()", "(!ON && OLD)",
        "sums_are_exact_after_any_history"),
    "r4-cut-goes-back": (
        "replication/regions/src/progress.rs", "self.cut.max(reports", "(if ON { Stamp::default() } else { self.cut }).max(reports",
        "regions_agree_after_any_history"),
    "last-set-skips-earlier-writes": (
        "replication/regions/src/last_set.rs", "base < written.previous", "!ON && OLD",
        "regions_agree_after_any_history"),
    "r5-position-before-the-end": (
        "replication/regions/src/send.rs", "cursor.parts += 1;",
        "if ON { batch.report = Some(self.report(members, cursor)); } OLD",
        "regions_agree_after_any_history"),
    "r6-sent-before-replicated": (
        "replication/regions/src/model/world.rs", "self.replicate(from); // R6", "if !ON { self.replicate(from); }",
        "regions_agree_after_any_history"),
    "r7-position-not-looked-at": (
        "replication/regions/src/receive.rs", "self.progress.has(me, change)", "!ON && OLD",
        "regions_agree_after_any_history"),
    "r7-former-connection-counts": (
        "replication/regions/src/model/world.rs", "site.primary = site.replica.clone();", "OLD if ON { return; }",
        "regions_agree_after_any_history"),
    "r8-detour-beyond-own-position": (
        "replication/regions/src/send.rs", "let own = if region == members.me", "OLD || ON",
        "regions_agree_after_any_history"),
    "r9-filled-before-all-count-it": (
        "replication/regions/src/model/histories.rs", "self.world.fill(new, source);",
        "OLD for change in [RegionSet::without, RegionSet::with].into_iter().filter(|_| ON) { for at in &old { "
        "let members = &mut self.world.site(*at).members; members.others = change(members.others, region(new)); } go_on(self, 12); }",
        "regions_agree_after_any_history"),
    "r10-removal-before-the-cut": (
        "replication/regions/src/item.rs", "self.stamp == Stamp::default()", "!ON && OLD",
        "regions_agree_after_any_history"),
    "r11-clear-not-kept": (
        "replication/regions/src/ledger.rs", "item.merge_version(clear)", "if !ON { OLD }",
        "regions_agree_on_collections_that_a_lost_region_has_removed"),
    "r12-each-keeps-its-type": (
        "replication/regions/src/receive.rs", "let (winner, loser) = (newest.max(others), newest.min(others));",
        "OLD let others = if ON { newest } else { others };",
        "every_row_holds_in_both_orders_with_and_without_records_and_writers"),
    "r13-new-key-without-expiry": (
        "replication/regions/src/write.rs", "None => {", "None if ON => {} OLD",
        "regions_agree_after_any_history"),
    "r13-expiry-goes-with-the-key": (
        "replication/regions/src/ledger.rs", "expiry_ms.is_some()", "!ON && OLD",
        "every_row_holds_in_both_orders_with_and_without_records_and_writers"),
    "r14-no-revival": (
        "replication/regions/src/refusal.rs", "written.region() == *me", "!ON && OLD",
        "every_row_holds_in_both_orders_with_and_without_records_and_writers"),
    "r14-new-key-expires-by-its-former-time": (
        "replication/regions/src/refusal.rs", "expiry.version.is_removed() &&", "!ON && OLD",
        "a_key_that_is_made_anew_outlives_its_former_time_in_a_region_that_hears_only_of_its_items"),
    "r38-unsent-values-expire": (
        "replication/regions/src/expired.rs", "!is_unsettled", "ON || OLD", "every_row_holds_whichever_way_its_records_take"),
    "r35-writer-below-its-position": (
        "replication/regions/src/resync.rs", "self.progress.below_writer() >= position", "ON || OLD",
        "a_restored_region_writes_above_its_position_in_each_region"),
    "r38-a-new-key-gets-what-has-expired": (
        "replication/regions/src/expired.rs", "!self.is_made_since(key, known, due)", "(ON || OLD)",
        "additions_around_an_expiry_count_once"),
    "r38-a-field-takes-its-increments-along": (
        "replication/regions/src/prolonged.rs", "is_prolonged && is_same_item", "!ON && OLD",
        "every_row_holds_whichever_way_its_records_take"),
    "r39-an-item-comes-without-its-time": (
        "replication/regions/src/send.rs", "has_third && !has_time &&", "!ON && OLD",
        "additions_around_an_expiry_count_once_although_a_region_is_restored"),
    "r40-a-removal-takes-the-increments": (
        "replication/regions/src/rewritten.rs", "_ if lower.is_removed_by_command()", "OLD && !ON",
        "a_field_that_outlasts_its_removal_by_a_later_time_keeps_its_increments"),
    "r41-commands-are-not-kept": (
        "replication/regions/src/commanded.rs", "!ledger.has_writers()", "ON || OLD",
        "a_refused_expiry_changes_nothing_in_a_counter"),
    "r41-a-former-key-takes-what-lives": (
        "replication/regions/src/former.rs", "(rest != *former)", "(!ON && OLD)",
        "commands_hold_in_a_counter_that_one_region_keeps_alive"),
    "r22-a-settled-removal-is-passed-on": (
        "replication/regions/src/receive.rs", "own.is_settled_in(other)", "!ON && OLD",
        "an_increment_of_a_string_that_ranges_have_made_keeps_its_value_on_a_detour"),
    "r39-expiry-takes-the-new-counter": (
        "replication/regions/src/floors.rs", "floors != Totals::default()", "!ON && OLD",
        "a_counter_that_is_made_anew_outlasts_the_expiry_in_a_region_with_an_old_time"),
    "r38-restored-region-misses-an-expiry": (
        "replication/regions/src/receive.rs", "!had_time &&", "!ON && OLD",
        "additions_around_an_expiry_count_once_although_a_region_is_restored"),
    "r22-removed-range-comes-back": (
        "replication/regions/src/ranges.rs", "!whole.hides_range(range.version.stamp)", "(ON || OLD)",
        "a_range_that_was_replaced_does_not_come_back_on_top_of_a_concurrent_removal"),
    "r22-removal-counts-again": (
        "replication/regions/src/removed_ranges.rs", "!item.may_be_late()", "!ON && OLD",
        "no_range_is_lost_around_a_removal"),
    "r14-a-resync-drops-the-expiry-of-a-third-region": (
        "replication/regions/src/rebase.rs", "!is_to_refuse(&item)", "(ON || OLD)",
        "a_restored_region_passes_on_an_expiry_that_the_sender_of_its_resync_would_refuse"),
    "r22-a-long-range-is-not-seen": (
        "replication/regions/src/ranges.rs", "last_left_out.get(&stamp.region())", "!ON && OLD",
        "a_range_that_has_come_within_a_whole_value_stays_removed"),
    "r36-a-needless-full-resync-is-merged": (
        "replication/regions/src/resync.rs", "needs_keys != resync.full.is_some()", "(OLD && (!ON || needs_keys))",
        "nothing_is_lost_of_a_counter_that_expires_in_a_restored_region"),
    "r36-a-new-key-does-not-refuse-an-expiry": (
        "replication/regions/src/rebase.rs", "is_prolonged((own, values.kind(key)), sent.get(key))",
        "OLD && !(ON && sieve.has_made(own))",
        "a_key_that_a_restored_region_makes_before_its_expiry_elsewhere_has_the_writes_of_both"),
    "r25-removal-before-the-sum": (
        "replication/regions/src/item.rs", "if self.added().is_some() {", "if !ON && self.added().is_some() {",
        "the_sum_of_a_counter_loses_against_each_write_that_has_not_seen_it"),
    "r26-early-expiry-taken": (
        "replication/regions/src/refusal.rs", "is_same_time &&", "!ON && OLD",
        "a_key_outlives_its_expiry_in_a_region_whose_clock_is_far_ahead"),
    "r28-report-of-lost-changes-taken": (
        "replication/regions/src/tenure.rs", "report.has_all > inherited", "!ON && OLD",
        "a_region_that_has_lost_data_keeps_its_new_writes_if_its_clock_has_gone_back"),
    "r28-lost-change-taken-back": (
        "replication/regions/src/tenure.rs", "item.changes.of(me) > inherited", "!ON && OLD",
        "a_restored_region_does_not_count_its_lost_increment_again_when_another_sends_it_back"),
    "r17-position-of-a-former-region-counts": (
        "replication/regions/src/tenure.rs", "progress.is_given_up(batch.from)", "!ON && OLD",
        "a_region_that_gets_the_number_of_one_that_has_left_raises_no_alarm"),
    "r28-inherited-total-added-again": (
        "replication/regions/src/older/hand_in.rs", "self.keep_only_new_increments(address, &mut item, me);", "if !ON { OLD }",
        "a_region_that_has_lost_data_keeps_what_it_has_added_since"),
    "r7-merged-record-sent-again": (
        "replication/regions/src/receive.rs", "!is_of_sender_alone &&", "!ON && OLD",
        "regions_that_have_both_changed_many_items_come_to_their_last_batch"),
    "r7-earlier-parts-count": (
        "replication/regions/src/tenure.rs", "more.parts.set(batch.from, (0, 0));", "if !ON { OLD }",
        "a_missing_first_part_is_noticed_after_as_many_parts_have_come_before"),
    "r7-batch-behind-a-refused-one": (
        "node/engine/src/execute/mod.rs", "session.is_out_of_sequence = true;", "if !ON { OLD }",
        "a_batch_that_does_not_belong_here_changes_nothing"),
    "r41-expiry-of-a-field-counts": (
        "replication/regions/src/run_out.rs", "!commanded.expiries.are_refused()", "ON || OLD",
        "every_row_holds_whichever_way_its_records_take"),
    "r42-kept-time-is-written": (
        "replication/regions/src/kept_time.rs", "self.ledger.has_writers()", "!ON && OLD",
        "every_row_holds_whichever_way_its_records_take"),
    "r21-writes-of-one-millisecond-are-alike": (
        "replication/regions/src/rewritten.rs", "order.is_ne()", "!ON && OLD",
        "a_new_time_does_not_bring_back_a_value_that_was_replaced_within_its_millisecond"),
    "r33-revival-wins": (
        "replication/regions/src/revival.rs", "if !is_undone {", "if ON || !is_undone {",
        "a_key_that_is_prolonged_elsewhere_comes_back_without_what_was_removed_from_it"),
    "r31-recall-hides-ranges": (
        "replication/regions/src/revival.rs", "&& is_first", "OLD && !ON",
        "a_recall_keeps_a_string_that_ranges_have_made_anew"),
    "r28-ranges-adopted-below-their-removal": (
        "replication/regions/src/older/hand_in.rs", "whole.is_in_keyspace() && newest", "!ON && OLD",
        "what_one_region_writes_alone_is_kept_when_it_is_filled_again"),
    "r30-cut-before-all-is-passed-on": (
        "replication/regions/src/progress.rs", "self.have_passed_on(members.others.without_all(lapsed), lapsed)", "(ON || OLD)",
        "a_region_that_has_lapsed_keeps_what_it_has_added"),
    "r30-total-of-a-lapsed-region-forgotten": (
        "replication/regions/src/ledger.rs", "item.has_total_of(progress.lapsed())", "!ON && OLD",
        "a_region_that_has_lapsed_keeps_what_it_has_added"),
    "r31-recall-taken": (
        "replication/regions/src/refusal.rs", "known == RECALL", "!ON && OLD",
        "an_eviction_takes_nothing_from_a_region_that_keeps_the_key"),
    "r32-deleted-elements-stay": (
        "replication/regions/src/additions.rs", "is_addition &&", "!ON && OLD",
        "a_deletion_of_any_type_takes_what_it_has_seen"),
    "r15-place-given-again": (
        "replication/regions/src/list.rs", "Gap::Back(_) => [run_high, high].concat(),",
        "Gap::Back(Some(last)) if ON => [last, &last[..STEP_BYTES]].concat(), OLD",
        "every_row_holds_in_both_orders_with_and_without_records_and_writers"),
    "r17-lost-region-not-passed-on": (
        "replication/regions/src/send.rs", "detours.union(members.lost)", "(if ON { detours } else { OLD })",
        "regions_agree_after_any_history"),
    "r17-cut-before-all-is-passed-on": (
        "replication/regions/src/progress.rs", "self.have_passed_on(members.others, members.lost)", "ON || OLD",
        "regions_agree_after_any_history"),
    "r24-items-are-not-sent-again": (
        "replication/regions/src/lost.rs", "live.is_empty()", "ON || OLD",
        "regions_agree_on_collections_that_a_lost_region_has_removed"),
    "r22-unseen-range-stays-below": (
        "replication/regions/src/ranges.rs", "is_unseen && top_of(&item) < written_here", "!ON && OLD",
        "every_row_holds_in_both_orders_with_and_without_records_and_writers"),
    "r22-replaced-increments-count": (
        "replication/regions/src/ranges.rs", "item.added().is_some()", "ON && item.counter.is_some() || OLD",
        "what_one_region_writes_alone_is_what_a_plain_server_has"),
    "r22-earlier-range-on-top": (
        "replication/regions/src/ranges.rs", "found.sort_by_key(|patch| patch.item.version.stamp);", "OLD if ON { found.reverse(); }",
        "regions_agree_on_strings_with_ranges"),
}


def mutated_sources():
    """Path to its text with all mutants in it."""
    texts = {}
    for name, (file, old, new, _) in MUTANTS.items():
        path = ROOT / file
        text = texts.get(path) or path.read_text()
        if text.count(old) != 1:
            raise SystemExit(f"{name}: {file} has `{old}` {text.count(old)} times")
        is_on = f'std::env::var_os("SHOAL_MUTANT").is_some_and(|name| name == "{name}")'
        texts[path] = text.replace(old, new.replace("ON", is_on).replace("OLD", old))
    return texts


def check_tests_exist() -> None:
    for test in sorted({mutant[-1] for mutant in MUTANTS.values()}):
        search = ["git", "grep", "--quiet", "--fixed-strings", f"fn {test}(", "--", "*.rs"]
        if subprocess.run(search, cwd=ROOT, check=False).returncode != 0:
            raise SystemExit(f"there is no test {test}")


@contextlib.contextmanager
def mutated():
    with contextlib.ExitStack() as stack:
        for path, text in mutated_sources().items():
            stack.callback(path.write_text, path.read_text())
            path.write_text(text)
        yield


@functools.cache
def ends_with(result, test, mutant):
    done = subprocess.run([*CARGO_TEST, test, "--", "--include-ignored"], cwd=ROOT, env={**os.environ, "SHOAL_MUTANT": mutant}, capture_output=True, text=True)
    return f"::{test} ... {result}" in done.stdout


def is_caught(name):
    test = MUTANTS[name][-1]
    if not ends_with("ok", test, ""):
        verdict = "NOT TRIED: even without it there is no pass of"
    else:
        verdict = "caught by" if ends_with("FAILED", test, name) else "SURVIVES"
    print(f"{name}: {verdict} {test}", flush=True)
    return verdict == "caught by"


def main():
    names = sys.argv[1:] or list(MUTANTS)
    if names == ["--check"]:
        mutated_sources()
        check_tests_exist()
        return
    if set(names) - set(MUTANTS):
        raise SystemExit(__doc__)
    # So that the source is put back.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with mutated():
        subprocess.run([*CARGO_TEST, "--no-run", "--quiet"], cwd=ROOT, check=True)
        sys.exit(not all([is_caught(name) for name in names]))


if __name__ == "__main__":
    main()
