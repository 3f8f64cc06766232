"""Differences from Redis Stack 7.4 that Shoal keeps, each with its reason. docs/search.md lists them for users."""

import re
from collections.abc import Callable

from answers import Difference
from questions import Question

Test = Callable[[Question, Difference], object]
# Words that have other forms in the documents.
STEMMED = "bik|run|wall|cit|kind"


def reason(question: Question, difference: Difference, in_cluster: bool) -> str | None:
    reasons = ANY_TWO_SERVERS | (IN_CLUSTER if in_cluster else ACCEPTED)
    return next((why for why, applies in reasons.items() if applies(question, difference)), None)


def _peer_says(*texts: str) -> Test:
    return lambda _, difference: difference.kind == "not refused" and any(text in str(difference.theirs) for text in texts)


def _finds_others(question: Question, difference: Difference) -> bool:
    """Whether other matches of the query can explain it. In an aggregation they can change anything."""
    return question.has("FT.AGGREGATE", "HIGHLIGHT") or difference.kind in ("matches", "score", "explanation", "order")


def _in_matches(test: Callable[[Question], object]) -> Test:
    return lambda question, difference: _finds_others(question, difference) and test(question)


def _in_scores(test: Callable[[Question], object]) -> Test:
    return lambda question, difference: difference.kind in ("score", "explanation") and test(question)


def _says(question: Question, pattern: str) -> bool:
    return bool(re.search(pattern, " ".join(word for word in question.words if isinstance(word, str))))


def _asks_only_unstemmed(question: Question) -> bool:
    names = [one.name for one in question.fields() if one.has("NOSTEM")]
    is_alone = len(names) == 2 or any(_says(question, f"@{name}:|INFIELDS 1 {name}") for name in names)
    return is_alone and not question.has("VERBATIM") and _says(question, STEMMED)


def _names_one_text_field(question: Question) -> bool:
    return _says(question, "@t[12]:|INFIELDS")


def _finds_more(difference: Difference) -> bool:
    return isinstance(difference.ours, tuple) and isinstance(difference.theirs, tuple) and difference.ours > difference.theirs


def _needs_positions(question: Question) -> bool:
    return question.uses("phrase", "slop", "inorder") or question.has("SLOP", "INORDER")


def _computes_with_arrays(question: Question, difference: Difference) -> bool:
    """The peer takes the first value, the text of all or neither, by the dialect, the path and SORTABLE."""
    steps = question.line().partition(question.query.text.replace("\\", "\\\\"))[2] or question.line()
    if question.has("FT.SEARCH"):
        steps = (question.sorted_by or "") * (difference.kind != "matches")
    elif not question.has("SORTBY", "GROUPBY", "APPLY", "FILTER"):
        return False
    arrays = [one for one in question.index.fields.values() if one.is_array and one.name in steps]
    return any(one.has("SORTABLE") or question.query.dialect > 2 or "*" not in one.path for one in arrays)


def _has_odd_json(question: Question, difference: Difference) -> bool:
    values = [document.get(one.member, "") for one in question.fields() for document in question.index.documents.values()]
    return difference.kind != "matches" and any(value is None or value is True or value == [] for value in values)


def _has_filters(question: Question) -> bool:
    kinds = ("tags", "range", "comparison", "circle", "shape", "missing", "nearest", "within")
    return question.uses(*kinds) or (question.has("FT.SEARCH") and question.has("FILTER", "GEOFILTER", "INKEYS"))


def _has_forms_in_intersection(question: Question) -> bool:
    has_forms = _says(question, f"{STEMMED}|christopher|snake_case") or any(one.has("PHONETIC") for one in question.fields())
    is_intersection = question.uses("and", "odd word", "within") or question.has("FILTER", "GEOFILTER", "INKEYS")
    return is_intersection and (question.uses("or") or "|" in question.query.text or (has_forms and not question.has("VERBATIM")))


def _has_empty_text(question: Question, difference: Difference) -> bool:
    documents = question.index.documents
    keys = [difference.key.decode()] if isinstance(difference.key, bytes) else documents
    arrays = [one.member for one in question.fields() if one.kind == "TEXT" and one.is_array]
    return any(isinstance(texts := documents[key].get(member), list) and "" in texts for key in keys for member in arrays)


def _has_gaps(question: Question, *kinds: str) -> bool:
    return any(one.has_gaps and one.kind in kinds for one in question.fields())


def _is_closeness_unclear(question: Question) -> bool:
    """Some parts of the query have no position, or may have the same one."""
    stems = [word[:2].lower() for word in question.query.words]
    is_plain = question.query.traits <= {"word", "and", "field", "attributes", "slop", "inorder", "weight"}
    is_plain &= len(set(stems)) == len(stems) > 1 and not question.has("FILTER", "GEOFILTER", "INKEYS")
    is_plain &= not question.index.synonyms and not {"kr", "ch"} <= set(stems)
    return (question.uses("slop", "inorder") or question.has("SLOP", "INORDER")) and not is_plain


def _peer_marks_others(question: Question, difference: Difference) -> bool:
    """It marks one word of a pattern, cuts a word with a backslash, and is off by a word behind an empty field."""
    if not question.has("HIGHLIGHT") or not isinstance(difference.key, bytes) or difference.kind in ("matches", "score"):
        return False
    texts = [one for one in question.index.fields.values() if one.kind == "TEXT"]
    document = question.index.documents[difference.key.decode()]
    is_odd = any(one.member != one.name or document.get(one.member) == "" for one in texts)
    return is_odd or question.uses("pattern") or _says(question, r"wi\\-fi") or difference.kind == "sort key"


def _filters_null(question: Question, _: Difference) -> bool:
    index = question.index
    asked = [one.member for one in index.fields.values() if f"exists(@{one.name})" in str(index.options)]
    return any(document.get(member, "") is None for document in index.documents.values() for member in asked)


def _values(question: Question, name: str) -> list[object]:
    """The value of a field in each document. Empty if the name is not that of a field."""
    one = question.index.fields.get(name)
    return [document.get(one.member) for document in question.index.documents.values()] if one else []


def _has_mirrored_groups(question: Question) -> bool:
    """The peer makes one group of ("", x) and (x, ""), also where x is null."""
    names = re.findall(r"GROUPBY 2 '@(\w+)' '@(\w+)'", question.line())
    groups = ([*zip(_values(question, a), _values(question, b), strict=False)] for a, b in names)
    return any(a == "" != b and (b, a) in pairs for pairs in groups for a, b in pairs)


def _orders_groups_by_null(question: Question, difference: Difference) -> bool:
    """At a group whose BY value is null, the peer's FIRST_VALUE forgets the groups before it."""
    names = re.findall(r"GROUPBY.*GROUPBY.* BY '@(\w+)'", question.line())
    names += [field for field, _ in re.findall(r"TOLIST 1 '@(\w+)' AS (\w+) .*GROUPBY.* BY '@\2'", question.line())]
    return difference.kind == "value" and any(None in _values(question, name) for name in names)


def _may_skip_infinite_score(question: Question) -> bool:
    """The peer ranks a document without words first, which shifts the later pages."""
    texts = zip(_values(question, "t1"), _values(question, "t2"), strict=True)
    return question.has("TFIDF.DOCNORM") and _says(question, "LIMIT [1-9]") and not all(map(any, texts))


def _peer_loses_distance(question: Question, difference: Difference) -> bool:
    """It drops the distance of some results of VECTOR_RANGE in an intersection, and sorts these last."""
    is_lost = "b'far'" in str(difference.ours) and "b'far'" not in str(difference.theirs)
    is_misplaced = difference.kind in ("order", "sort key") and question.sorted_by == "far" and question.uses("not", "shape")
    is_intersection = ") @ve:[VECTOR_RANGE" in question.query.text or question.has("INKEYS")
    return is_intersection and question.uses("within") and (is_lost or is_misplaced)


def _peer_marks_synonym(question: Question, difference: Difference) -> bool:
    ours, theirs = (len(re.findall(r"(<b>|\[)(oak|elm|walnut)", str(row))) for row in (difference.ours, difference.theirs))
    return bool(question.index.synonyms) and question.has("HIGHLIGHT") and _names_one_text_field(question) and ours < theirs


ANY_TWO_SERVERS: dict[str, Test] = {
    "counts of words have deleted documents until the index is cleaned": lambda q, d: (
        q.index.is_changed and (d.kind in ("score", "explanation") or (d.kind == "value" and q.has("FT.SPELLCHECK")))
    ),
}
IN_CLUSTER: dict[str, Test] = {
    "a shard explains the same score by the words that it has": lambda _, d: d.kind == "explanation",
    "a group of arrays with the same first value shows any of them": lambda q, d: (
        d.kind == "value" and q.has("GROUPBY") and _computes_with_arrays(q, d) and "b'[" in f"{d.ours} {d.theirs}"
    ),
    "arrays with the same first value are in any order": lambda q, d: d.kind == "order" and _computes_with_arrays(q, d),
}
ACCEPTED: dict[str, Test] = {
    # Shoal answers what the peer cannot.
    "SLOP and INORDER work on any path": _peer_says("undefined ordering"),
    "functions of text take values of JSON in all dialects": _peer_says("Invalid type (9)"),
    "HIGHLIGHT returns other fields as they are": _peer_says("is not in schema"),
    "rows can be sorted again behind MAX or LIMIT": lambda q, d: _peer_says("Multiple SORTBY")(q, d) and q.has("MAX", "LIMIT"),
    "rows can be sorted by what was computed behind LIMIT": lambda q, d: (
        (_peer_says("nor in schema")(q, d) and q.has("LIMIT")) or _says(q, r"LIMIT .*APPLY .* AS ([tgn][12]|at) .*SORTBY .*@\1")
    ),
    "DIALECT 4 sorts by several fields": lambda q, d: _peer_says("Success (not")(q, d) and _says(q, r"SORTBY @\w+ (\w+ )?@"),
    "a distance can be returned under another name": lambda _, d: d.kind == "fields" and re.search("as_(far|__ve)", str(d.ours)),
    "options that change nothing are taken": _peer_says("non-hybrid query", "Invalid option", "not support phonetics"),
    "empty text finds nothing where it is not indexed": lambda q, d: (
        _peer_says("INDEXEMPTY")(q, d) and (q.uses("odd word") or any(one.has("NOINDEX") for one in q.fields()))
    ),
    "steps read fields and keys without LOAD": lambda q, d: (
        any(_peer_says(f"`{name}`")(q, d) for name in (*q.index.fields, "__key")) and "more than once" not in str(d.theirs)
    ),
    "GROUPBY reads all of LOAD *": lambda q, d: _peer_says("`nonsense`", "`-1`")(q, d) and _says(q, r"LOAD \* .*GROUPBY"),
    "a mistake is refused although it would not matter": lambda q, d: q.mistake and d.kind == "refused",
    "a pattern may have a $ that names no parameter": lambda q, d: _peer_says("No such parameter")(q, d) and _says(q, r"w'\$"),
    "a path may lack its $": lambda _, d: re.search("Invalid JSONPath '[^$]", str(d.theirs)),
    # Matching.
    "short words have no sound": _in_matches(
        lambda q: _says(q, r"\b(of|x|40)\b") and any(one.has("PHONETIC") for one in q.fields())
    ),
    "shapes can be joined with each other": _in_matches(lambda q: q.query.text.count("@sh") > 1),
    "a stop word leaves the other alternatives": lambda q, d: (
        q.query.dialect > 1 and {"or", "stop word"} <= q.query.traits and (_finds_others(q, d) or "phonetics" in str(d.ours))
    ),
    "SLOP and INORDER count the words, each at a position of its own": _in_matches(_is_closeness_unclear),
    "SLOP and INORDER count the words in parentheses": _in_matches(
        lambda q: (q.uses("slop", "inorder") or q.has("SLOP", "INORDER")) and len(q.query.words) > 2 and "(" in q.query.text
    ),
    "SLOP and INORDER see all forms of a word": _in_matches(
        lambda q: (q.has("SLOP", "INORDER") or q.uses("slop", "inorder")) and _says(q, STEMMED) and not q.has("VERBATIM")
    ),
    "a phrase works with FILTER, GEOFILTER and INKEYS": _in_matches(
        lambda q: q.uses("phrase") and q.has("FT.SEARCH") and q.has("FILTER", "GEOFILTER", "INKEYS")
    ),
    "a field with NOINDEX leaves the rest of the query alone": _in_matches(
        lambda q: any(
            one.has("NOINDEX") and _says(q, f"@{one.name}:|INFIELDS 1 {one.name}") for one in q.fields() if one.kind == "TEXT"
        )
    ),
    "INDEXEMPTY of one field says nothing of another": lambda q, d: (
        d.kind == "refused"
        and "INDEXEMPTY" in str(d.ours)
        and (q.has("INFIELDS") or any(one.has("INDEXEMPTY") or one.has("NOINDEX") for one in q.index.fields.values()))
    ),
    "$phonetic holds for all words of a group": _in_matches(lambda q: _says(q, r"[ |]\S+\)=>\{[^}]*\$phonetic")),
    "PHONETIC holds behind a field with NOINDEX": _in_matches(
        lambda q: q.query.words and q.index.fields["t1"].has("NOINDEX") and q.index.fields["t2"].has("PHONETIC")
    ),
    "a word in another field excludes no document": lambda q, d: (
        d.kind == "matches" and _names_one_text_field(q) and _says(q, r'-\(*[@$"\w]') and _finds_more(d)
    ),
    "an alternative with an excluded word matches in an intersection": lambda q, d: (
        d.kind == "matches" and {"and", "or"} <= q.query.traits and _says(q, r"\w ?-[a-z]") and _finds_more(d)
    ),
    "VECTOR_RANGE yields the distance of each result": _peer_loses_distance,
    "HIGHLIGHT marks no synonym that is only in another field": _peer_marks_synonym,
    "a shape can be excluded": _in_matches(lambda q: _says(q, r"-\(*@sh")),
    "HIGHLIGHT marks all words that were found": _peer_marks_others,
    "a word is not stemmed for NOSTEM fields": _in_matches(_asks_only_unstemmed),
    "NOFIELDS and NOOFFSETS lose nothing": _in_matches(
        lambda q: (
            (q.index.has("NOFIELDS") and _says(q, "@t[12][:|]|INFIELDS")) or (q.index.has("NOOFFSETS") and _needs_positions(q))
        )
    ),
    # Scores.
    "all words of a pattern count for the score": _in_scores(lambda q: q.uses("pattern")),
    "a synonym scores as the word that it is": _in_scores(lambda q: q.index.synonyms),
    "NOFREQS and NOOFFSETS change no score": _in_scores(lambda q: q.index.has("NOFREQS") or q.index.has("NOOFFSETS")),
    "a document without words has a finite score": lambda q, d: (
        d.kind == "score" and (re.search("inf|nan", str(d.theirs)) or _may_skip_infinite_score(q))
    ),
    "$weight counts once, on any part and for any scorer": _in_scores(
        lambda q: q.uses("weight") and (q.has("BM25STD") or not q.query.traits <= {"word", "attributes", "weight", "field"})
    ),
    "an optional part counts where it matches, and leaves the others alone": _in_scores(lambda q: q.uses("optional")),
    "only words have a distance from each other": _in_scores(
        lambda q: (
            _has_filters(q)
            and not q.has("BM25STD", "DISMAX", "DOCSCORE")
            and (q.uses("and", "or") or q.has("FILTER", "GEOFILTER", "INKEYS"))
        )
    ),
    "EXPLAINSCORE has one line for a filter": lambda q, d: d.kind == "explanation" and _has_filters(q),
    "results of SORTBY have their scores": lambda q, d: (
        d.kind == "score" and q.has("SORTBY") and re.search("score.?': (b'0'|0(.0)?[,}])", str(d.theirs))
    ),
    "all forms of a word count in an intersection": _in_scores(_has_forms_in_intersection),
    "an alternative that does not match leaves the score alone": _in_scores(
        lambda q: _names_one_text_field(q) and (q.uses("or") or q.has("EXPLAINSCORE") or "|" in q.query.text)
    ),
    "an empty text has no position": lambda q, d: d.kind in ("score", "explanation") and _has_empty_text(q, d),
    "a tag that is named twice counts once": _in_scores(
        lambda q: len(set(q.query.tags)) < len(q.query.tags) or _says(q, r"""\{[^}]*(""|'')[^}]*(""|'')""")
    ),
    # Values.
    "AVG leaves out rows without a number": lambda q, _: q.has("AVG") and _has_gaps(q, "NUMERIC"),
    "COUNT_DISTINCT counts no null that a function has made": lambda q, d: (
        d.kind == "value" and _says(q, r"(lower|upper)\(@\w+\) AS (\w+) .*COUNT_DISTINCT @\2") and _has_gaps(q, "TEXT", "TAG")
    ),
    "COUNT_DISTINCTISH is exact": lambda q, _: q.has("COUNT_DISTINCTISH"),
    "upper() knows all letters": lambda q, d: _says(q, "upper") and "\\xc3" in str(d.theirs),
    "null does not exist": lambda q, d: _says(q, "(GROUPBY|APPLY).*exists") or _filters_null(q, d),
    "FIRST_VALUE prefers any value to null": lambda q, d: _says(q, "GROUPBY.*GROUPBY.*FIRST_VALUE") and "None" in str(d.theirs),
    "FIRST_VALUE compares the groups before and after null": _orders_groups_by_null,
    "empty text is a value of its own in GROUPBY": lambda q, d: (
        _says(q, r"GROUPBY @\w+ @") and ("b''" in str(d.ours) or _has_mirrored_groups(q))
    ),
    "TOLIST joins lists, wherever they come from": lambda q, _: _says(q, "(split|matched_terms).*TOLIST"),
    "what is no number equals nothing": lambda q, d: (
        _says(q, r"(log2?|sqrt|abs\(@[tg]|\^| / ).*( [<>!=]=? | % |SORTBY|GROUPBY|\(abs\()")
        or "-nan" in str(d.theirs)
        or (_says(q, r"GROUPBY.*(abs|ceil|floor|exp)\(@\w+\) [<>!=]=? ") and _has_gaps(q, "NUMERIC"))
    ),
    "what is no number has no date": lambda q, d: (
        _says(q, r"(year|day|hour|minute|month)\w*\(abs")
        and (
            q.has("FILTER")
            or re.search("None|Could not", str(d.ours))
            or (_says(q, r"GROUPBY.*\(abs\(@.*REDUCE") and _has_gaps(q, "NUMERIC"))
        )
    ),
    "what is no number has no remainder": lambda q, d: _says(q, r"\) % ") and "b'nan'" in str(d.ours) and _has_gaps(q, "NUMERIC"),
    "a remainder does not overflow": lambda q, _: _says(q, r"( \^ |exp\().* % "),
    "QUANTILE leaves out what is no number": lambda q, _: _says(q, "GROUPBY.*APPLY.*QUANTILE") and _has_gaps(q, "NUMERIC"),
    "dates end before the year 1,000,000": lambda q, d: _says(q, "timefmt") and re.search(r"b'\d{6,}-", str(d.theirs)),
    "MIN and MAX may be infinite": lambda q, d: q.has("MIN", "MAX") and "b'inf'" in str(d.ours),
    "null and 0 are two groups": lambda q, d: _says(q, r"GROUPBY @\w+ @") and re.search("b'0'.*None|None.*b'0'", str(d.ours)),
    "FORMAT EXPAND also expands samples, copies and lists of first values": lambda q, _: (
        q.has("EXPAND") and _says(q, r"RANDOM_SAMPLE|APPLY @\w+ AS|FIRST_VALUE.*GROUPBY.*TOLIST")
    ),
    "FORMAT EXPAND expands every item of TOLIST": lambda q, d: q.has("EXPAND") and q.has("TOLIST") and "[b'[" in str(d.theirs),
    "APPLY copies a value": lambda q, _: _says(
        q, r"APPLY @\w+ AS .*(SORTBY|REDUCE)|(to_str|substr)\(@(\w+).*( AS \3|GROUPBY|SORTBY|LOAD)"
    ),
    "matched_terms() has all words, in any step": lambda q, _: (
        _says(q, "matched_terms") and (q.has("SORTBY") or q.uses("and", "or", "pattern", "optional", "nearest"))
    ),
    "sort keys of numbers begin with #": lambda _, d: d.kind == "sort key" and "b'#" in str(d.ours) and "b'$" in str(d.theirs),
    "empty text is not 0": lambda q, d: q.uses("text as number") or "string ''" in str(d.ours),
    "matched_terms() names synonyms, not their group": lambda q, _: _says(q, "matched_terms") and q.index.synonyms,
    "texts of JSON are compared in all dialects": lambda q, _: (
        q.index.is_json and q.query.dialect > 2 and _says(q, r"(FILTER|APPLY) .* [<>!=]=? [@\"']")
    ),
    "geodistance() takes places of JSON in all dialects": lambda q, d: (
        q.index.is_json and q.query.dialect > 2 and _says(q, r"geodistance\(@") and "nan" in str(d.theirs)
    ),
    "steps compute with the first value of an array": _computes_with_arrays,
    "null, true and [] of JSON are returned whether a field is SORTABLE or not": _has_odd_json,
    "LOAD * keeps numbers and aliases": lambda q, _: (
        not q.index.is_json
        and _says(q, r"LOAD \* .*@")
        and any(one.kind == "NUMERIC" or one.name != one.member for one in q.fields())
    ),
    "LOAD * gives the text of the document": lambda q, _: _says(q, r"LOAD \* .*@(\w+).* AS \1"),
    "the payload can be loaded by its name": lambda q, _: q.index.has("PAYLOAD_FIELD") and q.has("@note", "note"),
    "FT.SPELLCHECK knows fields with NOFIELDS too": lambda q, _: _says(q, "FT.SPELLCHECK.*@") and q.index.has("NOFIELDS"),
    "FT.TAGVALS has no tags of deleted documents": lambda q, _: q.has("FT.TAGVALS") and q.index.is_changed,
    "stems are not suggested": lambda q, d: q.has("FT.SPELLCHECK") and re.search("b'[+<]", str(d.theirs)),
    "FT.TAGVALS has the empty tag only with INDEXEMPTY": lambda q, d: q.has("FT.TAGVALS") and "b''" in str(d.theirs),
}
