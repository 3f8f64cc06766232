"""What an operator does to the cluster, and what befalls it. Each event ends with a cluster that is whole."""

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import SERVER, Server, check, start_together, wait

from .deployment import NODE_TIMEOUT_S, Deployment
from .diary import Diary
from .jobs import Jobs

SLOTS_OF_A_SHARD = 8192
# The probes of health see a refusal for so long.
REFUSAL_S = 3


class Operator:
    """A restart would hide a leak. So one node of each shard is `spared`: it changes its role, but is never killed."""

    def __init__(self, deployment: Deployment, jobs: Jobs, diary: Diary, draw: random.Random) -> None:
        self.deployment, self.jobs, self.diary, self.draw = deployment, jobs, diary, draw
        self.spared = [draw.choice(shard) for shard in deployment.shards()]

    def upgrade(self) -> None:
        """Follows "Upgrade a cluster" in docs/upgrades.md, which has Sidekiq pause while a router of 0.3.0 shuts down."""
        self.deployment.install(Path(SERVER).resolve())
        with self.jobs.closed_gate():
            self.restart("upgrade")
        programs = {Path(f"/proc/{node.process.pid}/exe").resolve() for node in self.deployment.nodes}
        check(programs == {Path(SERVER).resolve()}, f"the nodes run {programs}")

    def restart(self, what: str) -> None:
        """A rolling restart. This thread is the service manager that starts what has stopped."""
        deployment = self.deployment
        with self.diary.disturbance(what), ThreadPoolExecutor(1) as pool:
            restart = pool.submit(deployment.tool, "cluster", "restart", deployment.address(), "--yes")
            while not restart.done():
                for node in deployment.nodes:
                    if not node.is_running():
                        check(node.process.returncode == 0, f"{node.port} has crashed: {node.last_words()}")
                        node.launch()
                time.sleep(0.1)
            restart.result()
            deployment.wait_whole()

    def kill_primary(self) -> None:
        """It comes back at once, or when it has been replaced."""
        shard = self._draw_shard()
        primary = self.draw.choice([node for node in shard if node not in self.spared])
        self._promote(primary)
        if self.draw.random() < 0.3:
            self._kill("a primary, which restarts at once", [primary], lambda: None, may_break_backup=True)
        else:
            heirs = [node for node in shard if node is not primary]
            self._kill("a primary", [primary], lambda: wait("the failover", lambda: any(map(_is_primary, heirs)), poll_s=0.2))

    def kill_replicas(self) -> None:
        """Their primary has fewer copies than `min-in-sync`."""
        shard = self._draw_shard()
        [primary] = (node for node in shard if node in self.spared)
        self._promote(primary)
        replicas = [node for node in shard if node is not primary]
        self._kill("the replicas of a shard", replicas, lambda: self._see_refusal(primary, "writes"))

    def kill_most(self) -> None:
        """Most voters are among them, so nobody may serve. A primary may be among them too."""
        self._promote(self.draw.choice(self._draw_shard()))
        victims = [node for node in self.deployment.nodes if node not in self.spared]
        self._kill("most nodes", victims, lambda: self._see_refusal(self.spared[0], "all"), may_break_backup=True)

    def reshard(self) -> None:
        """Most slots of a shard move to the other, and as many move back."""
        deployment, count = self.deployment, self.draw.randrange(SLOTS_OF_A_SHARD * 3 // 4, SLOTS_OF_A_SHARD - 200)
        target = self._draw_shard()[0]
        self.diary.say(f"move {count} slots to {target.port}, and rebalance")
        own_id = str(target.call("CLUSTER", "MYID"))
        deployment.tool("cluster", "reshard", deployment.address(), "--to", own_id, "--slots", count, "--yes")
        time.sleep(NODE_TIMEOUT_S)
        deployment.tool("cluster", "rebalance", deployment.address(), "--yes")
        deployment.wait_whole()

    def _draw_shard(self) -> list[Server]:
        spared = self.draw.choice(self.spared)
        return next(shard for shard in self.deployment.shards() if spared in shard)

    def _promote(self, node: Server) -> None:
        if not _is_primary(node):
            self.diary.say(f"fail over to {node.port}")
            self.deployment.tool("cluster", "failover", self.deployment.address(node))
            self.deployment.wait_whole()

    def _kill(self, what: str, victims: list[Server], meanwhile: Callable[[], object], may_break_backup: bool = False) -> None:
        text = f"kill {what}: {', '.join(str(node.port) for node in victims)}"
        with self.jobs.closed_gate(), self.diary.disturbance(text, may_break_backup):
            for node in victims:
                node.kill()
            meanwhile()
            start_together(victims)
            self.deployment.wait_whole()

    def _see_refusal(self, node: Server, verdict: str) -> None:
        time.sleep(NODE_TIMEOUT_S + REFUSAL_S)
        found, done = node.info("refused_commands"), self.deployment.try_tool("cluster", "check", self.deployment.address(node))
        self.diary.expect("health", found == verdict, f"{node.port} says that it refuses {found}, instead of {verdict}")
        self.diary.expect("health", done.returncode == 1, f"cluster check ends with {done.returncode}: {done.stdout}")


def _is_primary(node: Server) -> bool:
    return node.info("role") == "master"
