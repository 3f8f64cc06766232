"""Runs the commands of the manual as a reader would: the blocks of a page that are marked `sh`, in one shell and an empty folder.

Each page has a network of its own with nothing but loopback, so that its ports are free. Servers run in the background and end
with their page. `<!-- ci: COMMAND -->` stands for what the reader has already. Needs root, redis-cli, redis-server and openssl.

A block whose first line is a comment with the name of a file is a program. $PROGRAMS names those of the page, and `run_program`
runs one. They are the programs in Python, which need PyPI's redis, and with --all-languages also those for Node, Java and Go.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from importlib.util import find_spec
from pathlib import Path

import apps
import libraries

from harness import BINARIES, TARGET, peers, raise_loopback

PATIENCE_S = 90

PRELUDE = r"""
set -eo pipefail
serve() {
    local - log
    set +x
    log=$(mktemp "$LOGS/XXXXXX")
    command "$@" > "$log" 2>&1 &
    until grep -qE 'Ready to accept connections|Ctrl-C stops' "$log"; do
        kill -0 $! 2> /dev/null || { cat "$log"; exit 1; }
        sleep 0.02
    done
}
shoal-server() {
    # It waits until they are ready, so they stay in the foreground.
    case $1 in
        --print | --version | --help | --check-config) command shoal-server "$@" ;;
        *) serve shoal-server "$@" --daemonize no ;;
    esac
}
redis-server() { serve redis-server "$@"; }
cargo() {
    [ "$1" = run ] || return 0   # tests have run already
    while [ "$1" != -- ]; do shift; done
    shift
    shoal-server "$@"
}
run_program() {
    case $1 in
        *.py) "$PYTHON" "$1" ;;
        *.mjs) ln -sfn "$NODE_MODULES" node_modules; node "$1" ;;
        *.java) java -cp "$JARS/*" "$1" ;;
        *.go) cp "$GO_MODULE"/go.{mod,sum} .; go run "$1" ;;
    esac
}
set -x
"""


def commands(text: str) -> str:
    """The page's commands, in order."""
    blocks = re.findall(r"^```sh\n(.*?)^```|^<!-- ci: (.*?) -->$", text, re.M | re.S)
    return "\n".join(block or hidden for block, hidden in blocks)


def programs(text: str, suffixes: list[str]) -> dict[str, str]:
    """The page's programs in these languages, by the names of their files."""
    blocks = re.findall(r"^```\w+\n(?:#|//) (\w+\.(\w+))\n(.*?)^```", text, re.M | re.S)
    return {name: source for name, suffix, source in blocks if suffix in suffixes}


def fetch_clients() -> tuple[list[str], dict[str, str]]:
    """Fetches what a page cannot in its own network. Returns the suffixes that can run, and the variables of `run_program`."""
    modules = os.path.join(TARGET, "manual-clients")
    peers.npm_install(modules, *apps.PACKAGES)
    libraries.BUILT.mkdir(parents=True, exist_ok=True)
    built = {"mjs": True, "java": libraries.build_java("jedis"), "go": libraries.build_go("go-redis")}
    return [suffix for suffix, is_there in built.items() if is_there], {
        "NODE_MODULES": os.path.join(modules, "node_modules"),
        "JARS": str(libraries.BUILT / "jedis"),
        "GO_MODULE": str(libraries.SOURCES / "go"),
        "GOMODCACHE": str(libraries.BUILT / "go-modules"),
        "GOCACHE": str(libraries.BUILT / "go-cache"),
        "CGO_ENABLED": "0",
    }


def run(page: str, suffixes: list[str], variables: dict[str, str]) -> str | None:
    """Runs one page; the output if it failed, else None."""
    text = Path(page).read_text(encoding="utf-8")
    sources = programs(text, suffixes)
    if "$PROGRAMS" in text and not sources:
        return "the page has no program"
    with tempfile.TemporaryDirectory(prefix="shoal-manual-") as folder:
        logs, work = Path(folder, "logs"), Path(folder, "work")
        logs.mkdir()
        work.mkdir()
        for name, source in sources.items():
            (work / name).write_text(source, encoding="utf-8")
        # A local cluster that is killed leaves its files in TMPDIR. Go ignores a go.mod in that folder itself.
        env = os.environ | variables | {"LOGS": str(logs), "TMPDIR": str(logs), "PROGRAMS": " ".join(sources)}
        inside = [sys.executable, os.path.abspath(__file__), "--inside", PRELUDE + commands(text)]
        alone = ["unshare", "--net", "--pid", "--fork", "--kill-child"]
        try:
            done = subprocess.run(alone + inside, cwd=work, env=env, stdin=subprocess.DEVNULL, timeout=PATIENCE_S, check=False,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        except subprocess.TimeoutExpired as late:
            return f"{(late.output or b'').decode(errors='replace')}\nnot done after {PATIENCE_S} s"
        return None if done.returncode == 0 else done.stdout


def main() -> None:
    if sys.argv[1:2] == ["--inside"]:
        raise_loopback()
        os.execvp("bash", ["bash", "-c", sys.argv[2]])
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binaries", default=BINARIES, metavar="DIR")
    parser.add_argument("--all-languages", action="store_true")
    parser.add_argument("pages", nargs="+", metavar="PAGE")
    args = parser.parse_args()
    suffixes, variables = fetch_clients() if args.all_languages else ([], {})
    variables["PATH"] = f"{os.path.abspath(args.binaries)}:{os.environ['PATH']}"
    variables["PYTHON"] = sys.executable if find_spec("redis") else os.path.join(TARGET, "venv", "bin", "python")
    failed = 0
    for page in args.pages:
        output = run(page, ["py", *suffixes], variables)
        failed += output is not None
        print(f"{page}: {'ok' if output is None else 'FAILED'}", flush=True)
        if output is not None:
            # Each line once: a loop that waits in vain would push out the cause.
            print("\n".join(list(dict.fromkeys(output.splitlines()))[-40:]))
    print(f"{len(args.pages) - failed} passed, {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
