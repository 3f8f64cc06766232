"""MinIO from conda-forge, as the store of a backup. It has the bucket `backups`, and asks no other machine."""

import os
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path
from typing import Self

from .certificates import make_certificate
from .checks import check, wait
from .peers import conda_server
from .ports import free_ports

USER, PASSWORD = "backup", "password of the store"
KEYS = {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD}


def minio_program() -> str | None:
    return conda_server("minio-server", "minio")


class Minio:
    """`with` starts it, and removes it at the end."""

    process: subprocess.Popen[bytes]

    def __init__(self, program: str, has_tls: bool = False, host: str = "127.0.0.1") -> None:
        self.program, self.has_tls, self.host = program, has_tls, host
        self.port, self.console_port = free_ports(2)
        self.home = Path(tempfile.mkdtemp(prefix="shoal-minio-"))
        self.certificate = self.home / "certificates" / "public.crt"
        self.certificate.parent.mkdir()
        (self.home / "data" / "backups").mkdir(parents=True)
        if has_tls:
            make_certificate(self.certificate, self.certificate.with_name("private.key"), host)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        shutil.rmtree(self.home)

    def place(self, prefix: str) -> str:
        return f"s3://backups/{prefix}?endpoint={'https' if self.has_tls else 'http'}://{self.host}:{self.port}"

    def count(self, prefix: str) -> int:
        """Of the objects. Each is a directory with such a file."""
        return sum("xl.meta" in files for _, _, files in os.walk(self.home / "data" / "backups" / prefix))

    def start(self) -> None:
        settings = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        addresses = ["--address", f"{self.host}:{self.port}", "--console-address", f"{self.host}:{self.console_port}"]
        command = [self.program, "server", str(self.home / "data"), "--certs-dir", str(self.certificate.parent), *addresses]
        with (self.home / "log").open("ab") as log:
            self.process = subprocess.Popen(command, env=settings | {"HOME": str(self.home)}, stdout=log, stderr=log)
        wait("MinIO to listen", self._listens)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def _listens(self) -> bool:
        check(self.process.poll() is None, f"MinIO does not start: {(self.home / 'log').read_text()}")
        with socket.socket() as probe:
            return probe.connect_ex((self.host, self.port)) == 0
