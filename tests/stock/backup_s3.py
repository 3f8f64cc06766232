#!/usr/bin/env python3
"""Continuous backup against a real MinIO on loopback: TLS, encryption, a store that is away or busy, new credentials, errors.

No check asks a metadata service: credentials come from the environment, a file, or a mock on loopback.
"""

import http.client
import json
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from harness import BINARIES, SERVER, Server, check, wait
from harness.minio import KEYS, PASSWORD, USER, Minio, minio_program

# More than one page of a list.
OBJECTS = 1100


def tool(*words: str | Path) -> subprocess.CompletedProcess[str]:
    command = [str(word) for word in (Path(BINARIES, "shoal-cli"), "backup", *words, "--json")]
    return subprocess.run(command, env=os.environ | KEYS, capture_output=True, text=True, timeout=120, check=False)


def found(*words: str | Path) -> Any:
    done = tool(*words)
    check(done.returncode == 0, f"{words[0]} fails: {done.stderr}")
    return json.loads(done.stdout)


@contextmanager
def serving(environment: dict[str, str], *directives: str | int) -> Iterator[Server]:
    server = Server(SERVER, "--backup-interval-ms", 10, *directives)
    server.environment = environment
    with server:
        yield server


def waits_for(server: Server, state: str) -> None:
    wait(f"the backup to be {state}", lambda: server.info("backup_state") == state)


def is_saved(server: Server) -> None:
    """Waits until the store has all that was written."""
    began = time.monotonic()
    wait("the store to catch up", lambda: int(server.info("backup_lag_ms") or 0) + 30 < 1000 * (time.monotonic() - began))


def keeps_writing(server: Server) -> bool:
    """For a tenth of a second, since only an interval with a write leaves an object."""
    end = time.monotonic() + 0.1
    while time.monotonic() < end:
        server.call("INCR", "count")
    return True


def round_trip(minio: Minio, folder: Path) -> None:
    """With TLS, encryption, a base of two pieces, a long list, and a store that restarts."""
    key, place = folder / "backup.key", minio.place("round trip")
    key.write_text(os.urandom(32).hex())
    directives = ("--backup-key-file", str(key), "--backup-ca-file", str(minio.certificate))
    options: tuple[str | Path, ...] = ("--key-file", key, "--ca-file", minio.certificate)
    with serving(KEYS, *directives, "--enable-protected-configs", "yes") as server:
        server.call("SET", "large", os.urandom(9_000_000).hex())
        server.call("CONFIG", "SET", "backup-to", place)
        waits_for(server, "ok")
        minio.stop()
        waits_for(server, "failing")
        server.call("SET", "meanwhile", "written")
        minio.start()
        waits_for(server, "ok")
        wait(f"{OBJECTS} objects", lambda: keeps_writing(server) and minio.count("round trip") > OBJECTS + 3, 180)
        server.call("FLUSHALL")
        is_saved(server)
    listed = found("list", place, *options)
    check(len(listed["windows"]) == 1 and len(listed["flushes"]) == 1, f"the list is {listed}")
    check(found("verify", place, *options)["objects"] > OBJECTS, "verify has not seen all objects")
    with serving(KEYS, *directives, "--restore-from", place, "--restore-at", listed["flushes"][0]["before_ms"]) as restored:
        seen = (restored.call("STRLEN", "large"), restored.call("GET", "meanwhile"))
        check(seen == (18_000_000, "written"), f"the restored server has {seen}")
    check("certificate" in tool("list", place, "--key-file", key).stderr, "an unknown authority is trusted")


def errors(minio: Minio) -> None:
    cases = [
        (KEYS | {"AWS_SECRET_ACCESS_KEY": "wrong"}, minio.place("x"), "SignatureDoesNotMatch"),
        (KEYS, minio.place("x").replace("s3://backups", "s3://missing"), "NoSuchBucket"),
        ({}, minio.place("x"), "There are no credentials for S3"),
    ]
    for environment, place, text in cases:
        with serving(environment, "--backup-to", place) as server:
            waits_for(server, "failing")
            said = server.info("backup_last_error") or ""
            check(text in said and server.call("SET", "k", "v") == "OK", f"{text} is shown as: {said}")
    check("has no backup" in tool("list", minio.place("empty")).stderr, "an empty place is listed")


def retention(minio: Minio) -> None:
    place = minio.place("retention")
    with serving(KEYS, "--backup-to", place, "--backup-base-every", 1, "--backup-keep", 1) as server:
        waits_for(server, "ok")
        first = found("list", place)["windows"][0]["from_ms"]
        # The first objects to go may be those of the log from before the first base.
        wait("the first base to be deleted", lambda: found("list", place)["windows"][0]["from_ms"] > first)


def busy_store(minio: Minio, folder: Path) -> None:
    """A proxy leaves an upload unanswered, and then says that the bucket is full.

    Later it cuts off a list, and answers some reads with SlowDown.
    """
    faults: dict[str, list[str]] = {"PUT": [], "LIST": [], "GET": []}

    class Proxy(BaseHTTPRequestHandler):
        error_content_type = "application/xml"
        error_message_format = "<Error><Code>%(message)s</Code></Error>"

        def relay(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            due = faults.get("LIST" if "list-type" in self.path else self.command)
            fault = due.pop() if due else None
            if fault == "silence":
                self.rfile.read()
                return
            if fault == "busy":
                self.send_error(503, "SlowDown")
                return
            if fault == "full":
                self.send_error(400, "QuotaExceeded")
                return
            store = http.client.HTTPConnection(minio.host, minio.port)
            store.request(self.command, self.path, body, dict(self.headers))
            reply = store.getresponse()
            content = reply.read()
            self.send_response_only(reply.status)
            for name, value in reply.getheaders():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content[: len(content) // 2] if fault == "cut" else content)
            store.close()

        do_GET = do_PUT = do_HEAD = do_DELETE = relay

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        place = f"s3://backups/busy?endpoint=http://127.0.0.1:{proxy.server_port}"
        with serving(KEYS, "--backup-to", place) as server:
            waits_for(server, "ok")
            faults["PUT"].append("silence")
            server.call("SET", "k", "v")
            is_saved(server)
            faults["PUT"].extend(["full"] * 1000)
            wait("the full store to show", lambda: "Quota" in (server.info("backup_last_error") or ""))
            check(server.call("CONFIG", "SET", "backup-keep", 3600) == "OK", "a full store cannot be freed")
            faults["PUT"].clear()
        faults.update(LIST=["cut"], GET=["busy"] * 5)
        check(found("fetch", place, folder / "fetched")["keys"] == 1, "the fetch lacks the key")
        check(not any(faults.values()), f"these faults have not happened: {faults}")
        proxy.shutdown()


def renewed_file(minio: Minio, folder: Path) -> None:
    secret = folder / "secret"
    secret.mkdir()
    (secret / "AWS_ACCESS_KEY_ID").write_text(USER + "\n")
    (secret / "AWS_SECRET_ACCESS_KEY").write_text("out of date")
    with serving({}, "--backup-to", minio.place("file"), "--backup-credentials", f"file:{secret}") as server:
        waits_for(server, "failing")
        (secret / "AWS_SECRET_ACCESS_KEY").write_text(PASSWORD)
        waits_for(server, "ok")


def renewed_token(minio: Minio, folder: Path) -> None:
    """An agent as that of EKS gives credentials that end at once, and only for the token that is in the file now."""
    token = folder / "token"
    token.write_text("first")
    served: list[str] = []

    class Agent(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            shown = self.headers["Authorization"]
            end = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 2))
            password = PASSWORD if shown == token.read_text() else "wrong"
            body = json.dumps({"AccessKeyId": USER, "SecretAccessKey": password, "Token": "", "Expiration": end}).encode()
            served.append(shown)
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Agent) as agent:
        threading.Thread(target=agent.serve_forever, daemon=True).start()
        environment = {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"http://127.0.0.1:{agent.server_port}/",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token),
        }
        with serving(environment, "--backup-to", minio.place("token")) as server:
            waits_for(server, "ok")
            token.write_text("second")
            wait("the new token to be used", lambda: "second" in served)
            is_saved(server)
        agent.shutdown()


def main() -> None:
    program = minio_program()
    if not program:
        return
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        del os.environ[name]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with Minio(program, has_tls=True) as minio:
            round_trip(minio, folder)
        with Minio(program) as minio:
            errors(minio)
            retention(minio)
            busy_store(minio, folder)
            renewed_file(minio, folder)
            renewed_token(minio, folder)
    print("The backup works with MinIO.")


if __name__ == "__main__":
    main()
