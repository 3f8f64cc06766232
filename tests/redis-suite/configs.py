#!/usr/bin/env python3
"""Shoal starts with the configuration files that Redis and Valkey ship, and with all directives and values that they take.

usage: configs.py

Directives, their choices and their ranges are asked of the running peers. The files come from conda-forge and Debian.
"""

import contextlib
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

import source

from harness import PATIENCE_S, SERVER, TARGET, Client, Server, check
from harness.peers import conda_server, stack_command

PEERS = ("redis-server=7.4", "redis-server=8.8", "valkey-server=9.1")
# Words that few directives take. The refusal says what they take instead.
ODD_NUMBERS = ("-99999999999999", "18446744073709551615")


def settings_of(client: Client) -> dict[str, str]:
    words = [word.decode() for word in client.call("CONFIG", "GET", "*")]
    return dict(zip(words[::2], words[1::2], strict=True))


def refusal(program: str, name: str, value: str) -> str:
    """What a peer says to a directive. The line behind it ends the start in any case."""
    command = [program, f"--{name}", value, "--no-such-directive", "1"]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False).stderr


def values_of(program: str, client: Client, name: str, default: str) -> list[str]:
    """The choices of a directive, or the ends of its range."""
    for odd in ODD_NUMBERS if re.fullmatch(r"-?\d+", default) else "?":
        # The second pair is refused in any case, so nothing is set.
        said = client.call("CONFIG", "SET", name, odd, "timeout" if name == "hz" else "hz", "x").decode()
        if "immutable" in said:
            said = refusal(program, name, odd)
        if found := re.search(r"between (-?\d+) and (\d+)|'(yes)' or '(no)'", said):
            return [value for value in found.groups() if value]
        if found := re.search(r"one of the following: (.*)", said):
            return found[1].split(", ")
        if found := re.search(r"class character. Use '(.*)'", said):
            return list(found[1])
    return []


@contextlib.contextmanager
def started(text: str) -> Iterator[Server]:
    Path("shoal.conf").write_text(text)
    with Server(SERVER, "shoal.conf", "--pidfile", "") as server:
        yield server


def all_directives(program: str) -> None:
    """One file has each value of each directive, and then the peer's default, with which Shoal starts."""
    with Server(program) as peer, peer.client() as client:
        defaults = settings_of(client)
        values = {name: [*values_of(program, client, name, default), default] for name, default in defaults.items()}
    lines = [f'{name} "{value}"' for name in values for value in values[name]]
    check(len(lines) > 2 * len(defaults), f"{program} has told only {len(lines)} values")
    with started("\n".join(lines)) as shoal, shoal.client() as client:
        ours = settings_of(client)
    other = {name for name, value in defaults.items() if ours.get(name) != value} - {"dir", "port"}
    check(not other, f"CONFIG GET has other values than the file for {sorted(other)}")
    print(f"{Path(program).parents[1].name}: {len(defaults)} directives, {len(lines)} values")


def debian_files(package: str) -> dict[str, str]:
    """The configuration files at the top of a source package."""
    cache, pattern = Path(TARGET, "redis-suite"), f"{package}_8.*.orig.tar.*"
    if not any(cache.glob(pattern)):
        source.download(str(cache), package)
    with tarfile.open(max(cache.glob(pattern))) as archive:
        wanted = (member for member in archive if re.fullmatch(rf"[^/]+/{package}[^/]*\.conf", member.name))
        return {Path(member.name).name: archive.extractfile(member).read().decode() for member in wanted}


def shipped_files(programs: list[str]) -> None:
    files = debian_files("redis") | debian_files("valkey")
    check(set(files) == {"redis.conf", "redis-full.conf", "valkey.conf"}, f"Debian has {sorted(files)}")
    # redis-full.conf includes this one.
    Path("redis.conf").write_text(files["redis.conf"])
    files["with the examples"] = re.sub(r"^# ((?:search|ts|bf|cf)-\S+ \S+)$", r"\1", files["redis-full.conf"], flags=re.M)
    files |= {str(path): path.read_text() for program in programs for path in Path(program).parents[1].glob("etc/redis.conf")}
    for text in files.values():
        with started(text):
            pass
    print(f"{len(files)} shipped files")


def arguments_of_modules(stack: list[str]) -> None:
    """The modules of Redis Stack's image, with the same arguments for Redis Stack's search and for Shoal."""
    changed = {
        "MAXSEARCHRESULTS": "10000",
        "MAXAGGREGATERESULTS": "10000",
        "MINPREFIX": "1",
        "DEFAULT_DIALECT": "2",
        "MAXEXPANSIONS": "7",
    }
    arguments = ["NOGC", *(word for pair in changed.items() for word in pair)]
    lines = [
        "rediscompat.so",
        f"redisearch.so {' '.join(arguments)}",
        "redistimeseries.so RETENTION_POLICY 20 OSS_GLOBAL_PASSWORD hush",
        "rejson.so",
        "redisbloom.so INITIAL_SIZE 400 CF_MAX_EXPANSIONS 3",
        "redisgears.so v8-plugin-path plugin.so",
    ]
    text = "".join(f"loadmodule /opt/redis-stack/lib/{line}\n" for line in lines)
    with Server(*stack, *arguments) as peer, started("bf-initial-size 5\n" + text) as shoal:
        for name in changed:
            check(shoal.call("FT.CONFIG", "GET", name) == peer.call("FT.CONFIG", "GET", name), f"{name} differs")
        with shoal.client() as client:
            ours = settings_of(client)
        check(
            [ours[name] for name in ("ts-retention-policy", "bf-initial-size", "cf-max-expansions")] == ["20", "400", "3"],
            "arguments",
        )
        log = shoal.log()
        check(
            "TFCALL" in log and "OSS_GLOBAL_PASSWORD has no effect" in log and "hush" not in log, "the log says what is left out"
        )
        shoal.call("CONFIG", "SET", "bf-initial-size", 100)
        shoal.call("CONFIG", "REWRITE")
        shoal.kill()
        shoal.start()
        check(shoal.call("CONFIG", "GET", "bf-initial-size")[1] == "100", "CONFIG REWRITE overrides an argument")
    with started(
        "loadmodule libjson.so\nloadmodule libsearch.so --use-coordinator --reader-threads 2\n"
        "loadmodule libvalkey_bloom.so\nbf.bloom-capacity 7\n"
    ) as shoal:
        check(shoal.call("CONFIG", "GET", "bf-initial-size")[1] == "7", "the modules of Valkey")
    check("loads no modules" in refusal(SERVER, "loadmodule", "libredis_cell.so"), "another module ends the start")
    print("arguments of modules")


def main() -> None:
    programs = [program for package in PEERS if (program := conda_server(package))]
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        for program in programs:
            all_directives(program)
        shipped_files(programs)
        if stack := stack_command():
            arguments_of_modules(stack)


if __name__ == "__main__":
    main()
