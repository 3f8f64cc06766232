"""Debian's Chromium shows the page of a server, of a cluster that loses shards, of two regions, and of change feeds.

usage: page.py [--pictures FOLDER] [NAME ...]          Needs chromium. Without it the check is skipped.

With SHOAL_OLDER_SERVER, the path of an older release, one node of the cluster runs that.
"""

import argparse
import base64
import contextlib
import fcntl
import json
import os
import select
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import PATIENCE_S, SERVER, Client, Cluster, Server, check, free_port, peers, wait

# A browser that took these names for HTML would make an image of them.
KEY = "<img src=x onerror=document.title='run'>"
CLIENT = "<img/src=x>" + "a-long-name" * 12
STREAM = "<img/src=x>" + "a_long_stream" * 6
DOMAIN = ".shoal-headless.shop.svc.cluster.local"
WIDTHS = {"wide": 1600, "middle": 1100, "narrow": 390}
ROOM_MB = 100

# Elements that reach beyond the window or their card, or that hide a part of their text.
OVERFLOWS = """[...document.querySelectorAll('header *, main *')].filter(one => {
  const box = one.getBoundingClientRect(), card = one.parentElement.closest('.card')?.getBoundingClientRect();
  return box.width && (box.right > (card?.right ?? innerWidth) + 1 || getComputedStyle(one).textOverflow === 'ellipsis');
}).map(one => one.tagName + ' ' + one.textContent.slice(0, 40))"""


class Browser:
    """One tab of Chromium, driven by the DevTools protocol over two pipes."""

    def __init__(self, program, pictures):
        self.pictures, self.home = pictures, tempfile.mkdtemp(prefix="shoal-browser-")
        (theirs_in, self.out), (self.into, theirs_out) = os.pipe(), os.pipe()
        # Chromium reads descriptor 3 and writes descriptor 4. The copies lie above those.
        ends = [fcntl.fcntl(end, fcntl.F_DUPFD, 10) for end in (theirs_in, theirs_out)]
        command = ["bash", "-c", f'exec "$@" 3<&{ends[0]} 4>&{ends[1]}', "bash", program, "--headless", "--no-sandbox"]
        command += ["--disable-gpu", "--disable-background-networking", "--remote-debugging-pipe", f"--user-data-dir={self.home}"]
        quiet = subprocess.DEVNULL
        self.process = subprocess.Popen(command, pass_fds=ends, stdin=quiet, stdout=quiet, stderr=quiet)
        for end in (theirs_in, theirs_out, *ends):
            os.close(end)
        self.calls, self.unread, self.session, self.exceptions = 0, b"", {}, []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = {"sessionId": self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]}
        self.call("Runtime.enable")

    def close(self):
        """Chromium ends when its pipe is closed."""
        os.close(self.out)
        try:
            self.process.wait(PATIENCE_S)
        finally:
            self.process.kill()
            shutil.rmtree(self.home, ignore_errors=True)

    def call(self, method, **parameters):
        self.calls += 1
        request = {"id": self.calls, "method": method, "params": parameters, **self.session}
        os.write(self.out, json.dumps(request).encode() + b"\0")
        while (message := self.read()).get("id") != self.calls:
            if message.get("method") == "Runtime.exceptionThrown":
                self.exceptions.append(message["params"])
        if "error" in message:
            raise RuntimeError(message["error"])
        return message["result"]

    def read(self):
        while b"\0" not in self.unread:
            check(select.select([self.into], [], [], PATIENCE_S)[0], "Chromium does not answer")
            more = os.read(self.into, 1 << 20)
            check(more, "Chromium has ended")
            self.unread += more
        message, self.unread = self.unread.split(b"\0", 1)
        return json.loads(message)

    def open(self, http):
        self.resize(WIDTHS["wide"])
        self.call("Page.navigate", url=f"http://127.0.0.1:{http}/")
        wait("the page", lambda: self.value("location.port") == str(http))

    def reload(self):
        self.value("window.isOld = true")
        self.call("Page.reload")
        wait("the new page", lambda: self.value("!window.isOld"))

    def resize(self, width, height=900):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def value(self, script):
        """Raises `RuntimeError` if the script fails, as it does while the page lacks what it looks at."""
        result = self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        if "exceptionDetails" in result:
            raise RuntimeError(result["result"].get("description"))
        return result["result"].get("value")

    def text(self, selector):
        return self.value(f"document.querySelector({json.dumps(selector)}).innerText")

    def shows(self, selector, *texts, meanwhile=lambda: None):
        """Waits until the element has all the texts."""

        def has_all():
            meanwhile()
            if not all(text in self.text(selector) for text in texts):
                raise RuntimeError(self.text(selector))
            return True

        wait(f"{selector} to show {texts}", has_all)

    def legend(self, title):
        return self.value(f"CHARTS.find(one => one.title === {json.dumps(title)}).card.querySelector('.legend').textContent")

    def rows(self, selector):
        """The rows of a table, each as a map from the names of the columns."""
        cells = "[...row.cells].map(cell => [cell.dataset.name, cell.innerText])"
        return self.value(f"[...document.querySelectorAll('{selector} tbody tr')].map(row => Object.fromEntries({cells}))")

    def is_red(self, slot):
        pixel = f"$('slots').getContext('2d').getImageData({slot} / 16384 * $('slots').width, 2, 1, 1).data"
        red, green, blue = self.value(f"[...{pixel}].slice(0, 3)")
        return red > 3 * max(green, blue)

    def inspect(self, name):
        """What holds for every page at every width: all fits, no name became HTML, and no script has failed."""
        for kind, width in WIDTHS.items():
            self.resize(width)
            if self.pictures:
                self.resize(width, self.value("Math.ceil(document.body.getBoundingClientRect().height)"))
                self.value("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
                picture = self.call("Page.captureScreenshot")["data"]
                Path(self.pictures, f"{name}-{kind}.png").write_bytes(base64.b64decode(picture))
            check(not (found := self.value(OVERFLOWS)), f"{name}, {kind}: {found} do not fit")
            command = "$('slow').querySelector('td:nth-child(3)')?.offsetWidth ?? Infinity"
            check(self.value(f"({command}) > 0.4 * $('slow').offsetWidth"), f"{name}, {kind}: slow commands are squeezed")
        self.resize(WIDTHS["wide"])
        check(self.value("document.images.length") == 0, "a name was taken for HTML")
        check(not (found := self.value("document.body.innerText.match(/.*(NaN|undefined|null).*/)")), f"{name} shows {found}")
        check(not self.exceptions, f"the page's script has failed: {self.exceptions}")


def open_http(server):
    port = free_port()
    server.call("CONFIG", "SET", "http-port", port)
    return port


def one_server(browser):
    with Server(SERVER, "--appendonly", "yes", "--save", "3600 1") as server, server.connect() as client:
        client.calls([["CLIENT", "SETNAME", CLIENT], ["CONFIG", "SET", "slowlog-log-slower-than", 0], ["SET", KEY, 1]])
        client.call("CONFIG", "SET", "slowlog-log-slower-than", -1)
        browser.open(open_http(server))
        browser.shows("#hot", KEY, meanwhile=lambda: client.calls([["GET", KEY]] * 1000))
        browser.shows("#commands", "get")
        browser.shows("#slow", KEY, CLIENT)
        browser.shows("#verdict", "All keys are served")
        client.call("SAVE")
        browser.shows("#nodes", " ago")
        [row] = wait("the node's numbers", lambda: [row for row in browser.rows("#nodes") if row["Keys"] == "1"])
        wait("the disk", lambda: "\nof " in browser.rows("#nodes")[0]["Disk free"])
        check(row["CPU"].endswith("%") and row["RDB"].startswith("ok") and row["AOF"].startswith("ok"), str(row))
        check(row["Version"].startswith(server.info("shoal_version")), str(row))
        wait("the CPU in its chart", lambda: "%" in browser.legend("CPU"))
        browser.inspect("server")

        # A folder stands where the file belongs.
        os.remove(f"{server.dir}/dump.rdb")
        os.makedirs(f"{server.dir}/dump.rdb/taken")
        client.call("BGSAVE")
        browser.shows("#service", "Writes are refused", "could not save its RDB file")
        check(browser.rows("#nodes")[0]["RDB"].startswith("failed"), "the table has the state of the file")
        server.kill()
        browser.shows("#verdict", "does not answer")


def use(nodes):
    """Reads a key at each node. Those that do not serve it answer with an error."""
    for node in nodes:
        with node.client() as client:
            client.calls([["GET", f"key:{number}"] for number in range(30)])


def lost_shards(browser):
    with Cluster(0) as cluster:
        # Five shards, so that a majority of the voters outlasts two of them.
        for number in range(6):
            program = os.environ.get("SHOAL_OLDER_SERVER", SERVER) if number == 1 else SERVER
            options = ["--cluster-enabled", "yes", "--cluster-node-timeout", 3000, "--workers", 1, "--maxmemory", f"{ROOM_MB}mb"]
            options += ["--cluster-announce-hostname", f"shoal-{number}{DOMAIN}", "--cluster-replica-no-failover", "yes"]
            cluster.nodes.append(Server(program, *options))
        *primaries, replica = nodes = cluster.nodes
        names = [f"shoal-{number}{DOMAIN}:{node.port}" for number, node in enumerate(nodes)]
        for node in nodes:
            node.start()
        for node in nodes:
            node.call("CONFIG", "SET", "slowlog-log-slower-than", -1)
        http, *_ = [open_http(node) for node in nodes]
        ranges = [(0, 2999), (3000, 5999), (6000, 8999), (9000, 11999), (12000, 16383)]
        addresses = [f"127.0.0.1:{node.port}" for node in primaries]
        form(primaries, ranges, replica)
        cluster.wait_ok()
        with Client(cluster.open_router(nodes[0])) as router:
            # The router's links for such a client have a long name.
            router.calls([["HELLO", 3], ["CLIENT", "TRACKING", "ON", "NOLOOP"]])
            primaries[3].call("CONFIG", "SET", "slowlog-log-slower-than", 0)
            router.calls([["SET", f"key:{number}", 1] for number in range(30)])
            primaries[3].call("CONFIG", "SET", "slowlog-log-slower-than", -1)

        browser.open(http)
        browser.shows("#verdict", "All keys are served")
        browser.shows("#nodes", *names, "Replica")
        wait("the keys of the primaries", lambda: browser.legend("Keys") == "keys 30")
        wait("the room of the primaries", lambda: f"limit {5 * ROOM_MB} MB" in browser.legend("Memory"))
        check(not any(browser.is_red(first + 100) for first, _ in ranges), "a served shard is red")
        browser.shows("#slow", f"router of {names[0]}")
        check_names(browser)
        complete = "Object.fromEntries(points.map((one, i) => [from + i, one]).filter(([, one]) => !one.missing && one.reads))"
        before = wait("reads in the chart", lambda: use(primaries) or browser.value(complete))
        browser.inspect("cluster")

        primaries[2].kill()
        primaries[4].kill()
        browser.shows("#verdict", "No keys are served")
        lost = [f"Slots {ranges[n][0]}\N{EN DASH}{ranges[n][1]} are not served: {names[n]} has failed" for n in (2, 4)]
        browser.shows("#unserved", *lost, "are refused: the cluster is down")
        red = [browser.is_red(first + 100) for first, _ in ranges]
        check(red == [False, False, True, False, True], f"the lost shards are red: {red}")
        browser.shows("#nodes", "Replica, no primary", "Primary, failed")
        check(" 0 s" not in (lag := browser.legend("Replication lag")) and "1 without a primary" in lag, lag)
        wait("errors in their chart", lambda: use(primaries[:1]) or browser.value("points.at(-1).errors > 0"))
        browser.shows("#attention", names[2], names[4])
        browser.shows("#events", DOMAIN)
        whole = browser.value("document.querySelector('main').textContent")
        check(not any(address in whole for address in addresses), "the page has an address in place of a name")
        browser.inspect("lost")

        browser.reload()
        wait("the past", lambda: set(before) <= set(browser.value(complete)))
        after = browser.value(complete)
        check(all(after[second] == point for second, point in before.items()), "the past has changed")
        for node in cluster.running():
            wait("the setting", lambda node=node: node.call("CONFIG", "SET", "cluster-require-full-coverage", "no"))
        browser.shows("#verdict", "7384 of 16384 slots are not served")


def check_names(browser):
    """Gives the page names that this machine cannot have. A reload removes them."""
    names = [("10.0.0.1:1", "a:1", 100), ("10.0.0.1:1", "b:1", 200), ("10.0.0.2:1", KEY + ":1", 200), ("fd00::1:1", "c:1", 200)]
    given = json.dumps([{"address": address, "name": name, "until": until} for address, name, until in names])
    texts = "named('10.0.0.1:1', 50), named('10.0.0.1:1, 10.0.0.1:12 and 110.0.0.1:1.'), named('fd00::1:1 fails')"
    found = browser.value(f"cluster.names = {given}; [{texts}]")
    check(found == ["a:1", "b:1, b:12 and 110.0.0.1:1.", "c:1 fails"], f"an address gets the name of its time: {found}")
    hostile = f"cluster.names = {given}; cluster.nodes.forEach(one => one.address = one.zone = {json.dumps(KEY)});"
    hostile += "cluster.history = [[0, '10.0.0.2:1']]; explained = [{ severity: 'error', subject: '', text: '10.0.0.2:1' }];"
    hostile += "[head, choices, events, nodes, service].forEach(show => show());"
    hostile += "[document.images.length, ...['state', 'nodes', 'events', 'attention'].map(id => $(id).textContent)]"
    found = browser.value(hostile)
    check(found[0] == 0 and all(KEY in text for text in found[1:]), f"the name of a host was taken for HTML: {found}")
    browser.reload()
    browser.shows("#events", DOMAIN)


def form(primaries, ranges, replica):
    """Makes a cluster in which the last primary has the replica."""
    first = primaries[0]
    for node in [*primaries[1:], replica]:
        wait("a meeting", lambda node=node: first.call("CLUSTER", "MEET", "127.0.0.1", node.port))
        wait("a member", lambda node=node: first.call("CLUSTER", "MYID") in node.call("CLUSTER", "NODES"))
    for node, slots in zip(primaries, ranges, strict=True):
        wait("slots", lambda node=node, slots=slots: node.call("CLUSTER", "ADDSLOTSRANGE", *slots))
    wait("a replica", lambda: replica.call("CLUSTER", "REPLICATE", primaries[-1].call("CLUSTER", "MYID")))
    # Then the two primaries that will fail leave a majority.
    wait("five voters", lambda: first.call("CLUSTER", "INFO").count("cluster_voters:5"))


def two_regions(browser):
    with Server(SERVER) as eu, Server(SERVER) as us:
        eu.call("REGION", "CREATE", "eu")
        wait("a second region", lambda: us.call("REGION", "JOIN", "us", "127.0.0.1", eu.port))
        browser.open(open_http(eu))

        def states():
            return [(row["Region"].split()[0], row["State"].split()[0]) for row in browser.rows("#regions")]

        browser.shows("#state", "region eu")
        wait("both regions online", lambda: states() == [("eu", "online"), ("us", "online")])
        eu.call("SET", "key", 1)
        us.kill()
        wait("the lost region", lambda: states() == [("eu", "online"), ("us", "unreachable")])
        browser.shows("#service", "All keys are served", "region us")
        browser.inspect("regions")


def shows_feeds(browser, columns, *rows):
    """Waits until these columns have these first lines."""

    def found():
        return [[row[name].split("\n")[0] for name in columns] for row in browser.rows("#feeds")]

    wait(f"the feeds {rows}", lambda: found() == list(rows))


def feeds_of_a_server(browser):
    with Server(SERVER, "--change-buffer", "1mb") as server, server.connect() as client:
        browser.open(open_http(server))
        browser.shows("#attention", "Nothing needs attention")
        check("Change feeds" not in browser.text("main"), "a server without feeds has their table")
        client.call("CONFIG", "SET", "change-feeds", f"stream {STREAM} values 64kb stream {STREAM} db 1")
        client.call("SET", "key", 1)
        shows_feeds(browser, ["Stream", "State", "Added"], [STREAM, "ok", "1"], [STREAM, "ok", "0"])
        browser.shows("main", "Change feeds", "database 1", "Nothing needs attention")

        # A string stands where the stream belongs, and then the buffer overflows.
        client.calls([["SET", STREAM, 1], *[["SET", "key", "v" * 50_000]] * 40])
        browser.shows("#attention", f"'{STREAM}' cannot write its stream", "WRONGTYPE", "has lost entries")
        browser.shows("#feeds", "failing", "WRONGTYPE")
        browser.inspect("feeds")
        client.calls([["DEL", STREAM], ["SET", "key", 1]])
        shows_feeds(browser, ["State", "Waiting", "Gaps"], ["ok", "0 B", "1"], ["ok", "0 B", "0"])
        check("WRONGTYPE" not in browser.text("#service") + browser.text("#feeds"), "an error outlasts its cause")

        later = "Object.assign(stateOf(cluster.me).feeds[0], { lag_ms: 6000, loss_age_ms: 31 * 60000 })"
        found = browser.value(f"{later}; service(); $('attention').textContent")
        check("is 6 s behind" in found and "has lost" not in found, f"a lag is a warning, and an old loss is none: {found}")
        older = "delete stateOf(cluster.me).feeds; service(); feeds(); $('feeds-part').hidden"
        check(browser.value(older), "an older node has the table of feeds")


def feeds_of_a_cluster(browser):
    # No replica is promoted while the page is looked at.
    with Cluster(6, timeout_ms=60_000) as cluster:
        cluster.create(replicas=1)
        first, second, third = cluster.primaries()
        http, *_ = [open_http(node) for node in cluster.nodes]
        # The slots of b, c and a belong to the first, the second and the third shard.
        wait("the feed", lambda: first.call("CONFIG", "SET", "change-feeds", "stream b"))
        first.call("SET", "b", "no stream")
        second.call("SET", "c", 1)
        third.call("SET", "a", 1)
        browser.open(http)
        waiting_bytes = sum(int(node.info("change_buffer_bytes")) for node in (second, third))
        browser.shows("#feeds", "WRONGTYPE")
        shows_feeds(browser, ["Stream", "State", "Waiting"], ["b", "failing", browser.value(f"bytes({waiting_bytes})")])
        browser.shows("#attention", "The change feed 'b' is")
        check("cannot write its stream" not in browser.text("#attention"), "the page repeats CLUSTER EXPLAIN")
        first.call("DEL", "b")
        shows_feeds(browser, ["State", "Waiting", "Added"], ["ok", "0 B", "2"])
        third.kill()
        browser.shows("#feeds", f"Without the numbers of 127.0.0.1:{third.port}.")
        browser.inspect("cluster-feeds")


CHECKS = {one.__name__: one for one in (one_server, lost_shards, two_regions, feeds_of_a_server, feeds_of_a_cluster)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pictures", metavar="FOLDER", help="where screenshots are left")
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(CHECKS))
    args = parser.parse_args()
    program = peers.installed("chromium")
    if not program:
        return 0
    with contextlib.closing(Browser(program, args.pictures)) as browser:
        for name in args.names or CHECKS:
            CHECKS[name](browser)
            print(f"ok: {name}", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
