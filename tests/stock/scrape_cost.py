"""What a scrape costs: CPU time of Shoal, and of redis-server with redis_exporter, after the same commands.

usage: scrape_cost.py [SCRAPES]     Needs redis-server, redis-benchmark and Debian's prometheus-redis-exporter.
"""

import os
import subprocess
import sys
import time
import urllib.request

from harness import SERVER, Server, free_ports, wait


def cpu_ms(process):
    """CPU time of all threads, by name."""
    folder, times = f"/proc/{process.pid}/task", {}
    for thread in os.listdir(folder):
        with open(f"{folder}/{thread}/comm") as name, open(f"{folder}/{thread}/schedstat") as stat:
            times[name.read().strip() + thread] = int(stat.read().split()[0]) / 1e6
    return times


def scrape(port):
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as answer:
        return len(answer.read())


def cost(process, port, scrapes):
    """CPU time of a scrape in ms: of the process, and of its thread for HTTP. What it does at rest is taken off."""
    def spent(work):
        before, started = cpu_ms(process), time.monotonic()
        work()
        after = cpu_ms(process)
        http = sum(ms - before.get(name, 0) for name, ms in after.items() if name.startswith("http"))
        return sum(after.values()) - sum(before.values()), http, time.monotonic() - started

    rest_ms, _, rest_s = spent(lambda: time.sleep(1))
    all_ms, http_ms, s = spent(lambda: [scrape(port) for _ in range(scrapes)])
    return (all_ms - rest_ms * s / rest_s) / scrapes, http_ms / scrapes


def main(scrapes):
    http, exporter = free_ports(2)
    with Server(SERVER, "--http-port", http) as shoal, Server("redis-server") as redis:
        quiet = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        process = subprocess.Popen(["prometheus-redis-exporter", "-redis.addr", f"redis://127.0.0.1:{redis.port}",
                                    "-web.listen-address", f"127.0.0.1:{exporter}"], **quiet)
        try:
            wait("both pages", lambda: scrape(http) and scrape(exporter))
            for server in (shoal, redis):
                load = ["redis-benchmark", "-p", str(server.port), "-n", "20000", "-r", "100000", "-P", "16", "-q"]
                subprocess.run(load, check=True, **quiet)
            for _ in range(3):
                ours, thread = cost(shoal.process, http, scrapes)
                theirs, _ = cost(redis.process, exporter, scrapes)
                beside, _ = cost(process, exporter, scrapes)
                print(f"ms a scrape: Shoal {ours:.2f} ({thread:.2f} on the HTTP thread); "
                      f"redis-server {theirs:.2f} and its exporter {beside:.2f}")
        finally:
            process.terminate()
            process.wait()


if __name__ == "__main__":
    main(int((sys.argv + ["200"])[1]))
