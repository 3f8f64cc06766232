"""The package for shell scripts. Run it in the folder `tests`.

usage: python3 -m harness skip THING WHY     reports a skipped check, and fails if THING is required
       python3 -m harness conda PACKAGE      prints the path of a server from conda-forge, or nothing if it is skipped.
                                             A second argument names the program, if the package has another name
       python3 -m harness peers              fetches the servers that Shoal is compared with
"""

import sys

from .minio import minio_program
from .peers import conda_server, falkor_command, stack_command
from .skips import skip

match sys.argv[1:]:
    case ["skip", thing, why]:
        skip(thing, why)
    case ["conda", package]:
        print(conda_server(package) or "")
    case ["conda", package, program]:
        print(conda_server(package, program) or "")
    case ["peers"]:
        for package in ("redis-server=7.4", "redis-server=8.8", "valkey-server=9.1"):
            conda_server(package)
        minio_program()
        stack_command()
        falkor_command()
    case _:
        raise SystemExit(__doc__)
