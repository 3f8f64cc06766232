#!/usr/bin/env python3
"""Checks the promise to programs that use the crates as libraries, see docs/library.md. Needs the full Git history.

1. All that was public at two commits still has its path and signature.
2. No public item has been added since the first, unless it is `#[doc(hidden)]` or stands in added.txt.
3. Each public name of two earlier commits is still there, unless it stands in gone.txt.
"""

import argparse
from collections.abc import Iterable

from build import HERE, documents_of, documents_of_today
from old_names import names_in, names_of
from paths import Crates
from surface import broken, grown, surface_of

PROMISED = "ecd23dd748d1e549346696245322d96e3953eb26"
LATER = "0a59acf0abbc2eb68e93f47d52cdcc4a56c250ed"
EARLIER = ("1e57717c15fd0719b40e13a7a506f591d4f7a05d", "0781208e48820764759f5413a0256d568c99010c")
# No program could make a value of these two types, or be given one. So it could not call the function that takes them.
UNUSABLE = ("engine::_::Args", "engine::_::Fail", "engine::script::library::register")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--since", default=PROMISED, metavar="COMMIT", help="compare signatures with another commit")
    since = parser.parse_args().since

    old = surface_of(Crates(documents_of(since)))
    later = surface_of(Crates(documents_of(LATER)))
    today = Crates(documents_of_today())
    new = surface_of(today, old)
    added, known_gone = listed("added.txt"), listed("gone.txt")
    names = {name for commit in EARLIER for name in names_of(commit)}
    gone = names - names_in(today)
    print(f"{len(old.lines)} signatures and paths of {since[:8]}; {len(added)} additions in added.txt")
    print(f"{len(names)} earlier names; {len(gone & known_gone)} are gone and listed in gone.txt")

    failures = {
        f"These break programs that were written for {since[:8]}": usable(broken(old, new)),
        f"These break programs for {LATER[:8]}": usable(broken(later, surface_of(today, later))),
        "These are new or changed, and public. Make new items `pub(crate)` or `#[doc(hidden)]`": grown(old, new) - added,
        "These stand in added.txt, and were removed or changed": added - new.lines,
        "These earlier names are gone": usable(gone - known_gone),
        "These stand in gone.txt, and are not gone": known_gone - gone,
    }
    for heading, lines in failures.items():
        if lines:
            print(f"\n{heading}:", *sorted(lines), sep="\n  ")
    if any(failures.values()):
        raise SystemExit(1)


def usable(lines: Iterable[str]) -> set[str]:
    return {line for line in lines if not any(name in line for name in UNUSABLE)}


def listed(file: str) -> set[str]:
    return {line for line in (HERE / file).read_text().splitlines() if line and not line.startswith("# ")}


if __name__ == "__main__":
    main()
