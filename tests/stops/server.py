"""A server on a disk that may be slow and may lose power."""

import os
import shutil
import struct
import subprocess

import harness

HERE = os.path.dirname(os.path.abspath(__file__))


def build_disk(folder):
    """The library that slows a disk, see disk.c."""
    library = os.path.join(folder, "disk.so")
    subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-o", library, os.path.join(HERE, "disk.c"), "-ldl"], check=True)
    return library


class Server(harness.Server):
    """`options` are directives. `library` is preloaded if given, with `delay_ms` for each write of a file. `is_kept`: what
    each end leaves is copied."""

    def __init__(self, path, options, library=None, delay_ms=0, is_kept=False):
        super().__init__(path, "--repl-diskless-sync-delay", 0, "--shutdown-timeout", 1, *options)
        self.path, self.is_kept, self.ends = path, is_kept, 0
        self.durable = os.path.join(self.home, "durable")
        if library:
            self.environment.update(LD_PRELOAD=library, STOPS_FOLDER=os.path.realpath(self.dir),
                                    STOPS_DELAY_US=str(int(delay_ms * 1000)), STOPS_DURABLE=self.durable)

    def end(self, how):
        """`how` may also be "power cut"."""
        if how == "power cut":
            super().end("kill -9")
            self._lose_power()
        else:
            super().end(how)
        self.ends += 1
        if self.is_kept:
            shutil.copytree(self.dir, os.path.join(self.home, f"end-{self.ends}"))

    def _lose_power(self):
        """Cuts each file down to what was synced."""
        synced = {}
        if os.path.exists(self.durable):
            with open(self.durable, "rb") as records:
                synced = dict(struct.iter_unpack("QQ", records.read()))
        for folder, _, names in os.walk(self.dir):
            for path in (os.path.join(folder, name) for name in names):
                found = os.stat(path)
                os.truncate(path, min(found.st_size, synced.get(found.st_ino, 0)))
