#!/usr/bin/env python3
"""Shoal's vector sets beside those of Redis 8: the same commands get the same replies, and keys go both ways as DUMP payloads and in
RDB files.

REDIS8 names the redis-server of Redis 8.4 or later; by default it is the installed one. Where that has no vector sets, the check is
skipped.

usage: vectors.py [SEED] [COMMANDS]
"""

import os
import random
import struct
import sys

from harness import SERVER, Error, Server, check, peers, skip

PEER = os.environ.get("REDIS8", "redis-server")
# Dimensions that VADD gets, and what it says beside the vector.
SETS = {"int8": (4, (), ()), "float": (5, (), ("NOQUANT",)), "bits": (70, (), ("BIN",)), "shorter": (8, ("REDUCE", 3), ("NOQUANT", "M", 8))}
NAMES = [f"element:{i}" for i in range(40)]
# What depends on how the graph came to be.
OWN_NUMBERS = {b"max-level", b"vset-uid", b"hnsw-max-node-uid"}


class Draw:
    """Commands whose arguments are likely to meet, and are wrong now and then. No two vectors are the same, so that few elements are
    equally far from another."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def vector(self, dim):
        r = self.random
        numbers = [r.uniform(-9, 9) for _ in range(dim if r.random() < 0.99 else 2)]
        if r.random() < 0.5:
            return "FP32", struct.pack(f"<{len(numbers)}f", *numbers)
        return "VALUES", len(numbers), *(numbers if r.random() < 0.99 else ["x"] * len(numbers))

    def attributes(self):
        """Never empty: an element that VADD makes has them there until the set is loaded again."""
        r = self.random
        return r.choice(['{"n": %d, "s": "%s", "l": [1, "x"]}' % (r.randrange(9), r.choice("abc")), '{"n":null}', "no JSON"])

    def filter(self):
        r = self.random
        value = lambda: r.choice([".n", ".s", ".l", ".none", str(r.randrange(9)), '"a"', "'b'", "[1, 2, 'a']"])
        parts = [f"{value()} {r.choice('== != < <= > >= in + - * / % **'.split())} {value()}" for _ in range(r.randint(1, 3))]
        text = f" {r.choice(['and', 'or', '&&', '||'])} ".join(r.choice(["", "not ", "!"]) + f"({part})" for part in parts)
        return text if r.random() < 0.95 else text + r.choice([" $", " 1", ")", " and", " = 1"])

    def command(self):
        r = self.random
        key = r.choice([*SETS, "none"]) if r.random() < 0.98 else "string"
        dim, before, behind = SETS.get(key, SETS["int8"])
        name = r.choice(NAMES)
        # In their own set's options, and rarely in another's.
        behind = behind if r.random() < 0.97 else r.choice([("BIN",), ("M", 5), ("EF", 0), ("EF",), ("OTHER",)])
        setattr = ("SETATTR", self.attributes()) if r.random() < 0.5 else ()
        query = ("ELE", name) if r.random() < 0.4 else self.vector(r.choice([dim, dim, 3 if before else dim]))
        # Of equally far elements any may be among the first.
        count = ("COUNT", 100 if key == "bits" else r.choice([1, 5, 20, 100]))
        options = [word for words in [("EPSILON", r.choice([0.1, 0.5])), ("EF", 200), ("FILTER", self.filter()), ("TRUTH",), ("WITHATTRIBS",)]
                   if r.random() < 0.3 for word in words]
        bounds = r.choice(["-", "[element:2", "(element:2", "x"]), r.choice(["+", "[element:3", "(element:3", "-"])
        return r.choice([
            *[("VADD", key, *before, *self.vector(dim), name, *behind, *setattr)] * 6, ("VREM", key, name), ("VREM", key, name), ("VCARD", key),
            *[("VSIM", key, *query, "WITHSCORES", *count, *options)] * 5, ("VSETATTR", key, name, r.choice([self.attributes(), ""])), ("VGETATTR", key, name),
            ("VEMB", key, name), ("VEMB", key, name, "RAW"), ("VISMEMBER", key, name), ("VDIM", key), ("VINFO", key), ("VRANGE", key, *bounds),
            ("VRANGE", key, *bounds, r.choice([0, 3, -1, "x"])), ("VRANDMEMBER", key, r.choice([0, "x"])), ("VRANDMEMBER", "no key"),
            ("TYPE", key), ("EXISTS", key), *([("DEL", key)] if r.random() < 0.1 else []),
        ])


def near(a, b):
    """Whether replies are the same. The last digits of sums depend on the CPU there."""
    if isinstance(a, (list, tuple)) and isinstance(b, (list, tuple)):
        return len(a) == len(b) and all(map(near, a, b))
    if type(a) is type(b) and a == b:
        return True
    if isinstance(a, Error) or isinstance(b, Error):
        return type(a) is type(b) and a.lower() == b.lower()
    try:
        return type(a) is type(b) and abs(float(a) - float(b)) <= 1e-5 * max(1, abs(float(a)))
    except (TypeError, ValueError):
        return False


def plain(command, reply):
    """A reply in the form that both protocols have, and without what depends on chance."""
    if command[0] == "VINFO" and reply:
        pairs = reply.items() if isinstance(reply, dict) else zip(reply[::2], reply[1::2])
        return sorted(pair for pair in pairs if pair[0] not in OWN_NUMBERS)
    if command[0] == "VEMB" and command[-1] == "RAW" and command[1] in ("float", "shorter") and isinstance(reply, list):
        return reply[0], struct.unpack(f"<{len(reply[1]) // 4}f", reply[1]), reply[2]
    if command[0] == "VSIM" and not isinstance(reply, Error):
        if isinstance(reply, dict):
            found = [(name, *(value if isinstance(value, list) else [value])) for name, value in reply.items()]
        else:
            width = 3 if "WITHATTRIBS" in command else 2
            found = [tuple(reply[i:i + width]) for i in range(0, len(reply), width)]
        return sorted(found)
    return reply


def compare(seed, count, ours, theirs):
    draw, clients = Draw(seed), [(ours.client(p), theirs.client(p)) for p in (2, 3)]
    clients[0][0].call("SET", "string", 1), clients[0][1].call("SET", "string", 1)
    for number in range(count):
        command = draw.command()
        us, them = (plain(command, client.call(*command)) for client in clients[number % 2])
        check(near(us, them), f"seed {seed}, command {number}: {' '.join(map(str, command))}\n{us}\n{them}")


def answers(client):
    """What a server says of all elements."""
    found = {}
    for key in SETS:
        for name in client.call("VRANGE", key, "-", "+"):
            commands = ("VSIM", key, "ELE", name, "WITHSCORES", "COUNT", 100, "WITHATTRIBS"), ("VEMB", key, name), ("VGETATTR", key, name)
            found[key, name] = [plain(command, client.call(*command)) for command in commands]
    return found


def compare_all(client, wanted, what):
    found = answers(client)
    check(found.keys() == wanted.keys(), f"{what}: the same elements")
    for element, answer in wanted.items():
        check(near(found[element], answer), f"{what}: {element}\n{found[element]}\n{answer}")


def exchange(ours, theirs):
    """Each gets the other's sets as payloads, and then changes them."""
    us, them = ours.client(), theirs.client()
    wanted = answers(us)
    for source, target in ((us, them), (them, us)):
        for key in SETS:
            payload = source.call("DUMP", key)
            reply = payload and target.call("RESTORE", key, 0, payload, "REPLACE")
            check(reply in (None, b"OK"), f"{key}: {reply}")
        compare_all(target, wanted, "from a payload")
    return wanted


def load(file, wanted, command):
    """Starts a server with a file of the other."""
    with Server(command, file=file) as server:
        compare_all(server.client(), wanted, f"{command} with a file")


def main():
    seed, count = (int(word) for word in (sys.argv[1:] + ["1", "20000"][len(sys.argv) - 1:]))
    if not peers.installed(PEER):
        return
    with Server(PEER) as theirs:
        if not isinstance(theirs.client().call("VRANGE", "none", "-", "+"), list):
            return skip("Redis 8", f"{PEER} has no vector sets, or not all of their commands. REDIS8 may name another")
        with Server(SERVER) as ours:
            compare(seed, count, ours, theirs)
            wanted = exchange(ours, theirs)
            compare(seed + 1, count // 4, ours, theirs)
            wanted = answers(ours.client())
            load(theirs.file(), wanted, SERVER)
            load(ours.file(), wanted, PEER)
    print(f"{count} commands have the same replies, {len(wanted)} elements go both ways")


if __name__ == "__main__":
    main()
