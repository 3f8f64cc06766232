"""Where the repository, the build folder and the binaries are."""

import os
from pathlib import Path

# Scripts import the package through a link, so the path is resolved first.
ROOT = str(Path(__file__).resolve().parents[2])
TARGET = os.path.abspath(os.environ.get("CARGO_TARGET_DIR", os.path.join(ROOT, "target")))
BINARIES = os.environ.get("SHOAL_BINARIES", os.path.join(TARGET, "release"))
SERVER = os.environ.get("SHOAL_SERVER", os.path.join(BINARIES, "shoal-server"))
