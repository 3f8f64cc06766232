"""Runs the commands of the manual as a reader would: the blocks of a page that are marked `sh`, in one shell and an empty folder.

usage: manual.py [--binaries DIR] PAGE...
Each page has a network of its own with nothing but loopback, so that its ports are free. Servers run in the background and end
with their page. `<!-- ci: COMMAND -->` stands for what the reader has already. Needs root, redis-cli, redis-server and openssl.
"""

import os
import re
import subprocess
import sys
import tempfile

from harness import BINARIES, raise_loopback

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
set -x
"""


def commands(text):
    """The page's commands, in order."""
    blocks = re.findall(r"^```sh\n(.*?)^```|^<!-- ci: (.*?) -->$", text, re.M | re.S)
    return "\n".join(block or hidden for block, hidden in blocks)


def run(page, binaries):
    """Runs one page; the output if it failed, else None."""
    with open(page, encoding="utf-8") as f:
        script = PRELUDE + commands(f.read())
    with tempfile.TemporaryDirectory(prefix="shoal-manual-") as folder:
        logs = os.path.join(folder, "logs")
        work = os.path.join(folder, "work")
        os.mkdir(logs)
        os.mkdir(work)
        env = {**os.environ, "PATH": f"{binaries}:{os.environ['PATH']}", "LOGS": logs}
        inside = [sys.executable, os.path.abspath(__file__), "--inside", script]
        alone = ["unshare", "--net", "--pid", "--fork", "--kill-child"]
        try:
            done = subprocess.run(alone + inside, cwd=work, env=env, stdin=subprocess.DEVNULL, timeout=PATIENCE_S,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        except subprocess.TimeoutExpired as late:
            return f"{(late.output or b'').decode(errors='replace')}\nnot done after {PATIENCE_S} s"
        return None if done.returncode == 0 else done.stdout


def main():
    if sys.argv[1:2] == ["--inside"]:
        raise_loopback()
        os.execvp("bash", ["bash", "-c", sys.argv[2]])
    args = sys.argv[1:]
    binaries = BINARIES
    if args[:1] == ["--binaries"]:
        binaries, args = args[1], args[2:]
    failed = 0
    for page in args:
        output = run(page, os.path.abspath(binaries))
        failed += output is not None
        print(f"{page}: {'ok' if output is None else 'FAILED'}", flush=True)
        if output is not None:
            # Each line once: a loop that waits in vain would push out the cause.
            print("\n".join(list(dict.fromkeys(output.splitlines()))[-40:]))
    print(f"{len(args) - failed} passed, {failed} failed")
    sys.exit(1 if failed or not args else 0)


if __name__ == "__main__":
    main()
