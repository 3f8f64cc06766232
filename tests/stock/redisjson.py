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

from harness import SERVER, check
from sketches import Server

FILES = ["test.py", "test_multi.py", "test_resp3.py", "test_keyspace_notifications.py"]
REASONS = {
}


def main():
    with tempfile.TemporaryDirectory() as folder, Server(SERVER, "--enable-debug-command", "yes") as server:
        # The tests ask a library of their build for the name of the system.
        with open(f"{folder}/paella.py", "w") as file:
            file.write("class Platform:\n    osnick = 'linux'\n")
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
