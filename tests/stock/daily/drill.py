"""The restore drill. Follows docs/continuous-backup.md, and checks "What it promises" with the counters."""

import itertools
import json
import random
import shutil
import time

from harness import Server, wait

from .counters import Counters, read_all
from .deployment import Deployment
from .diary import Diary, clock

# A write that was acknowledged so long before the moment is restored.
MARGIN_S = 0.010
# The default of `backup-interval-ms`, and as much again for an upload.
LAG_MAX_S = 10


class Drill:
    def __init__(self, deployment: Deployment, counters: Counters, diary: Diary, draw: random.Random) -> None:
        self.deployment, self.counters, self.diary, self.draw = deployment, counters, diary, draw

    def run(self) -> None:
        """Restores any moment of the day with the tool, and the latest by the start of a server."""
        asked, windows = time.time(), self._windows()
        latest_ms = windows[-1][1]
        self.diary.expect("backup", asked - latest_ms / 1000 <= LAG_MAX_S, f"it ends at {clock(latest_ms / 1000)}")
        [(first_ms, last_ms)] = self.draw.choices(windows, [last - first + 1 for first, last in windows])
        moment_ms = round(self.draw.uniform(first_ms, last_ms))
        self.diary.say(f"restore {clock(moment_ms / 1000)} and {clock(latest_ms / 1000)}")
        self._fetch_and_restore(moment_ms)
        self._start_from_backup(latest_ms)

    def _fetch_and_restore(self, moment_ms: int) -> None:
        deployment, saved = self.deployment, self.deployment.folder / "saved"
        deployment.tool("backup", "fetch", deployment.place, str(saved), "--at", moment_ms)
        with deployment.server({}) as server:
            deployment.tool("cluster", "restore", str(saved), deployment.address(server))
            self._compare(server, moment_ms)
        shutil.rmtree(saved)

    def _start_from_backup(self, moment_ms: int) -> None:
        """The server has the `backup-to` of production, and must leave that place alone."""
        place = self.deployment.place
        with self.deployment.server({"backup-to": place, "restore-from": place, "restore-at": moment_ms}) as server:
            self._compare(server, moment_ms)
            wait("the drill to be foreign", lambda: server.info("backup_state") == "foreign", poll_s=0.2)

    def _compare(self, server: Server, moment_ms: int) -> None:
        moment = moment_ms / 1000
        with server.connect() as client:
            restored = read_all(client)
        for key, value in restored.items():
            history = self.counters.history[key]
            least = max(it.value for it in history if it.acknowledged <= moment - MARGIN_S)
            # A moment is a whole millisecond.
            too_new = min((it.value for it in history if it.sent > moment + 0.001), default=float("inf"))
            fault = f"{key} is restored as {value} for {clock(moment)}. It must be at least {least}, and below {too_new}"
            self.diary.expect("backup", least <= value < too_new, fault)

    def judge(self) -> None:
        """Only a primary that starts may leave a gap."""
        windows, disturbances = self._windows(), self.diary.disturbances
        self.diary.expect("backup", windows[0][0] / 1000 < disturbances[0].began, "the time before the upgrade is lost")
        for (_, began_ms), (ended_ms, _) in itertools.pairwise(windows):
            began, ended = began_ms / 1000, ended_ms / 1000
            is_excused = any(it.may_break_backup and it.began - LAG_MAX_S <= began and ended <= it.ended for it in disturbances)
            self.diary.expect("backup", is_excused, f"it has a gap from {clock(began)} to {clock(ended)}")
        verified = self.deployment.try_tool("backup", "verify", self.deployment.place)
        self.diary.expect("backup", verified.returncode == 0, f"verify fails: {verified.stderr}")
        self.diary.say(f"backup: {len(windows) - 1} gaps. {verified.stdout.strip()}")

    def _windows(self) -> list[tuple[int, int]]:
        listed = json.loads(self.deployment.tool("backup", "list", self.deployment.place, "--json"))
        return [(window["from_ms"], window["to_ms"]) for window in listed["windows"]]
