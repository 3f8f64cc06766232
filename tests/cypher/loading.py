#!/usr/bin/env python3
"""LOAD CSV at a running server: the folder and what lies outside it, a large file, transactions, and rows beside FalkorDB's."""

import pathlib
import tempfile

from harness import SERVER, Error, Server, check, peers
from harness.graph import Graph, Refused, query

PEOPLE = 'id,name,note\r\n1, Zoë ,"says ""hi"", twice"\r\n\r\n2,,"two\nlines"\r\n'
LARGE_ROWS = 20_000


def load(name: str) -> str:
    return f"LOAD CSV WITH HEADERS FROM 'file://{name}' AS row"


def refusal(graph: Graph, text: str) -> str:
    try:
        return f"no error, but {graph.rows(text)}"
    except Refused as error:
        return str(error)


def stays_in_its_folder(server: Server, folder: pathlib.Path) -> None:
    outside = folder.with_name("outside.csv")
    outside.write_text("id\n9\n")
    (folder / "out.csv").symlink_to(outside)
    (folder / "in.csv").symlink_to("people.csv")
    with server.client() as client:
        graph = Graph(client, "g")
        for name in ("people.csv", "/people.csv", "in.csv"):
            check(graph.column(f"{load(name)} RETURN row.id") == ["1", "2"], name)
        for name, why in (("../outside.csv", "'..'"), (str(outside), "No such file"), ("out.csv", "out of the directory")):
            check(why in refusal(graph, f"{load(name)} RETURN row"), name)
        for words in (("CONFIG", "SET", "graph-import-folder"), ("GRAPH.CONFIG", "SET", "IMPORT_FOLDER")):
            check(isinstance(client.call(*words, str(folder.parent)), Error), f"{words} has moved the folder")
        check(client.call("GRAPH.CONFIG", "GET", "IMPORT_FOLDER") == [b"IMPORT_FOLDER", bytes(folder)], "GRAPH.CONFIG GET")


def loads_all_or_nothing(server: Server, folder: pathlib.Path) -> None:
    rows = "id,next\n" + "".join(f"{number},{number + 1}\n" for number in range(LARGE_ROWS))
    (folder / "large.csv").write_text(rows, encoding="utf-16")
    (folder / "bad.csv").write_text(rows + "1,2,3\n")
    create = "CREATE (:N {id: toInteger(row.id)})"
    with server.client() as client:
        graph = Graph(client, "large")
        check(f"line {LARGE_ROWS + 2} " in refusal(graph, f"{load('bad.csv')} {create}"), "the number of the bad line")
        check(client.call("EXISTS", "large") == 0, "a bad file has left a graph")
        graph.rows(f"{load('large.csv')} {create}")
        client.calls([["MULTI"], query("large", f"{load('people.csv')} {create}"), ["EXEC"]])
        check(graph.column("MATCH (n:N) RETURN count(n)") == [LARGE_ROWS + 2], "the rows of both files")


def rows(server: Server) -> list[object]:
    texts = [
        f"{load('people.csv')} RETURN row ORDER BY row.id",
        "LOAD CSV FROM 'file://people.csv' AS row RETURN row ORDER BY row[0]",
        "LOAD CSV FROM 'file://semicolons.csv' AS row FIELDTERMINATOR ';' RETURN row",
    ]
    with server.client() as client:
        return [Graph(client, "g").rows(text) for text in texts]


def main() -> None:
    with tempfile.TemporaryDirectory() as scratch:
        folder = pathlib.Path(scratch, "import")
        folder.mkdir()
        (folder / "people.csv").write_bytes(PEOPLE.encode())
        (folder / "semicolons.csv").write_text("1,5;a\n")
        with Server(SERVER) as server, server.client() as client:
            check("LOAD CSV is off" in refusal(Graph(client, "g"), f"{load('people.csv')} RETURN row"), "the default")
        with Server(SERVER, "--graph-import-folder", str(folder)) as server:
            stays_in_its_folder(server, folder)
            loads_all_or_nothing(server, folder)
            if falkor := peers.falkor_command():
                with Server(*falkor, "IMPORT_FOLDER", f"{folder}/") as peer:
                    check(rows(server) == rows(peer), f"{rows(server)} instead of {rows(peer)}")
    print("LOAD CSV reads its folder and nothing else, and loads a file whole or not at all")


if __name__ == "__main__":
    main()
