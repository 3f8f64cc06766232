#!/usr/bin/env python3
"""Writes to cache lines that two workers use: for each command, and for each batch. They decide how far more cores help.

A node with an append-only file and a replica runs under valgrind with the tool in shared_lines.c. Each of its two workers has one
client with keys of its own. A row runs with two depths of pipeline. What grows with the depth is counted for each command,
the rest for each batch. A row fails if it writes a shared line for each command, or if its batches write too many.
"""

import argparse
import collections
import contextlib
import platform
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from sweep_load import Line, commands, fixtures_of, pipelines
from sweep_rows import SCRIPTS, WORDS

from harness import SERVER, Server, check, wait

DEPTHS, WARM, TURNS = (8, 72), 10, 40
EACH_COMMAND_MAX, EACH_BATCH_MAX = 0.5, 100
ROWS = [
    "GET @text",
    "SET @a $bytes100",
    "SET @a v; DEL @a",
    "HSET @hash10 m1 v",
    "EVALSHA $sha_limiter 1 @a",
    "FCALL limiter 1 @a",
    "PUBLISH nobody v",
]


def build_tool(folder: Path) -> None:
    """Makes `folder` one that valgrind takes its tools from."""
    cpu = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    prefix = Path(shutil.which("valgrind") or "").resolve().parents[1]
    (core,) = prefix.glob(f"lib*/**/valgrind/libcoregrind-{cpu}-linux.a")
    (preload,) = prefix.glob(f"lib*/**/valgrind/vgpreload_core-{cpu}-linux.so")
    (folder / preload.name).symlink_to(preload)
    names = f"-DVGA_{cpu}=1 -DVGO_linux=1 -DVGP_{cpu}_linux=1 -DVGPV_{cpu}_linux_vanilla=1"
    flags = "-O2 -Wall -Werror -fno-stack-protector -fno-builtin -fno-pie -no-pie -static -nostdlib -u _start"
    flags += " -Wl,-Ttext-segment=0x58000000"
    libraries = f"-lcoregrind-{cpu}-linux -lvex-{cpu}-linux -lgcc -lgcc-sup-{cpu}-linux"
    source, tool = Path(__file__).with_suffix(".c"), folder / f"lines-{cpu}-linux"
    paths = [f"-I{prefix}/include/valgrind", f"-L{core.parent}", "-o", str(tool), str(source)]
    subprocess.run(["cc", *names.split(), *flags.split(), *paths, *libraries.split()], check=True)


def count(lines: list[Line], report: Path, row: str, depth: int) -> collections.Counter[str]:
    """The writes of one batch to shared lines, by function."""
    requests = [pipelines(row, number, depth // len(commands(row))) for number in range(len(lines))]
    for turns in (WARM, TURNS):
        for line in lines:
            line.call("LOLWUT", 1, 1)
        for _ in range(turns):
            for line, request in zip(lines, requests, strict=True):
                line.send(next(request))
                for _ in range(depth):
                    line.read()
    lines[0].call("LOLWUT", 1, 1)
    writes: collections.Counter[str] = collections.Counter()
    for changes, times, function in re.findall(r"^word (\d+) (\d+) (.*)", report.read_text().split("=====")[-2], re.MULTILINE):
        # Memory that is freed and used again changes its worker too, but not in every turn.
        if int(changes) >= TURNS:
            writes[function] += int(times) / TURNS / len(lines)
    return writes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--show", action="store_true", help="print the functions that write")
    is_shown, failed = parser.parse_args().show, []
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        build_tool(Path(folder))
        options = "--workers 2 --workers-active 2 --appendonly yes --repl-diskless-sync-delay 0 --enable-debug-command yes"
        server, report = Server(SERVER, *options.split(), "--slowlog-log-slower-than", -1), Path(folder, "report")
        server.command[:0] = ["env", f"VALGRIND_LIB={folder}", "valgrind", "-q", "--tool=lines", f"--log-file={report}"]
        stack.callback(server.remove)
        server.start()
        replica = Server(SERVER, "--workers", 1, "--replicaof", "127.0.0.1", server.port)
        stack.callback(replica.remove)
        replica.start()
        with Line(replica.port) as line:
            wait("the replica", lambda: line.info("master_link_status") == "up")
        # A new client goes to the worker with the fewest, and the replica's link has one of them.
        lines = [stack.enter_context(Line(server.port)) for _ in range(3)][1:]
        # What goes by the clock would depend on the machine.
        lines[0].calls([["DEBUG", "PAUSE-CRON", 1], ["DEBUG", "SET-SCRIPTS-SHORT", 1]])
        lines[0].calls([["FUNCTION", "LOAD", *WORDS["library"]], *(["SCRIPT", "LOAD", text] for text in SCRIPTS.values())])

        def figures(row: str) -> tuple[float, float]:
            for number, line in enumerate(lines):
                line.calls(commands(f"DEL @a;{fixtures_of(row)}", number))
            few, many = (count(lines, report, row, depth) for depth in DEPTHS)
            each_command = (many.total() - few.total()) / (DEPTHS[1] - DEPTHS[0])
            print(f"{each_command:6.2f} for each command, {few.total() - each_command * DEPTHS[0]:6.1f} for each batch: {row}")
            for function, writes in many.most_common() if is_shown else []:
                print(f"{few[function]:16.1f} {writes:8.1f}  {function}")
            return each_command, few.total()

        check(figures("GET one-key-for-both")[0] >= 1, "the lock of a slot is not counted: do both clients have one worker?")
        for row in ROWS:
            each_command, each_batch = figures(row)
            failed += [row] if each_command > EACH_COMMAND_MAX or each_batch > EACH_BATCH_MAX else []
    check(not failed, f"workers share too much in: {', '.join(failed)}")


if __name__ == "__main__":
    main()
