"""Applications with stock clients, which run while a cluster is worked on.

An application is a program of its own in apps/. It is given `cluster`, `sentinel` or `server` (a router) and ports of 127.0.0.1, and
counts with INCR in keys of its own until its input ends. For each line that it reads it writes one: what it has seen since the line before, as
{"replies": 5120, "errors": ["..."], "gap_ms": 12}.
"gap_ms" is the longest time between two replies. A lost write or a wrong reply counts as an error.
"""

import json
import os
import subprocess
import sys

from harness import TARGET, check, peers, wait

APPS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "apps")
MODULES = os.path.join(TARGET, "stock-clients")
PACKAGES = ["redis@6.4.0", "ioredis@6.2.0"]


def install():
    """npm's clients, in a folder of their own. Those of Python are where this runs."""
    peers.npm_install(MODULES, *PACKAGES)


class App:
    """A running application."""

    COMMANDS = {
        "redis-py": [sys.executable, os.path.join(APPS, "redis_py.py")],
        "node-redis": ["node", os.path.join(APPS, "node_redis.js")],
        "ioredis": ["node", os.path.join(APPS, "ioredis.js")],
    }
    NAMES = ",".join(COMMANDS)

    def __init__(self, name, mode, ports):
        self.name, self.mode = name, mode
        environment = {**os.environ, "NODE_PATH": os.path.join(MODULES, "node_modules")}
        command = [*self.COMMANDS[name], mode, *map(str, ports)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                        env=environment)

    def report(self):
        """What it has seen since the last report."""
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        check(line, f"{self.name} has ended with {self.process.poll()}")
        return json.loads(line)

    def wait_for_replies(self):
        """Waits until it is served from now on, and gives back what it has seen by then."""
        total = self.report()

        def is_served():
            seen = self.report()
            total["replies"] += seen["replies"]
            total["errors"] += seen["errors"]
            total["gap_ms"] = max(total["gap_ms"], seen["gap_ms"])
            if seen["errors"] and not seen["replies"]:
                raise RuntimeError(seen["errors"][-1])
            return seen["replies"] > 0
        wait(f"replies to {self.name}", is_served)
        return total

    def end(self):
        self.process.stdin.close()
        self.process.kill()
        self.process.wait()
