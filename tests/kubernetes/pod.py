"""The kubelet's part: starts a pod from its template, and probes it."""

import http.client
import ssl
import threading
import time
from collections.abc import Callable
from pathlib import Path

from chart import Object
from container import Container, Engine

from harness import check

# Far more often than the chart asks: the next pod is stopped as soon as this one says that it is ready.
PROBE_S = 0.1
PROBE_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
PROBE_TLS.check_hostname, PROBE_TLS.verify_mode = False, ssl.CERT_NONE


class Pod:
    def __init__(
        self, engine: Engine, template: Object, fields: dict[str, str], volumes: dict[str, Path], secret: Callable[[Object], str]
    ) -> None:
        """`fields`: what the downward API knows. `secret` gives the value of a secretKeyRef."""
        self.template, self.name, self.ip = template, fields["metadata.name"], engine.network.add_host()
        [self._spec] = template["spec"]["containers"]
        self.ports: dict[str, int] = {port["name"]: port["containerPort"] for port in self._spec["ports"]}
        self.is_ready, self.is_live, self.is_ending = False, True, False
        self.said: dict[str, str] = {}
        fields = fields | {"status.podIP": self.ip}

        def value(source: Object) -> str:
            return fields[source["fieldRef"]["fieldPath"]] if "fieldRef" in source else secret(source["secretKeyRef"])

        environment = {variable["name"]: value(variable["valueFrom"]) for variable in self._spec["env"]}
        mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in self._spec["volumeMounts"]}
        ids = template["spec"]["securityContext"]
        self.container = Container(engine, self.name, self.ip, (ids["runAsUser"], ids["runAsGroup"]), environment, mounts)
        self.container.start(self._spec["command"])
        threading.Thread(target=self._watch, daemon=True).start()

    def matches(self, labels: dict[str, str]) -> bool:
        return bool(labels.items() <= self.template["metadata"]["labels"].items())

    def terminate(self) -> None:
        check(self.passes("livenessProbe"), f"{self.name} is not live: {self.said}")
        self.is_ending = True
        hook = self.container.execute(*self._spec["lifecycle"]["preStop"]["exec"]["command"])
        check(hook.returncode == 0, f"preStop has failed: {hook.stderr}")
        self.container.process.terminate()
        self.container.wait_for_end(self.template["spec"]["terminationGracePeriodSeconds"])

    def vanish(self) -> None:
        self.is_ending = True
        self.container.vanish()

    def get(self, request: Object, timeout_s: float, headers: dict[str, str], tls: ssl.SSLContext | None) -> tuple[int, str]:
        """Status and body. `request` has a scheme, a port's name and a path."""
        link = http.client.HTTPConnection(self.ip, self.ports[request["port"]], timeout_s)
        try:
            link.connect()
            if tls and request["scheme"].lower() == "https":
                link.sock = tls.wrap_socket(link.sock, server_hostname=request.get("tlsConfig", {}).get("serverName"))
            link.request("GET", request["path"], headers=headers)
            answer = link.getresponse()
            return answer.status, answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)
        finally:
            link.close()

    def passes(self, probe: str) -> bool:
        status, text = self.get(self._spec[probe]["httpGet"], self._spec[probe]["timeoutSeconds"], {}, PROBE_TLS)
        if text != self.said.get(probe) and not self.is_ending:
            self.container.note(f"{probe}: {status} {text}")
        self.said[probe] = text
        return status == 200

    def _watch(self) -> None:
        """One success makes a pod ready. It stays so until as many probes as the threshold would have failed."""
        patience_s = {name: it["periodSeconds"] * it["failureThreshold"] for name, it in self._spec.items() if "Probe" in name}
        live_at, ready_at = time.monotonic(), float("-inf")
        while not self.is_ending:
            now = time.monotonic()
            live_at = now if self.passes("livenessProbe") else live_at
            ready_at = now if self.passes("readinessProbe") else ready_at
            self.is_live = now - live_at < patience_s["livenessProbe"]
            self.is_ready = now - ready_at < patience_s["readinessProbe"]
            time.sleep(self._spec["readinessProbe"]["periodSeconds"] if self.is_ready else PROBE_S)
