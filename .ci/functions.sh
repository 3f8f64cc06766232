# What the commands in steps.toml may call. They run in the repository's root, with the build folder in $target.
# shellcheck shell=bash disable=SC2154

# A cluster is upgraded from these commits, and taken back to them.
earlier_commits=(
    1e57717c15fd0719b40e13a7a506f591d4f7a05d 0781208e48820764759f5413a0256d568c99010c ecd23dd748d1e549346696245322d96e3953eb26
    ca07ca0a2c55df8dbb873f29fae92d5cf52114bd 0a59acf0abbc2eb68e93f47d52cdcc4a56c250ed
)

# Runs a command of the Python package, see tests/harness/__main__.py.
harness() { (cd tests && python3 -m harness "$@"); }

# Prints a folder that has Helm, and fails if that cannot be fetched.
helm_folder() {
    local helm
    helm=$(SHOAL_REQUIRE_PEERS=1 harness conda kubernetes-helm=4.2 helm) && dirname "$helm"
}

# pip_install VENV ARGUMENT...: makes the virtual environment if it is missing. pip fetches only what that lacks.
pip_install() {
    [ -x "$1/bin/python" ] || python3 -m venv "$1"
    "$1/bin/python" -m pip install --quiet --disable-pip-version-check --no-compile "${@:2}"
}

# test_program NAME: the path of the test executable of a crate's library, or with `NAME.rs` of that file in a crate's `tests`.
test_program() {
    local build=(--workspace)
    [ "$SHOAL_BINARIES" != "$target/sim" ] || build=(--profile sim -p sim)
    cargo test --quiet "${build[@]}" --no-run --message-format=json | executable_of "$1"
}

# Reads Cargo's messages.
executable_of() {
    python3 -c 'import json, sys
name = lambda target: target["name"] + (".rs" if target["kind"] == ["test"] else "")
[path] = [m["executable"] for m in map(json.loads, sys.stdin)
          if m.get("executable") and m["profile"]["test"] and name(m["target"]) == sys.argv[1]]
print(path)' "$1"
}

# Runs a command that runs tests. Tests succeed when their filter matches nothing. This fails unless a test has passed.
some_tests() {
    "$@" 2>&1 | tee "$scratch/tests"
    grep -q '^test result: ok\. [1-9]' "$scratch/tests" || { echo "no test ran: $*" >&2; return 1; }
}

# tests_of FOLDER NAME ARGUMENT...: runs one test executable as Cargo does. `cargo test -p` would compile the crates again, with other
# features.
tests_of() {
    local program
    program=$(test_program "$2")
    (cd "$1" && some_tests "$program" --quiet "${@:3}")
}

# Runs the tests that are marked as slow, and fails unless as many pass as have the mark.
slow_tests() {
    local mark='#[ignore = "slow: .ci/run slow-tests"]' names marked passed
    git grep --untracked -h -A1 -F "$mark" -- '*.rs' > "$scratch/marked"
    mapfile -t names < <(sed -n 's/^ *fn \(\w*\).*/\1/p' "$scratch/marked")
    cargo test --workspace --no-fail-fast -- --ignored "${names[@]}" 2>&1 | tee "$scratch/tests"
    marked=$(grep -c -F "$mark" "$scratch/marked")
    passed=$(awk '/^test result: ok/ { sum += $4 } END { print sum }' "$scratch/tests")
    [ "$passed" = "$marked" ] || { echo "$marked tests are marked as slow, and $passed have passed" >&2; return 1; }
}

# Valgrind runs one thread at a time. Without fair turns a thread that spins keeps the others from running.
memcheck() {
    PROPTEST_CASES=4 some_tests valgrind -q --fair-sched=yes --error-exitcode=9 --leak-check=full --show-leak-kinds=definite \
        --errors-for-leak-kinds=definite "$@"
}

# Builds the server of a commit without optimisation, unless it is there. The source is unpacked outside the repository, so that today's
# settings in .cargo do not apply. All commits share their dependencies. A shallow clone lacks the commit.
build_earlier() {
    [ ! -x "$target/before/$1" ] || return 0
    mkdir "$scratch/$1"
    # With the times of the commit, Cargo would take the build of another commit with the same version for up to date.
    git archive "$1" | tar --extract --touch --directory "$scratch/$1"
    (cd "$scratch/$1" && CARGO_TARGET_DIR=$target/before/build CARGO_INCREMENTAL=0 cargo build --quiet --locked -p node --bin shoal-server \
        --config profile.dev.opt-level=0 --config 'profile.dev.package."*".opt-level=0' --config profile.dev.debug=false)
    install -D "$target/before/build/debug/shoal-server" "$target/before/$1"
}

# build_arm64 FOLDER: builds both programs for ARM64 without optimisation, and puts scripts there that start them under qemu-user.
build_arm64() {
    local programs name
    programs=$(CARGO_TARGET_DIR=$target packaging/arm64 --quiet \
        --config profile.dev.opt-level=0 --config 'profile.dev.package."*".opt-level=0' --config profile.dev.debug=false)
    for name in shoal-server shoal-cli; do
        printf '#!/bin/sh\nexec qemu-aarch64 -L /usr/aarch64-linux-gnu "%s" "$@"\n' "$programs/$name" > "$1/$name"
        chmod +x "$1/$name"
    done
}

# Checks the Rust code for macOS. Nothing is linked, so this needs no SDK of Apple: jemalloc and aws-lc get only the settings that their
# build scripts would give, and the other C code is compiled for this machine.
check_apple() {
    local triple=aarch64-apple-darwin aws_lc
    rustup target add $triple
    # The name by which Cargo knows this library has its version.
    aws_lc=aws_lc_$(cargo pkgid --locked aws-lc-sys | sed 's/.*@//; s/\./_/g')
    cat > "$scratch/apple.toml" <<END
[target.$triple]
jemalloc = { rustc-cfg = ["prefixed"] }
$aws_lc = { rustc-cfg = ["universal", "aws_lc_has_native_private_seed"], include = "" }
END
    CARGO_TARGET_DIR=$target/apple CARGO_INCREMENTAL=0 CRATE_CC_NO_DEFAULTS=1 CC_aarch64_apple_darwin=cc AR_aarch64_apple_darwin=ar \
        cargo clippy --quiet --locked --target $triple --config "$scratch/apple.toml" -p node -p cli -p storage --lib --bins --tests -- -D warnings
}

# The release as `cargo install --git` makes it: from a copy without the settings of this folder's .cargo. The copy keeps its place and
# the times of its files, so that Cargo compiles only what has changed.
install_release() {
    local copy package
    copy=${TMPDIR:-/tmp}/shoal-copy-$(cksum <<< "$target" | cut -d' ' -f1)
    rm -rf "$copy" && mkdir "$copy"
    git ls-files -z --cached --others --exclude-standard -- . ':!.cargo' \
        | tar --create --null --ignore-failed-read --files-from=- | tar --extract --directory "$copy"
    for package in node cli; do
        SHOAL_COMMIT=$(git rev-parse --short=8 HEAD) \
            cargo install --quiet --timings --locked --no-track --force --root "$target/installed" --path "$copy/$package"
    done
    rm -r "$copy"
}
