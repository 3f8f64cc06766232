"""A certificate for TLS on one address. It signs itself, so it is also the file that its peers trust."""

import subprocess
from pathlib import Path

from .ports import HOST


def make_certificate(certificate: Path, key: Path, host: str = HOST) -> None:
    files = ["-keyout", str(key), "-out", str(certificate)]
    names = ["-subj", f"/CN={host}", "-addext", f"subjectAltName=IP:{host}", "-addext", "basicConstraints=CA:FALSE"]
    kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    subprocess.run(["openssl", "req", "-x509", *kind, *names, *files], check=True, capture_output=True)
