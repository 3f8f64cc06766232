import subprocess

import pytest

import process
from last_long import LastLong
from main import cause_of
from schedule import next_step, run_all
from table import SCRIPTS, Step, Table


@pytest.fixture(autouse=True)
def own_logs(tmp_path, monkeypatch):
    monkeypatch.setattr(process, "TARGET", tmp_path)


def step(name, command="true", **more):
    return Step(name, "", command, network=True, **more)


def failures(*steps):
    return {result.step.name: result.failure for result in run_all(list(steps), "run", lambda: 7, 2)}


def test_any_failed_command_fails_its_step_and_those_that_need_it():
    steps = [step("pipe", "false | true\ntrue"), step("a", needs=["pipe"]), step("b", needs=["a"]), step("other")]
    expected = {"pipe": "exit code 1", "a": "not run, since pipe has failed", "b": "not run, since a has failed", "other": ""}
    assert failures(*steps) == expected


def test_a_step_gets_its_seed_and_the_count_of_its_script():
    assert failures(step("a", '[ "$seed $count" = "7 3" ]', counts={"run": 3, "long": 9})) == {"a": ""}


def test_a_step_without_an_end_fails():
    assert failures(step("a", "tail -f /dev/null", minutes=0))["a"].startswith("no end")


def test_tests_that_match_nothing_fail():
    assert failures(step("a", "some_tests echo 'test result: ok. 0 passed'")) == {"a": "exit code 1"}


def test_a_step_that_runs_alone_waits_for_others_and_is_not_overtaken():
    first, alone, last = step("first"), step("alone", alone=True), step("last")
    assert next_step([alone, last], [first], set(), 2) is None
    assert next_step([alone, last], [], set(), 2) == alone
    assert next_step([last], [alone], set(), 2) is None


def test_every_step_of_the_table_is_used():
    table = Table.read(process.ROOT / ".ci/steps.toml")
    used = {step.name for script in SCRIPTS for step in table.with_needs(table.of(script))}
    assert used == set(table.steps)


def test_the_oldest_steps_are_those_that_never_passed_or_longest_ago(tmp_path):
    def commit():
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.org"]
        subprocess.run(["git", *identity, "commit", "-q", "--allow-empty", "-m", "next"], cwd=tmp_path, check=True)
        return LastLong(tmp_path).clean_commit()

    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    (tmp_path / ".ci").mkdir()
    for name in ("old", "new"):
        LastLong(tmp_path).record(name, commit(), 60)
    steps = [step("new"), step("old"), step("never")]
    assert [step.name for step in LastLong(tmp_path).oldest(steps, 6, 1)] == ["old", "never"]
    (tmp_path / "changed").touch()
    assert LastLong(tmp_path).clean_commit() is None


def test_the_summary_repeats_a_panic_from_far_above_or_else_the_last_lines():
    panic, rest = "thread 'a' (7) panicked at a.rs:1:1:\nthe reason", "\n\n" + "line\n" * 100 + "last"
    causes = [cause_of(process.Result(step("a"), 1, "exit code 1", output=output)) for output in (panic + rest, rest)]
    assert causes == [panic, "line\n" * 15 + "last"]
