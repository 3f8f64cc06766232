#!/usr/bin/env python3
"""The ARM64 build, under qemu-user, does what the build for this machine does.

The code that differs between the two computes checksums, searches tags in hash tables, and measures distances of vectors.

usage: arm64.py FOLDER     It has `shoal-server` and `shoal-cli`, as scripts that start the ARM64 programs.
"""

import os
import subprocess
import sys
from contextlib import ExitStack

from harness import PATIENCE_S, SERVER, Server, check, wait
from harness.ports import HOST
from harness.resp import Word

ARM_SERVER, ARM_CLI = (os.path.join(sys.argv[1], name) for name in ("shoal-server", "shoal-cli"))
DEBUG = ("--enable-debug-command", "yes")
KEYS = 3000
DIMENSIONS = 37

FILL = f"""
for i = 1, {KEYS} do
    redis.call('SET', 'key:' .. i, string.rep(i, i % 90))
    redis.call('HSET', 'hash', 'field:' .. i, i / 7)
    redis.call('ZADD', 'zset', i / 3, i)
    redis.call('PFADD', 'hll', i)
end
for i = 1, {KEYS}, 3 do redis.call('DEL', 'key:' .. i) redis.call('HDEL', 'hash', 'field:' .. i) end
"""


def vector(number: int) -> list[Word]:
    return ["VALUES", DIMENSIONS, *((number * 31 + at * at * number) % 101 - 50 for at in range(DIMENSIONS))]


def fill(server: Server) -> None:
    server.call("EVAL", FILL, 0)
    server.call("JSON.SET", "json", "$", '{"a":[1,2.5,"x"]}')
    for storage in ("NOQUANT", "Q8"):
        for number in range(1, 60):
            server.call("VADD", storage, *vector(number), number, storage)


def answers(server: Server) -> list[object]:
    questions: list[list[Word]] = [["DBSIZE"], ["HLEN", "hash"], ["PFCOUNT", "hll"], ["DUMP", "key:89"], ["JSON.GET", "json"]]
    questions += [["DEBUG", "DIGEST-VALUE", "hash", "zset", "key:2"]]
    questions += [["VSIM", storage, *vector(7), "COUNT", 3, "TRUTH"] for storage in ("NOQUANT", "Q8")]
    return [server.call(*question) for question in questions]


def same_data_and_files() -> None:
    with Server(SERVER, *DEBUG) as native, Server(ARM_SERVER, *DEBUG) as arm:
        for server in (native, arm):
            fill(server)
            server.call("SAVE")
        expected = answers(native)
        check(expected[0] == KEYS * 2 // 3 + 6, f"the keys are missing: {expected[0]}")
        check(answers(arm) == expected, f"{answers(arm)} instead of {expected}")
        for program, writer in ((ARM_SERVER, native), (SERVER, arm)):
            with Server(program, *DEBUG, file=os.path.join(writer.dir, "dump.rdb")) as reader:
                check(answers(reader) == expected, f"{program} reads the other's snapshot as {answers(reader)}")


def mixed_cluster_fails_over() -> None:
    options = ("--cluster-enabled", "yes", "--cluster-node-timeout", 3000, "--appendonly", "yes")
    with ExitStack() as stack:
        nodes = [stack.enter_context(Server(program, *options)) for program in (SERVER, ARM_SERVER, ARM_SERVER)]
        addresses = [f"{HOST}:{node.port}" for node in nodes]
        create = [ARM_CLI, "cluster", "create", *addresses, "--replicas", "2", "--yes"]
        subprocess.run(create, check=True, timeout=2 * PATIENCE_S, stdout=subprocess.DEVNULL)
        check(nodes[0].info("role") == "master", "the first node is not the primary")
        wait("voters", lambda: "cluster_can_fail_over:yes" in nodes[0].cli("CLUSTER", "INFO"))
        client = nodes[0].connect()
        client.call("SET", "key", "value")
        wait("both replicas", lambda: client.call("WAIT", 2, 100) == 2)
        nodes[0].kill()
        wait("an ARM64 node to serve", lambda: any(node.cli("GET", "key").strip() == "value" for node in nodes[1:]))


for test in (same_data_and_files, mixed_cluster_fails_over):
    test()
    print(f"ok: {test.__name__}")
