#!/usr/bin/env python3
"""Frameworks for documents and vectors, as their authors ship them, on a fresh Shoal: redisvl, langchain-redis and redis-om. The
commands that the browser of RedisInsight sends run as well. A vector counts the words of its text, so no model is needed.

usage: frameworks.py     with a Python that has redisvl, langchain-redis and redis-om
"""

import os
import zlib

from harness import SERVER, Server, check

DIMENSIONS = 64
BIKES = [{"name": name, "about": about, "kind": kind, "price": price, "shop": shop} for name, about, kind, price, shop in [
    ("Wren", "light folding bike for trains", "city", 900, "13.40,52.52"),
    ("Ibex", "strong bike for steep mountain trails", "off-road", 2400, "11.58,48.14"),
    ("Mule", "electric cargo bike carries children", "city", 4100, "13.38,52.50"),
    ("Swift", "light carbon racer", "road", 3300, "9.99,53.55"),
]]


def embed(text, **_):
    places = [zlib.crc32(word.encode()) % DIMENSIONS for word in text.split()]
    return [float(places.count(place)) for place in range(DIMENSIONS)]


def expect(found, wanted):
    assert found == wanted, f"{found} instead of {wanted}"


def redisvl_queries(url):
    from redisvl import query as q
    from redisvl.index import SearchIndex
    from redisvl.query.filter import Geo, GeoRadius, Num, Tag, Text
    from redisvl.redis.utils import array_to_buffer
    for storage, algorithm in (("hash", "hnsw"), ("json", "hnsw"), ("hash", "flat")):
        fields = [{"name": name, "type": kind} for name, kind in zip(BIKES[0], ("tag", "text", "tag", "numeric", "geo"))]
        fields.append({"name": "v", "type": "vector", "attrs": {"dims": DIMENSIONS, "algorithm": algorithm, "distance_metric": "cosine"}})
        SearchIndex.from_dict({"index": {"name": "vl", "prefix": "vl", "storage_type": storage}, "fields": fields}, redis_url=url).create()
        index = SearchIndex.from_existing("vl", redis_url=url)
        stored = embed if storage == "json" else lambda text: array_to_buffer(embed(text), "float32")
        index.load([{**bike, "v": stored(bike["about"])} for bike in BIKES], id_field="name")
        near, named = embed("steep mountain bike"), {"return_fields": ["name"]}
        by_text = {**named, "stopwords": None, "num_results": 2}
        for query, wanted in [
            (q.VectorQuery(near, "v", num_results=1, **named), "Ibex"),
            (q.VectorQuery(near, "v", filter_expression=(Tag("kind") == "city") & (Num("price") < 1000), **named), "Wren"),
            (q.VectorRangeQuery(near, "v", distance_threshold=0.4, **named), "Ibex"),
            (q.FilterQuery((Tag("kind") == "off-road") | (Text("about") % "carb*"), sort_by="price", **named), "Ibex Swift"),
            (q.FilterQuery(Geo("shop") == GeoRadius(13.4, 52.5, 10, "km"), sort_by=("price", "DESC"), **named), "Mule Wren"),
            (q.TextQuery("light racer", "about", **by_text), "Swift Wren"),
            (q.AggregateHybridQuery("carbon racer", "about", near, "v", **{**by_text, "num_results": 4}), "Swift Ibex"),
            (q.HybridQuery("trails carbon", "about", near, "v", combination_method="RRF", **by_text), "Ibex Swift"),
            (q.HybridQuery("racer", "about", near, "v", combination_method="LINEAR", linear_alpha=0.15, **by_text), "Ibex Swift"),
        ]:
            expect([row["name"] for row in index.query(query)][:2], wanted.split())
        expect(index.query(q.CountQuery(Tag("kind") != "city")), 2)
        expect([len(page) for page in index.paginate(q.FilterQuery("*", **named), page_size=3)], [3, 1])
        expect((index.fetch("Mule")["kind"], index.info()["num_docs"], index.clear()), ("city", 4, 4))
        index.delete()
        expect(index.exists(), False)


def redisvl_extensions(url):
    from redisvl.extensions.cache.llm import SemanticCache
    from redisvl.extensions.message_history import SemanticMessageHistory
    from redisvl.extensions.router import Route, SemanticRouter
    from redisvl.utils.vectorize import CustomVectorizer
    common = {"redis_url": url, "vectorizer": CustomVectorizer(embed, lambda texts, **_: [*map(embed, texts)])}
    SemanticCache("cache", ttl=600, **common).store("how heavy is the folding bike", "nine kilos")
    cache = SemanticCache("cache", distance_threshold=0.2, **common)
    expect([[hit["response"] for hit in cache.check(text)] for text in ("how heavy is the bike", "opening hours")], [["nine kilos"], []])
    history = SemanticMessageHistory("history", distance_threshold=0.3, **common)
    history.add_messages([{"role": "user", "content": bike["about"]} for bike in BIKES])
    expect(history.get_relevant("carbon racer", as_text=True), ["light carbon racer"])
    router = SemanticRouter("router", [Route(name=bike["name"], references=[bike["about"]]) for bike in BIKES], **common)
    expect([router(text).name for text in ("electric cargo bike", "opening hours")], ["Mule", None])


def langchain(url):
    from langchain_core.embeddings import Embeddings
    from langchain_core.outputs import Generation
    from langchain_redis import RedisCache, RedisChatMessageHistory, RedisSemanticCache, RedisVectorStore
    from redisvl.query.filter import Tag

    class Counted(Embeddings):
        embed_query = staticmethod(embed)
        embed_documents = staticmethod(lambda texts: [*map(embed, texts)])

    texts = [bike["about"] for bike in BIKES]
    for storage in ("hash", "json"):
        store = RedisVectorStore(Counted(), redis_url=url, index_name=storage, storage_type=storage, metadata_schema=[{"name": "kind", "type": "tag"}])
        store.add_texts(texts, [{"kind": bike["kind"]} for bike in BIKES], ids=list("abcd"))
        [(document, distance)] = store.similarity_search_with_score(texts[3], k=1)
        expect((document.metadata["kind"], round(distance, 5)), ("road", 0))
        expect(store.similarity_search("light racer", k=1, filter=Tag("kind") == "city")[0].page_content, texts[0])
        expect(store.max_marginal_relevance_search("cargo", k=2)[0].page_content, texts[2])
        store.delete(["d"])
        expect(store.as_retriever().invoke("light racer")[0].page_content, texts[0])
    for cache in (RedisCache(redis_url=url), RedisSemanticCache(Counted(), redis_url=url)):
        cache.update("how heavy", "model", [Generation(text="nine kilos")])
        expect((cache.lookup("how heavy", "model")[0].text, cache.lookup("opening hours", "model")), ("nine kilos", None))
    history = RedisChatMessageHistory("session-1", redis_url=url)
    history.add_user_message("any racers left?")
    history.add_ai_message("two")
    expect(([message.type for message in history.messages], len(history.search_messages("racer"))), (["human", "ai"], 1))
    history.clear()
    expect(history.messages, [])


def redis_om(_):
    import struct
    from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, KNNExpression, Migrator, VectorFieldOptions as Options

    class Offer(HashModel, index=True):
        name: str = Field(index=True)
        about: str = Field(index=True, full_text_search=True)
        price: int = Field(index=True, sortable=True)

    class Use(EmbeddedJsonModel, index=True):
        kind: str = Field(index=True)

    class Bike(JsonModel, index=True):
        name: str = Field(index=True)
        use: Use
        words: list[str] = Field(index=True)
        v: list[float] = Field(vector_options=Options.hnsw(Options.TYPE.FLOAT32, DIMENSIONS, Options.DISTANCE_METRIC.COSINE))
        distance: float | None = None

    Migrator().run()
    for bike in BIKES:
        Offer(name=bike["name"], about=bike["about"], price=bike["price"]).save()
        Bike(name=bike["name"], use=Use(kind=bike["kind"]), words=bike["about"].split(), v=embed(bike["about"])).save()
    nearest = KNNExpression(1, Bike.v, Bike.distance, struct.pack(f"{DIMENSIONS}f", *embed("cargo")))
    for query, wanted in [
        (Offer.find(Offer.about % "light").sort_by("-price"), "Swift Wren"),
        (Offer.find((Offer.price > 1000) & ~(Offer.name == "Mule")).sort_by("price"), "Ibex Swift"),
        (Bike.find((Bike.use.kind == "off-road") & (Bike.words << ["bike"])), "Ibex"),
        (Bike.find(knn=nearest), "Mule"),
    ]:
        expect([found.name for found in query.all()], wanted.split())
    Offer.find(Offer.name == "Wren").update(price=5000)
    Offer.find(Offer.price < 4000).delete()
    expect(Offer.find().count(), 2)


def redis_insight(client):
    """Its browser makes an index, lists the keys that match, and opens and edits a document."""
    check({b"search", b"ReJSON"} <= {module[1] for module in client.call("MODULE", "LIST")}, "MODULE LIST")
    for line, wanted in [
        ("FLUSHALL", b"OK"), ('JSON.SET ri:1 $ {"name":"Wren","sizes":[48]} NX', b"OK"),
        ("FT.INFO ri", b"SEARCH_INDEX_NOT_FOUND Index not found: ri; Unknown index name"),
        ("FT.CREATE ri ON json PREFIX 1 ri: SCHEMA $.name text $.area geoshape", b"OK"),
        ("FT._LIST", [b"ri"]), ("FT.CONFIG GET MAXSEARCHRESULTS", [[b"MAXSEARCHRESULTS", b"1000000"]]),
        ("FT.SEARCH ri wren NOCONTENT LIMIT 0 500", [1, b"ri:1"]), ("TYPE ri:1", b"ReJSON-RL"), ("JSON.TYPE ri:1 $", [b"object"]),
        ("JSON.OBJKEYS ri:1 $", [[b"name", b"sizes"]]), ("JSON.OBJLEN ri:1 $", [2]), ('JSON.STRLEN ri:1 $["name"]', [4]),
        ('JSON.ARRAPPEND ri:1 $["sizes"] 52', [2]), ('JSON.ARRLEN ri:1 $["sizes"]', [2]), ('JSON.DEL ri:1 $["name"]', 1),
        ("JSON.GET ri:1 $", b'[{"sizes":[48,52]}]'), ("FT.SEARCH ri wren NOCONTENT LIMIT 0 500", [0]), ("FT.DROPINDEX ri", b"OK"),
    ]:
        check((reply := client.call(*line.split())) == wanted, f"{line}: {reply}")
    check(client.call("JSON.DEBUG", "MEMORY", "ri:1", "$")[0] > 0, "JSON.DEBUG MEMORY")


def main():
    with Server(SERVER) as server:
        url = os.environ["REDIS_URL"] = os.environ["REDIS_OM_URL"] = f"redis://127.0.0.1:{server.port}"
        for part in (redisvl_queries, redisvl_extensions, langchain, redis_om):
            part(url)
            print(f"{part.__name__}: ok", flush=True)
        redis_insight(server.client())
    print("redis_insight: ok")


if __name__ == "__main__":
    main()
