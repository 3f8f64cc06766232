"""What happens when a check lacks a peer or a tool. A check that did not run must not pass in CI."""

import os
import sys

from .checks import Failure

REQUIRE = "SHOAL_REQUIRE_PEERS"

# All that may be missing in CI, with the reason.
MAY_BE_MISSING = {
    "advisories": "RustSec's database is a Git repository, and not every machine reaches more than package registries",
}


def skip(thing: str, why: str) -> None:
    """Reports that the check with `thing` is skipped.

    Raises `Failure` if SHOAL_REQUIRE_PEERS is set, unless `thing` is in `MAY_BE_MISSING`.
    """
    print(f"SKIPPED: the check with {thing}: {why}", file=sys.stderr, flush=True)
    if REQUIRE in os.environ and thing not in MAY_BE_MISSING:
        raise Failure(f"{thing} is missing, and {REQUIRE} is set")
