"""The protocol of applications.py, for Python. A client is a thread."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from libraries import LIBRARIES


def main() -> None:
    port, clients, warm, total = map(int, sys.argv[2:])
    unit, verify = LIBRARIES[sys.argv[1]](f"redis://127.0.0.1:{port}", clients, total)
    latencies = [0] * total

    def client(numbers: range) -> None:
        for number in numbers:
            begun_ns = time.monotonic_ns()
            unit(number)
            latencies[number] = (time.monotonic_ns() - begun_ns) // 1000

    with ThreadPoolExecutor(clients) as threads:
        list(threads.map(client, [range(at, warm, clients) for at in range(clients)]))
        print("ready", flush=True)
        sys.stdin.readline()
        list(threads.map(client, [range(warm + at, total, clients) for at in range(clients)]))
    print(*latencies[warm:], flush=True)
    sys.stdin.read()
    verify()


if __name__ == "__main__":
    main()
