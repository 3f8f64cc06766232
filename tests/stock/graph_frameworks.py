#!/usr/bin/env python3
"""The graph stores of graphiti, LangChain and LlamaIndex, as their authors ship them, get from Shoal what they get from FalkorDB.
A vector counts the words of its text, and no language model is asked.

usage: graph_frameworks.py [NAME...]     with a Python that has graphiti-core, langchain-falkordb and
                                         llama-index-graph-stores-falkordb
"""

import asyncio
import datetime
import os
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import Any
from unittest.mock import NonCallableMock

import falkordb
from frameworks import embed
from graph_clients import compare

from harness import check
from harness.graph import wait_for_indexes
from harness.ports import HOST

os.environ.update(GRAPHITI_TELEMETRY_ENABLED="false", LANGSMITH_TRACING="false", LANGCHAIN_TRACING_V2="false")

ABOUT = {
    "Ada": "wrote the first program",
    "Charles": "designed the analytical engine in London",
    "Engine": "analytical machine with cards and a program store",
    "London": "large city",
}
FACTS = [("Ada", "KNOWS", "Charles"), ("Charles", "DESIGNED", "Engine"), ("Charles", "LIVED_IN", "London")]
QUESTION = "the analytical engine"
WHEN = datetime.datetime(2024, 1, 2, tzinfo=datetime.UTC)


def unordered(value: Any) -> Any:
    """The queries behind these answers have no ORDER BY."""
    if hasattr(value, "model_dump"):
        value = value.model_dump()
    if isinstance(value, dict):
        return {key: unordered(value[key]) for key in sorted(value)}
    if isinstance(value, tuple):
        return tuple(map(unordered, value))
    return sorted(map(unordered, value), key=repr) if isinstance(value, list) else value


def some(found: Any) -> Any:
    """Two empty answers would be equal too."""
    check(found, "nothing was found")
    return unordered(found)


def graphiti(port: int) -> Iterable[object]:
    async def run() -> list[object]:
        return [seen async for seen in graphiti_steps(port)]

    return asyncio.run(run())


async def graphiti_fill(memory: Any) -> list[Any]:
    from graphiti_core import edges as e
    from graphiti_core import nodes as n
    from graphiti_core.utils.bulk_utils import add_nodes_and_edges_bulk

    def node(kind: Any, name: str, **more: object) -> Any:
        return kind(uuid=name, name=name, group_id="agent", created_at=WHEN, **more)

    def edge(kind: Any, a: str, b: str, **more: object) -> Any:
        return kind(uuid=a + b, source_node_uuid=a, target_node_uuid=b, group_id="agent", created_at=WHEN, **more)

    entities = [
        node(n.EntityNode, name, labels=["Thing"], summary=about, name_embedding=embed(about), attributes={"size": len(about)})
        for name, about in ABOUT.items()
    ]
    facts = [
        edge(e.EntityEdge, a, b, name=verb, fact=ABOUT[b], fact_embedding=embed(ABOUT[b]), episodes=["talk"], valid_at=WHEN)
        for a, verb, b in FACTS
    ]
    told = {"source": n.EpisodeType.text, "source_description": "chat", "content": QUESTION, "valid_at": WHEN}
    episode = node(n.EpisodicNode, "talk", entity_edges=[facts[0].uuid], **told)
    mentions = [edge(e.EpisodicEdge, "talk", name) for name in ("Ada", "Charles")]
    await add_nodes_and_edges_bulk(memory.driver, [episode], mentions, entities[:3], facts[:2], memory.embedder)
    for store, items in (
        (memory.nodes.entity, entities),
        (memory.edges.entity, facts),
        (memory.nodes.episode, [episode]),
        (memory.edges.episodic, mentions),
        (memory.nodes.community, [node(n.CommunityNode, "engine", name_embedding=embed(QUESTION))]),
        (memory.edges.community, [edge(e.CommunityEdge, "engine", "Charles")]),
        (memory.nodes.saga, [node(n.SagaNode, "saga")]),
        (memory.edges.has_episode, [edge(e.HasEpisodeEdge, "saga", "talk")]),
    ):
        for item in items:
            await store.save(item)
    return entities


async def graphiti_steps(port: int) -> AsyncIterator[object]:
    from graphiti_core import Graphiti, cross_encoder, embedder, llm_client
    from graphiti_core.driver.falkordb_driver import FalkorDriver
    from graphiti_core.search import search_utils as search
    from graphiti_core.search.search_filters import ComparisonOperator, DateFilter, SearchFilters
    from graphiti_core.utils.maintenance import clear_data, community_operations

    class Words(embedder.EmbedderClient):
        async def create(self, input_data: list[str]) -> list[float]:
            return embed(input_data[0])

        async def create_batch(self, input_data_list: list[str]) -> list[list[float]]:
            return [embed(text) for text in input_data_list]

    driver, groups, plain = FalkorDriver(HOST, port, database="agent"), ["agent"], SearchFilters()
    model, ranker = NonCallableMock(llm_client.LLMRuntime), NonCallableMock(cross_encoder.CrossEncoderClient)
    memory = Graphiti(graph_driver=driver, embedder=Words(), llm_runtime=model, cross_encoder=ranker)
    await memory.build_indices_and_constraints()
    entities = await graphiti_fill(memory)
    wait_for_indexes(port)
    yield some(await memory.nodes.entity.get_by_group_ids(groups, with_embeddings=True))
    # No relationship leads to Ada. FalkorDB leaves those out here, although the pattern has no direction.
    yield (
        some(await memory.edges.entity.get_by_node_uuid("Ada", group_id="agent")),
        some(await memory.edges.entity.get_between_nodes("Ada", "Charles", group_id="agent")),
    )
    yield some(await memory.retrieve_episodes(WHEN, group_ids=groups, saga="saga"))
    yield some(await memory.get_nodes_and_edges_by_episode(["talk"], group_id="agent"))
    since = [[DateFilter(date=WHEN, comparison_operator=ComparisonOperator.greater_than_equal)]]
    for chosen in (plain, SearchFilters(node_labels=["Thing"], edge_types=["KNOWS"], valid_at=since)):
        near = {"reranker": "node_distance", "center_node_uuid": "Ada"}
        yield some((await memory.search(QUESTION, group_ids=groups, search_filters=chosen, **near)).edges)
        yield some(await search.edge_fulltext_search(driver, QUESTION, chosen, groups))
        yield some(await search.node_fulltext_search(driver, "programs", chosen, groups))
        yield some(await search.edge_similarity_search(driver, embed(QUESTION), chosen, groups))
        yield [node.name for node in await search.node_similarity_search(driver, embed(QUESTION), chosen, groups)]
        yield some({edge.uuid for edge in await search.edge_bfs_search(driver, ["Ada"], 2, chosen, groups)})
        yield some({node.uuid for node in await search.node_bfs_search(driver, ["talk"], chosen, 2, groups)})
    for reranker, scope in (("rrf", ["nodes", "edges", "episodes", "communities"]), ("mmr", ["nodes", "edges", "communities"])):
        found = await memory.search(QUESTION, group_ids=groups, scope=scope, reranker=reranker)
        yield [some(getattr(found, part)) for part in scope]
    yield await search.episode_mentions_reranker(driver, [[*ABOUT]]), await search.node_distance_reranker(driver, [*ABOUT], "Ada")
    yield some(await search.get_communities_by_nodes(driver, entities))
    yield some(await community_operations.get_community_clusters(driver, groups))
    graph = falkordb.FalkorDB(HOST, port).select_graph("agent")
    for removal in (
        memory.remove_episode("talk", group_id="agent"),
        memory.nodes.entity.delete(entities[3]),
        clear_data(driver, groups),
    ):
        await removal
        yield unordered(graph.query("MATCH (n) OPTIONAL MATCH (n)-[e]->() RETURN n.uuid, e.uuid").result_set)
    await driver.delete_all_indexes()
    wait_for_indexes(port)
    yield len(graph.list_indices().result_set)
    await memory.close()


def langchain(port: int) -> Iterator[object]:
    from langchain_core.documents import Document
    from langchain_core.embeddings import Embeddings
    from langchain_falkordb import FalkorDBChatMessageHistory, FalkorDBGraph, FalkorDBVector, SearchType
    from langchain_falkordb.graphs import GraphDocument, Node, Relationship

    class Words(Embeddings):
        def embed_query(self, text: str) -> list[float]:
            return embed(text)

        def embed_documents(self, texts: list[str]) -> list[list[float]]:
            return [*map(embed, texts)]

    at = {"host": HOST, "port": port}
    graph = FalkorDBGraph("knowledge", **at)
    nodes = {name: Node(id=name, type="Thing", properties={"about": about}) for name, about in ABOUT.items()}
    links = [Relationship(source=nodes[a], target=nodes[b], type=verb, properties={"sure": True}) for a, verb, b in FACTS]
    graph.add_graph_documents([GraphDocument(nodes=[*nodes.values()], relationships=links, source=Document("a book"))], True)
    graph.refresh_schema()
    yield some(graph.get_structured_schema), some(graph.query("MATCH (a {id: $id})-[r]-(b) RETURN type(r), b.id", {"id": "Ada"}))
    for kind in SearchType:
        options = {"database": kind.name, "search_type": kind, **at}
        store = FalkorDBVector.from_texts([*ABOUT.values()], Words(), [{"who": who} for who in ABOUT], ids=[*ABOUT], **options)
        wait_for_indexes(port)
        yield some([(found.id, round(score, 4)) for found, score in store.similarity_search_with_score(QUESTION, k=1)])
        yield some(FalkorDBVector.from_existing_index(Words(), "Chunk", **options).similarity_search("large city", k=1))
        if kind is SearchType.VECTOR:
            yield some(store.similarity_search(QUESTION, filter={"who": "Ada"}))
            yield some(store.max_marginal_relevance_search(QUESTION, k=2))
        store.update_documents("Ada", Document("a countess"))
        yield store.delete(["London"]), some(store.get_by_ids([*ABOUT]))
    store = FalkorDBVector.from_existing_graph(Words(), "knowledge", "Thing", "v", ["about"], **at)
    wait_for_indexes(port)
    yield some(store.similarity_search(QUESTION, k=1))
    history = FalkorDBChatMessageHistory("session", window=2, **at)
    for name, about in ABOUT.items():
        history.add_user_message(name)
        history.add_ai_message(about)
    yield some(tuple(message.content for message in history.messages))
    history.clear()
    yield history.messages


def llama_index(port: int) -> Iterator[object]:
    from llama_index.core.graph_stores.types import ChunkNode, EntityNode, Relation
    from llama_index.core.vector_stores.types import MetadataFilter, MetadataFilters, VectorStoreQuery
    from llama_index.graph_stores.falkordb import FalkorDBGraphStore, FalkorDBPropertyGraphStore

    triples = FalkorDBGraphStore(f"redis://{HOST}:{port}", "triples")
    for fact in FACTS:
        triples.upsert_triplet(*fact)
    yield some(triples.get("Charles")), some(triples.get_rel_map(["Ada"])), triples.get_schema(refresh=True)
    triples.delete(*FACTS[1])
    yield some(triples.query("MATCH (n) RETURN n.id"))
    store = FalkorDBPropertyGraphStore(f"redis://{HOST}:{port}", "things")
    entities = [
        EntityNode(name=name, label="Thing", embedding=embed(about), properties={"size": len(about), "triplet_source_id": "book"})
        for name, about in ABOUT.items()
    ]
    store.upsert_nodes([ChunkNode(id_="book", text="a book", embedding=embed("a book")), *entities])
    store.upsert_relations([Relation(source_id=a, label=verb, target_id=b, properties={"sure": True}) for a, verb, b in FACTS])
    wait_for_indexes(port)
    yield some(store.get(ids=["Ada", "book"])), some(store.get(properties={"size": 10}))
    yield some(store.get_triplets(entity_names=["Charles"])), some(store.get_rel_map(entities[:1], depth=2))
    for filters in (None, MetadataFilters(filters=[MetadataFilter(key="size", value=30, operator="<")])):
        found, scores = store.vector_query(VectorStoreQuery(embed(QUESTION), similarity_top_k=2, filters=filters))
        yield some(tuple(found)), [round(score, 4) for score in scores]
    schema = store.get_schema(refresh=True)
    yield [some(schema[part]) for part in ("node_props", "rel_props", "relationships")]
    store.delete(entity_names=["London"], relation_names=["KNOWS"])
    yield some(store.get_triplets(ids=["Charles"]))


if __name__ == "__main__":
    compare([langchain], [graphiti, llama_index])
