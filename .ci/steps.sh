# What .ci/run and .ci/long share: the environment, steps, and installing. Both source it in the repository's root.
# shellcheck shell=bash

# Without line numbers in backtraces all compiles faster. A failed test says its own line, and is repeated by hand with the rest.
export CARGO_TERM_COLOR=never CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR=$target
# A check that lacks its peer fails. tests/harness/skips.py lists the exceptions.
export SHOAL_REQUIRE_PEERS=1
logs=$target/${logs_name:?the name of the folder for logs}
rm -rf "$logs" && mkdir -p "$logs"

# What runs behind the other steps: the name of its function, and its process group.
declare -A groups=()
trap 'for group in "${groups[@]}"; do kill -- "-$group" 2> /dev/null || true; done' EXIT

# Begins a step. What has ended behind the others is looked at first: a failure there ends the run here.
step() {
    local name stat
    for name in "${!groups[@]}"; do kill -0 "${groups[$name]}" 2> /dev/null || join "$name"; done
    read -ra stat < "/proc/$BASHPID/stat"
    printf '\n=== %s (%s s, processors %s s)\n' "$1" "$SECONDS" "$(((stat[15] + stat[16]) / $(getconf CLK_TCK)))"
}

# Runs a function behind everything else.
behind() {
    set -m
    (
        trap - EXIT
        groups=()
        chrt --idle --pid 0 "$BASHPID"
        "$1"
        step "$1 is done"
    ) > "$logs/$1" 2>&1 &
    groups[$1]=$!
    set +m
}

# Waits for such a function, which has its full share of the cores from now on, and shows what it has printed.
join() {
    local pid code=0 group=${groups[$1]}
    for pid in $(pgrep --pgroup "$group"); do chrt --all-tasks --other --pid 0 "$pid" 2> /dev/null || true; done
    wait "$group" || code=$?
    cat "$logs/$1"
    if [ "$code" != 0 ]; then
        echo "$1: failed with $code"
        exit 1
    fi
    unset "groups[$1]"
}

# Runs the lines of its input as commands, one on each core. Fails if any of them fails, and names those after all other output.
on_all_cores() {
    local failed=$logs/failed-$BASHPID
    : > "$failed"
    xargs --max-procs="$(nproc)" --delimiter='\n' -I{} bash -c 'bash -c "$1" || echo "failed with $?: $1" >> "$2"' bash {} "$failed"
    cat "$failed"
    [ ! -s "$failed" ]
}

# Runs a command of the Python package, see tests/harness/__main__.py.
harness() { (cd tests && python3 -m harness "$@"); }

apt_install() {
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" > /dev/null
}

# pip_install VENV REQUIREMENT...: makes the virtual environment if it is missing. pip fetches only what that lacks.
pip_install() {
    [ -x "$1/bin/python" ] || python3 -m venv "$1"
    "$1/bin/python" -m pip install --quiet --disable-pip-version-check "${@:2}"
}

# Fresh seeds for each commit, the same for everybody who looks at it.
seed=$((0x$(git rev-parse HEAD 2> /dev/null | cut -c1-8 || echo 1) % 1000000000))
echo "seeds from $seed"
export PROPTEST_RNG_SEED=$seed
