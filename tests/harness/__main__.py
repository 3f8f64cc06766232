"""The package for shell scripts. Run it in the folder `tests`.

usage: python3 -m harness skip THING WHY     reports a skipped check, and fails if THING is required
       python3 -m harness conda PACKAGE      prints the path of a server from conda-forge, or nothing if it is skipped
"""

import sys

from .peers import conda_server
from .skips import skip

match sys.argv[1:]:
    case ["skip", thing, why]:
        skip(thing, why)
    case ["conda", package]:
        print(conda_server(package) or "")
    case _:
        raise SystemExit(__doc__)
