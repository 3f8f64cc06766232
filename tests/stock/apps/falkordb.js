// Prints what FalkorDB's JavaScript client gets, a line for each step. graph_clients.py compares the lines.
const { FalkorDB } = require("falkordb");

const [port, create, types] = process.argv.slice(2);
const show = (value) => console.log(JSON.stringify(value));

async function main() {
  const database = await FalkorDB.connect({ socket: { host: "127.0.0.1", port: Number(port) } });
  const graph = database.selectGraph("people");
  show((await graph.query(create)).metadata.slice(0, -2));
  show((await graph.roQuery("MATCH p = (a)-[r]->(b) RETURN a, r, b, p", { TIMEOUT: 30000 })).data);
  show((await graph.query(types)).data);
  const params = { text: 'a "b" \\ ä', numbers: [1, -2.5, 1e-7, null], map: { yes: true } };
  show((await graph.query("RETURN $text, $numbers, $map", { params })).data);
  show(await graph.query("RETURN 1 / 0").catch((error) => error.message));
  show(await database.list());
  show(await graph.copy("{people}2"));
  show((await graph.createNodeRangeIndex("Person", "name")).metadata[0]);
  show((await graph.createNodeVectorIndex("Person", 2, "cosine", "v")).metadata[0]);
  await graph.constraintCreate("UNIQUE", "NODE", "Person", "name");
  show((await graph.roQuery("CALL db.constraints() YIELD type, label, properties")).data);
  show((await graph.explain("MATCH (n) RETURN n"))[0]);
  show((await graph.memoryUsage())[0]);
  show(await database.configGet("RESULTSET_SIZE"));
  await graph.delete();
  show(await database.list());
  await database.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
