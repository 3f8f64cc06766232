"""Debian's Chromium shows the page of a node while clients use one key much more than others.

usage: page.py          Needs chromium. Without it the check is skipped.
"""

import socket
import subprocess
import sys
from html.parser import HTMLParser

from harness import SERVER, Server, check, encode, free_port, peers, wait

# A browser that took this name for HTML would run it, and the page would have another title.
KEY = "<img src=x onerror=document.title='run'>"


class Page(HTMLParser):
    """What the browser has made of the page: its title, images, and the texts of code elements."""

    def __init__(self, text):
        super().__init__()
        self.title, self.images, self.codes, self.open = "", 0, [], []
        self.feed(text)

    def handle_starttag(self, tag, attributes):
        self.images += tag == "img"
        self.open.append(tag)
        if tag == "code":
            self.codes.append("")

    def handle_endtag(self, tag):
        while tag in self.open and self.open.pop() != tag:
            pass

    def handle_data(self, text):
        if "code" in self.open:
            self.codes[-1] += text
        elif "title" in self.open:
            self.title += text


def show(browser, folder, http):
    """The page after it has asked for everything, as the browser has it then."""
    command = [browser, "--headless", "--no-sandbox", "--disable-gpu", "--virtual-time-budget=4000", "--dump-dom",
               f"--user-data-dir={folder}/browser", f"http://127.0.0.1:{http}/"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, done.stderr)
    return Page(done.stdout)


def use(port):
    """Commands of which nearly all use one key."""
    load = encode(["SET", "other", "1"]) + encode(["GET", KEY]) * 999
    with socket.create_connection(("127.0.0.1", port), timeout=30) as client:
        for _ in range(200):
            client.sendall(load)
            left = len(b"+OK\r\n") + 999 * len(b"$1\r\n1\r\n")
            while left > 0:
                left -= len(client.recv(left))


def run(browser, server, http):
    check(server.call("SET", KEY, 1) == "OK", "SET")

    def shown():
        use(server.port)
        page = show(browser, server.home, http)
        check((page.title, page.images) == ("Shoal", 0), "the name of a key was taken for HTML")
        return page if KEY in page.codes else None

    page = wait("the hot key on the page", shown)
    check("get" in page.codes, "the page lists commands by their time")
    print("the page shows the hot key, as text")


def main():
    browser = peers.installed("chromium")
    if not browser:
        return 0
    http = free_port()
    with Server(SERVER, "--http-port", http) as server:
        run(browser, server, http)


if __name__ == "__main__":
    sys.exit(main())
