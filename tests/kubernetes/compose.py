"""Starts the services of packaging/compose.yaml, as Docker Compose itself reads that file."""

import json
import os

from chart import PASSWORD
from container import Container, Engine
from network import run

from harness import PATIENCE_S, ROOT, wait

# USER of the Containerfile.
USER = (100, 101)


class Compose:
    def __init__(self, engine: Engine, program: str) -> None:
        os.environ.update(SHOAL_PASSWORD=PASSWORD, SHOAL_CLUSTER_SECRET="of nodes")
        text = run(program, "-f", f"{ROOT}/packaging/compose.yaml", "config", "--format", "json")
        project = json.loads(text.replace("$$", "$"))
        self.engine, self.services = engine, project["services"]
        self.volumes = {name: engine.new_volume(USER[1]) for name in project["volumes"]}
        self.containers: list[Container] = []
        engine.network.resolve = self._resolve

    def up(self) -> None:
        for name, service in self.services.items():
            volumes = {volume["target"]: self.volumes[volume["source"]] for volume in service["volumes"]}
            container = Container(self.engine, name, self.engine.network.add_host(), USER, service["environment"], volumes)
            container.start(["shoal-entrypoint", *service["command"]])
            self.containers.append(container)
        wait("all containers to be healthy", lambda: all(map(self._is_healthy, self.containers)))

    def down(self) -> None:
        for container in self.containers:
            container.process.terminate()
        while self.containers:
            self.containers.pop().wait_for_end(PATIENCE_S)

    def _is_healthy(self, container: Container) -> bool:
        container.check_alive()
        return container.execute(*self.services[container.name]["healthcheck"]["test"][1:]).returncode == 0

    def _resolve(self, name: str) -> list[str]:
        return [it.ip for it in self.containers if name in self.services[it.name]["networks"]["default"]["aliases"]]
