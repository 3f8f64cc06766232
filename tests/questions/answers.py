"""Reads replies of RESP2 and RESP3 into one form, and compares two of them as a user would."""

import math
from dataclasses import dataclass, field

from questions import SECOND_INDEX, Question

from harness import Client, Error
from harness.resp import Reply

type Row = dict[Reply, Reply]
# What a result of FT.SEARCH has beside its fields: the option that asks for it, and its name in RESP3.
EXTRAS = (("WITHSCORES", b"score"), ("WITHPAYLOADS", b"payload"), ("WITHSORTKEYS", b"sortkey"))
KEY, SCORE = b"(key)", b"(score)"
# Scores and distances are computed with 32 bits. All other values have to be the same text, or agree in 10 digits.
ROUGH = (SCORE, b"__score", b"far", b"as_far", b"__ve_score", b"as___ve_score", b"(sortkey)")


@dataclass
class Answer:
    error: bytes | None = None
    total: Reply = None
    rows: list[Row] = field(default_factory=list)


@dataclass
class Difference:
    kind: str
    ours: object
    theirs: object
    key: Reply = None


def ask(client: Client, question: Question) -> Answer:
    """Reads a cursor to its end."""
    reply, answer = client.call(*question.words), Answer()
    while not (error := _error_in(reply)):
        if question.has("FT.CREATE"):
            client.call("FT.DROPINDEX", SECOND_INDEX)
        if question.mistake:
            return answer
        page, cursor = _list(reply) if question.has("WITHCURSOR") else (reply, 0)
        _add(answer, page, question)
        if not isinstance(cursor, int) or not cursor:
            return answer
        reply = client.call("FT.CURSOR", "READ", "i", cursor)
    return Answer(error)


def _error_in(reply: Reply) -> bytes | None:
    """RediSearch puts an error behind the rows that it has sent, and in RESP3 among the warnings."""
    if isinstance(reply, dict):
        warnings = [warning for warning in _list(reply.get(b"warning", [])) if isinstance(warning, bytes)]
        return warnings[0] if warnings else _error_in(list(reply.values()))
    if isinstance(reply, list):
        return next(filter(None, map(_error_in, reply)), None)
    return reply if isinstance(reply, Error) else None


def _list(reply: Reply) -> list[Reply]:
    assert isinstance(reply, list), reply
    return reply


def _map(reply: Reply) -> Row:
    return reply if isinstance(reply, dict) else dict(zip(_list(reply or [])[::2], _list(reply or [])[1::2], strict=True))


def _add(answer: Answer, reply: Reply, question: Question) -> None:
    if not question.has("FT.SEARCH", "FT.AGGREGATE"):
        answer.rows.append({b"reply": reply})
    elif isinstance(reply, dict):
        answer.total = reply[b"total_results"]
        for result in map(_map, _list(reply[b"results"])):
            extras: Row = {b"(%s)" % name: result[name] for _, name in EXTRAS if name in result}
            answer.rows.append({KEY: result.get(b"id")} | extras | _map(result.get(b"extra_attributes")))
    elif question.has("FT.AGGREGATE"):
        answer.total, *rows = _list(reply)
        answer.rows += map(_map, rows)
    else:
        answer.total, *rest = _list(reply)
        while rest:
            row: Row = {KEY: rest.pop(0)}
            row |= {b"(%s)" % name: rest.pop(0) for option, name in EXTRAS if question.has(option)}
            answer.rows.append(row | (_map(rest.pop(0)) if rest and not isinstance(rest[0], bytes) else {}))
    for row in answer.rows:
        if isinstance(explained := row.get(SCORE), list):
            row[SCORE], row[b"(explanation)"] = explained


def compare(question: Question, ours: Answer, theirs: Answer) -> Difference | None:
    if ours.error or theirs.error:
        kind = "refused" if ours.error else "not refused"
        return None if ours.error and theirs.error else Difference(kind, ours.error, theirs.error)
    if question.has("FT.SEARCH"):
        return _compare_results(question, ours, theirs)
    left, unmatched = list(theirs.rows), []
    for row in ours.rows:
        if (same := next((other for other in left if not _differing(row, other)), None)) is None:
            unmatched.append(row)
        else:
            left.remove(same)
    if len(left) != len(unmatched):
        return Difference("rows", (len(ours.rows), unmatched[:2]), (len(theirs.rows), left[:2]))
    if left:
        return _compare_row(unmatched[0], min(left, key=lambda other: len({*_differing(unmatched[0], other)} - {*ROUGH})))
    pairs = zip(ours.rows, theirs.rows, strict=True) if question.is_ordered else ()
    return next((Difference("order", a, b) for a, b in pairs if _differing(a, b)), None)


def _compare_results(question: Question, ours: Answer, theirs: Answer) -> Difference | None:
    own, others = ({row[KEY]: row for row in answer.rows} for answer in (ours, theirs))
    if (ours.total, len(own)) != (theirs.total, len(others)) or (len(own) == ours.total and own.keys() != others.keys()):
        key = min(own.keys() ^ others.keys(), key=repr, default=None)
        return Difference("matches", (ours.total, key in own), (theirs.total, key in others), key)
    for key in own:
        if key in others and (difference := _compare_row(own[key], others[key])):
            return difference
    for a, b in zip(ours.rows, theirs.rows, strict=True) if question.is_ordered else ():
        if a[KEY] != b[KEY] and not _is_same(_rank(question, a), _rank(question, b), 1e-6):
            return Difference("order" if question.sorted_by else "score", _rank(question, a), _rank(question, b))
    return None


def _rank(question: Question, row: Row) -> Reply:
    """Equal for results that may stand in either order."""
    key, by = row[KEY], question.index.fields.get(question.sorted_by or "")
    if not by or not isinstance(key, bytes):
        # Alternatives to a range of vectors have no distance.
        return (None if "|@ve" in question.query.text else key) if question.sorted_by else row[SCORE]
    value = question.index.documents[key.decode()].get(by.member)
    if by.path.endswith("[*]") and not isinstance(value, list):
        value = list(value.values()) if isinstance(value, dict) else None
    value = next(iter(value), None) if isinstance(value, list) else value
    return None if value is None else str(value).lower().encode()


def _compare_row(ours: Row, theirs: Row) -> Difference | None:
    if not (names := _differing(ours, theirs)):
        return None
    kinds: dict[Reply, str] = {SCORE: "score", b"__score": "score", b"(explanation)": "explanation", b"(sortkey)": "sort key"}
    kind = kinds.get(names[0], "value" if names[0] in ours and names[0] in theirs else "fields")
    own, others = ({name: row[name] for name in names if name in row} for row in (ours, theirs))
    return Difference(kind, own, others, ours.get(KEY))


def _differing(ours: Row, theirs: Row) -> list[Reply]:
    def agree(name: Reply) -> bool:
        return name in ours and name in theirs and _is_same(ours[name], theirs[name], 1e-5 if name in ROUGH else 1e-10)

    return [] if ours == theirs else [name for name in ours | theirs if not agree(name)]


def _sorted(reply: Reply) -> Reply:
    """Lists of values have no defined order."""
    if isinstance(reply, dict):
        return _sorted([[name, value] for name, value in reply.items()])
    return sorted(map(_sorted, reply), key=repr) if isinstance(reply, list) else reply


def _is_same(ours: Reply, theirs: Reply, tolerance: float) -> bool:
    ours, theirs = _sorted(ours), _sorted(theirs)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(_is_same(a, b, tolerance) for a, b in zip(ours, theirs, strict=True))
    if ours == theirs or (a := _number(ours)) is None or (b := _number(theirs)) is None:
        return ours == theirs
    return (math.isnan(a) and math.isnan(b)) or math.isclose(a, b, rel_tol=tolerance, abs_tol=tolerance / 10)


def _number(reply: Reply) -> float | None:
    try:
        return float(reply.removeprefix(b"#")) if isinstance(reply, bytes) else reply if isinstance(reply, float) else None
    except ValueError:
        return None
