#!/usr/bin/env python3
"""Asks Shoal and Redis Stack the same drawn questions about drawn indexes, and compares the answers. See README.md."""

import argparse
import contextlib
import sys
from collections import Counter, defaultdict

from accepted import reason
from answers import Difference, ask, compare
from draw import Draw
from indexes import Index
from questions import Question, draw_question

from harness import SERVER, Client, Cluster, Error, Server, check, peers

QUESTIONS_PER_INDEX = 100
# A document changes before each of these questions.
CHANGES = range(76, QUESTIONS_PER_INDEX, 2)
AGREED, BOTH_REFUSE, PEER_ENDED = "the same answer", "both refuse", "the peer ended or did not answer"


class Comparison:
    def __init__(self, port: int, peer: Server, in_cluster: bool) -> None:
        self.port, self.peer, self.in_cluster = port, peer, in_cluster
        self.counts: Counter[str] = Counter()
        self.differences: dict[str, list[tuple[int, str]]] = defaultdict(list)

    def run(self, seed: int) -> None:
        """One index with its questions."""
        draw = Draw(seed)
        index, protocol = Index(draw), draw.one(2, 2, 3)
        with contextlib.ExitStack() as clients:
            ours = fill(clients.enter_context(Client(self.port)), index, protocol)
            theirs = fill(clients.enter_context(self.peer.client()), index, protocol)
            for number in range(QUESTIONS_PER_INDEX):
                if number in CHANGES:
                    change = index.change()
                    check(ours.call(*change) == theirs.call(*change), f"seed {seed}: other replies to {change}")
                question = draw_question(draw, index, self.in_cluster)
                own = ask(ours, question)
                try:
                    other = ask(theirs, question)
                except (RuntimeError, OSError):
                    check(not self.in_cluster, f"no answer to {question.line()}")
                    print(f"seed {seed}: {PEER_ENDED}: {question.line()}")
                    self.counts[PEER_ENDED] += 1
                    self.peer.kill()
                    self.peer.start()
                    theirs = fill(clients.enter_context(self.peer.client()), index, protocol)
                    continue
                if not (difference := compare(question, own, other)):
                    self.counts[BOTH_REFUSE if own.error else AGREED] += 1
                elif why := reason(question, difference, self.in_cluster):
                    self.counts[why] += 1
                else:
                    self.differences[f"{question.words[0]!s}: {'mistake ' * bool(question.mistake)}{difference.kind}"].append(
                        (len(question.line()), f"seed {seed}: {describe(question, difference)}")
                    )

    def report(self, shown: int) -> None:
        for kind, found in sorted(self.differences.items()):
            print(f"=== {kind}: {len(found)} differences. The shortest:")
            for _, description in sorted(found)[:shown]:
                print(description)
        for what, count in self.counts.most_common():
            print(f"{count:8} {what}")
        print(f"{sum(map(len, self.differences.values())):8} differ without a reason")


def fill(client: Client, index: Index, protocol: int) -> Client:
    client.calls([["HELLO", protocol], ["FT.DROPINDEX", "i"], ["FLUSHALL"]])
    for command in index.commands():
        reply = client.call(*command)
        check(not isinstance(reply, Error), f"{command}: {reply!r}")
    return client


def describe(question: Question, difference: Difference) -> str:
    index, fields = question.index, question.fields()
    schema = [*index.options, *(word for one in fields for word in one.words())]
    lines = [question.line(), " ".join(map(str, schema)) + " (with synonyms)" * bool(index.synonyms)]
    lines[-1] += " (after changes)" * index.is_changed
    if question.mistake:
        lines[-1] = f"the mistake: {question.mistake}"
    if isinstance(difference.key, bytes):
        lines[-1] += f"; document {[index.documents.get(difference.key.decode(), {}).get(one.member) for one in fields]}"
    return "\n    ".join([*lines, f"Shoal {difference.ours!s:.300}, peer {difference.theirs!s:.300}"])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="of the first index")
    parser.add_argument("--questions", type=int, default=10_000)
    parser.add_argument("--shown", type=int, default=5, help="differences of each kind that are printed")
    parser.add_argument("--cluster", action="store_true", help="compare three shards with one Shoal server")
    options = parser.parse_args()
    with contextlib.ExitStack() as servers:
        alone = servers.enter_context(Server(SERVER))
        if options.cluster:
            cluster = servers.enter_context(Cluster(3, timeout_ms=15_000))
            cluster.create(replicas=0)
            comparison = Comparison(cluster.open_router(cluster.nodes[0]), alone, in_cluster=True)
        elif stack := peers.stack_command():
            # With FAIL the peer reports the error of any row. Otherwise it ends its reply there without a word.
            peer = servers.enter_context(Server(*stack, "ON_TIMEOUT", "FAIL", "--crash-log-enabled", "no"))
            comparison = Comparison(alone.port, peer, in_cluster=False)
        else:
            return 0
        for seed in range(options.seed, options.seed + max(1, options.questions // QUESTIONS_PER_INDEX)):
            comparison.run(seed)
    comparison.report(options.shown)
    return int(bool(comparison.differences) or not comparison.counts[AGREED])


if __name__ == "__main__":
    sys.exit(main())
