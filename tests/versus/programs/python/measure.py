"""The protocol of applications.py, for Python. A client is a thread."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from libraries import LIBRARIES


def main() -> None:
    port, clients, total = map(int, sys.argv[2:])
    unit, verify = LIBRARIES[sys.argv[1]](f"redis://127.0.0.1:{port}", clients, total)
    latencies = [0] * total

    def client(numbers: range) -> None:
        for number in numbers:
            begun_ns = time.monotonic_ns()
            unit(number)
            latencies[number] = (time.monotonic_ns() - begun_ns) // 1000

    with ThreadPoolExecutor(clients) as threads:
        for line in sys.stdin:
            first, end = map(int, line.split())
            list(threads.map(client, [range(first + at, end, clients) for at in range(clients)]))
            print(*latencies[first:end], flush=True)
    verify()


if __name__ == "__main__":
    main()
