"""Draws whole commands: searches, aggregations, spell checks, and any of these with a mistake."""

from dataclasses import dataclass

from draw import PLACES, Draw
from indexes import KINDS, Field, Index
from pipelines import Pipeline
from queries import Query

from harness.resp import Word

SECOND_INDEX = "j"


@dataclass
class Question:
    index: Index
    query: Query
    words: list[Word]
    # The order of the results is defined, but for those that are equal in `sorted_by` or in their scores.
    is_ordered: bool = False
    sorted_by: str | None = None
    # The argument that was changed by mistake. Then it is only compared whether the command is refused.
    mistake: str | None = None

    def has(self, *words: str) -> bool:
        return any(word in self.words for word in words)

    def uses(self, *traits: str) -> bool:
        return not self.query.traits.isdisjoint(traits)

    def line(self) -> str:
        return " ".join(str(word) if str(word).isalnum() else repr(word) for word in self.words)

    def fields(self) -> list[Field]:
        """The fields that it names, and all of text if it has words."""
        line, has_words = self.line(), self.uses("word", "phrase", "pattern", "stop word", "odd word")
        named = [one for one in self.index.fields.values() if any(sign + one.name in line for sign in "@ .'")]
        return [one for one in self.index.fields.values() if one in named or (has_words and one.kind == "TEXT")]


def draw_question(draw: Draw, index: Index, in_cluster: bool) -> Question:
    if draw.chance(0.01):
        return _about_words(draw, index)
    if draw.chance(0.02):
        return _with_mistake(
            draw, Question(index, Query(draw, index, -1), index.definition(SECOND_INDEX, draw.some([*KINDS], 1, 2)))
        )
    question = _search(draw, index) if draw.chance(0.55) else _aggregate(draw, index, in_cluster)
    return _with_mistake(draw, question) if draw.chance(0.06) and not question.has("WITHCURSOR") else question


def _with_mistake(draw: Draw, question: Question) -> Question:
    """Leaves out an argument or one of its brackets, or puts a wrong one in its place."""
    words = question.words
    at = draw.randrange(2, len(words))
    brackets = [place for place, sign in enumerate(word) if sign in "()[]"] if isinstance(word := words[at], str) else []
    if isinstance(word, str) and brackets:
        place = draw.choice(brackets)
        words[at] = word[:place] + word[place + 1 :]
    else:
        words[at : at + 1] = draw.one([], [], ["-1"], ["nonsense"])
    question.mistake = f"{word!s} behind {words[at - 1]!s}"
    return question


def _search(draw: Draw, index: Index) -> Question:
    query = Query(draw, index, draw.one(-1, 0, 0, 1, 1, 1, 2, 2, 3))
    names = ["t1", "t2", "g1", "g2", "n1", "n2", "id", *([query.distance] * 7 if query.distance else [])]
    sorted_by = draw.choice(names) if draw.chance(0.2) else None
    options = _matching(draw, index, query) + _content(draw, index, names, query)
    if sorted_by:
        options.append(["SORTBY", sorted_by, *draw.maybe(0.7, draw.one("ASC", "DESC"))])
        options.append(draw.maybe(0.2, "WITHSORTKEYS"))
    has_scores = draw.chance(0.3)
    if has_scores:
        options.append(["WITHSCORES", *draw.maybe(0.1, "EXPLAINSCORE")])
        options.append(draw.maybe(0.6, "SCORER", draw.one("TFIDF", "TFIDF.DOCNORM", "BM25", "BM25STD", "DISMAX", "DOCSCORE")))
    is_ordered = bool(sorted_by) or (has_scores and "nearest" not in query.traits)
    pages = [("0", "50")] * 6 + [("0", "0")] + [("0", "3"), ("2", "4")] * is_ordered
    options.append(draw.maybe(0.1 if index.is_json and query.dialect > 2 else 0.005, "FORMAT", draw.one("STRING", "EXPAND")))
    options += [["LIMIT", *draw.choice(pages)], draw.maybe(1 if query.dialect == 4 else 0.03, "WITHCOUNT")]
    draw.shuffle(options)
    words = [word for option in options for word in option]
    return Question(index, query, ["FT.SEARCH", "i", query.text, *words, *query.options()], is_ordered, sorted_by)


def _matching(draw: Draw, index: Index, query: Query) -> list[list[str]]:
    closeness = 0.4 if query.traits == {"word", "and"} else 0.02
    return [
        draw.maybe(0.1, "VERBATIM"),
        draw.maybe(0.03, "NOSTOPWORDS"),
        draw.maybe(closeness, "SLOP", draw.one("0", "1", "2", "98", "100")),
        draw.maybe(closeness, "INORDER"),
        draw.maybe(0.03, "LANGUAGE", draw.one("german", "English")),
        draw.maybe(0.03, "INFIELDS", "1", draw.one("t1", "t2")),
        draw.maybe(0.03, "INKEYS", "6", *draw.sample([*index.documents, "absent"], 6)),
        draw.maybe(0.03, "FILTER", draw.one("n1", "n2"), draw.one("-inf", "0", "(2"), draw.one("+inf", "10", "(42")),
        draw.maybe(0.02, "GEOFILTER", "at", *map(str, draw.choice(PLACES)), "1000", "km"),
    ]


def _content(draw: Draw, index: Index, names: list[str], query: Query) -> list[list[str]]:
    if draw.chance(0.6):
        return [["NOCONTENT"]]
    returned: list[str] = []
    for name in draw.some(sorted({*names, "at", "note", "absent"}), 0, 3):
        path = index.fields[name].path if name in index.fields and draw.chance(0.2) else name
        returned += [path, *draw.maybe(0.15, "AS", "as_" + name)]
    fields = draw.maybe(0.5, "FIELDS", "1", draw.one("t1", "t2"))
    return [
        draw.maybe(0.6, "RETURN", str(len(returned)), *returned),
        draw.maybe(0.05, "WITHPAYLOADS"),
        # HIGHLIGHT with KNN ends the peer.
        draw.maybe(0 if index.is_json or query.uses_vectors() else 0.2, "HIGHLIGHT", *fields, *draw.maybe(0.3, "TAGS", "[", "]")),
    ]


def _aggregate(draw: Draw, index: Index, in_cluster: bool) -> Question:
    query = Query(draw, index, draw.one(-1, -1, -1, 0, 1))
    pipeline = Pipeline(query, not (in_cluster or index.is_changed or query.uses_vectors()))
    options = draw.maybe(0.05, "VERBATIM") + draw.maybe(0.03, "ADDSCORES") + ["WITHCOUNT"] * (query.dialect == 4)
    options += draw.maybe(0.1 if index.is_json and query.dialect > 2 else 0.005, "FORMAT", draw.one("STRING", "EXPAND"))
    options += draw.maybe(0.04, "WITHCURSOR", "COUNT", draw.one("1", "5", "100"))
    return Question(
        index, query, ["FT.AGGREGATE", "i", query.text, *options, *query.options(), *pipeline.words], pipeline.is_ordered
    )


def _about_words(draw: Draw, index: Index) -> Question:
    query = Query(draw, index, -1)
    if draw.chance(0.3):
        return Question(index, query, ["FT.TAGVALS", "i", draw.one("g1", "g2", "g2", "n1")])
    text = " ".join(draw.some(["bake", "oak", "harbur", "Tile", "@t1:runn", "-walnot", "wal*"], 1, 2))
    options = draw.maybe(0.4, "DISTANCE", "2") + draw.maybe(0.4, "TERMS", draw.one("INCLUDE", "EXCLUDE"), "names")
    return Question(index, query, ["FT.SPELLCHECK", "i", text, *options])
