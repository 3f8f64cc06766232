"""The part of Kubernetes' controllers: a StatefulSet with its volumes, the names of Services, and a certificate's issuer."""

import base64
import ssl
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from chart import NAMESPACE, Object, render
from container import Engine
from network import run
from pod import Pod

from harness import Failure, check, wait

DOMAIN = f"{NAMESPACE}.svc.cluster.local"
ZONES = 3


class Release:
    def __init__(self, engine: Engine, helm: str, name: str, has_zones: bool) -> None:
        self.engine, self.helm, self.name, self.has_zones = engine, helm, name, has_zones
        self.host = f"{name}-shoal.{DOMAIN}"
        self.values: Object = {}
        self.objects: list[Object] = []
        self.pods: dict[int, Pod] = {}
        self.claims: dict[int, Path] = {}
        self.tls: ssl.SSLContext | None = None
        engine.network.resolve = self._resolve

    def all(self, kind: str) -> list[Object]:
        return [each for each in self.objects if each["kind"] == kind]

    def spec(self, kind: str) -> Object:
        [found] = self.all(kind)
        return dict(found["spec"])

    def secret(self, reference: Object) -> str:
        [data] = [each["data"] for each in self.all("Secret") if each["metadata"]["name"] == reference["name"]]
        check(reference["key"] in data or reference.get("optional"), f"there is no {reference}")
        return base64.b64decode(data.get(reference["key"], "")).decode()

    def upgrade(self, values: Object) -> None:
        """As `helm upgrade --install --reuse-values --wait`."""
        self.values |= values
        self.objects = render(self.helm, self.name, self.values)
        for each in self.all("ConfigMap"):
            for name, text in each["data"].items():
                (self._folder(each["metadata"]["name"]) / name).write_text(text)
        if self.all("Certificate") and not self.tls:
            self._issue(self.spec("Certificate"))
        self.reconcile()
        for ordinal in sorted(self.pods, reverse=True):
            if self.pods[ordinal].template != self.spec("StatefulSet")["template"]:
                self.delete([ordinal])

    def reconcile(self) -> None:
        """Starts the pods that are missing, and waits until all are ready."""
        spec = self.spec("StatefulSet")
        for ordinal in sorted(set(range(spec["replicas"])) - set(self.pods)):
            self.pods[ordinal] = self._start(ordinal)
            if spec.get("podManagementPolicy") != "Parallel":
                self._wait_until_ready()
        self._wait_until_ready()

    def delete(self, ordinals: list[int]) -> None:
        """Ends pods together. Each is replaced as soon as it has ended."""
        with ThreadPoolExecutor(len(ordinals)) as threads:
            ending = {threads.submit(self.pods[ordinal].terminate): ordinal for ordinal in ordinals}
            for ended in as_completed(ending):
                ended.result()
                self.pods[ending[ended]] = self._start(ending[ended])
        self._wait_until_ready()

    def uninstall(self) -> None:
        while self.pods:
            self.pods.popitem()[1].vanish()

    def _wait_until_ready(self) -> None:
        def are_ready() -> bool:
            for pod in self.pods.values():
                pod.container.check_alive()
                check(pod.is_live, f"{pod.name} fails its liveness probe")
            return all(pod.is_ready for pod in self.pods.values())

        try:
            wait("all pods to be ready", are_ready)
        except Failure as failure:
            raise Failure("\n".join([str(failure), *(f"{pod.name}: {pod.said}" for pod in self.pods.values())])) from None

    def _start(self, ordinal: int) -> Pod:
        [stateful_set] = self.all("StatefulSet")
        template = stateful_set["spec"]["template"]
        group = template["spec"]["securityContext"]["fsGroup"]
        volumes = {}
        for volume in template["spec"]["volumes"]:
            match volume:
                case {"configMap": {"name": name}} | {"secret": {"secretName": name}}:
                    volumes[volume["name"]] = self._folder(name)
                case {"emptyDir": _}:
                    volumes[volume["name"]] = self.engine.new_volume(group)
        for claim in stateful_set["spec"].get("volumeClaimTemplates", []):
            volumes[claim["metadata"]["name"]] = self.claims[ordinal] = self.claims.get(ordinal) or self.engine.new_volume(group)
        fields = {
            "metadata.name": f"{stateful_set['metadata']['name']}-{ordinal}",
            "metadata.labels['topology.kubernetes.io/zone']": f"zone-{ordinal % ZONES}" if self.has_zones else "",
            "spec.nodeName": f"machine-{ordinal % ZONES}",
        }
        return Pod(self.engine, template, fields, volumes, self.secret)

    def _folder(self, name: str) -> Path:
        (self.engine.folder / name).mkdir(exist_ok=True)
        return self.engine.folder / name

    def _resolve(self, name: str) -> list[str]:
        """There is no proxy, so the name of each Service leads straight to its pods."""
        found = []
        for service in self.all("Service"):
            spec, own = service["spec"], service["metadata"]["name"]
            names_pods = spec.get("clusterIP") == "None" and own == self.spec("StatefulSet")["serviceName"]
            for pod in list(self.pods.values()):
                is_listed = spec.get("publishNotReadyAddresses") or (pod.is_ready and not pod.is_ending)
                is_meant = name == f"{own}.{DOMAIN}" or (names_pods and name == f"{pod.name}.{own}.{DOMAIN}")
                if is_meant and is_listed and pod.matches(spec["selector"]):
                    found.append(pod.ip)
        return found

    def _issue(self, certificate: Object) -> None:
        folder = self._folder(certificate["secretName"])
        ca, ca_key, own, key = (folder / name for name in ("ca.crt", "ca.key", "tls.crt", "tls.key"))
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        run(*new, "-subj", "/CN=issuer", "-addext", "keyUsage=keyCertSign", "-out", ca, "-keyout", ca_key)
        names = ",".join(f"DNS:{name}" for name in certificate["dnsNames"])
        usages = ",".join(usage.replace(" auth", "Auth") for usage in certificate["usages"] if usage.endswith(" auth"))
        for extension in (f"subjectAltName=critical,{names}", f"extendedKeyUsage={usages}", "basicConstraints=CA:FALSE"):
            new += ["-addext", extension]
        run(*new, "-subj", "/", "-CA", ca, "-CAkey", ca_key, "-out", own, "-keyout", key)
        key.chmod(0o644)
        self.tls = ssl.create_default_context(cafile=ca)
        self.tls.load_cert_chain(own, key)
