#!/usr/bin/env python3
"""Runs RedisJSON's own tests of commands against Shoal. Each test that fails has its reason below.

usage: redisjson.py FOLDER
FOLDER is a checkout of RedisJSON at v2.8.3. Needs PyPI's RLTest 0.7 and redis 5.0, as those tests do.
"""

import os
import re
import subprocess
import sys
import tempfile

from harness import SERVER, Server, check

FILES = ["test.py", "test_multi.py", "test_resp3.py", "test_keyspace_notifications.py"]
ORDER, DEPTH, OWN_SERVER = "members keep their order when one is deleted", "a document is at most 127 deep", "it starts a server itself"
SMALLER = "documents take less memory"
REASONS = {
    "testMerge": ORDER, "testDelCommand": ORDER, "testForgetCommand": ORDER,
    "testNesting": DEPTH, "testRDBUnboundedDepth": DEPTH,
    "testBackwardRDB": OWN_SERVER, "test_mset_replication_in_aof": OWN_SERVER,
    "testArrWrongChars": "what is no UTF-8 is refused in other words",
    "testDebugCommand": SMALLER, "testResp3.test_resp_default_path": SMALLER,
    "testMergeNested": "text behind a document is an error",
    "testSetBSON": "there is no FORMAT BSON",
    "test_promote_u64_to_f64": "a sum beyond 64 bits is an error, and does not wrap",
}
# The tests ask a library of their build for the name of the system. RLTest speaks RESP2 to a server that it has not started,
# whatever a test asks for.
PAELLA = """
import redis, RLTest
class Platform:
    osnick = "linux"
RLTest.Env.getConnection = lambda env, shardId=1: redis.Redis(env.envRunner.host, env.envRunner.port, decode_responses=True, protocol=env.protocol)
"""


def main():
    with tempfile.TemporaryDirectory() as folder, Server(SERVER, "--enable-debug-command", "yes") as server:
        with open(f"{folder}/paella.py", "w") as file:
            file.write(PAELLA)
        command = [sys.executable, "-m", "RLTest", "--env", "existing-env", "--existing-env-addr", f"127.0.0.1:{server.port}",
                   "--log-dir", folder, "--no-progress", *(word for file in FILES for word in ("-t", file))]
        ran = subprocess.run(command, cwd=f"{sys.argv[1]}/tests/pytest", env={**os.environ, "PYTHONPATH": folder},
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    output = re.sub(r"\x1b\[[0-9;]*m", "", ran.stdout)
    summary = output.partition("Failed Tests Summary")[2]
    failed = set(re.findall(r"^\t\w+:([\w.]+)$", summary, re.M))
    check("[PASS]" in output and failed == set(REASONS), f"{summary or output}\nnot as listed: {sorted(failed ^ set(REASONS))}")
    print(f"{output.count('[PASS]')} passed, {output.count('[SKIP]')} skip themselves, {len(failed)} fail as listed")


if __name__ == "__main__":
    main()
